// Compresses and decompresses the records of a batch, with Kafka's four codecs. Only gzip is always part of Node; the
// others are loaded on first use. A few bytes may claim to contain gigabytes, so the output is limited. If the format
// has a length, kdr checks it before it allocates any memory.
import { gunzipSync, gzipSync } from 'node:zlib'
import { errorMessage, KdrError } from '../../errors.ts'
import { KIB, MIB } from '../../units.ts'
import { loadNativeLibrary } from './native-libraries.ts'
import { computeZstdMaxSize, loadZstd } from './zstd.ts'

/** In snappy, 3 bytes can copy 64 bytes: blocks never expand more than this. */
const MAX_SNAPPY_RATIO = 22

/** The length at the beginning of a raw snappy block. Throws RangeError if the block cannot contain that much. */
const readSnappyLength = (data: Buffer, from: number, to: number): number => {
  let length = 0
  for (let at = 0; at < 5; at += 1) {
    if (from + at >= to) throw new RangeError('a block is incomplete')
    const byte = data[from + at] as number
    length += (byte & 0x7f) * (1 << (7 * at))
    if (byte >= 0x80) continue
    if (length > (to - from) * MAX_SNAPPY_RATIO)
      throw new RangeError(`a block of ${to - from} bytes claims to contain ${length}`)
    return length
  }
  throw new RangeError('a block has no valid length')
}

export const LZ4_MAGIC = 0x184d2204
/** Every byte in the length of a match stands for 255 bytes. */
const MAX_LZ4_RATIO = 255
/** Flags of a frame (LZ4 Frame Format 1.6): fields in its header and after each block. */
export const LZ4_FLAG = {
  contentSize: 0x08,
  contentSum: 0x04,
  dictionary: 0x01,
  blockSums: 0x10,
  independentBlocks: 0x20,
} as const
/** A block with this bit in its length is not compressed. */
export const LZ4_UNCOMPRESSED_BIT = 0x80000000

export const computeLz4HeaderBytes = (flags: number): number =>
  7 + ((flags & LZ4_FLAG.contentSize) === 0 ? 0 : 8) + ((flags & LZ4_FLAG.dictionary) === 0 ? 0 : 4)

/**
 * The largest possible content of an LZ4 frame, from the lengths of its blocks and the frame's limit for each. Throws
 * RangeError.
 */
const computeLz4MaxSize = (data: Buffer, from = 0, to = data.length): number => {
  if (to - from < 7 || data.readUInt32LE(from) !== LZ4_MAGIC) throw new RangeError('this is not an LZ4 frame')
  const flags = data.readUInt8(from + 4)
  // The frame's block descriptor encodes the largest size of a block: 4 stands for 64 KiB, and 7 for 4 MiB.
  const maxBlockBytes = 1 << (8 + 2 * ((data.readUInt8(from + 5) >> 4) & 7))
  const blockSumBytes = (flags & LZ4_FLAG.blockSums) === 0 ? 0 : 4
  let maxSize = 0
  for (let at = from + computeLz4HeaderBytes(flags); at + 4 <= to;) {
    const size = data.readUInt32LE(at)
    if (size === 0) break
    const length = size & ~LZ4_UNCOMPRESSED_BIT
    maxSize += size >= LZ4_UNCOMPRESSED_BIT ? length : Math.min(maxBlockBytes, length * MAX_LZ4_RATIO)
    at += 4 + length + blockSumBytes
  }
  return maxSize
}

/** The content of an LZ4 frame whose only block is not compressed, as a view of the frame; null for any other frame. */
export const viewUncompressedLz4 = (frame: Buffer): Buffer | null => {
  if (frame.length < 7 || frame.readUInt32LE(0) !== LZ4_MAGIC) return null
  const flags = frame.readUInt8(4)
  if ((flags & (LZ4_FLAG.blockSums | LZ4_FLAG.contentSum | LZ4_FLAG.contentSize)) !== 0) return null
  const from = computeLz4HeaderBytes(flags) + 4
  const size = from <= frame.length ? frame.readUInt32LE(from - 4) : 0
  const to = from + (size % LZ4_UNCOMPRESSED_BIT)
  return size >= LZ4_UNCOMPRESSED_BIT && to + 4 === frame.length && frame.readUInt32LE(to) === 0
    ? frame.subarray(from, to)
    : null
}

