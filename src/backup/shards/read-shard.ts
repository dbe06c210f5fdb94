// Reads one shard of a backup that several kdr processes make together. Its records go into files of its own, which
// become parts of the backup's archive. This is step 3 of the protocol in plan-shards.ts.
import { usageError } from '../../errors.ts'
import { kdr } from '../../model/advice.ts'
import { JsonChecksum } from '../../model/formats/checksum.ts'
import { formatPartition } from '../../model/partitions.ts'
import { createSharedSignal } from '../../ports/async.ts'
import { createShardPositionCounters } from '../create/consumer-groups.ts'
import { createReadPlanRows } from '../create/end-offsets.ts'
import type { BackupContext, BackupEventListener, CreateBackupOptions, CreateBackupPorts } from '../create/options.ts'
import { readRecordsIntoArchive } from '../create/read-records.ts'
import { backupShardPlanSchema, hasShardFile, toShardFileName } from '../create/shard-files.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { badKeyError } from '../format/encryption.ts'
import { toPartFileName } from '../format/layout.ts'
import type { ArchiveManifest, ArchivePartFile, InconsistentApplication } from '../format/manifest.ts'
import { serializeArchiveManifest } from '../format/manifest-json.ts'
import { readChecksummedLines, unreadableShardFileError, writeChecksummedLines } from '../store/marker-files.ts'
import { hasObject } from '../store/small-objects.ts'
import { withStoreLock } from '../store/store-lock.ts'
import { openArchiveWriter } from '../write/write-archive.ts'
import type { BackupShardPlan, BackupShardPlanRow } from './plan-shards.ts'

/** The first line of a shard's `done` file, which the shard writes last to show that it has finished. */
export interface BackupShardResult {
  readonly schema: 'kdr/shard/1'
  readonly parts: readonly ArchivePartFile[]
  readonly incomplete: readonly string[]
  /** The applications for which the shard is not consistent. The field is missing in the files of an older kdr. */
  readonly inconsistent?: readonly InconsistentApplication[]
  readonly partitions: number
  readonly records: number
  readonly bytes: number
  /**
   * The checksum of the shard's `rows` file, which lists what the shard wrote. It is missing in the files of an older
   * kdr.
   */
  readonly rows?: string
}

/**
 * A further line of the `done` file. For the partition that `place` names, it gives the number of records before each
 * committed offset.
 */
export interface ShardPositionRow {
  readonly place: string
  readonly indexes: readonly (readonly [offset: bigint, index: number | null])[]
}

interface BackupShardRef {
  readonly name: string
  readonly shard: number
  /** Whether no other kdr can be reading this shard, as in a Kubernetes Job. The shard then needs no lock. */
  readonly alone?: boolean
}

type ShardReadOptions = Pick<CreateBackupOptions, 'bytesPerSecond' | 'parallel' | 'rack' | 'encryption' | 'holder'>

const readShardPlan = async ({ store }: CreateBackupPorts, { name, shard }: BackupShardRef, signal: AbortSignal) => {
  const plans = createReadPlanRows()
  const committed = new Map<string, readonly bigint[]>()

  const take = ({ plan, committed: offsets }: BackupShardPlanRow): void => {
    plans.push(plan)
    if (offsets.length > 0) committed.set(formatPartition(plan), offsets)
  }

  const file = toShardFileName(name, shard, 'plan')
  const { head } = await readChecksummedLines<BackupShardPlan, BackupShardPlanRow>(
    store,
    file,
    backupShardPlanSchema,
    take,
    signal,
  )
  if (head.provisional.name !== name || head.shard !== shard)
    throw unreadableShardFileError(store, file, `it is the plan of shard ${head.shard} of ${head.provisional.name}`)
  return { head, plans: plans.list(), committed }
}

async function* tapChecksum(pieces: Iterable<Buffer>, checksum: JsonChecksum): AsyncGenerator<Buffer> {
  for (const piece of pieces) {
    checksum.addBytes(piece)
    yield piece
  }
}

/**
 * Throws `bad-key` unless this machine encrypts for the same public keys as the backup's plan names. All writers of an
 * archive need the same keys.
 */
