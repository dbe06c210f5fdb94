// Encodes, decodes and compares the copy of a run's journal in the backup store, through which colleagues follow and
// resume the run. A copy is a header of one line, then the whole journal, compressed, and encrypted where backups are.
// The header stays readable, so a machine without the key can still compare its own journal.
//
// A turn is the part of a journal that one process wrote: it begins with `run.started` or `run.resumed`.
import { gunzipSync, gzipSync } from 'node:zlib'
import * as v from 'valibot'
import { hashJournalLine, type JournalLine } from '../../engine/journal.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { EXIT_CODES, KdrError } from '../../errors.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { RunStore } from '../../ports/run-store.ts'
import type { ProcessIdentity } from '../../ports/workers.ts'
import { MIB } from '../../units.ts'
import type { ArchiveEncrypter, ArchiveKeyring } from '../format/encryption.ts'
import { parseJsonOrThrow, validateStoredJson } from '../format/json.ts'

export const JOURNAL_COPIES_FOLDER = 'runs/journals/'

const COPY_FORMAT = 'kdr/journal-copy/1'
const MAX_JOURNAL_BYTES = 500 * MIB

const lineSchema = v.object({ seq: v.number(), sha256: v.string() })
type JournalPosition = v.InferOutput<typeof lineSchema>

const headerSchema = v.object({
  format: v.literal(COPY_FORMAT, 'a later kdr may have written it'),
  /** Who wrote the last turn, as `user@host`. */
  by: v.string(),
  /** The line with which the last turn begins. */
  turn: lineSchema,
  /** The last line of the journal. */
  last: lineSchema,
  /** Whether the process of the last turn has ended, so that the copy has everything that it wrote. */
  complete: v.boolean(),
  /** Whether the run has ended for good, so that it cannot be resumed. */
  final: v.boolean(),
  /** The public keys for which the copy is encrypted, or `passphrase`. The list is empty without encryption. */
  recipients: v.array(v.string()),
  /** With a passphrase, the private key of the copy, encrypted with that passphrase and in base64. Otherwise null. */
  key: v.nullable(v.string()),
})
export type JournalCopyHeader = v.InferOutput<typeof headerSchema>

/**
 * The local record of one turn. It stays in kdr's state folder until the store has the turn's journal and its lock is
 * released.
 */
export interface RunTurn {
  readonly run: string
  readonly process: ProcessIdentity
  /** The turn's first line in the journal. */
  readonly begins: JournalPosition
  readonly targets: readonly TargetIdentity[]
  /** The Kafka cluster id that the run has seen for each of the clusters that it works on. */
  readonly clusterIds?: readonly { readonly target: TargetIdentity; readonly id: string }[]
  /** The run whose lock this one may take, from --take-over. */
  readonly takeOver: string | null
}

export const toTurnFileName = ({ run, begins }: RunTurn): string => `${run}.${begins.sha256.slice(0, 16)}`

/** Returns the lines of a run's journal on this machine, or none if it has no such run. */
export const readLocalLines = (runs: RunStore, run: string): readonly string[] => {
  try {
    return runs.find(run).read().lines
  } catch {
    return []
  }
}

/** Returns a test for the type of a line. It reads only the start, because a line may have megabytes. */
const isLineOf = (types: RegExp) => (text: string) => types.test(text.slice(0, 200))
const isTurnLine = isLineOf(/"type":"run\.(started|resumed)"/)
const isEndLine = isLineOf(/"type":"run\.finished"/)

const toPosition = (lines: readonly string[], seq: number): JournalPosition => ({
  seq,
  sha256: hashJournalLine(lines[seq] ?? ''),
})

/**
 * Returns whether the journal has this line. Each line contains the hash of the one before, so the journal then has all
 * earlier lines too.
 */
const hasJournalLine = (lines: readonly string[], { seq, sha256 }: JournalPosition): boolean =>
  seq < lines.length && toPosition(lines, seq).sha256 === sha256

/** Returns the position of the line with which the last turn begins. */
export const findLastTurn = (lines: readonly string[]): JournalPosition =>
  toPosition(lines, lines.findLastIndex(isTurnLine))

/** Returns the journal up to the end of this turn, or nothing if it does not have the turn. */
export const cutAfterTurn = (lines: readonly string[], turn: JournalPosition): readonly string[] => {
  if (!hasJournalLine(lines, turn)) return []
  const next = lines.findIndex((text, seq) => seq > turn.seq && isTurnLine(text))
  return next < 0 ? lines : lines.slice(0, next)
}

