// The tasks that stop a failed broker which still runs, and wait until its old registration has expired. An earlier
// task has decided which broker that is (failed-broker.ts or outage.ts).

import { compact } from '../../collections.ts'
import { type Guard, nothingUnless, type Task, type TaskProgress, waitFor } from '../../engine/task.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { adviseConnectionRepair, planConnectionRepair } from '../../judgement/brokers/connection-repair.ts'
import { nameFailureKind } from '../../judgement/brokers/failure-rules.ts'
import { adviseDiskRepair, isOnlyUnreached } from '../../judgement/brokers/silent-broker.ts'
import {
  findConnectionFailure,
  getBrokerStatus,
  hasQuorum,
  hasRenewedCertificate,
  isBrokerUp,
  isIsrHidden,
  isLockedOut,
  isOutOfService,
  isSilentWithoutProof,
  servesOldConnections,
} from '../../judgement/brokers/status.ts'
import { describeClientAccess } from '../../judgement/diagnosis/impact.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { minIsrGuard } from '../../judgement/guards/partitions.ts'
import { recordLossOnRestartGuard } from '../../judgement/guards/replicas.ts'
import { brokerStopGuards, checkBrokerStartOnNode } from '../../judgement/guards/start-stop.ts'
import { computeSessionExpiryWait } from '../../judgement/plans/start-order.ts'
import { usesKraft } from '../../judgement/quorum/identity.ts'
import { isWaitingFor } from '../../judgement/survey-views.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { kdr } from '../../model/advice.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { BLANK_DISK_GUARD, MAJORITY_GUARD, MIN_ISR_GUARD } from '../../model/guards.ts'
import { isKnownFalse, isKnownTrue, type Known, known, mayStillCome } from '../../model/known.ts'
import { findBrokerById, findNodeByName, type Survey } from '../../model/survey.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectBroker, projectBrokerDown } from '../../survey/projection.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import {
  buildStopTask,
  getNodeState,
  type NodeTarget,
  observeNode,
  withNodeRunning,
  withNodeStopped,
} from '../nodes.ts'
import {
  describeBrokerMove,
  type FailedBrokerInputs,
  hasNewIncarnation,
  isBrokerRegistered,
} from '../outage/failed-broker.ts'
import { checkQuorumRoute } from '../outage/no-quorum-route.ts'
import { isBrokerSilent, surveyAfterSilence, watchForRelapse } from '../outage/relapse.ts'
import { createRejoinWait } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'

/** The inputs of a task that may start the broker. */
export interface BrokerStartInputs extends FailedBrokerInputs {
  readonly disks: ReplicaDisks
  readonly guards?: readonly Guard<{ readonly broker: number }>[]
}

interface StopBrokerTarget extends NodeTarget {
  readonly broker: number
  /**
   * The broker's status when the operator is asked. If the status changes, kdr asks again, because an approval to stop
   * a hung broker does not cover one that works again. A broker that alternates between hanging and working always has
   * the status `flapping`, so that the approval stays valid.
   */
  readonly status: string
  /** Whether the platform restarts the node after every exit. */
  readonly revives: boolean
  /** Whether the broker's certificate has expired, and kdr has not seen a new one. */
  readonly expired: boolean
}

/** Refuses to stop a working broker if kdr would then refuse to start it again, for example on a blank disk. */
const restartPossibleGuard: Guard<{ readonly broker: number }> = defineGuard({
  name: BLANK_DISK_GUARD,
  needs: ['members', 'brokers'],
  check: (now, { broker }) => {
    const node = findBrokerById(now, broker)?.member
    const mayServe = [isBrokerUp, servesOldConnections, isSilentWithoutProof, isOnlyUnreached].some((is) =>
      is(now, broker),
    )
    return node?.known === true && mayServe ? checkBrokerStartOnNode(now, node.value) : null
  },
})

/**
 * Refuses to stop a broker that keeps pausing if a partition would fall below min ISR without it. Such a broker is
 * still in its ISRs, so the check treats it as running even if kdr happens to see it during a pause.
 */
