// Guards for the platform: tools that manage a node, and disruption budgets. Both can be forced by name, because they protect order and
// not records.
import type { Guard, GuardRefusal } from '../../engine/step.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { GuardId } from '../../model/guards.ts'
import { valueOr } from '../../model/known.ts'
import { type ClusterNode, listBlockingPods, type ManagingTool } from '../../model/node.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import { buildRefusal, buildUnknownRefusal } from '../findings.ts'

/** A broker by its id, or any node by its name. */
export type NodeOrBrokerTarget = { readonly broker: number } | { readonly member: string }

const findTargetNode = (now: Survey, target: NodeOrBrokerTarget): ClusterNode | undefined =>
  'broker' in target ? findBrokerNode(now, target.broker) : findNodeByName(now, target.member)

/** The operator may overrule a guard that protects only the platform. */
const FORCE_AS_STOP: GuardRefusal['force'] = { as: 'stop', partitions: [] }
export const buildForcibleRefusal = (...refused: Parameters<typeof buildRefusal>): GuardRefusal => ({ ...buildRefusal(...refused), force: FORCE_AS_STOP })
export const buildForcibleUnknown = (...refused: Parameters<typeof buildUnknownRefusal>): GuardRefusal => ({
  ...buildUnknownRefusal(...refused),
  force: FORCE_AS_STOP,
})

/** Only the platform can tell which tool manages a node, and what would start it again. */
const checkPlatformKnown = (guard: GuardId, { members: nodes }: Survey): GuardRefusal | null =>
  nodes.known ? null : buildForcibleUnknown(guard, `the platform could not be read: ${nodes.why}`, [])

const refuseManagedNode = (owner: ManagingTool, node: string): GuardRefusal =>
  buildForcibleRefusal(
    'OWNER',
    `${node} is managed by ${owner.name}, which would undo the changes of kdr or conflict with them`,
    [node],
    `${owner.instead}${owner.pause === null ? '' : `; to pause it during the recovery: ${owner.pause}`}`,
  )

/** A scaled-down node comes back only by a change to its manifest. */
const isScaledDown = ({ waiting }: ClusterNode): boolean => waiting.known && waiting.value?.reason === 'ScaledDown'

const checkOwner = (now: Survey, target: NodeOrBrokerTarget): GuardRefusal | null => {
  const node = findTargetNode(now, target)
  if (node === undefined) return checkPlatformKnown('OWNER', now)
  const { owner } = node
  if (!owner.known) return buildForcibleUnknown('OWNER', `kdr cannot see which tool manages ${node.name}: ${owner.why}`, [node.name])
  if (owner.value === null || (owner.value.minds === 'spec' && !isScaledDown(node))) return null
  return refuseManagedNode(owner.value, node.name)
}

/**
 * OWNER: operators such as Strimzi and Confluent for Kubernetes have their own way to do this, and kdr does not compete with them.
 * Argo CD, Flux and Helm restore declared values (replicas, templates), but a restart does not change those.
 */
export const unmanagedNodeGuard = <T extends NodeOrBrokerTarget>(): Guard<T> => ({ name: 'OWNER', check: checkOwner })

const checkDisruptionBudget = (now: Survey, target: NodeOrBrokerTarget): GuardRefusal | null => {
  const node = findTargetNode(now, target)
  if (node === undefined) return checkPlatformKnown('PDB', now)
  const { disruption, state } = node
  // A stopped node cannot be disrupted.
  if (state.known && state.value === 'stopped') return null
  if (!disruption.known) return buildForcibleUnknown('PDB', `the disruption budgets of ${node.name} could not be read: ${disruption.why}`, [node.name])
  if (disruption.value === null) return null
  return buildForcibleRefusal('PDB', disruption.value, [node.name], 'bring the other pods of the budget back first, or change the budget')
}

const REPLICA_SET_KINDS: ReadonlySet<string> = new Set(['ReplicaSet', 'Deployment'])

