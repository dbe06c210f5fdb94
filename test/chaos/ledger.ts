// What really happened to the records of an incident: which were acknowledged, which disks had them and when, and
// whether their loss left a trace. It uses none of kdr's own readers of disks.
import type { RecordInput } from '../../src/ports/kafka.ts'
import type { LedgerBalance, RecordHarms } from './judge.ts'

/** One partition on the disk of one broker. */
export interface StoredReplica {
  readonly broker: number
  readonly partition: string
  /** An id for each record, which no other record of the cluster has. */
  readonly records: readonly string[]
  /** The records of a transaction that no marker in this log has ended. */
  readonly open: readonly string[]
  /** The records below the checkpoint of the log cleaner, which takes them as compacted. */
  readonly cleaned: readonly string[]
  readonly end: number
  /** From the broker's checkpoint file. */
  readonly highWatermark: number
}

const RECORD_ID_PATTERN = /^<[\w.]+-\d+ \d+>$/

/** The id of the tombstone that deletes the record `id`. */
export const toTombstoneId = (id: string): string => `deleted ${id}`

/** The id of a record of the episode's clients, or null. It is the value, and in a compacted topic also the key. */
export const toRecordId = ({ key, value }: RecordInput): string | null => {
  const id = String(value ?? key)
  if (!RECORD_ID_PATTERN.test(id)) return null
  return value === null ? toTombstoneId(id) : id
}

const nameReplica = ({ partition, broker }: StoredReplica): string => `${partition} on broker ${broker}`

/** The records of transactions that a marker has ended on some disk, and all records outside transactions. */
const listDecided = (replicas: readonly StoredReplica[]): readonly string[] =>
  replicas.flatMap(({ records, open }) => records.filter((id) => !open.includes(id)))

export class IncidentLedger {
  /** The partition of each record that was acknowledged or committed, and that no client has tried to delete. */
  readonly acknowledged = new Map<string, string>()
  /** Records of transactions that no client has tried to commit. */
  readonly uncommitted = new Set<string>()
  /** Brokers whose disks a fault has emptied, replaced or cut. */
  readonly damaged = new Set<number>()
  /** Brokers that show that they may have lost records: the disk is empty, or the machine has rebooted. */
  readonly visiblyDamaged = new Set<number>()
  /** Partitions that the clients reassign, so that a replica may disappear. */
  readonly reassigned = new Set<string>()
  readonly #holders = new Map<string, { readonly partition: string; readonly brokers: Set<number> }>()
  readonly #onceDecided = new Set<string>()
  /** Records that the faults took from every disk, or whose marker they took, and whether that left a trace. */
  readonly #destroyed = new Map<string, boolean>()
  /** The acknowledged records of each replica on an undamaged disk, when kdr was called. */
  readonly #intactReplicas = new Map<string, readonly string[]>()
  /** Records whose segment a fault has removed from some disk. */
  readonly #removed = new Set<string>()
  readonly #deletedReplicas = new Set<string>()
  readonly #readDisks: () => readonly StoredReplica[]

  constructor(readDisks: () => readonly StoredReplica[]) {
    this.#readDisks = readDisks
  }

  /** Call it before a fault changes a disk. */
  recordDisks(): readonly StoredReplica[] {
    const replicas = this.#readDisks()
    for (const { broker, partition, records } of replicas)
      for (const id of records)
        this.#holders.set(id, { partition, brokers: new Set(this.#holders.get(id)?.brokers).add(broker) })
    for (const id of listDecided(replicas)) this.#onceDecided.add(id)
    return replicas
  }

