// The tasks that bring back one ZooKeeper server or KRaft controller: reconnect it, stop it if it hangs, start it, and
// wait for it. A "combined" node is both controller and broker, so its start also needs the checks of a broker.
//
// kdr refuses to stop or start a node that has restarted since kdr last read its state. It never formats the empty disk
// of a controller itself: it tells the operator when that is safe, and prints the command.
//
// The field `member` is the name of a node. The "late" nodes are combined nodes that lack records of other brokers.

import { compact } from '../../collections.ts'
import { type RunbookPart, type Task, type TaskProgress, type TaskResolution, waitFor } from '../../engine/task.ts'
import { describeFullDisk } from '../../judgement/brokers/classify-failure.ts'
import { needsNewPod } from '../../judgement/brokers/rollouts.ts'
import { BROKER_STARTUP_MS } from '../../judgement/brokers/status.ts'
import { joinTruncated, joinTruncatedNames, listNames } from '../../judgement/findings.ts'
import { recordLossOnNodesGuard } from '../../judgement/guards/replicas.ts'
import {
  listCoStartedPods,
  type QuorumGuardTarget,
  quorumStartGuards,
  quorumStopGuards,
} from '../../judgement/guards/start-stop.ts'
import { listMissingRecordsAtStart } from '../../judgement/loss/missing-records.ts'
import { adviseOnAddressSwap, needsHeadStart } from '../../judgement/quorum/address-swap.ts'
import { findBrokersClusterId, listScaledAwayVoters } from '../../judgement/quorum/identity.ts'
import { listEmptyServersAhead } from '../../judgement/quorum/pod-order.ts'
import { findQuorumRepair, findVoterObstacle, refuseVoterStarts } from '../../judgement/quorum/repairs.ts'
import { findSplitWithoutQuorum } from '../../judgement/quorum/split.ts'
import {
  formatQuorumName,
  getQuorumStatus,
  hasKnownQuorum,
  isQuorumNodeBack,
  isSilentController,
  QUORUM_CASES,
} from '../../judgement/quorum/status.ts'
import { findVoterRepairQuestion, type RepairQuestion } from '../../judgement/starts/cures.ts'
import { awaitNodes } from '../../judgement/starts/outlook.ts'
import { formatManualRepair } from '../../judgement/starts/pod-obstacles.ts'
import { findLoggedDamage, getZooKeeperView, listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { advise, kdr, kdrNext, shellLine } from '../../model/advice.ts'
import { explainUnread, hasFacts, listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { getNodeStatefulSet } from '../../model/node.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { GRACEFUL_STOP_MS, type PlatformCommands } from '../../ports/platform.ts'
import { isProjected, projectQuorumNodeUp } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { formatRepairQuestion, getLastLogSignal } from '../brokers/start.ts'
import { repairDamagedFiles } from '../disks/damaged-files.ts'
import {
  buildReconnectTask,
  buildStartTask,
  buildStopTask,
  getNodeState,
  isAutoRestarting,
  type NodeTarget,
  type OperatedStart,
  observeNode,
  planOperatedStart,
  type StartTarget,
  unknownNodeState,
  withNodeStopped,
} from '../nodes.ts'
import { checkQuorumRoute } from '../outage/no-quorum-route.ts'
import { createRejoinWait } from '../polling.ts'
import { QUORUM_ASPECTS, type QuorumTaskInputs, resolveFromQuorumSurvey, sortNodesForStart } from './failed-quorum.ts'
import { listForgetfulControllers } from './metadata-copies.ts'
import { findVoters } from './votes.ts'

export type QuorumNodeInputs = QuorumTaskInputs & { readonly member: string }

interface QuorumNodeTarget extends QuorumGuardTarget, NodeTarget {
  readonly disk: 'intact' | 'unknown' | 'blank'
  /** Other nodes that the platform necessarily starts with this one. */
  readonly besides: readonly string[]
  /** What else the start needs if the node has a Kubernetes operator or a lost volume, and otherwise null. */
  readonly operated: OperatedStart | null
}

interface QuorumStartTarget extends QuorumNodeTarget {
  readonly question: RepairQuestion | null
}

/** Returns undefined if the node has no vote, or the quorum could not be read. Its disk then counts as unknown. */
export const findQuorumNode = (now: Survey, name: string) =>
  valueOrSafeChoice(getQuorumStatus(now), null)?.members.find((node) => node.name === name)

export const toQuorumNodeTarget = (
  now: Survey,
  { failedQuorum, member }: QuorumNodeInputs,
  uid: string | null,
): QuorumNodeTarget => {
  const operated = planOperatedStart(now, member)
  const quorumNode = findQuorumNode(now, member)
  // If the node's machine and its volume are lost, the start replaces the volume claim, so the disk will be empty.
  const disk = quorumNode?.lacksMachine && operated?.lostClaims.length ? 'blank' : (quorumNode?.disk ?? 'unknown')
  return {
    member,
    clusterId: failedQuorum.value().clusterId,
    uid,
    disk,
    besides: listCoStartedPods(now, member),
    operated,
  }
}

const hasFullBrokerDisk = (now: Survey, member: string): boolean =>
  listBrokersOnNodes(now, [member]).some((broker) => describeFullDisk(now, broker) !== null)

/**
 * Whether kdr postpones the start of this combined node until it starts the dead brokers. It does so in two cases:
 * - The node's disk is still full, so it would only exit.
 * - The node lacks records, and the other nodes are a majority without it. It could otherwise be elected partition
 *   leader as soon as there is a quorum, before kdr can read the ISRs.
 */
export const startsLaterAsBroker = (
  now: Survey,
  { disks, member }: Pick<QuorumNodeInputs, 'disks' | 'member'>,
): boolean => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known || observeNode(now, member)?.state !== 'stopped') return false
  if (hasFullBrokerDisk(now, member)) return true
  if (!disks.lateNodes().includes(member)) return false
  return (
    quorum.value.members.filter(({ state, disk }) => state === 'running' && disk === 'intact').length >=
    quorum.value.majority
  )
}

