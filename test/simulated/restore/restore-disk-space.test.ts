// Restores on small disks, of which only Kafka reports the space. A disk loses the bytes of the batches on it.
import { expect, it } from 'vitest'
import { isInSecondLogDir } from '../../../src/adapters/simulated/state.ts'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import { sumBy } from '../../../src/collections.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { encodeBatches } from '../../../src/model/batches/records.ts'
import { patchForProduce } from '../../../src/model/batches/rewrite.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { buildRestoreRunbook } from '../../../src/scenarios/restore/runbook.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { readClusterId } from '../../../src/steps/restore/shards/coordinator.ts'
import { runRestoreWorker } from '../../../src/steps/restore/shards/worker.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { hours, KIB, minutes, seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { toStoreSources } from '../data-recovery-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, dumpPartition } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

/** Each record is a batch, and so large that a restore does not merge it with others. */
const RECORD_BYTES = 64 * KIB
/** The records of each partition. The odd ones are in a broker's second log directory, if it has one. */
const RECORDS = [20, 60, 10, 30]
const REPLICA_BYTES = RECORD_BYTES * sumBy(RECORDS, (count) => count)

const backUp = async () => {
  const simulation = openSimulation({
    topics: [{ name: 'orders', partitions: RECORDS.length }],
    groups: [],
    applications: [],
  })
  const { restore } = simulation.write
  const producer = await restore.producer(NO_ABORT)
  const record = {
    offset: 0n,
    timestamp: simulation.clock.now(),
    key: null,
    value: Buffer.alloc(RECORD_BYTES, 'x'),
    headers: [],
  }
  for (const [partition, count] of RECORDS.entries())
    for (let sequence = 0; sequence < count; sequence += 1)
      for (const { batch } of encodeBatches([record], { codec: 0, maxBytes: 2 * RECORD_BYTES })) {
        patchForProduce(batch, producer, sequence)
        await restore.produceRaw([{ topic: 'orders', partition, batch }], NO_ABORT)
      }
  const store = createMemoryStore()
  return { simulation, store, name: await backUpSimulation(simulation, store), before: {} }
}

/** Gives the brokers disks of this size, which a test may change. `minFree` is the least share that was ever free. */
const useDisks = ({ ports, write, state }: Simulation, size: number, isShared: boolean) => {
  const disks = { size, minFree: 1, other: () => 0 }
  const measureFree = (broker: number, dir: number): number => {
    const logs = [...state.disks].flatMap(([id, own]) => (isShared || id === broker ? [...own] : []))
    const inDir = logs.filter(([at]) => state.options.logDirs === 1 || isInSecondLogDir(at) === (dir === 1))
    return (
      disks.size - disks.other() - sumBy(inDir, ([, { records }]) => sumBy(records, ({ value }) => value?.length ?? 0))
    )
  }
  const [{ logDirs }, { produceRaw }] = [ports.kafka, write.restore]
  ports.kafka.logDirs = async (...request) =>
    new Map(
      Array.from(await logDirs(...request), ([id, dirs]) => [
        id,
        dirs.known
          ? known(
              dirs.value.map((dir, at) => ({ ...dir, totalBytes: disks.size, usableBytes: measureFree(id, at) })),
              dirs.by,
            )
          : dirs,
      ]),
    )
  write.restore.produceRaw = (...request) =>
    produceRaw(...request).finally(() => {
      disks.minFree = Math.min(disks.minFree, measureFree(1, state.options.logDirs - 1) / disks.size)
    })
  return disks
}

const dumpOrders = (simulation: Simulation) =>
  Promise.all(RECORDS.map((_, at) => dumpPartition(simulation, 'orders', at)))

