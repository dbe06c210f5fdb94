// The first task of `kdr recover offsets --after-loss`. It reads what recoveries and `kdr assess` have found, and where
// the named groups are now. src/judgement/loss/group-repairs.ts then decides which of them go back.
import { minOffset } from '../../backup/format/offsets.ts'
import { sumBy, unique } from '../../collections.ts'
import { type Decision, decide, type TaskResolution } from '../../engine/task.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import {
  type GroupFinding,
  type GroupRepair,
  indexPastRepairs,
  type PresentOffset,
  planGroupRepairs,
  toGroupPartitionKey,
} from '../../judgement/loss/group-repairs.ts'
import { toEpochKey } from '../../judgement/loss/measure.ts'
import { advise, joinAdvice, kdr, kdrNext } from '../../model/advice.ts'
import { formatPartition, PartitionMap, parsePartition } from '../../model/partitions.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { hours, plural, seconds } from '../../units.ts'
import { formatRepairCommand, type GroupFindingsReader } from '../checks/repair-records.ts'
import { readLeaderEpochEndOffsets } from '../replicas/replica-disks.ts'
import { readTopicIds } from './offsets.ts'

export interface PlannedRepair extends GroupRepair {
  /** The number of offsets that the group goes back and that the logs have. */
  readonly repeats: number
}

export type RepairPlan = Decision<{ readonly groups: readonly PlannedRepair[] }>

type PresentOffsets = ReadonlyMap<string, PresentOffset>

/** Reads the committed offsets of the findings, and the logs of their partitions. */
const readPresentOffsets = async (
  world: ReadWorld,
  findings: readonly GroupFinding[],
  { topics }: Awaited<ReturnType<typeof readTopicIds>>,
  signal: AbortSignal,
): Promise<TaskResolution<PresentOffsets>> => {
  const existing = findings.filter(({ topic, partition }) => partition < (topics.get(topic)?.partitions.length ?? 0))
  if (existing.length === 0) return { target: new Map() }
  const wanted = new Set(existing.map(toGroupPartitionKey))
  const committed = (await world.backup.groupOffsets(unique(existing.map(({ group }) => group)), signal))
    .flatMap(({ group, offsets }) => offsets.map((at) => ({ ...at, group })))
    .filter((at) => wanted.has(toGroupPartitionKey(at)))
  if (committed.length === 0) return { target: new Map() }

  const partitions = unique(committed.map(formatPartition)).map(parsePartition)
  const readOffsets = async (kind: 'log-start' | 'high-watermark') =>
    new PartitionMap((await world.kafka.offsets({ kind }, partitions, signal)).map((at) => [at, at.offset]))
  const queries = committed.flatMap(({ topic, partition, leaderEpoch: epoch }) =>
    epoch < 0 ? [] : { topic, partition, epoch },
  )
  const [starts, ends, epochEnds] = await Promise.all([
    readOffsets('log-start'),
    readOffsets('high-watermark'),
    // An epoch without an answer proves nothing, so its group may stay only suspected.
    readLeaderEpochEndOffsets(world, queries, 3),
  ])

  const present = new Map<string, PresentOffset>()
  for (const at of committed) {
    const [start, end] = [starts.get(at), ends.get(at)]
    if (start?.known !== true || end?.known !== true)
      return { unknown: `the offsets of ${formatPartition(at)} could not be read`, hint: kdr('diagnose') }
    const epochEnd = epochEnds.get(toEpochKey(formatPartition(at), at.leaderEpoch))?.end ?? -1
    present.set(toGroupPartitionKey(at), {
      topicId: topics.get(at.topic)?.id ?? null,
      committed: at,
      logStart: start.value,
      highWatermark: end.value,
      epochEnd: epochEnd < 0 ? null : BigInt(epochEnd),
    })
  }
  return { target: present }
}

const countRereadRecords = ({ offsets }: GroupRepair, present: PresentOffsets): number =>
  sumBy(offsets, (at) =>
    Number(minOffset(at.before, present.get(toGroupPartitionKey(at))?.highWatermark ?? at.before) - at.offset),
  )

export const describeSuspicion = ({ group, suspicion }: GroupRepair): string =>
  suspicion === 'committed-since'
    ? `group ${group} has committed since the loss, so kdr cannot tell whether it has skipped records`
    : `group ${group} is only suspected of having skipped records`

