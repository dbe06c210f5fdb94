// Loads the records of a backup into a list of partitions. This code runs in a single kdr process, and in each process
// of a restore that is split into shards. kdr keeps no checkpoint of its own, because the cluster shows how far the
// load has come:
// 1. Wait until the followers have every record that the leaders have.
// 2. Read the end offset of each partition, and check that its records are those of the backup.
// 3. Load the remaining records from there, `_schemas` first.

import { estimateFeedMemory, openPartitionFeed } from '../../backup/restore/batch-feed.ts'
import { keepBoundaryRecords, readRestoreCheckpoint } from '../../backup/restore/checkpoint.ts'
import { loadPartitions, type RecordLoadOptions } from '../../backup/restore/load.ts'
import { adviseOnForeignRecords, type RestoreOptions } from '../../backup/restore/options.ts'
import type { PartitionRestorePlan } from '../../backup/restore/plan.ts'
import { countRepackThreads } from '../../backup/restore/repack-threads.ts'
import type { PartitionToLoad } from '../../backup/restore/sender.ts'
import type { BacklogFinder } from '../../backup/restore/share-backlog.ts'
import type { LoadSpaceWatch } from '../../backup/restore/space-watch.ts'
import { compact, sumBy, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, joinAdvice, kdrNext, type Message } from '../../model/advice.ts'
import { PartitionMap, type ReadonlyPartitionMap } from '../../model/partitions.ts'
import { splitIntoShards } from '../../model/shard-balance.ts'
import type { Survey } from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { OffsetResult } from '../../ports/kafka.ts'
import { poll } from '../../ports/retry.ts'
import type { WritePorts, WriteWorld } from '../../ports/world.ts'
import { days, formatBytes, formatDuration, minutes, seconds } from '../../units.ts'
import {
  type ClientWriteWatch,
  computeCompareConcurrency,
  countUnloadedRecords,
  findTargetExtent,
  formatTargetPartition,
  getPlannedEndOffset,
  getStoredPartition,
  type StoredPartitions,
  sumUnloadedRecords,
  toTargetPartition,
} from './context.ts'

export const LOAD_TASK_TIMEOUT_MS = days(7)

const WAIT_REPORT_INTERVAL_MS = seconds(15)

/** The access to the cluster that loading needs. The worker processes of a sharded restore have only this much. */
export type LoadWorld = Pick<
  WriteWorld,
  'clock' | 'kafka' | 'backup' | 'survey' | 'reportProgress' | 'interruptSignal' | 'stallTimeout'
> & {
  readonly change: Pick<WritePorts, 'restore'>
}

interface LoadProgressSpec {
  readonly total: number
  readonly unit: string
  /** Returns a note about the other shards, to add to the progress. */
  readonly others?: (() => Message | null) | undefined
}

/** Returns the loader's options, with callbacks that report progress after every response and when a wait begins. */
export const buildLoadOptions = (
  world: LoadWorld,
  bytesPerSecond: number | null,
  { total, unit, others }: LoadProgressSpec,
) => {
  let waitingFor: string | null = null
  let slowReason: string | null = null
  let reportedAt = 0
  let done = 0
  let bytes = 0
  const startedAt = world.clock.monotonic()

  const reportRate = (): void => {
    const elapsedSeconds = Math.max(1, world.clock.monotonic() - startedAt) / 1000
    const parts = compact([
      bytes > 0 ? `${formatBytes(bytes / elapsedSeconds)}/s` : 'nothing stored yet',
      slowReason,
      waitingFor !== null && `waiting for ${waitingFor}`,
      others?.(),
    ])
    world.reportProgress({ detail: joinAdvice(parts, ', '), measure: { done, total, unit } })
  }

  return {
    bytesPerSecond,
    stallTimeout: world.stallTimeout,
    stopping: world.interruptSignal,
    progress: (records: number, stored: number) => {
      done += records
      bytes += stored
      reportRate()
    },
    waiting: (stalled: string | null, slow: string | null) => {
      const time = world.clock.monotonic()
      const text = stalled ?? slow
      const isDue =
        text !== null && (text !== (waitingFor ?? slowReason) || time - reportedAt >= WAIT_REPORT_INTERVAL_MS)
      waitingFor = stalled
      slowReason = slow
      if (!isDue) return
      reportedAt = time
      if (stalled === null) reportRate()
      else world.reportProgress({ detail: `waiting for ${stalled}` })
    },
  }
}

