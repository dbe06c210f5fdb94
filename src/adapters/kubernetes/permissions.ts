// Lists the permissions that kdr needs on Kubernetes for each kind of work, and checks whether the current user has
// them, with one SelfSubjectAccessReview for each.
import { omitUndefined } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { DeclaredListener, PermissionScope, PlatformPermission } from '../../ports/platform.ts'
import type { KubeClient } from './client.ts'
import { listOtherNamespaces } from './rebuild/application-names.ts'

/** A resource and the verbs that kdr needs on it. By default, it needs them only in the cluster's namespace. */
type RequiredKubeVerbs = readonly [resource: string, verbs: readonly string[], scope?: 'cluster' | 'namespace']

/**
 * The permissions for reading the cluster. Exec and port-forward are a GET by websocket, but from Kubernetes 1.35 on
 * they also need `create` (kubernetes#134577).
 */
const READ_VERBS: readonly RequiredKubeVerbs[] = [
  ['namespaces', ['get']],
  ['pods', ['get', 'list']],
  ['pods/log', ['get']],
  ['pods/portforward', ['get', 'create']],
  ['services', ['get']],
  ['events', ['list']],
  ['persistentvolumeclaims', ['list']],
  ['statefulsets.apps', ['list']],
  ['deployments.apps', ['list']],
  ['poddisruptionbudgets.policy', ['list']],
  ['nodes', ['list'], 'cluster'],
  ['persistentvolumes', ['list'], 'cluster'],
]

/** The permissions that every recovery needs. deploy/rbac-recovery.yaml grants this list and the next four. */
const RECOVER_VERBS: readonly RequiredKubeVerbs[] = [
  ['pods', ['delete']],
  ['pods/exec', ['get', 'create']],
  ['statefulsets.apps/scale', ['update']],
  ['leases.coordination.k8s.io', ['get', 'create', 'update']],
]

/**
 * To start pods in another order, kdr deletes a StatefulSet without its pods and creates it again. To
 * read disks that no pod mounts, it creates a pod.
 */
const RECREATE_VERBS: readonly RequiredKubeVerbs[] = [
  ['statefulsets.apps', ['get', 'create', 'delete', 'patch']],
  ['pods', ['create']],
]

/**
 * kdr creates a pod to put a copy on a volume claim, creates a missing claim, and may change a StatefulSet's first
 * ordinal.
 */
const RESTORE_VERBS: readonly RequiredKubeVerbs[] = [
  ['pods', ['create']],
  ['persistentvolumeclaims', ['create']],
  ['statefulsets.apps', ['patch']],
]

/** The permission to scale up a service whose Deployment was scaled to 0. */
const ROLL_VERBS: readonly RequiredKubeVerbs[] = [['deployments.apps/scale', ['update']]]

/**
 * The permissions of a rebuild, which applies manifests, finds applications by their settings, and deletes lost claims.
 */
const REBUILD_VERBS: readonly RequiredKubeVerbs[] = [
  ['horizontalpodautoscalers.autoscaling', ['list']],
  ['configmaps', ['get', 'create', 'patch']],
  ['services', ['create', 'patch']],
  ['poddisruptionbudgets.policy', ['get', 'create', 'patch']],
  ['deployments.apps', ['get', 'create', 'patch']],
  ['persistentvolumeclaims', ['create', 'delete']],
]

/**
 * The permissions to stop and start applications of another namespace. deploy/rbac-applications.yaml grants them there.
 */
const APPLICATION_VERBS: readonly RequiredKubeVerbs[] = [
  ['deployments.apps', ['get', 'list', 'patch']],
  ['pods', ['list']],
  ['horizontalpodautoscalers.autoscaling', ['list']],
]
const STATEFUL_APPLICATION_VERBS: RequiredKubeVerbs = ['statefulsets.apps', ['get', 'list', 'patch']]

const listApplicationPermissions = (applications: readonly string[], ownNamespace: string) =>
  listOtherNamespaces(applications, ownNamespace).flatMap(({ namespace, hasStatefulSets }) =>
    [...APPLICATION_VERBS, ...(hasStatefulSets ? [STATEFUL_APPLICATION_VERBS] : [])].flatMap(([resource, verbs]) =>
      verbs.map((verb) => ({ verb, resource, namespace, isForApplications: true as const })),
    ),
  )

/** The permissions to rebuild a Strimzi cluster from a backup. deploy/rbac-strimzi-rebuild.yaml grants them. */
const SAVED_RESOURCES_VERBS: readonly RequiredKubeVerbs[] = [
  ['pods', ['delete']],
  ['pods/exec', ['get', 'create']],
  ['leases.coordination.k8s.io', ['get', 'create', 'update']],
  ['deployments.apps', ['get', 'patch', 'delete']],
  ['statefulsets.apps', ['get', 'patch']],
  ['horizontalpodautoscalers.autoscaling', ['list']],
  ['namespaces', ['create'], 'cluster'],
  ['configmaps', ['get', 'create']],
  ['secrets', ['get', 'create', 'delete']],
  ['persistentvolumes', ['patch'], 'cluster'],
  ['persistentvolumeclaims', ['create', 'delete']],
  ['kafkas.kafka.strimzi.io', ['list', 'create', 'patch']],
  ['kafkatopics.kafka.strimzi.io', ['list', 'create', 'patch']],
  ['kafkanodepools.kafka.strimzi.io', ['list', 'create']],
  ['kafkausers.kafka.strimzi.io', ['list', 'create']],
  ['kafkas.kafka.strimzi.io/status', ['patch']],
  ['kafkanodepools.kafka.strimzi.io/status', ['patch']],
  ['strimzipodsets.core.strimzi.io', ['list', 'delete']],
]

