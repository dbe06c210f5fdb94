// The coordinator of a sharded restore, and the protocol that all its processes follow.
//
// In a sharded restore, several kdr processes load the records, each a "shard" of the partitions. The coordinator is
// the process that runs the restore's tasks; the others are workers. With --shard 1/N, the coordinator loads shard 1
// itself. With --in-cluster, Kubernetes pods load all shards, and the coordinator loads nothing.
//
// The processes do not talk to each other. They see the progress in the cluster's offsets, and coordinate through
// marker files in the backup store, each of which is written only once (backup/restore/shard-markers.ts). A "load" is
// one published plan with its markers. Its files are named `restores/<cluster>.<run>-<random>.*.json`.
//
// 1. Before the first change of its run, the coordinator stops the loads of other runs (`stopEarlierLoadsFirst`). It
//    writes their marker `over`, waits until their processes have stopped writing as in step 5, and removes their
//    files.
// 2. The coordinator publishes the file `plan`, with the options, archives and partitions, and one producer id for all
//    processes. A resumed run keeps its load if the plan is the same. Then it stops all other loads once more, so that
//    if two runs begin at the same time, at least one sees the other.
// 3. The coordinator claims its shard, which tells the workers to begin. With --shard that is shard 1, after it has
//    loaded `_schemas` as shard 0. With pods it is shard 0, which has no partitions.
// 4. A worker (worker.ts) waits for that claim. It checks that the plan and the archives are those that it was started
//    for, and that the topics still have the temporary settings for loading. Then it claims its own shard. Each process
//    computes the same assignment of partitions from the plan.
// 5. To claim a shard, a process writes the file `shard-<shard>.<n>` with the next free n. The highest n owns the
//    shard. The new owner waits for at most 2 min, until each earlier owner has written `shard-<shard>.<n>.left` or is
//    proven to be gone (backup/restore/shard-lease.ts).
// 6. A process writes records only while it has a lease. Every 5 s it reads the markers and the cluster id, which
//    renews the lease for 20 s. It stops with `shard-taken` if it finds a higher claim. It stops with `load-over` if it
//    finds the marker `over`, no plan, or another cluster id. It waits from a marker `pause-<n>` until
//    `pause-<n>.left`, which the coordinator writes when the run's lock expires and when it is renewed (pause.ts).
// 7. The owner continues each partition at its log end offset (restore/loader.ts), and then writes its marker `left`.
// 8. The coordinator watches the offsets (monitors.ts). With --shard, it takes over a shard that makes no progress for
//    too long, by claiming it. With pods, it waits until each pod has loaded its shard and compared it with the backup.
//    A pod that is still waiting in step 4 exits if the run has had no coordinator for 10 min.
// 9. At the end, the coordinator writes `over` and removes the files, unless another process has claimed its shard.
//    After an error it only writes `over`, and the workers of --shard then wait for the resumed run. Pods keep loading
//    if the coordinator was stopped with Ctrl-C, or ended without knowing the outcome.
import {
  acquireRestoreShard,
  type ClaimedRestoreShard,
  isShardTakenError,
  LEASE_POLL_INTERVAL_MS,
  LoadWriteLease,
  type ShardedLoadPorts,
  stopShardedLoads,
} from '../../../backup/restore/shard-lease.ts'
import {
  buildRunLoadPrefix,
  listShardedLoads,
  POD_COORDINATOR_SHARD,
  publishLoadPlan,
  readLoadPlan,
  removeLoadMarkers,
  type ShardedLoad,
  type ShardedLoadPlan,
  type ShardedLoadSetup,
} from '../../../backup/restore/shard-markers.ts'
import { isSameTarget } from '../../../engine/journal-values.ts'
import { isFatalRunError } from '../../../engine/outcome.ts'
import { type Precaution, perform, type Task } from '../../../engine/task.ts'
import { hasCode, KdrError, onCode } from '../../../errors.ts'
import { poll } from '../../../ports/retry.ts'
import type { RestoreWorkerPods } from '../../../ports/workers.ts'
import type { WriteWorld } from '../../../ports/world.ts'
import { hours, minutes, plural } from '../../../units.ts'
import { isFullyLoaded, needsReplacement, openChosenChain, type RestoreContext, restoresData } from '../context.ts'
import { hasDeletedTopics } from '../load-space.ts'
import {
  assignPartitionsToShards,
  isSchemasPartition,
  type LoadSource,
  type LoadWorld,
  loadPlannedPartitions,
} from '../loader.ts'
import { buildPrecheckRequest } from '../precheck.ts'
import { LoaderPodMonitor, monitorWhile, WorkerShardMonitor } from './monitors.ts'
import { pauseWorkersWithLock } from './pause.ts'

