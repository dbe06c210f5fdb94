// Monitors for a sharded restore (see step 8 of the protocol in coordinator.ts). The coordinator follows the progress
// of the workers by the partitions' offsets. A worker in a Kubernetes pod checks that its coordinator is still alive
// while it waits for work.
//
// A parameter `at` is the present time on the monotonic clock.
import type { PartitionRestorePlan } from '../../../backup/restore/plan.ts'
import { LEASE_POLL_INTERVAL_MS } from '../../../backup/restore/shard-lease.ts'
import type { ShardedLoad } from '../../../backup/restore/shard-markers.ts'
import { sumBy } from '../../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { advise, joinAdvice, kdr, type Message } from '../../../model/advice.ts'
import type { TargetIdentity } from '../../../model/node.ts'
import type { Survey } from '../../../model/survey.ts'
import { raceAbort, suppressUnhandledRejection } from '../../../ports/async.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { RunLock } from '../../../ports/run-store.ts'
import type { ProgressUpdate, ReadWorld } from '../../../ports/world.ts'
import { formatBytes, formatDuration, type Millis, minutes, plural, seconds } from '../../../units.ts'
import {
  countUnloadedRecords,
  findTargetExtent,
  formatTargetPartition,
  sumPlannedRecords,
  sumUnloadedRecords,
} from '../context.ts'

const STALL_WARNING_MS: Millis = minutes(1)

interface ShardProgress {
  readonly plans: readonly PartitionRestorePlan[]
  readonly total: number
  readonly remaining: number
}

const toUnloadedShard = (plans: readonly PartitionRestorePlan[]): ShardProgress => {
  const total = sumPlannedRecords(plans)
  return { plans, total, remaining: total }
}

const computePercentLoaded = ({ total, remaining }: ShardProgress): number =>
  total === 0 ? 100 : Math.floor((100 * (total - remaining)) / total)

const measureShards = (shards: readonly ShardProgress[]) => ({
  done: sumBy(shards, ({ total, remaining }) => total - remaining),
  total: sumBy(shards, ({ total }) => total),
  unit: 'records',
})

interface WorkerShardProgress extends ShardProgress {
  readonly shard: number
  /** How often a process has claimed the shard. A new claim counts as progress. */
  readonly claimCount: number
  readonly progressedAt: Millis
  /** A partition whose offsets kdr cannot read, and since when. It is null if all offsets can be read. */
  readonly unreadable: { readonly name: string; readonly since: Millis } | null
}

/** Tracks the workers of a restore with `--shard`, and finds shards that have stalled. */
export class WorkerShardMonitor {
  readonly #shardCount: number
  readonly #stallTimeout: Millis
  #workers: readonly WorkerShardProgress[]

