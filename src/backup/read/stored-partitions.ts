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
import { hasSameLayout, locatePartitions } from '../format/manifest-index.ts'
import { compareByPartition, maxOffset, minOffset } from '../format/offsets.ts'
import { createLazyArray, numberColumn, PackedRows } from '../format/packed-rows.ts'
import { isMendedBy } from './links.ts'
import type { BackupArchive } from './read-archive.ts'

export interface StoredSegment {
  readonly archive: BackupArchive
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
export interface ArchivePartitionRef<Archive = BackupArchive> {
  readonly archive: Archive
  readonly at: number
}

/**
 * Yields the segments of a row that count, with their indexes. If the next archive has read a range of offsets again,
 * only its segments are used for that range (see `PartitionOverlap`).
 */
function* iterateRowSegments(
  { manifest }: BackupArchive,
  row: PartitionBackup,
  getNext: () => ArchivePartitionRef | undefined,
) {
  const next = manifest.overlaps === undefined ? undefined : getNext()
  const nextStart = next?.archive.manifest.partitions[next.at]?.start
  for (const [index, segment] of row.segments.entries()) {
    const replaced = nextStart !== undefined && BigInt(segment.baseOffset) >= BigInt(nextStart)
    if (segment.records > 0 && !replaced) yield { index, segment }
  }
}

/** Yields the segments of a partition across its archives. */
export function* iterateSegments<Archive extends BackupArchive>(
  parts: readonly ArchivePartitionRef<Archive>[],
): Generator<StoredSegment & { readonly archive: Archive }> {
  for (const [part, { archive, at }] of parts.entries()) {
    const partition = archive.manifest.partitions[at] as PartitionBackup
    for (const { segment } of iterateRowSegments(archive, partition, () => parts[part + 1]))
      yield { archive, partition, segment }
  }
}

interface SegmentPlace {
  /** The index of the archive in the chain, of the partition in its manifest, and of the segment in that partition. */
  readonly archive: number
  readonly at: number
  readonly index: number
}

const NO_GAPS: readonly OffsetGap[] = []

interface ChainSegments {
  readonly archives: readonly BackupArchive[]
  readonly places: PackedRows<SegmentPlace>
  /** The number of rows in `places` that partitions have reserved. */
  reserved: number
}

/**
 * The archives that have a partition. They reach to the end of the chain, and its position in their manifests seldom
 * changes. So this lists only the changes, each as the index of an archive and the position from there on.
 */
type PartitionTrack = [from: number, at: number][]

const findPosition = (track: PartitionTrack, archive: number): number | undefined =>
  track.findLast(([from]) => from <= archive)?.[1]

class ChainPartition implements StoredPartition {
  readonly #chain: ChainSegments
  /** The first rows of this partition's blocks in the chain's `places`. Each block is twice as long as the one before. */
  #blocks: readonly number[] = []
  #count = 0
  #first: string | undefined
  #last = '-1'
  readonly topic: string
  readonly partition: number
  topicId: string | null = null
  largestSegment = 0
  records = 0
  batches = 0
  bytes = 0
  largestBatch = 0
  maxTimestamp = -1
  first = 0n
  dense = true
  end = 0n
  gaps: readonly OffsetGap[] = NO_GAPS

  constructor(topic: string, partition: number, chain: ChainSegments) {
    this.#chain = chain
    this.topic = topic
    this.partition = partition
  }

