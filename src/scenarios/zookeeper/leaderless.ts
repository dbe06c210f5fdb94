// The diagnosis rules for a quorum whose nodes run, but elect no leader, have one that no broker reaches, or are split.
import { type DiagnosisRule, RULE_NOT_APPLICABLE, ruleMatches } from '../../judgement/diagnosis/rules.ts'
import { DISTRUST_METADATA, KEEP_BROKERS_RUNNING, KEEP_QUORUM_DISKS } from '../../judgement/diagnosis/warnings.ts'
import { describeExpiredControllers, RENEW_CERTIFICATES_ADVICE } from '../../judgement/quorum/expired.ts'
import { findLeaderlessQuorum } from '../../judgement/quorum/leaderless.ts'
import { findEnsembleSplit } from '../../judgement/quorum/split.ts'

export const splitEnsembleRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [KEEP_BROKERS_RUNNING, KEEP_QUORUM_DISKS],
  evaluate: ({ survey }) => {
    const split = findEnsembleSplit(survey)
    if (split === null) return RULE_NOT_APPLICABLE
    const match = ruleMatches('zookeeper', split.because, survey.coordination.by)
    return split.cure === null ? match : { ...match, advice: split.cure }
  },
}

export const expiredControllersRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [KEEP_QUORUM_DISKS],
  evaluate: ({ survey }) => {
    const because = describeExpiredControllers(survey)
    if (because === null) return RULE_NOT_APPLICABLE
    const cure = `First ${RENEW_CERTIFICATES_ADVICE}. kdr then restarts the controllers`
    return ruleMatches('zookeeper', `${because}. ${cure}`, 'logs of the brokers')
  },
}

export const leaderlessQuorumRule: DiagnosisRule = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: [KEEP_BROKERS_RUNNING, KEEP_QUORUM_DISKS, DISTRUST_METADATA],
  evaluate: ({ survey }) => {
    const found = findLeaderlessQuorum(survey)
    return found === null
      ? RULE_NOT_APPLICABLE
      : { ...ruleMatches('zookeeper', found.because, survey.coordination.by), advice: found.cure }
  },
}
