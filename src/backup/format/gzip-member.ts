// Writes and reads gzip members. A gzip file may consist of many members, each compressed by itself. An archive has one
// for each tar entry, so that kdr can read any entry alone. There are two kinds:
//
// - A stored member has data that is already compressed, in uncompressed deflate blocks. This file writes those blocks
//   itself, because zlib would copy everything.
// - A deflated member has other data, which zlib's threads compress. gzip does not check its header and the bits after
//   the last block, so kdr adds an extra field with the CRC-32 of everything after the header.
//
// The manifest is the archive's table of contents, and gives the position and size of each member.
import { constants, createDeflateRaw, createInflateRaw, deflateRaw, inflateRaw, inflateRawSync } from 'node:zlib'
import { countBytes } from '../../collections.ts'
import { errorCode } from '../../errors.ts'
import { crc32 } from '../../model/batches/batch.ts'
import { copyIntoShared, freeBuffer, transformJoined } from '../../model/memory.ts'
import { trackThreadWork } from '../../model/thread-work.ts'
import { MIB } from '../../units.ts'
import { runZlib } from './compression.ts'
import { ArchiveDamageError } from './errors.ts'
import { ScratchByteBuffer } from './scratch.ts'

const MAX_STORED_BLOCK_BYTES = 65_535
const ZLIB_CHUNK_BYTES = MIB
const DEFLATE_OPTIONS = { level: 1, memLevel: 9, chunkSize: ZLIB_CHUNK_BYTES }
/** The header of a stored member: method deflate, no time, unknown system. */
const STORED_HEADER = Buffer.from([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff])
/**
 * The start of a deflated member's header. It adds an extra field of 8 bytes: the subfield `KD`, whose 4 bytes are the
 * CRC-32 of the deflate stream and the trailer.
 */
const DEFLATED_HEADER_PREFIX = Buffer.from([0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 0, 0xff, 8, 0, 0x4b, 0x44, 4, 0])
export const DEFLATED_HEADER_BYTES = DEFLATED_HEADER_PREFIX.length + 4
const GZIP_TRAILER_BYTES = 8

const computeCrc = (pieces: readonly Buffer[]): number => pieces.reduce((before, piece) => crc32(piece, before), 0)

const memberError = (fault: string): ArchiveDamageError => new ArchiveDamageError(`its gzip member ${fault}`)
const misplacedMemberError = (): ArchiveDamageError =>
  memberError('does not begin at the offset in the manifest, or its header is corrupted')

/** Returns the trailer of a member whose content has this CRC-32 and this size. */
const buildGzipTrailer = (sum: number, bytes: number): Buffer => {
  const block = Buffer.alloc(GZIP_TRAILER_BYTES)
  block.writeUInt32LE(sum, 0)
  block.writeUInt32LE(bytes % 2 ** 32, 4)
  return block
}

const countStoredBlocks = (bytes: number): number => Math.max(1, Math.ceil(bytes / MAX_STORED_BLOCK_BYTES))

/** Returns the size of a stored member with this many bytes of content. */
export const computeStoredMemberBytes = (bytes: number): number =>
  STORED_HEADER.length + bytes + 5 * countStoredBlocks(bytes) + GZIP_TRAILER_BYTES

/** Builds the 5 bytes before a stored block: a flag for the last block, the length, and the length inverted. */
const buildBlockHeader = (length: number, last: boolean): Buffer => {
  const head = Buffer.allocUnsafe(5)
  head[0] = last ? 1 : 0
  head.writeUInt16LE(length, 1)
  head.writeUInt16LE(length ^ 0xffff, 3)
  return head
}

