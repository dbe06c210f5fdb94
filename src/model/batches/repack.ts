// Turns stored batches into those that a restore sends. Most large batches go unchanged. To repack a batch is to merge
// its records into a new one. kdr does that with batches that a broker would not accept (missing offsets,
// LogAppendTime), with those of which it needs only a part, and with small ones, which would need too many requests.
import { type Instant, KIB } from '../../units.ts'
import { freeBuffer } from '../memory.ts'
import {
  BATCH_ATTRIBUTE,
  BATCH_FIELD_OFFSET,
  type BatchView,
  corruptBatchError,
  findBatchEnd,
  readInt32,
  readTimestamp,
  walkBatches,
} from './batch.ts'
import { CODEC_LZ4, estimateExpandedBytes, MAX_EXPANDED_BYTES, viewUncompressedLz4 } from './compression.ts'
import { BATCH_SEPARATOR, type DataRange, decompressTogether, isSeparatorAt } from './decompress-together.ts'
import { BatchMerger, MAX_COPIED_RECORD_BYTES, MAX_COPIED_TIMESTAMP, type MergedBatch } from './merger.ts'
import { RecordCursor } from './record-cursor.ts'
import { decodeRecordsUpTo } from './time-limit.ts'

/** Batches with a smaller average size are merged, even if kdr must decompress them. */
export const TINY_BATCH_BYTES = 4 * KIB
/**
 * Batches with a smaller average size than this are merged if that needs no decompression: they are uncompressed, or
 * their codec has stored them as they are.
 */
const SMALL_BATCH_BYTES = 64 * KIB
/** Neighbouring batches are decompressed in groups of up to this size, which expand to `MAX_EXPANDED_BYTES` at most. */
const GROUP_BYTES = 256 * KIB
/** Repacking stops once it has decompressed this much, so that one full group is enough. */
const STOP_EXPANDED_BYTES = MAX_EXPANDED_BYTES / 2
/** Repacking also stops after about this many batches, because a tiny one takes more memory than its bytes. */
const MAX_RESULT_BATCHES = 500

export interface RepackOptions {
  /** The average size of the batches in their segment. It is infinite for a batch that has none to be merged with. */
  readonly averageBatchBytes: number
  /** The number of records to skip, because the cluster already has them. */
  readonly skip: number
  /** The time up to which records are kept, or null for all. */
  readonly toTime: Instant | null
  /** A batch that reaches this offset is not merged with another, even if it must be written again. */
  readonly unmergedFrom?: bigint | undefined
}

export interface Repacked {
  /** The batches to send, in order. An unchanged one is given by its position in the input. */
  readonly batches: readonly (MergedBatch | (DataRange & { readonly count: number }))[]
  /** The number of records that are still to be skipped. */
  readonly skip: number
  /** The position in the input at which the next call must continue. */
  readonly end: number
  readonly expandedBytes: number
}

/** The header of a batch to repack. `from` and `to` are the positions of its records within its group. */
interface GroupedBatch extends DataRange {
  /** The codec with which kdr must decompress the records, or 0. */
  readonly codec: number
  /** The position of the batch in the input, and the one after it. */
  readonly at: number
  readonly end: number
}

const FIELD = BATCH_FIELD_OFFSET

const readAttributes = (bytes: Buffer, at: number): number => bytes[at + FIELD.attributes + 1] as number

const isDenseBatch = (bytes: Buffer, at: number): boolean =>
  readInt32(bytes, at + FIELD.count) === readInt32(bytes, at + FIELD.lastOffsetDelta) + 1

const hasLateRecords = (bytes: Buffer, at: number, toTime: Instant | null): boolean =>
  toTime !== null && readTimestamp(bytes, at + FIELD.maxTimestamp) > toTime

/** Returns the records of a batch if lz4 has stored them as they are, and otherwise null. */
const viewStoredLz4 = (bytes: Buffer, at: number, end: number): Buffer | null =>
  (readAttributes(bytes, at) & BATCH_ATTRIBUTE.codec) === CODEC_LZ4
    ? viewUncompressedLz4(bytes.subarray(at + FIELD.records, end))
    : null

const isCompressed = (bytes: Buffer, at: number, end: number): boolean =>
  (readAttributes(bytes, at) & BATCH_ATTRIBUTE.codec) !== 0 && viewStoredLz4(bytes, at, end) === null

const staysUnmerged = (bytes: Buffer, at: number, { unmergedFrom }: RepackOptions): boolean =>
  unmergedFrom !== undefined &&
  bytes.readBigInt64BE(at) + BigInt(readInt32(bytes, at + FIELD.lastOffsetDelta)) >= unmergedFrom

