// The last checks of a recovery. `verifyRecovery` checks the cluster's health and measures the loss; the recovery time
// is measured up to that task. `checkStability` then watches that the cluster stays healthy. A check whose result
// is unknown never counts as passed.

import { compact, unique } from '../../collections.ts'
import { type Decision, decide, type Task, type TaskProgress, verify } from '../../engine/task.ts'
import { isOutOfService } from '../../judgement/brokers/status.ts'
import { doesBrokerAnswer } from '../../judgement/diagnosis/rules.ts'
import { type HealthCheck, type HealthThresholds, isFailedOrUnknown, joinTruncated } from '../../judgement/findings.ts'
import { checkClusterHealth } from '../../judgement/health.ts'
import {
  describePreexisting,
  findPreexistingProblems,
  NO_PREEXISTING_PROBLEMS,
  type PreexistingProblems,
} from '../../judgement/preexisting.ts'
import { advise, joinAdvice, kdr, type Message, uniqueMessages } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { isKnownAs, isUnknownBecause, valueOrSafeChoice } from '../../model/known.ts'
import { decideLoss, formatLostRecords, hasUnexpectedDoubt } from '../../model/loss.ts'
import type { NodeRole } from '../../model/node.ts'
import { findBrokerById, findNodeByName, type Survey, type SurveyAspect } from '../../model/survey.ts'
import { FLAP_WINDOW_MS } from '../../survey/flapping.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatDuration, type Instant, type Millis, minutes, plural, seconds } from '../../units.ts'
import { didCanaryPassBroker } from '../canary.ts'
import { type NodeTarget, observeNode } from '../nodes.ts'
import { formatUnderReplicatedCommand } from '../tool-commands.ts'
import type { LossMeter } from './loss-meter.ts'

/** The checks whose failure is only a warning and does not fail the recovery, each with the text of that warning. */
const ADVISORY_CHECKS: ReadonlyMap<string, string> = new Map([
  ['disk', 'a disk is nearly full'],
  ['leader-balance', 'the leaders are not balanced'],
  ['canary-time', 'the brokers answer slowly'],
])
/**
 * The id of the check of the leader balance. Its warning is shown only by the stability check, because kdr elects the
 * preferred leaders after the verification.
 */
const LEADER_BALANCE_CHECK = 'leader-balance'

const describeFailedChecks = (checks: readonly HealthCheck[]): readonly Message[] =>
  checks.filter(isFailedOrUnknown).map(({ result, title, detail }) => advise`${title}: ${result}, ${detail}`)

/** Describes the failed advisory checks without the word FAIL, which would contradict the verified recovery. */
const describeAdvisories = (checks: readonly HealthCheck[]): readonly Message[] =>
  checks
    .filter(isFailedOrUnknown)
    .map(({ id, result, title, detail }) =>
      result === 'FAIL' ? advise`${ADVISORY_CHECKS.get(id)}: ${detail}` : advise`${title}: ${result}, ${detail}`,
    )

const formatRemarks = (label: string, remarks: readonly Message[]): Message =>
  remarks.length === 0 ? '' : advise`; ${label}: ${joinAdvice(remarks, '; ')}`

/** What a recovery has to prove. */
export interface RecoveryCriteria {
  /** Returns the brokers through which a record of the canary must have passed. */
  readonly through: () => readonly number[]
  /** Returns the survey from before the recovery, or null in a resumed run. */
  readonly before: () => Survey | null
  /** The problems that the cluster already had when the run began. If omitted, kdr derives them from `before`. */
  readonly priorProblems?: Decision<PreexistingProblems>
  readonly thresholds: HealthThresholds
  /** Checks of the scenario, in addition to those of every cluster. */
  readonly extraChecks?: (now: Survey) => readonly HealthCheck[]
  /** The further parts of the cluster's state that `extraChecks` needs. */
  readonly extraAspects?: readonly SurveyAspect[]
  /** The part of the survey that must be healthy; all of it if omitted. */
  readonly scope?: (now: Survey) => Survey
  readonly loss: LossMeter
}

