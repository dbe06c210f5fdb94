// Parses the records of the KRaft controllers' metadata log, and replays them to get the state of the cluster. As in
// Kafka, that state is called an image.
import { KdrError } from '../../../errors.ts'
import {
  bool,
  i8,
  i16,
  i32,
  i32s,
  i64,
  skipped,
  str,
  strOrNull,
  structs,
  tagged,
  u16,
  untagged,
  uuid,
} from '../protocol/layout.ts'
import { WireReader } from '../protocol/wire.ts'

interface ImagePartition {
  readonly replicas: readonly number[]
  readonly isr: readonly number[]
  readonly leader: number
  readonly leaderEpoch: number
  readonly elr: readonly number[]
  readonly lastKnownElr: readonly number[]
}

/** A change of a partition's state. Fields that it omits stay unchanged. */
type ImagePartitionChange = Partial<Omit<ImagePartition, 'leaderEpoch'>>

/**
 * Records of the controllers' log, as far as they concern partitions, their replicas and their settings. Layouts:
 * Kafka's metadata/src/main/resources/common/metadata, 3.0 to 4.3.
 */
type MetadataRecord =
  | { readonly kind: 'topic'; readonly name: string; readonly id: string }
  | { readonly kind: 'topic-removed'; readonly id: string }
  | { readonly kind: 'partition'; readonly topic: string; readonly index: number; readonly state: ImagePartition }
  | {
      readonly kind: 'partition-changed'
      readonly topic: string
      readonly index: number
      readonly change: ImagePartitionChange
    }
  /** Clears the eligible leader replicas (ELR) of a topic, or of all topics if `topic` is empty. */
  | { readonly kind: 'elr-cleared'; readonly topic: string }
  | {
      readonly kind: 'config'
      readonly type: number
      readonly resource: string
      readonly key: string
      readonly value: string | null
    }
  | { readonly kind: 'broker'; readonly id: number; readonly fenced: boolean }
  | { readonly kind: 'broker-gone'; readonly id: number }
  | { readonly kind: 'begin' | 'end' | 'abort' }

interface MetadataRecordLayout {
  /** The newest version that kdr knows: a newer one may have another meaning. */
  readonly newest: number
  readonly read: (reader: WireReader, version: number) => MetadataRecord | null
}

const topicId = uuid.map((id) => id ?? '')
const ELR_TAGS = tagged({ elr: [1, i32s], lastKnownElr: [2, i32s] })

const readPartitionRecord = (reader: WireReader, version: number): MetadataRecord => {
  const { index, topic, ...state } = PARTITION_FIELDS.read(reader)
  if (version >= 1) reader.array(uuid.read) // directories
  return { kind: 'partition', topic, index, state: { ...state, elr: [], lastKnownElr: [], ...ELR_TAGS.read(reader) } }
}

const PARTITION_FIELDS = untagged({
  index: i32,
  topic: topicId,
  replicas: i32s,
  isr: i32s,
  removing: skipped(i32s),
  adding: skipped(i32s),
  leader: i32,
  leaderEpoch: i32,
  partitionEpoch: skipped(i32),
})

const PARTITION_CHANGE = untagged({
  index: i32,
  topic: topicId,
  change: tagged({ isr: [0, i32s], leader: [1, i32], replicas: [2, i32s], elr: [6, i32s], lastKnownElr: [7, i32s] }),
})

const REGISTRATION_FIELDS = untagged({
  incarnation: uuid,
  epoch: i64,
  endpoints: structs({ name: str, host: str, port: u16, protocol: i16 }),
  features: structs({ name: str, minVersion: i16, maxVersion: i16 }),
  rack: strOrNull,
  fenced: bool,
})

const readRegistration = (reader: WireReader, version: number): MetadataRecord => {
  const id = reader.i32()
  if (version >= 2) reader.bool() // a ZooKeeper-mode broker that is being migrated
  return { kind: 'broker', id, fenced: REGISTRATION_FIELDS.read(reader).fenced }
}

/** The values of `fenced` in a BrokerRegistrationChangeRecord. Any other value leaves the broker as it is. */
const FENCED = 1
const UNFENCED = -1

const REGISTRATION_CHANGE = untagged({ id: i32, epoch: i64, tags: tagged({ fenced: [0, i8] }) }).map(
  ({ id, tags: { fenced } }): MetadataRecord | null =>
    fenced === FENCED || fenced === UNFENCED ? { kind: 'broker', id, fenced: fenced === FENCED } : null,
)

/** The layout of each kind of record that kdr needs, by Kafka's API key of the record. */
const RECORD_LAYOUTS: Readonly<Record<number, MetadataRecordLayout>> = {
  0: { newest: 4, read: readRegistration },
  1: { newest: 0, read: (reader) => ({ kind: 'broker-gone', id: reader.i32() }) },
  2: { newest: 0, read: (reader) => ({ kind: 'topic', name: reader.string(), id: topicId.read(reader) }) },
  3: { newest: 2, read: readPartitionRecord },
  4: {
    newest: 0,
    read: (reader) => ({
      kind: 'config',
      type: reader.i8(),
      resource: reader.string(),
      key: reader.string(),
      value: reader.nullableString(),
    }),
  },
  5: { newest: 2, read: (reader) => ({ kind: 'partition-changed', ...PARTITION_CHANGE.read(reader) }) },
  7: { newest: 0, read: (reader) => ({ kind: 'broker', id: reader.i32(), fenced: true }) },
  8: { newest: 0, read: (reader) => ({ kind: 'broker', id: reader.i32(), fenced: false }) },
  9: { newest: 0, read: (reader) => ({ kind: 'topic-removed', id: topicId.read(reader) }) },
  17: { newest: 3, read: REGISTRATION_CHANGE.read },
  23: { newest: 0, read: () => ({ kind: 'begin' }) },
  24: { newest: 0, read: () => ({ kind: 'end' }) },
  25: { newest: 0, read: () => ({ kind: 'abort' }) },
  28: { newest: 0, read: (reader) => ({ kind: 'elr-cleared', topic: reader.string() }) },
}

