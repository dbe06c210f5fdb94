// The tools with which every part of a survey sends its requests.
//
// `SurveyContext` has the ports, the previous survey, the time budget, and the aspects that the caller has asked for.
//
// Some requests need the answers of others. So they go out in three "waves", each of which must end by its share of the
// deadline. An error or a timeout becomes an unknown value with the reason, even if the client ignores its abort
// signal.

import { errorHint, KdrError } from '../errors.ts'
import { type Known, known, unknownAfter, unknownBecause, type ValueSource } from '../model/known.ts'
import type { PreviousExit } from '../model/node.ts'
import type { Survey, SurveyAspect, UnfinishedCheck } from '../model/survey.ts'
import { raceAbort, startExtendableTimeout } from '../ports/async.ts'
import type { Clock } from '../ports/clock.ts'
import { getRequestTimeoutReason } from '../ports/platform.ts'
import type { ReadPorts } from '../ports/world.ts'
import { formatDuration, type Instant, type Millis } from '../units.ts'

export interface RegistrySurveySettings {
  /** The configured instances, as `http://host:port`. If there are none, kdr asks the platform's nodes. */
  readonly urls: readonly string[]
  /** The registry's topic (kafkastore.topic). */
  readonly topic: string
  /** The registry's group (schema.registry.group.id). */
  readonly group: string
}

export interface RequestScope {
  readonly clock: Clock
  /** The signal of the whole survey, which ends when this is aborted. */
  readonly surveySignal: AbortSignal
}

type SurveyRequest<T> = (signal: AbortSignal) => Promise<T>

/**
 * Runs a request with a timeout. `extend` says how much more time it gets when it times out. Throws the error of the
 * request, or that of `buildTimeoutError`.
 */
export const readOrThrow = async <T>(
  { clock, surveySignal }: RequestScope,
  timeout: Millis,
  read: SurveyRequest<T>,
  extend: (() => Promise<Millis>) | null,
  buildTimeoutError = (message: string, _signal: AbortSignal): Error => new DOMException(message, 'TimeoutError'),
): Promise<T> => {
  let granted = timeout
  const grant = (more: Millis): Millis => {
    granted += Math.max(0, more)
    return more
  }

  const extendable =
    extend && startExtendableTimeout(clock, timeout, surveySignal, { extend: () => extend().then(grant) })
  const signal = extendable?.signal ?? clock.deadline(timeout, surveySignal)
  try {
    return await raceAbort(read(signal), signal)
  } catch (error) {
    surveySignal.throwIfAborted()
    throw signal.aborted ? buildTimeoutError(`no answer within ${formatDuration(granted)}`, signal) : error
  } finally {
    extendable?.end()
  }
}

/** Builds the error for a timeout, with what the port was still waiting for. */
const buildSurveyTimeoutError = (message: string, signal: AbortSignal): Error => {
  const pending = getRequestTimeoutReason(signal)
  return pending === null
    ? new KdrError(message, { code: 'timeout' })
    : new KdrError(`${message}: ${pending.what}`, { code: 'timeout', hint: pending.hint })
}

/**
 * Like `readOrThrow`, but returns an error as an unknown value. `by` names the source of the value. Throws only if the
 * survey's signal is aborted.
 */
export const readKnown = async <T>(
  scope: RequestScope,
  timeout: Millis,
  by: ValueSource,
  read: SurveyRequest<T>,
  extend: (() => Promise<Millis>) | null = null,
): Promise<Known<T>> => {
  scope.surveySignal.throwIfAborted()
  try {
    return known(await readOrThrow(scope, Math.max(1, timeout), read, extend, buildSurveyTimeoutError), by)
  } catch (error) {
    scope.surveySignal.throwIfAborted()
    return unknownAfter(error, by, errorHint(error))
  }
}

/** What the surveys of one kdr process have learnt of a node that has been crashing. It outlasts the node's pod. */
export interface CrashHistory {
  readonly uid: string | null
  /** When the process with this uid began to serve, if its log says so. */
  readonly servesSince?: Instant
  readonly previousExit?: PreviousExit
}

export interface SurveySettings {
  /** Known client endpoints, `host:port`. */
  readonly endpoints: readonly string[]
  /** The ZooKeeper servers, as `host:port`. If there are none, kdr asks the platform's ZooKeeper nodes. */
  readonly zookeeper: readonly string[]
  /** The Connect workers, as `http://host:port`. If omitted, kdr asks the platform's Connect nodes. */
  readonly connect?: readonly string[]
  readonly registry?: RegistrySurveySettings
  /** The time for a whole survey of a small cluster, without reading schemas. */
  readonly deadline: Millis
  /** A shorter deadline for the first survey. */
  readonly firstDeadline?: Millis
  /** How long a node that has been crashing must serve before it counts as healed. Omitted: not at all. */
  readonly stability?: Millis
  /** The operator chose the deadline: it does not grow with the cluster. */
  readonly fixed?: boolean
  /** kdr knows no platform. The cluster may be a managed service. */
  readonly kafkaOnly?: boolean
  /**
   * Whether kdr connects to Kafka without a login. This is a function, because kdr may find a login on the platform
   * later.
   */
  readonly isAnonymous?: () => boolean
  /** The name under which kdr logs in to Kafka, or null if only a token or a ticket has it. */
  readonly getLoginName?: () => string | null
}

