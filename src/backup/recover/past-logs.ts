// Finds out how far the logs still have the records that they had when a snapshot saved a group's offsets. An empty
// start, an unclean election or a rollback keeps the topic id, and new records soon reach the old offsets again.

import { PartitionMap, type ReadonlyPartitionMap } from '../../model/partitions.ts'
import { compareLogs, type LogContinuation, type LogPorts } from '../continuation/compare-logs.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { linkBackups, listChain } from '../read/links.ts'
import { readManifestPair } from '../read/read-archive.ts'
import { readAllNotes } from '../store/reset-notes.ts'
import type { OffsetSnapshot, PastOffset } from './offset-history.ts'
import { listNotedLoads } from './topic-loads.ts'

/** `sameUntil` is that of `placeOldOffset`. With `isUnchecked`, kdr has seen only that the log is long enough. */
type PastLog = { readonly sameUntil: bigint | null; readonly isUnchecked?: true } | { readonly unread: true }

/** Returns the leader epoch in which the log had reached each offset, or null if it is not known. */
const listEpochs = async ({ store }: LogPorts, offsets: readonly PastOffset[], signal: AbortSignal) => {
  // An offset that a recovery has translated belongs to the log that the recovery has loaded.
  const notes = offsets.some(({ log }) => log === undefined) ? await readAllNotes(store, signal) : []
  return offsets.map(({ topic, partition, topicId, log }) => {
    if (log !== undefined) return log.epoch
    const load = listNotedLoads(notes, [], topic).find(({ id }) => id === topicId)
    const epoch = load?.logs.find(([each]) => each === partition)?.[3] ?? -1
    return epoch < 0 ? null : epoch
  })
}

/** With a backup, kdr also compares the records, which alone show a rollback. */
const openRecordComparison = async ({ store }: LogPorts, { kind, name }: OffsetSnapshot, signal: AbortSignal) => {
  if (kind !== 'backup') return undefined
  const { manifest, backupManifest } = await readManifestPair(store, name, signal)
  const chain = listChain(backupManifest, linkBackups(await scanStoreFor(store, { around: [name] }, signal)))
  return { manifest, chain, isDue: () => true, search: { timeLimit: Number.POSITIVE_INFINITY } }
}

const toPastLog = ({ offset, log }: PastOffset, verdict: LogContinuation, hasRecords: boolean): PastLog => {
  // The offset was outside its log even then, so it is from a still earlier one.
  if (offset > (log?.end ?? offset) || verdict.kind === 'differs') return { sameUntil: null }
  if (verdict.kind === 'cut') return { sameUntil: verdict.isExact ? verdict.kept : null }
  if (verdict.kind === 'continues') return { sameUntil: offset }
  if (verdict.part !== 'epoch') return { unread: true }
  return hasRecords ? { sameUntil: offset } : { sameUntil: offset, isUnchecked: true }
}

/**
 * Compares the logs up to the offsets of this snapshot, whose topics must still have their ids. Throws the errors of
 * Kafka and the store.
 */
export const comparePastLogs = async (
  ports: LogPorts,
  snapshot: OffsetSnapshot,
  signal: AbortSignal,
): Promise<ReadonlyPartitionMap<PastLog>> => {
  const { offsets } = snapshot
  const epochs = await listEpochs(ports, offsets, signal)
  const logs = offsets.map(({ topic, partition, topicId, offset, log }, at) => ({
    ...{ topic, partition, topicId },
    logStart: log?.start ?? 0n,
    end: offset,
    epoch: epochs[at] ?? null,
  }))
  const comparison = await openRecordComparison(ports, snapshot, signal)
  const verdicts = await compareLogs(ports, logs, comparison, signal)
  return new PartitionMap(
    offsets.map((past) => {
      const hasRecords = comparison !== undefined && past.log !== undefined
      return [past, toPastLog(past, verdicts.get(past) as LogContinuation, hasRecords)]
    }),
  )
}
