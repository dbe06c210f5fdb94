// Estimates the partitions of a long chain from a sample of its archives. The offsets say exactly how far each log has
// grown. The sample says how many records and bytes an offset has.
import { sumBy } from '../../collections.ts'
import type { PartitionBackup } from '../format/manifest.ts'
import { minOffset } from '../format/offsets.ts'
import { indexArchivePartitions, listStoredPartitions, type StoredPartition } from '../read/stored-partitions.ts'
import type { RestoreArchive } from './options.ts'

interface EstimatedPartition extends StoredPartition {
  /** The part that Kafka had deleted by the end of the chain. */
  readonly deleted: Pick<StoredPartition, 'records' | 'bytes'>
}

const countRowOffsets = ({ start, end }: PartitionBackup, before = BigInt(end)): number =>
  Math.max(0, Number(minOffset(BigInt(end), before) - BigInt(start)))

/** Returns the records or bytes for each offset of these rows. */
const computeDensity = (rows: readonly PartitionBackup[], key: 'records' | 'bytes'): number =>
  sumBy(rows, (row) => row[key]) / (sumBy(rows, (row) => countRowOffsets(row)) || 1)

/** `sample` has the first and the last archive of the chain. Only its segments are in the result. */
export const estimateStoredPartitions = (
  sample: readonly RestoreArchive[],
  topics: readonly string[],
): readonly EstimatedPartition[] => {
  const index = indexArchivePartitions(sample, new Set(topics))
  const logs = listStoredPartitions(sample, topics).map((stored) => {
    const parts = index.get(stored.topic)?.get(stored.partition) ?? []
    const rows = parts.map(({ archive, at }) => archive.manifest.partitions[at] as PartitionBackup)
    // The sample may lack the archives in which a recreated topic was gone.
    return { stored, rows: rows.filter(({ topicId }) => topicId === stored.topicId) }
  })
  const allIncrements = logs.flatMap(({ rows }) => rows.slice(1))

  return logs.map(({ stored, rows }) => {
    const [oldest, newest] = [rows[0], rows.at(-1)] as [PartitionBackup, PartitionBackup]
    const first = minOffset(BigInt(oldest.start), BigInt(oldest.logStart))
    // The full backup of a compacted topic has far fewer records for its offsets than the later archives.
    const model = [rows.slice(1), rows, allIncrements].find((some) => some.some(({ records }) => records > 0)) ?? []
    const estimateBefore = (offset: bigint) => {
      const unread = Math.max(0, Number(offset - first) - sumBy(rows, (row) => countRowOffsets(row, offset)))
      const estimate = (key: 'records' | 'bytes') =>
        sumBy(rows, (row) => countRowOffsets(row, offset) * computeDensity([row], key)) +
        (unread && unread * computeDensity(model, key))
      return { records: Math.round(estimate('records')), bytes: Math.round(estimate('bytes')) }
    }
    const { records, bytes } = estimateBefore(stored.end)
    return {
      ...stored,
      segments: stored.segments,
      records,
      bytes,
      batches: Math.round((stored.batches * records) / Math.max(1, stored.records)),
      first,
      dense: BigInt(records) === stored.end - first,
      deleted: estimateBefore(minOffset(BigInt(newest.logStart), stored.end)),
    }
  })
}
