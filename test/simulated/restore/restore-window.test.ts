// A restore with --from-time: a window of time in a copy.
import { expect, it } from 'vitest'
import { withSources } from '../../../src/backup/choose/sources.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { ByteRange } from '../../../src/ports/backup-store.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  DEFAULT_RESTORE_OPTIONS,
  dumpPartition,
  produceSampleRecords,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const TOPICS = [{ name: 'orders', partitions: 2, configs: { 'retention.ms': '-1' } }]

const copyWindow = async (target: Simulation, store: MemoryStore, given: Partial<RestoreOptions>) => {
  const options = { ...DEFAULT_RESTORE_OPTIONS, topicPrefix: 'copy.', retainedOnly: false, ...given }
  return executeRun(
    composeRestore(target, store, await withSources({ store, keyring: null }, options, 0, NO_ABORT)).deps,
  )
}

const readRecords = async (...given: Parameters<typeof dumpPartition>) => (await dumpPartition(...given)).slice(1)
const readTimestamp = (line = ''): number => Number(line.split(' ')[1])
const withoutOffset = (line: string): string => line.replace(/^\d+/, '')

/** Backs up one stretch of records after the other. A stretch begins that many milliseconds after the first record. */
const openHistory = async (stretches: readonly number[], count = 100) => {
  const [store, source] = [createMemoryStore(), openSimulation({ topics: TOPICS, groups: [] })]
  const names: string[] = []
  await produceSampleRecords(source, 'orders', 1, 0, 5, 5)
  for (const from of stretches) {
    await produceSampleRecords(source, 'orders', 0, from, count, 10)
    names.push(await backUpSimulation(source, store, names.length === 0 ? 'full' : 'incremental'))
  }
  const records = await readRecords(source, 'orders', 0)
  return { store, source, names, name: names.at(-1) as string, records, start: readTimestamp(records[0]) }
}

it('restores the records from the middle of a batch on, at their old offsets', async () => {
  const { store, source, name, records, start } = await openHistory([0, 100, 200])
  const result = await copyWindow(source, store, { name, fromTime: start + 125 })

  expect(result.exit, result.why).toBe('ok')
  expect(await readRecords(source, 'copy.orders', 0)).toEqual(records.slice(125))
  expect(await readRecords(source, 'copy.orders', 1)).toEqual([])
  expect(await readRecords(source, 'orders', 0)).toEqual(records)
})

it('goes by the timestamps if older records follow newer ones', async () => {
  const { store, source, name, records, start } = await openHistory([0, 300, 100, 200])
  const result = await copyWindow(source, store, { name, fromTime: start + 255 })

  expect(result.exit, result.why).toBe('ok')
  expect((await readRecords(source, 'copy.orders', 0)).map(withoutOffset)).toEqual(
    [...records.slice(100, 200), ...records.slice(355)].map(withoutOffset),
  )
})

it('reads no segment before the window, and includes both of its ends', async () => {
  const { store: memory, source, name, records, start } = await openHistory([1], 30_000)
  const { partitions, entries } = (await openArchive(memory, name, null, NO_ABORT)).manifest
  const segments = partitions.find(({ partition }) => partition === 0)?.segments ?? []
  expect(segments.length).toBeGreaterThan(2)
  const reads: ByteRange[] = []
  const store: MemoryStore = {
    ...memory,
    read: (object, range, ...rest) => {
      if (object === `${name}.tar.gz`) reads.push(range)
      return memory.read(object, range, ...rest)
    },
  }

  const first = Number(segments[1]?.baseOffset) + 15
  const window = { fromTime: start + first, toTime: start + first + 359 }
  await copyWindow(source, store, { name, ...window })

  expect(await readRecords(source, 'copy.orders', 0)).toEqual(records.slice(first, first + 360))
  const wasRead = segments.map(({ path }) => {
    const { offset = 0, length = 0 } = entries.find((entry) => entry.path === path) ?? {}
    return reads.some(({ start, end }) => start <= offset + length / 2 && offset + length / 2 < end)
  })
  // Any later segment may have a late record.
  expect(wasRead).toEqual(segments.map((_, at) => at >= 1))
})

it('does not replace an existing topic of that name, even an empty one', async () => {
  const { store, name, start } = await openHistory([0])
  const target = openSimulation({ topics: [{ name: 'copy.orders', partitions: 1 }], groups: [] })
  const result = await copyWindow(target, store, { name, fromTime: start })
  expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('copy.orders already exists') })
})

it('copies a deleted topic, with the records of the topic that it had replaced', async () => {
  const { store, source, records, start } = await openHistory([0])
  await source.write.restore.deleteTopics(['orders'], NO_ABORT)
  await source.write.restore.createTopics(
    [{ name: 'orders', partitions: 1, replicationFactor: 1, configs: { 'retention.ms': '-1' } }],
    NO_ABORT,
  )
  await produceSampleRecords(source, 'orders', 0, 100, 20, 10)
  const later = await readRecords(source, 'orders', 0)
  await backUpSimulation(source, store, 'full')
  await source.write.restore.deleteTopics(['orders'], NO_ABORT)
  const name = await backUpSimulation(source, store, 'full')

  const result = await copyWindow(source, store, { name, topics: ['orders'], fromTime: start + 3 })

  expect(result.exit, result.why).toBe('ok')
  expect((await readRecords(source, 'copy.orders', 0)).map(withoutOffset)).toEqual(
    [...records.slice(3), ...later].map(withoutOffset),
  )
  expect(await readRecords(source, 'copy.orders', 1)).toHaveLength(2)
})

it('exits 20 if the window ends after the last backup', async () => {
  const { store, source, name, start } = await openHistory([0])
  const result = await copyWindow(source, store, { name, fromTime: start, toTime: source.clock.now() + 60_000 })
  expect(result).toMatchObject({ exit: 'backupIncomplete', why: expect.stringContaining('possible records of orders') })
})
