// The bytes that go to and from a bucket, with a key. Other work on the machine does not change these figures.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import path from 'node:path'
import { pipeline } from 'node:stream'
import { withStore } from '../bucket.mjs'
import { createKey } from '../key.mjs'
import { NAME } from '../lab.mjs'
import { restoreLatest, SIZE, withRecords } from '../records.mjs'

const STORE = 's3://bench/traffic'

/** All bytes that the store sends during `use`, with headers, listings and manifests. */
const countAnswers = async (env, use) => {
  const sockets = []
  const proxy = createServer((client) => {
    const server = connect(Number(new URL(env.AWS_ENDPOINT_URL_S3).port), '127.0.0.1')
    sockets.push(server)
    pipeline(client, server, client, () => {})
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  await use({ ...env, AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${proxy.address().port}` }).finally(() => proxy.close())
  return sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0)
}

const measureRestore = async (machine, lab, topic, bucket) => {
  const env = { ...bucket, ...(await createKey(machine)).env }
  const flags = ['--cluster', NAME, '--store', STORE, '--output', 'json']
  const { stored } = JSON.parse((await machine.kdr(['backup', 'create', '--topic', topic, ...flags], { env })).out)
  await machine.kdr(['backup', 'verify', 'latest', ...flags], { env })
  const read = await countAnswers(env, (counted) => restoreLatest(machine, STORE, 'traffic-', counted))
  await lab.remove('traffic-')
  return { ours: (100 * read) / stored }
}

const measureProtect = async ({ node, run }, env) => {
  const script = path.join(import.meta.dirname, '../protect-bytes.mjs')
  const { written, produced } = JSON.parse((await run([node, script], { env })).out)
  return { ours: (100 * written) / produced }
}

export const traffic = () => [
  {
    what: `bytes read ÷ stored bytes, restore of a verified backup of ${SIZE}`,
    lab: 'once',
    unit: '%',
    target: () => 110,
    run: (machine, lab) =>
      withRecords(lab, 'lz4', (topic) => withStore(machine, [0], ([env]) => measureRestore(machine, lab, topic, env))),
  },
  {
    what: 'bytes written by `kdr protect` ÷ new bytes, at 8 MB/s',
    unit: '%',
    target: () => 120,
    run: (machine) => withStore(machine, [0], ([env]) => measureProtect(machine, env)),
  },
]
