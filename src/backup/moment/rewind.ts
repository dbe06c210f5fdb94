// Finds the topics that timestamps cannot cut at a moment: a transaction has several timestamps, Kafka Streams gives a
// result the time of its input, and compaction removes the values of that time. These topics are rewound: they and the
// groups come from the last backup before the moment.
//
// A hole is an offset without a record.

import * as v from 'valibot'
import { sumBy, unique } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { countRecordsUpTo } from '../../model/batches/time-limit.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { corruptArchiveError } from '../format/errors.ts'
import { parseStrictJson, rfc3339TimeSchema } from '../format/json.ts'
import { CUT_ENTRY_PATH, findMetadataEntry } from '../format/layout.ts'
import type { PartitionBackup } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { sumOverSegment } from '../read/segment-parts.ts'
import { listStoredPartitions, readStoredSegment } from '../read/stored-partitions.ts'
import { isStreamsInternalTopic } from '../read/topic-selection.ts'
import type { RestoreArchive, RestoreChain, RewoundTopics } from '../restore/options.ts'

type Archives = RestoreChain['archives']

interface RewindRequest {
  readonly archives: Archives
  readonly time: Instant
  readonly selected: ReadonlySet<string>
  /** Returns whether the archive with this index is a true state of the cluster by itself. */
  readonly isState: (at: number) => boolean
}

/** Returns whether the archive has only whole transactions. An older kdr made no such cut. */
export const hasConsistentCut = ({ manifest }: RestoreArchive): boolean =>
  findMetadataEntry(manifest, CUT_ENTRY_PATH) !== undefined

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

export const listTopicsWith = (archives: Archives, test: (row: PartitionBackup) => boolean): ReadonlySet<string> => {
  const topics = new Set<string>()
  for (const { manifest } of archives) for (const row of manifest.partitions) if (test(row)) topics.add(row.topic)
  return topics
}

/**
 * The size of a topic's sample, in segments (stored pieces of a log). The sample has the newest ones that contain a
 * hole or are followed by one.
 */
const MAX_SEGMENTS_PER_TOPIC = 4

/**
 * Finds the topics among `topics` that have transactional batches, each with the producer ids of its newest ones. In
 * the archives from the index `searchedFrom` on, it reads a topic until it finds a transaction. Of the earlier ones, it
 * reads only a sample. `undecided` has the topics in which kdr has seen none, but has left segments with holes unread.
 */
export const findTransactionalTopics = async (
  archives: Archives,
  topics: ReadonlySet<string>,
  signal: AbortSignal,
  searchedFrom = archives.length,
) => {
  const sampled = new Set<string>()
  const [producersByTopic, segmentsRead] = [new Map<string, readonly bigint[]>(), new Map<string, number>()]
  for (const [at, archive] of [...archives.entries()].reverse())
    for (const row of archive.manifest.partitions) {
      // A partition without holes may still have a transaction, whose marker lies between the backup's end and the high
      // watermark.
      if (!topics.has(row.topic) || !(hasHoles(row) || row.highWatermark !== row.end)) continue
      // The newest segment has no successor. No offset equals -1, so that segment is always read.
      let nextBaseOffset = -1n
      for (const segment of row.segments.toReversed()) {
        const hasNoHole = BigInt(segment.baseOffset) + BigInt(segment.records) === nextBaseOffset
        nextBaseOffset = BigInt(segment.baseOffset)
        const isSearched = at >= searchedFrom && hasHoles(row) && !producersByTopic.has(row.topic)
        if (!isSearched && hasNoHole) continue
        if (!isSearched && (segmentsRead.get(row.topic) ?? 0) >= MAX_SEGMENTS_PER_TOPIC) {
          if (hasHoles(row)) sampled.add(row.topic)
          break
        }
        segmentsRead.set(row.topic, (segmentsRead.get(row.topic) ?? 0) + 1)
        const ids = await withBorrowedBuffer(archive.segment(row, segment, signal), (bytes) =>
          [...walkBatches(bytes)].flatMap(({ transactional, producerId }) => (transactional ? [producerId] : [])),
        )
        if (ids.length > 0)
          producersByTopic.set(row.topic, unique([...(producersByTopic.get(row.topic) ?? []), ...ids]))
      }
    }
  return { producersByTopic, undecided: [...sampled].filter((topic) => !producersByTopic.has(topic)) }
}

