// Reads the course of a run from its journal: the cause of the failure, the timeline, the decisions, and where the time
// went. A step has settled when the journal has its result.

import { omitUndefined, sumBy } from '../collections.ts'
import type { JournalLine } from '../engine/journal.ts'
import { isHarmlessEffect } from '../engine/task.ts'
import { getGuardName } from '../model/guards.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import { describeOpenedNames } from '../model/verdict.ts'
import { nameDeletion } from '../model/volume-deletion.ts'
import {
  capitalizeSentence,
  describeDrillScore,
  describeFoundLoss,
  describePageDelivery,
  describeTaskFailure,
  findActorOfJournalLine,
  findNextLine,
  findPreviousLine,
  formatDetailWithTime,
  formatSeconds,
  formatTaskName,
  hasVerifiedRecovery,
  isOvertakenMark,
  isTaskResult,
  type JournalLineOf,
  secondsBetween,
  type TaskResultLine,
} from './journal-summary.ts'
import { getRunDeletion } from './kept-volumes.ts'
import { getStepNumber } from './numbered-steps.ts'
import type { IncidentReport, PhaseTime, ReportDecision, RtoUsage, TimelineEntry } from './report-data.ts'

/**
 * The steps that say what was wrong. Of those that a run has, the first in this list gives the cause, and the others
 * give evidence.
 */
const DIAGNOSTIC_TASK_IDS = [
  'classify-failure',
  'measure-disk',
  'check-loss',
  'check-quorum',
  'check-outage',
  'prove-loss',
  'check-registry',
  'check-status',
  'find-topic',
]

/** Finds the first result of a step. A later one would show a cluster that a resumed run found half repaired. */
const findFirstResult = (lines: readonly JournalLine[], step: string): TaskResultLine | undefined =>
  lines.filter(isTaskResult).find((line) => line.step === step)

/** Returns the result of a step as text, without the classification's own prefix, as in `killed: kafka3 …`. */
export const getTaskDetail = (line: TaskResultLine): string => {
  const text = line.type === 'step.settled' ? line.detail : line.why
  return line.step === 'classify-failure' ? text.replace(/^[a-z -]{1,24}: /, '') : text
}

/**
 * Finds the cause of the failure in the results of the steps that read the cluster before any change. kdr sees how
 * something failed but seldom why, so people add that to the report.
 */
export const findIncidentCause = (lines: readonly JournalLine[]): IncidentReport['cause'] => {
  const [cause, ...others] = DIAGNOSTIC_TASK_IDS.flatMap((step) => findFirstResult(lines, step) ?? [])
  const firstChangeSeq =
    lines.find((line) => line.type === 'step.intent' && !isHarmlessEffect(line.effect))?.seq ?? Number.POSITIVE_INFINITY
  const deletion = getRunDeletion(lines)
  const text = deletion === null ? cause && getTaskDetail(cause) : nameDeletion(deletion, 'past')
  return {
    text: text === undefined ? null : capitalizeSentence(text),
    evidence: others.map((line) => `${formatTaskName(lines, line)}: ${getTaskDetail(line)}`),
    files: lines.flatMap((line) => (line.type === 'evidence.kept' && line.seq < firstChangeSeq ? [line.file] : [])),
  }
}

// The timeline: what was found, what was changed, what took long, who was called. `kdr runs show` has every line.

/**
 * A step that only reads gets a line in the timeline if it took at least this share of the run and this many seconds.
 */
const LONG_TASK = { share: 0.05, seconds: 5 }

const MODE_SUFFIXES: Readonly<Record<string, string>> = {
  interactive: '',
  scripted: ' unattended',
  drill: ' as a drill',
}

/** Says who did what, as in `ada@laptop resumed the run unattended`. */
const describeActorAction = ({ actor, mode }: JournalLineOf<'run.started' | 'run.resumed'>, action: string): string =>
  `${actor.user}@${actor.host} ${action}${MODE_SUFFIXES[mode] ?? `, ${mode}`}`

