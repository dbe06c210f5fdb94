// Finds the groups that only seem to be behind, because the rest of their log has nothing but aborted records and
// transaction markers. A read_committed consumer gets no record there, and many commit only after a record.
import { walkBatches } from '../model/batches/batch.ts'
import { selectCommittedBatches } from '../model/batches/read-committed.ts'
import type { CommittedPosition } from '../model/group-progress.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { KafkaBackupReader } from '../ports/kafka-backup.ts'
import { KIB, MIB } from '../units.ts'

const PARALLEL_TAIL_FETCHES = 8

const isAtAbortedTail = async (
  backup: Pick<KafkaBackupReader, 'fetchRaw'>,
  { topic, partition, committed, end }: CommittedPosition,
  signal: AbortSignal,
): Promise<boolean> => {
  if (end === null) return false
  // The first fetch is small, because it usually finds a record.
  for (let next = committed, maxBytes = KIB; next < end; maxBytes = MIB) {
    signal.throwIfAborted()
    const fetched = await backup.fetchRaw({ topic, partition }, next, { maxBytes, rack: null, once: true }, signal)
    try {
      const selected = selectCommittedBatches(walkBatches(fetched.batches), fetched.aborted, next)
      // A fetch makes no progress at an open transaction, whose records may yet be committed.
      if (fetched.error !== null || selected.next === next) return false
      if (selected.batches.some(({ baseOffset }) => baseOffset < end)) return false
      next = selected.next
    } finally {
      fetched.release()
    }
  }
  return true
}

/** Returns the positions that are proven to have nothing left to read. One that kdr cannot fetch stays behind. */
export const findAbortedTails = async <Position extends CommittedPosition>(
  backup: Pick<KafkaBackupReader, 'fetchRaw'>,
  positions: readonly Position[],
  signal: AbortSignal,
): Promise<readonly Position[]> => {
  const proofs = await mapConcurrently(positions, PARALLEL_TAIL_FETCHES, (each) =>
    isAtAbortedTail(backup, each, signal).catch(() => false),
  )
  return positions.filter((_, at) => proofs[at])
}
