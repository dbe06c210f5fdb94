// Holds what every reader of a run's journal needs: selecting lines, the names of tasks and users, times as text, and
// the result of the run.
//
// A line's `seq` is its index in the journal. A task has "settled" when the journal has its result. A task's `key` is
// its id, followed in a loop by its item in brackets. A "page" is a message that calls people.
import { compact, joinTruncated } from '../collections.ts'
import type { RunEvent } from '../engine/events.ts'
import type { JournalLine } from '../engine/journal.ts'
import { isRunFinal } from '../engine/run-state.ts'
import { formatTaskTitle } from '../engine/task-titles.ts'
import { EXIT_CODES } from '../errors.ts'
import { decideLoss, formatLostRecords, type Loss } from '../model/loss.ts'
import { ABANDON_RUNBOOK_ID, KEEP_VOLUMES_RUNBOOK_ID, PRUNE_RUNBOOK_ID } from '../model/run-id.ts'
import { hasMissedRto, type IncidentTime, isIncomplete } from '../model/verdict.ts'
import { formatDuration, parseInstant, plural } from '../units.ts'

export type JournalLineOf<T extends JournalLine['type']> = Extract<JournalLine, { readonly type: T }>

export const isLineType =
  <T extends JournalLine['type']>(...types: readonly T[]) =>
  (line: JournalLine): line is JournalLineOf<T> =>
    types.some((type) => type === line.type)

export type TaskResultLine = JournalLineOf<'step.settled' | 'step.failed'>
export const isTaskResult = isLineType('step.settled', 'step.failed')

type TaskLine = { readonly seq: number; readonly key: string }

/** Finds the next line of one of these types about the same task. */
export const findNextLine = <T extends JournalLine['type']>(
  lines: readonly JournalLine[],
  { seq, key }: TaskLine,
  ...types: readonly T[]
) => lines.slice(seq + 1).find(isAboutTask(key, types))

export const findPreviousLine = <T extends JournalLine['type']>(
  lines: readonly JournalLine[],
  { seq, key }: TaskLine,
  ...types: readonly T[]
) => lines.slice(0, seq).findLast(isAboutTask(key, types))

const isAboutTask =
  <T extends JournalLine['type']>(key: string, types: readonly T[]) =>
  (line: JournalLine): line is JournalLineOf<T> =>
    'key' in line && line.key === key && types.some((type) => type === line.type)

export const formatSeconds = (seconds: number): string => formatDuration(seconds * 1000)

export const formatIncidentTime = ({ seconds, isLowerBound }: Pick<IncidentTime, 'seconds' | 'isLowerBound'>): string =>
  `${isLowerBound ? 'at least ' : ''}${formatSeconds(seconds)}`

/** Formats the time since the start of the run in whole seconds. A time before the start gets a minus. */
export const formatElapsed = (seconds: number): string => {
  const whole = Math.abs(Math.round(seconds))
  return whole === 0 ? '0 s' : `${seconds < 0 ? '\u2212' : ''}${formatSeconds(whole)}`
}

/** Formats the result of a task with the time that it took, if that was a second or more. */
export const formatDetailWithTime = ({ detail, seconds }: JournalLineOf<'step.settled'>): string =>
  seconds < 1 || detail.includes(formatSeconds(seconds)) ? detail : `${detail} (${formatSeconds(seconds)})`

/** Capitalises the first word of a sentence, unless it is a name such as `kafka3` or `kdr`. */
export const capitalizeSentence = (text: string): string =>
  /^(?!kdr )[a-z]+[ ,:]/.test(text) ? text.charAt(0).toUpperCase() + text.slice(1) : text

export const secondsBetween = (from: string, to: string): number =>
  Math.max(0, (parseInstant(to) - parseInstant(from)) / 1000)

/** Returns the user and the host that ran kdr when it wrote this line. */
export const findActorOfJournalLine = (lines: readonly JournalLine[], line: JournalLine): string => {
  const last = lines.filter(isLineType('run.started', 'run.resumed')).findLast(({ seq }) => seq <= line.seq)
  return last === undefined ? 'unknown' : `${last.actor.user}@${last.actor.host}`
}

/** The titles in each journal, by task id and key. A timeline asks for every line, so a journal is searched once. */
const taskTitles = new WeakMap<readonly JournalLine[], { length: number; byId: Map<string, Map<string, string>> }>()

const indexTaskTitles = (lines: readonly JournalLine[]) => {
  const index = taskTitles.getOrInsertComputed(lines, () => ({ length: 0, byId: new Map() }))
  // The journal of a running process grows.
  for (const line of lines.slice(index.length))
    if ('key' in line && line.title)
      index.byId.getOrInsertComputed(line.step, () => new Map()).getOrInsert(line.key, line.title)
  index.length = lines.length
  return index.byId
}