it('stops in time on a shared disk that is too small, and finishes in a resume once there is space', async () => {
  const { simulation, store, name } = await backUp()
  const target = openSimulation({ topics: [], groups: [] })
  const disks = useDisks(target, 2.5 * REPLICA_BYTES, true)
  const stopped = await executeRun(composeRestore(target, store, { name }).deps)
  expect(stopped).toMatchObject({ exit: 'stopped', why: expect.stringContaining('the disk of brokers 1, 2, 3 has') })
  expect(stopped.hint).toMatch(/^free at least \d.*kdr runs resume /)
  expect(disks.minFree).toBeGreaterThan(0.2)

  disks.size = 3.3 * REPLICA_BYTES
  expect((await executeRun(composeRestore(target, store, { name }).deps, target.store.list()[0])).exit).toBe('ok')
  expect(await dumpOrders(target)).toEqual(await dumpOrders(simulation))
})

it('stops in time although the brokers miss the first reading of the load', async () => {
  const { store, name } = await backUp()
  const target = openSimulation({ topics: [], groups: [] })
  const disks = useDisks(target, 2.5 * REPLICA_BYTES, true)
  const { logDirs } = target.ports.kafka
  let misses = 0
  // Only the readings of a load have options.
  target.ports.kafka.logDirs = (ids, signal, options) =>
    options !== undefined && ++misses <= 3 ? Promise.reject(new Error('no answer')) : logDirs(ids, signal, options)
  expect((await executeRun(composeRestore(target, store, { name }).deps)).exit).toBe('stopped')
  expect(disks.minFree).toBeGreaterThan(0.2)
})

it('finishes on separate disks although another topic grows faster for a while', async () => {
  const { simulation, store, name } = await backUp()
  const target = openSimulation({ topics: [], groups: [] })
  const disks = useDisks(target, 2.4 * REPLICA_BYTES, false)
  const countLoaded = () => sumBy([...(target.state.disks.get(1) ?? [])], ([, { records }]) => records.length)
  disks.other = () => Math.min(3 * countLoaded() * RECORD_BYTES, 0.8 * REPLICA_BYTES)
  const { exit, why } = await executeRun(composeRestore(target, store, { name }).deps)
  expect(exit, why).toBe('ok')
  expect(disks.minFree).toBeCloseTo(0.25)
  expect(await dumpOrders(target)).toEqual(await dumpOrders(simulation))
})

it('finishes a rebuild that fills equal disks to 85 %', async () => {
  const loss = await backUp()
  const before = await dumpOrders(loss.simulation)
  getDisasters(loss.simulation).loseEverything()
  await loss.simulation.clock.sleep(seconds(30))
  const disks = useDisks(loss.simulation, REPLICA_BYTES / 0.85, false)
  expect((await executeRun(composeRebuild(loss, { applications: [] }).deps)).exit).toBe('ok')
  expect(disks.minFree).toBeCloseTo(0.15)
  expect(await dumpOrders(loss.simulation)).toEqual(before)
})

it.each([
  [0.9, 'ok', 0.1],
  [0.7, 'stopped', 0.7],
])(
  'judges each log directory by its own replicas: disks for %d of the records end as %s',
  async (share, exit, minFree) => {
    const { store, name } = await backUp()
    const target = openSimulation({ topics: [], groups: [], logDirs: 2 })
    const { deps } = composeRestore(target, store, { name })
    // The check before the load would count two equal directories as one disk, so they shrink after it.
    const disks = useDisks(target, 2 * REPLICA_BYTES, false)
    const { createTopics } = target.write.restore
    target.write.restore.createTopics = (topics, signal) => {
      if (topics.some((topic) => topic.name === 'orders')) disks.size = share * REPLICA_BYTES
      return createTopics(topics, signal)
    }
    expect((await executeRun(deps)).exit).toBe(exit)
    expect(disks.minFree).toBeGreaterThan(minFree)
  },
)

