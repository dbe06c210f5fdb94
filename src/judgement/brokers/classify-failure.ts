// Classifies why one broker has failed, and whether a restart helps, because a restart prolongs or hides some failures.
// `classifyFailure` tries the rules of `FAILURE_RULES` in order. The rules for disks and logged errors are in
// failure-rules.ts.

import { advise, adviseDoctor, kdr, type Message } from '../../model/advice.ts'
import { MEMORY_ADVICE, OPEN_FILES_ADVICE, SUSPECT_MEMORY_ADVICE } from '../../model/failure-causes.ts'
import { isKnownAs, mapKnown, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, countNodeExits, getFullLine, hasOldRevision } from '../../model/node.ts'
import { findBrokerById, findBrokerNode, type Survey } from '../../model/survey.ts'
import { adviseOnFailedStart, isExpiredCertificate, isRefusedLogin } from '../starts/last-change.ts'
import { findMachineObstacle } from '../starts/obstacles.ts'
import {
  describeKubernetesNode,
  findMissingObjectObstacle,
  findReportedObstacle,
  formatManualRepair,
} from '../starts/pod-obstacles.ts'
import { adviseOnUnreachedQuorum } from '../starts/quorum-address.ts'
import { findKraftObstacle, isKraftOnZooKeeper } from '../starts/zookeeper-disk.ts'
import { isWaitingFor } from '../survey-views.ts'
import {
  addStartErrors,
  findExitCause,
  findLoggedCause,
  hasExitedWithError,
  listSignalsSinceStart,
  NO_QUORUM_PATTERN,
  quoteFatalError,
} from './exit-cause.ts'
import {
  type BrokerFailure,
  type BrokerFailureKind,
  buildFailure,
  classifyByDiskSpace,
  classifyByEmptyDisk,
  classifyByLog,
  classifyByMissingIdentity,
  classifyByVolume,
  classifyByVoters,
  classifyCause,
  classifyServingBroker,
  type FailureFacts,
  type FailureRule,
  findLogSignal,
  getLogSource,
  toObstacleFailure,
} from './failure-rules.ts'
import { describeOldRevision, findBadRollout } from './rollouts.ts'
import { adviseOnSilentBroker, advisePortCheck, isOnlyUnreached } from './silent-broker.ts'
import {
  describeRepeatedError,
  findConnectionFailure,
  findManualRepair,
  getBrokerStatus,
  hasQuorum,
  isBrokerUp,
  isHungWhileRegistered,
  isQuorumLost,
  isSilentWithoutProof,
  listFailedLogDirs,
} from './status.ts'

const REPLACE_VOLUME_NOTE = 'kdr gives the broker an empty volume, if other brokers have its replicas in sync'

/**
 * Classifies the failures that the platform itself reports: images, Kubernetes nodes, volume claims and quotas. In most
 * of these cases, a restart does not provide what the platform waits for.
 */
const classifyByWaitingReason: FailureRule = ({ node }) => {
  if (!node.waiting.known || node.waiting.value === null) return null
  // A pod on an old revision of its StatefulSet gets replaced, so what it waits for matters only if its volume is lost.
  if (hasOldRevision(node) && node.waiting.value.reason !== 'VolumeLost') return null
  const { reason, message } = node.waiting.value
  const { by } = node.waiting
  if (reason === 'NoNetwork') return buildFailure('network', 'yes', message, null, by)
  if (reason === 'VolumeLost') return buildFailure('blank-disk', 'yes', message, REPLACE_VOLUME_NOTE, by)
  if (reason === 'ScaledDown')
    return buildFailure('scaled-down', 'yes', message, 'find out why it was scaled down: it may happen again', by)

  const obstacle = findMachineObstacle(node) ?? findReportedObstacle(node)
  if (obstacle !== null) return toObstacleFailure(obstacle)
  if (reason === 'NotCreated') return buildFailure('scheduling', 'wait', message, null, by)
  return reason === 'Attaching' ? buildFailure('volume', 'wait', `${reason}: ${message}`, null, by) : null
}

