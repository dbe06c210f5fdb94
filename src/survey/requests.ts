// What every part of a survey uses: the ports, the requested aspects, the previous survey, the time budget, and
// requests with a deadline of their own. An error becomes an unknown value with the reason. A port that ignores its
// signal cannot delay a survey either.
import { setMaxListeners } from 'node:events'
import { errorMessage, KdrError } from '../errors.ts'
import { type Known, known, unknown, type ValueSource } from '../model/known.ts'
import { NOT_ASKED_REASON, type Survey, type SurveyAspect } from '../model/survey.ts'
import { raceAbort } from '../ports/async.ts'
import type { Clock } from '../ports/clock.ts'
import { getPendingReason } from '../ports/platform.ts'
import type { ReadPorts } from '../ports/world.ts'
import { formatDuration, type Millis } from '../units.ts'

export interface RegistrySurveySettings {
  /** Configured instances, `http://host:port`; empty: those of the platform's nodes. */
  readonly urls: readonly string[]
  /** kafkastore.topic. */
  readonly topic: string
  /** schema.registry.group.id. */
  readonly group: string
}

export interface RequestScope {
  readonly clock: Clock
  /** The signal of the whole survey, which ends when this is aborted. */
  readonly surveySignal: AbortSignal
}

interface RequestTimeout {
  readonly signal: AbortSignal
  /** The total time that the request has been granted. */
  readonly length: () => Millis
  /** The request has ended. */
  readonly end: () => void
}

const describeTimeout = ({ length }: RequestTimeout): string => `no answer within ${formatDuration(length())}`

const startFixedTimeout = ({ clock, surveySignal }: RequestScope, timeout: Millis): RequestTimeout => ({
  signal: clock.deadline(timeout, surveySignal),
  length: () => timeout,
  end: () => {},
})

/** At each timeout the request gets as much more time as `extend` returns; 0: none. */
const startExtendableTimeout = ({ clock, surveySignal }: RequestScope, first: Millis, extend: () => Promise<Millis>): RequestTimeout => {
  const controller = new AbortController()
  setMaxListeners(0, controller.signal)
  let length = 0
  let ended = false
  const grant = (part: Millis): void => {
    length += part
    const limit = clock.deadline(part, surveySignal)
    const onTimeout = async (): Promise<void> => {
      const more = ended || surveySignal.aborted ? 0 : await extend()
      if (ended) return
      if (more > 0 && !surveySignal.aborted) grant(more)
      else controller.abort(surveySignal.aborted ? surveySignal.reason : limit.reason)
    }
    if (limit.aborted) void onTimeout()
    else limit.addEventListener('abort', onTimeout, { once: true })
  }
  grant(first)
  const end = () => {
    ended = true
  }
  return { signal: controller.signal, length: () => length, end }
}

/** `extend`: how much more time the request gets when it times out. Throws only the reason of the survey's signal. */
export const readKnown = async <T>(
  scope: RequestScope,
  timeout: Millis,
  by: ValueSource,
  read: (signal: AbortSignal) => Promise<T>,
  extend: (() => Promise<Millis>) | null = null,
): Promise<Known<T>> => {
  scope.surveySignal.throwIfAborted()
  const limit = extend === null ? startFixedTimeout(scope, Math.max(1, timeout)) : startExtendableTimeout(scope, Math.max(1, timeout), extend)
  const { signal } = limit
  try {
    return known(await raceAbort(read(signal), signal), by)
  } catch (error) {
    scope.surveySignal.throwIfAborted()
    if (signal.aborted) {
      const pending = getPendingReason(signal)
      return unknown(pending === null ? describeTimeout(limit) : `${describeTimeout(limit)}: ${pending.what}`, by, pending?.hint)
    }
    return unknown(errorMessage(error), by, error instanceof KdrError ? error.hint : undefined)
  } finally {
    limit.end()
  }
}

/** Like `readKnown`, for work that is useless without an answer: throws its error, or a timeout. */
export const readOrThrow = async <T>(
  scope: RequestScope,
  timeout: Millis,
  read: (signal: AbortSignal) => Promise<T>,
  extend: () => Promise<Millis>,
): Promise<T> => {
  const limit = startExtendableTimeout(scope, timeout, extend)
  try {
    return await raceAbort(read(limit.signal), limit.signal)
  } catch (error) {
    scope.surveySignal.throwIfAborted()
    throw limit.signal.aborted ? new DOMException(describeTimeout(limit), 'TimeoutError') : error
  } finally {
    limit.end()
  }
}

export interface SurveySettings {
  /** Known client endpoints, `host:port`. */
  readonly endpoints: readonly string[]
  /** ZooKeeper servers, `host:port`; empty: those of the platform's ZooKeeper nodes. */
  readonly zookeeper: readonly string[]
  /** Connect workers as `http://host:port`; omitted: those of the platform's Connect nodes. */
  readonly connect?: readonly string[]
  readonly registry?: RegistrySurveySettings
  /** For the whole survey, without schemas, if the cluster is small. */
  readonly deadline: Millis
  /** For the first survey, if it is shorter. */
  readonly firstDeadline?: Millis
  /** The operator chose the deadline: it does not grow with the cluster. */
  readonly fixed?: boolean
}

/** Shares of the deadline after which each group of requests must have ended. */
const WAVE_DEADLINE_SHARES = { first: 0.55, second: 0.8, last: 0.97 } as const
export type RequestWave = keyof typeof WAVE_DEADLINE_SHARES

/** For each partition. Brokers and kdr need time for every one of them. */
const EXTRA_MS_PER_PARTITION: Millis = 0.5

export interface SurveyTimeBudget {
  /** The time until a group of requests must end. */
  readonly timeLeft: (wave: RequestWave) => Millis
  /** Metadata has arrived with this number of partitions. If it was late, all later groups get that time back. */
  readonly setPartitionCount: (partitions: number) => void
  /** For a request that began before `setPartitionCount`: the time that its group has gained since. */
  readonly extension: (wave: RequestWave) => () => Promise<Millis>
}

/** `partitions`: the largest number that earlier surveys saw. */
export const createTimeBudget = (
  clock: Clock,
  { deadline, fixed = false }: Pick<SurveySettings, 'deadline' | 'fixed'>,
  partitions: number,
): SurveyTimeBudget => {
  const start = clock.monotonic()
  let total = deadline + (fixed ? 0 : partitions * EXTRA_MS_PER_PARTITION)
  let late = 0
  const timeLeft = (wave: RequestWave) => total * WAVE_DEADLINE_SHARES[wave] + late - (clock.monotonic() - start)
  return {
    timeLeft,
    extension: (wave) => async () => Math.max(0, Math.floor(timeLeft(wave))),
    setPartitionCount: (partitionCount) => {
      if (fixed) return
      late += Math.max(0, -timeLeft('first'))
      total = Math.max(total, deadline + partitionCount * EXTRA_MS_PER_PARTITION)
    },
  }
}

export interface SurveyContext extends RequestScope, SurveyTimeBudget {
  readonly ports: ReadPorts
  readonly settings: SurveySettings
  readonly wants: (...aspects: readonly SurveyAspect[]) => boolean
  /** Metadata is read only for brokers and for topics that lack a leader or a replica. The rest is copied from `base`. */
  readonly quick: boolean
  readonly base: Survey | null
  /** The topics whose contents are read; omitted or null: all. */
  readonly topics?: readonly string[] | null
}

export const unknownNotAsked = (by: string): Known<never> => unknown(NOT_ASKED_REASON, by)
