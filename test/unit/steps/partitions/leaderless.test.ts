// Only what surely hangs is named for an abort: one that goes on would lose its records by it.
import { expect, it } from 'vitest'
import type { OpenTransaction } from '../../../../src/model/survey.ts'
import type { ReadWorld } from '../../../../src/ports/world.ts'
import { checkHangingTransactions } from '../../../../src/steps/partitions/leaderless.ts'
import { asKnown, makeHealthySurvey } from '../../../helpers/survey.ts'

const open = (hangs: NonNullable<OpenTransaction['hangs']>): OpenTransaction => ({
  partition: 'orders-0',
  producerId: 7n,
  openSince: 3n,
  state: null,
  hangs,
})

it.each([
  [[open(true)], { hanging: [expect.stringContaining('orders-0')], blind: null }],
  [[open('unclear')], { hanging: [], blind: expect.stringContaining('orders-0') }],
  [[open(false)], { hanging: [], blind: null }],
] as const)(
  'the check for hanging transactions reports an open transaction as hanging, unclear or harmless according to its state: %o',
  async (transactions, target) => {
    const world = {
      survey: async () => ({ ...makeHealthySurvey(), transactions: asKnown(transactions) }),
      clock: { sleep: async () => {} },
    }
    expect(await checkHangingTransactions().resolve(world as unknown as ReadWorld)).toEqual({ target })
  },
)
