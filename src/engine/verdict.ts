// Decides how a run has ended: what it proved, its shortfalls, and what was lost compared with the objectives. This
// happens once, before the journal gets its last line.
//
// A loss is measured in records, or as the period whose records are lost.

import { compact, omitUndefined, sumBy } from '../collections.ts'
import { errorMessage, KdrError } from '../errors.ts'
import { advise, formatKdrCommand, joinAdvice, type Message, shellLine, spellCommands } from '../model/advice.ts'
import { claimGoodNews, type Evidence } from '../model/evidence.ts'
import { isKnownAs, type Known, valueForDisplay } from '../model/known.ts'
import { buildLossFinding, decideLoss, type Loss, type LossFinding } from '../model/loss.ts'
import { DIAGNOSIS_ASPECTS } from '../model/survey.ts'
import { buildVerdict, type RunVerdict, type Shortfall, SIGNAL_EXITS, UNFINISHED_WATCH } from '../model/verdict.ts'
import type { RunFolder } from '../ports/run-store.ts'
import { formatDuration, type Millis, plural } from '../units.ts'
import type { RunContext } from './context.ts'
import { type IncidentRun, involvesLostData, isIncidentOver } from './incident.ts'
import { measureIncident } from './incident-time.ts'
import type { RunResult } from './interaction.ts'
import { tryReadJournal } from './journal.ts'
import { buildInterruptHalt, RunHalt } from './outcome.ts'
import type { Runbook } from './task.ts'

export interface JudgedRun extends Omit<RunResult, 'run' | 'survey' | 'finding' | 'gates' | 'hint'> {
  readonly hint: Message | null
  /** The evidence that the verification examined, if the outcome is `recovered`. Otherwise null. */
  readonly examined: Evidence | null
}

/** Joins what the finished tasks have reported: shortfalls, how much they checked, and work left for the operator. */
const collectFindings = ({ findings, undoneWork }: RunContext) => {
  const all = [...findings.values()]
  // Follow-ups with a `kind` say what the operator must do for the clients. Several tasks report that whole list, and
  // only the latest one counts.
  const latestClientList = all.findLast((each) => each.followUps?.some(({ kind }) => kind !== undefined))
  const reported = all.flatMap((each) => each.followUps?.filter(({ kind }) => !kind || each === latestClientList) ?? [])
  const undone = new Map([...undoneWork.values()].flat().map((each) => [each.text, each]))
  const followUps = [...undone.values(), ...reported.filter(({ until }) => until === undefined || !findings.has(until))]
  // A task that repeats reports the same coverage each time.
  const coverage = new Map(
    all.flatMap((each) => each.coverage ?? []).map((each) => [`${each.extent} ${each.what}`, each]),
  )
  return {
    shortfalls: all.flatMap(({ shortfalls = [] }) => shortfalls),
    coverage: [...coverage.values()],
    ...(all.some(({ isLossUpperBound }) => isLossUpperBound) && { isLossUpperBound: true as const }),
    ...omitUndefined({ deletion: all.findLast(({ deletion }) => deletion)?.deletion }),
    ...(followUps.length > 0 && { followUps }),
  }
}

const formatLossPeriod = (context: RunContext, length: number): string =>
  `${collectFindings(context).isLossUpperBound ? 'at most ' : ''}${formatDuration(length)}`

/**
 * Lists the findings from which the loss is decided. After a restore or a failover, the data comes from a backup or a
 * standby cluster, so findings about the old disks no longer apply. The lost period replaces them.
 */
const listLossFindings = (context: RunContext): readonly LossFinding[] => {
  const { losses, unprovenReason } = context
  const unproven = unprovenReason === null ? [] : [buildLossFinding('journal', 'the run', { doubts: [unprovenReason] })]
  const period = getLossWindow(context)?.lost
  if (period === undefined) return [...unproven, ...losses.findings]
  const doubt = period.known
    ? period.value > 0 && `the records of ${formatLossPeriod(context, period.value)} are lost`
    : period.why
  return [...unproven, buildLossFinding('journal', period.by, { doubts: compact([doubt]) })]
}

