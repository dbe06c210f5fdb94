// A restore with --from-time: a window of time in a copy.
import { expect, it } from 'vitest'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { ByteRange } from '../../../src/ports/backup-store.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, dumpPartition, produceSampleRecords } from '../restore-setup.ts'

const TOPICS = [{ name: 'orders', partitions: 2, configs: { 'retention.ms': '-1' } }]
const COPY = { topicPrefix: 'copy.' }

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
  const result = await executeRun(composeRestore(source, store, { name, ...COPY, fromTime: start + 125 }).deps)

  expect(result.exit, result.why).toBe('ok')
  expect(await readRecords(source, 'copy.orders', 0)).toEqual(records.slice(125))
  expect(await readRecords(source, 'copy.orders', 1)).toEqual([])
  expect(await readRecords(source, 'orders', 0)).toEqual(records)
})

it('goes by the timestamps if older records follow newer ones', async () => {
  const { store, source, name, records, start } = await openHistory([0, 300, 100, 200])
  const result = await executeRun(composeRestore(source, store, { name, ...COPY, fromTime: start + 255 }).deps)

  expect(result.exit, result.why).toBe('ok')
  expect((await readRecords(source, 'copy.orders', 0)).map(withoutOffset)).toEqual(
    [...records.slice(100, 200), ...records.slice(355)].map(withoutOffset),
  )
})

it('reads no segment outside the window, and includes both of its ends', async () => {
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
  await executeRun(composeRestore(source, store, { name, ...COPY, ...window }).deps)

  expect(await readRecords(source, 'copy.orders', 0)).toEqual(records.slice(first, first + 360))
  const wasRead = segments.map(({ path }) => {
    const { offset = 0, length = 0 } = entries.find((entry) => entry.path === path) ?? {}
    return reads.some(({ start, end }) => start <= offset + length / 2 && offset + length / 2 < end)
  })
  expect(wasRead).toEqual(segments.map((_, at) => at === 1))
})

it('does not replace an existing topic of that name, even an empty one', async () => {
  const { store, name, start } = await openHistory([0])
  const target = openSimulation({ topics: [{ name: 'copy.orders', partitions: 1 }], groups: [] })
  const result = await executeRun(composeRestore(target, store, { name, ...COPY, fromTime: start }).deps)
  expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('copy.orders already exists') })
})
