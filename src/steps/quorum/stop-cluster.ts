// The only recovery that stops brokers: while kdr replaces the metadata tree, no node may elect a leader or register.
// Finds what must stop, guards when kdr may stop it at all, and stops the nodes one by one. `brokers.ts` starts the
// brokers again.
import { act, type Decision, decide, forEach, type Guard, type RunbookPart, type Step, type WriteStep } from '../../engine/step.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { unmanagedNodeGuard } from '../../judgement/guards/platform.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { known } from '../../model/known.ts'
import type { ClusterNode, NodeWorkload } from '../../model/node.ts'
import { findNodeByName, listUnmatchedBrokerNodes, type Survey } from '../../model/survey.ts'
import { projectBrokerDown, projectNode } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { getNodeStatefulSet } from '../brokers/pod-order.ts'
import type { QuorumStepInputs } from './failed-quorum.ts'

/**
 * A stopping broker first asks ZooKeeper for the controller, and waits for an answer without limit (KafkaServer.shutdown,
 * controlledShutdown). So the platform kills it after this time, and it recovers its logs later. The other brokers save their high watermarks meanwhile.
 */
export const NO_QUORUM_STOP_GRACE_MS = seconds(6)

export const quorumLostGuard = <T>(): Guard<T> => ({
  name: 'G5',
  check: (now) => {
    const quorum = getQuorumStatus(now)
    if (quorum.known && quorum.value.held === false) return null
    return quorum.known && quorum.value.held === true
      ? buildRefusal('G5', 'there is a quorum: no broker has to be stopped', [], 'kdr diagnose')
      : buildUnknownRefusal('G5', 'kdr cannot tell whether the quorum is lost', [])
  },
})

export const getNodeRunState = (now: Survey, name: string) => {
  const node = findNodeByName(now, name)
  return node?.state.known === true && node.uid.known ? { state: node.state.value, uid: node.uid.value } : null
}

export interface RunningNodeTarget {
  readonly member: string
  readonly uid: string | null
}

/** Stops a node that cannot shut down cleanly without a quorum, and checks that it no longer runs. */
export const FORCED_STOP_ACTION: Pick<WriteStep<RunningNodeTarget>, 'act' | 'done'> = {
  act: async (world, { member, uid }, signal) => {
    await world.change.platform.stop({ name: member, uid }, { grace: NO_QUORUM_STOP_GRACE_MS, hopeless: true }, signal)
    return undefined
  },
  done: (now, { member, uid }) => {
    const observed = getNodeRunState(now, member)
    if (observed === null) return { state: 'unknown', detail: `${member} could not be read` }
    return observed.uid === uid ? { state: 'not-started', detail: `${member} still runs` } : { state: 'done', detail: `${member} no longer runs` }
  },
}

/** A resumed run checks this again. By then the operator may have started the stopped nodes on purpose. */
export const describeRestoredData = (now: Survey): string | null => {
  const quorum = getQuorumStatus(now)
  const intact = quorum.known ? quorum.value.members.find(({ disk }) => disk === 'intact') : undefined
  return intact === undefined ? null : `${intact.name} has data: the snapshot is in place`
}

/** The StatefulSet as kdr found it, so that it gets its old number of replicas back when its nodes start again. */
interface OriginalStatefulSet {
  readonly kind: string
  readonly name: string
  readonly replicas: number
  readonly members: readonly string[]
}

const isInStatefulSet = (node: ClusterNode | undefined): boolean => getNodeStatefulSet(node) !== null

const isBrokerOrZooKeeper = ({ roles }: ClusterNode): boolean => roles.includes('broker') || roles.includes('zookeeper')

/** A node that the platform would start again at once, without a StatefulSet that can be scaled to 0; null: there is none. */
const findUnstoppableNode = (nodes: readonly ClusterNode[]): string | null =>
  nodes.find((node) => isBrokerOrZooKeeper(node) && node.revives === 'always' && getNodeStatefulSet(node) === null)?.name ?? null

export const listStatefulSetNodes = ({ members }: Survey, name: string): readonly ClusterNode[] =>
  members.known ? members.value.filter((node) => getNodeStatefulSet(node)?.name === name) : []

export const findNamedStatefulSet = (now: Survey, name: string): NodeWorkload | null => getNodeStatefulSet(listStatefulSetNodes(now, name)[0])

/** StatefulSets of brokers and ZooKeeper nodes, those of the brokers first. */
const listStatefulSetsToStop = (nodes: readonly ClusterNode[]): readonly OriginalStatefulSet[] => {
  const toStop = nodes.filter(isBrokerOrZooKeeper).sort((a, b) => Number(a.roles.includes('zookeeper')) - Number(b.roles.includes('zookeeper')))
  const found = new Map<string, OriginalStatefulSet>()
  for (const node of toStop) {
    const set = getNodeStatefulSet(node)
    if (set === null) continue
    const { kind, name, replicas } = set
    found.set(name, { kind, name, replicas, members: [...(found.get(name)?.members ?? []), node.name] })
  }
  return [...found.values()]
}

