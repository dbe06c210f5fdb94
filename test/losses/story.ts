// A random story of one broker and its backup store: writes, backups, cuts, rollbacks, lost disks, deletions, restores,
// recoveries and prunes. A ledger judges every diagnosis and every prune, and groups.ts judges the consumer groups. The
// story calls the operations directly, which keeps it cheap.
import { deleteSimTopic } from '../../src/adapters/simulated/controller.ts'
import type { SimPartition } from '../../src/adapters/simulated/state.ts'
import { planStorePrune } from '../../src/backup/prune/plan-store.ts'
import { listBackupRemovals } from '../../src/backup/prune/remove.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { createCatalogCache } from '../../src/backup/read/catalog-cache.ts'
import { compact, joinTruncated } from '../../src/collections.ts'
import {
  addLostRecordsLine,
  addStoreFinding,
  judgeStoreEvidence,
  type StoreEvidence,
} from '../../src/judgement/store-evidence.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { known, unknown } from '../../src/model/known.ts'
import { readStoreEvidence } from '../../src/operations/diagnose/store-evidence.ts'
import type { OperationPorts } from '../../src/operations/ports.ts'
import { recover } from '../../src/operations/recover/recover.ts'
import type { ResetTarget } from '../../src/operations/resets/compare.ts'
import { noteLosses } from '../../src/operations/resets/notes.ts'
import { restore } from '../../src/operations/restore/restore.ts'
import { diagnoseCluster } from '../../src/scenarios/shared/diagnose.ts'
import { topicScenario } from '../../src/scenarios/topic/index.ts'
import { minutes } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { makeHealthySurvey } from '../helpers/survey.ts'
import { openSimulation } from '../simulated/harness.ts'
import { openPorts } from '../simulated/operations.ts'
import { startProtect } from '../simulated/protect-setup.ts'
import { backUpSimulation, composeRestore, DEFAULT_RESTORE_OPTIONS } from '../simulated/restore-setup.ts'
import { listStoryTopics, StoryCluster } from './cluster.ts'
import { StoryGroups } from './groups.ts'
import { LossLedger } from './ledger.ts'
import { loseAndReturnDisks } from './returning-disks.ts'
import {
  damageAndRecoverTopic,
  deleteAndRecoverTopics,
  type RecoveryFlags,
  type RecoveryStage,
} from './topic-recoveries.ts'

/** Most stories are short, because many short ones reach more orders of steps in the same time. */
const STEPS = { short: 3, long: 10 }
const LASTING_TOPICS = { orders: 2, payments: 1, people: 1 }
/** Every fourth story has this topic, whose partitions lie on several disks. */
const WIDE_TOPIC = 'clicks'
/** The story creates and deletes this topic. */
const SCRATCH_TOPIC = 'scratch'

// The servers are healthy in every story, so it needs no survey of them. kdr then reads the topics from the broker.
const UNSURVEYED = unknown('not surveyed', 'story')
const NO_SURVEY = { ...makeHealthySurvey(), clusterId: UNSURVEYED, registry: known(null, 'story') }
const HEALTHY = diagnoseCluster(makeHealthySurvey())

/** A copy of the broker's disk, which also has the cluster's metadata. */
type Snapshot = ReadonlyMap<SimPartition, { readonly end: number; readonly epoch: number }>

class LossStory implements RecoveryStage {
  readonly diary: string[] = []
  readonly problems: string[] = []
  /** The kinds of steps that the story has played. */
  readonly reached = new Set<string>()
  readonly cluster: StoryCluster
  readonly ledger = new LossLedger()
  readonly groups: StoryGroups
  readonly #store = createMemoryStore()
  readonly #topics: Readonly<Record<string, number>>
  readonly #isWide: boolean
  readonly #hasLosses: boolean
  #snapshot: Snapshot | null = null
  /** The snapshot also has the offsets of the groups. */
  #rollBackGroups = () => {}
  /** A restore or a recovery takes as long as all other steps together. */
  #runsLeft: number
  readonly #steps: number