/**
 * Returns the progress of a node's start. While there is no quorum and other intact nodes are still stopped, the start
 * is done as soon as the node runs, so that kdr starts all of them before it waits. There are two reasons. kdr may not
 * know how many nodes a majority needs. And the sooner all combined nodes are up, the fewer partitions elect a leader
 * without them.
 */
const checkNodeStarted = (now: Survey, { failedQuorum, disks, member }: QuorumNodeInputs): TaskProgress => {
  const observed = observeNode(now, member)
  const quorum = getQuorumStatus(now)
  const stillToStart = (failedQuorum.valueOrNull()?.broken ?? []).filter(
    ({ name, disk }) =>
      disk === 'intact' &&
      observeNode(now, name)?.state === 'stopped' &&
      findVoterObstacle(now, name) === null &&
      !startsLaterAsBroker(now, { disks, member: name }),
  )
  if (observed?.state !== 'running' || stillToStart.length === 0 || !quorum.known || quorum.value.hasQuorum === true)
    return checkNodeInQuorum(now, member)
  // A server that has just started gets a moment to answer before the next one starts (see address-swap.ts).
  if (findQuorumNode(now, member)?.serves === null && needsHeadStart(now, observed.node))
    return { state: 'under-way', detail: `${member} runs and does not answer yet` }

  const next = joinTruncated(stillToStart.map(({ name }) => name))
  return {
    state: 'done',
    detail: `${member} runs; kdr starts ${next} next, then waits for all of them`,
    brief: `${member} runs`,
  }
}

/** A node that fails at its first start does not fail the run. `repairExitedNodes` follows after the other starts. */
const postponeRepair = ({ fatalReason, detail }: TaskProgress): TaskProgress => ({
  state: 'done',
  detail: advise`${fatalReason ?? detail}; kdr looks for the cause after the other starts`,
  warning: 'followed-up',
})

/** Like `checkNodeStarted`, but also done once the node has exited at a damaged file, which no restart repairs. */
const checkFirstStart = (now: Survey, inputs: QuorumNodeInputs): TaskProgress => {
  const progress = checkNodeStarted(now, inputs)
  const signals = findNodeByName(now, inputs.member)?.signals
  const isDamaged = signals?.known === true && findLoggedDamage(now, signals.value) !== null
  return progress.state === 'not-started' && isDamaged ? postponeRepair(progress) : progress
}

/** Describes a node that is only a volume claim from an old scale-down. */
const describeVotelessNode = (name: string): string =>
  `${name} has no vote: an old scale-down left its volume claim behind`

/** Whether a ZooKeeper server runs standalone. No wait and no plain restart helps it (see odd-servers.ts). */
export const isSplitOff = (now: Survey, name: string): boolean =>
  getZooKeeperView(now)?.servers.some((server) => server.member === name && server.isSplitOff) === true

