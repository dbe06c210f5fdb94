// Reads the journals of older releases. Those lack three things as data: the run's verdict, its shortfalls, and its
// advice. This file derives them from the journalled sentences, and is the only one that may decide by the text of a
// sentence. Its patterns describe stored files, so they must not follow changes of today's wording.

import { compact, isPlainObject } from '../collections.ts'
import { EXIT_CODES } from '../errors.ts'
import type { TextPart } from '../message.ts'
import { type AdviceRecord, buildMessage, isCommandPart, type Message, toAdviceRecord } from '../model/advice.ts'
import { MACHINE_FLAGS, omitFlags, splitShellWords } from '../model/kdr-command.ts'
import type { Loss } from '../model/loss.ts'
import { buildVerdict, type RunVerdict, type Shortfall, type SignalName, shortfall } from '../model/verdict.ts'
import type { RunEvent } from './events.ts'

type EventOf<T extends RunEvent['type']> = Extract<RunEvent, { readonly type: T }>

/** Returns the target that a step journalled, or an empty object if there is none. */
const findTarget = (lines: readonly RunEvent[], step: string): Readonly<Record<string, unknown>> => {
  const line = lines.findLast((each) => each.type === 'step.settled' && each.step === step)
  return line?.type === 'step.settled' && isPlainObject(line.target) ? line.target : {}
}

/** Returns what a finished step did not bring back. For an old journal, this is derived from the restore's report. */
export const readShortfalls = (line: EventOf<'step.settled'>, lines: readonly RunEvent[]): readonly Shortfall[] => {
  const { shortfalls, step, target } = line
  if (shortfalls) return shortfalls
  const isReport = step === 'report-restore' || step === 'report-recovery'
  if (!isReport || !isPlainObject(target) || target['status'] !== 'incomplete') return []

  // `behind` lists the groups that did not get their offsets back, and `undone` counts what a Kubernetes operator may
  // undo. No question covered either of them.
  const { behind } = findTarget(lines, 'map-groups')
  // In a complete loss, the operator was asked about the loss, and that question included the gaps in the backup.
  const accepted =
    'from' in findTarget(lines, 'accept-loss') &&
    findTarget(lines, 'choose-backup')['status'] === 'incomplete' &&
    !target['undone'] &&
    !(Array.isArray(behind) && behind.length > 0)
  const { warnings } = target
  return [shortfall('not-restored', Array.isArray(warnings) ? warnings.join('; ') : line.detail, { accepted })]
}

/** The beginnings of an old run's final sentence. The text that remains without them is the verdict's detail. */
const HEADLINE_PATTERNS = [
  /^(stopped by the operator|the recovery is not verified|kdr cannot tell whether records were lost): /,
  /^recovered and verified(; the records of [^;,]+ are lost(, as accepted|; no one accepted this loss)?)?(; |$)/,
  /^stopped by SIG.*/,
]

const rewordDecline = (why: string): string => why.replace(/^declined: ([^;]*)/, 'the answer to "$1" was no')

const decodeCause = ({ outcome, exitCode, why }: EventOf<'run.finished'>): RunVerdict['cause'] => {
  if (outcome === 'unverified' && exitCode === EXIT_CODES.breached.code) return 'loss-unknown'
  if (outcome === 'refused' && why.includes('nothing to recover')) return 'nothing-to-recover'
  return (/^stopped by (SIGINT|SIGTERM)/.exec(why)?.[1] as SignalName | undefined) ?? null
}

/** Returns the last entry of a run with its verdict. For an old journal, derives the verdict and the exit code. */
export const readRunEnd = <End extends EventOf<'run.finished'>>(
  end: End,
  lines: readonly RunEvent[] = [],
): End & { readonly verdict: RunVerdict } => {
  if (end.verdict) return { ...end, verdict: end.verdict }

  const [why = '', ...remarks] = end.why.split(/\. (?=Left out: |NOT DONE: )/)
  const listRemarks = (label: string) =>
    remarks.flatMap((text) => (text.startsWith(label) ? text.slice(label.length) : []))
  const shortfalls = lines.flatMap((line) => (line.type === 'step.settled' ? readShortfalls(line, lines) : []))

  const started = lines.find((line) => line.type === 'run.started')
  // The exit code says only that some objective was missed. If it was not the RTO, it was the RPO.
  const isBreached = end.exitCode === EXIT_CODES.breached.code
  const isLate = (end.rtoSeconds ?? 0) > (started?.rtoTargetSeconds ?? Number.POSITIVE_INFINITY)
  const isOverRpo = end.rpoSeconds
    ? end.rpoSeconds > (started?.rpoTargetSeconds ?? 0) || !end.lossAccepted?.length
    : Boolean(end.rpoRecords)

  const verdict = buildVerdict({
    cause: decodeCause(end),
    detail: HEADLINE_PATTERNS.reduce((text, pattern) => text.replace(pattern, ''), rewordDecline(why)) || null,
    shortfalls,
    missedTargets: compact([isLate && 'rto', isBreached && (isOverRpo || !isLate) && 'rpo']),
    ownSteps: { leftOut: listRemarks('Left out: '), notDone: listRemarks('NOT DONE: ') },
  })

  // An older kdr called a restore recovered even if it had a shortfall that was not accepted. Report that as
  // incomplete.
  if ((end.exitCode !== 0 && !isBreached) || shortfalls.every(({ accepted }) => accepted)) return { ...end, verdict }
  return {
    ...end,
    exitCode: EXIT_CODES.backupIncomplete.code,
    why: end.why.replace('recovered and verified', 'the restore is incomplete'),
    verdict: { ...verdict, cause: 'incomplete' },
  }
}

