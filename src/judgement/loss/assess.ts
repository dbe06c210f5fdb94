// Works out what a whole cluster has lost, for `kdr assess`. It compares the cluster with a "baseline", which is an
// earlier state: a saved survey, a backup or another cluster. It judges every partition of the baseline (see
// partition.ts), adds up the losses, finds when the lost records were written, and checks the offsets of the consumer
// groups.
//
// A partition's `cut` is the offset at which the records from before the loss end.
import type { RolledBackOffsets } from '../../backup/resets/rolled-back-logs.ts'
import { sumBy, unique } from '../../collections.ts'
import { claimGoodNews, type Evidence, type GoodNews, toEvidence } from '../../model/evidence.ts'
import { classifyOffset } from '../../model/group-progress.ts'
import { compareInventories, selectMissing } from '../../model/inventory/compare.ts'
import { savedSurveyToInventory } from '../../model/inventory/inventory.ts'
import { isPastCut } from '../../model/old-offsets.ts'
import { isMirrorStateTopic } from '../../model/pair/mirror.ts'
import { formatPartition } from '../../model/partitions.ts'
import {
  iterateSavedPartitions,
  KAFKA_STATE_TOPICS,
  type SavedOffset,
  type SavedPartition,
  type SavedSurvey,
} from '../../model/saved-survey.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import { type DivergencePoint, isLogUnbroken } from '../../survey/saved-survey.ts'
import { formatDuration, type Instant, type Millis, minutes, plural } from '../../units.ts'
import type { GroupFinding } from './group-repairs.ts'
import {
  type AssessBaseline,
  assessPartition,
  type LossWindow,
  type PartitionAssessment,
  type RestoredPartitionReport,
} from './partition.ts'

/**
 * What is wrong with a committed offset.
 * - `beyond-end`: the consumers use their reset policy, or skip new records once the log has grown past the offset.
 * - `skips`: the log has already grown past the offset.
 * - `before-start`: records were deleted before the group read them.
 * - `missing`: the group has lost its offset.
 */
type GroupOffsetProblem = 'beyond-end' | 'skips' | 'before-start' | 'missing'

/**
 * A committed offset from which its group would not continue with its next unread record. The offset is outside the
 * log, or it lies after new records that the group has not read.
 */
export interface GroupAssessment {
  readonly group: string
  readonly topic: string
  readonly partition: number
  readonly offset: bigint
  readonly state: GroupOffsetProblem
  /** The offset from which the group would miss no record, or null if that is not known. */
  readonly next: bigint | null
  /** Set if `next` is a known cut, to which kdr can set the group back. */
  readonly finding?: GroupFinding
  readonly isStreams?: true
}

/**
 * Returns the problem of a committed offset, or null if it has none. `isUnchanged` means that the baseline has the same
 * offset. `cut` is the offset at which the records from before the loss end.
 */
const classifyGroupOffset = (
  offset: bigint,
  partition: SavedPartition,
  isUnchanged: boolean,
  cut: bigint | null,
): GroupOffsetProblem | null => {
  const side = classifyOffset({ committed: offset, start: partition.logStart, end: partition.highWatermark })
  if (side !== null) return side
  // The offset was committed before the loss, so the records up to it are different ones now.
  return isUnchanged && isPastCut(offset, cut) ? 'skips' : null
}

const toOffsetKey = (group: string, at: SavedOffset): string => `${group} ${formatPartition(at)}`

const listSavedGroupOffsets = (survey: SavedSurvey): readonly (SavedOffset & { readonly group: string })[] =>
  (survey.groups ?? []).flatMap(({ group, offsets }) => offsets.map((offset) => ({ group, ...offset })))

