// Decides whether one broker is up, and which of its log directories have failed. A broker that kdr cannot reach is not
// necessarily down: that needs a second source. This is the platform, a quorum that no longer has the broker
// registered, or the brokers that have dropped it from their ISRs or cannot reach it either. Without one, its status is
// unknown.
import { nameBrokers } from '../../model/broker-names.ts'
import { isFullVolume } from '../../model/disks.ts'
import {
  explainUnread,
  type Fact,
  hasFacts,
  listAllBrokerIds,
  listNodesWithoutBroker,
  listUnmatchedBrokerNodes,
  type UnreadFact,
} from '../../model/facts.ts'
import {
  isKnownAs,
  isKnownFalse,
  isKnownTrue,
  isUnknownBecause,
  type Known,
  mayStillCome,
  valueForDisplay,
  valueOrSafeChoice,
} from '../../model/known.ts'
import {
  type ClusterNode,
  isNodeDown,
  isVoter,
  type LogSignal,
  type ManualRepair,
  type NodeVolume,
} from '../../model/node.ts'
import type { PartitionRow, PartitionTable } from '../../model/partitions.ts'
import { isVoterActive } from '../../model/quorum.ts'
import {
  type DiagnosisClue,
  findBrokerById,
  findBrokerNode,
  isQuorumHidden,
  type Survey,
  type SurveyedBroker,
} from '../../model/survey.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatDuration, formatInstant, minutes, seconds } from '../../units.ts'
import { evidenceAgainst, evidenceFor } from '../findings.ts'
import { describeLoggedDamage, getKraftView, getZooKeeperView, isMisadvertised } from '../survey-views.ts'

export type BrokerState = 'up' | 'down' | 'hung' | 'starting' | 'unknown'

export interface BrokerStatus {
  readonly status: BrokerState
  readonly because: string
  readonly evidence: readonly DiagnosisClue[]
}

/**
 * A broker that has run for less than this and is not registered is still starting. Loading its logs may take longer,
 * which its log shows. The time then counts again from the end of the loading.
 */
export const BROKER_STARTUP_MS = minutes(2)
/** The same for a broker whose files have changed since its start. It needs a restart anyway, so kdr waits less. */
const OUTDATED_STARTUP_MS = seconds(20)

/**
 * Whether ZooKeeper or the KRaft controllers are known to have a quorum. Without one, the brokers' registrations and
 * the metadata may be out of date.
 */
export const hasQuorum = (survey: Survey): boolean =>
  survey.coordination.known && isKnownTrue(survey.coordination.value.quorum)

export const isQuorumLost = ({ coordination }: Survey): boolean =>
  coordination.known && isKnownFalse(coordination.value.quorum)

/**
 * Whether the list of registered brokers can be trusted, which needs a quorum. A managed service does not show its
 * quorum, so there kdr trusts the list of brokers in the Metadata response.
 */
const trustsRegistrations = (survey: Survey): boolean => hasQuorum(survey) || isQuorumHidden(survey)

/** Whether a quorum no longer has the broker registered, so that the cluster itself treats it as dead. */
const isUnregistered = (survey: Survey, broker: SurveyedBroker): boolean =>
  trustsRegistrations(survey) && isKnownFalse(broker.registered)

const NOT_RUNNING_STATES = new Set(['stopped', 'paused', 'pending'])

/**
 * Whether the broker certainly does not serve: the platform says that it does not run, or a working quorum no longer
 * lists it as registered. Stopping or restarting such a broker cannot shrink any ISR.
 */
export const isOutOfService = (survey: Survey, id: number): boolean => {
  const broker = findBrokerById(survey, id)
  if (broker === undefined) return false
  const node = findBrokerNode(survey, id)
  return isUnregistered(survey, broker) || (node?.state.known === true && NOT_RUNNING_STATES.has(node.state.value))
}

/**
 * Whether replica lists name the broker, but no node runs it: it was taken out of service, or its container was
 * deleted. The signs are that the quorum has it unregistered, and that every broker node runs another broker.
 */
