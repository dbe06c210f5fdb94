// How `kdr verify` grades a group with members whose offsets do not move.
import { expect, it } from 'vitest'
import { checkConsumerLag, type LagSample } from '../../../src/judgement/performance.ts'
import type { RunningGroup } from '../../../src/model/contents.ts'
import { keepSubscribed, staysOutsideLog, watchPositions } from '../../../src/model/group-progress.ts'
import { seconds } from '../../../src/units.ts'

const BILLING: RunningGroup = { group: 'billing', clients: ['billing-1'], topics: ['orders'], patterns: [] }

/** Three samples in 20 s of partitions that have the offsets from 5 to 100. */
const takeSamples = (listOffsets: (sample: number) => readonly number[], state = 'Stable'): readonly LagSample[] =>
  [0, 1, 2].map((sample) => {
    const log = { topic: 'orders', start: 5n, end: 100n }
    const partitions = listOffsets(sample).map((at, partition) => ({ ...log, partition, committed: BigInt(at) }))
    return { at: seconds(10 * sample), groups: [{ group: 'billing', state, partitions }] }
  })

const watch = (samples: readonly LagSample[], group = BILLING) =>
  keepSubscribed(samples.reduce(watchPositions, []), [group])

it.each([
  ['FAIL', 'has a backlog and commits nothing', () => [10, 100]],
  ['INCONCLUSIVE', 'is only a few offsets behind', () => [98, 100]],
  ['INCONCLUSIVE', 'advances in another partition', (sample: number) => [10, 50 + sample]],
])('the check for stalled consumer groups gives the result %s for a group that %s', (result, _, listOffsets) => {
  const samples = takeSamples(listOffsets)
  expect(checkConsumerLag(samples, { positions: watch(samples) }).at(-1)).toMatchObject({
    result,
    detail: expect.stringContaining('has not advanced for 20 s in orders-0'),
  })
})

it('reports UNKNOWN with the reason if the subscriptions of a stalled group cannot be read', () => {
  const samples = takeSamples(() => [10])
  const check = checkConsumerLag(samples, { positions: samples.reduce(watchPositions, []), why: 'timed out' }).at(-1)
  expect(check?.result).toBe('UNKNOWN')
  expect(JSON.stringify(check?.detail)).toMatch(/timed out.*billing has members/)
})

it.each([
  ['includes the topic', true, {}],
  ['is unknown', false, { topics: null }],
  ['is a pattern', false, { topics: [], patterns: ['events.*'] }],
])(
  "the check reports a rebalancing group's offset outside the log only if the group is known to read that topic: its subscription %s (reported: %s)",
  (_, counts, subscription) => {
    const samples = takeSamples(() => [1], 'PreparingRebalance')
    expect(watch(samples, { ...BILLING, ...subscription }).map(staysOutsideLog)).toEqual([counts])
  },
)
