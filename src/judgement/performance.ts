// The performance checks of `kdr verify`. They judge the lag of consumer groups from several samples of their offsets,
// compare a load test with one that was saved earlier (its "baseline"), and compare the metrics in Prometheus with
// those of last week.
import { sumBy, unique } from '../collections.ts'
import { advise, kdr, type Message } from '../model/advice.ts'
import { type GroupProgress, isGroupRunning } from '../model/contents.ts'
import { toEvidence } from '../model/evidence.ts'
import {
  classifyOffset,
  describePosition,
  describeStall,
  isStalled,
  listPositionsOutsideLog,
  mayCommitLater,
  type ProgressSample,
  RARE_COMMIT_WINDOW_MS,
  shouldReturnToLog,
  staysOutsideLog,
  type WatchedPosition,
  watchPositions,
} from '../model/group-progress.ts'
import type { Known } from '../model/known.ts'
import { formatPartition } from '../model/partitions.ts'
import { formatBytes, formatDuration, type Instant, type Millis, plural } from '../units.ts'
import {
  type CheckOutcome,
  failCheck,
  type GradedCheck,
  type GradedOutcome,
  inconclusiveCheck,
  joinTruncated,
  joinTruncatedBy,
  passCheck,
  passOrFailCheck,
  skipCheck,
  unknownCheck,
} from './findings.ts'

export type LagSample = ProgressSample

export interface GroupLag {
  readonly group: string
  readonly state: string
  /** The number of records that the group has not read yet, or null if an end offset could not be read. */
  readonly behind: number | null
  /** How the lag changes. `current` means that the group has read everything that was there at the first sample. */
  readonly trend: 'current' | 'shrinks' | 'still' | 'grows'
  /** The time until the group has caught up at this rate. Null if that is not known, or never. */
  readonly caughtUpIn: Millis | null
}

const LAG_SOURCE = 'OffsetFetch, ListOffsets'
/** States of the classic and of the newer protocols (KIP-848, KIP-1071) in which no consumer reads. */
const REBALANCING_STATES: ReadonlySet<string> = new Set([
  'PreparingRebalance',
  'CompletingRebalance',
  'Assigning',
  'Reconciling',
  'NotReady',
])

const countLag = ({ partitions }: GroupProgress): number | null =>
  partitions.some(({ end }) => end === null)
    ? null
    : sumBy(partitions, ({ committed, end }) => Math.max(0, Number((end ?? 0n) - committed)))

/** Whether the group has read every record that existed at the first sample. */
const hasReadFirstSample = (first: GroupProgress, last: GroupProgress): boolean => {
  const ends = new Map(first.partitions.map((each) => [formatPartition(each), each.end]))
  // A partition whose end is in neither sample counts as unread: `committed + 1n` makes the comparison fail.
  return last.partitions.every(
    (each) => each.committed >= (ends.get(formatPartition(each)) ?? each.end ?? each.committed + 1n),
  )
}

const computeGroupLag = (samples: readonly LagSample[], last: GroupProgress): GroupLag => {
  const { group, state } = last
  const history = samples.flatMap(({ at, groups }) => {
    const progress = groups.find((each) => each.group === group)
    const behind = progress === undefined ? null : countLag(progress)
    return progress === undefined || behind === null ? [] : [{ at, progress, behind }]
  })
  const [oldest, newest] = [history[0], history.at(-1)]
  const behind = countLag(last)
  if (oldest === undefined || newest === undefined || behind === null)
    return { group, state, behind, trend: 'still', caughtUpIn: null }
  if (hasReadFirstSample(oldest.progress, last)) return { group, state, behind, trend: 'current', caughtUpIn: 0 }

  const lagReduction = oldest.behind - newest.behind
  const grows =
    lagReduction < 0 && history.every((each, at) => at === 0 || each.behind >= (history[at - 1]?.behind ?? 0))
  if (lagReduction <= 0) return { group, state, behind, trend: grows ? 'grows' : 'still', caughtUpIn: null }
  return { group, state, behind, trend: 'shrinks', caughtUpIn: (behind * (newest.at - oldest.at)) / lagReduction }
}

