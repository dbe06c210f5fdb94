// Builds the options of a rebuild, which creates a lost cluster again and restores a backup into it. They come from the
// operator's choices, or else from the configuration.
//
// The options name the exact backup, so that a resumed run restores the same one even if `latest` has changed. The
// deployment is the manifests or compose files from which the cluster is built. With `--gone`, the operator declares
// that nodes or directories are lost for good. "The old script" is the shell script that made backups before kdr.

import { basename, resolve } from 'node:path'
import { createContentsReader } from '../../backup/choose/candidate-contents.ts'
import { chooseRebuildBackup, UnusableBackupError } from '../../backup/choose/rebuild.ts'
import { withSources } from '../../backup/choose/sources.ts'
import { findMetadataEntry, METADATA_ENTRY_PATHS } from '../../backup/format/layout.ts'
import { withEarlyDeletions, withRebuildOmissions } from '../../backup/open/omissions.ts'
import { doubtIndex } from '../../backup/read/catalog-cache.ts'
import { openBackupChain } from '../../backup/read/chain.ts'
import { openRemainingChain } from '../../backup/read/chain-gaps.ts'
import { describeDeletedBackups, lookForDeletedBackups } from '../../backup/read/deleted-backups.ts'
import { openArchive } from '../../backup/read/read-archive.ts'
import { findRestorableMoment } from '../../backup/read/restorable-moment.ts'
import { findUnfinishedRebuild } from '../../backup/restore/earlier-loads.ts'
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../backup/restore/options.ts'
import { readPastRestores } from '../../backup/restore/past-restores.ts'
import { compact, omitUndefined } from '../../collections.ts'
import { KdrError, onKdrError, unlessAborted, usageError } from '../../errors.ts'
import { listNeededNodeIds } from '../../judgement/diagnosis/node-pools.ts'
import { COMPLETE_LOSS_ASPECTS, classifyCompleteLoss, type DeclaredLosses } from '../../judgement/loss/complete-loss.ts'
import { advise } from '../../model/advice.ts'
import { mayBeUnmounted } from '../../model/disks.ts'
import { describeMove, isSameLocation } from '../../model/location.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { RebuildQuery } from '../../model/rebuild.ts'
import { STANDARD_ASPECTS, type Survey } from '../../model/survey.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { RebuildOptions } from '../../scenarios/shared/scenario.ts'
import { type Millis, minutes, parseInstant, seconds } from '../../units.ts'
import { resolveBackupName } from '../backup-names.ts'
import { findStore } from '../backups.ts'
import { noteDeploymentDifferences } from '../compare-deployment.ts'
import type { OperationPorts } from '../ports.ts'
import type { RecoveryChoices } from '../requests.ts'
import { withRestoreStore } from '../restore/choices.ts'
import { readPastRestoreOptions } from '../restore/records.ts'
import type { World } from '../world.ts'
import { buildBackupCriteria } from './choose-backup.ts'

/** The chosen backup, by its exact name. `backupOf` is the id of the cluster that it was made of. */
type PinnedBackup = Pick<RebuildOptions, 'backup' | 'backupOf' | 'restorableAt'>
const NO_BACKUP: PinnedBackup = { backup: null }

/** Whether the restore brings back every record of its backup, and no earlier backup has any that it lacks. */
const restoresEverything = ({ toTime, topics, excludeTopics = [], earlierTopics = [] }: RestoreOptions): boolean =>
  toTime === null && [topics, excludeTopics, earlierTopics].every(({ length }) => length === 0)

/**
 * Chooses the backup and returns the options to restore it. If the cluster's data is `lost`, it also prints all
 * candidates.
 */
