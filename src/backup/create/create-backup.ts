// Makes a backup, in this order:
//
// 1. Take the lock of the store, and clean up after killed backups.
// 2. Plan the backup: the metadata, the group offsets, and the end offset of each partition (backup-plan.ts). These
//    offsets are the cut, which no transaction crosses.
// 3. Write the metadata, the records and the groups into the archive. If Kafka deletes records that the cut needs
//    within the first minute, start again at 2.
// 4. Write the manifest last, so that an interrupted backup leaves nothing that could pass for a backup.
//
// A sharded backup is one that several processes share.

import { omitUndefined, sumBy, unique } from '../../collections.ts'
import { errorMessage, KdrError, onCode, onKdrError } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { formatPartition } from '../../model/partitions.ts'
import { type DeploymentSummary, summarizeDeployment } from '../../model/rebuild.ts'
import { createSharedSignal } from '../../ports/async.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { retry } from '../../ports/retry.ts'
import { formatInstant, type Instant, type Millis, minutes, plural } from '../../units.ts'
import { buildMetadataEntries, CUT_ENTRY_PATH, METADATA_ENTRY_PATHS } from '../format/layout.ts'
import {
  ARCHIVE_FORMAT,
  type ArchiveManifest,
  type BackupManifest,
  createNextStartFinder,
  formatOffsetGap,
  getBackupStatus,
  type InconsistentApplication,
  isGapBackupFault,
  type PartitionBackup,
} from '../format/manifest.ts'
import { filterUnlistedParts, scanBackupStore, updateStoreIndex } from '../read/catalog.ts'
import { buildChainId } from '../read/chain-ids.ts'
import { checkNewMetadata } from '../read/check-manifest.ts'
import { listShownObjects } from '../read/sealed-hours.ts'
import { classifyUnlistedArchives, rebuildManifestFile, writeRebuiltManifest } from '../read/unlisted-archives.ts'
import { listStoredNames } from '../store/small-objects.ts'
import { withStoreLock } from '../store/store-lock.ts'
import { type ArchiveWriter, openArchiveWriter } from '../write/write-archive.ts'
import { type BackupPlan, buildProvisionalManifest, chooseBackupName, planBackup } from './backup-plan.ts'
import { extendChainLock } from './chain-lock.ts'
import { buildGroupBackups, createPositionCounters, serializeGroupBackups } from './consumer-groups.ts'
import type {
  BackupContext,
  BackupEventListener,
  CreateBackupOptions,
  CreateBackupPorts,
  CreateBackupResult,
} from './options.ts'
import { readRecordsIntoArchive } from './read-records.ts'
import { requireKeyOfStore } from './require-key.ts'
import {
  isShardedBackupAbandoned,
  isShardFile,
  listPendingShardedBackups,
  type PendingShardedBackup,
} from './shard-files.ts'

/**
 * Matches the file names of a backup, as `chooseBackupName` gives them. It does not match merged archives, which join
 * several backups: a merge may be running, and the merge code removes its own leftovers.
 */
const BACKUP_FILE_PATTERN = /^(?:full|incremental)_backup_\d{8}_\d{6}(?:\.part-\d+)?(?:\.tar\.gz|\.manifest\.json)$/

/** Narrows the pattern `files`, so that it does not match the sharded backups in `open`, which are in progress. */
const buildCleanupPattern = (files: RegExp, open: readonly string[]): RegExp =>
  open.length === 0 ? files : new RegExp(`^(?!(?:${open.join('|')})\\.)${files.source.slice(1)}`)

/** Writes the missing manifest files of complete archives. Returns a note about unfinished backups, or null. */
const relistCompleteArchives = async (
  store: BackupStore,
  ours: RegExp,
  tryCleanup: CleanupRunner,
  signal: AbortSignal,
): Promise<Message | null> => {
  const parts = filterUnlistedParts((await listShownObjects(store, signal)).objects).filter(({ name }) =>
    ours.test(name),
  )
  const unlisted = await classifyUnlistedArchives(store, parts, signal)
  // An archive is `whole` if it ends with its final manifest, so that the manifest file can be derived from that.
  for (const { name } of unlisted.filter(({ kind }) => kind === 'whole'))
    await tryCleanup(async () => {
      const manifestFile = await rebuildManifestFile(store, name, signal)
      if (manifestFile === null) return null
      await writeRebuiltManifest(store, manifestFile, signal)
      return `${name} was complete but had no backup manifest, because kdr was killed: kdr has written it`
    })

  // Unfinished backups stay: if the cluster is lost meanwhile, they may have the only copy of some records.
  const { length } = unlisted.filter(({ kind }) => kind === 'unfinished')
  return length === 0
    ? null
    : advise`${plural(length, 'unfinished backup')} of a killed kdr in ${store.location}:
      ${kdr('backup', 'prune')} deletes those that are a day old`
}

