// Nodes of the quorum whose data cannot be used. kdr moves that data aside and deletes nothing.
import { compact } from '../../collections.ts'
import { act, forEach, type Guard, type RunbookPart, type Step, type StepResolution, type WriteStep } from '../../engine/step.ts'
import { errorMessage } from '../../errors.ts'
import { buildRefusal, buildUnknownRefusal } from '../../judgement/findings.ts'
import { unmanagedNodeGuard } from '../../judgement/guards/platform.ts'
import { type QuorumGuardTarget, quorumStartGuards } from '../../judgement/guards/start-stop.ts'
import { findForeignEnsemble, listScaledAwayVoters } from '../../judgement/quorum/identity.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { known, unknown, valueOr } from '../../model/known.ts'
import type { LogSignal } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { parseLogSignals } from '../../survey/log-signals.ts'
import { projectNode } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { isAutoRestarting } from '../brokers/start.ts'
import { listSurvivingNodes, QUORUM_ASPECTS, type QuorumStepInputs, resolveFromQuorumSurvey } from './failed-quorum.ts'
import {
  observeNode,
  type QuorumNodeInputs,
  startQuorumNode,
  startsLaterAsBroker,
  toQuorumNodeTarget,
  unknownNodeState,
  waitForQuorumNode,
} from './repair-node.ts'
import { FORCED_STOP_ACTION, getNodeRunState, NO_QUORUM_STOP_GRACE_MS, type RunningNodeTarget } from './stop-cluster.ts'

// Nodes of the quorum that exited after their start: their logs say why. A ZooKeeper with a truncated transaction log (after a full
// disk, for example) exits at every start. If the others have quorum, the leader sends it all data again.

interface CorruptDataTarget extends QuorumGuardTarget {
  readonly line: string
}

const LOG_TAIL_LINES = 200

/** The log line that best explains the exit; null: kdr recognises none. */
const readExitSignal = async (world: ReadWorld, node: string): Promise<LogSignal | null> => {
  const timeout = world.clock.deadline(seconds(15))
  const signals = parseLogSignals(await raceAbort(world.platform.logs(node, { tail: LOG_TAIL_LINES, previous: false }, timeout), timeout))
  return signals.find(({ kind }) => kind === 'corrupt-data') ?? signals.at(-1) ?? null
}

/** G2: kdr does not move the data of a node that a majority needs. Cannot be forced. */
const quorumWithoutNodeGuard: Guard<QuorumGuardTarget> = {
  name: 'G2',
  check: (now, { member }) => {
    const quorum = getQuorumStatus(now)
    if (!quorum.known || quorum.value.held === null)
      return buildUnknownRefusal('G2', `kdr cannot tell whether the other nodes have quorum: ${quorum.known ? 'no answer' : quorum.why}`, [member])
    const { members, majority, held } = quorum.value
    const serving = members.filter(({ name, serves, disk }) => name !== member && serves === true && disk !== 'blank')
    if (held && serving.length >= majority) return null
    return buildRefusal('G2', `there is no quorum without ${member}: its data may be needed`, [member], 'bring another node of the quorum back first')
  },
}

/** How long the running nodes may take to elect a leader. */
const ELECTION_TIMEOUT_MS = seconds(60)

const surveyAfterElection = async (world: ReadWorld): Promise<Survey> => {
  const deadline = world.clock.monotonic() + ELECTION_TIMEOUT_MS
  for (;;) {
    const now = await world.survey(QUORUM_ASPECTS)
    const quorum = getQuorumStatus(now)
    const running = quorum.known ? quorum.value.members.filter(({ state }) => state === 'running').length : 0
    const electing = !quorum.known || (quorum.value.held !== true && running >= quorum.value.majority)
    if (!electing || world.clock.monotonic() >= deadline) return now
    await world.clock.sleep(seconds(1))
  }
}

