// A replica's log on one broker's disk, as Kafka cuts it and copies it.
import type { SimBatch, SimRecord } from './state.ts'

/** log.flush.start.offset.checkpoint.interval.ms: how often brokers store the log start offset (UnifiedLog). */
const CHECKPOINT = 60_000

/** `foreign`: the folder has the id of another topic. */
export type FolderDamage = 'missing' | 'shortened' | 'foreign'

/** A replica's log on one broker's disk. Replicas share record objects, so that the same object means the same history. */
export class ReplicaLog {
  readonly records: SimRecord[] = []
  /** Earlier records were deleted. They are kept for the invariants, but no client can read them. */
  #start = 0
  /** The stored log start offset, and until when it is valid (log-start-offset-checkpoint). */
  #written = { start: 0, until: Number.POSITIVE_INFINITY }
  /** The last batches of each idempotent producer, oldest first, as a leader keeps them (ProducerStateEntry). */
  readonly producers = new Map<bigint, readonly SimBatch[]>()

  /** What was done to its folder while its broker was stopped. `highWatermark` is in a checkpoint outside that folder. */
  damage: { readonly kind: FolderDamage; readonly highWatermark: number } | null = null

  get start(): number {
    return this.#start
  }

  get end(): number {
    return this.records.length
  }

  /** Moves the log start offset: clients can no longer read earlier records. */
  startAt(start: number, now: number): void {
    if (start === this.#start) return
    if (now >= this.#written.until) this.#written = { start: this.#start, until: Number.POSITIVE_INFINITY }
    this.#start = start
    this.#written = { start: this.#written.start, until: Math.min(this.#written.until, now + CHECKPOINT) }
  }

  /** Its broker was killed: the log start offset is the stored one again. */
  die(now: number): void {
    if (now < this.#written.until) this.#start = this.#written.start
    this.#written = { start: this.#start, until: Number.POSITIVE_INFINITY }
  }

  /** Its machine went down before the last records were on the disk. */
  forgetLast(count: number): void {
    this.records.length = Math.max(this.#start, this.records.length - count)
    this.producers.clear()
  }

  has(record: SimRecord): boolean {
    return this.records[record.offset] === record
  }

  /** Truncates to the point up to which both logs agree (KIP-101), then copies. Returns how many records were cut off. */
  follow(leader: ReplicaLog, now: number): number {
    let agreed = Math.min(this.end, leader.end)
    while (agreed > 0 && this.records[agreed - 1] !== leader.records[agreed - 1]) agreed -= 1
    const cut = this.end - agreed
    this.records.length = agreed
    for (let at = agreed; at < leader.end; at += 1) this.records.push(leader.records[at] as SimRecord)
    this.startAt(leader.start, now)
    this.producers.clear()
    for (const [id, batches] of leader.producers) this.producers.set(id, batches)
    return cut
  }

  /** The requested epoch or the next lower one, and its end (OffsetForLeaderEpoch). An epoch before the first one ends where that begins. */
  endOfEpoch(epoch: number): { readonly epoch: number; readonly end: number } {
    let end = this.end
    while (end > 0 && (this.records[end - 1] as SimRecord).epoch > epoch) end -= 1
    return { epoch: this.records[end - 1]?.epoch ?? epoch, end }
  }
}