/** Classifies a broker whose node should run, but which the platform has not started yet. */
const classifyPending: FailureRule = ({ survey, node }) => {
  const waiting = valueForDisplay(node.waiting, null)
  // Between two restarts by the platform, the cause of the last exit still counts.
  if (!isKnownAs(node.state, 'pending') || isWaitingFor(node, 'Restarting')) return null
  const reason = waiting === null ? '' : `: ${waiting.reason}: ${waiting.message}`
  // Only Kubernetes schedules.
  const state = ['process', 'hosts', 'docker'].includes(survey.target.platform)
    ? 'is being started'
    : `should run but is not scheduled yet${describeKubernetesNode(node)}`
  return buildFailure('scheduling', 'wait', `${node.name} ${state}${reason}`, null, node.state.by)
}

/**
 * Reports that the pod's Kubernetes node is unreachable or unhealthy. The pod may still run there, so it must not be
 * started a second time elsewhere.
 */
const classifyByKubernetesNode = ({
  name,
  machine: kubernetesNode,
  nodeTrouble,
  state,
}: ClusterNode): BrokerFailure | null => {
  if (!nodeTrouble.known || nodeTrouble.value === null) return null
  const where = valueForDisplay(kubernetesNode, null) ?? 'its Kubernetes node'
  const instead =
    `bring ${where} back. Only if its machine is certainly off, delete the Kubernetes node: ` +
    'its pods are then scheduled elsewhere'
  return buildFailure('node', 'no', `${name} is on ${where}: ${nodeTrouble.value}`, instead, state.by)
}

const KIND_BY_REPAIR = { machine: 'node', cordon: 'node', memory: 'oom', heap: 'oom', probe: 'probe' } as const

/**
 * Returns what a person must repair because the platform cannot keep one of these brokers running. Only the first such
 * broker is reported. Returns undefined if there is none.
 */
export const adviseManualRepair = (now: Survey, brokers: readonly number[]): Message | undefined =>
  brokers.flatMap((id) => findManualRepair(now, findBrokerNode(now, id)) ?? []).map(formatManualRepair)[0]

const classifyByRepair = ({ survey, node }: Pick<FailureFacts, 'survey' | 'node'>): BrokerFailure | null => {
  const repair = findManualRepair(survey, node)
  return (
    repair &&
    buildFailure(KIND_BY_REPAIR[repair.cause], 'no', repair.because, formatManualRepair(repair), node.state.by)
  )
}

/** Classifies a broker that logged NODEEXISTS, because ZooKeeper still had its registration from before the restart. */
const classifyByOldRegistration: FailureRule = (facts) => {
  const signal = findLogSignal(facts, 'node-exists')
  if (signal === undefined) return null
  if (facts.running)
    return buildFailure(
      'fatal-start-up',
      'wait',
      signal.line,
      'the broker retries until its old registration has expired',
      getLogSource(facts),
    )

  const expired = hasQuorum(facts.survey) && facts.broker.registered.known && !facts.broker.registered.value
  const instead = expired ? 'the old registration has expired' : 'wait until the old registration has expired'
  return buildFailure('fatal-start-up', 'yes', signal.line, instead, getLogSource(facts))
}

const classifyByMemory: FailureRule = (facts) => {
  const { lastExit } = facts.node
  const logged = facts.signals.known ? findLoggedCause(facts.signals.value) : undefined
  if (logged?.cause.kind === 'oom') return classifyCause(facts, logged.cause, logged.line)
  // A broker that has just restarted after an OOM kill still counts, because it will probably be killed again.
  const isJustStarted = facts.running && facts.status.status === 'starting'
  if ((facts.running && !isJustStarted) || !lastExit.known || lastExit.value?.oomKilled !== true) return null
  const because = `${isJustStarted ? 'started again after it was ' : ''}killed by the kernel because memory ran out`
  return buildFailure('oom', isJustStarted ? 'wait' : 'yes', because, MEMORY_ADVICE, lastExit.by)
}