/** Returns the most memory that the decompression of the batch between these positions takes. */
export const estimateBatchExpansion = (bytes: Buffer, at: number, end: number): number =>
  estimateExpandedBytes(readAttributes(bytes, at) & BATCH_ATTRIBUTE.codec, bytes, at + FIELD.records, end)

const goesUnchanged = (bytes: Buffer, at: number, end: number, options: RepackOptions): boolean => {
  const attributes = readAttributes(bytes, at)
  const isWorthMerging =
    Math.max(end - at, options.averageBatchBytes) < SMALL_BATCH_BYTES &&
    (options.averageBatchBytes < TINY_BATCH_BYTES || !isCompressed(bytes, at, end)) &&
    !staysUnmerged(bytes, at, options)
  if (isWorthMerging || (attributes & BATCH_ATTRIBUTE.logAppendTime) !== 0) return false
  return isDenseBatch(bytes, at) && !hasLateRecords(bytes, at, options.toTime)
}

/** Tells whether repacking costs more than a copy: the batches are tiny, or some must be compressed again. */
export const isCostlyToRepack = (bytes: Buffer, options: RepackOptions): boolean => {
  if (options.averageBatchBytes < TINY_BATCH_BYTES && !staysUnmerged(bytes, 0, options)) return true
  for (let at = 0, end = findBatchEnd(bytes, 0); end !== null; at = end, end = findBatchEnd(bytes, at))
    if (isCompressed(bytes, at, end) && !goesUnchanged(bytes, at, end, options)) return true
  return false
}

let groupMemory: Buffer | undefined

/** Copies a group out of shared memory, from which Node would copy each record byte by byte. `fill` does not. */
const copyGroup = (group: Buffer): Buffer => {
  if (group.length > GROUP_BYTES || !(group.buffer instanceof SharedArrayBuffer)) return group
  groupMemory ??= Buffer.allocUnsafeSlow(GROUP_BYTES)
  return groupMemory.subarray(0, group.length).fill(group)
}

class Repacker {
  readonly #bytes: Buffer
  readonly #options: RepackOptions
  readonly #batches: Repacked['batches'][number][] = []
  readonly #merger = new BatchMerger((merged) => this.#batches.push(merged))
  /** The neighbouring batches that wait to be repacked. */
  readonly #group: GroupedBatch[] = []
  /** The size to which the group can expand. */
  #groupExpansion = 0
  #expandedBytes = 0
  #skip: number

  constructor(bytes: Buffer, options: RepackOptions) {
    this.#bytes = bytes
    this.#options = options
    this.#skip = options.skip
  }

