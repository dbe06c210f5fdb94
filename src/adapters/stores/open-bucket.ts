// Turns a `Bucket` of any service into a backup store. This adds what all services share: the check of names, locks,
// uploads and downloads in parts, and waiting through outages.
import { inChunks, omitUndefined } from '../../collections.ts'
import { hasCode, onCode } from '../../errors.ts'
import type { BackupStore, ByteRange, StoredObject, StoredVersion } from '../../ports/backup-store.ts'
import { viewBucketAsOf } from './as-of.ts'
import { type Bucket, type BucketOptions, removeAtOnce } from './bucket.ts'
import { downloadRange, streamRange, truncatedObjectError } from './download.ts'
import { createBucketLeases } from './lease.ts'
import { createLeaseOwner } from './lease-owner.ts'
import {
  allocateRangeBuffer,
  compareBytewise,
  isValidObjectName,
  lockAfterLeases,
  noSuchObjectError,
  requireObjectName,
  requirePrefixFolder,
} from './objects.ts'
import { listThroughOutages, openOutageRetries } from './outage.ts'
import { MAX_BUCKET_OBJECT_BYTES, uploadObject } from './upload.ts'

/** The most objects that S3 deletes in one request. */
const MAX_BATCH_OBJECTS = 1000

/** Opens a bucket as a backup store. No request is sent until a method is called. */
export const openBucketStore = (currentBucket: Bucket, { asOf, outage }: BucketOptions): BackupStore => {
  const bucket = asOf === undefined ? currentBucket : viewBucketAsOf(currentBucket, asOf)
  const { where } = bucket.location
  const leases = createBucketLeases(bucket)
  const { retention, removeUnfinished, softDelete, lacksDeletionTimes, listExpiryRules } = bucket
  const { retryOutage, close: endWaits } = openOutageRetries(bucket.location, outage)
  let isKnownToExist = false

  async function* listValid<Listed extends StoredObject>(prefix: string, objects: AsyncIterable<Listed>) {
    requirePrefixFolder(prefix)
    for await (const object of objects) if (isValidObjectName(object.name)) yield object
    isKnownToExist = true
  }

  async function* list(prefix: string, signal: AbortSignal, after = '') {
    let lastName = after
    const isRepeated = ({ name }: StoredObject) => compareBytewise(name, lastName) <= 0
    for await (const object of listThroughOutages(
      retryOutage,
      (attemptSignal) => bucket.list(prefix, attemptSignal, { after: lastName }),
      isRepeated,
      signal,
    )) {
      if (compareBytewise(object.name, after) <= 0) continue
      lastName = object.name
      yield object
    }
  }

  async function* listVersions(prefix: string, signal: AbortSignal) {
    const listedIds = new Set<string>()
    const toId = ({ name, version }: StoredVersion) => `${version} ${name}`
    const listAll = (attemptSignal: AbortSignal) => bucket.listVersions(prefix, attemptSignal)
    for await (const version of listThroughOutages(retryOutage, listAll, (one) => listedIds.has(toId(one)), signal)) {
      listedIds.add(toId(version))
      yield version
    }
  }

  /**
   * Throws if the bucket does not exist, which it finds out with a listing. A response about one object does not show
   * that, and some servers create a missing bucket at the first write.
   */
  const requireBucket = async (signal: AbortSignal): Promise<void> => {
    if (isKnownToExist) return
    // Any prefix would do, and this one matches few objects. If kdr may not list, it assumes that the bucket exists.
    await listValid('', list('.kdr-', signal)).next().catch(onCode(null, 'store-denied'))
    isKnownToExist = true
  }

  const head = async (name: string, signal: AbortSignal): Promise<StoredObject | null> => {
    const found = await retryOutage((attemptSignal) => bucket.head(requireObjectName(name), attemptSignal), signal)
    if (found === null) await requireBucket(signal)
    return found
  }

  /**
   * Returns the range to download, which is the whole object if `range` is null. Throws if the object is missing or
   * ends too early.
   */
  const resolveRange = async (name: string, range: ByteRange | null, signal: AbortSignal): Promise<ByteRange> => {
    const found = await head(name, signal)
    if (found === null) throw noSuchObjectError(where, name)
    if (range !== null && found.bytes < range.end) throw truncatedObjectError(bucket, name, range.end)
    return range ?? { start: 0, end: found.bytes }
  }

  return {
    location: where,
    now: bucket.now,
    partLimit: MAX_BUCKET_OBJECT_BYTES,
    ...(retention && {
      retention: {
        until: retention.until,
        extend: (names, until, signal) =>
          retryOutage((attemptSignal) => retention.extend(names, until, attemptSignal), signal),
      },
    }),
    list: ({ prefix = '', after }, signal) => listValid(prefix, list(prefix, signal, after)),
    ...(asOf === undefined && {
      listVersions: (prefix, signal) => listValid(prefix, listVersions(prefix, signal)),
    }),
    ...omitUndefined({ softDelete, lacksDeletionTimes, listExpiryRules }),
    head,
    read: async (name, range, signal, into) => {
      const buffer = allocateRangeBuffer(range, into)
      // An empty range cannot be requested, so only check that the object exists and is long enough.
      if (buffer.length === 0) return resolveRange(name, range, signal).then(() => buffer)
      try {
        const object = { name: requireObjectName(name) }
        return await retryOutage(
          (attemptSignal) => downloadRange(bucket, object, range.start, buffer, attemptSignal),
          signal,
        )
      } catch (error) {
        if (hasCode(error, 'no-such-object')) await requireBucket(signal)
        throw error
      }
    },
    async *stream(name, range, signal) {
      const wanted = range !== null && range.end > range.start ? range : await resolveRange(name, range, signal)
      yield* streamRange(bucket, { name: requireObjectName(name) }, wanted, retryOutage, signal)
    },
    close: () => {
      endWaits()
      return bucket.close()
    },
    put: async (name, source, signal) => {
      requireObjectName(name)
      await requireBucket(signal)
      return { bytes: await uploadObject(bucket, name, source, { leases, retryOutage }, signal) }
    },
    remove: async (names, signal, { hide, atOnce = false } = { hide: false }) => {
      names.forEach(requireObjectName)
      // With `hide`, a locked object may stay as an older version. With `atOnce`, the order does not matter. Only with
      // both can one request remove many objects.
      for (const batch of inChunks(names, hide && atOnce ? MAX_BATCH_OBJECTS : 1)) {
        await requireBucket(signal)
        await retryOutage(async (attemptSignal) => {
          await leases.check()
          await (hide
            ? removeAtOnce(bucket, batch, attemptSignal)
            : bucket.remove(batch[0] as string, false, attemptSignal))
        }, signal)
      }
    },
    removeUnfinished: (what, signal) =>
      removeUnfinished
        ? retryOutage((attemptSignal) => removeUnfinished(what, attemptSignal), signal)
        : requireBucket(signal).then(() => 0),
    lock: (key, holder, signal) =>
      lockAfterLeases(() => {
        const owner = createLeaseOwner(holder, undefined)
        return retryOutage((attemptSignal) => leases.take(key, owner, attemptSignal), signal)
      }, signal),
    lease: (key, holder, length, signal) => leases.take(key, createLeaseOwner(holder, length), signal),
    isLeased: leases.isTaken,
  }
}
