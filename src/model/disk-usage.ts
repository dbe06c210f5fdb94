// Sums up by topic what fills the disks of a broker.
import { sumBy } from '../collections.ts'

export interface TopicSize {
  readonly topic: string
  readonly bytes: number
}

/** Says what takes up the space on a broker whose disk is full. */
export interface FullDiskUsage {
  readonly member: string
  /** The topics on the full disk, the largest first. */
  readonly topics: readonly TopicSize[]
  /** The bytes that Kafka has marked for deletion. */
  readonly leftovers: number
}

/** Adds up the sizes of each topic, and returns the largest topic first. */
export const sumTopicSizes = (sizes: readonly TopicSize[]): readonly TopicSize[] =>
  [...Map.groupBy(sizes, ({ topic }) => topic)]
    .map(([topic, all]) => ({ topic, bytes: sumBy(all, ({ bytes }) => bytes) }))
    .sort((one, other) => other.bytes - one.bytes)

/** The size of each partition in the log directories `paths`. Without `paths`, all directories count. */
export const listPartitionsIn = (
  { partitions }: { readonly partitions: readonly (TopicSize & { readonly path: string })[] },
  paths: readonly string[] = [],
): readonly TopicSize[] => partitions.filter(({ path }) => paths.length === 0 || paths.includes(path))
