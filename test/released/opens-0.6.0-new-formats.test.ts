// The stored formats that 0.6.0 added, from one real broker in Docker. Its rebuild was stopped, abandoned and repeated.
// After a trial restore in shards, it came back empty, and the operator accepted that. The pauses of that load were
// added with `markLoadPaused`.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as v from 'valibot'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { hasOpenNote, readRestoreNotes, selectClusterNotes } from '../../src/backup/history/notes.ts'
import { readRestoreRun } from '../../src/backup/restore/restore-run.ts'
import { type LoadMarkerStore, listShardedLoads, readLoadPlan } from '../../src/backup/restore/shard-markers.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import { readSavedLocation, sightingSchema } from '../../src/backup/store/saved-location.ts'
import { listSavedSurveys, readSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { listStoredBackupDrills } from '../../src/drill/backup/report.ts'
import { readTemporaryChanges } from '../../src/engine/left-changes/journal.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { readRunLocation } from '../../src/model/location.ts'
import { resolveBackupName } from '../../src/operations/backup-names.ts'
import { readRunSummary } from '../../src/report/history.ts'
import { minutes } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { openSimulation } from '../simulated/harness.ts'
import { composeRestore, dumpPartition } from '../simulated/restore-setup.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { fillStore } from './samples.suite.ts'

const CLUSTER_ID = 'q1Sh-9_ISia_zwGINzRvyQ'
const STOPPED_RUN = '20261231-213140-complete-loss-7f8b43'
const ABANDONING_RUN = '20261231-213257-abandon-18ae9e'
const FINISHED_RUN = '20261231-213321-complete-loss-2ea120'
const RESTORED_TOPIC = { name: 'orders', id: 'SlalzEPmSX2yFDA7dSGVVg' }

const released = unpackReleasedSamples('0.6.0-new-formats')
afterAll(released.remove)
const store = openDirectoryStore({ path: join(released.folder, 'store') })
const readRun = (run: string) => readRunSummary(createFileRunStore(join(released.folder, 'state')), run)

it('knows that a rebuild was abandoned, and what it had left', () => {
  const { abandoned, broken, lines } = readRun(STOPPED_RUN)
  expect([broken, abandoned]).toMatchObject([null, { by: ABANDONING_RUN, isFinished: true, topics: 'delete' }])
  const left = readTemporaryChanges(lines).map(({ kind }) => kind)
  expect(left.sort()).toEqual(['fence', 'loading-topics', 'stopped-applications'])
})

it('restores the copy that the abandon has saved, and does not take it for the latest backup', async () => {
  expect(await resolveBackupName(store, 'latest', NO_ABORT)).toBe('full_backup_20261231_213135')
  const target = openSimulation({ mode: 'kraft', topics: [], begins: Date.parse('2026-12-31T22:00:00Z') })
  const copies = fillStore(createMemoryStore(), join(released.folder, 'store'))

  const result = await executeRun(composeRestore(target, copies, { name: 'full_backup_20261231_213308' }).deps)

  expect(result.exit, result.why).toBe('ok')
  const [, ...records] = await dumpPartition(target, 'orders', 0)
  expect([records.length, records.at(-1)]).toEqual([513, expect.stringContaining('kept')])
})

it('finds the id of a restored topic in the journal and in the note of the restore', async () => {
  expect(readRestoreRun(readRun(FINISHED_RUN).lines)?.topics.get('orders')).toMatchObject(RESTORED_TOPIC)
  expect(await readRestoreNotes(store, { clusterId: CLUSTER_ID, topics: [RESTORED_TOPIC] }, NO_ABORT)).toMatchObject([
    { by: FINISHED_RUN, topics: [{ ...RESTORED_TOPIC, end: 2000 }], restore: { pending: [] } },
  ])
})

it('takes a noticed reset for settled once it is accepted', async () => {
  const notes = selectClusterNotes(await readAllNotes(store, NO_ABORT), { clusterId: CLUSTER_ID, topics: [] })
  expect([hasOpenNote(notes.filter(({ kind }) => kind !== 'accepted')), hasOpenNote(notes)]).toEqual([true, false])
})

it('reads where the cluster ran from the store, the state folder and a journal', async () => {
  const location = { context: null, engine: 'unix:///tmp/kdr-sample/docker.sock', project: 'shop' }
  const lastSeen = JSON.parse(readFileSync(join(released.folder, 'state/last-seen/prod'), 'utf8'))
  expect(await readSavedLocation(store, CLUSTER_ID, NO_ABORT)).toMatchObject({ location })
  expect(v.parse(sightingSchema, lastSeen)).toMatchObject({ location })
  expect(readRunLocation(readRun(FINISHED_RUN).started!)).toMatchObject(location)
})

it('reads from the saved states that a group had no members', async () => {
  const saved = await listSavedSurveys(store, NO_ABORT)
  const surveys = await Promise.all(saved.map(({ name }) => readSavedSurvey(store, name, NO_ABORT)))
  const billing = { group: 'billing', hasMembers: false }
  expect(surveys.flatMap(({ groups }) => groups)).toMatchObject([billing, billing])
})

it('reads the pause and the stall timeout of a load in shards', async () => {
  const markers = { store } as LoadMarkerStore
  const [load] = await listShardedLoads(markers, CLUSTER_ID, NO_ABORT)
  expect(load?.pause).toEqual({ number: 2, isOn: true })
  expect((await readLoadPlan(markers, load!, NO_ABORT)).plan).toMatchObject({ of: 2, stallTimeout: minutes(5) })
})

it("finds a failed drill that did not learn the cluster's id", async () => {
  expect(await listStoredBackupDrills(store, { cluster: 'prod', clusterId: CLUSTER_ID }, NO_ABORT)).toMatchObject([
    { at: Date.parse('2026-12-31T21:31:21Z'), hasAllTopics: true, hasPassed: false },
  ])
})
