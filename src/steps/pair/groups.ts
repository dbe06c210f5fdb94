// Moves the consumer groups to the target of a failover or failback. `findPositions` finds the offset at which each
// group continues there, and `setGroups` commits it. When in doubt, a group reads records again; it never skips any.
//
// This file uses these terms:
// - A "move" is a failover or a failback. It takes the clients from the "source" cluster to the "target". The source is
//   the primary in a failover, and the standby in a failback.
// - The `incoming` mirror (MirrorMaker 2) copies from the source to the target.
// - `now` is a survey (one reading of the state) of the target, and `getPair(now).source` is that of the source. The
//   `target` that a step's `resolve` returns is not a cluster, but the input or the result of that step.
// - The "cut" is the end offset of each partition on the target at the moment when the mirror had stopped.
// - "Stranded" records are those on the primary that had not reached the standby at an unplanned failover. A failback
//   "replays" them, which means that it appends them to the standby.
// - A "bookmark" is a group's committed offset with hashes of the records before it, by which kdr finds the same place
//   on the target.
// - `reread` is the most records that a group reads again. `rereadIfIdle` is that number if the group has not read
//   since its bookmark.
import { maxOffset, minOffset } from '../../backup/offsets.ts'
import { compact, groupBy, unique } from '../../collections.ts'
import { type Decision, decide, perform, type Step } from '../../engine/step.ts'
import { onKdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { hasMirrorWorkers, idleGroupGuard, listGroupsOf, mirrorStoppedGuard } from '../../judgement/guards/pair.ts'
import { getPair, getPairRecord, hasSwitched, listMovedTopics, listTopicsOf } from '../../judgement/pair.ts'
import { isGroupRunning } from '../../model/contents.ts'
import { toSourceTopic } from '../../model/pair/mirror.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { createSharedSignal, forEachConcurrently } from '../../ports/async.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { takeBookmarks } from '../../survey/mirror/bookmarks.ts'
import { toGroupPartitionKey } from '../../survey/mirror/mirror-topics.ts'
import { findGroupPositions, type GroupPosition, summarizeGroupPositions } from '../../survey/mirror/positions.ts'
import { toMirrorLink } from '../../survey/pair/observe-pair.ts'
import { type Millis, minutes, plural, seconds } from '../../units.ts'
import { isMoveProjected, type PairMove, resolveOnPair, startReadDeadline } from './context.ts'
import { listWatchedCut, type MoveCut } from './cut.ts'
import { listRereadLines } from './plan.ts'
import type { SourceSettingsReader } from './settings.ts'

export interface MovedPositions {
  readonly positions: readonly GroupPosition[]
  readonly notes: readonly string[]
}

/**
 * Corrects the groups' positions in a failback for the stranded records. On the old primary, these come before the
 * records that were copied back from the standby. On the standby, kdr has replayed them later, among newer records. So
 * a group that has read past the replay continues after the stranded records, and any other group continues before
 * them.
 */
const placeAroundStranded = (now: Survey, positions: readonly GroupPosition[]): readonly GroupPosition[] => {
  const { cut, stranded, replay } = getPairRecord(now)
  const primaryPartitions = new PartitionMap((stranded?.partitions ?? []).map((row) => [row, row]))
  // The offset on the standby at which the replay ends, or null if it is unfinished. In a partition without a replay,
  // the cut of the failover takes its place.
  const replayEnds = new PartitionMap([
    ...cut.map((row) => [row, row.end] as const),
    ...replay.map((row) => [row, row.to] as const),
  ])

  return positions.map((position) => {
    const row = primaryPartitions.get(position)
    const committed = listGroupsOf(getPair(now).source).get(position.group)?.offsets.get(position)?.offset
    if (row === undefined || row.count === 0 || committed === undefined) return position
    const replayEnd = replayEnds.get(position)
    const hasReadReplay = replayEnd !== null && committed >= (replayEnd ?? 0n)
    const offset = hasReadReplay
      ? maxOffset(position.offset, row.end)
      : minOffset(position.offset, row.ranges[0]?.from ?? 0n)
    const reread = Math.max(0, position.reread + Number(position.offset - offset))
    return { ...position, offset, reread, rereadIfIdle: reread }
  })
}

/**
 * Adds positions for the topics with the original names. If the mirror renames topics, the target has the copy
 * `a.orders`, and producers will now write to `orders`. Without a committed offset in `orders`, a group would skip the
 * records that arrive there before it joins.
 */
const addPlainTopics = (now: Survey, positions: readonly GroupPosition[]): readonly GroupPosition[] => {
  const placed = new Set(positions.map(toGroupPartitionKey))
  return positions.flatMap((position) => {
    const original = {
      ...position,
      topic: toSourceTopic(getPair(now).incoming.route, position.topic) ?? position.topic,
    }
    const extent = listTopicsOf(now).get(original.topic)?.partitions[original.partition]
    const isCommitted = listGroupsOf(now).get(original.group)?.offsets.get(original) !== undefined
    if (placed.has(toGroupPartitionKey(original)) || extent?.known !== true || isCommitted) return [position]
    const { start, end } = extent.value
    const reread = Number(end - start)
    const rereadIfIdle = position.rereadIfIdle === null ? null : reread
    return [position, { ...original, offset: start, metadata: '', method: 'log-start', reread, rereadIfIdle }]
  })
}

const hasMembers = (now: Survey, group: string): boolean =>
  isGroupRunning(listGroupsOf(now).get(group) ?? { state: 'Dead' })

/** Returns placeholder positions for a dry run, in which the target does not have the records yet. */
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

/** Builds the step that translates each group's committed offsets on the source into offsets on the target. */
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
      if (hasSwitched(now)) return { target: { positions: [], notes: [] } }
      if (isPlanned && isMoveProjected(now)) return { target: { positions: listPlaceholders(now), notes: [] } }
      if (isPlanned && !(source.rights.known && source.rights.value.groups.known))
        return { unknown: 'the groups could not be read' }

      const [link, signal] = [toMirrorLink(move.incoming, incoming), startReadDeadline(world)]
      const ends = cut.value().partitions.map(({ topic, partition, end }) => ({ topic, partition, offset: end }))
      // A planned move takes exact bookmarks now. An unplanned one relies on those that `kdr protect` has saved, and
      // checks them against the committed offsets from the source or its backup.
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
          positions: move.kind === 'failback' ? placeAroundStranded(now, positions) : addPlainTopics(now, positions),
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
 * Returns how long kdr must watch the offsets that it has committed. A MirrorMaker task can outlive its stopped
 * connector, and then overwrites lower offsets with its own once in each sync interval. The time is 0 if the tasks are
 * certainly gone: either the service is stopped (except on Kubernetes, where a pod may linger), or the mirror's Connect
 * group has no workers.
 */
const computeSettleTime = ({ incoming: { source, target } }: PairMove, now: Survey): Millis => {
  const { control, state, place, settings } = getPair(now).incoming
  const { platform } = (place?.cluster === source.cluster ? source : target).ports
  const isStopped = control === 'service' && state === 'stopped' && platform.kind !== 'kubernetes'
  const isGone = isStopped || hasMirrorWorkers(now, 'incoming') === false
  return isGone || settings?.syncsGroups === false ? 0 : 2 * (settings?.syncInterval ?? seconds(60))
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

/** Commits the positions, and commits them again until they have stayed unchanged for `settle`. */
const commitUntilSettled = async (
  world: WriteWorld,
  positions: readonly GroupPosition[],
  settle: Millis,
  signal: AbortSignal,
) => {
  const { clock, backup, change } = world
  const byGroup = groupBy(positions, ({ group }) => group)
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

    const committed = new Map(
      (await backup.groupOffsets([...byGroup.keys()], signal)).map((each) => [each.group, each.offsets]),
    )
    groupsToCommit = [...byGroup].flatMap(([group, rows]) => {
      const offsets = new PartitionMap((committed.get(group) ?? []).map((row) => [row, row.offset]))
      return rows.every((row) => offsets.get(row) === row.offset) ? [] : [group]
    })
  }
}

/** Builds the step that commits the positions on the target, except for groups that have members there. */
export const setGroups = (move: PairMove, cut: Decision<MoveCut>, found: Decision<MovedPositions>): Step => {
  const listPositions = ({ running }: SetGroupsTarget) =>
    found.value().positions.filter(({ group }) => !running.includes(group))
  return perform<SetGroupsTarget, void>({
    id: 'set-groups',
    title: `Set the consumer groups on ${move.incoming.target.cluster}`,
    why: 'MirrorMaker never lowers an offset, so a group that was rewound would skip records with its offsets.',
    effect: 'change',
    recheckOnResume: true,
    guards: [mirrorStoppedGuard('incoming', () => listWatchedCut(cut.value())), idleGroupGuard],
    budget: { expected: seconds(5), deadline: minutes(20) },
    resolve: resolveOnPair<SetGroupsTarget>(async (now, world) => {
      const groups = unique(found.value().positions.map(({ group }) => group))
      if (groups.length === 0) return { nothing: 'kdr knows of no group' }
      const withMembers = groups.filter((group) => hasMembers(now, group))
      const running =
        move.kind === 'failback' && withMembers.length > 0 ? await waitForStaleMembers(world, withMembers) : withMembers
      return { target: { running, settle: computeSettleTime(move, now) } }
    }),
    preview: (target, commands) => {
      const groups = summarizeGroupPositions(listPositions(target))
      return {
        sentence: `commit the offsets of ${plural(groups.length, 'group')}`,
        changes: listRereadLines(groups),
        commands: [commands.kafka('kafka-consumer-groups', ['--describe', '--all-groups'])],
      }
    },
    act: async (world, target, signal) => {
      await commitUntilSettled(world, listPositions(target), target.settle, signal)
    },
    summary: (_, { running }) =>
      `committed and read back${running.length === 0 ? '' : `; NOT SET: ${joinTruncated(running)}`}`,
  })
}
