// A lock that needs renewals, as the Lease on Kubernetes does.
import type { RunDeps } from '../../src/engine/interaction.ts'
import { KdrError } from '../../src/errors.ts'
import type { Millis } from '../../src/units.ts'

/** Lets the run's lock be expired for `duration` after the first call of `expire`. */
export const withExpiringLock = <T>(deps: RunDeps<T>, duration: Millis, isTakenOver = false) => {
  const { clock } = deps.ports
  let renewsAt: number | null = null
  const isExpired = () => renewsAt !== null && clock.now() < renewsAt
  const check = () => {
    if (isTakenOver && renewsAt !== null && !isExpired()) throw new KdrError('ann took it over', { code: 'lock-lost' })
  }
  const lock: RunDeps<T>['lock'] = {
    ...deps.lock,
    acquire: async (...args) => ({ ...(await deps.lock.acquire(...args)), isExpired, check }),
  }
  return {
    deps: { ...deps, lock },
    isExpired,
    expire: () => {
      renewsAt ??= clock.now() + duration
    },
  }
}