/** Lists the committed offsets that have a problem. Returns null if the groups could not be read. */
const assessGroups = (
  { against, now: currentSurvey, traces }: AssessmentInput,
  judged: readonly PartitionAssessment[],
): readonly GroupAssessment[] | null => {
  if (currentSurvey.groups === null) return null

  const partitions = indexByName(iterateSavedPartitions(currentSurvey))
  const baselinePartitions = indexByName(iterateSavedPartitions(against.survey))
  const cuts = new Map(judged.map((row) => [formatPartition(row), row.cut]))
  const baselineOffsets = against.kind === 'survey' ? listSavedGroupOffsets(against.survey) : []
  const baselineOffsetsByKey = new Map(baselineOffsets.map((row) => [toOffsetKey(row.group, row), row.offset]))
  const currentOffsets = listSavedGroupOffsets(currentSurvey)
  const misplaced = currentOffsets.flatMap((row): GroupAssessment[] => {
    const partition = partitions.get(formatPartition(row))
    if (partition === undefined) return []
    const cut = cuts.get(formatPartition(row)) ?? null
    const state = classifyGroupOffset(
      row.offset,
      partition,
      baselineOffsetsByKey.get(toOffsetKey(row.group, row)) === row.offset,
      cut,
    )
    if (state === null) return []
    if (state === 'before-start') return [{ ...row, state, next: partition.logStart }]

    const was = baselinePartitions.get(formatPartition(row))
    const isSameTopic = against.kind !== 'cluster' && was?.topic.id === partition.topic.id
    // If only records from after a saved survey are lost, the log was cut where the survey's leader epoch ends.
    const laterCut = isSameTopic && against.kind === 'survey' ? traces.get(formatPartition(row))?.end : null
    const next = cut ?? laterCut ?? null
    // Without a known cut, any offset after the start of the log could skip records that the group has not read.
    if (next === null || against.kind === 'cluster') return [{ ...row, state, next: next ?? partition.logStart }]
    const { offset: committed, ...where } = row
    const finding = {
      ...where,
      topicId: partition.topic.id,
      committed,
      leaderEpoch: isSameTopic && state === 'skips' ? was.leaderEpoch : null,
      cut: next,
      isCertain: true,
      source: against.name,
      // An offset beyond the end of its log is wrong now, whatever was repaired before.
      at: state === 'skips' ? against.survey.takenAt : currentSurvey.takenAt,
    }
    return [{ ...row, state, next, finding }]
  })

  const streams = new Set(currentSurvey.groups.flatMap(({ group, isStreams }) => (isStreams ? group : [])))
  const marked = misplaced.map((row): GroupAssessment => (streams.has(row.group) ? { ...row, isStreams: true } : row))

  if (against.kind !== 'survey') return marked
  const compared = compareInventories(
    savedSurveyToInventory(against.survey),
    savedSurveyToInventory(currentSurvey),
    'time',
  )
  const missing = selectMissing(compared.missing, 'group').flatMap(({ group, offsets }) =>
    offsets.map((row) => ({ group, ...row })),
  )
  return [...marked, ...missing.map((row): GroupAssessment => ({ ...row, state: 'missing', next: null }))]
}

/** Topics that kdr creates to test brokers, and those in which it keeps the state of a pair. */
const OWN_TOPIC_PATTERN = /^__kdr_(?:canary_|bookmarks_|pair$)/
/** Topics that MirrorMaker 2 creates in the cluster that it fills. */
const MIRROR_TOPIC_PATTERN = /^(?:.+\.)?heartbeats$|^mm2-.+\.internal$|\.checkpoints\.internal$/

interface AssessmentInput {
  /** The baseline. */
  readonly against: AssessBaseline
  readonly now: SavedSurvey
  /** Where the baseline's records end in the current log, by partition name. */
  readonly traces: ReadonlyMap<string, DivergencePoint>
  readonly rolledBack?: ReadonlyMap<string, RolledBackOffsets>
  /** What the restores by kdr have reported about each partition, oldest first. */
  readonly restored: readonly RestoredPartitionReport[]
  readonly reporterTopics?: readonly string[]
}

export interface BaselineLabel extends Pick<AssessBaseline, 'kind' | 'name'> {
  readonly takenAt: Instant
}

/** What the comparison with one or more baselines has found. */
interface LossFindings {
  readonly cluster: string
  readonly against: BaselineLabel
  /** Further baselines that were compared, if the recovery took several runs with a baseline before each. */
  readonly alsoAgainst: readonly BaselineLabel[]
  readonly partitions: readonly PartitionAssessment[]
  /**
   * The number of partitions that are new since the baseline, or have had another leader or topic id. They may have
   * lost records that are younger than the baseline.
   */
  readonly changed: number
  /** The committed offsets that have a problem, or null if the groups could not be read. */
  readonly groups: readonly GroupAssessment[] | null
  /** Why kdr cannot tell whether groups have lost their offsets. Null if it can, or if the baseline is not a survey. */
  readonly groupsUnchecked: string | null
  /** Why records may be lost that no partition shows. */
  readonly doubts: readonly string[]
}

