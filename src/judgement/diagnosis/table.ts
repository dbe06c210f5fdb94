// The diagnosis table: the rules of all scenarios and the rules that no scenario repairs, in the order in which the
// diagnosis evaluates them.
import { compact, unique } from '../../collections.ts'
import { findLack } from '../../model/capabilities.ts'
import { OFFSETS_TOPIC } from '../../model/contents.ts'
import { shellQuote } from '../../model/escaping.ts'
import { toEvidence } from '../../model/evidence.ts'
import { valueOr } from '../../model/known.ts'
import { type ClusterNode, filterNodesByRole } from '../../model/node.ts'
import {
  formatPartition,
  getEffectiveMinIsr,
  type PartitionRow,
  type PartitionTable,
  parsePartition,
} from '../../model/partitions.ts'
import {
  type Connector,
  type ConnectWorker,
  DEPENDENCY_LAYERS,
  listSurveyedBrokerIds,
  NOT_ASKED_REASON,
  type OpenTransaction,
  type Survey,
} from '../../model/survey.ts'
import { listFailedLogDirs } from '../brokers/status.ts'
import { evidenceFor, joinTruncated, joinTruncatedBy, listNames, sortIds } from '../findings.ts'
import { brokerStopGuards } from '../guards/start-stop.ts'
import { describeFindings, explainLaggingReplicas, isHopeless } from '../plans/stalled-replicas.ts'
import { isMisadvertised, listOutOfSync, listTopicNames } from '../survey-views.ts'
import {
  type DiagnosisRule,
  type DiagnosisTableRule,
  KEEP_SEGMENTS_WARNING,
  NO_REDUNDANCY_WARNING,
  RULE_NOT_APPLICABLE,
  type RuleResult,
  ruleExcluded,
  ruleMatches,
  ruleUnknown,
} from './rules.ts'

// Transactions that will never end: they are open on a partition, but their coordinator does not have that partition.
// This happens when an unclean election loses a transaction marker (KIP-704, KAFKA-20716). read_committed readers
// cannot read past them.

/** States in which the coordinator will still end the transaction (TransactionState). */
const ACTIVE_TRANSACTION_STATES: ReadonlySet<string> = new Set([
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'PrepareEpochFence',
])

/**
 * Per partition, as TransactionsCommand.filterHangingTransactions finds them, including `unclear` ones. Check
 * `transactions.known` first.
 */
export const listHangingTransactions = ({ transactions }: Survey): readonly OpenTransaction[] =>
  valueOr(transactions, []).filter(({ hangs, state }) =>
    hangs === undefined ? state === null || !ACTIVE_TRANSACTION_STATES.has(state) : hangs !== false,
  )

/** Without those whose coordinator may only be hidden from kdr. */
export const listProvenHanging = (now: Survey): readonly OpenTransaction[] =>
  listHangingTransactions(now).filter(({ hangs }) => hangs !== 'unclear')

// The rule for a cluster whose brokers are all up but whose clients cannot work: an advertised address that does not
// answer, a failed log directory, partitions that refuse writes or lag, or hanging transactions.

const AT_RISK = 'at-risk'

/**
 * The restart that repairs the problem, after `first` if that is still to do. If a guard would refuse the restart, the
 * advice names the guard's reason instead.
 */
const adviseRestart = (
  now: Survey,
  id: number,
  first: string | null,
): Pick<RuleResult, 'advice' | 'command' | 'scenario'> => {
  const [refusal] = compact(brokerStopGuards().map((guard) => guard.check(now, { broker: id })))
  const prefix = first === null ? '' : `${first}, then `
  if (refusal !== undefined) {
    const protects =
      refusal.protects.length > 0 ? `, or give ${joinTruncated(refusal.protects)} another replica first` : ''
    return {
      advice:
        `${prefix}restart broker ${id} by hand when clients can work without it (${refusal.guard}: ` +
        `${refusal.because})${protects}`,
    }
  }
  return first === null
    ? { scenario: 'single-broker' }
    : { advice: `${prefix}restart broker ${id}`, command: ['recover', 'single-broker', '--broker', String(id)] }
}

