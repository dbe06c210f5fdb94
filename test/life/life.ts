// A random life of a cluster beside the tasks of kdr protect: writes, mistakes, merges, new chains and prunes. The
// cluster is then emptied, and restored to random moments. kdr's clock and the records' timestamps are shifted, so that
// days pass in no time.
import { createSeededRandom, type SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { createBackup } from '../../src/backup/create/create-backup.ts'
import type { BackupManifest } from '../../src/backup/format/manifest.ts'
import { createProtectTasks } from '../../src/backup/protect/protector.ts'
import { completeProtectSchedule, type ProtectSetup, ProtectStatus } from '../../src/backup/protect/status.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import { days, hours, minutes, seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { chooseSeeds } from '../helpers/repetitions.ts'
import { openSimulation } from '../simulated/harness.ts'
import { operate } from '../simulated/operations.ts'
import { composeRestore } from '../simulated/restore-setup.ts'
import type { Simulation } from '../simulated/simulation.ts'
import {
  judgeRestore,
  type LedgerEntry,
  type LedgerState,
  type LedgerTopic,
  REWOUND_TOPIC,
  type RestoredTopic,
  type RestorePoint,
  SHORT_RETENTION,
} from './ledger.ts'

export const LIFE_GROUP = 'billing'

/** One broker, on which neither retention nor compaction runs by itself. */
export interface LifeCluster extends Pick<Simulation, 'ports' | 'write' | 'endpoints'> {
  addPartitions(topic: string, total: number): Promise<void>
  /** Waits until the broker shows the topic as the ledger has it. */
  awaitTopic(name: string, topic: LedgerTopic | undefined): Promise<unknown>
  /** Reads the topics without kdr's code. */
  read(): Promise<ReadonlyMap<string, RestoredTopic>>
  deleteAll(): Promise<void>
}

/** KDR_SEED=7,12 names the seeds, and KDR_SEEDS gives their number. */
export const chooseLifeSeeds = (count: number): readonly number[] =>
  chooseSeeds(Number(process.env['KDR_SEEDS'] ?? count))

const STEPS = 60
const RESTORES = 2
/** These topics are never deleted, so that kdr protect sees no reset. */
const LASTING_TOPICS = ['orders', 'payments', 'audit']
const PASSING_TOPICS = ['x.y', 'tmp']
const SETTINGS = [
  ['retention.ms', SHORT_RETENTION],
  ['retention.ms', '-1'],
  ['cleanup.policy', 'compact'],
  ['max.message.bytes', '4000000'],
] as const

class Life {
  readonly ledger: LedgerEntry[] = []
  readonly store = createMemoryStore()
  readonly chainStarts = new Set<number>()
  readonly #cluster: LifeCluster
  readonly #random: SeededRandom
  readonly #setup: ProtectSetup
  #tasks: ReturnType<typeof createProtectTasks>
  #state: LedgerState = new Map()
  #serial = 0
  /** A life is shorter than the brokers' default retention. */
  #shift = -days(6)

  constructor(cluster: LifeCluster, random: SeededRandom) {
    this.#cluster = cluster
    this.#random = random
    const { backup, kafka, clock } = cluster.ports
    const reading = { topics: [], schemasTopic: '_schemas', bytesPerSecond: null, rack: null, parallel: 2 }
    this.#setup = {
      cluster: 'prod',
      options: { ...reading, type: 'auto', compression: 'none', encryption: null, kdrVersion: '0', holder: 'test' },
      ports: {
        backup,
        kafka,
        schemas: async () => null,
        store: this.store,
        clock: { ...clock, now: () => Math.floor(clock.now()) + this.#shift },
      },
      schedule: completeProtectSchedule({}),
      keyring: null,
      deletions: {
        policy: { keepDays: 1 },
        listInUse: async () => [],
        journal: async (_what, _objects, remove) => void (await remove()),
      },
      takeSurvey: () => Promise.reject(new Error('not in this test')),
      resumeCommand: 'kdr backup create',
    }
    this.#tasks = this.#startProtect()
  }

  #startProtect() {
    return createProtectTasks(this.#setup, new ProtectStatus(this.#setup.ports.clock, () => {}))
  }

  pick<T>(items: readonly T[]): T {
    return items[this.#random.between(0, items.length - 1)] as T
  }

  #note(what: string, destroys = false): void {
    this.ledger.push({ at: this.#setup.ports.clock.now(), what, destroys, state: this.#state })
    this.#shift += seconds(2)
  }

  #record(what: string, name: string, topic: LedgerTopic | undefined, destroys = false): void {
    const state = new Map(this.#state)
    if (topic === undefined) state.delete(name)
    else state.set(name, topic)
    this.#state = state
    this.#note(`${what} ${name}`, destroys)
  }

  async #reshape(what: string, name: string, topic: LedgerTopic | undefined): Promise<void> {
    await this.#cluster.awaitTopic(name, topic)
    this.#record(what, name, topic, topic === undefined)
  }

  #pickLog(name = this.pick([...this.#state.keys()])) {
    const topic = this.#state.get(name) as LedgerTopic
    const [partition, log] = this.pick([...topic.logs.entries()])
    return { name, topic, partition, log }
  }

  async create(name: string): Promise<void> {
    const partitions = this.#random.between(1, 2)
    await this.#cluster.write.restore.createTopics([{ name, partitions, replicationFactor: 1, configs: {} }], NO_ABORT)
    const logs = Array.from({ length: partitions }, () => ({ start: 0, values: [] }))
    await this.#reshape('create', name, { incarnation: ++this.#serial, settings: {}, logs, position: null })
    if (LASTING_TOPICS.includes(name) || this.#random.next() < 0.7) await this.write(name)
  }

  async createOrDelete(): Promise<void> {
    const name = this.pick(PASSING_TOPICS)
    if (this.#state.has(name)) {
      await this.#cluster.write.restore.deleteTopics([name], NO_ABORT)
      await this.#reshape('delete', name, undefined)
      if (this.#random.next() < 0.5) return
    }
    await this.create(name)
  }

  async write(chosen?: string): Promise<void> {
    const { name, topic, partition, log } = this.#pickLog(chosen)
    const values = Array.from({ length: this.pick([1, 2, 5]) }, () => `v${++this.#serial}`)
    const timestamp = this.#setup.ports.clock.now()
    const records = values.map((text, at) => ({
      offset: BigInt(at),
      timestamp,
      key: Buffer.from(text),
      value: Buffer.from(text),
      headers: [],
    }))
    const rows = encodeBatches(records, { codec: 0, maxBytes: 1 << 20 }).map(({ batch }) => ({
      topic: name,
      partition,
      batch,
    }))
    const [answer] = await this.#cluster.write.restore.produceRaw(rows, NO_ABORT)
    if (answer?.error !== null) throw new Error(`not written to ${name}: ${answer?.error}`)
    const logs = topic.logs.with(partition, { ...log, values: [...log.values, ...values] })
    this.#record(`write ${values} to partition ${partition} of`, name, { ...topic, logs })
  }

  async purge(): Promise<void> {
    const { name, topic, partition, log } = this.#pickLog()
    if (topic.settings['cleanup.policy'] !== undefined) return
    const start = this.pick([log.values.length, this.#random.between(log.start, log.values.length)])
    await this.#cluster.write.restore.deleteRecords([{ topic: name, partition, before: BigInt(start) }], NO_ABORT)
    const logs = topic.logs.with(partition, { ...log, start })
    this.#record(`purge up to ${start} in partition ${partition} of`, name, { ...topic, logs }, true)
  }

  async configure(): Promise<void> {
    const [{ name, topic }, [key, value]] = [this.#pickLog(), this.pick(SETTINGS)]
    const { [key]: old, ...others } = topic.settings
    const changes = { [key]: old === value ? null : value }
    await this.#cluster.write.restore.alterTopics(new Map([[name, changes]]), NO_ABORT)
    await this.#reshape(`set ${key}=${changes[key]} on`, name, {
      ...topic,
      settings: old === value ? others : { ...others, [key]: value },
    })
  }

  async grow(): Promise<void> {
    const { name, topic } = this.#pickLog()
    await this.#cluster.addPartitions(name, topic.logs.length + 1)
    await this.#reshape('add a partition to', name, { ...topic, logs: [...topic.logs, { start: 0, values: [] }] })
  }

  async commit(): Promise<void> {
    const { name, topic } = this.#pickLog(this.pick(LASTING_TOPICS))
    const position = this.#random.between(0, topic.logs[0]?.values.length ?? 0)
    const offset = { topic: name, partition: 0, offset: BigInt(position), leaderEpoch: -1, metadata: null }
    await this.#cluster.write.restore.commitOffsets(LIFE_GROUP, [offset], NO_ABORT)
    this.#record(`commit ${position} in`, name, { ...topic, position })
  }

  listPoints(): readonly RestorePoint[] {
    const all = [...this.store.objects].flatMap(([name, text]) =>
      name.endsWith('.manifest.json') ? (JSON.parse(String(text)) as BackupManifest) : [],
    )
    const isMergedAway = (one: BackupManifest) =>
      all.some(
        ({ name, chain, merged }) =>
          name !== one.name &&
          chain.id === one.chain.id &&
          chain.sequence >= one.chain.sequence &&
          (merged?.first_sequence ?? Infinity) <= (one.merged?.first_sequence ?? one.chain.sequence),
      )
    return all
      .filter((one) => !isMergedAway(one))
      .map(({ date, type, merged }) => ({
        at: Date.parse(date),
        isFull: type === 'full',
        isMerged: merged !== undefined,
      }))
      .sort((one, other) => one.at - other.at)
  }

  #noteBackup(what: string): void {
    for (const { at, isFull } of this.listPoints()) if (isFull) this.chainStarts.add(at)
    this.#note(what)
  }

  async backUp(): Promise<void> {
    await this.#tasks.rounds.observeStore(NO_ABORT)
    await this.#tasks.rounds.backUp(NO_ABORT)
    this.#noteBackup('round of kdr protect')
  }

  /** A schedule makes a full backup while kdr protect is down. */
  async backUpFully(): Promise<void> {
    await createBackup({ ...this.#setup.options, type: 'full' }, this.#setup.ports, () => {}, NO_ABORT)
    this.#tasks = this.#startProtect()
    this.#noteBackup('full backup')
  }

  async passTime(): Promise<void> {
    if (this.#shift < -days(2)) this.#shift += this.pick([minutes(4), minutes(45), hours(5), hours(26)])
    await this.backUp()
    const { renewer, upkeep, rounds } = this.#tasks
    await renewer.renew(rounds, NO_ABORT)
    this.#noteBackup('renewal, merges and prune')
    await upkeep.merge(rounds.clusterId, NO_ABORT)
    await upkeep.remove(NO_ABORT)
  }
}

const WEIGHTS = {
  write: 20,
  backUp: 8,
  createOrDelete: 4,
  purge: 4,
  configure: 4,
  commit: 3,
  grow: 2,
  passTime: 3,
  backUpFully: 1,
} as const
const DECK = Object.entries(WEIGHTS).flatMap(([step, weight]) =>
  Array<keyof typeof WEIGHTS>(weight).fill(step as never),
)

/** Returns what the judge has found, what the life has reached, and its diary. */
export const playLife = async (cluster: LifeCluster, seed: number) => {
  await cluster.deleteAll()
  const life = new Life(cluster, createSeededRandom(seed, 'life'))
  for (const name of [...LASTING_TOPICS, ...(seed % 3 === 0 ? [REWOUND_TOPIC] : [])]) await life.create(name)
  await life.backUp()
  const begun = life.ledger.length
  for (let step = 0; step < STEPS; step += 1) await life[life.pick(DECK)]()
  await life.backUp()

  const history = { ledger: life.ledger, points: life.listPoints(), chainStarts: [...life.chainStarts] }
  const chains = history.points.filter(({ isFull }) => isFull).length
  const reached = {
    merge: history.points.some(({ isMerged }) => isMerged),
    chain: chains > 1,
    prune: chains < life.chainStarts.size,
  }
  const problems: string[] = []
  for (let count = 0; count < RESTORES; count += 1) {
    const [time, retainedOnly] = [life.pick(life.ledger.slice(begun)).at + 500, life.pick([false, false, true])]
    await cluster.deleteAll()
    // The simulation supplies only the journals and the lock.
    const place = { ...openSimulation({ mode: 'kraft', topics: [] }), ...cluster }
    const { deps } = composeRestore(place, life.store, {
      name: 'latest',
      toTime: time,
      // The ledger has the retention of that moment, also where it lets the restored records expire.
      restoreRetention: true,
      retainedOnly,
      acceptsEmptied: retainedOnly,
    })
    const { exit, why, verdict } = await operate({ ...deps, pace: { ...deps.pace, poll: 50 } })
    const found =
      exit === 'ok' || exit === 'backupIncomplete' || exit === 'refused'
        ? judgeRestore(history, { time, retainedOnly, isComplete: exit === 'ok', topics: await cluster.read() })
        : [`failed: ${why}`]
    const ending = `${exit} at ${time}${retainedOnly ? ', retained only' : ''}: ${verdict.shortfalls.map(({ what }) => what)}`
    problems.push(...found.map((problem) => `${problem} (${ending})`))
  }
  const lines = [
    ...life.ledger.map(({ at, what }) => `${at} ${what}`),
    ...history.points.map((point) => `${point.at} ${JSON.stringify(point)}`),
  ]
  return { problems, reached, diary: lines.sort().join('\n') }
}
