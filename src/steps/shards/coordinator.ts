// The coordinator of a sharded restore. It publishes the plan, stops the workers of earlier restores, and claims a
// shard, which tells the workers to begin. There are two modes:
// - With --shard 1/4 it loads its own shard, and takes over the shard of a worker that never comes or has stopped.
// - With --in-cluster, pods load the records. The coordinator loads nothing and watches the partitions grow.
import {
  acquireRestoreShard,
  type HeldRestoreShard,
  isShardTakenError,
  LEASE_POLL_INTERVAL_MS,
  LoadWriteLease,
  type ShardedLoadPorts,
  stopShardedLoads,
} from '../../backup/restore/shard-lease.ts'
import {
  buildRunLoadPrefix,
  type LoadMarkerStore,
  listShardedLoads,
  POD_COORDINATOR_SHARD,
  publishLoadPlan,
  readLoadPlan,
  removeLoadMarkers,
  type ShardedLoad,
  type ShardedLoadPlan,
  type ShardedLoadSetup,
} from '../../backup/restore/shard-markers.ts'
import { isSameTarget } from '../../engine/journal-values.ts'
import { act, isWriteStep, type Step } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import type { ProducerIdentity } from '../../ports/kafka-backup.ts'
import type { RestoreWorkerPods } from '../../ports/workers.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { hours, minutes, plural } from '../../units.ts'
import { countUnloadedRecords, findTargetExtent, needsReplacement, type RestoreContext, restoresData } from '../restore/context.ts'
import { assignPartitionsToShards, isSchemasPartition, type LoadSource, type LoadWorld, loadPlannedPartitions } from '../restore/loader.ts'
import { LoaderPodMonitor, WorkerShardMonitor } from './monitors.ts'

// A restore may be given up while some of its workers still load. The next restore on this cluster stops them before it changes anything.

export const readClusterId = async ({ backup }: Pick<LoadWorld, 'backup'>, signal: AbortSignal): Promise<string | null> =>
  (await backup.topics([], signal)).clusterId

const buildSharedLoadPorts = (world: LoadWorld, { markers }: ShardedLoadSetup): ShardedLoadPorts => ({
  markers,
  clock: world.clock,
  cluster: (signal) => readClusterId(world, signal),
})

const isStoreDenied = (error: unknown): boolean => error instanceof KdrError && error.code === 'store-denied'

/** Stops the loads that kdr can list. If it may not list them, the operator got a warning before the first change. */
const stopEarlierLoads = async (world: WriteWorld, sharing: ShardedLoadSetup, signal: AbortSignal): Promise<void> => {
  const cluster = await readClusterId(world, signal)
  if (cluster === null) return
  const loads = await listShardedLoads(sharing.markers, cluster, signal).catch((error: unknown) => {
    if (isStoreDenied(error)) return []
    throw error
  })
  const ownPrefix = buildRunLoadPrefix(cluster, world.run)
  const others = loads.filter(({ id, over }) => over || !id.startsWith(ownPrefix))
  if (others.length > 0) await stopShardedLoads(buildSharedLoadPorts(world, sharing), others, (detail) => world.reportProgress({ detail }), signal)
}

const canListLoads = ({ markers }: ShardedLoadSetup, signal: AbortSignal): Promise<boolean> =>
  listShardedLoads(markers, '', signal).then(
    () => true,
    (error: unknown) => !isStoreDenied(error),
  )

/** Wraps steps, so that the first change of the run stops earlier loads. */
export const stopEarlierLoadsFirst = (sharing: ShardedLoadSetup | undefined): ((step: Step) => Step) => {
  let stopped = false
  /** The first change of a run that may not list the store. */
  let warnedStep: string | null = null
  return (step) => {
    if (sharing === undefined || !isWriteStep(step)) return step
    const warning = `kdr may not list ${sharing.markers.store.location}, so it cannot stop another kdr that still loads an earlier restore: make sure that none does`
    return {
      ...step,
      resolve: async (world) => {
        const resolution = await step.resolve(world)
        if ('target' in resolution && !stopped && warnedStep === null && !(await canListLoads(sharing, world.clock.deadline(minutes(1))))) warnedStep = step.id
        return resolution
      },
      preview: (target, commands) => {
        const preview = step.preview(target, commands)
        return warnedStep === step.id ? { ...preview, changes: [...preview.changes, warning] } : preview
      },
      act: async (world, target, signal) => {
        if (!stopped) await stopEarlierLoads(world, sharing, signal)
        stopped = true
        return step.act(world, target, signal)
      },
    }
  }
}

