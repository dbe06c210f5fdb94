// Writes the records of a restore to the brokers, many partitions at once. Each broker has a lane with the partitions
// that it leads (see sender.ts). The loop of `RecordLoader` repeats these steps:
//
// 1. Open more partitions while there is memory for them. Their memory is limited, not their number.
// 2. Send requests, each with one batch of each ready partition, and up to five at once in a lane.
// 3. Wait for an answer or a read. Failed batches are sent again after a pause.
//
// Beside the loop, a watcher reports stalled brokers, and aborts the requests of a worker that has lost its write
// lease. The loop pauses if the free disk space has not been read again in time (see space-watch.ts).
//
// Several workers can share one load, each with a shard. A worker may write only while it has a valid write lease: see
// shard-lease.ts.

import type { ErrorCode } from '../../error-codes.ts'
import { errorMessage, hasCode, KdrError, TransientError } from '../../errors.ts'
import { limitHeapGrowth } from '../../model/memory.ts'
import { formatPartition } from '../../model/partitions.ts'
import { createSharedSignal } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import type {
  KafkaRestoreWriter,
  ProducerIdentity,
  RawProduceBatch,
  RawProduceResult,
} from '../../ports/kafka-backup.ts'
import { MIB, type Millis } from '../../units.ts'
import { LOAD_STALL_NOTICE_MS } from './broker-pace.ts'
import {
  BrokerLane,
  describeSlowBrokers,
  describeStalledBrokers,
  findLoadStallError,
  LEASE_WAIT_MESSAGE,
  LEASE_WAIT_TIMEOUT_MS,
  leaseTimeoutError,
  type PartitionSender,
  type PartitionToLoad,
} from './sender.ts'
import type { LoadSpaceWatch } from './space-watch.ts'

interface RecordLoadPorts {
  readonly clock: Clock
  readonly restore: KafkaRestoreWriter
}

export interface RecordLoadOptions {
  readonly bytesPerSecond: number | null
  /** The load fails if a partition stores no batch for this long. */
  readonly stallTimeout?: Millis
  /** Reports the records and bytes acknowledged since the last call. */
  readonly progress: (records: number, bytes: number) => void
  /** Reports every 2 s which broker and partition kdr is waiting for, and why the others are slow. Null means none. */
  readonly waiting: (stalled: string | null, slow: string | null) => void
  /** After this signal, kdr starts no new request. */
  readonly stopping: AbortSignal
  /** Returns whether a worker of a sharded load may write now. Throws if it has lost its shard. */
  readonly mayWrite?: () => boolean
  /** The producer as which all workers of a sharded load write. */
  readonly producer?: ProducerIdentity
  /**
   * Called with each topic that another client writes to. The load then continues without that topic. If this function
   * is missing, such a write fails the load.
   */
  readonly onForeignWrite?: ((topic: string) => void) | undefined
  /** The watch of the free disk space, which paces the load and may stop it. */
  readonly space?: LoadSpaceWatch
}

/** The memory of all open partitions together, in bytes. One partition may always be open. */
const MAX_OPEN_BYTES = 75 * MIB
const MAX_LOAD_REQUEST_BYTES = 8 * MIB
/**
 * The most bytes in flight, because merged batches take extra memory. Beyond it, only an idle broker gets a request.
 */
const MAX_IN_FLIGHT_BYTES = 24 * MIB
const LOAD_RETRY_DELAY_MS: Millis = 250
const STALL_CHECK_INTERVAL_MS: Millis = 2000

/** The errors after which kdr does not know whether the broker has stored the batches. */
const NO_RESPONSE_CODES: readonly ErrorCode[] = [
  'broker-silent',
  'broker-refused',
  'broker-unreachable',
  'no-leader',
  'no-broker-answered',
]

/**
 * How long requests may stay in flight after the write lease was lost or has expired. A request has no timeout of its
 * own: as long as the broker answers the ones before it, it may wait for minutes.
 */
const ABORT_GRACE_MS: Millis = 28_000

const noAnswer = (message: string) => ({ error: 'NO_ANSWER', message, baseOffset: -1n })

