// Takes the inventory of a backup store for a prune, the deletion of old backups. The inventory has the archives
// without a manifest file, and the coverage of every backup: its topics and their missing offsets. `groupIntoChains`
// then finds the chains, and the points in time to which each can restore each topic.
//
// A backup that a restore would refuse does not count as a copy. A topic that was deleted and recreated counts as
// another topic, even with the same name, because the new one is not a copy of the old one.

import { omitUndefined, pushToGroup, unique } from '../../collections.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { type Instant, MIB } from '../../units.ts'
import { listPendingShardedBackups, type PendingShardedBackup } from '../create/shard-files.ts'
import { formatArchiveProblem, isUnreadableArchive } from '../format/errors.ts'
import {
  type ArchiveManifest,
  type BackupManifest,
  getBackupStatus,
  isExpiredGap,
  type OffsetGap,
  type PartitionBackup,
} from '../format/manifest.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { type ScanRequest, scanStoreFor } from '../read/catalog.ts'
import { orderBackups } from '../read/chain-ids.ts'
import { type ChainLinks, isMendedBy, linkBackups } from '../read/links.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { classifyUnlistedArchives, readFinalManifestOfPart, type UnlistedArchive } from '../read/unlisted-archives.ts'
import { listStoredObjects } from '../store/small-objects.ts'

/** A range of offsets that a backup lacks: from the first value up to, not including, the second. */
export type MissingOffsetRange = readonly [bigint, bigint]

export interface MissingOffsets {
  readonly ranges: readonly MissingOffsetRange[]
  /** The backup has no record of the partition. */
  readonly all: boolean
}

/** What a backup has of one topic. */
export interface TopicCoverage {
  readonly topic: string
  readonly id: string | null
  readonly partitions: number
  /** The missing offsets by partition number. Complete partitions are not in the map. */
  readonly missing: ReadonlyMap<number, MissingOffsets>
}

/** What a backup has of each topic. The keys come from `toCoverageKey`. */
export type CoverageByTopic = ReadonlyMap<string, TopicCoverage>

/** Returns the key of a topic: its name and its id, with a blank between them. Topic names have no blanks. */
export const toCoverageKey = ({ topic, id }: { readonly topic: string; readonly id: string | null }): string =>
  `${topic} ${id ?? ''}`

/** The map that all topics without a gap share, to save memory. */
const NOTHING_MISSING: Map<number, MissingOffsets> = new Map()

const toRange = ({ from, to }: OffsetGap): MissingOffsetRange => [BigInt(from), BigInt(to)]

/**
 * Returns the missing offsets of a partition. Records that had expired before kdr read them do not count: they are no
 * reason to keep an older copy.
 */
const findMissingOffsets = ({ start, end, gaps }: PartitionBackup): MissingOffsets | null => {
  const lost = gaps.filter((gap) => !isExpiredGap(gap))
  return lost.length === 0
    ? null
    : { ranges: lost.map(toRange), all: lost.some(({ from, to }) => from === start && to === end) }
}

/**
 * Returns what one archive has of each topic, without the earlier backups of its chain. It relies on the check, when a
 * manifest is read, that an archive has all partitions of its topics.
 */
export const computeCoverage = ({ partitions }: ArchiveManifest): CoverageByTopic => {
  const topics = new Map<
    string,
    { topic: string; id: string | null; partitions: number; missing: Map<number, MissingOffsets> }
  >()
  for (const row of partitions) {
    const key = toCoverageKey({ topic: row.topic, id: row.topicId })
    const coverage = topics.get(key) ?? { topic: row.topic, id: row.topicId, partitions: 0, missing: NOTHING_MISSING }
    const missingOffsets = findMissingOffsets(row)
    if (missingOffsets !== null) {
      if (coverage.missing === NOTHING_MISSING) coverage.missing = new Map()
      coverage.missing.set(row.partition, missingOffsets)
    }
    coverage.partitions = Math.max(coverage.partitions, row.partition + 1)
    topics.set(key, coverage)
  }
  return topics
}

