// Diagnoses a cluster from one survey: the runbook that fits, what to do next, and the impact on clients.
import { compact, unique } from '../../collections.ts'
import { DOCTOR_HINT } from '../../engine/approval.ts'
import { type Capability, describeLacks, findLack } from '../../model/capabilities.ts'
import { claimGoodNews, describeEvidence, type GoodNews, toEvidence } from '../../model/evidence.ts'
import { valueOr } from '../../model/known.ts'
import { getEffectiveMinIsr, type PartitionRow, type PartitionTable } from '../../model/partitions.ts'
import {
  DEPENDENCY_LAYERS,
  type Diagnosis,
  type DiagnosisAdvice,
  type DiagnosisClue,
  type Incident,
  isQuorumHidden,
  listSurveyedBrokerIds,
  type Survey,
} from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { findConnectionFailure, getBrokerStatus, isOutOfService } from '../brokers/status.ts'
import { evidenceAgainst, evidenceFor, joinTruncated, sortIds } from '../findings.ts'
import { findVanishedTopics } from '../quorum/forgotten-topics.ts'
import {
  FOREIGN_KRAFT_ADVICE,
  formatQuorumCommand,
  REBUILD_ON_NEW_DISKS_ADVICE,
  usesKraft,
} from '../quorum/identity.ts'
import { getZooKeeperView, isMisadvertised } from '../survey-views.ts'
import {
  buildDiagnosisFacts,
  type DiagnosisContext,
  type DiagnosisFacts,
  type DiagnosisTableRule,
  RULE_NOT_APPLICABLE,
  type RuleResult,
  ruleUnknown,
} from './rules.ts'
import type { DiagnosisTable } from './table.ts'

// What to run, what to do by hand if there is no command, and what not to do.

const METADATA_LOST_WARNING = 'do not edit meta.properties or start brokers: restore the metadata first'

/** What not to do while this diagnosis holds. */
const listWarnings = ({ doNot }: DiagnosisTableRule, answer: RuleResult): readonly string[] =>
  answer.doNot ?? (answer.final === true ? [METADATA_LOST_WARNING, ...doNot] : doNot)

const ZOOKEEPER_LOST_ADVICE =
  'restore the metadata before you change any broker: bring back its disks or, if every ZooKeeper disk is empty, ' +
  `a copy of one (kdr recover zookeeper --snapshot <copy>). If there is no copy, ${REBUILD_ON_NEW_DISKS_ADVICE}`

/** The advice for one rule that holds. */
const buildAdvice = (
  rule: DiagnosisTableRule,
  answer: RuleResult,
  survey: Survey,
  { scenariosWithBrokerFlag }: DiagnosisTable,
): DiagnosisAdvice => {
  if (answer.final === true)
    return { next: [], instead: usesKraft(survey) ? FOREIGN_KRAFT_ADVICE : ZOOKEEPER_LOST_ADVICE }
  const cluster = survey.target.cluster === '' ? [] : ['--cluster', survey.target.cluster]
  if (answer.advice !== undefined)
    return {
      next: [],
      instead:
        answer.command === undefined
          ? answer.advice
          : `${answer.advice}: kdr ${[...answer.command, ...cluster].join(' ')}`,
    }
  const scenario = answer.scenario ?? rule.scenario
  if (scenario === null) return { next: [], instead: rule.instead ?? null }
  const brokers = scenariosWithBrokerFlag.has(scenario)
    ? answer.brokers.slice(0, 1).flatMap((id) => ['--broker', String(id)])
    : []
  return { next: ['recover', scenario, ...brokers, ...cluster], instead: answer.byHand ?? null }
}

// The first rule that holds decides (kafka-operations.md). A rule that cannot be decided ends the match with `unknown`
// and names what could not be read. `healthy` needs every rule to be known false.

interface EvaluatedRule {
  readonly row: DiagnosisTableRule
  readonly answer: RuleResult
}

const MIGRATION_ADVICE = {
  doNot: [
    'do not restart, stop or reconfigure anything: a ZooKeeper-to-KRaft migration is running; ' +
      'finish it or roll it back first',
  ],
  instead: 'finish the migration or roll it back with its own procedure, then run kdr diagnose again',
}

const UNKNOWN_VERDICT_WARNING =
  'do not restart, stop or delete anything because of this diagnosis: run kdr diagnose again from another machine'

const DENIED_PATTERN = /\b[A-Z_]+_AUTHORIZATION_FAILED\b/