/** Returns a function that runs all health checks, and excuses the problems that existed before the run. */
const createHealthChecker = ({
  through,
  before,
  priorProblems,
  thresholds,
  extraChecks,
  scope,
}: Omit<RecoveryCriteria, 'loss'>) => {
  let preexisting: PreexistingProblems | null = null
  return (now: Survey): readonly HealthCheck[] => {
    const surveyBefore = before()
    preexisting ??=
      priorProblems?.valueOrNull() ??
      (surveyBefore === null ? NO_PREEXISTING_PROBLEMS : findPreexistingProblems(surveyBefore, through()))
    return [...checkClusterHealth(scope?.(now) ?? now, thresholds, preexisting), ...(extraChecks?.(now) ?? [])]
  }
}

const describeVerification = (brokers: readonly number[]): string =>
  brokers.length === 0
    ? 'check that the whole cluster is healthy'
    : `check that ${nameBrokers(brokers)} and the whole cluster are healthy`

/** Builds the task that waits until all health checks pass, and then reports how many records were lost. */
export const verifyRecovery = (criteria: RecoveryCriteria): Task => {
  const { through, extraAspects = [], loss } = criteria
  const checks = createHealthChecker(criteria)
  return verify<{ readonly brokers: readonly number[] }>({
    id: 'verify-recovery',
    title: 'Verify the recovery',
    brief: true,
    why:
      'Every broker must be up, and every partition must have a leader and its full ISR. ' +
      'Records must pass through each recovered broker.',
    proves: 'recovery',
    waitsFor: 'every-node',
    aspects: [
      'members',
      'brokers',
      'coordination',
      'partitions',
      'log-dirs',
      'reassigning',
      'first-records',
      ...extraAspects,
    ],
    budget: { expected: seconds(5), scalesWithCluster: true },
    resolve: async (world) => {
      await loss.read(world)
      return { target: { brokers: through() } }
    },
    preview: ({ brokers }, commands) => ({
      sentence: describeVerification(brokers),
      commands: [
        formatUnderReplicatedCommand(commands),
        commands.kafka('kafka-topics', ['--describe', '--unavailable-partitions']),
      ],
    }),
    examined: (now) =>
      toEvidence(checks(now).filter(({ id, result }) => !ADVISORY_CHECKS.has(id) && result === 'PASS').length, 'check'),
    done: (now, { brokers }) => {
      const { remarks, ...progress } = summarizeVerification(now, brokers, checks(now))
      if (progress.state !== 'done') return progress
      const lossFinding = loss.judge(now)
      // With a doubt, more records may be lost than kdr has counted, so no number is given here.
      if (hasUnexpectedDoubt(lossFinding))
        return { ...progress, brief: advise`${progress.measure?.total} checks passed, loss in doubt${remarks}` }
      if (lossFinding.doubts.length > 0) return progress

      const lost = formatLostRecords(decideLoss({ findings: [lossFinding], isComplete: true })) ?? '0 records'
      const brief = advise`${progress.measure?.total} checks passed, ${lost} lost${remarks}`
      return { ...progress, brief, detail: advise`${progress.detail}; ${lost} lost (${lossFinding.by})` }
    },
    loss: loss.judge,
    coverage: () => loss.coverage?.(),
  })
}

/** Turns the health checks into the task's progress. `remarks` names the checks that were skipped or only warn. */
const summarizeVerification = (
  now: Survey,
  brokers: readonly number[],
  all: readonly HealthCheck[],
): TaskProgress & { readonly remarks: Message } => {
  const needed = all.filter(({ id }) => !ADVISORY_CHECKS.has(id))
  const checks = needed.filter(({ result }) => result !== 'NOT_CHECKED')
  const advisory = describeAdvisories(all.filter(({ id }) => ADVISORY_CHECKS.has(id) && id !== LEADER_BALANCE_CHECK))
  const withoutCanary = brokers.filter((broker) => !didCanaryPassBroker(now, broker))
  const problems = compact([
    ...describeFailedChecks(checks),
    withoutCanary.length > 0 && `no canary record came back through ${nameBrokers(withoutCanary)}`,
  ])
  // The canary counts as one more check.
  const measure = { done: checks.length + 1 - problems.length, total: checks.length + 1, unit: 'checks' }
  if (problems.length > 0) return { state: 'under-way', detail: joinAdvice(problems, '; '), measure, remarks: '' }

  // Checks that had nothing to examine do not count as passed.
  const skipped = formatRemarks(
    'not checked',
    uniqueMessages(needed.flatMap(({ result, detail }) => (result === 'NOT_CHECKED' ? [detail] : []))),
  )
  const prior = formatRemarks('problems from before the run', unique(checks.flatMap(({ before }) => before ?? [])))
  const remarks = advise`${skipped}${formatRemarks('also', advisory)}${prior}`
  return { state: 'done', detail: advise`${measure.total} checks passed${remarks}`, measure, remarks }
}

