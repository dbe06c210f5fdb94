// Tasks for a cluster whose pods are created by a Kubernetes operator, such as Strimzi. In this file, "operator" always
// means that program. It restarts every node that kdr stops, and no pod comes back while it is stuck or down. So these
// tasks:
// 1. pause the operator before kdr holds a node (`pauseOperatorToHold`);
// 2. restart the operator if it is stuck or not running, and wait for it (`ensureOperatorCreatesPods`);
// 3. end kdr's pause and let the held nodes start when the recovery is over (`giveOperatorBack`).
//
// A run on a cluster without such an operator has none of these tasks.
//
// `disks` has what the run has read of the replicas on the brokers' disks, which the safety checks of a start need.
import { act, doneWith, forEach, nothingUnless, type RunbookPart, type Task, waitFor } from '../../engine/task.ts'
import { errorMessage, hasCode, onCode } from '../../errors.ts'
import { joinTruncated, listNames } from '../../judgement/findings.ts'
import { recordLossOnNodesGuard } from '../../judgement/guards/replicas.ts'
import {
  adviseOnUnappliedChanges,
  describePause,
  findOperator,
  findOperatorProblem,
  heldNodesFitGuards,
  listHeldNodes,
  listUncreatedNodes,
  type OperatorNeed,
  uncreatedNodesFitGuard,
} from '../../judgement/operator.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { isKnownFalse } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { asProjected, projectNode, projectOperator } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { getOperatorWriter, holdNodeDown } from '../nodes.ts'
import { surveyUntil } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'

/** How long to wait before calling the operator stuck. A working one confirms a pause or creates a pod in seconds. */
const REACTION_TIMEOUT_MS = seconds(30)
const OPERATOR_UNSEEN = { state: 'unknown', detail: 'the resources of the operator could not be read' } as const

const UNDO_ANNOUNCEMENT =
  'if the run ends early, kdr ends its pause and the held nodes start, unless you or a guard refuse their start'

const findUnreadOperator = ({ members }: SurveyWith<'members'>) =>
  findUnread(
    'the operator and its pods',
    members.value.flatMap(({ operator, waiting }) => (operator === undefined ? [] : [operator.isRunning, waiting])),
  )

interface OperatorTarget {
  /** Any node that the operator runs. The platform finds the operator through it. */
  readonly member: string
  /** The nodes that the task holds down or starts. */
  readonly members: readonly string[]
  readonly sentence: string
  readonly command: string
}

/**
 * Builds the task that ends a pause which this or an earlier run has set, and releases the held nodes. A pause that a
 * person has set stays in place.
 */
export const unpauseOperator = (disks: ReplicaDisks): Task =>
  act<OperatorTarget & { readonly endsPause: boolean }>({
    id: 'unpause-operator',
    title: 'Give back what kdr has paused or held down',
    why: 'A paused operator renews no certificate and applies no change.',
    effect: 'change',
    recheckOnResume: true,
    aspects: ['members'],
    budget: { expected: seconds(5) },
    guards: [...heldNodesFitGuards(), recordLossOnNodesGuard(disks.facts, (_, { members }) => members)],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const operator = findOperator(now)
      if (operator === null) return { unknown: OPERATOR_UNSEEN.detail }

      const { member, resource, pause, commands } = operator
      if (pause === null) return { nothing: `${resource} is not paused` }
      // `pause.run` names the run of kdr that has set the pause, and is null if a person has. In that case kdr can
      // start only the nodes that it holds `alone`, which start without the end of the pause.
      const endsPause = pause.run !== null
      const members = listNames(listHeldNodes(now).filter((node) => endsPause || node.operator?.heldDown === 'alone'))
      if (!endsPause && members.length === 0)
        return { nothing: advise`${describePause(operator)}. To end that pause: ${shellLine(commands.unpause)}` }

      await disks.refresh(world, now, listBrokersOnNodes(now, members))
      const sentence = endsPause ? `end the pause of ${resource}` : `start ${joinTruncated(members)}`
      return { target: { member, members, endsPause, sentence, command: commands.unpause } }
    },
    preview: ({ members, endsPause, sentence, command }, commands) => ({
      sentence,
      changes: members.map((name) => `${name} starts`),
      commands: endsPause ? [command] : members.map((name) => commands.start(name)),
    }),
    act: async (world, { member, members, endsPause }, signal) => {
      if (endsPause) return getOperatorWriter(world).unpause(member, signal)
      for (const name of members)
        await world.change.platform.start({ name, uid: null }, signal).catch(onCode(undefined, 'member-changed'))
    },
    expect: (now, { endsPause }) => projectOperator(now, { heldDown: null, ...(endsPause && { pause: null }) }),
    done: doneWith(['members'], (now, { members }) => {
      const operator = findOperator(now)
      if (operator === null) return OPERATOR_UNSEEN
      const isStillHeld = operator.pause?.run != null || listHeldNodes(now).some(({ name }) => members.includes(name))
      return isStillHeld
        ? { state: 'not-started', detail: describePause(operator) }
        : { state: 'done', detail: `kdr holds nothing of ${operator.resource} any more` }
    }),
  })

