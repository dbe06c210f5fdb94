// Takes back what an abandoned run has done to nodes, StatefulSets and their Kubernetes operator.
//
// kdr starts a node here only if the run was restarting it, and it joins a working cluster with its own data. Every
// other start decides which data survives, and so belongs to a recovery.

import { pick } from '../../collections.ts'
import { forEach, type RunbookPart, type Task, type TaskProgress, type TaskResolution } from '../../engine/task.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { hasQuorum, isBrokerUp } from '../../judgement/brokers/status.ts'
import { joinTruncatedBy, listNames } from '../../judgement/findings.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import { registryDependencyGuard } from '../../judgement/guards/registry.ts'
import { checkForeignFolders, recordLossOnNodesGuard } from '../../judgement/guards/replicas.ts'
import {
  brokerStartGuards,
  listCoStartedPods,
  type QuorumGuardTarget,
  quorumStartGuards,
} from '../../judgement/guards/start-stop.ts'
import { listMissingRecordsAtStart } from '../../judgement/loss/missing-records.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { isWaitingFor, listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { explainUnread, hasFacts, listAllPartitions } from '../../model/facts.ts'
import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import { listLeftItems } from '../../model/left-changes.ts'
import { getNodeStatefulSet } from '../../model/node.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, seconds } from '../../units.ts'
import { createCutOffSets } from '../brokers/cut-off-sets.ts'
import { unpauseOperator } from '../brokers/operator.ts'
import { type RecreateSetsTarget, restoreOrderedPodStart } from '../brokers/pod-order.ts'
import { checkBrokerRejoined, REJOIN_TIMEOUT_MS } from '../brokers/start.ts'
import { checkRegistrationGone } from '../brokers/stop.ts'
import {
  buildStartTask,
  getNodeState,
  isAutoRestarting,
  observeNode,
  type StartTarget,
  unknownNodeState,
  withNodeRunning,
} from '../nodes.ts'
import { surveyUntil } from '../polling.ts'
import { createReplicaDisks, type ReplicaDisks } from '../replicas/replica-disks.ts'
import { type UndoContext, undoIfSafe } from './undo.ts'

type RestartedRole = 'broker' | 'quorum' | 'registry'

/** The tasks that stop a node only to start it again as it is. */
const RESTARTING_TASKS: Readonly<Record<string, RestartedRole>> = {
  'stop-remains': 'broker',
  'stop-member': 'quorum',
  'stop-follower': 'quorum',
  'restart-registry': 'registry',
  'restart-for-import': 'registry',
  'start-registry': 'registry',
}

/** Returns undefined if the run has stopped the node for a repair of its disk or of the quorum. */
const findRestartedRole = ({ run }: UndoContext, name: string): RestartedRole | undefined => {
  const intents = run.lines.filter((line) => line.type === 'step.intent')
  const last = intents.findLast(({ step, target, startsNode }) => {
    const { member, members } = (target ?? {}) as { member?: string; members?: readonly string[] }
    return (member === name || members?.includes(name)) && (startsNode === undefined || step in RESTARTING_TASKS)
  })
  return last && RESTARTING_TASKS[last.step]
}

const findBrokerObstacle = async (
  world: ReadWorld,
  broker: number,
  disks: ReplicaDisks,
): Promise<TaskResolution<never> | null> => {
  // A broker that starts while its old registration exists exits again.
  const isExpired = (now: Survey) => checkRegistrationGone(now, broker).state === 'done'
  const now = await surveyUntil(world, isExpired, { timeout: minutes(1) })
  if (!isExpired(now)) return { blocked: checkRegistrationGone(now, broker).detail }
  if (!hasFacts(now, 'partitions')) return explainUnread(now, 'partitions')

  const waiting = listAllPartitions(now).filter(
    ({ replicas, leader }) => replicas.includes(broker) && replicas.length > 1 && !isBrokerUp(now, leader),
  )
  if (waiting.length > 0)
    return { blocked: `it could become the leader of ${joinTruncatedBy(waiting, formatPartition)}` }
  const { restart, confirm, because } = classifyFailure(now, broker)
  if (restart === 'no' || confirm) return { blocked: because }

  await disks.refresh(world, now, [broker])
  return listMissingRecordsAtStart(now, disks.facts(), [broker]).length > 0
    ? { blocked: 'its disk lacks acknowledged records' }
    : checkForeignFolders(now, disks.facts(), broker)
}

interface RestartTarget extends StartTarget, QuorumGuardTarget {
  /** It is -1 if the node is no broker. */
  readonly broker: number
}

const checkNodeBack = (now: Survey, target: RestartTarget, role: RestartedRole | undefined): TaskProgress => {
  const { member, broker } = target
  if (broker >= 0) return checkBrokerRejoined(now, target)
  const state = getNodeState(findNodeByName(now, member))
  if (state === null) return { state: 'unknown', detail: unknownNodeState(member).unknown }
  if (state === 'stopped') return { state: 'not-started', detail: `${member} is stopped` }
  const quorum = getQuorumStatus(now)
  const serves = quorum.known && quorum.value.members.some((each) => each.name === member && each.serves)
  return state === 'running' && (role === 'registry' || serves)
    ? { state: 'done', detail: `${member} runs again` }
    : { state: 'under-way', detail: `${member} is starting` }
}

