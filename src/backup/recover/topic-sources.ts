// Chooses the backups from which `kdr recover topic` rebuilds a topic. Topics of the same name with different ids are
// incarnations. A recovery restores one of them, the original, and appends the records of the later ones.
//
// - With --backup, the original is the topic in that backup.
// - With --to-time, it is the incarnation of that time, or the first one of the same incident.
// - With --restore-purged, it is the live topic or the deleted one. Its backups add the records that Kafka has deleted,
//   and so do those of the topic from which kdr has restored it.
// - Otherwise kdr goes back from the live topic through one incident. It stops at an incarnation that was restored from
//   an earlier one, where the next older one ended more than a day earlier, or at one that was gone before
//   --deleted-since. It joins no incarnation whose loss was accepted to a later one.
//
// An incarnation that kdr has loaded counts even if no backup has it: see topic-loads.ts.
//
// The live topic is the one that has the name in the cluster now. Before a recovery replaces it, kdr saves it as a
// backup, the saved copy. An incident is a series of deletions and recreations, each within a day of the one before.

import { KdrError } from '../../errors.ts'
import { advise, kdr, kdrNext, kdrWithout, type Message } from '../../model/advice.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { findClusterBackup } from '../choose/latest.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { describeTruncation, findTruncatedTopics, formatRestoreBeside } from '../history/truncations.ts'
import { formatGapRestore } from '../read/chain-gaps.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { type FirstRecord, MAX_COMPARED_PARTITIONS } from './compare-records.ts'
import { describeLife } from './describe-lives.ts'
import {
  type Candidate,
  INCIDENT_WINDOW_MS,
  type IncarnationFinder,
  isTrimmed,
  openSearch,
  type TopicSearch,
} from './incarnation-finder.ts'
import type { StoredIncarnation } from './incarnations.ts'
import { searchPurgedRecords, searchRenumberedLoad } from './purge-search.ts'
import { type JudgedLife, listPartNames, type TopicSources } from './recipe.ts'
import { countLoadedRecords, type NotedLoad, withTopicLoads } from './topic-loads.ts'

type SearchResult =
  | { readonly target: TopicSources; readonly remainder?: string }
  /** `isIntact`: the live topic needs no such recovery. */
  | { readonly blocked: string; readonly hint: Message; readonly isIntact?: boolean }

const adviseOnBadWrites = (topic: string): Message =>
  advise`to undo bad writes, which removes every record after TIME, also the good ones:
    ${kdr('recover', 'topic', topic, '--to-time', 'TIME')}`

/** kdr cannot tell a purge from ordinary expiry, so it only offers the flag. */
const adviseOnPurge = (topic: string): Message =>
  advise`after a purge or a wrong retention, to restore the deleted records and keep the newer ones:
    ${kdrWithout('--retained-only', 'recover', 'topic', topic, '--restore-purged')}; `

const explainNoOldTopic = ({ topic, live }: TopicSearch, store: string, damage: readonly string[]): SearchResult =>
  live === null
    ? {
        blocked: [`${store} has no backup of this cluster with a topic ${topic}`, ...damage].join('; '),
        hint: advise`${kdrNext('backup', 'list', '--store', store)}; --backup NAME takes a backup of another cluster`,
      }
    : {
        blocked: [`${topic} exists, and the store has no earlier topic of this name that it lacks`, ...damage].join(
          '; ',
        ),
        hint: advise`${isTrimmed(live) ? adviseOnPurge(topic) : ''}${adviseOnBadWrites(topic)};
            to find an unfinished recovery: ${kdr('runs', 'list')}`,
        isIntact: damage.length === 0 && !live.interrupted,
      }

const explainLeftOutTopic = (topic: string, life: JudgedLife): SearchResult => ({
  blocked: describeLife(topic, life),
  hint: advise`to bring it back all the same:
    ${kdrWithout('--deleted-since', 'recover', 'topic', topic, '--backup', life.backup?.name ?? 'NAME')}`,
  isIntact: life.fate === 'deleted-before',
})

/**
 * Whether the notes of whole loads lead from `earlier` to `later`. Their first records may not show that, once the
 * prune has deleted the backups of purged records.
 */