interface StartedLoad {
  readonly cluster: string
  readonly load: ShardedLoad
  /** All shards of this load write as this producer. */
  readonly producer: ProducerIdentity
}

/** The load that this run began before it was killed, if its plan is still the same; else null. */
const findResumableLoad = async (
  notes: LoadMarkerStore,
  restore: RestoreContext,
  cluster: string,
  run: string,
  shardCount: number,
  signal: AbortSignal,
): Promise<StartedLoad | null> => {
  const loads = await listShardedLoads(notes, cluster, signal)
  const load = loads.findLast(({ id, over }) => !over && id.startsWith(buildRunLoadPrefix(cluster, run)))
  if (load === undefined) return null
  const read = await readLoadPlan(notes, load, signal).catch((error: unknown) => {
    if (error instanceof KdrError && error.code === 'shard-unreadable') return null
    throw error
  })
  if (read === null) return null
  const { plan, partitions } = read
  return plan.of === shardCount && isSameTarget(partitions, restore.plan.value().partitions) ? { cluster, load, producer: plan.producer } : null
}

const publishNewLoad = async (
  world: WriteWorld,
  restore: RestoreContext,
  notes: LoadMarkerStore,
  cluster: string,
  shardCount: number,
  signal: AbortSignal,
): Promise<StartedLoad> => {
  const { run, clock, change } = world
  const load: ShardedLoad = { id: `${buildRunLoadPrefix(cluster, run)}${clock.randomHex(3)}`, over: false, claims: new Map() }
  const producer = await change.restore.producer(signal)
  const { archives } = restore.chosen.value()
  const plan: ShardedLoadPlan = { schema: 'kdr/restore-plan/1', run, by: notes.processes.own, of: shardCount, options: restore.options, archives, producer }
  await publishLoadPlan(notes, load.id, plan, restore.plan.value().partitions, signal)
  return { cluster, load, producer }
}

/** When it returns, only the workers of this load write to this cluster. */
const beginSharedLoad = async (
  world: WriteWorld,
  restore: RestoreContext,
  sharing: ShardedLoadSetup,
  shardCount: number,
  signal: AbortSignal,
): Promise<StartedLoad> => {
  const { markers } = sharing
  const cluster = await readClusterId(world, signal)
  if (cluster === null) throw new KdrError('the brokers do not tell the id of the cluster, which several kdr need', { code: 'not-seen', exit: 'unknown' })
  const started =
    (await findResumableLoad(markers, restore, cluster, world.run, shardCount, signal)) ??
    (await publishNewLoad(world, restore, markers, cluster, shardCount, signal))
  // Only now: of two runs that begin at the same time, at least one sees the plan of the other.
  const others = (await listShardedLoads(markers, cluster, signal)).filter(({ id }) => id !== started.load.id)
  if (others.length > 0) await stopShardedLoads(buildSharedLoadPorts(world, sharing), others, (detail) => world.reportProgress({ detail }), signal)
  return started
}

/** The schemas are a shard of their own, so that only one process writes them. */
const SCHEMAS_SHARD = 0

/** Polls the workers' progress while the coordinator loads its own shard. A failed poll is retried. */
const monitorWhile = async (refresh: () => Promise<void>, clock: WriteWorld['clock'], work: () => Promise<void>): Promise<void> => {
  const finished = new AbortController()
  const monitor = async (): Promise<void> => {
    while (!finished.signal.aborted) {
      try {
        await clock.sleep(3 * LEASE_POLL_INTERVAL_MS, finished.signal)
        await refresh()
      } catch (error) {
        if (!(error instanceof KdrError)) return
      }
    }
  }
  const monitoring = monitor()
  await work().finally(() => finished.abort())
  await monitoring
}