/** Computes the lag and its trend for every group that has an offset. */
export const computeGroupLags = (samples: readonly LagSample[]): readonly GroupLag[] =>
  (samples.at(-1)?.groups ?? [])
    .filter(({ partitions }) => partitions.length > 0)
    .map((last) => computeGroupLag(samples, last))

const describeGroupLag = ({ group, state, behind, trend, caughtUpIn }: GroupLag): string => {
  const has = `${group} is ${behind === null ? 'an unknown number of records' : plural(behind, 'record')} behind`
  if (trend === 'grows') return `${has}, and that grows${state === 'Empty' ? '; it has no members' : ''}`
  if (caughtUpIn !== null) return `${has}, caught up in about ${formatDuration(caughtUpIn)}`
  return trend === 'still' ? `${has}, and makes no progress` : has
}

const NO_OFFSETS_OUTCOME = skipCheck('no consumer group has committed an offset')

/** Whether the group has committed anything between the first and the last sample. */
const hasCommitted = (samples: readonly LagSample[], group: string): boolean => {
  const [first, last] = [samples[0], samples.at(-1)].map((sample) =>
    sample?.groups.find((each) => each.group === group)?.partitions.reduce((sum, { committed }) => sum + committed, 0n),
  )
  return first !== last
}

/**
 * The smallest backlog that proves a stuck group. A working consumer may commit only after a number of records, or
 * commit the offset of its last record instead of the next.
 */
const MIN_STUCK_RECORDS = 50n

/** The positions of groups with members over all samples. */
export interface WatchedGroups {
  readonly positions: readonly WatchedPosition[]
  /** Why kdr could not read which topics the members subscribe to. */
  readonly why?: string
  /** The groups that are known to work without members. */
  readonly memberless?: readonly string[]
  /** Why kdr could not look for such groups in the saved surveys. */
  readonly whyNoHistory?: string
}

/**
 * Lists the groups whose lag grows, and that had neither a member nor a new commit in any sample. Their application is
 * dead, or assigns its partitions itself and commits rarely.
 */
export const listSilentGroups = (samples: readonly LagSample[]): readonly string[] => {
  const hadMembers = new Set(samples.flatMap(({ groups }) => groups.filter(isGroupRunning).map(({ group }) => group)))
  return computeGroupLags(samples)
    .filter(({ group, trend }) => trend === 'grows' && !hadMembers.has(group) && !hasCommitted(samples, group))
    .map(({ group }) => group)
}

const measureSpan = (samples: readonly LagSample[]): Millis => (samples.at(-1)?.at ?? 0) - (samples[0]?.at ?? 0)

const adviseOnSilentGroups = ({ whyNoHistory }: WatchedGroups): string =>
  '. If a group works without members, as that of a Flink job does, list it in thresholds.memberlessGroups' +
  (whyNoHistory === undefined ? '' : ` (kdr could not read its saved states: ${whyNoHistory})`)

/** Whether the members read this topic and have a real backlog in it, but have committed nothing in any partition. */
const provesStuckGroup = (samples: readonly LagSample[], { group, subscribers, committed, end }: WatchedPosition) =>
  subscribers !== null && (end ?? committed) - committed >= MIN_STUCK_RECORDS && !hasCommitted(samples, group)

/**
 * Whether a group would fail only because it has not committed yet. Such a group has stable members or none, and may
 * commit as rarely as a sink of Kafka Connect, so it needs more samples.
 */
export const awaitsRareCommit = (samples: readonly LagSample[]): boolean => {
  if (measureSpan(samples) < RARE_COMMIT_WINDOW_MS && listSilentGroups(samples).length > 0) return true
  const growing = computeGroupLags(samples).filter(({ trend }) => trend === 'grows')
  return samples.reduce(watchPositions, []).some((position) => {
    const { group, committed, end } = position
    const wouldFail = (end ?? committed) - committed >= MIN_STUCK_RECORDS || growing.some((lag) => lag.group === group)
    return wouldFail && isStalled(position) && mayCommitLater(position) && !hasCommitted(samples, group)
  })
}