/** Builds the task that pauses the operator. `listToHold` returns the nodes that the next task will hold down. */
const pauseOperator = (
  listToHold: (now: SurveyWith<'members' | 'brokers'>) => readonly string[],
  disks: ReplicaDisks,
): Task =>
  act<OperatorTarget>({
    id: 'pause-operator',
    title: 'Pause the operator',
    why: 'The operator starts every node again that kdr holds down, unless it is paused.',
    effect: 'change',
    recheckOnResume: true,
    undo: unpauseOperator(disks),
    aspects: ['members'],
    budget: { expected: seconds(2) },
    guards: [],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const [operator, members] = [findOperator(now), listToHold(now)]
      if (operator === null || members.length === 0)
        return nothingUnless(findUnreadOperator(now), 'kdr holds no node down')
      if (operator.pause !== null) return { nothing: describePause(operator) }
      const sentence = `pause ${operator.resource}, to hold ${joinTruncated(members)} down`
      return { target: { member: operator.member, members, sentence, command: operator.commands.pause } }
    },
    preview: ({ sentence, command }) => ({ sentence, changes: [UNDO_ANNOUNCEMENT], commands: [command] }),
    act: (world, { member }, signal) => getOperatorWriter(world).pause(member, world.run, signal),
    expect: (now) => projectOperator(now, { pause: { run: 'dry-run', isConfirmed: true } }),
    done: doneWith(['members'], (now) => {
      const operator = findOperator(now)
      if (operator === null) return OPERATOR_UNSEEN
      return operator.pause === null
        ? { state: 'not-started', detail: `${operator.resource} is not paused` }
        : { state: 'done', detail: describePause(operator) }
    }),
  })

const isOperatorDown = (now: SurveyWith<'members'>): boolean => {
  const operator = findOperator(now)
  return operator !== null && isKnownFalse(operator.isRunning)
}

/**
 * Returns the nodes that have no pod, if the operator is down. kdr must hold them, because a returning operator would
 * create all these pods at once, in any order and before kdr has checked their disks.
 */
const listPodsToHold = (now: SurveyWith<'members'>): readonly string[] =>
  isOperatorDown(now) ? listNames(listUncreatedNodes(now)) : []

