// Builds the environment and the commands of the containers of a lab with a standby, for Docker and Kubernetes. The
// primary is `a`, and the standby is `b`. The containers have the same settings as a lab of processes, and run in
// Confluent's, Apache's or kdr's own image of Kafka.
import { addLoginListener, buildBrokerProperties, type LabProperties, renderLabProperties } from '../properties.ts'
import { buildPairProfile, type KafkaRelease } from '../versions.ts'
import { type LabMirrorInput, MIRROR_MAIN_CLASSES } from './mirror-settings.ts'

/**
 * The ports inside a container. `login` is the listener at which applications log in, and `host` is a listener without
 * a login that is published on Docker's host.
 */
export const CONTAINER_PORTS = { internal: 9092, controller: 9093, login: 9094, host: 9095, connect: 8083 } as const
/** Where kdr mounts MirrorMaker's jars: its own image has none. */
export const MIRROR_JARS_PATH = '/mirror'

type ContainerEnv = Readonly<Record<string, string>>

interface PairBrokerInput {
  readonly release: KafkaRelease
  readonly clusterId: string
  /** The host names of all brokers of this cluster. */
  readonly hosts: readonly string[]
  readonly id: number
  /** The addresses at which Docker publishes the listeners `login` and `host`. It is omitted on Kubernetes. */
  readonly published?: { readonly login: string; readonly host: string }
}

/** Builds a broker's properties as environment variables, in the form `KAFKA_LOG_DIRS` for `log.dirs`. */
export const buildPairBrokerEnv = ({ release, clusterId, hosts, id, published }: PairBrokerInput): ContainerEnv => {
  const { internal, controller, login, host } = CONTAINER_PORTS
  const ownHost = hosts[id - 1]
  const topology = { release, controllers: 'combined', profile: buildPairProfile(hosts.length), base: 0 } as const
  const listeners = {
    listeners: `PLAINTEXT://0.0.0.0:${internal},CONTROLLER://0.0.0.0:${controller}${published ? `,HOST://0.0.0.0:${host}` : ''}`,
    'advertised.listeners': `PLAINTEXT://${ownHost}:${internal}${published ? `,HOST://${published.host}` : ''}`,
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT',
  }
  const properties = {
    ...buildBrokerProperties(topology, id, ['/var/lib/kafka/data']),
    ...addLoginListener(listeners, `0.0.0.0:${login}`, published?.login ?? `${ownHost}:${login}`),
    'inter.broker.listener.name': 'PLAINTEXT',
    'controller.quorum.voters': hosts.map((each, at) => `${at + 1}@${each}:${controller}`).join(','),
  }
  const toVariable = ([key, value]: [string, unknown]) => [
    `KAFKA_${key.toUpperCase().replaceAll('.', '_')}`,
    `${value}`,
  ]
  return {
    ...Object.fromEntries(Object.entries(properties).map(toVariable)),
    CLUSTER_ID: clusterId,
    KAFKA_HEAP_OPTS: '-Xms64M -Xmx320M',
  }
}

export const listInternalAddresses = (hosts: readonly string[]): string =>
  hosts.map((host) => `${host}:${CONTAINER_PORTS.internal}`).join(',')

/**
 * Builds the command and the environment of the mirror. The command writes the properties from a variable to a file.
 */
export const buildMirrorContainer = ({ mirror }: LabMirrorInput, properties: LabProperties) => {
  const java = [
    'java -Xmx448m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:+ExitOnOutOfMemoryError -Dkdr.level=WARN',
    '-Dlog4j.configuration=file:/etc/kafka/log4j.properties -Dlog4j2.configurationFile=/etc/kafka/log4j2.properties',
    `-cp '/usr/share/java/kafka/*:/opt/kafka/libs/*:${MIRROR_JARS_PATH}/*' ${MIRROR_MAIN_CLASSES[mirror]}`,
  ].join(' ')
  const write = 'echo "$MIRROR_PROPERTIES" > /tmp/mirror.properties'
  const env: ContainerEnv = {
    MIRROR_PROPERTIES: renderLabProperties(properties),
    // kdr recognises a Connect worker by this variable.
    ...(mirror === 'connect' && { CONNECT_GROUP_ID: `${properties['group.id']}` }),
  }
  return { command: ['bash', '-c', `${write}; exec ${java} /tmp/mirror.properties`], env }
}
