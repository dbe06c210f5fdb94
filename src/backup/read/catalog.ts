// Lists the backups of a store, and finds one by its name or that of one of its files. Only archives with a manifest
// file count. Fast for thousands of backups: kdr lists the store once and reads the manifest files in parallel.

import { compact } from '../../collections.ts'
import { errorMessage, hasCode, KdrError, onCode } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { chooseLatestBackup } from '../choose/history.ts'
import {
  MAX_MANIFEST_FILE_BYTES,
  parseBackupManifest,
  parseManifestFileName,
  toManifestFileName,
} from '../format/backup-manifest.ts'
import { joinRecipients } from '../format/encryption.ts'
import { BACKUP_NAME_PATTERN, IDENTITY_ENTRY_PATH, MERGED_FILE_PATTERN, PART_SUFFIX_PATTERN } from '../format/layout.ts'
import type { ArchiveManifest, BackupManifest } from '../format/manifest.ts'
import { listStoredNames, listStoredObjects, readWholeObject } from '../small-objects.ts'
import { findCorruptBackups, listVerifications } from '../verify/results.ts'
import { isSavedCopy, orderBackups } from './chain-ids.ts'
import {
  type BackupDamage,
  type BackupListing,
  findArchiveOrStandIn,
  findMergedInto,
  linkBackups,
  listChain,
} from './links.ts'
import { headManifestFile, openArchive } from './read-archive.ts'

export interface ParentBackup {
  readonly backupManifest: BackupManifest
  readonly manifest: ArchiveManifest
}

/** An outline: the few facts from an archive's manifest that the planning of merges needs. */
export interface ArchiveOutline {
  readonly topics: ReadonlySet<string>
  /** The archive reads a topic from its beginning again, and may lack records that the archives before it have. */
  readonly restartsTopics: boolean
  readonly inconsistent: boolean
  /**
   * The public keys for which the archive is encrypted, as one text. Archives with other keys cannot be merged with it.
   */
  readonly keys: string
  /**
   * The SHA-256 of the entry with the archive's own private key, which its passphrase opens. It is missing if no
   * passphrase was used.
   */
  readonly identity?: string | undefined
}

/** What a long-running process remembers of one store. Objects never change, so it reads each one once. */
export interface CatalogCache {
  /** The parsed manifest files, by file name. */
  readonly manifestFiles: Map<string, { readonly object: StoredObject; readonly content: BackupManifest }>
  /** The outlines, by the SHA-256 of the manifest. `verified` has the same keys. */
  readonly outlines: Map<string, ArchiveOutline>
  /** Whether a merged archive was intact when this process read it. */
  readonly verified: Map<string, boolean>
  /** Whether the configured passphrase opens an archive's private key, by the SHA-256 of that key's entry. */
  readonly identities: Map<string, boolean>
  /**
   * The outline that was made last. Most archives have the same topics, so the next outline can reuse its set to save
   * memory.
   */
  lastOutline: ArchiveOutline | null
  /** The last result of `compareWithParent`. While its key holds, kdr fetches only from the unsettled partitions. */
  comparedLogs?: { readonly key: string; readonly unsettled: ReadonlySet<string> }
}

export const createCatalogCache = (): CatalogCache => ({
  manifestFiles: new Map(),
  outlines: new Map(),
  verified: new Map(),
  identities: new Map(),
  lastOutline: null,
})

/** Returns the outline of an opened archive, and keeps it in the cache. */
export const outlineArchive = ({ backupManifest, manifest }: ParentBackup, cache: CatalogCache): ArchiveOutline => {
  const cached = cache.outlines.get(backupManifest.manifest.sha256)
  if (cached !== undefined) return cached

  const previousTopics = cache.lastOutline?.topics
  const hasSameTopics =
    previousTopics?.size === manifest.topics.length && manifest.topics.every((topic) => previousTopics.has(topic))
  const outline = {
    topics: hasSameTopics ? previousTopics : new Set(manifest.topics),
    // With `same_log`, kdr has only read an unchanged topic again, so that restart does not count.
    restartsTopics: manifest.restarts?.some(({ same_log }) => same_log !== true) === true,
    inconsistent: manifest.inconsistent !== undefined,
    keys: joinRecipients(manifest.encryption),
    identity: manifest.encryption?.recipients.includes('passphrase')
      ? manifest.entries.find(({ path }) => path === IDENTITY_ENTRY_PATH)?.sha256
      : undefined,
  }
  cache.lastOutline = outline
  cache.outlines.set(backupManifest.manifest.sha256, outline)
  return outline
}

/**
 * Returns the outline of an archive, and opens the archive only if the cache lacks it. Throws as `openArchive` does.
 */
