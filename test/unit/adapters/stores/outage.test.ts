// When kdr waits for a bucket, and what ends the wait. The contract of buckets has uploads, downloads and leases.
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { expect, it, onTestFinished, vi } from 'vitest'
import { openS3Store } from '../../../../src/adapters/s3/open-s3.ts'
import type { OutageOptions } from '../../../../src/adapters/stores/bucket.ts'
import { listStoredNames } from '../../../../src/backup/store/small-objects.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const PAGES = [
  '<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken><Contents><Key>a</Key></Contents>',
  '<Contents><Key>b</Key></Contents>',
]

/** A bucket with a listing of two pages. It answers with these statuses, and repeats the last one. */
const openBucket = async (statuses: readonly number[], outage: OutageOptions = {}) => {
  let requests = 0
  const server = createServer(({ url = '' }, response) => {
    const page = PAGES[url.includes('continuation-token') ? 1 : 0]
    response.writeHead(statuses[requests++] ?? statuses.at(-1) ?? 0).end(`<Result>${page}</Result>`)
  })
  const port = await listenOnLoopback(server)
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'key').stubEnv('AWS_SECRET_ACCESS_KEY', 'secret')
  const endpoint = `http://127.0.0.1:${port}`
  const store = openS3Store({ bucket: randomUUID(), region: 'us-east-1', endpoint, attempts: 1, outage })
  onTestFinished(async () => {
    vi.unstubAllEnvs()
    await store.close()
    server.close()
  })
  return { list: () => listStoredNames(store, '', NO_ABORT), countRequests: () => requests }
}

it('a listing of a backup store returns every object exactly once despite an outage, and reports when the outage begins and ends', async () => {
  const reports: (string | null)[] = []
  const { list } = await openBucket([200, 503, 429, 200], { report: (problem) => reports.push(problem) })
  expect(await list()).toEqual(['a', 'b'])
  expect(reports).toEqual([expect.stringMatching(/answered 503.*; retrying for up to 10 min$/), null])
})

it.each([
  ['the bucket has never responded', [503], {}, 'store-failed'],
  ['the credentials are wrong', [200, 403], {}, 'store-denied'],
  ['the bucket is full', [200, 507], {}, 'store-full'],
  ['the server lacks a feature', [200, 501], {}, 'store-failed'],
  ['the outage timeout is 0', [200, 503], { timeout: 0 }, 'store-failed'],
  ['the user has pressed Ctrl-C', [200, 503], { interrupt: AbortSignal.abort() }, 'store-failed'],
])('fails without waiting for the store to recover if %s', async (_, statuses, outage, code) => {
  const { list, countRequests } = await openBucket(statuses, outage)
  await expect(list()).rejects.toMatchObject({ code })
  expect(countRequests()).toBe(statuses.length)
})

it('kdr gives up on an unavailable backup store at the timeout, and fails the next request without waiting again', async () => {
  const { list, countRequests } = await openBucket([200, 503], { timeout: 1 })
  await expect(list()).rejects.toThrow('kdr gave up after')
  const before = countRequests()
  await expect(list()).rejects.toThrow('answered 503')
  expect(countRequests()).toBe(before + 1)
})

it('kdr stops waiting for an unavailable backup store on Ctrl-C, even if the operation has its own abort signal', async () => {
  const interrupt = new AbortController()
  const report = () => setImmediate(() => interrupt.abort(new Error('Ctrl-C')))
  const { list } = await openBucket([200, 503], { interrupt: interrupt.signal, report })
  await expect(list()).rejects.toThrow('Ctrl-C')
})
