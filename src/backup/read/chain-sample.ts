// Opens a sample of a long chain, for readers that need only its totals. A week of a busy cluster has 60,000 archives,
// and opening them all takes minutes. A restore never uses a sample.
import { compact, unique } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseManifestFileName } from '../format/backup-manifest.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { scanBackupStore, scanStoreFor, unfoldBackups } from './catalog.ts'
import { getCatalogCache } from './catalog-cache.ts'
import { PARALLEL_ARCHIVES } from './chain.ts'
import { findHourOfName } from './folds.ts'
import { chooseChainToRestore, countArchives, linkBackups } from './links.ts'
import { openArchive } from './read-archive.ts'
import { hasChangedHour, listWholeHours } from './sealed-hours.ts'

/** A chain that kdr protect has merged has fewer archives. */
const MAX_SHORT_CHAIN_ARCHIVES = 256
const SAMPLED_ARCHIVES = 32

export interface LongChain {
  /** Its entries in the listing, the oldest first. A fold stands for several archives. */
  readonly entries: readonly BackupManifest[]
  /** Why a restore could not follow the chain, if the listing shows that. */
  readonly broken: string | undefined
}

/** Finds the chain of a backup in the listing. Returns null if it is short, or if kdr may not list the store. */
export const findLongChain = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<LongChain | null> => {
  const usual = await scanBackupStore(store, signal).catch(onCode(null, 'store-denied'))
  if (usual === null) return null
  const isNamed = (backup: BackupManifest) => backup.name === name
  const listing = usual.backups.some(isNamed) ? usual : await scanStoreFor(store, { around: [name] }, signal)
  const last = listing.backups.find(isNamed)
  const entries = last === undefined ? [] : chooseChainToRestore(last, listing)
  return countArchives(entries) > MAX_SHORT_CHAIN_ARCHIVES
    ? { entries, broken: linkBackups(listing).broken.get(name) }
    : null
}

/** Like `findLongChain`, but compares the chain with the store's files, and names all its archives. */
export const listLongChain = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<(LongChain & { readonly names: readonly string[] }) | null> => {
  const chain = await findLongChain(store, name, signal)
  if (chain === null) return null
  const cache = getCatalogCache(store)
  const entryNames = chain.entries.map((entry) => entry.name)
  if (await hasChangedHour(store, entryNames, signal, cache)) return listLongChain(store, name, signal)

  const names = await mapConcurrently(chain.entries, PARALLEL_ARCHIVES, async (entry) => {
    if (entry.folded === undefined) return entry.name
    const objects = await listWholeHours(store, compact([findHourOfName(entry.name)]), cache, signal)
    const between = compact(objects.map((object) => parseManifestFileName(object.name))).filter(
      (other) => (entry.chain.parent?.name ?? '') < other && other <= entry.name,
    )
    // If the hour also has backups of another chain, only their manifest files tell them apart.
    if (between.length === entry.folded) return between
    return (await unfoldBackups(store, [entry], signal, cache)).map((member) => member.name)
  })
  return { ...chain, names: names.flat() }
}

/** Opens the first and the last archive of a chain, and some at even distances. Throws like `openArchive`. */
export const openChainSample = (
  store: BackupStoreReader,
  { entries }: LongChain,
  keyring: ArchiveKeyring | null,
  signal: AbortSignal,
) => {
  const length = entries.at(-1)?.chain.sequence ?? 0
  const sample = Array.from({ length: SAMPLED_ARCHIVES + 1 }, (_, at) =>
    entries.find(({ chain }) => chain.sequence >= (length * at) / SAMPLED_ARCHIVES),
  )
  return mapConcurrently(unique(compact(sample)), PARALLEL_ARCHIVES, ({ name }) =>
    openArchive(store, name, keyring, signal),
  )
}
