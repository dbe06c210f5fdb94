// The files through which several kdr make one backup: a plan for each shard, what each has written, and the plan of the whole. They lie
// beside the archive and go when the backup is sealed.

import type { GenericSchema } from 'valibot'
import { decode, encode } from '../../engine/codec.ts'
import { KdrError, wordsOf } from '../../errors.ts'
import { CHECKSUM_MISMATCH, Checksum, splitChecksum } from '../../model/checksum.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { checkShape, readJson } from '../format/parse-json.ts'

export const PLAN = '.shards.json'

/** `plan`: what a shard has to read. `rows`: the manifest of what it wrote. `done`: written last. */
export const shardFile = (name: string, shard: number, what: 'plan' | 'rows' | 'done'): string => `${name}.shard-${shard}.${what}.json`

/** All these files of a backup, whatever became of it. */
export const isShardFile = (file: string, name: string): boolean => file.startsWith(`${name}.shard`) && file.endsWith('.json')

const LINES = 1000

const lineOf = (json: unknown): string => `${JSON.stringify(json)}\n`

async function* chunksOf(head: object, rows: () => Iterable<unknown>): AsyncGenerator<Buffer> {
  const first = encode(head) as object
  const checksum = new Checksum().add(first)
  for (const row of rows()) checksum.add(encode(row))
  let text = lineOf({ checksum: checksum.end(), ...first })
  let count = 0
  for (const row of rows()) {
    text += lineOf(encode(row))
    count += 1
    if (count % LINES > 0) continue
    yield Buffer.from(text)
    text = ''
  }
  yield Buffer.from(text)
}

/**
 * One line of JSON for `head`, and one for each row; bigints keep their value. The checksum of all lines is in the first one, where no cut can
 * remove it. So `rows` is called twice.
 */
export const putLines = async (store: BackupStore, file: string, head: object, rows: () => Iterable<unknown>, signal: AbortSignal): Promise<void> => {
  await store.put(file, chunksOf(head, rows), signal)
}

export const unreadable = ({ where }: BackupStoreReader, file: string, why: string, cause?: unknown): KdrError =>
  new KdrError(`${file} in ${where} cannot be read: ${why}`, {
    code: 'shard-unreadable',
    exit: 'corrupt',
    hint: 'put back an undamaged copy of this file, or begin again without it',
    cause,
  })

/** What the first line and each later one must look like. */
export interface LineShapes {
  readonly head: GenericSchema
  readonly row: GenericSchema
}

async function* linesOf(store: BackupStoreReader, file: string, signal: AbortSignal): AsyncGenerator<string> {
  let left = Buffer.alloc(0)
  for await (const chunk of store.stream(file, null, signal)) {
    let text = Buffer.concat([left, chunk])
    for (let end = text.indexOf(10); end >= 0; end = text.indexOf(10)) {
      yield text.toString('utf8', 0, end)
      text = text.subarray(end + 1)
    }
    left = Buffer.from(text)
  }
  if (left.length > 0) throw unreadable(store, file, 'it is cut off')
}

/**
 * Calls `row` for every line but the first, and returns that. The rows count only once this has returned. `checksummed` is false for a file of an
 * older kdr. Throws `shard-unreadable`.
 */
export const readLines = async <Head, Row>(
  store: BackupStoreReader,
  file: string,
  shapes: LineShapes,
  row: (value: Row) => void,
  signal: AbortSignal,
): Promise<{ readonly head: Head; readonly checksummed: boolean }> => {
  const broken = (why: string): KdrError => unreadable(store, file, why)
  const checksum = new Checksum()
  let first: { readonly head: Head; readonly checksum: unknown } | null = null
  try {
    for await (const line of linesOf(store, file, signal)) {
      const json = readJson(line, broken)
      if (first === null) {
        const stored = splitChecksum(json)
        checksum.add(stored.content)
        first = { head: checkShape(shapes.head, decode(stored.content), broken) as Head, checksum: stored.checksum }
      } else {
        checksum.add(json)
        row(checkShape(shapes.row, decode(json), broken) as Row)
      }
    }
  } catch (thrown) {
    if (thrown instanceof KdrError) throw thrown
    signal.throwIfAborted()
    throw unreadable(store, file, wordsOf(thrown), thrown)
  }
  if (first === null) throw broken('it is empty')
  if (first.checksum !== undefined && first.checksum !== checksum.end()) throw broken(CHECKSUM_MISMATCH)
  return { head: first.head, checksummed: first.checksum !== undefined }
}