/** Measures the recovery time and the loss of a run. A value is null if it is not known. */
const measureRun = (context: RunContext, shortfalls: readonly Shortfall[], isTimed: boolean) => {
  const { recoveredAt, past, unprovenReason, lostWindow, losses } = context
  // A run with a shortfall never reports a loss of zero.
  const provenValue = (loss: number | null): number | null =>
    loss !== null && unprovenReason === null && (loss > 0 || shortfalls.length === 0) ? loss : null
  // `rpoRecords` has only what a verification has counted without a doubt.
  const counted = decideLoss({ findings: losses.findings, isComplete: true })
  const provenRecords = provenValue(recoveredAt !== null && counted.why === null ? counted.records : null)
  const provenPeriod = provenValue(lostWindow?.known === true ? lostWindow.value : null)
  const shortfallRecords = sumBy(shortfalls, ({ records }) => records ?? 0)
  return {
    rtoSeconds: recoveredAt === null || !isTimed ? null : (recoveredAt - past.startedAt) / 1000,
    rpoRecords: shortfallRecords > (provenRecords ?? 0) ? shortfallRecords : provenRecords,
    rpoSeconds: provenPeriod === null ? null : provenPeriod / 1000,
    lossAccepted: [...context.acceptedLosses.partitions],
  }
}

/**
 * Returns the lost period with its objective, or null if the objective is not a period or no task reported one. A
 * restore needs a period, because records that were written after the backup cannot be counted.
 */
const getLossWindow = ({
  deps: { scenario },
  lostWindow,
}: RunContext): { readonly lost: Known<Millis>; readonly target: Millis } | null => {
  const { rpoWindow } = scenario.objectives
  return rpoWindow === undefined || lostWindow === null ? null : { lost: lostWindow, target: rpoWindow }
}

/** Whether the run has caused its loss without an acceptance. The records of deleted topics were gone before it. */
const isLossUnaccepted = (context: RunContext): boolean =>
  context.acceptedLosses.partitions.size === 0 && collectFindings(context).deletion === undefined

/** Tells whether the RPO is missed. A lost period within the objective also misses it, unless it was accepted. */
const missesRpo = (context: RunContext, records: number | null): boolean => {
  const window = getLossWindow(context)
  if (window?.lost.known === true && window.lost.value > 0)
    return window.lost.value > window.target || isLossUnaccepted(context)
  return (records ?? 0) > context.deps.scenario.objectives.rpoRecords
}

/** Returns why kdr cannot tell how much was lost, or null if it can, in records or as a period. */
const explainUnknownLoss = (context: RunContext, { why }: Loss): string | null => {
  if (getLossWindow(context)?.lost.known === true) return context.unprovenReason
  return listLossFindings(context).some(({ doubts }) => doubts.length > 0) ? why : null
}

const describeUnknownLoss = ({ records }: Loss, why: string): string =>
  records === null
    ? `kdr cannot tell whether records were lost: ${why}`
    : `at least ${plural(records, 'acknowledged record is', 'acknowledged records are')} lost; ${why}`

/** The lost period, for the final sentence of the run. */
const describeLossWindow = (context: RunContext): string => {
  const window = getLossWindow(context)
  if (window?.lost.known !== true || window.lost.value === 0) return ''
  const lost = `; the records of ${formatLossPeriod(context, window.lost.value)} are lost`
  if (isLossUnaccepted(context)) return `${lost}; no one accepted this loss`
  return context.acceptedLosses.partitions.size === 0 ? lost : `${lost}, as accepted`
}

const MAX_NAMED_SHORTFALLS = 3

const describeShortfalls = (all: readonly Shortfall[]): string => {
  const more = all.length - MAX_NAMED_SHORTFALLS
  return compact([...all.slice(0, MAX_NAMED_SHORTFALLS).map(({ what }) => what), more > 0 && `and ${more} more`]).join(
    '; ',
  )
}

