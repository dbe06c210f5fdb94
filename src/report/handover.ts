// Builds the handover of a run, which tells the next shift what happened, how things stand, what is under way, what
// comes next, and what not to do.
//
// The handover is built from the run's journal and from a current survey. In the journal, an "intent" announces a
// change before it is made, and a step has "settled" when it has its result.

import { compact } from '../collections.ts'
import { changesCluster } from '../engine/accepted-loss.ts'
import type { RunActor } from '../engine/events.ts'
import type { IncidentEnd } from '../engine/incident.ts'
import { measureIncident } from '../engine/incident-time.ts'
import type { JournalLine } from '../engine/journal.ts'
import type { StepPosition } from '../engine/outline.ts'
import { isRunFinal } from '../engine/run-state.ts'
import { isHarmlessEffect } from '../engine/task.ts'
import type { DescribedChange } from '../model/left-changes.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import { type FollowUp, type IncidentTime, listShownFollowUps, listUrgentNeeds } from '../model/verdict.ts'
import {
  capitalizeSentence,
  describeClosedRun,
  describeRunResult,
  describeTaskFailure,
  findNextLine,
  formatSeconds,
  formatTaskName,
  getRunKind,
  hasObjectives,
  hasRunSucceeded,
  hasVerifiedRecovery,
  isLineType,
  type JournalLineOf,
  secondsBetween,
} from './journal-summary.ts'
import { findCurrentStep } from './numbered-steps.ts'
import { findIncidentCause, getTaskDetail } from './timeline.ts'

/** The diagnosis of the cluster right now. */
export interface HandoverDiagnosis {
  readonly verdict: string
  readonly because: string
  /** The command that the diagnosis names, or what to do instead; null: nothing. */
  readonly next: string | null
  readonly doNot: readonly string[]
  /** True if `next` must come before a resume. */
  readonly comesFirst?: boolean
}

export interface HandoverLock extends RunActor {
  readonly run: string
  readonly since: string
  readonly alive: boolean | 'unknown'
}

export interface HandoverRequest {
  readonly run: string
  readonly at: string
  readonly lines: readonly JournalLine[]
  readonly finished: JournalLineOf<'run.finished'> | null
  /** Why kdr cannot rely on the journal, or null if it can. */
  readonly unreadable: string | null
  /** The command that resumes the run, or null if it cannot be resumed. */
  readonly resumable: string | null
  readonly isAbandoned?: boolean
  /** The journals of the other runs of the incident. */
  readonly incidentRuns?: readonly (readonly JournalLine[])[]
  /** The current diagnosis, or a text that says why kdr could not take a survey. */
  readonly now: HandoverDiagnosis | string
  /** Set for an unfinished repair whose incident is over. */
  readonly closed?: IncidentEnd
  readonly left?: readonly DescribedChange<string>[]
  /** The holder of the lock, null if it is free, or a text that says why kdr could not tell. */
  readonly lock: HandoverLock | string | null
  /** The warnings about what not to do in this kind of failure. They are used if kdr could not take a survey. */
  readonly doNot: readonly string[]
  /** The commands that follow the run, that write its report, and that diagnose the cluster. */
  readonly follow: string
  readonly report: string
  readonly diagnose: string
}

