// The contents of a cluster for a restore: topics with their settings and offsets, and ACLs, quotas and committed offsets as names that
// can be compared.
import { wordsOf } from '../errors.ts'
import { aclName, type Contents, type Extent, quotaNames, type Rights, settingName, type TopicContents, userName } from '../model/contents.ts'
import { type Known, known, mapKnown, unknown } from '../model/known.ts'
import { PartitionMap } from '../model/partition-map.ts'
import type { BackupTopic, GroupOffsets } from '../ports/kafka-backup.ts'
import type { ReadPorts } from '../ports/world.ts'
import { AT_ONCE, skippingSilent } from './silent-leaders.ts'

/** Broker settings that limit what a topic may have. */
const DEFAULTS: readonly string[] = [
  'log.message.timestamp.difference.max.ms',
  'log.message.timestamp.before.max.ms',
  'log.message.timestamp.after.max.ms',
  'authorizer.class.name',
  'log.cleanup.policy',
  'log.retention.ms',
  'log.retention.minutes',
  'log.retention.hours',
  'log.retention.bytes',
  'message.max.bytes',
  'compression.zstd.level',
  'log.message.downconversion.enable',
  'min.insync.replicas',
]

/** How many brokers are asked for their settings, because one of them may be down. */
const ASKED = 3

type Ports = Pick<ReadPorts, 'kafka' | 'backup'>

const NOT_ANSWERED = unknown<never>('no answer', 'ListOffsets')

const extentOf = (start: Known<bigint> = NOT_ANSWERED, end: Known<bigint> = NOT_ANSWERED): Known<Extent> =>
  start.known ? mapKnown(end, (value) => ({ start: start.value, end: value })) : start

/** For all partitions of these topics, in order. */
const extentsOf = async ({ kafka }: Ports, topics: readonly BackupTopic[], signal: AbortSignal): Promise<readonly Known<Extent>[]> => {
  const all = topics.flatMap(({ name, partitions }) => partitions.map(({ partition, leader }) => ({ topic: name, partition, leader })))
  const ask = skippingSilent(kafka, signal)
  const extents: Known<Extent>[] = []
  for (let from = 0; from < all.length; from += AT_ONCE) {
    const at = all.slice(from, from + AT_ONCE)
    const [starts, ends] = await Promise.all([ask('log-start', at), ask('high-watermark', at)])
    for (const index of at.keys()) extents.push(extentOf(starts[index]?.offset, ends[index]?.offset))
  }
  return extents
}

/** `wanted`: the topics to read, as far as they exist; null: all. `learn` gets their number of partitions before kdr asks about these. */
export const readContents = async (
  ports: Ports,
  wanted: readonly string[] | null,
  signal: AbortSignal,
  learn: (partitions: number) => void,
): Promise<Contents> => {
  const { topics, brokers, complete } = await ports.backup.topics(wanted, signal)
  learn(topics.reduce((sum, { partitions }) => sum + partitions.length, 0))
  const names = topics.map(({ name }) => name)
  const [extents, overrides, defaults] = await Promise.all([
    extentsOf(ports, topics, signal),
    ports.backup.topicOverrides(names, signal),
    ports.kafka.configs(
      'broker',
      brokers.slice(0, ASKED).map(({ id }) => String(id)),
      DEFAULTS,
      signal,
    ),
  ])
  const there = new Map<string, TopicContents>()
  let next = 0
  for (const { name, partitions } of topics) {
    const [{ replicas } = { replicas: [] }] = partitions
    there.set(name, {
      partitions: extents.slice(next, next + partitions.length),
      replicationFactor: replicas.length,
      overrides: overrides.get(name) ?? unknown('no answer', 'DescribeConfigs'),
    })
    next += partitions.length
  }
  return {
    brokers: brokers.length,
    topics: there,
    complete,
    defaults: [...defaults.values()].find(({ known: seen }) => seen) ?? [...defaults.values()][0] ?? unknown('no broker answers', 'DescribeConfigs'),
  }
}

const groupsOf = (groups: readonly GroupOffsets[]) =>
  new Map(
    groups.map(({ group, state, offsets }) => [
      group,
      { state, offsets: new PartitionMap(offsets.map((row) => [row, { offset: row.offset, metadata: row.metadata }])) },
    ]),
  )

export const readRights = async ({ backup }: Pick<ReadPorts, 'backup'>, signal: AbortSignal): Promise<Rights> => {
  const orUnknown = async <T>(read: Promise<Known<T>>, by: string): Promise<Known<T>> => read.catch((thrown: unknown) => unknown(wordsOf(thrown), by))
  const [acls, quotas, users, settings, groups] = await Promise.all([
    backup.acls(signal),
    backup.quotas(signal),
    orUnknown(backup.scramUsers(signal), 'DescribeUserScramCredentials'),
    orUnknown(backup.brokerSettings(signal), 'DescribeConfigs'),
    backup.groupOffsets(null, signal).then(
      (all): Rights['groups'] => known(groupsOf(all), 'OffsetFetch'),
      (thrown): Rights['groups'] => unknown(wordsOf(thrown), 'OffsetFetch'),
    ),
  ])
  return {
    acls: mapKnown(acls, (all) => new Set(all.map(aclName))),
    quotas: mapKnown(quotas, (all) => new Set(all.flatMap(quotaNames))),
    users: mapKnown(users, (all) => new Set(all.flatMap(({ user, mechanisms }) => mechanisms.map((each) => userName(user, each))))),
    settings: mapKnown(
      settings,
      (all) => new Set(all.flatMap(({ broker, configs }) => Object.entries(configs).map(([key, value]) => settingName(broker, key, value)))),
    ),
    groups,
  }
}
