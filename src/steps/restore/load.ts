// The tasks of a restore that write to the partitions: first `preserveOffsets`, then `loadRecords`. The records are
// loaded by this process, or shared among several processes.
//
// To preserve offsets, kdr fills each partition with filler records up to the offset that its first record had in the
// backup (its "base offset"), and then deletes them. Kafka then gives the first restored record its old offset. If the
// old offsets have gaps, as from transactions, the base offset is so high that no record moves to a lower offset.

import { estimateFillerBytes, estimateFillerMemory, openFillerFeed } from '../../backup/restore/batch-feed.ts'
import { isFillerRecord, readBackupRecord, readTargetRecord } from '../../backup/restore/checkpoint.ts'
import { loadPartitions } from '../../backup/restore/load.ts'
import { adviseOnForeignRecords } from '../../backup/restore/options.ts'
import type { PartitionRestorePlan } from '../../backup/restore/plan.ts'
import type { PartitionToLoad } from '../../backup/restore/sender.ts'
import { createBacklogFinder } from '../../backup/restore/share-backlog.ts'
import { LoadSpaceWatch } from '../../backup/restore/space-watch.ts'
import { LOAD_TASK_ID, PRESERVE_OFFSETS_TASK_ID } from '../../backup/restore/task-ids.ts'
import { takesAnyTimestamp } from '../../backup/restore/topic-configs.ts'
import { joinTruncatedBy, sumBy, unique } from '../../collections.ts'
import { act, type Task, type TaskResolution, type WriteTask } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { advise, type Message } from '../../model/advice.ts'
import { DATED_FILLER_TIMESTAMP } from '../../model/batches/rewrite.ts'
import { findBrokerDefaults, type OffsetExtent } from '../../model/contents.ts'
import { hasPolicy } from '../../model/retention.ts'
import type { Survey } from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { DEFAULT_STALL_TIMEOUT_MS } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { formatBytes, formatExactUtcTime, minutes, plural } from '../../units.ts'
import { createClientWriteFinder } from './client-writes.ts'
import {
  checkLoadProgress,
  computeCompareConcurrency,
  countUnloadedRecords,
  describeUnreadableOffsets,
  findTargetExtent,
  formatTargetPartition,
  getPlannedEndOffset,
  getStoredPartition,
  indexTopicPlans,
  listLoadWarnings,
  listPartitionsBeforeBaseOffset,
  maxBigInt,
  noForeignRecordsGuard,
  openStoredPartitions,
  protectTask,
  type RestoreContext,
  type RestoreLoadScope,
  readChosenMetadata,
  restoresData,
  startsBeforeBaseOffset,
  sumPlannedRecords,
  sumUnloadedRecords,
  toTargetPartition,
  toTaskId,
  toUnreadableProgress,
  withPlannedExtents,
} from './context.ts'
import { hasDeletedTopics, watchRecordSpace } from './load-space.ts'
import {
  buildLoadOptions,
  LOAD_TASK_TIMEOUT_MS,
  type LoadSource,
  loadPlannedPartitions,
  samplePartitionPlans,
  waitForHighWatermarks,
} from './loader.ts'
import { waitForOffsets } from './readable-offsets.ts'
import { coordinateLoaderPods, coordinateShards } from './shards/coordinator.ts'

const PARALLEL_FILLER_CHECKS = 8

const adviseStoppingWriters = (plans: readonly PartitionRestorePlan[]): Message =>
  advise`stop the clients that write to it; then ${adviseOnForeignRecords(unique(plans.map(({ target }) => target)))}`

const foreignRecordError = (plan: PartitionRestorePlan, offset: bigint): KdrError => {
  const partition = formatTargetPartition(plan)
  const message = `${partition} has a record at offset ${offset} that another client wrote: kdr deletes nothing there`
  return new KdrError(message, {
    code: 'foreign-write',
    hint: adviseStoppingWriters([plan]),
  })
}

/** Throws unless the records that kdr is about to delete begin and end with filler. A client may have written there. */
const assertOnlyFiller = async (
  world: WriteWorld,
  plan: PartitionRestorePlan,
  { start, end }: OffsetExtent,
  signal: AbortSignal,
): Promise<void> => {
  if (start === end) return
  const last = (end < plan.base ? end : plan.base) - 1n
  for (const offset of new Set([start, last])) {
    const found = await readTargetRecord(world.backup, toTargetPartition(plan), offset, signal)
    if (found === null || !isFillerRecord(found)) throw foreignRecordError(plan, offset)
  }
}

