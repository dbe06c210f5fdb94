// The zstd library, for batches and for segments. kdr does not use Node's own zstd: that of Node 26.0 drops a second
// frame and accepts a truncated one, both without an error.
// The library cannot stop at a size, so call `computeZstdMaxSize` before it decodes.
import { KIB } from '../../units.ts'
import { loadNativeLibrary } from './native-libraries.ts'

type ZstdPackage = typeof import('@toondepauw/node-zstd')

/** The default of zstd, and of Kafka. */
const ZSTD_LEVEL = 3
/** A backup must keep up with the brokers. This level takes about half the time, for nearly the same size. */
const SEGMENT_ZSTD_LEVEL = 1

const openZstd = () => {
  const { Decoder, Encoder } = loadNativeLibrary('@toondepauw/node-zstd') as ZstdPackage
  return { decoder: new Decoder(), encoder: new Encoder(ZSTD_LEVEL), segmentEncoder: new Encoder(SEGMENT_ZSTD_LEVEL) }
}

let library: ReturnType<typeof openZstd> | undefined

/** The decoder and the encoders keep no state, so calls may overlap. */
export const loadZstd = (): ReturnType<typeof openZstd> => {
  library ??= openZstd()
  return library
}

// The layout of a frame is in RFC 8878, 3.1.
const FRAME_MAGIC = 0xfd2fb528
/** The lowest four bits may have any value. */
const SKIPPABLE_FRAME_MAGIC = 0x184d2a50
const FRAME_FLAG = { singleSegment: 0x20, checksum: 0x04 } as const
const DICTIONARY_ID_BYTES = [0, 1, 2, 4]
const BLOCK_TYPE = { repeatedByte: 1, compressed: 2 } as const
const MAX_BLOCK_BYTES = 128 * KIB

const computeHeaderBytes = (flags: number): number => {
  const windowBytes = (flags & FRAME_FLAG.singleSegment) === 0 ? 1 : 0
  const contentSizeBytes = flags >> 6 === 0 ? 1 - windowBytes : 1 << (flags >> 6)
  return 5 + windowBytes + (DICTIONARY_ID_BYTES[flags & 3] as number) + contentSizeBytes
}

/**
 * The largest possible content of the frames between two positions. It goes by their blocks, because a frame may lack
 * the size of its content, or have a wrong one. Throws if these are no frames.
 */
export const computeZstdMaxSize = (data: Buffer, from = 0, to = data.length): number => {
  let maxSize = 0
  for (let at = from; at < to;) {
    const magic = at + 8 <= to ? data.readUInt32LE(at) : 0
    if ((magic & ~0xf) === SKIPPABLE_FRAME_MAGIC) {
      at += 8 + data.readUInt32LE(at + 4)
      continue
    }
    if (magic !== FRAME_MAGIC) throw new Error('this is not a zstd frame')
    const flags = data[at + 4] as number
    at += computeHeaderBytes(flags)
    for (let isLastBlock = false; !isLastBlock;) {
      if (at + 3 > to) throw new Error('the zstd frame is incomplete')
      const header = data.readUIntLE(at, 3)
      const type = (header >> 1) & 3
      const size = header >> 3
      isLastBlock = (header & 1) === 1
      maxSize += type === BLOCK_TYPE.compressed ? MAX_BLOCK_BYTES : size
      at += 3 + (type === BLOCK_TYPE.repeatedByte ? 1 : size)
    }
    if ((flags & FRAME_FLAG.checksum) !== 0) at += 4
  }
  return maxSize
}