/**
 * Finds the topics whose records must match each other and the offsets of groups. `written` has those of transactions
 * and Kafka Streams, and `all` adds the topics that those Streams applications read.
 */
const findApplicationTopics = async (request: RewindRequest, signal: AbortSignal) => {
  const { archives, selected } = request
  // The time can split only a transaction that has records in an archive after this one.
  const lastUncut = await findArchiveBefore(request, selected, signal)
  const { producersByTopic } = await findTransactionalTopics(archives, selected, signal, lastUncut + 1)
  const written = new Set([...producersByTopic.keys(), ...[...selected].filter(isStreamsInternalTopic)])
  const streamsTopics = [...written].filter(isStreamsInternalTopic)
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
  { archives, time, isState }: RewindRequest,
  topics: ReadonlySet<string>,
  signal: AbortSignal,
) => {
  const firstLate = archives.findIndex(
    ({ manifest }) =>
      parseInstant(manifest.backup_date) > time ||
      manifest.partitions.some(({ topic, maxTimestamp }) => maxTimestamp > time && topics.has(topic)),
  )
  let at = (firstLate < 0 ? archives.length : firstLate) - 1
  while (at >= 0 && !(isState(at) && (await readCutTime(archives[at] as RestoreArchive, signal)) <= time)) at -= 1
  return at
}

/**
 * Returns the index of the last archive before `time` (or -1), and the topics with state that have changed since that
 * archive, and so must be rewound to it.
 */
const findTopicsToRewind = async (request: RewindRequest, signal: AbortSignal) => {
  const { archives, time, selected } = request
  const application = await findApplicationTopics(request, signal)
  const at = await findArchiveBefore(request, application.all, signal)
  const laterArchives = archives.slice(at + 1)
  const withRecordsAfterTime = listTopicsWith(laterArchives, ({ maxTimestamp }) => maxTimestamp > time)
  // Holes in a topic without transactions come from compaction.
  const compacted = [...listTopicsWith(laterArchives, hasHoles)].filter(
    (topic) => selected.has(topic) && withRecordsAfterTime.has(topic) && !application.all.has(topic),
  )

  // The topics of applications are rewound all together, as soon as one has records in a later archive. If no archive
  // is early enough, they are returned only if the filter by timestamp would cut one of them or of their inputs.
  const withLaterRecords = listTopicsWith(laterArchives, ({ records }) => records > 0)
  const changed = at < 0 ? withRecordsAfterTime : withLaterRecords
  const hasChanged = [...(at < 0 ? application.all : application.written)].some((topic) => changed.has(topic))
  const topics = [...(hasChanged ? application.written : []), ...compacted]
  return { at, topics, compacted }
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
  let count = 0
  for (const stored of listStoredPartitions(later, topics)) {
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
      count += isWhole
        ? records
        : await withBorrowedBuffer(readStoredSegment(storedSegment, signal), (bytes) => sumOverSegment(bytes, countIn))
    }
  }
  return count
}

/**
 * Decides the rewind of the `selected` topics. `at` is the index of the archive to go back to, or null without a
 * rewind. kdr rewinds all topics or none: none if no archive is early enough, or if that archive leaves one out.
 */
export const planRewind = async (request: RewindRequest, signal: AbortSignal) => {
  const { archives, time } = request
  const { at, topics, compacted } = await findTopicsToRewind(request, signal)
  const manifest = archives[at]?.manifest
  if (topics.length === 0) return { at: null, topics, compacted, report: {} }
  if (manifest === undefined || manifest.left_out.some(({ topic }) => topics.includes(topic)))
    return { at: null, topics: [], compacted: [], report: { unrewound: topics } }

  const rewound: RewoundTopics = {
    name: manifest.name,
    date: manifest.backup_date,
    topics,
    skippedRecords: await countSkippedRecords(archives.slice(at), topics, time, signal),
    isMerged: archives[at + 1]?.manifest.merged !== undefined,
  }
  return { at, topics, compacted, report: { rewound } }
}
