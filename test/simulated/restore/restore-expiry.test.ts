// A restore does not call records restored that Kafka deletes right afterwards.
import { expect, it } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { formatRestoreReport } from '../../../src/cli/commands/backup/output.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { days, hours } from '../../../src/units.ts'
import { makeFakePartition } from '../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { appendBatch, ProtectedStore } from '../../helpers/protected-store.ts'
import { openSimulation } from '../harness.ts'
import { composeRestore, findRestoreReport } from '../restore-setup.ts'

const RETENTION = String(days(1))

interface Story {
  /** The number of records of each batch, and their age. */
  readonly batches: readonly (readonly [records: number, age: number])[]
  /** The log start offset that a second backup sees. */
  readonly logStart?: bigint
  readonly options?: Partial<RestoreOptions>
  readonly acceptsLoss?: true
}

const restore = async ({ batches, logStart, options, acceptsLoss }: Story) => {
  const [store, target, partition] = [createMemoryStore(), openSimulation({ topics: [] }), makeFakePartition()]
  const source = new ProtectedStore(store)
  source.now = target.clock.now()
  source.cluster.topic('clicks', partition).configs = { 'retention.ms': RETENTION }
  for (const [records, age] of batches) appendBatch(partition, records, 0, source.now - age)
  await source.backUp('full')
  partition.logStart = logStart ?? 0n
  source.now += 1000
  const { name } = await source.backUp()

  const { deps, events } = composeRestore(target, store, { name, ...options })
  const grants = {
    allow: ['change', 'lose-data'],
    confirm: target.identity.cluster,
    acceptLoss: acceptsLoss ? ['clicks-0'] : [],
  } as const
  const { exit, hint } = await executeRun({ ...deps, approver: createGrantApprover(grants, grants.confirm) })
  const overrides = (await target.ports.backup.topicOverrides(['clicks'], NO_ABORT)).get('clicks')
  const report = findRestoreReport(events)
  return {
    exit,
    retention: overrides?.known && overrides.value.get('retention.ms'),
    expiring: report?.expiring,
    screen: report && formatRestoreReport(spellCommands(report, undefined), { columns: 200 }).join('\n'),
    hint,
  }
}

const MOSTLY_OLD = [
  [70, days(10)],
  [30, hours(1)],
] as const

it.each([
  ['all', [[30, days(2)]] as const],
  ['most', MOSTLY_OLD],
])('leaves the retention off if it would delete %s records, and says how to turn it on', async (_, batches) => {
  expect(await restore({ batches })).toMatchObject({
    exit: 'ok',
    retention: '-1',
    expiring: 0,
    hint: expect.stringMatching(/kdr backup restore \S+ retention/),
  })
})

it('leaves the retention off for the records that --restore-purged brings back, and only with that flag', async () => {
  const story = { batches: MOSTLY_OLD, logStart: 70n }
  expect(await restore({ ...story, options: { retainedOnly: false } })).toMatchObject({ retention: '-1', expiring: 0 })
  expect(await restore(story)).toMatchObject({ exit: 'ok', retention: RETENTION, expiring: 0 })
})

it.each<[string, Story, number]>([
  ['the operator accepts their loss', { batches: MOSTLY_OLD, acceptsLoss: true }, 70],
  ['--restore-retention is given', { batches: MOSTLY_OLD, options: { restoreRetention: true } }, 70],
  [
    'they are a minority',
    {
      batches: [
        [30, days(10)],
        [70, hours(1)],
      ],
    },
    30,
  ],
  [
    'they share their log segment with young records',
    {
      batches: [
        [70, days(2)],
        [30, hours(1)],
      ],
    },
    70,
  ],
])('turns the retention on, and counts the old records apart, if %s', async (_, story, expiring) => {
  const result = await restore(story)
  expect(result).toMatchObject({ exit: 'ok', retention: RETENTION, expiring })
  expect(result.screen).toContain(`1 topic, ${100 - expiring} records`)
  expect(result.screen).toContain(`at least ${expiring} records of clicks`)
})

it('counts no record apart in a topic whose records are young', async () => {
  expect(await restore({ batches: [[30, hours(1)]] })).toMatchObject({
    retention: RETENTION,
    expiring: 0,
    screen: expect.stringContaining('nothing: the restore is complete'),
  })
})