/** Returns a copy of `world` that uses the kind of producer which the cluster is known to accept. */
const withPlannedProducer = (world: WriteWorld, { plan }: RestoreContext): WriteWorld => {
  const { restore } = world.change
  const producer = (signal: AbortSignal) => restore.producer(signal, plan.value().producer)
  return plan.value().producer === 'unassigned'
    ? world
    : { ...world, change: { ...world.change, restore: { ...restore, producer } } }
}

const needsFiller = ({ base }: PartitionRestorePlan): boolean => base > 0n

/**
 * Lists the partitions whose filler must get a segment of its own, so that it does not delay the cleaner. A first record
 * without a timestamp would stay in that segment, and expire with it.
 */
const listCompactedFills = async (
  world: WriteWorld,
  restore: RestoreContext,
  now: Survey,
  plans: readonly PartitionRestorePlan[],
  signal: AbortSignal,
): Promise<ReadonlySet<PartitionRestorePlan>> => {
  const compacted = plans.filter(({ target }) => {
    const { final = {}, load = {} } = indexTopicPlans(restore.plan.value()).get(target) ?? {}
    return hasPolicy('compact', final, findBrokerDefaults(now.contents)) && takesAnyTimestamp(load)
  })
  if (compacted.length === 0) return new Set()
  const stored = await openStoredPartitions(restore, world, signal)
  const firsts = await mapConcurrently(compacted, computeCompareConcurrency(stored.values()), (plan) =>
    readBackupRecord(getStoredPartition(stored, plan), 0, restore.options.toTime, signal),
  )
  return new Set(compacted.filter((_, at) => (firsts[at]?.timestamp ?? -1) > DATED_FILLER_TIMESTAMP))
}

/** Writes filler up to each partition's base offset, and deletes it again. */
const advanceToBaseOffsets = async (world: WriteWorld, restore: RestoreContext, signal: AbortSignal): Promise<void> => {
  const plans = restore.plan.value().partitions.filter(needsFiller)

  // `watch` is set if clients may run during the restore. It takes a topic that they write to out of the plan.
  const { watch } = restore
  const { now, leaders } = await waitForHighWatermarks(world, plans, startsBeforeBaseOffset, signal, watch)
  const pending = listPartitionsBeforeBaseOffset(restore, now)
  await mapConcurrently(pending, PARALLEL_FILLER_CHECKS, (plan) =>
    assertOnlyFiller(world, plan, findTargetExtent(now, plan) ?? { start: 0n, end: 0n }, signal),
  )

  const compacted = await listCompactedFills(world, restore, now, pending, signal)
  const fills = pending.flatMap((plan): PartitionToLoad[] => {
    const { end } = findTargetExtent(now, plan) ?? { end: plan.base }
    if (end >= plan.base) return []
    const [partition, count] = [toTargetPartition(plan), plan.base - end]
    return [
      {
        ...partition,
        leader: leaders.get(partition) ?? -1,
        next: end,
        end: plan.base,
        memory: estimateFillerMemory(count),
        feed: () => openFillerFeed(count, compacted.has(plan) ? DATED_FILLER_TIMESTAMP : undefined),
      },
    ]
  })
  const total = sumBy(fills, ({ next, end }) => Number(end - next))
  const ports = { clock: world.clock, restore: world.change.restore }
  const watched = fills.map(({ topic, partition, end }) => ({
    topic,
    partition,
    estimateRest: (reached: bigint) => estimateFillerBytes(Number(end - reached)),
  }))
  const space = new LoadSpaceWatch(world, watched, {
    run: world.run,
    workers: 1,
    hasDeleted: hasDeletedTopics(restore),
  })
  const options = {
    ...buildLoadOptions(world, null, { total, unit: 'offsets' }),
    onForeignWrite: watch?.exclude,
    space,
  }
  await loadPartitions(fills, ports, options, signal)

  // List the partitions again, because `watch` may have taken topics out of the plan meanwhile.
  const deletions = listPartitionsBeforeBaseOffset(restore, now).map((plan) => ({
    ...toTargetPartition(plan),
    before: plan.base,
  }))
  await world.change.restore.deleteRecords(deletions, signal)
}

/** Wraps a task's `resolve`, so that it runs only once the offsets of the needed partitions can be read. */
const resolveWithOffsets =
  (
    restore: RestoreContext,
    resolve: (now: Survey, world: ReadWorld, signal: AbortSignal) => Promise<TaskResolution<RestoreLoadScope>>,
    isNeeded = (_: PartitionRestorePlan) => true,
  ) =>
  async (world: ReadWorld): Promise<TaskResolution<RestoreLoadScope>> => {
    if (!restoresData(restore)) return { nothing: 'no data is restored' }
    const signal = world.clock.deadline(LOAD_TASK_TIMEOUT_MS)
    const listRemainingPartitions = async (now: Survey) => {
      await restore.watch?.check(now, world, signal)
      return restore.plan.value().partitions
    }
    // Wait for all partitions, although this task needs only some. Each one that appears extends the wait, and the
    // safety check before the write reads them all.
    const { now } = await waitForOffsets(world, listRemainingPartitions, signal)
    const unreadable = describeUnreadableOffsets(now, restore.plan.value().partitions.filter(isNeeded))
    return unreadable === null ? resolve(now, world, signal) : { unknown: unreadable }
  }

