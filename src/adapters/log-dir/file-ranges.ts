// Reads parts of files through a shell that reaches a node's disks.
import { promisify } from 'node:util'
import { gunzip } from 'node:zlib'
import { sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { DiskShell } from './shell.ts'

const inflate = promisify(gunzip)

export interface FileByteRange {
  readonly path: string
  readonly from: number
  readonly bytes: number
}

/**
 * Defines the shell function `range FILE FROM BYTES`, which prints a part of a file. `dd` seeks to the first block,
 * because BusyBox's `tail -c +N` would read everything before it.
 */
export const RANGE_FUNCTION = `
range() {
  [ "$3" != 0 ] || return 0
  [ "$2" != 0 ] || { head -c "$3" < "$1"; return; }
  dd bs=16384 skip=$(($2 / 16384)) count=$(($3 / 16384 + 2)) < "$1" 2> /dev/null | tail -c "+$(($2 % 16384 + 1))" | head -c "$3"
}
`

/**
 * Prints ranges, each of which takes three arguments. Preallocated files are mostly zeros, so the output is compressed
 * if the image has gzip. It then begins with `z`, and otherwise with `-`.
 */
const READ_SCRIPT = `${RANGE_FUNCTION}
all() { while [ "$#" -gt 2 ]; do range "$1" "$2" "$3"; shift 3; done; }
if gzip -c < /dev/null > /dev/null 2>&1; then printf z; all "$@" | gzip -1 -c; else printf %s -; all "$@"; fi
`

/**
 * Reads these ranges with one command. Throws `data-unreachable` unless it gets exactly the expected number of bytes,
 * and the errors of `run`.
 */
export const readRangeBatch = async (run: DiskShell, ranges: readonly FileByteRange[]): Promise<readonly Buffer[]> => {
  const args = ranges.flatMap(({ path, from, bytes }) => [path, String(from), String(bytes)])
  const { stdout, stderr } = await run(['sh', '-c', READ_SCRIPT, 'kdr', ...args])
  const total = sumBy(ranges, ({ bytes }) => bytes)
  const [mark, body] = [stdout.toString('latin1', 0, 1), stdout.subarray(1)]
  const content = mark === 'z' ? await inflate(body, { maxOutputLength: total + 1 }).catch(() => null) : body
  if (content?.length !== total) {
    const why = stderr.trim().split('\n')[0] || 'it has changed meanwhile, or its disk fails'
    throw new KdrError(`cannot read ${ranges[0]?.path}${ranges.length > 1 ? ' or another file' : ''}: ${why}`, {
      code: 'data-unreachable',
    })
  }

  let end = 0
  return ranges.map(({ bytes }) => {
    end += bytes
    return content.subarray(end - bytes, end)
  })
}
