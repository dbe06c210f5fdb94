// A cluster in memory whose applications work in transactions while kdr looks at it: between any two answers, also of
// one request, they take some steps. They follow Kafka's protocol: markers are written one by one after the decision,
// and the next transaction begins after the last one.
import { minOffset } from '../../src/backup/format/offsets.ts'
import { BATCH_FIELD_OFFSET } from '../../src/model/batches/batch.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import type { OffsetQuery, TopicPartition } from '../../src/ports/kafka.ts'
import {
  FakeCluster,
  makeFakePartition,
  makeTransactionMarker,
  resealBatch,
  TRANSACTIONAL_BIT,
} from './fake-cluster.ts'

export interface LoggedRecord {
  readonly offset: number
  readonly key: string
  /** null outside a transaction. */
  readonly transaction: { state: 'open' | 'committed' | 'aborted'; readonly keys: string[] } | null
}

interface FakeProducer {
  readonly id: bigint
  epoch: number
  state: string
}

const OFFSETS = { topic: '__consumer_offsets', partition: 0 }

const encodeString = (text: string): Buffer => Buffer.concat([Buffer.from([0, text.length]), Buffer.from(text)])

const encodeCommit = (group: string, { topic, partition }: TopicPartition, offset: number) => {
  const value = Buffer.alloc(24)
  value.writeInt16BE(3)
  value.writeBigInt64BE(BigInt(offset), 2)
  const key = [Buffer.from([0, 1]), encodeString(group), encodeString(topic), Buffer.from([0, 0, 0, partition])]
  return { key: Buffer.concat(key), value }
}

export class TransactionalCluster extends FakeCluster {
  readonly records = new Map<string, LoggedRecord[]>()
  /** The most steps between two answers. */
  pace = 3
  readonly #random: () => number
  readonly #newEpochs: boolean
  readonly #applications: Generator<void>[] = []
  readonly #producers: FakeProducer[] = []
  readonly #openSince = new Map<string, Map<bigint, bigint>>()
  readonly #aborted = new Map<string, { producerId: bigint; firstOffset: bigint; marker: bigint }[]>()
  readonly #committed = new Map<string, Map<number, number>>()
  #stopping = false