const isLongTask = (lines: readonly JournalLine[], seconds: number): boolean =>
  seconds >= Math.max(LONG_TASK.seconds, LONG_TASK.share * secondsBetween(lines[0]?.at ?? '', lines.at(-1)?.at ?? ''))

/** Says what became of a change, from the next result of the same step. */
const describeIntentResult = (lines: readonly JournalLine[], intent: JournalLineOf<'step.intent'>): string => {
  const next = findNextLine(lines, intent, 'step.settled', 'step.failed')
  if (next === undefined) return 'the journal does not say whether it worked'
  return next.type === 'step.settled' ? formatDetailWithTime(next) : `failed: ${next.why}`
}

/**
 * Tells whether a line is about one of kdr's own tests or notifications. The timeline omits these, but shows the steps
 * that a team has added.
 */
const isProbeOrNotify = ({ effect, key }: JournalLineOf<'step.settled' | 'step.intent'>): boolean =>
  effect !== 'read' && isHarmlessEffect(effect) && !isOwnStepKey(key)

/** Tells whether the timeline already shows this result in the entry of the step's intent. */
const isReportedByIntent = (lines: readonly JournalLine[], line: TaskResultLine): boolean => {
  const before = findPreviousLine(lines, line, 'step.intent', 'step.failed')
  return before?.type === 'step.intent' && !isProbeOrNotify(before)
}

/** Words a finding for the timeline. Some already begin with a word of their own, as in `down: broker 2`. */
const describeFinding = (detail: string): string =>
  /^[a-z ]+: /.test(detail) ? capitalizeSentence(detail) : `Found: ${detail}`

/**
 * Returns the timeline's text for the result of a step, or null. A step that only reads is shown if it has found the
 * failure, has verified the recovery, or took long.
 */
const describeSettled = (lines: readonly JournalLine[], line: JournalLineOf<'step.settled'>): string | null => {
  if (isProbeOrNotify(line)) return null
  if (line.opened !== undefined) return `Opened to clients: ${describeOpenedNames(line.opened, Infinity)}`
  if (line.effect !== 'read' || isOwnStepKey(line.key))
    return isReportedByIntent(lines, line) ? null : `${formatTaskName(lines, line)}: ${formatDetailWithTime(line)}`
  if (DIAGNOSTIC_TASK_IDS.includes(line.step) && findFirstResult(lines, line.step) === line)
    return describeFinding(getTaskDetail(line))
  const name = formatTaskName(lines, line)
  return line.proves !== null || isLongTask(lines, line.seconds) ? `${name}: ${formatDetailWithTime(line)}` : null
}

/** Returns why the run ended, or only its outcome if a failed step has already given that reason. */
const describeTimelineEnd = (
  lines: readonly JournalLine[],
  { seq, why, outcome }: JournalLineOf<'run.finished'>,
): string => (lines.slice(0, seq).some((line) => line.type === 'step.failed' && line.why === why) ? outcome : why)

