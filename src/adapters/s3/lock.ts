// Allows one holder at a time, with an object that only one kdr can create and only its holder renews. A holder that
// has not renewed it for 2 min of the server's clock has lost it, and finds out before it writes or removes anything
// else.
import { randomBytes } from 'node:crypto'
import * as sdk from '@aws-sdk/client-s3'
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { storeLockedError, toLockObjectName } from '../stores/objects.ts'
import { getLocalActor } from '../system/actor.ts'
import { parseLockOwner } from '../system/lock-file.ts'
import {
  isS3Conflict,
  isS3KeyMissing,
  noConditionalWritesError,
  onS3KeyMissing,
  type S3Bucket,
  type S3ObjectAddress,
} from './bucket.ts'
import { buildSseParams } from './upload.ts'

const LOCK_EXPIRY_MS: Millis = minutes(2)
const RENEW_INTERVAL_MS: Millis = seconds(30)

const ownerSchema = v.object({
  id: v.string(),
  holder: v.string(),
  user: v.string(),
  host: v.string(),
  pid: v.number(),
  since: v.number(),
  renewed: v.number(),
})
type S3LockOwner = v.InferOutput<typeof ownerSchema>

interface S3LockSnapshot {
  readonly holder: S3LockOwner | null
  readonly etag: string
  readonly sinceRenewal: Millis
}

class S3Lock {
  readonly #bucket: S3Bucket
  readonly #object: S3ObjectAddress
  #owner: S3LockOwner
  #etag = ''
  #confirmedAt = 0
  #lost: KdrError | null = null
  #renewing: Promise<void> = Promise.resolve()
  #timer: NodeJS.Timeout | undefined

  constructor(bucket: S3Bucket, key: string, holder: string) {
    this.#bucket = bucket
    this.#object = { Bucket: bucket.options.bucket, Key: bucket.under(toLockObjectName(key)) }
    this.#owner = { id: randomBytes(8).toString('hex'), holder, ...getLocalActor(), since: Date.now(), renewed: 0 }
  }

  #lockedError(snapshot: S3LockSnapshot | null): KdrError {
    return storeLockedError(
      this.#bucket.where,
      snapshot?.holder ?? null,
      'wait for it; if it no longer runs, it loses the lock after 2 min',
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

  #confirm(etag: string): true {
    this.#etag = etag
    this.#confirmedAt = performance.now()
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
    return this.#bucket.send(new sdk.PutObjectCommand(input), signal).then(
      ({ ETag = '' }) => this.#confirm(ETag),
      (error: unknown) =>
        isS3Conflict(error) || isS3KeyMissing(error) ? false : this.#bucket.onError('write the lock', signal)(error),
    )
  }

  async #isOwn(signal: AbortSignal): Promise<boolean> {
    const snapshot = await this.#read(signal)
    return snapshot?.holder?.id === this.#owner.id && this.#confirm(snapshot.etag)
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
    this.#timer = setInterval(() => {
      this.#renewing = this.#renewing.then(() => this.#renew())
    }, RENEW_INTERVAL_MS)
    this.#timer.unref()
  }

  async #takeOver(signal: AbortSignal): Promise<void> {
    const snapshot = await this.#read(signal)
    const free = snapshot === null || snapshot.sinceRenewal > LOCK_EXPIRY_MS
    if (!free) throw this.#lockedError(snapshot)
    if (!(await this.#tryTake(snapshot?.etag ?? null, signal))) throw this.#lockedError(await this.#read(signal))
  }

  async #renew(): Promise<void> {
    const signal = AbortSignal.timeout(RENEW_INTERVAL_MS)
    try {
      this.#owner = { ...this.#owner, renewed: this.#owner.renewed + 1 }
      if (!(await this.#tryTake(this.#etag, signal))) this.#lost = this.#lockedError(await this.#read(signal))
    } catch {
      // The timer tries again; `check` counts how long it has not worked.
    }
  }

  /** Throws `store-locked` if another kdr has the lock, or could have it. */
  check(): void {
    if (this.#lost === null && performance.now() - this.#confirmedAt < LOCK_EXPIRY_MS - RENEW_INTERVAL_MS / 2) return
    const message =
      this.#lost === null ? `cannot renew the lock on ${this.#bucket.where}` : `lost the lock: ${this.#lost.message}`
    throw new KdrError(message, {
      code: 'store-locked',
      exit: 'locked',
      hint: 'kdr has stopped writing to this store: run the same command again',
    })
  }

  async release(): Promise<void> {
    clearInterval(this.#timer)
    await this.#renewing
    const signal = AbortSignal.timeout(RENEW_INTERVAL_MS)
    if (!(await this.#isOwn(signal))) return
    await this.#bucket
      .send(new sdk.DeleteObjectCommand(this.#object), signal)
      .catch(this.#bucket.onError('release the lock', signal))
  }
}

/** Locks of one store. While one of them is lost, kdr must not write or remove anything. */
export const createS3Locks = (bucket: S3Bucket) => {
  const held = new Set<S3Lock>()
  return {
    check: () => {
      for (const lock of held) lock.check()
    },
    /** Throws `store-locked` (exit 8), `store-unfit` where the server has no conditional writes. */
    take: async (key: string, holder: string, signal: AbortSignal): Promise<{ release(): Promise<void> }> => {
      const lock = new S3Lock(bucket, key, holder)
      await lock.acquire(signal)
      held.add(lock)
      return {
        release: async () => {
          if (held.delete(lock)) await lock.release()
        },
      }
    },
  }
}
