// Lists the backups of a store, and finds one: by its name or that of one of its files, the latest that can be
// restored, or the parent for an incremental backup. Only archives with a manifest file count. Fast for thousands of
// backups: kdr lists the store once and reads the manifest files in parallel.
import { groupBy } from '../../collections.ts'
import { errorMessage, hasCode, KdrError, onKdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import {
  MAX_MANIFEST_FILE_BYTES,
  parseBackupManifest,
  parseManifestFileName,
  toManifestFileName,
} from '../format/backup-manifest.ts'
import { BACKUP_NAME_PATTERN, PART_SUFFIX_PATTERN } from '../format/layout.ts'
import { type ArchiveManifest, type BackupChainLink, type BackupManifest, getBackupStatus } from '../format/manifest.ts'
import { listStoredObjects, readWholeObject } from '../small-objects.ts'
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

/** Whether this is the backup that a link of a chain continues. */
export const isParentOf = ({ manifest, chain }: BackupManifest, { parent, sequence }: BackupChainLink): boolean =>
  manifest.sha256 === parent?.sha256 && chain.sequence === sequence - 1

/**
 * Names the first missing backup of a chain; null if the chain reaches back to its full backup. Uses only the backup
 * manifests.
 */
export const findBrokenChainLink = (backupManifest: BackupManifest, all: readonly BackupManifest[]): string | null => {
  const byName = new Map(all.map((one) => [one.name, one]))
  for (let link = backupManifest; link.chain.parent !== null; ) {
    const { name } = link.chain.parent
    const before = byName.get(name)
    if (before === undefined) return `${link.name} continues ${name}, which is not in the store`
    if (!isParentOf(before, link.chain)) return `${name} is not the backup that ${link.name} continues`
    link = before
  }
  return null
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

/** Throws the store's errors. */
export const scanBackupStore = async (store: BackupStoreReader, signal: AbortSignal): Promise<StoreListing> => {
  const objects = await listStoredObjects(store, '', signal)
  const sizes = new Map(objects.map(({ name, bytes }) => [name, bytes]))
  const manifestObjects = objects.filter(({ name }) => BACKUP_NAME_PATTERN.test(parseManifestFileName(name) ?? ''))
  const read = await mapConcurrently(manifestObjects, STORE_READ_CONCURRENCY, (object) =>
    readManifestFile(store, object, signal),
  )
  const backups: BackupManifest[] = []
  const damaged: { name: string; why: string }[] = []
  for (const [at, found] of read.entries()) {
    const name = parseManifestFileName(manifestObjects[at]?.name ?? '') ?? ''
    if (typeof found === 'string') damaged.push({ name, why: found })
    if (found === null || typeof found === 'string') continue
    backups.push(found)
    const why = findPartMismatch(found, sizes)
    if (why !== null) damaged.push({ name, why })
  }
  return { backups: backups.sort(compareByDate), damaged, loose: filterUnlistedParts(objects) }
}

/**
 * The last backup of each chain of this cluster, or a text that says why an incremental backup cannot continue the
 * chain.
 */
export async function* listParentCandidates(
  store: BackupStoreReader,
  clusterId: string,
  signal: AbortSignal,
): AsyncGenerator<ParentBackup | string> {
  const { backups, damaged } = await scanBackupStore(store, signal)
  const own = backups.filter((backupManifest) => backupManifest.cluster_id === clusterId)
  for (const chain of [...groupBy(own.toReversed(), (one) => one.chain.id).values()].slice(0, MAX_CHAINS_CHECKED)) {
    const backupManifest = chain[0] as BackupManifest
    const bad = damaged.find(({ name }) => chain.some((link) => link.name === name))
    const broken = findBrokenChainLink(backupManifest, backups) ?? (bad && `${bad.name} is damaged: ${bad.why}`)
    yield broken ??
      (await openArchive(store, backupManifest.name, null, signal).then(
        ({ manifest }) => ({ backupManifest, manifest }),
        onKdrError(
          signal,
          (error) => `an incremental backup cannot continue ${backupManifest.name}: ${errorMessage(error)}`,
        ),
      ))
  }
}

/** `full_backup_1.tar.gz` and `full_backup_1.manifest.json` → `full_backup_1`. */
const stripFileSuffix = (text: string): string => text.replace(/(\.part-?\d+)?\.tar\.gz$|\.manifest\.json$/, '')

const noSuchBackupError = (
  message: string,
  where: string,
  hint = `kdr backup list --store ${shellQuote(where)}`,
): KdrError => new KdrError(message, { code: 'no-such-backup', exit: 'noSuchStore', hint })

const describeNoUsableBackup = ({ backups, damaged }: Pick<StoreListing, 'backups' | 'damaged'>): string => {
  const [first] = damaged
  if (first !== undefined) return `${first.name}: ${first.why}`
  return backups.length === 0 ? 'the store is empty' : 'every chain has a missing backup'
}

/**
 * The newest backup with a complete chain and all its parts. It may be incomplete: then it has gaps, but an older
 * backup would lack all later records.
 */
const findLatestBackup = async (store: BackupStoreReader, signal: AbortSignal): Promise<BackupManifest> => {
  const { backups, damaged } = await scanBackupStore(store, signal)
  const unusable = new Set(damaged.map(({ name }) => name))
  const usable = backups.filter(({ name }) => !unusable.has(name))
  const found = usable.findLast((backupManifest) => findBrokenChainLink(backupManifest, usable) === null)
  if (found !== undefined) return found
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
    const hint = 'the backup is unfinished or lost this file: kdr backup list says which'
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

interface StoreListing {
  /** Oldest first. */
  readonly backups: readonly BackupManifest[]
  /** Damage that the listing shows: an invalid manifest file, or a part that is missing or has another size. */
  readonly damaged: readonly { readonly name: string; readonly why: string }[]
  /** Archives without a manifest file: unfinished, or from the old script. Only their content shows which. */
  readonly loose: readonly StoredObject[]
}

/** Why a restore could not follow the chain of a backup, by the name of each such backup. */
export const findBrokenChains = ({
  backups,
  damaged,
}: Pick<StoreListing, 'backups' | 'damaged'>): ReadonlyMap<string, string> => {
  const byName = new Map(backups.map((backupManifest) => [backupManifest.name, backupManifest]))
  const unusable = new Set(damaged.map(({ name }) => name))
  const broken = new Map<string, string>()
  const findFault = (link: BackupChainLink): string | undefined => {
    const { parent } = link
    if (parent === null) return undefined
    if (unusable.has(parent.name)) return `its chain needs ${parent.name}, which is damaged`
    const found = byName.get(parent.name)
    if (found === undefined) return `its chain needs ${parent.name}, which is not in the store`
    if (!isParentOf(found, link)) return `${parent.name} is not the backup that its chain needs`
    return broken.get(parent.name)
  }
  for (const { name, chain } of backups.toSorted((one, other) => one.chain.sequence - other.chain.sequence)) {
    const why = findFault(chain)
    if (why !== undefined) broken.set(name, why)
  }
  return broken
}

/**
 * The complete backups of one cluster whose chain is intact, oldest first. Backups that do not name their cluster count
 * for none.
 */
export const listRestorableBackups = (
  listing: Pick<StoreListing, 'backups' | 'damaged'>,
  clusterId: string,
): readonly BackupManifest[] => {
  const unusable = new Set([...listing.damaged.map(({ name }) => name), ...findBrokenChains(listing).keys()])
  return listing.backups.filter(
    (one) => one.cluster_id === clusterId && getBackupStatus(one) === 'complete' && !unusable.has(one.name),
  )
}
