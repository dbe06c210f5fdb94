// Two checks of `kdr doctor` about logging in to Kafka. The first checks that kdr can read the login from the
// Kubernetes Secrets of Strimzi or Bitnami's chart. The second checks that kdr's login would still work on a cluster
// that was rebuilt empty after a complete loss.

import type { ClusterSettings } from '../../../config/load.ts'
import { listMissingPermissions, renderRole } from '../../../judgement/kubernetes.ts'
import { REBUILD_LOGIN_FIX, type RebuildLoginVerdict } from '../../../judgement/rebuild-login.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { formatMissingPermissions } from '../../../operations/permissions.ts'
import type { PlatformReader } from '../../../ports/platform.ts'
import { formatKubectl } from '../../../ports/platform.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

/** The name of the Role for reading these Secrets, as in deploy/rbac-secrets.yaml. */
const SECRETS_ROLE = 'kdr-secrets'

/**
 * Checks that kdr can read the listener and the login from Kubernetes. Returns no finding if it takes both from the
 * configuration.
 */
export const checkDeclaredLogin = async (
  platform: Pick<PlatformReader, 'listener' | 'permissions' | 'commands'>,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  // `reads` are the Kubernetes objects that kdr must read to learn the login. `problem` is why it may not connect.
  const { problem = null, reads = [] } = platform.listener?.current() ?? {}
  if (problem === null && reads.length === 0) return []

  const check = defineDoctorCheck('login', 'Listener and login from the platform', 'required')
  const permissions = await platform.permissions('login', signal)
  const missing = listMissingPermissions(permissions)
  if (missing.length > 0) {
    // Print the whole Role, not only the missing rules, because it replaces an earlier one of that name.
    const role = renderRole(SECRETS_ROLE, permissions[0]?.namespace ?? null, permissions)
    const bind = formatKubectl(platform.commands, `create rolebinding ${SECRETS_ROLE} --role=${SECRETS_ROLE}`)
    const fix =
      "ask an administrator to apply this Role and to bind it to kdr's account " +
      `(${bind} --user=…, or --serviceaccount=…):\n${role}`
    return [{ ...check.fail(formatMissingPermissions(missing), fix), required: problem !== null }]
  }
  if (problem !== null) return [check.fail(problem.message, problem.hint)]

  const secrets = reads.flatMap(({ resource, name }) => (resource === 'secrets' ? `Secret ${name}` : []))
  return [check.pass(toEvidence(permissions.length, 'permission'), `kdr reads ${secrets.join(' and ') || 'no Secret'}`)]
}

/**
 * Turns the result of `checkRebuildLogin` into a finding, or into none if that check does not apply. A login that a
 * rebuild would certainly lose fails the command, if the cluster is configured and the team has not accepted that.
 */
export const toRebuildLoginFindings = (
  verdict: RebuildLoginVerdict | null,
  { rebuild, readiness }: Pick<ClusterSettings, 'rebuild' | 'readiness'>,
): readonly DoctorFinding[] => {
  if (verdict === null) return []
  const isLost = verdict.state === 'lost' && verdict.isSuspected !== true
  const isRequired = isLost && rebuild !== undefined && readiness?.accept?.includes('rebuild-login') !== true
  const check = defineDoctorCheck('loss-login', 'Login for a complete loss', isRequired ? 'required' : 'optional')
  if (verdict.state === 'survives') return [check.pass(toEvidence(1, 'login'), verdict.because)]
  return [(verdict.state === 'lost' ? check.fail : check.unknown)(verdict.because, REBUILD_LOGIN_FIX)]
}
