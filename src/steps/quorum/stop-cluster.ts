// Stops the whole cluster, so that ZooKeeper's metadata can be replaced with a snapshot. No node may elect a leader or
// register meanwhile. This file finds what must stop, and stops single nodes; scale-down.ts handles StatefulSets, and
// brokers.ts starts the brokers again.

import {
  type Decision,
  decide,
  forEach,
  type Guard,
  type RunbookPart,
  SAMPLE_NAME,
  type Task,
  type TaskResolution,
} from '../../engine/task.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts, listUnmatchedBrokerNodes, type SurveyWith } from '../../model/facts.ts'
import { MAJORITY_GUARD } from '../../model/guards.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode, NodeWorkload } from '../../model/node.ts'
import { getNodeStatefulSet } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { projectBrokerDown } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'
import { buildStopTask, type NodeTarget, observeNode, unknownNodeState } from '../nodes.ts'
import type { QuorumTaskInputs } from './failed-quorum.ts'

/**
 * The options for stopping a node while there is no quorum. A broker that shuts down first asks ZooKeeper for the
 * controller, and without a quorum it waits forever (KafkaServer.shutdown, controlledShutdown). So the platform kills
 * it after a short time, and it recovers its logs at the next start. That time is long enough for the other brokers to
 * save their high watermarks.
 */
export const SHORT_GRACE_STOP_OPTIONS = { grace: seconds(6), skipMinGrace: true } as const

/** Returns the guard that allows a stop only while the quorum is known to be lost. */
export const quorumLostGuard = <T>(): Guard<T> =>
  defineGuard({
    name: MAJORITY_GUARD,
    needs: [],
    check: (now) => {
      const status = getQuorumStatus(now)
      const hasQuorum = status.known ? status.value.hasQuorum : null
      if (hasQuorum === true)
        return buildRefusal(MAJORITY_GUARD, 'there is a quorum: no broker has to be stopped', [], kdr('diagnose'))
      return hasQuorum === false
        ? null
        : buildUnknownRefusal(MAJORITY_GUARD, 'kdr cannot tell whether the quorum is lost', [])
    },
  })

/** Returns the node as the target of a stop, unless it is already stopped. */
export const resolveRunningNode = (now: Survey, name: string): TaskResolution<NodeTarget> => {
  const observed = observeNode(now, name)
  if (observed === null) return unknownNodeState(name)
  return observed.state === 'stopped'
    ? { nothing: `${name} does not run` }
    : { target: { member: name, uid: observed.uid } }
}

/**
 * Returns why no node needs to stop any more, or null if they must stop. If a ZooKeeper node has data, the snapshot is
 * already installed, and a resumed run must not stop the nodes that were started since.
 */
export const findStopSkipReason = (now: Survey): string | null => {
  // While the quorum is unknown, `quorumLostGuard` refuses the stop.
  const intact = valueOrSafeChoice(getQuorumStatus(now), null)?.members.find(({ disk }) => disk === 'intact')
  return intact === undefined ? null : `${intact.name} has data: the snapshot is in place`
}

/** A StatefulSet as kdr found it. Its old number of replicas is restored when its nodes start again. */
interface OriginalStatefulSet extends Pick<NodeWorkload, 'kind' | 'name' | 'replicas'> {
  readonly members: readonly string[]
}

export const isBrokerOrZooKeeper = ({ roles }: ClusterNode): boolean =>
  roles.includes('broker') || roles.includes('zookeeper')

/** Returns a node that the platform always restarts and that has no StatefulSet to scale down, or null. */
const findUnstoppableNode = (nodes: readonly ClusterNode[]): string | null =>
  nodes.find(
    (node) => isBrokerOrZooKeeper(node) && node.restartPolicy === 'always' && getNodeStatefulSet(node) === null,
  )?.name ?? null

export const listStatefulSetNodes = ({ members }: SurveyWith<'members'>, name: string): readonly ClusterNode[] =>
  members.value.filter((node) => getNodeStatefulSet(node)?.name === name)

export const findNamedStatefulSet = (now: SurveyWith<'members'>, name: string): NodeWorkload | null =>
  getNodeStatefulSet(listStatefulSetNodes(now, name)[0])

/** Returns the StatefulSets of the brokers, and then those of ZooKeeper. */
const listStatefulSetsToStop = (nodes: readonly ClusterNode[]): readonly OriginalStatefulSet[] => {
  const toStop = nodes
    .filter(isBrokerOrZooKeeper)
    .sort((a, b) => Number(a.roles.includes('zookeeper')) - Number(b.roles.includes('zookeeper')))
  const sets = new Map<string, OriginalStatefulSet>()
  for (const node of toStop) {
    const set = getNodeStatefulSet(node)
    if (set === null) continue
    const { kind, name, replicas } = set
    sets.set(name, { kind, name, replicas, members: [...(sets.get(name)?.members ?? []), node.name] })
  }
  return [...sets.values()]
}