/** Returns the progress of a node that should take part in the quorum, or at least wait for the other nodes. */
const checkNodeInQuorum = (now: Survey, name: string): TaskProgress => {
  const observed = observeNode(now, name)
  const quorum = getQuorumStatus(now)
  if (observed === null || !quorum.known)
    return { state: 'unknown', detail: quorum.known ? `${name} could not be read` : quorum.why }
  if (listScaledAwayVoters(now).has(name)) return { state: 'done', detail: describeVotelessNode(name) }
  if (observed.state === 'stopped' && !isAutoRestarting(observed.node)) {
    const line = getLastLogSignal(observed.node)
    return { state: 'not-started', detail: `${name} does not run${line === undefined ? '' : `: ${line}`}` }
  }

  if (isSplitOff(now, name)) return { state: 'done', detail: `${name} runs standalone`, warning: 'followed-up' }

  const { hasQuorum, members, majority } = quorum.value
  if (isQuorumNodeBack(quorum.value, name)) {
    if (hasQuorum === true) return { state: 'done', detail: `${name} takes part in the quorum` }
    const running = members.filter(({ state }) => state === 'running').length
    return {
      state: 'done',
      detail:
        `${name} runs and waits for the other nodes: ` +
        `${running} of ${members.length} run, a majority is ${majority}`,
    }
  }

  const quorumNode = members.find((node) => node.name === name)
  if (quorumNode === undefined && observed.state === 'running')
    return { state: 'done', detail: `${name} serves without a vote` }
  if (quorumNode?.serves === true) return { state: 'under-way', detail: `${name} takes part but is not in sync yet` }

  const advice =
    hasQuorum === true &&
    quorumNode?.serves === false &&
    quorumNode.disk === 'intact' &&
    adviseOnAddressSwap(now, observed.node)
  return (
    checkQuorumRoute(now) ?? {
      state: 'under-way',
      detail: compact([`${name} is ${observed.state} and does not serve yet`, advice]).join('. '),
    }
  )
}

/** Whether the disk is not formatted for any cluster. A controller exits on such a disk (KafkaRaftServer). */
const isUnformatted = ({ volumes }: ClusterNode): boolean =>
  !volumes.some(({ clusterId }) => clusterId.known && clusterId.value !== null)

/**
 * Whether the quorum is dynamic (KIP-853), judging by the controllers' configuration files or else by the voters'
 * directory ids. The format command that kdr prints depends on this. A dynamic quorum refuses a controller that was
 * formatted as for a static one. Kafka then suggests --standalone, with which the controller would start a quorum of
 * its own.
 */
const isDynamicQuorum = (now: SurveyWith<'members'>): boolean => {
  const files = listNodesWithRole(now, 'controller').flatMap(({ configured }) =>
    configured?.known === true ? [configured.value] : [],
  )
  if (files.length > 0) return files.every((file) => file['controller.quorum.voters'] === undefined)
  return findVoters(now)?.voters.some(({ directoryId }) => directoryId !== undefined) === true
}

const DISK_LABELS: Readonly<Record<QuorumNodeTarget['disk'], string>> = {
  intact: 'its own disk',
  unknown: 'a disk that could not be read',
  blank: 'an EMPTY disk',
}

const describeDeferredStart = (now: Survey, node: string): string =>
  hasFullBrokerDisk(now, node)
    ? `the disk of ${node} is still full: the other nodes start without it`
    : `${node} lacks records of other brokers: it starts once the others have a quorum`

/** Refuses the start of a ZooKeeper server if the disks call for another repair than the one under way. */
const findEnsembleObstacle = (
  now: SurveyWith<'members'>,
  { failedQuorum }: QuorumTaskInputs,
  node: ClusterNode,
): TaskResolution<never> | null => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known) return { unknown: `the quorum could not be read: ${quorum.why}` }
  const split = findSplitWithoutQuorum(now)
  if (split !== null) return { blocked: split.because, hint: split.cure }

  const { case: planned, broken } = failedQuorum.value()
  const empty = quorum.value.members.filter(({ disk }) => disk === 'blank')
  const wasGuessed = planned === QUORUM_CASES.majorityHasData && broken.some(({ disk }) => disk === 'unknown')
  if (wasGuessed && quorum.value.hasQuorum !== true && empty.length >= quorum.value.majority)
    return {
      blocked: `the disks of ${joinTruncatedNames(empty)} are empty, which kdr could not see when it planned this repair`,
      hint: advise`start a new run, which first saves the data that is left: ${kdr('recover', 'zookeeper')}`,
    }

  const ahead = listEmptyServersAhead(now, quorum.value, node.name)
  const statefulSet = getNodeStatefulSet(node)
  if (ahead.length === 0 || statefulSet === null) return null
  return {
    blocked: `${node.name} has the latest data, but StatefulSet ${statefulSet.name} would start the empty ${joinTruncated(ahead)} before it`,
    hint: advise`${adviseStoppingPods('the other servers', now.target, [node])}, then run ${kdr('recover', 'zookeeper')}`,
  }
}