export interface Handover {
  readonly schema: 'kdr/handover/1'
  readonly run: string
  readonly title: string | null
  readonly cluster: string | null
  /** `finished`: the run has reached its end. One that was stopped, failed or refused is `unfinished`. */
  readonly state: 'working' | 'finished' | 'unfinished' | 'unreadable'
  /** As in the list of runs; null: the run has no end that kdr can read. */
  readonly outcome: string | null
  /** For people: `stopped, can be resumed`. */
  readonly result: string
  readonly at: string
  readonly startedAt: string | null
  readonly elapsedSeconds: number | null
  readonly rtoTargetSeconds: number | null
  /** The time since the failure, over all runs. Null if the run follows no failure. */
  readonly incidentTime: IncidentTime | null
  /**
   * The numbered step that the run is at, or stopped at; null: it has reached its end, or its journal has no numbers.
   */
  readonly step: StepPosition | null
  readonly happened: readonly string[]
  /** Why the run cannot go on, and its advice for that. Null if nothing is known to block it. */
  readonly blocker: { readonly why: string; readonly hint: string | null } | null
  /** What people still have to do, as after `To do:` in the run's ending. */
  readonly followUps: readonly FollowUp[]
  readonly now: readonly string[]
  /** What this and other unfinished or abandoned runs have left changed in the cluster. */
  readonly left: readonly DescribedChange<string>[]
  readonly underWay: string | null
  readonly next: string | null
  readonly doNot: readonly string[]
  readonly lock: HandoverLock | null
  /** Why kdr cannot tell who has the lock; null: it can. */
  readonly lockUnknown: string | null
}

const isWorking = ({ run, lock }: HandoverRequest): boolean =>
  lock !== null && typeof lock !== 'string' && lock.run === run && lock.alive === true

const isRunClosed = ({ isAbandoned, closed }: HandoverRequest): boolean => isAbandoned === true || closed !== undefined

const hasReachedEnd = (finished: JournalLineOf<'run.finished'>): boolean =>
  hasRunSucceeded(finished) || (hasVerifiedRecovery(finished) && isRunFinal(finished))

const isChangeLine = ({ effect }: JournalLineOf<'step.settled' | 'step.intent'>): boolean => !isHarmlessEffect(effect)

/** Names the task at which a run ended early, as a part of a sentence. */
const describeLastStep = (lines: readonly JournalLine[], finished: JournalLineOf<'run.finished'>): string => {
  const last = lines.findLast(isLineType('gate.asked', 'step.intent', 'step.failed', 'step.settled'))
  if (last === undefined || hasReachedEnd(finished)) return ''
  return ` ${last.type === 'step.settled' ? 'after' : 'at'} “${formatTaskName(lines, last)}”`
}

/**
 * Finds what keeps the run from going on: a failed task that it has not passed since, or else the reason for its early
 * end. A signal or a No is not in the way of the next shift.
 */
const findBlocker = (request: HandoverRequest): Handover['blocker'] => {
  const { lines, finished, unreadable } = request
  if (unreadable !== null || isRunClosed(request) || (finished !== null && hasReachedEnd(finished))) return null
  const failed = lines.findLast(isLineType('step.failed'))
  const isOpen =
    failed !== undefined &&
    findNextLine(lines, failed, 'step.intent', 'step.settled', 'step.nothing', 'step.skipped') === undefined
  const isWanted = finished !== null && (finished.verdict.cause !== null || hasDeclined(lines))
  if (finished === null || isWanted)
    return isOpen ? { why: describeTaskFailure(lines, failed), hint: failed.hint } : null
  // The line `Next` has the resume, and a bare command says nothing more.
  const isBare =
    finished.advice?.text.length === 1 && ['runs', 'diagnose'].includes(finished.advice.command?.words[0] ?? '')
  return { why: finished.verdict.detail ?? finished.why, hint: isBare ? null : finished.hint }
}

/** Whether the last thing that the run did was to get a No. */
const hasDeclined = (lines: readonly JournalLine[]): boolean => {
  const last = lines.findLast(isLineType('gate.answered', 'step.failed', 'step.settled', 'run.resumed'))
  return last?.type === 'gate.answered' && !last.approved
}

/** Lists the work of the run's ending. A run may have asked for more before it came to the task that lists that. */
const listOpenWork = (request: HandoverRequest): readonly FollowUp[] => {
  const { lines, finished } = request
  const ofEnding = listShownFollowUps(finished?.verdict)
  if (isRunClosed(request) || (finished !== null && hasReachedEnd(finished))) return ofEnding
  const latest = lines
    .filter(isLineType('step.settled', 'todo.foreseen'))
    .findLast(({ followUps }) => followUps?.some(({ when }) => when !== undefined))
  const urgent = listUrgentNeeds(latest?.followUps)
  return [...urgent.filter(({ kind }) => !ofEnding.some((each) => each.kind === kind)), ...ofEnding]
}

