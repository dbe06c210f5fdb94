// What a run has achieved, for every command that reads journals. Not every run is a recovery, and an older kdr wrote `recovered` for each
// one that went well. So the kind of the run decides the word.
import { hasEnded } from '../engine/fold.ts'
import type { JournalLine } from '../engine/journal.ts'
import { EXIT_CODES } from '../errors.ts'
import { plural } from '../units.ts'
import { duration, isA, type Of } from './lines.ts'

export const ESCALATE = 'escalate'
export const PRUNE = 'prune-backups'

export type RunKind = 'recovery' | 'restore' | 'verification' | 'call' | 'prune' | 'job'

const KINDS: ReadonlyMap<string, RunKind> = new Map([
  ['restore-backup', 'restore'],
  ['verify', 'verification'],
  [ESCALATE, 'call'],
  [PRUNE, 'prune'],
])

export const kindOf = ({ scenario, platform }: Pick<Of<'run.started'>, 'scenario' | 'platform'>): RunKind =>
  KINDS.get(scenario) ?? (platform === 'store' ? 'job' : 'recovery')

/** Only these have a time target and a loss target. */
export const hasObjectives = (kind: RunKind | null): boolean => kind === 'recovery' || kind === 'restore'

/** The run did all that it set out to do. */
export const hasSucceeded = ({ outcome }: { readonly outcome: string }): boolean => ['recovered', 'delivered', 'finished', 'ended'].includes(outcome)

/** The cluster was seen to work at the end. A run that passed a verification and then failed or stopped has met no target. */
export const hasVerified = (finished: Pick<Of<'run.finished'>, 'outcome' | 'exitCode' | 'rtoSeconds'> | null): boolean =>
  finished !== null && finished.rtoSeconds !== null && hasEnded(finished)

/** Why a drill failed although its run may have recovered: the drill's ledger is the better witness. null: it passed, or this is no drill. */
export const drillFailureIn = (lines: readonly JournalLine[]): Of<'drill.scored'> | null => {
  const scored = lines.findLast(isA('drill.scored', 'run.resumed'))
  return scored?.type === 'drill.scored' && scored.problems.length > 0 ? scored : null
}

const isIncompleteRestore = (lines: readonly JournalLine[]): boolean => {
  const report = lines.filter(isA('step.settled')).findLast(({ target }) => typeof target === 'object' && target !== null && 'notRestored' in target)
  return (report?.target as { readonly status?: unknown } | undefined)?.status === 'incomplete'
}

/** What spoils the good outcome of a run; empty: nothing. */
export const caveatsOf = (lines: readonly JournalLine[], { rpoRecords, rpoSeconds, rtoSeconds, exitCode }: Of<'run.finished'>): readonly string[] => {
  const target = lines.find(isA('run.started'))?.rtoTargetSeconds ?? Number.POSITIVE_INFINITY
  const caveats = [
    ...(drillFailureIn(lines) === null ? [] : ['the drill failed']),
    ...(rpoRecords ? [`${plural(rpoRecords, 'record')} lost`] : []),
    ...(rpoSeconds && !rpoRecords ? [`the records of ${duration(rpoSeconds)} lost`] : []),
    ...(isIncompleteRestore(lines) ? ['the restore is incomplete'] : []),
    ...(rtoSeconds !== null && rtoSeconds > target ? ['time target missed'] : []),
  ]
  return caveats.length === 0 && exitCode === EXIT_CODES.breached.code ? ['a target was missed'] : caveats
}

const SUCCESS: Readonly<Record<RunKind, string>> = {
  recovery: 'recovered',
  restore: 'restored',
  verification: 'passed',
  call: 'delivered',
  prune: 'pruned',
  // The journal does not have the result of the Job, which may be a corrupt backup.
  job: 'Job ended',
}

/** `recovered`, `passed`, `test delivered`, `stopped`. */
export const outcomeWord = (lines: readonly JournalLine[], finished: Of<'run.finished'>): string => {
  const started = lines.find(isA('run.started'))
  if (started === undefined || !hasSucceeded(finished)) return finished.outcome
  const isTest = lines.find(isA('page.begun'))?.cause === 'test'
  return `${isTest ? 'test ' : ''}${SUCCESS[kindOf(started)]}`
}

/** The outcome with what spoils it: `recovered, 3 records lost`. */
export const resultWords = (lines: readonly JournalLine[], finished: Of<'run.finished'>): string =>
  [outcomeWord(lines, finished), ...(hasSucceeded(finished) ? caveatsOf(lines, finished) : [])].join(', ')