const NO_OTHER_RESTART_WARNING = 'do not restart any other broker until then'

/**
 * Clients connect to the address that a broker advertises. Its replicas fetch from other brokers, so they stay in every
 * ISR.
 */
const checkAdvertisedAddresses = (survey: Survey): RuleResult => {
  const lost = valueOr(survey.brokers, []).filter(isMisadvertised)
  const ids = lost.map(({ id }) => id)
  if (lost.length > 0) {
    const led = survey.partitions.known
      ? Array.from(survey.partitions.value.rows()).filter(({ leader }) => ids.includes(leader)).length
      : null
    const text = lost
      .map(({ id, endpoint }) => `broker ${id} advertises ${endpoint}, where it does not answer`)
      .join('; ')
    const partitions = led === null ? 'the partitions' : `the ${led} partitions`
    const because = `${text}: clients cannot reach ${partitions} that it leads`
    return {
      ...ruleMatches(AT_RISK, because, lost[0]?.advertised?.by ?? '', ids),
      ...adviseRestart(survey, ids[0] ?? -1, `correct advertised.listeners of broker ${joinTruncated(ids)}`),
      doNot: [
        NO_OTHER_RESTART_WARNING,
        'do not elect preferred leaders before that: ' +
          `broker ${joinTruncated(ids)} would lead partitions that no client can reach`,
      ],
    }
  }
  const unreadable = valueOr(survey.brokers, []).find(({ advertised }) => advertised?.known === false)
  if (unreadable?.advertised?.known === false)
    return ruleUnknown(`whether clients reach broker ${unreadable.id}: ${unreadable.advertised.why}`)
  return ruleExcluded(AT_RISK, 'every broker answers at its advertised address', survey.brokers.by)
}

type BrokerLogDir = ReturnType<typeof listFailedLogDirs>[number] & { readonly id: number }

const diagnoseFailedLogDirs = (survey: Survey, failed: readonly BrokerLogDir[]): RuleResult => {
  const text = joinTruncatedBy(
    failed,
    ({ id, path, error }) => `broker ${id} has a failed log directory, ${path} (${error})`,
    3,
  )
  const joinPaths = (dirs: readonly BrokerLogDir[]) => joinTruncatedBy(dirs, ({ path }) => path)
  const match = (dirs: readonly BrokerLogDir[], more: string) =>
    ruleMatches(AT_RISK, `${text}${more}`, 'DescribeLogDirs', sortIds(unique(dirs.map(({ id }) => id))))
  const [repaired, full] = [failed.filter((dir) => dir.repaired), failed.filter((dir) => dir.full)]
  const doNot = [NO_OTHER_RESTART_WARNING]
  if (repaired.length > 0) {
    const subject = repaired.length === failed.length ? 'It' : joinPaths(repaired)
    const again = `. ${subject} can be used again, but the broker needs a restart for that (KIP-112)`
    return { ...match(repaired, again), ...adviseRestart(survey, repaired[0]?.id ?? -1, null), doNot }
  }
  if (full.length > 0)
    return {
      ...match(full, `. No room is left on ${joinPaths(full)}`),
      scenario: 'disk-full',
      doNot: [...doNot, KEEP_SEGMENTS_WARNING],
    }
  return {
    ...match(failed, ''),
    ...adviseRestart(survey, failed[0]?.id ?? -1, `repair or replace the disk of ${failed[0]?.path}`),
    doNot,
  }
}

const checkFailedLogDirs = (survey: Survey): RuleResult => {
  const failed = listSurveyedBrokerIds(survey).flatMap((id) =>
    listFailedLogDirs(survey, id).map((dir) => ({ id, ...dir })),
  )
  if (failed.length > 0) return diagnoseFailedLogDirs(survey, failed)
  if (findLack(survey, 'logDirs') !== null) return RULE_NOT_APPLICABLE
  const unreadable = valueOr(survey.brokers, []).find(({ logDirs }) => !logDirs.known)
  if (unreadable?.logDirs.known === false)
    return ruleUnknown(`the log directories of broker ${unreadable.id}: ${unreadable.logDirs.why}`)
  return ruleExcluded(AT_RISK, 'no log directory has failed', 'DescribeLogDirs')
}

