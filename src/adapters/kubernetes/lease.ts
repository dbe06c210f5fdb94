// Implements the lock that allows only one kdr run on a cluster at a time, as a Lease in the cluster's namespace. It
// works across machines.
//
// An expired Lease does not count as free, because its holder may still be working behind a broken network. Another
// process gets the lock only when the user resumes that run, or passes --take-over.
import { createHash } from 'node:crypto'
import { type V1Lease, V1MicroTime } from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { TargetIdentity } from '../../model/node.ts'
import { retry } from '../../ports/retry.ts'
import type { AcquiredLock, LockHolder, RunLock } from '../../ports/run-store.ts'
import { formatDuration, isInstant, type Millis, seconds } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { targetLockedError } from '../system/file-lock.ts'
import { KDR_FIELD_MANAGER, type KubeAction, type KubeClient, kubeUnreachableError, openKubeClient } from './client.ts'
import { nullIfNotFound } from './objects.ts'

/** How long a Lease stays valid without a renewal. The holder tries to renew it three times within this period. */
export const LEASE_DURATION_MS: Millis = seconds(30)

const ANNOTATION_PREFIX = 'kdr.dev'

/**
 * Returns the Lease's name. It is derived only from the namespace's UID, the last part of the identity, because two
 * kubeconfigs may name the same cluster by different contexts and addresses, and must still share the lock.
 */
export const buildLeaseName = ({ identity }: TargetIdentity): string =>
  `kdr-${createHash('sha256')
    .update(identity.split('|').at(-1) ?? identity)
    .digest('hex')
    .slice(0, 16)}`

/**
 * The annotation on a namespace that a run has created. Its value is used instead of the namespace's UID, so that the
 * run keeps the identity and the lock with which it began.
 */
export const IDENTITY_ANNOTATION = `${ANNOTATION_PREFIX}/identity`
const LOST_NAMESPACE_PREFIX = 'lost-'

/** Returns the id that stands in for the UID of a namespace that does not exist, and that the run will create. */
export const toLostNamespaceId = ({ server, namespace }: KubeClient): string =>
  `${LOST_NAMESPACE_PREFIX}${createHash('sha256').update(`${server} ${namespace}`).digest('hex').slice(0, 16)}`

/** Returns the run that holds the lock, or null if none does. */
export const getLeaseHolder = (lease: V1Lease): LockHolder | null => {
  const run = lease.spec?.holderIdentity
  if (!run) return null
  const annotation = (key: string): string => lease.metadata?.annotations?.[`${ANNOTATION_PREFIX}/${key}`] ?? ''

  return {
    run,
    user: annotation('user') || 'unknown',
    host: annotation('host') || 'unknown',
    pid: Number(annotation('pid')) || 0,
    processStart: annotation('process-start'),
    since:
      [Number(annotation('since')), new Date(lease.spec?.acquireTime ?? 0).getTime()].find(
        (time) => time > 0 && isInstant(time),
      ) ?? 0,
    fence: getFencingToken(lease),
  }
}

/** Returns the lock's fencing token. A `LockHolder` calls it `fence`. */
const getFencingToken = (lease: V1Lease): number => lease.spec?.leaseTransitions ?? 0

/**
 * Builds the Lease that gives the lock to `holder`, based on the existing Lease `before` if there is one. The holder's
 * details go into annotations. The lock's fencing token, which rises with each holder, goes into leaseTransitions.
 */
export const buildAcquiredLease = (
  holder: LockHolder,
  name: string,
  namespace: string,
  before: V1Lease | null,
): V1Lease => {
  const fields = {
    user: holder.user,
    host: holder.host,
    pid: holder.pid,
    'process-start': holder.processStart,
    since: holder.since,
  }

  const annotations = Object.fromEntries(
    Object.entries(fields).map(([key, value]) => [`${ANNOTATION_PREFIX}/${key}`, String(value)]),
  )
  const metadata = {
    ...before?.metadata,
    name,
    namespace,
    annotations: { ...before?.metadata?.annotations, ...annotations },
  }

  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata,
    spec: {
      holderIdentity: holder.run,
      leaseDurationSeconds: LEASE_DURATION_MS / 1000,
      acquireTime: new V1MicroTime(holder.since),
      renewTime: new V1MicroTime(),
      leaseTransitions: holder.fence,
    },
  }
}

const toRenewedLease = (lease: V1Lease): V1Lease => ({
  ...lease,
  spec: { ...lease.spec, renewTime: new V1MicroTime() },
})

/** Returns the Lease without a holder. It keeps the lock's fencing token, which must never go down. */
export const toReleasedLease = (lease: V1Lease): V1Lease => ({
  ...lease,
  spec: { ...lease.spec, holderIdentity: '', renewTime: new V1MicroTime() },
})

