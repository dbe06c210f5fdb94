// The tasks of a quorum recovery that deal with the brokers once ZooKeeper or the KRaft quorum is back. They check that
// the quorum belongs to the brokers' cluster, wait until the running brokers have registered again, and start the
// brokers that are down.
//
// `disks` has what the run has read of the replicas on the brokers' disks (see partitions/replica-disks.ts).

import { compact, unique } from '../../collections.ts'
import { doneWith } from '../../engine/task/facts.ts'
import {
  type Decision,
  decide,
  forEach,
  type RunbookPart,
  type Task,
  type TaskProgress,
  type TaskResolution,
  waitFor,
} from '../../engine/task.ts'
import {
  findMissedPing,
  findUnknownStatus,
  getBrokerStatus,
  hasQuorum,
  isBrokerUp,
  isBrokerWithoutNode,
} from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { listCoStartedBrokers, recordLossAtStartGuard } from '../../judgement/guards/replicas.ts'
import { outageStartGuards } from '../../judgement/guards/start-stop.ts'
import { listMissingRecordsAtStart } from '../../judgement/loss/missing-records.ts'
import { type BrokerStartOrder, computeSessionExpiryWait } from '../../judgement/plans/start-order.ts'
import type { PreexistingProblems } from '../../judgement/preexisting.ts'
import {
  describeAwayBrokers,
  findWrongQuorumAddress,
  listBrokersAwayFromLeader,
} from '../../judgement/quorum/detached-brokers.ts'
import { findClusterMismatch, getClusterMismatchAdvice } from '../../judgement/quorum/identity.ts'
import { listCuresForDetachedBrokers } from '../../judgement/quorum/metadata-doubts.ts'
import type { SnapshotRestorePlan } from '../../judgement/quorum/stale-metadata.ts'
import { getKraftView } from '../../judgement/survey-views.ts'
import { advise, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import {
  explainUnread,
  hasFacts,
  listAllBrokerIds,
  listAllPartitions,
  listUnmatchedBrokerNodes,
  type SurveyWith,
} from '../../model/facts.ts'
import { isDenied, isKnownFalse, isKnownTrue, known } from '../../model/known.ts'
import { findBrokerById, findBrokerNode, type Survey } from '../../model/survey.ts'
import { isProjected, projectBroker, projectBrokerBack, projectBrokerDown } from '../../survey/projection.ts'
import { formatDuration, type Instant, type Millis, minutes, seconds } from '../../units.ts'
import { type BrokerArrivals, watchArrivals } from '../brokers/arrivals.ts'
import { findLogRecoveryActivity } from '../brokers/start.ts'
import {
  buildStartTask,
  getNodeState,
  isAutoRestarting,
  observeNode,
  type StartTarget,
  unknownNodeState,
  withNodeRunning,
} from '../nodes.ts'
import { type BrokerOutage, filterDeadBrokers, migrateOutage } from '../outage/dead-brokers.ts'
import { type FailedBroker, toFailedBrokers } from '../outage/failed-broker.ts'
import { waitForLiveReplicas } from '../partitions/wait-for-isr.ts'
import { recordCutOffBrokers, surveyUntil } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import {
  adviseAfterStarts,
  type BrokerRevival,
  describeMissingBrokers,
  listMissingBrokers,
  planBrokerStarts,
  type RevivalInputs,
  reviveEachBroker,
} from '../revive/revive.ts'
import type { QuorumTaskInputs } from './failed-quorum.ts'

interface BrokerWait {
  readonly since: Instant
  /** How long kdr waits for the brokers, which is long enough for their old sessions to end. */
  readonly session: Millis
}

const beginBrokerWait = (now: Survey): BrokerWait => ({ since: now.takenAt, session: computeSessionExpiryWait(now) })

/**
 * Returns the progress of a wait for running brokers that have not found the KRaft controllers. The wait fails after
 * `session`: these brokers would give the later tasks old metadata or none, and the canary no leaders.
 */
const awaitBrokersOrFail = (
  now: Survey,
  wait: BrokerWait,
  brokers: readonly number[],
  detail: string,
): TaskProgress => {
  if (now.takenAt - wait.since < wait.session) return { state: 'under-way', detail }
  const why = `the quorum has been back for ${formatDuration(wait.session)}, and ${detail}`
  // The cures are part of the reason, because the ending shows no repair if the diagnosis leads to another recovery.
  const fatalReason = `${why}. To repair that, ${listCuresForDetachedBrokers(now, brokers)}`
  return {
    state: 'under-way',
    detail,
    fatalReason,
    repair: 'repair the connection from the brokers to the controllers',
  }
}

/** Returns null if kdr sees no running broker that does not follow the KRaft leader. */
const checkAwayBrokers = (now: Survey, wait: BrokerWait): TaskProgress | null => {
  const away = listBrokersAwayFromLeader(now)
  return away.length === 0 ? null : awaitBrokersOrFail(now, wait, away, describeAwayBrokers(away))
}

/**
 * Returns the progress while no broker reports the cluster id. A KRaft broker may fetch the metadata log, but send its
 * heartbeats to a dead address in its settings. The controllers then fence it, and it lists no broker.
 */
const checkSilentBrokers = (now: Survey, wait: BrokerWait, why: string): TaskProgress => {
  if (getKraftView(now) === null || !hasQuorum(now) || !hasFacts(now, 'brokers'))
    return { state: 'under-way', detail: why }
  const running = listBrokersNotUp(now).filter((id) => getNodeState(findBrokerNode(now, id)) === 'running')
  // A broker that does not answer yet may still be catching up with a long metadata log.
  const fenced = now.brokers.value
    .filter(({ id, reachable }) => isKnownTrue(reachable) && getBrokerStatus(now, id).status === 'down')
    .map(({ id }) => id)
  if (fenced.length === 0 || running.some((id) => getBrokerStatus(now, id).status === 'starting'))
    return { state: 'under-way', detail: compact([why, findWrongQuorumAddress(now, running)]).join('; ') }
  return awaitBrokersOrFail(now, wait, fenced, `${nameBrokers(fenced, 'runs, but is', 'run, but are')} not registered`)
}

export const checkQuorumClusterId = ({ failedQuorum }: QuorumTaskInputs): Task =>
  waitFor<BrokerWait & { readonly clusterId: string | null }>({
    id: 'check-cluster-id',
    title: 'Check that the quorum still belongs to this cluster',
    why: 'Recreated metadata has another cluster.id. Brokers that join it find none of their topics there.',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const { clusterId } = failedQuorum.value()
      const now = await world.survey()
      const problem = findClusterMismatch(now, clusterId)
      return problem === null
        ? { target: { clusterId, ...beginBrokerWait(now) } }
        : { blocked: problem, hint: getClusterMismatchAdvice(now) }
    },
    preview: ({ clusterId }, commands) => ({
      sentence: `check that the cluster.id is still ${clusterId ?? "the one on the brokers' disks"}`,
      commands:
        failedQuorum.value().kind === 'zookeeper' ? [commands.kafka('zookeeper-shell', ['get', '/cluster/id'])] : [],
    }),
    done: doneWith(['members', 'coordination'], (now, { clusterId, ...wait }) => {
      const problem = findClusterMismatch(now, clusterId)
      if (problem !== null) return { state: 'not-started', detail: problem, fatalReason: problem }
      const view = now.coordination.value
      if (view.kind === 'zookeeper' && !view.clusterId.known)
        return { state: 'under-way', detail: `/cluster/id was not read: ${view.clusterId.why}` }
      if (now.clusterId.known) return { state: 'done', detail: `cluster.id ${now.clusterId.value}`, routine: true }

      // After a power cut or a hang, no broker may be able to report the cluster id. The check can still pass then,
      // because a controller would have refused to start on the disk of another cluster.
      const noBrokerCanAnswer =
        now.brokers.known &&
        now.brokers.value.every(({ id }) => isBrokerLeftDown(now, id) || getBrokerStatus(now, id).status === 'hung')
      if (noBrokerCanAnswer)
        return { state: 'done', detail: 'no broker answers, and no disk belongs to another cluster' }
      return checkAwayBrokers(now, wait) ?? checkSilentBrokers(now, wait, now.clusterId.why)
    }),
  })

