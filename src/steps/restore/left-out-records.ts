// Says what it means that a restore leaves out the records which Kafka had deleted: for its questions, and for its
// ending. All functions are pure.

import { type BackupMetadata, listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import type { EarlyDeletion } from '../../backup/history/early-deletions.ts'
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
import { pickPortableConfigs } from '../../backup/restore/topic-configs.ts'
import { compact, joinTruncated, joinTruncatedBy, sumBy, unique } from '../../collections.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { getRetentionMs } from '../../model/retention.ts'
import { type FollowUp, shortfall } from '../../model/verdict.ts'
import { formatBytes, parseInstant, plural } from '../../units.ts'

/** Lists the early deletions whose records stay out. With --restore-purged, only a restore to a time has any. */
const listEarlyLeftOut = ({ earlyDeletions = [], retainedOnly, toTime }: RestoreOptions): readonly EarlyDeletion[] =>
  retainedOnly
    ? earlyDeletions
    : earlyDeletions.flatMap((each) => {
        const records = toTime === null ? 0 : sumBy(each.earlier, (part) => part.records)
        return records === 0 ? [] : { ...each, records }
      })

/** Returns null if the plan leaves out no such record. */
export const findLeftOutRecords = (
  options: RestoreOptions,
  { archives, deleted = [] }: RestoreChain,
  metadata: BackupMetadata,
  { partitions }: Pick<RestorePlan, 'partitions'>,
): LeftOutRecords | null => {
  const { retainedOnly, toTime } = options
  const plans = Map.groupBy(partitions, ({ topic }) => topic)
  const ranges = retainedOnly ? deleted.filter(({ topic }) => plans.has(topic)) : []
  const manifest = archives.at(-1)?.manifest
  const ids = new Map(metadata.topics.map(({ name, id }) => [name, id]))
  const early = listEarlyLeftOut(options).filter(({ topic, id }) => plans.has(topic) && ids.get(topic) === id)
  if (ranges.length + early.length === 0 || manifest === undefined) return null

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
  const own = sumDeletedRanges(ranges)
  return {
    ...own,
    topics: unique([...own.topics, ...early.map(({ topic }) => topic)]),
    records:
      own.records +
      sumBy(
        early.flatMap(({ earlier }) => earlier),
        ({ records }) => records,
      ),
    early: early.map(({ topic, records }) => ({ topic, records })),
    emptied: emptied.map(({ name }) => name),
    unexpired: unexpired.map(({ name }) => name),
    unreadBy: listGroupsWithOffsets(metadata)
      .filter(({ offsets }) => offsets.some((row) => row.offset !== '-1' && BigInt(row.offset) < (ends.get(row) ?? 0n)))
      .map(({ group }) => group),
  }
}

/** Reads the left-out records in a journal. Up to kdr 0.12.0, none counted as deleted early. */
export const migrateLeftOut = (journalled: unknown) => (journalled ? { early: [], ...journalled } : null)

export const describeDeletedRecords = ({ topics, records, bytes, isExact }: DeletedRecords): string =>
  `Kafka had already deleted ${isExact ? '' : 'about '}${plural(records, 'record')} (${formatBytes(bytes)}) ` +
  `of ${joinTruncated(topics)}`

type EarlyRecords = LeftOutRecords['early']

const countEarlyRecords = (early: EarlyRecords): number => sumBy(early, ({ records }) => records)

export const describeEarlyRecords = (early: EarlyRecords): string =>
  `${plural(countEarlyRecords(early), 'record')} of ${joinTruncatedBy(early, ({ topic }) => topic)} ` +
  `${countEarlyRecords(early) === 1 ? 'was' : 'were'} deleted early, by a purge or a shorter retention`

/** Describes the records that were not deleted early. Returns null if there are none. */
const describeOtherRecords = (leftOut: LeftOutRecords): string | null => {
  const { early, records, isExact } = leftOut
  if (early.length === 0) return describeDeletedRecords(leftOut)
  const others = records - countEarlyRecords(early)
  return others > 0 ? `Kafka had also deleted ${isExact ? '' : 'about '}${plural(others, 'older record')}` : null
}

const listConsequences = ({ emptied, unreadBy }: LeftOutRecords): readonly string[] =>
  compact([
    emptied.length > 0 && `${emptied.join(', ')} ${emptied.length === 1 ? 'comes' : 'come'} back empty`,
    unreadBy.length > 0 && `group${unreadBy.length === 1 ? '' : 's'} ${unreadBy.join(', ')} had not read all of them`,
  ])

/** Returns one line for each fact, and none for a plan that leaves nothing out. */
export const listLeftOutFacts = (leftOut: LeftOutRecords | null = null): readonly string[] => {
  if (leftOut === null) return []
  const { early } = leftOut
  const deletions = compact([early.length > 0 && describeEarlyRecords(early), describeOtherRecords(leftOut)])
  return [
    ...deletions.map((fact) => `${fact}: kdr leaves them out, unless you add --restore-purged`),
    ...listConsequences(leftOut),
  ]
}

export const listLeftOutShortfalls = (options: RestoreOptions, leftOut: LeftOutRecords | null) => {
  if (leftOut === null || options.acceptsEmptied !== false) return []
  const { early, unexpired } = leftOut
  const named = new Set(early.map(({ topic }) => topic))
  const reasons = compact([
    early.length > 0 && `${describeEarlyRecords(early)}, and stay out`,
    ...unexpired.map(
      (topic) =>
        !named.has(topic) && `${topic} is empty, because Kafka had deleted its records before their retention ended`,
    ),
  ])
  return reasons.map((why) => shortfall('not-restored', `${why} (--retained-only accepts that)`))
}

/** A command for more topics takes all topics of the restore. */
const MAX_PURGED_TOPIC_FLAGS = 10

/** Clients may already use the restored topics, so this command restores the records beside them. */
const formatPurgedCopy = (options: RestoreOptions, topics: readonly string[], prefix: string): Message =>
  formatRestoreOfTopics(
    {
      ...options,
      retainedOnly: false,
      acceptsEmptied: false,
      groups: false,
      topicPrefix: `${prefix}${options.topicPrefix ?? ''}`,
    },
    'all',
    topics.length > MAX_PURGED_TOPIC_FLAGS ? options.topics : topics,
  )

/** A restore to a time loads no records of earlier chains, so those need a restore of the last such chain. */
const adviseOnEarlierChain = (options: RestoreOptions, { topics }: LeftOutRecords): readonly FollowUp<Message>[] => {
  const early = options.toTime === null ? [] : listEarlyLeftOut(options)
  const parts = early.flatMap(({ topic, earlier }) =>
    topics.includes(topic) ? earlier.map((part) => ({ ...part, topic })) : [],
  )
  const [last] = parts.toSorted((a, b) => b.at - a.at)
  if (last === undefined) return []
  const names = unique(parts.map(({ topic }) => topic))
  const command = formatPurgedCopy({ ...options, name: last.backup, toTime: null }, names, 'earlier.')
  return [
    {
      text: `${plural(countEarlyRecords(parts), 'record')} of them are only in an earlier chain. To restore that into new topics`,
      command,
    },
  ]
}

/**
 * Returns the advice that brings deleted records of these topics back. `kdr recover topic` needs their own names and
 * topic ids, and continues no restore to a time.
 */
export const adviseOnRescue = (
  options: RestoreOptions,
  topics: readonly string[],
  facts: string,
  hasIds: boolean,
): FollowUp<Message> =>
  hasIds && options.topicPrefix === null && options.toTime === null
    ? {
        text: `${facts}. To bring them back, run this while the clients of ${topics.length === 1 ? 'the topic' : 'these topics'} are stopped`,
        command: kdr('recover', 'topic', ...topics, '--restore-purged', '--store', options.store),
      }
    : {
        text: `${facts}. If you need them, restore them into new topics`,
        command: formatPurgedCopy(options, topics, 'purged.'),
      }

/** Records that have expired as usual would only expire again in their own topics, so their advice is a copy. */
export const adviseOnLeftOut = (
  options: RestoreOptions,
  leftOut: LeftOutRecords,
  hasIds: boolean,
): readonly FollowUp<Message>[] => {
  const { early, unexpired, topics } = leftOut
  const deletions = compact([early.length > 0 && describeEarlyRecords(early), describeOtherRecords(leftOut)])
  const facts = [`${deletions.join('; ')}, so kdr has left them out`, ...listConsequences(leftOut)].join('; ')
  const wanted = unique([...early.map(({ topic }) => topic), ...unexpired])
  return [
    wanted.length > 0 ? adviseOnRescue(options, wanted, facts, hasIds) : adviseOnRescue(options, topics, facts, false),
    ...adviseOnEarlierChain(options, leftOut),
  ]
}

/** The backup has recorded the lowered retention too, so the restore sets it again, on the topic or on the brokers. */
export const adviseOnLoweredRetention = (
  topics: readonly Pick<EarlyDeletion, 'topic' | 'formerRetention'>[],
): readonly FollowUp<Message>[] => {
  const lowered = topics.filter(({ formerRetention }) => Object.keys(formerRetention).length > 0)
  const describe = ({ topic, formerRetention }: (typeof lowered)[number]) =>
    `${topic} had ${Object.entries(formerRetention)
      .map((setting) => setting.join('='))
      .join(' and ')}`
  const text =
    `correct the retention if it was lowered by mistake, because it also deletes new records: ${joinTruncatedBy(lowered, describe, 3)}. ` +
    'If the lower value came from the brokers, correct it there'
  return lowered.length === 0 ? [] : [{ text, command: null }]
}
