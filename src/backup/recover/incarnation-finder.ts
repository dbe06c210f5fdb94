// Opens the incarnations of one topic for a recovery, and compares them: the live topic, those in backups, and those of
// which only the note of a load knows. topic-sources.ts defines these terms, and chooses among the incarnations.

import { compact, sumBy } from '../../collections.ts'
import { hasLoadModeConfigs, type OffsetExtent } from '../../model/contents.ts'
import type { BrokerConfigDefaults } from '../../model/retention.ts'
import { formatInstant, hours, type Instant, parseInstant } from '../../units.ts'
import { findRemainder } from '../choose/latest.ts'
import type { BackupManifest, TopicBackup } from '../format/manifest.ts'
import { createEndFinder } from '../history/lives.ts'
import { findSettlement } from '../history/notes.ts'
import type { SuspendedRetention } from '../history/past-retention.ts'
import type { TopicStateReader } from '../history/topic-states.ts'
import { readCutTime } from '../moment/rewind.ts'
import { getGeneration, isSavedCopy, orderBackups } from '../read/chain-ids.ts'
import { openStoredTopic, readOnce, type StoredTopic } from '../read/opened-store.ts'
import { openArchive } from '../read/read-archive.ts'
import { type FirstRecord, readFirstRecords } from './compare-records.ts'
import {
  createStateReader,
  findTopicKey,
  listIncarnations,
  listUsableBackupsOnce,
  NO_ID_PREFIX,
  type StoredIncarnation,
  type TopicPart,
} from './incarnations.ts'
import { listStoredExtents } from './purged-records.ts'
import type { JudgedLife } from './recipe.ts'
import { findLastBackup, hadAnyRecord, listTopicChains, type TopicChain } from './topic-history.ts'
import { countLoadedRecords, type NotedLoad, type StoreWithLoads } from './topic-loads.ts'

export interface TopicSearch {
  readonly topic: string
  readonly clusterId: string | null
  readonly toTime: Instant | null
  /** The backup that the operator has named. */
  readonly backup: string | null
  /** An incarnation that was gone by this time does not belong to the incident. */
  readonly deletedSince?: Instant | undefined
  readonly retainedOnly?: true | undefined
  /** Set with `--restore-purged`. The brokers' defaults decide the retention of a topic that has none of its own. */
  readonly restorePurged?:
    | { readonly defaults: BrokerConfigDefaults; readonly suspended: SuspendedRetention }
    | undefined
  /** The live topic with the first records of some partitions, or null if no topic has this name now. */
  readonly live: {
    readonly id: string | null
    readonly interrupted: boolean
    readonly firsts: readonly FirstRecord[]
    readonly extents: readonly OffsetExtent[]
    readonly configs: TopicBackup['configs']
  } | null
  readonly now: Instant
}

/** An incarnation that came and went within this time belongs to the same incident as the one before it. */
export const INCIDENT_WINDOW_MS = hours(24)

/** An incarnation that the search has opened. `at` is the date of its last backup, or now for the live topic. */
export interface Candidate {
  /** The topic id, or on a Kafka without topic ids a substitute that begins with `NO_ID_PREFIX`. */
  readonly key: string
  /** The last backup with this incarnation, or null for the live topic. */
  readonly last: BackupManifest | null
  readonly at: Instant
  /** Set if `last` is no backup in the store, but stands for a load. */
  readonly isLoad?: true
  readonly interrupted: boolean
  /** Reads the first record of some partitions. They show whether the topic was restored from an earlier one. */
  readonly firsts: () => Promise<readonly FirstRecord[]>
  readonly stored: StoredTopic | null
  readonly extents: readonly OffsetExtent[]
  readonly configs: TopicBackup['configs']
}

/** Whether Kafka has deleted records at the start of a log. */
export const isTrimmed = ({ extents }: Pick<Candidate, 'extents'>): boolean => extents.some(({ start }) => start > 0n)

type UsableBackups = Awaited<ReturnType<typeof listUsableBackupsOnce>>

/**
 * Returns the functions that describe what the search has found. `unusable` and `excluding` grow while the search opens
 * backups.
 */