/** Fails if a group is stuck or its lag grows. A group that only stands still is inconclusive. */
const checkLagTrend = (samples: readonly LagSample[], watched: WatchedGroups): GradedOutcome => {
  const { positions, why, memberless = [] } = watched
  const silent = listSilentGroups(samples)
  const excused = silent.filter((group) => memberless.includes(group))
  const lags = computeGroupLags(samples).filter(({ group }) => !excused.includes(group))
  const growing = lags.filter(({ trend }) => trend === 'grows')
  const stalled = positions.filter(
    (each) => isStalled(each) && each.since === samples[0]?.at && !growing.some(({ group }) => group === each.group),
  )
  const stalls = [...Map.groupBy(stalled, ({ group }) => group).values()].flatMap((ofGroup) => {
    const isStuck = ofGroup.some((each) => provesStuckGroup(samples, each))
    return ofGroup.slice(0, 1).map((first) => ({ isStuck, text: describeStall(first, ofGroup) }))
  })
  const failures = [...stalls.flatMap(({ isStuck, text }) => (isStuck ? [text] : [])), ...growing.map(describeGroupLag)]
  const doubts = stalls.flatMap(({ isStuck, text }) => (isStuck ? [] : [text]))
  const hint = silent.length > excused.length ? adviseOnSilentGroups(watched) : ''
  if (failures.length > 0) return failCheck(`${joinTruncated([...failures, ...doubts], 3)}${hint}`)
  if (doubts.length > 0 && why !== undefined)
    return unknownCheck(`the topics that the groups read (${why}); ${joinTruncated(doubts, 3)}`)

  const unreadable = lags.filter(({ behind }) => behind === null).map(({ group }) => group)
  if (unreadable.length > 0) return unknownCheck(`the lag of ${joinTruncated(unreadable)}`)

  const lagging = lags
    .filter(({ trend, behind }) => trend !== 'current' && behind !== 0)
    .sort((a, b) => (b.behind ?? 0) - (a.behind ?? 0))
  // A group that lags and has committed nothing may be stuck, or no longer in use.
  const notCommitting = lagging.filter(({ group }) => !hasCommitted(samples, group))
  const notYetDescribed = unique([...notCommitting, ...lagging]).filter(
    ({ group }) => !stalled.some((each) => each.group === group),
  )
  const span = formatDuration(measureSpan(samples))
  const unseen = excused.map((group) => `${group} works without members, and has not committed in ${span}`)
  if (notCommitting.length + doubts.length + unseen.length > 0)
    return inconclusiveCheck(joinTruncated([...doubts, ...unseen, ...notYetDescribed.map(describeGroupLag)], 3))
  const text =
    lagging.length === 0
      ? `${plural(lags.length, 'group')}, all caught up`
      : joinTruncated(lagging.map(describeGroupLag), 3)
  return passCheck(toEvidence(lags.length, 'consumer group'), text, NO_OFFSETS_OUTCOME)
}

/**
 * Checks that committed offsets are inside their logs. An offset beyond the end always fails, because the group skips
 * new records or resets its position. An offset before the start fails only while the group has members, because
 * retention sooner or later deletes the records of every abandoned group.
 */
const checkOffsetsInRange = (sample: LagSample, { positions, why }: WatchedGroups): GradedOutcome => {
  const { groups } = sample
  const outside = listPositionsOutsideLog(sample)
  const failing = [
    ...outside.filter((each) => classifyOffset(each) === 'beyond-end'),
    ...positions.filter(
      (each) => classifyOffset(each) === 'before-start' && staysOutsideLog(each) && !mayCommitLater(each),
    ),
  ]
  if (failing.length > 0) return failCheck(joinTruncatedBy(failing, describePosition, 3))

  const suspects = positions.filter(shouldReturnToLog)
  if (suspects.length > 0 && why !== undefined)
    return unknownCheck(`the topics that the groups read (${why}); ${joinTruncatedBy(suspects, describePosition, 3)}`)

  const rows = groups.flatMap(({ partitions }) => partitions)
  const unreadable = rows.filter(({ end }) => end === null).map(formatPartition)
  if (unreadable.length > 0) return unknownCheck(`the end of ${joinTruncated(unique(unreadable))}`)
  if (outside.length > 0) return inconclusiveCheck(joinTruncatedBy(outside, describePosition, 3))
  return passCheck(
    toEvidence(rows.length, 'offset'),
    `${plural(rows.length, 'offset')} of ${plural(groups.length, 'group')}`,
    NO_OFFSETS_OUTCOME,
  )
}

