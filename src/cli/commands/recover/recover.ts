// kdr recover <scenario>: runs the recovery, or its dry run.
import { resolve } from 'node:path'
import { parseSchemaManifest } from '../../../backup/format/schema-manifest.ts'
import type { ExitName } from '../../../errors.ts'
import { replayZooKeeperFiles } from '../../../model/zookeeper-data.ts'
import type { RecoveryOptions } from '../../../scenarios/scenario.ts'
import { getTextOption, type Invocation, isFlagSet } from '../../invocation.ts'
import { parseForcedGuards, parseGrants } from '../../run/approval.ts'
import { buildScenarioOptions, resolveScenario, validateScenarioFlags, withScenarioRunbook } from '../../run/scenario.ts'
import { buildRehearsalDeps, buildRunDeps, openRunSession } from '../../run/session.ts'
import { openLocalFileReader, openWorld } from '../../wiring/world.ts'

// The run keeps the paths and digests of these files.

/** Reads the `--schemas` file before the survey, so that a wrong file fails at once. Throws `file-unreadable`, `bad-manifest`. */
const readSchemasFlag = async (invocation: Invocation): Promise<RecoveryOptions['schemas']> => {
  const named = getTextOption(invocation, 'schemas')
  if (named === undefined) return null
  const path = resolve(named)
  const files = await openLocalFileReader()
  const text = await files.read(path)
  const { missing } = parseSchemaManifest(text, path)
  if (missing.length > 0) invocation.terminal.err(`note: ${path} is incomplete: ${missing.join('; ')}`)
  return { path, sha256: await files.digest(text) }
}

/** The same for `--snapshot`: one path, or several separated by commas. Throws `file-unreadable`, `bad-snapshot`. */
const readSnapshotFlag = async (invocation: Invocation): Promise<RecoveryOptions['snapshot']> => {
  const named = getTextOption(invocation, 'snapshot')
  if (named === undefined) return null
  const paths = named.split(',').map((path) => resolve(path))
  const { files, sha256 } = await (await openLocalFileReader()).readZooKeeperFiles(paths)
  replayZooKeeperFiles(files)
  return { paths, sha256 }
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const dryRun = isFlagSet(invocation, 'dryRun')
  const entry = await resolveScenario(invocation.args[0])
  // Checks the flags before the survey, so that a typing error fails at once.
  await validateScenarioFlags(entry, invocation.options)
  parseForcedGuards(invocation)
  parseGrants(invocation)
  const files = { schemas: await readSchemasFlag(invocation), snapshot: await readSnapshotFlag(invocation) }
  const world = await openWorld(invocation, dryRun ? 'read' : 'write')
  if (world.settings.platform.kind === 'none') return (await import('../show.ts')).printManualRecovery(invocation, world, entry).finally(() => world.close())
  const session = await openRunSession(invocation, world, dryRun)
  try {
    const rebuild = entry.rebuilds === true ? { rebuild: await (await import('./rebuild-options.ts')).buildRebuildOptions(invocation, world) } : {}
    const options = await buildScenarioOptions(world.settings, invocation.options, { ...files, ...rebuild })
    return await withScenarioRunbook(invocation, world, { entry, options }, async (scenario) => {
      if (dryRun) {
        const { rehearse } = await import('../../../engine/rehearsal.ts')
        return session.finish(await rehearse(buildRehearsalDeps(invocation, world, session, scenario, options)))
      }
      const { startRun } = await import('../../../engine/runner.ts')
      return session.finish(await startRun(await buildRunDeps(invocation, world, session, { scenario, options, need: entry.need(options) })))
    })
  } finally {
    session.close()
    await world.close()
  }
}
