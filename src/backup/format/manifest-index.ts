// Indexes of a manifest that need little memory: one finds a partition, the other connects segments with their entries.
import type { TopicPartition } from '../../ports/kafka.ts'
import { type ParsedSegmentPath, parseSegmentPath } from './layout.ts'
import type { ArchiveManifest, ArchiveSegment, ManifestEntry, PartitionBackup } from './manifest.ts'
import { numberColumn, PackedRows } from './packed-rows.ts'

// Connects the two lists of a manifest: the segments of the partitions, and the entries of the archive. Each segment must have its
// entry, and each entry its segment. Both lists have the segments of a partition in the order of their offsets, so one pass is
// enough, and kdr needs no map of millions of paths.

export interface IndexedEntry {
  readonly entry: ManifestEntry
  /** null for entries of `metadata/`. */
  readonly segment: ArchiveSegment | null
}

export interface ManifestIndex {
  find(path: string): IndexedEntry | undefined
  /** Segments without an entry, and entries without a segment. */
  readonly problems: readonly string[]
}

/** Sees all rows while kdr connects them. */
export interface ManifestRowVisitor {
  /** All partitions come first, in order. */
  partition(partition: PartitionBackup): void
  entry(entry: ManifestEntry, name: ParsedSegmentPath | null): void
  /** The segments of a partition come in order. `at` is the index of the partition. */
  segment(segment: ArchiveSegment, entry: ManifestEntry, at: number): void
}

const MAX_REPORTED_PROBLEMS = 100
/** The partitions whose segments were used last: kdr reads a few partitions at a time. */
const MAX_CACHED_PARTITIONS = 64

/** Segments of a topic that was recreated while kdr read it: they are in the archive, but the backup does not use them. */
const isDropped = ({ segments, gaps, start, end }: PartitionBackup): boolean =>
  segments.length === 0 && gaps.some(({ from, to }) => from === start && to === end)

/** The index of the segment that begins at `offset`; -1 if there is none. */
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

/** A partition whose segments kdr connects. */
interface SegmentCursor {
  readonly segments: readonly ArchiveSegment[]
  readonly dropped: boolean
  /** The first segment without an entry. */
  next: ArchiveSegment | undefined
}

// Finds a partition in a list of 200,000. A map with a text for each of them would take more memory than their packed rows.

export const buildPartitionIndex = (partitions: Iterable<TopicPartition>): PartitionIndex => {
  const topics = new Map<string, number>()
  const counts: number[] = []
  for (const { topic } of partitions) {
    const number = topics.get(topic) ?? topics.size
    if (number === topics.size) topics.set(topic, number)
    counts[number] = (counts[number] ?? 0) + 1
  }
  /** Where the slots of each topic begin, and those of the next one. */
  const firsts = new Uint32Array(counts.length + 1)
  for (const [number, count] of counts.entries()) firsts[number + 1] = (firsts[number] as number) + count
  /** The index of each partition plus 1; 0 if there is none. */
  const slots = new Uint32Array(firsts[counts.length] as number)
  const findSlot = ({ topic, partition }: TopicPartition): number => {
    const number = topics.get(topic)
    if (number === undefined || partition < 0) return -1
    const slot = (firsts[number] as number) + partition
    return slot < (firsts[number + 1] as number) ? slot : -1
  }
  const problems: string[] = []
  let index = 0
  for (const row of partitions) {
    index += 1
    const slot = findSlot(row)
    if (slots[slot] === 0) slots[slot] = index
    else if (problems.length < MAX_REPORTED_PROBLEMS)
      problems.push(
        slot < 0
          ? `it lists partition ${row.partition} of ${row.topic}, but only ${counts[topics.get(row.topic) as number]} partitions of this topic`
          : `it lists partition ${row.partition} of ${row.topic} twice`,
      )
  }
  return { indexOf: (row) => (slots[findSlot(row)] ?? 0) - 1, problems }
}