/** A repair is followed by a start and an election, and must still be named. */
const HANDOVER_CHANGES = 4

/** Describes the failure, the last changes, and why the run ended, unless the `blocker` says that. */
const describeHistory = (request: HandoverRequest, blocker: Handover['blocker']): readonly string[] => {
  const { lines, finished, unreadable } = request
  const cause = findIncidentCause(lines).text
  const done = lines.filter(isLineType('step.settled')).filter(isChangeLine)
  const failed = blocker === null ? lines.findLast(isLineType('step.failed')) : undefined
  const why = finished === null || (blocker !== null && finished.why.includes(blocker.why)) ? '' : `: ${finished.why}`
  return compact([
    unreadable !== null && `The journal is corrupted: ${unreadable}`,
    cause,
    unreadable === null && !lines.filter(isLineType('step.intent')).some(changesCluster) && 'kdr has changed nothing',
    ...done.slice(-HANDOVER_CHANGES).map((line) => `${formatTaskName(lines, line)}: ${getTaskDetail(line)}`),
    finished === null && failed !== undefined && `Failed: ${describeTaskFailure(lines, failed)}`,
    finished !== null && `The run ended${describeLastStep(lines, finished)}${why}`,
  ])
}

/** Finds the last change that was not seen to work. After an error or a timeout it may still be going on. */
const findOpenIntent = (lines: readonly JournalLine[]): JournalLineOf<'step.intent'> | undefined =>
  lines
    .filter(isLineType('step.intent'))
    .findLast(
      (line) =>
        isChangeLine(line) && findNextLine(lines, line, 'step.settled', 'step.nothing', 'step.skipped') === undefined,
    )

/** Says what is under way: an open question, a change that was not seen to work, or the current step. */
const describeCurrentWork = (request: HandoverRequest): string | null => {
  const { lines, finished, at } = request
  if (finished !== null && hasReachedEnd(finished)) return null
  const last = lines.findLast(isLineType('gate.asked', 'gate.answered', 'run.resumed', 'run.finished'))
  const ago = (since: string): string => `${formatSeconds(Math.round(secondsBetween(since, at)))} ago`
  if (last?.type === 'gate.asked')
    return `kdr asked ${ago(last.at)} and waits for an answer: ${last.gate.text[0] ?? formatTaskName(lines, last)}`

  const open = findOpenIntent(lines)
  if (open !== undefined)
    return `${capitalizeSentence(open.preview.sentence)}: begun ${ago(open.at)}, not yet seen to work`

  if (finished !== null) return null
  const step = findCurrentStep(lines)
  if (step !== undefined) return `${step.title}; the journal's last line is from ${lines.at(-1)?.at.slice(11, 16)} UTC`
  const phase = lines.findLast(isLineType('phase.started'))
  return phase === undefined ? null : `${phase.title}, since ${phase.at.slice(11, 16)} UTC`
}

const findNextAction = (request: HandoverRequest): string | null => {
  const { now, finished } = request
  if (isWorking(request)) return request.follow
  if (typeof now !== 'string' && now.comesFirst && now.next !== null) return now.next
  if (request.resumable !== null) return request.resumable
  if (typeof now !== 'string' && now.next !== null) return now.next
  return finished?.hint ?? (finished?.outcome === 'recovered' ? request.report : request.diagnose)
}

const describeOpenIntent = (lines: readonly JournalLine[], open: JournalLineOf<'step.intent'>): string =>
  isOwnStepKey(open.key)
    ? `do not repeat “${formatTaskName(lines, open)}” before you have checked what it has done: kdr cannot see that`
    : `do not ${open.preview.sentence} by hand: kdr checks first whether it has worked`

