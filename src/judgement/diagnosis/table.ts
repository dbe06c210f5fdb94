// The diagnosis table: the rules of all scenarios and the rules that no scenario repairs, in the order in which the
// diagnosis evaluates them.

import { DEPENDENCY_LAYERS } from '../../model/survey.ts'
import { clientsAtRiskRule } from './at-risk.ts'
import { rejectedSettingsRule } from './rejected-settings.ts'
import type { DiagnosisRule, DiagnosisTableRule } from './rules.ts'
import { applicationFailureRule, connectFailureRule } from './services.ts'

/** What the table needs of a scenario. */
interface DiagnosableScenario {
  readonly id: string
  readonly diagnosis: readonly DiagnosisRule[]
  /** The scenario's flags by name. If it has `broker`, the advice names the broker. */
  readonly flags: object
}

export interface DiagnosisTable {
  /** The first rule that holds gives the verdict. */
  readonly rows: readonly DiagnosisTableRule[]
  /** Scenarios with the flag `--broker`. */
  readonly scenariosWithBrokerFlag: ReadonlySet<string>
}

/** First what stops Kafka, then what endangers it, then what depends on it. */
const getRuleRank = ({ layer, serves }: DiagnosisRule): number =>
  layer === 'quorum' || layer === 'brokers' ? Number(serves === true) : DEPENDENCY_LAYERS.indexOf(layer)

/** Rules of the same rank keep the order of their scenarios. */
export const buildDiagnosisTable = (scenarios: readonly DiagnosableScenario[]): DiagnosisTable => {
  const own = scenarios.flatMap(({ id, diagnosis }) =>
    diagnosis.map((rule): DiagnosisTableRule => ({ ...rule, scenario: id })),
  )
  return {
    rows: [rejectedSettingsRule, clientsAtRiskRule, connectFailureRule, applicationFailureRule, ...own].sort(
      (one, other) => getRuleRank(one) - getRuleRank(other),
    ),
    scenariosWithBrokerFlag: new Set(scenarios.flatMap(({ id, flags }) => ('broker' in flags ? [id] : []))),
  }
}
