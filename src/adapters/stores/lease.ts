// Locks in a bucket. They need only "create if absent": nothing is overwritten, and nothing has to be deleted. Each
// lock is a lease, which expires unless its owner renews it.
//
// 1. A lock is a series of numbered objects, of which the newest counts. The numbers count down, so that a
//    listing begins with the newest, however many old ones remain.
// 2. To take, renew or release the lock, a kdr creates the next object. The server lets only one kdr succeed.
// 3. A kdr may take the lock if the newest object is released or expired, or if its owner's process has ended.
// 4. Old objects are deleted if that is permitted, so a kdr that is late may succeed in creating an old number again.
//    Therefore it lists the series after its write, unless its own lease was still running.
import { hasCode, KdrError, onCode } from '../../errors.ts'
import type { StoredObject, StoreLease } from '../../ports/backup-store.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import {
  type Bucket,
  noConditionalWritesError,
  removeAtOnce,
  StoreOutageError,
  UNREACHABLE_STORE_HINT,
} from './bucket.ts'
import { downloadRange } from './download.ts'
import {
  createLeaseOwner,
  isLeaseFree,
  type LeaseOwner,
  LOCK_EXPIRY_MS,
  leaseTakenError,
  parseLeaseOwner,
  startStopwatch,
} from './lease-owner.ts'
import { lockLostError, RENEWALS_PER_LEASE, toLockName } from './objects.ts'

/** The first object of a lock gets the number one below this. */
const START_NUMBER = 1e12
const STORE_LEASE_REQUEST_TIMEOUT_MS: Millis = seconds(30)
/** A holder lists its series this often, to delete old objects and to notice an emptied bucket. */
const LIST_INTERVAL_MS: Millis = minutes(1)
const MAX_LISTED_OBJECTS = 100
const MIN_OBJECTS_TO_DELETE = 8
const MAX_WRITE_ATTEMPTS = 5

type LeaseObject = StoredObject & { readonly number: number }

/** Stands in for the stopwatch of something that has not happened yet. */
const UNSTARTED_STOPWATCH = () => Number.POSITIVE_INFINITY

const renewalTimeoutError = ({ location: { where, server } }: Bucket): KdrError =>
  new StoreOutageError(`cannot renew the lock in ${where}: ${server} did not answer`, {
    code: 'store-unreachable',
    hint: UNREACHABLE_STORE_HINT,
  })

