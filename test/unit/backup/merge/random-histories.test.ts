// After any sequence of backups, changes of topics, merges, kills and deletions, each archive in the store restores
// what its backup restored when it was new. KDR_SEEDS plays more histories, and KDR_SEED only one.

import { describe, expect, it } from 'vitest'
import { createCatalogCache } from '../../../../src/backup/read/catalog-cache.ts'
import { getOriginal } from '../../../../src/backup/read/links.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { verifyArchiveRecords } from '../../../../src/backup/verify/verify-records.ts'
import type { BackupStore } from '../../../../src/ports/backup-store.ts'
import { days, hours, minutes, seconds } from '../../../../src/units.ts'
import { makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { appendBatch, digestBatches, ProtectedStore } from '../../../helpers/protected-store.ts'
import { countSeeds } from '../../../helpers/repetitions.ts'
import { makeNoise } from '../../../helpers/sample-archive.ts'

const STEPS = 50
const { KDR_SEED } = process.env
const SEEDS = KDR_SEED === undefined ? Array.from({ length: countSeeds(2) }, (_, at) => at) : [Number(KDR_SEED)]
const PAUSES = [...Array(12).fill(seconds(10)), minutes(3), minutes(3), minutes(40), hours(4), days(2)]

class Killed extends Error {}

/** The store of a process that dies after some changes: none of its later ones arrives, not even a cleanup. */
const killAfter = (store: BackupStore, changes: number): BackupStore => {
  let left = changes
  const change = (): void => {
    if (left-- <= 0) throw new Killed()
  }
  return {
    ...store,
    put: async (name, source, signal) => {
      change()
      return store.put(name, source, signal)
    },
    remove: async (names, signal) => {
      for (const name of names) {
        change()
        await store.remove([name], signal)
      }
    },
  }
}

class History {
  readonly memory = createMemoryStore()
  readonly world = new ProtectedStore(this.memory)
  /** What each backup restored when it was new. */
  readonly expected = new Map<string, Awaited<ReturnType<ProtectedStore['restore']>>>()
  /** The last backups of topics that were deleted, recreated or truncated. */
  readonly mustStay = new Set<string>()
  readonly #noise: Buffer
  #used = 0
  #last = { name: '', ends: new Map<string, bigint>() }

  constructor(seed: number) {
    this.#noise = makeNoise(`history ${seed}`, 100_000)
    this.world.cluster.topic('steady', makeFakePartition(), makeFakePartition())
  }

  below(limit: number): number {
    return this.#noise.readUInt16BE(2 * this.#used++) % limit
  }

  changeTopic(): void {
    const { cluster } = this.world
    const name = `t${this.below(2)}`
    const [topic, change] = [cluster.topics.get(name), this.below(4)]
    const end = this.#last.ends.get(name)
    if (topic !== undefined && change === 0) topic.partitions.push(makeFakePartition())
    else if (topic !== undefined && change === 1) cluster.topics.delete(name)
    else if (topic !== undefined && change === 2 && end) {
      topic.partitions[0] = { ...makeFakePartition(), epoch: topic.partitions[0]!.epoch + 1 }
    } else cluster.topic(name, makeFakePartition()).id = `${name} ${this.#used}`
    if (end !== undefined && change !== 0) this.mustStay.add(this.#last.name)
  }

  async backUp(): Promise<void> {
    const { world } = this
    const rows = [...world.cluster.topics].flatMap(([topic, { partitions }]) =>
      partitions.map((log, partition) => ({ topic, partition, log })),
    )
    for (const { log } of rows) if (this.below(3) > 0) appendBatch(log, 1 + this.below(5), this.below(2))
    const offsets = rows.map(({ topic, partition, log }) => {
      const offset = BigInt(this.below(Number(log.highWatermark) + 1))
      return { topic, partition, offset, leaderEpoch: -1, metadata: '' }
    })
    world.cluster.groups = [{ group: 'billing', state: 'Empty', protocolType: 'consumer', offsets }]
    const { name, type } = await world.backUp()
    expect(type).toBe(this.expected.size === 0 ? 'full' : 'incremental')
    const restored = await world.restore(name)
    expect(restored.records).toEqual(
      Object.fromEntries(
        rows.map(({ topic, partition, log }) => [`${topic}-${partition}`, digestBatches(log.batches)]),
      ),
    )
    this.expected.set(name, restored)
    const firsts = rows.filter(({ partition }) => partition === 0)
    this.#last = { name, ends: new Map(firsts.map(({ topic, log }) => [topic, log.highWatermark])) }
  }

  /** Merges and deletes. Every second time, the process is killed on the way. */
  async maintain(): Promise<void> {
    const { world } = this
    if (this.below(2) === 0) world.store = killAfter(this.memory, this.below(8))
    try {
      for (const work of this.below(2) === 0 ? ['merge', 'delete'] : ['delete', 'merge'])
        await (work === 'merge' ? world.merge() : world.deleteReplaced())
    } catch (error) {
      if (!(error instanceof Killed)) throw error
      world.cache = createCatalogCache()
    }
    world.store = this.memory
  }

  async check(): Promise<void> {
    const backups = await this.world.list()
    for (const backup of backups)
      expect(await this.world.restore(backup.name), backup.name).toEqual(this.expected.get(getOriginal(backup).name))
    const moments = backups.map((one) => getOriginal(one).name)
    expect(moments).toEqual(expect.arrayContaining([...this.mustStay, this.#last.name]))
  }
}

describe('a random sequence of backups, merges and kills', () => {
  it.each(SEEDS)(
    'restores exactly the original records from every listed backup, with seed %i',
    { timeout: 120_000 },
    async (seed) => {
      const history = new History(seed)
      const { world } = history
      for (let step = 1; step <= STEPS; step += 1) {
        if (history.below(6) === 0) history.changeTopic()
        world.now += PAUSES[history.below(PAUSES.length)]
        await history.backUp()
        if (step % 7 !== 0) continue
        await history.maintain()
        await history.check()
      }
      await world.merge()
      world.now += minutes(2)
      await world.deleteReplaced()
      await history.check()
      const backups = await world.list()
      expect(backups.length).toBeLessThan(STEPS)
      // Nothing is left of killed merges and deletions.
      expect(history.memory.objects.size).toBe(2 * backups.length)
      for (const { name } of backups) {
        const archive = await openArchive(world.store, name, null, NO_ABORT)
        expect((await verifyArchiveRecords(archive, () => {}, NO_ABORT)).found).toEqual([])
      }
    },
  )
})