interface StabilitySample {
  /** The time since which every survey was healthy, or null if the last one was not. */
  readonly since: Instant | null
  readonly interruptions: number
  /** The watched brokers. An `incarnation` changes at each restart, and is null if it could not be read. */
  readonly brokers: readonly { readonly id: number; readonly incarnation: string | null }[]
  /** The nodes with the watched roles, as they ran when the check began. */
  readonly nodes: readonly NodeTarget[]
  readonly isFlapping: boolean
}

interface StabilityCriteria extends Omit<RecoveryCriteria, 'loss'> {
  readonly interval: Millis
  /** The roles of further nodes to watch. Like the brokers, they must neither restart nor hang. */
  readonly roles?: readonly NodeRole[]
}

const listRunningNodes = (now: SurveyWith<'members'>, roles: readonly NodeRole[]): readonly NodeTarget[] =>
  roles
    .flatMap((role) => listNodesWithRole(now, role))
    .flatMap(({ name, state, uid, waiting }) =>
      isKnownAs(state, 'running') && uid.known && valueOrSafeChoice(waiting, null)?.reason !== 'Terminating'
        ? [{ member: name, uid: uid.value }]
        : [],
    )

/** Whether the node has gone, stopped or restarted. An unreadable node is left to the health checks of its service. */
const hasFailedAgain = (now: Survey, { member, uid }: NodeTarget): boolean => {
  if (now.members.known && findNodeByName(now, member) === undefined) return true
  const observed = observeNode(now, member)
  return observed !== null && (observed.state !== 'running' || observed.uid !== uid)
}

/** Explains why one of the brokers counts as flapping, or returns undefined if none does. */
const describeFlapping = (now: Survey, brokers: readonly number[]): string | undefined =>
  brokers.flatMap((id) => findBrokerById(now, id)?.flaps?.because ?? [])[0]

/**
 * Builds the task that requires the cluster to be healthy in every survey for a whole interval. After an unhealthy
 * survey, the interval begins again. A broker that is flapping (failing and returning repeatedly) may stay up for
 * longer than the interval, so the task also waits until no broker counts as flapping. The time of this task does not
 * count towards the recovery time.
 */