export const isBrokerWithoutNode = (survey: Survey, id: number): boolean => {
  const broker = findBrokerById(survey, id)
  if (broker === undefined || broker.member.known || !hasFacts(survey, 'members')) return false
  return listNodesWithoutBroker(survey).length === 0 && isUnregistered(survey, broker) && !isKnownTrue(broker.reachable)
}

/** Lists what the platform, the registration and the connection say, each as evidence for or against `up`. */
const collectStatusEvidence = (broker: SurveyedBroker, node: ClusterNode | undefined): readonly DiagnosisClue[] => {
  const toClue = (up: boolean, what: string, source: string) => (up ? evidenceFor : evidenceAgainst)('up', what, source)
  const name = `broker ${broker.id}`
  const toNodeClue = ({ name: nodeName, state }: ClusterNode) =>
    toClue(
      isKnownAs(state, 'running'),
      `${nodeName}, the node of ${name}, is ${state.known ? state.value : `in an unknown state (${state.why})`}`,
      state.by,
    )

  const toFlagClue = (flag: Known<boolean>, yes: string, no: string, verb: string) =>
    flag.known
      ? toClue(flag.value, `${name} ${flag.value ? yes : no}`, flag.by)
      : toClue(false, `${name} may or may not ${verb} (${flag.why})`, flag.by)

  return [
    node === undefined ? toClue(false, `${name} belongs to no known node`, broker.member.by) : toNodeClue(node),
    toFlagClue(broker.registered, 'is registered', 'is not registered', 'be registered'),
    toFlagClue(broker.reachable, 'answers', 'refuses connections', 'answer'),
  ]
}

type BrokerStateReason = Omit<BrokerStatus, 'evidence'>

/** Whether the broker loads or recovers its logs. If its log is unread, the question before a stop says that it may. */
const isRecoveringLogs = (node: ClusterNode): boolean => {
  if (!node.signals.known) return false
  const kinds = node.signals.value.map((signal) => signal.kind)
  return kinds.lastIndexOf('log-recovery') > kinds.lastIndexOf('started')
}

/**
 * Whether the node cannot serve because of other nodes: a registry without its brokers, or any node without the quorum.
 * Voters that the same probe kills do not excuse each other.
 */
const waitsForOtherNodes = (now: Survey, node: ClusterNode): boolean => {
  const failing = valueOrSafeChoice(now.members, []).filter(
    (other) => other.name !== node.name && (isNodeDown(other) || other.isUnready === true),
  )
  if (isVoter(node)) return !hasQuorum(now) && failing.some((each) => isVoter(each) && each.repair?.cause !== 'probe')
  if (isQuorumLost(now) || (!hasQuorum(now) && failing.some(isVoter))) return true
  return !node.roles.includes('broker') && failing.some(({ roles }) => roles.includes('broker'))
}

/** The signals that a kill by a probe can leave. Kafka 3.5 answers SIGTERM during its start with a fatal error. */
const SIGNALS_OF_A_KILL: readonly LogSignal['kind'][] = [
  'started',
  'log-recovery',
  'controlled-shutdown',
  'node-exists',
  'fatal',
]

/** A probe also kills a node that waits for others, or that its log shows to be broken. It is then not the cause. */
const confirmProbeRepair = (now: Survey, node: ClusterNode, repair: ManualRepair): ManualRepair | null => {
  if (valueOrSafeChoice(node.signals, []).some(({ kind }) => !SIGNALS_OF_A_KILL.includes(kind))) return null
  if (isRecoveringLogs(node)) return { ...repair, because: `${repair.because}, before it has recovered its logs` }
  return node.hasLostQuorum || waitsForOtherNodes(now, node) ? null : repair
}

/** Returns what a person has to repair because another start would fail like the last ones, or null if a start may help. */
export const findManualRepair = (now: Survey, node: ClusterNode | undefined): ManualRepair | null => {
  if (node?.repair === undefined) return null
  const { repair, signals } = node
  if (repair.cause === 'heap')
    return valueOrSafeChoice(signals, []).some(({ kind }) => kind === 'out-of-memory') ? repair : null
  return repair.cause === 'probe' ? confirmProbeRepair(now, node, repair) : repair
}

