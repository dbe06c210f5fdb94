// Several kdr make one backup: it is the backup that one kdr would have made, and nothing half done can pass for one.
import { beforeEach, describe, expect, it } from 'vitest'
import type { CreateBackupOptions, CreateBackupPorts } from '../../../../src/backup/create/options.ts'
import { findBackupAwaitingShard } from '../../../../src/backup/create/shard-files.ts'
import { scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { verifyArchiveFiles } from '../../../../src/backup/read/verify-file.ts'
import { planShardedBackup } from '../../../../src/backup/shards/plan-shards.ts'
import { backUpShard } from '../../../../src/backup/shards/read-shard.ts'
import { sealBackup } from '../../../../src/backup/shards/seal.ts'
import { executeRun } from '../../../../src/engine/runner.ts'
import { assignShardsBySize } from '../../../../src/model/shard-balance.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { openSimulation } from '../../../simulated/harness.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  openSourceCluster,
} from '../../../simulated/restore-setup.ts'
import type { Simulation } from '../../../simulated/simulation.ts'

const OPTIONS: CreateBackupOptions = {
  type: 'full',
  topics: [],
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
  simulation = await openSourceCluster()
  store = createMemoryStore()
  ports = {
    backup: simulation.ports.backup,
    kafka: simulation.ports.kafka,
    schemas: async () => null,
    store,
    clock: simulation.clock,
  }
})

const plan = (of: number) => planShardedBackup(OPTIONS, ports, { of, lockTimeout: 0 }, () => {}, NO_ABORT)
const read = (name: string, shard: number) => backUpShard(OPTIONS, ports, { name, shard }, () => {}, NO_ABORT)
const contentOf = async (name: string) => {
  const { manifest, metadata } = await openArchive(store, name, null, NO_ABORT)
  const { groups } = await metadata(NO_ABORT)
  return [
    groups,
    ...manifest.partitions.map(({ topic, partition, start, end, records, segments }) => [
      topic,
      partition,
      start,
      end,
      records,
      segments.length,
    ]),
  ]
}

it('produces a sharded backup with the same content and restore result as an unsharded backup', async () => {
  const whole = await backUpSimulation(simulation, store)
  const name = await plan(3)
  await Promise.all([1, 2, 3].map((shard) => read(name, shard)))
  const result = await sealBackup(OPTIONS, ports, name, NO_ABORT)
  expect(result).toMatchObject({ name, status: 'complete', gaps: [] })
  expect(await contentOf(name)).toEqual(await contentOf(whole))
  // The records before each committed offset.
  expect((await contentOf(name))[0]).toMatchObject([
    { group: 'billing', offsets: [{ archivedIndex: 55 }, { archivedIndex: 16 }, { archivedIndex: 57 }] },
  ])
  expect([...store.objects.keys()].filter((file) => file.includes('shard'))).toEqual([])

  const other = openSimulation({ topics: [], groups: [] })
  const { deps } = composeRestore(other, store, { name })
  expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  expect(await dumpAllPartitions(other)).toEqual(await dumpAllPartitions(simulation))
})

it('keeps share groups and inherited topic configs in a sharded backup', async () => {
  const offsets = new Map([
    ['orders-0', { topic: 'orders', partition: 0, offset: 7n, leaderEpoch: -1, metadata: null }],
  ])
  simulation.state.groups.set('workers', { state: 'Empty', protocolType: 'share', offsets })
  const name = await plan(1)
  await read(name, 1)
  await sealBackup(OPTIONS, ports, name, NO_ABORT)
  expect(await (await openArchive(store, name, null, NO_ABORT)).metadata(NO_ABORT)).toMatchObject({
    shareGroups: [{ group: 'workers', offsets: [{ topic: 'orders', partition: 0, offset: '7' }] }],
    inheritedSettings: { 'cleanup.policy': 'delete' },
  })
})

it('completes a backup that has more shards than partitions', async () => {
  store = createMemoryStore({ partLimit: 100 })
  ports = { ...ports, store }
  const name = await plan(20)
  for (let shard = 1; shard <= 20; shard += 1) await read(name, shard)
  expect(await sealBackup(OPTIONS, ports, name, NO_ABORT)).toMatchObject({ status: 'complete' })
  expect(await verifyArchiveFiles(store, name, null, () => {}, NO_ABORT)).toEqual([])
})