/**
 * Parses one record of the metadata log. Returns null for a kind that kdr does not need, such as quotas or ACLs. Throws
 * `metadata-record-unknown` for a version that is too new.
 */
export const parseMetadataRecord = (value: Buffer): MetadataRecord | null => {
  const reader = new WireReader(value)
  reader.uvarint() // frame version (AbstractApiMessageSerde)
  const key = reader.uvarint()
  const version = reader.uvarint()
  const layout = RECORD_LAYOUTS[key]
  if (layout === undefined) return null
  if (version > layout.newest)
    throw new KdrError(
      `the controllers' log has record ${key} in version ${version}, but kdr knows only up to version ${layout.newest}`,
      { code: 'metadata-record-unknown' },
    )
  return layout.read(reader, version)
}

// The state that results from the controllers' log: partitions, settings and brokers. It applies each
// record as the controller does (ReplicationControlManager, ConfigurationControlManager).

interface ImageTopic {
  readonly id: string
  readonly name: string
  readonly partitions: Map<number, ImagePartition>
}

const RESOURCE_TYPE_TOPIC = 2
const RESOURCE_TYPE_BROKER = 4
/** The only settings that the image keeps. Others may contain secrets. */
const RETAINED_CONFIG_KEYS = [
  'remote.storage.enable',
  'min.insync.replicas',
  'unclean.leader.election.enable',
  'cleanup.policy',
  'log.cleanup.policy',
]

/** The state of the cluster after all records that were passed to `apply`. */
export class MetadataImage {
  readonly topics = new Map<string, ImageTopic>()
  /** The ids of the brokers that are registered, and that KRaft has not fenced. */
  readonly registered = new Set<number>()
  /** The settings of each topic, by its name. */
  readonly #topicConfigs = new Map<string, Map<string, string>>()
  /** The settings of each broker, by its id. The empty id stands for the defaults of all brokers. */
  readonly #brokerConfigs = new Map<string, Map<string, string>>()
  /**
   * The records of an unfinished metadata transaction (KIP-868). They are applied together at its end, or not at all.
   */
  #transaction: MetadataRecord[] | null = null

  apply(record: MetadataRecord): void {
    if (record.kind === 'begin') this.#transaction = []
    else if (record.kind === 'abort') this.#transaction = null
    else if (record.kind === 'end') {
      const records = this.#transaction ?? []
      this.#transaction = null
      for (const each of records) this.#replay(each)
    } else if (this.#transaction !== null) this.#transaction.push(record)
    else this.#replay(record)
  }

  /**
   * Returns the topic's own value of a setting, or else the default of all brokers. Returns null if neither is set, or
   * if a single broker overrides the default.
   */
  setting(topic: string, key: string): string | null {
    const topicValue = this.#topicConfigs.get(topic)?.get(key)
    if (topicValue !== undefined) return topicValue
    const isOverriddenByBroker = [...this.#brokerConfigs].some(([name, settings]) => name !== '' && settings.has(key))
    return isOverriddenByBroker ? null : (this.#brokerConfigs.get('')?.get(key) ?? null)
  }

  #replay(record: MetadataRecord): void {
    switch (record.kind) {
      case 'topic':
        this.topics.set(record.id, { id: record.id, name: record.name, partitions: new Map() })
        break
      case 'topic-removed':
        this.#topicConfigs.delete(this.topics.get(record.id)?.name ?? '')
        this.topics.delete(record.id)
        break
      case 'partition':
        this.topics.get(record.topic)?.partitions.set(record.index, record.state)
        break
      case 'partition-changed':
        this.#change(record)
        break
      case 'elr-cleared':
        for (const topic of this.topics.values())
          if (record.topic === '' || record.topic === topic.name) clearElr(topic)
        break
      case 'config':
        this.#configure(record)
        break
      case 'broker':
        if (record.fenced) this.registered.delete(record.id)
        else this.registered.add(record.id)
        break
      case 'broker-gone':
        this.registered.delete(record.id)
        break
    }
  }

  /**
   * Applies a partition's change. A record that names a leader begins a new epoch, even if the leader stays the same
   * (PartitionRegistration.merge).
   */
  #change({ topic, index, change }: Extract<MetadataRecord, { kind: 'partition-changed' }>): void {
    const partitions = this.topics.get(topic)?.partitions
    const before = partitions?.get(index)
    if (partitions === undefined || before === undefined) return
    partitions.set(index, {
      ...before,
      ...change,
      leaderEpoch: before.leaderEpoch + (change.leader === undefined ? 0 : 1),
    })
  }

  #getConfigsOfType(type: number): Map<string, Map<string, string>> | null {
    if (type === RESOURCE_TYPE_TOPIC) return this.#topicConfigs
    return type === RESOURCE_TYPE_BROKER ? this.#brokerConfigs : null
  }

  #configure({ type, resource, key, value }: Extract<MetadataRecord, { kind: 'config' }>): void {
    const configs = this.#getConfigsOfType(type)
    if (configs === null || !RETAINED_CONFIG_KEYS.includes(key)) return
    const settings = configs.get(resource) ?? new Map<string, string>()
    if (value === null) settings.delete(key)
    else settings.set(key, value)
    configs.set(resource, settings)
  }
}

const clearElr = ({ partitions }: ImageTopic): void => {
  for (const [index, state] of partitions) partitions.set(index, { ...state, elr: [], lastKnownElr: [] })
}
