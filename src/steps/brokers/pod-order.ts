// With podManagementPolicy OrderedReady a StatefulSet creates a pod only when every pod with a lower ordinal is ready.
// A pod that never becomes ready blocks the broker that has the data. The policy cannot be changed in place, so kdr
// recreates the StatefulSet without touching its pods, and restores the policy at the end. It does not if it can scale
// the StatefulSet up one pod at a time.
//
// A "set" is a StatefulSet.

import { compact, unique } from '../../collections.ts'
import { nameManifestFile } from '../../engine/cut-off-sets.ts'
import {
  act,
  type Decision,
  decide,
  doneWith,
  type Guard,
  type Task,
  type TaskProgress,
  waitFor,
} from '../../engine/task.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { joinTruncated, listNames } from '../../judgement/findings.ts'
import { listUnsafeFullDiskBrokers } from '../../judgement/full-disks.ts'
import { defineGuard, prefixRefusals } from '../../judgement/guards/define.ts'
import { claimRetentionGuard, noToolManagesStatefulSetGuard } from '../../judgement/guards/platform.ts'
import { recordLossOnNodesGuard } from '../../judgement/guards/replicas.ts'
import { checkNodesStartingTogether, hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { compareOfflinePartitions } from '../../judgement/loss/compare-replicas.ts'
import { planStartOrder } from '../../judgement/plans/start-order.ts'
import { isWaitingFor, listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { findUnreadBrokerNode } from '../../judgement/unread-facts.ts'
import { advise, kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import {
  type ClusterNode,
  getNodeStatefulSet,
  hasOldRevision,
  listBlockingPods,
  parsePodOrdinal,
} from '../../model/node.ts'
import { formatPartition, listElectableReplicas } from '../../model/partitions.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import { formatKubectl } from '../../ports/platform.ts'
import { projectNode, projectPodOrdering } from '../../survey/projection.ts'
import { type Instant, minutes, seconds } from '../../units.ts'
import type { BrokerOutage } from '../outage/dead-brokers.ts'
import { surveyUntil } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { canDisableUncleanElection } from '../replicas/unclean-election.ts'

interface BlockedStatefulSet {
  readonly set: string
  /** The nodes whose next pod waits for lower ordinals, each with its broker. */
  readonly members: readonly { readonly member: string; readonly broker: number }[]
  /** One sentence for each blocked pod. */
  readonly because: readonly string[]
}

interface PodOrderCheck {
  readonly blocked: readonly BlockedStatefulSet[]
}

/** Whether the node has no pod, because the pod waits for lower ordinals or the StatefulSet was scaled down. */
const isPodMissing = ({ state, uid, waiting }: ClusterNode): boolean =>
  isKnownAs(state, 'stopped') &&
  isKnownAs(uid, null) &&
  waiting.known &&
  ['ScaledDown', 'NotCreated'].includes(waiting.value?.reason ?? '')

/** Returns the leaderless partitions that only this broker can lead. */
const listPartitionsAwaiting = (now: SurveyWith<'partitions'>, broker: number): readonly string[] =>
  listAllPartitions(now).flatMap((row) =>
    row.leader < 0 && listElectableReplicas(row)?.join() === String(broker) ? [formatPartition(row)] : [],
  )

const describeBlockedPod = (
  now: Survey,
  node: ClusterNode,
  broker: number,
  blockers: readonly ClusterNode[],
): string => {
  const awaiting = hasFacts(now, 'partitions') ? listPartitionsAwaiting(now, broker) : []
  const needed =
    awaiting.length === 0 ? '' : `; only this broker is in the last known ISR of ${joinTruncated(awaiting)}`
  const states = blockers.map(
    ({ name, state, waiting }) =>
      `${name} (${valueForDisplay(waiting, null)?.reason ?? valueForDisplay(state, 'state not known')})`,
  )
  const condition = `${joinTruncated(states)} ${states.length === 1 ? 'is' : 'are'} ready`
  return `${node.name} (broker ${broker}) waits until ${condition} (podManagementPolicy OrderedReady)${needed}`
}

/** Lists the pods before this scaled-down one in its OrderedReady StatefulSet. */
const listLowerPods = (now: SurveyWith<'members'>, node: ClusterNode | undefined): readonly ClusterNode[] => {
  const set = getNodeStatefulSet(node)
  if (node === undefined || set?.ordered !== true || !isWaitingFor(node, 'ScaledDown')) return []
  return now.members.value.filter(
    (other) => getNodeStatefulSet(other)?.name === set.name && parsePodOrdinal(other.name) < parsePodOrdinal(node.name),
  )
}

/**
 * Returns the pods with lower ordinals that keep this node from getting the new pod that it needs. kdr starts a
 * crashing pod by deleting it. So such a pod is blocked too by the pods whose disks stay full until it has started.
 * With `forSpeed`, every pod counts for which it would have to wait.
 */
const listPodsInTheWay = (
  now: SurveyWith<'members' | 'brokers'>,
  node: ClusterNode,
  forSpeed = false,
): readonly ClusterNode[] => {
  const unready = listLowerPods(now, node).filter(({ isUnready }) => isUnready)
  const blockers = unique([...listBlockingPods(node, now.members.value), ...unready])
  if (blockers.length === 0 || forSpeed || isPodMissing(node) || hasOldRevision(node)) return blockers

  // kdr makes no room yet on the full disk of a broker that would then start by itself and could lead without all
  // records. That broker's pod stays unready until then.
  const unsafe = canDisableUncleanElection(now) ? [] : listUnsafeFullDiskBrokers(now)
  const postponed = unsafe.map((broker) => findBrokerNode(now, broker)?.name)
  return postponed.includes(node.name) ? [] : blockers.filter(({ name }) => postponed.includes(name))
}

const findBlockedStatefulSets = (
  now: SurveyWith<'members' | 'brokers'>,
  brokers: readonly number[],
  forSpeed: boolean,
): readonly BlockedStatefulSet[] => {
  const sets = new Map<string, BlockedStatefulSet>()
  for (const broker of brokers) {
    const node = findBrokerNode(now, broker)
    const set = getNodeStatefulSet(node)
    const blockers = node === undefined ? [] : listPodsInTheWay(now, node, forSpeed)
    if (node === undefined || set === null || blockers.length === 0) continue
    const found = sets.get(set.name) ?? { set: set.name, members: [], because: [] }
    const because = [...found.because, describeBlockedPod(now, node, broker, blockers)]
    sets.set(set.name, { ...found, members: [...found.members, { member: node.name, broker }], because })
  }
  return [...sets.values()]
}

type PodSurvey = SurveyWith<'members' | 'brokers'>

/**
 * Whether a pod waits for another that kdr does not start before it by scaling up. `order` names the nodes to start.
 */
const isBlockedInOrder = (now: PodSurvey, node: ClusterNode, order: readonly string[]): boolean => {
  const blockers = listPodsInTheWay(now, node)
  if (!isWaitingFor(node, 'ScaledDown') || !order.includes(node.name)) return blockers.length > 0
  // A blocker that runs may be ready by the time of this start. `unblockPod` looks at it then.
  const earlier = order.slice(0, order.indexOf(node.name))
  return blockers.some(({ name, state }) => !earlier.includes(name) && !isKnownAs(state, 'running'))
}

const listBrokersToStart = ({ dead, gone }: BrokerOutage): readonly number[] =>
  dead.map(({ broker }) => broker).filter((broker) => !gone.includes(broker))

/** Names the nodes in the order in which the run expects to start them. Without the partitions, it expects none. */
const predictStartOrder = (now: PodSurvey, outage: BrokerOutage, disks: ReplicaDisks): readonly string[] => {
  if (!now.partitions.known) return []
  const brokers = listBrokersToStart(outage).filter((broker) => !isBrokerUp(now, broker))
  const { order } = planStartOrder(now, brokers, 'too', compareOfflinePartitions(now, disks.facts(), brokers))
  return order.flatMap(({ broker }) => findBrokerNode(now, broker)?.name ?? [])
}

const listBlockedNodes = (blocked: readonly BlockedStatefulSet[]): readonly string[] =>
  blocked.flatMap(({ members }) => members.map(({ member }) => member))

/** Whether the last known ISRs can be read, so that the message can name the partitions that wait for a broker. */
const hasLastKnownIsrs = (now: Survey): boolean =>
  hasFacts(now, 'partitions') &&
  listAllPartitions(now).every((row) => row.leader >= 0 || listElectableReplicas(row) !== null)

/** Names a fact that kdr lacks to tell whether these brokers' pods wait. A broker that cannot start does not matter. */
const findUnreadPod = (now: Survey, brokers: readonly number[]) =>
  findUnreadBrokerNode(
    now,
    brokers.filter((broker) => classifyFailure(now, broker).kind !== 'node'),
    (node) => [node.state, node.uid, node.waiting, ...(isPodMissing(node) ? [node.workload] : [])],
  )

const NO_POD_WAITS = 'no pod waits for a lower ordinal'

/** Builds the task that finds the dead brokers whose pods wait for a pod with a lower ordinal. */
export const checkPodOrder = (outage: Decision<BrokerOutage>, forSpeed: boolean): Decision<PodOrderCheck> =>
  decide<PodOrderCheck>({
    id: 'check-order',
    title: 'Check whether a stuck pod with a lower ordinal blocks the others',
    why:
      'With podManagementPolicy OrderedReady a StatefulSet creates a pod only when every lower one is ready. ' +
      'A broken pod blocks the rest.',
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      const brokers = listBrokersToStart(outage.value())
      const now = await surveyUntil(world, hasLastKnownIsrs, { attempts: 3 })
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      return findUnreadPod(now, brokers) ?? { target: { blocked: findBlockedStatefulSets(now, brokers, forSpeed) } }
    },
    preview: ({ blocked }) => ({
      sentence:
        blocked.length === 0 ? NO_POD_WAITS : `lower ordinals block ${joinTruncated(listBlockedNodes(blocked))}`,
      changes: blocked.flatMap(({ because }) => because),
    }),
    isRoutine: ({ blocked }) => blocked.length === 0,
    summary: ({ blocked }) =>
      blocked.length === 0 ? NO_POD_WAITS : blocked.flatMap(({ because }) => because).join('; '),
  })

export interface RecreateSetsTarget {
  readonly sets: readonly { readonly name: string; readonly version: string; readonly replicas: number }[]
  readonly members: readonly string[]
}

/**
 * Returns the pods that would start as soon as the StatefulSet is recreated: those that it has not created yet, and
 * those that still have an old revision.
 */
const listMissingPods = (now: SurveyWith<'members'>, { members, sets }: RecreateSetsTarget): readonly string[] =>
  now.members.value.flatMap((node) => {
    const isReplaced = hasOldRevision(node) && sets.some(({ name }) => name === getNodeStatefulSet(node)?.name)
    return isReplaced || (members.includes(node.name) && isWaitingFor(node, 'NotCreated')) ? [node.name] : []
  })

/** Refuses to recreate a StatefulSet if a pod that would then start at once is not safe to start. */
const missingPodsFitGuard = (disks: ReplicaDisks): Guard<RecreateSetsTarget> =>
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['members'],
    check: (now, target) =>
      listMissingPods(now, target).map((name) => {
        const losses = recordLossOnNodesGuard(disks.facts, () => [name]).check(now, target)
        const stop = adviseStoppingPods('its StatefulSet', now.target, compact([findNodeByName(now, name)]))
        const instead = advise`${stop}, then start the recovery again: kdr then starts one pod at a time`
        const refusals = [
          ...checkNodesStartingTogether(now, [name]),
          ...prefixRefusals(`${name} would start at once`, losses),
        ]
        return refusals.map((refusal) => ({ ...refusal, instead }))
      }),
  })

