// Reads the contents of a cluster for a restore or a verification: topics with their settings and offsets, ACLs and
// quotas as keys that can be compared, and how far the consumer groups have read.

import { inChunks, sumBy } from '../collections.ts'
import { errorMessage } from '../errors.ts'
import {
  type AccessAndGroups,
  ALLOW_EVERYONE_KEY,
  type ClusterContents,
  type GroupContents,
  type GroupProgress,
  INHERITED_TOPIC_CONFIGS,
  type OffsetExtent,
  SHARE_GROUP_PROTOCOL,
  type TopicContents,
  toAclKey,
  toBrokerSettingKey,
  toQuotaKeys,
  toScramUserKey,
} from '../model/contents.ts'
import { type Known, known, mapKnown, unknown, valueOrSafeChoice } from '../model/known.ts'
import { PartitionMap } from '../model/partitions.ts'
import { findBlockLift, omitSizeBlock, SIZE_LIMIT_KEY } from '../model/size-block.ts'
import type { CommittedOffset, KafkaReader, TopicPartition } from '../ports/kafka.ts'
import type { GroupOffsets, TopicMetadata } from '../ports/kafka-backup.ts'
import type { ReadPorts } from '../ports/world.ts'
import { createLeaderOffsetReader, LIST_OFFSETS_CHUNK_SIZE } from './replica-details.ts'

/** Broker settings that limit what a topic may have, or that it inherits. */
export const BROKER_DEFAULT_KEYS: readonly string[] = [
  'log.message.timestamp.difference.max.ms',
  'log.message.timestamp.before.max.ms',
  'log.message.timestamp.after.max.ms',
  'authorizer.class.name',
  ALLOW_EVERYONE_KEY,
  'log.retention.minutes',
  'log.retention.hours',
  'compression.zstd.level',
  'max.decompressed.message.bytes',
  'log.message.downconversion.enable',
  'remote.log.storage.system.enable',
  ...Object.values(INHERITED_TOPIC_CONFIGS).map(({ brokerKey }) => brokerKey),
]

/** How many brokers are asked for their settings, because one of them may be down. */
const MAX_BROKERS_ASKED = 3

type ContentsPorts = Pick<ReadPorts, 'kafka' | 'backup'>

const UNANSWERED_OFFSET = unknown<never>('no answer', 'ListOffsets')

const toExtent = (
  start: Known<bigint> = UNANSWERED_OFFSET,
  end: Known<bigint> = UNANSWERED_OFFSET,
): Known<OffsetExtent> => (start.known ? mapKnown(end, (value) => ({ start: start.value, end: value })) : start)

/** Reads the start and end offsets of all partitions of these topics, in order. */
const readExtents = async (
  { kafka }: ContentsPorts,
  topics: readonly TopicMetadata[],
  signal: AbortSignal,
): Promise<readonly Known<OffsetExtent>[]> => {
  const partitionRows = topics.flatMap(({ name, partitions }) =>
    partitions.map(({ partition, leader }) => ({ topic: name, partition, leader })),
  )
  const listOffsets = createLeaderOffsetReader(kafka, signal)
  const extents: Known<OffsetExtent>[] = []
  for (const chunk of inChunks(partitionRows, LIST_OFFSETS_CHUNK_SIZE)) {
    const [starts, ends] = await Promise.all([listOffsets('log-start', chunk), listOffsets('high-watermark', chunk)])
    for (const index of chunk.keys()) extents.push(toExtent(starts[index]?.offset, ends[index]?.offset))
  }
  return extents
}

/**
 * Reads the topics in `topicNames` that exist, or all if it is null, with their offsets and settings.
 * `onPartitionCount` is called before kdr asks about their partitions.
 */
export const readClusterContents = async (
  ports: ContentsPorts,
  topicNames: readonly string[] | null,
  signal: AbortSignal,
  onPartitionCount: (partitions: number) => void,
): Promise<ClusterContents> => {
  const { topics, brokers, complete } = await ports.backup.topics(topicNames, signal)
  onPartitionCount(sumBy(topics, ({ partitions }) => partitions.length))
  const names = topics.map(({ name }) => name)
  const brokerNames = brokers.slice(0, MAX_BROKERS_ASKED).map(({ id }) => String(id))
  const [extents, overrides, defaults] = await Promise.all([
    readExtents(ports, topics, signal),
    ports.backup.topicOverrides(names, signal),
    ports.kafka.configs('broker', brokerNames, BROKER_DEFAULT_KEYS, signal),
  ])
  const contents = new Map<string, TopicContents>()
  let firstExtentIndex = 0

  for (const { name, id, partitions } of topics) {
    const settings = overrides.get(name) ?? unknown<never>('no answer', 'DescribeConfigs')
    const lift = settings.known ? findBlockLift(settings.value) : null
    contents.set(name, {
      id,
      partitions: extents.slice(firstExtentIndex, firstExtentIndex + partitions.length),
      replicationFactor: partitions[0]?.replicas.length ?? 0,
      overrides: mapKnown(settings, omitSizeBlock),
      ...(lift !== null && SIZE_LIMIT_KEY in lift && { unblock: lift }),
    })
    firstExtentIndex += partitions.length
  }

  const answers = [...defaults.values()]
  const brokerDefaults =
    answers.find((answer) => answer.known) ?? answers[0] ?? unknown('no broker answers', 'DescribeConfigs')
  return { brokers: brokers.length, topics: contents, complete, defaults: brokerDefaults }
}