const startRestartedNode = (name: string, role: RestartedRole | undefined, disks: ReplicaDisks): Task =>
  buildStartTask<RestartTarget>({
    id: 'abandon-start-node',
    title: 'Start the node that the run has stopped',
    why: 'The run was restarting this node, and ended between the stop and the start.',
    brief: true,
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: { expected: seconds(30), deadline: REJOIN_TIMEOUT_MS },
    guards:
      role === 'registry'
        ? [noToolManagesNodeGuard(), registryDependencyGuard()]
        : [
            ...(role === 'broker' ? brokerStartGuards<RestartTarget>() : quorumStartGuards<RestartTarget>()),
            recordLossOnNodesGuard(disks.facts, () => [name]),
          ],
    resolve: async (world) => {
      const now = await world.survey()
      const node = observeNode(now, name)?.node
      if (node === undefined) return unknownNodeState(name)
      if (isAutoRestarting(node)) return { nothing: `the platform is starting ${name}` }
      if (role === undefined || listCoStartedPods(now, name).length > 0)
        return { blocked: 'a recovery must first check the disks, and choose the order of the starts' }
      if (!hasQuorum(now)) return { blocked: 'kdr sees no quorum' }
      const isIntact = node.volumes.length > 0 && node.volumes.every(({ state }) => isKnownAs(state, 'intact'))
      if (role !== 'registry' && !isIntact) return { blocked: 'kdr does not see its data on its disk' }

      const [broker = -1] = listBrokersOnNodes(now, [name])
      if (broker < 0 && node.roles.includes('broker')) return { unknown: 'kdr cannot see its broker id' }
      const obstacle = broker < 0 ? null : await findBrokerObstacle(world, broker, disks)
      const clusterId = valueOrSafeChoice(now.clusterId, null)
      return obstacle ?? { target: { member: name, broker, clusterId, missing: [] } }
    },
    describe: ({ member }) => ({ sentence: `start ${member}`, outcome: `${member} joins the running nodes again` }),
    onStart: ({ broker }) => disks.expire([broker]),
    acceptLoss: disks.acceptLoss,
    expect: (now) => withNodeRunning(now, name),
    done: (now, target) => checkNodeBack(now, target, role),
  })

/** Gives tasks with the same id their own keys. */
const forEachName = (id: string, title: string, names: readonly string[], build: (name: string) => readonly Task[]) => {
  const items = names.map((name) => ({ key: name, title: name, parts: build(name) }))
  return items.length === 0 ? [] : [forEach({ id, title, sample: () => items[0]?.parts ?? [], items: () => items })]
}

const createDeletedSets = (context: UndoContext): readonly RunbookPart[] => {
  const sets = listLeftItems(context.changes, 'deleted-sets')
  const names = sets.map(({ name }) => name)
  return forEachName('deleted-sets', 'each StatefulSet that the run has deleted', names, (item) => {
    const step = createCutOffSets()
    const listCutOffSets = () => sets.filter(({ name }) => name === item)
    return undoIfSafe(
      context,
      { kind: 'deleted-sets', item, action: 'create StatefulSet' },
      { ...step, resolve: (world) => step.resolve({ ...world, folder: context.run.folder, listCutOffSets }) },
    )
  })
}

const restorePodOrder = (context: UndoContext, disks: ReplicaDisks): readonly Task[] => {
  const names = listLeftItems(context.changes, 'parallel-sets').map(({ name }) => name)
  // With OrderedReady, a pod that the run has just asked for could be held back, and start later without its guards.
  const hasCreatedPods = (now: Survey) =>
    hasFacts(now, 'members') &&
    !now.members.value.some(
      (node) => names.includes(getNodeStatefulSet(node)?.name ?? '') && isWaitingFor(node, 'NotCreated'),
    )
  // The recovery finds the sets by their brokers, whose ids kdr does not see while a set has no pods.
  const resolve = async (world: ReadWorld): Promise<TaskResolution<RecreateSetsTarget>> => {
    const now = await surveyUntil(world, hasCreatedPods, { timeout: minutes(1) })
    if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
    const pods = now.members.value.flatMap((node) => {
      const set = getNodeStatefulSet(node)
      return set?.ordered === false && names.includes(set.name) ? [{ name: node.name, set }] : []
    })
    const sets = new Map(pods.map(({ set }) => [set.name, pick(set, ['name', 'version', 'replicas'])]))
    return sets.size === 0
      ? { unknown: 'kdr no longer sees the StatefulSet' }
      : { target: { sets: [...sets.values()], members: listNames(pods) } }
  }
  const step = { ...restoreOrderedPodStart({ value: () => ({ blocked: [] }) }, disks), resolve }
  return undoIfSafe(context, { kind: 'parallel-sets', action: 'restore podManagementPolicy OrderedReady' }, step)
}

export const undoNodeChanges = (context: UndoContext): readonly RunbookPart[] => {
  const disks = createReplicaDisks(() => [])
  const stopped = listLeftItems(context.changes, 'stopped-nodes').map(({ name }) => name)
  const podOrder = restorePodOrder(context, disks)
  return [
    // This run may itself have been cut off while it recreated a StatefulSet.
    ...(podOrder.length > 0 ? [createCutOffSets()] : []),
    ...createDeletedSets(context),
    ...undoIfSafe(
      context,
      { kind: 'paused-operator', action: 'end the pause of the operator' },
      unpauseOperator(disks),
    ),
    ...forEachName('stopped-nodes', 'each node that the run has stopped', stopped, (item) =>
      undoIfSafe(
        context,
        { kind: 'stopped-nodes', item, action: 'start' },
        startRestartedNode(item, findRestartedRole(context, item), disks),
      ),
    ),
    ...podOrder,
  ]
}
