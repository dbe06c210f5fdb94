// A position that is stored outside Kafka skips no record of a restored transactional topic.

import { expect, it } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { BATCH_FIELD_OFFSET } from '../../../src/model/batches/batch.ts'
import { makeBatch, makeFakePartition, makeTransactionMarker, TRANSACTIONAL_BIT } from '../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { ProtectedStore } from '../../helpers/protected-store.ts'
import { openSimulation } from '../harness.ts'
import { composeRestore, dumpPartition } from '../restore-setup.ts'
import type { SimulationOptions } from '../simulation.ts'

/** Each transaction has two records and a marker. The value of a record names its old offset. */
const TRANSACTIONS = [0, 3, 6].flatMap((from) => [
  makeBatch(from, from + 2, { attributes: TRANSACTIONAL_BIT, producerId: 7n }),
  makeTransactionMarker(from + 2, 7n, true),
])
const OLD_OFFSETS = [0, 1, 3, 4, 6, 7]

const stage = async (configs: Record<string, string> = {}, rights: SimulationOptions['rights'] = {}) => {
  const store = createMemoryStore()
  const source = new ProtectedStore(store)
  source.cluster.topic('ledger', makeFakePartition(...TRANSACTIONS)).configs = { 'retention.ms': '-1', ...configs }
  const offsets = [{ topic: 'ledger', partition: 0, offset: 3n, leaderEpoch: -1, metadata: null }]
  source.cluster.groups = [{ group: 'billing', state: 'Empty', protocolType: 'consumer', offsets }]
  const { name } = await source.backUp('full')
  const target = openSimulation({ topics: [], rights })
  const compose = (options: Partial<RestoreOptions> = {}) => composeRestore(target, store, { name, ...options }).deps

  /** Returns the new offset of each record, after checking that they are those of the backup. */
  const readOffsets = async () => {
    const rows = (await dumpPartition(target, 'ledger', 0)).slice(1).map((line) => line.split(' ').map(Number))
    expect(rows.map((words) => words.at(-2))).toEqual(OLD_OFFSETS)
    return rows.map(([offset]) => offset)
  }
  return { target, compose, readOffsets }
}

const [RAISED, PACKED] = [
  [3, 4, 5, 6, 7, 8],
  [0, 1, 2, 3, 4, 5],
]

it('gives no record a lower offset, ends the log at its old end, and translates the groups', async () => {
  const { target, compose, readOffsets } = await stage()
  const { exit, verdict } = await executeRun(compose())
  expect([exit, await readOffsets()]).toEqual(['ok', RAISED])
  expect(verdict?.followUps?.map(({ text }) => text)).toContainEqual(
    expect.stringMatching(/^the records of ledger have new offsets: translate the positions/),
  )
  const [group] = await target.ports.backup.groupOffsets(['billing'], NO_ABORT)
  expect(group?.offsets[0]?.offset).toBe(5n)

  expect([(await executeRun(compose())).exit, await readOffsets()]).toEqual(['ok', RAISED])
})

it.each<[string, Parameters<typeof stage>, Partial<RestoreOptions>]>([
  ['for a compacted topic', [{ 'cleanup.policy': 'compact' }], {}],
  ['with --offsets mapped', [], { offsets: 'mapped' }],
  ['if kdr may not delete it', [{}, { may: (_, name, operation) => name !== 'ledger' || operation !== 'DELETE' }], {}],
])('writes no filler %s', async (_, story, options) => {
  const { compose, readOffsets } = await stage(...story)
  const { exit, verdict } = await executeRun(compose(options))
  expect([exit, await readOffsets()]).toEqual(['ok', PACKED])
  expect(JSON.stringify(verdict?.followUps)).toContain('the records of ledger have new offsets')
})

it('accepts a topic that was loaded without filler, as by kdr 0.10.0', async () => {
  const { compose, readOffsets } = await stage()
  expect((await executeRun(compose({ offsets: 'mapped' }))).exit).toBe('ok')
  expect([(await executeRun(compose())).exit, await readOffsets()]).toEqual(['ok', PACKED])
})

it('continues after a run that has written the filler, and could not delete it', async () => {
  const { compose, readOffsets } = await stage()
  const deps = compose()
  const restore = { ...deps.write.restore, deleteRecords: () => Promise.reject(new Error('refused')) }
  expect((await executeRun({ ...deps, write: { ...deps.write, restore } })).exit).not.toBe('ok')
  expect([(await executeRun(compose())).exit, await readOffsets()]).toEqual(['ok', RAISED])
})

it('resumes a run with the layout that it began with', async () => {
  const { target, compose, readOffsets } = await stage()
  target.state.security.may = (_, name, operation) => name !== 'ledger' || operation !== 'DELETE'
  const deps = compose()
  const { produceRaw } = deps.write.restore
  const failLoad: typeof produceRaw = (rows, signal) =>
    rows.some(({ topic }) => topic === 'ledger') ? Promise.reject(new Error('refused')) : produceRaw(rows, signal)
  const first = await executeRun({
    ...deps,
    write: { ...deps.write, restore: { ...deps.write.restore, produceRaw: failLoad } },
  })
  expect(first.exit).not.toBe('ok')

  target.state.security.may = () => true
  expect([(await executeRun(compose(), first.run)).exit, await readOffsets()]).toEqual(['ok', PACKED])
})

it.each([
  ['compact', 0],
  ['delete', -1],
])('with the policy %s, gives the filler the timestamp %i, and names only a compacted topic', async (policy, stamp) => {
  const store = createMemoryStore()
  const source = new ProtectedStore(store)
  const log = { ...makeFakePartition(makeBatch(5, 8)), logStart: 5n }
  source.cluster.topic('ledger', log).configs = { 'retention.ms': '-1', 'cleanup.policy': policy }
  const files = { 'log.message.timestamp.before.max.ms': '3600000' }
  const target = openSimulation({ topics: [], faults: { files } })
  const { deps } = composeRestore(target, store, { name: (await source.backUp('full')).name })
  const { produceRaw } = deps.write.restore
  const stamps: number[] = []
  const watch: typeof produceRaw = (rows, signal) => {
    for (const { topic, batch } of rows)
      if (topic === 'ledger') stamps.push(Number(batch.readBigInt64BE(BATCH_FIELD_OFFSET.maxTimestamp)))
    return produceRaw(rows, signal)
  }
  const { exit, why, verdict } = await executeRun({
    ...deps,
    write: { ...deps.write, restore: { ...deps.write.restore, produceRaw: watch } },
  })
  expect([exit, stamps[0]], why).toEqual(['ok', stamp])
  expect(JSON.stringify(verdict.followUps ?? []).includes('until Kafka compacts')).toBe(policy === 'compact')
})
