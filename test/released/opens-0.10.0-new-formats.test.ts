// The notes, saved states and journal fields that 0.10.0 added. Its command line wrote them on simulated clusters, as
// the user operator@laptop. Each case has its backups in `store`, and its runs in `state`.
//
// - wide-loss: five of six partitions lost records. Three of them had their records again at the last backup.
// - recreated: kdr recover topic put the records a to c of a deleted topic before d and e of its successor.
// - purged: kdr recover topic --restore-purged put a to c back before d and e.
// - to-time: a to c were purged, and kdr recover topic --to-time removed the record after d to f.
// - reporter: a restore left out the topic of a metrics reporter.
// - shards: a restore with --shard 1/2 recreated two topics. The files in `restores` are from the time of its load.
// - schema-ids: a registry lost its schemas, whose highest id was 5000 in the context `team`.
// - reserving-replay: the same, but the intent in its journal says that the replay reserves its ids first.
// - from-run: a group had jumped over purged records, and kdr recover offsets --from-run set it back.
// - proven-election: a saved state proved that two unclean elections lost no acknowledged record.
// - set-back: an unclean election cut a log from 20 to 10 records, and kdr recover offsets --after-loss followed.
// - empty-start: --gone named the only replica of a partition with three records.
// - ended-watch: the operator pressed Ctrl-C during the final watch.
// - pair: only the record in `__kdr_pair`, after a failback that had only counted the copies of a partition.
import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { readSurveysBeforeOutage } from '../../src/backup/choose/newest-logs.ts'
import { judgeNotedLoss } from '../../src/backup/history/noted-losses.ts'
import { readStoreInventory } from '../../src/backup/prune/inventory.ts'
import { findLossHolds } from '../../src/backup/prune/lost-records.ts'
import { readLeftOffsets } from '../../src/backup/recover/run-offsets.ts'
import { withTopicLoads } from '../../src/backup/recover/topic-loads.ts'
import { mapLostOffsets } from '../../src/backup/resets/remaining-loss.ts'
import { readRestoreRun } from '../../src/backup/restore/restore-run.ts'
import { type LoadMarkerStore, listShardedLoads, readLoadPlan } from '../../src/backup/restore/shard-markers.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import { readSchemaIdNotes } from '../../src/backup/store/schema-id-notes.ts'
import { toRunListJson } from '../../src/cli/commands/runs/list.ts'
import { indexSavedReplicas } from '../../src/judgement/loss/election-loss.ts'
import { indexPastRepairs } from '../../src/judgement/loss/group-repairs.ts'
import { listRunSummaries } from '../../src/report/history.ts'
import { listJournalledFindings, listPastRepairs } from '../../src/steps/checks/repair-records.ts'
import { readPastJumps } from '../../src/steps/registry/past-jumps.ts'
import { readPairRecord } from '../../src/survey/pair/record.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { openSimulation } from '../simulated/harness.ts'
import { appendRecord } from '../simulated/pair-mirror.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const CLUSTER_ID = 'aCbIcef4FyoKCgepmWbhsg'

const { folder, remove } = unpackReleasedSamples('0.10.0-new-formats')
afterAll(remove)
const openStore = (name: string) => openDirectoryStore({ path: join(folder, name, 'store') })
const openRuns = (name: string) => createFileRunStore(join(folder, name, 'state'))
const readNotes = (name: string) => readAllNotes(openStore(name), NO_ABORT)
/** Newest first. */
const readRuns = (name: string) => listRunSummaries(openRuns(name))
const readLastRun = (name: string) => readRuns(name)[0]!
const findLine = (name: string, type: string, step: string) =>
  readLastRun(name).lines.find((line) => line.type === type && 'step' in line && line.step === step)

it.each(['wide-loss', 'recreated', 'purged', 'to-time', 'reporter', 'shards'])(
  'reads every field of the notes of %s',
  async (name) => {
    const notes = join(folder, name, 'store/resets')
    const written = readdirSync(notes).map((file) => JSON.parse(readFileSync(join(notes, file), 'utf8')))
    // The recipe of a note is read as that of its only topic.
    const expected = written.map(({ checksum: _, recipe, ...note }) => {
      const origin = { source: note.source, otherSources: note.otherSources ?? [], recipe }
      return recipe ? { ...note, topics: note.topics.map((topic: object) => ({ ...topic, origin })) } : note
    })
    expect(await readNotes(name)).toEqual(expected)
  },
)

it('reads all journals whole', () => {
  const runs = readdirSync(folder)
    .filter((name) => existsSync(join(folder, name, 'state')))
    .flatMap(readRuns)
  expect(runs).toMatchObject(Array(14).fill({ broken: null, torn: false, state: 'finished' }))
})

