// Losses counted on whole clusters: after an unclean election, after a deletion, and after a restore.
import { describe, expect, it } from 'vitest'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { manifestToSavedSurvey, parseSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { AssessBaseline } from '../../../src/judgement/loss/partition.ts'
import type { SavedSurvey } from '../../../src/model/saved-survey.ts'
import { createBaselineCapture } from '../../../src/operations/saved-survey.ts'
import { listRunSummaries } from '../../../src/report/history.ts'
import {
  findLatestRecoveryRuns,
  listRecordedRecoveries,
  listRestoredTopics,
} from '../../../src/scenarios/shared/loss-baseline.ts'
import { assessLosses } from '../../../src/steps/checks/assess-loss.ts'
import { takeSavedSurvey } from '../../../src/survey/saved-survey.ts'
import { seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, openSourceCluster, produceSampleRecords } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const saved = ({ ports }: Simulation): Promise<SavedSurvey> =>
  takeSavedSurvey(ports, { cluster: 'simulated', timeout: seconds(60) }, NO_ABORT)

const assessed = async (
  simulation: Simulation,
  survey: SavedSurvey,
  kind: AssessBaseline['kind'] = 'survey',
  withJournals = true,
) =>
  assessLosses(
    simulation.ports.kafka,
    {
      against: { kind, name: 'a', survey },
      now: await saved(simulation),
      restored: withJournals ? listRestoredTopics(listRunSummaries(simulation.store)) : [],
    },
    NO_ABORT,
  )

const lostIn = ({ partitions }: Awaited<ReturnType<typeof assessed>>) =>
  Object.fromEntries(
    partitions
      .filter(({ lost }) => lost !== 0)
      .map(({ topic, partition, state, lost }) => [`${topic}-${partition}`, `${state} ${lost}`]),
  )

describe('kdr assess', () => {
  it('reports no loss on an intact cluster, and names a group whose offset is beyond the log end offset', async () => {
    const cluster = await openSourceCluster()
    const before = await saved(cluster)
    expect(before.missing).toEqual([])
    await produceSampleRecords(cluster, 'orders', 0, 100, 5, 5)
    await cluster.write.restore.commitOffsets(
      'ahead',
      [{ topic: 'orders', partition: 1, offset: 500n, leaderEpoch: -1, metadata: null }],
      NO_ABORT,
    )
    const found = await assessed(cluster, before)
    expect(found.records).toEqual({ lost: 0, sure: true })
    // The log has the offsets 40 to 119. No cut is known, so only its start is sure to skip nothing.
    expect(found.groups).toMatchObject([
      { group: 'ahead', topic: 'orders', partition: 1, offset: 500n, state: 'beyond-end', next: 40n },
    ])
  })

  it('counts exactly the records that a deleted topic had', async () => {
    const cluster = await openSourceCluster()
    const before = await saved(cluster)
    await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
    const found = await assessed(cluster, before)
    // 100, 120 without the 40 that were deleted before, and 140.
    expect(lostIn(found)).toEqual({ 'orders-0': 'missing 100', 'orders-1': 'missing 80', 'orders-2': 'missing 140' })
    expect(found.records).toEqual({ lost: 320, sure: true })
  })

  it('counts the lost records exactly from a saved cluster state, but reports only a time window if it has only the backup', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    await produceSampleRecords(first, 'orders', 0, 100, 30, 10)
    await produceSampleRecords(first, 'orders', 1, 120, 7, 7)
    const before = await saved(first)
    const second = openSimulation({ topics: [] })
    expect((await executeRun(composeRestore(second, store, { name }).deps)).exit).toBe('ok')
    // Producers are back, and have written past what is lost.
    await produceSampleRecords(second, 'orders', 0, 9000, 50, 10)
    const against = await assessed(second, before)
    expect(lostIn(against)).toEqual({ 'orders-0': 'recreated 30', 'orders-1': 'recreated 7' })
    expect(against.records).toEqual({ lost: 37, sure: true })
    const backup = manifestToSavedSurvey((await openArchive(store, name, null, NO_ABORT)).manifest, 'simulated')
    const alone = await assessed(second, backup, 'backup')
    expect(alone.records).toEqual({ lost: null, sure: false })
    expect(alone.window?.from).toBe(backup.takenAt)
  })

  it('estimates the same loss on a machine that has no journal of the restore, and marks it as an estimate', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    await produceSampleRecords(first, 'orders', 0, 100, 30, 10)
    const before = await saved(first)
    const second = openSimulation({ topics: [] })
    expect((await executeRun(composeRestore(second, store, { name, offsets: 'mapped' }).deps)).exit).toBe('ok')
    const found = await assessed(second, before, 'survey', false)
    expect(found.partitions.find(({ topic, partition }) => topic === 'orders' && partition === 0)).toMatchObject({
      state: 'recreated',
      lost: 30,
      sure: false,
    })
  })

  it('finds the cluster state that a recovery saved before its first change', async () => {
    const cluster = openSimulation()
    await cluster.faults.inject('kill-broker', {}, NO_ABORT)
    await cluster.clock.sleep(seconds(30), NO_ABORT)
    const { deps, events } = composeRun(cluster, {
      baseline: createBaselineCapture({ name: 'simulated', ports: cluster.ports }),
    })
    const { run } = await executeRun(deps)
    const kept = events.findIndex((event) => event.type === 'evidence.kept' && event.file.endsWith('saved-survey.json'))
    expect(kept).toBeGreaterThan(0)
    expect(kept).toBeLessThan(events.findIndex(({ type }) => type === 'step.intent'))
    expect(
      findLatestRecoveryRuns(listRecordedRecoveries(listRunSummaries(cluster.store), 'simulated'), cluster.clock.now()),
    ).toMatchObject([{ run, verified: true, lost: 0 }])
    expect(
      findLatestRecoveryRuns(listRecordedRecoveries(listRunSummaries(cluster.store), 'other'), cluster.clock.now()),
    ).toEqual([])
  })

  it('reads a saved cluster state back unchanged', async () => {
    const { serializeSavedSurvey } = await import('../../../src/model/saved-survey.ts')
    const survey = await saved(await openSourceCluster())
    expect(parseSavedSurvey(serializeSavedSurvey(survey), 'x')).toEqual(survey)
  })
})
