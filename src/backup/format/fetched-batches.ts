// Validates and trims the record batches that a broker sends. A wrong checksum or impossible offsets would otherwise
// show only at a restore, when it is too late. kdr keeps the valid batches before the damage and reports the damage.
import { errorMessage, KdrError } from '../../errors.ts'
import {
  BATCH_FIELD_OFFSET,
  BATCH_MAGIC,
  type BatchView,
  hasValidBatchCrc,
  walkBatches,
} from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../model/batches/records.ts'
import { GAP_REASONS } from './stored-reasons.ts'

interface BatchDamage {
  readonly from: bigint
  /** The offset of the next batch, or null if unknown. */
  readonly next: bigint | null
  readonly why: string
}

interface ValidatedBatches {
  readonly valid: readonly BatchView[]
  readonly damage: BatchDamage | null
}

const OLD_FORMAT_REASON = `${GAP_REASONS.undecodable}: stored in the message format of Kafka 0.10 or older`

/**
 * Skips the messages in the format of Kafka 0.10 or older that begin at byte `at`, and returns the offset after them.
 * That is possible because they store their length at the same position as record batches.
 */
const findOffsetAfterOldFormat = (bytes: Buffer, at: number): bigint | null => {
  let next: bigint | null = null
  while (at + BATCH_FIELD_OFFSET.magic < bytes.length) {
    const offset = bytes.readBigInt64BE(at)
    if (bytes.readInt8(at + BATCH_FIELD_OFFSET.magic) >= BATCH_MAGIC) return offset
    next = offset + 1n
    // The length counts the bytes after its own field, that is, from where a batch has its leader epoch.
    at += BATCH_FIELD_OFFSET.leaderEpoch + Math.max(0, bytes.readInt32BE(at + BATCH_FIELD_OFFSET.length))
  }
  return next
}

const findBatchProblem = (batch: BatchView, minOffset: bigint, highWatermark: bigint): string | null => {
  if (!hasValidBatchCrc(batch.bytes)) return `${GAP_REASONS.undecodable}: the checksum of the batch does not hold`
  // A batch's checksum does not cover its base offset and its length, so the offsets need a check of their own.
  if (batch.lastOffset < minOffset || batch.lastOffset >= highWatermark)
    return `${GAP_REASONS.undecodable}: the batch says that it ends at offset ${batch.lastOffset}`
  return null
}

/** Returns the valid batches at the start of a fetch, and the damage after them. `position` is the fetched offset. */
export const validateFetchedBatches = (bytes: Buffer, position: bigint, highWatermark: bigint): ValidatedBatches => {
  const valid: BatchView[] = []
  let validBytes = 0
  let minOffset = position
  let damage: { readonly from: bigint; readonly end: bigint; readonly why: string } | null = null

  const buildResult = (next: bigint | null): ValidatedBatches => ({
    valid,
    damage: damage === null ? null : { from: damage.from, next, why: damage.why },
  })

  try {
    for (const batch of walkBatches(bytes)) {
      if (damage !== null)
        // The batch after the damaged one shows where reading can continue, if it is valid itself.
        return buildResult(batch.baseOffset > damage.from && hasValidBatchCrc(batch.bytes) ? batch.baseOffset : null)
      const why = findBatchProblem(batch, minOffset, highWatermark)
      if (why === null) {
        valid.push(batch)
        validBytes += batch.bytes.length
        minOffset = batch.lastOffset + 1n
      } else damage = { from: minOffset, end: batch.lastOffset, why }
    }
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    if (damage !== null) return buildResult(null)
    if (error.code === 'old-message-format')
      return {
        valid,
        damage: { from: minOffset, next: findOffsetAfterOldFormat(bytes, validBytes), why: OLD_FORMAT_REASON },
      }
    return { valid, damage: { from: minOffset, next: null, why: `${GAP_REASONS.undecodable}: ${errorMessage(error)}` } }
  }

  // The damaged batch is the last one in this answer, so only its own header says where it ends.
  return buildResult(
    damage !== null && damage.end >= damage.from && damage.end < highWatermark ? damage.end + 1n : null,
  )
}

// kdr rewrites a batch of which only some offsets belong to the backup, for example because DeleteRecords ended within
// it. The whole batch would bring back deleted records, or would be in a chain twice.

/** The largest rewritten batch, which is below Kafka's default max.message.bytes. */
const MAX_REWRITTEN_BATCH_BYTES = 1_000_000

/** Returns the records in batches at their own offsets, without compression. A batch must have consecutive offsets. */
export const encodeAtOwnOffsets = (records: readonly DecodedRecord[], maxBytes: number): readonly Buffer[] => {
  const runs: DecodedRecord[][] = []
  for (const record of records) {
    const last = runs.at(-1)
    if (last?.at(-1)?.offset === record.offset - 1n) last.push(record)
    else runs.push([record])
  }
  const batches = runs.flatMap((run) => encodeBatches(run, { codec: 0, maxBytes }))
  // The checksum of a batch covers neither its base offset nor its leader epoch.
  for (const { batch, baseOffset } of batches) batch.writeBigInt64BE(baseOffset, 0)
  return batches.map(({ batch }) => batch)
}

/** Returns these records of `batch` as batches, at their own offsets. */
export const keepBatchRecords = (batch: BatchView, records: readonly DecodedRecord[]): readonly BatchView[] =>
  encodeAtOwnOffsets(records, MAX_REWRITTEN_BATCH_BYTES).flatMap((bytes) => {
    bytes.writeInt32BE(batch.leaderEpoch, BATCH_FIELD_OFFSET.leaderEpoch)
    return [...walkBatches(bytes)]
  })

/** Returns the records of `batch` that pass the test, at their own offsets. Throws `corrupt-batch`. */
export const filterBatch = (batch: BatchView, isKept: (record: DecodedRecord) => boolean): readonly BatchView[] =>
  keepBatchRecords(batch, decodeRecords(batch).filter(isKept))