describe('a loss in more than three partitions', () => {
  it('has the lost offsets of each partition', async () => {
    const [note] = await readNotes('wide-loss')
    const lost = mapLostOffsets(note!.truncation!.topics[0]!)
    expect(Object.fromEntries(lost ?? [])).toEqual({ 1: 2, 2: 3, 3: 4, 4: 5, 5: 6 })
  })

  it('stays open, and holds its backup, after the three largest losses have returned', async () => {
    const [store, notes] = [openStore('wide-loss'), await readNotes('wide-loss')]
    expect(notes.map((note) => judgeNotedLoss(note, notes))).toEqual(['open'])
    const { backups } = await readStoreInventory(store, NO_ABORT)
    expect(await findLossHolds(store, backups, NO_ABORT)).toMatchObject([{ backup: 'full_backup_20270105_075144' }])
  })
})

describe('the note of a load', () => {
  const FORMER_ID = 'fvNmErhvTZHyxsWEq1rivw'
  const TO_TIME = Date.parse('2027-01-05T07:51:58.720Z')
  const toPart = (time: string) => ({ backup: { name: `full_backup_20270105_${time}` } })
  const openLoads = (name: string) => withTopicLoads({ store: openStore(name), keyring: null }, 'orders', NO_ABORT)

  it.each([
    ['recreated', { kept: [[0, 0, 3]] }],
    ['purged', { kept: [[0, 0, 5]] }],
    ['to-time', { kept: [[0, 3, 6]], toTime: TO_TIME }],
    ['shards', { kept: [[0, 0, 3]] }],
  ])('names the former topic of %s, and the offsets that mean the same', async (name, former) => {
    expect((await openLoads(name)).loads.map((load) => load.former)).toEqual([{ id: FORMER_ID, ...former }])
  })

  it.each([
    ['recreated', { base: toPart('075153'), continuation: null, appended: [toPart('075210')] }, 0n, 5n],
    ['purged', { purged: ['full_backup_20270105_075225', 'full_backup_20270105_075223'], toTime: null }, 0n, 5n],
    ['to-time', { base: toPart('075151'), continuation: toPart('075208'), toTime: TO_TIME }, 3n, 6n],
  ])('gives the records of %s again by its recipe', async (name, recipe, first, end) => {
    const { loads, tryOpenLoad } = await openLoads(name)
    expect(loads).toMatchObject([{ recipe }])
    const repeated = await tryOpenLoad(loads[0]!.name, NO_ABORT)
    expect(repeated?.partitions).toMatchObject([{ first, end, records: Number(end - first) }])
  })
})

it("reads the topic of a metrics reporter in a restore's note, and the verdict of its forecast", async () => {
  expect(await readNotes('reporter')).toMatchObject([{ restore: { reporterTopics: ['load'] } }])
  // The readers compute a verdict if the journal has none, so the line itself must have it too.
  const forecast = { verdict: 'unknown', seconds: null, targetSeconds: 14_400 }
  expect(findLine('reporter', 'step.settled', 'check-target')).toMatchObject({ target: { forecast } })
  expect(readRestoreRun(readLastRun('reporter').lines)?.plan).toMatchObject({ forecast })
})

it('reads in the plan for the workers that the restore has deleted topics', async () => {
  const markers = { store: openStore('shards') } as LoadMarkerStore
  const [load] = await listShardedLoads(markers, CLUSTER_ID, NO_ABORT)
  expect((await readLoadPlan(markers, load!, NO_ABORT)).plan).toMatchObject({ of: 2, hasDeleted: true })
})

it('reads the reserved schema ids from the store, and from the journal', async () => {
  const reserved = { highestId: 6000, contexts: [':.team:'], unread: [] }
  expect(await readSchemaIdNotes(openStore('schema-ids'), NO_ABORT)).toEqual(reserved)
  // Other lines of the journal also have these ids.
  const lines = readLastRun('schema-ids').lines.filter(({ type }) => type === 'schema-ids.reserved')
  expect(lines).toMatchObject([{ highestId: 6000, contexts: [':.team:'] }])
  expect(readPastJumps({ runs: openRuns('schema-ids'), own: null })).toEqual(reserved)
})

it.each([
  ['reserving-replay', []],
  ['schema-ids', [expect.stringContaining('does not say how far the ids have jumped')]],
])('reads in %s whether a replay that is killed after its intent may have jumped', (name, unread) => {
  const { run, lines } = readLastRun(name)
  const state = createTestFolder('killed-replay')
  cpSync(join(folder, name, 'state'), state, { recursive: true })
  const journal = join(state, 'runs', run, 'journal.ndjson')
  const intent = lines.findIndex((line) => line.type === 'step.intent' && line.step === 'replay-schemas')
  const written = readFileSync(journal, 'utf8').split('\n')
  writeFileSync(journal, `${written.slice(0, intent + 1).join('\n')}\n`)
  expect(readPastJumps({ runs: createFileRunStore(state), own: null }).unread).toEqual(unread)
})

