// What a complete loss costs in time and disk space, and the retention that it leaves off.
import { expect, it } from 'vitest'
import { SIM_DISK_BYTES } from '../../../src/adapters/simulated/disks.ts'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { readRestoreFacts, readSuspendedRetention } from '../../../src/cli/commands/readiness/restore-facts.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import {
  listLocalRestoreRecords,
  listMeasuredLoads,
  listStoredRestoreRecords,
  storeRestoreRecord,
  toRestoreRecord,
} from '../../../src/report/restore-records.ts'
import { buildRetentionRunbook } from '../../../src/scenarios/restore/retention.ts'
import { days, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { findReadinessIssues, makeReadyFacts } from '../../helpers/readiness.ts'
import { asKnown } from '../../helpers/survey.ts'
import { type CompleteLossSetup, composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun } from '../harness.ts'
import { backUpSimulation, DEFAULT_RESTORE_OPTIONS, dumpPartition, SOURCE_TOPICS } from '../restore-setup.ts'

const WEEK = String(days(7))
/** Their records are two weeks old. `empty` is meant to have no retention. */
const CLUSTER = {
  mode: 'kraft' as const,
  applications: [],
  topics: [
    { name: 'orders', partitions: 3, configs: { 'retention.ms': WEEK } },
    { name: 'people', partitions: 1, configs: {} },
    { name: 'empty', partitions: 2, configs: { 'retention.ms': '-1', 'retention.bytes': '-1' } },
    ...SOURCE_TOPICS.slice(3),
  ],
}

const grant = (...acceptLoss: readonly string[]) =>
  createGrantApprover(
    { allow: ['restart', 'change', 'stop', 'delete', 'lose-data'], confirm: 'simulated', acceptLoss },
    'simulated',
  )

const recover = (loss: CompleteLossSetup, options: Partial<RestoreOptions> = {}) => {
  const backup = { ...DEFAULT_RESTORE_OPTIONS, name: loss.name, measuredLoads: [], ...options }
  const pace = { poll: seconds(2), heartbeat: seconds(15) }
  return executeRun(composeRebuild(loss, { applications: [], backup }, { approver: grant('all'), pace }).deps)
}

const restoreRetention = ({ simulation, store, name }: CompleteLossSetup, approver = grant('all')) => {
  const scenario = buildRetentionRunbook({
    open: async () => ({ archives: await openBackupChain(store, name, null, NO_ABORT), lossy: null }),
  })
  const options = { ...DEFAULT_RESTORE_OPTIONS, name, what: 'metadata' }
  return executeRun({
    ...composeRun(simulation, { approver }).deps,
    scenario,
    options,
  } as unknown as RunDeps<RestoreOptions>)
}

const readRetention = async ({ simulation }: CompleteLossSetup) =>
  [...(await simulation.ports.backup.topicOverrides(['orders', 'people', 'empty'], NO_ABORT)).values()].map(
    (own) => own.known && [own.value.get('retention.ms'), own.value.get('retention.bytes')].join(),
  )

const takeSurvey = ({ simulation }: CompleteLossSetup) =>
  composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)

it('a rebuild that has switched retention off prints one command to turn it back on, and kdr readiness lists the topics until that command has run', async () => {
  const loss = await openLostCluster(CLUSTER)
  const { simulation, store } = loss
  const command = 'kdr backup restore latest retention'
  expect(await recover(loss)).toMatchObject({ exit: 'ok', hint: expect.stringContaining(command) })
  // Another machine has only the store, where one record is damaged.
  for (const record of listLocalRestoreRecords(simulation.store, 'memory'))
    await storeRestoreRecord(store, record, 1, NO_ABORT)
  store.objects.set('restored/0-complete-loss-0.1.json', Buffer.from('{'))
  const records = await listStoredRestoreRecords(store, NO_ABORT)
  expect(JSON.stringify(records)).not.toContain('orders')
  const findIssue = async () => {
    const suspendedRetention = asKnown(
      await readSuspendedRetention(simulation.ports.kafka, await takeSurvey(loss), records, NO_ABORT),
    )
    return findReadinessIssues(makeReadyFacts({ suspendedRetention })).get('retention')
  }
  expect(spellCommands(await findIssue())).toMatchObject({
    evidence: expect.stringMatching(/: orders, people$/),
    commands: [command],
  })
  expect((await restoreRetention(loss, grant())).exit).toBe('approvalMissing')
  expect(await readRetention(loss)).toEqual(['-1,-1', '-1,-1', '-1,-1'])
  expect((await restoreRetention(loss)).exit).toBe('ok')
  expect(await readRetention(loss)).toEqual([`${WEEK},`, ',', '-1,-1'])
  expect(await findIssue()).toBeUndefined()
  expect((await restoreRetention(loss)).verdict.cause).toBe('nothing-to-recover')
})