class RecordLoader {
  readonly #ports: RecordLoadPorts
  readonly #options: RecordLoadOptions
  readonly #signal: AbortSignal
  readonly #identity: ProducerIdentity
  readonly #lanes: readonly BrokerLane[]
  /** The largest request. With a rate limit, it has no more than one second's worth. */
  readonly #maxRequestBytes: number
  /** Ends the wait of the loop in `run`. */
  #wake: () => void = () => {}
  #failed: { readonly error: unknown } | null = null
  #inFlight = 0
  #inFlightBytes = 0
  /** The memory of the open partitions, in bytes. */
  #memory = 0
  /** When the rate limit allows the next request. */
  #nextRequestAt = 0
  /** Since when the write lease has not allowed kdr to write, or null while it does. */
  #leaseInvalidSince: Millis | null = null
  /** Aborts all requests in flight. */
  #inFlightAbort = new AbortController()
  /** The signal for new requests. It is replaced together with `#inFlightAbort`. */
  #sending: AbortSignal
  /** The topics that another client has written to, and that the load has given up. */
  readonly #cancelledTopics = new Set<string>()
  readonly #finished = new AbortController()
  #isCheckingSpace = false
  /** The lane that sends first. It moves on with each allowance, which one lane could otherwise use up every time. */
  #firstLane = 0

  constructor(
    partitions: readonly PartitionToLoad[],
    identity: ProducerIdentity,
    ports: RecordLoadPorts,
    options: RecordLoadOptions,
    signal: AbortSignal,
  ) {
    this.#ports = ports
    this.#options = options
    this.#signal = signal
    this.#sending = this.#createSendSignal()
    this.#identity = identity
    this.#maxRequestBytes = Math.min(MAX_LOAD_REQUEST_BYTES, options.bytesPerSecond ?? MAX_LOAD_REQUEST_BYTES)
    const byLeader = Map.groupBy(partitions, ({ leader }) => leader)
    this.#lanes = Array.from(byLeader, ([leader, led]) => new BrokerLane(leader, led))
  }

