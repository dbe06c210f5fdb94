// Who holds a lock in a bucket, and when another kdr may take it.
import { randomBytes } from 'node:crypto'
import * as v from 'valibot'
import type { KdrError } from '../../errors.ts'
import { formatDuration, type Millis, minutes } from '../../units.ts'
import { parseLockOwner } from '../system/lock-file.ts'
import { openSystemProcesses } from '../system/process-mark.ts'
import { storeLockedError } from './objects.ts'

/** For a lock without a lease of its own length. */
export const LOCK_EXPIRY_MS: Millis = minutes(2)

const ownerSchema = v.object({
  id: v.string(),
  holder: v.string(),
  user: v.string(),
  host: v.string(),
  pid: v.number(),
  since: v.number(),
  lease: v.optional(v.number()),
  /** Shows on the same machine whether the process is gone. */
  process: v.optional(
    v.object({ machine: v.string(), namespace: v.string(), boot: v.string(), processStart: v.string() }),
  ),
  /** Missing in the lock of a kdr that knows no numbered leases. */
  state: v.optional(v.picklist(['held', 'released'])),
})
export type LeaseOwner = v.InferOutput<typeof ownerSchema>

export const createLeaseOwner = (holder: string, lease: Millis | undefined): LeaseOwner => {
  const { user, host, pid, ...process } = openSystemProcesses().own
  const id = randomBytes(8).toString('hex')
  return { id, holder, user, host, pid, since: Date.now(), lease, process, state: 'held' }
}

/** null: it cannot be read. It is a lock all the same. */
export const parseLeaseOwner = (text: string): LeaseOwner | null => parseLockOwner(ownerSchema, text)

/** `age`: the time since the last renewal, by the server's clock. */
export const isLeaseFree = (owner: LeaseOwner | null, age: Millis): boolean =>
  owner?.state === 'released' ||
  age > (owner?.lease ?? LOCK_EXPIRY_MS) ||
  (owner?.process !== undefined && openSystemProcesses().isGone({ ...owner, ...owner.process }))

export const leaseHeldError = (where: string, owner: LeaseOwner | null): KdrError =>
  storeLockedError(
    where,
    owner,
    `wait for it; if it no longer runs, it loses the lock after ${formatDuration(owner?.lease ?? LOCK_EXPIRY_MS)}`,
  )

/** Returns the time since this call. One clock stands still while the machine sleeps, and the other may be set back. */
export const startStopwatch = (): (() => Millis) => {
  const [monotonic, wall] = [performance.now(), Date.now()]
  return () => Math.max(performance.now() - monotonic, Date.now() - wall)
}
