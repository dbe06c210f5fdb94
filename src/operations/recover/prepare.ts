// Opens and closes everything that one run of `kdr recover` needs, whether it is new or resumed: its output and report,
// and the backups and pods that its steps use.
//
// A rebuild creates a completely lost cluster again, and restores a backup into it.

import { findNewestBackedUpLogs, findNewestSurveyedLogs } from '../../backup/choose/newest-logs.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import type { Invocation } from '../../cli/invocation.ts'
import type { SessionInvocation } from '../../cli/run/approval.ts'
import { compareWithStore } from '../../cli/run/evidence.ts'
import { openLoadSharing } from '../../cli/run/load-sharing.ts'
import { withClusterTitle } from '../../cli/run/scenario.ts'
import { openRunSession, type RunSession } from '../../cli/run/session.ts'
import {
  chooseBackupStore,
  chooseStoreByLocation,
  createLazyArchiveSource,
  openBackupStore,
  withStore,
} from '../../cli/wiring/backup-store.ts'
import { omitUndefined } from '../../collections.ts'
import type { RunResult } from '../../engine/interaction.ts'
import type { Runbook } from '../../engine/step.ts'
import { type ExitName, hasCode } from '../../errors.ts'
import type { Survey } from '../../model/survey.ts'
import {
  loadRunbook,
  NO_SCENARIO_SOURCES,
  type RecoveryOptions,
  type Scenario,
  type ScenarioSources,
} from '../../scenarios/scenario.ts'
import type { Instant } from '../../units.ts'
import { releaseLeasesOfEndedRun } from '../backups.ts'
import { createForecastWatch, shareRestoreRecord } from '../restore/records.ts'
import type { World } from '../world.ts'

/**
 * A function that executes a runbook. It must use the given `world`, because that has the lock which tells whether
 * another kdr has taken the run over.
 */
type RunbookRunner = (runbook: Runbook<RecoveryOptions>, world: World) => Promise<RunResult>

interface ScenarioSessionOptions {
  readonly dryRun?: boolean
  /** For a resumed run, `began` is when it first began, and `store` is the store that it was given. */
  readonly began?: Instant | undefined
  readonly store?: string | undefined
}

interface ScenarioRun extends ScenarioSessionOptions {
  readonly invocation: Invocation
  readonly world: World
  readonly entry: Scenario
  readonly session: RunSession
}

/**
 * Returns functions that find the newest backup and the newest saved snapshot of the cluster's state. A recovery
 * compares the disks with these to detect lost records. A wrongly configured backup store must not block the recovery
 * of a broker, so its error fails only that comparison.
 */
const buildDiskRecoverySources = ({
  invocation: given,
  world,
  began = world.ports.clock.now(),
  store,
}: ScenarioRun): ScenarioSources => {
  const [cluster, { clock }] = [world.name, world.ports]
  const invocation = { ...given, options: { ...given.options, ...omitUndefined({ store }) } }
  const compare = (now: Survey) => compareWithStore(invocation, world, now, invocation.interruption.signal)
  try {
    const chosen = chooseBackupStore(invocation)
    return {
      ...NO_SCENARIO_SOURCES,
      compareWithStore: compare,
      findNewestBackup: (clusterId, signal) =>
        withStore(chosen, (opened) => findNewestBackedUpLogs(opened, clusterId, { began, now: clock.now() }, signal)),
      findNewestSurvey: (clusterId, signal) =>
        withStore(chosen, (opened) => findNewestSurveyedLogs(opened, { cluster, clusterId }, began, signal)),
    }
  } catch (error) {
    return {
      ...NO_SCENARIO_SOURCES,
      ...(!hasCode(error, 'no-store') && { findNewestBackup: () => Promise.reject(error), compareWithStore: compare }),
    }
  }
}

/**
 * Prepares a rebuild for loading records in several pods, which coordinate through marker files in the backup store. On
 * Kubernetes, even a run without pods must read these files, because the pods of an earlier run may still be loading.
 */
