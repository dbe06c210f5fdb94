// Opens a chain, which is a full backup with the incremental backups that continue it. It checks that every backup
// exists, continues exactly the archive that its manifest names (its parent), and begins where that one ends. Otherwise
// a restore that lacks records would look like a success.

import { omitUndefined, sumBy } from '../../collections.ts'
import { hasCode, KdrError, onCode } from '../../errors.ts'
import { limitLargeHeapGrowth } from '../../model/memory.ts'
import { formatPartition } from '../../model/partitions.ts'
import { forEachConcurrently, mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { MIB } from '../../units.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { corruptArchiveError } from '../format/errors.ts'
import {
  type ArchiveReference,
  type BackupManifest,
  createNextStartFinder,
  type PartitionBackup,
} from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { scanChain, scanStoreFor } from './catalog.ts'
import {
  type BackupListing,
  chooseChainToRestore,
  findArchiveOrStandIn,
  getFirstSequence,
  getOriginal,
  isMendedBy,
  linkBackups,
} from './links.ts'
import { type BackupArchive, createArchiveOpener, type IndexedArchive } from './read-archive.ts'
import { checkArchiveCrcs, type VerifyProgressListener } from './verify-file.ts'

const brokenChainError = (what: string, cause?: unknown): KdrError =>
  new KdrError(what, {
    code: 'chain-broken',
    exit: 'corrupt',
    hint: 'restore an earlier backup of the chain, or another chain',
    ...omitUndefined({ cause }),
  })

/**
 * Returns why a partition does not continue the same one in the parent, or null if it does. It must begin at `start`,
 * and have the same topic id, because a recreated topic begins its offsets again.
 */
const findPartitionMismatch = (child: PartitionBackup, parent: PartitionBackup, start: string): string | null => {
  const name = formatPartition(child)
  if (child.topicId !== parent.topicId) {
    const ids = `id ${child.topicId ?? 'none'} after ${parent.topicId ?? 'none'}`
    return `${name} belongs to another topic of the same name (${ids})`
  }
  return child.start === start
    ? null
    : `${name} begins at offset ${child.start}, but the backup before ends at ${start}`
}

/** Returns why `child` does not follow `parent`, or null if it does. */
const findLinkProblem = (child: BackupArchive, parent: BackupArchive): string | null => {
  const { chain, cluster_id: cluster } = child.manifest
  if (chain.parent?.sha256 !== getOriginal(parent.backupManifest).sha256)
    return 'the store has another archive of the same name: the SHA-256 of its manifest differs'
  if (chain.id !== parent.manifest.chain.id)
    return `they belong to different chains, ${parent.manifest.chain.id} and ${chain.id}`
  if (getFirstSequence(child.manifest) !== parent.manifest.chain.sequence + 1)
    return `their numbers in the chain are ${parent.manifest.chain.sequence} and ${chain.sequence}`
  if (cluster !== parent.manifest.cluster_id)
    return `they come from different clusters, ${parent.manifest.cluster_id ?? 'unknown'} and ${cluster ?? 'unknown'}`

  // Each partition must continue the parent's, unless the child reads its topic again from the start (`restarts`).
  const findInParent = createPartitionFinder(parent.manifest.partitions)
  const findNextStart = createNextStartFinder(parent.manifest)
  const restarted = new Set(child.manifest.restarts?.map(({ topic }) => topic))
  for (const partition of child.manifest.partitions) {
    const earlier = restarted.has(partition.topic) ? undefined : findInParent(partition)
    const problem = earlier === undefined ? null : findPartitionMismatch(partition, earlier, findNextStart(earlier))
    if (problem !== null) return problem
  }
  return null
}

/** Throws `chain-broken` (exit 21) unless `child` follows `parent`. */
export const requireLink = (child: BackupArchive, parent: BackupArchive): void => {
  const problem = findLinkProblem(child, parent)
  if (problem !== null)
    throw brokenChainError(`${child.manifest.name} does not follow ${parent.manifest.name}: ${problem}`)
}

/** Throws `chain-broken` (exit 21) if the chain that a new backup continues is no longer in the store. */
export const requireParentInStore = async (
  store: BackupStoreReader,
  { name, chain: { parent } }: Pick<BackupManifest, 'name' | 'chain'>,
  signal: AbortSignal,
): Promise<void> => {
  if (parent === null) return
  const { backups } = await scanStoreFor(store, { around: [parent.name] }, signal)
  const links = linkBackups({ backups, damaged: [] })
  const found = links.findStandIn(parent.name)
  const isListed = found !== undefined && getOriginal(found).sha256 === parent.sha256
  const why = isListed ? links.broken.get(found.name) : `that backup is no longer in ${store.location}`
  if (why !== undefined)
    throw new KdrError(`${name} cannot continue ${parent.name}: ${why}`, {
      code: 'chain-broken',
      exit: 'corrupt',
      hint: 'put the missing backup back and seal again, or make a new backup',
    })
}

export interface ChainRoute {
  /** The requested backup, or the merged archive that stands in for it. */
  readonly last: string
  /** The archives of the chain, as far as they are known before any is opened. */
  readonly known: readonly string[]
  /** The manifest files that kdr has already read, of archives without known damage, by name. */
  readonly listed: ReadonlyMap<string, BackupManifest>
  /** Returns the archive to read before this one, or undefined for a full backup. */
  findParent(backup: Pick<BackupManifest, 'name' | 'chain'>): string | undefined
}

const NO_BACKUPS: BackupListing = { backups: [], damaged: [] }

export const indexUndamaged = ({ backups, damaged }: BackupListing): ChainRoute['listed'] => {
  const listed = new Map<string, BackupManifest>()
  for (const backup of backups) listed.set(backup.name, backup)
  for (const { name } of damaged) listed.delete(name)
  return listed
}

/**
 * Finds which archives make up the chain of a backup. If kdr may not list the store, it follows the parent that each
 * backup names. `chosen` is the result of an earlier call, which is kept as long as the store has all its archives.
 * Throws the store's errors.
 */
export const findChainRoute = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
  chosen: readonly ArchiveReference[] = [],
): Promise<ChainRoute> => {
  const listing = await scanChain(store, name, signal).catch(onCode(NO_BACKUPS, 'store-denied'))
  const last = findArchiveOrStandIn(name, listing, linkBackups(listing))
  const chain = last === undefined ? [] : chooseChainToRestore(last, listing)
  const digests = new Set(listing.backups.map(({ manifest }) => manifest.sha256))
  const route = chosen.at(-1)?.name === name && chosen.every(({ sha256 }) => digests.has(sha256)) ? chosen : chain
  const parents = new Map(route.map((link, at) => [link.name, route[at - 1]?.name]))
  return {
    last: last?.name ?? name,
    known: [...parents.keys()],
    listed: indexUndamaged(listing),
    findParent: (backup) => parents.get(backup.name) ?? backup.chain.parent?.name,
  }
}

