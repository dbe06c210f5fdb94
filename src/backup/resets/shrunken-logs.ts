// Asks the leaders which topics have kept their ids, but no longer reach as far as a backup or a restore did. Retention
// moves only the start of a log, and compaction neither end, so a lower end always means that records are gone.
import { groupBy, inChunks, sumBy } from '../../collections.ts'
import type { Known } from '../../model/known.ts'
import { formatPartition, type PartitionTable } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { type CreateBackupPorts, PARTITIONS_PER_EPOCH_REQUEST } from '../create/options.ts'
import { type ArchiveManifest, type BackupManifest, isPostponedGap, type PartitionBackup } from '../format/manifest.ts'
import { openBackupChain } from '../read/chain.ts'
import { getOriginal } from '../read/links.ts'
import { listStoredPartitions, type StoredPartition } from '../restore/stored-partitions.ts'
import { countRecordsBetween } from './count-records.ts'
import type { RestoreNote, ShrunkenTopic } from './notes.ts'
import { PARTITIONS_PER_TOPIC } from './records.ts'
import { type ClusterIds, isFileError, isUserTopic } from './states.ts'

export type LeaderPorts = Pick<CreateBackupPorts, 'kafka' | 'backup' | 'clock'>

/** The offsets that one log had. Of a restored topic, kdr knows only the sum, so one extent has all its logs. */
interface EarlierExtent {
  /** `epoch` is the leader epoch of that time, or -1 if it is not known. */
  readonly logs: readonly (TopicPartition & { readonly epoch: number })[]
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
  /** Set if a restore has written these logs. Their offsets may then differ from those of the backup. */
  readonly isRestored?: true
}

const isPostponed = ({ gaps }: PartitionBackup): boolean => gaps.some(isPostponedGap)

/** Of a log that did not answer, a backup knows only the earlier end. */
const getLogStart = (row: PartitionBackup): number => (isPostponed(row) ? 0 : Number(row.logStart))

/**
 * Lists the topics of the users that had records at the time of this backup. A caller that also compares the last
 * complete backup needs only the `answered` logs.
 */
export const listBackedUpTopics = (
  { partitions }: ArchiveManifest,
  logs: 'all' | 'answered',
): readonly EarlierTopic[] => {
  const isCompared = (row: PartitionBackup) => logs === 'all' || !isPostponed(row)
  const filled = partitions.filter((row) => Number(row.end) > getLogStart(row))
  return Array.from(
    groupBy(filled, ({ topic }) => topic),
    ([name, rows]) => ({
      name,
      id: rows[0]?.topicId ?? null,
      extents: rows.filter(isCompared).map((row) => ({
        // A gap in a read may mean that the leader changed meanwhile. The epoch then says nothing about the end.
        logs: [{ topic: name, partition: row.partition, epoch: row.gaps.every(isPostponedGap) ? row.leaderEpoch : -1 }],
        start: getLogStart(row),
        end: Number(row.end),
      })),
    }),
  ).filter(({ name }) => isUserTopic(name))
}

export const listLoadedTopics = ({ topics }: RestoreNote, table: PartitionTable): readonly EarlierTopic[] => {
  const all = Array.from(table.rows(), ({ topic, partition }) => ({ topic, partition, epoch: -1 }))
  const logs = groupBy(all, ({ topic }) => topic)
  return topics.flatMap(({ name, id, end = 0 }) =>
    end === 0 ? [] : { name, id, extents: [{ logs: logs.get(name) ?? [], start: 0, end }] },
  )
}

/**
 * Reads up to which offset each log can still have its earlier records. That is the end of the earlier leader epoch,
 * which stays when clients write past the old end (KIP-101). Without that answer, it is the high watermark.
 */
const readKeptEnds = async ({ kafka }: LeaderPorts, logs: EarlierExtent['logs'], signal: AbortSignal) => {
  const ends = new Map<TopicPartition | undefined, Known<bigint>>()
  const withEpoch = logs.filter(({ epoch }) => epoch >= 0)
  for (const chunk of inChunks(withEpoch, PARTITIONS_PER_EPOCH_REQUEST))
    for (const [at, { endOffset }] of (await kafka.endOfEpoch(chunk, signal)).entries()) ends.set(chunk[at], endOffset)

  const unanswered = logs.filter((log) => ends.get(log)?.known !== true)
  for (const chunk of inChunks(unanswered, PARTITIONS_PER_EPOCH_REQUEST))
    for (const [at, { offset }] of (await kafka.offsets({ kind: 'high-watermark' }, chunk, signal)).entries())
      ends.set(chunk[at], offset)
  return ends
}

/** A topic as the leaders have it now. Of each extent, only the offsets before `kept` are left. */
interface ComparedTopic extends EarlierTopic {
  readonly extents: readonly (EarlierExtent & { readonly kept: number })[]
  readonly unread: readonly string[]
}

const hasShrunk = ({ extents }: ComparedTopic): boolean => extents.some(({ kept, end }) => kept < end)