  /** `plansByShard` has the partitions of each shard. Shard 1 is the coordinator's own, and is not tracked. */
  constructor(plansByShard: readonly (readonly PartitionRestorePlan[])[], stallTimeout: Millis, at: Millis) {
    this.#shardCount = plansByShard.length
    this.#stallTimeout = stallTimeout
    this.#workers = plansByShard.slice(1).map((plans, index) => ({
      ...toUnloadedShard(plans),
      shard: index + 2,
      claimCount: 0,
      progressedAt: at,
      unreadable: null,
    }))
  }

  update(now: Survey, { claims, pause }: ShardedLoad, at: Millis): void {
    this.#workers = this.#workers.map((worker) => {
      const claimCount = claims.get(worker.shard)?.last ?? 0
      // A shard with unreadable offsets counts neither as loaded nor as stalled.
      const unreadable = worker.plans.find((plan) => findTargetExtent(now, plan) === null)
      if (unreadable !== undefined)
        return {
          ...worker,
          claimCount,
          progressedAt: at,
          unreadable: { name: formatTargetPartition(unreadable), since: worker.unreadable?.since ?? at },
        }

      const remaining = sumUnloadedRecords(now, worker.plans)
      const isIdle = remaining >= worker.remaining && claimCount <= worker.claimCount && pause?.isOn !== true
      const progressedAt = isIdle ? worker.progressedAt : at
      return { ...worker, claimCount, remaining, unreadable: null, progressedAt }
    })
  }

  get measure() {
    return measureShards(this.#workers)
  }

  get allLoaded(): boolean {
    return this.#workers.every(({ remaining }) => remaining === 0)
  }

  #listIdle(at: Millis, minIdle: Millis): WorkerShardProgress[] {
    return this.#workers.filter(({ remaining, progressedAt }) => remaining > 0 && at - progressedAt >= minIdle)
  }

  /** Returns the shard that has been idle for longest, or null if none has reached the stall timeout. */
  findStalledShard(at: Millis): number | null {
    return this.#listIdle(at, this.#stallTimeout).sort((a, b) => a.progressedAt - b.progressedAt)[0]?.shard ?? null
  }

  #describeIdleShard({ shard, claimCount, progressedAt }: WorkerShardProgress, at: Millis): string {
    const idle = at - progressedAt
    const state = claimCount === 0 ? 'has not started' : `has loaded nothing for ${formatDuration(idle)}`
    const untilTakeover = this.#stallTimeout - idle
    const when = untilTakeover > 0 ? `in ${formatDuration(untilTakeover)}` : 'next'
    return `shard ${shard} of ${this.#shardCount} ${state}, kdr takes it over ${when}`
  }

  /** Describes the shards that are stalled or whose offsets cannot be read. Returns null if there are none. */
  describeProblems(at: Millis): Message | null {
    const unreadable = this.#workers.flatMap(({ shard, unreadable }) =>
      unreadable === null || at - unreadable.since < STALL_WARNING_MS
        ? []
        : [
            advise`kdr cannot read the offsets of ${unreadable.name}, which shard ${shard} of ${this.#shardCount} loads:
              run ${kdr('diagnose')}`,
          ],
    )
    const idle = this.#listIdle(at, Math.min(STALL_WARNING_MS, this.#stallTimeout))
    return joinAdvice([...idle.map((worker) => this.#describeIdleShard(worker, at)), ...unreadable], '; ') || null
  }

  /** Describes the unfinished shards, such as `waiting for shard 2 (40 %), shard 3 (0 %)`. */
  describeWait(at: Millis): Message {
    const unfinished = this.#workers.filter(({ remaining }) => remaining > 0)
    const text = unfinished.map((worker) => `shard ${worker.shard} (${computePercentLoaded(worker)} %)`)
    const problem = this.describeProblems(at)
    return advise`waiting for ${text.join(', ')}${problem === null ? '' : advise`: ${problem}`}`
  }
}

const MAX_LISTED_PODS = 8

/** Tracks the progress and the throughput of the pods of a restore with `--in-cluster`. */
export class LoaderPodMonitor {
  readonly #getBytes: (plan: PartitionRestorePlan) => number
  readonly #began: Millis
  /** The progress of each pod's shard. */
  #shares: readonly ShardProgress[]
  /** Stored bytes that are not loaded yet: at the first update, and now. */
  #bytes: { readonly first: number; readonly now: number } | null = null
  #elapsed: Millis = 0
  #unreadable: string | null = null

  constructor(
    shares: readonly (readonly PartitionRestorePlan[])[],
    getBytes: (plan: PartitionRestorePlan) => number,
    began: Millis,
  ) {
    this.#getBytes = getBytes
    this.#began = began
    this.#shares = shares.map(toUnloadedShard)
  }

  update(now: Survey, at: Millis): void {
    const plans = this.#shares.flatMap((share) => share.plans)
    const unreadable = plans.find((plan) => findTargetExtent(now, plan) === null)
    this.#unreadable = unreadable === undefined ? null : formatTargetPartition(unreadable)
    // A partition with unreadable offsets does not count as loaded.
    if (unreadable !== undefined) return

    this.#shares = this.#shares.map((share) => ({ ...share, remaining: sumUnloadedRecords(now, share.plans) }))
    const bytes = sumBy(plans, (plan) => {
      const unloaded = Number(countUnloadedRecords(now, plan))
      return unloaded > 0 ? (this.#getBytes(plan) * unloaded) / plan.records : 0
    })
    this.#bytes = { first: this.#bytes?.first ?? bytes, now: bytes }
    this.#elapsed = at - this.#began
  }

  #describePods(): string {
    const percentages = this.#shares.map(computePercentLoaded)
    if (percentages.length === 1) return ''
    return percentages.length <= MAX_LISTED_PODS
      ? `; pods at ${percentages.join(', ')} %`
      : `; ${plural(percentages.length, 'pod')} at ${Math.min(...percentages)} to ${Math.max(...percentages)} %`
  }

  describeProgress(): ProgressUpdate {
    const measure = measureShards(this.#shares)
    if (this.#unreadable !== null) return { detail: `waiting for the offsets of ${this.#unreadable}`, measure }
    if (measure.done === measure.total) return { detail: 'the pods compare the records with the backup', measure }
    const { first, now } = this.#bytes ?? { first: 0, now: 0 }
    return {
      detail: `${formatBytes(((first - now) * 1000) / Math.max(1, this.#elapsed))}/s${this.#describePods()}`,
      measure,
    }
  }
}

// Pods start before they have anything to load, and wait for the coordinator. Without the check below, they would wait
// for a day if it was killed.

/**
 * How long a pod waits after the coordinator's lock on the cluster has gone. A coordinator that is only slow still
 * renews that lock.
 */
const COORDINATOR_TIMEOUT_MS: Millis = minutes(10)
const LOCK_CHECK_INTERVAL_MS: Millis = minutes(1)

/** The timeout for reading the lock. The same loop polls for the load, so a silent API server must not block it. */
const LOCK_READ_TIMEOUT_MS: Millis = seconds(10)

const NO_COORDINATOR_CODE = 'run-unled'

export const isNoCoordinatorError = (error: unknown): boolean => hasCode(error, NO_COORDINATOR_CODE)

/** Whether a live process holds the lock for this run. Throws if the lock cannot be read. */
export const hasLiveCoordinator = async (
  lock: Pick<RunLock, 'inspect'>,
  target: TargetIdentity,
  run: string,
): Promise<boolean> => {
  const lockState = await lock.inspect(target)
  return lockState?.holder.run === run && lockState.alive === true
}

/**
 * Returns a function that checks whether the run still has a coordinator. The function reads the lock once a minute,
 * however often it is called, and throws `run-unled` after 10 min without a coordinator.
 */
export const createCoordinatorCheck = (
  clock: Pick<Clock, 'monotonic' | 'deadline'>,
  run: string,
  isCoordinated: () => Promise<boolean>,
  report: (text: string) => void,
) => {
  let [lastAliveAt, lastCheckAt] = [clock.monotonic(), Number.NEGATIVE_INFINITY]
  return async (): Promise<void> => {
    const time = clock.monotonic()
    if (time - lastCheckAt < LOCK_CHECK_INTERVAL_MS) return
    lastCheckAt = time
    const timeout = clock.deadline(LOCK_READ_TIMEOUT_MS)
    const isAlive = await raceAbort(isCoordinated(), timeout).catch((error: unknown) => {
      if (!(error instanceof KdrError) && !timeout.aborted) throw error
      const why = timeout.aborted ? 'no answer within 10 s' : errorMessage(error)
      report(`kdr cannot see whether another kdr leads run ${run}: ${why}`)
      return null
    })

    // If the lock cannot be read, the coordinator may be alive.
    if (isAlive !== false) lastAliveAt = time
    else if (time - lastAliveAt >= COORDINATOR_TIMEOUT_MS)
      throw new KdrError(`no kdr has led run ${run} for ${formatDuration(COORDINATOR_TIMEOUT_MS)}`, {
        code: NO_COORDINATOR_CODE,
        exit: 'locked',
      })
  }
}

/**
 * Polls the workers' progress while the coordinator loads its own shard. A failed poll does not stop that load: kdr
 * reports it and polls again.
 */
export const monitorWhile = async (
  { clock, reportProgress }: Pick<ReadWorld, 'clock' | 'reportProgress'>,
  refresh: () => Promise<void>,
  work: () => Promise<void>,
): Promise<void> => {
  const finished = new AbortController()
  const pause = () => clock.sleep(3 * LEASE_POLL_INTERVAL_MS, finished.signal).catch(() => 'finished')
  const report = (error: unknown) => reportProgress({ detail: `cannot watch the other shards: ${errorMessage(error)}` })
  const monitor = async (): Promise<void> => {
    while ((await pause()) !== 'finished') await refresh().catch(report)
  }
  const monitoring = suppressUnhandledRejection(monitor())
  await work().finally(() => finished.abort())
  await monitoring
}