  /** `newEpochs`: every transaction has a new epoch, as with transaction.version 2. */
  constructor(random: () => number, newEpochs: boolean) {
    super()
    this.#random = random
    this.#newEpochs = newEpochs
    for (const name of ['in', 'middle', 'out', 'debit', 'credit'])
      this.topic(name, makeFakePartition(), makeFakePartition())
    for (const name of [OFFSETS.topic, '__transaction_state']) this.topic(name, makeFakePartition())
    const { offsets } = this.kafka
    this.kafka.offsets = async (query: OffsetQuery, rows: readonly TopicPartition[]) => {
      const answers = new Array<Awaited<ReturnType<typeof offsets>>[number]>(rows.length)
      for (const at of this.#shuffle([...rows.keys()])) {
        this.step()
        answers[at] = (await offsets(query, rows.slice(at, at + 1)))[0] as (typeof answers)[number]
      }
      return answers
    }
    this.kafka.transactions = async () => {
      this.step()
      return this.#producers.map(({ id, state }) => ({ transactionalId: `app-${id}`, producerId: id, state }))
    }
    this.backup.groupOffsets = async () =>
      [...this.#committed].map(([name, rows]) => {
        this.step()
        const [group = '', topic = ''] = name.split(' ')
        const toRow = ([partition, at]: [number, number]) => ({
          topic,
          partition,
          offset: BigInt(at),
          leaderEpoch: -1,
          metadata: '',
        })
        return { group, state: 'Stable', protocolType: 'consumer', offsets: [...rows].map(toRow) }
      })
    this.onFetch = (at, offset) => {
      this.step()
      const log = this.getPartition(at)
      if (log !== undefined) log.aborted = this.#listOf(this.#aborted, at).filter(({ marker }) => marker >= offset)
    }
  }

  #shuffle<T>(items: readonly T[]): T[] {
    return items
      .map((item) => ({ item, rank: this.#random() }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ item }) => item)
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit)
  }

  #listOf<T>(lists: Map<string, T[]>, { topic, partition }: TopicPartition): T[] {
    const list = lists.get(`${topic}-${partition}`) ?? []
    lists.set(`${topic}-${partition}`, list)
    return list
  }

  #openIn({ topic, partition }: TopicPartition): Map<bigint, bigint> {
    const open = this.#openSince.get(`${topic}-${partition}`) ?? new Map<bigint, bigint>()
    this.#openSince.set(`${topic}-${partition}`, open)
    return open
  }

  #append(at: TopicPartition, build: (offset: bigint) => Buffer): number {
    const log = this.getPartition(at) ?? makeFakePartition()
    const offset = log.highWatermark
    log.batches.push(build(offset))
    log.highWatermark += 1n
    log.epochEnds.set(0, log.highWatermark)
    log.lastStable = [...this.#openIn(at).values()].reduce(minOffset, log.highWatermark)
    return Number(offset)
  }

  #write(at: TopicPartition, record: { key: Buffer; value: Buffer }, producer: FakeProducer | null): number {
    return this.#append(at, (offset) => {
      const [built] = encodeBatches([{ offset, timestamp: 1000, headers: [], ...record }], { codec: 0, maxBytes: 1000 })
      const batch = built?.batch ?? Buffer.alloc(0)
      batch.writeBigInt64BE(offset)
      if (producer === null) return batch
      if (!this.#openIn(at).has(producer.id)) this.#openIn(at).set(producer.id, offset)
      batch.writeInt16BE(TRANSACTIONAL_BIT, BATCH_FIELD_OFFSET.attributes)
      batch.writeBigInt64BE(producer.id, BATCH_FIELD_OFFSET.producerId)
      batch.writeInt16BE(producer.epoch, BATCH_FIELD_OFFSET.producerEpoch)
      return resealBatch(batch)
    })
  }

  *#pause(most: number): Generator<void> {
    for (let left = this.#below(most + 1); left >= 0; left -= 1) yield
  }

  /** Returns whether it committed. */
  *#transact(
    producer: FakeProducer,
    rows: readonly { readonly topic: string; readonly key: string }[],
    consumed?: { readonly group: string; readonly at: TopicPartition; readonly offset: number },
  ): Generator<void, boolean> {
    const transaction: LoggedRecord['transaction'] = {
      state: 'open',
      keys: rows.map(({ topic, key }) => `${topic} ${key}`),
    }
    const touched = new Map<string, TopicPartition>()
    producer.state = 'Ongoing'
    for (const { topic, key } of rows) {
      const at = { topic, partition: this.#below(2) }
      const offset = this.#write(at, { key: Buffer.from(key), value: Buffer.alloc(1) }, producer)
      this.#listOf(this.records, at).push({ offset, key, transaction })
      touched.set(`${topic}-${at.partition}`, at)
      yield* this.#pause(8)
    }
    if (consumed !== undefined) {
      this.#write(OFFSETS, encodeCommit(consumed.group, consumed.at, consumed.offset), producer)
      touched.set('offsets', OFFSETS)
      yield
    }
    const commit = this.#random() > 0.15
    transaction.state = commit ? 'committed' : 'aborted'
    producer.state = commit ? 'PrepareCommit' : 'PrepareAbort'
    for (const at of this.#shuffle([...touched.values()])) {
      // Now and then, one marker is very late.
      yield* this.#pause(this.#random() < 0.1 ? 30 : 0)
      const firstOffset = this.#openIn(at).get(producer.id) ?? 0n
      this.#openIn(at).delete(producer.id)
      const marker = BigInt(this.#append(at, (offset) => makeTransactionMarker(Number(offset), producer.id, commit)))
      if (!commit) this.#listOf(this.#aborted, at).push({ producerId: producer.id, firstOffset, marker })
      if (!commit || at !== OFFSETS || consumed === undefined) continue
      const name = `${consumed.group} ${consumed.at.topic}`
      this.#committed.set(name, (this.#committed.get(name) ?? new Map()).set(consumed.at.partition, consumed.offset))
    }
    producer.state = commit ? 'CompleteCommit' : 'CompleteAbort'
    if (this.#newEpochs) producer.epoch += 1
    yield* this.#pause(8)
    return commit
  }

  #addProducer(): FakeProducer {
    const producer = { id: BigInt(this.#producers.length), epoch: 0, state: 'Empty' }
    this.#producers.push(producer)
    return producer
  }

  *#load(): Generator<void> {
    for (let n = 0; !this.#stopping; n += 1) {
      const at = { topic: 'in', partition: this.#below(2) }
      const offset = this.#write(at, { key: Buffer.from(`k${n}`), value: Buffer.alloc(1) }, null)
      this.#listOf(this.records, at).push({ offset, key: `k${n}`, transaction: null })
      yield* this.#pause(20)
    }
  }

  *#transfer(producer: FakeProducer): Generator<void> {
    for (let n = 0; !this.#stopping; n += 1)
      yield* this.#transact(
        producer,
        ['debit', 'credit'].map((topic) => ({ topic, key: `${producer.id}-${n}` })),
      )
  }

  /** Copies committed records, and commits its offset in the same transaction. */
  *#copy(producer: FakeProducer, at: TopicPartition, to: string): Generator<void> {
    for (let position = 0; !this.#stopping; yield) {
      const stable = this.getPartition(at)?.lastStable ?? 0n
      const next = this.#listOf(this.records, at)
        .filter(({ offset, transaction }) => offset >= position && offset < stable && transaction?.state !== 'aborted')
        .slice(0, 3)
      const offset = (next.at(-1)?.offset ?? -1) + 1
      const rows = next.map(({ key }) => ({ topic: to, key }))
      if (offset > 0 && (yield* this.#transact(producer, rows, { group: `to-${to}`, at, offset }))) position = offset
    }
  }

  /** Three producers of transfers, and two stages that copy `in` to `middle` and `out`, each with two producers. */
  start(): void {
    this.#applications.push(this.#load(), ...[0, 1, 2].map(() => this.#transfer(this.#addProducer())))
    for (const partition of [0, 1])
      this.#applications.push(
        this.#copy(this.#addProducer(), { topic: 'in', partition }, 'middle'),
        this.#copy(this.#addProducer(), { topic: 'middle', partition }, 'out'),
      )
  }

  step(count = this.#below(this.pace + 1)): void {
    for (let left = count; left > 0; left -= 1) this.#applications[this.#below(this.#applications.length)]?.next()
  }

  /** Lets every transaction end. */
  stop(): void {
    this.#stopping = true
    for (const application of this.#applications) Array.from(application)
  }
}
