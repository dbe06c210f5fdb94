// Implements `kdr recover` without a scenario, which runs one recovery after another until the cluster is healthy. The
// loop changes nothing itself: each run has its own questions, safety checks and journal. `recoverUntilHealthy` repeats
// these steps:
//
// 1. Diagnose the cluster, and wait a little if it may settle by itself.
// 2. Choose the recovery that the diagnosis advises. Stop if the cluster is healthy, or if a person has to act.
//    A cluster that no run has verified must pass a write test first, and so must a registry that lists too little
//    or lacks schemas of a backup.
// 3. Stop if that recovery has already been tried on the same state of the cluster.
// 4. Run it. Stop if the operator has declined or interrupted it, or if an approval is missing.
//
// While the namespace or volume claims are being deleted, it first offers to keep their volumes, without a diagnosis.
// Before it ends with working brokers, it offers once to set back the consumer groups that a loss has left beyond a cut.

import { compact, sumBy } from '../../collections.ts'
import type { RunEvent } from '../../engine/events.ts'
import { NOTHING_CHANGED_EXITS } from '../../engine/outcome.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { EXIT_CODES, type ExitName } from '../../errors.ts'
import { mayCrashAgain } from '../../judgement/diagnosis/crashing-nodes.ts'
import { isSetBeingDeleted } from '../../judgement/diagnosis/missing-sets.ts'
import { listWaitingBrokers } from '../../judgement/plans/start-order.ts'
import { isLostLastLeader } from '../../judgement/plans/unclean-election.ts'
import { describeDifferingLists, mayTestRegistry } from '../../judgement/schema-registry.ts'
import { hasFacts, listAllPartitions } from '../../model/facts.ts'
import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import { addLosses, isLossFound, type Loss } from '../../model/loss.ts'
import { type ClusterNode, wasKilled } from '../../model/node.ts'
import type { PartitionRow } from '../../model/partitions.ts'
import { decodeRecovery, type Recovery } from '../../model/recovery.ts'
import { KEEP_VOLUMES_RUNBOOK_ID } from '../../model/run-id.ts'
import { type Diagnosis, findBrokerNode, isKafkaFailing, type Survey } from '../../model/survey.ts'
import { SIGNAL_EXITS } from '../../model/verdict.ts'
import { listEndangeredVolumes, needsRetain, type VolumeDeletion } from '../../model/volume-deletion.ts'
import { FIRST_WRITE_TEST_ID } from '../../model/write-test.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { DIAGNOSED_SCENARIOS } from '../index.ts'

/** A survey with its diagnosis. */
export interface DiagnosedState {
  readonly survey: Survey
  readonly diagnosis: Diagnosis
  /** What kdr diagnose advises, with the open run taken into account: a new recovery, or the resume of that run. */
  readonly action: Recovery | 'resume' | null
  /** The run that holds the lock or waits for a resume. `mayWork` is true if it may still be running. */
  readonly openRun: {
    readonly id: string
    readonly scenario: string | null
    readonly mayWork: boolean
    readonly hasLock: boolean
    /** Set for a restore that needs running servers. `hadOutage`: a node has failed under it. */
    readonly restore?: { readonly hadOutage: boolean }
  } | null
  /** Clients have a problem that no recovery repairs. `diagnosis` is only about the servers, and does not show it. */
  readonly clientsNeedRepair?: boolean
}

/**
 * A recovery for the loop to run. A new run gets the option `ifNeeded`, because the failure may end between the
 * diagnosis and the run.
 */
export interface RecoveryRequest extends Pick<Recovery, 'scenario' | 'broker'> {
  /** The run to continue; null: a new one. */
  readonly resume: string | null
  readonly isRestore?: true
  /** The run is `kdr recover offsets --after-loss`. */
  readonly isAfterLoss?: true
  /** The run keeps the volumes of this deletion. */
  readonly deletion?: VolumeDeletion
  /** The crashed restore whose lock the run takes. */
  readonly takeOver?: string
}