/** Decides whether kdr starts the node now. It refuses a controller whose empty disk must be formatted first. */
const resolveNodeStart = (
  now: Survey,
  inputs: QuorumNodeInputs,
  commands: PlatformCommands,
  isLastStart: boolean,
): TaskResolution<QuorumStartTarget> => {
  const { member, failedQuorum } = inputs
  const repair = findQuorumRepair(now)
  if (repair !== null) return { blocked: repair.because, hint: formatManualRepair(repair) }

  const observed = observeNode(now, member)
  if (!hasFacts(now, 'members') || observed === null) return unknownNodeState(member)
  if (findVoterObstacle(now, member) !== null && !listScaledAwayVoters(now).has(member)) {
    // The other nodes start first. A dry run does not refuse either, so that an unattended run starts them.
    const refusal = refuseVoterStarts(now, [member])
    return isLastStart && !isProjected(now) ? refusal : { nothing: refusal.blocked, warning: 'followed-up' }
  }
  if (observed.state !== 'stopped' && !needsNewPod(now, observed.node))
    return { nothing: `${member} is ${observed.state}` }
  if (isAutoRestarting(observed.node)) return { nothing: `the platform is starting ${member}` }
  if (listScaledAwayVoters(now).has(member)) return { nothing: describeVotelessNode(member) }
  if (startsLaterAsBroker(now, inputs)) return { nothing: describeDeferredStart(now, member) }

  const obstacle = findEnsembleObstacle(now, inputs, observed.node)
  if (obstacle !== null) return obstacle

  const target = { ...toQuorumNodeTarget(now, inputs, null), question: findVoterRepairQuestion(now, observed.node) }
  const needsFormat = failedQuorum.value().kind === 'kraft' && target.disk === 'blank' && isUnformatted(observed.node)
  const formatCommand = needsFormat
    ? commands.format(member, target.clusterId ?? findBrokersClusterId(now) ?? '<cluster.id>')
    : null
  if (formatCommand === null) return { target }

  // Print the format command only if the start on an empty disk would be safe.
  const [refusal] = quorumStartGuards<QuorumNodeTarget>().flatMap((guard) => guard.check(now, target))
  if (refusal !== undefined || !hasKnownQuorum(now))
    return {
      blocked:
        refusal?.because ??
        `${member} has an empty disk, and no majority has the committed log yet: do not format the disk`,
    }
  // In a dry run the majority is only projected, so do not refuse. The refusal would keep an unattended run from
  // starting that majority, and would tell the operator too early that formatting is safe.
  if (isProjected(now)) return { target }

  return {
    blocked:
      `${member} has an empty disk, which must be formatted first. ` +
      'A majority has the committed log, so this is safe now',
    hint: advise`${shellLine(`${formatCommand}${isDynamicQuorum(now) ? ' --no-initial-controllers' : ''}`)}; then run this again`,
  }
}

const describeNodeStart = (target: QuorumStartTarget) => {
  const { member, disk, besides, operated } = target
  // A target in the journal of an older kdr has no question.
  const question = 'question' in target ? target.question : null
  return {
    sentence: `start ${member} on ${DISK_LABELS[disk]}${question === null ? '' : ': was it repaired?'}`,
    ...(disk !== 'blank' && { outcome: `${member} keeps its data and joins the other nodes` }),
    changes: compact([
      ...(question === null ? [] : formatRepairQuestion(question)),
      disk === 'blank' && `${member} has no data and copies everything from the other nodes`,
      besides.length > 0 &&
        operated === null &&
        `${besides.join(', ')} starts too: a StatefulSet cannot leave out an ordinal`,
    ]),
  }
}