const listDoNots = (request: HandoverRequest): readonly string[] => {
  const open = request.finished === null || request.resumable !== null ? findOpenIntent(request.lines) : undefined
  return compact([
    isWorking(request) && 'do not start another recovery of this cluster',
    open !== undefined && !isWorking(request) && !isRunClosed(request) && describeOpenIntent(request.lines, open),
    ...(typeof request.now === 'string' ? request.doNot : request.now.doNot),
  ])
}

const getHandoverState = (request: HandoverRequest): Handover['state'] => {
  if (request.unreadable !== null) return 'unreadable'
  if (isWorking(request)) return 'working'
  if (isRunClosed(request)) return 'finished'
  return request.finished !== null && hasReachedEnd(request.finished) ? 'finished' : 'unfinished'
}

const describeResult = ({ lines, finished, resumable, closed }: HandoverRequest, state: Handover['state']): string => {
  if (closed !== undefined && state === 'finished') return describeClosedRun(lines, finished)
  if (finished === null || state === 'working' || state === 'unreadable') return state
  return `${describeRunResult(lines, finished)}${resumable === null ? '' : ', can be resumed'}`
}

/** Returns the time of a verified recovery, and otherwise the time until the run ended, or until now. */
const computeElapsedSeconds = ({ finished, at }: HandoverRequest, started: JournalLineOf<'run.started'>): number =>
  (hasVerifiedRecovery(finished) ? finished?.rtoSeconds : null) ?? secondsBetween(started.at, finished?.at ?? at)

/** Returns the time in the run's verdict, or else the time up to now, or to the crash of its process. */
const measureIncidentSoFar = (request: HandoverRequest, state: Handover['state']): IncidentTime | null => {
  const { lines, finished, incidentRuns = [], at } = request
  if (finished !== null) return finished.verdict.incidentTime ?? null
  const seconds = secondsBetween(lines[0]?.at ?? at, state === 'working' ? at : (lines.at(-1)?.at ?? at))
  return measureIncident(lines, incidentRuns, { seconds, running: null, isOver: false }) ?? null
}

export const buildHandover = (request: HandoverRequest): Handover => {
  const state = getHandoverState(request)
  const { run, at, lines, finished, unreadable, now, lock } = request
  const started = lines.find(isLineType('run.started'))
  const sample = lines.findLast(isLineType('cluster.sampled'))
  const blocker = findBlocker(request)
  const happened = describeHistory(request, blocker)
  const current = typeof now === 'string' ? `kdr cannot look at the cluster: ${now}` : `${now.verdict}: ${now.because}`

  // If kdr cannot look at the cluster now, show the last numbers that the run has recorded.
  const showsSample = typeof now === 'string' && sample !== undefined && sample.underReplicated !== null
  const lastSampleText =
    showsSample &&
    `At ${sample.at.slice(11, 16)} UTC, ` +
      `${sample.underReplicated} partitions lacked replicas and ${sample.leaderless ?? 0} had no leader`

  return {
    schema: 'kdr/handover/1',
    run,
    title: started?.title ?? null,
    cluster: started?.cluster ?? null,
    state,
    outcome: unreadable === null ? (finished?.outcome ?? null) : null,
    result: request.isAbandoned ? 'abandoned' : describeResult(request, state),
    at,
    startedAt: started?.at ?? null,
    elapsedSeconds: started === undefined ? null : computeElapsedSeconds(request, started),
    rtoTargetSeconds: started !== undefined && hasObjectives(getRunKind(started)) ? started.rtoTargetSeconds : null,
    incidentTime: measureIncidentSoFar(request, state),
    step: unreadable === null ? (findCurrentStep(lines) ?? null) : null,
    happened: happened.length === 0 ? ['The journal does not say what was wrong'] : happened,
    blocker,
    followUps: listOpenWork(request),
    now: compact([current, lastSampleText]),
    left: request.left ?? [],
    underWay: isRunClosed(request) ? null : describeCurrentWork(request),
    next: findNextAction(request),
    doNot: listDoNots(request),
    lock: typeof lock === 'string' ? null : lock,
    lockUnknown: typeof lock === 'string' ? lock : null,
  }
}
