// The tasks of `kdr recover offsets --after-loss` that set the chosen groups back, read their offsets again and report.
// They leave an offset alone that its group has changed since the plan, so that a resume sets no group back twice.
import { getBackupStatus } from '../../backup/format/manifest.ts'
import { unique } from '../../collections.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { act, decide, type Task, type TaskProgress, verify } from '../../engine/task.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import { runningClientsGuard } from '../../judgement/guards/clients.ts'
import { type OffsetRepair, toGroupPartitionKey } from '../../judgement/loss/group-repairs.ts'
import { kdr } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { plural, seconds } from '../../units.ts'
import { adviseOnSuspectedGroups, SET_BACK_TASK_ID, type SetBackTarget } from '../checks/repair-records.ts'
import { DATA_REPORT_TASK_ID, type RepairsReport } from '../data-context.ts'
import { getAccessPart } from '../restore/context.ts'
import { formatResetOffsetsCommand } from '../tool-commands.ts'
import { describeSuspicion, type PlannedRepair, type RepairPlan } from './choose-repairs.ts'
import { projectCommittedOffsets, readTopicIds, SAVED_OFFSETS_FILE } from './offsets.ts'

const UNREAD_GROUPS = 'consumer groups could not be read'

const listPlanned = (plan: RepairPlan): readonly OffsetRepair[] => plan.value().groups.flatMap(({ offsets }) => offsets)

/** Returns these offsets with `before` as the survey has it, which is -1 for none. Null if groups could not be read. */
const refreshOffsetRepairs = (now: Survey, offsets: readonly OffsetRepair[]): readonly OffsetRepair[] | null => {
  const groups = getAccessPart(now, 'groups')
  if (!groups.known) return null
  return offsets.map((at) => ({ ...at, before: groups.value.get(at.group)?.offsets.get(at)?.offset ?? -1n }))
}

const selectUnset = (offsets: readonly OffsetRepair[]) => offsets.filter(({ before, offset }) => before !== offset)

const byGroup = (offsets: readonly OffsetRepair[]) => [...Map.groupBy(offsets, ({ group }) => group)]

const describeRepair = ({ group, repeats }: PlannedRepair, offsets: readonly OffsetRepair[]): string =>
  `${group} reads ${plural(repeats, 'record')} again: ` +
  joinTruncatedBy(offsets, (at) => `${formatPartition(at)} from ${at.before} back to ${at.offset}`, 3)

