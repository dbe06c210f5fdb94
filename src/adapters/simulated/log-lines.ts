// Log lines in the wording of Kafka and ZooKeeper, so that kdr recognises them like those of real logs.
import { formatInstant, type Instant } from '../../units.ts'

/** Formats a time as in Kafka's log4j configuration: `[2026-01-15 03:00:00,000]`. */
export const formatLog4jTime = (at: Instant): string =>
  `[${formatInstant(at).replace('T', ' ').replace('.', ',').replace('Z', '')}]`

/**
 * The lines that one kind of node logs as it starts and stops. A function is omitted if the node logs nothing at that
 * point.
 */
export interface LifecycleLogLines {
  readonly starting: (id: number, dataDir: string) => readonly string[]
  readonly recovering?: (dataDir: string, clean: boolean) => readonly string[]
  readonly started: (id: number) => readonly string[]
  readonly stopping?: (id: number) => readonly string[]
  readonly stopped?: (id: number) => readonly string[]
}

const formatRecoveryLines = (dataDir: string, clean: boolean): readonly string[] =>
  clean
    ? [`INFO Skipping recovery of 11 logs from ${dataDir} since clean shutdown file was found (kafka.log.LogManager)`]
    : [
        `INFO Attempting recovery for all logs in ${dataDir} since no clean shutdown file was found ` +
          '(kafka.log.LogManager)',
        `INFO Recovering 1 unflushed segments for orders-0; 0/1 remaining. (kafka.log.LogLoader)`,
      ]

/** The log of a Kafka 3.5 broker with ZooKeeper. */
export const ZOOKEEPER_BROKER_LOG: LifecycleLogLines = {
  starting: (id, dataDir) => [
    'INFO Registered kafka:type=kafka.Log4jController MBean (kafka.utils.Log4jControllerRegistration$)',
    'INFO starting (kafka.server.KafkaServer)',
    `INFO KafkaConfig values: broker.id = ${id} log.dirs = ${dataDir} (kafka.server.KafkaConfig)`,
  ],
  recovering: formatRecoveryLines,
  started: (id) => [`INFO [KafkaServer id=${id}] started (kafka.server.KafkaServer)`],
  stopping: (id) => [
    `INFO [KafkaServer id=${id}] shutting down (kafka.server.KafkaServer)`,
    `INFO [KafkaServer id=${id}] Starting controlled shutdown (kafka.server.KafkaServer)`,
  ],
  stopped: (id) => [
    `INFO [KafkaServer id=${id}] Controlled shutdown request returned successfully after 38ms ` +
      '(kafka.server.KafkaServer)',
    `INFO [KafkaServer id=${id}] shut down completed (kafka.server.KafkaServer)`,
  ],
}

/** The log of a Kafka 4 broker with KRaft. */
export const KRAFT_BROKER_LOG: LifecycleLogLines = {
  starting: (id, dataDir) => [
    'INFO Registered kafka:type=kafka.Log4jController MBean (kafka.utils.Log4jControllerRegistration$)',
    `INFO [BrokerServer id=${id}] Transition from SHUTDOWN to STARTING (kafka.server.BrokerServer)`,
    `INFO KafkaConfig values: node.id = ${id} log.dirs = ${dataDir} (kafka.server.KafkaConfig)`,
  ],
  recovering: formatRecoveryLines,
  started: (id) => [
    `INFO [BrokerServer id=${id}] Transition from STARTING to STARTED (kafka.server.BrokerServer)`,
    `INFO [KafkaRaftServer nodeId=${id}] Kafka Server started (kafka.server.KafkaRaftServer)`,
  ],
  stopping: (id) => [
    `INFO [BrokerServer id=${id}] Transition from STARTED to SHUTTING_DOWN (kafka.server.BrokerServer)`,
    `INFO [BrokerLifecycleManager id=${id}] Beginning controlled shutdown. (kafka.server.BrokerLifecycleManager)`,
  ],
  stopped: (id) => [
    `INFO [BrokerLifecycleManager id=${id}] The controller has asked us to exit controlled shutdown. ` +
      '(kafka.server.BrokerLifecycleManager)',
    `INFO [BrokerServer id=${id}] Transition from SHUTTING_DOWN to SHUTDOWN (kafka.server.BrokerServer)`,
  ],
}

export const KRAFT_CONTROLLER_LOG: LifecycleLogLines = {
  starting: (id) => [`INFO [ControllerServer id=${id}] Starting controller (kafka.server.ControllerServer)`],
  started: (id) => [`INFO [KafkaRaftServer nodeId=${id}] Kafka Server started (kafka.server.KafkaRaftServer)`],
  stopping: (id) => [`INFO [ControllerServer id=${id}] shutting down (kafka.server.ControllerServer)`],
}