const checkRebalances = (samples: readonly LagSample[]): CheckOutcome => {
  const all = samples.at(-1)?.groups ?? []
  const stuck = all.filter(({ group }) =>
    samples.every(({ groups }) => groups.some((each) => each.group === group && REBALANCING_STATES.has(each.state))),
  )
  if (stuck.length > 0)
    return failCheck(
      `${joinTruncatedBy(stuck, ({ group, state }) => `${group} (${state})`)} in each of ${samples.length} samples`,
    )
  const text = `${plural(all.length, 'group')}, and none rebalances all the time`
  return passCheck(toEvidence(all.length, 'consumer group'), text, skipCheck('the cluster has no consumer groups'))
}

/**
 * Checks from several samples whether consumer groups keep up with their topics. A number of records alone says little:
 * a busy group always has some records ahead of it. `samples` are oldest first, or the reason why there are none.
 */
export const checkConsumerLag = (
  samples: readonly LagSample[] | { readonly why: string },
  watched: WatchedGroups = { positions: [] },
): readonly GradedCheck[] => {
  const rows = [
    { id: 'group-offsets', title: 'No committed offset is outside the log', source: LAG_SOURCE },
    { id: 'group-state', title: 'No consumer group is stuck in a rebalance', source: 'DescribeGroups' },
    { id: 'lag', title: 'Consumer groups keep up, or catch up', source: LAG_SOURCE },
  ] as const
  const last = 'why' in samples ? undefined : samples.at(-1)
  if ('why' in samples || last === undefined)
    return rows.map((row) => ({ ...row, ...unknownCheck('why' in samples ? samples.why : 'no sample') }))
  return [
    { ...rows[0], ...checkOffsetsInRange(last, watched) },
    { ...rows[1], ...checkRebalances(samples) },
    { ...rows[2], ...checkLagTrend(samples, watched) },
  ]
}

/** The result of a short load test, in which kdr writes its own test records. */
export interface LoadTestResult {
  readonly at: Instant
  readonly bytesPerSecond: number
  /** The 99th percentile of the time that a broker took to store a batch on every replica in sync. */
  readonly p99: Millis
}

export interface SpeedThresholds {
  /** Throughput must reach this share of the baseline, 0 to 1. */
  readonly throughput: number
  /** Latency and lag may grow to this multiple of the baseline. */
  readonly slowdown: number
}

const formatRatio = (value: number, reference: number): string => `${Math.round((value / reference) * 100)} %`
const formatRate = (bytes: number): string => `${formatBytes(bytes)}/s`

const NO_BASELINE = 'no baseline to compare with'
const adviseSavingBaseline = (): Message =>
  advise`${NO_BASELINE}: on a healthy day, ${kdr('verify', '--save-baseline')} keeps one`

/**
 * Compares a load test with its baseline. `measured` is unknown if the test failed, and undefined if none was wanted.
 */
