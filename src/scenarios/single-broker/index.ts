// Defines the scenario in which one broker is down and the others serve. This file has its diagnosis rules, flags and
// drill, and steps.ts lists its steps.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import {
  adviseBeforeRestart,
  type DiagnosisRule,
  describeUnknownBrokers,
  diagnoseIdlessNode,
  diagnoseNodelessBrokers,
  groupBrokersNotUp,
  listBrokerEvidence,
  nameDiagnosedBroker,
  RULE_NOT_APPLICABLE,
  ruleExcluded,
  ruleMatches,
  ruleUnknown,
} from '../../judgement/diagnosis/rules.ts'
import {
  KEEP_FAILED_DISKS,
  KEEP_OTHER_BROKERS,
  NO_PREFERRED_ELECTION,
  NO_UNCLEAN_ELECTION,
} from '../../judgement/diagnosis/warnings.ts'
import { evidenceFor, joinTruncated } from '../../judgement/findings.ts'
import { isDataProvenLost, isLostLastLeader } from '../../judgement/plans/unclean-election.ts'
import { adviseOnMissingLeader } from '../../judgement/starts/quorum-address.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { findCrashedLastLeader, formatPartition } from '../../model/partitions.ts'
import { resolveFailedBroker } from '../../steps/outage/failed-broker.ts'
import { projectBrokersLost } from '../../survey/projection-disasters.ts'
import { minutes, plural } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { SINGLE_BROKER_STEPS } from './steps.ts'

/** Matches if exactly one broker is not up. That broker may still be registered, or may hang. */
export const oneBrokerDownRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'single-broker',
  doNot: [KEEP_OTHER_BROKERS, KEEP_FAILED_DISKS, NO_UNCLEAN_ELECTION],
  evaluate: (facts) => {
    const { down, unknown, nodesWithoutId } = groupBrokersNotUp(facts)
    const [broker] = down
    // A broker in an unknown state, or a node whose broker id kdr cannot read, could be a second failure.
    if (unknown.length + nodesWithoutId.length > 0)
      return diagnoseIdlessNode(facts) ?? ruleUnknown(describeUnknownBrokers(facts))
    // A `nodeless` broker still has replicas, but the platform has no node for it.
    if (broker === undefined && facts.nodeless.length > 0) return diagnoseNodelessBrokers('single-broker', facts)
    if (broker === undefined) return ruleExcluded('single-broker', 'every broker is up', facts.survey.brokers.by)
    if (down.length > 1)
      return ruleExcluded('single-broker', `${down.length} brokers are not up`, facts.survey.brokers.by)

    // Exactly one broker is down. Name the partitions that have no leader without it.
    // If the partitions are unread, the broker is down all the same, and the guards of its start need them.
    const leaderless = [...(valueOrSafeChoice(facts.survey.partitions, null)?.rows() ?? [])].filter(
      (row) => row.leader < 0,
    )
    const hasLeaderless = leaderless.length > 0
    const leaderlessSentence = hasLeaderless
      ? `. ${plural(leaderless.length, 'partition has', 'partitions have')} no leader ` +
        `(${joinTruncated(leaderless.map(formatPartition))}): only this broker is in the last known ISR`
      : ''
    const because = `${facts.status.get(broker)?.because ?? `broker ${broker} is not up`}${leaderlessSentence}`
    // The evidence is the same sentence, without the full stop and the space before it.
    const leaderlessEvidence = hasLeaderless
      ? [evidenceFor('single-broker', leaderlessSentence.slice(2), facts.survey.partitions.by)]
      : []
    const answer = {
      holds: true,
      because,
      evidence: [...listBrokerEvidence(facts, 'single-broker', [broker]), ...leaderlessEvidence],
      brokers: [broker],
      ...adviseOnMissingLeader(facts.survey, [broker], ['single-broker', ...nameDiagnosedBroker(broker)]),
      ...adviseBeforeRestart(facts, ['single-broker', ...nameDiagnosedBroker(broker)]),
    }

    // Two cases need the multi-broker recovery. If this broker crashed as the last leader of a partition, the
    // controller would elect it at once although it may lack unflushed records, so the disks must be compared first.
    // And if its disk is lost, only that recovery can elect another replica.
    const isLost = isDataProvenLost(facts.survey, broker)
    return isLostLastLeader(facts.survey, broker) ||
      leaderless.some((row) => findCrashedLastLeader(row) !== null || (isLost && row.replicas.length > 1))
      ? { ...answer, scenario: 'multi-broker' }
      : answer
  },
}

/** Matches if every broker is up at this moment, but one of them keeps dropping out. */
const flappingBrokerRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'at-risk',
  serves: true,
  doNot: [KEEP_OTHER_BROKERS, NO_PREFERRED_ELECTION],
  evaluate: ({ survey, status }) => {
    if (!survey.brokers.known) return RULE_NOT_APPLICABLE
    const broker = survey.brokers.value.find(({ flaps }) => flaps !== undefined)
    if (broker?.flaps === undefined || [...status.values()].some((each) => each.status !== 'up'))
      return RULE_NOT_APPLICABLE
    const match = ruleMatches('at-risk', broker.flaps.because, 'logs', [broker.id])
    // The recovery can help a broker whose session keeps ending. If its process crashes, the operator must find the
    // cause.
    return broker.flaps.kind === 'session'
      ? match
      : { ...match, advice: `repair what ends broker ${broker.id}: its previous log shows it. A restart does not help` }
  },
}

export const singleBrokerScenario: DrilledScenario = {
  id: 'single-broker',
  title: 'Single broker failure',
  verdict: 'single-broker',
  symptoms: ['One Kafka broker is down', 'Under-replicated partitions alerts', 'Some topics may be unavailable'],
  objectives: { rto: minutes(10), rpoRecords: 0 },
  flags: {
    broker: 'the id or name of the broker to recover, if kdr cannot tell; kdr restarts it even if it is healthy',
    ifNeeded: 'with --broker: if that broker has recovered by itself, leave it running and only verify',
    ifStalled: 'like --if-needed, but also restart the broker if one of its replicas lags and copies nothing',
  },
  usages: [
    '--cluster prod --dry-run',
    '--cluster prod --broker 2',
    '--cluster prod --broker 2 --if-needed',
    '--cluster prod --broker 2 --if-stalled',
    '--cluster prod --non-interactive --allow restart,change,stop --confirm prod --output ndjson',
  ],
  diagnosis: {
    rules: [oneBrokerDownRule, flappingBrokerRule],
    applies: (now, diagnosis, broker) => resolveFailedBroker(now, diagnosis, { broker }),
  },
  example: (now, broker) => projectBrokersLost(now, (ids) => (broker === null ? ids.slice(0, 1) : [broker])),
  need: () => 'recover',
  drill: {
    faults: {
      'kill-broker': {},
      'hang-broker': {},
      'wipe-broker': {},
      'stop-broker': {},
      'damage-broker-files': {},
      'pause-broker': {},
      'disconnect-broker': {},
      'remove-broker': {},
      'oom-broker': {},
      'exhaust-files': {},
    },
    usual: 'kill-broker',
    revived: 'stop-broker',
  },
  outline: toOutline(SINGLE_BROKER_STEPS),
  page: async () => (await import('./page.ts')).writeSingleBrokerPage,
  steps: async (sources) => {
    const { wireSingleBroker } = await import('./tasks.ts')
    return (options) => arrangeTasks(SINGLE_BROKER_STEPS, wireSingleBroker(options, sources))
  },
}
