// Drafts the lessons of a report: the contributing factors, the detection gaps, and what to do about them. An advice
// appears only if the journals of the incident show the problem that it is about.
import { compact, isPlainObject, sumBy, unique } from '../collections.ts'
import { PLANNED_RUNBOOK_IDS } from '../engine/incident-time.ts'
import type { JournalLine } from '../engine/journal.ts'
import { MISSING_OBJECTS_SCENARIO } from '../judgement/starts/missing-objects.ts'
import { kdr, spellCommands } from '../model/advice.ts'
import { getGuardName } from '../model/guards.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import { formatLeftChange } from '../model/left-changes.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import { isPairRunKind } from '../model/pair/pair.ts'
import { nameRunScenario } from '../model/quorum-names.ts'
import { formatFollowUp, listShownFollowUps } from '../model/verdict.ts'
import {
  capitalizeSentence,
  describeTaskFailure,
  formatSeconds,
  formatTaskName,
  hasObjectives,
  isLineType,
  secondsBetween,
} from './journal-summary.ts'
import { formatSpans, type IncidentReport, listTimedParts, sumSpanSeconds } from './report-data.ts'
import { listAnswerSeconds } from './timeline.ts'

type Lessons = Pick<IncidentReport, 'factors' | 'detectionGaps' | 'actions' | 'prevention'>
type IncidentReportDraft = Omit<IncidentReport, keyof Lessons>
type Lines = readonly JournalLine[]

/** A delay of this length is worth a lesson. A person who reads a question for a minute has done nothing wrong. */
const LONG_DELAY_SECONDS = 300

/** Returns the problems that the run found in the cluster before it changed anything, or null if there were none. */
const findEarlierProblems = (lines: Lines): string | null => {
  const recorded = lines.filter(isLineType('step.settled')).find(({ step }) => step === 'note-before')
  return recorded === undefined || recorded.routine ? null : recorded.detail
}

const listSkippedTaskNames = (lines: Lines): readonly string[] =>
  unique(lines.filter(isLineType('step.skipped')).map((line) => formatTaskName(lines, line)))

const listSetbacks = (lines: Lines): readonly string[] => [
  ...lines
    .filter(isLineType('guard.refused'))
    .map(
      ({ guard, because, forced }) =>
        `The guard ${getGuardName(guard)} ${forced ? 'was overridden' : 'refused'}: ${because}`,
    ),
  ...lines
    .filter(isLineType('step.failed'))
    .flatMap((line) => (line.kind === 'refused' ? [] : `Failed: ${describeTaskFailure(lines, line)}`)),
]

/** Returns how long kdr waited for answers if that was a delay: one wait was long, or all took half of the target. */
const measureSlowAnswers = (runs: readonly Lines[], { budget }: IncidentReportDraft): number | null => {
  const waits = runs.flatMap(listAnswerSeconds)
  const total = sumBy(waits, (wait) => wait)
  const isMuch = budget !== null && budget.targetSeconds > 0 && total >= budget.targetSeconds / 2
  return isMuch || waits.some((wait) => wait >= LONG_DELAY_SECONDS) ? total : null
}

const listContributingFactors = (lines: Lines, runs: readonly Lines[], draft: IncidentReportDraft) => {
  const [earlier, waited] = [findEarlierProblems(lines), measureSlowAnswers(runs, draft)]
  const interrupted = draft.budget?.interruptedSeconds ?? 0
  return compact([
    earlier !== null && `Already wrong before the run: ${earlier}`,
    ...unique(runs.flatMap(listSetbacks)),
    interrupted > 0 && `kdr was stopped or crashed, and did not run for ${formatSeconds(interrupted)}`,
    waited !== null && `kdr waited ${formatSeconds(waited)} for answers`,
  ])
}

/** Lists the logs that the run could not save. Empty logs are left out, because nothing was lost with them. */
const listUnsavedLogs = (lines: Lines): readonly string[] =>
  lines
    .filter(isLineType('step.settled'))
    .flatMap(({ target }) => (isPlainObject(target) && 'files' in target ? target['unreadable'] : null) ?? [])
    .filter((log) => typeof log === 'string')

/** Returns the seconds from this time until the first run of the incident began, or null if either is not known. */
const measureDelay = (from: string | null, { runs }: IncidentReportDraft): number | null =>
  from === null || runs[0] === undefined ? null : secondsBetween(from, runs[0].startedAt)

const listDetectionGaps = (lines: Lines, draft: IncidentReportDraft): readonly string[] => {
  const alertDelay = measureDelay(draft.detectedAt, draft)
  const logs = listUnsavedLogs(lines)
  const unknownFailures = lines
    .filter(isLineType('step.failed'))
    .filter(({ kind, key }) => kind === 'unknown' && !isOwnStepKey(key))
  return compact([
    alertDelay !== null && `${formatSeconds(alertDelay)} passed from the first alert until kdr was started`,
    logs.length > 0 && `These logs could not be saved: ${logs.join(', ')}`,
    ...unique(unknownFailures.map(({ why }) => `kdr could not see enough: ${why}`)),
    ...lines
      .filter(isLineType('note'))
      .flatMap((note) => (note.kind === 'no-survey' ? [capitalizeSentence(note.text)] : [])),
  ])
}

/**
 * Names the longest part of the run, as in `the step “5. Start the broker” took 12 min`. Returns null if the journal
 * has no times.
 */
const describeLongestPart = (draft: IncidentReportDraft): string | null => {
  const { kind, parts } = listTimedParts(draft)
  const [longest] = parts.toSorted((a, b) => sumSpanSeconds(b.spans) - sumSpanSeconds(a.spans))
  return longest === undefined ? null : `the ${kind} “${longest.title}” took ${formatSpans(longest.spans)}`
}