/**
 * How often kdr checks whether the followers have caught up, and for how long. The timeout is long enough for the
 * partitions of a dead broker to get new leaders.
 */
const REPLICA_POLL_INTERVAL_MS = seconds(0.5)
const REPLICATION_TIMEOUT_MS = minutes(1)

/** Returns the leader of each partition, as far as it is known. */
const readLeaders = async (
  world: LoadWorld,
  plans: readonly PartitionRestorePlan[],
  signal: AbortSignal,
): Promise<ReadonlyPartitionMap<number>> => {
  const { topics } = await world.backup.topics(unique(plans.map(({ target }) => target)), signal)
  const leaders = new PartitionMap<number>()
  for (const { name, partitions } of topics)
    for (const { partition, leader } of partitions) leaders.set({ topic: name, partition }, leader)
  return leaders
}

/** Explains why the end offset of some partition is not certain yet, or returns null if all are. */
const describeUnreplicated = (
  plans: readonly PartitionRestorePlan[],
  leaders: ReadonlyPartitionMap<number>,
  ends: ReadonlyPartitionMap<OffsetResult>,
  now: Survey,
): string | null => {
  for (const plan of plans) {
    const leader = leaders.get(toTargetPartition(plan)) ?? -1
    const end = ends.get(toTargetPartition(plan))?.offset
    if (leader < 0) return `${formatTargetPartition(plan)} has no leader`
    const subject = `broker ${leader}, which leads ${formatTargetPartition(plan)},`
    // Kafka may demand ClusterAction for this answer. Only a load that continues cannot do without it.
    const isDenied = end?.known === false && end.why.includes('AUTHORIZATION_FAILED')
    if (isDenied && (findTargetExtent(now, plan)?.end ?? plan.base + 1n) <= plan.base) continue
    if (isDenied) return `${subject} reports its log end offset only to a login with ClusterAction on the cluster`
    if (end === undefined || !end.known)
      return `${subject} does not report its log end offset: ${end?.why ?? 'no answer'}`
    if (end.value !== findTargetExtent(now, plan)?.end)
      return `${subject} has records up to ${end.value} that its followers lack`
  }
  return null
}

/**
 * Waits until each partition with work left is fully replicated, and returns a survey and the leaders. kdr continues
 * each partition at its high watermark. If a leader had records from an interrupted load beyond that, kdr would load
 * them twice. Finished partitions are ignored, so their brokers may be down.
 */
