// A cluster in memory that loses records and gets them back, with its backup store and the journals of its runs. Each
// action takes a minute. It starts with the topics orders (two partitions), payments and users, and 10 records a log.
import { createSimRunStore } from '../../src/adapters/simulated/run-store.ts'
import { readStoreInventory } from '../../src/backup/prune/inventory.ts'
import { findLossHolds } from '../../src/backup/prune/lost-records.ts'
import { type ResetNote, readAllNotes, writeResetNote } from '../../src/backup/store/reset-notes.ts'
import type { StoredJournalEntry } from '../../src/engine/events.ts'
import { type Known, unknown } from '../../src/model/known.ts'
import { formatPartition, PartitionTable } from '../../src/model/partitions.ts'
import type { ResetTarget } from '../../src/operations/resets/compare.ts'
import { noteLosses } from '../../src/operations/resets/notes.ts'
import type { OffsetQuery, TopicPartition } from '../../src/ports/kafka.ts'
import { minutes } from '../../src/units.ts'
import { makeFakePartition } from './fake-cluster.ts'
import { createMemoryStore } from './memory-store.ts'
import { NO_ABORT } from './no-abort.ts'
import { appendBatch, ProtectedStore } from './protected-store.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from './runs.ts'
import { makeRow, makeTopic } from './survey.ts'

const createRunStore = () =>
  createSimRunStore(new Map(), { throwIfKilled: () => {} } as Parameters<typeof createSimRunStore>[1])

export class LosingCluster extends ProtectedStore {
  /** The logs, such as `orders-0`, whose leaders do not answer. */
  readonly silent = new Set<string>()
  /** The topics that a restore is loading. */
  readonly loading = new Set<string>()
  /** The journals of this machine, and those of the team. */
  readonly runs = { local: createRunStore(), shared: createRunStore() }
  /** What the platform says about the nodes. */
  readonly nodes: object[] = []
  readonly memory

  constructor() {
    const memory = createMemoryStore()
    super(memory)
    this.memory = memory
    let waited = 0
    Object.assign(this.clock, {
      monotonic: () => waited,
      sleep: async (time: number) => {
        waited += time
      },
    })
    this.create('orders', 10, 10)
    this.create('payments', 10)
    this.create('users', 10)
  }

  tick(): number {
    this.now += minutes(1)
    return this.now
  }

  /** Creates a topic with a new id, and with so many records in each partition. */
  create(name: string, ...records: number[]): void {
    this.cluster.topic(name, ...records.map(() => makeFakePartition())).id = `${name} of ${this.tick()}`
    for (const [partition, count] of records.entries()) this.write(`${name}-${partition}`, count)
  }

  getLog(name: string) {
    const at = name.lastIndexOf('-')
    return this.cluster.getPartition({ topic: name.slice(0, at), partition: Number(name.slice(at + 1)) })!
  }

  write(name: string, count: number): void {
    const first = this.tick() - count
    for (let at = 0; at < count; at += 1) appendBatch(this.getLog(name), 1, 0, first + at)
  }

  /** Keeps only the first records of a log. Returns the action that brings its old disk back. */
  cut(name: string, kept: number, how: 'election' | 'rollback' = 'election') {
    const log = this.getLog(name)
    const replace = (batches: Buffer[], ends: ReadonlyMap<number, bigint>) => {
      const end = BigInt(batches.length)
      const epoch = how === 'election' ? log.epoch + 1 : log.epoch
      const getEnd = (one: number) => BigInt(Math.min(Number(ends.get(one) ?? end), batches.length))
      const epochEnds = new Map(Array.from({ length: epoch + 1 }, (_, one) => [one, getEnd(one)]))
      Object.assign(log, { batches, highWatermark: end, lastStable: end, epoch, epochEnds })
      this.tick()
    }
    const { batches, epochEnds } = log
    replace(batches.slice(0, kept), epochEnds)
    return () => replace(batches, epochEnds)
  }

  /** Replaces all topics by empty ones with new ids. Returns the actions that bring the records or the disks back. */
  reset(clusterId = this.cluster.clusterId) {
    const { cluster } = this
    const [former, formerId] = [new Map(cluster.topics), cluster.clusterId]
    cluster.clusterId = clusterId
    for (const [name, { partitions }] of former) this.create(name, ...partitions.map(() => 0))
    return {
      refill: (...names: string[]) => {
        for (const name of names.length > 0 ? names : former.keys())
          cluster.topics.get(name)?.partitions.splice(0, 9, ...former.get(name)!.partitions.map((log) => ({ ...log })))
      },
      returnDisks: () => {
        cluster.clusterId = formerId
        for (const [name, topic] of former) cluster.topics.set(name, topic)
      },
    }
  }

  async save(type: 'auto' | 'full' = 'full', more: { readonly chainId?: string } = {}): Promise<string> {
    this.tick()
    return (await this.backUp(type, more)).name
  }