export const readClusterId = async (
  { backup }: Pick<LoadWorld, 'backup'>,
  signal: AbortSignal,
): Promise<string | null> => (await backup.topics([], signal)).clusterId

export const buildSharedLoadPorts = (world: LoadWorld, { markers }: ShardedLoadSetup): ShardedLoadPorts => ({
  markers,
  clock: world.clock,
  cluster: (signal) => readClusterId(world, signal),
})

const reportTo = (world: LoadWorld) => (detail: string) => world.reportProgress({ detail })

/** Returns a signal that also aborts at the first Ctrl-C. */
const withInterrupt = (world: LoadWorld, signal: AbortSignal): AbortSignal =>
  AbortSignal.any([signal, world.interruptSignal])

/**
 * Stops the loads of other runs, and removes the loads of this run that are `over`. Does nothing if kdr may not list
 * the store; the operator was warned of that.
 */
const stopEarlierLoads = async (world: WriteWorld, sharing: ShardedLoadSetup, signal: AbortSignal): Promise<void> => {
  const cluster = await readClusterId(world, signal)
  if (cluster === null) return
  const loads = await listShardedLoads(sharing.markers, cluster, signal).catch(onCode([], 'store-denied'))
  const ownPrefix = buildRunLoadPrefix(cluster, world.run)
  const others = loads.filter(({ id, over }) => over || !id.startsWith(ownPrefix))
  if (others.length > 0) await stopShardedLoads(buildSharedLoadPorts(world, sharing), others, reportTo(world), signal)
}

const canListLoads = ({ markers }: ShardedLoadSetup, signal: AbortSignal): Promise<boolean> =>
  listShardedLoads(markers, '', signal).then(
    () => true,
    (error: unknown) => !hasCode(error, 'store-denied'),
  )

/**
 * Returns the "precaution" that stops the loads of earlier runs: work that the engine does once, before this run's
 * first change. Returns undefined if this restore cannot be sharded.
 */
export const stopEarlierLoadsFirst = (sharing: ShardedLoadSetup | undefined): Precaution | undefined => {
  if (sharing === undefined) return undefined
  const warning =
    `kdr may not list ${sharing.markers.store.location}, ` +
    'so it cannot stop another kdr that still loads an earlier restore: make sure that none does'
  let stopped = false

  /** The task that shows the warning, if kdr may not list the store. That task is the run's first change. */
  let warnedStep: string | null = null
  return {
    check: async (world, step) => {
      if (stopped || warnedStep !== null) return
      if (!(await canListLoads(sharing, world.clock.deadline(minutes(1))))) warnedStep = step
    },
    listWarnings: (step) => (step === warnedStep ? [warning] : []),
    run: async (world, signal) => {
      if (!stopped) await stopEarlierLoads(world, sharing, signal)
      stopped = true
    },
  }
}

interface Coordinator {
  readonly world: WriteWorld
  readonly restore: RestoreContext
  /** The access to the marker files in the store, and the other things that a sharded load needs. */
  readonly sharing: ShardedLoadSetup
  readonly source: LoadSource
}

/** Returns the load that this run began before it was killed, or null if there is none with the same plan. */
const findResumableLoad = async (
  { world, restore, sharing: { markers } }: Coordinator,
  cluster: string,
  shardCount: number,
  signal: AbortSignal,
) => {
  const loads = await listShardedLoads(markers, cluster, signal)
  const load = loads.findLast(({ id, over }) => !over && id.startsWith(buildRunLoadPrefix(cluster, world.run)))
  if (load === undefined) return null
  const published = await readLoadPlan(markers, load, signal).catch(onCode(null, 'shard-unreadable'))
  // `plan.of` is the number of shards.
  return published?.plan.of === shardCount && isSameTarget(published.partitions, restore.plan.value().partitions)
    ? { load, producer: published.plan.producer }
    : null
}

