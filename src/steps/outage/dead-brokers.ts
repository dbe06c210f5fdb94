// The first task of a multi-broker recovery, which decides which brokers are down, which survive, and which have no
// node any more. kdr never touches the survivors; every later task is about one of the dead brokers.

import { compact } from '../../collections.ts'
import type { Decision, TaskResolution } from '../../engine/task.ts'
import { listReturnedBrokers, listStillGone, refuseRegisteredBrokers } from '../../judgement/brokers/gone-brokers.ts'
import { getBrokerStatus, hasQuorum, isBrokerWithoutNode, isIsrHidden } from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { computeSessionExpiryWait } from '../../judgement/plans/start-order.ts'
import { isLostLastLeader } from '../../judgement/plans/unclean-election.ts'
import {
  advise,
  adviseDoctor,
  adviseOnUnknown,
  asNext,
  joinAdvice,
  kdr,
  kdrWithout,
  type Message,
} from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import {
  explainUnread,
  hasFacts,
  listAllPartitions,
  listUnmatchedBrokerNodes,
  type SurveyWith,
} from '../../model/facts.ts'
import { type Diagnosis, nameVerdict, STANDARD_ASPECTS, type Survey, type SurveyAspect } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type Millis, seconds } from '../../units.ts'
import { decideIncident, type IncidentDecision, surveyUntil } from '../polling.ts'
import {
  explainIdlessNodes,
  explainUnlistedBrokers,
  type FailedBroker,
  findCoordinationProblem,
  migrateFailedBroker,
  toFailedBrokers,
} from './failed-broker.ts'

export interface BrokerOutage {
  readonly dead: readonly FailedBroker[]
  readonly survivors: readonly number[]
  /** The brokers that the operator has declared gone for good. When the run began, they were dead or had no node. */
  readonly gone: readonly number[]
  /** The brokers that still have replicas assigned, but no node that runs them. */
  readonly unrun: readonly number[]
}

/**
 * The ids of the brokers, grouped by their state. The `unrun` brokers have replicas assigned but no node. They did not
 * run before the outage, so the recovery does not need to start them.
 */
type BrokersByFate = Readonly<Record<'dead' | 'survivors' | 'unrun', readonly number[]>>

/** Refuses if `--gone` names a broker that is up, and advises the command without it. */
const refuseRunningBrokers = (now: Survey, gone: readonly number[]): TaskResolution<never> | null => {
  const [up, rest] = [listReturnedBrokers(now, gone), listStillGone(now, gone)]
  if (up.length === 0) return null
  const flags = rest.length === 0 ? ['--if-needed'] : ['--gone', rest.join()]
  return {
    blocked: `${nameBrokers(up, 'is', 'are')} not down: --gone is only for brokers that will not come back`,
    hint: advise`leave ${nameBrokers(up)} out: ${asNext(kdrWithout('--gone', 'recover', 'multi-broker', ...flags))}`,
  }
}

/** Groups the brokers by their state. It refuses if a state is not known, or if `gone` names a broker that is up. */
const classifyBrokers = (now: SurveyWith<'members'>, gone: readonly number[]): TaskResolution<BrokersByFate> => {
  if (!now.brokers.known)
    return { unknown: `the brokers could not be read: ${now.brokers.why}`, hint: adviseOnUnknown(now.brokers) }
  const ids = now.brokers.value.map(({ id }) => id)
  const nonexistent = gone.filter((id) => !ids.includes(id))
  if (nonexistent.length > 0) return explainUnlistedBrokers(now, nonexistent, ids)

  const unrun = ids.filter((id) => isBrokerWithoutNode(now, id))
  const statuses = ids.filter((id) => !unrun.includes(id)).map((id) => ({ id, ...getBrokerStatus(now, id) }))
  const unreadable = statuses.find(({ status }) => status === 'unknown')
  if (unreadable !== undefined)
    return {
      unknown: `kdr cannot tell whether broker ${unreadable.id} is down: ${unreadable.because}`,
      hint: adviseDoctor(),
    }

  const unmatched = listUnmatchedBrokerNodes(now)
  if (unmatched.length > 0)
    return (
      explainIdlessNodes(now) ?? {
        unknown: `kdr cannot tell which broker runs in ${joinTruncated(unmatched)}`,
        hint: adviseDoctor(),
      }
    )

  const dead = statuses.filter(({ status }) => status !== 'up').map(({ id }) => id)
  const refusal = refuseRunningBrokers(now, gone) ?? refuseRegisteredBrokers(now, gone)
  if (refusal !== null) return refusal
  return { target: { dead, unrun, survivors: statuses.flatMap(({ id }) => (dead.includes(id) ? [] : [id])) } }
}

