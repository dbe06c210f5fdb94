// Waits until the replicas of recovered brokers are in sync and lead again: for one broker, or after an outage of many.
import { unique } from '../../collections.ts'
import { type Decision, inspect, type Step, type StepProgress } from '../../engine/step.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import {
  describeLogDirRepair,
  findMissingMetadataReason,
  formatFailedLogDirs,
  getBrokerStatus,
} from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import {
  buildIsNoWorseThanBefore,
  NO_PREEXISTING_PROBLEMS,
  type PreexistingProblems,
  waitsForOtherBrokers,
} from '../../judgement/preexisting.ts'
import { isKnownFalse, isKnownTrue, valueOr } from '../../model/known.ts'
import { listElectableReplicas, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerById, findNodeByName, listSurveyedBrokerIds, type Survey } from '../../model/survey.ts'
import { projectBrokerBack } from '../../survey/projection.ts'
import { countRecordsToCopy } from '../../survey/replica-details.ts'
import { minutes } from '../../units.ts'
import { type FailedBroker, type FailedBrokerInputs, isBrokerRegistered } from '../brokers/failed-broker.ts'
import type { BrokerOutage } from '../brokers/outage.ts'
import { getNodeState } from '../nodes.ts'
import { formatUnderReplicatedCommand } from './tool-commands.ts'

/** Brokers that the partition still waits for: those that can be elected, and live replicas that have not caught up. */
const listAwaitedBrokers = (now: Survey, row: PartitionRow): readonly number[] =>
  row.leader < 0
    ? (listElectableReplicas(row) ?? []).filter((id) => isBrokerRegistered(now, id))
    : row.replicas.filter((id) => isBrokerRegistered(now, id) && !row.isr.includes(id))

/** `id` as for the plan. kdr does not wait for replicas that were missing before the run for another reason. */
export const waitForLiveReplicas = (
  outage: Decision<BrokerOutage>,
  id: 'await-replicas' | 'await-rest',
  priorProblems: Decision<PreexistingProblems>,
): Step => {
  let wasBrokenBefore: ReturnType<typeof buildIsNoWorseThanBefore> | null = null
  return inspect<BrokerOutage>({
    id,
    title: 'Wait for leaders and for every live replica to be in sync',
    why: 'Until the replicas are back in sync, the next failure takes partitions down again.',
    aspects: ['members', 'brokers', 'partitions', 'log-dirs', 'lagging'],
    awaitsIsr: true,
    budget: { expected: minutes(5), deadline: minutes(60) },
    resolve: async () => ({ target: outage.value() }),
    preview: (_, commands) => ({
      sentence: 'wait until every partition that can have a leader has one, and its live replicas are in sync',
      commands: [formatUnderReplicatedCommand(commands)],
    }),
    expect: (now) =>
      listSurveyedBrokerIds(now).reduce(
        (after, broker) => (isBrokerRegistered(now, broker) ? projectBrokerBack(after, broker) : after),
        now,
      ),
    done: (now) => {
      wasBrokenBefore ??= buildIsNoWorseThanBefore(priorProblems.valueOrNull() ?? NO_PREEXISTING_PROBLEMS)
      return checkReplicasCaughtUp(now, wasBrokenBefore)
    },
  })
}

const checkReplicasCaughtUp = (now: Survey, wasBrokenBefore: (row: PartitionRow) => boolean): StepProgress => {
  if (!now.partitions.known)
    return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
  const silent = valueOr(now.brokers, []).filter(
    ({ registered, reachable }) => isKnownTrue(registered) && !isKnownTrue(reachable),
  )
  if (silent.length > 0)
    return {
      state: 'under-way',
      detail: `broker ${joinTruncated(silent.map(({ id }) => id))} is registered and does not answer yet`,
    }
  const rows = [...now.partitions.value.rows()]
  const waited = rows
    .map((row) => (wasBrokenBefore(row) ? [] : listAwaitedBrokers(now, row)))
    .filter((ids) => ids.length > 0)
  const waiting = waited.length
  const leaderless = rows.filter(({ leader }) => leader < 0).length
  const measure = { done: rows.length - waiting, total: rows.length, unit: 'partitions' }
  const caughtUp = `${measure.done} of ${rows.length} partitions have their leader and every live replica in sync`
  const detail = leaderless > 0 ? `${caughtUp}, ${leaderless} without a leader` : caughtUp
  if (waiting === 0) return { state: 'done', detail, measure }
  return checkCopying(now, unique(waited.flat()), { detail, measure }, () => true)
}

