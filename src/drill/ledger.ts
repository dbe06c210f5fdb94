// The ledger is a topic with which a drill checks that a recovery loses nothing. The drill writes records with unique
// ids in the background while it breaks and recovers the cluster, and remembers which were acknowledged. Afterwards it
// reads the topic back, and every acknowledged record must be there.
import { partitionByMurmur2 } from '../backup/recover/route-records.ts'
import { errorMessage } from '../errors.ts'
import { unknown } from '../model/known.ts'
import type { Clock } from '../ports/clock.ts'
import type { KafkaProbe, KafkaReader, KafkaRecord } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import { type Instant, MIB, type Millis, seconds } from '../units.ts'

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
  /**
   * The number of missing records that were acknowledged before the last backup began. Undefined if the drill made no
   * backup.
   */
  readonly lostSaved?: number
  /**
   * The time from the first missing record to the last acknowledged one. Set only in a drill with continuous backups.
   */
  readonly lostSeconds?: number
  /** The number of missing records by partition, as `topic-partition`. */
  readonly lostIn: Readonly<Record<string, number>>
  /**
   * Partitions that kdr could not read to their end, with the reason. Their records count neither as lost nor as found.
   */
  readonly unread: Readonly<Record<string, string>>
  /**
   * The number of records that exist more than once. The ledger writes each once, so a restore has loaded them twice.
   */
  readonly duplicated: number
}

/** How far kdr has read a partition, and the last error that stopped it. */
interface LedgerReadPosition {
  next: bigint
  end: bigint | null
  why: string
}

const isFullyRead = ({ next, end }: LedgerReadPosition): boolean => end !== null && next >= end

const MAX_STALLED_FETCHES = 20
const READ_RETRY_MS: Millis = seconds(1)

/** Reads until every partition is complete or the time is up. Returns the incomplete partitions, with the reason. */
export const readTopicRecords = async (
  { clock, kafka }: Pick<LedgerPorts, 'clock' | 'kafka'>,
  topic: string,
  partitions: number,
  onRecord: (record: KafkaRecord) => void,
  signal: AbortSignal,
): Promise<LedgerScore['unread']> => {
  const positions = Array.from({ length: partitions }, (): LedgerReadPosition => ({ next: 0n, end: null, why: '' }))

  const readPartition = async (partition: number, position: LedgerReadPosition, end: bigint): Promise<void> => {
    position.end = end
    for (let stalled = 0; !isFullyRead(position);) {
      const page = await kafka.fetch({ topic, partition }, position.next, { maxBytes: 4 * MIB, maxWait: 500 }, signal)
      for (const record of page.records) onRecord(record)
      stalled = page.next > position.next ? 0 : stalled + 1
      if (stalled > MAX_STALLED_FETCHES)
        throw new Error(`${topic}-${partition} is not readable after offset ${position.next} of ${position.end}`)
      position.next = page.next
    }
  }

  const readUnfinishedPartitions = async (): Promise<void> => {
    const unfinished = positions.flatMap((position, partition) => (isFullyRead(position) ? [] : [{ topic, partition }]))
    if (unfinished.length === 0 || signal.aborted) return
    const toUnknownOffsets = (error: unknown) =>
      unfinished.map((at) => ({ ...at, offset: unknown(errorMessage(error), 'ListOffsets') }))
    const ends = await kafka.offsets({ kind: 'high-watermark' }, unfinished, signal).catch(toUnknownOffsets)
    for (const { partition, offset } of ends) {
      const position = positions[partition]
      if (position === undefined) continue
      const why = offset.known ? await readPartition(partition, position, offset.value).catch(errorMessage) : offset.why
      // After the deadline, every request fails with the same timeout. Keep an earlier error, which says more.
      if (why !== undefined && (!signal.aborted || position.why === '')) position.why = why
    }
  }

  // Retry, because a partition without a leader soon gets one. After the deadline, `positions` shows what is unread.
  await poll(clock, readUnfinishedPartitions, {
    until: () => positions.every(isFullyRead),
    every: READ_RETRY_MS,
    signal,
  }).catch(() => {})
  return Object.fromEntries(
    positions.flatMap((position, partition) =>
      isFullyRead(position) ? [] : [[`${topic}-${partition}`, position.why]],
    ),
  )
}

