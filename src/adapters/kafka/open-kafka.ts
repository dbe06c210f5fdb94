// The entry point of the Kafka adapter. It implements all interfaces through which kdr reads and changes a cluster (see
// `src/ports`), over one set of connections that are opened when first needed.

import type { KafkaProbe, KafkaReader, KafkaWriter } from '../../ports/kafka.ts'
import type { KafkaRestoreReader, KafkaRestoreWriter } from '../../ports/kafka-backup.ts'
import {
  describeLogDirs,
  learnDiskLayouts,
  pingBrokers,
  readAllBrokerFacts,
  readPartitionSizes,
} from './admin/brokers.ts'
import { noneIfLacking, readCapabilities } from './admin/capabilities.ts'
import {
  alterClientSettings,
  alterResourceConfigs,
  alterTopicConfigs,
  readClientSettings,
  readDynamicBrokerConfigs,
  readEffectiveConfigs,
  readTopicConfigsOnNode,
  readTopicOverrides,
} from './admin/configs.ts'
import {
  addRaftVoter,
  alterReassignments,
  listActiveReassignments,
  readKraftQuorum,
  readMetadataOffset,
  removeRaftVoter,
  requestLeaderElection,
} from './admin/controller.ts'
import { readCoordinatorErrors } from './admin/coordinators.ts'
import { readFeatures } from './admin/features.ts'
import { fetchCoordinatorOffsets, listCoordinatorGroups } from './admin/group-sample.ts'
import {
  commitConsumerOffsets,
  describeConsumerGroup,
  fetchGroupOffsets,
  listConsumerGroups,
  listGroupIds,
} from './admin/groups.ts'
import { readBackupTopics, readBrokerMetadata, readMetadataView, readPartialMetadata } from './admin/metadata.ts'
import { MetadataLogReader } from './admin/metadata-log.ts'
import { listPartitionOffsets, readEpochEndOffsets } from './admin/offsets.ts'
import { listRunningGroups } from './admin/running-groups.ts'
import {
  alterClientQuotas,
  changeAclBindings,
  inferPrincipal,
  listAclBindings,
  listClientQuotas,
  listDelegationTokens,
  listFenceMarkers,
  listScramUsers,
  readKafkaPermissions,
  upsertScramUser,
} from './admin/security.ts'
import { alterShareGroupOffsets, readShareGroupOffsets } from './admin/share-groups.ts'
import {
  assertCanaryTopic,
  createCanaryTopic,
  createKafkaPartitions,
  createKafkaTopics,
  deleteCanaryTopic,
  deleteKafkaTopics,
  deletePartitionRecords,
  TopicValidator,
} from './admin/topics.ts'
import {
  describeProducers,
  listAllTransactions,
  mayDescribeAllTransactions,
  writeAbortMarker,
} from './admin/transactions.ts'
import type { RequestGate } from './blocking/gate.ts'
import { type CapabilityCache, ClusterClient } from './connection/cluster.ts'
import type { LinkSettings } from './connection/link.ts'
import { RawFetcher } from './data/raw-fetch.ts'
import { initProducerId, RawProducer } from './data/raw-produce.ts'
import { fetchCommittedRecords, produceRecords, RecordLeaderCache } from './data/records.ts'

export interface KafkaSettings extends LinkSettings {
  /** The bootstrap addresses, each as `host:port` in the form that brokers advertise inside the platform. */
  readonly bootstrap: readonly string[]
  /**
   * The cache of what the cluster offers, shared by all its adapters. If it is omitted, every refused request counts as
   * a missing permission.
   */
  readonly capabilities?: CapabilityCache
  /** Shared by all adapters of the cluster. If it is omitted, this adapter counts only its own unanswered requests. */
  readonly gate?: RequestGate
}

/**
 * Returns the Kafka adapter, which does not connect until a method is called. All methods throw KdrErrors, or the
 * signal's reason once it is aborted.
 */
