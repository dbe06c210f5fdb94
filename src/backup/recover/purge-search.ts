// Finds the backups with the purged records of an incarnation. If a restore or a recovery has built it, the purge may
// have hit the former topic, whose records that load began with.
import { compact } from '../../collections.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import { parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { minOffset } from '../format/offsets.ts'
import {
  findPastRetention,
  joinLimits,
  listWindowBackups,
  type RetentionLimits,
  toRaisedSettings,
  toRetentionLimits,
} from '../history/past-retention.ts'
import type { Candidate, IncarnationFinder, TopicSearch } from './incarnation-finder.ts'
import { listUsableBackupsOnce } from './incarnations.ts'
import { choosePurgeSources, resolveRetention } from './purged-records.ts'
import type { TopicChain } from './topic-history.ts'

/** An incarnation, with the backups in which kdr looks for it. */
interface SearchedLife {
  readonly id: string
  readonly backups: readonly BackupManifest[]
}

interface FormerLife extends SearchedLife {
  /** The backup that the load has read. It is undefined if an earlier load has stood in for one. */
  readonly source: BackupManifest | undefined
  /** The offset in the former topic of each partition's first loaded record. */
  readonly firsts: readonly bigint[]
  readonly hasKeptOffsets: boolean
}

/** Returns null if kdr cannot repeat the load of this topic, or if --to-time has cut it. */
const findFormerLife = async (
  finder: IncarnationFinder,
  { id, backups }: SearchedLife,
  extents: readonly OffsetExtent[],
  signal: AbortSignal,
): Promise<FormerLife | null> => {
  const load = finder.findLoad(id)
  const repeated = load && (await finder.opened.tryOpenLoad(load.name, signal))
  const original = repeated?.recipe.original
  if (!repeated || original?.id == null || original.id === id || repeated.recipe.toTime !== null) return null
  const source = load.backups.find(({ name }) => name === original.backup.name)
  const history = source
    ? (await listUsableBackupsOnce(finder.opened, source.cluster_id, signal, [source.name])).backups
    : backups
  return {
    id: original.id,
    backups: history.filter(({ date }) => parseInstant(date) <= original.backup.at),
    source,
    firsts: repeated.sources.partitions.map(({ first }) => first),
    // The note of a load has no offsets of an empty partition, but the topic shows if that has begun again at 0.
    hasKeptOffsets:
      repeated.hasKeptOffsets && repeated.partitions.every(({ first }, at) => first <= (extents[at]?.start ?? 0n)),
  }
}

/** Lists an incarnation, and then the former topics in which an offset means the same record. */
const listLineage = async (
  finder: IncarnationFinder,
  life: SearchedLife,
  extents: readonly OffsetExtent[],
  signal: AbortSignal,
) => {
  const lives = [life]
  for (;;) {
    const former = await findFormerLife(finder, lives.at(-1) ?? life, extents, signal)
    if (!former?.hasKeptOffsets || lives.some(({ id }) => id === former.id)) return lives
    lives.push(former)
  }
}

/** Finds the most generous retention of each life in the disaster window before its last backup. */
const listPastLimits = async (
  finder: IncarnationFinder,
  { topic: name, restorePurged }: TopicSearch,
  lives: readonly SearchedLife[],
  signal: AbortSignal,
): Promise<readonly RetentionLimits[]> => {
  const limits: (RetentionLimits | undefined)[] = []
  for (const { id, backups: all } of lives) {
    const last = await finder.findLast(id, all)
    if (last === undefined) continue
    const { backups } = await listWindowBackups(finder.opened, last.name, null, signal)
    const query = { backups, topics: [{ name, id }], suspended: restorePurged?.suspended ?? {} }
    limits.push((await findPastRetention(finder.opened, query, signal)).get(name)?.generous)
  }
  return compact(limits)
}

interface PurgeQuery {
  readonly life: SearchedLife
  readonly extents: readonly OffsetExtent[]
  readonly configs: Candidate['configs']
  /** A backup of the oldest chain to use. */
  readonly named: BackupManifest | null
}

/** Searches by the most generous retention, because the last one may be the mistake that has deleted the records. */
const searchLineage = async (
  finder: IncarnationFinder,
  search: TopicSearch,
  { life, extents, configs, named }: PurgeQuery,
  signal: AbortSignal,
) => {
  const { topic, now, restorePurged } = search
  const lives = await listLineage(finder, life, extents, signal)
  async function* listChains(): AsyncGenerator<TopicChain> {
    for (const { id, backups } of lives) yield* finder.listChains(id, backups)
  }
  const last = resolveRetention(configs, restorePurged?.defaults ?? null)
  const present = toRetentionLimits(last)
  const former = toRaisedSettings(
    present,
    joinLimits([present, ...(await listPastLimits(finder, search, lives, signal))]),
  )
  const request = {
    topic,
    extents,
    retention: { ...last, ...former },
    formerRetention: former,
    now,
    oldestChain: named?.chain.id ?? null,
  }
  const chosen = await choosePurgeSources(listChains(), request, signal)
  return { ids: lives.map(({ id }) => id), chosen }
}

/** Searches for the records below the log starts of an incarnation. `ids` has its id, and those of its former topics. */
export const searchPurgedRecords = (
  finder: IncarnationFinder,
  search: TopicSearch,
  { key, extents, configs }: Candidate,
  named: BackupManifest | null,
  signal: AbortSignal,
) => searchLineage(finder, search, { life: { id: key, backups: finder.backups }, extents, configs, named }, signal)

/**
 * Searches for the purged records that a load has left out while it gave the others new offsets. They have no room
 * before those, so the former topic must be loaded again. Returns null if the retention would keep none of them.
 */
export const searchRenumberedLoad = async (
  finder: IncarnationFinder,
  search: TopicSearch,
  loaded: Candidate,
  named: BackupManifest | null,
  signal: AbortSignal,
) => {
  const former = await findFormerLife(finder, { id: loaded.key, backups: finder.backups }, loaded.extents, signal)
  if (former?.source === undefined || former.hasKeptOffsets) return null
  const original = await finder.open({ key: former.id, last: former.source })
  if (original.extents.length !== loaded.extents.length) return null
  const extents = original.extents.map(({ start, end }, at) => ({
    start: minOffset(start, former.firsts[at] ?? start),
    end,
  }))
  const { chosen } = await searchLineage(
    finder,
    search,
    { life: former, extents, configs: original.configs, named },
    signal,
  )
  return chosen?.hasRetained ? { original, chosen } : null
}
