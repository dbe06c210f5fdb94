// Prepares the run of a scenario, whether it is new or resumed: its options, and the backups and pods that its steps
// use. A rebuild creates a completely lost cluster again, and restores a backup into it.

import {
  findNewestBackedUpLogs,
  findNewestSurveyedLogs,
  readSurveysBeforeOutage,
} from '../../backup/choose/newest-logs.ts'
import { findPartitionBackups } from '../../backup/choose/partition-backups.ts'
import type { TopicLoad } from '../../backup/resets/loaded-topics.ts'
import { pick } from '../../collections.ts'
import { hasCode } from '../../errors.ts'
import type { Survey } from '../../model/survey.ts'
import { isFromColleague } from '../../report/history.ts'
import {
  loadRunbook,
  NO_SCENARIO_SOURCES,
  type RecoveryOptions,
  type ScenarioSources,
} from '../../scenarios/shared/scenario.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { openRecoveryStore, openRestoreSources, releaseLeasesOfEndedRun } from '../backups.ts'
import { noteDifferencesOfMissingNodes } from '../compare-deployment.ts'
import { compareWithStore } from '../diagnose/evidence.ts'
import type { OperationPorts } from '../ports.ts'
import type { RecoveryPlan } from '../requests.ts'
import { readPastRestoreOptions, shareRestoreRecord } from '../restore/records.ts'
import type { PreparedRun, RunScope } from '../run.ts'
import type { World } from '../world.ts'
import { nameDeletedTopics } from './deleted-since.ts'
import { openGroupFindings } from './group-findings.ts'
import { buildResumedOptions, buildScenarioOptions, confirmStoppedConnect, withClusterTitle } from './options.ts'

/**
 * Returns functions that find the newest backup and the newest saved snapshot of the cluster's state from before the
 * run `began`. A recovery compares the disks with these to detect lost records. A wrongly configured backup store must
 * not block the recovery of a broker, so its error fails only that comparison.
 */
const buildDiskRecoverySources = (ports: OperationPorts, world: World, began: Instant): ScenarioSources => {
  const [cluster, { clock }] = [world.name, world.ports]
  const compare = (now: Survey) => compareWithStore(ports, world, now, ports.interrupt.signal)
  const ofVolumes = world.ports.platform.rebuild?.planMissingSets && {
    findStoredClusterId: async (signal: AbortSignal) =>
      (await import('./choose-backup.ts')).readStoredClusterId(ports, world, signal),
  }
  try {
    const chosen = ports.stores.choose()
    return {
      ...NO_SCENARIO_SOURCES,
      ...ofVolumes,
      compareWithStore: compare,
      useStore: (work) => chosen.use(work),
      findNewestBackup: (clusterId, signal) =>
        chosen.use((store) => findNewestBackedUpLogs(store, clusterId, { began, now: clock.now() }, signal)),
      findPartitionBackups: (...request) => chosen.use((store) => findPartitionBackups(store, ...request)),
      findNewestSurvey: (clusterId, signal) =>
        chosen.use((store) => findNewestSurveyedLogs(store, { cluster, clusterId }, began, signal)),
      findStatesBeforeOutage: (signal) =>
        chosen.use((store) => readSurveysBeforeOutage(store, cluster, { began, now: clock.now() }, signal)),
    }
  } catch (error) {
    return {
      ...NO_SCENARIO_SOURCES,
      ...(!hasCode(error, 'no-store') && {
        ...ofVolumes,
        findNewestBackup: () => Promise.reject(error),
        findPartitionBackups: () => Promise.reject(error),
        compareWithStore: compare,
      }),
    }
  }
}

const loadRebuild = () => import('./rebuild-options.ts')

const buildOptions = async (
  { ports, resumed, dryRun }: RunScope,
  world: World,
  { scenario, choices, assumesFailure }: RecoveryPlan,
): Promise<RecoveryOptions> => {
  if (resumed) {
    const options = await buildResumedOptions(resumed.replayed?.options, world.settings, scenario)
    if (options.rebuild) await (await loadRebuild()).resumeRebuild(ports, world, options.rebuild)
    return options
  }
  const { backup, data } = choices
  const { measuredLoads: _, ...retention } =
    data && scenario.id === 'topic' ? await readPastRestoreOptions(ports, ports.stores.at(data.store)) : {}
  return buildScenarioOptions(world.settings, choices, {
    ...pick(choices, ['schemas', 'snapshot']),
    ...(data && {
      data: { ...(await nameDeletedTopics(ports, world, data)), ...retention },
    }),
    // For the recovery of the Schema Registry, a backup supplies the file of the schemas.
    ...(backup !== undefined &&
      'schemas' in scenario.flags && { schemas: await ports.saveBackupSchemas(world, backup) }),
    ...(scenario.rebuilds && {
      rebuild: await (await loadRebuild()).buildRebuildOptions(ports, world, choices, dryRun, assumesFailure),
    }),
  })
}

