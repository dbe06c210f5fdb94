// Chooses the earlier states with which kdr compares the logs of a cluster: its newest backups, and the restores that
// no backup has followed yet.
import { compact, unique } from '../../collections.ts'
import { errorMessage } from '../../errors.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { isFileError, isUserTopic, listUserTopics, selectStateBackups } from '../history/cluster-states.ts'
import { findNotedBackup, hasFormerIds, listNotedLosses } from '../history/noted-losses.ts'
import { isLoadNote, selectClusterNotes } from '../history/notes.ts'
import {
  DISASTER_WINDOW_MS,
  findTruncatedTopics,
  isNotedSinceRead,
  listBackupsToCompare,
  tryReadManifest,
} from '../history/truncations.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import { getOriginal, linkBackups, listChain } from '../read/links.ts'
import { readManifestPair } from '../read/read-archive.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import { type EarlierLogs, listBackedUpTopics, listLoadedTopics } from './shrunken-logs.ts'

export interface BaselineSearch {
  readonly store: BackupStoreReader
  /** The backups must be listed before this search, so that the leaders' answers are newer than all of them. */
  readonly backups: readonly BackupManifest[]
  readonly notes: readonly ResetNote[]
  readonly clusterId: string | null
  readonly table: PartitionTable
  /** A new backup already has the shorter logs. A restore may have ended a loss that kdr no longer reports. */
  readonly after?: 'backup' | 'restore' | undefined
  /** A backup with which an earlier comparison has failed. The later backups may already have the shorter logs. */
  readonly uncompared?: string | undefined
  readonly signal: AbortSignal
}

type Baseline = EarlierLogs & { readonly at: Instant }

/**
 * Each backup with --topic begins a chain of its own. kdr always compares this many of them, and reads so many at once.
 */
const NEWEST_PARTIAL_CHAINS = 8

/** Every diagnosis reads the manifests of this many backups, so the number must stay small. */
const MAX_BASELINE_BACKUPS = 3

const selectOwnBackups = ({ backups, clusterId }: Pick<BaselineSearch, 'backups' | 'clusterId'>) =>
  backups.filter((one) => one.cluster_id === clusterId && one.topics > 0 && !isSavedCopy(one))

/** Counts the recent backups that could show an unnoted truncation, and that the search leaves out. */
export const countUnsearchedBackups = (search: Pick<BaselineSearch, 'backups' | 'clusterId'>): number =>
  listBackupsToCompare(selectStateBackups(selectOwnBackups(search)), DISASTER_WINDOW_MS)
    .slice(0, -MAX_BASELINE_BACKUPS)
    .filter(({ last }) => last !== undefined).length

/**
 * Finds the backups before the recent truncations that kdr has failed to note. After a later loss of the same topic,
 * the leaders no longer show the earlier one by itself.
 */
const findUnnotedTruncations = async (
  { store, notes, clusterId, signal }: BaselineSearch,
  own: readonly BackupManifest[],
) => {
  const found = await findTruncatedTopics(store, own, DISASTER_WINDOW_MS, signal, MAX_BASELINE_BACKUPS)
  const ownNotes = notes.filter((note) => note.clusterId === clusterId)
  return found.flatMap((truncation) => {
    const { topic, last, readAt } = truncation
    if (isNotedSinceRead(truncation, ownNotes) || !isUserTopic(topic)) return []
    return compact([last, own.findLast(({ date }) => parseInstant(date) === readAt)]).map((backup) => ({
      topic,
      backup,
    }))
  })
}

/** Selects the last backup of each chain. An incomplete one may lack the very logs that were lost. */
const selectLastBackups = async ({ store, signal }: BaselineSearch, among: readonly BackupManifest[]) => {
  const chains = among.some((one) => getGeneration(one) > 0)
    ? [among]
    : Map.groupBy(among, (one) => one.chain.id).values()
  const lasts = Array.from(chains, (chain) =>
    unique(compact([chain.at(-1), chain.findLast(({ status }) => status === 'complete')])),
  ).reverse()
  if (lasts.length <= NEWEST_PARTIAL_CHAINS) return lasts.flat()

  // An older chain counts only if it has a topic that no newer one has, or if kdr cannot tell.
  const manifests = await mapConcurrently(lasts, NEWEST_PARTIAL_CHAINS, ([last]) =>
    tryReadManifest(store, last as BackupManifest, signal).then((manifest) => manifest?.topics),
  )
  const seen = new Set<string>()
  return lasts.flatMap((backups, at) => {
    const topics = manifests[at]
    const isNeeded = at < NEWEST_PARTIAL_CHAINS || (topics?.some((topic) => !seen.has(topic)) ?? true)
    for (const topic of topics ?? []) seen.add(topic)
    return isNeeded ? backups : []
  })
}

