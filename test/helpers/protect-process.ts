// The tasks of kdr protect on a cluster and a store in memory. The test moves the clock, and runs one task at a time.

import { systemClock } from '../../src/adapters/system/clock.ts'
import { chooseLatest } from '../../src/backup/choose/latest.ts'
import { describePassedOver } from '../../src/backup/choose/passed-over.ts'
import { withSources } from '../../src/backup/choose/sources.ts'
import { createBackup } from '../../src/backup/create/create-backup.ts'
import type { ArchiveEncrypter, ArchiveKeyring } from '../../src/backup/format/encryption.ts'
import { withOmissions } from '../../src/backup/open/omissions.ts'
import { openRestoreChain } from '../../src/backup/open/restore-chain.ts'
import { attemptTask, createProtectTasks } from '../../src/backup/protect/protector.ts'
import {
  completeProtectSchedule,
  judgeProtection,
  type ProtectEvent,
  type ProtectSetup,
  ProtectStatus,
} from '../../src/backup/protect/status.ts'
import { planStorePrune } from '../../src/backup/prune/plan-store.ts'
import { listBackupRemovals, removeBackups } from '../../src/backup/prune/remove.ts'
import type { PrunePolicy } from '../../src/backup/prune/retention-rules.ts'
import { createCatalogCache } from '../../src/backup/read/catalog-cache.ts'
import { openBackupChain } from '../../src/backup/read/chain.ts'
import { withBorrowedBuffer } from '../../src/backup/read/read-entries.ts'
import { listStoredPartitions, readStoredSegment } from '../../src/backup/read/stored-partitions.ts'
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../src/backup/restore/options.ts'
import { KdrError } from '../../src/errors.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { walkBatches } from '../../src/model/batches/batch.ts'
import { decodeRecords } from '../../src/model/batches/records.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import { seconds } from '../../src/units.ts'
import { FakeCluster } from './fake-cluster.ts'
import { createMemoryStore } from './memory-store.ts'
import { NO_ABORT } from './no-abort.ts'
import { NO_JOURNAL } from './protected-store.ts'

interface Keys {
  readonly encryption: ArchiveEncrypter | null
  readonly keyring: ArchiveKeyring | null
}

/** Puts the name of the key before each entry: age would take most of the time of these tests. */
export const makeCheapKeys = (name: string): Keys => {
  const mark = Buffer.from(`${name}:`)
  const decrypt = async (content: Uint8Array) => {
    if (mark.equals(content.subarray(0, mark.length))) return Buffer.from(content.subarray(mark.length))
    throw new KdrError('another key', { code: 'wrong-key', exit: 'wrongKey' })
  }
  return {
    encryption: { recipients: [name], keys: [], encrypt: async (pieces) => Buffer.concat([mark, ...pieces]) },
    keyring: { unlock: async () => ({ decrypt }) },
  }
}

/** `OFFSET@TIMESTAMP` of each record. */
export const listRecords = (batches: Buffer, from = 0n): string[] =>
  [...walkBatches(batches)]
    .flatMap(decodeRecords)
    .flatMap(({ offset, timestamp }) => (offset < from ? [] : [`${offset}@${timestamp}`]))

export class ProtectProcess {
  readonly cluster = new FakeCluster()
  readonly store = createMemoryStore()
  now = Date.parse('2026-01-05T00:00:00Z')
  /** How far the clock of kdr is ahead. */
  skew = 0
  readonly clock = { ...systemClock, now: () => this.now + this.skew }
  keys: Keys = { encryption: null, keyring: null }
  excludeTopics: readonly string[] = []
  readonly policy: PrunePolicy
  readonly log: string[] = []
  onBackup: (name: string) => void = () => {}
  tasks: ReturnType<typeof createProtectTasks>

  constructor(policy: PrunePolicy) {
    this.policy = policy
    this.tasks = this.restart()
  }