export const checkLoadTest = (
  measured: Known<LoadTestResult> | undefined,
  baseline: LoadTestResult | null,
  limits: SpeedThresholds,
): readonly GradedCheck[] => {
  const toChecks = (speed: GradedOutcome, latency = speed): readonly GradedCheck[] => [
    { id: 'throughput', title: 'Throughput of test records', source: 'load test', ...speed },
    { id: 'latency', title: 'Latency of test records', source: 'load test', ...latency },
  ]
  if (measured === undefined)
    return toChecks(
      inconclusiveCheck(
        baseline === null
          ? adviseSavingBaseline()
          : advise`not measured; to measure it: ${kdr('verify', 'performance')}`,
      ),
    )
  if (!measured.known) return toChecks(unknownCheck(measured.why))

  const { bytesPerSecond, p99 } = measured.value
  if (baseline === null)
    return toChecks(
      inconclusiveCheck(`${formatRate(bytesPerSecond)}; ${NO_BASELINE}`),
      inconclusiveCheck(`p99 ${formatDuration(p99)}; ${NO_BASELINE}`),
    )

  const { throughput, slowdown } = limits
  // Neither throughput may be 0: such a test has stored nothing, and any speed would look good against such a baseline.
  const evidence = toEvidence(bytesPerSecond > 0 && baseline.bytesPerSecond > 0 ? 2 : 0, 'load test')
  const throughputDetail =
    `${formatRate(bytesPerSecond)}, ${formatRatio(bytesPerSecond, baseline.bytesPerSecond)} of the baseline; ` +
    `at least ${formatRatio(throughput, 1)} is needed`
  const latencyDetail =
    `p99 ${formatDuration(p99)}, was ${formatDuration(baseline.p99)}; ` + `at most ${slowdown} times as much is allowed`

  return toChecks(
    passOrFailCheck(bytesPerSecond >= baseline.bytesPerSecond * throughput, evidence, throughputDetail),
    passOrFailCheck(p99 <= baseline.p99 * slowdown, evidence, latencyDetail),
  )
}

/** A value now, and in the same hour of last week. Each is null if Prometheus has no such value. */
export interface MetricTrend {
  readonly metric: 'bytes-in' | 'produce-time' | 'group-lag'
  readonly now: number | null
  readonly lastWeek: number | null
}

/** Below this many records, a lag means nothing. */
const NEGLIGIBLE_LAG_RECORDS = 1000

const METRIC_LABELS: Readonly<
  Record<MetricTrend['metric'], { readonly title: string; readonly format: (value: number) => string }>
> = {
  'bytes-in': { title: 'Incoming data, against last week', format: formatRate },
  'produce-time': { title: 'Time of produce requests, against last week', format: formatDuration },
  'group-lag': {
    title: 'Lag of all consumer groups, against last week',
    format: (value) => `${Math.round(value)} records`,
  },
}

const checkTrend = (
  { metric, now, lastWeek }: MetricTrend,
  { throughput, slowdown }: SpeedThresholds,
): GradedOutcome => {
  const { format } = METRIC_LABELS[metric]
  if (now === null) return inconclusiveCheck('Prometheus has no such metric of this cluster')
  if (lastWeek === null) return inconclusiveCheck(`${format(now)}; Prometheus has no value of last week`)
  if (metric === 'bytes-in' && lastWeek === 0)
    return inconclusiveCheck(`${format(now)}; no data came in the same hour of last week`)
  const limit = metric === 'group-lag' ? Math.max(NEGLIGIBLE_LAG_RECORDS, lastWeek * slowdown) : lastWeek * slowdown
  const isNormal = metric === 'bytes-in' ? now >= lastWeek * throughput : now <= limit
  const evidence = toEvidence([now, lastWeek].filter(Number.isFinite).length, 'value')
  return passOrFailCheck(isNormal, evidence, `${format(now)}, in the same hour of last week ${format(lastWeek)}`)
}

/** Compares each Prometheus metric with its value in the same hour of last week. */
export const checkMetricTrends = (
  trends: Known<readonly MetricTrend[]>,
  thresholds: SpeedThresholds,
): readonly GradedCheck[] => {
  const { by: source } = trends
  if (!trends.known)
    return [{ id: 'last-week', title: 'Metrics, against last week', source, ...unknownCheck(trends.why) }]
  return trends.value.map((each) => ({
    id: each.metric,
    title: METRIC_LABELS[each.metric].title,
    source,
    ...checkTrend(each, thresholds),
  }))
}
