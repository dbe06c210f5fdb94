// Builds the report of `kdr runs report`, a draft of the lessons learned, from the journal of a run. It reads nothing
// else. A damaged or unfinished journal gives a report that says what is missing.
//
// In the journal, a step has "settled" when it has its result. `budget` says how much of the RTO the run
// has used.

import { compact, isPlainObject, unique } from '../collections.ts'
import { readLossSoFar } from '../engine/incident.ts'
import { measureIncident } from '../engine/incident-time.ts'
import type { JournalContents, JournalLine } from '../engine/journal.ts'
import { kdr, spellCommands } from '../model/advice.ts'
import { getGuardName } from '../model/guards.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import { formatLeftChange } from '../model/left-changes.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import { isPairRunKind } from '../model/pair/pair.ts'
import { nameRunScenario } from '../model/quorum-names.ts'
import { formatFollowUp, isIncomplete, listShownFollowUps } from '../model/verdict.ts'
import { formatInstant, type Instant, plural } from '../units.ts'
import { buildIncidentTimeline, findClusterDeath } from './incident-timeline.ts'
import {
  capitalizeSentence,
  describeStepFailure,
  findDrillFailure,
  formatIncidentTime,
  formatRunOutcome,
  formatSeconds,
  formatStepName,
  getRunKind,
  getRunLoss,
  hasObjectives,
  hasRunSucceeded,
  isLineType,
  type JournalLineOf,
  listRunCaveats,
  secondsBetween,
} from './journal-summary.ts'
import { computeStepTimes, findCurrentStep } from './numbered-steps.ts'
import { listRecoveredTopics } from './recovered-topics.ts'
import {
  formatSpans,
  type IncidentReport,
  listTimedParts,
  type ReportLoss,
  type RtoUsage,
  sumSpanSeconds,
} from './report-data.ts'
import { listSamples } from './samples.ts'
import { computePhaseTimes, computeRtoUsage, findIncidentCause, listDecisions } from './timeline.ts'

type IncidentReportDraft = Omit<IncidentReport, 'factors' | 'detectionGaps' | 'actions' | 'prevention'>

/** Returns the problems that the run found in the cluster before it changed anything, or null if there were none. */
const findEarlierProblems = (lines: readonly JournalLine[]): string | null => {
  const recorded = lines.filter(isLineType('step.settled')).find(({ step }) => step === 'note-before')
  return recorded === undefined || recorded.routine ? null : recorded.detail
}

const listSkippedSteps = (lines: readonly JournalLine[]): readonly string[] =>
  unique(lines.filter(isLineType('step.skipped')).map((line) => formatStepName(lines, line)))

const listContributingFactors = (lines: readonly JournalLine[], { budget }: IncidentReportDraft): readonly string[] => {
  const earlier = findEarlierProblems(lines)
  const refused = lines
    .filter(isLineType('guard.refused'))
    .map(
      ({ guard, because, forced }) =>
        `The guard ${getGuardName(guard)} ${forced ? 'was overridden' : 'refused'}: ${because}`,
    )
  const failed = lines.filter(isLineType('step.failed')).filter(({ kind }) => kind !== 'refused')
  return compact([
    earlier !== null && `Already wrong before the run: ${earlier}`,
    ...unique(refused),
    ...unique(failed.map((line) => `Failed: ${describeStepFailure(lines, line)}`)),
    budget !== null &&
      budget.interruptedSeconds > 0 &&
      `kdr was stopped or crashed, and did not run for ${formatSeconds(budget.interruptedSeconds)}`,
    budget !== null && budget.answersSeconds >= 30 && `kdr waited ${formatSeconds(budget.answersSeconds)} for answers`,
  ])
}

/** Lists the logs that the run could not save. Empty logs are left out, because nothing was lost with them. */
const listUnsavedLogs = (lines: readonly JournalLine[]): readonly string[] =>
  lines
    .filter(isLineType('step.settled'))
    .flatMap(({ target }) => (isPlainObject(target) && 'files' in target ? target['unreadable'] : null) ?? [])
    .filter((log) => typeof log === 'string')

/** Returns the seconds from the first alert until kdr was started, or null if the time of the alert was not given. */
const computeAlertDelay = ({ detectedAt, startedAt }: IncidentReportDraft): number | null =>
  detectedAt === null || startedAt === null ? null : secondsBetween(detectedAt, startedAt)

