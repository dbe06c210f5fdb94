// Says what it means that a restore leaves out the records which Kafka had deleted: for its questions, and for its
// ending. All functions are pure.
import { type BackupMetadata, listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import { isRepartitionTopic } from '../../backup/read/topic-selection.ts'
import {
  type DeletedRecords,
  formatRestoreOfTopics,
  type LeftOutRecords,
  type RestoreChain,
  type RestoreOptions,
} from '../../backup/restore/options.ts'
import type { RestorePlan } from '../../backup/restore/plan.ts'
import { sumDeletedRanges } from '../../backup/restore/retained.ts'
import { getRetentionMs, pickPortableConfigs } from '../../backup/restore/topic-configs.ts'
import { compact, joinTruncated } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { type FollowUp, type Shortfall, shortfall } from '../../model/verdict.ts'
import { formatBytes, parseInstant, plural } from '../../units.ts'

/** Returns null if the plan leaves out no such record. */
export const findLeftOutRecords = (
  { retainedOnly, toTime }: RestoreOptions,
  { archives, deleted = [] }: RestoreChain,
  metadata: BackupMetadata,
  { partitions }: Pick<RestorePlan, 'partitions'>,
): LeftOutRecords | null => {
  const plans = Map.groupBy(partitions, ({ topic }) => topic)
  const ranges = retainedOnly ? deleted.filter(({ topic }) => plans.has(topic)) : []
  const manifest = archives.at(-1)?.manifest
  if (ranges.length === 0 || manifest === undefined) return null

  const restoredAt = Math.min(parseInstant(manifest.finished_at ?? manifest.backup_date), toTime ?? Infinity)
  const byTopic = Map.groupBy(ranges, ({ topic }) => topic)
  const emptied = metadata.topics.filter(
    ({ name }) => byTopic.has(name) && plans.get(name)?.every(({ records }) => records === 0),
  )
  const unexpired = emptied.filter(({ name, configs }) => {
    // Kafka Streams purges these records as soon as it has processed them.
    if (isRepartitionTopic(name)) return false
    const retention =
      configs &&
      getRetentionMs({ ...metadata.inheritedSettings, ...pickPortableConfigs(new Map(Object.entries(configs))) }, null)
    return retention === null || byTopic.get(name)?.some(({ maxTimestamp }) => maxTimestamp + retention > restoredAt)
  })
  const ends = new PartitionMap(ranges.map((range) => [range, range.end]))
  return {
    ...sumDeletedRanges(ranges),
    emptied: emptied.map(({ name }) => name),
    unexpired: unexpired.map(({ name }) => name),
    unreadBy: listGroupsWithOffsets(metadata)
      .filter(({ offsets }) => offsets.some((row) => row.offset !== '-1' && BigInt(row.offset) < (ends.get(row) ?? 0n)))
      .map(({ group }) => group),
  }
}

export const describeDeletedRecords = ({ topics, records, bytes, isExact }: DeletedRecords): string =>
  `Kafka had already deleted ${isExact ? '' : 'about '}${plural(records, 'record')} (${formatBytes(bytes)}) ` +
  `of ${joinTruncated(topics)}`

/** Returns one line for each fact, and none for a plan that leaves nothing out. */
export const listLeftOutFacts = (leftOut: LeftOutRecords | null = null): readonly string[] => {
  if (leftOut === null) return []
  const { emptied, unreadBy } = leftOut
  return compact([
    `${describeDeletedRecords(leftOut)}: kdr leaves them out, unless you add --restore-purged`,
    emptied.length > 0 && `${emptied.join(', ')} ${emptied.length === 1 ? 'comes' : 'come'} back empty`,
    unreadBy.length > 0 && `group${unreadBy.length === 1 ? '' : 's'} ${unreadBy.join(', ')} had not read all of them`,
  ])
}

export const listLeftOutShortfalls = (options: RestoreOptions, leftOut: LeftOutRecords | null): readonly Shortfall[] =>
  (options.acceptsEmptied === false ? (leftOut?.unexpired ?? []) : []).map((topic) =>
    shortfall(
      'not-restored',
      `${topic} is empty, because Kafka had deleted its records before their retention ended (--retained-only accepts that)`,
    ),
  )

/** A command for more topics takes all topics of the restore. */
const MAX_PURGED_TOPIC_FLAGS = 10

/** Clients may already use the restored topics, so the advice restores the records beside them. */
export const adviseOnLeftOut = (options: RestoreOptions, leftOut: LeftOutRecords): FollowUp<Message> => {
  const copy = { retainedOnly: false, acceptsEmptied: false, topicPrefix: `purged.${options.topicPrefix ?? ''}` }
  const topics = leftOut.topics.length > MAX_PURGED_TOPIC_FLAGS ? options.topics : leftOut.topics
  const facts = listLeftOutFacts(leftOut).with(0, `${describeDeletedRecords(leftOut)}, so kdr has left them out`)
  return {
    text: `${facts.join('; ')}. If you need them, restore them into new topics`,
    command: formatRestoreOfTopics({ ...options, ...copy, groups: false }, 'all', topics),
  }
}
