// The diagnosis rule for brokers that exit at every start because they reject their settings. Without this rule, a new
// cluster with a wrong setting would look lost, because it has empty disks and no quorum.
import { sumBy } from '../../collections.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, hasOldRevision, isNodeDown } from '../../model/node.ts'
import { plural } from '../../units.ts'
import { joinTruncatedNames } from '../findings.ts'
import { type DiagnosisTableRule, doesBrokerAnswer, RULE_NOT_APPLICABLE, ruleMatches, ruleUnknown } from './rules.ts'

/**
 * Returns the log line in which a broker rejects a setting. A broker that has started is ignored, because clients can
 * provoke such a line there.
 */
const findRejection = ({ signals }: ClusterNode): string | undefined => {
  if (!signals.known) return undefined
  const all = signals.value
  if (all.some(({ kind }) => kind === 'started' || kind === 'controlled-shutdown')) return undefined
  return all.findLast(({ kind }) => kind === 'bad-configuration')?.line
}

const hasRestarted = ({ state, restarts }: ClusterNode): boolean =>
  !isKnownAs(state, 'stopped') && restarts.known && restarts.value > 0

/**
 * Whether the broker is down with a rejected setting, and has no data. A stopped broker that has data does not count:
 * the broker's recovery handles it, and asks whether the settings were corrected.
 */
const hasNeverStarted = (node: ClusterNode): boolean =>
  isNodeDown(node) && findRejection(node) !== undefined && !node.volumes.some(({ state }) => isKnownAs(state, 'intact'))

export const rejectedSettingsRule: DiagnosisTableRule = {
  layer: 'brokers',
  verdict: 'multi-broker',
  blocksAllBrokers: true,
  scenario: null,
  instead: 'correct the setting that the log line names, and deploy the brokers again; or roll that change back',
  doNot: [],
  evaluate: ({ survey, ids }) => {
    if (!hasFacts(survey, 'members')) return ruleUnknown(explainUnread(survey, 'members').unknown)
    const nodes = listNodesWithRole(survey, 'broker')
    // Ignore pods on an old revision of the StatefulSet, because their settings have been changed since.
    const rejecting = nodes.filter((node) => !hasOldRevision(node) && findRejection(node) !== undefined)
    const [first] = rejecting
    const areAllFailing = nodes.every((node) => hasRestarted(node) || hasNeverStarted(node))
    if (doesBrokerAnswer(survey)) return RULE_NOT_APPLICABLE
    if (first === undefined || !areAllFailing) {
      const stillUnknown = nodes
        .filter(hasRestarted)
        .flatMap(({ signals }) => (signals.known ? [] : `whether the brokers reject their settings: ${signals.why}`))
      return { ...RULE_NOT_APPLICABLE, stillUnknown: stillUnknown.slice(0, 1) }
    }
    const restarts = sumBy(nodes, (node) => valueForDisplay(node.restarts, 0))
    const because =
      `no broker starts${restarts === 0 ? '' : ` (${plural(restarts, 'restart')} so far)`}. ` +
      `The log of ${first.name} says: ${findRejection(first)}`
    return ruleMatches('multi-broker', because, `log of ${joinTruncatedNames(rejecting)}`, ids)
  },
}
