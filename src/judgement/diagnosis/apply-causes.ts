// Lets the causes of a failure decide a diagnosis. A rule of the table says what has failed, and which recovery repairs
// it. A cause says why, and what a person must do about it.
//
// 1. The cure of a cause that blocks the recovery replaces it. That cure may be a recovery of its own.
// 2. Where no rule has decided, kdr falls back on `healthy` or `unknown`. The first cause with a cure then gives the
//    advice, and also the verdict if it proves a failure. An error in the log of a running node proves none.
// 3. Every cause is named in the reason.

import { compact } from '../../collections.ts'
import { advise, joinAdvice, type Message, spellCommands } from '../../model/advice.ts'
import { type ClusterNode, isNodeDown, isQuorumOnly } from '../../model/node.ts'
import { NO_RECOVERY, nameRecovery, type Recovery } from '../../model/recovery.ts'
import {
  type Diagnosis,
  findBrokerNode,
  findNodeByName,
  type Incident,
  needsServerRepair,
  type Survey,
  withDiagnosisReason,
} from '../../model/survey.ts'
import { adviseLateRollback, describeFailingStarts, findBadRollout, listOldRevisionNodes } from '../brokers/rollouts.ts'
import { hasQuorum } from '../brokers/status.ts'
import { describeMixedVersions } from '../brokers/versions.ts'
import { evidenceFor } from '../findings.ts'
import { findMigrationLeftover } from '../quorum/migration.ts'
import { findQuorumRepair } from '../quorum/repairs.ts'
import { adviseOnEmptyFolders } from '../starts/folder-settings.ts'
import {
  adviseMissingObjects,
  describeMissingObjects,
  hasEmptyDisk,
  listMissingObjects,
  MISSING_OBJECTS_SCENARIO,
  nameObject,
} from '../starts/missing-objects.ts'
import { formatManualRepair } from '../starts/pod-obstacles.ts'
import { findSharedIdObstacle } from '../starts/shared-id.ts'
import { findAnyKraftObstacle } from '../starts/zookeeper-disk.ts'
import { describeNodeCauses, listNodeCauses } from './causes.ts'
import { type DiagnosisFacts, groupBrokersNotUp } from './rules.ts'
import { hasOnlyAccessHint, UNKNOWN_BESIDE_CURE_WARNING, UNKNOWN_VERDICT_WARNING } from './unknown.ts'

/** A finding that says why something fails, and what a person can do about it. */
interface CurableCause {
  /** What has the fault, such as a node, a StatefulSet or a znode. */
  readonly subject: string
  readonly because: Message
  readonly cure: Message
  /** Set if no recovery helps before the cure. */
  readonly blocksRecovery?: true
  /** The recovery that carries out the cure, if kdr has one. */
  readonly recovery?: Recovery
  /** The failure that the cause proves, whatever else kdr could not see. */
  readonly proves?: Pick<Incident, 'layer' | 'verdict' | 'brokers'>
}

type CauseFinder = (facts: DiagnosisFacts, diagnosis: Diagnosis) => CurableCause | null

/** The pods that a recovery creates would fail too. */
const findRolloutCause: CauseFinder = ({ survey }) => {
  const rollout = findBadRollout(survey)
  return rollout && { subject: 'the rollout', because: rollout.because, cure: rollout.instead, blocksRecovery: true }
}

/** Such nodes look like controllers that have lost their metadata. Only the recovery of other brokers can still help. */
const findKraftOnZooKeeperCause: CauseFinder = ({ survey }, { verdict }) => {
  const obstacle = findAnyKraftObstacle(survey)
  if (obstacle === undefined || ['healthy', 'single-broker', 'multi-broker'].includes(verdict)) return null
  return { subject: 'the version of Kafka', because: obstacle.because, cure: obstacle.cure, blocksRecovery: true }
}

/** Whether objects that keep these nodes down come before the advice of the diagnosis. */
const comesFirst = (survey: Survey, diagnosis: Diagnosis, keptDown: readonly ClusterNode[], canCreate: boolean) => {
  const { recovery, instead, brokers } = diagnosis
  if (keptDown.length === 0) return recovery === null && (canCreate || instead === null)
  const servers = keptDown.filter((node) => node.roles.includes('broker') || isQuorumOnly(node))
  if (servers.length === 0) return !needsServerRepair(diagnosis)
  // An empty disk could take the place of a lost quorum, so its pod is better off waiting.
  if (!hasQuorum(survey) && servers.some(hasEmptyDisk)) return false
  if (canCreate || recovery === null) return true
  // A repair by hand must not hold up the recovery of other nodes.
  if (recovery.scenario === 'zookeeper') return servers.some(({ roles }) => roles.join() !== 'broker')
  return brokers.every((id) => servers.some((node) => node === findBrokerNode(survey, id)))
}

