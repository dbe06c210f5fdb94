// Words what kdr says about lost partitions: the question before they start empty, the work that is left afterwards,
// and the advice for those that kdr does not start.

import { compact, joinTruncated, sumBy, unique } from '../../collections.ts'
import { formatPartitionRanges } from '../../engine/accepted-loss.ts'
import type { PossibleLosses, PreviewText } from '../../engine/task.ts'
import { sortIds } from '../../judgement/findings.ts'
import { formatRestoreBesideCommand } from '../../judgement/loss/backup-comparison.ts'
import type { RecordCountRange } from '../../judgement/loss/election-loss.ts'
import type { EmptyStart, LostPartitionVerdict, ProtectedTopicKind } from '../../judgement/plans/lost-partitions.ts'
import { formatReplicaMove } from '../../judgement/plans/reassignment.ts'
import { advise, asNext, joinAdvice, kdr, kdrWithout, type Message, shellLine } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { SHARE_STATE_TOPIC } from '../../model/client-view.ts'
import { OFFSETS_TOPIC } from '../../model/contents.ts'
import { KAFKA_STATE_TOPICS } from '../../model/saved-survey.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { plural } from '../../units.ts'
import { formatElectionCommand, formatReassignCommand } from '../tool-commands.ts'
import { formatLossTable, MAX_EXAMPLES, namePartitions } from './unclean-question.ts'

/** An empty start as the operator approves it. */
export interface OfferedEmptyStart extends EmptyStart {
  /** No disk shows how far the log reached, so there is never an upper limit. */
  readonly acknowledged: RecordCountRange
  /** The newest backup that has its records, or null if kdr has found none. */
  readonly backup: string | null
  /** For a partition of `__consumer_offsets`: its groups, as far as the saved states name them. */
  readonly groups: readonly string[]
}

export interface EmptyStartTarget {
  readonly starts: readonly OfferedEmptyStart[]
  /** The other partitions that kdr could start empty. */
  readonly postponed: readonly string[]
  /** Why kdr could not search the backups, or null. */
  readonly storeProblem: string | null
}

const nameRanges = (starts: readonly EmptyStart[]): string =>
  joinTruncated(formatPartitionRanges(starts.map(({ name }) => name)), MAX_EXAMPLES)

const nameLostBrokers = (starts: readonly EmptyStart[]): string =>
  nameBrokers(sortIds(new Set(starts.flatMap(({ before }) => before))))

export const formatEmptyStartCommands = (
  commands: PlatformCommands,
  starts: readonly EmptyStart[],
): readonly string[] => [
  formatReassignCommand(
    commands,
    starts.map(({ topic, partition, after }) => ({ topic, partition, replicas: after })),
  ),
  formatElectionCommand(commands, 'unclean', starts),
]

export const previewEmptyStarts = ({ starts, postponed }: EmptyStartTarget): PreviewText => {
  const smaller = starts.filter(({ before, after }) => after.length < before.length)
  return {
    sentence: `start ${namePartitions(starts)} empty on live brokers`,
    changes: compact([
      `every replica was on ${nameLostBrokers(starts)}, which you have given up`,
      joinTruncated(starts.map(formatReplicaMove), MAX_EXAMPLES),
      smaller.length > 0 && `too few brokers are left to keep the replication factor of ${namePartitions(smaller)}`,
      'all other partitions keep their records',
      postponed.length > 0 && `--accept-loss does not name ${joinTruncated(postponed, MAX_EXAMPLES)}`,
    ]),
  }
}

const groupByBackup = (starts: readonly OfferedEmptyStart[]) =>
  [...Map.groupBy(starts, ({ backup }) => backup)].flatMap(([backup, saved]) =>
    backup === null ? [] : { backup, saved },
  )

const describeBackups = ({ starts, storeProblem }: EmptyStartTarget): readonly string[] => {
  const unsaved = starts.filter(({ topic, backup }) => backup === null && !KAFKA_STATE_TOPICS.has(topic))
  return compact([
    ...groupByBackup(starts).map(
      ({ backup, saved }) => `backup ${backup} has the records of ${nameRanges(saved)} up to its time`,
    ),
    unsaved.length > 0 &&
      (storeProblem === null
        ? `kdr has found no backup with records of ${nameRanges(unsaved)}`
        : `kdr could not look for a backup of ${nameRanges(unsaved)}: ${storeProblem}`),
  ])
}

