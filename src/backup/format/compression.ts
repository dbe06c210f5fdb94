// Chooses the compression of segments, compresses entries, and decompresses them with a size limit. Batches that the
// producer compressed stay as they are: compressing them again would take most of the time of a backup and save
// nothing.
import { promisify } from 'node:util'
import zlib from 'node:zlib'
import { sumBy } from '../../collections.ts'
import { computeZstdMaxSize, loadZstd } from '../../model/batches/zstd.ts'
import { trackThreadWork } from '../../model/thread-work.ts'
import { MIB } from '../../units.ts'
import { ArchiveDamageError } from './errors.ts'
import { computeMaxJsonBytes } from './json.ts'
import type { ParsedSegmentPath } from './layout.ts'
import type { ArchiveCompression } from './manifest.ts'

type ZlibTransform = (data: Buffer, options: object, done: (error: Error | null, result: Buffer) => void) => void

/**
 * How many bytes of a segment the producers have compressed with each codec, indexed by Kafka's number for the codec.
 * Unused codecs are holes in the array.
 */
type BytesByCodec = readonly (number | undefined)[]

/** The value of --compression. */
export type RequestedCompression = ArchiveCompression | 'auto'

/** `auto` does not compress a segment that is larger than this, because that would need three times its memory. */
const MAX_COMPRESS_BYTES = 32 * MIB

/** Returns the compression of a segment. `auto` is zstd, unless the producers have compressed most of its bytes. */
export const chooseCompression = (requested: RequestedCompression, bytesByCodec: BytesByCodec): ArchiveCompression => {
  if (requested !== 'auto') return requested
  const [plain = 0] = bytesByCodec
  const total = sumBy(bytesByCodec, (bytes = 0) => bytes)
  return plain > total / 2 && total <= MAX_COMPRESS_BYTES ? 'zstd' : 'none'
}

export const runZlib = (transform: ZlibTransform, data: Buffer, options: object): Promise<Buffer> =>
  trackThreadWork(promisify<Buffer, object, Buffer>(transform)(data, options))

export const compressZstd = (content: Buffer): Promise<Buffer> =>
  trackThreadWork(loadZstd().segmentEncoder.encode(content))

export const compressGzip = (content: Buffer): Promise<Buffer> => runZlib(zlib.gzip, content, { level: 1, memLevel: 9 })

/**
 * The largest segment that is decompressed in the main thread. Up to this size, handing the work to Node's thread pool
 * costs more than it saves.
 */
const MAX_SYNC_DECOMPRESS_BYTES = MIB / 2
/** The largest chunk of zlib's output. A usual segment fits in one: joining several would double the garbage. */
const MAX_OUTPUT_CHUNK_BYTES = 16 * MIB

const decompressGzip = async (content: Buffer, bytes: number): Promise<Buffer> => {
  // zlib always allocates a whole chunk. So the chunk size is fitted to the segment, because a restore may read
  // thousands of small ones.
  const limits = { maxOutputLength: Math.max(1, bytes), chunkSize: Math.min(MAX_OUTPUT_CHUNK_BYTES, bytes + 64) }
  return bytes <= MAX_SYNC_DECOMPRESS_BYTES ? zlib.gunzipSync(content, limits) : runZlib(zlib.gunzip, content, limits)
}

/** zstd may end a block after 8 of its 128 KiB. So the blocks of a segment have room for this many times its size. */
const MAX_ZSTD_BLOCK_SLACK = 16

const decompressZstd = async (content: Buffer, bytes: number): Promise<Buffer> => {
  if (computeZstdMaxSize(content) > MAX_ZSTD_BLOCK_SLACK * bytes + MIB / 2) throw new RangeError('too many blocks')
  const { decoder } = loadZstd()
  return bytes <= MAX_SYNC_DECOMPRESS_BYTES ? decoder.decodeSync(content) : trackThreadWork(decoder.decode(content))
}

/**
 * Decompresses the content of an entry. `bytes` is its size in the manifest, which limits the memory. The caller must
 * compare the two sizes. Throws ArchiveDamageError.
 */
export const decompressSegment = async (
  codec: ParsedSegmentPath['codec'],
  content: Buffer,
  bytes: number,
): Promise<Buffer> => {
  if (codec === null) return content
  // A library that cannot be loaded is no damage of the archive.
  if (codec === 'zst') loadZstd()
  try {
    return await (codec === 'gz' ? decompressGzip : decompressZstd)(content, bytes)
  } catch (error) {
    throw new ArchiveDamageError(
      error instanceof RangeError
        ? `its content is larger than the ${bytes} bytes in the manifest`
        : 'it cannot be decompressed',
    )
  }
}

/**
 * Decompresses an entry of `metadata/`. The last 4 bytes of a gzip file give the size of its content, and kdr never
 * decompresses more than that. Throws ArchiveDamageError.
 */
export const decompressJson = async (content: Buffer): Promise<Buffer> => {
  const bytes = content.length < 4 ? 0 : content.readUInt32LE(content.length - 4)
  if (bytes > computeMaxJsonBytes(content.length))
    throw new ArchiveDamageError(
      `it claims ${bytes} bytes in ${content.length} compressed ones, which is not plausible`,
    )
  return decompressGzip(content, bytes).catch(() => {
    throw new ArchiveDamageError('it cannot be decompressed')
  })
}