/** Combines what the chain so far (`before`) and the next archive (`own`) have of one topic. */
const mergeTopicCoverage = (before: TopicCoverage, own: TopicCoverage): TopicCoverage => {
  if (before.missing.size === 0 && own.missing.size === 0) return own
  const missing = new Map<number, MissingOffsets>()
  for (let partition = 0; partition < own.partitions; partition += 1) {
    const [missingBefore, missingInOwn] = [before.missing.get(partition), own.missing.get(partition)]
    if (missingBefore === undefined && missingInOwn === undefined) continue
    const nothingBefore = partition >= before.partitions || missingBefore?.all === true
    const ranges = [...(missingBefore?.ranges ?? []), ...(missingInOwn?.ranges ?? [])]
    missing.set(partition, { ranges, all: nothingBefore && missingInOwn?.all === true })
  }
  return { ...own, missing }
}

/**
 * Removes the notes about partitions that a backup could not read at all. It is used if the next backup has read these
 * partitions from the same offset, so that nothing is missing.
 */
const dropEmptyRanges = (topic: TopicCoverage): TopicCoverage => ({
  ...topic,
  missing: new Map([...topic.missing].filter(([, { ranges }]) => ranges.some(([from, to]) => from < to))),
})

/**
 * Returns what a restore of an archive brings back: the topics of the archive itself (`own`), with their earlier
 * records from the chain so far (`before`). Topics in `restarted` begin again in this archive. `mends` says that it has
 * what the backup before it could not read.
 */
const extendCoverage = (
  before: CoverageByTopic,
  own: CoverageByTopic,
  restarted: readonly string[],
  mends: boolean,
): CoverageByTopic =>
  new Map(
    [...own].map(([key, topic]) => {
      const earlier = restarted.includes(topic.topic) ? undefined : before.get(key)
      if (earlier === undefined) return [key, topic]
      return [key, mergeTopicCoverage(mends ? dropEmptyRanges(earlier) : earlier, topic)]
    }),
  )

const subtractRange = (
  [from, to]: MissingOffsetRange,
  [start, end]: MissingOffsetRange,
): readonly MissingOffsetRange[] => [
  [from, minOffset(to, start)],
  [maxOffset(from, end), to],
]

/** Returns the parts of `ranges` that are in none of `others`. */
export const subtractOffsetRanges = (
  ranges: readonly MissingOffsetRange[],
  others: readonly MissingOffsetRange[],
): readonly MissingOffsetRange[] =>
  others.reduce(
    (left, other) => left.flatMap((range) => subtractRange(range, other)).filter(([from, to]) => from < to),
    ranges,
  )

export interface InventoriedBackup {
  readonly backupManifest: BackupManifest
  /** The topics in this archive alone. A restore also needs the earlier backups of the chain. */
  readonly topics: CoverageByTopic
  /** The topics that this backup read from their beginning again, if there are any. */
  readonly restarted?: readonly string[]
  /** The recipients that can decrypt the backup. The text is empty without encryption. */
  readonly recipients: string
  /** Why kdr cannot use it, or null if it can. */
  readonly broken: string | null
}

interface UnreadableBackup {
  readonly name: string
  readonly why: string
  /** The id of its chain, if the archive still has it. */
  readonly chain: string | null
  /** The manifest file and the parts of the backup. */
  readonly files?: readonly StoredObject[]
}

/** The deletion of one backup or one unfinished archive. */
export interface BackupRemoval {
  /** The name of a backup or of an unfinished archive. */
  readonly name: string
  readonly bytes: number
  /** The files in the order of their deletion: the manifest file, if there is one, then the archive. */
  readonly objects: readonly string[]
  /** The number of files that belong to the archive. */
  readonly parts: number
  /** The backup that it continues. */
  readonly parent: string | null
}

export interface StoreInventory {
  /** The archives that a merge has replaced. They are in none of the other fields. */
  readonly replaced?: readonly BackupRemoval[]
  readonly backups: readonly InventoriedBackup[]
  /** Backups with an invalid manifest file. */
  readonly unreadable: readonly UnreadableBackup[]
  /** Archives without a manifest file. */
  readonly loose: readonly UnlistedArchive[]
  /**
   * The backups that several processes are still making together. Some of their files may be days older than the
   * others.
   */
  readonly sharded: readonly PendingShardedBackup[]
}