it('refuses to finalize a sharded incremental backup whose parent backup is gone, and keeps its shards', async () => {
  const parent = `${await backUpSimulation(simulation, store)}.manifest.json`
  const options = { ...OPTIONS, type: 'incremental' } as const
  const name = await planShardedBackup(options, ports, { of: 1, lockTimeout: 0 }, () => {}, NO_ABORT)
  await read(name, 1)
  const content = store.objects.get(parent)!
  store.objects.delete(parent)
  await expect(sealBackup(OPTIONS, ports, name, NO_ABORT)).rejects.toMatchObject({ code: 'chain-broken' })
  store.objects.set(parent, content)
  expect(await sealBackup(OPTIONS, ports, name, NO_ABORT)).toMatchObject({ type: 'incremental', status: 'complete' })
})

describe('an unfinished sharded backup', () => {
  it('is not listed as a backup, and an attempt to finalize it fails and names the missing shards', async () => {
    const name = await plan(3)
    await read(name, 2)
    await expect(sealBackup(OPTIONS, ports, name, NO_ABORT)).rejects.toMatchObject({
      code: 'shards-missing',
      message: expect.stringContaining('shard 1, 3 of 3'),
    })
    expect((await scanBackupStore(store, NO_ABORT)).backups).toEqual([])
  })

  it('lets a shard be redone if its worker was killed, but not if it has finished', async () => {
    const name = await plan(2)
    await read(name, 1)
    await expect(read(name, 1)).rejects.toMatchObject({ code: 'shard-done' })
    // Killed after its parts, and before it said that it was done.
    await read(name, 2)
    store.objects.delete(`${name}.shard-2.done.json`)
    await read(name, 2)
    expect(await sealBackup(OPTIONS, ports, name, NO_ABORT)).toMatchObject({ status: 'complete' })
  })

  it('does not let a shard be redone once the backup is finalized, even if its plan files were left behind', async () => {
    const name = await plan(2)
    const planFiles = [...store.objects]
    for (const shard of [1, 2]) await read(name, shard)
    await sealBackup(OPTIONS, ports, name, NO_ABORT)
    for (const [file, content] of planFiles) store.objects.set(file, content)
    const before = new Map(store.objects)
    await expect(read(name, 2)).rejects.toMatchObject({ code: 'shard-done' })
    expect(store.objects).toEqual(before)
  })

  it('cannot be finalized if a part is truncated, and the error names that part', async () => {
    const name = await plan(2)
    for (const shard of [1, 2]) await read(name, shard)
    const part = `${name}.part-2.tar.gz`
    store.objects.set(part, store.objects.get(part)?.subarray(1) ?? Buffer.alloc(0))
    await expect(sealBackup(OPTIONS, ports, name, NO_ABORT)).rejects.toMatchObject({
      code: 'shard-damaged',
      message: expect.stringContaining(part),
    })
  })

  it("is found by a worker only while that worker's shard is still missing", async () => {
    const now = 0
    expect(await findBackupAwaitingShard(store, 2, 3, now, NO_ABORT)).toBeNull()
    const name = await plan(3)
    expect(await findBackupAwaitingShard(store, 2, 3, now, NO_ABORT)).toBe(name)
    expect(await findBackupAwaitingShard(store, 2, 4, now, NO_ABORT)).toBeNull()
    await read(name, 2)
    expect(await findBackupAwaitingShard(store, 2, 3, now, NO_ABORT)).toBeNull()
  })
})

it('gives no shard more than 1.2 times the average load of 200,000 partitions of uneven size', () => {
  const items = Array.from({ length: 200_000 }, (_, at) => ({
    bytes: at % 5 === 0 ? 0 : 1e6 / (1 + (at % 997)) ** 0.8,
  }))
  for (const shards of [2, 7, 32]) {
    const loads = new Float64Array(shards)
    const counts = new Uint32Array(shards)
    for (const [at, shard] of assignShardsBySize(items, shards).entries()) {
      loads[shard] = (loads[shard] ?? 0) + (items[at]?.bytes ?? 0)
      counts[shard] = (counts[shard] ?? 0) + 1
    }
    const mean = loads.reduce((sum, load) => sum + load, 0) / shards
    expect(Math.max(...loads)).toBeLessThan(1.2 * mean)
    expect(Math.max(...counts)).toBeLessThan((1.5 * items.length) / shards)
  }
})