/**
 * Builds the task that starts a node. Use the id `start-member-again` for a second start, after the node has exited and
 * was repaired. `start-follower` and `start-odd-member` are for nodes that kdr has stopped although they worked.
 */
export const startQuorumNode = (
  inputs: QuorumNodeInputs,
  id: 'start-member' | 'start-member-again' | 'start-follower' | 'start-odd-member' = 'start-member',
): Task => {
  /**
   * Whether this kdr process has tried to start the node. A failed start before a resume does not count, because the
   * operator may have repaired the node since.
   */
  let tried = false
  /** Whether the request to start it has failed. A node that is down then has not exited again. */
  let hasRequestFailed = false
  /** The brokers on this node and on those that start with it. */
  let brokers: readonly number[] = []
  return buildStartTask<QuorumStartTarget & StartTarget>({
    id,
    title: 'Start the node and wait until it takes part',
    brief: true,
    why: 'These nodes have the metadata of the cluster on their disks. An empty node copies it from the others.',
    aspects: [...QUORUM_ASPECTS, 'signals'],
    budget: { expected: seconds(30), deadline: minutes(12) },
    guards: [
      ...quorumStartGuards<QuorumNodeTarget>(),
      recordLossOnNodesGuard(inputs.disks.facts, (_, { member, besides }) => [member, ...besides]),
    ],
    ...(id === 'start-member' && { requiredNode: inputs.member }),
    raiseEffect: ({ disk }) => (disk === 'blank' ? 'change' : 'restart'),
    resolve: async (world) => {
      const resolution = await resolveFromQuorumSurvey(world, (now) =>
        resolveNodeStart(now, inputs, world.platform.commands, id !== 'start-member'),
      )
      if (
        'target' in resolution &&
        resolution.target.disk === 'unknown' &&
        inputs.failedQuorum.value().case === 'kraft'
      ) {
        // kdr could not read this node's disk, as happens on Kubernetes without a pod. If a controller that kdr can
        // read lacks the cluster's metadata, this one may lack it too.
        const now = await world.survey(QUORUM_ASPECTS)
        if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
        const forgetful = await listForgetfulControllers(world, now)
        if (forgetful.length > 0)
          return {
            blocked: `${joinTruncated(forgetful)} has no metadata of this cluster, and ${inputs.member} may have none either`,
            hint: advise`start a new run, which compares every copy of the metadata log: ${kdrNext('recover', 'quorum')}`,
          }
      }

      // The start may bring up brokers too: on a combined node, or when the pause of the operator ends. So kdr reads
      // their disks, and lists the acknowledged records that are on none of them (`missing`).
      if (
        'target' in resolution &&
        (resolution.target.operated?.unpause || inputs.failedQuorum.value().broken.some(({ combined }) => combined))
      ) {
        const now = await world.survey()
        brokers = listBrokersOnNodes(now, [inputs.member, ...resolution.target.besides])
        await inputs.disks.refresh(world, now, brokers)
        return {
          target: { ...resolution.target, missing: listMissingRecordsAtStart(now, inputs.disks.facts(), brokers) },
        }
      }
      return 'target' in resolution ? { target: { ...resolution.target, missing: [] } } : resolution
    },
    describe: describeNodeStart,
    listStartedBefore: () => {
      const order = sortNodesForStart(inputs, listNames(inputs.failedQuorum.valueOrNull()?.broken ?? []))
      return order.slice(0, Math.max(0, order.indexOf(inputs.member)))
    },
    acceptLoss: inputs.disks.acceptLoss,
    onStart: () => {
      tried = true
      hasRequestFailed = false
      inputs.disks.expire(brokers)
    },
    onStartError: () => {
      hasRequestFailed = true
    },
    expect: (now, { member, besides }) => [...besides, member].reduce(projectQuorumNodeUp, now),
    awaits: awaitNodes(
      ({ member }) => [member],
      (failed) => {
        if (!tried || id !== 'start-member') return failed
        return postponeRepair(hasRequestFailed ? { state: failed.state, detail: failed.detail } : failed)
      },
    ),
    done: (now) => (tried && id === 'start-member' ? checkFirstStart : checkNodeStarted)(now, inputs),
  })
}

/**
 * Builds the task that waits for a node to take part in the quorum. With `isFirstStart`, it does not fail if the node
 * cannot come: a later task repairs it.
 */
