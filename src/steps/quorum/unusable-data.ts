// Repairs quorum nodes whose data cannot be used: those that exit because it is corrupt, and ZooKeeper nodes that serve
// an empty tree or another cluster. kdr moves such data aside and deletes nothing.
//
// `version-2` is the folder in which ZooKeeper keeps its snapshots and transaction logs.

import { compact } from '../../collections.ts'
import type { NoOptionalFields } from '../../engine/journal-values.ts'
import {
  act,
  forEach,
  type Guard,
  inspect,
  type RunbookPart,
  SAMPLE_NAME,
  type Task,
  type TaskResolution,
  type WriteTaskSpec,
} from '../../engine/task.ts'
import { findExitCause, pickCauseSignal } from '../../judgement/brokers/exit-cause.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, listNames } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import { type QuorumGuardTarget, quorumStartGuards } from '../../judgement/guards/start-stop.ts'
import { findForeignEnsemble, listScaledAwayVoters } from '../../judgement/quorum/identity.ts'
import { findMissingSnapshots } from '../../judgement/quorum/missing-snapshots.ts'
import { findVoterObstacle } from '../../judgement/quorum/repairs.ts'
import { getQuorumStatus, hasKnownQuorum } from '../../judgement/quorum/status.ts'
import { adviseCures } from '../../judgement/starts/cures.ts'
import { findLoggedDamage, getZooKeeperView, isWaitingFor } from '../../judgement/survey-views.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { isKnownAs, known, mayStillCome, unknown, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, listBlockingPods, wasKilled } from '../../model/node.ts'
import { countMajority } from '../../model/quorum.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, seconds } from '../../units.ts'
import {
  buildStopTask,
  hasJustCrashed,
  isAutoRestarting,
  listNodeVolumes,
  type NodeTarget,
  observeNode,
  unknownNodeState,
  withVolumesChanged,
} from '../nodes.ts'
import { CRASH_WATCH_TIMEOUT_MS, reportCrashWatch, surveyUntil } from '../polling.ts'
import {
  listEmptyQuorumNodes,
  listFailedNodesWithData,
  QUORUM_ASPECTS,
  type QuorumTaskInputs,
  resolveFromQuorumSurvey,
} from './failed-quorum.ts'
import {
  findQuorumNode,
  type QuorumNodeInputs,
  repairControllerFiles,
  startQuorumNode,
  startsLaterAsBroker,
  toQuorumNodeTarget,
  waitForQuorumNode,
} from './repair-node.ts'
import { resolveRunningNode, SHORT_GRACE_STOP_OPTIONS } from './stop-cluster.ts'

interface CorruptDataTarget extends QuorumGuardTarget {
  /** The line of the node's log that reports the corrupt data. */
  readonly line: string
}

/** Refuses to move a node's data aside unless the other nodes have quorum without it. --force cannot override this. */
const quorumWithoutNodeGuard: Guard<QuorumGuardTarget> = defineGuard({
  name: BLANK_DISK_GUARD,
  needs: [],
  check: (now, { member }) => {
    const quorum = getQuorumStatus(now)
    if (!quorum.known || quorum.value.hasQuorum === null)
      return buildUnknownRefusal(
        BLANK_DISK_GUARD,
        `kdr cannot tell whether the other nodes have quorum: ${quorum.known ? 'no answer' : quorum.why}`,
        [member],
      )

    const { members, majority, hasQuorum } = quorum.value
    const serving = members.filter(({ name, serves, disk }) => name !== member && serves === true && disk !== 'blank')
    if (hasQuorum && serving.length >= majority) return null

    return buildRefusal(
      BLANK_DISK_GUARD,
      `there is no quorum without ${member}: its data may be needed`,
      [member],
      'bring another node of the quorum back first',
    )
  },
})

/** How long the running nodes may take to elect a leader. */
const QUORUM_ELECTION_TIMEOUT_MS = seconds(60)

/** Whether the quorum has a leader, or too few nodes run to elect one. */
const isElectionOver = (now: Survey): boolean => {
  const status = getQuorumStatus(now)
  if (!status.known) return false
  const { hasQuorum, members, majority } = status.value
  return hasQuorum === true || members.filter(({ state }) => state === 'running').length < majority
}

/** With OrderedReady, the other servers cannot come back first, because their pods wait for the damaged one. */
const adviseOnHeldServers = (member: string, held: readonly string[]): Message =>
  advise`the StatefulSet creates ${joinTruncated(held)} only once ${member} is ready (OrderedReady). So copy version-2 of
    ${member}, and repair the file that its log names: move an empty currentEpoch or acceptedEpoch aside, or repair a
    transaction log with zkTxnLogToolkit.sh -r. Then run ${kdr('recover', 'zookeeper')}`

