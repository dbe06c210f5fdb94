// Finds the topics that a client has created or written to before kdr had loaded their records, so that the restore can
// go on without them. They are restored later (see replace-written.ts). kdr finds them from the records in the cluster,
// so a resumed run finds the same topics. A client's record after the last restored one of its partition does no harm.

import { maxOffset, minOffset } from '../../backup/format/offsets.ts'
import { readBackupRecord, readTargetRecord } from '../../backup/restore/checkpoint.ts'
import type { PartitionRestorePlan, TopicRestorePlan } from '../../backup/restore/plan.ts'
import { joinTruncated, unique } from '../../collections.ts'
import { type Decision, decide } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { isSameRecordContent } from '../../model/batches/records.ts'
import { hasLoadModeConfigs } from '../../model/contents.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { poll } from '../../ports/retry.ts'
import { PROJECTED_SOURCE } from '../../survey/projection.ts'
import { hours, type Instant, MAX_INSTANT, minutes, seconds } from '../../units.ts'
import {
  type ClientWriteWatch,
  computeCompareConcurrency,
  findTargetExtent,
  findTopicOverrides,
  getPlannedEndOffset,
  getStoredPartition,
  openStoredPartitions,
  type RestoreContext,
  type StoredPartitions,
  toTargetPartition,
  toTaskId,
  VERIFY_TASK_ID,
} from './context.ts'
import { narrowPlan } from './plan-views.ts'
import { waitForOffsets } from './readable-offsets.ts'
import { describeTopicMismatches } from './topics.ts'

type WatchWorld = Parameters<ClientWriteWatch['check']>[1]

/** Returns, for each partition, the offset of its first record at or after `time`, or -1 if it has none. */
export const readFirstOffsetsSince = async (
  world: WatchWorld,
  plans: readonly PartitionRestorePlan[],
  time: Instant,
  signal: AbortSignal,
): Promise<readonly bigint[]> => {
  if (plans.length === 0) return []
  const answers = await poll(
    world.clock,
    () => world.kafka.offsets({ kind: 'since', time }, plans.map(toTargetPartition), signal),
    {
      until: (all) => all.every(({ offset }) => offset.known),
      every: seconds(1),
      timeout: minutes(1),
      signal,
    },
  )
  return answers.map((answer) => {
    if (answer.offset.known) return answer.offset.value
    throw new KdrError(
      `kdr cannot tell whether a client has written to ${formatPartition(answer)}: ${answer.offset.why}`,
      {
        code: 'record-not-read',
        exit: 'unknown',
      },
    )
  })
}

/**
 * A partition that has gained records or filler since the last check. `start` is its log start offset, and `end` is its
 * high watermark, but at most the planned end. `plan.base` is the offset of its first restored record.
 */
interface GrownPartition {
  readonly plan: PartitionRestorePlan
  readonly start: bigint
  readonly end: bigint
}

/**
 * Returns the partitions that contain a record which kdr did not write. It tests for three signs:
 * 1. A record with a timestamp lies where only filler should be.
 * 2. A record is newer than every record of the backup.
 * 3. The last record differs from the one that the backup has for that offset.
 */
export const findMixedPartitions = async (
  backupPartitions: StoredPartitions,
  toTime: Instant | null,
  world: WatchWorld,
  grown: readonly GrownPartition[],
  signal: AbortSignal,
): Promise<readonly GrownPartition[]> => {
  /** Returns the partitions that have a record with a timestamp of at least `time` before the offset `getLimit`. */
  const filterByTimestamp = async (
    rows: readonly GrownPartition[],
    time: Instant,
    getLimit: (row: GrownPartition) => bigint,
  ) => {
    const firstOffsets = await readFirstOffsetsSince(
      world,
      rows.map(({ plan }) => plan),
      time,
      signal,
    )
    return rows.filter((row, at) => (firstOffsets[at] ?? -1n) >= 0n && (firstOffsets[at] ?? -1n) < getLimit(row))
  }

  const newestTimestamp = [...backupPartitions.values()].reduce(
    (most, { maxTimestamp }) => Math.max(most, maxTimestamp),
    -1,
  )
  const mixed = [
    // Filler has no timestamp, and no restored record is newer than the backup.
    ...(await filterByTimestamp(
      grown.filter(({ plan, start }) => start < plan.base),
      0,
      ({ plan }) => plan.base,
    )),
    ...(await filterByTimestamp(newestTimestamp < MAX_INSTANT ? grown : [], newestTimestamp + 1, ({ end }) => end)),
  ]

  // A client may have set an old timestamp. Its record still shifts all later records, so compare the last one.
  const mixedTopics = new Set(mixed.map(({ plan }) => plan.target))
  const toCompare = grown.filter(({ plan, end }) => end > plan.base && !mixedTopics.has(plan.target))
  await mapConcurrently(toCompare, computeCompareConcurrency(backupPartitions.values()), async (row) => {
    const { plan, end } = row
    const [expected, actual] = await Promise.all([
      readBackupRecord(getStoredPartition(backupPartitions, plan), Number(end - 1n - plan.base), toTime, signal),
      readTargetRecord(world.backup, toTargetPartition(plan), end - 1n, signal),
    ])
    if (expected === null || actual === null || !isSameRecordContent(expected, actual)) mixed.push(row)
  })
  return mixed
}