  #buildSetup({ backup, kafka }: FakeCluster): ProtectSetup {
    const { store, clock, policy, keys } = this
    const reading = { topics: [], schemasTopic: '_schemas', bytesPerSecond: null, rack: null, parallel: 2 }
    return {
      cluster: 'prod',
      options: {
        ...reading,
        type: 'auto',
        excludeTopics: this.excludeTopics,
        compression: 'none',
        encryption: keys.encryption,
        kdrVersion: '0',
        holder: 'test',
      },
      ports: { backup, kafka, schemas: async () => null, store, clock },
      schedule: completeProtectSchedule({}),
      keyring: keys.keyring,
      deletions: {
        policy,
        listInUse: async () => [],
        journal: async (_what, _objects, remove) => void (await remove()),
      },
      takeSurvey: () => Promise.reject(new Error('not in this test')),
      resumeCommand: 'kdr backup create',
    }
  }

  restart(keys = this.keys) {
    this.keys = keys
    const report = (event: ProtectEvent) =>
      event.type === 'protect.note' ? this.log.push(spellCommands(event.text)) : this.onBackup(event.backup.name)
    this.tasks = createProtectTasks(this.#buildSetup(this.cluster), new ProtectStatus(this.clock, report))
    return this.tasks
  }

  get isHealthy(): boolean {
    const { status, setup } = this.tasks
    return judgeProtection(status, this.clock.now(), setup.schedule.maxAge).status === 'healthy'
  }

  observe(): Promise<void> {
    return this.tasks.rounds.observeStore(NO_ABORT)
  }

  async round(after = seconds(10)): Promise<boolean> {
    this.now += after
    await this.observe()
    return attemptTask(this.tasks.status, 'backup', (own) => this.tasks.rounds.backUp(own), NO_ABORT)
  }

  renew(): Promise<void> {
    this.now += seconds(1)
    return this.tasks.renewer.renew(this.tasks.rounds, NO_ABORT)
  }

  async tidy(): Promise<void> {
    const { upkeep, rounds } = this.tasks
    await upkeep.merge(rounds.clusterId, NO_ABORT)
    await upkeep.remove(NO_ABORT)
  }

  /** As kdr backup create. */
  backUpByHand(cluster = this.cluster, type: 'auto' | 'full' = 'auto') {
    const { options, ports } = this.#buildSetup(cluster)
    return createBackup({ ...options, type }, ports, () => {}, NO_ABORT)
  }

  /** As kdr backup prune. */
  async prune(forgetChains: readonly string[] = []) {
    const context = { now: this.clock.now(), cache: createCatalogCache() }
    const plan = await planStorePrune(
      this.store,
      { ...this.policy, forgetsAhead: true, forgetChains },
      context,
      NO_ABORT,
    )
    await removeBackups(this.store, listBackupRemovals(plan), NO_JOURNAL, NO_ABORT)
    return plan
  }

  /** What kdr backup restore latest chooses and would load. With `lacks`, it ends with exit 20. */
  async restoreLatest(more: Partial<RestoreOptions> = {}, endpoints = ['one:9092']) {
    const [{ store }, { keyring }] = [this, this.keys]
    const identify = async () => ({ id: this.cluster.clusterId, endpoints, command: String })
    const latest = await chooseLatest(store, { identify, toTime: more.toTime ?? null }, NO_ABORT)
    const given = { ...DEFAULT_RESTORE_OPTIONS, store: '', topics: [], name: latest.backup.name, ...more }
    const sourced = await withSources({ store, keyring }, given, this.now, NO_ABORT)
    const { damage } = await describePassedOver(this, latest, 'all', NO_ABORT)
    const options = await withOmissions({ store, keyring }, latest, { ...sourced, earlierTopics: damage }, NO_ABORT)
    const open = async (name: string) => ({
      archives: await openBackupChain(store, name, keyring, NO_ABORT),
      lossy: null,
    })
    const chain = await openRestoreChain(open, options, [], NO_ABORT)
    const records: Record<string, string[]> = {}
    for (const stored of listStoredPartitions(chain.archives, chain.archives.at(-1)?.manifest.topics ?? [])) {
      const reading = stored.segments.map((one) => withBorrowedBuffer(readStoredSegment(one, NO_ABORT), listRecords))
      records[formatPartition(stored)] = (await Promise.all(reading)).flat()
    }
    return { ...latest, chain, records, lacks: options.earlierTopics ?? [], notes: options.otherBackups ?? [] }
  }
}
