// Simplifies the report of `kdr doctor` when no broker answers. Many checks then fail for that one reason, and their
// own advice, such as granting ACLs, would mislead. So their advice is removed, and they point to the check of the
// brokers. If only one broker is silent, the usual advice about TLS and logins would mislead too.

import { compact } from '../../../collections.ts'
import { findSilentBrokerAdvice } from '../../../judgement/brokers/silent-broker.ts'
import type { Survey } from '../../../model/survey.ts'
import type { DoctorFinding } from './machine.ts'

/** Lists the ids of the checks that cannot pass without an answer from a broker. */
const listChecksNeedingBrokers = ({ coordination, registry, connect }: Survey): readonly string[] =>
  compact([
    'cluster-id',
    'permission',
    'kafka-permission',
    'backup-rights',
    'restore-rights',
    !(coordination.known && coordination.value.kind === 'zookeeper') && 'quorum',
    !registry.known && 'schema-registry',
    !connect.known && 'connect',
  ])

/** Marks the findings that failed only because no broker answers, and removes their advice. */
export const blameUnreachableBrokers = (
  findings: readonly DoctorFinding[],
  survey: Survey,
): readonly DoctorFinding[] => {
  const fix = findSilentBrokerAdvice(survey)
  if (fix !== null) return findings.map((finding) => (finding.id === 'brokers' ? { ...finding, fix } : finding))
  if (survey.brokers.known || survey.clusterId.known) return findings

  const ids = listChecksNeedingBrokers(survey)
  return findings.map((finding) =>
    finding.result === 'PASS' || finding.result === 'NOT_CHECKED' || !ids.includes(finding.id)
      ? finding
      : { ...finding, fix: null, blockedBy: 'brokers' },
  )
}
