// Errors about damaged archives. Every message names the archive, the entry and the fault in the same form.
import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'

/** One fault. `where` names the archive, and after a colon the entry or the place in it. */
export interface ArchiveProblem {
  readonly what: string
  readonly where: string
}

/** Thrown by code that knows the fault but not the name of the archive. */
export class ArchiveDamageError extends Error {}

/** The error for a problem (exit 21). */
export class CorruptArchiveError extends KdrError {
  readonly problem: ArchiveProblem

  constructor(problem: ArchiveProblem, cause?: unknown) {
    super(`${problem.where}: ${problem.what}`, {
      code: 'archive-corrupt',
      exit: 'corrupt',
      hint: 'kdr backup verify lists all damage; use another backup',
      ...omitUndefined({ cause }),
    })
    this.problem = problem
  }
}

export const corruptArchiveError = (problem: ArchiveProblem, cause?: unknown): CorruptArchiveError => new CorruptArchiveError(problem, cause)

/** Turns ArchiveDamageError into `archive-corrupt` with its location. Returns any other error unchanged. */
export const addDamageLocation = (error: unknown, where: string): unknown =>
  error instanceof ArchiveDamageError ? corruptArchiveError({ where, what: error.message }) : error