export const waitForQuorumNode = (inputs: QuorumNodeInputs, isFirstStart = false): Task => {
  const { member } = inputs
  return waitFor<{ readonly member: string }>({
    id: 'await-member',
    title: 'Wait until the node takes part',
    brief: true,
    why: 'kdr continues with the next node only when this one serves and is in sync with its leader.',
    aspects: [...QUORUM_ASPECTS, 'signals'],
    budget: { expected: seconds(20), deadline: minutes(12) },
    resolve: async (world) => {
      const now = await world.survey(QUORUM_ASPECTS)
      if (startsLaterAsBroker(now, inputs)) return { nothing: describeDeferredStart(now, member) }
      if (checkNodeStarted(now, inputs).state === 'done') return { nothing: `${member} runs` }
      if (findVoterObstacle(now, member) !== null) return { nothing: `${member} was not started` }
      const staysStopped =
        observeNode(now, member)?.state === 'stopped' && findNodeByName(now, member)?.restartPolicy === 'never'
      return isFirstStart && staysStopped ? { nothing: `${member} does not run` } : { target: { member } }
    },
    preview: (_, commands) => ({
      sentence: `wait until ${member} serves or waits for the other nodes`,
      commands: [commands.list()],
    }),
    expect: (now) => projectQuorumNodeUp(now, member),
    awaits: awaitNodes(() => [member], isFirstStart ? postponeRepair : undefined),
    done: (now) => (isFirstStart ? checkFirstStart : checkNodeStarted)(now, inputs),
  })
}

const reconnectQuorumNode = (inputs: QuorumNodeInputs): Task =>
  buildReconnectTask<QuorumNodeTarget>({
    id: 'reconnect-member',
    title: 'Reconnect the node to its network',
    brief: true,
    why: 'A node that was cut off has its data. A restart would only make the outage longer.',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(20) },
    awaits: awaitNodes(({ member }) => [member]),
    guards: quorumStartGuards(),
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        const observed = observeNode(now, inputs.member)
        if (observed === null || !observed.node.waiting.known) return unknownNodeState(inputs.member)
        if (observed.node.waiting.value?.reason !== 'NoNetwork')
          return { nothing: `${inputs.member} is connected to its network` }
        return { target: toQuorumNodeTarget(now, inputs, observed.uid) }
      }),
    describe: ({ member }) => ({
      sentence: `connect ${member} to the network of the other nodes`,
      outcome: `${member} reaches the other nodes again`,
    }),
    expect: (now, { member }) => projectQuorumNodeUp(now, member),
    done: (now, { member }) => checkNodeInQuorum(now, member),
  })

/** Whether the node runs but takes no part in the quorum: it is frozen, or the quorum has left it behind. */
const isOutOfQuorum = (now: Survey, node: ClusterNode): boolean => {
  if (getNodeState(node) === 'paused' || isSilentController(now, node)) return true
  if (isSplitOff(now, node.name)) return false
  const quorum = getQuorumStatus(now)
  if (!quorum.known || quorum.value.hasQuorum !== true || getNodeState(node) !== 'running') return false

  // A node whose start time is unknown may still be starting, and is not stopped.
  const startedAt = valueOrSafeChoice(node.startedAt, null)
  const isStarting = startedAt === null || now.takenAt - startedAt < BROKER_STARTUP_MS
  return (
    !isStarting &&
    quorum.value.members.some(
      ({ name, serves, voteless }) => name === node.name && serves === false && voteless !== true,
    )
  )
}

/** Whether the node looks stuck but is not frozen, as in the first seconds after a freeze has ended. */
const mayBeRejoining = (now: Survey, name: string): boolean => {
  const observed = observeNode(now, name)
  return observed?.state === 'running' && isOutOfQuorum(now, observed.node)
}