/** Whether the broker stays down until a person or a later task starts it. */
const isBrokerLeftDown = (now: Survey, id: number): boolean => {
  const node = findBrokerNode(now, id)
  if (node === undefined) return isBrokerWithoutNode(now, id)
  return getNodeState(node) === 'stopped' && !isAutoRestarting(node)
}

interface ReregistrationTarget extends BrokerWait {
  readonly brokers: readonly number[]
}

/**
 * Keeps a wait open while the KRaft leader has not said which brokers follow it. If kdr's login may not ask that, the
 * brokers' own metadata has to do.
 */
const checkLeaderAnswer = (now: Survey): TaskProgress | null => {
  const view = getKraftView(now)
  if (view === null || isProjected(now) || isDenied(view.voters) || (view.voters.known && hasQuorum(now))) return null
  const why = view.voters.known ? 'no majority has a leader' : view.voters.why
  return { state: 'unknown', detail: `kdr cannot tell which brokers follow the leader of the controllers: ${why}` }
}

/**
 * Returns the progress of the wait. Once `session` has passed, the wait is done even if brokers are missing, because a
 * later task starts them. Only a broker whose status kdr cannot read keeps it open, and one that does not follow the
 * KRaft leader fails it.
 */
const checkReregistered = (now: Survey, { since, session, brokers }: ReregistrationTarget): TaskProgress => {
  const open = checkAwayBrokers(now, { since, session }) ?? checkLeaderAnswer(now)
  if (open !== null) return open

  // Being registered is not enough: after a broker dies, its registration lasts until its session ends.
  const notUp = brokers.filter((id) => !isBrokerUp(now, id))
  const measure = { done: brokers.length - notUp.length, total: brokers.length, unit: 'brokers' }
  if (notUp.length === 0)
    return { state: 'done', detail: `all ${brokers.length} brokers are registered and answer`, measure }

  const mayReturn = notUp.filter((id) => !isBrokerLeftDown(now, id))
  if (mayReturn.length === 0)
    return { state: 'done', detail: `broker ${joinTruncated(notUp)} does not run: a later step handles it`, measure }

  const text = `${nameBrokers(mayReturn, 'is', 'are')} not back`
  const unreadable = mayReturn.filter((id) => getBrokerStatus(now, id).status === 'unknown')
  if (now.takenAt - since < session) return { state: 'under-way', detail: `${text} yet`, measure }

  const [first] = unreadable
  if (first === undefined)
    return {
      state: 'done',
      detail: `${text} ${formatDuration(session)} after the quorum was back`,
      warning: 'followed-up',
      measure,
    }

  const { because } = getBrokerStatus(now, first)
  const detail = `kdr cannot tell whether ${nameBrokers(unreadable, 'is', 'are')} back: ${because}`
  return { state: 'unknown', detail, measure }
}