/**
 * Returns the blocked StatefulSets that must be recreated: those that now create their pods in order if `ordered` is
 * true, and otherwise those that do not.
 */
const buildRecreateTarget = (now: Survey, { blocked }: PodOrderCheck, ordered: boolean): RecreateSetsTarget => {
  const toRecreate = blocked.flatMap(({ set, members }) => {
    const found = members
      .map(({ member }) => getNodeStatefulSet(findNodeByName(now, member)))
      .find((each) => each?.name === set && each.ordered === ordered)
    return found == null ? [] : [{ name: found.name, version: found.version, replicas: found.replicas }]
  })
  return {
    sets: toRecreate,
    members: listBlockedNodes(blocked.filter(({ set }) => toRecreate.some(({ name }) => name === set))),
  }
}

interface PolicyChangeSpec extends Pick<Task, 'id' | 'title' | 'why'> {
  readonly policy: 'Parallel' | 'OrderedReady'
  readonly nothing: string
  /** Returns a test of whether a node of `PodOrderCheck` needs the change now. */
  readonly buildNeedCheck: (now: PodSurvey) => (node: ClusterNode) => boolean
}

/** Builds a task that recreates the affected StatefulSets with another podManagementPolicy, keeping their pods. */
const buildPolicyChangeTask = (
  order: Pick<Decision<PodOrderCheck>, 'value'>,
  disks: ReplicaDisks,
  { policy, nothing, buildNeedCheck, ...spec }: PolicyChangeSpec,
): Task =>
  act<RecreateSetsTarget>({
    ...spec,
    effect: 'delete',
    aspects: ['members', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(5) },
    guards: [noToolManagesStatefulSetGuard(), claimRetentionGuard(), missingPodsFitGuard(disks), hasQuorumGuard()],
    challenge: ({ sets }) => sets.map(({ name }) => name).join(','),
    resolve: async (world) => {
      if (order.value().blocked.length === 0) return { nothing: NO_POD_WAITS }
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const brokers = order.value().blocked.flatMap(({ members }) => members.map(({ broker }) => broker))
      const unread = findUnreadPod(now, brokers) ?? findUnreadBrokerNode(now, brokers, ({ workload }) => [workload])
      if (unread !== null) return unread
      const isNeededFor = buildNeedCheck(now)
      const blocked = order
        .value()
        .blocked.filter(({ members }) =>
          members.flatMap(({ member }) => findNodeByName(now, member) ?? []).some(isNeededFor),
        )
      if (blocked.length === 0) return { nothing: NO_POD_WAITS }
      const target = buildRecreateTarget(now, { blocked }, policy === 'Parallel')
      if (target.sets.length === 0) return { nothing }
      await disks.refresh(world, now, listBrokersOnNodes(now, listMissingPods(now, target)))
      return { target }
    },
    preview: ({ sets }, commands) => ({
      sentence:
        `delete StatefulSet ${joinTruncated(sets.map(({ name }) => name))} without its pods and volume claims, ` +
        `and create it again with podManagementPolicy ${policy}`,
      changes: [
        'pods and volume claims stay: the new StatefulSet adopts them',
        'kdr first saves the manifest in the folder of the run',
      ],
      commands: sets.flatMap(({ name }) => [
        formatKubectl(
          commands,
          `get statefulset ${name} -o yaml > ${name}.yaml  # then set podManagementPolicy: ${policy} in it`,
        ),
        formatKubectl(commands, `delete statefulset ${name} --cascade=orphan`),
        formatKubectl(commands, `create -f ${name}.yaml`),
      ]),
    }),
    act: async (world, { sets }, signal) => {
      const { workloads } = world.change.platform
      if (workloads === null) throw new Error('this platform has no StatefulSets')
      for (const { name, version, replicas } of sets) {
        const save = (manifest: string) => world.saveEvidence(nameManifestFile(spec.id, name), manifest, 'manifest')
        await workloads.recreate({ name, version }, { podManagementPolicy: policy, replicas }, save, signal)
      }
    },
    expect: (now, { sets }) =>
      sets.reduce((after, { name }) => projectPodOrdering(after, name, policy === 'OrderedReady'), now),
    done: (now, { sets, members }) => {
      const current = members.map((name) => getNodeStatefulSet(findNodeByName(now, name)))
      const [unreadable] = sets.filter(({ name }) => !current.some((set) => set?.name === name))
      if (unreadable !== undefined)
        return {
          state: 'unknown',
          detail: advise`StatefulSet ${unreadable.name} could not be read; if it is gone, ${kdr('runs', 'resume')} creates it`,
        }

      // The change is still to be made if a set is ordered and should be Parallel, or the other way round.
      const unchanged = current.some((set) => set?.ordered === (policy === 'Parallel'))
      const isOrdered = unchanged ? policy === 'Parallel' : policy === 'OrderedReady'
      const detail = sets
        .map(({ name }) => `StatefulSet ${name} creates its pods ${isOrdered ? 'in order' : 'in any order'}`)
        .join('; ')
      return { state: unchanged ? 'not-started' : 'done', detail }
    },
  })