const findMissingObjectCause: CauseFinder = ({ survey }, diagnosis) => {
  const { verdict } = diagnosis
  const missing = verdict === 'complete-loss' ? [] : listMissingObjects(survey)
  const [first] = missing
  if (first === undefined) return null
  const keptDown = missing.flatMap((each) => each.keptDown)
  const inTurn = keptDown.length === 0 ? missing : missing.filter((each) => each.keptDown.length > 0)
  const canCreate = inTurn.some(({ isInDeployment }) => isInDeployment)
  const isFirst = comesFirst(survey, diagnosis, keptDown, canCreate)
  const creation = { scenario: MISSING_OBJECTS_SCENARIO, broker: null, ifNeeded: true, cluster: survey.target.cluster }
  return {
    subject: nameObject(first),
    because: describeMissingObjects(missing),
    cure: adviseMissingObjects(inTurn),
    ...(isFirst && { blocksRecovery: true, ...(canCreate && { recovery: creation }) }),
    ...(verdict === 'healthy' && { proves: { layer: 'brokers', verdict: 'at-risk', brokers: [] } }),
  }
}

/** The platform cannot run a controller or ZooKeeper server. For a broker, the recovery prints such a repair itself. */
const findQuorumRepairCause: CauseFinder = ({ survey }, { verdict, recovery }) => {
  const repair = verdict === 'unknown' || recovery?.scenario === 'zookeeper' ? findQuorumRepair(survey) : null
  return (
    repair && { subject: 'the quorum', because: repair.because, cure: formatManualRepair(repair), blocksRecovery: true }
  )
}

const findMigrationCause: CauseFinder = ({ survey }) => {
  const leftover = findMigrationLeftover(survey)
  if (leftover === null) return null
  const { znode: subject, because, cure } = leftover
  return { subject, because, cure, blocksRecovery: true, proves: { layer: 'quorum', verdict: 'at-risk', brokers: [] } }
}

const findOldRevisionCause: CauseFinder = ({ survey }, { verdict }) => {
  const [node] = verdict === 'unknown' ? listOldRevisionNodes(survey) : []
  if (node === undefined) return null
  const cure = advise`look again when ${node.name} has exited, or replace it by hand: ${node.rollout?.command}`
  return { subject: node.name, because: `${node.name} cannot start on an old revision`, cure, blocksRecovery: true }
}

/**
 * Returns the failure of the brokers, if these nodes are all that has left the rules in doubt about it. That needs a
 * quorum, without which nothing is known of the other brokers.
 */
const proveBrokerFailure = (facts: DiagnosisFacts, failedNodes: readonly string[]): CurableCause['proves'] => {
  const { survey } = facts
  const { down, unknown, nodesWithoutId } = groupBrokersNotUp(facts)
  const isExplained = nodesWithoutId.length > 0 && nodesWithoutId.every((name) => failedNodes.includes(name))
  if (!isExplained || unknown.length > 0 || !hasQuorum(survey) || !survey.partitions.known) return undefined
  if (down.length === 0) return { layer: 'brokers', verdict: 'at-risk', brokers: [] }
  return { layer: 'brokers', verdict: down.length === 1 ? 'single-broker' : 'multi-broker', brokers: down }
}

/** Finds the first node that needs a repair by hand. Beside a recovery it is no obstacle, because the recovery asks. */
const findNodeCause: CauseFinder = (facts) => {
  const { survey } = facts
  const curable = listNodeCauses(survey).filter(({ advice }) => advice !== null)
  const failed = curable.filter(({ node: name }) => {
    const node = findNodeByName(survey, name)
    return node !== undefined && (isNodeDown(node) || findSharedIdObstacle(survey, node) !== null)
  })
  const [first] = [...failed, ...curable]
  if (first === undefined) return null
  const failedNodes = failed.map(({ node }) => node)
  const proves = proveBrokerFailure(facts, failedNodes)
  const cure = advise`on ${first.node}: ${first.advice}`
  return { subject: first.node, because: first.because, cure, ...(proves && { proves }) }
}

/** In order of precedence. */
const CAUSE_FINDERS: readonly CauseFinder[] = [
  findRolloutCause,
  findKraftOnZooKeeperCause,
  findMissingObjectCause,
  findOldRevisionCause,
  findQuorumRepairCause,
  findMigrationCause,
  findNodeCause,
]

/** Whether the verdict is only what remains after no rule has found a failure, or a way to see one. */
const isFallback = (diagnosis: Diagnosis, survey: Survey): boolean =>
  diagnosis.verdict === 'healthy' || hasOnlyAccessHint(diagnosis, survey)

