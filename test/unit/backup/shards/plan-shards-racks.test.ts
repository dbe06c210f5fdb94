// Each worker gets partitions near to it, as long as none has much more than its share.
import { beforeEach, describe, expect, it } from 'vitest'
import type { BackupEvent, CreateBackupOptions, CreateBackupPorts } from '../../../../src/backup/create/options.ts'
import { planShardedBackup, readRackAffinity } from '../../../../src/backup/shards/plan-shards.ts'
import { publishRack, waitForRacks } from '../../../../src/backup/shards/worker.ts'
import { assignShardsBySize, type RackAffinity } from '../../../../src/model/shard-balance.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { openSourceCluster, produceSampleRecords } from '../../../simulated/restore-setup.ts'
import type { Simulation } from '../../../simulated/simulation.ts'

describe('assigning 200,000 partitions to backup workers in several zones', () => {
  // As in large clusters: a fifth is empty, most have little, and a few have most of the bytes.
  let seed = 7
  const random = (): number => {
    seed = (seed * 48_271) % 2_147_483_647
    return seed / 2_147_483_647
  }
  const drawSmallSize = () => (random() < 0.2 ? 0 : 1e3 * random() ** -0.9)
  const skewed = (huge: number) =>
    Array.from({ length: 200_000 }, (_, at) => ({
      bytes: at < huge ? 2e10 * (1 + random()) : drawSmallSize(),
      zone: Math.floor(random() * 3),
    }))

  const cases: readonly [name: string, workers: readonly number[], huge: number, close: number][] = [
    ['one worker in each zone', [0, 1, 2], 50, 0.99],
    ['more workers in one zone', [0, 0, 1, 1, 2, 2, 2], 50, 0.9],
    ['no worker in one zone', [0, 1], 50, 0.6],
    ['partitions larger than a share', [0, 1, 2, 0, 1, 2, 0, 1, 2, 0, 1, 2], 5, 0.9],
    ['100 workers', Array.from({ length: 100 }, (_, at) => at % 3), 400, 0.8],
  ]
  it.each(cases)('balances the load and prefers local reads with %s', (_, workers, huge, close) => {
    const items = skewed(huge)
    const inZone = [0, 1, 2].map((zone) => workers.flatMap((own, worker) => (own === zone ? [worker] : [])))
    const near: RackAffinity = (item) => inZone[items[item]?.zone ?? 0] ?? []
    const shardOf = assignShardsBySize(items, workers.length, near)
    const loads = new Float64Array(workers.length)
    let local = 0
    for (const [at, { bytes, zone }] of items.entries()) {
      const shard = shardOf[at] as number
      loads[shard] = (loads[shard] as number) + bytes
      if (workers[shard] === zone) local += bytes
    }
    const total = loads.reduce((sum, load) => sum + load, 0)
    const largest = items.reduce((most, { bytes }) => Math.max(most, bytes), 0)
    expect(Math.max(...loads)).toBeLessThanOrEqual(Math.max((1.2 * total) / workers.length, largest))
    expect(local / total).toBeGreaterThan(close)
  })

  it("overloads no worker even if all partitions are in one worker's zone", () => {
    const items = skewed(50)
    const loads = new Float64Array(4)
    for (const [at, shard] of assignShardsBySize(items, 4, () => [2]).entries())
      loads[shard] = (loads[shard] as number) + (items[at]?.bytes ?? 0)
    const share = loads.reduce((sum, load) => sum + load, 0) / 4
    expect(Math.max(...loads) / share).toBeLessThanOrEqual(1.2)
    expect(loads.indexOf(Math.max(...loads))).toBe(2)
  })
})