/** Builds the task that holds the nodes without a pod, so that kdr can later start them one at a time. */
const holdMissingPods = (disks: ReplicaDisks): Task =>
  act<{ readonly members: readonly string[] }>({
    id: 'hold-missing-pods',
    title: 'Hold down the nodes that have no pod',
    why: 'The operator would start them all at once when it runs again. kdr checks each one before it starts.',
    effect: 'change',
    recheckOnResume: true,
    undo: unpauseOperator(disks),
    aspects: ['members'],
    budget: { expected: seconds(3) },
    guards: [],
    resolve: async (world) => {
      const now = await world.survey(['members'])
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const members = listPodsToHold(now)
      return members.length === 0
        ? nothingUnless(findUnreadOperator(now), 'no pod waits for the operator to run again')
        : { target: { members } }
    },
    preview: ({ members }) => ({
      sentence: `take ${joinTruncated(members)} out of the operator's list of pods`,
      changes: [
        'kdr keeps each entry on that list and in the folder of the run, and puts it back to start the node',
        UNDO_ANNOUNCEMENT,
      ],
    }),
    act: async (world, { members }, signal) => {
      for (const name of members) await holdNodeDown(world, name, signal)
    },
    expect: (now, { members }) => {
      const waiting = asProjected({ reason: 'ScaledDown' as const, message: 'kdr holds it down' })
      return members.reduce((after, name) => projectNode(after, name, { waiting, restartPolicy: 'never' }), now)
    },
    done: doneWith(['members'], (now, { members }) => {
      if (findOperator(now) === null) return OPERATOR_UNSEEN
      const left = listPodsToHold(now).filter((name) => members.includes(name))
      return left.length === 0
        ? { state: 'done', detail: `${joinTruncated(members)} does not start with the operator` }
        : { state: 'not-started', detail: `${joinTruncated(left)} is not held down` }
    }),
  })

/**
 * Builds the task that restarts the operator if it is down or stuck. It counts as stuck if within 30 s it has not done
 * what `need` names: confirm the pause, or create the missing pods. If it only holds back a change, the task prints the
 * command.
 */
const restartOperator = (need: OperatorNeed, disks: ReplicaDisks): Task => {
  /** kdr waits for the operator only once, although the engine calls `resolve` again after the approval. */
  let hasWaited = false
  /** The result of the restart. It is not journalled: a resumed run checks again whether the operator is stuck. */
  let result: { readonly detail: string; readonly warning?: 'followed-up' } | null = null
  return act<OperatorTarget & { readonly problem: string }>({
    id: 'restart-operator',
    title: 'Restart the operator',
    why: 'A reconciliation that waits for a sick node takes minutes, and nothing else ends it.',
    effect: 'restart',
    optional: true,
    aspects: ['members'],
    budget: { expected: seconds(45), deadline: minutes(6) },
    guards: [uncreatedNodesFitGuard(), recordLossOnNodesGuard(disks.facts, (_, { members }) => members)],
    resolve: async (world) => {
      const isDecided = (now: Survey) =>
        hasWaited || !hasFacts(now, 'members') || isOperatorDown(now) || findOperatorProblem(now, need) === null
      const onWait = () => world.reportProgress({ detail: 'waiting for the operator to react' })
      const now = await surveyUntil(world, isDecided, { aspects: ['members'], timeout: REACTION_TIMEOUT_MS, onWait })
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      hasWaited = true
      const [operator, problem] = [findOperator(now), findOperatorProblem(now, need)]
      const change = problem === null ? adviseOnUnappliedChanges(now) : null
      if (change !== null) return { nothing: change, warning: 'followed-up' }
      if (operator === null || problem === null)
        return nothingUnless(findUnreadOperator(now), 'the operator is not seen to be stuck')

      const { member, name, isRunning, commands } = operator
      if (!isRunning.known)
        return { nothing: `${problem}. kdr cannot restart it: ${isRunning.why}`, warning: 'followed-up' }
      const members = listNames(listUncreatedNodes(now))
      await disks.refresh(world, now, listBrokersOnNodes(now, members))
      const sentence = `${isRunning.value ? 'restart' : 'start'} the operator of ${name} (${isRunning.by})`
      return { target: { member, members, problem, sentence, command: commands.restart } }
    },
    preview: ({ problem, sentence, command }) => ({
      sentence,
      changes: [problem, 'pods keep running. The operator begins its work again, for every cluster that it manages'],
      commands: [command],
    }),
    act: async (world, { member }, signal) => {
      try {
        await getOperatorWriter(world).restart(member, signal)
        result = { detail: 'the operator runs again' }
      } catch (error) {
        // kdr lacks the permission. The next task prints the command for a person who has it, and waits.
        if (!hasCode(error, 'forbidden')) throw error
        result = { detail: `NOT RESTARTED: ${errorMessage(error)}`, warning: 'followed-up' }
      }
    },
    expect: (now) => projectOperator(now, { isRunning: asProjected(true) }),
    done: doneWith(['members'], (now) => {
      if (result === null && findOperator(now)?.isRunning.known !== true) return OPERATOR_UNSEEN
      const problem = findOperatorProblem(now, need)
      return result === null && problem !== null
        ? { state: 'not-started', detail: problem }
        : { state: 'done', detail: 'the operator is no longer stuck', ...result }
    }),
  })
}

