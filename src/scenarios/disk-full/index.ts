// Defines the scenario in which the disk of one broker is full, or nearly full. kdr frees disk space in safe ways, and
// starts the broker if it is down. This file has the scenario's diagnosis rules, flags and drill.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { describeFullDisk, getDiskSpaceStatus } from '../../judgement/brokers/classify-failure.ts'
import { type DiagnosisRule, RULE_NOT_APPLICABLE, ruleMatches } from '../../judgement/diagnosis/rules.ts'
import { KEEP_FULL_BROKER_RUNNING, KEEP_SEGMENTS } from '../../judgement/diagnosis/warnings.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import { advise } from '../../model/advice.ts'
import { hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { known } from '../../model/known.ts'
import { findBrokerNode } from '../../model/survey.ts'
import { resolveFailedBroker } from '../../steps/outage/failed-broker.ts'
import { projectNode } from '../../survey/projection.ts'
import { projectBrokersLost } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { oneBrokerDownRule } from '../single-broker/index.ts'
import { DISK_FULL_STEPS } from './steps.ts'

/**
 * Matches if one broker is down and its disk is full. The diagnosis still reports `single-broker`, because scripts rely
 * on that released value.
 */
const diskFullRule: DiagnosisRule = {
  ...oneBrokerDownRule,
  doNot: [KEEP_SEGMENTS, ...oneBrokerDownRule.doNot],
  evaluate: (facts) => {
    const answer = oneBrokerDownRule.evaluate(facts)
    const [broker] = answer.brokers
    // Do not match if the rule for one broker advises another scenario or a repair by hand, as it does after a power
    // cut.
    const isPlainFailure = answer.holds === true && answer.scenario === undefined && answer.advice === undefined
    if (!isPlainFailure || broker === undefined) return RULE_NOT_APPLICABLE
    const { freeSpace, because } = getDiskSpaceStatus(facts.survey, broker)
    return freeSpace === 'enough'
      ? RULE_NOT_APPLICABLE
      : { ...answer, because: advise`${answer.because}. Its disk is full: ${because}` }
  },
}

/** Matches if every broker serves, but a disk is so full that the next write may stop its broker. */
const diskNearlyFullRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'at-risk',
  serves: true,
  doNot: [KEEP_FULL_BROKER_RUNNING, KEEP_SEGMENTS],
  evaluate: ({ survey, ids, status }) => {
    // While a broker is down, its own rule names the cause.
    if ([...status.values()].some((broker) => broker.status !== 'up')) return RULE_NOT_APPLICABLE
    const full = ids.filter((id) => describeFullDisk(survey, id) !== null)
    if (full.length === 0) return RULE_NOT_APPLICABLE
    const text = joinTruncatedBy(
      full,
      (id) => `the disk of broker ${id} is nearly full: ${describeFullDisk(survey, id)}`,
      3,
    )
    return ruleMatches('at-risk', `every broker serves, but ${text}`, survey.members.by, full)
  },
}

export const diskFullScenario: DrilledScenario = {
  id: 'disk-full',
  title: 'Disk full on one broker',
  verdict: 'single-broker',
  symptoms: [
    'One Kafka broker is down, or serves without one of its log directories',
    'Its log says: No space left on device',
    'It exits at every start',
  ],
  objectives: { rto: minutes(30), rpoRecords: 0 },
  flags: {
    broker: 'the id or name of the broker whose disk is full, if kdr cannot tell',
    ifNeeded: 'with --broker: if that broker runs and has room again, verify the cluster instead of refusing',
  },
  usages: ['--cluster prod --dry-run', '--cluster prod --broker 2', '--cluster prod --broker 2 --if-needed'],
  diagnosis: {
    rules: [diskFullRule, diskNearlyFullRule],
    applies: (now, diagnosis, broker) => resolveFailedBroker(now, diagnosis, { broker }),
  },
  example: (now, broker) => {
    if (!hasFacts(now, 'brokers')) return null
    const withBrokerDown = projectBrokersLost(now, (ids) => (broker === null ? ids.slice(0, 1) : [broker]))
    const id = broker ?? listAllBrokerIds(now)[0]
    const node = id === undefined ? undefined : findBrokerNode(now, id)
    if (withBrokerDown === null || node === undefined) return null
    const volumes = node.volumes.map((volume) => ({ ...volume, usableBytes: known(0, 'projected') }))
    return {
      survey: projectNode(withBrokerDown.survey, node.name, { volumes }),
      withOneRole: projectNode(withBrokerDown.withOneRole ?? withBrokerDown.survey, node.name, { volumes }),
      description: `as if the disk of broker ${id} were full`,
    }
  },
  need: () => 'recover',
  aspects: ['throttles'],
  drill: { faults: { 'fill-disk': {} }, usual: 'fill-disk' },
  outline: toOutline(DISK_FULL_STEPS),
  page: async () => (await import('./page.ts')).writeDiskFullPage,
  steps: async (sources) => {
    const { wireDiskFull } = await import('./tasks.ts')
    return (options) => arrangeTasks(DISK_FULL_STEPS, wireDiskFull(options, sources))
  },
}