/** Without ACLs, kdr sees too little for any rule. The first rule that it cannot decide says nothing about the cause. */
const explainDenial = (diagnosis: Diagnosis, { coordination, partitions }: Survey): Diagnosis => {
  const quorum = coordination.known ? coordination.value.quorum : coordination
  const reasons = [diagnosis.because, ...[quorum, partitions].map((each) => (each.known ? '' : each.why))]
  const [denial] = DENIED_PATTERN.exec(reasons.join(' ')) ?? []
  if (denial === undefined) return diagnosis
  return {
    ...diagnosis,
    because: diagnosis.because.includes(denial)
      ? diagnosis.because
      : `kdr lacks the permissions to see this cluster (${denial})`,
    instead: 'ask an administrator for the missing ACLs: kdr doctor prints the commands',
  }
}

const buildUnknownDiagnosis = (
  because: string,
  facts: DiagnosisFacts,
  evidence: readonly DiagnosisClue[],
  { doNot, instead }: Pick<Diagnosis, 'doNot' | 'instead'> = {
    doNot: [UNKNOWN_VERDICT_WARNING],
    instead: findAccessHint(facts.survey),
  },
): Diagnosis => ({
  verdict: 'unknown',
  brokers: [...facts.status].filter(([, { status }]) => status !== 'up').map(([id]) => id),
  because,
  evidence,
  compound: [],
  incidents: [],
  notSeen: [because],
  doNot,
  next: [],
  instead,
})

/** How to make the missing information readable: the first hint of the port that failed, or else where to look. */
const findAccessHint = ({
  members: nodes,
  brokers,
  coordination,
  partitions,
  clusterId,
  registry,
  connect,
  transactions,
}: Survey): string => {
  const ofBrokers = brokers.known
    ? brokers.value.flatMap(({ reachable, registered, logDirs }) => [reachable, registered, logDirs])
    : []
  const ofRegistry =
    registry.known && registry.value !== null
      ? [...registry.value.instances.map(({ reads }) => reads), registry.value.leader]
      : []
  const readings = [
    nodes,
    brokers,
    coordination,
    partitions,
    clusterId,
    ...ofBrokers,
    registry,
    ...ofRegistry,
    connect,
    transactions,
  ]
  return readings.flatMap((each) => (each.known ? [] : [each.hint])).find((hint) => hint !== undefined) ?? DOCTOR_HINT
}

/** Why kdr cannot judge anything; null: it can. */
const findUndiagnosableReason = (facts: DiagnosisFacts, { rows }: DiagnosisTable): string | null => {
  const { survey } = facts
  if (!survey.brokers.known) {
    const unread = survey.members.known
      ? 'the brokers could not be read'
      : 'neither the platform nor the brokers could be read'
    return `nothing to judge by: ${unread} (${survey.brokers.why})`
  }
  // A lost disk does not show which broker it belonged to. But kdr can still see that all disks are lost.
  if (
    facts.ids.length === 0 &&
    facts.absent.length === 0 &&
    !rows.some((row) => row.everything === true && row.evaluate(facts).holds === true)
  )
    return 'nothing to judge by: kdr found no broker'
  return survey.members.known ? null : `the platform could not be read: ${survey.members.why}`
}

const toIncident = ({ row, answer }: EvaluatedRule, survey: Survey, table: DiagnosisTable): Incident => ({
  layer: row.layer,
  verdict: row.verdict,
  brokers: sortIds(answer.brokers),
  because: answer.because,
  ...buildAdvice(row, answer, survey, table),
})

/** In order of dependency. In each layer the first rule that holds counts. */
const pickRulePerLayer = (evaluated: readonly EvaluatedRule[], match: EvaluatedRule): readonly EvaluatedRule[] =>
  compact(
    DEPENDENCY_LAYERS.map((layer) =>
      [match, ...evaluated].find(({ row, answer }) => row.layer === layer && answer.holds === true),
    ),
  )

/** The evidence: first that of the match, then what speaks for and against each other candidate. */
const collectEvidence = (evaluated: readonly EvaluatedRule[], match: EvaluatedRule): readonly DiagnosisClue[] => {
  const all = [match, ...evaluated.filter((each) => each !== match)].flatMap(({ answer }) => answer.evidence)
  return all.filter((item, at) => all.findIndex((other) => JSON.stringify(other) === JSON.stringify(item)) === at)
}

/** The quorum needs a repair by hand. Until then, no other recovery may run. */
const isBlocking = ({ layer, verdict, next }: Incident): boolean =>
  layer === 'quorum' && verdict !== 'at-risk' && next.length === 0

