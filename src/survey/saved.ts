// Takes the survey that `kdr assess` compares with. It needs only a few requests to each broker, for any number of partitions.
import { type Known, valueOr } from '../model/known.ts'
import { partitionName } from '../model/partitions.ts'
import type { SavedGroup, SavedSurvey, SavedTopic } from '../model/saved-survey.ts'
import type { OffsetAnswer, OffsetQuestion, TopicPartition } from '../ports/kafka.ts'
import type { BackupTopic, GroupOffsets } from '../ports/kafka-backup.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Millis, plural } from '../units.ts'
import { type Limits, limitsOf } from './looking.ts'
import { inTimeOrThrow, reading } from './reading.ts'

const POLICY = 'cleanup.policy'
/** Coordinators create this topic for the first transaction. */
const TRANSACTIONS = '__transaction_state'

type Ports = Pick<ReadPorts, 'clock' | 'kafka' | 'backup'>

export interface SavedRequest {
  /** The cluster's name in kdr. */
  readonly cluster: string
  /** The deadline for a small cluster. */
  readonly within: Millis
  /** The operator chose the deadline: it does not grow with the cluster. */
  readonly fixed?: boolean
}

const offsetOf = (answer: OffsetAnswer | undefined): bigint | null => (answer?.offset.known === true ? answer.offset.value : null)

const groupOf = ({ group, offsets }: GroupOffsets): SavedGroup => ({
  group,
  offsets: offsets.map(({ topic, partition, offset }) => ({ topic, partition, offset })),
})

const unseenWords = (rows: readonly TopicPartition[], ends: readonly (bigint | null)[]): readonly string[] => {
  const unseen = rows.filter((_, at) => ends[at] === null)
  const [first] = unseen
  return first === undefined ? [] : [`${plural(unseen.length, 'partition')} without an answer, the first is ${partitionName(first)}`]
}

const missingWords = (rows: readonly TopicPartition[], ends: readonly (bigint | null)[], complete: Known<true>, groups: Known<unknown>): readonly string[] => [
  ...unseenWords(rows, ends),
  ...(complete.known ? [] : [`topics may be hidden: ${complete.why}`]),
  ...(groups.known ? [] : [`consumer groups: ${groups.why}`]),
]

/** Reads committed offsets before log end offsets, so that none looks higher than the log end. */
const readSaved = async ({ clock, kafka, backup }: Ports, cluster: string, limits: Limits, signal: AbortSignal): Promise<SavedSurvey> => {
  const takenAt = clock.now()
  const [seen, groups] = await Promise.all([
    backup.topics(null, signal).then((all) => {
      limits.learn(all.topics.reduce((sum, { partitions }) => sum + partitions.length, 0))
      return all
    }),
    reading({ clock, outer: signal }, limits.left('first'), 'OffsetFetch', (inTime) => backup.groupOffsets(null, inTime), limits.gained('first')),
  ])
  const topics = [...seen.topics].sort((a, b) => (a.name < b.name ? -1 : 1))
  const rows = topics.flatMap(({ name, partitions }) => partitions.map(({ partition }) => ({ topic: name, partition })))
  const ask = (question: OffsetQuestion) => kafka.offsets(question, rows, signal)
  // The high watermark comes first: a lower last stable offset then means an open transaction, and the latest record covers every record before it.
  const ends = await ask({ ask: 'high-watermark' })
  const [starts, stable, latest, policies] = await Promise.all([
    ask({ ask: 'log-start' }),
    ask({ ask: 'last-stable' }),
    ask({ ask: 'latest-time' }),
    kafka.configs(
      'topic',
      topics.map(({ name }) => name),
      [POLICY],
      signal,
    ),
  ])
  const savedOf = ({ name, id, partitions }: BackupTopic): SavedTopic => {
    const configs = policies.get(name)
    return { name, id, cleanupPolicy: configs?.known === true ? (configs.value.get(POLICY) ?? null) : null, partitions: partitions.length }
  }
  const highWatermark = ends.map(offsetOf)
  return {
    takenAt,
    cluster,
    clusterId: seen.clusterId,
    complete: seen.complete.known,
    transactions: topics.some(({ name }) => name === TRANSACTIONS) ? true : seen.complete.known ? false : null,
    topics: topics.map(savedOf),
    columns: {
      logStart: starts.map(offsetOf),
      highWatermark,
      lastStable: stable.map(offsetOf),
      leaderEpoch: topics.flatMap(({ partitions }) => partitions.map(({ leaderEpoch }) => (leaderEpoch < 0 ? null : leaderEpoch))),
      lastTimestamp: latest.map(({ timestamp }) => timestamp ?? null),
    },
    groups: valueOr(groups, null)?.map(groupOf) ?? null,
    missing: missingWords(rows, highWatermark, seen.complete, groups),
  }
}

/** Throws `no-broker-answered`, and at its deadline. */
export const takeSavedSurvey = (ports: Ports, { cluster, within, fixed = false }: SavedRequest, outer: AbortSignal): Promise<SavedSurvey> => {
  const { clock } = ports
  const limits = limitsOf(clock, { deadline: within, fixed }, 0)
  return inTimeOrThrow({ clock, outer }, within, (signal) => readSaved(ports, cluster, limits, signal), limits.gained('last'))
}
