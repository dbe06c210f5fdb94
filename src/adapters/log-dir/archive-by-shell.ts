// Archives a folder through a shell. kdr builds the archive itself, because a node's image may have neither tar nor
// gzip, and GNU tar fails on a file that a running node appends to. Each file is copied up to its listed size.
import { pipeline, Readable } from 'node:stream'
import { createGzip } from 'node:zlib'
import { inChunksBySize } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { MIB, seconds, TAR_BLOCK_BYTES } from '../../units.ts'
import { readRangeBatch } from './file-ranges.ts'
import type { DiskShell } from './shell.ts'

const EXEC_LIMITS = { bytes: 16 * MIB, files: 100 }

/**
 * Prints the mode, owner, group, time, size and path of each file and folder below $1, following links. An unreadable
 * folder makes it fail, except for lost+found, which only root may enter. The stat of macOS has other options.
 */
const LIST_SCRIPT = `
if stat -Lc %s / > /dev/null 2>&1
then describe() { stat -Lc '%f %u %g %Y %s %n' "$1"; }
else describe() { stat -Lf '%Xp %u %g %m %z %N' "$1"; }
fi
walk() {
  [ -r "$1" ] && [ -x "$1" ] || { echo "cannot read $1" >&2; exit 1; }
  for f in "$1"/* "$1"/.[!.]*; do
    [ "$f" != ./lost+found ] && { [ -f "$f" ] || [ -d "$f" ]; } || continue
    describe "$f" || exit 1
    [ ! -d "$f" ] || walk "$f"
  done
}
cd "$1" && walk . && echo end
`

/** S_IFDIR in a file's mode. */
const DIRECTORY_BIT = 0o40000

const listEntriesByShell = async (run: DiskShell, root: string) => {
  const { code, stdout, stderr } = await run(['sh', '-c', LIST_SCRIPT, 'kdr', root])
  const listError = (why: string) => new KdrError(`cannot list ${root}: ${why}`, { code: 'data-unreachable' })
  const lines = stdout.toString('utf8').trimEnd().split('\n')
  if (lines.pop() !== 'end') throw listError(stderr.trim() || `exit ${code}`)

  return lines.map((line) => {
    const [, hex = '', uid, gid, time, size, path] = /^(\w+) (\d+) (\d+) (-?\d+) (\d+) (\.\/.+)$/.exec(line) ?? []
    if (path === undefined) throw listError('a name has a line break')
    const mode = Number.parseInt(hex, 16)
    const common = { mode: mode & 0o7777, uid: Number(uid), gid: Number(gid), mtime: new Date(seconds(Number(time))) }
    return (mode & DIRECTORY_BIT) === 0
      ? { ...common, type: 'File' as const, path, size: Number(size) }
      : { ...common, type: 'Directory' as const, path: `${path}/`, size: 0 }
  })
}

async function* streamTar(run: DiskShell, root: string): AsyncGenerator<Buffer> {
  const { Header, Pax } = await import('tar/core')
  const { bytes: chunkBytes, files } = EXEC_LIMITS
  // A folder or an empty file gets one empty range, for its header.
  const ranges = (await listEntriesByShell(run, root)).flatMap((entry) =>
    Array.from({ length: Math.ceil(entry.size / chunkBytes) || 1 }, (_, at) => ({
      entry,
      path: `${root}/${entry.path}`,
      from: at * chunkBytes,
      bytes: Math.min(chunkBytes, entry.size - at * chunkBytes),
    })),
  )

  for (const batch of inChunksBySize(ranges, ({ bytes }) => bytes, chunkBytes, files)) {
    const contents = await readRangeBatch(run, batch)
    for (const [at, { entry, from, bytes }] of batch.entries()) {
      if (from === 0) {
        const header = Buffer.alloc(TAR_BLOCK_BYTES)
        const needsPax = new Header(entry).encode(header)
        if (needsPax) yield Buffer.from(new Pax(entry).encode())
        yield header
      }
      // Zeros fill the last block of a file.
      yield Buffer.concat(contents.slice(at, at + 1), Math.ceil(bytes / TAR_BLOCK_BYTES) * TAR_BLOCK_BYTES)
    }
  }
  yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
}

/** Yields a gzipped tar of a folder. Throws `data-unreachable`, and the errors of `run`. */
export async function* archiveFolderByShell(run: DiskShell, root: string): AsyncGenerator<Uint8Array> {
  // An error destroys the last stream too, and so reaches the caller.
  yield* pipeline(Readable.from(streamTar(run, root), { objectMode: false }), createGzip({ level: 1 }), () => {})
}
