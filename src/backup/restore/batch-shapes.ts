// Finds the shape of each topic's batches, which decides how long its bytes take to load. The manifests have the numbers
// of batches and records. They lack the codec, so kdr reads one segment of each large topic.

import { sumBy } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import { BATCH_FIELD_OFFSET, walkBatches } from '../../model/batches/batch.ts'
import {
  CODEC_GZIP,
  CODEC_LZ4,
  CODEC_SNAPPY,
  CODEC_ZSTD,
  decompressRecords,
  MAX_EXPANDED_BYTES,
} from '../../model/batches/compression.ts'
import { chooseCodec } from '../../model/batches/merger.ts'
import { isCostlyToRepack, TINY_BATCH_BYTES } from '../../model/batches/repack.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { KIB, MIB } from '../../units.ts'
import type { BackupMetadata } from '../format/manifest.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { readStoredSegment, type StoredPartition, type StoredSegment } from '../read/stored-partitions.ts'
import { computeAverageBatchBytes } from './batch-feed.ts'
import { isRepackedInOneThread } from './repack-threads.ts'
import { createBacklogFinder, estimateBacklogBatches } from './share-backlog.ts'

interface CodecSample {
  /** The codec of most compressed records, or 0 if hardly any is compressed. */
  readonly codec: number
  /** The size of the uncompressed records, divided by that of their batches. */
  readonly expansion: number
  readonly isRepacked: boolean
}

export interface BatchShape extends CodecSample {
  readonly bytes: number
  readonly batches: number
  readonly records: number
  /** The batches that a share group has not finished. They are sent one by one. */
  readonly backlogBatches: number
  /** Whether the sample that should show the codec could not be read. */
  readonly isGuessed: boolean
}

const MIN_SAMPLED_TOPIC_BYTES = 8 * MIB
const MAX_SAMPLED_TOPICS = 30
const SAMPLE_CONCURRENCY = 4
const SAMPLE_BYTES = 32 * KIB

/** Examines the first batches of a segment. */
const sampleBatches = (segment: Buffer, averageBatchBytes: number): CodecSample => {
  const plainBytes = new Float64Array(CODEC_ZSTD + 1)
  let storedBytes = 0
  for (const { codec, bytes } of walkBatches(segment)) {
    const { length } = decompressRecords(codec, bytes.subarray(BATCH_FIELD_OFFSET.records))
    // Larger batches that lz4 could not shrink are merged as uncompressed ones.
    const isStored = codec === CODEC_LZ4 && length < bytes.length && averageBatchBytes >= TINY_BATCH_BYTES
    const used = isStored ? 0 : codec
    plainBytes[used] = (plainBytes[used] ?? 0) + length
    storedBytes += bytes.length
    if (storedBytes >= SAMPLE_BYTES || Math.max(...plainBytes) >= MAX_EXPANDED_BYTES) break
  }
  const expansion = sumBy(plainBytes, (bytes) => bytes) / Math.max(1, storedBytes)
  return {
    codec: chooseCodec(plainBytes),
    expansion,
    isRepacked: isCostlyToRepack(segment, { averageBatchBytes, skip: 0, toTime: null }),
  }
}

/** Chooses the segment in the middle of the largest partition's bytes. */
const chooseSegment = (partitions: readonly StoredPartition[]): StoredSegment | undefined => {
  const largest = partitions.reduce((one, other) => (other.bytes > one.bytes ? other : one))
  // Of an estimated partition, only some segments are known.
  let left = sumBy(largest.segments, ({ segment }) => segment.bytes) / 2
  return largest.segments.find(({ segment }) => {
    left -= segment.bytes
    return left <= 0
  })
}

/** A run makes its plan several times. The samples of each archive are kept by their topic and segment. */
const knownSamples = new WeakMap<StoredSegment['archive'], Map<string, CodecSample>>()

/** Returns null for a segment that cannot be read. The restore reports that when it checks or loads the records. */
const readSample = async (stored: StoredSegment | undefined, signal: AbortSignal): Promise<CodecSample | null> => {
  if (stored === undefined) return null
  const known = knownSamples.get(stored.archive) ?? new Map<string, CodecSample>()
  const key = `${stored.partition.topic} ${stored.segment.path}`
  const sample =
    known.get(key) ??
    (await withBorrowedBuffer(readStoredSegment(stored, signal), (bytes) =>
      sampleBatches(bytes, computeAverageBatchBytes([stored])),
    ).catch(onKdrError(signal, () => null)))
  if (sample !== null) knownSamples.set(stored.archive, known.set(key, sample))
  return sample
}

