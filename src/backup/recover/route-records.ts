// Builds the records of a topic that kdr recovers from backups. They come as segments, which are pieces of a few MiB of
// one partition's record batches. This file makes new segments from stored ones in two ways: it cuts a partition at a
// point in time or at offsets, or it appends a partition's records to the end of the recovered topic. If the recovered
// topic has another number of partitions, each key goes where its producers would put it.
//
// Only the descriptions of the new segments stay in memory. kdr builds a segment again when the restore asks for it.

import { crc32 } from 'node:zlib'
import { sumBy } from '../../collections.ts'
import { BATCH_FIELD_OFFSET, walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../model/batches/records.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { type Instant, KIB, MIB } from '../../units.ts'
import type { ArchiveSegment } from '../format/manifest.ts'
import { type BorrowedBuffer, withBorrowedBuffer } from '../read/read-entries.ts'
import { readStoredSegment, type StoredPartition, type StoredSegment } from '../read/stored-partitions.ts'

type Partitioner = (key: Buffer, partitions: number) => number

const MURMUR_FACTOR = 0x5bd1e995

/** The default partitioner of the Java client, of Kafka Streams and of Connect. */
export const partitionByMurmur2: Partitioner = (key, partitions) => {
  let hash = 0x9747b28c ^ key.length
  const alignedLength = key.length & ~3
  for (let at = 0; at < alignedLength; at += 4) {
    const word = Math.imul(key.readInt32LE(at), MURMUR_FACTOR)
    hash = Math.imul(hash, MURMUR_FACTOR) ^ Math.imul(word ^ (word >>> 24), MURMUR_FACTOR)
  }
  if (alignedLength < key.length)
    hash = Math.imul(hash ^ key.readUIntLE(alignedLength, key.length - alignedLength), MURMUR_FACTOR)
  hash = Math.imul(hash ^ (hash >>> 13), MURMUR_FACTOR)
  return ((hash ^ (hash >>> 15)) & 0x7fffffff) % partitions
}

/**
 * The default partitioners of Java, of librdkafka (with its Python, .NET and Go clients), and of Sarama and kafka-go.
 * They hash with murmur2, CRC-32 and FNV-1a.
 */
const PARTITIONERS: readonly Partitioner[] = [
  partitionByMurmur2,
  (key, partitions) => crc32(key) % partitions,
  (key, partitions) =>
    Math.abs(key.reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193), 0x811c9dc5 | 0) % partitions),
]

const MAX_ROUTING_SAMPLE_PARTITIONS = 16
const MAX_SAMPLED_KEYS = 64

const decodeSegment = (bytes: Buffer): readonly DecodedRecord[] => [...walkBatches(bytes)].flatMap(decodeRecords)

/**
 * Returns the known partitioner that would put the latest keys of a topic where they are, or `none` if no known one
 * does. Returns `any` if the topic gives no evidence, because it has only one partition or no keys.
 */
export const detectPartitioner = async (
  partitions: readonly (readonly CombinedSegment[])[],
  signal: AbortSignal,
): Promise<Partitioner | 'none' | 'any'> => {
  const { length } = partitions
  let fitting = PARTITIONERS
  let sampled = 0
  const filled = [...partitions.entries()].filter(([, segments]) => segments.length > 0)
  for (const [partition, segments] of length > 1 ? filled.slice(0, MAX_ROUTING_SAMPLE_PARTITIONS) : [])
    await withBorrowedBuffer((segments.at(-1) as CombinedSegment).read(signal), (bytes) => {
      const keys = decodeSegment(bytes)
        .flatMap(({ key }) => (key === null || key.length === 0 ? [] : [key]))
        .slice(-MAX_SAMPLED_KEYS)
      sampled += keys.length
      fitting = fitting.filter((partitioner) => keys.every((key) => partitioner(key, length) === partition))
    })
  return sampled === 0 ? 'any' : (fitting[0] ?? 'none')
}

/** A segment of a recovered topic, which is read or built on demand. */
export interface CombinedSegment {
  readonly segment: Omit<ArchiveSegment, 'path'>
  /** The size of its largest batch. It is 0 for an unchanged segment, whose archive knows that size. */
  readonly largestBatch: number
  read(signal: AbortSignal): Promise<BorrowedBuffer>
}

/** Wraps a stored segment that goes into the recovered topic as it is. */
export const toUnchangedSegment = (stored: StoredSegment): CombinedSegment => ({
  segment: stored.segment,
  largestBatch: 0,
  read: (signal) => readStoredSegment(stored, signal),
})

