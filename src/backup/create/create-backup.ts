// Makes a backup. The order matters: first the consumer groups, then the end offset of each partition, then the
// records, and the manifest last. An interrupted backup leaves nothing that could pass for a backup.
import { setMaxListeners } from 'node:events'
import { errorMessage, KdrError } from '../../errors.ts'
import type { StoredObject } from '../../ports/backup-store.ts'
import { formatInstant, plural } from '../../units.ts'
import { requireCompressionSupport } from '../format/compression.ts'
import { METADATA_ENTRY_PATHS } from '../format/layout.ts'
import { type ArchiveManifest, type BackupManifest, type BackupMetadata, getBackupStatus, isGapBackupFault, type OffsetGap } from '../format/manifest.ts'
import { filterUnlistedParts } from '../read/catalog.ts'
import { classifyUnlistedArchives, rebuildManifestFile, type UnlistedArchive, writeRebuiltManifest } from '../read/unlisted-archives.ts'
import { isShardedBackupAbandoned, isShardFile, listPendingShardedBackups, type PendingShardedBackup } from '../shards/shard-files.ts'
import { checkNewMetadata } from '../verify/check-manifest.ts'
import { BACKUP_STORE_LOCK_KEY } from '../write/store-lock.ts'
import { type ArchiveWriter, openArchiveWriter } from '../write/write-archive.ts'
import { type BackupPlan, buildProvisionalManifest, chooseBackupName, planBackup } from './backup-plan.ts'
import { buildGroupBackups, createPositionCounters, serializeGroupBackups } from './consumer-groups.ts'
import { toPartitionKey } from './end-offsets.ts'
import { discardRecreatedTopics, markTruncatedPartitions } from './log-changes.ts'
import type { BackupEventListener, BackupResultGap, CreateBackupOptions, CreateBackupPorts, CreateBackupResult } from './options.ts'
import { readRecordsIntoArchive } from './read-records.ts'

// Cleanup after earlier backups that were killed. A backup that had only its manifest file left to write becomes a backup after all. The temporary files of an
// unfinished one are deleted. The caller must hold the lock of the store, so no other backup is running.

/** The names of a backup's files (`nameFor`). */
const BACKUP_FILE_PATTERN = /^(?:full|incremental)_backup_\d{8}_\d{6}(?:_\d+)?(?:\.part-\d+)?(?:\.tar\.gz|\.manifest\.json)$/

type BackupCleanupPorts = Pick<CreateBackupPorts, 'store' | 'clock'>

/** The same names without those of sharded backups that are in progress. */
const buildCleanupPattern = (open: readonly string[]): RegExp =>
  open.length === 0 ? BACKUP_FILE_PATTERN : new RegExp(`^(?!(?:${open.join('|')})\\.)${BACKUP_FILE_PATTERN.source.slice(1)}`)

const listUnlistedArchives = async ({ store }: BackupCleanupPorts, ours: RegExp, signal: AbortSignal): Promise<readonly UnlistedArchive[]> => {
  const objects: StoredObject[] = []
  for await (const object of store.list({}, signal)) objects.push(object)
  return classifyUnlistedArchives(
    store,
    filterUnlistedParts(objects).filter(({ name }) => ours.test(name)),
    signal,
  )
}

/** Writes the missing manifest file. Returns what happened. */
const recoverBackupManifest = async ({ store }: BackupCleanupPorts, name: string, signal: AbortSignal): Promise<string | null> => {
  const lost = await rebuildManifestFile(store, name, signal)
  if (lost === null) return null
  await writeRebuiltManifest(store, lost, signal)
  return `${name} was complete but had no backup manifest, because kdr was killed: kdr has written it`
}

/**
 * Names what is left of unfinished backups, and deletes nothing: if the cluster is lost meanwhile, they may have the only copy of some
 * records. `kdr backup prune` deletes them after it has asked.
 */
const describeUnfinished = ({ store }: BackupCleanupPorts, unfinished: readonly UnlistedArchive[]): string =>
  `${plural(unfinished.length, 'unfinished backup')} of a killed kdr in ${store.location}: kdr backup prune deletes those that are a day old`

/** Deletes the plan of a sharded backup whose records `kdr backup prune` has deleted. */
const removeAbandonedPlan = async ({ store }: BackupCleanupPorts, name: string, signal: AbortSignal): Promise<void> => {
  const files: string[] = []
  for await (const object of store.list({ prefix: `${name}.` }, signal)) files.push(object.name)
  if (files.every((file) => isShardFile(file, name))) await store.remove(files, signal)
}

