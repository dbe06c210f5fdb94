// Puts together what a rebuild does for the Schema Registry. That depends on where the registry runs:
// - On the platform, kdr saves its memory, stops it, starts it on the restored topic, and verifies it.
// - If a person has stopped it, kdr leaves it stopped, and the ending says how to start it.
// - Outside the platform, kdr saves its memory too, and the ending says whether to start or restart it.

import { createReceipt } from '../../engine/task.ts'
import { checkRegistryHealth } from '../../judgement/registry-health.ts'
import {
  findDependencyProblem,
  getRegistryView,
  listLeaderFirst,
  REGISTRY_STARTUP_MS,
} from '../../judgement/schema-registry.ts'
import { isKnownTrue } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { WriteTest } from '../../model/write-test.ts'
import {
  type ApplicationHealthUrls,
  type ApplicationsDecision,
  restartsRegistry,
  startApplications,
} from '../applications/applications.ts'
import { omitSwitchedOffInstances } from '../applications/switched-off.ts'
import { testWrites } from '../checks/write-test.ts'
import { probeSchemaRegistry } from '../registry/probe.ts'
import type { SavedSchemasLoader } from '../registry/replay.ts'
import { reportRegistryState } from '../registry/report-state.ts'
import { saveRegistryMemory } from '../registry/save-memory.ts'
import type { RestoreContext } from '../restore/context.ts'
import { checkSchemasOfRestore, loadBackupSchemas, restoreSchemas } from '../restore/schemas.ts'

export const planRegistryRebuild = (
  restore: RestoreContext,
  applications: ApplicationsDecision,
  healthUrls: ApplicationHealthUrls,
) => {
  const isRestarted = () => restartsRegistry(applications)
  const listSwitchedOff = () =>
    applications
      .value()
      .applications.flatMap(({ name, role, count }) => (role === 'schema-registry' && count === null ? name : []))
  // If the backup lacks the registry's topic, the memory of an instance has the only copy of every schema.
  const loadOrEmpty: SavedSchemasLoader = async (world, signal) => {
    const backup = await loadBackupSchemas(restore)(world, signal)
    const topic = getRegistryView(await world.survey([]))?.topic
    return backup ?? (topic === undefined ? null : { topic, records: [] })
  }
  const memory = saveRegistryMemory(loadOrEmpty, isRestarted)
  const loadBase: SavedSchemasLoader = (world, signal) =>
    (memory.valueOrNull()?.exportPath ? loadOrEmpty : loadBackupSchemas(restore))(world, signal)
  // A registry that has just started may take no write for longer than after an ordinary election.
  const retryFor = REGISTRY_STARTUP_MS

  // This test is for a registry that has come back without kdr. Its failure does not keep the applications waiting.
  const writeTest = createReceipt<WriteTest>()
  const testOtherRegistry = testWrites({
    id: 'test-registry-writes',
    of: 'registry',
    receipt: writeTest,
    retryFor,
    select: (now) => {
      const { survivors, unread } = memory.value()
      const answering = listLeaderFirst(now).filter(({ reads }) => isKnownTrue(reads))
      const isFresh = !isRestarted() && survivors.length + unread.length === 0 && findDependencyProblem(now) === null
      return isFresh && answering.length > 0 ? answering : { nothing: 'no Schema Registry has started without kdr' }
    },
  })

  return {
    memory,
    start: [
      ...restoreSchemas(restore, memory, loadBase),
      startApplications('schema-registry', applications, healthUrls),
      probeSchemaRegistry(null, {
        skipReason: () => (isRestarted() ? null : 'kdr has started no Schema Registry'),
        retryFor,
      }),
      testOtherRegistry,
      checkSchemasOfRestore(restore, isRestarted),
      reportRegistryState({ memory, isRestarted, listSwitchedOff, writeTest }),
    ],
    checkHealth: (now: Survey) => (isRestarted() ? checkRegistryHealth(omitSwitchedOffInstances(now), []) : []),
  }
}