export const requireSameRecipients = (
  { encryption }: Pick<CreateBackupOptions, 'encryption'>,
  provisional: ArchiveManifest,
): void => {
  const listed = (recipients: readonly string[] = []): string => recipients.toSorted().join()
  if (listed(encryption?.recipients) === listed(provisional.encryption?.recipients)) return
  throw badKeyError(
    `${provisional.name} is encrypted for other recipients than this configuration names`,
    'use the same backup.encryption on every machine',
  )
}

/** Reads a shard's partitions into its parts, and then writes its `rows` file and its `done` file. */
const writeShard = async (
  context: BackupContext<ShardReadOptions>,
  ref: BackupShardRef,
): Promise<BackupShardResult> => {
  const { options, ports, signal } = context
  const { store } = ports
  if (await hasShardFile(store, ref.name, ref.shard, 'done', signal))
    throw usageError(
      `shard ${ref.shard} of ${ref.name} is already stored`,
      kdr('backup', 'seal', ref.name),
      'shard-done',
    )

  const { head, plans, committed } = await readShardPlan(ports, ref, signal)
  // Refuse if the backup is already finished. If kdr was killed while it cleaned up after that, this shard's plan may
  // remain without its `done` file. Reading the shard again would delete parts of the finished backup.
  if (await hasObject(store, toManifestFileName(ref.name), signal))
    throw usageError(`${ref.name} is already sealed`, kdr('backup', 'verify', ref.name), 'shard-done')

  // The provisional manifest describes the backup as it was planned, without any records.
  const { provisional, parts } = head
  requireSameRecipients(options, provisional)
  // Removes what a killed worker left of this shard, also under Object Lock.
  const leftoverParts = Array.from({ length: parts.count }, (_, index) => toPartFileName(ref.name, parts.first + index))
  await store.remove([toShardFileName(ref.name, ref.shard, 'rows'), ...leftoverParts], signal, { hide: true })
  const writer = openArchiveWriter(
    { store, name: ref.name, provisional, encryption: options.encryption, parts },
    signal,
  )

  try {
    // The counters find the number of records before each offset that a group has committed.
    const counters = createShardPositionCounters(committed, plans)
    const incomplete: string[] = []
    const inconsistent: InconsistentApplication[] = []
    const reading = {
      ...options,
      rack: options.rack ?? head.rack ?? null,
      compression: provisional.compression,
      schemasTopic: head.schemasTopic,
    }
    const shardTopics = new Set(plans.map(({ topic }) => topic))
    const topics = head.topics.filter((topic) => shardTopics.has(topic))
    const rows = await readRecordsIntoArchive(
      { ...context, options: reading },
      { topics, plans, counters, incomplete, onCutLost: (application) => inconsistent.push(application) },
      writer,
    )

    const written = await writer.finishParts()
    const checksum = new JsonChecksum()
    const text = serializeArchiveManifest({ ...provisional, partitions: rows, entries: written.entries })
    await store.put(toShardFileName(ref.name, ref.shard, 'rows'), tapChecksum(text, checksum), signal)
    const [records, bytes] = rows.reduce(([sum, size], one) => [sum + one.records, size + one.bytes], [0, 0])
    const done: BackupShardResult = {
      schema: 'kdr/shard/1',
      parts: written.parts,
      incomplete,
      inconsistent,
      partitions: rows.length,
      records,
      bytes,
      rows: checksum.end(),
    }

    function* positions(): Generator<ShardPositionRow> {
      for (const [key, offsets] of committed)
        yield { place: key, indexes: offsets.map((offset) => [offset, counters.get(key)?.indexOf(offset) ?? null]) }
    }
    await writeChecksummedLines(store, toShardFileName(ref.name, ref.shard, 'done'), done, positions, signal)
    return done
  } catch (error) {
    await writer.abandon(error).catch(() => {})
    throw error
  }
}

/**
 * Reads one shard into the store. Throws `store-locked` if another kdr is reading it, `shard-done`, and the errors of
 * `createBackup`.
 */
export const backUpShard = (
  options: ShardReadOptions,
  ports: CreateBackupPorts,
  ref: BackupShardRef,
  report: BackupEventListener,
  signal: AbortSignal,
) => {
  const context = { options, ports, report, signal: createSharedSignal(signal) }
  const write = () => writeShard(context, ref)
  const lock = {
    key: `shard-${ref.shard}-of-${ref.name}`,
    holder: options.holder,
    wait: { clock: ports.clock, report },
  }
  return ref.alone === true ? write() : withStoreLock(ports.store, lock, context.signal, write)
}
