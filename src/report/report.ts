// Drafts the lessons-learned page from the journal of a run. Pure. A damaged or unfinished journal gives a page that says what is missing.
import type { JournalReading } from '../engine/journal.ts'
import type { Achieved } from '../judgement/health/achieved.ts'
import { formatInstant, type Instant, parseInstant } from '../units.ts'
import { causeOf } from './cause.ts'
import { decisionsOf } from './decisions.ts'
import { actionsOf, factorsOf, gapsOf, preventionOf } from './lessons.ts'
import { capital, duration, isA, type Of, secondsBetween } from './lines.ts'
import { caveatsOf, drillFailureIn, hasObjectives, hasSucceeded, kindOf, outcomeWord } from './result.ts'
import { timelineOf } from './timeline.ts'
import { budgetOf, phasesOf, samplesOf } from './times.ts'
import type { Budget, Loss, Moment, Report } from './types.ts'

export interface ReportRequest extends JournalReading {
  readonly run: string
  /** Why kdr takes nothing else from this journal, as for a copy; null: it is good. */
  readonly unreadable: string | null
  readonly finished: Of<'run.finished'> | null
  /** The time of the first alert, which only people know. */
  readonly detected: Instant | null
  readonly earlier: { readonly runs: Achieved; readonly drills: Achieved } | null
  /** What to do now, with its command; null: nothing. */
  readonly next: string | null
}

const OUTCOMES: Readonly<Record<string, string>> = {
  recovered: 'recovered and verified',
  restored: 'restored and verified',
  unverified: 'not verified',
  declined: 'declined, nothing changed',
  refused: 'refused, nothing changed',
  stopped: 'stopped before the end',
  failed: 'failed',
  unknown: 'unknown: check the cluster',
}

/** A loss that the run has found stays true. That there is none is known only after a verified recovery. */
const lossOf = (lines: ReportRequest['lines'], started: Of<'run.started'>, finished: Of<'run.finished'> | null): Loss => {
  const lostInDrill = drillFailureIn(lines)?.lost ?? 0
  const isFinal = finished?.outcome === 'recovered' && lostInDrill === 0
  const figure = (loss: number | null = null): number | null => (loss === 0 && !isFinal ? null : loss)
  return {
    targetRecords: started.rpoTargetRecords,
    targetSeconds: started.rpoTargetSeconds ?? null,
    records: lostInDrill > 0 ? lostInDrill : figure(finished?.rpoRecords),
    seconds: figure(finished?.rpoSeconds),
    accepted: finished?.lossAccepted ?? [],
  }
}

const missingOf = ({ torn, broken, unreadable, finished }: ReportRequest): readonly string[] => [
  ...(broken === null ? [] : [`The journal is damaged: ${broken}. This page shows what comes before, and the last line of that may be wrong`]),
  ...(broken !== null || unreadable === null ? [] : [`kdr does not go by this journal: ${unreadable}`]),
  ...(torn ? ['A crash cut off the last line of the journal. The change in that line did not happen'] : []),
  ...(finished === null && broken === null ? ['The run has not finished: this page shows it up to the last line of its journal'] : []),
]

const summaryOf = ({ finished, unreadable, lines }: ReportRequest, budget: Budget | null, isTimed: boolean, caveats: readonly string[]): string => {
  if (budget === null) return 'The beginning of the journal is missing.'
  if (unreadable !== null && finished === null) return 'Not known how it ended: the journal is damaged.'
  const time = `${duration(budget.usedSeconds)}${isTimed ? ` of ${duration(budget.targetSeconds)}` : ''}`
  if (finished === null) return `Not finished after ${time}.`
  const word = outcomeWord(lines, finished)
  const ended = `${capital(`${OUTCOMES[word] ?? word} `).trim()}${isTimed && budget.verified ? `, in ${time}` : ''}`
  if (finished.outcome === 'unverified' && budget.verified) return `${ended}: kdr cannot tell whether records were lost.`
  return caveats.length === 0 ? `${ended}.` : `${ended}, but: ${caveats.join('; ')}.`
}

/** The timeline begins with the first alert, if people gave its time. */
const withAlert = (moments: readonly Moment[], detected: Instant | null, started: Of<'run.started'> | undefined): readonly Moment[] => {
  if (detected === null || started === undefined) return moments
  const alert = { at: formatInstant(detected), seconds: (detected - parseInstant(started.at)) / 1000, text: 'The first alert came' }
  return [...moments, alert].sort((one, other) => one.seconds - other.seconds)
}

/** A resume repeats the proof. The one that counts is nearest to the end of the recovery time. */
const provedAt = (lines: ReportRequest['lines'], started: Of<'run.started'>, { usedSeconds }: Budget): string | null => {
  const distance = (at: string) => Math.abs(secondsBetween(started.at, at) - usedSeconds)
  const times = lines.filter(isA('step.settled')).flatMap(({ proves, at }) => (proves === 'recovery' ? [at] : []))
  return times.sort((one, other) => distance(one) - distance(other))[0] ?? null
}

export const reportOf = (given: ReportRequest): Report => {
  // The last line before a break may be the one that was changed, so a damaged journal gives no good news.
  const request = given.broken !== null && given.finished !== null && hasSucceeded(given.finished) ? { ...given, finished: null } : given
  const { lines, run, finished, detected, earlier, next, unreadable } = request
  const started = lines.find(isA('run.started'))
  const kind = started === undefined ? null : kindOf(started)
  const caveats = finished !== null && hasSucceeded(finished) ? caveatsOf(lines, finished) : []
  const budget = started === undefined ? null : budgetOf(lines, started, finished)
  const draft = {
    schema: 'kdr/report/1' as const,
    run,
    title: started?.title ?? run,
    scenario: started?.scenario ?? null,
    kind,
    cluster: started?.cluster ?? null,
    platform: started?.platform ?? null,
    mode: started?.mode ?? null,
    state: unreadable !== null ? ('unreadable' as const) : finished === null ? ('unfinished' as const) : ('finished' as const),
    outcome: finished?.outcome ?? null,
    summary: summaryOf(request, budget, hasObjectives(kind), caveats),
    caveats,
    missing: missingOf(request),
    detectedAt: detected === null ? null : formatInstant(detected),
    startedAt: started?.at ?? null,
    resolvedAt: started !== undefined && budget?.verified === true ? provedAt(lines, started, budget) : null,
    budget,
    loss: started === undefined ? null : lossOf(lines, started, finished),
    earlier,
    timeline: withAlert(timelineOf(lines), detected, started),
    phases: phasesOf(lines),
    samples: samplesOf(lines),
    cause: causeOf(lines),
    why: finished?.why ?? null,
    decisions: decisionsOf(lines),
  }
  return {
    ...draft,
    factors: factorsOf(lines, draft),
    detectionGaps: gapsOf(lines, draft),
    actions: actionsOf(lines, draft, next),
    prevention: preventionOf(draft),
  }
}
