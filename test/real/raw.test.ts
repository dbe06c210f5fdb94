// Raw batches on real brokers: what leaders answer to good and bad ones, and that reading goes on whoever leads.
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { hasValidBatchCrc, walkBatches } from '../../src/model/batches/batch.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import { patchForProduce } from '../../src/model/batches/rewrite.ts'
import type {
  KafkaBackupReader,
  KafkaRestoreWriter,
  ProducerIdentity,
  RawFetchResult,
  RawProduceResult,
} from '../../src/ports/kafka-backup.ts'
import { type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { waitUntil } from './waiting.ts'

const MIB = 1024 * 1024
const soon = (): AbortSignal => AbortSignal.timeout(30_000)

let lab: ProcessLab
let kafka: KafkaBackupReader & KafkaRestoreWriter
let me: ProducerIdentity

const batchOf = (values: readonly Buffer[]): Buffer => {
  const records = values.map((value, at) => ({
    offset: BigInt(at),
    timestamp: Date.now(),
    key: null,
    value,
    headers: [],
  }))
  const [encoded, ...more] = encodeBatches(records, { codec: 0, maxBytes: 64 * MIB })
  if (encoded === undefined || more.length > 0) throw new Error('not one batch')
  return encoded.batch
}

const ready = (values: readonly string[], sequence: number, who = me): Buffer => {
  const batch = batchOf(values.map((value) => Buffer.from(value)))
  patchForProduce(batch, who, sequence)
  return batch
}

const topic = async (name: string, replicationFactor = 1): Promise<string> => {
  const configs = { 'max.message.bytes': String(16 * MIB), 'min.insync.replicas': '1' }
  expect([...(await kafka.createTopics([{ name, partitions: 1, replicationFactor, configs }], soon()))]).toEqual([])
  return name
}

const produce = async (name: string, batch: Buffer): Promise<RawProduceResult | undefined> =>
  (await kafka.produceRaw([{ topic: name, partition: 0, batch }], soon()))[0]

const fetch = (name: string, offset: bigint, maxBytes = MIB, rack: string | null = null): Promise<RawFetchResult> =>
  kafka.fetchRaw({ topic: name, partition: 0 }, offset, { maxBytes, rack }, soon())

const spans = ({ batches, release }: RawFetchResult): string[] => {
  const all = [...walkBatches(batches)].map((batch) => {
    expect(hasValidBatchCrc(batch.bytes)).toBe(true)
    return `${batch.baseOffset}-${batch.lastOffset}`
  })
  release()
  return all
}

beforeAll(async () => {
  lab = await startProcessLab('raw-batches', '4')
  kafka = lab.clients.kafka
  me = await kafka.producer(soon())
})

afterAll(() => stopProcessLab(lab))

describe('producing and fetching raw record batches', () => {
  test('stores five batches in flight in order, and fetches them back byte for byte', async () => {
    const name = await topic('raw-order')
    const batches = [0, 2, 4, 6, 8].map((sequence) => ready([`value ${sequence}`, 'and another'], sequence))
    const answers = await Promise.all(batches.map((batch) => produce(name, batch)))
    expect(answers.map((answer) => [answer?.error, answer?.baseOffset])).toEqual(
      [0n, 2n, 4n, 6n, 8n].map((base) => [null, base]),
    )
    const got = await fetch(name, 0n)
    expect(got).toMatchObject({ error: null, logStart: 0n, lastStable: 10n, highWatermark: 10n, aborted: [] })
    const payloads = [...walkBatches(got.batches)].map((batch) => batch.bytes.subarray(17).toString('hex'))
    expect(payloads).toEqual(batches.map((batch) => batch.subarray(17).toString('hex')))
    got.release()
  })

  test('stores a batch that is sent twice once, and returns the errors for a sequence gap and a corrupt batch', async () => {
    const name = await topic('raw-refused')
    const first = ready(['a', 'b'], 0)
    expect(await produce(name, first)).toMatchObject({ error: null, baseOffset: 0n })
    expect(await produce(name, first)).toMatchObject({ error: null, baseOffset: 0n })
    expect(await produce(name, ready(['late'], 7))).toMatchObject({ error: 'OUT_OF_ORDER_SEQUENCE_NUMBER' })
    const damaged = batchOf([Buffer.from('carried through')])
    damaged[damaged.length - 3] = (damaged.at(-3) ?? 0) ^ 1
    patchForProduce(damaged, me, 2)
    expect(await produce(name, damaged)).toMatchObject({ error: 'CORRUPT_MESSAGE' })
    const got = await fetch(name, 0n)
    expect(got.highWatermark).toBe(2n)
    expect(spans(got)).toEqual(['0-1'])
  })

  test('fetches partitions together, and omits those that bring no complete batch', async () => {
    const partitions = [0, 1, 2, 3, 4, 5, 6, 7].map((partition) => ({ topic: 'raw-together', partition }))
    await kafka.createTopics([{ name: 'raw-together', partitions: 8, replicationFactor: 1, configs: {} }], soon())
    // Each of the three brokers leads one of the first three partitions, so the large batch is not its first.
    const toBatch = (partition: number) => ready([partition === 7 ? 'x'.repeat(5000) : `in ${partition}`], 0)
    const stored = await kafka.produceRaw(
      partitions.filter(({ partition }) => partition !== 5).map((at) => ({ ...at, batch: toBatch(at.partition) })),
      soon(),
    )
    expect(stored.map(({ error }) => error)).toEqual(Array(7).fill(null))

    const rows = [...partitions, { topic: 'raw-unknown', partition: 0 }].map((at) => ({
      ...at,
      offset: at.partition === 6 ? 9n : 0n,
    }))
    const fetched = await kafka.fetchTogether?.(rows, { maxBytes: 1000, rack: null }, soon())
    expect(rows.filter((at) => fetched?.get(at)).map(({ partition }) => partition)).toEqual([0, 1, 2, 3, 4])
    for (const [{ partition }, { batches, ...result }] of fetched ?? []) {
      expect(result).toMatchObject({ error: null, logStart: 0n, lastStable: 1n, highWatermark: 1n, aborted: [] })
      expect(String(batches)).toContain(`in ${partition}`)
    }
  })

  test('returns no batch at the log end offset, and OFFSET_OUT_OF_RANGE outside the log', async () => {
    const name = await topic('raw-range')
    await produce(name, ready(['a', 'b', 'c'], 0))
    expect(spans(await fetch(name, 3n))).toEqual([])
    expect(await fetch(name, 9n)).toMatchObject({ error: 'OFFSET_OUT_OF_RANGE' })
    await kafka.deleteRecords([{ topic: name, partition: 0, before: 2n }], soon())
    const below = await fetch(name, 1n)
    expect(below).toMatchObject({ error: 'OFFSET_OUT_OF_RANGE' })
    expect(await fetch('raw-not-there', 0n)).toMatchObject({ error: 'UNKNOWN_TOPIC_OR_PARTITION' })
  })

  test('fetches a whole batch that is larger than maxBytes, and the next batch in the next fetch', async () => {
    const name = await topic('raw-large')
    const large = batchOf([Buffer.alloc(6 * MIB, 'x')])
    patchForProduce(large, me, 0)
    expect(await produce(name, large)).toMatchObject({ error: null, baseOffset: 0n })
    await produce(name, ready(['small'], 1))
    const got = await fetch(name, 0n, 100_000)
    expect(got.batches.length).toBe(large.length)
    expect(spans(got)).toEqual(['0-0'])
    expect(spans(await fetch(name, 1n, 100_000))).toEqual(['1-1'])
  })

  test('keeps reading and writing after the leader has changed', async () => {
    const name = await topic('raw-moved', 3)
    expect(await produce(name, ready(['before'], 0))).toMatchObject({ error: null })
    expect(spans(await fetch(name, 0n))).toEqual(['0-0'])
    const leader = async () => (await lab.clients.rows()).find((row) => row.topic === name)?.leader ?? -1
    const before = await leader()
    const state = findLab('raw-batches', `${lab.sandbox.home}/kdr/labs`)?.stateFile ?? ''
    await openLabFaults(state).inject('kill-broker', { broker: before }, soon())
    const other = await kafka.producer(soon())
    await waitUntil('another leads', async () => ![-1, before].includes(await leader()))
    await waitUntil('read from the new leader', async () => {
      const moved = await fetch(name, 0n)
      expect(spans(moved), `error ${moved.error}, high watermark ${moved.highWatermark}`).toEqual(['0-0'])
      return true
    })
    // What was sent to the dead one is known to be lost or answered for; the next goes to the new leader.
    await waitUntil(
      'written to the new leader',
      async () => (await produce(name, ready(['after'], 0, other)))?.error === null,
    )
    expect(spans(await fetch(name, 1n))).toEqual(['1-1'])
  })

  test('names the broker and the partition within 10 s if the leader hangs', async () => {
    const name = await topic('raw-leaderless')
    await produce(name, ready(['a'], 0))
    const row = (await lab.clients.rows()).find((one) => one.topic === name)
    const state = findLab('raw-batches', `${lab.sandbox.home}/kdr/labs`)?.stateFile ?? ''
    expect(spans(await fetch(name, 0n))).toEqual(['0-0'])
    await openLabFaults(state).inject('hang-broker', { broker: row?.leader ?? 1 }, soon())
    const began = performance.now()
    await expect(fetch(name, 1n)).rejects.toMatchObject({
      code: 'no-leader',
      message: expect.stringMatching(new RegExp(`raw-leaderless-0.*broker ${row?.leader}`)),
    })
    expect(performance.now() - began).toBeLessThan(10_000)
  })
})
