// How the processes of a sharded restore watch each other. The coordinator computes each worker's progress from the
// offsets in the cluster, and finds stalled shards. A pod checks that its coordinator is still alive.
import type { PartitionRestorePlan } from '../../backup/restore/plan.ts'
import type { ShardedLoad } from '../../backup/restore/shard-markers.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import type { RunLock } from '../../ports/run-store.ts'
import type { ProgressUpdate } from '../../ports/world.ts'
import { formatBytes, formatDuration, type Millis, minutes, plural, seconds } from '../../units.ts'
import { countUnloadedRecords, findTargetExtent, formatTargetPartition } from '../restore/context.ts'

const STALL_WARNING_MS: Millis = minutes(1)

interface WorkerShardProgress {
  readonly shard: number
  readonly plans: readonly PartitionRestorePlan[]
  readonly total: number
  readonly remaining: number
  readonly claimCount: number
  readonly progressedAt: Millis
  /** A partition whose offsets kdr cannot read, and since when; null: it can read all. */
  readonly unreadable: { readonly name: string; readonly since: Millis } | null
}

export class WorkerShardMonitor {
  readonly #of: number
  readonly #patience: Millis
  #others: readonly WorkerShardProgress[]

  /** `shares`: the partitions of all shards; the first shard is the coordinator's. */
  constructor(shares: readonly (readonly PartitionRestorePlan[])[], stallTimeout: Millis, at: Millis) {
    this.#of = shares.length
    this.#patience = stallTimeout
    this.#others = shares.slice(1).map((plans, index) => {
      const total = plans.reduce((sum, { records, gone }) => sum + records - gone, 0)
      return { shard: index + 2, plans, total, remaining: total, claimCount: 0, progressedAt: at, unreadable: null }
    })
  }

  update(now: Survey, { claims }: ShardedLoad, at: Millis): void {
    this.#others = this.#others.map((worker) => {
      const claimCount = claims.get(worker.shard)?.last ?? 0
      // A shard with unreadable offsets counts neither as loaded nor as stalled.
      const unreadable = worker.plans.find((plan) => findTargetExtent(now, plan) === null)
      if (unreadable !== undefined)
        return { ...worker, claimCount, progressedAt: at, unreadable: { name: formatTargetPartition(unreadable), since: worker.unreadable?.since ?? at } }
      const remaining = worker.plans.reduce((sum, plan) => sum + Number(countUnloadedRecords(now, plan)), 0)
      return {
        ...worker,
        claimCount,
        remaining,
        unreadable: null,
        progressedAt: remaining < worker.remaining || claimCount > worker.claimCount ? at : worker.progressedAt,
      }
    })
  }

  get measure() {
    const [total, left] = this.#others.reduce(([all, open], worker) => [all + worker.total, open + worker.remaining], [0, 0])
    return { done: total - left, total, unit: 'records' }
  }

  get allLoaded(): boolean {
    return this.#others.every(({ remaining }) => remaining === 0)
  }

  /** The shard that has loaded nothing for longest, if that is too long; null: none. */
  findStalledShard(at: Millis): number | null {
    const late = this.#others
      .filter(({ remaining, progressedAt }) => remaining > 0 && at - progressedAt >= this.#patience)
      .sort((a, b) => a.progressedAt - b.progressedAt)
    return late[0]?.shard ?? null
  }

  /** Names stalled shards, and unreadable ones, for which kdr would otherwise wait in silence. null: none. */
  describeProblems(at: Millis): string | null {
    const unreadable = this.#others.flatMap(({ shard, unreadable }) =>
      unreadable === null || at - unreadable.since < STALL_WARNING_MS
        ? []
        : [`kdr cannot read the offsets of ${unreadable.name}, which shard ${shard} of ${this.#of} loads: run kdr diagnose`],
    )
    const stalled = this.#others.filter(({ remaining, progressedAt }) => remaining > 0 && at - progressedAt >= Math.min(STALL_WARNING_MS, this.#patience))
    const text = stalled.map(({ shard, claimCount, progressedAt }) => {
      const state = claimCount === 0 ? 'has not started' : `has loaded nothing for ${formatDuration(at - progressedAt)}`
      const rest = this.#patience - (at - progressedAt)
      return `shard ${shard} of ${this.#of} ${state}, kdr takes it over ${rest > 0 ? `in ${formatDuration(rest)}` : 'next'}`
    })
    const all = [...text, ...unreadable]
    return all.length === 0 ? null : all.join('; ')
  }

  /** `waiting for shard 2 (40 %), shard 3 (not started)` */
  describeWait(at: Millis): string {
    const open = this.#others.filter(({ remaining }) => remaining > 0)
    const text = open.map(({ shard, total, remaining }) => `shard ${shard} (${Math.floor((100 * (total - remaining)) / total)} %)`)
    const problem = this.describeProblems(at)
    return `waiting for ${text.join(', ')}${problem === null ? '' : `: ${problem}`}`
  }
}

const MAX_LISTED_PODS = 8

interface PodShardProgress {
  readonly plans: readonly PartitionRestorePlan[]
  readonly records: number
  readonly remaining: number
}