  /** Makes a backup during which the leader of this log does not answer. */
  async saveWithout(name: string, type: 'auto' | 'full' = 'full'): Promise<string> {
    const [log, { kafka }] = [this.getLog(name), this.cluster]
    const { offsets } = kafka
    log.error = 'TOPIC_AUTHORIZATION_FAILED'
    kafka.offsets = async (...ask) =>
      (await offsets(...ask)).map((one) =>
        formatPartition(one) === name ? { ...one, offset: { known: false, why: 'no answer', by: 'fake' } } : one,
      )
    const backup = await this.save(type)
    kafka.offsets = offsets
    log.error = null
    return backup
  }

  listTopics() {
    return Array.from(this.cluster.topics, ([name, { id }]) => ({ name, id }))
  }

  #hideIfSilent<Value>(row: TopicPartition, value: Known<Value>): Known<Value> {
    return this.silent.has(formatPartition(row)) ? unknown('no answer', 'fake') : value
  }

  readonly kafka = {
    ...this.cluster.kafka,
    metadata: async () => {
      const { clusterId, brokers, complete, topics } = await this.cluster.backup.topics(null)
      const partitions = PartitionTable.of(
        topics.map(({ name, id }) => makeTopic(name, { id, ...(this.loading.has(name) && { isLoading: true }) })),
        topics.flatMap(({ name, partitions }) => partitions.map((one) => makeRow(name, one.partition, [1], one))),
      )
      return { clusterId, brokers, complete, partitions }
    },
    offsets: async (query: OffsetQuery, rows: readonly TopicPartition[]) =>
      (await this.cluster.kafka.offsets(query, rows)).map((answer, at) => {
        const commonTime = 'time' in query ? query.time : undefined
        const time = 'times' in query ? query.times[at] : commonTime
        const found = time === undefined ? answer : { ...answer, ...this.cluster.findByTime(answer, time) }
        return { ...found, offset: this.#hideIfSilent(answer, found.offset) }
      }),
    endOfEpoch: async (rows: readonly (TopicPartition & { readonly epoch: number })[]) =>
      (await this.cluster.kafka.endOfEpoch(rows)).map((one) => ({
        ...one,
        endOffset: this.#hideIfSilent(one, one.endOffset),
      })),
  }

  /** Compares the cluster with its store, and writes the notes. The ports have only what that needs. */
  look(
    occasion: Parameters<typeof noteLosses>[1] = 'check',
    target: object = {},
    world: object = {},
    ports: object = {},
  ) {
    this.tick()
    const { clock } = this
    const access = {
      withoutOutageWait: () => ({ use: (work: (store: unknown) => unknown) => work(this.store) }),
      loadKeyring: async () => null,
    }
    const whole = {
      world: {
        ...{ name: 'lab', kind: 'config', endpoints: [], settings: { bootstrap: [], platform: { kind: 'process' } } },
        ports: { kafka: this.kafka, backup: this.cluster.backup, clock, platform: { members: async () => this.nodes } },
        ...world,
      },
      ports: {
        openLocalState: async () => ({ store: this.runs.local, actor: { user: 'u', host: 'h' } }),
        readRuns: async () => ({ store: this.runs.shared }),
        findPair: async () => null,
        isStoreShared: () => false,
        stores: { isNamed: false },
        ...ports,
      },
      ...{ access, interrupt: NO_ABORT, ...target },
    }
    return noteLosses(whole as unknown as ResetTarget, occasion, NO_ABORT)
  }

  /** Writes the journal of a finished run. */
  addRun(
    started: Parameters<typeof makeRunStarted>[1],
    entries: object[],
    where: 'local' | 'shared' = 'shared',
    begunAt?: number,
  ) {
    const run = `${this.tick()}-${started?.scenario ?? 'single-broker'}-a`
    const all = [makeRunStarted(run, started), ...(entries as StoredJournalEntry[]), makeRunFinished(run)]
    const times = [begunAt]
    writeRunJournal(this.runs[where], run, all, { ...this.clock, now: () => times.pop() ?? this.now })
  }

  async addNote(note: Pick<ResetNote, 'kind'> & Partial<ResetNote>): Promise<void> {
    const [at, { clusterId }] = [this.tick(), this.cluster]
    const defaults = { at, lastSeenAt: at, by: 'a run', clusterId, formerClusterId: clusterId }
    await writeResetNote(this.store, { ...defaults, topics: this.listTopics(), ...note }, NO_ABORT)
  }

  async readNotes(): Promise<readonly ResetNote[]> {
    return (await readAllNotes(this.store, NO_ABORT)).toSorted(
      (one, other) => one.at - other.at || Number(one.kind === 'closed') - Number(other.kind === 'closed'),
    )
  }

  /** Names each note by its kind, and a closing note by its reason. */
  async listNoteKinds(): Promise<readonly string[]> {
    return (await this.readNotes()).map(({ kind, closes }) => (closes ? `closed: ${closes.why}` : kind))
  }

  async findHolds() {
    return findLossHolds(this.store, (await readStoreInventory(this.store, NO_ABORT)).backups, NO_ABORT)
  }

  /** Lists the backups that the prune keeps because of a loss, oldest first. */
  async listHeld(): Promise<readonly string[]> {
    return [...new Set((await this.findHolds()).map(({ backup }) => backup))].sort()
  }
}

/** Returns the cluster after its first backup. */
export const openLosingCluster = async () => {
  const lab = new LosingCluster()
  return { lab, first: await lab.save() }
}
