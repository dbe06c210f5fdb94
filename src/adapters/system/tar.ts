// Just enough of tar to read one small file, or the names at the top of a folder, from a container
// without reading all of it: a broker's disk may hold terabytes.

const BLOCK = 512

export interface Entry {
  readonly name: string
  readonly folder: boolean
  readonly size: number
  /** In ms since the epoch, rounded down to a second. */
  readonly modifiedAt: number
  /** Content of a small file; empty for a file that is not kept. */
  readonly content: Buffer
}

/** In bytes: identity files and file names are all smaller. */
const SMALL = 64 << 10

/** Receives the content of one file as it arrives. */
export interface Gathering {
  add(part: Buffer): void
  finish(): Buffer
}

export const inParts = (): Gathering => {
  const parts: Buffer[] = []
  return { add: (part) => void parts.push(part), finish: () => Buffer.concat(parts) }
}

export interface TarOptions {
  /** Chooses the files whose content is wanted; null: skip this file. Default: keep small files. */
  readonly gather?: (name: string, size: number) => Gathering | null
  /** Throws when the archive is cut off, that is, when it ends without an end mark. */
  readonly whole?: boolean
}

const small: NonNullable<TarOptions['gather']> = (_, size) => (size <= SMALL ? inParts() : null)
const NOTHING = Buffer.alloc(0)

const text = (block: Buffer, from: number, length: number): string => {
  const field = block.subarray(from, from + length)
  const end = field.indexOf(0)
  return field.subarray(0, end < 0 ? length : end).toString('utf8')
}

/** Octal, or base 256 where the first bit is set (GNU, star). */
const sizeOf = (block: Buffer): number => {
  const field = block.subarray(124, 136)
  if (((field[0] ?? 0) & 0x80) === 0) return Number.parseInt(text(block, 124, 12).trim() || '0', 8)
  return Number(field.subarray(1).reduce((sum, byte) => sum * 256n + BigInt(byte), 0n))
}

/** `length path=name\n` records of a PAX header. */
const paxPath = (content: Buffer): string | null => /(?:^|\n)\d+ path=([^\n]*)\n/.exec(content.toString('utf8'))?.[1] ?? null

/**
 * Yields entries as they arrive, with the content of small files or of the gathered ones. Destroys the
 * stream when the caller stops reading. Throws on anything that is not tar.
 */
export async function* entriesOf(stream: AsyncIterable<Uint8Array>, { gather = small, whole = false }: TarOptions = {}): AsyncGenerator<Entry> {
  const source = stream[Symbol.asyncIterator]()
  let held: Buffer = Buffer.alloc(0)
  /** Up to `length` bytes, less only at the end; dropped as they come where nothing gathers them. */
  const take = async (length: number, gathering: Gathering | null): Promise<Buffer> => {
    for (let left = length; left > 0; ) {
      if (held.length === 0) {
        const next = await source.next()
        if (next.done === true && whole) throw new Error('the archive is cut off')
        if (next.done === true) break
        held = Buffer.from(next.value)
      }
      const part = held.subarray(0, left)
      held = held.subarray(part.length)
      left -= part.length
      gathering?.add(part)
    }
    return gathering?.finish() ?? NOTHING
  }
  try {
    for (let longName: string | null = null; ; ) {
      const block = await take(BLOCK, inParts())
      if (block.length < BLOCK || block[0] === 0) return
      const size = sizeOf(block)
      if (text(block, 257, 5) !== 'ustar' || !Number.isSafeInteger(size) || size < 0) throw new Error('the archive is not tar')
      const padding = (BLOCK - (size % BLOCK)) % BLOCK
      const type = String.fromCharCode(block[156] ?? 0)
      if (type === 'x' || type === 'L') {
        const content = await take(size, small('', size))
        await take(padding, null)
        longName = type === 'x' ? paxPath(content) : text(content, 0, content.length)
        continue
      }
      const prefix = text(block, 345, 155)
      const name = longName ?? `${prefix === '' ? '' : `${prefix}/`}${text(block, 0, 100)}`
      longName = null
      const content = await take(size, gather(name, size))
      await take(padding, null)
      yield { name, folder: type === '5', size, modifiedAt: Number.parseInt(text(block, 136, 12).trim() || '0', 8) * 1000, content }
    }
  } finally {
    await source.return?.()
  }
}
