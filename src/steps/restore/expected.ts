// Works out what a restore owes: everything in the backup's manifests, less what a flag leaves out. The closing
// comparison starts from this. It repeats some rules of the planner on purpose. Do not join them: a mistake in shared
// code would be on both sides of the comparison. Only --to-time and the patterns of topics go by the planner's code.
import type { ArchiveSegment, BackupMetadata, TopicBackup } from '../../backup/format/manifest.ts'
import { decodeGap } from '../../backup/format/stored-reasons.ts'
import { metadataToInventory, toInventoryTopic } from '../../backup/read/backup-inventory.ts'
import type { RestoreArchive, RestoreChain, RestoreOptions } from '../../backup/restore/options.ts'
import { createTopicMatcher, restoresNoTopic } from '../../backup/restore/select-topics.ts'
import { type AclBinding, hasLoadMarker, LOAD_MARKER, STRIMZI_OPERATOR_TOPICS } from '../../model/contents.ts'
import type { Inventory } from '../../model/inventory/inventory.ts'
import { known, mapKnown } from '../../model/known.ts'
import { isMirrorStateTopic } from '../../model/pair/mirror.ts'
import { isProbeTopic, PartitionMap } from '../../model/partitions.ts'
import { KAFKA_STATE_TOPICS } from '../../model/saved-survey.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import type { TopicPartition } from '../../ports/kafka.ts'

export interface RestoreOrder {
  readonly options: RestoreOptions
  readonly chain: RestoreChain
  readonly metadata: BackupMetadata
  /** The topics that the brokers' metrics reporters were set to write when the restore was planned. */
  readonly reporterTopics?: readonly string[]
}

/** Reads the metadata as it is stored, unless the run has announced that parts of it come from another backup. */
export const readExpectedMetadata = ({ archives, asStored, borrowed }: RestoreChain, signal: AbortSignal) =>
  ((borrowed?.length ? archives : (asStored ?? archives)).at(-1) as RestoreArchive).metadata(signal)

/** Sorts the topics that the operator has asked for. The backup or --exclude-topic leaves some without records. */
const selectOwedTopics = ({ options, metadata, reporterTopics }: RestoreOrder) => {
  const { topics: globs, excludeTopics = [] } = options
  const [isNamed, isExcluded] = [createTopicMatcher(options), createTopicMatcher({ topics: excludeTopics })]
  const isOwed = ({ name }: TopicBackup): boolean => {
    if (KAFKA_STATE_TOPICS.has(name) || STRIMZI_OPERATOR_TOPICS.has(name)) return false
    if (excludeTopics.length > 0 && restoresNoTopic(options)) return false
    if (isProbeTopic(name) || isMirrorStateTopic(name) || isToolTopic(name, reporterTopics)) return globs.includes(name)
    return globs.length === 0 || isNamed(name)
  }
  const isDeferred = ({ name, internal }: TopicBackup) => excludeTopics.length > 0 && !internal && isExcluded(name)
  const owed = metadata.topics.filter(isOwed)
  return {
    whole: owed.filter((topic) => !isDeferred(topic)),
    withoutRecords: [...(metadata.excludedTopics ?? []).filter(isOwed), ...owed.filter(isDeferred)],
  }
}

interface RecordTally {
  records: number
  /** The records in segments that lie between --from-time and --to-time. */
  certain: number
  /** The index of the archive that may have earlier records of this log, and the offset at which they end. */
  earlier: { readonly archive: number; readonly end: string } | null
  logStart: bigint | null
}

/** Counts the records from an offset on. If the segment has offsets without a record, there may be more. */
const countSegmentRecordsFrom = ({ baseOffset, records }: ArchiveSegment, from: bigint | null): number =>
  from === null ? records : Math.max(0, records - Math.max(0, Number(from - BigInt(baseOffset))))

const isWithinTimes = (segment: ArchiveSegment, { fromTime, toTime }: RestoreOptions): boolean =>
  (fromTime === undefined || segment.minTimestamp >= fromTime) && (toTime === null || segment.maxTimestamp <= toTime)