/** The permissions to run kdr itself as a Job in the cluster. deploy/rbac-workers.yaml grants them. */
const WORKER_VERBS: readonly RequiredKubeVerbs[] = [
  ['jobs.batch', ['create', 'get', 'list', 'delete']],
  ['pods', ['list']],
  ['pods/log', ['get']],
  ['events', ['list']],
  ['persistentvolumeclaims', ['list']],
]

/**
 * The permissions to change nodes under Strimzi, from deploy/rbac-strimzi.yaml. No run requires them: without them, kdr
 * leaves Strimzi's pods alone.
 */
const STRIMZI_VERBS: readonly RequiredKubeVerbs[] = [
  ['kafkas.kafka.strimzi.io', ['list', 'patch']],
  ['kafkas.kafka.strimzi.io/status', ['patch']],
  ['kafkanodepools.kafka.strimzi.io', ['list', 'patch']],
  ['strimzipodsets.core.strimzi.io', ['list', 'patch']],
]

/** The permissions for each kind of work. `look` only reads, and `everything` includes a rebuild. */
const VERBS_BY_NEED: Readonly<Record<PermissionScope, readonly RequiredKubeVerbs[]>> = {
  look: READ_VERBS,
  recover: [...READ_VERBS, ...RECOVER_VERBS],
  recreate: [...READ_VERBS, ...RECOVER_VERBS, ...RECREATE_VERBS],
  restore: [...READ_VERBS, ...RECOVER_VERBS, ...RESTORE_VERBS],
  roll: [...READ_VERBS, ...RECOVER_VERBS, ...ROLL_VERBS],
  everything: [...READ_VERBS, ...RECOVER_VERBS, ...RECREATE_VERBS, ...ROLL_VERBS, ...REBUILD_VERBS],
  'saved-resources': [...READ_VERBS, ...SAVED_RESOURCES_VERBS],
  workers: WORKER_VERBS,
  operator: STRIMZI_VERBS,
  // No run requires it: without deploy/rbac-keep-volumes.yaml, kdr prints the command.
  'keep-volumes': [['persistentvolumes', ['patch'], 'cluster']],
  // These depend on the Kafka listener's Secrets, so `checkKubePermissions` adds them. See deploy/rbac-secrets.yaml.
  login: [],
}

export const listRequiredRbacVerbs = (need: PermissionScope) =>
  VERBS_BY_NEED[need].flatMap(([resource, verbs, scope = 'namespace' as const]) =>
    verbs.map((verb) => ({ verb, resource, scope })),
  )

/** Splits a name such as `statefulsets.apps/scale` into its group, resource and subresource. */
const parseReviewResource = (
  text: string,
): { readonly group: string; readonly resource: string; readonly subresource?: string } => {
  const [qualifiedName = '', subresource] = text.split('/')
  const [resource = '', ...group] = qualifiedName.split('.')
  return { group: group.join('.'), resource, ...omitUndefined({ subresource }) }
}

const reviewAccess = async (
  client: KubeClient,
  permission: Omit<PlatformPermission, 'allowed'>,
  signal: AbortSignal,
): Promise<PlatformPermission> => {
  const by = 'SelfSubjectAccessReview'
  const { verb, resource, namespace } = permission
  // RBAC checks `get` on a namespace inside that namespace, by its name.
  const name =
    resource === 'namespaces' && namespace !== null ? { name: namespace } : omitUndefined({ name: permission.name })
  const resourceAttributes = {
    verb,
    ...parseReviewResource(resource),
    ...name,
    ...(namespace === null ? {} : { namespace }),
  }
  const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectAccessReview', spec: { resourceAttributes } }
  const action = { verb: 'create', resource: 'selfsubjectaccessreviews.authorization.k8s.io', namespace: null }

  const review = async (): Promise<Known<boolean>> => {
    const { status } = await client.call(signal, action, (options) =>
      client.authorization.createSelfSubjectAccessReview({ body }, options),
    )
    const error = status?.evaluationError
    return status === undefined || (!status.allowed && error !== undefined)
      ? unknown(error ?? 'no status came back', by)
      : known(status.allowed, by)
  }

  return {
    ...permission,
    allowed: await review().catch(unlessAborted(signal, (error) => unknown(errorMessage(error), by))),
  }
}

/** A burst of reviews would slow down an API server that is already in trouble. */
const PARALLEL_ACCESS_REVIEWS = 5

const reviewAll = (
  client: KubeClient,
  permissions: readonly Omit<PlatformPermission, 'allowed'>[],
  signal: AbortSignal,
) => mapConcurrently(permissions, PARALLEL_ACCESS_REVIEWS, (permission) => reviewAccess(client, permission, signal))

/** Checks the permissions to stop and start these applications, as far as they are in other namespaces. */
export const checkApplicationPermissions = (client: KubeClient, names: readonly string[], signal: AbortSignal) =>
  reviewAll(client, listApplicationPermissions(names, client.namespace), signal)

/**
 * Checks all permissions that `need` stands for. A permission whose check fails is unknown. Rejects only
 * with the signal's reason.
 */
export const checkKubePermissions = (
  client: KubeClient,
  need: PermissionScope,
  signal: AbortSignal,
  listener: DeclaredListener | null = null,
  applications: readonly string[] = [],
): Promise<readonly PlatformPermission[]> => {
  const { namespace } = client
  const needed = [
    ...listRequiredRbacVerbs(need).map(({ scope, ...each }) => ({
      ...each,
      namespace: scope === 'cluster' ? null : namespace,
    })),
    ...(need === 'login' ? (listener?.reads ?? []) : []).map((each) => ({ ...each, namespace })),
    ...(need === 'everything' ? listApplicationPermissions(applications, namespace) : []),
  ]
  return reviewAll(client, needed, signal)
}
