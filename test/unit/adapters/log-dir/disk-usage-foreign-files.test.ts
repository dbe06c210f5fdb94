// What is not Kafka's on the disk of a log directory: named, with its size, and never what Kafka uses.
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { findLargeForeignFiles } from '../../../../src/adapters/log-dir/disk-usage.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

/** A file system of its own, and a small one, so that du has little to read. */
const MEMORY = '/dev/shm'
const KIB = 1024
const roots: string[] = []
afterAll(() => {
  for (const root of roots) rmSync(root, { recursive: true })
})

const put = (file: string, kib: number) => {
  mkdirSync(path.dirname(file), { recursive: true })
  writeFileSync(file, Buffer.alloc(kib * KIB, 1))
}

it.skipIf(!existsSync(MEMORY))(
  'lists the largest unexpected files and folders inside and next to the log directory',
  async () => {
    const root = mkdtempSync(path.join(MEMORY, 'kdr-others-'))
    roots.push(root)
    const logs = path.join(root, 'kafka', 'logs')
    put(path.join(logs, 'orders-0', '00000000000000000000.log'), 4096)
    put(path.join(logs, 'orders-1.3b1f-future', '00000000000000000000.log'), 4096)
    put(path.join(logs, 'replication-offset-checkpoint'), 4096)
    put(path.join(logs, 'orders-2.3b1f-stray', '00000000000000000000.log'), 1024)
    put(path.join(root, 'kafka', 'heap.hprof'), 2048)
    put(path.join(root, 'backup', 'monday', 'orders.tar'), 3072)
    const found = await findLargeForeignFiles([logs], 0, NO_ABORT, {
      minUsed: 0,
      minReported: 1e-9,
    })
    const ours = found.filter((each) => each.path.startsWith(root)).map((each) => path.relative(root, each.path))
    expect(ours).toEqual(['backup', 'kafka/heap.hprof', 'kafka/logs/orders-2.3b1f-stray'])
  },
)

it.skipIf(!existsSync(MEMORY))(
  "kdr does not search a disk for large non-Kafka files if Kafka's own files account for the used space",
  async () => {
    expect(
      await findLargeForeignFiles([MEMORY], Number.MAX_SAFE_INTEGER, NO_ABORT, {
        minUsed: 0,
        minReported: 1e-9,
      }),
    ).toEqual([])
  },
)