/** Reads a backup as a restore would: the manifest file must match the archive. */
const inspectBackup = async (
  store: BackupStoreReader,
  backupManifest: BackupManifest,
  signal: AbortSignal,
): Promise<InventoriedBackup> => {
  const broken = (why: string): InventoriedBackup => ({
    backupManifest,
    topics: new Map(),
    recipients: '',
    broken: why,
  })
  try {
    const { manifest, problems } = await loadManifestPair(store, backupManifest.name, signal)
    const [problem] = problems
    if (problem !== undefined) return broken(formatArchiveProblem(problem))
    return {
      backupManifest,
      topics: computeCoverage(manifest),
      ...omitUndefined({ restarted: manifest.restarts?.map(({ topic }) => topic) }),
      recipients: [...(manifest.encryption?.recipients ?? [])].sort().join(', '),
      broken: null,
    }
  } catch (error) {
    if (!hasCode(error, 'no-such-object', 'no-such-backup', 'object-archived') && !isUnreadableArchive(error))
      throw error
    return broken(errorMessage(error))
  }
}

/** Returns the chain of a backup with an unreadable manifest file, from the manifest at the end of its archive. */
const readChainId = async (
  store: BackupStoreReader,
  files: readonly StoredObject[],
  signal: AbortSignal,
): Promise<string | null> => {
  for (const part of files) {
    if (!part.name.endsWith('.tar.gz') || part.archived !== undefined) continue
    const ending = await readFinalManifestOfPart(store, part, signal)
    if (typeof ending === 'object') return ending.manifest.chain.id
  }
  return null
}

/** The memory limit for manifests that kdr reads in parallel: large backups have manifests of tens of megabytes. */
const MAX_MANIFEST_MEMORY_BYTES = 32 * MIB

/** Reads the inventory, without the archives in `replaced` (from `listReplacedArchives`). Throws the store's errors. */
export const readStoreInventory = async (
  store: BackupStoreReader,
  signal: AbortSignal,
  replaced: readonly BackupRemoval[] = [],
  request: ScanRequest = {},
): Promise<StoreInventory> => {
  const { damaged, ...listing } = await scanStoreFor(store, request, signal)
  const replacedNames = new Set(replaced.flatMap(({ name, objects }) => [name, ...objects]))
  const backups = listing.backups.filter(({ name }) => !replacedNames.has(name))
  const loose = listing.loose.filter(({ name }) => !replacedNames.has(name))
  const corrupt = new Map(damaged.map(({ name, why }) => [name, why]))
  const largestManifestBytes = backups.reduce((most, { manifest }) => Math.max(most, manifest.bytes), 1)
  const concurrency = Math.max(1, Math.min(16, Math.floor(MAX_MANIFEST_MEMORY_BYTES / largestManifestBytes)))
  const readableNames = new Set(listing.backups.map(({ name }) => name))
  const invalid = damaged.filter(({ name }) => !readableNames.has(name))

  return {
    ...(replaced.length === 0 ? {} : { replaced }),
    backups: await mapConcurrently(backups, concurrency, async (backupManifest) => {
      const backup = await inspectBackup(store, backupManifest, signal)
      return { ...backup, broken: backup.broken ?? corrupt.get(backupManifest.name) ?? null }
    }),
    unreadable: await mapConcurrently(invalid, 1, async ({ name, why }) => {
      const files = await listStoredObjects(store, `${name}.`, signal)
      return { name, why, chain: await readChainId(store, files, signal), files }
    }),
    loose: await classifyUnlistedArchives(store, loose, signal),
    sharded: await listPendingShardedBackups(store, signal),
  }
}

// Finds the chains of a store, and the points in time to which each chain can restore each topic. A backup belongs to a
// chain only if a restore would follow it.

/**
 * The key that stands for the cluster's metadata (ACLs, users, groups and settings) among the keys of the topics. Every
 * backup has that metadata.
 */
export const CLUSTER_METADATA_KEY = ''
const METADATA_COVERAGE: TopicCoverage = { topic: CLUSTER_METADATA_KEY, id: null, partitions: 0, missing: new Map() }

/** A backup of the chain that can restore the topic. */
export interface RestorePoint {
  readonly at: Instant
  readonly coverage: TopicCoverage
  /** The chain is complete up to this backup, for all topics and the cluster. */
  readonly complete: boolean
}

export interface StoredChain {
  readonly full: BackupManifest
  /** The backups of the chain, with parents before children. */
  readonly backups: BackupManifest[]
  /** The date of its newest backup. */
  newest: Instant
  /** The first fault in the chain, or null if there is none. */
  broken: string | null
  /** The public keys for which its backups are encrypted. The empty string stands for a backup without encryption. */
  readonly recipients: Set<string>
  /** The restore points of each topic, newest first. `CLUSTER_METADATA_KEY` is one of the keys. */
  readonly copies: Map<string, RestorePoint[]>
}

