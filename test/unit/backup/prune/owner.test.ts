// Whose backups a retention rule may delete in a store with several cluster ids.
import { describe, expect, it } from 'vitest'
import { createBackup } from '../../../../src/backup/create/create-backup.ts'
import { findOwnerId, mapForeignClusters, readStoredClusters } from '../../../../src/backup/prune/owner.ts'
import { planStorePrune } from '../../../../src/backup/prune/plan-store.ts'
import { createCatalogCache } from '../../../../src/backup/read/catalog-cache.ts'
import { type ResetNote, writeResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { writeSavedName } from '../../../../src/backup/store/saved-names.ts'
import { days, minutes } from '../../../../src/units.ts'
import { FakeCluster, makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectProcess } from '../../../helpers/protect-process.ts'

/** All clusters of this store have the same broker addresses. */
const openStore = () => {
  const kdr = new ProtectProcess({ keepFull: 1, forget: ['*'] })
  const { store } = kdr
  const backUp = async (clusterId: string, name?: string, topic = 'orders') => {
    const cluster = Object.assign(new FakeCluster(), { clusterId })
    cluster.topic(topic, makeFakePartition(makeBatch(0, 10)))
    kdr.now += minutes(1)
    if (name !== undefined) await writeSavedName(store, { clusterId, name }, NO_ABORT)
    return (await kdr.backUpByHand(cluster, 'full')).name
  }
  const note = (kind: ResetNote['kind'], formerClusterId: string, clusterId: string, more: Partial<ResetNote> = {}) => {
    kdr.now += minutes(1)
    const ids = { formerClusterId, clusterId, topics: [], ...more }
    return writeResetNote(store, { kind, at: kdr.now, lastSeenAt: kdr.now, by: 'a run', ...ids }, NO_ABORT)
  }
  const listOwn = async (name: string | null, otherNames: readonly string[] = []) => {
    const clusters = await readStoredClusters(store, createCatalogCache(), NO_ABORT)
    const owner = { name, otherNames }
    const foreign = mapForeignClusters(clusters, owner, findOwnerId(clusters, owner, otherNames.length > 0))
    return clusters.ids.filter((id) => !foreign.has(id))
  }
  /** Lists the chains that `--keep-days 30` deletes. Without a name, the rule applies to the whole store. */
  const listExpired = async (name?: string, otherNames: readonly string[] = []) => {
    const [cache, owner] = [createCatalogCache(), { name: name ?? null, otherNames }]
    const clusters = await readStoredClusters(store, cache, NO_ABORT)
    const foreign = name ? mapForeignClusters(clusters, owner, findOwnerId(clusters, owner, false)) : undefined
    const { chains } = await planStorePrune(store, { keepDays: 30, foreign }, { now: kdr.now, cache }, NO_ABORT)
    return chains.flatMap((chain) => (chain.action === 'delete' ? chain.name : []))
  }
  return { kdr, backUp, note, listOwn, listExpired }
}

describe('the clusters that a rule applies to', () => {
  it('are the only one of a store, unless it may be another configured cluster', async () => {
    const { backUp, listOwn } = openStore()
    await backUp('a')
    expect(await listOwn('prod')).toEqual(['a'])
    expect(await listOwn(null)).toEqual(['a'])
    expect(await listOwn('staging', ['prod'])).toEqual([])

    await backUp('a', 'prod')
    expect(await listOwn('prod', ['staging'])).toEqual(['a'])
    expect(await listOwn('staging')).toEqual([])
    expect(await listOwn(null, ['prod'])).toEqual([])
  })

  it.each([
    ['restored', ['a', 'b', 'c']],
    ['accepted', ['a', 'b', 'c']],
    ['noticed', ['c']],
  ] as const)('include the predecessors only if a note proves them: %s', async (kind, own) => {
    const { backUp, note, listOwn } = openStore()
    await backUp('a')
    await note(kind, 'a', 'b')
    await backUp('b', 'prod')
    await note(kind, 'b', 'c')
    await backUp('c', 'prod')
    await backUp('other')
    expect(await listOwn('prod')).toEqual(own)
  })

  it('do not include the source of a restore that has made a backup since', async () => {
    const { backUp, note, listOwn } = openStore()
    await backUp('a')
    await note('restored', 'a', 'b')
    await backUp('b', 'staging')
    expect(await listOwn('staging')).toEqual(['a', 'b'])
    await backUp('a')
    expect(await listOwn('staging')).toEqual(['b'])
  })

  it('do not include a source with another name, if the rule belongs to no cluster', async () => {
    const { backUp, note, listOwn } = openStore()
    await backUp('a', 'prod')
    await note('restored', 'a', 'b')
    await backUp('b', 'dr')
    expect(await listOwn(null)).toEqual(['b'])
  })

  it('do not include the source of a restore that is still configured under its own name', async () => {
    const { backUp, note, listOwn } = openStore()
    await backUp('a', 'prod')
    await note('restored', 'a', 'b')
    await backUp('b', 'staging')
    expect(await listOwn('staging', ['prod'])).toEqual(['b'])
    expect(await listOwn('prod', ['staging'])).toEqual(['a'])
  })

  it.each([
    ['restored', 'staging'],
    ['noticed', 'staging'],
    ['noticed', undefined],
  ] as const)('do not include a cluster of another configuration that came later: %s, %s', async (kind, name) => {
    const { backUp, note, listOwn } = openStore()
    await backUp('a', 'prod')
    await note(kind, 'a', 'b')
    await backUp('b', name)
    expect(await listOwn('prod')).toEqual(['a'])
  })

  it.each([
    ['restored', ['a', 'b']],
    ['noticed', []],
  ] as const)('need a proof to be all clusters of a store without names: %s', async (kind, own) => {
    const { backUp, note, listOwn } = openStore()
    await backUp('a')
    await note(kind, 'a', 'b')
    await backUp('b')
    expect(await listOwn('prod')).toEqual(own)
  })

  it('include a rebuilt cluster whose backups have no name', async () => {
    const { backUp, note, listOwn } = openStore()
    await backUp('a', 'prod')
    await note('restored', 'a', 'b')
    await backUp('b')
    expect(await listOwn('prod')).toEqual(['a', 'b'])
  })

  it('are none if two unrelated clusters have the name', async () => {
    const { backUp, listOwn } = openStore()
    await backUp('a', 'prod')
    await backUp('b', 'prod')
    expect(await listOwn('prod')).toEqual([])
  })
})

describe('the backups of a cluster that was lost 100 days ago', () => {
  /** The cluster a has the chains `first` and `last`, which is the last copy of its topic. */
  const lose = async () => {
    const opened = openStore()
    const [first, last] = [await opened.backUp('a', 'prod'), await opened.backUp('a', 'prod')]
    opened.kdr.now += days(100)
    return { ...opened, first, last }
  }

  it.each([
    ['restored', true],
    ['accepted', true],
    ['noticed', false],
  ] as const)('expire but for the last copy only if a note proves its successor: %s', async (kind, expires) => {
    const { backUp, note, listExpired, first } = await lose()
    await note(kind, 'a', 'b')
    expect(await listExpired()).toEqual([])
    await backUp('b', 'prod')
    expect(await listExpired('prod')).toEqual(expires ? [first] : [])
    expect(await listExpired()).toEqual(expires ? [first] : [])
  })

  it('stay if only equal addresses have linked a chain to them', async () => {
    const { kdr, listExpired } = await lose()
    const { options, ports } = kdr.tasks.setup
    kdr.cluster.topic('orders', makeFakePartition(makeBatch(0, 10)))
    await createBackup({ ...options, chainId: 'abc.1.0.0.a' }, ports, () => {}, NO_ABORT)
    expect(await listExpired()).toEqual([])
  })

  it.each([
    ['restored', 'restored', true],
    ['noticed', 'restored', false],
    ['restored', 'noticed', false],
  ] as const)('expire after two rebuilds only if both are proven: %s, %s', async (one, two, expires) => {
    const { backUp, note, listExpired, first } = await lose()
    await note(one, 'a', 'b')
    await note(two, 'b', 'c')
    await backUp('c', 'prod')
    expect(await listExpired()).toEqual(expires ? [first] : [])
  })

  it('expire if a restore has followed the notice of the reset', async () => {
    const { backUp, note, listExpired, first } = await lose()
    await note('noticed', 'a', 'b')
    await note('restored', 'a', 'b')
    await backUp('b')
    expect(await listExpired()).toEqual([first])
  })

  it('expire after a rename, but not if the old name may still be configured', async () => {
    const { backUp, note, listExpired, first } = await lose()
    await note('restored', 'a', 'b')
    await backUp('b', 'main')
    expect(await listExpired('main')).toEqual([first])
    expect(await listExpired('main', ['prod'])).toEqual([])
    expect(await listExpired('prod', ['main'])).toEqual([])
    expect(await listExpired()).toEqual([])
  })

  it.each(['backup', 'restore'] as const)('stay if a later %s shows that it is alive', async (sign) => {
    const { kdr, backUp, note, listExpired } = openStore()
    await backUp('a')
    await backUp('a')
    await note('restored', 'a', 'b')
    await (sign === 'backup' ? backUp('a') : note('restored', 'a', 'a'))
    kdr.now += days(100)
    await backUp('b')
    expect(await listExpired()).toEqual([])
  })

  it('keep the last copy of a deleted topic, and a chain with newer records than the restored ones', async () => {
    const { kdr, backUp, note, listExpired } = openStore()
    await backUp('a', 'prod', 'retired')
    const [plain, newer] = [await backUp('a'), await backUp('a')]
    const restore = { backedUpAt: kdr.now - minutes(1), pending: [], newer: { backup: newer, at: kdr.now } }
    await backUp('a')
    kdr.now += days(100)
    await note('restored', 'a', 'b', { restore })
    await backUp('b', 'prod')
    expect(await listExpired('prod')).toEqual([plain])
  })
})

describe('kdr protect in a shared store', () => {
  const listFulls = ({ store }: ProtectProcess) =>
    [...store.objects.keys()].flatMap((name) => /^(full.*)\.manifest\.json$/.exec(name)?.[1] ?? [])

  it('deletes its own old chains and those of its predecessor, and names the others', async () => {
    const { kdr, backUp, note } = openStore()
    const others = [await backUp('other'), await backUp('other')]
    await backUp('former')
    await backUp('former')
    await note('accepted', 'former', 'own')
    await backUp('own')
    const newest = await backUp('own')
    kdr.cluster.clusterId = 'own'
    await kdr.observe()
    await kdr.tidy()

    // The rule gives up the last copy of every topic.
    expect(listFulls(kdr)).toEqual([...others, newest])
    expect(kdr.log).toContain(
      `kdr keeps ${others[1]} and all other backups of its cluster: ` +
        'kdr cannot tell whether its cluster, other, is prod or a predecessor',
    )
  })

  it('deletes nothing of the only cluster in the store before its own first backup', async () => {
    const { kdr, backUp } = openStore()
    const others = [await backUp('other'), await backUp('other')]
    await kdr.observe()
    await kdr.tidy()
    expect(listFulls(kdr)).toEqual(others)
  })
})