it.each(['restore', 'recovery'])('waits for the space of a topic that a %s has deleted', async (way) => {
  const { simulation, store, name } = await backUp()
  const toTime = simulation.clock.now()
  await simulation.clock.sleep(seconds(1))
  await simulation.write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: null }], NO_ABORT)
  const disks = useDisks(simulation, 1.5 * REPLICA_BYTES, false)
  const { clock, write } = simulation
  const sizes = new Map(RECORDS.map((count, at) => [`orders-${at}`, count * RECORD_BYTES]))
  Object.assign(simulation.ports.backup, { sizes: async () => sizes })
  const { deleteTopics } = write.restore
  write.restore.deleteTopics = (topics, signal) => {
    const goneAt = clock.monotonic() + minutes(1)
    if (topics.includes('orders')) disks.other = () => (clock.monotonic() < goneAt ? REPLICA_BYTES : 0)
    return deleteTopics(topics, signal)
  }
  const restore = composeRestore(simulation, store, { name, topics: ['orders'], existing: 'recreate' })
  const recovery = composeRun(simulation, { scenario: await loadRunbook(topicScenario, toStoreSources(store)) })
  const options = { ...recovery.deps.options, data: { store: 'memory', name: 'orders', backup: null, toTime } }
  const approver = createDrillApprover(true)
  const { exit, why } = await (way === 'restore'
    ? executeRun(restore.deps)
    : executeRun({ ...recovery.deps, options, approver }))
  expect(exit, why).toBe('ok')
  expect([...restore.events, ...recovery.events]).toContainEqual(
    expect.objectContaining({ detail: expect.stringContaining('space of the deleted topics') }),
  )
  expect(disks.minFree).toBeGreaterThan(0.2)
})

it.each<[string, Simulation['ports']['kafka']['logDirs']]>([
  ['refuse to tell', async (ids) => new Map(ids.map((id) => [id, unknown('CLUSTER_AUTHORIZATION_FAILED', 'test')]))],
  ['fail to tell', () => Promise.reject(new DOMException('no answer', 'TimeoutError'))],
])('loads all records if the brokers %s their space', async (_, logDirs) => {
  const { store, name } = await backUp()
  const target = openSimulation({ topics: [], groups: [] })
  target.ports.kafka.logDirs = logDirs
  expect((await executeRun(composeRestore(target, store, { name }).deps)).exit).toBe('ok')
})

it('stops a worker by itself, whose shard alone would fit', async () => {
  const { store, name } = await backUp()
  const archives = await openBackupChain(store, name, null, NO_ABORT)
  const open = async () => ({ archives, lossy: null })
  const target = openSimulation({ topics: [], groups: [] })
  const disks = useDisks(target, 1.8 * REPLICA_BYTES, true)
  const toMarkers = (pid: number) => {
    const own = { user: 'ada', host: `host-${pid}`, machine: `${pid}`, namespace: '', boot: '', pid, processStart: '1' }
    return { store, processes: { own, isGone: () => false } }
  }
  const { ports, clock, write, endpoints, zookeeperServers } = target
  const observe = createSurveyTaker(ports, { endpoints, zookeeper: zookeeperServers, deadline: seconds(6) })
  const work = () =>
    runRestoreWorker(
      {
        ports: { markers: toMarkers(2), clock, cluster: (signal) => readClusterId(ports, signal) },
        shard: 2,
        of: 2,
        run: null,
        bytesPerSecond: 1e9,
        waitTimeout: hours(1),
        explainDifference: () => null,
        createWorld: (topics) => ({
          ...ports,
          change: write,
          interruptSignal: NO_ABORT,
          reportProgress: () => {},
          survey: (aspects = ['contents']) => observe(aspects, null, NO_ABORT, undefined, topics),
        }),
        open,
        report: () => {},
      },
      NO_ABORT,
    ).catch((error: unknown) => error)

  let worker: Promise<unknown> | undefined
  const { put } = store
  store.put = (file, ...rest) =>
    put(file, ...rest).finally(() => {
      if (file.endsWith('.shard-1.1.json')) worker ??= work()
    })
  const { deps } = composeRestore(target, store, { name, shards: 2, bytesPerSecond: KIB })
  const scenario = buildRestoreRunbook({ open }, { markers: toMarkers(1), takeoverTimeout: minutes(5) })
  expect((await executeRun({ ...deps, scenario })).exit).toBe('stopped')
  expect(await worker).toMatchObject({ code: 'no-disk-space', exit: 'stopped' })
  expect(disks.minFree).toBeGreaterThan(0.2)
})
