// Tells a kdr on another machine which archives a restore or a verification is reading, so that it does not delete them
// after it has merged them into a larger one. The reader writes a lease, which is a file in the folder `reading` of the
// backup store. It lists the archives, and has its expiry time in its name.

import * as v from 'valibot'
import { onCode, onKdrError } from '../../errors.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { days, hours, type Instant } from '../../units.ts'
import { parseJsonOrThrow, validateStoredJson } from '../format/json.ts'
import { MERGED_FILE_PATTERN, PROTECT_NAME_PATTERN } from '../format/layout.ts'
import { unreadableShardFileError } from '../store/marker-files.ts'
import {
  listStoredNames,
  listStoredObjects,
  putIfAbsent,
  readWholeObject,
  removeIfPermitted,
} from '../store/small-objects.ts'
import { listShownObjects } from './sealed-hours.ts'

const LEASE_FOLDER = 'reading/'
/** How long a lease lasts. It is long enough to resume a killed restore on the next day. */
const READ_LEASE_MS = days(1)
const RENEW_AFTER_MS = hours(1)

const leaseSchema = v.object({ archives: v.array(v.string()), owner: v.optional(v.nullable(v.string())) })

/** Returns the end time in the name of a lease, or NaN for any other file. */
const parseLeaseEnd = (file: string): Instant => Number(/^reading\/until-(\d+)-[0-9a-f]+\.json$/.exec(file)?.[1])

export interface ReadLease {
  /** The store. Reading from it renews the lease. */
  readonly store: BackupStoreReader
  /**
   * Adds archives to the lease. Does nothing in a store that kdr may not write to, or that kdr protect does not use.
   */
  hold(archives: readonly string[], signal: AbortSignal): Promise<void>
  release(signal: AbortSignal): Promise<void>
}

/** Returns the name by which `releaseLeasesOf` finds a lease, such as the id of its run, or null if it has none yet. */
export type ReadLeaseOwner = () => string | null

/** Creates a lease without archives. Nothing is written before `hold` is called. */
export const createReadLease = (
  store: BackupStore,
  clock: Pick<Clock, 'now' | 'randomHex'>,
  getOwner: ReadLeaseOwner = () => null,
): ReadLease => {
  const leasedArchives = new Set<string>()
  let currentFile: string | null = null
  let renewAt = Number.POSITIVE_INFINITY

  /** Writes a new lease file, and then removes the previous one and all that have expired. */
  const write = async (signal: AbortSignal): Promise<void> => {
    const [now, previousFile] = [clock.now(), currentFile]
    const file = `${LEASE_FOLDER}until-${Math.floor(now + READ_LEASE_MS)}-${clock.randomHex(4)}.json`
    await putIfAbsent(store, file, `${JSON.stringify({ archives: [...leasedArchives], owner: getOwner() })}\n`, signal)
    currentFile = file
    const files = await listStoredNames(store, LEASE_FOLDER, signal)
    await removeIfPermitted(
      store,
      files.filter((one) => one === previousFile || parseLeaseEnd(one) < now),
      signal,
    )
  }

  const renew = (signal: AbortSignal): Promise<void> => {
    renewAt = clock.now() + RENEW_AFTER_MS
    return write(signal).catch(onKdrError(signal, () => {}))
  }

  return {
    store: {
      ...store,
      read: async (name, range, signal, into) => {
        if (clock.now() >= renewAt) await renew(signal)
        return store.read(name, range, signal, into)
      },
    },
    hold: async (archives, signal) => {
      // Only `kdr protect` replaces archives. If the listing fails, it may be at work there. A login that may not list
      // takes no lease, because it could not remove its old ones.
      const listing = listShownObjects(store, signal).then(
        ({ objects }) => objects.map(({ name }) => name),
        onCode([], 'store-denied'),
      )
      const names = await listing.catch(onKdrError(signal, () => null))
      if (names?.every((name) => !PROTECT_NAME_PATTERN.test(name) && !MERGED_FILE_PATTERN.test(name))) return
      for (const name of archives) leasedArchives.add(name)
      await renew(signal)
    },
    release: async (signal) => {
      renewAt = Number.POSITIVE_INFINITY
      if (currentFile !== null) await store.remove([currentFile], signal).catch(onKdrError(signal, () => {}))
    },
  }
}

/** Returns the store with a new lease that its reads renew, and the function that adds archives to that lease. */
export const leaseStore = (store: BackupStore, clock: Pick<Clock, 'now' | 'randomHex'>, getOwner?: ReadLeaseOwner) => {
  const { store: leased, hold } = createReadLease(store, clock, getOwner)
  return { store: { ...store, read: leased.read }, hold }
}

type StoredLease = v.InferOutput<typeof leaseSchema> & { readonly file: string }

/** Returns the leases that have not ended. Throws the store's errors, and exit 21 for a damaged lease. */
const listLeases = async (
  store: BackupStoreReader,
  now: Instant,
  signal: AbortSignal,
): Promise<readonly StoredLease[]> => {
  const leases: StoredLease[] = []
  for (const object of await listStoredObjects(store, LEASE_FOLDER, signal)) {
    // The negated test also skips files that are no leases, whose end is NaN.
    if (!(parseLeaseEnd(object.name) >= now)) continue
    const text = await readWholeObject(store, object, signal).catch(onCode(null, 'no-such-object'))
    // The lease's file has disappeared, because its owner has just renewed or released it. So list the leases again.
    if (text === null) return listLeases(store, now, signal)
    const toError = (why: string) => unreadableShardFileError(store, object.name, why)
    leases.push({
      ...validateStoredJson(leaseSchema, parseJsonOrThrow(String(text), toError), toError),
      file: object.name,
    })
  }
  return leases
}

/**
 * Returns the archives of all leases that have not ended. Throws the store's errors, and exit 21 for a damaged lease.
 */
export const listLeasedArchives = async (
  store: BackupStoreReader,
  now: Instant,
  signal: AbortSignal,
): Promise<readonly string[]> => (await listLeases(store, now, signal)).flatMap(({ archives }) => archives)

/** Ends every lease of this owner, also those of its killed processes and of its pods. Throws like `listLeases`. */
export const releaseLeasesOf = async (
  store: BackupStore,
  owner: string,
  now: Instant,
  signal: AbortSignal,
): Promise<void> => {
  const files = (await listLeases(store, now, signal)).flatMap((lease) => (lease.owner === owner ? [lease.file] : []))
  if (files.length > 0) await removeIfPermitted(store, files, signal)
}
