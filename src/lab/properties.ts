// Builds the properties of a lab's brokers, controllers and ZooKeeper servers. A lab's nodes behave like real ones,
// except that they listen only on loopback, their sessions last 6 s, and no topic is created automatically.
//
// A node's number is the one in its name, such as 1 for kafka1. Its Kafka id may differ: controller ctl1 has the id
// 101.
import { compact, omitUndefined } from '../collections.ts'
import { LAB_LOGIN } from '../model/lab.ts'
import { capsMinIsrAtReplicas, type KafkaRelease, type LabProfileSpec } from './versions.ts'

/** Says whether the KRaft controllers are nodes of their `own`, or `combined` with the brokers. */
export type LabControllerMode = 'own' | 'combined'

export interface LabTopology {
  readonly release: KafkaRelease
  readonly controllers: LabControllerMode
  readonly profile: LabProfileSpec
  /** The first port of the block that the lab has claimed. */
  readonly base: number
}

/** Numbers of ZooKeeper servers, and of separate controllers. */
export const LAB_NODE_NUMBERS = [1, 2, 3] as const
export const LAB_LOOPBACK = '127.0.0.1'
export type LabProperties = Readonly<Record<string, string | number | boolean>>

/**
 * Returns the ports of a lab, by a node's number. `peer` and `election` are the ports between ZooKeeper servers.
 * `login` is a broker's listener at which applications log in.
 */
export const getLabPorts = (base: number) => ({
  broker: (number: number) => base + number,
  zookeeper: (number: number) => base + 10 + number,
  login: (number: number) => base + 15 + number,
  peer: (number: number) => base + 20 + number,
  election: (number: number) => base + 30 + number,
  controller: (number: number) => base + 40 + number,
  registry: (number: number) => base + 45 + number,
  connect: base + 48,
  application: base + 49,
})

/** Programs that use the cluster. */
export interface LabServiceFlags {
  readonly registries?: boolean
  readonly application?: boolean
}

/** The numbers of the registries. There are two, so that one forwards writes to the other. */
export const LAB_REGISTRY_NUMBERS = [1, 2] as const

/** Numbers of the brokers' nodes. */
export const listLabBrokerNumbers = ({ ids }: LabProfileSpec): readonly number[] => ids.map((_, at) => at + 1)

/** Numbers of the nodes that are voters of a KRaft quorum, and their ids. */
const listLabVoters = ({
  controllers,
  profile,
}: Omit<LabTopology, 'base'>): readonly (readonly [number: number, id: number])[] =>
  controllers === 'own'
    ? LAB_NODE_NUMBERS.map((number) => [number, 100 + number])
    : profile.ids.map((id, at) => [at + 1, id])

/** Ports on which a lab of this topology listens, as offsets from its base. */
export const listLabPortOffsets = (
  topology: Omit<LabTopology, 'base'>,
  { registries = false, application = false }: LabServiceFlags,
): readonly number[] => {
  const offsets = getLabPorts(0)
  const quorum =
    topology.release.mode === 'zookeeper'
      ? LAB_NODE_NUMBERS.flatMap((number) => [
          offsets.zookeeper(number),
          offsets.peer(number),
          offsets.election(number),
        ])
      : listLabVoters(topology).map(([number]) => offsets.controller(number))
  return compact([
    ...listLabBrokerNumbers(topology.profile).map(offsets.broker),
    ...(topology.profile.logins ? [...listLabBrokerNumbers(topology.profile).map(offsets.login), offsets.connect] : []),
    ...quorum,
    ...(registries ? LAB_REGISTRY_NUMBERS.map(offsets.registry) : []),
    application && offsets.application,
  ])
}

export const renderLabProperties = (properties: LabProperties): string =>
  Object.entries(properties)
    .map(([key, value]) => `${key}=${value}\n`)
    .join('')

export const buildZooKeeperProperties = (topology: LabTopology, number: number, dataDir: string): LabProperties => ({
  dataDir,
  clientPort: getLabPorts(topology.base).zookeeper(number),
  clientPortAddress: LAB_LOOPBACK,
  tickTime: 1000,
  initLimit: 10,
  syncLimit: 5,
  maxClientCnxns: 0,
  'admin.enableServer': false,
  ...(topology.profile.fourLetterWords === null ? {} : { '4lw.commands.whitelist': topology.profile.fourLetterWords }),
  ...Object.fromEntries(
    LAB_NODE_NUMBERS.map((peer) => [
      `server.${peer}`,
      `${LAB_LOOPBACK}:${getLabPorts(topology.base).peer(peer)}:${getLabPorts(topology.base).election(peer)}`,
    ]),
  ),
})

const buildQuorumProperties = (topology: LabTopology): LabProperties => ({
  'controller.listener.names': 'CONTROLLER',
  'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT',
  'controller.quorum.voters': listLabVoters(topology)
    .map(([number, id]) => `${id}@${LAB_LOOPBACK}:${getLabPorts(topology.base).controller(number)}`)
    .join(','),
})

