// The pause of kdr protect after a reset or a new cluster id. The note of a finished restore ends it, and so does a
// reset that is accepted. A reset that is no longer open ends it too, unless the logs were emptied.
//
// Without such a note, the cluster must have the records and groups of its last backup again. That covers restores by
// an older kdr, from a copy of the store, or of one topic after another.
import { advise, type Message } from '../../model/advice.ts'
import type { Clock } from '../../ports/clock.ts'
import { type Instant, minutes, parseInstant, plural } from '../../units.ts'
import type { BackupPlan } from '../create/backup-plan.ts'
import { findLoadingTopics } from '../create/loading-topics.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { type ClusterExtent, isRestoredTopic, toClusterIds } from '../history/cluster-extents.ts'
import { isUserTopic, sharesTopic } from '../history/cluster-states.ts'
import { isResetAccepted } from '../history/noted-losses.ts'
import { type RestoreNote, selectRestoreNotes } from '../history/notes.ts'
import { getOriginal } from '../read/links.ts'
import {
  type BackedUpLog,
  checkReturnedRecords,
  type LogReader,
  listBackedUpLogs,
  mayBeBack,
} from '../resets/returned-records.ts'
import type { RestoreArchive } from '../restore/options.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import type { OpenedTopics } from './opened-topics.ts'

/**
 * How long kdr stays paused after a restore without a note has loaded the records, waiting for the consumer groups to
 * reappear. A restore sets their offsets last, and may leave some groups out.
 */
const RESTORED_GROUPS_TIMEOUT_MS = minutes(10)

/**
 * Says that a cluster with records has got a new id, or that all its topics have. Returns null otherwise. The only topic
 * with records may simply be recreated, so its new id counts only if kdr has not `watched` the cluster all along.
 */
export const describeNewIds = (before: ClusterExtent, now: ClusterExtent, watched: boolean): string | null => {
  const filled = [...before.topics.values()].filter(({ end }) => end !== 0).length
  if (filled === 0) return null
  if (before.clusterId !== now.clusterId) return `the cluster has the id ${now.clusterId}, not ${before.clusterId}`
  if (filled === 1 && watched && now.topics.size > 0) return null
  return sharesTopic(toClusterIds(before), toClusterIds(now)) ? null : 'no topic has kept its old id'
}

/** What the store says about the loss. */
interface StoreFindings {
  /** The notes of all clusters. */
  readonly notes: readonly ResetNote[]
  /** Whether the last comparison with the store was complete, and has found no open reset. */
  readonly showsNoReset: boolean
}

/** Why the pause goes on. */
interface PauseReason {
  readonly lacking: string
  readonly isLoading: boolean
  readonly opened: OpenedTopics | null
}

export class LossPause {
  /** The last backup before the loss. */
  readonly backup: BackupManifest
  readonly #loss: string
  readonly #before: ClusterExtent
  /** The logs with records that a restore of that backup brings back, and their topics. */
  readonly #logs: readonly BackedUpLog[]
  readonly #filled: ReadonlySet<string>
  readonly #groups: readonly string[]
  /** The ids of the topics that kdr has seen a restore load. */
  readonly #seenLoading = new Set<string | null | undefined>()
  /** Since when all topics have their records again, or null if they do not. */
  #loadedAt: Instant | null = null
  /** Stays set when clients write to the emptied logs. A recovery that has counted this loss may restore next. */
  #wasEmptied = false

  constructor(backup: BackupManifest, chain: readonly RestoreArchive[], before: ClusterExtent, loss: string) {
    this.backup = backup
    this.#loss = loss
    this.#before = before
    const manifest = chain.at(-1)?.manifest
    this.#logs = listBackedUpLogs(chain, manifest?.topics.filter(isRestoredTopic) ?? [])
    this.#filled = new Set(this.#logs.map(({ topic }) => topic))
    this.#groups = manifest?.consumer_groups ?? []
  }

