// Splits each adapter into one object with its reading functions and one with its writing functions. Code that should
// only read gets only the first, so it cannot change anything.
//
// `pick` does not bind methods, so the functions of an adapter must not use `this`.
import { pick } from '../../collections.ts'
import { unfoldLogLine } from '../../model/formats/log-lines.ts'
import type { KafkaProbe, KafkaReader, KafkaWriter } from '../../ports/kafka.ts'
import type { KafkaRestoreReader, KafkaRestoreWriter } from '../../ports/kafka-backup.ts'
import type { PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import type {
  SchemaRegistryProbe,
  SchemaRegistryReader,
  SchemaRegistryWriter,
  ZooKeeperReader,
} from '../../ports/services.ts'

/**
 * Returns the reading functions of a platform, with two changes. `identity` reports the name by which the operator
 * knows the cluster. Logs are converted from JSON to plain lines, and their secrets are hidden before any caller can
 * shorten a line.
 */
export const pickPlatformReader = (
  platform: PlatformReader,
  cluster: string,
  redact: (text: string) => string,
): PlatformReader => ({
  ...pick(platform, [
    'kind',
    'commands',
    'members',
    'archiveDataDirs',
    'replicas',
    'dataFiles',
    'metadataLog',
    'events',
    'dial',
    'listener',
    'permissions',
    'checkAccess',
    'tryDiskPod',
    'rebuild',
    'disks',
    'declarations',
    'precautions',
    'findMissingServices',
    'volumeDeletion',
    'backupVolumes',
    'close',
  ]),
  identity: async (signal) => ({ ...(await platform.identity(signal)), cluster }),
  logs: async (node, options, signal) =>
    (await platform.logs(node, options, signal)).flatMap(unfoldLogLine).map(redact),
  cleanerLog: async (node, tail, signal) =>
    ((await platform.cleanerLog?.(node, tail, signal)) ?? []).flatMap(unfoldLogLine).map(redact),
})

export const pickKafkaReader = (kafka: KafkaReader): KafkaReader => ({
  ...pick(kafka, [
    'capabilities',
    'ping',
    'servers',
    'metadata',
    'partialMetadata',
    'brokerMetadata',
    'logDirs',
    'owedAnswers',
    'configs',
    'topicConfigsOnNode',
    'reassigning',
    'quorum',
    'metadataOffset',
    'controllerMetadata',
    'mayDescribeAllTransactions',
    'fenceMarkers',
    'quotas',
    'coordinatorGroups',
    'committedOffsets',
    'coordinatorErrors',
  ]),
  ...pick(kafka, ['offsets', 'endOfEpoch', 'fetch', 'producers', 'transactions', 'groups', 'describeGroup', 'close']),
})

export const pickBackupReader = (kafka: KafkaRestoreReader): KafkaRestoreReader => ({
  ...pick(kafka, [
    'topics',
    'topicOverrides',
    'validateTopics',
    'brokerSettings',
    'acls',
    'quotas',
    'scramUsers',
    'authorizedOperations',
    'principal',
  ]),
  ...pick(kafka, [
    'shareGroupOffsets',
    'clientSettings',
    'delegationTokens',
    'features',
    'groupNames',
    'runningGroups',
    'groupOffsets',
    'fetchRaw',
    'fetchTogether',
    'sizes',
    'learnDisks',
    'countConnections',
  ]),
})

export const pickZooKeeperReader = (zookeeper: ZooKeeperReader): ZooKeeperReader =>
  pick(zookeeper, ['get', 'children', 'ensemble', 'onServer', 'preferServers', 'fourLetterWord', 'close'])

export const pickPlatformWriter = (platform: PlatformWriter): PlatformWriter =>
  pick(platform, [
    'stop',
    'start',
    'reconnect',
    'exec',
    'inspect',
    'inspectDataFiles',
    'moveAside',
    'copyReplicas',
    'installZooKeeperData',
    'installMetadataLog',
    'mountMetadataLog',
    'workloads',
    'replaceVolumes',
    'retainVolumes',
    'operator',
    'builder',
    'diskSpace',
    'setTopicsManaged',
  ])

export const pickKafkaWriter = (kafka: KafkaWriter): KafkaWriter =>
  pick(kafka, ['electLeaders', 'alterConfigs', 'reassign', 'abortTransaction', 'append', 'removeVoter', 'addVoter'])

/** Returns the functions with which kdr tests a cluster through a temporary topic of its own. */
export const pickKafkaProbe = (kafka: KafkaProbe): KafkaProbe => pick(kafka, ['createTopic', 'deleteTopic', 'produce'])

export const pickRestoreWriter = (kafka: KafkaRestoreWriter): KafkaRestoreWriter => ({
  ...pick(kafka, [
    'createTopics',
    'createPartitions',
    'alterTopics',
    'deleteTopics',
    'createAcls',
    'alterQuotas',
    'setScramUser',
  ]),
  ...pick(kafka, [
    'producer',
    'produceRaw',
    'deleteRecords',
    'deleteAcls',
    'commitOffsets',
    'setShareGroupOffsets',
    'alterClientSettings',
  ]),
})

export const pickRegistryReader = (registry: SchemaRegistryReader): SchemaRegistryReader =>
  pick(registry, ['subjects', 'list', 'versions', 'schema', 'byId', 'config', 'mode', 'compatible'])

export const pickRegistryWriter = (
  registry: SchemaRegistryWriter & SchemaRegistryProbe,
): SchemaRegistryWriter & SchemaRegistryProbe =>
  pick(registry, [
    'setMode',
    'setConfig',
    'importVersion',
    'addVersion',
    'deleteVersion',
    'register',
    'configure',
    'remove',
  ])