const isLoadedFrom = (finder: IncarnationFinder, later: Candidate, earlier: Candidate): boolean => {
  // Iterating over a Set also visits the ids that the loop adds.
  const ids = new Set(later.interrupted ? [] : [later.key])
  for (const id of ids) {
    const load = finder.findLoad(id)
    if (load?.former?.id == null || load.former.toTime !== undefined || countLoadedRecords(load) === 0) continue
    const { appended = [], withheld = [] } = load.recipe ?? {}
    for (const source of [load.former, ...appended])
      if (source.id !== null && !withheld.includes(source.id)) ids.add(source.id)
  }
  return later.key !== earlier.key && ids.has(earlier.key)
}

/** The note of a whole restore names no former topic, but the backups that it has loaded. */
const isLoadedFromBackupOf = async (finder: IncarnationFinder, later: Candidate, earlier: Candidate) => {
  const load = later.interrupted ? undefined : finder.findLoad(later.key)
  if (load === undefined || load.former !== undefined || countLoadedRecords(load) === 0) return false
  for (const backup of load.backups) if ((await finder.findKey(backup)) === earlier.key) return true
  return false
}

/** Returns the index of the first of the `later` incarnations that has the records of `earlier`, or -1. */
const findHeir = async (finder: IncarnationFinder, later: readonly Candidate[], earlier: Candidate) => {
  for (const [at, each] of later.entries())
    if (
      isLoadedFrom(finder, each, earlier) ||
      (await isLoadedFromBackupOf(finder, each, earlier)) ||
      (await finder.isRestoredFrom(each, earlier))
    )
      return at
  return -1
}

/** Returns the last backup of a deleted topic if its recovery has ended at an earlier one, as when an archive was away. */
const findUnusedBackup = (load: NotedLoad | undefined, { key, last, at }: Candidate): BackupManifest | null => {
  const { original, toTime } = load?.recipe ?? {}
  return original?.id === key && original.deletedBy !== null && toTime === null && original.backup.at < at ? last : null
}

/** Says why a deleted incarnation does not belong to the incident, or returns null if it does. */
const findExclusion = async (
  finder: IncarnationFinder,
  { deletedSince, toTime }: TopicSearch,
  earlier: Candidate,
  hasLater: boolean,
): Promise<JudgedLife['fate'] | null> => {
  if (earlier.last === null) return null
  if (deletedSince !== undefined && (await finder.wasGoneBy(earlier, deletedSince))) return 'deleted-before'
  const acceptedAt = finder.findAcceptance(earlier)
  return hasLater && acceptedAt !== null && acceptedAt <= (toTime ?? Infinity) ? 'accepted' : null
}

/** Collects the incarnations of one incident, newest first, and those that it has come across and leaves out. */
const collectIncident = async (
  finder: IncarnationFinder,
  search: TopicSearch,
  usesLoad?: (load: NotedLoad) => boolean,
) => {
  let seen: Candidate[] = []
  let unused: BackupManifest | null = null
  const reasons = new Map<Candidate, JudgedLife['fate']>()
  // `lost` is the oldest incarnation so far that may be the topic to bring back. The live topic cannot be that one, nor
  // can a topic that an unfinished recovery has loaded, or has saved and deleted.
  let lost: Candidate | undefined
  // A load is of no use once a later one has replaced its topic, or if it belongs to another incident.
  const isWanted = (load: NotedLoad) =>
    usesLoad?.(load) === true &&
    seen.every(({ key, interrupted }) => interrupted || finder.findLoad(key) === undefined) &&
    (lost === undefined || lost.at - load.at <= INCIDENT_WINDOW_MS)

  for await (const earlier of finder.listCandidates(isWanted)) {
    const heir = await findHeir(finder, seen, earlier)
    if (heir >= 0) {
      seen = seen.slice(0, heir + 1)
      unused = findUnusedBackup(finder.findLoad(seen[heir]?.key), earlier)
      break
    }
    const isOlder = lost !== undefined && lost.at - earlier.at > INCIDENT_WINDOW_MS
    const hasLater = seen.some(({ interrupted }) => !interrupted)
    const why = isOlder ? 'older' : await findExclusion(finder, search, earlier, hasLater)
    seen.push(earlier)
    if (why !== null) reasons.set(earlier, why)
    // A load already has the records of the earlier incarnations that were wanted.
    if (earlier.isLoad || why === 'older' || why === 'deleted-before') break
    if (earlier.last !== null && !earlier.interrupted && !(await finder.wasSaved(earlier))) lost = earlier
  }
  return {
    unused,
    parts: seen.filter((each) => !reasons.has(each)),
    leftOut: [...reasons].filter(([each]) => seen.includes(each)),
  }
}