const pausingBrokerGuard: Guard<StopBrokerTarget> = defineGuard({
  name: MIN_ISR_GUARD,
  needs: ['members', 'brokers'],
  check: (now, target) =>
    target.status === 'flapping' && isBrokerRegistered(now, target.broker) && isOutOfService(now, target.broker)
      ? minIsrGuard().check(withNodeRunning(now, target.member), target)
      : null,
})

/** While no broker accepts a connection, the usual advice to wait or to repair another node first leads nowhere. */
const withLockoutAdvice = <T>(guard: Guard<T>): Guard<T> => ({
  ...guard,
  check: (now, target) =>
    guard.check(now, target).map((refusal) => {
      const isAboutOthers = refusal.guard === MIN_ISR_GUARD || refusal.guard === MAJORITY_GUARD
      const repair = isAboutOthers && isLockedOut(now) ? planConnectionRepair(now) : null
      return repair === null ? refusal : { ...refusal, instead: adviseConnectionRepair(now, repair) }
    }),
})

interface BrokerStopInputs extends BrokerStartInputs {
  /**
   * Whether to restart the broker even though it works; by default, kdr leaves it running. This is called again after
   * the operator has approved the stop.
   */
  readonly isRestartWanted?: (now: Survey, world: ReadWorld) => Promise<Known<boolean>>
}

/**
 * Whether the broker's process runs but does not answer. It may be hung, or it may have just woken up from a freeze on
 * a busy machine.
 */
const mayAnswerSoon = (now: Survey, id: number, member: string): boolean =>
  findBrokerById(now, id)?.reachable.known === false &&
  observeNode(now, member)?.state === 'running' &&
  getBrokerStatus(now, id).status === 'hung' &&
  findConnectionFailure(now, id) === null

/** Whether the broker answers but is not registered, as in the first seconds after a freeze has ended. */
const mayRegisterSoon = (now: Survey, id: number): boolean => {
  const broker = findBrokerById(now, id)
  return broker !== undefined && isKnownTrue(broker.reachable) && getBrokerStatus(now, id).status === 'down'
}

/**
 * Returns a survey function that gives a broker time to answer, and then time to register. The two waits are separate,
 * because the first is used up before kdr asks the operator, and the broker may wake up during that question.
 */
const createWakeUpWait = () => {
  const [waitForAnswer, waitForRegistration] = [createRejoinWait(), createRejoinWait()]
  return async (world: ReadWorld, id: number, member: string): Promise<Survey> => {
    const now = await waitForAnswer(world, member, (each) => mayAnswerSoon(each, id, member))
    return mayRegisterSoon(now, id) ? waitForRegistration(world, member, (each) => mayRegisterSoon(each, id)) : now
  }
}

/** Names a fact that could have shown why a serving broker needs a restart. The verification looks for it again. */
const findUnreadFault = (now: Survey, id: number, isWanted: Known<boolean> | undefined) => {
  const broker = findBrokerById(now, id)
  const facts = [broker?.advertised, broker?.logDirs, now.partitions, isWanted]
  return findUnread(`whether broker ${id} needs a restart, and leaves it running`, compact(facts).filter(mayStillCome))
}

