// The guards that ask the platform before kdr stops or starts a node. Users know these guards by their ids:
// - OWNER: no other tool manages the node.
// - PDB: its PodDisruptionBudget allows the stop.
// - RETURN: the platform can start it again.
// - CLAIMS: scaling its StatefulSet does not delete volume claims.
//
// The operator can overrule most of these refusals by giving the id to `--force`, because no records are at risk. That
// is never possible for CLAIMS.

import type { Guard, GuardRefusal } from '../../engine/task.ts'
import { advise, asNext, type Message, shellLine } from '../../model/advice.ts'
import type { SurveyWith } from '../../model/facts.ts'
import type { GuardId } from '../../model/guards.ts'
import { isKnownAs, isKnownFalse, valueForDisplay } from '../../model/known.ts'
import { adviseToolPause, type ClusterNode, listBlockingPods } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import { isOutOfService } from '../brokers/status.ts'
import { buildRefusal, buildUnknownRefusal, listNames } from '../findings.ts'
import { isSilentController } from '../quorum/status.ts'
import { isWaitingFor } from '../survey-views.ts'
import { defineGuard, type Refusals } from './define.ts'

/** A broker by its id, or any node by its name. */
export type NodeOrBrokerTarget = { readonly broker: number } | { readonly member: string }

/** Lets the operator overrule a guard that protects only the platform. */
const FORCE_AS_STOP: GuardRefusal['force'] = { as: 'stop', partitions: [] }

/** Builds a refusal that the operator may overrule with `--force`. */
export const buildForcibleRefusal = (
  guard: GuardId,
  because: string,
  protects: readonly string[],
  instead: Message,
): GuardRefusal => buildRefusal(guard, because, protects, instead, { force: FORCE_AS_STOP })

export const buildForcibleUnknown = (guard: GuardId, because: string, protects: readonly string[]): GuardRefusal =>
  buildRefusal(guard, because, protects, undefined, { force: FORCE_AS_STOP, lacksData: true })

type NodeCheck = (now: SurveyWith<'members'>, node: ClusterNode, target: NodeOrBrokerTarget) => Refusals

/** Builds a guard for the target's node. A name that the platform no longer lists has no node to protect. */
const defineNodeGuard = <T extends NodeOrBrokerTarget>(name: GuardId, check: NodeCheck): Guard<T> =>
  defineGuard({
    name,
    needs: ['members'],
    forceUnread: FORCE_AS_STOP,
    check: (now, target: NodeOrBrokerTarget) => {
      const ofBroker = 'broker' in target ? findBrokerNode(now, target.broker) : undefined
      if (ofBroker !== undefined) return check(now, ofBroker, target)
      if (!('member' in target))
        return buildForcibleUnknown(name, `kdr cannot see which node runs broker ${target.broker}`, [])
      const node = findNodeByName(now, target.member)
      return node === undefined ? null : check(now, node, target)
    },
  })

/** Refuses if a tool would undo kdr's changes. A passive tool, such as Helm, acts only when a person runs it. */
const checkUnmanaged = ({ name, owner, operator }: ClusterNode): GuardRefusal | null => {
  if (operator !== undefined) return null
  if (!owner.known)
    return buildForcibleUnknown('OWNER', `kdr cannot see which tool manages ${name}: ${owner.why}`, [name])
  if (owner.value === null || owner.value.isPassive) return null

  const { name: tool, instead, pause } = owner.value
  const because = `${name} is managed by ${tool}, which would undo the changes of kdr or conflict with them`
  return buildForcibleRefusal(
    'OWNER',
    because,
    [name],
    advise`${asNext(instead)}${pause === null ? '' : `; to ${adviseToolPause(owner.value)}`}`,
  )
}

const checkOwner: NodeCheck = (_, node) => {
  // A tool that only reconciles the manifest (`spec`) does not object to a restart. The exception is a scaled-down
  // node, because bringing it back changes the manifest.
  return node.owner.known && node.owner.value?.reconciles === 'spec' && !isWaitingFor(node, 'ScaledDown')
    ? null
    : checkUnmanaged(node)
}