const CONNECTION_FAILURE_ADVICE = {
  certificate: 'renew its certificate before the restart: otherwise it may not start again',
  'open-files': OPEN_FILES_ADVICE,
} as const

const classifyByConnections: FailureRule = ({ survey, broker }) => {
  const found = findConnectionFailure(survey, broker.id)
  if (found === null) return null
  const advice = broker.showsOldCertificate ? null : CONNECTION_FAILURE_ADVICE[found.cause]
  return buildFailure(found.cause, 'yes', found.because, advice, broker.reachable.by)
}

const SESSION_LOSS_ADVICE = 'look for long garbage collections, a CPU limit, and its network to the quorum'

/**
 * Reports a broker that keeps losing its session with the quorum. Its process never exits, so the platform does not
 * restart it.
 */
const classifyBySessionLosses: FailureRule = ({ broker: { flaps, registered } }) =>
  flaps?.kind === 'session'
    ? buildFailure('flapping', 'yes', flaps.because, `if it continues, ${SESSION_LOSS_ADVICE}`, registered.by)
    : null

const classifyByPause: FailureRule = ({ node, status }) =>
  isKnownAs(node.state, 'paused') ? buildFailure('hung', 'yes', status.because, null, node.state.by) : null

/** Classifies a broker whose process runs, but which does not serve. */
const classifyRunning: FailureRule = (facts) => {
  const { survey, broker, node, status } = facts
  if (!facts.running) return null
  // A broker registers only after it has recovered its logs.
  const cure = isOnlyUnreached(survey, broker.id) ? advisePortCheck([broker.id]) : SUSPECT_MEMORY_ADVICE
  const hung = buildFailure('hung', 'yes', status.because, `if a restart does not help, ${cure}`, node.state.by)
  if (isHungWhileRegistered(survey, broker.id)) return hung
  if (isSilentWithoutProof(survey, broker.id))
    return buildFailure('unknown', 'no', status.because, adviseOnSilentBroker(broker.id), node.state.by)

  const recovery = findLogSignal(facts, 'log-recovery')
  if (recovery !== undefined)
    return buildFailure(
      'log-recovery',
      'wait',
      recovery.line,
      'wait: if the broker is killed, its log recovery starts over',
      getLogSource(facts),
    )
  if (status.status === 'starting')
    return buildFailure('running-unregistered', 'wait', status.because, null, node.startedAt.by)
  if (status.status === 'unknown')
    return buildFailure(
      'unknown',
      'no',
      status.because,
      advise`check the network, TLS and login between kdr and the broker: ${kdr('doctor')}`,
      node.state.by,
    )
  // A broker that answers requests has finished recovering its logs, so waiting does not help.
  if (facts.broker.uninformed === true) return buildFailure('hung', 'yes', status.because, null, node.state.by)

  const doubt = 'it may be recovering its logs'
  if ((!node.signals.known && !isKnownAs(facts.broker.reachable, true)) || !node.startedAt.known)
    return buildFailure(
      'running-unregistered',
      'wait',
      `${status.because}; ${doubt}`,
      `read its log: ${doubt}`,
      node.signals.by,
    )
  if (status.status === 'hung') return hung
  return buildFailure('running-unregistered', 'yes', status.because, null, facts.broker.registered.by)
}

