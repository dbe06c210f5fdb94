// Plans a lab in Docker, without touching anything. The lab consists of the compose file that kdr ships, and an
// override that makes it small enough for two cores and lets it notice a lost broker within seconds.
import { LAB_APPLICATION_TOPIC, LAB_SERVICES, type LabService } from '../../model/lab.ts'
import { LAB_NODE_NUMBERS } from '../properties.ts'
import type { KafkaRelease } from '../versions.ts'
import { DOCKER_APP_SERVICE } from './lab-file.ts'

export interface DockerLabPlan {
  /** Name of the compose file that kdr ships. */
  readonly shipped: string
  /**
   * The services of the ZooKeeper servers or the controllers. They start first, then the brokers, then the other
   * services.
   */
  readonly quorum: readonly string[]
  readonly brokers: readonly string[]
  /** The other services, with the registries first. */
  readonly services: readonly string[]
  /** Values of the file's variables. */
  readonly variables: Readonly<Record<string, string>>
  /** The override file; JSON is valid YAML. */
  readonly override: unknown
  readonly bootstrap: string[]
  readonly zookeeper: string[]
  readonly registries: readonly string[]
  /** Address of the application; null: there is none. */
  readonly application: string | null
}

export interface DockerLabInput {
  readonly name: string
  readonly release: KafkaRelease
  readonly clusterId: string
  readonly images: Readonly<Record<string, string>>
  /** The first port of the block that the lab has claimed. */
  readonly base: number
  /** How this machine reaches the engine's host. */
  readonly host: string
  /** Address on which the engine publishes ports. */
  readonly bind: string
  readonly with: readonly LabService[]
}

/** kdr's default name for a lab: the names of its containers have no prefix. */
const UNSUFFIXED_LAB_NAME = 'lab'

const getPublishedPorts = (base: number) => ({
  broker: (id: number) => base + id,
  zookeeper: (id: number) => base + 10 + id,
  'schema-registry': base + 21,
  'schema-registry-2': base + 23,
  'kafka-connect': base + 22,
  [DOCKER_APP_SERVICE]: base + 24,
})

/**
 * The compose services for each choice of `--with`. There are two registries, so that one forwards writes to the other.
 */
const COMPOSE_SERVICES = {
  'schema-registry': ['schema-registry', 'schema-registry-2'],
  'kafka-connect': ['kafka-connect'],
  application: [DOCKER_APP_SERVICE],
} as const satisfies Readonly<Record<LabService, readonly string[]>>

/** Lists the compose services in start order. Registries come first, because the others read their schemas there. */
export const listComposeServices = (services: readonly LabService[]) =>
  LAB_SERVICES.filter((each) => services.includes(each)).flatMap((each) => COMPOSE_SERVICES[each])

/** Ports that a lab publishes on the engine's host, as offsets from its base. */
export const listDockerPortOffsets = (release: KafkaRelease, services: readonly LabService[]): readonly number[] => {
  const offsets = getPublishedPorts(0)
  return [
    ...LAB_NODE_NUMBERS.flatMap((id) =>
      release.mode === 'zookeeper' ? [offsets.broker(id), offsets.zookeeper(id)] : [offsets.broker(id)],
    ),
    ...listComposeServices(services).map((service) => offsets[service]),
  ]
}

/**
 * Settings that make a broker small, with small internal topics. Automatic leader elections are off, as in a lab of
 * processes.
 */
const SMALL_BROKER_ENV = {
  KAFKA_AUTO_LEADER_REBALANCE_ENABLE: 'false',
  KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 5,
  KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS: 5,
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0,
  KAFKA_NUM_NETWORK_THREADS: 2,
  KAFKA_NUM_IO_THREADS: 4,
  KAFKA_LOG_CLEANER_DEDUPE_BUFFER_SIZE: 4_194_304,
}
/**
 * Sessions of 6 s. Both kinds of nodes get them: the controllers' value decides when a session ends (KIP-500), and a
 * broker uses its own for its heartbeats.
 */
const KRAFT_SESSION_ENV = { KAFKA_BROKER_SESSION_TIMEOUT_MS: 6000, KAFKA_BROKER_HEARTBEAT_INTERVAL_MS: 1000 }

const buildBrokerOverride = (release: KafkaRelease) => ({
  environment: {
    ...SMALL_BROKER_ENV,
    ...(release.mode === 'zookeeper' ? { KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS: 6000 } : KRAFT_SESSION_ENV),
    KAFKA_HEAP_OPTS: '-Xms64M -Xmx320M',
  },
  mem_limit: '1g',
})
const buildControllerOverride = () => ({
  environment: { ...KRAFT_SESSION_ENV, KAFKA_HEAP_OPTS: '-Xms48M -Xmx128M' },
  mem_limit: '512m',
})
/**
 * Makes a failed DNS lookup take 1 s. A stopped node has no name in Docker's DNS, and by default the resolver then asks
 * outside servers for 10 s, which delays every ZooKeeper election.
 */
const FAST_DNS_OPTIONS = ['timeout:1', 'attempts:1']
/**
 * Makes a ZooKeeper follower wait longer between its 5 attempts to reach a new leader. A failed DNS lookup delays the
 * leader for a second before it opens its port. With the default of 100 ms, the followers give up before that, and
 * every later election fails in the same way.
 */
const FOLLOWER_RETRY_OPTION = '-Dzookeeper.leaderConnectDelayDuringRetryMs=1000'
const buildZooKeeperOverride = () => ({
  environment: { ZOOKEEPER_TICK_TIME: 1000, KAFKA_HEAP_OPTS: '-Xms32M -Xmx128M', KAFKA_OPTS: FOLLOWER_RETRY_OPTION },
  mem_limit: '512m',
  dns_opt: FAST_DNS_OPTIONS,
})

