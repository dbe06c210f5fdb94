// Builds the sentences about a run that several outputs share: its time against the target, its progress, and its
// ending with the outcome, the loss and the next command.

import { compact } from '../../collections.ts'
import { joinGrantFlags } from '../../engine/approval.ts'
import type { Gate, JournalOutcome, RunEvent } from '../../engine/events.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { EXIT_CODES } from '../../errors.ts'
import { advise, kdr, type Message, spellCommands, toAdviceRecord, trackCommands } from '../../model/advice.ts'
import type { PlainWord } from '../../model/evidence.ts'
import { formatAcksLimit, formatLostRecords, isLossFound } from '../../model/loss.ts'
import {
  type FollowUp,
  formatFollowUp,
  hasMissedRto,
  isIncomplete,
  listOwnStepRemarks,
  listShownFollowUps,
  SIGNAL_EXITS,
} from '../../model/verdict.ts'
import { formatResumeCommand } from '../../operations/resume-command.ts'
import type { Notifier } from '../../ports/services.ts'
import {
  capitalizeSentence,
  describePageDelivery,
  type FinishedRun,
  formatIncidentTime,
  getRunKind,
  getRunLoss,
  hasObjectives,
  hasRunSucceeded,
  hasVerifiedRecovery,
  isResolvePage,
  type RunKind,
  secondsBetween,
} from '../../report/journal-summary.ts'
import { formatStepPosition } from '../../report/numbered-steps.ts'
import { formatDuration, formatUtcTime, plural } from '../../units.ts'
import { formatLeftChanges } from './left-changes.ts'
import { formatNext } from './next.ts'
import { type AdviceLayout, joinWithLimit, wrapText } from './text.ts'

export type RunEventOfType<T extends RunEvent['type']> = Extract<RunEvent, { readonly type: T }>

const OUTCOME_LABELS: Readonly<Record<PlainWord<JournalOutcome>, string>> = {
  recovered: 'RECOVERED and verified',
  delivered: 'DELIVERED',
  finished: 'DONE',
  ended: 'ENDED',
  abandoned: 'ABANDONED',
  unverified: 'NOT VERIFIED',
  declined: 'DECLINED, nothing changed',
  refused: 'REFUSED, nothing changed',
  stopped: 'STOPPED before the end',
  failed: 'FAILED',
  unknown: 'UNKNOWN: check the cluster before you do anything else',
}

/**
 * The labels for a successful run that is not a recovery. They depend on the kind of run and not on its outcome,
 * because older releases wrote the outcome `recovered` for these runs too.
 */
const SUCCESS_LABELS: Partial<Readonly<Record<RunKind, string>>> = {
  retention: 'DONE: the topics have their retention again',
  verification: 'PASSED',
  call: 'DELIVERED',
  prune: 'DONE',
  job: 'ENDED',
}

/** Returns the label of an outcome, or the outcome itself if it comes from a newer kdr and is unknown here. */
const getOutcomeLabel = (outcome: PlainWord<JournalOutcome>): string =>
  Object.hasOwn(OUTCOME_LABELS, outcome) ? OUTCOME_LABELS[outcome] : outcome

export const formatDurationSeconds = (seconds: number): string => formatDuration(seconds * 1000)

/** Formats a mark such as `RTO 4 h: 50 % used`, with the loss that is known at that time. */
export const formatRtoUsage = ({
  percent,
  rtoTargetSeconds,
  rpoSeconds,
  rpoTargetSeconds,
}: RunEventOfType<'rto.used'>): string => {
  const usage = percent < 100 ? `${percent} % used` : 'TARGET MISSED, the run continues'
  const clock = `RTO ${formatDurationSeconds(rtoTargetSeconds)}: ${usage}`
  if (rpoSeconds === null || rpoSeconds === 0) return clock
  return `${clock}; loss: ${formatLostPeriod(rpoSeconds)}${formatRpoVerdict(rpoSeconds, rpoTargetSeconds, false)}`
}

/** Says, for a dry run, whom kdr would call during the recovery. */
export const formatPlannedCalls = ({ levels }: Pick<Notifier, 'levels'>, rtoTargetSeconds: number): readonly string[] =>
  levels.flatMap(({ role, at, channels }) =>
    channels.length === 0
      ? []
      : [
          `After ${formatDurationSeconds((rtoTargetSeconds * at) / 100)}, kdr would call ${role}: ` +
            `${channels.join('; ')}.`,
        ],
  )

