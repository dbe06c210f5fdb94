// The diagnosis table: the rules of all scenarios and the rules that no scenario repairs, in the order in which the
// diagnosis evaluates them.

import type { StepResolution } from '../../engine/step.ts'
import { DEPENDENCY_LAYERS, type Diagnosis, type Survey } from '../../model/survey.ts'
import { clientsAtRiskRule } from './at-risk.ts'
import { rejectedSettingsRule } from './rejected-settings.ts'
import type { DiagnosisRule, DiagnosisTableRule } from './rules.ts'
import { applicationFailureRule, connectFailureRule } from './services.ts'
import { unfinishedRestoreRule } from './unfinished-restore.ts'

/**
 * Whether a scenario applies, by the function with which its first step decides. `broker`: the value of `--broker`.
 * After `unknown`, a recovery looks again and reads more, so only `blocked` keeps the diagnosis from naming it.
 */
export type ScenarioDecision = (now: Survey, diagnosis: Diagnosis, broker: number | null) => StepResolution<unknown>

export interface ScenarioDiagnosis {
  readonly rules: readonly DiagnosisRule[]
  readonly applies: ScenarioDecision
}

/** What the table needs of a scenario. */
interface DiagnosableScenario {
  readonly id: string
  readonly diagnosis: ScenarioDiagnosis | null
  /** The scenario's flags by name. If it has `broker`, the advice names the broker. */
  readonly flags: object
}

export interface DiagnosisTable {
  /** The first rule that holds gives the verdict. */
  readonly rows: readonly DiagnosisTableRule[]
  /** Scenarios with the flag `--broker`. */
  readonly scenariosWithBrokerFlag: ReadonlySet<string>
  /** Scenarios with the flag `--if-needed`. */
  readonly scenariosWithIfNeededFlag: ReadonlySet<string>
  /** By the scenario's id. */
  readonly decisions: ReadonlyMap<string, ScenarioDecision>
}

/** First what stops Kafka, then what endangers it, then what depends on it. */
const getRuleRank = ({ layer, serves }: DiagnosisRule): number =>
  layer === 'quorum' || layer === 'brokers' ? Number(serves === true) : DEPENDENCY_LAYERS.indexOf(layer)

/** Rules of the same rank keep the order of their scenarios. */
export const buildDiagnosisTable = (scenarios: readonly DiagnosableScenario[]): DiagnosisTable => {
  const own = scenarios.flatMap(({ id, diagnosis }) =>
    (diagnosis?.rules ?? []).map((rule): DiagnosisTableRule => ({ ...rule, scenario: id })),
  )
  const general = [rejectedSettingsRule, clientsAtRiskRule, connectFailureRule, applicationFailureRule]
  return {
    // A restore can only go on once every other problem of the brokers is repaired.
    rows: [...general, ...own, unfinishedRestoreRule].sort((one, other) => getRuleRank(one) - getRuleRank(other)),
    decisions: new Map(scenarios.flatMap(({ id, diagnosis }) => (diagnosis ? [[id, diagnosis.applies]] : []))),
    scenariosWithBrokerFlag: new Set(scenarios.flatMap(({ id, flags }) => ('broker' in flags ? [id] : []))),
    scenariosWithIfNeededFlag: new Set(scenarios.flatMap(({ id, flags }) => ('ifNeeded' in flags ? [id] : []))),
  }
}
