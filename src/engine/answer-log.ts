// Notes when a run has last missed an answer, in a survey or in a request of a task. ask-again.ts waits by it.

import { isUnknownBecause, type Known } from '../model/known.ts'
import {
  type AnswerSource,
  hasAnyAnswer,
  hasMissedAnswer,
  isMissedAnswer,
  isPlatformAway,
  isUnansweredChange,
  listAnswerSources,
} from '../model/missed-answers.ts'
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
  kafkaMissedAt: Millis = NEVER
  gaveUpAt: Millis = NEVER
  /** The sources that have answered this run, and were not seen to be down since. */
  readonly #answered = new Set<string>()
  readonly #givenUp = new Set<string>()
  /** The silent sources of the last survey. */
  #silent: readonly AnswerSource[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get hasContact(): boolean {
    return this.#hasContact
  }

  /** For a drill, which knows its cluster's address and login to be right. */
  assumeContact(): void {
    this.#hasContact = true
  }

  noteSurvey(survey: Survey): void {
    this.#hasContact ||= hasAnyAnswer(survey)
    const sources = listAnswerSources(survey)
    for (const { name, hasAnswered, isDown } of sources) {
      if (isDown) this.#answered.delete(name)
      else if (hasAnswered) this.#answered.add(name)
    }
    this.#silent = sources.filter(({ isSilent }) => isSilent)
    if (this.#hasContact && (hasMissedAnswer(survey) || this.hasNewSilence()))
      this.missedAt.survey = this.#clock.monotonic()
  }

  /**
   * Whether the last survey lacks an answer that the run has had before, or has timed out on a `wanted` fact. A server
   * that has been silent all along does not count, because it may be the one under repair.
   */
  hasNewSilence(wanted: readonly Known<unknown>[] = []): boolean {
    const hasAnswered = ({ name }: AnswerSource) => this.#answered.has(name)
    if (this.#silent.some((each) => each.kind === 'other' && hasAnswered(each))) return true
    if (this.#silent.some((each) => each.kind === 'kafka-server' && !hasAnswered(each))) return false
    const hasTimedOut = wanted.some((fact) => isUnknownBecause(fact, 'timeout'))
    return this.#silent.some((each) => hasAnswered(each) || (hasTimedOut && !this.#givenUp.has(each.name)))
  }

  /** The run has waited in vain. Later tasks that can do without the silent sources do not wait for them again. */
  giveUp(): void {
    this.gaveUpAt = this.#clock.monotonic()
    for (const { name } of this.#silent) {
      this.#answered.delete(name)
      this.#givenUp.add(name)
    }
  }

  noteError(error: unknown, kind: keyof AnswerLog['missedAt']): void {
    if (isPlatformAway(error)) this.platformAwayAt = this.#clock.monotonic()
    if (kind === 'change' ? isUnansweredChange(error) : isMissedAnswer(error))
      this.missedAt[kind] = this.#clock.monotonic()
  }

  /** Returns ports whose requests are noted as `kind` if they get no answer. */
  watch<Ports extends object>(ports: Ports, kind: 'read' | 'change'): Ports {
    return interceptRequests(ports, (send, _, [port]) => {
      const answer = send()
      if (answer instanceof Promise)
        answer.catch((error: unknown) => {
          this.noteError(error, kind)
          if ((port === 'kafka' || port === 'backup') && isMissedAnswer(error))
            this.kafkaMissedAt = this.#clock.monotonic()
        })
      return answer
    })
  }
}
