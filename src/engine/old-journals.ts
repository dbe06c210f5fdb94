// Converts the lines of older releases to today's, when a journal is read. Those lack some facts as data, such as the
// run's verdict. This file derives them from the journalled sentences, and is the only one that may decide by the text
// of a sentence. Its patterns describe stored files, so they must not follow changes of today's wording.

import { compact, isPlainObject } from '../collections.ts'
import { EXIT_CODES } from '../errors.ts'
import type { TextPart } from '../message.ts'
import { buildMessage, isCommandPart, type Message, toAdviceRecord } from '../model/advice.ts'
import { MACHINE_FLAGS, omitFlags, splitShellWords } from '../model/kdr-command.ts'
import type { Loss } from '../model/loss.ts'
import { isPairRunKind } from '../model/pair/pair.ts'
import { buildVerdict, type RunVerdict, type Shortfall, type SignalName, shortfall } from '../model/verdict.ts'
import type { RunEvent } from './events.ts'

type EventOf<T extends RunEvent['type']> = Extract<RunEvent, { readonly type: T }>
type OldRunEnd = Omit<EventOf<'run.finished'>, 'verdict' | 'advice'> & Partial<EventOf<'run.finished'>>

/** Returns the target that a task journalled, or an empty object if there is none. */
const findTarget = (lines: readonly RunEvent[], step: string): Readonly<Record<string, unknown>> => {
  const line = lines.findLast((each) => each.type === 'step.settled' && each.step === step)
  return line?.type === 'step.settled' && isPlainObject(line.target) ? line.target : {}
}

/** Derives what a finished task did not bring back from the restore's report. */
const deriveShortfalls = (line: EventOf<'step.settled'>, lines: readonly RunEvent[]): readonly Shortfall[] => {
  const { step, target } = line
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

const decodeCause = ({ outcome, exitCode, why }: OldRunEnd): RunVerdict['cause'] => {
  if (outcome === 'unverified' && exitCode === EXIT_CODES.breached.code) return 'loss-unknown'
  if (outcome === 'refused' && why.includes('nothing to recover')) return 'nothing-to-recover'
  return (/^stopped by (SIGINT|SIGTERM)/.exec(why)?.[1] as SignalName | undefined) ?? null
}

/** Derives the verdict of a run, and corrects its exit code. */
const deriveVerdict = (end: OldRunEnd, lines: readonly RunEvent[]): OldRunEnd & { readonly verdict: RunVerdict } => {
  const [why = '', ...remarks] = end.why.split(/\. (?=Left out: |NOT DONE: )/)
  const listRemarks = (label: string) =>
    remarks.flatMap((text) => (text.startsWith(label) ? text.slice(label.length) : []))
  const shortfalls = lines.flatMap((line) => (line.type === 'step.settled' ? (line.shortfalls ?? []) : []))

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

/** Converts the numbers in which an older kdr stated a loss. Returns undefined if they say nothing. */
const deriveLoss = (
  { outcome, rpoRecords: records, rpoSeconds, why }: OldRunEnd,
  verdict: RunVerdict,
): Loss | undefined => {
  const rest = { why: verdict.cause === 'loss-unknown' ? why : null, partitions: {} }
  if (records) return { kind: verdict.shortfalls.length > 0 ? 'at-least' : 'exact', records, ...rest }
  if (outcome === 'recovered' && verdict.cause !== 'incomplete' && (rpoSeconds ?? records) === 0)
    return { kind: 'none', records: 0, ...rest }
  return rest.why === null ? undefined : { kind: 'unknown', records: null, ...rest }
}

const upgradeRunEnd = (old: OldRunEnd, earlier: readonly RunEvent[]): EventOf<'run.finished'> => {
  const end = old.verdict ? { ...old, verdict: old.verdict } : deriveVerdict(old, earlier)
  const loss = end.verdict.loss ?? deriveLoss(end, end.verdict)
  // The reader's own flags can name the cluster only if the run has a single one.
  const started = earlier.find((line) => line.type === 'run.started')
  const forReader = started?.platform !== 'store' && !isPairRunKind(started?.scenario)
  const advice = end.advice ?? (end.hint === null ? null : toAdviceRecord(parseStoredHint(end.hint, forReader)))
  return { ...end, advice, verdict: { ...end.verdict, ...(loss && { loss }) } }
}

/** Lists the logs that a task could not read for its evidence. The text of an entry shows that a log was only empty. */
const listUnreadableLogs = (missing: readonly unknown[]): readonly unknown[] =>
  missing.filter((entry) => typeof entry === 'string' && !entry.endsWith('(empty)'))

const upgradeSettledTask = (line: EventOf<'step.settled'>, earlier: readonly RunEvent[]): EventOf<'step.settled'> => {
  const { target, detail } = line
  if (isPlainObject(target) && 'files' in target && Array.isArray(target['missing']) && !('unreadable' in target))
    return { ...line, target: { ...target, unreadable: listUnreadableLogs(target['missing']) } }
  if (detail === 'no other problem') return { ...line, routine: line.routine ?? true }
  const shortfalls = line.shortfalls ? [] : deriveShortfalls(line, earlier)
  return shortfalls.length > 0 ? { ...line, shortfalls } : line
}

const upgradeNote = (note: EventOf<'note'>): EventOf<'note'> => {
  if (note.text.startsWith('kdr saves a survey')) return { ...note, kind: 'patience' }
  return note.text.startsWith('no survey was saved') ? { ...note, kind: 'no-survey' } : note
}

/** Adds what a line lacks because an older kdr wrote it. `earlier` are the lines before it. */
export const upgradeJournalLine = (line: RunEvent, earlier: readonly RunEvent[]): RunEvent => {
  if (line.type === 'run.finished') return upgradeRunEnd(line, earlier)
  if (line.type === 'step.settled') return upgradeSettledTask(line, earlier)
  return line.type === 'note' && line.kind === undefined ? upgradeNote(line) : line
}