const MAX_ROUTED_BATCH_BYTES = 512 * KIB

/** Records with different values of `sourceBatch` get different batches. */
type RoutedRecord = DecodedRecord & { readonly sourceBatch?: number }

const decodeWithSourceBatches = (bytes: Buffer): readonly RoutedRecord[] =>
  [...walkBatches(bytes)].flatMap((batch, sourceBatch) =>
    decodeRecords(batch).map((record) => ({ ...record, sourceBatch })),
  )

/** Encodes records as batches in which they keep their offsets. */
const encodeRoutedRecords = (records: readonly RoutedRecord[], codec: number): Buffer => {
  // Split the records into runs of consecutive offsets. Within a run, the offset minus the index is the same.
  const runs = Map.groupBy(records.entries(), ([at, { offset }]) => offset - BigInt(at))
  const options = { codec, maxBytes: MAX_ROUTED_BATCH_BYTES }
  const batches = [...runs.values()]
    .map((run) => run.map(([, record]) => record))
    .flatMap((run) => [...Map.groupBy(run, ({ sourceBatch }) => sourceBatch).values()])
    .flatMap((run) => encodeBatches(run, options))
  for (const { batch, baseOffset } of batches) batch.writeBigInt64BE(baseOffset, BATCH_FIELD_OFFSET.baseOffset)
  return Buffer.concat(batches.map(({ batch }) => batch))
}

/**
 * A function that distributes the records of a stored segment over partitions, and gives them their offsets there. It
 * is called again when the segment is rebuilt, and must then give the same result.
 */
type SegmentRouter = (records: readonly RoutedRecord[]) => ReadonlyMap<number, readonly RoutedRecord[]>

export const describeSegment = (bytes: Buffer): Omit<CombinedSegment, 'read'> => {
  const batches = [...walkBatches(bytes)]
  return {
    segment: {
      baseOffset: String(batches[0]?.baseOffset),
      lastOffset: String(batches.at(-1)?.lastOffset),
      records: sumBy(batches, ({ count }) => count),
      batches: batches.length,
      minTimestamp: batches.reduce(
        (least, { firstTimestamp }) => Math.min(least, firstTimestamp),
        Number.MAX_SAFE_INTEGER,
      ),
      maxTimestamp: batches.reduce((most, { maxTimestamp }) => Math.max(most, maxTimestamp), -1),
      bytes: bytes.length,
    },
    largestBatch: batches.reduce((most, batch) => Math.max(most, batch.bytes.length), 0),
  }
}

/**
 * The size of the cache of rewritten segments. One stored segment may yield records for many partitions, which all ask
 * for their share at about the same time.
 */
const MAX_SEGMENT_CACHE_BYTES = 64 * MIB

type RoutedSegment = ReadonlyMap<number, Buffer>

/**
 * Returns a function that applies a `SegmentRouter` to a stored segment. That function returns one new segment for each
 * partition that gets records. It merges no batches of a partition that a share group reads (see share-backlog.ts).
 */
export const createSegmentRewriter = (hasShareGroup: (at: TopicPartition) => Promise<boolean>) => {
  const cache = new Map<StoredSegment, Promise<RoutedSegment>>()
  const route = (stored: StoredSegment, router: SegmentRouter, signal: AbortSignal): Promise<RoutedSegment> => {
    const cached = cache.get(stored)
    if (cached !== undefined) return cached

    const routing = withBorrowedBuffer(readStoredSegment(stored, signal), async (bytes) => {
      const decode = (await hasShareGroup(stored.partition)) ? decodeWithSourceBatches : decodeSegment
      const [first] = walkBatches(bytes)
      const routed = [...router(decode(bytes))].filter(([, records]) => records.length > 0)
      return new Map(routed.map(([partition, records]) => [partition, encodeRoutedRecords(records, first?.codec ?? 0)]))
    })
    routing.catch(() => cache.delete(stored))
    cache.set(stored, routing)
    let size = sumBy(cache.keys(), ({ segment }) => segment.bytes)

    for (const oldest of cache.keys()) {
      if (size <= MAX_SEGMENT_CACHE_BYTES) break
      size -= oldest.segment.bytes
      cache.delete(oldest)
    }
    return routing
  }
  return async (stored: StoredSegment, router: SegmentRouter, signal: AbortSignal) => {
    // A restore changes the batches that it sends, so it gets a copy.
    const readShare = async (partition: number, reading: AbortSignal): Promise<BorrowedBuffer> => ({
      bytes: Buffer.from((await route(stored, router, reading)).get(partition) ?? []),
      release: () => {},
    })
    const segments = new Map<number, CombinedSegment>()
    for (const [partition, bytes] of await route(stored, router, signal))
      segments.set(partition, { ...describeSegment(bytes), read: (reading) => readShare(partition, reading) })
    return segments
  }
}

