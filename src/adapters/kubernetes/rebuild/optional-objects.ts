// Knows the objects of a deployment that Kafka and its applications start without: those that `kdr readiness install`
// has printed, and roles for other accounts than theirs. If kdr may not apply one, a recovery goes on without it. That
// is usual for a role, because Kubernetes lets nobody grant more than they have.
import type { V1Deployment, V1RoleBinding } from '@kubernetes/client-node'
import { joinTruncated } from '../../../collections.ts'
import { hasCode } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import type { FollowUp } from '../../../model/verdict.ts'
import { isKubeUnauthorized, type KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import type { KubeManifest } from '../objects.ts'
import { listFilesWith, readKubeManifests } from './manifests.ts'

const [INSTALL_LABEL, INSTALL_LABEL_VALUE] = ['app.kubernetes.io/managed-by', 'kdr-readiness']

export const isInstalledByKdr = ({ metadata }: KubeManifest): boolean =>
  metadata.labels?.[INSTALL_LABEL] === INSTALL_LABEL_VALUE

const isRbac = ({ apiVersion }: KubeManifest): boolean => apiVersion.startsWith('rbac.authorization.k8s.io/')

/** Whether the binding applies to the pods of this workload. A group may include any account. */
const bindsPodsOf = (binding: KubeManifest, workload: KubeManifest): boolean => {
  const pod = (workload as V1Deployment).spec?.template?.spec
  if (!pod || isInstalledByKdr(workload)) return false
  return ((binding as Partial<V1RoleBinding>).subjects ?? []).some(({ kind, name, namespace }) =>
    kind === 'ServiceAccount'
      ? name === (pod.serviceAccountName ?? 'default') &&
        (namespace ?? binding.metadata.namespace) === workload.metadata.namespace
      : name.startsWith('system:'),
  )
}

const refersTo = (binding: KubeManifest, { kind, metadata }: KubeManifest): boolean => {
  const { roleRef } = binding as Partial<V1RoleBinding>
  return roleRef?.kind === kind && roleRef.name === metadata.name
}

export const isOptionalManifest = (manifest: KubeManifest, all: readonly KubeManifest[]): boolean => {
  if (isInstalledByKdr(manifest)) return true
  if (!isRbac(manifest)) return false
  const bindings = all.filter((each) => each === manifest || refersTo(each, manifest))
  return !bindings.some((binding) => all.some((workload) => bindsPodsOf(binding, workload)))
}

/**
 * Whether a recovery goes on after the API server has refused this one of `all` manifests. That holds for a Namespace
 * too, which exists by then. The binding of a role that was refused is "not found".
 */
export const canSkipManifest = (manifest: KubeManifest, all: readonly KubeManifest[], error: unknown): boolean => {
  if (isKubeUnauthorized(error)) return false
  if (manifest.kind === 'Namespace') return hasCode(error, 'forbidden')
  const isRefused = hasCode(error, 'forbidden') || ('roleRef' in manifest && hasCode(error, 'not-found'))
  return isRefused && isOptionalManifest(manifest, all)
}

/** Returns the commands that apply the skipped manifests, and change no workload of Kafka or its applications. */
export const adviseOnSkippedManifests = (
  client: KubeClient,
  paths: readonly string[],
  skipped: readonly KubeManifest[],
): readonly (FollowUp & { readonly objects: readonly string[] })[] => {
  const groups = [skipped.filter(isInstalledByKdr), skipped.filter((each) => isRbac(each) && !isInstalledByKdr(each))]
  return groups
    .filter(({ length }) => length > 0)
    .map((manifests) => {
      const files = listFilesWith(paths, manifests, client.namespace)
      const fileFlags = files.map((file) => `-f ${shellQuote(file)}`).join(' ')
      const objects = manifests.map(({ kind, metadata }) => `${kind} ${metadata.name}`)
      const advise = (verb: string, scope: 'cluster' | 'namespace', remark = '') => ({
        objects,
        text: `kdr may not apply ${joinTruncated(objects)}.${remark} Run as an administrator`,
        command: formatClientKubectl(client, `${verb} ${fileFlags}`, scope),
      })
      if (manifests.every(isInstalledByKdr))
        return advise(`apply -l ${INSTALL_LABEL}=${INSTALL_LABEL_VALUE}`, 'cluster')
      // `auth reconcile` applies only roles and bindings, but fails for one that names no namespace.
      return readKubeManifests(files, '').some(({ kind, metadata }) => kind.startsWith('Role') && !metadata.namespace)
        ? advise('create --save-config', 'namespace', ' The command fails only for the objects that exist.')
        : advise('auth reconcile', 'cluster')
    })
}
