// The steps that write to the partitions: preserve the offsets, then load the records, alone or in shards.
// To preserve offsets, kdr fills each partition with empty records up to its first offset and deletes them again.
// Kafka then gives the first record its old offset.
import { estimateFillerMemory, openFillerFeed } from '../../backup/restore/batch-feed.ts'
import { isFillerRecord, readTargetRecord } from '../../backup/restore/checkpoint.ts'
import { loadPartitions } from '../../backup/restore/load.ts'
import type { PartitionRestorePlan, RestorePlan } from '../../backup/restore/plan.ts'
import type { PartitionToLoad } from '../../backup/restore/sender.ts'
import { act, type Step, type StepProgress } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { formatBytes, minutes, plural } from '../../units.ts'
import { coordinateLoaderPods, coordinateShards } from '../shards/coordinator.ts'
import {
  checkLoadProgress,
  countUnloadedRecords,
  describeUnreadableOffsets,
  findTargetExtent,
  formatTargetPartition,
  getPlannedEndOffset,
  indexStoredPartitions,
  listPartitionsBeforeBase,
  maxBigInt,
  noForeignRecordsGuard,
  openChosenChain,
  type RestoreContext,
  type RestoreLoadScope,
  restoresData,
  startsBeforeBase,
  toTargetPartition,
  withPlannedExtents,
} from './context.ts'
import { buildLoadOptions, LOAD_STEP_TIMEOUT_MS, type LoadSource, loadPlannedPartitions, waitForReplicatedEnds } from './loader.ts'

const PARALLEL_FILLER_CHECKS = 8

/** kdr deletes only its own empty records: another client may have written to the topic since kdr created it. */
const assertOnlyFiller = async (world: WriteWorld, plan: PartitionRestorePlan, { start, end }: OffsetExtent, signal: AbortSignal): Promise<void> => {
  if (start === end) return
  const last = (end < plan.base ? end : plan.base) - 1n
  for (const offset of new Set([start, last])) {
    const found = await readTargetRecord(world.backup, toTargetPartition(plan), offset, signal)
    if (found !== null && isFillerRecord(found)) continue
    throw new KdrError(`${formatTargetPartition(plan)} has a record at offset ${offset} that another client wrote: kdr deletes nothing there`, {
      code: 'foreign-write',
      hint: 'stop the clients that write to it, then restore with --existing recreate, --topic-prefix or --offsets mapped',
    })
  }
}

const advanceToBaseOffsets = async (world: WriteWorld, restore: RestoreContext, signal: AbortSignal): Promise<void> => {
  const plans = restore.plan.value().partitions.filter(({ how, base }) => how === 'preserved' && base > 0n)
  const { now, leaders } = await waitForReplicatedEnds(world, plans, startsBeforeBase, signal)
  const pending = plans.filter((plan) => startsBeforeBase(now, plan))
  await mapConcurrently(pending, PARALLEL_FILLER_CHECKS, (plan) => assertOnlyFiller(world, plan, findTargetExtent(now, plan) ?? { start: 0n, end: 0n }, signal))
  const fills = pending.flatMap((plan): PartitionToLoad[] => {
    const { end } = findTargetExtent(now, plan) ?? { end: plan.base }
    return end >= plan.base
      ? []
      : [
          {
            ...toTargetPartition(plan),
            leader: leaders.get(toTargetPartition(plan)) ?? -1,
            next: end,
            end: plan.base,
            memory: estimateFillerMemory(plan.base - end),
            feed: () => openFillerFeed(plan.base - end),
          },
        ]
  })
  const total = fills.reduce((sum, { next, end }) => sum + Number(end - next), 0)
  const ports = { clock: world.clock, restore: world.change.restore }
  await loadPartitions(fills, ports, { ...buildLoadOptions(world, restore, { total, unit: 'offsets' }), bytesPerSecond: null }, signal)
  await world.change.restore.deleteRecords(
    pending.map((plan) => ({ ...toTargetPartition(plan), before: plan.base })),
    signal,
  )
}