/** Describes a message to the on-call people, as in `called DevOps engineer, Slack`, or says why it did not arrive. */
export const formatPagingEvent = (event: RunEventOfType<'page.begun'> | RunEventOfType<'page.ended'>): string => {
  if (event.type === 'page.ended') return describePageDelivery(event)
  return `${isResolvePage(event) ? 'resolves the alerts of' : 'calls'} ${event.role}, ${event.by}: ${event.text}`
}

/** Describes a sample of the cluster, as in `9 partitions lack replicas`. Returns null if it has no figures. */
export const formatClusterSample = ({
  partitions,
  underReplicated,
  leaderless,
  consumerLag,
}: RunEventOfType<'cluster.sampled'>): string | null => {
  const total = partitions ? `, of ${partitions} seen` : ''
  const figures = compact([
    underReplicated !== null && `${plural(underReplicated, 'partition lacks', 'partitions lack')} replicas${total}`,
    leaderless !== null && leaderless !== 0 && `${leaderless} without a leader`,
    consumerLag !== null && `consumer groups are ${plural(consumerLag, 'record')} behind`,
  ])
  return figures.length === 0 ? null : figures.join(', ')
}

const formatPastRtos = (past: readonly number[]): string | null =>
  past.length === 0 ? null : `past runs took ${past.slice(0, 5).map(formatDurationSeconds).join(', ')}`

const formatRpoTarget = ({
  rpoTargetRecords,
  rpoTargetSeconds,
}: Pick<RunEventOfType<'run.started'>, 'rpoTargetRecords' | 'rpoTargetSeconds'>): string =>
  typeof rpoTargetSeconds === 'number'
    ? formatDurationSeconds(rpoTargetSeconds)
    : plural(rpoTargetRecords ?? 0, 'record')

/** Formats the targets, as in `RTO 4 h, RPO 1 h`. With `verbose`, it adds how long past runs took. */
export const formatRunObjectives = (started: RunEventOfType<'run.started'>, verbose = false): string => {
  const targets = `RTO ${formatDurationSeconds(started.rtoTargetSeconds)}, RPO ${formatRpoTarget(started)}`
  return compact([targets, verbose && formatPastRtos(started.pastRunsSeconds)]).join('; ')
}

/** Returns the first words of a run's ending, such as `RECOVERED and verified`. */
const formatOutcomeHeadline = (finished: FinishedRun, dryRun: boolean, kind: RunKind): string => {
  const { cause, missedTargets } = finished.verdict
  if (cause === 'incomplete') return 'RECOVERED, but the restore is INCOMPLETE'
  if (cause === 'slow-writes') return 'NOT RECOVERED: some writes are still slow'
  if (cause === 'prepared') return 'DONE, but NOT RECOVERED yet'
  const successLabel = hasRunSucceeded(finished) ? SUCCESS_LABELS[kind] : undefined
  if (successLabel !== undefined) return successLabel
  if (dryRun && kind === 'abandon' && finished.outcome !== 'unknown')
    return finished.exitCode === 0
      ? 'DRY RUN complete: nothing was changed'
      : 'DRY RUN: kdr would refuse to abandon the run'
  if (cause === 'other-recovery' && finished.exitCode === 0) return 'DRY RUN: this failure needs another recovery'
  if (dryRun && finished.exitCode === 0) return 'DRY RUN complete: nothing was changed, verification was not evaluated'
  if (dryRun && finished.outcome === 'unknown') return 'DRY RUN: kdr cannot see what it needs'
  if (dryRun) return 'DRY RUN: kdr would refuse this recovery'
  if (finished.verdict.finalWatch !== undefined)
    return `STOPPED after the checks had passed, by ${cause === 'SIGINT' ? 'Ctrl-C' : cause}`
  if (cause !== null && cause in SIGNAL_EXITS)
    return finished.exitCode === EXIT_CODES.stopped.code
      ? `${OUTCOME_LABELS.stopped}, by ${cause === 'SIGINT' ? 'Ctrl-C' : cause}`
      : 'INTERRUPTED before anything changed'
  if (finished.exitCode === EXIT_CODES.approvalMissing.code) return 'APPROVAL MISSING, nothing changed'
  if (cause === 'loss-unknown')
    return `RECOVERED, but ${getRunLoss(finished).records ? '' : 'kdr cannot tell whether '}records were lost`

  return finished.outcome === 'recovered' && (missedTargets.length > 0 || hasMissedRto(finished.verdict))
    ? 'RECOVERED and verified, but a target was missed'
    : getOutcomeLabel(finished.outcome)
}