/** The recovery of a lost quorum also starts its brokers, so they need no second command. */
const deferToQuorumRecovery = (incidents: readonly Incident[], survey: Survey): readonly Incident[] => {
  const quorum = incidents.find(({ layer, verdict }) => layer === 'quorum' && verdict !== 'at-risk')
  if (quorum === undefined) return incidents
  const instead = isBlocking(quorum)
    ? 'start no broker before the quorum has its metadata again'
    : `${formatQuorumCommand(usesKraft(survey) ? 'kraft' : 'zookeeper')} also starts these brokers`
  // A complete loss builds the quorum again too, so it waits for no repair by hand.
  const waits = ({ layer, verdict, next }: Incident): boolean =>
    layer === 'brokers' && next.length > 0 && !(verdict === 'complete-loss' && isBlocking(quorum))
  return incidents.map((each) => (waits(each) ? { ...each, next: [], instead } : each))
}

const listOpenQuestions = (evaluated: readonly EvaluatedRule[]): readonly string[] =>
  unique(compact(evaluated.map(({ answer: { holds, because, open } }) => (holds === null ? because : open))))

const buildProblemDiagnosis = (
  match: EvaluatedRule,
  evaluated: readonly EvaluatedRule[],
  survey: Survey,
  table: DiagnosisTable,
): Diagnosis => {
  const together = pickRulePerLayer(evaluated, match)
  const incidents = deferToQuorumRecovery(
    together.map((each) => toIncident(each, survey, table)),
    survey,
  )
  // The layer on which the others depend comes first, even if another rule matched first.
  const own = toIncident(match, survey, table)
  // The recovery of a service refuses while brokers wait for a repair by hand.
  const isKafkaFirst = own.layer === 'brokers' && own.verdict !== 'at-risk'
  const first = incidents.find(
    ({ next, layer }) => next.length > 0 && (!isKafkaFirst || layer === 'quorum' || layer === 'brokers'),
  )
  return {
    ...own,
    evidence: collectEvidence(evaluated, match),
    compound: together.map(({ row }) => row.verdict),
    incidents,
    notSeen: listOpenQuestions(evaluated),
    doNot: unique([match, ...together].flatMap(({ row, answer }) => listWarnings(row, answer))),
    next:
      own.instead !== null && (match.answer.final === true || match.row.everything === true || isBlocking(own))
        ? []
        : (first?.next ?? []),
    instead: own.instead,
  }
}

const describeHealthy = (survey: Survey, brokers: number, partitions: number): string => {
  const up = brokers === 1 ? 'the broker is up' : `all ${brokers} brokers are up`
  const replicas = partitions === 0 ? 'the cluster has no partitions yet' : 'every partition has its full ISR'
  return `${up}, ${isQuorumHidden(survey) ? '' : 'there is a quorum, '}and ${replicas}`
}

/**
 * No rule holds. That alone is no good news: every broker must have been seen to serve, and the partitions must have
 * been read.
 */
const buildHealthyDiagnosis = (
  facts: DiagnosisFacts,
  counterEvidence: readonly DiagnosisClue[],
  notSeen: readonly string[],
): Diagnosis => {
  const { partitions } = facts.survey
  const statuses = [...facts.status.values()]
  const other = statuses.find(({ status }) => status !== 'up')
  if (other !== undefined) return buildUnknownDiagnosis(`not known: ${other.because}`, facts, counterEvidence)
  if (!partitions.known)
    return buildUnknownDiagnosis(`not known: the partitions: ${partitions.why}`, facts, counterEvidence)
  const up = toEvidence(statuses.length, 'broker')
  if (up === null) return buildUnknownDiagnosis('nothing to judge by: kdr found no broker', facts, counterEvidence)
  return {
    verdict: claimGoodNews('healthy', up),
    brokers: [],
    because: describeHealthy(facts.survey, up.count, partitions.value.size),
    evidence: counterEvidence.map((item) => evidenceFor('healthy', item.what, item.source)),
    compound: [],
    incidents: [],
    notSeen,
    doNot: [],
    next: [],
    instead: null,
  }
}

/** Instead of the rules about the quorum, for a service that does not show it. */
const VANISHED_TOPICS_RULE: DiagnosisTableRule = {
  layer: 'quorum',
  verdict: 'at-risk',
  serves: true,
  scenario: null,
  doNot: [],
  evaluate: ({ survey, context }) => {
    const vanished = findVanishedTopics(survey, context.earlier ?? [])
    return vanished === null
      ? RULE_NOT_APPLICABLE
      : ruleUnknown(`whether this cluster has lost its topics: ${vanished}`)
  },
}

const selectRules = (survey: Survey, { rows }: DiagnosisTable): readonly DiagnosisTableRule[] =>
  isQuorumHidden(survey) ? [...rows.filter(({ layer }) => layer !== 'quorum'), VANISHED_TOPICS_RULE] : rows