const openRebuildSharing = async ({ invocation, world, session }: ScenarioRun, options: RestoreOptions) => {
  if (options.pods === undefined && world.settings.platform.kind !== 'kubernetes') return null
  const chosen = chooseStoreByLocation(invocation, options.store)
  const store = await openBackupStore(chosen, { create: false })
  try {
    const loadSharing = await openLoadSharing(invocation, world, { session, chosen, store, options, isRebuild: true })
    return { ...loadSharing, close: () => loadSharing.close().finally(() => store.close()) }
  } catch (error) {
    await store.close()
    throw error
  }
}

/** Runs a rebuild with its backup, and afterwards saves its summary and lets the backup be pruned again. */
const runRebuild = async (run: ScenarioRun, backup: RestoreOptions, use: RunbookRunner): Promise<RunResult> => {
  const { invocation, world, entry } = run
  const getOwner = run.session.getRun
  const { withNextBestBackupHint } = await import('./choose-backup.ts')
  const archives = createLazyArchiveSource(invocation, backup.store, getOwner)
  const { openStore, close } = (await import('../../cli/run/data-recovery.ts')).createLazyRecoveryStore(
    invocation,
    backup.store,
    {
      getOwner,
    },
  )
  const loadSharing = await openRebuildSharing(run, backup)

  try {
    const sources = {
      openStore,
      archives: withNextBestBackupHint(archives, invocation, world, backup),
      passwordOf: world.settings.scramPassword ?? NO_SCENARIO_SOURCES.passwordOf,
      ...(loadSharing && { sharing: loadSharing.sharing }),
    }
    const result = await use(await loadRunbook(entry, sources), { ...world, lock: loadSharing?.lock ?? world.lock })
    await shareRestoreRecord(invocation, backup.store, result.run)
    await releaseLeasesOfEndedRun(invocation, backup.store, result.run)
    return result
  } finally {
    await Promise.all([loadSharing?.close(), archives.close(), close()])
  }
}

/** Opens the backups that this kind of recovery needs, and calls `use` with its runbook. */
const runScenario = async (run: ScenarioRun, { data, rebuild }: RecoveryOptions, use: RunbookRunner) => {
  const { invocation, world, entry } = run
  if (rebuild?.backup) return runRebuild(run, rebuild.backup, use)
  // `data` has the options for recovering one topic or group. Without it, the scenario repairs nodes.
  if (data === undefined)
    return use(await loadRunbook(withClusterTitle(entry, world), buildDiskRecoverySources(run)), world)

  const { createLazyRecoveryStore } = await import('../../cli/run/data-recovery.ts')
  const { openStore, close } = createLazyRecoveryStore(invocation, data.store, { getOwner: run.session.getRun })
  const result = await use(await loadRunbook(entry, { ...NO_SCENARIO_SOURCES, openStore }), world).finally(close)
  await releaseLeasesOfEndedRun(invocation, data.store, result.run)
  return result
}

/** Opens the session for the scenario `entry`, with the report that fits it. Its `run` executes the recovery. */
export const openScenarioSession = async (
  invocation: SessionInvocation,
  world: World,
  entry: Scenario,
  given: ScenarioSessionOptions,
) => {
  const { columns } = invocation.terminal
  const forecast = createForecastWatch()
  const report = entry.rebuilds
    ? forecast.addTo((await import('../../cli/run/data-recovery.ts')).createRebuildReporter(columns))
    : entry.subject && (await import('../../cli/run/data-recovery.ts')).createDataRecoveryReporter(invocation.terminal)
  const session = await openRunSession(invocation, world, given.dryRun === true, report)

  return {
    ...session,
    /** Calls `use` with the scenario's runbook, closes what its steps have used, and prints the result. */
    run: async (options: RecoveryOptions, use: RunbookRunner): Promise<ExitName> => {
      const useAndWatch: RunbookRunner = entry.rebuilds
        ? (runbook, runWorld) => use(forecast.watch(runbook), runWorld)
        : use
      return session.finish(await runScenario({ ...given, invocation, world, entry, session }, options, useAndWatch))
    },
  }
}
