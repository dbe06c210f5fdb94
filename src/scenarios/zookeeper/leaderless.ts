// The diagnosis rule for a quorum whose nodes all run, but elect no leader.
import { type DiagnosisRule, RULE_NOT_APPLICABLE, ruleMatches } from '../../judgement/diagnosis/rules.ts'
import { DISTRUST_METADATA, KEEP_BROKERS_RUNNING, KEEP_QUORUM_DISKS } from '../../judgement/diagnosis/warnings.ts'
import { findLeaderlessQuorum } from '../../judgement/quorum/leaderless.ts'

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