type Fates = readonly (readonly [Candidate, JudgedLife['fate']])[]

const listFates = (original: Candidate, appended: readonly Candidate[]): Fates => [
  [original, 'restored'],
  ...appended.map((each) => [each, 'appended'] as const),
]

/** Builds the sources of a recovery without --to-time. `later` has the newest incarnation first. */
const toSources = (
  finder: IncarnationFinder,
  original: Candidate,
  later: readonly Candidate[],
  leftOut: Fates = [],
) => ({
  base: finder.toPart(original),
  continuation: null,
  original: finder.toPart(original),
  appended: later.toReversed().map((each) => finder.toPart(each)),
  lives: finder.judgeLives([...leftOut, ...listFates(original, later)]),
  purged: null,
  damage: finder.listDamage(original.at),
  notes: [],
  loads: [],
  unrepeated: null,
})

/**
 * Whether the logs have begun again under the same topic id, as on emptied disks. They then begin with records that are
 * newer than the backup, at offsets for which the backup has other records. Such a topic counts as a later incarnation.
 */
const hasBegunAgain = async (later: Candidate, { stored }: Candidate): Promise<boolean> => {
  const filled = new Map(stored?.partitions.flatMap((log) => (log.records > 0 ? [[log.partition, log] as const] : [])))
  const isShorter = later.extents.some(({ end }, partition) => end < (filled.get(partition)?.end ?? 0n))
  const firsts = await later.firsts()
  const isNewer = ({ partition, record }: FirstRecord) => record.timestamp > (filled.get(partition)?.maxTimestamp ?? -1)
  const isReused = ({ partition, record }: FirstRecord) => record.offset < (filled.get(partition)?.end ?? 0n)
  return firsts.every(isNewer) && (isShorter || firsts.some(isReused))
}

/** Chooses the sources for --backup. It refuses if a later incarnation already has the records of that backup. */
const chooseNamedSources = async (
  finder: IncarnationFinder,
  search: TopicSearch,
  last: BackupManifest,
): Promise<SearchResult> => {
  const { topic, live } = search
  const key = await finder.findKey(last)
  if (key === undefined)
    return { blocked: `${last.name} has no topic ${topic}`, hint: kdr('backup', 'show', last.name) }

  const original = await finder.open({ key, last })
  // Collect the incarnations that are newer than the named backup.
  const later: Candidate[] = []
  for await (const each of finder.listCandidates()) {
    if (each.key === key && each.at > original.at && (await hasBegunAgain(each, original))) {
      // kdr has compared only some partitions. The others may still have records of the backup.
      later.push({ ...each, interrupted: (original.stored?.partitions.length ?? 0) > MAX_COMPARED_PARTITIONS })
      break
    }
    if (each.key === key && each.last !== null) break
    if (each.at < original.at) break
    if (key === live?.id || (await findHeir(finder, [each], original)) >= 0)
      return {
        blocked: `${each.last?.name ?? topic} already has records of ${last.name}: kdr would restore them twice`,
        isIntact: each.last === null && key !== live?.id,
        hint: advise`leave out --backup; ${adviseOnBadWrites(topic)};
            to restore truncated records into a new topic: ${formatRestoreBeside({ topic, last })}`,
      }
    // A recovery that began with this one has also appended those after it.
    const heir = await findHeir(finder, later, each)
    if (heir < 0) later.push(each)
    else later.splice(heir + 1)
  }
  return { target: toSources(finder, original, later) }
}

