// Decides what `--to-time` restores of a chain.
//
// - Most topics are filtered by the timestamps of their records.
// - For topics with state, that would give a state that the cluster never had: a transaction has several timestamps,
//   Kafka Streams gives a result the time of its input, and compaction removes the versions of that time. So these
//   topics are rewound: they and the groups come from the last backup before that time.
// - A topic that was deleted or recreated after that time comes from its last backup.
//
// A hole is an offset without a record.
import * as v from 'valibot'
import { groupBy, sumBy, unique } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { corruptArchiveError } from '../format/errors.ts'
import { parseStrictJson, rfc3339TimeSchema } from '../format/json.ts'
import { CUT_ENTRY_PATH } from '../format/layout.ts'
import type { ArchiveReference, PartitionBackup } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { tryKeys } from '../read/try-keys.ts'
import { createTopicMatcher, isChangelogTopic, isRepartitionTopic, selectTopicsToRestore } from '../topic-selection.ts'
import { countRecordsUpTo } from './batch-feed.ts'
import type { RestoreArchive, RestoreChain, RestoreOptions, RewoundTopics } from './options.ts'
import { pinTopics, type TopicPins } from './pin-topics.ts'
import { applyLogStarts } from './retained.ts'
import {
  indexArchivePartitions,
  iterateSegments,
  listStoredPartitions,
  readStoredSegment,
} from './stored-partitions.ts'

type Archives = RestoreChain['archives']

/** Returns whether the archive has only whole transactions. An older kdr made no such cut. */
export const hasConsistentCut = ({ manifest }: RestoreArchive): boolean =>
  manifest.entries.some(({ path }) => path === CUT_ENTRY_PATH)

/**
 * Returns the time at which the backup chose its end offsets. For a backup of an older kdr, which did not record that,
 * it returns the backup's date.
 */
export const readCutTime = async (archive: RestoreArchive, signal: AbortSignal): Promise<Instant> => {
  if (!hasConsistentCut(archive)) return parseInstant(archive.manifest.backup_date)
  const fail = (what: string) => corruptArchiveError({ where: `${archive.manifest.name}: ${CUT_ENTRY_PATH}`, what })
  const json = parseStrictJson(String(await archive.entry(CUT_ENTRY_PATH, signal)), fail)
  if (!v.is(v.object({ time: rfc3339TimeSchema }), json)) throw fail('it has no valid time')
  return parseInstant(json.time)
}

/**
 * Returns whether a partition has offsets without a record that no gap explains: transaction markers, or compaction.
 */
const hasHoles = ({ start, end, records, gaps }: PartitionBackup): boolean =>
  gaps.reduce((sum, { from, to }) => sum + BigInt(to) - BigInt(from), BigInt(records)) < BigInt(end) - BigInt(start)

const listTopicsWith = (archives: Archives, test: (row: PartitionBackup) => boolean): ReadonlySet<string> => {
  const topics = new Set<string>()
  for (const { manifest } of archives) for (const row of manifest.partitions) if (test(row)) topics.add(row.topic)
  return topics
}

/**
 * The most segments (stored pieces of a log) that kdr reads to find out whether a topic has transactions. It reads only
 * the newest ones that contain a hole or are followed by one.
 */
const MAX_SEGMENTS_PER_TOPIC = 4

