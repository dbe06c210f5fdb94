// Builds the Kubernetes service accounts, Roles and network policy for the pods in which kdr runs backups, restores and
// drills.
import { errorHint, errorMessage, hasCode, KdrError, onCode } from '../../../../errors.ts'
import { buildRoleRules } from '../../../../judgement/kubernetes.ts'
import type { ChosenCluster } from '../../../../operations/world.ts'
import { seconds } from '../../../../units.ts'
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

interface PodAccount {
  readonly name: string
  readonly namespace: string
}

/**
 * Names the Role of an account in a cluster's namespace. The account of --in-cluster has the same name there, so the
 * Role of an account from another namespace needs a name of its own.
 */
const nameRole = (account: PodAccount, namespace: string): string =>
  account.namespace === namespace ? account.name : `${account.name}-from-${account.namespace}`

/** A Role or ClusterRole, and its binding to a service account. */
const buildBoundRole = (
  kind: string,
  metadata: { readonly name: string; readonly namespace?: string; readonly labels: typeof INSTALL_LABELS },
  rules: readonly object[],
  account: PodAccount,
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

const LOGIN_READ_TIMEOUT_MS = seconds(30)

/** Lists what the pods must read for the login and for a backup. Throws if the platform does not say. */
const listLoginReads = (invocation: Invocation) =>
  withWorld(invocation, 'read', async ({ ports: { platform, clock }, surveyTimeout }) => {
    const { signal } = invocation.interruption
    const startDeadline = () => clock.deadline(Math.max(surveyTimeout, LOGIN_READ_TIMEOUT_MS), signal)
    // The world opens even if it could not list the nodes, which name the listener.
    await platform.members(startDeadline())
    const error = platform.listener?.getReadError() ?? null
    if (error !== null) throw error
    const login = platform.listener?.current()?.reads ?? []
    // Backups are complete without these reads, so a user who may not list workloads still gets the other Roles.
    const ofNodes = (await platform.rebuild?.facts?.listReads?.(startDeadline()).catch(onCode(null, 'forbidden'))) ?? []
    if (login.length === 0) return ofNodes
    const store = findBackupStore(invocation)
    const encrypted = store !== null && (store.settings.recipients.length > 0 || store.settings.hasPassphrase)
    const saved = await platform.rebuild?.saved?.listReads(encrypted, startDeadline())
    return [...login, ...ofNodes, ...(saved ?? [])]
  })

/**
 * Builds the Role that lets pods read the Kafka listener's settings, the Secrets with the login, and the Kubernetes
 * resources that a backup saves. It connects to the cluster to learn their names, and throws with the exit `unknown`
 * if it cannot: pods without that Role could make no backup.
 */
export const buildLoginRbac = async (
  invocation: Invocation,
  { settings: { name, kafkaUser } }: ChosenCluster,
  account: PodAccount,
  namespace = account.namespace,
): Promise<readonly KubernetesManifest[]> => {
  const warn = (text: string) => printWrapped(invocation.terminal, `warning: ${text}`)
  const reads = await listLoginReads(invocation).catch((cause: unknown) => {
    invocation.interruption.signal.throwIfAborted()
    // Manifests can be printed on a machine without any access to Kubernetes, unless the login is known to need a Role.
    if (kafkaUser === undefined && hasCode(cause, 'no-kubeconfig', 'kubeconfig-unreadable')) {
      warn("without a kubeconfig, kdr prints no Role for the resources and Secrets of Strimzi or of Bitnami's chart")
      return null
    }
    throw new KdrError(`kdr cannot read which Roles its pods need for ${name}: ${errorMessage(cause)}`, {
      code: 'kubernetes-error',
      exit: 'unknown',
      hint: errorHint(cause) ?? 'kdr has printed no manifest. Run the same command again once Kubernetes answers',
      cause,
    })
  })

  if (kafkaUser !== undefined && !reads?.some(({ resource }) => resource === 'secrets'))
    warn(
      `kdr cannot see which Secrets the login of ${kafkaUser} needs; ` +
        `bind the Role of deploy/rbac-secrets.yaml to the service account ${account.name}`,
    )
  if (reads === null || reads.length === 0) return []

  const metadata = { name: `${nameRole(account, namespace)}-secrets`, namespace, labels: INSTALL_LABELS }
  return buildBoundRole('Role', metadata, buildRoleRules(reads), account)
}

const buildServiceAccount = (account: PodAccount): KubernetesManifest => ({
  apiVersion: 'v1',
  kind: 'ServiceAccount',
  metadata: { ...account, labels: INSTALL_LABELS },
})

/** Builds the Role with which the account reads the cluster in `namespace`, and its binding. */
export const buildBackupRole = (account: PodAccount, namespace: string): readonly KubernetesManifest[] =>
  buildBoundRole(
    'Role',
    { name: nameRole(account, namespace), namespace, labels: INSTALL_LABELS },
    BACKUP_ROLE_RULES,
    account,
  )

/** Builds the empty ConfigMap for the reads that a broker has not answered, and the Role with which pods keep it. */
export const buildOwedAnswersManifests = (name: string, account: PodAccount): readonly KubernetesManifest[] => {
  const metadata = { name, namespace: account.namespace, labels: INSTALL_LABELS }
  const rule = { apiGroups: [''], resources: ['configmaps'], resourceNames: [name], verbs: ['get', 'patch'] }
  return [...buildBoundRole('Role', metadata, [rule], account), { apiVersion: 'v1', kind: 'ConfigMap', metadata }]
}

/** Builds a service account in `namespace`, with a Role in the namespace of the cluster. */
export const buildBackupRbac = (
  name: string,
  namespace: string,
  clusterNamespace = namespace,
): readonly KubernetesManifest[] => [
  buildServiceAccount({ name, namespace }),
  ...buildBackupRole({ name, namespace }, clusterNamespace),
]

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
export const buildDrillRbac = (name: string, namespace: string): readonly KubernetesManifest[] => {
  const [account, labels] = [{ name, namespace }, INSTALL_LABELS]
  return [
    buildServiceAccount(account),
    ...buildBoundRole('Role', { ...account, labels }, DRILL_ROLE_RULES, account),
    ...buildBoundRole('ClusterRole', { name: `${name}-${namespace}`, labels }, DRILL_CLUSTER_ROLE_RULES, account),
  ]
}
