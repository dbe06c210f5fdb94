// Recognises Kafka Streams applications and the offset topics of Kafka Connect in a backup, by their groups, topics and
// records. A restore must treat both with special care.

import { mapConcurrently } from '../../ports/async.ts'
import { type BackupMetadata, type GroupBackup, listGroupsWithOffsets, type TopicBackup } from '../format/manifest.ts'
import { listStoredPartitions } from '../read/stored-partitions.ts'
import { isChangelogTopic, isStreamsInternalTopic } from '../read/topic-selection.ts'
import { readBackupRecord } from './checkpoint.ts'
import type { RestoreChain } from './options.ts'

/**
 * Returns whether Kafka Streams wrote this commit metadata: in Base64, version 1 or 2, then a stream time of 8 bytes.
 */
const isStreamsMetadata = (text: string): boolean => {
  const bytes = Buffer.from(text, 'base64')
  return bytes.length >= 9 && (bytes[0] === 1 || bytes[0] === 2) && bytes.toString('base64') === text
}

const hasOwnTopic = ({ group }: GroupBackup, topics: readonly string[]): boolean =>
  topics.some((topic) => topic.startsWith(`${group}-`))

/**
 * Returns the consumer groups of Kafka Streams applications. An application without state has no internal topic, so
 * this also goes by the group's protocol and by the metadata of its commits.
 */
export const listStreamsGroups = (metadata: BackupMetadata): readonly string[] => {
  const internal = metadata.topics.map(({ name }) => name).filter(isStreamsInternalTopic)
  const isStreams = (group: GroupBackup) =>
    group.protocolType === 'streams' ||
    hasOwnTopic(group, internal) ||
    group.offsets.some(({ metadata }) => isStreamsMetadata(metadata ?? ''))
  return listGroupsWithOffsets(metadata).flatMap((group) => (isStreams(group) ? [group.group] : []))
}

/** Returns the groups of the Kafka Streams applications that keep local state. */
export const listStatefulGroups = (metadata: BackupMetadata): readonly string[] => {
  const changelogs = metadata.topics.map(({ name }) => name).filter(isChangelogTopic)
  return metadata.groups.flatMap((group) => (hasOwnTopic(group, changelogs) ? [group.group] : []))
}

const CONNECT_OFFSETS_NAME = /(?:^|[-_.])(?:kafka)?connect[-_.](?:.*[-_.])?offsets?(?![a-z])/i
/**
 * Matches the record key under which Connect stores a source connector's position, such as
 * `["connector",{"file":"a.txt"}]`. Older Connect versions wrap it in an envelope with `schema` and `payload`.
 */
const CONNECT_OFFSETS_KEY = /^(?:\{"schema":null,"payload":)?\["[^"]*",(?:\{.*\}|null)\]\}?$/s
/** The default of `offset.storage.partitions`. */
const CONNECT_OFFSETS_PARTITIONS = 25

/** Returns whether a topic is compacted. Connect refuses to start on an offsets topic that is not. */
const isCompactedInBackup = ({ configs }: TopicBackup): boolean =>
  configs?.['cleanup.policy']?.includes('compact') === true

/**
 * Returns whether a topic's name and settings resemble those of Connect's offsets topic. kdr reads a record only from
 * such topics, because that means fetching several MiB from the backup.
 */
const mayHoldSourcePositions = (topic: TopicBackup): boolean =>
  (topic.configs === null || isCompactedInBackup(topic)) &&
  (/offset|connect/i.test(topic.name) || topic.partitions === CONNECT_OFFSETS_PARTITIONS)

/**
 * Returns the topics among `restored` in which Kafka Connect stores the positions of its source connectors. The key of
 * the first record decides; only for a topic without records does the name decide. A restore needs to know them,
 * because it must not keep the positions that old Connect workers have written there since the loss.
 */
export const findConnectOffsetTopics = async (
  { archives }: RestoreChain,
  { topics }: BackupMetadata,
  restored: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const holdsPositions = async (topic: TopicBackup): Promise<boolean> => {
    if (!mayHoldSourcePositions(topic)) return false
    const stored = listStoredPartitions(archives, [topic.name]).find(({ records }) => records > 0)
    if (stored === undefined) return isCompactedInBackup(topic) && CONNECT_OFFSETS_NAME.test(topic.name)

    const first = await readBackupRecord(stored, 0, null, signal)
    return CONNECT_OFFSETS_KEY.test(first?.key?.toString() ?? '')
  }
  const candidates = topics.filter(({ name }) => restored.has(name) && !isStreamsInternalTopic(name))
  const results = await mapConcurrently(candidates, 2, holdsPositions)
  return candidates.flatMap(({ name }, at) => (results[at] ? [name] : []))
}
