// Builds the settings of MirrorMaker 2 for a lab with a standby, in both directions, dedicated or on Kafka Connect. The
// primary is `a`, and the standby is `b`.
import { LAB_MIRROR, type LabStandbyOptions } from '../../model/lab.ts'
import type { LabProperties } from '../properties.ts'

export interface LabMirrorInput extends LabStandbyOptions {
  /** The bootstrap servers of each cluster, as the mirror reaches them. */
  readonly servers: { readonly a: string; readonly b: string }
}

/** One direction of the mirror: `forward` copies from the primary to the standby, and `reverse` copies back. */
type LabMirrorFlow = (typeof LAB_MIRROR)[keyof typeof LAB_MIRROR]

const MIRROR_PACKAGE = 'org.apache.kafka.connect.mirror'
const BYTES_CONVERTER = 'org.apache.kafka.connect.converters.ByteArrayConverter'
const SYNC_SECONDS = 5

export const MIRROR_MAIN_CLASSES = {
  dedicated: `${MIRROR_PACKAGE}.MirrorMaker`,
  connect: 'org.apache.kafka.connect.cli.ConnectDistributed',
} as const

const prefixKeys = (prefix: string, properties: LabProperties): LabProperties =>
  Object.fromEntries(Object.entries(properties).map(([key, value]) => [`${prefix}${key}`, value]))

const buildConnectorSettings = ({ policy, brokers }: LabMirrorInput): LabProperties => ({
  'replication.policy.class': `${MIRROR_PACKAGE}.${policy === 'identity' ? 'Identity' : 'Default'}ReplicationPolicy`,
  'topics.exclude': 'mm2.*[.]internal,.*[.]replica,__.*,connect-.*',
  'replication.factor': brokers,
  'checkpoints.topic.replication.factor': brokers,
  'heartbeats.topic.replication.factor': brokers,
  'offset-syncs.topic.replication.factor': brokers,
  'sync.group.offsets.enabled': true,
  'emit.checkpoints.interval.seconds': SYNC_SECONDS,
  'sync.group.offsets.interval.seconds': SYNC_SECONDS,
  'refresh.topics.interval.seconds': SYNC_SECONDS,
  'refresh.groups.interval.seconds': SYNC_SECONDS,
  'sync.topic.configs.interval.seconds': SYNC_SECONDS,
  'sync.topic.acls.interval.seconds': SYNC_SECONDS,
})

/**
 * A filter for the reverse mirror. A failback writes records that only the primary had to the standby, and this filter
 * keeps them from being copied back to the primary.
 */
const REPLAY_FILTER: LabProperties = {
  transforms: 'dropReplayed',
  'transforms.dropReplayed.type': 'org.apache.kafka.connect.transforms.Filter',
  'transforms.dropReplayed.predicate': 'isReplayed',
  predicates: 'isReplayed',
  'predicates.isReplayed.type': 'org.apache.kafka.connect.transforms.predicates.HasHeaderKey',
  'predicates.isReplayed.name': 'kdr-replayed',
}

const getFlowFilter = (flow: LabMirrorFlow): LabProperties => (flow === LAB_MIRROR.reverse ? REPLAY_FILTER : {})

const buildWorkerSettings = ({ brokers }: LabMirrorInput): LabProperties => ({
  'offset.storage.replication.factor': brokers,
  'status.storage.replication.factor': brokers,
  'config.storage.replication.factor': brokers,
  'offset.storage.partitions': 1,
  'status.storage.partitions': 1,
  'offset.flush.interval.ms': SYNC_SECONDS * 1000,
  // Finds the connectors without scanning every jar.
  'plugin.discovery': 'service_load',
})

/**
 * Builds the properties of a dedicated MirrorMaker. It writes heartbeats to its source through a second worker, which
 * gets a group and topics of its own here. By default that worker would share them with the mirror of the other
 * direction, and would run that mirror as soon as it starts.
 */
