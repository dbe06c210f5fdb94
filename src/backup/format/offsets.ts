// Helpers that compare bigint offsets and their ranges, and sort partitions by topic and number.
import type { OffsetExtent } from '../../model/contents.ts'
import type { TopicPartition } from '../../ports/kafka.ts'

export const minOffset = (a: bigint, b: bigint): bigint => (a < b ? a : b)
export const maxOffset = (a: bigint, b: bigint): bigint => (a > b ? a : b)

export const intersectExtents = (
  ranges: readonly OffsetExtent[],
  { start, end }: OffsetExtent,
): readonly OffsetExtent[] =>
  ranges
    .map((range) => ({ start: maxOffset(range.start, start), end: minOffset(range.end, end) }))
    .filter((range) => range.start < range.end)

export const subtractExtent = (ranges: readonly OffsetExtent[], cut: OffsetExtent): readonly OffsetExtent[] =>
  ranges.flatMap((range) => [
    ...intersectExtents([range], { start: range.start, end: cut.start }),
    ...intersectExtents([range], { start: cut.end, end: range.end }),
  ])

export const compareByPartition = (a: TopicPartition, b: TopicPartition): number => {
  if (a.topic === b.topic) return a.partition - b.partition
  return a.topic < b.topic ? -1 : 1
}
