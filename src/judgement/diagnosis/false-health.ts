// The diagnosis rule for brokers that report themselves as healthy, while other evidence shows that they are not: their
// fetchers keep failing, they disagree with other servers, or a test write has failed.

import { joinTruncated, unique } from '../../collections.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { type Disagreement, findBrokerNode, type Survey } from '../../model/survey.ts'
import { isExpiredCertificate } from '../starts/last-change.ts'
import { type DiagnosisTableRule, RULE_NOT_APPLICABLE, type RuleResult, ruleMatches } from './rules.ts'

const AT_RISK = 'at-risk'

const UNREACHED_LEADER_PATTERN = /could not be established|UnknownHost|Connection to \S+ \(id: .{0,100} failed/

const adviseOnFetcher = (broker: number, error: string): Message => {
  if (isExpiredCertificate(error))
    return advise`renew the certificates between the brokers. Then restart each broker in turn: ${kdr('recover', 'single-broker', '--broker', 'ID')}`
  if (UNREACHED_LEADER_PATTERN.test(error))
    return `check advertised.listeners of the leader that the error names, and the network between it and broker ${broker}`
  return /Authoriz/i.test(error)
    ? 'give the principal of the brokers the permission ClusterAction on the cluster (kafka-acls), or add it to super.users'
    : `read the log of broker ${broker}, and repair its connection to the other brokers`
}

const checkFetchers = (survey: Survey, ids: readonly number[]): RuleResult | null => {
  const failing = ids.flatMap((id) => {
    const error = findBrokerNode(survey, id)?.servingErrors?.fetcher
    return error === undefined ? [] : [{ id, error }]
  })
  const [first] = failing
  if (first === undefined) return null
  const brokers = failing.map(({ id }) => id)
  const because = `replica fetchers keep failing on ${nameBrokers(brokers)}, so writes with acks=all may time out: "${first.error}"`
  return {
    ...ruleMatches(AT_RISK, because, 'log of the broker', brokers),
    advice: adviseOnFetcher(first.id, first.error),
  }
}

const describeDisagreement = ({ item, brokers, theirs, reference, expected }: Disagreement): string =>
  `the servers disagree about ${item}: ${nameBrokers(brokers, 'has', 'have')} ${theirs ?? 'nothing'}, ` +
  `but ${reference} has ${expected ?? 'nothing'}`

const adviseOnDisagreement = ({ brokers, reference }: Disagreement, brokerCount: number): Message => {
  // If all brokers agree with each other, ZooKeeper may be the side that is wrong. A restart would spread its state.
  if (reference === 'ZooKeeper' && brokers.length === brokerCount)
    return advise`restart no broker yet. Save the records with ${kdr('backup', 'create')}. If znodes below /brokers were
      changed or deleted, put them back. Then delete the znode /controller, so that a new controller reads them`
  return advise`check that ${nameBrokers(brokers)} and the controller reach each other. If they do, restart the broker:
    ${kdr('recover', 'single-broker', '--broker', `${brokers[0]}`)}`
}

const checkAgreement = ({ disagreements = [] }: Survey, ids: readonly number[]): RuleResult | null => {
  const [first, ...others] = disagreements.toSorted((a, b) => b.brokers.length - a.brokers.length)
  if (first === undefined) return null
  const items = unique(others.map(({ item }) => item)).filter((item) => item !== first.item)
  const because = `${describeDisagreement(first)}${items.length === 0 ? '' : `; also about ${joinTruncated(items, 3)}`}`
  return {
    ...ruleMatches(AT_RISK, because, 'Metadata of each broker', first.brokers),
    advice: adviseOnDisagreement(first, ids.length),
  }
}

const checkTestWrite = ({ writeTest }: Survey): RuleResult | null =>
  writeTest?.kafka?.result === 'failed'
    ? {
        ...ruleMatches(AT_RISK, writeTest.kafka.detail, 'write test'),
        advice: advise`repair the cause, which a line Clients or the logs of the brokers may name. Then test again: ${kdrNext('recover')}`,
      }
    : null

export const falseHealthRule: DiagnosisTableRule = {
  layer: 'brokers',
  verdict: AT_RISK,
  serves: true,
  scenario: null,
  doNot: [],
  evaluate: ({ survey, status, ids }) => {
    // While a broker is down, its own rule reports the cause.
    if ([...status.values()].some((broker) => broker.status !== 'up')) return RULE_NOT_APPLICABLE
    return checkAgreement(survey, ids) ?? checkFetchers(survey, ids) ?? checkTestWrite(survey) ?? RULE_NOT_APPLICABLE
  },
}