/** Yields a member with `pieces` in stored blocks. Uses their memory without a copy. */
export function* buildStoredMember(pieces: readonly Buffer[]): Generator<Buffer> {
  const total = countBytes(pieces)
  yield STORED_HEADER
  let sum = 0
  let left = total
  let blockLeft = 0
  if (total === 0) yield buildBlockHeader(0, true)
  for (const piece of pieces) {
    for (let at = 0; at < piece.length;) {
      if (blockLeft === 0) {
        blockLeft = Math.min(left, MAX_STORED_BLOCK_BYTES)
        yield buildBlockHeader(blockLeft, left === blockLeft)
      }
      const part = piece.subarray(at, at + blockLeft)
      sum = crc32(part, sum)
      at += part.length
      blockLeft -= part.length
      left -= part.length
      yield part
    }
  }

  yield buildGzipTrailer(sum, total)
}

/** Returns the header of a deflated member. `sum` is the CRC-32 of everything behind it. */
const buildDeflatedHeader = (sum: number): Buffer => {
  const head = Buffer.alloc(DEFLATED_HEADER_BYTES)
  DEFLATED_HEADER_PREFIX.copy(head)
  head.writeUInt32LE(sum, DEFLATED_HEADER_PREFIX.length)
  return head
}

/** Returns the checksum in the header of a deflated member, or null if the bytes are no such header. */
export const readDeflatedHeaderCrc = (head: Buffer): number | null =>
  isDeflatedMemberStart(head) && head.length >= DEFLATED_HEADER_BYTES
    ? head.readUInt32LE(DEFLATED_HEADER_PREFIX.length)
    : null

/** Returns a member with `pieces`, deflated at level 1 by zlib's threads. */
export const buildDeflatedMember = async (pieces: readonly Buffer[]): Promise<Buffer[]> => {
  const trailer = buildGzipTrailer(computeCrc(pieces), countBytes(pieces))
  const stream = await transformJoined(pieces, (joined) => runZlib(deflateRaw, joined, DEFLATE_OPTIONS))
  return [buildDeflatedHeader(crc32(trailer, crc32(stream))), stream, trailer]
}

export const isStoredMemberStart = (bytes: Buffer): boolean =>
  bytes.subarray(0, STORED_HEADER.length).equals(STORED_HEADER)

/** Returns whether `bytes` can be the beginning of a deflated member, even if its header is not complete. */
export const isDeflatedMemberStart = (bytes: Buffer): boolean =>
  DEFLATED_HEADER_PREFIX.subarray(0, bytes.length).equals(bytes.subarray(0, DEFLATED_HEADER_PREFIX.length))

/** Yields each position in `bytes` where the header of a deflated member may begin, the last one first. */
export function* findDeflatedHeaders(bytes: Buffer): Generator<number> {
  for (
    let at = bytes.lastIndexOf(DEFLATED_HEADER_PREFIX);
    at >= 0;
    at = at === 0 ? -1 : bytes.lastIndexOf(DEFLATED_HEADER_PREFIX, at - 1)
  )
    yield at
}

// The functions below read a member, and check every byte of it. They can find damage without inflating, because a
// deflated member has a checksum of its own, and stored blocks must have exactly the expected form. A damaged member
// never takes more memory than the size that the manifest gives.

const MAX_ONE_SHOT_INFLATE_BYTES = 8 * MIB
/** Deflate can produce at most this many bytes from one byte. */
const MAX_DEFLATE_RATIO = 1032

/** Returns the contents of the stored blocks. Checks first that they have `expected` bytes together. */
const parseStoredBlocks = (body: Buffer, expected: number): readonly Buffer[] => {
  const blocks: Buffer[] = []
  let total = 0
  for (let at = 0, last = false; !last;) {
    if (at + 5 > body.length) throw memberError('is cut off')
    const length = body.readUInt16LE(at + 1)
    last = body[at] === 1
    if (
      (body[at] !== 0 && !last) ||
      body.readUInt16LE(at + 3) !== (length ^ 0xffff) ||
      length !== Math.min(MAX_STORED_BLOCK_BYTES, expected - total)
    )
      throw new ArchiveDamageError('a block of its gzip member is corrupted')
    if (at + 5 + length > body.length) throw memberError('is cut off')
    blocks.push(body.subarray(at + 5, at + 5 + length))
    at += 5 + length
    total += length
    // The last block must complete both the content and the member, and no earlier block may complete the content.
    if (last ? total !== expected || at !== body.length : total === expected)
      throw new ArchiveDamageError('the length of its gzip member differs from the manifest')
  }
  return blocks
}

