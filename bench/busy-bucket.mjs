// An imitated S3 bucket, s3://busy, with the backups of bench/busy-backups.mjs. It holds every answer back, counts the
// requests, and keeps what kdr writes in memory. It prints the environment for kdr and the last backup of each chain.
// `GET /requests` returns the counts since the last such request.
// node bench/busy-bucket.mjs SEED [--backups 259200] [--delay 20] [--port 0]
//   [--ballast 80000000] [--log]
import { once } from 'node:events'
import { createServer } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { generateBusyStore } from './busy-backups.mjs'

const text = (value) => ({ type: 'string', default: value })
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    ...{ backups: text('259200'), delay: text('20'), port: text('0'), ballast: text('80000000') },
    log: { type: 'boolean' },
  },
})
const { objects, chainEnds } = await generateBusyStore(positionals[0], Number(values.backups), Number(values.ballast))
const keys = [...objects.keys()].sort()
const uploads = new Map()
let [counts, writes] = [{}, 0]

/** Returns the index of the first key that is not before `key`. */
const seek = (key) => {
  let [low, high] = [0, keys.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (keys[middle] < key) low = middle + 1
    else high = middle
  }
  return low
}

const toXml = (name, content) => `<${name}>${content}</${name}>`
const refuse = (status, code) => ({ status, body: toXml('Error', toXml('Code', code)) })
const tagOf = (object) => `"${object.tag ?? 0}"`

const list = (query) => {
  const get = (name) => query.get(name) ?? ''
  const [prefix, delimiter, most] = [get('prefix'), get('delimiter'), Math.min(1000, Number(get('max-keys') || 1000))]
  const after = Buffer.from(get('continuation-token'), 'hex').toString() || get('start-after')
  const rows = []
  let [at, last] = [Math.max(seek(prefix), seek(`${after}\0`)), '']
  while (rows.length < most && keys[at]?.startsWith(prefix)) {
    const key = keys[at]
    const cut = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length)
    if (cut < 0) {
      const { modified, bytes } = objects.get(key)
      const fields = `<Key>${key}</Key><LastModified>${new Date(modified).toISOString()}</LastModified>`
      rows.push(toXml('Contents', `${fields}<ETag>${tagOf(objects.get(key))}</ETag><Size>${bytes}</Size>`))
      ;[at, last] = [at + 1, key]
    } else {
      const folder = key.slice(0, cut + delimiter.length)
      rows.push(toXml('CommonPrefixes', toXml('Prefix', folder)))
      ;[at, last] = [seek(`${folder}\x7f`), `${folder}\x7f`]
    }
  }
  const isTruncated = keys[at]?.startsWith(prefix) === true
  const next = isTruncated ? toXml('NextContinuationToken', Buffer.from(last).toString('hex')) : ''
  return { body: toXml('ListBucketResult', `${toXml('IsTruncated', isTruncated)}${next}${rows.join('')}`) }
}

const isConditionMet = (key, { 'if-none-match': none, 'if-match': tag }) =>
  objects.has(key) ? none === undefined && (tag === undefined || tag === tagOf(objects.get(key))) : tag === undefined

const write = (key, content, conditions, headers) => {
  if (!isConditionMet(key, conditions)) return refuse(412, 'PreconditionFailed')
  if (!objects.has(key)) keys.splice(seek(key), 0, key)
  const metadata = Object.fromEntries(Object.entries(headers).filter(([name]) => name.startsWith('x-amz-meta-')))
  writes += 1
  objects.set(key, { bytes: content.length, modified: Date.now(), tag: writes, metadata, build: () => content })
  return { headers: { etag: tagOf(objects.get(key)) } }
}

const remove = (key) => {
  if (objects.delete(key)) keys.splice(seek(key), 1)
  return { status: 204 }
}

