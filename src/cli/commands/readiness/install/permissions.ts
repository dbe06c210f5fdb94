// Builds the Kubernetes service accounts, Roles and network policy for the pods in which kdr runs backups, restores and
// drills.
import { unlessAborted } from '../../../../errors.ts'
import { buildRoleRules } from '../../../../judgement/kubernetes.ts'
import type { ChosenCluster } from '../../../../operations/world.ts'
import type { Invocation } from '../../../invocation.ts'
import type { KubernetesManifest } from '../../../jobs/job-spec.ts'
import { printWrapped } from '../../../output/text.ts'
import { findBackupStore } from '../../../wiring/backup-store.ts'
import { withWorld } from '../../../wiring/world.ts'

export const INSTALL_LABELS = { 'app.kubernetes.io/name': 'kdr', 'app.kubernetes.io/managed-by': 'kdr-readiness' }

/**
 * The rules that let backups and restores find the brokers and the Schema Registry. Inside the cluster, kdr needs no
 * port-forward.
 */
export const BACKUP_ROLE_RULES = [
  { apiGroups: [''], resources: ['namespaces', 'services', 'pods/log'], verbs: ['get'] },
  { apiGroups: [''], resources: ['pods'], verbs: ['get', 'list'] },
  { apiGroups: [''], resources: ['events', 'persistentvolumeclaims'], verbs: ['list'] },
  { apiGroups: ['apps'], resources: ['statefulsets', 'deployments'], verbs: ['list'] },
  { apiGroups: ['policy'], resources: ['poddisruptionbudgets'], verbs: ['list'] },
  // The cluster's lock is a Lease. Pods that restore a backup read it, and stop if the kdr that started them is gone.
  { apiGroups: ['coordination.k8s.io'], resources: ['leases'], verbs: ['get'] },
]

const RBAC_GROUP = 'rbac.authorization.k8s.io'

/** A Role or ClusterRole, and its binding to a service account. */
const buildBoundRole = (
  kind: string,
  metadata: { readonly name: string; readonly namespace?: string; readonly labels: typeof INSTALL_LABELS },
  rules: readonly object[],
  account: { readonly name: string; readonly namespace: string },
): readonly KubernetesManifest[] => [
  { apiVersion: `${RBAC_GROUP}/v1`, kind, metadata, rules },
  {
    apiVersion: `${RBAC_GROUP}/v1`,
    kind: `${kind}Binding`,
    metadata,
    roleRef: { apiGroup: RBAC_GROUP, kind, name: metadata.name },
    subjects: [{ kind: 'ServiceAccount', ...account }],
  },
]

/**
 * Builds the Role that lets pods read the Kafka listener's settings, the Secrets with the login, and the Kubernetes
 * resources that a backup saves. It connects to the cluster to learn their names.
 */
export const buildLoginRbac = async (
  invocation: Invocation,
  { settings: { kafkaUser } }: ChosenCluster,
  account: { readonly name: string; readonly namespace: string },
): Promise<readonly KubernetesManifest[]> => {
  const { signal } = invocation.interruption
  // `reads` lists the Kubernetes objects that the pods must read. It is undefined if kdr could not find out.
  const reads = await withWorld(invocation, 'read', async ({ ports: { platform, clock }, surveyTimeout }) => {
    const login = platform.listener?.current()?.reads ?? []
    if (login.length === 0) return login
    const store = findBackupStore(invocation)
    const encrypted = store !== null && (store.settings.recipients.length > 0 || store.settings.hasPassphrase)
    const saved = await platform.rebuild?.saved
      ?.listReads(encrypted, clock.deadline(surveyTimeout, signal))
      .catch(unlessAborted(signal, () => []))
    return [...login, ...(saved ?? [])]
  }).catch(unlessAborted(signal, () => undefined))

  if (kafkaUser !== undefined && !reads?.some(({ resource }) => resource === 'secrets'))
    printWrapped(
      invocation.terminal,
      `warning: kdr cannot see which Secrets the login of ${kafkaUser} needs; ` +
        `bind the Role of deploy/rbac-secrets.yaml to the service account ${account.name}`,
    )
  if (reads === undefined || reads.length === 0) return []

  const metadata = { name: `${account.name}-secrets`, namespace: account.namespace, labels: INSTALL_LABELS }
  return buildBoundRole('Role', metadata, buildRoleRules(reads), account)
}

/** A service account with a Role in its namespace; with `clusterRules`, also with a ClusterRole. */
const buildRbac = (
  account: string,
  namespace: string,
  rules: readonly object[],
  clusterRules?: readonly object[],
): readonly KubernetesManifest[] => {
  const subject = { name: account, namespace }
  const metadata = { name: account, namespace, labels: INSTALL_LABELS }
  const clusterWide =
    clusterRules === undefined
      ? []
      : buildBoundRole(
          'ClusterRole',
          { name: `${account}-${namespace}`, labels: INSTALL_LABELS },
          clusterRules,
          subject,
        )

  return [
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata },
    ...buildBoundRole('Role', metadata, rules, subject),
    ...clusterWide,
  ]
}

export const buildBackupRbac = (account: string, namespace: string): readonly KubernetesManifest[] =>
  buildRbac(account, namespace, BACKUP_ROLE_RULES)

/**
 * Builds the objects that `--in-cluster` needs. The network policy restricts nothing: it allows outgoing traffic that
 * another policy might block.
 */
export const buildWorkerManifests = (account: string, namespace: string): readonly KubernetesManifest[] => [
  ...buildBackupRbac(account, namespace),
  {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: account, namespace, labels: INSTALL_LABELS },
    // The pods must reach the brokers, the Schema Registry, the API server, DNS and the backup store.
    spec: { podSelector: { matchLabels: { 'app.kubernetes.io/name': 'kdr' } }, policyTypes: ['Egress'], egress: [{}] },
  },
]

/**
 * The rules for a drill, which deletes and recreates the objects of its test cluster. They do not allow reading
 * Secrets.
 */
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

/**
 * Builds the permissions for drills: a Role in the test cluster's namespace, and a ClusterRole for nodes and volumes.
 */
export const buildDrillRbac = (account: string, namespace: string): readonly KubernetesManifest[] =>
  buildRbac(account, namespace, DRILL_ROLE_RULES, DRILL_CLUSTER_ROLE_RULES)
