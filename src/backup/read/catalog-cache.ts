// What a process remembers of one backup store. Objects never change, so it reads each one once. The cache travels with
// the opened store, and so serves all its readers.
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Instant, Millis } from '../../units.ts'
import type { SealedHour } from './folds.ts'
import type { ManifestFiles } from './manifest-files.ts'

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

/** The old hours of a store, which a scan need not list again. */
export interface SealedHours {
  hours: Map<string, SealedHour>
  /** When the last listing of the whole store began. */
  listedAt: Instant
  /** The hours that must be listed again, each with a mark of its latest change. */
  readonly stale: Map<string, symbol>
  /** The search for the store's index. A process makes it once. */
  loading?: Promise<void>
  /** The fingerprint and the manifest files of the index that this process has read or written last. */
  indexed?: { readonly fingerprint: string; readonly files: ReadonlySet<string> }
  /** The file of the newest index that this process knows. */
  indexName?: string | undefined
  /** Whether the next scan must list the whole store. It is false after such a listing. */
  isDoubted?: boolean
  /** Set from the moment at which this process finds the store's index wrong, until it has written a new one. */
  isIndexWrong?: boolean
}

export interface ShownObjects {
  /** The objects at the top of the store, sorted by name, without those of hidden backups. */
  readonly objects: readonly StoredObject[]
  readonly hours: readonly SealedHour[]
}

export interface CatalogCache {
  readonly manifestFiles: ManifestFiles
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
  readonly sealed: SealedHours
  /** The same for diagnoses. They fold by samples, which no other reader may rely on. */
  readonly sampled: SealedHours
  /** All objects of the hours that scans have asked for, and whether one has done so since `releaseUnfolded`. */
  readonly unfolded: Map<string, { readonly objects: readonly StoredObject[]; readonly isUsed: boolean }>
  /** Without a clock, kdr cannot tell the age of a listing, and so every scan lists the whole store. */
  readonly clock: Pick<Clock, 'now'> | null
  /** Set for a diagnosis, which has only seconds. */
  readonly isQuick?: true
  /** Set by a reader that lets several scans share one listing. With `maxAge`, it must list again. */
  readonly listShown?: (signal: AbortSignal, maxAge?: Millis) => Promise<ShownObjects>
}

const createSealedHours = (): SealedHours => ({ hours: new Map(), listedAt: 0, stale: new Map() })

export const createCatalogCache = (clock: CatalogCache['clock'] = null): CatalogCache => ({
  manifestFiles: new Map(),
  outlines: new Map(),
  verified: new Map(),
  identities: new Map(),
  lastOutline: null,
  sealed: createSealedHours(),
  sampled: createSealedHours(),
  unfolded: new Map(),
  clock,
})

type CatalogedStore = BackupStoreReader & { readonly catalog?: CatalogCache }

export const withCatalogCache = <Store extends BackupStoreReader>(store: Store, catalog: CatalogCache): Store => ({
  ...store,
  catalog,
})

/** Returns the cache of this store, or an empty one if it was opened without. */
export const getCatalogCache = (store: CatalogedStore): CatalogCache => store.catalog ?? createCatalogCache()

/**
 * Makes this process list the store's files once, whatever the index says. An index may be old, or be that of another
 * store, and nothing shows that it lacks the end of a chain.
 */
export const doubtIndex = (store: BackupStoreReader): void => {
  getCatalogCache(store).sealed.isDoubted ??= true
}

/** Removes the backups from the cache that are no longer in the store, or that are hidden now. */
export const forgetDeleted = (cache: CatalogCache, shown: readonly StoredObject[]): void => {
  const lists = [shown, ...Array.from(cache.unfolded.values(), ({ objects }) => objects)]
  const stored = new Set(lists.flat().map(({ name }) => name))
  for (const [file, { content }] of cache.manifestFiles) {
    if (stored.has(file)) continue
    cache.manifestFiles.delete(file)
    cache.outlines.delete(content.manifest.sha256)
    cache.verified.delete(content.manifest.sha256)
  }
}

/** Forgets the unfolded hours that no scan has asked for since the last call. */
export const releaseUnfolded = ({ unfolded }: CatalogCache): void => {
  for (const [hour, { objects, isUsed }] of unfolded)
    if (isUsed) unfolded.set(hour, { objects, isUsed: false })
    else unfolded.delete(hour)
}