const TO_PARALLEL = {
  id: 'free-ordinals',
  title: 'Let the StatefulSet start its pods in any order',
  why:
    'With podManagementPolicy Parallel the broker that has the data can start first. ' +
    'The policy cannot be changed in place.',
  policy: 'Parallel',
  nothing: 'the StatefulSet already starts its pods in any order',
} as const

/**
 * Builds the task that recreates a StatefulSet whose order does not fit the starts, or `forSpeed` if the operator asks.
 */
export const allowParallelPodStart = (
  order: Decision<PodOrderCheck>,
  { outage, disks }: { readonly outage: Decision<BrokerOutage>; readonly disks: ReplicaDisks },
  forSpeed: boolean,
): Task =>
  buildPolicyChangeTask(order, disks, {
    ...TO_PARALLEL,
    buildNeedCheck: (now) => {
      if (forSpeed) return (node) => listPodsInTheWay(now, node, true).length > 0
      const starts = predictStartOrder(now, outage.value(), disks)
      return (node) => isBlockedInOrder(now, node, starts)
    },
  })

/**
 * How long a pod may stay unready once its broker is back. A probe may wait for replicas on the pods that it blocks.
 */
const POD_READY_TIMEOUT_MS = minutes(3)

const checkMinReadyPassed = (now: Survey, pods: readonly string[]): TaskProgress => {
  const young = pods.flatMap((name) => findNodeByName(now, name) ?? []).filter(({ minReadyLeft }) => minReadyLeft)
  if (young.length === 0)
    return { state: 'done', detail: 'no running pod with a lower ordinal is unready', routine: true }
  const detail = `${joinTruncated(listNames(young))} is ready, but not for minReadySeconds yet`
  const remaining = Math.max(...young.map(({ minReadyLeft = 0 }) => minReadyLeft))
  return { state: 'under-way', detail, left: remaining, remaining }
}