/**
 * Returns a search for the partitions of a stage that have a client's record among their restored ones. It compares
 * only what the partitions have gained since its last call. `markLoaded` exempts these partitions from then on.
 */
export const createClientWriteFinder = (stage: RestoreContext) => {
  /** The offset up to which each partition is known to have only what kdr has written. */
  const checkedUpTo = new PartitionMap<bigint>()

  const find = async (now: Survey, plans: readonly PartitionRestorePlan[], world: WatchWorld, signal: AbortSignal) => {
    // In a dry run the offsets may be only predicted, and there are then no records to compare.
    if (now.contents.by === PROJECTED_SOURCE) return []

    const grown = plans.flatMap((plan) => {
      const [extent, overrides] = [findTargetExtent(now, plan), findTopicOverrides(now, plan.target)]
      // A topic that has its final settings is already restored, and Kafka may have compacted it since.
      if (extent === null || (overrides !== null && !hasLoadModeConfigs(overrides))) return []
      const end = minOffset(extent.end, getPlannedEndOffset(plan))
      return end > maxOffset(extent.start, checkedUpTo.get(plan) ?? 0n) ? [{ plan, start: extent.start, end }] : []
    })
    if (grown.length === 0) return []

    const stored = await openStoredPartitions(stage, world, signal)
    const mixed = unique(await findMixedPartitions(stored, stage.options.toTime, world, grown, signal))
    const mixedTopics = new Set(mixed.map(({ plan }) => plan.target))
    for (const { plan, end } of grown) if (!mixedTopics.has(plan.target)) checkedUpTo.set(plan, end)
    return mixed.map(({ plan }) => plan)
  }

  const markLoaded = (plans: readonly PartitionRestorePlan[]): void => {
    for (const plan of plans) checkedUpTo.set(plan, getPlannedEndOffset(plan))
  }
  return { find, markLoaded }
}

/**
 * Adds a check for client writes to a stage of the restore. It returns:
 * - `restore`: the stage, whose plan loses each topic that a client is found to have used;
 * - `written`: the task that journals those topics after the load.
 *
 * Topics for which `isBlocked` returns true leave the plan whatever they contain.
 */
export const watchClientWrites = (stage: RestoreContext, isBlocked = (_: TopicRestorePlan) => false) => {
  let excluded: ReadonlySet<string> = new Set()
  const finder = createClientWriteFinder(stage)
  const exclude = (...topics: readonly string[]): void => {
    if (topics.some((topic) => !excluded.has(topic))) excluded = new Set([...excluded, ...topics])
  }

  /** Takes the topics that a client has used out of the plan. */
  const check: ClientWriteWatch['check'] = async (now, world, signal) => {
    // Once the task `written` has journalled the topics, the list is final.
    if (written.valueOrNull() !== null) return

    const blockedOrMismatched = restore.plan
      .value()
      .topics.filter((plan) => isBlocked(plan) || describeTopicMismatches(now, [plan]).length > 0)
    exclude(...blockedOrMismatched.map(({ target }) => target))

    const mixed = await finder.find(now, restore.plan.value().partitions, world, signal)
    exclude(...unique(mixed.map(({ target }) => target)))
  }

  const written: Decision<{ readonly topics: readonly string[] }> = decide({
    id: toTaskId(stage, 'find-written-topics'),
    title: 'Find the topics that clients have used too early',
    why: 'New records must come after the restored ones. kdr finishes the other topics first.',
    budget: { expected: seconds(2), deadline: hours(12) },
    resolve: async (world) => {
      // If the verification is already done, an older release without this task began the run. Clients have been free
      // to write since, so their records are no problem.
      if (world.hasSettled(VERIFY_TASK_ID)) return { target: { topics: [] } }

      const signal = world.clock.deadline(hours(12))
      const listRemainingPartitions = async (now: Survey) => {
        await check(now, world, signal)
        return restore.plan.value().partitions
      }
      const { unreadable } = await waitForOffsets(world, listRemainingPartitions, signal)
      return unreadable === null ? { target: { topics: [...excluded] } } : { unknown: unreadable }
    },
    isRoutine: ({ topics }) => topics.length === 0,
    summary: ({ topics }) =>
      topics.length === 0
        ? 'no client came too early'
        : `not loaded, because clients came first: ${joinTruncated(topics, 10)}`,
  })

  const restore: RestoreContext = {
    ...stage,
    plan: narrowPlan(stage.plan, () => written.valueOrNull()?.topics ?? excluded, 'except'),
    watch: {
      check,
      exclude,
      isExcluded: (topic) => excluded.has(topic),
      markLoaded: () => finder.markLoaded(restore.plan.value().partitions),
    },
  }
  return { restore, written }
}
