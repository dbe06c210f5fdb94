// S3 servers with incomplete answers: kdr treats missing fields as unknown, not as good news.

import { createServer, type Server } from 'node:http'
import { Readable } from 'node:stream'
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { openS3Store } from '../../../../src/adapters/s3/open-s3.ts'
import { UPLOAD_PART_BYTES } from '../../../../src/adapters/stores/upload.ts'
import { known } from '../../../../src/model/known.ts'
import type { BackupStore } from '../../../../src/ports/backup-store.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { findReadinessIssues, makeReadyFacts } from '../../../helpers/readiness.ts'

let server: Server
let store: BackupStore
let answer = ''

beforeEach(async () => {
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' })
  server = createServer((_, response) => response.writeHead(200, { 'content-type': 'application/xml' }).end(answer))
  const port = await listenOnLoopback(server)
  store = openS3Store({
    bucket: 'backups',
    region: 'us-east-1',
    endpoint: `http://127.0.0.1:${port}`,
  })
})
afterEach(async () => {
  await store.close()
  server.close()
})

const listing = (truncated: boolean): string =>
  `<?xml version="1.0"?><ListBucketResult><Name>backups</Name><IsTruncated>${truncated}</IsTruncated><Contents><Key>a.tar.gz</Key><Size>5</Size></Contents></ListBucketResult>`

const all = async () => {
  const objects = []
  for await (const object of store.list({}, NO_ABORT)) objects.push(object)
  return objects
}

it('fails on a truncated S3 listing that has no continuation token', async () => {
  answer = listing(true)
  await expect(all()).rejects.toMatchObject({
    code: 'store-failed',
    message: expect.stringContaining('sent only part of the list of s3://backups'),
  })
})

it('treats an S3 object without a modification time as just written', async () => {
  answer = listing(false)
  const [object] = await all()
  expect(object).toMatchObject({ name: 'a.tar.gz', bytes: 5 })
  expect(Math.abs(Date.now() - (object?.modified ?? 0))).toBeLessThan(60_000)
})

/** Every answer ends without an error after its first byte. Returns the requested ranges. */
const serveOneByteEach = (content: string): readonly string[] => {
  const ranges: string[] = []
  server.removeAllListeners('request').on('request', ({ headers }, response) => {
    const from = Number(/\d+/.exec(headers.range ?? '')?.[0])
    ranges.push(headers.range ?? '')
    response.writeHead(206, { 'content-range': `bytes ${from}-${content.length - 1}/${content.length}` })
    response.end(content[from])
  })
  return ranges
}

it('resumes a truncated S3 download where it broke off, in up to five requests', async () => {
  serveOneByteEach('abcde')
  expect(String(await store.read('a.tar.gz', { start: 0, end: 5 }, NO_ABORT))).toBe('abcde')
  const ranges = serveOneByteEach('abcdef')
  await expect(store.read('a.tar.gz', { start: 0, end: 6 }, NO_ABORT)).rejects.toThrow('broke off at byte 5')
  expect(ranges).toHaveLength(5)
})

it('kdr reports an S3 object in an archive storage class as archived only if it must be restored before it can be read', async () => {
  const classes = {
    frozen: 'GLACIER',
    instant: 'GLACIER_IR',
    thawed: 'GLACIER',
    thawing: 'DEEP_ARCHIVE',
    tiered: 'INTELLIGENT_TIERING',
  }
  const rows = Object.entries(classes).map(
    ([key, name]) =>
      `<Contents><Key>${key}</Key><LastModified>2020-01-01T00:00:00Z</LastModified><StorageClass>${name}</StorageClass></Contents>`,
  )
  let requests = 0
  server.removeAllListeners('request').on('request', ({ method, url = '' }, response) => {
    requests += 1
    if (url.includes('thawing')) response.setHeader('x-amz-restore', 'ongoing-request="true"')
    if (url.includes('tiered')) response.setHeader('x-amz-archive-status', 'ARCHIVE_ACCESS')
    if (url.includes('list-type')) response.end(`<ListBucketResult>${rows.join('')}</ListBucketResult>`)
    else if (method === 'HEAD' || url.includes('thawed')) response.end('x')
    else response.writeHead(403).end('<Error><Code>InvalidObjectState</Code></Error>')
  })
  expect(Object.fromEntries((await all()).map(({ name, archived }) => [name, archived]))).toEqual({
    frozen: { storageClass: 'GLACIER', isThawing: false },
    thawing: { storageClass: 'DEEP_ARCHIVE', isThawing: true },
    tiered: { storageClass: 'ARCHIVE_ACCESS', isThawing: false },
  })
  requests = 0
  await all()
  expect(requests).toBe(1)
  await expect(store.read('frozen', { start: 0, end: 1 }, NO_ABORT)).rejects.toMatchObject({ code: 'object-archived' })
})

