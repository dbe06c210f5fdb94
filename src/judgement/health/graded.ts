// The result of a verification: like a check of a recovery, but it may also be too early, or need a baseline, to tell.
import { claim, examined, type Plain } from '../../model/evidence.ts'
import { few } from '../diagnosis/evidence.ts'
import type { Check, Result } from './check.ts'

/** INCONCLUSIVE: kdr has seen everything, but has nothing to compare it with. It is reported and fails nothing. */
export type Grade = Result | 'INCONCLUSIVE'

export interface Graded extends Pick<Check, 'id' | 'title' | 'detail' | 'source'> {
  readonly result: Grade
}

/** The result of all checks: FAIL, then UNKNOWN, before PASS. Without any conclusive check it is not PASS. */
export const overall = (checks: readonly Graded[]): Exclude<Grade, 'NOT_CHECKED'> => {
  const count = (grade: Plain<Grade>): number => checks.filter(({ result }) => result === grade).length
  if (count('FAIL') > 0) return 'FAIL'
  if (count('UNKNOWN') > 0 || checks.length === 0) return 'UNKNOWN'
  const evidence = examined(count('PASS'), 'check')
  return evidence === null ? 'INCONCLUSIVE' : claim('PASS', evidence)
}

/** The checks with this result, by their titles, with what kdr saw. */
export const named = (checks: readonly Graded[], grade: Plain<Grade>): string =>
  few(
    checks.filter(({ result }) => result === grade).map(({ title, detail }) => `${title}: ${detail}`),
    3,
  )
