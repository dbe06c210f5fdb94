// Finds how far the newest backup or saved survey reaches in each partition, so that kdr can compare that with the logs
// on the brokers' disks. No record is read, so no key is needed.

import { unique } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { iterateSavedPartitions, type SavedSurvey } from '../../model/saved-survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { type ArchiveManifest, isGapBackupFault } from '../format/manifest.ts'
import { isLoadNote } from '../history/notes.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { getGeneration, isSavedCopy, orderBackups } from '../read/chain-ids.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import { readAllNotes } from '../store/reset-notes.ts'
import { canBelongToCluster, listSavedSurveys, readSavedSurvey } from '../store/saved-surveys.ts'

export interface BackedUpLog extends TopicPartition {
  readonly topicId: string | null
  /** The leader epoch at the end of the backup, or -1 if it is not known. */
  readonly leaderEpoch: number
  /** The partition's log start offset at the time of the backup or survey. */
  readonly start: number
  readonly end: number
  /** A record with a later timestamp is not in the backup. */
  readonly until: Instant
  /** The backup has the partition's records without a gap. This is never true of a survey, which has no records. */
  readonly isWhole: boolean
}

export interface BackedUpLogs {
  readonly name: string
  readonly clusterId: string | null
  readonly logs: readonly BackedUpLog[]
  /** The topics that restores have written since the backup, oldest first, with their new ids and offsets. */
  readonly restored?: readonly { readonly topic: string; readonly id: string; readonly logs: readonly BackedUpLog[] }[]
  /** Returns whether a backup of the whole cluster would have this topic. Kafka's own topics are left out. */
  readonly needsTopic: (topic: string) => boolean
}

export const toBackedUpLogs = (manifest: ArchiveManifest): BackedUpLogs => {
  const finishedAt = parseInstant(manifest.finished_at ?? manifest.backup_date)
  return {
    name: manifest.name,
    clusterId: manifest.cluster_id,
    logs: manifest.partitions.map(({ topic, partition, topicId, leaderEpoch, logStart, end, maxTimestamp, gaps }) => ({
      topic,
      partition,
      topicId,
      leaderEpoch,
      start: Number(logStart),
      end: Number(end),
      until: Math.max(finishedAt, maxTimestamp),
      isWhole: !gaps.some(isGapBackupFault),
    })),
    // A topic is needed if a backup that had left it out would count as partial.
    needsTopic: (topic) => listTopicsLeftOutOfBackup({ left_out: [{ topic, why: '' }] }).length > 0,
  }
}

/** Returns the logs of a backup, and those that the notes of later restores describe. Throws the store's errors. */
export const readLogsWithRestores = async (
  store: BackupStoreReader,
  manifest: ArchiveManifest,
  signal: AbortSignal,
): Promise<BackedUpLogs> => {
  const notes = await readAllNotes(store, signal).catch(onCode([], 'store-denied'))
  const backedUpAt = parseInstant(manifest.backup_date)
  const restored = notes
    .filter((note) => isLoadNote(note) && note.clusterId === manifest.cluster_id && note.at > backedUpAt)
    .toSorted((one, other) => one.at - other.at)
    .flatMap(({ topics, lacking, at }) =>
      topics.flatMap(({ name: topic, id, logs }) => {
        if (id === null || logs === undefined || lacking?.includes(topic)) return []
        const common = { topic, topicId: id, until: at, isWhole: false }
        const loaded = logs.map(([partition, start, end, leaderEpoch]) => ({
          ...common,
          partition,
          start,
          end,
          leaderEpoch,
        }))
        return { topic, id, logs: loaded }
      }),
    )
  return { ...toBackedUpLogs(manifest), restored }
}

/** Finds the logs in the newest backup of a cluster, or returns null if the store has no backup of it. */
export type NewestBackupFinder = (clusterId: string, signal: AbortSignal) => Promise<BackedUpLogs | null>

/**
 * A store may have thousands of backups with --topic. Once kdr has read this many backups, it goes on only with the
 * chains of the whole cluster, which have a generation (see chain-ids.ts).
 */
const MAX_PARTIAL_READS = 20

