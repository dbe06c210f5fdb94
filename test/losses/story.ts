// A random story of one broker and its backup store: writes, backups, cuts, rollbacks, deletions, restores and prunes.
// A ledger judges every diagnosis and every prune. The story calls the operations directly, which keeps it cheap.
import { createSeededRandom, type SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { appendToLeader, deleteSimTopic } from '../../src/adapters/simulated/controller.ts'
import type { SimPartition } from '../../src/adapters/simulated/state.ts'
import { planStorePrune } from '../../src/backup/prune/plan-store.ts'
import { listBackupRemovals } from '../../src/backup/prune/remove.ts'
import { createCatalogCache } from '../../src/backup/read/catalog.ts'
import { compact, joinTruncated } from '../../src/collections.ts'
import {
  addLostRecords,
  addStoreFinding,
  judgeStoreEvidence,
  type StoreEvidence,
} from '../../src/judgement/store-evidence.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { known, unknown } from '../../src/model/known.ts'
import { readStoreEvidence } from '../../src/operations/diagnose/store-evidence.ts'
import type { OperationPorts } from '../../src/operations/ports.ts'
import type { ResetTarget } from '../../src/operations/resets/compare.ts'
import { noteLosses } from '../../src/operations/resets/notes.ts'
import { restore } from '../../src/operations/restore/restore.ts'
import { diagnoseCluster } from '../../src/scenarios/shared/diagnose.ts'
import { minutes } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { makeHealthySurvey } from '../helpers/survey.ts'
import { openSimulation } from '../simulated/harness.ts'
import { openPorts } from '../simulated/operations.ts'
import { startProtect } from '../simulated/protect-setup.ts'
import { backUpSimulation, composeRestore, DEFAULT_RESTORE_OPTIONS } from '../simulated/restore-setup.ts'
import type { Simulation } from '../simulated/simulation.ts'
import { type LedgerRecord, LossLedger } from './ledger.ts'

/** Most stories are short, because many short ones reach more orders of steps in the same time. */
const STEPS = { short: 3, long: 10 }
const LASTING_TOPICS = { orders: 2, payments: 1, people: 1 }
/** The story creates and deletes this topic. */
const SCRATCH_TOPIC = 'scratch'

// The servers are healthy in every story, so it needs no survey of them. kdr then reads the topics from the broker.
const UNSURVEYED = unknown('not surveyed', 'story')
const NO_SURVEY = { ...makeHealthySurvey(), clusterId: UNSURVEYED, registry: known(null, 'story') }
const HEALTHY = diagnoseCluster(makeHealthySurvey())

/** A copy of the broker's disk, which also has the cluster's metadata. */
type Snapshot = ReadonlyMap<SimPartition, { readonly end: number; readonly epoch: number }>

class LossStory {
  readonly diary: string[] = []
  readonly problems: string[] = []
  /** The kinds of steps that the story has played. */
  readonly reached = new Set<string>()
  readonly #ledger = new LossLedger()
  readonly #store = createMemoryStore()
  readonly #random: SeededRandom
  readonly #simulation: Simulation
  readonly #hasLosses: boolean
  #snapshot: Snapshot | null = null
  #written = 0
  /** A restore takes as long as all other steps together. */
  #restoresLeft: number
  readonly #steps: number

  constructor(seed: number) {
    this.#random = createSeededRandom(seed, 'losses')
    this.#hasLosses = seed % 5 !== 0
    this.#steps = seed % 18 === 0 ? STEPS.long : STEPS.short
    this.#restoresLeft = this.#steps === STEPS.long ? 2 : 1
    const topics = Object.entries({ __consumer_offsets: 1, ...LASTING_TOPICS }).map(([name, partitions]) => ({
      name,
      partitions,
      replicationFactor: 1,
    }))
    this.#simulation = openSimulation({ seed, mode: 'kraft', brokers: 1, topics, groups: [] })
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.between(0, items.length - 1)] as Item
  }

  #isDrawn(chance: number): boolean {
    return this.#random.next() < chance
  }

  #tell(kind: string, detail = ''): void {
    this.reached.add(kind)
    this.diary.push(`${kind} ${detail}`)
  }

  #listPartitions(topic?: string): readonly SimPartition[] {
    return [...this.#simulation.state.topics.values()]
      .filter(({ name, internal }) => !internal && name === (topic ?? name))
      .flatMap(({ partitions }) => partitions)
  }

  #getLog(partition: SimPartition) {
    return this.#simulation.state.getLog(partition.leader, partition)
  }

  #read(partition: SimPartition, from = 0, to?: number): readonly LedgerRecord[] {
    const { records, start } = this.#getLog(partition)
    const topic = partition.topic.name
    return records.slice(Math.max(start, from), to).map(({ value }) => ({ topic, value: String(value) }))
  }

  #readAll(topic?: string): readonly LedgerRecord[] {
    return this.#listPartitions(topic).flatMap((partition) => this.#read(partition))
  }

  /** Each record gets a timestamp of its own, or shares it with the others of this call. */
  async #append(partition: SimPartition, count: number): Promise<void> {
    const { state, clock } = this.#simulation
    const sharesTimestamp = this.#isDrawn(0.3)
    for (let at = 0; at < count; at += 1) {
      if (at === 0 || !sharesTimestamp) await clock.sleep(5)
      this.#written += 1
      const value = Buffer.from(`${partition.topic.name}#${this.#written}`)
      appendToLeader(state, partition, [{ key: null, value }])
    }
  }

  async #write(least = 0): Promise<void> {
    for (const partition of this.#listPartitions()) await this.#append(partition, this.#random.between(least, 4))
    this.#tell('write', this.#describeLogs())
  }

  /** Kafka cuts a log between two batches, so the records of a restored batch become single ones. */
  #truncate(partition: SimPartition, end: number): void {
    const { records } = this.#getLog(partition)
    const split = records[end]?.batch
    records.length = end
    for (const [at, { batch, ...single }] of records.entries()) if (batch && batch === split) records[at] = single
  }

  #describeLogs(): string {
    const describe = (partition: SimPartition) => {
      const { start, end } = this.#getLog(partition)
      return `${partition.topic.name}-${partition.index}:${start}..${end}@${partition.epoch}`
    }
    return this.#listPartitions().map(describe).join(' ')
  }

  /** Opens the ports of the operations as the command line does. */
  async #connect() {
    const opened = openPorts(composeRestore(this.#simulation, this.#store, {}).deps)
    const world = await opened.openWorld('write')
    const target: ResetTarget = { world, access: opened.stores.choose(), ports: opened, interrupt: NO_ABORT }
    const ports: OperationPorts = {
      ...opened,
      noteTopicRestore: (_, __, loaded) => noteLosses({ ...target, loaded }, 'restore', NO_ABORT),
    }
    return { world, target, ports }
  }

  async #backUp(type: 'full' | 'incremental', topic?: string): Promise<void> {
    const name = await backUpSimulation(this.#simulation, this.#store, type, compact([topic]))
    this.#ledger.addBackup(name, topic === undefined, this.#readAll(topic))
    this.#tell(topic === undefined ? `${type} backup` : 'backup of a topic', `${name} ${topic ?? ''}`)
    const { reset, smallLoss, unread } = await noteLosses((await this.#connect()).target, 'backup', NO_ABORT)
    const topics = known({ compared: 1, reset, ...(smallLoss && { smallLoss }) }, 'story')
    if (unread !== null) this.problems.push(unread)
    this.#judge({ topics, lostSchemas: known(null, 'story'), hasUserRecords: UNSURVEYED })
  }

  async #protect(): Promise<void> {
    const { target } = await this.#connect()
    const { round, status } = startProtect(this.#simulation, this.#store, {
      noteLosses: async (signal, uncompared) => {
        const { reset, smallLoss, unread } = await noteLosses({ ...target, uncompared }, 'check', signal)
        return { reset: reset && 'a reset', lostRecords: smallLoss?.records ?? 0, isComplete: unread === null }
      },
    })
    const obstacle = await round()
    if (obstacle === null) this.#ledger.addBackup(status.moment?.backup ?? '', true, this.#readAll())
    this.#tell('protect', obstacle ?? status.moment?.backup)
    if (obstacle !== null && this.#ledger.lostCount === 0) this.problems.push(`kdr protect says: ${obstacle}`)
    if (this.#ledger.isLossOpen && status.reset === null && status.lostRecords === 0)
      this.problems.push('kdr protect raises no alarm')
  }

  /** Takes the tail of some logs under a new leader epoch, as an unclean election or a power cut does. */
  async #cut(): Promise<void> {
    const all = this.#listPartitions()
    const hit = this.#isDrawn(0.2) ? all : [this.#pick(all)]
    for (const partition of hit) {
      const log = this.#getLog(partition)
      const end = this.#random.between(log.start, Math.max(log.start, log.end - 1))
      this.#ledger.lose(this.#read(partition, end))
      this.#truncate(partition, end)
      partition.epoch += 1
      await this.#append(partition, this.#pick([0, 1, 6]))
    }
    this.#snapshot = null
    this.#tell('cut', this.#describeLogs())
    await this.#notice()
  }

  #takeSnapshot(): void {
    const toEntry = (one: SimPartition) => [one, { end: this.#getLog(one).end, epoch: one.epoch }] as const
    this.#snapshot = new Map(this.#listPartitions().map(toEntry))
    this.#tell('snapshot')
  }

  /** Starts the broker on the snapshot. It repeats its leader epochs, and may be restarted again after some writes. */
  async #rollBack(snapshot: Snapshot): Promise<void> {
    const partitions = this.#listPartitions()
    const vanished = partitions.filter((partition) => !snapshot.has(partition))
    this.#ledger.lose(
      partitions.flatMap((one) => (snapshot.has(one) ? this.#read(one, snapshot.get(one)?.end) : [])),
      vanished.flatMap((partition) => this.#read(partition)),
    )
    for (const { topic } of vanished) deleteSimTopic(this.#simulation.state, topic.name)
    const [before, after] = [this.#random.between(0, 1), this.#pick([0, 0, 2])]
    for (const [partition, { end, epoch }] of snapshot) {
      this.#truncate(partition, end)
      partition.epoch = epoch + before
      await this.#append(partition, this.#pick([0, 1, 9]))
      partition.epoch += after
    }
    this.#snapshot = null
    this.#tell('rollback', this.#describeLogs())
    await this.#notice()
  }

  /** Plays a rollback with the steps that make it a loss, which chance alone would rarely put in this order. */
  async #loseSinceSnapshot(): Promise<void> {
    if (this.#snapshot === null) {
      this.#takeSnapshot()
      if (this.#isDrawn(0.3) && this.#listPartitions(SCRATCH_TOPIC).length === 0) await this.#createScratch()
      if (this.#isDrawn(0.5)) this.#changeLeaders()
      await this.#write()
      await this.#backUp(this.#pick(['full', 'incremental']))
      await this.#simulation.clock.sleep(minutes(1))
    }
    await this.#rollBack(this.#snapshot as Snapshot)
  }

  #changeLeaders(): void {
    for (const partition of this.#listPartitions()) partition.epoch += this.#random.between(0, 2)
    this.#tell('leader change')
  }

  /** Expired records are no loss, so only the logs of topics without an open loss expire. */
  async #expire(): Promise<void> {
    const partition = this.#pick(this.#listPartitions())
    const { start, end } = this.#getLog(partition)
    const [topic, before] = [partition.topic.name, this.#random.between(start, end)]
    if (this.#ledger.hasOpenLoss(topic)) return
    this.#ledger.remove(this.#read(partition, start, before))
    const row = { topic, partition: partition.index, before: BigInt(before) }
    await this.#simulation.write.restore.deleteRecords([row], NO_ABORT)
    this.#snapshot = null
    this.#tell('expiry', this.#describeLogs())
  }

  async #createScratch(): Promise<void> {
    const topic = { name: SCRATCH_TOPIC, partitions: 1, replicationFactor: 1, configs: {} }
    await this.#simulation.write.restore.createTopics([topic], NO_ABORT)
    for (const partition of this.#listPartitions(SCRATCH_TOPIC)) await this.#append(partition, 2)
    this.#tell('creation')
  }

  async #replaceScratch(): Promise<void> {
    if (this.#ledger.hasOpenLoss(SCRATCH_TOPIC)) return
    const exists = this.#listPartitions(SCRATCH_TOPIC).length > 0
    if (exists) {
      this.#ledger.remove(this.#readAll(SCRATCH_TOPIC))
      deleteSimTopic(this.#simulation.state, SCRATCH_TOPIC)
      this.#snapshot = null
      this.#tell('deletion')
    }
    if (!exists || this.#isDrawn(0.5)) await this.#createScratch()
  }

  /** Restores all topics or one. Without losses, it takes the newest backup, because an older one keeps a chain. */
  async #restore(): Promise<void> {
    this.#restoresLeft -= 1
    const whole = this.#ledger.backups.filter(({ isWhole }) => isWhole)
    const { name } = this.#pick(whole.slice(this.#hasLosses ? -3 : -1))
    const topic = this.#isDrawn(0.5) ? this.#pick(Object.keys(LASTING_TOPICS)) : undefined
    const { store: _, name: __, ...defaults } = DEFAULT_RESTORE_OPTIONS
    const offsets = this.#pick(['auto', 'mapped'] as const)
    const choices = { ...defaults, topics: compact([topic]), existing: 'recreate' as const, offsets }
    const before = this.#readAll()
    const { exit } = await restore({ backup: name, choices }, (await this.#connect()).ports)
    this.#tell(topic === undefined ? 'restore' : 'restore of a topic', `${name} ${topic ?? ''} ${this.#describeLogs()}`)
    if (exit !== 'ok') this.problems.push(`the restore has ended with ${exit}`)

    const present = new Set(this.#readAll().map(({ value }) => value))
    this.#ledger.remove(before.filter(({ value }) => !present.has(value)))
    this.#ledger.silence((one) => one === (topic ?? one))
    this.#snapshot = null
    if (!this.#hasLosses) await this.#diagnose()
  }

  async #accept(): Promise<void> {
    await noteLosses((await this.#connect()).target, 'acceptance', NO_ABORT)
    this.#ledger.accept(this.#readAll())
    this.#tell('acceptance')
  }

  /** Returns the chains that stay, each with the reason. */
  async #prune(forget: readonly string[] = []): Promise<readonly string[]> {
    const now = this.#simulation.clock.now()
    const plan = await planStorePrune(
      this.#store,
      { keepFull: 1, forget, forgetsAhead: true },
      { now, cache: createCatalogCache() },
      NO_ABORT,
    )
    const removals = listBackupRemovals(plan)
    for (const name of removals.flatMap(({ objects }) => objects)) this.#store.objects.delete(name)
    const deleted = removals.map(({ name }) => name)
    this.#tell('prune', joinTruncated(deleted, 10))
    this.problems.push(...this.#ledger.judgePrune(new Set(deleted)))
    return plan.chains.flatMap(({ name, action, why }) => (action === 'keep' ? `${name}: ${spellCommands(why)}` : []))
  }

  #judge(evidence: StoreEvidence): void {
    const finding = judgeStoreEvidence(evidence)
    if ('what' in finding) this.problems.push(`kdr does not know ${finding.what}`)
    const { lostRecords, instead } = spellCommands(addLostRecords(addStoreFinding(HEALTHY, finding), evidence))
    const text = compact([lostRecords, instead]).join(' ').replaceAll(/\s+/g, ' ')
    this.problems.push(...this.#ledger.judgeReport(text === '' ? null : { text, isReset: finding.kind === 'reset' }))
  }

  async #diagnose(): Promise<void> {
    const { world, ports } = await this.#connect()
    this.#judge(await readStoreEvidence(ports, world, NO_SURVEY, minutes(1), NO_ABORT))
  }

  /** After a loss, either the operator looks first, or the scheduled backup does. */
  async #notice(): Promise<void> {
    await this.#simulation.clock.sleep(minutes(1))
    await (this.#isDrawn(0.5) ? this.#diagnose() : this.#backUp(this.#pick(['full', 'full', 'incremental'])))
  }

  /** Plays a few steps in which kdr has no part. */
  async #live(): Promise<void> {
    if (this.#isDrawn(0.4)) await this.#write()
    if (this.#isDrawn(0.15)) this.#changeLeaders()
    if (this.#isDrawn(0.1)) await this.#expire()
    if (this.#isDrawn(0.1)) await this.#replaceScratch()
    if (this.#hasLosses && this.#isDrawn(0.1)) this.#takeSnapshot()
  }

  #drawStep(): () => Promise<unknown> {
    const { isLossOpen, lostCount } = this.#ledger
    const lossWeight = this.#hasLosses ? 1 + 2 * Number(lostCount === 0) : 0
    const steps: readonly (readonly [number, () => Promise<unknown>])[] = [
      [2, () => this.#backUp('full')],
      [2, () => this.#backUp('incremental')],
      [1, () => this.#backUp('full', this.#pick(Object.keys(LASTING_TOPICS)))],
      [1, () => this.#protect()],
      [this.#restoresLeft > 0 ? 1 + Number(isLossOpen) : 0, () => this.#restore()],
      [this.#ledger.backups.length > 1 ? 2 : 0, () => this.#prune()],
      [2 * lossWeight, () => this.#cut()],
      [lossWeight, () => this.#loseSinceSnapshot()],
      [isLossOpen ? 2 : 0, () => this.#accept()],
    ]
    return this.#pick(steps.flatMap(([weight, step]) => Array.from({ length: weight }, () => step)))
  }

  async play(): Promise<void> {
    await this.#write(2)
    this.#ledger.addBackup(await backUpSimulation(this.#simulation, this.#store), true, this.#readAll())
    for (let count = 0; count < this.#steps && this.problems.length === 0; count += 1) {
      await this.#simulation.clock.sleep(minutes(1))
      await this.#live()
      await this.#drawStep()()
    }
    if (this.problems.length > 0) return
    if (this.#hasLosses) return void (await this.#prune())

    await this.#simulation.clock.sleep(minutes(1))
    await this.#backUp('full')
    const kept = await this.#prune(['*@former', SCRATCH_TOPIC])
    if (kept.length > 1) this.problems.push(`old chains stay without a loss: ${kept.join('; ')}`)
  }
}

/** Plays the story of a seed. Every fifth seed has no loss. */
export const playLossStory = async (seed: number) => {
  const story = new LossStory(seed)
  await story.play()
  return { problems: story.problems, reached: story.reached, diary: story.diary.join('\n') }
}
