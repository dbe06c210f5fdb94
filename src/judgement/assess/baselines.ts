// A baseline says nothing about records that were written after it. So one failure after another needs a baseline before each run, and a
// baseline that is much older than a failure cannot show that nothing was lost.
import { partitionName } from '../../model/partitions.ts'
import { formatDuration, type Instant, type Millis, minutes, plural } from '../../units.ts'
import { type Assessment, conclude, widest } from './assess.ts'
import type { JudgedPartition } from './types.ts'

/** Surveys are saved every minute until the failure. The rest is the time that people need to begin a recovery. */
const STALE_AFTER: Millis = minutes(10)

/** A run that has changed the cluster, by its journal. */
export interface PastRecovery {
  readonly run: string
  readonly began: Instant
  /** The cluster was seen to work at its end. */
  readonly verified: boolean
  /** The lost records that it has counted; null: it has not. */
  readonly lost: number | null
  /** It has reported a lost period, an accepted loss, or that it cannot tell. */
  readonly mayHaveLost: boolean
  /** When the newest backup was made that it restored; null: it restored none. */
  readonly backedUpAt: Instant | null
}

export const hasLostNothing = ({ lost, mayHaveLost }: PastRecovery): boolean => lost === 0 && !mayHaveLost

/** The doubt about a baseline that should reach up to `until`. A partition that has kept its leader and topic since has lost nothing. */
export const staleDoubts = ({ against, changed }: Assessment, until: Instant, what: string): readonly string[] => {
  const age = until - against.takenAt
  return age > STALE_AFTER && changed > 0
    ? [`${against.name} is ${formatDuration(age)} older than ${what}, and says nothing about the records of that time`]
    : []
}

/** Why the comparison with this baseline may not show what `recovery` has lost. `all` are the runs of the cluster, oldest first. */
export const doubtsAbout = (assessment: Assessment, recovery: PastRecovery, all: readonly PastRecovery[]): readonly string[] => {
  const { against, records } = assessment
  const { run, began, lost, backedUpAt } = recovery
  if (lost !== null && lost > (records.lost ?? 0)) return [`run ${run} has reported the loss of ${plural(lost, 'record')}, more than ${against.name} shows`]
  const between = all.filter((other) => other.began > against.takenAt && other.began < began)
  if (!hasLostNothing(recovery)) {
    const earlier = between.find(({ verified }) => verified)
    if (earlier !== undefined) return [`${against.name} is from before the earlier run ${earlier.run}, and says nothing about what run ${run} has lost`]
    if (recovery.mayHaveLost && backedUpAt !== null && backedUpAt > against.takenAt)
      return [`${against.name} is older than the backup that run ${run} restored, and says nothing about the records after that backup`]
  }
  // Until a run is verified, the failure goes on, and the next run belongs to it.
  const first = between.slice(between.findLastIndex(({ verified }) => verified) + 1)[0] ?? recovery
  return staleDoubts(assessment, first.began, `run ${first.run}`)
}

/** Baselines that see a log end at the same offset count the same records, so the greatest number counts. Other cuts are other losses. */
const mergeRows = (latest: JudgedPartition, earlier: readonly JudgedPartition[]): JudgedPartition => {
  const rows = [latest, ...earlier]
  const offsets = Math.max(...rows.map((row) => row.offsets))
  const unknown = rows.find(({ lost }) => lost === null)
  const losses = rows.filter(({ lost }) => (lost ?? 0) > 0).sort((a, b) => (b.lost ?? 0) - (a.lost ?? 0))
  const [worst] = losses
  if (worst === undefined) return { ...(unknown ?? latest), offsets }
  const distinct = losses.filter((row, at) => losses.findIndex(({ cut }) => cut === row.cut) === at)
  return {
    ...worst,
    offsets,
    lost: distinct.reduce((sum, { lost }) => sum + (lost ?? 0), 0),
    sure: worst.sure && losses.length === 1 && unknown === undefined,
    because: distinct.map(({ because }) => because).join('; '),
    span: widest(losses.map(({ span }) => span)),
  }
}

/** One assessment from those against several baselines. It is named after the one that shows the greatest loss, else after the newest. */
export const combine = (first: Assessment, others: readonly Assessment[], doubts: readonly string[]): Assessment => {
  const all = [first, ...others].sort((a, b) => (b.records.lost ?? 0) - (a.records.lost ?? 0) || b.against.takenAt - a.against.takenAt)
  const [main = first, ...rest] = all
  const rows = new Map<string, [JudgedPartition, ...JudgedPartition[]]>()
  for (const row of all.flatMap(({ partitions }) => partitions)) {
    const known = rows.get(partitionName(row))
    if (known === undefined) rows.set(partitionName(row), [row])
    else known.push(row)
  }
  const groups = new Map([...all].reverse().flatMap((each) => (each.groups ?? []).map((row) => [`${row.group} ${partitionName(row)}`, row] as const)))
  return conclude({
    ...main,
    alsoAgainst: rest.map(({ against }) => against),
    partitions: Array.from(rows.values(), ([row, ...more]) => mergeRows(row, more)),
    groups: main.groups === null ? null : [...groups.values()],
    groupsUnchecked: all.find(({ groupsUnchecked }) => groupsUnchecked !== null)?.groupsUnchecked ?? null,
    doubts: [...new Set([...all.flatMap((each) => each.doubts), ...doubts])],
  })
}
