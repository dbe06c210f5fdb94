// Reads what `kdr diagnose` needs to know about clients: consumer groups, slow brokers and the settings of missing
// internal topics.
//
// These requests run in parallel with the survey, and share its timeout. They take longer than the survey only to
// confirm a suspicion: a slow broker, or a group with members whose committed offset is outside its log. If the
// diagnosis finds that Kafka itself fails, they are abandoned, because the recovery is urgent.
//
// A "position" is the committed offset of one group in one partition. kdr watches a position from one sample to the
// next if it ought to move, because it is behind or outside its log (src/model/group-progress.ts).
import { unique } from '../collections.ts'
import {
  type ClientView,
  COORDINATOR_TOPICS,
  type GroupSample,
  SHARE_STATE_TOPIC,
  type SlowBroker,
  UNREAD_LIMITS,
} from '../model/client-view.ts'
import { OFFSETS_TOPIC } from '../model/contents.ts'
import { hasFacts } from '../model/facts.ts'
import {
  isOutsideLog,
  isStalled,
  keepSubscribed,
  OUTSIDE_LOG_WINDOW_MS,
  shouldReturnToLog,
  type WatchedPosition,
  watchPositions,
} from '../model/group-progress.ts'
import { isKnownTrue, type Known, known, mapKnown } from '../model/known.ts'
import { type Diagnosis, isKafkaFailing, type Survey } from '../model/survey.ts'
import { createSharedSignal, suppressUnhandledRejection } from '../ports/async.ts'
import type { ReadPorts } from '../ports/world.ts'
import type { Millis } from '../units.ts'
import { findAbortedTails } from './aborted-tails.ts'
import { confirmSlowBrokers, listSlowBrokers, listSuspects, pingInRounds } from './broker-latency.ts'
import { readClientLimits } from './client-limits.ts'
import { type GroupSampleScope, readGroupSample } from './group-sample.ts'
import { readKnown, unknownNotAsked } from './requests.ts'

/** How long requests may go on after the survey while a broker is down, since its repair is urgent. */
const OUTAGE_GRACE_MS: Millis = 250
/** The share of the timeout for each request that has to wait for the survey or for the first sample. */
const FOLLOW_UP_SHARE = 0.25

export interface ClientViewOptions {
  readonly timeout: Millis
  /** The diagnosis of the servers from the same survey. */
  readonly diagnosing: Promise<Diagnosis>
  /** Whether the diagnosis may take the seconds that a second sample of a group, or a slow broker, needs. */
  readonly mayWait: boolean
  /** Called before kdr waits to see whether these brokers stay slow. */
  readonly onWait?: ((brokers: readonly number[]) => void) | undefined
  readonly isIgnored: (group: string) => boolean
  /** The result of the previous round of `kdr diagnose --watch`. */
  readonly previous?: ClientView | undefined
}

interface ClientViewScope extends GroupSampleScope, Pick<ReadPorts, 'backup'> {
  readonly followUpTimeout: Millis
}

const doAllBrokersAnswer = ({ brokers }: Survey): boolean =>
  brokers.known && brokers.value.length > 0 && brokers.value.every(({ reachable }) => isKnownTrue(reachable))

/**
 * Reads how many replicas Kafka would give each internal topic that does not exist yet. It asks one broker, and only if
 * such a topic is missing. In an outage, only the offsets topic matters. The topic of share groups is left out, because
 * most small clusters could not create it, and never need it.
 */