it('reads the offsets that a recovery has left for a group, and the run that took them', () => {
  const [setting, recovery] = readRuns('from-run')
  expect(setting?.started?.options).toMatchObject({ data: { fromRun: recovery?.run } })
  expect(readLeftOffsets(openRuns('from-run'), recovery!.run, 'billing')).toMatchObject({
    snapshot: { kind: 'run', offsets: [{ topic: 'orders', partition: 0, offset: 1n }] },
  })
})

it.each([
  ['proven-election', 'orders-1', { replicas: [2, 3, 1], isr: [2, 3, 1], highWatermark: 1 }],
  ['set-back', 'orders-0', { replicas: [1, 2], isr: [1], highWatermark: 20 }],
])('reads in the saved state of %s which replicas of %s were in sync', async (name, partition, saved) => {
  const period = { began: 0, now: Number.POSITIVE_INFINITY }
  const states = await readSurveysBeforeOutage(openStore(name), 'prod', period, NO_ABORT)
  expect(indexSavedReplicas(states).get(partition)).toMatchObject([saved])
})

it('reads that the elections had a proof', () => {
  expect(findLine('proven-election', 'step.settled', 'elect-unclean')).toMatchObject({
    target: { elections: Array(2).fill({ acknowledged: { atLeast: 0, atMost: 0 }, lacksProof: false }) },
  })
})

describe('the groups that a loss has left beyond a cut', () => {
  const CUT = { topic: 'orders', partition: 0, topicId: 'LTUBlIa3COpJQekgLDSH_Q', cut: 10n }
  const readFindings = () => listJournalledFindings(readRuns('set-back')[1]!)

  it('are in the journal of the recovery, with their evidence', () => {
    const proven = { ...CUT, isCertain: true, isUpperBound: false }
    expect(readFindings()).toMatchObject([
      { ...proven, group: 'audit', committed: 15n, leaderEpoch: -1 },
      { ...proven, group: 'billing', committed: 20n, leaderEpoch: 0 },
    ])
  })

  // A run that is killed before its step has settled has only the lines `change.confirmed`.
  it.each(['change.confirmed', 'step.settled'])('count as set back by the lines %s alone', (type) => {
    const { run, lines, started } = readLastRun('set-back')
    expect(started?.options).toMatchObject({ data: { afterLoss: { baselines: [] } } })
    const repairs = listPastRepairs({ run, lines: lines.filter((line) => line.type === type) })
    expect(readFindings().map(indexPastRepairs(repairs))).toMatchObject([
      { ...CUT, run, group: 'audit', before: 15n, offset: 10n },
      { ...CUT, run, group: 'billing', before: 20n, offset: 10n },
    ])
  })
})

it('reads which partition has started empty, what it has lost, and the backup with its records', () => {
  const start = { name: 'single-1', leaderEpoch: 1, before: [3], after: [2], backup: 'full_backup_20270105_075202' }
  expect(findLine('empty-start', 'step.settled', 'start-empty')).toMatchObject({
    target: { starts: [{ ...start, acknowledged: { atLeast: 3, atMost: null } }] },
  })
  expect(readLastRun('empty-start').finished?.verdict?.loss).toMatchObject({ kind: 'at-least', records: 3 })
})

it.each([
  ['empty-start', 'start-empty', 'unknown', 'accept an unknown loss'],
  ['proven-election', 'elect-unclean', '0', 'accept a possible loss'],
  ['shards', 'delete-topics', '2', 'delete 2 topics'],
])('reads in %s both answers that approve %s', (name, step, challenge, phrase) => {
  expect(findLine(name, 'gate.asked', step)).toMatchObject({ gate: { challenge, phrase } })
})

it('reads which routine result is a passed check', () => {
  const passed = readLastRun('ended-watch').lines.filter((line) => line.type === 'step.settled' && line.passed)
  expect(passed).toMatchObject([{ step: 'await-isr', routine: true }])
})

it('keeps the time and the loss of a run whose final watch was ended', () => {
  const run = readLastRun('ended-watch')
  expect(run.finished).toMatchObject({ exitCode: 6, rpoRecords: 0, verdict: { finalWatch: 'unfinished' } })
  expect(toRunListJson(run)).toMatchObject({
    result: expect.stringContaining('the watch was not finished'),
    rtoSeconds: 6.614,
  })
})

it("reads in a pair's record which copies a failback has only counted", async () => {
  const { state, ports } = openSimulation({ mode: 'kraft', ids: [1], combined: 1, topics: [] })
  appendRecord(state, '__kdr_pair', 0, 'a b', readFileSync(join(folder, 'pair/record.json'), 'utf8'))
  const side = { alias: 'a', cluster: 'east', ports } as Parameters<typeof readPairRecord>[0]
  const record = await readPairRecord(side, { alias: 'b' }, NO_ABORT)
  expect(record?.copiedBack.filter(({ isSkipped }) => isSkipped)).toEqual([
    { topic: 'busy', partition: 0, from: 0n, to: 100_001n, seed: 0n, isSkipped: true },
  ])
})
