// Words the one question before the unclean elections of a run: what kdr will do, and what that loses. The question has
// one row for each topic, and names partitions only as examples. The facts about each partition go into its `details`.

import { compact, joinTruncatedBy, sumBy, unique } from '../../collections.ts'
import type { PossibleLosses, PreviewText } from '../../engine/task.ts'
import { joinTruncated, sortIds } from '../../judgement/findings.ts'
import type { RecordCountRange } from '../../judgement/loss/election-loss.ts'
import { formatRecordRange, type UncleanElection } from '../../judgement/plans/unclean-election.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import { plural } from '../../units.ts'

/** An election as the operator approves it. `remoteLoss` says what it means for the topic's tiered storage. */
export interface OfferedElection extends UncleanElection {
  readonly remoteLoss: string | null
}

type Elections = readonly UncleanElection[]

export const MAX_EXAMPLES = 3
/** So many rows of the table fit on a screen of 24 lines, together with the notes below them and the question. */
const ROWS_ON_SCREEN = 10
/** A longer name of a topic shifts its own row of the table, and not all the others. */
const MAX_TOPIC_COLUMNS = 28

/** `orders-3`, `5 partitions of orders`, or `40 partitions in 3 topics`. */
export const namePartitions = (elections: readonly Pick<UncleanElection, 'topic' | 'name'>[]): string => {
  const topics = unique(elections.map(({ topic }) => topic))
  if (elections.length === 1) return elections[0]?.name ?? ''
  return `${elections.length} partitions ${topics.length === 1 ? `of ${topics[0]}` : `in ${topics.length} topics`}`
}

const nameExamples = (elections: Elections): string => joinTruncatedBy(elections, ({ name }) => name, MAX_EXAMPLES)

const nameBrokersOf = (elections: Elections, list: (election: UncleanElection) => readonly number[]): string =>
  nameBrokers(sortIds(new Set(elections.flatMap(list))))

const sumRanges = (ranges: readonly RecordCountRange[]): RecordCountRange => ({
  atLeast: sumBy(ranges, ({ atLeast }) => atLeast),
  atMost: ranges.some(({ atMost }) => atMost === null) ? null : sumBy(ranges, ({ atMost }) => atMost ?? 0),
})

/** Adds up the acknowledged records that these elections lose. */
export const sumAcknowledgedLoss = (elections: readonly Pick<UncleanElection, 'acknowledged'>[]): RecordCountRange =>
  sumRanges(elections.map(({ acknowledged }) => acknowledged))

/** Says why Kafka elects no replica by itself. */
const explainNoElection = ({ record, wasLastLeader, candidate }: UncleanElection): string => {
  if (record.length === 0) return 'Kafka has erased its eligible leader replicas'
  if (!wasLastLeader) return `all brokers of the last known ISR (${record.join(', ')}) lost their disks`
  return (
    `broker ${candidate.broker} was the last leader, but Kafka no longer trusts it after its crash; ` +
    `the replicas that Kafka still trusts (${record.join(', ')}) lost their disks`
  )
}

export const describeUncleanElection = (election: UncleanElection): string => {
  const { broker, end } = election.candidate
  const offset = end === null ? 'its log end offset is read once it is back' : `log end offset ${end}`
  return `${election.name}: ${explainNoElection(election)}; broker ${broker} has the most records (${offset})`
}

/** Lists the most frequent reasons for the elections, each with the partitions that it applies to. */
const listReasons = (elections: Elections): readonly string[] => {
  const reasons = [...Map.groupBy(elections, explainNoElection)].sort(([, a], [, b]) => b.length - a.length)
  if (reasons.length === 1) return reasons.map(([reason]) => reason)
  const others = reasons.slice(MAX_EXAMPLES).flatMap(([, group]) => group)
  return compact([
    ...reasons.slice(0, MAX_EXAMPLES).map(([reason, group]) => `${namePartitions(group)}: ${reason}`),
    others.length > 0 && `${namePartitions(others)}: no other broker can lead without loss either`,
  ])
}