describe('planning a sharded backup in a cluster with racks', () => {
  const OPTIONS: CreateBackupOptions = {
    type: 'full',
    topics: ['orders', 'wide'],
    schemasTopic: '_schemas',
    compression: 'none',
    encryption: null,
    bytesPerSecond: null,
    rack: null,
    parallel: 2,
    kdrVersion: '0',
    holder: 'test',
  }
  let simulation: Simulation
  let store: MemoryStore
  let ports: CreateBackupPorts
  beforeEach(async () => {
    const topics = [
      { name: 'orders', partitions: 3, configs: {} },
      { name: 'people', partitions: 1, configs: {} },
      { name: 'wide', partitions: 12, configs: {} },
    ]
    simulation = await openSourceCluster({ topics, racks: ['a', 'b', 'c'] })
    for (let partition = 0; partition < 12; partition += 1)
      await produceSampleRecords(simulation, 'wide', partition, 0, 50, 10)
    store = createMemoryStore()
    ports = {
      backup: simulation.ports.backup,
      kafka: simulation.ports.kafka,
      schemas: async () => null,
      store,
      clock: simulation.clock,
    }
  })

  /** The racks of the leaders in each shard of a new plan. */
  const leadersOf = async (racks: readonly (string | null)[]): Promise<readonly (readonly string[])[]> => {
    const { topics, brokers } = await ports.backup.topics(null, NO_ABORT)
    const rackOf = new Map(brokers.map(({ id, rack }) => [id, rack ?? '']))
    const name = await planShardedBackup(
      OPTIONS,
      ports,
      { of: racks.length, lockTimeout: 0, racks: async () => racks },
      () => {},
      NO_ABORT,
    )
    return racks.map((_, shard) => {
      const [, ...rows] = (store.objects.get(`${name}.shard-${shard + 1}.plan.json`) ?? '')
        .toString()
        .trim()
        .split('\n')
      return rows
        .map((row) => (JSON.parse(row) as { plan: { topic: string; partition: number } }).plan)
        .map(
          ({ topic, partition }) => topics.find(({ name: own }) => own === topic)?.partitions[partition]?.leader ?? -1,
        )
        .map((leader) => rackOf.get(leader) ?? 'none')
    })
  }

  it('assigns partitions to the shard in the rack of their leader', async () => {
    const racks = ['c', 'a', 'b']
    const leaders = await leadersOf(racks)
    for (const [shard, rack] of racks.entries())
      expect(leaders[shard]?.filter((own) => own === rack).length).toBeGreaterThanOrEqual(4)
    expect(leaders.flat()).toHaveLength(15)
  })

  it('ignores racks if the workers have none, or none that match the brokers', async () => {
    const plans = [{ topic: 'wide', partition: 0 }] as unknown as Parameters<typeof readRackAffinity>[1]['plans']
    expect(await readRackAffinity(ports, { topics: ['wide'], plans }, [null, null], NO_ABORT)).toBeNull()
    expect(await readRackAffinity(ports, { topics: ['wide'], plans }, ['x', null], NO_ABORT)).toBeNull()
  })

  it("also counts a follower's rack if the brokers allow fetching from followers", async () => {
    const plans = [{ topic: 'wide', partition: 0 }] as unknown as Parameters<typeof readRackAffinity>[1]['plans']
    const nearby = async () =>
      (await readRackAffinity(ports, { topics: ['wide'], plans }, ['a', 'b', 'c'], NO_ABORT))?.(0)
    expect(await nearby()).toHaveLength(1)
    const selector = { 'replica.selector.class': 'org.apache.kafka.common.replica.RackAwareReplicaSelector' }
    const kafka = {
      ...ports.kafka,
      configs: async (_: unknown, names: readonly string[]) =>
        new Map(names.map((name) => [name, { known: true, value: new Map(Object.entries(selector)), by: 'test' }])),
    }
    ports = { ...ports, kafka: kafka as unknown as CreateBackupPorts['kafka'] }
    expect(await nearby()).toHaveLength(3)
  })

  it('waits only briefly for a worker that has not reported its rack, and names that worker', async () => {
    await publishRack(store, 'job', 3, 'zone/b.1', NO_ABORT)
    await publishRack(store, 'job', 3, 'zone/b.1', NO_ABORT)
    await publishRack(store, 'another', 2, 'c', NO_ABORT)
    const said: BackupEvent[] = []
    const tell = (event: BackupEvent) => void said.push(event)
    const began = simulation.clock.monotonic()
    expect(
      await waitForRacks(
        { options: { rack: 'a' }, ports, report: tell, signal: NO_ABORT },
        { jobToken: 'job', shard: 1, of: 3 },
      ),
    ).toEqual(['a', null, 'zone/b.1'])
    expect(said).toMatchObject([
      { type: 'note', text: expect.stringContaining('waiting up to 20 s for the zone of worker 2;') },
    ])
    expect(simulation.clock.monotonic() - began).toBeLessThan(30_000)
    expect(
      await waitForRacks(
        { options: { rack: null }, ports, report: tell, signal: NO_ABORT },
        { jobToken: 'job', shard: 1, of: 3 },
      ),
    ).toEqual([null, null, null])
  })
})
