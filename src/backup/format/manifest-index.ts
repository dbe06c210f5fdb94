// Builds two indexes of a manifest, with little memory. One finds a partition by topic and number. The other connects
// each segment of a partition with the tar entry that holds it, and reports those that do not match.
import type { TopicPartition } from '../../ports/kafka.ts'
import { createProblemList } from './errors.ts'
import { type ParsedSegmentPath, parseSegmentPath, toContentPath } from './layout.ts'
import type { ArchiveManifest, ArchiveSegment, ManifestEntry, PartitionBackup } from './manifest.ts'
import { numberColumn, PackedRows } from './packed-rows.ts'

export interface IndexedEntry {
  readonly entry: ManifestEntry
  /** The segment in the entry, or null for entries of `metadata/`. */
  readonly segment: ArchiveSegment | null
}

export interface ManifestIndex {
  find(path: string): IndexedEntry | undefined
  /** Descriptions of the segments that have no entry, and of the entries that belong to no segment. */
  readonly problems: readonly string[]
}

/** Gets every row of a manifest while the index is built, so that further checks need no pass of their own. */
export interface ManifestRowVisitor {
  /** Called for all partitions first, in order. */
  partition(partition: PartitionBackup): void
  entry(entry: ManifestEntry, name: ParsedSegmentPath | null): void
  /** Called for the segments of a partition in order. `at` is the index of the partition. */
  segment(segment: ArchiveSegment, entry: ManifestEntry, at: number): void
}

const MAX_INDEX_PROBLEMS = 100
/** The most partitions whose segment lists stay cached. kdr reads only a few partitions at a time. */
const MAX_CACHED_PARTITIONS = 64

/**
 * Returns whether the backup discarded the partition's records, because its topic was recreated while kdr read it. The
 * entries with these records are still in the archive, but no segment refers to them.
 */
const isDropped = ({ segments, gaps, start, end }: PartitionBackup): boolean =>
  segments.length === 0 && gaps.some(({ from, to }) => from === start && to === end)

/** Returns the index of the segment that begins at `offset`, or -1 if there is none. */
const findSegmentIndex = (segments: readonly ArchiveSegment[], offset: bigint): number => {
  let [low, high] = [0, segments.length - 1]
  while (low <= high) {
    const middle = (low + high) >>> 1
    const base = BigInt((segments[middle] as ArchiveSegment).baseOffset)
    if (base === offset) return middle
    if (base < offset) low = middle + 1
    else high = middle - 1
  }
  return -1
}

/**
 * The progress of matching one partition's segments with the entries of the archive, one to one. Both lists are in the
 * order of the offsets, so one pass is enough, and kdr needs no map of millions of paths.
 */
interface SegmentCursor {
  readonly segments: readonly ArchiveSegment[]
  /** Whether the backup has discarded the partition's records: see `isDropped`. */
  readonly dropped: boolean
  /** The first segment without an entry. */
  next: ArchiveSegment | undefined
}

// The index below finds a partition in a list that may have 200,000. It uses typed arrays, because a Map with a string
// key for each partition would take more memory than the list itself.

/** Builds the index that gives the position of a partition in the list. */
export const buildPartitionIndex = (partitions: Iterable<TopicPartition>): PartitionIndex => {
  const topics = new Map<string, number>()
  const counts: number[] = []
  for (const { topic } of partitions) {
    const topicNumber = topics.get(topic) ?? topics.size
    if (topicNumber === topics.size) topics.set(topic, topicNumber)
    counts[topicNumber] = (counts[topicNumber] ?? 0) + 1
  }

  /** Each partition has one slot in `slots`. Those of topic number `i` lie from `firsts[i]` up to `firsts[i + 1]`. */
  const firstSlots = new Uint32Array(counts.length + 1)
  for (const [topicNumber, count] of counts.entries())
    firstSlots[topicNumber + 1] = (firstSlots[topicNumber] as number) + count
  /** Each slot has the partition's position in the list plus 1, or 0 if the list lacks that partition. */
  const slots = new Uint32Array(firstSlots[counts.length] as number)

  const findSlot = ({ topic, partition }: TopicPartition): number => {
    const topicNumber = topics.get(topic)
    if (topicNumber === undefined || partition < 0) return -1
    const slot = (firstSlots[topicNumber] as number) + partition
    return slot < (firstSlots[topicNumber + 1] as number) ? slot : -1
  }

  const problems = createProblemList(MAX_INDEX_PROBLEMS)
  let index = 0
  for (const row of partitions) {
    index += 1
    const slot = findSlot(row)
    if (slots[slot] === 0) slots[slot] = index
    else if (slot >= 0) problems.add(`it lists partition ${row.partition} of ${row.topic} twice`)
    else
      problems.add(
        `it lists partition ${row.partition} of ${row.topic}, ` +
          `but only ${counts[topics.get(row.topic) as number]} partitions of this topic`,
      )
  }
  return { indexOf: (row) => (slots[findSlot(row)] ?? 0) - 1, problems: problems.first }
}

