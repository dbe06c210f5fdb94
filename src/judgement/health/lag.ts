// Whether consumer groups keep up with their topics, from several samples. A number of records alone says little: a busy group always has
// some records ahead of it.

import { examined } from '../../model/evidence.ts'
import type { GroupProgress } from '../../model/groups.ts'
import { partitionName } from '../../model/partitions.ts'
import { formatDuration, type Instant, type Millis, plural } from '../../units.ts'
import { few } from '../diagnosis/evidence.ts'
import { failed, notChecked, type Outcome, passed, unseen } from './check.ts'
import type { Graded } from './graded.ts'

export interface LagSample {
  readonly at: Instant
  readonly groups: readonly GroupProgress[]
}

export interface GroupLag {
  readonly group: string
  readonly state: string
  /** Records that the group has not read yet; null: an end could not be read. */
  readonly behind: number | null
  /** `current`: it has read everything that was there at the first sample. `still`: the lag does not change. */
  readonly trend: 'current' | 'shrinks' | 'still' | 'grows'
  /** The time until it has caught up, if it goes on like this; null: not known, or never. */
  readonly caughtUpIn: Millis | null
}

const SOURCE = 'OffsetFetch, ListOffsets'
/** States of the classic and of the newer protocol (KIP-848) in which no consumer reads. */
const REBALANCES: ReadonlySet<string> = new Set(['PreparingRebalance', 'CompletingRebalance', 'Assigning', 'Reconciling'])

const behindOf = ({ partitions }: GroupProgress): number | null => {
  let behind = 0
  for (const { committed, end } of partitions) {
    if (end === null) return null
    behind += Math.max(0, Number(end - committed))
  }
  return behind
}

/** Whether the group has read every record that existed at the first sample. */
const hasPassed = (first: GroupProgress, last: GroupProgress): boolean => {
  const ends = new Map(first.partitions.map((each) => [partitionName(each), each.end]))
  return last.partitions.every((each) => each.committed >= (ends.get(partitionName(each)) ?? each.end ?? each.committed + 1n))
}

const lagOf = (samples: readonly LagSample[], last: GroupProgress): GroupLag => {
  const { group, state } = last
  const seen = samples.flatMap(({ at, groups }) => {
    const then = groups.find((each) => each.group === group)
    const behind = then === undefined ? null : behindOf(then)
    return then === undefined || behind === null ? [] : [{ at, then, behind }]
  })
  const [start, end] = [seen[0], seen.at(-1)]
  const behind = behindOf(last)
  if (start === undefined || end === undefined || behind === null) return { group, state, behind, trend: 'still', caughtUpIn: null }
  if (hasPassed(start.then, last)) return { group, state, behind, trend: 'current', caughtUpIn: 0 }
  const gained = start.behind - end.behind
  const grows = gained < 0 && seen.every((each, at) => at === 0 || each.behind >= (seen[at - 1]?.behind ?? 0))
  if (gained <= 0) return { group, state, behind, trend: grows ? 'grows' : 'still', caughtUpIn: null }
  return { group, state, behind, trend: 'shrinks', caughtUpIn: (behind * (end.at - start.at)) / gained }
}

/** Groups without an offset are left out. */
export const lagsIn = (samples: readonly LagSample[]): readonly GroupLag[] =>
  (samples.at(-1)?.groups ?? []).filter(({ partitions }) => partitions.length > 0).map((last) => lagOf(samples, last))

const lagWords = ({ group, state, behind, trend, caughtUpIn }: GroupLag): string => {
  const has = `${group} is ${behind === null ? 'an unknown number of records' : plural(behind, 'record')} behind`
  if (trend === 'grows') return `${has}, and that grows${state === 'Empty' ? '; it has no running consumer' : ''}`
  return caughtUpIn === null ? `${has}${trend === 'still' ? ', and stands still' : ''}` : `${has}, caught up in about ${formatDuration(caughtUpIn)}`
}

