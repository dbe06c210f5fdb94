// What kdr 0.6.0 wrote opens in this one, whole. The folder `store` comes from Kafka 4.3; 0.6.0 recorded the runs in
// `open` on its simulated cluster. With KDR_KILLS=all, each run is cut at every journal line and after every write.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { listVerifications } from '../../src/backup/read/verifications.ts'
import { listSavedSurveys, readSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { listAbandonAttempts } from '../../src/engine/abandonment.ts'
import { createDrillApprover } from '../../src/engine/approval.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { hasLoadModeConfigs } from '../../src/model/contents.ts'
import { formatFollowUp } from '../../src/model/verdict.ts'
import { seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import {
  APP_ACLS,
  composeTopicAbandon,
  listAcls,
  listTopics,
  openLoss,
  readNamedCopies,
} from '../simulated/abandon-topics-setup.ts'
import { composeRebuild, openLostCluster } from '../simulated/complete-loss-setup.ts'
import { openPair } from '../simulated/failover-setup.ts'
import { composeRun, openSimulation } from '../simulated/harness.ts'
import { composeRestore, dumpAllPartitions } from '../simulated/restore-setup.ts'
import type { Simulation } from '../simulated/simulation.ts'
import { readRecordedCuts } from './recorded-runs.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { testProtectedStore } from './samples.suite.ts'

const released = unpackReleasedSamples('0.6.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

describe('the store of kdr protect', () => {
  testProtectedStore(at, '2027-01-01T14:00:00Z', [7n], { passphrase: 'correct-horse' })

  it('has a verification and a saved state of the cluster', async () => {
    const store = openDirectoryStore({ path: at('store') })
    expect(await listVerifications(store, NO_ABORT)).toMatchObject([
      { backup: 'full_backup_20270101_130145661', outcome: 'intact' },
    ])
    const [survey] = await listSavedSurveys(store, NO_ABORT)
    expect(await readSavedSurvey(store, survey!.name, NO_ABORT)).toMatchObject({
      cluster: 'bar-sample',
      clusterId: '3nduJ-X2WWy26alhW2wMwA',
    })
  })
})

const RESUME = { approver: createDrillApprover(true), pace: { poll: seconds(2), heartbeat: seconds(60) } }

const expectOpenForClients = async ({ state, ports }: Simulation): Promise<void> => {
  const [billing] = await ports.backup.groupOffsets(['billing'], NO_ABORT)
  expect(billing?.offsets.map(({ offset }) => offset)).toEqual([55n, 56n, 57n])
  expect([...(state.security.acls?.values() ?? [])]).toEqual(APP_ACLS)
  expect([...state.topics.values()].filter(({ configs }) => hasLoadModeConfigs(configs))).toEqual([])
}

describe('a restore with --to-time, of a chain whose timestamps are not in order', () => {
  const { run, cuts, replay } = readRecordedCuts(at('open/restore-to-time'), [
    'step.intent load-data',
    'produceRaw in load-data',
    'step.intent commit-groups',
  ])

  it.each(cuts)('ends with the records that 0.6.0 restored, after line $lines ($name)', async (cut) => {
    const topics = [{ name: '__consumer_offsets', partitions: 1 }]
    const target = openSimulation({ seed: 2, mode: 'kraft', topics, rights: { acls: APP_ACLS } })
    const backups = createMemoryStore()
    // The backup and the time are known from the journal alone.
    const deps = composeRestore(target, backups, {}).deps as RunDeps<unknown>
    const store = await replay({ deps, clusters: [target.state], backups }, cut)

    const result = await executeRun({ ...deps, ...RESUME, store }, run)

    expect(result.exit, result.why).toBe('ok')
    const records = JSON.parse(readFileSync(at('open/restore-to-time/records.json'), 'utf8'))
    expect(await dumpAllPartitions(target)).toEqual(records)
    await expectOpenForClients(target)
  })
})

describe('a rebuild with applications, a fence and --first', () => {
  const { run, cuts, replay } = readRecordedCuts(at('open/rebuild'), [
    'deploy in apply-deployment',
    'produceRaw in first-load-data[1]',
    'produceRaw in load-data',
    'step.intent start-applications',
  ])

  it.each(cuts)('ends with every record and running applications, after line $lines ($name)', async (cut) => {
    const loss = await openLostCluster({ mode: 'kraft', rights: { acls: APP_ACLS } })
    const { simulation } = loss
    const deps = composeRebuild(loss).deps as RunDeps<unknown>
    const store = await replay({ deps, clusters: [simulation.state], backups: loss.store }, cut)

    const result = await executeRun({ ...deps, ...RESUME, store }, run)

    expect(result, result.why).toMatchObject({ exit: 'ok', outcome: 'recovered' })
    for (const [name, [, ...records]] of Object.entries(await dumpAllPartitions(simulation))) {
      // The application writes this one when the recovery starts it.
      const restored = records.filter((record) => !record.includes('first of shop'))
      expect(restored, name).toEqual(loss.before[name]?.slice(1))
    }
    await expectOpenForClients(simulation)
    expect(simulation.state.applications).toMatchObject([
      { name: 'billing', replicas: 1 },
      { name: 'shop', replicas: 3 },
    ])
  })
})

describe('a failover', () => {
  const { run, cuts, replay } = readRecordedCuts(at('open/failover'), [
    'hold in stop-mirror',
    'commitOffsets in set-groups',
    'append in switch-active',
  ])

  it.each(cuts)('moves the clients, which skip no mirrored record, after line $lines ($name)', async (cut) => {
    const pair = await (await openPair()).losePrimary()
    const mirrored = new Set(pair.listValues('b', 'orders'))
    const stranded = pair.acknowledged.orders.filter((value) => !mirrored.has(value))
    const deps = pair.compose('failover').deps as RunDeps<unknown>
    const store = await replay({ deps, clusters: [pair.a, pair.b], backups: pair.backups }, cut)

    const result = await executeRun({ ...deps, store }, run)

    expect(result, result.why).toMatchObject({ exit: 'ok', outcome: 'recovered' })
    expect(await pair.judgeWrites('failover')).toMatchObject({ active: 'west', clusters: { west: 'open' } })
    expect(pair.forward.service?.replicas).toBe(0)
    expect(await pair.audit()).toMatchObject({
      lost: stranded,
      duplicated: 0,
      skipped: { billing: [], audit: stranded },
      reread: { audit: 0 },
    })
  })
})

describe('an abandon that deletes the topics of a rebuild, to which a client has written', () => {
  const { run, cuts, replay } = readRecordedCuts(at('open/abandon'), [
    'step.intent abandon-save-topics',
    'deleteTopics in abandon-delete-topics',
    'step.intent abandon-close-run',
  ])

  it.each(cuts)("saves the client's record, and lets a new rebuild succeed, after line $lines ($name)", async (cut) => {
    const loss = await openLoss(true)
    const { simulation } = loss
    const incident = { deps: composeRun(simulation).deps as RunDeps<unknown>, clusters: [simulation.state] }
    const store = await replay({ ...incident, backups: loss.store }, cut)
    const abandoned = listAbandonAttempts(store)[0]!.options.run
    const { deps } = await composeTopicAbandon({ ...loss, simulation: { ...simulation, store } }, abandoned, {})

    const result = await executeRun(deps, run)

    expect(result, result.why).toMatchObject({ exit: 'ok', outcome: 'abandoned' })
    expect(listTopics(loss)).toEqual([])
    const toDo = (result.verdict.followUps ?? []).map((each) => formatFollowUp(each)).join('\n')
    expect(await readNamedCopies(loss, toDo, 'people')).toContain('live-0')
    await expect(loss.run({ store, resume: abandoned })).rejects.toMatchObject({ code: 'run-abandoned' })
    const rebuilt = await loss.run({ store })
    expect(rebuilt.exit, rebuilt.why).toBe('ok')
    await loss.expectAllRecords()
    expect(listAcls(loss)).toEqual(APP_ACLS)
  })
})