const createPartDescriber = (
  { topic, now, toTime }: TopicSearch,
  backups: UsableBackups['backups'],
  unusable: UsableBackups['unusable'],
  excluding: ReadonlySet<BackupManifest>,
) => {
  const findExcluding = (since: Instant, until = Infinity) =>
    [...excluding].find(({ date }) => parseInstant(date) > since && parseInstant(date) <= until)

  /** Returns `TopicPart.deletedBy` for the incarnation whose last backup this is. */
  const findDeletionTime = (last: BackupManifest, until: Instant | null): Instant | null => {
    const at = parseInstant(last.date)
    // A saved copy has lost nothing, because kdr deletes a topic only if its copy has all its records.
    if (isSavedCopy(last) || (until !== null && at >= until)) return null

    // Find the next backup that would have the topic if it still existed: one of the same chain, or one of the whole
    // cluster. Only chains of the whole cluster have a number (generation) above 0.
    const isReadable = (other: BackupManifest) => !unusable.some(({ name }) => name === other.name)
    const next = backups.find(
      (other) =>
        parseInstant(other.date) > at &&
        (other.chain.id === last.chain.id || getGeneration(other) > 0) &&
        isReadable(other),
    )

    // If a later backup has only the topic's settings, the topic still existed then, and may have until now.
    return Math.min(next === undefined || findExcluding(at) !== undefined ? now : parseInstant(next.date), until ?? now)
  }

  /**
   * Describes an incarnation as a part. `isLast` is false for a copy that a later one continues, or that continues one.
   */
  const toPart = (
    { key, last, interrupted }: Pick<Candidate, 'key' | 'last' | 'interrupted'>,
    isLast = true,
  ): TopicPart => ({
    id: key.startsWith(NO_ID_PREFIX) ? null : key,
    backup: last && { name: last.name, at: parseInstant(last.date) },
    deletedBy: last !== null && isLast ? findDeletionTime(last, toTime) : null,
    interrupted,
  })

  /** Describes the lives among these incarnations, oldest first. What a restore was still loading is no life. */
  const judgeLives = (fates: Iterable<readonly [Candidate, JudgedLife['fate']]>): readonly JudgedLife[] =>
    [...fates]
      .filter(([{ interrupted }]) => !interrupted)
      .sort(([one], [other]) => one.at - other.at)
      .map(([each, fate]) => ({
        backup: toPart(each).backup,
        deletedBy: each.last && findDeletionTime(each.last, null),
        toTime,
        records: sumBy(each.extents, ({ start, end }) => Number(end - start)),
        fate,
      }))

  /** Describes the backups of this period that may hide records: damaged ones, and those that exclude the topic. */
  const listDamage = (since: Instant, until = Infinity): readonly string[] => [
    ...compact([findExcluding(since, until)]).map(
      ({ name }) => `${name} leaves out the records of ${topic} on purpose`,
    ),
    ...unusable
      .filter(({ date }) => parseInstant(date) > since && parseInstant(date) <= until)
      .slice(0, 3)
      .map(({ name, why }) => `kdr cannot use the backup ${name}, which may have more records of ${topic}: ${why}`),
  ]

  return { toPart, judgeLives, listDamage }
}

/** The live topic as the search was given it and as a candidate, and the way to its backups. */
interface LiveIncarnation {
  readonly live: TopicSearch['live']
  readonly current: Candidate | null
  readonly listChains: (id: string) => AsyncGenerator<TopicChain>
}

/** Returns the functions that tell by their records whether one incarnation comes from another. */
const createRecordComparison = (
  opened: StoreWithLoads,
  backups: UsableBackups['backups'],
  { live, current, listChains }: LiveIncarnation,
  signal: AbortSignal,
) => {
  /** Reads the first records of the live topic from its oldest backup, if Kafka has deleted them since. */
  const readPurgedFirsts = async (): Promise<readonly FirstRecord[]> => {
    let oldest: StoredTopic | undefined
    if (live?.id != null && isTrimmed(live))
      for await (const { stored } of listChains(live.id))
        if (stored.partitions.some(({ records }) => records > 0)) oldest = stored
    return oldest === undefined ? [] : readFirstRecords(oldest, signal)
  }

  /** Returns whether `later` begins, or once began, with a record that the other incarnation has. */
  const hasRecordOf = async (later: Candidate, { stored }: Candidate): Promise<boolean> =>
    stored !== null &&
    ((await hadAnyRecord(opened, backups, stored, await later.firsts(), signal)) ||
      (later === current && (await hadAnyRecord(opened, backups, stored, await readPurgedFirsts(), signal))))

  /** Returns whether a finished restore has built `later` from `earlier`. */
  const isRestoredFrom = async (later: Candidate, earlier: Candidate): Promise<boolean> =>
    !later.interrupted && hasRecordOf(later, earlier)

  return { hasRecordOf, isRestoredFrom }
}