/** Returns the title of a task, or undefined if an older kdr has not recorded it. */
export const findTaskTitle = (lines: readonly JournalLine[], task: { readonly step: string; readonly key: string }) => {
  const byKey = indexTaskTitles(lines).get(task.step)
  const title = byKey?.get(task.key) ?? byKey?.values().next().value
  return title && formatTaskTitle(title, task)
}

/** Returns a task's title for people. If the journal has only its id, the title is made from the words of that. */
export const formatTaskName = (
  lines: readonly JournalLine[],
  task: { readonly step: string; readonly key: string },
): string =>
  // The added space lets `capitalizeSentence` recognise an id of a single word as a word.
  findTaskTitle(lines, task) ?? formatTaskTitle(capitalizeSentence(`${task.step.replaceAll('-', ' ')} `).trim(), task)

/** Says what went wrong, with the name of the task, unless the reason already begins with such a name. */
export const describeTaskFailure = (lines: readonly JournalLine[], line: JournalLineOf<'step.failed'>): string =>
  /^[A-Z][^:;.]{3,100}: /.test(line.why) ? line.why : `${formatTaskName(lines, line)}: ${line.why}`

type PageRunEvent<T extends 'page.begun' | 'page.ended'> = Extract<RunEvent, { readonly type: T }>

/** Tells whether a message resolves alerts. An older kdr wrote no keys, so its cause `over` counts too. */
export const isResolvePage = ({ cause, resolves }: PageRunEvent<'page.begun' | 'page.ended'>): boolean =>
  resolves !== undefined || cause === 'over'

/** Says what became of a message: `called On call, Slack`, `resolved 2 alerts of On call, PagerDuty`. */
export const describePageDelivery = (event: PageRunEvent<'page.ended'>): string => {
  const { role, by, cause, delivered, resolves, why } = event
  const recipient = `${role}, ${by}`
  const error = why ?? 'reason unknown'
  if (!isResolvePage(event)) {
    if (!delivered) return `could not call ${recipient}: ${error}`
    return `called ${recipient}${cause === 'unresolved' ? ': the run has ended without a verified recovery' : ''}`
  }
  const alerts = `${resolves === undefined ? 'the alert' : plural(resolves.length, 'alert')} of ${recipient}`
  return delivered ? `resolved ${alerts}` : `could not resolve ${alerts}: ${error}`
}

export const describeDrillScore = ({ acknowledged, lost, problems }: JournalLineOf<'drill.scored'>): string =>
  problems.length > 0
    ? `The drill failed: ${problems.join('; ')}`
    : `The drill passed: it lost ${lost} of ${plural(acknowledged, 'acknowledged record')}`

// The following code says what a run has achieved. Not every run is a recovery, but an older kdr wrote `recovered` for
// each one that went well. So the kind of the run decides which word is shown.

export const ESCALATE_RUNBOOK_ID = 'escalate'
export const RETENTION_RUNBOOK_ID = 'restore-retention'

export type RunKind =
  'recovery' | 'restore' | 'retention' | 'keep-volumes' | 'abandon' | 'verification' | 'call' | 'prune' | 'job'

const RUN_KINDS: ReadonlyMap<string, RunKind> = new Map([
  ['restore-backup', 'restore'],
  [RETENTION_RUNBOOK_ID, 'retention'],
  [KEEP_VOLUMES_RUNBOOK_ID, 'keep-volumes'],
  [ABANDON_RUNBOOK_ID, 'abandon'],
  ['verify', 'verification'],
  [ESCALATE_RUNBOOK_ID, 'call'],
  [PRUNE_RUNBOOK_ID, 'prune'],
])

export const getRunKind = ({
  scenario,
  platform,
}: Pick<JournalLineOf<'run.started'>, 'scenario' | 'platform'>): RunKind =>
  RUN_KINDS.get(scenario) ?? (platform === 'store' ? 'job' : 'recovery')

/** Tells whether a kind of run has a time target and a loss target. */
export const hasObjectives = (kind: RunKind | null): boolean => kind === 'recovery' || kind === 'restore'

/** Tells whether the run did all that it set out to do. */
export const hasRunSucceeded = ({ outcome }: { readonly outcome: string }): boolean =>
  ['recovered', 'delivered', 'finished', 'ended', 'abandoned'].includes(outcome)

/**
 * Tells whether the cluster was seen to work at the end. A run that passed a verification and then failed has met no
 * target. One whose final watch the operator has ended keeps its result.
 */
export const hasVerifiedRecovery = (
  finished: Pick<JournalLineOf<'run.finished'>, 'outcome' | 'exitCode' | 'rtoSeconds' | 'verdict'> | null,
): boolean =>
  finished !== null &&
  finished.rtoSeconds !== null &&
  (finished.outcome === 'recovered' || isRunFinal(finished) || finished.verdict.finalWatch !== undefined)

/**
 * Returns the result of a drill that has failed, or null if it passed or the run is no drill. A drill keeps its own
 * list of acknowledged records, so it can fail although the run reported a recovery.
 */
