// The notes and journal fields that 0.9.0 added. Its command line wrote them on simulated KRaft clusters, as the user
// operator@laptop. Each case has its backups in `store`, and its runs in `state`.
//
// - copied: a restore with --topic-prefix made a copy of a topic, which was backed up and then deleted.
// - rolled-back: three logs lost their last record, and a topic vanished. Only one log got a new leader epoch.
// - disks-back: a log lost its end, and had it again at the next backup.
// - purged: kdr recover topic --restore-purged took records from two chains.
// - noted-later: the note of a restore was removed, so the next backup, of one topic, wrote another.
// - schema-ids: a restore skipped schema ids, and was repeated for the topic of the registry.
// - elections: unclean elections cut five logs, among them that of the registry.
// - stalled-disk: a broker hung on its disk, also after its restart.
// - registry: a stopped Schema Registry was started.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { chooseLatest } from '../../src/backup/choose/latest.ts'
import { judgeNotedLoss } from '../../src/backup/history/noted-losses.ts'
import { findOmittedTopics } from '../../src/backup/open/omissions.ts'
import { readStoreInventory } from '../../src/backup/prune/inventory.ts'
import { findLossHolds } from '../../src/backup/prune/lost-records.ts'
import { readRestoreRun } from '../../src/backup/restore/restore-run.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import { listRunSummaries } from '../../src/report/history.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const { folder, remove } = unpackReleasedSamples('0.9.0-new-formats')
afterAll(remove)
const openStore = (name: string) => openDirectoryStore({ path: join(folder, name, 'store') })
const readNotes = (name: string) => readAllNotes(openStore(name), NO_ABORT)
/** Newest first. */
const readRuns = (name: string) => listRunSummaries(createFileRunStore(join(folder, name, 'state')))
const findLine = (name: string, type: string, step?: string) =>
  readRuns(name)[0]?.lines.find((line) => line.type === type && (!step || ('step' in line && line.step === step)))

it.each(['copied', 'rolled-back', 'disks-back', 'purged', 'noted-later', 'schema-ids'])(
  'reads every field of the notes of %s',
  async (name) => {
    const notes = join(folder, name, 'store/resets')
    const written = readdirSync(notes).map((file) => JSON.parse(readFileSync(join(notes, file), 'utf8')))
    expect(await readNotes(name)).toMatchObject(written.map(({ checksum: _, ...note }) => note))
  },
)

it('reads all journals whole', () => {
  const runs = readdirSync(folder)
    .filter((name) => existsSync(join(folder, name, 'state')))
    .flatMap(readRuns)
  expect(runs).toMatchObject(Array(8).fill({ broken: null, torn: false, state: 'finished' }))
})

it('does not count the deleted copy as a lost topic', async () => {
  const store = openStore('copied')
  const latest = await chooseLatest(store, { identify: async () => null }, NO_ABORT)
  expect((await findOmittedTopics({ store, keyring: null }, latest, { topics: [] }, NO_ABORT)).lacks).toEqual([])
})

it.each([
  ['rolled-back', ['full_backup_20270104_042034']],
  ['purged', ['full_backup_20270104_042037', 'full_backup_20270104_042046']],
  ['noted-later', ['full_backup_20270104_042043']],
])('holds the only backups of the records of %s', async (name, held) => {
  const store = openStore(name)
  const { backups } = await readStoreInventory(store, NO_ABORT)
  expect((await findLossHolds(store, backups, NO_ABORT)).map(({ backup }) => backup).sort()).toEqual(held)
})

it('reads when a restore had ended whose note was written later', async () => {
  expect(await readNotes('noted-later')).toMatchObject([{ restoredAt: Date.parse('2027-01-04T04:20:46.634Z') }])
})

it('reads which losses have an unknown size, and which topic is suspected', async () => {
  const [note] = await readNotes('rolled-back')
  expect(note?.truncation).toMatchObject({
    topics: [{ atLeast: 1, differs: true }, { atLeast: 1 }, { isExact: true }],
    suspected: ['young'],
  })
})

it('takes the loss for over once a backup has seen the records again', async () => {
  const notes = await readNotes('disks-back')
  expect(judgeNotedLoss(notes.find(({ kind }) => kind === 'truncated')!, notes)).toBe('restored')
})

it('reads the highest schema id of a restore, and the placeholder that its repetition found', () => {
  const [repeated, first] = readRuns('schema-ids').map(({ lines }) => readRestoreRun(lines))
  expect(first?.schemaIds).toEqual({ topic: '_schemas', highestId: 1 })
  expect(repeated?.plan?.partitions).toMatchObject([{ placeholders: 1 }])
})

it.each([
  ['copied', 'step.intent', 'note-copies', { topics: [{ name: 'trial.orders', original: { name: 'orders' } }] }],
  ['purged', 'step.settled', 'report-recovery', { purged: { records: 3, expiring: 0, missing: [] } }],
  ['elections', 'step.settled', 'plan-starts', { withdrawn: [], moved: [] }],
  ['elections', 'step.intent', 'elect-unclean', { elections: Array(5).fill({ partition: 0 }), postponed: [] }],
  ['elections', 'step.settled', 'note-kept-schema-ids', { ids: { topic: '_schemas', highestId: 1 } }],
  ['stalled-disk', 'step.settled', 'check-status', { broker: 2, wasSilent: true }],
  ['registry', 'step.settled', 'prove-loss', { highestLostId: 0 }],
])('reads in %s the target of %s %s', (name, type, step, target) => {
  expect(findLine(name, type, step)).toMatchObject({ target })
})

it('reads --restore-purged, the loss of each partition in a question, and the nodes that were down', () => {
  expect(readRuns('purged')[0]?.started?.options).toMatchObject({ data: { restorePurged: true } })
  expect(findLine('elections', 'gate.asked', 'elect-unclean')).toMatchObject({
    gate: { details: Array(5).fill({ text: expect.stringContaining('lost their disks') }) },
  })
  expect(findLine('stalled-disk', 'cluster.sampled')).toMatchObject({
    down: [{ member: 'kafka2', hasProcess: true, since: '2027-01-04T03:21:01.501Z' }],
  })
})