export interface RecoveryLoopDeps<State extends DiagnosedState> {
  diagnose(): Promise<State>
  /** Reads only whether volumes are being deleted, which takes a moment. Returns null if none is. */
  findDeletion?(): Promise<State | null>
  run(request: RecoveryRequest, state: State): Promise<{ exit: ExitName; events: readonly RunEvent[] }>
  /** Tests writes on a cluster that looks healthy, and returns its state with the result taken into account. */
  testWrites(state: State): Promise<State>
  /** Pauses before the next diagnosis, because the cluster may be about to settle. */
  wait(duration: Millis, state: State): Promise<void>
  /**
   * Called once the cluster is healthy. Returns the loss that earlier, unfinished runs for this failure have found, or
   * null.
   */
  endIncident?(state: State): Promise<Loss | null>
  now(): Millis
  /** The id of a run whose lock may be taken, from `--take-over`. */
  readonly takeOver: string | null
  readonly isDryRun: boolean
}

/**
 * Why the loop has ended. These values need an explanation:
 *
 * - `by-hand`: no command repairs what is left.
 * - `decision`: a person must type the command: a rebuild, a restore of schemas, a failover, or taking a lock.
 * - `no-progress`: the advised recovery has already run on this state.
 * - `run-stopped`: a run lacks an approval, or a person has stopped it.
 * - `volumes-kept`: kdr has kept the volumes of a deletion, which a later command recovers from.
 * - `dry-run`: kdr has shown the first recovery, and cannot know the state after it.
 */
export type RecoveryEnd =
  'healthy' | 'by-hand' | 'decision' | 'unknown' | 'locked' | 'no-progress' | 'run-stopped' | 'volumes-kept' | 'dry-run'

export interface RecoveryAttempt {
  readonly request: RecoveryRequest
  readonly stateKey: string
  /** The nodes that were running before this attempt. */
  readonly running: readonly string[]
  readonly exit: ExitName
  readonly events: readonly RunEvent[]
}

export interface RecoveryLoopResult<State> {
  readonly end: RecoveryEnd
  readonly exit: ExitName
  /** The loss over all runs, or null if no run has reported one. */
  readonly loss: Loss | null
  /** The last diagnosis. After `run-stopped`, it is older than that run. */
  readonly state: State
  readonly attempts: readonly RecoveryAttempt[]
}

/** The most runs in one loop. Without this limit, nodes that keep crashing would show a new state for ever. */
const MAX_RUNS_PER_LOOP = 10
/**
 * How kdr waits for a cluster to settle: how often it looks, how long the state may stay unchanged, and how long it
 * waits in all. `unchanged` is longer than an election or the expiry of a session.
 */
const SETTLE_MS = { poll: seconds(3), unchanged: seconds(45), total: minutes(10) } as const

/** Adds up a number over all partitions. Returns null if they were not read. */
const sumPartitions = (survey: Survey, count: (row: PartitionRow) => number): number | null =>
  hasFacts(survey, 'partitions') ? sumBy(listAllPartitions(survey), count) : null

const countMissingReplicas = (survey: Survey) =>
  sumPartitions(survey, ({ replicas, isr }) => replicas.length - isr.length)

/** Nodes are only reasons to wait or to run again. Without them, the loop ends sooner, as not recovered. */
const listNodesOrNone = ({ members }: Survey): readonly ClusterNode[] => valueOrSafeChoice(members, [])

const listRunningNodeNames = (survey: Survey): readonly string[] =>
  listNodesOrNone(survey).flatMap(({ name, state }) => (isKnownAs(state, 'running') ? [name] : []))

/** Summarises a state, to recognise it later. Times and restart counts are left out: a failed start is no change. */
const computeStateKey = ({ survey, diagnosis }: DiagnosedState): string =>
  JSON.stringify([
    diagnosis.incidents.map(({ layer, verdict, brokers }) => [layer, verdict, brokers]),
    listNodesOrNone(survey)
      .map(({ name, state }) => `${name} ${state.known ? state.value : 'unknown'}`)
      .sort(),
    sumPartitions(survey, ({ leader }) => Number(leader < 0)),
  ])

const hasLostSchemas = ({ verdict, storedData }: Diagnosis): boolean =>
  verdict === 'schema-registry' && storedData === 'missing'