/**
 * The largest uncompressed size of one batch that kdr accepts. Real batches are far smaller: producers apply batch.size
 * and max.request.size (16 KiB and 1 MiB by default) before compression, and exceed them by one record at most.
 */
export const MAX_UNCOMPRESSED_BYTES = 256 * MIB

type BufferTransform = (data: Buffer) => Buffer

interface BatchCodec {
  /** Throws if the content may be larger than `limit`. */
  readonly decompress: (data: Buffer, limit: number) => Buffer
  readonly compress: BufferTransform
}

export const CODEC_GZIP = 1
export const CODEC_SNAPPY = 2
export const CODEC_LZ4 = 3
export const CODEC_ZSTD = 4

/** The first bytes of the frame format of snappy-java, which is named Xerial after that library's project. */
const XERIAL_MAGIC = Buffer.from([0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0x00])
const XERIAL_START = XERIAL_MAGIC.readInt32LE()
export const XERIAL_HEADER_BYTES = 16
/** The block size of snappy-java. */
const XERIAL_BLOCK_BYTES = 32 * KIB

/**
 * Java clients write frames of snappy-java: a header with two version numbers, then blocks with their lengths. Other
 * clients write one raw block.
 */
export const isXerialFrame = (data: Buffer, from: number, to: number): boolean =>
  to - from >= XERIAL_HEADER_BYTES && data.readInt32LE(from) === XERIAL_START

const findXerialBlockEnd = (data: Buffer, at: number, to: number): number => {
  const length = data.readInt32BE(at)
  if (length <= 0 || at + 4 + length > to)
    throw new RangeError(`a block claims ${length} bytes, but only ${to - at - 4} are left`)
  return at + 4 + length
}

const computeSnappySize = (data: Buffer, from: number, to: number): number => {
  if (!isXerialFrame(data, from, to)) return readSnappyLength(data, from, to)
  let size = 0
  for (let at = from + XERIAL_HEADER_BYTES; at < to;) {
    const end = findXerialBlockEnd(data, at, to)
    size += readSnappyLength(data, at + 4, end)
    at = end
  }
  return size
}

const splitSnappyBlocks = (data: Buffer): readonly Buffer[] => {
  if (!isXerialFrame(data, 0, data.length)) return [data]
  const blocks: Buffer[] = []
  for (let at = XERIAL_HEADER_BYTES; at < data.length;) {
    const end = findXerialBlockEnd(data, at, data.length)
    blocks.push(data.subarray(at + 4, end))
    at = end
  }
  return blocks
}

const checkClaimedSize = (claimed: number, limit: number): void => {
  if (claimed > limit) throw new RangeError(`the content is larger than ${limit} bytes`)
}

const encodeInt32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4)
  bytes.writeInt32BE(value)
  return bytes
}

/** Compresses data block by block, and puts the blocks into a frame of snappy-java. */
const wrapXerial = (data: Buffer, compressBlock: BufferTransform): Buffer => {
  const parts = [XERIAL_MAGIC, encodeInt32(1), encodeInt32(1)]
  for (let at = 0; at < data.length; at += XERIAL_BLOCK_BYTES) {
    const packed = compressBlock(data.subarray(at, at + XERIAL_BLOCK_BYTES))
    parts.push(encodeInt32(packed.length), packed)
  }
  return Buffer.concat(parts)
}

const loadSnappy = (): BatchCodec => {
  const snappy = loadNativeLibrary('snappy') as {
    uncompressSync: BufferTransform
    compressSync: BufferTransform
  }
  return {
    decompress: (data, limit) => {
      checkClaimedSize(computeSnappySize(data, 0, data.length), limit)
      const blocks = splitSnappyBlocks(data)
      return blocks.length === 1
        ? snappy.uncompressSync(blocks[0] as Buffer)
        : Buffer.concat(blocks.map((block) => snappy.uncompressSync(block)))
    },
    compress: (data) => wrapXerial(data, (block) => snappy.compressSync(block)),
  }
}