export const ZOOKEEPER_SERVER_LOG: LifecycleLogLines = {
  starting: (id, dataDir) => [
    `INFO Starting quorum peer, myid=${id}, dataDir=${dataDir} (org.apache.zookeeper.server.quorum.QuorumPeerMain)`,
  ],
  started: (id) => [
    `INFO [QuorumPeer[myid=${id}]] Peer state changed: ` +
      'following - broadcast (org.apache.zookeeper.server.quorum.QuorumPeer)',
  ],
}

/** The log of a broker whose znode from an earlier process still exists (`KafkaZkClient.checkedEphemeralCreate`). */
export const formatNodeExistsLog = (id: number): readonly string[] => [
  `ERROR Error while creating ephemeral at /brokers/ids/${id}, node already exists and owner '72057594037927937' ` +
    `does not match current session '72057594037927941' (kafka.zk.KafkaZkClient$CheckedEphemeral)`,
  `ERROR [KafkaServer id=${id}] Fatal error during KafkaServer startup. Prepare to shutdown (kafka.server.KafkaServer)`,
  'org.apache.zookeeper.KeeperException$NodeExistsException: KeeperErrorCode = NodeExists',
]

export const formatNoZooKeeperLog = (id: number): readonly string[] => [
  `ERROR [KafkaServer id=${id}] Fatal error during KafkaServer startup. Prepare to shutdown (kafka.server.KafkaServer)`,
  'kafka.zookeeper.ZooKeeperClientTimeoutException: Timed out waiting for connection while in state: CONNECTING',
]

export const formatNoQuorumLog = (id: number): readonly string[] => [
  `ERROR [BrokerLifecycleManager id=${id}] Shutting down because we were unable to register with the controller ` +
    'quorum. (kafka.server.BrokerLifecycleManager)',
  `ERROR [BrokerServer id=${id}] Fatal error during broker startup. Prepare to shutdown (kafka.server.BrokerServer)`,
]

/** The line that a controller repeats until it has seen a leader. */
export const formatNoLeaderLog = (id: number): readonly string[] => [
  `INFO [MetadataLoader id=${id}] initializeNewPublishers: the loader is still catching up because we still don't ` +
    'know the high water mark yet. (org.apache.kafka.image.loader.MetadataLoader)',
]

/** The log of a broker whose disk has another cluster id than the recreated quorum (`KafkaServer.startup`). */
export const formatWrongClusterIdLog = (storedId: string): readonly string[] => [
  'ERROR Fatal error during KafkaServer startup. Prepare to shutdown (kafka.server.KafkaServer)',
  'kafka.common.InconsistentClusterIdException: ' +
    `The Cluster ID of the quorum doesn't match stored clusterId Some(${storedId}) in meta.properties.`,
]

/** The log of a controller whose disk has no meta.properties (`KafkaRaftServer.initializeLogDirs`). */
export const formatUnformattedLog = (dataDir: string): readonly string[] => [
  'ERROR Exiting Kafka due to fatal exception (kafka.Kafka$)',
  `java.lang.RuntimeException: No readable meta.properties files found in ${dataDir}.`,
]

export const formatDiskFullLog = (dataDir: string): readonly string[] => [
  `ERROR Error while writing to checkpoint file ${dataDir}/replication-offset-checkpoint ` +
    '(org.apache.kafka.storage.internals.log.LogDirFailureChannel)',
  'java.io.IOException: No space left on device',
  `ERROR Shutdown broker because all log dirs in ${dataDir} have failed (kafka.log.LogManager)`,
]

const formatCheckpointLog = (path: string): readonly string[] => [
  `ERROR Error while reading checkpoint file ${path} (org.apache.kafka.storage.internals.log.LogDirFailureChannel)`,
  `java.io.IOException: Malformed line in checkpoint file [${path}]: `,
  `ERROR Shutdown broker because all log dirs in ${path.replace(/(?<=data)\/.*/, '')} have failed (kafka.log.LogManager)`,
]

const formatFatalLog = (exception: string): readonly string[] => [
  'ERROR Exiting Kafka due to fatal exception (kafka.Kafka$)',
  exception,
]

const formatMetadataLog = (exception: string): readonly string[] => [
  'ERROR [SharedServer id=1] Got exception while starting SharedServer (kafka.server.SharedServer)',
  exception,
  'ERROR Encountered fatal fault: caught exception (org.apache.kafka.server.fault.ProcessTerminatingFaultHandler)',
]

/**
 * For each kind of damage, the file that it hits and a function that returns the node's log lines for that path.
 * `PARTITION` stands for the folder of a partition.
 */
