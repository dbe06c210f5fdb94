// Brings back one node of the quorum: reconnect, stop, start, wait. These steps do not touch brokers.
// kdr refuses to stop or start a node that has another incarnation by then. It never formats the disk of a controller:
// it says when that is safe, and how to do it.
import { compact } from '../../collections.ts'
import { act, inspect, type RunbookPart, type Step, type StepProgress } from '../../engine/step.ts'
import { BROKER_STARTUP_MS } from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { recordLossGuard } from '../../judgement/guards/replicas.ts'
import { listCoStartedPods, type QuorumGuardTarget, quorumStartGuards, quorumStopGuards } from '../../judgement/guards/start-stop.ts'
import { listScaledAwayVoters } from '../../judgement/quorum/identity.ts'
import { formatQuorumName, getQuorumStatus, isQuorumNodeBack } from '../../judgement/quorum/status.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { known, valueOr } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import { projectNode, projectQuorumNodeUp } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { isAutoRestarting } from '../brokers/start.ts'
import { QUORUM_ASPECTS, type QuorumStepInputs, resolveFromQuorumSurvey } from './failed-quorum.ts'

export type QuorumNodeInputs = QuorumStepInputs & { readonly member: string }

interface QuorumNodeTarget extends QuorumGuardTarget {
  readonly uid: string | null
  readonly disk: 'intact' | 'unknown' | 'blank'
  /** Other nodes that the platform necessarily starts before this one. */
  readonly besides: readonly string[]
}

export const toQuorumNodeTarget = (now: Survey, { from, member }: QuorumNodeInputs, uid: string | null): QuorumNodeTarget => {
  const quorum = getQuorumStatus(now)
  const disk = quorum.known ? (quorum.value.members.find(({ name }) => name === member)?.disk ?? 'unknown') : 'unknown'
  return { member, clusterId: from.value().clusterId, uid, disk, besides: listCoStartedPods(now, member) }
}

interface ObservedNode {
  readonly member: ClusterNode
  readonly state: string
  readonly uid: string | null
}

export const observeNode = (now: Survey, name: string): ObservedNode | null => {
  const member = findNodeByName(now, name)
  return member?.state.known === true && member.uid.known ? { member, state: member.state.value, uid: member.uid.value } : null
}

/** A combined node that lacks records could be elected as soon as there is a quorum. If the others are a majority, it starts later, when the ISRs are known. */
export const startsLaterAsBroker = (now: Survey, { disks, member }: Pick<QuorumNodeInputs, 'disks' | 'member'>): boolean => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known || !disks.lateNodes().includes(member) || observeNode(now, member)?.state !== 'stopped') return false
  return quorum.value.members.filter(({ state, disk }) => state === 'running' && disk === 'intact').length >= quorum.value.majority
}

export const unknownNodeState = (name: string) => ({ unknown: `kdr cannot tell whether ${name} runs` })

/**
 * kdr starts every node that has its data before it waits for one of them. It may not know how many a majority needs. And the earlier
 * all replicas of combined nodes are up, the fewer leaders are elected without them.
 */
const checkNodeStarted = (now: Survey, { from, disks, member }: QuorumNodeInputs): StepProgress => {
  const observed = observeNode(now, member)
  const quorum = getQuorumStatus(now)
  const left = (from.valueOrNull()?.broken ?? []).filter(
    ({ name, disk }) => disk === 'intact' && observeNode(now, name)?.state === 'stopped' && !startsLaterAsBroker(now, { disks, member: name }),
  )
  if (observed?.state !== 'running' || left.length === 0 || !quorum.known || quorum.value.held === true) return checkNodeInQuorum(now, member)
  return { state: 'done', detail: `${member} runs; kdr starts ${joinTruncated(left.map(({ name }) => name))} next, then waits for all of them` }
}

/** For a volume claim that an old scale-down left behind. */
const describeVotelessNode = (name: string): string => `${name} has no vote: an old scale-down left its volume claim behind`