/** Classifies a broker that has exited because it did not reach the quorum. */
const classifyByUnreachedQuorum = (facts: FailureFacts, lastWords: string): BrokerFailure => {
  const { survey, node } = facts
  const line = addStartErrors(node, lastWords)
  const build = (restart: BrokerFailure['restart'], instead: Message) =>
    buildFailure('fatal-start-up', restart, line, instead, getLogSource(facts))
  if (isRefusedLogin(line) || isExpiredCertificate(line) || isKraftOnZooKeeper(survey, node))
    return {
      ...build(hasQuorum(survey) ? 'yes' : 'no', adviseOnFailedStart(survey, node)),
      mayRecur: true,
      confirm: true,
    }
  if (isQuorumLost(survey)) return build('no', 'bring the metadata quorum back first')
  if (!hasQuorum(survey))
    return build('no', advise`kdr sees no quorum either: read the logs of its nodes, and run ${kdr('doctor')}`)
  const { cure, isOutdated } = adviseOnUnreachedQuorum(survey, node)
  return { ...build('yes', cure), mayRecur: true, ...(isOutdated && { confirm: true }) }
}

/** Classifies a broker that has exited with a fatal error whose cause kdr does not know. */
const classifyByFatalError: FailureRule = (facts) => {
  if (!facts.signals.known) return null
  const [signals, source] = [facts.signals.value, getLogSource(facts)]
  const noQuorum = signals.find((signal) => signal.kind === 'fatal' && NO_QUORUM_PATTERN.test(getFullLine(signal)))
  if (noQuorum !== undefined) return classifyByUnreachedQuorum(facts, noQuorum.line)

  const error = quoteFatalError(signals)
  if (error === undefined) return null
  return facts.everStarted
    ? buildFailure('exited', 'yes', error, 'read the log lines before it: it may happen again', source)
    : classifyCause(facts, { kind: 'fatal-start-up', advice: adviseOnFailedStart(facts.survey, facts.node) }, error)
}

/** An unread log may name a cause that needs a repair, so kdr asks for that repair as if it had read one. */
const classifyByUnreadLog: FailureRule = (facts) => {
  const { node, signals } = facts
  if (signals.known || !hasExitedWithError(node)) return null
  const because = `${node.name} exited with an error, and kdr could not read its log`
  return classifyCause(facts, { kind: 'exited', advice: 'read its log, and repair the cause' }, because)
}

/** Classifies a broker that has exited, by its last log lines and its exit status. */
const classifyByExit: FailureRule = (facts) => {
  const { node } = facts
  // Without an exit status the log decides, and without both the last case refuses the start.
  const exit = valueOrSafeChoice(node.lastExit, null)
  const ifRepeated = (countNodeExits(facts.survey.target, node) ?? 0) > 1 ? SUSPECT_MEMORY_ADVICE : null
  const killed = (because: string, source: string) => buildFailure('killed', 'yes', because, ifRepeated, source)
  if (exit?.signal === 'SIGKILL' || exit?.code === 137)
    return killed(addStartErrors(node, `${node.name} was killed (SIGKILL)`), node.lastExit.by)
  // A process that fails before Kafka logs anything leaves the shutdown of the earlier process as the last signal.
  const hasFailedSince = hasExitedWithError(node) && node.finalError !== undefined
  if (findLogSignal(facts, 'controlled-shutdown') !== undefined && !hasFailedSince)
    return buildFailure(
      'exited',
      'yes',
      addStartErrors(node, `${node.name} was asked to stop and did so`),
      null,
      getLogSource(facts),
    )

  const error = findExitCause(node)
  if (error !== undefined && node.startErrors !== undefined) {
    const advice = adviseOnFailedStart(facts.survey, node)
    return { ...buildFailure('exited', 'yes', error, advice, getLogSource(facts)), mayRecur: true }
  }
  if (error !== undefined)
    return buildFailure(
      'exited',
      'yes',
      `${node.name} exited with code ${exit?.code}, and its log ends with: ${error}`,
      'repair that cause first, otherwise it may happen again',
      getLogSource(facts),
    )
  if (exit !== null)
    return buildFailure(
      'exited',
      'yes',
      `${node.name} exited with ${exit.signal ?? `code ${exit.code ?? 'unknown'}`}`,
      null,
      node.lastExit.by,
    )
  if (isWaitingFor(node, 'NoContainer'))
    return buildFailure(
      'exited',
      'yes',
      `the container ${node.name} was removed, with its log and its exit status`,
      null,
      node.waiting.by,
    )
  if (node.signals.known)
    return killed(`${node.name} ended without a final log line, as after SIGKILL`, getLogSource(facts))
  return buildFailure(
    'unknown',
    'no',
    `${node.name} does not run, and neither its exit status nor its log could be read`,
    'read its log',
    node.signals.by,
  )
}