/** Measures the time and the loss of a run whose verification has passed, and compares them with the objectives. */
const measureVerifiedRun = (context: RunContext, shortfalls: readonly Shortfall[]) => {
  const measured = measureRun(context, shortfalls, true)
  const loss = decideLoss({ findings: listLossFindings(context), shortfalls, isComplete: true })

  // A resume could not find out more about the loss. An objective that is not shown to be met counts as missed.
  const unknownLoss = explainUnknownLoss(context, loss)
  const missedTargets = compact<'rto' | 'rpo'>([
    (measured.rtoSeconds ?? 0) * 1000 > context.deps.scenario.objectives.rto && 'rto',
    (unknownLoss !== null || missesRpo(context, measured.rpoRecords)) && 'rpo',
  ])
  return { measured, loss, unknownLoss, missedTargets }
}

/** Judges a run whose verification has passed. It may still have missed an objective, or be incomplete. */
const judgeVerifiedRun = (context: RunContext, examined: Evidence): JudgedRun => {
  const { declinedSteps, deps, surveyMemory } = context
  const collected = collectFindings(context)
  const onPlatform = (surveyMemory.last && deps.scenario.listFollowUps?.(surveyMemory.last)) ?? []
  const followUps = [...(collected.followUps ?? []), ...onPlatform]
  const findings = { ...collected, ...(followUps.length > 0 && { followUps }) }
  const { measured, loss, unknownLoss, missedTargets } = measureVerifiedRun(context, findings.shortfalls)

  const unacceptedShortfalls = findings.shortfalls.filter(({ accepted }) => !accepted)
  const isRestoreComplete = unacceptedShortfalls.length === 0
  const leftOut = declinedSteps.length > 0 && `left out: ${declinedSteps.map(({ sentence }) => sentence).join('; ')}`
  const laterCommands = declinedSteps.flatMap(({ commands }) => commands.slice(0, 1))
  const laterHint =
    laterCommands.length === 0
      ? null
      : advise`to do what the run has left out: ${joinAdvice(laterCommands.map(shellLine), '; ')}`
  const [repair] = compact(unacceptedShortfalls.map((each) => each.repair))
  const [exit, cause] = [
    missedTargets.length > 0 ? 'breached' : 'ok',
    unknownLoss === null ? null : 'loss-unknown',
  ] as const

  return {
    ...(unknownLoss === null
      ? { outcome: claimGoodNews('recovered', examined), examined }
      : { outcome: 'unverified', examined: null }),
    exit: isRestoreComplete ? exit : 'backupIncomplete',
    ...measured,
    why: compact([
      !isRestoreComplete && `the restore is incomplete: ${describeShortfalls(unacceptedShortfalls)}`,
      unknownLoss !== null && describeUnknownLoss(loss, unknownLoss),
      isRestoreComplete && unknownLoss === null && `recovered and verified${describeLossWindow(context)}`,
      leftOut,
    ]).join('; '),
    hint: repair === undefined ? laterHint : formatKdrCommand(repair),
    verdict: buildVerdict({
      cause: isRestoreComplete ? cause : 'incomplete',
      detail:
        compact([!isRestoreComplete && describeShortfalls(unacceptedShortfalls), unknownLoss, leftOut]).join('; ') ||
        null,
      ...findings,
      loss,
      missedTargets,
    }),
  }
}

const listSkippedTasks = ({ skipped, journal }: RunContext): readonly string[] =>
  Array.from(skipped, ([key, reason]) => `"${journal.nameTask(key)}" (${reason})`)

/** Judges a run that has closed another one. Its loss is what the incident has found so far. */
const judgeAbandoningRun = (
  context: RunContext,
  { run, adviseNext }: NonNullable<Runbook<never>['abandons']>,
): JudgedRun => {
  const skipped = listSkippedTasks(context).map((task) => `skipped ${task}`)
  const why = [`run ${run} is closed`, ...skipped].join('; ')
  return {
    ...judgeHaltedRun(context, new RunHalt(why, 'unverified', 'ok', adviseNext(context.deps.options))),
    outcome: 'abandoned',
  }
}

