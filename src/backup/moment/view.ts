// Presents the chosen records of each topic as one ordinary chain, so that the rest of a restore needs to know nothing
// about moments. An archive that does not count for a topic gets empty partitions for it.
import { omitUndefined } from '../../collections.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { type BackupMetadata, isGapBackupFault, type OffsetGap, type PartitionBackup } from '../format/manifest.ts'
import { maxOffset } from '../format/offsets.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import { GAP_REASONS } from '../format/stored-reasons.ts'
import { filterArchive, keepFromOffset } from '../restore/archive-view.ts'
import type { RestoreArchive } from '../restore/options.ts'
import type { ArchiveIndex, TopicRecords } from './state.ts'

const NO_RECORDS = { records: 0, bytes: 0, minTimestamp: -1, maxTimestamp: -1, holes: 0, gaps: [], segments: [] }

/** Returns the row without offsets below `floor`. If it begins its log above `floor`, Kafka has deleted the rest. */
const raiseRow = (row: PartitionBackup, floor: bigint, beginsLog: boolean): PartitionBackup => {
  const raise = (offset: string): string => String(maxOffset(BigInt(offset), floor))
  const isPurged = beginsLog && BigInt(row.start) > floor
  const gaps: OffsetGap[] = [
    ...(isPurged ? [{ from: String(floor), to: row.start, why: GAP_REASONS.expired }] : []),
    ...row.gaps
      .filter((gap) => BigInt(gap.to) > floor || gap.from === gap.to)
      .map((gap) => ({ ...gap, from: raise(gap.from), to: raise(gap.to) })),
  ]
  const start = isPurged ? String(floor) : raise(row.start)
  return { ...row, start, end: raise(row.end), highWatermark: raise(row.highWatermark), gaps }
}

/** Returns the rows of a topic in the archive `at`, whose span continues the archive `after` of another span. */
const joinRows = (index: ArchiveIndex, { topic, partitions, spans }: TopicRecords, at: number, after: number) => {
  const floors = index.mapNextStarts(topic, after)
  const logStarts = new Map(index.getRows(topic, after).map((row) => [row.partition, getAnsweredLogStart(row)]))
  const beginsLog = spans.some(({ from }) => from === at)
  return index
    .getRows(topic, at)
    .filter(({ partition }) => partition < partitions)
    .map((row) => {
      const floor = floors.get(row.partition)
      const logStart = String(maxOffset(BigInt(row.logStart), BigInt(logStarts.get(row.partition) ?? 0)))
      return floor === undefined ? row : raiseRow({ ...row, logStart }, floor, beginsLog)
    })
}

/** Returns the log start of a row, or 0 for a partition that did not answer. */
const getAnsweredLogStart = ({ gaps, logStart }: PartitionBackup): string =>
  gaps.some(isGapBackupFault) ? '0' : logStart

/** Returns an empty row for each partition, at the end of the first `count` spans. */
const buildEmptyRows = (index: ArchiveIndex, records: TopicRecords, count: number): readonly PartitionBackup[] => {
  const { topic, topicId, partitions, spans } = records
  const [last, earlier] = [spans[count - 1]?.to ?? -1, spans[count - 2]?.to]
  const rows = earlier === undefined ? index.getRows(topic, last) : joinRows(index, records, last, earlier)
  const byNumber = new Map(rows.map((row) => [row.partition, row]))
  const floors = count < spans.length ? index.mapNextStarts(topic, last) : undefined
  return Array.from({ length: partitions }, (_, partition) => {
    const row = byNumber.get(partition)
    const end = String(floors?.get(partition) ?? row?.end ?? 0)
    const offsets = {
      logStart: row === undefined ? '0' : getAnsweredLogStart(row),
      start: end,
      end,
      highWatermark: end,
    }
    return { leaderEpoch: -1, largestBatch: 0, ...row, ...NO_RECORDS, ...offsets, topic, partition, topicId }
  })
}

