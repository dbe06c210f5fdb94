// Makes locks in an S3 bucket safe against older versions of kdr. Today's kdr locks with a lease of numbered objects
// (stores/lease.ts). Older versions know only a single lock object, which they renew and take over with If-Match.
//
// So the holder of a lease also waits for that legacy object, and then keeps it renewed. If the server refuses to
// replace the object, an older kdr cannot take it over either, so it is enough that it exists.
import * as sdk from '@aws-sdk/client-s3'
import { type Millis, seconds } from '../../units.ts'
import type { LegacyLock } from '../stores/bucket.ts'
import {
  isLeaseFree,
  type LeaseOwner,
  LOCK_EXPIRY_MS,
  leaseTakenError,
  parseLeaseOwner,
  startStopwatch,
} from '../stores/lease-owner.ts'
import { toLockObjectName } from '../stores/objects.ts'
import { buildSseParams, getS3Status, onS3KeyMissing, type S3Connection } from './client.ts'

/**
 * How often the legacy object is rewritten. After a renewal, kdr trusts its lease for up to 90 s. The two times
 * together must stay below `LOCK_EXPIRY_MS`, after which an older kdr takes the lock over.
 */
const RENEWAL_MS: Millis = seconds(28)
/** The statuses of a refused write or deletion: its condition has failed, is not supported, or is not permitted. */
const REFUSED_STATUSES = [400, 403, 404, 409, 412, 501]

/** Returns the functions that check, renew and release the legacy lock object for `key`. */
export const openLegacyLock = (s3: S3Connection, key: string, owner: LeaseOwner): LegacyLock => {
  const object = s3.object(toLockObjectName(key))
  const leaseDuration = owner.lease && Math.max(owner.lease, LOCK_EXPIRY_MS)
  /** The ETag of the legacy object as kdr last saw it, or null if it saw none. */
  let etag: string | null = null
  /** Returns the time since the last renewal. It is null until this kdr holds the legacy object. */
  let sinceRenewed: (() => Millis) | null = null
  /** Counts the writes. The number goes into the object, so that each write gives it a new ETag. */
  let writeCount = 0

  const onRefused = (signal: AbortSignal) => (error: unknown) =>
    REFUSED_STATUSES.includes(getS3Status(error)) ? null : s3.onError('write the lock', signal)(error)

  /** Throws `store-locked` if an older kdr holds the legacy object. Otherwise it notes the object's ETag. */
  const requireFree = async (signal: AbortSignal): Promise<void> => {
    const onError = s3.onError('see the lock', signal)
    const found = await s3.send(new sdk.GetObjectCommand(object), signal).catch(onS3KeyMissing).catch(onError)
    const storedOwner = parseLeaseOwner((await found?.Body?.transformToString().catch(onError)) ?? '')
    const age = found?.LastModified === undefined ? 0 : s3.now() - found.LastModified.getTime()
    // An object with the field `state` was written by a current kdr beside its lease. It does not block, because the
    // lease decides.
    if (found !== null && storedOwner?.state === undefined && !isLeaseFree(storedOwner, age))
      throw leaseTakenError(s3.where, storedOwner)
    // If the object has changed while this kdr held the lock, an older kdr may have taken the lock and released it
    // again.
    if (sinceRenewed !== null && found?.ETag !== etag && storedOwner?.id !== owner.id)
      throw leaseTakenError(s3.where, storedOwner)
    etag = found && (found.ETag ?? '')
  }

  /** Writes the legacy object on condition that it is unchanged. Returns false if the server refuses. */
  const write = async (lease: Millis | undefined, signal: AbortSignal): Promise<boolean> => {
    const Body = JSON.stringify({ ...owner, lease, renewed: writeCount++ })
    // Ceph and DigitalOcean Spaces accept an ETag only without its quotes.
    const conditions =
      etag === null ? [{ IfNoneMatch: '*' }] : [{ IfMatch: etag }, { IfMatch: etag.replaceAll('"', '') }]
    for (const condition of conditions) {
      const input = { ...object, Body, ContentType: 'application/json', ...condition, ...buildSseParams(s3) }
      const written = await s3.send(new sdk.PutObjectCommand(input), signal).catch(onRefused(signal))
      if (written === null) continue
      etag = written.ETag ?? ''
      return true
    }
    return false
  }

  const remove = async (condition: { readonly IfMatch?: string }, signal: AbortSignal): Promise<boolean> =>
    (await s3.send(new sdk.DeleteObjectCommand({ ...object, ...condition }), signal).catch(onRefused(signal))) !== null

  return {
    requireFree,
    hold: async (signal) => {
      if (sinceRenewed !== null && sinceRenewed() < RENEWAL_MS) return
      const sinceSent = startStopwatch()
      // The lock may have expired and been removed. Check that first, because MinIO ignores If-Match for an object that
      // is gone.
      if (sinceRenewed !== null && sinceRenewed() > LOCK_EXPIRY_MS) await requireFree(signal)
      while (!(await write(leaseDuration, signal))) {
        const refusedEtag = etag
        await requireFree(signal)
        // The creation was refused although no object exists, so another kdr is creating it right now.
        if (etag === null && refusedEtag === null) throw leaseTakenError(s3.where, null)
        // The object is unchanged, so this server refuses to replace it. It is then enough that it exists.
        if (etag === refusedEtag) break
      }
      sinceRenewed = sinceSent
    },
    release: async (signal) => {
      if (sinceRenewed === null || (await remove({ IfMatch: etag ?? '' }, signal))) return
      await requireFree(signal)
      // If kdr may not delete the object, it overwrites it with a lease that has already expired.
      if (!(await remove({}, signal))) await write(-LOCK_EXPIRY_MS, signal)
    },
  }
}