const oversizedMemberError = (expected: number): ArchiveDamageError =>
  memberError(`has more than the ${expected} bytes in the manifest`)

/**
 * Inflates small content in one call. The buffer is a little larger than expected, so that too much data is noticed.
 */
const inflateAtOnce = (stream: Buffer, expected: number): Promise<Buffer> =>
  runZlib(inflateRaw, stream, { maxOutputLength: Math.max(1, expected), chunkSize: expected + 64 }).catch(
    (error: unknown) => {
      throw error instanceof RangeError ? oversizedMemberError(expected) : memberError('cannot be inflated')
    },
  )

/** Inflates large content piece by piece into its place. Collecting the pieces first would take twice the memory. */
const inflateInto = async (
  stream: Buffer,
  expected: number,
  into: NonNullable<GzipReadOptions['into']>,
): Promise<Buffer> => {
  const bytes = into(expected).subarray(0, expected)
  const inflate = createInflateRaw({ chunkSize: ZLIB_CHUNK_BYTES })
  inflate.end(stream)
  let at = 0

  try {
    for await (const piece of inflate as AsyncIterable<Buffer>) {
      if (at + piece.length > expected) throw oversizedMemberError(expected)
      copyIntoShared(bytes, at, piece)
      at += piece.length
    }
  } catch (error) {
    throw error instanceof ArchiveDamageError ? error : memberError('cannot be inflated')
  }
  if (at !== expected) throw memberError(`has ${at} bytes; the manifest says ${expected}`)
  return bytes
}

/**
 * Checks everything in `member` except the content. In the result, `body` is the stored blocks or the deflate stream,
 * and `sum` is the CRC-32 of the content.
 */
const parseFrame = (
  member: Buffer,
  expected: number,
): { readonly stored: boolean; readonly body: Buffer; readonly sum: number } => {
  const stored = isStoredMemberStart(member)
  const head = stored ? STORED_HEADER.length : DEFLATED_HEADER_BYTES
  if (member.length < head + GZIP_TRAILER_BYTES) throw memberError('is cut off')
  if (!stored && !isDeflatedMemberStart(member)) throw misplacedMemberError()

  const length = member.readUInt32LE(member.length - 4)
  if (length !== expected % 2 ** 32) throw memberError(`claims ${length} bytes; the manifest says ${expected}`)

  const body = member.subarray(head, member.length - GZIP_TRAILER_BYTES)
  // This check must come before kdr allocates memory for the content.
  if (expected > body.length * MAX_DEFLATE_RATIO) throw memberError('is too short for the size in the manifest')
  if (!stored && crc32(member.subarray(head)) !== member.readUInt32LE(DEFLATED_HEADER_PREFIX.length))
    throw new ArchiveDamageError('the CRC-32 of its deflate stream is wrong')
  return { stored, body, sum: member.readUInt32LE(member.length - GZIP_TRAILER_BYTES) }
}

const checkCrc = (found: number, sum: number): void => {
  if (found !== sum) throw new ArchiveDamageError('the CRC-32 of its gzip member is wrong')
}

export interface GzipReadOptions {
  /** Returns memory of at least this size for the content. Without it, the content gets new memory. */
  readonly into?: (bytes: number) => Buffer
  /** Set this to false if the caller checks the content itself, with a better digest. */
  readonly verifyCrc?: boolean
}

/** Copies the stored blocks into other memory. */
const copyStoredBlocks = (body: Buffer, expected: number, into: GzipReadOptions['into']): Buffer => {
  const blocks = parseStoredBlocks(body, expected)
  const bytes = (into ?? Buffer.allocUnsafe)(expected).subarray(0, expected)
  let at = 0
  for (const block of blocks) {
    copyIntoShared(bytes, at, block)
    at += block.length
  }
  return bytes
}