  run(): Repacked {
    const bytes = this.#bytes
    for (let at = 0, end = findBatchEnd(bytes, 0); end !== null; at = end, end = findBatchEnd(bytes, at)) {
      if (this.#expandedBytes >= STOP_EXPANDED_BYTES || this.#batches.length >= MAX_RESULT_BATCHES)
        return this.#finish(at)
      if (this.#skip > 0) this.#skipRecords(at, end)
      else if (goesUnchanged(bytes, at, end, this.#options)) {
        this.#flush()
        this.#batches.push({ from: at, to: end, count: readInt32(bytes, at + FIELD.count) })
      } else this.#addToGroup(at, end)
    }
    return this.#finish(bytes.length)
  }

  #finish(end: number): Repacked {
    this.#flush()
    return { batches: this.#batches, skip: this.#skip, end, expandedBytes: this.#expandedBytes }
  }

  #flush(): void {
    this.#repackGroup()
    this.#merger.flush()
  }

  #skipRecords(at: number, end: number): void {
    const count = readInt32(this.#bytes, at + FIELD.count)
    if (count <= this.#skip && !hasLateRecords(this.#bytes, at, this.#options.toTime)) this.#skip -= count
    else this.#decodeBatch(at, end)
  }

  /** Decodes the records one by one. That is slow, but works for any batch, and names the damage of a broken one. */
  #decodeBatch(at: number, end: number): void {
    const batch = walkBatches(this.#bytes.subarray(at, end)).next().value as BatchView
    const kept = decodeRecordsUpTo(batch, this.#options.toTime)
    this.#expandedBytes += estimateBatchExpansion(this.#bytes, at, end)
    if (staysUnmerged(this.#bytes, at, this.#options)) this.#merger.flush()
    this.#merger.addDecoded(kept.slice(this.#skip), batch.codec)
    this.#skip = Math.max(0, this.#skip - kept.length)
  }

  #addToGroup(at: number, end: number): void {
    const expansion = estimateBatchExpansion(this.#bytes, at, end)
    if (end - (this.#group[0]?.at ?? at) > GROUP_BYTES || this.#groupExpansion + expansion > MAX_EXPANDED_BYTES)
      this.#repackGroup()
    this.#groupExpansion += expansion
    const start = this.#group[0]?.at ?? at
    // A batch that lz4 has not shrunk counts as uncompressed, unless it may only have been too short to shrink.
    const stored = this.#options.averageBatchBytes < TINY_BATCH_BYTES ? null : viewStoredLz4(this.#bytes, at, end)
    const from = stored === null ? at + FIELD.records : stored.byteOffset - this.#bytes.byteOffset
    const to = stored === null ? end : from + stored.length
    const codec = stored === null ? readAttributes(this.#bytes, at) & BATCH_ATTRIBUTE.codec : 0
    this.#group.push({ from: from - start, to: to - start, codec, at, end })
  }

  #repackGroup(): void {
    if (this.#group.length === 0) return
    const group = this.#group.splice(0)
    this.#groupExpansion = 0
    const source = copyGroup(this.#bytes.subarray(group[0]?.at, group.at(-1)?.end))
    const cursors = new Map<number, RecordCursor | null>([[0, new RecordCursor(source)]])
    const uncopied = group.findIndex((batch) => {
      if (!cursors.has(batch.codec)) cursors.set(batch.codec, openRecords(batch.codec, source, group))
      const cursor = cursors.get(batch.codec)
      return !cursor || !this.#copyBatch(batch, cursor)
    })
    for (const [codec, cursor] of cursors) {
      if (codec === 0 || cursor === null) continue
      this.#expandedBytes += cursor.bytes.length
      freeBuffer(cursor.bytes)
    }

    // After a batch that could not be copied, it is not known where the records of the next one begin.
    if (uncopied >= 0) for (const { at, end } of group.slice(uncopied)) this.#decodeBatch(at, end)
  }

  /** Tells whether the merger can copy all records of a batch, which begin at `start`. */
  #canCopy({ at, to, codec }: GroupedBatch, cursor: RecordCursor, start: number): boolean {
    const count = readInt32(this.#bytes, at + FIELD.count)
    let next = start
    for (let index = 0; index < count; index += 1, next = cursor.end) {
      if (!cursor.check(next) || cursor.end - next > MAX_COPIED_RECORD_BYTES) return false
      if (cursor.offsetDelta !== index && isDenseBatch(this.#bytes, at))
        throw corruptBatchError('the records are not in order', this.#bytes.readBigInt64BE(at))
    }
    return codec === 0 ? next === to : isSeparatorAt(cursor.bytes, next)
  }

  /** Copies the kept records of a batch. Returns false, and copies none, if the batch must be decoded. */
  #copyBatch(batch: GroupedBatch, cursor: RecordCursor): boolean {
    const bytes = this.#bytes
    const { at, codec } = batch
    const hasAppendTime = (readAttributes(bytes, at) & BATCH_ATTRIBUTE.logAppendTime) !== 0
    const base = readTimestamp(bytes, at + (hasAppendTime ? FIELD.maxTimestamp : FIELD.firstTimestamp))
    let next = codec === 0 ? batch.from : cursor.end
    // The other half of the range is left for the deltas.
    if (Math.abs(base) >= MAX_COPIED_TIMESTAMP / 2 || !this.#canCopy(batch, cursor, next)) return false

    if (staysUnmerged(bytes, at, this.#options)) this.#merger.flush()
    const toTime = hasLateRecords(bytes, at, this.#options.toTime) ? this.#options.toTime : null
    for (let left = readInt32(bytes, at + FIELD.count); left > 0; left -= 1, next = cursor.end) {
      cursor.read(next)
      const timestamp = hasAppendTime ? base : base + cursor.timestampDelta
      if (toTime === null || timestamp <= toTime) this.#merger.copyRecord(cursor, timestamp, codec)
    }
    // The next batch of this codec begins here.
    cursor.end = next + BATCH_SEPARATOR.length
    return true
  }
}

/** Decompresses those batches of a group that have this codec. Returns null if they are too large together. */
const openRecords = (codec: number, source: Buffer, group: readonly GroupedBatch[]): RecordCursor | null => {
  const content = decompressTogether(
    codec,
    source,
    group.filter((batch) => batch.codec === codec),
  )
  return content && new RecordCursor(content)
}

/**
 * Returns the batches to send for these stored ones. It stops early once it has taken much memory, so call it again
 * with the rest. Throws `corrupt-batch` or `codec-unknown`.
 */
export const repackBatches = (bytes: Buffer, options: RepackOptions): Repacked => new Repacker(bytes, options).run()
