// The workers of one Job make one backup, whichever of them is killed, and whenever.
import { beforeEach, describe, expect, it } from 'vitest'
import type { CreateBackupOptions, CreateBackupPorts } from '../../../../src/backup/create/options.ts'
import { discardShardedBackup } from '../../../../src/backup/create/shard-files.ts'
import { scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { runBackupWorker } from '../../../../src/backup/shards/worker.ts'
import { KdrError } from '../../../../src/errors.ts'
import type { BackupStore } from '../../../../src/ports/backup-store.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { backUpSimulation, openSourceCluster } from '../../../simulated/restore-setup.ts'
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
const OF = 3
const KILLED = new KdrError('killed', { code: 'failed' })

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

const work = (shard: number, over: BackupStore = store, jobToken = 'job') =>
  runBackupWorker(
    OPTIONS,
    { ...ports, store: over },
    { jobToken, shard, of: OF },
    { report: () => {}, onNamed: () => {} },
    NO_ABORT,
  )

/** Dies at the given change of the store, and changes nothing afterwards. */
const mortal = (change: number): BackupStore => {
  let left = change
  const alive = (): void => {
    left -= 1
    if (left < 0) throw KILLED
  }
  return {
    ...store,
    put: async (...args) => {
      alive()
      return store.put(...args)
    },
    remove: async (names, stop) => {
      for (const name of names) {
        alive()
        await store.remove([name], stop)
      }
    },
  }
}

const rowsOf = async (name: string) => {
  const { manifest } = await openArchive(store, name, null, NO_ABORT)
  return manifest.partitions.map(({ topic, partition, start, end, records }) => [topic, partition, start, end, records])
}

it('lets the last worker to finish finalize the backup, with the same content as an unsharded backup', async () => {
  const whole = await backUpSimulation(simulation, store)
  const first = await work(1)
  expect(first.result).toBeNull()
  expect((await work(3)).result).toBeNull()
  const last = await work(2)
  expect(last).toMatchObject({ name: first.name, result: { name: first.name, status: 'complete', gaps: [] } })
  expect(await rowsOf(first.name)).toEqual(await rowsOf(whole))
  // Killed before it could say so: started again, it says it.
  expect(await work(2)).toMatchObject({ done: null, result: { name: first.name, records: last.result?.records } })
  // Another run of the schedule.
  expect((await work(1, store, 'next job')).name).not.toBe(first.name)
})

/** A bucket that keeps every object for a while, as a version. */
const keeping = (): BackupStore => ({
  ...store,
  remove: async (names, stop, how) => {
    if (how?.hide === true) return store.remove(names, stop)
    if (names.some((name) => store.objects.has(name)))
      throw new KdrError('kept until tomorrow', { code: 'object-locked', exit: 'refused' })
  },
})

it('completes sharded backups in a bucket with Object Lock', async () => {
  for (const job of ['first', 'second']) {
    await work(1, keeping(), job)
    await work(2, keeping(), job)
    expect(await work(3, keeping(), job)).toMatchObject({ result: { status: 'complete' } })
  }
})

it('a backup worker that was killed after an upload can be restarted, even if Object Lock prevents deleting that upload', async () => {
  await work(1)
  let parts = 0
  const dying: BackupStore = {
    ...store,
    put: async (name, ...rest) => {
      if (!name.endsWith('.tar.gz')) throw KILLED
      parts += 1
      return store.put(name, ...rest)
    },
    // The killed kdr cannot tidy up.
    remove: async () => {},
  }
  await expect(work(2, dying)).rejects.toBe(KILLED)
  expect(parts).toBe(1)
  await work(2, keeping())
  expect(await work(3, keeping())).toMatchObject({ result: { status: 'complete' } })
})

describe('killing and restarting a backup worker at every write to the store', () => {
  it.each([1, 2, 3])('still produces exactly one complete backup if worker %i is killed', async (victim) => {
    for (let change = 0; ; change += 1) {
      store.objects.clear()
      const others = [1, 2, 3].filter((shard) => shard !== victim)
      if (victim !== 1) for (const shard of others) await work(shard)
      const ended = await work(victim, mortal(change)).then(
        () => true,
        (error) => {
          expect(error).toBe(KILLED)
          return false
        },
      )
      const again = await work(victim)
      if (victim === 1) for (const shard of others) await work(shard)
      const { backups } = await scanBackupStore(store, NO_ABORT)
      expect(
        backups.map(({ name, status }) => [name, status]),
        `killed at change ${change}`,
      ).toEqual([[again.name, 'complete']])
      await openArchive(store, again.name, null, NO_ABORT)
      expect([...store.objects.keys()].filter((file) => file.includes('shard'))).toEqual([])
      if (ended) return
    }
  })
})

it('discarding a sharded backup deletes its files only if some shard is still missing', async () => {
  const { name } = await work(1)
  await work(2)
  const discard = () => discardShardedBackup(ports, name, { holder: 'test', report: () => {} }, NO_ABORT)
  const before = new Map(store.objects)
  expect(await discard()).toBe('deleted')
  expect([...store.objects.keys()].filter((file) => file.includes(name))).toEqual([])
  for (const [file, bytes] of before) store.objects.set(file, bytes)
  const busy = { ...store, lock: () => Promise.reject(KILLED) }
  await expect(work(3, busy)).rejects.toBe(KILLED)
  expect(await discard()).toBe('unsealed')
  await work(3)
  expect(await discard()).toBe('backup')
  expect((await scanBackupStore(store, NO_ABORT)).backups).toHaveLength(1)
})

it("refuses to finalize a backup if a shard's result lacks a partition", async () => {
  const { name } = await work(1)
  await work(2)
  const file = `${name}.shard-1.rows.json`
  const rows = JSON.parse(String(store.objects.get(file))) as { partitions: unknown[] }
  rows.partitions.shift()
  store.objects.set(file, Buffer.from(JSON.stringify(rows)))
  await expect(work(3)).rejects.toMatchObject({
    code: 'shard-unreadable',
    message: expect.stringContaining(`${file} in memory cannot be read`),
  })
})
