// Stops brokers and ZooKeeper on Kubernetes, so that a ZooKeeper snapshot can be installed. A StatefulSet restarts
// every stopped pod, so kdr scales the StatefulSets to 0, and then inspects their unmounted disks. Later tasks start
// the nodes one by one, which scales the StatefulSets up again.

import { doneWith } from '../../engine/task/facts.ts'
import { act, type Decision, type Task, type TaskResolution } from '../../engine/task.ts'
import { onCode } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { claimRetentionGuard, noToolManagesStatefulSetGuard } from '../../judgement/guards/platform.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { shellQuote } from '../../model/escaping.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { known, unknown } from '../../model/known.ts'
import { type ClusterNode, hasUninspectedDisks, type NodeWorkload } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { formatKubectl } from '../../ports/platform.ts'
import { projectBrokerDown, projectNode } from '../../survey/projection.ts'
import { minutes } from '../../units.ts'
import { isAutoRestarting, listNodesToStop, observeNode, unknownNodeState, warnOfPodRemoval } from '../nodes.ts'
import { buildDiskInspection } from '../replicas/disk-inspection.ts'
import { resolveFromQuorumSurvey } from './failed-quorum.ts'
import {
  type ClusterStopPlan,
  findNamedStatefulSet,
  findStopSkipReason,
  isBrokerOrZooKeeper,
  listStatefulSetNodes,
  quorumLostGuard,
  SHORT_GRACE_STOP_OPTIONS,
} from './stop-cluster.ts'

interface ScaleDownTarget {
  readonly sets: readonly Pick<NodeWorkload, 'kind' | 'name' | 'version' | 'replicas'>[]
  /** All nodes of these StatefulSets, running or not. */
  readonly members: readonly string[]
  readonly running: readonly { readonly name: string; readonly uid: string }[]
}

/**
 * Returns a sentence if the disk of a running ZooKeeper node cannot be read, and otherwise null. kdr must not stop such
 * a node, because an interrupted run may already have installed the snapshot on it.
 */
const describeUnreadableDisk = (now: Survey): string | null => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known) return quorum.why
  const doubtful = quorum.value.members.find(({ disk, state }) => disk === 'unknown' && state !== 'stopped')
  return doubtful === undefined ? null : `the disk of ${doubtful.name} could not be read`
}

const resolveScaleDown = (now: Survey, { sets: plannedSets }: ClusterStopPlan): TaskResolution<ScaleDownTarget> => {
  if (plannedSets.length === 0) return { nothing: 'no StatefulSet runs these nodes' }
  if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
  const unowned = now.members.value.find(
    ({ name, workload }) => !workload.known && plannedSets.some((set) => set.members.includes(name)),
  )
  if (unowned !== undefined) return { unknown: `the StatefulSet of ${unowned.name} could not be read` }
  const members = plannedSets.flatMap(({ name }) => listStatefulSetNodes(now, name)).map(({ name }) => name)
  const unreadable = members.find((name) => observeNode(now, name) === null)
  if (unreadable !== undefined) return unknownNodeState(unreadable)

  const running = members.flatMap((name) => {
    const uid = observeNode(now, name)?.uid ?? null
    return uid === null ? [] : [{ name, uid }]
  })
  const sets = plannedSets.flatMap(({ name }) => {
    const set = findNamedStatefulSet(now, name)
    return set === null || set.replicas === 0
      ? []
      : [{ kind: set.kind, name, version: set.version, replicas: set.replicas }]
  })
  if (sets.length === 0 && running.length === 0)
    return { nothing: `${joinTruncated(plannedSets.map(({ name }) => name))} is already scaled to 0` }

  const skipReason = findStopSkipReason(now)
  if (skipReason !== null) return { nothing: skipReason }
  const unreadableDisk = describeUnreadableDisk(now)
  return unreadableDisk === null ? { target: { sets, members, running } } : { unknown: unreadableDisk }
}

/** Predicts for a dry run how a node looks once its StatefulSet is scaled to 0. */
export const projectScaledDown = (node: ClusterNode): Partial<ClusterNode> => ({
  state: known('stopped', 'projected'),
  uid: known(null, 'projected'),
  waiting: known({ reason: 'ScaledDown', message: 'its StatefulSet has 0 replicas' }, 'projected'),
  restartPolicy: 'never',
  workload:
    node.workload.known && node.workload.value !== null
      ? known({ ...node.workload.value, replicas: 0 }, 'projected')
      : node.workload,
  volumes: node.volumes.map((volume) =>
    volume.backing?.phase === 'Bound' ? { ...volume, state: unknown('no pod mounts it', 'projected') } : volume,
  ),
})

const withNodesChanged = (
  now: Survey,
  names: readonly string[],
  change: (node: ClusterNode) => Partial<ClusterNode>,
): Survey =>
  names.reduce((after, name) => {
    const node = findNodeByName(after, name)
    return node === undefined ? after : projectNode(after, name, change(node))
  }, now)

