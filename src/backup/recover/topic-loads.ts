// Lets the note of a load stand in for a backup. A load is a finished restore or recovery of a topic. It gives the
// topic a new id, which no backup has until the next one runs. Its note names its sources, so kdr can combine them
// again, and treats the result as a backup that was made right after the load.
//
// The result counts only if every partition has as many records as the note says.
import { sumBy, unique } from '../../collections.ts'
import { hasCode, KdrError } from '../../errors.ts'
import { formatInstant, type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest, GroupBackup, TopicBackup } from '../format/manifest.ts'
import { maxOffset } from '../format/offsets.ts'
import { listRestoreSources } from '../history/noted-losses.ts'
import { isLoadNote } from '../history/notes.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { type OpenedStore, openStoredTopic, readOnce, type StoredTopic } from '../read/opened-store.ts'
import { listStoredPartitions, type StoredPartition } from '../read/stored-partitions.ts'
import type { LoadedLogs } from '../resets/loaded-topics.ts'
import type { RestoreArchive } from '../restore/options.ts'
import { createBacklogFinder } from '../restore/share-backlog.ts'
import type { FormerTopic, RecipePart, RecoveryRecipe } from '../store/load-origin.ts'
import { type ResetNote, readAllNotes } from '../store/reset-notes.ts'
import { listTopicGroups } from './append-records.ts'
import { type CombineRequest, combineTopic } from './combined-archive.ts'
import { buildCombinedArchive, buildCombinedMetadata, type CombinedPartition } from './combined-manifest.ts'
import { readLaterSurvey } from './later-survey.ts'
import { appendPartition, createSegmentRewriter, type SegmentRewriter, toUnchangedSegment } from './route-records.ts'

const LOAD_NAME_PREFIX = 'load:'

/** One topic in the note of a load. */
export interface NotedLoad {
  /** The name under which `openStoredTopic` opens the load. Journals and later recipes have it. */
  readonly name: string
  readonly id: string
  readonly at: Instant
  readonly clusterId: string | null
  readonly logs: LoadedLogs
  /** The backups with its records that the store still has. */
  readonly backups: readonly BackupManifest[]
  readonly former: FormerTopic | undefined
  /** Only `kdr recover topic` after version 0.9.0 notes a recipe. */
  readonly recipe: RecoveryRecipe | undefined
}

export const countLoadedRecords = ({ logs = [] }: { readonly logs?: NotedLoad['logs'] | undefined }): number =>
  sumBy(logs, ([, start, end]) => end - start)

/** Lists the loads of a topic, newest first. A topic without an id cannot be told from others of its name. */
export const listNotedLoads = (
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
  topic: string,
): readonly NotedLoad[] =>
  notes
    .filter(isLoadNote)
    .flatMap((note) => {
      const { id = null, logs, former, origin } = note.topics.find(({ name }) => name === topic) ?? {}
      if (id === null || logs === undefined) return []
      const sources = listRestoreSources({ ...note, ...origin }, backups)
      const own = backups.filter(({ name }) => sources.includes(name))
      const { at, clusterId } = note
      return { name: `${LOAD_NAME_PREFIX}${id}`, id, at, clusterId, logs, backups: own, former, recipe: origin?.recipe }
    })
    .sort((one, other) => other.at - one.at)

/** Lists the recipes that may fit a note without one: that of a restore, or of a recovery by kdr 0.9.0. */
const guessRecipes = async (
  opened: OpenedStore,
  topic: string,
  load: NotedLoad,
  signal: AbortSignal,
): Promise<readonly RecoveryRecipe[]> => {
  const parts: RecipePart[] = []
  for (const { name, date } of load.backups) {
    const [log] = (await openStoredTopic(opened, name, topic, signal)).partitions
    if (log !== undefined)
      parts.push({ id: log.topicId, backup: { name, at: parseInstant(date) }, deletedBy: null, interrupted: false })
  }
  const own = parts.filter(({ id }) => id === parts[0]?.id)
  const original = own.at(-1)
  // A restore into the same topic has given it no new id, so its own backups stand for it.
  if (original === undefined || original.id === load.id) return []

  const plain: RecoveryRecipe = {
    base: original,
    continuation: null,
    original,
    appended: parts.filter((part) => !own.includes(part)),
    withheld: [],
    purged: null,
    toTime: null,
    retainedOnly: false,
    chosenAt: load.at,
  }
  const toTime = load.former?.toTime
  const earlier = own.slice(0, -1).map(({ backup }) => backup.name)
  if (toTime === undefined && earlier.length > 0)
    return [{ ...plain, continuation: original, purged: earlier.toReversed() }]
  const whole = toTime === undefined ? plain : { ...plain, base: null, continuation: original, toTime }
  return [whole, { ...whole, retainedOnly: true }]
}

/** Returns null if a source is gone or damaged, and throws any other error. */
const onLostSource = (error: unknown): null => {
  if (hasCode(error, 'no-such-backup', 'chain-broken') || (error instanceof KdrError && error.exit === 'corrupt'))
    return null
  throw error
}