/** How many backups right after --to-time kdr opens to find the first one with the topic. */
const MAX_CONTINUATION_PROBES = 4

/**
 * The most incarnations that kdr searches for the records of a later one. On a Kafka without topic ids, each backup
 * counts as an incarnation.
 */
const MAX_COMPARED_INCARNATIONS = 8

/**
 * Returns whether `later` begins with records of an incarnation that is older than `first`. It does if an earlier
 * recovery built it, because a recovery puts the oldest incarnation at the start.
 */
const hasRecordsFromBefore = async (
  finder: IncarnationFinder,
  later: Candidate,
  first: Candidate,
): Promise<boolean> => {
  // The count stays null until the list, which has the newest first, has passed `first`.
  let compared: number | null = null
  for await (const each of finder.listCandidates()) {
    if (compared !== null && (await finder.hasRecordOf(later, each))) return true
    if (compared !== null) compared += 1
    else if (each.key === first.key) compared = 0
    if (compared === MAX_COMPARED_INCARNATIONS) break
  }
  return false
}

const explainUnfinishedRecovery = (topic: string): SearchResult => ({
  blocked: `a recovery of ${topic} has not finished: --to-time would mix up its parts`,
  hint: advise`finish it first, with ${kdrWithout('--to-time', 'recover', 'topic', topic)}`,
})

/**
 * Whether this load has given `earlier` purged records back that its last backup before --to-time lacks. Going back to
 * that backup would purge them again.
 */
const hasPurgedRecordsOf = async (
  finder: IncarnationFinder,
  { recipe, logs }: NotedLoad,
  earlier: Candidate,
  lastBeforeTime: StoredIncarnation | undefined,
): Promise<boolean> => {
  if (recipe?.purged == null || recipe.original.id !== earlier.key) return false
  if (lastBeforeTime?.key !== earlier.key) return true
  const partitions = (await finder.open(lastBeforeTime)).stored?.partitions ?? []
  return logs.some(([partition, start]) => (partitions[partition]?.first ?? 0n) > start)
}

/** Chooses the sources for --to-time, or returns null if the topic has no incarnation. */
const chooseSourcesAtTime = async (
  finder: IncarnationFinder,
  search: TopicSearch,
  toTime: Instant,
): Promise<SearchResult | null> => {
  const { topic } = search
  // List the incarnations from the last one before --to-time up to the newest, oldest first.
  const lastBeforeTime = await finder.findLastBefore(toTime)
  const incarnations: Candidate[] = []
  const isWanted = ({ at, recipe }: NotedLoad) => at <= toTime || recipe?.purged != null
  for await (const each of finder.listCandidates(isWanted)) {
    incarnations.unshift(each)
    if (each.key === lastBeforeTime?.key) break
  }
  if (incarnations.length === 0) return null

  // Choose the original among them. A later incarnation takes its place if it belongs to another incident, or if a
  // finished recovery has built it from the earlier ones, so that it already has their records. Any other is appended.
  let original = incarnations[0] as Candidate
  let appended: Candidate[] = []
  for (const next of incarnations.slice(1)) {
    const load = next.interrupted ? undefined : finder.findLoad(next.key)
    if (load && (load.at <= toTime || (await hasPurgedRecordsOf(finder, load, original, lastBeforeTime)))) {
      original = next
      appended = []
      continue
    }
    // Keep the incarnation that still existed at --to-time. All later ones were created after that time.
    if (next.isLoad || (appended.at(-1) ?? original).at >= toTime) continue

    const isAnotherIncident: boolean =
      toTime - original.at > INCIDENT_WINDOW_MS ||
      (!next.interrupted && (await findExclusion(finder, search, appended.at(-1) ?? original, true)) !== null)
    let hasRecordsOfParts = false
    for (const part of isAnotherIncident ? [] : [original, ...appended])
      hasRecordsOfParts ||= await finder.hasRecordOf(next, part)
    const hasOlderRecords: boolean =
      !isAnotherIncident && !hasRecordsOfParts && (await hasRecordsFromBefore(finder, next, original))
    if (next.interrupted && hasOlderRecords) return explainUnfinishedRecovery(topic)
    if (isAnotherIncident || (!next.interrupted && (hasRecordsOfParts || hasOlderRecords))) {
      original = next
      appended = []
    } else appended.push(next)
  }

  const { key } = original
  // Until the first backup of a loaded topic, only its load has the records that Kafka has deleted since.
  const loaded = lastBeforeTime?.key === key ? null : await finder.openLoad(key)
  const lastCopy = [lastBeforeTime, loaded !== null && loaded.at <= toTime ? loaded : undefined].find(
    (one) => one?.key === key,
  )
  const base = lastCopy ? { ...original, last: lastCopy.last } : null
  // The records between the base and --to-time come from the first copy after that time, because compaction and
  // retention have removed least from it.
  let continuation = base === null || base.last.name !== original.last?.name ? original : null
  for (const last of finder.backups
    .filter(({ date }) => parseInstant(date) > toTime)
    .slice(0, MAX_CONTINUATION_PROBES)
    .reverse())
    if ((await finder.findKey(last)) === key) continuation = { ...original, last }
  if (base === null && loaded !== null && isTrimmed(original)) continuation = { ...original, last: loaded.last }

  // Unless incarnations are appended, damaged backups after the continuation hide nothing from before --to-time.
  const continuationDate =
    appended.length === 0 && continuation?.last != null ? parseInstant(continuation.last.date) : 0
  const target = {
    base: base && finder.toPart(base, continuation === null),
    continuation: continuation && finder.toPart(continuation, false),
    original: finder.toPart(original),
    appended: appended.map((each) => finder.toPart(each)),
    lives: finder.judgeLives(listFates(original, appended)),
    purged: null,
    damage: finder.listDamage(
      base === null ? 0 : parseInstant(base.last.date),
      continuationDate > toTime ? continuationDate : undefined,
    ),
    notes: [],
    loads: [],
    unrepeated: null,
  }
  return { target }
}