/** Returns the cause that the platform gives for a node that does not serve, as ": cause", or else an empty text. */
const describePlatformCause = (now: Survey, node: ClusterNode | undefined): string => {
  const waiting = node && valueForDisplay(node.waiting, null)
  const isUsefulReason = ['Unschedulable', 'VolumeLost', 'NodeLost'].includes(waiting?.reason ?? '')
  const cause = findManualRepair(now, node)?.because ?? (isUsefulReason ? waiting?.message : undefined)
  return cause === undefined ? '' : `: ${cause}`
}

export const computeUptime = (survey: Survey, node: ClusterNode): number | null =>
  node.startedAt.known && node.startedAt.value !== null ? survey.takenAt - node.startedAt.value : null

const explainMissingMetadata = (broker: SurveyedBroker): string => {
  const { cutOffFromController: controller, failingAddress } = broker
  if (broker.hasUnboundListener)
    return `it does not listen at ${failingAddress}, perhaps because that port was in use at its start. It needs a restart`
  if (failingAddress !== undefined)
    return `the controller, broker ${controller}, does not reach it at ${failingAddress}, its address in advertised.listeners`
  return controller === undefined
    ? 'it needs a restart. If that does not help, check the network between the controller and this broker'
    : `the controller, broker ${controller}, logs that its connections to it time out. The likely cause is the network`
}

export const describeChangedFile = ({ changedFile }: ClusterNode): string =>
  `it needs a restart to read ${changedFile}, which has changed`

/** Returns a clause that quotes the error that a running broker repeats in its log, or null if there is none. */
export const describeRepeatedError = ({ name, repeatedErrors: [first] = [] }: ClusterNode): string | null =>
  first === undefined ? null : `the log of ${name} repeats "${first.text}"`

/** Says how other brokers show that this silent one has failed. A dry run may predict that it has stopped or answers. */
const describeWitnesses = ({ droppedBy, unreachedBy, registered, reachable }: SurveyedBroker): string | null => {
  if (!isKnownTrue(registered) || isKnownTrue(reachable)) return null
  if (droppedBy !== undefined && isUnknownBecause(reachable, 'timeout'))
    return (
      'hangs, perhaps on a stalled disk or for lack of memory: it is registered and leads partitions, but does not ' +
      `answer, and stays out of the ISRs of ${nameBrokers(droppedBy)}`
    )
  return unreachedBy === undefined
    ? null
    : `is registered, but neither kdr nor ${nameBrokers(unreachedBy)} can reach it: its ports are blocked, or it hangs`
}

/**
 * Decides the status of a broker whose process runs. `broker.uninformed` means that the broker has not received any
 * metadata from a controller since its start.
 */