const publishNewLoad = async (
  { world, restore, sharing: { markers } }: Coordinator,
  cluster: string,
  shardCount: number,
  signal: AbortSignal,
) => {
  const { run, clock, change } = world
  const load: ShardedLoad = {
    id: `${buildRunLoadPrefix(cluster, run)}${clock.randomHex(3)}`,
    over: false,
    claims: new Map(),
  }
  const producer = await change.restore.producer(signal)
  const { archives } = restore.chosen.value()
  const plan: ShardedLoadPlan = {
    schema: 'kdr/restore-plan/1',
    stallTimeout: world.stallTimeout,
    run,
    by: markers.processes.own,
    of: shardCount,
    options: restore.options,
    archives,
    producer,
    ...(hasDeletedTopics(restore) && { hasDeleted: true }),
  }
  await publishLoadPlan(markers, load.id, plan, restore.plan.value().partitions, signal)
  return { load, producer }
}

/** Publishes this run's load, or continues it, and stops all other loads (step 2 of the protocol above). */
const beginSharedLoad = async (coordinator: Coordinator, shardCount: number, signal: AbortSignal) => {
  const { world, sharing } = coordinator
  const cluster = await readClusterId(world, signal)
  if (cluster === null)
    throw new KdrError('the brokers do not tell the id of the cluster, which several kdr need', {
      code: 'not-seen',
      exit: 'unknown',
    })

  await world.lock?.waitForRenewal()
  const { load, producer } =
    (await findResumableLoad(coordinator, cluster, shardCount, signal)) ??
    (await publishNewLoad(coordinator, cluster, shardCount, signal))
  const ports = buildSharedLoadPorts(world, sharing)
  const others = (await listShardedLoads(sharing.markers, cluster, signal)).filter(({ id }) => id !== load.id)
  if (others.length > 0) await stopShardedLoads(ports, others, reportTo(world), signal)
  const lease = new LoadWriteLease(load, cluster, ports)
  const claimShard = (shard: number, isCoordinator = false) =>
    acquireRestoreShard(lease, ports, shard, reportTo(world), signal, isCoordinator)
  return { load, producer, lease, claimShard }
}

/** The schemas are a shard of their own, so that only one process writes them. */
const SCHEMAS_SHARD = 0

interface SupervisionContext {
  readonly world: WriteWorld
  readonly lease: LoadWriteLease
  readonly monitor: WorkerShardMonitor
  /** Loads the records of a shard that this process has claimed. */
  readonly load: (shard: number, claim: ClaimedRestoreShard) => Promise<void>
  readonly claimShard: (shard: number) => Promise<ClaimedRestoreShard>
  readonly stopSignal: AbortSignal
}

/** Claims a stalled shard and loads it. It is no error if yet another process claims the shard meanwhile. */
const takeOverShard = async ({ claimShard, load }: SupervisionContext, shard: number): Promise<void> => {
  const claim = await claimShard(shard)
  await load(shard, claim)
    .catch((error: unknown) => {
      if (!isShardTakenError(error)) throw error
    })
    .finally(claim.release)
}

/** Loads the coordinator's own shard, then takes over stalled shards until every shard is loaded. */
const loadAndSupervise = async (context: SupervisionContext, ownClaim: ClaimedRestoreShard): Promise<void> => {
  const { world, lease, monitor, load, stopSignal } = context
  const { clock } = world
  const refresh = async () => monitor.update(await world.survey(['contents']), lease.load, clock.monotonic())
  await monitorWhile(world, refresh, () => load(1, ownClaim))
  for (await refresh(); !monitor.allLoaded; await refresh()) {
    // This throws if another process has claimed the coordinator's shard, or if the load is over.
    ownClaim.mayWrite()
    const stalled = world.lock?.isExpired() ? null : monitor.findStalledShard(clock.monotonic())
    if (stalled !== null) await takeOverShard(context, stalled)
    else {
      world.reportProgress({ detail: monitor.describeWait(clock.monotonic()), measure: monitor.measure })
      await clock.sleep(LEASE_POLL_INTERVAL_MS, stopSignal)
    }
  }
}

