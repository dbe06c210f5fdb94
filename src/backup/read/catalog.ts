// Lists the backups of a store, and finds one: by its name or that of one of its files, the latest that can be
// restored, or the parent for an incremental backup. Only archives with a manifest file count. Fast for thousands of
// backups: kdr lists the store once and reads the manifest files in parallel.
import { groupBy } from '../../collections.ts'
import { errorMessage, hasCode, KdrError, onCode, onKdrError } from '../../errors.ts'
import { kdr, nameCommand } from '../../model/kdr-command.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import {
  MAX_MANIFEST_FILE_BYTES,
  parseBackupManifest,
  parseManifestFileName,
  toManifestFileName,
} from '../format/backup-manifest.ts'
import { BACKUP_NAME_PATTERN, MERGED_FILE_PATTERN, PART_SUFFIX_PATTERN } from '../format/layout.ts'
import { type ArchiveManifest, type BackupManifest, getBackupStatus } from '../format/manifest.ts'
import { listStoredNames, listStoredObjects, readWholeObject } from '../small-objects.ts'
import { findCorruptBackups, listVerifications } from '../verify/results.ts'
import { isSavedCopy } from './chain-ids.ts'
import {
  type BackupDamage,
  type BackupListing,
  type ChainLinks,
  findArchiveOrStandIn,
  findBrokenChainLink,
  findIncompleteLinks,
  findMergedInto,
  getOriginal,
  linkBackups,
  listChain,
} from './links.ts'
import { headManifestFile, openArchive } from './read-archive.ts'

// Finds the backups that an incremental one could continue: the last of each chain, the newest first. Skips chains with
// a missing or damaged backup, which would fail only at a restore.

export interface ParentBackup {
  readonly backupManifest: BackupManifest
  readonly manifest: ArchiveManifest
}

/**
 * The most chains that kdr checks. In older ones, retention has usually deleted the records after their end, and kdr
 * may have to read each chain completely.
 */
const MAX_CHAINS_CHECKED = 8

/** What a plan of merges needs from the manifest in an archive. */
export interface ArchiveOutline {
  readonly topics: ReadonlySet<string>
  /** A topic begins again in it, and may lack records that the archives before it have. */
  readonly restartsTopics: boolean
  readonly inconsistent: boolean
  /** Its recipients. Archives with other ones cannot be merged with it. */
  readonly keys: string
}

/** What a process that runs for long remembers of one store. Objects never change, so it reads each one once. */
export interface CatalogCache {
  /** By the name of the file. */
  readonly manifestFiles: Map<string, { readonly object: StoredObject; readonly content: BackupManifest }>
  /** By the SHA-256 of the manifest, as is `verified`. */
  readonly outlines: Map<string, ArchiveOutline>
  /** Whether a merged archive was intact when this process read it. */
  readonly verified: Map<string, boolean>
  /** The outline that was made last. Most archives have the same topics, and share them. */
  lastOutline: ArchiveOutline | null
}

export const createCatalogCache = (): CatalogCache => ({
  manifestFiles: new Map(),
  outlines: new Map(),
  verified: new Map(),
  lastOutline: null,
})

/** Also keeps the outline in the cache. */
export const outlineArchive = ({ backupManifest, manifest }: ParentBackup, cache: CatalogCache): ArchiveOutline => {
  const cached = cache.outlines.get(backupManifest.manifest.sha256)
  if (cached !== undefined) return cached
  const before = cache.lastOutline?.topics
  const isSame = before?.size === manifest.topics.length && manifest.topics.every((topic) => before.has(topic))
  const outline = {
    topics: isSame ? before : new Set(manifest.topics),
    restartsTopics: manifest.restarts?.some(({ same_log }) => same_log !== true) === true,
    inconsistent: manifest.inconsistent !== undefined,
    keys: manifest.encryption?.recipients.toSorted().join() ?? '',
  }
  cache.lastOutline = outline
  cache.outlines.set(backupManifest.manifest.sha256, outline)
  return outline
}

const forgetDeleted = (cache: CatalogCache, sizes: ReadonlyMap<string, number>): void => {
  for (const [file, { content }] of cache.manifestFiles) {
    if (sizes.has(file)) continue
    cache.manifestFiles.delete(file)
    cache.outlines.delete(content.manifest.sha256)
    cache.verified.delete(content.manifest.sha256)
  }
}

/** Many in parallel, because each request mostly waits for the network. */
export const STORE_READ_CONCURRENCY = 32

