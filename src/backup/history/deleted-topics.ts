// Finds the backed-up topics that were deleted or recreated since some time, for the diagnosis and for
// `kdr recover topic --deleted-since`. Schedules go on after a deletion, so the newest backup may lack such a topic.
import { compact, joinTruncatedBy, sumBy } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant, plural } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { readManifestPair } from '../read/read-archive.ts'
import { isStreamsInternalTopic } from '../read/topic-selection.ts'
import { type ResetNote, readAllNotes } from '../store/reset-notes.ts'
import { type ClusterIds, isUserTopic, listUserTopics, selectStateBackups, skipDamagedFile } from './cluster-states.ts'
import { createCopyCheck, listCopiedTopics } from './copied-topics.ts'
import { createEndFinder, isSameLife, listLives, type SeenLife } from './lives.ts'
import { findNotedBackup } from './noted-losses.ts'
import { findSettlement, isLoadNote } from './notes.ts'
import { listProvenIds } from './predecessors.ts'
import { cacheTopicStates, listTopicStates, type TopicIdentity, toTopicKey } from './topic-states.ts'

/** A life, as a backup has read it or a restore has written it. */
interface TopicSighting extends SeenLife {
  /** The backup with its records. */
  readonly backup: string
  /** The offsets between the starts and the ends of its logs. */
  readonly records: number
  /** The sum of its end offsets. */
  readonly end: number
}

export interface DeletedTopic extends TopicSighting {
  /** Whether the cluster has another topic of this name. */
  readonly isRecreated: boolean
  /** The topic was deleted between these two times. */
  readonly after: Instant
  readonly before: Instant
  /** The number of topics with records that the cluster had then. */
  readonly filled: number
  /** Why kdr brings the topic back only if the operator names it. */
  readonly leftOut: 'trial-copy' | 'streams' | null
  /** Whether the operator has given it up, or has restored the cluster without it. */
  readonly isSettled: boolean
  /** All lives of this name that have ended since the time of the search. */
  readonly lives: readonly TopicIdentity[]
}

interface DeletionSearch {
  /** All topics of the cluster. */
  readonly present: ClusterIds
  readonly since: Instant
  readonly now: Instant
  /** The store's backups and notes, if the caller has read them. */
  readonly backups?: readonly BackupManifest[]
  readonly notes?: readonly ResetNote[]
  /** Once this is true, kdr stops narrowing down the times. It may then miss a topic that lived only briefly. */
  readonly isLate?: () => boolean
}

/** Lists the topics that restores have written. Until the next backup, only their notes know their ids. */
const listLoadedSightings = (loads: readonly ResetNote[], backups: readonly BackupManifest[]) =>
  loads.flatMap((note) =>
    note.topics.flatMap(({ name, id, end = 0, logs, origin }): TopicSighting | [] => {
      const backup = findNotedBackup(backups, origin ? { ...note, source: origin.source } : note)?.name
      const records = logs === undefined ? end : sumBy(logs, ([, first, next]) => next - first)
      return backup === undefined ? [] : { name, id, backup, seenAt: note.at, records, end }
    }),
  )

/** Returns a test for whether a restore has since put the records of a topic into another one of its name. */
const createReturnCheck = (loads: readonly ResetNote[], sightings: ReadonlyMap<string, TopicSighting>) => {
  const loaded = Map.groupBy(
    loads.flatMap(({ at, topics }) => topics.map((topic) => ({ ...topic, at }))),
    ({ name }) => name,
  )
  return ({ name, id, seenAt }: TopicSighting): boolean =>
    (loaded.get(name) ?? []).some(({ id: loadedId, former, origin, at }) => {
      if (id !== null && loadedId === id) return false
      // A recovery has shown the operator all earlier topics of the name, and which of them it leaves out.
      if (origin?.recipe !== undefined && at > seenAt) return true
      // A restore of a later topic of this name lacks the records of the earlier one.
      const source = former && sightings.get(toTopicKey({ name, id: former.id }))
      return former?.id === id || (at > seenAt && (source?.seenAt ?? 0) <= seenAt)
    })
}

/**
 * Lists by name the topics that may have been deleted since that time, and that no restore has brought back. Of several
 * lives of one name, the largest counts. A life that was given up does not count once the cluster has a later one,
 * because no recovery joins the two. Throws the store's errors.
 */