/**
 * Returns the shape of each topic that has records. A small topic gets the codec of the largest. A topic whose sample
 * cannot be read counts as gzip, the slowest codec, so that a failed read does not shorten the forecast.
 */
export const readBatchShapes = async (
  stored: readonly StoredPartition[],
  signal: AbortSignal,
  metadata?: Pick<BackupMetadata, 'shareGroups'>,
): Promise<ReadonlyMap<string, BatchShape>> => {
  const findBacklog = createBacklogFinder(metadata)
  const topics = Array.from(
    Map.groupBy(stored, ({ topic }) => topic),
    ([topic, partitions]) => ({ topic, partitions, bytes: sumBy(partitions, ({ bytes }) => bytes) }),
  )
    .filter(({ bytes }) => bytes > 0)
    .sort((one, other) => other.bytes - one.bytes)
  const large = topics.slice(0, MAX_SAMPLED_TOPICS).filter(({ bytes }) => bytes >= MIN_SAMPLED_TOPIC_BYTES)
  const samples = await mapConcurrently(large, SAMPLE_CONCURRENCY, ({ partitions }) =>
    readSample(chooseSegment(partitions), signal),
  )
  const unread = { codec: CODEC_GZIP, expansion: Math.max(1, ...samples.map((sample) => sample?.expansion ?? 1)) }
  const codecs = samples.map((sample) => sample ?? unread)
  const usual = codecs[0] ?? { codec: 0, expansion: 1 }

  return new Map(
    topics.map(({ topic, partitions, bytes }, at) => {
      const batches = sumBy(partitions, (each) => each.batches)
      const { codec, expansion } = codecs[at] ?? usual
      const isRepacked = samples[at]?.isRepacked === true || bytes < batches * TINY_BATCH_BYTES
      const records = sumBy(partitions, (each) => each.records)
      const isGuessed = (codecs[at] ?? usual) === unread
      const backlogBatches = sumBy(partitions, (each) => estimateBacklogBatches(each, findBacklog(each)))
      return [topic, { bytes, batches, records, backlogBatches, codec, expansion, isRepacked, isGuessed }]
    }),
  )
}

/**
 * The time of each part of a load, in units of the time that one byte of large, uncompressed records takes. The figures
 * are fitted to `npm run bench -- shapes`, and are meant to be a little too high. `batch` and `repack` apply to
 * repacked batches, if two threads share them. `repack` and the broker's `check` are for each uncompressed byte.
 *
 * Journals and stores keep the weights of earlier releases. So a change here also changes the forecasts that are made
 * from those loads.
 */
const RECORD_COST = 80
const UNCOMPRESSED_COSTS = { batch: 50, repack: 0, check: 0 }
const CODEC_COSTS: Readonly<Record<number, typeof UNCOMPRESSED_COSTS>> = {
  [CODEC_GZIP]: { batch: 400, repack: 2.8, check: 0.5 },
  [CODEC_SNAPPY]: { batch: 50, repack: 0.35, check: 0.15 },
  [CODEC_LZ4]: { batch: 60, repack: 0.45, check: 0.2 },
  [CODEC_ZSTD]: { batch: 320, repack: 1.1, check: 0.25 },
}

/** An estimate for a batch that needs a request of its own, in the same units: about 0.2 ms. */
const BACKLOG_BATCH_COST = 25_000

/**
 * Returns the weight of a shape: how many times as long its bytes take to load as large, uncompressed records.
 * `loadBytes` is the size of the whole load, which decides how many threads repack it.
 */
export const computeLoadWeight = (shape: BatchShape, loadBytes: number): number => {
  const { bytes, batches, records, backlogBatches, codec, expansion, isRepacked } = shape
  const costs = CODEC_COSTS[codec] ?? UNCOMPRESSED_COSTS
  const inTwoThreads = isRepacked ? (batches * costs.batch) / bytes + expansion * costs.repack : 0
  const repacking = isRepackedInOneThread(loadBytes) ? 2 * inTwoThreads : inTwoThreads
  return 1 + (records * RECORD_COST + backlogBatches * BACKLOG_BATCH_COST) / bytes + expansion * costs.check + repacking
}