/** Returns the archives with only these records. It reads one segment of each partition in which two spans meet. */
export const viewArchives = async (
  index: ArchiveIndex,
  topics: readonly TopicRecords[],
  signal: AbortSignal,
): Promise<readonly RestoreArchive[]> => {
  const emptyRows = new Map<string, readonly PartitionBackup[]>()
  const getEmptyRows = (records: TopicRecords, count: number) => {
    const key = `${count} ${records.topic}`
    if (!emptyRows.has(key)) emptyRows.set(key, buildEmptyRows(index, records, count))
    return emptyRows.get(key) ?? []
  }

  const views: RestoreArchive[] = []
  for (const [at, archive] of index.archives.entries()) {
    const { restarts, ...manifest } = archive.manifest
    const isLast = at === index.archives.length - 1
    const [unchanged, floors] = [new Map<string, number>(), new PartitionMap<bigint>()]
    const [names, built]: [string[], PartitionBackup[]] = [[], []]
    let isUsed = false
    for (const records of topics) {
      const { topic, partitions, spans } = records
      const begun = spans.filter(({ from }) => from <= at).length
      if (begun === 0 && !isLast) continue
      names.push(topic)
      const [counts, after] = [at <= (spans[begun - 1]?.to ?? -1), spans[begun - 2]?.to]
      isUsed ||= counts
      if (!counts) built.push(...getEmptyRows(records, begun))
      else if (after === undefined) unchanged.set(topic, partitions)
      else {
        const rows = joinRows(index, records, at, after)
        for (const row of rows) floors.set(row, BigInt(row.start))
        // The full backup of the next chain may be older than a partition.
        built.push(...rows, ...getEmptyRows(records, begun - 1).slice(rows.length))
      }
    }

    const kept: number[] = []
    for (const [row, { topic, partition }] of unchanged.size === 0 ? [] : manifest.partitions.entries())
      if (partition < (unchanged.get(topic) ?? 0)) kept.push(row)
    const rowAt = (row: number) =>
      (row < kept.length ? manifest.partitions[kept[row] as number] : built[row - kept.length]) as PartitionBackup
    const view = {
      ...manifest,
      ...omitUndefined({ restarts: restarts?.filter(({ topic }) => unchanged.has(topic)) }),
      ...(!isUsed && topics.length > 0 && { status: 'complete' as const, incomplete: [] }),
      topics: names,
      partitions: createLazyArray(kept.length + built.length, rowAt),
    }
    const getFilter = (row: PartitionBackup) => {
      const floor = floors.get(row)
      return floor === undefined ? undefined : keepFromOffset(floor)
    }
    const whole = { ...archive, manifest: view }
    views.push([...floors.values()].length === 0 ? whole : await filterArchive(whole, getFilter, signal))
  }
  return views
}

/** The groups of one backup, and the topics in which their offsets count. */
export interface GroupSource {
  readonly metadata: BackupMetadata
  readonly supplies: (topic: string) => boolean
}

type Group = { readonly group: string; readonly offsets: readonly { topic: string; partition: number }[] }

/**
 * Joins the groups of several backups. The first backup that has a group's offset in a partition supplies it. An offset
 * counts only in the incarnation in which it was committed.
 */
export const joinGroups = (sources: readonly GroupSource[], topics: BackupMetadata['topics']) => {
  const restored = new Map(topics.map((topic) => [topic.name, topic]))
  const join = <One extends Group>(list: (metadata: BackupMetadata) => readonly One[]): readonly One[] => {
    const kept = sources.flatMap(({ metadata, supplies }, at) => {
      const same = metadata.topics.filter(({ name, id }) => restored.get(name)?.id === id && supplies(name))
      const counts = new Map(same.map(({ name }) => [name, restored.get(name)?.partitions ?? 0]))
      return list(metadata)
        .map((one) => ({ ...one, offsets: one.offsets.filter((row) => row.partition < (counts.get(row.topic) ?? 0)) }))
        .filter(({ offsets }) => at === 0 || offsets.length > 0)
    })
    return Array.from(Map.groupBy(kept, ({ group }) => group).values(), (same) => {
      const rows = same.flatMap(({ offsets }) => offsets)
      return { ...(same[0] as One), offsets: [...Map.groupBy(rows, formatPartition).values()].map(([first]) => first) }
    })
  }
  // `archivedIndex` holds only in the archive that has counted it.
  const groups = join((metadata) => metadata.groups).map((group) => ({
    ...group,
    offsets: group.offsets.map((row) => ({ ...row, archivedIndex: null })),
  }))
  return { groups, shareGroups: join((metadata) => metadata.shareGroups ?? []) }
}

/** Gives the last archive this metadata, and these fields of the manifest. */
export const withMetadata = (
  archives: readonly RestoreArchive[],
  metadata: BackupMetadata,
  fields: Partial<RestoreArchive['manifest']>,
): readonly RestoreArchive[] => {
  const last = archives.at(-1) as RestoreArchive
  const groups = metadata.groups.filter(({ offsets }) => offsets.length > 0).map(({ group }) => group)
  const manifest = { ...last.manifest, consumer_groups: groups, ...fields }
  return archives.with(-1, { ...last, manifest, metadata: async () => metadata })
}