/**
 * Returns the refusal for a node whose data is corrupt but which the quorum needs. The advice depends on how many other
 * servers have damaged data too.
 */
const explainUnreadableMajority = (now: Survey, member: string, blocked: string): TaskResolution<never> => {
  if (!hasFacts(now, 'members')) return { blocked, hint: kdr('diagnose') }
  const missing = findMissingSnapshots(now)
  if (missing !== null) return { blocked: missing.because, hint: missing.advice }
  const servers = listNodesWithRole(now, 'zookeeper')
  const held = servers.filter((server) => listBlockingPods(server, servers).some(({ name }) => name === member))
  const missingPods = held.filter((server) => isWaitingFor(server, 'NotCreated'))
  if (missingPods.length > 0) return { blocked, hint: adviseOnHeldServers(member, listNames(missingPods)) }
  const damaged = servers.filter(({ signals }) => findLoggedDamage(now, valueForDisplay(signals, [])) !== null)
  const repair =
    servers.length - damaged.length >= countMajority(servers.length)
      ? 'bring back another node of the quorum first, then resume'
      : advise`copy version-2 of ${joinTruncated(listNames(damaged))}, then repair the file that the log of each names
        (zkTxnLogToolkit.sh -r repairs a transaction log). Then run ${kdr('recover', 'zookeeper')}`
  return { blocked, hint: repair }
}

/** Waits for an election, and then until a pod that has been crashing waits for its next start, or has healed. */
const surveyAfterElection = async (world: ReadWorld, member: string): Promise<Survey> => {
  const aspects = [...QUORUM_ASPECTS, 'signals'] as const
  const now = await surveyUntil(world, isElectionOver, { aspects, timeout: QUORUM_ELECTION_TIMEOUT_MS })
  const onWait = () => reportCrashWatch(world, [member])
  return isBetweenCrashes(now, member)
    ? surveyUntil(world, (next) => !isBetweenCrashes(next, member), {
        aspects,
        timeout: CRASH_WATCH_TIMEOUT_MS,
        onWait,
      })
    : now
}

/** Whether the pod runs between two crashes, or has just crashed, and the kubelet has not begun its back-off yet. */
const isBetweenCrashes = (now: Survey, member: string): boolean => {
  const node = findNodeByName(now, member)
  return node?.restartPolicy === 'always' && (node.hasBeenCrashing === true || hasJustCrashed(node))
}

/** Returns the node if it has exited by itself, so that only its log can say why. */
const resolveExitedNode = (now: Survey, nodeInputs: QuorumNodeInputs): TaskResolution<ClusterNode> => {
  const { member } = nodeInputs
  const observed = observeNode(now, member)
  if (observed === null) return unknownNodeState(member)
  if (observed.state !== 'stopped' || isAutoRestarting(observed.node))
    return { nothing: `${member} is ${observed.state}` }

  const target = toQuorumNodeTarget(now, nodeInputs, null)
  if (findVoterObstacle(now, member) !== null) return { nothing: `${member} needs another repair first` }
  // A node that was empty all along has not exited because of its data, and would exit again.
  if (target.disk === 'blank' && !listEmptyQuorumNodes(nodeInputs.failedQuorum.value()).includes(member))
    return { nothing: `${member} has no data to move` }
  if (wasKilled(observed.node)) return { nothing: `${member} was killed, and did not fail on its data` }
  const { signals } = observed.node
  return signals.known
    ? { target: observed.node }
    : {
        unknown: `${member} exits at every start, and kdr could not read its log: ${signals.why}`,
        hint: 'read its log, repair the cause, then resume',
        isFinal: !mayStillCome(signals),
      }
}

/** Returns the line in which a ZooKeeper server says that it cannot read its data. */
const findCorruptDataLine = ({ roles, signals }: ClusterNode): string | undefined => {
  const found =
    roles.includes('zookeeper') && signals.known && signals.value.find(({ kind }) => kind === 'corrupt-data')
  // Only the exception below the line names the file.
  return found ? compact([found.line.trim(), found.root]).join(', caused by ') : undefined
}

