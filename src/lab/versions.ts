// Lists what a lab can run: the Kafka versions, the classes of their tools, and the profiles, which say how the cluster
// is built.
import type { LabProfile, LabVersion } from '../model/lab.ts'
import { MIB } from '../units.ts'

export interface KafkaRelease {
  /** As on Maven Central. */
  readonly version: string
  readonly mode: 'zookeeper' | 'kraft'
  /** Logging binding that Kafka's own artifacts leave out, as `group:artifact:version`. */
  readonly logging: string
}

/** 3.5 is the Kafka of Confluent 7.5; 4 is the newest on Maven Central. */
export const KAFKA_RELEASES: Readonly<Record<LabVersion, KafkaRelease>> = {
  '3.5': { version: '3.5.2', mode: 'zookeeper', logging: 'org.slf4j:slf4j-reload4j:1.7.36' },
  '3.9': { version: '3.9.2', mode: 'kraft', logging: 'org.slf4j:slf4j-reload4j:1.7.36' },
  '4': { version: '4.4.0', mode: 'kraft', logging: 'org.apache.logging.log4j:log4j-slf4j-impl:2.26.1' },
}

/** Main class of each tool for which a lab has a script; ZooKeeper's shell only in ZooKeeper mode. */
export const getToolClasses = (release: KafkaRelease): Readonly<Record<string, string>> => {
  // After 3.5, most tools moved from `kafka.admin` to `org.apache.kafka.tools`. A few moved only in 4.0 or 4.4.
  const isKafka35 = release.version.startsWith('3.5')
  const toolPackage = isKafka35 ? 'kafka.admin' : 'org.apache.kafka.tools'
  return {
    'kafka-topics': `${toolPackage}.TopicCommand`,
    'kafka-leader-election': `${toolPackage}.LeaderElectionCommand`,
    'kafka-reassign-partitions': isKafka35
      ? `${toolPackage}.ReassignPartitionsCommand`
      : `${toolPackage}.reassign.ReassignPartitionsCommand`,
    'kafka-log-dirs': `${toolPackage}.LogDirsCommand`,
    'kafka-consumer-groups': isKafka35
      ? `${toolPackage}.ConsumerGroupCommand`
      : `${toolPackage}.consumer.group.ConsumerGroupCommand`,
    'kafka-acls': release.version.startsWith('4') ? `${toolPackage}.AclCommand` : 'kafka.admin.AclCommand',
    'kafka-delete-records': `${toolPackage}.DeleteRecordsCommand`,
    'kafka-get-offsets': isKafka35 ? 'kafka.tools.GetOffsetShell' : 'org.apache.kafka.tools.GetOffsetShell',
    'kafka-transactions': 'org.apache.kafka.tools.TransactionsCommand',
    'kafka-producer-perf-test': 'org.apache.kafka.tools.ProducerPerformance',
    'kafka-metadata-quorum': 'org.apache.kafka.tools.MetadataQuorumCommand',
    ...(release.mode === 'kraft' ? { 'kafka-features': 'org.apache.kafka.tools.FeatureCommand' } : {}),
    'kafka-configs': /^(?:3|4\.[0-3])\./.test(release.version)
      ? 'kafka.admin.ConfigCommand'
      : `${toolPackage}.ConfigCommand`,
    'kafka-broker-api-versions': release.version.startsWith('4')
      ? `${toolPackage}.BrokerApiVersionsCommand`
      : 'kafka.admin.BrokerApiVersionsCommand',
    'kafka-storage': 'kafka.tools.StorageTool',
    'kafka-console-producer': release.version.startsWith('4')
      ? `${toolPackage}.ConsoleProducer`
      : 'kafka.tools.ConsoleProducer',
    'kafka-console-consumer': isKafka35
      ? 'kafka.tools.ConsoleConsumer'
      : 'org.apache.kafka.tools.consumer.ConsoleConsumer',
    ...(release.mode === 'zookeeper' ? { 'zookeeper-shell': 'org.apache.zookeeper.ZooKeeperMain' } : {}),
  }
}