const classifyRunningBroker = (survey: Survey, broker: SurveyedBroker, node: ClusterNode): BrokerStateReason => {
  const name = `broker ${broker.id} (${node.name})`
  const uptime = computeUptime(survey, node)
  const sinceLoading = survey.takenAt - (node.logsLoadedAt ?? Number.NEGATIVE_INFINITY)
  const isJustStarted = uptime !== null && Math.min(uptime, sinceLoading) < BROKER_STARTUP_MS
  const isOutdated = node.changedFile !== undefined && Math.min(uptime ?? 0, sinceLoading) >= OUTDATED_STARTUP_MS
  if (isKnownTrue(broker.registered) && isKnownTrue(broker.reachable)) {
    if (broker.uninformed !== true || uptime === null)
      return { status: 'up', because: `${name} runs, is registered and answers` }
    if (isJustStarted && !isOutdated && broker.failingAddress === undefined)
      return { status: 'starting', because: `${name} started ${formatDuration(uptime)} ago and has no metadata yet` }
    const because =
      `${name} runs and answers, but no controller has reached it since it started ${formatDuration(uptime)} ago: ` +
      (isOutdated ? describeChangedFile(node) : explainMissingMetadata(broker))
    return { status: 'hung', because }
  }
  if (node.waiting.known && node.waiting.value?.reason === 'NoNetwork')
    return { status: 'down', because: `${name} runs, but ${node.waiting.value.message}` }
  if (isUnregistered(survey, broker)) {
    if (isRecoveringLogs(node)) return { status: 'starting', because: `${name} is loading its logs` }
    const hasServed = isKnownTrue(broker.reachable) && node.hasLostQuorum === true
    if (isJustStarted && !hasServed && !isOutdated)
      return { status: 'starting', because: `${name} started ${formatDuration(uptime)} ago and is not registered yet` }
    if (isKnownTrue(broker.reachable))
      return { status: 'down', because: `${name} runs and answers, but is not registered in the cluster` }
    return isKnownFalse(broker.reachable)
      ? { status: 'down', because: `${name} runs, but is not registered and refuses connections` }
      : {
          status: 'hung',
          because: `${name} runs, but is not registered and does not answer, perhaps for lack of memory`,
        }
  }
  if (isKnownFalse(broker.reachable) && (isJustStarted || isRecoveringLogs(node)))
    return { status: 'starting', because: `${name} runs and does not listen yet` }
  // A broker registers and opens its port before it answers there.
  if (isJustStarted && isUnknownBecause(broker.reachable, 'timeout') && isKnownTrue(broker.registered))
    return { status: 'starting', because: `${name} started ${formatDuration(uptime)} ago and does not answer yet` }
  const witnessed = describeWitnesses(broker)
  if (witnessed !== null) return { status: 'hung', because: `${name} ${witnessed}` }

  const doubtful = !broker.registered.known ? broker.registered : broker.reachable
  const why = doubtful.known ? 'it is registered but refuses connections' : doubtful.why
  return {
    status: 'unknown',
    because: `${name} runs according to the platform, but kdr cannot tell whether it serves: ${why}`,
  }
}

/** Returns why the platform gives no state for the broker's node, or an empty text if it does. */
const describeMissingNodeState = ({ member }: SurveyedBroker, node: ClusterNode | undefined): string => {
  if (node === undefined) return member.known ? 'the platform did not list its node' : member.why
  return node.state.known ? '' : node.state.why
}

interface ConnectionFailure {
  readonly cause: 'certificate' | 'open-files'
  readonly because: string
}

/**
 * Returns why a running broker accepts no new connection, or null if kdr has no proof of that. Its old connections
 * still work, so it stays registered and in its ISRs, and waiting changes nothing.
 */
export const findConnectionFailure = (survey: Survey, id: number): ConnectionFailure | null => {
  const [broker, node] = [findBrokerById(survey, id), findBrokerNode(survey, id)]
  if (broker === undefined || (node !== undefined && isNodeDown(node))) return null
  const name = `broker ${id}${node === undefined ? '' : ` (${node.name})`} runs, but accepts no new connection`
  if (broker.showsOldCertificate) {
    const because = `${name}: it still shows an invalid certificate, although its keystore now has a valid one`
    return { cause: 'certificate', because }
  }
  if (broker.certificateExpiredAt !== undefined) {
    // A wrong clock on this machine looks the same.
    const [expiry, localTime] = [formatInstant(broker.certificateExpiredAt), formatInstant(survey.takenAt)]
    const fault = broker.certificateExpiredAt > survey.takenAt ? 'is not valid before' : 'has expired, at'
    const because = `${name}: its certificate ${fault} ${expiry}. The clock of this machine says ${localTime}`
    return { cause: 'certificate', because }
  }
  const isOutOfFiles = node?.isOutOfFiles === true && isKnownAs(node.state, 'running') && !isKnownTrue(broker.reachable)
  return isOutOfFiles ? { cause: 'open-files', because: `${name}: its log says "Too many open files"` } : null
}

export const listExpiredCertificates = (survey: Survey, brokers: readonly number[]): readonly number[] =>
  brokers.filter((id) => findConnectionFailure(survey, id)?.cause === 'certificate')

export const hasRenewedCertificate = (survey: Survey, id: number): boolean =>
  findBrokerById(survey, id)?.showsOldCertificate === true

