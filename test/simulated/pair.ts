// A simulated pair with a mirror in each direction, producers with a ledger, and consumer groups. kdr's runs on it are
// composed as src/cli composes them.
import { VirtualTime } from '../../src/adapters/simulated/clock.ts'
import type { SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { killSimNode, startSimNode } from '../../src/adapters/simulated/lifecycle.ts'
import { createBookmarkSaver } from '../../src/backup/protect/bookmarks.ts'
import { createPairReporter, judgePairWrites } from '../../src/cli/run/pair-report.ts'
import { buildLabSettings } from '../../src/cli/wiring/cluster-names.ts'
import { createGrantApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps, RunResult } from '../../src/engine/interaction.ts'
import { rehearse } from '../../src/engine/rehearsal.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../src/judgement/findings.ts'
import type { AclBinding } from '../../src/model/contents.ts'
import {
  DEFAULT_PAIR_SETTINGS,
  type MirrorPolicy,
  type PairRunKind,
  type PairSettings,
  type WriteBlock,
} from '../../src/model/pair/pair.ts'
import { composePairRun } from '../../src/operations/move/prepare.ts'
import type { PairWorld, World } from '../../src/operations/world.ts'
import type { ConnectorReader, ConnectorWriter } from '../../src/ports/services.ts'
import type { PairRunOptions } from '../../src/scenarios/failover/runbook.ts'
import { PAIR_ASPECTS } from '../../src/steps/pair/context.ts'
import { createSurveyTaker } from '../../src/survey/observe.ts'
import { days, type Millis, seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { toStoreSources } from './data-recovery-setup.ts'
import { composeRun, openSimulation } from './harness.ts'
import { withSurroundings } from './operations.ts'
import { appendRecord, isServing, type MirrorConfig, REPLAY_FILTER, readLog, SimMirror } from './pair-mirror.ts'
import { backUpSimulation } from './restore-setup.ts'
import type { Simulation } from './simulation.ts'
import { forbidUnaskedFacts } from './unasked-facts.ts'

export type Alias = 'a' | 'b'
const CLUSTER_NAMES = { a: 'east', b: 'west' } as const
const APP = 'User:shop'
const TICK_MS = 500

/** `prices` is compacted. */
const PARTITIONS = [
  ['orders', 0],
  ['orders', 1],
  ['prices', 0],
] as const
const OFFSETS = { name: '__consumer_offsets', partitions: 1, replicationFactor: 1 }
const PRIMARY_TOPICS = [
  {
    name: 'orders',
    partitions: 2,
    replicationFactor: 1,
    configs: { 'min.insync.replicas': '1', 'max.message.bytes': '500000' },
  },
  { name: 'prices', partitions: 1, replicationFactor: 1, configs: { 'cleanup.policy': 'compact' } },
  OFFSETS,
]

export const APP_ACL: AclBinding = {
  resourceType: 'TOPIC',
  resourceName: '*',
  patternType: 'LITERAL',
  principal: APP,
  host: '*',
  operation: 'WRITE',
  permission: 'ALLOW',
}

export interface SimPairOptions {
  readonly seed?: number
  readonly mirror?: 'service' | 'connect' | 'manual'
  readonly policy?: MirrorPolicy
  readonly writeBlock?: WriteBlock
  readonly bookmarks?: boolean
  /** Those that the configuration names for both clusters. They run on the primary. */
  readonly applications?: readonly string[]
  readonly forward?: MirrorConfig
  readonly reverse?: MirrorConfig
}

export interface SimPairRun {
  readonly replay?: boolean
  readonly force?: readonly string[]
  /** The operator types that the old primary is unfenced. */
  readonly unfenced?: boolean
  readonly onEvent?: (event: RunEvent) => void
  readonly overrides?: Partial<RunDeps<PairRunOptions>>
}

export class SimPair {
  readonly time = new VirtualTime()
  readonly sims: Record<Alias, Simulation>
  readonly settings: PairSettings
  readonly forward: SimMirror
  readonly reverse: SimMirror
  readonly backups = createMemoryStore()
  readonly strandedStore = createMemoryStore()
  /** The values of all acknowledged records, by topic. */
  readonly acknowledged = { orders: [] as string[], prices: [] as string[] }
  /** What each group has read, in order. `billing` keeps up; `audit` reads only when it is told to. */
  readonly seen = { billing: [] as string[], audit: [] as string[] }
  /** Where the clients are, and whether they run. */
  clients: Alias = 'a'
  isProducing = true
  isConsuming = true
  /** A producer that no redirect reaches. */
  hasStaleProducer = false
  /** Neither kdr nor the mirror reaches the primary, while its own clients do. */
  isCutOff = false
  /** When the application's login could write to both clusters. */
  readonly bothWritable: Millis[] = []
  /** When a run last blocked writes to its target. */
  lastBlockedAt = 0
  #saveBookmarks: ((signal: AbortSignal) => Promise<unknown>) | null = null
  #sent = 0
  readonly #applications: readonly string[]

  constructor({
    seed = 1,
    mirror = 'service',
    policy = 'identity',
    writeBlock = { kind: 'acl', principals: [APP] },
    applications = [],
    ...more
  }: SimPairOptions = {}) {
    this.#applications = applications
    const open = (alias: Alias, other: Alias) =>
      openSimulation({
        seed: seed * 2 + Number(alias === 'b'),
        time: this.time,
        mode: 'kraft',
        cluster: CLUSTER_NAMES[alias],
        ids: [1],
        combined: 1,
        topics: alias === 'a' ? PRIMARY_TOPICS : [OFFSETS],
        applications: [
          ...applications.map((name) => ({ name, topic: 'orders', replicas: Number(alias === 'a') })),
          ...(mirror === 'connect'
            ? []
            : [{ name: `mirror-${other}`, topic: 'heartbeats', replicas: Number(alias === 'b') }]),
        ],
        rights:
          alias === 'a'
            ? {
                acls: [APP_ACL],
                quotas: [{ entity: [{ type: 'user', name: 'shop' }], values: { producer_byte_rate: 1000 } }],
              }
            : { acls: [] },
      })
    this.sims = { a: open('a', 'b'), b: open('b', 'a') }
    const [a, b] = [
      { alias: 'a', cluster: this.a },
      { alias: 'b', cluster: this.b },
    ]
    const shared = {
      'replication.policy.class': `org.apache.kafka.connect.mirror.${policy === 'identity' ? 'Identity' : 'Default'}ReplicationPolicy`,
    }
    this.forward = new SimMirror(a, b, mirror === 'connect', { ...shared, ...more.forward })
    this.reverse = new SimMirror(b, a, mirror === 'connect', { ...shared, ...(more.reverse ?? REPLAY_FILTER) })
    this.forward.setState('RUNNING')
    Object.assign(this.reverse.service ?? {}, { ready: false })
    const toControl = ({ serviceName: name }: SimMirror): PairSettings['forward'] => {
      if (mirror === 'manual') return { kind: 'manual' }
      return mirror === 'connect'
        ? { kind: 'connect', connectors: [`${name}-Source`, `${name}-Checkpoint`] }
        : { kind: 'service', name }
    }
    this.settings = {
      ...DEFAULT_PAIR_SETTINGS,
      name: 'shop',
      primary: { alias: 'a', cluster: CLUSTER_NAMES.a },
      standby: { alias: 'b', cluster: CLUSTER_NAMES.b },
      forward: toControl(this.forward),
      reverse: toControl(this.reverse),
      writeBlock,
    }
    if (more.bookmarks !== false) {
      const [source, target] = [this.sims.a.beside(), this.sims.b.beside()]
      const route = { source: 'a', target: 'b', policy, separator: '.' }
      const link = { source: source.ports, target: target.ports, route, settings: null, clock: target.clock }
      this.#saveBookmarks = createBookmarkSaver(link, target.write, days(2))
    }
    this.a.hooks.hangs = () => this.isCutOff
    this.#tick()
  }

  get a(): SimCluster {
    return this.sims.a.state
  }

  get b(): SimCluster {
    return this.sims.b.state
  }

  canWrite(alias: Alias, topic = 'orders'): boolean {
    const cluster = this[alias]
    const acls = [...(cluster.security.acls?.values() ?? [])].filter(({ principal }) => principal === APP)
    const isDenied = acls.some(
      ({ permission, resourceName }) => permission === 'DENY' && topic.startsWith(resourceName),
    )
    const configs = cluster.topics.get(topic)?.configs
    const isAllowed = acls.some(({ permission }) => permission === 'ALLOW')
    return (
      isServing(cluster) && isAllowed && !isDenied && configs !== undefined && configs.get('max.message.bytes') !== '0'
    )
  }

  produce(alias: Alias): void {
    for (const [topic, partition] of PARTITIONS) {
      if (!this.canWrite(alias, topic)) continue
      this.#sent += 1
      const value = `${topic} ${this.#sent}`
      appendRecord(this[alias], topic, partition, topic === 'prices' ? `article ${this.#sent % 7}` : value, value)
      this.acknowledged[topic].push(value)
    }
  }

  /** Reads at most so many records of each partition of `orders`, and commits. */
  consume(group: keyof SimPair['seen'], limit = Number.POSITIVE_INFINITY): void {
    const cluster = this[this.clients]
    if (!isServing(cluster)) return
    const found = cluster.groups.get(group) ?? { state: 'Empty', protocolType: 'consumer', offsets: new Map() }
    cluster.groups.set(group, found)
    for (const topic of ['a.orders', 'orders'].filter((name) => cluster.topics.has(name)))
      for (const partition of [0, 1]) {
        const from = Number(found.offsets.get(`${topic}-${partition}`)?.offset ?? 0)
        const records = readLog(cluster, topic, partition).slice(from, from + limit)
        this.seen[group].push(...records.map(({ value }) => String(value)))
        found.offsets.set(`${topic}-${partition}`, {
          topic,
          partition,
          offset: BigInt(from + records.length),
          leaderEpoch: -1,
          metadata: '',
        })
      }
  }

  #tick(): void {
    if (this.isProducing) this.produce(this.clients)
    if (this.hasStaleProducer) this.produce('a')
    if (this.isConsuming) this.consume('billing')
    for (const alias of ['a', 'b'] as const)
      Object.assign(this[alias].groups.get('billing') ?? {}, {
        state: this.isConsuming && alias === this.clients ? 'Stable' : 'Empty',
      })
    if (this.isCutOff) this.forward.isFrozen = true
    const borrow = (other: SimMirror) => () => Object.assign(other, { borrowedUntil: this.a.now + seconds(5) })
    this.forward.tick(borrow(this.reverse))
    this.reverse.tick(borrow(this.forward))
    if (this.canWrite('a') && this.canWrite('b')) this.bothWritable.push(this.time.now())
    this.time.after(TICK_MS, () => this.#tick())
  }

  /** While the primary is active, kdr protect saves bookmarks every 2 s. */
  async wait(length: Millis): Promise<void> {
    for (let left = length; left > 0; left -= 2000) {
      await this.sims.b.clock.sleep(Math.min(left, 2000))
      if (this.clients === 'a' && isServing(this.a) && !this.isCutOff) await this.#saveBookmarks?.(NO_ABORT)
    }
  }

  /** A pair in normal operation, with a backup, and a group that has fallen behind. */
  async warmUp(): Promise<this> {
    await this.wait(seconds(12))
    this.consume('audit', 11)
    await backUpSimulation(this.sims.a, this.backups)
    await this.wait(seconds(12))
    return this
  }

  killPrimary(): void {
    for (const node of this.a.brokers) killSimNode(this.a, node)
  }

  /** The link freezes some seconds before, so records are stranded. */
  async losePrimary(frozenFor = seconds(4)): Promise<this> {
    this.forward.isFrozen = true
    await this.wait(frozenFor)
    this.killPrimary()
    await this.wait(seconds(8))
    return this
  }

  async returnPrimary(): Promise<void> {
    this.isCutOff = false
    this.forward.isFrozen = false
    for (const node of this.a.brokers) if (node.state === 'stopped') startSimNode(this.a, node)
    await this.wait(seconds(20))
  }

  #openConnectors(mirror: SimMirror, { clock }: Simulation): ConnectorReader & ConnectorWriter {
    const isOurs = (name: string) => name.startsWith(mirror.serviceName)
    const call = async <T>(work: () => T): Promise<T> => {
      await clock.sleep(5)
      if (!isServing(mirror.target.cluster)) throw new Error('connect ECONNREFUSED')
      return work()
    }
    return {
      clusterId: () => call(() => mirror.workerCluster.clusterId),
      describe: (_, name) =>
        call(() => {
          const tasks =
            mirror.state === 'RUNNING' ? [{ id: 0, state: mirror.hasFailedTask ? 'FAILED' : 'RUNNING' }] : []
          const config = mirror.toConnectorConfig(`Mirror${name.split('-').at(-1)}Connector`)
          return isOurs(name) ? { name, state: mirror.state, tasks, config } : null
        }),
      stop: () => call(() => mirror.setState('STOPPED')),
      resume: () => call(() => mirror.setState('RUNNING')),
      setOffsets: (_, __, offsets) => call(() => mirror.setOffsets(offsets)),
    }
  }

  #open(): PairWorld {
    const [a, b] = (['a', 'b'] as const).map((alias) => {
      const sim = this.sims[alias]
      const { ports, write, lock, endpoints } = sim
      const name = CLUSTER_NAMES[alias]
      const settings = buildLabSettings(name, {
        settings: { kind: 'process', state: '' },
        bootstrap: endpoints,
        zookeeper: [],
      })
      const observe = createSurveyTaker(ports, { endpoints, zookeeper: [], deadline: seconds(6) })
      const world: World = {
        name,
        kind: 'lab',
        settings: {
          ...settings,
          rebuild: {
            deployment: [],
            event: null,
            applications: this.#applications.map((name) => ({ name, health: [] })),
          },
        },
        ports,
        observe,
        write,
        endpoints,
        surveyTimeout: seconds(6),
        lock,
        close: async () => {},
      }
      const connectors = this.#openConnectors(alias === 'b' ? this.forward : this.reverse, sim)
      return {
        world,
        write: { ...write, connectors },
        side: { alias, cluster: name, ports, connectors, connectUrls: ['http://connect'] },
      }
    })
    if (a === undefined || b === undefined) throw new Error('a pair has two sides')
    return {
      ports: { settings: this.settings, primary: a.side, standby: b.side },
      worlds: { a: a.world, b: b.world },
      write: { a: a.write, b: b.write },
      close: async () => {},
    }
  }

  /** The operator, who moves the clients, and who runs a manual mirror. */
  #follow(kind: PairRunKind, event: RunEvent): void {
    if (event.type === 'phase.started' && event.phase === 'redirect')
      Object.assign(this, { clients: kind === 'failback' ? 'a' : 'b', isProducing: true, isConsuming: true })
    if (event.type === 'step.started' && event.step === 'wait-for-consumers') this.isConsuming = false
    if (event.type === 'step.settled' && event.step === 'fence-target') this.lastBlockedAt = this.time.now()
    if (event.type !== 'gate.answered') return
    if (event.step === 'fence-source' && this.settings.writeBlock.kind === 'stop') this.isProducing = false
    if (this.settings.forward.kind !== 'manual' || !/^(?:start|stop).*mirror$/.test(event.step)) return
    const mirror = (kind === 'failback') === event.step.includes('outgoing') ? this.forward : this.reverse
    const runs = event.step.startsWith('start')
    Object.assign(mirror.service ?? {}, { ready: runs, replicas: Number(runs) })
  }

  compose(kind: PairRunKind, { replay = true, force = [], unfenced = false, onEvent, overrides }: SimPairRun = {}) {
    const stores = {
      openBackups: toStoreSources(this.backups).openStore,
      openStranded: toStoreSources(this.strandedStore).openStore,
    }
    const pair = this.#open()
    const { world, scenario: runbook } = composePairRun(pair, kind, stores, () => {})
    const scenario = withSurroundings(runbook, { pair, backups: this.backups, stranded: this.strandedStore })
    const reporter = createPairReporter()
    const events: RunEvent[] = []
    const grants = {
      allow: ['change', 'stop', 'lose-data'],
      confirm: 'shop',
      acceptLoss: ['all'],
      unfenced: unfenced ? 'east' : undefined,
    } as const
    const deps = {
      ...composeRun(this.sims.b).deps,
      ...forbidUnaskedFacts(scenario, world.observe),
      options: { replay, store: null, thresholds: DEFAULT_HEALTH_THRESHOLDS },
      ports: world.ports,
      write: world.write,
      lock: world.lock,
      approver: createGrantApprover(grants, 'shop'),
      mode: 'scripted',
      force,
      pace: { poll: seconds(2), heartbeat: seconds(15) },
      events: (event: RunEvent) => {
        events.push(event)
        reporter.sink(event)
        this.#follow(kind, event)
        onEvent?.(event)
      },
      ...overrides,
    } as RunDeps<PairRunOptions>
    const finish = (result: RunResult) => ({ ...result, events, report: reporter.report() })
    return { deps, finish, world }
  }

  run(kind: PairRunKind, options?: SimPairRun) {
    const { deps, finish } = this.compose(kind, options)
    return executeRun(deps).then(finish)
  }

  /** The clients do not follow a dry run. */
  rehearse(kind: PairRunKind, options?: SimPairRun) {
    return rehearse({ ...this.compose(kind, options).deps, events: () => {} })
  }

  /** Ends kdr's process, on both clusters at once. */
  kill(): void {
    for (const alias of ['a', 'b'] as const) this.sims[alias].kill()
  }

  /** Goes on with the last run of this kind in a new process; null: it had finished. */
  async resume(kind: PairRunKind, options?: SimPairRun) {
    for (const alias of ['a', 'b'] as const) this.sims[alias] = this.sims[alias].reboot()
    const { store } = this.sims.b
    const id = store.list().find((each) => each.slice(16, -7) === kind)
    const lines = id === undefined ? [] : store.find(id).read().lines
    const { deps, finish } = this.compose(kind, {
      ...options,
      overrides: { takeOver: id ?? null, ...options?.overrides },
    })
    if (id === undefined || lines.length === 0) return executeRun(deps).then(finish)
    return lines.at(-1)?.includes('"outcome":"recovered"') ? null : executeRun(deps, id).then(finish)
  }

  /** What the end of a run of this kind would say. */
  async judgeWrites(kind: PairRunKind) {
    return judgePairWrites(await this.compose(kind).world.observe(PAIR_ASPECTS, null, NO_ABORT))
  }

  listValues(alias: Alias, topic: string): readonly string[] {
    return [0, 1].flatMap((partition) => readLog(this[alias], topic, partition).map(({ value }) => String(value)))
  }

  /** Lets both groups read to the end, and compares with the acknowledged records. */
  async audit() {
    this.isProducing = false
    this.hasStaleProducer = false
    await this.wait(seconds(12))
    for (const group of ['billing', 'audit'] as const) this.consume(group)
    const values = this.listValues(this.clients, 'orders')
    const lacks = (all: readonly string[]) => {
      const has = new Set(all)
      return this.acknowledged.orders.filter((value) => !has.has(value))
    }
    const countTwice = (all: readonly string[]) => all.length - new Set(all).size
    return {
      lost: lacks(values),
      duplicated: countTwice(values),
      skipped: { billing: lacks(this.seen.billing), audit: lacks(this.seen.audit) },
      reread: { billing: countTwice(this.seen.billing), audit: countTwice(this.seen.audit) },
    }
  }
}