/**
 * Refuses to act on a node that another tool manages (OWNER). Kubernetes operators have their own way to restart a
 * node: kdr uses Strimzi's if it can read its resources, and competes with no other. Argo CD and Flux restore declared
 * values (replicas, templates), but a restart does not change those.
 */
export const noToolManagesNodeGuard = <T extends NodeOrBrokerTarget>(): Guard<T> => defineNodeGuard('OWNER', checkOwner)

/** Refuses to create objects of a cluster if such a tool manages one of its nodes (OWNER). */
export const noToolManagesClusterGuard = <T>(): Guard<T> =>
  defineGuard({
    name: 'OWNER',
    needs: ['members'],
    forceUnread: FORCE_AS_STOP,
    check: ({ members }) =>
      members.value
        .filter(({ volumes }) => volumes.length > 0)
        .map(checkUnmanaged)
        .find((refusal) => refusal !== null) ?? null,
  })

const checkDisruptionBudget: NodeCheck = (now, node, target) => {
  const { disruption, state } = node
  // A stopped node cannot be disrupted.
  if (isKnownAs(state, 'stopped')) return null

  // Restarting a hung node disrupts nothing either, although its Kubernetes operator's probes count it as healthy.
  const isHung = isKnownAs(state, 'paused') || ('broker' in target && isOutOfService(now, target.broker))
  if (node.operator !== undefined && (isHung || isSilentController(now, node))) return null
  if (!disruption.known)
    return buildForcibleUnknown('PDB', `the disruption budgets of ${node.name} could not be read: ${disruption.why}`, [
      node.name,
    ])
  if (disruption.value === null) return null
  return buildForcibleRefusal(
    'PDB',
    disruption.value,
    [node.name],
    'bring the other pods of the budget back first, or change the budget',
  )
}

const REPLICA_SET_KINDS: ReadonlySet<string> = new Set(['ReplicaSet', 'Deployment'])

const checkWorkload = ({ name, workload }: ClusterNode): GuardRefusal | null => {
  if (!workload.known)
    return buildForcibleUnknown('RETURN', `kdr cannot see what would start ${name} again: ${workload.why}`, [name])
  if (workload.value !== null && REPLICA_SET_KINDS.has(workload.value.kind)) {
    const because =
      `${name} belongs to ${workload.value.kind} ${workload.value.name}: ` +
      'the new pod would start next to the old one, on the same disk'
    return buildRefusal('RETURN', because, [name], 'scale it to 0, wait until the pod is deleted, then scale it to 1')
  }
  return null
}

const checkOperatorRuns = ({ name, operator }: ClusterNode): GuardRefusal | null => {
  if (operator === undefined || !isKnownFalse(operator.isRunning)) return null
  const because = `${name} would not be created again: the operator of ${operator.name} does not run`
  return buildForcibleRefusal(
    'RETURN',
    because,
    [name],
    advise`start it first: ${shellLine(operator.commands.restart)}`,
  )
}

const checkKubernetesNode = ({ name, nodeTrouble, machine }: ClusterNode): GuardRefusal | null => {
  // A login for one namespace may never read Kubernetes nodes.
  if (!nodeTrouble.known || nodeTrouble.value === null) return null
  const where = valueForDisplay(machine, null) ?? 'its Kubernetes node'
  const instead = `repair ${where} first (uncordon it, if it was cordoned)`
  return buildForcibleRefusal('RETURN', `${name} could not return to ${where}: ${nodeTrouble.value}`, [name], instead)
}

const checkLowerOrdinals = (node: ClusterNode, all: readonly ClusterNode[]): GuardRefusal | null => {
  const { name } = node
  const blockers = listNames(listBlockingPods(node, all))
  if (blockers.length === 0) return null
  const because =
    `${name} would not be created again while ${blockers.join(', ')} is not ready ` +
    '(podManagementPolicy OrderedReady)'
  return buildForcibleRefusal('RETURN', because, [name], 'repair the pods with lower ordinals first')
}

