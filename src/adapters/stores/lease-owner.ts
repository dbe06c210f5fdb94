// Describes the owner of a lock in a bucket, and decides when another kdr may take the lock. Such a lock is a lease: it
// expires unless its owner renews it in time.
import { randomBytes } from 'node:crypto'
import * as v from 'valibot'
import type { KdrError } from '../../errors.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import { parseLockOwner } from '../system/lock-file.ts'
import { openSystemProcesses } from '../system/process-mark.ts'
import { storeLockedError } from './objects.ts'

/** How long a lock lasts without a renewal, unless its owner has chosen another duration in `lease`. */
export const LOCK_EXPIRY_MS: Millis = minutes(2)

/** Servers round an object's modification time down to a whole second, so it can look this much older than it is. */
const MODIFIED_TIME_PRECISION_MS: Millis = seconds(1)

const ownerSchema = v.object({
  id: v.string(),
  /** Names the holder in messages, such as `kdr protect`. */
  holder: v.string(),
  user: v.string(),
  host: v.string(),
  pid: v.number(),
  since: v.number(),
  lease: v.optional(v.number()),
  /** Identifies the owner's process, so that a kdr on the same machine can see whether it has ended. */
  process: v.optional(
    v.object({ machine: v.string(), namespace: v.string(), boot: v.string(), processStart: v.string() }),
  ),
  /** Whether the owner still has the lock. */
  state: v.picklist(['held', 'released']),
})
export type LeaseOwner = v.InferOutput<typeof ownerSchema>

export const createLeaseOwner = (holder: string, lease: Millis | undefined): LeaseOwner => {
  const { user, host, pid, ...process } = openSystemProcesses().own
  const id = randomBytes(8).toString('hex')
  return { id, holder, user, host, pid, since: Date.now(), lease, process, state: 'held' }
}

/** Parses the owner of a lock, or returns null if the text is unreadable. An unreadable lock still counts as a lock. */
export const parseLeaseOwner = (text: string): LeaseOwner | null => parseLockOwner(ownerSchema, text)

/**
 * Returns whether a lock may be taken: it was released, has expired, or its process has ended. `age` is the time since
 * its last renewal, by the server's clock.
 */
export const isLeaseFree = (owner: LeaseOwner | null, age: Millis): boolean =>
  owner?.state === 'released' ||
  age - MODIFIED_TIME_PRECISION_MS > (owner?.lease ?? LOCK_EXPIRY_MS) ||
  (owner?.process !== undefined && openSystemProcesses().isGone({ ...owner, ...owner.process }))

export const leaseTakenError = (where: string, owner: LeaseOwner | null): KdrError =>
  storeLockedError(
    where,
    owner,
    `wait for it; if it no longer runs, it loses the lock after ${formatDuration(owner?.lease ?? LOCK_EXPIRY_MS)}`,
  )

/**
 * Returns a function that gives the time since this call. It takes the larger result of two clocks, because the
 * monotonic clock stops while the machine sleeps, and the wall clock may be set back.
 */
export const startStopwatch = (): (() => Millis) => {
  const [monotonic, wall] = [performance.now(), Date.now()]
  return () => Math.max(performance.now() - monotonic, Date.now() - wall)
}
