// Searches the earlier states of a cluster, which are its backups or its saved surveys, for the last one before a
// reset. Schedules keep saving states afterwards, so the newest state proves nothing. The search reads only a few
// states, and needs no decryption key.

import { hasCode } from '../../errors.ts'
import { isInfrastructureTopic } from '../../model/contents.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import { iterateSavedPartitions, type SavedSurvey } from '../../model/saved-survey.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import { readManifestPair } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import { readSavedSurvey, type SavedSurveyFile } from '../store/saved-surveys.ts'
import { isRestoredTopic } from './cluster-extents.ts'
import { findLastPassing } from './search.ts'

/** The ids by which kdr recognises a cluster. An id is null if Kafka does not tell it. */
export interface ClusterIds {
  readonly clusterId: string | null
  readonly topics: readonly { readonly name: string; readonly id: string | null }[]
}

export interface EarlierState extends ClusterIds {
  readonly kind: 'backup' | 'survey'
  readonly name: string
  readonly takenAt: Instant
  /** Whether a record had ever been written to a topic of the users. */
  readonly hasRecords: boolean
  /** The brokers' advertised addresses. Only backups have them. */
  readonly endpoints: readonly string[]
}

export interface StateFile {
  readonly takenAt: Instant
  /** Returns null if the file turns out to belong to another cluster. */
  read(): Promise<EarlierState | null>
}

/** Whether an application has created this topic, and not Kafka, kdr, a registry, an operator or MirrorMaker. */
export const isUserTopic = (name: string): boolean => !isInfrastructureTopic(name) && isRestoredTopic(name)

export const listUserTopics = ({ topics }: Pick<ClusterIds, 'topics'>): readonly string[] =>
  topics.map(({ name }) => name).filter(isUserTopic)

const toSurveyState = (name: string, survey: SavedSurvey): EarlierState => ({
  kind: 'survey',
  name,
  takenAt: survey.takenAt,
  clusterId: survey.clusterId,
  topics: survey.topics.filter((topic) => !isProbeTopic(topic.name)),
  // A partition that was not read may have had records.
  hasRecords: Array.from(iterateSavedPartitions(survey)).some(
    ({ topic, highWatermark }) => highWatermark !== 0n && isUserTopic(topic.name),
  ),
  endpoints: [],
})

export const readBackupState = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<EarlierState> => {
  const { manifest } = await readManifestPair(store, name, signal)
  const ids = new Map(manifest.partitions.map(({ topic, topicId }) => [topic, topicId]))
  // Of the topics that --topic has left out, a backup has only the names. They may have had records.
  const leftOut = listTopicsLeftOutOfBackup(manifest).filter(isUserTopic)
  return {
    kind: 'backup',
    name,
    takenAt: parseInstant(manifest.backup_date),
    clusterId: manifest.cluster_id,
    topics: [...ids.keys(), ...leftOut].flatMap((topic) =>
      isProbeTopic(topic) ? [] : { name: topic, id: ids.get(topic) ?? null },
    ),
    hasRecords: leftOut.length > 0 || manifest.partitions.some(({ topic, end }) => end !== '0' && isUserTopic(topic)),
    endpoints: manifest.kafka_brokers.split(','),
  }
}

/** Selects the backups that show a cluster's topics. Chains of single topics count only until it has a whole chain. */
export const selectStateBackups = (backups: readonly BackupManifest[]): readonly BackupManifest[] => {
  const withWholeChain = new Set<string | null>()
  return backups.filter((backup) => {
    if (backup.topics === 0 || isSavedCopy(backup)) return false
    if (getGeneration(backup) === 0) return !withWholeChain.has(backup.cluster_id)
    withWholeChain.add(backup.cluster_id)
    return true
  })
}

export const toBackupFiles = (
  store: BackupStoreReader,
  backups: readonly BackupManifest[],
  signal: AbortSignal,
): readonly StateFile[] =>
  selectStateBackups(backups).map(({ date, name }) => ({
    takenAt: parseInstant(date),
    read: () => readBackupState(store, name, signal),
  }))

export const toSurveyFile = (
  store: BackupStoreReader,
  { name, takenAt }: SavedSurveyFile,
  isOwn: (survey: SavedSurvey) => boolean,
  signal: AbortSignal,
): StateFile => ({
  takenAt,
  read: async () => {
    const survey = await readSavedSurvey(store, name, signal)
    return isOwn(survey) ? toSurveyState(name, survey) : null
  },
})