/**
 * Finds the incarnation whose purged records are wanted, and the later ones, newest first. It is the live topic, or the
 * last one if that is deleted. It is an earlier one if the incident has begun with its deletion, or if an unfinished
 * recovery has saved and replaced it.
 */
const findPurgedIncarnation = async (finder: IncarnationFinder, search: TopicSearch) => {
  const { live } = search
  if (live !== null && !live.interrupted && isTrimmed(live))
    for await (const original of finder.listCandidates()) return { original, later: [], leftOut: [] }

  const { parts, leftOut } = await collectIncident(finder, search)
  const at = parts.findIndex((each) => !each.interrupted && isTrimmed(each))
  const [original, later] = [parts[at], parts.slice(0, at)]
  if (original === undefined) return null
  const isOldest = at === parts.findLastIndex(({ interrupted }) => !interrupted)
  return at === 0 || isOldest || (await finder.wasSaved(original)) ? { original, later, leftOut } : null
}

const withPurgedRecords = (
  finder: IncarnationFinder,
  sources: TopicSources,
  original: Candidate,
  chosen: NonNullable<Awaited<ReturnType<typeof searchPurgedRecords>>['chosen']>,
): TopicSources => {
  // A backup that kdr cannot use matters only if it may have offsets that the others lack.
  const olderDamage = chosen.wantsOlder ? finder.listDamage(0, parseInstant(chosen.first.date)) : []
  return {
    ...sources,
    base: finder.toPart({ ...original, last: chosen.first }, false),
    continuation: sources.original,
    purged: chosen.sources,
    notes: [...sources.notes, ...chosen.notes],
    damage: chosen.hasMissingOffsets ? finder.listDamage(0) : [...olderDamage, ...sources.damage],
  }
}

/**
 * Chooses the sources if a load has left out purged records, and has given the others new offsets. The former topic is
 * then the original. The loaded one adds only the records that clients have written since, like an interrupted load.
 */
