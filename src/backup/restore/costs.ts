// Works out the disk space and the time that a restore needs. Both depend on what it writes: the records, and filler
// records. The plan of a restore works this out for the cluster that it writes to, and `kdr readiness` for an empty
// cluster.
import { compact, sumBy } from '../../collections.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { formatBytes, MIB, type Millis, plural } from '../../units.ts'
import {
  computePreservedBaseOffset,
  computeRaisedBaseOffset,
  findSourceEnd,
  listStoredPartitions,
  type StoredPartition,
} from '../read/stored-partitions.ts'
import { estimateFillerBytes } from './batch-feed.ts'
import { type BatchShape, computeLoadWeight, readBatchShapes } from './batch-shapes.ts'
import { type BrokerFreeSpace, checkRestoreDiskSpace, type PartitionSpaceNeed } from './disk-space.ts'
import { estimateStoredPartitions } from './estimate-partitions.ts'
import {
  describeForecast,
  estimateFillSeconds,
  forecastRestore,
  formatRoughSeconds,
  type RestoreWork,
} from './forecast.ts'
import type { RestoreArchive, RestoreOptions } from './options.ts'
import { mapDeletedRanges } from './retained.ts'
import { selectTopicsToRestore } from './select-topics.ts'

/**
 * The most filler records that kdr writes to one partition. That many take some minutes, and about 1 GB of disk until
 * Kafka deletes them.
 */
export const MAX_FILLED_OFFSETS = 1_000_000_000n

/** What a restore writes to one partition. `bytes` counts the records alone, without filler. */
export interface PartitionCost extends PartitionSpaceNeed {
  readonly topic: string
  /** The number of filler records. */
  readonly filledOffsets: number
}

const toSpaceNeed = (cost: PartitionCost): PartitionSpaceNeed => ({
  ...cost,
  bytes: cost.bytes + estimateFillerBytes(cost.filledOffsets),
})

const roundWeight = (weight: number): number => Math.round(weight * 100) / 100

const sumRestoreWork = (
  costs: readonly PartitionCost[],
  expiredBytes: number,
  shapes: RestoreCostInput['shapes'],
): RestoreWork => {
  const sumBytes = (some: readonly PartitionCost[]): number => Math.round(sumBy(some, ({ bytes }) => bytes))
  const loadBytes = sumBytes(costs)
  const topics = [...Map.groupBy(costs, ({ topic }) => topic)].map(([topic, own]) => {
    const shape = shapes?.get(topic)
    const weight = shape === undefined ? 1 : roundWeight(computeLoadWeight(shape, loadBytes))
    return { topic, bytes: sumBytes(own), weight }
  })
  const weightedBytes = sumBy(topics, ({ bytes, weight }) => bytes * weight)
  return {
    bytes: loadBytes,
    weight: weightedBytes === 0 ? 1 : roundWeight(weightedBytes / loadBytes),
    isWeightGuessed: topics.some(({ topic }) => shapes?.get(topic)?.isGuessed),
    filledOffsets: sumBy(costs, ({ filledOffsets }) => filledOffsets),
    expiredBytes: Math.min(expiredBytes, loadBytes),
    largestTopics: topics.sort((a, b) => b.bytes - a.bytes),
  }
}

const isFillNotable = ({ filledOffsets }: RestoreWork): boolean => estimateFillerBytes(filledOffsets) >= MIB

/** Describes what keeping the offsets costs, or returns null if that is next to nothing. */
const describeFillCost = (
  work: RestoreWork,
  { measuredLoads: loads, isTopicRecovery }: RestoreOptions,
): string | null =>
  isFillNotable(work)
    ? `keeping the offsets takes ${plural(work.filledOffsets, 'empty record')}: about ` +
      `${formatRoughSeconds(estimateFillSeconds(work.filledOffsets, loads))}, and ` +
      `${formatBytes(estimateFillerBytes(work.filledOffsets))} for each replica` +
      (isTopicRecovery ? '' : ', which --offsets mapped saves')
    : null

/** Advises what to do about disks that are too small. The flags that lose least come first. */
export const adviseOnDiskSpace = (work: RestoreWork): string => {
  const flags = compact([
    work.expiredBytes > 0 && `no --restore-purged (saves ${formatBytes(work.expiredBytes)} for each replica)`,
    isFillNotable(work) &&
      `--offsets mapped (saves ${formatBytes(estimateFillerBytes(work.filledOffsets))} for each replica)`,
    '--exclude-topic',
  ])
  return `start a new run with ${flags.join(', ')} or a lower --replication-factor; or use larger disks`
}

export interface RestoreCostInput {
  readonly options: RestoreOptions
  /** The free space of each broker, or null if kdr could see no broker. */
  readonly disks: readonly BrokerFreeSpace[] | null
  /** Whether the brokers do not run yet and may get other disks. Too little space is then only a warning. */
  readonly areDisksPredicted?: boolean
  /** The bytes that only --restore-purged loads. */
  readonly expiredBytes?: number
  /** The shape of each topic's batches, by its name in the backup. */
  readonly shapes?: ReadonlyMap<string, BatchShape>
  readonly rto?: Millis | undefined
}

