// Which cluster id the store has for a configured cluster of which no server runs.
import { expect, it } from 'vitest'
import { findStoredClusterId } from '../../../src/backup/choose/stored-cluster-id.ts'
import { writeSavedName } from '../../../src/backup/store/saved-names.ts'
import { manifestToSavedSurvey, writeSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeEmptyManifest, writeSampleArchive } from '../../helpers/sample-archive.ts'

const ADDRESS = 'kafka-0.kafka:9092'
const nameBackup = (day: number) => `full_backup_202611${day}_031500`
const toDate = (day: number) => `2026-11-${day}T03:15:00.000Z`

const openStore = () => {
  const store = createMemoryStore()
  const criteria = { name: null, toTime: null, endpoints: [ADDRESS], answering: null, now: 0, command: String }
  return {
    find: () => findStoredClusterId({ store, criteria, opener: null, signal: NO_ABORT }, 'prod'),
    name: (clusterId: string, name: string) => writeSavedName(store, { clusterId, name }, NO_ABORT),
    backUp: (id: string, day: number, brokers = ADDRESS) =>
      writeSampleArchive({
        ...{ store, name: nameBackup(day), date: toDate(day), chain: { id: `c${day}`, sequence: 0, parent: null } },
        change: (manifest) => ({ ...manifest, cluster_id: id, kafka_brokers: brokers }),
      }),
    saveState: (id: string | null, day: number, cluster = 'prod') => {
      const manifest = makeEmptyManifest('', { id: '', sequence: 0, parent: null })
      const survey = manifestToSavedSurvey({ ...manifest, cluster_id: id, backup_date: toDate(day) }, cluster)
      return writeSavedSurvey(store, survey, NO_ABORT)
    },
  }
}

it('is that of the newest backup with its addresses, and names that backup only if a rebuild could not choose', async () => {
  const { find, backUp, saveState } = openStore()
  await backUp('elsewhere', 25, 'other:9092')
  await saveState('elsewhere', 26, 'staging')
  expect(await find()).toBeNull()
  await backUp('first', 20)
  expect(await find()).toMatchObject({ id: 'first', source: nameBackup(20), backup: 'latest' })
  await backUp('second', 21)
  expect(await find()).toMatchObject({ id: 'second', at: Date.parse(toDate(21)), backup: nameBackup(21) })
})

it('is that of a newer saved state, unless that has none', async () => {
  const { find, backUp, saveState } = openStore()
  await backUp('first', 20)
  await saveState('second', 21)
  await saveState(null, 22)
  expect(await find()).toMatchObject({ id: 'second', backup: null })
})

it('is not that of another configured cluster with the same addresses', async () => {
  const { find, backUp, name } = openStore()
  await Promise.all([backUp('ours', 20), name('ours', 'prod'), backUp('theirs', 21), name('theirs', 'staging')])
  expect(await find()).toMatchObject({ id: 'ours', backup: nameBackup(20) })
})