const chooseReloadedSources = async (
  finder: IncarnationFinder,
  search: TopicSearch,
  named: BackupManifest | null,
  signal: AbortSignal,
): Promise<TopicSources | null> => {
  const later: Candidate[] = []
  for await (const each of finder.listCandidates()) {
    later.push({ ...each, interrupted: true })
    if (each.interrupted) continue
    // An unfinished recovery may have saved and replaced the loaded topic.
    const isWanted = each.last === null || (await finder.wasSaved(each))
    const found = isWanted ? await searchRenumberedLoad(finder, search, each, named, signal) : null
    if (found === null) return null
    const part = finder.toPart(found.original, false)
    const note = `${search.topic} got new offsets in its restore, so its settings and groups go back to ${part.backup?.name}`
    const sources = { ...toSources(finder, found.original, later), original: part, lives: [], notes: [note] }
    return withPurgedRecords(finder, sources, found.original, found.chosen)
  }
  return null
}

/** Chooses the sources for --restore-purged. `named` is a backup of the oldest chain to use. */
const choosePurgedSources = async (
  finder: IncarnationFinder,
  search: TopicSearch,
  named: BackupManifest | null,
  signal: AbortSignal,
): Promise<SearchResult> => {
  const { topic, live } = search
  const refuse = (why: string): SearchResult => ({
    blocked: [why, ...finder.listDamage(0)].join('; '),
    hint: advise`if the topic was deleted: ${kdrWithout('--restore-purged', 'recover', 'topic', topic)};
      to find an unfinished recovery: ${kdr('runs', 'list')}`,
    isIntact: live?.interrupted === false && !isTrimmed(live) && finder.listDamage(0).length === 0,
  })
  if (live?.id === null)
    return {
      blocked: `this Kafka has no topic ids, so kdr cannot tell which backups are of the present ${topic}`,
      hint: advise`restore a backup under another name:
        ${kdr('backup', 'restore', named?.name ?? 'NAME', 'all', '--topic', topic, '--topic-prefix', 'purged.', '--restore-purged')}`,
    }

  const found = await findPurgedIncarnation(finder, search)
  const own = found && (await searchPurgedRecords(finder, search, found.original, named, signal))
  const namedKey = named && (await finder.findKey(named))
  const reloaded = own?.chosen?.hasRetained ? null : await chooseReloadedSources(finder, search, named, signal)
  if (reloaded !== null && (named === null || namedKey === reloaded.original.id)) return { target: reloaded }
  if (found === null || own === null)
    return refuse(
      live === null ? `${topic} does not exist, and no backup has it` : `${topic} has no purged records to restore`,
    )

  if (named !== null && !own.ids.includes(namedKey ?? ''))
    return {
      blocked: `${named.name} is no backup of the purged topic ${topic}: it lacks that topic, or has one with another id`,
      hint: advise`leave out --backup: ${kdr('recover', 'topic', topic, '--restore-purged')}`,
    }
  if (own.chosen === null)
    return refuse(
      `no backup of ${topic}${named === null ? '' : ` from the chain of ${named.name} on`} has a record below its ` +
        'log start offsets (earlier topics of this name count only if kdr has restored it from them)',
    )
  const sources = toSources(finder, found.original, found.later, found.leftOut)
  return { target: withPurgedRecords(finder, sources, found.original, own.chosen) }
}