const resolveExitCause = async (world: ReadWorld, nodeInputs: QuorumNodeInputs): Promise<StepResolution<CorruptDataTarget>> => {
  const now = await surveyAfterElection(world)
  const { member } = nodeInputs
  const observed = observeNode(now, member)
  if (observed === null) return unknownNodeState(member)
  if (observed.state !== 'stopped' || isAutoRestarting(observed.member)) return { nothing: `${member} is ${observed.state}` }
  const target = toQuorumNodeTarget(now, nodeInputs, null)
  if (target.disk === 'blank') return { nothing: `${member} has no data to move` }
  const exitSignal = await readExitSignal(world, member).catch((error: unknown) => errorMessage(error))
  const logs = world.platform.commands.logs(member)
  if (exitSignal === null || typeof exitSignal === 'string')
    return {
      blocked: `${member} exits at every start, and its log does not say why${exitSignal === null ? '' : `: ${exitSignal}`}`,
      hint: `read its log: ${logs}`,
    }
  const line = exitSignal.line.trim()
  if (nodeInputs.from.value().kind !== 'zookeeper' || exitSignal.kind !== 'corrupt-data')
    return { blocked: `${member} exits at every start: ${line}`, hint: `repair the cause that its log shows (${logs}), then resume` }
  const refused = quorumWithoutNodeGuard.check(now, target)
  if (refused !== null)
    return { blocked: `${member} cannot read its data (${line}), and ${refused.because}`, hint: 'bring back another node of the quorum first, then resume' }
  const paths = observed.member.volumes.map(({ path }) => `${path}/version-2`)
  if (observed.member.revives === 'always' && observed.uid !== null)
    return {
      blocked: `${member} cannot read its data: ${line}`,
      hint: `scale its StatefulSet so that it does not run, move ${paths.join(' and ')} aside on its volume, then start it: the leader sends all data again`,
    }
  return { target: { member, clusterId: target.clusterId, line } }
}

/** Moves the data of a stopped ZooKeeper node aside: it is kept next to the new one. */
const MOVE_DATA_ASIDE_ACTION: Pick<WriteStep<{ readonly member: string }>, 'act' | 'expect'> = {
  act: async (world, { member }, signal) => {
    await world.change.platform.installZooKeeperData({ name: member, uid: null }, [], signal)
    return undefined
  },
  expect: (now, { member }) =>
    projectNode(now, member, {
      volumes: (findNodeByName(now, member)?.volumes ?? []).map((volume) => ({ ...volume, state: known('blank' as const, 'projected') })),
    }),
}

const moveCorruptDataAside = (nodeInputs: QuorumNodeInputs): Step =>
  act<CorruptDataTarget>({
    id: 'set-data-aside',
    title: 'Move the unreadable data of the node aside',
    why: 'ZooKeeper exits at every start if its transaction log is truncated. The leader sends all data again to a node without data.',
    effect: 'change',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(5), deadline: minutes(5) },
    guards: [...quorumStartGuards(), quorumWithoutNodeGuard],
    resolve: (world) => resolveExitCause(world, nodeInputs),
    preview: ({ member, line }) => ({
      sentence: `move version-2 of ${member} aside, because ${member} cannot read it: ${line}`,
      changes: ['nothing is deleted: the old version-2 stays as version-2.kept-1', `${member} copies all data from the leader when it starts`],
    }),
    ...MOVE_DATA_ASIDE_ACTION,
    done: (now, { member }) => {
      const quorum = getQuorumStatus(now)
      const own = quorum.known ? quorum.value.members.find(({ name }) => name === member) : undefined
      if (own === undefined || own.disk === 'unknown') return { state: 'unknown', detail: `the disk of ${member} was not seen` }
      return own.disk === 'blank' || own.state !== 'stopped'
        ? { state: 'done', detail: `the old version-2 of ${member} is kept next to the new one` }
        : { state: 'not-started', detail: `${member} still has the data that it cannot read` }
    },
  })

/** Such a node may not have been started yet. The quorum needs it now, because another one has exited. */
const isLateNode = ({ disks }: QuorumStepInputs, node: string): boolean => disks.lateNodes().includes(node)

/** Runs after every node that has its data was started. */
export const repairExitedNodes = (inputs: QuorumStepInputs): RunbookPart =>
  forEach({
    id: 'exited-members',
    title: 'each node that exited again: find out why, repair it, start it',
    items: (now) =>
      listSurvivingNodes(inputs.from.valueOrNull())
        .filter((name) => {
          const observed = observeNode(now, name)
          return (
            observed?.state === 'stopped' &&
            !isAutoRestarting(observed.member) &&
            !listScaledAwayVoters(now).has(name) &&
            !startsLaterAsBroker(now, { ...inputs, member: name })
          )
        })
        .sort((a, b) => Number(isLateNode(inputs, b)) - Number(isLateNode(inputs, a)))
        .map((member) => {
          const nodeInputs = { ...inputs, member }
          return {
            key: member,
            title: member,
            parts: compact([
              !isLateNode(inputs, member) && moveCorruptDataAside(nodeInputs),
              startQuorumNode(nodeInputs, 'start-member-again'),
              waitForQuorumNode(nodeInputs),
            ]),
          }
        }),
  })

// ZooKeeper nodes that started on new disks and serve an empty tree or another cluster. kdr stops them and moves their data aside,
// so that the copy can take its place.