/** Judges a run that has reached its end. It is verified only if no task was skipped and one proved the recovery. */
export const judgeCompletedRun = (context: RunContext): JudgedRun => {
  const { skipped, recoveredAt, examined, deps } = context
  if (deps.scenario.abandons !== undefined) return judgeAbandoningRun(context, deps.scenario.abandons)
  const unverified = (detail: string, why = detail) =>
    judgeHaltedRun(context, new RunHalt(why, 'unverified', 'failed', null, { detail }))
  if (skipped.size > 0) {
    const detail = `skipped ${listSkippedTasks(context).join('; ')}`
    return unverified(detail, `the recovery is not verified: ${detail}`)
  }
  const prepared = deps.scenario.preparesRecovery?.(deps.options)
  if (prepared !== undefined) {
    const verdict = { cause: 'prepared', detail: prepared.result } as const
    return judgeHaltedRun(
      context,
      new RunHalt(prepared.result, 'unverified', 'backupIncomplete', prepared.next, verdict),
    )
  }
  // A resume could move nothing more, so this run is final.
  if (collectFindings(context).followUps?.some(({ kind }) => kind === 'repair-slow-broker')) {
    const verdict = { cause: 'slow-writes', detail: null } as const
    const halt = new RunHalt('some writes are still slow', 'unverified', 'backupIncomplete', null, verdict)
    return { ...judgeHaltedRun(context, halt), rtoSeconds: null }
  }
  if (recoveredAt === null) return unverified('no step proved the recovery')
  return examined === null
    ? unverified('the verification found nothing to examine')
    : judgeVerifiedRun(context, examined)
}

/** Converts any error into the ending of the run. */
const toHalt = (context: RunContext, error: unknown): RunHalt => {
  if (error instanceof RunHalt) return error
  if (context.deps.interrupt.signal.aborted) return buildInterruptHalt(context)
  if (!(error instanceof KdrError)) return new RunHalt(errorMessage(error), 'failed', 'failed')
  const halt = (outcome: RunHalt['outcome'], exit: RunHalt['exit']) =>
    new RunHalt(spellCommands(error.text, context.deps.selection), outcome, exit, error.hint)
  if (error.code === 'approval-missing' && !context.changed) return halt('refused', 'approvalMissing')
  if (error.code === 'approval-missing') {
    // The task that would report a failed start comes after the question.
    const failedStarts = [...context.failedStarts.values()].map((detail) => `A start has failed: ${detail}`)
    const why = [spellCommands(error.text, context.deps.selection), ...failedStarts].join('. ')
    return new RunHalt(why, 'stopped', 'stopped', error.hint)
  }
  if (error.code !== 'journal-failed' && error.code !== 'lock-lost') return halt('failed', error.exit)
  // kdr can journal nothing more. If a change has begun and has no result, the outcome is therefore unknown.
  if (context.open.size > 0) return halt('unknown', 'unknown')
  return context.changed ? halt('stopped', 'stopped') : halt('failed', 'failed')
}

/**
 * Says how far the final watch had come, if a signal has ended a run that was verified and had met no failure since.
 * Returns null for any other early end.
 */
const findFinalWatch = (context: RunContext, { cause }: RunVerdict): RunVerdict['finalWatch'] | null => {
  const { finalWatch, examined, skipped, failure } = context
  const isSignal = cause !== null && cause in SIGNAL_EXITS
  return isSignal && examined !== null && skipped.size === 0 && failure === null ? finalWatch : null
}

/** Judges a run that `error` has ended early. */
export const judgeHaltedRun = (context: RunContext, error: unknown): JudgedRun => {
  const { outcome, exit, message: why, hint, verdict } = toHalt(context, error)
  const collected = collectFindings(context)
  // The follow-ups of an accepted loss are needed only if no later task has checked the consumer groups again.
  const hasCheckedGroups = collected.followUps?.some(({ kind }) => kind !== undefined) === true
  const followUps = [...(collected.followUps ?? []), ...(hasCheckedGroups ? [] : context.lossFollowUps)]
  const findings = { ...collected, ...(followUps.length > 0 && { followUps }) }

  // The verification has measured the time and the loss, and the watch cannot change them.
  const finalWatch = findFinalWatch(context, verdict)
  if (finalWatch) {
    const { measured, loss, unknownLoss, missedTargets } = measureVerifiedRun(context, findings.shortfalls)
    const coverage = compact([...findings.coverage, finalWatch === 'unfinished' && UNFINISHED_WATCH])
    const detail = unknownLoss && describeUnknownLoss(loss, unknownLoss)
    const verified = { ...verdict, ...findings, detail, coverage, loss, missedTargets, finalWatch }
    return { outcome, examined: null, exit, ...measured, why, hint, verdict: verified }
  }

  // A run that ends before its last verification has no recovery time, because earlier ones cover only a part.
  const measured = measureRun(context, findings.shortfalls, context.clockStopped)
  const loss = decideLoss({ findings: listLossFindings(context), shortfalls: findings.shortfalls, isComplete: false })
  return { outcome, examined: null, exit, ...measured, why, hint, verdict: { ...verdict, ...findings, loss } }
}

