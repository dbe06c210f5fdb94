// Defines a saved survey, which is a file with the state of a cluster at one moment: the start and end of every log,
// the topic ids, and the committed offsets of consumer groups. kdr later counts lost records against it. It is saved
// every minute, so it is kept small: each field of the partitions is one array, ordered by topic and partition number.
import { omitUndefined } from '../collections.ts'
import { formatInstant, type Instant } from '../units.ts'
import { withChecksum } from './formats/checksum.ts'

export const SAVED_SURVEY_FORMAT = 'kdr/survey/1'

/** The survey that a run saves as evidence before it changes anything. */
export const SAVED_SURVEY_FILE = 'saved-survey.json'

/** Topics with Kafka's own state. A backup never has them, and they do not count as lost. */
export const KAFKA_STATE_TOPICS: ReadonlySet<string> = new Set([
  '__consumer_offsets',
  '__transaction_state',
  '__share_group_state',
  '__remote_log_metadata',
  '__cluster_metadata',
])

export interface SavedTopic {
  readonly name: string
  /** As Kafka prints it; null: not known. */
  readonly id: string | null
  /** `delete`, `compact` or both, separated by a comma; null: not known. */
  readonly cleanupPolicy: string | null
  readonly partitions: number
}

/** What is saved of each partition; null: not known. */
interface SavedValues {
  readonly logStart: bigint | null
  readonly highWatermark: bigint | null
  readonly lastStable: bigint | null
  readonly leaderEpoch: number | null
  /** The latest timestamp of the records. */
  readonly lastTimestamp: Instant | null
}

/** The brokers of each partition, and those in sync. An older kdr saved neither, and a backup has neither. */
interface SavedAssignments {
  readonly replicas?: readonly (readonly number[])[] | undefined
  readonly isr?: readonly (readonly number[])[] | undefined
}

export interface SavedOffset {
  readonly topic: string
  readonly partition: number
  readonly offset: bigint
}

export interface SavedGroup {
  readonly group: string
  readonly offsets: readonly SavedOffset[]
}

export interface SavedGroupState extends SavedGroup {
  /** Omitted by an older kdr. */
  readonly hasMembers?: boolean | undefined
  /** Set for a group of the streams protocol. It is not stored. */
  readonly isStreams?: true
}

/** A restore of `backup` brings the whole cluster back as it was at this time. */
export interface RestorableMoment {
  readonly at: Instant
  readonly backup: string
}

export interface SavedSurvey {
  readonly takenAt: Instant
  /** The cluster's name in kdr. */
  readonly cluster: string
  readonly clusterId: string | null
  /** Whether the survey has all topics. If not, some may have been hidden from this principal. */
  readonly complete: boolean
  /** Whether producers have used transactions, whose markers also take offsets. null: not known. */
  readonly transactions: boolean | null
  readonly topics: readonly SavedTopic[]
  /** One value for each partition. */
  readonly columns: { readonly [Column in keyof SavedValues]: readonly SavedValues[Column][] } & SavedAssignments
  /** The consumer groups, or null if they could not be read. */
  readonly groups: readonly SavedGroupState[] | null
  /** What could not be read, as text. */
  readonly missing: readonly string[]
  /** The last such moment that kdr protect knew when it saved this survey. */
  readonly restorable?: RestorableMoment | undefined
}

/** A view of one partition. */
export interface SavedPartition extends SavedValues {
  readonly topic: SavedTopic
  readonly partition: number
}

export function* iterateSavedPartitions({ topics, columns }: SavedSurvey): IterableIterator<SavedPartition> {
  let at = 0
  for (const topic of topics)
    for (let partition = 0; partition < topic.partitions; partition += 1, at += 1)
      yield {
        topic,
        partition,
        logStart: columns.logStart[at] ?? null,
        highWatermark: columns.highWatermark[at] ?? null,
        lastStable: columns.lastStable[at] ?? null,
        leaderEpoch: columns.leaderEpoch[at] ?? null,
        lastTimestamp: columns.lastTimestamp[at] ?? null,
      }
}

/** Tells whether a partition has another log now: its topic was recreated, or its leader epochs have started again. */
export const isLogRecreated = (before: SavedPartition, now: SavedPartition): boolean =>
  before.topic.id !== null && now.topic.id !== null
    ? before.topic.id !== now.topic.id
    : before.leaderEpoch !== null && now.leaderEpoch !== null && now.leaderEpoch < before.leaderEpoch

/** Tells whether every topic and every partition could be read. */
export const isSavedSurveyComplete = ({ complete, columns }: Pick<SavedSurvey, 'complete' | 'columns'>): boolean =>
  complete && !columns.highWatermark.includes(null)

const formatNullableOffset = (offset: bigint | null): string | null => (offset === null ? null : offset.toString())

/** The offsets of a group by topic, one for each partition, so that names are written only once. */
const toGroupJson = ({ group, hasMembers, offsets }: SavedGroupState): unknown => {
  const topics = new Map<string, (string | null)[]>()
  for (const { topic, partition, offset } of offsets) {
    const row = topics.get(topic) ?? []
    while (row.length <= partition) row.push(null)
    row[partition] = offset.toString()
    topics.set(topic, row)
  }
  return { group, hasMembers, topics: [...topics].map(([topic, committed]) => ({ topic, offsets: committed })) }
}

/** The document that docs/reference/json.md describes. Offsets are strings, because they may exceed 2^53. */
export const serializeSavedSurvey = (survey: SavedSurvey): string => {
  const { columns, groups, takenAt, cluster, clusterId, complete, transactions, topics, missing, restorable } = survey
  const document = {
    schema: SAVED_SURVEY_FORMAT,
    takenAt: formatInstant(takenAt),
    cluster,
    clusterId,
    complete,
    transactions,
    topics,
    partitions: {
      logStart: columns.logStart.map(formatNullableOffset),
      highWatermark: columns.highWatermark.map(formatNullableOffset),
      lastStable: columns.lastStable.map(formatNullableOffset),
      leaderEpoch: columns.leaderEpoch,
      lastTimestamp: columns.lastTimestamp,
      ...omitUndefined({ replicas: columns.replicas, isr: columns.isr }),
    },
    groups: groups === null ? null : groups.map(toGroupJson),
    missing,
    ...(restorable && { restorable: { at: formatInstant(restorable.at), backup: restorable.backup } }),
  }
  return `${JSON.stringify(withChecksum(document))}\n`
}

/** Names what kdr compares a cluster with. The screen calls a saved survey a saved state; JSON keeps `survey`. */
export const nameBaselineKind = (kind: 'backup' | 'survey' | 'cluster'): string =>
  kind === 'survey' ? 'saved state' : kind