/** Returns the recovery that kdr may start by itself, or the reason to end the loop. */
const chooseRecovery = (state: DiagnosedState, takeOver: string | null): RecoveryRequest | RecoveryEnd => {
  const { openRun, diagnosis } = state
  const { verdict } = diagnosis
  if (openRun?.mayWork && openRun.id !== takeOver) return 'locked'
  // If the operator takes over a run that may still work, follow the diagnosis as if that run were not open.
  const action = openRun?.mayWork ? diagnosis.recovery : state.action
  // Schemas may have been deleted on purpose, so a person must ask for their restore.
  if (action === null && hasLostSchemas(diagnosis)) return 'decision'
  if (action === null) return verdict === 'healthy' || verdict === 'unknown' ? verdict : 'by-hand'

  const [recovery, resumed] = action === 'resume' ? [null, openRun] : [action, null]
  // A person may have stopped a restore on purpose, so kdr continues it only after the failure of a node.
  if (resumed?.restore?.hadOutage && resumed.scenario !== null)
    return { scenario: resumed.scenario, broker: null, resume: resumed.id, isRestore: true }
  const scenario = DIAGNOSED_SCENARIOS.find(({ id }) => id === (recovery ?? resumed)?.scenario)
  if (scenario === undefined || scenario.rebuilds === true) return 'decision'
  // The resume of a crashed restore would take its lock too, so the repair before it may.
  const takesLock = resumed === null && openRun?.hasLock === true && openRun.id !== takeOver
  if (takesLock && openRun.restore === undefined) return 'decision'
  const request = { scenario: scenario.id, broker: recovery?.broker ?? null, resume: resumed?.id ?? null }
  return takesLock ? { ...request, takeOver: openRun.id } : request
}

/** Tells whether waiting may help: an election may be under way, or replicas may be catching up by themselves. */
const maySettle = ({
  survey,
  diagnosis: { verdict, isStoreVerdict, isSlowVerdict, volumeDeletion },
  action,
  openRun,
}: DiagnosedState): boolean =>
  action === null &&
  isStoreVerdict !== true &&
  isSlowVerdict !== true &&
  !needsRetain(volumeDeletion) &&
  openRun?.mayWork !== true &&
  listRunningNodeNames(survey).length > 0 &&
  (verdict === 'unknown' || (verdict === 'at-risk' && countMissingReplicas(survey) !== 0))

/** Tells whether the only dead broker still leads with a lost disk. A plan would lack the elections that this needs. */
const awaitsSessionEnd = ({ survey, diagnosis: { verdict, brokers } }: DiagnosedState): boolean =>
  verdict === 'single-broker' && brokers.some((broker) => isLostLastLeader(survey, broker))

/** Tells whether kdr can recover only once the platform has finished a deletion, which may take minutes. */
export const awaitsDeletion = ({ survey, action, openRun }: DiagnosedState): boolean =>
  action === null &&
  openRun?.mayWork !== true &&
  !needsRetain(survey.volumeDeletion) &&
  (isSetBeingDeleted(survey) || survey.volumeDeletion?.namespace != null)

/** Diagnoses the cluster, and repeats that while it may settle and its state still changes. */
const diagnoseSettled = async <State extends DiagnosedState>(deps: RecoveryLoopDeps<State>): Promise<State> => {
  const began = deps.now()
  const seenStates = new Set<string>()
  for (let changedAt = began; ;) {
    const state = await deps.diagnose()
    const [key, now] = [`${computeStateKey(state)} ${countMissingReplicas(state.survey)}`, deps.now()]
    if (!seenStates.has(key)) changedAt = now
    seenStates.add(key)
    const isSettled = (!maySettle(state) && !awaitsSessionEnd(state)) || now - changedAt >= SETTLE_MS.unchanged
    const needsTime = awaitsDeletion(state) || mayCrashAgain(state.survey, state.diagnosis)
    if ((isSettled && !needsTime) || now - began >= SETTLE_MS.total) return state
    await deps.wait(SETTLE_MS.poll, state)
  }
}

export const findRunEnd = ({ events }: RecoveryAttempt) => events.findLast((event) => event.type === 'run.finished')

