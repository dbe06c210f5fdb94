// Finds the losses that keep the topic ids, as after emptied disks, an old snapshot or an unclean election. The leaders
// show such a truncation only until the next backup, so from then on its note in the store is the evidence.
import { compact, groupBy, unique } from '../../collections.ts'
import { errorMessage } from '../../errors.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { DISASTER_WINDOW_MS, findTruncatedTopics } from '../choose/truncations.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { getOriginal } from '../read/links.ts'
import { readManifestPair } from '../read/read-archive.ts'
import type { RestoreArchive } from '../restore/options.ts'
import {
  findNotedBackup,
  isReset,
  judgeNotedLoss,
  listLeftTopics,
  listNotedLosses,
  type NotedLoss,
} from './noted-losses.ts'
import { type ResetNote, type ShrunkenTopic, selectRestoreNotes } from './notes.ts'
import { selectLackingTopics } from './records.ts'
import {
  type EarlierLogs,
  type LeaderPorts,
  listBackedUpTopics,
  listLoadedTopics,
  measureTruncation,
  openChainUnlessDamaged,
} from './shrunken-logs.ts'
import { isFileError, isUserTopic, selectStateBackups } from './states.ts'

export interface TruncationSearch {
  readonly store: BackupStoreReader
  /** The backups must be listed before this search, so that the leaders' answers are newer than all of them. */
  readonly backups: readonly BackupManifest[]
  readonly notes: readonly ResetNote[]
  readonly ports: LeaderPorts
  readonly clusterId: string | null
  readonly table: PartitionTable
  /** A new backup already has the shorter logs. A restore may have ended a loss that kdr no longer reports. */
  readonly after?: 'backup' | 'restore' | undefined
  /** A backup with which an earlier comparison has failed. The later backups may already have the shorter logs. */
  readonly uncompared?: string | undefined
  readonly signal: AbortSignal
}

type Baseline = EarlierLogs & { readonly at: Instant }

/** Each schedule with --topic has a chain of its own. kdr compares this many of them. */
const MAX_PARTIAL_CHAINS = 8

/** Every diagnosis reads the manifests of this many backups, so the number must stay small. */
const MAX_SEARCHED_BACKUPS = 3

/**
 * Finds the backups before the recent truncations that kdr has failed to note. After a later loss of the same topic,
 * the leaders no longer show the earlier one by itself.
 */
const findUnnotedBackups = async (
  { store, notes, clusterId, signal }: TruncationSearch,
  own: readonly BackupManifest[],
) => {
  const found = await findTruncatedTopics(store, own, DISASTER_WINDOW_MS, signal, MAX_SEARCHED_BACKUPS)
  return found.flatMap(({ topic, last, readAt }) => {
    const isNoted = notes
      .filter((note) => note.clusterId === clusterId && note.lastSeenAt >= readAt)
      .some(({ kind, truncation }) => kind === 'accepted' || truncation?.topics.some(({ name }) => name === topic))
    if (isNoted || !isUserTopic(topic)) return []
    return compact([last, own.findLast(({ date }) => parseInstant(date) === readAt)])
  })
}

/** Selects the backups to compare, newest first. An incomplete one may lack the very logs that were lost. */
const selectComparedBackups = async (search: TruncationSearch): Promise<readonly BackupManifest[]> => {
  const { backups, clusterId, after, uncompared } = search
  const own = selectStateBackups(backups).filter(({ cluster_id }) => cluster_id === clusterId)
  const select = (among: readonly BackupManifest[]) => {
    const chains = among.some((one) => getGeneration(one) > 0)
      ? [among]
      : groupBy(among, (one) => one.chain.id).values()
    return [...chains]
      .slice(-MAX_PARTIAL_CHAINS)
      .flatMap((chain) => compact([chain.at(-1), chain.findLast(({ status }) => status === 'complete')]))
  }
  const selected = unique([
    ...select(own),
    ...(after === 'backup' ? select(own.slice(0, -1)) : []),
    ...own.filter((one) => getOriginal(one).name === uncompared),
    ...(await findUnnotedBackups(search, own)),
  ])
  return selected.sort((one, other) => own.indexOf(other) - own.indexOf(one))
}

/** Lists the baselines. A restore may give new offsets, so for its topics it replaces the backups before it. */
async function* listBaselines(search: TruncationSearch, unread: string[]): AsyncGenerator<Baseline> {
  const { store, backups, notes, clusterId, table, signal } = search
  const compared = await selectComparedBackups(search)
  const [restore] = selectRestoreNotes(notes, { clusterId, topics: table.topics })
  const restored = new Set(restore?.topics.map(({ name }) => name))
  for (const backup of compared) {
    const at = parseInstant(backup.date)
    try {
      const topics = listBackedUpTopics((await readManifestPair(store, backup.name, signal)).manifest, 'answered')
      yield { backup, at, topics: topics.filter(({ name }) => at > (restore?.at ?? 0) || !restored.has(name)) }
    } catch (error) {
      if (!isFileError(error)) throw error
      unread.push(errorMessage(error))
    }
  }

  if (restore === undefined) return
  const later = compared.filter(({ date, status }) => parseInstant(date) > restore.at && status === 'complete')
  const backup = findNotedBackup(backups, restore)
  if (backup !== undefined && later.length <= (search.after === 'backup' ? 1 : 0))
    yield { backup, at: restore.at, topics: listLoadedTopics(restore, table), isRestored: true }
}

