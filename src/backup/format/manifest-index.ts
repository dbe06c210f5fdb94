// Builds two indexes of a manifest, with little memory. One finds a partition by topic and number. The other connects
// each segment of a partition with the tar entry that holds it, and reports those that do not match.
import type { TopicPartition } from '../../ports/kafka.ts'
import { createProblemList } from './errors.ts'
import { type ParsedSegmentPath, parseSegmentPath, toContentPath } from './layout.ts'
import type { ArchiveManifest, ArchiveSegment, ManifestEntry, PartitionBackup } from './manifest.ts'
import type { ManifestTables } from './manifest-tables.ts'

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

/** Gives the position of a partition in a list. Its fields are public, so that two indexes can be compared. */
class PartitionIndex {
  readonly topics = new Map<string, number>()
  /** Each partition has one slot in `slots`. Those of topic number `i` lie from `firstSlots[i]` up to the next. */
  readonly firstSlots: Uint32Array
  /** Each slot has the partition's position in the list plus 1, or 0 if the list lacks that partition. */
  readonly slots: Uint32Array
  /** Descriptions of wrong partition numbers. Kafka numbers the partitions of a topic from 0, without gaps. */
  readonly problems: readonly string[]

  constructor(partitions: Iterable<TopicPartition>) {
    const { topics } = this
    const counts: number[] = []
    for (const { topic } of partitions) {
      const topicNumber = topics.get(topic) ?? topics.size
      if (topicNumber === topics.size) topics.set(topic, topicNumber)
      counts[topicNumber] = (counts[topicNumber] ?? 0) + 1
    }

    this.firstSlots = new Uint32Array(counts.length + 1)
    for (const [topicNumber, count] of counts.entries())
      this.firstSlots[topicNumber + 1] = (this.firstSlots[topicNumber] as number) + count
    this.slots = new Uint32Array(this.firstSlots[counts.length] as number)

    const problems = createProblemList(MAX_INDEX_PROBLEMS)
    let index = 0
    for (const row of partitions) {
      index += 1
      const slot = this.#findSlot(row)
      if (this.slots[slot] === 0) this.slots[slot] = index
      else if (slot >= 0) problems.add(`it lists partition ${row.partition} of ${row.topic} twice`)
      else
        problems.add(
          `it lists partition ${row.partition} of ${row.topic}, ` +
            `but only ${counts[topics.get(row.topic) as number]} partitions of this topic`,
        )
    }
    this.problems = problems.first
  }