/** Returns a function that finds the row of a partition by topic and number. */
export const createPartitionFinder = (
  partitions: readonly PartitionBackup[],
): ((at: TopicPartition) => PartitionBackup | undefined) => {
  const index = buildPartitionIndex(partitions)
  return (at) => partitions[index.indexOf(at)]
}

/** Builds the index from the path of an entry to that entry and its segment. */
export const buildManifestIndex = (
  { partitions, entries }: ArchiveManifest,
  visitor: ManifestRowVisitor,
): ManifestIndex => {
  const partitionIndex = buildPartitionIndex(partitions)
  const problems = createProblemList(MAX_INDEX_PROBLEMS)
  /** For each partition, the number of segments in all partitions before it. */
  const segmentsBefore = new Float64Array(partitions.length + 1)
  /** For each partition, how many of its segments have been matched with an entry so far. */
  const matchedCounts = new Uint32Array(partitions.length)

  /** For each segment of each partition, the index of its entry in the manifest. */
  const segmentEntries = new PackedRows<{ readonly entry: number }>({ entry: numberColumn })
  const metadataEntries = new Map<string, number>()
  const cursors = new Map<number, SegmentCursor>()

  const getCursor = (at: number): SegmentCursor => {
    const cached = cursors.get(at)
    if (cached !== undefined) return cached
    if (cursors.size >= MAX_CACHED_PARTITIONS) cursors.clear()
    const partition = partitions[at] as PartitionBackup
    const { segments } = partition
    const cursor = { segments, dropped: isDropped(partition), next: segments[matchedCounts[at] as number] }
    cursors.set(at, cursor)
    return cursor
  }

  const advance = (at: number, cursor: SegmentCursor): void => {
    matchedCounts[at] = (matchedCounts[at] as number) + 1
    cursor.next = cursor.segments[matchedCounts[at]]
  }

  const reportMissing = ({ next }: SegmentCursor): void => problems.add(`${next?.path} is not in the archive`)

  /** Matches the entry with the next segment of its partition. The segments that it has to skip have no entry. */
  const matchEntry = (entry: ManifestEntry, name: ParsedSegmentPath, index: number): void => {
    const at = partitionIndex.indexOf(name)
    const cursor = at < 0 ? null : getCursor(at)
    if (cursor?.dropped === true) return

    while (cursor?.next !== undefined && BigInt(cursor.next.baseOffset) < name.baseOffset) {
      reportMissing(cursor)
      advance(at, cursor)
    }
    if (cursor?.next?.path !== entry.path) {
      problems.add(`${entry.path} belongs to no partition`)
      return
    }

    visitor.segment(cursor.next, entry, at)
    segmentEntries.set((segmentsBefore[at] as number) + (matchedCounts[at] as number), { entry: index })
    advance(at, cursor)
  }

  for (const problem of partitionIndex.problems) problems.add(problem)
  for (const [at, partition] of partitions.entries()) {
    visitor.partition(partition)
    segmentsBefore[at + 1] = (segmentsBefore[at] as number) + partition.segments.length
  }

  for (const [index, entry] of entries.entries()) {
    const name = parseSegmentPath(entry.path)
    visitor.entry(entry, name)
    const path = toContentPath(entry.path)
    if (metadataEntries.has(path)) problems.add(`two entries have the path ${path}`)
    if (name === null) metadataEntries.set(path, index)
    else matchEntry(entry, name, index)
  }

  for (const [at, count] of matchedCounts.entries())
    if (count < (segmentsBefore[at + 1] as number) - (segmentsBefore[at] as number)) reportMissing(getCursor(at))

  const find = (path: string): IndexedEntry | undefined => {
    const name = parseSegmentPath(path)
    const metadataIndex = metadataEntries.get(toContentPath(path))
    if (name === null)
      return metadataIndex === undefined ? undefined : { entry: entries[metadataIndex] as ManifestEntry, segment: null }
    const at = partitionIndex.indexOf(name)
    const segments = at < 0 ? [] : getCursor(at).segments
    const index = findSegmentIndex(segments, name.baseOffset)
    const segment = segments[index]
    if (segment?.path !== path) return undefined
    return {
      entry: entries[segmentEntries.get((segmentsBefore[at] as number) + index).entry] as ManifestEntry,
      segment,
    }
  }
  return { find, problems: problems.first }
}

interface PartitionIndex {
  /** Returns the position of a partition in the list, or -1 if it is not there. */
  indexOf(at: TopicPartition): number
  /** Descriptions of wrong partition numbers. Kafka numbers the partitions of a topic from 0, without gaps. */
  readonly problems: readonly string[]
}
