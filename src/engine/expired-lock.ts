// Holds a run's changes back while its lock is expired. A colleague may have taken the lock meanwhile, which only the
// next renewal shows.

import { KdrError } from '../errors.ts'
import { raceAbort } from '../ports/async.ts'
import { interceptRequests } from '../ports/intercept.ts'
import { poll } from '../ports/retry.ts'
import { formatDuration, seconds } from '../units.ts'
import type { RunContext } from './context.ts'
import { RunHalt } from './outcome.ts'
import type { StallTimeout } from './timeouts.ts'

/** Thrown in place of a change that the guards had allowed before a long wait. They must run again. */
export class OutdatedGuardsError extends KdrError {}

export class RenewedLateError extends OutdatedGuardsError {
  constructor() {
    super('kdr has renewed its lock late, and checks the cluster again', { code: 'lock-renewed-late' })
  }
}

/** Waits while the lock is expired, and returns whether it was. Throws if it is lost, or stays expired. */
export const waitForLockRenewal = async (context: RunContext): Promise<boolean> => {
  const { lock, journal, deps } = context
  const isExpired = () => {
    lock.check()
    return lock.isExpired?.() === true
  }
  if (!isExpired()) return false

  const limit = formatDuration(context.world.stallTimeout)
  journal.note(
    `kdr cannot renew its lock on ${context.cluster}. It changes nothing until it can, and waits up to ${limit}`,
  )
  const schedule = { every: seconds(1), timeout: context.world.stallTimeout, signal: deps.interrupt.signal }
  if (await poll(deps.ports.clock, isExpired, { ...schedule, until: (expired) => !expired })) {
    const ending = context.changed ? 'stopped' : 'unknown'
    throw new RunHalt(`kdr could not renew its lock on ${context.cluster} for ${limit}`, ending, ending)
  }
  journal.note('kdr has renewed its lock, and no other run has taken it meanwhile')
  return true
}

/** The ports and requests that need fresh guards even in the middle of an action. */
const ALWAYS_GUARDED = ['platform', 'deleteTopics', 'electLeaders']

/**
 * Returns the write ports for one action. While the lock is expired, their requests wait, and that time does not count
 * against `timeout`. Afterwards a change of Kafka that has begun goes on, such as a load. Any other request is
 * refused with `RenewedLateError`. An action may catch that, so call `throwIfRefused` when it has ended.
 */
export const pauseWhileLockExpired = (context: RunContext, timeout: StallTimeout) => {
  const { lock, deps } = context
  const state = { hasBegun: false, isRefused: false }
  const throwIfRefused = () => {
    if (state.isRefused) throw new RenewedLateError()
  }
  const confirmLock = async (): Promise<void> => {
    if (await timeout.exclude(waitForLockRenewal(context))) state.isRefused = true
    throwIfRefused()
  }
  if (lock.isExpired === undefined) return { ports: deps.write, throwIfRefused, confirmLock }
  // All requests wait for one promise, so that record batches keep their order.
  let renewal: Promise<unknown> | null = null
  const { isExpired } = lock
  const findRenewal = () => {
    lock.check()
    if (isExpired())
      renewal ??= timeout.exclude(waitForLockRenewal(context)).then(() => {
        renewal = null
      })
    return renewal
  }

  const ports = interceptRequests(deps.write, async (request, signal, path) => {
    const pending = findRenewal()
    if (pending !== null) {
      await raceAbort(pending, signal)
      state.isRefused ||= !state.hasBegun || path.some((name) => ALWAYS_GUARDED.includes(name))
    }
    throwIfRefused()
    state.hasBegun = true
    return request()
  })
  const waitForRenewal = async () => void (await findRenewal())
  return { ports, throwIfRefused, confirmLock, lock: { isExpired, waitForRenewal } }
}
