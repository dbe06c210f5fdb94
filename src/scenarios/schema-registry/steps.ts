// Lists the numbered steps of the Schema Registry's recovery. kdr checks Kafka first, and restarts the registry only
// where that helps. It never registers a schema under a new id, because old records refer to the old ids.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { SchemaRegistryTasks } from './tasks.ts'

const RESTORE = { id: 'restore', title: 'Bring the registry back' }

const step = defineNumberedSteps<SchemaRegistryTasks>()

export const SCHEMA_REGISTRY_STEPS = [
  step('check-registry', 'Check the Schema Registry', LOOK, (t) => [t.findFailure, t.recordState, t.saveEvidence]),
  step('check-schemas', 'Check Kafka and the stored schemas', LOOK, (t) => [
    t.checkDependencies,
    t.checkAdvertisedUrls,
    t.checkSchemaLoss,
  ]),
  step('restart-registry', 'Restart the registry and restore lost schemas', RESTORE, (t) => [
    t.repairTopic,
    t.restartAndRestore,
  ]),
  step('wait-for-registry', 'Wait until the registry answers', RESTORE, (t) => [
    t.waitForRegistry,
    t.leaveImportMode,
    t.restartUnwritable,
  ]),
  step('test-schemas', 'Test the schemas', VERIFY, (t) => [t.compareWithBackup, t.probeRegistry]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [t.sendCanary, t.verify, t.checkStability]),
]
