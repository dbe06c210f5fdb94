// Keeps the records that clients wrote to a rebuilt cluster before their topics were restored. The restore saves such a
// topic as a separate backup, called a copy, before it recreates the topic. This file finds those copies, and combines
// each with the restored backup in memory: the old records first, then the saved ones.

import { crc32 } from 'node:zlib'
import { sumBy, unique } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import {
  type ArchiveManifest,
  createNextStartFinder,
  isGapBackupFault,
  type PartitionBackup,
} from '../format/manifest.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { SAVED_COPY_CHAIN_PREFIX } from '../read/chain-ids.ts'
import { type OpenedStore, openStoredTopic, readOnce, withSharedReads } from '../read/opened-store.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { listStoredPartitions, type StoredPartition } from '../read/stored-partitions.ts'
import type { RestoreArchive, RestoreChain } from '../restore/options.ts'
import { createBacklogFinder } from '../restore/share-backlog.ts'
import { appendLaterTopics, type CombineContext, indexGroupsByTopic, type LaterTopic } from './append-records.ts'
import { buildCombinedArchive, buildCombinedMetadata, type CombinedPartition } from './combined-manifest.ts'
import { createSegmentRewriter, cutPartitionAtTime, toUnchangedSegment } from './route-records.ts'

/**
 * Returns the prefix for the chain ids of the copies that a restore saves. It depends only on the chain that is being
 * restored, so that a new attempt finds the copies of an abandoned one.
 */
export const getCopyChainPrefix = ({ archives }: RestoreChain): string =>
  `${SAVED_COPY_CHAIN_PREFIX}${crc32(archives.at(-1)?.manifest.chain.id ?? '').toString(16)}-`

/** The saved copy of one incarnation of a topic, that is, of the topic with one id. */
export interface TopicCopy {
  readonly backup: string
  readonly id: string | null
  /** The offset up to which it has every record of each partition. */
  readonly ends: readonly bigint[]
}

/** Returns the offset up to which a copy has every record, for each of one topic's partitions in `rows`. */
export const listSavedEnds = (manifest: ArchiveManifest, rows: readonly PartitionBackup[]): readonly bigint[] => {
  const findNextStart = createNextStartFinder(manifest)
  return rows.map((row) => BigInt(row.gaps.find(isGapBackupFault)?.from ?? findNextStart(row)))
}

/**
 * Finds the last copy of each incarnation of each topic, oldest first. Throws the errors of the store and of damaged
 * copies.
 */
export const findTopicCopies = async (
  store: BackupStoreReader,
  chain: RestoreChain,
  { clusterId, since }: { readonly clusterId: string | null; readonly since: Instant },
  signal: AbortSignal,
): Promise<ReadonlyMap<string, readonly TopicCopy[]>> => {
  const prefix = getCopyChainPrefix(chain)
  const saved = (await scanBackupStore(store, signal)).backups.filter(
    (backup) => backup.chain.id.startsWith(prefix) && parseInstant(backup.date) >= since,
  )
  const copies = new Map<string, readonly TopicCopy[]>()
  for (const { name } of saved.toSorted((a, b) => parseInstant(a.date) - parseInstant(b.date))) {
    const { manifest } = await loadManifestPair(store, name, signal)
    // Skip the copies of other clusters: a trial restore elsewhere may have used the same backup.
    if (manifest.cluster_id !== clusterId) continue
    for (const [topic, rows] of Map.groupBy(manifest.partitions, (row) => row.topic)) {
      const id = rows[0]?.topicId ?? null
      const earlier = (copies.get(topic) ?? []).filter((copy) => copy.id !== id)
      copies.set(topic, [...earlier, { backup: name, id, ends: listSavedEnds(manifest, rows) }])
    }
  }
  return copies
}

interface ClientWrites {
  readonly chain: RestoreChain
  /** The time to restore to. It limits only the records of the backup, not those of the copies. */
  readonly toTime: Instant | null
  readonly topics: readonly { readonly topic: string; readonly copies: readonly TopicCopy[] }[]
  /** The ids of the incarnations whose records stay in their copies. */
  readonly withheld?: readonly string[]
}

