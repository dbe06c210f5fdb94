// Restarts the dead brokers of an outage on their own disks, in the order that their partitions need:
// 1. `planBrokerStarts` plans the order. It postpones starts that are not safe yet, such as those on an empty disk. The
//    plan lists the postponed starts in its field `held`.
// 2. `reviveEachBroker` runs the tasks of `buildReviveTasks` for each broker of the plan, and waits after each group.
// 3. The scenario elects leaders for the partitions that still have none. Then 1 and 2 run a second time, for the
//    brokers that are still down.
// 4. `requireBrokersBack` stops the run if a broker is still missing.
//
// A resume makes a plan again if it has postponed a start, because the operator may have repaired the cause.
//
// A partition is "endangered" if a broker would lead it without all its records. `gone` lists the brokers that the
// operator has given up.

import { compact, unique } from '../../collections.ts'
import {
  type Decision,
  decide,
  type ForEachPart,
  forEach,
  type RunbookPart,
  type Task,
  type TaskResolution,
  waitFor,
} from '../../engine/task.ts'
import { adviseManualRepair, classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { refuseBesideLaggingBroker } from '../../judgement/brokers/connection-repair.ts'
import {
  findMissedFact,
  findMissedPing,
  findUnknownStatus,
  getBrokerStatus,
  isBrokerUp,
  isBrokerWithoutNode,
  isOutOfService,
  listExpiredCertificates,
  servesOldConnections,
} from '../../judgement/brokers/status.ts'
import { deadBrokerStopGuards, outageStartGuards } from '../../judgement/guards/start-stop.ts'
import { compareOfflinePartitions } from '../../judgement/loss/compare-replicas.ts'
import {
  type GroupedStart,
  groupStarts,
  listBrokersInTurn,
  listStartGroups,
  startOneByOne,
} from '../../judgement/plans/start-groups.ts'
import {
  type BrokerStartOrder,
  computeSessionExpiryWait,
  findStartBlocker,
  type PlannedBrokerStart,
  planStartOrder,
} from '../../judgement/plans/start-order.ts'
import { usesKraft } from '../../judgement/quorum/identity.ts'
import { adviseBrokerCures } from '../../judgement/starts/cures.ts'
import { isWaitingFor } from '../../judgement/survey-views.ts'
import { advise, joinAdvice, joinAdviceTruncated, kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts, listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { hasUninspectedDisks } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected, projectBrokerBack } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { type BrokerArrivals, noRaceGuard, waitForRivals } from '../brokers/arrivals.ts'
import { getLastLogSignal, reconnectBroker, startFailedBroker, waitForBrokerRejoin } from '../brokers/start.ts'
import { stopFailedBroker, waitForRegistrationExpiry } from '../brokers/stop.ts'
import { repairBrokerFiles } from '../disks/repair-and-start.ts'
import { type BrokerOutage, selectDeadBroker } from '../outage/dead-brokers.ts'
import { describeBrokerMove, type FailedBroker, toFailedBrokers } from '../outage/failed-broker.ts'
import { copyBeforeBrokerStart } from '../partitions/copy-replicas.ts'
import { buildElections, electBeforeBrokerStart, findPartitionRow } from '../partitions/elect-replica.ts'
import { surveyUntil } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import {
  disableUncleanElection,
  recordUncleanElectionTopics,
  type UncleanElectionTopics,
} from '../replicas/unclean-election.ts'
import { formatContinuation } from '../resume-advice.ts'
import { waitForRenewedBroker } from './renewed-certificate.ts'
import { createStartQueue } from './start-queue.ts'

const describeStart = ({ broker, because }: PlannedBrokerStart): Message => advise`broker ${broker}: ${because}`

interface StartPlan extends BrokerStartOrder {
  readonly order: readonly GroupedStart[]
  /** What makes the starts slower than they could be. */
  readonly notes: readonly string[]
  /** The brokers that run with an expired certificate, in the order of their restarts. */
  readonly expired: readonly number[]
  /** After a resume: the starts of the earlier plan whose brokers run by now. Their remaining tasks come first. */
  readonly started: readonly GroupedStart[]
  /** After a resume: the brokers whose start the earlier plan had, and this one postpones. */
  readonly withdrawn: readonly number[]
  /** The brokers that another node runs than when the run began, as after a repair of swapped disks. */
  readonly moved: readonly FailedBroker[]
}

/** What both rounds of starts share. */
export interface RevivalInputs {
  readonly disks: ReplicaDisks
  readonly arrivals: BrokerArrivals
  /** The size of the largest group. There is no limit by default. */
  readonly maxStarts?: number | undefined
  /** Returns the tasks that keep lower pods from blocking this broker. Omitted if the scenario recreates no StatefulSet. */
  readonly unblockPod?: (broker: number) => readonly Task[]
}

const noteBrokersInTurn = (brokers: readonly number[], { maxStarts, unblockPod }: RevivalInputs): readonly string[] => {
  if (brokers.length < 2 || maxStarts === 1) return []
  const note = `${nameBrokers(brokers)} start in turn, because their StatefulSet is OrderedReady`
  return [unblockPod === undefined ? note : `${note}. With --parallel-pods, kdr recreates it to start them in groups`]
}

const nameGroup = (group: readonly GroupedStart[]): string => {
  const ids = group.map(({ broker }) => broker).join(', ')
  return group.length > 1 ? `brokers ${ids} together` : `broker ${ids}`
}

const explainGroup = ([first, ...others]: readonly GroupedStart[]): Message =>
  first === undefined || others.length > 0 ? 'no record depends on their order' : first.because

const describeStartOrder = ({ order, held: postponed, notes }: StartPlan): readonly Message[] => [
  ...listStartGroups(order).map((group, at) => advise`${at + 1}. ${nameGroup(group)}: ${explainGroup(group)}`),
  ...postponed.map((each) => advise`not now: ${describeStart(each)}`),
  ...notes,
]

/** Describes the start order in one line. Neighbouring groups with the same reason share it. */
const summarizeStartOrder = ({ order, held: postponed, notes }: StartPlan): Message => {
  const groups = listStartGroups(order).map((group) => ({ name: nameGroup(group), because: explainGroup(group) }))
  const starts = groups.map(({ name, because }, at) => {
    if (groups[at + 1]?.because === because) return name
    return advise`${name} (${groups[at - 1]?.because === because ? 'for each: ' : ''}${because})`
  })
  return joinAdvice(
    compact([
      starts.length > 0 && advise`start order: ${joinAdvice(starts, ', then ')}`,
      ...postponed.map((each) => advise`not now: ${describeStart(each)}`),
      ...notes,
    ]),
    '; ',
  )
}

/**
 * Returns a survey that shows which replicas the KRaft controller can elect. For partitions that could lose records, it
 * first waits until KRaft has fenced their dead leaders, or until the leaders' sessions must have expired. The
 * controller fences brokers one by one, and the order decides which replica remains electable.
 */
const surveyAfterFencing = (world: ReadWorld, disks: ReplicaDisks): Promise<Survey> => {
  const start = world.clock.monotonic()
  const hasDeadLeader = (now: Survey) =>
    disks.endangered().some((at) => isOutOfService(now, findPartitionRow(now, at)?.leader ?? -1))
  const isOver = (now: Survey) =>
    !usesKraft(now) || !hasDeadLeader(now) || world.clock.monotonic() - start >= computeSessionExpiryWait(now)
  const onWait = () => world.reportProgress({ detail: 'waiting for the sessions of the dead brokers to end' })
  // One missed answer of the quorum must not look as if no broker could start.
  const survey = () =>
    world.survey(undefined, ({ coordination }) => [coordination.known ? coordination.value.quorum : coordination])
  return surveyUntil(world, isOver, { survey, onWait })
}

/**
 * Moves the scaled-down brokers whose disks kdr could not mount to the end of the order. The guards refuse their start
 * until a retry or a resume has read the disk. A broker that the last plan postpones would never start in this run.
 */
const appendUninspectedBrokers = (now: Survey, plan: BrokerStartOrder): BrokerStartOrder => {
  const last = plan.held.filter(({ broker }) => {
    const node = findBrokerNode(now, broker)
    return (
      node !== undefined &&
      isWaitingFor(node, 'ScaledDown') &&
      hasUninspectedDisks(node) &&
      findStartBlocker(now, broker) === null
    )
  })
  const because = 'it starts only once kdr has read its disk'
  return {
    ...plan,
    order: [...plan.order, ...last.map(({ broker }) => ({ broker, because }))],
    held: plan.held.filter((each) => !last.includes(each)),
  }
}

/** Refuses to go on if no broker serves, none is starting by itself, and kdr may start none. */
const refuseIfNoneCanStart = (
  world: ReadWorld,
  now: SurveyWith<'brokers'>,
  dead: readonly number[],
  gone: readonly number[],
): TaskResolution<never> | null => {
  const brokers = listAllBrokerIds(now).filter((id) => !gone.includes(id) && !isBrokerWithoutNode(now, id))
  const blockers = brokers.flatMap((broker) => {
    const { restart, because } = classifyFailure(now, broker)
    return dead.includes(broker) && restart === 'no' ? [describeStart({ broker, because })] : []
  })
  if (isProjected(now) || brokers.length === 0 || blockers.length < brokers.length) return null
  return {
    blocked: advise`no broker serves, and none may start: ${joinAdviceTruncated(blockers, 3)}`,
    hint: adviseOnMissingBrokers(world, now, brokers),
  }
}

/** Says what to change first, and how to go on, if these brokers are not back. */
const adviseOnMissingBrokers = (world: ReadWorld, now: Survey, brokers: readonly number[]): Message => {
  const cures = adviseBrokerCures(now, brokers)
  const giveUp = kdr('recover', 'multi-broker', '--gone', brokers.join())
  const repair = advise`${cures ?? `repair ${nameBrokers(brokers)}`}. To continue: ${formatContinuation(world)}`
  return adviseManualRepair(now, brokers) ?? advise`${repair}; if it will never come back: ${giveUp}`
}

const isUpOrStarting = (now: Survey, broker: number): boolean =>
  ['up', 'starting'].includes(getBrokerStatus(now, broker).status)

/** Adds to a new plan what the run still needs of the `earlier` one: its unfinished tasks, and the risks that it took. */
const continuePlan = (now: Survey, earlier: StartPlan, plan: StartPlan): StartPlan => {
  const earlierStarts = [...earlier.started, ...earlier.order]
  const started = earlierStarts.filter(({ broker }) => isUpOrStarting(now, broker))
  const lastGroup = Math.max(0, ...started.map(({ group }) => group))
  const starting = started.map(({ broker }) => broker).filter((broker) => !isBrokerUp(now, broker))
  const isPlanned = (id: number) => [...started, ...plan.order].some(({ broker }) => broker === id)
  return {
    ...plan,
    started,
    order: plan.order.map((each) => ({ ...each, group: lastGroup + each.group, after: [...starting, ...each.after] })),
    withdrawn: [...earlier.withdrawn, ...earlierStarts.map(({ broker }) => broker)].filter((id) => !isPlanned(id)),
    atRisk: unique([...earlier.atRisk, ...plan.atRisk]),
    expired: unique([...earlier.expired, ...plan.expired]),
  }
}

/**
 * Builds the task that plans a start order. `plan-starts` is the first plan. `plan-rest` follows the elections, when
 * brokers on empty disks may start too.
 */
export const planBrokerStarts = (
  outage: Decision<BrokerOutage>,
  id: 'plan-starts' | 'plan-rest',
  inputs: RevivalInputs,
): Decision<StartPlan> => {
  const decision: Decision<StartPlan> = decide<StartPlan>({
    id,
    title: id === 'plan-starts' ? 'Plan the start order of the brokers' : 'Plan which other brokers can start now',
    why:
      'Only a live broker of the last known ISR may lead. ' +
      'The broker that most partitions wait for starts first, brokers on empty disks last.',
    budget: { expected: seconds(3), deadline: minutes(20) },
    resolve: async (world) => {
      const { disks, maxStarts } = inputs
      const now = await surveyAfterFencing(world, disks)
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const { dead, gone } = outage.value()
      const earlier = decision.valueOrNull()
      const planned = earlier === null ? [] : [...earlier.started, ...earlier.order].map(({ broker }) => broker)
      const isStarted = (broker: number) => (planned.includes(broker) ? isUpOrStarting : isBrokerUp)(now, broker)
      const brokers = dead.map(({ broker }) => broker).filter((broker) => !gone.includes(broker) && !isStarted(broker))
      const unread =
        brokers.length === 0 ? null : (findUnknownStatus(now, brokers) ?? findMissedFact(now, 'partitions'))
      const obstacle = unread ?? refuseIfNoneCanStart(world, now, brokers, gone)
      if (obstacle !== null) return obstacle
      await disks.refresh(world, now, brokers)
      const notServing = brokers.filter((broker) => !servesOldConnections(now, broker))
      const compared = now.partitions.known ? compareOfflinePartitions(now, disks.facts(), notServing) : []
      // The first plan postpones the starts that are not safe yet. The second one plans those `too`.
      const plan =
        id === 'plan-starts'
          ? planStartOrder(now, brokers, 'postpone', compared)
          : appendUninspectedBrokers(now, planStartOrder(now, brokers, 'too', compared))
      const notes = noteBrokersInTurn(listBrokersInTurn(now, plan.order), inputs)
      const order = groupStarts(now, disks.facts(), plan.order, maxStarts)
      const expired = listExpiredCertificates(
        now,
        order.map(({ broker }) => broker),
      )
      // A broker that this run has started is still catching up, and the guard of the next stop waits for it.
      const hasOnlyRestarts = expired.length === dead.length
      const refusal = hasOnlyRestarts ? refuseBesideLaggingBroker(now, expired) : null
      const movedIds = dead.flatMap((each) => (describeBrokerMove(now, each) === null ? [] : [each.broker]))
      const moved = toFailedBrokers(now, movedIds)
      if (!('target' in moved)) return moved
      const fresh = { ...plan, notes, order, expired, started: [], withdrawn: [], moved: moved.target }
      return refusal ?? { target: earlier === null ? fresh : continuePlan(now, earlier, fresh) }
    },
    isProvisional: ({ held: postponed }) => postponed.length > 0,
    // Journals of older releases lack these lists, and the groups.
    migrate: (journalled) => {
      const order = journalled['order'] as readonly PlannedBrokerStart[]
      return {
        atRisk: [],
        notes: [],
        expired: [],
        started: [],
        withdrawn: [],
        moved: [],
        ...journalled,
        order: order.every((start) => 'group' in start) ? order : startOneByOne(order),
      }
    },
    preview: (plan) => ({
      sentence:
        plan.order.length === 0
          ? 'start no broker'
          : `start ${listStartGroups(plan.order).map(nameGroup).join(', then ')}`,
      changes: describeStartOrder(plan),
    }),
    isRoutine: ({ order, held: postponed }) => order.length + postponed.length === 0,
    brief: summarizeStartOrder,
    summary: (plan) => joinAdvice(describeStartOrder(plan), '; ') || 'no broker is left to start',
  })
  return decision
}

/** The place of one broker among the starts. */
interface StartPlace {
  readonly broker: number
  readonly isFirstRound: boolean
  readonly isInGroup: boolean
  /** The brokers that may still be starting. */
  readonly rivals: readonly number[]
  /** The brokers that start after this one. */
  readonly later: readonly number[]
  /** The ids of the tasks at which earlier attempts were postponed. The tasks before them are done. */
  readonly postponedAt: readonly string[]
  /** Lets the other brokers go first if this task cannot go ahead. It must need no result of the tasks before it. */
  readonly mayPostpone: (step: Task) => Task
}

/**
 * Returns the tasks that start one broker. Before the start, they elect another leader or copy a replica if this broker
 * would otherwise lead a partition with fewer records than another disk has.
 */
const buildReviveTasks = (
  outage: Decision<BrokerOutage>,
  { disks, arrivals, unblockPod }: RevivalInputs,
  { broker, isFirstRound, isInGroup, rivals, later, postponedAt, mayPostpone }: StartPlace,
  uncleanCheck: Task,
): readonly RunbookPart[] => {
  const from = selectDeadBroker(outage, broker)
  const race = {
    broker,
    disks,
    arrivals,
    rivals: outage.valueOrNull()?.dead.filter((each) => rivals.includes(each.broker)) ?? [],
  }
  const raceGuards = rivals.length === 0 ? [] : [noRaceGuard(race)]
  const guards = [...outageStartGuards(), ...raceGuards]
  const elections = electBeforeBrokerStart(disks, broker)
  const parts = [
    uncleanCheck,
    disableUncleanElection(),
    ...elections,
    mayPostpone(reconnectBroker({ from, guards, disks })),
    mayPostpone(stopFailedBroker({ from, guards: [...deadBrokerStopGuards(), ...raceGuards], disks })),
    ...(disks.endangered().length === 0 ? [] : copyBeforeBrokerStart(disks, broker, later)),
    mayPostpone(waitForRegistrationExpiry({ from })),
    ...repairBrokerFiles({ from, disks }, isFirstRound),
    ...(unblockPod?.(broker) ?? []),
    mayPostpone(startFailedBroker({ from, guards, disks, arrivals, isInGroup })),
  ]
  const done = parts.findLastIndex(({ id }) => postponedAt.includes(id))
  // The brokers that have come back since the last attempt may allow an election that was not possible then.
  const left = done < 0 ? parts : [...elections, ...parts.slice(done)]
  return [...(rivals.length === 0 ? [] : [mayPostpone(waitForRivals(race))]), ...left]
}

/** Replaces those dead brokers of the outage that another node runs by now. */
const withMovedBrokers = (
  outage: Decision<BrokerOutage>,
  listMoved: () => readonly FailedBroker[],
): Decision<BrokerOutage> => {
  const update = (each: FailedBroker) => listMoved().find(({ broker }) => broker === each.broker) ?? each
  const value = () => ({ ...outage.value(), dead: outage.value().dead.map(update) })
  return { step: outage.step, value, valueOrNull: () => (outage.valueOrNull() === null ? null : value()) }
}

export interface BrokerRevival {
  readonly each: ForEachPart
  /** Returns the topics on which kdr found unclean leader election enabled before it started one of these brokers. */
  readonly uncleanSeen: () => readonly string[]
}

/** Returns the tasks for each broker of the plan. Their keys name only the broker, whatever its group is. */
export const reviveEachBroker = (
  firstOutage: Decision<BrokerOutage>,
  plan: Decision<StartPlan>,
  id: 'revive' | 'rest',
  inputs: RevivalInputs,
): BrokerRevival => {
  const { disks, arrivals } = inputs
  const outage = withMovedBrokers(firstOutage, () => plan.valueOrNull()?.moved ?? [])
  const uncleanChecks = new Map<number, Decision<UncleanElectionTopics>>()
  const getUncleanCheck = (broker: number): Decision<UncleanElectionTopics> => {
    const found = uncleanChecks.get(broker) ?? recordUncleanElectionTopics()
    uncleanChecks.set(broker, found)
    return found
  }

  const listStarts = () => [...(plan.valueOrNull()?.started ?? []), ...(plan.valueOrNull()?.order ?? [])]
  const queue = createStartQueue(listStarts, arrivals.listFailed)
  const buildStart = (broker: number, place: Pick<StartPlace, 'isInGroup' | 'rivals' | 'later'>) =>
    buildReviveTasks(
      outage,
      inputs,
      {
        ...place,
        broker,
        isFirstRound: id === 'revive',
        postponedAt: queue.listPostponements(broker).map(({ step }) => step),
        mayPostpone: (step) => ({ ...step, postpone: (now) => queue.postpone(now, broker, step.id) }),
      },
      getUncleanCheck(broker).step,
    )
  const isRenewedBeforeOthers = (broker: number) => plan.value().expired.slice(0, -1).includes(broker)
  const buildWaits = (broker: number, isInGroup: boolean, mustBeInSync = isRenewedBeforeOthers(broker)) => {
    const from = selectDeadBroker(outage, broker)
    return compact([waitForBrokerRejoin({ from, arrivals, isInGroup }), mustBeInSync && waitForRenewedBroker({ from })])
  }
  const toItem = (broker: number, stage: 'start' | 'wait', isInGroup: boolean, parts: readonly RunbookPart[]) => ({
    key: id === 'revive' ? `${broker}` : `${id}-${broker}`,
    id: `${stage}-${broker}-${queue.listPostponements(broker).length}`,
    title: `broker ${broker}`,
    parts: parts.map((part) => (isInGroup && part.kind === 'step' ? { ...part, sharesSurvey: true } : part)),
  })

  const each = forEach({
    id,
    title: 'For each broker, in this order',
    sample: () => [
      ...buildElections(disks, 0, []),
      ...copyBeforeBrokerStart(disks, 0, []),
      ...buildStart(0, { isInGroup: false, rivals: [1], later: [] }),
      ...buildWaits(0, false, true),
    ],
    items: () => {
      const groups = queue.listGroups()
      const all = groups.flat()
      // The loss also depends on what the run saw before a start that it has withdrawn since.
      const withdrawn = (plan.valueOrNull()?.withdrawn ?? []).map((broker) =>
        toItem(broker, 'start', false, [getUncleanCheck(broker).step]),
      )
      const planned = groups.flatMap((group) => {
        const isInGroup = group.length > 1
        const starts = group.map((broker, at) => {
          const rivals = unique([...group.slice(0, at), ...arrivals.listOverdue()]).filter((other) => other !== broker)
          const later = all.slice(all.indexOf(broker) + 1)
          return toItem(broker, 'start', isInGroup, buildStart(broker, { isInGroup, rivals, later }))
        })
        return [...starts, ...group.map((broker) => toItem(broker, 'wait', isInGroup, buildWaits(broker, isInGroup)))]
      })
      return [...withdrawn, ...planned]
    },
  })
  return { each, uncleanSeen: () => [...uncleanChecks.values()].flatMap((check) => check.valueOrNull()?.on ?? []) }
}

interface MissingBroker extends PlannedBrokerStart {
  /** The plan has postponed its start, and the cause is gone. */
  readonly mayStart: boolean
}

/** Describes a broker's status, with the line of its log that explains it, if there is one. */
const describeBrokerState = (now: Survey, broker: number): string => {
  const { because } = getBrokerStatus(now, broker)
  const line = getLastLogSignal(findBrokerNode(now, broker))
  return line === undefined ? because : `${because}: ${line}`
}

/** Returns the brokers that are not back. Each has the reason why it may not start now, or else its state. */
export const listMissingBrokers = (
  now: Survey,
  { dead, gone }: BrokerOutage,
  plan: BrokerStartOrder,
): readonly MissingBroker[] => {
  const ids = dead.map(({ broker }) => broker).filter((broker) => !gone.includes(broker) && !isBrokerUp(now, broker))
  const wasPostponed = (id: number) => plan.held.some(({ broker }) => broker === id)
  // At a terminal, the operator may have made a repair since the plan, and lets kdr check again.
  const mayHaveChanged = ids.some(wasPostponed) && !isProjected(now)
  const { held } = mayHaveChanged && hasFacts(now, 'brokers', 'partitions') ? planStartOrder(now, ids, 'too') : plan
  return ids.map((broker) => {
    if (!wasPostponed(broker)) return { broker, because: describeBrokerState(now, broker), mayStart: false }
    const because = held.find((each) => each.broker === broker)?.because
    return { broker, because: because ?? 'it can start now', mayStart: because === undefined }
  })
}

export const describeMissingBrokers = (missing: readonly MissingBroker[]): Message =>
  joinAdvice(missing.map(describeStart), '; ')

/** Says how to go on. A resume starts the brokers that can start by now, and then names the others again. */
export const adviseAfterStarts = (world: ReadWorld, now: Survey, missing: readonly MissingBroker[]): Message =>
  missing.some(({ mayStart }) => mayStart)
    ? formatContinuation(world)
    : adviseOnMissingBrokers(
        world,
        now,
        missing.map(({ broker }) => broker),
      )

/** Builds the task that stops the run while a broker that should be back is missing. */
export const requireBrokersBack = (
  outage: Decision<BrokerOutage>,
  plan: Decision<BrokerStartOrder>,
  arrivals: BrokerArrivals,
): Task =>
  waitFor<{ readonly brokers: readonly Message[] }>({
    id: 'demand-rest',
    title: 'Check that every broker is back',
    why: 'This step lists brokers that need a repair before they can start. The others already serve.',
    aspects: ['members', 'brokers'],
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      const now = await world.survey()
      const left = listMissingBrokers(now, outage.value(), plan.value())
      if (left.length === 0) return { nothing: 'every expected broker is back' }

      const brokers = left.map(describeStart)
      if (isProjected(now)) return { target: { brokers } }
      const ids = left.map(({ broker }) => broker).filter((id) => !arrivals.isUnreachable(now, id))
      const unread = findUnknownStatus(now, ids) ?? findMissedPing(now, ids)
      if (unread !== null) return unread
      const blocked = advise`not back yet: ${joinAdvice(brokers, '; ')}`
      // Give no hint for a full disk: the diagnosis recommends `recover disk-full` (`next`), which makes room.
      if (world.diagnose(now).recovery?.scenario === 'disk-full') return { blocked }
      return { blocked, hint: adviseAfterStarts(world, now, left) }
    },
    preview: ({ brokers }) => advise`repair first: ${joinAdvice(brokers, '; ')}`,
    expect: (now) =>
      listMissingBrokers(now, outage.value(), plan.value()).reduce(
        (after, { broker }) => projectBrokerBack(after, broker),
        now,
      ),
    done: (now) => {
      const left = listMissingBrokers(now, outage.value(), plan.value())
      return left.length === 0
        ? { state: 'done', detail: 'every broker is back' }
        : { state: 'under-way', detail: describeMissingBrokers(left) }
    },
  })