/** Throws the errors of a store that cannot be used. Leftovers that kdr cannot clean up do not harm the new backup. */
const cleanUpKilledBackups = async (ports: BackupCleanupPorts, report: BackupEventListener, signal: AbortSignal): Promise<void> => {
  const note = async (work: () => Promise<string | null>): Promise<void> => {
    try {
      const text = await work()
      if (text !== null) report({ type: 'note', text })
    } catch (error) {
      signal.throwIfAborted()
      if (!(error instanceof KdrError)) throw error
      report({ type: 'note', text: `kdr could not tidy up after an earlier backup: ${errorMessage(error)}` })
    }
  }
  const { store, clock } = ports
  const plans = await listPendingShardedBackups(store, signal)
  const isOld = (plan: PendingShardedBackup): boolean => isShardedBackupAbandoned(plan, clock.now())
  const ours = buildCleanupPattern(plans.filter((plan) => !isOld(plan)).map(({ name }) => name))
  await note(async () => {
    for (const { name } of plans.filter(isOld)) await removeAbandonedPlan(ports, name, signal)
    return null
  })
  const cleared = await store.removeUnfinished({ olderThan: clock.now(), ours }, signal)
  if (cleared > 0) report({ type: 'note', text: `deleted ${plural(cleared, 'unfinished file')} of an earlier backup from ${store.location}` })
  await note(async () => {
    const unlisted = await listUnlistedArchives(ports, ours, signal)
    for (const { name } of unlisted.filter(({ kind }) => kind === 'whole')) await note(() => recoverBackupManifest(ports, name, signal))
    const unfinished = unlisted.filter(({ kind }) => kind === 'unfinished')
    return unfinished.length === 0 ? null : describeUnfinished(ports, unfinished)
  })
}

const listGaps = (manifest: ArchiveManifest): readonly BackupResultGap[] =>
  manifest.partitions.flatMap(({ topic, partition, gaps }) => gaps.map((gap) => ({ topic, partition, ...gap })))

const formatGap = ({ from, to, why }: OffsetGap): string => (from === to ? why : `offsets ${from} to ${BigInt(to) - 1n} are missing: ${why}`)

export const buildFinalManifest = (
  provisional: ArchiveManifest,
  plan: BackupPlan,
  partitions: ArchiveManifest['partitions'],
  finished: string,
): ArchiveManifest => {
  const incomplete = [...plan.incomplete]
  const ends = new Map(provisional.open_transactions.map((one) => [toPartitionKey(one), 0n]))
  let bytes = 0
  for (const one of partitions) {
    const faults = one.gaps.filter(isGapBackupFault)
    if (faults.length > 0) incomplete.push(`${toPartitionKey(one)}: ${faults.map(formatGap).join('; ')}`)
    if (ends.has(toPartitionKey(one))) ends.set(toPartitionKey(one), BigInt(one.end))
    bytes += one.bytes
  }
  return {
    ...provisional,
    status: incomplete.length === 0 ? 'complete' : 'incomplete',
    incomplete,
    finished_at: finished,
    // A transaction that ended meanwhile may be in the backup: kdr reads on in a compacted log.
    open_transactions: provisional.open_transactions.filter((one) => BigInt(one.from) >= (ends.get(toPartitionKey(one)) ?? 0n)),
    backup_size_bytes: bytes,
    partitions,
  }
}

export const buildBackupResult = (
  manifest: ArchiveManifest,
  backupManifest: BackupManifest,
  { chosen }: { readonly chosen: Pick<BackupPlan['chosen'], 'forcedFull'> },
): CreateBackupResult => ({
  name: manifest.name,
  type: manifest.backup_type,
  status: getBackupStatus(backupManifest),
  topics: manifest.topics_count,
  partitions: manifest.partitions.length,
  records: manifest.partitions.reduce((sum, { records }) => sum + records, 0),
  groups: manifest.consumer_groups_count,
  bytes: manifest.backup_size_bytes,
  stored: backupManifest.bytes,
  gaps: listGaps(manifest),
  incomplete: manifest.incomplete,
  forcedFull: chosen.forcedFull,
  chain: manifest.chain,
  parent: manifest.chain.parent?.name ?? null,
  openTransactions: manifest.open_transactions,
  leftOut: manifest.left_out,
})