/** Makes the registry small. Both kdr's own image and Confluent's read these variables. */
const REGISTRY_OVERRIDE = {
  environment: { SCHEMA_REGISTRY_KAFKASTORE_TIMEOUT_MS: 5000, SCHEMA_REGISTRY_HEAP_OPTS: '-Xms64M -Xmx256M' },
  mem_limit: '512m',
}

/** Builds the common fields of a service that the shipped compose file lacks, and that the override adds. */
const buildAddedService = (
  { base, bind }: DockerLabInput,
  prefix: string,
  service: 'schema-registry-2' | typeof DOCKER_APP_SERVICE,
  port: number,
) => ({
  container_name: `${prefix}${service}`,
  hostname: service,
  networks: ['kafka-network'],
  restart: 'unless-stopped',
  ports: [`${bind}:${getPublishedPorts(base)[service]}:${port}`],
})

/** A second registry like the one in the compose file, which has only one. */
const buildSecondRegistry = (input: DockerLabInput, prefix: string) => ({
  image: input.images['KDR_SCHEMA_REGISTRY_IMAGE'],
  ...buildAddedService(input, prefix, 'schema-registry-2', 8081),
  ...REGISTRY_OVERRIDE,
  environment: {
    ...REGISTRY_OVERRIDE.environment,
    SCHEMA_REGISTRY_HOST_NAME: 'schema-registry-2',
    SCHEMA_REGISTRY_LISTENERS: 'http://0.0.0.0:8081',
    SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: 'kafka-1:29092,kafka-2:29092,kafka-3:29092',
    SCHEMA_REGISTRY_KAFKASTORE_TOPIC_REPLICATION_FACTOR: 3,
  },
})

const buildApplicationService = (input: DockerLabInput, prefix: string) => ({
  image: input.images['KDR_APPLICATION_IMAGE'],
  command: ['application'],
  ...buildAddedService(input, prefix, DOCKER_APP_SERVICE, 8080),
  mem_limit: '256m',
  environment: {
    APPLICATION_LISTENERS: 'http://0.0.0.0:8080',
    APPLICATION_BOOTSTRAP_SERVERS: 'kafka-1:29092,kafka-2:29092,kafka-3:29092',
    APPLICATION_TOPIC: LAB_APPLICATION_TOPIC,
    APPLICATION_GROUP_ID: DOCKER_APP_SERVICE,
    APPLICATION_REPLICATION_FACTOR: 3,
  },
})

export const planDockerLab = (input: DockerLabInput): DockerLabPlan => {
  const { name, release, base, host } = input
  const ports = getPublishedPorts(base)
  const usesZooKeeper = release.mode === 'zookeeper'
  const prefix = name === UNSUFFIXED_LAB_NAME ? '' : `${name}-`
  const services = listComposeServices(input.with)
  const [hasRegistries, hasApplication] = [
    services.includes('schema-registry-2'),
    services.includes(DOCKER_APP_SERVICE),
  ]
  const quorumRole = usesZooKeeper ? 'zookeeper' : 'controller'
  /** Builds an object with one entry for each of the nodes 1 to 3. */
  const mapNodes = <Value>(toEntry: (id: number) => readonly [string, Value]) =>
    Object.fromEntries(LAB_NODE_NUMBERS.map(toEntry))

  return {
    shipped: usesZooKeeper ? 'docker-compose.yml' : 'docker-compose-kraft.yml',
    quorum: LAB_NODE_NUMBERS.map((id) => `${quorumRole}-${id}`),
    brokers: LAB_NODE_NUMBERS.map((id) => `kafka-${id}`),
    services,
    variables: {
      ...input.images,
      ...mapNodes((id) => [`KAFKA_${id}_PORT`, String(ports.broker(id))]),
      ...mapNodes((id) => [`ZOOKEEPER_${id}_PORT`, String(ports.zookeeper(id))]),
      SCHEMA_REGISTRY_PORT: String(ports['schema-registry']),
      CONNECT_PORT: String(ports['kafka-connect']),
      KAFKA_HOST: host,
      KAFKA_BIND: input.bind,
      KDR_PREFIX: prefix,
      ...(usesZooKeeper ? {} : { CLUSTER_ID: input.clusterId }),
    },
    override: {
      services: {
        ...mapNodes((id) => [
          `${quorumRole}-${id}`,
          usesZooKeeper ? buildZooKeeperOverride() : buildControllerOverride(),
        ]),
        ...mapNodes((id) => [`kafka-${id}`, buildBrokerOverride(release)]),
        ...(hasRegistries
          ? { 'schema-registry': REGISTRY_OVERRIDE, 'schema-registry-2': buildSecondRegistry(input, prefix) }
          : {}),
        ...(hasApplication ? { [DOCKER_APP_SERVICE]: buildApplicationService(input, prefix) } : {}),
      },
    },
    bootstrap: LAB_NODE_NUMBERS.map((id) => `${host}:${ports.broker(id)}`),
    zookeeper: usesZooKeeper ? LAB_NODE_NUMBERS.map((id) => `${host}:${ports.zookeeper(id)}`) : [],
    registries: hasRegistries ? [`${host}:${ports['schema-registry']}`, `${host}:${ports['schema-registry-2']}`] : [],
    application: hasApplication ? `${host}:${ports[DOCKER_APP_SERVICE]}` : null,
  }
}
