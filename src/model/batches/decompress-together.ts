// Decompresses many small batches in one call of the codec's library. For a batch of a few records, the call costs far
// more than the decompression. So kdr joins their data into one valid input, with a separator after each batch.
//
// This is for batches that a broker has accepted, and whose checksums kdr has compared since. It does not notice a wrong
// checksum inside an LZ4 frame, or a snappy block that copies bytes from before its start.
import { gzipSync } from 'node:zlib'
import { MIB } from '../../units.ts'
import { freeBuffer } from '../memory.ts'
import {
  CODEC_GZIP,
  CODEC_LZ4,
  CODEC_SNAPPY,
  CODEC_ZSTD,
  computeLz4HeaderBytes,
  decompressRecords,
  isXerialFrame,
  LZ4_FLAG,
  LZ4_MAGIC,
  LZ4_UNCOMPRESSED_BIT,
  XERIAL_HEADER_BYTES,
} from './compression.ts'

/** Follows the records of each batch. No record begins like this, because its length would be -1. */
export const BATCH_SEPARATOR = Buffer.from([0x01, 0xc7, 0x5e, 0x9a])
const SEPARATOR_VALUE = BATCH_SEPARATOR.readInt32LE()

export const isSeparatorAt = (content: Buffer, at: number): boolean =>
  at >= 0 && at + BATCH_SEPARATOR.length <= content.length && content.readInt32LE(at) === SEPARATOR_VALUE

const MAX_CONTENT_BYTES = 64 * MIB

/** The positions of one batch's compressed records. `to` is the position after them. */
export interface DataRange {
  readonly from: number
  readonly to: number
}

/** The most bytes that joining adds to one batch, and to all of them together. */
const JOIN_OVERHEAD_BYTES = 32

let joinMemory = Buffer.alloc(0)

/** Collects the joined input, in memory that the next one uses again. */
class JoinedInput {
  readonly #source: Buffer
  #length = 0

  constructor(source: Buffer, batches: number) {
    this.#source = source
    const needed = source.length + (batches + 1) * JOIN_OVERHEAD_BYTES
    if (joinMemory.length < needed) joinMemory = Buffer.allocUnsafeSlow(needed)
  }

