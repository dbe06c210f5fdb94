// A topic that a test writes to, trims, compacts, truncates and recreates between backups. Every record has another value.
import { createSeededRandom, createSimClock, ProcessLife, VirtualTime } from '../../src/adapters/simulated/clock.ts'
import { createBackup } from '../../src/backup/create/create-backup.ts'
import { BATCH_FIELD_OFFSET, walkBatches } from '../../src/model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../src/model/batches/records.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import {
  FakeCluster,
  type FakePartition,
  makeBatch,
  makeFakePartition,
  makeTransactionMarker,
  resealBatch,
  TRANSACTIONAL_BIT,
} from './fake-cluster.ts'
import { NO_ABORT } from './no-abort.ts'

const TOPIC = 'events'

export class ChangingTopic {
  readonly cluster = new FakeCluster()
  readonly clock = createSimClock(new VirtualTime(), createSeededRandom(1, 'clock'), new ProcessLife(1))
  readonly store: BackupStore
  #written = 0
  #ids = 0

  constructor(store: BackupStore) {
    this.store = store
    this.cluster.topic('other', makeFakePartition(makeBatch(0, 1)))
    this.recreate()
  }

  get #log(): FakePartition {
    if (!this.cluster.topics.has(TOPIC)) this.recreate()
    return this.cluster.getPartition({ topic: TOPIC, partition: 0 }) as FakePartition
  }

  #setBatches(batches: Buffer[], end: bigint): void {
    const log = this.#log
    Object.assign(log, { batches, highWatermark: end, lastStable: end })
    log.epochEnds.set(log.epoch, end)
  }

  /** Appends one batch. */
  append(records: readonly Omit<DecodedRecord, 'offset'>[], isTransaction = false): void {
    const { batches, highWatermark: from, epoch } = this.#log
    const [encoded] = encodeBatches(
      records.map((record) => ({ ...record, offset: 0n })),
      { codec: 1, maxBytes: 1 << 30 },
    )
    if (encoded === undefined) return
    const { batch } = encoded
    const end = from + BigInt(records.length)
    batch.writeBigInt64BE(from, BATCH_FIELD_OFFSET.baseOffset)
    batch.writeInt32BE(epoch, BATCH_FIELD_OFFSET.leaderEpoch)
    if (isTransaction) {
      batch.writeInt16BE(
        batch.readInt16BE(BATCH_FIELD_OFFSET.attributes) | TRANSACTIONAL_BIT,
        BATCH_FIELD_OFFSET.attributes,
      )
      batch.writeBigInt64BE(7n, BATCH_FIELD_OFFSET.producerId)
      this.#setBatches([...batches, resealBatch(batch), makeTransactionMarker(Number(end), 7n, true)], end + 1n)
    } else this.#setBatches([...batches, batch], end)
  }

  /** Appends one batch with these timestamps, and returns the values: `r1`, `r2` and so on. */
  write(timestamps: readonly number[], isTransaction = false): readonly string[] {
    const records = timestamps.map((timestamp) => ({
      timestamp,
      key: null,
      value: Buffer.from(`r${++this.#written}`),
      headers: [],
    }))
    this.append(records, isTransaction)
    return records.map(({ value }) => String(value))
  }

  purge(): void {
    Object.assign(this.#log, { batches: [], logStart: this.#log.highWatermark })
  }

  /** Removes every other batch with records, but not the last one. */
  compact(): void {
    const log = this.#log
    log.batches = log.batches.filter(
      (batch, at) => at % 2 === 1 || at >= log.batches.length - 2 || walkBatches(batch).next().value?.control,
    )
  }

  /** Loses the last batch with records in an unclean election. */
  truncate(): void {
    const log = this.#log
    const all = [...walkBatches(Buffer.concat(log.batches))]
    const at = all.findLastIndex(({ control }) => !control)
    if (at < 0) return
    const end = all[at]?.baseOffset ?? 0n
    for (const [epoch, was] of log.epochEnds) log.epochEnds.set(epoch, was < end ? was : end)
    log.epoch += 1
    this.#setBatches(log.batches.slice(0, at), end)
  }

  delete(): void {
    this.cluster.topics.delete(TOPIC)
  }

  recreate(): void {
    this.delete()
    this.cluster.topic(TOPIC, makeFakePartition()).id = `events-${++this.#ids}`
  }

  /** Recreates the topic with its records, in one batch from offset 0. */
  restore(): void {
    const records = [...walkBatches(Buffer.concat(this.#log.batches))].flatMap((batch) =>
      batch.control ? [] : decodeRecords(batch),
    )
    this.recreate()
    this.append(records)
  }

  /** Makes a backup, with half a minute before and after it. */
  async backUp(type: 'full' | 'auto' = 'auto'): Promise<string> {
    const { cluster, store, clock } = this
    const options = {
      type,
      topics: [],
      schemasTopic: '_schemas',
      compression: 'none',
      encryption: null,
      bytesPerSecond: null,
      rack: null,
      parallel: 1,
      kdrVersion: '0',
      holder: 'a test',
    } as const
    await clock.sleep(30_000, NO_ABORT)
    const { name } = await createBackup(
      options,
      { backup: cluster.backup, kafka: cluster.kafka, schemas: async () => null, store, clock },
      () => {},
      NO_ABORT,
    )
    await clock.sleep(30_000, NO_ABORT)
    return name
  }
}
