// Judges the nodes whose StatefulSet no longer exists, or whose volume has outlived its claim. The platform lists them
// as scaled down, so the usual rules choose their recovery, whose first task creates and binds what is missing.
import { compact, unique } from '../../collections.ts'
import { advise, joinAdvice, kdr, type Message } from '../../model/advice.ts'
import { hasFacts, type SurveyWith } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, listKeptVolumeNames } from '../../model/node.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import { type Diagnosis, isKafkaFailing, type Survey, withDiagnosisReason } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { joinTruncated } from '../findings.ts'
import { listDataNodes } from '../loss/complete-loss.ts'
import { isWaitingFor } from '../survey-views.ts'
import { type DiagnosisRule, type DiagnosisTableRule, mayHaveData, RULE_NOT_APPLICABLE, ruleMatches } from './rules.ts'
import { KEEP_UNUSED_VOLUMES } from './warnings.ts'

const lacksSetOrClaim = (node: ClusterNode): boolean =>
  node.missingSet?.hasPods === false || listKeptVolumeNames(node).length > 0

/**
 * Lists the nodes that cannot start before their StatefulSet is created or their volume is bound. Brokers are left out
 * if every broker of the cluster has another node: their StatefulSet was then deleted on purpose.
 */
export const listNodesToCreate = (now: SurveyWith<'members'>): readonly ClusterNode[] => {
  const nodes = listDataNodes(now).filter(lacksSetOrClaim)
  const brokers = valueOrSafeChoice(now.brokers, [])
  const isNoBrokerMissing =
    brokers.length > 0 &&
    brokers.every(({ member }) => member.known && !nodes.some(({ name }) => name === member.value))
  return nodes.filter(({ roles }) => !isNoBrokerMissing || roles.join() !== 'broker')
}

const listOrphans = (now: SurveyWith<'members'>): readonly ClusterNode[] =>
  listDataNodes(now).filter(({ missingSet }) => missingSet?.hasPods === true)

/** Whether Kubernetes is still ending the pods of a deleted StatefulSet. kdr can create it only afterwards. */
export const isSetBeingDeleted = (now: Survey): boolean =>
  hasFacts(now, 'members') && listOrphans(now).some((node) => isWaitingFor(node, 'Terminating'))

const nameSets = (nodes: readonly ClusterNode[]): readonly string[] =>
  unique(nodes.flatMap(({ missingSet }) => missingSet?.name ?? []))

const describeSets = (nodes: readonly ClusterNode[]): string | null => {
  const names = nameSets(nodes)
  if (names.length === 0) return null
  return names.length === 1
    ? `StatefulSet ${names[0]} does not exist`
    : `StatefulSets ${joinTruncated(names)} do not exist`
}

const describeKeptVolumes = (nodes: readonly ClusterNode[]): string | null => {
  const { length } = nodes.flatMap(listKeptVolumeNames)
  return length === 0 ? null : `${plural(length, 'volume is', 'volumes are')} kept without a volume claim`
}

/** Returns why kdr cannot create the StatefulSets of these nodes, and what to do, or null if it can. */
export const findUndeclaredSets = (nodes: readonly ClusterNode[]) => {
  const names = nameSets(nodes.filter(({ missingSet }) => missingSet?.isDeclared === false))
  if (names.length === 0) return null
  return {
    blocked: `kdr has no manifest of StatefulSet ${joinTruncated(names)}`,
    hint: advise`name the manifests of the cluster, and kdr starts it on its disks: ${kdr('recover', '--deployment', 'PATH')}`,
  }
}

const adviseOnOrphans = (now: SurveyWith<'members'>): Message =>
  isSetBeingDeleted(now)
    ? advise`its pods are ending. Once they are gone, kdr can create it again: ${kdr('recover')}`
    : `apply the manifest of StatefulSet ${joinTruncated(nameSets(listOrphans(now)))}: it adopts the pods that run`

/** Matches if pods run without their StatefulSet, so that nothing would replace them. */
export const orphanedPodsRule: DiagnosisTableRule = {
  scenario: null,
  layer: 'brokers',
  verdict: 'at-risk',
  serves: true,
  doNot: [],
  evaluate: ({ survey }) => {
    if (!hasFacts(survey, 'members') || listOrphans(survey).length === 0) return RULE_NOT_APPLICABLE
    const because = 'nothing would create a pod again that ends'
    return { ...ruleMatches('at-risk', because, survey.members.by), advice: adviseOnOrphans(survey) }
  },
}

/** Whether the disk of a broker may still have its data, and a node needs to be created or bound, or soon will. */
export const canStartOnKeptDisks = (now: Survey, gone: readonly string[] = []): boolean => {
  // While Kubernetes empties a namespace, its nodes show no steady picture. A claim that is left may have its data.
  if (now.volumeDeletion?.namespace != null && now.volumeDeletion.claims?.length) return true
  if (!hasFacts(now, 'members') || (listNodesToCreate(now).length === 0 && !isSetBeingDeleted(now))) return false
  const isGivenUp = (node: ClusterNode) =>
    gone.includes(node.name) ||
    (listKeptVolumeNames(node).length > 0 && listKeptVolumeNames(node).every((name) => gone.includes(name)))
  return listDataNodes(now).some((node) => node.roles.includes('broker') && mayHaveData(node) && !isGivenUp(node))
}

/** Matches if only disks are left of the cluster, as after a deleted namespace. It comes back as after a power cut. */
export const onlyDisksLeftRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'complete-loss',
  blocksAllBrokers: true,
  doNot: [KEEP_UNUSED_VOLUMES],
  evaluate: ({ survey }) => {
    if (!hasFacts(survey, 'members') || !canStartOnKeptDisks(survey)) return RULE_NOT_APPLICABLE
    if (!listDataNodes(survey).every((node) => lacksSetOrClaim(node) || !mayHaveData(node))) return RULE_NOT_APPLICABLE
    const because = 'no node runs, but the disks may have every record, so kdr needs no backup'
    return { ...ruleMatches('complete-loss', because, survey.members.by), scenario: 'zookeeper' }
  },
}

/** Puts the missing StatefulSets and claims at the head of the reason of a failure, and corrects its advice. */
export const addMissingSets = (diagnosis: Diagnosis, survey: Survey): Diagnosis => {
  if (diagnosis.verdict === 'healthy' || !hasFacts(survey, 'members')) return diagnosis
  const [nodes, orphans] = [listNodesToCreate(survey), listOrphans(survey)]
  const clauses = compact([describeSets([...nodes, ...orphans]), describeKeptVolumes(nodes)])
  if (clauses.length === 0) return diagnosis

  const named = withDiagnosisReason(diagnosis, joinAdvice([...clauses, diagnosis.because], '; '))
  const needsOrphans = orphans.length > 0 && (diagnosis.recovery === null || isKafkaFailing(diagnosis))
  const instead = needsOrphans ? adviseOnOrphans(survey) : findUndeclaredSets(nodes)?.hint
  if (instead === undefined) return named
  const advice = { ...NO_RECOVERY, instead }
  return {
    ...named,
    ...advice,
    incidents: named.incidents.map((each) => (each.recovery ? { ...each, ...advice } : each)),
  }
}