/** A backup that has been added to its chain. */
interface ResolvedChainLink {
  readonly chain: StoredChain
  readonly backupManifest: BackupManifest
  /** What a restore brings back, or null if this backup or an earlier one of its chain is unreadable. */
  readonly coverage: CoverageByTopic | null
  readonly complete: boolean
  /** The chain is complete up to the backup before this one. */
  readonly completeBefore: boolean
}

/** Returns the parent of this backup, or null if a restore would not accept it. */
const findParentLink = (
  { name, chain, cluster_id: cluster }: BackupManifest,
  { parents }: ChainLinks,
  links: ReadonlyMap<string, ResolvedChainLink>,
): ResolvedChainLink | null => {
  const parent = links.get(parents.get(name)?.name ?? '')
  if (parent === undefined) return null
  const { backupManifest } = parent
  return backupManifest.chain.id === chain.id && backupManifest.cluster_id === cluster ? parent : null
}

const createChain = (full: BackupManifest): StoredChain => ({
  full,
  backups: [],
  newest: 0,
  broken: null,
  recipients: new Set(),
  copies: new Map(),
})

const NO_COVERAGE: CoverageByTopic = new Map()

/** Adds a backup to the chain of its parent, or begins a new chain, and records its restore points. */
const addToChain = (
  { backupManifest, topics, restarted = [], recipients, broken }: InventoriedBackup,
  parent: ResolvedChainLink | null,
  at: Instant,
): ResolvedChainLink => {
  const chain = parent?.chain ?? createChain(backupManifest)
  chain.backups.push(backupManifest)
  chain.newest = Math.max(chain.newest, at)
  if (broken !== null) chain.broken ??= `${backupManifest.name}: ${broken}`
  const before = parent === null ? NO_COVERAGE : parent.coverage
  // If this backup has everything that its parent lacked, the parent no longer makes the chain incomplete.
  const mends = parent !== null && isMendedBy(parent.backupManifest, backupManifest)
  const coverage = broken !== null || before === null ? null : extendCoverage(before, topics, restarted, mends)
  const completeBefore = (mends ? parent.completeBefore : parent?.complete) ?? true
  const complete = getBackupStatus(backupManifest) === 'complete' && completeBefore
  if (coverage === null) return { chain, backupManifest, coverage, complete, completeBefore }

  chain.recipients.add(recipients)
  for (const [key, topic] of [[CLUSTER_METADATA_KEY, METADATA_COVERAGE] as const, ...coverage])
    pushToGroup(chain.copies, key, { at, coverage: topic, complete })
  return { chain, backupManifest, coverage, complete, completeBefore }
}

/**
 * Returns the chains, sorted by the date of their newest backup, the oldest first. `orphans` are backups whose chain
 * does not reach back to a full one.
 */
export const groupIntoChains = (backups: readonly InventoriedBackup[]) => {
  const links = new Map<string, ResolvedChainLink>()
  const orphans: BackupManifest[] = []
  const bySequence = backups.toSorted((a, b) => a.backupManifest.chain.sequence - b.backupManifest.chain.sequence)
  const timed = orderBackups(backups.map(({ backupManifest }) => backupManifest))
  const times = new Map(timed.map(({ backup, at }) => [backup, at]))
  const linked = linkBackups({
    backups: [...times.keys()],
    damaged: backups.flatMap(({ backupManifest: { name }, broken }) =>
      broken === null ? [] : [{ name, why: broken }],
    ),
  })

  for (const backup of bySequence) {
    const { backupManifest } = backup
    const parent = findParentLink(backupManifest, linked, links)
    if (parent === null && backupManifest.chain.parent !== null) orphans.push(backupManifest)
    else links.set(backupManifest.name, addToChain(backup, parent, times.get(backupManifest) ?? 0))
  }

  const chains = unique([...links.values()].map(({ chain }) => chain))
  for (const { copies } of chains) for (const points of copies.values()) points.sort((one, other) => other.at - one.at)
  return {
    chains: chains.sort((one, other) => one.newest - other.newest || (one.full.name < other.full.name ? -1 : 1)),
    orphans,
  }
}