/** Marks an incomplete archive as complete, if its child has everything that it lacked. */
export const applyMending = (archive: IndexedArchive, child: BackupArchive): IndexedArchive =>
  isMendedBy(archive.manifest, child.manifest)
    ? {
        ...archive,
        mended: archive.manifest.incomplete,
        manifest: { ...archive.manifest, status: 'complete', incomplete: [] },
      }
    : archive

/** The most archives to read at once. */
export const PARALLEL_ARCHIVES = 8
/** Opening an archive with a small manifest mostly waits for the store, and takes little memory. */
const PARALLEL_SMALL_MANIFESTS = 32
const MAX_SMALL_MANIFEST_BYTES = MIB
/** An opened archive keeps about 3 KB on the heap, with its row of the listing. */
const MIN_LONG_CHAIN_ARCHIVES = 20_000

/**
 * Opens the archives of a route in parallel, the newest first, and stops at the first error. Returns the function that
 * gives an archive or its error, so that the caller can report errors in the order of the chain.
 */
export const openKnownArchives = async (
  store: BackupStoreReader,
  { known, listed }: Pick<ChainRoute, 'known' | 'listed'>,
  keyring: ArchiveKeyring | null,
  signal: AbortSignal,
) => {
  if (known.length >= MIN_LONG_CHAIN_ARCHIVES) limitLargeHeapGrowth()
  const openOne = createArchiveOpener(store, keyring)
  const opened = new Map<string, Promise<IndexedArchive>>()
  const open = (name: string): Promise<IndexedArchive> => {
    const opening = opened.get(name) ?? openOne(name, signal, listed.get(name))
    opened.set(name, opening)
    return opening
  }

  const isSmall = known.every((name) => (listed.get(name)?.manifest.bytes ?? 0) <= MAX_SMALL_MANIFEST_BYTES)
  let hasFailed = false
  await forEachConcurrently(
    known.toReversed(),
    isSmall ? PARALLEL_SMALL_MANIFESTS : PARALLEL_ARCHIVES,
    async (name) => {
      if (!hasFailed && (await open(name).catch(() => null)) === null) hasFailed = true
    },
  )
  return open
}

