import { expect, it } from 'vitest'
import { sleepVirtual, VirtualTime } from '../../../../src/adapters/simulated/clock.ts'
import { compressGzip, compressZstd } from '../../../../src/backup/format/compression.ts'
import { computeSha256InWorker } from '../../../../src/backup/format/crypto-threads.ts'
import { MIB, seconds } from '../../../../src/units.ts'

it.each<[string, (bytes: Buffer) => Promise<unknown>]>([
  ['gzip', compressGzip],
  ['zstd', compressZstd],
  ['a hash', (bytes) => computeSha256InWorker([bytes])],
])('stops virtual time while another thread computes %s', async (_, work) => {
  const time = new VirtualTime()
  const sleeping = sleepVirtual(time, seconds(1))
  await work(Buffer.alloc(8 * MIB, 'x'))
  expect(time.now()).toBe(0)
  await sleeping
  expect(time.now()).toBe(seconds(1))
})
