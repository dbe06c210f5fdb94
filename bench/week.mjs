// Simulates a week of kdr protect with a backup every 10 s: 60,480 cuts of a cluster in memory with 24 partitions.
//
// Writing each of them would take an hour. But the result of merges depends only on the last cut of each window. So:
// - The store gets real backups, merges and deletions. The last 45 min have every cut, earlier times only every 30th
//   or 180th. The records are those of all 60,480 cuts.
// - `planMerges` alone runs after each of the 60,480 cuts, on a model of that store. This gives the most objects that
//   the store has at any time. The model must end with the same moments as the store.
// The chain is never renewed, as on a cluster whose full backup outweighs the week.
// Saved surveys are not counted. Node has to read TypeScript for this file: parts/week.mjs starts the newest one.
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { openDirectoryStore } from '../src/adapters/directory/open-directory.ts'
import { planMerges } from '../src/backup/merge/plan-merges.ts'
import { makeBatch, makeFakePartition } from '../test/helpers/fake-cluster.ts'
import { ProtectedStore } from '../test/helpers/protected-store.ts'
import { makeNoise } from '../test/helpers/sample-archive.ts'

const EVERY_MS = 10_000
const CUTS = 60_480
const PARTITIONS = 24
/** Between two cuts, 6 partitions get a batch of 5 records: 220 MB in the week. */
const [ACTIVE, RECORDS] = [6, 5]
const HOUR_MS = 3_600_000
/** The week ends late in a window of 6 h, where the chain is longest. Cut 0 is the full backup. */
const END = Math.floor(Date.now() / (6 * HOUR_MS)) * 6 * HOUR_MS - EVERY_MS
const timeOf = (cut) => END - (CUTS - cut) * EVERY_MS
/** How long a replaced archive stays. */
const DELETE_AFTER_CUTS = 60

const BATCHES = Array.from({ length: 10_000 }, (_, at) =>
  makeBatch(0, RECORDS, { value: Buffer.from(makeNoise(String(at), 50).toString('hex')), timestamp: Date.now() }),
)

const isWritten = (cut) => cut === 0 || CUTS - cut <= 270 || cut % (CUTS - cut <= 1440 ? 30 : 180) === 0

const writeWeek = async (week, full) => {
  const world = new ProtectedStore(openDirectoryStore({ path: week, create: true }))
  const logs = Array.from({ length: PARTITIONS }, () => makeFakePartition())
  const all = logs.map(() => [])
  world.cluster.topic('week', ...logs)
  for (let cut = 0; cut <= CUTS; cut += 1) {
    for (let at = cut * ACTIVE; at < (cut + 1) * ACTIVE; at += 1) {
      const [log, batch] = [logs[at % PARTITIONS], Buffer.from(BATCHES[at % BATCHES.length])]
      batch.writeBigInt64BE(log.highWatermark)
      for (const list of [log.batches, all[at % PARTITIONS]]) list.push(batch)
      log.highWatermark += BigInt(RECORDS)
      log.lastStable = log.highWatermark
      log.epochEnds.set(0, log.highWatermark)
    }
    if (!isWritten(cut)) continue
    world.now = timeOf(cut)
    await world.backUp()
    // The cluster in memory searches all its batches at each fetch.
    for (const log of logs) log.batches = []
    await world.merge()
    await world.deleteReplaced()
  }
  world.now += DELETE_AFTER_CUTS * EVERY_MS
  await world.deleteReplaced()
  const backups = await world.list()
  for (const [at, log] of logs.entries()) log.batches = all[at]
  const restored = await world.restore(backups.at(-1).name)
  world.store = openDirectoryStore({ path: full, create: true })
  assert.deepEqual(restored.records, (await world.restore((await world.backUp('full')).name)).records)
  return backups
}

/** Returns the most archives at any time, and the dates of the incremental ones at the end. */
const modelWeek = () => {
  const outline = {
    topics: new Set(['week']),
    restartsTopics: false,
    inconsistent: false,
    incompleteChain: false,
    keys: '',
  }
  const toCandidate = (backupManifest, parent) => ({ ...outline, backupManifest, parent })
  let [candidates, replaced, most, last] = [[], [], 0, null]
  for (let cut = 0; cut <= CUTS; cut += 1) {
    const [type, date] = [cut === 0 ? 'full' : 'incremental', new Date(timeOf(cut)).toISOString()]
    const bytes = ACTIVE * BATCHES[0].length
    candidates.push(toCandidate({ name: String(cut), type, date, bytes, chain: { sequence: cut } }, last))
    last = String(cut)
    // Windows end on full minutes, so no plan can be due in between.
    for (const { members } of timeOf(cut) % 60_000 === 0 ? planMerges(candidates, timeOf(cut)) : []) {
      const { parent } = candidates.find(({ backupManifest }) => backupManifest === members[0])
      const [end, sum] = [members.at(-1), members.reduce((total, one) => total + one.bytes, 0)]
      const merged = { ...end, name: `${end.name}+`, bytes: sum, merged: {} }
      for (const child of candidates) if (child.parent === end.name) child.parent = merged.name
      candidates = candidates.filter(({ backupManifest }) => !members.includes(backupManifest))
      replaced.push(...members.map(() => cut))
      candidates.push(toCandidate(merged, parent))
    }
    replaced = replaced.filter((since) => since > cut - DELETE_AFTER_CUTS)
    most = Math.max(most, candidates.length + replaced.length)
  }
  return { most, dates: candidates.map(({ backupManifest }) => backupManifest.date) }
}

const [week, full] = process.argv.slice(2)
const model = modelWeek()
const backups = await writeWeek(week, full)
assert.deepEqual(new Set(backups.map(({ date }) => date)), new Set(model.dates))
console.log(JSON.stringify({ objects: readdirSync(week).length, mostObjects: 2 * model.most }))