interface CoordinatorContext {
  readonly world: WriteWorld
  readonly permit: LoadWriteLease
  readonly monitor: WorkerShardMonitor
  readonly load: (shard: number, claim: HeldRestoreShard) => Promise<void>
  readonly claimShard: (shard: number) => Promise<HeldRestoreShard>
  /** A wait must end with the first Ctrl-C. */
  readonly stopSignal: AbortSignal
}

const takeOverShard = async ({ claimShard, load }: CoordinatorContext, shard: number): Promise<void> => {
  const claim = await claimShard(shard)
  try {
    await load(shard, claim)
  } catch (error) {
    if (!isShardTakenError(error)) throw error
  } finally {
    await claim.release()
  }
}

/** Returns when every shard is loaded. */
const loadAndSupervise = async (context: CoordinatorContext, ownClaim: HeldRestoreShard): Promise<void> => {
  const { world, permit, monitor, load, stopSignal } = context
  const { clock } = world
  const refresh = async () => monitor.update(await world.survey(['contents']), permit.load, clock.monotonic())
  await monitorWhile(refresh, clock, () => load(1, ownClaim))
  for (await refresh(); !monitor.allLoaded; await refresh()) {
    ownClaim.mayWrite()
    const stalled = monitor.findStalledShard(clock.monotonic())
    if (stalled !== null) await takeOverShard(context, stalled)
    else {
      world.reportProgress({ detail: monitor.describeWait(clock.monotonic()), measure: monitor.measure })
      await clock.sleep(LEASE_POLL_INTERVAL_MS, stopSignal)
    }
  }
}

export const coordinateShards = async (
  world: WriteWorld,
  restore: RestoreContext,
  sharing: ShardedLoadSetup,
  shardCount: number,
  source: LoadSource,
  signal: AbortSignal,
): Promise<void> => {
  const { clock, reportProgress } = world
  const { markers, takeoverTimeout } = sharing
  const plans = restore.plan.value().partitions
  const stopSignal = AbortSignal.any([signal, world.interruptSignal])
  const { load, cluster, producer } = await beginSharedLoad(world, restore, sharing, shardCount, stopSignal)
  const ports = buildSharedLoadPorts(world, sharing)
  const permit = new LoadWriteLease(load, cluster, ports)
  const claimShard = (shard: number, isCoordinator = false): Promise<HeldRestoreShard> =>
    acquireRestoreShard(permit, ports, shard, (detail) => reportProgress({ detail }), stopSignal, isCoordinator)
  let ownClaim: HeldRestoreShard | null = null
  try {
    const schemas = plans.filter(isSchemasPartition)
    if (schemas.length > 0) {
      ownClaim = await claimShard(SCHEMAS_SHARD, true)
      const { mayWrite, release } = ownClaim
      await loadPlannedPartitions(world, source, schemas, { producer, mayWrite }, signal).finally(release)
    }
    // The workers begin when they see that the first shard is claimed.
    ownClaim = await claimShard(1, true)
    const shares = assignPartitionsToShards(plans, source.stored, shardCount, false)
    const monitor = new WorkerShardMonitor(shares, takeoverTimeout, clock.monotonic())
    const shared = { producer, others: () => monitor.describeProblems(clock.monotonic()) }
    const loadShare = (shard: number, { mayWrite }: HeldRestoreShard) =>
      loadPlannedPartitions(world, source, shares[shard - 1] ?? [], { ...shared, mayWrite }, signal)
    await loadAndSupervise({ world, permit, monitor, load: loadShare, claimShard, stopSignal }, ownClaim).finally(ownClaim.release)
  } catch (error) {
    // The workers stop, and wait until this run resumes. Without the end marker, they finish their shards.
    await ownClaim?.end()
    throw error
  } finally {
    permit.close()
  }
  if (await ownClaim.end()) await removeLoadMarkers(markers, load, signal)
}