export interface LossAssessment extends LossFindings {
  readonly verdict: GoodNews<'nothing lost'> | 'lost' | 'unknown'
  /** The partitions that had records, and whose loss kdr could count. */
  readonly examined: Evidence | null
  /**
   * The longest period in which the lost records can have been written. Null without a loss, or if a time is not known.
   */
  readonly window: LossWindow | null
  /**
   * `lost` is null if the number is not known. `sure` means that it is exact for the records that existed at `takenAt`.
   */
  readonly records: { readonly lost: number | null; readonly sure: boolean }
}

const isAffected = ({ lost }: PartitionAssessment): boolean => lost !== 0

/** Returns the period that covers all the given periods, or null if one of them is not known. */
const mergeWindows = (spans: readonly (LossWindow | null)[]): LossWindow | null => {
  const [first = null, ...others] = spans
  return others.reduce(
    (all, span) =>
      all === null || span === null ? null : { from: Math.min(all.from, span.from), to: Math.max(all.to, span.to) },
    first,
  )
}

/** Returns the period of all lost records. Partitions that could not be read are left out. */
const computeOverallWindow = (partitions: readonly PartitionAssessment[]): LossWindow | null =>
  mergeWindows(
    partitions.filter((row) => isAffected(row) && (row.lost !== null || row.span !== null)).map(({ span }) => span),
  )

/**
 * Lists the partitions of the baseline. If some topics were hidden from the baseline, this adds the current topics that
 * it lacks, because they may have lost records too. Their earlier offsets are not known, and so are null.
 */
function* listBaselinePartitions(baseline: SavedSurvey, currentSurvey: SavedSurvey): IterableIterator<SavedPartition> {
  yield* iterateSavedPartitions(baseline)
  if (baseline.complete) return
  const earlierTopics = new Set(baseline.topics.map(({ name }) => name))
  for (const row of iterateSavedPartitions(currentSurvey))
    if (!earlierTopics.has(row.topic.name))
      yield { ...row, logStart: null, highWatermark: null, lastStable: null, leaderEpoch: null, lastTimestamp: null }
}

/**
 * Adds up the losses and gives the verdict. An incomplete sum is a lower bound. If an incomplete sum is 0, the loss is
 * unknown.
 */
export const concludeAssessment = (findings: LossFindings): LossAssessment => {
  const { partitions, doubts, groupsUnchecked } = findings
  const lost = sumBy(partitions, (row) => row.lost ?? 0)
  const evidence = toEvidence(partitions.filter((row) => row.lost !== null && row.offsets > 0).length, 'partition')
  const isEverythingCounted = doubts.length === 0 && partitions.every((row) => row.lost !== null)
  const sure = isEverythingCounted && partitions.every((row) => row.sure)
  const assessment = { ...findings, examined: evidence, window: computeOverallWindow(partitions) }
  if (lost > 0) return { ...assessment, verdict: 'lost', records: { lost, sure } }
  if (!isEverythingCounted || evidence === null)
    return { ...assessment, verdict: 'unknown', records: { lost: null, sure: false } }
  return {
    ...assessment,
    verdict: groupsUnchecked === null ? claimGoodNews('nothing lost', evidence) : 'unknown',
    records: { lost, sure },
  }
}

const formatSavedPartition = ({ topic, partition }: SavedPartition): string =>
  formatPartition({ topic: topic.name, partition })

const indexByName = (rows: Iterable<SavedPartition>) =>
  new Map(Array.from(rows, (row) => [formatSavedPartition(row), row]))

export const isDataTopic = (name: string, reporterTopics?: readonly string[]): boolean =>
  !KAFKA_STATE_TOPICS.has(name) &&
  !OWN_TOPIC_PATTERN.test(name) &&
  !isMirrorStateTopic(name) &&
  !isToolTopic(name, reporterTopics)

/**
 * Whether the current cluster may be a mirror of the baseline's cluster, and so have other offsets. A rebuilt cluster
 * also has a new id, but it keeps its name, and kdr has restored its topics.
 */
const mayBeMirror = ({ against: { kind, survey }, now: currentSurvey, restored }: AssessmentInput): boolean => {
  if (survey.clusterId !== null && survey.clusterId === currentSurvey.clusterId) return false
  if (kind === 'cluster') return true
  const ids = new Set(currentSurvey.topics.map(({ id }) => id))
  if (restored.some(({ topicId }) => ids.has(topicId))) return false
  return (
    survey.cluster !== currentSurvey.cluster || currentSurvey.topics.some(({ name }) => MIRROR_TOPIC_PATTERN.test(name))
  )
}

