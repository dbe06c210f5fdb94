import { expect, it } from 'vitest'
import { listDelayedGroups, orderTopics } from '../../../../src/backup/restore/topic-order.ts'

const order = (...important: string[]) =>
  orderTopics({
    topics: ['_schemas', 'payments', 'ledger', 'audit', 'clicks', 'counter-sums-changelog', 'sums', 'logs'],
    important,
    schemasTopic: '_schemas',
    groups: [
      { group: 'billing', topics: ['payments', 'audit'] },
      { group: 'archive', topics: ['audit', 'logs'] },
      { group: 'counter', topics: ['clicks'] },
    ],
    producers: new Map(
      Object.entries({ payments: [1n], ledger: [1n, 2n], sums: [3n], 'counter-sums-changelog': [3n] }),
    ),
  })

it('a restore begins with the schemas, the priority topic and the topics that share its transactions, and continues with the other topics of their consumer groups', () => {
  expect(order('payments').first).toEqual([['_schemas', 'payments', 'ledger'], ['audit']])
  expect(listDelayedGroups(order('payments'))).toEqual([
    { group: 'billing', topics: ['audit'] },
    { group: 'archive', topics: ['logs'] },
  ])
})

it('restores the input, state and output topics of a Kafka Streams application together', () => {
  expect(order('sums').first.map((batch) => batch.toSorted())).toEqual([
    ['_schemas', 'clicks', 'counter-sums-changelog', 'sums'],
  ])
})