export const findDeletedTopics = async (
  store: BackupStoreReader,
  search: DeletionSearch,
  signal: AbortSignal,
): Promise<readonly DeletedTopic[]> => {
  const { present, since, now, isLate } = search
  const { clusterId } = present
  const backups = search.backups ?? (await scanBackupStore(store, signal)).backups
  const allNotes = search.notes ?? (await readAllNotes(store, signal))
  // A predecessor that is only likely may never have been restored here, so its topics do not count as deleted.
  const clusterIds = [clusterId, ...listProvenIds({ backups, notes: allNotes }, clusterId)]
  const notes = allNotes.filter((note) => clusterIds.includes(note.clusterId))
  const own = backups.filter((one) => clusterIds.includes(one.cluster_id) && !isSavedCopy(one))
  const read = cacheTopicStates(({ name }) =>
    readManifestPair(store, name, signal).then(({ manifest }) => manifest, skipDamagedFile),
  )
  // The search begins with the last readable backup before that time, which shows what the cluster had then.
  let from = ''
  for (const earlier of selectStateBackups(own).toReversed()) {
    if (parseInstant(earlier.date) > since) continue
    from = earlier.date
    if (isLate?.() || (await read(earlier)) !== null) break
  }
  const recent = own.slice(own.findIndex(({ date }) => date >= from))
  const states = await Array.fromAsync(listTopicStates(recent, read, { isLate }))

  const loads = notes.filter(isLoadNote)
  const unsavedLoads = loads.filter(({ at }) => at > Math.min(since, states.at(-1)?.at ?? 0))
  const backedUp = listLives(states).map(
    ({ name, id, last, seenAt, records, end }): TopicSighting => ({
      name,
      id,
      backup: last.name,
      seenAt,
      records,
      end,
    }),
  )
  const all = [...listLoadedSightings(unsavedLoads, backups), ...backedUp].sort((a, b) => a.seenAt - b.seenAt)
  const sightings = new Map(all.map((one) => [toTopicKey(one), one]))

  const presentTopics = new Map(present.topics.map((topic) => [topic.name, topic]))
  const exists = ({ name, id }: TopicSighting) => isSameLife(presentTopics.get(name), id)
  const [isBack, isCopy] = [createReturnCheck(loads, sightings), createCopyCheck(listCopiedTopics(notes))]
  const explainOmission = (topic: TopicSighting): DeletedTopic['leftOut'] => {
    if (isStreamsInternalTopic(topic.name)) return 'streams'
    return isCopy(topic) ? 'trial-copy' : null
  }
  const ofUsers = [...sightings.values()].filter(({ name }) => isUserTopic(name))
  const gone = ofUsers.filter((topic) => !exists(topic) && !isBack(topic))
  const hasOwnRecords = (topic: TopicSighting) => topic.records > 0 && explainOmission(topic) === null
  // A topic that no backup has read may have records too.
  const seen = new Set(ofUsers.map(({ name }) => name))
  const unseen = listUserTopics(present).filter((name) => !seen.has(name) && states[0]?.leftOut.has(name))
  const goneNames = new Set(gone.map(({ name }) => name))
  const kept = ofUsers.filter((topic) => !goneNames.has(topic.name) && exists(topic) && hasOwnRecords(topic))

  const findEnd = createEndFinder({ store, clusterId, backups: recent, read, isLate }, signal)
  const ended: Omit<DeletedTopic, 'lives'>[] = []
  for (const topic of gone.toSorted((one, other) => other.seenAt - one.seenAt)) {
    const [settlement, isRecreated] = [findSettlement(notes, topic), presentTopics.has(topic.name)]
    if (settlement?.how === 'accepted' && isRecreated) continue
    const { after, before } = await findEnd(topic)
    if ((before ?? now) <= since) continue
    const goneSince = gone.filter((other) => other.seenAt >= topic.seenAt && hasOwnRecords(other))
    ended.push({
      ...topic,
      isRecreated,
      after,
      before: before ?? now,
      filled: kept.length + unseen.length + new Set(goneSince.map(({ name }) => name)).size,
      leftOut: explainOmission(topic),
      isSettled: settlement !== null,
    })
  }
  ended.sort((one, other) => Number(one.isSettled) - Number(other.isSettled) || other.records - one.records)
  return [...Map.groupBy(ended, ({ name }) => name).values()]
    .map((lives) => ({ ...(lives[0] as DeletedTopic), lives: lives.map(({ name, id }) => ({ name, id })) }))
    .sort((one, other) => (one.name < other.name ? -1 : 1))
}

/** Names the deleted topics that a recovery of all the others leaves out. Returns null if there are none. */
export const describeLeftOutTopics = (topics: readonly DeletedTopic[]): string | null => {
  const describe = (why: DeletedTopic['leftOut'], one: string, many: string) => {
    const own = topics.filter(({ leftOut }) => leftOut === why)
    return own.length > 0 && `${plural(own.length, one, many)} (${joinTruncatedBy(own, ({ name }) => name, 3)})`
  }
  const parts = compact([
    describe('streams', 'internal topic of Kafka Streams', 'internal topics of Kafka Streams'),
    describe('trial-copy', 'trial copy', 'trial copies'),
  ])
  return parts.length === 0 ? null : `left out: ${parts.join(' and ')}`
}
