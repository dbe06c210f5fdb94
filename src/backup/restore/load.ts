// Writes records to the brokers, many partitions at once. There is one lane for each broker. A request has one batch of each
// partition, and up to five requests of a lane run at once. The memory of the open partitions is limited, not their number.
import { setMaxListeners } from 'node:events'
import { errorMessage, KdrError } from '../../errors.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Clock } from '../../ports/clock.ts'
import type { KafkaRestoreWriter, ProducerIdentity, RawProduceBatch, RawProduceResult } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import {
  BrokerLane,
  describeStalledBrokers,
  findLoadStallError,
  LEASE_WAIT_MESSAGE,
  LOAD_STALL_NOTICE_MS,
  LOAD_STALL_TIMEOUT_MS,
  leaseTimeoutError,
  type PartitionSender,
  type PartitionToLoad,
} from './sender.ts'

export interface RecordLoadPorts {
  readonly clock: Clock
  readonly restore: KafkaRestoreWriter
}

export interface RecordLoadOptions {
  readonly bytesPerSecond: number | null
  /** Reports the records and bytes acknowledged since the last call. */
  readonly progress: (records: number, bytes: number) => void
  /** Reports every 2 s which broker and partition kdr is waiting for; null if none. */
  readonly waiting: (message: string | null) => void
  /** After this signal, kdr starts no new request. */
  readonly stopping: AbortSignal
  /** In a sharded load: whether this worker may write now. Throws if it has lost its shard. */
  readonly mayWrite?: () => boolean
  /** In a sharded load, all workers write as one producer. */
  readonly producer?: ProducerIdentity
}

/** The memory of all open partitions together, in bytes. One partition may always be open. */
const MAX_OPEN_BYTES = 96 * 1024 * 1024
const MAX_REQUEST_BYTES = 8 * 1024 * 1024
const RETRY_DELAY_MS: Millis = 250
const STALL_CHECK_INTERVAL_MS: Millis = 2000

/** Errors without an answer: the broker may have stored the batches or not. */
const NO_RESPONSE_CODES: ReadonlySet<unknown> = new Set(['broker-silent', 'broker-refused', 'broker-unreachable', 'no-leader', 'no-broker-answered'])

/**
 * How long requests may stay in flight after the write lease was lost or has expired. A request has no timeout of its own: as long as the broker answers the
 * ones before it, it may wait for minutes.
 */
const ABORT_GRACE_MS: Millis = 28_000

const MISSING_PARTITION_RESULT: Pick<RawProduceResult, 'error' | 'message' | 'baseOffset'> = {
  error: 'NO_ANSWER',
  message: 'the answer does not have this partition',
  baseOffset: -1n,
}

class RecordLoader {
  readonly #ports: RecordLoadPorts
  readonly #options: RecordLoadOptions
  readonly #signal: AbortSignal
  readonly #identity: ProducerIdentity
  readonly #lanes: readonly BrokerLane[]
  /** The largest request. With a rate limit, it has no more than one second's worth. */
  readonly #most: number
  #wake: () => void = () => {}
  #failed: { readonly thrown: unknown } | null = null
  #underWay = 0
  /** The memory of the open partitions, in bytes. */
  #memory = 0
  /** When the rate limit allows the next request. */
  #free = 0
  /** Since when kdr has not been allowed to write; null: it is. */
  #barredSince: Millis | null = null
  /** Aborts all requests in flight. */
  #cut = new AbortController()
  #sending: AbortSignal

  constructor(partitions: readonly PartitionToLoad[], identity: ProducerIdentity, ports: RecordLoadPorts, options: RecordLoadOptions, signal: AbortSignal) {
    this.#ports = ports
    this.#options = options
    this.#signal = signal
    this.#sending = this.#cuttable()
    this.#identity = identity
    this.#most = Math.min(MAX_REQUEST_BYTES, options.bytesPerSecond ?? MAX_REQUEST_BYTES)
    const leaders = new Map<number, PartitionToLoad[]>()
    for (const partition of partitions) {
      const led = leaders.get(partition.leader)
      if (led === undefined) leaders.set(partition.leader, [partition])
      else led.push(partition)
    }
    this.#lanes = Array.from(leaders, ([leader, led]) => new BrokerLane(leader, led))
  }

