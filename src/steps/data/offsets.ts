// The tasks of `kdr recover offsets`, which sets the offsets of a consumer group back to those of a backup or a saved
// survey. The tasks choose the old offsets, commit them, read them back and report. They change no topic.
import { getBackupStatus } from '../../backup/format/manifest.ts'
import { compareByPartition, minOffset } from '../../backup/format/offsets.ts'
import type { OpenedStore } from '../../backup/read/opened-store.ts'
import {
  chooseOffsetSnapshot,
  type OffsetChoice,
  type OffsetSearch,
  type OffsetSnapshot,
  type PastOffset,
} from '../../backup/recover/offset-history.ts'
import { createOffsetCarrier } from '../../backup/recover/offset-lineage.ts'
import { comparePastLogs } from '../../backup/recover/past-logs.ts'
import { readLeftOffsets } from '../../backup/recover/run-offsets.ts'
import { compact, sumBy, unique } from '../../collections.ts'
import {
  act,
  type Decision,
  decide,
  type Task,
  type TaskProgress,
  type TaskResolution,
  verify,
} from '../../engine/task.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import { runningClientsGuard } from '../../judgement/guards/clients.ts'
import {
  advise,
  adviseOnUnknown,
  joinAdvice,
  joinAdviceTruncated,
  kdr,
  type Message,
  spellCommands,
  uniqueMessages,
} from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { known } from '../../model/known.ts'
import { placeOldOffset } from '../../model/old-offsets.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { nameBaselineKind } from '../../model/saved-survey.ts'
import type { Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import type { GroupOffset } from '../../ports/kafka-backup.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectAccessAndGroups } from '../../survey/projection.ts'
import { formatExactUtcTime, formatInstant, formatUtcTime, hours, type Instant, plural, seconds } from '../../units.ts'
import {
  DATA_REPORT_TASK_ID,
  type DataRecoveryOptions,
  type OffsetsReport,
  type RecoveryStoreOpener,
} from '../data-context.ts'
import { getAccessPart } from '../restore/context.ts'
import { formatResetOffsetsCommand, listSurveyedStreamsGroups } from '../tool-commands.ts'

interface OffsetChange extends GroupOffset {
  /** The group's current offset in this partition, or null if it has none. */
  readonly before: bigint | null
}

interface OffsetPlan {
  readonly group: string
  readonly isShareGroup: boolean
  readonly source: OffsetsReport['source']
  /** Why kdr has chosen this source. */
  readonly because: string
  readonly offsets: readonly OffsetChange[]
  readonly warnings: readonly Message[]
}

/** Describes the topics of these offsets. `hidden` is a topic that kdr could not describe although it may exist. */
export const readTopicIds = async (
  world: ReadWorld,
  offsets: readonly { readonly topic: string }[],
  signal: AbortSignal,
) => {
  const { topics, missing, clusterId } = await world.backup.topics(unique(offsets.map(({ topic }) => topic)), signal)
  const hidden = missing.find(({ error }) => error !== 'UNKNOWN_TOPIC_OR_PARTITION')
  return { clusterId, hidden, topics: new Map(topics.map((topic) => [topic.name, topic])) }
}

/** Returns a function that carries old offsets into the present topics. It leaves the others as they are. */
const createPastOffsetCarrier = (world: ReadWorld, opened: OpenedStore, signal: AbortSignal) => {
  const carryOffset = createOffsetCarrier(opened, signal)
  const presentIds = new Map<string, string | null>()
  return async (offsets: readonly PastOffset[]): Promise<readonly PastOffset[]> => {
    const unread = offsets.filter(({ topic }) => !presentIds.has(topic))
    if (unread.length > 0) {
      const { topics } = await readTopicIds(world, unread, signal)
      for (const { topic } of unread) presentIds.set(topic, topics.get(topic)?.id ?? null)
    }

    const result: PastOffset[] = []
    for (const past of offsets) {
      const [{ topicId }, presentId = null] = [past, presentIds.get(past.topic)]
      const isOtherTopic = topicId !== null && presentId !== null && topicId !== presentId
      const carried = isOtherTopic ? await carryOffset({ ...past, topicId }, presentId) : null
      if (carried === null) result.push(past)
      else if ('why' in carried) result.push({ ...past, untranslated: carried.why })
      else result.push({ ...past, ...carried, topicId: presentId, log: undefined })
    }
    return result
  }
}

/** Explains why an old offset is of no use in the present topic, if one `exists`. */
const explainOtherTopic = (past: PastOffset, snapshot: string, exists: boolean): Message => {
  const { topic, untranslated } = past
  if (untranslated !== undefined)
    return `the offsets of ${topic} in ${snapshot} cannot be used, because ${untranslated}: kdr sets no offset there`
  const problem = exists
    ? `was created again after ${snapshot}, so its old offsets lead to other records`
    : 'no longer exists'
  return advise`${topic} ${problem}: kdr sets no offset there; see ${kdr('recover', 'topic', topic)}`
}

/** Returns where the group skips no record, and a warning for each old offset that no longer means the same record. */
const checkPastOffsets = async (
  world: ReadWorld,
  { store }: OpenedStore,
  snapshot: OffsetSnapshot,
  signal: AbortSignal,
): Promise<TaskResolution<{ readonly valid: readonly PastOffset[]; readonly warnings: readonly Message[] }>> => {
  const { offsets: past, name } = snapshot
  const { topics, hidden } = await readTopicIds(world, past, signal)
  if (hidden !== undefined)
    return { unknown: `kdr could not describe ${hidden.topic}: ${hidden.error}`, hint: kdr('doctor') }

  const warnings = new Set<Message>()
  const inSameTopics = past.filter((pastOffset) => {
    const { topic, partition, topicId } = pastOffset
    const liveTopic = topics.get(topic)
    const isSame =
      liveTopic !== undefined &&
      partition < liveTopic.partitions.length &&
      (liveTopic.id === null || topicId === null || liveTopic.id === topicId)
    if (!isSame) warnings.add(explainOtherTopic(pastOffset, name, liveTopic !== undefined))
    else if (liveTopic.id === null || topicId === null)
      warnings.add(`without topic ids, kdr cannot tell whether ${topic} was created again`)
    return isSame
  })

  const [starts, ends, logs] = await Promise.all([
    world.kafka.offsets({ kind: 'log-start' }, inSameTopics, signal),
    world.kafka.offsets({ kind: 'high-watermark' }, inSameTopics, signal),
    comparePastLogs({ ...world, store }, { ...snapshot, offsets: inSameTopics }, signal),
  ])
  const valid: PastOffset[] = []
  for (const [index, pastOffset] of inSameTopics.entries()) {
    const [start, end, log] = [starts[index]?.offset, ends[index]?.offset, logs.get(pastOffset)]
    const [partition, old] = [formatPartition(pastOffset), pastOffset.offset]
    if (start?.known !== true || end?.known !== true || log === undefined || 'unread' in log)
      return { unknown: `the offsets of ${partition} could not be read`, hint: kdr('diagnose') }

    const { offset, meaning } = placeOldOffset(old, { start: start.value, sameUntil: log.sameUntil })
    valid.push({ ...pastOffset, offset })
    if (meaning === 'unproven')
      warnings.add(
        `${partition} has lost records before the old offset ${old}: the group continues at ${offset}, ` +
          `and may read ${plural(Number(minOffset(old, end.value) - offset), 'record')} twice`,
      )
    else if (meaning === 'expired')
      warnings.add(
        `the records ${old} to ${offset - 1n} of ${partition} have expired: the group continues at ${offset}`,
      )
    else if (pastOffset.lacksRecords)
      warnings.add(
        `the recovered ${partition} lacks the first records that the group had not read: it continues at ${offset}`,
      )
    else if (log.isUnchecked && offset > start.value)
      warnings.add(`without leader epochs, kdr cannot tell whether ${pastOffset.topic} has lost records since ${name}`)
  }
  return { target: { valid, warnings: uniqueMessages([...warnings]) } }
}

/** Takes the offsets that a run has left, and carries them over later recoveries. */
const chooseLeftOffsets = async (
  { history }: ReadWorld,
  run: string,
  { group, carry }: Pick<OffsetSearch, 'group' | 'carry'>,
): Promise<OffsetChoice> => {
  if (history === undefined) return { blocked: `kdr cannot read the run ${run}`, hint: kdr('runs', 'list') }
  const left = readLeftOffsets(history.runs, run, group)
  if ('blocked' in left) return left
  return { ...left, snapshot: { ...left.snapshot, offsets: await carry(left.snapshot.offsets) } }
}

const resolveOffsetPlan = async (
  world: ReadWorld,
  { name: group, toTime, backup, fromRun }: DataRecoveryOptions,
  openStore: RecoveryStoreOpener,
): Promise<TaskResolution<OffsetPlan>> => {
  const signal = world.clock.deadline(hours(1))
  const openedStore = await openStore()
  const groups = getAccessPart(await world.survey(), 'groups')
  if (!groups.known)
    return { unknown: `consumer groups could not be read: ${groups.why}`, hint: adviseOnUnknown(groups) }

  const existing = groups.value.get(group)
  if (existing?.unreadable !== undefined)
    return { unknown: `the offsets of ${group} could not be read: ${existing.unreadable}`, hint: kdr('doctor') }

  const committed = Array.from(existing?.offsets ?? [], ([at, position]) => ({ ...at, ...position }))
  const { clusterId, topics } = await readTopicIds(world, committed, signal)
  const current = committed.map((at) => ({ ...at, topicId: topics.get(at.topic)?.id ?? null }))
  const carry = createPastOffsetCarrier(world, openedStore, signal)
  const search = { group, clusterId, toTime, backup, current, carry }
  const chosen = await (fromRun === undefined
    ? chooseOffsetSnapshot(openedStore, search, signal)
    : chooseLeftOffsets(world, fromRun, search))
  if ('blocked' in chosen) return chosen

  const { snapshot, because } = chosen
  const checked = await checkPastOffsets(world, openedStore, snapshot, signal)
  if (!('target' in checked)) return checked

  const { valid, warnings } = checked.target
  if (valid.length === 0)
    return {
      blocked: advise`no offset of group ${group} in ${snapshot.name} is still valid: ${joinAdviceTruncated(warnings, 3)}`,
    }

  const committedByPartition = new PartitionMap(committed.map((at) => [at, at]))
  const offsets = valid.toSorted(compareByPartition).map(({ topic, partition, offset, metadata }): OffsetChange => {
    const before = committedByPartition.get({ topic, partition })?.offset ?? null
    // A leader epoch of -1 means that the offset is committed without one.
    return { topic, partition, offset, metadata: metadata ?? '', leaderEpoch: -1, before }
  })
  if (offsets.every(({ offset, before }) => offset === before))
    return {
      blocked: joinAdvice(
        [`group ${group} already has the offsets of ${snapshot.name}`, ...warnings.slice(0, 3)],
        '; ',
      ),
      hint: snapshot.kind === 'run' ? 'start its consumers' : 'name a time before the reset with --to-time',
    }

  const pastByPartition = new PartitionMap(snapshot.offsets.map((at) => [at, at]))
  const withoutPastOffset = committed.filter((at) => pastByPartition.get(at) === undefined)
  // A run leaves only the offsets that need a change.
  const keptWarning =
    snapshot.kind !== 'run' &&
    withoutPastOffset.length > 0 &&
    `${snapshot.name} has no offset in ${joinTruncatedBy(withoutPastOffset, formatPartition)}: these stay as they are`
  const isShareGroup = existing?.isShareGroup === true || snapshot.offsets.some((at) => at.isShareGroup === true)
  const source = { kind: snapshot.kind, name: snapshot.name, at: formatInstant(snapshot.at) }

  return {
    target: {
      group,
      isShareGroup,
      source,
      because,
      offsets,
      warnings: compact([...chosen.warnings, ...warnings, keptWarning]),
    },
  }
}

/** Builds the task that chooses the backup or saved survey whose offsets the group gets back. */
export const chooseOffsets = (options: DataRecoveryOptions, openStore: RecoveryStoreOpener): Decision<OffsetPlan> =>
  decide<OffsetPlan>({
    id: 'choose-offsets',
    title: 'Find the offsets from before the reset',
    brief: true,
    why: 'The newest backup may already have the reset offsets. An offset is valid only in the same topic, by its id.',
    budget: { expected: seconds(10), deadline: hours(1) },
    resolve: (world) => resolveOffsetPlan(world, options, openStore),
    preview: ({ group, source }, commands, now) => {
      const tool = listSurveyedStreamsGroups(now).includes(group) ? 'kafka-streams-groups' : 'kafka-consumer-groups'
      return {
        sentence: `take the offsets of group ${group} from ${source.name}`,
        commands: [commands.kafka(tool, ['--describe', '--group', group])],
      }
    },
    summary: ({ source, because, warnings }) =>
      joinAdvice(
        [
          `the ${source.kind === 'run' ? 'run' : nameBaselineKind(source.kind)} of ${formatUtcTime(source.at)} is ${because}`,
          ...warnings.map((warning) => advise`WARNING: ${warning}`),
        ],
        '; ',
      ),
  })

/** Returns the planned offsets that the group does not have in this survey, or null if groups could not be read. */
const listUnsetOffsets = (now: Survey, { group, offsets }: OffsetPlan): readonly OffsetChange[] | null => {
  const groups = getAccessPart(now, 'groups')
  if (!groups.known) return null
  const committed = groups.value.get(group)?.offsets
  return offsets
    .map((at) => ({ ...at, before: committed?.get(at)?.offset ?? null }))
    .filter(({ offset, before }) => offset !== before)
}

/** Returns the progress of the commit, which is done when the group has every planned offset. */
const checkOffsetsSet = (now: Survey, plan: OffsetPlan): TaskProgress => {
  const unset = listUnsetOffsets(now, plan)
  if (unset === null) return { state: 'unknown', detail: 'consumer groups could not be read' }
  if (unset.length > 0)
    return { state: 'not-started', detail: `no old offset in ${joinTruncatedBy(unset, formatPartition, 3)}` }
  return { state: 'done', detail: `${plan.group} has its old offsets in ${plural(plan.offsets.length, 'partition')}` }
}

const MAX_SHOWN_OFFSETS = 12

const describeMoves = (offsets: readonly OffsetChange[]): readonly string[] => {
  /** Sums the offsets by which the group moves forward (`sign` 1) or back (`sign` -1). */
  const sumMoves = (sign: number) =>
    sumBy(offsets, ({ offset, before }) => Math.max(0, sign * Number(offset - (before ?? offset))))
  const [back, forward] = [sumMoves(-1), sumMoves(1)]
  return compact([
    ...offsets
      .slice(0, MAX_SHOWN_OFFSETS)
      .map((at) => `${formatPartition(at)}: from ${at.before ?? 'no offset'} to ${at.offset}`),
    offsets.length > MAX_SHOWN_OFFSETS && `and ${offsets.length - MAX_SHOWN_OFFSETS} more partitions`,
    back > 0 && `the group goes back by ${plural(back, 'offset')}, and reads those records`,
    forward > 0 && `the group goes forward by ${plural(forward, 'offset')}, which it had read by then`,
  ])
}

export const SAVED_OFFSETS_FILE = 'offsets-before.csv'

/** Returns the survey as it will be once the group has these offsets. */
export const projectCommittedOffsets = (
  now: Survey,
  group: string,
  offsets: readonly Omit<GroupOffset, 'leaderEpoch'>[],
): Survey =>
  projectAccessAndGroups(now, (rights) => {
    if (!rights.groups.known) return rights
    const committed = new PartitionMap(rights.groups.value.get(group)?.offsets)
    for (const at of offsets) committed.set(at, at)
    return {
      ...rights,
      groups: known(new Map(rights.groups.value).set(group, { state: 'Empty', offsets: committed }), 'projected'),
    }
  })

export const setOffsets = (plan: Decision<OffsetPlan>, toTime: Instant | null): Task =>
  act<{ readonly group: string; readonly offsets: readonly OffsetChange[] }>({
    id: 'set-offsets',
    closes: 'itself',
    title: 'Commit the old offsets',
    brief: true,
    why:
      'Kafka accepts them only while the group is stopped. ' +
      'kdr keeps the present ones as a file for --reset-offsets --from-file.',
    effect: 'change',
    aspects: ['rights'],
    guards: [runningClientsGuard((_, { group }) => ({ topics: [], groups: [group] }))],
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const offsets = listUnsetOffsets(await world.survey(), plan.value())
      if (offsets === null) return { unknown: 'consumer groups could not be read', hint: kdr('doctor') }
      return offsets.length === 0
        ? { nothing: 'the group already has these offsets' }
        : { target: { group: plan.value().group, offsets } }
    },
    preview: (target, commands, now) => ({
      sentence: `set ${plural(target.offsets.length, 'offset')} of group ${target.group}${toTime === null ? '' : `, from before ${formatExactUtcTime(toTime)}`}`,
      changes: describeMoves(target.offsets),
      // Show no command for a share group: Kafka's tool can reset its offsets only to a time, not to given offsets.
      commands: plan.value().isShareGroup ? [] : [formatResetOffsetsCommand(commands, target, now)],
    }),
    act: async (world, { group, offsets }, signal) => {
      const lines = offsets.flatMap(({ topic, partition, before }) =>
        before === null ? [] : [`${topic},${partition},${before}\n`],
      )
      world.saveEvidence(SAVED_OFFSETS_FILE, lines.join(''))
      const { restore } = world.change
      await (plan.value().isShareGroup
        ? restore.setShareGroupOffsets(group, offsets, signal)
        : restore.commitOffsets(group, offsets, signal))
    },
    expect: (now, { group, offsets }) => projectCommittedOffsets(now, group, offsets),
    done: (now) => checkOffsetsSet(now, plan.value()),
  })