/** Defaults for topics. Controllers need them, too, because in KRaft they create topics. */
const buildTopicDefaults = ({ profile: { replicas, ids }, release }: LabTopology): LabProperties => ({
  'num.partitions': 1,
  'default.replication.factor': replicas,
  // Min ISR may exceed the number of replicas only if this Kafka caps it. Otherwise no consumer could commit offsets.
  'min.insync.replicas': replicas >= 2 || (ids.length >= 2 && capsMinIsrAtReplicas(release)) ? 2 : 1,
  'auto.create.topics.enable': false,
  // Leaders move back only on request, not after 5 min, so that each run of a lab is the same.
  'auto.leader.rebalance.enable': false,
  'offsets.topic.replication.factor': replicas,
  'offsets.topic.num.partitions': 5,
  'transaction.state.log.replication.factor': replicas,
  'transaction.state.log.min.isr': Math.min(2, replicas),
  'transaction.state.log.num.partitions': 5,
  'share.coordinator.state.topic.num.partitions': 5,
})

export const buildControllerProperties = (topology: LabTopology, number: number, dataDir: string): LabProperties => ({
  'node.id': 100 + number,
  'process.roles': 'controller',
  listeners: `CONTROLLER://${LAB_LOOPBACK}:${getLabPorts(topology.base).controller(number)}`,
  ...buildQuorumProperties(topology),
  ...buildTopicDefaults(topology),
  'log.dirs': dataDir,
})

/** Adds the listener at which applications log in. Clients of every other listener are super users. */
export const addLoginListener = (properties: LabProperties, bound: string, advertised = bound): LabProperties => ({
  ...properties,
  listeners: `${properties['listeners']},APPS://${bound}`,
  'advertised.listeners': `${properties['advertised.listeners']},APPS://${advertised}`,
  'listener.security.protocol.map': `${properties['listener.security.protocol.map']},APPS:SASL_PLAINTEXT`,
  'listener.name.apps.sasl.enabled.mechanisms': 'PLAIN',
  'listener.name.apps.plain.sasl.jaas.config':
    'org.apache.kafka.common.security.plain.PlainLoginModule required ' +
    `user_${LAB_LOGIN.username}="${LAB_LOGIN.password}";`,
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users': 'User:ANONYMOUS',
})

export interface LabLogin {
  readonly mechanism: 'plain'
  readonly username: string
  readonly password: string
}

/** Builds the settings with which every listener of a broker, also that of its controller, demands this login. */
export const buildLoginProperties = ({ username, password }: LabLogin): Readonly<Record<string, string>> => {
  const jaas =
    'org.apache.kafka.common.security.plain.PlainLoginModule required ' +
    `username="${username}" password="${password}" user_${username}="${password}";`
  return {
    'listener.security.protocol.map': 'PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT',
    'inter.broker.listener.name': 'PLAINTEXT',
    'sasl.enabled.mechanisms': 'PLAIN',
    'sasl.mechanism.inter.broker.protocol': 'PLAIN',
    'sasl.mechanism.controller.protocol': 'PLAIN',
    'listener.name.plaintext.plain.sasl.jaas.config': jaas,
    'listener.name.controller.plain.sasl.jaas.config': jaas,
  }
}

/** Builds the properties of a broker. `number` is the node's number, which may differ from the broker's id. */
export const buildBrokerProperties = (
  topology: LabTopology,
  number: number,
  logDirs: readonly string[],
): LabProperties => {
  const { ids, racks, chroot } = topology.profile
  const id = ids[number - 1] ?? number
  const rack = racks[number - 1]
  const clientListener = `PLAINTEXT://${LAB_LOOPBACK}:${getLabPorts(topology.base).broker(number)}`
  const combined = topology.controllers === 'combined'
  const zookeepers = LAB_NODE_NUMBERS.map((each) => `${LAB_LOOPBACK}:${getLabPorts(topology.base).zookeeper(each)}`)

  const coordination: LabProperties =
    topology.release.mode === 'zookeeper'
      ? {
          'broker.id': id,
          listeners: clientListener,
          'zookeeper.connect': `${zookeepers.join(',')}${chroot}`,
          'zookeeper.session.timeout.ms': 6000,
        }
      : {
          'node.id': id,
          'process.roles': combined ? 'broker,controller' : 'broker',
          listeners: combined
            ? `${clientListener},CONTROLLER://${LAB_LOOPBACK}:${getLabPorts(topology.base).controller(number)}`
            : clientListener,
          'advertised.listeners': clientListener,
          'broker.session.timeout.ms': 6000,
          'broker.heartbeat.interval.ms': 1000,
          ...buildQuorumProperties(topology),
        }

  const loginAddress = `${LAB_LOOPBACK}:${getLabPorts(topology.base).login(number)}`
  return {
    ...(topology.profile.logins ? addLoginListener(coordination, loginAddress) : coordination),
    ...omitUndefined({ 'broker.rack': rack }),
    ...buildTopicDefaults(topology),
    'log.dirs': logDirs.join(','),
    'group.initial.rebalance.delay.ms': 0,
    'controlled.shutdown.enable': true,
    'num.network.threads': 2,
    'num.io.threads': 4,
    'log.cleaner.dedupe.buffer.size': 4_194_304,
    ...topology.profile.brokerProperties,
  }
}
