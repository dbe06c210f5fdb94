// Allows one holder at a time, with an object that only one kdr can create and only its holder renews. A holder that has
// not renewed it for 2 min of the server's clock has lost it, and finds out before it writes or removes anything else.
import { createHash, randomBytes } from 'node:crypto'
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { formatInstant, type Millis, minutes, seconds } from '../../units.ts'
import { getLocalActor } from '../system/actor.ts'
import { isS3Conflict, isS3KeyMissing, noConditionalWritesError, type S3Bucket, toS3StoreError } from './bucket.ts'
import { buildSseParams } from './upload.ts'

const LOCK_EXPIRY_MS: Millis = minutes(2)
const RENEW_INTERVAL_MS: Millis = seconds(30)

const S3LockOwner = v.object({
  id: v.string(),
  holder: v.string(),
  user: v.string(),
  host: v.string(),
  pid: v.number(),
  since: v.number(),
  renewed: v.number(),
})
type S3LockOwner = v.InferOutput<typeof S3LockOwner>

interface S3LockSnapshot {
  readonly holder: S3LockOwner | null
  readonly etag: string
  readonly sinceRenewal: Millis
}

const parseLockOwner = (text: string): S3LockOwner | null => {
  try {
    const parsed = v.safeParse(S3LockOwner, JSON.parse(text))
    return parsed.success ? parsed.output : null
  } catch {
    return null
  }
}

const storeLockedError = (where: string, snapshot: S3LockSnapshot | null): KdrError => {
  const holder = snapshot?.holder
  const who = holder ? `${holder.holder} (${holder.user}@${holder.host}, pid ${holder.pid}, since ${formatInstant(holder.since)})` : 'another kdr'
  return new KdrError(`${where} is locked by ${who}`, {
    code: 'store-locked',
    exit: 'locked',
    hint: 'wait for it; if it no longer runs, it loses the lock after 2 min',
  })
}

class S3Lock {
  readonly #bucket: S3Bucket
  readonly #key: string
  #mine: S3LockOwner
  #etag = ''
  #heard = 0
  #lost: KdrError | null = null
  #renewing: Promise<void> = Promise.resolve()
  #timer: NodeJS.Timeout | undefined

  constructor(bucket: S3Bucket, key: string, holder: string) {
    const plain = /^\w[\w.-]{0,99}$/.test(key) ? key : createHash('sha256').update(key).digest('hex').slice(0, 32)
    this.#bucket = bucket
    this.#key = bucket.under(`.kdr-${plain}.lock`)
    this.#mine = { id: randomBytes(8).toString('hex'), holder, ...getLocalActor(), since: Date.now(), renewed: 0 }
  }

  get #what() {
    return { Bucket: this.#bucket.options.bucket, Key: this.#key }
  }

  /** null: the store is not locked. */
  async #look(signal: AbortSignal): Promise<S3LockSnapshot | null> {
    return this.#bucket.run('see the lock', signal, async ({ sdk, client, clockSkew }) => {
      try {
        const answer = await client.send(new sdk.GetObjectCommand(this.#what), { abortSignal: signal })
        const text = (await answer.Body?.transformToString()) ?? ''
        // Without a time of the last renewal, the lock counts as fresh.
        const sinceRenewal = answer.LastModified === undefined ? 0 : Date.now() + clockSkew() - answer.LastModified.getTime()
        return { holder: parseLockOwner(text), etag: answer.ETag ?? '', sinceRenewal }
      } catch (error) {
        if (isS3KeyMissing(error)) return null
        throw error
      }
    })
  }

  /** True if the object was written; false where the condition failed. */
  async #write(condition: { readonly IfMatch: string } | { readonly IfNoneMatch: '*' }, signal: AbortSignal): Promise<boolean> {
    const Body = JSON.stringify(this.#mine)
    try {
      const command = { ...this.#what, Body, ContentType: 'application/json', ...condition, ...buildSseParams(this.#bucket) }
      const { ETag } = await this.#bucket.raw(signal, ({ sdk, client }) => client.send(new sdk.PutObjectCommand(command), { abortSignal: signal }))
      this.#etag = ETag ?? ''
      this.#heard = performance.now()
      return true
    } catch (error) {
      if (signal.aborted) throw error
      if (isS3Conflict(error) || isS3KeyMissing(error)) return false
      throw toS3StoreError(error, this.#bucket.location, 'write the lock')
    }
  }

  /** When the answer to a write is lost, the SDK repeats the write, which then fails because of the first one. */
  async #isMine(signal: AbortSignal): Promise<boolean> {
    const snapshot = await this.#look(signal)
    if (snapshot?.holder?.id !== this.#mine.id) return false
    this.#etag = snapshot.etag
    this.#heard = performance.now()
    return true
  }

  async acquire(signal: AbortSignal): Promise<void> {
    // Some servers create a missing bucket at the first write.
    await this.#bucket.head(this.#key, 'see the lock', signal)
    if (!(await this.#write({ IfNoneMatch: '*' }, signal)) && !(await this.#isMine(signal))) await this.#takeOver(signal)
    // A server that ignores conditions would give the lock to every kdr, and would overwrite backups.
    else if (await this.#write({ IfNoneMatch: '*' }, signal)) {
      await this.release()
      throw noConditionalWritesError(this.#bucket.location)
    }
    this.#timer = setInterval(() => {
      this.#renewing = this.#renewing.then(() => this.#renew())
    }, RENEW_INTERVAL_MS)
    this.#timer.unref()
  }

  async #takeOver(signal: AbortSignal): Promise<void> {
    const snapshot = await this.#look(signal)
    const free = snapshot === null || snapshot.sinceRenewal > LOCK_EXPIRY_MS
    if (!free) throw storeLockedError(this.#bucket.where, snapshot)
    const taken = await this.#write(snapshot === null ? { IfNoneMatch: '*' } : { IfMatch: snapshot.etag }, signal)
    if (!taken && !(await this.#isMine(signal))) throw storeLockedError(this.#bucket.where, await this.#look(signal))
  }

  async #renew(): Promise<void> {
    const signal = AbortSignal.timeout(RENEW_INTERVAL_MS)
    try {
      this.#mine = { ...this.#mine, renewed: this.#mine.renewed + 1 }
      if (!(await this.#write({ IfMatch: this.#etag }, signal)) && !(await this.#isMine(signal)))
        this.#lost = storeLockedError(this.#bucket.where, await this.#look(signal))
    } catch {
      // The timer tries again; `check` counts how long it has not worked.
    }
  }

  /** Throws `store-locked` if another kdr has the lock, or could have it. */
  check(): void {
    if (this.#lost === null && performance.now() - this.#heard < LOCK_EXPIRY_MS - RENEW_INTERVAL_MS / 2) return
    throw new KdrError(this.#lost === null ? `cannot renew the lock on ${this.#bucket.where}` : `lost the lock: ${this.#lost.message}`, {
      code: 'store-locked',
      exit: 'locked',
      hint: 'kdr has stopped writing to this store: run the same command again',
    })
  }

  async release(): Promise<void> {
    clearInterval(this.#timer)
    await this.#renewing
    const signal = AbortSignal.timeout(RENEW_INTERVAL_MS)
    if (!(await this.#isMine(signal))) return
    await this.#bucket.run('release the lock', signal, ({ sdk, client }) => client.send(new sdk.DeleteObjectCommand(this.#what), { abortSignal: signal }))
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