/** Lists the usable backups, and returns the search functions that the kinds of recovery share. */
export const openSearch = async (opened: StoreWithLoads, search: TopicSearch, signal: AbortSignal) => {
  const { topic, live, now, toTime } = search
  const { listing, backups, ...listed } = await listUsableBackupsOnce(opened, search.clusterId, signal, [
    search.backup,
    toTime,
  ])
  const unusable = [...listed.unusable]
  const onDamage = ({ name, date }: BackupManifest, why: string) => unusable.push({ name, date, why })
  /** The opened backups that have only the settings of the topic. They show that it still existed then. */
  const excluding = new Set<BackupManifest>()
  const readState = createStateReader(opened, signal, onDamage)

  const open = async ({ key, last }: StoredIncarnation): Promise<Candidate> => {
    const stored = await openStoredTopic(opened, last.name, topic, signal)
    const configs = (await stored.archive.metadata(signal)).topics.find(({ name }) => name === topic)?.configs ?? {}
    const interrupted = hasLoadModeConfigs(new Map(Object.entries(configs)))
    return {
      key,
      last,
      at: parseInstant(last.date),
      interrupted,
      stored,
      extents: listStoredExtents(stored, topic),
      configs,
      firsts: () => readFirstRecords(stored, signal),
    }
  }

  const current: Candidate | null = live && {
    key: live.id ?? NO_ID_PREFIX,
    last: null,
    at: now,
    interrupted: live.interrupted,
    stored: null,
    extents: live.extents,
    configs: live.configs,
    firsts: async () => live.firsts,
  }

  const clusterIds = new Set([search.clusterId, ...backups.map(({ cluster_id }) => cluster_id)])
  const loads = opened.loads.filter(({ clusterId }) => clusterIds.has(clusterId))
  const findLoad = (key: string | undefined): NotedLoad | undefined => loads.find(({ id }) => id === key)
  const unrepeated = new Set<NotedLoad>()

  /** Whether this backup ran while the topic was being loaded, and has no record that the finished load lacks. */
  const isPartOfLoad = async (last: BackupManifest, load: NotedLoad): Promise<boolean> => {
    if (isSavedCopy(last) || last.name === search.backup || load.former?.id === load.id) return false
    const { interrupted, stored } = await open({ key: load.id, last })
    return interrupted && sumBy(stored?.partitions ?? [], ({ records }) => records) <= countLoadedRecords(load)
  }

  /** A backup that has only a part of a load counts as lacking the topic, so that the load stands in for it. */
  const read: TopicStateReader = async (backup) => {
    const state = await readState(backup)
    if (state?.excluded.has(topic)) excluding.add(backup)
    const load = findLoad(findTopicKey(state, topic))
    if (state === null || load === undefined || !(await isPartOfLoad(backup, load))) return state
    if ((await opened.tryOpenLoad(load.name, signal)) !== null)
      return {
        ...state,
        topics: new Map([...state.topics].filter(([name]) => name !== topic)),
        deleted: new Set([topic]),
      }
    unrepeated.add(load)
    return state
  }
  const findKey = async (backup: BackupManifest) => findTopicKey(await read(backup), topic)

  /**
   * Opens the load of this incarnation like a backup of that time. Returns null if there is none that kdr can repeat.
   */
  const openLoad = async (key: string): Promise<(Candidate & StoredIncarnation) | null> => {
    const load = findLoad(key)
    const stored = load && (await opened.tryOpenLoad(load.name, signal))
    if (!stored) return null
    const { backupManifest } = stored.archive
    const chain = { ...backupManifest.chain, id: load.name }
    const last = { ...backupManifest, name: load.name, date: formatInstant(load.at), chain }
    return { ...(await open({ key, last })), last, isLoad: true }
  }

  /**
   * Yields the incarnations, newest first, beginning with the live topic. Of those that no backup has, it yields the
   * ones whose load `isWanted`.
   */
  async function* listCandidates(isWanted?: (load: NotedLoad) => boolean): AsyncGenerator<Candidate> {
    let pending = loads.filter(({ id }) => id !== current?.key)
    async function* listLoadsAfter(found?: StoredIncarnation): AsyncGenerator<Candidate> {
      // A load comes after its sources, whatever the clocks of two machines say.
      const isLater = ({ at, backups: sources }: NotedLoad) =>
        found === undefined ||
        at > parseInstant(found.last.date) ||
        sources.some(({ name }) => name === found.last.name)
      const others = pending.filter(({ id }) => id !== found?.key)
      pending = others.filter((load) => !isLater(load))
      for (const load of others.filter(isLater)) {
        if (isWanted?.(load) !== true) continue
        const candidate = await openLoad(load.id)
        if (candidate === null) unrepeated.add(load)
        else yield candidate
      }
    }

    if (current !== null) yield current
    for await (const found of listIncarnations(backups, topic, read)) {
      if (found.key === current?.key) continue
      yield* listLoadsAfter(found)
      yield await open(found)
    }
    yield* listLoadsAfter()
  }

  /** Finds the newest load after this time that the search has wanted, but could not repeat. */
  const findUnrepeatedLoad = (since: Instant) => [...unrepeated].find(({ at }) => at > since)

  /**
   * Returns whether an earlier recovery saved a copy of this incarnation before it deleted it. That copy need not be
   * the incarnation's last backup, because a scheduled backup may have run between the copy and the deletion.
   */
  const wasSaved = async ({ key, at }: Candidate): Promise<boolean> => {
    for (const copy of backups.filter(isSavedCopy))
      if (at - parseInstant(copy.date) <= INCIDENT_WINDOW_MS && (await findKey(copy)) === key) return true
    return false
  }

  const findEnd = createEndFinder({ ...opened, clusterId: search.clusterId, backups, read }, signal)
  const notes = opened.notes.filter(({ clusterId }) => clusterIds.has(clusterId))

  const toLife = ({ key, at }: Candidate) => ({
    name: topic,
    id: key.startsWith(NO_ID_PREFIX) ? null : key,
    seenAt: at,
  })

  /** Whether a backup or a saved survey from before this time shows a deleted incarnation gone. */
  const wasGoneBy = async (deleted: Candidate, time: Instant): Promise<boolean> =>
    deleted.at < time && ((await findEnd(toLife(deleted))).before ?? Infinity) <= time

  /** Returns when the operator has given up a deleted incarnation, or null. */
  const findAcceptance = (deleted: Candidate): Instant | null => {
    const settlement = findSettlement(notes, toLife(deleted))
    return settlement?.how === 'accepted' ? settlement.at : null
  }

  /** Yields the chains with this topic id, newest first. The load of the topic counts as the oldest. */
  async function* listChains(id: string, among: readonly BackupManifest[] = backups): AsyncGenerator<TopicChain> {
    yield* listTopicChains(opened, among, { topic, id }, signal, read)
    const loaded = await openLoad(id)
    if (loaded?.stored) yield { first: loaded.last, last: loaded.last, stored: loaded.stored }
  }

  /**
   * Finds the last backup that has the topic and no records from after this time. It goes by the time at which the
   * backup chose its end offsets, which is later than the backup's date.
   */
  const findLastBefore = async (time: Instant): Promise<StoredIncarnation | undefined> => {
    let earlier = backups.filter(({ date }) => parseInstant(date) <= time)
    for (;;) {
      const found: StoredIncarnation | undefined = (await listIncarnations(earlier, topic, read).next()).value
      if (found === undefined) return undefined
      const archive = await readOnce(opened, `archive ${found.last.name}`, () =>
        openArchive(opened.store, found.last.name, opened.keyring, signal),
      )
      if ((await readCutTime(archive, signal)) <= time) return found
      earlier = earlier.slice(0, earlier.indexOf(found.last))
    }
  }

  /** Finds the last backup of a broken chain that has the lost topic. Later backups lack it, or have the live one. */
  const findTopicRemainder = async () => {
    const names = new Set(unusable.map(({ name }) => name))
    const broken = orderBackups(listing.backups.filter(({ name }) => names.has(name))).map(({ backup }) => backup)
    for await (const { key, last } of listIncarnations(broken, topic, read))
      if (key !== current?.key || toTime !== null || search.restorePurged !== undefined)
        return findRemainder(opened.store, listing, [last], signal)
    return undefined
  }

  /** Finds the last backup of another cluster with this topic, unless one of this cluster's may be hiding it. */
  const findInOtherCluster = async (): Promise<BackupManifest | undefined> => {
    const others = unusable.length > 0 ? [] : listing.backups.filter(({ cluster_id }) => !clusterIds.has(cluster_id))
    return (await listIncarnations(others, topic, createStateReader(opened, signal)).next()).value?.last
  }

  return {
    opened,
    backups,
    findInOtherCluster,
    findKey,
    wasGoneBy,
    findAcceptance,
    open,
    findLoad,
    openLoad,
    findUnrepeatedLoad,
    listCandidates,
    listChains,
    findLast: (id: string, among: readonly BackupManifest[]) => findLastBackup(among, { topic, id }, read),
    ...createRecordComparison(opened, backups, { live, current, listChains }, signal),
    wasSaved,
    findLastBefore,
    ...createPartDescriber(search, backups, unusable, excluding),
    findTopicRemainder,
  }
}

export type IncarnationFinder = Awaited<ReturnType<typeof openSearch>>
