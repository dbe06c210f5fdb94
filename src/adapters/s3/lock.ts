// Allows one holder at a time, with an object that only one kdr can create and only its holder renews. A holder that
// has not renewed it for 2 min of the server's clock, or for the length of its lease, has lost it. It finds out before
// it writes or removes anything else.
import { randomBytes } from 'node:crypto'
import * as sdk from '@aws-sdk/client-s3'
import * as v from 'valibot'
import type { KdrError } from '../../errors.ts'
import type { StoreLease } from '../../ports/backup-store.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import { lockLostError, RENEWALS_PER_LEASE, storeLockedError, toLockObjectName } from '../stores/objects.ts'
import { parseLockOwner } from '../system/lock-file.ts'
import { openSystemProcesses } from '../system/process-mark.ts'
import {
  getS3Status,
  isS3Conflict,
  isS3KeyMissing,
  noConditionalWritesError,
  onS3KeyMissing,
  type S3Bucket,
  type S3ObjectAddress,
} from './bucket.ts'
import { buildSseParams } from './upload.ts'

const LOCK_EXPIRY_MS: Millis = minutes(2)
const REQUEST_TIMEOUT_MS: Millis = seconds(30)

const ownerSchema = v.object({
  id: v.string(),
  holder: v.string(),
  user: v.string(),
  host: v.string(),
  pid: v.number(),
  since: v.number(),
  renewed: v.number(),
  lease: v.optional(v.number()),
  /** Shows on the same machine whether the process is gone. */
  process: v.optional(
    v.object({ machine: v.string(), namespace: v.string(), boot: v.string(), processStart: v.string() }),
  ),
})
type S3LockOwner = v.InferOutput<typeof ownerSchema>

interface S3LockSnapshot {
  readonly holder: S3LockOwner | null
  readonly etag: string
  readonly sinceRenewal: Millis
}

const isLockFree = ({ holder, sinceRenewal }: S3LockSnapshot): boolean =>
  sinceRenewal > (holder?.lease ?? LOCK_EXPIRY_MS) ||
  (holder?.process !== undefined && openSystemProcesses().isGone({ ...holder, ...holder.process }))

class S3Lock {
  readonly #bucket: S3Bucket
  readonly #object: S3ObjectAddress
  readonly #expiry: Millis
  #owner: S3LockOwner
  #etag = ''
  #confirmedAt = 0
  #lost: KdrError | null = null
  #renewing: Promise<void> | null = null
  #timer: NodeJS.Timeout | undefined

  constructor(bucket: S3Bucket, key: string, holder: string, lease: Millis | undefined) {
    this.#bucket = bucket
    this.#object = { Bucket: bucket.options.bucket, Key: bucket.under(toLockObjectName(key)) }
    this.#expiry = lease ?? LOCK_EXPIRY_MS
    const { user, host, pid, ...process } = openSystemProcesses().own
    const owner = { id: randomBytes(8).toString('hex'), holder, user, host, pid, since: Date.now(), renewed: 0 }
    this.#owner = lease === undefined ? owner : { ...owner, lease, process }
  }