const checkNodeInQuorum = (now: Survey, name: string): StepProgress => {
  const observed = observeNode(now, name)
  const quorum = getQuorumStatus(now)
  if (observed === null || !quorum.known) return { state: 'unknown', detail: quorum.known ? `${name} could not be read` : quorum.why }
  if (listScaledAwayVoters(now).has(name)) return { state: 'done', detail: describeVotelessNode(name) }
  if (observed.state === 'stopped' && !isAutoRestarting(observed.member)) {
    const text = `${name} does not run${observed.member.lastExit.known && observed.member.lastExit.value !== null ? ` (exit ${observed.member.lastExit.value.code})` : ''}`
    return { state: 'not-started', detail: text, fatalReason: text }
  }
  if (isQuorumNodeBack(quorum.value, name)) {
    const { held, members, majority } = quorum.value
    const running = members.filter(({ state }) => state === 'running').length
    return {
      state: 'done',
      detail:
        held === true ? `${name} takes part` : `${name} runs and waits for the other nodes: ${running} of ${members.length} run, a majority is ${majority}`,
    }
  }
  const own = quorum.value.members.find((node) => node.name === name)
  if (own === undefined && observed.state === 'running') return { state: 'done', detail: `${name} serves without a vote` }
  return {
    state: 'under-way',
    detail: own?.serves === true ? `${name} takes part but is not in sync yet` : `${name} is ${observed.state} and does not serve yet`,
  }
}

/** The disk is empty and not formatted for any cluster. A controller exits on such a disk (kafka.server.KafkaRaftServer). */
const isUnformatted = ({ volumes }: ClusterNode): boolean => !volumes.some(({ clusterId }) => clusterId.known && clusterId.value !== null)

/**
 * A dynamic quorum (KIP-853) refuses a controller that was formatted like a static one. With --standalone, which Kafka then suggests,
 * the controller would start a quorum of its own. Judged by the controllers' configuration files, else by the voters' disks.
 */
const isDynamicQuorum = ({ members, coordination }: Survey): boolean => {
  const files = valueOr(members, []).flatMap(({ roles, configured }) => (roles.includes('controller') && configured?.known === true ? [configured.value] : []))
  if (files.length > 0) return files.every((file) => file['controller.quorum.voters'] === undefined)
  const view = coordination.known && coordination.value.kind === 'kraft' ? coordination.value : null
  return view?.voters.known === true && view.voters.value.some(({ directoryId }) => directoryId !== undefined)
}

const DISK_LABELS: Readonly<Record<QuorumNodeTarget['disk'], string>> = {
  intact: 'its own disk',
  unknown: 'a disk that could not be read',
  blank: 'an EMPTY disk',
}

const describeDeferredStart = (node: string): string => `${node} lacks records of other brokers: it starts once the others have a quorum`

/** `start-member-again`: after the cause of its exit was repaired. */
export const startQuorumNode = (inputs: QuorumNodeInputs, id: 'start-member' | 'start-member-again' = 'start-member'): Step => {
  /** Whether this process has tried a start. Before a resume, the operator may have repaired the node. */
  let tried = false
  /** The brokers on this node and on those that start with it. */
  let brokers: readonly number[] = []
  return act<QuorumNodeTarget>({
    id,
    title: 'Start the node and wait until it takes part',
    why: 'These nodes have the metadata of the cluster on their disks. An empty node copies it from the others.',
    effect: 'restart',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(30), deadline: minutes(6) },
    guards: [
      ...quorumStartGuards<QuorumNodeTarget>(),
      recordLossGuard(inputs.disks.facts, (now, { member, besides }) => listBrokersOnNodes(now, [member, ...besides])),
    ],
    recheckOnResume: true,
    raiseEffect: ({ disk }) => (disk === 'blank' ? 'change' : 'restart'),
    resolve: async (world) => {
      const resolution = await resolveFromQuorumSurvey<QuorumNodeTarget>(world, (now) => {
        const observed = observeNode(now, inputs.member)
        if (observed === null) return unknownNodeState(inputs.member)
        if (observed.state !== 'stopped') return { nothing: `${inputs.member} is ${observed.state}` }
        if (isAutoRestarting(observed.member)) return { nothing: `the platform is starting ${inputs.member}` }
        if (listScaledAwayVoters(now).has(inputs.member)) return { nothing: describeVotelessNode(inputs.member) }
        if (startsLaterAsBroker(now, inputs)) return { nothing: describeDeferredStart(inputs.member) }
        const target = toQuorumNodeTarget(now, inputs, null)
        const { kind } = inputs.from.value()
        const needsFormat = kind === 'kraft' && target.disk === 'blank' && isUnformatted(observed.member)
        const format = needsFormat ? world.platform.commands.format(inputs.member, target.clusterId ?? '<cluster.id>') : null
        if (format === null) return { target }
        const quorum = getQuorumStatus(now)
        const refused = quorumStartGuards<QuorumNodeTarget>()
          .map((guard) => guard.check(now, target))
          .find((refusal) => refusal !== null)
        if (!quorum.known || quorum.value.held !== true || refused != null)
          return { blocked: refused?.because ?? `${inputs.member} has an empty disk, and no majority has the committed log yet: do not format the disk` }
        return {
          blocked: `${inputs.member} has an empty disk, which must be formatted first. A majority has the committed log, so this is safe now`,
          hint: `${format}${isDynamicQuorum(now) ? ' --no-initial-controllers' : ''}; then run this again`,
        }
      })
      if ('target' in resolution && inputs.from.value().broken.some(({ combined }) => combined)) {
        const now = await world.survey()
        brokers = listBrokersOnNodes(now, [inputs.member, ...resolution.target.besides])
        await inputs.disks.refresh(world, now, brokers)
      }
      return resolution
    },
    preview: ({ member, disk, besides }, commands) => ({
      sentence: `start ${member} on ${DISK_LABELS[disk]}`,
      changes: compact([
        disk === 'blank' ? `${member} has no data and copies everything from the other nodes` : `${member} keeps its data and joins the other nodes`,
        besides.length > 0 && `${besides.join(', ')} starts too: the StatefulSet starts lower ordinals first`,
      ]),
      commands: [commands.start(member)],
    }),
    act: async (world, { member, uid }, signal) => {
      tried = true
      inputs.disks.expire(brokers)
      await world.change.platform.start({ name: member, uid }, signal)
    },
    expect: (now, { member, besides }) => [...besides, member].reduce(projectQuorumNodeUp, now),
    done: (now) => {
      const progress = checkNodeStarted(now, inputs)
      if (!tried || id !== 'start-member' || progress.fatalReason === undefined) return progress
      return { state: 'done', detail: `${progress.fatalReason}: kdr finds out why once the others run` }
    },
  })
}

