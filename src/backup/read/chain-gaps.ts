// Opens the rest of a chain that lacks archives, for --allow-gaps. The missing offsets become ordinary gaps of their
// partitions, so that a restore can plan and load the remaining archives like any other chain.

import { compact, joinTruncated, sumBy } from '../../collections.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import {
  type ArchiveManifest,
  type ArchiveReference,
  type ArchiveSegment,
  createNextStartFinder,
  type PartitionBackup,
  type TopicRestart,
} from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { minOffset } from '../format/offsets.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import { scanChain } from './catalog.ts'
import { applyMending, indexUndamaged, openKnownArchives, requireLink } from './chain.ts'
import {
  type ChainGap,
  findArchiveOrStandIn,
  isParentOf,
  linkBackups,
  listRemainingChain,
  omitVerifiedDamage,
} from './links.ts'
import type { BackupArchive, IndexedArchive } from './read-archive.ts'
import { withBorrowedBuffer } from './read-entries.ts'

/** Returns why a topic's records before a gap may belong to another log than those after it, or null. */
const findJoinObstacle = (
  old: readonly PartitionBackup[],
  findLater: (row: PartitionBackup) => PartitionBackup | undefined,
  findNextStart: (row: PartitionBackup) => string,
): 'recreated' | 'unproven' | null => {
  for (const row of old) {
    const later = findLater(row)
    if (later === undefined) return 'unproven'
    if (row.topicId === null || later.topicId === null) {
      if (row.end !== '0') return 'unproven'
    } else if (row.topicId !== later.topicId) return 'recreated'
    if (BigInt(later.start) < BigInt(findNextStart(row))) return 'unproven'
  }
  return null
}

/**
 * Returns the manifest after a gap with the missing offsets, and the topics that lack records. A topic continues across
 * the gap only under the same id and with ascending offsets. Otherwise it begins again.
 */
const markMissingOffsets = (before: ArchiveManifest | undefined, after: ArchiveManifest) => {
  const { mends_parent: _, partitions, ...fields } = after
  const [findEarlier, findLater] = [createPartitionFinder(before?.partitions ?? []), createPartitionFinder(partitions)]
  const findNextStart = createNextStartFinder(before ?? after)
  // A topic that this archive has read from its start needs no earlier one.
  const reread = new Set(after.restarts?.map(({ topic }) => topic))
  const [separated, lacking] = [new Map<string, TopicRestart>(), new Set<string>()]
  for (const [topic, old] of Map.groupBy(before?.partitions ?? [], (row) => row.topic)) {
    if (reread.has(topic) || findLater({ topic, partition: 0 }) === undefined) continue
    const obstacle = findJoinObstacle(old, findLater, findNextStart)
    const change = obstacle === 'recreated' ? 'was deleted and recreated' : 'may have been truncated'
    if (obstacle !== null) separated.set(topic, { topic, why: `${topic} ${change} during a gap in the backups` })
    if (obstacle === 'unproven') lacking.add(topic)
  }

  const marked = new PartitionMap<Pick<PartitionBackup, 'start' | 'gaps'>>()
  for (const row of partitions) {
    const old = separated.has(row.topic) ? undefined : findEarlier(row)
    if (reread.has(row.topic) || row.start === (old === undefined ? '0' : findNextStart(old))) continue
    // Only the missing archive knew where its records began. Kafka still had those from the log start on.
    const from = old === undefined ? String(minOffset(BigInt(row.logStart), BigInt(row.start))) : findNextStart(old)
    const gap = { from, to: row.start, why: 'its chain lacks the archive with the records before it' }
    // After an overlap, `start` says which segments of the earlier archive are replaced.
    marked.set(row, { start: from === (old?.end ?? from) ? from : row.start, gaps: [gap, ...row.gaps] })
    lacking.add(row.topic)
  }

  const manifest: ArchiveManifest = {
    ...fields,
    // The first archive stands in for the full backup, so that it never continues another chain.
    backup_type: before === undefined ? 'full' : 'incremental',
    restarts: [...(after.restarts ?? []), ...separated.values()],
    partitions: mapRows(partitions, (row) => ({ ...row, ...marked.get(row) })),
  }
  return { manifest, topics: [...lacking].sort() }
}

const mapRows = (rows: readonly PartitionBackup[], change: (row: PartitionBackup) => PartitionBackup) =>
  createLazyArray(rows.length, (at) => change(rows[at] as PartitionBackup))

/**
 * Opens the archives that remain of a backup's chain, the oldest first, and reads only their manifests. `chosen` is the
 * result of an earlier call. It is kept as long as the store has all its archives, even if a missing one is back.
 * `originals` has the archives with their stored manifests.
 * Throws like `openBackupChain`, but not for a missing archive before `name`.
 */