/** Returns the topics that have shrunk, or that have a log whose end kdr could not read. */
const listSuspects = async (ports: LeaderPorts, topics: readonly EarlierTopic[], signal: AbortSignal) => {
  const allLogs = topics.flatMap(({ extents }) => extents.flatMap(({ logs }) => logs))
  const ends = await readKeptEnds(ports, allLogs, signal)
  const compared = topics.map((topic): ComparedTopic => {
    const unread: string[] = []
    const getEnd = (log: TopicPartition): number => {
      const end = ends.get(log)
      if (end?.known) return Number(end.value)
      unread.push(`the log end offset of ${formatPartition(log)} could not be read: ${end?.why ?? 'no answer'}`)
      return Number.POSITIVE_INFINITY
    }
    const extents = topic.extents.map((extent) => ({ ...extent, kept: sumBy(extent.logs, getEnd) }))
    return { ...topic, extents, unread }
  })
  return compared.filter((topic) => hasShrunk(topic) || topic.unread.length > 0)
}

/** A new leader needs a moment until its high watermark is current. */
const SECOND_READ_DELAY_MS = 250

/** Compares the topics that still have their earlier ids. Only a second read confirms a loss. */
const confirmSuspects = async (
  ports: LeaderPorts,
  present: ClusterIds['topics'],
  earlier: readonly EarlierTopic[],
  signal: AbortSignal,
): Promise<readonly ComparedTopic[]> => {
  const ids = new Map(present.map(({ name, id }) => [name, id]))
  // An upgrade gives old topics their first ids.
  const same = earlier.filter(({ name, id }) => ids.has(name) && (id === null || ids.get(name) === id))
  const suspects = await listSuspects(ports, same, signal)
  if (suspects.length === 0) return []

  await ports.clock.sleep(SECOND_READ_DELAY_MS, signal)
  const second = await listSuspects(ports, suspects, signal)
  // Leaders answer by the topic's name, and the topic may have been deleted or recreated meanwhile.
  const names = suspects.map(({ name }) => name)
  const { topics, missing } = await ports.backup.topics(names, signal)
  const replaced = new Set([
    ...topics.flatMap(({ name, id }) => (id === ids.get(name) ? [] : name)),
    ...missing.flatMap(({ topic, error }) => (error === 'UNKNOWN_TOPIC_OR_PARTITION' ? topic : [])),
  ])
  return second.filter(({ name }) => !replaced.has(name))
}

/** Compaction and transactions leave offsets without records, so offsets count only if the backup shows no records. */
const weighTopic = ({ name, id, extents }: ComparedTopic, stored: readonly StoredPartition[]): ShrunkenTopic => {
  const storedLogs = new Map(stored.map((log) => [log.partition, log]))
  const weights = extents.map(({ logs, start, end, kept }) => {
    const partition = logs.length === 1 ? logs[0]?.partition : undefined
    const log = storedLogs.get(partition ?? -1)
    const firstLost = Math.min(end, Math.max(start, kept))
    const countBefore = (to: number) => (log === undefined ? to - start : countRecordsBetween(log, start, to))
    const had = countBefore(end)
    return { partition, lost: end - firstLost, had, gone: had - countBefore(firstLost) }
  })
  const sum = (key: 'lost' | 'had' | 'gone') => sumBy(weights, (weight) => weight[key])
  if (sum('had') === 0 && stored.length > 0) return weighTopic({ name, id, extents, unread: [] }, [])
  return {
    name,
    id,
    lost: sum('lost'),
    partitions: weights
      .filter(({ lost }) => lost > 0)
      .sort((one, other) => other.lost - one.lost)
      .flatMap(({ partition }) => partition ?? [])
      .slice(0, PARTITIONS_PER_TOPIC),
    isEmptied: extents.every(({ kept }) => kept === 0),
    records: { had: sum('had'), gone: sum('gone') },
  }
}

/** Opens the manifests of a chain. A damaged chain has none, so it shows neither counts nor returned records. */
export const openChainUnlessDamaged = (store: BackupStoreReader, { name }: BackupManifest, signal: AbortSignal) =>
  openBackupChain(store, name, null, signal).catch((error: unknown) =>
    isFileError(error) ? [] : Promise.reject(error),
  )

/** Measures what the `present` topics have lost under their old ids. Throws the errors of Kafka and the store. */
export const measureTruncation = async (
  ports: LeaderPorts & { readonly store: BackupStoreReader },
  present: ClusterIds['topics'],
  { backup, topics: earlier, isRestored }: EarlierLogs,
  signal: AbortSignal,
) => {
  const suspects = await confirmSuspects(ports, present, earlier, signal)
  const shrunken = suspects.filter(hasShrunk)
  const chain = shrunken.length === 0 ? [] : await openChainUnlessDamaged(ports.store, backup, signal)
  const counted = isRestored ? [] : shrunken.map(({ name }) => name)
  const stored = groupBy(listStoredPartitions(chain, counted), ({ topic }) => topic)
  const topics = shrunken.map((topic) => weighTopic(topic, stored.get(topic.name) ?? []))
  return {
    truncation: { backup: getOriginal(backup).name, filled: earlier.length, topics },
    chain,
    unread: suspects.flatMap(({ unread }) => unread),
  }
}
