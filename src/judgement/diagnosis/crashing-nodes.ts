// The diagnosis rules for a node that runs at this moment, but has been crashing. It may be between two crashes, so
// the cluster is not healthy yet.
import { advise, kdr } from '../../model/advice.ts'
import { valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { Diagnosis, Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { pickCauseSignal } from '../brokers/exit-cause.ts'
import { listBrokersOnNodes } from '../survey-views.ts'
import { type DiagnosisTableRule, RULE_NOT_APPLICABLE, ruleMatches } from './rules.ts'

/** Without the nodes, other rules leave the diagnosis unknown. */
export const listCrashingNodes = ({ members }: Survey): readonly ClusterNode[] =>
  valueOrSafeChoice(members, []).filter(({ hasBeenCrashing }) => hasBeenCrashing)

export const describeCrashingNode = ({ name, restarts, previousExit }: ClusterNode): string => {
  const count = valueForDisplay(restarts, 0)
  const cause = previousExit && pickCauseSignal(valueForDisplay(previousExit.signals, []))?.line
  return (
    `${name} has been crashing${count === 0 ? '' : ` (${plural(count, 'restart')})`}, ` +
    `and has not served for the stability interval yet${cause === undefined ? '' : `. It last exited with: ${cause}`}`
  )
}

/** Whether every server runs, and only time can show whether those that have been crashing have healed. */
export const mayCrashAgain = (now: Survey, { verdict }: Pick<Diagnosis, 'verdict'>): boolean =>
  verdict === 'at-risk' && listCrashingNodes(now).length > 0

const buildCrashingRule = (layer: 'brokers' | 'schema-registry'): DiagnosisTableRule => ({
  layer,
  verdict: 'at-risk',
  serves: true,
  doNot: [],
  scenario: null,
  evaluate: ({ survey }) => {
    const node = listCrashingNodes(survey).find(
      ({ roles }) => roles.includes('schema-registry') === (layer === 'schema-registry'),
    )
    if (node === undefined) return RULE_NOT_APPLICABLE
    return {
      ...ruleMatches('at-risk', describeCrashingNode(node), survey.members.by, listBrokersOnNodes(survey, [node.name])),
      advice: advise`wait to see whether it stays up. ${kdr('recover')} does that, and recovers it if it exits again`,
    }
  },
})

export const crashingServerRule = buildCrashingRule('brokers')
export const crashingRegistryRule = buildCrashingRule('schema-registry')