const pinBackup = async (
  ports: OperationPorts,
  world: World,
  { backup: given, restore = { topics: [], ...DEFAULT_RESTORE_OPTIONS } }: RecoveryChoices,
  lost: boolean,
): Promise<PinnedBackup> => {
  // Without a store there is no backup, which is an error only if the operator asked for one.
  const chosen = given === undefined ? findStore(ports.stores) : ports.stores.choose(given)
  if (chosen === null) return NO_BACKUP

  const choices = withRestoreStore(ports, chosen, restore)
  const { signal } = ports.interrupt
  return chosen.use(async (store) => {
    doubtIndex(store)
    const name =
      given === undefined || basename(given) === 'latest' ? null : await resolveBackupName(store, given, signal)
    const criteria = await buildBackupCriteria(ports, world, chosen, { name, toTime: restore.toTime, lost })
    const { describeRows } = createContentsReader(store, signal)
    try {
      const keyring = await chosen.loadKeyring()
      const { selected, all } = await chooseRebuildBackup(
        store,
        { ...criteria, allowGaps: restore.allowGaps },
        keyring,
        signal,
      )
      ports.showCandidates(await describeRows(lost ? all : compact([selected])), selected, criteria)

      const deleted = await lookForDeletedBackups(store, signal)
      if (deleted !== null) ports.note(`note: ${describeDeletedBackups(deleted)}`)
      if (deleted?.undelete) ports.note(deleted.undelete.command, true)
      if (selected === null) return NO_BACKUP

      const named: RestoreOptions = {
        ...choices,
        name: selected.name,
        toTime: criteria.toTime,
        // An archive of the old script lacks parts of the records. It is chosen only if the operator names it, which
        // accepts that.
        acceptLossy: selected.defect?.kind === 'old-script',
        ...(await readPastRestoreOptions(ports, chosen)),
      }

      const sourced = await withSources({ store, keyring }, named, criteria.now, signal)
      const options = await withEarlyDeletions({ store, keyring }, sourced, signal)
      const backup = name === null ? await withRebuildOmissions({ store, keyring }, options, signal) : options
      const isWhole = selected.defect === null && restoresEverything(backup)
      const restorableAt = isWhole ? await findRestorableMoment(store, backup.name, signal) : null
      return { backup, backupOf: selected.clusterId, ...(restorableAt !== null && { restorableAt }) }
    } catch (error) {
      if (error instanceof UnusableBackupError && lost)
        ports.showCandidates(await describeRows(error.all), null, criteria)
      throw error
    }
  })
}

/** Returns the paths of the deployment files. Throws `no-deployment` if one does not exist. */
const resolveDeploymentPaths = (
  { exists }: OperationPorts,
  { settings }: World,
  { deployment = [] }: RecoveryChoices,
): readonly string[] => {
  const paths = deployment.length > 0 ? deployment : (settings.rebuild?.deployment ?? [])
  const missing = paths.find((path) => !exists(path))
  if (missing === undefined) return paths
  throw usageError(
    `the deployment ${missing} does not exist`,
    'name existing files or folders with --deployment',
    'no-deployment',
  )
}

const REBUILD_NODES_TIMEOUT_MS: Millis = seconds(10)

/**
 * Lists what else is gone, given what `--gone` says about one node. If the node is gone, so are its directories that
 * may be unmounted. If the operator has named all of its directories that kdr cannot read, the node is gone too.
 *
 * Of the values of `--gone`, `gone` has the broker ids, and `goneNodes` has all names and paths.
 */
const listImpliedGoneNames = (
  { name, id, roles, volumes }: ClusterNode,
  { gone, goneNodes }: DeclaredLosses,
): readonly string[] => {
  // Use only directories without a backing volume. In containers, all nodes have the same paths, so a path identifies
  // no node.
  const unmounted = volumes
    .filter(({ state, backing }) => backing === null && mayBeUnmounted(state))
    .map(({ path }) => path)
  if (unmounted.length === 0) return []
  if (goneNodes.includes(name) || (roles.includes('broker') && id.known && gone.includes(id.value))) return unmounted

  const gonePaths = goneNodes.filter((each) => each.startsWith('/')).map((each) => resolve(each))
  const unreadable = volumes.filter(({ state }) => !state.known)
  return unreadable.every(({ path }) => gonePaths.includes(resolve(path))) ? [name, ...unmounted] : []
}

/**
 * Completes `--gone`: a node that is gone takes its data directories with it, and a node whose directories are all gone
 * is gone too.
 */
export const expandGoneFlag = async (
  { ports }: Pick<World, 'ports'>,
  values: NonNullable<RecoveryChoices['gone']>,
  signal: AbortSignal,
): Promise<DeclaredLosses> => {
  const declared = {
    gone: values.filter((each) => typeof each === 'number'),
    goneNodes: values.filter((each) => typeof each === 'string'),
  }
  if (values.length === 0 || ports.platform.rebuild === null) return declared

  // If the nodes cannot be listed now, go on with what the operator has named. The recovery reads them again.
  const nodes = await ports.platform.members(ports.clock.deadline(REBUILD_NODES_TIMEOUT_MS, signal)).catch(() => [])
  signal.throwIfAborted()

  return {
    ...declared,
    goneNodes: [...new Set([...declared.goneNodes, ...nodes.flatMap((node) => listImpliedGoneNames(node, declared))])],
  }
}

/**
 * Whether all data of the cluster is lost. If data exists or may exist, the run names it and needs no backup. kdr asks
 * this before it looks for a backup, because a store that does not answer must not hide a volume that still has the
 * data.
 */