/**
 * Classifies a running broker like `classifyRunning`, and adds any error that its log repeats as a hint at the cause.
 */
const classifyRunningWithLog: FailureRule = (facts) => {
  const failure = classifyRunning(facts)
  const repeated = describeRepeatedError(facts.node)
  return failure === null || repeated === null ? failure : { ...failure, because: `${failure.because}; ${repeated}` }
}

/** Wraps a rule so that a broker that is starting is not restarted, whatever its log said before. */
const skipWhileStarting =
  (rule: FailureRule): FailureRule =>
  (facts) => {
    const found = rule(facts)
    if (found?.restart !== 'yes' || !facts.running) return found
    const running = classifyRunning(facts)
    return running?.restart === 'wait' ? running : found
  }

const classifyByZooKeeperDisk: FailureRule = ({ survey, node }) => toObstacleFailure(findKraftObstacle(survey, node))

const classifyByMissingObject: FailureRule = ({ survey, node }) =>
  toObstacleFailure(findMissingObjectObstacle(survey, node))

/** The rules, in order of precedence. Rules that look at the current state come before those that read an old log. */
const FAILURE_RULES: readonly FailureRule[] = [
  classifyByZooKeeperDisk,
  classifyByMissingObject,
  classifyByRepair,
  classifyByWaitingReason,
  classifyPending,
  classifyByVoters,
  classifyByPause,
  classifyByDiskSpace,
  classifyByVolume,
  classifyByMissingIdentity,
  classifyByConnections,
  classifyBySessionLosses,
  skipWhileStarting(classifyByLog),
  classifyByEmptyDisk,
  classifyByOldRegistration,
  classifyByMemory,
  classifyRunningWithLog,
  classifyByFatalError,
  classifyByUnreadLog,
  classifyByExit,
]

/** Failures that a change of the pod template can cause. Failures of disks are never blamed on a rollout. */
const TEMPLATE_FAILURES: readonly BrokerFailureKind[] = [
  'fatal-start-up',
  'image',
  'missing-object',
  'scheduling',
  'exited',
  'killed',
  'running-unregistered',
  'unknown',
]

/** Rewrites a failure if a rollout of the StatefulSet, or a pod on an old revision, is its cause. */
const explainByRollout = ({ survey, node, running }: FailureFacts, failure: BrokerFailure): BrokerFailure => {
  if (!TEMPLATE_FAILURES.includes(failure.kind)) return failure
  const badRollout = findBadRollout(survey, [node])
  if (badRollout !== null)
    return { ...failure, because: badRollout.line, instead: advise`${badRollout.because}: ${badRollout.instead}` }
  if (!hasOldRevision(node)) return failure
  const [because, instead] = [describeOldRevision([node]), 'kdr replaces the pod']
  return buildFailure('fatal-start-up', running ? 'wait' : 'yes', because, instead, node.state.by)
}

const ORDERED_RESTART = { restart: 'yes', instead: 'kdr restarts it, because --broker names it' } as const

const buildUnknownFailure = (because: string, source: string): BrokerFailure =>
  buildFailure('unknown', 'no', because, adviseDoctor(), source)

/**
 * Returns why a broker has failed, and whether to restart it. The first rule that recognises a failure decides, and
 * only the log of the broker's latest process counts. A healthy broker gets the kind `healthy` and may be restarted,
 * unless a problem of its disks would keep it from starting again. With `mayStopSilent`, the same holds for a silent
 * broker of which kdr cannot tell whether it hangs.
 */