const readPlannedReplicas = async (
  scope: ClientViewScope,
  survey: Survey,
  isFailing: boolean,
): Promise<ClientView['plannedReplicas']> => {
  const { partitions, brokers } = survey
  if (!partitions.known || !brokers.known) return new Map()
  const isOutage = isFailing || !doAllBrokersAnswer(survey)
  const missing = COORDINATOR_TOPICS.filter(
    ({ topic }) =>
      topic !== SHARE_STATE_TOPIC && !partitions.value.topic(topic) && (!isOutage || topic === OFFSETS_TOPIC),
  )
  const broker = brokers.value.find(({ reachable }) => isKnownTrue(reachable))
  if (missing.length === 0 || broker === undefined) return new Map()

  const name = String(broker.id)
  const keys = missing.map(({ replicationKey }) => replicationKey)
  const timeout = isOutage ? OUTAGE_GRACE_MS : scope.followUpTimeout
  const answers = await readKnown(scope, timeout, 'DescribeConfigs', (signal) =>
    scope.kafka.configs('broker', [name], keys, signal),
  )
  const settings = answers.known ? answers.value.get(name) : answers
  if (!settings?.known) return new Map()
  return new Map(missing.map(({ topic, replicationKey }) => [topic, Number(settings.value.get(replicationKey) ?? 0)]))
}

/** Updates the watched group offsets with a new sample. Subscriptions are read only if an offset would be reported. */
const watchSample = async (
  scope: ClientViewScope,
  earlier: readonly WatchedPosition[],
  sample: GroupSample,
): Promise<ClientView['watched']> => {
  const positions = watchPositions(earlier, sample)
  if (!positions.some((each) => isOutsideLog(each) || isStalled(each))) return known(positions, 'OffsetFetch')

  const deadline = scope.clock.deadline(scope.followUpTimeout, scope.surveySignal)
  const tails = new Set(await findAbortedTails(scope.backup, positions.filter(isStalled), deadline))
  const waiting = positions.filter((each) => !tails.has(each))
  const runningGroups = await readKnown(scope, scope.followUpTimeout, 'DescribeGroups', (signal) =>
    scope.backup.runningGroups(signal),
  )
  return mapKnown(runningGroups, (groups) => keepSubscribed(waiting, groups))
}

/** Samples the groups that are outside their log again, once a working consumer would have committed a new offset. */
const confirmOutsideLog = async (
  scope: ClientViewScope,
  positions: readonly WatchedPosition[],
  firstSampleAt: number,
): Promise<ClientView['watched']> => {
  const { clock, surveySignal } = scope
  // A second sample adds nothing if the subscription is unknown, or if `--watch` has sampled for long enough.
  const isSuspect = (each: WatchedPosition) =>
    shouldReturnToLog(each) && each.subscribers !== null && each.seenAt - each.since < OUTSIDE_LOG_WINDOW_MS
  const suspects = new Set(positions.filter(isSuspect).map(({ group }) => group))
  if (suspects.size === 0) return known(positions, 'OffsetFetch')

  await clock.sleep(Math.max(0, firstSampleAt + OUTSIDE_LOG_WINDOW_MS - clock.now()), surveySignal)
  const sample = await readGroupSample({ ...scope, isIncluded: (group) => suspects.has(group) }, scope.followUpTimeout)
  if (!sample.known) return known(positions, 'OffsetFetch')

  const sampled = new Set(sample.value.groups.map(({ group }) => group))
  const others = positions.filter(({ group }) => !sampled.has(group))
  return mapKnown(await watchSample(scope, positions, sample.value), (again) => [...others, ...again])
}

/** Samples the groups while the survey runs. If a broker does not answer, it waits only briefly after the survey. */
const sampleBesideSurvey = async (
  scope: ClientViewScope,
  surveying: Promise<Survey>,
  timeout: Millis,
): Promise<Known<GroupSample>> => {
  const deadline = scope.clock.monotonic() + timeout
  const sampling = suppressUnhandledRejection(readGroupSample(scope, timeout))
  if (!doAllBrokersAnswer(await surveying)) {
    const withinGrace = await readKnown(scope, OUTAGE_GRACE_MS, 'ListGroups', () => sampling)
    return withinGrace.known ? withinGrace.value : withinGrace
  }

  // If the first sample failed although the survey reached the brokers, try once more. The survey may have succeeded
  // only at its second attempt.
  const sample = await sampling
  const timeLeft = deadline - scope.clock.monotonic()
  return sample.known || timeLeft < scope.followUpTimeout ? sample : readGroupSample(scope, timeLeft)
}