export const listUnconnectableBrokers = (survey: Survey): readonly number[] =>
  hasFacts(survey, 'brokers') ? listAllBrokerIds(survey).filter((id) => findConnectionFailure(survey, id) !== null) : []

/** Whether brokers run, and none accepts a new connection. A fact that only a broker gives will not come by waiting. */
export const isLockedOut = (survey: Survey): boolean => {
  const unconnectable = listUnconnectableBrokers(survey)
  if (!hasFacts(survey, 'brokers') || unconnectable.length === 0) return false
  return listAllBrokerIds(survey).every((id) => {
    const node = findBrokerNode(survey, id)
    return unconnectable.includes(id) || (node !== undefined && isNodeDown(node))
  })
}

/** Whether the ISRs are unread because kdr is locked out, and not because of a lost quorum or a silent ZooKeeper. */
export const isIsrHidden = (survey: Survey): boolean =>
  !survey.partitions.known &&
  isLockedOut(survey) &&
  (getKraftView(survey) === null ? hasQuorum(survey) : !isQuorumLost(survey))

/** Whether the broker accepts no new connection, but may still lead and replicate over its old ones. */
export const servesOldConnections = (survey: Survey, id: number): boolean =>
  findConnectionFailure(survey, id) !== null && !isOutOfService(survey, id)

const classifyBroker = (survey: Survey, broker: SurveyedBroker, node: ClusterNode | undefined): BrokerStateReason => {
  const name = `broker ${broker.id}${node === undefined ? '' : ` (${node.name})`}`
  const connectionFailure = findConnectionFailure(survey, broker.id)
  if (connectionFailure !== null) return { status: 'hung', because: connectionFailure.because }
  // If the platform reports no state, the registration in a quorum and the broker's own answer are the two sources.
  if (
    node?.state.known === false &&
    trustsRegistrations(survey) &&
    isKnownTrue(broker.registered) &&
    isKnownTrue(broker.reachable)
  )
    return { status: 'up', because: `${name} is registered and answers` }
  if (node === undefined || !node.state.known) {
    const whyNoState = describeMissingNodeState(broker, node)
    if (isUnregistered(survey, broker) && !isKnownTrue(broker.reachable))
      return { status: 'down', because: `${name} is not registered and does not answer` }
    if (isKnownTrue(broker.registered) && isUnknownBecause(broker.reachable, 'timeout'))
      return { status: 'unknown', because: `${name} is registered, but gave no answer before the timeout` }
    return { status: 'unknown', because: `${name}: the platform does not report its state (${whyNoState})` }
  }
  if (node.state.value === 'paused')
    return { status: 'hung', because: `${name} is paused: it exists, but does not run` }
  if (node.state.value === 'stopped')
    return { status: 'down', because: `${name} is stopped${describeLoggedDamage(survey, node)}` }
  if (node.state.value === 'pending') {
    const reason = node.waiting.known && node.waiting.value !== null ? `: ${node.waiting.value.reason}` : ''
    return {
      status: 'down',
      because: `${name} should run but does not yet${reason}${describeLoggedDamage(survey, node)}`,
    }
  }
  return classifyRunningBroker(survey, broker, node)
}

/**
 * Returns the reason if the broker answers but has no metadata, so that its replicas get into sync only after a
 * restart. Otherwise returns null.
 */
export const findMissingMetadataReason = (survey: Survey, id: number): string | null => {
  const { status, because } = getBrokerStatus(survey, id)
  return status === 'hung' && findBrokerById(survey, id)?.uninformed === true ? because : null
}

/** Whether the cluster has no other broker, which could have more records or serve in its place. */
export const isOnlyBroker = (survey: Survey, id: number): boolean =>
  hasFacts(survey, 'brokers', 'members') &&
  listAllBrokerIds(survey).every((each) => each === id) &&
  findBrokerById(survey, id) !== undefined &&
  listUnmatchedBrokerNodes(survey).length === 0

