// Reads what kdr needs to judge the recently deleted topics of a cluster: the store, and the running consumer groups.
// src/judgement/deleted-topics.ts says when a deletion is a loss.
import { type DeletedTopic, findDeletedTopics } from '../../backup/history/deleted-topics.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import {
  NO_DELETIONS,
  RECENT_DELETION_MS,
  selectLostTopics,
  selectRecoverable,
  type TopicDeletions,
} from '../../judgement/deleted-topics.ts'
import type { RunningGroup } from '../../model/contents.ts'
import {
  type CommittedPosition,
  classifyOffset,
  OUTSIDE_LOG_WINDOW_MS,
  RARE_COMMIT_WINDOW_MS,
  shouldReturnToLog,
} from '../../model/group-progress.ts'
import { formatPartition } from '../../model/partitions.ts'
import { raceAbort } from '../../ports/async.ts'
import { addLogExtents } from '../../survey/contents.ts'
import type { Millis } from '../../units.ts'
import { createIgnoredGroupTest, mayWaitForGroups } from '../diagnose/watched-groups.ts'
import type { World } from '../world.ts'
import type { compareTopics, ResetContext } from './compare.ts'

/** The share of the timeout in which kdr narrows down the times of the deletions. */
const DATING_SHARE = 0.25

/** Reads the offsets that these groups have beyond the end of a recreated topic which they read. */
const readOffsetsBeyondEnd = async (
  { ports }: World,
  groups: readonly RunningGroup[],
  topics: readonly DeletedTopic[],
  signal: AbortSignal,
): Promise<readonly CommittedPosition[]> => {
  const recreated = new Set(topics.flatMap(({ name, isRecreated }) => (isRecreated ? name : [])))
  // The subscription is not known during a rebalance, or if it is a pattern.
  const mayRead = ({ topics: read, patterns }: RunningGroup) =>
    read === null || patterns.length > 0 || read.some((topic) => recreated.has(topic))
  const readers = groups.filter(mayRead).map(({ group }) => group)
  if (recreated.size === 0 || readers.length === 0) return []

  const commits = (await ports.backup.groupOffsets(readers, signal)).map((group) => ({
    ...group,
    offsets: group.offsets.filter(({ topic }) => recreated.has(topic)),
  }))
  return (await addLogExtents(ports.kafka, commits, signal))
    .flatMap(({ group, partitions }) => partitions.map((each) => ({ group, ...each })))
    .filter((position) => classifyOffset(position) === 'beyond-end' && shouldReturnToLog(position))
}

const findLostTopics = async (world: World, topics: readonly DeletedTopic[], timeout: Millis, until: AbortSignal) => {
  const { clock, backup } = world.ports
  const wanted = selectRecoverable(topics)
  if (wanted.length === 0) return { lost: [] }
  const signal = clock.deadline(timeout + OUTSIDE_LOG_WINDOW_MS, until)
  const isIgnored = createIgnoredGroupTest(world)
  const groups = (await backup.runningGroups(signal)).filter(({ group }) => !isIgnored(group))
  const selectLost = (stalled: readonly CommittedPosition[]) =>
    selectLostTopics(topics, groups, new Set(stalled.map(({ topic }) => topic)))

  // A consumer with a reset policy commits a new offset by itself. Soon after the deletion, it gets the time for that.
  const first = await readOffsetsBeyondEnd(world, groups, wanted, signal)
  const old = new Set(wanted.flatMap(({ name, before }) => (clock.now() - before > RARE_COMMIT_WINDOW_MS ? name : [])))
  const proven = first.filter(({ topic }) => old.has(topic))
  if (selectLost(first).length === selectLost(proven).length || !mayWaitForGroups(world))
    return { running: groups, lost: selectLost(proven) }

  await clock.sleep(OUTSIDE_LOG_WINDOW_MS, signal)
  const toKey = (position: CommittedPosition) => `${formatPartition(position)} ${position.committed} ${position.group}`
  const seen = new Set(first.map(toKey))
  const stalled = (await readOffsetsBeyondEnd(world, groups, wanted, signal)).filter((at) => seen.has(toKey(at)))
  return { running: groups, lost: selectLost(stalled) }
}

type DeletionContext = Pick<ResetContext, 'world' | 'store' | 'listing' | 'present' | 'table' | 'interrupt'>

/**
 * Finds the recently deleted topics that the operator has not given up, and that no restore is loading. Throws only if
 * kdr is interrupted.
 */
export const findRecentDeletions = async (
  { world, store, listing: { backups }, present, table, interrupt }: DeletionContext,
  { notes, reset }: Pick<Awaited<ReturnType<typeof compareTopics>>, 'notes' | 'reset'>,
  timeout: Millis,
): Promise<TopicDeletions> => {
  // A reset has its own advice, which covers every topic.
  if (reset !== null) return NO_DELETIONS
  const { clock } = world.ports
  const [now, lateAt] = [clock.now(), clock.monotonic() + timeout * DATING_SHARE]
  const search = {
    present,
    since: now - RECENT_DELETION_MS,
    now,
    backups,
    notes,
    isLate: () => clock.monotonic() > lateAt,
  }
  const signal = clock.deadline(timeout, interrupt)
  let found = NO_DELETIONS
  const read = async (): Promise<TopicDeletions> => {
    const all = await raceAbort(findDeletedTopics(store, search, signal), signal)
    found = {
      topics: all.filter(({ name, isSettled }) => !isSettled && table.topic(name)?.isLoading !== true),
      lost: [],
    }
    return { ...found, ...(await findLostTopics(world, found.topics, timeout, interrupt)) }
  }
  return read().catch(unlessAborted(interrupt, (error) => ({ ...found, unread: errorMessage(error) })))
}