/** Loads the planned records together with the workers that the operator has started with `--shard`. */
export const coordinateShards = async (
  coordinator: Coordinator,
  shardCount: number,
  signal: AbortSignal,
): Promise<void> => {
  const { world, restore, sharing, source } = coordinator
  const { clock } = world
  const { markers, takeoverTimeout } = sharing
  const plans = restore.plan.value().partitions
  const stopSignal = withInterrupt(world, signal)
  const { load, producer, lease, claimShard } = await beginSharedLoad(coordinator, shardCount, stopSignal)
  let ownClaim: ClaimedRestoreShard | null = null
  try {
    const schemas = plans.filter(isSchemasPartition)
    if (schemas.length > 0) {
      ownClaim = await claimShard(SCHEMAS_SHARD, true)
      const { mayWrite, release } = ownClaim
      await pauseWorkersWithLock(world, lease, ownClaim, signal, (limit) =>
        loadPlannedPartitions(world, source, schemas, { producer, mayWrite }, limit),
      ).finally(release)
    }

    // The workers begin when they see that the first shard is claimed.
    await world.lock?.waitForRenewal()
    const claim = await claimShard(1, true)
    ownClaim = claim
    const plansByShard = assignPartitionsToShards(plans, source.stored, shardCount, false)
    const monitor = new WorkerShardMonitor(plansByShard, takeoverTimeout, clock.monotonic())
    const shared = { producer, others: () => monitor.describeProblems(clock.monotonic()) }
    const supervise = (limit: AbortSignal) => {
      const load = (shard: number, { mayWrite }: ClaimedRestoreShard) =>
        loadPlannedPartitions(world, source, plansByShard[shard - 1] ?? [], { ...shared, mayWrite }, limit)
      return loadAndSupervise(
        { world, lease, monitor, load, claimShard, stopSignal: withInterrupt(world, limit) },
        claim,
      )
    }
    await pauseWorkersWithLock(world, lease, claim, signal, supervise).finally(claim.release)
  } catch (error) {
    // Write the marker `over`, so that the workers stop and wait for a resume. If it cannot be written, they finish
    // their shards.
    await ownClaim?.end()
    throw error
  } finally {
    lease.close()
  }

  // `end` writes the marker `over`. It returns false if another process may coordinate the load by now.
  if (await ownClaim.end()) await removeLoadMarkers(markers, load, signal)
}

/** Publishes one load for the pods, and waits until they have finished it. */
const loadWithPods = async (
  coordinator: Coordinator,
  loaders: RestoreWorkerPods,
  signal: AbortSignal,
): Promise<void> => {
  const { world, restore, sharing, source } = coordinator
  const { clock } = world
  const stopSignal = withInterrupt(world, signal)
  await world.lock?.waitForRenewal()
  // Start the pods if they do not run, as after a run that was stopped.
  await loaders.start(world.run, reportTo(world), stopSignal)
  const { load, lease, claimShard } = await beginSharedLoad(coordinator, loaders.workers, stopSignal)
  let ownClaim: ClaimedRestoreShard | null = null
  try {
    // The pods begin when they see this claim.
    await world.lock?.waitForRenewal()
    ownClaim = await claimShard(POD_COORDINATOR_SHARD)
    const { mayWrite, release } = ownClaim
    const plansByShard = assignPartitionsToShards(restore.plan.value().partitions, source.stored, loaders.workers, true)
    const monitor = new LoaderPodMonitor(plansByShard, (plan) => source.stored.get(plan)?.bytes ?? 0, clock.monotonic())

    const checkPods = async (): Promise<boolean> => {
      if (loaders.done()) return true
      // This throws if another process has claimed the coordinator's shard, or if the load is over.
      mayWrite()
      monitor.update(await world.survey(['contents']), clock.monotonic())
      world.reportProgress(monitor.describeProgress())
      return false
    }

    await pauseWorkersWithLock(world, lease, ownClaim, stopSignal, (limit) =>
      poll(clock, checkPods, { until: (done) => done, every: LEASE_POLL_INTERVAL_MS, signal: limit }),
    ).finally(release)
  } catch (error) {
    // In two cases the pods keep loading: after Ctrl-C, unless the operator deletes them, and after an unknown outcome,
    // which may only mean that this machine has lost its network.
    if (!world.interruptSignal.aborted && !hasCode(error, 'outcome-unknown')) await ownClaim?.end()
    throw error
  } finally {
    lease.close()
  }
  if (await ownClaim.end()) await removeLoadMarkers(sharing.markers, load, signal)
}

