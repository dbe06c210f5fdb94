// Combines the archives of a chain into one view of each partition: its segments, its records and its missing offsets.
// A restore plans and loads from this view.
//
// The source is the cluster that was backed up.
import type { TopicPartition } from '../../ports/kafka.ts'
import {
  type ArchiveSegment,
  isExpiredGap,
  isPostponedGap,
  type OffsetGap,
  type PartitionBackup,
  type TopicRestart,
} from '../format/manifest.ts'
import { locatePartitions } from '../format/manifest-index.ts'
import { createLazyArray, numberColumn, PackedRows } from '../format/packed-rows.ts'
import { compareByPartition, maxOffset, minOffset } from '../offsets.ts'
import { isMendedBy } from '../read/links.ts'
import type { RestoreArchive } from './options.ts'

export interface StoredSegment {
  readonly archive: RestoreArchive
  readonly partition: PartitionBackup
  readonly segment: ArchiveSegment
}

export const readStoredSegment = ({ archive, partition, segment }: StoredSegment, signal: AbortSignal) =>
  archive.segment(partition, segment, signal)

/** One partition as a whole chain has it. */
export interface StoredPartition extends TopicPartition {
  /** The id of the topic in the last archive. */
  readonly topicId: string | null
  /**
   * The segments in the order of their offsets. Each access builds an item from its manifest again, because all
   * segments of a large backup would fill the memory.
   */
  readonly segments: readonly StoredSegment[]
  /** The size of its largest segment. */
  readonly largestSegment: number
  readonly records: number
  readonly batches: number
  /** The size of the batches as the brokers stored them. */
  readonly bytes: number
  readonly largestBatch: number
  /** The latest timestamp, or -1 if there is no record. */
  readonly maxTimestamp: number
  /** The offset of the first record in the chain. If there is no record, this is the end offset of the source. */
  readonly first: bigint
  /**
   * Every offset between the first and the last record has a record, or had one that expired before a backup read it.
   * Only then can kdr preserve the offsets.
   */
  readonly dense: boolean
  /** The end of the backup, as an offset of the source. */
  readonly end: bigint
  /** The offsets that the backup lacks, each with the name of the archive. */
  readonly gaps: readonly OffsetGap[]
}

/** Whether the chain lacks records of this partition that the cluster had at the time. */
export const hasUnreadOffsets = ({ gaps }: Pick<StoredPartition, 'gaps'>): boolean =>
  gaps.some((gap) => gap.from !== gap.to && !isExpiredGap(gap))

type StoredOffsetRange = Pick<StoredPartition, 'first' | 'gaps'>

/** Returns the offsets after the first record whose records had expired before a backup read them, in order. */
const listExpiredRanges = ({
  first,
  gaps,
}: StoredOffsetRange): readonly { readonly from: bigint; readonly to: bigint }[] =>
  gaps
    .filter(isExpiredGap)
    .flatMap(({ from, to }) => (BigInt(from) < first ? [] : [{ from: BigInt(from), to: BigInt(to) }]))

/** Returns the number of expired offsets before `offset`. */
const countExpiredBefore = (stored: StoredOffsetRange, offset: bigint): bigint =>
  listExpiredRanges(stored).reduce(
    (sum, { from, to }) => (offset <= from ? sum : sum + minOffset(offset, to) - from),
    0n,
  )

/**
 * Returns the offset that the first of `records` records must get so that the records keep their old offsets, or null
 * if that is impossible. Records in the middle of a partition may have expired before a backup read them. kdr closes
 * such a hole by moving the older records up, because the source had deleted those too. For example, if a backup has
 * the offsets 0 to 9 and 15 to 19, the first ten records get the offsets 5 to 14, and the last five keep theirs.
 */
export const computePreservedBaseOffset = (
  stored: StoredOffsetRange & Pick<StoredPartition, 'dense' | 'records'>,
  records: number,
): bigint | null => {
  if (!stored.dense) return null
  let endOffset = stored.first + BigInt(records)
  // A hole right after the last restored record is closed only if kdr restores all records of the chain, which it may
  // not do with --to-time.
  for (const { from, to } of listExpiredRanges(stored))
    if (from < endOffset || (from === endOffset && records === stored.records)) endOffset += to - from
  return endOffset - BigInt(records)
}

/**
 * Returns the offset that the first of `records` records must get so that none gets a lower offset than it had, and the
 * log ends at `end` again. A position from the old log then repeats records, and skips none. For example, records from
 * the offsets 0, 1, 3 and 4 of a log that ended at 6 get the offsets 2 to 5.
 */
