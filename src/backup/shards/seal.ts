// Seals a sharded backup, which turns the work of several kdr processes into one backup. Sealing reads what the shards
// have stored, compares it with the overall plan, adds the metadata, and writes the manifest last. These are steps 4
// and 5 of the protocol in plan-shards.ts.

import { sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { CHECKSUM_MISMATCH_TEXT, JsonChecksum, toCanonicalJson } from '../../model/formats/checksum.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { SchemaManifest } from '../../model/schema-registry.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { GroupOffsets } from '../../ports/kafka-backup.ts'
import { MIB } from '../../units.ts'
import { extendChainLock } from '../create/chain-lock.ts'
import { buildGroupBackups, indexCommittedOffsets, serializeGroupBackups } from '../create/consumer-groups.ts'
import { buildBackupResult, buildFinalManifest, writeMetadataEntries } from '../create/create-backup.ts'
import type {
  BackupEventListener,
  CreateBackupOptions,
  CreateBackupPorts,
  CreateBackupResult,
} from '../create/options.ts'
import {
  backupShardResultSchema,
  hasShardFile,
  listShardFiles,
  shardedBackupPlanSchema,
  toShardedPlanName,
  toShardFileName,
} from '../create/shard-files.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import {
  ArchiveDamageError,
  type ArchiveProblem,
  CorruptArchiveError,
  corruptArchiveError,
  formatArchiveProblem,
} from '../format/errors.ts'
import { METADATA_ENTRY_PATHS, toPartFileName } from '../format/layout.ts'
import type { ArchiveManifest, ArchivePartFile, InconsistentApplication } from '../format/manifest.ts'
import { ArchiveManifestParser } from '../format/manifest-json.ts'
import { createEntryRows, PartitionBackupRows } from '../format/packed-rows.ts'
import { requireParentInStore } from '../read/chain.ts'
import { checkNewMetadata, findMetadataProblems, UnreadableArchiveError } from '../read/check-manifest.ts'
import { loadManifestPair, openArchive } from '../read/read-archive.ts'
import { overlayManifestFile } from '../read/unlisted-archives.ts'
import { checkPartBoundaries, verifyArchiveFiles } from '../read/verify-file.ts'
import { readChecksummedLines, unreadableShardFileError } from '../store/marker-files.ts'
import { hasObject, putSmallObject, removeIfPermitted } from '../store/small-objects.ts'
import { type StoreLockRequest, withStoreLock } from '../store/store-lock.ts'
import { verifyArchiveRecords } from '../verify/verify-records.ts'
import { openArchiveWriter } from '../write/write-archive.ts'
import type { ShardedBackupPlan } from './plan-shards.ts'
import { type BackupShardResult, requireSameRecipients, type ShardPositionRow } from './read-shard.ts'

const damagedShardsError = (name: string, why: string): KdrError =>
  new KdrError(`kdr cannot seal ${name}: ${why}`, {
    code: 'shard-damaged',
    exit: 'corrupt',
    hint: 'put back the undamaged files and seal again, or make a new backup',
  })

const missingShardsError = (name: string, shards: readonly number[], of: number): KdrError =>
  new KdrError(`${name} is not complete: shard ${shards.join(', ')} of ${of} is missing`, {
    code: 'shards-missing',
    exit: 'refused',
    hint: kdr('backup', 'create', '--shard', `${shards[0]}/${of}`, '--of', name),
  })

const isSameJson = (one: unknown, other: unknown): boolean => toCanonicalJson(one) === toCanonicalJson(other)

/**
 * Returns the manifest of what a shard wrote. Its checksum is in the file that the shard writes last. Throws
 * `shard-unreadable`.
 */