/** Returns the topics among `topics` that have transactional batches, each with the producer ids of its newest ones. */
export const findTransactionalTopics = async (
  archives: Archives,
  topics: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, readonly bigint[]>> => {
  const [producersByTopic, segmentsRead] = [new Map<string, readonly bigint[]>(), new Map<string, number>()]
  for (const archive of archives.toReversed())
    for (const row of archive.manifest.partitions) {
      // A partition without holes may still have a transaction, whose marker lies between the backup's end and the high
      // watermark.
      if (!topics.has(row.topic) || !(hasHoles(row) || row.highWatermark !== row.end)) continue
      // The newest segment has no successor. No offset equals -1, so that segment is always read.
      let nextBaseOffset = -1n
      for (const segment of row.segments.toReversed()) {
        if ((segmentsRead.get(row.topic) ?? 0) >= MAX_SEGMENTS_PER_TOPIC) break
        const hasNoHole = BigInt(segment.baseOffset) + BigInt(segment.records) === nextBaseOffset
        nextBaseOffset = BigInt(segment.baseOffset)
        if (hasNoHole) continue
        segmentsRead.set(row.topic, (segmentsRead.get(row.topic) ?? 0) + 1)
        const ids = await withBorrowedBuffer(archive.segment(row, segment, signal), (bytes) =>
          [...walkBatches(bytes)].flatMap(({ transactional, producerId }) => (transactional ? [producerId] : [])),
        )
        if (ids.length > 0)
          producersByTopic.set(row.topic, unique([...(producersByTopic.get(row.topic) ?? []), ...ids]))
      }
    }
  return producersByTopic
}

/** Returns whether the name is that of an internal topic of Kafka Streams. */
export const isStreamsTopic = (topic: string): boolean => isRepartitionTopic(topic) || isChangelogTopic(topic)

/**
 * Finds the topics whose records must match each other and the offsets of groups. `written` has those of transactions
 * and Kafka Streams, and `all` adds the topics that those Streams applications read.
 */
const findApplicationTopics = async (archives: Archives, selected: ReadonlySet<string>, signal: AbortSignal) => {
  const written = new Set([
    ...(await findTransactionalTopics(archives, selected, signal)).keys(),
    ...[...selected].filter(isStreamsTopic),
  ])
  const streamsTopics = [...written].filter(isStreamsTopic)
  const { groups } = await (archives.at(-1) as RestoreArchive).metadata(signal)
  const streamsGroups = groups.filter(({ group }) => streamsTopics.some((topic) => topic.startsWith(`${group}-`)))
  const inputs = streamsGroups.flatMap(({ offsets }) => unique(offsets.map(({ topic }) => topic)))
  return { written, all: new Set([...written, ...inputs.filter((topic) => selected.has(topic))]) }
}

/**
 * Returns the index of the last archive whose cut is not after `time`, and which has no later record of these topics.
 * Returns -1 if there is none.
 */
const findArchiveBefore = async (
  archives: Archives,
  time: Instant,
  topics: ReadonlySet<string>,
  signal: AbortSignal,
) => {
  const firstLate = archives.findIndex(
    ({ manifest }) =>
      parseInstant(manifest.backup_date) > time ||
      manifest.partitions.some(({ topic, maxTimestamp }) => maxTimestamp > time && topics.has(topic)),
  )
  let at = (firstLate < 0 ? archives.length : firstLate) - 1
  // Skip an archive that is complete only together with the next one. By itself, it is no true state of the cluster.
  // For such an archive, opening the chain has changed the status in `manifest`, but not that in `backupManifest`.
  const isStateBeforeTime = async (archive: RestoreArchive): Promise<boolean> =>
    archive.manifest.status === archive.backupManifest.status && (await readCutTime(archive, signal)) <= time
  while (at >= 0 && !(await isStateBeforeTime(archives[at] as RestoreArchive))) at -= 1
  return at
}

const mapTopicIds = ({ manifest }: RestoreArchive): ReadonlyMap<string, string | null> => {
  const ids = new Map<string, string | null>()
  for (const { topic, topicId } of manifest.partitions) ids.set(topic, topicId)
  return ids
}

/**
 * Returns the topics that existed at `time` and were deleted or recreated later, each with the index of its last
 * archive.
 */
const findReplacedTopics = (archives: Archives, time: Instant, isSelected: (topic: string) => boolean): TopicPins => {
  const lastBeforeTime = archives.findLastIndex(({ manifest }) => parseInstant(manifest.backup_date) <= time)
  const pins = new Map<string, number>()
  if (lastBeforeTime < 0) return pins

  const survivingIds = new Map(
    [...mapTopicIds(archives[lastBeforeTime] as RestoreArchive)].filter(([topic]) => isSelected(topic)),
  )
  for (const [step, archive] of archives.slice(lastBeforeTime + 1).entries()) {
    const ids = mapTopicIds(archive)
    // If the first archive after `time` has records of a topic from before that time, its version of the topic already
    // existed then, even if the id has changed.
    const existedAtTime = listTopicsWith(
      step === 0 ? [archive] : [],
      (row) => row.records > 0 && row.minTimestamp <= time,
    )
    for (const [topic, id] of survivingIds)
      if (existedAtTime.has(topic)) survivingIds.set(topic, ids.get(topic) ?? null)
      else if (ids.get(topic) !== id) {
        survivingIds.delete(topic)
        pins.set(topic, lastBeforeTime + step)
      }
  }
  return pins
}

/**
 * Returns the index of the last archive before `time` (or -1), and the topics with state that have changed since that
 * archive, and so must be rewound to it.
 */
const findTopicsToRewind = async (
  archives: Archives,
  time: Instant,
  selected: ReadonlySet<string>,
  signal: AbortSignal,
) => {
  const application = await findApplicationTopics(archives, selected, signal)
  const at = await findArchiveBefore(archives, time, application.all, signal)
  const laterArchives = archives.slice(at + 1)
  const withRecordsAfterTime = listTopicsWith(laterArchives, ({ maxTimestamp }) => maxTimestamp > time)
  // Holes in a topic without transactions come from compaction.
  const compacted = [...listTopicsWith(laterArchives, hasHoles)].filter(
    (topic) => selected.has(topic) && withRecordsAfterTime.has(topic) && !application.all.has(topic),
  )

  // The topics of applications are rewound all together, as soon as one has records in a later archive. If no archive
  // is early enough, they are returned only if the filter by timestamp would cut one of them or of their inputs.
  const changed = at < 0 ? withRecordsAfterTime : listTopicsWith(laterArchives, ({ records }) => records > 0)
  const hasChanged = [...(at < 0 ? application.all : application.written)].some((topic) => changed.has(topic))
  return { at, topics: [...(hasChanged ? application.written : []), ...compacted] }
}

/**
 * Counts the records from before `time` that are left out because these topics are rewound to the first of these
 * archives.
 */
const countSkippedRecords = async (
  [rewoundTo, ...later]: Archives,
  topics: readonly string[],
  time: Instant,
  signal: AbortSignal,
): Promise<number> => {
  const findRow = createPartitionFinder(rewoundTo?.manifest.partitions ?? [])
  const firstAfterTime = later.findIndex(({ manifest }) => parseInstant(manifest.backup_date) > time)
  let count = 0
  for (const stored of listStoredPartitions(firstAfterTime < 0 ? later : later.slice(0, firstAfterTime + 1), topics)) {
    const row = findRow(stored)
    const firstSkippedOffset = BigInt(row?.topicId === stored.topicId ? row.end : 0)
    const countIn = (bytes: Buffer): number =>
      sumBy(walkBatches(bytes), (batch) =>
        batch.baseOffset < firstSkippedOffset ? 0 : countRecordsUpTo(batch.bytes, time),
      )
    for (const storedSegment of stored.segments) {
      const { baseOffset, lastOffset, minTimestamp, maxTimestamp, records } = storedSegment.segment
      if (BigInt(lastOffset) < firstSkippedOffset || minTimestamp > time) continue
      const isWhole = BigInt(baseOffset) >= firstSkippedOffset && maxTimestamp <= time
      count += isWhole ? records : await withBorrowedBuffer(readStoredSegment(storedSegment, signal), countIn)
    }
  }
  return count
}

/**
 * Returns the chain as a restore to `toTime` must see it: the topics that cannot be filtered by timestamp are pinned to
 * an earlier archive (see pin-topics.ts). `earlier` has the archives of the previous chain, if `options.earlier` names
 * one. The caller must still filter the records by `toTime`.
 */
export const limitChainToTime = async (
  chain: RestoreChain,
  earlier: Archives,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const [{ toTime }, last] = [options, chain.archives.at(-1)]
  if (toTime === null || last === undefined || chain.lossy !== null || options.what === 'metadata') return chain

  const archives = [...earlier, ...chain.archives]
  const leftOut = new Set(last.manifest.left_out.map(({ topic }) => topic))
  const matches = createTopicMatcher(options)
  const replaced = findReplacedTopics(archives, toTime, (topic) => matches(topic) && !leftOut.has(topic))
  const { topics } = selectTopicsToRestore((await last.metadata(signal)).topics, options)

  // Internal topics, such as that of the schemas, are not rewound. Later schemas do no harm, and later records of other
  // topics need them.
  const selected = new Set([
    ...topics.flatMap(({ source }) => (source.internal ? [] : [source.name])),
    ...replaced.keys(),
  ])
  const rewind = await findTopicsToRewind(archives, toTime, selected, signal)

  // kdr rewinds all these topics or none. It rewinds none if there is no earlier archive, or if that leaves one out.
  const unavailable = new Set(archives[rewind.at]?.manifest.left_out.map(({ topic }) => topic) ?? rewind.topics)
  const canRewind = rewind.topics.length > 0 && !rewind.topics.some((topic) => unavailable.has(topic))
  const stateful = canRewind ? rewind.topics : []
  const pins = new Map([...replaced, ...stateful.map((topic) => [topic, rewind.at] as const)])
  const unrewound = canRewind || rewind.topics.length === 0 ? {} : { unrewound: rewind.topics }
  if (pins.size === 0) return { ...chain, ...unrewound }

  // Describe the pinned topics for the operator, grouped by their archive and by the reason for the pin.
  const rewound: RewoundTopics[] = []
  for (const group of groupBy(pins, ([topic, at]) => `${at} ${stateful.includes(topic)}`).values()) {
    const [[topic, at], names] = [group[0] as [string, number], group.map(([one]) => one)]
    const { name, backup_date: date } = (archives[at] as RestoreArchive).manifest
    const hasState = stateful.includes(topic)
    rewound.push({
      name,
      date,
      topics: names,
      stateful: hasState,
      skippedRecords: hasState ? await countSkippedRecords(archives.slice(at), names, toTime, signal) : 0,
      isMerged: archives[at + 1]?.manifest.merged !== undefined,
    })
  }

  const pinned = await pinTopics(
    { archives, chainStart: earlier.length, pins, groupsAt: canRewind ? rewind.at : null },
    signal,
  )
  return { ...chain, archives: pinned, rewound, ...unrewound }
}

type ArchiveReferences = readonly ArchiveReference[]

/** Returns the archives that have records of these topics. */
const listLoadedArchives = (archives: Archives, topics: ReadonlySet<string>): Archives => {
  const loaded = new Set<RestoreArchive>()
  for (const rows of indexArchivePartitions(archives, topics).values())
    for (const parts of rows.values()) for (const { archive } of iterateSegments(parts)) loaded.add(archive)
  return [...loaded]
}

/**
 * Opens what a restore with these options reads, and tries the keys on it. `chosen` has the archives that an earlier
 * call has returned.
 */
export const openRestoreChain = async (
  open: (name: string, chosen: ArchiveReferences) => Promise<RestoreChain>,
  options: RestoreOptions,
  chosen: ArchiveReferences,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  // `chosen` has the archives of the earlier chain first, up to the backup that `options.earlier` names.
  const split = chosen.findIndex(({ name }) => name === options.earlier) + 1
  const earlier = options.earlier === undefined ? [] : (await open(options.earlier, chosen.slice(0, split))).archives
  const chain = await limitChainToTime(await open(options.name, chosen.slice(split)), earlier, options, signal)
  const last = chain.archives.at(-1)
  if (last === undefined || chain.lossy !== null) return chain
  const { topics } = selectTopicsToRestore((await last.metadata(signal)).topics, options)
  const loaded = new Set(options.what === 'metadata' ? [] : topics.map(({ source }) => source.name))
  const retained = await applyLogStarts(chain.archives, loaded, options, signal)
  if (retained.archives.some(({ manifest }) => manifest.encryption !== null))
    await tryKeys(listLoadedArchives(retained.archives, loaded), signal)
  return { ...chain, ...retained }
}