/**
 * Whether this is the only broker of a cluster with ZooKeeper, and has got no metadata since its start. It then tells
 * no client of any partition, and no wait makes the partitions readable.
 */
export const isOnlyBrokerUninformed = (survey: Survey, id: number): boolean =>
  getZooKeeperView(survey) !== null && isOnlyBroker(survey, id) && findMissingMetadataReason(survey, id) !== null

/**
 * Whether only a restart of the cluster's only broker is missing to make it show a valid certificate. No other node
 * can take over meanwhile, however long kdr waits.
 */
export const isOnlyBrokerRenewed = (survey: Survey, id: number): boolean =>
  isOnlyBroker(survey, id) && hasRenewedCertificate(survey, id)

/**
 * Returns the status of a broker, with the reason and the evidence. Two sources must agree on up or down. A registered
 * broker that runs but does not answer is unknown, unless its certificate, its log or the other brokers show more.
 */
export const getBrokerStatus = (survey: Survey, id: number): BrokerStatus => {
  if (!survey.brokers.known)
    return { status: 'unknown', because: `brokers could not be read: ${survey.brokers.why}`, evidence: [] }
  const broker = findBrokerById(survey, id)
  if (broker === undefined)
    return { status: 'unknown', because: `broker ${id} is not one of the known brokers`, evidence: [] }
  const node = findBrokerNode(survey, id)
  const { status, because } = classifyBroker(survey, broker, node)
  const cause = status === 'up' || status === 'unknown' ? '' : describePlatformCause(survey, node)
  return { status, because: because + cause, evidence: collectStatusEvidence(broker, node) }
}

export const isBrokerUp = (survey: Survey, id: number): boolean => getBrokerStatus(survey, id).status === 'up'

/** Whether other brokers show that the broker hangs, or cannot reach it. It keeps its registration and leaderships. */
export const isHungWhileRegistered = (survey: Survey, id: number): boolean => {
  const broker = findBrokerById(survey, id)
  if (broker === undefined || describeWitnesses(broker) === null || isOutOfService(survey, id)) return false
  return getBrokerStatus(survey, id).status === 'hung' && findConnectionFailure(survey, id) === null
}

/**
 * Whether the broker runs and is registered, and kdr cannot tell why it does not answer. A broker that hangs in its
 * shutdown refuses connections.
 */
export const isSilentWithoutProof = (survey: Survey, id: number): boolean => {
  const [broker, node] = [findBrokerById(survey, id), findBrokerNode(survey, id)]
  if (broker === undefined || node === undefined || !isKnownAs(node.state, 'running')) return false
  const isSilent = isUnknownBecause(broker.reachable, 'timeout') || isKnownFalse(broker.reachable)
  return isSilent && isKnownTrue(broker.registered) && getBrokerStatus(survey, id).status === 'unknown'
}

/** Names the first of these brokers that is neither known to be up nor known not to be. Null if there is none. */
export const findUnknownStatus = (survey: Survey, ids: readonly number[]): UnreadFact | null => {
  const id = ids.find((each) => getBrokerStatus(survey, each).status === 'unknown')
  return id === undefined
    ? null
    : { unknown: `kdr cannot tell whether broker ${id} is up: ${getBrokerStatus(survey, id).because}` }
}

/** Names the first of these brokers that is registered, but has missed an answer or awaits its metadata. */
export const findMissedPing = (survey: Survey, ids: readonly number[]): UnreadFact | null => {
  const id = ids.find((each) => {
    const broker = findBrokerById(survey, each)
    if (broker === undefined || !isKnownTrue(broker.registered)) return false
    const isSilent = isUnknownBecause(broker.reachable, 'timeout') || broker.uninformed === true
    return isSilent && ['starting', 'unknown'].includes(getBrokerStatus(survey, each).status)
  })
  return id === undefined ? null : { unknown: `broker ${id} is registered, but does not serve yet` }
}

/**
 * Names a fact that is unread although a broker is up that could have given it, or returns null. A task that must also
 * work while every broker is down uses this, so that one missed answer does not become a lasting decision.
 */