/**
 * Lists the ways to follow a recipe in the store as it is now. The prune keeps only the backups that had records for
 * the load, and a merge may have replaced those around --to-time.
 */
const listRecipeVariants = async (
  opened: OpenedStore,
  topic: string,
  recipe: RecoveryRecipe,
  signal: AbortSignal,
): Promise<readonly RecoveryRecipe[]> => {
  const { base, continuation, original, purged, toTime } = recipe
  if (toTime !== null)
    return [
      recipe,
      { ...recipe, original: continuation ?? base ?? original },
      { ...recipe, base: null, continuation: original },
    ]
  if (purged === null) return [recipe]
  const left: string[] = []
  for (const name of purged) if (await openStoredTopic(opened, name, topic, signal).catch(onLostSource)) left.push(name)
  return [{ ...recipe, purged: left }]
}

const toCombineRequest = (
  topic: string,
  { base, continuation, original, appended, purged, retainedOnly, ...choices }: RecoveryRecipe,
  laterOffsets: CombineRequest['laterOffsets'],
): CombineRequest => ({
  ...choices,
  topic,
  retainedOnly: retainedOnly || undefined,
  sources: {
    base,
    continuation,
    original,
    appended,
    purged: purged && {
      backups: purged,
      searched: purged,
      starts: [],
      retention: {},
      formerRetention: {},
      warnings: [],
    },
    lives: [],
    damage: [],
    notes: [],
    loads: [],
    unrepeated: null,
  },
  saved: null,
  live: null,
  laterOffsets,
  skipsCheck: true,
})

const toStoredTopic = (archive: RestoreArchive, topic: string): StoredTopic => ({
  archive,
  chain: [archive],
  partitions: listStoredPartitions([archive], [topic]),
})

/** Moves the records of each partition to the offsets from `starts` on, and each group with its next unread record. */
const renumberRecords = async (
  rewrite: SegmentRewriter,
  partitions: readonly StoredPartition[],
  starts: readonly bigint[],
  groups: readonly GroupBackup[],
  signal: AbortSignal,
) => {
  const ends = [...starts]
  const rows: CombinedPartition[] = []
  const translated = new Map<GroupBackup['offsets'][number], bigint>()
  for (const source of partitions) {
    const { partition } = source
    const start = starts[partition] ?? 0n
    const commits = groups.flatMap(({ offsets }) => offsets.filter((row) => row.partition === partition))
    const onRecord = (old: bigint, offset: bigint) => {
      for (const row of commits) if (old < BigInt(row.offset)) translated.set(row, offset + 1n)
    }
    const moved = await appendPartition(rewrite, { source, choosePartition: () => partition, ends, onRecord }, signal)
    rows.push({ segments: moved.map(([, segment]) => segment), gaps: [], largestBatch: 0, end: start })
  }
  const placed = groups.map((group) => ({
    ...group,
    offsets: group.offsets.map((row) => ({
      ...row,
      offset: String(translated.get(row) ?? starts[row.partition] ?? 0),
    })),
  }))
  return { rows, placed }
}

/**
 * Returns the combined records as a backup of the loaded topic would have them: under its id, and at its offsets.
 * Returns null if they are not the records of this load.
 */
const toLoadedTopic = async (
  combined: RestoreArchive,
  topic: string,
  load: NotedLoad,
  signal: AbortSignal,
): Promise<(StoredTopic & Pick<RepeatedLoad, 'hasKeptOffsets'>) | null> => {
  const partitions = listStoredPartitions([combined], [topic])
  const logs = new Map(load.logs.map(([partition, start, end]) => [partition, { start, records: end - start }]))
  const isWhole =
    sumBy(partitions, ({ records }) => records) === countLoadedRecords(load) &&
    partitions.every(({ partition, records }) => records === (logs.get(partition)?.records ?? 0))
  if (!isWhole) return null

  const metadata = await combined.metadata(signal)
  const description = { ...(metadata.topics[0] as TopicBackup), id: load.id }
  const build = (rows: readonly CombinedPartition[], groups: Parameters<typeof buildCombinedMetadata>[1]) => {
    const toEnd = ({ segments, end }: CombinedPartition) =>
      maxOffset(end, BigInt(segments.at(-1)?.segment.lastOffset ?? -1) + 1n)
    const archive = buildCombinedArchive(
      { toTime: null, base: load.name, saved: null },
      { ...combined.manifest, backup_date: formatInstant(load.at) },
      buildCombinedMetadata([description], groups, metadata, metadata.acls),
      [rows.map((row) => ({ ...row, end: toEnd(row) }))],
    )
    return toStoredTopic(archive, topic)
  }

  // A partition without records begins where the load has left it: at its old end if it has kept that offset.
  const kept = new Set(load.former?.kept.map(([partition]) => partition) ?? partitions.keys())
  const starts = partitions.map(({ partition, end }) =>
    BigInt(logs.get(partition)?.start ?? (kept.has(partition) ? end : 0)),
  )
  const groups = await listTopicGroups(toStoredTopic(combined, topic), topic, signal)
  const rows = partitions.map(({ segments, largestBatch, end, records }): CombinedPartition => {
    // Offsets after the last record, such as those of transaction markers, were not loaded.
    return { segments: segments.map(toUnchangedSegment), gaps: [], largestBatch, end: records > 0 ? 0n : end }
  })
  const inPlace = build(rows, groups)
  if (
    inPlace.partitions.every(({ first, end, records }, at) => first === starts[at] && end === first + BigInt(records))
  )
    return { ...inPlace, hasKeptOffsets: true }

  // The load has given the records other offsets, as if it had appended them to an empty topic.
  const findBacklog = createBacklogFinder(metadata)
  const rewrite = createSegmentRewriter(async (at) => findBacklog(at) !== undefined)
  const moved = await renumberRecords(rewrite, partitions, starts, groups, signal)
  return { ...build(moved.rows, moved.placed), hasKeptOffsets: false }
}