/** Samples the consumer groups, and confirms with a second sample the offsets that are outside their log. */
const readSampledGroups = async (
  scope: ClientViewScope,
  surveying: Promise<Survey>,
  { timeout, diagnosing, mayWait, previous }: ClientViewOptions,
): Promise<Pick<ClientView, 'groups' | 'watched'>> => {
  const groups = await sampleBesideSurvey(scope, surveying, timeout)
  if (!groups.known) return { groups, watched: groups }

  // After a round that could not be read, the watch begins again.
  const watched = await watchSample(scope, previous?.watched.known ? previous.watched.value : [], groups.value)
  // Wait for a second sample only if the servers are healthy, because it cannot change any other verdict.
  if (!watched.known || !mayWait || (await diagnosing).verdict !== 'healthy') return { groups, watched }
  return { groups, watched: await confirmOutsideLog(scope, watched.value, groups.value.at) }
}

/**
 * Finds the slow brokers, and watches the suspects if that can change the verdict. The rounds of `--watch` add up, so a
 * later one only looks whether a broker is still slow.
 */
const readSlowBrokers = async (
  scope: ClientViewScope,
  surveyed: Promise<Survey>,
  surveyEnded: AbortSignal,
  { timeout, diagnosing, mayWait, previous, onWait }: ClientViewOptions,
): Promise<readonly SlowBroker[]> => {
  const [rounds, survey, { verdict }] = await Promise.all([
    pingInRounds(scope, timeout, surveyEnded),
    surveyed,
    diagnosing,
  ])
  if (!mayWait || !['healthy', 'at-risk', 'unknown'].includes(verdict) || !hasFacts(survey, 'brokers', 'partitions'))
    return listSlowBrokers(rounds)
  const suspects = [
    ...(previous?.slowBrokers.filter(({ isLasting }) => isLasting) ?? []),
    ...listSuspects(survey, rounds),
  ]
  if (suspects.length === 0) return listSlowBrokers(rounds)
  onWait?.(unique(suspects.map(({ broker }) => broker)))
  return confirmSlowBrokers(scope, survey, suspects)
}

/**
 * Reads the view of the clients. Call it as soon as the survey has begun. Throws only if the survey or the diagnosis
 * fails, or if `signal` is aborted.
 */
export const readClientView = async (
  { clock, kafka, backup }: Pick<ReadPorts, 'clock' | 'kafka' | 'backup'>,
  surveying: Promise<Survey>,
  options: ClientViewOptions,
  signal: AbortSignal,
): Promise<ClientView> => {
  const [readingEnded, surveyEnded] = [new AbortController(), new AbortController()]
  const scope: ClientViewScope = {
    clock,
    kafka,
    backup,
    surveySignal: createSharedSignal(signal, readingEnded.signal),
    isIncluded: (group) => !options.isIgnored(group),
    followUpTimeout: options.timeout * FOLLOW_UP_SHARE,
  }
  const surveyed = surveying.finally(() => surveyEnded.abort())

  const reading = suppressUnhandledRejection(
    Promise.all([
      readSampledGroups(scope, surveyed, options),
      readSlowBrokers(scope, surveyed, surveyEnded.signal, options),
    ]),
  )
  const limits = suppressUnhandledRejection(surveyed.then((survey) => readClientLimits(scope, survey)))
  const earlierWatchedSince = options.previous?.watchedSince ?? null

  try {
    const isFailing = isKafkaFailing(await options.diagnosing)
    const plannedReplicas = await readPlannedReplicas(scope, await surveyed, isFailing)
    if (isFailing) {
      const skipped = unknownNotAsked('ListGroups')
      return {
        groups: skipped,
        watched: skipped,
        watchedSince: earlierWatchedSince,
        slowBrokers: [],
        plannedReplicas,
        limits: UNREAD_LIMITS,
      }
    }

    const [{ groups, watched }, slowBrokers] = await reading
    const watchedSince = earlierWatchedSince ?? (groups.known ? groups.value.at : null)
    return { groups, watched, watchedSince, slowBrokers, plannedReplicas, limits: await limits }
  } finally {
    readingEnded.abort()
  }
}