/** Reads a manifest file. null if it was deleted meanwhile; a text with the reason if it is invalid. */
const readManifestFile = async (
  store: BackupStoreReader,
  object: StoredObject,
  signal: AbortSignal,
): Promise<BackupManifest | string | null> => {
  if (object.bytes > MAX_MANIFEST_FILE_BYTES) return `it is too large for a backup manifest: ${object.bytes} bytes`
  try {
    const backupManifest = parseBackupManifest(String(await readWholeObject(store, object, signal)), object.name)
    return toManifestFileName(backupManifest.name) === object.name
      ? backupManifest
      : `it is the backup manifest of ${backupManifest.name}`
  } catch (error) {
    if (hasCode(error, 'no-such-object')) return null
    if (error instanceof KdrError && error.exit === 'corrupt') return errorMessage(error)
    throw error
  }
}

/** The first part that is missing or has another size; null if all are right. */
const findPartMismatch = ({ parts }: BackupManifest, sizes: ReadonlyMap<string, number>): string | null => {
  for (const { name, bytes } of parts) {
    const size = sizes.get(name)
    if (size === undefined) return `its part ${name} is missing`
    if (size !== bytes) return `its part ${name} has ${size} bytes, not ${bytes}`
  }
  return null
}

const compareByDate = (one: BackupManifest, other: BackupManifest): number =>
  parseInstant(one.date) - parseInstant(other.date) ||
  one.chain.sequence - other.chain.sequence ||
  (one.name < other.name ? -1 : 1)

/** The archives without a manifest file. An archive with an invalid one is not among them. */
export const filterUnlistedParts = (objects: readonly StoredObject[]): readonly StoredObject[] => {
  const names = new Set(objects.map(({ name }) => name))
  return objects.filter(
    ({ name }) => name.endsWith('.tar.gz') && !names.has(toManifestFileName(name.replace(PART_SUFFIX_PATTERN, ''))),
  )
}

const readManifestFiles = async (
  store: BackupStoreReader,
  objects: readonly StoredObject[],
  sizes: ReadonlyMap<string, number>,
  { manifestFiles }: CatalogCache,
  signal: AbortSignal,
) => {
  const found = new Map<StoredObject, BackupManifest | string | null>()
  for (const object of objects) {
    const cached = manifestFiles.get(object.name)
    const isSame = cached?.object.bytes === object.bytes && cached.object.modified === object.modified
    // A missing part is no damage if its backup was deleted during the listing: then this file is gone, too.
    found.set(object, isSame && findPartMismatch(cached.content, sizes) === null ? cached.content : null)
  }
  const unread = objects.filter((object) => found.get(object) === null)
  await forEachConcurrently(unread, STORE_READ_CONCURRENCY, async (object) => {
    const content = await readManifestFile(store, object, signal)
    found.set(object, content)
    if (content !== null && typeof content !== 'string') manifestFiles.set(object.name, { object, content })
  })
  return found
}

/** Throws the store's errors. */
export const scanBackupStore = async (
  store: BackupStoreReader,
  signal: AbortSignal,
  cache = createCatalogCache(),
): Promise<StoreListing> => {
  const objects = await listStoredObjects(store, '', signal)
  const sizes = new Map(objects.map(({ name, bytes }) => [name, bytes]))
  forgetDeleted(cache, sizes)
  const manifestObjects = objects.filter(({ name }) => BACKUP_NAME_PATTERN.test(parseManifestFileName(name) ?? ''))
  const corrupt = findCorruptBackups(await listVerifications(store, signal))
  const backups: BackupManifest[] = []
  const damaged: BackupDamage[] = []
  for (const [object, found] of await readManifestFiles(store, manifestObjects, sizes, cache, signal)) {
    const name = parseManifestFileName(object.name) ?? ''
    if (typeof found === 'string') damaged.push({ name, why: found })
    if (found === null || typeof found === 'string') continue
    const why = findPartMismatch(found, sizes)
    backups.push(found)
    if (why !== null) damaged.push({ name, why })
    else if (corrupt.has(name))
      damaged.push({ name, why: `${kdr('backup', 'verify', name)} has found damage`, verified: true })
    else if (cache.verified.get(found.manifest.sha256) === false)
      damaged.push({ name, why: 'kdr has read it again after its merge, and has found damage', verified: true })
  }
  return { backups: backups.sort(compareByDate), damaged, loose: filterUnlistedParts(objects) }
}