type BaseOffsetSpec = Pick<WriteTask<unknown>, 'id' | 'title' | 'why' | 'recheckOnResume' | 'keepsTarget'>

/** Builds a task that makes every partition begin at its base offset. */
const buildBaseOffsetTask = (restore: RestoreContext, spec: BaseOffsetSpec): Task =>
  act<RestoreLoadScope>({
    ...spec,
    brief: true,
    effect: 'change',
    aspects: ['contents'],
    ...protectTask(restore, noForeignRecordsGuard(restore)),
    budget: { expected: minutes(1), deadline: LOAD_TASK_TIMEOUT_MS, settleTimeout: DEFAULT_STALL_TIMEOUT_MS },
    resolve: resolveWithOffsets(
      restore,
      async (now) => {
        const left = listPartitionsBeforeBaseOffset(restore, now)
        if (left.length === 0) return { nothing: 'every partition is already at its offset' }
        const records = sumBy(left, (plan) => Number(plan.base - (findTargetExtent(now, plan)?.start ?? 0n)))
        return { target: { partitions: left.length, records } }
      },
      needsFiller,
    ),
    // There is no command to show: Kafka has no tool that fills a partition up to an offset.
    preview: ({ partitions, records }) => ({
      sentence: `fill ${plural(partitions, 'partition')} with up to ${records} empty records, then delete them`,
      outcome: 'no record gets a lower offset than it had',
    }),
    act: (world, _, signal) => advanceToBaseOffsets(withPlannedProducer(world, restore), restore, signal),
    expect: (now) =>
      withPlannedExtents(restore, now, ({ base }, extent) =>
        extent.start < base ? { start: base, end: maxBigInt(extent.end, base) } : extent,
      ),
    done: (now) => {
      const unreadable = describeUnreadableOffsets(now, restore.plan.value().partitions)
      if (unreadable !== null) return toUnreadableProgress(restore, unreadable)
      const left = listPartitionsBeforeBaseOffset(restore, now).length
      return left === 0
        ? { state: 'done', detail: 'every partition begins at the offset of its first record' }
        : { state: 'not-started', detail: `${plural(left, 'partition')} not there yet` }
    },
  })

/**
 * Builds the task that advances each partition to the offset of its first record.
 *
 * A broker that dies can forget that the filler was deleted, so a resume checks this task again. If clients may run
 * during the restore, the later task `deleteReturnedFiller` makes that check instead, because a resume must first learn
 * which topics have been replaced since.
 */
export const preserveOffsets = (restore: RestoreContext): Task =>
  buildBaseOffsetTask(restore, {
    id: toTaskId(restore, PRESERVE_OFFSETS_TASK_ID),
    title: 'Advance the partitions to the offsets of their first records',
    why: 'Otherwise a position that Flink or Connect has stored outside Kafka would skip records.',
    ...(restore.watch === undefined ? { recheckOnResume: 'even-if-closed' } : { keepsTarget: true }),
  })

/** Builds the task that deletes the filler again if a broker crash has brought it back. */
export const deleteReturnedFiller = (restore: RestoreContext): Task =>
  buildBaseOffsetTask(restore, {
    id: toTaskId(restore, 'delete-returned-filler'),
    title: 'Delete the offset padding again after a broker crash',
    why: 'A broker that dies can forget that kdr has deleted the empty records which preserve the offsets.',
    recheckOnResume: 'even-if-closed',
  })

/** Loads the records with Kubernetes pods, in this process alone, or together with the processes of other shards. */
const loadAllRecords = async (world: WriteWorld, restore: RestoreContext, signal: AbortSignal): Promise<void> => {
  const { options, sharing } = restore
  const plan = restore.plan.value()
  const { shards = 1 } = options
  const stored = await openStoredPartitions(restore, world, signal)
  const workers = options.pods?.workers ?? shards
  const source: LoadSource = {
    options,
    stored,
    space: watchRecordSpace(world, plan.partitions, stored, {
      run: world.run,
      workers,
      hasDeleted: hasDeletedTopics(restore),
    }),
    findBacklog: createBacklogFinder(await readChosenMetadata(restore, world, signal)),
  }
  if (options.pods !== undefined) {
    if (sharing?.loaders === undefined)
      throw new KdrError('this run began with pods, and cannot continue here', { code: 'no-store', exit: 'usage' })
    await coordinateLoaderPods({ world, restore, sharing, source }, sharing.loaders, signal)
  } else if (shards === 1) {
    await loadPlannedPartitions(world, { ...source, watch: restore.watch }, plan.partitions, {}, signal)
    restore.watch?.markLoaded()
  } else if (sharing === undefined)
    throw new KdrError('this run began with several kdr, and cannot continue here', { code: 'no-store', exit: 'usage' })
  else await coordinateShards({ world, restore, sharing, source }, shards, signal)
}