/**
 * Names the step at which a run has stopped. Returns null where that says nothing: for a verification, which always
 * fails in its last step, and for a run that had nothing to recover.
 */
const formatStoppedStep = ({ stoppedAt, verdict }: FinishedRun, kind: RunKind): string | null =>
  stoppedAt && kind !== 'verification' && verdict.cause !== 'nothing-to-recover'
    ? `Stopped at step ${formatStepPosition(stoppedAt)}`
    : null

/**
 * Shortens the list in square brackets at the end of a refusal, such as the partitions that a safety check protects.
 */
export const shortenRefusal = (why: string): string =>
  why.replace(/ \[([^[\]]*)\]$/, (_, names: string) => ` [${joinWithLimit(names.split(', '))}]`)

const formatLostPeriod = (lost: number): string => `the last ${formatDurationSeconds(lost)} of records`

/** Compares a lost period with the RPO. `isMet` is true only once the run has ended within the target. */
const formatRpoVerdict = (lost: number, target: number | null, isMet: boolean): string => {
  if (target === null) return ''
  const rpo = `; RPO ${formatDurationSeconds(target)}`
  if (lost > target) return `${rpo}: TARGET MISSED`
  return isMet ? `${rpo}: target met` : rpo
}

/** The ending explains its time if the run has lasted this much longer. */
const MIN_UNCOUNTED_SECONDS = 5

/**
 * Formats the time of the incident, and then that of the run. Only a verified recovery meets or misses its target;
 * other runs show the time so far.
 */
const formatTimeResult = (finished: FinishedRun, started: RunEventOfType<'run.started'>): readonly string[] => {
  const { rtoSeconds, verdict } = finished
  const { incidentTime } = verdict
  const rto = `RTO ${formatDurationSeconds(started.rtoTargetSeconds)}`
  const elapsed = secondsBetween(started.at, finished.at)
  if (rtoSeconds === null || !hasVerifiedRecovery(finished)) {
    if (Number.isNaN(elapsed)) return []
    return incidentTime && incidentTime.seconds > elapsed
      ? [`Time: ${formatIncidentTime(incidentTime)} so far (this run: ${formatDurationSeconds(elapsed)}); ${rto}`]
      : [`Time: ${formatDurationSeconds(elapsed)} so far; ${rto}`]
  }

  const isMissed = hasMissedRto(verdict)
  const judged = `${rto}: ${isMissed ? 'TARGET MISSED' : 'target met'}`
  const own = formatDurationSeconds(rtoSeconds)
  const scope = elapsed - rtoSeconds >= MIN_UNCOUNTED_SECONDS ? ' (counted until the checks passed)' : ''
  const pastRtos = formatPastRtos(started.pastRunsSeconds)
  const past = pastRtos && capitalizeSentence(pastRtos)
  if (incidentTime === undefined) return compact([`Time: ${own}; ${judged}${scope}`, past])

  const isUndecided = incidentTime.isLowerBound && !isMissed
  return compact([
    `Time: ${formatIncidentTime(incidentTime)} since the failure; ${isUndecided ? rto : judged}`,
    `This run: ${own}${isUndecided ? ', which met the target' : ''}${scope}`,
    isMissed &&
      !verdict.missedTargets.includes('rto') &&
      'The exit code follows the time of this run, not that of the incident',
    past,
  ])
}

/** Whether the RPO is a period, although the run has only counted records. */
const countsAgainstPeriod = (
  { rpoSeconds }: FinishedRun,
  { rpoTargetSeconds }: RunEventOfType<'run.started'>,
): boolean => typeof rpoTargetSeconds === 'number' && typeof rpoSeconds !== 'number'

const explainMissedPeriod = (finished: FinishedRun, started: RunEventOfType<'run.started'>): string | null =>
  countsAgainstPeriod(finished, started) &&
  finished.verdict.missedTargets.includes('rpo') &&
  getRunLoss(finished).records
    ? 'kdr does not know when the lost records were written, so any loss misses a target that is a period'
    : null

