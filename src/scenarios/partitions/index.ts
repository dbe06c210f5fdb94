// Defines the scenario in which every broker serves, but partitions are stuck: a replica does not catch up, a
// transaction hangs, a log cleaner has stopped, a coordinator cannot load its partition, or their leader is slow.

import { unique } from '../../collections.ts'
import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { type DiagnosisRule, RULE_NOT_APPLICABLE, ruleMatches } from '../../judgement/diagnosis/rules.ts'
import { KEEP_FILES_OF_RUNNING_BROKERS } from '../../judgement/diagnosis/warnings.ts'
import { sortIds } from '../../judgement/findings.ts'
import {
  describeStallFindings,
  listDeadCleaners,
  listUncleanableReplicas,
} from '../../judgement/plans/stalled-replicas.ts'
import { hasFacts } from '../../model/facts.ts'
import { projectThrottleLeft } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { PARTITIONS_STEPS } from './steps.ts'
import { resolveStuckPartitions } from './stuck.ts'

/**
 * Matches if a log cleaner has died or cannot clean a replica. The rules for stuck replicas and hanging transactions
 * are not here but in src/judgement/diagnosis. They hurt clients sooner, so they are tried earlier.
 */
const stoppedCleanerRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'at-risk',
  serves: true,
  doNot: [KEEP_FILES_OF_RUNNING_BROKERS],
  evaluate: ({ survey, status }) => {
    if ([...status.values()].some((broker) => broker.status !== 'up')) return RULE_NOT_APPLICABLE
    // The rules for outages report unread brokers and partitions.
    if (!hasFacts(survey, 'brokers', 'partitions')) return RULE_NOT_APPLICABLE
    const findings = [...listDeadCleaners(survey), ...listUncleanableReplicas(survey)]
    // A finding's `instead` is advice for a repair by hand, so kdr can repair those without one. They are named first.
    const curable = findings.filter(({ instead }) => instead === null)
    const curableFirst = unique([...curable, ...findings])
    const [first] = curableFirst
    if (first === undefined) return RULE_NOT_APPLICABLE
    const brokers = sortIds(unique(findings.map(({ broker }) => broker)))
    const match = ruleMatches('at-risk', describeStallFindings(curableFirst), 'logs of the brokers', brokers)
    return first.instead === null ? match : { ...match, advice: first.instead }
  },
}

export const partitionsScenario: DrilledScenario = {
  id: 'partitions',
  title: 'Stuck partitions',
  verdict: 'at-risk',
  symptoms: [
    'Every broker serves, but a replica does not catch up',
    'Consumers stop at the same offset of a partition',
    'A compacted topic grows on one broker',
  ],
  objectives: { rto: minutes(30), rpoRecords: 0 },
  flags: {
    broker: 'the id or name of a slow broker: kdr moves its leaderships away, and repairs nothing else',
    ifNeeded:
      'if no partition is stuck any more, verify the cluster instead of refusing; with --broker, act only if it is still slow',
  },
  usages: ['--cluster prod --dry-run', '--cluster prod', '--cluster prod --if-needed', '--cluster prod --broker 2'],
  diagnosis: { rules: [stoppedCleanerRule], applies: (now) => resolveStuckPartitions(now) },
  example: projectThrottleLeft,
  // kdr needs only read permissions on the platform, because it makes every repair through Kafka.
  need: () => 'look',
  aspects: ['lagging', 'stalls', 'throttles', 'transactions', 'all-signals', 'coordinators'],
  // On Kubernetes, kdr can cause only the fault in `revived`.
  drill: {
    faults: {
      'leave-throttle': {},
      'damage-leader-copy': {},
      'fail-follower': {},
      'hang-transaction': {},
      'damage-compacted-copy': {},
      'kill-cleaner': {},
    },
    usual: 'leave-throttle',
    revived: 'hang-transaction',
  },
  outline: toOutline(PARTITIONS_STEPS),
  page: async () => (await import('./page.ts')).writePartitionsPage,
  steps: async (sources) => {
    const { wirePartitions } = await import('./tasks.ts')
    const { wireSlowBroker } = await import('./slow-broker.ts')
    return (options) =>
      arrangeTasks(
        PARTITIONS_STEPS,
        options.broker === null ? wirePartitions(options, sources) : wireSlowBroker(options.broker, options),
      )
  },
}
