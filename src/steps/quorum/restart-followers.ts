// Restarts following KRaft controllers that may have got the leader's old IP address, if brokers do not find the leader.
// The restart closes the brokers' connections to the wrong controller. The leader and the brokers keep running.
//
// These tasks come before the wait for the whole quorum, so that a resume starts a controller that they have stopped.

import { type Decision, decide, forEach, type RunbookPart, SAMPLE_NAME, type Task } from '../../engine/task.ts'
import { hasQuorum } from '../../judgement/brokers/status.ts'
import { quorumStopGuards } from '../../judgement/guards/start-stop.ts'
import { computeSessionExpiryWait } from '../../judgement/plans/start-order.ts'
import { type ControllerSwap, describeControllerSwap, findControllerSwap } from '../../judgement/quorum/address-swap.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { type Millis, seconds } from '../../units.ts'
import { buildStopTask, observeNode, unknownNodeState } from '../nodes.ts'
import { surveyUntil } from '../polling.ts'
import type { QuorumTaskInputs } from './failed-quorum.ts'
import { type QuorumNodeInputs, startQuorumNode, toQuorumNodeTarget } from './repair-node.ts'

const ASPECTS: readonly SurveyAspect[] = ['members', 'brokers', 'coordination']
/** How long brokers get to find a leader that was already there, as after the restart of a follower. */
const RECONNECT_TIMEOUT_MS = seconds(10)

/** Surveys until there is a leader and no sign of swapped addresses, or until the timeout. */
const surveyUntilFollowed = (world: ReadWorld, timeout: Millis): Promise<Survey> =>
  surveyUntil(world, (now) => hasQuorum(now) && findControllerSwap(now) === null, {
    aspects: ASPECTS,
    timeout,
    onWait: () => world.reportProgress({ detail: 'waiting until the brokers follow the leader' }),
  })

const identifySuspectFollowers = ({ failedQuorum }: QuorumTaskInputs): Decision<ControllerSwap> =>
  decide<ControllerSwap>({
    id: 'find-swapped-controllers',
    title: 'Check whether brokers take a follower for the leader',
    brief: true,
    isRoutine: ({ followers }) => followers.length === 0,
    isProvisional: ({ followers }) => followers.length === 0,
    why: "A controller may have got the leader's old IP address. A broker that connects to it gets no metadata.",
    aspects: ASPECTS,
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const hasNewLeader = failedQuorum.value().broken.length > 0
      const timeout = hasNewLeader ? computeSessionExpiryWait(await world.survey(ASPECTS)) : RECONNECT_TIMEOUT_MS
      return { target: findControllerSwap(await surveyUntilFollowed(world, timeout)) ?? { followers: [], brokers: [] } }
    },
    summary: ({ followers, brokers }) =>
      followers.length === 0 ? 'kdr sees no sign of swapped addresses' : describeControllerSwap({ brokers, followers }),
  })

const stopSuspectFollower = (
  inputs: QuorumNodeInputs,
  suspects: Decision<ControllerSwap>,
  followsRestart: boolean,
): Task => {
  const { member } = inputs
  // The restart of the follower before this one may have been enough.
  let timeout = followsRestart ? RECONNECT_TIMEOUT_MS : 0
  return buildStopTask<ReturnType<typeof toQuorumNodeTarget>>({
    id: 'stop-follower',
    title: 'Stop the following controller',
    brief: true,
    why: 'A broker stays connected to the wrong controller until that one closes the connection.',
    aspects: ASPECTS,
    budget: { expected: seconds(15) },
    guards: quorumStopGuards(),
    stop: { grace: GRACEFUL_STOP_MS },
    resolve: async (world) => {
      const now = await surveyUntilFollowed(world, timeout)
      timeout = 0
      if (!hasFacts(now, 'brokers', 'coordination')) return explainUnread(now, 'brokers', 'coordination')
      const observed = observeNode(now, member)
      if (observed === null) return unknownNodeState(member)
      // A dry run cannot tell whether an earlier restart will be enough.
      if (!isProjected(now) && findControllerSwap(now)?.followers.includes(member) !== true)
        return { nothing: `kdr no longer sees a broker that may take ${member} for the leader` }
      return { target: toQuorumNodeTarget(now, inputs, observed.uid) }
    },
    describe: () => ({
      sentence: `stop ${member}, which ${nameBrokers(suspects.value().brokers)} may take for the leader`,
      changes: [`kdr starts ${member} again next. The leader and the brokers keep running`],
    }),
  })
}

/** Builds the loop that restarts the suspect followers, one at a time. It is empty where addresses cannot be swapped. */
export const restartSwappedFollowers = (inputs: QuorumTaskInputs): RunbookPart => {
  const suspects = identifySuspectFollowers(inputs)
  const restart = (member: string, followsRestart = false) => [
    stopSuspectFollower({ ...inputs, member }, suspects, followsRestart),
    startQuorumNode({ ...inputs, member }, 'start-follower'),
  ]
  return forEach({
    id: 'swapped-followers',
    title: "each controller that may have the leader's old address, one at a time: stop, start, wait",
    isRare: true,
    sample: () => [suspects.step, ...restart(SAMPLE_NAME)],
    items: () => [
      ...(inputs.failedQuorum.valueOrNull()?.maySwapAddresses
        ? [{ key: 'controllers', title: 'the controllers', parts: [suspects.step] }]
        : []),
      ...(suspects.valueOrNull()?.followers ?? []).map((member, at) => ({
        key: member,
        id: `follower ${member}`,
        title: member,
        parts: restart(member, at > 0),
      })),
    ],
  })
}
