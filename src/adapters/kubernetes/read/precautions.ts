// Reports the Kubernetes settings that protect the nodes that keep data: probes, grace periods, limits, placement and
// disruption budgets. Each comes with a remedy, the kubectl command that would improve it. If another tool manages the
// pod, there is no command, because that tool would undo it.
import type {
  V1Container,
  V1Node,
  V1Pod,
  V1PodAffinityTerm,
  V1PodDisruptionBudget,
  V1PodSpec,
} from '@kubernetes/client-node'
import { pick } from '../../../collections.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { type Known, known, mapKnown, unknown, valueForDisplay } from '../../../model/known.ts'
import type { ClusterNode, ManagingTool, NodePrecautions, NodeRole, PlatformRemedy } from '../../../model/node.ts'
import { seconds } from '../../../units.ts'
import { resolveMaxHeapBytes } from '../../nodes/environment.ts'
import { parseKubeQuantity } from '../disks/claims.ts'
import type { KubectlScope } from '../kubectl-commands.ts'
import { findPodManagingTool } from './owners.ts'
import {
  type ExpectedPod,
  formatLabelSelector,
  getPodTemplate,
  hasStatefulRole,
  type KubeLabels,
  listExpectedPods,
  matchesObjectSelector,
  type RoleSelectors,
} from './roster.ts'
import type { KubeSnapshot } from './snapshot.ts'

interface KubeRemedySubject {
  readonly entry: ExpectedPod
  /** The node's main container, as the workload's template declares it if there is one. */
  readonly own: V1Container
  readonly labels: KubeLabels
  readonly owner: Known<ManagingTool | null>
  /**
   * The name of the pod's PodDisruptionBudget, or null if kdr sees none. An existing one must be changed, because a
   * second budget for the same pod would block every eviction.
   */
  readonly budget: string | null
}

/** A startup probe that allows 30 min. */
const SLOW_STARTUP_PROBE = { periodSeconds: 10, failureThreshold: 180 }

const buildStartupProbe = ({ livenessProbe = {} }: V1Container) => ({
  ...pick(livenessProbe, ['httpGet', 'tcpSocket', 'grpc', 'exec']),
  ...SLOW_STARTUP_PROBE,
})

/** Builds the remedies for all precautions of a node, whether or not it needs them. */
const buildRemedies = (subject: KubeRemedySubject, { kubectl }: KubectlScope): NodePrecautions['remedies'] => {
  const { entry, own: container, owner } = subject
  const statefulSetName = entry.statefulSet?.metadata?.name
  const manager = valueForDisplay(owner, null)

  /** Builds one remedy. Set `rolls` if its command changes the pod template, which restarts the pods. */
  const remedy = (text: string, command: string | null, rolls = false): PlatformRemedy => {
    if (manager !== null)
      return { advice: `${manager.name} manages these pods. Where it declares them, ${text}`, commands: [] }
    const after = rolls ? '. Kubernetes then restarts the pods one by one' : ''
    return { advice: `${text}${after}`, commands: command === null || statefulSetName === undefined ? [] : [command] }
  }

  const patch = (spec: object): string =>
    kubectl(`patch statefulset ${shellQuote(statefulSetName ?? '')} -p ${shellQuote(JSON.stringify({ spec }))}`)
  const patchTemplate = (spec: object): string => patch({ template: { spec } })

  // The StatefulSet's selector is preferred, because the pods' own labels include some that change with each revision.
  const selectorLabels = entry.statefulSet?.spec?.selector?.matchLabels ?? subject.labels
  const antiAffinityTerm = { topologyKey: HOSTNAME_LABEL, labelSelector: { matchLabels: selectorLabels } }
  const onePodAtATime = shellQuote(JSON.stringify({ spec: { maxUnavailable: 1, minAvailable: null } }))

  return {
    grace: remedy(
      `set terminationGracePeriodSeconds: 120`,
      patchTemplate({ terminationGracePeriodSeconds: 120 }),
      true,
    ),
    start: remedy(
      `add a startupProbe that allows 30 min, or remove the livenessProbe`,
      patchTemplate({ containers: [{ name: container.name, startupProbe: buildStartupProbe(container) }] }),
      true,
    ),
    apart: remedy(
      `require podAntiAffinity by kubernetes.io/hostname`,
      patchTemplate({
        affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [antiAffinityTerm] } },
      }),
      true,
    ),
    evictions: remedy(
      'let a PodDisruptionBudget allow one pod at a time',
      subject.budget === null
        ? kubectl(
            `create poddisruptionbudget ${shellQuote(statefulSetName ?? '')} --max-unavailable=1 ` +
              `--selector=${shellQuote(formatLabelSelector(selectorLabels))}`,
          )
        : kubectl(`patch poddisruptionbudget ${shellQuote(subject.budget)} --type=merge -p ${onePodAtATime}`),
    ),
    claims: remedy(
      'set persistentVolumeClaimRetentionPolicy to Retain',
      patch({ persistentVolumeClaimRetentionPolicy: { whenScaled: 'Retain', whenDeleted: 'Retain' } }),
    ),
    memory: remedy('set KAFKA_HEAP_OPTS to half of the memory limit, or raise the limit', null),
  }
}

