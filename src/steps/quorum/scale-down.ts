// StatefulSets start every stopped pod again. kdr therefore scales those of the brokers and of ZooKeeper to 0 and inspects their disks,
// which no pod mounts then. Later steps start the nodes one by one, which scales the StatefulSets up again.
import { act, type Decision, type Guard, type Step, type StepResolution } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { claimRetentionGuard, unmanagedStatefulSetGuard } from '../../judgement/guards/platform.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { shellQuote } from '../../model/escaping.ts'
import { known, unknown } from '../../model/known.ts'
import { type ClusterNode, hasUninspectedDisks } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { projectBrokerDown, projectNode } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { inspectVolumeClaims } from '../brokers/inspect-disks.ts'
import { isAutoRestarting } from '../brokers/start.ts'
import { resolveFromQuorumSurvey } from './failed-quorum.ts'
import {
  type ClusterStopPlan,
  describeRestoredData,
  findNamedStatefulSet,
  getNodeRunState,
  listStatefulSetNodes,
  NO_QUORUM_STOP_GRACE_MS,
  quorumLostGuard,
} from './stop-cluster.ts'

interface ScaleDownTarget {
  readonly sets: readonly { readonly kind: string; readonly name: string; readonly version: string; readonly replicas: number }[]
  /** All nodes of these StatefulSets, running or not. */
  readonly members: readonly string[]
  readonly running: readonly { readonly name: string; readonly uid: string }[]
}

const SCALE_DOWN_GUARDS: readonly Guard<ScaleDownTarget>[] = [unmanagedStatefulSetGuard(), claimRetentionGuard(), quorumLostGuard()]

/** A running ZooKeeper node whose disk could not be read may already have the snapshot. */
const describeUnreadableDisk = (now: Survey): string | null => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known) return quorum.why
  const doubtful = quorum.value.members.find(({ disk, state }) => disk === 'unknown' && state !== 'stopped')
  return doubtful === undefined ? null : `the disk of ${doubtful.name} could not be read`
}

const resolveScaleDown = (now: Survey, { sets: found }: ClusterStopPlan): StepResolution<ScaleDownTarget> => {
  if (found.length === 0) return { nothing: 'no StatefulSet runs these nodes' }
  if (!now.members.known) return { unknown: `the platform could not be read: ${now.members.why}` }
  const members = found.flatMap(({ name }) => listStatefulSetNodes(now, name)).map(({ name }) => name)
  const seen = members.map((name) => ({ name, it: getNodeRunState(now, name) }))
  const unreadable = seen.find(({ it: observed }) => observed === null)
  if (unreadable !== undefined) return { unknown: `kdr cannot tell whether ${unreadable.name} runs` }
  const running = seen.flatMap(({ name, it: observed }) => (observed === null || observed.uid === null ? [] : [{ name, uid: observed.uid }]))
  const sets = found.flatMap(({ name }) => {
    const set = findNamedStatefulSet(now, name)
    return set === null || set.replicas === 0 ? [] : [{ kind: set.kind, name, version: set.version, replicas: set.replicas }]
  })
  if (sets.length === 0 && running.length === 0) return { nothing: `${joinTruncated(found.map(({ name }) => name))} is already scaled to 0` }
  const back = describeRestoredData(now)
  if (back !== null) return { nothing: back }
  const doubt = describeUnreadableDisk(now)
  return doubt === null ? { target: { sets, members, running } } : { unknown: doubt }
}

/** The StatefulSet may have changed the pod first. The next survey shows the result. */
const ignoreNodeChanged = async (change: Promise<void>): Promise<void> => {
  try {
    await change
  } catch (error) {
    if (!(error instanceof KdrError && error.code === 'member-changed')) throw error
  }
}

const projectScaledDown = (node: ClusterNode): Partial<ClusterNode> => ({
  state: known('stopped', 'projected'),
  uid: known(null, 'projected'),
  waiting: known({ reason: 'ScaledDown', message: 'its StatefulSet has 0 replicas' }, 'projected'),
  revives: 'never',
  workload: node.workload.known && node.workload.value !== null ? known({ ...node.workload.value, replicas: 0 }, 'projected') : node.workload,
  volumes: node.volumes.map((volume) => (volume.backing?.phase === 'Bound' ? { ...volume, state: unknown('no pod mounts it', 'projected') } : volume)),
})

const withNodesChanged = (now: Survey, names: readonly string[], change: (node: ClusterNode) => Partial<ClusterNode>): Survey =>
  names.reduce((after, name) => {
    const node = findNodeByName(after, name)
    return node === undefined ? after : projectNode(after, name, change(node))
  }, now)