/** Reads the ledger's topic. `copies` in the result counts how often each record exists. */
const readLedger = async (ports: LedgerPorts, topic: string, partitions: number, signal: AbortSignal) => {
  const copies = new Map<string, number>()
  const count = ({ key }: KafkaRecord) => {
    const id = key?.toString() ?? ''
    copies.set(id, (copies.get(id) ?? 0) + 1)
  }
  return { copies, unread: await readTopicRecords(ports, topic, partitions, count, signal) }
}

/**
 * Measures the time from the first lost record to the last acknowledged one. `times` is in order of acknowledgement.
 */
const measureLostSeconds = (times: ReadonlyMap<string, Instant>, lost: ReadonlySet<string>): number => {
  const rows = [...times]
  const first = rows.find(([id]) => lost.has(id))
  return first === undefined ? 0 : ((rows.at(-1) ?? first)[1] - first[1]) / 1000
}

/**
 * Compares the records that were read with the acknowledged ones. `saved` has the ids that the last backup must
 * contain.
 */
const scoreLedger = (
  topic: string,
  { copies, unread }: Awaited<ReturnType<typeof readLedger>>,
  acknowledged: ReadonlySet<string>,
  saved: ReadonlySet<string> | null,
  times: ReadonlyMap<string, Instant> | null,
): LedgerScore => {
  // An id begins with the number of its partition (see `createId`).
  const toPartitionName = (id: string) => `${topic}-${id.split('-')[0]}`
  const lost = [...acknowledged].filter((id) => !copies.has(id) && !(toPartitionName(id) in unread))
  const lostIn = Object.fromEntries([...Map.groupBy(lost, toPartitionName)].map(([name, ids]) => [name, ids.length]))
  const duplicated = [...copies.values()].filter((count) => count > 1).length
  const lostSaved = saved === null ? {} : { lostSaved: lost.filter((id) => saved.has(id)).length }
  const lostSeconds = times === null ? {} : { lostSeconds: measureLostSeconds(times, new Set(lost)) }

  return {
    acknowledged: acknowledged.size,
    lost: lost.length,
    ...lostSaved,
    ...lostSeconds,
    lostIn,
    unread,
    duplicated,
  }
}

export interface DrillLedger {
  readonly topic: string
  /** The number of records acknowledged so far. */
  acknowledged(): number
  /**
   * Records that a backup begins, which must contain all records acknowledged so far. If `at` is given, the backup
   * began at that time instead, and the score then includes `lostSeconds`.
   */
  markBackupStart(at?: Instant): void
  /** Stops writing. Resolves when no record is in flight. */
  stop(): Promise<void>
  /** Writes this many records to partition 0, as a producer does in a recreated topic with one partition. */
  append(records: number, signal: AbortSignal): Promise<void>
  /**
   * Finds the records that were stored although their send failed, and counts them as acknowledged. Call it before the
   * fault.
   */
  settle(signal: AbortSignal): Promise<void>
  /**
   * Reads all records back and compares them with the acknowledged ones. Does not throw: unreadable partitions are in
   * `unread`.
   */
  score(signal: AbortSignal): Promise<LedgerScore>
  remove(signal: AbortSignal): Promise<void>
}

const PARTITIONS_PER_BROKER = 2
/** The pause between two records of a partition. A much shorter pause would cost the brokers a lot of CPU. */
const LEDGER_WRITE_INTERVAL_MS: Millis = 100
const ERROR_BACKOFF_MS: Millis = 250
/** The time limit for one record: a partition may have no leader during a session timeout and an election. */
const PRODUCE_TIMEOUT_MS: Millis = seconds(5)

const LEDGER_TOPIC_PREFIX = '__kdr_ledger_'

/**
 * Creates the topic (replication factor 3 or the number of brokers, min ISR 2) and begins to write to every partition.
 */