const findGroupsUncheckedReason = ({ against, now: currentSurvey }: AssessmentInput): string | null => {
  if (currentSurvey.groups === null) return 'kdr could not read the consumer groups'
  return against.kind === 'survey' && against.survey.groups === null
    ? `${against.name} lacks the consumer groups`
    : null
}

/** Compares the cluster with one baseline. */
export const assessLoss = (input: AssessmentInput): LossAssessment => {
  const { against, now: currentSurvey, traces, restored } = input
  const { kind, name, survey } = against
  const isDataPartition = ({ topic }: SavedPartition): boolean => isDataTopic(topic.name, input.reporterTopics)
  const currentPartitions = indexByName(iterateSavedPartitions(currentSurvey))
  const baselinePartitions = indexByName(listBaselinePartitions(survey, currentSurvey))

  // The newest report of a partition counts. It comes last.
  const reports = new Map(restored.map((row) => [`${row.topicId} ${row.sourceTopicId} ${row.partition}`, row]))
  const [baselineTopics, currentTopics] = [survey, currentSurvey].map(
    (each) => new Set(each.topics.map((topic) => topic.name)),
  )
  const shared = { against, hidden: !currentSurvey.complete, mirrored: mayBeMirror(input) }
  const partitions = [...baselinePartitions.values()].filter(isDataPartition).map((was) => {
    const current = currentPartitions.get(formatSavedPartition(was)) ?? null
    const report = reports.get(`${current?.topic.id} ${was.topic.id} ${was.partition}`) ?? null
    return assessPartition({
      ...shared,
      surveyedAt: currentSurvey.takenAt,
      was,
      now: current,
      topicExists: currentTopics?.has(was.topic.name) === true,
      leftOut: baselineTopics?.has(was.topic.name) === false,
      trace: traces.get(formatSavedPartition(was)) ?? null,
      rolledBack: input.rolledBack?.get(formatSavedPartition(was)),
      restored: report,
    })
  })

  const hasChanged = (row: SavedPartition): boolean => {
    const was = baselinePartitions.get(formatSavedPartition(row))
    return was === undefined || was.topic.id !== row.topic.id || !isLogUnbroken({ was, now: row })
  }

  return concludeAssessment({
    cluster: currentSurvey.cluster,
    against: { kind, name, takenAt: survey.takenAt },
    alsoAgainst: [],
    partitions,
    changed: [...currentPartitions.values()].filter((row) => isDataPartition(row) && hasChanged(row)).length,
    groups: assessGroups(input, partitions),
    groupsUnchecked: findGroupsUncheckedReason(input),
    doubts: survey.complete ? [] : [`${name} does not have every topic`],
  })
}

// A baseline says nothing about records that were written after it. So one failure after another needs a baseline
// before each run, and a baseline that is much older than a failure cannot show that nothing was lost.

/**
 * How much older than a run its baseline may be. Surveys are saved every minute until the failure; the rest is the time
 * that people need to begin a recovery.
 */
const MAX_BASELINE_AGE_MS: Millis = minutes(10)

/** An earlier run of kdr that has changed the cluster, as its journal describes it. */
export interface PastRecovery {
  readonly run: string
  readonly began: Instant
  /** The run saw the cluster work at its end. */
  readonly verified: boolean
  /** The number of lost records that the run counted, or null if it did not count. */
  readonly lost: number | null
  /** The run reported a lost period or an accepted loss, or said that it cannot tell. */
  readonly mayHaveLost: boolean
  /** The time of the newest backup that the run restored, or null if it restored none. */
  readonly backedUpAt: Instant | null
}

export const hasLostNothing = ({ lost, mayHaveLost }: PastRecovery): boolean => lost === 0 && !mayHaveLost

/**
 * Returns a doubt if the baseline is much older than the time `until`, and otherwise an empty list. `what` names that
 * time in the message. There is no doubt if all partitions have kept their leader and topic id since the baseline,
 * because they have then lost nothing.
 */
export const listStaleBaselineDoubts = (
  { against, changed }: LossAssessment,
  until: Instant,
  what: string,
): readonly string[] => {
  const age = until - against.takenAt
  if (age <= MAX_BASELINE_AGE_MS || changed === 0) return []
  return [
    `${against.name} is ${formatDuration(age)} older than ${what}, and says nothing about the records of that time`,
  ]
}