/**
 * Builds the task that waits until the operator has confirmed the pause or created the pods, and shows how to restart
 * it meanwhile. kdr waits rather than fail, because a failed run ends its pause, and the operator would then get stuck
 * again after its restart.
 */
const waitForOperator = (need: OperatorNeed): Task => {
  const describeWait = (now: SurveyWith<'members'>): Message | null => {
    const problem = findOperatorProblem(now, need)
    const isAwaited = need === 'pause' || listHeldNodes(now).length + listUncreatedNodes(now).length > 0
    const restart = shellLine(findOperator(now)?.commands.restart ?? '')
    return problem === null || !isAwaited ? null : advise`${problem}. To restart it: ${restart}`
  }
  return waitFor<{ readonly wait: Message }>({
    id: 'await-operator',
    title: 'Wait until the operator reacts',
    why: 'Only the operator creates pods, and a pause counts only once it has confirmed it.',
    aspects: ['members'],
    budget: { expected: seconds(20), deadline: minutes(15) },
    resolve: async (world) => {
      const now = await world.survey(['members'])
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const wait = describeWait(now)
      return wait === null
        ? nothingUnless(findUnreadOperator(now), 'kdr waits for nothing of the operator')
        : { target: { wait } }
    },
    preview: ({ wait }) => ({ sentence: 'wait for the operator', changes: [wait] }),
    expect: (now) => projectOperator(now, { isRunning: asProjected(true) }),
    done: doneWith(['members'], (now) => {
      if (findOperator(now) === null) return OPERATOR_UNSEEN
      const wait = describeWait(now)
      return wait === null
        ? { state: 'done', detail: 'the operator has reacted' }
        : { state: 'under-way', detail: wait }
    }),
  })
}

/** Wraps `parts` so that they run only if the cluster has an operator and `applies` returns true. */
const withOperator = (id: string, title: string, parts: readonly RunbookPart[], applies = () => true): RunbookPart =>
  forEach({
    id,
    title: `if an operator creates the pods: ${title}`,
    isRare: true,
    sample: () => parts,
    readsSurvey: 'last',
    needs: ['members'],
    items: (now) => {
      const operator = hasFacts(now, 'members') ? findOperator(now) : null
      return operator !== null && applies() ? [{ key: id, title: operator.name, parts }] : []
    },
  })

/**
 * Returns the tasks that make sure that the operator is able to create pods. Place them before any task that deletes a
 * pod or waits for one. Use the id `operator-again` for a second check, after the run has held nodes.
 */
export const ensureOperatorCreatesPods = (
  id: 'operator' | 'operator-again',
  disks: ReplicaDisks,
  applies?: () => boolean,
): RunbookPart => {
  const hold = id === 'operator' ? [pauseOperator(listPodsToHold, disks), holdMissingPods(disks)] : []
  return withOperator(
    id,
    'check that it does',
    [...hold, restartOperator('pods', disks), waitForOperator('pods')],
    applies,
  )
}

/** Returns the tasks that pause the operator. They belong before any task that calls `holdNodeDown`. */
export const pauseOperatorToHold = (
  listToHold: (now: SurveyWith<'members' | 'brokers'>) => readonly string[],
  disks: ReplicaDisks,
): RunbookPart =>
  withOperator('operator-pause', 'pause it', [
    pauseOperator(listToHold, disks),
    restartOperator('pause', disks),
    waitForOperator('pause'),
  ])

/** Returns the task that ends kdr's pause of the operator. It belongs after the nodes are back. */
export const giveOperatorBack = (disks: ReplicaDisks): RunbookPart =>
  withOperator('operator-back', "end kdr's pause", [unpauseOperator(disks)])