/**
 * These brokers are not in sync yet. Waiting cannot help if one lacks metadata, or if each has a failed disk: it needs
 * a restart to use that again.
 */
const checkCopying = (
  now: Survey,
  brokers: readonly number[],
  progress: Omit<StepProgress, 'state'>,
  isCounted: Parameters<typeof countRecordsToCopy>[1],
): StepProgress => {
  const [fatalReason] = brokers.flatMap((id) => findMissingMetadataReason(now, id) ?? [])
  if (fatalReason !== undefined) return { state: 'under-way', ...progress, fatalReason }
  const copying = { state: 'under-way' as const, ...progress, ...countRecordsToCopy(now, isCounted) }
  const stuck = brokers.every((id) => formatFailedLogDirs(now, id) !== null)
  return stuck ? { ...copying, fatalReason: `${progress.detail}; ${describeLogDirRepair(now, brokers)}` } : copying
}

const checkBrokerInSync = (now: Survey, { broker, member }: FailedBroker): StepProgress => {
  const node = findNodeByName(now, member)
  const state = getNodeState(node)
  if (state === 'pending') {
    const { restart, because, instead } = classifyFailure(now, broker)
    // The broker cannot start before an operator has repaired it.
    if (restart === 'no')
      return { state: 'under-way', detail: because, fatalReason: `${because}${instead === null ? '' : `; ${instead}`}` }
  }
  const registered = findBrokerById(now, broker)?.registered
  if (
    state !== null &&
    state !== 'running' &&
    node?.revives === 'never' &&
    registered !== undefined &&
    isKnownFalse(registered)
  )
    return {
      state: 'under-way',
      detail: `${member} is ${state}`,
      fatalReason: `broker ${broker} is down again: ${getBrokerStatus(now, broker).because}`,
    }
  if (!now.partitions.known)
    return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
  const all = Array.from(now.partitions.value.rows()).filter(({ replicas }) => replicas.includes(broker))
  const hosted = all.filter((row) => !waitsForOtherBrokers(row, [broker]))
  const waiting =
    all.length > hosted.length
      ? `; ${all.length - hosted.length} more wait for another broker, which was the last one in sync`
      : ''
  const back = hosted.filter(({ isr, leader }) => isr.includes(broker) && leader >= 0).length
  const measure = { done: back, total: hosted.length, unit: 'partitions in ISR' }
  const detail = `${back} of ${hosted.length} partitions have broker ${broker} in their ISR${waiting}`
  if (back === hosted.length) return { state: 'done', detail, measure }
  return checkCopying(now, [broker], { detail, measure }, (one) => one.broker === broker)
}

export const waitForIsr = ({ from }: FailedBrokerInputs): Step =>
  inspect<FailedBroker>({
    id: 'await-isr',
    title: 'Wait until the replicas of the broker are back in the ISR',
    why: 'Until then every partition on this broker is missing one replica.',
    aspects: ['members', 'brokers', 'partitions', 'log-dirs', 'lagging'],
    awaitsIsr: true,
    budget: { expected: minutes(5), deadline: minutes(60) },
    resolve: async () => ({ target: from.value() }),
    preview: ({ broker }, commands) => ({
      sentence: `wait until broker ${broker} is in the ISR of all its partitions`,
      commands: [formatUnderReplicatedCommand(commands)],
    }),
    expect: (now, { broker }) => projectBrokerBack(now, broker),
    done: checkBrokerInSync,
  })
