// The ledger of a drill: records with unique ids, written in the background during the fault and the recovery, and read
// back afterwards. All acknowledged records must exist then. Only this proves that the recovery lost nothing.
import { errorMessage } from '../errors.ts'
import { unknown } from '../model/known.ts'
import type { Clock } from '../ports/clock.ts'
import type { KafkaProbe, KafkaReader } from '../ports/kafka.ts'
import { type Millis, seconds } from '../units.ts'

export interface LedgerPorts {
  readonly clock: Clock
  readonly kafka: KafkaReader
  readonly probe: KafkaProbe
}

export interface LedgerScore {
  /** The number of records acknowledged with acks=all. */
  readonly acknowledged: number
  /** The number of acknowledged records that are missing. */
  readonly lost: number
  /** The number of missing records that were acknowledged before the last backup began. Undefined if the drill made no backup. */
  readonly lostSaved?: number
  /** The number of missing records by partition, as `topic-partition`. */
  readonly lostIn: Readonly<Record<string, number>>
  /** Partitions that kdr could not read to their end, with the reason. Their records count neither as lost nor as found. */
  readonly unread: Readonly<Record<string, string>>
  /** The number of records that exist more than once. The ledger writes each once, so a restore has loaded them twice. */
  readonly duplicated: number
}

/** How far kdr has read a partition, and why not further. */
interface LedgerReadPosition {
  next: bigint
  end: bigint | null
  why: string
}

const isFullyRead = ({ next, end }: LedgerReadPosition): boolean => end !== null && next >= end

/**
 * Reads until every partition is complete or the time is up. Retries, because a partition without a leader soon gets a new one.
 */
const readAllPartitions = async (
  ports: LedgerPorts,
  topic: string,
  positions: readonly LedgerReadPosition[],
  copies: Map<string, number>,
  signal: AbortSignal,
): Promise<void> => {
  const { clock, kafka } = ports
  for (;;) {
    const open = positions.flatMap((position, partition) => (isFullyRead(position) ? [] : [{ topic, partition }]))
    if (open.length === 0 || signal.aborted) return
    const toUnknownOffsets = (error: unknown) => open.map((at) => ({ ...at, offset: unknown(errorMessage(error), 'ListOffsets') }))
    for (const { partition, offset } of await kafka.offsets({ ask: 'high-watermark' }, open, signal).catch(toUnknownOffsets)) {
      const position = positions[partition]
      if (position === undefined) continue
      if (offset.known) position.end = offset.value
      // When the time is up, every request fails with the same error. An earlier error says more.
      else if (!signal.aborted || position.why === '') position.why = offset.why
      if (offset.known) await readLedgerPartition(ports, { topic, partition }, position, copies, signal)
    }
    if (positions.every(isFullyRead)) return
    await clock.sleep(READ_RETRY_MS, signal).catch(() => {})
  }
}

interface LedgerTopic {
  readonly topic: string
  /** The number of partitions. */
  readonly count: number
}

interface WrittenLedger extends LedgerTopic {
  readonly acknowledged: ReadonlySet<string>
  /** The acknowledged records that a backup has. */
  readonly saved: ReadonlySet<string> | null
}

/** `seen` has the number of copies of each record. */
const readLedger = async (ports: LedgerPorts, { topic, count }: LedgerTopic, signal: AbortSignal) => {
  const seen = new Map<string, number>()
  const readings = Array.from({ length: count }, (): LedgerReadPosition => ({ next: 0n, end: null, why: '' }))
  await readAllPartitions(ports, topic, readings, seen, signal)
  return { seen, readings }
}

const scoreLedger = async (ports: LedgerPorts, { topic, count, acknowledged, saved }: WrittenLedger, signal: AbortSignal): Promise<LedgerScore> => {
  const { seen, readings } = await readLedger(ports, { topic, count }, signal)
  const unread = Object.fromEntries(readings.flatMap((position, at) => (isFullyRead(position) ? [] : [[`${topic}-${at}`, position.why]])))
  const lost = [...acknowledged].map((id) => ({ id, name: `${topic}-${id.split('-')[0]}` })).filter(({ id, name }) => !seen.has(id) && !(name in unread))
  const lostIn: Record<string, number> = {}
  for (const { name } of lost) lostIn[name] = (lostIn[name] ?? 0) + 1
  const duplicated = [...seen.values()].filter((times) => times > 1).length
  const backedUp = saved
  const lostSaved = backedUp === null ? {} : { lostSaved: lost.filter(({ id }) => backedUp.has(id)).length }
  return { acknowledged: acknowledged.size, lost: lost.length, ...lostSaved, lostIn, unread, duplicated }
}

const MAX_STALLED_FETCHES = 20
const READ_RETRY_MS: Millis = seconds(1)

