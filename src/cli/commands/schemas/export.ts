// kdr schemas export [file]: writes every subject, version and id of the Schema Registry, and the records of its topic, to one
// file. Only the owner can read the file. kdr overwrites an existing file only with --overwrite.
import fs from 'node:fs'
import { resolve } from 'node:path'
import { writeManifest } from '../../../backup/format/schema-manifest.ts'
import { type Exit, KdrError, usage } from '../../../errors.ts'
import { claim, examined } from '../../../model/evidence.ts'
import type { SchemaManifest } from '../../../model/schemas.ts'
import { seconds } from '../../../units.ts'
import { type Invocation, optionFlag } from '../../invocation.ts'
import { exists, writeWhole } from '../../output/whole-file.ts'
import { openWorld, surveyOnce } from '../../wiring/open-world.ts'

/** Enough for a registry with thousands of versions, through a tunnel. */
const PATIENCE = seconds(300)

const nameFor = (cluster: string, { takenAt }: SchemaManifest): string =>
  `schemas-${cluster.replaceAll(/[^\w.-]+/g, '-')}-${takenAt.replaceAll(':', '').replace(/\.\d+/, '')}.json`

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal, interruption, args } = invocation
  const overwrite = optionFlag(invocation, 'overwrite')
  const [named] = args
  // Checked first: reading the registry may take minutes.
  if (named !== undefined && !overwrite && fs.existsSync(resolve(named))) throw exists(resolve(named), undefined)
  const world = await openWorld(invocation, 'read')
  try {
    const survey = await surveyOnce(world, interruption.signal)
    if (!survey.registry.known)
      throw new KdrError(`kdr could not see the Schema Registry: ${survey.registry.why}`, { code: 'nothing-seen', exit: 'unknown', hint: 'kdr doctor' })
    const view = survey.registry.value
    if (view === null) throw usage(`kdr knows no Schema Registry of ${world.name}`, `set clusters.${world.name}.schemaRegistry.urls`, 'no-registry')
    const { exportSchemas } = await import('../../../survey/export-schemas.ts')
    const clusterId = survey.clusterId.known ? survey.clusterId.value : null
    const manifest = await exportSchemas(world.ports, view, clusterId, world.ports.clock.deadline(PATIENCE, interruption.signal))
    const path = resolve(named ?? nameFor(world.name, manifest))
    writeWhole(path, writeManifest(manifest), overwrite)
    const subjects = new Set(manifest.versions.map(({ subject }) => subject)).size
    const { versions } = manifest
    // A registry that ever ran has written to its topic. Without a version and without a record, the file proves nothing.
    const evidence = examined(versions.length, 'schema version') ?? examined(manifest.raw?.records.length ?? 0, 'record')
    const missing = evidence === null && manifest.missing.length === 0 ? [`neither the registry nor ${view.topic} has any schema or record`] : manifest.missing
    const status = evidence !== null && missing.length === 0 ? claim('complete', evidence) : 'incomplete'
    if (terminal.format === 'json')
      terminal.json({
        schema: 'kdr/schemas-export/1',
        file: path,
        subjects,
        versions: versions.length,
        records: manifest.raw?.records.length ?? null,
        complete: status === 'complete',
        missing,
      })
    else terminal.out(path)
    terminal.err(`${versions.length} versions of ${subjects} subjects${manifest.raw === null ? ', without the records of the topic' : ''}`)
    for (const what of missing) terminal.err(`incomplete: ${what}`)
    return status === 'complete' ? 'ok' : 'backupIncomplete'
  } finally {
    await world.close()
  }
}
