import { expect, it } from 'vitest'
import { minIsrGuard } from '../../../../src/judgement/guards/partitions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { noReassignmentGuard } from '../../../../src/steps/partitions/reassign.ts'
import { asKnown, changeRows, makeHealthySurvey, UNKNOWN_VALUE, withDeadBroker } from '../../../helpers/survey.ts'

/** The partition orders-0 moves from broker 1 to brokers 2 and 3. */
const withMove = (isr: readonly number[], now = makeHealthySurvey()): Survey => ({
  ...changeRows(now, (row) => ({ ...row, replicas: [2, 3, 1], leader: isr[0] ?? -1, isr })),
  reassigning: asKnown([{ topic: 'orders', partition: 0, replicas: [2, 3, 1], adding: [2, 3], removing: [1] }]),
})

const listAdvice = (now: Survey) =>
  noReassignmentGuard(() => ['orders-0'])
    .check(now, {})
    .map(({ instead }) => instead)

const AGAINST_CANCEL = expect.stringContaining('Do not cancel it')

it('offers to cancel a reassignment whose original replica is in sync', () => {
  expect(listAdvice(withMove([1, 2]))).toEqual([expect.stringMatching(/, or cancel it$/)])
})

it.each([
  ['only an added replica is in sync', withMove([2])],
  ['the original replica has just died', withMove([2, 1], withDeadBroker(makeHealthySurvey(), 1))],
  ['the partitions are unread', { ...withMove([1, 2]), partitions: UNKNOWN_VALUE }],
])('warns against a cancellation if %s', (_, now) => {
  expect(listAdvice(now)).toEqual([AGAINST_CANCEL])
})

it('warns against it also when a reassignment prevents the stop of a broker', () => {
  expect(minIsrGuard().check(withMove([2]), { broker: 3 })).toMatchObject([{ instead: AGAINST_CANCEL }])
})
