// Wraps a backup store in a cache, which saves kdr protect most of its requests. Its tasks share one listing. A small
// archive is fetched only once for the next backup, its verification and its merge. Taking the lock of the store drops
// the cached listings, so that no deletion relies on an old one.
import { hasCode } from '../../errors.ts'
import type { BackupStore, StoredObject } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { type Instant, MIB, minutes } from '../../units.ts'
import { listStoredObjects, putSmallObject, readWholeObject } from '../small-objects.ts'
import { VERIFIED_FOLDER } from '../verify/results.ts'
import { BACKUP_STORE_LOCK_KEY } from '../write/store-lock.ts'
import { hasElapsed } from './status.ts'

const LISTING_MAX_AGE_MS = minutes(1)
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
  const getListing = (folder: string, signal: AbortSignal): FolderListing => {
    const known = listings.get(folder)
    if (known !== undefined && !hasElapsed(clock, known.at, LISTING_MAX_AGE_MS)) return known
    const objects = listStoredObjects(store, folder, signal).then((all) => new Map(all.map((one) => [one.name, one])))
    objects.catch(() => listings.delete(folder))
    const listing = { at: clock.now(), objects, changes: new Map() }
    listings.set(folder, listing)
    return listing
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
  }

  /**
   * Drops the cached listings, and throws the error. After a failed request, kdr no longer knows what the store has.
   */
  const forgetAndThrow = (error: unknown): never => {
    listings.clear()
    throw error
  }

  return {
    ...store,
    forgetListing: () => void listings.delete(''),
    forgetContents: contents.clear,
    async *list({ prefix = '' }, signal) {
      const folder = getFolder(prefix)
      if (folder !== '' && folder !== VERIFIED_FOLDER) return yield* store.list({ prefix }, signal)
      const { objects, changes } = getListing(folder, signal)
      const all = [...new Map([...(await objects), ...changes])].filter(([name]) => name.startsWith(prefix))
      for (const [, object] of all.sort(([one], [other]) => (one < other ? -1 : 1))) if (object !== null) yield object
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
