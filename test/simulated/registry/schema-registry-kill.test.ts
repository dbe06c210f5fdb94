// kill -9 of kdr around every effect of a registry's recovery, in each of its branches.
import type { Fault } from '../../../src/ports/faults.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { SAMPLE_VERSIONS } from '../../helpers/sample-schemas.ts'
import { listViolations } from '../harness.ts'
import { describeKillsAtChanges, type KillCase } from '../kill-and-resume.ts'
import { exportManifestFile, openWithSchemas } from '../registry-setup.ts'

/** Filled in again by every world, with the same content each time, because the seed is the same. */
const schemas = { path: '', sha256: '' }

const broken = (faults: readonly Fault[], raw: boolean) => async () => {
  const simulation = await openWithSchemas()
  Object.assign(schemas, (await exportManifestFile(simulation, raw)).file)
  for (const fault of faults) await simulation.faults.inject(fault, {}, NO_ABORT)
  return simulation
}

/** A restore of the schemas keeps exactly one live placeholder, 1,000 above the highest id. */
const listExpectedVersions = (faults: readonly Fault[]): string[] =>
  [...SAMPLE_VERSIONS, ...(faults.includes('lose-schemas') ? ['__kdr_reserved_ids 1012 1012'] : [])].sort()

const oneCase = (name: string, fault: Fault | readonly Fault[], raw: boolean): KillCase => ({
  name,
  broken: broken([fault].flat(), raw),
  given: { scenario: registryRunbook, schemas },
  // No record of a canary schema may be left either, and every version has its id.
  invariants: (simulation) => [
    ...listViolations(simulation),
    ...simulation.world
      .registries()
      .flatMap((versions, at) =>
        versions.toSorted().join() === listExpectedVersions([fault].flat()).join()
          ? []
          : [`registry${at + 1} serves ${versions.join(', ')}`],
      ),
  ],
})

describeKillsAtChanges([
  oneCase('one registry killed', 'kill-registry', true),
  oneCase('every registry stopped', 'stop-registry', true),
  oneCase('schemas lost, replayed', 'lose-schemas', true),
  oneCase('schemas lost and one registry down, replayed', ['lose-schemas', 'kill-registry'], true),
  oneCase('schemas lost, imported', 'lose-schemas', false),
])