/** Explains why no group goes back although some are still beyond a cut. */
const refuseRepairs = (groups: readonly GroupRepair[]): TaskResolution<never> => {
  const suspected = groups.filter(({ suspicion }) => suspicion !== null)
  const reasons = [...suspected.map(describeSuspicion), ...groups.flatMap(({ warnings }) => warnings)]
  const [first] = suspected
  return {
    blocked: joinAdvice(reasons.slice(0, 5), '; '),
    hint: first
      ? advise`if it may read records twice: ${formatRepairCommand('--group', first.group)}`
      : advise`${kdrNext('assess')} shows the offsets that are wrong now`,
  }
}

const resolveRepairs = async (
  world: ReadWorld,
  named: string | null,
  readFindings: GroupFindingsReader,
): Promise<TaskResolution<ReturnType<RepairPlan['value']>>> => {
  const signal = world.clock.deadline(hours(1))
  const { findings: all, repairs, unread } = await readFindings(signal)
  if (unread.length > 0) return { unknown: unread.join('; '), hint: kdr('diagnose') }
  const described = all.length === 0 ? null : await readTopicIds(world, all, signal)
  const { hidden, topics } = described ?? {}
  if (hidden !== undefined && all.some(({ topic, isOwnCluster }) => isOwnCluster && topic === hidden.topic))
    return { unknown: `kdr could not describe ${hidden.topic}: ${hidden.error}`, hint: kdr('doctor') }

  // A run may have reached this cluster in another way, for example with --bootstrap. The topic's id then shows it.
  const own = all.filter((at) => at.isOwnCluster || (at.topicId !== null && at.topicId === topics?.get(at.topic)?.id))
  const findings = own.filter(({ group }) => named === null || group === named)
  if (described === null || findings.length === 0)
    return {
      blocked: `kdr knows of no loss that makes ${named === null ? 'a group' : `group ${named}`} skip records`,
      hint: advise`${kdrNext('assess')} compares the groups with a saved state`,
      nothingToRecover: true,
    }

  const findRepair = indexPastRepairs(repairs)
  const open = findings.filter((finding) => findRepair(finding) === undefined)
  const present = await readPresentOffsets(world, open, described, signal)
  if (!('target' in present)) return present

  const newestAt = own.reduce((newest, { at }) => Math.max(newest, at), 0)
  const groups = planGroupRepairs({ open, present: present.target, newestAt }, named)
  if (groups.some(({ offsets }) => offsets.length > 0))
    return {
      target: { groups: groups.map((each) => ({ ...each, repeats: countRereadRecords(each, present.target) })) },
    }
  if (groups.length > 0) return refuseRepairs(groups)

  const settled = unique(findings.flatMap((finding) => findRepair(finding) ?? []))
  return {
    blocked:
      settled.length === 0
        ? 'no group that kdr has named is still past the offset at which its log was cut'
        : `run ${joinTruncated(unique(settled.map(({ run }) => run)), 3)} has already set back ` +
          `group ${joinTruncated(unique(settled.map(({ group }) => group)))}`,
    hint: kdr('diagnose'),
    nothingToRecover: true,
  }
}

const readNoGroupFindings: GroupFindingsReader = async () => ({ findings: [], repairs: [], unread: [] })

/** Builds the task that chooses the groups and their offsets. `named` is the group of `--group`. */
export const chooseRepairs = (named: string | null, readFindings = readNoGroupFindings): RepairPlan =>
  decide<ReturnType<RepairPlan['value']>>({
    id: 'choose-repairs',
    title: 'Find the groups that are beyond a cut',
    brief: true,
    why: 'New records get the offsets of lost ones. A group may have committed, or have been set back, since the loss.',
    budget: { expected: seconds(10), deadline: hours(1) },
    resolve: (world) => resolveRepairs(world, named, readFindings),
    summary: ({ groups }) => {
      const moved = groups.filter(({ offsets }) => offsets.length > 0)
      const sources = joinTruncated(unique(moved.flatMap((each) => each.sources)), 3)
      const names = joinTruncatedBy(moved, ({ group }) => group)
      return `${plural(moved.length, 'group')} to set back, by ${sources}: ${names}`
    },
  })
