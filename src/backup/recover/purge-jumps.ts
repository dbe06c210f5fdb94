// Finds the groups that have jumped over purged records. A consumer whose next record is gone continues at a later one,
// as auto.offset.reset tells it to. Its committed offset then looks as if it had read everything.
//
// kdr compares the backups and saved surveys of the topic in the order of time. A group may have jumped between two of
// them if the log start offset has overtaken its earlier offset, and its later offset is beyond that. A store may have
// thousands of them, so kdr bisects, and skips each period in which no log start offset has overtaken a group.
import { KdrError } from '../../errors.ts'
import { iterateSavedPartitions } from '../../model/saved-survey.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { minOffset } from '../format/offsets.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { openArchive } from '../read/read-archive.ts'
import type { RestoreArchive } from '../restore/options.ts'
import { listSavedSurveys, readSavedSurvey } from '../store/saved-surveys.ts'
import { indexGroupsByTopic } from './append-records.ts'
import { listUsableBackups } from './incarnations.ts'

interface GroupPosition {
  readonly group: string
  readonly partition: number
  readonly offset: bigint
}

/** The log start offsets of the topic and the offsets of its groups at one time. */
interface TopicState {
  readonly at: Instant
  readonly starts: ReadonlyMap<number, bigint>
  readonly positions: readonly GroupPosition[]
}

/** A group that was at `offset` at the time `seenAt`, and has continued at `to` or later. */
export interface PurgeJump extends GroupPosition {
  readonly seenAt: Instant
  readonly to: bigint
  /** Set if the records were already gone at `seenAt`. Otherwise the group may still have read some of them. */
  readonly isCertain: boolean
}

interface JumpSearch {
  readonly topic: string
  readonly topicId: string
  readonly clusterId: string | null
  /** The last copy of the purged topic. */
  readonly last: RestoreArchive
  /** The load that has created the topic, if it stands in for a backup. */
  readonly load: RestoreArchive | null
  /** Whether the recovery brings back a record from the offset `from` up to, not including, `to`. */
  readonly hasRecords: (partition: number, from: bigint, to: bigint) => Promise<boolean>
}

interface StateSource {
  readonly at: Instant
  /** The chain of a backup, or the cluster's name in a survey. */
  readonly series: string
  /** `absent` says that the topic did not exist yet, or is not part of this series. */
  read(): Promise<TopicState | 'absent' | 'unusable'>
}

const readArchivedTopicState = async (
  archive: RestoreArchive,
  topic: string,
  signal: AbortSignal,
): Promise<TopicState> => {
  const rows = archive.manifest.partitions.filter((row) => row.topic === topic)
  const groups = indexGroupsByTopic(await archive.metadata(signal)).get(topic) ?? []
  return {
    at: parseInstant(archive.manifest.backup_date),
    starts: new Map(rows.map(({ partition, logStart }) => [partition, BigInt(logStart)])),
    positions: groups.flatMap(({ group, offsets }) =>
      offsets.map(({ partition, offset }) => ({ group, partition, offset: BigInt(offset) })),
    ),
  }
}

/** Lists the backups and saved surveys from before this time, oldest first. */
const listStateSources = async (
  { store, keyring }: OpenedStore,
  { topic, topicId, clusterId }: JumpSearch,
  before: Instant,
  signal: AbortSignal,
): Promise<readonly StateSource[]> => {
  const readBackup = async (name: string) => {
    const archive = await openArchive(store, name, keyring, signal)
    const hasTopic = archive.manifest.partitions.some((row) => row.topic === topic && row.topicId === topicId)
    return hasTopic ? readArchivedTopicState(archive, topic, signal) : 'absent'
  }
  const readSurvey = async (name: string) => {
    const survey = await readSavedSurvey(store, name, signal)
    const rows = [...iterateSavedPartitions(survey)].filter((row) => row.topic.id === topicId)
    if (rows.length === 0) return survey.complete ? 'absent' : 'unusable'
    if (survey.groups === null || rows.some(({ logStart }) => logStart === null)) return 'unusable'
    return {
      at: survey.takenAt,
      starts: new Map(rows.map(({ partition, logStart }) => [partition, logStart ?? 0n])),
      positions: survey.groups.flatMap(({ group, offsets }) =>
        offsets.flatMap((row) => (row.topic === topic ? { group, partition: row.partition, offset: row.offset } : [])),
      ),
    }
  }

  const { backups } = await listUsableBackups(store, clusterId, signal)
  return [
    ...backups.map(({ name, date, chain }) => ({
      at: parseInstant(date),
      series: chain.id,
      read: () => readBackup(name),
    })),
    ...(await listSavedSurveys(store, signal)).map(({ name, takenAt, cluster }) => ({
      at: takenAt,
      series: cluster,
      read: () => readSurvey(name),
    })),
  ]
    .filter(({ at }) => at < before)
    .sort((one, other) => one.at - other.at)
}