const selectTopic = (starts: readonly OfferedEmptyStart[], topic: string) =>
  starts.filter((each) => each.topic === topic)

const listGroupsOfStarts = (starts: readonly OfferedEmptyStart[]) =>
  unique(starts.flatMap(({ groups }) => groups)).toSorted()

const describeLostGroupState = (starts: readonly OfferedEmptyStart[]): readonly string[] => {
  const [offsets, shares] = [selectTopic(starts, OFFSETS_TOPIC), selectTopic(starts, SHARE_STATE_TOPIC)]
  const groups = listGroupsOfStarts(offsets)
  return compact([
    offsets.length > 0 &&
      `the consumer groups that ${nameRanges(offsets)} stored lose their offsets` +
        `${groups.length > 0 ? ` (${joinTruncated(groups)})` : ''}. Their consumers start at auto.offset.reset, so stop ` +
        'them first. All other groups keep their offsets',
    shares.length > 0 && `share groups lose the positions and acknowledgements that ${nameRanges(shares)} stored`,
  ])
}

export const describeEmptyStartLosses = (target: EmptyStartTarget): PossibleLosses => {
  const { starts } = target
  const atLeast = sumBy(starts, ({ acknowledged }) => acknowledged.atLeast)
  const count = atLeast > 0 ? `at least ${plural(atLeast, 'record')}` : 'kdr cannot count them'
  return {
    headline: `All records of ${namePartitions(starts)} will be lost: ${count}.`,
    partitions: starts.map(({ name }) => name),
    statement: [
      ...formatLossTable(starts.map((each) => ({ ...each, unacknowledged: { atLeast: 0, atMost: null } }))),
      ...describeBackups(target),
      ...describeLostGroupState(starts),
      `if ${nameLostBrokers(starts)} should come back later, Kafka deletes these partitions from the old disks`,
    ],
    details: starts.map((each) => ({
      partition: each.name,
      maxRecords: null,
      text: `${formatReplicaMove(each)}${each.backup === null ? '' : `; backup ${each.backup} has records of it`}`,
    })),
    ...askForRecordLoss(null),
    // No group reads Kafka's own topics.
    logEnds: Object.fromEntries(
      starts.flatMap(({ topic, name }) => (KAFKA_STATE_TOPICS.has(topic) ? [] : [[name, 0]])),
    ),
  }
}

export const listEmptyStartFollowUps = ({ starts }: EmptyStartTarget): readonly FollowUp<Message>[] => {
  const offsets = selectTopic(starts, OFFSETS_TOPIC)
  const groups = listGroupsOfStarts(offsets)
  return compact([
    ...groupByBackup(starts).map(({ backup, saved }) => ({
      text: `restore the records that ${nameRanges(saved)} had into new topics`,
      command: formatRestoreBesideCommand(backup, saved),
    })),
    offsets.length > 0 && {
      text: `set the offsets of each consumer group that ${nameRanges(offsets)} stored, from a backup or saved state`,
      command: kdr('recover', 'offsets', '--group', groups.length === 1 ? (groups[0] ?? '') : 'GROUP'),
      ...(groups.length > 0 && { groups }),
    },
  ])
}

/** What an empty partition would damage, and what the operator must do before and after it starts. */
const PROTECTED_TOPICS: Readonly<
  Record<ProtectedTopicKind, () => { readonly risk: Message; readonly after: Message }>
> = {
  registry: () => ({
    risk: advise`the Schema Registry would give out the ids of its schemas again. Restart no instance, and first save
      the schemas with ${kdr('schemas', 'export', 'FILE')}`,
    after: advise`then load the schemas with ${kdr('recover', 'schema-registry', '--schemas', 'FILE')}, or with
      --backup latest if no instance ran`,
  }),
  transactions: () => ({
    risk: 'Kafka would forget open transactions, and which producers it has fenced. First stop all transactional producers',
    after: advise`then end the transactions that hang with ${kdr('recover', 'partitions')}`,
  }),
  tiered: () => ({
    risk: 'Kafka would no longer find the remote segments, and may delete them. First copy them in the remote store',
    after: 'then keep that copy, because kdr cannot restore it',
  }),
}