const hasRunningBroker = (now: SurveyWith<'members'>): boolean =>
  now.members.value.some((node) => node.roles.includes('broker') && getNodeState(node) !== 'stopped')

export const waitForReregistration = ({ failedQuorum }: QuorumTaskInputs): Task =>
  waitFor<ReregistrationTarget>({
    id: 'await-brokers',
    title: 'Wait until the running brokers have registered again',
    brief: true,
    why: 'Running brokers connect again by themselves. A restart now would cause another outage.',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(10) },
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      // Add the brokers that run now. A node that is both broker and controller may be missing from the earlier list:
      // while it had no pod, kdr did not know its broker id.
      const running = listAllBrokerIds(now).filter((id) => getNodeState(findBrokerNode(now, id)) === 'running')
      const brokers = unique([...failedQuorum.value().brokers, ...running])
      if (brokers.length === 0 && !hasRunningBroker(now)) return { nothing: 'no broker runs' }
      return { target: { ...beginBrokerWait(now), brokers } }
    },
    minTimeout: ({ session }) => session + minutes(1),
    preview: ({ session, brokers }, commands) => ({
      sentence: `wait up to ${formatDuration(session)} until ${nameBrokers(brokers, 'is', 'are')} registered`,
      commands: [commands.kafka('kafka-broker-api-versions', [])],
    }),
    expect: (now, { brokers }) =>
      brokers.reduce((survey, id) => {
        // Do not predict the return of a broker that has no node and appears only in replica lists.
        const back = known(
          findBrokerNode(now, id) !== undefined ||
            !hasFacts(now, 'members') ||
            listUnmatchedBrokerNodes(now).length > 0,
          'projected',
        )
        return projectBroker(survey, id, { registered: back, reachable: back, advertised: back })
      }, now),
    done: checkReregistered,
  })

