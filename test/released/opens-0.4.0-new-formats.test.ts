// The stored formats that 0.4.0 added, from a backup on Docker and from a complete loss.
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { readSavedNodes } from '../../src/backup/store/saved-nodes.ts'
import { listStoredRestoreRecords } from '../../src/report/restore-records.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const released = unpackReleasedSamples('0.4.0-new-formats')
afterAll(released.remove)
const store = openDirectoryStore({ path: join(released.folder, 'store') })

it('reads the container roles that 0.4.0 saved', async () => {
  expect(await readSavedNodes(store, 'dp-10849', NO_ABORT)).toMatchObject([
    { name: 'dp-10849-kafka-1', roles: ['broker', 'controller'], settings: { KAFKA_LOG_DIRS: '/var/lib/kafka/data' } },
  ])
})

it('reads the throughput of a restore by kdr 0.4.0, and the topic whose retention that restore left switched off', async () => {
  expect(await listStoredRestoreRecords(store, NO_ABORT)).toMatchObject([
    { load: { bytes: 38_670, seconds: 0.33, workers: 1 }, heldRetention: { topicIds: ['EL0_LfR7S1-0iSnjfCD0Lw'] } },
  ])
})
