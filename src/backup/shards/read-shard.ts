// Reads one shard of a backup into parts of its own. A shard that was killed begins again.
import { setMaxListeners } from 'node:events'
import { KdrError } from '../../errors.ts'
import { JsonChecksum } from '../../model/checksum.ts'
import { createShardPositionCounters } from '../create/consumer-groups.ts'
import { createReadPlanRows, type PartitionReadPlan, toPartitionKey } from '../create/end-offsets.ts'
import { discardRecreatedTopics, markTruncatedPartitions } from '../create/log-changes.ts'
import type { BackupEventListener, CreateBackupOptions, CreateBackupPorts } from '../create/options.ts'
import { readRecordsIntoArchive } from '../create/read-records.ts'
import { toPartFileName } from '../format/layout.ts'
import type { ArchiveManifest, ArchivePartFile } from '../format/manifest.ts'
import { serializeArchiveManifest } from '../format/manifest-json.ts'
import { readChecksummedLines, unreadableShardFileError, writeChecksummedLines } from '../write/marker-files.ts'
import { STALE_LOCK_TIMEOUT_MS, waitForStoreLock } from '../write/store-lock.ts'
import { openArchiveWriter } from '../write/write-archive.ts'
import type { BackupShardPlan, BackupShardPlanRow } from './plan-shards.ts'
import { backupShardPlanSchema, toShardFileName } from './shard-files.ts'

export interface BackupShardResult {
  readonly schema: 'kdr/shard/1'
  readonly parts: readonly ArchivePartFile[]
  readonly incomplete: readonly string[]
  readonly partitions: number
  readonly records: number
  readonly bytes: number
  /** The checksum of the bytes of its file `rows`; missing in the files of an older kdr. */
  readonly rows?: string
}

/** The records of a shard before each committed offset of a partition. */
export interface ShardPositionRow {
  readonly place: string
  readonly indexes: readonly (readonly [offset: bigint, index: number | null])[]
}

export interface BackupShardRef {
  readonly name: string
  readonly shard: number
  /** No other kdr can read this shard, so that it needs no lock. */
  readonly alone?: boolean
}

type ShardReadOptions = Pick<CreateBackupOptions, 'bytesPerSecond' | 'parallel' | 'rack' | 'encryption' | 'holder'>

const readShardPlan = async ({ store }: CreateBackupPorts, { name, shard }: BackupShardRef, signal: AbortSignal) => {
  const plans = createReadPlanRows()
  const committed = new Map<string, readonly bigint[]>()
  const take = ({ plan, committed: offsets }: BackupShardPlanRow): void => {
    plans.push(plan)
    if (offsets.length > 0) committed.set(toPartitionKey(plan), offsets)
  }
  const file = toShardFileName(name, shard, 'plan')
  const { head } = await readChecksummedLines<BackupShardPlan, BackupShardPlanRow>(store, file, backupShardPlanSchema, take, signal)
  if (head.provisional.name !== name || head.shard !== shard)
    throw unreadableShardFileError(store, file, `it is the plan of shard ${head.shard} of ${head.provisional.name}`)
  return { head, plans: plans.list() as readonly PartitionReadPlan[], committed }
}

async function* tapChecksum(pieces: Iterable<Buffer>, checksum: JsonChecksum): AsyncGenerator<Buffer> {
  for (const piece of pieces) {
    checksum.addBytes(piece)
    yield piece
  }
}

/** All writers of one archive must encrypt for the same recipients. Throws `bad-key`. */
export const requireSameRecipients = ({ encryption }: Pick<CreateBackupOptions, 'encryption'>, provisional: ArchiveManifest): void => {
  const listed = (recipients: readonly string[] = []): string => recipients.toSorted().join()
  if (listed(encryption?.recipients) === listed(provisional.encryption?.recipients)) return
  throw new KdrError(`${provisional.name} is encrypted for other recipients than this configuration names`, {
    code: 'bad-key',
    exit: 'usage',
    hint: 'use the same backup.encryption on every machine',
  })
}

const writeShard = async (
  options: ShardReadOptions,
  ports: CreateBackupPorts,
  at: BackupShardRef,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<BackupShardResult> => {
  const { store } = ports
  const { head, plans, committed } = await readShardPlan(ports, at, signal)
  const { provisional, parts, topics } = head
  requireSameRecipients(options, provisional)
  // Removes what a killed worker left of this shard, also under Object Lock.
  const old = Array.from({ length: parts.count }, (_, index) => toPartFileName(at.name, parts.first + index))
  await store.remove([toShardFileName(at.name, at.shard, 'rows'), ...old], signal, { hide: true })
  const writer = openArchiveWriter({ store, name: at.name, provisional, encryption: options.encryption, parts }, signal)
  try {
    const counters = createShardPositionCounters(committed, plans)
    const incomplete: string[] = []
    const reading = { ...options, rack: options.rack ?? head.rack ?? null, compression: provisional.compression, schemasTopic: head.schemasTopic }
    const partitions = await readRecordsIntoArchive(reading, ports, { plans, counters, writer }, report, signal)
    const own = new Set(plans.map(({ topic }) => topic))
    await discardRecreatedTopics(ports.backup, { topics: topics.filter((topic) => own.has(topic)), partitions, counters, incomplete }, signal)
    await markTruncatedPartitions(ports, partitions, signal)
    const written = await writer.finishParts()
    const rows = partitions.list()
    const checksum = new JsonChecksum()
    await store.put(
      toShardFileName(at.name, at.shard, 'rows'),
      tapChecksum(serializeArchiveManifest({ ...provisional, partitions: rows, entries: written.entries }), checksum),
      signal,
    )
    const [records, bytes] = rows.reduce(([sum, size], one) => [sum + one.records, size + one.bytes], [0, 0])
    const done: BackupShardResult = { schema: 'kdr/shard/1', parts: written.parts, incomplete, partitions: rows.length, records, bytes, rows: checksum.end() }
    function* positions(): Generator<ShardPositionRow> {
      for (const [key, offsets] of committed) yield { place: key, indexes: offsets.map((offset) => [offset, counters.get(key)?.indexOf(offset) ?? null]) }
    }
    await writeChecksummedLines(store, toShardFileName(at.name, at.shard, 'done'), done, positions, signal)
    return done
  } catch (error) {
    await writer.abandon(error instanceof Error ? error : new Error(String(error))).catch(() => {})
    throw error
  }
}

/** Throws `store-locked` where another kdr reads this shard, `shard-done`, and the errors of `createBackup`. */
export const backUpShard = async (
  options: ShardReadOptions,
  ports: CreateBackupPorts,
  at: BackupShardRef,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<BackupShardResult> => {
  const own = AbortSignal.any([signal])
  // Hundreds of requests listen to this signal at once: many listeners are no leak here.
  setMaxListeners(0, own)
  const lockRequest = { key: `shard-${at.shard}-of-${at.name}`, holder: options.holder, timeout: STALE_LOCK_TIMEOUT_MS }
  const lock = at.alone === true ? null : await waitForStoreLock(ports, lockRequest, report, own)
  try {
    if ((await ports.store.head(toShardFileName(at.name, at.shard, 'done'), own)) !== null)
      throw new KdrError(`shard ${at.shard} of ${at.name} is already stored`, { code: 'shard-done', exit: 'usage', hint: `kdr backup seal ${at.name}` })
    return await writeShard(options, ports, at, report, own)
  } finally {
    await lock?.release()
  }
}