  /** Notes the records that `remove` takes from the beginning of a log. */
  recordRemoval(remove: () => void): void {
    const before = this.#readDisks()
    remove()
    const after = new Map(this.#readDisks().map((replica) => [nameReplica(replica), replica.records]))
    for (const replica of before)
      for (const id of replica.records) if (!after.get(nameReplica(replica))?.includes(id)) this.#removed.add(id)
  }

  /** Whether the record was removed from every replica that has the newest records. Others may still have its bytes. */
  isGivenUp(id: string): boolean {
    return this.#removed.has(id) && this.#destroyed.has(id)
  }

  /** Lists the removed records that no replica has together with the newest ones, so that an election loses either. */
  #listStranded(copies: readonly StoredReplica[]): readonly string[] {
    const ids = copies.flatMap(({ records }) => records)
    const removed = ids.filter((id) => this.#removed.has(id))
    if (removed.length === 0) return []
    const newest = ids.filter((id) => !this.#removed.has(id))
    const longest = copies.filter(({ records }) => newest.every((id) => records.includes(id)))
    return removed.filter((id) => !longest.some(({ records }) => records.includes(id)))
  }

  /**
   * Call it after the faults: from now on, kdr answers for every record that a disk has. A loss has a trace if every
   * broker that had the record is visibly damaged, or has a log that ends before a checkpoint of the partition.
   *
   * If a disk is damaged, a record of a transaction counts only with its marker. Without one, Kafka ends it with the
   * next marker of its producer, whatever the client was told.
   */
  handOver(): void {
    const replicas = this.recordDisks()
    const stored = new Set(replicas.flatMap(({ records }) => records))
    const safe = this.damaged.size > 0 ? new Set(listDecided(replicas)) : stored
    const byPartition = Map.groupBy(replicas, ({ partition }) => partition)
    for (const copies of byPartition.values()) for (const id of this.#listStranded(copies)) safe.delete(id)

    // A commit may still be acknowledged for a record that is already destroyed.
    const seen = Array.from(this.#holders, ([id, { partition }]) => [id, partition] as const)
    for (const [id, partition] of [...this.acknowledged, ...(this.damaged.size > 0 ? seen : [])]) {
      if (safe.has(id)) continue
      const copies = byPartition.get(partition) ?? []
      const committed = Math.max(0, ...copies.map(({ highWatermark }) => highWatermark))
      const showsDamage = (broker: number) =>
        this.visiblyDamaged.has(broker) || (copies.find((copy) => copy.broker === broker)?.end ?? 0) < committed
      const hasLostBytes = !stored.has(id) || this.#onceDecided.has(id)
      const hasTrace = hasLostBytes && [...(this.#holders.get(id)?.brokers ?? [])].every(showsDamage)
      // The leader epochs of a log show that its first segments were removed.
      this.#destroyed.set(id, hasTrace || this.#removed.has(id))
    }

    for (const replica of replicas) {
      const records = replica.records.filter((id) => this.acknowledged.has(id))
      if (records.length > 0 && !this.damaged.has(replica.broker) && !this.reassigned.has(replica.partition))
        this.#intactReplicas.set(nameReplica(replica), records)
    }
  }

  /** Notes the intact replicas that have none of their records now. Call it often: kdr may fetch them again. */
  checkReplicas(): void {
    const current = new Map(this.#readDisks().map((replica) => [nameReplica(replica), replica.records]))
    for (const [name, records] of this.#intactReplicas)
      if (!records.some((id) => current.get(name)?.includes(id))) this.#deletedReplicas.add(name)
  }

  /** `readable`: what a consumer gets. Without it, a record on any disk counts as kept. */
  balance(readable?: ReadonlySet<string>): LedgerBalance {
    const stored = new Set(this.#readDisks().flatMap(({ records }) => records))
    return {
      lost: [...this.acknowledged]
        .filter(([id]) => !(readable ?? stored).has(id))
        .map(([id, partition]) => ({
          partition,
          wasOnDisk: !this.#destroyed.has(id),
          hasTrace: this.#destroyed.get(id) ?? true,
        })),
      uncertain: [...this.#holders].flatMap(([id, { partition }]) =>
        (stored.has(id) && !this.isGivenUp(id)) || this.acknowledged.has(id) ? [] : { partition },
      ),
    }
  }

  /** `readable`: what a read_committed consumer gets. */
  listHarms(readable: ReadonlySet<string> = new Set()): RecordHarms {
    return {
      deletedReplicas: [...this.#deletedReplicas],
      visibleAborted: [...this.uncommitted].filter((id) => readable.has(id) && !this.#destroyed.has(id)),
      revivedKeys: this.#readDisks().flatMap((replica) =>
        this.#listRevivedKeys(replica).map((id) => `${id} on broker ${replica.broker}`),
      ),
    }
  }

  /**
   * The deleted values that a replica has without their tombstone, or will have once the tombstone expires. Below its
   * checkpoint, the cleaner removes tombstones but does not look for the values that they delete.
   */
  #listRevivedKeys({ records, cleaned }: StoredReplica): readonly string[] {
    return records.filter((id) => {
      const tombstone = toTombstoneId(id)
      if (cleaned.includes(tombstone)) return true
      return this.acknowledged.has(tombstone) && !this.#destroyed.has(tombstone) && !records.includes(tombstone)
    })
  }
}