export const readArchiveOutline = async (
  store: BackupStoreReader,
  { name, manifest }: BackupManifest,
  cache: CatalogCache,
  signal: AbortSignal,
): Promise<ArchiveOutline> =>
  cache.outlines.get(manifest.sha256) ?? outlineArchive(await openArchive(store, name, null, signal), cache)

type ObjectsByName = ReadonlyMap<string, StoredObject>

/** Removes the backups from the cache that are no longer in the store. */
const forgetDeleted = (cache: CatalogCache, stored: ObjectsByName): void => {
  for (const [file, { content }] of cache.manifestFiles) {
    if (stored.has(file)) continue
    cache.manifestFiles.delete(file)
    cache.outlines.delete(content.manifest.sha256)
    cache.verified.delete(content.manifest.sha256)
  }
}

/** The number of parallel requests to a store. It is high, because each request mostly waits for the network. */
export const STORE_READ_CONCURRENCY = 32

const describeArchived = ({ storageClass, isThawing }: NonNullable<StoredObject['archived']>): string =>
  `is in the storage class ${storageClass}, and cannot be read until ${isThawing ? 'its thaw ends' : 'you thaw it'}`

/** Reads a manifest file. Returns the reason as a text if it is invalid, and null if it was deleted meanwhile. */
const readManifestFile = async (
  store: BackupStoreReader,
  object: StoredObject,
  signal: AbortSignal,
): Promise<BackupManifest | string | null> => {
  if (object.archived !== undefined) return `its manifest file ${describeArchived(object.archived)}`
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

/** Returns the first part that is missing, archived or of another size, or null if all are right. */
const findPartMismatch = ({ parts }: BackupManifest, stored: ObjectsByName): string | null => {
  for (const { name, bytes } of parts) {
    const { bytes: size, archived } = stored.get(name) ?? {}
    if (archived !== undefined) return `its part ${name} ${describeArchived(archived)}`
    if (size === undefined) return `its part ${name} is missing`
    if (size !== bytes) return `its part ${name} has ${size} bytes, not ${bytes}`
  }
  return null
}

/** Returns the archives without a manifest file. An archive with an invalid one is not among them. */
export const filterUnlistedParts = (objects: readonly StoredObject[]): readonly StoredObject[] => {
  const names = new Set(objects.map(({ name }) => name))
  return objects.filter(
    ({ name }) => name.endsWith('.tar.gz') && !names.has(toManifestFileName(name.replace(PART_SUFFIX_PATTERN, ''))),
  )
}

/** Returns for each manifest file what `readManifestFile` does, from the cache where the file is unchanged. */
const readManifestFiles = async (
  store: BackupStoreReader,
  objects: readonly StoredObject[],
  stored: ObjectsByName,
  { manifestFiles }: CatalogCache,
  signal: AbortSignal,
) => {
  const found = new Map<StoredObject, BackupManifest | string | null>()
  for (const object of objects) {
    const cached = manifestFiles.get(object.name)
    const isSame =
      object.archived === undefined &&
      cached?.object.bytes === object.bytes &&
      cached.object.modified === object.modified
    // If a part is missing, read the manifest file again instead of using the cache. The backup may have been deleted
    // during the listing, and the missing part is then no damage.
    found.set(object, isSame && findPartMismatch(cached.content, stored) === null ? cached.content : null)
  }

  const unread = objects.filter((object) => found.get(object) === null)
  await forEachConcurrently(unread, STORE_READ_CONCURRENCY, async (object) => {
    const content = await readManifestFile(store, object, signal)
    found.set(object, content)
    if (content !== null && typeof content !== 'string') manifestFiles.set(object.name, { object, content })
  })
  return found
}

/**
 * Lists the backups of a store, oldest first, with the damaged ones and the archives without a manifest file. Throws
 * the store's errors.
 */
export const scanBackupStore = async (
  store: BackupStoreReader,
  signal: AbortSignal,
  cache = createCatalogCache(),
): Promise<StoreListing> => {
  const objects = await listStoredObjects(store, '', signal)
  const stored = new Map(objects.map((object) => [object.name, object]))
  forgetDeleted(cache, stored)
  const manifestObjects = objects.filter(({ name }) => BACKUP_NAME_PATTERN.test(parseManifestFileName(name) ?? ''))
  const corrupt = findCorruptBackups(await listVerifications(store, signal))
  const backups: BackupManifest[] = []
  const damaged: BackupDamage[] = []

  for (const [object, found] of await readManifestFiles(store, manifestObjects, stored, cache, signal)) {
    const name = parseManifestFileName(object.name) ?? ''
    if (typeof found === 'string') damaged.push({ name, why: found })
    if (found === null || typeof found === 'string') continue
    const why = findPartMismatch(found, stored)
    backups.push(found)
    if (why !== null) damaged.push({ name, why })
    else if (corrupt.has(name))
      damaged.push({ name, why: `a verification of ${name} has found damage`, verified: true })
    else if (cache.verified.get(found.manifest.sha256) === false)
      damaged.push({ name, why: 'kdr has read it again after its merge, and has found damage', verified: true })
  }
  return { backups: orderBackups(backups).map(({ backup }) => backup), damaged, loose: filterUnlistedParts(objects) }
}

/**
 * Lists the store if it has merged archives. Returns null if it has none, or if kdr may not list it. Without merged
 * archives, each backup names the one before it, and the caller needs no listing.
 */
export const scanIfMerged = async (store: BackupStoreReader, signal: AbortSignal): Promise<StoreListing | null> => {
  const names = await listStoredNames(store, '', signal).catch(onCode([], 'store-denied'))
  return names.some((name) => MERGED_FILE_PATTERN.test(name)) ? scanBackupStore(store, signal) : null
}

/**
 * Returns the name of the archive that restores the backup `name`. If that backup is gone, this is the merged archive
 * that ends with it. Throws `no-such-backup` (exit 23) if it was merged together with later backups, so that no archive
 * can restore its point in time.
 */
export const findStandInName = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<string> => {
  const listing = (await headManifestFile(store, name, signal)) === 'nothing' ? await scanIfMerged(store, signal) : null
  if (listing === null) return name
  const standIn = findArchiveOrStandIn(name, listing, linkBackups(listing))
  const mergedInto = findMergedInto(name, listing.backups)
  if (standIn !== undefined || mergedInto === undefined) return standIn?.name ?? name
  throw noSuchBackupError(
    `there is no backup ${name} in ${store.location}: the backups of that time were merged into ${mergedInto.name}`,
    store.location,
    advise`${mergedInto.name} restores the moment ${mergedInto.date}; ${kdr('backup', 'list')} shows the earlier ones`,
  )
}

/** Turns `full_backup_1.tar.gz` or `full_backup_1.manifest.json` into `full_backup_1`. */
const stripFileSuffix = (text: string): string => text.replace(/(\.part-?\d+)?\.tar\.gz$|\.manifest\.json$/, '')

const noSuchBackupError = (
  message: string,
  where: string,
  hint: Message = kdr('backup', 'list', '--store', where),
): KdrError => new KdrError(message, { code: 'no-such-backup', exit: 'noSuchStore', hint })

const describeNoUsableBackup = ({ backups, damaged }: BackupListing): string => {
  const [first] = damaged
  if (first !== undefined) return `${first.name}: ${first.why}`
  const [copy] = backups.every(isSavedCopy) ? backups.slice(-1) : []
  if (copy !== undefined) return `it has only saved copies of single topics, such as ${copy.name}, which you must name`
  return backups.length === 0 ? 'the store is empty' : 'every chain has a missing backup'
}

/** Builds the error `no-such-backup` (exit 23). `rest` describes a chain that only lacks some archives. */
export const noUsableBackupError = (
  location: string,
  listing: BackupListing,
  rest?: { lacks: string; hint?: Message },
) =>
  noSuchBackupError(
    compact([`${location} has no usable backup: ${describeNoUsableBackup(listing)}`, rest?.lacks]).join('; '),
    location,
    rest?.hint,
  )

/**
 * Returns the manifest file of a backup. `which` is a name, the name of an archive or of its manifest file, or `latest`
 * of any cluster. It is never a path: the command must first separate the folder, which is the store. Throws
 * `no-such-backup` (exit 23), `archive-corrupt` (exit 21), and the store's errors.
 */
export const findBackup = async (
  store: BackupStoreReader,
  which: string,
  signal: AbortSignal,
): Promise<BackupManifest> => {
  if (which === 'latest') {
    const listing = await scanBackupStore(store, signal)
    const { backup } = chooseLatestBackup(listing)
    if (backup === null) throw noUsableBackupError(store.location, listing)
    return backup
  }
  const name = stripFileSuffix(which)
  const object = await headManifestFile(store, name, signal)
  if (object === 'nothing') throw noSuchBackupError(`there is no backup ${name} in ${store.location}`, store.location)
  if (object === 'archive only') {
    const hint = advise`the backup is unfinished or lost this file: ${kdr('backup', 'list')} says which`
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
  /**
   * The archive files that have no manifest file. They may be unfinished, or come from kdr's predecessor,
   * kafka-backup-script.sh. Only their content shows which.
   */
  readonly loose: readonly StoredObject[]
}

/**
 * Describes the damage that an earlier verification has found in this backup or its chain, and names the backup to use
 * instead. Returns null if none is recorded, or if kdr may not list the results.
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
