// The diagnosis rule for a cluster whose brokers are all up, but whose clients are at risk. `RISK_CHECKS` lists the
// problems that it looks for, in order: tiered logs without leader epochs, an advertised address that does not answer,
// a failed log directory, partitions that have no leader, refuse writes or lag, failed coordinators, hanging
// transactions, and a Kubernetes operator that does not run or that kdr has left paused.

import { compact, unique } from '../../collections.ts'
import { advise, asNext, joinAdvice, kdr, kdrNext, type Message, nameLoss, shellLine } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { findLack } from '../../model/capabilities.ts'
import { COORDINATOR_TOPICS } from '../../model/client-view.ts'
import { shellQuote } from '../../model/escaping.ts'
import { explainUnread, hasFacts, listAllBrokerIds, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { getGuardName } from '../../model/guards.ts'
import { valueForDisplay } from '../../model/known.ts'
import {
  formatPartition,
  getEffectiveMinIsr,
  listElectableReplicas,
  MIN_ISR_KEY,
  type PartitionRow,
  type PartitionTable,
  parsePartition,
} from '../../model/partitions.ts'
import { findBrokerNode, type OpenTransaction, type Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { describeChangedFile, isBrokerUp, listFailedLogDirs } from '../brokers/status.ts'
import { evidenceFor, joinTruncated, joinTruncatedBy, sortIds } from '../findings.ts'
import { brokerStopGuards } from '../guards/start-stop.ts'
import { describeMissingEpochs } from '../loss/tiering.ts'
import { describePause, findOperator, findOperatorProblem, listHeldNodes, listUncreatedNodes } from '../operator.ts'
import { explainStalledLinks } from '../plans/stall-evidence.ts'
import { findCommonBroker, listStalledFollowers, nameStalledFollower } from '../plans/stalled-links.ts'
import {
  describeStallFindings,
  explainLaggingReplicas,
  isHopeless,
  type ReplicaStall,
} from '../plans/stalled-replicas.ts'
import { isMisadvertised, listDistinctTopics, listOutOfSync } from '../survey-views.ts'
import { checkCoordinators } from './coordinators.ts'
import { describeHangingTransactions, listHangingTransactions, listProvenHanging } from './hanging-transactions.ts'
import { describeUnelectedPartitions, listUnelectedPartitions } from './leaderless.ts'
import {
  type DiagnosisTableRule,
  nameDiagnosedBroker,
  RULE_NOT_APPLICABLE,
  type RuleResult,
  refusesWrites,
  ruleExcluded,
  ruleInDoubt,
  ruleMatches,
  ruleUnknown,
} from './rules.ts'
import { describeDenyingLeader } from './serving-errors.ts'
import {
  KEEP_IN_SYNC_BROKERS,
  KEEP_OTHER_BROKERS,
  KEEP_SEGMENTS,
  NO_PREFERRED_ELECTION,
  NO_UNCLEAN_ELECTION,
  NO_USELESS_RESTART,
} from './warnings.ts'

const AT_RISK = 'at-risk'

export const findStopRefusal = (now: Survey, broker: number) =>
  brokerStopGuards().flatMap((guard) => guard.check(now, { broker }))[0]

/**
 * Advises the broker restart that repairs the problem. `first` is what the operator must do before it, if anything. If
 * one of kdr's safety checks would refuse to stop the broker, the advice gives that reason and leaves the restart to
 * the operator. `flags` are added to the advised `kdr recover single-broker`.
 */
const adviseRestart = (
  now: Survey,
  id: number,
  first: string | null,
  flags = nameDiagnosedBroker(id),
): Pick<RuleResult, 'advice' | 'command' | 'scenario'> => {
  const refusal = findStopRefusal(now, id)
  const prefix = first === null ? '' : `${first}, then `
  // No other broker could take a replica, or the clients.
  if (refusal !== undefined && now.brokers.known && now.brokers.value.length === 1)
    return { advice: `${prefix}restart broker ${id} by hand. It is the only broker, so all clients pause meanwhile` }
  if (refusal !== undefined) {
    const protects =
      refusal.protects.length > 0 ? `, or give ${joinTruncated(refusal.protects)} another replica first` : ''
    return {
      advice:
        `${prefix}restart broker ${id} by hand when clients can work without it (${getGuardName(refusal.guard)}: ` +
        `${refusal.because})${protects}`,
    }
  }
  return first === null
    ? { scenario: 'single-broker' }
    : { advice: `${prefix}restart broker ${id}`, command: ['recover', 'single-broker', ...flags] }
}

/**
 * Finds brokers that do not answer at their advertised address, which clients connect to. Such a broker still fetches
 * from the others, so it stays in every ISR.
 */
const checkAdvertisedAddresses = (survey: SurveyWith<'brokers'>): RuleResult => {
  const misadvertised = survey.brokers.value.filter(isMisadvertised)
  const ids = misadvertised.map(({ id }) => id)
  if (misadvertised.length > 0) {
    const ledCount = survey.partitions.known
      ? Array.from(survey.partitions.value.rows()).filter(({ leader }) => ids.includes(leader)).length
      : null
    const text = misadvertised
      .map(({ id, endpoint }) => `broker ${id} advertises ${endpoint}, where it does not answer`)
      .join('; ')
    const partitions = ledCount === null ? 'the partitions' : `the ${plural(ledCount, 'partition')}`
    const because = `${text}: clients cannot reach ${partitions} that it leads`
    const [first = -1] = ids
    const correction = `correct advertised.listeners of ${nameBrokers(ids)}`
    const node = findBrokerNode(survey, first)
    // If a file has changed since the start, the operator has probably made that correction.
    const isCorrected = node?.changedFile !== undefined
    const reason = isCorrected
      ? `${because}. If advertised.listeners is corrected, ${describeChangedFile(node)}`
      : because
    return {
      ...ruleMatches(AT_RISK, reason, misadvertised[0]?.advertised?.by ?? '', ids),
      ...adviseRestart(survey, first, isCorrected ? null : correction),
      doNot: [KEEP_OTHER_BROKERS, NO_PREFERRED_ELECTION],
    }
  }

  const unreadable = survey.brokers.value.find(({ advertised }) => advertised?.known === false)
  if (unreadable?.advertised?.known === false)
    return ruleUnknown(`whether clients reach broker ${unreadable.id}: ${unreadable.advertised.why}`)
  return ruleExcluded(AT_RISK, 'every broker answers at its advertised address', survey.brokers.by)
}

type BrokerLogDir = ReturnType<typeof listFailedLogDirs>[number] & { readonly id: number }

/**
 * Sorts the brokers by how many offline partitions each could lead, the most first. That broker should be repaired
 * first, because followers can only catch up once their partition has a leader.
 */
const sortByWaitingPartitions = (survey: Survey, brokers: readonly number[]): readonly number[] => {
  if (!hasFacts(survey, 'partitions')) return sortIds(brokers)
  const offline = listAllPartitions(survey).filter(({ leader }) => leader < 0)
  const countWaiting = (id: number) => offline.filter((row) => listElectableReplicas(row)?.includes(id)).length
  return brokers.toSorted((a, b) => countWaiting(b) - countWaiting(a) || a - b)
}

const diagnoseFailedLogDirs = (survey: Survey, failed: readonly BrokerLogDir[]): RuleResult => {
  const text = joinTruncatedBy(
    failed,
    ({ id, path, error }) => `broker ${id} has a failed log directory, ${path} (${error})`,
    3,
  )
  const joinPaths = (dirs: readonly BrokerLogDir[]) => joinTruncatedBy(dirs, ({ path }) => path)
  const buildMatch = (dirs: readonly BrokerLogDir[], more: string) =>
    ruleMatches(AT_RISK, `${text}${more}`, 'DescribeLogDirs', sortIds(unique(dirs.map(({ id }) => id))))
  const [repaired, full] = [failed.filter((dir) => dir.repaired), failed.filter((dir) => dir.full)]
  const doNot = [KEEP_OTHER_BROKERS]
  if (repaired.length > 0) {
    const subject = repaired.length === failed.length ? 'It' : joinPaths(repaired)
    const restartNote = `. ${subject} can be used again, but the broker needs a restart for that (KIP-112)`
    return { ...buildMatch(repaired, restartNote), ...adviseRestart(survey, repaired[0]?.id ?? -1, null), doNot }
  }
  if (full.length > 0)
    return {
      ...buildMatch(full, `. No room is left on ${joinPaths(full)}`),
      brokers: sortByWaitingPartitions(survey, unique(full.map(({ id }) => id))),
      scenario: 'disk-full',
      doNot: [...doNot, KEEP_SEGMENTS],
    }
  return {
    ...buildMatch(failed, ''),
    ...adviseRestart(survey, failed[0]?.id ?? -1, `repair or replace the disk of ${failed[0]?.path}`),
    doNot,
  }
}

const checkFailedLogDirs = (survey: SurveyWith<'brokers'>): RuleResult => {
  const failed = listAllBrokerIds(survey).flatMap((id) => listFailedLogDirs(survey, id).map((dir) => ({ id, ...dir })))
  if (failed.length > 0) return diagnoseFailedLogDirs(survey, failed)
  if (findLack(survey, 'logDirs') !== null) return RULE_NOT_APPLICABLE
  const unreadable = survey.brokers.value.find(({ logDirs }) => !logDirs.known)
  if (unreadable?.logDirs.known === false)
    return ruleUnknown(`the log directories of broker ${unreadable.id}: ${unreadable.logDirs.why}`)
  return ruleExcluded(AT_RISK, 'no log directory has failed', 'DescribeLogDirs')
}

const checkDenyingLeaders = (survey: Survey): RuleResult => {
  const denying = describeDenyingLeader(survey)
  if (denying === null) return RULE_NOT_APPLICABLE
  const { leader, brokers, because, repair } = denying
  return {
    ...ruleMatches(AT_RISK, because, 'Metadata, ListOffsets', sortIds(brokers)),
    // Without --if-needed, which would leave a broker running that is registered and in sync.
    ...adviseRestart(survey, leader, repair, ['--broker', `${leader}`]),
    doNot: [KEEP_OTHER_BROKERS],
  }
}

/** What stops working when an internal topic takes no writes. */
const INTERNAL_TOPIC_EFFECTS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(COORDINATOR_TOPICS.map(({ topic, effect }) => [topic, effect])),
  _schemas: 'no schema can be registered',
}

const describeConsequences = (rows: readonly PartitionRow[]): string =>
  listDistinctTopics(rows)
    .flatMap((topic) => (INTERNAL_TOPIC_EFFECTS[topic] === undefined ? [] : [`; ${INTERNAL_TOPIC_EFFECTS[topic]}`]))
    .join('')

const describeTooFewReplicas = (rows: readonly PartitionRow[]): string =>
  `every broker is up, but ${plural(rows.length, 'partition refuses', 'partitions refuse')} ` +
  'every write with acks=all: ' +
  `${joinTruncated(listDistinctTopics(rows))} has fewer replicas than its min.insync.replicas${describeConsequences(rows)}`

const formatLowerMinIsr = (entity: string): Message =>
  shellLine(`kafka-configs --alter --entity-type ${entity} --add-config min.insync.replicas=1`)

const LOWER_DEFAULT_ADVICE = advise`these topics take min.insync.replicas from the file of the brokers.
  Correct it there, and for the running brokers (${formatLowerMinIsr('brokers --entity-default')}).
  Every topic without its own value then acknowledges records that only one disk has. Otherwise`

const adviseMoreReplicas = (topics: readonly string[]): Message =>
  advise`give ${joinTruncated(topics)} more replicas (kafka-reassign-partitions), or lower its min.insync.replicas
    (${formatLowerMinIsr(`topics --entity-name ${shellQuote(topics[0] ?? '')}`)}),
    so that one disk is enough to acknowledge a record`

/**
 * Finds partitions that have fewer replicas than min.insync.replicas. They refuse every write with acks=all, although
 * every broker is up.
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
    const topics = listDistinctTopics(refusing)
    const isInherited = topics.every((topic) => table.topic(topic)?.leftToNodes?.includes(MIN_ISR_KEY))
    const advice = joinAdvice(compact([isInherited && LOWER_DEFAULT_ADVICE, adviseMoreReplicas(topics)]), ' ')
    return { ...match, advice, doNot: [NO_USELESS_RESTART] }
  }
  if (unreadable.size > 0) return ruleUnknown(`min.insync.replicas of ${joinTruncated([...unreadable])}`)
  return table.size === 0
    ? RULE_NOT_APPLICABLE
    : ruleExcluded(AT_RISK, 'no partition has fewer replicas than its min.insync.replicas', survey.partitions.by)
}

const describeUnderReplicated = (table: PartitionTable, rows: readonly PartitionRow[]): string => {
  const leaderless = rows.filter(({ leader }) => leader < 0).length
  const state = leaderless > 0 ? `under-replicated, ${leaderless} of them leaderless` : 'under-replicated'
  const names = joinTruncated(rows.map(formatPartition))
  const consequences = describeConsequences(rows.filter((row) => refusesWrites(table, row)))
  const count = plural(rows.length, 'partition is', 'partitions are')
  return `every broker is up, but ${count} ${state} (${names})${consequences}`
}

const LAG_ADVICE = 'find out why replicas lag (disk, network, load), and let them catch up'

/**
 * Explains lagging replicas for which kdr knows no cause. A single reading of the cluster cannot tell whether they are
 * catching up or cut off from their leaders, so the advice covers both cases.
 */
const explainLagWithoutCause = (survey: Survey, match: RuleResult, lagging: readonly ReplicaStall[]): RuleResult => {
  const [common, followers] = [findCommonBroker(lagging), listStalledFollowers(lagging)]
  const { because: links, checks } = explainStalledLinks(survey, lagging, false)
  // Prefer a follower whose restart no safety check would refuse.
  const follower = followers.find((id) => findStopRefusal(survey, id) === undefined) ?? followers[0] ?? -1
  const beforeRestart = `let the replicas catch up. If they make no progress, ${checks}`

  return {
    ...match,
    ...adviseRestart(survey, follower, beforeRestart, nameStalledFollower(follower)),
    because: advise`${match.because}. ${links}`,
    evidence: [...match.evidence, evidenceFor(AT_RISK, links, 'ListOffsets, ApiVersions, log of the broker')],
    brokers: common === null ? match.brokers : [common],
    doNot: [KEEP_OTHER_BROKERS, NO_UNCLEAN_ELECTION],
  }
}

/** Adds the cause of the lag and its repair to `match`, which is the finding that partitions are under-replicated. */
const explainUnderReplicated = (survey: Survey, match: RuleResult): RuleResult => {
  if (!hasFacts(survey, 'lagging', 'partitions')) return match
  const lagging = explainLaggingReplicas(survey)
  if (lagging.length === 0) return match
  const withCause = lagging.filter(({ cause }) => cause !== 'unexplained')
  // The stalls that kdr can repair (`instead` is null) come first, then those that waiting cannot cure.
  const byPriority = unique([
    ...withCause.filter(({ instead }) => instead === null),
    ...withCause.filter(isHopeless),
    ...withCause,
  ])
  const [first] = byPriority
  if (first === undefined) return explainLagWithoutCause(survey, match, lagging)

  const cause = describeStallFindings(byPriority)
  const explained = {
    ...match,
    because: advise`${match.because}. ${cause}`,
    evidence: [...match.evidence, evidenceFor(AT_RISK, cause, 'log of the broker, DescribeConfigs, Fetch')],
  }
  if (first.instead === null) return { ...explained, scenario: 'partitions' }

  // A replication throttle or an old fetch error explains only some of the lagging replicas. If others lag without a
  // cause, report those too, because the network may be partitioned.
  const unexplained = lagging.filter((stall) => stall.cause === 'unexplained')
  const mayHideOtherCause = first.cause === 'throttle' || first.cause === 'fetch-error'
  if (!mayHideOtherCause || unexplained.length === 0) return { ...explained, advice: first.instead }
  const { because, checks } = explainStalledLinks(survey, unexplained, false)
  const restart = `restart broker ${listStalledFollowers(unexplained)[0]}`
  return {
    ...explained,
    because: advise`${explained.because}. Other replicas lag without a known cause. ${because}`,
    advice: advise`${asNext(first.instead)}. If the other replicas make no progress, ${checks}, ${restart}`,
  }
}

const checkUnelected = (survey: Survey): RuleResult => {
  // The next check reports unread partitions.
  const rows = hasFacts(survey, 'partitions') ? listUnelectedPartitions(survey) : []
  if (rows.length === 0) return RULE_NOT_APPLICABLE
  const because = `${describeUnelectedPartitions(rows)}${describeConsequences(rows)}`
  return {
    ...ruleMatches(AT_RISK, because, survey.partitions.by),
    scenario: 'partitions',
    blocksServices: true,
    doNot: [NO_UNCLEAN_ELECTION, NO_USELESS_RESTART],
  }
}

/** Finds partitions that have lagging replicas or no leader. */
export const checkUnderReplicated = (survey: Survey): RuleResult => {
  if (!survey.partitions.known) return ruleUnknown(`the partitions: ${survey.partitions.why}`)
  const table = survey.partitions.value
  const behind = Array.from(table.rows()).filter(
    ({ replicas, isr, leader }) => leader < 0 || replicas.some((id) => !isr.includes(id)),
  )
  if (table.size === 0) return RULE_NOT_APPLICABLE
  if (behind.length === 0)
    return ruleExcluded(AT_RISK, 'every partition has a leader and its full ISR', survey.partitions.by)
  const because = describeUnderReplicated(table, behind)
  const brokers = sortIds(unique(behind.flatMap(listOutOfSync)))
  return explainUnderReplicated(survey, ruleMatches(AT_RISK, because, survey.partitions.by, brokers))
}

const adviseTransactionAbort = ({ partition: name, openSince }: OpenTransaction, survey: Survey): Message => {
  const broker = valueForDisplay(survey.brokers, []).find(({ id }) => isBrokerUp(survey, id))
  const address = broker?.endpoint ?? 'BROKER'
  const { topic, partition } = parsePartition(name)
  const target = `--topic ${shellQuote(topic)} --partition ${partition}`
  const lost = nameLoss(`the records that this transaction has written to ${name} from offset ${openSince} on`)
  return advise`abort it, which discards ${lost}: ${shellLine(`kafka-transactions --bootstrap-server ${shellQuote(address)} abort ${target} --start-offset ${openSince}`)}`
}

const diagnoseHangingTransactions = (survey: Survey): RuleResult => {
  const { transactions } = survey
  // kdr does not always read the transactions, and some clusters do not offer them. Then this check says nothing.
  if (!transactions.known)
    return transactions.code === 'not-asked' || findLack(survey, 'transactions') !== null
      ? RULE_NOT_APPLICABLE
      : ruleUnknown(`hanging transactions: ${transactions.why}`)

  const hanging = listProvenHanging(transactions.value)
  const [first] = hanging
  if (first !== undefined) {
    const match = ruleMatches(AT_RISK, describeHangingTransactions(hanging), transactions.by)
    return {
      ...match,
      scenario: 'partitions',
      byHand: adviseTransactionAbort(first, survey),
      doNot: [NO_USELESS_RESTART],
    }
  }

  const [unclear] = listHangingTransactions(transactions.value)
  if (unclear === undefined) return ruleExcluded(AT_RISK, 'no transaction hangs', transactions.by)
  const why = 'no coordinator reports it, or kdr may not DESCRIBE its transactional id'
  return ruleInDoubt(
    `whether the transaction of producer ${unclear.producerId} on ${unclear.partition} hangs: ${why}`,
    advise`let kdr DESCRIBE all transactional ids, then run ${kdrNext('diagnose')} again`,
  )
}

/**
 * Finds a Kubernetes operator that does not run, or that kdr has paused. A pause that a person has set is no problem.
 */
const checkOperator = (survey: Survey): RuleResult => {
  // The rules for outages report unread nodes.
  if (!hasFacts(survey, 'members')) return RULE_NOT_APPLICABLE
  const operator = findOperator(survey)
  if (operator === null) return RULE_NOT_APPLICABLE
  const { pause, isRunning, commands } = operator
  const buildMatch = (because: string, advice: Message) => ({
    ...ruleMatches(AT_RISK, because, survey.members.by),
    advice,
    doNot: [],
  })
  // If kdr also keeps nodes stopped, do not advise ending the pause by hand. The recovery of those nodes ends it, after
  // it has checked that they may start.
  if (pause?.run != null && listHeldNodes(survey).length === 0)
    return buildMatch(
      describePause(operator),
      advise`unless that run still works, end its pause: ${shellLine(commands.unpause)}`,
    )

  if (!isRunning.known)
    return { ...RULE_NOT_APPLICABLE, stillUnknown: `whether the operator of ${operator.name} runs: ${isRunning.why}` }
  const problem = isRunning.value ? null : findOperatorProblem(survey, 'pods')
  return problem === null || listUncreatedNodes(survey).length > 0
    ? RULE_NOT_APPLICABLE
    : buildMatch(problem, advise`start the operator: ${shellLine(commands.restart)}`)
}

const adviseOnTieredEpochs = (): Message =>
  advise`stop that broker at once. If another replica is in sync, move the folder of the partition out of the log directory,
    else put back its leader-epoch-checkpoint. Then run ${kdr('diagnose')}`

const diagnoseTieredEpochs = (survey: Survey): RuleResult => {
  if (survey.tiered?.known === false) return ruleUnknown(`the start of the tiered logs: ${survey.tiered.why}`)
  const because = describeMissingEpochs(survey)
  return because === null
    ? RULE_NOT_APPLICABLE
    : { ...ruleMatches(AT_RISK, because, 'ListOffsets'), advice: adviseOnTieredEpochs(), doNot: [] }
}

const RISK_CHECKS = [
  diagnoseTieredEpochs,
  checkAdvertisedAddresses,
  checkFailedLogDirs,
  checkDenyingLeaders,
  checkUnelected,
  checkTooFewReplicas,
  checkUnderReplicated,
  checkCoordinators,
  diagnoseHangingTransactions,
  checkOperator,
]

/** The rule that runs all of `RISK_CHECKS`. The first problem found wins over any check that lacked information. */
export const clientsAtRiskRule: DiagnosisTableRule = {
  layer: 'brokers',
  verdict: AT_RISK,
  serves: true,
  scenario: null,
  instead: LAG_ADVICE,
  doNot: [KEEP_IN_SYNC_BROKERS, NO_UNCLEAN_ELECTION],
  evaluate: ({ survey, status }) => {
    if (!hasFacts(survey, 'brokers')) return ruleUnknown(explainUnread(survey, 'brokers').unknown)
    // While a broker is down, its own rule reports the cause.
    if ([...status.values()].some((broker) => broker.status !== 'up')) return RULE_NOT_APPLICABLE
    const answers = RISK_CHECKS.map((check) => check(survey))
    const deciding = answers.find((answer) => answer.holds === true) ?? answers.find((answer) => answer.holds === null)
    return {
      ...(deciding ?? { ...RULE_NOT_APPLICABLE, evidence: answers.flatMap(({ evidence }) => evidence) }),
      stillUnknown: answers.flatMap(({ holds, because, stillUnknown = [] }) =>
        holds === null ? because : stillUnknown,
      ),
    }
  },
}