export const waitForQuorumNode = (inputs: QuorumNodeInputs): Step => {
  const { member } = inputs
  return inspect<{ readonly member: string }>({
    id: 'await-member',
    title: 'Wait until the node takes part',
    why: 'kdr continues with the next node only when this one serves and is in sync with its leader.',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(20), deadline: minutes(6) },
    resolve: async (world) => {
      const now = await world.survey(QUORUM_ASPECTS)
      if (startsLaterAsBroker(now, inputs)) return { nothing: describeDeferredStart(member) }
      const { state, fatalReason } = checkNodeStarted(now, inputs)
      if (state === 'done') return { nothing: `${member} runs` }
      return fatalReason === undefined ? { target: { member } } : { nothing: `${fatalReason}: kdr finds out why once the others run` }
    },
    preview: (_, commands) => ({ sentence: `wait until ${member} serves or waits for the other nodes`, commands: [commands.list()] }),
    expect: (now) => projectQuorumNodeUp(now, member),
    done: (now) => checkNodeStarted(now, inputs),
  })
}

/** Docker containers can lose their network. */
const reconnectQuorumNode = (inputs: QuorumNodeInputs): Step =>
  act<QuorumNodeTarget>({
    id: 'reconnect-member',
    title: 'Reconnect the node to its network',
    why: 'A node that was cut off has its data. A restart would only make the outage longer.',
    effect: 'change',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(20), deadline: minutes(3) },
    guards: quorumStartGuards(),
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        const observed = observeNode(now, inputs.member)
        if (observed === null || !observed.member.waiting.known) return unknownNodeState(inputs.member)
        return observed.member.waiting.value?.reason === 'NoNetwork'
          ? { target: toQuorumNodeTarget(now, inputs, observed.uid) }
          : { nothing: `${inputs.member} is connected to its network` }
      }),
    preview: ({ member }, commands) => ({
      sentence: `connect ${member} to the network of the other nodes`,
      changes: [`${member} reaches the other nodes again`],
      commands: [commands.reconnect(member)],
    }),
    act: (world, { member, uid }, signal) => world.change.platform.reconnect({ name: member, uid }, signal),
    expect: (now, { member }) => projectQuorumNodeUp(now, member),
    done: (now, { member }) => {
      const waiting = findNodeByName(now, member)?.waiting
      if (waiting?.known !== true) return { state: 'unknown', detail: `${member} could not be read` }
      return waiting.value?.reason === 'NoNetwork' ? { state: 'not-started', detail: waiting.value.message } : checkNodeInQuorum(now, member)
    },
  })