export const findMissedFact = (survey: Survey, ...facts: Fact[]): UnreadFact | null => {
  const missed = facts.find((fact) => mayStillCome(survey[fact]))
  if (missed === undefined || isProjected(survey)) return null
  const mayBrokerAnswer =
    !hasFacts(survey, 'brokers') ||
    listAllBrokerIds(survey).some((id) => ['up', 'unknown'].includes(getBrokerStatus(survey, id).status))
  return mayBrokerAnswer ? explainUnread(survey, missed) : null
}

// The rest of this file is about failed log directories of a live broker. The broker works without them, and uses them
// again only after a repair and a restart (KIP-112).

interface FailedLogDir {
  readonly path: string
  /** Kafka's error name. */
  readonly error: string
  /** The directory exists again, complete or new: the broker only needs a restart. */
  readonly repaired: boolean
  /** The directory's disk is full: that is why it failed, or why it would fail again. */
  readonly full: boolean
}

/** Whether the directory is on this volume. A volume may have several log directories. */
const containsDir = ({ path }: NodeVolume, dir: string): boolean =>
  dir === path || dir.startsWith(path.endsWith('/') ? path : `${path}/`)

/** Whether a broker could use the volume: it exists, and is neither full nor read-only. */
const isUsableVolume = (volume: NodeVolume): boolean => {
  const { state, usableBytes } = volume
  return (
    state.known && state.value !== 'gone' && !(usableBytes.known && usableBytes.value === 0) && !isFullVolume(volume)
  )
}

/**
 * Lists a broker's failed log directories. The list is also empty if kdr could not read the directories, so check the
 * broker's `logDirs.known` before you conclude that none has failed.
 */
export const listFailedLogDirs = (now: Survey, id: number): readonly FailedLogDir[] => {
  const dirs = findBrokerById(now, id)?.logDirs
  if (dirs?.known !== true) return []
  const volumes = findBrokerNode(now, id)?.volumes ?? []

  return dirs.value.flatMap(({ path, error }) => {
    if (error === null) return []
    // Mounts may be nested, so the volume with the longest path has the directory.
    const volume = volumes.filter((each) => containsDir(each, path)).sort((a, b) => b.path.length - a.path.length)[0]
    return [
      {
        path,
        error,
        repaired: volume !== undefined && isUsableVolume(volume),
        full: volume !== undefined && isFullVolume(volume),
      },
    ]
  })
}

/** Names the failed log directories with their errors, or returns null if none is known. */
export const formatFailedLogDirs = (now: Survey, id: number): string | null => {
  const failed = listFailedLogDirs(now, id)
  return failed.length === 0 ? null : failed.map(({ path, error }) => `${path} (${error})`).join(', ')
}

const isSilentVoter = (now: Survey, id: number): boolean => {
  const view = getKraftView(now)
  // A voter that kdr could not read is no reason for a restart.
  return (
    view !== null &&
    valueOrSafeChoice(view.voters, []).some((each) => each.id === id && isVoterActive(view, each) === false)
  )
}

/**
 * Whether a broker that serves has a fault for which the diagnosis advises a restart: a wrong advertised address, a
 * failed log directory, or a controller in the same process that does not fetch from its leader.
 */
export const needsRestartWhileServing = (now: Survey, id: number): boolean => {
  const broker = findBrokerById(now, id)
  return (
    broker !== undefined && (isMisadvertised(broker) || listFailedLogDirs(now, id).length > 0 || isSilentVoter(now, id))
  )
}

/** Tells the operator to repair these brokers' log directories, since waiting for their replicas does not help. */
export const describeLogDirRepair = (now: Survey, ids: readonly number[]): string => {
  const text = ids.flatMap((id) => {
    const dirs = formatFailedLogDirs(now, id)
    return dirs === null ? [] : [`broker ${id} lost its log directory ${dirs}`]
  })
  return `${text.join('; ')}: repair or replace the disk and restart the broker, then resume`
}

export const listHostedPartitions = (table: PartitionTable, broker: number): readonly PartitionRow[] =>
  Array.from(table.rows()).filter((row) => row.replicas.includes(broker))
