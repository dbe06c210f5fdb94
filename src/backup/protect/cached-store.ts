// Wraps a backup store in a cache, which saves kdr protect most of its requests. Its tasks share one listing. A small
// archive is fetched only once for the next backup, its verification and its merge. Taking the lock of the store drops
// the cached listings, so that no deletion relies on an old one.

import { compact } from '../../collections.ts'
import { hasCode } from '../../errors.ts'
import type { BackupStore, StoredObject } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { type Instant, MIB, type Millis, minutes } from '../../units.ts'
import { type CatalogCache, getCatalogCache, type ShownObjects, withCatalogCache } from '../read/catalog-cache.ts'
import { type BackupPin, findHourOfName, hasHiddenBackups, type SealedHour } from '../read/folds.ts'
import { listAndSeal, noteChangedObjects, readBackupPins } from '../read/sealed-hours.ts'
import { VERIFIED_FOLDER } from '../read/verifications.ts'
import { NOTES_FOLDER } from '../store/reset-notes.ts'
import { listStoredObjects, putSmallObject, readWholeObject } from '../store/small-objects.ts'
import { BACKUP_STORE_LOCK_KEY } from '../store/store-lock.ts'
import { hasElapsed } from './status.ts'

const LISTING_MAX_AGE_MS = minutes(1)
/** A new note is about the newest backups, and these stay unfolded for longer than this. */
const PINS_MAX_AGE_MS = minutes(5)
const MAX_OBJECT_BYTES = 4 * MIB
const MAX_STORE_CACHE_BYTES = 32 * MIB

/**
 * Matches the manifest files of kdr protect's incremental backups, which are cached as they are written. A merge
 * replaces them within minutes, so it is enough that the store lists them. Every other file is read back from the store
 * before it is cached.
 */
const OWN_MANIFEST_PATTERN = /^incremental_backup_\d{8}_\d{9}\.manifest\.json$/

interface FolderListing {
  readonly at: Instant
  readonly isRunning: boolean
  readonly shown: Promise<ShownObjects>
  readonly objects: Promise<ReadonlyMap<string, StoredObject>>
  /** The objects that this process has written since the listing began, with null for those that it has deleted. */
  readonly changes: Map<string, StoredObject | null>
}

export interface CachedStore extends BackupStore {
  /** Makes the next listing of the backups come from the store. */
  forgetListing(): void
  /** Makes the next read of every object come from the store. */
  forgetContents(): void
}

/** Creates a cache of file contents with a size limit. The oldest content is dropped first. */
const createContentCache = () => {
  const contents = new Map<string, Buffer>()
  let bytes = 0

  const drop = (name: string): void => {
    bytes -= contents.get(name)?.length ?? 0
    contents.delete(name)
  }

  const shrinkTo = (limit: number): void => {
    for (const name of contents.keys()) if (bytes > limit) drop(name)
  }

  const add = (name: string, content: Buffer): Buffer => {
    drop(name)
    contents.set(name, content)
    bytes += content.length
    shrinkTo(MAX_STORE_CACHE_BYTES)
    return content
  }
  return { get: (name: string) => contents.get(name), add, drop, clear: () => shrinkTo(0) }
}

const getFolder = (name: string): string => name.slice(0, name.lastIndexOf('/') + 1)