export const SIM_FILE_DAMAGES = {
  checkpoint: ['replication-offset-checkpoint', formatCheckpointLog],
  epochs: ['PARTITION/leader-epoch-checkpoint', formatCheckpointLog],
  'topic-id': ['PARTITION/partition.metadata', formatCheckpointLog],
  'foreign-folder': [
    'lost+found',
    (path: string) =>
      formatFatalLog(
        `org.apache.kafka.common.KafkaException: Found directory ${path}, 'lost+found' is not in the form of ` +
          'topic-partition or topic-partition.uniqueId-delete (if marked for deletion).',
      ),
  ],
  segment: [
    'PARTITION/00000000000000000000.log',
    (path: string) =>
      formatFatalLog(
        'org.apache.kafka.common.errors.CorruptRecordException: ' +
          `Found record size 0 smaller than minimum record overhead (14) in file ${path}.`,
      ),
  ],
  identity: [
    'meta.properties',
    (path: string) => formatFatalLog(`java.lang.RuntimeException: Error: node ID not found in ${path}`),
  ],
  snapshot: [
    '__cluster_metadata-0/00000000000000000010-0000000001.checkpoint',
    () =>
      formatMetadataLog(
        'org.apache.kafka.common.errors.CorruptRecordException: ' +
          'Record size 0 is less than the minimum record overhead (14)',
      ),
  ],
  'quorum-state': [
    '__cluster_metadata-0/quorum-state',
    (path: string) =>
      formatMetadataLog(`java.io.UncheckedIOException: Error while reading the Quorum status from the file ${path}`),
  ],
} as const

const formatFetcher = (id: number, leader: number): string =>
  `[ReplicaFetcher replicaId=${id}, leaderId=${leader}, fetcherId=0]`

export const formatInvalidFetchLog = (id: number, leader: number, partition: string, offset: number) => [
  `ERROR ${formatFetcher(id, leader)} Found invalid messages during fetch for partition ${partition} offset ${offset}`,
  'org.apache.kafka.common.errors.CorruptRecordException: Record is corrupt',
]

export const formatFailedFetcherLog = (id: number, leader: number, partition: string, offset: number) => [
  `ERROR ${formatFetcher(id, leader)} Unexpected error occurred while processing data for partition ${partition} ` +
    `at offset ${offset}`,
  'kafka.common.OffsetsOutOfOrderException: Out of order offsets found in append',
  `WARN ${formatFetcher(id, leader)} Partition ${partition} marked as failed`,
]

export const formatReplicaRemovedLog = (partition: string): string =>
  `INFO Log for partition ${partition} is renamed to ${partition}.0-delete and is scheduled for deletion`

export const formatUncleanableLog = (partition: string): readonly string[] => [
  `WARN Unexpected exception thrown when cleaning log. Marking its partition (${partition}) as uncleanable`,
  'Caused by: org.apache.kafka.common.errors.CorruptRecordException: Invalid magic found in record: 9',
]

export const CLEANER_DIED_LOG = [
  'ERROR [kafka-log-cleaner-thread-0]: Error due to',
  'java.lang.OutOfMemoryError: Java heap space',
] as const
export const CLEANER_STARTED_LOG = 'INFO Starting the log cleaner'

/**
 * Returns the line for an expired broker session. With ZooKeeper the broker logs it, and with KRaft the leading
 * controller.
 */
export const formatSessionEndLog = (mode: 'zookeeper' | 'kraft', id: number): string =>
  mode === 'zookeeper'
    ? 'INFO [ZooKeeperClient Kafka server] Session expired. (kafka.zookeeper.ZooKeeperClient)'
    : `INFO Fencing broker ${id} because its session has timed out. (org.apache.kafka.controller.ReplicationControlManager)`

export const OPEN_FILES_LOG = [
  'ERROR Error while accepting connection (kafka.network.DataPlaneAcceptor)',
  'java.io.IOException: Too many open files',
]

/** The log of an exit that a test has ordered with the hook `exitAfter`. A restart cures it. */
export const formatScriptedExitLog = (id: number): readonly string[] => [
  `ERROR [KafkaServer id=${id}] Exiting Kafka due to a simulated fault (kafka.Kafka$)`,
]

/** The log of Confluent's Schema Registry 7.5. */
export const SCHEMA_REGISTRY_LOG: LifecycleLogLines = {
  starting: () => ['INFO SchemaRegistryConfig values: (io.confluent.kafka.schemaregistry.rest.SchemaRegistryConfig)'],
  started: () => [
    'INFO Server started, listening for requests... (io.confluent.kafka.schemaregistry.rest.SchemaRegistryMain)',
  ],
  stopped: () => ['INFO Shutting down schema registry (io.confluent.kafka.schemaregistry.storage.KafkaSchemaRegistry)'],
}

export const formatRegistryTimeoutLog = (): readonly string[] => [
  'ERROR Error starting the schema registry (io.confluent.kafka.schemaregistry.rest.SchemaRegistryRestApplication)',
  'io.confluent.kafka.schemaregistry.exceptions.SchemaRegistryTimeoutException: ' +
    'Timed out waiting for join group to complete',
]