/**
 * Returns how long ago the holder last renewed the Lease. Both times are from the API server's clock: its record of the
 * last update (whole seconds) and the Date of its answer. The clocks of two laptops may differ by more than a Lease
 * lasts.
 */
export const computeRenewalAge = (lease: V1Lease, serverTime: number): Millis => {
  const updates = (lease.metadata?.managedFields ?? []).filter(({ manager }) => manager === KDR_FIELD_MANAGER)
  const times = updates.flatMap(({ time }) => (time === undefined ? [] : [new Date(time).getTime()]))
  const renewedAt = times.length > 0 ? Math.max(...times) : new Date(lease.spec?.renewTime ?? 0).getTime()
  return Math.max(0, serverTime - renewedAt)
}

const RENEW_INTERVAL_MS: Millis = seconds(10)
const RENEW_RETRY_MS: Millis = seconds(2)
const LEASE_REQUEST_TIMEOUT_MS: Millis = seconds(5)

interface KubeLeaseReading {
  readonly lease: V1Lease
  /** Time since the last renewal, by the API server's clock. */
  readonly renewalAge: Millis
}

/** Reads and writes the Lease; a write fails with `conflict` if the Lease has changed since it was read. */
const openLeaseApi = (client: KubeClient, name: string) => {
  const { leases, namespace } = client
  const action = (verb: string): KubeAction => ({ verb, resource: 'leases.coordination.k8s.io', name })
  const timeout = () => systemClock.deadline(LEASE_REQUEST_TIMEOUT_MS)

  return {
    read: async (): Promise<KubeLeaseReading | null> => {
      const request = client.call(timeout(), action('get'), (options) =>
        leases.readNamespacedLeaseWithHttpInfo({ name, namespace }, options),
      )
      const answer = await nullIfNotFound(request)
      if (answer === null) return null
      const date = Date.parse(answer.headers['date'] ?? '')
      return { lease: answer.data, renewalAge: computeRenewalAge(answer.data, Number.isNaN(date) ? Date.now() : date) }
    },
    create: (body: V1Lease): Promise<V1Lease> =>
      client.call(timeout(), action('create'), (options) =>
        leases.createNamespacedLease({ namespace, body, fieldManager: KDR_FIELD_MANAGER }, options),
      ),
    replace: (body: V1Lease): Promise<V1Lease> =>
      client.call(timeout(), action('update'), (options) =>
        leases.replaceNamespacedLease({ name, namespace, body, fieldManager: KDR_FIELD_MANAGER }, options),
      ),
  }
}

type KubeLeaseApi = ReturnType<typeof openLeaseApi>

const leaseLostError = (run: string, cluster: string, why: string): KdrError =>
  new KdrError(`run ${run} no longer holds the lock on ${cluster}: ${why}`, {
    code: 'lock-lost',
    hint: advise`this run has stopped. Ask who works on the cluster, then run ${kdr('diagnose')}`,
  })

/** Renews one lease, and knows at any moment whether the run still holds it. */
class AcquiredKubeLease implements AcquiredLock {
  readonly holder: LockHolder
  readonly #api: KubeLeaseApi
  readonly #cluster: string
  #lease: V1Lease
  /**
   * When the Lease was last renewed, by two clocks. Neither is enough alone: the monotonic clock stops while a laptop
   * sleeps, and the wall clock may be set back.
   */
  #renewedAt: ReturnType<typeof readClocks>
  /** Why the run no longer has the lock, or null while it has. */
  #lost: string | null = null
  /** Set from a call of `confirm` until the next renewal. */
  #isUnconfirmed = false
  #timer: NodeJS.Timeout | null = null
  /** The latest renewal, which may still be under way. */
  #renewal: Promise<void> = Promise.resolve()

  constructor(
    api: KubeLeaseApi,
    cluster: string,
    holder: LockHolder,
    lease: V1Lease,
    requestedAt: ReturnType<typeof readClocks>,
  ) {
    this.#api = api
    this.#cluster = cluster
    this.holder = holder
    this.#lease = lease
    this.#renewedAt = requestedAt
    this.#schedule(RENEW_INTERVAL_MS)
  }