const waitForLowerPods = (broker: number): Task =>
  waitFor<{ readonly pods: readonly string[]; readonly since: Instant }>({
    id: 'await-lower-pods',
    title: 'Wait until the pods with lower ordinals are ready',
    why: 'With podManagementPolicy OrderedReady, Kubernetes creates the next pod only then.',
    aspects: ['members'],
    budget: { expected: seconds(20), deadline: POD_READY_TIMEOUT_MS + minutes(5) },
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const lower = listLowerPods(now, findBrokerNode(now, broker))
      const pods = listNames(lower.filter(({ isUnready, minReadyLeft }) => isUnready || minReadyLeft !== undefined))
      if (pods.length > 0) return { target: { pods, since: now.takenAt } }
      return findUnreadPod(now, [broker]) ?? { nothing: 'no running pod with a lower ordinal is unready' }
    },
    preview: ({ pods }) => `wait until ${joinTruncated(pods)} is ready`,
    expect: (now, { pods }) =>
      pods.reduce((after, name) => projectNode(after, name, { isUnready: undefined, minReadyLeft: undefined }), now),
    done: doneWith(['members'], (now, { pods, since }) => {
      const left = pods.filter((name) => findNodeByName(now, name)?.isUnready)
      if (left.length === 0) return checkMinReadyPassed(now, pods)
      const state = now.takenAt - since < POD_READY_TIMEOUT_MS ? 'under-way' : 'done'
      return { state, detail: `${joinTruncated(left)} runs, but is not ready` }
    }),
  })

