// Asks the coordinators of groups and transactions whether they serve. Each broker gets one request for each kind, about
// made-up ids that fall into the partitions which it leads. A topic that Metadata does not show is not asked about.
//
// A coordinator refuses or loads for a moment after every election. So kdr watches one that does not serve, and reports
// it only if that lasts while its leadership stays the same. It does not wait for that while a broker is down.
import { unique } from '../collections.ts'
import { onCode } from '../errors.ts'
import {
  buildProbeIds,
  COORDINATOR_KINDS,
  COORDINATOR_LIMIT_MS,
  type CoordinatorKind,
  type CoordinatorReport,
  type CoordinatorState,
  TOPIC_BY_COORDINATOR,
} from '../model/coordinators.ts'
import { isKnownTrue, type Known, mapKnown } from '../model/known.ts'
import { formatPartition, type PartitionRow } from '../model/partitions.ts'
import { findBrokerNode, type Survey } from '../model/survey.ts'
import type { MetadataView } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import { type Millis, seconds } from '../units.ts'
import { readInWave, readKnown, type SurveyContext } from './requests.ts'

/** The question to the leader of one partition, with its latest answer. */
interface CoordinatorProbe extends CoordinatorState {
  readonly row: PartitionRow
  readonly id: string
}

type CoordinatorAnswer = Pick<CoordinatorState, 'status' | 'detail'>
type ProbeQuestion = Omit<CoordinatorProbe, keyof CoordinatorAnswer>

export interface CoordinatorProbes extends Pick<CoordinatorReport, 'notChecked'> {
  readonly view: MetadataView
  readonly probes: readonly CoordinatorProbe[]
}

const REFUSALS: ReadonlySet<string> = new Set(['NOT_COORDINATOR', 'COORDINATOR_NOT_AVAILABLE', 'UNKNOWN_SERVER_ERROR'])
const WATCH_INTERVAL_MS = seconds(0.5)
/** The time for each request while kdr watches, which is after the survey's own deadline. */
const WATCH_REQUEST_TIMEOUT_MS = seconds(3)

const DENIAL_REASONS = {
  group: 'kdr may not describe all groups',
  transaction: 'kdr may not describe all transactional ids',
}

const classifyAnswer = (kind: CoordinatorKind, error: string | null): CoordinatorAnswer => {
  if (error === null) return { status: 'answers', detail: '' }
  if (error === 'COORDINATOR_LOAD_IN_PROGRESS') return { status: 'loads', detail: error }
  if (REFUSALS.has(error)) return { status: 'refuses', detail: error }
  return { status: 'not-checked', detail: error.endsWith('AUTHORIZATION_FAILED') ? DENIAL_REASONS[kind] : error }
}

/** Sends each broker one request for each kind, all at once. */
const askCoordinators = async (
  context: SurveyContext,
  { brokers }: MetadataView,
  questions: readonly ProbeQuestion[],
  timeout: Millis,
): Promise<readonly CoordinatorProbe[]> => {
  const ask = async (endpoint: string, kind: CoordinatorKind, some: readonly ProbeQuestion[]) => {
    const ids = some.map(({ id }) => id)
    const errors = await readKnown(context, timeout, 'OffsetFetch, DescribeTransactions', (signal) =>
      context.ports.kafka.coordinatorErrors(endpoint, kind, ids, signal).catch(
        onCode(
          ids.map(() => 'the brokers do not offer the request'),
          'api-not-offered',
        ),
      ),
    )
    return some.map((question, at): CoordinatorProbe => {
      if (!errors.known)
        return { ...question, status: errors.code === 'timeout' ? 'hangs' : 'silent', detail: errors.why }
      return { ...question, ...classifyAnswer(kind, errors.value[at] ?? null) }
    })
  }
  const requests = brokers.flatMap(({ id, endpoint }) => {
    const own = questions.filter(({ broker }) => broker === id)
    return [...Map.groupBy(own, ({ kind }) => kind)].map(([kind, some]) => ask(endpoint, kind, some))
  })
  return (await Promise.all(requests)).flat()
}

const listQuestions = ({ partitions }: MetadataView, kind: CoordinatorKind): readonly ProbeQuestion[] => {
  const rows = [...partitions.rowsOf(TOPIC_BY_COORDINATOR[kind])]
  const ids = buildProbeIds(rows.length)
  return rows.map((row) => ({ kind, partition: row.partition, broker: row.leader, row, id: ids[row.partition] ?? '' }))
}

/** A managed service may place its coordinators by rules of its own, so its refusals would prove nothing. */
const isService = async (context: SurveyContext): Promise<boolean> => {
  const { capabilities } = context.ports.kafka
  if (context.settings.kafkaOnly !== true || capabilities === undefined) return false
  const offered = await readInWave(context, 'last', 'ApiVersions', capabilities)
  return offered.known && offered.value.isService
}