export const classifyFailure = (survey: Survey, id: number, { mayStopSilent = false } = {}): BrokerFailure => {
  const broker = findBrokerById(survey, id)
  if (broker === undefined)
    return buildUnknownFailure(
      survey.brokers.known ? `broker ${id} is not one of the known brokers` : survey.brokers.why,
      survey.brokers.by,
    )

  const node = findBrokerNode(survey, id)
  const status = getBrokerStatus(survey, id)
  if (node === undefined) return buildUnknownFailure(status.because, broker.member.by)
  if (!node.state.known)
    return (
      classifyByRepair({ survey, node }) ??
      classifyByKubernetesNode(node) ??
      buildUnknownFailure(status.because, broker.member.by)
    )

  const running = node.state.value === 'running'
  const facts: FailureFacts = {
    survey,
    broker,
    node,
    status,
    running,
    signals: mapKnown(node.signals, listSignalsSinceStart),
    everStarted: node.signals.known && node.signals.value.some(({ kind }) => kind === 'started'),
  }
  if (status.status === 'up') {
    const serving =
      classifyByZooKeeperDisk(facts) ??
      classifyServingBroker(facts) ??
      classifyBySessionLosses(facts) ??
      buildFailure('healthy', 'yes', status.because, null, node.state.by)
    return { ...serving, evidence: [...serving.evidence, ...status.evidence] }
  }

  for (const rule of FAILURE_RULES) {
    const found = rule(facts)
    const isOrdered = mayStopSilent && found?.kind === 'unknown' && isSilentWithoutProof(survey, id)
    const verdict = found && explainByRollout(facts, isOrdered ? { ...found, ...ORDERED_RESTART } : found)
    if (verdict !== null) return { ...verdict, evidence: [...verdict.evidence, ...status.evidence] }
  }
  return buildUnknownFailure(status.because, node.state.by)
}

// The rest of this file says whether a broker ran out of disk space, and whether its disk is still full. The scenario
// `single-broker` repairs every other failure.

/** Describes the broker's disk that was measured as full, or returns null if none was. */
export const describeFullDisk = (now: Survey, id: number): string | null => {
  const [broker, node] = [findBrokerById(now, id), findBrokerNode(now, id)]
  if (broker === undefined || node === undefined) return null
  const found = classifyByDiskSpace({ broker, node, running: isKnownAs(node.state, 'running') })
  return found?.kind === 'disk-full' ? found.because : null
}

type DiskSpaceStatus =
  /** The disk was measured as full. */
  | { readonly freeSpace: 'none'; readonly because: string }
  /** The broker died of a full disk, and kdr cannot measure the disk now, for example in a pod that crashes. */
  | { readonly freeSpace: 'unseen'; readonly because: string }
  /** The disk is not full now. `because` is the cause of the exit, if that was a full disk. */
  | { readonly freeSpace: 'enough'; readonly because: string | null }

/** Returns whether the broker's disk is full now, may still be full, or has enough space. */
export const getDiskSpaceStatus = (now: Survey, id: number): DiskSpaceStatus => {
  const full = describeFullDisk(now, id)
  if (full !== null) return { freeSpace: 'none', because: full }
  const { kind, because, confirm } = classifyFailure(now, id)
  if (kind !== 'disk-full') return { freeSpace: 'enough', because: null }
  const volumes = findBrokerNode(now, id)?.volumes ?? []
  const unreadable =
    volumes.length === 0 || volumes.some(({ usableBytes, totalBytes }) => !usableBytes.known || !totalBytes.known)
  // `confirm` means that kdr could not measure whether the cause of the exit was repaired.
  return { freeSpace: confirm === true && unreadable ? 'unseen' : 'enough', because }
}

/**
 * Whether the broker serves without one of its log directories, whose disk is still full or has been repaired. Kafka
 * uses a failed log directory again only after a restart (KIP-112).
 */
export const isServingWithoutLogDir = (now: Survey, id: number): boolean =>
  isBrokerUp(now, id) && listFailedLogDirs(now, id).some(({ full, repaired }) => full || repaired)