/**
 * Returns the tasks that recreate the StatefulSet right before this broker's start, if a lower pod has not become
 * ready. They must precede the scaling: a pod that is left waiting would start at some later time, without the guards.
 */
export const unblockPod = (order: Decision<PodOrderCheck>, disks: ReplicaDisks, broker: number): readonly Task[] => {
  const mayWait = order.valueOrNull()?.blocked.some(({ members }) => members.some((each) => each.broker === broker))
  if (mayWait === false) return []
  const buildNeedCheck = (now: PodSurvey) => (node: ClusterNode) =>
    node.name === findBrokerNode(now, broker)?.name &&
    isWaitingFor(node, 'ScaledDown') &&
    listPodsInTheWay(now, node).length > 0
  return [waitForLowerPods(broker), buildPolicyChangeTask(order, disks, { ...TO_PARALLEL, buildNeedCheck })]
}

export const restoreOrderedPodStart = (order: Pick<Decision<PodOrderCheck>, 'value'>, disks: ReplicaDisks): Task =>
  buildPolicyChangeTask(order, disks, {
    id: 'order-ordinals',
    title: 'Let the StatefulSet start its pods in order again',
    why: 'Its manifest says OrderedReady. Kubernetes refuses that manifest while the StatefulSet has another policy.',
    policy: 'OrderedReady',
    nothing: 'the StatefulSet already has its own policy',
    buildNeedCheck: () => () => true,
  })
