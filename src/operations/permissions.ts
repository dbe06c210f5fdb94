// Checks kdr's permissions on the platform, such as Kubernetes, before a recovery begins. Otherwise a missing
// permission could stop the recovery half-way.
import { compact } from '../collections.ts'
import { KdrError } from '../errors.ts'
import { listMissingPermissions, renderMissingRoles } from '../judgement/kubernetes.ts'
import { advise, asNext, kdr, kdrNext, type Message } from '../model/advice.ts'
import { isKnownFalse } from '../model/known.ts'
import { formatKubectlAt, type PlatformLocation } from '../model/location.ts'
import type { PermissionScope, PlatformPermission } from '../ports/platform.ts'
import type { JobRunner } from '../ports/workers.ts'
import type { World } from './world.ts'

/** Lists permissions as in `delete pods, patch statefulsets.apps/scale`, with all verbs of a resource together. */
const formatPermissions = (permissions: readonly PlatformPermission[]): string => {
  const byResource = Map.groupBy(permissions, ({ resource, namespace, isForApplications }) =>
    isForApplications ? `${resource} in namespace ${namespace}` : resource,
  )
  return Array.from(byResource, ([resource, all]) => `${all.map(({ verb }) => verb).join('+')} ${resource}`).join(', ')
}

/** Lists the refused permissions, then those that the platform gave no answer for. */
export const formatMissingPermissions = (permissions: readonly PlatformPermission[]): string => {
  const refused = permissions.filter(({ allowed }) => isKnownFalse(allowed))
  const unanswered = permissions.filter(({ allowed }) => !allowed.known)
  return compact([
    refused.length > 0 && `missing: ${formatPermissions(refused)}`,
    unanswered.length > 0 && `no answer for: ${formatPermissions(unanswered)}`,
  ]).join('; ')
}

/**
 * Returns only the permissions inside a namespace. kdr can recover without the cluster-wide ones (for Kubernetes nodes
 * and volumes), because they only let it see more.
 */
export const filterNamespaced = (permissions: readonly PlatformPermission[]): readonly PlatformPermission[] =>
  permissions.filter(({ namespace }) => namespace !== null)

/**
 * Throws `permission-unknown` if the platform could not be asked about any of the missing permissions. Listing them as
 * missing would mislead the operator.
 */
const requirePermissionAnswer = (name: string, missing: readonly PlatformPermission[]): void => {
  const [first] = missing
  if (first === undefined || first.allowed.known || missing.some(({ allowed }) => allowed.known)) return
  throw new KdrError(`kdr could not check its permissions on ${name}: ${first.allowed.why}`, {
    code: 'permission-unknown',
    exit: 'unknown',
    hint: kdr('doctor'),
  })
}

const adviseOnMissingRole = (): Message => advise`${kdrNext('doctor')} prints the missing Role`
const REBUILD_ROLE_HINT = 'deploy/rbac-strimzi-rebuild.yaml has the ClusterRole'

const missingPermissionsError = (cluster: string, missing: readonly PlatformPermission[], role: Message): KdrError => {
  const lacks = missing.every(({ allowed }) => isKnownFalse(allowed)) ? 'does not have' : 'may not have'
  return new KdrError(`a recovery of ${cluster} needs permissions that kdr ${lacks}: ${formatPermissions(missing)}`, {
    code: 'permission-missing',
    exit: 'refused',
    hint: advise`${asNext(role)}; diagnose, show and recover --dry-run work without it`,
  })
}

/**
 * Checks that kdr has all permissions for the kind of work in `need`. Throws `permission-missing`, which lists those it
 * lacks.
 */
export const requireRecoveryPermissions = async (
  { name, ports }: World,
  need: PermissionScope,
  signal: AbortSignal,
): Promise<void> => {
  const missing = filterNamespaced(listMissingPermissions(await ports.platform.permissions(need, signal)))
  if (missing.length === 0) return
  requirePermissionAnswer(name, missing)
  throw missingPermissionsError(name, missing, need === 'saved-resources' ? REBUILD_ROLE_HINT : adviseOnMissingRole())
}

/**
 * Returns warnings if kdr does not fully support the version of the cluster's Kubernetes operator, such as Strimzi.
 * They stop nothing, because the recovery's own checks later refuse a change that is sure to fail.
 */
const listOperatorWarnings = async ({ platform }: World['ports'], signal: AbortSignal): Promise<readonly string[]> => {
  const support = await platform.rebuild?.saved?.support(signal).catch(() => null)
  if (support?.version.known !== true) return []
  return compact([
    support.isNewer && `${support.name} ${support.version.value} is newer than this kdr knows`,
    ...support.limits.map(({ task, why }) => task === 'recover' && why),
  ])
}

/**
 * Lists what may stop a run half-way: the version of the Kubernetes operator, or hosts that kdr cannot change. These
 * are only warnings, because a person may do those steps by hand.
 */
export const listAccessWarnings = async (
  { ports }: World,
  need: PermissionScope,
  signal: AbortSignal,
): Promise<readonly Message[]> => {
  const checks = need === 'restore' ? await ports.platform.checkAccess?.(signal).catch(() => []) : []
  const hostWarnings = (checks ?? []).flatMap(({ need: what, subject, problem }) =>
    problem !== null && (what === 'control' || what === 'write-data')
      ? [advise`${subject}: ${problem.text}; ${kdr('doctor')} says what to do`]
      : [],
  )
  return [...hostWarnings, ...(await listOperatorWarnings(ports, signal))]
}

/**
 * Whether kdr can run Jobs although these permissions are missing. The only optional one is listing Jobs, which kdr
 * uses just to mention the Jobs that other machines have started.
 */
export const canRunJobsWithout = (missing: readonly PlatformPermission[]): boolean =>
  missing.every(({ verb, resource }) => verb === 'list' && resource === 'jobs.batch')

/**
 * Checks that kdr may run Kubernetes Jobs. Throws `permission-missing` with the YAML of a Role that grants what it
 * lacks.
 */
export const requireJobPermissions = async (
  cluster: string,
  jobs: Pick<JobRunner, 'permissions'>,
  signal: AbortSignal,
  location?: PlatformLocation,
): Promise<void> => {
  const missing = listMissingPermissions(await jobs.permissions(signal))
  if (canRunJobsWithout(missing)) return
  requirePermissionAnswer(cluster, missing)
  const lines = [
    `kdr may not run Jobs beside ${cluster}: ${formatMissingPermissions(missing)}`,
    'This Role grants it:',
    ...renderMissingRoles(missing).trimEnd().split('\n'),
  ]
  const hint =
    'ask an administrator to apply it and to bind it: ' +
    formatKubectlAt({ location }, 'create rolebinding kdr-missing --role=kdr-missing --user=NAME')
  throw new KdrError(lines.join('\n'), { code: 'permission-missing', exit: 'refused', hint, lines })
}
