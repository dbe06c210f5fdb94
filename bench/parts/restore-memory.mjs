// The memory of a restore, for the shapes of topics that need the most.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { produce, RECORDS, restoreLatest } from '../records.mjs'

const SHAPES = [
  { partitions: 48, codec: 'lz4', size: 1024, batch: 16_384, records: RECORDS },
  { partitions: 300, codec: 'none', size: 100, batch: 16_384, records: 4 * RECORDS },
  // kdr decodes such batches, and compresses them together.
  { partitions: 300, codec: 'lz4', size: 100, batch: 2048, records: 2 * RECORDS },
]

export const restoreMemory = SHAPES.map(({ partitions, codec, ...shape }, at) => ({
  what: `Peak memory of a restore: ${partitions} partitions, records of ${shape.size} bytes, batches of ${shape.batch / 1024} KiB, ${codec}`,
  lab: 'once',
  unit: 'MiB',
  target: () => 300,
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