/** Says where the time went if the target was missed. Of the causes, it names those that took a quarter of the target. */
const adviseOnTime = (draft: IncidentReportDraft): readonly string[] => {
  const { budget, incidentTime, runs, startedAt, failedAt } = draft
  if (budget === null || (incidentTime?.seconds ?? budget.usedSeconds) <= budget.targetSeconds) return []
  const isMuch = (seconds: number) => seconds >= budget.targetSeconds / 4
  const beforeKdr = measureDelay(failedAt, draft) ?? 0
  const beforeRun = secondsBetween(runs[0]?.startedAt ?? '', startedAt ?? '')
  const longest = describeLongestPart(draft)
  const worked = budget.usedSeconds - budget.answersSeconds - budget.interruptedSeconds
  return compact([
    isMuch(beforeKdr) && `Begin sooner: ${formatSeconds(beforeKdr)} passed from the failure until kdr was started`,
    isMuch(beforeRun) &&
      `Find out why the first run did not end the incident: ${formatSeconds(beforeRun)} passed until this one began`,
    isMuch(budget.interruptedSeconds) &&
      `Resume sooner: kdr did not run for ${formatSeconds(budget.interruptedSeconds)}`,
    worked > budget.targetSeconds && longest !== null && `Shorten the recovery: ${longest}`,
  ])
}

/**
 * Advises on a lost period that exceeds its target. kdr does not know why the backup or the mirror was behind: the
 * operator may have chosen an older backup, and an upper bound includes the time until kdr was started.
 */
const adviseOnLoss = ({ loss, scenario }: IncidentReportDraft): string | null => {
  if (!loss?.seconds || loss.targetSeconds === null || loss.seconds <= loss.targetSeconds) return null
  const age = `${loss.isUpperBound ? 'up to ' : ''}${formatSeconds(loss.seconds)}`
  const state = isPairRunKind(scenario) ? `the standby was ${age} behind` : `the restored state was ${age} old`
  return `Find out why ${state}: the target is ${formatSeconds(loss.targetSeconds)}`
}

const listProcessActions = (runs: readonly Lines[], draft: IncidentReportDraft): readonly string[] => {
  if (!hasObjectives(draft.kind)) return []
  const waited = measureSlowAnswers(runs, draft)
  return compact([
    ...adviseOnTime(draft),
    waited !== null && `Agree on who answers kdr's questions: it waited ${formatSeconds(waited)}`,
    adviseOnLoss(draft),
  ])
}

/** Whether something has failed that no one had planned. A drill, a failback and a needless run have no such cause. */
const followsFailure = ({ kind, mode, scenario, verdict }: IncidentReportDraft): boolean =>
  kind === 'recovery' &&
  mode !== 'drill' &&
  !PLANNED_RUNBOOK_IDS.includes(scenario ?? '') &&
  verdict?.cause !== 'nothing-to-recover'

const listMonitoringActions = (draft: IncidentReportDraft): readonly string[] => {
  const delay = measureDelay(draft.detectedAt, draft)
  if (delay === null)
    return followsFailure(draft) ? ['Find out which alert reported this failure, and when. If none did, add one'] : []
  return delay < LONG_DELAY_SECONDS
    ? []
    : [`Find out why ${formatSeconds(delay)} passed from the first alert until the recovery began`]
}

const listImmediateActions = (lines: Lines, draft: IncidentReportDraft, next: string | null): readonly string[] => {
  const earlier = findEarlierProblems(lines)
  return compact([
    next,
    ...(draft.verdict?.left ?? []).map(
      (each) => `Left changed: ${formatLeftChange(each)}. ${each.undo}: ${each.commands.join('; ')}`,
    ),
    ...listShownFollowUps(draft.verdict ?? {}).map((each) => capitalizeSentence(formatFollowUp(each, Infinity))),
    followsFailure(draft) && draft.cause.text !== null && `Find out why this happened: ${draft.cause.text}`,
    earlier !== null && `Repair what was wrong before the run, if it still is: ${earlier}`,
    ...listSkippedTaskNames(lines).map((name) => `Do what was skipped: ${name}`),
  ])
}

const listPreventionMeasures = (
  { earlier, scenario, title, kind, verdict }: IncidentReportDraft,
  selection: CommandSelection | undefined,
): IncidentReport['prevention'] => {
  const drills = earlier?.drills.runs ?? 0
  const history = drills === 0 ? 'no earlier drill' : `${drills} so far`
  const name = isPairRunKind(scenario) ? 'failover' : nameRunScenario({ scenario: `${scenario}`, title })
  const drill = spellCommands(kdr('drill', name), selection)
  const practice = `Practise this recovery every month: ${drill} (${history} on this machine)`
  const hasDrill = kind === 'recovery' && scenario !== MISSING_OBJECTS_SCENARIO
  const isUseful = hasDrill && verdict?.cause !== 'nothing-to-recover'
  return { infrastructure: [], automation: [], training: isUseful ? [practice] : [] }
}

/** `lines` is the journal of the reported run, and `runs` has those of its whole incident. */
export const draftLessons = (
  lines: Lines,
  runs: readonly Lines[],
  draft: IncidentReportDraft,
  { next, selection }: { readonly next: string | null; readonly selection?: CommandSelection | undefined },
): Lessons => ({
  factors: listContributingFactors(lines, runs, draft),
  detectionGaps: listDetectionGaps(lines, draft),
  actions: {
    immediate: listImmediateActions(lines, draft, next),
    process: listProcessActions(runs, draft),
    monitoring: listMonitoringActions(draft),
  },
  prevention: listPreventionMeasures(draft, selection),
})
