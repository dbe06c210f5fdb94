// Stores millions of rows of one type in little memory. A row as an object takes about 500 bytes of the JavaScript
// heap, which the garbage collector would have to visit again and again. Packed into numbers, it takes about 100 bytes
// outside the heap. The end of this file defines the packed tables for a backup's manifest, which lists its partitions,
// tar entries and segments (entries with record batches).
import { buildSegmentPath, parseSegmentPath } from './layout.ts'
import type { ArchivedGroupOffset, ArchiveSegment, ManifestEntry, OffsetGap, PartitionBackup } from './manifest.ts'
import { SCRATCH_PAGE_BYTES, type ScratchMemory, type ScratchPage, sharedScratchMemory } from './scratch.ts'

const DIGIT_ZERO = 0x30
const DIGIT_NINE = 0x39

/** Returns the index that a property name stands for, or -1 for any other name. */
const parseArrayIndex = (key: string | symbol): number => {
  if (typeof key !== 'string') return -1
  const first = key.charCodeAt(0)
  return first >= DIGIT_ZERO && first <= DIGIT_NINE ? Number(key) : -1
}

/** A class, because closures would take 300 bytes more for each array. */
class LazyArrayHandler<T> implements ProxyHandler<readonly T[]> {
  readonly #length: number
  readonly #at: (index: number) => T

  constructor(length: number, at: (index: number) => T) {
    this.#length = length
    this.#at = at
  }

  get(target: readonly T[], key: string | symbol, self: unknown): unknown {
    if (key === 'length') return this.#length
    // The iterator of an array would ask the proxy twice for each item.
    if (key === Symbol.iterator) return () => this.#iterate()
    if (key === 'entries') return () => this.#iterateEntries()
    const index = parseArrayIndex(key)
    return this.#hasIndex(index) ? this.#at(index) : Reflect.get(target, key, self)
  }

  has(target: readonly T[], key: string | symbol): boolean {
    return this.#hasIndex(parseArrayIndex(key)) || Reflect.has(target, key)
  }