/** What stops working when an internal topic takes no writes. */
const INTERNAL_TOPIC_EFFECTS: Readonly<Record<string, string>> = {
  [OFFSETS_TOPIC]: 'consumer groups cannot join or commit',
  __transaction_state: 'transactions cannot begin or end',
  _schemas: 'no schema can be registered',
}

const describeConsequences = (rows: readonly PartitionRow[]): string =>
  listTopicNames(rows)
    .flatMap((topic) => (INTERNAL_TOPIC_EFFECTS[topic] === undefined ? [] : [`; ${INTERNAL_TOPIC_EFFECTS[topic]}`]))
    .join('')

const describeTooFewReplicas = (rows: readonly PartitionRow[]): string =>
  `every broker is up, but ${rows.length} partitions refuse every write with acks=all: ` +
  `${joinTruncated(listTopicNames(rows))} has fewer replicas than its min.insync.replicas${describeConsequences(rows)}`

const adviseMoreReplicas = (topics: readonly string[]): string =>
  `give ${joinTruncated(topics)} more replicas (kafka-reassign-partitions), ` +
  'or lower its min.insync.replicas (kafka-configs --alter --entity-type topics --entity-name ' +
  `${shellQuote(topics[0] ?? '')} --add-config min.insync.replicas=1)`

/**
 * The partition has fewer replicas than min.insync.replicas: every broker is up, but it refuses every write with
 * acks=all.
 */
const checkTooFewReplicas = (survey: Survey): RuleResult => {
  if (findLack(survey, 'minIsr') !== null) return RULE_NOT_APPLICABLE
  if (!survey.partitions.known) return ruleUnknown(`the partitions: ${survey.partitions.why}`)
  const table = survey.partitions.value
  const refusing: PartitionRow[] = []
  const unreadable = new Set<string>()
  for (const row of table.rows()) {
    // Here Kafka caps min.insync.replicas at the number of replicas, so a complete ISR always accepts writes.
    if (table.topic(row.topic)?.minIsrCapped === true) continue
    const minIsr = getEffectiveMinIsr(table, row)
    if (!minIsr.known) unreadable.add(`${row.topic} (${minIsr.why})`)
    else if (row.replicas.length < minIsr.value) refusing.push(row)
  }
  if (refusing.length > 0) {
    const match = ruleMatches(AT_RISK, describeTooFewReplicas(refusing), survey.partitions.by)
    return { ...match, advice: adviseMoreReplicas(listTopicNames(refusing)) }
  }
  if (unreadable.size > 0) return ruleUnknown(`min.insync.replicas of ${joinTruncated([...unreadable])}`)
  return table.size === 0
    ? RULE_NOT_APPLICABLE
    : ruleExcluded(AT_RISK, 'no partition has fewer replicas than its min.insync.replicas', survey.partitions.by)
}

const refusesWrites = (table: PartitionTable, row: PartitionRow): boolean => {
  const minIsr = getEffectiveMinIsr(table, row)
  return row.leader < 0 || (minIsr.known && row.isr.length < minIsr.value)
}

const describeUnderReplicated = (table: PartitionTable, rows: readonly PartitionRow[]): string => {
  const leaderless = rows.filter(({ leader }) => leader < 0).length
  const state = leaderless > 0 ? `under-replicated, ${leaderless} of them leaderless` : 'under-replicated'
  const names = joinTruncated(rows.map(formatPartition))
  const consequences = describeConsequences(rows.filter((row) => refusesWrites(table, row)))
  return `every broker is up, but ${rows.length} partitions are ${state} (${names})${consequences}`
}

const LAG_ADVICE = 'find out why replicas lag (disk, network, load), and let them catch up: a restart does not help'