export const createCachedStore = (store: BackupStore, clock: Pick<Clock, 'now'>): CachedStore => {
  const [listings, contents] = [new Map<string, FolderListing>(), createContentCache()]
  const catalog: CatalogCache = {
    ...getCatalogCache(store),
    clock,
    listShown: (signal, maxAge) => listShown(signal, maxAge),
  }
  let pins: { readonly at: Instant; readonly list: readonly BackupPin[] } | undefined

  const readPins = async (signal: AbortSignal) => {
    if (pins === undefined || hasElapsed(clock, pins.at, PINS_MAX_AGE_MS))
      pins = { at: clock.now(), list: await readBackupPins(store, signal) }
    return pins.list
  }

  /** No backup waits for a listing of the whole store, which the upkeep makes. */
  const listFolder = async (folder: string, signal: AbortSignal): Promise<ShownObjects> =>
    folder === ''
      ? listAndSeal(store, catalog, { maxAge: Number.POSITIVE_INFINITY, readPins: () => readPins(signal) }, signal)
      : { objects: await listStoredObjects(store, folder, signal), hours: [] }

  const getListing = (folder: string, signal: AbortSignal): FolderListing => {
    const known = listings.get(folder)
    // The first listing of a large store without an index takes minutes.
    if (known !== undefined && (known.isRunning || !hasElapsed(clock, known.at, LISTING_MAX_AGE_MS))) return known
    const shown = listFolder(folder, signal)
    const objects = shown.then((all) => new Map(all.objects.map((one) => [one.name, one])))
    const listing = { at: clock.now(), isRunning: true, shown, objects, changes: new Map() }
    objects.then(
      () => Object.assign(listing, { isRunning: false }),
      () => listings.delete(folder),
    )
    listings.set(folder, listing)
    return listing
  }

  const isAmongHidden = (name: string): boolean => {
    const sealed = catalog.sealed.hours.get(findHourOfName(name) ?? '')
    return sealed !== undefined && hasHiddenBackups(sealed)
  }

  const listCached = async (folder: string, signal: AbortSignal): Promise<ShownObjects> => {
    // A change among hidden backups outdates their folds. The listing is then still good for finding single objects.
    if ([...(listings.get(folder)?.changes.keys() ?? [])].some(isAmongHidden)) listings.delete(folder)
    const { shown, objects, changes } = getListing(folder, signal)
    const all = compact([...new Map([...(await objects), ...changes]).values()])
    return { objects: all.sort((one, other) => (one.name < other.name ? -1 : 1)), hours: (await shown).hours }
  }

  const listShown = async (signal: AbortSignal, maxAge?: Millis): Promise<ShownObjects> => {
    if (maxAge === undefined) return listCached('', signal)
    pins = undefined
    return listAndSeal(store, catalog, { maxAge }, signal).finally(() => listings.delete(''))
  }

  /** Finds an object in the cached listing. Returns null if it is not there, or lies in a subfolder. */
  const findListed = async (name: string, signal: AbortSignal): Promise<StoredObject | null> => {
    if (getFolder(name) !== '') return null
    const { objects, changes } = getListing('', signal)
    const listed = (await objects).get(name)
    return (changes.has(name) ? changes.get(name) : listed) ?? null
  }

  const noteChange = (name: string, object: StoredObject | null): void => {
    contents.drop(name)
    listings.get(getFolder(name))?.changes.set(name, object)
    noteChangedObjects(catalog, [name])
    if (name.startsWith(NOTES_FOLDER)) pins = undefined
  }

  /**
   * Drops the cached listings, and throws the error. After a failed request, kdr no longer knows what the store has.
   */
  const forgetAndThrow = (error: unknown): never => {
    listings.clear()
    throw error
  }

  return {
    ...withCatalogCache(store, catalog),
    forgetListing: () => void listings.delete(''),
    forgetContents: contents.clear,
    async *list(options, signal) {
      const { prefix = '', after = '' } = options
      const folder = getFolder(prefix)
      const cached = folder === '' || folder === VERIFIED_FOLDER ? await listCached(folder, signal) : null
      const lacksObjects = (each: SealedHour) =>
        hasHiddenBackups(each) && (each.hour.startsWith(prefix) || prefix.startsWith(each.hour))
      if (cached === null || cached.hours.some(lacksObjects)) return yield* store.list(options, signal)
      yield* cached.objects.filter(({ name }) => name.startsWith(prefix) && name > after)
    },
    head: async (name, signal) => (await findListed(name, signal)) ?? store.head(name, signal),
    read: async (name, range, signal, into) => {
      const object = await findListed(name, signal)
      if (
        object === null ||
        object.archived !== undefined ||
        object.bytes > MAX_OBJECT_BYTES ||
        range.end > object.bytes
      )
        return store.read(name, range, signal, into)

      const cached = contents.get(name)
      const content =
        cached?.length === object.bytes
          ? cached
          : contents.add(name, await readWholeObject(store, object, signal).catch(forgetAndThrow))
      // The caller gets a copy, because it may change the bytes.
      return Buffer.from(content.subarray(range.start, range.end))
    },
    put: async (name, source, signal) => {
      const chunks: Buffer[] = []
      if (OWN_MANIFEST_PATTERN.test(name)) for await (const chunk of source) chunks.push(Buffer.from(chunk))
      const content = chunks.length === 0 ? null : Buffer.concat(chunks)
      const writing = content === null ? store.put(name, source, signal) : putSmallObject(store, name, content, signal)
      const { bytes } = await writing.catch(forgetAndThrow)
      noteChange(name, { name, bytes, modified: store.now?.() ?? clock.now() })
      if (content !== null) contents.add(name, content)
      return { bytes }
    },
    remove: async (names, signal, how) => {
      await store.remove(names, signal, how).catch(forgetAndThrow)
      for (const name of names) noteChange(name, null)
    },
    lease: async (key, holder, length, signal) => {
      const lease = await store.lease(key, holder, length, signal).catch((error: unknown) => {
        // If the store is too full to write the lock, kdr deletes without it. Such a deletion must not rely on an old
        // listing either.
        if (hasCode(error, 'store-full')) listings.clear()
        throw error
      })
      if (key === BACKUP_STORE_LOCK_KEY) listings.clear()
      return lease
    },
  }
}
