// Judges the committed offsets of consumer groups: whether they lie inside their logs, and whether they move from one
// sample to the next. A position is the committed offset of one group in one partition. `kdr diagnose`, `kdr verify`
// and `kdr assess` use these functions.
import { joinTruncatedBy, sumBy } from '../collections.ts'
import { formatDuration, type Instant, minutes, plural, seconds } from '../units.ts'
import { type GroupProgress, isGroupRunning, type RunningGroup } from './contents.ts'
import { formatPartition } from './partitions.ts'

/** The default of `thresholds.ignoreGroups`. */
export const DEFAULT_IGNORED_GROUPS: readonly string[] = ['console-consumer-*']

/**
 * How long an offset may stay outside its log. A consumer with a reset policy commits a new offset within
 * auto.commit.interval.ms, which is 5 s by default.
 */
export const OUTSIDE_LOG_WINDOW_MS = seconds(6)
/** How long a group that is behind may go without a commit before it counts as stalled: two automatic commits. */
const STALL_WINDOW_MS = seconds(10)
/**
 * The longest pause between the commits of a working consumer. The sinks of Kafka Connect commit only once a minute.
 */
export const RARE_COMMIT_WINDOW_MS = seconds(70)
/**
 * How long a group without members is still watched. A consumer that crashes at every start is a member only now and
 * then.
 */
const MEMBER_MEMORY_MS = minutes(1)

export interface ProgressSample {
  readonly at: Instant
  readonly groups: readonly GroupProgress[]
}

type PartitionProgress = GroupProgress['partitions'][number]

/** The committed offset of one group in one partition. */
export interface CommittedPosition extends PartitionProgress {
  readonly group: string
  /** Set for a group of the streams protocol, where its offset is to be reset. */
  readonly isStreams?: true
}

/** The side on which an offset is outside its log; null: it is inside, as far as the log's limits are known. */
export const classifyOffset = ({
  committed,
  start = null,
  end,
}: Pick<PartitionProgress, 'committed' | 'start' | 'end'>): 'beyond-end' | 'before-start' | null => {
  if (end !== null && committed > end) return 'beyond-end'
  return start !== null && committed < start ? 'before-start' : null
}

export const isOutsideLog = (position: PartitionProgress): boolean => classifyOffset(position) !== null

export const listPositionsOutsideLog = ({ groups }: ProgressSample): readonly CommittedPosition[] =>
  groups.flatMap(({ group, partitions }) => partitions.filter(isOutsideLog).map((each) => ({ group, ...each })))

/** A position of a group with members that should move, because it is behind or outside the log. */
export interface WatchedPosition extends CommittedPosition {
  /** The first and the last sample that had this offset. */
  readonly since: Instant
  readonly seenAt: Instant
  /** The last sample in which the group had a member. */
  readonly memberSeenAt: Instant
  /** Whether the group has rebalanced, or has lost or changed members, while it had this offset. */
  readonly wasInterrupted: boolean
  /** The members when kdr last saw that they subscribe to this topic; null: it has never seen that. */
  readonly subscribers: string | null
}

/**
 * Tells whether a group has records to read. A lag of one does not count, because the last offset may be a transaction
 * marker, which some clients never commit.
 */
const isBehind = ({ committed, end }: PartitionProgress): boolean => end !== null && end - committed > 1n

const toPositionKey = (group: string, at: PartitionProgress): string => `${formatPartition(at)} ${group}`

const listPositions = ({ groups }: ProgressSample): readonly CommittedPosition[] =>
  groups.flatMap(({ group, partitions }) => partitions.map((each) => ({ group, ...each })))

/** Lists the positions before the end of their log that are the same in both samples. */
export const listUnmovedPositions = (before: ProgressSample, after: ProgressSample): readonly CommittedPosition[] => {
  const earlier = new Map(listPositions(before).map((each) => [toPositionKey(each.group, each), each.committed]))
  return listPositions(after)
    .filter((each) => each.end !== null && each.committed < each.end && !isOutsideLog(each))
    .filter((each) => earlier.get(toPositionKey(each.group, each)) === each.committed)
}

/** Lets the logs end at these positions, because their groups have nothing to read beyond them. */
export const endLogsAt = ({ at, groups }: ProgressSample, tails: readonly CommittedPosition[]): ProgressSample => {
  const ends = new Map(tails.map((each) => [toPositionKey(each.group, each), each.committed]))
  const cut = (group: string, each: PartitionProgress): PartitionProgress => {
    const end = ends.get(toPositionKey(group, each))
    return end !== undefined && each.end !== null && end < each.end ? { ...each, end } : each
  }
  return { at, groups: groups.map((of) => ({ ...of, partitions: of.partitions.map((each) => cut(of.group, each)) })) }
}

