// A group has nothing left to read only if a fetch shows that.
import { expect, it } from 'vitest'
import { findAbortedTails } from '../../../src/survey/aborted-tails.ts'
import {
  FakeCluster,
  makeBatch,
  makeFakePartition,
  makeTransactionMarker,
  TRANSACTIONAL_BIT,
} from '../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'

it.each([
  ['an aborted transaction', false, 1n, true],
  ['a record before an aborted transaction', false, 0n, false],
  ['a committed transaction', true, 1n, false],
  ['only a commit marker', true, 201n, true],
])('judges a group that has %s ahead of it', async (_, isCommitted, committed, isDone) => {
  const transaction = makeBatch(1, 201, { attributes: TRANSACTIONAL_BIT, producerId: 7n })
  const log = makeFakePartition(makeBatch(0, 1), transaction, makeTransactionMarker(201, 7n, isCommitted))
  log.aborted = isCommitted ? [] : [{ producerId: 7n, firstOffset: 1n }]
  const cluster = new FakeCluster()
  cluster.topic('orders', log)

  const position = { group: 'billing', topic: 'orders', partition: 0, committed, end: 202n }
  expect(await findAbortedTails(cluster.backup, [position], NO_ABORT)).toEqual(isDone ? [position] : [])
  const forbidden = { fetchRaw: () => Promise.reject(new Error('TOPIC_AUTHORIZATION_FAILED')) }
  expect(await findAbortedTails(forbidden, [position], NO_ABORT)).toEqual([])
})