  constructor(seed: number) {
    this.#hasLosses = seed % 5 !== 0
    this.#steps = seed % 18 === 0 ? STEPS.long : STEPS.short
    this.#runsLeft = this.#steps === STEPS.long ? 2 : 1
    this.#isWide = seed % 4 === 3
    this.#topics = this.#isWide ? { orders: 2, [WIDE_TOPIC]: 8 } : LASTING_TOPICS
    const topics = listStoryTopics(this.#topics)
    this.cluster = new StoryCluster(seed, openSimulation({ seed, mode: 'kraft', brokers: 1, topics, groups: [] }))
    this.groups = new StoryGroups(seed, this, Object.keys(this.#topics))
  }

  tell(kind: string, detail = ''): void {
    this.reached.add(kind)
    this.diary.push(`${kind} ${detail}`)
  }

  async #write(least = 0): Promise<void> {
    for (const partition of this.cluster.listPartitions())
      await this.cluster.append(partition, this.cluster.random.between(least, 4))
    this.groups.consume()
    this.tell('write', this.cluster.describeLogs())
  }

  /** Opens the ports of the operations as the command line does. */
  async #connect() {
    const opened = openPorts(composeRestore(this.cluster.simulation, this.#store, {}).deps)
    const world = await opened.openWorld('write')
    const target: ResetTarget = { world, access: opened.stores.choose(), ports: opened, interrupt: NO_ABORT }
    const ports: OperationPorts = {
      ...opened,
      noteTopicRestore: (_, __, loaded) => noteLosses({ ...target, loaded }, 'restore', NO_ABORT),
    }
    return { world, target, ports }
  }

  async backUp(type: 'full' | 'incremental', topic?: string): Promise<void> {
    const name = await backUpSimulation(this.cluster.simulation, this.#store, type, compact([topic]))
    this.ledger.addBackup(name, topic === undefined, this.cluster.readAll(topic))
    this.tell(topic === undefined ? `${type} backup` : 'backup of a topic', `${name} ${topic ?? ''}`)
    const { reset, smallLoss, unread } = await noteLosses((await this.#connect()).target, 'backup', NO_ABORT)
    const topics = known({ compared: 1, reset, ...(smallLoss && { smallLoss }) }, 'story')
    if (unread !== null) this.problems.push(unread)
    this.#judge({ topics, lostSchemas: known(null, 'story'), hasUserRecords: UNSURVEYED })
  }

  async #protect(): Promise<void> {
    const { target } = await this.#connect()
    const { round, status } = startProtect(this.cluster.simulation, this.#store, {
      noteLosses: async (signal, uncompared) => {
        const { reset, smallLoss, unread } = await noteLosses({ ...target, uncompared }, 'check', signal)
        return { reset: reset && 'a reset', lostRecords: smallLoss?.records ?? 0, isComplete: unread === null }
      },
    })
    const obstacle = await round()
    if (obstacle === null) this.ledger.addBackup(status.moment?.backup ?? '', true, this.cluster.readAll())
    this.tell('protect', obstacle ?? status.moment?.backup)
    if (obstacle !== null && this.ledger.lostCount === 0) this.problems.push(`kdr protect says: ${obstacle}`)
    if (this.ledger.isLossOpen && status.reset === null && status.lostRecords === 0)
      this.problems.push('kdr protect raises no alarm')
  }

  /** Takes the tail of some logs under a new leader epoch, as an unclean election or a power cut does. */
  async #cut(): Promise<void> {
    await this.groups.saveBaseline()
    const all = this.cluster.listPartitions()
    const hit = this.cluster.isDrawn(0.2) ? all : [this.cluster.pick(all)]
    for (const partition of hit) {
      const log = this.cluster.getLog(partition)
      const end = this.cluster.random.between(log.start, Math.max(log.start, log.end - 1))
      this.ledger.lose(this.cluster.read(partition, end))
      this.cluster.truncate(partition, end)
      partition.epoch += 1
      await this.cluster.append(partition, this.cluster.pick([0, 1, 6]))
    }
    this.#snapshot = null
    this.tell('cut', this.cluster.describeLogs())
    await this.notice()
  }

  #takeSnapshot(): void {
    const toEntry = (one: SimPartition) => [one, { end: this.cluster.getLog(one).end, epoch: one.epoch }] as const
    this.#snapshot = new Map(this.cluster.listPartitions().map(toEntry))
    this.#rollBackGroups = this.groups.copyOffsets()
    this.tell('snapshot')
  }

  /** Starts the broker on the snapshot. It repeats its leader epochs, and may be restarted again after some writes. */
  async #rollBack(snapshot: Snapshot): Promise<void> {
    const partitions = this.cluster.listPartitions()
    const vanished = partitions.filter((partition) => !snapshot.has(partition))
    this.ledger.lose(
      partitions.flatMap((one) => (snapshot.has(one) ? this.cluster.read(one, snapshot.get(one)?.end) : [])),
      vanished.flatMap((partition) => this.cluster.read(partition)),
    )
    this.#rollBackGroups()
    for (const { topic } of vanished) deleteSimTopic(this.cluster.simulation.state, topic.name)
    const [before, after] = [this.cluster.random.between(0, 1), this.cluster.pick([0, 0, 2])]
    for (const [partition, { end, epoch }] of snapshot) {
      this.cluster.truncate(partition, end)
      partition.epoch = epoch + before
      await this.cluster.append(partition, this.cluster.pick([0, 1, 9]))
      partition.epoch += after
    }
    this.#snapshot = null
    this.tell('rollback', this.cluster.describeLogs())
    await this.notice()
  }

  /** Plays a rollback with the steps that make it a loss, which chance alone would rarely put in this order. */
  async #loseSinceSnapshot(): Promise<void> {
    if (this.#snapshot === null) {
      this.#takeSnapshot()
      if (this.cluster.isDrawn(0.3) && this.cluster.listPartitions(SCRATCH_TOPIC).length === 0)
        await this.#createScratch()
      if (this.cluster.isDrawn(0.5)) this.#changeLeaders()
      await this.#write()
      await this.backUp(this.cluster.pick(['full', 'incremental']))
      await this.cluster.simulation.clock.sleep(minutes(1))
    }
    await this.#rollBack(this.#snapshot as Snapshot)
  }