/**
 * Moves a complete chain before a newer one that lacks something, if it began after that lack. kdr protect keeps the
 * flawed chain the newest, also while a full backup runs that should replace it.
 */
const preferCompleteChains = (
  chains: readonly (readonly BackupManifest[])[],
  links: ChainLinks,
): ReadonlySet<readonly BackupManifest[]> => {
  const incomplete = findIncompleteLinks(chains.length > 1 ? chains.flat() : [], links)
  const findLack = (chain: readonly BackupManifest[]) => incomplete.get(chain.at(-1)?.name ?? '')
  const listReplacements = (lack: BackupManifest) => {
    // A merged archive has the date of its last member.
    const since = parseInstant(((lack.merged && links.parents.get(lack.name)) ?? lack).date)
    return chains.filter((one) => findLack(one) === undefined && parseInstant((one[0] as BackupManifest).date) > since)
  }
  return new Set(
    chains.flatMap((chain) => {
      const lack = findLack(chain)
      return lack === undefined ? [chain] : [...listReplacements(lack), chain]
    }),
  )
}

/**
 * The last backup of each chain of this cluster, or a text that says why an incremental backup cannot continue the
 * chain.
 */
export async function* listParentCandidates(
  store: BackupStoreReader,
  clusterId: string,
  signal: AbortSignal,
  cache = createCatalogCache(),
): AsyncGenerator<ParentBackup | string> {
  const listing = await scanBackupStore(store, signal, cache)
  const links = linkBackups(listing)
  const damage = new Map(listing.damaged.map(({ name, why }) => [name, `${name} is damaged: ${why}`]))
  const own = listing.backups.filter(
    (backupManifest) => backupManifest.cluster_id === clusterId && !isSavedCopy(backupManifest),
  )
  const chains = [...groupBy(own.toReversed(), (one) => one.chain.id).values()]
    .slice(0, MAX_CHAINS_CHECKED)
    .map(([last]) => listChain(links.findStandIn(getOriginal(last as BackupManifest).name) as BackupManifest, links))
  for (const chain of preferCompleteChains(chains, links)) {
    const backupManifest = chain.at(-1) as BackupManifest
    yield findBrokenChainLink(chain, links) ??
      chain.map(({ name }) => damage.get(name)).find((why) => why !== undefined) ??
      (await openArchive(store, backupManifest.name, null, signal).then(
        ({ manifest }) => {
          outlineArchive({ backupManifest, manifest }, cache)
          return { backupManifest, manifest }
        },
        onKdrError(
          signal,
          (error) => `an incremental backup cannot continue ${backupManifest.name}: ${errorMessage(error)}`,
        ),
      ))
  }
}

/** The listing, if the store has merged archives; else null, as also where kdr may not list it. */
export const scanIfMerged = async (store: BackupStoreReader, signal: AbortSignal): Promise<StoreListing | null> => {
  const names = await listStoredNames(store, '', signal).catch(onCode([], 'store-denied'))
  return names.some((name) => MERGED_FILE_PATTERN.test(name)) ? scanBackupStore(store, signal) : null
}

/**
 * The name of the archive that restores the backup `name`: a merged one if it stands in for a backup that is gone.
 * Throws `no-such-backup` (exit 23) if a merge has kept its records but not its moment.
 */
export const findStandInName = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<string> => {
  const listing = (await headManifestFile(store, name, signal)) === 'nothing' ? await scanIfMerged(store, signal) : null
  if (listing === null) return name
  const standIn = findArchiveOrStandIn(name, listing, linkBackups(listing))
  const later = findMergedInto(name, listing.backups)
  if (standIn !== undefined || later === undefined) return standIn?.name ?? name
  throw noSuchBackupError(
    `there is no backup ${name} in ${store.location}: the backups of that time were merged into ${later.name}`,
    store.location,
    `${later.name} restores the moment ${later.date}; ${kdr('backup', 'list')} shows the earlier ones`,
  )
}

/** `full_backup_1.tar.gz` and `full_backup_1.manifest.json` → `full_backup_1`. */
const stripFileSuffix = (text: string): string => text.replace(/(\.part-?\d+)?\.tar\.gz$|\.manifest\.json$/, '')

const noSuchBackupError = (message: string, where: string, hint = kdr('backup', 'list', '--store', where)): KdrError =>
  new KdrError(message, { code: 'no-such-backup', exit: 'noSuchStore', hint })