/** Returns the `run.finished` line of the last turn as it is stored, or null if that turn has no end. */
export const findTurnEnd = (lines: readonly string[]) => {
  const text = lines.slice(lines.findLastIndex(isTurnLine) + 1).findLast(isEndLine)
  return text === undefined ? null : (JSON.parse(text) as Extract<JournalLine, { readonly type: 'run.finished' }>)
}

/** Returns whether the last turn ended without any change because another run had the cluster's lock. */
export const isRefusedTurn = (lines: readonly string[]): boolean =>
  findTurnEnd(lines)?.exitCode === EXIT_CODES.locked.code

/**
 * Compares the local journal with the copy in the store. `ahead` means that the local journal should be uploaded, and
 * `behind` means that the store's journal counts.
 *
 * A local journal that has taken the run over is ahead even if it lacks the last lines of the former holder, unless
 * that holder has finished the run. A turn that was refused because the cluster was locked never makes a journal ahead.
 */
export const compareJournalWithCopy = (
  lines: readonly string[],
  copy: JournalCopyHeader | null,
): 'same' | 'ahead' | 'behind' => {
  const lastTurnSeq = lines.findLastIndex(isTurnLine)
  if (lastTurnSeq < 0) return 'behind'
  if (lastTurnSeq > (copy?.turn.seq ?? -1) && isRefusedTurn(lines))
    return compareJournalWithCopy(lines.slice(0, lastTurnSeq), copy)
  if (copy === null) return 'ahead'
  if (hasJournalLine(lines, copy.last)) return lines.length === copy.last.seq + 1 ? 'same' : 'ahead'
  return hasJournalLine(lines, copy.turn) && lastTurnSeq > copy.turn.seq && !copy.final ? 'ahead' : 'behind'
}

/** Builds the content of a copy, and returns it with its header. */
export const encodeJournalCopy = async (
  lines: readonly string[],
  { by, complete }: Pick<JournalCopyHeader, 'by' | 'complete'>,
  encrypter: ArchiveEncrypter | null,
): Promise<{ readonly header: JournalCopyHeader; readonly content: Buffer }> => {
  const end = findTurnEnd(lines)
  const header: JournalCopyHeader = {
    format: COPY_FORMAT,
    by,
    turn: findLastTurn(lines),
    last: toPosition(lines, lines.length - 1),
    complete,
    final: end !== null && isRunFinal(end),
    recipients: [...(encrypter?.recipients ?? [])],
    key: encrypter?.keys[0]?.content.toString('base64') ?? null,
  }

  const packed = gzipSync(`${lines.join('\n')}\n`)
  const body = (await encrypter?.encrypt([packed])) ?? packed
  return { header, content: Buffer.concat([Buffer.from(`${JSON.stringify(header)}\n`), body]) }
}

const damagedCopyError = (why: string): KdrError =>
  new KdrError(`the copy of the journal is corrupted: ${why}`, { code: 'journal-corrupt', exit: 'corrupt' })

/** Parses the header of a copy. Throws `journal-corrupt`. */
export const parseCopyHeader = (content: Buffer): JournalCopyHeader => {
  const text = content.toString('utf8', 0, Math.max(0, content.indexOf('\n')))
  return validateStoredJson(headerSchema, parseJsonOrThrow(text, damagedCopyError), damagedCopyError)
}

/** Returns the lines of the journal in a copy. Throws `wrong-key`, `journal-corrupt`. */
export const decodeJournalCopy = async (
  content: Buffer,
  openKeyring: () => Promise<ArchiveKeyring>,
): Promise<readonly string[]> => {
  const { recipients, key, last } = parseCopyHeader(content)
  const body = Buffer.from(content.subarray(content.indexOf('\n') + 1))
  const identity = key === null ? null : Buffer.from(key, 'base64')
  const packed = recipients.length === 0 ? body : await (await (await openKeyring()).unlock(identity)).decrypt(body)
  const lines = unpackLines(packed)
  if (lines.length !== last.seq + 1 || !hasJournalLine(lines, last))
    throw damagedCopyError('its lines do not match its header')
  return lines
}

/** Returns no lines if the content could not be decrypted or unpacked. The caller reports that as damage. */
const unpackLines = (packed: Buffer | null): readonly string[] => {
  try {
    return String(gunzipSync(packed ?? '', { maxOutputLength: MAX_JOURNAL_BYTES }))
      .split('\n')
      .slice(0, -1)
  } catch {
    return []
  }
}
