// Defines the scenario in which several brokers are down, and partitions have no leader. This file has its diagnosis
// rule, flags and drill, and steps.ts lists its steps.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { hasQuorum, isIsrHidden } from '../../judgement/brokers/status.ts'
import {
  adviseBeforeRestart,
  type DiagnosisFacts,
  type DiagnosisRule,
  describeNodelessBrokers,
  describeUnknownBrokers,
  diagnoseIdlessNode,
  diagnoseNodelessBrokers,
  groupBrokersNotUp,
  listBrokerEvidence,
  listUnidentifiedDeadNodes,
  RULE_NOT_APPLICABLE,
  ruleExcluded,
  ruleMatches,
  ruleUnknown,
} from '../../judgement/diagnosis/rules.ts'
import type { ScenarioDecision } from '../../judgement/diagnosis/table.ts'
import { KEEP_FAILED_DISKS, KEEP_IN_SYNC_BROKERS, NO_UNCLEAN_ELECTION } from '../../judgement/diagnosis/warnings.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { adviseOnMissingLeader } from '../../judgement/starts/quorum-address.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { hasUninspectedDisks } from '../../model/node.ts'
import { countMajority } from '../../model/quorum.ts'
import { resolveBrokerOutage } from '../../steps/outage/dead-brokers.ts'
import { projectBrokersLost } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { MULTI_BROKER_STEPS } from './steps.ts'

/** Describes the outage. A `nodeless` broker still has replicas, but the platform has no node for it any more. */
const describeBrokersDown = (down: readonly number[], { ids, nodeless, survey }: DiagnosisFacts): string => {
  const total = ids.length - nodeless.length
  const majorityState = total - down.length >= countMajority(total) ? 'a majority still serves' : 'the majority is lost'
  const text = `${down.length} of ${total} brokers ${down.length === 1 ? 'is' : 'are'} not up (${joinTruncated(down)})`
  const majority = down.length > 1 && down.length < total ? `: ${majorityState}` : ''
  const withoutNode = nodeless.length > 0 ? `; ${describeNodelessBrokers(nodeless)}` : ''
  const hidden = isIsrHidden(survey) ? `, and kdr cannot read the ISR${hasQuorum(survey) ? '' : ' or the quorum'}` : ''
  return `${text}${majority}${hidden}${withoutNode}`
}

/**
 * Matches if more than one broker is down. The single-broker recovery cannot handle that one broker at a time, because
 * its min-isr safety check refuses while another broker is down.
 */
const severalBrokersDownRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'multi-broker',
  doNot: [KEEP_IN_SYNC_BROKERS, KEEP_FAILED_DISKS, NO_UNCLEAN_ELECTION],
  evaluate: (facts) => {
    const { down, unknown, nodesWithoutId } = groupBrokersNotUp(facts)
    const total = facts.ids.length
    // A stopped node counts as a failed broker even if kdr cannot read its broker id.
    const unidentified = listUnidentifiedDeadNodes(facts, down)
    if (unidentified.length > 0 && down.length + unidentified.length >= 2) {
      const text =
        `${joinTruncated([...down.map((id) => `broker ${id}`), ...unidentified])} do not run, ` +
        `and no broker is up to tell which disks ${joinTruncated(unidentified)} have`
      return ruleMatches('multi-broker', text, facts.survey.members.by, down)
    }

    if (down.length === 0 && facts.nodeless.length >= 2) return diagnoseNodelessBrokers('multi-broker', facts)
    if (down.length >= 1 && down.length + facts.nodeless.length >= 2)
      return {
        holds: true,
        because: describeBrokersDown(down, facts),
        evidence: listBrokerEvidence(facts, 'multi-broker', down),
        brokers: down,
        ...adviseOnMissingLeader(facts.survey, down, ['multi-broker', '--if-needed']),
        ...adviseBeforeRestart(facts, ['multi-broker', '--if-needed']),
      }

    // If one broker is missing and one stopped node has no known id, they are probably the same. The rule for one
    // broker handles that.
    if (diagnoseIdlessNode(facts) !== null) return RULE_NOT_APPLICABLE

    // The answer is unknown if the unreadable brokers could make it two failures, or if no other broker is down.
    if (
      down.length + unknown.length + nodesWithoutId.length >= 2 ||
      (down.length === 0 && unknown.length + nodesWithoutId.length > 0)
    )
      return ruleUnknown(describeUnknownBrokers(facts))
    const whyExcluded = down.length === 0 ? 'no broker is down' : `only 1 broker of ${total} is down`
    return ruleExcluded('multi-broker', whyExcluded, facts.survey.brokers.by)
  },
}

/**
 * Tells the diagnosis whether this recovery would begin. That is unknown while a broker without a pod has no known id:
 * the recovery first mounts such disks and reads the ids.
 */
const decideOnOutage: ScenarioDecision = (now, diagnosis) =>
  hasFacts(now, 'members') &&
  listNodesWithRole(now, 'broker').some((node) => !node.id.known && hasUninspectedDisks(node))
    ? { unknown: 'kdr has not looked at the disks yet' }
    : resolveBrokerOutage(now, diagnosis, [])

export const multiBrokerScenario: DrilledScenario = {
  id: 'multi-broker',
  title: 'Multiple broker failure',
  verdict: 'multi-broker',
  symptoms: ['Multiple Kafka brokers down', 'Cluster becomes unavailable', 'Topics inaccessible'],
  objectives: { rto: minutes(60), rpoRecords: 0 },
  flags: {
    gone: 'brokers that will never come back, as 3,4 or by name; their replicas move to other brokers',
    maxStarts: 'start at most this many brokers together; 1 starts them one by one (default: no limit)',
    parallelPods: 'recreate an OrderedReady StatefulSet for this run, so that its brokers can start in groups',
    ifNeeded: 'if every broker is up again, verify the cluster instead of refusing',
  },
  usages: [
    '--cluster prod --dry-run',
    '--cluster prod',
    '--cluster prod --if-needed',
    '--cluster prod --gone 3,4',
    '--cluster prod --parallel-pods --max-starts 5',
  ],
  diagnosis: { rules: [severalBrokersDownRule], applies: decideOnOutage },
  example: (now) => projectBrokersLost(now, (ids) => ids.slice(-countMajority(ids.length))),
  // In addition to the usual permissions on the platform, kdr may need to recreate a StatefulSet.
  need: () => 'recreate',
  drill: {
    faults: {
      'kill-two': { undoneOn: 'kubernetes' },
      'isr-apart': {},
      'lose-isr': { loses: true },
      'scale-to-zero': {},
    },
    usual: 'kill-two',
    revived: 'scale-to-zero',
  },
  outline: toOutline(MULTI_BROKER_STEPS),
  page: async () => (await import('./page.ts')).writeMultiBrokerPage,
  steps: async (sources) => {
    const { wireMultiBroker } = await import('./tasks.ts')
    return (options) => arrangeTasks(MULTI_BROKER_STEPS, wireMultiBroker(options, sources))
  },
}
