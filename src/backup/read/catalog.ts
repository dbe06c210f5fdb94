// Lists the backups of a store, and finds one by its name or that of one of its files. Only archives with a manifest
// file count. In a large store, a listing has only a few entries for each old hour: see folds.ts.

import { compact, unique } from '../../collections.ts'
import { KdrError, onCode, onKdrError } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import type { BackupStore, BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import type { Instant } from '../../units.ts'
import { MAX_MANIFEST_FILE_BYTES, parseBackupManifest, toManifestFileName } from '../format/backup-manifest.ts'
import { joinRecipients } from '../format/encryption.ts'
import { IDENTITY_ENTRY_PATH, MERGED_FILE_PATTERN, PART_SUFFIX_PATTERN } from '../format/layout.ts'
import type { ArchiveManifest, BackupManifest } from '../format/manifest.ts'
import { readWholeObject } from '../store/small-objects.ts'
import { type ArchiveOutline, type CatalogCache, forgetDeleted, getCatalogCache } from './catalog-cache.ts'
import { isSavedCopy, orderBackups } from './chain-ids.ts'
import {
  applyFold,
  type Fold,
  findHourOfName,
  hasHiddenBackups,
  listHoursAround,
  mayHideBackup,
  type SealedHour,
} from './folds.ts'
import { chooseLatestBackup } from './latest-backup.ts'
import {
  type BackupDamage,
  type BackupListing,
  findArchiveOrStandIn,
  findMergedInto,
  getOriginal,
  linkBackups,
  listChain,
  listRemainingChain,
} from './links.ts'
import { readManifestFiles } from './manifest-files.ts'
import { headManifestFile, openArchive } from './read-archive.ts'
import { hasChangedHour, listShownObjects, listWholeHours, noteChangedObjects } from './sealed-hours.ts'
import { writeStoreIndex } from './store-index.ts'
import { findCorruptBackups, listVerifications } from './verifications.ts'

export interface ParentBackup {
  readonly backupManifest: BackupManifest
  readonly manifest: ArchiveManifest
}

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

/** Returns the archives without a manifest file. An archive with an invalid one is not among them. */
export const filterUnlistedParts = (objects: readonly StoredObject[]): readonly StoredObject[] => {
  const names = new Set(objects.map(({ name }) => name))
  return objects.filter(
    ({ name }) => name.endsWith('.tar.gz') && !names.has(toManifestFileName(name.replace(PART_SUFFIX_PATTERN, ''))),
  )
}

/** What a scan needs beyond the usual listing, in which old hours are folded. */
export interface ScanRequest {
  /** Names of backups, and times. The listing has every backup of the same hours. */
  readonly around?: readonly (string | Instant | null | undefined)[]
  /** The listing has every archive that a merge has replaced. */
  readonly withReplaced?: boolean
  readonly cache?: CatalogCache | undefined
}

/** Reads the backups among these objects, and applies the folds of the sealed hours to them. */
const readListing = async (
  store: BackupStoreReader,
  objects: readonly StoredObject[],
  { folds, corrupt, cache }: { folds: readonly Fold[]; corrupt: ReadonlySet<string>; cache: CatalogCache },
  signal: AbortSignal,
): Promise<StoreListing> => {
  const foldsByName = new Map(folds.map((fold) => [fold.name, fold]))
  const backups: BackupManifest[] = []
  const damaged: BackupDamage[] = []
  for (const { name, backup, damage } of await readManifestFiles(store, objects, cache.manifestFiles, signal)) {
    if (backup !== null) backups.push(applyFold(backup, foldsByName.get(name)))
    if (damage !== null) damaged.push({ name, why: damage })
    else if (corrupt.has(name))
      damaged.push({ name, why: `a verification of ${name} has found damage`, verified: true })
    else if (backup !== null && cache.verified.get(backup.manifest.sha256) === false)
      damaged.push({ name, why: 'kdr has read it again after its merge, and has found damage', verified: true })
  }
  return { backups: orderBackups(backups).map(({ backup }) => backup), damaged, loose: filterUnlistedParts(objects) }
}

/** Names the backups that are damaged, and the parents that the listing lacks. */
const listLackedBackups = ({ backups, damaged }: BackupListing): readonly string[] => {
  const originals = new Set(backups.map((backup) => getOriginal(backup).name))
  const missing = backups.flatMap(({ chain: { parent } }) => (parent && !originals.has(parent.name) ? parent.name : []))
  return [...missing, ...damaged.map(({ name }) => name)]
}

/** Selects the hours that may hide a backup of one of these names, or its members. */
const selectHidingHours = (hours: readonly SealedHour[], names: readonly string[]): readonly SealedHour[] => {
  const byHour = Map.groupBy(names, findHourOfName)
  return hours.filter((hour) => byHour.get(hour.hour)?.some((name) => mayHideBackup(hour, name)))
}

/** Lists the store, and unfolds the hours that were `asked` for, and those that may hide what a chain lacks. */
const scanAndUnfold = async (
  store: BackupStoreReader,
  { asked, withReplaced, cache }: { asked: ReadonlySet<string>; withReplaced: boolean; cache: CatalogCache },
  signal: AbortSignal,
): Promise<StoreListing> => {
  const shown = await listShownObjects(store, signal, cache)
  forgetDeleted(cache, shown.objects)
  const corrupt = findCorruptBackups(await listVerifications(store, signal))
  const hiding = shown.hours.filter(hasHiddenBackups)
  const wanted = hiding.filter(({ hour, hidesReplaced }) => asked.has(hour) || (withReplaced && hidesReplaced))
  const unfolded = new Set([...wanted, ...selectHidingHours(hiding, [...corrupt])].map(({ hour }) => hour))
  for (;;) {
    const folded = hiding.filter(({ hour }) => !unfolded.has(hour))
    const objects = [
      ...shown.objects.filter(({ name }) => !unfolded.has(findHourOfName(name) ?? '')),
      ...(await listWholeHours(store, [...unfolded], cache, signal)),
    ]
    const folds = folded.flatMap((hour) => hour.folds)
    const listing = await readListing(store, objects, { folds, corrupt, cache }, signal)
    if (folded.length === 0) return listing
    const needed = selectHidingHours(folded, listLackedBackups(listing))
    if (needed.length === 0) return { ...listing, hidesBackups: true }
    for (const { hour } of needed) unfolded.add(hour)
  }
}

/**
 * Lists the backups of a store, oldest first, with the damaged ones and the archives without a manifest file. Throws
 * the store's errors.
 */
export const scanStoreFor = async (
  store: BackupStoreReader,
  { around = [], withReplaced = false, cache = getCatalogCache(store) }: ScanRequest,
  signal: AbortSignal,
): Promise<StoreListing> => {
  const asked = new Set(compact(around).flatMap(listHoursAround))
  for (;;) {
    const listing = await scanAndUnfold(store, { asked, withReplaced, cache }, signal)
    // A sealed hour proves no fault, because the operator may just have thawed an archive, or put one back.
    const doubts = [...asked, ...listLackedBackups(listing), ...listing.loose.map(({ name }) => name)]
    if (!(await hasChangedHour(store, doubts, signal, cache))) return listing
  }
}

/**
 * Compares the archives that a restore of `last` reads with the store's files. Returns true if the listing is outdated
 * there, which the next scan mends. Throws the store's errors.
 */
export const hasChangedChain = (
  store: BackupStoreReader,
  { listing, last }: { readonly listing: BackupListing; readonly last: BackupManifest | null | undefined },
  signal: AbortSignal,
  cache = getCatalogCache(store),
): Promise<boolean> => {
  const names = last ? listRemainingChain(last, listing).map(({ name }) => name) : []
  return hasChangedHour(store, names, signal, cache)
}

/** The usual scan. It is enough to find the newest backups, and those on either side of any event. */
export const scanBackupStore = (store: BackupStoreReader, signal: AbortSignal, cache?: CatalogCache) =>
  scanStoreFor(store, { cache }, signal)

/** Replaces each fold among these entries of a listing by its backups. Throws the store's errors. */
export const unfoldBackups = async (
  store: BackupStoreReader,
  entries: readonly BackupManifest[],
  signal: AbortSignal,
  cache = getCatalogCache(store),
): Promise<readonly BackupManifest[]> => {
  const hours = unique(compact(entries.map(({ name, folded }) => folded !== undefined && findHourOfName(name))))
  if (hours.length === 0) return entries
  const objects = await listWholeHours(store, hours, cache, signal)
  const listed = await readManifestFiles(store, objects, cache.manifestFiles, signal)
  const byName = new Map<string | undefined, BackupManifest | null>(listed.map(({ name, backup }) => [name, backup]))
  return entries.flatMap((entry) => {
    if (entry.folded === undefined) return entry
    const members: BackupManifest[] = []
    let member = byName.get(entry.name)
    // A backup that has been deleted meanwhile ends the walk.
    while (member && members.length < entry.folded) {
      members.push(member)
      member = byName.get(member.chain.parent?.name)
    }
    return members.reverse()
  })
}

/** Returns a listing that has every archive of the chain of the backup `name`. Throws the store's errors. */
export const scanChain = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
  cache = getCatalogCache(store),
): Promise<StoreListing> => {
  const listing = await scanStoreFor(store, { around: [name], cache }, signal)
  const last = findArchiveOrStandIn(name, listing, linkBackups(listing))
  if (await hasChangedChain(store, { listing, last }, signal, cache)) return scanChain(store, name, signal, cache)
  const folds = listing.backups.filter(
    ({ folded, chain }) => folded !== undefined && chain.id === last?.chain.id && chain.sequence <= last.chain.sequence,
  )
  if (folds.length === 0) return listing
  return scanStoreFor(store, { around: [name, ...folds.map((fold) => fold.name)], cache }, signal)
}

