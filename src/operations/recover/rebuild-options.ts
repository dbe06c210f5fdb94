// Builds the options for `kdr recover complete-loss`, which rebuilds a lost cluster and restores a backup into it. They
// come from the flags, or else from the configuration.
//
// The options name the exact backup, so that a resumed run restores the same one even if `latest` has changed. The
// deployment is the manifests or compose files from which the cluster is built. With `--gone`, the operator declares
// that nodes or directories are lost for good. "The old script" is the shell script that made backups before kdr.

import { existsSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import type { BackupCandidate, BackupCriteria, BackupDefect } from '../../backup/choose/candidates.ts'
import { withRebuildOmissions } from '../../backup/choose/omissions.ts'
import { chooseRebuildBackup, computeBackupLossWindow, UnusableBackupError } from '../../backup/choose/rebuild.ts'
import { METADATA_ENTRY_PATHS } from '../../backup/format/layout.ts'
import { openBackupChain } from '../../backup/read/chain.ts'
import { describeDeletedBackups, lookForDeletedBackups } from '../../backup/read/deleted-backups.ts'
import { openArchive } from '../../backup/read/read-archive.ts'
import { findUnfinishedRebuild } from '../../backup/restore/earlier-loads.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { readPastRestores } from '../../backup/restore/past-restores.ts'
import { type RestoreFlagValues, readRestoreFlags } from '../../cli/commands/backup/restore/flags.ts'
import type { Invocation } from '../../cli/invocation.ts'
import type { AdviceLayout } from '../../cli/output/next.ts'
import { formatTable, measureColumns, printWrapped, wrapText } from '../../cli/output/text.ts'
import { openRestoreHistory } from '../../cli/run/restore-history.ts'
import {
  chooseBackupStore,
  chooseStoreByLocation,
  findBackupStore,
  loadDecryptionKeys,
  readRestoreSettings,
  resolveBackupName,
  withStore,
} from '../../cli/wiring/backup-store.ts'
import { findLastLocation } from '../../cli/wiring/sightings.ts'
import { compact } from '../../collections.ts'
import { KdrError, onKdrError, usageError } from '../../errors.ts'
import { classifyCompleteLoss, type DeclaredLosses } from '../../judgement/loss/complete-loss.ts'
import { advise, kdr, type Message, spellCommands } from '../../model/advice.ts'
import { mayBeUnmounted } from '../../model/disks.ts'
import { describeMove, isSameLocation } from '../../model/location.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { RebuildQuery } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { RebuildOptions } from '../../scenarios/scenario.ts'
import { COMPLETE_LOSS_ASPECTS } from '../../steps/rebuild/complete-loss.ts'
import {
  formatDuration,
  formatInstant,
  type Instant,
  type Millis,
  minutes,
  parseInstant,
  seconds,
} from '../../units.ts'
import { readMeasuredLoads } from '../restore/records.ts'
import type { World } from '../world.ts'
import { buildBackupCriteria } from './choose-backup.ts'

interface RebuildFlags extends RestoreFlagValues {
  readonly backup?: string
  readonly dryRun?: boolean
  readonly restoreRetention?: boolean
  readonly fence?: boolean
  readonly connectStopped?: boolean
  readonly gone?: readonly (number | string)[]
}

type RebuildInvocation = Invocation<RebuildFlags>

const MAX_CANDIDATE_ROWS = 8

const DEFECT_LABELS: Readonly<Record<BackupDefect['kind'], string>> = {
  incomplete: 'INCOMPLETE',
  partial: 'PARTIAL',
  damaged: 'CORRUPT',
  'wrong-key': 'WRONG KEY',
  'old-script': 'OLD SCRIPT',
}

const formatCandidateDate = (at: Instant): string =>
  Number.isNaN(at) ? '?' : formatInstant(at).slice(0, 16).replace('T', ' ')

/**
 * Formats the candidate backups as a table no wider than `columns`, newest first, and marks the `selected` one.
 * `getLossWindow` gives the longest time whose records a backup lacks. It is left out once a backup is selected,
 * because the run then measures the loss more exactly.
 */
export const formatCandidateTable = (
  all: readonly BackupCandidate[],
  selected: BackupCandidate | null,
  getLossWindow: (candidate: BackupCandidate) => Millis,
  { columns, selection }: AdviceLayout,
): readonly Message[] => {
  const shown = all.slice(0, MAX_CANDIDATE_ROWS)
  const rows = shown.map((candidate) => {
    const loss = getLossWindow(candidate)
    const state = candidate.defect === null ? 'complete' : DEFECT_LABELS[candidate.defect.kind]
    return [
      candidate.name,
      formatCandidateDate(candidate.at),
      Number.isNaN(loss) ? '?' : formatDuration(loss),
      candidate === selected ? `${state}, selected` : state,
    ]
  })

  // Leave out the reason "wrong key" here. It is the same for every backup, and the error below the table gives it.
  const defects = shown.flatMap(({ name, defect }) =>
    defect === null || defect.kind === 'wrong-key'
      ? []
      : wrapText(`${name}: ${spellCommands(defect.why, selection)}`, columns, '  ', '    '),
  )

  const hiddenCount = all.length - shown.length
  const cells = [['BACKUP', 'DATE (UTC)', 'LOSES', 'STATE'], ...rows].map((row) =>
    selected === null ? row : row.toSpliced(2, 1),
  )
  // If the table is too wide, drop the date column: most names contain their date.
  const table = [cells, cells.map((row) => row.toSpliced(1, 1))]
    .map((each) => formatTable(each))
    .find((lines) => lines.every((line) => measureColumns(line) <= columns))

  return compact([
    ...(table ??
      rows.flatMap(([name, , loss, state]) =>
        wrapText(`${name}: ${state}${selected === null ? `; loses ${loss}` : ''}`, columns, '', '  '),
      )),
    ...defects,
    hiddenCount > 0 && advise`and ${hiddenCount} older: ${kdr('backup', 'list')}`,
  ])
}

const printCandidates = (
  { terminal }: Invocation,
  all: readonly BackupCandidate[],
  selected: BackupCandidate | null,
  criteria: BackupCriteria,
): void => {
  if (terminal.quiet || terminal.format !== 'text' || all.length === 0) return
  const getLossWindow = (each: BackupCandidate) =>
    each.at > criteria.now ? Number.NaN : computeBackupLossWindow(each, criteria)
  const table = formatCandidateTable(all, selected, getLossWindow, terminal)
  for (const line of table) terminal.err(line)
}

/** The chosen backup, by its exact name. `backupOf` is the id of the cluster that it was made of. */
type PinnedBackup = Pick<RebuildOptions, 'backup' | 'backupOf'>
const NO_BACKUP: PinnedBackup = { backup: null }

/**
 * Chooses the backup and returns the options to restore it. If the cluster's data is `lost`, it also prints all
 * candidates.
 */
const pinBackup = async (invocation: RebuildInvocation, world: World, lost: boolean): Promise<PinnedBackup> => {
  const { backup: given, toTime = null, restoreRetention, fence, connectStopped } = invocation.options
  // Without a store there is no backup, which is an error only if the operator asked for one.
  const chosen = given === undefined ? findBackupStore(invocation) : chooseBackupStore(invocation, given)
  if (chosen === null) return NO_BACKUP

  const flags = readRestoreFlags(invocation, chosen)
  const { signal } = invocation.interruption
  return withStore(chosen, async (store) => {
    const name =
      given === undefined || basename(given) === 'latest' ? null : await resolveBackupName(store, given, signal)
    const criteria = await buildBackupCriteria(invocation, world, chosen, { name, toTime, lost })
    try {
      const keyring = await loadDecryptionKeys(chosen)
      const { selected, all } = await chooseRebuildBackup(store, criteria, keyring, signal)
      printCandidates(invocation, lost ? all : compact([selected]), selected, criteria)

      const deleted = await lookForDeletedBackups(store, signal)
      if (deleted !== null) printWrapped(invocation.terminal, `note: ${describeDeletedBackups(deleted)}`)
      if (deleted?.undelete) invocation.terminal.err(deleted.undelete.command)
      if (selected === null) return NO_BACKUP

      const options: RestoreOptions = {
        ...flags,
        name: selected.name,
        toTime: criteria.toTime,
        // An archive of the old script lacks parts of the records. It is chosen only if the operator names it, which
        // accepts that.
        acceptLossy: selected.defect?.kind === 'old-script',
        measuredLoads: await readMeasuredLoads(invocation, chosen),
        ...(restoreRetention && { restoreRetention }),
        ...((fence === false || readRestoreSettings(invocation).fence === false) && { fence: false }),
        ...(connectStopped && { connectStopped }),
      }

      const backup = name === null ? await withRebuildOmissions({ store, keyring }, options, signal) : options
      return { backup, backupOf: selected.clusterId }
    } catch (error) {
      if (error instanceof UnusableBackupError && lost) printCandidates(invocation, error.all, null, criteria)
      throw error
    }
  })
}

/**
 * Calls `pinBackup`. If the cluster's data is not lost, an error becomes a note: the run needs no backup then, and must
 * go on to tell the operator where the data still is.
 */
const pinBackupIfPossible = async (
  invocation: RebuildInvocation,
  world: World,
  lost: boolean,
): Promise<PinnedBackup> => {
  try {
    return await pinBackup(invocation, world, lost)
  } catch (error) {
    invocation.interruption.signal.throwIfAborted()
    if (lost || !(error instanceof KdrError)) throw error
    invocation.terminal.err(advise`note: kdr chose no backup: ${error.text}`)
    return NO_BACKUP
  }
}

/**
 * Returns the paths of the deployment files. Those from the flag are relative to the current folder, and those of the
 * configuration are absolute. Throws `no-deployment` if one does not exist.
 */
const resolveDeploymentPaths = (
  { options: { deployment = [] } }: RebuildInvocation,
  { settings }: World,
): readonly string[] => {
  const flags = deployment.map((path) => resolve(path))
  const paths = flags.length > 0 ? flags : (settings.rebuild?.deployment ?? [])
  const missing = paths.find((path) => !existsSync(path))
  if (missing === undefined) return paths
  throw usageError(
    `the deployment ${missing} does not exist`,
    'name existing files or folders with --deployment',
    'no-deployment',
  )
}

const NODE_LIST_TIMEOUT_MS: Millis = seconds(10)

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
  { options, interruption }: RebuildInvocation,
  { ports }: Pick<World, 'ports'>,
): Promise<DeclaredLosses> => {
  const values = options.gone ?? []
  const declared = {
    gone: values.filter((each) => typeof each === 'number'),
    goneNodes: values.filter((each) => typeof each === 'string'),
  }
  if (values.length === 0 || ports.platform.rebuild === null) return declared

  // If the nodes cannot be listed now, go on with what the operator has named. The recovery reads them again.
  const nodes = await ports.platform
    .members(ports.clock.deadline(NODE_LIST_TIMEOUT_MS, interruption.signal))
    .catch(() => [])
  interruption.signal.throwIfAborted()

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
const awaitsRestore = async (invocation: Invocation, world: World, { target, takenAt }: Survey): Promise<boolean> => {
  const { runs } = await openRestoreHistory(invocation, world)
  const rebuild = findUnfinishedRebuild(readPastRestores(runs, target), takenAt)
  return rebuild !== undefined && !rebuild.isRestored && rebuild.abandoned?.topics !== 'keep'
}

/**
 * Finds the Kubernetes resources that the backup has saved, and hands them to the platform adapter for the rebuild. It
 * takes them from the newest archive that has any, and returns false if none has.
 */
export const useSavedDeployment = async (
  invocation: Invocation,
  { ports }: World,
  { backup, goneNodes }: Pick<RebuildOptions, 'backup' | 'goneNodes'>,
): Promise<boolean> => {
  const access = ports.platform.rebuild?.saved
  if (access === undefined || backup === null || backup.acceptLossy) return false
  const { signal } = invocation.interruption
  const chosen = chooseStoreByLocation(invocation, backup.store)

  return withStore(chosen, async (store) => {
    const chain = await openBackupChain(store, backup.name, await loadDecryptionKeys(chosen), signal)
    for (const { manifest, metadata } of chain.toReversed()) {
      if (!manifest.entries.some(({ path }) => path === METADATA_ENTRY_PATHS.deployment)) continue
      const { deployment } = await metadata(signal)
      for (const lack of deployment?.lacks ?? [])
        printWrapped(invocation.terminal, `note: ${manifest.name} lacks ${lack}`)
      if (deployment === undefined || deployment.objects.length === 0) continue
      access.use({ ...deployment, name: manifest.name, takenAt: parseInstant(manifest.backup_date), lost: goneNodes })
      return true
    }
    return false
  })
}

/**
 * Tells the Docker adapter which compose services were running at the time of the backup, so that it starts those
 * again.
 */
export const useSavedServices = async (
  invocation: Invocation,
  { ports }: World,
  { backup, applications }: Pick<RebuildOptions, 'backup' | 'applications'>,
): Promise<void> => {
  const services = ports.platform.rebuild?.services
  if (services === undefined || backup === null) return

  const { signal } = invocation.interruption
  const chosen = chooseStoreByLocation(invocation, backup.store)
  const read = async (store: BackupStoreReader) =>
    (await openArchive(store, backup.name, await loadDecryptionKeys(chosen), signal)).metadata(signal)
  // An unreadable backup is only a note here. The recovery reports it later, and names the next best one.
  const note = (error: KdrError) => {
    printWrapped(invocation.terminal, `note: kdr could not read which services ran at the backup: ${error.message}`)
    return null
  }
  const metadata = backup.acceptLossy ? null : await withStore(chosen, read).catch(onKdrError(signal, note))
  services.useForRebuild({ running: metadata?.runningServices ?? null, named: applications.map(({ name }) => name) })
}

const PLAN_TIMEOUT_MS: Millis = minutes(1)

/**
 * Decides whether to rebuild from the Kubernetes resources in the backup, and if so, on `new` or on `kept` volumes.
 * Files that the operator names with --deployment take precedence. Throws `operator-unsupported` if kdr cannot rebuild
 * with this version of the Kubernetes operator.
 */
const chooseRebuildSource = async (
  invocation: RebuildInvocation,
  world: World,
  options: Pick<RebuildOptions, 'backup' | 'goneNodes'>,
): Promise<Pick<RebuildOptions, 'fromBackup'>> => {
  if (invocation.options.deployment !== undefined || !(await useSavedDeployment(invocation, world, options))) return {}
  const { platform, clock } = world.ports
  const signal = clock.deadline(PLAN_TIMEOUT_MS, invocation.interruption.signal)
  const plan = await platform.rebuild?.plan([], signal)
  const limit = (await platform.rebuild?.saved?.support(signal))?.limits.find(({ task }) => task === 'rebuild')
  if (limit !== undefined)
    throw new KdrError(limit.why, { code: 'operator-unsupported', exit: 'refused', hint: limit.instead })
  return { fromBackup: plan?.keptVolumes === undefined ? 'new' : 'kept' }
}

/** Also prints a note, because the run may stop applications before it asks about the deployment. */
const findMove = async (
  invocation: Invocation,
  world: World,
  pinned: PinnedBackup,
): Promise<Pick<RebuildOptions, 'movedFrom'>> => {
  if (world.location === undefined) return {}
  const movedFrom = await findLastLocation(invocation, world, pinned)
  if (movedFrom === undefined || isSameLocation(movedFrom, world.location)) return {}
  printWrapped(invocation.terminal, `note: ${describeMove(movedFrom)}`)
  return { movedFrom }
}

/**
 * Builds the options of a rebuild. It checks the deployment first, so that a wrong path fails before kdr reads the
 * cluster.
 */
export const buildRebuildOptions = async (invocation: RebuildInvocation, world: World): Promise<RebuildOptions> => {
  const deployment = resolveDeploymentPaths(invocation, world)
  // The deployment files can create the namespace again, so it is no error if it is gone.
  if (deployment.length > 0) world.ports.platform.rebuild?.allowLostNamespace?.()
  const applications = world.settings.rebuild?.applications ?? []
  const declared = await expandGoneFlag(invocation, world)
  const query = { applications: applications.map(({ name }) => name), deployment }
  const lost = await isClusterDataLost(world, declared, query, invocation.interruption.signal, (now) =>
    awaitsRestore(invocation, world, now),
  )
  const pinned = await pinBackupIfPossible(invocation, world, lost)
  await useSavedServices(invocation, world, { ...pinned, applications })

  // If data may be left on the disks, the run compares it with the backup. That needs offsets, which an archive of the
  // old script lacks. Reading unmounted volume claims needs a pod, which a dry run must not create.
  const canCompare = !lost && pinned.backup?.acceptLossy === false
  const mountsClaims = world.ports.platform.kind === 'kubernetes' && !invocation.options.dryRun

  return {
    ...pinned,
    ...(await findMove(invocation, world, pinned)),
    ...(canCompare && { compareDisks: mountsClaims ? 'all' : 'visible' }),
    ...(await chooseRebuildSource(invocation, world, { ...pinned, ...declared })),
    deployment,
    applications,
    event: world.settings.rebuild?.event ?? null,
    goneNodes: declared.goneNodes,
  }
}
