// Errors about damaged archives. Every message names the archive, the entry and the fault in the same form.

import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext, type Message } from '../../model/advice.ts'
import { nameBackupOfFile } from '../../model/backup-name.ts'

/** One fault. `where` names the archive, and after a colon the entry or the place in it. */
export interface ArchiveProblem {
  readonly what: string
  readonly where: string
}

export const formatArchiveProblem = ({ where, what }: ArchiveProblem): string => `${where}: ${what}`

export const toArchiveProblems = (where: string, faults: readonly string[]): ArchiveProblem[] =>
  faults.map((what) => ({ what, where }))

/** Thrown by code that knows the fault but not the name of the archive. */
export class ArchiveDamageError extends Error {}

const adviseVerification = ({ where }: ArchiveProblem): Message =>
  advise`${kdrNext('backup', 'verify', nameBackupOfFile(where))} lists all damage; use another backup`

/** The error for a damaged archive, with the problem that was found. It makes kdr exit 21. */
export class CorruptArchiveError extends KdrError {
  readonly problem: ArchiveProblem

  constructor(problem: ArchiveProblem, cause?: unknown, hint = adviseVerification(problem)) {
    super(formatArchiveProblem(problem), {
      code: 'archive-corrupt',
      exit: 'corrupt',
      file: problem.where,
      hint,
      ...omitUndefined({ cause }),
    })
    this.problem = problem
  }
}

export const corruptArchiveError = (problem: ArchiveProblem, cause?: unknown): CorruptArchiveError =>
  new CorruptArchiveError(problem, cause)

/** Turns ArchiveDamageError into `archive-corrupt` with its location. Returns any other error unchanged. */
export const addDamageLocation = (error: unknown, where: string): unknown =>
  error instanceof ArchiveDamageError ? corruptArchiveError({ where, what: error.message }) : error

/** Returns whether the error says that kdr cannot read an archive: it is damaged, or a later kdr wrote it. */
export const isUnreadableArchive = (error: unknown): boolean =>
  error instanceof KdrError && (error.exit === 'corrupt' || error.code === 'format-unknown')

/** Keeps the first problems and counts the others: a damaged archive may have millions. */
export const createProblemList = <Problem = string>(limit: number) => {
  const first: Problem[] = []
  let others = 0
  return {
    first: first as readonly Problem[],
    add: (problem: Problem): void => {
      if (first.length < limit) first.push(problem)
      else others += 1
    },
    /** Returns the first problems, and a last one with the number of the others. */
    summarize: (toProblem: (text: string) => Problem): readonly Problem[] =>
      others === 0 ? first : [...first, toProblem(`${others} more problems`)],
  }
}
