// Live replicas outside the ISR, and how many records each one still has to copy. This shows that a copy of terabytes makes progress, long
// before the partition is in sync.
import { PartitionMap } from '../model/partition-map.ts'
import { type PartitionRow, partitionName } from '../model/partitions.ts'
import type { Lagging, Survey } from '../model/survey.ts'
import type { KafkaReader, MetadataView, OffsetAnswer } from '../ports/kafka.ts'

const byPartition = (answers: readonly OffsetAnswer[]): PartitionMap<number> => {
  const offsets = new PartitionMap<number>()
  for (const answer of answers) if (answer.offset.known) offsets.set(answer, Number(answer.offset.value))
  return offsets
}

const isBehind = (id: number, { replicas, isr }: PartitionRow): boolean => replicas.includes(id) && !isr.includes(id)

/** Only for partitions with a leader to copy from. */
export const readLagging = async (kafka: KafkaReader, view: MetadataView, signal: AbortSignal): Promise<readonly Lagging[]> => {
  const live = view.brokers.map(({ id }) => id)
  const rows = [...view.partitions.rows()].filter((row) => row.leader >= 0 && live.some((id) => isBehind(id, row)))
  if (rows.length === 0) return []
  const ends = byPartition(await kafka.offsets({ ask: 'high-watermark' }, rows, signal))
  const copies = live.map(async (broker): Promise<readonly Lagging[]> => {
    const own = rows.filter((row) => isBehind(broker, row))
    if (own.length === 0) return []
    const local = byPartition(await kafka.offsets({ ask: 'local-end', broker }, own, signal))
    return own.map((row) => {
      const [end, copied] = [ends.get(row), local.get(row)]
      return { partition: partitionName(row), broker, behind: end === undefined || copied === undefined ? null : Math.max(0, end - copied) }
    })
  })
  return (await Promise.all(copies)).flat()
}

/** The total number of records that these replicas still have to copy; empty if one of them is not known. */
export const leftToCopy = ({ lagging }: Survey, which: (one: Lagging) => boolean): { readonly left?: number } => {
  const behind = lagging.known ? lagging.value.filter(which).map((one) => one.behind) : []
  const left = behind.reduce<number | null>((sum, each) => (sum === null || each === null ? null : sum + each), 0)
  return behind.length === 0 || left === null ? {} : { left }
}