const buildDedicatedMirrorProperties = (input: LabMirrorInput, flow: LabMirrorFlow): LabProperties => {
  const { from, to } = flow
  const worker = buildWorkerSettings(input)
  return {
    clusters: 'a,b',
    ...prefixKeys('a.', { 'bootstrap.servers': input.servers.a, ...worker }),
    ...prefixKeys('b.', { 'bootstrap.servers': input.servers.b, ...worker }),
    ...prefixKeys(`${from}.`, {
      'consumer.isolation.level': 'read_committed',
      'group.id': 'connect-mm2-heartbeats',
      'config.storage.topic': 'mm2-heartbeat-configs.internal',
      'status.storage.topic': 'mm2-heartbeat-status.internal',
    }),
    ...prefixKeys(`${from}->${to}.`, { enabled: true, ...getFlowFilter(flow) }),
    ...buildConnectorSettings(input),
    'plugin.discovery': 'service_load',
  }
}

/** Where the worker that copies from the primary stores the state of its tasks, on the standby. */
export const MIRROR_STATUS_TOPICS = { dedicated: 'mm2-status.a.internal', connect: 'connect-status' } as const

const buildMirrorWorkerProperties = (input: LabMirrorInput, listener: string): LabProperties => ({
  'bootstrap.servers': input.servers.b,
  listeners: `http://${listener}`,
  'group.id': 'connect-mirror',
  'config.storage.topic': 'connect-configs',
  'offset.storage.topic': 'connect-offsets',
  'status.storage.topic': MIRROR_STATUS_TOPICS.connect,
  'key.converter': BYTES_CONVERTER,
  'value.converter': BYTES_CONVERTER,
  'header.converter': BYTES_CONVERTER,
  ...buildWorkerSettings(input),
})

/**
 * Returns the direction that runs in this side's lab and writes to it. On Connect, the standby's worker runs both
 * directions, so the primary gets null.
 */
export const findMirrorFlow = ({ mirror }: LabStandbyOptions, side: 'a' | 'b'): LabMirrorFlow | null => {
  if (side === 'b') return LAB_MIRROR.forward
  return mirror === 'connect' ? null : LAB_MIRROR.reverse
}

/** Builds the properties of the mirror's process. `listener` is the `host:port` at which a Connect worker listens. */
export const buildMirrorProperties = (input: LabMirrorInput, flow: LabMirrorFlow, listener: string): LabProperties =>
  input.mirror === 'connect'
    ? buildMirrorWorkerProperties(input, listener)
    : buildDedicatedMirrorProperties(input, flow)

/** Builds the bodies of `POST /connectors`. Heartbeats run in both directions, but only the forward mirror copies. */
export const listMirrorConnectors = (input: LabMirrorInput): readonly object[] =>
  Object.values(LAB_MIRROR).flatMap((flow) => {
    const { from, to, connectors } = flow
    const common = {
      'source.cluster.alias': from,
      'target.cluster.alias': to,
      'source.cluster.bootstrap.servers': input.servers[from],
      'target.cluster.bootstrap.servers': input.servers[to],
      'producer.override.bootstrap.servers': input.servers[to],
      ...buildConnectorSettings(input),
    }
    const build = (name: string, kind: string, runs: boolean, extraConfig: LabProperties = {}) => ({
      name,
      initial_state: runs ? 'RUNNING' : 'STOPPED',
      config: { 'connector.class': `${MIRROR_PACKAGE}.Mirror${kind}Connector`, ...common, ...extraConfig },
    })
    const [source, checkpoint] = connectors
    const isForward = flow === LAB_MIRROR.forward
    return [
      build(`heartbeats-to-${to}`, 'Heartbeat', true),
      build(source, 'Source', isForward, {
        'source.consumer.isolation.level': 'read_committed',
        ...getFlowFilter(flow),
      }),
      build(checkpoint, 'Checkpoint', isForward),
    ]
  })
