// Record batches as stored, from the present leader or a nearby follower. A broker answers one request
// of a connection at a time, so kdr opens more than one connection to each broker.
import { KdrError, wordsOf } from '../../errors.ts'
import { wholeLength } from '../../model/batches/batch.ts'
import { partitionName } from '../../model/partitions.ts'
import { Slabs } from '../../model/slabs.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { FETCHED_AT_ONCE, type RawFetch, type RawFetchOptions } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import type { Cluster } from './cluster.ts'
import { pause } from './deadline.ts'
import { errorName } from './error-codes.ts'
import type { LinkSettings } from './link.ts'
import { Fetch, type FetchAnswer, type FetchQuestion } from './messages/records.ts'
import { RawLink } from './raw-link.ts'
import { Places } from './raw-places.ts'
import { WireReader } from './wire.ts'
import { WireWriter } from './wire-writer.ts'

const CONNECTIONS = 2
/**
 * In bytes: all that a backup holds at once, and a quarter more, since an answer of just over 4 MiB takes a slab of 5. With less, memory is
 * dropped whenever the disk has caught up, and stays allocated until the threads that hashed it collect their garbage.
 */
const REUSED = FETCHED_AT_ONCE * 1.25
/** Short, because the caller knows whether there are more records: the broker need not wait for new ones. */
const MAX_WAIT: Millis = 50
/** A broker that sends nothing at all for this long hangs. */
const SILENCE: Millis = 4000
/** How long kdr looks for a leader; within this time it asks a hung broker twice. */
const PATIENCE: Millis = 8000
/** A broker that has just started does not know every topic yet. */
const GONE_AFTER: Millis = 2000
const BETWEEN_TRIES: Millis = 100
/**
 * How long kdr uses a follower before it asks the leader again (metadata.max.age.ms), and how long it
 * uses only the leader after a follower has failed.
 */
const NEARBY_FOR: Millis = 300_000
const LEADER_FOR: Millis = 10_000

/** Errors after which another broker, or the same one a moment later, may have a better answer. */
const TRY_AGAIN = [
  'UNKNOWN_TOPIC_OR_PARTITION',
  'LEADER_NOT_AVAILABLE',
  'NOT_LEADER_OR_FOLLOWER',
  'REPLICA_NOT_AVAILABLE',
  // Consumers also retry this one: tiered storage returns it after a failed read.
  'UNKNOWN_SERVER_ERROR',
  'KAFKA_STORAGE_ERROR',
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_LEADER_EPOCH',
  'OFFSET_NOT_AVAILABLE',
]
const GONE = 'UNKNOWN_TOPIC_OR_PARTITION'
/** Errors that another try would not change. */
const FINAL = ['authentication-failed', 'closed', 'malformed-answer', 'old-message-format', 'corrupt-batch']

const NOTHING = { logStart: -1n, lastStable: -1n, highWatermark: -1n, aborted: [], batches: Buffer.alloc(0), release: () => {} }

/** A failed try that may succeed when repeated. */
interface Trouble {
  readonly trouble: string
  /** Whether the partition does not exist, as far as the brokers know. */
  readonly gone: boolean
}

/** `again`: there was no error, but also no data. */
type Tried = RawFetch | Trouble | 'again'

const trouble = (words: string, error: string | null = null): Trouble => ({ trouble: words, gone: error === GONE })

interface Taken {
  readonly answer: FetchAnswer
  release(): void
}

export class RawFetcher {
  readonly #settings: LinkSettings
  readonly #places: Places
  readonly #slabs = new Slabs(REUSED)
  readonly #links = new Map<string, RawLink[]>()
  /** The endpoint to ask instead of the leader; null where only the leader may be asked. */
  readonly #nearby = new Map<string, { readonly endpoint: string | null; readonly until: number }>()

  constructor(cluster: Cluster, settings: LinkSettings) {
    this.#settings = settings
    this.#places = new Places(cluster)
  }

  /** Errors: `no-leader`, with broker and partition. */
  async fetch(at: TopicPartition, offset: bigint, options: RawFetchOptions, signal: AbortSignal): Promise<RawFetch> {
    const began = performance.now()
    let first: string | null = null
    for (;;) {
      const tried = await this.#try(at, offset, options, signal)
      if (tried === 'again') continue
      if (!('trouble' in tried)) return tried
      first ??= tried.trouble
      const elapsed = performance.now() - began
      if (tried.gone && elapsed >= GONE_AFTER) return { ...NOTHING, error: GONE }
      if (elapsed >= PATIENCE) {
        const words = first === tried.trouble ? first : `${tried.trouble}; before that, ${first}`
        throw new KdrError(`${partitionName(at)}: ${words}`, { code: 'no-leader', hint: 'Check its brokers: kdr diagnose' })
      }
      await pause(BETWEEN_TRIES, signal)
    }
  }

