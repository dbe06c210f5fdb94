// Connects a loss with `kdr recover offsets --after-loss`. The journal of a recovery has the groups that it has found
// beyond a cut, and the journal of a repair has those that it has set back. Colleagues get both through the store.

import type { JournalLine } from '../../engine/journal.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import type { AffectedGroup } from '../../judgement/loss/affected-groups.ts'
import type { GroupFinding, OffsetRepair, PastRepair } from '../../judgement/loss/group-repairs.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { ABANDON_RUNBOOK_ID } from '../../model/run-id.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { type Instant, parseInstant } from '../../units.ts'

export const FIND_AFFECTED_TASK_ID = 'find-affected-groups'
export const SET_BACK_TASK_ID = 'set-groups-back'

export interface SetBackTarget {
  readonly offsets: readonly OffsetRepair[]
}

interface GroupFindings {
  /** The findings of all runs, and those of the baselines that the operator has named. */
  readonly findings: readonly (GroupFinding & { readonly isOwnCluster: boolean })[]
  readonly repairs: readonly PastRepair[]
  /** The comparisons that kdr could not make. */
  readonly unread: readonly string[]
}

export type GroupFindingsReader = (signal: AbortSignal) => Promise<GroupFindings>

interface JournalledRun {
  readonly run: string
  readonly lines: readonly JournalLine[]
}

export const formatRepairCommand = (...flags: readonly string[]): Message =>
  kdr('recover', 'offsets', '--after-loss', ...flags)

/** Returns the one command for the groups that are only suspected. The operator decides about each by itself. */
export const adviseOnSuspectedGroups = (groups: readonly string[]): readonly FollowUp<Message>[] =>
  groups.slice(0, 1).map((first) => ({
    kind: 'set-groups-back',
    text:
      groups.length === 1
        ? 'if this group must not miss a record, stop its consumers, and let kdr set it back'
        : 'for each of these groups that must not miss a record, stop its consumers, and name it in this command',
    command: formatRepairCommand('--group', first),
    groups,
  }))

/** Returns kdr's commands for the affected groups whose cut is known. */
export const adviseOnRepairs = (affected: readonly AffectedGroup[]): readonly FollowUp<Message>[] => {
  const repairable = affected.filter(({ offsets }) => offsets.some(({ cutKnown }) => cutKnown))
  const listGroups = (isCertain: boolean) =>
    repairable.filter((each) => each.isCertain === isCertain).map(({ group }) => group)
  const groups = listGroups(true)
  const text = 'stop the consumers that skip new records, and let kdr set them back, or do that by hand as shown below'
  return [
    ...(groups.length === 0
      ? []
      : [{ kind: 'set-groups-back' as const, text, command: formatRepairCommand(), groups }]),
    ...adviseOnSuspectedGroups(listGroups(false)),
  ]
}

/** Lists the lines that name affected groups. If the run has checked the groups, its ending only repeats that. */
const selectNamingLines = (lines: readonly JournalLine[]) => {
  const checks = lines.flatMap((line) =>
    line.type === 'step.settled' && line.step === FIND_AFFECTED_TASK_ID ? { at: line.at, named: line.followUps } : [],
  )
  return checks.length > 0
    ? checks
    : lines.flatMap((line) => (line.type === 'run.finished' ? { at: line.at, named: line.verdict.followUps } : []))
}

/** Lists the offsets that a recovery has named beyond a cut. */
export const listJournalledFindings = ({ run, lines }: JournalledRun): readonly GroupFinding[] => {
  const [started] = lines
  // An abandoning run only repeats the ending of another.
  if (started?.type !== 'run.started' || started.scenario === ABANDON_RUNBOOK_ID) return []
  const ending = lines.findLast((line) => line.type === 'run.finished')
  // Every later run of an incident suspects a group again that was set back and has read on. So a suspicion counts
  // from the start of its incident.
  const incidentAt: Instant = parseInstant(ending?.verdict.incident?.startedAt ?? started.at)
  return selectNamingLines(lines).flatMap(({ at, named = [] }) =>
    named.flatMap(({ groups: [group] = [], offsets = [] }) =>
      offsets.flatMap(
        ({ topic, partition, committed, logEnd, topicId = null, leaderEpoch = null, certain, cutKnown }) =>
          group === undefined
            ? []
            : {
                ...{ group, topic, partition, topicId, leaderEpoch },
                committed: BigInt(committed),
                cut: BigInt(logEnd),
                isUpperBound: cutKnown === false,
                isCertain: certain === true,
                source: `run ${run}`,
                at: certain ? parseInstant(at) : incidentAt,
              },
      ),
    ),
  )
}

/** Lists the offsets that a run has set back: those of each group that Kafka has accepted, and those seen in place. */
export const listPastRepairs = ({ run, lines }: JournalledRun): readonly PastRepair[] =>
  lines.flatMap((line) =>
    (line.type === 'step.settled' && line.step === SET_BACK_TASK_ID) ||
    (line.type === 'change.confirmed' && line.task === SET_BACK_TASK_ID)
      ? (decodeJournalValue(line.target) as SetBackTarget).offsets.map((at) => ({
          ...at,
          run,
          at: parseInstant(line.at),
        }))
      : [],
  )