export const openLedger = async (
  ports: LedgerPorts,
  brokers: readonly number[],
  signal: AbortSignal,
  writeInterval: Millis = LEDGER_WRITE_INTERVAL_MS,
): Promise<DrillLedger> => {
  const { clock, probe } = ports
  const topic = `${LEDGER_TOPIC_PREFIX}${clock.randomHex(6)}`
  const replicas = Math.min(3, brokers.length)
  const partitionCount = brokers.length * PARTITIONS_PER_BROKER
  const assignments = Array.from({ length: partitionCount }, (_, first) =>
    Array.from({ length: replicas }, (__, next) => brokers[(first + next) % brokers.length] ?? -1),
  )
  await probe.createTopic(
    topic,
    assignments,
    { 'min.insync.replicas': String(Math.min(2, replicas)), 'retention.ms': '-1' },
    signal,
  )

  const acknowledged = new Set<string>()
  let idsInLastBackup: ReadonlySet<string> | null = null
  const acknowledgedAt = new Map<string, Instant>()
  // This is set if the score must include `lostSeconds`.
  let isTimed = false
  // These records got an error or no answer, but may have been stored.
  const unanswered = new Set<string>()
  let stopped = false

  /**
   * Creates a unique id. It is also the record's key, and is chosen so that the Java client would use this partition.
   */
  const createId = (partition: number, sent: number): string => {
    const unique = `${partition}-${sent}-${clock.randomHex(4)}`
    let suffix = 0
    while (partitionByMurmur2(Buffer.from(`${unique}-${suffix}`), partitionCount) !== partition) suffix += 1
    return `${unique}-${suffix}`
  }

  // After an error, the record may be stored or not. So the next try has a new id, and no id is written twice.
  const writers = assignments.map(async (_, partition) => {
    for (let sent = 0; !stopped; sent += 1) {
      const id = createId(partition, sent)
      try {
        await probe.produce(
          { topic, partition },
          [{ key: Buffer.from(id), value: Buffer.from(id) }],
          clock.deadline(PRODUCE_TIMEOUT_MS),
        )
        acknowledged.add(id)
        acknowledgedAt.set(id, clock.now())
        await clock.sleep(writeInterval)
      } catch {
        unanswered.add(id)
        await clock.sleep(ERROR_BACKOFF_MS)
      }
    }
  })

  return {
    topic,
    acknowledged: () => acknowledged.size,
    markBackupStart: (at) => {
      isTimed = at !== undefined
      idsInLastBackup = new Set(
        [...acknowledged].filter((id) => at === undefined || (acknowledgedAt.get(id) ?? at) < at),
      )
    },
    stop: async () => {
      stopped = true
      await Promise.all(writers)
    },
    append: async (records, deadline) => {
      const ids = Array.from({ length: records }, (_, index) =>
        createId(index % partitionCount, acknowledged.size + index),
      )
      await probe.produce(
        { topic, partition: 0 },
        ids.map((id) => ({ key: Buffer.from(id), value: Buffer.from(id) })),
        deadline,
      )
      for (const id of ids) acknowledged.add(id)
    },
    settle: async (deadline) => {
      if (unanswered.size === 0) return
      const { copies } = await readLedger(ports, topic, partitionCount, deadline)
      for (const id of unanswered) if (copies.has(id)) acknowledged.add(id)
    },
    score: async (deadline) =>
      scoreLedger(
        topic,
        await readLedger(ports, topic, partitionCount, deadline),
        acknowledged,
        idsInLastBackup,
        isTimed ? acknowledgedAt : null,
      ),
    remove: (deadline) => probe.deleteTopic(topic, deadline),
  }
}

/** The topic for the sample records of a Schema Registry drill (see prepare.ts). */
export const DRILL_TOPIC = '__kdr_drill_orders'

/** Deletes the ledgers of killed drills. Reports a failure and goes on. */
export const removeOldLedgers = async (
  { kafka, probe }: LedgerPorts,
  signal: AbortSignal,
  onProblem: (problem: string) => void,
): Promise<void> => {
  const { partitions } = await kafka.metadata(signal)
  for (const { name } of partitions.topics) {
    if (name.startsWith(LEDGER_TOPIC_PREFIX) || name === DRILL_TOPIC)
      await probe
        .deleteTopic(name, signal)
        .catch((error: unknown) => onProblem(`kdr could not delete ${name}: ${errorMessage(error)}`))
  }
}
