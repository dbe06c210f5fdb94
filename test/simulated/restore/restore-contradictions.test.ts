// A backup whose parts contradict each other is refused, or what it leaves out is named: never a part of it restored as
// all.
import { expect, it } from 'vitest'
import type { BackupMetadata } from '../../../src/backup/format/manifest.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { buildRestoreRunbook } from '../../../src/scenarios/restore/runbook.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, findRestoreReport, openSourceCluster } from '../restore-setup.ts'

type Change = (metadata: BackupMetadata) => BackupMetadata

const restored = async (change: Change) => {
  const store = createMemoryStore()
  const backup = await backUpSimulation(await openSourceCluster(), store)
  const { deps, events } = composeRestore(openSimulation({ topics: [], groups: [] }), store, { name: backup })
  const scenario = buildRestoreRunbook({
    open: async (name) => {
      const archive = await openArchive(store, name, null, NO_ABORT)
      return {
        archives: [{ ...archive, metadata: async (until) => change(await archive.metadata(until)) }],
        lossy: null,
      }
    },
  })
  const { exit, why } = await executeRun({ ...deps, scenario })
  return { exit, why, report: findRestoreReport(events) }
}

const withTopics =
  (change: (topics: BackupMetadata['topics']) => BackupMetadata['topics']): Change =>
  (metadata) => ({ ...metadata, topics: change(metadata.topics) })

it('restores a backup whose metadata agrees with its manifest', async () => {
  expect(await restored((metadata) => metadata)).toMatchObject({
    exit: 'ok',
    report: { records: 350, notRestored: [] },
  })
})

it.each([
  ['a missing topic', withTopics((topics) => topics.filter(({ name }) => name !== 'orders')), 'it lacks orders'],
  [
    'fewer partitions',
    withTopics((topics) => topics.map((topic) => (topic.name === 'orders' ? { ...topic, partitions: 1 } : topic))),
    'orders should have 1 partitions',
  ],
  [
    'another topic id',
    withTopics((topics) => topics.map((topic) => ({ ...topic, id: 'another' }))),
    'has the id another',
  ],
])('refuses a backup as corrupt if its metadata contradicts its manifest with %s', async (_, change, why) => {
  expect(await restored(change)).toMatchObject({
    exit: 'corrupt',
    why: expect.stringContaining(why),
    report: undefined,
  })
})

it("names a group that the manifest has but the backup's metadata lacks", async () => {
  const { report } = await restored((metadata) => ({ ...metadata, groups: [] }))
  expect(report).toMatchObject({ status: 'incomplete', notRestored: [{ what: 'group billing' }] })
})
