// Listens for the answer to a request whose caller has stopped waiting, and keeps its debt up to date.
import { hasCode } from '../../../errors.ts'
import { raceAbort } from '../../../ports/async.ts'
import { minutes, seconds } from '../../../units.ts'
import { isPendingAfter, type LateAnswer } from '../connection/timeouts.ts'
import { Metadata } from '../messages/metadata.ts'
import { type Debt, type DebtLedger, type DebtMarks, getDebtAge } from './debts.ts'
import { readMarks } from './evidence.ts'
import type { AskBroker, BlockingRequest } from './requests.ts'

/** A request is overdue after this time at the earliest, even if its caller has given up sooner. */
const MIN_ANSWER_WAIT_MS = seconds(2)
/** A broker that is only slow answers within this time. */
const SLOW_ANSWER_MS = seconds(15)
/** How often kdr tries to read the marks of a debt. */
const MARK_ATTEMPTS = 3
/** A broker closes an idle connection after 10 min. One that ends much sooner may have lost the request on its way. */
const EARLY_DISCONNECT_MS = minutes(4)

interface Listener {
  readonly ledger: DebtLedger
  readonly ask: AskBroker
  /** Resolves when the client wants to close. */
  readonly closing: Promise<void>
  /** Set if no process would ask again after this one. The client then waits for a slow broker, until this aborts. */
  readonly lastTry: AbortSignal | null
}

/**
 * Returns whether the answer has come, at the latest when the client closes. Otherwise the debt stays, provided that
 * the broker has answered other requests meanwhile. A broker that answers nothing is frozen, cut off or overloaded as a
 * whole, which is no sign of a blocked thread.
 */
export const awaitLateAnswer = async (
  { ledger, ask, closing, lastTry }: Listener,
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

  const askUntilEnded: AskBroker = (...question) => (hasEnded ? Promise.reject(new Error('ended')) : ask(...question))
  const findMarks = (attempts: number): Promise<DebtMarks | null> =>
    Promise.race([readMarks(askUntilEnded, debt, request), ending.then(() => null)]).catch(() =>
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
    await Promise.race([ending, closing])
    if (lastTry !== null) await raceAbort(waitUntilAge(SLOW_ANSWER_MS), lastTry).catch(() => {})
  }

  const wasDisconnected = hasEnded && !isAnswered
  hangUp()
  if (marks === null || isAnswered || (wasDisconnected && (await hasBrokerStopped()))) {
    ledger.remove(debt)
    return isAnswered
  }
  if (getDebtAge(debt) > EARLY_DISCONNECT_MS) await closing
  const open = ledger.list().find(({ id }) => id === debt.id)
  if (open !== undefined) ledger.write({ ...open, waiter: null })
  return false
}