/** Copies the content out of zlib's memory and releases that memory. */
const moveContent = (content: Buffer, expected: number, into: GzipReadOptions['into']): Buffer => {
  if (content.length !== expected) throw memberError(`has ${content.length} bytes; the manifest says ${expected}`)
  if (into === undefined) return content
  const bytes = into(expected).subarray(0, expected)
  copyIntoShared(bytes, 0, content)
  freeBuffer(content)
  return bytes
}

const inflateContent = async (stream: Buffer, expected: number, into: GzipReadOptions['into']): Promise<Buffer> =>
  expected > MAX_ONE_SHOT_INFLATE_BYTES
    ? inflateInto(stream, expected, into ?? Buffer.allocUnsafe)
    : moveContent(await inflateAtOnce(stream, expected), expected, into)

/** Returns the content of `member`, with `expected` bytes and a checked CRC-32. Throws ArchiveDamageError. */
export const readGzipMember = async (
  member: Buffer,
  expected: number,
  { into, verifyCrc = true }: GzipReadOptions = {},
): Promise<Buffer> => {
  const { stored, body, sum } = parseFrame(member, expected)
  const bytes = stored ? copyStoredBlocks(body, expected, into) : await inflateContent(body, expected, into)
  if (verifyCrc) checkCrc(crc32(bytes), sum)
  return bytes
}

/**
 * Checks every byte of `member` by a CRC-32, without inflating everything, and returns the beginning of the content: at
 * least `minBytes` bytes, if there are so many. Throws ArchiveDamageError.
 */
export const peekGzipMember = async (member: Buffer, expected: number, minBytes: number): Promise<Buffer> => {
  const { stored, body, sum } = parseFrame(member, expected)
  if (stored) {
    const blocks = parseStoredBlocks(body, expected)
    checkCrc(computeCrc(blocks), sum)
    return Buffer.concat(blocks.slice(0, Math.ceil(minBytes / MAX_STORED_BLOCK_BYTES)))
  }

  // Deflate makes incompressible data only a few bytes longer.
  const front = body.subarray(0, minBytes * 2 + 1024)

  try {
    return inflateRawSync(front, { finishFlush: constants.Z_SYNC_FLUSH })
  } catch {
    throw memberError('cannot be inflated')
  }
}

// The functions below write and read deflated members of any size piece by piece. They are needed for the manifest of a
// large backup, which has gigabytes of text.

/**
 * Writes `bytes` to the stream, and resolves when the stream no longer needs them. It also resolves if the stream
 * closes, because a zlib stream that has reached the end of its data does not call the write's callback.
 */
const writeToStream = (stream: NodeJS.WritableStream, bytes: Buffer): Promise<void> =>
  trackThreadWork(
    new Promise((resolve, reject) => {
      stream.once('close', resolve)
      stream.write(bytes, (failed) => {
        stream.off('close', resolve)
        if (failed) reject(failed)
        else resolve()
      })
    }),
  )

/**
 * Compresses the pieces into one member, and returns its bytes. The header has a checksum of all compressed bytes, so
 * kdr must compress everything before it can return the first byte.
 */
export const deflateMemberStream = async (pieces: Iterable<Buffer>): Promise<Iterable<Buffer>> => {
  const deflate = createDeflateRaw(DEFLATE_OPTIONS)
  const compressed = new ScratchByteBuffer()
  // The trailer needs the CRC-32 and the size of the content, and the header needs the CRC-32 of the compressed bytes.
  let [contentCrc, contentBytes, compressedCrc] = [0, 0, 0]

  const feed = async (): Promise<void> => {
    for (const piece of pieces) {
      contentCrc = crc32(piece, contentCrc)
      contentBytes += piece.length
      await writeToStream(deflate, piece)
    }
    deflate.end()
  }

  const feeding = feed().catch((error: Error) => void deflate.destroy(error))
  for await (const piece of deflate as AsyncIterable<Buffer>) {
    compressedCrc = crc32(piece, compressedCrc)
    compressed.push(piece)
  }

  await feeding
  const trailer = buildGzipTrailer(contentCrc, contentBytes)
  return (function* () {
    yield buildDeflatedHeader(crc32(trailer, compressedCrc))
    yield* compressed.drain()
    yield trailer
  })()
}