const checkCanRestart = (now: Survey, target: NodeOrBrokerTarget): GuardRefusal | null => {
  const node = findTargetNode(now, target)
  if (node === undefined) return checkPlatformKnown('RETURN', now)
  if (node.revives !== 'always') return null
  const { name, workload, nodeTrouble, node: kubernetesNode } = node
  if (!workload.known) return buildForcibleUnknown('RETURN', `kdr cannot see what would start ${name} again: ${workload.why}`, [name])
  if (workload.value !== null && REPLICA_SET_KINDS.has(workload.value.kind)) {
    const because = `${name} belongs to ${workload.value.kind} ${workload.value.name}: the new pod would start next to the old one, on the same disk`
    return { ...buildRefusal('RETURN', because, [name], 'scale it to 0, wait until the pod is deleted, then scale it to 1'), force: null }
  }
  if (nodeTrouble.known && nodeTrouble.value !== null) {
    const where = kubernetesNode.known && kubernetesNode.value !== null ? kubernetesNode.value : 'its Kubernetes node'
    return buildForcibleRefusal(
      'RETURN',
      `${name} could not return to ${where}: ${nodeTrouble.value}`,
      [name],
      `repair ${where} first (kubectl uncordon, if it was cordoned)`,
    )
  }
  const blockers = listBlockingPods(node, valueOr(now.members, [])).map((other) => other.name)
  if (blockers.length === 0) return null
  return buildForcibleRefusal(
    'RETURN',
    `${name} would not be created again while ${blockers.join(', ')} is not ready (podManagementPolicy OrderedReady)`,
    [name],
    'repair the pods with lower ordinals first',
  )
}

/** RETURN: if the platform has to start the node again, it must be able to. Otherwise a restart becomes a permanent outage. */
export const canRestartGuard = <T extends NodeOrBrokerTarget>(): Guard<T> => ({ name: 'RETURN', check: checkCanRestart })

/** PDB: a deletion does not check PodDisruptionBudgets, but an eviction does. kdr keeps to what an eviction would allow (policy/v1). */
export const disruptionBudgetGuard = <T extends NodeOrBrokerTarget>(): Guard<T> => ({ name: 'PDB', check: checkDisruptionBudget })

/** Several nodes whose StatefulSets kdr will recreate. */
interface StatefulSetNodesTarget {
  readonly members: readonly string[]
}

const listTargetNodes = (now: Survey, { members: nodes }: StatefulSetNodesTarget): readonly ClusterNode[] =>
  nodes.flatMap((name) => findNodeByName(now, name) ?? [])

/** OWNER of a StatefulSet: a tool that manages it would restore it, or fail at its next apply. */
export const unmanagedStatefulSetGuard = <T extends StatefulSetNodesTarget>(): Guard<T> => ({
  name: 'OWNER',
  check: (now, target) => {
    for (const { name, owner } of listTargetNodes(now, target)) {
      if (!owner.known) return buildForcibleUnknown('OWNER', `kdr cannot see which tool manages ${name}: ${owner.why}`, [name])
      if (owner.value !== null) return refuseManagedNode(owner.value, name)
    }
    return checkPlatformKnown('OWNER', now)
  },
})

/** CLAIMS: kdr does not scale or recreate a StatefulSet if that may delete the data (persistentVolumeClaimRetentionPolicy, KEP-1847). Cannot be forced. */
export const claimRetentionGuard = <T extends StatefulSetNodesTarget>(): Guard<T> => ({
  name: 'CLAIMS',
  check: (now, target) => {
    for (const { name, workload } of listTargetNodes(now, target)) {
      if (!workload.known) return buildUnknownRefusal('CLAIMS', `kdr cannot see what creates ${name}: ${workload.why}`, [name])
      const statefulSet = workload.value
      if (statefulSet === null || !(statefulSet.deletesClaims.whenScaled || statefulSet.deletesClaims.whenDeleted)) continue
      const when = statefulSet.deletesClaims.whenScaled ? 'scaled down' : 'deleted'
      const policy = JSON.stringify({ spec: { persistentVolumeClaimRetentionPolicy: { whenScaled: 'Retain', whenDeleted: 'Retain' } } })
      const instead = `kubectl patch statefulset ${shellQuote(statefulSet.name)} -p '${policy}'`
      return buildRefusal('CLAIMS', `${statefulSet.kind} ${statefulSet.name} deletes its volume claims, and so the data, when it is ${when}`, [name], instead)
    }
    const unreadable = checkPlatformKnown('CLAIMS', now)
    return unreadable === null ? null : { ...unreadable, force: null }
  },
})
