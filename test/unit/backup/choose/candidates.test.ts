// In a store that several clusters share, kdr chooses and suggests only backups of the lost cluster.

import { describe, expect, it } from 'vitest'
import { isBackupOfNamespace } from '../../../../src/adapters/kubernetes/strimzi/save.ts'
import type { BackupCriteria } from '../../../../src/backup/choose/candidates.ts'
import { chooseLatest } from '../../../../src/backup/choose/latest.ts'
import { chooseRebuildBackup } from '../../../../src/backup/choose/rebuild.ts'
import type { BackupManifest } from '../../../../src/backup/format/manifest.ts'
import { writeResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { writeSavedNodes } from '../../../../src/backup/store/saved-nodes.ts'
import { minutes } from '../../../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { type SampleArchiveOptions, writeSampleArchive } from '../../../helpers/sample-archive.ts'

const FULL = 'full_backup_20261123_031500'
const FIRST = 'incremental_backup_20261123_041500'
const SECOND = 'incremental_backup_20261123_051500'
const NOW = Date.parse('2026-11-23T05:45:00Z')

const wanted: BackupCriteria = {
  name: null,
  toTime: null,
  endpoints: ['localhost:9092'],
  answering: null,
  now: NOW,
  command: (name) => `recover --backup ${name}`,
}

const linkTo = ({ name, manifest, chain }: BackupManifest): Pick<SampleArchiveOptions, 'chain'> => ({
  chain: { id: chain.id, sequence: chain.sequence + 1, parent: { name, sha256: manifest.sha256 } },
})

/** Writes a full backup and two incremental ones, an hour apart. */
const chain = async (store: MemoryStore): Promise<void> => {
  const full = await writeSampleArchive({ store, name: FULL, date: '2026-11-23T03:15:00Z' })
  const first = await writeSampleArchive({
    store,
    name: FIRST,
    date: '2026-11-23T04:15:00Z',
    start: 20n,
    ...linkTo(full.sidecar),
  })
  await writeSampleArchive({ store, name: SECOND, date: '2026-11-23T05:15:00Z', start: 40n, ...linkTo(first.sidecar) })
}

const choose = (store: MemoryStore, more: Partial<BackupCriteria> = {}) =>
  chooseRebuildBackup(store, { ...wanted, ...more }, null, NO_ABORT)

describe('choosing a backup from a store that holds backups of several clusters', () => {
  const other = (store: MemoryStore, name: string, date: string, brokers: string) =>
    writeSampleArchive({
      store,
      name,
      date,
      chain: { id: name, sequence: 0, parent: null },
      change: (manifest) => ({ ...manifest, cluster_id: 'other', kafka_brokers: brokers }),
    })

  it("recognizes this cluster's backups by their broker addresses", async () => {
    const store = createMemoryStore()
    await chain(store)
    await other(store, 'full_backup_20261123_053000', '2026-11-23T05:30:00Z', 'staging:9092')
    const { selected, all } = await choose(store)
    expect([selected?.name, all.length]).toEqual([SECOND, 3])
  })

  it("recognizes a Strimzi cluster's backups by namespace, even if no pod is left", async () => {
    const store = createMemoryStore()
    await other(store, FULL, '2026-11-23T03:15:00Z', 'main-mixed-0.main-kafka-brokers.kafka.svc:9093')
    const inNamespace = (namespace: string) =>
      choose(store, { isOwn: (brokers, saved) => isBackupOfNamespace(namespace, brokers, saved) })
    expect((await inNamespace('kafka')).selected?.name).toBe(FULL)
    await expect(inNamespace('kaf')).rejects.toMatchObject({ code: 'several-clusters' })
  })

  it("does not suggest another cluster's backup when the requested backup is too damaged to show its cluster id", async () => {
    const store = createMemoryStore()
    await chain(store)
    await other(store, 'full_backup_20261123_053000', '2026-11-23T05:30:00Z', 'staging:9092')
    store.objects.set(`${SECOND}.manifest.json`, Buffer.from('{'))
    await expect(choose(store, { name: SECOND })).rejects.toMatchObject({
      code: 'backup-not-usable',
      hint: `recover --backup ${FIRST}`,
    })
  })

  it('chooses no backup if all belong to another cluster, unless the user names a backup', async () => {
    const store = createMemoryStore()
    await other(store, FULL, '2026-11-23T03:15:00Z', 'staging:9092')
    await expect(choose(store)).rejects.toMatchObject({
      code: 'several-clusters',
      message: expect.stringContaining('other broker addresses than localhost:9092'),
      hint: expect.stringContaining(`recover --backup ${FULL}`),
    })
    expect((await choose(store, { name: FULL })).selected?.name).toBe(FULL)
  })

  it('chooses the backups of the only cluster in the store on Docker, even though its brokers advertised container ids that no longer match', async () => {
    const store = createMemoryStore()
    const name = 'full_backup_20261123_053000'
    await other(store, name, '2026-11-23T05:30:00Z', '3f9a1c0b7d2e:9092')
    await expect(choose(store)).rejects.toMatchObject({ code: 'several-clusters' })
    expect((await choose(store, { isOnDocker: true })).selected?.name).toBe(name)
    await chain(store)
    expect((await choose(store, { isOnDocker: true })).selected?.name).toBe(SECOND)
  })

  it('chooses the backups of the only cluster in the store, although their IP addresses do not match, if this compose project has saved node settings in that store', async () => {
    const store = createMemoryStore()
    await other(store, FULL, '2026-11-23T03:15:00Z', '172.18.0.3:9092')
    const node = { name: 'kafka', roles: ['broker'], settings: {} } as const
    await writeSavedNodes(store, 'shop', new Map([[node.name, node]]), NO_ABORT)
    await expect(choose(store, { project: 'other' })).rejects.toMatchObject({ code: 'several-clusters' })
    expect((await choose(store, { project: 'shop' })).selected?.name).toBe(FULL)
  })

  it('chooses the newest backup if the cluster was rebuilt at the same addresses', async () => {
    const store = createMemoryStore()
    await chain(store)
    await other(store, 'full_backup_20261123_053000', '2026-11-23T05:30:00Z', 'localhost:9092')
    expect((await choose(store)).selected?.name).toBe('full_backup_20261123_053000')
  })

  it('skips a backup of the replacement cluster that was taken during the recovery, and chooses a backup of the lost cluster', async () => {
    const store = createMemoryStore()
    await chain(store)
    expect((await choose(store, { answering: { id: 'cluster', since: NOW } })).selected?.name).toBe(SECOND)
    await other(store, 'full_backup_20261123_053000', '2026-11-23T05:30:00Z', 'localhost:9092')
    expect(
      (await choose(store, { answering: { id: 'other', since: Date.parse('2026-11-23T05:20:00Z') } })).selected?.name,
    ).toBe(SECOND)
  })

  it('recognizes the backups of a cluster that was rebuilt with the same cluster id', async () => {
    const store = createMemoryStore()
    await chain(store)
    await other(store, 'full_backup_20261123_053000', '2026-11-23T05:30:00Z', 'staging:9092')
    expect((await choose(store, { answering: { id: 'cluster', since: NOW - minutes(5) } })).selected?.name).toBe(SECOND)
  })

  it('skips a backup taken after the cluster came back empty, unless it is named or is the only backup', async () => {
    const store = createMemoryStore()
    const name = 'full_backup_20261123_053000'
    await writeSampleArchive({
      store,
      name,
      date: '2026-11-23T05:30:00Z',
      chain: { id: name, sequence: 0, parent: null },
      topic: '_schemas',
    })
    const answering = { id: 'cluster', since: NOW - minutes(20) }
    expect((await choose(store, { answering })).selected?.name).toBe(name)
    await chain(store)
    expect((await choose(store, { answering })).selected?.name).toBe(SECOND)
    expect((await choose(store, { answering, name })).selected?.name).toBe(name)
  })

  it('skips the empty backups also if a schedule has made hundreds of them', async () => {
    const store = createMemoryStore()
    await chain(store)
    for (let count = 0; count < 201; count += 1) {
      const name = `full_backup_20261123_053000${`${count}`.padStart(3, '0')}`
      const chain = { id: name, sequence: 0, parent: null }
      await writeSampleArchive({ store, name, date: '2026-11-23T05:30:00Z', chain, topic: '_schemas', payload: 1 })
    }
    const answering = { id: 'cluster', since: NOW - minutes(20) }
    expect((await choose(store, { answering })).selected?.name).toBe(SECOND)
  })

  it('refuses to choose a backup if it is unclear whether the running cluster is the lost cluster or its replacement', async () => {
    const store = createMemoryStore()
    await chain(store)
    await other(store, 'full_backup_20261123_053000', '2026-11-23T05:30:00Z', 'localhost:9092')
    for (const since of [NOW, null])
      await expect(choose(store, { answering: { id: 'other', since } })).rejects.toMatchObject({
        code: 'several-clusters',
      })
  })

  it.each([
    ['restored', 'full_backup_20261123_053000'],
    ['noticed', 'several-clusters'],
  ] as const)(
    'takes a restarted cluster for the lost one only if it has replaced the other: %s',
    async (kind, result) => {
      const store = createMemoryStore()
      await chain(store)
      const at = Date.parse('2026-11-23T05:20:00Z')
      const ids = { formerClusterId: 'cluster', clusterId: 'other', topics: [] }
      await writeResetNote(store, { kind, at, lastSeenAt: at, by: 'a run', ...ids }, NO_ABORT)
      await other(store, 'full_backup_20261123_053000', '2026-11-23T05:30:00Z', 'localhost:9092')
      const choice = choose(store, { answering: { id: 'other', since: NOW } })
      expect(
        await choice.then(
          ({ selected }) => selected?.name,
          ({ code }) => code,
        ),
      ).toBe(result)
    },
  )

  it.each(['2026-11-23T05:30:00Z', '2026-11-23T02:00:00Z'])(
    "does not suggest another cluster's backup, taken at %s, when this cluster has only incomplete backups",
    async (date) => {
      const store = createMemoryStore()
      await writeSampleArchive({
        store,
        name: FULL,
        date: '2026-11-23T03:15:00Z',
        change: (manifest) => ({ ...manifest, status: 'incomplete', incomplete: ['a gap'] }),
      })
      await other(store, 'full_backup_20261123_000000', date, 'staging:9092')
      const error: unknown = await choose(store).catch((error: unknown) => error)
      expect(error).toMatchObject({
        exit: 'backupIncomplete',
        message: expect.stringContaining('there is no complete backup'),
        hint: `to use ${FULL} despite that: recover --backup ${FULL}`,
      })
    },
  )

  it.each([
    ["no backup has this cluster's addresses", ['gone:9092']],
    ['two clusters ran at the same addresses at the same time', ['localhost:9092']],
  ])('refuses to choose a backup if %s', async (_, endpoints) => {
    const store = createMemoryStore()
    await chain(store)
    await other(store, 'full_backup_20261123_043000', '2026-11-23T04:30:00Z', 'localhost:9092')
    await expect(choose(store, { endpoints })).rejects.toMatchObject({ code: 'several-clusters', exit: 'usage' })
    expect((await choose(store, { endpoints, name: SECOND })).selected?.name).toBe(SECOND)
  })
})

it('never takes the saved copy of one topic for the latest backup', async () => {
  const store = createMemoryStore()
  await writeSampleArchive({ store, name: FULL, chain: { id: 'saved-1', sequence: 0, parent: null } })
  await expect(chooseLatest(store, { identify: async () => null }, NO_ABORT)).rejects.toThrow('only saved copies')
})