const SPEC_SOURCE = 'spec of its pods'
const HOSTNAME_LABEL = 'kubernetes.io/hostname'
/** The labels that name a zone. Older clusters use the second. */
const ZONE_LABELS = ['topology.kubernetes.io/zone', 'failure-domain.beta.kubernetes.io/zone']

/**
 * Returns how long the container may take to start before a probe kills it, or null if none does. It is unknown for a
 * probe that runs a command, which may not depend on Kafka's port.
 */
const computeStartTimeout = ({ startupProbe, livenessProbe }: V1Container): NonNullable<NodePrecautions['start']> => {
  if (livenessProbe === undefined) return known(null, SPEC_SOURCE)
  const probe = startupProbe ?? livenessProbe
  if (probe.exec !== undefined)
    return unknown(`the probe runs a command: ${probe.exec.command?.join(' ') ?? ''}`, SPEC_SOURCE)
  return known(
    seconds((probe.initialDelaySeconds ?? 0) + (probe.periodSeconds ?? 10) * (probe.failureThreshold ?? 3)),
    SPEC_SOURCE,
  )
}

/** Returns whether the scheduler keeps pods with these labels on different Kubernetes nodes. */
const getAntiAffinity = (spec: V1PodSpec, labels: KubeLabels): NonNullable<NodePrecautions['apart']> => {
  const separates = ({ topologyKey, labelSelector }: V1PodAffinityTerm) =>
    topologyKey === HOSTNAME_LABEL && matchesObjectSelector(labelSelector, labels)
  const anti = spec.affinity?.podAntiAffinity
  const spread = (spec.topologySpreadConstraints ?? []).filter(separates)
  if (anti?.requiredDuringSchedulingIgnoredDuringExecution?.some(separates)) return 'always'
  if (spread.some(({ whenUnsatisfiable }) => whenUnsatisfiable === 'DoNotSchedule')) return 'always'
  const prefersApart = anti?.preferredDuringSchedulingIgnoredDuringExecution?.some(({ podAffinityTerm }) =>
    separates(podAffinityTerm),
  )
  return prefersApart || spread.length > 0 ? 'preferred' : 'never'
}

/** A container without a limit of its own has that of its pod. */
const getMemoryLimit = (container: V1Container, pod: V1PodSpec): NodePrecautions['memory'] => {
  const limit = container.resources?.limits?.['memory'] ?? pod.resources?.limits?.['memory']
  if (limit === undefined) return known(null, SPEC_SOURCE)
  const bytes = parseKubeQuantity(limit)
  return bytes === null
    ? unknown(`its memory limit ${limit} has a unit that kdr does not know`, SPEC_SOURCE)
    : known(bytes, SPEC_SOURCE)
}