export const verifyOffsets = (plan: Decision<OffsetPlan>): Task =>
  verify<{ readonly partitions: number }>({
    id: 'verify-offsets',
    title: 'Read the offsets again',
    why: 'The coordinator of the group must return the old offsets.',
    proves: 'recovery',
    examined: (_, { partitions }) => toEvidence(partitions, 'committed offset'),
    aspects: ['rights'],
    budget: { expected: seconds(2) },
    resolve: async () => ({ target: { partitions: plan.value().offsets.length } }),
    preview: ({ partitions }) => `compare ${plural(partitions, 'committed offset')}`,
    done: (now) => {
      // The previous task has seen the old offsets in place. A higher offset means that consumers have started again.
      const moved = listUnsetOffsets(now, plan.value()) ?? []
      return moved.length > 0 && moved.every(({ before, offset }) => before !== null && before > offset)
        ? { state: 'done', detail: `${plan.value().group} had its old offsets, and has committed higher ones since` }
        : checkOffsetsSet(now, plan.value())
    },
  })

export const reportOffsets = (plan: Decision<OffsetPlan>): Task =>
  decide<OffsetsReport>({
    id: DATA_REPORT_TASK_ID,
    title: 'Say where the group continues',
    why: 'The group reads again what it had processed between that time and the reset.',
    budget: { expected: seconds(1) },
    resolve: async ({ selection }) => {
      const { group, source, warnings } = spellCommands(plan.value(), selection)
      const offsets = plan.value().offsets.map(({ topic, partition, before, offset }) => ({
        topic,
        partition,
        before: before === null ? null : String(before),
        offset: String(offset),
      }))
      const status = getBackupStatus({
        status: warnings.length === 0 ? 'complete' : 'incomplete',
        topics: offsets.length,
      })
      return { target: { group, status, source, offsets, warnings } }
    },
    shortfalls: (_, { warnings }) => warnings.map((what) => shortfall('doubt', what)),
    summary: ({ group, source }) =>
      source.kind === 'run'
        ? `the offsets that ${source.name} has left for ${group}`
        : `the offsets that ${group} had at ${source.at}`,
  }).step