/** Describes the lost data for the line `Loss:`, with its comparison to the RPO. */
const describeLossLine = (finished: FinishedRun, started: RunEventOfType<'run.started'>): string => {
  const { outcome, verdict: judged, rpoSeconds = null, lossAccepted = [] } = finished
  const isFinal = outcome === 'recovered' && !isIncomplete(judged)
  const loss = getRunLoss(finished)
  const records = formatLostRecords(loss)
  // `rpoSeconds` is the length of the period whose records are lost, if the run has measured one.
  if (rpoSeconds) {
    const isAccepted = lossAccepted.length > 0
    const acceptance = isAccepted ? ', as accepted' : ', which no one has accepted'
    const verdict = formatRpoVerdict(
      rpoSeconds,
      started.rpoTargetSeconds ?? null,
      isFinal && !judged.missedTargets.includes('rpo'),
    )
    if (judged.deletion !== undefined) {
      const period = `writes from ${formatUtcTime(judged.deletion.backedUpAt)} until the deletion`
      return `${period} (${compact([`at most ${formatDurationSeconds(rpoSeconds)}`, records]).join(', ')})${verdict}`
    }
    const period = `${judged.isLossUpperBound ? 'at most ' : ''}${formatLostPeriod(rpoSeconds)}`
    return `${compact([records, period]).join(', ')}${acceptance}${verdict}`
  }
  const rpo = `; RPO ${formatRpoTarget(started)}`
  if (records !== null)
    return `${records}${formatAcksLimit(loss)}${judged.missedTargets.includes('rpo') ? `${rpo}: TARGET MISSED` : ''}`
  if (loss.kind === 'none')
    return `none${formatAcksLimit(loss)}${isFinal && countsAgainstPeriod(finished, started) ? `${rpo}: target met` : ''}`
  return loss.why !== null || isIncomplete(judged) ? 'not known' : 'not measured'
}

/**
 * Names the earlier runs for the same failure, if the reported loss includes what they lost. Otherwise returns null.
 */
const formatEarlierRuns = ({ verdict: { loss, incident }, rpoSeconds }: FinishedRun): string | null =>
  incident?.earlierRuns.length && loss && isLossFound(loss) && !rpoSeconds
    ? `The loss includes the earlier runs of this incident: ${joinWithLimit(incident.earlierRuns)}`
    : null

/** Returns the next command for a run that has no advice of its own. */
const formatUsualNext = (finished: RunEventOfType<'run.finished'>, started: RunEventOfType<'run.started'>): Message => {
  if (isRunFinal(finished)) return kdr('runs', 'report', finished.run)
  return finished.outcome === 'refused' ? kdr('diagnose') : formatResumeCommand(started)
}

const wrapLines = (lines: readonly Message[], layout: AdviceLayout): readonly string[] =>
  lines.flatMap((line) => wrapText(line, layout, '', '  '))

/** The ending shows the commands that reset offsets for at most this many consumer groups. */
const MAX_GROUP_RESETS = 5

/** Formats the `To do:` lines. A command gets its own unwrapped line, to be pasted. */
export const formatFollowUps = (
  followUps: readonly FollowUp[],
  layout: AdviceLayout,
  label = 'To do: ',
): readonly string[] => {
  const wrap = (text: string) => wrapLines([`${label}${text}`], layout)
  const hidden = followUps.filter(({ kind }) => kind === 'reset-offsets').slice(MAX_GROUP_RESETS)
  const lines = followUps
    .filter((each) => !hidden.includes(each))
    .flatMap((each) =>
      each.command === null
        ? wrap(formatFollowUp(each))
        : [...wrap(`${formatFollowUp({ ...each, command: null })}:`), `  ${each.command}`],
    )
  if (hidden.length === 0) return lines

  const names = joinWithLimit(hidden.flatMap(({ groups = [] }) => groups))
  return [
    ...lines,
    ...wrap(`set back ${plural(hidden.length, 'more group')}, as the report of the run shows: ${names}`),
  ]
}

