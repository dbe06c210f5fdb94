// What a restore learns about its batches in advance, and how many threads it takes for them.
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { countUsableCores } from '../../../../src/backup/format/thread-pool.ts'
import type { StoredPartition } from '../../../../src/backup/read/stored-partitions.ts'
import { computeLoadWeight, readBatchShapes } from '../../../../src/backup/restore/batch-shapes.ts'
import { countRepackThreads } from '../../../../src/backup/restore/repack-threads.ts'
import { CODEC_GZIP, CODEC_LZ4 } from '../../../../src/model/batches/compression.ts'
import { makeTinyBatches } from '../../../helpers/batches.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const makePartition = (topic: string, bytes: number, batches: readonly Buffer[], reads: string[] = []) => {
  const segment = async () => {
    reads.push(topic)
    return { bytes: Buffer.concat(batches), release: () => {} }
  }
  const totals = { bytes, batches: bytes / 400, records: bytes / 200 }
  return {
    topic,
    ...totals,
    segments: [{ archive: { segment }, partition: { topic }, segment: { path: topic, ...totals } }],
  } as unknown as StoredPartition
}

it('samples the codec of each large topic once, and gives the others that of the largest', async () => {
  const reads: string[] = []
  const stored = [
    makePartition('small', 1e6, [], reads),
    makePartition('mixed', 2e9, [...makeTinyBatches(9, 0), ...makeTinyBatches(3, CODEC_LZ4)], reads),
    makePartition('largest', 3e9, makeTinyBatches(9, CODEC_GZIP), reads),
  ]
  await readBatchShapes(stored, NO_ABORT)
  const shapes = await readBatchShapes(stored, NO_ABORT)
  expect(reads).toEqual(['largest', 'mixed'])
  expect(stored.map(({ topic }) => shapes.get(topic)?.codec)).toEqual([CODEC_GZIP, CODEC_LZ4, CODEC_GZIP])
  expect(shapes.get('largest')).toMatchObject({ batches: 7.5e6, records: 15e6, isRepacked: true })
})

it('takes the slowest codec for a topic whose sample cannot be read', async () => {
  const stored = [
    makePartition('largest', 3e9, makeTinyBatches(9, 0)),
    makePartition('damaged', 1e9, [Buffer.alloc(99, 7)]),
  ]
  const shapes = await readBatchShapes(stored, NO_ABORT)
  expect(stored.map(({ topic }) => shapes.get(topic)?.codec)).toEqual([0, CODEC_GZIP])
  expect(stored.map(({ topic }) => shapes.get(topic)?.isGuessed)).toEqual([false, true])
})

const SHAPE = {
  bytes: 400,
  batches: 1,
  records: 2,
  backlogBatches: 0,
  codec: CODEC_LZ4,
  expansion: 1.5,
  isRepacked: true,
  isGuessed: false,
}

it.each([{ batches: 2 }, { records: 4 }, { backlogBatches: 1 }, { codec: CODEC_GZIP }, { expansion: 3 }])(
  'weighs the same bytes more with %o',
  (change) => {
    expect(computeLoadWeight({ ...SHAPE, ...change }, 1e9)).toBeGreaterThan(computeLoadWeight(SHAPE, 1e9))
  },
)

it('weighs repacked batches more in a load that gets only one thread', () => {
  expect(computeLoadWeight(SHAPE, 249e6)).toBeGreaterThan(computeLoadWeight(SHAPE, 250e6))
  expect(computeLoadWeight(SHAPE, 250e6)).toBe(computeLoadWeight(SHAPE, 1e12))
  const unchanged = { ...SHAPE, isRepacked: false }
  expect(computeLoadWeight(unchanged, 249e6)).toBe(computeLoadWeight(unchanged, 1e12))
})

it.each([
  [{}, 1e12, 4],
  [{}, 500e6, 4],
  [{}, 200e6, 1],
  [{}, 50e6, 1],
  [{}, 1e6, 0],
  [{ 'cpu.max': 'max 100000\n' }, 1e12, 4],
  [{ 'cpu.max': '150000 100000\n' }, 1e12, 2],
  [{ 'cpu.max': '50000 100000\n' }, 1e12, 0],
  [{ 'cpu/cpu.cfs_quota_us': '300000\n', 'cpu/cpu.cfs_period_us': '100000\n' }, 1e12, 3],
  [{ 'cpu/cpu.cfs_quota_us': '-1\n', 'cpu/cpu.cfs_period_us': '100000\n' }, 1e12, 4],
])('on 64 cores with the limit %j, a load of %d bytes takes %i threads', (files, bytes, threads) => {
  const cgroup = createTestFolder('cgroup')
  mkdirSync(path.join(cgroup, 'cpu'))
  for (const [name, text] of Object.entries<string>(files)) writeFileSync(path.join(cgroup, name), text)
  expect(countRepackThreads(bytes, countUsableCores(cgroup, 64))).toBe(threads)
})