/**
 * Sorts the brokers into dead ones and survivors. The result is `unknown` if kdr could not read enough, and `blocked`
 * if this is another kind of outage. If all brokers are up again, the result is also `blocked`, unless `ifNeeded` is
 * set: the result is then an outage without dead brokers.
 */
export const resolveBrokerOutage = (
  now: Survey,
  diagnosis: Diagnosis,
  gone: readonly number[],
  ifNeeded = false,
): TaskResolution<BrokerOutage> => {
  if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
  if (diagnosis.verdict === 'zookeeper' || diagnosis.verdict === 'complete-loss')
    return { blocked: advise`${nameVerdict(diagnosis.verdict, now)}: ${diagnosis.because}` }

  const classified = findCoordinationProblem(now) ?? classifyBrokers(now, gone)
  if (!('target' in classified)) return classified
  const { dead, survivors, unrun } = classified.target
  if (ifNeeded && dead.length + unrun.length === 0) return { target: { dead: [], survivors, gone, unrun } }
  const failed = explainNotMultiBroker(now, classified.target, gone) ?? toFailedBrokers(now, dead)
  return 'target' in failed ? { target: { dead: failed.target, survivors, gone, unrun } } : failed
}

const formatBrokersGoneCommand = (ids: readonly number[]): Message =>
  kdr('recover', 'multi-broker', '--gone', ids.join(','))

/** Returns a refusal if this is not an outage of several brokers, and otherwise null. */
const explainNotMultiBroker = (
  now: Survey,
  { dead, unrun }: BrokersByFate,
  gone: readonly number[],
): TaskResolution<never> | null => {
  if (gone.length > 0) return null
  if (dead.length === 0 && unrun.length > 0)
    return {
      blocked:
        `no node runs broker ${joinTruncated(unrun)} any more, but topics still have replicas on it; ` +
        'every other broker is up',
      hint: advise`if it will never come back: ${formatBrokersGoneCommand(unrun)}`,
    }
  if (dead.length === 0) return { blocked: 'no broker is down: there is nothing to recover', nothingToRecover: true }

  const isEveryPartitionLed = hasFacts(now, 'partitions') && listAllPartitions(now).every(({ leader }) => leader >= 0)
  // One dead broker plus one without a node count as several.
  return dead.length === 1 && unrun.length === 0 && isEveryPartitionLed && !dead.some((id) => isLostLastLeader(now, id))
    ? {
        blocked: `only broker ${dead[0]} is down, and every partition has a leader`,
      }
    : null
}

const describeOutage = ({ dead, survivors, gone, unrun }: BrokerOutage): Message => {
  const notGivenUp = unrun.filter((id) => !gone.includes(id))
  return joinAdvice(
    compact([
      `down: ${dead.map(({ because }) => because).join('; ') || 'none'}`,
      `up: ${survivors.length === 0 ? 'no broker' : nameBrokers(survivors)}`,
      gone.length > 0 && `given up: ${gone.join(', ')}`,
      notGivenUp.length > 0 &&
        advise`no node runs broker ${joinTruncated(notGivenUp)} any more, but topics still have replicas on it:
        ${formatBrokersGoneCommand(notGivenUp)} moves them`,
    ]),
    '; ',
  )
}

/**
 * The parts of the cluster's state to read at the start of the run. A dry run reads the cluster only once, so the list
 * includes everything that later tasks need.
 */
export const OUTAGE_ASPECTS: readonly SurveyAspect[] = [...STANDARD_ASPECTS, 'logs', 'throttles']

/**
 * Returns the brokers that the verification must see working: the dead ones that were not given up. If every broker was
 * already back when the run began, it returns all brokers, because any of them may have been down.
 */