/** Selects the newest backups of the whole cluster, and the backups with --topic that have newer records. */
const selectNewestBackups = async (search: BaselineSearch, all: readonly BackupManifest[]) => {
  const states = selectStateBackups(all)
  const partial = all.slice(all.indexOf(states.at(-1) as BackupManifest) + 1)
  return [...(await selectLastBackups(search, states)), ...(await selectLastBackups(search, partial))]
}

/** If the old ids are back after a reset, only the backup from before it shows whether every log is back too. */
const listBackupsBeforeUndoneResets = ({ notes, clusterId, table }: BaselineSearch, own: readonly BackupManifest[]) =>
  listNotedLosses(notes, own).flatMap(({ note, backup, state }) =>
    state === 'open' && hasFormerIds(note, { clusterId, topics: table.topics }) ? backup : [],
  )

/** Maps each topic to the newest restore that has written it, and whose id it still has. */
const mapNewestLoads = ({ notes, clusterId, table }: BaselineSearch): ReadonlyMap<string, ResetNote> =>
  new Map(
    selectClusterNotes(notes, { clusterId, topics: table.topics })
      .filter(isLoadNote)
      .sort((one, other) => one.at - other.at)
      .flatMap((note) =>
        note.topics.flatMap(({ name, id }) => (table.topic(name)?.id === id ? [[name, note] as const] : [])),
      ),
  )

/** Returns the logs as the restore of this note has left them, or null if its backup is deleted. */
export const toRestoreBaseline = ({ backups, table }: BaselineSearch, note: ResetNote): Baseline | null => {
  const backup = findNotedBackup(backups, note)
  if (backup === undefined) return null
  const topics = listLoadedTopics(note, table)
  const filled = note.restore === undefined ? listUserTopics(table).length : topics.length
  return { backup, at: note.at, topics, filled, isRestored: true }
}

/**
 * Lists the baselines, and adds to `unread` why it has skipped one. A restore may give new offsets, so for its topics
 * it replaces the backups before it.
 */
export async function* listBaselines(search: BaselineSearch, unread: string[]): AsyncGenerator<Baseline> {
  const { store, table, after, uncompared, signal } = search
  const own = selectOwnBackups(search)
  const states = new Set(selectStateBackups(own))
  const unnoted = await findUnnotedTruncations(search, [...states])
  const newest = await selectNewestBackups(search, own)
  const compared = unique([
    ...newest,
    ...(after === 'backup' ? await selectNewestBackups(search, own.slice(0, -1)) : []),
    ...own.filter((one) => getOriginal(one).name === uncompared),
    ...unnoted.map(({ backup }) => backup),
    ...listBackupsBeforeUndoneResets(search, own),
  ]).toSorted((one, other) => own.indexOf(other) - own.indexOf(one))

  const loads = mapNewestLoads(search)
  const links = linkBackups({ backups: own, damaged: [] })
  for (const backup of compared) {
    const at = parseInstant(backup.date)
    try {
      const { manifest } = await readManifestPair(store, backup.name, signal)
      const all = listBackedUpTopics(manifest, 'answered')
      // An incremental backup has compared the last batches itself, but a full one has not.
      const isDue = after === 'backup' && own.at(-1)?.type === 'full' && backup !== own.at(-1)
      const due = isDue ? 'all' : new Set(unnoted.flatMap((one) => (one.backup === backup ? one.topic : [])))
      yield {
        backup,
        at,
        topics: all.filter(({ name }) => at > (loads.get(name)?.at ?? 0)),
        filled: states.has(backup) ? all.length : Math.max(all.length, listUserTopics(table).length),
        stored: { manifest, chain: listChain(backup, links), due },
      }
    } catch (error) {
      if (!isFileError(error)) throw error
      unread.push(errorMessage(error))
    }
  }

  const complete = compared.filter((backup) => backup.status === 'complete' && states.has(backup))
  for (const note of unique([...loads.values()]).toSorted((one, other) => other.at - one.at)) {
    const later = complete.filter(({ date }) => parseInstant(date) > note.at)
    const baseline = later.length <= (after === 'backup' ? 1 : 0) ? toRestoreBaseline(search, note) : null
    // A topic that is gone stays in the list, because a rollback may have taken it.
    if (baseline !== null)
      yield { ...baseline, topics: baseline.topics.filter(({ name }) => (loads.get(name) ?? note) === note) }
  }
}