/** Partitions that kdr does not elect with the others, for one reason. */
export interface Postponement {
  readonly names: readonly string[]
  readonly because: string
}

/** Says how the elections differ from the first judgement, so that the operator sees why kdr asks again. */
const listElectionDifferences = (
  elections: Elections,
  postponed: readonly Postponement[],
  planned: Elections,
): readonly string[] => {
  const before = new Map(planned.map((election) => [election.name, election]))
  const grown = elections.filter(({ name, acknowledged, candidate }) => {
    const earlier = before.get(name)
    if (earlier === undefined) return false
    const hasLostLimit = acknowledged.atMost === null && earlier.acknowledged.atMost !== null
    return hasLostLimit || (candidate.end ?? Number.POSITIVE_INFINITY) < (earlier.candidate.end ?? 0)
  })
  const led = planned.length - elections.length - sumBy(postponed, ({ names }) => names.length)
  return compact([
    led > 0 && `${plural(led, 'other partition has', 'other partitions have')} a leader by now`,
    ...postponed.map(
      ({ names, because }) =>
        `kdr leaves these without a leader for now, because ${because}: ${joinTruncated(names, MAX_EXAMPLES)}`,
    ),
    grown.length > 0 && `the loss has grown since kdr first counted it: ${nameExamples(grown)}`,
  ])
}

export const previewUncleanElections = (
  elections: Elections,
  postponed: readonly Postponement[],
  planned: Elections,
): PreviewText => {
  const reordered = elections.filter((election) => election.reordered !== null)
  const leaders = nameBrokersOf(elections, ({ candidate }) => [candidate.broker])
  return {
    sentence: `elect ${elections.length === 1 ? 'an unclean leader' : 'unclean leaders'} for ${namePartitions(elections)}`,
    changes: compact([
      ...listElectionDifferences(elections, postponed, planned),
      ...listReasons(elections),
      `in each partition, the replica with the most records will lead (${leaders})`,
      reordered.length > 0 && `to elect it, kdr first changes the replica order of ${namePartitions(reordered)}`,
    ]),
  }
}

const summarizeLoss = (elections: Elections): string => {
  const { atLeast, atMost } = sumAcknowledgedLoss(elections)
  if (atMost === 0)
    return `Records of ${namePartitions(elections)} that were not acknowledged with acks=all may be lost.`
  const losing = namePartitions(elections.filter(({ acknowledged }) => acknowledged.atMost !== 0))
  if (atMost === null && atLeast === 0) return `An unknown number of acknowledged records of ${losing} may be lost.`
  if (atMost === null) return `At least ${plural(atLeast, 'acknowledged record')} of ${losing} will be lost.`
  return `${atLeast === atMost ? '' : 'Up to '}${plural(atMost, 'acknowledged record')} of ${losing} will be lost.`
}

const formatCount = (range: RecordCountRange): string => {
  if (range.atMost !== null) return formatRecordRange(range)
  return range.atLeast === 0 ? 'unknown' : `at least ${range.atLeast}`
}

type PartitionLoss = Pick<UncleanElection, 'topic' | 'acknowledged' | 'unacknowledged'>

/**
 * Returns a header and one row for each topic. A long table scrolls off the screen, so the topics that lose the most
 * acknowledged records come last, next to the question, and get the header again.
 */
export const formatLossTable = (losses: readonly PartitionLoss[]): readonly string[] => {
  const topics = [...Map.groupBy(losses, ({ topic }) => topic)]
    .map(([topic, group]) => ({ topic, group, lost: sumAcknowledgedLoss(group) }))
    .sort((a, b) => a.lost.atLeast - b.lost.atLeast || Number(b.lost.atMost === 0) - Number(a.lost.atMost === 0))
  const header = ['Topic', 'Partitions', 'Lost with acks=all', 'Other lost records'] as const
  const rows: (readonly string[])[] = topics.map(({ topic, group, lost }) => [
    topic,
    `${group.length}`,
    formatCount(lost),
    formatCount(sumRanges(group.map(({ unacknowledged }) => unacknowledged))),
  ])
  if (rows.length > ROWS_ON_SCREEN + 2) rows.splice(-ROWS_ON_SCREEN, 0, header)
  const longestTopic = topics.reduce<number>((most, { topic }) => Math.max(most, topic.length), header[0].length)
  const widths = [Math.min(longestTopic, MAX_TOPIC_COLUMNS), header[1].length, header[2].length]
  return [header, ...rows].map((row) => row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join('  '))
}