export type SegmentRewriter = ReturnType<typeof createSegmentRewriter>

/**
 * Returns the segments with the records from offset `from` on and up to `toTime`, at their old offsets. `inOrder` is
 * false if a kept record comes after a removed one.
 */
export const cutPartitionAtTime = async (
  rewrite: SegmentRewriter,
  { segments, partition }: StoredPartition,
  { from, toTime }: { readonly from: bigint; readonly toTime: Instant },
  signal: AbortSignal,
): Promise<{ readonly kept: readonly CombinedSegment[]; readonly inOrder: boolean }> => {
  const kept: CombinedSegment[] = []
  let firstRemoved: bigint | null = null

  const router: SegmentRouter = (all) => {
    const records = all.filter(({ offset }) => offset >= from)
    firstRemoved ??= records.find(({ timestamp }) => timestamp > toTime)?.offset ?? null
    return new Map([[partition, records.filter(({ timestamp }) => timestamp <= toTime)]])
  }

  for (const stored of segments) {
    const { baseOffset, lastOffset, maxTimestamp } = stored.segment
    if (BigInt(lastOffset) < from) continue
    if (BigInt(baseOffset) >= from && maxTimestamp <= toTime) kept.push(toUnchangedSegment(stored))
    else kept.push(...(await rewrite(stored, router, signal)).values())
  }

  const last = BigInt(kept.at(-1)?.segment.lastOffset ?? -1)
  return { kept, inOrder: firstRemoved === null || last < firstRemoved }
}

/** Returns the segments with the records from offset `start` up to, not including, `end`, at their old offsets. */
export const cutSegmentsToRange = async (
  rewrite: SegmentRewriter,
  segments: readonly StoredSegment[],
  { start, end }: OffsetExtent,
  signal: AbortSignal,
): Promise<readonly CombinedSegment[]> => {
  const kept: CombinedSegment[] = []
  for (const stored of segments) {
    const [first, last] = [BigInt(stored.segment.baseOffset), BigInt(stored.segment.lastOffset)]
    if (last < start || first >= end) continue
    const router: SegmentRouter = (records) =>
      new Map([[stored.partition.partition, records.filter(({ offset }) => offset >= start && offset < end)]])
    if (first >= start && last < end) kept.push(toUnchangedSegment(stored))
    // The rewriter caches one result for each object, and another range may cut the same segment.
    else kept.push(...(await rewrite({ ...stored }, router, signal)).values())
  }
  return kept
}

interface AppendRequest {
  readonly source: StoredPartition
  /** The partition of a record in the recovered topic, or null if the record is left out. */
  readonly choosePartition: (record: DecodedRecord) => number | null
  /** The next offset of each partition. `appendPartition` advances them. */
  readonly ends: bigint[]
  /** Called once for each record, in the order of the new offsets. */
  readonly onRecord?: (sourceOffset: bigint, offset: bigint) => void
}

/** Moves the records of one stored partition to the ends of the recovered topic. */
export const appendPartition = async (
  rewrite: SegmentRewriter,
  { source, choosePartition, ends, onRecord }: AppendRequest,
  signal: AbortSignal,
): Promise<readonly (readonly [partition: number, segment: CombinedSegment])[]> => {
  const appended: (readonly [number, CombinedSegment])[] = []
  for (const stored of source.segments) {
    const starts = new Map<number, bigint>()
    const router: SegmentRouter = (records) => {
      const routed = new Map<number, readonly DecodedRecord[]>()
      for (const [partition, share] of Map.groupBy(records, choosePartition)) {
        if (partition === null) continue
        const start = starts.get(partition) ?? ends[partition] ?? 0n
        // The router runs again whenever the segment is rebuilt. Only its first run takes offsets and reports records.
        if (!starts.has(partition)) {
          starts.set(partition, start)
          ends[partition] = start + BigInt(share.length)
          for (const [at, { offset }] of share.entries()) onRecord?.(offset, start + BigInt(at))
        }
        routed.set(
          partition,
          share.map((record, at) => ({ ...record, offset: start + BigInt(at) })),
        )
      }
      return routed
    }
    appended.push(...(await rewrite(stored, router, signal)))
  }
  return appended
}
