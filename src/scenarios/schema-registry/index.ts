// Defines the scenario in which the Schema Registry fails, or schemas are lost. This file has its diagnosis rule, flags
// and drill, and steps.ts lists its steps.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import type { DiagnosisRule } from '../../judgement/diagnosis/rules.ts'
import { KEEP_REGISTRY_RUNNING, KEEP_SCHEMAS_TOPIC } from '../../judgement/diagnosis/warnings.ts'
import { diagnoseRegistry, findProvenDependencyProblem } from '../../judgement/schema-registry.ts'
import { resolveRecoverableRegistry } from '../../steps/registry/recoverable.ts'
import { projectRegistryLost } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { SCHEMA_REGISTRY_STEPS } from './steps.ts'

/**
 * Matches if the Schema Registry fails. If `lacksKafka` is true, Kafka is too broken for the registry to work, and the
 * diagnosis reports the registry's failure as a consequence.
 */
const registryFailureRule: DiagnosisRule = {
  layer: 'schema-registry',
  verdict: 'schema-registry',
  doNot: [KEEP_REGISTRY_RUNNING, KEEP_SCHEMAS_TOPIC],
  lacksKafka: (survey) => {
    const problem = findProvenDependencyProblem(survey)
    return problem !== null && problem.instead === undefined
  },
  evaluate: ({ survey, context }) => diagnoseRegistry(survey, context),
}

export const schemaRegistryScenario: DrilledScenario = {
  id: 'schema-registry',
  title: 'Schema Registry failure',
  verdict: 'schema-registry',
  symptoms: [
    'Schema Registry unavailable',
    'Avro serialization or deserialization failures',
    'Applications unable to process events',
  ],
  objectives: { rto: minutes(20), rpoRecords: 0 },
  flags: {
    ifNeeded: 'if the registry works again, verify it instead of refusing',
    schemas: 'the file that kdr schemas export wrote',
    backup: 'take the schemas from this backup, or from the latest',
  },
  usages: [
    '--cluster prod --dry-run',
    '--cluster prod',
    '--cluster prod --if-needed',
    '--cluster prod --schemas schemas.json',
    '--cluster prod --backup latest',
  ],
  diagnosis: { rules: [registryFailureRule], applies: resolveRecoverableRegistry },
  example: (now) => projectRegistryLost(now),
  // kdr needs the permissions to restart and scale the registry on the platform.
  need: () => 'roll',
  aspects: ['schemas'],
  probesFirst: true,
  drill: {
    // Every recovery gets schemas that it could lose. The drill expects this scenario's verdict and a recovery,
    // unless a fault says otherwise:
    // - After `lose-schemas`, the diagnosis says `healthy`, because only an export shows that an empty registry has
    //   lost schemas. The drill `prepares` that export.
    // - After `kill-registry-reader`, it also says `healthy`, because only a write shows the failure.
    // - After `schemas-leaderless`, it is Kafka that needs the repair, so this recovery must refuse.
    faults: {
      'stop-registry': { prepares: 'schemas' },
      'kill-registry': { prepares: 'schemas' },
      'hang-registry': { prepares: 'schemas' },
      'kill-registry-reader': { verdict: 'healthy', prepares: 'schemas' },
      'lose-schemas': { verdict: 'healthy', prepares: 'schemas' },
      'schemas-leaderless': { verdict: 'single-broker', outcome: 'refused' },
    },
    usual: 'stop-registry',
    services: ['schema-registry'],
  },
  outline: toOutline(SCHEMA_REGISTRY_STEPS),
  page: async () => (await import('./page.ts')).writeSchemaRegistryPage,
  steps: async ({ compareWithStore }) => {
    const { wireSchemaRegistry } = await import('./tasks.ts')
    return (options) => arrangeTasks(SCHEMA_REGISTRY_STEPS, wireSchemaRegistry(options, compareWithStore))
  },
}