const stopNode = (id: 'stop-empty-member' | 'stop-broker', name: string): Step =>
  act<RunningNodeTarget>({
    id,
    title: id === 'stop-broker' ? 'Stop the broker' : 'Stop the empty ZooKeeper node',
    why: 'While kdr replaces the metadata, no broker may register, and no ZooKeeper node may elect a leader.',
    effect: 'stop',
    aspects: ['members', 'coordination'],
    budget: { expected: seconds(20), deadline: minutes(5) },
    guards: [unmanagedNodeGuard(), quorumLostGuard()],
    challenge: ({ member }) => member,
    resolve: async (world) => {
      const now = await world.survey()
      const back = describeRestoredData(now)
      if (back !== null) return { nothing: back }
      const observed = getNodeRunState(now, name)
      if (observed === null) return { unknown: `kdr cannot tell whether ${name} runs` }
      return observed.state === 'stopped' ? { nothing: `${name} does not run` } : { target: { member: name, uid: observed.uid } }
    },
    preview: ({ member }, commands) => ({
      sentence: `stop ${member}`,
      changes: [
        id === 'stop-broker'
          ? `partitions that ${member} leads are down until it starts again. Without ZooKeeper it cannot shut down cleanly, so it recovers its logs at the next start`
          : `${member} has no data that could be lost`,
      ],
      commands: [commands.stop(member, NO_QUORUM_STOP_GRACE_MS)],
    }),
    ...FORCED_STOP_ACTION,
    expect: (now, { member }) => {
      const stopped = projectNode(now, member, { state: known('stopped', 'projected'), uid: known(null, 'projected') })
      const broker = now.brokers.known ? now.brokers.value.find((each) => each.member.known && each.member.value === member) : undefined
      return broker === undefined ? stopped : projectBrokerDown(stopped, broker.id)
    },
  })

export const stopEmptyZooKeepers = ({ from }: QuorumStepInputs): RunbookPart =>
  forEach({
    id: 'running-empty',
    title: 'each ZooKeeper node that runs on an empty disk: stop it',
    items: (now) =>
      (from.valueOrNull()?.broken ?? [])
        .filter(({ name }) => getNodeRunState(now, name)?.state !== 'stopped' && !isInStatefulSet(findNodeByName(now, name)))
        .map(({ name }) => ({ key: name, title: name, parts: [stopNode('stop-empty-member', name)] })),
  })

export interface ClusterStopPlan {
  /** Brokers that kdr stops one by one. */
  readonly brokers: readonly { readonly broker: number; readonly member: string }[]
  /** StatefulSets of the other brokers and of ZooKeeper. kdr starts the same number of pods again, one by one. */
  readonly sets: readonly OriginalStatefulSet[]
}

const describeStopPlan = ({ brokers, sets }: ClusterStopPlan): readonly string[] => [
  ...brokers.map(({ member }) => member),
  ...sets.map(({ kind, name }) => `${kind} ${name}`),
]

/** A decision, so that a resumed run continues with the same brokers. */
export const planClusterStop = (): Decision<ClusterStopPlan> =>
  decide<ClusterStopPlan>({
    id: 'find-brokers',
    title: 'Check which brokers have to be stopped',
    why: 'A running broker would treat the restored metadata as its current state.',
    aspects: ['members', 'brokers'],
    budget: { expected: seconds(3), deadline: minutes(1) },
    resolve: async (world) => {
      const now = await world.survey()
      const { brokers, members } = now
      if (!brokers.known || !members.known)
        return { unknown: `the brokers could not be read: ${brokers.known ? (members.known ? '' : members.why) : brokers.why}` }
      const revived = findUnstoppableNode(members.value)
      if (revived !== null)
        return {
          blocked: `the platform starts ${revived} again after every stop, so kdr cannot keep the cluster stopped while it replaces the metadata`,
          hint: 'stop brokers and ZooKeeper with the tools of the platform, put the copy on the disk of the first ZooKeeper node, start the ZooKeeper nodes one by one, then the brokers',
        }
      const unmatched = brokers.value.find(({ member }) => !member.known)
      if (unmatched !== undefined) return { unknown: `kdr cannot see which node runs broker ${unmatched.id}` }
      const nameless = listUnmatchedBrokerNodes(now)
      if (nameless.length > 0) return { unknown: `kdr cannot see which broker runs in ${joinTruncated(nameless)}` }
      const sets = listStatefulSetsToStop(members.value)
      const scaled = new Set(sets.flatMap((set) => set.members))
      const alone = brokers.value.flatMap(({ id, member }) => (member.known && !scaled.has(member.value) ? [{ broker: id, member: member.value }] : []))
      return { target: { brokers: alone, sets } }
    },
    preview: (found) => `stop ${describeStopPlan(found).join(', ')}`,
    summary: (found) => `${describeStopPlan(found).join(', ')} must stop`,
  })

export const stopEachBroker = (found: Decision<ClusterStopPlan>): RunbookPart =>
  forEach({
    id: 'stop-brokers',
    title: 'each broker: stop it',
    items: () =>
      (found.valueOrNull()?.brokers ?? []).map(({ broker, member }) => ({
        key: String(broker),
        title: `broker ${broker}`,
        parts: [stopNode('stop-broker', member)],
      })),
  })