/**
 * Runs one piece of cleanup, and reports the text that `work` returns. An error is only reported too, because a failed
 * cleanup does not harm the new backup.
 */
type CleanupRunner = (work: () => Promise<Message | null>) => Promise<void>

/**
 * Cleans up after killed backups: deletes their temporary files, and finishes those that lacked only their manifest
 * file. The caller must hold the lock of the store, so that no other backup is running. `files` matches the names that
 * no other process may be writing. Throws the errors of a store that cannot be used.
 */
export const cleanUpKilledBackups = async (
  { ports: { store, clock }, report, signal }: BackupContext,
  files = BACKUP_FILE_PATTERN,
): Promise<void> => {
  const tryCleanup: CleanupRunner = async (work) => {
    const text = await work().catch(
      onKdrError(signal, (error) => `kdr could not tidy up after an earlier backup: ${errorMessage(error)}`),
    )
    if (text !== null) report({ type: 'note', text })
  }

  const shardedBackups = await listPendingShardedBackups(store, signal)
  const isAbandoned = (plan: PendingShardedBackup): boolean => isShardedBackupAbandoned(plan, clock.now())
  const ours = buildCleanupPattern(
    files,
    shardedBackups.filter((plan) => !isAbandoned(plan)).map(({ name }) => name),
  )

  // Deletes the plans of sharded backups whose records `kdr backup prune` has deleted.
  await tryCleanup(async () => {
    for (const { name } of shardedBackups.filter(isAbandoned)) {
      const remainingFiles = await listStoredNames(store, `${name}.`, signal)
      if (remainingFiles.every((file) => isShardFile(file, name))) await store.remove(remainingFiles, signal)
    }
    return null
  })
  const cleared = await store.removeUnfinished({ olderThan: clock.now(), ours }, signal)

  if (cleared > 0)
    report({
      type: 'note',
      text: `deleted ${plural(cleared, 'unfinished file')} of an earlier backup from ${store.location}`,
    })

  await tryCleanup(() => relistCompleteArchives(store, ours, tryCleanup, signal))
}

/** What kdr has found while it read the records. */
export interface RecordReadFindings {
  /** The reasons why the backup is incomplete. Gaps are not listed here. */
  readonly incomplete: readonly string[]
  readonly inconsistent: readonly InconsistentApplication[]
}

/** Returns the manifest with these applications added to its list `inconsistent`, in which each appears once. */
const addInconsistent = (manifest: ArchiveManifest, found: readonly InconsistentApplication[]): ArchiveManifest => {
  if (found.length === 0) return manifest
  const byName = Map.groupBy([...(manifest.inconsistent ?? []), ...found], ({ what }) => what)
  const inconsistent = [...byName.values()].map((same) => ({
    ...(same[0] as InconsistentApplication),
    topics: unique(same.flatMap(({ topics }) => topics)),
  }))
  return { ...manifest, inconsistent }
}

/** Completes the provisional manifest with the partitions that were read, and decides whether it is complete. */
export const buildFinalManifest = (
  provisional: ArchiveManifest,
  { incomplete: reasons, inconsistent }: RecordReadFindings,
  partitions: readonly PartitionBackup[],
  now: Instant,
): ArchiveManifest => {
  const incomplete = [...reasons]
  // For each partition with an open transaction, this gets the offset at which the next backup starts.
  const nextStarts = new Map(provisional.open_transactions.map((one) => [formatPartition(one), 0n]))
  const findNextStart = createNextStartFinder(provisional)
  let bytes = 0
  for (const one of partitions) {
    const faults = one.gaps.filter(isGapBackupFault)
    if (faults.length > 0) incomplete.push(`${formatPartition(one)}: ${faults.map(formatOffsetGap).join('; ')}`)
    if (nextStarts.has(formatPartition(one))) nextStarts.set(formatPartition(one), BigInt(findNextStart(one)))
    bytes += one.bytes
  }

  return {
    ...addInconsistent(provisional, inconsistent),
    // An older kdr may have planned a sharded backup.
    format: ARCHIVE_FORMAT,
    status: incomplete.length === 0 ? 'complete' : 'incomplete',
    incomplete,
    finished_at: formatInstant(now),
    // A transaction that was open at the start may have ended and got into the backup. It is then no longer listed.
    open_transactions: provisional.open_transactions.filter(
      (one) => BigInt(one.from) >= (nextStarts.get(formatPartition(one)) ?? 0n),
    ),
    backup_size_bytes: bytes,
    partitions,
  }
}