const describeScaleDown = ({ sets, running }: ScaleDownTarget): string => {
  const scaled = sets.map(({ kind, name, replicas }) => `${kind} ${name} from ${replicas} to 0`).join(' and ')
  const stopped = joinTruncated(running.map(({ name }) => name))
  return `scale ${scaled || 'no StatefulSet'}, and stop ${stopped || 'no pod'}`
}

/**
 * Builds the task that scales the StatefulSets to 0. The brokers stop before ZooKeeper. An empty ZooKeeper node does no
 * harm while it runs, and if the run is interrupted, that node shows the resumed run that the snapshot is not installed
 * yet.
 */
export const scaleDownStatefulSets = (stopPlan: Decision<ClusterStopPlan>): Task =>
  act<ScaleDownTarget>({
    id: 'stop-sets',
    title: 'Scale the StatefulSets of the brokers and of ZooKeeper to 0',
    why: 'A StatefulSet starts every stopped pod again. No pod may run while kdr replaces the metadata.',
    effect: 'stop',
    aspects: ['members', 'coordination'],
    budget: { expected: minutes(1), deadline: minutes(30) },
    guards: [noToolManagesStatefulSetGuard(), claimRetentionGuard(), quorumLostGuard()],
    challenge: ({ sets, running }) => (sets.length > 0 ? sets : running).map(({ name }) => name).join(','),
    resolve: (world) => resolveFromQuorumSurvey(world, (now) => resolveScaleDown(now, stopPlan.value())),
    preview: (target, commands) => ({
      sentence: describeScaleDown(target),
      changes: [
        'all partitions are down until the brokers start again. ' +
          'Without ZooKeeper the brokers cannot shut down cleanly, so they recover their logs at the next start',
        'volume claims stay. kdr starts the same number of pods again, one by one',
      ],
      commands: target.sets.map(({ name }) =>
        formatKubectl(commands, `scale statefulset ${shellQuote(name)} --replicas=0`),
      ),
    }),
    warnings: (now, { members }) => warnOfPodRemoval(now, members),
    act: async (world, { sets, running }, signal) => {
      const { platform } = world.change
      if (platform.workloads === null) throw new Error('this platform has no StatefulSets')
      for (const set of sets) await platform.workloads.scale(set, 0, signal)
      // The StatefulSet may already have removed the pod. That is no error, and the next survey shows the result.
      for (const pod of running)
        await platform.stop(pod, SHORT_GRACE_STOP_OPTIONS, signal).catch(onCode(undefined, 'member-changed'))
    },
    expect: (now, { members }) => {
      const brokers = listBrokersOnNodes(now, members)
      return brokers.reduce(projectBrokerDown, withNodesChanged(now, members, projectScaledDown))
    },
    done: doneWith(['members'], (now, { sets, members }) => {
      const notScaled = sets
        .filter(({ name }) => findNamedStatefulSet(now, name)?.replicas !== 0)
        .map(({ name }) => name)
      if (notScaled.length > 0)
        return { state: 'not-started', detail: `${joinTruncated(notScaled)} is not scaled to 0 yet` }
      const left = listNodesToStop(now, members)
      if (left.length === 0) return { state: 'done', detail: `${joinTruncated(members)} no longer runs` }
      const measure = { done: members.length - left.length, total: members.length, unit: 'members' }
      return { state: 'under-way', detail: `${joinTruncated(left)} still runs`, measure }
    }),
  })

/** Whether kdr must mount the node's disks to read them. A node that is about to start needs its disks itself. */
const needsInspection = (node: ClusterNode): boolean =>
  hasUninspectedDisks(node) && !isAutoRestarting(node) && isBrokerOrZooKeeper(node)

/** Predicts for a dry run what the inspection finds: brokers have their data, and ZooKeeper's disks are empty. */
const projectInspected = ({ roles, volumes }: ClusterNode): Partial<ClusterNode> => ({
  volumes: volumes.map((volume) => ({
    ...volume,
    state: known(roles.includes('broker') ? 'intact' : 'blank', 'projected'),
  })),
})

/**
 * Builds the task that reads the disks of the stopped nodes. Its result is not journalled, so a resumed run repeats it.
 */
export const inspectStoppedDisks = (stopPlan: Decision<ClusterStopPlan>): Task =>
  buildDiskInspection({
    id: 'look-at-stopped',
    title: 'Look at the volume claims that no pod uses now',
    why:
      'kdr mounts each volume claim read-only. ' +
      'It reads which node the disk belongs to, its log end offsets, and whether ZooKeeper data is left.',
    applies: () => stopPlan.value().sets.length > 0,
    select: ({ members }) => members.value.filter(needsInspection),
    requires: 'everything',
    expect: (now, members) => withNodesChanged(now, members, projectInspected),
  })
