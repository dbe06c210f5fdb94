// The last check of a recovery fails only for a transaction that is proven to hang.
import { expect, it } from 'vitest'
import type { OpenTransaction, Survey } from '../../../../src/model/survey.ts'
import type { ReadWorld } from '../../../../src/ports/world.ts'
import { checkHangingTransactions } from '../../../../src/steps/checks/hanging-transactions.ts'
import { asKnown, makeHealthySurvey, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const open = (change: Partial<OpenTransaction>): Survey['transactions'] =>
  asKnown([{ partition: 'orders-0', producerId: 7n, openSince: 3n, state: null, ...change }])

const HANGING = open({ hangs: true })
const FAILED = { blocked: expect.stringContaining('producer 7 hangs on orders-0 since offset 3'), secondFailure: true }
const PASSED = { target: { brokers: [1, 2, 3] } }
const notChecked = (why: string) => ({ unknown: expect.stringContaining(why), mayContinue: true })

it.each<[string, readonly Survey['transactions'][], object]>([
  ['fails if a transaction hangs in two surveys', [HANGING], FAILED],
  ['fails if the coordinator has long completed it', [open({ state: 'CompleteCommit' })], FAILED],
  ['passes if a transaction is only open', [open({ state: 'Ongoing', hangs: false })], PASSED],
  ['passes if the transaction has ended in the second survey', [HANGING, asKnown([])], PASSED],
  ['passes if the second survey has the next transaction', [HANGING, open({ hangs: true, openSince: 9n })], PASSED],
  ['names a transaction whose coordinator kdr cannot ask', [open({ hangs: 'unclear' })], notChecked('orders-0')],
  ['does not pass if the second survey lacks the transactions', [HANGING, UNKNOWN_VALUE], notChecked('transactions')],
])('the check for hanging transactions %s', async (_, surveys, expected) => {
  const left = [...surveys]
  const world = {
    survey: async () => ({ ...makeHealthySurvey(), transactions: left.length > 1 ? left.shift() : left[0] }),
    clock: { sleep: async () => {} },
  }
  expect(await checkHangingTransactions().resolve(world as unknown as ReadWorld)).toMatchObject(expected)
})