const stopNode = (id: 'stop-empty-member' | 'stop-broker', name: string): Task =>
  buildStopTask<NodeTarget>({
    id,
    title: id === 'stop-broker' ? 'Stop the broker' : 'Stop the empty ZooKeeper node',
    why: 'While kdr replaces the metadata, no broker may register, and no ZooKeeper node may elect a leader.',
    aspects: ['members', 'coordination'],
    budget: { expected: seconds(20) },
    guards: [noToolManagesNodeGuard(), quorumLostGuard()],
    stop: SHORT_GRACE_STOP_OPTIONS,
    resolve: async (world) => {
      const now = await world.survey()
      const skipReason = findStopSkipReason(now)
      return skipReason === null ? resolveRunningNode(now, name) : { nothing: skipReason }
    },
    describe: ({ member }) => ({
      sentence: `stop ${member}`,
      changes: [
        id === 'stop-broker'
          ? `partitions that ${member} leads are down until it starts again. ` +
            'Without ZooKeeper it cannot shut down cleanly, so it recovers its logs at the next start'
          : `${member} has no data that could be lost`,
      ],
    }),
    expect: (stopped, { member }) => listBrokersOnNodes(stopped, [member]).reduce(projectBrokerDown, stopped),
  })

export const stopEmptyZooKeepers = ({ failedQuorum }: QuorumTaskInputs): RunbookPart =>
  forEach({
    id: 'running-empty',
    title: 'each ZooKeeper node that runs on an empty disk: stop it',
    sample: () => [stopNode('stop-empty-member', SAMPLE_NAME)],
    readsSurvey: true,
    items: (now) =>
      (failedQuorum.valueOrNull()?.broken ?? [])
        .filter(
          ({ name }) =>
            observeNode(now, name)?.state !== 'stopped' && getNodeStatefulSet(findNodeByName(now, name)) === null,
        )
        .map(({ name }) => ({ key: name, title: name, parts: [stopNode('stop-empty-member', name)] })),
  })

export interface ClusterStopPlan {
  /** Brokers that kdr stops one by one. */
  readonly brokers: readonly { readonly broker: number; readonly member: string }[]
  /** StatefulSets of the other brokers and of ZooKeeper. kdr starts the same number of pods again, one by one. */
  readonly sets: readonly OriginalStatefulSet[]
}

const describeStopPlan = ({ brokers, sets }: ClusterStopPlan): string =>
  [...brokers.map(({ member }) => member), ...sets.map(({ kind, name }) => `${kind} ${name}`)].join(', ')

/**
 * Builds the task that decides what must stop. The result is journalled, so a resume continues with the same brokers.
 */
export const planClusterStop = (): Decision<ClusterStopPlan> =>
  decide<ClusterStopPlan>({
    id: 'find-brokers',
    title: 'Check which brokers have to be stopped',
    why: 'A running broker would treat the restored metadata as its current state.',
    aspects: ['members', 'brokers'],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await world.survey()
      const { brokers, members } = now
      if (!brokers.known) return { unknown: `the brokers could not be read: ${brokers.why}` }
      if (!members.known) return { unknown: `the platform could not be read: ${members.why}` }

      const unstoppable = findUnstoppableNode(members.value)
      if (unstoppable !== null)
        return {
          blocked:
            `the platform starts ${unstoppable} again after every stop, ` +
            'so kdr cannot keep the cluster stopped while it replaces the metadata',
          hint:
            'stop brokers and ZooKeeper with the tools of the platform, put the copy on the disk of the first ' +
            'ZooKeeper node, start the ZooKeeper nodes one by one, then the brokers',
        }

      const unmatched = brokers.value.find(({ member }) => !member.known)
      if (unmatched !== undefined) return { unknown: `kdr cannot see which node runs broker ${unmatched.id}` }
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const nameless = listUnmatchedBrokerNodes(now)
      if (nameless.length > 0) return { unknown: `kdr cannot see which broker runs in ${joinTruncated(nameless)}` }

      const sets = listStatefulSetsToStop(members.value)
      const inStatefulSets = new Set(sets.flatMap((set) => set.members))
      const standalone = brokers.value.flatMap(({ id, member }) =>
        member.known && !inStatefulSets.has(member.value) ? [{ broker: id, member: member.value }] : [],
      )
      return { target: { brokers: standalone, sets } }
    },
    preview: (stopPlan) => `stop ${describeStopPlan(stopPlan)}`,
    summary: (stopPlan) => `${describeStopPlan(stopPlan)} must stop`,
  })

export const stopEachBroker = (stopPlan: Decision<ClusterStopPlan>): RunbookPart =>
  forEach({
    id: 'stop-brokers',
    title: 'each broker: stop it',
    sample: () => [stopNode('stop-broker', SAMPLE_NAME)],
    items: () =>
      (stopPlan.valueOrNull()?.brokers ?? []).map(({ broker, member }) => ({
        key: String(broker),
        title: `broker ${broker}`,
        parts: [stopNode('stop-broker', member)],
      })),
  })