type VerdictOf<Can> = LostPartitionVerdict & { readonly can: Can }

const adviseOnProtectedTopics = (verdicts: readonly VerdictOf<'advise'>[], commands: PlatformCommands) =>
  [...Map.groupBy(verdicts, ({ kind }) => kind)].map(([kind, group]) => {
    const starts = group.map(({ start }) => start)
    const { risk, after } = PROTECTED_TOPICS[kind]()
    const [reassign, elect] = formatEmptyStartCommands(commands, starts).map(shellLine)
    return advise`kdr does not start ${nameRanges(starts)} empty, because ${risk}. If the disks are lost for good,
      reassign only these partitions: ${reassign}; and elect their leaders: ${elect}; ${after}`
  })

const listBlockingBrokers = (verdicts: readonly LostPartitionVerdict[], can: 'unnamed' | 'returned' | 'disk') =>
  sortIds(new Set(verdicts.flatMap((each) => (each.can === can ? each.brokers : []))))

export const describeLostPartitions = (verdicts: readonly LostPartitionVerdict[]): string => {
  const starts = verdicts.map(({ start }) => start)
  const [withDisk, returned] = [listBlockingBrokers(verdicts, 'disk'), listBlockingBrokers(verdicts, 'returned')]
  const names = joinTruncated(starts.map(({ name }) => name))
  return compact([
    `every replica of ${names} was on ${nameLostBrokers(starts)}`,
    returned.length > 0 && `${nameBrokers(returned, 'is back', 'are back')}, but Kafka has elected no leader`,
    withDisk.length > 0 &&
      `kdr sees data on the disk of ${nameBrokers(withDisk)}, and gives up none of it while that disk is attached`,
  ]).join('; ')
}

const adviseWithoutOldDisks = (
  verdicts: readonly LostPartitionVerdict[],
  gone: readonly number[],
  commands: PlatformCommands,
): Message => {
  const unnamed = listBlockingBrokers(verdicts, 'unnamed')
  const waiting = Map.groupBy(
    verdicts.filter((each) => each.can === 'not-yet'),
    ({ because }) => because,
  )
  const isOffered = unnamed.length > 0 || verdicts.some(({ can }) => can === 'start-empty')
  const newRun = kdr('recover', 'multi-broker', '--gone', sortIds([...gone, ...unnamed]).join(','))
  return joinAdvice(
    compact([
      'bring back the broker with its disk',
      isOffered &&
        advise`If the disk is lost for good, a new run offers to start only these partitions empty: ${newRun}`,
      ...[...waiting].map(
        ([because, group]) => `kdr cannot start ${nameRanges(group.map(({ start }) => start))} empty yet: ${because}`,
      ),
      ...adviseOnProtectedTopics(
        verdicts.filter((each) => each.can === 'advise'),
        commands,
      ),
    ]),
    '. ',
  )
}

/** Says how the lost partitions that kdr has not started can get a leader. No advice deletes a topic. */
export const adviseOnLostPartitions = (
  verdicts: readonly LostPartitionVerdict[],
  gone: readonly number[],
  commands: PlatformCommands,
  continuation: Message,
): Message => {
  const returned = listBlockingBrokers(verdicts, 'returned')
  if (returned.length === 0)
    return advise`${adviseWithoutOldDisks(verdicts, gone, commands)}. To continue: ${continuation}`
  // This run has passed its elections.
  const rest = gone.filter((id) => !returned.includes(id))
  const newRun = kdrWithout(
    '--gone',
    'recover',
    'multi-broker',
    ...(rest.length === 0 ? [] : ['--gone', rest.join(',')]),
  )
  return advise`start a new run, which offers to elect the replica with the most records: ${asNext(newRun)}`
}
