// The task of `kdr recover topic` that reads the backups and the saved copy of each topic, and counts the records to
// restore, append and remove. The result is one backup in memory, which the tasks of a restore load.

import { listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import { isSavedCopy } from '../../backup/read/chain-ids.ts'
import { type OpenedStore, readManifestOnce, readOnce, withSharedReads } from '../../backup/read/opened-store.ts'
import { openArchive } from '../../backup/read/read-archive.ts'
import { listSavedEnds } from '../../backup/recover/client-writes.ts'
import {
  type CombinedTopic,
  type CombineSummary,
  combineTopic,
  listUnreadGroupReasons,
} from '../../backup/recover/combined-archive.ts'
import { joinCombinedArchives } from '../../backup/recover/combined-manifest.ts'
import { listUsableBackupsOnce } from '../../backup/recover/incarnations.ts'
import { withTopicLoads } from '../../backup/recover/topic-loads.ts'
import { joinBorrowings } from '../../backup/recover/topic-state.ts'
import type { RestoreChain } from '../../backup/restore/options.ts'
import { compact, joinTruncated, joinTruncatedBy, sumBy, unique } from '../../collections.ts'
import { encodeJournalValue } from '../../engine/journal-values.ts'
import { type Decision, decide, type Receipt } from '../../engine/task.ts'
import { advise, kdr } from '../../model/advice.ts'
import { formatPartition } from '../../model/partitions.ts'
import { describeRetention } from '../../model/retention.ts'
import { type Shortfall, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { hours, type Instant, parseInstant, plural, seconds } from '../../units.ts'
import type { DataRecoveryOptions, RecoveryStoreOpener } from '../data-context.ts'
import { describeEarlyRecords } from '../restore/left-out-records.ts'
import { countOffsets } from '../restore/live-topic.ts'
import type { SaveResult } from '../restore/replace-topic.ts'
import { describeTopicObstacle, type ResolvedTopics, resolveEachTopic, type TopicResolution } from './each-topic.ts'
import type { TopicIncident, TopicIncidents } from './find-topic.ts'

/** The copy of the live topic that this run has saved. */
export interface SavedCopy {
  readonly name: string
  /** For each partition, the offset up to which the copy has every record. */
  readonly ends: readonly bigint[]
  /**
   * The consumer groups whose offsets are in the copy, if kdr could not read all groups. It is null if the copy has
   * every group.
   */
  readonly onlyGroups: readonly string[] | null
}

export const readCopyMetadata = (opened: OpenedStore, name: string, signal: AbortSignal) =>
  readOnce(opened, `metadata ${name}`, async () =>
    (await openArchive(opened.store, name, opened.keyring, signal)).metadata(signal),
  )

/** Returns the newest copy of the live topic that was saved since the run began, or null if there is none. */
export const findSavedCopy = async (
  opened: OpenedStore,
  { topic, clusterId, foundAt, live }: TopicIncident,
  signal: AbortSignal,
): Promise<SavedCopy | null> => {
  const { backups } = await listUsableBackupsOnce(opened, clusterId, signal)
  for (const { name } of backups.filter((each) => isSavedCopy(each) && parseInstant(each.date) >= foundAt).reverse()) {
    const manifest = await readManifestOnce(opened, name, signal)
    const rows = manifest.partitions.filter((row) => row.topic === topic && row.topicId === live?.shape.id)
    const ends = listSavedEnds(manifest, rows)
    if (rows.length === 0) continue

    // If the backup could not read every consumer group, list those that it has.
    if (listUnreadGroupReasons(manifest).length === 0) return { name, ends, onlyGroups: null }
    const metadata = await readCopyMetadata(opened, name, signal)
    const groups = listGroupsWithOffsets(metadata).filter(({ offsets }) => offsets.length > 0)
    return { name, ends, onlyGroups: groups.map(({ group }) => group) }
  }
  return null
}

interface CombinedRecords extends CombineSummary {
  readonly topic: string
  /** The saved copy of the live topic, or null if the topic needs none or this is a dry run. */
  readonly saved: SavedCopy | null
}

/** A topic with everything that the run has found out about it before its first change. */
export type RecoveredTopic = TopicIncident & CombinedRecords

type ProgressWorld = Pick<ReadWorld, 'reportProgress'>
type TopicToCombine = TopicIncident & Pick<CombinedRecords, 'saved'>

/**
 * Returns functions that combine the backups of topics with their saved copies. They cache the last result of each
 * topic, because a run is preceded by a dry run that needs the same work, and every task of the load opens the result.
 */
export const cacheTopicCombiner = (openStore: RecoveryStoreOpener) => {
  const cached = new Map<string, { readonly key: string; readonly combined: CombinedTopic }>()

  /** Begins one pass over the topics. */
  const begin = async (world: ProgressWorld, toTime: Instant | null, signal: AbortSignal) => {
    const opened = withSharedReads(await openStore())
    const read = new Map<string, { readonly done: number; readonly total: number }>()
    const reportRead = (topic: string, bytes: { readonly done: number; readonly total: number }) => {
      read.set(topic, bytes)
      const sum = (field: 'done' | 'total') => sumBy(read.values(), (each) => each[field]) / 1e6
      const measure = { done: Math.floor(sum('done')), total: Math.ceil(sum('total')), unit: 'MB' }
      world.reportProgress({ detail: 'reading', measure })
    }

    const combine = async (incident: TopicToCombine): Promise<CombinedTopic> => {
      const { topic, sources, chosenAt, withheld, live, laterOffsets, retainedOnly, saved } = incident
      const request = {
        topic,
        toTime,
        retainedOnly: retainedOnly || undefined,
        sources,
        chosenAt,
        withheld,
        saved: saved?.name ?? null,
        live: live?.shape ?? null,
        laterOffsets,
      }
      const [key, last] = [JSON.stringify(encodeJournalValue(request)), cached.get(topic)]
      if (last?.key === key) return last.combined
      const store = sources.loads.length > 0 ? await withTopicLoads(opened, topic, signal) : opened
      const combined = await combineTopic(store, request, (done, total) => reportRead(topic, { done, total }), signal)
      cached.set(topic, { key, combined })
      return combined
    }
    return { opened, combine }
  }

  const chains = new WeakMap<readonly TopicToCombine[], RestoreChain>()
  /** Returns the topics as one backup. For the cache to work, `topics` must stay the same object. */
  const openChain = async (
    world: ProgressWorld,
    topics: readonly TopicToCombine[],
    toTime: Instant | null,
    signal: AbortSignal,
  ): Promise<RestoreChain> => {
    const known = chains.get(topics)
    if (known !== undefined) return known
    const { combine } = await begin(world, toTime, signal)
    const all: CombinedTopic[] = []
    for (const topic of topics) all.push(await combine(topic))
    const archives = all.map(({ archive }) => archive)
    const chain = {
      ...joinBorrowings(all.map(({ borrowing }) => borrowing)),
      archives: [await joinCombinedArchives(archives, signal)],
      lossy: null,
      formerLives: topics.flatMap(
        ({ topic }, at) => all[at]?.deletedLives.map((archive) => ({ topic, archive })) ?? [],
      ),
      rescued: new Map(
        topics.flatMap(({ topic, sources: { purged } }) => (purged ? [[topic, purged.formerRetention]] : [])),
      ),
    }
    chains.set(topics, chain)
    return chain
  }
  return { begin, openChain }
}

const listApplicationWarnings = (
  { topic, streams }: TopicIncident,
  { transactional, purged }: CombineSummary,
): readonly string[] =>
  compact([
    streams &&
      `${topic} belongs to a Kafka Streams application, whose other topics and local state stay as they are: ` +
        'delete its state folders, and check its results or reset it (kafka-streams-application-reset). A reset ' +
        'deletes its internal topics, and with them all state from input records that have expired',
    transactional &&
      // With all its purged records back, the topic has every record of every transaction.
      purged?.missing.length !== 0 &&
      `transactions write to ${topic}, and their other topics stay as they are: ` +
        'a transaction whose records here are lost or removed is now incomplete',
  ])

/** Returns the purged records that no backup has, as one shortfall or none. */
export const listPurgeShortfalls = (topic: string, { purged, transactional }: CombineSummary): readonly Shortfall[] => {
  if (purged === null || purged.missing.length === 0) return []
  const count = sumBy(purged.missing, ({ from, to }) => Number(BigInt(to) - BigInt(from)))
  const ranges = joinTruncatedBy(
    purged.missing,
    ({ partition, from, to }) => `${from} to ${BigInt(to) - 1n} of ${formatPartition({ topic, partition })}`,
  )
  // Transaction markers have offsets too, so the count is then no lower limit for the records.
  const records = transactional ? null : count
  return [shortfall('records-lost', `no backup has ${plural(count, 'purged offset')}: ${ranges}`, { records })]
}

/** Explains that the retention would undo the whole recovery. Returns null if it would keep a purged record. */
const explainRepeatedPurge = ({ topic, sources }: TopicIncident, { purged }: CombineSummary): string | null =>
  sources.purged === null || purged === null || purged.expiring < purged.records
    ? null
    : `the retention of ${topic} (${describeRetention(sources.purged.retention, null)}) would delete the ` +
      `${plural(purged.records, 'purged record')} again`

export const describeEarlyLeftOut = (topics: readonly TopicIncident[]): string | false => {
  const early = topics.flatMap(({ topic, early: records }) => (records > 0 ? { topic, records } : []))
  return early.length > 0 && `${describeEarlyRecords(early)}: kdr leaves them out, unless you add --restore-purged`
}

/** Names the groups that had not read all the records which stay out. */
const describeUnreadLeftOut = (topic: string, { unreadBy }: CombineSummary): string | false =>
  unreadBy.length > 0 &&
  `group ${joinTruncated(unreadBy)} had not read records of ${topic} that Kafka had deleted before the last backup: ` +
    'kdr leaves them out, and --restore-purged brings them back'

const describeCombinedRecords = ({ topics, obstacles }: CombinedTopics, incidents: TopicIncidents): string => {
  const sum = (count: (records: CombinedRecords) => number) => sumBy(topics, count)
  const [restored, purged] = [sum((each) => each.restored), sum((each) => each.purged?.records ?? 0)]
  const [appended, removed] = [sum((each) => each.appended), sum((each) => each.removed)]
  const leftOut = incidents.topics.filter(({ retainedOnly }) => retainedOnly).map(({ topic }) => topic)
  const deleted = sum((each) => (leftOut.includes(each.topic) ? (each.deleted?.records ?? 0) : 0))
  const isUnsaved = ({ topic, live }: TopicIncident) =>
    countOffsets(live?.extents ?? []) > 0 && topics.some((each) => each.topic === topic && each.saved === null)
  const warnings = topics.flatMap((each) => [
    ...listPurgeShortfalls(each.topic, each).map(({ what }) => what),
    ...each.warnings,
  ])
  return compact([
    `${purged === 0 ? plural(restored, 'record') : plural(purged, 'purged record')} to restore`,
    purged > 0 && restored > purged && `${restored - purged} to keep`,
    appended > 0 && `${appended} to append`,
    removed > 0 && `${removed} to remove`,
    deleted > 0 &&
      `${deleted} to leave out, because Kafka had already deleted them (--restore-purged brings them back)`,
    incidents.topics.some(isUnsaved) && 'the saved copy is not counted yet',
    ...topics.flatMap(({ notes }) => notes),
    ...unique([...warnings, ...obstacles.map(describeTopicObstacle)]).map((warning) => `WARNING: ${warning}`),
  ]).join('; ')
}

type CombinedTopics = ResolvedTopics<CombinedRecords>

/** Reads the result of the task in a journal. Up to kdr 0.10.0, it had the counts of one topic, without its name. */
export const migrateCombinedTopics = (journalled: object, topic = ''): CombinedTopics => {
  if (!('restored' in journalled)) return journalled as CombinedTopics
  const records = { topic, notes: [], purged: null, unreadBy: [], ...journalled }
  return { topics: [records as unknown as CombinedRecords], obstacles: [], intact: [] }
}

interface CombineSources {
  readonly incidents: Decision<TopicIncidents>
  readonly saveResult: Receipt<SaveResult>
  readonly combiner: ReturnType<typeof cacheTopicCombiner>
}

/** Builds the task that reads and checks every record of the recovered topics before anything is deleted. */
export const combineTopicRecords = (
  { name, toTime, retainedOnly }: DataRecoveryOptions,
  { incidents, saveResult, combiner }: CombineSources,
): Decision<CombinedTopics> =>
  decide<CombinedTopics>({
    id: 'combine-records',
    title: 'Read the backup and the saved copy',
    brief: true,
    why: 'kdr checks every record before it deletes anything, and finds the partition of each record that it appends.',
    budget: { expected: seconds(30), deadline: hours(24) },
    resolve: async (world) => {
      const signal = world.clock.deadline(hours(24))
      const { opened, combine } = await combiner.begin(world, toTime, signal)
      const resolveTopic = async (incident: TopicIncident): Promise<TopicResolution<CombinedRecords>> => {
        const { topic, live, sources } = incident
        const unsaved = saveResult.value?.obstacles.find((each) => each.topic === topic)
        if (unsaved !== undefined) return { blocked: unsaved.why }
        const saved = live === null ? null : await findSavedCopy(opened, incident, signal)
        const { summary } = await combine({ ...incident, saved })
        // The operator can correct the retention only while the topic exists.
        const repeated = explainRepeatedPurge(incident, summary)
        if (repeated !== null && sources.original.backup === null)
          return {
            blocked: repeated,
            hint: advise`raise its retention.ms or retention.bytes, then run ${kdr('recover', 'topic', topic)} again`,
          }
        const warnings = compact([
          ...summary.warnings,
          repeated,
          !retainedOnly && describeEarlyLeftOut([incident]),
          !retainedOnly && describeUnreadLeftOut(topic, summary),
          ...listApplicationWarnings(incident, summary),
        ])
        return { target: { ...summary, topic, warnings, saved } }
      }
      return resolveEachTopic(world, incidents.value().topics, resolveTopic, signal)
    },
    migrate: (journalled) => migrateCombinedTopics(journalled, name),
    summary: (combined) => describeCombinedRecords(combined, incidents.value()),
  })
