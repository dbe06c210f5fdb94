// A minimal tar reader and writer. The reader streams, so that kdr can get one small file or a list of names from a
// container's folder without keeping the rest: a broker's disk may hold terabytes.
import { KIB, TAR_BLOCK_BYTES } from '../../units.ts'

export interface TarEntry {
  readonly name: string
  readonly folder: boolean
  readonly size: number
  /** The modification time in ms since the epoch, rounded down to a second. */
  readonly modifiedAt: number
  /** The file's content, or an empty buffer if it was skipped. */
  readonly content: Buffer
}

/**
 * By default, only files up to this size are kept. That is enough for files such as meta.properties, and for tar's long
 * names.
 */
const SMALL_FILE_BYTES = 64 * KIB

/** Receives the content of one file as it arrives. */
export interface ChunkCollector {
  add(part: Buffer): void
  finish(): Buffer
}

export const createChunkCollector = (): ChunkCollector => {
  const parts: Buffer[] = []
  return { add: (part) => void parts.push(part), finish: () => Buffer.concat(parts) }
}

export interface TarReadOptions {
  /** Returns a collector for a file whose content is wanted, or null to skip it. By default, small files are kept. */
  readonly chooseCollector?: (name: string, size: number) => ChunkCollector | null
  /** Whether the reader throws if the archive is cut off, that is, if it ends without an end mark. */
  readonly requireEndMark?: boolean
}

/** Reads the entries of one folder with the given options, as `readTarEntries` does for one archive. */
export type TarEntrySource = (options: Required<TarReadOptions>) => AsyncIterable<TarEntry>

const collectIfSmall: NonNullable<TarReadOptions['chooseCollector']> = (_, size) =>
  size <= SMALL_FILE_BYTES ? createChunkCollector() : null
const EMPTY_BUFFER = Buffer.alloc(0)

const readStringField = (block: Buffer, from: number, length: number): string => {
  const field = block.subarray(from, from + length)
  const end = field.indexOf(0)
  return field.subarray(0, end < 0 ? length : end).toString('utf8')
}

/** Reads the size from a header. It is octal, or in base 256 if its first bit is set (GNU tar, star). */
const readSizeField = (block: Buffer): number => {
  const field = block.subarray(124, 136)
  if (((field[0] ?? 0) & 0x80) === 0) return Number.parseInt(readStringField(block, 124, 12).trim() || '0', 8)
  return Number(field.subarray(1).reduce((sum, byte) => sum * 256n + BigInt(byte), 0n))
}

/** Returns the path from a PAX header, whose records have the form `length path=name\n`. */
const parsePaxPath = (content: Buffer): string | null =>
  /(?:^|\n)\d+ path=([^\n]*)\n/.exec(content.toString('utf8'))?.[1] ?? null

/**
 * Yields the entries of a tar stream as they arrive, with the content of the files that `chooseCollector` selects. It
 * destroys the stream when the caller stops reading, and throws if the data is not tar.
 */
export async function* readTarEntries(
  stream: AsyncIterable<Uint8Array>,
  { chooseCollector = collectIfSmall, requireEndMark = false }: TarReadOptions = {},
): AsyncGenerator<TarEntry> {
  const source = stream[Symbol.asyncIterator]()
  let buffered: Buffer = Buffer.alloc(0)
  /** Reads `length` bytes, fewer only at the end. Without a collector, they are dropped as they arrive. */
  const take = async (length: number, collector: ChunkCollector | null): Promise<Buffer> => {
    for (let left = length; left > 0; ) {
      if (buffered.length === 0) {
        const next = await source.next()
        if (next.done === true && requireEndMark) throw new Error('the archive is cut off')
        if (next.done === true) break
        buffered = Buffer.from(next.value)
      }
      const part = buffered.subarray(0, left)
      buffered = buffered.subarray(part.length)
      left -= part.length
      collector?.add(part)
    }
    return collector?.finish() ?? EMPTY_BUFFER
  }
  try {
    for (let longName: string | null = null; ; ) {
      // Each entry begins with a header block, and a block of zeros ends the archive. A header has the name at byte 0,
      // the time at 136, the type at 156, the format at 257, and the name's prefix at 345.
      const block = await take(TAR_BLOCK_BYTES, createChunkCollector())
      if (block.length < TAR_BLOCK_BYTES || block[0] === 0) return
      const size = readSizeField(block)
      if (readStringField(block, 257, 5) !== 'ustar' || !Number.isSafeInteger(size) || size < 0)
        throw new Error('the archive is not tar')
      const padding = (TAR_BLOCK_BYTES - (size % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES
      const type = String.fromCharCode(block[156] ?? 0)

      // These entries (PAX and GNU) only carry the long name of the next entry.
      if (type === 'x' || type === 'L') {
        const content = await take(size, collectIfSmall('', size))
        await take(padding, null)
        longName = type === 'x' ? parsePaxPath(content) : readStringField(content, 0, content.length)
        continue
      }

      const prefix = readStringField(block, 345, 155)
      const name = longName ?? `${prefix === '' ? '' : `${prefix}/`}${readStringField(block, 0, 100)}`
      longName = null
      const content = await take(size, chooseCollector(name, size))
      await take(padding, null)
      yield {
        name,
        folder: type === '5',
        size,
        modifiedAt: Number.parseInt(readStringField(block, 136, 12).trim() || '0', 8) * 1000,
        content,
      }
    }
  } finally {
    await source.return?.()
  }
}

/** Builds an archive of one file that every user may read. `name` must have at most 100 bytes. */
export const buildOneFileTar = (name: string, content: Buffer): Buffer => {
  const header = Buffer.alloc(TAR_BLOCK_BYTES)
  const size = content.length.toString(8).padStart(11, '0')
  // The header's fields by their offset: name, mode, size, checksum (blanks while it is computed), type and format.
  const fields = { 0: name, 100: '0000644', 124: size, 148: ' '.repeat(8), 156: '0', 257: 'ustar\u000000' }
  for (const [at, text] of Object.entries(fields)) header.write(text, Number(at))
  header.write(
    `${header
      .reduce((sum, byte) => sum + byte, 0)
      .toString(8)
      .padStart(6, '0')}\0`,
    148,
  )
  const padding = (TAR_BLOCK_BYTES - (content.length % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES
  return Buffer.concat([header, content, Buffer.alloc(padding + 2 * TAR_BLOCK_BYTES)])
}
