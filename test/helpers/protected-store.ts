// A cluster and a store in memory, on a clock that the test moves: backups, merges and deletions as kdr protect runs
// them.
import { createHash } from 'node:crypto'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { createBackup } from '../../src/backup/create/create-backup.ts'
import type { ArchiveEncrypter, ArchiveKeyring } from '../../src/backup/format/encryption.ts'
import { type MergeOptions, withMerger } from '../../src/backup/merge/merge-archives.ts'
import { planMerges } from '../../src/backup/merge/plan-merges.ts'
import { removeBackups } from '../../src/backup/prune/remove.ts'
import { listMergeCandidates, listReplacedArchives } from '../../src/backup/prune/replaced-archives.ts'
import type { BackupInUse } from '../../src/backup/prune/retention-rules.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { createCatalogCache } from '../../src/backup/read/catalog-cache.ts'
import { openBackupChain } from '../../src/backup/read/chain.ts'
import { withBorrowedBuffer } from '../../src/backup/read/read-entries.ts'
import { listStoredPartitions, readStoredSegment } from '../../src/backup/read/stored-partitions.ts'
import { translateGroupOffset } from '../../src/backup/restore/group-offsets.ts'
import type { PartitionRestorePlan } from '../../src/backup/restore/plan.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import { FakeCluster, type FakePartition, makeBatch } from './fake-cluster.ts'
import { NO_ABORT } from './no-abort.ts'

export const NO_JOURNAL = { recordIntent: () => {}, recordRemoved: () => {}, recordKept: () => {} }

export const digestBatches = (batches: readonly Buffer[]): string =>
  createHash('sha256').update(Buffer.concat(batches)).digest('hex')

/** Appends a batch. `skip` offsets before it have no record, as after compaction. */
export const appendBatch = (partition: FakePartition, count: number, skip = 0, timestamp = 1000): void => {
  const from = Number(partition.highWatermark) + skip
  partition.batches.push(makeBatch(from, from + count, { timestamp }))
  partition.highWatermark = BigInt(from + count)
  partition.lastStable = partition.highWatermark
  partition.epochEnds.set(partition.epoch, partition.highWatermark)
}

export class ProtectedStore {
  readonly cluster = new FakeCluster()
  now = Date.parse('2026-11-23T00:00:00Z')
  readonly clock = { ...systemClock, now: () => this.now }
  store: BackupStore
  cache = createCatalogCache()
  encryption: ArchiveEncrypter | null = null
  keyring: ArchiveKeyring | null = null

  constructor(store: BackupStore) {
    this.store = store
  }

  backUp(type: 'auto' | 'full' = 'auto', more: { readonly chainId?: string } = {}) {
    const { cluster, store, clock, cache, encryption } = this
    const options = { type, topics: [], schemasTopic: '_schemas', bytesPerSecond: null, rack: null, parallel: 3 }
    return createBackup(
      { ...options, ...more, compression: 'auto', encryption, kdrVersion: '0', holder: 'a test' },
      { backup: cluster.backup, kafka: cluster.kafka, schemas: async () => null, store, clock, cache },
      () => {},
      NO_ABORT,
    )
  }

  /** Runs every merge that is due. Returns the new archives. */
  async merge(change: Partial<MergeOptions> = {}) {
    const { store, clock, cache, encryption, keyring } = this
    const options = { encryption, keyring, kdrVersion: '0', holder: 'a test', ...change }
    const written = []
    for (;;) {
      const candidates = await listMergeCandidates(store, { clusterId: this.cluster.clusterId ?? '', cache }, NO_ABORT)
      const plans = planMerges(candidates, this.now)
      if (plans.length === 0) return written.filter((one) => one !== null)
      for (const plan of plans)
        written.push(
          await withMerger(
            { compression: 'auto', ...options },
            { store, clock, cache, report: () => {} },
            NO_ABORT,
            (merge) => merge(plan),
          ),
        )
    }
  }

  async deleteReplaced(inUse: readonly BackupInUse[] = []) {
    const removals = await listReplacedArchives(this.store, { now: this.now, inUse, cache: this.cache }, NO_ABORT)
    return (await removeBackups(this.store, removals, NO_JOURNAL, NO_ABORT)).removed.map(({ name }) => name)
  }

  async list() {
    return (await scanBackupStore(this.store, NO_ABORT)).backups
  }

  /** What a restore gets: the batches of each partition, and for each group the number of records that it has read. */
  async restore(name: string, keyring = this.keyring) {
    const chain = await openBackupChain(this.store, name, keyring, NO_ABORT)
    const last = chain.at(-1)!
    const metadata = await last.metadata(NO_ABORT)
    const [records, groups]: [Record<string, string>, Record<string, bigint>] = [{}, {}]
    const gaps: string[] = []
    for (const stored of listStoredPartitions(chain, last.manifest.topics)) {
      const batches: Buffer[] = []
      for (const segment of stored.segments)
        batches.push(await withBorrowedBuffer(readStoredSegment(segment, NO_ABORT), (bytes) => Buffer.from(bytes)))
      records[formatPartition(stored)] = digestBatches(batches)
      gaps.push(...stored.gaps.map(({ from, to }) => `${formatPartition(stored)} ${from} ${to}`))
      const plan = { how: 'mapped', base: 0n, records: stored.records, gone: 0 } as PartitionRestorePlan
      for (const { group, offsets } of metadata.groups)
        for (const row of offsets.filter((one) => formatPartition(one) === formatPartition(stored)))
          groups[`${group} ${formatPartition(row)}`] = (
            await translateGroupOffset(plan, stored, last, row, null, NO_ABORT)
          ).offset
    }
    const complete = chain.every(({ manifest }) => manifest.status === 'complete')
    return { records, groups, gaps, complete, topics: metadata.topics, date: last.manifest.backup_date }
  }
}