  #changeLeaders(): void {
    for (const partition of this.cluster.listPartitions()) partition.epoch += this.cluster.random.between(0, 2)
    this.tell('leader change')
  }

  /** Expired records are no loss, so only the logs of topics without an open loss expire. */
  async #expire(): Promise<void> {
    const partition = this.cluster.pick(this.cluster.listPartitions())
    const { start, end } = this.cluster.getLog(partition)
    const [topic, before] = [partition.topic.name, this.cluster.random.between(start, end)]
    if (this.ledger.hasOpenLoss(topic)) return
    this.ledger.remove(this.cluster.read(partition, start, before))
    this.groups.forgo(this.cluster.read(partition, start, before))
    await this.cluster.deleteRecords(partition, before)
    this.#snapshot = null
    this.tell('expiry', this.cluster.describeLogs())
  }

  async #createScratch(): Promise<void> {
    await this.cluster.createTopic(SCRATCH_TOPIC, 1)
    this.tell('creation')
  }

  async #replaceScratch(): Promise<void> {
    if (this.ledger.hasOpenLoss(SCRATCH_TOPIC)) return
    const exists = this.cluster.listPartitions(SCRATCH_TOPIC).length > 0
    if (exists) {
      this.ledger.remove(this.cluster.readAll(SCRATCH_TOPIC))
      deleteSimTopic(this.cluster.simulation.state, SCRATCH_TOPIC)
      this.#snapshot = null
      this.tell('deletion')
    }
    if (!exists || this.cluster.isDrawn(0.5)) await this.#createScratch()
  }

  /** Restores all topics or one. Without losses, it takes the newest backup, because an older one keeps a chain. */
  async #restore(): Promise<void> {
    this.#runsLeft -= 1
    const whole = this.ledger.backups.filter(({ isWhole }) => isWhole)
    const { name } = this.cluster.pick(whole.slice(this.#hasLosses ? -3 : -1))
    const topic = this.cluster.isDrawn(0.5) ? this.cluster.pick(Object.keys(this.#topics)) : undefined
    const { store: _, name: __, ...defaults } = DEFAULT_RESTORE_OPTIONS
    const offsets = this.cluster.pick(['auto', 'mapped'] as const)
    const choices = { ...defaults, topics: compact([topic]), existing: 'recreate' as const, offsets }
    const before = this.cluster.readAll()
    const result = await restore({ backup: name, choices }, (await this.#connect()).ports)
    this.tell(
      topic === undefined ? 'restore' : 'restore of a topic',
      `${name} ${topic ?? ''} ${this.cluster.describeLogs()}`,
    )
    // A restore that continues in a topic leaves a group that has other offsets than the backup to the operator.
    const leavesGroups = await this.groups.followEnding(result, this.#store)
    const isExplained = leavesGroups && result.verdict.shortfalls.every(({ what }) => what.includes('the offsets of'))
    if (result.exit !== 'ok' && !isExplained) this.problems.push(`the restore has ended with ${result.exit}`)

    const present = new Set(this.cluster.readAll().map(({ value }) => value))
    this.ledger.remove(before.filter(({ value }) => !present.has(value)))
    this.ledger.silence((one) => one === (topic ?? one))
    this.#snapshot = null
    if (!this.#hasLosses) await this.#diagnose()
  }

  async recover(name: string, flags: RecoveryFlags): Promise<string | null> {
    const listBackups = async () => (await scanBackupStore(this.#store, NO_ABORT)).backups.map((backup) => backup.name)
    const [known, live] = [await listBackups(), this.cluster.readAll(name)]
    const data = { store: 'memory', name, backup: null, toTime: null, ...flags }
    const result = await recover({ scenario: topicScenario, choices: { data } }, (await this.#connect()).ports)
    const { exit, why } = result
    for (const copy of await listBackups()) if (!known.includes(copy)) this.ledger.addBackup(copy, false, live)
    await this.groups.followEnding(result, this.#store, name)
    // A recovery is incomplete if records were purged or deleted before a backup had them.
    return exit === 'ok' || exit === 'backupIncomplete' ? null : `${exit}: ${why}`
  }

  async #damageAndRecover(): Promise<void> {
    const topic = this.cluster.pick(Object.keys(this.#topics))
    if (this.ledger.hasOpenLoss(topic)) return
    this.#runsLeft -= 1
    this.#snapshot = null
    await damageAndRecoverTopic(this, topic)
    if (!this.#hasLosses && this.problems.length === 0) await this.#diagnose()
  }

  async #deleteSeveral(): Promise<void> {
    // If the one remaining topic has an id that no backup has, the cluster looks reset.
    if ([...this.reached].some((kind) => kind.startsWith('recovery') || kind === 'restore of a topic'))
      await this.backUp('incremental')
    await deleteAndRecoverTopics(this, ['orders', this.cluster.pick(['payments', 'people'])])
  }

  async #loseDisks(): Promise<void> {
    this.#snapshot = null
    await this.groups.saveBaseline()
    await loseAndReturnDisks(this, WIDE_TOPIC)
  }

  async #accept(): Promise<void> {
    await noteLosses((await this.#connect()).target, 'acceptance', NO_ABORT)
    this.ledger.accept(this.cluster.readAll())
    this.tell('acceptance')
  }

  /** Returns the chains that stay, each with the reason. */
  async prune(forget: readonly string[] = []): Promise<readonly string[]> {
    const now = this.cluster.simulation.clock.now()
    const plan = await planStorePrune(
      this.#store,
      { keepFull: 1, forget, forgetsAhead: true },
      { now, cache: createCatalogCache() },
      NO_ABORT,
    )
    const removals = listBackupRemovals(plan)
    for (const name of removals.flatMap(({ objects }) => objects)) this.#store.objects.delete(name)
    const deleted = removals.map(({ name }) => name)
    this.tell('prune', joinTruncated(deleted, 10))
    this.problems.push(...this.ledger.judgePrune(new Set(deleted)))
    return plan.chains.flatMap(({ name, action, why }) => (action === 'keep' ? `${name}: ${spellCommands(why)}` : []))
  }

  #judge(evidence: StoreEvidence): void {
    const finding = judgeStoreEvidence(evidence)
    if ('what' in finding) this.problems.push(`kdr does not know ${finding.what}`)
    const { lostRecords, instead } = spellCommands(addLostRecordsLine(addStoreFinding(HEALTHY, finding), evidence))
    const text = compact([lostRecords, instead]).join(' ').replaceAll(/\s+/g, ' ')
    this.problems.push(...this.ledger.judgeReport(text === '' ? null : { text, isReset: finding.kind === 'reset' }))
  }

  async #diagnose(): Promise<StoreEvidence> {
    const { world, ports } = await this.#connect()
    const evidence = await readStoreEvidence(ports, world, NO_SURVEY, minutes(1), NO_ABORT)
    this.#judge(evidence)
    return evidence
  }

  async listDeleted(): Promise<readonly string[]> {
    const { topics } = await this.#diagnose()
    return topics.known ? (topics.value.deletions?.topics ?? []).map(({ name }) => name) : []
  }

  /** After a loss, either the operator looks first, or the scheduled backup does. */
  async notice(): Promise<void> {
    await this.cluster.simulation.clock.sleep(minutes(1))
    await this.groups.repairAfterLoss()
    await (this.cluster.isDrawn(0.5)
      ? this.#diagnose()
      : this.backUp(this.cluster.pick(['full', 'full', 'incremental'])))
  }

  /** Plays a few steps in which kdr has no part. */
  async #live(): Promise<void> {
    if (this.cluster.isDrawn(0.4)) await this.#write()
    if (this.cluster.isDrawn(0.15)) this.#changeLeaders()
    if (this.cluster.isDrawn(0.1)) await this.#expire()
    if (this.cluster.isDrawn(0.1)) await this.#replaceScratch()
    if (this.#hasLosses && this.cluster.isDrawn(0.1)) this.#takeSnapshot()
  }

  #drawStep(): () => Promise<unknown> {
    const { isLossOpen, lostCount } = this.ledger
    const lossWeight = this.#hasLosses ? 1 + 2 * Number(lostCount === 0) : 0
    const steps: readonly (readonly [number, () => Promise<unknown>])[] = [
      [2, () => this.backUp('full')],
      [2, () => this.backUp('incremental')],
      [1, () => this.backUp('full', this.cluster.pick(Object.keys(this.#topics)))],
      [1, () => this.#protect()],
      [this.#runsLeft > 0 ? 1 + Number(isLossOpen) : 0, () => this.#restore()],
      [this.#runsLeft > 0 ? 2 : 0, () => this.#damageAndRecover()],
      [this.ledger.backups.length > 1 ? 2 : 0, () => this.prune()],
      [2 * lossWeight, () => this.#cut()],
      [lossWeight, () => this.#loseSinceSnapshot()],
      [this.#isWide ? 4 * lossWeight : 0, () => this.#loseDisks()],
      [isLossOpen ? 2 : 0, () => this.#accept()],
    ]
    return this.cluster.pickWeighted(steps)
  }

  async play(): Promise<void> {
    await this.#write(2)
    this.ledger.addBackup(await backUpSimulation(this.cluster.simulation, this.#store), true, this.cluster.readAll())
    for (let count = 0; count < this.#steps && this.problems.length === 0; count += 1) {
      await this.cluster.simulation.clock.sleep(minutes(1))
      await this.#live()
      await this.#drawStep()()
      this.groups.judge()
    }
    if (this.problems.length > 0) return
    if (this.#hasLosses) return void (await this.prune())

    if (!this.#isWide) await this.#deleteSeveral()
    if (this.problems.length > 0) return
    await this.cluster.simulation.clock.sleep(minutes(1))
    await this.backUp('full')
    const kept = await this.prune(['*@former', SCRATCH_TOPIC])
    if (kept.length > 1) this.problems.push(`old chains stay without a loss: ${kept.join('; ')}`)
  }
}

/** Plays the story of a seed. Every fifth seed has no loss. */
export const playLossStory = async (seed: number) => {
  const story = new LossStory(seed)
  await story.play()
  return { problems: story.problems, reached: story.reached, diary: story.diary.join('\n') }
}
