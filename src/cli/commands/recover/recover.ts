// kdr recover [scenario]: runs a recovery, or its dry run. Without a scenario, loop.ts diagnoses the cluster and
// chooses it.
//
// This file checks the flags, opens the cluster (`World`), builds the scenario's options, and hands them to the engine.

import { resolve } from 'node:path'
import { parseSchemaManifest } from '../../../backup/format/schema-manifest.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { kdr, type Message } from '../../../model/advice.ts'
import { replayZooKeeperFiles } from '../../../model/formats/zookeeper-data.ts'
import { openScenarioSession } from '../../../operations/recover/prepare.ts'
import type { World } from '../../../operations/world.ts'
import type { RecoveryOptions, Scenario } from '../../../scenarios/scenario.ts'
import { adviseOnNamespace } from '../../flags.ts'
import type { InvocationOf } from '../../invocation.ts'
import { isInClusterRequested } from '../../jobs/job-spec.ts'
import { parseForcedGuards, parseGrants } from '../../run/approval.ts'
import { openRestoreHistory } from '../../run/restore-history.ts'
import { buildScenarioOptions, resolveScenario, validateScenarioFlags } from '../../run/scenario.ts'
import { buildRehearsalDeps, buildRunDeps } from '../../run/session.ts'
import type { Terminal } from '../../terminal.ts'
import { openLocalFileReader, openWorld } from '../../wiring/world.ts'
import { spec } from './spec.ts'

export { spec }

export type RecoverInvocation = InvocationOf<typeof spec>

/**
 * Reads the `--schemas` file early, so that a wrong file fails at once. Returns its path and checksum, or null without
 * the flag.
 */
const readSchemasFlag = async (named: string | undefined, terminal: Terminal): Promise<RecoveryOptions['schemas']> => {
  if (named === undefined) return null
  const path = resolve(named)
  const files = await openLocalFileReader()
  const text = await files.read(path)
  const { missing } = parseSchemaManifest(text, path)
  if (missing.length > 0) terminal.err(`note: ${path} is incomplete: ${missing.join('; ')}`)
  return { path, sha256: await files.digest(text) }
}

/** Reads and checks the ZooKeeper files of `--snapshot`. Returns their paths and checksum, or null without the flag. */
const readSnapshotFlag = async (named: string | undefined): Promise<RecoveryOptions['snapshot']> => {
  if (named === undefined) return null
  const paths = named.split(',').map((path) => resolve(path))
  const { files, sha256 } = await (await openLocalFileReader()).readZooKeeperFiles(paths)
  replayZooKeeperFiles(files)
  return { paths, sha256 }
}

/** Guesses what the operator meant by an argument that this scenario does not take. */
const adviseOnStrayName = ({ id, subject, flags }: Scenario, name: string): Message => {
  if (subject === 'group') return kdr('recover', id, '--group', name)
  return 'broker' in flags && /^\d+$/.test(name) ? `write --broker ${name}` : kdr('recover', id, '--help')
}

/**
 * Runs the scenario that the command names. With --assume-failure, `assumed` is the cluster with the made-up failure.
 */
const recover = async (invocation: RecoverInvocation, assumed?: World): Promise<ExitName> => {
  const { dryRun = false, schemas, snapshot, backup } = invocation.options
  const scenario = resolveScenario(invocation.args[0], invocation.argv)
  // Check the flags first, so that a typing error fails before kdr reads the cluster.
  validateScenarioFlags(scenario, invocation.options)
  if (!isInClusterRequested(invocation) && invocation.options.workers !== undefined)
    throw usageError('--workers needs --in-cluster', 'add --in-cluster, or leave out --workers')

  const [, name] = invocation.args
  if (name !== undefined && scenario.subject !== 'topic')
    throw usageError(
      `${scenario.id} takes no name, but got ${name}`,
      adviseOnNamespace(invocation.argv, name) ?? adviseOnStrayName(scenario, name),
    )

  // A scenario with a `subject` recovers one topic or group from the backup store, and needs no platform.
  const data = scenario.subject && {
    data: (await import('../../run/data-recovery.ts')).buildDataOptions(invocation, scenario),
  }
  if (schemas !== undefined && backup !== undefined)
    throw usageError('--schemas and --backup contradict each other', 'use one of them')

  parseForcedGuards(invocation)
  parseGrants(invocation)
  const files = {
    schemas: await readSchemasFlag(schemas, invocation.terminal),
    snapshot: await readSnapshotFlag(snapshot),
  }
  const usesRebuildLogin = scenario.rebuilds === true
  const world = assumed ?? (await openWorld({ ...invocation, usesRebuildLogin }, dryRun ? 'read' : 'write'))
  // Without a platform, kdr cannot start or stop nodes. It prints the steps to do by hand instead.
  if (world.settings.platform.kind === 'none' && scenario.subject === undefined)
    return (await import('../show.ts')).printManualRecovery(invocation, world, scenario).finally(() => world.close())

  const session = await openScenarioSession(invocation, world, scenario, { dryRun })
  try {
    // For the recovery of the Schema Registry, --backup supplies the file that --schemas would name.
    if (backup !== undefined && 'schemas' in scenario.flags) {
      const { extractBackupSchemas } = await import('../../wiring/backup-schemas.ts')
      files.schemas = await readSchemasFlag(await extractBackupSchemas(invocation, world, backup), invocation.terminal)
    }

    const rebuild =
      scenario.rebuilds === true
        ? {
            rebuild: await (await import('../../../operations/recover/rebuild-options.ts')).buildRebuildOptions(
              invocation,
              world,
            ),
          }
        : {}
    const options = buildScenarioOptions(world.settings, invocation.options, { ...files, ...rebuild, ...data })

    return await session.run(options, async (runbook, runWorld) => {
      if (dryRun) {
        const { rehearse } = await import('../../../engine/rehearsal.ts')
        const deps = buildRehearsalDeps(invocation, world, session, runbook, options)
        const needsHistory = runbook.checkOtherRuns !== undefined && assumed === undefined
        const history = needsHistory ? await openRestoreHistory(invocation, world) : undefined
        return rehearse({ ...deps, history, assumesFailure: assumed !== undefined })
      }
      const { executeRun } = await import('../../../engine/runner.ts')
      return executeRun(
        await buildRunDeps(invocation, runWorld, session, { scenario: runbook, options, need: scenario.need(options) }),
      )
    })
  } finally {
    session.close()
    await world.close()
  }
}

export const run = async (given: RecoverInvocation): Promise<ExitName> => {
  if (given.args[0] === undefined) return (await import('./loop.ts')).runRecoveryLoop(given, recover)
  if (!given.options.assumeFailure) return recover(given)
  if (!given.options.dryRun) throw usageError('--assume-failure applies to a dry run only', 'add --dry-run')
  const { assumeFailure } = await import('./assume-failure.ts')
  const { invocation, world } = await assumeFailure(given, resolveScenario(given.args[0], given.argv))
  // The cluster is closed here, so that this also happens if `recover` rejects a flag before it uses the cluster.
  return recover(invocation, { ...world, close: async () => {} }).finally(world.close)
}