  async run(): Promise<void> {
    void this.#watch(this.#finished.signal)
    try {
      for (;;) {
        this.#check()
        const woken = this.#nextEvent()
        this.#admit()
        const wait = this.#send()
        if (this.#lanes.every((lane) => lane.finished)) break
        // Wait for an answer or a read, but at most until it is time to send again, for example to repeat failed
        // batches.
        await (wait === null ? woken : Promise.race([woken, this.#ports.clock.sleep(wait, this.#signal)]))
      }
    } finally {
      // The memory of a batch must stay until its request has ended.
      while (this.#inFlight > 0) await this.#nextEvent()
      this.#finished.abort()
      for (const { open } of this.#lanes) for (const { feed } of open.keys()) feed.close()
    }
  }

  #nextEvent(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve
    })
  }

  /** Checks the lease and the brokers' progress every 2 s, and fails the load if either stalls for too long. */
  async #watch(finished: AbortSignal): Promise<void> {
    const { clock } = this.#ports
    while ((await clock.sleep(STALL_CHECK_INTERVAL_MS, finished).catch(() => 'finished')) !== 'finished') {
      const now = clock.monotonic()
      this.#abortIfLeaseInvalid(now)
      const blockedFor = this.#leaseInvalidSince === null ? 0 : now - this.#leaseInvalidSince
      this.#options.waiting(
        blockedFor >= LOAD_STALL_NOTICE_MS ? LEASE_WAIT_MESSAGE : describeStalledBrokers(this.#lanes, now),
        describeSlowBrokers(this.#lanes, now),
      )
      const error =
        blockedFor > LEASE_WAIT_TIMEOUT_MS
          ? leaseTimeoutError()
          : findLoadStallError(this.#lanes, now, this.#options.stallTimeout)
      if (error !== null) this.#fail(error)
      // This also covers a used-up allowance while a silent broker keeps a request in flight.
      if (this.#options.space?.isDue) this.#checkSpace()
    }
  }

  #checkSpace(): void {
    const { space, stopping } = this.#options
    if (space === undefined || this.#isCheckingSpace) return
    this.#isCheckingSpace = true
    space
      .check(AbortSignal.any([this.#signal, stopping, this.#finished.signal]))
      .catch((error) => this.#fail(error))
      .finally(() => {
        this.#isCheckingSpace = false
        this.#wake()
      })
  }

  /** Throws if the load has failed, or must stop. */
  #check(): void {
    if (this.#failed !== null) throw this.#failed.error
    this.#signal.throwIfAborted()
    if (this.#options.stopping.aborted)
      throw new KdrError('stopped while kdr was loading records', { code: 'load-stopped', exit: 'stopped' })
  }

  /** Opens more partitions while there is memory for them, always in the lane with the fewest open ones. */
  #admit(): void {
    for (;;) {
      let lane: BrokerLane | null = null
      for (const each of this.#lanes)
        if (each.waiting !== undefined && (lane === null || each.open.size < lane.open.size)) lane = each
      const next = lane?.waiting
      if (lane === null || next === undefined || (this.#memory > 0 && this.#memory + next.memory > MAX_OPEN_BYTES))
        return
      this.#memory += next.memory
      const sender = lane.admit(next, this.#identity)
      if (this.#cancelledTopics.has(sender.topic)) this.#cancel(lane, sender)
      else this.#load(lane, sender)
    }
  }

  /**
   * Sends all batches that should leave now. Returns the time until the next check, or null if only an event can change
   * something.
   */
  #send(): Millis | null {
    const { bytesPerSecond, space } = this.#options
    const now = this.#ports.clock.monotonic()
    if (now < this.#nextRequestAt) return this.#nextRequestAt - now

    for (const lane of [...this.#lanes.slice(this.#firstLane), ...this.#lanes.slice(0, this.#firstLane)]) {
      for (;;) {
        const allowance = space?.allowance ?? Number.POSITIVE_INFINITY
        if (allowance <= 0) {
          // A reading is exact only if the sent records are on the disks.
          if (this.#inFlight === 0 && !this.#lanes.every(({ finished }) => finished)) this.#checkSpace()
          return null
        }
        const { senders, bytes } = lane.next(now, Math.min(this.#maxRequestBytes, allowance))
        if (senders.length === 0 || (lane.inFlight.size > 0 && this.#inFlightBytes + bytes > MAX_IN_FLIGHT_BYTES)) break
        if (!this.#mayWrite(now)) return LOAD_RETRY_DELAY_MS
        if (space !== undefined) space.allowance -= bytes
        if (space?.isRunningLow) this.#checkSpace()
        if (bytes >= allowance) this.#firstLane = this.#lanes.indexOf(lane) + 1
        this.#request(lane, senders, bytes)
        if (bytesPerSecond === null) continue
        // With a rate limit, send one request, and wait as long as its bytes take at that rate.
        this.#nextRequestAt = now + (bytes * 1000) / bytesPerSecond
        return this.#nextRequestAt - now
      }
    }
    return this.#lanes.some(({ recovering }) => recovering) ? LOAD_RETRY_DELAY_MS : null
  }

  /** Returns whether the lease allows writing now. Throws if kdr may never write again. */
  #mayWrite(now: Millis): boolean {
    try {
      const may = this.#options.mayWrite?.() ?? true
      this.#leaseInvalidSince = may ? null : (this.#leaseInvalidSince ?? now)
      return may
    } catch (error) {
      this.#leaseInvalidSince ??= now
      throw error
    }
  }

  /**
   * Aborts the requests in flight once the write lease has been invalid for `ABORT_GRACE_MS`. The worker that takes the
   * shard over relies on no write arriving after that. See shard-lease.ts.
   */
  #abortIfLeaseInvalid(now: Millis): void {
    try {
      if (this.#mayWrite(now)) return
    } catch (error) {
      this.#fail(error)
    }
    if (now - (this.#leaseInvalidSince ?? now) < ABORT_GRACE_MS) return
    this.#inFlightAbort.abort()
    // The lease may become valid again, and later requests then need a signal that is not aborted.
    this.#inFlightAbort = new AbortController()
    this.#sending = this.#createSendSignal()
  }

  #createSendSignal(): AbortSignal {
    return this.#options.mayWrite === undefined
      ? this.#signal
      : createSharedSignal(this.#signal, this.#inFlightAbort.signal)
  }

  /** Starts to read the next batch of a partition, unless it is already in memory. */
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

  /** Sends one request, and passes its answers to the senders. */
  #request(lane: BrokerLane, senders: readonly PartitionSender[], bytes: number): void {
    const batches = senders.map((sender) => sender.next())
    const aborting = this.#inFlightAbort.signal
    const request = { sentAt: this.#ports.clock.monotonic(), bytes }
    lane.inFlight.set(senders, request)
    this.#inFlight += 1
    this.#inFlightBytes += bytes
    for (const sender of senders) this.#load(lane, sender)
    this.#ports.restore
      .produceRaw(batches, this.#sending)
      .catch((error): readonly RawProduceResult[] => {
        // A `TransientError` means that the OAuth token server or the Kerberos KDC is down for now. It is retried like
        // a missing answer.
        if (!aborting.aborted && !hasCode(error, ...NO_RESPONSE_CODES) && !(error instanceof TransientError))
          throw error
        return batches.map(({ topic, partition }) => ({ topic, partition, ...noAnswer(errorMessage(error)) }))
      })
      .then((answers) => {
        const now = this.#ports.clock.monotonic()
        const byName = new Map(answers.map((answer) => [formatPartition(answer), answer]))
        let records = 0
        let storedBytes = 0
        for (const [at, sender] of senders.entries()) {
          const { batch } = batches[at] as RawProduceBatch
          // The acknowledgement frees the batch, which is empty afterwards.
          const { length } = batch
          const answer = byName.get(sender.name) ?? noAnswer('the answer does not have this partition')
          try {
            records += sender.handleResponse(batch, answer, now)
          } catch (error) {
            this.#cancelTopicOrThrow(sender.topic, error)
            continue
          }
          if (answer.error === null) storedBytes += length
          else sender.notBefore = now + LOAD_RETRY_DELAY_MS
          this.#memory -= lane.review(sender)
        }

        const throttle = answers.reduce((longest, answer) => Math.max(longest, answer.throttle ?? 0), 0)
        if (storedBytes > 0 || throttle > 0) lane.pace.recordAnswer(request, throttle, now)
        this.#options.progress(records, storedBytes)
      })
      .catch((error) => this.#fail(error))
      .finally(() => {
        lane.inFlight.delete(senders)
        this.#inFlight -= 1
        this.#inFlightBytes -= bytes
        this.#wake()
      })
  }

  #cancel(lane: BrokerLane, sender: PartitionSender): void {
    sender.cancelled = true
    this.#memory -= lane.review(sender)
  }

  /** Gives up a topic that another client writes to, if the caller allows that. Throws any other error. */
  #cancelTopicOrThrow(topic: string, error: unknown): void {
    const { onForeignWrite } = this.#options
    if (onForeignWrite === undefined || !hasCode(error, 'foreign-write')) throw error
    onForeignWrite(topic)
    this.#options.space?.exclude(topic)
    this.#cancelledTopics.add(topic)
    for (const lane of this.#lanes)
      for (const sender of lane.open.keys()) if (sender.topic === topic) this.#cancel(lane, sender)
  }

  #fail(error: unknown): void {
    this.#failed ??= { error }
    this.#wake()
  }
}

/**
 * Stores every record of these partitions at its expected offset. After an error, the stored records stay, and the
 * target shows how far the load came. Throws `foreign-write`, `load-stuck`, `load-stopped`, `no-disk-space`,
 * `archive-corrupt`, and Kafka's errors.
 */
export const loadPartitions = async (
  partitions: readonly PartitionToLoad[],
  ports: RecordLoadPorts,
  options: RecordLoadOptions,
  signal: AbortSignal,
) => {
  const unfinished = partitions.filter(({ next, end }) => next < end)
  if (unfinished.length === 0) return
  limitHeapGrowth()
  const identity = options.producer ?? (await ports.restore.producer(signal))
  await new RecordLoader(unfinished, identity, ports, options, signal).run()
}
