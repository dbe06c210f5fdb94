// Reads the records of all planned partitions into an archive, a few partitions in parallel. A gap in one partition
// does not stop the others. If kdr cannot write the archive, all stop.
//
// A read plan says which offsets of one partition the backup reads.
import { limitHeapGrowth } from '../../model/memory.ts'
import { formatPartition } from '../../model/partitions.ts'
import { createSharedSignal, forEachConcurrently } from '../../ports/async.ts'
import { MAX_BUFFERED_FETCH_BYTES } from '../../ports/kafka-backup.ts'
import { MIB } from '../../units.ts'
import type { ArchiveSegment } from '../format/manifest.ts'
import { createSegmentRows, type PackedRows, PartitionBackupRows } from '../format/packed-rows.ts'
import { isRepartitionTopic } from '../read/topic-selection.ts'
import type { ArchiveWriter } from '../write/write-archive.ts'
import { GroupPositionCounter } from './consumer-groups.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import { FetchRetryBudget } from './fetch-retries.ts'
import { createFetchSizeEstimator, createRateLimiter, FetchMemoryLimiter } from './fetcher.ts'
import { discardRecreatedTopics, markTruncatedPartitions, type RecordReadJob } from './log-changes.ts'
import type { BackupContext, CreateBackupOptions } from './options.ts'
import { createProgressTracker } from './progress.ts'
import { PartitionBackupReader, type PartitionReadContext } from './read-partition.ts'
import { SegmentSizePolicy } from './segments.ts'
import { createSharedFetches } from './shared-fetches.ts'

/**
 * Returns the indexes of the plans in the order in which to read them. `firstTopic` comes first, together with the
 * repartition topics of Kafka Streams, whose records may soon be deleted. The others follow by size, the largest first,
 * because they take longest.
 */
const orderPartitions = (plans: readonly PartitionReadPlan[], firstTopic: string): Uint32Array => {
  const sizes = new Float64Array(plans.length)
  for (const [index, { topic, start, end, neededBy }] of plans.entries())
    sizes[index] =
      topic === firstTopic || (neededBy !== null && isRepartitionTopic(topic))
        ? Number.POSITIVE_INFINITY
        : Number(end - start)
  return Uint32Array.from(sizes.keys()).sort((a, b) => {
    const [one, other] = [sizes[a] as number, sizes[b] as number]
    return one === other ? a - b : other - one
  })
}

type RecordReadOptions = Pick<
  CreateBackupOptions,
  'bytesPerSecond' | 'parallel' | 'rack' | 'compression' | 'schemasTopic' | 'stallTimeout'
>

/** Reads the partitions in parallel. The results are in the order of `plans`. The first error stops all partitions. */
const readPlannedPartitions = async (
  context: PartitionReadContext,
  { plans, counters }: RecordReadJob,
  options: RecordReadOptions,
  signal: AbortSignal,
) => {
  const failing = new AbortController()
  const combinedSignal = createSharedSignal(signal, failing.signal)
  const results = new PartitionBackupRows()
  /**
   * Tables for the rows that describe a partition's archive segments. They are reused, because each takes a page of
   * memory.
   */
  const spareRows: PackedRows<ArchiveSegment>[] = []
  const order = orderPartitions(plans, options.schemasTopic)
  const takeFirstFetch = createSharedFetches(context, plans, order, combinedSignal)
  await forEachConcurrently(order, Math.min(options.parallel, plans.length), async (index) => {
    if (failing.signal.aborted) return
    try {
      const plan = plans[index] as PartitionReadPlan
      const counter = counters.get(formatPartition(plan)) ?? new GroupPositionCounter([], plan.start)
      const segments = spareRows.pop() ?? createSegmentRows()
      const first = await takeFirstFetch(plan)
      const reader = new PartitionBackupReader(context, plan, counter, combinedSignal, segments, first)
      results.set(index, await reader.read())
      segments.clear()
      spareRows.push(segments)
    } catch (error) {
      failing.abort(error)
    }
  })
  signal.throwIfAborted()
  failing.signal.throwIfAborted()
  return results
}

const MAX_BACKUP_FETCH_BYTES = 4 * MIB

/**
 * Reads the records into the archive, and returns the partitions for the manifest. Afterwards it checks whether a topic
 * was recreated or a log was truncated meanwhile.
 */
export const readRecordsIntoArchive = async (
  { options, ports, report, signal }: BackupContext<RecordReadOptions>,
  job: RecordReadJob,
  writer: ArchiveWriter,
) => {
  // Every batch leaves garbage behind, so V8 would otherwise let the heap grow far beyond what is in use.
  limitHeapGrowth()
  const { backup, kafka, clock } = ports
  const progress = createProgressTracker(job.plans, clock, report)
  const { bytesPerSecond, parallel, rack, compression } = options
  const context = {
    backup,
    kafka,
    clock,
    rack,
    report,
    onCutLost: job.onCutLost,
    progress,
    throttle: createRateLimiter(bytesPerSecond, { fetchBytes: MAX_BACKUP_FETCH_BYTES, parallel }, clock),
    memory: new FetchMemoryLimiter(MAX_BUFFERED_FETCH_BYTES),
    sizeEstimator: await createFetchSizeEstimator(ports, job.plans, signal),
    retryBudget: new FetchRetryBudget(clock, options.stallTimeout),
    sink: { compression, size: new SegmentSizePolicy(), write: writer.addSegment },
  }

  const partitions = await readPlannedPartitions(context, job, options, signal)
  progress.reportNow()
  await discardRecreatedTopics(ports, job, partitions, signal)
  await markTruncatedPartitions(ports, partitions, signal)
  return partitions.list()
}