// The next tasks restart the brokers that kdr has stopped to restore a ZooKeeper snapshot. The first broker that is up
// may become leader, so they start one at a time, in the order that snapshot.ts has derived from their disks.

type StoppedBrokerOrder = Pick<SnapshotRestorePlan, 'order'>

/**
 * Builds the task that waits until the sessions in the restored snapshot have expired, and with them its old broker
 * registrations.
 */
export const waitForSnapshotSessions = (plan: Decision<StoppedBrokerOrder>): Task =>
  waitFor<{ readonly brokers: readonly number[]; readonly session: Millis }>({
    id: 'await-expired',
    title: 'Wait until the registrations in the snapshot have expired',
    why: 'A broker that starts while an old registration of its id exists exits with NODEEXISTS.',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(20), settleTimeout: minutes(3) },
    resolve: async (world) => {
      const brokers = plan.valueOrNull()?.order ?? []
      return brokers.length === 0
        ? { nothing: 'no broker was stopped' }
        : { target: { brokers, session: computeSessionExpiryWait(await world.survey()) } }
    },
    minTimeout: ({ session }) => session,
    preview: ({ brokers }) => `wait until ${nameBrokers(brokers, 'is', 'are')} no longer registered`,
    expect: (now, { brokers }) => brokers.reduce(projectBrokerDown, now),
    done: (now, { brokers }) => {
      const left = brokers.filter((id) => !isOldRegistrationGone(now, id))
      if (left.length === 0) return { state: 'done', detail: 'no broker is registered' }
      return { state: 'under-way', detail: `${nameBrokers(left, 'is', 'are')} still registered` }
    },
  })

/** Whether the broker is not registered, or runs again, in which case the registration is a new one. */
const isOldRegistrationGone = (now: Survey, id: number): boolean => {
  const registered = findBrokerById(now, id)?.registered
  const state = getNodeState(findBrokerNode(now, id))
  return (registered !== undefined && isKnownFalse(registered)) || (state !== null && state !== 'stopped')
}