/** Selects the topics whose records are not back. */
const selectStillLacking = async (
  { store, ports, table, signal }: TruncationSearch,
  backup: BackupManifest,
  topics: readonly ShrunkenTopic[],
  opened?: readonly RestoreArchive[],
): Promise<readonly ShrunkenTopic[]> => {
  if (topics.length === 0) return topics
  const chain = (opened ?? (await openChainUnlessDamaged(store, backup, signal))).map(({ manifest }) => manifest)
  return selectLackingTopics(ports.kafka, table, chain, topics, signal)
}

/** Selects the topics that a restore has left short or for later, and that no later one has replaced and filled. */
const selectStillUnrestored = async (search: TruncationSearch, { note, backup }: NotedLoss) => {
  const ids = new Map(note.topics.map(({ name, id }) => [name, id]))
  const topics = listLeftTopics(note).map(
    (name): ShrunkenTopic => ({ name, id: ids.get(name) ?? null, lost: 0, partitions: [], isEmptied: false }),
  )
  const unchanged = topics.filter(({ name, id }) => search.table.topic(name)?.id === id)
  return unchanged.length > 0 ? unchanged : selectStillLacking(search, backup, topics)
}

export interface Truncation extends NotedLoss {
  /** Whether the store has the note. */
  readonly isNoted: boolean
  /** The topics that still lack records. With none, the truncation is over. */
  readonly lacking: readonly ShrunkenTopic[]
  /** Set if these records were written during an earlier loss, and have gone with the return of the old disks. */
  readonly isDisplaced?: boolean
}

/** Lists the topics that lacked records at the time `at`, and have got them back since. */
const listReturnedTopics = (notes: readonly ResetNote[], found: readonly Truncation[], at: Instant) => {
  const hasReturned = (loss: ResetNote) =>
    found.some(({ note, lacking }) => note === loss && lacking.length === 0) ||
    notes.some((note) => note.closes?.at === loss.at && note.closes.why === 'restored' && note.at > at)
  const returned = notes.filter((note) => note.lastSeenAt < at && hasReturned(note))
  return new Set(returned.flatMap(({ truncation }) => truncation?.topics.map(({ name }) => name) ?? []))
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
  for (const same of groupBy(later, ({ lastSeenAt }) => lastSeenAt).values())
    for (const { name, lost } of selectLargestLosses(same.flatMap(({ truncation }) => truncation?.topics ?? [])))
      offsets.set(name, (offsets.get(name) ?? 0) + lost)
  return offsets
}

/** Lists the truncations that no note has ended, and why kdr may have missed one. Throws errors of Kafka and store. */
export const findTruncations = async (search: TruncationSearch) => {
  const { store, backups, notes, ports, clusterId, table, after, signal } = search
  const own = notes.filter((note) => note.truncation !== undefined && note.clusterId === clusterId)
  const truncations: Truncation[] = []
  for (const loss of listNotedLosses(notes, backups))
    if (own.includes(loss.note) && (loss.state === 'open' || after === 'restore')) {
      const lacking = await selectStillLacking(search, loss.backup, loss.note.truncation?.topics ?? [])
      truncations.push({ ...loss, isNoted: true, lacking })
    } else if (loss.note.kind === 'restored' && loss.note.clusterId === clusterId && after === 'restore')
      truncations.push({ ...loss, isNoted: true, lacking: await selectStillUnrestored(search, loss) })

  const unread: string[] = []
  const excused = own.filter((note) => ['accepted', 'explained'].includes(judgeNotedLoss(note, notes)))
  const present = table.topics.filter(({ isLoading }) => isLoading !== true)
  for await (const baseline of listBaselines(search, unread)) {
    const { backup, at } = baseline
    const selectNew = (among: readonly ShrunkenTopic[], noted: readonly ResetNote[]) => {
      const offsets = mapNotedOffsets(noted, at)
      return among.filter(({ name, lost }) => lost > (offsets.get(name) ?? 0))
    }
    const readAt = ports.clock.now()
    const read = await measureTruncation({ ...ports, store }, present, baseline, signal)
    unread.push(...read.unread)
    const reported = [...excused, ...truncations.map(({ note }) => note)]
    const shrunken = selectNew(read.truncation.topics, excused)
    if (selectNew(shrunken, reported).length === 0) continue

    // A loss that has grown before the next backup is judged as a whole, because it may have become a reset.
    const lacking = await selectStillLacking(search, backup, shrunken, read.chain)
    if (selectNew(lacking, reported).length === 0) continue
    const truncation = { ...read.truncation, topics: [...lacking] }
    const ids = { clusterId, formerClusterId: backup.cluster_id, topics: [] }
    const note: ResetNote = { kind: 'truncated', at: readAt, by: '', lastSeenAt: at, ...ids, truncation }
    const returned = listReturnedTopics(notes, truncations, at)
    const isDisplaced = lacking.every(({ name, isEmptied }) => returned.has(name) && !isEmptied)
    // On a Kafka without ids, a few shorter topics may only have been recreated.
    if (isReset(note) || lacking.some(({ id }) => id !== null))
      truncations.push({ note, backup, state: 'open', isNoted: false, lacking, isDisplaced })
  }
  return { truncations, unread: unread[0] ?? null }
}