/** Builds the task that stops a broker which is hung or keeps failing. It leaves a recovered broker running. */
export const stopFailedBroker = (inputs: BrokerStopInputs): Task => {
  const { from: failedBroker, disks, guards = brokerStopGuards(), isRestartWanted, mayStopSilent = false } = inputs
  const surveyAfterWakeUp = createWakeUpWait()
  // The engine calls `resolve` again after the operator has answered. Across these calls, kdr remembers whether the
  // broker has served, and whether it has hung again since (a "relapse").
  const history = { serving: false, relapse: false }
  let isLogUnread = false
  let hasSurvivedKill = false
  return buildStopTask<StopBrokerTarget>({
    id: 'stop-remains',
    title: 'Stop the hung broker',
    brief: true,
    why:
      'A frozen or half-dead broker must stop before a new one starts on the same disk. ' +
      'A graceful stop takes up to 120 s.',
    aspects: ['members'],
    // A pod's own terminationGracePeriodSeconds may be longer than 120 s.
    budget: { expected: seconds(30), deadline: minutes(10) },
    guards: [
      ...guards.map(withLockoutAdvice),
      pausingBrokerGuard,
      restartPossibleGuard,
      recordLossOnRestartGuard(disks.facts),
    ],
    stop: { grace: GRACEFUL_STOP_MS },
    onStopEnd: (hasSurvived) => {
      hasSurvivedKill = hasSurvived
    },
    resolve: async (world) => {
      const { broker, member: name, healthy } = failedBroker.value()
      const first = await surveyAfterWakeUp(world, broker, name)
      const now = isBrokerSilent(first, broker) ? await surveyAfterSilence(world, broker) : first
      const moved = describeBrokerMove(now, failedBroker.value())
      if (moved !== null) return { blocked: moved, hint: kdr('diagnose') }
      if (hasNewIncarnation(now, failedBroker.value())) return { nothing: `${name} already runs again` }
      const observed = observeNode(now, name)
      if (observed === null) return { unknown: `kdr cannot tell whether ${name} still runs` }
      if (observed.state === 'stopped') return { nothing: `${name} does not run` }

      const { status, because } = getBrokerStatus(now, broker)
      const failure = classifyFailure(now, broker, { mayStopSilent })
      isLogUnread = observed.state === 'running' && status !== 'up' && !observed.node.signals.known
      history.relapse ||= history.serving && status === 'hung'
      history.serving ||= status === 'up'
      const isServing = status === 'up' && failure.kind !== 'flapping'
      const isWanted = isServing ? await isRestartWanted?.(now, world) : undefined
      // A broker that serves may only be between two pauses, so kdr watches it before it leaves it running.
      if (isServing && !(isWanted && isKnownTrue(isWanted))) {
        if (!(await watchForRelapse(world, { broker, member: name, uid: observed.uid, hasFailed: !healthy })))
          return nothingUnless(
            findUnreadFault(now, broker, isWanted),
            `kdr leaves it running, because it serves again: ${because}`,
          )
        history.relapse = true
      }

      if (failure.restart === 'wait')
        return nothingUnless(
          findUnread(`what ${name} waits for`, [observed.node.waiting]),
          `kdr leaves it running: ${failure.because}`,
        )
      if (failure.restart === 'no')
        return {
          blocked: `${nameFailureKind(failure.kind)}: ${failure.because}`,
          ...(failure.instead === null ? {} : { hint: failure.instead }),
        }

      const flaps = history.relapse || failure.kind === 'flapping'
      const revives = observed.node.restartPolicy === 'always'
      // The platform starts the broker right after the stop, so the safety checks of a start need the disks now.
      if (revives) await disks.refresh(world, now, [broker])
      const expired = failure.kind === 'certificate' && !hasRenewedCertificate(now, broker)
      return {
        target: { broker, member: name, uid: observed.uid, status: flaps ? 'flapping' : status, revives, expired },
      }
    },
    describe: ({ broker, member, status, revives, expired }) => ({
      sentence: `stop ${member} (broker ${broker})${revives ? '; the platform then starts it again' : ''}`,
      changes: compact([
        revives
          ? `the platform starts ${member} again on the same disk`
          : `${member} stays stopped until kdr starts it`,
        expired &&
          'kdr cannot see whether its certificate was renewed. Approve only if it was: otherwise it may not start again',
        isLogUnread && 'kdr could not read its log. If the broker is still loading its logs, a stop only delays it',
        status === 'flapping' && `broker ${broker} serves at times, but its failure keeps coming back`,
        status === 'unknown' &&
          `kdr cannot tell whether broker ${broker} hangs. If only kdr cannot reach it, it still serves clients`,
        status === 'up' &&
          `broker ${broker} answers and is registered: it looks healthy, so check whether it needs this recovery`,
      ]),
    }),
    expect: (now, { broker, member, revives }) =>
      projectBroker(withNodeStopped(now, member, revives ? 'pending' : 'stopped'), broker, {
        reachable: known(false, 'projected'),
      }),
    done: (now, { broker, member, uid }) => {
      const observed = observeNode(now, member)
      if (observed === null) return { state: 'unknown', detail: `${member} could not be read` }
      if (observed.state === 'stopped' || observed.uid !== uid)
        return { state: 'done', detail: `${member} no longer runs` }
      if (hasSurvivedKill && failedBroker.value().wasSilent) {
        const repair = `If its machine works, ${adviseDiskRepair([broker])}`
        const fatalReason = `${member} does not end. ${repair}. ${describeClientAccess(now)}`
        return { state: 'not-started', detail: `${member} still runs`, fatalReason }
      }
      if (isWaitingFor(observed.node, 'Terminating'))
        return { state: 'under-way', detail: `${member} is shutting down` }
      return { state: 'not-started', detail: `${member} still runs` }
    },
  })
}

