// Judges the coordinators of groups and transactions. kdr repairs one that cannot load its partition. It only reports
// one that loads for long, because a restart or an election would begin the load again.

import { compact, unique } from '../../collections.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isManagedService } from '../../model/capabilities.ts'
import { COORDINATOR_LIMIT_MS, type CoordinatorState, TOPIC_BY_COORDINATOR } from '../../model/coordinators.ts'
import { hasFacts } from '../../model/facts.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { formatDuration } from '../../units.ts'
import { joinTruncatedBy, sortIds } from '../findings.ts'
import { listDoubtfulLoads, listUnloadableReplicas } from '../plans/failed-coordinators.ts'
import { describeStallFindings } from '../plans/stalled-replicas.ts'
import { RULE_NOT_APPLICABLE, type RuleResult, ruleInDoubt, ruleMatches } from './rules.ts'
import { KEEP_COORDINATOR_TOPICS, KEEP_LOADING_COORDINATOR } from './warnings.ts'

const SOURCE = 'OffsetFetch, DescribeTransactions, logs of the brokers'

const listWithStatus = ({ coordinators }: Survey, status: CoordinatorState['status']) =>
  (coordinators?.states ?? []).filter((state) => state.status === status)

const listCoordinatorBrokers = (all: readonly { readonly broker: number }[]) =>
  sortIds(unique(all.map(({ broker }) => broker)))

const formatCoordinatorPartitions = (states: readonly CoordinatorState[]): string =>
  joinTruncatedBy(states, ({ kind, partition }) => `${TOPIC_BY_COORDINATOR[kind]}-${partition}`, 3)

const checkFailedLoads = (survey: Survey): RuleResult | null => {
  // The rules for outages report unread brokers and partitions.
  const all = hasFacts(survey, 'brokers', 'partitions') ? listUnloadableReplicas(survey) : []
  const curableFirst = unique([...all.filter(({ instead }) => instead === null), ...all])
  const [first] = curableFirst
  if (first === undefined) return null
  return {
    ...ruleMatches('at-risk', describeStallFindings(curableFirst), SOURCE, listCoordinatorBrokers(all)),
    ...(first.instead === null ? { scenario: 'partitions' } : { advice: first.instead }),
    doNot: [KEEP_COORDINATOR_TOPICS],
  }
}

const checkLongLoads = (survey: Survey): RuleResult | null => {
  const loading = listWithStatus(survey, 'loads')
  if (loading.length === 0) return null
  const brokers = listCoordinatorBrokers(loading)
  const because =
    `${nameBrokers(brokers, 'has', 'have')} been loading ${formatCoordinatorPartitions(loading)} for over ` +
    `${formatDuration(COORDINATOR_LIMIT_MS)}: the groups or transactions of such a partition have no coordinator yet`
  return {
    ...ruleMatches('at-risk', because, SOURCE, brokers),
    advice: advise`wait, then run ${kdrNext('diagnose')} again. If the load takes minutes, the partition has grown too
      large: look in log-cleaner.log for the reason why it is not compacted`,
    doNot: [KEEP_LOADING_COORDINATOR, KEEP_COORDINATOR_TOPICS],
  }
}

const describeDoubtfulLoad = (survey: Survey): string | null => {
  const [first] = hasFacts(survey, 'brokers') ? listDoubtfulLoads(survey) : []
  if (first === undefined) return null
  return (
    `whether broker ${first.broker} has loaded ${formatPartition(first.row)} since it logged a failure` +
    `${first.logged ? ` (${first.logged})` : ''}: its coordinators log no INFO lines`
  )
}

/** A broker that answers pings, but no question to its coordinators, may fail its clients too. */
const checkHanging = (survey: Survey): RuleResult | null => {
  const brokers = listCoordinatorBrokers(listWithStatus(survey, 'hangs'))
  if (brokers.length === 0) return null
  return ruleInDoubt(
    `whether the coordinators on ${nameBrokers(brokers)} serve: no answer for ${formatDuration(COORDINATOR_LIMIT_MS)}`,
    advise`check the log, the disks and the garbage collection of ${nameBrokers(brokers)}, then run ${kdrNext('diagnose')}`,
  )
}

const describeUnconfirmed = (survey: Survey): string | null => {
  const silent = [...listWithStatus(survey, 'silent'), ...listWithStatus(survey, 'unsettled')]
  const [first] = silent
  return first === undefined
    ? null
    : `whether the coordinators on ${nameBrokers(listCoordinatorBrokers(silent))} serve: ${first.detail}`
}

export const checkCoordinators = (survey: Survey): RuleResult => {
  const stillUnknown = compact([describeUnconfirmed(survey), describeDoubtfulLoad(survey)])
  return {
    ...(checkFailedLoads(survey) ?? checkLongLoads(survey) ?? checkHanging(survey) ?? RULE_NOT_APPLICABLE),
    stillUnknown,
  }
}

/** Leaves out the kinds whose topic is known to be missing. Without the partitions, the diagnosis names those instead. */
export const listUncheckedCoordinators = (survey: Survey): readonly string[] => {
  const { coordinators, partitions } = survey
  const mayExist = (topic: string) =>
    isManagedService(survey) || (partitions.known && partitions.value.topic(topic) !== undefined)
  return (coordinators?.notChecked ?? [])
    .filter(({ kind }) => mayExist(TOPIC_BY_COORDINATOR[kind]))
    .map(({ kind, why }) => `${kind} coordinators: ${why}`)
}

/** Whether kdr has asked the group coordinators of this broker, and none of them has kept loading. */
export const hasLoadedGroups = ({ coordinators }: Survey, id: number): boolean => {
  const own = (coordinators?.states ?? []).filter(({ kind, broker }) => kind === 'group' && broker === id)
  return own.length > 0 && own.every(({ status }) => status === 'answers' || status === 'unsettled')
}

/** Describes the group coordinators that hide their groups from a listing, or returns null if there are none. */
export const describeFailedGroupCoordinators = (survey: Survey): string | null => {
  const all = hasFacts(survey, 'brokers', 'partitions') ? listUnloadableReplicas(survey) : []
  const leading = all.filter(({ row, broker }) => row.topic === TOPIC_BY_COORDINATOR.group && row.leader === broker)
  return leading.length === 0 ? null : describeStallFindings(leading)
}
