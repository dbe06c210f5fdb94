// What the ending of a restore says about a setting that the cluster lacks.
import { expect, it } from 'vitest'
import type { MissingItem } from '../../../../src/model/inventory/compare.ts'
import type { PlatformCommands } from '../../../../src/ports/platform.ts'
import { listMendingFollowUps, mendWithKafkaTool } from '../../../../src/steps/restore/mend-missing.ts'

const commands = { kafka: (tool: string, args: readonly string[]) => [tool, ...args].join(' ') } as PlatformCommands
const listToDos = (...items: readonly MissingItem[]) =>
  listMendingFollowUps(items, (item) => mendWithKafkaTool(commands, item))
const ofTopic = (key: string, value: string, topic = 'orders') =>
  ({ kind: 'topic-setting', topic, key, value, found: null }) as const
const ofBrokers = (key: string, value: string) =>
  ({ kind: 'broker-setting', broker: null, key, value, found: null }) as const

it.each([ofTopic('cleanup.policy', 'delete'), ofBrokers('log.cleanup.policy', 'delete')])(
  'prints no command for $key=$value, which could end a compaction',
  (item) => {
    expect(listToDos(item)).toMatchObject([{ command: null, text: expect.stringContaining('Leave a compacted topic') }])
  },
)

it.each([
  [ofTopic('retention.ms', '1000'), 'deletes the oldest records'],
  [ofBrokers('log.retention.bytes', '1000'), 'deletes the oldest records'],
  [ofTopic('cleanup.policy', 'compact'), 'deletes all but the last record of each key'],
  [ofTopic('cleanup.policy', 'compact,delete'), 'deletes those beyond the retention'],
  [ofTopic('delete.retention.ms', '0'), 'delete tombstones'],
  [ofTopic('unclean.leader.election.enable', 'true'), 'deletes the records that it lacks'],
  [ofTopic('max.message.bytes', '1000'), 'may refuse clients'],
  [ofBrokers('min.insync.replicas', '3'), 'may refuse clients'],
])('says beside the command for %o what it costs', (item, cost) => {
  expect(listToDos(item)).toMatchObject([
    { text: expect.stringContaining(cost), command: expect.stringContaining(`--add-config ${item.key}=`) },
  ])
})

it('names no cost of a setting that keeps all records', () => {
  expect(listToDos(ofTopic('retention.ms', '-1'))).toMatchObject([
    { text: 'bring back topic setting retention.ms=-1 of orders' },
  ])
})

it('names the cost also for the settings that get no command of their own', () => {
  const items = ['a', 'b', 'c', 'd'].map((topic) => ofTopic('retention.ms', '1000', topic))
  expect(listToDos(...items).at(-1)?.text).toMatch(/^in the same way, .* of d\. Kafka then deletes the oldest records/)
})