export const waitForHighWatermarks = async (
  world: LoadWorld,
  allPlans: readonly PartitionRestorePlan[],
  hasWork: (now: Survey, plan: PartitionRestorePlan) => boolean,
  signal: AbortSignal,
  watch?: ClientWriteWatch,
): Promise<{ readonly now: Survey; readonly leaders: ReadonlyPartitionMap<number> }> => {
  let reported: string | null = null
  const read = async () => {
    const now = await world.survey(['contents'])
    await watch?.check(now, world, signal)
    // A partition that could not be read may have work left.
    const plans = allPlans.filter(
      (plan) => !watch?.isExcluded(plan.target) && (findTargetExtent(now, plan) === null || hasWork(now, plan)),
    )

    const leaders = await readLeaders(world, plans, signal)
    // Ask each leader for its own log end offset, which includes the records that its followers lack.
    const byLeader = [...Map.groupBy(plans.map(toTargetPartition), (at) => leaders.get(at) ?? -1)].filter(
      ([broker]) => broker >= 0,
    )
    const ends = await Promise.all(
      byLeader.map(([broker, rows]) => world.kafka.offsets({ kind: 'local-end', broker }, rows, signal)),
    )
    const endsByPartition = new PartitionMap(ends.flat().map((answer) => [answer, answer]))

    const why = describeUnreplicated(plans, leaders, endsByPartition, now)
    if (why !== null && why !== reported) world.reportProgress({ detail: `waiting: ${why}` })
    reported = why
    if (why !== null && world.interruptSignal.aborted)
      throw new KdrError('stopped before kdr loaded any records', { code: 'load-stopped', exit: 'stopped' })
    return { now, leaders, why }
  }

  const last = await poll(world.clock, read, {
    until: ({ why }) => why === null,
    every: REPLICA_POLL_INTERVAL_MS,
    timeout: REPLICATION_TIMEOUT_MS,
    signal,
  })
  if (last.why === null) return last

  throw new KdrError(`${last.why}; this has not changed for ${formatDuration(REPLICATION_TIMEOUT_MS)}`, {
    code: 'load-stuck',
    hint: advise`run ${kdrNext('diagnose')}; the loaded records stay, and the same command continues from there`,
  })
}

/** The backup's partitions that a load reads, and the options for reading them. */
export interface LoadSource {
  readonly options: Pick<RestoreOptions, 'toTime' | 'bytesPerSecond'>
  readonly stored: StoredPartitions
  readonly findBacklog: BacklogFinder
  readonly watch?: ClientWriteWatch | undefined
  readonly space: LoadSpaceWatch
}

/**
 * The extra options of a sharded load: `mayWrite` checks that this process still owns its shard, `producer` is the
 * producer id that all processes share, and `others` describes problems of the other shards.
 */
type SharedLoadOptions = Pick<RecordLoadOptions, 'mayWrite' | 'producer'> & { readonly others?: () => Message | null }

const foreignWriteError = (plan: PartitionRestorePlan, because: string): KdrError =>
  new KdrError(`${formatTargetPartition(plan)}: ${because}`, {
    code: 'foreign-write',
    exit: 'refused',
    hint: advise`stop the clients that write to it; then ${adviseOnForeignRecords([plan.target])}`,
  })

/** Throws `foreign-write` unless the records already in each partition are the ones that this backup would load. */
const verifyLoadedRecords = async (
  world: LoadWorld,
  source: LoadSource,
  plans: readonly PartitionRestorePlan[],
  now: Survey,
  signal: AbortSignal,
) => {
  const { options, stored } = source
  await mapConcurrently(plans, computeCompareConcurrency(stored.values()), async (plan) => {
    const extent = findTargetExtent(now, plan)
    if (extent === null || extent.end <= plan.base) return
    const preservedBase = plan.how === 'preserved' ? plan.base : null
    const expected = {
      stored: getStoredPartition(stored, plan),
      records: plan.records,
      preserve: preservedBase,
      toTime: options.toTime,
    }
    const loaded = { start: plan.base, end: extent.end }

    // The argument `true` says that the topic still has the temporary settings of a load.
    const checkpoint = await readRestoreCheckpoint(
      world.backup,
      toTargetPartition(plan),
      loaded,
      expected,
      true,
      signal,
    )
    // In these two states, the partition has the first records of the backup, or all of them.
    if (checkpoint.state === 'partial' || checkpoint.state === 'whole') return
    if (checkpoint.state === 'foreign') throw foreignWriteError(plan, checkpoint.because)
    throw foreignWriteError(plan, 'its records are not the ones that kdr loaded before')
  })
}

/** Whether this is a partition of `_schemas`. kdr loads it first, because applications need it to decode records. */
export const isSchemasPartition = ({ topic }: Pick<PartitionRestorePlan, 'topic'>): boolean => topic === '_schemas'

const hasUnloadedRecords = (now: Survey, plan: PartitionRestorePlan): boolean => countUnloadedRecords(now, plan) > 0n