/** A template without a limit does not count, because a LimitRange gives each of its pods the same one. */
export const findRaisedMemoryLimit = (entry: ExpectedPod): Pick<ClusterNode, 'raisedMemoryLimit'> => {
  const [podBytes, templateBytes] = [entry.pod?.spec, getPodTemplate(entry)?.spec].map((spec) => {
    const container = spec?.containers.find(({ name }) => name === entry.container?.name)
    return spec && container && valueForDisplay(getMemoryLimit(container, spec), null)
  })
  return podBytes && templateBytes && podBytes > templateBytes ? { raisedMemoryLimit: { podBytes, templateBytes } } : {}
}

const getHeapSize = (container: V1Container, roles: readonly NodeRole[]): NodePrecautions['heap'] => {
  const variable = container.env?.find(({ name }) => name === 'KAFKA_HEAP_OPTS')
  if (variable?.valueFrom !== undefined) return unknown('KAFKA_HEAP_OPTS has another source', SPEC_SOURCE)
  return known(resolveMaxHeapBytes(variable?.value, roles), SPEC_SOURCE)
}

const findBudget = (labels: KubeLabels, all: readonly V1PodDisruptionBudget[]) =>
  all.find(({ spec }) => matchesObjectSelector(spec?.selector, labels))

/** Returns how many pods the budget lets maintenance stop at once. The value is null if the pod has no budget. */
const getAllowedEvictions = (
  labels: KubeLabels,
  budgets: Known<readonly V1PodDisruptionBudget[]>,
): NonNullable<NodePrecautions['evictions']> =>
  mapKnown(budgets, (all) => {
    const budget = findBudget(labels, all)
    if (budget === undefined) return null
    const { expectedPods = 0, desiredHealthy = 0 } = budget.status ?? {}
    return { by: `PodDisruptionBudget ${budget.metadata?.name}`, atOnce: Math.max(0, expectedPods - desiredHealthy) }
  })

const getZone = (pod: V1Pod | null, nodes: Known<readonly V1Node[]>): NonNullable<NodePrecautions['zone']> => {
  const name = pod?.spec?.nodeName
  if (name === undefined) return unknown('it runs on no Kubernetes node', SPEC_SOURCE)
  return mapKnown(nodes, (all) => {
    const labels = all.find(({ metadata }) => metadata?.name === name)?.metadata?.labels ?? {}
    return ZONE_LABELS.map((key) => labels[key]).find((zone) => zone !== undefined) ?? null
  })
}

const buildNodePrecautions = (
  entry: ExpectedPod,
  snapshot: KubeSnapshot,
  context: KubectlScope,
): NodePrecautions | null => {
  const { name, roles, pod, statefulSet, container } = entry
  const template = statefulSet?.spec?.template
  const spec = template?.spec ?? pod?.spec
  if (spec === undefined || container === undefined) return null

  const labels = template?.metadata?.labels ?? pod?.metadata?.labels ?? {}
  // The template is read instead of the pod, so that a change counts before it has reached all pods.
  const declaredContainer = spec.containers.find((each) => each.name === container.name) ?? container
  const budget = findBudget(labels, valueForDisplay(snapshot.budgets, []))?.metadata?.name ?? null

  return {
    member: name,
    grace: known(seconds(spec.terminationGracePeriodSeconds ?? 30), SPEC_SOURCE),
    start: computeStartTimeout(declaredContainer),
    heap: getHeapSize(declaredContainer, roles),
    memory: getMemoryLimit(declaredContainer, spec),
    apart: getAntiAffinity(spec, labels),
    zone: getZone(pod, snapshot.nodes),
    evictions: getAllowedEvictions(labels, snapshot.budgets),
    remedies: buildRemedies(
      {
        entry,
        own: declaredContainer,
        labels,
        owner: findPodManagingTool(entry, snapshot, context),
        budget,
      },
      context,
    ),
  }
}

export const listKubePrecautions = (
  snapshot: KubeSnapshot,
  selectors: RoleSelectors,
  context: KubectlScope,
): readonly NodePrecautions[] => {
  // A StatefulSet that was scaled down for good has claims left, but no node to check.
  const dataNodes = listExpectedPods(snapshot, selectors).filter(
    ({ roles, absent }) => hasStatefulRole(roles) && absent?.reason !== 'ScaledDown',
  )
  return dataNodes.flatMap((entry) => buildNodePrecautions(entry, snapshot, context) ?? [])
}