/** The cause of a lag and its repair, as far as one survey shows them. */
const explainUnderReplicated = (survey: Survey, match: RuleResult): RuleResult => {
  const lagging = explainLaggingReplicas(survey)
  if (lagging.length === 0) return match
  const stalls = lagging.filter(({ cause }) => cause !== 'unexplained')
  const named = unique([...stalls.filter(({ instead }) => instead === null), ...stalls.filter(isHopeless), ...stalls])
  const [first] = named
  if (first === undefined)
    return { ...match, advice: `${LAG_ADVICE}. If a replica stands still`, command: ['recover', 'partitions'] }
  const cause = describeFindings(named)
  const explained = {
    ...match,
    because: `${match.because}. ${cause}`,
    evidence: [...match.evidence, evidenceFor(AT_RISK, cause, 'log of the broker, DescribeConfigs, Fetch')],
  }
  return first.instead === null ? { ...explained, scenario: 'partitions' } : { ...explained, advice: first.instead }
}

/** Replicas lag or have no leader. A restart does not help. */
const checkUnderReplicated = (survey: Survey): RuleResult => {
  if (!survey.partitions.known) return ruleUnknown(`the partitions: ${survey.partitions.why}`)
  const table = survey.partitions.value
  const behind = Array.from(table.rows()).filter(
    ({ replicas, isr, leader }) => leader < 0 || replicas.some((id) => !isr.includes(id)),
  )
  if (table.size === 0) return RULE_NOT_APPLICABLE
  if (behind.length === 0)
    return ruleExcluded(AT_RISK, `all ${table.size} partitions have a leader and their full ISR`, survey.partitions.by)
  const because = describeUnderReplicated(table, behind)
  const brokers = sortIds(unique(behind.flatMap(listOutOfSync)))
  return explainUnderReplicated(survey, ruleMatches(AT_RISK, because, survey.partitions.by, brokers))
}

export const describeHangingTransactions = ([one, ...others]: readonly Omit<OpenTransaction, 'state'>[]): string => {
  const first = `a transaction of producer ${one?.producerId} hangs on ${one?.partition} since offset ${one?.openSince}`
  const more = others.length > 0 ? `, and ${others.length} more hang` : ''
  return `${first}${more}: read_committed consumers cannot read past it`
}

const adviseTransactionAbort = ({ partition: name, openSince }: OpenTransaction): string => {
  const { topic, partition } = parsePartition(name)
  const target = `--topic ${shellQuote(topic)} --partition ${partition}`
  return `end it: kafka-transactions abort ${target} --start-offset ${openSince}`
}

const checkHangingTransactions = (survey: Survey): RuleResult => {
  const { transactions } = survey
  // Not every survey reads transactions. Then this check says nothing.
  if (!transactions.known)
    return transactions.why === NOT_ASKED_REASON || findLack(survey, 'transactions') !== null
      ? RULE_NOT_APPLICABLE
      : ruleUnknown(`hanging transactions: ${transactions.why}`)
  const hanging = listProvenHanging(survey)
  const [first] = hanging
  if (first !== undefined) {
    const match = ruleMatches(AT_RISK, describeHangingTransactions(hanging), transactions.by)
    return { ...match, scenario: 'partitions', byHand: adviseTransactionAbort(first) }
  }
  const [unclear] = listHangingTransactions(survey)
  if (unclear === undefined) return ruleExcluded(AT_RISK, 'no transaction hangs', transactions.by)
  const why = 'no coordinator reports it, or kdr may not DESCRIBE its transactional id'
  return ruleUnknown(`whether the transaction of producer ${unclear.producerId} on ${unclear.partition} hangs: ${why}`)
}

const RISK_CHECKS = [
  checkAdvertisedAddresses,
  checkFailedLogDirs,
  checkTooFewReplicas,
  checkUnderReplicated,
  checkHangingTransactions,
]