/** Builds the summary of a finished backup for the operator. */
export const buildBackupResult = (
  manifest: ArchiveManifest,
  backupManifest: BackupManifest,
  forcedFull: string | null,
  deployment?: DeploymentSummary,
): CreateBackupResult => ({
  name: manifest.name,
  type: manifest.backup_type,
  status: getBackupStatus(backupManifest),
  topics: manifest.topics_count,
  partitions: manifest.partitions.length,
  records: sumBy(manifest.partitions, ({ records }) => records),
  groups: manifest.consumer_groups_count,
  bytes: manifest.backup_size_bytes,
  stored: backupManifest.bytes,
  gaps: manifest.partitions.flatMap(({ topic, partition, gaps }) => gaps.map((gap) => ({ topic, partition, ...gap }))),
  incomplete: manifest.incomplete,
  forcedFull,
  chain: manifest.chain,
  parent: manifest.chain.parent?.name ?? null,
  openTransactions: manifest.open_transactions,
  inconsistent: manifest.inconsistent ?? [],
  leftOut: manifest.left_out,
  ...omitUndefined({ deployment }),
})

/**
 * Writes the time of the cut and all metadata except the consumer groups. The groups come after the records, because
 * their entry says how many records lie before each committed offset.
 */
export const writeMetadataEntries = async (
  writer: ArchiveWriter,
  { metadata, cutTime }: Pick<BackupPlan, 'metadata' | 'cutTime'>,
): Promise<void> => {
  if (cutTime !== undefined) await writer.add(CUT_ENTRY_PATH, Buffer.from(`${JSON.stringify({ time: cutTime })}\n`))
  for (const { path, content } of buildMetadataEntries(metadata)) await writer.add(path, content)
}

export interface PreparedBackup {
  readonly name: string
  readonly plan: BackupPlan
  readonly provisional: ArchiveManifest
}

/**
 * The hooks through which kdr protect, the process that makes continuous backups, controls one backup. Such a backup
 * does not take the store's lock, and has a name of a different form (see store-lock.ts). If either `approve…` hook
 * throws, the backup ends.
 */
export interface BackupSupervisor {
  /** Checks the plan before anything is written, and returns the name of the backup. */
  approvePlan(plan: BackupPlan): Promise<string>
  /** Checks the manifest before the archive becomes a backup. */
  approveManifest(manifest: ArchiveManifest): void
  /** Returns the id that the cluster had before a rebuild, or null if none is known. Call it after `approvePlan`. */
  getFormerClusterId(): string | null
}

/**
 * Returns the id of the backup's chain. For a new chain of the whole cluster, the id also records its place among the
 * earlier chains (see chain-ids.ts), if kdr may list them.
 */
const chooseChainId = async (
  { options, ports, signal }: BackupContext,
  { chosen: { type, chain }, clusterId }: BackupPlan,
  formerClusterId: string | null,
): Promise<string> => {
  if (type !== 'full' || options.topics.length > 0 || clusterId === null) return chain.id
  const listing = await scanBackupStore(ports.store, signal, ports.cache).catch(onCode(null, 'store-denied'))
  const own = listing?.backups.filter(({ cluster_id }) => cluster_id === clusterId)
  return own === undefined ? chain.id : buildChainId(chain.id, own, formerClusterId)
}

/**
 * Plans the backup and chooses its name. Unless a supervisor controls the backup, the caller must hold the lock of the
 * store.
 */
export const prepareBackup = async (context: BackupContext, supervisor?: BackupSupervisor): Promise<PreparedBackup> => {
  const { options, ports, report, signal } = context
  if (options.parallel < 1)
    throw new KdrError('kdr must read at least one partition at a time', { code: 'bad-parallel', exit: 'usage' })

  await requireKeyOfStore(options, ports, signal)
  if (supervisor === undefined) await cleanUpKilledBackups(context)
  const startedAt = formatInstant(ports.clock.now())
  const plan = await planBackup(options, ports, signal)
  const { type, forcedFull, passedOver, chain } = plan.chosen
  const name = await (supervisor?.approvePlan(plan) ?? chooseBackupName(type, ports, signal))
  if (forcedFull !== null) report({ type: 'note', text: `kdr makes a full backup: ${forcedFull}` })
  for (const { topic, why } of plan.chosen.link.restarts ?? [])
    report({ type: 'note', text: `this backup copies ${topic} in full: ${why}` })
  if (passedOver !== null)
    report({ type: 'note', text: `this backup continues ${chain.parent?.name}, not a newer backup: ${passedOver}` })

  const chainId = options.chainId ?? (await chooseChainId(context, plan, supervisor?.getFormerClusterId() ?? null))
  return { name, plan, provisional: buildProvisionalManifest(name, { ...options, chainId }, startedAt, plan) }
}