  /** Returns the position of a partition in the list, or -1 if it is not there. */
  indexOf(at: TopicPartition): number {
    return (this.slots[this.#findSlot(at)] ?? 0) - 1
  }

  /** Returns the positions of a topic's partitions in the list, by their numbers. */
  listPositions(topic: string): readonly number[] {
    const number = this.topics.get(topic)
    const slots = number === undefined ? [] : this.slots.subarray(this.firstSlots[number], this.firstSlots[number + 1])
    return Array.from(slots, (slot) => slot - 1)
  }

  #findSlot({ topic, partition }: TopicPartition): number {
    const topicNumber = this.topics.get(topic)
    if (topicNumber === undefined || partition < 0) return -1
    const slot = (this.firstSlots[topicNumber] as number) + partition
    return slot < (this.firstSlots[topicNumber + 1] as number) ? slot : -1
  }
}

/** The indexes of the manifests that kdr has opened. Their lists never change. */
const openedIndexes = new WeakMap<Iterable<TopicPartition>, PartitionIndex>()

/** Returns the index that gives the position of a partition in the list. An opened manifest already has one. */
export const buildPartitionIndex = (partitions: Iterable<TopicPartition>) =>
  openedIndexes.get(partitions) ?? new PartitionIndex(partitions)

/** Whether two opened manifests are known to have the same partitions at the same positions. */
export const hasSameLayout = (one: readonly TopicPartition[], other: readonly TopicPartition[]): boolean =>
  openedIndexes.has(one) && openedIndexes.get(one) === openedIndexes.get(other)

/** Yields the partitions of these topics with their positions. It unpacks no row of an opened manifest. */
export function* locatePartitions(partitions: readonly TopicPartition[], topics: ReadonlySet<string>) {
  const index = openedIndexes.get(partitions)
  if (index === undefined || index.problems.length > 0) {
    for (const [at, { topic, partition }] of partitions.entries()) if (topics.has(topic)) yield { topic, partition, at }
    return
  }
  for (const topic of index.topics.keys())
    if (topics.has(topic))
      for (const [partition, at] of index.listPositions(topic).entries()) yield { topic, partition, at }
}

/** Returns a function that finds the row of a partition by topic and number. */
export const createPartitionFinder = (
  partitions: readonly PartitionBackup[],
): ((at: TopicPartition) => PartitionBackup | undefined) => {
  const index = buildPartitionIndex(partitions)
  return (at) => partitions[index.indexOf(at)]
}

/**
 * The finished index of a manifest. It keeps almost nothing on the heap. From the row `first` on, the table `numbers`
 * has for each partition the row of its first segment, and then for each segment and each metadata entry the position
 * of its entry in the manifest.
 */
interface PackedIndex extends Pick<ArchiveManifest, 'partitions' | 'entries'> {
  readonly numbers: ManifestTables['index']
  readonly first: number
  readonly partitionIndex: PartitionIndex
  /** The paths of the metadata entries, in the order of their rows, which begin at `firstMetadata`. */
  readonly metadataPaths: readonly string[]
  readonly firstMetadata: number
}

const createEntryFinder =
  (index: PackedIndex): ManifestIndex['find'] =>
  (path) => {
    const { partitions, entries, numbers } = index
    const readEntry = (row: number) => entries[numbers.get(row).number] as ManifestEntry
    const name = parseSegmentPath(path)
    if (name === null) {
      const at = index.metadataPaths.indexOf(toContentPath(path))
      return at < 0 ? undefined : { entry: readEntry(index.firstMetadata + at), segment: null }
    }
    const at = index.partitionIndex.indexOf(name)
    const segments = partitions[at]?.segments ?? []
    const position = findSegmentIndex(segments, name.baseOffset)
    const segment = segments[position]
    if (segment?.path !== path) return undefined
    return { entry: readEntry(numbers.get(index.first + at).number + position), segment }
  }

/** Builds the index from the path of an entry to that entry and its segment. */
export const buildManifestIndex = (
  { partitions, entries }: ArchiveManifest,
  visitor: ManifestRowVisitor,
  tables: ManifestTables,
): ManifestIndex => {
  const [numbers, first] = [tables.index, tables.index.length]
  const partitionIndex = tables.share('partition index', buildPartitionIndex(partitions))
  openedIndexes.set(partitions, partitionIndex)
  const problems = createProblemList(MAX_INDEX_PROBLEMS)
  /** For each partition, the row of its first segment in `numbers`. */
  const firstRows = new Float64Array(partitions.length + 1).fill(first + partitions.length)
  /** For each partition, how many of its segments have been matched with an entry so far. */
  const matchedCounts = new Uint32Array(partitions.length)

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
    numbers.set((firstRows[at] as number) + (matchedCounts[at] as number), { number: index })
    advance(at, cursor)
  }

  for (const problem of partitionIndex.problems) problems.add(problem)
  for (const [at, partition] of partitions.entries()) {
    visitor.partition(partition)
    numbers.push({ number: firstRows[at] as number })
    firstRows[at + 1] = (firstRows[at] as number) + partition.segments.length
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
    if (count < (firstRows[at + 1] as number) - (firstRows[at] as number)) reportMissing(getCursor(at))

  const firstMetadata = firstRows[partitions.length] as number
  for (const [at, number] of [...metadataEntries.values()].entries()) numbers.set(firstMetadata + at, { number })
  const metadataPaths = tables.share('metadata paths', [...metadataEntries.keys()])
  const index = { partitions, entries, numbers, first, partitionIndex, metadataPaths, firstMetadata }
  return { find: createEntryFinder(index), problems: problems.first }
}