const NO_OFFSETS = notChecked('no consumer group has committed an offset')

/** Whether the group has committed anything between the first and the last sample. */
const hasMoved = (samples: readonly LagSample[], group: string): boolean => {
  const [first, last] = [samples[0], samples.at(-1)].map((sample) =>
    sample?.groups.find((each) => each.group === group)?.partitions.reduce((sum, { committed }) => sum + committed, 0n),
  )
  return first !== last
}

const lag = (samples: readonly LagSample[]): Pick<Graded, 'result' | 'detail'> => {
  const lags = lagsIn(samples)
  const growing = lags.filter(({ trend }) => trend === 'grows')
  if (growing.length > 0) return failed(few(growing.map(lagWords), 3))
  const blind = lags.filter(({ behind }) => behind === null).map(({ group }) => group)
  if (blind.length > 0) return unseen(`the lag of ${few(blind)}`)
  const late = lags.filter(({ trend, behind }) => trend !== 'current' && behind !== 0).sort((a, b) => (b.behind ?? 0) - (a.behind ?? 0))
  // Such a group may be stuck, or no longer in use.
  const still = late.filter(({ group }) => !hasMoved(samples, group))
  if (still.length > 0) return { result: 'INCONCLUSIVE', detail: few([...still, ...late.filter((each) => !still.includes(each))].map(lagWords), 3) }
  const words = late.length === 0 ? `${plural(lags.length, 'group')}, all caught up` : few(late.map(lagWords), 3)
  return passed(examined(lags.length, 'consumer group'), words, NO_OFFSETS)
}

/** Such a group skips new records up to its offset, or starts again at an end of the log. */
const outside = ({ groups }: LagSample): Outcome => {
  const rows = groups.flatMap(({ group, partitions }) => partitions.map((each) => ({ group, ...each })))
  const beyond = rows.filter(({ committed, end }) => end !== null && committed > end)
  const words = beyond.map((row) => `${row.group} is at ${row.committed} of ${partitionName(row)}, which ends at ${row.end}`)
  if (beyond.length > 0) return failed(few(words, 3))
  const blind = rows.filter(({ end }) => end === null).map(partitionName)
  if (blind.length > 0) return unseen(`the end of ${few([...new Set(blind)])}`)
  return passed(examined(rows.length, 'offset'), `${plural(rows.length, 'offset')} of ${plural(groups.length, 'group')}`, NO_OFFSETS)
}

const rebalancing = (samples: readonly LagSample[]): Outcome => {
  const all = samples.at(-1)?.groups ?? []
  const stuck = all.filter(({ group }) => samples.every(({ groups }) => groups.some((each) => each.group === group && REBALANCES.has(each.state))))
  return stuck.length > 0
    ? failed(`${few(stuck.map(({ group, state }) => `${group} (${state})`))} in each of ${samples.length} samples`)
    : passed(
        examined(all.length, 'consumer group'),
        `${plural(all.length, 'group')}, and none rebalances all the time`,
        notChecked('the cluster has no consumer groups'),
      )
}

/** `samples`: oldest first, or the reason why there are none. */
export const checkLag = (samples: readonly LagSample[] | { readonly why: string }): readonly Graded[] => {
  const rows = [
    { id: 'group-offsets', title: 'No committed offset is beyond the end of its partition', source: SOURCE },
    { id: 'group-state', title: 'No consumer group is stuck in a rebalance', source: 'DescribeGroups' },
    { id: 'lag', title: 'Consumer groups keep up, or catch up', source: SOURCE },
  ] as const
  const last = 'why' in samples ? undefined : samples.at(-1)
  if ('why' in samples || last === undefined) return rows.map((row) => ({ ...row, ...unseen('why' in samples ? samples.why : 'no sample') }))
  return [
    { ...rows[0], ...outside(last) },
    { ...rows[1], ...rebalancing(samples) },
    { ...rows[2], ...lag(samples) },
  ]
}
