// With podManagementPolicy OrderedReady a StatefulSet creates a pod only when every pod with a lower ordinal is ready.
// A pod that never becomes ready blocks the broker that has the data. The policy cannot be changed in place, so kdr
// recreates the StatefulSet without touching its pods, and restores the policy at the end.
import { act, type Decision, decide, type Guard, type GuardRefusal, type Step } from '../../engine/step.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { claimRetentionGuard, unmanagedStatefulSetGuard } from '../../judgement/guards/platform.ts'
import { recordLossGuard } from '../../judgement/guards/replicas.ts'
import { checkBrokerStartOnNode, hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { valueOr } from '../../model/known.ts'
import { type ClusterNode, listBlockingPods, type NodeWorkload } from '../../model/node.ts'
import { formatPartition, listElectableReplicas } from '../../model/partitions.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectPodOrdering } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import type { ReplicaDisks } from '../partitions/replica-disks.ts'
import type { BrokerOutage } from './outage.ts'

interface BlockedStatefulSet {
  readonly set: string
  /** Nodes without a pod that wait for lower ordinals, each with its broker. */
  readonly members: readonly { readonly member: string; readonly broker: number }[]
  /** The reasons, one a line. */
  readonly because: readonly string[]
}

interface PodOrderCheck {
  readonly blocked: readonly BlockedStatefulSet[]
}

export const getNodeStatefulSet = (node: ClusterNode | undefined): NodeWorkload | null =>
  node?.workload.known === true && node.workload.value?.kind === 'StatefulSet' ? node.workload.value : null

/** The node has no pod: the pod waits for lower ordinals, or the StatefulSet was scaled down. */
const hasNoPod = ({ state, uid, waiting }: ClusterNode): boolean =>
  state.known &&
  state.value === 'stopped' &&
  uid.known &&
  uid.value === null &&
  waiting.known &&
  ['ScaledDown', 'NotCreated'].includes(waiting.value?.reason ?? '')

/** Partitions that only this broker can lead. */
const listPartitionsAwaiting = (now: Survey, broker: number): readonly string[] =>
  now.partitions.known
    ? [...now.partitions.value.rows()].filter((row) => row.leader < 0 && listElectableReplicas(row)?.join() === String(broker)).map(formatPartition)
    : []

const describeBlockedPod = (now: Survey, node: ClusterNode, broker: number, blockers: readonly ClusterNode[]): string => {
  const only = listPartitionsAwaiting(now, broker)
  const needed = only.length === 0 ? '' : `; only this broker is in the last known ISR of ${joinTruncated(only)}`
  const states = blockers.map(({ name, state, waiting }) => {
    const reason = waiting.known && waiting.value !== null ? waiting.value.reason : state.known ? state.value : 'state not known'
    return `${name} (${reason})`
  })
  return `${node.name} (broker ${broker}) waits until ${joinTruncated(states)} ${states.length === 1 ? 'is' : 'are'} ready (podManagementPolicy OrderedReady)${needed}`
}

const findBlockedStatefulSets = (now: Survey, brokers: readonly number[]): readonly BlockedStatefulSet[] => {
  const all = valueOr(now.members, [])
  const sets = new Map<string, BlockedStatefulSet>()
  for (const broker of brokers) {
    const node = findBrokerNode(now, broker)
    const set = getNodeStatefulSet(node)
    const blockers = node === undefined ? [] : listBlockingPods(node, all)
    if (node === undefined || set === null || !hasNoPod(node) || blockers.length === 0) continue
    const found = sets.get(set.name) ?? { set: set.name, members: [], because: [] }
    const because = [...found.because, describeBlockedPod(now, node, broker, blockers)]
    sets.set(set.name, { ...found, members: [...found.members, { member: node.name, broker }], because })
  }
  return [...sets.values()]
}

const MAX_SURVEY_ATTEMPTS = 3

/** Reads again while last known ISRs are missing, so that the message names the partitions that wait for a blocked broker. */
const surveyWithLastKnownIsr = async (world: ReadWorld): Promise<Survey> => {
  for (let attempt = 1; ; attempt += 1) {
    const now = await world.survey()
    const complete = now.partitions.known && [...now.partitions.value.rows()].every((row) => row.leader >= 0 || listElectableReplicas(row) !== null)
    if (complete || attempt === MAX_SURVEY_ATTEMPTS) return now
    await world.clock.sleep(seconds(1))
  }
}

export const checkPodOrder = (outage: Decision<BrokerOutage>): Decision<PodOrderCheck> =>
  decide<PodOrderCheck>({
    id: 'check-order',
    title: 'Check whether a stuck pod with a lower ordinal blocks the others',
    why: 'With podManagementPolicy OrderedReady a StatefulSet creates a pod only when every lower one is ready. A broken pod blocks the rest.',
    budget: { expected: seconds(2), deadline: minutes(1) },
    resolve: async (world) => {
      const { dead, gone } = outage.value()
      const brokers = dead.map(({ broker }) => broker).filter((broker) => !gone.includes(broker))
      return { target: { blocked: findBlockedStatefulSets(await surveyWithLastKnownIsr(world), brokers) } }
    },
    preview: ({ blocked }) => ({
      sentence:
        blocked.length === 0
          ? 'no pod waits for a lower ordinal'
          : `lower ordinals block ${joinTruncated(blocked.flatMap(({ members }) => members.map(({ member }) => member)))}`,
      changes: blocked.flatMap(({ because }) => because),
    }),
    summary: ({ blocked }) => (blocked.length === 0 ? 'no pod waits for a lower ordinal' : blocked.flatMap(({ because }) => because).join('; ')),
  })

interface RecreateSetsTarget {
  readonly sets: readonly { readonly name: string; readonly version: string; readonly replicas: number }[]
  readonly members: readonly string[]
}

/** A recreated StatefulSet starts every missing pod at once. */
const listMissingPods = (now: Survey, { members }: RecreateSetsTarget): readonly string[] =>
  members.filter((name) => {
    const waiting = findNodeByName(now, name)?.waiting
    return waiting?.known === true && waiting.value?.reason === 'NotCreated'
  })

const missingPodsFitGuard = (disks: ReplicaDisks): Guard<RecreateSetsTarget> => ({
  name: 'G2',
  check: (now, target): GuardRefusal | null => {
    for (const name of listMissingPods(now, target)) {
      const found = checkBrokerStartOnNode(now, name) ?? recordLossGuard(disks.facts, () => listBrokersOnNodes(now, [name])).check(now, target)
      if (found !== null)
        return {
          ...found,
          because: `${name} would start at once: ${found.because}`,
          instead: `kubectl scale statefulset ${getNodeStatefulSet(findNodeByName(now, name))?.name} --replicas=0, then start the recovery again: kdr then starts one pod at a time`,
        }
    }
    return null
  },
})

type PodManagementPolicy = 'Parallel' | 'OrderedReady'

const buildRecreateTarget = (now: Survey, { blocked }: PodOrderCheck, ordered: boolean): RecreateSetsTarget => {
  const own = blocked.flatMap(({ set, members }) => {
    const found = members.map(({ member }) => getNodeStatefulSet(findNodeByName(now, member))).find((each) => each?.name === set && each.ordered === ordered)
    return found == null ? [] : [{ name: found.name, version: found.version, replicas: found.replicas }]
  })
  const names = new Set(own.map(({ name }) => name))
  return { sets: own, members: blocked.flatMap(({ set, members }) => (names.has(set) ? members.map(({ member }) => member) : [])) }
}

interface PolicyChangeSpec {
  readonly id: 'free-ordinals' | 'order-ordinals'
  readonly title: string
  readonly why: string
  readonly policy: PodManagementPolicy
  readonly nothing: string
}

const buildPolicyChangeStep = (order: Decision<PodOrderCheck>, disks: ReplicaDisks, { id, title, why, policy, nothing }: PolicyChangeSpec): Step =>
  act<RecreateSetsTarget>({
    id,
    title,
    why,
    effect: 'delete',
    aspects: ['members', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(5), deadline: minutes(5) },
    guards: [unmanagedStatefulSetGuard(), claimRetentionGuard(), missingPodsFitGuard(disks), hasQuorumGuard()],
    challenge: ({ sets }) => sets.map(({ name }) => name).join(','),
    resolve: async (world) => {
      if (order.value().blocked.length === 0) return { nothing: 'no pod waits for a lower ordinal' }
      const now = await world.survey()
      if (!now.members.known) return { unknown: `the platform could not be read: ${now.members.why}` }
      const target = buildRecreateTarget(now, order.value(), policy === 'Parallel')
      if (target.sets.length === 0) return { nothing }
      await disks.refresh(world, now, listBrokersOnNodes(now, listMissingPods(now, target)))
      return { target }
    },
    preview: ({ sets }) => ({
      sentence: `delete StatefulSet ${joinTruncated(sets.map(({ name }) => name))} without its pods and volume claims, and create it again with podManagementPolicy ${policy}`,
      changes: ['pods and volume claims stay: the new StatefulSet adopts them', 'kdr first saves the manifest in the folder of the run'],
      commands: sets.flatMap(({ name }) => [
        `kubectl get statefulset ${name} -o yaml > ${name}.yaml  # then set podManagementPolicy: ${policy} in it`,
        `kubectl delete statefulset ${name} --cascade=orphan`,
        `kubectl create -f ${name}.yaml`,
      ]),
    }),
    act: async (world, { sets }, signal) => {
      const { workloads } = world.change.platform
      if (workloads === null) throw new Error('this platform has no StatefulSets')
      for (const { name, version, replicas } of sets)
        await workloads.recreate(
          { name, version },
          { podManagementPolicy: policy, replicas },
          (manifest) => world.saveEvidence(`${id}-${name}.json`, manifest),
          signal,
        )
    },
    expect: (now, { sets }) => sets.reduce((after, { name }) => projectPodOrdering(after, name, policy === 'OrderedReady'), now),
    done: (now, { sets, members }) => {
      const seen = members.map((name) => getNodeStatefulSet(findNodeByName(now, name)))
      const [missing] = sets.filter(({ name }) => !seen.some((set) => set?.name === name))
      if (missing !== undefined)
        return {
          state: 'unknown',
          detail: `StatefulSet ${missing.name} could not be read; if it no longer exists, create it from ${id}-${missing.name}.json in the folder of the run`,
        }
      const left = seen.some((set) => set?.ordered === (policy === 'Parallel'))
      return {
        state: left ? 'not-started' : 'done',
        detail: sets.map(({ name }) => `StatefulSet ${name} creates its pods ${left === (policy === 'Parallel') ? 'in order' : 'in any order'}`).join('; '),
      }
    },
  })

export const allowParallelPodStart = (order: Decision<PodOrderCheck>, disks: ReplicaDisks): Step =>
  buildPolicyChangeStep(order, disks, {
    id: 'free-ordinals',
    title: 'Let the StatefulSet start its pods in any order',
    why: 'With podManagementPolicy Parallel the broker that has the data can start first. The policy cannot be changed in place.',
    policy: 'Parallel',
    nothing: 'the StatefulSet already starts its pods in any order',
  })

export const restoreOrderedPodStart = (order: Decision<PodOrderCheck>, disks: ReplicaDisks): Step =>
  buildPolicyChangeStep(order, disks, {
    id: 'order-ordinals',
    title: 'Let the StatefulSet start its pods in order again',
    why: 'Its manifest says OrderedReady. Kubernetes refuses that manifest while the StatefulSet has another policy.',
    policy: 'OrderedReady',
    nothing: 'the StatefulSet already has its own policy',
  })
