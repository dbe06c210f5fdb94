// Counts by topic the records that logs have lost under their old ids since a backup or a restore. `compareLogs` judges
// each log. This file confirms its verdicts by a second read, and weighs them.

import { sumBy, unique } from '../../collections.ts'
import { formatPartition, type PartitionTable } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { seconds } from '../../units.ts'
import { compareLogs, type EarlierLog, type LogContinuation, type LogPorts } from '../continuation/compare-logs.ts'
import type { StoredLogs } from '../continuation/stored-batches.ts'
import {
  type ArchiveManifest,
  type BackupManifest,
  isExpiredGap,
  isPostponedGap,
  type PartitionBackup,
} from '../format/manifest.ts'
import { type ClusterIds, isFileError, isUserTopic } from '../history/cluster-states.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { getCatalogCache } from '../read/catalog-cache.ts'
import { openBackupChain } from '../read/chain.ts'
import { countArchives, getOriginal, linkBackups, listChain } from '../read/links.ts'
import { openArchive } from '../read/read-archive.ts'
import { hasUnreadOffsets, listStoredPartitions, type StoredPartition } from '../read/stored-partitions.ts'
import type { ResetNote, ShrunkenTopic } from '../store/reset-notes.ts'
import { countRecordsBetween } from './count-records.ts'
import { lacksChainStart } from './returned-records.ts'

export type LeaderPorts = Omit<LogPorts, 'store'>

/** The offsets that one log had. Of a topic that kdr 0.8.0 has restored, one extent has the sum of all logs. */
interface EarlierExtent {
  /** `epoch` is the leader epoch of that time, or -1 if it is not known. */
  readonly logs: readonly { readonly partition: number; readonly epoch: number }[]
  readonly start: number
  readonly end: number
}

interface EarlierTopic {
  readonly name: string
  readonly id: string | null
  readonly extents: readonly EarlierExtent[]
}

/** How far the logs once reached, and the backup that has those records. */
export interface EarlierLogs {
  readonly backup: BackupManifest
  readonly topics: readonly EarlierTopic[]
  /** The number of topics with records, if the cluster had more than `topics`. */
  readonly filled?: number
  /** Set if a restore has written these logs. Their offsets may then differ from those of the backup. */
  readonly isRestored?: true
  /** With the backup's chain, kdr compares the records too. It fetches the last batches of the `due` topics. */
  readonly stored?: StoredLogs & { readonly due: 'all' | ReadonlySet<string> }
}

const isPostponed = ({ gaps }: PartitionBackup): boolean => gaps.some(isPostponedGap)

/** Of a log that did not answer, a backup knows only the earlier end. */
const getBackedUpLogStart = (row: PartitionBackup): number => (isPostponed(row) ? 0 : Number(row.logStart))

/** A gap in a read may mean that the leader changed meanwhile. The epoch then says nothing about the end. */
const getLeaderEpoch = ({ gaps, leaderEpoch }: PartitionBackup): number =>
  gaps.every((gap) => isPostponedGap(gap) || isExpiredGap(gap)) ? leaderEpoch : -1

/**
 * Lists the topics of the users that had records at the time of this backup. A caller that also compares the last
 * complete backup needs only the `answered` logs.
 */
export const listBackedUpTopics = (
  { partitions }: ArchiveManifest,
  logs: 'all' | 'answered',
): readonly EarlierTopic[] => {
  const isCompared = (row: PartitionBackup) => logs === 'all' || !isPostponed(row)
  const filled = partitions.filter((row) => Number(row.end) > getBackedUpLogStart(row))
  return Array.from(
    Map.groupBy(filled, ({ topic }) => topic),
    ([name, rows]) => ({
      name,
      id: rows[0]?.topicId ?? null,
      extents: rows.filter(isCompared).map((row) => ({
        logs: [{ partition: row.partition, epoch: getLeaderEpoch(row) }],
        start: getBackedUpLogStart(row),
        end: Number(row.end),
      })),
    }),
  ).filter(({ name }) => isUserTopic(name))
}