export const checkStability = (criteria: StabilityCriteria): Task => {
  const { through, extraAspects = [], interval, roles = [] } = criteria
  const runChecks = createHealthChecker(criteria)
  const listProblems = (checks: readonly HealthCheck[]) =>
    describeFailedChecks(checks.filter(({ id }) => !ADVISORY_CHECKS.has(id)))

  return verify<StabilitySample>({
    id: 'check-stability',
    title: `Check that the cluster stays healthy for ${formatDuration(interval)}`,
    brief: true,
    why: 'A node that comes back and fails again has not recovered.',
    proves: 'stability',
    // The aspect `signals` is needed to detect flapping. It is cheap, because it reads the log only of a node that is
    // down or was down recently.
    aspects: [
      'members',
      'signals',
      'brokers',
      'coordination',
      'partitions',
      'log-dirs',
      'reassigning',
      'tiered',
      ...extraAspects,
    ],
    budget: { expected: interval, deadline: 2 * interval + minutes(2), scalesWithCluster: true },
    resolve: async (world) => {
      const now = await world.survey(undefined, ({ members }) => (roles.length > 0 ? [members] : []))
      if (roles.length > 0 && isUnknownBecause(now.members, 'timeout')) return explainUnread(now, 'members')
      const unreadable = isProjected(now) ? [] : through().filter((id) => getBrokerIncarnation(now, id) === null)
      if (unreadable.length > 0)
        return { unknown: `kdr cannot tell when ${nameBrokers(unreadable)} started`, hint: kdr('doctor') }

      return {
        target: {
          since: null,
          interruptions: 0,
          brokers: through().map((id) => ({ id, incarnation: getBrokerIncarnation(now, id) })),
          nodes: hasFacts(now, 'members') ? listRunningNodes(now, roles) : [],
          isFlapping: describeFlapping(now, through()) !== undefined,
        },
      }
    },
    minTimeout: ({ isFlapping }) => (isFlapping ? FLAP_WINDOW_MS + interval : 0),
    preview: () => `watch the cluster for ${formatDuration(interval)}`,
    track: (now, sample) =>
      listProblems(runChecks(now)).length === 0
        ? { ...sample, since: sample.since ?? now.takenAt }
        : { ...sample, since: null, interruptions: sample.interruptions + (sample.since === null ? 0 : 1) },
    done: (now, { since, interruptions, brokers, nodes }) => {
      const checks = runChecks(now)
      const problems = joinAdvice(listProblems(checks), '; ')
      const healthyFor = now.takenAt - (since ?? now.takenAt)
      const isStable = problems === '' && healthyFor >= interval
      const interruptionNote = interruptions === 0 ? '' : `, after ${plural(interruptions, 'interruption')}`
      const balanceWarnings = describeAdvisories(checks.filter(({ id }) => id === LEADER_BALANCE_CHECK))
      const detail = isStable
        ? advise`healthy for ${formatDuration(healthyFor)}${interruptionNote}${formatRemarks('also', balanceWarnings)}`
        : problems || 'healthy so far'

      // An incarnation that cannot be read (null) is no sign of a restart.
      const restarted = brokers
        .filter(({ id, incarnation }) => ![null, incarnation].includes(getBrokerIncarnation(now, id)))
        .map(({ id }) => id)
      if (restarted.length > 0)
        return {
          state: 'under-way',
          detail,
          fatalReason: `${nameBrokers(restarted)} restarted or lost its session during the check`,
        }

      // If KRaft fences a broker for a while, its `incarnation` does not change, so check for that separately.
      const fenced = brokers.map(({ id }) => id).filter((id) => isOutOfService(now, id))
      if (fenced.length > 0)
        return {
          state: 'under-way',
          detail,
          fatalReason: `${nameBrokers(fenced)} left the cluster during the check`,
        }

      const failed = nodes.filter((node) => hasFailedAgain(now, node)).map(({ member }) => member)
      if (failed.length > 0)
        return {
          state: 'under-way',
          detail,
          fatalReason: `${joinTruncated(unique(failed))} stopped, hung or restarted during the check`,
        }

      if (nodes.length > 0 && !now.members.known)
        return { state: 'under-way', detail: explainUnread(now, 'members').unknown }

      const flapping = describeFlapping(now, through())
      if (flapping !== undefined)
        return { state: 'under-way', detail: `waiting to see whether it stays up: ${flapping}` }

      const remaining = interval - healthyFor
      const routine = interruptions + balanceWarnings.length === 0
      return { state: isStable ? 'done' : 'under-way', detail, routine, ...(remaining > 0 && { remaining }) }
    },
  })
}

const getBrokerIncarnation = (now: Survey, id: number): string | null => {
  const incarnation = findBrokerById(now, id)?.incarnation
  return incarnation?.known === true ? incarnation.value.toString() : null
}

// The task below journals the problems that existed before the run and that it does not repair, so that a resumed run
// can still excuse them.

type PriorProblemInputs = Pick<RecoveryCriteria, 'through' | 'before'> & {
  /** The brokers of `through` that the run restarts; all of them if omitted. */
  readonly restarted?: () => readonly number[]
}

/**
 * Builds the task that records the problems which existed before the run. Place it right after the task that decides
 * what the run repairs. If an older release without this task began the run, the problems are recorded at the resume.
 */
export const recordPriorProblems = ({
  through,
  before,
  restarted = through,
}: PriorProblemInputs): Decision<PreexistingProblems> =>
  decide<PreexistingProblems>({
    id: 'note-before',
    title: 'Record what was wrong before',
    why: 'Problems that existed before the run do not make the verification fail.',
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const first = before() ?? (await world.survey())
      // A problem that kdr misses here fails the verification. The run has changed nothing yet, so it can look again.
      const isRead = first.partitions.known || !doesBrokerAnswer(first)
      const now = isRead ? first : await world.survey(undefined, ({ partitions }) => [partitions])
      return { target: findPreexistingProblems(now, through(), restarted()) }
    },
    isRoutine: (found) => describePreexisting(found) === null,
    summary: (found) => describePreexisting(found) ?? 'no other problem',
  })