/** About how many partitions kdr compares with the backup. Each comparison reads up to two segments. */
const MAX_RESTORE_SAMPLE_PARTITIONS = 200

/** Returns every n-th non-empty partition, so that there are at most `MAX_RESTORE_SAMPLE_PARTITIONS`. */
export const samplePartitionPlans = (partitions: readonly PartitionRestorePlan[]): readonly PartitionRestorePlan[] => {
  const all = partitions.filter(({ records }) => records > 0)
  const stride = Math.max(1, Math.ceil(all.length / MAX_RESTORE_SAMPLE_PARTITIONS))
  return all.filter((_, index) => index % stride === 0)
}

/** Loads the records that these partitions still lack. */
export const loadPlannedPartitions = async (
  world: LoadWorld,
  source: LoadSource,
  plans: readonly PartitionRestorePlan[],
  { others, ...shared }: SharedLoadOptions,
  signal: AbortSignal,
): Promise<void> => {
  if (plans.length === 0) return
  const { toTime, bytesPerSecond } = source.options
  // The first and last records of these partitions are kept while they are read, for the comparison after the load.
  const sampled = new Set(samplePartitionPlans(plans))
  const { watch, space } = source
  const { now, leaders } = await waitForHighWatermarks(world, plans, hasUnloadedRecords, signal, watch)
  const unfinished = plans.filter((plan) => !watch?.isExcluded(plan.target) && hasUnloadedRecords(now, plan))

  for (const topic of unique(plans.map(({ target }) => target))) if (watch?.isExcluded(topic)) space.exclude(topic)

  // `watch` is set if clients may run during the restore. It has just compared the records that are already there.
  if (watch === undefined) await verifyLoadedRecords(world, source, unfinished, now, signal)

  const threads = countRepackThreads(sumBy(unfinished, (plan) => getStoredPartition(source.stored, plan).bytes))
  const toLoadPartition = (plan: PartitionRestorePlan): PartitionToLoad => {
    const alreadyLoaded = plan.records - Number(countUnloadedRecords(now, plan))
    const partitionBackup = getStoredPartition(source.stored, plan)
    const timeLimit = toTime !== null && partitionBackup.maxTimestamp > toTime ? toTime : null
    return {
      ...toTargetPartition(plan),
      leader: leaders.get(toTargetPartition(plan)) ?? -1,
      next: plan.base + BigInt(alreadyLoaded),
      end: getPlannedEndOffset(plan),
      memory: estimateFeedMemory(partitionBackup),
      feed: () =>
        openPartitionFeed(
          sampled.has(plan) ? keepBoundaryRecords(partitionBackup) : partitionBackup,
          alreadyLoaded,
          timeLimit,
          threads,
          source.findBacklog(plan),
        ),
    }
  }

  const ports = { clock: world.clock, restore: world.change.restore }
  const options = {
    ...buildLoadOptions(world, bytesPerSecond, { total: sumUnloadedRecords(now, unfinished), unit: 'records', others }),
    ...shared,
    onForeignWrite: watch?.exclude,
    space,
  }
  await loadPartitions(unfinished.filter(isSchemasPartition).map(toLoadPartition), ports, options, signal)
  const rest = unfinished.filter((plan) => !isSchemasPartition(plan))
  await loadPartitions(rest.map(toLoadPartition), ports, options, signal)
}

/**
 * Splits the partitions into shards by size. The function is pure, so every process computes the same assignment.
 * `_schemas` belongs to a shard only if Kubernetes pods do the loading. Otherwise the process that leads the restore
 * loads it before all shards.
 */
export const assignPartitionsToShards = (
  plans: readonly PartitionRestorePlan[],
  stored: StoredPartitions,
  shardCount: number,
  usesPods: boolean,
) => {
  const sharded = plans.filter((plan) => usesPods || !isSchemasPartition(plan))
  return splitIntoShards(sharded, (plan) => stored.get(plan)?.bytes ?? 0, shardCount)
}