class PackedManifestIndex implements ManifestIndex {
  readonly problems: string[] = []
  readonly #manifest: ArchiveManifest
  readonly #places: ReturnType<typeof buildPartitionIndex>
  /** The number of segments before each partition. */
  readonly #before: Float64Array
  /** The number of segments of each partition that have their entry. */
  readonly #connected: Uint32Array
  /** The index of the entry, for all segments of all partitions. */
  readonly #entries = new PackedRows<{ readonly entry: number }>({ entry: numberColumn })
  readonly #others = new Map<string, number>()
  readonly #open = new Map<number, SegmentCursor>()

  constructor(manifest: ArchiveManifest, checks: ManifestRowVisitor) {
    const { partitions, entries } = manifest
    this.#manifest = manifest
    this.#places = buildPartitionIndex(partitions)
    this.#before = new Float64Array(partitions.length + 1)
    this.#connected = new Uint32Array(partitions.length)
    for (const problem of this.#places.problems) this.#say(problem)
    let index = 0
    for (const partition of partitions) {
      checks.partition(partition)
      this.#before[index + 1] = (this.#before[index] as number) + partition.segments.length
      index += 1
    }
    index = 0
    for (const entry of entries) {
      const name = parseSegmentPath(entry.path)
      checks.entry(entry, name)
      if (name === null) this.#other(entry.path, index)
      else this.#connect(entry, name, index, checks)
      index += 1
    }
    for (const [at, connected] of this.#connected.entries())
      if (connected < (this.#before[at + 1] as number) - (this.#before[at] as number)) this.#missing(this.#opened(at).next)
  }

  find(path: string): IndexedEntry | undefined {
    const name = parseSegmentPath(path)
    const other = this.#others.get(path)
    if (name === null) return other === undefined ? undefined : { entry: this.#manifest.entries[other] as ManifestEntry, segment: null }
    const at = this.#places.indexOf(name)
    const segments = at < 0 ? [] : this.#opened(at).segments
    const index = findSegmentIndex(segments, name.baseOffset)
    const segment = segments[index]
    if (segment?.path !== path) return undefined
    const { entry } = this.#entries.get((this.#before[at] as number) + index)
    return { entry: this.#manifest.entries[entry] as ManifestEntry, segment }
  }

  #say(problem: string): void {
    if (this.problems.length < MAX_REPORTED_PROBLEMS) this.problems.push(problem)
  }

  #missing(segment: ArchiveSegment | undefined): void {
    this.#say(`${segment?.path} is not in the archive`)
  }

  #opened(at: number): SegmentCursor {
    const known = this.#open.get(at)
    if (known !== undefined) return known
    if (this.#open.size >= MAX_CACHED_PARTITIONS) this.#open.clear()
    const partition = this.#manifest.partitions[at] as PartitionBackup
    const { segments } = partition
    const opened = { segments, dropped: isDropped(partition), next: segments[this.#connected[at] as number] }
    this.#open.set(at, opened)
    return opened
  }

  #other(path: string, index: number): void {
    if (this.#others.has(path)) this.#say(`two entries have the path ${path}`)
    this.#others.set(path, index)
  }

  #connect(entry: ManifestEntry, name: ParsedSegmentPath, index: number, checks: ManifestRowVisitor): void {
    const at = this.#places.indexOf(name)
    const open = at < 0 ? null : this.#opened(at)
    if (open?.dropped === true) return
    while (open?.next !== undefined && BigInt(open.next.baseOffset) < name.baseOffset) {
      this.#missing(open.next)
      this.#advance(at, open)
    }
    if (open?.next?.path !== entry.path) {
      this.#say(`${entry.path} belongs to no partition`)
      return
    }
    checks.segment(open.next, entry, at)
    this.#entries.set((this.#before[at] as number) + (this.#connected[at] as number), { entry: index })
    this.#advance(at, open)
  }

  #advance(at: number, open: SegmentCursor): void {
    const next = (this.#connected[at] as number) + 1
    this.#connected[at] = next
    open.next = open.segments[next]
  }
}

export const buildManifestIndex = (manifest: ArchiveManifest, checks: ManifestRowVisitor): ManifestIndex => new PackedManifestIndex(manifest, checks)

interface PartitionIndex {
  /** The index in the list; -1 if it does not have this partition. */
  indexOf(at: TopicPartition): number
  /** What is wrong with the numbers: Kafka counts partitions from 0 without gaps. */
  readonly problems: readonly string[]
}
