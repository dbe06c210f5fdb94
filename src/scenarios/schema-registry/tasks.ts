// Builds the tasks of the Schema Registry's recovery, which steps.ts arranges into numbered steps.
//
// The "manifest" is the saved list of schemas, which the operator names with `--schemas` or `--backup`. Lost schemas
// come back from it in one of two ways. A "replay" appends its records to the registry's topic. An "import" sends its
// schemas through the registry's REST API, if the manifest has no records or kdr may not write to the topic.

import { createReceipt } from '../../engine/task.ts'
import { registryDependencyGuard } from '../../judgement/guards/registry.ts'
import { checkRegistryHealth } from '../../judgement/registry-health.ts'
import { subtractSchemas } from '../../judgement/schema-registry.ts'
import type { StoreComparer } from '../../judgement/store-evidence.ts'
import type { Survey } from '../../model/survey.ts'
import type { WriteTest } from '../../model/write-test.ts'
import { sendCanaryRecords } from '../../steps/canary.ts'
import { createLossMeter, requireFullBaseline } from '../../steps/checks/loss-meter.ts'
import { checkStability, recordPriorProblems, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import {
  captureRegistryEvidence,
  checkSchemaLoss,
  chooseSchemaRestore,
  identifyRegistryFailure,
  loadManifestRecords,
  withSchemasRestored,
} from '../../steps/registry/assess.ts'
import { checkBackupSchemas } from '../../steps/registry/compare-backup.ts'
import { importSchemaManifest, leaveImportMode } from '../../steps/registry/import.ts'
import { probeSchemaRegistry } from '../../steps/registry/probe.ts'
import { checkLeaderSettings } from '../../steps/registry/recoverable.ts'
import { replaySchemas } from '../../steps/registry/replay.ts'
import { compactSchemasTopic, replaceSchemasTopic } from '../../steps/registry/reshape.ts'
import {
  checkAdvertisedUrls,
  checkRegistryDependencies,
  rollRegistryInstances,
  waitForRegistry,
} from '../../steps/registry/restart.ts'
import { restartUnwritableInstances, testWritesFirst } from '../../steps/registry/unwritable.ts'
import { createReplicaDisks } from '../../steps/replicas/replica-disks.ts'
import type { RecoveryOptions } from '../shared/scenario.ts'
import { watchNodes } from '../shared/tasks.ts'

export type SchemaRegistryTasks = ReturnType<typeof wireSchemaRegistry>

export const wireSchemaRegistry = (options: RecoveryOptions, compareWithStore?: StoreComparer) => {
  // A manifest takes the place of the configured backup.
  const compare = options.schemas === null ? compareWithStore : undefined
  const writeTest = createReceipt<WriteTest>()
  // The first decision finds out what is wrong with the registry, and which schemas it is `expected` to have.
  const failure = identifyRegistryFailure({ ...options, compare, writeTest })
  const schemaLoss = checkSchemaLoss(failure, compare)
  const replay = replaySchemas({
    id: 'replay-schemas',
    title: 'Write the records of the manifest into the topic',
    guards: [registryDependencyGuard()],
    expect: (now) => withSchemasRestored(now, failure),
    load: (world) => loadManifestRecords(world, failure, schemaLoss),
  })

  // A saved schema clashes with the registry if its id now means another schema. The replay leaves such a schema out
  // (`withheld`) unless the operator agrees to overwrite the id, so the verification does not expect it.
  const listExpected = () => subtractSchemas(failure.value().expected, replay.clashes.valueOrNull()?.withheld ?? [])

  const { thresholds, stability } = options
  // `disks` records the brokers' replicas, to measure a loss of records. This recovery restarts no broker.
  const disks = createReplicaDisks(() => [])
  const isRefilled = (topic: string) => {
    const loss = schemaLoss.valueOrNull()
    return failure.manifest !== null && loss?.how === 'replay' && loss.topic === topic
  }
  // The criteria by which the recovery is verified. `through` lists the brokers that kdr's test records must pass
  // through, and `before` gives the state of the cluster before the recovery, if there is one to compare with.
  const criteria = {
    through: () => [],
    before: failure.before,
    loss: createLossMeter(disks, { isRefilled }),
    thresholds,
    extraChecks: (now: Survey) =>
      checkRegistryHealth(now, listExpected(), { hasBackup: compare !== undefined, mustServe: failure.value().lost }),
    extraAspects: ['registry', 'schemas'] as const,
  }
  // The problems that the cluster had before the run are recorded, to tell them from those that the run leaves.
  const priorProblems = recordPriorProblems(criteria)
  const watchedNodes = { brokers: () => [], registries: true, priorProblems } as const

  return watchNodes(watchedNodes, {
    findFailure: [testWritesFirst(writeTest), failure.step],
    recordState: [priorProblems.step, requireFullBaseline(disks.record('record-replicas'), failure.before)],
    saveEvidence: captureRegistryEvidence(failure).step,

    checkDependencies: checkRegistryDependencies(failure),
    checkAdvertisedUrls: checkAdvertisedUrls(),
    checkSchemaLoss: schemaLoss.step,

    repairTopic: [replaceSchemasTopic(failure), compactSchemasTopic()],
    restartAndRestore: chooseSchemaRestore(schemaLoss, {
      none: [rollRegistryInstances('restart-registry', failure)],
      replay: [...replay.steps, rollRegistryInstances('start-registry', failure)],
      import: [
        rollRegistryInstances('restart-for-import', failure),
        waitForRegistry('await-for-import'),
        ...importSchemaManifest(failure),
      ],
    }),
    waitForRegistry: [checkLeaderSettings(), waitForRegistry('await-registry')],
    leaveImportMode: leaveImportMode(failure, schemaLoss),

    restartUnwritable: restartUnwritableInstances(failure),
    compareWithBackup: compare === undefined ? [] : [checkBackupSchemas(compare)],
    probeRegistry: probeSchemaRegistry(failure.manifest),
    sendCanary: sendCanaryRecords(criteria),
    verify: verifyRecovery({ ...criteria, priorProblems }),
    checkStability: checkStability({ ...criteria, priorProblems, interval: stability, roles: ['schema-registry'] }),
  })
}