const skipDamaged = (error: unknown): 'unusable' => {
  if (error instanceof KdrError && ['corrupt', 'wrongKey', 'noSuchStore'].includes(error.exit)) return 'unusable'
  throw error
}

const toTopicPositionKey = ({ group, partition }: GroupPosition): string => `${partition} ${group}`

/** Returns the first jump of each group in each partition. Throws the errors of the store. */
export const findPurgeJumps = async (
  opened: OpenedStore,
  search: JumpSearch,
  signal: AbortSignal,
): Promise<readonly PurgeJump[]> => {
  const last = await readArchivedTopicState(search.last, search.topic, signal)
  const wanted = new Set(last.positions.map(toTopicPositionKey))
  const seen = new Map<string, Omit<PurgeJump, 'to'>>()
  const jumps = new Map<string, PurgeJump>()
  let previousStarts: TopicState['starts'] = new Map()

  /** Whether a group may have jumped between the last state that was added and this one. */
  const mayHideJump = ({ starts, positions }: TopicState): boolean => {
    const offsets = new Map(positions.map((position) => [toTopicPositionKey(position), position.offset]))
    return last.positions.some((position) => {
      const key = toTopicPositionKey(position)
      const [before, start] = [seen.get(key), starts.get(position.partition) ?? 0n]
      if (before === undefined) return offsets.has(key) && start > (previousStarts.get(position.partition) ?? 0n)
      return !jumps.has(key) && before.offset < start && offsets.get(key) !== before.offset
    })
  }

  const addState = async ({ at, starts, positions }: TopicState): Promise<void> => {
    for (const position of positions.filter((each) => wanted.has(toTopicPositionKey(each)))) {
      const { partition, offset } = position
      const key = toTopicPositionKey(position)
      const [before, start] = [seen.get(key), starts.get(partition) ?? 0n]
      seen.set(key, { ...position, seenAt: at, isCertain: offset < start })
      // The group was set back since its jump.
      if (offset <= (jumps.get(key)?.offset ?? -1n)) jumps.delete(key)
      if (before === undefined || jumps.has(key) || (offset < start && !before.isCertain)) continue
      const to = minOffset(offset, start)
      if (before.offset < to && (await search.hasRecords(partition, before.offset, to)))
        jumps.set(key, { ...before, to })
    }
    previousStarts = starts
  }

  /** Adds the states of these sources that matter, and then `end`. */
  const addPeriod = async (sources: readonly StateSource[], end: TopicState): Promise<void> => {
    let rest = sources
    while (rest.length > 0 && mayHideJump(end)) {
      const middle = Math.floor(rest.length / 2)
      const source = rest[middle] as StateSource
      const state = await source.read().catch(skipDamaged)
      if (state === 'unusable') rest = rest.toSpliced(middle, 1)
      else if (state === 'absent') rest = rest.filter(({ series }, at) => at > middle || series !== source.series)
      else {
        await addPeriod(rest.slice(0, middle), state)
        rest = rest.slice(middle + 1)
      }
    }
    await addState(end)
  }

  if (search.load !== null) await addState(await readArchivedTopicState(search.load, search.topic, signal))
  await addPeriod(await listStateSources(opened, search, last.at, signal), last)
  return [...jumps.values()]
}