it('a rebuild applies the restore flags, and forecasts its duration in the first approval prompt from the throughput of earlier restores', async () => {
  const loss = await openLostCluster(CLUSTER)
  const measuredLoads = [
    {
      run: 'trial',
      at: '2026-11-23T03:15:00Z',
      bytes: 1e9,
      weight: null,
      seconds: 1e9,
      workers: 1,
      offsetsPerSecond: null,
    },
  ]
  const { exit, gates } = await recover(loss, {
    restoreRetention: true,
    offsets: 'mapped',
    replicationFactor: 2,
    first: ['orders'],
    measuredLoads,
  })
  expect(exit).toBe('ok')
  expect(gates[0]?.text.join('\n')).toMatch(/^loading .* takes about .* the target of 4 h/m)
  expect(await readRetention(loss)).toEqual([`${WEEK},`, ',', '-1,-1'])
  expect((await dumpPartition(loss.simulation, 'orders', 1))[0]).toBe('0 to 80')
  const { topics } = await loss.simulation.ports.backup.topics(['orders'], NO_ABORT)
  expect(topics[0]?.partitions[0]?.replicas).toHaveLength(2)
  const { work } = await readRestoreFacts({ store: loss.store, keyring: null }, loss.name, [], NO_ABORT)
  const listLoads = (where: string) => listMeasuredLoads(listLocalRestoreRecords(loss.simulation.store, where))
  expect([listLoads('memory'), listLoads('another store')]).toMatchObject([[{ bytes: work.bytes, workers: 1 }], []])

  // The same run measures nothing if its plan had to guess the codec.
  const summary = readRunSummary(loss.simulation.store, listLoads('memory')[0]?.run ?? '')
  const lines = JSON.parse(JSON.stringify(summary.lines), (key, value) => key === 'isWeightGuessed' || value)
  expect(toRestoreRecord({ ...summary, lines }, 'memory')?.load).toBeNull()
})

it("kdr readiness counts no deleted records against the brokers' disks, and a rebuild with them advises to leave them out", async ({
  onTestFinished,
}) => {
  const first = await openBackedUpCluster(CLUSTER)
  const { simulation, store } = first
  await simulation.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 100n }], NO_ABORT)
  const loss = { ...first, name: await backUpSimulation(simulation, store, 'incremental') }
  const restore = await readRestoreFacts({ store, keyring: null }, loss.name, [], NO_ABORT)
  const findIssue = async () =>
    findReadinessIssues(makeReadyFacts({ survey: await takeSurvey(loss), restore: asKnown(restore) })).get(
      'restore-space',
    )
  const usual = { ...SIM_DISK_BYTES }
  onTestFinished(() => void Object.assign(SIM_DISK_BYTES, usual))
  // What the running cluster uses does not count.
  Object.assign(SIM_DISK_BYTES, { usable: 1 })
  expect(await findIssue()).toBeUndefined()
  const whole = await readRestoreFacts({ store, keyring: null }, first.name, [], NO_ABORT)
  expect(restore.work.bytes).toBeLessThan(whole.work.bytes)
  expect(restore.work.filledOffsets).toBe(whole.work.filledOffsets + 100)
  Object.assign(SIM_DISK_BYTES, { total: restore.work.bytes - 1, usable: restore.work.bytes - 1 })
  expect(spellCommands(await findIssue())).toMatchObject({
    result: 'FAIL',
    fix: expect.stringContaining('larger disks'),
  })
  getDisasters(simulation).loseEverything()
  await simulation.clock.sleep(seconds(30))
  const { hint, gates } = await recover(loss, { retainedOnly: false })
  expect(gates[0]?.text.join('\n')).toMatch(/the disks are TOO SMALL.*no --restore-purged/)
  expect(hint).toContain('no --restore-purged')
})

it('a rebuild counts the records that Kafka had deleted when it asks to accept the loss', async () => {
  const first = await openBackedUpCluster(CLUSTER)
  const { simulation, store } = first
  await simulation.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 100n }], NO_ABORT)
  const loss = { ...first, name: await backUpSimulation(simulation, store, 'incremental') }
  getDisasters(simulation).loseEverything()
  await simulation.clock.sleep(seconds(30))
  const { gates, verdict } = await recover(loss)
  expect(gates[0]?.text.join('\n')).toMatch(/already deleted 100 records .* of orders.*group billing had not read/s)
  expect(verdict.followUps?.map(({ command }) => command)).toContainEqual(expect.stringContaining('--restore-purged'))
})