  /** Appends a few bytes. A loop does that faster than a native call. */
  add(bytes: Buffer): void {
    for (let at = 0; at < bytes.length; at += 1) joinMemory[this.#length + at] = bytes[at] as number
    this.#length += bytes.length
  }

  /** Appends a part of the source. */
  copy(from: number, to: number): void {
    this.#length += this.#source.copy(joinMemory, this.#length, from, to)
  }

  finish(): Buffer {
    return joinMemory.subarray(0, this.#length)
  }
}

/** Returns the joined input, or null if the data of some batch cannot be joined. */
type Join = (source: Buffer, ranges: readonly DataRange[], input: JoinedInput) => Buffer | null

/** gzip and zstd allow one frame to follow another. */
const joinFrames =
  (separatorFrame: Buffer): Join =>
  (_, ranges, input) => {
    for (const { from, to } of ranges) {
      input.copy(from, to)
      input.add(separatorFrame)
    }
    return input.finish()
  }

/** Puts the separator after a header that announces four uncompressed bytes. */
const wrapSeparator = (header: string): Buffer => Buffer.concat([Buffer.from(header, 'hex'), BATCH_SEPARATOR])

const ZSTD_SEPARATOR = wrapSeparator('28b52ffd2004210000')
const LZ4_SEPARATOR = wrapSeparator('04000080')
const SNAPPY_SEPARATOR = wrapSeparator('0c')

/** The header of a frame with independent blocks of up to 64 KiB, and without checksums. */
const LZ4_HEADER = Buffer.from('04224d18604082', 'hex')
const LZ4_END_MARK = Buffer.alloc(4)

/** Moves the blocks of all LZ4 frames into one frame. */
const joinLz4Blocks: Join = (source, ranges, input) => {
  input.add(LZ4_HEADER)
  for (const { from, to } of ranges) {
    if (to - from < LZ4_HEADER.length || source.readUInt32LE(from) !== LZ4_MAGIC) return null
    const flags = source[from + 4] as number
    if ((flags & (LZ4_FLAG.dictionary | LZ4_FLAG.blockSums)) !== 0) return null
    const start = from + computeLz4HeaderBytes(flags)
    const end = to - LZ4_END_MARK.length - ((flags & LZ4_FLAG.contentSum) === 0 ? 0 : 4)
    let [at, blocks] = [start, 0]
    for (; at < end; blocks += 1) at += 4 + (source.readInt32LE(at) & ~LZ4_UNCOMPRESSED_BIT)
    if (at !== end || (blocks > 1 && (flags & LZ4_FLAG.independentBlocks) === 0)) return null
    input.copy(start, end)
    input.add(LZ4_SEPARATOR)
  }
  input.add(LZ4_END_MARK)
  return input.finish()
}

/** Room for the varint with which a snappy block begins: the length of its content. */
const SNAPPY_LENGTH = Buffer.alloc(5)

/** Appends a snappy block without its length. Returns that length, or NaN if it is invalid. */
const appendSnappyBlock = (source: Buffer, from: number, to: number, input: JoinedInput): number => {
  let length = 0
  for (let at = from; at < to && at < from + 4; at += 1) {
    const byte = source[at] as number
    length |= (byte & 0x7f) << (7 * (at - from))
    if (byte >= 0x80) continue
    input.copy(at + 1, to)
    return length
  }
  return Number.NaN
}

/** Appends the one block of a batch, or all blocks of a Java client's frame. Returns the length of their content. */
const appendSnappyData = (source: Buffer, { from, to }: DataRange, input: JoinedInput): number => {
  if (!isXerialFrame(source, from, to)) return appendSnappyBlock(source, from, to, input)
  let length = 0
  for (let at = from + XERIAL_HEADER_BYTES; at < to;) {
    const end = at + 4 + source.readUInt32BE(at)
    if (end > to) return Number.NaN
    length += appendSnappyBlock(source, at + 4, end, input)
    at = end
  }
  return length
}

/** Makes one snappy block. The copies in a block count backwards from their own position, so they stay valid. */
const joinSnappyBlocks: Join = (source, ranges, input) => {
  input.add(SNAPPY_LENGTH)
  let length = 0
  for (const range of ranges) {
    length += appendSnappyData(source, range, input) + BATCH_SEPARATOR.length
    input.add(SNAPPY_SEPARATOR)
  }
  if (!(length <= MAX_CONTENT_BYTES)) return null
  const varint: number[] = []
  for (; length >= 0x80; length >>>= 7) varint.push((length & 0x7f) | 0x80)
  varint.push(length)
  const block = input.finish().subarray(SNAPPY_LENGTH.length - varint.length)
  block.set(varint)
  return block
}

const JOINS: Readonly<Record<number, Join>> = {
  [CODEC_GZIP]: (...args) => joinFrames(gzipSync(BATCH_SEPARATOR, { level: 0 }))(...args),
  [CODEC_SNAPPY]: joinSnappyBlocks,
  [CODEC_LZ4]: joinLz4Blocks,
  [CODEC_ZSTD]: joinFrames(ZSTD_SEPARATOR),
}

/** Returns null if the library does not take the joined input. */
export const decompressInOneCall = (codec: number, source: Buffer, ranges: readonly DataRange[]): Buffer | null => {
  try {
    const joined = JOINS[codec]?.(source, ranges, new JoinedInput(source, ranges.length))
    const content = joined && decompressRecords(codec, joined, MAX_CONTENT_BYTES)
    return content && isSeparatorAt(content, content.length - BATCH_SEPARATOR.length) ? content : null
  } catch {
    return null
  }
}

/**
 * Returns the records of these batches, with a separator after each batch, or null if they are too large together.
 * Throws `codec-unknown` or `corrupt-batch`.
 */
export const decompressTogether = (codec: number, source: Buffer, ranges: readonly DataRange[]): Buffer | null => {
  const joined = ranges.length > 1 ? decompressInOneCall(codec, source, ranges) : null
  if (joined !== null) return joined

  const parts: Buffer[] = []
  let bytes = 0
  for (const { from, to } of ranges) {
    const part = decompressRecords(codec, source.subarray(from, to))
    bytes += part.length
    if (bytes > MAX_CONTENT_BYTES) return null
    parts.push(part, BATCH_SEPARATOR)
  }
  const content = Buffer.concat(parts)
  for (const part of parts) freeBuffer(part)
  return content
}