/**
 * Loads the planned records with pods, and waits until they have finished.
 *
 * A pod that finds a client's record in a topic fails, and that ends the whole Job. If this restore allows running
 * clients, kdr removes that topic from the plan and starts new pods for the others. It finds such topics by checking
 * the cluster. The Job's error would not tell, because it may come from another pod that Kubernetes has stopped.
 */
export const coordinateLoaderPods = async (
  coordinator: Coordinator,
  loaders: RestoreWorkerPods,
  signal: AbortSignal,
): Promise<void> => {
  const { world, restore } = coordinator
  const countTopics = (): number => restore.plan.value().topics.length
  for (let planned = countTopics(); planned > 0; planned = countTopics()) {
    try {
      return await loadWithPods(coordinator, loaders, signal)
    } catch (error) {
      if (
        isFatalRunError(error) ||
        withInterrupt(world, signal).aborted ||
        hasCode(error, 'outcome-unknown', 'run-taken', 'shard-taken')
      )
        throw error
      await restore.watch?.check(await world.survey(['contents']), world, signal)
      if (countTopics() === planned) throw error
    }
  }
}

// The task below starts the pods. For a restore into a running cluster, it runs before the first change, so that a
// missing image, Secret or Kubernetes node cannot leave the cluster half restored. After a rebuild, the pods start only
// with the load, so that they do not delay the topics that are restored first.

/**
 * Whether the pods must first read the whole backup to verify it. A resumed run skips that, unless it still has to
 * delete a topic.
 */
const mustPodsVerify = async (restore: RestoreContext, world: WriteWorld, signal: AbortSignal): Promise<boolean> => {
  const now = await world.survey(['partitions'])
  if (restore.plan.value().topics.some((topic) => needsReplacement(now, topic))) return true
  if (world.hasSettled('start-pods')) return false
  const chain = await openChosenChain(restore, world, signal)
  return chain.precheck?.isNeeded(buildPrecheckRequest(chain, restore.options), signal) ?? false
}

export const startLoaderPods = (restore: RestoreContext, loaders: RestoreWorkerPods): Task =>
  perform<{ readonly workers: number }, void>({
    id: 'start-pods',
    title: 'Start the pods that load the records',
    why: 'Pods first read a backup that is not verified. If it is corrupted, or they cannot start, no topic has changed.',
    effect: 'probe',
    aspects: ['partitions', 'contents'],
    guards: restore.protection?.guards ?? [],
    budget: { expected: minutes(1), deadline: hours(24) },
    resolve: async (world) => {
      if (!restoresData(restore)) return { nothing: 'no data is restored' }
      const now = await world.survey(['partitions', 'contents'])
      const plan = restore.plan.value()
      const replaced = new Set(plan.topics.filter((topic) => needsReplacement(now, topic)).map(({ target }) => target))
      const hasRecordsToLoad = plan.partitions.some(
        (each) => each.records > 0 && (replaced.has(each.target) || !isFullyLoaded(now, each)),
      )
      return hasRecordsToLoad
        ? { target: { workers: loaders.workers } }
        : { nothing: 'every partition already has its records' }
    },
    preview: ({ workers }) => ({
      sentence: `start ${plural(workers, 'pod')} of kdr in namespace ${loaders.namespace}`,
      changes: ['kdr removes them when the records are loaded'],
      commands: [loaders.command],
    }),
    act: async (world, _, signal) => {
      const verifies = await mustPodsVerify(restore, world, signal)
      await loaders.start(world.run, reportTo(world), withInterrupt(world, signal), verifies)
    },
    summary: (_, { workers }) => `${plural(workers, 'pod')} will load the records`,
  })