/** Asks every coordinator once. Returns null if the survey does not want that, or has no Metadata. */
export const probeAllCoordinators = async (
  context: SurveyContext,
  pendingMetadata: Promise<Known<MetadataView>>,
): Promise<CoordinatorProbes | null> => {
  const metadata = await pendingMetadata
  if (!context.wants('coordinators') || !metadata.known) return null
  const view = metadata.value
  if (await isService(context)) {
    const notChecked = COORDINATOR_KINDS.map((kind) => ({ kind, why: 'a managed service runs them' }))
    return { view, probes: [], notChecked }
  }

  const hidden = COORDINATOR_KINDS.filter(
    (kind) => !view.complete.known && view.partitions.topic(TOPIC_BY_COORDINATOR[kind]) === undefined,
  )
  const questions = COORDINATOR_KINDS.flatMap((kind) => listQuestions(view, kind))
  return {
    view,
    probes: await askCoordinators(context, view, questions, context.timeLeft('last')),
    notChecked: hidden.map((kind) => ({ kind, why: `${TOPIC_BY_COORDINATOR[kind]} may be hidden from kdr` })),
  }
}

const isSuspect = ({ status }: CoordinatorProbe): boolean => ['refuses', 'loads', 'hangs'].includes(status)

/** Asks the suspects again, and reads whether they still lead. */
const probeAgain = async (context: SurveyContext, view: MetadataView, suspects: readonly CoordinatorProbe[]) => {
  const answers = await askCoordinators(context, view, suspects, WATCH_REQUEST_TIMEOUT_MS)
  const topics = unique(suspects.map(({ row }) => row.topic))
  const current = await readKnown(context, WATCH_REQUEST_TIMEOUT_MS, 'Metadata', (signal) =>
    context.ports.kafka.partialMetadata(topics, signal),
  )
  const rows = mapKnown(current, (each) => new Map(each.rows.map((row) => [formatPartition(row), row])))
  return answers.map((probe): CoordinatorProbe => {
    if (!isSuspect(probe)) return probe
    if (!rows.known) return { ...probe, status: 'silent', detail: rows.why }
    const now = rows.value.get(formatPartition(probe.row))
    const isUnchanged = now?.leader === probe.broker && now.leaderEpoch === probe.row.leaderEpoch
    return isUnchanged ? probe : { ...probe, status: 'unsettled', detail: 'the leadership has just changed' }
  })
}

/**
 * Clears the refusals of ids that another broker serves. Brokers keep the number of partitions that they saw at their
 * start, so after partitions were added, an id does not belong to the leader that kdr has computed.
 */
const clearServedElsewhere = async (context: SurveyContext, view: MetadataView, all: readonly CoordinatorProbe[]) => {
  const questions = all
    .filter(({ status }) => status === 'refuses')
    .flatMap((probe) => view.brokers.flatMap(({ id }) => (id === probe.broker ? [] : [{ ...probe, broker: id }])))
  const answers = await askCoordinators(context, view, questions, WATCH_REQUEST_TIMEOUT_MS)
  const served = new Set(answers.flatMap(({ status, row }) => (status === 'answers' ? [row] : [])))
  const detail = 'the brokers place them otherwise than by the number of partitions'
  return all.map(
    (probe): CoordinatorProbe => (served.has(probe.row) ? { ...probe, status: 'not-checked', detail } : probe),
  )
}

const hasLoggedFailure = (survey: Pick<Survey, 'members' | 'brokers'>, { broker, row, status }: CoordinatorProbe) =>
  status === 'refuses' &&
  (findBrokerNode(survey, broker)?.replicaEvents ?? []).some(
    ({ kind, partition, mayBeOld }) => kind === 'load-failed' && !mayBeOld && partition === formatPartition(row),
  )

/** Watches the coordinators that do not serve, until each serves, has changed, or has reached the limit. */
const watchSuspects = async (
  context: SurveyContext,
  { view, probes }: CoordinatorProbes,
  survey: Pick<Survey, 'members' | 'brokers'>,
): Promise<readonly CoordinatorProbe[]> => {
  const { brokers } = survey
  if (!probes.some(isSuspect)) return probes
  if (!brokers.known || !brokers.value.every((each) => isKnownTrue(each.registered) && isKnownTrue(each.reachable)))
    return probes.map((probe) => (isSuspect(probe) ? { ...probe, status: 'unsettled' } : probe))

  let latest = probes
  const look = async () => {
    const answers = await probeAgain(context, view, latest.filter(isSuspect))
    latest = [...latest.filter((probe) => !isSuspect(probe)), ...answers]
  }
  await poll(context.clock, look, {
    until: () => latest.every((probe) => !isSuspect(probe) || hasLoggedFailure(survey, probe)),
    every: WATCH_INTERVAL_MS,
    timeout: COORDINATOR_LIMIT_MS,
    signal: context.surveySignal,
  })
  return clearServedElsewhere(context, view, latest)
}

/** Completes the first answers to the report of a survey. `survey` has the brokers, and what their logs show. */
export const confirmCoordinators = async (
  context: SurveyContext,
  first: CoordinatorProbes | null,
  survey: Pick<Survey, 'members' | 'brokers'>,
): Promise<Pick<Survey, 'coordinators'>> => {
  if (first === null) return {}
  const states = (await watchSuspects(context, first, survey))
    .map(({ kind, partition, broker, status, detail }) => ({ kind, partition, broker, status, detail }))
    .sort((a, b) => a.kind.localeCompare(b.kind) || a.partition - b.partition)
  const unchecked = COORDINATOR_KINDS.flatMap((kind) => {
    const state = states.find((each) => each.kind === kind && each.status === 'not-checked')
    return state === undefined ? [] : [{ kind, why: state.detail }]
  })
  return { coordinators: { states, notChecked: [...first.notChecked, ...unchecked] } }
}
