// Computes how a failure affects clients. It counts the partitions that have no leader, refuse writes with acks=all, or
// lack replicas, and names their topics.

import { nameBrokers } from '../../model/broker-names.ts'
import { claimGoodNews, describeEvidence, type GoodNews, toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { hasMoved } from '../../model/location.ts'
import { formatPartition, getEffectiveMinIsr, type PartitionRow, type PartitionTable } from '../../model/partitions.ts'
import type { Diagnosis, Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { listCutOffBrokers } from '../brokers/cut-off.ts'
import { findSilentController } from '../brokers/silent-broker.ts'
import {
  getBrokerStatus,
  isBrokerUp,
  isHungWhileRegistered,
  isOutOfService,
  isQuorumLost,
  servesOldConnections,
} from '../brokers/status.ts'
import { joinTruncated } from '../findings.ts'
import { listMissingObjects, nameObject } from '../starts/missing-objects.ts'
import { isMisadvertised } from '../survey-views.ts'
import type { ClientFinding } from './client-findings.ts'
import { isNotice } from './notices.ts'
import { doesBrokerAnswer } from './rules.ts'

export interface ClientImpact {
  /** The overall result. `not checked` means that the cluster has no partitions. */
  readonly level: GoodNews<'no impact'> | 'affected' | 'unknown' | 'not checked'
  /** A summary in one line. */
  readonly text: string
  /** The number of partitions without a leader that new clients can reach, or null if it is not known. */
  readonly leaderless: number | null
  /** The number of partitions that have a leader but refuse writes with acks=all. */
  readonly refusingWrites: number | null
  readonly underReplicated: number | null
  /** The topics of those partitions, the worst first. Empty if they could not be read. */
  readonly topics: readonly string[]
  /** Set if no partition has a problem, and `text` describes a problem of consumer groups or other clients instead. */
  readonly isClientFinding?: true
}

const buildUncountedImpact = (level: 'affected' | 'unknown', text: string): ClientImpact => ({
  level,
  text,
  leaderless: null,
  refusingWrites: null,
  underReplicated: null,
  topics: [],
})

type PartitionProblem = 'leaderless' | 'unconnectable' | 'refusingWrites' | 'underReplicated'
const PROBLEMS_WORST_FIRST: readonly PartitionProblem[] = [
  'leaderless',
  'unconnectable',
  'refusingWrites',
  'underReplicated',
]

/**
 * Returns the worst problem of a partition. `outOfService` are the brokers that do not serve, although ISRs may still
 * name them. `unconfirmed` are the brokers that kdr has not seen to serve.
 */
const classifyPartition = (
  row: PartitionRow,
  table: PartitionTable,
  outOfService: Set<number>,
  unconfirmed: Set<number>,
): PartitionProblem | 'fine' | 'unknown' => {
  // Metadata also reports no leader if the leader lacks the listener through which kdr has asked. So if kdr cannot see
  // a broker of the ISR, the partition may well have a leader.
  if (row.leader < 0 && row.isr.some((id) => unconfirmed.has(id))) return 'unknown'
  if (row.leader < 0 || outOfService.has(row.leader)) return 'leaderless'
  const inSyncCount = row.isr.filter((id) => !outOfService.has(id)).length
  const minIsr = getEffectiveMinIsr(table, row)
  if (minIsr.known && inSyncCount < minIsr.value) return 'refusingWrites'
  if (inSyncCount < row.replicas.length) return minIsr.known ? 'underReplicated' : 'unknown'
  return unconfirmed.has(row.leader) ? 'unknown' : 'fine'
}

const listNotServing = (survey: Survey, ids: readonly number[]): Set<number> =>
  new Set(ids.filter((id) => isOutOfService(survey, id) || isHungWhileRegistered(survey, id)))

const UNCONNECTABLE_LEADER = 'a leader that kdr cannot connect to (old connections may still work)'
const LOCKOUT_IMPACT =
  'kdr cannot connect to any broker, and new connections of clients may fail too. Old connections may still work'

const describeImpact = (
  counts: ReadonlyMap<PartitionProblem, number>,
  topics: readonly string[],
  total: number,
  unreadable: number,
): string => {
  const problems = [
    [counts.get('leaderless') ?? 0, 'has no leader that clients reach', 'have no leader that clients reach'],
    [counts.get('unconnectable') ?? 0, `has ${UNCONNECTABLE_LEADER}`, `have ${UNCONNECTABLE_LEADER}`],
    [counts.get('refusingWrites') ?? 0, 'refuses writes with acks=all', 'refuse writes with acks=all'],
    [counts.get('underReplicated') ?? 0, 'is under-replicated', 'are under-replicated'],
    [unreadable, 'has an unknown state', 'have an unknown state'],
  ] as const
  const text = problems
    .filter(([count]) => count > 0)
    .map(
      ([count, one, many], at) =>
        `${count}${at === 0 ? ` of ${plural(total, 'partition')}` : ''} ${count === 1 ? one : many}`,
    )
  const named = topics.length > 0 ? `; topics: ${joinTruncated(topics)}` : ''
  return `${text.join(', ')}${named}`
}

const describeSilentController = (broker: number | null): string =>
  broker === null
    ? ''
    : `. Broker ${broker} is the controller: if it hangs, no ISR shrinks, and its partitions take no writes with acks=all`

/**
 * Whether the diagnosis means no harm to clients: the cluster is healthy, or its quorum has lost a node but still has a
 * majority. With any other problem, leaders and full ISRs do not prove that clients work.
 */
const isHarmless = ({ verdict, incidents }: DiagnosisSummary): boolean =>
  verdict === 'healthy' ||
  (verdict === 'at-risk' && incidents.every((each) => each.layer === 'quorum' && each.verdict === 'at-risk'))

type DiagnosisSummary = Pick<Diagnosis, 'verdict' | 'incidents' | 'where'>

/** Findings that may affect no client, because kdr cannot tell whether a client needs what has failed. */
const POSSIBLY_HARMLESS: ReadonlySet<ClientFinding['kind']> = new Set([
  'group-may-reset',
  'idle-group-outside-log',
  'internal-topic-not-creatable',
  'deletion-stuck',
])

/** Describes the impact when no partition lacks a leader or a replica. */
const describeNoImpact = (
  partitions: number,
  diagnosis: DiagnosisSummary,
  findings: readonly ClientFinding[],
): Pick<ClientImpact, 'level' | 'text' | 'isClientFinding'> => {
  const finding = findings.find((each) => !isNotice(each))
  if (finding !== undefined)
    return {
      level: POSSIBLY_HARMLESS.has(finding.kind) ? 'unknown' : 'affected',
      text: finding.text,
      isClientFinding: true,
    }

  const evidence = toEvidence(partitions, 'partition')
  if (evidence === null)
    return isHarmless(diagnosis) && findings.length === 0
      ? { level: 'not checked', text: 'not checked: the cluster has no partitions' }
      : { level: 'unknown', text: 'not known: kdr found no partition' }
  const allComplete =
    partitions === 1
      ? 'the partition has a leader and every replica'
      : `all ${describeEvidence(evidence)} have a leader and every replica`
  if (isHarmless(diagnosis))
    return { level: findings.length === 0 ? claimGoodNews('no impact', evidence) : 'unknown', text: allComplete }
  return { level: 'unknown', text: `not known: ${allComplete}, but that does not show that clients work` }
}

const NO_QUORUM_IMPACT = 'not known: without a quorum, brokers report an old state and no partition gets a new leader'

/** Counts each partition once, by its worst problem. */
const computePartitionImpact = (
  survey: SurveyWith<'brokers'>,
  diagnosis: DiagnosisSummary,
  findings: readonly ClientFinding[],
): ClientImpact => {
  const ids = listAllBrokerIds(survey)
  const status = new Map(ids.map((id) => [id, getBrokerStatus(survey, id).status]))
  const areAllDown = ids.length > 0 && [...status.values()].every((each) => each === 'down' || each === 'hung')
  const isAnswering = doesBrokerAnswer(survey)
  const servesOldMetadata = isAnswering && isQuorumLost(survey)
  const unconnectable = new Set(ids.filter((id) => servesOldConnections(survey, id)))
  if (areAllDown && unconnectable.size > 0) return buildUncountedImpact('affected', LOCKOUT_IMPACT)
  if (areAllDown || (diagnosis.verdict === 'complete-loss' && !isAnswering))
    return buildUncountedImpact('affected', 'no broker is up: clients cannot reach any partition')
  if (!survey.partitions.known)
    return buildUncountedImpact('unknown', servesOldMetadata ? NO_QUORUM_IMPACT : `not known: ${survey.partitions.why}`)

  const table = survey.partitions.value
  const outOfService = listNotServing(survey, ids)
  const misadvertised = new Set(survey.brokers.value.filter(isMisadvertised).map(({ id }) => id))
  const unconfirmed = new Set(ids.filter((id) => status.get(id) !== 'up' && !outOfService.has(id)))
  const denied = new Set(survey.deniedPartitions?.map(({ partition }) => partition))
  const counts = new Map<PartitionProblem, number>()
  const worstByTopic = new Map<string, PartitionProblem>()
  let unreadable = 0

  const silentController = findSilentController(survey)
  const waitsForController = ({ isr }: PartitionRow) => silentController !== null && isr.includes(silentController)
  const findProblem = (row: PartitionRow) => {
    if (misadvertised.has(row.leader) || denied.has(formatPartition(row))) return 'leaderless'
    if (unconnectable.has(row.leader)) return 'unconnectable'
    const problem = classifyPartition(row, table, outOfService, unconfirmed)
    return problem === 'fine' && waitsForController(row) ? 'unknown' : problem
  }

  for (const row of table.rows()) {
    const problem = findProblem(row)
    if (problem === 'unknown') unreadable += 1
    if (problem === 'unknown' || problem === 'fine') continue
    counts.set(problem, (counts.get(problem) ?? 0) + 1)
    const worst = worstByTopic.get(row.topic)
    if (worst === undefined || PROBLEMS_WORST_FIRST.indexOf(problem) < PROBLEMS_WORST_FIRST.indexOf(worst))
      worstByTopic.set(row.topic, problem)
  }

  const topicsWorstFirst = PROBLEMS_WORST_FIRST.flatMap((problem) =>
    [...worstByTopic].flatMap(([topic, worst]) => (worst === problem ? [topic] : [])),
  )
  const level = counts.size > 0 ? 'affected' : 'unknown'
  const text =
    counts.size === 0 && servesOldMetadata
      ? NO_QUORUM_IMPACT
      : describeImpact(counts, topicsWorstFirst, table.size, unreadable) + describeSilentController(silentController)

  return {
    ...(counts.size + unreadable === 0 ? describeNoImpact(table.size, diagnosis, findings) : { level, text }),
    leaderless: (counts.get('leaderless') ?? 0) + (counts.get('unconnectable') ?? 0),
    refusingWrites: counts.get('refusingWrites') ?? 0,
    underReplicated: counts.get('underReplicated') ?? 0,
    topics: topicsWorstFirst,
  }
}

/** kdr reaches the brokers without their Service, so healthy partitions say nothing about clients then. */
const addMissingService = (survey: Survey, impact: ClientImpact): ClientImpact => {
  const service = listMissingObjects(survey).find(({ use }) => use === 'clients')
  if (service === undefined || impact.level === 'affected') return impact
  return {
    ...impact,
    level: 'affected',
    text: `new connections through ${nameObject(service)} fail; open ones may still work`,
  }
}

export const computeClientImpact = (
  survey: Survey,
  diagnosis: DiagnosisSummary,
  findings: readonly ClientFinding[] = [],
): ClientImpact => {
  if (survey.members.known && diagnosis.where !== undefined && hasMoved(diagnosis.where))
    return buildUncountedImpact('unknown', 'not known: no broker runs here, but the cluster may run elsewhere')
  if (!hasFacts(survey, 'brokers')) {
    const why = survey.partitions.known ? explainUnread(survey, 'brokers').unknown : survey.partitions.why
    return buildUncountedImpact('unknown', `not known: ${why}`)
  }

  const cutOff = listCutOffBrokers(survey)
  if (cutOff.length === 0) return addMissingService(survey, computePartitionImpact(survey, diagnosis, findings))
  const impact = computePartitionImpact(survey, diagnosis, [])
  return {
    ...impact,
    level: 'affected',
    text: `writes with acks=1 to ${nameBrokers(cutOff)} may be lost; ${impact.text}`,
  }
}

/** Says in a sentence whether clients can do without the brokers that are not up. */
export const describeClientAccess = (survey: Survey): string => {
  if (!hasFacts(survey, 'brokers', 'partitions')) return 'kdr cannot tell whether clients work'
  const ids = listAllBrokerIds(survey)
  const outOfService = listNotServing(survey, ids)
  const unconfirmed = new Set(ids.filter((id) => !isBrokerUp(survey, id) && !outOfService.has(id)))
  const table = survey.partitions.value
  const rows = Map.groupBy([...table.rows()], (row) => {
    const problem = classifyPartition(row, table, outOfService, unconfirmed)
    if (problem === 'leaderless' || problem === 'refusingWrites') return 'failing'
    return problem === 'unknown' || row.isr.some((id) => unconfirmed.has(id)) ? 'unknown' : 'working'
  })
  const count = (some: readonly PartitionRow[]) =>
    `${some.length} of ${plural(table.size, 'partition')} (${joinTruncated(some.map(formatPartition), 3)})`
  const [failing, unknown] = [rows.get('failing'), rows.get('unknown')]
  if (failing !== undefined) return `Some clients do not work: they cannot write to ${count(failing)}`
  if (unknown !== undefined) return `kdr cannot tell whether clients can write to ${count(unknown)}`
  return 'Clients can work: every partition has a leader that answers, and enough in-sync replicas'
}
