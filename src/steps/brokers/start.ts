// Brings a failed broker back: starts it unless its platform does, or reconnects a Docker container that runs without
// its network. Then waits until the broker has rejoined the cluster.
//
// A `fatalReason` in a task's progress ends the wait with a failure.

import { compact, omitUndefined } from '../../collections.ts'
import { type Decision, type Task, type TaskProgress, waitFor } from '../../engine/task.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { findExitCause } from '../../judgement/brokers/exit-cause.ts'
import { needsNewPod } from '../../judgement/brokers/rollouts.ts'
import {
  BROKER_STARTUP_MS,
  describeRepeatedError,
  findConnectionFailure,
  getBrokerStatus,
  isBrokerUp,
} from '../../judgement/brokers/status.ts'
import { checkForeignFolders, listCoStartedBrokers, recordLossAtStartGuard } from '../../judgement/guards/replicas.ts'
import { brokerStartGuards } from '../../judgement/guards/start-stop.ts'
import { compareOfflinePartitions, type ReplicaFacts } from '../../judgement/loss/compare-replicas.ts'
import { listMissingRecordsAtStart } from '../../judgement/loss/missing-records.ts'
import { findLongestSession } from '../../judgement/plans/start-order.ts'
import type { RepairQuestion } from '../../judgement/starts/cures.ts'
import { awaitFirstAnswer, awaitNodes } from '../../judgement/starts/outlook.ts'
import { adviseOnUnappliedChange } from '../../judgement/starts/unapplied-change.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { omitDigits, stripLogTimestamp } from '../../model/formats/log-lines.ts'
import { isKnownTrue, known, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { isUnansweredChange } from '../../model/missed-answers.ts'
import { type ClusterNode, listLostClaims } from '../../model/node.ts'
import { findBrokerById, findNodeByName, type Survey } from '../../model/survey.ts'
import {
  isProjected,
  projectBroker,
  projectBrokerLeading,
  projectElrLeft,
  projectVoterFetching,
} from '../../survey/projection.ts'
import { type Instant, minutes, seconds } from '../../units.ts'
import {
  buildReconnectTask,
  buildStartTask,
  getNodeState,
  isAutoRestarting,
  type NodeTarget,
  type OperatedStart,
  observeNode,
  planOperatedStart,
  type StartTarget,
  unknownNodeState,
  withNodeRunning,
} from '../nodes.ts'
import {
  describeBrokerMove,
  type FailedBroker,
  type FailedBrokerInputs,
  hasNewIncarnation,
  isBrokerRegistered,
} from '../outage/failed-broker.ts'
import { type BrokerStartInputs, checkRegistrationGone } from './stop.ts'

/** Returns the log line that says why the node has exited, or else the last line that kdr recognises. */
export const getLastLogSignal = (node: ClusterNode | undefined): string | undefined =>
  node && (findExitCause(node) ?? valueForDisplay(node.signals, []).at(-1)?.line)

const findLogRecoveryLine = ({ signals }: ClusterNode): string | undefined =>
  valueOrSafeChoice(signals, []).findLast(({ kind }) => kind === 'log-recovery')?.line

/** A loading broker's position, without the time and the thread of its line. So a restart repeats the same positions. */
const LOAD_POSITION_PATTERN = /(?:Log(?:Loader)? partition=|Completed load of|Recovering|Attempting recovery)[^"]*/
const DURATION_PATTERN = /\d+ ?ms\b/g

/** Returns how far the broker has loaded its logs, as a sign of progress. After a crash, that may take hours. */
export const findLogRecoveryActivity = (node: ClusterNode): { readonly activity?: string } => {
  const line = findLogRecoveryLine(node)
  return omitUndefined({ activity: line?.match(LOAD_POSITION_PATTERN)?.[0].replace(DURATION_PATTERN, '') ?? line })
}

/**
 * Returns a sentence if the node has started with another broker id than expected, and otherwise null. That happens
 * with ZooKeeper, which assigns a new id if neither the settings nor the disk have one.
 */
const describeOtherId = ({ name, id }: ClusterNode, broker: number): string | null =>
  id.known && id.value !== broker ? `${name} has started as broker ${id.value}, not as broker ${broker}` : null

/**
 * Returns the progress of a start, which is done when the broker runs, is registered and answers. The registration
 * alone is not enough, because the old one lasts until its session ends.
 */
export const checkBrokerRejoined: typeof checkBrokerStart = (now, failed) => {
  const progress = checkBrokerStart(now, failed)
  const node = progress.state === 'under-way' ? findNodeByName(now, failed.member) : undefined
  const change = node && adviseOnUnappliedChange(node)
  return change ? { ...progress, detail: change } : progress
}

const checkBrokerStart = (
  now: Survey,
  { broker, member: name }: Pick<FailedBroker, 'broker' | 'member'>,
): TaskProgress => {
  const node = findNodeByName(now, name)
  if (node === undefined || !node.state.known) return { state: 'unknown', detail: `${name} could not be read` }
  if (needsNewPod(now, node)) return { state: 'not-started', detail: `${name} still has its old revision` }
  if (node.state.value !== 'running') {
    const line = getLastLogSignal(node)
    // The detail also says what the platform waits for, for example a lower ordinal.
    const waits = node.waiting.known && node.waiting.value !== null ? ` (${node.waiting.value.message})` : ''
    const detail = `${name} is ${node.state.value}${waits}${line === undefined ? '' : `: ${line}`}`
    return { state: node.state.value === 'stopped' && !isAutoRestarting(node) ? 'not-started' : 'under-way', detail }
  }

  // Right after a start, the log may still end with errors of the previous process. Until the new process has had time
  // to log, only an expired certificate counts as a reason to give up.
  const hasOwnLog = now.takenAt - (valueOrSafeChoice(node.startedAt, null) ?? now.takenAt) > BROKER_STARTUP_MS
  const failure = findConnectionFailure(now, broker)
  const fatalProblem =
    failure !== null && (failure.cause === 'certificate' || hasOwnLog) ? failure.because : describeOtherId(node, broker)
  if (fatalProblem !== null) return { state: 'under-way', detail: fatalProblem, fatalReason: fatalProblem }

  const recovery = findLogRecoveryActivity(node)
  if (!now.brokers.known)
    return {
      state: 'under-way',
      detail: `${name} runs; its registration could not be read: ${now.brokers.why}`,
      ...recovery,
    }

  const reachable = findBrokerById(now, broker)?.reachable
  if (isBrokerRegistered(now, broker))
    return reachable !== undefined && isKnownTrue(reachable)
      ? { state: 'done', detail: `broker ${broker} is registered again` }
      : {
          state: 'under-way',
          detail: `${name} runs; broker ${broker} is registered (perhaps by its old session) and does not answer yet`,
          ...recovery,
        }

  const detail =
    recovery.activity === undefined
      ? compact([`waiting for ${name} to register`, describeRepeatedError(node)]).join('; ')
      : `${name} is loading its logs: ${findLogRecoveryLine(node)}`
  return { state: 'under-way', detail, ...recovery }
}

/** Returns the survey as it will be when the broker is registered and leads the partitions that waited for it. */
const withBrokerRejoined = (now: Survey, { broker, member }: Pick<FailedBroker, 'broker' | 'member'>): Survey => {
  const yes = known(true, 'projected')
  return projectBrokerLeading(
    broker,
    projectBroker(projectVoterFetching(withNodeRunning(now, member), broker), broker, {
      registered: yes,
      reachable: yes,
    }),
  )
}

/**
 * Predicts for a dry run that a crashed broker is no longer an eligible leader replica (ELR): Kafka removes it from
 * that list when it registers again.
 */
const withoutCrashedElrMember = (now: Survey, facts: ReplicaFacts, broker: number): Survey => {
  const compared = compareOfflinePartitions(now, facts, [broker])
  const affected = compared.filter(
    ({ crashed, copies }) => crashed && copies.some((copy) => copy.broker === broker && copy.crashed),
  )
  return affected.length === 0 ? now : projectElrLeft(now, affected, broker)
}

/** How long a started broker may show no progress. */
export const REJOIN_TIMEOUT_MS = minutes(15)

export interface ArrivalWatch {
  readonly onStart: (broker: number) => void
  /** Like `checkBrokerRejoined`, but also done if the broker has failed to start. A later task reports it as missing. */
  readonly check: (now: Survey, broker: FailedBroker) => TaskProgress
  /** Notes that the broker cannot come, and returns the progress with which the run goes on without it. */
  readonly giveUp: (now: Survey, broker: number, failed: TaskProgress) => TaskProgress
  /** The brokers that have failed to start. The list only grows, so that no start moves before a pending wait. */
  readonly listFailed: () => readonly number[]
}

interface OutageOptions {
  /** If set, the recovery starts the other brokers even if this one does not come back. */
  readonly arrivals?: ArrivalWatch
  /** The start is done once the platform has taken it up. `waitForBrokerRejoin` follows after the group's last start. */
  readonly isInGroup?: boolean
}

/** Builds the field `awaits` of a wait for the failed broker. */
export const awaitBroker = <T>(from: Decision<FailedBroker>) => awaitNodes<T>(() => [from.value().member])

/** The watch must end a wait before the engine does, which would end the run. */
const getRejoinBudget = (arrivals: ArrivalWatch | undefined) => ({
  expected: minutes(1),
  deadline: REJOIN_TIMEOUT_MS + (arrivals === undefined ? 0 : minutes(1)),
})

export const waitForBrokerRejoin = ({
  from: failedBroker,
  arrivals,
  isInGroup,
}: FailedBrokerInputs & OutageOptions): Task =>
  waitFor<FailedBroker>({
    id: 'await-rejoin',
    waitsFor: 'rejoin',
    awaits: awaitFirstAnswer(
      () => [failedBroker.value().member],
      arrivals && ((failed, _, now) => arrivals.giveUp(now, failedBroker.value().broker, failed)),
    ),
    title: 'Wait until the broker has rejoined',
    brief: true,
    why: 'The platform should restart the broker. Wait until it has.',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: getRejoinBudget(arrivals),
    resolve: async (world) => {
      const { broker } = failedBroker.value()
      const now = await world.survey()
      // In a group, no other task reports that the broker is back.
      return (!isInGroup || isProjected(now)) && checkBrokerRejoined(now, failedBroker.value()).state === 'done'
        ? { nothing: `broker ${broker} is registered` }
        : { target: failedBroker.value() }
    },
    preview: ({ broker, member }, commands) => ({
      sentence: `wait until ${member} runs and broker ${broker} is registered again`,
      commands: [commands.list()],
    }),
    expect: withBrokerRejoined,
    done: arrivals?.check ?? checkBrokerRejoined,
  })

// For some causes of a broker's exit, kdr cannot check whether they have been repaired. It then asks the operator
// before it starts the broker. Each confirmation allows one start.

/** Returns the question to ask before this start, or null if there is none. */
export const findRepairQuestion = (now: Survey, broker: number): RepairQuestion | null => {
  const { confirm, because, instead } = classifyFailure(now, broker)
  return confirm === true ? { line: stripLogTimestamp(because), repair: instead ?? 'read its log' } : null
}

export const formatRepairQuestion = ({ line, repair }: RepairQuestion): readonly Message[] => [
  `it died of: ${line}`,
  advise`kdr cannot see whether the cause was repaired. Approve the start only if it was:
    otherwise the node dies again. To repair it: ${repair}`,
]

/**
 * The log lines whose cause the operator has confirmed as repaired, by broker id. The outer key is the task that
 * identified the failure, which keeps the confirmations of different runs apart. They are not journalled.
 */
const confirmedRepairs = new WeakMap<Task, Map<number, string>>()

const recordConfirmedRepair = ({ step }: Decision<unknown>, broker: number, { line }: RepairQuestion): void => {
  confirmedRepairs.set(step, (confirmedRepairs.get(step) ?? new Map<number, string>()).set(broker, omitDigits(line)))
}

/** Whether the broker has exited with the same log line again, after the operator had confirmed the repair. */
const hasDiedOfSameCause = ({ step }: Decision<unknown>, broker: number, { line }: RepairQuestion): boolean =>
  confirmedRepairs.get(step)?.get(broker) === omitDigits(line)

interface StartBrokerTarget extends NodeTarget, StartTarget {
  readonly broker: number
  readonly disk: 'intact' | 'blank' | 'unknown'
  readonly question: RepairQuestion | null
  /** What else the start needs if the node has a Kubernetes operator or a lost volume, and otherwise null. */
  readonly operated: OperatedStart | null
}

/** Classifies the node's disk: `blank` if any volume is empty or lost, and `intact` only if that is proven for all. */
const classifyStartDisk = (node: ClusterNode): StartBrokerTarget['disk'] => {
  const states = node.volumes.map(({ state }) => valueOrSafeChoice(state, 'unknown'))
  if (listLostClaims(node).length > 0 || states.some((state) => state === 'blank' || state === 'gone')) return 'blank'
  return states.length > 0 && states.every((state) => state === 'intact') ? 'intact' : 'unknown'
}

const DISK_LABELS: Readonly<Record<StartBrokerTarget['disk'], string>> = {
  intact: 'its own disk',
  blank: 'a BLANK disk',
  unknown: 'a disk that kdr could not read',
}

const describeBrokerStart = ({ broker, member, disk, question }: StartBrokerTarget) => {
  const start = `start ${member} (broker ${broker}) on ${DISK_LABELS[disk]}`
  const outcome =
    disk === 'blank'
      ? `kdr formats the disk if necessary, and broker ${broker} copies all its replicas again from their leaders`
      : `broker ${broker} registers again and catches up`
  if (question === null) return { sentence: start, ...(disk === 'intact' ? { outcome } : { changes: [outcome] }) }
  return { sentence: `${start}: was it repaired?`, changes: [...formatRepairQuestion(question), outcome] }
}

/** Builds the task that starts the failed broker, unless its platform does, and waits until it has rejoined. */
export const startFailedBroker = ({
  from: failedBroker,
  disks,
  guards = brokerStartGuards(),
  arrivals,
  isInGroup = false,
}: BrokerStartInputs & OutageOptions): Task => {
  /**
   * Whether this kdr process has tried to start the broker. A failed start before a resume does not count, because the
   * operator may have repaired its cause since.
   */
  let tried = false
  let isUnanswered = false
  return buildStartTask<StartBrokerTarget>({
    id: 'start-broker',
    waitsFor: 'rejoin',
    awaits: awaitFirstAnswer(
      ({ member }) => [member],
      (failed, _, now) => (tried && arrivals ? arrivals.giveUp(now, failedBroker.value().broker, failed) : failed),
    ),
    title: 'Start the failed broker and wait until it has rejoined',
    brief: true,
    why: 'The replicas of the broker are on its disk. If it starts there, it copies only what it missed.',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: getRejoinBudget(arrivals),
    guards: [...guards, recordLossAtStartGuard(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name } = failedBroker.value()
      const moved = describeBrokerMove(now, failedBroker.value())
      if (moved !== null) return { blocked: moved, hint: kdr('diagnose') }

      const { node, state } = observeNode(now, name) ?? {}
      if (node === undefined) return unknownNodeState(name)
      if (isAutoRestarting(node)) return { nothing: `the platform is starting ${name}` }
      if (state === 'stopped' || needsNewPod(now, node)) {
        const question = findRepairQuestion(now, broker)
        if (arrivals !== undefined && question !== null && hasDiedOfSameCause(failedBroker, broker, question))
          return {
            nothing: `NOT BACK: this run already started ${name}, and it died again: ${question.line}`,
            warning: 'followed-up',
          }
        if (arrivals?.listFailed().includes(broker) && classifyFailure(now, broker).mayRecur)
          return {
            nothing: `NOT BACK: this run already started ${name}, and it exited again`,
            warning: 'followed-up',
          }

        // Read the disks that the safety checks need. A "foreign" folder is one with the id of another topic.
        await disks.refresh(world, now, listCoStartedBrokers(now, broker))
        return (
          checkForeignFolders(now, disks.facts(), broker) ?? {
            target: {
              broker,
              member: name,
              uid: null,
              disk: classifyStartDisk(node),
              question,
              missing: listMissingRecordsAtStart(now, disks.facts(), listCoStartedBrokers(now, broker)),
              operated: planOperatedStart(now, name),
            },
          }
        )
      }

      if (isBrokerUp(now, broker)) return { nothing: `${name} runs and serves` }
      // The node runs a new process, or one that only needs more time. The next task waits for it.
      if (hasNewIncarnation(now, failedBroker.value()) || classifyFailure(now, broker).restart === 'wait')
        return { nothing: `${name} runs` }
      return { blocked: `${name} is ${state}: stop it first, then start it` }
    },
    raiseEffect: ({ disk }) => (disk === 'intact' ? 'restart' : 'change'),
    describe: describeBrokerStart,
    acceptLoss: disks.acceptLoss,
    onStart: ({ broker, question }) => {
      tried = true
      isUnanswered = false
      arrivals?.onStart(broker)
      disks.expire([broker])
      if (question !== null) recordConfirmedRepair(failedBroker, broker, question)
    },
    onStartError: (error) => {
      isUnanswered = isUnansweredChange(error)
    },
    expect: (now, target) => withBrokerRejoined(withoutCrashedElrMember(now, disks.facts(), target.broker), target),
    done: (now) => {
      const failed = failedBroker.value()
      const progress = tried && arrivals !== undefined ? arrivals.check(now, failed) : checkBrokerRejoined(now, failed)
      const state = getNodeState(findNodeByName(now, failed.member))
      // The request may never have arrived, so the node's last exit may still be the one before this run.
      if (isUnanswered && state === 'stopped' && progress.state !== 'under-way') {
        const detail = `NOT BACK: the request to start ${failed.member} got no answer, and it does not run`
        const unanswered = { ...progress, detail, fatalReason: detail }
        return arrivals === undefined ? unanswered : { ...arrivals.giveUp(now, failed.broker, unanswered), detail }
      }
      return isInGroup && progress.state === 'under-way' && state !== 'paused'
        ? { state: 'done', detail: `${failed.member} is starting`, routine: true }
        : progress
    },
  })
}

/** An extra wait, because ZooKeeper and the controllers check for expired sessions only periodically. */
const EXPIRY_DELAY_MS = seconds(3)

/**
 * Builds the task that reconnects a broker to its network. The broker answers at once, but its old session may still
 * expire afterwards, and later tasks would then see it as failed. So the task is done only when the broker has
 * registered again, or has kept its registration for a whole session timeout.
 */
export const reconnectBroker = ({
  from: failedBroker,
  disks,
  guards = brokerStartGuards(),
}: BrokerStartInputs): Task => {
  let hasSessionEnded = false
  let connectedAt: Instant | undefined
  return buildReconnectTask<NodeTarget & { readonly broker: number; readonly status: string }>({
    id: 'reconnect-broker',
    title: 'Reconnect the broker to its network',
    brief: true,
    why:
      'A broker that was cut off has its data. Back on its network it registers again. ' +
      'A restart would only make the outage longer.',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: { expected: seconds(20) },
    awaits: awaitBroker(failedBroker),
    guards: [...guards, recordLossAtStartGuard(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name } = failedBroker.value()
      const moved = describeBrokerMove(now, failedBroker.value())
      if (moved !== null) return { blocked: moved, hint: kdr('diagnose') }

      const node = findNodeByName(now, name)
      if (node === undefined || !node.waiting.known || !node.uid.known)
        return { unknown: `kdr cannot see whether ${name} is on its network` }
      if (node.waiting.value?.reason !== 'NoNetwork') return { nothing: `${name} is connected to its network` }

      hasSessionEnded = checkRegistrationGone(now, broker).state === 'done'
      connectedAt = undefined
      await disks.refresh(world, now, [broker])
      return { target: { broker, member: name, uid: node.uid.value, status: getBrokerStatus(now, broker).status } }
    },
    describe: ({ broker, member }) => ({
      sentence: `connect ${member} (broker ${broker}) to the network of the other brokers`,
      outcome: `broker ${broker} registers again and catches up`,
    }),
    expect: withBrokerRejoined,
    done: (now, { broker }) => {
      connectedAt ??= now.takenAt
      hasSessionEnded ||= checkRegistrationGone(now, broker).state === 'done'
      const progress = checkBrokerRejoined(now, failedBroker.value())
      const remaining = connectedAt + findLongestSession(now) + EXPIRY_DELAY_MS - now.takenAt
      if (progress.state !== 'done' || hasSessionEnded || remaining <= 0) return progress
      return { state: 'under-way', detail: `broker ${broker} answers, but its old session may still expire`, remaining }
    },
  })
}