/** Returns the timeline's text for a line of the journal, or null if it needs none. */
const describeLine = (lines: readonly JournalLine[], line: JournalLine): string | null => {
  switch (line.type) {
    case 'run.started':
      return `${describeActorAction(line, 'started kdr')}: ${line.title}`
    case 'run.resumed':
      return `${describeActorAction(line, 'resumed the run')}${line.reason === null ? '' : `: ${line.reason}`}`
    case 'step.intent':
      return isProbeOrNotify(line)
        ? null
        : `${capitalizeSentence(line.preview.sentence)}: ${describeIntentResult(lines, line)}`
    case 'step.settled':
      return describeSettled(lines, line)
    case 'step.failed':
      return isReportedByIntent(lines, line) ? null : `Failed: ${describeTaskFailure(lines, line)}`
    case 'step.skipped':
      return `${formatTaskName(lines, line)} was skipped: ${line.reason}`
    case 'gate.answered':
      return line.approved ? null : `${formatTaskName(lines, line)} was declined`
    case 'guard.refused':
      return line.forced ? `The guard ${getGuardName(line.guard)} was overridden: ${line.because}` : null
    case 'page.ended':
      return `kdr ${describePageDelivery(line)}`
    case 'loss.found':
      return describeFoundLoss(line)
    case 'drill.scored':
      return describeDrillScore(line)
    case 'rto.used':
      if (isOvertakenMark(line)) return null
      return line.percent < 100
        ? `${line.percent} % of the time target was used`
        : `The time target of ${formatSeconds(line.rtoTargetSeconds)} was missed`
    case 'note':
      // Skip the two special kinds of notes: the warning that saving the cluster's state may take long, and the note
      // that it could not be saved, which the report lists among the detection gaps.
      return line.kind === undefined ? capitalizeSentence(line.text) : null
    case 'run.finished':
      return `The run ended: ${describeTimelineEnd(lines, line)}`
    default:
      return null
  }
}

export const buildTimeline = (lines: readonly JournalLine[]): readonly TimelineEntry[] =>
  lines.flatMap((line) => {
    const text = describeLine(lines, line)
    const seconds = secondsBetween(lines[0]?.at ?? line.at, line.at)
    const by = line.type === 'page.ended' ? line.by : undefined
    return text === null ? [] : [{ at: line.at, seconds, text, ...omitUndefined({ by, number: getStepNumber(line) }) }]
  })

// Who decided what, and why: answers at questions, flags that stood for an answer, overridden guards, and choices that
// kdr made itself.

/** Removes the effect and the cluster from the end of a question's first line. */
const stripGateSuffix = (text: string): string => capitalizeSentence(text.replace(/ \([a-z-]+, on [^()]*\)$/, ''))

const describeApprover = (lines: readonly JournalLine[], line: JournalLineOf<'gate.answered'>): string => {
  const actor = findActorOfJournalLine(lines, line)
  if (line.by === 'operator') return actor
  return line.by === 'drill' ? 'the drill' : `${actor}, beforehand by ${line.answer}`
}

const toGateDecision = (
  lines: readonly JournalLine[],
  line: JournalLineOf<'gate.answered'>,
): Omit<ReportDecision, 'at'> => {
  const gate = findPreviousLine(lines, line, 'gate.asked')?.gate
  const [sentence = formatTaskName(lines, line), ...changes] = gate?.text ?? []
  return {
    who: describeApprover(lines, line),
    what: `${line.approved ? '' : 'Declined: '}${stripGateSuffix(sentence)}`,
    why: changes.length === 0 ? null : capitalizeSentence(changes.join('; ')),
    ...(line.approved && gate !== undefined && { effect: gate.effect }),
    ...(!line.approved && { declined: true }),
  }
}

const FAILURE_CHOICE_LABELS: Readonly<Record<string, string>> = {
  retry: 'Try again',
  look: 'Look at the cluster again',
  done: 'Count as done',
  skip: 'Skip',
  stop: 'Stop',
}

const toFailureDecision = (
  lines: readonly JournalLine[],
  line: JournalLineOf<'failure.answered'>,
): Omit<ReportDecision, 'at'> => {
  const next = lines[line.seq + 1]
  return {
    who: line.by === 'operator' ? findActorOfJournalLine(lines, line) : 'kdr, unattended',
    what: `${FAILURE_CHOICE_LABELS[line.choice] ?? line.choice}: ${formatTaskName(lines, line)}`,
    why: next?.type === 'step.skipped' ? next.reason : (findPreviousLine(lines, line, 'step.failed')?.why ?? null),
  }
}