const toAdvice = ({ recovery, cure }: CurableCause) =>
  recovery === undefined ? { ...NO_RECOVERY, instead: cure } : { ...nameRecovery(recovery), instead: null }

/** Replaces a fallback with the failure that the cause proves. What kdr could not see stays in `notSeen`. */
const toFailure = (fallback: Diagnosis, cause: CurableCause, failure: NonNullable<CurableCause['proves']>) => {
  const { subject, because } = cause
  const { layer, verdict, brokers } = failure
  const problem = { verdict, brokers, because, ...toAdvice(cause) }
  return {
    ...fallback,
    ...problem,
    evidence: [evidenceFor(verdict, because, subject), ...fallback.evidence],
    compound: [verdict],
    incidents: [{ ...problem, layer, consequenceOf: null }],
    mainLayer: layer,
    doNot: [],
  } satisfies Diagnosis
}

/** Carries out the first two points of this file's header. Returns null if the cause changes nothing. */
const decideByCause = (diagnosis: Diagnosis, cause: CurableCause, survey: Survey): Diagnosis | null => {
  const { verdict, instead } = diagnosis
  // A lesser failure must not hide that kdr cannot see the brokers.
  const mayDecide = verdict === 'healthy' || (cause.proves?.layer === 'brokers' && isFallback(diagnosis, survey))
  if (cause.proves !== undefined && mayDecide) return toFailure(diagnosis, cause, cause.proves)
  if (verdict === 'healthy') return null
  if (cause.blocksRecovery) {
    const doNot = diagnosis.doNot.map((text) => (text === UNKNOWN_VERDICT_WARNING ? UNKNOWN_BESIDE_CURE_WARNING : text))
    return { ...diagnosis, ...toAdvice(cause), ...(cause.recovery && { doNot }) }
  }
  if (!isFallback(diagnosis, survey)) return null
  const advice = advise`${cause.cure}. If the verdict stays unknown, ${instead}`
  return { ...diagnosis, doNot: [UNKNOWN_BESIDE_CURE_WARNING], instead: advice }
}

/** Adds to the reason the causes and the versions that it does not name yet, with the cures that the advice lacks. */
const describeCauses = ({ verdict, because, instead }: Diagnosis, causes: readonly CurableCause[], survey: Survey) => {
  const addNew = (reason: Message, clauses: readonly Message[]) =>
    joinAdvice([reason, ...clauses.filter((clause) => !spellCommands(reason).includes(spellCommands(clause)))], '; ')
  // The screen cuts a long reason at its end, so a missing object comes before its consequences.
  const objects = verdict === 'complete-loss' ? '' : describeMissingObjects(listMissingObjects(survey))
  const withObjects = spellCommands(because).includes(objects) ? because : joinAdvice([objects, because], '; ')
  const withStarts = addNew(withObjects, describeFailingStarts(survey, spellCommands(because)))
  const hasRollback = (findBadRollout(survey) ?? adviseLateRollback(survey)) !== null
  const ofNodes = describeNodeCauses(survey, verdict, spellCommands(withStarts), hasRollback)
  const unadvised = ofNodes.filter((clause) => !spellCommands(instead ?? '').includes(spellCommands(clause)))
  const blocking = causes.flatMap((cause) => (cause.blocksRecovery ? [cause.because] : []))
  // The screen cuts a long reason at its end, so the check of a path comes before the quotes from the logs.
  const folderCheck = adviseOnEmptyFolders(survey, spellCommands(instead ?? ''))
  const reason = joinAdvice(compact([withStarts, folderCheck, ...unadvised]), '; ')
  return addNew(reason, compact([...blocking, describeMixedVersions(survey)]))
}

/** Offers a rollback that may help. Beside a recovery the screen does not show `instead`, so it goes into the reason. */
const addLateRollback = (diagnosis: Diagnosis, survey: Survey): Diagnosis => {
  const rollback = findBadRollout(survey) === null ? adviseLateRollback(survey) : null
  if (rollback === null) return diagnosis
  return diagnosis.recovery === null
    ? { ...diagnosis, instead: joinAdvice(compact([diagnosis.instead, rollback]), '; ') }
    : withDiagnosisReason(diagnosis, joinAdvice([diagnosis.because, rollback], '; '))
}

/** Applies the causes to the diagnosis of the rules, as the header of this file describes. */
export const applyCauses = (ofRules: Diagnosis, facts: DiagnosisFacts): Diagnosis => {
  const { survey } = facts
  const causes = compact(CAUSE_FINDERS.map((find) => find(facts, ofRules)))
  const [decided = ofRules] = compact(causes.map((cause) => decideByCause(ofRules, cause, survey)))
  if (decided.verdict === 'healthy') return decided
  return addLateRollback(withDiagnosisReason(decided, describeCauses(decided, causes, survey)), survey)
}