/** Returns the `count` partitions of a topic as the restored backup has them, up to `toTime`. */
const listOldPartitions = async (
  { rewrite, signal }: CombineContext,
  count: number,
  stored: readonly StoredPartition[],
  toTime: Instant | null,
): Promise<readonly CombinedPartition[]> => {
  const combined = Array.from(
    { length: count },
    (): CombinedPartition => ({ segments: [], gaps: [], largestBatch: 0, end: 0n }),
  )
  for (const old of stored) {
    const isCut = toTime !== null && old.maxTimestamp > toTime
    const segments = isCut
      ? [...(await cutPartitionAtTime(rewrite, old, { from: 0n, toTime }, signal)).kept]
      : old.segments.map(toUnchangedSegment)
    const end = isCut ? BigInt(segments.at(-1)?.segment.lastOffset ?? old.first - 1n) + 1n : old.end
    combined[old.partition] = { segments, gaps: old.gaps, largestBatch: old.largestBatch, end }
  }
  return combined
}

/** Returns a function that opens each copy only once, because one copy may have thousands of topics. */
const cacheCopyOpener = (opened: OpenedStore, topics: readonly string[], signal: AbortSignal) => {
  const shared = withSharedReads(opened)
  return (backup: string) =>
    readOnce(shared, `copy ${backup}`, async () => {
      const stored = await openStoredTopic(opened, backup, topics[0] ?? '', signal)
      const partitions = Map.groupBy(listStoredPartitions(stored.chain, topics), ({ topic }) => topic)
      return { stored, partitions, groups: indexGroupsByTopic(await stored.archive.metadata(signal)) }
    })
}

/**
 * Builds an archive in memory with the backup's records and then those of the copies, which it reads completely.
 * `segments` are those of the result, for a caller that has to read all of them. Throws `archive-corrupt`, `wrong-key`
 * and the errors of the store.
 */
export const appendClientWrites = async (
  opened: OpenedStore,
  { chain, toTime, topics, withheld = [] }: ClientWrites,
  signal: AbortSignal,
) => {
  const archive = chain.archives.at(-1) as RestoreArchive
  const metadata = await archive.metadata(signal)
  const copiesByTopic = new Map(topics.map(({ topic, copies }) => [topic, copies]))
  const topicsWithCopies = metadata.topics.filter(({ name }) => copiesByTopic.has(name))
  const oldPartitions = Map.groupBy(
    listStoredPartitions(chain.archives, [...copiesByTopic.keys()]),
    ({ topic }) => topic,
  )
  const findBacklog = createBacklogFinder(metadata)
  const rewrite = createSegmentRewriter(async (at) => findBacklog(at) !== undefined)
  const shared = { rewrite, warnings: [] as string[], signal }
  const openCopy = cacheCopyOpener(opened, [...copiesByTopic.keys()], signal)
  const oldGroups = indexGroupsByTopic(metadata)
  const results = []

  for (const { name: topic, partitions } of topicsWithCopies) {
    const context = { ...shared, request: { topic, toTime: null, laterOffsets: [] } }
    const combined = await listOldPartitions(context, partitions, oldPartitions.get(topic) ?? [], toTime)
    const later: LaterTopic[] = []
    for (const { backup, id } of copiesByTopic.get(topic) ?? []) {
      const copy = await openCopy(backup)
      const stored = { ...copy.stored, partitions: copy.partitions.get(topic) ?? [] }
      const groups = copy.groups.get(topic) ?? []
      // An earlier attempt may have loaded records into the topic. `interrupted` keeps those from being appended again.
      later.push({ part: { interrupted: true }, stored, groups, isWithheld: withheld.includes(id ?? '') })
    }
    results.push({ combined, ...(await appendLaterTopics(context, combined, later, oldGroups.get(topic) ?? [])) })
  }

  const groups = results.flatMap((result) => result.placed)
  const combined = results.map((result) => result.combined)
  const identity = { toTime, base: undefined, saved: null }

  return {
    archive: buildCombinedArchive(
      identity,
      archive.manifest,
      buildCombinedMetadata(topicsWithCopies, groups, metadata),
      combined,
    ),
    segments: combined.flat().flatMap(({ segments }) => segments),
    appended: sumBy(
      results.flatMap(({ counts }) => counts),
      ({ count }) => count,
    ),
    /** The copies that have records which kdr has not appended. */
    withheldIn: unique(
      results.flatMap(({ counts }) =>
        counts.flatMap((each) => (each.withheld > 0 ? [each.stored.archive.manifest.name] : [])),
      ),
    ),
    warnings: shared.warnings,
  }
}