/** Returns when every pod has loaded its shard and compared it. */
const waitForLoaderPods = async (
  world: WriteWorld,
  loaders: RestoreWorkerPods,
  ownClaim: HeldRestoreShard,
  monitor: LoaderPodMonitor,
  signal: AbortSignal,
): Promise<void> => {
  const { clock } = world
  while (!loaders.done()) {
    ownClaim.mayWrite()
    monitor.update(await world.survey(['contents']), clock.monotonic())
    world.reportProgress(monitor.describeProgress())
    await clock.sleep(LEASE_POLL_INTERVAL_MS, signal)
  }
}

export const coordinateLoaderPods = async (
  world: WriteWorld,
  restore: RestoreContext,
  sharing: ShardedLoadSetup,
  loaders: RestoreWorkerPods,
  source: LoadSource,
  signal: AbortSignal,
): Promise<void> => {
  const { clock, reportProgress } = world
  const stopSignal = AbortSignal.any([signal, world.interruptSignal])
  // The pods are gone if the run was stopped.
  await loaders.start(world.run, (detail) => reportProgress({ detail }), stopSignal)
  const { load, cluster } = await beginSharedLoad(world, restore, sharing, loaders.workers, stopSignal)
  const ports = buildSharedLoadPorts(world, sharing)
  const permit = new LoadWriteLease(load, cluster, ports)
  let ownClaim: HeldRestoreShard | null = null
  try {
    // The pods begin when they see this claim.
    ownClaim = await acquireRestoreShard(permit, ports, POD_COORDINATOR_SHARD, (detail) => reportProgress({ detail }), stopSignal)
    const plans = assignPartitionsToShards(restore.plan.value().partitions, source.stored, loaders.workers, true)
    const monitor = new LoaderPodMonitor(plans, (plan) => source.stored.get(plan)?.bytes ?? 0, clock.monotonic())
    await waitForLoaderPods(world, loaders, ownClaim, monitor, stopSignal).finally(ownClaim.release)
  } catch (error) {
    // After Ctrl-C, the pods go on unless the operator deletes them. They also do if only this machine has lost its network.
    if (!world.interruptSignal.aborted && !(error instanceof KdrError && error.code === 'outcome-unknown')) await ownClaim?.end()
    throw error
  } finally {
    permit.close()
  }
  if (await ownClaim.end()) await removeLoadMarkers(sharing.markers, load, signal)
}

// The pods start before the first change: a missing image, Secret or Kubernetes node must not leave a cluster half restored.

interface LoaderPodsTarget {
  readonly workers: number
}

export const startLoaderPods = (restore: RestoreContext, loaders: RestoreWorkerPods): Step => {
  let started = false
  return act<LoaderPodsTarget>({
    id: 'start-pods',
    title: 'Start the pods that load the records',
    why: 'Pods first read the whole backup. If it is damaged, or pods cannot start, kdr has changed nothing yet.',
    effect: 'probe',
    aspects: ['partitions', 'contents'],
    guards: [],
    budget: { expected: minutes(1), deadline: hours(24) },
    resolve: async (world) => {
      if (!restoresData(restore)) return { nothing: 'no data is restored' }
      const now = await world.survey(['partitions', 'contents'])
      const plan = restore.plan.value()
      const replaced = new Set(plan.topics.filter((topic) => needsReplacement(now, topic)).map(({ target }) => target))
      const left = plan.partitions.some(
        (each) => each.records > 0 && (replaced.has(each.target) || findTargetExtent(now, each) === null || countUnloadedRecords(now, each) > 0n),
      )
      return left ? { target: { workers: loaders.workers } } : { nothing: 'every partition already has its records' }
    },
    preview: ({ workers }) => ({
      sentence: `start ${plural(workers, 'pod')} of kdr in namespace ${loaders.namespace}`,
      changes: ['kdr removes them when the records are loaded'],
      commands: [loaders.command],
    }),
    act: async (world, _, signal) => {
      // A wait must end with the first Ctrl-C.
      await loaders.start(world.run, (detail) => world.reportProgress({ detail }), AbortSignal.any([signal, world.interruptSignal]))
      started = true
    },
    expect: (now) => now,
    done: (_, { workers }) =>
      started ? { state: 'done', detail: `${plural(workers, 'pod')} will load the records` } : { state: 'not-started', detail: 'no pod runs' },
  })
}