/** What a diagnosis of this cluster cannot cover, because the cluster does not offer it. */
export const listNotChecked = (survey: Survey): readonly string[] =>
  describeLacks(
    survey,
    compact<Capability>([
      isQuorumHidden(survey) && 'quorum',
      findLack(survey, 'logDirs') === null ? 'diskSizes' : 'logDirs',
      'minIsr',
      !survey.transactions.known && 'transactions',
    ]),
  )

/** Pure; errors: none. Source of the table: kafka-operations.md §1. */
export const createDiagnoser =
  (table: DiagnosisTable) =>
  (survey: Survey, context: DiagnosisContext = {}): Diagnosis => {
    const facts = buildDiagnosisFacts(survey, context)
    const unreadable = findUndiagnosableReason(facts, table)
    if (unreadable !== null) return buildUnknownDiagnosis(unreadable, facts, [])
    const migrating = getZooKeeperView(survey)?.migrating ?? null
    if (migrating?.known === true && migrating.value) {
      const why = 'a ZooKeeper-to-KRaft migration is running (KIP-866): kdr does not change such clusters'
      return buildUnknownDiagnosis(why, facts, [evidenceFor('unknown', why, migrating.by)], MIGRATION_ADVICE)
    }
    const evaluated = selectRules(survey, table).map((row): EvaluatedRule => ({ row, answer: row.evaluate(facts) }))
    const lastQuorumRule = table.rows.findLast(({ layer, serves }) => layer === 'quorum' && serves !== true)
    const counterEvidence: DiagnosisClue[] = []
    for (const each of evaluated) {
      const { row, answer } = each
      if (answer.holds === true) return buildProblemDiagnosis(each, evaluated, survey, table)
      const doubt = `not known: ${answer.because}`
      if (answer.holds === null)
        return explainDenial(
          buildUnknownDiagnosis(doubt, facts, [...counterEvidence, evidenceAgainst('healthy', doubt, row.verdict)]),
          survey,
        )
      counterEvidence.push(...answer.evidence)
      if (row === lastQuorumRule && migrating !== null && !migrating.known)
        return buildUnknownDiagnosis(
          `not known: whether a migration to KRaft is running (${migrating.why})`,
          facts,
          counterEvidence,
        )
    }
    return buildHealthyDiagnosis(facts, counterEvidence, listOpenQuestions(evaluated))
  }

// The effect on clients: partitions without a leader, partitions that refuse writes with acks=all, partitions that lack
// replicas, and their topics.

export interface ClientImpact {
  /** `not checked`: the cluster has no partitions. */
  readonly level: GoodNews<'no impact'> | 'affected' | 'unknown' | 'not checked'
  /** One line. */
  readonly text: string
  /** The number of partitions without a leader that clients can reach; null: not known. */
  readonly leaderless: number | null
  /** The number of partitions that have a leader but refuse writes with acks=all. */
  readonly refusingWrites: number | null
  readonly underReplicated: number | null
  /** Topics of those partitions, the worst first; empty if they could not be read. */
  readonly topics: readonly string[]
}

const buildUncountedImpact = (level: 'affected' | 'unknown', text: string): ClientImpact => ({
  level,
  text,
  leaderless: null,
  refusingWrites: null,
  underReplicated: null,
  topics: [],
})

type PartitionProblem = 'leaderless' | 'refusingWrites' | 'underReplicated'
const PROBLEMS_WORST_FIRST: readonly PartitionProblem[] = ['leaderless', 'refusingWrites', 'underReplicated']

/**
 * `out`: brokers that do not serve, although ISRs may still name them. `hidden`: brokers that kdr has not seen to
 * serve.
 */
const classifyPartition = (
  row: PartitionRow,
  table: PartitionTable,
  out: Set<number>,
  hidden: Set<number>,
): PartitionProblem | 'fine' | 'unknown' => {
  // Metadata names no leader if that broker lacks the listener through which kdr asked.
  if (row.leader < 0 && row.isr.some((id) => hidden.has(id))) return 'unknown'
  if (row.leader < 0 || out.has(row.leader)) return 'leaderless'
  const isr = row.isr.filter((id) => !out.has(id)).length
  const minIsr = getEffectiveMinIsr(table, row)
  if (minIsr.known && isr < minIsr.value) return 'refusingWrites'
  if (isr < row.replicas.length) return minIsr.known ? 'underReplicated' : 'unknown'
  return hidden.has(row.leader) ? 'unknown' : 'fine'
}