/** Formats the file for `--reset-offsets --from-file`, which has a column for the group only if there are several. */
const formatOffsetsFile = (offsets: readonly OffsetRepair[]): string => {
  const hasGroupColumn = byGroup(offsets).length > 1
  const quote = (group: string) => (/[",\n]/.test(group) ? `"${group.replaceAll('"', '""')}"` : group)
  return offsets
    .map(
      ({ group, topic, partition, before }) =>
        `${hasGroupColumn ? `${quote(group)},` : ''}${topic},${partition},${before}\n`,
    )
    .join('')
}

/** `isInPlace` judges each offset with its present value in `before`. */
const checkOffsets = (
  now: Survey,
  offsets: readonly OffsetRepair[],
  isInPlace: (at: OffsetRepair) => boolean,
): TaskProgress => {
  const wrong = refreshOffsetRepairs(now, offsets)?.filter((at) => !isInPlace(at))
  if (wrong === undefined) return { state: 'unknown', detail: UNREAD_GROUPS }
  return wrong.length > 0
    ? { state: 'not-started', detail: `not set back: ${joinTruncatedBy(wrong, toGroupPartitionKey, 3)}` }
    : {
        state: 'done',
        detail: `${plural(offsets.length, 'offset')} of ${plural(byGroup(offsets).length, 'group')} set back`,
      }
}

/** Lists the offsets that the journal of this run shows as set, by `toGroupPartitionKey`. */
const listJournalledOffsets = ({ incident }: ReadWorld): ReadonlySet<string> =>
  new Set(
    incident
      .listChanges(SET_BACK_TASK_ID)
      .filter(({ isDone, isOwn }) => isDone && isOwn)
      .flatMap(({ target }) => (decodeJournalValue(target) as SetBackTarget).offsets.map(toGroupPartitionKey)),
  )

export const setGroupsBack = (plan: RepairPlan): Task =>
  act<SetBackTarget>({
    id: SET_BACK_TASK_ID,
    closes: 'itself',
    title: 'Set the groups back',
    brief: true,
    why:
      'Kafka accepts offsets only while their group is stopped. ' +
      'kdr keeps the present ones as a file for --reset-offsets --from-file.',
    effect: 'change',
    aspects: ['rights'],
    guards: [
      runningClientsGuard((_, { offsets }) => ({
        topics: [],
        groups: unique(selectUnset(offsets).map(({ group }) => group)),
      })),
    ],
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const set = listJournalledOffsets(world)
      const planned = listPlanned(plan).filter((at) => !set.has(toGroupPartitionKey(at)))
      if (planned.length === 0) return { nothing: 'kdr has already set every group back' }
      const present = refreshOffsetRepairs(await world.survey(), planned)
      if (present === null) return { unknown: UNREAD_GROUPS, hint: kdr('doctor') }
      const { topics, hidden } = await readTopicIds(world, planned, world.clock.deadline(seconds(30)))
      if (hidden !== undefined)
        return { unknown: `kdr could not describe ${hidden.topic}: ${hidden.error}`, hint: kdr('doctor') }

      // The target also has the offsets that are in place without a journal entry, because it records the repair.
      const offsets = present.filter(
        ({ topic, topicId, before, offset }, index) =>
          topics.get(topic)?.id === topicId && (before === offset || before === planned[index]?.before),
      )
      return offsets.length > 0
        ? { target: { offsets } }
        : { nothing: 'the groups or their topics have changed since the plan' }
    },
    preview: ({ offsets }, commands, now) => {
      const unset = new Map(byGroup(selectUnset(offsets)))
      return {
        sentence: `set ${plural(unset.size, 'group')} back to where the logs were cut`,
        changes: plan.value().groups.flatMap((each) => {
          const own = unset.get(each.group)
          return own === undefined ? [] : describeRepair(each, own)
        }),
        commands: Array.from(unset, ([group, own]) =>
          formatResetOffsetsCommand(commands, { group, offsets: own }, now),
        ),
      }
    },
    act: async (world, { offsets }, signal) => {
      world.saveEvidence(SAVED_OFFSETS_FILE, formatOffsetsFile(listPlanned(plan)))
      for (const [group, own] of byGroup(selectUnset(offsets))) {
        // A leader epoch of -1 means that the offset is committed without one.
        const commits = own.map((at) => ({ ...at, metadata: at.metadata ?? '', leaderEpoch: -1 }))
        await world.change.restore.commitOffsets(group, commits, signal)
        // The next group may fail, and this one may have read on before a resume.
        world.journalConfirmedChange(SET_BACK_TASK_ID, { offsets: own } satisfies SetBackTarget)
      }
    },
    expect: (now, { offsets }) =>
      byGroup(offsets).reduce((survey, [group, own]) => projectCommittedOffsets(survey, group, own), now),
    done: (now, { offsets }) => checkOffsets(now, offsets, ({ before, offset }) => before === offset),
  })

/** Returns the planned offsets that this run has seen in place. A dry run has only its predicted survey for that. */
const listSetOffsets = async (world: ReadWorld, plan: RepairPlan): Promise<readonly OffsetRepair[]> => {
  const journalled = listJournalledOffsets(world)
  const inPlace = journalled.size > 0 ? [] : refreshOffsetRepairs(await world.survey(), listPlanned(plan))
  const keys = new Set([
    ...journalled,
    ...(inPlace ?? []).filter(({ before, offset }) => before === offset).map(toGroupPartitionKey),
  ])
  return listPlanned(plan).filter((at) => keys.has(toGroupPartitionKey(at)))
}

export const verifyRepairs = (plan: RepairPlan): Task =>
  verify<SetBackTarget>({
    id: 'verify-repairs',
    title: 'Read the offsets again',
    why: 'The coordinator of each group must return the new offsets.',
    proves: 'recovery',
    examined: (_, { offsets }) => toEvidence(offsets.length, 'committed offset'),
    aspects: ['rights'],
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      const offsets = await listSetOffsets(world, plan)
      return offsets.length > 0 ? { target: { offsets } } : { nothing: 'kdr has seen no group at its cut' }
    },
    preview: ({ offsets }) => `compare ${plural(offsets.length, 'committed offset')}`,
    // The previous task has seen the offsets in place. A higher offset means that consumers have started again.
    done: (now, { offsets }) => checkOffsets(now, offsets, ({ before, offset }) => before >= offset),
  })

const buildRepairsReport = (groups: readonly PlannedRepair[], set: readonly OffsetRepair[]): RepairsReport => {
  const setByGroup = new Map(byGroup(set))
  const repairs = groups.flatMap(({ group, sources, repeats }) => {
    const offsets = (setByGroup.get(group) ?? []).map(({ topic, partition, before, offset }) => ({
      topic,
      partition,
      before: String(before),
      offset: String(offset),
    }))
    return offsets.length === 0 ? [] : { group, sources, repeats, offsets }
  })
  const warnings = groups.flatMap((each) => [
    ...each.warnings,
    ...(each.suspicion === 'committed-since' ? [describeSuspicion(each)] : []),
    ...(each.offsets.length > (setByGroup.get(each.group)?.length ?? 0)
      ? [`group ${each.group} or its topics have changed during this run, so kdr has left those offsets alone`]
      : []),
  ])
  const status = getBackupStatus({ status: warnings.length === 0 ? 'complete' : 'incomplete', topics: set.length })
  const suspected = groups.filter(({ suspicion }) => suspicion !== null).map(({ group }) => group)
  return { status, repairs, suspected, warnings }
}

export const reportRepairs = (plan: RepairPlan): Task =>
  decide<RepairsReport>({
    id: DATA_REPORT_TASK_ID,
    title: 'Say where the groups continue',
    why: 'Each group reads every record that was written since the loss.',
    budget: { expected: seconds(1) },
    resolve: async (world) => ({ target: buildRepairsReport(plan.value().groups, await listSetOffsets(world, plan)) }),
    shortfalls: (_, { warnings }) => warnings.map((what) => shortfall('doubt', what)),
    followUps: ({ suspected }) => adviseOnSuspectedGroups(suspected),
    summary: ({ repairs }) => `${plural(repairs.length, 'group')} can start again`,
  }).step