const describeNoUsableBackup = ({ backups, damaged }: BackupListing): string => {
  const [first] = damaged
  if (first !== undefined) return `${first.name}: ${first.why}`
  return backups.length === 0 ? 'the store is empty' : 'every chain has a missing backup'
}

/**
 * The newest backup with a complete chain and all its parts. It may be incomplete: then it has gaps, but an older
 * backup would lack all later records. Damage that a verification has found does not make it an older one: the command
 * must say so, and a repaired archive must be found again.
 */
const findLatestBackup = async (store: BackupStoreReader, signal: AbortSignal): Promise<BackupManifest> => {
  const { backups, damaged } = await scanBackupStore(store, signal)
  const listed = linkBackups({ backups, damaged: damaged.filter(({ verified }) => verified !== true) })
  const usable = backups.filter(({ name }) => listed.isUsable(name))
  const found = usable.findLast((one) => !isSavedCopy(one)) ?? usable.at(-1)
  const best = found && linkBackups({ backups, damaged }).findStandIn(getOriginal(found).name)
  if (found !== undefined) return best !== undefined && listed.isUsable(best.name) ? best : found
  const why = describeNoUsableBackup({ backups, damaged })
  throw noSuchBackupError(`${store.location} has no usable backup: ${why}`, store.location)
}

/**
 * `which` is a name, the name of an archive or of its manifest file, or `latest`, never a path: the command must first
 * separate the folder, which is the store. Throws `no-such-backup` (exit 23), `archive-corrupt` (exit 21), and the
 * store's errors.
 */
export const findBackup = async (
  store: BackupStoreReader,
  which: string,
  signal: AbortSignal,
): Promise<BackupManifest> => {
  if (which === 'latest') return findLatestBackup(store, signal)
  const name = stripFileSuffix(which)
  const object = await headManifestFile(store, name, signal)
  if (object === 'nothing') throw noSuchBackupError(`there is no backup ${name} in ${store.location}`, store.location)
  if (object === 'archive only') {
    const hint = `the backup is unfinished or lost this file: ${kdr('backup', 'list')} says which`
    throw noSuchBackupError(
      `${name} in ${store.location} is not a backup: ${toManifestFileName(name)} is missing`,
      store.location,
      hint,
    )
  }
  const where = `${store.location} ${object.name}`
  const corrupt = { code: 'archive-corrupt', exit: 'corrupt' } as const
  if (object.bytes > MAX_MANIFEST_FILE_BYTES)
    throw new KdrError(`${where} is not a valid backup manifest: it is too large`, corrupt)
  const backupManifest = parseBackupManifest(String(await readWholeObject(store, object, signal)), where)
  if (backupManifest.name === name) return backupManifest
  throw new KdrError(`${where} is the backup manifest of ${backupManifest.name}`, {
    ...corrupt,
    hint: 'rename the files to their original names',
  })
}

export interface StoreListing extends BackupListing {
  /** Archives without a manifest file: unfinished, or from the old script. Only their content shows which. */
  readonly loose: readonly StoredObject[]
}

/**
 * What a verification has found in this backup or its chain, and what to take instead; null if there is no such
 * finding, or kdr may not list the findings.
 */
export const describeKnownDamage = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<string | null> => {
  const corrupt = findCorruptBackups(await listVerifications(store, signal).catch(onCode([], 'store-denied')))
  if (corrupt.size === 0) return null
  const listing = await scanBackupStore(store, signal)
  const links = linkBackups(listing)
  const backup = listing.backups.find((one) => one.name === name)
  const damaged = backup && listChain(backup, links).find((one) => corrupt.has(one.name))
  if (damaged === undefined) return null
  const other = listing.backups.findLast((one) => one.cluster_id === damaged.cluster_id && links.isUsable(one.name))
  const instead =
    other === undefined
      ? 'this cluster has no undamaged backup'
      : `the newest backup without known damage is ${other.name}`
  return `${nameCommand('backup verify')} has found damage in ${damaged.name}; ${instead}`
}

/**
 * The complete backups of one cluster whose chain is intact, oldest first. Backups that do not name their cluster count
 * for none.
 */
export const listRestorableBackups = (listing: BackupListing, clusterId: string): readonly BackupManifest[] => {
  const { isUsable } = linkBackups(listing)
  return listing.backups.filter(
    (one) =>
      one.cluster_id === clusterId && getBackupStatus(one) === 'complete' && isUsable(one.name) && !isSavedCopy(one),
  )
}
