// Listens for the answer to a request whose caller has stopped waiting, and keeps its debt up to date.
import { hasCode } from '../../../errors.ts'
import { raceAbort } from '../../../ports/async.ts'
import { seconds } from '../../../units.ts'
import { isPendingAfter, type LateAnswer } from '../connection/timeouts.ts'
import { Metadata } from '../messages/metadata.ts'
import { type Debt, type DebtLedger, type DebtMarks, getDebtAge } from './debts.ts'
import { readMarks } from './evidence.ts'
import type { AskBroker, BlockingRequest } from './requests.ts'

/** A request is overdue after this time at the earliest, even if its caller has given up sooner. */
export const MIN_ANSWER_WAIT_MS = seconds(2)
/** A broker that is only slow answers within this time. */
export const SLOW_ANSWER_MS = seconds(15)
/** How often kdr tries to read the marks of a debt. A connection may share a blocked network thread. */
const MARK_ATTEMPTS = 3

interface Listener {
  readonly ledger: DebtLedger
  readonly ask: AskBroker
  /** Resolves when the client wants to close. It then still waits for a slow broker, unless `interruption` aborts. */
  readonly closing: Promise<void>
  readonly interruption: AbortSignal
  /** Adds the ends of the logs to the marks. */
  readonly noteEnds: () => Promise<unknown>
}

/**
 * Returns whether the answer has come, at the latest when the client closes. Otherwise the debt stays, provided that
 * the broker has answered other requests meanwhile. A broker that answers nothing is frozen, cut off or overloaded as a
 * whole, which is no sign of a blocked thread.
 */
export const awaitLateAnswer = async (
  { ledger, ask, closing, interruption, noteEnds }: Listener,
  request: BlockingRequest,
  debt: Debt,
  { answer, hangUp }: LateAnswer,
): Promise<boolean> => {
  let [hasEnded, isAnswered] = [false, false]
  const end = (withAnswer: boolean) => () => {
    hasEnded = true
    isAnswered = withAnswer
  }
  const ending = answer.then(end(true), end(false))
  const waitUntilAge = (age: number) => isPendingAfter(ending, Math.max(0, age - getDebtAge(debt)))

  const findMarks = (attempts: number): Promise<DebtMarks | null> =>
    Promise.race([readMarks(ask, debt, request), ending.then(() => null)]).catch(() =>
      attempts === 1 ? null : findMarks(attempts - 1),
    )
  const hasBrokerStopped = () =>
    ask(debt.endpoint, Metadata, []).then(
      () => false,
      (error: unknown) => hasCode(error, 'broker-refused'),
    )

  ledger.write(debt)
  const marks = (await waitUntilAge(MIN_ANSWER_WAIT_MS)) ? await findMarks(MARK_ATTEMPTS) : null
  if (marks !== null) {
    ledger.write({ ...debt, marks })
    await Promise.race([ending, noteEnds().then(() => closing)])
    await raceAbort(waitUntilAge(SLOW_ANSWER_MS), interruption).catch(() => {})
  }

  const wasDisconnected = hasEnded && !isAnswered
  hangUp()
  const isOver = marks === null || isAnswered || (wasDisconnected && (await hasBrokerStopped()))
  const open = ledger.list().find(({ id }) => id === debt.id)
  if (isOver) ledger.remove(debt)
  else if (open !== undefined) ledger.write({ ...open, waiter: null })
  return isAnswered
}