  /** Whether the note is about a restore after this loss, and the cluster has not lost most of its topics again. */
  #matches({ at, formerClusterId, clusterId, topics }: RestoreNote, cluster: ClusterExtent): boolean {
    const before = this.#before
    const isOwnData = formerClusterId === before.clusterId || topics.some(({ name }) => before.topics.has(name))
    // Topics keep their ids if only the brokers' disks are lost. Then only the time tells this restore from an old one.
    const hasNewIds =
      clusterId !== before.clusterId ||
      topics.every(({ name, id }) => id !== null && id !== before.topics.get(name)?.id)
    // As everywhere, the loss of a few topics is no reset.
    const filled = topics.filter(({ end = 0 }) => end > 0)
    const lost = filled.filter(({ name, id, end = 0 }) => {
      const topic = cluster.topics.get(name)
      return topic?.id !== id || (topic.end ?? -1) < end
    })
    const isIntact = lost.length <= filled.length / 2
    return isOwnData && isIntact && (hasNewIds || at > parseInstant(this.backup.date))
  }

  /** Whether most topics with records have their old ids, but less than half of their old length. */
  #isEmptied({ topics }: ClusterExtent): boolean {
    const filled = [...this.#before.topics].filter(([name, { end }]) => isUserTopic(name) && end !== 0)
    const emptied = filled.filter(([name, { id, end }]) => {
      const topic = topics.get(name)
      return topic?.id === id && topic.end !== null && topic.end < (end ?? 0) / 2
    })
    return emptied.length > filled.length / 2
  }

  /** Lists those of the `awaited` topics that lack records. Records that have expired since do not prolong the pause. */
  async #listShortTopics(
    kafka: LogReader,
    { metadata }: BackupPlan,
    isAwaited: (topic: string) => boolean,
    signal: AbortSignal,
  ) {
    const present = new Map(
      metadata.topics.map(({ name, id, partitions, configs }) => [
        name,
        { id, partitions, isCompacted: configs?.['cleanup.policy']?.includes('compact') === true },
      ]),
    )
    // The records of an excluded topic are not backed up, so they cannot spoil the next backup.
    const excluded = new Set(metadata.excludedTopics?.map(({ name }) => name))
    const logs = this.#logs.filter(({ topic }) => isAwaited(topic) && !excluded.has(topic))
    const returned = await checkReturnedRecords(kafka, present, logs, signal)
    return [...returned].flatMap(([topic, own]) => (own.every(mayBeBack) ? [] : topic))
  }

  /** Returns why the pause goes on, or null if it is over. Throws Kafka's errors. */
  async judge(
    { kafka, clock }: { readonly kafka: LogReader; readonly clock: Clock },
    plan: BackupPlan,
    cluster: ClusterExtent,
    { notes, showsNoReset }: StoreFindings,
    signal: AbortSignal,
  ): Promise<PauseReason | null> {
    if (isResetAccepted(notes, cluster.clusterId, this.backup)) return null
    const getId = (topic: string) => cluster.topics.get(topic)?.id
    const loading = findLoadingTopics(plan.metadata.topics)
    for (const topic of loading) if (getId(topic)) this.#seenLoading.add(getId(topic))

    const note = selectRestoreNotes(notes, toClusterIds(cluster)).find((each) => this.#matches(each, cluster))
    this.#wasEmptied ||= this.#isEmptied(cluster)
    const awaitsRestore = note !== undefined || loading.size > 0 || this.#wasEmptied
    if (showsNoReset && !awaitsRestore && cluster.clusterId === this.#before.clusterId) return null

    const pending = note && new Set(note.restore.pending)
    const isPending = (topic: string) => pending?.has(topic) ?? true
    const short = await this.#listShortTopics(kafka, plan, isPending, signal)
    const unfinished = [...loading].find((topic) => this.#filled.has(topic) && isPending(topic))
    const now = clock.now()
    this.#loadedAt = short.length === 0 && unfinished === undefined ? (this.#loadedAt ?? now) : null

    const findLack = (): string | null => {
      if (unfinished !== undefined) return `the restore of ${unfinished} is not finished`
      if (this.#loadedAt === null) return `records are missing in ${plural(short.length, 'topic')}, such as ${short[0]}`
      if (pending?.size === 0 || Math.abs(now - this.#loadedAt) > RESTORED_GROUPS_TIMEOUT_MS) return null
      const present = new Set(plan.groups.map(({ group }) => group))
      const group = this.#groups.find((one) => !present.has(one))
      return group === undefined ? null : `group ${group} is missing`
    }
    const lacking = findLack()
    if (lacking === null) return null

    // A topic whose load has ended is open even if it ends early, as it does with new offsets or --to-time.
    const closed = new Set([...short.filter((topic) => !this.#seenLoading.has(getId(topic))), ...loading])
    const topics = plan.topics.filter((topic) => cluster.topics.has(topic) && !closed.has(topic))
    const hasOldTopic = topics.some((topic) => this.#filled.has(topic))
    const opened = hasOldTopic ? { after: getOriginal(this.backup).name, topics, cluster } : null
    return { lacking, isLoading: unfinished !== undefined, opened }
  }

  describe({ lacking, isLoading }: PauseReason, resumeCommand: Message): Message {
    const wayOut = isLoading
      ? advise`To protect the cluster as it is now: ${resumeCommand}`
      : advise`A restore by kdr 0.5.0 or older may not end the pause. If your restore has finished, or to protect the
          cluster as it is now, run ${resumeCommand}`
    return advise`paused, so that ${this.backup.name} stays the latest backup: ${this.#loss}.
      kdr continues after a restore of all topics (${lacking}). ${wayOut}`
  }
}
