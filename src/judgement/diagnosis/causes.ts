// Lists why nodes do not serve, for `kdr diagnose`. The causes come from the same functions that a recovery uses, so
// the operator sees in advance what the recovery would find.

import { compact } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { hasFacts } from '../../model/facts.ts'
import { omitDigits, stripLogTimestamp } from '../../model/formats/log-lines.ts'
import { isKnownAs, isKnownFalse, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, isNodeDown, isScaleDownLeftover, isVoter, MIN_LOOP_RESTARTS } from '../../model/node.ts'
import { type Diagnosis, findBrokerById, type Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { classifyFailure, describeFullDisk } from '../brokers/classify-failure.ts'
import { listCutOffBrokers } from '../brokers/cut-off.ts'
import { findExitCause, hasOnlyMissedQuorum, NO_QUORUM_PATTERN } from '../brokers/exit-cause.ts'
import type { BrokerFailure, BrokerFailureKind } from '../brokers/failure-rules.ts'
import { explainLockOut } from '../brokers/node-limits.ts'
import { describeRepeatedError, hasQuorum, isBrokerUp, isQuorumLost } from '../brokers/status.ts'
import { joinTruncated } from '../findings.ts'
import { findLoggedCure } from '../starts/cures.ts'
import { isRefusedLogin, UNDO_LOGIN_ADVICE } from '../starts/last-change.ts'
import { findStartObstacle } from '../starts/obstacles.ts'
import { findLastingObstacle } from '../starts/pod-obstacles.ts'
import { adviseOnUnreachedQuorum, findMissingLeader } from '../starts/quorum-address.ts'
import { findSharedIdObstacle } from '../starts/shared-id.ts'
import { findLoggedDamage, getKraftView, isWaitingFor, listBrokersOnNodes } from '../survey-views.ts'

interface NodeCause {
  readonly node: string
  /** The broker's id. Null if the node is not a broker, or its id is not known. */
  readonly broker: number | null
  readonly kind: BrokerFailureKind | 'repeated-error' | 'crash-loop' | 'cut-off' | 'quorum-setting' | 'tight-limit'
  readonly because: string
  /** What to repair before the node starts, or null if kdr knows of nothing. */
  readonly advice: Message | null
}

type DowntimeReason = Pick<NodeCause, 'kind' | 'because' | 'advice'>

/** Kinds of failure that only restate that the broker does not serve. */
const KINDS_WITHOUT_CAUSE: readonly BrokerFailureKind[] = ['unknown', 'hung', 'running-unregistered', 'log-recovery']

/**
 * Turns a broker's failure into a cause, or returns null if it adds nothing to the fact that the broker is down. The
 * advice is kept only if the operator has to act before a start.
 */
const toBrokerCause = (now: Survey, node: ClusterNode, failure: BrokerFailure): DowntimeReason | null => {
  const { kind, restart, because, instead, confirm, mayRecur } = failure
  if (KINDS_WITHOUT_CAUSE.includes(kind) || (instead === null && kind !== 'network')) return null

  const damage =
    kind === 'damaged-file' ? findLoggedDamage(now, valueForDisplay(node.signals, []))?.damage.cause : undefined
  const needsRepair =
    restart === 'no' || confirm === true || kind === 'oom' || kind === 'killed' || (kind === 'exited' && mayRecur)
  return { kind, because: damage ?? stripLogTimestamp(because), advice: needsRepair ? instead : null }
}

const findCauseInLog = (now: Survey, node: ClusterNode): DowntimeReason | null => {
  if (!node.signals.known) return null
  const damage = findLoggedDamage(now, node.signals.value)?.damage.cause
  if (damage !== undefined) return { kind: 'damaged-file', because: damage, advice: null }

  const line = findExitCause(node)
  if (line === undefined) return null
  return { kind: 'exited', because: stripLogTimestamp(line), advice: findLoggedCure(now, node) }
}

const findObstacleCause = (now: Survey, node: ClusterNode): DowntimeReason | null => {
  // With KRaft, a node whose id is taken keeps running, and tries to register again.
  const obstacle = findStartObstacle(now, node) ?? findLastingObstacle(now, node) ?? findSharedIdObstacle(now, node)
  return obstacle && { kind: obstacle.kind, because: obstacle.because, advice: obstacle.cure }
}

const findCutOff = (now: Survey, broker: number | null): DowntimeReason | null => {
  if (broker === null || !hasFacts(now, 'brokers') || !listCutOffBrokers(now).includes(broker)) return null
  const quorum = getKraftView(now) === null ? 'ZooKeeper' : 'the controllers'
  return {
    kind: 'cut-off',
    because: `broker ${broker} may still acknowledge writes with acks=1, which Kafka deletes when it rejoins`,
    advice: `stop it soon, or check and repair its network to ${quorum}`,
  }
}

/** Shows how an unregistered broker's setting differs from a working quorum, where that proves no fault. */
const findQuorumDifference = (now: Survey, node: ClusterNode, broker: number | null): DowntimeReason | null => {
  const registered = broker === null ? undefined : findBrokerById(now, broker)?.registered
  if (registered === undefined || !isKnownFalse(registered) || !hasQuorum(now)) return null
  const missing = findMissingLeader(now, node)
  if (missing !== null) return { kind: 'quorum-setting', because: missing.because, advice: missing.cure }

  const { isOutdated, cure } = adviseOnUnreachedQuorum(now, node)
  return isOutdated && (node.hasLostQuorum || node.repeatedErrors !== undefined)
    ? { kind: 'quorum-setting', because: 'it may have a wrong address of the quorum', advice: cure }
    : null
}

/** Detects that the platform starts the node again and again. Such a node may run at this moment. */
const findCrashLoop = (node: ClusterNode, hasLoggedCause: boolean): DowntimeReason | null => {
  const restartCount = valueForDisplay(node.restarts, 0)
  const isLooping =
    isWaitingFor(node, 'Restarting') ||
    isWaitingFor(node, 'CrashLoopBackOff') ||
    (hasLoggedCause && !isKnownAs(node.state, 'stopped'))
  if (restartCount < MIN_LOOP_RESTARTS || !isLooping) return null
  return {
    kind: 'crash-loop',
    because: `${node.name} is in a crash loop (${restartCount} restarts so far)`,
    advice: null,
  }
}

/** An autoscaler may still place the pod, so this has no cure yet. */
const findSchedulingDelay = ({ waiting }: ClusterNode): DowntimeReason | null =>
  waiting.known && waiting.value?.reason === 'Scheduling'
    ? { kind: 'scheduling', because: `it is not scheduled yet: ${waiting.value.message}`, advice: null }
    : null

/** Whether voters are down and the quorum is lost. Every broker then logs that it cannot reach the quorum. */
const areVotersMissing = (now: Survey): boolean =>
  !hasQuorum(now) && valueForDisplay(now.members, []).some((node) => isVoter(node) && isNodeDown(node))

const listCausesOfNode = (now: Survey, node: ClusterNode): readonly NodeCause[] => {
  const [broker = null] = listBrokersOnNodes(now, [node.name])
  const isFailing =
    broker === null
      ? node.roles.includes('broker') || isNodeDown(node) || findLastingObstacle(now, node) !== null
      : !isBrokerUp(now, broker)
  if (!isFailing || isScaleDownLeftover(node)) return []

  const classified =
    broker === null ? findObstacleCause(now, node) : toBrokerCause(now, node, classifyFailure(now, broker))
  // An empty disk does not make a broker exit, so its log may show a second cause.
  const logged = classified === null || classified.kind === 'blank-disk' ? findCauseInLog(now, node) : null
  const repeated = areVotersMissing(now) ? null : describeRepeatedError(node)
  const lockOut = broker !== null && isKnownAs(node.state, 'running') && explainLockOut(now, broker, node)
  const causes = compact<DowntimeReason>([
    findCutOff(now, broker),
    findCrashLoop(node, findExitCause(node) !== undefined),
    logged?.because !== classified?.because && logged,
    classified ?? findSchedulingDelay(node) ?? findQuorumDifference(now, node, broker),
    lockOut && { kind: 'tight-limit', ...lockOut },
    repeated !== null && {
      kind: 'repeated-error',
      because: repeated,
      advice: isRefusedLogin(repeated) ? UNDO_LOGIN_ADVICE : null,
    },
  ])

  // If the quorum is lost, drop the causes that only say so: the diagnosis already reports that.
  return causes
    .filter(({ because }) => !isQuorumLost(now) || !hasOnlyMissedQuorum(node) || !NO_QUORUM_PATTERN.test(because))
    .map((cause) => ({ node: node.name, broker, ...cause }))
}

/** A registry also exits when Kafka fails. Its error then adds nothing. */
const isRegistryOfWorkingKafka = (now: Survey, { roles }: ClusterNode): boolean =>
  roles.includes('schema-registry') && now.brokers.known && now.brokers.value.every(({ id }) => isBrokerUp(now, id))

/**
 * Lists the causes that kdr can see for every broker, controller, ZooKeeper server and registry that does not serve.
 */
export const listNodeCauses = (now: Survey): readonly NodeCause[] =>
  valueForDisplay(now.members, [])
    .filter((node) => node.roles.includes('broker') || isVoter(node) || isRegistryOfWorkingKafka(now, node))
    .flatMap((node) => listCausesOfNode(now, node))

const MAX_DESCRIBED_CAUSES = 3

/** The diagnosis has room only for short advice. A recovery prints the longer advice before it changes anything. */
const KINDS_WITH_SHORT_ADVICE: readonly NodeCause['kind'][] = [
  'oom',
  'memory-maps',
  'fatal-start-up',
  'exited',
  'cut-off',
  'quorum-setting',
  'tight-limit',
  'repeated-error',
]

const FAILED_START_KINDS: readonly NodeCause['kind'][] = ['fatal-start-up', 'exited']

const describeCause = (
  { node, kind, because, advice }: NodeCause,
  sameCause: readonly NodeCause[],
): readonly Message[] => {
  const others = sameCause.length === 0 ? '' : ` (likewise on ${joinTruncated(sameCause.map((each) => each.node))})`
  const namesNode = kind === 'crash-loop' || kind === 'repeated-error' || kind === 'cut-off'
  return compact([
    namesNode ? `${because}${others}` : `cause on ${node}${others}: ${because}`,
    KINDS_WITH_SHORT_ADVICE.includes(kind) && advice,
  ])
}

/**
 * Returns one clause for each cause, to append to the diagnosis. `quoted` is the text of the diagnosis so far: causes
 * that it already names are left out. Nodes with the same cause share one clause.
 */
export const describeNodeCauses = (
  now: Survey,
  verdict: Diagnosis['verdict'],
  quoted: string,
  hasRollback: boolean,
): readonly Message[] => {
  const causes = listNodeCauses(now)
  const isQuoted = (because: string): boolean => omitDigits(quoted).includes(omitDigits(because))
  const isNotYetNamed = ({ node, broker, kind, because }: NodeCause): boolean => {
    if (kind === 'crash-loop') return !causes.some((other) => other.node === node && isQuoted(other.because))
    // The diagnosis describes full disks and a complete loss elsewhere, so these causes are not repeated.
    if (kind === 'disk-full' && broker !== null && describeFullDisk(now, broker) !== null) return false
    return !isQuoted(because) && !(kind === 'blank-disk' && verdict === 'complete-loss')
  }

  const groups = [...Map.groupBy(causes.filter(isNotYetNamed), ({ because }) => omitDigits(because)).values()]
  const clauses = groups
    .slice(0, MAX_DESCRIBED_CAUSES)
    .flatMap(([first, ...alike]) => (first === undefined ? [] : describeCause(first, alike)))
  // A cause that the diagnosis has quoted still needs its advice, unless that is a rollback, which follows.
  const [advice] = causes.flatMap(({ kind, because, advice }) =>
    FAILED_START_KINDS.includes(kind) && isQuoted(because) ? (advice ?? []) : [],
  )
  if (advice !== undefined && !hasRollback) clauses.unshift(advice)
  const more = groups.length - MAX_DESCRIBED_CAUSES
  return more > 0 ? [...clauses, `${plural(more, 'more cause')} in --output json`] : clauses
}