export const openKafka = (
  settings: KafkaSettings,
): KafkaReader & KafkaProbe & KafkaWriter & KafkaRestoreReader & KafkaRestoreWriter => {
  const cluster = new ClusterClient(settings.bootstrap, settings, settings.capabilities, settings.gate)
  const leaders = new RecordLeaderCache(cluster)
  const metadataLog = new MetadataLogReader(cluster)
  const validator = new TopicValidator(cluster)
  const fetcher = new RawFetcher(cluster, settings)
  const producer = new RawProducer(cluster, settings)
  const recordReader: Pick<KafkaReader, 'offsets' | 'fetch'> = {
    offsets: (request, partitions, signal) => listPartitionOffsets(cluster, request, partitions, signal),
    fetch: (at, offset, options, signal) => fetchCommittedRecords(cluster, leaders, at, offset, options, signal),
  }
  return {
    ...recordReader,
    capabilities: (signal) => readCapabilities(cluster, signal),
    ping: (endpoints, signal) => pingBrokers(cluster, endpoints, signal),
    metadata: (signal) => readMetadataView(cluster, signal),
    partialMetadata: (topics, signal) => readPartialMetadata(cluster, topics, signal),
    brokerMetadata: (endpoint, topics, signal) => readBrokerMetadata(cluster, endpoint, topics, signal),
    logDirs: (brokers, signal, options) => describeLogDirs(cluster, brokers, signal, options?.withPartitions),
    owedAnswers: async (waits, signal) =>
      (await Promise.all(cluster.listGateTargets().map((at) => cluster.gate.listOwed(at, waits, signal)))).flat(),
    quorum: (controllers, signal) => readKraftQuorum(cluster, controllers, signal),
    metadataOffset: (endpoint, signal) => readMetadataOffset(cluster, endpoint, signal),
    controllerMetadata: (controllers, signal) => metadataLog.view(controllers, signal),
    endOfEpoch: (partitions, signal) => readEpochEndOffsets(cluster, partitions, signal),
    reassigning: (signal) => listActiveReassignments(cluster, settings.requestTimeout, signal),
    configs: (type, names, keys, signal) => readEffectiveConfigs(cluster, type, names, keys, signal),
    topicConfigsOnNode: (endpoint, topic, keys, signal) =>
      readTopicConfigsOnNode(cluster, endpoint, topic, keys, signal),
    producers: (partitions, signal) => describeProducers(cluster, partitions, signal),
    transactions: (signal) => listAllTransactions(cluster, signal),
    mayDescribeAllTransactions: (signal) => mayDescribeAllTransactions(cluster, signal),
    fenceMarkers: (signal) => noneIfLacking(cluster, 'acls', listFenceMarkers(cluster, signal), signal),
    groups: (signal) => listConsumerGroups(cluster, signal),
    coordinatorGroups: (endpoint, signal) => listCoordinatorGroups(cluster, endpoint, signal),
    committedOffsets: (endpoint, groups, signal) => fetchCoordinatorOffsets(cluster, endpoint, groups, signal),
    coordinatorErrors: (endpoint, kind, ids, signal) => readCoordinatorErrors(cluster, endpoint, kind, ids, signal),
    servers: (signal) => readAllBrokerFacts(cluster, signal),
    describeGroup: (group, signal) => describeConsumerGroup(cluster, group, signal),
    close: async () => {
      fetcher.close()
      producer.close()
      await cluster.finishBlockingRequests()
      cluster.close()
    },
    // These three methods refuse any topic that is not a canary.
    createTopic: async (name, assignments, configs, signal) => {
      assertCanaryTopic(name)
      await createCanaryTopic(cluster, name, assignments, configs, signal)
    },
    deleteTopic: async (name, signal) => {
      assertCanaryTopic(name)
      await deleteCanaryTopic(cluster, name, signal)
    },
    produce: async (at, records, signal) => {
      assertCanaryTopic(at.topic)
      return produceRecords(cluster, leaders, at, records, settings.requestTimeout, signal)
    },
    electLeaders: (kind, partitions, signal) => requestLeaderElection(cluster, kind, partitions, signal),
    alterConfigs: (resource, changes, signal) => alterResourceConfigs(cluster, resource, changes, signal),
    reassign: (moves, signal) => alterReassignments(cluster, moves, signal),
    abortTransaction: (at, state, signal) => writeAbortMarker(cluster, at, state, signal),
    removeVoter: (voter, signal) => removeRaftVoter(cluster, voter, signal),
    addVoter: (voter, signal) => addRaftVoter(cluster, voter, signal),
    append: (at, records, signal) => produceRecords(cluster, leaders, at, records, settings.requestTimeout, signal),
    topics: (names, signal) => readBackupTopics(cluster, names, signal),
    topicOverrides: (topics, signal) => readTopicOverrides(cluster, topics, signal),
    acls: (signal) => noneIfLacking(cluster, 'acls', listAclBindings(cluster, signal), signal),
    quotas: (signal) => noneIfLacking(cluster, 'quotas', listClientQuotas(cluster, signal), signal),
    scramUsers: (signal) => noneIfLacking(cluster, 'scramUsers', listScramUsers(cluster, signal), signal),
    brokerSettings: (signal) =>
      noneIfLacking(cluster, 'brokerSettings', readDynamicBrokerConfigs(cluster, signal), signal),
    sizes: (signal) => readPartitionSizes(cluster, signal),
    learnDisks: (signal) => learnDiskLayouts(cluster, signal),
    countConnections: () => cluster.connections,
    groupOffsets: (groups, signal) => fetchGroupOffsets(cluster, groups, signal),
    runningGroups: (signal) => listRunningGroups(cluster, signal),
    shareGroupOffsets: (signal) => readShareGroupOffsets(cluster, recordReader, signal),
    clientSettings: (groups, signal) =>
      noneIfLacking(cluster, 'clientSettings', readClientSettings(cluster, groups, signal), signal),
    delegationTokens: (signal) => listDelegationTokens(cluster, signal),
    features: (signal) => readFeatures(cluster, signal),
    groupNames: (signal) => listGroupIds(cluster, signal),
    principal: async () => inferPrincipal(settings),
    authorizedOperations: (topics, groups, signal) => readKafkaPermissions(cluster, settings, topics, groups, signal),
    validateTopics: (topics, signal) => validator.validate(topics, signal),
    fetchRaw: (at, offset, options, signal) => fetcher.fetch(at, offset, options, signal),
    fetchTogether: (rows, options, signal) => fetcher.fetchTogether(rows, options, signal),
    createTopics: async (topics, signal) => {
      try {
        return await createKafkaTopics(cluster, topics, signal)
      } finally {
        // A topic of this name may have existed before, and its cached leaders would be wrong now.
        for (const { name } of topics) fetcher.forgetTopic(name)
        for (const { name } of topics) validator.forget(name)
      }
    },
    createPartitions: (counts, signal) => createKafkaPartitions(cluster, counts, signal),
    alterTopics: (changes, signal) => alterTopicConfigs(cluster, changes, signal),
    deleteTopics: (topics, signal) => deleteKafkaTopics(cluster, topics, signal),
    deleteRecords: (rows, signal) => deletePartitionRecords(cluster, rows, signal),
    createAcls: (bindings, signal) => changeAclBindings(cluster, 'create', bindings, signal),
    deleteAcls: (bindings, signal) => changeAclBindings(cluster, 'delete', bindings, signal),
    alterQuotas: (quotas, signal) => alterClientQuotas(cluster, quotas, signal),
    setScramUser: (login, signal) => upsertScramUser(cluster, login, signal),
    commitOffsets: (group, offsets, signal) => commitConsumerOffsets(cluster, group, offsets, signal),
    setShareGroupOffsets: (group, offsets, signal) => alterShareGroupOffsets(cluster, group, offsets, signal),
    alterClientSettings: (changed, signal) => alterClientSettings(cluster, changed, signal),
    producer: (signal, kind = 'unassigned') => initProducerId(cluster, kind, signal),
    produceRaw: (rows, signal) => producer.produce(rows, signal),
  }
}