const read = (key, method, range) => {
  const object = objects.get(key)
  if (object === undefined) return refuse(404, 'NoSuchKey')
  const [, first = 0, last] = /(\d+)-(\d*)/.exec(range ?? '') ?? []
  const [from, to] = [Number(first), Math.min(object.bytes, last ? Number(last) + 1 : object.bytes)]
  if (range !== undefined && from >= object.bytes) return refuse(416, 'InvalidRange')
  const headers = {
    ...{ ...object.metadata, etag: tagOf(object), 'last-modified': new Date(object.modified).toUTCString() },
    ...{ 'content-length': to - from, ...(range && { 'content-range': `bytes ${from}-${to - 1}/${object.bytes}` }) },
  }
  if (method === 'HEAD') return { headers }
  const tail = object.build(from)
  const skipped = object.bytes - tail.length
  return {
    status: range ? 206 : 200,
    headers,
    body: from < skipped ? null : tail.subarray(from - skipped, to - skipped),
  }
}

const continueUpload = (key, { method, headers }, query, content) => {
  const upload = uploads.get(query.get('uploadId'))
  if (upload === undefined) return refuse(404, 'NoSuchUpload')
  if (method === 'PUT') {
    upload.parts[query.get('partNumber') - 1] = content
    return { headers: { etag: '"0"' } }
  }
  uploads.delete(query.get('uploadId'))
  if (method === 'DELETE') return { status: 204 }
  const body = toXml('CompleteMultipartUploadResult', toXml('Key', key))
  return { body, ...write(key, Buffer.concat(upload.parts), headers, upload.headers) }
}

const answerForBucket = (query, content) => {
  if (query.has('list-type')) return list(query)
  if (query.has('uploads')) return { body: toXml('ListMultipartUploadsResult', toXml('IsTruncated', false)) }
  if (query.has('lifecycle')) return refuse(404, 'NoSuchLifecycleConfiguration')
  if (!query.has('delete')) return refuse(501, 'NotImplemented')
  for (const [, key] of String(content).matchAll(/<Key>(.*?)<\/Key>/g)) remove(key)
  return { body: toXml('DeleteResult', '') }
}

const answer = (key, request, query, content) => {
  const { method, headers } = request
  if (key === '') return answerForBucket(query, content)
  if (query.has('uploadId')) return continueUpload(key, request, query, content)
  if (query.has('retention')) return refuse(400, 'InvalidRequest')
  if (query.has('uploads')) {
    writes += 1
    uploads.set(String(writes), { headers, parts: [] })
    return { body: toXml('InitiateMultipartUploadResult', toXml('UploadId', writes)) }
  }
  if (method === 'PUT') return write(key, content, headers, headers)
  if (method !== 'DELETE') return read(key, method, headers.range)
  return isConditionMet(key, headers) ? remove(key) : refuse(412, 'PreconditionFailed')
}

/** A read of ballast never ends. Wrong bytes would make kdr record the archive as damaged. */
const trickle = (response) => {
  const timer = setInterval(() => response.write('\0'), 1000)
  response.on('close', () => clearInterval(timer))
}

const server = createServer(async (request, response) => {
  const { pathname, searchParams: query } = new URL(request.url, 'http://bucket')
  if (pathname === '/requests') {
    response.end(JSON.stringify(counts))
    counts = {}
    return
  }
  const key = decodeURIComponent(pathname.split('/').slice(2).join('/'))
  const kind = key === '' && request.method === 'GET' ? 'LIST' : request.method
  counts[kind] = (counts[kind] ?? 0) + 1
  if (values.log) console.error(new Date().toISOString(), kind, request.url, request.headers.range ?? '')
  const content = /^P/.test(request.method) ? await buffer(request).catch(() => null) : ''
  if (content === null) return
  const { status = 200, headers, body } = answer(key, request, query, content)
  setTimeout(() => {
    response.writeHead(status, headers)
    if (body === null) trickle(response)
    else response.end(body)
  }, Number(values.delay))
}).listen(Number(values.port), '127.0.0.1')
server.keepAliveTimeout = 60_000
await once(server, 'listening')

const env = {
  AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${server.address().port}`,
  ...{ AWS_ACCESS_KEY_ID: 'bench', AWS_SECRET_ACCESS_KEY: 'bench', AWS_REGION: 'us-east-1' },
}
console.log(JSON.stringify({ env, chainEnds }))