/** A known problem takes precedence over missing information. */
const clientsAtRiskRule: DiagnosisTableRule = {
  layer: 'brokers',
  verdict: AT_RISK,
  serves: true,
  scenario: null,
  instead: LAG_ADVICE,
  doNot: [NO_REDUNDANCY_WARNING],
  evaluate: (facts) => {
    // While a broker is down, its own rule reports the cause.
    if ([...facts.status.values()].some((broker) => broker.status !== 'up')) return RULE_NOT_APPLICABLE
    const answers = RISK_CHECKS.map((check) => check(facts.survey))
    const deciding = answers.find((answer) => answer.holds === true) ?? answers.find((answer) => answer.holds === null)
    return deciding ?? { ...RULE_NOT_APPLICABLE, evidence: answers.flatMap(({ evidence }) => evidence) }
  },
}

// The last layers of the diagnosis table: Kafka Connect and the applications, which depend on everything else. The
// runbook has no page for them, but kdr reports their failures, so that a cluster with failed applications is not
// called healthy.

/** Paused and stopped connectors are that way on purpose (KIP-875). */
const HEALTHY_CONNECTOR_STATES = new Set(['RUNNING', 'PAUSED', 'STOPPED'])

const isHealthyState = (state: string): boolean => HEALTHY_CONNECTOR_STATES.has(state.toUpperCase())

/** `orders-sink task 1 is FAILED`: a connector may be RUNNING although all its tasks have failed. */
const listConnectorProblems = ({ name, state, tasks }: Connector): readonly string[] =>
  compact([
    !isHealthyState(state) && `${name} is ${state}`,
    ...tasks.filter((task) => !isHealthyState(task.state)).map((task) => `${name} task ${task.id} is ${task.state}`),
  ])

const checkConnectWorkers = (
  workers: readonly ConnectWorker[],
  down: readonly ClusterNode[],
  by: string,
): RuleResult => {
  const reported = workers.flatMap(({ connectors }) => (connectors.known ? [connectors] : []))
  const problems = unique(reported.flatMap(({ value }) => value.flatMap(listConnectorProblems)))
  const dead = down.map(({ name }) => `${name} does not run`)
  if (problems.length + dead.length > 0)
    return ruleMatches('connect', joinTruncated([...dead, ...problems]), reported[0]?.by ?? by)
  const unreadable = workers.filter(({ connectors }) => !connectors.known)
  const [first] = unreadable
  if (first !== undefined && !first.connectors.known)
    return ruleUnknown(
      `the connectors of ${joinTruncated(unreadable.map(({ member: node }) => node))}: ${first.connectors.why}`,
    )
  const all = [
    ...new Map(
      reported.flatMap(({ value }) => value.map((connector) => [connector.name, connector] as const)),
    ).values(),
  ]
  const idle = all
    .filter(({ tasks }) => !tasks.some(({ state }) => state.toUpperCase() === 'RUNNING'))
    .map(({ name }) => name)
  const running = all.length - idle.length
  const text = compact([
    running > 0 && `${running} connectors run, with every task`,
    idle.length > 0 && `${joinTruncated(idle)} runs no task: it is paused or stopped, or has none`,
  ])
  return {
    ...ruleExcluded('connect', text.join('; ') || 'Connect has no connectors', reported[0]?.by ?? by),
    examined: toEvidence(running, 'connector'),
  }
}

/** A connector or one of its tasks has failed, or a worker does not run. HTTP 200 only proves that a process runs. */
export const connectFailureRule: DiagnosisTableRule = {
  layer: 'connect',
  verdict: 'connect',
  scenario: null,
  instead:
    'once Kafka and the schema registry are healthy, restart the failed connectors and tasks: ' +
    'POST /connectors/<name>/restart?includeTasks=true&onlyFailed=true (KIP-745)',
  doNot: ['do not restart Connect before Kafka and the schema registry are healthy: every restart moves all tasks'],
  evaluate: ({ survey }) => {
    const nodes = filterNodesByRole(survey.members, 'connect')
    if (!survey.members.known) return ruleUnknown('whether Connect is expected')
    if (!survey.connect.known) return ruleUnknown(`Connect: ${survey.connect.why}`)
    const workers = survey.connect.value
    if (workers === null) return ruleExcluded('connect', 'kdr is not configured to check Connect', survey.connect.by)
    if (nodes.length + workers.length === 0) return ruleExcluded('connect', 'no Connect is expected', survey.members.by)
    const down = nodes.filter(({ state }) => state.known && state.value !== 'running')
    const unreadable = nodes.filter(({ state }) => !state.known).map(({ name }) => name)
    if (down.length === 0 && unreadable.length > 0) return ruleUnknown(`whether ${joinTruncated(unreadable)} runs`)
    const liveWorkers = workers.filter(({ member: node }) => !down.some(({ name }) => name === node))
    return checkConnectWorkers(liveWorkers, down, survey.members.by)
  },
}

