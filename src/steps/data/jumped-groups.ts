// The task of `kdr recover topic --restore-purged` that names the groups which have jumped over the purged records. It
// moves none of them, because such a group would then also read the newer records twice.
import { minOffset } from '../../backup/format/offsets.ts'
import { openStoredTopic } from '../../backup/read/opened-store.ts'
import { findPurgeJumps, type PurgeJump } from '../../backup/recover/purge-jumps.ts'
import { formatSetLeftOffsets, type LeftGroup, type LeftOffsets } from '../../backup/recover/run-offsets.ts'
import { withTopicLoads } from '../../backup/recover/topic-loads.ts'
import { translateGroupOffset } from '../../backup/restore/group-offsets.ts'
import type { RestoreArchive } from '../../backup/restore/options.ts'
import { FIND_JUMPS_TASK_ID } from '../../backup/restore/task-ids.ts'
import { joinTruncated, joinTruncatedBy, sumBy } from '../../collections.ts'
import { type Decision, decide, type Task } from '../../engine/task.ts'
import { errorMessage, onKdrError } from '../../errors.ts'
import type { Message } from '../../model/advice.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { GroupOffset } from '../../ports/kafka-backup.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatExactUtcTime, hours, plural, seconds } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import type { GroupRestorePlan } from '../restore/consumer-groups.ts'
import { getStoredPartition, openChosenChain, openStoredPartitions, type RestoreContext } from '../restore/context.ts'
import type { RecoveredTopic } from './combine-records.ts'

/** A jump in the offsets of the recovered topic. The group has skipped `offset` up to `to`, and is at `present`. */
interface JumpedOffset extends GroupOffset, Pick<PurgeJump, 'to' | 'seenAt' | 'isCertain'> {
  readonly present: bigint
}

interface JumpedGroup extends LeftGroup {
  readonly offsets: readonly JumpedOffset[]
}

interface JumpedGroups extends LeftOffsets {
  readonly left: readonly JumpedGroup[]
  /** Why kdr could not search the store, or null. */
  readonly unread: string | null
}

interface JumpSources {
  readonly listTopics: () => readonly RecoveredTopic[]
  readonly groups: Decision<GroupRestorePlan>
  readonly openStore: RecoveryStoreOpener
}

const listJumpedGroups = async (
  restore: RestoreContext,
  { topic, clusterId, sources, saved }: RecoveredTopic,
  { groups, openStore }: JumpSources,
  world: ReadWorld,
  signal: AbortSignal,
): Promise<readonly JumpedGroup[]> => {
  const lastCopy = sources.original.backup?.name ?? saved?.name
  const topicId = sources.original.id
  if (lastCopy === undefined || topicId === null) return []

  const combined = (await openChosenChain(restore, world, signal)).archives.at(-1) as RestoreArchive
  const stored = await openStoredPartitions(restore, world, signal)
  const plans = new Map(
    restore.plan.value().partitions.flatMap((plan) => (plan.topic === topic ? [[plan.partition, plan]] : [])),
  )
  const translate = async (partition: number, offset: bigint): Promise<bigint> => {
    const plan = plans.get(partition)
    if (plan === undefined) return 0n
    const position = { offset: String(offset), archivedIndex: null }
    return (await translateGroupOffset(plan, getStoredPartition(stored, plan), combined, position, null, signal)).offset
  }
  const hasRecords = async (partition: number, from: bigint, to: bigint) =>
    (await translate(partition, from)) < (await translate(partition, to))

  const opened = await withTopicLoads(await openStore(), topic, signal)
  const open = async (name: string) => (await openStoredTopic(opened, name, topic, signal)).archive
  const [usedLoad] = sources.loads
  const [last, load] = [await open(lastCopy), usedLoad === undefined ? null : await open(usedLoad.name)]
  const jumps = await findPurgeJumps(opened, { topic, topicId, clusterId, last, load, hasRecords }, signal)

  const { groups: set, left, shareGroups } = groups.value()
  const planned = new Map([...set, ...left].map(({ group, offsets }) => [group, offsets]))
  const jumped: JumpedGroup[] = []
  for (const [group, own] of Map.groupBy(jumps, (jump) => jump.group)) {
    const offsets: JumpedOffset[] = []
    for (const { partition, seenAt, isCertain, ...jump } of own.toSorted((a, b) => a.partition - b.partition)) {
      const present = planned.get(group)?.find((row) => row.topic === topic && row.partition === partition)
      const offset = await translate(partition, jump.offset)
      if (present === undefined || present.offset <= offset) continue
      const to = minOffset(await translate(partition, jump.to), present.offset)
      offsets.push({ ...present, offset, to, present: present.offset, seenAt, isCertain })
    }
    if (offsets.length > 0) jumped.push({ group, isShareGroup: shareGroups.includes(group), offsets })
  }
  return jumped
}

