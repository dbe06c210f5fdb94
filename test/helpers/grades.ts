// Check results, for tests of the code that reads them.
import type { VerifyGrade } from '../../src/judgement/findings.ts'
import { claimGoodNews, type Evidence, type PlainWord, toEvidence } from '../../src/model/evidence.ts'

export const SAMPLE_EVIDENCE = toEvidence(3, 'partition') as Evidence

export const toGrade = (word: PlainWord<VerifyGrade>): VerifyGrade =>
  word === 'PASS' ? claimGoodNews(word, SAMPLE_EVIDENCE) : word