/** Reads a partition from the last position on. Notes an error in `position` and does not throw it. */
const readLedgerPartition = async (
  { kafka }: LedgerPorts,
  at: { topic: string; partition: number },
  position: LedgerReadPosition,
  copies: Map<string, number>,
  signal: AbortSignal,
): Promise<void> => {
  try {
    for (let stalled = 0; !isFullyRead(position); ) {
      const page = await kafka.fetch(at, position.next, { maxBytes: 4_194_304, maxWait: 500 }, signal)
      for (const { key } of page.records) {
        const id = key?.toString() ?? ''
        copies.set(id, (copies.get(id) ?? 0) + 1)
      }
      stalled = page.next > position.next ? 0 : stalled + 1
      if (stalled > MAX_STALLED_FETCHES) throw new Error(`${at.topic}-${at.partition} is not readable after offset ${position.next} of ${position.end}`)
      position.next = page.next
    }
  } catch (error) {
    if (!signal.aborted || position.why === '') position.why = errorMessage(error)
  }
}

export interface DrillLedger {
  readonly topic: string
  /** The number of records acknowledged so far. */
  acknowledged(): number
  /** Marks the beginning of a backup, which must have all records acknowledged so far. */
  markBackupStart(): void
  /** Stops writing. Resolves when no record is in flight. */
  stop(): Promise<void>
  /** Reads the topic and counts stored records without an acknowledgement as acknowledged. Call it before the fault. */
  settle(signal: AbortSignal): Promise<void>
  /**
   * Reads all records back and compares them with the acknowledged ones. Does not throw: unreadable partitions are in `unread`.
   */
  score(signal: AbortSignal): Promise<LedgerScore>
  remove(signal: AbortSignal): Promise<void>
}

const PARTITIONS_PER_BROKER = 2
/** Between two records of a partition. Each record is a request to three brokers, so a quarter of this pause keeps half a core busy. */
const WRITE_INTERVAL_MS: Millis = 100
const ERROR_BACKOFF_MS: Millis = 250
/** The time limit for one record: a partition may have no leader during a session timeout and an election. */
const PRODUCE_TIMEOUT_MS: Millis = seconds(5)

const LEDGER_TOPIC_PREFIX = '__kdr_ledger_'

/** Creates the topic (replication factor 3 or the number of brokers, min ISR 2) and begins to write to every partition. */
export const openLedger = async (ports: LedgerPorts, brokers: readonly number[], signal: AbortSignal): Promise<DrillLedger> => {
  const { clock, probe } = ports
  const topic = `${LEDGER_TOPIC_PREFIX}${clock.randomHex(6)}`
  const replicas = Math.min(3, brokers.length)
  const count = brokers.length * PARTITIONS_PER_BROKER
  const assignments = Array.from({ length: count }, (_, first) =>
    Array.from({ length: replicas }, (__, next) => brokers[(first + next) % brokers.length] ?? -1),
  )
  await probe.createTopic(topic, assignments, { 'min.insync.replicas': String(Math.min(2, replicas)), 'retention.ms': '-1' }, signal)
  const acknowledged = new Set<string>()
  let saved: ReadonlySet<string> | null = null
  const unanswered = new Set<string>()
  const state = { stopped: false }
  const writers = assignments.map((_, partition) => writeUntilStopped(ports, { topic, partition }, { acknowledged, unanswered }, state))
  return {
    topic,
    acknowledged: () => acknowledged.size,
    markBackupStart: () => {
      saved = new Set(acknowledged)
    },
    stop: async () => {
      state.stopped = true
      await Promise.all(writers)
    },
    settle: async (inTime) => {
      if (unanswered.size === 0) return
      const { seen } = await readLedger(ports, { topic, count }, inTime)
      for (const id of unanswered) if (seen.has(id)) acknowledged.add(id)
    },
    score: (inTime) => scoreLedger(ports, { topic, count, acknowledged, saved }, inTime),
    remove: (inTime) => probe.deleteTopic(topic, inTime),
  }
}

/** The ids of sent records. */
interface SentRecordIds {
  readonly acknowledged: Set<string>
  readonly unanswered: Set<string>
}

/**
 * Writes one record at a time. After an error, the record may be stored or not. So the next try has a new id, and no id is
 * written twice.
 */
const writeUntilStopped = async (
  { clock, probe }: LedgerPorts,
  at: { topic: string; partition: number },
  { acknowledged, unanswered }: SentRecordIds,
  state: { readonly stopped: boolean },
): Promise<void> => {
  for (let count = 0; !state.stopped; count += 1) {
    const id = `${at.partition}-${count}-${clock.randomHex(4)}`
    const record = { key: Buffer.from(id), value: Buffer.from(id) }
    try {
      await probe.produce(at, [record], clock.deadline(PRODUCE_TIMEOUT_MS))
      acknowledged.add(id)
      await clock.sleep(WRITE_INTERVAL_MS)
    } catch {
      unanswered.add(id)
      await clock.sleep(ERROR_BACKOFF_MS)
    }
  }
}

export const DRILL_TOPIC = '__kdr_drill_orders'

/** Deletes the ledgers of killed drills. Reports a failure and goes on. */
export const removeOldLedgers = async ({ kafka, probe }: LedgerPorts, signal: AbortSignal, onProblem: (problem: string) => void): Promise<void> => {
  const { partitions } = await kafka.metadata(signal)
  for (const { name } of partitions.topics) {
    if (name.startsWith(LEDGER_TOPIC_PREFIX) || name === DRILL_TOPIC)
      await probe.deleteTopic(name, signal).catch((error: unknown) => onProblem(`kdr could not delete ${name}: ${errorMessage(error)}`))
  }
}
