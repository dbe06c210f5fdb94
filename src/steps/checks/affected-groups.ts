// Finds the consumer groups that a loss of records affects. New records get the offsets of the lost ones, so a group
// that had read those offsets would skip them. kdr reads the groups twice: for the question that accepts the loss, and
// at the end of the recovery. It only prints the commands that set them back, because only the owner of an application
// knows whether it may process records twice.
import { compact, unique } from '../../collections.ts'
import { forEach, inspect, type LossWarning, type RunbookPart, type Task } from '../../engine/task.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import {
  type AffectedGroup,
  describeAffectedGroup,
  describeThreatenedGroups,
  describeUnreadGroups,
  type LeaderAnswers,
  listAffectedGroups,
  listThreatenedGroups,
} from '../../judgement/loss/affected-groups.ts'
import type { InterruptedLog } from '../../judgement/loss/measure.ts'
import type { Message } from '../../model/advice.ts'
import { OFFSETS_TOPIC } from '../../model/contents.ts'
import type { LogEnds } from '../../model/loss.ts'
import { formatPartition, parsePartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { callWithin } from '../../ports/async.ts'
import type { GroupOffsets } from '../../ports/kafka-backup.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { readLeaderEpochEndOffsets } from '../replicas/replica-disks.ts'
import { formatResetOffsetsCommand } from '../tool-commands.ts'
import type { LossMeter } from './loss-meter.ts'
import { adviseOnRepairs, FIND_AFFECTED_TASK_ID } from './repair-records.ts'

/** The timeout for reading the groups before kdr asks the operator. It is short, because coordinators may be down. */
const QUESTION_TIMEOUT_MS = seconds(5)
const FINAL_TIMEOUT_MS = seconds(30)
const MAX_AFFECTED_GROUP_ATTEMPTS = 3
/** How long the groups are cached. kdr may prepare one question for each lost partition, and each needs the groups. */
const READING_LIFETIME_MS = seconds(3)

interface GroupReading {
  readonly groups: readonly GroupOffsets[]
  readonly isComplete: boolean
}

/** Returns the groups whose coordinators answer. Brokers do not list the groups of an offline coordinator. */
const readAnsweringGroups = async ({ backup, clock }: ReadWorld, timeout: Millis): Promise<GroupReading> => {
  const ask = <T>(read: (signal: AbortSignal) => Promise<T>) => callWithin(clock, timeout, read).catch(() => null)
  const listing = await ask((signal) => backup.topics([OFFSETS_TOPIC], signal))
  if (listing === null) return { groups: [], isComplete: false }

  const isOnline = listing.topics.every(({ partitions }) => partitions.every(({ leader }) => leader >= 0))
  const allGroups = isOnline ? await ask((signal) => backup.groupOffsets(null, signal)) : null
  if (allGroups !== null) return { groups: allGroups, isComplete: true }

  const someGroups = await ask(async (signal) => backup.groupOffsets(await backup.groupNames(signal), signal))
  return { groups: someGroups ?? [], isComplete: false }
}

const recentReadings = new WeakMap<ReadWorld['backup'], { readonly at: Millis; readonly reading: GroupReading }>()

const readGroupsForQuestion = async (world: ReadWorld): Promise<GroupReading> => {
  const recent = recentReadings.get(world.backup)
  if (recent !== undefined && world.clock.monotonic() - recent.at < READING_LIFETIME_MS) return recent.reading
  const reading = await readAnsweringGroups(world, QUESTION_TIMEOUT_MS)
  recentReadings.set(world.backup, { at: world.clock.monotonic(), reading })
  return reading
}

/**
 * Returns the commands that are left to the operator: kdr's repair, the same by hand for each affected group, and a
 * manual check if `unchecked` has partitions whose groups could not be read.
 */
const listAffectedGroupFollowUps = async (
  { platform: { commands }, backup, clock }: ReadWorld,
  affected: readonly AffectedGroup[],
  unchecked: LogEnds,
): Promise<readonly FollowUp<Message>[]> => {
  const names = unique(affected.flatMap(({ offsets }) => offsets.map(({ topic }) => topic)))
  // Without the id of its topic, a later repair treats an offset as only suspected.
  const described =
    names.length === 0
      ? null
      : await callWithin(clock, QUESTION_TIMEOUT_MS, (signal) => backup.topics(names, signal)).catch(() => null)
  const ids = new Map(described?.topics.map(({ name, id }) => [name, id]))
  const byHand = affected.map((each): FollowUp => {
    const offsets = each.offsets.map(({ topic, partition, logEnd }) => ({ topic, partition, offset: BigInt(logEnd) }))
    return {
      kind: 'reset-offsets',
      text: describeAffectedGroup(each),
      command: formatResetOffsetsCommand(commands, { ...each, offsets }),
      groups: [each.group],
      offsets: each.offsets.map((at) => ({ ...at, topicId: ids.get(at.topic) ?? null })),
    }
  })
  const resets = [...adviseOnRepairs(affected), ...byHand]
  if (Object.keys(unchecked).length === 0) return resets

  const command = commands.kafka('kafka-consumer-groups', ['--describe', '--all-groups'])
  return [...resets, { kind: 'check-groups', text: describeUnreadGroups(unchecked), command }]
}

/** Returns the warning about consumer groups for the question that accepts a loss, or null if none is affected. */
export const warnOfAffectedGroups = async (
  world: ReadWorld,
  now: Survey | null,
  logEnds: LogEnds,
): Promise<LossWarning | null> => {
  const reading = await readGroupsForQuestion(world)
  const hasNoGroups = now?.partitions.known === true && now.partitions.value.topic(OFFSETS_TOPIC) === undefined
  const isComplete = reading.isComplete || hasNoGroups
  const threatened = listThreatenedGroups(reading.groups, logEnds)
  const text = describeThreatenedGroups(threatened, isComplete)
  if (text === null) return null

  const certain = threatened.filter(({ isCertain }) => isCertain)
  // Unless kdr knows exactly which groups are affected, the operator must also check them by hand.
  const isFullyKnown = isComplete && certain.length === threatened.length
  return {
    text,
    groups: { affected: threatened.map(({ group }) => group), complete: isComplete },
    followUps: await listAffectedGroupFollowUps(world, certain, isFullyKnown ? {} : logEnds),
  }
}

/**
 * Reads the high watermarks of the partitions in `logs`, and the end offsets of the leader epochs that the groups have
 * committed in them.
 */
const askLeaders = async (
  world: ReadWorld,
  groups: readonly GroupOffsets[],
  logs: readonly InterruptedLog[],
): Promise<LeaderAnswers> => {
  const names = new Set(logs.map(({ name }) => name))
  const committed = groups.flatMap(({ offsets }) => offsets.filter((at) => names.has(formatPartition(at))))
  if (committed.length === 0) return { highWatermarks: new Map(), epochEnds: new Map() }

  const partitions = [...new Set(committed.map(formatPartition))].map(parsePartition)
  const ends = await callWithin(world.clock, FINAL_TIMEOUT_MS, (signal) =>
    world.kafka.offsets({ kind: 'high-watermark' }, partitions, signal),
  ).catch(() => [])
  const queries = committed
    .filter(({ leaderEpoch }) => leaderEpoch >= 0)
    .map(({ topic, partition, leaderEpoch }) => ({ topic, partition, epoch: leaderEpoch }))

  return {
    highWatermarks: new Map(
      ends.flatMap((at) => (at.offset.known ? [[formatPartition(at), Number(at.offset.value)] as const] : [])),
    ),
    epochEnds: await readLeaderEpochEndOffsets(world, queries, 1),
  }
}

const findAffectedGroups = (listLogs: () => readonly InterruptedLog[]): Task =>
  inspect<{ readonly affected: readonly AffectedGroup[]; readonly followUps: readonly FollowUp<Message>[] }>({
    id: FIND_AFFECTED_TASK_ID,
    title: 'Find the consumer groups that skip new records',
    why: 'New records get the offsets of lost ones. A group that had read those offsets does not read them again.',
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async (world) => {
      const logs = listLogs()
      // An "interrupted" log is one that had no leader for a time.
      const lossy = logs.filter(({ mayHaveLost }) => mayHaveLost)
      // A coordinator that has just started may still be loading its groups.
      const { groups, isComplete } = await poll(world.clock, () => readAnsweringGroups(world, FINAL_TIMEOUT_MS), {
        until: (reading) => reading.isComplete || lossy.length === 0,
        every: seconds(2),
        attempts: MAX_AFFECTED_GROUP_ATTEMPTS,
      })
      const answers = await askLeaders(world, groups, logs)
      const affected = listAffectedGroups(groups, logs, answers)
      // Without the old end of a log, only its high watermark shows that a group is beyond it.
      const committed = new Set(groups.flatMap(({ offsets }) => offsets.map(formatPartition)))
      const unjudged = lossy.filter(
        ({ name, end }) => !isComplete || (end === null && committed.has(name) && !answers.highWatermarks.has(name)),
      )
      const unchecked = Object.fromEntries(unjudged.map(({ name, end }) => [name, end]))
      return { target: { affected, followUps: await listAffectedGroupFollowUps(world, affected, unchecked) } }
    },
    followUps: ({ followUps }) => followUps,
    // Show no result here, because the summary at the end of the run names the groups.
    isRoutine: () => true,
    summary: ({ affected, followUps }) =>
      compact([
        affected.length > 0 && joinTruncatedBy(affected, ({ group }) => group),
        followUps.some(({ kind }) => kind === 'check-groups') && 'not every group could be read',
      ]).join('; ') || 'kdr found none',
  })

/**
 * Returns the task that finds the affected groups. It comes last in a recovery, so that consumers which ran through the
 * outage have committed their positions. It is skipped if every partition kept a leader.
 */
export const checkAffectedGroups = ({ loss }: { readonly loss: LossMeter }): RunbookPart => {
  let logs: readonly InterruptedLog[] = []
  const step = findAffectedGroups(() => logs)
  return forEach({
    id: 'affected-groups',
    title: 'if a partition had no leader: check its consumer groups',
    isRare: true,
    sample: () => [step],
    items: () => {
      logs = loss.listInterruptedLogs?.() ?? []
      return logs.length === 0 ? [] : [{ key: 'groups', title: 'the consumer groups', parts: [step] }]
    },
  })
}
