// Results of checks for tests of what reads them.
import type { Grade } from '../../src/judgement/health/graded.ts'
import { claim, type Evidence, examined, type Plain } from '../../src/model/evidence.ts'

export const SOME = examined(3, 'partition') as Evidence

export const graded = (word: Plain<Grade>): Grade => (word === 'PASS' ? claim(word, SOME) : word)