export const isClusterDataLost = async (
  { observe, ports }: Pick<World, 'observe' | 'ports'>,
  declared: DeclaredLosses,
  query: RebuildQuery,
  signal: AbortSignal,
  isRebuilt = async (_: Survey) => false,
): Promise<boolean> => {
  const now = await observe(COMPLETE_LOSS_ASPECTS, null, signal, query)
  const verdict = classifyCompleteLoss(now, declared, ports.platform.rebuild !== null)
  // `instead` is the advice for a cluster that is not completely lost, and `full` marks a running one with topics.
  return verdict.instead === null || ('full' in verdict && (await isRebuilt(now)))
}

/** Whether the cluster still waits for the records of a rebuild. Its own backups are then no candidates. */
const awaitsRestore = async (ports: OperationPorts, world: World, { target, takenAt }: Survey): Promise<boolean> => {
  const runs = await ports.openHistory(world)
  const rebuild = findUnfinishedRebuild(readPastRestores(runs, target), takenAt)
  return rebuild !== undefined && !rebuild.isRestored && rebuild.abandoned?.topics !== 'keep'
}

/**
 * Finds the Kubernetes resources that the backup has saved, and hands them to the platform adapter for the rebuild. It
 * takes them from the newest archive that has any, and returns false if none has.
 */
const useSavedDeployment = async (
  ports: OperationPorts,
  world: World,
  { backup, goneNodes }: Pick<RebuildOptions, 'backup' | 'goneNodes'>,
): Promise<boolean> => {
  const access = world.ports.platform.rebuild?.saved
  if (access === undefined || backup === null || backup.acceptLossy) return false
  const { signal } = ports.interrupt
  const chosen = ports.stores.at(backup.store)

  return chosen.use(async (store) => {
    const request = [store, backup.name, await chosen.loadKeyring(), signal] as const
    const chain = backup.allowGaps ? (await openRemainingChain(...request)).archives : await openBackupChain(...request)
    for (const { manifest, metadata } of chain.toReversed()) {
      if (findMetadataEntry(manifest, METADATA_ENTRY_PATHS.deployment) === undefined) continue
      const { deployment } = await metadata(signal)
      for (const lack of deployment?.lacks ?? []) ports.note(`note: ${manifest.name} lacks ${lack}`)
      if (deployment === undefined || deployment.objects.length === 0) continue
      const source = {
        ...deployment,
        name: manifest.name,
        takenAt: parseInstant(manifest.backup_date),
        lost: goneNodes,
      }
      // This comes first, because no survey can be taken of a lost namespace before it.
      access.use(source)
      const neededIds = listNeededNodeIds(await world.observe(STANDARD_ASPECTS, null, signal))
      if (neededIds !== null) access.use({ ...source, neededIds })
      return true
    }
    return false
  })
}

/**
 * Tells the Docker adapter which compose services were running at the time of the backup, and in which folder, so
 * that it starts those again.
 */
const useSavedServices = async (
  ports: OperationPorts,
  world: World,
  { backup, applications }: Pick<RebuildOptions, 'backup' | 'applications'>,
): Promise<void> => {
  const services = world.ports.platform.rebuild?.services
  if (services === undefined || backup === null) return

  const { signal } = ports.interrupt
  const chosen = ports.stores.at(backup.store)
  const read = async (store: BackupStoreReader) =>
    (await openArchive(store, backup.name, await chosen.loadKeyring(), signal)).metadata(signal)
  // An unreadable backup is only a note here. The recovery reports it later, and names the next best one.
  const note = (error: KdrError) => {
    ports.note(`note: kdr could not read which services ran at the backup: ${error.message}`)
    return null
  }
  const metadata = backup.acceptLossy ? null : await chosen.use(read).catch(onKdrError(signal, note))
  const { runningServices: running = null, projectFolder: folder = null } = metadata ?? {}
  services.useForRebuild({ running, folder, named: applications.map(({ name }) => name) })
}

const REBUILD_PLAN_TIMEOUT_MS: Millis = minutes(1)

/** Prints, before any question, why a compose project would not come back in its usual folder, and how to mend that. */
const noteUnusedFolder = async (ports: OperationPorts, world: World, deployment: readonly string[]): Promise<void> => {
  const { platform, clock } = world.ports
  if (platform.rebuild?.services === undefined) return
  const { signal } = ports.interrupt
  // The recovery plans again, and reports a failure then.
  const plan = await platform.rebuild
    .plan(deployment, clock.deadline(REBUILD_PLAN_TIMEOUT_MS, signal))
    .catch(unlessAborted(signal, () => null))
  const advice = plan?.folder?.advice
  if (advice !== undefined) ports.note(`note: ${advice.text}`)
  if (advice?.command) ports.note(advice.command, true)
}

