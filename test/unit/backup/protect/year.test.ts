// A year of kdr protect against a plain ledger. Backups, merges, deletions and the reading of a restore are real; the
// cluster and the store are in memory. To keep a seed cheap, kdr runs only at a few times, minutes to months apart.
// KDR_SEEDS=1000 plays more years, KDR_SEED=7 only this one.

import { expect, it } from 'vitest'
import { createSeededRandom } from '../../../../src/adapters/simulated/clock.ts'
import { scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { getOriginal } from '../../../../src/backup/read/links.ts'
import { onCode } from '../../../../src/errors.ts'
import { days, hours, minutes, seconds } from '../../../../src/units.ts'
import { FakeCluster, makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { listRecords, makeCheapKeys, ProtectProcess } from '../../../helpers/protect-process.ts'
import { appendBatch } from '../../../helpers/protected-store.ts'
import { countSeeds } from '../../../helpers/repetitions.ts'

const { KDR_SEED } = process.env
/** A topic is deleted whose records are only in a lost, and in an archived full backup. */
const RARE_SEEDS = [39, 336]
const FIRST_SEEDS = Array.from({ length: countSeeds(6) }, (_, at) => at + 1)
const SEEDS = KDR_SEED === undefined ? [...new Set([...FIRST_SEEDS, ...RARE_SEEDS])] : [Number(KDR_SEED)]
const KEEP_DAYS = 30
const SEASONS = 3
const STEPS_PER_SEASON = 4

/** The records of each partition. */
type Contents = Record<string, string[]>

class Year {
  readonly kdr = new ProtectProcess({ keepDays: KEEP_DAYS })
  readonly story: string[] = []
  /** What the cluster had at each of its backups, in the order in which they were made. */
  readonly #ledger = new Map<string, { readonly contents: Contents; readonly at: number }>()
  /** Records that compaction has removed. */
  readonly #erased = new Set<string>()
  readonly #random: () => number
  #serial = 0
  #clockWasWrong = false

  constructor(seed: number) {
    this.#random = createSeededRandom(seed, 'year').next
    this.kdr.onBackup = (name) => this.#ledger.set(name, { contents: this.#readCluster(), at: this.kdr.now })
    for (const name of ['a', 'b']) this.#createTopic(name)
  }

  pick<T>(items: Iterable<T>): T {
    const all = [...items]
    return all[Math.floor(this.#random() * all.length)] as T
  }

  #readCluster(): Contents {
    const rows = [...this.kdr.cluster.topics].flatMap(([name, { partitions }]) =>
      partitions.map(({ batches, logStart }, at) => [`${name}-${at}`, listRecords(Buffer.concat(batches), logStart)]),
    )
    return Object.fromEntries(rows)
  }

  #createTopic(name: string): void {
    this.kdr.cluster.topic(name, makeFakePartition(makeBatch(0, 2, { timestamp: ++this.#serial }))).id =
      `id${this.#serial}`
  }

  #pickPartition() {
    return this.pick(this.pick(this.kdr.cluster.topics.values()).partitions)
  }

  /** They happen before a round. */
  readonly #changes: Record<string, () => unknown> = {
    'a topic is created or recreated': () => this.#createTopic(this.pick('abcd')),
    'a topic is deleted': () => {
      const { topics } = this.kdr.cluster
      if (topics.size > 1) topics.delete(this.pick(topics.keys()))
    },
    'a partition is added': () => this.pick(this.kdr.cluster.topics.values()).partitions.push(makeFakePartition()),
    'records are purged': () => {
      const partition = this.#pickPartition()
      partition.logStart += (partition.highWatermark - partition.logStart) / 2n
    },
    'a value is erased': () => {
      const { batches } = this.#pickPartition()
      if (batches.length > 1) for (const record of listRecords(batches.shift() as Buffer)) this.#erased.add(record)
    },
    'the clock jumps': () => {
      this.kdr.skew = this.kdr.skew === 0 ? this.pick([hours(2), -hours(2), days(3), -days(3), days(500)]) : 0
      this.#clockWasWrong = true
    },
    'kdr restarts': () => this.kdr.restart(),
    'the cluster is rebuilt and restored': async () => {
      const { cluster } = this.kdr
      const topics = [...cluster.topics]
      cluster.topics.clear()
      cluster.clusterId = `rebuilt-${++this.#serial}`
      await this.kdr.round()
      expect(this.kdr.isHealthy).toBe(false)
      for (const [name, topic] of topics) cluster.topics.set(name, { ...topic, id: `id${++this.#serial}` })
    },
  }

  /** They happen after a round, so that the restore meets them. */
  readonly #faults: Record<string, () => unknown> = {
    'an object is lost': () => this.kdr.store.objects.delete(this.pick(this.kdr.store.objects.keys())),
    'an object is archived': () => this.kdr.store.archived.add(this.pick(this.kdr.store.objects.keys())),
    'the key is replaced': () => this.kdr.restart(makeCheapKeys(`key${++this.#serial}`)),
    'another cluster makes a backup': () => {
      const other = new FakeCluster()
      other.clusterId = 'staging'
      other.endpoint = 'staging:9092'
      other.topic('a', makeFakePartition(makeBatch(0, 1)))
      return this.kdr.backUpByHand(other)
    },
  }

  async #maybe(chance: number, events: Record<string, () => unknown>): Promise<void> {
    if (this.#random() >= chance) return
    const [name, happen] = this.pick(Object.entries(events))
    this.story.push(name)
    await happen()
  }

  async #protect(): Promise<void> {
    const { kdr } = this
    appendBatch(this.#pickPartition(), 3, 0, ++this.#serial)
    // Full backups in a row wait, and a pause ends only with the operator's word.
    if (!(await kdr.round()) && !(await kdr.round(minutes(31)))) {
      expect(kdr.tasks.status.state).toBe('paused')
      kdr.onBackup((await kdr.backUpByHand()).name)
      await kdr.round()
    }
    expect(kdr.isHealthy).toBe(true)
    await kdr.renew()
    await kdr.tidy()
  }

  async step(after: number): Promise<void> {
    this.kdr.now += after
    this.story.push(new Date(this.kdr.now).toISOString())
    await this.#maybe(this.#ledger.size === 0 ? 0 : 0.8, this.#changes)
    await this.#protect()
    this.kdr.now += seconds(5)
    await this.#maybe(0.3, this.#faults)
    await this.kdr.observe()
    await this.#checkRestore()
  }

  #expectSame(restored: Contents, expected: Contents | undefined): void {
    const withoutErased = (contents: Contents = {}) =>
      new Map(Object.entries(contents).map(([at, records]) => [at, records.filter((one) => !this.#erased.has(one))]))
    expect(withoutErased(restored)).toEqual(withoutErased(expected))
  }

  async #checkRestore(): Promise<void> {
    const { kdr } = this
    const restoring = kdr.restoreLatest()
    const restore = await (kdr.isHealthy
      ? restoring
      : restoring.catch(onCode(null, 'no-such-backup', 'wrong-key', 'several-clusters')))
    if (restore === null) return
    const { records, backup, listing, lacks, notes } = restore
    if (kdr.isHealthy) this.#expectSame(records, this.#readCluster())
    const listed = new Set(listing.backups.map((one) => getOriginal(one).name))
    const stored = [...this.#ledger].filter(([name]) => listed.has(name))
    // A store with the backups of only one cluster restores them anywhere.
    if (stored.length === 0) return
    this.#expectSame(records, this.#ledger.get(getOriginal(backup).name)?.contents)
    if (lacks.length > 0) return
    const own = listing.backups.filter(({ cluster_id }) => cluster_id === backup.cluster_id)
    const ownNames = new Set(own.map((one) => getOriginal(one).name))
    expect(getOriginal(backup).name).toBe(stored.findLast(([name]) => ownNames.has(name))?.[0])
    const named = notes.flatMap(({ what }) => what.split(/\W+/))
    for (const one of own.filter(({ name }) => !listing.damaged.some((damage) => damage.name === name))) {
      const { contents = {}, at = 0 } = this.#ledger.get(getOriginal(one).name) ?? {}
      for (const [partition, { length }] of Object.entries(contents)) {
        if (length === 0 || partition in records) continue
        expect(named, `${one.name} has ${partition}`).toContain(partition[0])
        if (!this.#clockWasWrong) expect(kdr.now - at, `${partition} went just now`).toBeGreaterThan(days(1))
      }
    }
  }

  /** After twice the days to keep, the store has nothing from before, but for what the log has named. */
  async settle(): Promise<void> {
    const { kdr } = this
    // A backup with a date in the future does not age.
    if (this.#clockWasWrong) kdr.now += days(500)
    kdr.skew = 0
    const before = new Set(kdr.store.objects.keys())
    for (let turn = 0; turn < 2; turn += 1) {
      kdr.now += days(KEEP_DAYS + 1)
      await this.#protect()
    }
    const overdue = (await kdr.prune()).overdue.map(({ name }) => name)
    const { backups } = await scanBackupStore(kdr.store, NO_ABORT)
    for (const name of overdue) {
      // Nothing in this year writes the note of a rebuild, so kdr protect keeps every other cluster id as a whole.
      const { clusterId } = kdr.cluster
      const owner = backups.find((one) => one.name === name)?.cluster_id ?? clusterId
      expect(kdr.log.join()).toContain(
        owner === clusterId ? `--forget-chain ${name}` : `its cluster, ${owner}, is prod`,
      )
    }
    await kdr.prune(overdue)
    expect([...kdr.store.objects.keys()].filter((name) => before.has(name))).toEqual([])
    expect((await kdr.restoreLatest()).records).toEqual(this.#readCluster())
  }
}

it.each(SEEDS)(
  'restores the expected records throughout a simulated year of changes and faults, with seed %i',
  { timeout: 600_000 },
  async (seed) => {
    const year = new Year(seed)
    try {
      for (let season = 0; season < SEASONS; season += 1) {
        await year.step(days(150))
        for (let step = 1; step < STEPS_PER_SEASON; step += 1)
          await year.step(year.pick([minutes(1), minutes(7), hours(5), days(2), days(9)]))
      }
      await year.settle()
    } catch (cause) {
      throw new Error([...year.story, ...year.kdr.log.slice(-5), ...year.kdr.store.objects.keys()].join('\n'), {
        cause,
      })
    }
  },
)
