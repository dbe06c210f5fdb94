// Writes and reads ordinary records, for backup tests in which their content does not matter.
import { randomBytes } from 'node:crypto'
import { walkBatches } from '../../src/model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../src/model/batches/records.ts'
import { patchForProduce } from '../../src/model/batches/rewrite.ts'
import type { KafkaReader } from '../../src/ports/kafka.ts'
import type { KafkaBackupReader, KafkaRestoreWriter } from '../../src/ports/kafka-backup.ts'
import { newDeadline } from './waiting.ts'

export interface TestProducer {
  /** Its records are kept for ever, unless `configs` say otherwise. */
  createTopic(name: string, configs?: Readonly<Record<string, string>>, partitions?: number): Promise<void>
  /** Writes to partition 0, with timestamp `at`. */
  writeValues(topic: string, values: readonly (string | Buffer)[], at?: number): Promise<void>
  /** Writes this many incompressible bytes, 1,000 per record. */
  writeBulk(topic: string, bytes: number): Promise<void>
  /** Reads partition 0. */
  readValues(topic: string): Promise<readonly string[]>
  count(topic: string): Promise<number>
}

export const openTestProducer = async (
  kafka: KafkaBackupReader & KafkaRestoreWriter & Pick<KafkaReader, 'offsets'>,
): Promise<TestProducer> => {
  const producerIdentity = await kafka.producer(newDeadline())
  const sequences = new Map<string, number>()
  const write = async (topic: string, records: readonly DecodedRecord[]): Promise<void> => {
    for (const { batch } of encodeBatches(records, { codec: 0, maxBytes: 500_000 })) {
      const sequence = sequences.get(topic) ?? 0
      patchForProduce(batch, producerIdentity, sequence)
      const [answer] = await kafka.produceRaw([{ topic, partition: 0, batch }], newDeadline())
      if (answer?.error !== null) throw new Error(`${topic}: ${answer?.error} ${answer?.message}`)
      sequences.set(topic, sequence + ([...walkBatches(batch)][0]?.count ?? 0))
    }
  }
  const read = async (topic: string): Promise<readonly DecodedRecord[]> => {
    const found: DecodedRecord[] = []
    const [start] = await kafka.offsets({ kind: 'log-start' }, [{ topic, partition: 0 }], newDeadline())
    for (let offset = start?.offset.known === true ? start.offset.value : 0n; ;) {
      const { batches, error, lastStable, release } = await kafka.fetchRaw(
        { topic, partition: 0 },
        offset,
        { maxBytes: 1 << 20, rack: null },
        newDeadline(),
      )
      const from = offset
      for (const batch of walkBatches(Buffer.from(batches))) {
        found.push(...decodeRecords(batch).filter((record) => record.offset >= from))
        offset = batch.lastOffset + 1n
      }
      release()
      if (error !== null) throw new Error(`${topic}: ${error}`)
      if (offset >= lastStable) return found
    }
  }
  const makeRecord = (value: Buffer, at: number, index: number): DecodedRecord => ({
    offset: BigInt(index),
    timestamp: at,
    key: Buffer.from(`k${index}`),
    value,
    headers: [],
  })
  return {
    createTopic: async (name, configs = {}, partitions = 1) => {
      sequences.delete(name)
      const all = { 'retention.ms': '-1', 'min.insync.replicas': '1', ...configs }
      const refused = await kafka.createTopics(
        [{ name, partitions, replicationFactor: 3, configs: all }],
        newDeadline(),
      )
      if (refused.size > 0) throw new Error(`${name}: ${[...refused.values()].join()}`)
    },
    writeValues: (topic, values, at = Date.now()) =>
      write(
        topic,
        values.map((value, index) => makeRecord(Buffer.from(value), at, index)),
      ),
    writeBulk: (topic, bytes) =>
      write(
        topic,
        Array.from({ length: bytes / 1000 }, (_, index) => makeRecord(randomBytes(970), Date.now(), index)),
      ),
    readValues: async (topic) => (await read(topic)).map(({ value }) => value?.toString('latin1') ?? 'null'),
    count: async (topic) => (await read(topic)).length,
  }
}
