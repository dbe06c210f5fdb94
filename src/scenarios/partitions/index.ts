// Defines the scenario in which every broker serves, but partitions are stuck: a replica does not catch up, a
// transaction hangs, or a log cleaner has stopped.
//
// A rule's `evaluate` answers that the rule matches, that it is ruled out, or that kdr cannot tell. If it matches,
// `kdr diagnose` prints its `verdict` and the warnings in `doNot`. A survey, also called `now`, is one reading of the
// cluster's state.

import { unique } from '../../collections.ts'
import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { type DiagnosisRule, RULE_NOT_APPLICABLE, ruleMatches } from '../../judgement/diagnosis/rules.ts'
import { KEEP_FILES_OF_RUNNING_BROKERS } from '../../judgement/diagnosis/warnings.ts'
import { sortIds } from '../../judgement/findings.ts'
import { describeFindings, listDeadCleaners, listUncleanableReplicas } from '../../judgement/plans/stalled-replicas.ts'
import { hasFacts } from '../../model/facts.ts'
import { projectThrottleLeft } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { Scenario } from '../scenario.ts'
import { PARTITIONS_STEPS } from './steps.ts'
import { resolveStuckPartitions } from './stuck.ts'

/**
 * Matches if a log cleaner has died or cannot clean a replica. The rules for stuck replicas and hanging transactions
 * are not here but in src/judgement/diagnosis. They hurt clients sooner, so they are tried earlier.
 */
const stoppedCleanerRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'at-risk',
  // Clients still work with this problem, so the diagnosis tries the rules for outages first.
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
    const match = ruleMatches('at-risk', describeFindings(curableFirst), 'logs of the brokers', brokers)
    return first.instead === null ? match : { ...match, advice: first.instead }
  },
}

export const partitionsScenario: Scenario = {
  id: 'partitions',
  title: 'Stuck partitions',
  verdict: 'at-risk',
  symptoms: [
    'Every broker serves, but a replica does not catch up',
    'Consumers stop at the same offset of a partition',
    'A compacted topic grows on one broker',
  ],
  objectives: { rto: minutes(30), rpoRecords: 0 },
  flags: { ifNeeded: 'if no partition is stuck any more, verify the cluster instead of refusing' },
  // These are the examples in the help. Each follows `kdr recover partitions`.
  usages: ['--cluster prod --dry-run', '--cluster prod', '--cluster prod --if-needed'],
  // `rules` recognise this failure. `applies` tells the diagnosis whether this recovery would agree to begin.
  diagnosis: { rules: [stoppedCleanerRule], applies: (now) => resolveStuckPartitions(now) },
  // `kdr show` and --assume-failure plan for an imagined failure. This returns the cluster's state as if a forgotten
  // replication throttle held a replica back.
  example: projectThrottleLeft,
  // kdr needs only read permissions on the platform, because it makes every repair through Kafka.
  need: () => 'look',
  // Besides the usual state of the cluster, the steps read which replicas lag and why, the throttles, the open
  // transactions, and the logs of all brokers (`all-signals`).
  aspects: ['lagging', 'stalls', 'throttles', 'transactions', 'all-signals'],
  // A drill causes one of these faults in a disposable cluster, and then runs this recovery. `usual` is the default
  // fault, and `revived` is the default on Kubernetes, where kdr cannot cause the others.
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
  // `outline` lists the numbered steps, and `page` loads the texts that `kdr show` prints for them. `steps` loads the
  // code that carries them out.
  outline: toOutline(PARTITIONS_STEPS),
  page: async () => (await import('./page.ts')).writePartitionsPage,
  steps: async () => {
    const { wirePartitions } = await import('./tasks.ts')
    return (options) => arrangeTasks(PARTITIONS_STEPS, wirePartitions(options))
  },
}