const loadLz4 = (): BatchCodec => {
  const lz4 = loadNativeLibrary('lz4-napi') as {
    decompressFrameSync: BufferTransform
    compressFrameSync: BufferTransform
  }
  const decompress = (data: Buffer, limit: number): Buffer => {
    checkClaimedSize(computeLz4MaxSize(data), limit)
    return lz4.decompressFrameSync(data)
  }
  return { decompress, compress: (data) => lz4.compressFrameSync(data) }
}

/** zlib writes its output in chunks, and leaves them as garbage if it has to join them. So one should be enough. */
const toZlibOptions = ({ length }: Buffer, maxOutputLength: number) => ({
  maxOutputLength,
  chunkSize: Math.min(4 * MIB, Math.max(KIB, 4 * length)),
})

const loadZstdCodec = (): BatchCodec => {
  const { decoder, encoder } = loadZstd()
  const decompress = (data: Buffer, limit: number): Buffer => {
    checkClaimedSize(computeZstdMaxSize(data), limit)
    return decoder.decodeSync(data)
  }
  return { decompress, compress: (data) => encoder.encodeSync(data) }
}

const CODEC_LOADERS: Readonly<Record<number, { readonly name: string; readonly load: () => BatchCodec }>> = {
  [CODEC_GZIP]: {
    name: 'gzip',
    load: () => ({
      decompress: (data, limit) => gunzipSync(data, toZlibOptions(data, limit)),
      compress: (data) => gzipSync(data),
    }),
  },
  [CODEC_SNAPPY]: { name: 'snappy', load: loadSnappy },
  [CODEC_LZ4]: { name: 'lz4', load: loadLz4 },
  [CODEC_ZSTD]: { name: 'zstd', load: loadZstdCodec },
}

const loadedCodecs = new Map<number, BatchCodec>()

const getCodec = (number: number): BatchCodec & { readonly name: string } => {
  const entry = CODEC_LOADERS[number]
  if (entry === undefined)
    throw new KdrError(`a record batch is compressed with codec ${number}, which kdr does not support`, {
      code: 'codec-unknown',
    })
  const codec = loadedCodecs.get(number) ?? entry.load()
  loadedCodecs.set(number, codec)
  return { ...codec, name: entry.name }
}

/**
 * Decompresses the records of a batch. `codec` is the lowest three bits of the batch's attributes, and 0 means none.
 * Throws `codec-unknown` or `corrupt-batch`.
 */
export const decompressRecords = (codec: number, data: Buffer, limit = MAX_UNCOMPRESSED_BYTES): Buffer => {
  if (codec === 0) return data
  const { decompress, name } = getCodec(codec)
  try {
    return decompress(data, limit)
  } catch (error) {
    throw new KdrError(`a record batch compressed with ${name} could not be read: ${errorMessage(error)}`, {
      code: 'corrupt-batch',
      cause: error,
    })
  }
}

/**
 * How much kdr decompresses in one go. Node frees the results of native libraries only in a turn of its event loop, and
 * a few megabytes of batches may expand to gigabytes.
 */
export const MAX_EXPANDED_BYTES = 8 * MIB

/**
 * Tells from the headers how large the compressed records between two positions can become. For small batches of lz4
 * and zstd, that is far above their real size. Damaged data counts as the largest, and fails when it is decompressed.
 */
export const estimateExpandedBytes = (codec: number, data: Buffer, from: number, to: number): number => {
  try {
    if (codec === CODEC_LZ4) return computeLz4MaxSize(data, from, to)
    if (codec === CODEC_ZSTD) return computeZstdMaxSize(data, from, to)
    if (codec === CODEC_SNAPPY) return computeSnappySize(data, from, to)
    // gzip ends with the size of its content. Uncompressed records need no further memory.
    return codec === CODEC_GZIP ? data.readUInt32LE(to - 4) : 0
  } catch {
    return MAX_UNCOMPRESSED_BYTES
  }
}

/** Loads the library of a codec now, instead of on first use. Throws `codec-unknown` or MissingLibraryError. */
export const loadCodec = (codec: number): void => {
  if (codec !== 0) getCodec(codec)
}

/** Compresses the records of a batch. Throws `codec-unknown`. */
export const compressRecords = (codec: number, data: Buffer): Buffer =>
  codec === 0 ? data : getCodec(codec).compress(data)
