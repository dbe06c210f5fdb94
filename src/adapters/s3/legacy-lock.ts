// Keeps an earlier kdr out, and waits for one. Those versions know only one lock object, which they renew and take over
// with If-Match. The holder of a lease (stores/lease.ts) keeps that object, too. Where the server refuses to replace
// it, an earlier kdr cannot take it over either, so it is enough that it exists.
import * as sdk from '@aws-sdk/client-s3'
import { type Millis, seconds } from '../../units.ts'
import type { LegacyLock } from '../stores/bucket.ts'
import {
  isLeaseFree,
  type LeaseOwner,
  LOCK_EXPIRY_MS,
  leaseHeldError,
  parseLeaseOwner,
  startStopwatch,
} from '../stores/lease-owner.ts'
import { toLockObjectName } from '../stores/objects.ts'
import { buildSseParams, getS3Status, onS3KeyMissing, type S3Connection } from './client.ts'

/** A lease is certain for at most 90 s more, and both together must stay below `LOCK_EXPIRY_MS`. */
const RENEWAL_MS: Millis = seconds(28)
/** The condition has failed, or is not supported or not permitted. */
const REFUSED_STATUSES = [400, 403, 404, 409, 412, 501]

export const openLegacyLock = (s3: S3Connection, key: string, owner: LeaseOwner): LegacyLock => {
  const object = s3.object(toLockObjectName(key))
  const heldLease = owner.lease && Math.max(owner.lease, LOCK_EXPIRY_MS)
  /** null: kdr knows of no object. */
  let etag: string | null = null
  let sinceHeld: (() => Millis) | null = null
  let renewed = 0

  const onRefused = (signal: AbortSignal) => (error: unknown) =>
    REFUSED_STATUSES.includes(getS3Status(error)) ? null : s3.onError('write the lock', signal)(error)

  const requireFree = async (signal: AbortSignal): Promise<void> => {
    const onError = s3.onError('see the lock', signal)
    const found = await s3.send(new sdk.GetObjectCommand(object), signal).catch(onS3KeyMissing).catch(onError)
    const other = parseLeaseOwner((await found?.Body?.transformToString().catch(onError)) ?? '')
    const age = found?.LastModified === undefined ? 0 : s3.now() - found.LastModified.getTime()
    // With a state, it is only the copy of a lease, and the lease decides.
    if (found !== null && other?.state === undefined && !isLeaseFree(other, age)) throw leaseHeldError(s3.where, other)
    // An earlier kdr may have taken the lock and released it again.
    if (sinceHeld !== null && found?.ETag !== etag && other?.id !== owner.id) throw leaseHeldError(s3.where, other)
    etag = found && (found.ETag ?? '')
  }

  /** False: the server has refused. */
  const write = async (lease: Millis | undefined, signal: AbortSignal): Promise<boolean> => {
    const Body = JSON.stringify({ ...owner, lease, renewed: renewed++ })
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
      if (sinceHeld !== null && sinceHeld() < RENEWAL_MS) return
      const sinceSent = startStopwatch()
      // MinIO ignores If-Match for an object that is gone.
      if (sinceHeld !== null && sinceHeld() > LOCK_EXPIRY_MS) await requireFree(signal)
      while (!(await write(heldLease, signal))) {
        const refused = etag
        await requireFree(signal)
        // Another kdr is creating the object just now.
        if (etag === null && refused === null) throw leaseHeldError(s3.where, null)
        if (etag === refused) break
      }
      sinceHeld = sinceSent
    },
    release: async (signal) => {
      if (sinceHeld === null || (await remove({ IfMatch: etag ?? '' }, signal))) return
      await requireFree(signal)
      // Credentials that may not delete leave a lease that has run out.
      if (!(await remove({}, signal))) await write(-LOCK_EXPIRY_MS, signal)
    },
  }
}