const toGroupContents = ({
  state,
  protocolType,
  offsets,
}: Pick<GroupOffsets, 'state' | 'offsets'> & Pick<GroupCommits, 'protocolType'>): GroupContents => ({
  state,
  ...(protocolType === 'streams' && { isStreams: true }),
  offsets: new PartitionMap(offsets.map((row) => [row, { offset: row.offset, metadata: row.metadata }])),
})

/** Reads the offsets of all groups. A share group commits none, so its start offsets need a request of their own. */
const readAllGroupOffsets = async (
  backup: ReadPorts['backup'],
  signal: AbortSignal,
): Promise<AccessAndGroups['groups']> => {
  const listed = await backup.groupOffsets(null, signal)
  const groups = new Map(listed.map((each) => [each.group, toGroupContents(each)]))
  const shareGroups = listed.filter(({ protocolType }) => protocolType === SHARE_GROUP_PROTOCOL)
  const shareOffsets = shareGroups.length === 0 ? null : await backup.shareGroupOffsets(signal)
  for (const { group, state } of shareGroups) {
    const startOffsets = shareOffsets?.get(group) ?? unknown('its coordinator did not answer', 'ListGroups')
    const contents: GroupContents = {
      ...toGroupContents({ state, offsets: valueOrSafeChoice(startOffsets, []) }),
      isShareGroup: true,
    }
    groups.set(group, startOffsets.known ? contents : { ...contents, unreadable: startOffsets.why })
  }
  return known(groups, 'OffsetFetch')
}

/**
 * Turns items into a sorted set of keys. Each broker lists them in its own order. Without sorting, a change that the
 * operator has approved would look different when kdr reads the cluster again.
 */
const toKeySet = <T>(
  items: Known<readonly T[]>,
  toKeys: (item: T) => string | readonly string[],
): Known<ReadonlySet<string>> => mapKnown(items, (all) => new Set(all.flatMap(toKeys).sort()))

/** Reads the ACLs, quotas, SCRAM users, broker settings and consumer groups. */
export const readAccessAndGroups = async (
  { backup }: Pick<ReadPorts, 'backup'>,
  signal: AbortSignal,
): Promise<AccessAndGroups> => {
  const orUnknown = async <T>(read: Promise<Known<T>>, by: string): Promise<Known<T>> =>
    read.catch((error: unknown) => unknown(errorMessage(error), by))
  const [acls, quotas, users, settings, groups] = await Promise.all([
    backup.acls(signal),
    backup.quotas(signal),
    orUnknown(backup.scramUsers(signal), 'DescribeUserScramCredentials'),
    orUnknown(backup.brokerSettings(signal), 'DescribeConfigs'),
    orUnknown(readAllGroupOffsets(backup, signal), 'OffsetFetch'),
  ])

  return {
    acls: toKeySet(acls, toAclKey),
    quotas: toKeySet(quotas, toQuotaKeys),
    users: toKeySet(users, ({ user, mechanisms }) => mechanisms.map((each) => toScramUserKey(user, each))),
    settings: toKeySet(settings, ({ broker, configs }) =>
      Object.entries(configs).map(([key, value]) => toBrokerSettingKey(broker, key, value)),
    ),
    groups,
  }
}

export interface GroupCommits extends Pick<GroupProgress, 'group' | 'state'> {
  readonly protocolType?: string | undefined
  readonly offsets: readonly CommittedOffset[]
}

/**
 * Adds the start and end offset of each partition to the groups. The caller must have read the committed offsets
 * before. In the other order, a group that keeps consuming could seem to be beyond the end of the log.
 */
export const addLogExtents = async (
  kafka: Pick<KafkaReader, 'offsets'>,
  groups: readonly GroupCommits[],
  signal: AbortSignal,
): Promise<readonly GroupProgress[]> => {
  const partitions = new PartitionMap<TopicPartition>()
  for (const { offsets } of groups) for (const commit of offsets) partitions.set(commit, commit)

  const [starts, ends] = [new PartitionMap<bigint | null>(), new PartitionMap<bigint | null>()]
  for (const chunk of inChunks(partitions.values(), LIST_OFFSETS_CHUNK_SIZE)) {
    const asked = chunk.map(({ topic, partition }) => ({ topic, partition }))
    const readInto = async (into: typeof ends, kind: 'log-start' | 'high-watermark') => {
      for (const answer of await kafka.offsets({ kind }, asked, signal))
        into.set(answer, valueOrSafeChoice(answer.offset, null))
    }
    await Promise.all([readInto(starts, 'log-start'), readInto(ends, 'high-watermark')])
  }

  return groups.map(({ group, state, protocolType, offsets }) => ({
    group,
    state,
    ...(protocolType === 'streams' && { isStreams: true }),
    partitions: offsets.map((commit) => ({
      topic: commit.topic,
      partition: commit.partition,
      committed: commit.offset,
      start: starts.get(commit) ?? null,
      end: ends.get(commit) ?? null,
    })),
  }))
}

/** Reads the committed offsets of all consumer groups, with the start and end offset of each partition. */
export const readGroupProgress = async (
  { backup, kafka }: Pick<ReadPorts, 'backup' | 'kafka'>,
  signal: AbortSignal,
): Promise<readonly GroupProgress[]> => addLogExtents(kafka, await backup.groupOffsets(null, signal), signal)