/**
 * Lists the reasons why the comparison with this baseline may not show what `recovery` has lost. `allRuns` are the runs
 * of the cluster, oldest first.
 */
export const listBaselineDoubts = (
  assessment: LossAssessment,
  recovery: PastRecovery,
  allRuns: readonly PastRecovery[],
): readonly string[] => {
  const { against, records } = assessment
  const { run, began, lost, backedUpAt } = recovery
  if (lost !== null && lost > (records.lost ?? 0))
    return [`run ${run} has reported the loss of ${plural(lost, 'record')}, more than ${against.name} shows`]

  const runsInBetween = allRuns.filter((other) => other.began > against.takenAt && other.began < began)
  if (!hasLostNothing(recovery)) {
    const earlierRecovery = runsInBetween.find(({ verified }) => verified)
    if (earlierRecovery !== undefined)
      return [
        `${against.name} is from before the earlier run ${earlierRecovery.run}, ` +
          `and says nothing about what run ${run} has lost`,
      ]
    if (recovery.mayHaveLost && backedUpAt !== null && backedUpAt > against.takenAt)
      return [
        `${against.name} is older than the backup that run ${run} restored, ` +
          'and says nothing about the records after that backup',
      ]
  }

  // A failure lasts until a run has verified the cluster. So the baseline's age is measured against the first run after
  // the last verified one.
  const firstRunOfFailure =
    runsInBetween.slice(runsInBetween.findLastIndex(({ verified }) => verified) + 1)[0] ?? recovery
  return listStaleBaselineDoubts(assessment, firstRunOfFailure.began, `run ${firstRunOfFailure.run}`)
}

/**
 * Merges the assessments of one partition against several baselines. Baselines that see the log cut at the same offset
 * count the same records, so the greatest number is taken. Cuts at different offsets are separate losses.
 */
const mergePartitionAssessments = (
  ofMainBaseline: PartitionAssessment,
  rows: readonly PartitionAssessment[],
): PartitionAssessment => {
  const offsets = Math.max(...rows.map((row) => row.offsets))
  const unknown = rows.find(({ lost }) => lost === null)
  const losses = rows.filter(({ lost }) => (lost ?? 0) > 0).sort((a, b) => (b.lost ?? 0) - (a.lost ?? 0))
  const [worst] = losses
  if (worst === undefined) return { ...(unknown ?? ofMainBaseline), offsets }

  const distinct = losses.filter((row, at) => losses.findIndex(({ cut }) => cut === row.cut) === at)
  return {
    ...worst,
    offsets,
    lost: sumBy(distinct, ({ lost }) => lost ?? 0),
    sure: worst.sure && losses.length === 1 && unknown === undefined,
    because: distinct.map(({ because }) => because).join('; '),
    span: mergeWindows(losses.map(({ span }) => span)),
  }
}

/**
 * Merges the assessments against several baselines into one. The result is named after the baseline that shows the
 * greatest loss, or after the newest one if the losses are equal.
 */
export const mergeAssessments = (
  first: LossAssessment,
  others: readonly LossAssessment[],
  doubts: readonly string[],
): LossAssessment => {
  const all = [first, ...others].sort(
    (a, b) => (b.records.lost ?? 0) - (a.records.lost ?? 0) || b.against.takenAt - a.against.takenAt,
  )
  const [main = first, ...rest] = all
  const rows = all.flatMap(({ partitions }) => partitions)
  // The last entry of a key wins in a Map. So the list is reversed, to let the main baseline decide.
  const groups = new Map(
    [...all].reverse().flatMap((each) => (each.groups ?? []).map((row) => [toOffsetKey(row.group, row), row] as const)),
  )

  return concludeAssessment({
    ...main,
    alsoAgainst: rest.map(({ against }) => against),
    partitions: Array.from(Map.groupBy(rows, formatPartition).values(), (same) =>
      mergePartitionAssessments(same[0] as PartitionAssessment, same),
    ),
    groups: main.groups === null ? null : [...groups.values()],
    groupsUnchecked: all.find(({ groupsUnchecked }) => groupsUnchecked !== null)?.groupsUnchecked ?? null,
    doubts: unique([...all.flatMap((each) => each.doubts), ...doubts]),
  })
}