/** Lists the topics into which the restore of this note has written records. */
export const listLoadedTopics = ({ topics }: ResetNote, table: PartitionTable): readonly EarlierTopic[] => {
  const all = Array.from(table.rows(), ({ topic, partition }) => ({ topic, partition, epoch: -1 }))
  const present = Map.groupBy(all, ({ topic }) => topic)
  return topics.flatMap(({ name, id, end = 0, logs }) => {
    const whole = { logs: present.get(name) ?? [], start: 0, end }
    const extents = logs?.map(([partition, start, end, epoch]) => ({ logs: [{ partition, epoch }], start, end }))
    const filled = (extents ?? [whole]).filter((extent) => extent.end > extent.start)
    return filled.length === 0 ? [] : { name, id, extents: filled }
  })
}

/** An extent with the verdicts on its logs, in their order. */
type ComparedExtent = EarlierExtent & { readonly verdicts: readonly LogContinuation[] }

interface ComparedTopic extends EarlierTopic {
  readonly extents: readonly ComparedExtent[]
}

/** Returns the offset up to which the ends and epochs of the logs reach. */
const sumKeptEnds = ({ verdicts, end }: ComparedExtent): number =>
  sumBy(verdicts, (log) => (log.kind === 'cut' || log.kind === 'differs' ? Number(log.kept) : end))

const listVerdicts = ({ extents }: ComparedTopic) => extents.flatMap(({ verdicts }) => verdicts)
const hasOtherRecords = (topic: ComparedTopic): boolean => listVerdicts(topic).some(({ kind }) => kind === 'differs')
const hasShrunk = (topic: ComparedTopic): boolean =>
  hasOtherRecords(topic) || topic.extents.some((extent) => sumKeptEnds(extent) < extent.end)

/** Says which logs kdr could not read. A leader that only knows no such epoch has still shown its end offset. */
const listUnread = ({ name, extents }: ComparedTopic): readonly string[] =>
  extents.flatMap(({ logs, verdicts }) =>
    logs.flatMap(({ partition }, at) => {
      const log = verdicts[at]
      if (log?.kind !== 'unread' || log.part === 'epoch') return []
      const what = log.part === 'end' ? 'log end offset' : 'last backed-up record'
      return `the ${what} of ${formatPartition({ topic: name, partition })} could not be read: ${log.why}`
    }),
  )

export const toEarlierLogs = (topics: readonly EarlierTopic[]): readonly EarlierLog[] =>
  topics.flatMap(({ name: topic, id: topicId, extents }) =>
    extents.flatMap(({ logs, start, end }) =>
      logs.map(
        ({ partition, epoch }): EarlierLog => ({
          topic,
          partition,
          topicId,
          logStart: BigInt(start),
          end: BigInt(end),
          epoch: epoch < 0 ? null : epoch,
        }),
      ),
    ),
  )

/** The comparison must end within the time of a diagnosis, however many logs the cluster has. */
const FETCH_TIME_LIMIT_MS = seconds(2)

const readComparedTopics = async (
  ports: LogPorts,
  topics: readonly EarlierTopic[],
  stored: EarlierLogs['stored'],
  signal: AbortSignal,
): Promise<readonly ComparedTopic[]> => {
  const comparison = stored && {
    ...stored,
    isDue: ({ topic }: EarlierLog) => stored.due === 'all' || stored.due.has(topic),
    search: { timeLimit: FETCH_TIME_LIMIT_MS },
  }
  const compared = await compareLogs(ports, toEarlierLogs(topics), comparison, signal)
  return topics.map((topic) => ({
    ...topic,
    extents: topic.extents.map((extent) => ({
      ...extent,
      verdicts: extent.logs.flatMap(({ partition }) => compared.get({ topic: topic.name, partition }) ?? []),
    })),
  }))
}

/** Only a rollback of the cluster's metadata takes a partition from a topic. */
const REMOVED_LOG: LogContinuation = { kind: 'cut', kept: 0n, isExact: true, mayRepeatEpochs: true }

const markRemovedLogs = (topic: ComparedTopic, partitions = Number.POSITIVE_INFINITY): ComparedTopic => ({
  ...topic,
  extents: topic.extents.map((extent) => ({
    ...extent,
    verdicts: extent.verdicts.map((log, at) =>
      log.kind === 'unread' && (extent.logs[at]?.partition ?? 0) >= partitions ? REMOVED_LOG : log,
    ),
  })),
})

/** A new leader needs a moment until its high watermark is current. */
const SECOND_READ_DELAY_MS = 250

/**
 * Compares the topics that still have their earlier ids. Only a second read confirms that a log is too short. After a
 * loss, that read compares the records of all topics, because the same event may have hit the `others` too.
 */