const listDetectionGaps = (lines: readonly JournalLine[], draft: IncidentReportDraft): readonly string[] => {
  const alertDelay = computeAlertDelay(draft)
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

const listProcessActions = (draft: IncidentReportDraft): readonly string[] => {
  const { budget, loss, incidentTime } = draft
  if (budget === null || !hasObjectives(draft.kind)) return []
  const longest = describeLongestPart(draft)
  const hasMissedTarget = budget.usedSeconds > budget.targetSeconds
  return compact([
    hasMissedTarget && longest !== null && `Shorten the recovery: ${longest}`,
    !hasMissedTarget &&
      incidentTime?.isTargetMissed === true &&
      `Begin sooner: ${formatSeconds(incidentTime.seconds - budget.usedSeconds)} passed before this run`,
    budget.answersSeconds >= 30 &&
      `Agree on who answers kdr at night: it waited ${formatSeconds(budget.answersSeconds)}`,
    ((loss?.records ?? 0) > 0 || (loss?.seconds ?? 0) > 0) && 'Back up more often, so that fewer records can be lost',
  ])
}

const listMonitoringActions = (delay: number | null): readonly string[] => {
  if (delay === null) return ['Find out which alert reported this failure, and when. If none did, add one']
  return delay < 300
    ? []
    : [
        'Make sure that alerts reach the on-call engineer sooner: ' +
          `${formatSeconds(delay)} passed until the recovery began`,
      ]
}

const listActionItems = (
  lines: readonly JournalLine[],
  draft: IncidentReportDraft,
  next: string | null,
): IncidentReport['actions'] => {
  const earlier = findEarlierProblems(lines)
  return {
    immediate: compact([
      next,
      ...(draft.verdict?.left ?? []).map(
        (each) => `Left changed: ${formatLeftChange(each)}. ${each.undo}: ${each.commands.join('; ')}`,
      ),
      ...listShownFollowUps(draft.verdict ?? {}).map((each) => capitalizeSentence(formatFollowUp(each, Infinity))),
      draft.cause.text !== null && `Find out why this happened: ${draft.cause.text}`,
      earlier !== null && `Repair what was wrong before the run: ${earlier}`,
      ...listSkippedSteps(lines).map((name) => `Do what was skipped: ${name}`),
    ]),
    process: listProcessActions(draft),
    monitoring: listMonitoringActions(computeAlertDelay(draft)),
  }
}

const listPreventionMeasures = (
  { earlier, scenario, title, kind }: IncidentReportDraft,
  selection: CommandSelection | undefined,
): IncidentReport['prevention'] => {
  const drills = earlier?.drills.runs ?? 0
  const history = drills === 0 ? 'no earlier drill' : `${drills} so far`
  const name = isPairRunKind(scenario) ? 'failover' : nameRunScenario({ scenario: `${scenario}`, title })
  const drill = spellCommands(kdr('drill', name), selection)
  const practice = `Practise this recovery every month: ${drill} (${history} on this machine)`
  return { infrastructure: [], automation: [], training: kind === 'recovery' ? [practice] : [] }
}

interface ReportRequest extends JournalContents {
  readonly run: string
  /** Why kdr takes nothing else from this journal, as for a copy; null: it is good. */
  readonly unreadable: string | null
  readonly finished: JournalLineOf<'run.finished'> | null
  /** The time of the first alert, which only people know. */
  readonly detected: Instant | null
  readonly earlier: IncidentReport['earlier']
  /** The journals of the earlier runs for the same failure. */
  readonly incidentRuns?: readonly JournalContents['lines'][]
  /** What to do now, with its command; null: nothing. */
  readonly next: string | null
  /** For the commands that the report advises. */
  readonly selection?: CommandSelection | undefined
}

const OUTCOME_LABELS: Readonly<Record<string, string>> = {
  recovered: 'recovered and verified',
  restored: 'restored and verified',
  unverified: 'not verified',
  declined: 'declined, nothing changed',
  refused: 'refused, nothing changed',
  stopped: 'stopped before the end',
  failed: 'failed',
  unknown: 'unknown: check the cluster',
}

/**
 * Computes the loss for the report. A loss that was found always counts; zero counts only after a verified recovery.
 */
const computeLoss = (
  lines: ReportRequest['lines'],
  started: JournalLineOf<'run.started'>,
  finished: JournalLineOf<'run.finished'> | null,
): ReportLoss => {
  // A drill keeps its own list of acknowledged records. If it has found a loss, its count replaces that of the run.
  const lostInDrill = findDrillFailure(lines)?.lost ?? 0
  const isVerified =
    (finished?.outcome === 'recovered' || finished?.verdict.finalWatch !== undefined) && lostInDrill === 0
  const loss = finished === null ? readLossSoFar([{ run: started.run, lines }]) : getRunLoss(finished)
  const lastLossWindow = lines.filter(isLineType('step.settled')).findLast(({ lossSeconds }) => lossSeconds)
  const provenLoss = (lost: number | null = null): number | null => (lost === 0 && !isVerified ? null : lost)
  return {
    targetRecords: started.rpoTargetRecords,
    targetSeconds: started.rpoTargetSeconds ?? null,
    records: lostInDrill > 0 ? lostInDrill : provenLoss(loss.records || finished?.rpoRecords),
    seconds: provenLoss(finished?.rpoSeconds ?? lastLossWindow?.lossSeconds),
    accepted: finished?.lossAccepted ?? [],
    ...(lastLossWindow?.isLossUpperBound && { isUpperBound: true }),
    ...(loss.onlyAcksAll && { onlyAcksAll: true }),
    ...((loss.kind === 'at-least' && lostInDrill === 0) || finished?.verdict.shortfalls.length
      ? { atLeast: true }
      : {}),
  }
}

const listJournalGaps = ({ torn, broken, unreadable, finished }: ReportRequest): readonly string[] =>
  compact([
    broken !== null &&
      `The journal is corrupted: ${broken}. This page shows what comes before, and the last line of that may be wrong`,
    broken === null && unreadable !== null && `kdr does not go by this journal: ${unreadable}`,
    torn && 'A crash cut off the last line of the journal. The change in that line did not happen',
    finished === null &&
      broken === null &&
      'The run has not finished: this page shows it up to the last line of its journal',
  ])

const formatSummary = (
  { finished, unreadable, lines }: ReportRequest,
  budget: RtoUsage | null,
  kind: IncidentReport['kind'],
): string => {
  const isTimed = hasObjectives(kind)
  if (budget === null) return 'The beginning of the journal is missing.'
  if (unreadable !== null && finished === null) return 'Not known how it ended: the journal is corrupted.'
  const [own, target] = [formatSeconds(budget.usedSeconds), isTimed ? ` of ${formatSeconds(budget.targetSeconds)}` : '']
  const incidentTime = finished?.verdict.incidentTime
  const time = incidentTime ? `${formatIncidentTime(incidentTime)}${target} (this run: ${own})` : `${own}${target}`
  if (finished === null) return `Not finished after ${time}.`

  const outcome = formatRunOutcome(lines, finished)
  const isComplete = !isIncomplete(finished.verdict)
  const stoppedLate = finished.verdict.finalWatch !== undefined && 'passed its checks'
  const label = capitalizeSentence(`${stoppedLate || (isComplete && OUTCOME_LABELS[outcome]) || outcome} `).trim()
  const ended = isTimed && budget.verified ? `${label}, in ${time}` : label
  // The loss of a recovery has a sentence of its own.
  const caveats = listRunCaveats(lines, finished, { withLoss: kind !== 'recovery' })
  return caveats.length === 0 ? `${ended}.` : `${ended}, but: ${caveats.join('; ')}.`
}

/** Returns the sentence about the loss, or null for a declined or refused run that has found none. */
const describeReportedLoss = (
  { records, seconds, atLeast, isUpperBound, onlyAcksAll }: ReportLoss,
  finished: ReportRequest['finished'],
): string | null => {
  if (records) return `${atLeast ? 'At least ' : ''}${plural(records, 'record was', 'records were')} lost.`
  if (seconds) return `The records of ${isUpperBound ? 'at most ' : ''}${formatSeconds(seconds)} were lost.`
  if (records === 0 || seconds === 0) return `No record${onlyAcksAll ? ' written with acks=all' : ''} was lost.`
  if (finished === null) return 'It is not known yet whether records were lost.'
  return ['declined', 'refused'].includes(finished.outcome) ? null : 'kdr cannot tell whether records were lost.'
}

/**
 * Finds when the recovery was verified. A resume repeats the verification, so this takes the one that is nearest to the
 * end of the measured recovery time.
 */
const findProofTime = (
  lines: ReportRequest['lines'],
  started: JournalLineOf<'run.started'>,
  { usedSeconds }: RtoUsage,
): string | null => {
  const distance = (at: string) => Math.abs(secondsBetween(started.at, at) - usedSeconds)
  const times = lines
    .filter(isLineType('step.settled'))
    .flatMap(({ proves, at }) => (proves === 'recovery' ? [at] : []))
  return times.sort((one, other) => distance(one) - distance(other))[0] ?? null
}

/** Returns the time in the run's verdict. A run that has not recovered may have none, and is measured up to its end. */
const findIncidentTime = (
  { lines, finished, incidentRuns = [] }: ReportRequest,
  { verified, usedSeconds }: RtoUsage,
) => {
  const stored = finished?.verdict.incidentTime ?? null
  if (stored !== null || verified || finished?.verdict.cause === 'nothing-to-recover') return stored
  return measureIncident(lines, incidentRuns, { seconds: usedSeconds, running: null, isOver: false }) ?? null
}

const compareByStart = ([one]: ReportRequest['lines'], [other]: ReportRequest['lines']): number =>
  secondsBetween(other?.at ?? '', one?.at ?? '')

const getReportState = ({ unreadable, finished }: ReportRequest): IncidentReport['state'] => {
  if (unreadable !== null) return 'unreadable'
  return finished === null ? 'unfinished' : 'finished'
}

export const buildIncidentReport = (given: ReportRequest): IncidentReport => {
  // The last line before a break may be the one that was changed, so a damaged journal gives no good news.
  const request =
    given.broken !== null && given.finished !== null && hasRunSucceeded(given.finished)
      ? { ...given, finished: null }
      : given
  const { lines, run, finished, detected, earlier, next, incidentRuns = [] } = request
  const started = lines.find(isLineType('run.started'))
  const kind = started === undefined ? null : getRunKind(started)
  const caveats = finished === null ? [] : listRunCaveats(lines, finished)
  const budget = started === undefined ? null : computeRtoUsage(lines, started, finished)
  const loss = started === undefined ? null : computeLoss(lines, started, finished)
  const incidentTime = budget && findIncidentTime(request, budget)
  const failedAt = incidentTime?.failedAt ?? null
  const draft = {
    schema: 'kdr/report/1' as const,
    run,
    title: started?.title ?? run,
    scenario: started?.scenario ?? null,
    kind,
    cluster: started?.cluster ?? null,
    platform: started?.platform ?? null,
    mode: started?.mode ?? null,
    state: getReportState(request),
    outcome: finished?.outcome ?? null,
    summary: compact([
      formatSummary(request, budget, kind),
      kind === 'recovery' && loss !== null && request.unreadable === null && describeReportedLoss(loss, finished),
    ]).join(' '),
    caveats,
    verdict: finished?.verdict ?? null,
    missing: listJournalGaps(request),
    failedAt,
    diedAt: findClusterDeath([...incidentRuns, lines]),
    incidentTime,
    detectedAt: detected === null ? null : formatInstant(detected),
    startedAt: started?.at ?? null,
    resolvedAt: started !== undefined && budget?.verified === true ? findProofTime(lines, started, budget) : null,
    budget,
    loss,
    earlier,
    timeline: buildIncidentTimeline(lines, incidentRuns, detected, failedAt),
    phases: computePhaseTimes(lines),
    steps: computeStepTimes(lines),
    stoppedAt: findCurrentStep(lines) ?? null,
    samples: listSamples(lines),
    ...(started?.scenario === 'topic' && {
      topics: listRecoveredTopics([...incidentRuns, lines].sort(compareByStart)),
    }),
    cause: findIncidentCause(lines),
    why: finished?.why ?? null,
    decisions: listDecisions(lines),
  }
  return {
    ...draft,
    factors: listContributingFactors(lines, draft),
    detectionGaps: listDetectionGaps(lines, draft),
    actions: listActionItems(lines, draft, next),
    prevention: listPreventionMeasures(draft, given.selection),
  }
}
