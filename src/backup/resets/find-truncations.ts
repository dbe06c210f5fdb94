// Finds the losses that keep the topic ids, as after emptied disks, an old snapshot or an unclean election. The leaders
// show such a truncation only until the next backup, so from then on its note in the store is the evidence.
import { sumBy } from '../../collections.ts'
import type { Instant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import {
  isLeftByRestore,
  isReset,
  judgeNotedLoss,
  listLeftTopics,
  listNotedLosses,
  type NotedLoss,
} from '../history/noted-losses.ts'
import { isLoadNote } from '../history/notes.ts'
import { hasUnreadOffsets, listStoredPartitions } from '../read/stored-partitions.ts'
import type { RestoreArchive } from '../restore/options.ts'
import type { ResetNote, ShrunkenTopic } from '../store/reset-notes.ts'
import { type BaselineSearch, listBaselines, toRestoreBaseline } from './baselines.ts'
import { judgeLostTopic, mapLostOffsets, omitReturnedLogs, selectLostLogs } from './remaining-loss.ts'
import { checkReturnedRecords, listBackedUpLogs, mapPresentTopics, type ReturnedLog } from './returned-records.ts'
import { type LeaderPorts, measureTruncation, openChainUnlessDamaged } from './shrunken-logs.ts'

export interface TruncationSearch extends BaselineSearch {
  readonly ports: LeaderPorts
}

/** A topic whose records are not proven to be back. `left` is its loss without the partitions that are. */
interface UnreturnedTopic {
  readonly loss: ShrunkenTopic
  readonly left: ShrunkenTopic
  readonly state: 'lacking' | 'in-doubt'
}

/** Selects the topics whose records are not proven to be back. */
const selectUnreturned = async (
  { store, ports, table, signal }: TruncationSearch,
  backup: BackupManifest,
  topics: readonly ShrunkenTopic[],
  opened?: readonly RestoreArchive[],
): Promise<readonly UnreturnedTopic[]> => {
  if (topics.length === 0) return []
  const chain = opened ?? (await openChainUnlessDamaged(store, backup, signal))
  const names = topics.map(({ name }) => name)
  const backedUp = Map.groupBy(listBackedUpLogs(chain, names), ({ topic }) => topic)
  const lost = topics.flatMap((loss) => selectLostLogs(loss, backedUp.get(loss.name) ?? []))
  const returned = await checkReturnedRecords(ports.kafka, mapPresentTopics(table), lost, signal)
  // Of a log that the backup could not read at all, it has no record whose return kdr could see.
  const unsaved = listStoredPartitions(chain, names).filter((log) => log.records === 0 && hasUnreadOffsets(log))
  const unsavedByTopic = Map.groupBy(unsaved, ({ topic }) => topic)
  return topics.flatMap((loss) => {
    const unclear = (unsavedByTopic.get(loss.name) ?? [])
      .filter(({ partition }) => loss.partitions.includes(partition))
      .map(({ topic, partition }): ReturnedLog => ({ topic, partition, state: 'unclear' }))
    const answers = [...(returned.get(loss.name) ?? []), ...unclear]
    const state = judgeLostTopic(loss, answers)
    return state === 'back' ? [] : { loss, state, left: omitReturnedLogs(loss, backedUp.get(loss.name) ?? [], answers) }
  })
}

/**
 * Selects the topics that lack records which a restore had written. Their offsets are not those of the backup, so only
 * the restore's note can show that, unless a log was emptied and could be restored again.
 */
const selectUnreturnedLoads = async (
  search: TruncationSearch,
  backup: BackupManifest,
  topics: readonly ShrunkenTopic[],
  measured: readonly ShrunkenTopic[],
): Promise<readonly UnreturnedTopic[]> => {
  const stillCut = new Set(measured.flatMap(({ name, isEmptied }) => (isEmptied ? [] : name)))
  const others = topics.filter(({ name }) => !stillCut.has(name))
  const unreturned = new Map((await selectUnreturned(search, backup, others)).map((topic) => [topic.loss, topic]))
  return topics.flatMap((loss): UnreturnedTopic | [] =>
    stillCut.has(loss.name) ? { loss, left: loss, state: 'lacking' } : (unreturned.get(loss) ?? []),
  )
}

/** Selects the topics of a noted loss whose records are not proven to be back. */
const selectStillLost = async (search: TruncationSearch, { note, backup }: NotedLoss) => {
  const { store, notes, ports, table, signal } = search
  const topics = note.truncation?.topics ?? []
  const load = notes.find((each) => isLoadNote(each) && each.at === note.lastSeenAt)
  const baseline = load && toRestoreBaseline(search, load)
  if (!baseline) return selectUnreturned(search, backup, topics)
  const { truncation } = await measureTruncation({ ...ports, store }, table.topics, baseline, signal)
  return selectUnreturnedLoads(search, backup, topics, truncation.topics)
}

/** Stands for a loss in any partition of this topic. */
const toWholeTopic = (name: string, id: string | null = null): ShrunkenTopic => ({
  name,
  id,
  lost: 0,
  partitions: [],
  isEmptied: false,
})

/**
 * Whether a topic that this loss may have hit is not seen to have its records. A deleted topic does not count, because
 * the prune keeps its last backup anyway.
 */
const hasLackingSuspect = async (search: TruncationSearch, { note, backup }: NotedLoss): Promise<boolean> => {
  const names = (note.truncation?.suspected ?? []).filter((name) => search.table.topic(name) !== undefined)
  const topics = names.map((name) => toWholeTopic(name))
  return (await selectUnreturned(search, backup, topics)).length > 0
}

/** Selects the topics that a restore has left short or for later, and that no later one has replaced and filled. */
const selectStillUnrestored = async (search: TruncationSearch, { note, backup }: NotedLoss) => {
  const ids = new Map(note.topics.map(({ name, id }) => [name, id]))
  const topics = listLeftTopics(note).map((name) => toWholeTopic(name, ids.get(name)))
  const unchanged = topics.filter(({ name, id }) => search.table.topic(name)?.id === id)
  return unchanged.length > 0 ? unchanged : (await selectUnreturned(search, backup, topics)).map(({ loss }) => loss)
}

export interface Truncation extends NotedLoss {
  /** Whether the store has the note. */
  readonly isNoted: boolean
  /** The topics that still lack records. With none, the truncation is over. */
  readonly lacking: readonly ShrunkenTopic[]
  /** Set if `lacking` is empty, but a topic or partition that the loss may have hit too is not seen to have its records. */
  readonly isInDoubt?: boolean
  /** Set if these records were written during an earlier loss, and have gone with the return of the old disks. */
  readonly isDisplaced?: boolean
}

/** Maps the topics that lacked records at the time `at`, and have got them back since, to those losses. */
const mapReturnedTopics = (notes: readonly ResetNote[], found: readonly Truncation[], at: Instant) => {
  const isClosedSince = (loss: ResetNote, { closes, at: closedAt }: ResetNote) =>
    closes?.at === loss.at && closes.why === 'restored' && closedAt > at && closes.isAfterBackup !== true
  const hasReturned = (loss: ResetNote) =>
    found.some(({ note, lacking }) => note === loss && lacking.length === 0) ||
    notes.some((note) => isClosedSince(loss, note))
  const returned = notes.filter((note) => note.lastSeenAt < at && hasReturned(note))
  const topics = returned.flatMap(({ truncation }) => truncation?.topics ?? [])
  return Map.groupBy(topics, ({ name }) => name)
}

/** Whether only partitions of the `returned` losses have lost these records. An older note may mean any partition. */
const isWithinReturned = ({ partitions }: ShrunkenTopic, returned: readonly ShrunkenTopic[] = []): boolean => {
  const offsets = returned.map(mapLostOffsets)
  return offsets.length > 0 && partitions.every((partition) => offsets.some((own) => own?.has(partition) ?? true))
}

/** Selects for each topic the largest of several measurements of one loss. */
const selectLargestLosses = (topics: readonly ShrunkenTopic[]): readonly ShrunkenTopic[] => {
  const ascending = topics.toSorted((one, other) => one.lost - other.lost)
  return [...new Map(ascending.map((topic) => [topic.name, topic])).values()]
}

/** Sums up by topic the offsets lost since the time `at`. Notes against the same backup describe the same loss. */
const mapNotedOffsets = (notes: readonly ResetNote[], at: Instant): ReadonlyMap<string, number> => {
  const offsets = new Map<string, number>()
  const later = notes.filter(({ lastSeenAt }) => lastSeenAt >= at)
  for (const same of Map.groupBy(later, ({ lastSeenAt }) => lastSeenAt).values())
    for (const { name, lost } of selectLargestLosses(same.flatMap(({ truncation }) => truncation?.topics ?? [])))
      offsets.set(name, (offsets.get(name) ?? 0) + lost)
  return offsets
}

/** Whether a partition has lost more offsets than these notes of its topic say together. Older notes cannot tell. */
const hasUnnotedPartition = (measured: ShrunkenTopic, noted: readonly ShrunkenTopic[]): boolean => {
  const offsets = noted.map(mapLostOffsets)
  if (offsets.includes(null)) return false
  return [...(mapLostOffsets(measured) ?? [])].some(
    ([partition, lost]) => lost > sumBy(offsets, (own) => own?.get(partition) ?? 0),
  )
}

/** Selects the topics that have lost more than the notes since the time `at` say. */
const selectNewLosses = (topics: readonly ShrunkenTopic[], notes: readonly ResetNote[], at: Instant) => {
  const offsets = mapNotedOffsets(notes, at)
  const later = notes.flatMap(({ lastSeenAt, truncation }) => (lastSeenAt >= at ? (truncation?.topics ?? []) : []))
  const byTopic = Map.groupBy(later, ({ name }) => name)
  return topics.filter((topic) => {
    const noted = byTopic.get(topic.name) ?? []
    // A loss with a proven size does not explain other records before its cut.
    if (topic.differs && noted.every(({ isExact }) => isExact)) return true
    return topic.lost > (offsets.get(topic.name) ?? 0) || hasUnnotedPartition(topic, noted)
  })
}

/** Lists the truncations that no note has ended, and why kdr may have missed one. Throws errors of Kafka and store. */
export const findTruncations = async (search: TruncationSearch) => {
  const { store, backups, notes, ports, clusterId, table, after, signal } = search
  const own = notes.filter((note) => note.truncation !== undefined && note.clusterId === clusterId)
  const truncations: Truncation[] = []
  for (const loss of listNotedLosses(notes, backups))
    if (own.includes(loss.note) && (loss.state === 'open' || after === 'restore')) {
      const unreturned = await selectStillLost(search, loss)
      const lacking = unreturned.flatMap(({ state, left }) => (state === 'lacking' ? left : []))
      const isInDoubt = lacking.length === 0 && (unreturned.length > 0 || (await hasLackingSuspect(search, loss)))
      truncations.push({ ...loss, isNoted: true, lacking, isInDoubt })
    } else if (isLeftByRestore(loss.note) && loss.note.clusterId === clusterId && after === 'restore')
      truncations.push({ ...loss, isNoted: true, lacking: await selectStillUnrestored(search, loss) })

  const unread: string[] = []
  const excused = own.filter((note) => ['accepted', 'explained'].includes(judgeNotedLoss(note, notes)))
  const present = table.topics.filter(({ isLoading }) => isLoading !== true)
  for await (const baseline of listBaselines(search, unread)) {
    const { backup, at, isRestored } = baseline
    const readAt = ports.clock.now()
    const read = await measureTruncation({ ...ports, store }, present, baseline, signal)
    unread.push(...read.unread)
    const reported = [...excused, ...truncations.map(({ note }) => note)]
    const shrunken = selectNewLosses(read.truncation.topics, excused, at)
    if (selectNewLosses(shrunken, reported, at).length === 0) continue

    // A loss that has grown before the next backup is judged as a whole, because it may have become a reset.
    const unreturned = await (isRestored
      ? selectUnreturnedLoads(search, backup, shrunken, shrunken)
      : selectUnreturned(search, backup, shrunken, read.chain))
    const lacking = unreturned.map(({ loss }) => loss)
    if (selectNewLosses(lacking, reported, at).length === 0) continue
    const truncation = { ...read.truncation, topics: [...lacking] }
    const ids = { clusterId, formerClusterId: backup.cluster_id, topics: [] }
    const note: ResetNote = { kind: 'truncated', at: readAt, by: '', lastSeenAt: at, ...ids, truncation }
    const returned = mapReturnedTopics(notes, truncations, at)
    const isDisplaced =
      !isRestored && lacking.every((loss) => !loss.isEmptied && isWithinReturned(loss, returned.get(loss.name)))
    // On a Kafka without ids, a few shorter topics may only have been recreated.
    if (isReset(note) || lacking.some(({ id }) => id !== null))
      truncations.push({ note, backup, state: 'open', isNoted: false, lacking, isDisplaced })
  }
  return { truncations, unread: unread[0] ?? null }
}