  async run(): Promise<void> {
    const finished = new AbortController()
    void this.#watch(finished.signal)
    try {
      for (;;) {
        this.#check()
        const woken = new Promise<void>((resolve) => {
          this.#wake = resolve
        })
        this.#admit()
        const wait = this.#send()
        if (this.#lanes.every((lane) => lane.finished)) break
        // Also wakes up after a pause, to repeat failed batches.
        await (wait === null ? woken : Promise.race([woken, this.#ports.clock.sleep(wait, this.#signal)]))
      }
    } finally {
      // The memory of a batch must stay until its request has ended.
      while (this.#underWay > 0) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
      }
      finished.abort()
      for (const { open } of this.#lanes) for (const { feed } of open.keys()) feed.close()
    }
  }

  async #watch(finished: AbortSignal): Promise<void> {
    const { clock } = this.#ports
    const slept = () =>
      clock.sleep(STALL_CHECK_INTERVAL_MS, finished).then(
        () => true,
        () => false,
      )
    while (await slept()) {
      const now = clock.monotonic()
      this.#review(now)
      const blockedFor = this.#barredSince === null ? 0 : now - this.#barredSince
      this.#options.waiting(blockedFor >= LOAD_STALL_NOTICE_MS ? LEASE_WAIT_MESSAGE : describeStalledBrokers(this.#lanes, now))
      const error = blockedFor > LOAD_STALL_TIMEOUT_MS ? leaseTimeoutError() : findLoadStallError(this.#lanes, now)
      if (error !== null) this.#fail(error)
    }
  }

  #check(): void {
    if (this.#failed !== null) throw this.#failed.thrown
    this.#signal.throwIfAborted()
    if (this.#options.stopping.aborted) throw new KdrError('stopped while kdr was loading records', { code: 'load-stopped', exit: 'stopped' })
  }

  /** Opens more partitions while there is memory for them, always in the lane with the fewest open ones. */
  #admit(): void {
    for (;;) {
      let lane: BrokerLane | null = null
      for (const each of this.#lanes) if (each.waiting !== undefined && (lane === null || each.open.size < lane.open.size)) lane = each
      const next = lane?.waiting
      if (lane === null || next === undefined || (this.#memory > 0 && this.#memory + next.memory > MAX_OPEN_BYTES)) return
      this.#memory += next.memory
      this.#load(lane, lane.admit(next, this.#identity))
    }
  }

  /** Sends all batches that should leave now. Returns the time until the next check; null if only an event can change something. */
  #send(): Millis | null {
    const { bytesPerSecond } = this.#options
    const now = this.#ports.clock.monotonic()
    if (now < this.#free) return this.#free - now
    for (const lane of this.#lanes) {
      for (;;) {
        const { senders, bytes } = lane.next(now, this.#most)
        if (senders.length === 0) break
        if (!this.#mayWrite(now)) return RETRY_DELAY_MS
        this.#request(lane, senders)
        if (bytesPerSecond === null) continue
        this.#free = now + (bytes * 1000) / bytesPerSecond
        return this.#free - now
      }
    }
    return this.#lanes.some(({ recovering }) => recovering) ? RETRY_DELAY_MS : null
  }

  /** Throws if kdr may not write any longer. */
  #mayWrite(now: Millis): boolean {
    try {
      const may = this.#options.mayWrite?.() ?? true
      this.#barredSince = may ? null : (this.#barredSince ?? now)
      return may
    } catch (error) {
      this.#barredSince ??= now
      throw error
    }
  }

  /** Aborts pending writes before a takeover: the next owner of the shard relies on no write arriving late. See shard-lease.ts. */
  #review(now: Millis): void {
    try {
      if (this.#mayWrite(now)) return
    } catch (error) {
      this.#fail(error)
    }
    if (now - (this.#barredSince ?? now) < ABORT_GRACE_MS) return
    this.#cut.abort()
    this.#cut = new AbortController()
    this.#sending = this.#cuttable()
  }

  #cuttable(): AbortSignal {
    if (this.#options.mayWrite === undefined) return this.#signal
    const either = AbortSignal.any([this.#signal, this.#cut.signal])
    // Hundreds of requests listen to it at once: many listeners are no leak here.
    setMaxListeners(0, either)
    return either
  }

  /** Reads on if the next piece is not in memory yet. */
  #load(lane: BrokerLane, sender: PartitionSender): void {
    if (sender.loading || sender.ended || sender.feed.peek() !== null) return
    sender.loading = true
    sender.feed
      .load(this.#signal)
      .then((more) => {
        sender.loading = false
        if (!more) sender.finish()
        this.#memory -= lane.review(sender)
      })
      .catch((error) => this.#fail(error))
      .finally(() => this.#wake())
  }

  #request(lane: BrokerLane, senders: readonly PartitionSender[]): void {
    const rows = senders.map((sender) => sender.next())
    const cut = this.#cut.signal
    lane.inFlight.set(senders, this.#ports.clock.monotonic())
    this.#underWay += 1
    for (const sender of senders) this.#load(lane, sender)
    this.#ports.restore
      .produceRaw(rows, this.#sending)
      .catch((error): readonly RawProduceResult[] => {
        if (!cut.aborted && (!(error instanceof KdrError) || !NO_RESPONSE_CODES.has(error.code))) throw error
        return rows.map(({ topic, partition }) => ({ topic, partition, error: 'NO_ANSWER', message: errorMessage(error), baseOffset: -1n }))
      })
      .then((answers) => {
        const now = this.#ports.clock.monotonic()
        const byName = new Map(answers.map((answer) => [formatPartition(answer), answer]))
        let [records, bytes] = [0, 0]
        for (const [at, sender] of senders.entries()) {
          const { batch } = rows[at] as RawProduceBatch
          const answer = byName.get(sender.name) ?? MISSING_PARTITION_RESULT
          records += sender.handleResponse(batch, answer, now)
          bytes += batch.length
          if (answer.error !== null) sender.notBefore = now + RETRY_DELAY_MS
          this.#memory -= lane.review(sender)
        }
        this.#options.progress(records, bytes)
      })
      .catch((error) => this.#fail(error))
      .finally(() => {
        lane.inFlight.delete(senders)
        this.#underWay -= 1
        this.#wake()
      })
  }

  #fail(error: unknown): void {
    this.#failed ??= { thrown: error }
    this.#wake()
  }
}

/**
 * Stores every record of these partitions at its expected offset. After an error, the stored records stay, and the target shows
 * how far the load came. Throws `foreign-write`, `load-stuck`, `load-stopped`, `archive-corrupt`, and Kafka's errors.
 */
export const loadPartitions = async (
  partitions: readonly PartitionToLoad[],
  ports: RecordLoadPorts,
  options: RecordLoadOptions,
  signal: AbortSignal,
): Promise<void> => {
  const open = partitions.filter(({ next, end }) => next < end)
  if (open.length === 0) return
  const identity = options.producer ?? (await ports.restore.producer(signal))
  await new RecordLoader(open, identity, ports, options, signal).run()
}
