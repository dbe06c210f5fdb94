// Restores the offsets of consumer groups and share groups, so that each continues at its next unread record:
// 1. `translateGroupOffsets` maps the backup's offsets to those in the restored topics. It leaves out and reports a
//    group that is running, or that has committed other offsets since the backup.
// 2. `commitGroupOffsets` commits the planned offsets.
//
// `repairGroupOffsets`, at the end of the file, resets groups that are beyond the end of a log.

import { type GroupBackup, listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import { findGroupsWithoutOffsets } from '../../backup/read/check-manifest.ts'
import { formatSetLeftOffsets, type LeftGroup, type LeftOffsets } from '../../backup/recover/run-offsets.ts'
import { translateGroupOffset } from '../../backup/restore/group-offsets.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { COMMIT_GROUPS_TASK_ID, MAP_GROUPS_TASK_ID } from '../../backup/restore/task-ids.ts'
import { compact, unique } from '../../collections.ts'
import { act, type Decision, decide, type Receipt, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { advise, joinAdviceTruncated, kdr, type Message } from '../../model/advice.ts'
import { type GroupContents, isGroupRunning, SHARE_GROUP_PROTOCOL } from '../../model/contents.ts'
import {
  isKnownFalse,
  isKnownTrue,
  type Known,
  known,
  mapKnown,
  toKnown,
  valueOrSafeChoice,
} from '../../model/known.ts'
import { isUnansweredChange } from '../../model/missed-answers.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { GroupOffset } from '../../ports/kafka-backup.ts'
import { firstTimeOnly } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { isProjected, projectAccessAndGroups } from '../../survey/projection.ts'
import { hours, minutes, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import { formatDescribeGroupsCommands, formatResetOffsetsCommand } from '../tool-commands.ts'
import { type ClientBaseline, findEarlyReaders, toCommitKey } from './clients.ts'
import {
  getAccessPart,
  getStoredPartition,
  openChosenChain,
  openStoredPartitions,
  type RestoreContext,
  restoresData,
  surveyAccess,
  toTaskId,
} from './context.ts'
import { describeLateCommits, getLateCommits, type LateCommit, listLateCommitFollowUps } from './late-commits.ts'

export type GroupOffsetsToRestore = readonly { readonly group: string; readonly offsets: readonly GroupOffset[] }[]

/** A group whose offsets the run leaves to the operator. If `isDisputed`, it has committed others since the backup. */
interface UnsetGroup extends LeftGroup {
  readonly isDisputed: boolean
}

export interface GroupRestorePlan extends LeftOffsets {
  readonly groups: GroupOffsetsToRestore
  readonly left: readonly UnsetGroup[]
  /** The keys of the offsets in the planned partitions that groups already had before the load, and still have. */
  readonly staleCommits: readonly string[]
  readonly notRestored: readonly NotRestoredItem[]
  /** Groups that do not continue at the backup's offsets: they are behind them, or have read during the load. */
  readonly behind: readonly string[]
  /** The entries of `groups` that do not have their offsets yet. */
  readonly unset: readonly string[]
  /** The names of the share groups. */
  readonly shareGroups: readonly string[]
  /** The groups whose consumers have started too early. The restore sets their offsets once those have stopped. */
  readonly running: GroupOffsetsToRestore
}

/** Maps each planned offset that skips expired records to the offset of the first of those records. */
type ExpiredGroupOffsets = ReadonlyMap<GroupOffset, bigint>

/** How many offsets kdr translates at once. */
const PARALLEL_TRANSLATIONS = 4
/** How many groups kdr commits at once. Each commit waits until the followers have it. */
const PARALLEL_COMMITS = 16

interface GroupConflict {
  readonly why: Message
  /** Whether the group is behind its offset in the backup. */
  readonly behind: boolean
  readonly isDisputed?: true
}

const describeActiveGroup = (state: string, planned: GroupOffset, committed: bigint | undefined): string => {
  const current = committed === undefined ? 'no offset' : `offset ${committed}`
  return (
    `it is ${state}: Kafka accepts new offsets only for a group without running consumers; ` +
    `for ${formatPartition(planned)} it has ${current}, the backup ${planned.offset}`
  )
}

/**
 * Explains why kdr must not change this group's offsets, or returns null if it may. `existing` is the group as the
 * cluster has it, and `recreated` has the topics that this run has created or found empty.
 */
const findGroupConflict = (
  existing: GroupContents | undefined,
  planned: readonly GroupOffset[],
  expired: ExpiredGroupOffsets,
  recreated: ReadonlySet<string>,
): GroupConflict | null => {
  if (existing === undefined) return null
  if (existing.unreadable !== undefined)
    return { why: `its offsets could not be read: ${existing.unreadable}`, behind: true }

  const committedOffset = (offset: GroupOffset) => existing.offsets.get(offset)?.offset
  const misplaced = planned.filter((offset) => committedOffset(offset) !== offset.offset)
  const [first] = misplaced
  if (first === undefined) return null

  // A higher committed offset does not count in a topic that this run has recreated or found empty, because it refers
  // to the old topic.
  const isAhead = (offset: GroupOffset) =>
    !recreated.has(offset.topic) && (committedOffset(offset) ?? -1n) > offset.offset
  const behind = misplaced.some((offset) => !isAhead(offset))
  if (isGroupRunning(existing)) {
    const why = describeActiveGroup(existing.state, first, committedOffset(first))
    return { why: behind ? `${why}: stop its consumers, then set its offsets` : why, behind }
  }

  // kdr may overwrite an offset that points to expired records of the backup, or into the old topic of the same name.
  // It keeps any other offset, because the group may have committed it since the backup.
  const conflicting = misplaced.find(
    (offset) =>
      committedOffset(offset) !== undefined &&
      committedOffset(offset) !== expired.get(offset) &&
      !recreated.has(offset.topic),
  )
  if (conflicting === undefined) return null

  const why =
    `it has committed offset ${committedOffset(conflicting)} for ${formatPartition(conflicting)}, ` +
    `the backup has ${conflicting.offset}`
  return { why, behind, isDisputed: true }
}

const describeExpiredRange = (
  group: string,
  planned: GroupOffset,
  expired: ExpiredGroupOffsets,
): readonly NotRestoredItem[] => {
  const firstExpired = expired.get(planned)
  if (firstExpired === undefined) return []
  const why = `these records have expired since: the group continues at ${planned.offset}`
  return [{ what: `group ${group}: ${formatPartition(planned)} ${firstExpired} to ${planned.offset}`, why }]
}

/** Whether the group has running consumers. */
export const hasConsumers = (now: Survey, group: string): Known<boolean> =>
  mapKnown(getAccessPart(now, 'groups'), (groups) => isGroupRunning(groups.get(group) ?? { state: 'Dead' }))

const NO_GROUPS: GroupRestorePlan = {
  run: null,
  groups: [],
  left: [],
  staleCommits: [],
  notRestored: [],
  behind: [],
  unset: [],
  shareGroups: [],
  running: [],
}

/** Lists the offsets of stopped groups that are higher than the planned ones. */
const listHigherCommits = (now: Survey, planned: GroupOffsetsToRestore): readonly LateCommit[] => {
  const existing = getAccessPart(now, 'groups')
  return planned.flatMap(({ group, offsets }) => {
    const found = existing.known ? existing.value.get(group) : undefined
    if (found === undefined || isGroupRunning(found)) return []
    return offsets.flatMap(({ topic, partition, offset }) => {
      const committed = found.offsets.get({ topic, partition })?.offset ?? -1n
      return committed > offset ? [{ group, topic, partition, offset, committed }] : []
    })
  })
}

/**
 * Translates the offsets of every group in the backup, and sorts the groups: those that get their offsets now, those
 * that must wait until their consumers stop, and those that kdr only reports.
 */
const resolveGroupPlan = async (
  restore: RestoreContext,
  clients: ClientBaseline,
  world: ReadWorld,
  signal: AbortSignal,
): Promise<TaskResolution<GroupRestorePlan>> => {
  if (!restoresData(restore)) return { target: NO_GROUPS }
  // Ask the brokers directly. A survey of the aspect `clients` would take longer, because it also watches for
  // producers.
  const running = clients.loaded.length === 0 ? null : await toKnown(world.backup.runningGroups(signal), 'ListGroups')
  const now = await surveyAccess(world, 'groups')
  const existing = getAccessPart(now, 'groups')
  // A group that has not committed yet shows only among the running ones, so a missed answer needs another attempt.
  // In a dry run, the cluster may not exist yet.
  if (running?.known === false && existing.known && !isProjected(now))
    return { unknown: `running groups could not be read: ${running.why}` }
  // Only a restore that leaves the groups alone goes on without them, and its report then says so.
  // The groups that run now have not read from a cluster that is only projected.
  const readers = running?.known && !isProjected(now) ? running.value : []
  const earlyReaders = findEarlyReaders(restore, clients, now, valueOrSafeChoice(existing, new Map()), readers)
  const notRestored: NotRestoredItem[] = earlyReaders.map(({ what, why }) => ({ what, why }))
  if (!existing.known && clients.loaded.length > 0)
    notRestored.push({
      what: 'consumer groups',
      why: `kdr could not check whether one read during the restore: ${existing.why}`,
    })
  const behind = earlyReaders.map(({ group }) => group)
  if (!restore.options.groups) return { target: { ...NO_GROUPS, notRestored, behind } }

  if (!existing.known) return { unknown: `consumer groups could not be read: ${existing.why}` }
  const { archives } = await openChosenChain(restore, world, signal)
  const newest = archives.at(-1)
  if (newest === undefined) return { blocked: 'the chain is empty' }

  const metadata = await newest.metadata(signal)
  // Report the groups that the backup lists without offsets only if all topics are restored. In a backup of selected
  // topics, such groups are normal.
  const groupsWithoutOffsets =
    restore.options.topics.length === 0 ? [...findGroupsWithoutOffsets(newest.manifest, metadata)] : []
  // Older releases saved only the names of share groups, without their offsets.
  const shareGroups = new Set(metadata.shareGroups?.map(({ group }) => group))
  for (const { group, protocolType } of metadata.groups)
    if (protocolType === SHARE_GROUP_PROTOCOL && !shareGroups.has(group)) groupsWithoutOffsets.push(group)

  const { topics, partitions } = restore.plan.value()
  const backupPartitions = await openStoredPartitions(restore, world, signal)
  const plans = new PartitionMap(partitions.map((plan) => [plan, plan]))
  const expired = new Map<GroupOffset, bigint>()

  const translateOffsets = ({ offsets }: GroupBackup) => {
    const planned = offsets.flatMap((position) => compact([plans.get(position)]).map((plan) => ({ position, plan })))
    return mapConcurrently(planned, PARALLEL_TRANSLATIONS, async ({ position, plan }): Promise<GroupOffset> => {
      const { offset, behind: firstExpired } = await translateGroupOffset(
        plan,
        getStoredPartition(backupPartitions, position),
        newest,
        position,
        restore.options.toTime,
        signal,
      )
      const toCommit = {
        topic: plan.target,
        partition: plan.partition,
        offset,
        // -1 means no epoch. The leader epochs of the old cluster do not apply to the restored topic.
        leaderEpoch: -1,
        metadata: position.metadata,
      }
      if (firstExpired !== null) expired.set(toCommit, firstExpired)
      return toCommit
    })
  }

  // In these topics, an offset that a group already has cannot refer to the restored records. `was` is `there` only for
  // an existing topic in which the restore continues.
  const recreated = new Set([
    ...topics.filter(({ was }) => was !== 'there').map(({ target }) => target),
    ...clients.empty,
  ])
  const restored: GroupOffsetsToRestore[number][] = []
  const waiting: GroupOffsetsToRestore[number][] = []
  const left: UnsetGroup[] = []
  const loaded = new Set(clients.loaded)

  for (const group of groupsWithoutOffsets) {
    notRestored.push({ what: `group ${group}`, why: 'the backup lists the group without an offset' })
    behind.push(group)
  }

  for (const group of listGroupsWithOffsets(metadata)) {
    const what = `group ${group.group}`
    const offsets = await translateOffsets(group)
    if (offsets.length === 0) continue

    // `watch` is set if clients may run during the restore. A running group then waits for a later task.
    if (
      restore.watch !== undefined &&
      isKnownTrue(hasConsumers(now, group.group)) &&
      offsets.some(({ topic }) => loaded.has(topic))
    ) {
      waiting.push({ group: group.group, offsets: offsets.filter(({ topic }) => loaded.has(topic)) })
      continue
    }

    const conflict = findGroupConflict(existing.value.get(group.group), offsets, expired, recreated)
    if (conflict !== null) {
      notRestored.push({ what, why: conflict.why })
      if (!conflict.behind) continue
      behind.push(group.group)
      const isDisputed = conflict.isDisputed === true
      left.push({ group: group.group, isShareGroup: shareGroups.has(group.group), offsets, isDisputed })
      continue
    }

    restored.push({ group: group.group, offsets })
    notRestored.push(...offsets.flatMap((offset) => describeExpiredRange(group.group, offset, expired)))
  }

  const unset = listUncommittedGroups(now, { groups: restored }) ?? []
  // A waiting group does not count as behind, because a later task still sets its offsets.
  const stillBehind = unique(behind).filter((name) => !waiting.some(({ group }) => group === name))
  const commitsBeforeLoad = new Set(clients.offsets)
  const staleCommits = listHigherCommits(now, restored)
    .map(({ committed, ...at }) => toCommitKey({ ...at, offset: committed }))
    .filter((key) => commitsBeforeLoad.has(key))
  return {
    target: {
      run: world.history?.own ?? null,
      groups: restored,
      left,
      staleCommits,
      notRestored,
      behind: stillBehind,
      unset,
      shareGroups: [...shareGroups],
      running: waiting,
    },
  }
}

/**
 * How long to wait for a group to empty. A consumer that was killed, or stopped by the restore's fence, stays in its
 * group for its session timeout (45 s by default).
 */
const GROUP_EXPIRY_TIMEOUT_MS = minutes(1)

/** Waits until these groups have no members. Returns the last survey, even if some still run at the timeout. */
export const waitForEmptyGroups = (world: ReadWorld, groups: readonly string[]): Promise<Survey> => {
  const listRunning = (now: Survey) => groups.filter((group) => !isKnownFalse(hasConsumers(now, group)))
  return surveyUntil(world, (now) => listRunning(now).length === 0, {
    aspects: ['rights'],
    every: seconds(2),
    timeout: GROUP_EXPIRY_TIMEOUT_MS,
    onWait: firstTimeOnly((now: Survey) =>
      world.reportProgress({ detail: `waiting for the consumers of ${joinTruncated(listRunning(now))} to leave` }),
    ),
  })
}

/** The ending prints the command for at most this many groups. */
const MAX_GROUP_COMMANDS = 5

const listUnsetFollowUps = ({ run, left }: GroupRestorePlan): readonly FollowUp<Message>[] => {
  const others = left.slice(MAX_GROUP_COMMANDS).map(({ group }) => group)
  return compact<FollowUp<Message>>([
    ...left.slice(0, MAX_GROUP_COMMANDS).map(({ group, isDisputed }) => ({
      text: isDisputed
        ? `group ${group} has other offsets than the backup. If the backup is right, run`
        : `kdr could not set the offsets of group ${group}. Stop its consumers, then run`,
      command: formatSetLeftOffsets(run, group),
    })),
    others.length > 0 && { text: 'in the same way, set the offsets of the others', groups: others, command: null },
  ])
}

/**
 * Builds the task that plans the offsets of every group. `listFencedGroups` returns the groups whose consumers the
 * restore's fence has locked out; the task first waits for their members to leave.
 */
export const translateGroupOffsets = (
  restore: RestoreContext,
  clients: Pick<Decision<ClientBaseline>, 'value'>,
  listFencedGroups: () => readonly string[] = () => [],
): Decision<GroupRestorePlan> =>
  decide<GroupRestorePlan>({
    id: toTaskId(restore, MAP_GROUPS_TASK_ID),
    title: 'Find the offset where each consumer group continues',
    why: 'Each group continues at its next unread record, even if that record has a new offset.',
    budget: { expected: seconds(10), deadline: hours(12) },
    resolve: async (world) => {
      const leaving = listFencedGroups()
      if (leaving.length > 0) await waitForEmptyGroups(world, leaving)
      return resolveGroupPlan(restore, clients.value(), world, world.clock.deadline(hours(12)))
    },
    migrate: (journalled) => ({ ...NO_GROUPS, ...journalled }),
    preview: ({ groups }, commands, now) => ({
      sentence: `${plural(groups.length, 'group')}: continue at the next unread record`,
      commands: formatDescribeGroupsCommands(commands, now),
    }),
    isRoutine: ({ notRestored }) => notRestored.length === 0,
    followUps: listUnsetFollowUps,
    summary: ({ groups, notRestored }) => {
      const count = plural(groups.length, 'group')
      const differences = joinAdviceTruncated(
        notRestored.map(({ what, why }) => advise`${what}, ${why}`),
        3,
      )
      return notRestored.length === 0 ? count : advise`${count}; differs from the backup: ${differences}`
    },
  })

/** Returns the groups that do not have their planned offsets, or null if the groups could not be read. */
const listUncommittedGroups = (now: Survey, { groups }: Pick<GroupRestorePlan, 'groups'>): readonly string[] | null => {
  const existing = getAccessPart(now, 'groups')
  if (!existing.known) return null
  const lacks = ({ group, offsets }: GroupOffsetsToRestore[number]) =>
    offsets.some((offset) => existing.value.get(group)?.offsets.get(offset)?.offset !== offset.offset)
  return groups.filter(lacks).map(({ group }) => group)
}

const selectPlannedGroups = ({ groups }: GroupRestorePlan, names: readonly string[]): GroupOffsetsToRestore => {
  const selected = new Set(names)
  return groups.filter(({ group }) => selected.has(group))
}

const GROUPS_UNREADABLE = 'consumer groups could not be read'

/**
 * Returns the groups that have their planned offsets although kdr has not set them. Their consumers started after the
 * planning, and got there by reading the records again.
 */
const listOvertakingGroups = (
  now: Survey,
  { unset }: GroupRestorePlan,
  missing: readonly string[],
): readonly string[] => {
  const uncommitted = new Set(missing)
  return unset.filter((group) => !uncommitted.has(group) && isKnownTrue(hasConsumers(now, group)))
}

/** Returns the share groups that lack their offsets, for the report. A group that has read further counts as set. */
export const listUnrestoredShareGroups = (now: Survey, plan: GroupRestorePlan): readonly NotRestoredItem[] => {
  const existing = getAccessPart(now, 'groups')
  return selectPlannedGroups(plan, plan.shareGroups).flatMap(({ group, offsets }) => {
    if (!existing.known)
      return [{ what: `share group ${group}`, why: `kdr could not read its offsets: ${existing.why}` }]
    const unsetOffsets = offsets.filter(
      (row) => (existing.value.get(group)?.offsets.get(row)?.offset ?? -1n) < row.offset,
    )
    if (unsetOffsets.length === 0) return []
    const starts = joinTruncatedBy(unsetOffsets, (row) => `${formatPartition(row)} at ${row.offset}`, 3)
    const needs = 'it needs Kafka 4.1 or later, with share groups on, and kdr needs READ on the group'
    const why = `this cluster did not take its offsets (${starts}): ${needs}`
    return [{ what: `share group ${group}`, why }]
  })
}

/** Commits the offsets of one consumer group or share group. Throws Kafka's error, as for a group with members. */
export const writeGroupOffsets = (
  { change: { restore } }: WriteWorld,
  { group, offsets }: GroupOffsetsToRestore[number],
  shareGroups: readonly string[],
  signal: AbortSignal,
) =>
  shareGroups.includes(group)
    ? restore.setShareGroupOffsets(group, offsets, signal)
    : restore.commitOffsets(group, offsets, signal)

interface CommitOptions extends Pick<RestoreContext, 'idPrefix'> {
  /**
   * Receives the consumer groups that started before their offsets were set. The journal keeps this list, because once
   * such a group commits, kdr can no longer tell from its offsets. If this option is omitted, such a group ends the
   * run.
   */
  readonly startedGroups?: Receipt<readonly string[]>
}

export const commitGroupOffsets = (groupPlan: Decision<GroupRestorePlan>, options: CommitOptions = {}): Task => {
  const { startedGroups: receipt } = options
  const noteStartedGroup =
    receipt &&
    ((group: string) => {
      receipt.value = unique([...(receipt.value ?? []), group])
    })

  /** The groups that this process has committed. Their consumers may start at once and commit higher offsets. */
  const committedGroups = new Set<string>()
  /** Kafka's error for each group that it refused. Such a group does not stop the others; the report names it. */
  const refused = new Map<string, string>()

  return act<{ readonly groups: readonly string[]; readonly late: readonly LateCommit[] }>({
    id: toTaskId(options, COMMIT_GROUPS_TASK_ID),
    ...(receipt && { receipt, keepsTarget: true }),
    closes: 'itself',
    title: 'Commit the offsets of the consumer groups',
    brief: true,
    why:
      'Consumers then continue where they stopped. ' +
      'kdr also commits the metadata that Kafka Streams stores with an offset.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(30) },
    resolve: async (world) => {
      if (groupPlan.value().groups.length === 0) return { nothing: 'no groups to restore' }
      const now = await world.survey(['rights'])
      const missing = listUncommittedGroups(now, groupPlan.value())
      if (missing === null) return { unknown: GROUPS_UNREADABLE }

      const overtaking = listOvertakingGroups(now, groupPlan.value(), missing)
      for (const group of overtaking) noteStartedGroup?.(group)
      if (overtaking.length > 0 && noteStartedGroup === undefined)
        return {
          blocked:
            `${joinTruncated(overtaking)} started before kdr had set its offsets, ` +
            'and may have processed records twice',
          hint: 'check its application, stop its consumers, then run the same command again',
        }
      if (missing.length === 0) return { nothing: 'every group already has its offsets' }

      const stale = new Set(groupPlan.value().staleCommits)
      const late = listHigherCommits(now, groupPlan.value().groups).filter(
        ({ committed, ...at }) => !stale.has(toCommitKey({ ...at, offset: committed })),
      )
      return { target: { groups: missing, late } }
    },
    followUps: (target) => listLateCommitFollowUps(getLateCommits(target)),
    preview: ({ groups, ...rest }, commands, now) => ({
      changes: describeLateCommits(getLateCommits(rest)),
      sentence: `commit offsets of ${plural(groups.length, 'group')}: ${joinTruncated(groups, 10)}`,
      outcome: 'their consumers continue at the next unread record',
      commands: selectPlannedGroups(groupPlan.value(), groups)
        // Show no command for share groups: Kafka's tool can reset their offsets only to a time, not to given offsets.
        .filter(({ group }) => !groupPlan.value().shareGroups.includes(group))
        .slice(0, 5)
        .map((each) => formatResetOffsetsCommand(commands, each, now)),
    }),
    act: async (world, { groups }, signal) => {
      refused.clear()
      const unanswered: unknown[] = []
      const { shareGroups } = groupPlan.value()
      await mapConcurrently(selectPlannedGroups(groupPlan.value(), groups), PARALLEL_COMMITS, async (planned) => {
        const { group } = planned
        try {
          await writeGroupOffsets(world, planned, shareGroups, signal)
          committedGroups.add(group)
        } catch (error) {
          // A share group that is refused never ends the run, because this cluster may not support share groups.
          const isShareGroup = shareGroups.includes(group)
          if (signal.aborted || (!isShareGroup && noteStartedGroup === undefined)) throw error
          if (!isShareGroup && isUnansweredChange(error)) return void unanswered.push(error)
          refused.set(group, `${group}: ${errorMessage(error)}`)
          if (!isShareGroup) noteStartedGroup?.(group)
        }
      })
      // A missed answer says nothing about the group's consumers. The engine looks at whether the offsets are set.
      if (unanswered.length > 0) throw unanswered[0]
    },
    expect: (now) =>
      projectAccessAndGroups(now, (rights) => {
        if (!rights.groups.known) return rights
        const all = new Map(rights.groups.value)
        for (const { group, offsets } of groupPlan.value().groups) {
          const before = all.get(group)
          const committed = new PartitionMap(before?.offsets)
          for (const offset of offsets) committed.set(offset, { offset: offset.offset, metadata: offset.metadata })
          all.set(group, { state: before?.state ?? 'Empty', offsets: committed })
        }
        return { ...rights, groups: known(all, 'projected') }
      }),
    done: (now) => {
      const hasMovedOn = (group: string) => committedGroups.has(group) && isKnownTrue(hasConsumers(now, group))
      const missing = listUncommittedGroups(now, groupPlan.value())?.filter(
        (group) => !refused.has(group) && !hasMovedOn(group),
      )
      if (missing === undefined) return { state: 'unknown', detail: GROUPS_UNREADABLE }
      if (missing.length > 0)
        return { state: 'not-started', detail: `${joinTruncated(missing, 3)} do not have their offsets yet` }
      const count = plural(groupPlan.value().groups.length - refused.size, 'group')
      const notSet = refused.size === 0 ? '' : `; NOT SET: ${joinTruncated([...refused.values()], 3)}`
      return {
        state: 'done',
        detail: `${count} at the next unread record${notSet}`,
        warning: refused.size > 0 && 'followed-up',
      }
    },
  })
}

// The rest of this file repairs consumer groups whose offset is beyond the log end offset. They would skip all new
// records up to that offset, without an error. Running groups are left alone: Kafka accepts no offsets for them, and
// they have already moved to where they read.

/** Returns the groups to repair, each with its corrected offsets. Returns null if the offsets could not be read. */
const findGroupsBeyondLogEnd = (now: Survey): GroupOffsetsToRestore | null => {
  const groups = getAccessPart(now, 'groups')
  if (!groups.known || !now.contents.known) return null
  const contents = now.contents.value
  const isUnread = ({ topic, partition }: TopicPartition) =>
    contents.topics.get(topic)?.partitions[partition]?.known === false
  const found = [...groups.value].flatMap(([group, { state, offsets, isShareGroup }]) => {
    const corrected = [...offsets].flatMap(([at, { offset, metadata }]): readonly GroupOffset[] => {
      const extent = contents.topics.get(at.topic)?.partitions[at.partition]
      return extent?.known !== true || offset <= extent.value.end
        ? []
        : [{ ...at, offset: extent.value.end, leaderEpoch: -1, metadata }]
    })
    return corrected.length === 0 || isShareGroup === true || isGroupRunning({ state })
      ? []
      : [{ group, offsets: corrected }]
  })
  const hasUnreadEnd = [...groups.value.values()].some(({ offsets }) => [...offsets].some(([at]) => isUnread(at)))
  return found.length === 0 && hasUnreadEnd ? null : found
}

export const repairGroupOffsets = (): Task =>
  act<{ readonly groups: GroupOffsetsToRestore }>({
    id: 'repair-offsets',
    title: 'Reset consumer groups that are beyond the log end offset',
    why: 'They would skip every new record up to their old offset, without an error.',
    effect: 'change',
    aspects: ['contents', 'rights'],
    guards: [],
    budget: { expected: seconds(10), deadline: minutes(10) },
    resolve: async (world) => {
      const groups = findGroupsBeyondLogEnd(await world.survey())
      if (groups === null)
        return { unknown: 'the offsets of consumer groups or partitions could not be read', hint: kdr('doctor') }
      return groups.length === 0 ? { nothing: 'no group is beyond a log end offset' } : { target: { groups } }
    },
    preview: ({ groups }, commands, now) => ({
      sentence:
        `reset ${plural(groups.length, 'group')} to the log end offset: ` +
        joinTruncated(groups.map(({ group }) => group)),
      changes: ['they continue with the next new record'],
      commands: groups.slice(0, 5).map((each) => formatResetOffsetsCommand(commands, each, now)),
    }),
    act: async (world, { groups }, signal) => {
      for (const { group, offsets } of groups) await world.change.restore.commitOffsets(group, offsets, signal)
    },
    expect: (now) => now,
    done: (now) => {
      const left = findGroupsBeyondLogEnd(now)
      if (left === null) return { state: 'unknown', detail: 'the offsets of consumer groups could not be read' }
      if (left.length === 0) return { state: 'done', detail: 'no group is beyond a log end offset' }
      const names = joinTruncated(left.map(({ group }) => group))
      return { state: 'not-started', detail: `${names} is still beyond a log end offset` }
    },
  })