  #lockedError(snapshot: S3LockSnapshot | null): KdrError {
    return storeLockedError(
      this.#bucket.where,
      snapshot?.holder ?? null,
      `wait for it; if it no longer runs, ` +
        `it loses the lock after ${formatDuration(snapshot?.holder?.lease ?? LOCK_EXPIRY_MS)}`,
    )
  }

  /** null: the store is not locked. */
  #read(signal: AbortSignal): Promise<S3LockSnapshot | null> {
    const bucket = this.#bucket
    const toSnapshot = async ({
      Body,
      ETag = '',
      LastModified,
    }: sdk.GetObjectCommandOutput): Promise<S3LockSnapshot> => ({
      holder: parseLockOwner(ownerSchema, (await Body?.transformToString()) ?? ''),
      etag: ETag,
      // Without a time of the last renewal, the lock counts as fresh.
      sinceRenewal: LastModified === undefined ? 0 : Date.now() + bucket.clockSkew - LastModified.getTime(),
    })
    return bucket
      .send(new sdk.GetObjectCommand(this.#object), signal)
      .then(toSnapshot, onS3KeyMissing)
      .catch(bucket.onError('see the lock', signal))
  }

  /** `at`: a time before the server stored the object. */
  #confirm(etag: string, at: number): true {
    this.#etag = etag
    this.#confirmedAt = at
    return true
  }

  /** Writes the object if it has this ETag, or with null if it does not exist. False: the condition failed. */
  #write(etag: string | null, signal: AbortSignal): Promise<boolean> {
    const condition = etag === null ? { IfNoneMatch: '*' } : { IfMatch: etag }
    const input = {
      ...this.#object,
      Body: JSON.stringify(this.#owner),
      ContentType: 'application/json',
      ...condition,
      ...buildSseParams(this.#bucket),
    }
    const sent = performance.now()
    return this.#bucket.send(new sdk.PutObjectCommand(input), signal).then(
      ({ ETag = '' }) => this.#confirm(ETag, sent),
      (error: unknown) =>
        isS3Conflict(error) || isS3KeyMissing(error) ? false : this.#bucket.onError('write the lock', signal)(error),
    )
  }

  async #isOwn(signal: AbortSignal): Promise<boolean> {
    const snapshot = await this.#read(signal)
    return (
      snapshot?.holder?.id === this.#owner.id &&
      this.#confirm(snapshot.etag, performance.now() - Math.max(0, snapshot.sinceRenewal))
    )
  }

  /** When the answer to a write is lost, the SDK repeats the write, which then fails because of the first one. */
  async #tryTake(etag: string | null, signal: AbortSignal): Promise<boolean> {
    return (await this.#write(etag, signal)) || this.#isOwn(signal)
  }

  async acquire(signal: AbortSignal): Promise<void> {
    // Some servers create a missing bucket at the first write.
    await this.#bucket.head(this.#object, 'see the lock', signal)
    if (!(await this.#tryTake(null, signal))) await this.#takeOver(signal)
    else if (await this.#write(null, signal)) {
      // A server that ignores conditions would give the lock to every kdr, and would overwrite backups.
      await this.release()
      throw noConditionalWritesError(this.#bucket.location)
    }
    // After an error the timer tries again; `check` counts how long it has not worked.
    this.#timer = setInterval(() => this.#renew().catch(() => {}), this.#expiry / RENEWALS_PER_LEASE)
    this.#timer.unref()
  }

  async #takeOver(signal: AbortSignal): Promise<void> {
    const snapshot = await this.#read(signal)
    if (snapshot !== null && !isLockFree(snapshot)) throw this.#lockedError(snapshot)
    if (!(await this.#tryTake(snapshot?.etag ?? null, signal))) throw this.#lockedError(await this.#read(signal))
  }

  async #writeRenewal(): Promise<void> {
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS)
    this.#owner = { ...this.#owner, renewed: this.#owner.renewed + 1 }
    if (!(await this.#tryTake(this.#etag, signal))) this.#lost = this.#lockedError(await this.#read(signal))
  }

  /** One renewal at a time: those of a long outage must not pile up. */
  #renew(): Promise<void> {
    this.#renewing ??= this.#writeRenewal().finally(() => {
      this.#renewing = null
    })
    return this.#renewing
  }

  /** Throws `store-locked` if another kdr has the lock, or could have it. */
  async check(): Promise<void> {
    const isCertain = () => performance.now() - this.#confirmedAt < this.#expiry * (1 - 1 / RENEWALS_PER_LEASE)
    if (this.#lost === null && !isCertain()) await this.#renew()
    if (this.#lost !== null) throw lockLostError(this.#lost.message)
    if (!isCertain()) throw lockLostError(`kdr cannot renew it on ${this.#bucket.where} in time`)
  }

  /** Deletes the object only if it is unchanged: another kdr may take the lock between the two requests. */
  async release(): Promise<void> {
    clearInterval(this.#timer)
    await this.#renewing?.catch(() => {})
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS)
    if (!(await this.#isOwn(signal))) return
    const remove = (condition: { readonly IfMatch?: string }) =>
      this.#bucket.send(new sdk.DeleteObjectCommand({ ...this.#object, ...condition }), signal)
    try {
      await remove({ IfMatch: this.#etag }).catch(async (error: unknown) => {
        // Some servers have no conditional deletion. There, no other kdr may take a lock that was just renewed.
        if (![400, 501].includes(getS3Status(error))) throw error
        if (await this.#write(this.#etag, signal)) await remove({})
      })
    } catch (error) {
      if (!isS3Conflict(error) && !isS3KeyMissing(error)) this.#bucket.onError('release the lock', signal)(error)
    }
  }
}

/** Locks of one store. While one of them is lost, kdr must not write or remove anything. */
export const createS3Locks = (bucket: S3Bucket) => {
  const held = new Set<S3Lock>()
  return {
    check: async (): Promise<void> => {
      for (const lock of held) await lock.check()
    },
    /** Throws `store-locked` (exit 8), `store-unfit` where the server has no conditional writes. */
    take: async (key: string, holder: string, signal: AbortSignal, lease?: Millis): Promise<StoreLease> => {
      const lock = new S3Lock(bucket, key, holder, lease)
      await lock.acquire(signal)
      held.add(lock)
      return {
        check: () => lock.check(),
        release: async () => {
          if (held.delete(lock)) await lock.release()
        },
      }
    },
  }
}