export const hasCompleted = (attempt: RecoveryAttempt): boolean => {
  const end = findRunEnd(attempt)
  return end !== undefined && isRunFinal(end)
}

/** Tells whether the run has begun a change. The event `step.intent` is journalled right before each one. */
const hasActed = ({ events }: RecoveryAttempt): boolean =>
  events.some((event) => event.type === 'step.intent' && event.step !== FIRST_WRITE_TEST_ID)

/**
 * Returns a request to resume the last run if it has acted but not completed. Although the cluster has become healthy,
 * that run has yet to verify it and to count the loss.
 */
const findUnverifiedRun = (attempts: readonly RecoveryAttempt[]): RecoveryRequest | null => {
  const last = attempts.findLast((each) => hasCompleted(each) || hasActed(each))
  const resume = last && findRunEnd(last)?.run
  return last === undefined || resume === undefined || hasCompleted(last) ? null : { ...last.request, resume }
}

/** The last of these events tells whether a run has stopped at a failure, at a question, or after a skipped step. */
const DECIDING_EVENTS: readonly RunEvent['type'][] = ['step.failed', 'failure.answered', 'gate.asked', 'step.skipped']

/**
 * Tells whether the loop may go on after a run. Another run must not get around a No, a missing approval flag, or the
 * operator's choice to stop or to skip.
 */
const mayContinueAfter = (attempt: RecoveryAttempt): boolean => {
  const cause = findRunEnd(attempt)?.verdict.cause
  if (cause && cause in SIGNAL_EXITS) return false
  if (hasCompleted(attempt)) return true
  const last = attempt.events.findLast(({ type }) => DECIDING_EVENTS.includes(type))
  // An unattended run that stops in its preceding dry run has none of these events. The cluster may have changed since
  // the diagnosis, so diagnose again.
  if (last === undefined) return attempt.exit === 'refused' || attempt.exit === 'unknown'
  // Go on after a failure, unless a person has answered it. `policy` means that kdr has answered by its own rule.
  return last.type === 'step.failed' || (last.type === 'failure.answered' && last.by === 'policy')
}

/**
 * Tells whether a request repeats an earlier attempt. A new run after the resume of an old one is no repetition,
 * because it plans for the current failure.
 */
const isRepetition = ({ scenario, broker, resume }: RecoveryRequest, earlier: RecoveryAttempt): boolean =>
  resume === null
    ? earlier.request.resume === null && earlier.request.scenario === scenario && earlier.request.broker === broker
    : resume === findRunEnd(earlier)?.run

/**
 * Returns the recovery that the last run has advised, if any. That run may have read disks that the diagnosis has not.
 * Advice with a further flag, such as --gone, is ignored, because a person must decide on it.
 */
const findAdvisedRecovery = (attempt: RecoveryAttempt | undefined): RecoveryRequest | null => {
  const advised = decodeRecovery(attempt && findRunEnd(attempt)?.advice?.command)
  if (!advised?.isPlain) return null
  const scenario = DIAGNOSED_SCENARIOS.find(({ id, aliases = [] }) => [id, ...aliases].includes(advised.scenario))
  return scenario && !scenario.rebuilds ? { scenario: scenario.id, broker: advised.broker, resume: null } : null
}

/** Lists the nodes that this run has started. */
const listStartedNodes = ({ events }: RecoveryAttempt): readonly string[] => {
  const acted = new Set(events.flatMap((event) => (event.type === 'step.acted' ? [event.key] : [])))
  return events
    .filter((event) => event.type === 'step.intent')
    .flatMap(({ key, startsNode }) => (startsNode !== undefined && acted.has(key) ? [startsNode] : []))
}

/**
 * Lists the nodes that were killed or frozen after a run had started them. The first time that this happens counts as a
 * new failure, so the same recovery may run again.
 */
const listNodesFailedAgain = (survey: Survey, attempts: readonly RecoveryAttempt[]): readonly string[] => {
  const started = attempts.flatMap(listStartedNodes)
  return listNodesOrNone(survey)
    .filter((node) => isKnownAs(node.state, 'paused') || (isKnownAs(node.state, 'stopped') && wasKilled(node)))
    .flatMap(({ name }) => (started.includes(name) ? [name] : []))
}