export const findDrillFailure = (lines: readonly JournalLine[]): JournalLineOf<'drill.scored'> | null => {
  // A score from before the last resume no longer counts.
  const scored = lines.findLast(isLineType('drill.scored', 'run.resumed'))
  return scored?.type === 'drill.scored' && scored.problems.length > 0 ? scored : null
}

export type FinishedRun = Extract<RunEvent, { readonly type: 'run.finished' }>

/** Returns the loss that the end of a run states. It is unknown if the run has measured none. */
export const getRunLoss = ({ verdict }: FinishedRun): Loss =>
  verdict.loss ?? { kind: 'unknown', records: null, why: null, partitions: {} }

export const describeFoundLoss = ({ loss }: JournalLineOf<'loss.found'>): string => {
  if (loss.onlyAcksAll) return 'A broker is cut off from the quorum: writes to it with acks=1 may be lost'
  const found = decideLoss({ findings: [loss], isComplete: false })
  const records = formatLostRecords(found)
  if (records !== null) return `The disks lack ${records} of ${joinTruncated(Object.keys(found.partitions))}`
  return found.why === null ? 'The missing records are on a disk again' : capitalizeSentence(found.why)
}

/**
 * Tells whether a notice such as "50 % of the time is used" came after the target was already missed, as at a late
 * resume. Such a notice is not shown.
 */
export const isOvertakenMark = (mark: Extract<RunEvent, { readonly type: 'rto.used' }>): boolean =>
  mark.percent < 100 && mark.elapsedSeconds >= mark.rtoTargetSeconds

/** Lists the caveats to show beside the outcome of a finished run, such as lost records or a missed target. */
export const listRunCaveats = (
  lines: readonly JournalLine[],
  end: JournalLineOf<'run.finished'>,
  { withLoss = true } = {},
): readonly string[] => {
  const { rpoSeconds, verdict } = end
  const records = formatLostRecords(getRunLoss(end))
  if (!hasRunSucceeded(end) && !isIncomplete(verdict) && verdict.finalWatch === undefined)
    return compact([withLoss && records !== null && `${records} lost`])

  const period = rpoSeconds
    ? `the records of ${verdict.isLossUpperBound ? 'at most ' : ''}${formatSeconds(rpoSeconds)}`
    : null
  const lost = records ?? period
  return compact([
    findDrillFailure(lines) !== null && 'the drill failed',
    withLoss && lost !== null && `${lost} lost`,
    verdict.finalWatch === 'unfinished' && 'the watch was not finished',
    isIncomplete(verdict) && 'the restore is incomplete',
    verdict.shortfalls.some(({ accepted }) => accepted) && 'gaps were accepted',
    verdict.finalWatch === undefined && end.exitCode === EXIT_CODES.stopped.code && 'a step of your own is not done',
    hasMissedRto(verdict) && 'time target missed',
    verdict.missedTargets.includes('rpo') && lost === null && 'a target was missed',
  ])
}

const SUCCESS_LABELS: Readonly<Record<RunKind, string>> = {
  recovery: 'recovered',
  restore: 'restored',
  retention: 'restored',
  'keep-volumes': 'done',
  abandon: 'done',
  verification: 'passed',
  call: 'delivered',
  prune: 'pruned',
  // The journal does not have the result of the Kubernetes Job, which may have found a corrupt backup. So claim no
  // success.
  job: 'Job ended',
}

/** Returns the outcome in the words of the run's kind, such as `recovered`, `passed` or `test delivered`. */
export const formatRunOutcome = (lines: readonly JournalLine[], finished: JournalLineOf<'run.finished'>): string => {
  const started = lines.find(isLineType('run.started'))
  const isDone = hasRunSucceeded(finished) || finished.verdict.cause === 'prepared'
  if (started === undefined || !isDone) return finished.outcome
  const isTest = lines.find(isLineType('page.begun'))?.cause === 'test'
  return `${isTest ? 'test ' : ''}${SUCCESS_LABELS[getRunKind(started)]}`
}

/** Returns the outcome with its caveats, as in `recovered, 3 records lost`. */
export const describeRunResult = (lines: readonly JournalLine[], finished: JournalLineOf<'run.finished'>): string =>
  [formatRunOutcome(lines, finished), ...listRunCaveats(lines, finished)].join(', ')

/** Returns the result of an unfinished repair whose incident is over. */
export const describeClosedRun = (
  lines: readonly JournalLine[],
  finished: JournalLineOf<'run.finished'> | null,
): string => `${finished === null ? 'crashed' : describeRunResult(lines, finished)}, the incident is over`

/** Lists the commands that a journal has in its texts, its follow-ups and the changes that it has left. */
export const listJournalCommands = (lines: readonly JournalLine[]): readonly string[] =>
  lines.flatMap((line) => {
    const { followUps = [], left = [] } = line.type === 'run.finished' ? line.verdict : {}
    return compact([
      ...(line.lines ?? []),
      ...followUps.map(({ command }) => command),
      ...left.flatMap(({ commands }) => commands),
    ])
  })