const startStoppedBroker = (broker: number, disks: ReplicaDisks): Task =>
  buildStartTask<Pick<FailedBroker, 'broker'> & StartTarget>({
    id: 'start-stopped-broker',
    title: 'Start the broker again and wait until it serves',
    brief: true,
    why: 'The first broker that is up may become leader. Brokers that lack records start last.',
    aspects: ['members', 'signals', 'brokers', 'coordination', 'partitions'],
    budget: { expected: minutes(1), deadline: minutes(15) },
    guards: [...outageStartGuards(), recordLossAtStartGuard(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      const node = findBrokerNode(now, broker)
      if (node === undefined || !node.state.known) return unknownNodeState(`broker ${broker}`)
      if (node.state.value !== 'stopped') return { nothing: `${node.name} is ${node.state.value}` }
      if (isAutoRestarting(node)) return { nothing: `the platform is starting ${node.name}` }
      await disks.refresh(world, now, listCoStartedBrokers(now, broker))
      // `missing` lists the acknowledged records that are on no disk, and whose loss this start makes permanent.
      const missing = listMissingRecordsAtStart(now, disks.facts(), listCoStartedBrokers(now, broker))
      return { target: { broker, member: node.name, missing } }
    },
    describe: ({ member }) => ({
      sentence: `start ${member} (broker ${broker})`,
      changes: [`broker ${broker} registers again`],
    }),
    acceptLoss: disks.acceptLoss,
    onStart: () => disks.expire([broker]),
    expect: (now, { member }) => projectBrokerBack(withNodeRunning(now, member), broker),
    done: (now, { member }) => {
      const observed = observeNode(now, member)
      if (observed === null) return { state: 'unknown', detail: `${member} could not be read` }
      if (observed.state === 'stopped') {
        if (isAutoRestarting(observed.node)) return { state: 'under-way', detail: `the platform is starting ${member}` }
        return {
          state: 'not-started',
          detail: `${member} does not run`,
          fatalReason: `${member} does not run: its log says why`,
        }
      }

      const { status, because } = getBrokerStatus(now, broker)
      if (status !== 'up') return { state: 'under-way', detail: because, ...findLogRecoveryActivity(observed.node) }
      // These partitions need a leader before the next broker starts, because that broker may lack records.
      if (!hasFacts(now, 'partitions')) return { state: 'unknown', detail: explainUnread(now, 'partitions').unknown }
      const waiting = listAllPartitions(now).filter(({ leader, isr }) => leader < 0 && isr.includes(broker)).length
      if (waiting === 0) return { state: 'done', detail: `broker ${broker} serves` }
      return { state: 'under-way', detail: `${waiting} partitions that broker ${broker} may lead have no leader yet` }
    },
  })

export const startBrokersInOrder = (plan: Decision<StoppedBrokerOrder>, disks: ReplicaDisks): RunbookPart =>
  forEach({
    id: 'start-brokers',
    title: 'each stopped broker, in the order of the comparison: start it, wait until it serves',
    sample: () => [startStoppedBroker(0, disks)],
    items: () =>
      (plan.valueOrNull()?.order ?? []).map((broker) => ({
        key: String(broker),
        title: `broker ${broker}`,
        parts: [startStoppedBroker(broker, disks)],
      })),
  })

// The rest of this file starts the brokers that are still down although the quorum is back, as after a power cut. They
// start as in a multi-broker recovery, in the order that their partitions need.

/** How long ZooKeeper sessions may outlive the last broker. Until they end, the last known ISRs cannot be read. */
const SESSION_EXPIRY_TIMEOUT_MS = seconds(40)

const listBrokersNotUp = (now: SurveyWith<'brokers'>): readonly number[] =>
  listAllBrokerIds(now).filter((id) => !isBrokerWithoutNode(now, id) && !isBrokerUp(now, id))

const resolveDeadBrokers = (now: Survey): TaskResolution<BrokerOutage> => {
  if (!hasFacts(now, 'brokers')) return explainUnread(now, 'brokers')
  if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
  // A running broker whose status is unknown is not restarted: the verification checks it again.
  const down = listBrokersNotUp(now).filter(
    (id) => getBrokerStatus(now, id).status !== 'unknown' || getNodeState(findBrokerNode(now, id)) !== 'running',
  )
  const dead = toFailedBrokers(now, down)
  if (!('target' in dead)) return dead

  // The `unrun` brokers still have replicas assigned, but no node that runs them.
  const unrun = listAllBrokerIds(now).filter((id) => isBrokerWithoutNode(now, id))
  const survivors = listAllBrokerIds(now).filter((id) => !down.includes(id) && !unrun.includes(id))
  return { target: { dead: dead.target, survivors, gone: [], unrun } }
}

/**
 * Whether a survey is complete enough to list the dead brokers, or waiting is pointless because the quorum is lost
 * again.
 */
const isSettled = (now: Survey): boolean =>
  (now.coordination.known && !hasQuorum(now)) ||
  (hasFacts(now, 'brokers', 'partitions') &&
    listBrokersNotUp(now).every((id) => getBrokerStatus(now, id).status !== 'unknown'))

/** Builds the task that finds the brokers that are down. The result is journalled, so a resume uses the same ones. */
export const identifyDeadBrokers = (): Decision<BrokerOutage> =>
  decide<BrokerOutage>({
    id: 'find-dead-brokers',
    title: 'Check which brokers are still down',
    isRoutine: ({ dead }) => dead.length === 0,
    brief: true,
    why: 'A power cut takes down brokers and quorum at once. kdr starts only brokers that are still down.',
    aspects: ['members', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await surveyUntil(world, isSettled, { timeout: SESSION_EXPIRY_TIMEOUT_MS })
      // The run has waited for the brokers to register again, so one that has not is cut off.
      if (!isProjected(now)) recordCutOffBrokers(world, now)
      return resolveDeadBrokers(now)
    },
    migrate: migrateOutage,
    summary: ({ dead }) =>
      dead.length === 0
        ? 'every broker is back'
        : `down: ${dead.map(({ broker, because }) => `${broker} (${because})`).join('; ')}`,
  })

const requireDeadBrokersBack = (
  outage: Decision<BrokerOutage>,
  plan: Decision<BrokerStartOrder>,
  arrivals: BrokerArrivals,
  mayStart: () => boolean,
): Task =>
  waitFor<{ readonly left: Message }>({
    id: 'demand-brokers',
    title: 'Check that every broker is back',
    why: 'This step lists brokers that need a repair before they can start. The others already serve.',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      const now = await world.survey()
      const missing = listMissingBrokers(now, outage.value(), plan.value())
      if (missing.length === 0) return { nothing: 'every broker is back' }
      const left = describeMissingBrokers(missing)
      if (isProjected(now)) return { target: { left } }

      const ids = missing.map(({ broker }) => broker).filter((id) => !arrivals.isUnreachable(now, id))
      const unread = findUnknownStatus(now, ids) ?? findMissedPing(now, ids)
      if (unread !== null) return unread
      const blocked = advise`the quorum is back, but not every broker: ${left}`
      // Give no hint if the diagnosis leads to a recovery that can do more: make room on a disk, elect leaders, or
      // start the brokers that not even a resume of this run would start.
      const canDoMore = ['disk-full', 'multi-broker'].includes(world.diagnose(now).recovery?.scenario ?? '')
      return canDoMore || !mayStart() ? { blocked } : { blocked, hint: adviseAfterStarts(world, now, missing) }
    },
    preview: ({ left }) => advise`repair first: ${left}`,
    expect: (now) => outage.value().dead.reduce((after, { broker }) => projectBrokerBack(after, broker), now),
    done: (now) => {
      const left = listMissingBrokers(now, outage.value(), plan.value())
      return left.length === 0
        ? { state: 'done', detail: 'every broker is back' }
        : { state: 'under-way', detail: describeMissingBrokers(left) }
    },
  })