/** CLUSTER: kdr stops only nodes that provably have no data of this cluster. Once the first is stopped, the ensemble no longer serves. */
const foreignEnsembleGuard: Guard<RunningNodeTarget> = {
  name: 'CLUSTER',
  check: (now, { member }) => {
    if (findForeignEnsemble(now) !== null) return null
    const quorum = getQuorumStatus(now)
    if (quorum.known && quorum.value.held === false) return null
    return quorum.known && quorum.value.held === true && now.clusterId.known
      ? buildRefusal('CLUSTER', 'ZooKeeper has this cluster again', [member], 'kdr diagnose')
      : buildUnknownRefusal('CLUSTER', 'the data of ZooKeeper could not be read', [member])
  },
}

const nodeStoppedGuard: Guard<RunningNodeTarget> = {
  name: 'CLUSTER',
  check: (now, { member }) => {
    const observed = getNodeRunState(now, member)
    if (observed === null) return buildUnknownRefusal('CLUSTER', `kdr cannot tell whether ${member} runs`, [member])
    return observed.state === 'stopped' ? null : buildRefusal('CLUSTER', `${member} is ${observed.state}`, [member], `stop ${member} first`)
  },
}

/** Once one of them is stopped, the answers of the others no longer count. */
const withEnsembleDown = (now: Survey): Survey => {
  const view = valueOr(now.coordination, null)
  if (view?.kind !== 'zookeeper') return now
  const gone = { quorum: known(false, 'projected'), clusterId: unknown('no ZooKeeper runs', 'projected') }
  return { ...now, coordination: known({ ...view, ...gone }, 'projected') }
}

const stopForeignNode = (name: string): Step =>
  act<RunningNodeTarget>({
    id: 'stop-foreign-member',
    title: 'Stop the ZooKeeper node that has no data of this cluster',
    why: 'It serves a tree without the topics and users of this cluster. kdr replaces its data with the copy.',
    effect: 'stop',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(10), deadline: minutes(5) },
    guards: [unmanagedNodeGuard(), foreignEnsembleGuard],
    challenge: ({ member }) => member,
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        const observed = getNodeRunState(now, name)
        if (observed === null) return { unknown: `kdr cannot tell whether ${name} runs` }
        return observed.state === 'stopped' ? { nothing: `${name} does not run` } : { target: { member: name, uid: observed.uid } }
      }),
    preview: ({ member }, commands) => ({
      sentence: `stop ${member}, which has no data of this cluster`,
      changes: [`${member} stays stopped until it has the copy, or can follow the node that has it`],
      commands: [commands.stop(member, NO_QUORUM_STOP_GRACE_MS)],
    }),
    ...FORCED_STOP_ACTION,
    expect: (now, { member }) => withEnsembleDown(projectNode(now, member, { state: known('stopped', 'projected'), uid: known(null, 'projected') })),
  })

const isDiskBlank = (now: Survey, name: string): boolean | null => {
  const volumes = findNodeByName(now, name)?.volumes ?? []
  return volumes.length === 0 || volumes.some(({ state }) => !state.known) ? null : volumes.every(({ state }) => state.known && state.value !== 'intact')
}

const moveForeignDataAside = (name: string): Step =>
  act<RunningNodeTarget>({
    id: 'empty-foreign-member',
    title: 'Move the data of the ZooKeeper node aside',
    why: 'A ZooKeeper node that keeps this data could become leader. The nodes with the copy would then lose the copy.',
    effect: 'delete',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(5), deadline: minutes(5) },
    guards: [unmanagedNodeGuard(), nodeStoppedGuard],
    challenge: ({ member }) => member,
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        const blank = isDiskBlank(now, name)
        if (blank === null) return { unknown: `the disk of ${name} could not be read` }
        return blank ? { nothing: `the disk of ${name} is empty` } : { target: { member: name, uid: null } }
      }),
    preview: ({ member }) => ({ sentence: `empty the disk of ${member}`, changes: ['the old version-2 stays as version-2.kept-1'] }),
    ...MOVE_DATA_ASIDE_ACTION,
    done: (now, { member }) => {
      const blank = isDiskBlank(now, member)
      if (blank === null) return { state: 'unknown', detail: `the disk of ${member} was not seen` }
      return blank ? { state: 'done', detail: `the disk of ${member} is empty` } : { state: 'not-started', detail: `${member} still has its data` }
    },
  })

export const emptyForeignNodes = ({ from }: QuorumStepInputs): RunbookPart =>
  forEach({
    id: 'foreign-members',
    title: 'each ZooKeeper node that has no data of this cluster: stop it, move its data aside',
    items: () => {
      const quorum = from.valueOrNull()
      return quorum?.foreign === true
        ? quorum.broken.map(({ name }) => ({ key: name, title: name, parts: [stopForeignNode(name), moveForeignDataAside(name)] }))
        : []
    },
  })