const stopStuckNode = (inputs: QuorumNodeInputs): Task => {
  const { member: name } = inputs
  const surveyAfterRejoin = createRejoinWait(QUORUM_ASPECTS)
  return buildStopTask<QuorumNodeTarget>({
    id: 'stop-member',
    title: 'Stop the hung node',
    brief: true,
    why: 'A frozen or half-dead node must stop before a new one starts on the same disk.',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(15) },
    guards: quorumStopGuards(),
    stop: { grace: GRACEFUL_STOP_MS },
    resolve: (world) =>
      surveyAfterRejoin(world, name, (now) => mayBeRejoining(now, name)).then(
        (now): TaskResolution<QuorumNodeTarget> => {
          const observed = observeNode(now, name)
          if (observed === null) return unknownNodeState(name)
          if (observed.state === 'running' && !hasFacts(now, 'coordination')) return explainUnread(now, 'coordination')
          return isOutOfQuorum(now, observed.node)
            ? { target: toQuorumNodeTarget(now, inputs, observed.uid) }
            : { nothing: `${name} is ${observed.state}` }
        },
      ),
    describe: ({ member, operated }) => ({
      sentence: `stop ${member}, which takes no part in the quorum`,
      changes: [
        operated
          ? `its operator starts ${member} again on the same disk`
          : `${member} stays stopped until kdr starts it`,
      ],
    }),
    expect: (now, { member, operated }) => (operated ? withNodeStopped(now, member, 'pending') : now),
    done: (now, { member, uid }) => {
      const observed = observeNode(now, member)
      if (observed === null) return { state: 'unknown', detail: `${member} could not be read` }
      if (observed.uid === uid) return { state: 'not-started', detail: `${member} is ${observed.state}` }
      return { state: 'done', detail: `${member} no longer runs in its old incarnation` }
    },
  })
}

/**
 * Returns the tasks that repair a controller's damaged files, or null for ZooKeeper. The round `files` runs before the
 * first start, when there may be no quorum yet, and so may postpone a repair. The round `files-again` runs after the
 * node has exited.
 */
export const repairControllerFiles = (
  { failedQuorum, member, disks }: QuorumNodeInputs,
  round: 'files' | 'files-again',
) =>
  failedQuorum.valueOrNull()?.kind === 'kraft'
    ? repairDamagedFiles({ member: () => member, disks, round, mayPostpone: round === 'files' })
    : null

/** Returns all tasks that one node may need, in order. */
export const repairQuorumNode = (inputs: QuorumNodeInputs): readonly RunbookPart[] => [
  reconnectQuorumNode(inputs),
  stopStuckNode(inputs),
  ...(repairControllerFiles(inputs, 'files')?.parts ?? []),
  startQuorumNode(inputs),
  waitForQuorumNode(inputs, true),
]

/** Names the nodes that do not serve yet. A combined node with an empty disk starts later, with the dead brokers. */
const listAwaitedVoters = (now: Survey, { failedQuorum, disks }: QuorumTaskInputs): readonly string[] => {
  const later = listNames(
    (failedQuorum.valueOrNull()?.broken ?? []).filter(({ disk, combined }) => combined && disk === 'blank'),
  )
  // The wait itself reports a quorum that kdr cannot read.
  const members = valueOrSafeChoice(getQuorumStatus(now), null)?.members ?? []
  return listNames(members.filter(({ serves }) => serves !== true)).filter(
    (member) => !later.includes(member) && !startsLaterAsBroker(now, { disks, member }),
  )
}

/** Builds the task that waits until a majority follows a leader. The answers of single nodes do not prove that. */
export const waitForQuorum = ({ failedQuorum, disks }: QuorumTaskInputs): Task =>
  waitFor<{ readonly kind: 'zookeeper' | 'kraft' }>({
    id: 'await-quorum',
    awaits: awaitNodes((_, now) => listAwaitedVoters(now, { failedQuorum, disks })),
    title: 'Wait until there is a quorum',
    brief: true,
    why: 'A node that answers is not a quorum. One node must lead, and a majority must follow it.',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(10) },
    resolve: async () => ({ target: { kind: failedQuorum.value().kind } }),
    preview: (quorum, commands) => ({
      sentence: `wait until the ${formatQuorumName(quorum)} has a leader and a majority that follows it`,
      commands: quorum.kind === 'kraft' ? [commands.kafka('kafka-metadata-quorum', ['describe', '--status'])] : [],
    }),
    done: (now) => {
      const quorum = getQuorumStatus(now)
      if (!quorum.known) return { state: 'unknown', detail: quorum.why }
      const notServing = listAwaitedVoters(now, { failedQuorum, disks })
      if (quorum.value.hasQuorum !== true)
        return checkQuorumRoute(now) ?? { state: 'under-way', detail: 'no majority has a leader yet' }

      return notServing.length > 0 || !quorum.value.synced
        ? {
            state: 'under-way',
            detail: `there is a quorum, but ${notServing.join(', ') || 'a follower'} is not in sync yet`,
          }
        : { state: 'done', detail: `the ${formatQuorumName(quorum.value)} works, and every node serves` }
    },
  })