/** Builds the task that stops the run if a node has exited for a reason that kdr cannot repair. */
const explainExit = (nodeInputs: QuorumNodeInputs, wasRepaired: () => boolean): Task =>
  inspect<{ readonly member: string }>({
    id: 'explain-exit',
    title: 'Find out why the node has exited',
    why: 'Another start would fail in the same way, unless the cause is repaired.',
    budget: { expected: seconds(3), deadline: minutes(15) },
    resolve: async (world) => {
      if (wasRepaired()) return { nothing: 'its damaged files were moved aside' }
      const now = await surveyAfterElection(world, nodeInputs.member)
      const exited = resolveExitedNode(now, nodeInputs)
      if (!('target' in exited)) return exited
      const [node, { member }] = [exited.target, nodeInputs]
      if (findCorruptDataLine(node) !== undefined) return { target: { member } }

      const logs = world.platform.commands.logs(member)
      const cause = findExitCause(node) ?? pickCauseSignal(valueForDisplay(node.signals, []))?.line ?? node.finalError
      if (cause === undefined)
        return {
          blocked: `${member} exits at every start, and its log does not say why`,
          hint: `read its log: ${logs}`,
        }
      const cure = adviseCures(now, [node])
      return {
        blocked: `${member} exits at every start: ${cause}`,
        hint:
          cure === null ? `repair the cause that its log shows (${logs}), then resume` : advise`${cure}. Then resume`,
      }
    },
    isRoutine: () => true,
    summary: ({ member }) => `${member} cannot read its data`,
  })

/** Returns a target only if the node cannot read its data, and moving that aside is a safe repair. */
const resolveCorruptData = (now: Survey, nodeInputs: QuorumNodeInputs): TaskResolution<CorruptDataTarget> => {
  const exited = resolveExitedNode(now, nodeInputs)
  if (!('target' in exited)) return exited
  const [node, { member }] = [exited.target, nodeInputs]
  const line = findCorruptDataLine(node)
  if (line === undefined) return { nothing: `${member} did not fail on its data` }

  const target = toQuorumNodeTarget(now, nodeInputs, null)
  const [refusal] = quorumWithoutNodeGuard.check(now, target)
  if (refusal !== undefined)
    return explainUnreadableMajority(now, member, `${member} cannot read its data (${line}), and ${refusal.because}`)

  const paths = node.volumes.map(({ path }) => `${path}/version-2`)
  // kdr cannot move the data while the node has a pod that Kubernetes keeps restarting.
  if (node.restartPolicy === 'always' && !isKnownAs(node.uid, null))
    return {
      blocked: `${member} cannot read its data: ${line}`,
      hint: advise`${adviseStoppingPods(member, now.target, [node], 'pods')}, move ${paths.join(' and ')} aside on its
        volume, then start it: the leader sends all data again`,
    }
  return { target: { member, clusterId: target.clusterId, line } }
}

/** The action that moves the data of a stopped ZooKeeper node aside, next to its new, empty folder. */
const MOVE_DATA_ASIDE_ACTION: Pick<WriteTaskSpec<{ readonly member: string }>, 'act' | 'expect'> = {
  act: async (world, { member }, signal) => {
    // Installing no files keeps the old folder under another name, and leaves an empty one.
    await world.change.platform.installZooKeeperData({ name: member, uid: null }, [], signal)
  },
  expect: (now, { member }) =>
    withVolumesChanged(now, member, (volume) => ({ ...volume, state: known('blank', 'projected') })),
}

/** Builds a task that empties a stopped ZooKeeper server while the others have a quorum. `explain` gives the reason. */
export const buildMoveAsideTask = <T extends QuorumGuardTarget>(
  spec: Pick<WriteTaskSpec<T>, 'id' | 'title' | 'why' | 'guards' | 'resolve'> & {
    readonly explain: (target: T) => string
  } & NoOptionalFields<T>,
): Task =>
  act<T>({
    ...spec,
    effect: 'change',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(5), deadline: minutes(15) },
    guards: [...quorumStartGuards(), quorumWithoutNodeGuard, ...spec.guards],
    preview: (target) => ({
      sentence: `move version-2 of ${target.member} aside, because ${spec.explain(target)}`,
      changes: [
        'nothing is deleted: the old version-2 stays as version-2.kept-1',
        `${target.member} copies all data from the leader when it starts`,
      ],
    }),
    ...MOVE_DATA_ASIDE_ACTION,
    done: (now, { member }) => {
      const quorumNode = findQuorumNode(now, member)
      if (quorumNode === undefined || quorumNode.disk === 'unknown' || quorumNode.state === 'unknown')
        return { state: 'unknown', detail: `the disk of ${member} was not seen` }
      return quorumNode.disk === 'blank' || quorumNode.state !== 'stopped'
        ? { state: 'done', detail: `the old version-2 of ${member} is kept next to the new one` }
        : { state: 'not-started', detail: `${member} still has its old data` }
    },
  })