/**
 * Returns the offset ranges of the newest backup that has every topic, or else of the newest backup. A backup that was
 * made during the current recovery (`run`) is ignored: the brokers may by then have started on outdated disks, so it
 * would not show what they lack. Throws the store's errors.
 */
export const findNewestBackedUpLogs = async (
  store: BackupStoreReader,
  clusterId: string,
  run: { readonly began: Instant; readonly now: Instant },
  signal: AbortSignal,
): Promise<BackedUpLogs | null> => {
  const { backups } = await scanStoreFor(store, { around: [run.began] }, signal)

  // A saved copy, which `kdr recover topic` makes of one topic before it deletes it, is no regular backup.
  const own = orderBackups(backups.filter((one) => one.cluster_id === clusterId && one.topics > 0 && !isSavedCopy(one)))
  let newestPartial: ArchiveManifest | null = null
  // A backup that is dated in the future comes from a wrong clock, and not from this run, so it counts.
  const newestFirst = own.filter(({ at }) => at <= run.began || at > run.now).toReversed()
  for (const [index, { backup }] of newestFirst.entries()) {
    if (index >= MAX_PARTIAL_READS && getGeneration(backup) === 0) continue
    const manifests = await loadManifestPair(store, backup.name, signal).catch(onCode(null, 'archive-corrupt'))
    if (manifests === null) continue
    if (listTopicsLeftOutOfBackup(manifests.manifest).length === 0)
      return readLogsWithRestores(store, manifests.manifest, signal)
    newestPartial ??= manifests.manifest
  }
  return newestPartial && readLogsWithRestores(store, newestPartial, signal)
}

/**
 * Returns the high watermarks of the last complete survey before `began`, or null if there is none. Throws the store's
 * errors.
 */
export const findNewestSurveyedLogs = async (
  store: BackupStoreReader,
  { cluster, clusterId }: Readonly<Record<'cluster' | 'clusterId', string>>,
  began: Instant,
  signal: AbortSignal,
): Promise<BackedUpLogs | null> => {
  const all = await listSavedSurveys(store, signal)
  // A survey is `whole` if it has every partition of the cluster.
  const file = all.findLast((each) => each.whole && each.takenAt <= began && canBelongToCluster(each, cluster))
  if (file === undefined) return null

  const survey = await readSavedSurvey(store, file.name, signal)
  if (survey.clusterId !== clusterId) return null

  const logs = Array.from(iterateSavedPartitions(survey), ({ topic, partition, ...saved }) => ({
    topic: topic.name,
    partition,
    topicId: topic.id,
    leaderEpoch: saved.leaderEpoch ?? -1,
    start: Number(saved.logStart),
    end: Number(saved.highWatermark),
    until: survey.takenAt,
    isWhole: false,
  }))
  return { name: file.name, clusterId, logs, needsTopic: () => false }
}

const PARALLEL_SURVEY_READS = 4

/** Returns `last`, and the indexes 1, 2, 4, 8 and so on before it. */
const listWideningSteps = (last: number): readonly number[] => {
  const indexes: number[] = []
  for (let back = 0; back <= last; back = Math.max(1, 2 * back)) indexes.push(last - back)
  return indexes
}

/**
 * Reads a few surveys of the cluster: the newest, the last complete one, and ever older ones before each. A replica may
 * have left the ISR long before the outage, and the outage may have lasted for many surveys. `nextAt` is the time of the
 * survey that follows, or else `began`. Throws the store's errors.
 */
export const readSurveysBeforeOutage = async (
  store: BackupStoreReader,
  cluster: string,
  { began, now }: { readonly began: Instant; readonly now: Instant },
  signal: AbortSignal,
): Promise<readonly { readonly survey: SavedSurvey; readonly nextAt: Instant }[]> => {
  const all = await listSavedSurveys(store, signal)
  const files = all.filter((each) => each.takenAt <= now && canBelongToCluster(each, cluster))
  const chosen = unique([files.length - 1, files.findLastIndex(({ whole }) => whole)].flatMap(listWideningSteps))
  return mapConcurrently(chosen, PARALLEL_SURVEY_READS, async (at) => ({
    survey: await readSavedSurvey(store, files[at]?.name ?? '', signal),
    nextAt: files[at + 1]?.takenAt ?? began,
  }))
}
