// The stored fields that 0.8.0 added, from one real broker with its own controller, from simulated runs, and from a
// drill in Docker. The journal of that drill has another path for Docker's socket, and so new hashes.
//
// - small-loss: a log lost its last 3 records between two backups.
// - quiet: kdr protect watched a cluster without writes, which was then lost and rebuilt.
// - to-time: a restore with --to-time left the last records of its backup behind.
// - unsearched: a restore of the oldest backup could not search the store for newer ones.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { getRestoredUntil } from '../../src/backup/history/notes.ts'
import { readStoreInventory } from '../../src/backup/prune/inventory.ts'
import { findLossHolds } from '../../src/backup/prune/lost-records.ts'
import { findRestorableMoment } from '../../src/backup/read/restorable-moment.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import { resolveObjectives } from '../../src/config/objectives.ts'
import { parseConfig } from '../../src/config/parse.ts'
import { readRunSummary } from '../../src/report/history.ts'
import { minutes } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const { folder, remove } = unpackReleasedSamples('0.8.0-new-formats')
afterAll(remove)
const openStore = (name: string) => openDirectoryStore({ path: join(folder, name) })
const readRun = (run: string) => readRunSummary(createFileRunStore(join(folder, 'state')), run)

it.each([
  ['small-loss', 'full_backup_20270102_182936'],
  ['to-time', 'full_backup_20270102_183204'],
])('holds the chain with the missing records of %s, and sees no reset', async (name, backup) => {
  const store = openStore(name)
  const { backups } = await readStoreInventory(store, NO_ABORT)
  expect(await findLossHolds(store, backups, NO_ABORT)).toMatchObject([{ backup, isOpenReset: false }])
})

it('holds the newer backup that a restore could not search for', async () => {
  const store = openStore('unsearched')
  const { backups } = await readStoreInventory(store, NO_ABORT)
  expect(await findLossHolds(store, backups, NO_ABORT)).toMatchObject([
    { backup: 'full_backup_20270103_012201', why: expect.stringContaining('may have newer records') },
  ])
})

it('reads the topic settings that the plan of a restore does not know', () => {
  const check = readRun('20270103-012203-restore-backup-f9c0c7').lines.find(
    (line) => line.type === 'step.settled' && line.step === 'check-target',
  )
  expect(check).toMatchObject({ target: { topics: [{ topic: 'orders', unknownConfigs: { 'x.new': '1' } }, {}, {}] } })
})

it('reads which stopped nodes have no time of their failure', () => {
  const { broken, lines } = readRun('20270103-024117-complete-loss-1471dc')
  expect(broken).toBeNull()
  expect(lines.find(({ type }) => type === 'cluster.sampled')).toMatchObject({
    untimed: expect.arrayContaining(['every-docker-controller-1', 'every-docker-kafka-1']),
  })
})

it('reads how many records a topic has lost', async () => {
  const [note] = await readAllNotes(openStore('small-loss'), NO_ABORT)
  expect(note?.truncation?.topics).toMatchObject([{ name: 'orders', records: { had: 1003, gone: 3 } }])
})

it('reads the moment at which the restored records end', async () => {
  const notes = await readAllNotes(openStore('to-time'), NO_ABORT)
  expect(notes.map(getRestoredUntil)).toEqual([Date.parse('2027-01-02T18:32:00Z')])
})

it('reads when the backup of a quiet cluster last had everything', async () => {
  const restorableAt = Date.parse('2027-01-02T18:31:01.549Z')
  expect(await findRestorableMoment(openStore('quiet'), 'full_backup_20270102_183001990', NO_ABORT)).toBe(restorableAt)
  expect(readRun('20270102-183128-complete-loss-41162a').started?.options).toMatchObject({ rebuild: { restorableAt } })
})

it.each([
  ['20270102-183128-complete-loss-41162a', { failedAt: null, seconds: 26.204, isLowerBound: true }],
  [
    '20270102-183250-single-broker-15fc1f',
    { failedAt: '2027-01-02T18:32:49.984Z', seconds: 12.247, isLowerBound: false },
  ],
])("reads the incident's time of run %s", (run, incidentTime) => {
  expect(readRun(run)).toMatchObject({ broken: null, finished: { verdict: { incidentTime } } })
})

it('reads targets that are written as in a runbook', () => {
  const { clusters } = parseConfig(readFileSync(join(folder, 'kdr.yaml'), 'utf8'), 'kdr.yaml', () => {})
  expect(resolveObjectives(clusters?.['prod']?.objectives)).toMatchObject({
    'multi-broker': { rpoWindow: minutes(5) },
    zookeeper: { rto: minutes(90) },
  })
})
