// Which backup counts after kdr protect has run through a disaster, and how its chains end.
import { describe, expect, it } from 'vitest'
import { createArchiveEncrypter } from '../../../../src/backup/format/encryption.ts'
import type { PrunePolicy } from '../../../../src/backup/prune/retention-rules.ts'
import { listUsableBackups } from '../../../../src/backup/recover/incarnations.ts'
import { writeResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { KdrError } from '../../../../src/errors.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { days, hours, minutes, seconds } from '../../../../src/units.ts'
import { FakeCluster, makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeCheapKeys, ProtectProcess } from '../../../helpers/protect-process.ts'
import { appendBatch } from '../../../helpers/protected-store.ts'

/** Three topics of 10 records, and their full backup. */
const start = async (policy: PrunePolicy = { keepDays: 30 }) => {
  const kdr = new ProtectProcess(policy)
  for (const name of ['orders', 'jobs', 'users']) kdr.cluster.topic(name, makeFakePartition(makeBatch(0, 10)))
  const orders = kdr.cluster.getPartition({ topic: 'orders', partition: 0 })!
  await kdr.round()
  /** Backs up 10 more records. */
  const write = (after = seconds(10), skip = 0) => {
    appendBatch(orders, 10, skip, kdr.now + after)
    return kdr.round(after)
  }
  const count = async (...given: Parameters<typeof kdr.restoreLatest>) =>
    (await kdr.restoreLatest(...given)).records['orders-0']?.length
  const listFulls = () => [...kdr.store.objects.keys()].filter((name) => /^full.*gz$/.test(name))
  return { kdr, orders, write, count, listFulls }
}

describe('restoring the backup "latest"', () => {
  it.each([hours(2), days(40), -days(40)])(
    'restores the most recent backup after the clock was off by %i ms',
    async (skew) => {
      const { kdr, write, count } = await start({ keepFull: 1 })
      kdr.skew = skew
      await write()
      await write()
      await kdr.renew()
      kdr.skew = 0
      await write()
      await kdr.tidy()
      expect([await count(), kdr.isHealthy]).toEqual([40, true])
    },
  )

  it('picks the backups of the target cluster by cluster id or else by broker addresses, and refuses if neither matches', async () => {
    const { kdr, count } = await start()
    const staging = Object.assign(new FakeCluster(), { clusterId: 'staging', endpoint: 'two:9092' })
    staging.topic('orders', makeFakePartition(makeBatch(0, 3)))
    kdr.now += minutes(1)
    await kdr.backUpByHand(staging)
    expect(await count({}, [])).toBe(10)
    kdr.cluster.clusterId = 'new'
    expect(await count()).toBe(10)
    await expect(count({}, ['three:9092'])).rejects.toMatchObject({ code: 'several-clusters' })
  })

  it('reports a topic that was deleted before the latest backup as missing from the restore, but after a week only mentions it in a note', async () => {
    const { kdr, write } = await start()
    for (const topic of ['jobs', 'users']) {
      kdr.cluster.topics.delete(topic)
      await write()
    }
    expect((await kdr.restoreLatest()).lacks.map(({ what }) => what)).toEqual(['topic users', 'topic jobs'])
    expect((await kdr.restoreLatest({ topics: ['orders'] })).lacks).toEqual([])
    await write(days(7))
    expect(await kdr.restoreLatest()).toMatchObject({
      lacks: [],
      notes: [{ what: expect.stringContaining('users, jobs') }],
    })
  })

  it('reports that the restore lacks the data of newer backups that cannot be read', async () => {
    const { kdr, write } = await start()
    await write()
    kdr.store.archived.add([...kdr.store.objects.keys()].find((name) => /^incr.*gz$/.test(name))!)
    expect((await kdr.restoreLatest()).lacks).toMatchObject([{ why: expect.stringContaining('GLACIER') }])
  })

  it('can still restore to a time before the cluster was rebuilt, until those backups are older than the retention period', async () => {
    const { kdr, write, listFulls } = await start({ keepDays: 2, forget: ['*'] })
    await write()
    const toTime = kdr.now - 1
    kdr.cluster.clusterId = 'rebuilt'
    // The pause ends only when each log shows its newest backed-up record.
    const { offsets } = kdr.cluster.kafka
    kdr.cluster.kafka.offsets = async (query, rows) =>
      (await offsets(query, rows)).map((answer, at) =>
        'times' in query ? { ...answer, ...kdr.cluster.findByTime(answer, query.times[at] ?? 0) } : answer,
      )
    kdr.restart()
    await write(hours(1))
    expect((await listUsableBackups(kdr.store, 'rebuilt', NO_ABORT)).backups).toHaveLength(3)
    expect((await kdr.restoreLatest({ toTime })).chain.archives[0]?.manifest.cluster_id).toBe('cluster-1')
    await write(days(3))
    // Equal addresses do not prove that the cluster has replaced the old one.
    await kdr.tidy()
    expect(listFulls()).toHaveLength(2)

    const note = { at: kdr.now, lastSeenAt: toTime, by: 'ann', formerClusterId: 'cluster-1', clusterId: 'rebuilt' }
    await writeResetNote(kdr.store, { kind: 'accepted', ...note, topics: [] }, NO_ABORT)
    await write(hours(6))
    await kdr.tidy()
    expect(listFulls()).toHaveLength(1)
  })
})

describe('continuous backup when the current chain cannot be read', () => {
  it.each([
    ['GLACIER', (kdr: ProtectProcess, full: string) => kdr.store.archived.add(full)],
    ['new backups are encrypted for new', (kdr: ProtectProcess) => kdr.restart(makeCheapKeys('new'))],
  ])('reports itself unhealthy, and starts a new chain: %s', async (reason, spoil) => {
    const { kdr, write, count, listFulls } = await start()
    await write()
    spoil(kdr, listFulls()[0]!)
    await kdr.observe()
    expect(kdr.isHealthy).toBe(false)
    await kdr.round()
    expect([kdr.isHealthy, await count(), listFulls().length]).toEqual([true, 20, 2])
    expect(kdr.log.join()).toContain(reason)
  })

  it('starts a new chain when the passphrase changes', { timeout: 240_000 }, async () => {
    const { kdr } = await start()
    const backUp = async (passphrase?: string) => {
      if (passphrase)
        kdr.keys = { encryption: await createArchiveEncrypter({ recipients: [], passphrase }), keyring: null }
      return (await kdr.backUpByHand()).forcedFull
    }
    await backUp('old')
    expect([await backUp(), await backUp('new')]).toEqual([null, expect.stringContaining('another passphrase')])
  })

  it('stays unhealthy while the decryption key does not match the encryption recipients', async () => {
    const { kdr, write, listFulls } = await start()
    kdr.restart({ ...makeCheapKeys('new'), keyring: makeCheapKeys('old').keyring })
    expect([await write(), await write(), kdr.isHealthy, listFulls().length]).toEqual([false, false, false, 2])
  })
})

describe('continuous backup when it starts a new backup chain', () => {
  it('keeps extending the old chain while the new full backup runs, and deletes the old chain once its retention period is over', async () => {
    const { kdr, orders, write, count, listFulls } = await start({ keepDays: 1 })
    await write(days(1))
    orders.batches.shift()
    kdr.cluster.onFetch = () => {
      kdr.cluster.onFetch = () => {}
      return write()
    }
    await kdr.renew()
    await kdr.renew()
    expect([await count(), listFulls().length]).toEqual([30, 2])
    const toTime = kdr.now - hours(1)
    await write()
    expect((await kdr.restoreLatest()).records['orders-0']?.[0]).toMatch(/^10@/)
    expect((await kdr.restoreLatest({ toTime })).records['orders-0']?.[0]).toMatch(/^0@/)
    await write(hours(25))
    await kdr.tidy()
    expect([await count(), listFulls().length]).toEqual([40, 1])
  })

  it('does not prune the new chain before its first incremental backup', async () => {
    const { kdr, write, listFulls } = await start({ keepFull: 1 })
    for (const after of [days(1), days(1)]) await write(after)
    kdr.cluster.onFetch = () => {
      kdr.cluster.onFetch = () => {}
      return write()
    }
    await kdr.renew()
    await kdr.tidy()
    expect(listFulls()).toHaveLength(2)
  })

  it('refuses to start a new chain if the cluster has just lost all its topics', async () => {
    const { kdr, write, listFulls } = await start({ keepDays: 1 })
    await write(days(1))
    kdr.cluster.topics.clear()
    await expect(kdr.renew()).rejects.toThrow('no topic has kept its old id')
    expect(listFulls()).toHaveLength(1)
  })

  it('starts a new chain although most topics were just deleted', async () => {
    const { kdr, write, listFulls } = await start({ keepDays: 1 })
    await write(days(1))
    for (const topic of ['jobs', 'users']) kdr.cluster.topics.delete(topic)
    await kdr.renew()
    expect(listFulls()).toHaveLength(2)
  })

  it('keeps the old chain if it has the last copy of a topic, and prints the command that deletes it', async () => {
    const { kdr, write, listFulls } = await start({ keepDays: 1 })
    kdr.cluster.topics.delete('jobs')
    await write(days(1))
    await kdr.renew()
    await write(days(2))
    await kdr.tidy()
    const [old = '', live = ''] = listFulls().map((file) => file.replace('.tar.gz', ''))
    expect(spellCommands(kdr.log.at(-1))).toMatch(
      new RegExp(`last copy of jobs.* --keep-days 1 --forget-chain ${old}$`),
    )
    await expect(kdr.prune([live])).rejects.toMatchObject({ exit: 'usage' })
    await kdr.prune([old])
    expect(listFulls()).toEqual([`${live}.tar.gz`])
  })
})

it.each(['store-denied', 'object-locked'] as const)(
  'keeps running if deleting old backups fails with %s, and retries the deletion only hours later',
  async (code) => {
    const { kdr, write } = await start()
    await write()
    await write()
    const attempts = new Set<number>()
    kdr.store.remove = () => Promise.reject(new KdrError(`refusal ${attempts.add(kdr.now).size}`, { code }))
    for (const after of [minutes(5), minutes(5), minutes(5), hours(7)]) {
      kdr.now += after
      await kdr.tidy()
    }
    expect(attempts.size).toBe(2)
  },
)

it('a restore with --to-time counts the records that it has to skip because a merge has removed the closest restore point', async () => {
  const { kdr, write } = await start()
  for (let round = 0; round < 3; round += 1) await write(seconds(10), 1)
  const rewind = async (toTime: number) => (await kdr.restoreLatest({ toTime })).chain.rewound
  const toTime = kdr.now - seconds(5)
  expect(await rewind(toTime)).toMatchObject({ skippedRecords: 0, isMerged: false })
  kdr.now += minutes(5)
  await kdr.tidy()
  expect(await rewind(toTime)).toMatchObject({ skippedRecords: 20, isMerged: true })
})

it.each([
  ['active', 'one record long after the others', makeBatch(5000, 5001)],
  ['paused', 'most of their records', makeBatch(10, 30)],
])('is %s after compacted topics have lost %s', async (state, _, tail) => {
  const kdr = new ProtectProcess({ keepDays: 30 })
  for (const name of ['orders', 'users']) kdr.cluster.topic(name, makeFakePartition(makeBatch(0, 10), tail))
  expect(await kdr.round()).toBe(true)
  for (const { partitions } of kdr.cluster.topics.values()) partitions[0] = makeFakePartition(makeBatch(0, 10))
  expect([await kdr.round(), kdr.tasks.status.state]).toEqual([state === 'active', state])
})
