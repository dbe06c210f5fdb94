// The main thread stands in for a worker thread that does not start, so other tests would pass with a broken one.
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import type { Worker } from 'node:worker_threads'
import { expect, it, onTestFinished } from 'vitest'
import { onThreadFailure } from '../../src/backup/format/thread-pool.ts'
import { decodeRecordInThread, openRepackPool, repackInThread } from '../../src/backup/restore/repack-threads.ts'
import { BATCH_FIELD_OFFSET, type BatchView, walkBatches } from '../../src/model/batches/batch.ts'
import { decodeRecords, encodeBatches } from '../../src/model/batches/records.ts'
import { repackBatches } from '../../src/model/batches/repack.ts'
import { makeTinyBatches } from '../helpers/batches.ts'

const PARTS = new URL('../../dist/parts/', import.meta.url)
const [threadFile = ''] = readdirSync(PARTS)
  .filter((name) => name.endsWith('.js'))
  .flatMap(
    (name) => /[./]*threads\/[\w-]+\.js/.exec(readFileSync(new URL(name, PARTS), 'utf8').replaceAll('\\\n', '')) ?? [],
  )

const OPTIONS = { averageBatchBytes: 200, skip: 3, toTime: null }
const segment = Buffer.concat([0, 1, 2, 3, 4].flatMap((codec) => makeTinyBatches(100, codec)))

it('repacks every codec in the built thread, from shared and from other memory', async () => {
  const pool = openRepackPool(new URL(threadFile, PARTS))
  const shared = Buffer.from(new SharedArrayBuffer(segment.length)).fill(segment)
  const started = once(process, 'worker')
  const jobs = [segment, shared].map((bytes) => repackInThread(bytes, OPTIONS, 1, pool))
  const [worker] = (await started) as [Worker]
  onTestFinished(async () => void (await worker.terminate()))
  let answers = 0
  worker.on('message', () => answers++)
  expect(await Promise.all(jobs)).toEqual(Array(2).fill(repackBatches(segment, OPTIONS)))
  expect(answers).toBe(2)
})

/** Builds a batch of 100 records that is large enough for a thread. */
const makeLargeBatch = (codec: number): BatchView => {
  const records = Array.from({ length: 100 }, (_, at) => ({
    offset: BigInt(at),
    timestamp: 1000 + at,
    key: at === 0 ? null : Buffer.from(`key-${at}`),
    value: Buffer.concat([randomBytes(300), Buffer.alloc(300)]),
    headers: [
      { key: Buffer.from('empty'), value: Buffer.alloc(0) },
      { key: Buffer.from('null'), value: null },
    ],
  }))
  const encoded = encodeBatches(records, { codec, maxBytes: 1e6 }).map(({ batch }) => batch)
  return walkBatches(Buffer.concat(encoded)).next().value as BatchView
}

it('decodes a record of every codec in a thread that the load has started, and starts none itself', async () => {
  const pool = openRepackPool(new URL(threadFile, PARTS))
  const batches = [1, 2, 3, 4].map(makeLargeBatch)
  const decodeAt = (offset: bigint) => Promise.all(batches.map((batch) => decodeRecordInThread(batch, offset, pool)))
  const listRecordsAt = (at: number) => batches.map((batch) => decodeRecords(batch)[at])
  expect(await decodeAt(0n)).toStrictEqual(listRecordsAt(0))
  expect(pool.choose(0)).toBeNull()

  const started = once(process, 'worker')
  await repackInThread(segment, OPTIONS, 1, pool)
  const [worker] = (await started) as [Worker]
  onTestFinished(async () => void (await worker.terminate()))
  const answers: unknown[] = []
  worker.on('message', (answer) => answers.push(answer))
  expect(await decodeAt(0n)).toStrictEqual(listRecordsAt(0))
  expect(await decodeAt(99n)).toStrictEqual(listRecordsAt(99))
  expect(answers.filter((answer) => answer !== null)).toHaveLength(8)
  expect(await decodeAt(100n)).toEqual(Array(4).fill(null))

  const damaged = makeLargeBatch(1)
  damaged.bytes.fill(0x7e, BATCH_FIELD_OFFSET.records, BATCH_FIELD_OFFSET.records + 1)
  await expect(decodeRecordInThread(damaged, 0n, pool)).rejects.toMatchObject({ code: 'corrupt-batch' })
})

const listenForFailures = (): readonly string[] => {
  const failures: string[] = []
  onThreadFailure((text) => failures.push(text))
  return failures
}

it('reports a damaged batch with the code of its error', async () => {
  const failures = listenForFailures()
  const damaged = Buffer.from(segment).fill(0x7e, BATCH_FIELD_OFFSET.records, BATCH_FIELD_OFFSET.records + 1)
  const job = repackInThread(damaged, { ...OPTIONS, skip: 0 }, 1, openRepackPool(new URL(threadFile, PARTS)))
  await expect(job).rejects.toMatchObject({ code: 'corrupt-batch' })
  expect(failures).toEqual([])
})

it('works without a thread if an upgrade has removed its file, and says so once', async () => {
  const failures = listenForFailures()
  const pool = openRepackPool(new URL('removed.js', PARTS))
  expect(await repackInThread(segment, OPTIONS, 1, pool)).toEqual(repackBatches(segment, OPTIONS))
  await repackInThread(segment, OPTIONS, 1, pool)
  expect(failures).toEqual([expect.stringMatching(/^a worker thread has failed.*removed\.js/)])
})