const findFailedTask = ({ events }: RecoveryAttempt) => events.findLast((event) => event.type === 'step.failed')

/**
 * Tells whether a node is down that the run has not dealt with:
 * - After a new run, that is a node that was still running when the run began.
 * - A resumed run was planned for an earlier failure, so it is any node that the run has not tried to start. A broker
 *   whose start a new run would also have to postpone does not count.
 */
const hasMissedFailure = (attempt: RecoveryAttempt, survey: Survey): boolean => {
  const [running, started] = [listRunningNodeNames(survey), listStartedNodes(attempt)]
  // A new run would stop at the same node of the quorum, before it comes to any broker.
  const requiredNode = findFailedTask(attempt)?.requiredNode
  const isBlockedByQuorumNode = ({ name, roles }: ClusterNode) =>
    requiredNode !== undefined && (name === requiredNode || roles.join() === 'broker')
  const postponedBrokers = listWaitingBrokers(survey).map((broker) => findBrokerNode(survey, broker))
  const isHandled = (node: ClusterNode) =>
    started.includes(node.name) ||
    (node.roles.join() === 'broker' && postponedBrokers.some((each) => each?.name === node.name))
  return listNodesOrNone(survey)
    .filter((node) => !running.includes(node.name) && !isBlockedByQuorumNode(node))
    .some((node) => (attempt.request.resume === null ? attempt.running.includes(node.name) : !isHandled(node)))
}

/**
 * Tells whether a guard has refused the start of the first broker. Every recovery starts brokers under the same guards,
 * so the one for several brokers would be refused too.
 */
const isFirstStartRefused = (attempt: RecoveryAttempt, survey: Survey): boolean => {
  const failed = findFailedTask(attempt)
  return (
    failed?.step === 'start-broker' &&
    failed.kind === 'refused' &&
    listNodesOrNone(survey).every(({ roles, state }) => !roles.includes('broker') || isKnownAs(state, 'stopped'))
  )
}

/**
 * Tells whether the last run asked for a repair by hand, and no other node has failed since. Running the same recovery
 * would then only repeat that request.
 */
const awaitsRepair = (
  { scenario, broker }: RecoveryRequest,
  last: RecoveryAttempt | undefined,
  survey: Survey,
): boolean => {
  if (last === undefined || hasMissedFailure(last, survey) || findRunEnd(last)?.advice?.command !== null) return false
  if (last.request.scenario !== scenario) return scenario === 'multi-broker' && isFirstStartRefused(last, survey)
  return last.request.broker === broker && (last.exit === 'refused' || findFailedTask(last)?.kind === 'blocked')
}

const END_EXITS: Partial<Record<RecoveryEnd, ExitName>> = { healthy: 'ok', unknown: 'unknown', locked: 'locked' }

/** Some exits promise that nothing was changed, which is not true once any run has acted. */
const afterChanges = (exit: ExitName, attempts: readonly RecoveryAttempt[]): ExitName =>
  attempts.some(hasActed) && NOTHING_CHANGED_EXITS.has(exit) ? 'stopped' : exit

/** Chooses the exit of the whole loop from its end and from the exits of its runs. */
const decideExit = (end: RecoveryEnd, attempts: readonly RecoveryAttempt[]): ExitName => {
  const last = attempts.findLast((each) => findRunEnd(each)?.verdict.cause !== 'nothing-to-recover')
  // A diagnosis is no verification: after a run that has failed, even `healthy` keeps the exit of that run.
  const exit = last === undefined || hasCompleted(last) ? (END_EXITS[end] ?? 'refused') : last.exit
  if (exit === 'ok') {
    // The cluster is healthy, but a completed run may have had a worse exit, such as for a loss. The highest code wins.
    const exits = attempts.filter(hasCompleted).map((each) => each.exit)
    return exits.toSorted((a, b) => EXIT_CODES[b].code - EXIT_CODES[a].code)[0] ?? exit
  }
  return afterChanges(exit, attempts)
}

/**
 * Returns the loss over all runs of the loop. Each run reports the total loss of its incident. So only the last run of
 * each incident counts, and the incidents are added up.
 */