/**
 * Opens every archive of a backup's chain, the full one first, and checks each link. Throws `chain-broken` (exit 21)
 * with the name of the backup, `no-such-backup` if `name` itself does not exist, and the errors of `openArchive`.
 */
export const openBackupChain = async (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  signal: AbortSignal,
  route?: ChainRoute,
) => {
  const { last, findParent, ...known } = route ?? (await findChainRoute(store, name, signal))
  const open = await openKnownArchives(store, known, keyring, signal)

  // Walk back from the requested backup to the full one.
  let oldest = await open(last)
  const chain = [oldest]
  for (let next = findParent(oldest.manifest); next !== undefined; next = findParent(oldest.manifest)) {
    const [childName, parentName] = [oldest.manifest.name, next]
    const parent = await open(parentName).catch((error: unknown) => {
      throw hasCode(error, 'no-such-backup')
        ? brokenChainError(`${childName} continues ${parentName}, which is not in ${store.location}`, error)
        : error
    })
    requireLink(oldest, parent)
    chain.push(applyMending(parent, oldest))
    oldest = parent
  }

  const full = oldest.manifest
  if (full.backup_type !== 'full' || getFirstSequence(full) !== 0)
    throw brokenChainError(`${full.name} begins its chain but is not a full backup`)
  return chain.reverse()
}

/** An archive, or the part of it that a restore needs. */
export interface ArchiveExcerpt {
  readonly archive: IndexedArchive
  /** Lists the paths of the segments to read, apart from the metadata. Without it, all are read. */
  readonly segments?: () => Iterable<string>
  /** The number of bytes to read, for the progress. */
  readonly bytes: number
}

/** Checks every byte, so that a restore does not begin with a damaged chain. Throws `archive-corrupt` (exit 21). */
export const verifyChainBytes = async (
  store: BackupStoreReader,
  chain: readonly ArchiveExcerpt[],
  progress: VerifyProgressListener,
  signal: AbortSignal,
): Promise<void> => {
  const total = sumBy(chain, ({ bytes }) => bytes)
  let done = 0
  let damaged = false
  const problems = await mapConcurrently(chain, PARALLEL_ARCHIVES, async ({ archive, segments, bytes }) => {
    // One problem is enough to refuse the chain, so start no further archive.
    if (damaged) return []
    let counted = 0
    const count = (bytesRead: number): void => {
      done += Math.min(bytesRead, bytes) - counted
      counted = Math.min(bytesRead, bytes)
      progress(done, total)
    }
    const found = await checkArchiveCrcs(store, archive, count, signal, segments && new Set(segments()))
    done += bytes - counted
    damaged ||= found.length > 0
    return found
  })
  for (const problem of problems.flat()) throw corruptArchiveError(problem)
}

/** Opens a chain, and checks every byte of it. */
export const openVerifiedChain = async (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  progress: VerifyProgressListener,
  signal: AbortSignal,
): Promise<readonly BackupArchive[]> => {
  const chain = await openBackupChain(store, name, keyring, signal)
  const excerpts = chain.map((archive) => ({ archive, bytes: archive.backupManifest.bytes }))
  await verifyChainBytes(store, excerpts, progress, signal)
  return chain
}
