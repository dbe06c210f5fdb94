// Shows a bucket as it was at an earlier time, from the object versions that it has kept (`--store-as-of`). The backups
// and their metadata come from that time, and are read-only. The files through which running kdr processes coordinate
// are the current ones, and can be written.
import { KdrError } from '../../errors.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import type { StoredVersion } from '../../ports/backup-store.ts'
import { formatInstant, type Instant } from '../../units.ts'
import type { Bucket } from './bucket.ts'
import { compareBytewise, noSuchObjectError } from './objects.ts'

/** Matches the names of live objects: those through which running kdr processes coordinate. */
const LIVE_NAME_PATTERN = /^(jobs|reading|restores|runs)\//

/**
 * Returns whether a version was current at the time `asOf`. Both ends count, because S3 reports only whole seconds, and
 * a deletion may fall into the same second as a write.
 */
const existedAt = ({ modified, deleted }: StoredVersion, asOf: Instant): boolean =>
  modified <= asOf && (typeof deleted !== 'number' || deleted >= asOf)

/** Returns the version that each object of a folder had at the time `asOf`, sorted by name. */
const listVersionsAt = async (bucket: Bucket, folder: string, asOf: Instant, signal: AbortSignal) => {
  const newestByName = new Map<string, StoredVersion>()
  for await (const version of bucket.listVersions(folder, signal))
    if (existedAt(version, asOf) && version.modified > (newestByName.get(version.name)?.modified ?? -1))
      newestByName.set(version.name, version)
  return new Map([...newestByName].sort(([one], [other]) => compareBytewise(one, other)))
}

/** Returns a `Bucket` that shows the objects as they were at the time `asOf`. */
export const viewBucketAsOf = (bucket: Bucket, asOf: Instant): Bucket => {
  const where = `${bucket.location.where}?as-of=${formatInstant(asOf)}`
  const folders = new Map<string, Promise<ReadonlyMap<string, StoredVersion>>>()
  /** Lists the folder of an object. The past does not change, so each folder is listed once, unless that fails. */
  const listFolderOf = (name: string, signal: AbortSignal) => {
    const folder = name.slice(0, name.lastIndexOf('/') + 1)
    const listing = folders.get(folder) ?? listVersionsAt(bucket, folder, asOf, signal)
    if (!folders.has(folder)) listing.catch(() => folders.delete(folder))
    folders.set(folder, listing)
    return listing
  }

  const requireLive = (name: string): string => {
    if (LIVE_NAME_PATTERN.test(name)) return name
    throw new KdrError(`kdr cannot change ${bucket.location.where} while it reads it as of ${formatInstant(asOf)}`, {
      code: 'store-denied',
      hint: `leave out --store-as-of, or use ${nameCommand('backup restore')}, which saves nothing in the store`,
    })
  }
  return {
    location: { ...bucket.location, where },
    now: bucket.now,
    close: bucket.close,
    listVersions: bucket.listVersions,
    async *list(prefix, signal) {
      if (LIVE_NAME_PATTERN.test(prefix)) return yield* bucket.list(prefix, signal)
      for (const [name, object] of await listFolderOf(prefix, signal)) if (name.startsWith(prefix)) yield object
    },
    head: async (name, signal) => {
      if (LIVE_NAME_PATTERN.test(name)) return bucket.head(name, signal)
      const found = (await listFolderOf(name, signal)).get(name)
      return found === undefined ? null : { ...found, mark: undefined }
    },
    download: async ({ name }, range, signal) => {
      const found = LIVE_NAME_PATTERN.test(name) ? { name } : (await listFolderOf(name, signal)).get(name)
      if (found === undefined) throw noSuchObjectError(where, name)
      return bucket.download(found, range, signal)
    },
    create: async (name, ...rest) => bucket.create(requireLive(name), ...rest),
    beginUpload: async (name, ...rest) => bucket.beginUpload(requireLive(name), ...rest),
    remove: async (name, ...rest) => bucket.remove(requireLive(name), ...rest),
  }
}