const confirmSuspects = async (
  ports: LogPorts,
  ids: ReadonlyMap<string, string | null>,
  same: readonly EarlierTopic[],
  stored: EarlierLogs['stored'],
  signal: AbortSignal,
): Promise<Record<'suspects' | 'others', readonly ComparedTopic[]>> => {
  const first = await readComparedTopics(ports, same, stored, signal)
  const suspects = first.filter((topic) => hasShrunk(topic) || listUnread(topic).length > 0)
  if (suspects.length === 0) return { suspects, others: [] }

  await ports.clock.sleep(SECOND_READ_DELAY_MS, signal)
  const earlierReads = new Map(suspects.map((topic) => [topic.name, topic]))
  const isWide = stored !== undefined && suspects.some(hasShrunk)
  const rest = first.filter(({ name }) => !earlierReads.has(name))
  const again = isWide ? [...suspects, ...rest] : suspects
  const second = (await readComparedTopics(ports, again, isWide ? { ...stored, due: 'all' } : stored, signal)).map(
    (topic) => {
      // The second read may have had no time for a fetch that the first one has made.
      const earlier = earlierReads.get(topic.name)
      return earlier !== undefined && hasOtherRecords(earlier) && !hasOtherRecords(topic) ? earlier : topic
    },
  )
  const isSuspect = (topic: ComparedTopic) => earlierReads.has(topic.name) || hasOtherRecords(topic)

  // Leaders answer by the topic's name, and the topic may have been deleted or recreated meanwhile.
  const names = second.filter(isSuspect).map(({ name }) => name)
  const { topics, missing } = await ports.backup.topics(names, signal)
  const replaced = new Set([
    ...topics.flatMap(({ name, id }) => (id === ids.get(name) ? [] : name)),
    ...missing.flatMap(({ topic, error }) => (error === 'UNKNOWN_TOPIC_OR_PARTITION' ? topic : [])),
  ])
  const counts = new Map(topics.map(({ name, partitions }) => [name, partitions.length]))
  return {
    suspects: second
      .filter((topic) => isSuspect(topic) && !replaced.has(topic.name))
      .map((topic) => markRemovedLogs(topic, counts.get(topic.name))),
    others: isWide ? second.filter((topic) => !isSuspect(topic)) : rest,
  }
}

const hasUnknownSize = (log: LogContinuation): boolean => log.kind === 'differs' || (log.kind === 'cut' && !log.isExact)

/**
 * Compaction and transactions leave offsets without records. So offsets count only if the backup shows no records, or
 * could not read all of a log.
 */
const weighTopic = (topic: ComparedTopic, stored: readonly StoredPartition[]): ShrunkenTopic => {
  const { name, id, extents } = topic
  const storedLogs = new Map(stored.filter((log) => !hasUnreadOffsets(log)).map((log) => [log.partition, log]))
  const weights = extents.map((extent) => {
    const { logs, start, end, verdicts } = extent
    const partition = logs.length === 1 ? logs[0]?.partition : undefined
    const log = storedLogs.get(partition ?? -1)
    const firstCut = Math.min(end, Math.max(start, sumKeptEnds(extent)))
    const firstLost = Math.min(firstCut, ...verdicts.flatMap((one) => (one.kind === 'differs' ? Number(one.at) : [])))
    const countBefore = (to: number) => (log === undefined ? to - start : countRecordsBetween(log, start, to))
    const had = countBefore(end)
    return {
      partition,
      lost: end - firstLost,
      had,
      gone: had - countBefore(firstCut),
      atLeast: had - countBefore(firstLost),
    }
  })
  const sum = (key: 'lost' | 'had' | 'gone' | 'atLeast') => sumBy(weights, (weight) => weight[key])
  if (sum('had') === 0 && stored.length > 0) return weighTopic(topic, [])
  const shrunken = weights
    .flatMap(({ partition, lost }) => (partition === undefined || lost === 0 ? [] : { partition, lost }))
    .sort((one, other) => other.lost - one.lost)
  return {
    name,
    id,
    lost: sum('lost'),
    partitions: shrunken.map(({ partition }) => partition),
    ...(shrunken.length > 0 && { lostOffsets: shrunken.map(({ lost }) => lost) }),
    isEmptied: extents.every((extent) => sumKeptEnds(extent) === 0),
    records: { had: sum('had'), gone: sum('gone') },
    ...(listVerdicts(topic).some(hasUnknownSize) ? { atLeast: sum('atLeast') } : { isExact: true }),
    ...(hasOtherRecords(topic) && { differs: true }),
  }
}

