// The diagnosis table: the rules of all scenarios and the rules that no scenario repairs, in the order in which the
// diagnosis evaluates them.

import type { TaskResolution } from '../../engine/task.ts'
import { DEPENDENCY_LAYERS, type Diagnosis, type Survey } from '../../model/survey.ts'
import { clientsAtRiskRule } from './at-risk.ts'
import { crashingRegistryRule, crashingServerRule } from './crashing-nodes.ts'
import { falseHealthRule } from './false-health.ts'
import { orphanedPodsRule } from './missing-sets.ts'
import { rejectedSettingsRule } from './rejected-settings.ts'
import type { DiagnosisRule, DiagnosisTableRule } from './rules.ts'
import { applicationFailureRule, connectFailureRule } from './services.ts'
import { trimmedReplicaRule } from './trimmed-replicas.ts'
import { unfinishedRestoreRule } from './unfinished-restore.ts'

/**
 * Says whether a recovery scenario would agree to run. It is the same function that the scenario's first step uses, and
 * `broker` is the value of `--broker`. If the answer is `blocked`, the diagnosis does not advise the scenario. If it is
 * `unknown`, the diagnosis still does, because the recovery reads more of the cluster and may then know.
 */
export type ScenarioDecision = (now: Survey, diagnosis: Diagnosis, broker: number | null) => TaskResolution<unknown>

export interface ScenarioDiagnosis {
  readonly rules: readonly DiagnosisRule[]
  readonly applies: ScenarioDecision
}

/** The parts of a recovery scenario that the table is built from. */
interface DiagnosableScenario {
  readonly id: string
  readonly verdict: string
  readonly diagnosis: ScenarioDiagnosis | null
  /** The scenario's flags by name. If a recovery of a failed broker has `broker`, the advice names the broker. */
  readonly flags: object
}

export interface DiagnosisTable {
  /** The first rule that holds gives the verdict. */
  readonly rows: readonly DiagnosisTableRule[]
  /** Scenarios whose flag `--broker` names the failed broker. */
  readonly scenariosWithBrokerFlag: ReadonlySet<string>
  /** Scenarios with the flag `--if-needed`. */
  readonly scenariosWithIfNeededFlag: ReadonlySet<string>
  /** The function that says whether a scenario would agree to run, by the scenario's id. */
  readonly decisions: ReadonlyMap<string, ScenarioDecision>
}

/**
 * Ranks first the problems that stop Kafka, then those that endanger it, then those of services that depend on it.
 * `serves` marks a problem with which clients still work.
 */
const getRuleRank = ({ layer, serves }: DiagnosisRule): number =>
  layer === 'quorum' || layer === 'brokers' ? Number(serves === true) : DEPENDENCY_LAYERS.indexOf(layer)

/** Builds the table from the scenarios. Rules of the same rank keep the order of their scenarios. */
export const buildDiagnosisTable = (scenarios: readonly DiagnosableScenario[]): DiagnosisTable => {
  const scenarioRules = scenarios.flatMap(({ id, diagnosis }) =>
    (diagnosis?.rules ?? []).map((rule): DiagnosisTableRule => ({ ...rule, scenario: id })),
  )
  const general = [
    rejectedSettingsRule,
    crashingServerRule,
    clientsAtRiskRule,
    connectFailureRule,
    applicationFailureRule,
  ]
  return {
    // A restore can only be resumed once the problems before its rule are repaired. Trimmed replicas come last, because
    // the diagnosis names them beside any other problem.
    rows: [
      ...general,
      ...scenarioRules,
      crashingRegistryRule,
      falseHealthRule,
      orphanedPodsRule,
      unfinishedRestoreRule,
      trimmedReplicaRule,
    ].sort((one, other) => getRuleRank(one) - getRuleRank(other)),
    decisions: new Map(scenarios.flatMap(({ id, diagnosis }) => (diagnosis ? [[id, diagnosis.applies]] : []))),
    scenariosWithBrokerFlag: new Set(
      scenarios.flatMap(({ id, verdict, flags }) => ('broker' in flags && verdict === 'single-broker' ? [id] : [])),
    ),
    scenariosWithIfNeededFlag: new Set(scenarios.flatMap(({ id, flags }) => ('ifNeeded' in flags ? [id] : []))),
  }
}
