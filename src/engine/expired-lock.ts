// Holds a run's changes back while its lock is expired. A colleague may have taken the lock meanwhile, which only the
// next renewal shows.

import { isPlainObject } from '../collections.ts'
import { KdrError } from '../errors.ts'
import { raceAbort } from '../ports/async.ts'
import { poll } from '../ports/retry.ts'
import type { WritePorts } from '../ports/world.ts'
import { formatDuration, seconds } from '../units.ts'
import { STALL_TIMEOUT_MS } from './ask-again.ts'
import type { RunContext } from './context.ts'
import { RunHalt } from './outcome.ts'
import type { StallTimeout } from './timeouts.ts'

/** Thrown in place of a change that the guards had allowed before the lock expired. They must run again. */
export class RenewedLateError extends KdrError {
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

  const limit = formatDuration(STALL_TIMEOUT_MS)
  journal.note(
    `kdr cannot renew its lock on ${context.cluster}. It changes nothing until it can, and waits up to ${limit}`,
  )
  const schedule = { every: seconds(1), timeout: STALL_TIMEOUT_MS, signal: deps.interrupt.signal }
  if (await poll(deps.ports.clock, isExpired, { ...schedule, until: (expired) => !expired })) {
    const ending = context.changed ? 'stopped' : 'unknown'
    throw new RunHalt(`kdr could not renew its lock on ${context.cluster} for ${limit}`, ending, ending)
  }
  journal.note('kdr has renewed its lock, and no other run has taken it meanwhile')
  return true
}

/**
 * Returns the write ports for one action. While the lock is expired, their requests wait, and that time does not count
 * against `timeout`. Afterwards a load goes on, but a change of the platform is refused with `RenewedLateError`.
 */
export const pauseWhileLockExpired = (context: RunContext, timeout: StallTimeout): WritePorts => {
  const { lock, deps } = context
  if (lock.isExpired === undefined) return deps.write
  // All requests wait for one promise, so that record batches keep their order.
  let renewal: Promise<unknown> | null = null

  const send = async (request: () => unknown, signal: AbortSignal, isPlatform: boolean) => {
    lock.check()
    if (lock.isExpired?.())
      renewal ??= timeout.exclude(waitForLockRenewal(context)).then(() => {
        renewal = null
      })
    if (renewal === null) return request()
    await raceAbort(renewal, signal)
    if (isPlatform) throw new RenewedLateError()
    return request()
  }

  const wrap = <Port extends object>(port: Port, isPlatform: boolean): Port =>
    new Proxy(port, {
      get: (_, key) => {
        const member: unknown = Reflect.get(port, key)
        if (isPlainObject(member)) return wrap(member, isPlatform || key === 'platform')
        if (typeof member !== 'function') return member
        return (...args: unknown[]) => {
          // Every request takes a signal. The other functions of a port only compute.
          const signal = args.find((each) => each instanceof AbortSignal)
          const request = () => member.apply(port, args)
          return signal === undefined ? request() : send(request, signal, isPlatform)
        }
      },
    })
  return wrap(deps.write, false)
}