  /** Adds the partition's row in this archive, if it has one. Call it for each archive of the chain, in order. */
  add(number: number, track: PartitionTrack): void {
    const at = findPosition(track, number)
    if (at === undefined) return
    const [archive, next] = [this.#chain.archives[number] as BackupArchive, this.#chain.archives[number + 1]]
    const row = archive.manifest.partitions[at] as PartitionBackup
    this.largestBatch = Math.max(this.largestBatch, row.largestBatch)
    if (row.gaps.length > 0) {
      // A gap that only says that the read was postponed is no longer a gap if the next backup has made up for it.
      const mended = isMendedBy(archive.manifest, next?.manifest)
      const gaps = row.gaps.filter((gap) => !(mended && isPostponedGap(gap)))
      this.gaps = [...this.gaps, ...gaps.map((gap) => ({ ...gap, why: `${archive.manifest.name}: ${gap.why}` }))]
    }

    const getNext = () => next && { archive: next, at: findPosition(track, number + 1) as number }
    for (const { index, segment } of row.segments.length === 0 ? [] : iterateRowSegments(archive, row, getNext)) {
      this.#addPlace({ archive: number, at, index })
      this.#first ??= segment.baseOffset
      this.#last = segment.lastOffset
      this.records += segment.records
      this.batches += segment.batches
      this.bytes += segment.bytes
      this.largestSegment = Math.max(this.largestSegment, segment.bytes)
      this.maxTimestamp = Math.max(this.maxTimestamp, segment.maxTimestamp)
    }
    if (next !== undefined) return

    this.topicId = row.topicId
    this.end = BigInt(row.end)
    this.first = BigInt(this.#first ?? row.end)
    this.dense = this.records === 0 || BigInt(this.records) === countDenseRecordsBefore(this, BigInt(this.#last) + 1n)
  }

  #addPlace(place: SegmentPlace): void {
    const size = 2 ** this.#blocks.length
    if (this.#count === size - 1) {
      this.#blocks = this.#blocks.concat(this.#chain.reserved)
      this.#chain.reserved += size
    }
    this.#chain.places.set(this.#findRow(this.#count++), place)
  }

  #findRow(position: number): number {
    const block = 31 - Math.clz32(position + 1)
    return (this.#blocks[block] as number) + position + 1 - 2 ** block
  }

  get segments(): readonly StoredSegment[] {
    const { archives, places } = this.#chain
    // Neighbouring segments have the same row, which a view of an archive may need long to build.
    let last: Omit<StoredSegment, 'segment'> | undefined
    return createLazyArray(this.#count, (position) => {
      const place = places.get(this.#findRow(position))
      const archive = archives[place.archive] as BackupArchive
      if (last?.archive !== archive)
        last = { archive, partition: archive.manifest.partitions[place.at] as PartitionBackup }
      return { archive, partition: last.partition, segment: last.partition.segments[place.index] as ArchiveSegment }
    })
  }
}

/**
 * Follows each partition through the archives. If an archive lacks a partition, its topic was deleted, so earlier
 * archives do not count for a later topic of the same name. They also do not count if an archive lists the topic in
 * `restarts`, which means that it has read the topic again from its start.
 */
const trackPartitions = (archives: readonly BackupArchive[], requested: ReadonlySet<string>) => {
  let previous = new Map<string, Map<number, PartitionTrack>>()
  for (const [number, { manifest }] of archives.entries()) {
    const before = archives[number - 1]?.manifest.partitions ?? []
    if (manifest.restarts === undefined && hasSameLayout(before, manifest.partitions)) continue
    for (const { topic } of manifest.restarts ?? []) previous.delete(topic)
    const current: typeof previous = new Map()
    for (const { topic, partition, at } of locatePartitions(manifest.partitions, requested)) {
      const tracks = current.get(topic) ?? new Map<number, PartitionTrack>()
      if (tracks.size === 0) current.set(topic, tracks)
      const track = previous.get(topic)?.get(partition) ?? [[number, at]]
      if (track.at(-1)?.[1] !== at) track.push([number, at])
      tracks.set(partition, track)
    }
    previous = current
  }
  return previous
}

/** Returns the archives that count for each partition, by topic and partition number. */
export const indexArchivePartitions = <Archive extends BackupArchive>(
  archives: readonly Archive[],
  requested: ReadonlySet<string>,
) => {
  const listParts = (track: PartitionTrack): readonly ArchivePartitionRef<Archive>[] => {
    const from = track[0]?.[0] ?? 0
    const toPart = (at: number) => ({
      archive: archives[from + at] as Archive,
      at: findPosition(track, from + at) as number,
    })
    // A lazy array takes more memory than one item.
    return from === archives.length - 1 ? [toPart(0)] : createLazyArray(archives.length - from, toPart)
  }
  return new Map(
    Array.from(trackPartitions(archives, requested), ([topic, tracks]) => [
      topic,
      new Map(Array.from(tracks, ([partition, track]) => [partition, listParts(track)])),
    ]),
  )
}

/** Returns all partitions of these topics, as of the last archive, sorted by topic and number. */
export const listStoredPartitions = (
  archives: readonly BackupArchive[],
  topics: readonly string[],
): readonly StoredPartition[] => {
  const places = new PackedRows<SegmentPlace>({ archive: numberColumn, at: numberColumn, index: numberColumn })
  const chain = { archives, places, reserved: 0 }
  const logs = [...trackPartitions(archives, new Set(topics))].flatMap(([topic, tracks]) =>
    Array.from(tracks, ([number, track]) => ({ stored: new ChainPartition(topic, number, chain), track })),
  )
  // The rows of a long chain lie on disk, archive by archive. So kdr reads them in that order.
  for (const number of archives.keys()) for (const { stored, track } of logs) stored.add(number, track)
  return logs.map(({ stored }) => stored).sort(compareByPartition)
}

/**
 * Returns the topics that begin again within the chain, each with the reason and the first archive of the current
 * topic.
 */
export const findRestartsInChain = (
  archives: readonly BackupArchive[],
  topics: readonly string[],
): readonly (TopicRestart & { readonly archive: string })[] => {
  if (archives.length < 2) return []
  const requested = new Set(topics)
  const [inAnyEarlier, restarts] = [new Set<string>(), new Map<string, TopicRestart & { readonly archive: string }>()]
  let inPrevious = new Set<string>()
  for (const [number, { manifest }] of archives.entries()) {
    const before = archives[number - 1]?.manifest.partitions ?? []
    if (manifest.restarts === undefined && hasSameLayout(before, manifest.partitions)) continue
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
