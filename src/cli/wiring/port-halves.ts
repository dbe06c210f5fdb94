// Splits each adapter into a read half and a write half, so that a step that only reads has no object that could write.
import type { KafkaProbe, KafkaReader, KafkaWriter } from '../../ports/kafka.ts'
import type { KafkaRestoreReader, KafkaRestoreWriter } from '../../ports/kafka-backup.ts'
import type { PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import type { SchemaRegistryProbe, SchemaRegistryReader, SchemaRegistryWriter } from '../../ports/schema-registry.ts'

/**
 * Replaces the platform's name for the cluster by the operator's: prompts and hints show that name. Hides secrets in log
 * lines as soon as they are read, before the lines are cut: half a secret would no longer be recognised.
 */
export const readerOf = (platform: PlatformReader, cluster: string, redact: (text: string) => string): PlatformReader => ({
  kind: platform.kind,
  commands: platform.commands,
  identity: async (signal) => ({ ...(await platform.identity(signal)), cluster }),
  members: (signal) => platform.members(signal),
  logs: async (member, options, signal) => (await platform.logs(member, options, signal)).map(redact),
  data: (member, signal) => platform.data(member, signal),
  replicas: (member, signal) => platform.replicas(member, signal),
  events: (since, signal) => platform.events(since, signal),
  dial: (host, port, intake) => platform.dial(host, port, intake),
  permissions: (need, signal) => platform.permissions(need, signal),
  rebuild: platform.rebuild,
  ...(platform.disks === undefined ? {} : { disks: platform.disks }),
  ...(platform.precautions === undefined ? {} : { precautions: platform.precautions }),
  close: () => platform.close(),
})

export const kafkaReader = (kafka: KafkaReader): KafkaReader => ({
  ping: (endpoints, signal) => kafka.ping(endpoints, signal),
  metadata: (signal) => kafka.metadata(signal),
  glance: (topics, signal) => kafka.glance(topics, signal),
  logDirs: (brokers, signal) => kafka.logDirs(brokers, signal),
  quorum: (controllers, signal) => kafka.quorum(controllers, signal),
  metadataOffset: (endpoint, signal) => kafka.metadataOffset(endpoint, signal),
  onRecord: (controllers, signal) => kafka.onRecord(controllers, signal),
  offsets: (question, partitions, signal) => kafka.offsets(question, partitions, signal),
  endOfEpoch: (partitions, signal) => kafka.endOfEpoch(partitions, signal),
  reassigning: (signal) => kafka.reassigning(signal),
  configs: (type, names, keys, signal) => kafka.configs(type, names, keys, signal),
  producers: (partitions, signal) => kafka.producers(partitions, signal),
  transactions: (signal) => kafka.transactions(signal),
  groups: (signal) => kafka.groups(signal),
  ...(kafka.servers === undefined ? {} : { servers: kafka.servers }),
  describeGroup: (group, signal) => kafka.describeGroup(group, signal),
  fetch: (at, offset, options, signal) => kafka.fetch(at, offset, options, signal),
  close: () => kafka.close(),
})

export const backupReader = ({
  topics,
  topicOverrides,
  acls,
  quotas,
  scramUsers,
  brokerSettings,
  groupOffsets,
  groupNames,
  permits,
  judgeTopics,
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
  permits,
  judgeTopics,
  fetchRaw,
  ...(sizes === undefined ? {} : { sizes }),
})

export const platformWriter = ({ stop, start, reconnect, exec, inspect, place, workloads, builder, room }: PlatformWriter): PlatformWriter => ({
  stop,
  start,
  reconnect,
  exec,
  inspect,
  place,
  workloads,
  builder,
  ...(room === undefined ? {} : { room }),
})
export const kafkaWriter = ({ electLeaders, alterConfigs, reassign, append, removeVoter, addVoter }: KafkaWriter): KafkaWriter => ({
  electLeaders,
  alterConfigs,
  reassign,
  append,
  ...(removeVoter === undefined ? {} : { removeVoter }),
  ...(addVoter === undefined ? {} : { addVoter }),
})
export const kafkaProbe = ({ createTopic, deleteTopic, produce }: KafkaProbe): KafkaProbe => ({ createTopic, deleteTopic, produce })
export const restoreWriter = ({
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

type Registry = SchemaRegistryReader & SchemaRegistryWriter & SchemaRegistryProbe
export const registryReader = ({ subjects, list, versions, schema, byId, config, mode, compatible }: Registry): SchemaRegistryReader => ({
  subjects,
  list,
  versions,
  schema,
  byId,
  config,
  mode,
  compatible,
})
export const registryWriter = ({
  setMode,
  setConfig,
  importVersion,
  deleteVersion,
  register,
  configure,
  remove,
}: Registry): SchemaRegistryWriter & SchemaRegistryProbe => ({ setMode, setConfig, importVersion, deleteVersion, register, configure, remove })