const toDecision = (lines: readonly JournalLine[], line: JournalLine): Omit<ReportDecision, 'at'> | null => {
  if (line.type === 'gate.answered') return toGateDecision(lines, line)
  if (line.type === 'failure.answered') return toFailureDecision(lines, line)
  if (line.type === 'choice.made')
    return {
      who: 'kdr',
      what: line.title ?? capitalizeSentence(`${line.choose} `).trim(),
      why: capitalizeSentence(line.because),
    }
  if (line.type !== 'guard.refused' || !line.forced) return null
  return {
    who: findActorOfJournalLine(lines, line),
    what: `Override the guard ${getGuardName(line.guard)}`,
    why: capitalizeSentence(line.because),
  }
}

export const listDecisions = (lines: readonly JournalLine[]): readonly ReportDecision[] =>
  lines.flatMap((line) => {
    const decision = toDecision(lines, line)
    return decision === null ? [] : [{ at: line.at, ...decision, ...omitUndefined({ number: getStepNumber(line) }) }]
  })

// Where the time of a run went: its phases, the target, the questions to the operator, and the time in which kdr did
// not run.

/** Computes when each phase ran. After a crash, a phase ends with the last line before the resume. */
export const computePhaseTimes = (lines: readonly JournalLine[]): readonly PhaseTime[] => {
  const start = lines[0]?.at ?? ''
  const phases = new Map<string, { title: string; spans: { from: number; to: number }[] }>()
  const open = new Map<string, number>()
  const close = (phase: string, to: number): void => {
    const from = open.get(phase)
    if (from !== undefined) phases.get(phase)?.spans.push({ from, to: Math.max(from, to) })
    open.delete(phase)
  }
  let lastLineAt = 0
  for (const line of lines) {
    const elapsed = secondsBetween(start, line.at)
    if (line.type === 'run.resumed' || line.type === 'run.finished')
      for (const phase of [...open.keys()]) close(phase, line.type === 'run.finished' ? elapsed : lastLineAt)
    if (line.type === 'phase.started') {
      if (!phases.has(line.phase)) phases.set(line.phase, { title: line.title, spans: [] })
      open.set(line.phase, elapsed)
    }
    if (line.type === 'phase.finished') close(line.phase, elapsed)
    lastLineAt = elapsed
  }
  for (const phase of [...open.keys()]) close(phase, lastLineAt)
  return [...phases].map(([phase, { title, spans }]) => ({ phase, title, spans }))
}

/** Lists the time from each question to its answer, where a person gave that answer. */
export const listAnswerSeconds = (lines: readonly JournalLine[]): readonly number[] => {
  let asked: string | null = null
  return lines.flatMap((line) => {
    if (line.type === 'gate.asked' || line.type === 'step.failed') asked = line.at
    const isAnswer = (line.type === 'gate.answered' || line.type === 'failure.answered') && line.by === 'operator'
    return isAnswer && asked !== null ? [secondsBetween(asked, line.at)] : []
  })
}

/** Sums up the time in which kdr did not run: from the last line before each resume until that resume. */
const sumInterruptedSeconds = (lines: readonly JournalLine[]): number =>
  lines.reduce(
    (sum, line, at) =>
      line.type === 'run.resumed' ? sum + secondsBetween(lines[at - 1]?.at ?? line.at, line.at) : sum,
    0,
  )

/**
 * Computes how much of the time target the run has used: the time until the recovery was verified, or else the time so
 * far.
 */
export const computeRtoUsage = (
  lines: readonly JournalLine[],
  started: JournalLineOf<'run.started'>,
  finished: JournalLineOf<'run.finished'> | null,
): RtoUsage => {
  const rto = hasVerifiedRecovery(finished) ? (finished?.rtoSeconds ?? null) : null
  return {
    targetSeconds: started.rtoTargetSeconds,
    usedSeconds: rto ?? secondsBetween(started.at, (finished ?? lines.at(-1) ?? started).at),
    verified: rto !== null,
    answersSeconds: sumBy(listAnswerSeconds(lines), (wait) => wait),
    interruptedSeconds: sumInterruptedSeconds(lines),
  }
}