/** The node runs but takes no part in the quorum: it is frozen, or the quorum has left it behind. */
const isStuck = (now: Survey, { member, state }: ObservedNode): boolean => {
  if (state === 'paused') return true
  const quorum = getQuorumStatus(now)
  if (!quorum.known || quorum.value.held !== true || state !== 'running') return false
  const isStarting = !member.startedAt.known || member.startedAt.value === null || now.takenAt - member.startedAt.value < BROKER_STARTUP_MS
  return !isStarting && quorum.value.members.some(({ name, serves, voteless }) => name === member.name && serves === false && voteless !== true)
}

const stopStuckNode = (inputs: QuorumNodeInputs): Step =>
  act<QuorumNodeTarget>({
    id: 'stop-member',
    title: 'Stop the remains of the node',
    why: 'A frozen or half-dead node must stop before a new one starts on the same disk.',
    effect: 'stop',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(15), deadline: minutes(5) },
    guards: quorumStopGuards(),
    challenge: ({ member }) => member,
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        const observed = observeNode(now, inputs.member)
        if (observed === null) return unknownNodeState(inputs.member)
        return isStuck(now, observed) ? { target: toQuorumNodeTarget(now, inputs, observed.uid) } : { nothing: `${inputs.member} is ${observed.state}` }
      }),
    preview: ({ member }, commands) => ({
      sentence: `stop ${member}, which takes no part in the quorum`,
      changes: [`${member} stays stopped until kdr starts it`],
      commands: [commands.stop(member, GRACEFUL_STOP_MS)],
    }),
    act: (world, { member, uid }, signal) => world.change.platform.stop({ name: member, uid }, { grace: GRACEFUL_STOP_MS }, signal),
    expect: (now, { member }) => projectNode(now, member, { state: known('stopped', 'projected'), uid: known(null, 'projected') }),
    done: (now, { member, uid }) => {
      const observed = observeNode(now, member)
      if (observed === null) return { state: 'unknown', detail: `${member} could not be read` }
      return observed.uid === uid
        ? { state: 'not-started', detail: `${member} is ${observed.state}` }
        : { state: 'done', detail: `${member} no longer runs in its old incarnation` }
    },
  })

/** All steps that one node may need, in order. */
export const repairQuorumNode = (inputs: QuorumNodeInputs): readonly RunbookPart[] => [
  reconnectQuorumNode(inputs),
  stopStuckNode(inputs),
  startQuorumNode(inputs),
  waitForQuorumNode(inputs),
]

/** Runs when every node is back: a majority must follow a leader. The answers of single nodes do not prove that. */
export const waitForQuorum = ({ from, disks }: QuorumStepInputs): Step =>
  inspect<{ readonly kind: 'zookeeper' | 'kraft' }>({
    id: 'await-quorum',
    title: 'Wait until there is a quorum',
    why: 'A node that answers is not a quorum. One node must lead, and a majority must follow it.',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(10), deadline: minutes(5) },
    resolve: async () => ({ target: { kind: from.value().kind } }),
    preview: (quorum, commands) => ({
      sentence: `wait until the ${formatQuorumName(quorum)} has a leader and a majority that follows it`,
      commands: quorum.kind === 'kraft' ? [commands.kafka('kafka-metadata-quorum', ['describe', '--status'])] : [],
    }),
    done: (now) => {
      const quorum = getQuorumStatus(now)
      if (!quorum.known) return { state: 'unknown', detail: quorum.why }
      // An empty combined node starts later, as a broker.
      const later = new Set((from.valueOrNull()?.broken ?? []).flatMap(({ name, disk, combined }) => (combined && disk === 'blank' ? [name] : [])))
      const out = quorum.value.members
        .filter(({ serves, name }) => serves !== true && !later.has(name) && !startsLaterAsBroker(now, { disks, member: name }))
        .map(({ name }) => name)
      if (quorum.value.held !== true) return { state: 'under-way', detail: 'no majority has a leader yet' }
      return out.length > 0 || !quorum.value.synced
        ? { state: 'under-way', detail: `there is a quorum, but ${out.join(', ') || 'a follower'} is not in sync yet` }
        : { state: 'done', detail: `the ${formatQuorumName(quorum.value)} has quorum, and every node serves` }
    },
  })
