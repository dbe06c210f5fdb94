// The steps for when the Schema Registry fails. kdr checks dependencies first, restarts only where that helps, and
// never registers schemas with new ids, because old records have old ids.
import { phase, type RunbookPart } from '../../engine/step.ts'
import { registryDependencyGuard } from '../../judgement/guards/registry.ts'
import { checkRegistryHealth } from '../../judgement/registry-health.ts'
import { subtractSchemas } from '../../judgement/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import { endWhenNodesFail } from '../../steps/brokers/second-failure.ts'
import { sendCanaryRecords } from '../../steps/checks/canary.ts'
import { createLossMeter } from '../../steps/checks/loss-meter.ts'
import { checkStability, recordPriorProblems, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import { createReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import {
  captureRegistryEvidence,
  checkSchemaLoss,
  chooseSchemaRestore,
  identifyRegistryFailure,
  loadManifestRecords,
  withSchemasRestored,
} from '../../steps/registry/assess.ts'
import { importSchemaManifest, leaveImportMode } from '../../steps/registry/import.ts'
import { probeSchemaRegistry } from '../../steps/registry/probe.ts'
import { replaySchemas } from '../../steps/registry/replay.ts'
import {
  checkAdvertisedUrls,
  checkRegistryDependencies,
  rollRegistryInstances,
  waitForRegistry,
} from '../../steps/registry/restart.ts'
import { buildInspectionPhase } from '../phases.ts'
import type { RecoveryOptions } from '../scenario.ts'

export const buildSchemaRegistrySteps = (options: RecoveryOptions): readonly RunbookPart[] => {
  const from = identifyRegistryFailure(options)
  const loss = checkSchemaLoss(from)
  const replay = replaySchemas({
    id: 'replay-schemas',
    title: 'Write the records of the manifest into the topic',
    guards: [registryDependencyGuard()],
    expect: (now) => withSchemasRestored(now, from),
    load: (world) => loadManifestRecords(world, from, loss),
  })
  const listExpected = () => subtractSchemas(from.value().expected, replay.clashes.valueOrNull()?.withheld ?? [])
  const { thresholds, stability } = options
  const disks = createReplicaDisks(() => [])
  const proof = {
    through: () => [],
    before: from.before,
    loss: createLossMeter(disks),
    thresholds,
    extraChecks: (now: Survey) => checkRegistryHealth(now, listExpected()),
    extraAspects: ['registry', 'schemas'] as const,
  }
  const priorProblems = recordPriorProblems(proof)
  return endWhenNodesFail(
    { brokers: () => [], registries: true, priorProblems },
    buildInspectionPhase(
      from.step,
      priorProblems.step,
      disks.record('record-replicas').step,
      captureRegistryEvidence(from).step,
      checkRegistryDependencies(),
      checkAdvertisedUrls(),
      loss.step,
    ),
    phase(
      'restore',
      'Bring the registry back',
      chooseSchemaRestore(loss, {
        none: [rollRegistryInstances('restart-registry', from)],
        replay: [...replay.steps, rollRegistryInstances('start-registry', from)],
        import: [
          rollRegistryInstances('restart-for-import', from),
          waitForRegistry('await-for-import'),
          ...importSchemaManifest(from),
        ],
      }),
      waitForRegistry('await-registry'),
      leaveImportMode(from, loss),
    ),
    phase(
      'verify',
      'Verify',
      probeSchemaRegistry(from.manifest),
      sendCanaryRecords(proof),
      verifyRecovery({ ...proof, priorProblems }),
      checkStability({ ...proof, priorProblems, interval: stability, roles: ['schema-registry'] }),
    ),
  )
}