const moveCorruptDataAside = (nodeInputs: QuorumNodeInputs): Task =>
  buildMoveAsideTask<CorruptDataTarget>({
    id: 'set-data-aside',
    title: 'Move the unreadable data of the node aside',
    why:
      'A node exits at every start if its transaction log is truncated. ' +
      'The leader sends all data again to a node without data.',
    guards: [],
    resolve: async (world) =>
      nodeInputs.failedQuorum.value().kind === 'zookeeper'
        ? resolveCorruptData(await surveyAfterElection(world, nodeInputs.member), nodeInputs)
        : { nothing: 'the check of its files repairs a controller' },
    explain: ({ member, line }) => `${member} cannot read it: ${line}`,
  })

/**
 * Whether the node's start was postponed because it lacks records. Such a node has not exited and needs no repair, but
 * the quorum may need it now that another node has exited.
 */
const isLateNode = ({ disks }: QuorumTaskInputs, node: string): boolean => disks.lateNodes().includes(node)

/** Whether the node is stopped although it should run, and its platform is not about to start it. */
const mayHaveExited = (now: Survey, inputs: QuorumNodeInputs): boolean => {
  const observed = observeNode(now, inputs.member)
  // The tasks of the repair look again at a node that could not be read.
  if (observed === null) return true
  return (
    observed.state === 'stopped' &&
    !isAutoRestarting(observed.node) &&
    !listScaledAwayVoters(now).has(inputs.member) &&
    !startsLaterAsBroker(now, inputs)
  )
}

/** Whether the platform keeps restarting a crashing controller, which may therefore never be seen stopped. */
const isCrashingController = (now: Survey, member: string): boolean => {
  const node = findNodeByName(now, member)
  return (
    node !== undefined &&
    node.restartPolicy !== 'never' &&
    node.roles.includes('controller') &&
    !isKnownAs(node.restarts, 0) &&
    findQuorumNode(now, member)?.serves === false &&
    (node.restartPolicy === 'crashes' || hasKnownQuorum(now))
  )
}

const listExitedNodes = (now: Survey, inputs: QuorumTaskInputs): string[] => {
  const quorum = inputs.failedQuorum.valueOrNull()
  const isDown = (member: string) =>
    mayHaveExited(now, { ...inputs, member }) || findVoterObstacle(now, member) !== null
  const isCrashing = (member: string) =>
    isCrashingController(now, member) || (isBetweenCrashes(now, member) && !findQuorumNode(now, member)?.serves)
  return [
    ...listFailedNodesWithData(quorum).filter((member) => isDown(member) || isCrashing(member)),
    ...listEmptyQuorumNodes(quorum).filter(isDown),
  ]
}

const repairExitedNode = (inputs: QuorumNodeInputs): readonly RunbookPart[] => {
  const files = repairControllerFiles(inputs, 'files-again')
  return compact([
    ...(files?.parts ?? []),
    !isLateNode(inputs, inputs.member) && explainExit(inputs, () => files?.hasMoved() === true),
    !isLateNode(inputs, inputs.member) && moveCorruptDataAside(inputs),
    startQuorumNode(inputs, 'start-member-again'),
    waitForQuorumNode(inputs),
  ])
}

/**
 * Returns the tasks that repair and restart each quorum node that exited after its start. They run after every node
 * was started. For example, ZooKeeper exits at every start if a full disk has truncated its transaction log.
 * If the others have quorum, kdr moves that data aside, and the leader sends all data again.
 */
export const repairExitedNodes = (inputs: QuorumTaskInputs): RunbookPart =>
  forEach({
    id: 'exited-members',
    title: 'each node that exited again: find out why, repair it, start it',
    sample: () => repairExitedNode({ ...inputs, member: SAMPLE_NAME }),
    readsSurvey: true,
    items: (now) =>
      listExitedNodes(now, inputs)
        .sort((a, b) => Number(isLateNode(inputs, b)) - Number(isLateNode(inputs, a)))
        .map((member) => ({ key: member, title: member, parts: repairExitedNode({ ...inputs, member }) })),
  })

// The rest of this file handles "foreign" ZooKeeper nodes, which started on new disks and serve an empty tree or
// another cluster. kdr stops them and moves their data aside, so that the snapshot can take its place.

/**
 * Refuses to stop or empty a ZooKeeper node unless the ensemble is proven to have no data of this cluster. It also
 * passes if there is no quorum, because the foreign ensemble loses its quorum while kdr stops its nodes.
 */