/** The share of the deadline after which each wave of requests must have ended. */
const WAVE_DEADLINE_SHARES = { first: 0.55, second: 0.8, last: 0.97 } as const
export type RequestWave = keyof typeof WAVE_DEADLINE_SHARES

/** The time that each partition adds to the deadline. Brokers and kdr need time for every one of them. */
const DEADLINE_MS_PER_PARTITION: Millis = 0.5

export interface SurveyTimeBudget {
  /** Returns the time until a wave of requests must end. */
  readonly timeLeft: (wave: RequestWave) => Millis
  /**
   * Extends the budget for this number of partitions, once Metadata has arrived. If Metadata came after the first
   * wave's deadline, the later waves are postponed by that delay.
   */
  readonly setPartitionCount: (partitions: number) => void
  /**
   * Returns a function that gives the time now left in the wave. A request that began before `setPartitionCount` calls
   * it at its timeout, to get the time that was added since.
   */
  readonly extension: (wave: RequestWave) => () => Promise<Millis>
}

/** Creates the time budget of one survey. `partitions` is the largest number that earlier surveys saw. */
export const createTimeBudget = (
  clock: Clock,
  { deadline, fixed = false }: Pick<SurveySettings, 'deadline' | 'fixed'>,
  partitions: number,
): SurveyTimeBudget => {
  const start = clock.monotonic()
  let total = deadline + (fixed ? 0 : partitions * DEADLINE_MS_PER_PARTITION)
  let postponedBy = 0
  const timeLeft = (wave: RequestWave) => total * WAVE_DEADLINE_SHARES[wave] + postponedBy - (clock.monotonic() - start)

  return {
    timeLeft,
    extension: (wave) => async () => Math.max(0, Math.floor(timeLeft(wave))),
    setPartitionCount: (partitionCount) => {
      if (fixed) return
      postponedBy += Math.max(0, -timeLeft('first'))
      total = Math.max(total, deadline + partitionCount * DEADLINE_MS_PER_PARTITION)
    },
  }
}

/** What the other brokers last showed of a silent broker. */
export interface BrokerWatch {
  /** The partitions whose ISR lacks the broker. */
  readonly dropped: readonly string[]
  /** The offsets that rise only while the broker works. */
  readonly offsets: ReadonlyMap<string, bigint>
  /** The free space of the disks with its replicas, by path, or null if kdr cannot measure it. */
  readonly freeBytes: ReadonlyMap<string, number> | null
  /** The monotonic time from which the broker counts as hung, unless it shows a sign of work. */
  readonly hangsFrom: Millis
}

export interface SurveyContext extends RequestScope, SurveyTimeBudget {
  readonly ports: ReadPorts
  readonly settings: SurveySettings
  /** Whether any of these aspects was asked for. */
  readonly wants: (...aspects: readonly SurveyAspect[]) => boolean
  /**
   * If set, Metadata is read only for brokers and for topics that lack a leader or a replica. The rest is copied from
   * `base`.
   */
  readonly quick: boolean
  /** The previous survey, which has the aspects that are not read again. */
  readonly base: Survey | null
  /** The topics whose contents are read. If omitted or null, all are. */
  readonly topics?: readonly string[] | null
  /** What single nodes have said of their defaults, and when. All surveys of one taker share it. */
  readonly nodeAnswers?: Map<string, { readonly at: Millis; readonly value: string | undefined }>
  /** The URLs of the registry that hung at their last request. All surveys of one taker share it. */
  readonly hungUrls?: Set<string>
  /** The nodes that have been crashing, by name. All surveys of one taker share it. */
  readonly crashHistories?: Map<string, CrashHistory>
  /** The silent brokers that may hang, by id. All surveys of one taker share it. */
  readonly brokerWatches?: Map<number, BrokerWatch>
  /** Filled by `noteIfUnread`. */
  readonly unfinishedChecks: UnfinishedCheck[]
}

/** Notes a failed read whose result would be an optional field, so that the diagnosis names the open question. */
export const noteIfUnread = <T>(context: SurveyContext, question: string, result: Known<T>): Known<T> => {
  // Without a platform there are no logs or disks to read, and the diagnosis says so once.
  if (!result.known && context.settings.kafkaOnly !== true) context.unfinishedChecks.push({ question, why: result.why })
  return result
}

export const unknownNotAsked = (by: string): Known<never> => unknownBecause('not-asked', 'not asked', by)

export type WaveScope = RequestScope & Pick<SurveyTimeBudget, 'timeLeft'>

/** Runs a request that must end with its wave. */
export const readInWave = <T>(
  context: WaveScope,
  wave: RequestWave,
  by: ValueSource,
  read: SurveyRequest<T>,
): Promise<Known<T>> => readKnown(context, context.timeLeft(wave), by, read)

/** Calls `read` if the aspect is requested. Otherwise the value is that of the previous survey. */
export const readAspect = <T>(
  { wants, base }: SurveyContext,
  aspect: SurveyAspect & keyof Survey,
  by: ValueSource,
  read: () => Promise<Known<T>>,
): Promise<Known<T>> | Known<T> =>
  wants(aspect) ? read() : ((base?.[aspect] as Known<T> | undefined) ?? unknownNotAsked(by))
