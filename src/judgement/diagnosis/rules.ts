// The types and shared helpers of the diagnosis rules. A rule looks for one kind of failure in a survey. It answers yes
// (the rule "holds"), no, or not known. Each recovery scenario has its own rules, and `table.ts` puts them in order.
// The end of this file has helpers for the rules about dead brokers.

import { advise, asNext, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import type { Evidence } from '../../model/evidence.ts'
import { hasFacts, listIdlessStoppedNodes, listUnmatchedBrokerNodes } from '../../model/facts.ts'
import { isKnownTrue, type Known, type ValueSource, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, hasUninspectedDisks } from '../../model/node.ts'
import { getEffectiveMinIsr, type PartitionRow, type PartitionTable } from '../../model/partitions.ts'
import type { SchemaKey } from '../../model/schema-registry.ts'
import {
  type DependencyLayer,
  type DiagnosisClue,
  findBrokerById,
  findBrokerNode,
  type ProblemVerdict,
  type Survey,
  type UnfinishedRestore,
  type Verdict,
} from '../../model/survey.ts'
import { planConnectionRepair } from '../brokers/connection-repair.ts'
import { adviseHangRepair } from '../brokers/silent-broker.ts'
import { type BrokerStatus, getBrokerStatus, isBrokerWithoutNode, isHungWhileRegistered } from '../brokers/status.ts'
import {
  type CheckOutcome,
  evidenceAgainst,
  evidenceFor,
  failCheck,
  joinTruncated,
  listNames,
  passCheck,
  skipCheck,
} from '../findings.ts'
import { silentAwareMinIsrGuard } from '../guards/silent-broker-stop.ts'
import type { TrimmedBroker } from '../loss/removed-segments.ts'
import { adviseNetworkCheck } from '../plans/stalled-links.ts'
import { findUnreadWorkload } from '../survey-views.ts'

/** Whether no broker runs, and kdr has looked at none of their disks. */
export const areAllDisksUninspected = (brokers: readonly ClusterNode[]): boolean =>
  brokers.some(hasUninspectedDisks) &&
  brokers.flatMap(({ volumes }) => volumes).every(({ clusterId }) => !clusterId.known)

/** Whether kdr knows every broker id from the replica lists, which come from a serving broker or from the quorum. */
const areAllBrokerIdsKnown = ({ survey, status, ids }: DiagnosisFacts): boolean =>
  ids.length > 0 && (survey.partitions.known || [...status.values()].some((broker) => broker.status === 'up'))

/**
 * Lists the stopped nodes that may be further dead brokers, in addition to those in `down`.
 *
 * A scaled-down StatefulSet leaves volume claims behind, which show up as such nodes. They are ignored only if kdr
 * knows all broker ids from the replica lists. Otherwise the whole cluster may have been scaled down.
 */
export const listUnidentifiedDeadNodes = (facts: DiagnosisFacts, down: readonly number[]): readonly string[] => {
  const { uninspectedNodes, nodesWithoutId, survey } = facts
  const candidates = areAllBrokerIdsKnown(facts)
    ? uninspectedNodes.filter((name) => nodesWithoutId.includes(name))
    : uninspectedNodes
  // Each broker of `down` without a known node may be one of these nodes, and is not counted twice.
  const downWithoutNodeCount = down.filter((id) => findBrokerById(survey, id)?.member.known !== true).length
  return candidates.slice(downWithoutNodeCount)
}

/** The answer of a rule. `holds` is null if too little is known, and `because` then names what is missing. */
export interface RuleResult {
  readonly holds: boolean | null
  readonly because: Message
  readonly evidence: readonly DiagnosisClue[]
  /** What remains unknown apart from this answer. */
  readonly stillUnknown?: Message | readonly Message[]
  /** What was examined to exclude the problem, for a check that reports it as PASS. Null if there was nothing. */
  readonly examined?: Evidence | null
  /** The brokers that the answer is about. */
  readonly brokers: readonly number[]
  /** The metadata is lost for good: there is no command to run. */
  readonly final?: boolean
  /** Id of the scenario that repairs this case, if it is not the rule's own scenario. */
  readonly scenario?: string
  /** What to do by hand if no scenario repairs the case, or before one does. There is no next command then. */
  readonly advice?: Message
  /** The command to run after following `advice`, as the arguments after `kdr`. */
  readonly command?: readonly string[]
  /** How to do by hand what `scenario` does. */
  readonly byHand?: Message
  /** The restore that the answer is about. */
  readonly unfinishedRestore?: UnfinishedRestore
  /** Set if this problem must be repaired before a service such as the schema registry is recovered. */
  readonly blocksServices?: boolean
  /** What not to do in this case, instead of the rule's own list. */
  readonly doNot?: readonly DiagnosisWarning[]
}

/** Something not to do. `warnings.ts` has them all. */
export interface DiagnosisWarning {
  /** The warning, which begins with `do not`. */
  readonly text: string
  /**
   * Whether the warning applies to the cluster's current state. `brokers` are the brokers that the rule has found.
   * Without this function, the warning applies whenever its rule holds.
   */
  readonly holds?: (facts: DiagnosisFacts, brokers: readonly number[]) => boolean
}

/** A rule that detects one kind of failure, with the verdict and the warnings that follow from it. */
export interface DiagnosisRule {
  readonly layer: DependencyLayer
  readonly verdict: ProblemVerdict
  /** Clients still work with this problem, so the rule comes after those where they do not. */
  readonly serves?: true
  /**
   * Set if no broker can start with this problem. Such a rule is evaluated even if no broker ids are known, and its
   * advice comes before the advice about the quorum.
   */
  readonly blocksAllBrokers?: true
  /** If the rule holds, it gives the verdict even after an earlier rule that could not be decided. */
  readonly overridesUnknown?: true
  /** What not to do while the rule holds, the most important first. */
  readonly doNot: readonly DiagnosisWarning[]
  /**
   * In the rule of a service, tells whether Kafka is too broken for that service. If so, the diagnosis reports the
   * service's failure as a consequence of Kafka's.
   */
  readonly lacksKafka?: (survey: Survey) => boolean
  readonly evaluate: (facts: DiagnosisFacts) => RuleResult
}

/** A rule in its place in the table, with the scenario that repairs it. */
export interface DiagnosisTableRule extends DiagnosisRule {
  /** The id of the scenario that repairs the problem. If it is null, `instead` says what to do. */
  readonly scenario: string | null
  readonly instead?: string
}

export interface DiagnosisContext {
  /** The cluster.id of the last snapshot or of the configuration, if there is one. */
  readonly expectedClusterId?: string | null
  /** Schemas of a backup that the registry lacks. */
  readonly lostSchemas?: { readonly backup: string; readonly versions: readonly SchemaKey[] } | undefined
  /** The brokers whose preferred replicas lack old records, or null if kdr has found none. */
  readonly trimmed?: Known<readonly TrimmedBroker[]> | null
}

/** Facts that several rules need, computed once. */
export interface DiagnosisFacts {
  readonly survey: Survey
  readonly context: DiagnosisContext
  readonly ids: readonly number[]
  readonly status: ReadonlyMap<number, BrokerStatus>
  /** Brokers that still have replicas but no node. */
  readonly nodeless: readonly number[]
  /** Nodes that run a broker with an unknown id. Each may be a broker that is missing in `ids`. */
  readonly nodesWithoutId: readonly string[]
  /** Broker nodes that do not run and whose disks kdr has not looked at, so their broker ids are not known. */
  readonly uninspectedNodes: readonly string[]
}

/** Computes the facts that all rules share, such as the status of each broker. */
export const buildDiagnosisFacts = (survey: Survey, context: DiagnosisContext): DiagnosisFacts => {
  // Without the brokers or the nodes, the diagnosis is `unknown` before any rule reads these lists.
  const ids = valueOrSafeChoice(survey.brokers, []).map(({ id }) => id)
  return {
    survey,
    context,
    ids,
    status: new Map(ids.map((id) => [id, getBrokerStatus(survey, id)])),
    nodeless: ids.filter((id) => isBrokerWithoutNode(survey, id)),
    nodesWithoutId: hasFacts(survey, 'members') ? listUnmatchedBrokerNodes(survey) : [],
    uninspectedNodes: listNames(
      valueOrSafeChoice(survey.members, []).filter(
        (node) => node.roles.includes('broker') && !node.id.known && hasUninspectedDisks(node),
      ),
    ),
  }
}

/** Builds the answer of a rule that has found its problem. */
export const ruleMatches = (
  verdict: Verdict,
  because: string,
  source: ValueSource,
  brokers: readonly number[] = [],
): RuleResult => ({
  holds: true,
  because,
  evidence: [evidenceFor(verdict, because, source)],
  brokers,
})
/** Builds the answer of a rule that has evidence that its problem is absent. */
export const ruleExcluded = (verdict: Verdict, because: string, source: ValueSource): RuleResult => ({
  holds: false,
  because,
  evidence: [evidenceAgainst(verdict, because, source)],
  brokers: [],
})
export const ruleUnknown = (because: Message): RuleResult => ({ holds: null, because, evidence: [], brokers: [] })

/**
 * The answer of a rule that has read its facts, and still cannot decide. No check of kdr's access would settle such a
 * doubt, so it needs advice of its own.
 */
export const ruleInDoubt = (because: Message, advice: Message): RuleResult => ({ ...ruleUnknown(because), advice })

/** The answer of a rule that leaves the case to another rule. It neither holds nor gives evidence. */
export const RULE_NOT_APPLICABLE: RuleResult = { holds: false, because: '', evidence: [], brokers: [] }

/** Turns the answer of a rule into the outcome of a health check, which fails if the rule holds. */
export const toCheckOutcome = ({ holds: isBroken, because, examined = null }: RuleResult): CheckOutcome => {
  if (isBroken === null) return { result: 'UNKNOWN', detail: because }
  return isBroken ? failCheck(because) : passCheck(examined, because, skipCheck(because))
}

/** Whether a broker is seen to answer. This also works without a quorum, where no broker counts as up. */
export const doesBrokerAnswer = ({ brokers }: Survey): boolean =>
  brokers.known && brokers.value.some(({ reachable }) => isKnownTrue(reachable))

/** Whether the partition refuses writes with acks=all. */
export const refusesWrites = (table: PartitionTable, row: PartitionRow): boolean => {
  const minIsr = getEffectiveMinIsr(table, row)
  return row.leader < 0 || (minIsr.known && row.isr.length < minIsr.value)
}

/** Whether no broker answers, or some partition refuses writes. */
export const isKafkaUnusable = (survey: Survey): boolean => {
  const { partitions } = survey
  if (!partitions.known) return !doesBrokerAnswer(survey)
  return [...partitions.value.rows()].some((row) => refusesWrites(partitions.value, row))
}

/** False only if every volume of the node is proven lost or empty. */
export const mayHaveData = ({ volumes }: ClusterNode): boolean =>
  volumes.length === 0 || volumes.some(({ state }) => !state.known || state.value === 'intact')

// The rest of this file describes which brokers are down, for the diagnoses of one and of several brokers.

/** Splits the brokers that are not up into those that are down and those whose status is unknown. */
export const groupBrokersNotUp = ({ status, nodesWithoutId, nodeless }: DiagnosisFacts) => {
  const listIds = (matches: (broker: BrokerStatus) => boolean) =>
    [...status].filter(([id, broker]) => matches(broker) && !nodeless.includes(id)).map(([id]) => id)
  return {
    down: listIds((broker) => broker.status !== 'up' && broker.status !== 'unknown'),
    unknown: listIds((broker) => broker.status === 'unknown'),
    nodesWithoutId,
  }
}

/** Describes the brokers whose status or id kdr could not find out, with the reasons. */
export const describeUnknownBrokers = (facts: DiagnosisFacts): string => {
  const { unknown, nodesWithoutId } = groupBrokersNotUp(facts)
  const getBecause = (id: number): string => facts.status.get(id)?.because ?? ''
  // The reason is the part of the text after its last colon.
  const byReason = Map.groupBy(unknown, (id) => getBecause(id).slice(getBecause(id).lastIndexOf(': ') + 2))
  // A reason that several brokers share, for example a time-out, appears only once.
  const text = [...byReason].flatMap(([reason, ids]) =>
    ids.length === 1 ? ids.map(getBecause) : `kdr cannot tell whether brokers ${joinTruncated(ids)} serve: ${reason}`,
  )
  return joinTruncated([...text, ...nodesWithoutId.map((name) => `the broker id of ${name} is not known`)], 3)
}

/** Lists the evidence for a verdict about these brokers. Any sign that one of them is up counts against the verdict. */
export const listBrokerEvidence = (
  facts: DiagnosisFacts,
  verdict: Verdict,
  brokers: readonly number[],
): readonly DiagnosisClue[] =>
  brokers.flatMap((id) => {
    const broker = facts.status.get(id)
    if (broker === undefined) return []
    return [
      evidenceFor(verdict, broker.because, 'platform, registration and connection'),
      ...broker.evidence.map((item) =>
        'for' in item ? evidenceAgainst(verdict, item.what, item.source) : evidenceFor(verdict, item.what, item.source),
      ),
    ]
  })

/**
 * Returns the flags that name a broker in an advised command. With `--if-needed`, the command does not fail if the
 * broker has recovered by then.
 */
export const nameDiagnosedBroker = (id: number): readonly string[] => ['--broker', `${id}`, '--if-needed']

/** Whether the address at which the controller fails has been freed or corrected since, and kdr may restart the broker. */
const needsOnlyRestart = (survey: Survey, id: number): boolean => {
  const { failingAddress, hasUnboundListener } = findBrokerById(survey, id) ?? {}
  const isEdited = failingAddress !== undefined && findBrokerNode(survey, id)?.changedFile !== undefined
  return (
    (hasUnboundListener === true || isEdited) && silentAwareMinIsrGuard().check(survey, { broker: id }).length === 0
  )
}

/** Advises a check of the network if every broker that is down is only cut off from the controller. Otherwise null. */
const adviseOnCutOffBrokers = (facts: DiagnosisFacts): string | null => {
  const { down } = groupBrokersNotUp(facts)
  const controllers = down.flatMap((id) => findBrokerById(facts.survey, id)?.cutOffFromController ?? [])
  const isOnlyCause = controllers.length === down.length && down.every((id) => facts.status.get(id)?.status === 'hung')
  // `adviseNetworkCheck` is written for followers and leaders. Here the controller takes the place of the leader.
  const links = down.map((broker) => ({ broker, row: { leader: controllers[0] ?? -1 } }))
  if (down.length === 0 || !isOnlyCause || down.every((id) => needsOnlyRestart(facts.survey, id))) return null
  return down.every((id) => findBrokerById(facts.survey, id)?.failingAddress !== undefined)
    ? `correct advertised.listeners of ${nameBrokers(down)}, or end the program or the firewall that blocks that port. Then restart with`
    : `${adviseNetworkCheck(links)}. If the network works, restart with`
}

/** Returns the repair by hand if only hung brokers are down, and the guard `min-isr` would refuse their stop. */
const adviseOnUnstoppableBrokers = (facts: DiagnosisFacts): Message | null => {
  const { down } = groupBrokersNotUp(facts)
  const [broker] = down
  if (broker === undefined || !down.every((id) => isHungWhileRegistered(facts.survey, id))) return null
  if (down.length > 1)
    return `${adviseHangRepair(facts.survey, down)}: kdr stops no registered broker while another one is down`
  // The recovery itself says how to force a refusal, and asks again for a fact that it lacks.
  const refusal = silentAwareMinIsrGuard()
    .check(facts.survey, { broker })
    .find(({ force, lacksData }) => force === null && !lacksData)
  return refusal === undefined ? null : advise`${refusal.because}: ${refusal.instead}`
}

/**
 * Returns what a person has to do before the command `kdr recover ...recovery` can help. This concerns brokers that run
 * but are unusable because of a certificate, the network, too many open files or a stalled disk. Otherwise the result is empty.
 */
export const adviseBeforeRestart = (facts: DiagnosisFacts, recovery: readonly string[]): Partial<RuleResult> => {
  const command = ['recover', ...recovery]
  const repair = planConnectionRepair(facts.survey)
  if (repair !== null)
    return { advice: repair.advice, ...(repair.flags !== null && { command: [...command, ...repair.flags] }) }
  const byHand = adviseOnUnstoppableBrokers(facts)
  if (byHand !== null) return { advice: byHand }
  const network = adviseOnCutOffBrokers(facts)
  return network === null ? {} : { advice: network, command }
}

/**
 * Diagnoses the case that exactly one broker is missing, and exactly one stopped node shows no broker id. Otherwise
 * returns null. kdr does not assume that this node ran that broker: the advice asks the operator to confirm it.
 */
export const diagnoseIdlessNode = (facts: DiagnosisFacts): RuleResult | null => {
  const { down, unknown, nodesWithoutId } = groupBrokersNotUp(facts)
  const [broker] = down
  if (!hasFacts(facts.survey, 'members')) return null
  const [node] = listIdlessStoppedNodes(facts.survey)
  // The sum is 2 if this broker and this node are the only problems.
  if (broker === undefined || node === undefined || down.length + unknown.length + nodesWithoutId.length !== 2)
    return null
  if (findBrokerById(facts.survey, broker)?.member.known !== false) return null

  const because = `broker ${broker} is down, and ${node.name} is stopped and shows no broker id`
  return {
    ...ruleMatches('single-broker', because, facts.survey.members.by, down),
    advice: `if ${node.name} ran broker ${broker}`,
    command: ['recover', 'single-broker', ...nameDiagnosedBroker(broker)],
  }
}

export const describeNodelessBrokers = (ids: readonly number[]): string =>
  `no node runs ${nameBrokers(ids)} any more, but topics still have replicas on ${ids.length === 1 ? 'it' : 'them'}`

/** Names the Kubernetes operator that creates the broker pods. If a pod is missing, it may be the cause. */
const findPodOperator = (survey: Survey): string | null =>
  valueForDisplay(survey.members, []).flatMap(({ owner, roles }) =>
    roles.includes('broker') && owner.known && owner.value?.reconciles === 'restart' ? [owner.value.name] : [],
  )[0] ?? null

/**
 * Diagnoses brokers that no node runs. kdr cannot start them, but it can move their replicas if they are lost for good.
 */
export const diagnoseNodelessBrokers = (verdict: Verdict, { nodeless, survey }: DiagnosisFacts): RuleResult => {
  const command = ['recover', 'multi-broker', '--gone', nodeless.join(',')]
  const operator = findPodOperator(survey)
  const unread = survey.target.platform === 'docker' ? findUnreadWorkload(survey) : undefined
  if (unread !== undefined)
    return {
      ...ruleMatches(verdict, `no container runs ${nameBrokers(nodeless)}. ${unread.why}`, unread.by, nodeless),
      advice: advise`${asNext(unread.hint ?? 'add --deployment with the compose file')}; if the broker will never come back`,
      command,
    }

  const start =
    operator === null
      ? `start broker ${joinTruncated(nodeless)} on its old node`
      : `${operator} has to create the pod of broker ${joinTruncated(nodeless)}: its log shows why it does not`

  return {
    ...ruleMatches(verdict, describeNodelessBrokers(nodeless), survey.members.by, nodeless),
    advice: `${start}; if the broker will never come back`,
    command,
  }
}
