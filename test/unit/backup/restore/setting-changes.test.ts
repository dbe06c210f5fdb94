import { expect, it } from 'vitest'
import { explainDeletion } from '../../../../src/backup/restore/setting-changes.ts'
import type { TopicContents } from '../../../../src/model/contents.ts'
import { known, unknown } from '../../../../src/model/known.ts'
import type { BrokerConfigDefaults } from '../../../../src/model/retention.ts'

const DEFAULTS: BrokerConfigDefaults = new Map([['log.retention.ms', '1000']])
const FILLED: TopicContents['partitions'] = [known({ start: 0n, end: 1n }, 'test')]

/** Settings are written as `key=value key=value`. An empty value removes the setting. */
const explain = (before: string, change: string, partitions = FILLED, defaults: BrokerConfigDefaults = DEFAULTS) => {
  const parse = (text: string) => (text.match(/\S+/g) ?? []).map((pair) => pair.split('=') as [string, string])
  const current = new Map(parse(before))
  const changes = parse(change).map(([key, to]) => ({ key, from: current.get(key) ?? null, to: to || null }))
  return explainDeletion(current, changes, partitions, defaults)
}

it.each([
  ['retention.ms=2000', 'retention.ms=1999', 'records expire sooner'],
  ['retention.ms=-1', 'retention.ms=', 'records expire sooner'],
  ['cleanup.policy=compact', 'cleanup.policy=', 'records expire sooner'],
  ['', 'retention.bytes=5', 'its partitions keep fewer bytes'],
  ['', 'cleanup.policy=compact,delete', 'Kafka keeps only the last record of each key'],
  ['cleanup.policy=compact min.compaction.lag.ms=9', 'min.compaction.lag.ms=', 'Kafka compacts it sooner'],
  ['retention.ms=999', 'retention.ms=', null],
  ['cleanup.policy=compact', 'cleanup.policy= retention.ms=-1', null],
  ['cleanup.policy=compact', 'retention.ms=1', null],
  ['', 'delete.retention.ms=1 unclean.leader.election.enable=true', null],
])('judges a topic with "%s" that gets "%s"', (before, change, expected) => {
  expect(explain(before, change)).toBe(expected)
})

it('finds nothing to delete in an empty topic, but takes no unread partition for empty', () => {
  const unread = [unknown('no leader', 'test')]
  expect(explain('', 'retention.ms=1', [known({ start: 7n, end: 7n }, 'test')])).toBeNull()
  expect(explain('', 'retention.ms=1', unread)).toBe('records expire sooner')
  expect(explain('', 'unclean.leader.election.enable=true', unread)).toContain('stale replica')
})

it('does not take an unread default for a longer retention', () => {
  expect(explain('retention.ms=999', 'retention.ms=', FILLED, null)).toContain('cannot read')
  expect(explain('', 'retention.ms=-1', FILLED, null)).toBeNull()
})
