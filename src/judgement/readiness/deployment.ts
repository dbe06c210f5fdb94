// The check of `kdr readiness` and `kdr doctor` that the deployment files would rebuild the cluster that runs.
import { toEvidence } from '../../model/evidence.ts'
import type { Known } from '../../model/known.ts'
import type { DeploymentRefresh } from '../../ports/platform.ts'
import { plural } from '../../units.ts'
import { type DeploymentComparison, describeDifference, listDifferenceLines } from '../deployment-differences.ts'
import { type CheckOutcome, failCheck } from '../findings.ts'
import { passReadiness, type ReadinessCheck, unknownReadiness } from './check.ts'

/**
 * Fails for each difference whose own id is not in `accepted`. The id of the check accepts only that kdr cannot compare,
 * because it would also hide every later difference.
 */
export const judgeDeployment = (
  compared: Known<DeploymentComparison & DeploymentRefresh>,
  accepted: readonly string[],
): CheckOutcome | null => {
  if (!compared.known)
    return unknownReadiness(`kdr cannot compare the files with the cluster: ${compared.why}`, compared.hint)

  const { nodes, differences, unread, fix, commands } = compared.value
  const open = differences.filter(({ id }) => !accepted.includes(id))
  const notCompared = unread.map((why) => `not compared: ${why}`)
  if (open.length > 0) {
    const lines = listDifferenceLines(open, (each) => `${describeDifference(each)} (${each.id})`)
    return failCheck(
      ['a rebuild from the files would differ from this cluster:', ...lines, ...notCompared].join('\n'),
      `if a difference is meant, add its id to readiness.accept. Otherwise ${fix}`,
      commands,
    )
  }

  const exceptions = differences.length === 0 ? '' : `, apart from ${plural(differences.length, 'accepted difference')}`
  if (unread.length > 0)
    return unknownReadiness(
      [`the files match as far as kdr can see${exceptions}`, ...notCompared].join('\n'),
      'let kdr read these settings, in the files and in the cluster',
      'low',
    )
  return passReadiness(
    toEvidence(nodes, 'node'),
    `the files have the cluster's nodes, images, settings and volumes${exceptions}`,
  )
}

export const DEPLOYMENT_CHECK: ReadinessCheck = {
  id: 'deployment',
  title: 'Deployment files',
  severity: 'high',
  acceptsSingly: true,
  evaluate: ({ deployment }, accepted = []) => (deployment ? judgeDeployment(deployment, accepted) : null),
}
