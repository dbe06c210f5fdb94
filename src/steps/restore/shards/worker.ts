// A worker of a sharded restore. A worker is a process that was started with a flag such as `--shard 2/4`, or a
// Kubernetes pod. It waits until the coordinator has published a plan in the backup store, claims its shard, and loads
// that shard's partitions. These are steps 4 to 7 of the protocol in coordinator.ts.

import { openRestoreChain } from '../../../backup/open/restore-chain.ts'
import type { RestoreChain } from '../../../backup/restore/options.ts'
import type { PartitionRestorePlan } from '../../../backup/restore/plan.ts'
import {
  acquireRestoreShard,
  isLoadEndedError,
  LEASE_POLL_INTERVAL_MS,
  LoadWriteLease,
  type ShardedLoadPorts,
} from '../../../backup/restore/shard-lease.ts'
import {
  hasShardedLoadBegun,
  listShardedLoads,
  readLoadPlan,
  type ShardedLoad,
  type ShardedLoadPlan,
} from '../../../backup/restore/shard-markers.ts'
import { createBacklogFinder } from '../../../backup/restore/share-backlog.ts'
import { unique } from '../../../collections.ts'
import { KdrError, onCode, usageError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import { hasLoadModeConfigs } from '../../../model/contents.ts'
import { DEFAULT_STALL_TIMEOUT_MS, poll } from '../../../ports/retry.ts'
import type { ProgressUpdate } from '../../../ports/world.ts'
import { formatDuration, type Millis } from '../../../units.ts'
import { findTopicOverrides, hasSameArchives, indexStoredPartitions, isFullyLoaded } from '../context.ts'
import { watchRecordSpace } from '../load-space.ts'
import { assignPartitionsToShards, type LoadWorld, loadPlannedPartitions, samplePartitionPlans } from '../loader.ts'
import { compareBoundaryRecords } from '../verify.ts'
import { createCoordinatorCheck } from './monitors.ts'

export interface RestoreWorkerOptions {
  readonly ports: ShardedLoadPorts
  readonly shard: number
  /** The number of shards, as in `--shard 2/4`. */
  readonly of: number
  /**
   * The id of the only run to work for, as a pod has, or null to work for any run. With an id, the worker also compares
   * the records that it has loaded with the backup.
   */
  readonly run: string | null
  /**
   * Returns whether that run has a live coordinator, and throws if that cannot be read. Without this function, the
   * worker waits until `waitTimeout`.
   */
  readonly hasCoordinator?: () => Promise<boolean>
  /** The worker's rate limit, or null to use the limit in the coordinator's plan. */
  readonly bytesPerSecond: number | null
  /** How long to wait for a restore to join. */
  readonly waitTimeout: Millis
  /** Explains how a plan differs from the restore that the operator asked for. Returns null if it matches. */
  readonly explainDifference: (plan: ShardedLoadPlan) => string | null
  /** Creates the access to the cluster, limited to reading the state of these topics. */
  readonly createWorld: (topics: readonly string[]) => Omit<LoadWorld, 'stallTimeout'>
  readonly open: (
    backup: string,
    signal: AbortSignal,
    chosen: ShardedLoadPlan['archives'],
    allowGaps?: boolean,
  ) => Promise<RestoreChain>
  readonly report: (text: string) => void
}

export interface RestoreWorkerResult {
  readonly run: string
  readonly name: string
  readonly partitions: number
  /** The records that this worker has loaded. */
  readonly records: number
}

interface PublishedLoad {
  readonly load: ShardedLoad
  readonly plan: ShardedLoadPlan
  readonly partitions: readonly PartitionRestorePlan[]
}

/**
 * Whether all unfinished topics still have the temporary settings of a load. The topics of an abandoned restore may
 * have their own settings back, and applications may be writing to them. Throws `not-seen` if the settings cannot be
 * read.
 */
const areTopicsInLoadMode = async (
  world: LoadWorld,
  partitions: readonly PartitionRestorePlan[],
  signal: AbortSignal,
): Promise<boolean> => {
  const readSettings = async () => {
    const now = await world.survey(['contents'])
    return partitions.flatMap((plan) => (isFullyLoaded(now, plan) ? [] : [findTopicOverrides(now, plan.target)]))
  }

  const onWait = () => world.reportProgress({ detail: 'waiting until kdr can read the settings of the topics' })
  const settings = await poll(world.clock, readSettings, {
    until: (all) => !all.includes(null),
    every: LEASE_POLL_INTERVAL_MS,
    timeout: world.stallTimeout,
    signal,
    onWait,
  })
  if (settings.includes(null))
    throw new KdrError(`kdr could not read the settings of the topics for ${formatDuration(world.stallTimeout)}`, {
      code: 'not-seen',
      exit: 'unknown',
      hint: advise`run ${kdr('diagnose')}, check that the topics exist and that kdr may describe them, then run this command again`,
    })
  return settings.every((overrides) => overrides !== null && hasLoadModeConfigs(overrides))
}

/** Explains why this worker cannot join the restore, or returns null if it can. */
const explainMismatch = (
  { of, run, explainDifference }: RestoreWorkerOptions,
  plan: ShardedLoadPlan,
): string | null => {
  // Never take a shard from a pod: a pod that loses its shard ends its whole Job.
  if (run === null && plan.options.pods !== undefined) return 'pods in the cluster load its records'
  return plan.of === of ? explainDifference(plan) : `it has ${plan.of} shards, not ${of}`
}

/**
 * Waits until a coordinator has begun a matching "load", which is a published plan with its marker files. `handled` has
 * the loads that this worker has already tried. Throws `run-unled` if the worker's run has no coordinator.
 */
const waitForNextLoad = async (
  options: RestoreWorkerOptions,
  cluster: string,
  handled: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<PublishedLoad> => {
  const { ports, shard, of, run, hasCoordinator, report, waitTimeout } = options
  const reported = new Set<string>()
  const reportOnce = (text: string): void => {
    if (!reported.has(text)) report(text)
    reported.add(text)
  }

  const checkCoordinator =
    run === null || hasCoordinator === undefined
      ? null
      : createCoordinatorCheck(ports.clock, run, hasCoordinator, reportOnce)

  const findLoad = async (): Promise<PublishedLoad | null> => {
    for (const load of (await listShardedLoads(ports.markers, cluster, signal)).toReversed()) {
      if (load.over || load.claims.size === 0 || handled.has(load.id)) continue
      // If the plan file is gone, the run has just ended.
      const found = await readLoadPlan(ports.markers, load, signal).catch(onCode(null, 'no-such-object'))
      // Until the coordinator has claimed its own shard, workers of an earlier restore may still write.
      if (found === null || !hasShardedLoadBegun(load, found.plan) || (run !== null && found.plan.run !== run)) continue
      const why = explainMismatch(options, found.plan)
      if (why === null) return { load, ...found }
      reportOnce(`run ${found.plan.run} is not the restore that was asked for: ${why}`)
    }

    const coordinator = run === null ? `shard 1 of ${of}` : `run ${run}`
    reportOnce(`waiting for ${coordinator}, which checks the cluster, asks, and creates the topics`)
    await checkCoordinator?.()
    return null
  }

  const found = await poll(ports.clock, findLoad, {
    until: (load) => load !== null,
    every: LEASE_POLL_INTERVAL_MS,
    timeout: waitTimeout,
    signal,
  })
  if (found !== null) return found

  throw usageError(
    `no restore into this cluster waits for shard ${shard} of ${of}`,
    advise`start shard 1 first: ${kdr('backup', 'restore', 'NAME', 'all', '--shard', `1/${of}`)}`,
  )
}

/** Returns this worker's rate limit. With --shard the limit applies to each process, while pods share one limit. */
const computeWorkerRate = ({ of, options: { bytesPerSecond, pods } }: ShardedLoadPlan): number | null =>
  bytesPerSecond === null || pods === undefined ? bytesPerSecond : Math.ceil(bytesPerSecond / of)

/** Claims and loads this worker's shard. Returns null if the worker should wait for another load instead. */
const loadShard = async (
  options: RestoreWorkerOptions,
  cluster: string,
  { load, plan, partitions }: PublishedLoad,
  signal: AbortSignal,
) => {
  const { ports, shard, of, run, report } = options
  const { name, toTime } = plan.options
  const world = {
    ...options.createWorld(unique(partitions.map(({ target }) => target))),
    stallTimeout: plan.stallTimeout ?? DEFAULT_STALL_TIMEOUT_MS,
  }
  const chain = await openRestoreChain(
    (one, ...route) => options.open(one, signal, ...route),
    plan.options,
    plan.archives,
    signal,
  )
  if (!hasSameArchives(chain, plan.archives))
    throw new KdrError(`${name} is not the backup that run ${plan.run} restores`, {
      code: 'archive-changed',
      exit: 'refused',
    })

  const backupPartitions = indexStoredPartitions(chain, unique(partitions.map(({ topic }) => topic)))
  const ownPartitions =
    assignPartitionsToShards(partitions, backupPartitions, of, plan.options.pods !== undefined)[shard - 1] ?? []
  // Check whether the load is already complete. Its coordinator may have died right after the last record, and the
  // worker should then wait for the next restore.
  const now = await world.survey(['contents'])
  if (run === null && partitions.every((plan) => isFullyLoaded(now, plan))) {
    report(`run ${plan.run} has all its records; waiting for the next restore`)
    return null
  }
  if (!(await areTopicsInLoadMode(world, ownPartitions, signal))) {
    if (run === null) return null
    // A pod must fail here instead of waiting, because no other worker would load its shard.
    throw new KdrError(`the topics no longer have the settings that run ${run} gave them for loading`, {
      code: 'not-for-loading',
      hint: 'stop what changes them, as an operator that manages topics, then run the same command again',
    })
  }

  const { user, host } = plan.by
  report(`loading shard ${shard} of ${of} of ${name} for run ${plan.run} (${user}@${host})`)
  const source = {
    options: { toTime, bytesPerSecond: options.bytesPerSecond ?? computeWorkerRate(plan) },
    stored: backupPartitions,
    space: watchRecordSpace(world, partitions, backupPartitions, {
      run: plan.run,
      workers: of,
      hasDeleted: plan.hasDeleted === true,
    }),
    findBacklog: createBacklogFinder(await chain.archives.at(-1)?.metadata(signal)),
  }
  const lease = new LoadWriteLease(load, cluster, ports)
  try {
    const claim = await acquireRestoreShard(lease, ports, shard, report, signal)
    let records = 0
    const reportProgress = (progress: ProgressUpdate): void => {
      records = progress.measure?.done ?? records
      world.reportProgress(progress)
    }

    const shared = { mayWrite: claim.mayWrite, producer: plan.producer }
    await loadPlannedPartitions({ ...world, reportProgress }, source, ownPartitions, shared, signal)
      .catch(async (error: unknown) => {
        // The coordinator may end the load as soon as it sees the last record, before this worker has got the broker's
        // response. That is no error if the shard is complete.
        const now = isLoadEndedError(error) ? await world.survey(['contents']) : null
        if (now === null || !ownPartitions.every((plan) => isFullyLoaded(now, plan))) throw error
      })
      .finally(() => claim.release())

    // Only a pod has a `run`. It compares its own partitions with the backup, so that the coordinator need not.
    if (run !== null)
      await compareBoundaryRecords(
        world,
        { options: plan.options, stored: backupPartitions },
        samplePartitionPlans(ownPartitions),
        signal,
      )
    return { run: plan.run, name, partitions: ownPartitions.length, records }
  } finally {
    lease.close()
  }
}

/**
 * Waits for a sharded restore and loads one shard of it. Throws an error with the code `shard-taken` if another process
 * claims the shard, and `run-unled` if the coordinator is gone; both exit with 8. Errors of the load are passed on.
 */
export const runRestoreWorker = async (
  options: RestoreWorkerOptions,
  signal: AbortSignal,
): Promise<RestoreWorkerResult> => {
  const { ports, report } = options
  const cluster = await ports.cluster(signal)
  if (cluster === null)
    throw new KdrError('the brokers do not tell the id of the cluster', { code: 'not-seen', exit: 'unknown' })

  const handled = new Set<string>()
  for (;;) {
    const found = await waitForNextLoad(options, cluster, handled, signal)
    handled.add(found.load.id)
    try {
      const result = await loadShard(options, cluster, found, signal)
      if (result !== null) return result
    } catch (error) {
      // A pod keeps the exit code of a refusal, which ends its whole Job.
      if (options.run === null && error instanceof KdrError && error.code === 'no-disk-space')
        throw new KdrError(error.text, { code: error.code, exit: 'stopped', hint: error.hint ?? '' })
      if (!isLoadEndedError(error)) throw error
      if (options.run !== null)
        throw new KdrError(`run ${options.run} has been stopped`, { code: 'load-over', exit: 'locked', cause: error })
      report(`run ${found.plan.run} has stopped; waiting until it continues`)
    }
  }
}