export const preserveOffsets = (restore: RestoreContext): Step =>
  act<RestoreLoadScope>({
    id: 'preserve-offsets',
    title: 'Advance the partitions to the offsets of their first records',
    why: 'Every record keeps its offset. Consumers, Flink and Connect continue without translated offsets.',
    effect: 'change',
    recheckOnResume: true,
    aspects: ['contents'],
    guards: [noForeignRecordsGuard(restore)],
    budget: { expected: minutes(1), deadline: LOAD_STEP_TIMEOUT_MS },
    resolve: async (world) => {
      if (!restoresData(restore)) return { nothing: 'no data is restored' }
      const now = await world.survey(['contents'])
      const unreadable = describeUnreadableOffsets(restore, now)
      if (unreadable !== null) return { unknown: unreadable }
      const left = listPartitionsBeforeBase(restore, now)
      if (left.length === 0) return { nothing: 'every partition is already at its offset' }
      const records = left.reduce((sum, plan) => sum + Number(plan.base - (findTargetExtent(now, plan)?.start ?? 0n)), 0)
      return { target: { partitions: left.length, records } }
    },
    // No tool of Kafka's fills a partition up to an offset.
    preview: ({ partitions, records }) => ({
      sentence: `fill ${plural(partitions, 'partition')} with up to ${records} empty records, then delete them`,
      changes: ['the first restored record gets its old offset'],
    }),
    act: (world, _, signal) => advanceToBaseOffsets(world, restore, signal),
    expect: (now) =>
      withPlannedExtents(restore, now, ({ how, base }, extent) =>
        how === 'preserved' && extent.start < base ? { start: base, end: maxBigInt(extent.end, base) } : extent,
      ),
    done: (now): StepProgress => {
      const unreadable = describeUnreadableOffsets(restore, now)
      if (unreadable !== null) return { state: 'unknown', detail: unreadable }
      const left = listPartitionsBeforeBase(restore, now).length
      return left === 0
        ? { state: 'done', detail: 'every partition begins at the offset of its first record' }
        : { state: 'not-started', detail: `${plural(left, 'partition')} not there yet` }
    },
  })

const listSourceTopics = ({ topics }: RestorePlan): readonly string[] => topics.map(({ topic }) => topic)

const loadAllRecords = async (world: WriteWorld, restore: RestoreContext, signal: AbortSignal): Promise<void> => {
  const { options, sharing } = restore
  const plan = restore.plan.value()
  const source: LoadSource = { options, stored: indexStoredPartitions(await openChosenChain(restore, world, signal), listSourceTopics(plan)) }
  const { shards = 1 } = options
  if (options.pods !== undefined) {
    if (sharing?.loaders === undefined) throw new KdrError('this run began with pods, and cannot go on here', { code: 'no-store', exit: 'usage' })
    await coordinateLoaderPods(world, restore, sharing, sharing.loaders, source, signal)
  } else if (shards === 1) await loadPlannedPartitions(world, source, plan.partitions, {}, signal)
  else if (sharing === undefined) throw new KdrError('this run began with several kdr, and cannot go on here', { code: 'no-store', exit: 'usage' })
  else await coordinateShards(world, restore, sharing, shards, source, signal)
}

const describeLoadRate = ({ bytesPerSecond, shards = 1, pods }: RestoreContext['options']): string => {
  const rate = bytesPerSecond === null ? 'as fast as the brokers take them' : `at ${formatBytes(bytesPerSecond)} /s at most`
  if (pods !== undefined) return `${rate}, by ${plural(pods.workers, 'pod')} in the cluster; records that are there already are not loaded again`
  return shards === 1 ? rate : `${rate}${bytesPerSecond === null ? '' : ' for each kdr'}, in ${shards} shards: this kdr loads the first one`
}

export const loadRecords = (restore: RestoreContext): Step =>
  act<RestoreLoadScope>({
    id: 'load-data',
    title: 'Load the records',
    why: 'kdr loads records unchanged, with their checksums. It compares records that are already there, and does not load them again.',
    effect: 'change',
    aspects: ['contents'],
    guards: [noForeignRecordsGuard(restore)],
    budget: { expected: minutes(10), deadline: LOAD_STEP_TIMEOUT_MS },
    resolve: async (world) => {
      if (!restoresData(restore)) return { nothing: 'no data is restored' }
      const now = await world.survey(['contents'])
      const unreadable = describeUnreadableOffsets(restore, now)
      if (unreadable !== null) return { unknown: unreadable }
      const { partitions } = restore.plan.value()
      const left = partitions.filter((plan) => countUnloadedRecords(now, plan) > 0n)
      if (left.length === 0) return { nothing: 'every partition already has its records' }
      // Pods may go on while kdr asks: a count of what is left would change, and kdr would ask again.
      if (restore.options.pods !== undefined)
        return { target: { partitions: partitions.length, records: partitions.reduce((sum, { records, gone }) => sum + records - gone, 0) } }
      return { target: { partitions: left.length, records: left.reduce((sum, plan) => sum + Number(countUnloadedRecords(now, plan)), 0) } }
    },
    preview: ({ partitions, records }) => ({
      sentence: `load ${plural(records, 'record')} into ${plural(partitions, 'partition')}`,
      changes: [describeLoadRate(restore.options)],
    }),
    act: (world, _, signal) => loadAllRecords(world, restore, signal),
    expect: (now) => withPlannedExtents(restore, now, (plan, extent) => ({ start: maxBigInt(extent.start, plan.base), end: getPlannedEndOffset(plan) })),
    done: (now) => checkLoadProgress(restore, now),
  })