const formatCount = (count: number, one: string, many: string): readonly string[] =>
  count === 0 ? [] : [plural(count, one, many)]

const describeImpact = (
  counts: ReadonlyMap<PartitionProblem, number>,
  topics: readonly string[],
  total: number,
  unreadable: number,
): string => {
  const text = [
    ...formatCount(
      counts.get('leaderless') ?? 0,
      'has no leader that clients reach',
      'have no leader that clients reach',
    ),
    ...formatCount(counts.get('refusingWrites') ?? 0, 'refuses writes with acks=all', 'refuse writes with acks=all'),
    ...formatCount(counts.get('underReplicated') ?? 0, 'lacks replicas', 'lack replicas'),
    ...formatCount(unreadable, 'has an unknown state', 'have an unknown state'),
  ]
  return `of ${total} partitions, ${text.join(', ')}${topics.length > 0 ? `; topics: ${joinTruncated(topics)}` : ''}`
}

/**
 * Leaders and ISRs are only a part of what clients need. Of all problems, only a quorum that lacks a spare node costs
 * them nothing.
 */
const isHarmless = ({ verdict, incidents }: DiagnosisSummary): boolean =>
  verdict === 'healthy' ||
  (verdict === 'at-risk' && incidents.every((each) => each.layer === 'quorum' && each.verdict === 'at-risk'))

type DiagnosisSummary = Pick<Diagnosis, 'verdict' | 'incidents'>

/** No partition lacks a leader or a replica. */
const describeNoImpact = (partitions: number, diagnosis: DiagnosisSummary): Pick<ClientImpact, 'level' | 'text'> => {
  const evidence = toEvidence(partitions, 'partition')
  if (evidence === null)
    return isHarmless(diagnosis)
      ? { level: 'not checked', text: 'not checked: the cluster has no partitions' }
      : { level: 'unknown', text: 'not known: kdr found no partition' }
  const whole =
    partitions === 1
      ? 'the partition has a leader and every replica'
      : `all ${describeEvidence(evidence)} have a leader and every replica`
  if (isHarmless(diagnosis)) return { level: claimGoodNews('no impact', evidence), text: `none: ${whole}` }
  return { level: 'unknown', text: `not known: ${whole}, but that does not show that clients work` }
}

/** Pure; errors: none. A partition counts once, by its worst problem. */
export const computeClientImpact = (survey: Survey, diagnosis: DiagnosisSummary): ClientImpact => {
  const ids = listSurveyedBrokerIds(survey)
  const status = new Map(ids.map((id) => [id, getBrokerStatus(survey, id).status]))
  if (ids.length > 0 && [...status.values()].every((each) => each === 'down' || each === 'hung'))
    return buildUncountedImpact('affected', 'no broker is up: clients cannot reach any partition')
  if (!survey.partitions.known) return buildUncountedImpact('unknown', `not known: ${survey.partitions.why}`)
  const table = survey.partitions.value
  const out = new Set(ids.filter((id) => isOutOfService(survey, id)))
  const unreached = new Set(
    valueOr(survey.brokers, []).flatMap((broker) =>
      isMisadvertised(broker) || findConnectionFailure(survey, broker.id) !== null ? [broker.id] : [],
    ),
  )
  const hidden = new Set(ids.filter((id) => status.get(id) !== 'up' && !out.has(id)))
  const counts = new Map<PartitionProblem, number>()
  const topics = new Map<string, PartitionProblem>()
  let unreadable = 0
  for (const row of table.rows()) {
    const problem = unreached.has(row.leader) ? 'leaderless' : classifyPartition(row, table, out, hidden)
    if (problem === 'unknown') unreadable += 1
    if (problem === 'unknown' || problem === 'fine') continue
    counts.set(problem, (counts.get(problem) ?? 0) + 1)
    const worst = topics.get(row.topic)
    if (worst === undefined || PROBLEMS_WORST_FIRST.indexOf(problem) < PROBLEMS_WORST_FIRST.indexOf(worst))
      topics.set(row.topic, problem)
  }
  const named = PROBLEMS_WORST_FIRST.flatMap((problem) =>
    [...topics].flatMap(([topic, worst]) => (worst === problem ? [topic] : [])),
  )
  const level = counts.size > 0 ? 'affected' : 'unknown'
  return {
    ...(counts.size + unreadable === 0
      ? describeNoImpact(table.size, diagnosis)
      : { level, text: describeImpact(counts, named, table.size, unreadable) }),
    leaderless: counts.get('leaderless') ?? 0,
    refusingWrites: counts.get('refusingWrites') ?? 0,
    underReplicated: counts.get('underReplicated') ?? 0,
    topics: named,
  }
}