const describeTimeLimit = ({ fromTime, toTime }: RestoreContext['options']): string =>
  (fromTime === undefined ? '' : `, from ${formatExactUtcTime(fromTime)}`) +
  (toTime === null ? '' : `, up to ${formatExactUtcTime(toTime)}`)

const describeLoadRate = ({ bytesPerSecond, shards = 1, pods }: RestoreContext['options']): string => {
  const rate =
    bytesPerSecond === null ? 'as fast as the brokers take them' : `at ${formatBytes(bytesPerSecond)} /s at most`
  if (pods !== undefined)
    return `${rate}, by ${plural(pods.workers, 'pod')} in the cluster; existing records are not loaded again`
  if (shards === 1) return rate
  const scope = bytesPerSecond === null ? '' : ' for each kdr'
  return `${rate}${scope}, in ${shards} shards: this kdr loads the first one`
}

/**
 * Returns the check that blocks a load if a client has written to its partitions. The guards cannot see that client,
 * because kdr itself may be the producer of a topic that it loads. Its records would count as loaded ones.
 */
const createClientWriteCheck = (restore: RestoreContext) => {
  const finder = createClientWriteFinder(restore)
  return async (now: Survey, world: ReadWorld, signal: AbortSignal) => {
    // `watch` has just taken such topics out of the plan. Pods compare their own partitions, close to the store.
    if (restore.watch !== undefined || restore.options.pods !== undefined) return null
    // Each comparison reads a segment of the backup, so take only a sample of the partitions that seem to be loaded.
    const { partitions } = restore.plan.value()
    const sample = new Set(samplePartitionPlans(partitions))
    const suspects = partitions.filter(
      (plan) => sample.has(plan) || findTargetExtent(now, plan)?.end !== getPlannedEndOffset(plan),
    )
    const written = await finder.find(now, suspects, world, signal)
    if (written.length === 0) return null
    const names = joinTruncatedBy(written, formatTargetPartition, 3)
    return {
      blocked: `another client writes to ${names}: kdr has found records there that are not in the backup`,
      hint: adviseStoppingWriters(written),
    }
  }
}

export const loadRecords = (restore: RestoreContext): Task => {
  const checkClientWrites = createClientWriteCheck(restore)
  return act<RestoreLoadScope>({
    id: toTaskId(restore, LOAD_TASK_ID),
    keepsTarget: restore.watch !== undefined,
    closes: 'earlier-steps',
    title: 'Load the records',
    brief: true,
    why:
      'kdr loads records unchanged, with their checksums. ' +
      'It compares records that are already there, and does not load them again.',
    effect: 'change',
    aspects: ['contents'],
    ...protectTask(restore, noForeignRecordsGuard(restore)),
    budget: { expected: minutes(10), deadline: LOAD_TASK_TIMEOUT_MS, settleTimeout: DEFAULT_STALL_TIMEOUT_MS },
    resolve: resolveWithOffsets(restore, async (now, world, signal) => {
      const refusal = await checkClientWrites(now, world, signal)
      if (refusal !== null) return refusal
      const { partitions } = restore.plan.value()
      const left = partitions.filter((plan) => countUnloadedRecords(now, plan) > 0n)
      if (left.length === 0) return { nothing: 'every partition already has its records' }
      // With pods, show the totals instead of what is left. Pods keep loading while kdr waits for an approval, and kdr
      // would ask again whenever the number changed.
      if (restore.options.pods !== undefined)
        return { target: { partitions: partitions.length, records: sumPlannedRecords(partitions) } }
      return { target: { partitions: left.length, records: sumUnloadedRecords(now, left) } }
    }),
    preview: ({ partitions, records }) => ({
      sentence: `load ${plural(records, 'record')} into ${plural(partitions, 'partition')}${describeTimeLimit(restore.options)}`,
      outcome: describeLoadRate(restore.options),
      changes: listLoadWarnings(restore),
    }),
    act: (world, _, signal) => loadAllRecords(withPlannedProducer(world, restore), restore, signal),
    expect: (now) =>
      withPlannedExtents(restore, now, (plan, extent) => ({
        start: maxBigInt(extent.start, plan.base),
        end: getPlannedEndOffset(plan),
      })),
    done: (now) => checkLoadProgress(restore, now),
  })
}