const isSameId = (one: string | null, other: string | null): boolean => one === null || other === null || one === other

/**
 * Whether a topic has survived from one state to the other, which proves that the cluster has kept its metadata. An id
 * that kdr has not kept proves nothing. Names stand in only for a state without any id, as on an old Kafka.
 */
export const sharesTopic = (one: ClusterIds, other: ClusterIds): boolean => {
  const ids = new Map(other.topics.map(({ name, id }) => [name, id]))
  const hasIds = [one, other].every(({ topics }) => topics.some(({ id }) => id !== null))
  return (
    isSameId(one.clusterId, other.clusterId) &&
    one.topics.some(({ name, id }) => (hasIds ? id !== null && ids.get(name) === id : ids.has(name)))
  )
}

/** Whether the error is about one file, so that the other files of the store may still be read. */
export const isFileError = (error: unknown): boolean =>
  hasCode(error, 'archive-corrupt', 'bad-survey', 'format-unknown', 'object-archived') ||
  hasCode(error, 'no-such-backup', 'no-such-survey', 'no-such-object', 'chain-broken')

export const skipDamagedFile = (error: unknown): null => {
  if (isFileError(error)) return null
  throw error
}

/** Returns null for a damaged backup, and for one that kdr cannot decrypt: an older chain may have another key. */
export const skipUnreadable = (error: unknown): null => (hasCode(error, 'wrong-key') ? null : skipDamagedFile(error))

/** A cluster may be deployed several times before it is restored. kdr looks back over this many resets. */
const MAX_RESETS = 10
/** In place of a damaged file, kdr tries this many of the files before it. */
const MAX_STAND_INS = 3

export interface StateSearch {
  /** The last state before a reset, or null if there was none. */
  readonly before: EarlierState | null
  /** The states that kdr has read. */
  readonly seen: readonly EarlierState[]
  /** The error of a file that kdr could not read, if there was one. */
  readonly damage?: unknown
}

/**
 * Searches `files`, which has the oldest first. If the cluster already had its present topics, with records, at the
 * time `confirmedAt`, earlier resets do not count. Throws the store's errors.
 */
export const findStateBeforeReset = async (
  files: readonly StateFile[],
  present: ClusterIds,
  confirmedAt: Instant,
): Promise<StateSearch> => {
  const states = new Map<number, EarlierState | null>()
  let damage: unknown
  const noteDamage = (error: unknown): null => {
    if (!isFileError(error)) throw error
    damage ??= error
    return null
  }
  const read = async (from: number): Promise<EarlierState | null> => {
    for (let at = from; at >= Math.max(0, from - MAX_STAND_INS); at -= 1) {
      if (!states.has(at)) states.set(at, (await files[at]?.read().catch(noteDamage)) ?? null)
      const state = states.get(at)
      if (state) return state
    }
    return null
  }
  const finish = (before: EarlierState | null): StateSearch => ({
    before,
    seen: [...states.values()].filter((state) => state !== null),
    damage,
  })

  // On most days, this one read settles it.
  const oldIndex = Math.max(
    0,
    files.findLastIndex(({ takenAt }) => takenAt <= confirmedAt),
  )
  const old = await read(oldIndex)
  if (old !== null && sharesTopic(old, present) && (oldIndex === 0 || old.hasRecords)) return finish(null)

  let [later, count, newest] = [present, files.length, null as EarlierState | null]
  for (let resets = 0; resets < MAX_RESETS; resets += 1) {
    const index = await findLastPassing(count, async (at) => {
      const state = await read(at)
      return state !== null && state.topics.length > 0 && !sharesTopic(state, later)
    })
    const state = await read(index)
    if (state === null) break
    // Topics that are replaced one after another, such as one for each day, are no reset.
    const next = index + 1 < count ? await read(index + 1) : null
    if (next !== null && next !== state && sharesTopic(state, next)) break
    // The caller sees by the state before this one whether two clusters take turns under one name.
    await read(index - 1)
    if (state.hasRecords) return finish(state)
    if (listUserTopics(state).length > 0) newest ??= state
    later = state
    count = index
  }
  return finish(newest)
}