const describeUncounted = (elections: Elections): string => {
  const lostDisks = elections.some(({ record }) => record.length === 0)
    ? 'lost disks'
    : `the lost disks of ${nameBrokersOf(elections, ({ record }) => record)}`
  return `${nameExamples(elections)}: records that were only on ${lostDisks} cannot be counted`
}

/**
 * If kdr cannot read a follower's disk, it can only ask for the epoch of the record with the latest timestamp, which
 * may not be the follower's last epoch.
 */
const describeLongerLogs = (elections: Elections): string =>
  `${nameExamples(elections)}: a longer log on ${nameBrokersOf(elections, ({ longer }) => longer)} seems to end in an ` +
  'earlier epoch. If the clocks of producers disagree, that may be wrong, and its extra records are lost'

/** Lists the risks that the numbers of the table do not show. */
const listLossNotes = (elections: readonly OfferedElection[]): readonly string[] => {
  const unstarted = elections.filter(({ candidate }) => candidate.end === null)
  const uncounted = elections.filter(
    ({ acknowledged, candidate }) => acknowledged.atMost === null && candidate.end !== null,
  )
  const unproven = elections.filter(({ lacksProof }) => lacksProof)
  const outranked = elections.filter(({ longer }) => longer.length > 0)
  const tiered = Map.groupBy(
    elections.filter(({ remoteLoss }) => remoteLoss !== null),
    ({ remoteLoss }) => remoteLoss,
  )
  const clocks = elections.some(({ others }) => others.length > 0) ? ', and that the clocks of producers agree' : ''
  return compact([
    unstarted.length > 0 && `kdr counts the loss of ${namePartitions(unstarted)} once the brokers are back`,
    uncounted.length > 0 && describeUncounted(uncounted),
    unproven.length > 0 &&
      `${namePartitions(unproven)}: the other replicas may be incomplete. No recent saved state shows them in sync on their present disks`,
    outranked.length > 0 && describeLongerLogs(outranked),
    ...[...tiered].map(([loss, group]) => `${unique(group.map(({ topic }) => topic)).join(', ')}: ${loss}`),
    'The other lost records may include transaction markers. The counts assume that no replica lost unflushed ' +
      `records${clocks === '' ? ' and' : ','} that min.insync.replicas was never lower${clocks}`,
  ])
}

const describePartitionLoss = (election: UncleanElection): string => {
  const { others, longer, reordered, acknowledged, unacknowledged } = election
  return compact([
    describeUncleanElection(election),
    ...others.map(({ broker, end }) => `broker ${broker} (log end offset ${end ?? 'not known'}) follows it`),
    longer.length > 0 && `the log of broker ${joinTruncated(longer)} is longer, but seems to end in an earlier epoch`,
    reordered !== null && `the replica order becomes [${reordered.join(',')}]`,
    `lost with acks=all: ${formatCount(acknowledged)}`,
    `other lost records: ${formatCount(unacknowledged)}`,
  ]).join('; ')
}

export const describeUncleanLosses = (elections: readonly OfferedElection[]): PossibleLosses => ({
  headline: summarizeLoss(elections),
  partitions: elections.map(({ name }) => name),
  statement: [...formatLossTable(elections), ...listLossNotes(elections)],
  details: elections.map((election) => ({
    partition: election.name,
    maxRecords: election.acknowledged.atMost,
    text: describePartitionLoss(election),
  })),
  ...askForRecordLoss(sumAcknowledgedLoss(elections).atMost),
  logEnds: Object.fromEntries(elections.map(({ name, candidate }) => [name, candidate.end])),
})