export const computeRaisedBaseOffset = (end: bigint, records: number): bigint => end - BigInt(records)

/** Returns the offset after the last record, or the end of the backup if that is later, as after a marker. */
export const findSourceEnd = ({ end, segments }: StoredPartition): bigint =>
  maxOffset(end, BigInt(segments.at(-1)?.segment.lastOffset ?? -1) + 1n)

/**
 * Returns the number of records before this offset of the source, if kdr can preserve the offsets; negative before the
 * first record.
 */
export const countDenseRecordsBefore = (stored: StoredOffsetRange, offset: bigint): bigint =>
  offset - stored.first - countExpiredBefore(stored, offset)

/** A partition in one archive, by its index in the manifest. */
export interface ArchivePartitionRef<Archive = RestoreArchive> {
  readonly archive: Archive
  readonly at: number
}

interface SegmentPlace {
  /** The index of the archive from the end of the chain: the last one has -1. */
  readonly archive: number
  /** The index of the partition in its manifest, and of the segment in that partition. */
  readonly at: number
  readonly index: number
}

/**
 * Yields the segments of a partition across its archives. If a later archive has read a range of offsets again, only
 * its segments are used for that range (see `PartitionOverlap`).
 */
export function* iterateSegments<Archive extends RestoreArchive>(
  parts: readonly ArchivePartitionRef<Archive>[],
): Generator<StoredSegment & { readonly archive: Archive; readonly place: SegmentPlace }> {
  for (const [part, { archive, at }] of parts.entries()) {
    const partition = archive.manifest.partitions[at]
    if (partition === undefined) continue
    const next = archive.manifest.overlaps === undefined ? undefined : parts[part + 1]
    const nextStart = next?.archive.manifest.partitions[next.at]?.start
    for (const [index, segment] of partition.segments.entries()) {
      const replaced = nextStart !== undefined && BigInt(segment.baseOffset) >= BigInt(nextStart)
      if (segment.records > 0 && !replaced)
        yield { archive, partition, segment, place: { archive: part - parts.length, at, index } }
    }
  }
}

const NO_GAPS: readonly OffsetGap[] = []

interface ChainSegments {
  readonly archives: readonly RestoreArchive[]
  readonly places: PackedRows<SegmentPlace>
}

class ChainPartition implements StoredPartition {
  readonly #chain: ChainSegments
  /** The rows of this partition in the chain's `places`. */
  readonly #from: number
  readonly #count: number
  readonly topic: string
  readonly partition: number
  readonly topicId: string | null = null
  readonly largestSegment: number = 0
  readonly records: number = 0
  readonly batches: number = 0
  readonly bytes: number = 0
  readonly largestBatch: number = 0
  readonly maxTimestamp: number = -1
  readonly first: bigint
  readonly dense: boolean
  readonly end: bigint = 0n
  readonly gaps: readonly OffsetGap[] = NO_GAPS

  constructor(topic: string, partition: number, parts: readonly ArchivePartitionRef[], chain: ChainSegments) {
    this.#chain = chain
    this.#from = chain.places.length
    this.topic = topic
    this.partition = partition
    for (const [index, { archive, at }] of parts.entries()) {
      const row = archive.manifest.partitions[at]
      if (row === undefined) continue
      this.largestBatch = Math.max(this.largestBatch, row.largestBatch)
      this.topicId = row.topicId
      this.end = BigInt(row.end)
      if (row.gaps.length === 0) continue
      // A gap that only says that the read was postponed is no longer a gap if the next backup has made up for it.
      const mended = isMendedBy(archive.manifest, parts[index + 1]?.archive.manifest)
      const gaps = row.gaps.filter((gap) => !(mended && isPostponedGap(gap)))
      this.gaps = [...this.gaps, ...gaps.map((gap) => ({ ...gap, why: `${archive.manifest.name}: ${gap.why}` }))]
    }

    let [first, last]: [bigint | null, bigint] = [null, -1n]
    for (const { segment, place } of iterateSegments(parts)) {
      chain.places.push(place)
      first ??= BigInt(segment.baseOffset)
      last = BigInt(segment.lastOffset)
      this.records += segment.records
      this.batches += segment.batches
      this.bytes += segment.bytes
      this.largestSegment = Math.max(this.largestSegment, segment.bytes)
      this.maxTimestamp = Math.max(this.maxTimestamp, segment.maxTimestamp)
    }

    this.#count = chain.places.length - this.#from
    this.first = first ?? this.end
    this.dense = this.records === 0 || BigInt(this.records) === countDenseRecordsBefore(this, last + 1n)
  }

