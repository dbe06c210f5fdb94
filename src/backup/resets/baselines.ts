// Chooses the earlier states with which kdr compares the logs of a cluster: its newest backups, and the restores that
// no backup has followed yet.
import { compact, groupBy, unique } from '../../collections.ts'
import { errorMessage } from '../../errors.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { DISASTER_WINDOW_MS, findTruncatedTopics } from '../choose/truncations.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import { getOriginal, linkBackups, listChain } from '../read/links.ts'
import { readManifestPair } from '../read/read-archive.ts'
import { findNotedBackup } from './noted-losses.ts'
import { type ResetNote, selectClusterNotes } from './notes.ts'
import { type EarlierLogs, listBackedUpTopics, listLoadedTopics } from './shrunken-logs.ts'
import { isFileError, isUserTopic, listUserTopics, selectStateBackups } from './states.ts'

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

/** Each schedule with --topic has a chain of its own. kdr compares this many of them. */
const MAX_PARTIAL_CHAINS = 8

/** Every diagnosis reads the manifests of this many backups, so the number must stay small. */
const MAX_SEARCHED_BACKUPS = 3

/**
 * Finds the backups before the recent truncations that kdr has failed to note. After a later loss of the same topic,
 * the leaders no longer show the earlier one by itself.
 */
const findUnnotedTruncations = async (
  { store, notes, clusterId, signal }: BaselineSearch,
  own: readonly BackupManifest[],
) => {
  const found = await findTruncatedTopics(store, own, DISASTER_WINDOW_MS, signal, MAX_SEARCHED_BACKUPS)
  return found.flatMap(({ topic, last, readAt }) => {
    const isNoted = notes
      .filter((note) => note.clusterId === clusterId && note.lastSeenAt >= readAt)
      .some(({ kind, truncation }) => kind === 'accepted' || truncation?.topics.some(({ name }) => name === topic))
    if (isNoted || !isUserTopic(topic)) return []
    return compact([last, own.findLast(({ date }) => parseInstant(date) === readAt)]).map((backup) => ({
      topic,
      backup,
    }))
  })
}

/** Selects the last backup of each chain. An incomplete one may lack the very logs that were lost. */
const selectLastBackups = (among: readonly BackupManifest[]): readonly BackupManifest[] => {
  const chains = among.some((one) => getGeneration(one) > 0) ? [among] : groupBy(among, (one) => one.chain.id).values()
  return [...chains]
    .slice(-MAX_PARTIAL_CHAINS)
    .flatMap((chain) => compact([chain.at(-1), chain.findLast(({ status }) => status === 'complete')]))
}

/** Selects the newest backups of the whole cluster, and the backups with --topic that have newer records. */
const selectNewestBackups = (all: readonly BackupManifest[]): readonly BackupManifest[] => {
  const states = selectStateBackups(all)
  const partial = all.slice(all.indexOf(states.at(-1) as BackupManifest) + 1)
  return [...selectLastBackups(states), ...selectLastBackups(partial)]
}

/** Maps each topic to the newest restore that has written it, and whose id it still has. */
const mapNewestLoads = ({ notes, clusterId, table }: BaselineSearch): ReadonlyMap<string, ResetNote> =>
  new Map(
    selectClusterNotes(notes, { clusterId, topics: table.topics })
      .filter(({ kind, restore }) => kind === 'loaded' || restore !== undefined)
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
  const filled = note.kind === 'loaded' ? listUserTopics(table).length : topics.length
  return { backup, at: note.at, topics, filled, isRestored: true }
}

/**
 * Lists the baselines, and adds to `unread` why it has skipped one. A restore may give new offsets, so for its topics
 * it replaces the backups before it.
 */
export async function* listBaselines(search: BaselineSearch, unread: string[]): AsyncGenerator<Baseline> {
  const { store, backups, clusterId, table, after, uncompared, signal } = search
  const own = backups.filter((one) => one.cluster_id === clusterId && one.topics > 0 && !isSavedCopy(one))
  const states = new Set(selectStateBackups(own))
  const unnoted = await findUnnotedTruncations(search, [...states])
  const newest = selectNewestBackups(own)
  const compared = unique([
    ...newest,
    ...(after === 'backup' ? selectNewestBackups(own.slice(0, -1)) : []),
    ...own.filter((one) => getOriginal(one).name === uncompared),
    ...unnoted.map(({ backup }) => backup),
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
