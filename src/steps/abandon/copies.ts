// Finds out, for each topic that `kdr runs abandon` is to delete, where else its records are: in the backup that the
// restore has loaded, or in a saved copy. Either counts only once this process has read it from the store.

import { crc32 } from 'node:zlib'
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { ABANDONED_COPY_CHAIN_PREFIX } from '../../backup/read/chain-ids.ts'
import { listSavedEnds } from '../../backup/recover/client-writes.ts'
import type { ArchiveSource, RestoreChain } from '../../backup/restore/options.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { hasCode, KdrError, onKdrError } from '../../errors.ts'
import { isIdPlaceholder } from '../../model/schema-registry.ts'
import { parseSchemaRecord } from '../../model/schemas/records.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { readSchemaRecords } from '../../survey/read-schemas.ts'
import { hours } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import { findMixedPartitions } from '../restore/client-writes.ts'
import { cacheChainOpener, getPlannedEndOffset, hasSameArchives, indexStoredPartitions } from '../restore/context.ts'
import { sumTopicEnds } from '../restore/fence.ts'
import { countOffsets, isInLoadMode } from '../restore/live-topic.ts'
import { createReadReporter } from '../restore/precheck.ts'
import { countUnsaved, type ReplacedTopic } from '../restore/replace-topic.ts'
import { TOPIC_SILENCE_MS } from '../restore/replace-written.ts'
import {
  type AbandonedRestore,
  BREACHED_FENCE,
  explainUnfenced,
  findRestoredTopics,
  type RestoredTopic,
  TOPIC_ASPECTS,
} from './restore.ts'

export const STORE_READ_TIMEOUT_MS = hours(24)

export interface CopySources {
  readonly archives: ArchiveSource
  readonly openStore: RecoveryStoreOpener
}

/** `ends` says up to which offsets the store has the topic's records. */
export interface DeletableTopic extends ReplacedTopic {
  /** Why a client may still write to it, or null. */
  readonly unfenced: string | null
  /** Whether it got a record while kdr watched it. */
  readonly isGrowing: boolean
  /** Why the backup is not enough, or null if it is, or if the topic is empty. */
  readonly needsCopy: string | null
  /** The saved copy that has all its records, or null. */
  readonly copy: string | null
}

export const getAbandonedCopyPrefix = ({ run }: AbandonedRestore): string =>
  `${ABANDONED_COPY_CHAIN_PREFIX}${crc32(run).toString(16)}-`

/** The records that this process has read from each source, as keys of an archive's digest and a topic. */
const readRecords = new WeakMap<ArchiveSource, Set<string>>()

/** Reads the records of these topics, unless this process has done so. Throws if they are damaged. */
const readBack = async (
  world: ReadWorld,
  source: ArchiveSource,
  { archives, precheck }: RestoreChain,
  wanted: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  const read = readRecords.get(source) ?? new Set()
  readRecords.set(source, read)
  const toKey = (topic: string) => `${archives.at(-1)?.backupManifest.manifest.sha256} ${topic}`
  const topics = wanted.filter((topic) => !read.has(toKey(topic)))
  if (topics.length > 0)
    await precheck?.run({ archives, topics, skipsVerified: false }, createReadReporter(world), signal)
  for (const topic of topics) read.add(toKey(topic))
}

/** Pairs each planned partition of these topics with its offsets in the cluster. */
export const listPlannedExtents = ({ plan }: AbandonedRestore, topics: readonly RestoredTopic[]) => {
  const extents = new Map(topics.map(({ topic, live }) => [topic, live.extents]))
  return (plan?.partitions ?? []).flatMap((each) => {
    const extent = extents.get(each.target)?.[each.partition]
    return extent === undefined ? [] : [{ plan: each, ...extent }]
  })
}

/** Counts the records with which the restore has skipped schema ids. They follow its load, and are no client's. */
const countIdPlaceholders = async (
  world: ReadWorld,
  restore: AbandonedRestore,
  topics: readonly RestoredTopic[],
  signal: AbortSignal,
): Promise<bigint> => {
  const [row] = listPlannedExtents(restore, topics).filter(({ plan }) => plan.target === restore.schemaIds?.topic)
  if (row === undefined || row.end <= getPlannedEndOffset(row.plan)) return 0n
  const records = await readSchemaRecords(world, row.plan.target, signal)
  const appended = records.filter(({ offset }) => offset >= getPlannedEndOffset(row.plan))
  return BigInt(appended.filter((record) => isIdPlaceholder(parseSchemaRecord(record))).length)
}

/** Returns the topics that have records of a client, by the journal or by their offsets alone. */
const listTopicsWithClientRecords = (
  restore: AbandonedRestore,
  topics: readonly RestoredTopic[],
  placeholders: bigint,
): readonly string[] => [
  ...topics.flatMap(({ topic, journalled, plan, live }) =>
    journalled.state === 'written' || !journalled.mayHaveRecords || live.extents.length !== plan.partitions
      ? [topic]
      : [],
  ),
  ...listPlannedExtents(restore, topics).flatMap(({ plan, end }) =>
    end > getPlannedEndOffset(plan) + (plan.target === restore.schemaIds?.topic ? placeholders : 0n)
      ? [plan.target]
      : [],
  ),
]

/**
 * Reads the backup of these topics, and returns those that have other records. It opens the backup each time, because
 * a prune may delete it while kdr waits for an answer. Throws if the backup cannot be read.
 */