  ownKeys(): string[] {
    return [...Array.from({ length: this.#length }, (_, index) => String(index)), 'length']
  }

  getOwnPropertyDescriptor(target: readonly T[], key: string | symbol): PropertyDescriptor | undefined {
    if (key === 'length') return { value: this.#length, writable: true, enumerable: false, configurable: false }
    const index = parseArrayIndex(key)
    if (!this.#hasIndex(index)) return Reflect.getOwnPropertyDescriptor(target, key)
    return { value: this.#at(index), writable: true, enumerable: true, configurable: true }
  }

  #hasIndex(index: number): boolean {
    return index >= 0 && index < this.#length
  }

  *#iterate(): Generator<T> {
    for (let index = 0; index < this.#length; index += 1) yield this.#at(index)
  }

  *#iterateEntries(): Generator<[number, T]> {
    for (let index = 0; index < this.#length; index += 1) yield [index, this.#at(index)]
  }
}

/**
 * Returns a read-only array that creates its items only when the caller reads them. A backup can have millions of rows:
 * all of them would take gigabytes, and kdr needs only one at a time. `at` runs for every read, so two reads return
 * equal items, not the same one. Methods such as `map` and `filter` return an ordinary array.
 */
export const createLazyArray = <T>(length: number, at: (index: number) => T): readonly T[] =>
  new Proxy<readonly T[]>([], new LazyArrayHandler(length, at))

// The columns of packed rows. Each field takes one or more cells of 8 bytes. Texts that repeat, such as topic names,
// are stored once, and a cell has their number.

interface PackedColumn<V> {
  readonly cells: number
  /** `at` is the first of its cells in the page, and `row` the number of the row. */
  write(page: ScratchPage, at: number, value: V, row: number): void
  read(page: ScratchPage, at: number, row: number): V
}

/** Creates a column for values that fit in one number. */
const createFloatColumn = <V>(encode: (value: V) => number, decode: (cell: number) => V): PackedColumn<V> => ({
  cells: 1,
  write: ({ floats }, at, value) => {
    floats[at] = encode(value)
  },
  read: ({ floats }, at) => decode(floats[at] as number),
})

/** The column for any JavaScript number. It is the most frequent one, so it converts nothing. */
export const numberColumn: PackedColumn<number> = {
  cells: 1,
  write: ({ floats }, at, value) => {
    floats[at] = value
  },
  read: ({ floats }, at) => floats[at] as number,
}

export const nullableNumberColumn = createFloatColumn<number | null>(
  (value) => value ?? Number.NaN,
  (cell) => (Number.isNaN(cell) ? null : cell),
)

export const booleanColumn = createFloatColumn<boolean>(Number, Boolean)

/** The column for a Kafka offset. */
export const bigintColumn: PackedColumn<bigint> = {
  cells: 1,
  write: ({ longs }, at, value) => {
    longs[at] = value
  },
  read: ({ longs }, at) => longs[at] as bigint,
}

/** The column for an offset that is written as text, as in a manifest. */
export const offsetTextColumn: PackedColumn<string> = {
  cells: 1,
  write: ({ longs }, at, value) => {
    longs[at] = BigInt(value)
  },
  read: ({ longs }, at) => String(longs[at]),
}

const SHA256_BYTES = 32

/** The column for a SHA-256 in hexadecimal. */
export const sha256Column: PackedColumn<string> = {
  cells: SHA256_BYTES / 8,
  write: ({ bytes }, at, value) => {
    bytes.write(value, at * 8, SHA256_BYTES, 'hex')
  },
  read: ({ bytes }, at) => bytes.toString('hex', at * 8, at * 8 + SHA256_BYTES),
}

/** Numbers the texts that repeat in many rows. */
const createStringPool = () => {
  const numbers = new Map<string | null, number>()
  const texts: (string | null)[] = []
  return {
    numberOf: (text: string | null): number => {
      const known = numbers.get(text)
      if (known !== undefined) return known
      numbers.set(text, texts.length)
      return texts.push(text) - 1
    },
    at: (number: number): string | null => texts[number] ?? null,
  }
}

/** Creates a column for texts that repeat. Each text is stored once. */
export const createNullableTextColumn = (): PackedColumn<string | null> => {
  const { numberOf, at } = createStringPool()
  return createFloatColumn(numberOf, at)
}

export const createTextColumn = (): PackedColumn<string> => createNullableTextColumn() as PackedColumn<string>

/** Creates a column in which almost all rows have the value `usual`. Only the other values take memory. */
export const createSparseColumn = <V>(
  usual: V,
  isUsual: (value: V) => boolean = (value) => value === usual,
): PackedColumn<V> => {
  const others = new Map<number, V>()
  return {
    cells: 0,
    write: (_page, _at, value, row) => {
      if (isUsual(value)) others.delete(row)
      else others.set(row, value)
    },
    read: (_page, _at, row) => others.get(row) ?? usual,
  }
}

const SEGMENT_CODECS = [null, 'zst', 'gz'] as const
const OFFSET_LIMIT = 2n ** 63n

/**
 * Creates the column for the path of a tar entry. Almost all paths are those of segments, and are stored as three
 * numbers: the topic, the partition with the codec, and the base offset.
 */
export const createPathColumn = (): PackedColumn<string> => {
  const pool = createStringPool()
  return {
    cells: 3,
    write: ({ floats, longs }, at, value) => {
      // Any other path goes into the pool as a whole, and -1 in the second cell says so.
      const parsed = parseSegmentPath(value)
      const segment = parsed !== null && parsed.baseOffset < OFFSET_LIMIT ? parsed : null
      floats[at] = pool.numberOf(segment?.topic ?? value)
      floats[at + 1] =
        segment === null ? -1 : segment.partition * SEGMENT_CODECS.length + SEGMENT_CODECS.indexOf(segment.codec)
      longs[at + 2] = segment?.baseOffset ?? 0n
    },
    read: ({ floats, longs }, at) => {
      const pooled = pool.at(floats[at] as number) as string
      const partitionAndCodec = floats[at + 1] as number
      if (partitionAndCodec < 0) return pooled
      const codec = SEGMENT_CODECS[partitionAndCodec % SEGMENT_CODECS.length]
      const partition = Math.floor(partitionAndCodec / SEGMENT_CODECS.length)
      const path = buildSegmentPath(pooled, partition, longs[at + 2] as bigint)
      return codec === null ? path : `${path}.${codec}`
    },
  }
}

type PackedColumns<T> = { readonly [K in keyof T]-?: PackedColumn<T[K]> }

/** Frees the pages of rows that kdr no longer uses. */
const pageFinalizer = new FinalizationRegistry<{ readonly scratch: ScratchMemory; readonly pages: readonly number[] }>(
  ({ scratch, pages }) => scratch.drop(pages),
)

/**
 * A table of packed rows. Its pages stay in memory or spill to a temporary file (see scratch.ts). `get` builds a new
 * object each time.
 */
export class PackedRows<T extends object> {
  readonly #columns: readonly { readonly key: string; readonly column: PackedColumn<unknown>; readonly at: number }[]
  /** The number of cells in a row. */
  readonly #width: number
  readonly #perPage: number
  readonly #scratch: ScratchMemory
  readonly #pages: number[] = []
  /** The page that was used last. */
  #page: ScratchPage | null = null
  length = 0

  /** The rows that this table returns have their fields in the order of `columns`. */
  constructor(columns: PackedColumns<T>, scratch: ScratchMemory = sharedScratchMemory) {
    let width = 0
    this.#columns = Object.entries(columns as Readonly<Record<string, PackedColumn<unknown>>>).map(([key, column]) => {
      width += column.cells
      return { key, column, at: width - column.cells }
    })
    this.#width = width
    this.#perPage = Math.floor(SCRATCH_PAGE_BYTES / 8 / width)
    this.#scratch = scratch
    pageFinalizer.register(this, { scratch, pages: this.#pages })
  }

  push(row: T): void {
    this.set(this.length, row)
  }

  /** Writes a row. Rows may come in any order, and the content of a row that was never set is arbitrary. */
  set(index: number, row: T): void {
    const page = this.#at(index)
    const first = (index % this.#perPage) * this.#width
    for (const { key, column, at } of this.#columns) column.write(page, first + at, row[key as keyof T], index)
    page.changed = true
    this.length = Math.max(this.length, index + 1)
  }

  get(index: number): T {
    const page = this.#at(index)
    const first = (index % this.#perPage) * this.#width
    const row: Record<string, unknown> = {}
    for (const { key, column, at } of this.#columns) row[key] = column.read(page, first + at, index)
    return row as T
  }

  /** Removes all rows, and keeps their memory for new ones. */
  clear(): void {
    this.length = 0
  }

  /** Returns `length` rows from `from` on as a lazy array, and by default all of them. */
  list(from = 0, length: number = this.length - from): readonly T[] {
    return createLazyArray(length, (index) => this.get(from + index))
  }

  /** Returns the page with this row, and adds pages if the table does not reach that far yet. */
  #at(index: number): ScratchPage {
    const number = Math.floor(index / this.#perPage)
    while (this.#pages.length <= number) this.#pages.push(this.#scratch.take().id)
    const id = this.#pages[number] as number
    if (this.#page?.id !== id) this.#page = this.#scratch.page(id)
    return this.#page
  }
}

export const createEntryRows = (): PackedRows<ManifestEntry> =>
  new PackedRows({
    path: createPathColumn(),
    part: numberColumn,
    offset: numberColumn,
    length: numberColumn,
    bytes: numberColumn,
    sha256: sha256Column,
    encrypted: booleanColumn,
  })

export const createSegmentRows = (): PackedRows<ArchiveSegment> =>
  new PackedRows({
    path: createPathColumn(),
    baseOffset: offsetTextColumn,
    lastOffset: offsetTextColumn,
    records: numberColumn,
    batches: numberColumn,
    minTimestamp: numberColumn,
    maxTimestamp: numberColumn,
    bytes: numberColumn,
  })

const NO_GAPS: readonly OffsetGap[] = []
const NO_SEGMENTS: readonly ArchiveSegment[] = []

const createPartitionRows = (segments: PackedColumn<readonly ArchiveSegment[]>): PackedRows<PartitionBackup> =>
  new PackedRows({
    topic: createTextColumn(),
    partition: numberColumn,
    topicId: createNullableTextColumn(),
    leaderEpoch: numberColumn,
    logStart: offsetTextColumn,
    start: offsetTextColumn,
    end: offsetTextColumn,
    highWatermark: offsetTextColumn,
    records: numberColumn,
    bytes: numberColumn,
    minTimestamp: numberColumn,
    maxTimestamp: numberColumn,
    largestBatch: numberColumn,
    holes: numberColumn,
    gaps: createSparseColumn(NO_GAPS, ({ length }) => length === 0),
    segments,
  })

/** The packed partitions of a manifest. Their segments are in one table that they share. */
export class PartitionBackupRows {
  readonly #segments = createSegmentRows()
  /** The index in `#segments` at which the segments of the next partition to be written begin. */
  #from = 0
  /** A partition stores the index of its first segment and their count. `set` has already stored the segments. */
  readonly #rows = createPartitionRows({
    cells: 2,
    write: ({ floats }, at) => {
      floats[at] = this.#from
      floats[at + 1] = this.#segments.length - this.#from
    },
    read: ({ floats }, at) => (floats[at + 1] === 0 ? NO_SEGMENTS : this.#segments.list(floats[at], floats[at + 1])),
  })

  get length(): number {
    return this.#rows.length
  }

  /** Adds a segment that belongs to the partition which is written next. */
  addSegment(segment: ArchiveSegment): void {
    this.#segments.push(segment)
  }

  push(partition: PartitionBackup): void {
    this.set(this.length, partition)
  }

  /** Writes a partition with its segments. Partitions may come in any order. */
  set(index: number, partition: PartitionBackup): void {
    for (const segment of partition.segments) this.#segments.push(segment)
    this.#rows.set(index, partition)
    this.#from = this.#segments.length
  }

  /** Replaces each partition for which `change` returns another one. */
  change(change: (partition: PartitionBackup) => PartitionBackup): void {
    for (let index = 0; index < this.length; index += 1) {
      const partition = this.#rows.get(index)
      const changed = change(partition)
      if (changed !== partition) this.set(index, changed)
    }
  }

  get(index: number): PartitionBackup {
    return this.#rows.get(index)
  }

  list(): readonly PartitionBackup[] {
    return this.#rows.list()
  }
}

export const createArchivedOffsetRows = (): PackedRows<ArchivedGroupOffset> =>
  new PackedRows({
    topic: createTextColumn(),
    partition: numberColumn,
    offset: offsetTextColumn,
    leaderEpoch: numberColumn,
    metadata: createNullableTextColumn(),
    archivedIndex: nullableNumberColumn,
  })

/** Returns the same consumer groups with their offsets packed into `rows`. One group may have 200,000 offsets. */
export const packOffsets = <Row extends object, Group extends { readonly offsets: readonly Row[] }>(
  groups: readonly Group[],
  rows: PackedRows<Row>,
) =>
  groups.map(({ offsets, ...group }) => {
    const first = rows.length
    for (const row of offsets) rows.push(row)
    return { ...group, offsets: rows.list(first) }
  })