/** Everything but the groups, which come last. */
export const writeMetadataEntries = async (writer: ArchiveWriter, metadata: Omit<BackupMetadata, 'groups'>): Promise<void> => {
  for (const key of ['topics', 'acls', 'quotas', 'scramUsers', 'brokerSettings', 'schemas'] as const)
    await writer.add(METADATA_ENTRY_PATHS[key], Buffer.from(`${JSON.stringify(metadata[key], null, 1)}\n`))
}

const writeBackup = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  { seen: plan, provisional, writer }: { readonly seen: BackupPlan; readonly provisional: ArchiveManifest; readonly writer: ArchiveWriter },
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<CreateBackupResult> => {
  const { plans } = plan.chosen
  const counters = createPositionCounters(plan.groups, plans)
  checkNewMetadata(provisional.name, plan.metadata, buildGroupBackups(plan.groups, counters))
  await writeMetadataEntries(writer, plan.metadata)
  const partitions = await readRecordsIntoArchive(options, ports, { plans, counters, writer }, report, signal)
  await discardRecreatedTopics(ports.backup, { topics: plan.topics, partitions, counters, incomplete: plan.incomplete }, signal)
  await markTruncatedPartitions(ports, partitions, signal)
  await writer.addText(METADATA_ENTRY_PATHS.groups, () => serializeGroupBackups(buildGroupBackups(plan.groups, counters)))
  const manifest = buildFinalManifest(provisional, plan, partitions.list(), formatInstant(ports.clock.now()))
  return buildBackupResult(manifest, await writer.finish(manifest), plan)
}

/** Deletes the unfinished archive, and reports if it could not. */
const abandonArchive = async (writer: ArchiveWriter, name: string, where: string, error: unknown, report: BackupEventListener): Promise<void> => {
  try {
    await writer.abandon(error instanceof Error ? error : new Error(errorMessage(error)))
    report({ type: 'note', text: `kdr stopped ${name} and deleted its files from ${where}` })
  } catch (failed) {
    report({
      type: 'note',
      text: `kdr stopped ${name} but could not delete its files from ${where}: ${errorMessage(failed)}; delete them by hand`,
    })
  }
}

export interface PreparedBackup {
  readonly name: string
  readonly seen: BackupPlan
  readonly provisional: ArchiveManifest
}

/** Plans the backup and chooses its name. The caller holds the lock of the store. */
export const prepareBackup = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<PreparedBackup> => {
  if (options.compression !== 'auto') requireCompressionSupport(options.compression)
  if (options.parallel < 1) throw new KdrError('kdr must read at least one partition at a time', { code: 'bad-parallel', exit: 'usage' })
  await cleanUpKilledBackups(ports, report, signal)
  const startedAt = formatInstant(ports.clock.now())
  const plan = await planBackup(options, ports, signal)
  if (plan.chosen.forcedFull !== null) report({ type: 'note', text: `kdr makes a full backup: ${plan.chosen.forcedFull}` })
  const { passedOver, chain } = plan.chosen
  if (passedOver !== null) report({ type: 'note', text: `this backup continues ${chain.parent?.name}, not a newer backup: ${passedOver}` })
  const name = await chooseBackupName(plan.chosen.type, ports, signal)
  return { name, seen: plan, provisional: buildProvisionalManifest(name, options, startedAt, plan) }
}

const createBackupUnderLock = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<CreateBackupResult> => {
  const { store } = ports
  const { name, seen: plan, provisional } = await prepareBackup(options, ports, report, signal)
  const writer = openArchiveWriter({ store, name, provisional, encryption: options.encryption }, signal)
  try {
    return await writeBackup(options, ports, { seen: plan, provisional, writer }, report, signal)
  } catch (error) {
    await abandonArchive(writer, name, store.location, error, report)
    throw error
  }
}

/**
 * Throws `no-such-topic`, `store-locked`, the errors of the store and of Kafka, and the signal's reason. After an error, nothing
 * remains in the store that could pass for a backup. Data that kdr could not read from Kafka is no error: the result is
 * incomplete and says why.
 */
export const createBackup = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<CreateBackupResult> => {
  const own = AbortSignal.any([signal])
  // Hundreds of requests listen to this signal at once: many listeners are no leak here.
  setMaxListeners(0, own)
  const lock = await ports.store.lock(BACKUP_STORE_LOCK_KEY, options.holder, own)
  try {
    return await createBackupUnderLock(options, ports, report, own)
  } finally {
    await lock.release()
  }
}
