// The checks of `kdr doctor` that depend on what runs the cluster. On hosts with systemd, they try each kind of access
// that a recovery needs, such as the ssh login and stopping services. On Kubernetes, they check the version of the
// operator, such as Strimzi, and the reclaim policy of the volumes.
import { compact, unique } from '../../../collections.ts'
import { errorMessage, unlessAborted } from '../../../errors.ts'
import { joinTruncated } from '../../../judgement/findings.ts'
import { checkReclaimPolicy } from '../../../judgement/readiness/platform.ts'
import { joinAdvice, kdr } from '../../../model/advice.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { toKnown } from '../../../model/known.ts'
import type { OperatorSupport } from '../../../model/rebuild.ts'
import type { Survey } from '../../../model/survey.ts'
import type { AccessCheck, PlatformReader } from '../../../ports/platform.ts'
import { plural } from '../../../units.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

const CHECKS_BY_NEED = {
  login: defineDoctorCheck('host-login', 'Login to the hosts', 'required'),
  control: defineDoctorCheck('host-control', 'Stopping and starting nodes', 'required'),
  settings: defineDoctorCheck('host-settings', 'Settings of stopped nodes', 'required'),
  'read-data': defineDoctorCheck('host-read', 'Reading data folders', 'required'),
  'write-data': defineDoctorCheck('host-write', 'Repairing data folders', 'optional'),
  logs: defineDoctorCheck('host-logs', 'Logs of nodes', 'optional'),
} satisfies Record<AccessCheck['need'], unknown>

/** Combines the checks of one kind of access into a finding. It is unknown if none of their problems is proven. */
const toAccessFinding = (need: AccessCheck['need'], checks: readonly AccessCheck[]): DoctorFinding => {
  const { pass, fail, unknown } = CHECKS_BY_NEED[need]
  const failed = checks.flatMap(({ subject, problem }) => (problem === null ? [] : [{ subject, ...problem }]))
  const noun = need === 'login' ? 'host' : 'node'
  if (failed.length === 0) return pass(toEvidence(checks.length, noun), `checked on ${plural(checks.length, noun)}`)
  const details = Array.from(
    Map.groupBy(failed, ({ text }) => text),
    ([text, same]) => `${joinTruncated(same.map(({ subject }) => subject))}: ${text}`,
  )
  // Print each line of advice once, even if several nodes have it.
  const fix = unique(failed.flatMap((each) => each.fix.split('\n'))).join('\n')
  return (failed.some(({ proven }) => proven) ? fail : unknown)(details.join('; '), fix)
}

/** Lets the platform try out its access to hosts and nodes. Returns no finding if it has nothing to try. */
export const checkPlatformAccess = async (
  { checkAccess }: Pick<PlatformReader, 'checkAccess'>,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> =>
  checkAccess?.(signal)
    .then((checks) =>
      Array.from(Map.groupBy(checks, ({ need }) => need)).map(([need, same]) => toAccessFinding(need, same)),
    )
    .catch(
      unlessAborted(signal, (error) => [CHECKS_BY_NEED.login.unknown(errorMessage(error), kdr('diagnose', '-v'))]),
    ) ?? []

/** Shows the finding of `kdr readiness` about the reclaim policy. A recovery works without it. */
export const checkVolumesOutlast = async (
  { backupVolumes: read }: Pick<PlatformReader, 'backupVolumes'>,
  survey: Survey,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  const backupVolumes =
    read === undefined || !survey.members.known ? null : await toKnown(read(signal), 'platform', signal)
  const outcome = checkReclaimPolicy({ survey, backupVolumes })
  if (outcome === null) return []
  const { result, detail, fix, commands = [] } = outcome
  const advice = fix ? joinAdvice(compact([fix, ...commands]), ':\n') : null
  return [{ id: 'reclaim', title: 'Volumes that outlast their claims', required: false, result, detail, fix: advice }]
}

const OPERATOR_VERSION = defineDoctorCheck('operator-version', 'Version of the operator', 'optional')

const judgeOperatorSupport = ({ name, version, isNewer, limits }: OperatorSupport): DoctorFinding => {
  const { pass, fail, unknown } = OPERATOR_VERSION
  const subject = version.known ? `${name} ${version.value}` : name
  if (limits.length > 0)
    return fail(`${subject}: ${limits.map(({ why }) => why).join('; ')}`, `move to a current ${name}, with KRaft`)
  if (!version.known) return unknown(`${name}: ${version.why}`, 'apply deploy/rbac-strimzi.yaml')
  return isNewer
    ? unknown(`${subject} is newer than this kdr knows`, 'update kdr, or try a recovery on a test cluster')
    : pass(toEvidence(1, 'version'), subject)
}

/** Checks that kdr supports the version of the Kubernetes operator. Returns no finding if kdr sees no operator. */
export const checkOperatorVersion = async (
  { rebuild }: Pick<PlatformReader, 'rebuild'>,
  { members }: Survey,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  // If the platform does not answer, its own check reports that.
  if (rebuild?.saved === undefined || !members.known) return []
  return rebuild.saved.support(signal).then(
    (support) => (support === null ? [] : [judgeOperatorSupport(support)]),
    unlessAborted(signal, (error) => [OPERATOR_VERSION.unknown(errorMessage(error))]),
  )
}