it('refuses to write backups to an S3 server that ignores conditional requests', async () => {
  let row = ''
  server.removeAllListeners('request').on('request', ({ method, url = '' }, response) => {
    if (method === 'PUT') row = `<Contents><Key>${/backups\/([^?]+)/.exec(url)?.[1]}</Key></Contents>`
    if (url.includes('list-type')) response.end(`<ListBucketResult>${row}</ListBucketResult>`)
    else response.writeHead(method === 'PUT' ? 200 : 404).end()
  })
  await expect(store.lock('backups', 'ann', NO_ABORT)).rejects.toMatchObject({ code: 'store-unfit' })
})

it.each([
  ['when_supported', true],
  ['when_required', false],
])('with AWS_REQUEST_CHECKSUM_CALCULATION=%s, an upload in parts has checksums: %s', async (setting, hasChecksums) => {
  vi.stubEnv('AWS_REQUEST_CHECKSUM_CALCULATION', setting)
  onTestFinished(() => void vi.unstubAllEnvs())
  const checksums: boolean[] = []
  server.removeAllListeners('request').on('request', (request, response) => {
    const { method, url = '', headers } = request
    if (/[?&](?:uploads|partNumber)\b/.test(url))
      checksums.push(Object.keys(headers).some((name) => name.includes('checksum')))
    const body = method === 'POST' ? '<Result><UploadId>1</UploadId></Result>' : ''
    request.resume().on('end', () => response.writeHead(method === 'HEAD' ? 404 : 200, { etag: '"1"' }).end(body))
  })
  await store.put('a.tar.gz', Readable.from([Buffer.alloc(UPLOAD_PART_BYTES + 1)]), NO_ABORT)
  expect(checksums).toEqual(Array(3).fill(hasChecksums))
})

it('shows kdr readiness the rules that move current archives to a class which cannot be read at once', async () => {
  const rule = (id: string, action: string, when: string, storageClass: string, status = 'Enabled') =>
    `<Rule><ID>${id}</ID><Status>${status}</Status><Filter><Prefix></Prefix></Filter>` +
    `<${action}>${when}<StorageClass>${storageClass}</StorageClass></${action}></Rule>`
  const rules = [
    rule('deep', 'Transition', '<Days>1</Days>', 'DEEP_ARCHIVE'),
    rule('at-once', 'Transition', '<Days>0</Days>', 'GLACIER'),
    rule('dated', 'Transition', '<Date>2099-01-01T00:00:00Z</Date>', 'GLACIER'),
    rule('instant', 'Transition', '<Days>1</Days>', 'GLACIER_IR'),
    rule('disabled', 'Transition', '<Days>1</Days>', 'GLACIER', 'Disabled'),
    rule('versions', 'NoncurrentVersionTransition', '<NoncurrentDays>1</NoncurrentDays>', 'GLACIER'),
  ]
  answer = `<LifecycleConfiguration>${rules.join('')}</LifecycleConfiguration>`
  const expiryRules = known((await store.listExpiryRules?.(NO_ABORT)) ?? [], 'test')
  const facts = makeReadyFacts({ backups: known({ last: null, verified: null, expiryRules }, 'test') })
  expect(findReadinessIssues(facts).get('backup-expiry')).toMatchObject({
    result: 'FAIL',
    evidence:
      'the lifecycle rule deep moves archives to DEEP_ARCHIVE after 1 day; ' +
      'the lifecycle rule at-once moves archives to GLACIER after 0 days; ' +
      'the lifecycle rule dated moves archives to GLACIER from 2099-01-01 on, ' +
      'although later backups may still need them',
  })
})
