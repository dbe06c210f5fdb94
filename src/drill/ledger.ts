// The ledger of a drill: records with unique ids, written in the background during the fault and the recovery. All acknowledged
// records must exist afterwards. Only this proves that the recovery lost nothing.
import { wordsOf } from '../errors.ts'
import { type Millis, seconds } from '../units.ts'
import { type LedgerPorts, type LedgerScore, readBack, score } from './read-ledger.ts'
import { DRILL_TOPIC } from './schemas.ts'

export interface Ledger {
  readonly topic: string
  /** The number of records acknowledged so far. */
  acknowledged(): number
  /** Marks the beginning of a backup, which must have all records acknowledged so far. */
  mark(): void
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
const PAUSE: Millis = 100
const AFTER_ERROR: Millis = 250
/** The time limit for one record: a partition may have no leader during a session timeout and an election. */
const PRODUCE: Millis = seconds(5)

const PREFIX = '__kdr_ledger_'

/** Creates the topic (replication factor 3 or the number of brokers, min ISR 2) and begins to write to every partition. */
export const openLedger = async (ports: LedgerPorts, brokers: readonly number[], signal: AbortSignal): Promise<Ledger> => {
  const { clock, probe } = ports
  const topic = `${PREFIX}${clock.randomHex(6)}`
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
  const writers = assignments.map((_, partition) => write(ports, { topic, partition }, { acknowledged, unanswered }, state))
  return {
    topic,
    acknowledged: () => acknowledged.size,
    mark: () => {
      saved = new Set(acknowledged)
    },
    stop: async () => {
      state.stopped = true
      await Promise.all(writers)
    },
    settle: async (inTime) => {
      if (unanswered.size === 0) return
      const { seen } = await readBack(ports, { topic, count }, inTime)
      for (const id of unanswered) if (seen.has(id)) acknowledged.add(id)
    },
    score: (inTime) => score(ports, { topic, count, acknowledged, saved }, inTime),
    remove: (inTime) => probe.deleteTopic(topic, inTime),
  }
}

/** The ids of sent records. */
interface Sent {
  readonly acknowledged: Set<string>
  readonly unanswered: Set<string>
}

/**
 * Writes one record at a time. After an error, the record may be stored or not. So the next try has a new id, and no id is
 * written twice.
 */
const write = async (
  { clock, probe }: LedgerPorts,
  at: { topic: string; partition: number },
  { acknowledged, unanswered }: Sent,
  state: { readonly stopped: boolean },
): Promise<void> => {
  for (let count = 0; !state.stopped; count += 1) {
    const id = `${at.partition}-${count}-${clock.randomHex(4)}`
    const record = { key: Buffer.from(id), value: Buffer.from(id) }
    try {
      await probe.produce(at, [record], clock.deadline(PRODUCE))
      acknowledged.add(id)
      await clock.sleep(PAUSE)
    } catch {
      unanswered.add(id)
      await clock.sleep(AFTER_ERROR)
    }
  }
}

/** Deletes the ledgers of killed drills. Reports a failure and goes on. */
export const removeOldLedgers = async ({ kafka, probe }: LedgerPorts, signal: AbortSignal, tell: (problem: string) => void): Promise<void> => {
  const { partitions } = await kafka.metadata(signal)
  for (const { name } of partitions.topics) {
    if (name.startsWith(PREFIX) || name === DRILL_TOPIC)
      await probe.deleteTopic(name, signal).catch((thrown: unknown) => tell(`kdr could not delete ${name}: ${wordsOf(thrown)}`))
  }
}
