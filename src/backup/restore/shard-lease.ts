// The write lease of a sharded restore. The lease ensures that two workers never write one partition at the same time.
// The workers coordinate through small marker files in the backup store (shard-markers.ts). The header of
// src/steps/restore/shards/coordinator.ts describes the whole protocol.
//
// A worker renews its lease by reading the marker files every few seconds, and stops writing when the lease has
// expired. So another worker can take over from one that seems dead: a process that was only suspended finds out before
// it sends anything.
//
// To take a shard or to stop a whole load, kdr first writes a marker, then waits until all earlier writers have
// stopped.
import { unique } from '../../collections.ts'
import { hasCode, KdrError, onKdrError } from '../../errors.ts'
import type { Clock } from '../../ports/clock.ts'
import { firstTimeOnly, poll } from '../../ports/retry.ts'
import type { ProcessIdentity } from '../../ports/workers.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import {
  type LoadMarkerStore,
  markLoadEnded,
  markLoadPaused,
  readClaimOwner,
  readShardedLoad,
  releaseShardClaim,
  removeLoadMarkers,
  type ShardedLoad,
  tryClaimShard,
} from './shard-markers.ts'

export const LEASE_POLL_INTERVAL_MS: Millis = seconds(5)
const SHARD_LEASE_DURATION_MS: Millis = seconds(20)

export interface ShardedLoadPorts {
  readonly markers: LoadMarkerStore
  readonly clock: Clock
  /**
   * Returns the id of the cluster that answers now. kdr checks it so that a new cluster at the old addresses does not
   * get the records.
   */
  readonly cluster: (signal: AbortSignal) => Promise<string | null>
}

type WaitReporter = (message: string) => void

const LOAD_ENDED_CODE = 'load-over'
const SHARD_TAKEN_CODE = 'shard-taken'

/** Returns whether the error says that no kdr may write for this load any longer. */
export const isLoadEndedError = (error: unknown): boolean => hasCode(error, LOAD_ENDED_CODE)
/** Returns whether the error says that another kdr has taken the shard. */
export const isShardTakenError = (error: unknown): boolean => hasCode(error, SHARD_TAKEN_CODE)

/** A worker's permission to write for one load. It renews itself in the background until it is closed. */
export class LoadWriteLease {
  readonly id: string
  readonly #ports: ShardedLoadPorts
  readonly #cluster: string
  readonly #closed = new AbortController()
  #load: ShardedLoad
  /**
   * When the last successful renewal began. Both clocks are those of this machine: the clocks of two machines are never
   * compared.
   */
  #renewedAt: { readonly now: number; readonly monotonic: number }
  #ended = false

  constructor(load: ShardedLoad, cluster: string, ports: ShardedLoadPorts) {
    this.id = load.id
    this.#load = load
    this.#cluster = cluster
    this.#ports = ports
    this.#renewedAt = this.#times()
    void this.#watch()
  }

  /** The markers as kdr last read them. */
  get load(): ShardedLoad {
    return this.#load
  }

  close(): void {
    this.#closed.abort()
  }

