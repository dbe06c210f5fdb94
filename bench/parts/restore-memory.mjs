// The memory of a restore, for the shapes of topics that need the most.
import { randomBytes } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { produce, RECORDS, restoreLatest } from '../records.mjs'

const SHAPES = [
  { partitions: 48, codec: 'lz4', size: 1024, batch: 16_384, records: RECORDS, limit: { most: 350 } },
  { partitions: 300, codec: 'none', size: 100, batch: 16_384, records: 4 * RECORDS },
  // kdr decodes such batches, and compresses them together.
  { partitions: 300, codec: 'lz4', size: 100, batch: 2048, records: 2 * RECORDS },
]

export const restoreMemory = SHAPES.map(({ partitions, codec, limit, ...shape }, at) => ({
  what: `Peak memory of a restore: ${partitions} partitions, records of ${shape.size} bytes, batches of ${shape.batch / 1024} KiB, ${codec}`,
  lab: 'once',
  unit: 'MiB',
  target: () => 300,
  limit,
  run: async (machine, lab) => {
    const topic = `shape-${at}`
    const store = path.join(machine.home, topic)
    try {
      await lab.create([`${topic}:${partitions}:1`], 0)
      await produce(lab, topic, codec, shape)
      await machine.kdr(['backup', 'create', '--cluster', NAME, '--store', store, '--topic', topic])
      return { ours: (await restoreLatest(machine, store, `${topic}-again-`)).rss }
    } finally {
      rmSync(store, { recursive: true, force: true })
      await lab.remove(topic)
    }
  },
}))

/** Each record is a batch of less than 4 KiB, which a restore merges. Its `noise` bytes do not shrink. */
const COMPRESSIBLE = [
  { ratio: 10, size: 20_000, noise: 1800, records: RECORDS / 500 },
  { ratio: 200, size: 160_000, noise: 100, records: RECORDS / 1250 },
]

/** Returns the peak memory. */
const restoreCompressible = async (machine, lab, { ratio, size, noise, records }) => {
  const prefix = `shrinks-${ratio}-`
  const [store, file] = ['store', 'rows'].map((name) => path.join(machine.home, `${prefix}${name}`))
  const topics = Array.from({ length: 12 }, (_, at) => `${prefix}${at}`)
  const makeRow = () => `${randomBytes(noise).toString('base64').slice(0, noise).padEnd(size, '0.0,')}\n`
  try {
    writeFileSync(file, Array.from({ length: records }, makeRow).join(''))
    await lab.create(
      topics.map((topic) => `${topic}:1:1`),
      0,
    )
    for (const [at, topic] of topics.entries()) {
      const batches = ['-z', at % 2 === 0 ? 'lz4' : 'zstd', '-X', 'batch.num.messages=1']
      await machine.run(['kcat', '-b', lab.bootstrap, '-P', '-t', topic, ...batches, '-l', file])
    }
    await machine.kdr(['backup', 'create', '--cluster', NAME, '--store', store, '--topic', `${prefix}*`])
    return (await restoreLatest(machine, store, `${prefix}restored-`)).rss
  } finally {
    for (const each of [store, file]) rmSync(each, { recursive: true, force: true })
    await lab.remove(prefix)
  }
}

export const compressible = () =>
  COMPRESSIBLE.map((shape) => ({
    what: `Peak memory of a restore whose records shrink ${shape.ratio} times`,
    lab: 'once',
    unit: 'MiB',
    target: () => 450,
    run: async (machine, lab) => ({ ours: await restoreCompressible(machine, lab, shape) }),
  }))
