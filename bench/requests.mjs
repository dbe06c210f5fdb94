// Counts the requests of a busy kdr protect at a proxy before the S3 server of the tests. All its tasks run with their
// default times, in real time. The cluster is in memory, and gets 10 kB/s in 24 partitions. The count begins when merges
// and deletions have begun, and covers whole passes of them.
// node bench/requests.mjs MINUTES
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { openS3Store } from '../src/adapters/s3/open-s3.ts'
import { systemClock as clock } from '../src/adapters/system/clock.ts'
import { runProtector } from '../src/backup/protect/protector.ts'
import { ProtectStatus } from '../src/backup/protect/status.ts'
import { openArchive } from '../src/backup/read/read-archive.ts'
import { manifestToSavedSurvey } from '../src/backup/store/saved-surveys.ts'
import { minutes } from '../src/units.ts'
import { makeBatch, makeFakePartition } from '../test/helpers/fake-cluster.ts'
import { ProtectProcess } from '../test/helpers/protect-process.ts'
import { S3_ENVIRONMENT, startS3Server } from '../test/lab/s3.ts'

const [WARM_UP_MINUTES, PASS_MINUTES] = [7, 5]
const counted = PASS_MINUTES * Math.ceil(Number(process.argv[2]) / PASS_MINUTES)

const server = await startS3Server()
await server.bucket('bench')
const requests = new Map()
const proxy = createServer((incoming, outgoing) => {
  const { method, url: path, headers } = incoming
  const kind = /list-type|[?&]uploads/.test(path) && method === 'GET' ? 'LIST' : method
  requests.set(kind, (requests.get(kind) ?? 0) + 1)
  const forward = (answer) => answer.pipe(outgoing.writeHead(answer.statusCode, answer.headers))
  incoming
    .pipe(request({ host: '127.0.0.1', port: server.port, method, path, headers }, forward))
    .on('error', () => outgoing.destroy())
}).listen(0, '127.0.0.1')
await once(proxy, 'listening')
Object.assign(process.env, S3_ENVIRONMENT)
const store = await openS3Store({ bucket: 'bench', endpoint: `http://127.0.0.1:${proxy.address().port}` })

const model = new ProtectProcess({ keepDays: 30 })
const logs = Array.from({ length: 24 }, () => makeFakePartition())
model.cluster.topic('busy', ...logs)
const produce = () => {
  for (const log of logs) {
    const end = log.highWatermark + 1n
    log.batches.push(makeBatch(Number(end) - 1, Number(end), { value: randomBytes(2083), timestamp: Date.now() }))
    Object.assign(log, { highWatermark: end, lastStable: end, epochEnds: new Map([[0, end]]) })
  }
}
produce()
setInterval(produce, 5000)

const stop = new AbortController()
const { manifest } = await openArchive(model.store, (await model.backUpByHand()).name, null, stop.signal)
const takeSurvey = async () => ({ ...manifestToSavedSurvey(manifest, 'prod'), takenAt: clock.now() })
const { setup } = model.tasks
const status = new ProtectStatus(clock, ({ level, text }) => level === 'warning' && console.error(text))
const running = runProtector({ ...setup, ports: { ...setup.ports, store, clock }, takeSurvey }, status, stop.signal)
try {
  await sleep(minutes(WARM_UP_MINUTES))
  requests.clear()
  const before = { ...status.counts }
  await sleep(minutes(counted))
  // A process that does less would be cheap.
  assert.deepEqual([...status.problems], [])
  assert.ok(status.counts.backups - before.backups >= 6 * counted - 1, 'a backup every 10 s')
  assert.ok(status.counts.merges > before.merges && status.counts.deletedObjects > before.deletedObjects)
  const perDay = Array.from(requests, ([kind, count]) => [kind, Math.round((count * 1440) / counted)])
  console.log(JSON.stringify({ all: perDay.reduce((sum, [, count]) => sum + count, 0), ...Object.fromEntries(perDay) }))
} finally {
  stop.abort()
  await running.finally(() => server.stop())
}
process.exit()