const hasPassedChecks = ({ examined, verdict: { cause } }: JudgedRun): boolean =>
  examined !== null || cause === 'loss-unknown' || cause === 'incomplete'

/**
 * Tells whether the cluster needs no further run. If this run found nothing to recover after earlier runs, someone may
 * have repaired the cluster by hand, so kdr diagnoses it again. It also does that if earlier runs have lost data,
 * because a repair of servers does not show whether that data is back.
 */
const judgeIncidentEnded = async (
  { deps, surveyMemory }: RunContext,
  end: JudgedRun,
  earlier: readonly IncidentRun[],
): Promise<boolean> => {
  const { cause, shortfalls } = end.verdict
  const isVerified = hasPassedChecks(end)
  // An abandoning run leaves an open incident open, and begins none.
  if (deps.scenario.abandons !== undefined) return earlier.length === 0
  if ((!isVerified && cause !== 'nothing-to-recover') || shortfalls.some(({ repair }) => repair !== undefined))
    return false
  if (!isVerified && earlier.length === 0) return true

  const criteria = { isVerified, hasLostData: involvesLostData(earlier) }
  if (isVerified && (!criteria.hasLostData || deps.scenario.restoresData === true))
    return surveyMemory.last !== null && isIncidentOver(deps.diagnose(surveyMemory.last), criteria)
  const diagnosis = await deps
    .observe(DIAGNOSIS_ASPECTS, null, deps.interrupt.signal)
    .then((now) => (deps.diagnoseWithStore ?? deps.diagnose)(now))
    .catch(() => null)
  return diagnosis !== null && isIncidentOver(diagnosis, criteria)
}

/** Adds to the result whether the incident is over. */
export const judgeIncident = async (
  context: RunContext,
  end: JudgedRun,
  earlier: readonly IncidentRun[],
): Promise<JudgedRun> => {
  const over = await judgeIncidentEnded(context, end, earlier)
  const [startedAt] = earlier.flatMap(({ lines }) => lines[0]?.at ?? []).sort()
  const incident = { earlierRuns: earlier.map(({ run }) => run), over, ...omitUndefined({ startedAt }) }
  return { ...end, verdict: { ...end.verdict, incident } }
}

/** Adds to the result the time since the failure. */
export const addIncidentTime = (
  { deps, past, surveyMemory: { last } }: RunContext,
  folder: RunFolder,
  end: JudgedRun,
  earlier: readonly IncidentRun[] = [],
): JudgedRun => {
  if (end.verdict.cause === 'nothing-to-recover') return end
  const isStoppedLate = end.verdict.finalWatch !== undefined
  const verifiedAfter = hasPassedChecks(end) || isStoppedLate ? end.rtoSeconds : null
  const running = (last ? valueForDisplay(last.members, []) : []).filter(({ state }) => isKnownAs(state, 'running'))
  const otherRuns = earlier.map(({ lines }) => lines)
  const incidentTime = measureIncident(tryReadJournal(folder).lines, otherRuns, {
    seconds: verifiedAfter ?? (deps.ports.clock.now() - past.startedAt) / 1000,
    running: verifiedAfter === null ? null : running.map(({ name }) => name),
    isOver: isStoppedLate || end.verdict.incident?.over !== false,
  })
  return { ...end, verdict: { ...end.verdict, ...omitUndefined({ incidentTime }) } }
}