  get segments(): readonly StoredSegment[] {
    const { archives, places } = this.#chain
    // Neighbouring segments have the same row, which a view of an archive may need long to build.
    let last: Omit<StoredSegment, 'segment'> | undefined
    return createLazyArray(this.#count, (position) => {
      const place = places.get(this.#from + position)
      const archive = archives.at(place.archive) as RestoreArchive
      if (last?.archive !== archive)
        last = { archive, partition: archive.manifest.partitions[place.at] as PartitionBackup }
      return { archive, partition: last.partition, segment: last.partition.segments[place.index] as ArchiveSegment }
    })
  }
}

/**
 * Returns the archives that have each partition, by topic and partition number. If an archive lacks a partition, its
 * topic was deleted, so earlier archives do not count for a later topic of the same name. They also do not count if an
 * archive lists the topic in `restarts`, which means that it has read the topic again from its start.
 */
export const indexArchivePartitions = <Archive extends RestoreArchive>(
  archives: readonly Archive[],
  requested: ReadonlySet<string>,
) => {
  let previous = new Map<string, Map<number, ArchivePartitionRef<Archive>[]>>()
  for (const archive of archives) {
    for (const { topic } of archive.manifest.restarts ?? []) previous.delete(topic)
    const current: typeof previous = new Map()
    for (const { topic, partition, at } of locatePartitions(archive.manifest.partitions, requested)) {
      const rows = current.get(topic) ?? new Map<number, ArchivePartitionRef<Archive>[]>()
      if (rows.size === 0) current.set(topic, rows)
      const earlier = previous.get(topic)?.get(partition)
      earlier?.push({ archive, at })
      // Create the array with its first item. Pushing to an empty array would make V8 allocate space for 17 items, for
      // each partition.
      rows.set(partition, earlier ?? [{ archive, at }])
    }
    previous = current
  }
  return previous
}

/** Returns all partitions of these topics, as of the last archive, sorted by topic and number. */
export const listStoredPartitions = (
  archives: readonly RestoreArchive[],
  topics: readonly string[],
): readonly StoredPartition[] => {
  const places = new PackedRows<SegmentPlace>({ archive: numberColumn, at: numberColumn, index: numberColumn })
  const chain = { archives, places }
  return [...indexArchivePartitions(archives, new Set(topics))]
    .flatMap(([topic, rows]) => Array.from(rows, ([number, parts]) => new ChainPartition(topic, number, parts, chain)))
    .sort(compareByPartition)
}

/**
 * Returns the topics that begin again within the chain, each with the reason and the first archive of the current
 * topic.
 */
export const findRestartsInChain = (
  archives: readonly RestoreArchive[],
  topics: readonly string[],
): readonly (TopicRestart & { readonly archive: string })[] => {
  if (archives.length < 2) return []
  const requested = new Set(topics)
  const [inAnyEarlier, restarts] = [new Set<string>(), new Map<string, TopicRestart & { readonly archive: string }>()]
  let inPrevious = new Set<string>()
  for (const { manifest } of archives) {
    const current = new Set<string>()
    for (const { topic } of locatePartitions(manifest.partitions, requested)) current.add(topic)
    for (const topic of current) {
      if (inAnyEarlier.has(topic) && !inPrevious.has(topic))
        restarts.set(topic, { topic, why: `${topic} was deleted and recreated`, archive: manifest.name })
      inAnyEarlier.add(topic)
    }
    for (const restart of manifest.restarts ?? [])
      if (current.has(restart.topic)) restarts.set(restart.topic, { ...restart, archive: manifest.name })
    inPrevious = current
  }
  return [...restarts.values()]
}

/**
 * Finds the record at position `index` of a partition, counted from 0. Returns the segments from its own on
 * (`rest`), and its position counted from their start (`within`). The search stops early at a segment with records after
 * `toTime`, because only reading that segment shows how many of its records count.
 */
export const locateRecordInSegments = (
  segments: readonly StoredSegment[],
  index: number,
  toTime: number | null,
): { readonly rest: readonly StoredSegment[]; readonly within: number } | null => {
  let recordsBefore = 0
  for (const [at, { segment }] of segments.entries()) {
    const hasLateRecords = toTime !== null && segment.maxTimestamp > toTime
    if (hasLateRecords || index < recordsBefore + segment.records) {
      const rest = createLazyArray(segments.length - at, (position) => segments[at + position] as StoredSegment)
      return { rest, within: index - recordsBefore }
    }
    recordsBefore += segment.records
  }
  return null
}
