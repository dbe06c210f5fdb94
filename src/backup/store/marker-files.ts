// Writes and reads files of JSON Lines with a checksum. When several kdr processes share a backup, restore or
// verification, they coordinate through such files in the backup store. This file also names the folder for the marker
// files of Kubernetes Jobs.
import type { GenericSchema } from 'valibot'
import { inChunks } from '../../collections.ts'
import { decodeJournalValue, encodeJournalValue } from '../../engine/journal-values.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { CHECKSUM_MISMATCH_TEXT, JsonChecksum, splitChecksum } from '../../model/formats/checksum.ts'
import type { BackupStore, BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { days, type Instant } from '../../units.ts'
import { parseJsonOrThrow, validateStoredJson } from '../format/json.ts'

/** The schemas of the first line and of each later one. */
interface JsonLinesSchema {
  readonly head: GenericSchema
  readonly row: GenericSchema
}

const LINES_PER_CHUNK = 1000

const formatJsonLine = (json: unknown): string => `${JSON.stringify(json)}\n`

async function* serializeJsonLines(head: object, rows: () => Iterable<unknown>): AsyncGenerator<Buffer> {
  const first = encodeJournalValue(head) as object
  const checksum = new JsonChecksum().add(first)
  for (const row of rows()) checksum.add(encodeJournalValue(row))
  yield Buffer.from(formatJsonLine({ checksum: checksum.end(), ...first }))
  for (const chunk of inChunks(rows(), LINES_PER_CHUNK))
    yield Buffer.from(chunk.map((row) => formatJsonLine(encodeJournalValue(row))).join(''))
}

/**
 * Writes one line of JSON for `head`, and one for each row. Bigints keep their value. The checksum of all lines goes
 * into the first one, where a truncation cannot remove it. `rows` is therefore called twice: once for the checksum, and
 * once to write.
 */
export const writeChecksummedLines = (
  store: BackupStore,
  file: string,
  head: object,
  rows: () => Iterable<unknown>,
  signal: AbortSignal,
) => store.put(file, serializeJsonLines(head, rows), signal)

export const unreadableShardFileError = (
  { location }: BackupStoreReader,
  file: string,
  why: string,
  cause?: unknown,
): KdrError =>
  new KdrError(`${file} in ${location} cannot be read: ${why}`, {
    code: 'shard-unreadable',
    exit: 'corrupt',
    hint: 'put back an intact copy of this file, or begin again without it',
    cause,
  })

async function* streamLines(store: BackupStoreReader, file: string, signal: AbortSignal): AsyncGenerator<string> {
  let partialLine = Buffer.alloc(0)
  for await (const chunk of store.stream(file, null, signal)) {
    let text = Buffer.concat([partialLine, chunk])
    for (let end = text.indexOf(10); end >= 0; end = text.indexOf(10)) {
      yield text.toString('utf8', 0, end)
      text = text.subarray(end + 1)
    }
    partialLine = Buffer.from(text)
  }
  if (partialLine.length > 0) throw unreadableShardFileError(store, file, 'it is cut off')
}

/**
 * Calls `row` for every line but the first, and returns the first as `head`. Trust the rows only once this has
 * returned. `checksummed` is false for a file of an older kdr. Throws `shard-unreadable`.
 */
export const readChecksummedLines = async <Head, Row>(
  store: BackupStoreReader,
  file: string,
  schemas: JsonLinesSchema,
  row: (value: Row) => void,
  signal: AbortSignal,
): Promise<{ readonly head: Head; readonly checksummed: boolean }> => {
  const toError = (why: string): KdrError => unreadableShardFileError(store, file, why)
  const checksum = new JsonChecksum()
  let first: { readonly head: Head; readonly checksum: unknown } | null = null

  try {
    for await (const line of streamLines(store, file, signal)) {
      const json = parseJsonOrThrow(line, toError)
      if (first === null) {
        const stored = splitChecksum(json)
        checksum.add(stored.content)
        first = {
          head: validateStoredJson(schemas.head, decodeJournalValue(stored.content), toError) as Head,
          checksum: stored.checksum,
        }
      } else {
        checksum.add(json)
        row(validateStoredJson(schemas.row, decodeJournalValue(json), toError) as Row)
      }
    }
  } catch (error) {
    if (error instanceof KdrError) throw error
    signal.throwIfAborted()
    throw unreadableShardFileError(store, file, errorMessage(error), error)
  }
  if (first === null) throw toError('it is empty')
  if (first.checksum !== undefined && first.checksum !== checksum.end()) throw toError(CHECKSUM_MISMATCH_TEXT)
  return { head: first.head, checksummed: first.checksum !== undefined }
}

export const JOB_MARKERS_FOLDER = 'jobs/'

/** The age at which a marker may be deleted, because no Job runs for so long. */
const JOB_MARKER_MAX_AGE_MS = days(7)

export const isOldJobMarker = ({ modified }: StoredObject, now: Instant): boolean =>
  modified < now - JOB_MARKER_MAX_AGE_MS