/**
 * Lists the other topics that the event of this loss may have hit. If it may have been a rollback, an end offset and
 * an epoch prove nothing, so every log counts whose last batch kdr has not seen.
 */
const listSuspectedTopics = (shrunken: readonly ComparedTopic[], all: readonly ComparedTopic[]): readonly string[] => {
  const mayBeRollback = shrunken
    .flatMap(listVerdicts)
    .some((log) => log.kind === 'differs' || (log.kind === 'cut' && log.mayRepeatEpochs))
  const isUnconfirmed = (log: LogContinuation) =>
    log.kind === 'unread' || (log.kind === 'continues' && !log.isConfirmed)
  return all.flatMap((topic) =>
    listUnread(topic).length > 0 || (mayBeRollback && listVerdicts(topic).some(isUnconfirmed)) ? topic.name : [],
  )
}

/** The manifests of a longer chain take too much memory. */
const MAX_OPENED_ARCHIVES = 5000
/** A diagnosis has no time to open a longer chain. */
const MAX_QUICKLY_OPENED_ARCHIVES = 200
const OPENED_END_ARCHIVES = 4

/** Opens the manifests of a chain, or those of its last archives if it is long. Throws like `openBackupChain`. */
export const openChainEnd = async (store: BackupStoreReader, name: string, signal: AbortSignal) => {
  const listing = await scanBackupStore(store, signal)
  const last = listing.backups.find((one) => one.name === name)
  const chain = last === undefined ? [] : listChain(last, linkBackups(listing))
  const limit = getCatalogCache(store).isQuick ? MAX_QUICKLY_OPENED_ARCHIVES : MAX_OPENED_ARCHIVES
  if (countArchives(chain) <= limit) return openBackupChain(store, name, null, signal)
  // The archives must follow each other, so a fold can only be the first of them.
  const first = Math.max(
    chain.length - OPENED_END_ARCHIVES,
    chain.findLastIndex(({ folded }) => folded !== undefined),
  )
  return Promise.all(chain.slice(first).map((one) => openArchive(store, one.name, null, signal)))
}

/** Like `openChainEnd`. A damaged chain has no manifests, so it shows neither counts nor returned records. */
export const openChainUnlessDamaged = (
  store: BackupStoreReader,
  { name }: Pick<BackupManifest, 'name'>,
  signal: AbortSignal,
) => openChainEnd(store, name, signal).catch((error: unknown) => (isFileError(error) ? [] : Promise.reject(error)))

/** Measures what the `present` topics have lost under their old ids. Throws the errors of Kafka and the store. */
export const measureTruncation = async (
  ports: LogPorts,
  present: ClusterIds['topics'],
  { backup, topics: earlier, filled = earlier.length, isRestored, stored }: EarlierLogs,
  signal: AbortSignal,
) => {
  const ids = new Map(present.map(({ name, id }) => [name, id]))
  // An upgrade gives old topics their first ids.
  const isSame = ({ name, id }: EarlierTopic) => ids.has(name) && (id === null || ids.get(name) === id)
  const { suspects, others } = await confirmSuspects(ports, ids, earlier.filter(isSame), stored, signal)
  const shrunken = suspects.filter(hasShrunk)
  const chain = shrunken.length === 0 ? [] : await openChainUnlessDamaged(ports.store, backup, signal)
  const counted = isRestored || lacksChainStart(chain) ? [] : shrunken.map(({ name }) => name)
  const storedLogs = Map.groupBy(listStoredPartitions(chain, counted), ({ topic }) => topic)
  const topics = shrunken.map((topic) => weighTopic(topic, storedLogs.get(topic.name) ?? []))

  // A rollback also removes the topics that are younger than its snapshot. Alone, a deleted topic is no loss.
  const gone = earlier.filter((topic) => !isSame(topic)).map(({ name }) => name)
  const suspected = unique([...gone, ...listSuspectedTopics(shrunken, [...suspects, ...others])])
  const hasSuspected = topics.length > 0 && suspected.length > 0
  return {
    truncation: {
      backup: getOriginal(backup).name,
      filled,
      topics,
      ...(hasSuspected && { suspected: [...suspected] }),
    },
    chain,
    unread: suspects.flatMap(listUnread),
  }
}
