// kdr schemas export [file]: writes every subject, version and id of the Schema Registry, and the records of its topic,
// to one file. Only the owner can read the file. kdr overwrites an existing file only with --overwrite.

import fs from 'node:fs'
import { resolve } from 'node:path'
import { serializeSchemaManifest } from '../../../backup/format/schema-manifest.ts'
import { type ExitName, KdrError, usageError } from '../../../errors.ts'
import { explainUnreachable } from '../../../judgement/diagnosis/unreachable.ts'
import { kdr } from '../../../model/advice.ts'
import { claimGoodNews, toEvidence } from '../../../model/evidence.ts'
import { valueForDisplay } from '../../../model/known.ts'
import type { SchemaManifest } from '../../../model/schema-registry.ts'
import { seconds } from '../../../units.ts'
import { CLUSTER_FLAGS } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { fileExistsError, writeOutputFile } from '../../output/atomic-file.ts'
import { surveyAllAspects, withWorld } from '../../wiring/world.ts'

export const spec = defineCommand({
  flags: { '--overwrite': 'replace an existing file', ...CLUSTER_FLAGS },
  examples: ['kdr schemas export', 'kdr schemas export schemas.json --cluster prod'],
})

/** The timeout is long enough to read thousands of schema versions through a tunnel. */
const EXPORT_TIMEOUT_MS = seconds(300)

const buildExportFileName = (cluster: string, { takenAt }: SchemaManifest): string =>
  `schemas-${cluster.replaceAll(/[^\w.-]+/g, '-')}-${takenAt.replaceAll(':', '').replace(/\.\d+/, '')}.json`

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { terminal, interruption, args } = invocation
  const { overwrite = false } = invocation.options
  const [named] = args
  // Check the file first, because reading the registry may take minutes.
  if (named !== undefined && !overwrite && fs.existsSync(resolve(named)))
    throw fileExistsError(resolve(named), undefined)

  return withWorld(invocation, 'read', async (world) => {
    const survey = await surveyAllAspects(world, interruption.signal)
    if (!survey.registry.known)
      throw new KdrError(`kdr could not see the Schema Registry: ${survey.registry.why}`, {
        code: 'nothing-seen',
        exit: 'unknown',
        hint: explainUnreachable(survey)?.advice ?? kdr('doctor'),
      })

    const view = survey.registry.value
    if (view === null)
      throw usageError(
        `kdr knows no Schema Registry of ${world.name}`,
        `set clusters.${world.name}.schemaRegistry.urls`,
        'no-registry',
      )

    const { exportSchemas } = await import('../../../survey/export-schemas.ts')
    const clusterId = valueForDisplay(survey.clusterId, null)
    const manifest = await exportSchemas(
      world.ports,
      view,
      clusterId,
      world.ports.clock.deadline(EXPORT_TIMEOUT_MS, interruption.signal),
    )

    const path = resolve(named ?? buildExportFileName(world.name, manifest))
    writeOutputFile(path, serializeSchemaManifest(manifest), overwrite)
    const subjects = new Set(manifest.versions.map(({ subject }) => subject)).size
    const { versions } = manifest

    // An export without any version or record counts as incomplete, because a registry that has ever run has written to
    // its topic.
    const records = manifest.raw?.records.length ?? null
    const evidence = toEvidence(versions.length, 'schema version') ?? toEvidence(records ?? 0, 'record')
    const missing =
      evidence === null && manifest.missing.length === 0
        ? [`neither the registry nor ${view.topic} has any schema or record`]
        : manifest.missing
    const status = evidence !== null && missing.length === 0 ? claimGoodNews('complete', evidence) : 'incomplete'
    if (terminal.format === 'json')
      terminal.json({
        schema: 'kdr/schemas-export/1',
        file: path,
        subjects,
        versions: versions.length,
        records,
        complete: status === 'complete',
        missing,
      })
    else terminal.out(path)
    terminal.err(`${versions.length} versions of ${subjects} subjects`)
    for (const what of missing) terminal.err(`incomplete: ${what}`)
    return status === 'complete' ? 'ok' : 'backupIncomplete'
  })
}