export const openRemainingChain = async (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  signal: AbortSignal,
  chosen: readonly ArchiveReference[] = [],
) => {
  const listing = await scanChain(store, name, signal)
  const last = findArchiveOrStandIn(name, listing, linkBackups(omitVerifiedDamage(listing)))
  const listed = new Set(listing.backups.map(({ manifest }) => manifest.sha256))
  const isKept = chosen.at(-1)?.name === name && chosen.every(({ sha256 }) => listed.has(sha256))
  const route: readonly { name: string }[] = isKept
    ? chosen
    : ((last && listRemainingChain(last, listing)) ?? [{ name }])
  const known = route.map((one) => one.name)
  const open = await openKnownArchives(store, { known, listed: indexUndamaged(listing) }, keyring, signal)
  const originals: IndexedArchive[] = []
  for (const one of known.toReversed()) originals.push(await open(one))
  originals.reverse()

  const [archives, gaps]: [IndexedArchive[], ChainGap[]] = [[], []]
  for (const archive of originals) {
    const [before, { chain, since_timestamp, backup_date }] = [archives.at(-1), archive.manifest]
    if (chain.parent === null) archives.push(archive)
    else if (before !== undefined && isParentOf(before.backupManifest, archive.backupManifest)) {
      requireLink(archive, before)
      archives.splice(-1, 1, applyMending(before, archive), archive)
    } else {
      const { manifest, topics } = markMissingOffsets(before?.manifest, archive.manifest)
      const period = { since: before?.manifest.backup_date ?? null, until: since_timestamp ?? backup_date }
      archives.push({ ...archive, manifest })
      gaps.push({ missing: chain.parent.name, next: manifest.name, ...period, topics })
    }
  }
  return { archives, gaps, originals }
}

/**
 * Ends the overlaps of an archive where the next one begins (see `PartitionOverlap`). Only after a gap can that be in
 * the middle of a segment, whose last records would then be restored twice.
 */
export const trimOverlaps = async (
  archive: BackupArchive,
  next: BackupArchive,
  signal: AbortSignal,
): Promise<BackupArchive> => {
  const { overlaps = [], partitions } = archive.manifest
  const [findOwn, findLater] = [createPartitionFinder(partitions), createPartitionFinder(next.manifest.partitions)]
  const trimmed = new Map<string, ArchiveSegment>()
  for (const row of compact(overlaps.map(findOwn))) {
    const end = BigInt(findLater(row)?.start ?? 0)
    const segment = row.segments.find((one) => BigInt(one.baseOffset) < end && BigInt(one.lastOffset) >= end)
    if (segment === undefined) continue
    await withBorrowedBuffer(archive.segment(row, segment, signal), (bytes) => {
      const kept = [...walkBatches(bytes)].filter(({ lastOffset }) => lastOffset < end)
      trimmed.set(segment.path, {
        ...segment,
        lastOffset: String(kept.at(-1)?.lastOffset ?? segment.baseOffset),
        records: sumBy(kept, ({ count }) => count),
        batches: kept.length,
        bytes: sumBy(kept, (batch) => batch.bytes.length),
      })
    })
  }
  if (trimmed.size === 0) return archive

  const trimRow = (row: PartitionBackup): PartitionBackup => {
    const segments = row.segments.map((one) => trimmed.get(one.path) ?? one)
    return {
      ...row,
      segments,
      records: sumBy(segments, (one) => one.records),
      bytes: sumBy(segments, (one) => one.bytes),
    }
  }
  return {
    ...archive,
    manifest: { ...archive.manifest, partitions: mapRows(partitions, trimRow) },
    segment: async (partition, segment, stop) => {
      const { bytes, release } = await archive.segment(partition, segment, stop)
      return { bytes: bytes.subarray(0, trimmed.get(segment.path)?.bytes), release }
    },
  }
}

/**
 * Returns the gaps before the restored moment. A topic lacks nothing if it was deleted, or read again from its start,
 * between the gap and that moment.
 */
export const selectGaps = (
  { archives, gaps = [] }: { readonly archives: readonly BackupArchive[]; readonly gaps?: readonly ChainGap[] },
  toTime: Instant | null,
): readonly ChainGap[] => {
  const moment = toTime ?? Number.POSITIVE_INFINITY
  return gaps
    .filter(({ since }) => since === null || parseInstant(since) < moment)
    .map((gap) => {
      let { topics } = gap
      for (const { manifest } of archives.slice(archives.findIndex((one) => one.manifest.name === gap.next) + 1)) {
        if (parseInstant(manifest.backup_date) > moment) break
        const continued = new Set(manifest.topics)
        for (const { topic } of manifest.restarts ?? []) continued.delete(topic)
        topics = topics.filter((topic) => continued.has(topic))
      }
      return { ...gap, topics }
    })
}

/** Names the records that a gap has cost. */
export const describeGapRecords = ({ topics, since, until }: ChainGap): string =>
  `the records of ${joinTruncated(topics, 10)} ${since === null ? 'up' : `from ${since}`} to ${until}`

export const describeGaps = (gaps: readonly ChainGap[]): string => {
  const costly = gaps.filter(({ topics }) => topics.length > 0)
  return costly.length === 0
    ? 'the remaining archives lack no offset of any topic'
    : `the remaining archives lack ${joinTruncated(costly.map(describeGapRecords), 5)}`
}

/** Returns what an operator must know before a restore across these gaps. */
export const listGapWarnings = (gaps: readonly ChainGap[] = []): readonly string[] =>
  gaps.length === 0
    ? []
    : [
        ...gaps.flatMap((gap) => (gap.topics.length === 0 ? [] : `MISSING: ${describeGapRecords(gap)}`)),
        'Because archives are missing, kdr may restore half a transaction, and offsets may change.',
        'Deleted keys, and records that a truncation had undone, may return.',
      ]

export const formatGapRestore = (name: string, what: string, store: string, ...flags: readonly string[]): Message =>
  kdr('backup', 'restore', name, what, ...flags, '--allow-gaps', '--store', store)
