// What a whole cluster has lost: it judges every earlier partition, adds up the losses, and finds when the lost records were written.
import { claim, type Evidence, examined, type GoodNews } from '../../model/evidence.ts'
import { partitionName } from '../../model/partitions.ts'
import { BOOKKEEPING, type SavedPartition, type SavedSurvey, savedPartitions } from '../../model/saved-survey.ts'
import { isUnbroken, type Trace } from '../../survey/traces.ts'
import type { Instant } from '../../units.ts'
import { type JudgedGroup, judgeGroups } from './groups.ts'
import { judgePartition } from './partition.ts'
import type { Against, JudgedPartition, Restored, Span } from './types.ts'

/** Topics that kdr creates to test brokers and then deletes. */
const CANARY = '__kdr_canary_'
/** Topics that MirrorMaker 2 creates in the cluster that it fills. */
const MIRROR_TOPIC = /^(?:.+\.)?heartbeats$|^mm2-.+\.internal$|\.checkpoints\.internal$/

export interface AssessmentInput {
  readonly against: Against
  readonly now: SavedSurvey
  readonly traces: ReadonlyMap<string, Trace>
  readonly restored: readonly Restored[]
}

export interface Baseline {
  readonly kind: Against['kind']
  readonly name: string
  readonly takenAt: Instant
}

/** What the comparison with one or more baselines has found. */
export interface Findings {
  readonly cluster: string
  readonly against: Baseline
  /** The baselines before the other runs of the same recovery. */
  readonly alsoAgainst: readonly Baseline[]
  readonly partitions: readonly JudgedPartition[]
  /** Partitions that are new, or have had another leader or topic since: they may have lost records that are younger than the baseline. */
  readonly changed: number
  /** Only groups whose offset does not lead to their next record; null: the groups could not be read. */
  readonly groups: readonly JudgedGroup[] | null
  /** Why kdr cannot tell whether groups have lost their offsets; null: it can, or the baseline is no survey. */
  readonly groupsUnchecked: string | null
  /** Why records may be lost that no partition shows. */
  readonly doubts: readonly string[]
}

export interface Assessment extends Findings {
  readonly verdict: GoodNews<'nothing lost'> | 'lost' | 'unknown'
  /** The partitions that had records, and whose loss kdr could count. */
  readonly examined: Evidence | null
  /** The longest period in which the lost records can have been written; null: no loss, or a time is not known. */
  readonly window: Span | null
  /** `lost` null: not known. `sure`: the number is exact for the records that existed at `takenAt`. */
  readonly records: { readonly lost: number | null; readonly sure: boolean }
}

const isAffected = ({ lost }: JudgedPartition): boolean => lost !== 0

/** The period that covers all; null if one is not known. */
export const widest = (spans: readonly (Span | null)[]): Span | null => {
  const [first = null, ...others] = spans
  return others.reduce((all, span) => (all === null || span === null ? null : { from: Math.min(all.from, span.from), to: Math.max(all.to, span.to) }), first)
}

/** A partition that could not be read says nothing about the time. */
const windowOf = (partitions: readonly JudgedPartition[]): Span | null =>
  widest(partitions.filter((row) => isAffected(row) && (row.lost !== null || row.span !== null)).map(({ span }) => span))

/** The earlier partitions. If topics were hidden then, this adds current topics that are missing in the old survey: they may have lost records too. */
function* partitionsOf(then: SavedSurvey, now: SavedSurvey): IterableIterator<SavedPartition> {
  yield* savedPartitions(then)
  if (then.complete) return
  const seen = new Set(then.topics.map(({ name }) => name))
  for (const row of savedPartitions(now))
    if (!seen.has(row.topic.name)) yield { ...row, logStart: null, highWatermark: null, lastStable: null, leaderEpoch: null, lastTimestamp: null }
}

/** An incomplete sum is a lower bound. Without any part it is unknown, never 0. */
export const conclude = (findings: Findings): Assessment => {
  const { partitions, doubts, groupsUnchecked } = findings
  const lost = partitions.reduce((sum, row) => sum + (row.lost ?? 0), 0)
  const evidence = examined(partitions.filter((row) => row.lost !== null && row.offsets > 0).length, 'partition')
  const isWhole = doubts.length === 0 && partitions.every((row) => row.lost !== null)
  const sure = isWhole && partitions.every((row) => row.sure)
  const found = { ...findings, examined: evidence, window: windowOf(partitions) }
  if (lost > 0) return { ...found, verdict: 'lost', records: { lost, sure } }
  if (!isWhole || evidence === null) return { ...found, verdict: 'unknown', records: { lost: null, sure: false } }
  return { ...found, verdict: groupsUnchecked === null ? claim('nothing lost', evidence) : 'unknown', records: { lost, sure } }
}

const nameOf = ({ topic, partition }: SavedPartition): string => partitionName({ topic: topic.name, partition })

const isData = ({ topic: { name } }: SavedPartition): boolean => !BOOKKEEPING.has(name) && !name.startsWith(CANARY)

/** A rebuilt cluster also has a new id. But it keeps its name, and kdr has restored its topics. */
const mayBeMirror = ({ against: { kind, survey }, now, restored }: AssessmentInput): boolean => {
  if (survey.clusterId !== null && survey.clusterId === now.clusterId) return false
  if (kind === 'cluster') return true
  const ids = new Set(now.topics.map(({ id }) => id))
  if (restored.some(({ topicId }) => ids.has(topicId))) return false
  return survey.cluster !== now.cluster || now.topics.some(({ name }) => MIRROR_TOPIC.test(name))
}

const groupsUncheckedIn = ({ against, now }: AssessmentInput): string | null => {
  if (now.groups === null) return 'kdr could not read the consumer groups'
  return against.kind === 'survey' && against.survey.groups === null ? `${against.name} lacks the consumer groups` : null
}

export const assess = (input: AssessmentInput): Assessment => {
  const { against, now, traces, restored } = input
  const { kind, name, survey } = against
  const there = new Map(Array.from(savedPartitions(now), (row) => [nameOf(row), row]))
  const before = new Map(Array.from(partitionsOf(survey, now), (row) => [nameOf(row), row]))
  // The newest report of a partition counts. It comes last.
  const reports = new Map(restored.map((row) => [`${row.topicId} ${row.sourceTopicId} ${row.partition}`, row]))
  const shared = { against, hidden: !now.complete, mirrored: mayBeMirror(input), lookedAt: now.takenAt }
  const partitions = [...before.values()].filter(isData).map((was) => {
    const found = there.get(nameOf(was)) ?? null
    const report = reports.get(`${found?.topic.id} ${was.topic.id} ${was.partition}`) ?? null
    return judgePartition({ ...shared, was, now: found, trace: traces.get(nameOf(was)) ?? null, restored: report })
  })
  const hasChanged = (row: SavedPartition): boolean => {
    const was = before.get(nameOf(row))
    return was === undefined || was.topic.id !== row.topic.id || !isUnbroken({ was, now: row })
  }
  return conclude({
    cluster: now.cluster,
    against: { kind, name, takenAt: survey.takenAt },
    alsoAgainst: [],
    partitions,
    changed: [...there.values()].filter((row) => isData(row) && hasChanged(row)).length,
    groups: judgeGroups(against, now, partitions),
    groupsUnchecked: groupsUncheckedIn(input),
    doubts: survey.complete ? [] : [`${name} does not have every topic`],
  })
}
