// Notes when a run has last missed an answer, in a survey or in a request of a task. ask-again.ts waits by it.

import { hasCode } from '../errors.ts'
import { hasAnyAnswer, hasMissedAnswer, isMissedAnswer, isPlatformAway } from '../model/missed-answers.ts'
import type { Survey } from '../model/survey.ts'
import type { Clock } from '../ports/clock.ts'
import { interceptRequests } from '../ports/intercept.ts'
import type { Millis } from '../units.ts'

const NEVER = Number.NEGATIVE_INFINITY

export class AnswerLog {
  readonly #clock: Clock
  /** Until Kafka has answered once, silence more likely means a wrong address or login than a bad network. */
  #hasContact = false
  /** The times are those of the monotonic clock. */
  readonly missedAt: Record<'survey' | 'read' | 'change', Millis> = { survey: NEVER, read: NEVER, change: NEVER }

  platformAwayAt: Millis = NEVER

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get hasContact(): boolean {
    return this.#hasContact
  }

  noteSurvey(survey: Survey): void {
    this.#hasContact ||= hasAnyAnswer(survey)
    if (this.#hasContact && hasMissedAnswer(survey)) this.missedAt.survey = this.#clock.monotonic()
  }

  noteError(error: unknown, kind: keyof AnswerLog['missedAt']): void {
    if (isPlatformAway(error)) this.platformAwayAt = this.#clock.monotonic()
    if (isMissedAnswer(error) || (kind === 'change' && hasCode(error, 'outcome-unknown')))
      this.missedAt[kind] = this.#clock.monotonic()
  }

  /** Returns ports whose requests are noted as `kind` if they get no answer. */
  watch<Ports extends object>(ports: Ports, kind: 'read' | 'change'): Ports {
    return interceptRequests(ports, (send) => {
      const answer = send()
      if (answer instanceof Promise) answer.catch((error: unknown) => this.noteError(error, kind))
      return answer
    })
  }
}