/** One owner's hold on one lock, from its acquisition through its renewals to its release. */
class BucketLease {
  readonly #bucket: Bucket
  readonly #folder: string
  /** How long the lease lasts without a renewal. */
  readonly #length: Millis
  #owner: LeaseOwner
  /** The number of the newest object that this kdr knows. */
  #number = START_NUMBER
  /** Returns the time since kdr sent the last write that took or renewed the lease. */
  #sinceConfirmed: () => Millis = UNSTARTED_STOPWATCH
  #sinceListed: () => Millis = UNSTARTED_STOPWATCH
  /** The error that has shown that another kdr has the lock. */
  #lost: KdrError | null = null
  #renewing: Promise<void> | null = null
  #deleting: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(bucket: Bucket, key: string, owner: LeaseOwner) {
    this.#bucket = bucket
    this.#folder = `.kdr-leases/${toLockName(key)}/`
    this.#length = owner.lease ?? LOCK_EXPIRY_MS
    this.#owner = owner
  }

  /**
   * Returns whether the lease is sure to be still running. Its last quarter does not count, as a margin.
   * A lease of 2 min is certain for 90 s after each renewal.
   */
  #isCertain(): boolean {
    return this.#sinceConfirmed() < this.#length * (1 - 1 / RENEWALS_PER_LEASE)
  }

  /** Lists the lock's objects, newest first. */
  async #list(signal: AbortSignal): Promise<readonly LeaseObject[]> {
    const series: LeaseObject[] = []
    for await (const object of this.#bucket.list(this.#folder, signal, { pageSize: MAX_LISTED_OBJECTS })) {
      const digits = object.name.slice(this.#folder.length)
      if (/^\d{12}$/.test(digits) && series.push({ ...object, number: Number(digits) }) === MAX_LISTED_OBJECTS) break
    }
    this.#sinceListed = startStopwatch()
    return series
  }

  /** Returns the owner that an object names, or null if the object is missing, empty or unreadable. */
  async #readOwner(object: LeaseObject | undefined, signal: AbortSignal): Promise<LeaseOwner | null> {
    if (object === undefined || object.bytes === 0) return null
    const reading = downloadRange(this.#bucket, object, 0, Buffer.alloc(object.bytes), signal)
    return reading.then((text) => parseLeaseOwner(String(text)), onCode(null, 'no-such-object'))
  }

  /** Creates the object with this number. Returns false if it already exists. */
  #create(number: number, signal: AbortSignal): Promise<boolean> {
    return this.#bucket
      .create(`${this.#folder}${number}`, Buffer.from(JSON.stringify(this.#owner)), null, signal)
      .then(() => true, onCode(false, 'object-exists'))
  }

  #deleteIfPermitted(objects: readonly LeaseObject[]): Promise<void> {
    const names = objects.map(({ name }) => name)
    return removeAtOnce(this.#bucket, names, systemClock.deadline(STORE_LEASE_REQUEST_TIMEOUT_MS)).catch(() => {})
  }

  /** Throws `store-locked` unless the object that this kdr has just created is the one that counts. */
  async #requireNewest(signal: AbortSignal): Promise<void> {
    const [newest, previous, ...old] = await this.#list(signal)
    const { where } = this.#bucket.location
    if (newest?.number !== this.#number) throw leaseTakenError(where, await this.#readOwner(newest, signal))
    if (previous !== undefined && previous.number !== newest.number + 1) {
      // The gap in the numbers shows that the bucket was emptied, and that another kdr has begun a new series.
      await this.#deleteIfPermitted([newest])
      throw leaseTakenError(where, await this.#readOwner(previous, signal))
    }
    if (old.length >= MIN_OBJECTS_TO_DELETE) this.#deleting = this.#deleteIfPermitted(old)
  }

  /** Creates the next object. Throws `store-locked` if another kdr was faster. */
  async #writeNext(signal: AbortSignal): Promise<void> {
    const { where } = this.#bucket.location
    for (let attempt = 1; !(await this.#create(this.#number - 1, signal)); attempt += 1) {
      // The existing object may be this kdr's own, from a write whose response was lost, perhaps long ago.
      const [newest] = await this.#list(signal)
      const owner = await this.#readOwner(newest, signal)
      if (newest === undefined || owner?.id !== this.#owner.id) throw leaseTakenError(where, owner)
      if (attempt === MAX_WRITE_ATTEMPTS)
        throw new KdrError(`${where} keeps refusing the next object of its lock`, { code: 'store-failed' })
      this.#number = newest.number
    }

    this.#number -= 1
    // Step 4 of the header: without a running lease, the number may be an old one whose object was deleted.
    if (!this.#isCertain() || this.#sinceListed() >= LIST_INTERVAL_MS) await this.#requireNewest(signal)
  }

  /** Returns the number of the newest object if the lock is free, and throws `store-locked` otherwise. */
  async findFreeNumber(signal: AbortSignal): Promise<number> {
    const [newest] = await this.#list(signal)
    const age = this.#bucket.now() - (newest?.modified ?? 0)
    const owner = await this.#readOwner(newest, signal)
    // The newest object may be this owner's own, if an outage interrupted an earlier attempt after its write.
    if (newest !== undefined && owner?.id !== this.#owner.id && !isLeaseFree(owner, age))
      throw leaseTakenError(this.#bucket.location.where, owner)
    return newest?.number ?? START_NUMBER
  }

  /**
   * Takes the lock by creating the object after `freeNumber`, and starts its renewals. With `testsServer`, it creates
   * that object twice, to check that the server refuses the second. A server that ignores "create if absent" would give
   * the lock to every kdr, and would overwrite backups.
   */
  async acquire(freeNumber: number, testsServer: boolean, signal: AbortSignal): Promise<this> {
    // The lease counts from before the write, because the server may store the object long before it answers.
    const sinceSent = startStopwatch()
    this.#number = freeNumber
    await this.#writeNext(signal)
    this.#sinceConfirmed = sinceSent
    try {
      if (testsServer && (await this.#create(this.#number, signal)))
        throw noConditionalWritesError(this.#bucket.location)
    } catch (error) {
      await this.release()
      throw error
    }
    // A failed renewal is ignored here, because the timer tries again. `check` notices if renewals have failed for too
    // long.
    this.#timer = setInterval(() => this.#renew().catch(() => {}), this.#length / RENEWALS_PER_LEASE).unref()
    return this
  }

  async #writeRenewal(): Promise<void> {
    const [sinceSent, signal] = [startStopwatch(), systemClock.deadline(STORE_LEASE_REQUEST_TIMEOUT_MS)]
    try {
      await this.#writeNext(signal)
      this.#sinceConfirmed = sinceSent
    } catch (error) {
      if (!(error instanceof KdrError && hasCode(error, 'store-locked')))
        throw signal.aborted ? renewalTimeoutError(this.#bucket) : error
      this.#lost = error
      clearInterval(this.#timer)
    }
  }

  /** Renews the lease, or joins the renewal in progress, so that renewals do not pile up in a long outage. */
  #renew(): Promise<void> {
    this.#renewing ??= this.#writeRenewal().finally(() => {
      this.#renewing = null
    })
    return this.#renewing
  }

  /** Throws `store-locked` if another kdr has the lock, or could have it. */
  async check(): Promise<void> {
    // Try up to twice, because a renewal that began during an outage may already be too old when it succeeds.
    for (let turn = 0; turn < 2 && this.#lost === null && !this.#isCertain(); turn += 1) await this.#renew()
    if (this.#lost !== null) throw lockLostError(this.#lost.message)
    if (!this.#isCertain()) throw lockLostError(`kdr cannot renew it on ${this.#bucket.location.where} in time`)
  }

  /**
   * Releases the lock, and returns the number of the object that says so. Returns undefined if that object could not be
   * written; the lock then expires by itself.
   */
  async release(): Promise<number | undefined> {
    clearInterval(this.#timer)
    await this.#renewing?.catch(() => {})
    if (this.#lost !== null) return undefined
    const signal = systemClock.deadline(STORE_LEASE_REQUEST_TIMEOUT_MS)
    this.#owner = { ...this.#owner, state: 'released' }
    return this.#writeNext(signal).then(
      async () => {
        await this.#deleting
        return this.#number
      },
      () => undefined,
    )
  }
}

/**
 * Returns the functions that take and check the locks of one store. Once one of its locks is lost, kdr must not write
 * or remove anything.
 */
export const createBucketLeases = (bucket: Bucket) => {
  const acquired = new Set<BucketLease>()
  /**
   * For each lock, the number at which this kdr has released it. That is usually still the newest, so kdr tries the
   * next number without listing first.
   */
  const freeNumbers = new Map<string, number | undefined>()
  let isServerTested = false
  const acquire = async (key: string, owner: LeaseOwner, signal: AbortSignal): Promise<BucketLease> => {
    const releasedNumber = freeNumbers.get(key)
    freeNumbers.delete(key)
    const lease = new BucketLease(bucket, key, owner)
    if (releasedNumber === undefined) return lease.acquire(await lease.findFreeNumber(signal), !isServerTested, signal)
    // If this shortcut fails, start again with a listing. Do so for a full store too, which must not hide that another
    // kdr has the lock.
    const taken = await lease.acquire(releasedNumber, false, signal).catch(onCode(null, 'store-locked', 'store-full'))
    return taken ?? acquire(key, owner, signal)
  }
  return {
    /** Whether kdr has seen the server refuse a second object of one name. */
    isServerTested: () => isServerTested,
    check: async (): Promise<void> => {
      for (const lease of acquired) await lease.check()
    },
    isTaken: (key: string, signal: AbortSignal): Promise<boolean> =>
      new BucketLease(bucket, key, createLeaseOwner('', undefined))
        .findFreeNumber(signal)
        .then(() => false, onCode(true, 'store-locked')),
    /** Takes a lock. Throws `store-locked` (exit 8), or `store-unfit` if the server has no conditional writes. */
    take: async (key: string, owner: LeaseOwner, signal: AbortSignal): Promise<StoreLease> => {
      const lease = await acquire(key, owner, signal)
      isServerTested = true
      acquired.add(lease)
      return {
        check: () => lease.check(),
        release: async () => {
          if (acquired.delete(lease)) freeNumbers.set(key, await lease.release())
        },
      }
    },
  }
}