const findLoss = (attempts: readonly RecoveryAttempt[]): Loss | null => {
  const verdicts = attempts.flatMap((each) => findRunEnd(each)?.verdict ?? [])
  const losses = verdicts.flatMap(({ loss, incident }, at) =>
    loss && (incident?.over || at === verdicts.length - 1) ? [loss] : [],
  )
  if (losses.some(isLossFound)) return losses.filter(isLossFound).reduce(addLosses)
  return verdicts.findLast(({ cause }) => cause !== 'nothing-to-recover')?.loss ?? null
}

/**
 * Decides how the loop ends once the servers are healthy. A problem of the clients does not fail a recovery, but if kdr
 * has repaired nothing, it must not report success.
 */
const decideHealthyEnd = ({ clientsNeedRepair }: DiagnosedState, attempts: readonly RecoveryAttempt[]): RecoveryEnd => {
  const hasRepaired = attempts.some((each) => hasActed(each) || each.request.resume !== null)
  return clientsNeedRepair === true && !hasRepaired ? 'by-hand' : 'healthy'
}

/** Diagnoses the cluster, and tests writes before an unverified end as healthy, or if the registry is in doubt. */
const diagnoseAndTest = async <State extends DiagnosedState>(
  deps: RecoveryLoopDeps<State>,
  attempts: readonly RecoveryAttempt[],
): Promise<State> => {
  const state = await diagnoseSettled(deps)
  const end = chooseRecovery(state, deps.takeOver)
  const endsHealthy = end === 'healthy' && decideHealthyEnd(state, attempts) === 'healthy'
  const isLeftToRun = attempts.some((each) => hasCompleted(each) || hasActed(each))
  const doubtsRegistry =
    (end === 'healthy' || end === 'by-hand') &&
    !isKafkaFailing(state.diagnosis) &&
    describeDifferingLists(state.survey) !== null
  // Lost schemas wait for a decision, and must not hide an instance that takes no write.
  const endsWithLostSchemas =
    end === 'decision' && state.action === null && hasLostSchemas(state.diagnosis) && mayTestRegistry(state.survey)
  return ((endsHealthy || endsWithLostSchemas) && !isLeftToRun) || doubtsRegistry ? deps.testWrites(state) : state
}

const GROUP_REPAIR: RecoveryRequest = { scenario: 'offsets', broker: null, resume: null, isAfterLoss: true }

/** Whether the brokers need no further run, and a run has found a group that certainly skips records after a loss. */
const needsGroupRepair = (
  state: DiagnosedState,
  next: RecoveryRequest | RecoveryEnd,
  attempts: readonly RecoveryAttempt[],
): boolean =>
  (next === 'healthy' || (next === 'by-hand' && !isKafkaFailing(state.diagnosis))) &&
  attempts
    .flatMap((each) => findRunEnd(each)?.verdict.followUps ?? [])
    .some(({ offsets = [] }) => offsets.some(({ certain, cutKnown }) => certain && cutKnown))

const wasInterrupted = (attempt: RecoveryAttempt): boolean => (findRunEnd(attempt)?.verdict.cause ?? '') in SIGNAL_EXITS

/** A No or a refusal leaves the groups to the operator, and does not change how the recovery has ended. */
const hasStoppedLoop = (repair: RecoveryAttempt): boolean =>
  wasInterrupted(repair) || (hasActed(repair) && !hasCompleted(repair))

/** Returns the deletion of this state if it endangers a volume that the loop has not offered to keep yet. */
const findUnofferedDeletion = (state: DiagnosedState | null | undefined, keepings: readonly RecoveryAttempt[]) => {
  const deletion = state?.diagnosis.volumeDeletion
  if (deletion === undefined || !needsRetain(deletion)) return null
  const offered = keepings.flatMap(({ request }) => (request.deletion ? listEndangeredVolumes(request.deletion) : []))
  const isNew = keepings.length === 0 || listEndangeredVolumes(deletion).some((volume) => !offered.includes(volume))
  return isNew ? deletion : null
}