const findTopicsDifferingFromBackup = async (
  world: ReadWorld,
  restore: AbandonedRestore,
  source: ArchiveSource,
  topics: readonly RestoredTopic[],
  signal: AbortSignal,
): Promise<readonly string[]> => {
  if (topics.length === 0) return []
  const { options, chosen } = restore
  const chain = await cacheChainOpener(source)(options)(world, signal, chosen?.archives)
  if (!hasSameArchives(chain, chosen?.archives ?? []))
    throw new KdrError(`${options.name} has changed since the restore began`, { code: 'archive-changed' })
  const names = topics.map(({ plan }) => plan.topic)
  await readBack(world, source, chain, names, signal)

  // The restore has compared a topic before it gave it its final settings, and Kafka may have compacted it since.
  const loading = topics.filter(({ live }) => isInLoadMode(live))
  const grown = listPlannedExtents(restore, loading).filter(({ start, end }) => end > start)
  const mixed = await findMixedPartitions(indexStoredPartitions(chain, names), options.toTime, world, grown, signal)
  return mixed.map(({ plan }) => plan.target)
}

/** Finds for each topic a readable copy with all its records, among those that were saved to abandon this run. */
const findCompleteCopies = async (
  world: ReadWorld,
  restore: AbandonedRestore,
  { archives: source, openStore }: CopySources,
  topics: readonly RestoredTopic[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const copies = new Map<string, string>()
  if (topics.length === 0) return copies
  const read = async (name: string) => {
    const chain = await source.open(name, createReadReporter(world), signal)
    const complete = chain.archives.flatMap(({ manifest }) => {
      const rowsByTopic = Map.groupBy(manifest.partitions, ({ topic }) => topic)
      return topics.flatMap(({ topic, live }) => {
        const rows = (rowsByTopic.get(topic) ?? []).filter(({ topicId }) => topicId === live.shape.id)
        return !copies.has(topic) && countUnsaved(live, listSavedEnds(manifest, rows)) === 0 ? [topic] : []
      })
    })
    await readBack(world, source, chain, complete, signal)
    for (const topic of complete) copies.set(topic, name)
  }
  for (const { name, chain } of (await scanBackupStore((await openStore()).store, signal)).backups)
    if (chain.id.startsWith(getAbandonedCopyPrefix(restore)))
      await read(name).catch((error: unknown) => {
        // A new copy takes the place of a damaged one.
        if (!hasCode(error, 'archive-corrupt', 'chain-broken', 'no-such-backup')) throw error
      })
  return copies
}

/**
 * Lists the topics that kdr may delete. The backup is enough for a topic only if the fence has protected it, and it has
 * nothing but the records of that backup.
 */
export const resolveDeletableTopics = async (
  world: ReadWorld,
  restore: AbandonedRestore,
  sources: CopySources,
): Promise<TaskResolution<readonly DeletableTopic[]>> => {
  // The survey's own search for producers skips the topics of a restore, so watch them here.
  const before = await world.survey(TOPIC_ASPECTS)
  await world.clock.sleep(TOPIC_SILENCE_MS)
  const now = await world.survey(TOPIC_ASPECTS)
  const found = findRestoredTopics(restore, now)
  if (!('target' in found)) return found
  const topics = found.target.present.filter(({ stays }) => stays === null)
  if (topics.length === 0) return { nothing: 'the cluster has no topic that kdr may delete' }
  const unwatched = topics.find(({ topic }) => sumTopicEnds(before, topic) === null)
  if (unwatched !== undefined) return { unknown: `the offsets of ${unwatched.topic} could not be read` }

  const signal = world.clock.deadline(STORE_READ_TIMEOUT_MS)
  const filled = new Set(topics.filter(({ live }) => countOffsets(live.extents) > 0))
  const fenced = [...filled].filter(
    ({ topic }) => explainUnfenced(restore, now, topic) === null && !restore.replaced.has(topic),
  )
  const placeholders = await countIdPlaceholders(world, restore, fenced, signal)
  const written = new Set(listTopicsWithClientRecords(restore, fenced, placeholders))
  const compared = new Set(fenced.filter(({ topic }) => !written.has(topic)))
  const mixed = await findTopicsDifferingFromBackup(world, restore, sources.archives, [...compared], signal).catch(
    onKdrError(signal, (error) => error),
  )
  if (hasCode(mixed, 'record-not-read')) return { unknown: (mixed as KdrError).message }
  if (!(mixed instanceof KdrError)) for (const topic of mixed) written.add(topic)

  const explainCopy = (each: RestoredTopic): string | null => {
    if (!filled.has(each)) return null
    if (!compared.has(each) || written.has(each.topic)) return 'a client may have written to them'
    return mixed instanceof KdrError ? `kdr cannot read their backup: ${mixed.message}` : null
  }
  const copies = await findCompleteCopies(world, restore, sources, topics.filter(explainCopy), signal)

  return {
    target: topics.map((each) => {
      const { topic, live } = each
      const [needsCopy, copy] = [explainCopy(each), copies.get(topic) ?? null]
      return {
        topic,
        id: live.shape.id,
        ends: needsCopy === null || copy !== null ? live.extents.map(({ end }) => end) : [],
        unfenced: written.has(topic) ? BREACHED_FENCE : explainUnfenced(restore, now, topic),
        isGrowing: sumTopicEnds(before, topic) !== sumTopicEnds(now, topic),
        needsCopy,
        copy,
      }
    }),
  }
}
