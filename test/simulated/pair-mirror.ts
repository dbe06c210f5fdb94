// One direction of a MirrorMaker 2 between two simulated clusters, with the habits that make a failover hard:
// - it notes its progress only now and then, and finds it again only under a key with exactly the same bytes
// - a dedicated one starts with the configuration that it has stored, also that of the other direction
// - it translates the offsets of groups coarsely, never lowers one, and goes on with that when its source is dead
// - the group of a dedicated one has members while its process runs, also with paused connectors
// - on Connect, a task may outlive its stopped connector
import type { SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { createSimTopic, replicateToIsr } from '../../src/adapters/simulated/controller.ts'
import type { SimRecord } from '../../src/adapters/simulated/state.ts'
import { walkBatches } from '../../src/model/batches/batch.ts'
import { decodeRecords } from '../../src/model/batches/records.ts'
import type { ConnectorOffset } from '../../src/ports/services.ts'
import { seconds } from '../../src/units.ts'

export const isServing = (cluster: SimCluster): boolean => cluster.isUp(1) && cluster.isLive(1)

export const readLog = (cluster: SimCluster, topic: string, partition = 0): readonly SimRecord[] => {
  const found = cluster.partition(topic, partition)
  return found === undefined ? [] : cluster.getLog(1, found).records
}

const ensureTopic = (cluster: SimCluster, name: string, partitions = 1, configs: Record<string, string> = {}) => {
  if (!cluster.topics.has(name)) createSimTopic(cluster, { name, assignments: Array(partitions).fill([1]), configs })
}

type Bytes = string | Buffer | null
const toBytes = (text: Bytes) => (typeof text === 'string' ? Buffer.from(text) : text)

export const appendRecord = (
  cluster: SimCluster,
  topic: string,
  index: number,
  key: Bytes,
  value: Bytes,
  timestamp = cluster.now,
) => {
  ensureTopic(cluster, topic)
  const partition = cluster.partition(topic, index)
  if (partition === undefined) throw new Error(`there is no ${topic}-${index}`)
  const { records } = cluster.getLog(1, partition)
  records.push({ offset: records.length, epoch: partition.epoch, timestamp, key: toBytes(key), value: toBytes(value) })
  replicateToIsr(cluster, partition)
}

export const isReplayed = ({ batch }: SimRecord): boolean =>
  batch !== undefined && [...walkBatches(batch.bytes)].flatMap(decodeRecords).some(({ headers }) => headers.length > 0)

const findLast = (cluster: SimCluster, topic: string, key: string): Record<string, unknown> | null =>
  JSON.parse(
    readLog(cluster, topic)
      .findLast((record) => record.key?.toString() === key)
      ?.value?.toString() ?? 'null',
  )

const toShortString = (text: string): Buffer => Buffer.concat([Buffer.from([0, text.length]), Buffer.from(text)])

const toBigEndian = (bytes: 2 | 4 | 8, value: number): Buffer => {
  const all = Buffer.alloc(8)
  all.writeBigInt64BE(BigInt(value))
  return all.subarray(8 - bytes)
}

export type MirrorConfig = Record<string, string>

export const REPLAY_FILTER: MirrorConfig = {
  transforms: 'drop',
  'transforms.drop.type': 'org.apache.kafka.connect.transforms.Filter',
  'transforms.drop.predicate': 'replayed',
  'predicates.replayed.type': 'org.apache.kafka.connect.transforms.predicates.HasHeaderKey',
  'predicates.replayed.name': 'kdr-replayed',
}

const SYNC_MS = seconds(5)
const FLUSH_MS = seconds(20)
/** One offset sync for so many records. */
const SYNC_DISTANCE = 16
const CONNECTORS = ['MirrorSourceConnector', 'MirrorCheckpointConnector'] as const

export interface SimMirrorSide {
  readonly alias: string
  readonly cluster: SimCluster
}

export class SimMirror {
  readonly source: SimMirrorSide
  readonly target: SimMirrorSide
  readonly isOnConnect: boolean
  /** Its file, or its connectors on Connect. */
  config: MirrorConfig
  /** The link to the source carries nothing. */
  isFrozen = false
  hasFailedTask = false
  /** It leaves out the records with this value. */
  drops: string | null = null
  /** On Connect: what the operator has asked for, and how long its tasks go on after a stop. */
  state: 'RUNNING' | 'STOPPED' = 'STOPPED'
  lingers = 0
  /** The cluster that its Connect worker is connected to. */
  workerCluster: SimCluster
  /** The process of the other direction runs this one with its stored configuration until then. */
  borrowedUntil = 0
  #stoppedAt = Number.NEGATIVE_INFINITY
  #startedAt: number | null = null
  #hasStored = false
  readonly #next = new Map<string, number>()
  readonly #syncs = new Map<string, [upstream: number, downstream: number][]>()
  readonly #translated = new Map<string, { group: string; topic: string; partition: number; offset: number }>()
  #flushedAt = 0
  #syncedAt = 0

  constructor(source: SimMirrorSide, target: SimMirrorSide, isOnConnect: boolean, config: MirrorConfig) {
    this.source = source
    this.target = target
    this.isOnConnect = isOnConnect
    this.workerCluster = target.cluster
    this.config = {
      'source.cluster.alias': source.alias,
      'target.cluster.alias': target.alias,
      'source.cluster.bootstrap.servers': `${source.alias}:9092`,
      'target.cluster.bootstrap.servers': `${target.alias}:9092`,
      'topics.exclude': 'mm2.*, __.*, connect-.*',
      'consumer.isolation.level': 'read_committed',
      'sync.group.offsets.enabled': 'true',
      'sync.group.offsets.interval.seconds': `${SYNC_MS / 1000}`,
      ...config,
    }
  }

  get serviceName(): string {
    return `mirror-${this.source.alias}`
  }

  get service() {
    return this.target.cluster.applications.find(({ name }) => name === this.serviceName)
  }

  get #configTopic(): string {
    return `mm2-configs.${this.source.alias}.internal`
  }

  get #offsetsTopic(): string {
    return this.isOnConnect ? 'connect-offsets' : `mm2-offsets.${this.source.alias}.internal`
  }

  toConnectorConfig(kind: string): MirrorConfig {
    return { ...this.config, 'connector.class': `org.apache.kafka.connect.mirror.${kind}` }
  }

  storeConfig(): void {
    for (const name of CONNECTORS) {
      const value = JSON.stringify({ properties: this.toConnectorConfig(name) })
      appendRecord(this.target.cluster, this.#configTopic, 0, `connector-${name}`, value)
    }
  }

  /** With the fields of the key in the order in which they are given. */
  setOffsets(offsets: readonly ConnectorOffset[]): void {
    for (const { partition, offset } of offsets) {
      const key = JSON.stringify([CONNECTORS[0], partition])
      appendRecord(this.target.cluster, this.#offsetsTopic, 0, key, offset && JSON.stringify(offset))
    }
  }

  setState(state: SimMirror['state']): void {
    if (this.state === 'RUNNING' && state === 'STOPPED') this.#stoppedAt = this.target.cluster.now
    if (state === 'RUNNING') this.hasFailedTask = false
    this.state = state
  }

  /** It forgets the progress that it has not noted, and so copies those records again. */
  crash(): void {
    this.#next.clear()
  }

  #flush(): void {
    this.#flushedAt = this.target.cluster.now
    const rows = [...this.#next]
      .filter(([, next]) => next > 0)
      .map(([name, next]) => {
        const [topic, partition] = name.split(' ')
        return {
          partition: { cluster: this.source.alias, partition: Number(partition), topic },
          offset: { offset: next - 1 },
        }
      })
    this.setOffsets(rows)
  }

  /** The configuration that it works with now; null: it does not work. */
  #findActiveConfig(onStart: () => void): MirrorConfig | null {
    const { cluster } = this.target
    if (this.isOnConnect) return this.state === 'RUNNING' ? this.config : null
    const runs = this.service?.ready === true
    const workers = { state: runs ? 'Stable' : 'Empty', protocolType: 'connect', offsets: new Map() }
    cluster.groups.set(`${this.source.alias}-mm2`, workers)
    if (!runs) [this.#startedAt, this.#hasStored] = [null, false]
    else if (this.#startedAt === null) {
      this.#startedAt = cluster.now
      onStart()
    }
    if (runs && !this.#hasStored && cluster.now - (this.#startedAt ?? 0) >= SYNC_MS) {
      this.storeConfig()
      this.#hasStored = true
    }
    if (!runs && cluster.now >= this.borrowedUntil) return null
    if (findLast(cluster, this.#configTopic, `target-state-${CONNECTORS[0]}`)?.['state'] === 'PAUSED') return null
    return (findLast(cluster, this.#configTopic, `connector-${CONNECTORS[0]}`)?.['properties'] as MirrorConfig) ?? null
  }

  #toCopyName(config: MirrorConfig, topic: string): string {
    const keepsName = config['replication.policy.class']?.includes('Identity') && !topic.endsWith('heartbeats')
    return keepsName ? topic : `${this.source.alias}.${topic}`
  }

  #copy(config: MirrorConfig): void {
    const [from, to] = [this.source.cluster, this.target.cluster]
    const include = new RegExp(`^(?:${config['topics'] ?? '.*'}|heartbeats)$`)
    for (const { name, partitions, configs } of [...from.topics.values()]) {
      if (!include.test(name) || /^__|^mm2|^connect-|\.internal$|\.heartbeats$/.test(name)) continue
      if (name.startsWith(`${this.target.alias}.`)) continue
      const copy = this.#toCopyName(config, name)
      ensureTopic(to, copy, partitions.length, configs.has('cleanup.policy') ? { 'cleanup.policy': 'compact' } : {})
      if (configs.get('max.message.bytes') === '0' && !config['config.properties.exclude']) this.hasFailedTask = true
      if (to.topics.get(copy)?.configs.get('max.message.bytes') === '0') this.hasFailedTask = true
      for (const { index } of this.hasFailedTask ? [] : partitions) {
        const at = `${name} ${index}`
        const key = JSON.stringify([CONNECTORS[0], { cluster: this.source.alias, partition: index, topic: name }])
        const next = this.#next.get(at) ?? Number(findLast(to, this.#offsetsTopic, key)?.['offset'] ?? -1) + 1
        const records = readLog(from, name, index)
        for (const record of records.slice(next)) {
          if (config['transforms'] !== undefined && isReplayed(record)) continue
          if (String(record.value) === this.drops) continue
          if (record.offset % SYNC_DISTANCE === 0)
            this.#syncs.set(at, [...(this.#syncs.get(at) ?? []), [record.offset, readLog(to, copy, index).length]])
          appendRecord(to, copy, index, record.key, record.value, record.timestamp)
        }
        this.#next.set(at, records.length)
      }
    }
  }

  #translateGroups(config: MirrorConfig): void {
    for (const [group, { offsets }] of this.source.cluster.groups)
      for (const { topic: name, partition, offset: committed } of offsets.values()) {
        const sync = this.#syncs.get(`${name} ${partition}`)?.findLast(([upstream]) => upstream <= committed)
        if (sync === undefined) continue
        const [topic, offset] = [this.#toCopyName(config, name), sync[1] + Number(sync[0] < committed)]
        const id = `${group} ${topic} ${partition}`
        if (offset <= (this.#translated.get(id)?.offset ?? -1)) continue
        this.#translated.set(id, { group, topic, partition, offset })
        const key = Buffer.concat([toShortString(group), toShortString(topic), toBigEndian(4, partition)])
        const value = [toBigEndian(2, 0), toBigEndian(8, Number(committed)), toBigEndian(8, offset), toShortString('')]
        appendRecord(this.target.cluster, `${this.source.alias}.checkpoints.internal`, 0, key, Buffer.concat(value))
      }
  }

  #raiseGroups(): void {
    const { groups } = this.target.cluster
    for (const { group, topic, partition, offset } of this.#translated.values()) {
      const found = groups.get(group) ?? { state: 'Empty', protocolType: '', offsets: new Map() }
      groups.set(group, found)
      if (found.state === 'Empty' && BigInt(offset) > (found.offsets.get(`${topic}-${partition}`)?.offset ?? -1n))
        found.offsets.set(`${topic}-${partition}`, {
          topic,
          partition,
          offset: BigInt(offset),
          leaderEpoch: -1,
          metadata: '',
        })
    }
  }

  /** `onStart` is called when its process starts. */
  tick(onStart: () => void): void {
    const [from, to] = [this.source.cluster, this.target.cluster]
    if (!isServing(to)) return
    const config = this.#findActiveConfig(onStart)
    const isDue = to.now - this.#syncedAt >= SYNC_MS
    if (isDue) this.#syncedAt = to.now
    if (config === null) {
      if (this.#next.size > 0 && isServing(from)) this.#flush()
      this.#next.clear()
      if (to.now - this.#stoppedAt >= this.lingers) this.#translated.clear()
      if (isDue) this.#raiseGroups()
      return
    }
    const beat = Buffer.concat([toBigEndian(2, 0), toBigEndian(8, to.now)])
    appendRecord(to, 'heartbeats', 0, 'beat', beat)
    if (isServing(from) && !this.isFrozen) {
      if (config['emit.heartbeats.enabled'] !== 'false') appendRecord(from, 'heartbeats', 0, 'beat', beat)
      this.#copy(config)
      if (isDue) this.#translateGroups(config)
    }
    if (isDue) this.#raiseGroups()
    if (to.now - this.#flushedAt >= FLUSH_MS) this.#flush()
  }
}
