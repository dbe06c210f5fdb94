// Parses the entries of the configuration key `applications` on Kubernetes. An entry names one workload, as
// `shop/deployment/billing`, or the Deployments of a namespace, as `shop/*`. This file also decides which Deployments
// such a pattern leaves out.
import { hostname } from 'node:os'
import type { V1Container, V1Deployment, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { matchesObjectSelector, type RoleSelectors } from '../read/roster.ts'
import { getControllerRef } from '../resources.ts'
import { isClusterWorkload } from './statefulsets.ts'

const KIND_ALIASES: Readonly<Record<string, 'Deployment' | 'StatefulSet'>> = {
  deployment: 'Deployment',
  deployments: 'Deployment',
  deploy: 'Deployment',
  statefulset: 'StatefulSet',
  statefulsets: 'StatefulSet',
  sts: 'StatefulSet',
}

interface KubeWorkloadName {
  readonly namespace: string
  readonly kind: 'Deployment' | 'StatefulSet'
  /** `*` stands for the Deployments of the namespace. */
  readonly name: string
}

export const ALL_DEPLOYMENTS = '*'

/**
 * Parses a name of the configuration: `deployment/billing`, with the namespace before it if that is not the cluster's
 * own, or `shop/*`. A bare name means a Deployment. Returns null if the text names nothing that kdr can scale.
 */
export const parseWorkloadName = (text: string, defaultNamespace: string): KubeWorkloadName | null => {
  if (text.includes(ALL_DEPLOYMENTS)) {
    const namespace = /^([a-z0-9-]+)\/\*$/.exec(text)?.[1]
    return namespace === undefined ? null : { namespace, kind: 'Deployment', name: ALL_DEPLOYMENTS }
  }

  const parts = text.split('/')
  const name = parts.pop() ?? ''
  const kind = KIND_ALIASES[parts.pop()?.toLowerCase() ?? 'deployment']
  const [namespace = defaultNamespace, ...extraParts] = parts
  return name === '' || namespace === '' || kind === undefined || extraParts.length > 0
    ? null
    : { namespace, kind, name }
}

/** Returns the other namespaces that these names refer to, and for each whether a StatefulSet is named there. */
export const listOtherNamespaces = (names: readonly string[], ownNamespace: string) => {
  const workloads = names.flatMap((name) => parseWorkloadName(name, ownNamespace) ?? [])
  const others = new Set(workloads.map(({ namespace }) => namespace).filter((each) => each !== ownNamespace))
  return Array.from(others, (namespace) => ({
    namespace,
    hasStatefulSets: workloads.some((each) => each.namespace === namespace && each.kind === 'StatefulSet'),
  }))
}

/** Returns an image's bare name, such as `kdr` for `registry.example:5000/tools/kdr:0.4.0`. */
const getImageName = ({ image = '' }: V1Container): string => image.replace(/^.*\//, '').replace(/[:@].*$/, '')

const getLabels = ({ metadata, spec }: V1Deployment | V1StatefulSet): Readonly<Record<string, string>> => ({
  ...spec?.template.metadata?.labels,
  ...metadata?.labels,
})

const listContainers = ({ spec }: V1Deployment | V1StatefulSet): readonly V1Container[] =>
  spec?.template.spec?.containers ?? []

/**
 * Returns whether a workload runs kdr, or is one that kdr has created for itself. That includes the workload in which
 * this process runs, whatever its image. `pods` are those of its namespace.
 */
export const isKdrWorkload = (workload: V1Deployment | V1StatefulSet, pods: readonly V1Pod[]): boolean => {
  const labels = getLabels(workload)
  const ownPod = pods.find(({ metadata }) => metadata?.name === hostname())
  return (
    [labels['app.kubernetes.io/name'], labels['app.kubernetes.io/managed-by']].includes('kdr') ||
    listContainers(workload).some((each) => getImageName(each) === 'kdr' || each.command?.[0] === 'kdr') ||
    (ownPod !== undefined && matchesObjectSelector(workload.spec?.selector, ownPod.metadata?.labels ?? {}))
  )
}

const OPERATOR_NAME_PATTERN = /(?:^|-)(?:operator|controller-manager)$/
const OPERATOR_LABELS = ['app.kubernetes.io/name', 'app.kubernetes.io/component', 'control-plane', 'strimzi.io/kind']
const OPERATOR_VARIABLES = ['WATCH_NAMESPACE', 'WATCH_NAMESPACES', 'OPERATOR_NAME', 'STRIMZI_NAMESPACE']

/**
 * Guesses whether a Deployment is an operator, by the conventions of Kubebuilder, the Operator SDK, OLM and Strimzi.
 */
const isOperator = (deployment: V1Deployment): boolean => {
  const [labels, containers] = [getLabels(deployment), listContainers(deployment)]
  const names = [
    deployment.metadata?.name,
    ...OPERATOR_LABELS.map((key) => labels[key]),
    ...containers.map(getImageName),
  ]
  return (
    names.some((name = '') => OPERATOR_NAME_PATTERN.test(name)) ||
    'olm.owner' in labels ||
    containers.some(({ env = [] }) => env.some(({ name }) => OPERATOR_VARIABLES.includes(name))) ||
    containers.some(({ args = [] }) => args.some((arg) => /^--(?:enable-)?leader-elect/.test(arg)))
  )
}

/** Why `NAMESPACE/*` does not select this Deployment, or null if it does. `pods` are those of its namespace. */
export const explainUnselected = (
  deployment: V1Deployment,
  pods: readonly V1Pod[],
  selectors: RoleSelectors,
): string | null => {
  if (isKdrWorkload(deployment, pods)) return 'kdr itself'
  if (isOperator(deployment)) return 'an operator'
  if (isClusterWorkload(deployment, selectors)) return 'a node of Kafka or ZooKeeper'

  // A Deployment with an owner is left out, because that operator would scale it up again.
  const owner = getControllerRef(deployment.metadata)
  return owner === undefined ? null : `run by the operator of ${owner.kind} ${owner.name}`
}