export const listRecoveredBrokers = ({ dead, survivors, gone }: BrokerOutage): readonly number[] =>
  dead.length + gone.length === 0 ? survivors : dead.flatMap(({ broker }) => (gone.includes(broker) ? [] : [broker]))

/** Narrows the outage to one of its dead brokers, in the form that the tasks for a single broker take as input. */
export const selectDeadBroker = (outage: Decision<BrokerOutage>, broker: number): Decision<FailedBroker> => {
  const find = ({ dead }: BrokerOutage): FailedBroker => {
    const found = dead.find((each) => each.broker === broker)
    if (found === undefined) throw new Error(`broker ${broker} is not one of the dead brokers`)
    return found
  }
  return {
    step: outage.step,
    value: () => find(outage.value()),
    valueOrNull: () => (outage.valueOrNull() === null ? null : find(outage.value())),
  }
}

/** Narrows the outage to the dead brokers that pass `isIncluded`, for a task that plans only their starts. */
export const filterDeadBrokers = (
  outage: Decision<BrokerOutage>,
  isIncluded: (broker: number) => boolean,
): Decision<BrokerOutage> => {
  const value = () => ({ ...outage.value(), dead: outage.value().dead.filter(({ broker }) => isIncluded(broker)) })
  return { step: outage.step, value, valueOrNull: () => (outage.valueOrNull() === null ? null : value()) }
}

/**
 * Surveys the outage. If every broker is down, it first waits for their ZooKeeper sessions to end, because kdr cannot
 * read the last known ISRs before that. A broker that only refuses new connections keeps its session. kdr also waits if
 * the only dead broker still leads with a lost disk, so that the plan has the elections.
 */
const surveyAfterSessionExpiry = (world: ReadWorld): Promise<Survey> => {
  const start = world.clock.monotonic()
  const isOver = (now: Survey): boolean => {
    if (!now.brokers.known || isIsrHidden(now) || !hasQuorum(now)) return true
    const down = now.brokers.value.filter(({ id }) => ['down', 'hung'].includes(getBrokerStatus(now, id).status))
    const awaitsExpiry = now.partitions.known
      ? down.length === 1 && down.some(({ id }) => isLostLastLeader(now, id))
      : down.length === now.brokers.value.length
    return !awaitsExpiry || world.clock.monotonic() - start >= computeSessionExpiryWait(now)
  }

  const onWait = (now: Survey, waited: Millis): void => {
    const measure = {
      done: Math.round(waited / 1000),
      total: Math.round(computeSessionExpiryWait(now) / 1000),
      unit: 's',
    }
    const sessions = now.partitions.known
      ? 'the session of the dead broker'
      : 'the ZooKeeper sessions of the last brokers'
    world.reportProgress({ detail: `waiting for ${sessions} to end`, measure })
  }

  return surveyUntil(world, isOver, { aspects: OUTAGE_ASPECTS, onWait })
}

/** Builds the task that identifies the outage. `gone` lists the brokers whose replicas kdr will move to others. */
export const identifyOutage = ({
  gone,
  ifNeeded,
}: Pick<BrokerOutage, 'gone'> & { readonly ifNeeded?: boolean }): IncidentDecision<BrokerOutage> =>
  decideIncident<BrokerOutage>({
    id: 'check-outage',
    title: 'Check which brokers are down and which survive',
    brief: true,
    why: 'Surviving brokers may hold the last replicas in sync. They stay up.',
    budget: { expected: seconds(5) },
    survey: surveyAfterSessionExpiry,
    judge: (now, world) => resolveBrokerOutage(now, world.diagnose(now), gone, ifNeeded),
    preview: (outage, commands) => ({
      sentence: describeOutage(outage),
      commands: [commands.list(), commands.kafka('kafka-topics', ['--describe', '--unavailable-partitions'])],
    }),
    summary: describeOutage,
    migrate: migrateOutage,
  })

/** Adds the fields that the journals of older releases lack. */
export const migrateOutage = (journalled: Readonly<Record<string, unknown>>) => ({
  unrun: [],
  ...journalled,
  dead: (journalled['dead'] as readonly object[]).map(migrateFailedBroker),
})