/**
 * The application ended with an error, or restarts again and again. One that ended without an error may have been meant
 * to. null: not known.
 */
const hasFailed = ({ state, lastExit, waiting }: ClusterNode): boolean | null => {
  if (!state.known) return null
  if (state.value === 'running') return false
  if (state.value === 'pending') return waiting.known ? waiting.value !== null : null
  return lastExit.known
    ? lastExit.value !== null && (lastExit.value.oomKilled || (lastExit.value.code ?? 0) !== 0)
    : null
}

/** All other services on the platform. kdr knows only the state that the platform reports. */
export const applicationFailureRule: DiagnosisTableRule = {
  layer: 'applications',
  verdict: 'applications',
  scenario: null,
  instead: 'restart them, or let the platform restart them, once Kafka and the services they need are healthy',
  doNot: ['do not restart applications before Kafka and the services they need are healthy'],
  evaluate: ({ survey }) => {
    if (!survey.members.known) return ruleUnknown('the applications')
    const nodes = filterNodesByRole(survey.members, 'service')
    const { by } = survey.members
    const failed = listNames(nodes.filter((node) => hasFailed(node) === true))
    const unreadable = listNames(nodes.filter((node) => hasFailed(node) === null))
    if (failed.length > 0)
      return ruleMatches('applications', `${joinTruncated(failed)} ${failed.length === 1 ? 'does' : 'do'} not run`, by)
    if (unreadable.length > 0) return ruleUnknown(`whether ${joinTruncated(unreadable)} runs, or has finished its work`)
    const text = nodes.length === 0 ? 'no application is watched' : `no application of ${nodes.length} has failed`
    return { ...ruleExcluded('applications', text, by), examined: toEvidence(nodes.length, 'service') }
  },
}

/** What the table needs of a scenario. */
interface DiagnosableScenario {
  readonly id: string
  readonly diagnosis: readonly DiagnosisRule[]
  /** The scenario's flags by name. If it has `broker`, the advice names the broker. */
  readonly flags: object
}

export interface DiagnosisTable {
  /** The first rule that holds gives the verdict. */
  readonly rows: readonly DiagnosisTableRule[]
  /** Scenarios with the flag `--broker`. */
  readonly scenariosWithBrokerFlag: ReadonlySet<string>
}

/** First what stops Kafka, then what endangers it, then what depends on it. */
const getRuleRank = ({ layer, serves }: DiagnosisRule): number =>
  layer === 'quorum' || layer === 'brokers' ? Number(serves === true) : DEPENDENCY_LAYERS.indexOf(layer)

/** Rules of the same rank keep the order of their scenarios. */
export const buildDiagnosisTable = (scenarios: readonly DiagnosableScenario[]): DiagnosisTable => {
  const own = scenarios.flatMap(({ id, diagnosis }) =>
    diagnosis.map((rule): DiagnosisTableRule => ({ ...rule, scenario: id })),
  )
  return {
    rows: [clientsAtRiskRule, connectFailureRule, applicationFailureRule, ...own].sort(
      (one, other) => getRuleRank(one) - getRuleRank(other),
    ),
    scenariosWithBrokerFlag: new Set(scenarios.flatMap(({ id, flags }) => ('broker' in flags ? [id] : []))),
  }
}