interface DeadBrokerRevival extends BrokerRevival {
  /** Partitions for which no start order keeps every record. */
  readonly atRisk: () => readonly string[]
}

/**
 * Returns the tasks that start the dead brokers. Brokers that have lost their data start last, once the others lead the
 * partitions. If `mayStart` returns false, the tasks start no broker, and only report those that are down.
 */
export const reviveDeadBrokers = (
  outage: Decision<BrokerOutage>,
  priorProblems: Decision<PreexistingProblems>,
  { disks, maxStarts }: Pick<RevivalInputs, 'disks' | 'maxStarts'>,
  mayStart: () => boolean,
): DeadBrokerRevival => {
  const startable = filterDeadBrokers(outage, mayStart)
  const revival = { disks, maxStarts, arrivals: watchArrivals() }
  const firstPlan = planBrokerStarts(startable, 'plan-starts', revival)
  const secondPlan = planBrokerStarts(startable, 'plan-rest', revival)
  const firstStarts = reviveEachBroker(outage, firstPlan, 'revive', revival)
  const secondStarts = reviveEachBroker(outage, secondPlan, 'rest', revival)
  const parts = [
    firstPlan.step,
    firstStarts.each,
    ...waitForLiveReplicas(outage, 'await-replicas', priorProblems, revival),
    secondPlan.step,
    secondStarts.each,
    requireDeadBrokersBack(outage, secondPlan, revival.arrivals, mayStart),
    ...waitForLiveReplicas(outage, 'await-rest', priorProblems, revival),
  ]
  const each = forEach({
    id: 'dead-brokers',
    title: 'the brokers that are down: start them in the order that their partitions need',
    sample: () => parts,
    items: () =>
      (outage.valueOrNull()?.dead ?? []).length === 0
        ? []
        : [{ key: 'brokers', title: 'the brokers that are down', parts }],
  })

  return {
    each,
    atRisk: () => [...(secondPlan.valueOrNull()?.atRisk ?? []), ...disks.listUncopied()],
    uncleanSeen: () => [...firstStarts.uncleanSeen(), ...secondStarts.uncleanSeen()],
  }
}
