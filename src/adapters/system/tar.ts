// Reads tar streams, and writes an archive of one file. The reader streams, so that kdr can get one small file or a
// list of names from a container's folder without keeping the rest: a broker's disk may hold terabytes.
import type { EntryData, Parser } from 'tar/core'
import { viewAsBuffer } from '../../model/memory.ts'
import { KIB, seconds, TAR_BLOCK_BYTES } from '../../units.ts'

export interface TarEntry {
  readonly name: string
  readonly folder: boolean
  readonly size: number
  /** The modification time in ms since the epoch, rounded down to a second. */
  readonly modifiedAt: number
  /** The file's content, or an empty buffer if it was skipped. */
  readonly content: Buffer
}

/** By default, only files up to this size are kept. That is enough for files such as meta.properties. */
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

/** Yields the events of the input that the parser has so far. */
function* listTarEvents(parser: Parser) {
  try {
    for (let event = parser.next(); event !== undefined; event = parser.next()) yield event
  } catch (cause) {
    throw new Error('the archive is not tar', { cause })
  }
}

/**
 * Yields the entries of a tar stream as they arrive, with the content of the files that `chooseCollector` selects. It
 * chooses no collector before the caller has taken the previous entry. It destroys the stream when the caller stops
 * reading, and throws if the data is not tar, or ends inside a file.
 */
export async function* readTarEntries(
  stream: AsyncIterable<Uint8Array>,
  { chooseCollector = collectIfSmall, requireEndMark = false }: TarReadOptions = {},
): AsyncGenerator<TarEntry> {
  const { EntryData, Parser } = await import('tar/core')
  const parser = new Parser(
    {
      // The only other warning is for an archive without entries, which is valid here.
      onwarn: (code, message) => {
        if (code === 'TAR_ENTRY_INVALID') throw new Error(message)
      },
    },
    // The parser would skip the types that it does not know, such as a sparse log of ZooKeeper.
    (...header) => Object.assign(new EntryData(...header), { ignore: false }),
  )
  let open: { readonly entry: EntryData; readonly collector: ChunkCollector | null } | undefined

  for await (const chunk of stream) {
    parser.push(Buffer.from(chunk))
    for (const event of listTarEvents(parser)) {
      if (event.type === 'end') return
      if (event.type === 'entry')
        open = { entry: event.entry, collector: chooseCollector(event.entry.path, event.entry.size) }
      else if (event.type === 'body') open?.collector?.add(viewAsBuffer(event.data))
      else if (open !== undefined) {
        const { path: name, type, size, mtime = 0 } = open.entry
        const modifiedAt = seconds(Math.floor(Number(mtime) / 1000))
        const content = open.collector?.finish() ?? Buffer.alloc(0)
        open = undefined
        yield { name, folder: type === 'Directory', size, modifiedAt, content }
      }
    }
  }
  if (requireEndMark || open !== undefined) throw new Error('the archive is cut off')
}

/** Builds an archive of one file that every user may read. `name` must have at most 100 bytes. */
export const buildOneFileTar = async (name: string, content: Buffer): Promise<Buffer> => {
  const { Header } = await import('tar/core')
  // Zeros fill the file's last block, and two blocks of them end the archive.
  const archive = Buffer.alloc((Math.ceil(content.length / TAR_BLOCK_BYTES) + 3) * TAR_BLOCK_BYTES)
  new Header({ path: name, type: 'File', mode: 0o644, size: content.length }).encode(archive)
  content.copy(archive, TAR_BLOCK_BYTES)
  return archive
}
