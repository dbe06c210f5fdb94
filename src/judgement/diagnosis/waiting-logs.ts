// Lets a read that hangs on a broker's disk reach the verdict. A survey shows such a broker as healthy, because it
// answers from memory. The advice of another verdict stays as it is, so that a stalled disk refuses no repair.

import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { OwedAnswer } from '../../model/owed-answers.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import { type Diagnosis, type Survey, withDiagnosisReason } from '../../model/survey.ts'
import { formatUtcTime } from '../../units.ts'
import { hasQuorum } from '../brokers/status.ts'
import { evidenceFor, joinTruncated, sortIds } from '../findings.ts'
import { hasOnlyAccessHint, UNKNOWN_VERDICT_WARNING } from './unknown.ts'

const describeWaitingLog = ({ broker, request, partitions, sentAt, isWaiting }: OwedAnswer): string => {
  const oneOf = partitions.length > 1 ? 'one of ' : ''
  const place = partitions.length === 0 ? 'a log directory' : `${oneOf}${joinTruncated(partitions, 3)}`
  return isWaiting
    ? `${place} on broker ${broker} keeps kdr's ${request} waiting while the broker answers others, as on a stalled disk`
    : `${place} on broker ${broker} did not answer kdr's ${request} of ${formatUtcTime(sentAt)}, ` +
        'and kdr has not seen its disk work since'
}

/**
 * Whether a waiting log decides the verdict. It may be the very reason why kdr could not compare the cluster with its
 * backup, or read the log directories of a broker.
 */
export const yieldsToWaitingLogs = (diagnosis: Diagnosis, survey: Survey): boolean =>
  diagnosis.verdict === 'healthy' ||
  (diagnosis.isStoreVerdict === true && diagnosis.storedData === 'unread') ||
  (hasOnlyAccessHint(diagnosis, survey) &&
    hasQuorum(survey) &&
    valueOrSafeChoice(survey.brokers, []).some(({ logDirs }) => !logDirs.known))

/** Makes a cluster `at-risk` while kdr waits for a log, and `unknown` if kdr only remembers that it has waited. */
export const addWaitingLogs = (diagnosis: Diagnosis, survey: Survey, owed: readonly OwedAnswer[]): Diagnosis => {
  const ofDisks = owed.filter(({ needs }) => needs === 'disk')
  const first = ofDisks.find(({ isWaiting }) => isWaiting) ?? ofDisks[0]
  if (first === undefined) return diagnosis
  const { broker, isWaiting, request, nextTry } = first
  const because = describeWaitingLog(first)
  const evidence = [...diagnosis.evidence, evidenceFor(isWaiting ? 'at-risk' : 'unknown', because, request)]

  if (!yieldsToWaitingLogs(diagnosis, survey))
    return isWaiting && diagnosis.verdict === 'at-risk'
      ? { ...withDiagnosisReason(diagnosis, joinAdvice([diagnosis.because, because], '; also, ')), evidence }
      : { ...diagnosis, evidence, notSeen: [...diagnosis.notSeen, `whether a disk stalls: ${because}`] }

  const restart = kdr('recover', 'single-broker', '--broker', broker)
  const instead = isWaiting
    ? advise`check the disks of broker ${broker}. If they work again and the log still hangs, restart the broker: ${restart}`
    : `check the disks of broker ${broker}. ${nextTry}`
  const brokers = sortIds([...new Set(ofDisks.map((each) => each.broker))])
  const problem = { brokers, because, ...NO_RECOVERY, instead }
  const { isStoreVerdict: _, ...rest } = diagnosis
  if (!isWaiting) return { ...rest, ...problem, verdict: 'unknown', evidence }
  const incidents = [{ ...problem, verdict: 'at-risk', layer: 'brokers', consequenceOf: null } as const]
  const doNot = rest.doNot.filter((warning) => warning !== UNKNOWN_VERDICT_WARNING)
  return {
    ...rest,
    ...problem,
    verdict: 'at-risk',
    doNot,
    evidence,
    compound: ['at-risk'],
    incidents,
    mainLayer: 'brokers',
  }
}
