// Tells a missed answer from an outage. An answer is missed if its server may be running, and has not refused kdr.

import { isPlainObject } from '../collections.ts'
import { hasCode, KdrError, unlessAborted } from '../errors.ts'
import { isKnownFalse, isKnownTrue, isUnknownBecause, type Known, mayStillCome, toUnknownCode } from './known.ts'
import { type ClusterNode, isNodeDown, isScaleDownLeftover } from './node.ts'
import { findBrokerNode, findNodeByName, type Survey } from './survey.ts'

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

const PLATFORM_FACTS = ['applications', 'volumes', 'deployment'] as const

const wasAsked = (fact: Known<unknown>): boolean => !('code' in fact && fact.code === 'not-asked')

const mayRun = (node: ClusterNode | undefined): boolean => node === undefined || !isNodeDown(node)

const hasMissedQuorum = ({ coordination, members }: Survey): boolean => {
  if (!mayStillCome(coordination.known ? coordination.value.quorum : coordination) || !members.known) return false
  return members.value.some(
    (node) => node.roles.some((role) => role === 'zookeeper' || role === 'controller') && mayRun(node),
  )
}

/** Lists the brokers from which an answer can be expected. */
const listBrokersExpectedToAnswer = (survey: Survey) => {
  const { brokers, coordination } = survey
  // Without a quorum, brokers have no current answer to give.
  if (!brokers.known || (coordination.known && isKnownFalse(coordination.value.quorum))) return []
  return brokers.value.filter(
    ({ id, registered, droppedBy, unreachedBy }) =>
      !isKnownFalse(registered) && (droppedBy ?? unreachedBy) === undefined && mayRun(findBrokerNode(survey, id)),
  )
}

const hasMissedBroker = (survey: Survey): boolean =>
  mayStillCome(survey.brokers) ||
  listBrokersExpectedToAnswer(survey).some(({ reachable, registered }) =>
    isKnownTrue(reachable)
      ? mayStillCome(registered) || BROKER_FACTS.some((fact) => wasAsked(survey[fact]) && mayStillCome(survey[fact]))
      : mayStillCome(reachable),
  )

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
  ([...PLATFORM_FACTS, 'registry'] as const).some(
    (fact) => wasAsked(survey[fact]) && isUnknownBecause(survey[fact], 'timeout'),
  )

/** A server, or one kind of request. */
export interface AnswerSource {
  readonly name: string
  /** Kafka's servers depend on each other, so the silence of one may explain that of the others, and of any request. */
  readonly kind: 'kafka-server' | 'kafka-request' | 'other'
  readonly hasAnswered: boolean
  /** An answer was expected, and has not come. */
  readonly isSilent: boolean
  readonly isDown?: boolean
}

const listKafkaSources = (survey: Survey): readonly AnswerSource[] => {
  const { brokers, coordination } = survey
  const quorum = coordination.known ? coordination.value.quorum : coordination
  const live = listBrokersExpectedToAnswer(survey)
  // A platform that times out uses up the time that the survey has for Kafka.
  const canAnswer = !isUnknownBecause(survey.members, 'timeout') && live.some(({ reachable }) => isKnownTrue(reachable))
  // Every live broker knows the partitions. The other facts may be on a broker that is down.
  const isExpected = (fact: (typeof BROKER_FACTS)[number]) =>
    canAnswer && (!isAnyNodeDown(survey) || (fact === 'partitions' && asksOnlyLiveBrokers(survey)))
  return [
    {
      name: 'quorum',
      kind: 'kafka-server',
      hasAnswered: isKnownTrue(quorum),
      isSilent: hasMissedQuorum(survey),
      isDown: isKnownFalse(quorum),
    },
    ...(brokers.known ? brokers.value : []).map(
      (broker): AnswerSource => ({
        name: `broker ${broker.id}`,
        kind: 'kafka-server',
        hasAnswered: isKnownTrue(broker.reachable),
        isSilent: mayStillCome(broker.reachable) && live.includes(broker),
        isDown: isKnownFalse(broker.reachable),
      }),
    ),
    ...BROKER_FACTS.map(
      (name): AnswerSource => ({
        name,
        kind: 'kafka-request',
        hasAnswered: survey[name].known,
        isSilent: mayStillCome(survey[name]) && isExpected(name),
      }),
    ),
  ]
}

const areAllBrokersDown = ({ members }: Pick<Survey, 'members'>): boolean =>
  members.known && !members.value.some((node) => node.roles.includes('broker') && mayRun(node))

/** The cluster that the clients leave is expected to answer only in a planned move. */
const listPairSources = ({ pair }: Survey): readonly AnswerSource[] =>
  pair?.isPlanned
    ? (['members', 'applications', 'contents', 'rights'] as const).map((fact) => ({
        name: `${fact} of ${pair.from.cluster}`,
        kind: 'other',
        hasAnswered: pair.source[fact].known,
        isSilent: mayStillCome(pair.source[fact]),
        isDown: isAnyNodeDown(pair.source) && areAllBrokersDown(pair.source),
      }))
    : []

export const listAnswerSources = (survey: Survey): readonly AnswerSource[] => [
  ...listKafkaSources(survey),
  ...listPairSources(survey),
  { name: 'platform', kind: 'other', hasAnswered: survey.members.known, isSilent: hasMissedPlatform(survey) },
  ...PLATFORM_FACTS.map(
    (name): AnswerSource => ({
      name,
      kind: 'other',
      hasAnswered: survey[name].known,
      isSilent: mayStillCome(survey[name]),
    }),
  ),
  ...((survey.registry.known && survey.registry.value?.instances) || []).map(
    ({ url, member, reads }): AnswerSource => ({
      name: url,
      kind: 'other',
      hasAnswered: isKnownTrue(reads),
      isSilent: mayStillCome(reads),
      isDown: isKnownFalse(reads) || (member !== null && !mayRun(findNodeByName(survey, member))),
    }),
  ),
]

/** Whether a request to Kafka can only have gone to a live broker: Kafka has dropped all brokers that are down. */
export const asksOnlyLiveBrokers = (survey: Survey): boolean => {
  const live = listBrokersExpectedToAnswer(survey)
  return (
    live.length > 0 &&
    !hasMissedQuorum(survey) &&
    survey.brokers.known &&
    survey.brokers.value.every((broker) => isKnownFalse(broker.registered) || live.includes(broker))
  )
}

/** Whether Kafka has answered a request that needs a login, or kdr sees the outage that keeps it from answering. */
export const hasAnyAnswer = ({ brokers, coordination, contents, members, partitions }: Survey): boolean =>
  contents.known ||
  partitions.known ||
  (coordination.known && isKnownFalse(coordination.value.quorum)) ||
  (brokers.known && brokers.value.some(({ logDirs }) => logDirs.known)) ||
  areAllBrokersDown({ members })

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

export const isUnansweredChange = (error: unknown): boolean =>
  isMissedAnswer(error) || hasCode(error, 'outcome-unknown')

/** For the `catch` of a task that goes on after a refusal. A missed answer is no refusal, and is left to the engine. */
export const onRefusal = <T>(signal: AbortSignal, fallback: (error: unknown) => T) =>
  unlessAborted(signal, (error) => {
    if (isUnansweredChange(error)) throw error
    return fallback(error)
  })
