// Splits each adapter into a read half and a write half, so that a step that only reads has no object that could write.
import { omitUndefined } from '../../collections.ts'
import type { KafkaProbe, KafkaReader, KafkaWriter } from '../../ports/kafka.ts'
import type { KafkaRestoreReader, KafkaRestoreWriter } from '../../ports/kafka-backup.ts'
import type { PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import type { SchemaRegistryProbe, SchemaRegistryReader, SchemaRegistryWriter } from '../../ports/services.ts'

/**
 * Replaces the platform's name for the cluster by the operator's: prompts and hints show that name. Hides secrets in log
 * lines as soon as they are read, before the lines are cut: half a secret would no longer be recognised.
 */
export const pickPlatformReader = (platform: PlatformReader, cluster: string, redact: (text: string) => string): PlatformReader => ({
  kind: platform.kind,
  commands: platform.commands,
  identity: async (signal) => ({ ...(await platform.identity(signal)), cluster }),
  members: (signal) => platform.members(signal),
  logs: async (node, options, signal) => (await platform.logs(node, options, signal)).map(redact),
  archiveDataDirs: (node, signal) => platform.archiveDataDirs(node, signal),
  replicas: (node, signal) => platform.replicas(node, signal),
  events: (since, signal) => platform.events(since, signal),
  dial: (host, port, intake) => platform.dial(host, port, intake),
  permissions: (need, signal) => platform.permissions(need, signal),
  rebuild: platform.rebuild,
  ...omitUndefined({ disks: platform.disks, precautions: platform.precautions }),
  close: () => platform.close(),
})

export const pickKafkaReader = (kafka: KafkaReader): KafkaReader => ({
  ping: (endpoints, signal) => kafka.ping(endpoints, signal),
  metadata: (signal) => kafka.metadata(signal),
  partialMetadata: (topics, signal) => kafka.partialMetadata(topics, signal),
  logDirs: (brokers, signal) => kafka.logDirs(brokers, signal),
  quorum: (controllers, signal) => kafka.quorum(controllers, signal),
  metadataOffset: (endpoint, signal) => kafka.metadataOffset(endpoint, signal),
  controllerMetadata: (controllers, signal) => kafka.controllerMetadata(controllers, signal),
  offsets: (question, partitions, signal) => kafka.offsets(question, partitions, signal),
  endOfEpoch: (partitions, signal) => kafka.endOfEpoch(partitions, signal),
  reassigning: (signal) => kafka.reassigning(signal),
  configs: (type, names, keys, signal) => kafka.configs(type, names, keys, signal),
  producers: (partitions, signal) => kafka.producers(partitions, signal),
  transactions: (signal) => kafka.transactions(signal),
  groups: (signal) => kafka.groups(signal),
  ...omitUndefined({ servers: kafka.servers }),
  describeGroup: (group, signal) => kafka.describeGroup(group, signal),
  fetch: (at, offset, options, signal) => kafka.fetch(at, offset, options, signal),
  close: () => kafka.close(),
})

export const pickBackupReader = ({
  topics,
  topicOverrides,
  acls,
  quotas,
  scramUsers,
  brokerSettings,
  groupOffsets,
  groupNames,
  authorizedOperations,
  validateTopics,
  fetchRaw,
  sizes,
}: KafkaRestoreReader): KafkaRestoreReader => ({
  topics,
  topicOverrides,
  acls,
  quotas,
  scramUsers,
  brokerSettings,
  groupOffsets,
  groupNames,
  authorizedOperations,
  validateTopics,
  fetchRaw,
  ...omitUndefined({ sizes }),
})

export const pickPlatformWriter = ({
  stop,
  start,
  reconnect,
  exec,
  inspect,
  installZooKeeperData,
  workloads,
  builder,
  diskSpace,
}: PlatformWriter): PlatformWriter => ({ stop, start, reconnect, exec, inspect, installZooKeeperData, workloads, builder, ...omitUndefined({ diskSpace }) })
export const pickKafkaWriter = ({ electLeaders, alterConfigs, reassign, append, removeVoter, addVoter }: KafkaWriter): KafkaWriter => ({
  electLeaders,
  alterConfigs,
  reassign,
  append,
  ...omitUndefined({ removeVoter, addVoter }),
})
export const pickKafkaProbe = ({ createTopic, deleteTopic, produce }: KafkaProbe): KafkaProbe => ({ createTopic, deleteTopic, produce })
export const pickRestoreWriter = ({
  createTopics,
  alterTopics,
  deleteTopics,
  deleteRecords,
  createAcls,
  alterQuotas,
  setScramUser,
  commitOffsets,
  producer,
  produceRaw,
}: KafkaRestoreWriter): KafkaRestoreWriter => ({
  createTopics,
  alterTopics,
  deleteTopics,
  deleteRecords,
  createAcls,
  alterQuotas,
  setScramUser,
  commitOffsets,
  producer,
  produceRaw,
})

type SchemaRegistryPorts = SchemaRegistryReader & SchemaRegistryWriter & SchemaRegistryProbe
export const pickRegistryReader = ({ subjects, list, versions, schema, byId, config, mode, compatible }: SchemaRegistryPorts): SchemaRegistryReader => ({
  subjects,
  list,
  versions,
  schema,
  byId,
  config,
  mode,
  compatible,
})
export const pickRegistryWriter = ({
  setMode,
  setConfig,
  importVersion,
  deleteVersion,
  register,
  configure,
  remove,
}: SchemaRegistryPorts): SchemaRegistryWriter & SchemaRegistryProbe => ({ setMode, setConfig, importVersion, deleteVersion, register, configure, remove })