  /** Returns whether the lease is still valid, and the load is not paused. Throws `load-over` if the load has ended. */
  mayWrite(): boolean {
    if (this.#ended)
      throw new KdrError('the restore that this kdr loads records for has been stopped', {
        code: LOAD_ENDED_CODE,
        exit: 'stopped',
      })
    if (this.#load.pause?.isOn) return false
    const { now, monotonic } = this.#times()
    // Check both clocks, because the monotonic one stands still while the machine is suspended.
    return Math.max(now - this.#renewedAt.now, monotonic - this.#renewedAt.monotonic) < SHARD_LEASE_DURATION_MS
  }

  /** Checks like `mayWrite`, for a shard that kdr has claimed with this number. It may also throw `shard-taken`. */
  mayWriteShard(shard: number, claimed: number): boolean {
    if ((this.#load.claims.get(shard)?.last ?? 0) > claimed)
      throw new KdrError(`another kdr has taken shard ${shard}`, {
        code: SHARD_TAKEN_CODE,
        exit: 'locked',
        hint: 'it continues where this one stopped',
      })
    return this.mayWrite()
  }

  #times() {
    const { clock } = this.#ports
    return { now: clock.now(), monotonic: clock.monotonic() }
  }

  /**
   * Renews the lease. Returns false if kdr could not read the markers or the cluster id. The previous renewal then
   * counts until it expires.
   */
  async tryRenew(signal: AbortSignal): Promise<boolean> {
    const startedAt = this.#times()
    const { markers, cluster } = this.#ports
    const read = await Promise.all([readShardedLoad(markers, this.id, signal), cluster(signal)]).catch(
      onKdrError(signal, () => null),
    )
    if (read === null) return false

    const [load, clusterId] = read
    if (load === null || load.over || (clusterId !== null && clusterId !== this.#cluster)) this.#ended = true
    // Keep the newer state if a renewal that began later has already finished.
    if (load === null || startedAt.monotonic < this.#renewedAt.monotonic) return true

    this.#load = load
    if (clusterId === null) return false

    this.#renewedAt = startedAt
    return true
  }

  /** Returns once kdr has read the markers and the cluster id. */
  async waitForRenewal(report: WaitReporter, signal: AbortSignal): Promise<void> {
    const onWait = firstTimeOnly(() => report('waiting until the store and the brokers answer'))
    await poll(this.#ports.clock, () => this.tryRenew(signal), {
      until: (renewed) => renewed,
      every: LEASE_POLL_INTERVAL_MS,
      signal,
      onWait,
    })
  }

  async #watch(): Promise<void> {
    const { signal } = this.#closed
    try {
      for (;;) {
        await this.#ports.clock.sleep(LEASE_POLL_INTERVAL_MS, signal)
        await this.tryRenew(signal)
      }
    } catch {
      // The lease was closed, or kdr is exiting. Without renewals, the lease expires by itself.
    }
  }
}

/**
 * After this time, a worker that has lost its shard has stopped writing: a lease lasts 20 s, load.ts aborts requests
 * that are still in flight 32 s later, and a network file system may show a new file 60 s late.
 */
const TAKEOVER_TIMEOUT_MS: Millis = minutes(2)

/** The operations of a worker on the shard that it has acquired. */
export interface ClaimedRestoreShard {
  /** Returns false while the lease has expired or the load is paused. Throws `shard-taken` and `load-over`. */
  mayWrite(): boolean
  /** Reports that this worker has stopped writing. Never throws: without the marker, the next worker waits 2 min. */
  release(): Promise<void>
  /**
   * Ends the whole load for all workers, and never throws. Returns false if kdr cannot read the markers, or if another
   * kdr has taken this shard and now coordinates the load. That can happen while this process is suspended.
   */
  end(): Promise<boolean>
  /** Pauses the load for all workers, or lets it continue. Returns false in the same cases as `end`. */
  setPaused(isOn: boolean): Promise<boolean>
}

interface ShardWriterClaim {
  readonly id: string
  readonly shard: number
  readonly number: number
}

const listOpenClaims = (load: ShardedLoad | null): readonly ShardWriterClaim[] =>
  load === null
    ? []
    : [...load.claims].flatMap(([shard, { open }]) => open.map((number) => ({ id: load.id, shard, number })))

/**
 * Returns the writers that may still be running. Outside Kubernetes, kdr can prove a process gone only if it ran on
 * this machine since its last boot. It compares the boot id, because clones of a machine may share their name and
 * machine id.
 */
const filterLiveWriters = async (
  markers: LoadMarkerStore,
  writers: readonly ShardWriterClaim[],
  signal: AbortSignal,
) => {
  const { own, isGone, replaces } = markers.processes
  const hasEnded = (by: ProcessIdentity): boolean =>
    replaces?.(by) === true || (own.boot !== '' && by.boot === own.boot && isGone(by))
  const holders = await Promise.all(
    writers.map(async (each) => ({
      each,
      by: await readClaimOwner(markers, each.id, each.shard, each.number, signal),
    })),
  )
  return holders.flatMap(({ each, by }) => (by !== null && hasEnded(by) ? [] : [each]))
}

/** Returns the writers that have not released their claims, by the current markers. */
const filterUnreleased = async (
  markers: LoadMarkerStore,
  writers: readonly ShardWriterClaim[],
  signal: AbortSignal,
) => {
  const loads = await Promise.all(unique(writers.map(({ id }) => id)).map((id) => readShardedLoad(markers, id, signal)))
  const open = new Set(loads.flatMap(listOpenClaims).map((writer) => JSON.stringify(writer)))
  return writers.filter((writer) => open.has(JSON.stringify(writer)))
}

/** Waits until these workers, which have lost their shards, have stopped writing, or until the takeover timeout. */
const waitForWritersToStop = async (
  { markers, clock }: ShardedLoadPorts,
  writers: readonly ShardWriterClaim[],
  report: WaitReporter,
  signal: AbortSignal,
) => {
  const live = await filterLiveWriters(markers, writers, signal)
  if (live.length > 0) {
    const shards = unique(live.map(({ shard }) => shard)).sort((a, b) => a - b)
    report(`another kdr had shard ${shards.join(', ')}: if it still runs, it stops within 2 min; waiting for that`)
    const schedule = { every: LEASE_POLL_INTERVAL_MS, timeout: TAKEOVER_TIMEOUT_MS, signal }
    await poll(clock, () => filterUnreleased(markers, live, signal), {
      ...schedule,
      until: (left) => left.length === 0,
    })
  }
  // Release the claims of these writers, so that the next kdr need not wait for them again. If that fails for lack of
  // write access, it does no harm, because this kdr has already waited.
  for (const { id, shard, number } of await filterUnreleased(markers, writers, signal))
    await releaseShardClaim(markers, id, shard, number, signal).catch(onKdrError(signal, () => {}))
}

/** Ends these loads, and returns when no kdr writes for them any longer. */
export const stopShardedLoads = async (
  ports: ShardedLoadPorts,
  loads: readonly ShardedLoad[],
  report: WaitReporter,
  signal: AbortSignal,
): Promise<void> => {
  const { markers } = ports
  for (const { id, over } of loads) if (!over) await markLoadEnded(markers, id, signal)
  // Read the claims only after the end marker is written. A worker that claims a shard later renews its lease before it
  // writes, and then sees that the load has ended.
  const ended = await Promise.all(loads.map(({ id }) => readShardedLoad(markers, id, signal)))
  await waitForWritersToStop(ports, ended.flatMap(listOpenClaims), report, signal)
  for (const load of loads) await removeLoadMarkers(markers, load, signal)
}

/**
 * Takes a shard, even from a worker that owns it, and returns once that worker has stopped. Throws `load-over`. With
 * `isCoordinator`, a failure ends the whole load, because the other workers follow this shard.
 */
export const acquireRestoreShard = async (
  lease: LoadWriteLease,
  ports: ShardedLoadPorts,
  shard: number,
  report: WaitReporter,
  signal: AbortSignal,
  isCoordinator = false,
): Promise<ClaimedRestoreShard> => {
  const { markers, clock } = ports
  /** Returns the next free claim number of the shard, and the earlier claims whose workers may still be writing. */
  const findNextClaim = async () => {
    await lease.waitForRenewal(report, signal)
    // This call only serves to throw if the load has ended.
    lease.mayWrite()
    const { last, open } = lease.load.claims.get(shard) ?? { last: 0, open: [] }
    return { number: last + 1, before: open.map((number) => ({ id: lease.id, shard, number })) }
  }

  let candidate = await findNextClaim()
  while (!(await tryClaimShard(markers, lease.id, shard, candidate.number, signal))) candidate = await findNextClaim()
  const { number, before: earlierWriters } = candidate

  /**
   * Applies a change to the markers of the load, with a deadline of its own so that it also works after Ctrl-C. Returns
   * false if the load's plan is gone or the change fails.
   */
  const update = (change: (load: ShardedLoad, deadline: AbortSignal) => Promise<boolean>): Promise<boolean> => {
    const deadline = clock.deadline(seconds(30))
    const updating = readShardedLoad(markers, lease.id, deadline).then(
      (load) => load !== null && change(load, deadline),
    )
    return updating.catch(() => false)
  }

  const release = async () =>
    void (await update((_, deadline) => releaseShardClaim(markers, lease.id, shard, number, deadline)))

  const updateAsOwner = (change: (load: ShardedLoad, deadline: AbortSignal) => Promise<unknown>) =>
    update(async (load, deadline) => {
      if ((load.claims.get(shard)?.last ?? 0) > number) return false
      if (!load.over) await change(load, deadline)
      return true
    })
  const end = () => updateAsOwner((_, deadline) => markLoadEnded(markers, lease.id, deadline))
  const setPaused = (isOn: boolean) => updateAsOwner((load, deadline) => markLoadPaused(markers, load, isOn, deadline))

  try {
    await waitForWritersToStop(ports, earlierWriters, report, signal)
    await lease.waitForRenewal(report, signal)
    // This throws if the load has ended during the wait, or another kdr has claimed the shard.
    lease.mayWriteShard(shard, number)
  } catch (error) {
    if (isCoordinator) await end()
    await release()
    throw error
  }
  return { mayWrite: () => lease.mayWriteShard(shard, number), release, end, setPaused }
}