/**
 * If Kafka deletes records that the backup needs for consistency within this time from its start, the backup starts
 * again. After that, starting again would waste too much work.
 */
const RESTART_WINDOW_MS = minutes(1)
const MAX_BACKUP_ATTEMPTS = 5

/** Thrown to start the backup again, because Kafka has deleted records that it needs to be consistent. */
class CutLostError extends Error {}

/**
 * Writes the archive of a prepared backup: steps 3 and 4 of the header. If the cut is lost before `restartUntil`, this
 * throws `CutLostError`. After that time, the manifest names the affected application as inconsistent.
 */
const writeBackup = async (
  context: BackupContext,
  { name, plan, provisional }: PreparedBackup,
  writer: ArchiveWriter,
  { supervisor, restartUntil }: { readonly supervisor: BackupSupervisor | undefined; readonly restartUntil: Millis },
): Promise<CreateBackupResult> => {
  const { topics, groups, metadata, incomplete, chosen } = plan
  const { clock } = context.ports
  const inconsistent: InconsistentApplication[] = []

  const onCutLost = (application: InconsistentApplication): void => {
    if (clock.monotonic() < restartUntil) throw new CutLostError(`${application.what}: ${application.why}`)
    inconsistent.push(application)
  }

  const counters = createPositionCounters(groups, chosen.plans)
  checkNewMetadata(name, metadata, buildGroupBackups(groups, counters))
  await writeMetadataEntries(writer, plan)
  const partitions = await readRecordsIntoArchive(
    context,
    { topics, plans: chosen.plans, counters, incomplete, onCutLost },
    writer,
  )
  await writer.addText(METADATA_ENTRY_PATHS.groups, () => serializeGroupBackups(buildGroupBackups(groups, counters)))

  const manifest = buildFinalManifest(provisional, { incomplete, inconsistent }, partitions, clock.now())
  supervisor?.approveManifest(manifest)
  const deployment = metadata.deployment && summarizeDeployment(metadata.deployment)
  return buildBackupResult(manifest, await writer.finish(manifest), chosen.forcedFull, deployment)
}

/** Plans and writes the backup once. After an error, it deletes the files of this attempt, and throws the error. */
const attemptBackup = async (
  context: BackupContext,
  supervisor: BackupSupervisor | undefined,
  attempt: number,
): Promise<CreateBackupResult> => {
  const { options, ports, report, signal } = context
  const { store, clock } = ports
  const prepared = await prepareBackup(context, supervisor)
  const { name, provisional } = prepared
  const writer = openArchiveWriter({ store, name, provisional, encryption: options.encryption }, signal)
  // The last attempt never starts again, so that a backup is made even if it is inconsistent.
  const restartUntil = attempt < MAX_BACKUP_ATTEMPTS ? clock.monotonic() + RESTART_WINDOW_MS : 0

  try {
    return await writeBackup(context, prepared, writer, { supervisor, restartUntil })
  } catch (error) {
    const outcome = await writer.abandon(error).then(
      () => `and deleted its files from ${store.location}`,
      (failed: unknown) =>
        `but could not delete its files from ${store.location}: ${errorMessage(failed)}; delete them by hand`,
    )
    const restart = error instanceof CutLostError ? `; it starts again, because of ${error.message}` : ''
    report({ type: 'note', text: `kdr stopped ${name} ${outcome}${restart}` })
    throw error
  }
}

/**
 * Makes a backup and returns its summary. Throws `no-such-topic`, `no-key`, `store-locked`, the errors of the store and
 * of Kafka, and the signal's reason. After an error, nothing remains in the store that could pass for a backup. Data
 * that kdr could not read from Kafka is no error: the result is incomplete and says why.
 */
export const createBackup = (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  report: BackupEventListener,
  signal: AbortSignal,
  supervisor?: BackupSupervisor,
) => {
  const { store } = ports
  const context = { options, ports, report, signal: createSharedSignal(signal) }
  const schedule = { when: (error: unknown) => error instanceof CutLostError, every: 0, signal: context.signal }
  const create = async (): Promise<CreateBackupResult> => {
    const result = await retry(ports.clock, (attempt) => attemptBackup(context, supervisor, attempt), schedule)
    await extendChainLock(context, result)
    if (supervisor === undefined) await updateStoreIndex(store, [result.name], context.signal)
    await ports.backup.learnDisks?.(context.signal)
    return result
  }
  return supervisor === undefined ? withStoreLock(store, { holder: options.holder }, context.signal, create) : create()
}
