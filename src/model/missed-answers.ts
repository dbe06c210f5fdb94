// Tells a missed answer from an outage. An answer is missed if its server may be running, and has not refused kdr.

import { isKnownFalse, isKnownTrue, isUnknownBecause, mayStillCome } from './known.ts'
import { type ClusterNode, isNodeDown } from './node.ts'
import { findBrokerNode, type Survey } from './survey.ts'

/** The facts that any serving broker can give. */
const BROKER_FACTS = [
  'partitions',
  'reassigning',
  'groups',
  'progress',
  'logs',
  'lagging',
  'throttles',
  'transactions',
  'contents',
  'rights',
  'clients',
] as const

const mayRun = (node: ClusterNode | undefined): boolean => node === undefined || !isNodeDown(node)

const hasMissedQuorum = ({ coordination, members }: Survey): boolean => {
  if (!mayStillCome(coordination.known ? coordination.value.quorum : coordination) || !members.known) return false
  return members.value.some(
    (node) => node.roles.some((role) => role === 'zookeeper' || role === 'controller') && mayRun(node),
  )
}

const hasMissedBroker = (survey: Survey): boolean => {
  const { brokers, coordination } = survey
  if (!brokers.known) return mayStillCome(brokers)
  // Without a quorum, brokers have no current answer to give.
  if (coordination.known && isKnownFalse(coordination.value.quorum)) return false
  return brokers.value
    .filter(({ id, registered }) => !isKnownFalse(registered) && mayRun(findBrokerNode(survey, id)))
    .some(({ reachable, registered }) =>
      isKnownTrue(reachable)
        ? mayStillCome(registered) || BROKER_FACTS.some((fact) => mayStillCome(survey[fact]))
        : mayStillCome(reachable),
    )
}

/** Whether another survey may know more although nothing changes in the cluster. */
export const hasMissedAnswer = (survey: Survey): boolean =>
  survey.target.identity === '' ||
  mayStillCome(survey.members) ||
  hasMissedQuorum(survey) ||
  hasMissedBroker(survey) ||
  [survey.applications, survey.volumes, survey.deployment, survey.registry].some((fact) =>
    isUnknownBecause(fact, 'timeout'),
  )