const readShardManifest = async (
  store: BackupStoreReader,
  file: string,
  { rows }: BackupShardResult,
  signal: AbortSignal,
): Promise<ArchiveManifest> => {
  if (!(await hasObject(store, file, signal))) throw unreadableShardFileError(store, file, 'it is missing')
  const reader = new ArchiveManifestParser(file)
  const checksum = new JsonChecksum()

  try {
    for await (const chunk of store.stream(file, null, signal)) {
      checksum.addBytes(chunk)
      reader.push(chunk)
    }
    if (rows !== undefined && rows !== checksum.end()) throw new ArchiveDamageError(CHECKSUM_MISMATCH_TEXT)
    return reader.end()
  } catch (error) {
    if (error instanceof CorruptArchiveError) throw unreadableShardFileError(store, file, error.problem.what)
    throw error instanceof ArchiveDamageError ? unreadableShardFileError(store, file, error.message) : error
  }
}

/** Gathers the results of all shards, and checks them against the overall plan. */
class CollectedShards {
  readonly parts: ArchivePartFile[] = []
  readonly incomplete: string[] = []
  readonly inconsistent: InconsistentApplication[] = []
  readonly entries = createEntryRows()
  readonly partitions = new PartitionBackupRows()
  /** For each partition, the committed offsets of the groups, each with the number of records before it. */
  readonly positions = new Map<string, ShardPositionRow['indexes']>()
  readonly name: string
  readonly plan: ShardedBackupPlan
  readonly groups: readonly GroupOffsets[]
  /** Whether all files of the plan and the shards had a checksum. Those of an older kdr have none. */
  checksummed: boolean
  /**
   * The index of each topic's first partition among all partitions. As in every backup, the partitions of a topic
   * follow each other.
   */
  readonly #topics = new Map<string, { readonly first: number; readonly count: number }>()
  readonly #total: number
  readonly #collected = new Set<number>()

  constructor(name: string, plan: ShardedBackupPlan, groups: readonly GroupOffsets[], checksummed: boolean) {
    this.name = name
    this.plan = plan
    this.groups = groups
    this.checksummed = checksummed
    let first = 0
    for (const { name: topic, partitions: count } of plan.seen.metadata.topics) {
      this.#topics.set(topic, { first, count })
      first += count
    }
    this.#total = first
  }

  #has(topic: string, partition: number): boolean {
    return partition < (this.#topics.get(topic)?.count ?? 0)
  }

