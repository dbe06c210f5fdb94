// Builds the report of `kdr runs report`, a draft of the lessons learned, from the journals of an incident. It reads
// nothing else. A damaged or unfinished journal gives a report that says what is missing.
//
// In the journal, a step has "settled" when it has its result. `budget` says how much of the RTO the run
// has used.

import { compact, unique } from '../collections.ts'
import { readLossSoFar } from '../engine/incident.ts'
import { measureIncident, selectRelatedRuns } from '../engine/incident-time.ts'
import type { JournalContents } from '../engine/journal.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import { type IncidentTime, isIncomplete } from '../model/verdict.ts'
import { formatInstant, type Instant, plural } from '../units.ts'
import { buildIncidentTimeline, findClusterDeath } from './incident-timeline.ts'
import {
  capitalizeSentence,
  describeRunResult,
  findDrillFailure,
  formatIncidentTime,
  formatRunOutcome,
  formatSeconds,
  getRunKind,
  getRunLoss,
  hasObjectives,
  hasRunSucceeded,
  isLineType,
  type JournalLineOf,
  listRunCaveats,
  secondsBetween,
} from './journal-summary.ts'
import { draftLessons } from './lessons.ts'
import { computeStepTimes, findCurrentStep } from './numbered-steps.ts'
import { listRecoveredTopics } from './recovered-topics.ts'
import type { IncidentReport, ReportLoss, ReportRun, RtoUsage } from './report-data.ts'
import { listSamples } from './samples.ts'
import { computePhaseTimes, computeRtoUsage, findIncidentCause, listDecisions } from './timeline.ts'

interface ReportRequest extends JournalContents {
  readonly run: string
  /** Why kdr takes nothing else from this journal, as for a copy; null: it is good. */
  readonly unreadable: string | null
  readonly finished: JournalLineOf<'run.finished'> | null
  /** The time of the first alert, which only people know. */
  readonly detected: Instant | null
  readonly earlier: IncidentReport['earlier']
  /** The journals of the other runs of the incident. */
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

/** Says how the incident's time compares with the target, unless the ending of a verified run says that. */
const compareWithTimeTarget = ({ verified, targetSeconds }: RtoUsage, time: IncidentTime | null): string | null => {
  const target = `time target of ${formatSeconds(targetSeconds)}`
  if (time === null) return null
  if (time.seconds > targetSeconds)
    return verified ? null : `The ${target} was missed: the incident lasted ${formatIncidentTime(time)}.`
  return verified && time.isLowerBound ? `That does not show whether the ${target} was met.` : null
}

const formatSummary = (
  { finished, unreadable, lines }: ReportRequest,
  budget: RtoUsage | null,
  kind: IncidentReport['kind'],
  incidentTime: IncidentTime | null,
): string => {
  const isTimed = hasObjectives(kind)
  if (budget === null) return 'The beginning of the journal is missing.'
  if (unreadable !== null && finished === null) return 'Not known how it ended: the journal is corrupted.'
  const own = formatSeconds(budget.usedSeconds)
  // "At least 5 min of 10 min" would read as a target that was met.
  const isUndecided = incidentTime?.isLowerBound === true && !incidentTime.isTargetMissed
  const target = isTimed ? ` of ${formatSeconds(budget.targetSeconds)}` : ''
  if (finished === null && (incidentTime?.seconds ?? 0) <= budget.usedSeconds)
    return `Not finished after ${own}${target}.`
  const time = incidentTime
    ? `${formatIncidentTime(incidentTime)}${isUndecided ? '' : target} (this run: ${own})`
    : `${own}${target}`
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
  (one?.at ?? '').localeCompare(other?.at ?? '')

const toReportRuns = (lines: ReportRequest['lines']): readonly ReportRun[] => {
  const [started] = lines
  if (started?.type !== 'run.started') return []
  const end = lines.findLast(isLineType('run.finished', 'run.resumed'))
  const result = end?.type === 'run.finished' ? describeRunResult(lines, end) : 'not finished'
  return [{ run: started.run, title: started.title, startedAt: started.at, result }]
}

/** Points to the run that has the end of the incident, if that is not the reported one. */
const describeSequel = ({ lines, finished }: ReportRequest, others: readonly ReportRequest['lines'][]) => {
  const getEnd = (run: ReportRequest['lines']) => run.at(-1)?.at ?? ''
  const last = others.filter((run) => getEnd(run) > getEnd(lines)).sort((a, b) => getEnd(a).localeCompare(getEnd(b)))
  const [sequel] = finished?.verdict.incident?.over === true ? [] : toReportRuns(last.at(-1) ?? [])
  return sequel === undefined ? null : `The incident went on with run ${sequel.run}: ${sequel.result}.`
}

/** The first run that has found a cause saw the failure before any repair. The files are those of the reported run. */
const findReportedCause = (
  lines: ReportRequest['lines'],
  runs: readonly ReportRequest['lines'][],
): IncidentReport['cause'] => {
  const own = findIncidentCause(lines)
  const [first, ...later] = compact(runs.map((run) => findIncidentCause(run).text))
  const evidence = [...unique(later).flatMap((text) => (text === first ? [] : `Found later: ${text}`)), ...own.evidence]
  return { ...own, text: first ?? null, evidence }
}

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
  const { lines, run, finished, detected, earlier, incidentRuns = [] } = request
  const others = selectRelatedRuns(lines, incidentRuns)
  const runs = [...others, lines].sort(compareByStart)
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
      formatSummary(request, budget, kind, incidentTime),
      budget !== null && finished !== null && compareWithTimeTarget(budget, incidentTime),
      kind === 'recovery' && loss !== null && request.unreadable === null && describeReportedLoss(loss, finished),
      describeSequel(request, others),
    ]).join(' '),
    caveats,
    verdict: finished?.verdict ?? null,
    missing: listJournalGaps(request),
    failedAt,
    diedAt: findClusterDeath(runs),
    incidentTime,
    detectedAt: detected === null ? null : formatInstant(detected),
    runs: runs.flatMap(toReportRuns),
    startedAt: started?.at ?? null,
    resolvedAt: started !== undefined && budget?.verified === true ? findProofTime(lines, started, budget) : null,
    budget,
    loss,
    earlier,
    timeline: buildIncidentTimeline(lines, others, detected, failedAt),
    phases: computePhaseTimes(lines),
    steps: computeStepTimes(lines),
    stoppedAt: findCurrentStep(lines) ?? null,
    samples: listSamples(lines),
    ...(started?.scenario === 'topic' && {
      topics: listRecoveredTopics([...incidentRuns, lines].sort(compareByStart)),
    }),
    cause: findReportedCause(lines, runs),
    why: finished?.why ?? null,
    // The number of a step means something only in the reported run.
    decisions: [
      ...others.flatMap(listDecisions).map(({ number: _, ...decision }) => decision),
      ...listDecisions(lines),
    ].sort((one, other) => one.at.localeCompare(other.at)),
  }
  return { ...draft, ...draftLessons(lines, runs, draft, request) }
}
