// Decides how long a run asks again for a fact that it could not read. No task has a retry loop for that.

import { advise, type Message } from '../model/advice.ts'
import { hasMissedAnswer } from '../model/missed-answers.ts'
import { poll } from '../ports/retry.ts'
import type { ProgressUpdate } from '../ports/world.ts'
import { minutes, seconds } from '../units.ts'
import type { RunContext } from './context.ts'

/** How long a run waits for a missed answer. */
export const STALL_TIMEOUT_MS = minutes(5)

/** How long a state may stay unclear although every running server answers. It outlasts a ZooKeeper session (18 s). */
const SETTLE_TIMEOUT_MS = seconds(20)

/** What an attempt still lacks. `isFinal`: it was refused or is not offered, so waiting cannot help. */
interface OpenQuestion {
  readonly unknown: Message
  readonly isFinal?: boolean
}

/** Repeats `attempt` while its result lacks something that may still come, and returns the last result. */
export const askAgain = <T>(
  { deps, surveyMemory }: RunContext,
  attempt: (count: number) => Promise<T>,
  findOpenQuestion: (result: T) => OpenQuestion | null,
  reportProgress: (update: ProgressUpdate) => void,
): Promise<T> => {
  const { clock, findLoginFailure } = deps.ports
  let lastMissAt = clock.monotonic()
  return poll(clock, attempt, {
    until: (result) => {
      const question = findOpenQuestion(result)
      if (question === null || question.isFinal === true || findLoginFailure?.() != null) return true
      if (surveyMemory.last !== null && hasMissedAnswer(surveyMemory.last)) lastMissAt = clock.monotonic()
      return clock.monotonic() - lastMissAt >= SETTLE_TIMEOUT_MS
    },
    every: (count) => seconds(count < 30 ? 1 : 5),
    timeout: STALL_TIMEOUT_MS,
    signal: deps.interrupt.signal,
    onWait: (result) => reportProgress({ detail: advise`looking again: ${findOpenQuestion(result)?.unknown ?? ''}` }),
  })
}
