// What the pods of kdr may do: the service accounts and Roles of backups and drills, and their network policy.
import type { KubernetesManifest } from '../../../jobs/job-spec.ts'

export const INSTALL_LABELS = { 'app.kubernetes.io/name': 'kdr', 'app.kubernetes.io/managed-by': 'kdr-readiness' }

/**
 * What backups and restores read there: where the brokers are, and the Schema Registry. In the cluster, kdr needs no
 * port-forward.
 */
export const BACKUP_ROLE_RULES = [
  { apiGroups: [''], resources: ['namespaces', 'services', 'pods/log'], verbs: ['get'] },
  { apiGroups: [''], resources: ['pods'], verbs: ['get', 'list'] },
  { apiGroups: [''], resources: ['events', 'persistentvolumeclaims'], verbs: ['list'] },
  { apiGroups: ['apps'], resources: ['statefulsets', 'deployments'], verbs: ['list'] },
  { apiGroups: ['policy'], resources: ['poddisruptionbudgets'], verbs: ['list'] },
  // The lock of a cluster: pods that restore a backup end when their run has no coordinator.
  { apiGroups: ['coordination.k8s.io'], resources: ['leases'], verbs: ['get'] },
]

const RBAC_GROUP = 'rbac.authorization.k8s.io'

/** A service account with a Role in its namespace; with `clusterRules`, also with a ClusterRole. */
const buildRbac = (
  account: string,
  namespace: string,
  rules: readonly object[],
  clusterRules?: readonly object[],
): readonly KubernetesManifest[] => {
  const subjects = [{ kind: 'ServiceAccount', name: account, namespace }]
  const bind = (
    kind: string,
    metadata: { readonly name: string; readonly labels: typeof INSTALL_LABELS },
    rules: readonly object[],
  ) => [
    { apiVersion: `${RBAC_GROUP}/v1`, kind, metadata, rules },
    {
      apiVersion: `${RBAC_GROUP}/v1`,
      kind: `${kind}Binding`,
      metadata,
      roleRef: { apiGroup: RBAC_GROUP, kind, name: metadata.name },
      subjects,
    },
  ]
  const metadata = { name: account, namespace, labels: INSTALL_LABELS }
  const clusterWide =
    clusterRules === undefined
      ? []
      : bind('ClusterRole', { name: `${account}-${namespace}`, labels: INSTALL_LABELS }, clusterRules)
  return [{ apiVersion: 'v1', kind: 'ServiceAccount', metadata }, ...bind('Role', metadata, rules), ...clusterWide]
}

export const buildBackupRbac = (account: string, namespace: string): readonly KubernetesManifest[] =>
  buildRbac(account, namespace, BACKUP_ROLE_RULES)

/** What `--in-cluster` needs there. The network policy only allows traffic, in case other policies forbid it. */
export const buildWorkerManifests = (account: string, namespace: string): readonly KubernetesManifest[] => [
  ...buildBackupRbac(account, namespace),
  {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: account, namespace, labels: INSTALL_LABELS },
    // To the brokers, the Schema Registry, the API server, DNS and the store.
    spec: { podSelector: { matchLabels: { 'app.kubernetes.io/name': 'kdr' } }, policyTypes: ['Egress'], egress: [{}] },
  },
]

/** A drill deletes and creates what it recovers. It may not read Secrets. */
const DRILL_ROLE_RULES = [
  {
    apiGroups: ['', 'apps', 'policy', 'autoscaling', 'coordination.k8s.io'],
    resources: [
      'namespaces',
      'pods',
      'pods/log',
      'pods/exec',
      'pods/portforward',
      'services',
      'configmaps',
      'events',
      'persistentvolumeclaims',
      'persistentvolumeclaims/status',
      'statefulsets',
      'statefulsets/scale',
      'deployments',
      'deployments/scale',
      'poddisruptionbudgets',
      'horizontalpodautoscalers',
      'leases',
    ],
    verbs: ['get', 'list', 'create', 'update', 'patch', 'delete'],
  },
]
const DRILL_CLUSTER_ROLE_RULES = [
  { apiGroups: [''], resources: ['nodes'], verbs: ['get', 'list'] },
  { apiGroups: [''], resources: ['persistentvolumes'], verbs: ['list', 'patch', 'delete'] },
]

/** The permissions of drills, in the namespace of the lab only; Kubernetes nodes and volumes belong to no namespace. */
export const buildDrillRbac = (account: string, namespace: string): readonly KubernetesManifest[] =>
  buildRbac(account, namespace, DRILL_ROLE_RULES, DRILL_CLUSTER_ROLE_RULES)