  /** Adds the results of one shard, from its `done` file and its `rows` file. */
  async add(store: BackupStoreReader, shard: number, signal: AbortSignal): Promise<void> {
    const [doneFile, rowsFile] = [toShardFileName(this.name, shard, 'done'), toShardFileName(this.name, shard, 'rows')]
    const take = ({ place: key, indexes }: ShardPositionRow): void => void this.positions.set(key, indexes)
    const { head: done, checksummed } = await readChecksummedLines<BackupShardResult, ShardPositionRow>(
      store,
      doneFile,
      backupShardResultSchema,
      take,
      signal,
    )
    this.checksummed &&= checksummed
    this.parts.push(...done.parts)
    this.incomplete.push(...done.incomplete)
    this.inconsistent.push(...(done.inconsistent ?? []))

    const { partitions, entries, ...manifest } = await readShardManifest(store, rowsFile, done, signal)
    // Apart from its rows, a shard's manifest must equal the provisional one, with which the plan describes the backup.
    if (!isSameJson({ ...manifest, partitions: [], entries: [] }, this.plan.provisional))
      throw damagedShardsError(this.name, `${rowsFile} and ${toShardedPlanName(this.name)} describe different backups`)

    let [records, bytes] = [0, 0]
    for (const partition of partitions) {
      const at = (this.#topics.get(partition.topic)?.first ?? 0) + partition.partition
      if (!this.#has(partition.topic, partition.partition) || this.#collected.has(at))
        throw damagedShardsError(
          this.name,
          `${rowsFile} has ${formatPartition(partition)}, ` +
            `which ${toShardedPlanName(this.name)} does not give to this shard`,
        )
      this.#collected.add(at)
      this.partitions.set(at, partition)
      records += partition.records
      bytes += partition.bytes
    }
    if (!isSameJson([partitions.length, records, bytes], [done.partitions, done.records, done.bytes]))
      throw damagedShardsError(this.name, `${rowsFile} and ${doneFile} count different records`)

    for (const entry of entries) this.entries.push(entry)
  }

  /** Returns a contradiction between the plan and the shards, or null if there is none. */
  findContradiction(): string | null {
    const { name, plan, parts } = this
    if (this.#collected.size !== this.#total)
      return `its shards have ${this.#collected.size} of ${this.#total} partitions`
    if (parts.length !== plan.parts || parts.some((part, at) => part.name !== toPartFileName(name, at + 1)))
      return 'its shards name other parts than its plan'
    return this.#findTopicMismatch() ?? this.#findGroupMismatch()
  }

  /**
   * For a plan without a checksum, describes the topics that its groups or schemas refer to, but that the cluster did
   * not have. Either the name in the file is damaged, or Kafka kept the offsets of a deleted topic. kdr cannot tell
   * which, so it seals the backup as incomplete.
   */
  listUnknownTopics(): readonly string[] {
    if (this.checksummed) return []
    const { leftOut, metadata } = this.plan.seen
    const known = new Set([...this.#topics.keys(), ...leftOut.map(({ topic }) => topic)])
    const named = new Set(this.groups.flatMap(({ offsets }) => offsets.map(({ topic }) => topic)))
    const schemasTopic = (metadata.schemas as Partial<SchemaManifest> | null)?.raw?.topic
    if (schemasTopic !== undefined) named.add(schemasTopic)
    return [...named]
      .filter((topic) => !known.has(topic))
      .map((topic) => `${toShardedPlanName(this.name)} may be corrupted: it lists the unknown topic ${topic}`)
  }

  #findTopicMismatch(): string | null {
    const { provisional, seen: planned } = this.plan
    const agree = isSameJson(
      [planned.topics, [...this.#topics.keys()], planned.leftOut],
      [provisional.topics, provisional.topics, provisional.left_out],
    )
    return agree ? null : `the lists of topics in ${toShardedPlanName(this.name)} differ`
  }

  /** Compares the groups of the plan with the committed offsets that each shard was given and has stored again. */
  #findGroupMismatch(): string | null {
    const named = this.groups
      .filter(({ offsets }) => offsets.some(({ topic }) => this.#topics.has(topic)))
      .map(({ group }) => group)
    if (!isSameJson(named, this.plan.provisional.consumer_groups))
      return `the lists of consumer groups in ${toShardedPlanName(this.name)} differ`

    const kept = this.groups.map((group) => ({
      ...group,
      offsets: group.offsets.filter(({ topic, partition }) => this.#has(topic, partition)),
    }))
    const committed = indexCommittedOffsets(kept)
    for (const key of new Set([...committed.keys(), ...this.positions.keys()]))
      if (String(committed.get(key)) !== String(this.positions.get(key)?.map(([offset]) => offset)))
        return `${toShardedPlanName(this.name)} and the shards have different committed offsets of ${key}`
    return null
  }
}

/** Throws if a part is missing, or has another size than its shard has reported. */
const requireReportedPartSizes = async (
  store: BackupStoreReader,
  { name: backup, parts }: CollectedShards,
  signal: AbortSignal,
): Promise<void> => {
  for (const { name, bytes } of parts) {
    const found = await store.head(name, signal)
    if (found?.bytes !== bytes)
      throw damagedShardsError(
        backup,
        `${name} in ${store.location} ${found === null ? 'is missing' : `has ${found.bytes} bytes, not ${bytes}`}`,
      )
  }
}

/**
 * Reads and checks the results of all shards. Throws `shards-missing` (exit 5), `shard-unreadable` and `shard-damaged`
 * (both exit 21).
 */
const collectShards = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<CollectedShards> => {
  const file = toShardedPlanName(name)
  const groups: GroupOffsets[] = []
  const take = (group: GroupOffsets) => groups.push(group)
  const { head: plan, checksummed } = await readChecksummedLines<ShardedBackupPlan, GroupOffsets>(
    store,
    file,
    shardedBackupPlanSchema,
    take,
    signal,
  )
  if (plan.provisional.name !== name) throw damagedShardsError(name, `${file} belongs to ${plan.provisional.name}`)
  if (plan.of > plan.parts) throw damagedShardsError(name, `${file} has more shards than parts`)

  const missingShards: number[] = []
  for (let shard = 1; shard <= plan.of; shard += 1)
    if (!(await hasShardFile(store, name, shard, 'done', signal))) missingShards.push(shard)
  if (missingShards.length > 0) throw missingShardsError(name, missingShards, plan.of)

  const collected = new CollectedShards(name, plan, groups, checksummed)
  for (let shard = 1; shard <= plan.of; shard += 1) await collected.add(store, shard, signal)
  const why = collected.findContradiction()
  if (why !== null) throw damagedShardsError(name, why)

  await requireReportedPartSizes(store, collected, signal)
  return collected
}

type SealPorts = Pick<CreateBackupPorts, 'store' | 'clock'>
type SealOptions = Pick<CreateBackupOptions, 'encryption' | 'holder'>

interface SealResult extends CreateBackupResult {
  /**
   * Whether an older kdr wrote the shards' files, without checksums. kdr has then compared those files with the records
   * in the parts, but could not check their topic settings, ACLs or schemas.
   */
  readonly unchecked: boolean
}

/**
 * Up to this total size, the seal verifies all parts completely, which takes seconds. For a larger backup, one process
 * would need longer for that than all shards took together.
 */
const MAX_FULL_VERIFY_BYTES = 256 * MIB

const ignoreProgress = (): void => {}

/**
 * Verifies the archive before it becomes a backup, and returns its problems. Of a large one, only the ends of the parts
 * are read. If a shard's files had no checksum, every record is compared with them.
 */
const verifyParts = async (
  store: BackupStoreReader,
  { name, parts, checksummed }: CollectedShards,
  signal: AbortSignal,
) => {
  if (checksummed && sumBy(parts, ({ bytes }) => bytes) > MAX_FULL_VERIFY_BYTES)
    return checkPartBoundaries(store, await loadManifestPair(store, name, signal), signal)
  const problems = await verifyArchiveFiles(store, name, null, ignoreProgress, signal)
  if (checksummed || problems.length > 0) return problems
  const archive = await openArchive(store, name, null, signal)
  // The seal opens the archive without a key, so it cannot compare encrypted records.
  return archive.backupManifest.encrypted
    ? []
    : (await verifyArchiveRecords(archive, ignoreProgress, signal)).found.flatMap((found) => found.problems)
}

const throwOnProblem = (name: string, [problem]: readonly ArchiveProblem[]): void => {
  if (problem !== undefined) throw damagedShardsError(name, formatArchiveProblem(problem))
}

/**
 * Writes the last part, with the metadata and the final manifest. It then verifies the archive, and writes the manifest
 * file. In the plan, `seen` has what the planning worker read from the cluster.
 */
const writeLastPart = async (
  options: SealOptions,
  { store, clock }: SealPorts,
  collected: CollectedShards,
  signal: AbortSignal,
): Promise<CreateBackupResult> => {
  const { name, plan, groups } = collected
  const { provisional, seen: planned, deployment } = plan
  const incomplete = [...planned.incomplete, ...collected.incomplete, ...collected.listUnknownTopics()]

  const counterOf = (indexes: ReadonlyMap<bigint, number | null>) => ({
    indexOf: (offset: bigint) => indexes.get(offset) ?? null,
  })

  const counters = new Map([...collected.positions].map(([key, indexes]) => [key, counterOf(new Map(indexes))]))
  checkNewMetadata(name, planned.metadata, buildGroupBackups(groups, counters))
  const { inconsistent } = collected
  const manifest = buildFinalManifest(
    provisional,
    { incomplete, inconsistent },
    collected.partitions.list(),
    clock.now(),
  )
  throwOnProblem(name, findMetadataProblems(manifest, { ...planned.metadata, groups: [] }))

  const parts = { first: plan.parts + 1, count: null }
  // Removes what a killed seal left.
  await store.remove([toPartFileName(name, parts.first)], signal, { hide: true })
  const writtenByShards = { parts: collected.parts, entries: collected.entries.list() }
  const writer = openArchiveWriter(
    { store, name, provisional, encryption: options.encryption, parts, before: writtenByShards },
    signal,
  )

  try {
    await writeMetadataEntries(writer, planned)
    if (deployment) await writer.addRaw(METADATA_ENTRY_PATHS.deployment, Buffer.from(deployment.entry, 'base64'))
    await writer.addText(METADATA_ENTRY_PATHS.groups, () => serializeGroupBackups(buildGroupBackups(groups, counters)))
    const publish = async (text: string): Promise<void> => {
      throwOnProblem(
        name,
        await verifyParts(overlayManifestFile(store, { name, text: Buffer.from(text) }), collected, signal),
      )
      await putSmallObject(store, toManifestFileName(name), text, signal)
    }
    return buildBackupResult(
      manifest,
      await writer.finish(manifest, publish),
      planned.chosen.forcedFull,
      deployment?.summary,
    )
  } catch (error) {
    await writer.abandon(error).catch(() => {})
    throw error
  }
}

const sealShards = async (
  options: SealOptions,
  ports: SealPorts,
  name: string,
  signal: AbortSignal,
): Promise<SealResult> => {
  const collected = await collectShards(ports.store, name, signal)
  requireSameRecipients(options, collected.plan.provisional)
  await requireParentInStore(ports.store, collected.plan.provisional, signal)
  try {
    return { ...(await writeLastPart(options, ports, collected, signal)), unchecked: !collected.checksummed }
  } catch (error) {
    // If the shards' files had no checksums, an unreadable result most likely means that they are damaged. Report it as
    // that.
    throw error instanceof UnreadableArchiveError && !collected.checksummed
      ? damagedShardsError(name, error.why)
      : error
  }
}

/**
 * Returns the result of a backup that is already sealed, or null. A kdr may have been killed before it reported that.
 */
const readSealedResult = async (
  { store }: SealPorts,
  name: string,
  signal: AbortSignal,
): Promise<SealResult | null> => {
  if (!(await hasObject(store, toManifestFileName(name), signal))) return null
  const { manifest, backupManifest, problems } = await loadManifestPair(store, name, signal)
  for (const problem of problems) throw corruptArchiveError(problem)
  return { ...buildBackupResult(manifest, backupManifest, null), unchecked: false }
}

const sealUnderLock = async (
  options: SealOptions,
  ports: SealPorts,
  name: string,
  signal: AbortSignal,
): Promise<SealResult> => {
  const { store } = ports
  const alreadySealed = await readSealedResult(ports, name, signal)
  if (alreadySealed === null && !(await hasObject(store, toShardedPlanName(name), signal)))
    throw new KdrError(`there is no backup ${name} in ${store.location} that waits to be sealed`, {
      code: 'no-such-backup',
      exit: 'noSuchStore',
      hint: advise`${kdrNext('backup', 'create', '--shard', '1/4')} begins one`,
    })

  const result = alreadySealed ?? (await sealShards(options, ports, name, signal))
  // The plan is removed last, so that a kdr which is killed here can continue.
  await removeIfPermitted(store, await listShardFiles(store, name, signal), signal)
  return result
}

/**
 * Makes a backup of the stored shards, under the lock of the store. Throws `no-such-backup`, `shards-missing` (exit 5),
 * `shard-unreadable` and `shard-damaged`. The shards stay if the backup cannot be made.
 */
export const sealBackup = (
  options: SealOptions,
  ports: SealPorts,
  name: string,
  signal: AbortSignal,
  { report = () => {}, ...lock }: Pick<StoreLockRequest, 'wait'> & { readonly report?: BackupEventListener } = {},
) =>
  withStoreLock(ports.store, { ...lock, holder: options.holder }, signal, async () => {
    const result = await sealUnderLock(options, ports, name, signal)
    // In a store with Object Lock, the earlier backups of the chain must stay locked as long as the new one.
    await extendChainLock({ ports, report, signal }, result)
    return result
  })
