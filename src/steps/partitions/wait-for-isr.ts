// Waits until the replicas of recovered brokers are in sync and every partition has a leader. It works in rounds:
// 1. Wait, and watch for replicas that make no progress.
// 2. If a stalled replica has a known cause, end the wait and journal a repair plan.
// 3. Repair the cause (elect a leader, lift a throttle, move leadership, or fetch the replica again), and begin the
//    next round.
//
// A "refetch" is the deletion of a replica, so that its broker fetches it again. A `fatalReason` in a task's progress
// ends the wait with a failure.

import { compact, pick, unique } from '../../collections.ts'
import {
  type AwaitedNodes,
  type Decision,
  decide,
  type ForEachPart,
  forEach,
  type RunbookPart,
  type Task,
  type TaskProgress,
  waitFor,
} from '../../engine/task.ts'
import {
  describeLogDirRepair,
  findMissingMetadataReason,
  formatFailedLogDirs,
  isHungWhileRegistered,
  isOnlyBrokerUninformed,
  isOutOfService,
  listUnconnectableBrokers,
} from '../../judgement/brokers/status.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { listAwaitedCoordinators, listUnloadableReplicas } from '../../judgement/plans/failed-coordinators.ts'
import { createGrowingLagReporter } from '../../judgement/plans/growing-lag.ts'
import {
  hasRepairs,
  movesCoordinator,
  planReplicaRepairs,
  type ReplicaRefetch,
  type ReplicaRepairPlan,
} from '../../judgement/plans/replica-repairs.ts'
import {
  createStallDetector,
  describeStallFindings,
  listUncleanableReplicas,
  type ReplicaStall,
  reportStalls,
} from '../../judgement/plans/stalled-replicas.ts'
import { areAllReplicasRunning, awaitsElectionByLogs } from '../../judgement/plans/unclean-election.ts'
import {
  buildIsNoWorseThanBefore,
  NO_PREEXISTING_PROBLEMS,
  type PreexistingProblems,
  waitsForOtherBrokers,
} from '../../judgement/preexisting.ts'
import { awaitFirstAnswer } from '../../judgement/starts/outlook.ts'
import { advise } from '../../model/advice.ts'
import { explainUnread, hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { isKnownTrue, valueOrSafeChoice } from '../../model/known.ts'
import {
  formatPartition,
  hasNoElectableReplica,
  listElectableReplicas,
  PartitionMap,
  type PartitionRow,
} from '../../model/partitions.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectBrokerBack } from '../../survey/projection.ts'
import { countRecordsToCopy } from '../../survey/replica-details.ts'
import { minutes, seconds } from '../../units.ts'
import type { BrokerArrivals } from '../brokers/arrivals.ts'
import { awaitBroker } from '../brokers/start.ts'
import type { BrokerStartInputs } from '../brokers/stop.ts'
import type { BrokerOutage } from '../outage/dead-brokers.ts'
import { type FailedBroker, isBrokerRegistered } from '../outage/failed-broker.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { formatUnderReplicatedCommand } from '../tool-commands.ts'
import { electLeadersByLogs, type LeaderlessPartition } from './elect-by-logs.ts'
import { fetchReplicasAgain, moveLeadersOffDamage } from './repair-replicas.ts'
import { liftLeftoverThrottle } from './throttle.ts'

/** Returns the brokers that a partition waits for: possible leaders, or else live replicas that are not in sync. */
const listAwaitedBrokers = (now: Survey, row: PartitionRow): readonly number[] =>
  row.leader < 0
    ? (listElectableReplicas(row) ?? []).filter((id) => isBrokerRegistered(now, id))
    : row.replicas.filter((id) => isBrokerRegistered(now, id) && !row.isr.includes(id))

/** Describes one wait for replicas. `check` returns its progress, and `expect` predicts its result for a dry run. */
interface ReplicaWait {
  readonly id: string
  readonly title: string
  readonly why: string
  readonly waitsFor?: Task['waitsFor']
  readonly awaits?: AwaitedNodes<null>
  /** The wait is what its numbered step is about. */
  readonly isMainCheck?: true
  /** The result of an earlier task that the wait depends on. A dry run shows the wait only if that result exists. */
  readonly needs: Decision<unknown>
  readonly disks: ReplicaDisks
  readonly sentence: () => string
  readonly expect: (now: Survey) => Survey
  readonly check: (now: Survey) => TaskProgress
  /** Whether `check` waits for this replica. */
  readonly isAwaited: (stall: ReplicaStall) => boolean
  /**
   * Whether the run was started to repair stuck replicas. If so, kdr repairs a proven cause at once, and gives up
   * sooner if it finds none.
   */
  readonly isSuspected: boolean
}

interface RepairRound extends ReplicaRepairPlan {
  /** The partitions for which kdr elects a leader by their logs. */
  readonly leaderless: readonly LeaderlessPartition[]
}

interface ReplicaWaitResult {
  readonly progress: TaskProgress
  readonly repairs: RepairRound | null
}

/**
 * Lists the partitions that need kdr's election, each in one round only. A broker that has just started is usually
 * about to be elected by Kafka. So only a run for stuck partitions also takes those that have an electable replica.
 */
const planElections = (
  now: SurveyWith<'partitions'>,
  earlier: readonly RepairRound[],
  isSuspected: boolean,
): readonly LeaderlessPartition[] => {
  const tried = new Set(earlier.flatMap(({ leaderless }) => leaderless.map(formatPartition)))
  const needsElection = isSuspected ? areAllReplicasRunning : awaitsElectionByLogs
  return listAllPartitions(now)
    .filter((row) => row.leader < 0 && needsElection(now, row) && !tried.has(formatPartition(row)))
    .map(({ topic, partition, replicas }) => ({ topic, partition, assigned: replicas }))
}

/**
 * The maximum number of repair rounds. Each round tries a new repair, so only a cause that keeps returning reaches it.
 */
const MAX_REPAIR_ROUNDS = 20
const CATCH_UP_TIMEOUT_MS = minutes(60)

const projectAllInSync = (now: Survey): Survey =>
  valueOrSafeChoice(now.brokers, []).reduce(
    (after, { id: broker }) => (isBrokerRegistered(now, broker) ? projectBrokerBack(after, broker) : after),
    now,
  )

/**
 * Returns the tasks of the wait, followed by one round of repairs each time that a wait ends with a repair plan. A
 * resumed run rebuilds the same rounds from the plans in its journal.
 */
const waitAndRepair = (wait: ReplicaWait): readonly RunbookPart[] => {
  const { isSuspected } = wait
  const plans: Decision<RepairRound>[] = []
  const buildRound = (round: number): readonly Task[] => {
    /** Returns the repair plans of the rounds before this one. */
    const earlierPlans = () => compact(plans.slice(0, round).map((each) => each.valueOrNull()))
    const refetched = () => earlierPlans().flatMap(({ refetches }) => refetches)
    const listMovedCoordinators = () => earlierPlans().flatMap(({ moves }) => moves.filter(movesCoordinator))
    const createDetector = () => createStallDetector(isSuspected && round === 0)

    /**
     * Returns the progress of the wait, and the repair plan if the wait should end with one. `detectStalls` has state:
     * it compares each survey with the earlier ones that it was given.
     */
    const judge = (now: Survey, detectStalls = createDetector()): ReplicaWaitResult => {
      if (!hasFacts(now, 'partitions', 'brokers')) return { progress: wait.check(now), repairs: null }
      const refetchingBrokers = new PartitionMap(refetched().map((each) => [each, each.brokers]))
      const isFetching = (row: PartitionRow, broker: number) => refetchingBrokers.get(row)?.includes(broker) === true
      const isAwaited = (stall: ReplicaStall) => wait.isAwaited(stall) || isFetching(stall.row, stall.broker)
      const progress = includeRefetched(now, wait.check(now), refetched())
      if (progress.state === 'unknown' || progress.fatalReason !== undefined) return { progress, repairs: null }

      const moved = listMovedCoordinators()
      const loading = moved.length === 0 ? [] : listAwaitedCoordinators(now, moved)
      if (loading.length > 0) {
        const detail = `the new coordinator of ${joinTruncated(loading)} does not answer yet`
        return { progress: { state: 'under-way', detail }, repairs: null }
      }

      const stalls = progress.state === 'done' ? [] : detectStalls(now).filter(isAwaited)
      // A copy that cannot be cleaned or loaded does not lag. kdr repairs it only in a run for stuck replicas.
      const repairable = isSuspected
        ? [...stalls, ...listUncleanableReplicas(now), ...listUnloadableReplicas(now)]
        : stalls
      const leaderless = planElections(now, earlierPlans(), isSuspected)
      const plan = { ...planReplicaRepairs(now, repairable, earlierPlans()), leaderless }
      const repairs = (hasRepairs(plan) || leaderless.length > 0) && round < MAX_REPAIR_ROUNDS ? plan : null
      if (repairs === null || progress.state === 'done')
        return { progress: reportStalls(now, progress, stalls, isAwaited), repairs }

      // Report the wait as done although the replicas are not in sync, so that the run goes on to the repairs.
      const detail = advise`NOT IN SYNC YET: ${stalls.length > 0 ? describeStallFindings(stalls) : progress.detail}`
      return { progress: { state: 'done', detail, warning: 'followed-up' }, repairs }
    }

    const detectStalls = createDetector()
    const reportGrowingLag = createGrowingLagReporter(CATCH_UP_TIMEOUT_MS)
    let lastResult: ReplicaWaitResult | null = null

    /** Returns the repairs that ended the wait. If the wait ended unfinished, it plans them from a new survey. */
    const findRepairs = async (world: ReadWorld): Promise<RepairRound | null> =>
      lastResult === null || lastResult.progress.state === 'done'
        ? (lastResult?.repairs ?? null)
        : judge(await world.survey(step.aspects)).repairs

    const step = waitFor<null>({
      id: round === 0 ? wait.id : 'await-repaired',
      title: round === 0 ? wait.title : 'Wait until the repaired replicas are in sync',
      brief: true,
      why: wait.why,
      aspects: [
        'members',
        'brokers',
        'partitions',
        'log-dirs',
        'reassigning',
        'lagging',
        'stalls',
        ...(isSuspected || listMovedCoordinators().length > 0 ? (['all-signals', 'coordinators'] as const) : []),
      ],
      awaitsIsr: true,
      ...pick(wait, ['awaits']),
      waitsFor: round === 0 ? wait.waitsFor : undefined,
      isMainCheck: () => wait.isMainCheck === true,
      budget: { expected: minutes(5), deadline: CATCH_UP_TIMEOUT_MS },
      resolve: async () => {
        // This call throws if the earlier task has no result yet.
        wait.needs.value()
        return { target: null }
      },
      preview: (_, commands) => ({ sentence: wait.sentence(), commands: [formatUnderReplicatedCommand(commands)] }),
      expect: (now) => {
        // Waiting alone does not bring these replicas in sync, so a dry run goes on to show the repairs.
        if (judge(now).repairs !== null) return now
        return round === 0 ? wait.expect(now) : projectAllInSync(now)
      },
      done: (now) => {
        lastResult = judge(now, detectStalls)
        return reportGrowingLag(now, lastResult.progress)
      },
    })

    const plan = decide<RepairRound>({
      id: round === 0 ? wait.id.replace('await-', 'plan-repair-') : 'plan-repair',
      title: 'Plan the repair of replicas that are stuck',
      why: 'A replica that does not catch up has a cause: a throttle, a damaged copy, or a fetcher that has given up.',
      budget: { expected: seconds(1) },
      resolve: async (world) => {
        const repairs = await findRepairs(world)
        return repairs === null ? { nothing: 'no replica is stuck' } : { target: repairs }
      },
      summary: describeRepairPlan,
      // Older releases refetched all replicas in one round, and elected no leader here.
      migrate: (journalled) => ({ postponed: 0, leaderless: [], ...journalled }),
    })
    plans[round] = plan
    return [step, plan.step]
  }

  const rounds: ReturnType<ForEachPart['items']>[number][] = []
  const buildRepairs = (plan: Decision<RepairRound>, round: number, leaderless?: readonly LeaderlessPartition[]) => [
    ...(leaderless?.length === 0 ? [] : electLeadersByLogs(wait.disks, leaderless ?? [])),
    liftLeftoverThrottle(plan),
    moveLeadersOffDamage(plan),
    fetchReplicasAgain(plan),
    ...buildRound(round),
  ]

  /** Returns the repair rounds so far, and adds one if the newest wait has ended with a plan. */
  const listRounds = () => {
    const plan = plans[rounds.length]
    if (plan !== undefined && plan.valueOrNull() !== null) {
      const round = rounds.length + 1
      const parts = buildRepairs(plan, round, plan.value().leaderless)
      rounds.push({ key: `${wait.id}-${round}`, title: `repair ${round}`, parts })
    }
    return rounds
  }

  const title = 'each cause that holds a replica back: lift its throttle, move leadership, or fetch it again'
  const sample = () => plans.slice(0, 1).flatMap((plan) => buildRepairs(plan, 1))
  return [...buildRound(0), forEach({ id: `${wait.id}-repairs`, title, items: listRounds, sample })]
}

const describeRepairPlan = ({ leaderless, throttled, moves, refetches }: RepairRound): string =>
  compact([
    leaderless.length > 0 && `compare the logs of ${joinTruncatedBy(leaderless, formatPartition)}, and elect a leader`,
    throttled.length > 0 && `lift the throttle of ${joinTruncated(throttled)}`,
    moves.length > 0 && `move the leadership of ${joinTruncatedBy(moves, formatPartition)} off its damaged copy`,
    refetches.length > 0 && `fetch a replica of ${joinTruncatedBy(refetches, formatPartition)} again`,
  ]).join('; ')

/** Keeps the wait going until the replicas that the run has refetched are in sync too, on whichever broker. */
const includeRefetched = (
  now: SurveyWith<'partitions'>,
  progress: TaskProgress,
  refetched: readonly ReplicaRefetch[],
): TaskProgress => {
  const left = refetched.filter((each) => {
    const row = now.partitions.value.find(each)
    return each.brokers.some((id) => row?.replicas.includes(id) === true && !row.isr.includes(id))
  })
  if (progress.state !== 'done' || left.length === 0) return progress
  const names = new Set(left.map(formatPartition))
  const detail = `${joinTruncated([...names])} is being fetched again`
  const down = left.flatMap(({ brokers }) => brokers).find((id) => isOutOfService(now, id))
  if (down !== undefined) return { state: 'under-way', detail, fatalReason: `${detail}, but broker ${down} is down` }
  return { state: 'under-way', detail, ...countRecordsToCopy(now, ({ partition }) => names.has(partition)) }
}

/**
 * Returns the common fields of a wait for all replicas on live brokers. It does not wait for partitions that already
 * had their problem before the run.
 */
const buildLiveReplicaWait = (priorProblems: Decision<PreexistingProblems>) => {
  let lookup: ReturnType<typeof buildIsNoWorseThanBefore> | null = null
  const wasBrokenBefore = (row: PartitionRow) => {
    lookup ??= buildIsNoWorseThanBefore(priorProblems.valueOrNull() ?? NO_PREEXISTING_PROBLEMS)
    return lookup(row)
  }
  return {
    title: 'Wait for leaders and for every live replica to be in sync',
    why: 'Until the replicas are back in sync, the next failure takes partitions down again.',
    expect: projectAllInSync,
    check: (now: Survey) => checkReplicasCaughtUp(now, wasBrokenBefore),
    isAwaited: ({ row }: ReplicaStall) => !wasBrokenBefore(row),
  }
}

const LIVE_REPLICAS_SENTENCE =
  'wait until every partition that can have a leader has one, and its live replicas are in sync'

/** Returns the wait after an outage: `await-replicas` after the first starts, and `await-rest` after the others. */
export const waitForLiveReplicas = (
  outage: Decision<BrokerOutage>,
  id: 'await-replicas' | 'await-rest',
  priorProblems: Decision<PreexistingProblems>,
  { disks, arrivals }: { readonly disks: ReplicaDisks; readonly arrivals: BrokerArrivals },
): readonly RunbookPart[] =>
  waitAndRepair({
    ...buildLiveReplicaWait(priorProblems),
    id,
    // The run has gone on without these brokers. But one that is registered counts as live, and would be waited for.
    awaits: awaitFirstAnswer((_, now) =>
      outage.value().dead.flatMap(({ broker, member }) => (arrivals.isUnreachable(now, broker) ? member : [])),
    ),
    needs: outage,
    disks,
    sentence: () => LIVE_REPLICAS_SENTENCE,
    isSuspected: false,
  })

/** Returns the wait for brokers that the platform has started by itself. */
export const waitForReplicasOfAllBrokers = (
  priorProblems: Decision<PreexistingProblems>,
  disks: ReplicaDisks,
): readonly RunbookPart[] =>
  waitAndRepair({
    ...buildLiveReplicaWait(priorProblems),
    id: 'await-replicas',
    needs: priorProblems,
    disks,
    sentence: () => LIVE_REPLICAS_SENTENCE,
    isSuspected: false,
  })

/** Returns the wait and the repairs for a cluster whose brokers serve, but whose replicas are stuck. */
export const repairStuckReplicas = (
  priorProblems: Decision<PreexistingProblems>,
  disks: ReplicaDisks,
): readonly RunbookPart[] =>
  waitAndRepair({
    ...buildLiveReplicaWait(priorProblems),
    id: 'await-stuck',
    needs: priorProblems,
    disks,
    sentence: () => LIVE_REPLICAS_SENTENCE,
    isSuspected: true,
  })

const checkReplicasCaughtUp = (now: Survey, wasBrokenBefore: (row: PartitionRow) => boolean): TaskProgress => {
  if (!hasFacts(now, 'partitions', 'brokers'))
    return { state: 'unknown', detail: explainUnread(now, 'partitions', 'brokers').unknown }
  const unread = now.brokers.value.find(({ id, registered }) => !registered.known && !isOutOfService(now, id))
  if (unread !== undefined)
    return { state: 'unknown', detail: `kdr cannot tell whether broker ${unread.id} is registered` }

  // Ignore the brokers that hang or accept no new connections: no replica can copy from them, and a later task restarts
  // them.
  const hung = now.brokers.value.flatMap(({ id }) => (isHungWhileRegistered(now, id) ? id : []))
  const unconnectable = [...listUnconnectableBrokers(now), ...hung]
  const silent = now.brokers.value.filter(
    ({ id, registered, reachable }) =>
      isKnownTrue(registered) && !isKnownTrue(reachable) && !unconnectable.includes(id),
  )
  if (silent.length > 0)
    return {
      state: 'under-way',
      detail: `broker ${joinTruncated(silent.map(({ id }) => id))} is registered and does not answer yet`,
    }

  const rows = [...now.partitions.value.rows()]
  const awaited = rows
    .map((row) => (wasBrokenBefore(row) || unconnectable.includes(row.leader) ? [] : listAwaitedBrokers(now, row)))
    .map((ids) => ids.filter((id) => !unconnectable.includes(id)))
  const waitingPartitions = awaited.filter((ids) => ids.length > 0).length
  const leaderless = rows.filter(({ leader }) => leader < 0).length
  const measure = { done: rows.length - waitingPartitions, total: rows.length, unit: 'partitions' }
  const inSync = rows.filter(({ leader }, at) => leader >= 0 && awaited[at]?.length === 0).length
  const caughtUp = `${inSync} of ${rows.length} partitions have their leader and every live replica in sync`
  const detail = leaderless > 0 ? `${caughtUp}, ${leaderless} without a leader` : caughtUp
  if (waitingPartitions === 0) return { state: 'done', detail, measure, routine: leaderless === 0 }
  return checkCopying(now, unique(awaited.flat()), { detail, measure }, () => true)
}

/**
 * Returns the progress of brokers that are not in sync yet. The result has a `fatalReason`, which ends the wait, if
 * waiting cannot help: either a broker lacks the cluster's metadata, or each of them has an offline log directory,
 * which it uses again only after a restart.
 */
const checkCopying = (
  now: Survey,
  brokers: readonly number[],
  progress: Omit<TaskProgress, 'state'>,
  isCounted: Parameters<typeof countRecordsToCopy>[1],
): TaskProgress => {
  const [fatalReason] = brokers.flatMap((id) => findMissingMetadataReason(now, id) ?? [])
  if (fatalReason !== undefined) return { state: 'under-way', ...progress, fatalReason }
  const copying = { state: 'under-way' as const, ...progress, ...countRecordsToCopy(now, isCounted) }
  const stuck = brokers.every((id) => formatFailedLogDirs(now, id) !== null)
  return stuck
    ? { ...copying, fatalReason: advise`${progress.detail}; ${describeLogDirRepair(now, brokers)}` }
    : copying
}

export const checkBrokerInSync = (now: Survey, { broker }: FailedBroker): TaskProgress => {
  // If this is the only broker, the partitions stay unread for as long as the controller does not reach it.
  const staysUnread = findBrokerById(now, broker)?.failingAddress !== undefined || isOnlyBrokerUninformed(now, broker)
  const unreached = staysUnread ? findMissingMetadataReason(now, broker) : null
  if (unreached !== null) return { state: 'under-way', detail: unreached, fatalReason: unreached }
  if (!hasFacts(now, 'partitions', 'brokers'))
    return { state: 'unknown', detail: explainUnread(now, 'partitions', 'brokers').unknown }

  const assigned = Array.from(now.partitions.value.rows()).filter(({ replicas }) => replicas.includes(broker))
  // Leave out the leaderless partitions that this broker may not lead: no replica joins an ISR without a leader.
  const awaited = assigned.filter((row) => !waitsForOtherBrokers(row, [broker]))
  const unelectable = assigned.filter(hasNoElectableReplica).length
  const blocked = assigned.length - awaited.length - unelectable
  const blockedNote = compact([
    blocked > 0 && `; ${blocked} more wait for another broker, which was the last one in sync`,
    unelectable > 0 && `; ${unelectable} more without a leader or an eligible leader replica`,
  ]).join('')
  const inSyncCount = awaited.filter(({ isr, leader }) => isr.includes(broker) && leader >= 0).length
  const measure = { done: inSyncCount, total: awaited.length, unit: 'partitions in ISR' }
  const detail = `${inSyncCount} of ${awaited.length} partitions have broker ${broker} in their ISR${blockedNote}`
  if (inSyncCount === awaited.length)
    return { state: 'done', detail, measure, routine: awaited.length === assigned.length }
  return checkCopying(now, [broker], { detail, measure }, (one) => one.broker === broker)
}

/** Returns the wait for one broker's replicas. `findFatalReason` can name another reason why waiting cannot help. */
export const waitForIsr = (
  { from: failedBroker, disks }: BrokerStartInputs,
  findFatalReason: (now: Survey) => string | null = () => null,
): readonly RunbookPart[] =>
  waitAndRepair({
    id: 'await-isr',
    isMainCheck: true,
    waitsFor: 'own-replicas',
    awaits: awaitBroker(failedBroker),
    title: 'Wait until the replicas of the broker are back in the ISR',
    why: 'Until then every partition on this broker is missing one replica.',
    needs: failedBroker,
    disks,
    sentence: () => `wait until broker ${failedBroker.value().broker} is in the ISR of all its partitions`,
    expect: (now) => projectBrokerBack(now, failedBroker.value().broker),
    check: (now) => {
      const progress = checkBrokerInSync(now, failedBroker.value())
      const fatalReason = progress.state === 'done' ? null : findFatalReason(now)
      return fatalReason === null ? progress : { ...progress, fatalReason }
    },
    isAwaited: ({ broker }) => broker === failedBroker.value().broker,
    isSuspected: false,
  })
