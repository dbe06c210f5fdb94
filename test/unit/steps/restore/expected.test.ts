// The number of records that the closing comparison expects of a chain.
import { expect, it } from 'vitest'
import { DEFAULT_RESTORE_OPTIONS } from '../../../../src/backup/restore/options.ts'
import { buildExpected, type RestoreOrder } from '../../../../src/steps/restore/expected.ts'

/** An archive with a segment of ten records at each of these offsets. */
const archive = (offsets: readonly number[], { logStart = 0, ...fields }: Record<string, unknown> = {}) => {
  const segments = offsets.map((offset) => ({ baseOffset: String(offset), records: 10 }))
  const row = {
    topic: 'orders',
    partition: 0,
    start: String(offsets[0]),
    logStart: String(logStart),
    gaps: [],
    segments,
  }
  return { manifest: { name: 'backup', incomplete: [], partitions: [row], ...fields } }
}

const topics = [{ name: 'orders', partitions: 1, configs: {} }]
const metadata = { topics, groups: [], acls: [], quotas: [], scramUsers: [], brokerSettings: null, schemas: null }

it.each([
  ['--restore-purged', 30, [archive([0, 10]), archive([20], { logStart: 13 })], { retainedOnly: false }],
  ['increments', 17, [archive([0, 10]), archive([20], { logStart: 13 })], {}],
  ['an overlap', 30, [archive([0, 10], { overlaps: [{}] }), archive([10, 20])], {}],
  ['a restart', 20, [archive([0, 10]), archive([0], { restarts: [{ topic: 'orders' }] }), archive([10])], {}],
  ['a deletion', 10, [archive([0, 10]), archive([], { partitions: [] }), archive([0])], {}],
])('expects of a chain with %s %i records, whatever the plan has', (_, records, archives, flags) => {
  const options = { ...DEFAULT_RESTORE_OPTIONS, topics: [], ...flags }
  const order = { options, metadata, chain: { archives, asStored: archives } } as unknown as RestoreOrder
  for (const planned of [0, 99])
    expect(buildExpected(order, () => planned).inventory.topics.get('orders')?.partitions).toMatchObject([
      { value: { start: 0n, end: BigInt(records) } },
    ])
})