/**
 * Decides whether to rebuild from the Kubernetes resources in the backup, and if so, on `new` or on `kept` volumes.
 * Throws `operator-unsupported` if kdr cannot rebuild with this version of the Kubernetes operator.
 */
const chooseRebuildSource = async (
  ports: OperationPorts,
  world: World,
  options: Pick<RebuildOptions, 'backup' | 'goneNodes'>,
): Promise<Pick<RebuildOptions, 'fromBackup'>> => {
  if (!(await useSavedDeployment(ports, world, options))) return {}
  const { platform, clock } = world.ports
  const signal = clock.deadline(REBUILD_PLAN_TIMEOUT_MS, ports.interrupt.signal)
  const plan = await platform.rebuild?.plan([], signal)
  const limit = (await platform.rebuild?.saved?.support(signal))?.limits.find(({ task }) => task === 'rebuild')
  if (limit !== undefined)
    throw new KdrError(limit.why, { code: 'operator-unsupported', exit: 'refused', hint: limit.instead })
  return { fromBackup: plan?.keptVolumes === undefined ? 'new' : 'kept' }
}

/** Finds a move and prints a note on it, because the run may stop applications before it asks about the deployment. */
const findMove = async (
  ports: OperationPorts,
  world: World,
  pinned: PinnedBackup,
): Promise<Pick<RebuildOptions, 'movedFrom'>> => {
  if (world.location === undefined) return {}
  const movedFrom = await ports.findLastLocation(world, pinned)
  if (movedFrom === undefined || isSameLocation(movedFrom, world.location)) return {}
  ports.note(`note: ${describeMove(movedFrom)}`)
  return { movedFrom }
}

/**
 * Builds the options of a rebuild. It checks the deployment first, so that a wrong path fails before kdr reads the
 * cluster.
 */
export const buildRebuildOptions = async (
  ports: OperationPorts,
  world: World,
  choices: RecoveryChoices,
  dryRun = false,
  assumesFailure = false,
): Promise<RebuildOptions> => {
  const deployment = resolveDeploymentPaths(ports, world, choices)
  // The deployment files can create the namespace again, so it is no error if it is gone.
  if (deployment.length > 0) world.ports.platform.rebuild?.allowLostNamespace?.()
  const applications = world.settings.rebuild?.applications ?? []
  const declared = await expandGoneFlag(world, choices.gone ?? [], ports.interrupt.signal)
  const query = { applications: applications.map(({ name }) => name), deployment }
  const lost = await isClusterDataLost(world, declared, query, ports.interrupt.signal, (now) =>
    awaitsRestore(ports, world, now),
  )
  const pinned = await pinBackup(ports, world, choices, lost).catch((error: unknown) => {
    ports.interrupt.signal.throwIfAborted()
    if (lost || !(error instanceof KdrError)) throw error
    // The run needs no backup then, and must go on to tell the operator where the data still is.
    ports.note(advise`note: kdr chose no backup: ${error.text}`, true)
    return NO_BACKUP
  })
  await useSavedServices(ports, world, { ...pinned, applications })
  await noteUnusedFolder(ports, world, deployment)

  // If data may be left on the disks, the run compares it with the backup. That needs offsets, which an archive of the
  // old script lacks. Reading unmounted volume claims needs a pod, which a dry run must not create.
  const canCompare = !lost && pinned.backup?.acceptLossy === false
  const mountsClaims = world.ports.platform.kind === 'kubernetes' && !dryRun

  const options: RebuildOptions = {
    ...pinned,
    ...(await findMove(ports, world, pinned)),
    ...omitUndefined({ stopEvidence: await ports.findStopEvidence(world, pinned) }),
    ...(canCompare && { compareDisks: mountsClaims ? 'all' : 'visible' }),
    // Files that the operator names take precedence over the resources in the backup.
    ...(choices.deployment === undefined && (await chooseRebuildSource(ports, world, { ...pinned, ...declared }))),
    deployment,
    applications,
    event: world.settings.rebuild?.event ?? null,
    goneNodes: declared.goneNodes,
  }
  const isRehearsal = dryRun && (assumesFailure || !lost)
  if (options.fromBackup === undefined) await noteDeploymentDifferences(ports, world, options, isRehearsal)
  return options
}

/** Tells the platform at a resume what `buildRebuildOptions` has told it at the start. */
export const resumeRebuild = async (ports: OperationPorts, world: World, options: RebuildOptions): Promise<void> => {
  if (options.deployment.length > 0) world.ports.platform.rebuild?.allowLostNamespace?.()
  if (options.fromBackup !== undefined) await useSavedDeployment(ports, world, options)
  await useSavedServices(ports, world, options)
}