const foreignEnsembleGuard: Guard<NodeTarget> = defineGuard({
  name: 'CLUSTER',
  needs: [],
  check: (now, { member }) => {
    if (findForeignEnsemble(now) !== null) return null
    const status = getQuorumStatus(now)
    const hasQuorum = status.known ? status.value.hasQuorum : null
    if (hasQuorum === false) return null
    return hasQuorum === true && now.clusterId.known
      ? buildRefusal('CLUSTER', 'ZooKeeper has this cluster again', [member], kdr('diagnose'))
      : buildUnknownRefusal('CLUSTER', 'the data of ZooKeeper could not be read', [member])
  },
})

export const nodeStoppedGuard: Guard<NodeTarget> = defineGuard({
  name: 'CLUSTER',
  needs: [],
  check: (now, { member }) => {
    const observed = observeNode(now, member)
    if (observed === null) return buildUnknownRefusal('CLUSTER', `kdr cannot tell whether ${member} runs`, [member])
    return observed.state === 'stopped'
      ? null
      : buildRefusal('CLUSTER', `${member} is ${observed.state}`, [member], `stop ${member} first`)
  },
})

/** Returns the survey after a foreign node has stopped, in which the ensemble has no quorum and no cluster id. */
const withEnsembleDown = (now: Survey): Survey => {
  const view = getZooKeeperView(now)
  if (view === null) return now
  const lostParts = { quorum: known(false, 'projected'), clusterId: unknown('no ZooKeeper runs', 'projected') }
  return { ...now, coordination: known({ ...view, ...lostParts }, 'projected') }
}

const stopForeignNode = (name: string): Task =>
  buildStopTask<NodeTarget>({
    id: 'stop-foreign-member',
    title: 'Stop the ZooKeeper node that has no data of this cluster',
    why: 'It serves a tree without the topics and users of this cluster. kdr replaces its data with the copy.',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(10) },
    guards: [noToolManagesNodeGuard(), foreignEnsembleGuard],
    stop: SHORT_GRACE_STOP_OPTIONS,
    resolve: (world) => resolveFromQuorumSurvey(world, (now) => resolveRunningNode(now, name)),
    describe: ({ member }) => ({
      sentence: `stop ${member}, which has no data of this cluster`,
      changes: [`${member} stays stopped until it has the copy, or can follow the node that has it`],
    }),
    expect: withEnsembleDown,
  })

/** Whether none of the node's volumes has data, or null if kdr could not read them all. */
const isDiskBlank = (now: Survey, name: string): boolean | null => {
  const volumes = listNodeVolumes(now, name)
  return volumes.length === 0 || volumes.some(({ state }) => !state.known)
    ? null
    : volumes.every(({ state }) => state.known && state.value !== 'intact')
}

const moveForeignDataAside = (name: string): Task =>
  act<NodeTarget>({
    id: 'empty-foreign-member',
    title: 'Move the data of the ZooKeeper node aside',
    why: 'A ZooKeeper node that keeps this data could become leader. The nodes with the copy would then lose the copy.',
    effect: 'delete',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(5), deadline: minutes(15) },
    guards: [noToolManagesNodeGuard(), foreignEnsembleGuard, nodeStoppedGuard],
    challenge: ({ member }) => member,
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        const blank = isDiskBlank(now, name)
        if (blank === null) return { unknown: `the disk of ${name} could not be read` }
        return blank ? { nothing: `the disk of ${name} is empty` } : { target: { member: name, uid: null } }
      }),
    preview: ({ member }) => ({
      sentence: `empty the disk of ${member}`,
      changes: ['the old version-2 stays as version-2.kept-1'],
    }),
    ...MOVE_DATA_ASIDE_ACTION,
    done: (now, { member }) => {
      const blank = isDiskBlank(now, member)
      if (blank === null) return { state: 'unknown', detail: `the disk of ${member} was not seen` }
      return blank
        ? { state: 'done', detail: `the disk of ${member} is empty` }
        : { state: 'not-started', detail: `${member} still has its data` }
    },
  })

export const clearForeignZooKeeperNodes = ({ failedQuorum }: QuorumTaskInputs): RunbookPart =>
  forEach({
    id: 'foreign-members',
    title: 'each ZooKeeper node that has no data of this cluster: stop it, move its data aside',
    sample: () => [stopForeignNode(SAMPLE_NAME), moveForeignDataAside(SAMPLE_NAME)],
    items: () => {
      const quorum = failedQuorum.valueOrNull()
      const nodes = quorum?.foreign === true ? quorum.broken : []
      return nodes.map(({ name }) => ({
        key: name,
        title: name,
        parts: [stopForeignNode(name), moveForeignDataAside(name)],
      }))
    },
  })