/**
 * Like `scanChain`, but returns null if kdr may not list the store, or if that has neither merged archives nor folds.
 * Each backup then names the one before it, and the caller needs no listing.
 */
const scanIfMerged = async (store: BackupStoreReader, name: string, signal: AbortSignal) => {
  const cache = getCatalogCache(store)
  const shown = await listShownObjects(store, signal, cache).catch(onCode(null, 'store-denied'))
  const isNeeded =
    shown?.hours.some(hasHiddenBackups) || shown?.objects.some((one) => MERGED_FILE_PATTERN.test(one.name))
  return isNeeded ? scanChain(store, name, signal, cache) : null
}

/**
 * Brings the store's index up to date, after this process has written or deleted the `changed` objects. The index is
 * only a cache, so a failure does not matter.
 */
export const updateStoreIndex = async (store: BackupStore, changed: readonly string[], signal: AbortSignal) => {
  const cache = getCatalogCache(store)
  // Only a scan that has found a large store has looked for its index.
  if (cache.sealed.loading === undefined) return
  noteChangedObjects(cache, changed)
  const update = async () => {
    const shown = await listShownObjects(store, signal, cache)
    await readManifestFiles(store, shown.objects, cache.manifestFiles, signal)
    await writeStoreIndex(store, cache, shown, signal)
  }
  await update().catch(onKdrError(signal, () => {}))
}

/**
 * Returns the name of the archive that restores the backup `name`. If that backup is gone, this is the merged archive
 * that ends with it. Throws `no-such-backup` (exit 23) if it was merged together with later backups, so that no archive
 * can restore its point in time.
 */
export const findStandInName = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<string> => {
  const listing =
    (await headManifestFile(store, name, signal)) === 'nothing' ? await scanIfMerged(store, name, signal) : null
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
  /** Set if the store has more backups than the listing. */
  readonly hidesBackups?: true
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

  const listing = await scanStoreFor(store, { around: [name] }, signal)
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
