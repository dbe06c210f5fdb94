// Finds the backed-up topics that were deleted or recreated since some time, for the diagnosis and for
// `kdr recover topic --deleted-since`. Schedules go on after a deletion, so the newest backup may lack such a topic.
// kdr bisects the backups for the last one that has it, and the saved surveys for the time of the deletion.
import { compact, joinTruncatedBy, sumBy } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant, plural } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { readManifestPair } from '../read/read-archive.ts'
import { listSavedSurveys, readSavedSurvey, type SavedSurveyFile } from '../saved-surveys.ts'
import { createDeletionDater } from '../survey-history.ts'
import { isStreamsInternalTopic } from '../topic-selection.ts'
import { listCopiedTopics } from './copied-topics.ts'
import { findNotedBackup } from './noted-losses.ts'
import { listSettlingNotes, type ResetNote, readAllNotes } from './notes.ts'
import { type ClusterIds, isFileError, isUserTopic, listUserTopics, selectStateBackups } from './states.ts'

/** A topic with one id, as a backup has read it or a restore has written it. */
interface TopicSighting {
  readonly name: string
  readonly id: string | null
  /** The backup with its records. */
  readonly backup: string
  readonly backedUpAt: Instant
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
  /** Whether the operator has given it up. */
  readonly isAccepted: boolean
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

const toSightingKey = ({ name, id }: ClusterIds['topics'][number]): string => `${name} ${id}`

/** The note of a restore settles only the topics before it, not those that it has written. */
const isTopicInNote = ({ topics }: ResetNote, topic: TopicSighting): boolean =>
  topics.some((each) => toSightingKey(each) === toSightingKey(topic))

const skipDamagedFile = (error: unknown): null => {
  if (isFileError(error)) return null
  throw error
}

interface BackupTopics {
  readonly at: Instant
  readonly topics: ReadonlyMap<string, TopicSighting>
  readonly leftOut: ReadonlySet<string>
}

const readTopicSightings = async (
  store: BackupStoreReader,
  { name: backup, date }: BackupManifest,
  signal: AbortSignal,
): Promise<BackupTopics> => {
  const { partitions, left_out } = (await readManifestPair(store, backup, signal)).manifest
  const at = parseInstant(date)
  const topics = Array.from(
    Map.groupBy(partitions, ({ topic }) => topic),
    ([name, rows]): TopicSighting => ({
      name,
      id: rows[0]?.topicId ?? null,
      backup,
      backedUpAt: at,
      records: sumBy(rows, ({ logStart, end }) => Math.max(0, Number(end) - Number(logStart))),
      end: sumBy(rows, ({ end }) => Number(end)),
    }),
  )
  return {
    at,
    topics: new Map(topics.map((topic) => [toSightingKey(topic), topic])),
    leftOut: new Set(left_out.map(({ topic }) => topic)),
  }
}

/**
 * Reads the first and the last of these backups, and the two on either side of each change of their topics. A topic
 * that came and went between two backups shows in the number of topics of those between them.
 */
const readAroundDeletions = async (
  store: BackupStoreReader,
  backups: readonly BackupManifest[],
  isLate: () => boolean,
  signal: AbortSignal,
): Promise<readonly BackupTopics[]> => {
  const found = new Map<number, BackupTopics | null>()
  const read = async (at: number) => {
    if (!found.has(at))
      found.set(at, await readTopicSightings(store, backups[at] as BackupManifest, signal).catch(skipDamagedFile))
    return found.get(at)?.topics
  }
  const bisect = async (
    from: number,
    to: number,
    isCountKept: (count: number, before: number) => boolean,
  ): Promise<void> => {
    const [first, last] = [await read(from), await read(to)]
    const counts = backups.slice(from, to + 1).map(({ topics }) => topics)
    const isUnchanged =
      first !== undefined &&
      [...first.keys()].every((key) => last?.has(key)) &&
      counts.every((count, at) => isCountKept(count, counts[at - 1] ?? count))
    if (isUnchanged || to - from < 2 || isLate()) return
    const middle = Math.floor((from + to) / 2)
    await bisect(middle, to, isCountKept)
    await bisect(from, middle, isCountKept)
  }
  if (backups.length === 0) return []
  // The time may run out, so the sure deletions come first. A topic that was created may have been recreated since.
  await bisect(0, backups.length - 1, (count, before) => count >= before)
  await bisect(0, backups.length - 1, (count, before) => count === before)
  return compact([...found.values()])
}

/** Lists the topics that restores have written. Until the next backup, only their notes know their ids. */
const listLoadedSightings = (loads: readonly ResetNote[], backups: readonly BackupManifest[]) =>
  loads.flatMap((note) =>
    note.topics.flatMap(({ name, id, end = 0, logs, origin }): TopicSighting | [] => {
      const backup = findNotedBackup(backups, origin ? { ...note, source: origin.source } : note)?.name
      const records = logs === undefined ? end : sumBy(logs, ([, first, next]) => next - first)
      return backup === undefined ? [] : { name, id, backup, backedUpAt: note.at, records, end }
    }),
  )

/** Returns a test for whether a restore has since put the records of a topic into another one of its name. */
const createReturnCheck = (loads: readonly ResetNote[], sightings: ReadonlyMap<string, TopicSighting>) => {
  const loaded = Map.groupBy(
    loads.flatMap(({ at, topics }) => topics.map((topic) => ({ ...topic, at }))),
    ({ name }) => name,
  )
  return ({ name, id, backedUpAt }: TopicSighting): boolean =>
    (loaded.get(name) ?? []).some(({ id: loadedId, former, at }) => {
      if (id !== null && loadedId === id) return false
      // A restore of a later topic of this name lacks the records of the earlier one.
      const source = former && sightings.get(toSightingKey({ name, id: former.id }))
      return former?.id === id || (at > backedUpAt && (source?.backedUpAt ?? 0) <= backedUpAt)
    })
}

/** Narrows down the times of the deletions by the saved surveys, which are more frequent than most backups. */
const dateBySurveys = async (
  store: BackupStoreReader,
  topics: readonly DeletedTopic[],
  { present, isLate }: DeletionSearch,
  signal: AbortSignal,
): Promise<readonly DeletedTopic[]> => {
  if (topics.length === 0) return []
  const read = async ({ name }: SavedSurveyFile) => {
    const survey = isLate?.() ? null : await readSavedSurvey(store, name, signal).catch(skipDamagedFile)
    return survey?.clusterId === present.clusterId && survey.complete ? survey : null
  }
  const surveys = (await listSavedSurveys(store, signal)).filter(({ takenAt }) =>
    topics.some(({ after, before }) => takenAt > after && takenAt < before),
  )
  const date = createDeletionDater({ surveys, read })
  const dated: DeletedTopic[] = []
  for (const topic of topics.toSorted((one, other) => other.before - one.before)) {
    const { name, id, after, before } = topic
    const seen = id === null ? undefined : await date({ name, id, seenAt: after })
    dated.push({ ...topic, after: Math.max(after, seen?.after ?? 0), before: Math.min(before, seen?.before ?? before) })
  }
  return dated
}

/** Reads the backups that show which topics the cluster has had since that time, oldest first. */
const readRecentTopics = async (
  store: BackupStoreReader,
  own: readonly BackupManifest[],
  { since, isLate = () => false }: DeletionSearch,
  signal: AbortSignal,
): Promise<readonly BackupTopics[]> => {
  const states = selectStateBackups(own)
  const first = states.findLast(({ date }) => parseInstant(date) <= since)
  const recent = own.slice(first === undefined ? 0 : own.indexOf(first))
  const isState = new Set(states)
  // Each backup with --topic begins a chain of its own.
  const series = Map.groupBy(recent, (backup) => (isState.has(backup) ? null : backup.chain.id))
  const read = [...(await readAroundDeletions(store, series.get(null) ?? [], isLate, signal))]
  for (const [id, chain] of [...series].reverse())
    if (id !== null && !isLate()) read.push(...(await readAroundDeletions(store, chain, isLate, signal)))
  return read.sort((one, other) => one.at - other.at)
}

/**
 * Lists by name the topics that may have been deleted since that time, and that no restore has brought back. Of several
 * with one name, the largest counts. Throws the store's errors.
 */
export const findDeletedTopics = async (
  store: BackupStoreReader,
  search: DeletionSearch,
  signal: AbortSignal,
): Promise<readonly DeletedTopic[]> => {
  const { present, since, now } = search
  const backups = search.backups ?? (await scanBackupStore(store, signal)).backups
  const allNotes = search.notes ?? (await readAllNotes(store, signal))
  const notes = allNotes.filter(({ clusterId }) => clusterId === present.clusterId)
  const own = backups.filter((one) => one.cluster_id === present.clusterId && !isSavedCopy(one))
  const read = await readRecentTopics(store, own, search, signal)

  const loads = notes.filter(({ kind, restore }) => kind === 'loaded' || restore !== undefined)
  const unsavedLoads = loads.filter(({ at }) => at > Math.min(since, read[0]?.at ?? 0))
  const all = [...listLoadedSightings(unsavedLoads, backups), ...read.flatMap(({ topics }) => [...topics.values()])]
  const sightings = new Map(all.sort((a, b) => a.backedUpAt - b.backedUpAt).map((one) => [toSightingKey(one), one]))

  const ids = new Map(present.topics.map(({ name, id }) => [name, id]))
  // An upgrade gives old topics their first ids.
  const exists = ({ name, id }: TopicSighting) => ids.has(name) && (id === null || (ids.get(name) ?? id) === id)
  const isBack = createReturnCheck(loads, sightings)
  const copyEnds = new Map(listCopiedTopics(notes).map((copy) => [toSightingKey(copy), copy.end]))
  const givenUp = new Set(notes.flatMap(({ kind, topics }) => (kind === 'given-up' ? topics.map(toSightingKey) : [])))

  const explainOmission = (topic: TopicSighting): DeletedTopic['leftOut'] => {
    if (isStreamsInternalTopic(topic.name)) return 'streams'
    // A copy to which a client has written has records of its own.
    return topic.end <= (copyEnds.get(toSightingKey(topic)) ?? -1) ? 'trial-copy' : null
  }
  const ofUsers = [...sightings.values()].filter(({ name }) => isUserTopic(name))
  const gone = ofUsers.filter((topic) => !exists(topic) && !isBack(topic))
  const hasOwnRecords = (topic: TopicSighting) => topic.records > 0 && explainOmission(topic) === null
  // A topic that no backup has read may have records too.
  const [seen, lastRead] = [new Set(ofUsers.map(({ name }) => name)), read.at(-1)]
  const unseen = listUserTopics(present).filter((name) => !seen.has(name) && lastRead?.leftOut.has(name))
  const goneNames = new Set(gone.map(({ name }) => name))
  const kept = ofUsers.filter((topic) => !goneNames.has(topic.name) && exists(topic) && hasOwnRecords(topic))

  const toDeletedTopic = (topic: TopicSighting): DeletedTopic => {
    const { name, backedUpAt } = topic
    const goneSince = gone.filter((other) => other.backedUpAt >= backedUpAt && hasOwnRecords(other))
    return {
      ...topic,
      isRecreated: ids.has(name),
      after: backedUpAt,
      before: read.find((later) => later.at > backedUpAt && !later.leftOut.has(name))?.at ?? now,
      filled: kept.length + unseen.length + new Set(goneSince.map((other) => other.name)).size,
      leftOut: explainOmission(topic),
      isAccepted:
        givenUp.has(toSightingKey(topic)) ||
        listSettlingNotes(notes, backedUpAt).some((note) => !isTopicInNote(note, topic)),
    }
  }
  const dated = await dateBySurveys(store, gone.map(toDeletedTopic), search, signal)
  const ascending = dated
    .filter(({ before }) => before > since)
    .sort((one, other) => Number(other.isAccepted) - Number(one.isAccepted) || one.records - other.records)
  return [...new Map(ascending.map((topic) => [topic.name, topic])).values()].sort((a, b) => (a.name < b.name ? -1 : 1))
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
