// What really happened to the records of an incident: which were acknowledged, which disks had them and when, and
// whether their loss left a trace. It uses none of kdr's own readers of disks.
import { groupBy } from '../../src/collections.ts'
import type { LedgerBalance } from './judge.ts'

/** One partition on the disk of one broker. */
export interface StoredReplica {
  readonly broker: number
  readonly partition: string
  /** An id for each record, which no other record of the cluster has. */
  readonly records: readonly string[]
  readonly end: number
  /** From the broker's checkpoint file. */
  readonly highWatermark: number
}

export class IncidentLedger {
  /** The partition of each record. */
  readonly acknowledged = new Map<string, string>()
  /** Brokers that show that they may have lost records: the disk is empty, or the machine has rebooted. */
  readonly visiblyDamaged = new Set<number>()
  readonly #holders = new Map<string, { readonly partition: string; readonly brokers: Set<number> }>()
  /** Records that the faults took from every disk, and whether that left a trace. */
  readonly #destroyed = new Map<string, boolean>()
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
    return replicas
  }

  /**
   * Call it after the faults: from now on, kdr answers for every record that a disk has. A loss has a trace if every
   * broker that had the record is visibly damaged, or has a log that ends before a checkpoint of the partition.
   */
  handOver(): void {
    const replicas = this.recordDisks()
    const stored = new Set(replicas.flatMap(({ records }) => records))
    const byPartition = groupBy(replicas, ({ partition }) => partition)
    for (const [id, partition] of this.acknowledged) {
      if (stored.has(id)) continue
      const copies = byPartition.get(partition) ?? []
      const committed = Math.max(0, ...copies.map(({ highWatermark }) => highWatermark))
      const showsDamage = (broker: number) =>
        this.visiblyDamaged.has(broker) || (copies.find((copy) => copy.broker === broker)?.end ?? 0) < committed
      this.#destroyed.set(id, [...(this.#holders.get(id)?.brokers ?? [])].every(showsDamage))
    }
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
        stored.has(id) || this.acknowledged.has(id) ? [] : { partition },
      ),
    }
  }
}