/** Continues the positions of earlier samples with a new sample. A position that has moved begins again. */
export const watchPositions = (
  earlier: readonly WatchedPosition[],
  { at, groups }: ProgressSample,
): readonly WatchedPosition[] => {
  const byKey = new Map(earlier.map((each) => [toPositionKey(each.group, each), each]))

  return groups.flatMap(({ group, state, partitions }) =>
    partitions.flatMap((current): WatchedPosition[] => {
      if (!isOutsideLog(current) && !isBehind(current)) return []
      const previous = byKey.get(toPositionKey(group, current))
      const unmoved =
        previous?.committed === current.committed && isOutsideLog(previous) === isOutsideLog(current) ? previous : null
      const wasInterrupted = unmoved?.wasInterrupted === true || state !== 'Stable'
      const history = { since: unmoved?.since ?? at, subscribers: unmoved?.subscribers ?? null, wasInterrupted }
      if (isGroupRunning({ state })) return [{ group, ...current, ...history, seenAt: at, memberSeenAt: at }]

      // The group has no members now. Its offset outside the log stays watched for a while, in case they keep crashing.
      const mayRestart = unmoved !== null && isOutsideLog(current) && at - unmoved.memberSeenAt < MEMBER_MEMORY_MS
      return mayRestart ? [{ ...unmoved, ...current, ...history, seenAt: at }] : []
    }),
  )
}

/**
 * Records who subscribes to each position, and omits the offsets that a group has kept of topics which its members no
 * longer read. If the subscription is not known, as during a rebalance or with a pattern, the position stays as it is.
 */
export const keepSubscribed = (
  positions: readonly WatchedPosition[],
  running: readonly RunningGroup[],
): readonly WatchedPosition[] => {
  const byName = new Map(running.map((each) => [each.group, each]))
  return positions.flatMap((position): WatchedPosition[] => {
    const group = byName.get(position.group)
    if (group === undefined || group.topics === null) return [position]
    if (!group.topics.includes(position.topic)) return group.patterns.length > 0 ? [position] : []

    const subscribers = group.clients.toSorted().join()
    const haveChanged = position.subscribers !== null && position.subscribers !== subscribers
    return [{ ...position, subscribers, wasInterrupted: position.wasInterrupted || haveChanged }]
  })
}

/**
 * Tells whether a working consumer would soon replace this offset with one inside the log. That is not certain if the
 * log is empty, because some clients commit only after they have read a record.
 */
export const shouldReturnToLog = (position: PartitionProgress): boolean =>
  isOutsideLog(position) && (position.start ?? 0n) !== position.end

/** Whether the offset has stayed the same for longer than even a consumer that commits rarely would need. */
export const hasMissedRareCommit = ({ since, seenAt }: WatchedPosition): boolean =>
  seenAt - since >= RARE_COMMIT_WINDOW_MS

/** Whether members that read this topic have kept an offset outside its log for longer than a usual commit takes. */
export const staysOutsideLog = (position: WatchedPosition): boolean =>
  shouldReturnToLog(position) &&
  position.subscribers !== null &&
  position.seenAt - position.since >= OUTSIDE_LOG_WINDOW_MS

/**
 * Tells whether the group may still be fine: its members have kept running, and may have reset their position without
 * committing it yet.
 */
export const mayCommitLater = (position: WatchedPosition): boolean =>
  !position.wasInterrupted && !hasMissedRareCommit(position)

/** Whether the group has committed nothing here for a while, although records were waiting all the time. */
export const isStalled = (position: WatchedPosition): boolean =>
  !isOutsideLog(position) && position.seenAt - position.since >= STALL_WINDOW_MS

export const describePosition = (position: CommittedPosition): string => {
  const { group, committed, start, end } = position
  const limit = classifyOffset(position) === 'before-start' ? `starts at ${start}` : `ends at ${end}`
  return `${group} is at ${committed} of ${formatPartition(position)}, which ${limit}`
}

/** Describes the group of `first`, with all its positions among `stalled`. */
export const describeStall = (first: WatchedPosition, stalled: readonly WatchedPosition[]): string => {
  const own = stalled.filter(({ group }) => group === first.group)
  const waiting = sumBy(own, ({ committed, end }) => Number((end ?? committed) - committed))
  const time = formatDuration(seconds(Math.round((first.seenAt - first.since) / 1000)))
  const where = `${joinTruncatedBy(own, formatPartition, 3)}, where ${plural(waiting, 'record')} wait`
  return `${first.group} has members, but has not advanced for ${time} in ${where}`
}