/** Runs recoveries until the cluster is healthy or the loop must stop, as the top of this file describes. */
export const recoverUntilHealthy = async <State extends DiagnosedState>(
  deps: RecoveryLoopDeps<State>,
): Promise<RecoveryLoopResult<State>> => {
  const attempts: RecoveryAttempt[] = []
  let groupRepair: RecoveryAttempt | null = null
  const keepings: RecoveryAttempt[] = []
  for (;;) {
    const urgent = await deps.findDeletion?.()
    const state =
      urgent && findUnofferedDeletion(urgent, keepings)
        ? urgent
        : await (deps.isDryRun ? deps.diagnose() : diagnoseAndTest(deps, attempts))
    const finish = (end: RecoveryEnd) => ({
      end,
      exit: afterChanges(decideExit(end, attempts), keepings),
      loss: findLoss(attempts),
      state,
      attempts: compact([...keepings, ...attempts, groupRepair]),
    })
    const finishWith = (keeping: RecoveryAttempt) => ({
      ...finish(hasCompleted(keeping) ? 'volumes-kept' : 'run-stopped'),
      exit: afterChanges(keeping.exit, [...keepings, ...attempts]),
    })
    const run = async (request: RecoveryRequest, stateKey: string): Promise<RecoveryAttempt> => ({
      request,
      stateKey,
      running: listRunningNodeNames(state.survey),
      ...(await deps.run(request, state)),
    })

    const deletion = findUnofferedDeletion(state, keepings)
    if (deletion !== null) {
      const keeping = await run({ scenario: KEEP_VOLUMES_RUNBOOK_ID, broker: null, resume: null, deletion }, '')
      keepings.push(keeping)
      if (deps.isDryRun) return { ...finish('dry-run'), exit: keeping.exit }
      if (deletion.namespace !== null || wasInterrupted(keeping)) return finishWith(keeping)
      // A deleted claim blocks the recovery of no other failure, even if its volume was not kept.
      continue
    }

    const chosen = chooseRecovery(state, deps.takeOver)
    const keeping = keepings.at(-1)
    if (keeping && attempts.length === 0 && chosen === 'by-hand' && !isKafkaFailing(state.diagnosis))
      return finishWith(keeping)
    // Even a healthy cluster needs one more run if an earlier one has acted but not verified.
    const diagnosed = (chosen === 'healthy' && findUnverifiedRun(attempts)) || chosen
    if (groupRepair === null && needsGroupRepair(state, diagnosed, attempts)) {
      groupRepair = await run(GROUP_REPAIR, computeStateKey(state))
      if (hasStoppedLoop(groupRepair)) return { ...finish('run-stopped'), exit: 'stopped' }
      continue
    }
    if (diagnosed === 'healthy') {
      const ended = finish(decideHealthyEnd(state, attempts))
      if (deps.isDryRun) return ended
      // A restore has compared its accepted loss with its own objective.
      const loss = (await deps.endIncident?.(state)) ?? (attempts.at(-1)?.request.isRestore ? null : ended.loss)
      return loss && isLossFound(loss) ? { ...ended, loss, exit: ended.exit === 'ok' ? 'breached' : ended.exit } : ended
    }
    if (typeof diagnosed === 'string') return finish(diagnosed)

    const failedAgain = listNodesFailedAgain(state.survey, attempts)
    if (chosen !== 'healthy' && failedAgain.length === 0 && awaitsRepair(diagnosed, attempts.at(-1), state.survey))
      return finish('no-progress')

    const stateKey = `${computeStateKey(state)} ${failedAgain}`
    // Take the diagnosed recovery, or else the one that the last run has advised, unless it was tried on this state.
    const request = compact([diagnosed, chosen !== 'healthy' && findAdvisedRecovery(attempts.at(-1))]).find(
      (candidate) => !attempts.some((each) => each.stateKey === stateKey && isRepetition(candidate, each)),
    )
    if (request === undefined || attempts.length === MAX_RUNS_PER_LOOP) return finish('no-progress')

    const attempt = await run(request, stateKey)
    attempts.push(attempt)
    if (deps.isDryRun) return { ...finish('dry-run'), exit: attempt.exit }
    if (!mayContinueAfter(attempt)) return finish('run-stopped')
  }
}
