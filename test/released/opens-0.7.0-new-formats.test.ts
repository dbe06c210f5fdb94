// The stored formats that 0.7.0 added, from one real broker with its own controller. After three backups, the first with
// --topic, the broker came back on an empty disk, and the operator accepted that. A restore with --to-time followed. Then
// the broker was killed while kdr protect ran.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { readLastSeen } from '../../src/backup/history/last-seen.ts'
import { judgeNotedLoss } from '../../src/backup/history/noted-losses.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import { resolveObjectives } from '../../src/config/objectives.ts'
import { parseConfig } from '../../src/config/parse.ts'
import { listLocalRestoreRecords, listMeasuredLoads } from '../../src/report/restore-records.ts'
import { hours, minutes } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const { folder, remove } = unpackReleasedSamples('0.7.0-new-formats')
afterAll(remove)
const store = openDirectoryStore({ path: join(folder, 'store') })

it('reads which topics have shrunk, and that the operator has accepted it', async () => {
  const notes = await readAllNotes(store, NO_ABORT)
  const loss = notes.find(({ kind }) => kind === 'truncated')!
  expect(loss.truncation).toMatchObject({
    backup: 'full_backup_20270102_031123',
    topics: [
      { name: 'orders', lost: 1010 },
      { name: 'payments', lost: 100 },
    ],
  })
  expect([judgeNotedLoss(loss, [loss]), judgeNotedLoss(loss, notes)]).toEqual(['open', 'accepted'])
})

it('reads which topics a backup with --topic has left out', async () => {
  const notes = await readAllNotes(store, NO_ABORT)
  expect(notes.filter(({ kind }) => kind === 'seen')).toMatchObject([{ topics: [{ name: 'payments' }] }])
})

it('takes the saved finding of a stopped broker for no sign of life', async () => {
  const { at, addresses } = await readLastSeen(store, { id: 'kV7EaNWjkV2alJAz7_rXrA', name: 'prod' }, NO_ABORT)
  expect(at).toBeGreaterThan(Date.parse('2027-01-02T03:11:23Z'))
  expect(at).toBeLessThan(Date.parse('2027-01-02T03:12:15.732Z'))
  expect(addresses).toHaveLength(1)
})

it("reads the weight of a restore's batches from its journal", () => {
  const records = listLocalRestoreRecords(createFileRunStore(join(folder, 'state')), '/tmp/kdr-sample/store')
  expect(listMeasuredLoads(records)).toMatchObject([{ weight: 6.4 }])
})

it("reads a cluster's own targets", () => {
  const { clusters } = parseConfig(readFileSync(join(folder, 'kdr.yaml'), 'utf8'), 'kdr.yaml', () => {})
  expect(resolveObjectives(clusters?.['prod']?.objectives)['complete-loss']).toEqual({
    rto: hours(2),
    rpoWindow: minutes(30),
  })
})