  #schedule(after: Millis): void {
    if (this.#lost !== null) return
    this.#timer = setTimeout(() => {
      this.#renewal = this.#renew()
    }, after).unref()
  }

  async #renew(): Promise<void> {
    // The renewal counts from before the request, so that the Lease expires here no later than for other runs.
    const requestedAt = readClocks()
    try {
      this.#lease = await this.#api.replace(toRenewedLease(this.#lease))
      this.#renewedAt = requestedAt
      this.#isUnconfirmed = false
      this.#schedule(RENEW_INTERVAL_MS)
    } catch (error) {
      if (hasCode(error, 'conflict', 'not-found')) await this.#reread().catch(() => {})
      this.#schedule(RENEW_RETRY_MS)
    }
  }

  /**
   * Reads the Lease after a conflict. The lock is lost only if another run has acquired it, even one that has ended.
   */
  async #reread(): Promise<void> {
    const reading = await this.#api.read()
    const { name = '', namespace = '' } = this.#lease.metadata ?? {}
    if (reading === null) this.#lease = await this.#api.create(buildAcquiredLease(this.holder, name, namespace, null))
    else if (this.#wasLastAcquiredHere(reading.lease))
      this.#lease = buildAcquiredLease(this.holder, name, namespace, reading.lease)
    else {
      const other = getLeaseHolder(reading.lease)
      this.#lost =
        other === null
          ? 'another run took it over, and has ended since'
          : `run ${other.run} (${other.user}@${other.host}) took it over`
    }
  }

  /** The fencing token alone does not tell, because it begins again at 1 after the Lease is deleted. */
  #wasLastAcquiredHere(lease: V1Lease): boolean {
    return (
      (lease.spec?.holderIdentity || this.holder.run) === this.holder.run &&
      getFencingToken(lease) === this.holder.fence &&
      lease.metadata?.annotations?.[`${ANNOTATION_PREFIX}/since`] === String(this.holder.since)
    )
  }

  readonly confirm = async (): Promise<void> => {
    await this.#renewal
    if (this.#lost !== null) return
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#isUnconfirmed = true
    this.#renewal = this.#renew()
    await this.#renewal
  }

  check(): void {
    if (this.#lost !== null) throw leaseLostError(this.holder.run, this.#cluster, this.#lost)
  }

  readonly isExpired = (): boolean => {
    if (this.#isUnconfirmed) return true
    const { wall, monotonic } = readClocks()
    return Math.max(wall - this.#renewedAt.wall, monotonic - this.#renewedAt.monotonic) >= LEASE_DURATION_MS
  }

  /**
   * Releases the lock. It never throws: if the Lease cannot be emptied, it expires, because it is no longer renewed.
   */
  async release(): Promise<void> {
    this.#lost ??= 'it was released'
    if (this.#timer !== null) clearTimeout(this.#timer)
    await this.#renewal
    try {
      const reading = await this.#api.read()
      if (reading !== null && this.#wasLastAcquiredHere(reading.lease))
        await this.#api.replace(toReleasedLease(reading.lease))
    } catch {
      // The Lease expires by itself.
    }
  }
}

const readClocks = () => ({ wall: Date.now(), monotonic: performance.now() })

/** How often kdr tries to write the Lease before it gives up. Conflicting writes at the same moment are rare. */
const MAX_ACQUIRE_ATTEMPTS = 3

/** The process that asks for the lock. `processStartOf` identifies the start of a process on this machine. */
interface KubeLockRequester {
  readonly user: string
  readonly host: string
  readonly pid: number
  processStartOf(pid: number): string | null
}

/**
 * Returns whether the holder ran on this machine. Two machines may share a host name, so this also compares the boot id
 * with which `processStart` begins, if the machine has one.
 */
const isOnThisMachine = (holder: LockHolder, requester: KubeLockRequester): boolean => {
  const ownProcessStart = requester.processStartOf(requester.pid) ?? ''
  const getBootId = (start: string) => (start.includes('/') ? start.slice(0, start.indexOf('/')) : '')
  return holder.host === requester.host && getBootId(holder.processStart) === getBootId(ownProcessStart)
}

/**
 * Returns whether the holder's process is alive. Only its own machine can prove that it is not. From elsewhere, an
 * expired Lease gives 'unknown'.
 */
const checkLeaseHolderAlive = (
  holder: LockHolder,
  renewalAge: Millis,
  requester: KubeLockRequester,
): boolean | 'unknown' => {
  if (isOnThisMachine(holder, requester)) return requester.processStartOf(holder.pid) === holder.processStart
  return renewalAge < LEASE_DURATION_MS ? true : 'unknown'
}

const describeHolderState = (alive: boolean | 'unknown', renewalAge: Millis): string => {
  const notRenewed = `it has not renewed its lease for ${formatDuration(renewalAge)}`
  if (alive === 'unknown') return `${notRenewed}; kdr cannot see from here whether it still runs`
  return alive ? 'it is running' : `its process is gone; ${notRenewed}`
}

const lockTakenError = (
  target: TargetIdentity,
  holder: LockHolder,
  renewalAge: Millis,
  requester: KubeLockRequester,
): KdrError => {
  const alive = checkLeaseHolderAlive(holder, renewalAge, requester)
  return targetLockedError(target, holder, alive, describeHolderState(alive, renewalAge))
}

/**
 * Returns a lock for a run whose namespace does not exist yet. It keeps trying in the background, and takes the Lease
 * as soon as the run has created the namespace.
 */
const deferLease = (holder: LockHolder, cluster: string, acquire: () => Promise<AcquiredLock>): AcquiredLock => {
  const released = new AbortController()
  let acquired: AcquiredLock | null = null
  let refusal: unknown = null
  const acquiring = retry(systemClock, acquire, {
    when: (error) => !hasCode(error, 'locked'),
    every: RENEW_RETRY_MS,
    signal: released.signal,
  }).then(
    (lock) => {
      acquired = lock
    },
    (error: unknown) => {
      refusal = error
    },
  )

  return {
    holder,
    check: () => {
      if (refusal !== null) throw leaseLostError(holder.run, cluster, errorMessage(refusal))
      acquired?.check()
    },
    confirm: async () => acquired?.confirm?.(),
    isExpired: () => acquired?.isExpired?.() === true,
    release: async () => {
      released.abort()
      await acquiring
      await acquired?.release()
    },
  }
}

/**
 * Returns whether an error means that the namespace is gone or being deleted, so that no Lease can be created in it.
 */
const isNamespaceUnusable = (error: unknown): boolean =>
  hasCode(error, 'not-found') || errorMessage(error).includes('because it is being terminated')

/**
 * Takes the lock for `run`, or throws `locked`. A Lease that has a holder is taken in two cases only: `takeOver` names
 * the holder's run, or the holder is an earlier process of this same run that is not known to be alive. With
 * `mayDefer`, a missing namespace is no error, because the run is about to create it.
 */
const acquireLease = async (
  client: KubeClient,
  target: TargetIdentity,
  run: string,
  takeOver: string | null,
  requester: KubeLockRequester,
  mayDefer = target.identity.includes(`|${LOST_NAMESPACE_PREFIX}`),
): Promise<AcquiredLock> => {
  const api = openLeaseApi(client, buildLeaseName(target))
  for (let attempt = 1; ; attempt += 1) {
    const reading = await api.read()
    const currentHolder = reading === null ? null : getLeaseHolder(reading.lease)
    const renewalAge = reading?.renewalAge ?? 0
    if (currentHolder !== null) {
      const isResume = currentHolder.run === run && checkLeaseHolderAlive(currentHolder, renewalAge, requester) !== true
      if (currentHolder.run !== takeOver && !isResume)
        throw lockTakenError(target, currentHolder, renewalAge, requester)
    }

    const { user, host, pid } = requester
    const fencingToken = (reading === null ? 0 : getFencingToken(reading.lease)) + 1
    const holder: LockHolder = {
      run,
      user,
      host,
      pid,
      processStart: requester.processStartOf(pid) ?? 'unknown',
      since: Date.now(),
      fence: fencingToken,
    }
    const body = buildAcquiredLease(holder, buildLeaseName(target), client.namespace, reading?.lease ?? null)
    const requestedAt = readClocks()

    try {
      const lease = await (reading === null ? api.create(body) : api.replace(body))
      return new AcquiredKubeLease(api, target.cluster, holder, lease, requestedAt)
    } catch (error) {
      if (mayDefer && isNamespaceUnusable(error))
        return deferLease(holder, target.cluster, () => acquireLease(client, target, run, takeOver, requester, false))
      if (!hasCode(error, 'conflict') || attempt >= MAX_ACQUIRE_ATTEMPTS) throw error
    }
  }
}

const translateLeaseTimeout = <T>(work: Promise<T>, client: KubeClient): Promise<T> =>
  work.catch((error: unknown) => {
    throw error instanceof KdrError ? error : kubeUnreachableError(client, `reach the Lease on ${client.server}`, error)
  })

/**
 * Returns the lock, which connects at its first use. Its calls throw `forbidden` if kdr may not write Leases, and
 * `kubernetes-unreachable`.
 */
export const openKubernetesLock = (
  settings: Parameters<typeof openKubeClient>[0],
  requester: KubeLockRequester,
): RunLock => {
  let opened: KubeClient | null = null

  const client = (): KubeClient => {
    opened ??= openKubeClient(settings)
    return opened
  }

  return {
    covers: `every kdr that works on namespace ${settings.namespace} of this cluster, by a Lease`,
    acquire: async (target, run, takeOver) =>
      translateLeaseTimeout(acquireLease(client(), target, run, takeOver, requester), client()),
    inspect: async (target) => {
      const reading = await translateLeaseTimeout(openLeaseApi(client(), buildLeaseName(target)).read(), client())
      const holder = reading === null ? null : getLeaseHolder(reading.lease)
      return reading === null || holder === null
        ? null
        : { holder, alive: checkLeaseHolderAlive(holder, reading.renewalAge, requester) }
    },
  }
}