/** Adds up each partition from the newest archive backwards, until one lacks it or has read it from its start. */
const tallyRecords = ({ chain, options }: RestoreOrder, topics: ReadonlySet<string>): PartitionMap<RecordTally> => {
  const archives = chain.asStored ?? chain.archives
  const omitsDeleted = options.retainedOnly === true && chain.asStored !== undefined
  const tallies = new PartitionMap<RecordTally>()
  for (const [index, { manifest }] of [...archives.entries()].reverse()) {
    const isNewest = index === archives.length - 1
    const restarted = new Set(manifest.restarts?.map(({ topic }) => topic))
    for (const row of manifest.partitions) {
      if (isNewest && topics.has(row.topic)) tallies.set(row, { records: 0, certain: 0, earlier: null, logStart: null })
      const tally = tallies.get(row)
      if (tally === undefined || (!isNewest && tally.earlier?.archive !== index)) continue
      if (omitsDeleted && !row.gaps.some((gap) => decodeGap(gap) === 'unread')) tally.logStart ??= BigInt(row.logStart)

      // The next archive has read an overlap again.
      const end = manifest.overlaps === undefined ? undefined : tally.earlier?.end
      for (const segment of row.segments) {
        if (end !== undefined && BigInt(segment.baseOffset) >= BigInt(end)) continue
        const records = countSegmentRecordsFrom(segment, tally.logStart)
        tally.records += records
        if (isWithinTimes(segment, options)) tally.certain += records
      }
      tally.earlier = restarted.has(row.topic) ? null : { archive: index - 1, end: row.start }
    }
  }
  return tallies
}

/** A saved copy may have the settings of an unfinished load, which mark it by these. */
const UNFINISHED_LOAD_KEYS: readonly string[] = [LOAD_MARKER.key, 'compression.type', 'retention.ms']

const selectOwedSettings = ({ what }: RestoreOptions, { configs }: TopicBackup) => {
  const settings = Object.entries(what === 'data' ? {} : (configs ?? {}))
  const isMarked = hasLoadMarker(new Map(settings))
  return Object.fromEntries(settings.filter(([key]) => !(isMarked && UNFINISHED_LOAD_KEYS.includes(key))))
}

/**
 * Returns what the cluster should have, under the names that the topics get there. `countPlanned` matters only for the
 * segments that --from-time or --to-time divides, which only the planner has read.
 */
export const buildExpected = (order: RestoreOrder, countPlanned: (target: TopicPartition) => number) => {
  const { options, chain, metadata } = order
  const { manifest } = chain.archives.at(-1) as RestoreArchive
  const rename = (topic: string) => `${options.topicPrefix ?? ''}${topic}`
  const { whole, withoutRecords } = selectOwedTopics(order)
  const sources = new Set(whole.map(({ name }) => name))
  const loaded: ReadonlySet<string> = options.what === 'metadata' ? new Set() : sources
  const tallies = tallyRecords(order, loaded)

  const topics = [...whole, ...(options.what === 'data' ? [] : withoutRecords)].map((source) => {
    const topic = rename(source.name)
    const logs = Array.from({ length: source.partitions }, (_, partition) => {
      const { records = 0, certain = 0 } = tallies.get({ topic: source.name, partition }) ?? {}
      const count = Math.max(certain, Math.min(countPlanned({ topic, partition }), records))
      return known({ start: 0n, end: BigInt(count) }, manifest.name)
    })
    return [topic, toInventoryTopic({ ...source, configs: selectOwedSettings(options, source) }, logs)] as const
  })

  const backup = metadataToInventory(manifest, metadata)
  const groups = [...(options.groups && backup.groups.known ? backup.groups.value : [])].map(([group, offsets]) => {
    const renamed = mapKnown(offsets, (rows) =>
      rows.filter(({ topic }) => loaded.has(topic)).map((row) => ({ ...row, topic: rename(row.topic) })),
    )
    return [group, renamed] as const
  })
  const inventory: Inventory = {
    ...backup,
    topics: new Map(topics),
    complete: known(true, manifest.name),
    groups: known(new Map(groups), manifest.name),
  }

  return {
    inventory,
    /** The topics that should have got their records. */
    loaded: new Set(Array.from(loaded, rename)),
    withoutRecords: new Set(withoutRecords.map(({ name }) => rename(name))),
    /** With --topic, only the ACLs that name these topics are owed. Under new names, none is. */
    isAclOwed: ({ resourceType, patternType, resourceName }: AclBinding): boolean =>
      options.topicPrefix === null &&
      !options.isTopicRecovery &&
      (options.topics.length === 0 ||
        (resourceType === 'TOPIC' && patternType === 'LITERAL' && sources.has(resourceName))),
  }
}

export type ExpectedState = ReturnType<typeof buildExpected>