/**
 * Matches a kdr command inside a stored sentence, such as `kdr diagnose --config 'a b'`. It covers only `diagnose`,
 * `doctor`, `recover` and `runs`, because kdr never needs to read other commands back.
 */
const COMMAND_PATTERN = new RegExp(
  String.raw`\bkdr ((?:diagnose|doctor|recover (?:topic [\w.-]*\w|(?!topic)[a-z-]+)|runs [a-z]+ \d[\w-]+)` +
    String.raw`(?: --follow| --dry-run| -v| --[a-z-]+ (?:[\w.,:/@=-]*[\w/]|(?:'[^']*'|\\')+))*)(?=[,;:.)]*(?: (?!-)|$))`,
  'g',
)

/**
 * Finds the kdr commands in a hint that was stored as text, and returns the hint as advice. With `forReader`, the
 * commands lose the flags of the machine that wrote them, which may name paths that do not exist here.
 */
export const parseStoredHint = (hint: string, forReader = true): Message => {
  const parts = hint.split(COMMAND_PATTERN).map((part, at): TextPart => {
    // `split` puts the captured commands at the odd positions.
    if (at % 2 === 0) return part
    const words = splitShellWords(part)
    return forReader ? { words: omitFlags(words, MACHINE_FLAGS) } : { words, hasCluster: true }
  })
  // An older kdr began a hint with its next command.
  const [before, first = ''] = parts
  return buildMessage(parts, before === '' && isCommandPart(first) ? first : null)
}

/** Returns the advice of a finished run as data. For an old journal, it is parsed from the text of the hint. */
export const readAdvice = (
  { advice, hint }: Pick<EventOf<'run.finished'>, 'advice' | 'hint'>,
  forReader = false,
): AdviceRecord | null => advice ?? (hint === null ? null : toAdviceRecord(parseStoredHint(hint, forReader)))

/** Returns the loss that the last entry of a run states. An older kdr wrote only numbers, which are converted. */
export const readLoss = (end: EventOf<'run.finished'> & { readonly verdict: RunVerdict }): Loss => {
  const { outcome, rpoRecords: records, rpoSeconds, verdict } = end
  if (verdict.loss) return verdict.loss
  const rest = { why: verdict.cause === 'loss-unknown' ? end.why : null, partitions: {} }
  if (records) return { kind: verdict.shortfalls.length > 0 ? 'at-least' : 'exact', records, ...rest }
  return outcome === 'recovered' && verdict.cause !== 'incomplete' && (rpoSeconds ?? records) === 0
    ? { kind: 'none', records: 0, ...rest }
    : { kind: 'unknown', records: null, ...rest }
}

/**
 * Returns the kind of a note, which an old journal shows only by its text. `patience` warns that saving the cluster's
 * state may take long, and `no-survey` says that it could not be saved.
 */
export const readNoteKind = ({ kind, text }: EventOf<'note'>): EventOf<'note'>['kind'] => {
  if (kind !== undefined) return kind
  if (text.startsWith('kdr saves a survey')) return 'patience'
  return text.startsWith('no survey was saved') ? 'no-survey' : undefined
}

/** Tells whether a step found nothing that the operator must know. An old journal shows that only by the text. */
export const isRoutineResult = ({ routine, detail }: EventOf<'step.settled'>): boolean =>
  routine ?? detail === 'no other problem'

/**
 * Lists the logs that a step could not read for its evidence. An old journal has only the list `missing`, in which the
 * text of an entry shows that the log was merely empty.
 */
export const listUnreadableLogs = (evidence: {
  readonly missing?: unknown
  readonly unreadable?: unknown
}): readonly string[] => {
  const toTexts = (list: unknown): readonly string[] =>
    Array.isArray(list) ? list.filter((each) => typeof each === 'string') : []
  if ('unreadable' in evidence) return toTexts(evidence.unreadable)
  return toTexts(evidence.missing).filter((entry) => !entry.endsWith('(empty)'))
}
