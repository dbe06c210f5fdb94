// Moves the consumer groups in a failover or failback, from the source cluster to the target cluster. The mirror gives
// each record another offset on the target, so the committed offsets must be translated. `findPositions` finds the
// offset at which each group continues, and `setGroups` commits it.
//
// To translate an offset, kdr takes a "bookmark": hashes of the last records that the group has read. It then looks for
// the same records on the target. If it cannot find the exact place, it chooses an earlier one. So a group may read
// records twice, but never skips any. A position's `reread` says how many records the group may read twice.
//
// In the code, `now` is a survey of the target cluster, and `getPair(now).source` is that of the source. A task's
// `resolve` returns the task's data as `{ target: … }`, which has nothing to do with the target cluster.
import { maxOffset, minOffset } from '../../backup/format/offsets.ts'
import { compact, unique } from '../../collections.ts'
import { type Decision, decide, perform, type Task } from '../../engine/task.ts'
import { onKdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { hasMirrorWorkers, idleGroupGuard, mirrorStoppedGuard } from '../../judgement/guards/pair.ts'
import {
  explainUnreadSide,
  getPair,
  getPairRecord,
  hasSwitched,
  listGroupsOf,
  listMovedTopics,
  listTopicsOf,
  listUnservedPartitions,
} from '../../judgement/pair.ts'
import { isGroupRunning } from '../../model/contents.ts'
import { toSourceTopic } from '../../model/pair/mirror.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { createSharedSignal, forEachConcurrently } from '../../ports/async.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { takeBookmarks } from '../../survey/mirror/bookmarks.ts'
import { toMirrorGroupKey } from '../../survey/mirror/mirror-topics.ts'
import { findGroupPositions, type GroupPosition, summarizeGroupPositions } from '../../survey/mirror/positions.ts'
import { toMirrorLink } from '../../survey/pair/observe-pair.ts'
import { type Millis, minutes, plural, seconds } from '../../units.ts'
import { formatDescribeGroupsCommands } from '../tool-commands.ts'
import { isMoveProjected, type PairMove, resolveOnPair, startReadDeadline } from './context.ts'
import { listWatchedCut, type MoveCut } from './cut.ts'
import { listRereadLines } from './plan.ts'
import type { SourceSettingsReader } from './settings.ts'

export interface MovedPositions {
  readonly positions: readonly GroupPosition[]
  readonly notes: readonly string[]
}

/**
 * Corrects the groups' positions in a failback for the stranded records. The failback has appended them to the standby.
 * So the two logs have them in different places:
 *
 * - old primary: old records, stranded records, new records (copied back from the standby)
 * - standby: old records, some new records, stranded records, more new records
 *
 * A group that has read the replayed records on the standby continues after the stranded records on the primary. Any
 * other group must still get them, and continues before them.
 */
const placeAroundStranded = (now: Survey, positions: readonly GroupPosition[]): readonly GroupPosition[] => {
  const { cut, stranded, replay } = getPairRecord(now)
  const primaryPartitions = new PartitionMap((stranded?.partitions ?? []).map((row) => [row, row]))
  // Find the standby's offset at which each replay ends, or null if it is unfinished. For a partition without a replay,
  // take the offset at which the standby's log ended at the failover (`cut`).
  const replayEnds = new PartitionMap([
    ...cut.map((row) => [row, row.end] as const),
    ...replay.map((row) => [row, row.to] as const),
  ])

  return positions.map((position) => {
    const primaryLog = primaryPartitions.get(position)
    const committed = listGroupsOf(getPair(now).source).get(position.group)?.offsets.get(position)?.offset
    if (primaryLog === undefined || primaryLog.count === 0 || committed === undefined) return position
    const replayEnd = replayEnds.get(position)
    const hasReadReplay = replayEnd !== null && committed >= (replayEnd ?? 0n)
    const offset = hasReadReplay
      ? maxOffset(position.offset, primaryLog.end)
      : minOffset(position.offset, primaryLog.ranges[0]?.from ?? 0n)
    // A group whose position has moved back reads that many more records twice. `rereadIfIdle` is the number for a
    // group that has read nothing since its bookmark.
    const reread = Math.max(0, position.reread + Number(position.offset - offset))
    return { ...position, offset, reread, rereadIfIdle: reread }
  })
}

/**
 * Adds positions for the topics with the original names. If the mirror renames topics, the target has the copy
 * `a.orders`, and producers will now write to `orders`. Without a committed offset in `orders`, a group would skip the
 * records that arrive there before it joins.
 */
const addOriginalTopics = (now: Survey, positions: readonly GroupPosition[]): readonly GroupPosition[] => {
  const positionKeys = new Set(positions.map(toMirrorGroupKey))
  return positions.flatMap((position) => {
    const original = {
      ...position,
      topic: toSourceTopic(getPair(now).incoming.route, position.topic) ?? position.topic,
    }
    const extent = listTopicsOf(now).get(original.topic)?.partitions[original.partition]
    const isCommitted = listGroupsOf(now).get(original.group)?.offsets.get(original) !== undefined
    if (positionKeys.has(toMirrorGroupKey(original)) || extent?.known !== true || isCommitted) return [position]

    // The group has no offset in the original topic yet, so it begins at the start of that log.
    const { start, end } = extent.value
    const reread = Number(end - start)
    const rereadIfIdle = position.rereadIfIdle === null ? null : reread
    return [position, { ...original, offset: start, metadata: '', method: 'log-start', reread, rereadIfIdle }]
  })
}

const hasMembers = (now: Survey, group: string): boolean =>
  isGroupRunning(listGroupsOf(now).get(group) ?? { state: 'Dead' })

/**
 * Returns made-up positions for the dry run of a planned move. The mirror has not caught up in a dry run, so kdr cannot
 * find the real ones.
 */
const listPlaceholders = (now: Survey): readonly GroupPosition[] => {
  const moved = new Set(listMovedTopics(now))
  const placeholder = {
    offset: 0n,
    leaderEpoch: -1,
    metadata: null,
    method: 'bookmark',
    bookmarkAge: 0,
    reread: 0,
    rereadIfIdle: 0,
  } as const
  return [...listGroupsOf(getPair(now).source)].flatMap(([group, { offsets, isShareGroup }]) =>
    [...offsets].flatMap(([at]) => (moved.has(at.topic) && !isShareGroup ? [{ ...at, group, ...placeholder }] : [])),
  )
}

/**
 * Builds the task that translates each group's committed offsets on the source into offsets on the target. `cut` has
 * the target's end offsets from the moment when the mirror had stopped.
 */
export const findPositions = (
  move: PairMove,
  cut: Decision<MoveCut>,
  readSettings: SourceSettingsReader,
): Decision<MovedPositions> =>
  decide<MovedPositions>({
    id: 'find-positions',
    title: `Find where each group goes on reading on ${move.incoming.target.cluster}`,
    why: 'The same record has another offset there. kdr looks for the records that each group read last.',
    budget: { expected: seconds(5), deadline: minutes(30) },
    resolve: resolveOnPair<MovedPositions>(async (now, world) => {
      const { incoming, isPlanned, source } = getPair(now)
      // If an earlier run has already made the target the active cluster, the groups read there, and must keep their
      // offsets.
      if (hasSwitched(now)) return { target: { positions: [], notes: [] } }
      if (isPlanned && isMoveProjected(now)) return { target: { positions: listPlaceholders(now), notes: [] } }
      // The target's groups matter if the mirror renames topics: a group without an offset there starts at the
      // beginning.
      const unread =
        (isPlanned && explainUnreadSide(now, 'source', 'groups')) ||
        (incoming.route.policy !== 'identity' && explainUnreadSide(now, 'target', 'groups'))
      if (unread) return { unknown: unread }
      const [unserved] = incoming.route.policy === 'identity' ? [] : listUnservedPartitions(now, listMovedTopics(now))
      if (unserved !== undefined) return { unknown: `the offsets of ${unserved} could not be read` }

      const [link, signal] = [toMirrorLink(move.incoming, incoming), startReadDeadline(world)]
      const ends = cut.value().partitions.map(({ topic, partition, end }) => ({ topic, partition, offset: end }))
      // A planned move takes exact bookmarks now. An unplanned one uses the bookmarks that `kdr protect` has saved
      // earlier. It checks them against the groups' committed offsets, which come from the source or from its backup.
      const sourcePositions = isPlanned
        ? { bookmarks: await takeBookmarks(link, signal) }
        : { commits: (await readSettings(world)).commits }
      const { positions, missing, notes } = await findGroupPositions(link, { ...sourcePositions, ends }, signal)

      const unmirrored = missing.map((row) => `${row.group} in ${formatPartition(row)}`)
      const running = unique(positions.map(({ group }) => group)).filter((group) => hasMembers(now, group))
      const shareGroups = [...listGroupsOf(source)].flatMap(([name, { isShareGroup }]) => (isShareGroup ? [name] : []))
      const allNotes = compact([
        ...notes,
        running.length > 0 &&
          `${joinTruncated(running)} had members on the target before the switch: check its offsets`,
        unmirrored.length > 0 && `not mirrored, so without a position: ${joinTruncated(unmirrored)}`,
        shareGroups.length > 0 && `kdr does not move share groups: ${joinTruncated(shareGroups)}`,
      ])

      return {
        target: {
          positions: move.kind === 'failback' ? placeAroundStranded(now, positions) : addOriginalTopics(now, positions),
          notes: allNotes,
        },
      }
    }),
    summary: ({ positions, notes }) =>
      [plural(summarizeGroupPositions(positions).length, 'group'), ...notes].join('; '),
  })

interface SetGroupsTarget {
  /** The groups that have members, so that kdr cannot set their offsets. */
  readonly running: readonly string[]
  /** How long the offsets must stay unchanged before kdr trusts them. */
  readonly settle: Millis
}

/**
 * Returns how long kdr must watch the offsets that it has committed.
 *
 * MirrorMaker can also commit offsets for the groups, and its task may keep running for a while after the connector was
 * stopped. That task would overwrite kdr's offsets with higher ones, once in each sync interval. So kdr watches for two
 * intervals, unless the tasks are certainly gone or the mirror does not sync groups.
 */
const computeSettleTime = ({ incoming: { source, target } }: PairMove, now: Survey): Millis => {
  const { control, state, place, settings } = getPair(now).incoming
  const { platform } = (place?.cluster === source.cluster ? source : target).ports
  // On Kubernetes, the pod of a stopped service may still run for a while.
  const isStopped = control === 'service' && state === 'stopped' && platform.kind !== 'kubernetes'
  const areTasksGone = isStopped || hasMirrorWorkers(now, 'incoming') === false
  return areTasksGone || settings?.syncsGroups === false ? 0 : 2 * (settings?.syncInterval ?? seconds(60))
}

/** How long to wait for old members to leave. It is longer than a consumer's default session timeout of 45 s. */
const STALE_MEMBERS_TIMEOUT_MS = minutes(1)

/**
 * Waits for old members to time out, and returns the groups that still have members. A primary that has just come back
 * lists the members from before its failure until their sessions expire.
 */
const waitForStaleMembers = (world: ReadWorld, groups: readonly string[]): Promise<readonly string[]> => {
  const signal = startReadDeadline(world)
  const listRunning = async () =>
    (await world.backup.groupOffsets(groups, signal)).filter(isGroupRunning).map(({ group }) => group)
  return poll(world.clock, () => listRunning().catch(onKdrError(signal, () => groups)), {
    until: (running) => running.length === 0,
    onWait: (running) =>
      world.reportProgress({ detail: `waiting for the old members of ${joinTruncated(running)} to time out` }),
    every: seconds(1),
    timeout: STALE_MEMBERS_TIMEOUT_MS,
  })
}

/**
 * Commits the positions and reads them back. Whenever a group's offsets have changed, it commits them again. It returns
 * once all offsets have stayed unchanged for `settle` milliseconds.
 */
const commitUntilSettled = async (
  world: WriteWorld,
  positions: readonly GroupPosition[],
  settle: Millis,
  signal: AbortSignal,
) => {
  const { clock, backup, change } = world
  const byGroup = Map.groupBy(positions, ({ group }) => group)
  const stopSignal = createSharedSignal(signal, world.interruptSignal)
  for (
    let groupsToCommit = [...byGroup.keys()], lastCommitAt = 0;
    groupsToCommit.length > 0 || clock.monotonic() - lastCommitAt < settle;
  ) {
    await forEachConcurrently(groupsToCommit, 8, (group) =>
      change.restore.commitOffsets(group, byGroup.get(group) ?? [], stopSignal),
    )
    if (groupsToCommit.length > 0) lastCommitAt = clock.monotonic()
    if (settle > 0) {
      const measure = {
        done: Math.floor((clock.monotonic() - lastCommitAt) / 1000),
        total: settle / 1000,
        unit: 'seconds',
      }
      world.reportProgress({ detail: 'watching that no task of the mirror overwrites them', measure })
      await clock.sleep(seconds(1), stopSignal)
    }

    // Read the offsets back. The next round commits those groups again whose offsets differ.
    const committed = new Map(
      (await backup.groupOffsets([...byGroup.keys()], signal)).map((each) => [each.group, each.offsets]),
    )
    groupsToCommit = [...byGroup].flatMap(([group, rows]) => {
      const offsets = new PartitionMap((committed.get(group) ?? []).map((row) => [row, row.offset]))
      return rows.every((row) => offsets.get(row) === row.offset) ? [] : [group]
    })
  }
}

/** Builds the task that commits the positions on the target, except for groups that have members there. */
export const setGroups = (move: PairMove, cut: Decision<MoveCut>, groupPositions: Decision<MovedPositions>): Task => {
  const listPositions = ({ running }: SetGroupsTarget) =>
    groupPositions.value().positions.filter(({ group }) => !running.includes(group))
  return perform<SetGroupsTarget, void>({
    id: 'set-groups',
    title: `Set the consumer groups on ${move.incoming.target.cluster}`,
    why: 'MirrorMaker never lowers an offset, so a group that was rewound would skip records with its offsets.',
    effect: 'change',
    recheckOnResume: true,
    guards: [mirrorStoppedGuard('incoming', () => listWatchedCut(cut.value())), idleGroupGuard],
    budget: { expected: seconds(5), deadline: minutes(20) },
    resolve: resolveOnPair<SetGroupsTarget>(async (now, world) => {
      const groups = unique(groupPositions.value().positions.map(({ group }) => group))
      if (groups.length === 0) return { nothing: 'kdr knows of no group' }
      const withMembers = groups.filter((group) => hasMembers(now, group))
      const running =
        move.kind === 'failback' && withMembers.length > 0 ? await waitForStaleMembers(world, withMembers) : withMembers
      return { target: { running, settle: computeSettleTime(move, now) } }
    }),
    preview: (input, commands, now) => {
      const groups = summarizeGroupPositions(listPositions(input))
      return {
        sentence: `commit the offsets of ${plural(groups.length, 'group')}`,
        changes: listRereadLines(groups),
        commands: formatDescribeGroupsCommands(commands, now),
      }
    },
    act: async (world, input, signal) => {
      await commitUntilSettled(world, listPositions(input), input.settle, signal)
    },
    warning: (_, { running }) =>
      running.length > 0 && { toDo: 'check the offsets of the groups that were already running' },
    summary: (_, { running }) =>
      `committed and read back${running.length === 0 ? '' : `; NOT SET: ${joinTruncated(running)}`}`,
  })
}