// How a lab's cluster is built. `tidy` has what every example has. `messy` has what production clusters collect
// over the years, and each of these once misled kdr: ids from 101, racks, two log directories, internal topics with
// one replica, and a ZooKeeper chroot with servers that answer only `srvr`, or combined brokers and controllers.

export interface LabProfileSpec {
  readonly name: LabProfile
  /** Broker ids; the node of the first one is kafka1. */
  readonly ids: readonly number[]
  /** Racks of the brokers, in the same order; empty: no broker has one. */
  readonly racks: readonly string[]
  /** Log directories of a broker, as folders below its own. */
  readonly logDirs: readonly string[]
  /** The cluster's path in ZooKeeper; empty: the root. */
  readonly chroot: string
  /** Four-letter words that ZooKeeper answers; null: its default, which is `srvr` alone. */
  readonly fourLetterWords: string | null
  /** Replicas of topics that Kafka itself creates, and of topics that are created without a number. */
  readonly replicas: number
  /** Whether the brokers check ACLs, and have a second listener at which applications log in. */
  readonly logins?: true
  /** The largest heap of a broker, as for -Xmx. Omitted: enough for sample data. */
  readonly heap?: string
  /** Settings of the brokers that replace the usual ones. */
  readonly brokerProperties?: Readonly<Record<string, string | number>>
}

export const LAB_PROFILE_SPECS: Readonly<Record<LabProfile, LabProfileSpec>> = {
  tidy: { name: 'tidy', ids: [1, 2, 3], racks: [], logDirs: ['data'], chroot: '', fourLetterWords: '*', replicas: 3 },
  messy: {
    name: 'messy',
    ids: [101, 102, 103, 104, 105],
    racks: ['rack-a', 'rack-a', 'rack-b', 'rack-b', 'rack-c'],
    logDirs: ['data', 'data2'],
    chroot: '/kafka',
    fourLetterWords: null,
    replicas: 1,
  },
}

/** Builds the profile of the two clusters of a failover drill, the primary and its standby. */
export const buildPairProfile = (brokers: number): LabProfileSpec => ({
  ...LAB_PROFILE_SPECS.tidy,
  ids: LAB_PROFILE_SPECS.tidy.ids.slice(0, brokers),
  replicas: brokers,
  logins: true,
})

/**
 * The profile for trying out a real backup. A single broker needs the least disk space, and its limits are raised so
 * that it accepts whatever a real cluster has accepted.
 */
export const SINGLE_BROKER_PROFILE: LabProfileSpec = {
  ...LAB_PROFILE_SPECS.tidy,
  ids: [1],
  replicas: 1,
  heap: '1g',
  brokerProperties: {
    // Sessions are long: this lab has no failure to notice, and a pause under load must not end the broker's session.
    'broker.session.timeout.ms': 120_000,
    'zookeeper.session.timeout.ms': 20_000,
    'offset.metadata.max.bytes': 32_767,
    'message.max.bytes': 64 * MIB,
    'share.coordinator.state.topic.replication.factor': 1,
    'share.coordinator.state.topic.min.isr': 1,
  },
}

/**
 * Returns the release for a version and a profile. `messy` runs with ZooKeeper wherever Kafka still supports it, as
 * many old clusters do.
 */
export const getKafkaRelease = (kafka: LabVersion, profile: LabProfile): KafkaRelease =>
  profile === 'messy' && kafka !== '4' ? { ...KAFKA_RELEASES[kafka], mode: 'zookeeper' } : KAFKA_RELEASES[kafka]

/**
 * Tells whether this Kafka limits min ISR to the number of replicas, as 3.7 and later do. Before that, a higher value
 * blocks every write with acks=all.
 */
export const capsMinIsrAtReplicas = ({ version }: KafkaRelease): boolean => !version.startsWith('3.5')