/** Splits the bytes of a member of `length` bytes into its header, its deflate stream and its trailer. */
class GzipMemberSplitter {
  readonly #length: number
  readonly head = Buffer.alloc(DEFLATED_HEADER_BYTES)
  readonly tail = Buffer.alloc(GZIP_TRAILER_BYTES)
  /** The CRC-32 of everything behind the header. */
  sum = 0
  position = 0

  constructor(length: number) {
    this.#length = length
  }

  /** Returns the part of the deflate stream in the next bytes. */
  take(bytes: Buffer): Buffer {
    const begin = Math.min(bytes.length, Math.max(0, DEFLATED_HEADER_BYTES - this.position))
    const end = Math.max(begin, Math.min(bytes.length, this.#length - GZIP_TRAILER_BYTES - this.position))
    bytes.copy(this.head, Math.min(DEFLATED_HEADER_BYTES, this.position), 0, begin)
    bytes.copy(this.tail, Math.max(0, this.position + end - (this.#length - GZIP_TRAILER_BYTES)), end)
    this.sum = crc32(bytes.subarray(begin), this.sum)
    this.position += bytes.length
    return bytes.subarray(begin, end)
  }
}

const isZlibError = (error: unknown): boolean => (errorCode(error) ?? '') in constants

/**
 * Yields the content of a deflated member of `length` bytes, piece by piece. The checksums are compared at the end, so
 * trust the content only once the generator has finished without an error. `member` may reuse the memory of a piece for
 * the next one. Throws ArchiveDamageError, and the errors of `member`.
 */
export async function* inflateMemberStream(member: AsyncIterable<Buffer>, length: number): AsyncGenerator<Buffer> {
  if (length < DEFLATED_HEADER_BYTES + GZIP_TRAILER_BYTES) throw memberError('is cut off')
  // zlib allocates a whole chunk at once, and most members are small.
  const inflate = createInflateRaw({ chunkSize: Math.min(ZLIB_CHUNK_BYTES, 16 * length) })
  const splitter = new GzipMemberSplitter(length)
  let isInputWritten = false

  const feed = async (): Promise<void> => {
    for await (const bytes of member) {
      const stream = splitter.take(bytes)
      if (stream.length > 0) await writeToStream(inflate, stream)
    }
    isInputWritten = true
    inflate.end()
  }

  feed().catch((error: Error) => void inflate.destroy(error))
  let [contentCrc, contentBytes, hasUsedAllInput] = [0, 0, false]

  try {
    for await (const piece of inflate as AsyncIterable<Buffer>) {
      contentCrc = crc32(piece, contentCrc)
      contentBytes += piece.length
      yield piece
    }
    // If zlib ends before it has got all bytes, the member has extra data behind its deflate stream.
    hasUsedAllInput = isInputWritten
  } catch (error) {
    throw isZlibError(error) ? memberError('cannot be inflated') : error
  } finally {
    inflate.destroy()
  }

  const expectedCrc = readDeflatedHeaderCrc(splitter.head)
  if (expectedCrc === null) throw misplacedMemberError()
  if (!hasUsedAllInput || splitter.sum !== expectedCrc)
    throw new ArchiveDamageError('the CRC-32 of its deflate stream is wrong')
  if (!splitter.tail.equals(buildGzipTrailer(contentCrc, contentBytes)))
    throw new ArchiveDamageError('the CRC-32 of its gzip member is wrong')
}
