// The stored format that 0.5.0 added: the results of three drills that restored the backup of a real cluster.
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { listStoredBackupDrills } from '../../src/drill/backup/report.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const released = unpackReleasedSamples('0.5.0-new-formats')
afterAll(released.remove)

it('reads the time, scope and outcome of the backup drills that kdr 0.5.0 saved', async () => {
  const store = openDirectoryStore({ path: join(released.folder, 'store') })
  const drills = await listStoredBackupDrills(store, { cluster: 'prod', clusterId: 'jn5exak496R2PI3QEDmn1w' }, NO_ABORT)
  expect(drills.toSorted((a, b) => a.at - b.at)).toMatchObject([
    { at: Date.parse('2026-12-31T00:24:08Z'), hasAllTopics: false, hasPassed: true },
    { at: Date.parse('2026-12-31T00:25:26Z'), hasAllTopics: true, hasPassed: true },
    { at: Date.parse('2026-12-31T00:28:12Z'), hasAllTopics: true, hasPassed: false },
  ])
})