/** Uses the locally configured deployment files if those that a colleague's run names are not on this machine. */
const relocateDeployment = (
  { exists }: OperationPorts,
  { settings }: World,
  options: RecoveryOptions,
): RecoveryOptions => {
  const { rebuild } = options
  const deployment = settings.rebuild?.deployment ?? []
  const isMoved = rebuild !== undefined && deployment.length > 0 && !rebuild.deployment.every(exists)
  return isMoved ? { ...options, rebuild: { ...rebuild, deployment } } : options
}

export const prepareRecovery = async (scope: RunScope, plan: RecoveryPlan): Promise<PreparedRun<RecoveryOptions>> => {
  const { ports, resumed } = scope
  const { scenario, store, assumesFailure } = plan
  // If containers are gone, only the backup store of the run still knows which roles they had.
  const withStoreOfRun = store === undefined ? ports : ports.select({ store })
  const world = scope.keep(await withStoreOfRun.openWorld(scope.access, scenario.rebuilds))
  const session = await scope.openSession(world, plan)
  const began = resumed?.started ? parseInstant(resumed.started.at) : world.ports.clock.now()
  const options = await buildOptions(scope, world, plan)
  const amend = (journalled: RecoveryOptions) => {
    const located = resumed && isFromColleague(resumed) ? relocateDeployment(ports, world, journalled) : journalled
    return plan.connectStopped ? confirmStoppedConnect(located) : located
  }
  const { data, rebuild } = options
  // The name of a backup of the schemas may be a path in another store.
  const given = resumed || options.schemas === null ? undefined : plan.choices.backup
  const where = rebuild?.backup?.store ?? (data?.store || store) ?? (given && ports.stores.choose(given).where)
  const run = { world, session, options, need: scenario.need(options), assumesFailure, amend, stores: { where } }

  if (rebuild?.backup) {
    const { backup } = rebuild
    // On Kubernetes, even a run without pods must read their markers: the pods of an earlier run may still be loading.
    const isShared = backup.pods !== undefined || world.settings.platform.kind === 'kubernetes'
    const {
      sources,
      shared: _,
      ...opened
    } = await openRestoreSources(scope, run, backup, { isShared, isRebuild: true })
    const { withNextBestBackupHint } = await import('./choose-backup.ts')
    const runbook = await loadRunbook(scenario, {
      ...sources,
      archives: withNextBestBackupHint(sources.archives, ports, world, backup),
      passwordOf: world.settings.scramPassword ?? NO_SCENARIO_SOURCES.passwordOf,
    })
    return { ...run, ...opened, runbook }
  }
  // `data` has the options for recovering one topic or group. Without it, the scenario repairs nodes.
  if (data === undefined) {
    if (rebuild === undefined && world.ports.platform.rebuild?.facts !== undefined)
      await noteDifferencesOfMissingNodes(withStoreOfRun, world)
    const { stateBeforeFault: survey } = plan
    const sources = {
      ...buildDiskRecoverySources(withStoreOfRun, world, began),
      ...(survey && { findStatesBeforeOutage: async () => [{ survey, nextAt: survey.takenAt }] }),
    }
    return { ...run, runbook: await loadRunbook(withClusterTitle(scenario, world), sources) }
  }
  if (data.afterLoss !== undefined) {
    const readGroupFindings = openGroupFindings(ports, world, data)
    return { ...run, runbook: await loadRunbook(scenario, { ...NO_SCENARIO_SOURCES, readGroupFindings }) }
  }
  const openStore = openRecoveryStore(scope, () => ports.stores.at(data.store), { getOwner: scope.getRun })
  const noteLosses = (loaded: TopicLoad) => ports.noteTopicRestore(world, data.store, loaded)
  return {
    ...run,
    runbook: await loadRunbook(scenario, { ...NO_SCENARIO_SOURCES, openStore, noteLosses }),
    readsEarlierRun: data.fromRun !== undefined,
    conclude: async (result) => {
      await shareRestoreRecord(ports, data.store, result.run)
      return releaseLeasesOfEndedRun(ports, data.store, result)
    },
  }
}