/**
 * Returns the forecast and the notes for a plan, or a refusal if the disks are too small. `deletedTopics` counts the
 * topics that the restore deletes first.
 */
export const planCosts = (input: RestoreCostInput, costs: readonly PartitionCost[], deletedTopics: number) => {
  const { options, disks, areDisksPredicted } = input
  const work = sumRestoreWork(costs, input.expiredBytes ?? 0, input.shapes)
  const { notes, refused } = checkRestoreDiskSpace({ needs: costs.map(toSpaceNeed), disks, deleted: deletedTopics })
  const advice = options.isTopicRecovery ? 'free disk space, or recover fewer topics' : adviseOnDiskSpace(work)
  if (refused !== null && !areDisksPredicted) {
    const isProven = disks?.every(({ fileSystems }) => fileSystems?.size)
    const caveat = isProven ? '' : "; kdr counts a broker's log directories with the same free space as one disk"
    return { refused, hint: `${advice}${caveat}` }
  }

  const diskWarning = refused && `the disks are TOO SMALL: ${refused}; ${advice}`
  const loads = options.measuredLoads
  const forecast = loads === undefined || work.bytes === 0 ? null : forecastRestore(work, loads, options, input.rto)

  return {
    forecast,
    diskWarning,
    notes: compact([...notes, diskWarning, describeFillCost(work, options), ...describeForecast(forecast)]),
  }
}

export interface ChainCosts {
  readonly work: RestoreWork
  readonly needs: readonly PartitionSpaceNeed[]
}

const listChainCosts = async (
  archives: readonly RestoreArchive[],
  { topics: globs, retainedOnly }: Pick<RestoreOptions, 'topics' | 'retainedOnly'>,
  signal: AbortSignal,
  isSample = false,
) => {
  const backedUpTopics = (await archives.at(-1)?.metadata(signal))?.topics ?? []
  const { topics } = selectTopicsToRestore(backedUpTopics, { topics: globs, topicPrefix: null })
  const factors = new Map(topics.map(({ source }) => [source.name, source.replicationFactor]))
  const names = [...factors.keys()]
  const estimated = isSample ? estimateStoredPartitions(archives, names) : null
  const partitions: readonly StoredPartition[] = estimated ?? listStoredPartitions(archives, names)
  const leftOut =
    retainedOnly && estimated
      ? new PartitionMap(estimated.map((each) => [each, each.deleted]))
      : mapDeletedRanges(archives, retainedOnly ? names : [])
  const toCost = (stored: StoredPartition, base: bigint): PartitionCost => ({
    topic: stored.topic,
    bytes: stored.bytes - (leftOut.get(stored)?.bytes ?? 0),
    // Above the limit, a restore writes no filler, and gives the records new offsets.
    filledOffsets: base > MAX_FILLED_OFFSETS ? 0 : Number(base),
    replicationFactor: factors.get(stored.topic) ?? 1,
    replicas: null,
    replaced: false,
  })
  const compacted = new Set(
    topics.flatMap(({ name, source }) => (source.configs?.['cleanup.policy']?.includes('compact') ? [name] : [])),
  )
  const findBase = (stored: StoredPartition, raises: boolean): bigint => {
    const base =
      computePreservedBaseOffset(stored, stored.records) ??
      (raises ? computeRaisedBaseOffset(findSourceEnd(stored), stored.records) : null)
    return base === null ? 0n : base + BigInt(leftOut.get(stored)?.records ?? 0)
  }
  const costs = partitions.map((stored) => toCost(stored, findBase(stored, !compacted.has(stored.topic))))
  // A restore leaves out the filler that only raises offsets if the disks have no room for it.
  const needs = partitions.map((stored) => toSpaceNeed(toCost(stored, findBase(stored, false))))
  return { partitions, costs, needs }
}

/** Returns the disk space that all records of a chain need in an empty cluster: for the topics that match `globs`, or for all. */
export const listChainSpaceNeeds = async (
  archives: readonly RestoreArchive[],
  globs: readonly string[],
  signal: AbortSignal,
): Promise<readonly PartitionSpaceNeed[]> => (await listChainCosts(archives, { topics: globs }, signal)).needs

/** Returns the costs of a rebuild without flags, from a chain or its sample. Reads one segment of each large topic. */
export const measureChainCosts = async (
  { archives, isSample }: { readonly archives: readonly RestoreArchive[]; readonly isSample: boolean },
  signal: AbortSignal,
): Promise<ChainCosts> => {
  const { partitions, costs, needs } = await listChainCosts(
    archives,
    { topics: [], retainedOnly: true },
    signal,
    isSample,
  )
  const shapes = await readBatchShapes(partitions, signal, await archives.at(-1)?.metadata(signal))
  return { work: sumRestoreWork(costs, 0, shapes), needs }
}
