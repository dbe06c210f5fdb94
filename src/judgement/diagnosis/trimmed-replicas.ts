// The diagnosis rule for preferred replicas that lack their oldest segments. Their election would delete those records.
import { compact, unique } from '../../collections.ts'
import { advise, joinAdvice, type Message, shellLine } from '../../model/advice.ts'
import { type Diagnosis, withDiagnosisReason } from '../../model/survey.ts'
import { joinTruncatedBy } from '../findings.ts'
import { describeTrimmedReplica, type TrimmedBroker } from '../loss/removed-segments.ts'
import { type DiagnosisContext, type DiagnosisTableRule, RULE_NOT_APPLICABLE, ruleMatches } from './rules.ts'
import { KEEP_OTHER_BROKERS, NO_TRIMMED_LEADER } from './warnings.ts'

const describeBrokers = (found: readonly TrimmedBroker[]): string =>
  found.map(({ replicas }) => joinTruncatedBy(replicas, describeTrimmedReplica, 3)).join('; ')

const adviseTrimmedReplicaRepair = ({ repair: { text, command } }: TrimmedBroker): Message =>
  advise`${text}: ${typeof command === 'string' ? shellLine(command) : command}`

export const trimmedReplicaRule: DiagnosisTableRule = {
  layer: 'brokers',
  verdict: 'at-risk',
  serves: true,
  scenario: 'single-broker',
  doNot: [NO_TRIMMED_LEADER, KEEP_OTHER_BROKERS],
  evaluate: ({ context: { trimmed } }) => {
    if (!trimmed) return RULE_NOT_APPLICABLE
    if (!trimmed.known)
      return { ...RULE_NOT_APPLICABLE, stillUnknown: `whether a preferred replica lacks old records: ${trimmed.why}` }

    const found = trimmed.value
    const first = found.find(({ isRepairable }) => isRepairable)
    const brokers = unique(compact([first, ...found])).map(({ broker }) => broker)
    const match = ruleMatches('at-risk', describeBrokers(found), trimmed.by, brokers)
    return first ? match : { ...match, advice: joinAdvice(found.map(adviseTrimmedReplicaRepair), '; ') }
  },
}

/** Kafka may elect these replicas within minutes, so another problem or a doubt must not hide them. */
export const addTrimmedReplicas = (diagnosis: Diagnosis, { trimmed }: DiagnosisContext): Diagnosis => {
  if (!trimmed?.known || diagnosis.doNot.includes(NO_TRIMMED_LEADER.text)) return diagnosis
  const reasons = [diagnosis.because, describeBrokers(trimmed.value), ...trimmed.value.map(adviseTrimmedReplicaRepair)]
  const doNot = [NO_TRIMMED_LEADER.text, ...diagnosis.doNot]
  return { ...withDiagnosisReason(diagnosis, joinAdvice(reasons, '; ')), doNot }
}