/** The brokers stop first: a running empty ZooKeeper node does no harm, and shows a resumed run that the snapshot is not in place yet. */
export const scaleDownStatefulSets = (found: Decision<ClusterStopPlan>): Step =>
  act<ScaleDownTarget>({
    id: 'stop-sets',
    title: 'Scale the StatefulSets of the brokers and of ZooKeeper to 0',
    why: 'A StatefulSet starts every stopped pod again. No pod may run while kdr replaces the metadata.',
    effect: 'stop',
    aspects: ['members', 'coordination'],
    budget: { expected: minutes(1), deadline: minutes(30) },
    guards: SCALE_DOWN_GUARDS,
    challenge: ({ sets, running }) => (sets.length > 0 ? sets : running).map(({ name }) => name).join(','),
    resolve: (world) => resolveFromQuorumSurvey(world, (now) => resolveScaleDown(now, found.value())),
    preview: ({ sets, running }) => ({
      sentence: `scale ${sets.map(({ kind, name, replicas }) => `${kind} ${name} from ${replicas} to 0`).join(' and ') || 'no StatefulSet'}, and stop ${joinTruncated(running.map(({ name }) => name)) || 'no pod'}`,
      changes: [
        'all partitions are down until the brokers start again. Without ZooKeeper the brokers cannot shut down cleanly, so they recover their logs at the next start',
        'volume claims stay. kdr starts the same number of pods again, one by one',
      ],
      commands: sets.map(({ name }) => `kubectl scale statefulset ${shellQuote(name)} --replicas=0`),
    }),
    act: async (world, { sets, running }, signal) => {
      const { platform } = world.change
      if (platform.workloads === null) throw new Error('this platform has no StatefulSets')
      for (const set of sets) await platform.workloads.scale(set, 0, signal)
      for (const ref of running) await ignoreNodeChanged(platform.stop(ref, { grace: NO_QUORUM_STOP_GRACE_MS, hopeless: true }, signal))
    },
    expect: (now, { members }) => {
      const brokers = now.brokers.known ? now.brokers.value.flatMap(({ id, member }) => (member.known && members.includes(member.value) ? [id] : [])) : []
      return brokers.reduce(projectBrokerDown, withNodesChanged(now, members, projectScaledDown))
    },
    done: (now, { sets, members }) => {
      if (!now.members.known) return { state: 'unknown', detail: `the platform could not be read: ${now.members.why}` }
      const notScaled = sets.filter(({ name }) => findNamedStatefulSet(now, name)?.replicas !== 0).map(({ name }) => name)
      if (notScaled.length > 0) return { state: 'not-started', detail: `${joinTruncated(notScaled)} is not scaled to 0 yet` }
      const left = members.filter((name) => getNodeRunState(now, name)?.state !== 'stopped')
      return left.length === 0
        ? { state: 'done', detail: `${joinTruncated(members)} no longer runs` }
        : {
            state: 'under-way',
            detail: `${joinTruncated(left)} still runs`,
            measure: { done: members.length - left.length, total: members.length, unit: 'members' },
          }
    },
  })

interface InspectStoppedTarget {
  readonly members: readonly string[]
}

/** A node whose StatefulSet is about to start it is left alone: its pod needs the disk. */
const needsInspection = (node: ClusterNode | undefined): node is ClusterNode =>
  node !== undefined && hasUninspectedDisks(node) && !isAutoRestarting(node) && (hasRole('broker')(node) || hasRole('zookeeper')(node))

const hasRole = (role: 'broker' | 'zookeeper') => (node: ClusterNode) => node.roles.includes(role)

const projectInspected = (node: ClusterNode): Partial<ClusterNode> => ({
  volumes: node.volumes.map((volume) => ({ ...volume, state: known(hasRole('broker')(node) ? ('intact' as const) : ('blank' as const), 'projected') })),
})

/** A probe, so that a resumed run inspects again: the results exist only in this process. */
export const inspectStoppedDisks = (found: Decision<ClusterStopPlan>): Step =>
  act<InspectStoppedTarget>({
    id: 'look-at-stopped',
    title: 'Look at the volume claims that no pod uses now',
    why: 'kdr mounts each volume claim read-only. It reads which node the disk belongs to, its log end offsets, and whether ZooKeeper data is left.',
    effect: 'probe',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(30), deadline: minutes(30) },
    guards: [],
    resolve: async (world) => {
      if (found.value().sets.length === 0) return { nothing: 'kdr can read every disk without a pod of its own' }
      const { members } = await world.survey()
      if (!members.known) return { unknown: `the platform could not be read: ${members.why}` }
      const names = members.value.filter(needsInspection).map(({ name }) => name)
      return names.length === 0 ? { nothing: 'kdr has already seen every disk' } : { target: { members: names } }
    },
    preview: ({ members }) => ({
      sentence: `look at the disks of ${joinTruncated(members)}: for each, kdr starts a pod that mounts its volume claims read-only, then deletes it`,
      changes: members.map((name) => `pod kdr-look-${name}, for a few seconds`),
    }),
    act: async (world, { members }, signal) => {
      const now = await world.survey(['members'])
      const uninspected = members.map((name) => findNodeByName(now, name)).filter(needsInspection)
      const nodes = uninspected.map((node) => ({ name: node.name, replicas: hasRole('broker')(node) }))
      await inspectVolumeClaims(world, nodes, signal, (_, error) => {
        throw error
      })
    },
    expect: (now, { members }) => withNodesChanged(now, members, projectInspected),
    done: (now, { members }) => {
      if (!now.members.known) return { state: 'unknown', detail: `the platform could not be read: ${now.members.why}` }
      const left = members.filter((name) => needsInspection(findNodeByName(now, name)))
      return left.length === 0
        ? { state: 'done', detail: `kdr has seen the disks of ${joinTruncated(members)}` }
        : { state: 'not-started', detail: `kdr has not seen the disks of ${joinTruncated(left)}` }
    },
  })