/**
 * Whether kdr can skip the wait although it cannot read the registrations. That is safe with KRaft: a broker that gets
 * DUPLICATE_BROKER_REGISTRATION retries by itself until its old session has expired (see BrokerLifecycleManager in
 * Kafka).
 */
const retriesRegistrationItself = (now: Survey, broker: number): boolean =>
  usesKraft(now) && hasQuorum(now) && findBrokerById(now, broker)?.registered.known === false

/** While the only controller is stopped, no registration expires. */
const isOnlyController = (now: Survey, name: string): boolean => {
  const controllers = hasFacts(now, 'members') ? listNodesWithRole(now, 'controller') : []
  return controllers.length === 1 && controllers[0]?.name === name
}

interface RegistrationExpiryTarget {
  readonly broker: number
  /** The broker's configured session time-out, which may be longer than the default 18 s. */
  readonly session: Millis
}

/**
 * Builds the task that waits for the old registration to expire. With ZooKeeper, a broker's ephemeral znode outlives
 * its process until the session ends, and an earlier start exits with NODEEXISTS.
 */
export const waitForRegistrationExpiry = ({ from: failedBroker }: FailedBrokerInputs): Task =>
  waitFor<RegistrationExpiryTarget>({
    id: 'await-expiry',
    title: 'Wait until the old registration of the broker has expired',
    why: 'A broker that starts while its old registration exists exits with NODEEXISTS.',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(18), settleTimeout: minutes(2) },
    resolve: async (world) => {
      const now = await world.survey()
      if (hasNewIncarnation(now, failedBroker.value())) return { nothing: 'the broker already runs again' }
      const state = getNodeState(findNodeByName(now, failedBroker.value().member))
      if (state === 'running' || state === 'paused')
        return { nothing: `the broker ${state === 'running' ? 'runs' : 'is paused'}, so the registration is its own` }
      if (usesKraft(now) && (isIsrHidden(now) || isOnlyController(now, failedBroker.value().member)))
        return { nothing: 'with KRaft, the starting broker itself waits for that' }
      if (retriesRegistrationItself(now, failedBroker.value().broker))
        return {
          mayContinue: true,
          unknown:
            'no broker answers to show registrations; ' +
            'with KRaft the starting broker itself waits for the old one to expire',
        }
      const { state: progress, fatalReason } = checkRegistrationGone(now, failedBroker.value().broker)
      if (progress === 'unknown' && fatalReason !== undefined) return { unknown: fatalReason, isFinal: true }
      return { target: { broker: failedBroker.value().broker, session: computeSessionExpiryWait(now) } }
    },
    isRoutine: () => true,
    minTimeout: ({ session }) => session,
    preview: ({ broker }, commands) => ({
      sentence: `wait until broker ${broker} is no longer registered`,
      commands: [commands.kafka('kafka-broker-api-versions', [])],
    }),
    expect: (now, { broker }) => projectBrokerDown(now, broker),
    done: (now, { broker }) => checkRegistrationGone(now, broker),
  })

export const checkRegistrationGone = (now: Survey, broker: number): TaskProgress => {
  if (!now.brokers.known)
    return (
      checkQuorumRoute(now) ?? { state: 'unknown', detail: `the registrations could not be read: ${now.brokers.why}` }
    )
  const registered = findBrokerById(now, broker)?.registered
  if (registered === undefined || isKnownFalse(registered))
    return { state: 'done', detail: `broker ${broker} is not registered` }
  if (!registered.known)
    return (
      checkQuorumRoute(now) ?? {
        state: 'unknown',
        detail: `kdr cannot tell whether broker ${broker} is registered: ${registered.why}`,
      }
    )
  return { state: 'under-way', detail: `broker ${broker} is still registered (${registered.by})` }
}