/** With any other policy than `always`, kdr starts the node itself. */
const checkCanRestart: NodeCheck = (now, node) =>
  node.restartPolicy === 'always'
    ? [
        checkWorkload(node),
        checkOperatorRuns(node),
        checkKubernetesNode(node),
        checkLowerOrdinals(node, now.members.value),
      ]
    : null

/**
 * Refuses a stop if the platform has to start the node again and cannot (RETURN). The restart would otherwise become a
 * permanent outage.
 */
export const canRestartGuard = <T extends NodeOrBrokerTarget>(): Guard<T> => defineNodeGuard('RETURN', checkCanRestart)

/**
 * Refuses a stop that a PodDisruptionBudget forbids (PDB). Deleting a pod does not check the budgets, so kdr keeps to
 * what an eviction would allow (policy/v1).
 */
export const disruptionBudgetGuard = <T extends NodeOrBrokerTarget>(): Guard<T> =>
  defineNodeGuard('PDB', checkDisruptionBudget)

/** Several nodes whose StatefulSets kdr will recreate. */
interface StatefulSetNodesTarget {
  readonly members: readonly string[]
}

const listTargetNodes = (now: Survey, { members: nodes }: StatefulSetNodesTarget): readonly ClusterNode[] =>
  nodes.flatMap((name) => findNodeByName(now, name) ?? [])

/**
 * Refuses to change a StatefulSet that a tool manages (OWNER). The tool would restore it, or fail at its next apply.
 */
export const noToolManagesStatefulSetGuard = <T extends StatefulSetNodesTarget>(): Guard<T> =>
  defineGuard({
    name: 'OWNER',
    needs: ['members'],
    forceUnread: FORCE_AS_STOP,
    check: (now, target) => listTargetNodes(now, target).map(checkUnmanaged),
  })

const buildClaimsRefusal = (
  workload: string,
  when: 'scaled down' | 'deleted',
  protects: string,
  instead = 'set its persistentVolumeClaimRetentionPolicy to Retain',
): GuardRefusal =>
  buildRefusal(
    'CLAIMS',
    `${workload} deletes its volume claims, and so the data, when it is ${when}`,
    [protects],
    instead,
  )

/**
 * Refuses to scale down an application whose volume claims would be deleted. The platform adapter refuses that too, but
 * this check comes before anything is stopped. `retainCommand` is set only if a scale-down deletes the claims.
 */
export const checkApplicationClaims = ({ name, replicas, retainCommand }: KafkaApplication): GuardRefusal | null =>
  retainCommand === undefined || replicas === 0 ? null : buildClaimsRefusal(name, 'scaled down', name, retainCommand)

/**
 * Refuses to scale or recreate a StatefulSet if that may delete the data (CLAIMS; persistentVolumeClaimRetentionPolicy,
 * KEP-1847). This cannot be forced.
 */
export const claimRetentionGuard = <T extends StatefulSetNodesTarget>(): Guard<T> =>
  defineGuard({
    name: 'CLAIMS',
    needs: ['members'],
    check: (now, target) =>
      listTargetNodes(now, target).map(({ name, workload, retainCommand }) => {
        if (!workload.known)
          return buildUnknownRefusal('CLAIMS', `kdr cannot see what creates ${name}: ${workload.why}`, [name])
        const statefulSet = workload.value
        if (statefulSet === null || !(statefulSet.deletesClaims.whenScaled || statefulSet.deletesClaims.whenDeleted))
          return null
        const when = statefulSet.deletesClaims.whenScaled ? 'scaled down' : 'deleted'
        return buildClaimsRefusal(`${statefulSet.kind} ${statefulSet.name}`, when, name, retainCommand)
      }),
  })