/** The records of a load, at the offsets that they had in the former topic. Appended ones follow those. */
interface LoadSources {
  readonly partitions: readonly StoredPartition[]
  readonly isCompacted: boolean
}

const toLoadSources = async (combined: RestoreArchive, topic: string, signal: AbortSignal): Promise<LoadSources> => {
  const { topics, inheritedSettings } = await combined.metadata(signal)
  const policy = { ...inheritedSettings, ...topics[0]?.configs }['cleanup.policy'] ?? ''
  return { partitions: listStoredPartitions([combined], [topic]), isCompacted: policy.includes('compact') }
}

/** Combines the sources of a load again. Returns null if they no longer give its records. */
const repeatLoad = async (opened: OpenedStore, topic: string, load: NotedLoad, signal: AbortSignal) => {
  const recipes = load.recipe
    ? await listRecipeVariants(opened, topic, load.recipe, signal)
    : await guessRecipes(opened, topic, load, signal).catch(onLostSource)
  for (const recipe of recipes ?? []) {
    const survey = await readLaterSurvey(opened, { topic, clusterId: load.clusterId }, recipe.original, signal)
    const request = toCombineRequest(topic, recipe, survey?.groups ?? [])
    const repeated = await combineTopic(opened, request, () => {}, signal)
      .then(async ({ archive, borrowing }) => {
        const stored = await toLoadedTopic(archive, topic, load, signal)
        return stored && { ...stored, borrowing, recipe, sources: await toLoadSources(archive, topic, signal) }
      })
      .catch(onLostSource)
    if (repeated !== null) return repeated
  }
  return null
}

interface RepeatedLoad extends StoredTopic {
  readonly recipe: RecoveryRecipe
  readonly sources: LoadSources
  /** Whether every record has the offset that it had in the former topic. */
  readonly hasKeptOffsets: boolean
}

/** A store that also opens the loads of one topic. */
export interface StoreWithLoads extends OpenedStore {
  /** The newest load of each topic id, newest first. */
  readonly loads: readonly NotedLoad[]
  /** The notes of all clusters. */
  readonly notes: readonly ResetNote[]
  /** Returns null if the store no longer has all records of the load with this name. */
  tryOpenLoad(name: string, signal: AbortSignal): Promise<RepeatedLoad | null>
}

/**
 * Reads the notes of the store, so that `openStoredTopic` also opens the loads of a topic. Throws the store's errors.
 */
export const withTopicLoads = async (
  opened: OpenedStore | StoreWithLoads,
  topic: string,
  signal: AbortSignal,
): Promise<StoreWithLoads> => {
  if ('loads' in opened) return opened
  const { notes, backups } = await readOnce(opened, 'notes', async () => {
    const read = await readAllNotes(opened.store, signal)
    return { notes: read, backups: read.length === 0 ? [] : (await scanBackupStore(opened.store, signal)).backups }
  })
  const all = listNotedLoads(notes, backups, topic)
  const repeated = new Map<string, RepeatedLoad | null>()

  const tryOpenLoad: StoreWithLoads['tryOpenLoad'] = async (name, opening) => {
    if (!repeated.has(name)) {
      let stored: RepeatedLoad | null = null
      for (const load of all) if (load.name === name) stored ??= await repeatLoad(extended, topic, load, opening)
      repeated.set(name, stored)
    }
    return repeated.get(name) ?? null
  }
  const openLoad: OpenedStore['openLoad'] = async (name, opening) => {
    if (!name.startsWith(LOAD_NAME_PREFIX)) return null
    const stored = await tryOpenLoad(name, opening)
    if (stored !== null) return stored
    throw new KdrError(`${opened.store.location} no longer has the backups from which ${topic} was last recovered`, {
      code: 'no-such-backup',
      hint: 'put them back, or begin a new recovery',
    })
  }
  const loads = unique(all.map(({ id }) => id)).flatMap((id) => all.find((load) => load.id === id) ?? [])
  const extended: StoreWithLoads = { ...opened, loads, notes, tryOpenLoad, openLoad }
  return extended
}