/** A group may have jumped in several topics, and one command sets it back in all. */
const listAllJumpedGroups = async (
  restore: RestoreContext,
  sources: JumpSources,
  world: ReadWorld,
  signal: AbortSignal,
): Promise<readonly JumpedGroup[]> => {
  const jumped: JumpedGroup[] = []
  for (const topic of sources.listTopics())
    if (topic.sources.purged !== null) jumped.push(...(await listJumpedGroups(restore, topic, sources, world, signal)))
  return Array.from(Map.groupBy(jumped, ({ group }) => group).values(), (same) => ({
    ...(same[0] as JumpedGroup),
    offsets: same.flatMap(({ offsets }) => offsets),
  }))
}

const describeJump = ({ group, offsets }: JumpedGroup): string => {
  const skipped = plural(
    sumBy(offsets, ({ offset, to }) => Number(to - offset)),
    'purged record',
  )
  const seenAt = formatExactUtcTime(offsets.reduce((latest, each) => Math.max(latest, each.seenAt), 0))
  const finding = offsets.every(({ isCertain }) => isCertain)
    ? `group ${group} has jumped over ${skipped}`
    : `group ${group} may have jumped over ${skipped}, which it had not read at ${seenAt}`

  const repeated = offsets.filter(({ to, present }) => present > to)
  if (repeated.length === 0) return `${finding}. If you set it back, it reads no record twice`
  const count = sumBy(repeated, ({ to, present }) => Number(present - to))
  const ranges = joinTruncatedBy(repeated, (at) => `${at.to} to ${at.present - 1n} of ${formatPartition(at)}`)
  return `${finding}. If you set it back, it reads ${plural(count, 'newer record')} twice (offsets ${ranges})`
}

const listJumpFollowUps = ({ run, left, unread }: JumpedGroups): readonly FollowUp<Message>[] =>
  unread === null
    ? left.map((each) => ({
        text: `${describeJump(each)}. Stop its consumers first, then run`,
        command: formatSetLeftOffsets(run, each.group),
      }))
    : [{ text: `check whether a group has jumped over the purged records. kdr could not (${unread})`, command: null }]

export const findJumpedGroups = (restore: RestoreContext, sources: JumpSources): Task =>
  decide<JumpedGroups>({
    id: FIND_JUMPS_TASK_ID,
    title: 'Look for groups that have jumped over the purged records',
    brief: true,
    why: 'A consumer whose next record is gone continues at a later one, and would never read the restored records.',
    budget: { expected: seconds(5), deadline: hours(1) },
    resolve: async (world) => {
      const none = { run: world.history?.own ?? null, left: [], unread: null }
      const signal = world.clock.deadline(hours(1))
      const target = await listAllJumpedGroups(restore, sources, world, signal).then(
        (left) => ({ ...none, left }),
        onKdrError(signal, (error) => ({ ...none, unread: errorMessage(error) })),
      )
      return { target }
    },
    preview: () => 'compare the offsets of the groups with those in backups and saved states',
    isRoutine: ({ left, unread }) => left.length === 0 && unread === null,
    summary: ({ left, unread }) => {
      if (unread !== null) return `kdr could not look for groups that have jumped: ${unread}`
      return left.length === 0
        ? 'no backup or saved state shows a group that has jumped'
        : `not set back to the purged records: ${joinTruncated(left.map(({ group }) => group))}`
    },
    followUps: listJumpFollowUps,
  }).step
