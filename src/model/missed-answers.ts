// Tells a missed answer from an outage. An answer is missed if its server may be running, and has not refused kdr.

import { isPlainObject } from '../collections.ts'
import { hasCode, KdrError } from '../errors.ts'
import { isKnownFalse, isKnownTrue, isUnknownBecause, type Known, mayStillCome, toUnknownCode } from './known.ts'
import { type ClusterNode, isNodeDown, isScaleDownLeftover } from './node.ts'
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

const wasAsked = (fact: Known<unknown>): boolean => !('code' in fact && fact.code === 'not-asked')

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
        ? mayStillCome(registered) ||
          BROKER_FACTS.map((fact) => survey[fact])
            .filter(wasAsked)
            .some(mayStillCome)
        : mayStillCome(reachable),
    )
}

export const isAnyNodeDown = ({ members }: Survey): boolean =>
  members.known && members.value.some((node) => isNodeDown(node) && !isScaleDownLeftover(node))

/** A login program that has failed may work at its next run, but an expired session is not worth a wait of minutes. */
const hasMissedPlatform = ({ target, members }: Survey): boolean =>
  !isUnknownBecause(members, 'login-failed') &&
  !isUnknownBecause(members, 'refused') &&
  (target.identity === '' || mayStillCome(members))

/** Whether another survey may know more although nothing changes in the cluster. */
export const hasMissedAnswer = (survey: Survey): boolean =>
  hasMissedPlatform(survey) ||
  hasMissedQuorum(survey) ||
  hasMissedBroker(survey) ||
  [survey.applications, survey.volumes, survey.deployment, survey.registry]
    .filter(wasAsked)
    .some((fact) => isUnknownBecause(fact, 'timeout'))

/** Whether Kafka has answered a request that needs a login, or kdr sees the outage that keeps it from answering. */
export const hasAnyAnswer = ({ brokers, coordination, contents, members, partitions }: Survey): boolean =>
  contents.known ||
  partitions.known ||
  (coordination.known && isKnownFalse(coordination.value.quorum)) ||
  (brokers.known && brokers.value.some(({ logDirs }) => logDirs.known)) ||
  (members.known && !members.value.some((node) => node.roles.includes('broker') && mayRun(node)))

/** Whether the platform's own server has not answered, or only with a 5xx status. No dead node explains that. */
export const isPlatformAway = (error: unknown): boolean =>
  hasCode(error, 'docker-unreachable', 'kubernetes-unreachable', 'too-many-requests') ||
  (error instanceof KdrError &&
    error.code === 'kubernetes-error' &&
    isPlainObject(error.cause) &&
    Number(error.cause['code']) >= 500)

/** Whether a request has failed for lack of an answer. */
export const isMissedAnswer = (error: unknown): boolean =>
  toUnknownCode(error) === 'timeout' ||
  isPlatformAway(error) ||
  hasCode(
    error,
    'broker-silent',
    'broker-unreachable',
    'connect-silent',
    'connect-unreachable',

    'host-unreachable',

    'no-broker-answered',
    'registry-silent',
    'registry-unreachable',

    'zookeeper-unreachable',
  )