const searchSources = async (
  opened: OpenedStore,
  finder: IncarnationFinder,
  search: TopicSearch,
  signal: AbortSignal,
): Promise<SearchResult> => {
  const { topic, toTime, backup } = search
  const nothingFound = () => explainNoOldTopic(search, opened.store.location, finder.listDamage(0))
  const named = backup === null ? null : await findClusterBackup(opened.store, backup, search.clusterId, signal)
  if (search.restorePurged !== undefined) {
    const purged = await choosePurgedSources(finder, search, named, signal)
    if ('target' in purged || (search.live !== null && isTrimmed(search.live))) return purged
    // A deleted topic comes back even if no backup has a purged record of it.
    const deleted = await searchSources(opened, finder, { ...search, restorePurged: undefined }, signal)
    return 'target' in deleted ? deleted : purged
  }
  if (named !== null) return chooseNamedSources(finder, search, named)
  if (toTime !== null) return (await chooseSourcesAtTime(finder, search, toTime)) ?? nothingFound()

  // With --retained-only, the operator wants less of the old topic than a load with all its records has.
  const usesLoad = ({ recipe }: NotedLoad) =>
    search.retainedOnly !== true || recipe?.purged != null || recipe?.toTime != null
  const { parts, leftOut, unused } = await collectIncident(finder, search, usesLoad)
  // The original is the oldest incarnation of the incident that is not the result of an interrupted restore.
  const originalIndex = parts.findLastIndex(({ interrupted }) => !interrupted)
  const original = parts[originalIndex]
  if (original?.last != null) {
    const target = toSources(finder, original, parts.slice(0, originalIndex), leftOut)
    const load = finder.findUnrepeatedLoad(original.at)
    if (load === undefined) return { target }
    const unrepeated = { at: load.at, records: countLoadedRecords(load), isCut: load.former?.toTime !== undefined }
    return { target: { ...target, unrepeated } }
  }

  // There is no earlier incarnation to bring back. If the live topic was truncated, say so, and name its backup.
  const truncations =
    search.live === null ? [] : await findTruncatedTopics(opened.store, finder.backups, Infinity, signal)
  const truncated = truncations.find((each) => each.topic === topic && each.topicId === search.live?.id)
  if (truncated) return { blocked: describeTruncation(truncated), hint: formatRestoreBeside(truncated) }
  if (unused !== null)
    return {
      blocked: `${topic} was recovered from an earlier backup than ${unused.name}, and lacks the records in between`,
      hint: advise`to restore all old records beside it: ${formatRestoreBeside({ topic, last: unused })}`,
    }
  const foreign = search.live === null && leftOut.length === 0 ? await finder.findInOtherCluster() : undefined
  if (foreign !== undefined)
    return {
      blocked: `only backups of another cluster id, ${foreign.cluster_id}, have a topic ${topic}`,
      hint: advise`if this cluster has replaced that one: ${kdr('recover', 'topic', topic, '--backup', foreign.name)}`,
    }
  const excluded = finder.judgeLives(leftOut).at(-1)
  return excluded === undefined ? nothingFound() : explainLeftOutTopic(topic, excluded)
}

/** A recovery joins no records across a missing archive, so a restore has to load them into another topic. */
export const adviseOnRemainder = (backup: string, topic: string, store: string) => ({
  text: `to restore what the store still has of ${backup} into rest.${topic}`,
  command: formatGapRestore(backup, 'all', store, '--topic', topic, '--topic-prefix', 'rest.', '--restore-purged'),
})

/**
 * Chooses the sources of a recovery, or says why there are none. Throws the errors of the store and of damaged
 * archives, and `no-such-backup` for a named one.
 */
export const chooseTopicSources = async (
  opened: OpenedStore,
  search: TopicSearch,
  signal: AbortSignal,
): Promise<SearchResult> => {
  const withLoads = await withTopicLoads(opened, search.topic, signal)
  const finder = await openSearch(withLoads, search, signal)
  const addRemainder = async (hint: Message): Promise<Message> => {
    const rest = await finder.findTopicRemainder()
    if (rest === undefined) return hint
    const { text, command } = adviseOnRemainder(rest.name, search.topic, opened.store.location)
    return advise`${hint}; ${text}: ${command}`
  }
  const found = await searchSources(opened, finder, search, signal).catch(async (cause: unknown) => {
    if (!(cause instanceof KdrError) || cause.code !== 'chain-broken') throw cause
    const hint = await addRemainder('name an earlier backup with --backup')
    throw new KdrError(cause.message, { code: cause.code, exit: 'corrupt', hint, cause })
  })
  if ('blocked' in found) return { ...found, hint: await addRemainder(found.hint) }
  const rest = found.target.damage.length > 0 ? await finder.findTopicRemainder() : undefined
  const names = listPartNames(found.target)
  const loads = withLoads.loads
    .filter(({ name }) => names.includes(name))
    .map(({ name, backups }) => ({ name, backups: backups.map((backup) => backup.name) }))
  const target = { ...found.target, loads }
  return rest === undefined ? { target } : { target, remainder: rest.name }
}
