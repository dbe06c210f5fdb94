// Counts the bytes that kdr protect writes to a bucket, with a key, for a cluster in memory that gets 8 MB/s in 24
// partitions. The clock is moved: after the backups, the chain grows old enough for every tier of merges.
// node bench/protect-bytes.mjs, with the environment from bench/store.mjs
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { identityToRecipient } from 'age-encryption'
import { openS3Store } from '../src/adapters/s3/open-s3.ts'
import { createArchiveEncrypter, createArchiveKeyring } from '../src/backup/format/encryption.ts'
import { createProtectTasks } from '../src/backup/protect/protector.ts'
import { days, hours, minutes } from '../src/units.ts'
import { generateX25519Key } from '../test/helpers/age-key.ts'
import { makeBatch, makeFakePartition } from '../test/helpers/fake-cluster.ts'
import { ProtectProcess } from '../test/helpers/protect-process.ts'

const [ROUNDS, PARTITIONS, BATCHES, ROUND_BYTES] = [13, 24, 20, 80e6]
const { signal } = new AbortController()

const bytes = { written: 0, produced: 0 }
const bucket = await openS3Store({ bucket: 'bench', endpoint: process.env.AWS_ENDPOINT_URL_S3 })
const put = async (...given) => {
  const stored = await bucket.put(...given)
  bytes.written += stored.bytes
  return stored
}

const identity = await generateX25519Key()
const model = new ProtectProcess({ keepDays: 30 })
const { setup, status } = model.restart({
  encryption: await createArchiveEncrypter({ recipients: [await identityToRecipient(identity)], passphrase: null }),
  keyring: await createArchiveKeyring({ identities: [identity], passphrases: [] }),
})
model.tasks = createProtectTasks({ ...setup, ports: { ...setup.ports, store: { ...bucket, put } } }, status)
const logs = Array.from({ length: PARTITIONS }, () => makeFakePartition())
model.cluster.topic('busy', ...logs)

const value = randomBytes(Math.round(ROUND_BYTES / PARTITIONS / BATCHES))
const produce = (log) => {
  const [from, end] = [Number(log.highWatermark), log.highWatermark + BigInt(BATCHES)]
  const batches = Array.from({ length: BATCHES }, (_, at) => makeBatch(from + at, from + at + 1, { value }))
  for (const { length } of batches) bytes.produced += length
  Object.assign(log, { batches, highWatermark: end, lastStable: end, epochEnds: new Map([[0, end]]) })
}

for (let round = 0; round <= ROUNDS; round += 1) {
  if (round > 0) logs.forEach(produce)
  assert.ok(await model.round(), model.log.join('\n'))
}
await model.tasks.verifier.verify(model.tasks.rounds.clusterId, signal)
for (const age of [minutes(5), hours(1), hours(4), days(2), days(8)]) {
  model.now += age
  await model.tidy()
}
// A process that does less would be cheap.
assert.ok(status.verifiedAt !== null && bytes.written >= bytes.produced)
console.log(JSON.stringify(bytes))
process.exit()