const computePercentLoaded = ({ records, remaining }: PodShardProgress): number => (records === 0 ? 100 : Math.floor((100 * (records - remaining)) / records))

export class LoaderPodMonitor {
  readonly #bytesOf: (plan: PartitionRestorePlan) => number
  readonly #began: Millis
  #shares: readonly PodShardProgress[]
  /** Stored bytes that are not loaded yet: at the first update, and now. */
  #bytes: { readonly first: number; readonly now: number } | null = null
  #took: Millis = 0
  #unseen: string | null = null

  constructor(shares: readonly (readonly PartitionRestorePlan[])[], bytesOf: (plan: PartitionRestorePlan) => number, began: Millis) {
    this.#bytesOf = bytesOf
    this.#began = began
    this.#shares = shares.map((plans) => {
      const records = plans.reduce((sum, plan) => sum + plan.records - plan.gone, 0)
      return { plans, records, remaining: records }
    })
  }

  update(now: Survey, at: Millis): void {
    const unreadable = this.#shares.flatMap(({ plans }) => plans).find((plan) => findTargetExtent(now, plan) === null)
    this.#unseen = unreadable === undefined ? null : formatTargetPartition(unreadable)
    // A partition with unreadable offsets does not count as loaded.
    if (unreadable !== undefined) return
    let bytes = 0
    this.#shares = this.#shares.map((share) => {
      let remaining = 0
      for (const plan of share.plans) {
        const open = Number(countUnloadedRecords(now, plan))
        remaining += open
        if (open > 0) bytes += (this.#bytesOf(plan) * open) / plan.records
      }
      return { ...share, remaining }
    })
    this.#bytes = { first: this.#bytes?.first ?? bytes, now: bytes }
    this.#took = at - this.#began
  }

  #places(): string {
    const all = this.#shares.map(computePercentLoaded)
    if (all.length === 1) return ''
    return all.length <= MAX_LISTED_PODS ? `; pods at ${all.join(', ')} %` : `; ${plural(all.length, 'pod')} at ${Math.min(...all)} to ${Math.max(...all)} %`
  }

  describeProgress(): ProgressUpdate {
    const [total, left] = this.#shares.reduce(([all, open], share) => [all + share.records, open + share.remaining], [0, 0])
    const measure = { done: total - left, total, unit: 'records' }
    if (this.#unseen !== null) return { detail: `waiting for the offsets of ${this.#unseen}`, measure }
    if (left === 0) return { detail: 'the pods compare the records with the backup', measure }
    const { first, now } = this.#bytes ?? { first: 0, now: 0 }
    return { detail: `${formatBytes(((first - now) * 1000) / Math.max(1, this.#took))}/s${this.#places()}`, measure }
  }
}

// Pods wait for the coordinator before they have anything to load. If it was killed, they would wait for a day.

/** A slow coordinator still renews its lock, and one that has lost its network for so long starts again. */
const COORDINATOR_TIMEOUT_MS: Millis = minutes(10)
const LOCK_CHECK_INTERVAL_MS: Millis = minutes(1)

/** The same loop polls for the load, so a silent API server must not block it. */
const LOCK_READ_TIMEOUT_MS: Millis = seconds(10)

const NO_COORDINATOR_CODE = 'run-unled'

export const isNoCoordinatorError = (error: unknown): boolean => error instanceof KdrError && error.code === NO_COORDINATOR_CODE

/** Whether a live process holds the lock for this run. Throws if the lock cannot be read. */
export const hasLiveCoordinator = async (lock: Pick<RunLock, 'inspect'>, target: TargetIdentity, run: string): Promise<boolean> => {
  const held = await lock.inspect(target)
  return held?.holder.run === run && held.alive === true
}

/** The returned function reads the lock once a minute, however often it is called. It throws `run-unled` after 10 min without a coordinator. */
export const createCoordinatorCheck = (
  clock: Pick<Clock, 'monotonic' | 'deadline'>,
  run: string,
  isCoordinated: () => Promise<boolean>,
  report: (text: string) => void,
) => {
  let [lastAliveAt, lastCheckAt] = [clock.monotonic(), Number.NEGATIVE_INFINITY]
  return async (): Promise<void> => {
    const now = clock.monotonic()
    if (now - lastCheckAt < LOCK_CHECK_INTERVAL_MS) return
    lastCheckAt = now
    const timeout = clock.deadline(LOCK_READ_TIMEOUT_MS)
    const isAlive = await raceAbort(isCoordinated(), timeout).catch((error: unknown) => {
      if (!(error instanceof KdrError) && !timeout.aborted) throw error
      report(`kdr cannot see whether another kdr leads run ${run}: ${timeout.aborted ? 'no answer within 10 s' : errorMessage(error)}`)
      return null
    })
    // If the lock cannot be read, the coordinator may be alive.
    if (isAlive !== false) lastAliveAt = now
    else if (now - lastAliveAt >= COORDINATOR_TIMEOUT_MS)
      throw new KdrError(`no kdr has led run ${run} for ${formatDuration(COORDINATOR_TIMEOUT_MS)}`, { code: NO_COORDINATOR_CODE, exit: 'locked' })
  }
}
