// Several kdr load one restore. Some of them die, never come, or come twice: each record is there once, in order.
import { expect, it } from 'vitest'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import {
  acquireRestoreShard,
  type ClaimedRestoreShard,
  LoadWriteLease,
  stopShardedLoads,
} from '../../../src/backup/restore/shard-lease.ts'
import { type LoadMarkerStore, listShardedLoads } from '../../../src/backup/restore/shard-markers.ts'
import { arrangeTasks } from '../../../src/engine/outline.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import type { BackupStore } from '../../../src/ports/backup-store.ts'
import type { ProcessIdentity, RestoreWorkerPods } from '../../../src/ports/workers.ts'
import { COMPLETE_LOSS_STEPS } from '../../../src/scenarios/complete-loss/steps.ts'
import { wireCompleteLoss } from '../../../src/scenarios/complete-loss/tasks.ts'
import { buildRestoreRunbook } from '../../../src/scenarios/restore/runbook.ts'
import { NO_SCENARIO_SOURCES } from '../../../src/scenarios/shared/scenario.ts'
import { readClusterId } from '../../../src/steps/restore/shards/coordinator.ts'
import { hasLiveCoordinator } from '../../../src/steps/restore/shards/monitors.ts'
import { type RestoreWorkerResult, runRestoreWorker } from '../../../src/steps/restore/shards/worker.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { hours, minutes, seconds } from '../../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { abandon, listTopics } from '../abandon-topics-setup.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { withExpiringLock } from '../expiring-lock.ts'
import { openSimulation } from '../harness.ts'
import { openLiveLoss } from '../live-clients-setup.ts'
import {
  backUpSimulation,
  composeRestore,
  DEFAULT_RESTORE_OPTIONS,
  dumpPartition,
  produceSampleRecords,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const OF = 4
const PARTITIONS = 16
const TOPICS = [
  { name: 'orders', partitions: PARTITIONS, configs: { 'min.insync.replicas': '2', 'retention.ms': '-1' } },
  { name: '_schemas', partitions: 1, configs: { 'cleanup.policy': 'compact' } },
]
/** Slow, so that a kdr can be killed half-way: a partition in half a minute. */
const RATE = 100

const markOf = (pid: number): ProcessIdentity => ({
  user: 'ada',
  host: `host-${pid}`,
  machine: `${pid}`,
  namespace: '',
  boot: '',
  pid,
  processStart: `${pid}`,
})

/** A killed process writes no notes either. */
const mortal = (store: BackupStore, isAlive: () => boolean): BackupStore =>
  new Proxy(store, {
    get: (target, key: keyof BackupStore) => {
      if (!isAlive()) throw new Error('killed')
      return target[key]
    },
  })

const notesOf = (store: BackupStore, pid: number): LoadMarkerStore => ({
  store,
  processes: { own: markOf(pid), isGone: () => false },
})

/**
 * The leading kdr has begun to load. Virtual time runs as long as any code sleeps, so nothing may sleep while a run
 * still opens its archives.
 */
const begun = (store: MemoryStore): Promise<void> =>
  new Promise((resolve) => {
    const { put } = store
    store.put = async (name, ...rest) => {
      const result = await put(name, ...rest)
      if (name.endsWith('.shard-1.1.json')) resolve()
      return result
    }
  })

interface Helper {
  readonly ended: Promise<RestoreWorkerResult>
  readonly said: string[]
  /** The first records are loaded. */
  readonly loads: Promise<void>
  kill(): void
}

let pids = 1

const help = (
  simulation: Simulation,
  { store, archives }: Pick<Prepared, 'store' | 'archives'>,
  shard: number,
  of = OF,
  waitTimeout = hours(1),
  run: string | null = null,
): Helper => {
  const life = simulation.beside()
  const said: string[] = []
  let alive = true
  let loads = () => {}
  const loading = new Promise<void>((resolve) => {
    loads = resolve
  })
  const kill = (): void => {
    alive = false
    life.kill()
  }
  pids += 1
  const { ports } = life
  const observe = createSurveyTaker(ports, {
    endpoints: life.endpoints,
    zookeeper: life.zookeeperServers,
    deadline: seconds(6),
  })
  const markers = notesOf(
    mortal(store, () => alive),
    pids,
  )
  const ended = runRestoreWorker(
    {
      ports: { markers, clock: life.clock, cluster: (limit) => readClusterId(ports, limit) },
      shard,
      of,
      run,
      ...(run === null
        ? {}
        : { hasCoordinator: async () => hasLiveCoordinator(life.lock, await ports.platform.identity(NO_ABORT), run) }),
      bytesPerSecond: null,
      waitTimeout,
      explainDifference: () => null,
      createWorld: (topics) => ({
        ...ports,
        change: life.write,
        interruptSignal: NO_ABORT,
        reportProgress: ({ measure }) => (measure?.done ?? 0) > 0 && loads(),
        survey: (aspects = ['contents']) => observe(aspects, null, NO_ABORT, undefined, topics),
      }),
      open: async () => ({ archives, lossy: null }),
      report: (words) => {
        said.push(words)
        if (words.includes('has stopped')) kill()
      },
    },
    NO_ABORT,
  )
  ended.catch(() => {})
  return { ended, said, loads: loading, kill }
}

const prepared = async () => {
  const store = createMemoryStore()
  const first = openSimulation({ topics: TOPICS, groups: [] })
  for (let partition = 0; partition < PARTITIONS; partition += 1)
    await produceSampleRecords(first, 'orders', partition, 0, 10 + partition, 5)
  await produceSampleRecords(first, '_schemas', 0, 0, 10, 5)
  const name = await backUpSimulation(first, store)
  return {
    store,
    first,
    name,
    archives: await openBackupChain(store, name, null, NO_ABORT),
    second: openSimulation({ topics: [], groups: [] }),
  }
}
type Prepared = Awaited<ReturnType<typeof prepared>>

const leading = (
  simulation: Simulation,
  { store, name, archives }: Prepared,
  shards: number,
  isAlive = () => true,
  bytesPerSecond = RATE,
) => {
  const { deps, events } = composeRestore(simulation, store, { name, bytesPerSecond, shards })
  const markers = notesOf(mortal(store, isAlive), 1)
  return {
    deps: {
      ...deps,
      scenario: buildRestoreRunbook(
        { open: async () => ({ archives, lossy: null }) },
        { markers, takeoverTimeout: minutes(5) },
      ),
    },
    events,
  }
}

const records = (simulation: Simulation) =>
  Promise.all([
    dumpPartition(simulation, '_schemas', 0),
    ...Array.from({ length: PARTITIONS }, (_, at) => dumpPartition(simulation, 'orders', at)),
  ])

const toldIn = (events: ReturnType<typeof leading>['events']): readonly string[] =>
  events.flatMap((event) => (event.type === 'step.progress' ? [event.detail] : []))

const notesIn = ({ objects }: MemoryStore): readonly string[] =>
  [...objects.keys()].filter((file) => file.startsWith('restores/'))

/** The number of batches that all kdr have stored. */
const loaded = ({ world }: Simulation): number =>
  world.effects.filter(({ by, what }) => by === 'kdr' && what === 'produce').length

it('loads each record once in a parallel restore although one worker is killed, one never starts, and two claim the same shard', async () => {
  const all = await prepared()
  const { store, first, name, second } = all
  const { deps, events } = leading(second, all, OF)
  const leads = begun(store)
  const result = executeRun(deps)
  await leads
  const [early, other] = [help(second, all, 2), help(second, all, 4)]
  await Promise.all([early.loads, other.loads])
  early.kill()
  const [again, rival] = [help(second, all, 2), help(second, all, 4)]

  expect((await result).why).toBe('recovered and verified')
  expect(await records(second)).toEqual(await records(first))
  await expect(other.ended).rejects.toMatchObject({ code: 'shard-taken' })
  expect(await rival.ended).toMatchObject({ name })
  expect((await again.ended).partitions).toBe(4)
  expect(toldIn(events).find((detail) => detail.includes('has not started'))).toMatch(
    /shard 3 of 4 has not started, kdr takes it over in \d/,
  )
  expect(notesIn(store)).toEqual([])
})

it('resumes with the same shards after the coordinating kdr was killed', async () => {
  const all = await prepared()
  const { store, first, second } = all
  let alive = true
  const leads = begun(store)
  const killed = executeRun(leading(second, all, 2, () => alive).deps).catch(() => {})
  await leads
  await second.beside().clock.sleep(seconds(20))
  alive = false
  const third = second.reboot()
  await killed
  const [run = ''] = third.store.list()
  const { deps } = leading(third, all, 2)
  expect((await executeRun({ ...deps, takeOver: run }, run)).why).toBe('recovered and verified')
  expect(await records(third)).toEqual(await records(first))
})

it('waits until the workers of an abandoned parallel restore are certain to have stopped', async () => {
  const all = await prepared()
  const { store, first, second } = all
  let alive = true
  const leads = begun(store)
  const killed = executeRun(leading(second, all, 2, () => alive).deps).catch(() => {})
  await leads
  await second.beside().clock.sleep(seconds(20))
  alive = false
  const third = second.reboot()
  await killed
  const [run = ''] = third.store.list()
  const { deps, events } = leading(third, all, 1)
  expect((await executeRun({ ...deps, takeOver: run })).why).toBe('recovered and verified')
  expect(toldIn(events)).toContain('another kdr had shard 1: if it still runs, it stops within 2 min; waiting for that')
  expect(notesIn(store)).toEqual([])
  expect(await records(third)).toEqual(await records(first))
})

it('stops a worker that still loads before kdr runs abandon saves and deletes the topics', async () => {
  const all = await prepared()
  const { store, second } = all
  let alive = true
  const leads = begun(store)
  const killed = executeRun(leading(second, all, 2, () => alive).deps).catch(() => {})
  await leads
  const helper = help(second, all, 2, 2)
  await helper.loads
  alive = false
  const cluster = { simulation: second.reboot(), store }
  await killed
  const [run = ''] = cluster.simulation.store.list()
  const sources = { sharing: { markers: notesOf(store, 0), takeoverTimeout: minutes(5) } }
  const { exit, why } = await abandon(cluster, run, { topics: 'delete', producersStopped: true, sources })
  expect([exit, listTopics(cluster), notesIn(store)], why).toEqual(['ok', [], []])
  expect(helper.said.at(-1)).toContain('has stopped')
})

/** As another restore does before its first change. */
const stopAll = async (simulation: Simulation, store: MemoryStore): Promise<void> => {
  const { clock, ports } = simulation.beside()
  const shared = { markers: notesOf(store, 0), clock, cluster: (limit: AbortSignal) => readClusterId(ports, limit) }
  await stopShardedLoads(
    shared,
    await listShardedLoads(shared.markers, (await shared.cluster(NO_ABORT)) ?? '', NO_ABORT),
    () => {},
    NO_ABORT,
  )
}

it('lets a new restore stop the coordinator of an earlier parallel restore, which then writes nothing more', async () => {
  const all = await prepared()
  const { store, second } = all
  const leads = begun(store)
  const leader = executeRun(leading(second, all, 2, () => true, 10 * RATE).deps)
  await leads
  await second.beside().clock.sleep(seconds(7))
  await stopAll(second, store)
  const written = loaded(second)
  expect(await leader).toMatchObject({ exit: 'stopped' })
  expect(loaded(second)).toBe(written)
  expect(written).toBeGreaterThan(0)
})

it('the workers of a parallel restore stop loading when the restore is stopped, and wait for it to continue', async () => {
  const all = await prepared()
  const { store, second } = all
  const leads = begun(store)
  const leader = executeRun(leading(second, all, OF).deps)
  await leads
  const helper = help(second, all, 2)
  await helper.loads
  await stopAll(second, store)
  expect(helper.said.at(-1)).toContain('has stopped; waiting until it continues')
  await leader
})

it("a new worker does not join a parallel restore that has already loaded all its records, because that restore's coordinator may be dead", async () => {
  const all = await prepared()
  const { store, second } = all
  const leads = begun(store)
  const leader = executeRun(leading(second, all, 2, () => true, 10 * RATE).deps)
  await leads
  const notes = [...store.objects].filter(([file]) => file.startsWith('restores/'))
  await leader
  // As if it had been killed before it could say that the load is over.
  for (const [file, bytes] of notes) store.objects.set(file, bytes)
  const helper = help(second, all, 2, 2, minutes(1))
  await expect(helper.ended).rejects.toMatchObject({ message: expect.stringContaining('waits for shard 2 of 2') })
  expect(helper.said).toContainEqual(expect.stringContaining('has all its records; waiting for the next restore'))
})

it('does not mark the loading of records as finished after another kdr process has taken it over', async () => {
  const store = createMemoryStore()
  const { clock } = openSimulation({ topics: [], groups: [] })
  const id = 'restores/cluster.run-a1b2c3'
  store.objects.set(`${id}.plan.json`, Buffer.from('{}'))
  const load = { id, over: false, claims: new Map() }
  const taking = async (pid: number): Promise<ClaimedRestoreShard> => {
    const ports = { markers: notesOf(store, pid), clock, cluster: async () => 'cluster' }
    const permit = new LoadWriteLease(load, 'cluster', ports)
    return acquireRestoreShard(permit, ports, 1, () => {}, NO_ABORT).finally(() => permit.close())
  }
  const slept = await taking(1)
  const leads = await taking(2)
  expect(await slept.end()).toBe(false)
  expect(notesIn(store)).not.toContain(`${id}.over.json`)
  expect(await leads.end()).toBe(true)
  expect(notesIn(store)).toContain(`${id}.over.json`)
})

it('warns before its first change if it cannot see whether another kdr process is loading records', async () => {
  const all = await prepared()
  const { store, second } = all
  const hidden: BackupStore = {
    ...store,
    async *list(options, limit) {
      if (options.prefix?.startsWith('restores/') === true)
        throw new KdrError('access denied', { code: 'store-denied' })
      yield* store.list(options, limit)
    },
  }
  const { deps, events } = leading(
    second,
    { ...all, store: { ...hidden, objects: store.objects, archived: store.archived } },
    1,
    () => true,
    100 * RATE,
  )
  expect((await executeRun(deps)).why).toBe('recovered and verified')
  const warned = events.flatMap((event) =>
    event.type === 'step.intent' && event.preview.changes.some((line) => line.includes('may not list'))
      ? [event.step]
      : [],
  )
  expect(warned).toEqual(['create-topics'])
})

it('lets worker pods load all records, including the schemas', async () => {
  const all = await prepared()
  const { store, first, name, second, archives } = all
  const pods: Helper[] = []
  let ended = 0
  const loaders: RestoreWorkerPods = {
    workers: 2,
    namespace: 'kafka',
    command: '',
    start: async (run) => {
      if (pods.length > 0) return
      for (const shard of [1, 2]) pods.push(help(second, all, shard, 2, hours(1), run))
      for (const pod of pods) void pod.ended.then(() => (ended += 1))
    },
    done: () => ended === 2,
    finished: async () => ended === 2,
  }
  const { deps } = composeRestore(second, store, { name, pods: { workers: 2, image: null, secret: null, claim: null } })
  const scenario = buildRestoreRunbook(
    { open: async () => ({ archives, lossy: null }) },
    { markers: notesOf(store, 1), takeoverTimeout: minutes(5), loaders },
  )
  expect((await executeRun({ ...deps, scenario })).why).toBe('recovered and verified')
  expect(await records(second)).toEqual(await records(first))
  const shares = await Promise.all(pods.map((pod) => pod.ended))
  expect(shares.reduce((sum, { partitions }) => sum + partitions, 0)).toBe(PARTITIONS + 1)
  expect(notesIn(store)).toEqual([])
})

it('starts new worker pods for the other topics if a client writes during a complete-loss recovery', async () => {
  const loss = await openLiveLoss()
  const { simulation, store, name } = loss
  const archives = await openBackupChain(store, name, null, NO_ABORT)
  let starts = 0
  let result: PromiseSettledResult<RestoreWorkerResult> | undefined
  const loaders: RestoreWorkerPods = {
    workers: 1,
    namespace: 'kafka',
    command: '',
    start: async (run) => {
      starts += 1
      result = undefined
      if (starts === 1) await loss.write('people')
      void Promise.allSettled([help(simulation, { store, archives }, 1, 1, hours(1), run).ended]).then(([ended]) => {
        result = ended
      })
    },
    done: () => {
      if (result?.status === 'rejected') throw result.reason
      return result !== undefined
    },
    finished: async () => result?.status === 'fulfilled',
  }
  const pods = { workers: 1, image: null, secret: null, claim: null }
  const backup = { ...DEFAULT_RESTORE_OPTIONS, name, pods, first: ['empty'] }
  const { deps } = composeRebuild(loss, { applications: [], backup })
  const saveOptions = async () => ({ encryption: null, kdrVersion: '0', holder: 'test' })
  const wire = wireCompleteLoss({
    ...NO_SCENARIO_SOURCES,
    archives: { open: async () => ({ archives, lossy: null }) },
    openStore: async () => ({ store, keyring: null, saveOptions }),
    sharing: { markers: notesOf(store, 1), takeoverTimeout: minutes(5), loaders },
  })
  const steps = (given: Parameters<typeof wire>[0]) => arrangeTasks(COMPLETE_LOSS_STEPS, wire(given))
  const { exit, why } = await executeRun({ ...deps, scenario: { ...deps.scenario, steps } })
  expect({ exit, starts, result }, why).toMatchObject({ exit: 'ok', starts: 2, result: { value: { partitions: 3 } } })
  await loss.expectAllRecords()
})

it('a resumed restore starts no worker pods if it has already replaced the existing topic and loaded all its records', async () => {
  const all = await prepared()
  const { store, first, name, archives } = all
  const second = openSimulation({ topics: TOPICS, groups: [] })
  await produceSampleRecords(second, 'orders', 0, 1000, 5, 5)
  let starts = 0
  const podsOf = (simulation: Simulation): RestoreWorkerPods => {
    const pods: Promise<RestoreWorkerResult>[] = []
    let ended = false
    return {
      workers: 1,
      namespace: 'kafka',
      command: '',
      start: async (run) => {
        starts += 1
        if (pods.length === 0) pods.push(help(simulation, all, 1, 1, hours(1), run).ended)
        void pods[0]?.then(() => (ended = true))
      },
      done: () => ended,
      finished: async () => ended,
    }
  }
  const leadingPods = (simulation: Simulation) => {
    const { deps } = composeRestore(simulation, store, {
      name,
      existing: 'recreate',
      pods: { workers: 1, image: null, secret: null, claim: null },
    })
    const sharing = { markers: notesOf(store, 1), takeoverTimeout: minutes(5), loaders: podsOf(simulation) }
    return { ...deps, scenario: buildRestoreRunbook({ open: async () => ({ archives, lossy: null }) }, sharing) }
  }
  const deps = leadingPods(second)
  const events: typeof deps.events = (event) => {
    deps.events(event)
    if (event.type === 'step.settled' && event.step === 'load-data') second.kill()
  }
  await expect(executeRun({ ...deps, events })).rejects.toThrow('killed')
  expect(starts).toBeGreaterThan(0)
  starts = 0
  const third = second.reboot()
  const [run = ''] = third.store.list()
  expect((await executeRun(leadingPods(third), run)).why).toBe('recovered and verified')
  expect(starts).toBe(0)
  expect(await records(third)).toEqual(await records(first))
})

it('ends a worker pod 10 min after its coordinator was killed, but not while the coordinator is only slow', async () => {
  const all = await prepared()
  const { second } = all
  const { clock } = second
  const run = '20261124-031500-restore-backup-a1b2c3'
  const leader = second.beside()
  await leader.lock.acquire(await leader.ports.platform.identity(NO_ABORT), run, null)
  const pod = help(second, all, 1, 2, hours(24), run)
  let ended = false
  pod.ended.catch(() => (ended = true))
  await clock.sleep(hours(3))
  expect(ended).toBe(false)
  leader.kill()
  const killed = clock.monotonic()
  await expect(pod.ended).rejects.toMatchObject({ code: 'run-unled', exit: 'locked' })
  expect(clock.monotonic() - killed).toBeLessThanOrEqual(minutes(11))
})

it('lets no local worker take a shard that belongs to the worker pods', async () => {
  const all = await prepared()
  const { store, name, second, archives } = all
  let helper: Helper | null = null
  let ended = false
  const loaders: RestoreWorkerPods = {
    workers: 2,
    namespace: 'kafka',
    command: '',
    start: async () => {},
    done: () => {
      if (ended) throw new KdrError('the pods have failed', { code: 'no-result' })
      if (helper !== null) return false
      helper = help(second, all, 1, 2, minutes(1))
      helper.ended.catch(() => {}).finally(() => (ended = true))
      return false
    },
    finished: async () => false,
  }
  const { deps } = composeRestore(second, store, { name, pods: { workers: 2, image: null, secret: null, claim: null } })
  const scenario = buildRestoreRunbook(
    { open: async () => ({ archives, lossy: null }) },
    { markers: notesOf(store, 1), takeoverTimeout: minutes(5), loaders },
  )
  expect((await executeRun({ ...deps, scenario })).why).toContain('the pods have failed')
  const { said, ended: helped } = helper as unknown as Helper
  await expect(helped).rejects.toMatchObject({ message: expect.stringContaining('waits for shard 1 of 2') })
  expect(said).toContainEqual(expect.stringContaining('pods in the cluster load its records'))
})

it('ends a worker pod if its topics no longer have the temporary settings that a restore needs', async () => {
  const all = await prepared()
  const { store, second } = all
  let alive = true
  const leads = begun(store)
  const killed = executeRun(leading(second, all, 2, () => alive).deps).catch(() => {})
  await leads
  await second.beside().clock.sleep(seconds(20))
  alive = false
  const third = second.reboot()
  await killed
  await third.write.restore.alterTopics(new Map([['orders', { 'retention.ms': '1000' }]]), NO_ABORT)
  const pod = help(third, all, 2, 2, minutes(1), third.store.list()[0])
  await expect(pod.ended).rejects.toMatchObject({ code: 'not-for-loading' })
})

it('ends a worker pod that cannot read the settings of its topics for 5 min', async () => {
  const all = await prepared()
  const { store, second } = all
  let alive = true
  const leads = begun(store)
  const killed = executeRun(leading(second, all, 2, () => alive).deps).catch(() => {})
  await leads
  await second.beside().clock.sleep(seconds(20))
  alive = false
  const third = second.reboot()
  await killed
  await third.write.restore.deleteTopics(['orders'], NO_ABORT)
  const pod = help(third, all, 2, 2, minutes(1), third.store.list()[0])
  await expect(pod.ended).rejects.toMatchObject({ code: 'not-seen', message: expect.stringContaining('for 5 min') })
})

it.each([
  ['a worker', 'renewed'],
  ['a worker', 'taken over'],
  ['a pod', 'renewed'],
  ['a pod', 'taken over'],
])('pauses %s while the lock is expired, until it is %s', async (kind, end) => {
  const all = await prepared()
  const { store, first, name, second, archives } = all
  const { clock } = second.beside()
  const isPod = kind === 'a pod'
  let isDone = false
  let start = (_run: string | null) => {}
  const started = new Promise<string | null>((resolve) => {
    start = resolve
  })
  const loaders: RestoreWorkerPods = {
    ...{ workers: 1, namespace: 'kafka', command: '' },
    start: async (run) => start(run),
    done: () => isDone,
    finished: async () => isDone,
  }
  const sharing = { markers: notesOf(store, 1), takeoverTimeout: minutes(2), ...(isPod && { loaders }) }
  const workers = isPod ? { pods: { workers: 1, image: null, secret: null, claim: null } } : { shards: 2 }
  const restore = {
    ...composeRestore(second, store, { name, bytesPerSecond: 2 * RATE, ...workers }).deps,
    scenario: buildRestoreRunbook({ open: async () => ({ archives, lossy: null }) }, sharing),
  }
  const { deps, expire } = withExpiringLock(restore, minutes(4), end === 'taken over')
  void begun(store).then(() => start(null))
  const result = executeRun(deps)
  const shard = isPod ? 1 : 2
  const worker = help(second, all, shard, shard, hours(1), await started)
  worker.ended.then(() => (isDone = true)).catch(() => {})
  await worker.loads

  expire()
  await clock.sleep(seconds(10))
  const written = loaded(second)
  await clock.sleep(minutes(3.5))
  expect(loaded(second)).toBe(written)
  expect(isDone).toBe(false)

  if (end === 'renewed') {
    expect((await result).why).toBe('recovered and verified')
    await expect(worker.ended).resolves.toMatchObject({ name })
    expect(await records(second)).toEqual(await records(first))
    expect(notesIn(store)).toEqual([])
  } else {
    expect((await result).why).toBe('ann took it over')
    await clock.sleep(minutes(1))
    expect(loaded(second)).toBe(written)
  }
})
