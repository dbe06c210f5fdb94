// Finds logs that were rolled back and have grown past their old end. A node that starts from an old snapshot of its
// disk repeats its leader epochs, so neither the epoch nor the end offset shows that. kdr therefore compares the last
// stored batch with the log. It uses only manifests, because the process that makes backups may have no private key.
import { onCode, onKdrError } from '../../errors.ts'
import { BATCH_ATTRIBUTE, type BatchView, getBatchTimeRange, hasOffsetGaps } from '../../model/batches/batch.ts'
import { formatPartition } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { ParentCandidate } from '../choose/parents.ts'
import { ARCHIVE_FORMAT, type ArchiveManifest, type ArchiveSegment } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { readManifestPair } from '../read/read-archive.ts'
import { validateFetchedBatches } from './batches.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { CreateBackupPorts } from './options.ts'
import { SLOW_FETCH_WAIT_MS } from './probe-log.ts'

const PARALLEL_FETCHES = 16

/** Whether the log has another batch where the segment ends. One that Kafka has removed or rewritten proves nothing. */
const isOtherBatch = (batch: BatchView, segment: ArchiveSegment, logStart: bigint): boolean => {
  const lastOffset = BigInt(segment.lastOffset)
  const isCompacted = hasOffsetGaps(batch) || (batch.attributes & BATCH_ATTRIBUTE.deleteHorizon) !== 0
  if (batch.baseOffset > lastOffset || batch.baseOffset < logStart || isCompacted) return false
  return batch.control || batch.lastOffset !== lastOffset || getBatchTimeRange(batch).max > segment.maxTimestamp
}

const compareLastBatch = async (
  { backup }: CreateBackupPorts,
  plan: PartitionReadPlan,
  segment: ArchiveSegment,
  signal: AbortSignal,
): Promise<'differs' | 'no-evidence' | 'unanswered'> => {
  const offset = BigInt(segment.lastOffset)
  if (offset < plan.logStart) return 'no-evidence'
  const options = { maxBytes: 1, rack: null, wait: SLOW_FETCH_WAIT_MS, uncommitted: true, once: true }
  const fetched = await backup.fetchRaw(plan, offset, options, signal).catch(onKdrError(signal, ({ code }) => code))
  if (typeof fetched === 'string') return fetched === 'no-leader' ? 'unanswered' : 'no-evidence'
  const [batch] = validateFetchedBatches(fetched.batches, offset, fetched.highWatermark).valid
  const differs = batch !== undefined && isOtherBatch(batch, segment, plan.logStart)
  fetched.release()
  return differs ? 'differs' : 'no-evidence'
}

/** Yields the manifests of the chain, the parent's first. An empty backup of the first format changes no log. */
async function* readManifestsBackwards(
  { store }: CreateBackupPorts,
  { manifest, chain }: ParentCandidate,
  signal: AbortSignal,
): AsyncGenerator<ArchiveManifest> {
  yield manifest
  for (const { name, records, format } of chain.slice(0, -1).reverse()) {
    if (records === 0 && format === ARCHIVE_FORMAT) continue
    // A merge may have replaced the archive meanwhile, and a verification reports damage.
    const earlier = await readManifestPair(store, name, signal).catch(
      onCode(null, 'no-such-backup', 'no-such-object', 'archive-corrupt'),
    )
    if (earlier === null) return
    yield earlier.manifest
  }
}

/**
 * Returns the partitions (`orders-3`) whose log no longer has the last batch of the chain. A rollback restarts its node,
 * so kdr protect compares a log again only after it has connected again. The backup must read nothing of the
 * `unanswered` logs: a new last batch would hide a rollback from every later comparison.
 */
export const findRegrownLogs = async (
  ports: CreateBackupPorts,
  parent: ParentCandidate,
  plans: readonly PartitionReadPlan[],
  signal: AbortSignal,
): Promise<Record<'regrown' | 'unanswered', ReadonlySet<string>>> => {
  const { cache } = ports
  const key = `${parent.manifest.chain.id} ${ports.backup.countConnections?.()}`
  const due = cache?.comparedLogs?.key === key ? cache.comparedLogs.unsettled : null
  const [regrown, unanswered] = [new Set<string>(), new Set<string>()]
  if (due?.size === 0) return { regrown, unanswered }

  let pending: number[] = []
  for (const [at, plan] of plans.entries()) {
    if (due?.has(formatPartition(plan)) === false) continue
    if (plan.problem === null) pending.push(at)
    else unanswered.add(formatPartition(plan))
  }

  // The last batch of a quiet partition is in an earlier archive.
  for await (const manifest of readManifestsBackwards(ports, parent, signal)) {
    const findRow = createPartitionFinder(manifest.partitions)
    const restarted = new Set(manifest.restarts?.map(({ topic }) => topic))
    const quiet: number[] = []
    await forEachConcurrently(pending, PARALLEL_FETCHES, async (at) => {
      const plan = plans[at] as PartitionReadPlan
      const row = findRow(plan)
      // `findPartitionBreak` judges recreated topics and shorter logs.
      if (row?.topicId !== plan.topicId || BigInt(row.end) > plan.highWatermark) return
      const segment = row.segments.at(-1)
      if (segment === undefined) {
        if (BigInt(row.start) > plan.logStart && !restarted.has(plan.topic)) quiet.push(at)
        return
      }
      const result = await compareLastBatch(ports, plan, segment, signal)
      if (result === 'differs') regrown.add(formatPartition(plan))
      if (result === 'unanswered') unanswered.add(formatPartition(plan))
    })
    pending = quiet
    if (pending.length === 0) break
  }

  // A regrown log stays unsettled, because this backup may still fail.
  if (cache !== undefined) cache.comparedLogs = { key, unsettled: new Set([...regrown, ...unanswered]) }
  return { regrown, unanswered }
}