  /**
   * Forgets the leaders of an earlier topic with the same name, perhaps in a cluster that was lost. The
   * new topic's epochs start again, so the old leader would accept the request and answer as the
   * follower that it is now: records that it has not fetched yet would seem missing.
   */
  created(topic: string): void {
    this.#places.forgetTopic(topic)
    for (const name of this.#nearby.keys()) if (name.slice(0, name.lastIndexOf('-')) === topic) this.#nearby.delete(name)
  }

  close(): void {
    for (const link of [...this.#links.values()].flat()) link.destroy(new KdrError('the Kafka connection was closed', { code: 'closed' }))
    this.#links.clear()
  }

  async #try(at: TopicPartition, offset: bigint, { maxBytes, rack, wait = MAX_WAIT }: RawFetchOptions, signal: AbortSignal): Promise<Tried> {
    const place = await this.#places.find(at, signal)
    if ('why' in place) return trouble(place.why, place.why)
    const nearby = rack === null ? null : this.#nearbyOf(at)
    const endpoint = nearby?.endpoint ?? place.endpoint
    const who = nearby?.endpoint == null ? `its leader, broker ${place.broker} at ${endpoint}` : `a follower at ${endpoint}`
    try {
      const question = { ...at, offset, maxBytes, maxWait: wait, leaderEpoch: place.leaderEpoch, rack: nearby === null ? rack : null }
      const taken = await this.#ask(endpoint, question, signal)
      const error = taken.answer.error === 0 ? null : errorName(taken.answer.error)
      const follower = nearby?.endpoint != null
      const empty = error === null && taken.answer.batches.length === 0 && taken.answer.throttle === 0
      // A follower may lag behind. Only the leader can say that there are no records.
      if (follower && empty) {
        taken.release()
        this.#forget(at, true)
        return 'again'
      }
      if (error === null || (!follower && !TRY_AGAIN.includes(error))) return this.#settle(at, offset, taken, error)
      taken.release()
      this.#forget(at, nearby !== null)
      return trouble(`${who}, answers ${error}`, error)
    } catch (error) {
      signal.throwIfAborted()
      this.#forget(at, nearby !== null)
      this.#places.forgetEndpoint(endpoint)
      if (error instanceof KdrError && FINAL.includes(error.code)) throw error
      return trouble(`${who}: ${wordsOf(error)}`)
    }
  }

  #nearbyOf(at: TopicPartition): { readonly endpoint: string | null } | null {
    const nearby = this.#nearby.get(partitionName(at))
    return nearby === undefined || nearby.until < performance.now() ? null : nearby
  }

  /** A follower may lag behind or be gone, so kdr asks only the leader for a while. */
  #forget(at: TopicPartition, follower: boolean): void {
    this.#places.forget(at)
    if (follower) this.#nearby.set(partitionName(at), { endpoint: null, until: performance.now() + LEADER_FOR })
  }

  #settle(at: TopicPartition, offset: bigint, { answer, release }: Taken, error: string | null): Tried {
    const { logStart, lastStable, highWatermark, aborted } = answer
    const batches = answer.batches.subarray(0, wholeLength(answer.batches))
    if (batches.length > 0) return { error, logStart, lastStable, highWatermark, aborted, batches, release }
    const cutOff = answer.batches.length > 0
    release()
    if (cutOff) throw new KdrError(`${partitionName(at)}: the batch at offset ${offset} is incomplete`, { code: 'corrupt-batch' })
    const nearer = answer.preferredReplica < 0 ? undefined : this.#places.endpoint(answer.preferredReplica)
    if (error === null && nearer !== undefined) {
      this.#nearby.set(partitionName(at), { endpoint: nearer, until: performance.now() + NEARBY_FOR })
      return 'again'
    }
    // Over its quota, kdr gets an empty answer, and asks again when the broker allows it.
    if (error === null && answer.throttle > 0 && (lastStable < 0n || offset < lastStable)) return 'again'
    return { ...NOTHING, error, logStart, lastStable, highWatermark, aborted }
  }

  async #ask(endpoint: string, question: FetchQuestion, signal: AbortSignal): Promise<Taken> {
    const link = this.#link(endpoint)
    const writer = new WireWriter()
    Fetch.encode(writer, question)
    const { bytes, release } = await link.request(Fetch, [writer.finish()], this.#silence + question.maxWait, signal)
    try {
      const answer = Fetch.decode(new WireReader(bytes))
      link.rest(answer.throttle)
      return { answer, release }
    } catch (error) {
      release()
      throw new KdrError(`${endpoint} answered Fetch in a format that kdr cannot read: ${wordsOf(error)}`, { code: 'malformed-answer', cause: error })
    }
  }

  get #silence(): Millis {
    return Math.max(SILENCE, this.#settings.requestTimeout)
  }

  /** The connection with the fewest open requests; a new one where all are busy. */
  #link(endpoint: string): RawLink {
    const links = (this.#links.get(endpoint) ?? []).filter((link) => !link.broken)
    const best = links.reduce<RawLink | undefined>((least, link) => (least === undefined || link.open < least.open ? link : least), undefined)
    if (best !== undefined && (best.open === 0 || links.length >= CONNECTIONS)) return best
    const link = new RawLink(endpoint, this.#settings, this.#slabs, this.#silence)
    this.#links.set(endpoint, [...links, link])
    return link
  }
}