/** Formats the outcome, the time and the loss of a run. An interrupted run also lists its `madeChanges`. */
const formatRunResult = (
  finished: FinishedRun,
  started: RunEventOfType<'run.started'> | null,
  madeChanges: readonly string[],
): readonly string[] => {
  const { cause, detail, ownSteps, coverage } = finished.verdict
  const dryRun = started?.mode === 'dry-run'
  const kind = started === null ? 'recovery' : getRunKind(started)
  const isMeasured = started !== null && !dryRun && hasObjectives(kind)

  return compact([
    compact([formatOutcomeHeadline(finished, dryRun, kind), detail !== null && shortenRefusal(detail)]).join(': '),
    ...listOwnStepRemarks(ownSteps),
    ...coverage.map(
      ({ extent, what }) =>
        extent !== 'all' && `${extent === 'sample' ? 'Checked in a sample' : 'Not checked'}: ${what}`,
    ),
    formatStoppedStep(finished, kind),
    ...(cause !== null && cause in SIGNAL_EXITS ? madeChanges : []),
    ...(isMeasured ? formatTimeResult(finished, started) : []),
    (isMeasured || (kind === 'abandon' && isLossFound(getRunLoss(finished)))) &&
      started !== null &&
      `Loss: ${describeLossLine(finished, started)}`,
    isMeasured && explainMissedPeriod(finished, started),
    isMeasured && formatEarlierRuns(finished),
  ])
}

const isMeasuredRun = (started: RunEventOfType<'run.started'> | null): started is RunEventOfType<'run.started'> =>
  started !== null && started.mode !== 'dry-run' && hasObjectives(getRunKind(started))

/** Formats the last lines of a run, which say what to do next. */
export const formatRunNext = (
  finished: RunEventOfType<'run.finished'>,
  started: RunEventOfType<'run.started'> | null,
  layout: AdviceLayout,
  label?: string,
): readonly string[] => {
  const next = finished.advice ?? (isMeasuredRun(started) ? toAdviceRecord(formatUsualNext(finished, started)) : null)
  return next === null ? [] : formatNext(next, layout, label)
}

/** Formats what the run has left changed, and how to give the run up. */
const formatLeft = (
  finished: RunEventOfType<'run.finished'>,
  started: RunEventOfType<'run.started'> | null,
  layout: AdviceLayout,
): readonly string[] => {
  const left = finished.verdict.left
  if (left === undefined) return []
  const isOpen = isMeasuredRun(started) && started.mode !== 'drill' && !isRunFinal(finished)
  const abandon = kdr('runs', 'abandon', finished.run)
  const blocks = formatLeftChanges(
    left,
    layout.columns - 'Left: '.length,
    isOpen ? spellCommands(abandon, layout.selection) : null,
  )
  return [
    ...blocks.flatMap((lines) => lines.map((line, at) => `${at === 0 ? 'Left:' : ' '} ${line}`)),
    ...wrapLines(isOpen ? [advise`To give up: ${abandon}`] : [], layout),
  ]
}

/** Formats the verdict of a run for a person, and what is left to do. The lines must not be wrapped again. */
export const formatRunVerdict = (
  event: RunEventOfType<'run.finished'>,
  started: RunEventOfType<'run.started'> | null,
  layout: AdviceLayout = { columns: Number.POSITIVE_INFINITY },
  madeChanges: readonly string[] = [],
): readonly string[] => {
  const ofRun = { columns: layout.columns, selection: trackCommands(layout.selection, event.lines) }
  return [
    ...wrapLines(formatRunResult(event, started, madeChanges), ofRun),
    ...formatFollowUps(listShownFollowUps(event.verdict), ofRun),
    ...formatLeft(event, started, ofRun),
  ]
}

/** Formats the verdict and the next command, as lines that must not be wrapped again. */
export const formatRunEnding = (
  finished: RunEventOfType<'run.finished'>,
  started: RunEventOfType<'run.started'> | null,
  layout: AdviceLayout = { columns: Number.POSITIVE_INFINITY },
  { withNext = true, madeChanges }: { readonly withNext?: boolean; readonly madeChanges?: readonly string[] } = {},
): readonly string[] => {
  const dryRun = started?.mode === 'dry-run'
  // Point to the run's record, unless the next command is its report anyway.
  const isReportNext = isMeasuredRun(started) && finished.hint === null && isRunFinal(finished)
  const record = compact([
    !dryRun && !isReportNext && finished.run !== '' && advise`Record: ${kdr('runs', 'show', finished.run)}`,
  ])
  return [
    ...formatRunVerdict(finished, started, layout, madeChanges),
    ...wrapLines(record, layout),
    ...(withNext ? formatRunNext(finished, started, layout) : []),
  ]
}

/**
 * Summarises a question before a change, as `asks y/N` or `asks to type "kafka2"`, with the flags that would answer it.
 */
export const formatGateSummary = (gate: Gate): string =>
  `${gate.ask === 'yes' ? 'asks y/N' : `asks to type "${gate.challenge}"`}; ` +
  `unattended: ${joinGrantFlags(gate.flags) || 'left out'}`
