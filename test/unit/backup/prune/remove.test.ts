// Prunes a real folder: kdr deletes only the backups in the plan and announces each deletion. After an interruption,
// all listed backups are still complete.
import { mkdtempSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { gzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../src/adapters/directory/open-directory.ts'
import { readStoreInventory } from '../../../../src/backup/prune/inventory.ts'
import { planPrune } from '../../../../src/backup/prune/plan.ts'
import { listBackupRemovals, type RemovalJournal, removeBackups } from '../../../../src/backup/prune/remove.ts'
import { scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { KdrError } from '../../../../src/errors.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import type { BackupStore } from '../../../../src/ports/backup-store.ts'
import { listObjectNames, toSource } from '../../../contract/backup-store.contract.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const scratch = createSuiteFolder('prune')
const NOW = Date.parse('2027-11-23T00:00:00Z')
const A = 'full_backup_20261123_031500'
const A1 = 'incremental_backup_20261124_031500'
const B = 'full_backup_20261125_031500'

const stored = async () => {
  const folder = mkdtempSync(path.join(scratch, 'store-'))
  const store = openDirectoryStore({ path: folder })
  const { sidecar } = await writeSampleArchive({ store, name: A, chain: { id: 'a', sequence: 0, parent: null } })
  await writeSampleArchive({
    store,
    name: A1,
    chain: { id: 'a', sequence: 1, parent: { name: A, sha256: sidecar.manifest.sha256 } },
    start: 20n,
  })
  await writeSampleArchive({
    store,
    name: B,
    chain: { id: 'b', sequence: 0, parent: null },
    date: '2026-11-25T03:15:00.250Z',
  })
  return { folder, store }
}
const planOf = async (store: BackupStore) => planPrune(await readStoreInventory(store, NO_ABORT), { keepFull: 1 }, NOW)
const recording = () => {
  const lines: string[] = []
  const record: RemovalJournal = {
    recordIntent: ({ name }) => void lines.push(`delete ${name}`),
    recordRemoved: ({ name }) => void lines.push(`gone ${name}`),
    recordKept: ({ name }) => void lines.push(`stays ${name}`),
  }
  return { lines, record }
}

describe('deleting pruned backups', () => {
  it('deletes only the planned backups, newest of a chain first, and journals each deletion beforehand', async () => {
    const { store } = await stored()
    await store.put('notes.txt', toSource('mine'), NO_ABORT)
    const { lines, record } = recording()
    const { removed, locked, stopped } = await removeBackups(
      store,
      listBackupRemovals(await planOf(store)),
      record,
      NO_ABORT,
    )
    expect({ removed: removed.map(({ name }) => name), locked, stopped }).toEqual({
      removed: [A1, A],
      locked: [],
      stopped: false,
    })
    expect(lines).toEqual([`delete ${A1}`, `gone ${A1}`, `delete ${A}`, `gone ${A}`])
    expect(await listObjectNames(store)).toEqual([`${B}.manifest.json`, `${B}.tar.gz`, 'notes.txt'])
  })

  it('deletes the manifest file before the archive', async () => {
    const { store } = await stored()
    const order: string[] = []
    await removeBackups(
      { ...store, remove: async (names) => void order.push(...names) },
      listBackupRemovals(await planOf(store)),
      recording().record,
      NO_ABORT,
    )
    expect(order).toEqual([`${A1}.manifest.json`, `${A1}.tar.gz`, `${A}.manifest.json`, `${A}.tar.gz`])
  })

  it('deletes nothing if the journal cannot be written', async () => {
    const { store } = await stored()
    const before = await listObjectNames(store)
    const record = {
      ...recording().record,
      recordIntent: () => {
        throw new Error('the journal cannot be written')
      },
    }
    await expect(removeBackups(store, listBackupRemovals(await planOf(store)), record, NO_ABORT)).rejects.toThrow(
      'the journal',
    )
    expect(await listObjectNames(store)).toEqual(before)
  })

  it('stops between two deletions when aborted, and leaves the remaining backups complete', async () => {
    const { store } = await stored()
    const stop = new AbortController()
    const { record } = recording()
    const stopping = { ...record, recordRemoved: () => stop.abort() }
    const pruned = await removeBackups(store, listBackupRemovals(await planOf(store)), stopping, stop.signal)
    expect(pruned).toMatchObject({ removed: [{ name: A1 }], stopped: true })
    expect((await scanBackupStore(store, NO_ABORT)).backups.map(({ name }) => name)).toEqual([A, B])
  })

  it('keeps a backup under Object Lock usable, together with its parents', async () => {
    const { store } = await stored()
    const locking: BackupStore = {
      ...store,
      remove: async (names, stop) => {
        // The archive is locked, its manifest file is not.
        if (names[0] === `${A1}.manifest.json`) await store.remove(names.slice(0, 1), stop)
        throw new KdrError('it is kept until next year', { code: 'object-locked', exit: 'refused' })
      },
    }
    const { lines, record } = recording()
    const pruned = await removeBackups(locking, listBackupRemovals(await planOf(store)), record, NO_ABORT)
    expect(pruned).toMatchObject({
      removed: [],
      locked: [{ name: A1, why: 'it is kept until next year' }, { name: A }],
    })
    expect(lines).toEqual([`delete ${A1}`, `stays ${A1}`])
    expect((await scanBackupStore(store, NO_ABORT)).backups.map(({ name }) => name)).toEqual([A, A1, B])
  })
})

describe('taking the inventory of a store before pruning', () => {
  it('reads the topics of every backup from its manifest, and reports unreadable backups', async () => {
    const { store, folder } = await stored()
    const bytes = readFileSync(path.join(folder, `${B}.tar.gz`))
    bytes.fill(0, bytes.length - 1500, bytes.length - 600)
    writeFileSync(path.join(folder, `${B}.tar.gz`), bytes)
    await store.put('full_backup_20261130_000000.manifest.json', toSource('{'), NO_ABORT)
    const { backups, unreadable } = await readStoreInventory(store, NO_ABORT)
    expect(
      backups.map(({ backupManifest, topics, broken }) => [backupManifest.name, [...topics.keys()], broken === null]),
    ).toEqual([
      [A, ['orders abcdefghijklmnopqrstuw'], true],
      [A1, ['orders abcdefghijklmnopqrstuw'], true],
      [B, [], false],
    ])
    expect(unreadable).toEqual([expect.objectContaining({ name: 'full_backup_20261130_000000', chain: null })])
    // The newest backup does not count as a copy, so the older one stays.
    expect(listBackupRemovals(await planOf(store))).toEqual([])
  })

  it('does not count a backup whose manifest file differs from its archive, because a restore would reject it', async () => {
    const { store, folder } = await stored()
    const file = path.join(folder, `${B}.manifest.json`)
    // As from an older kdr: a checksum would show the change at once.
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), checksum: undefined, records: 41 }))
    const { backups } = await readStoreInventory(store, NO_ABORT)
    expect(backups.map(({ broken }) => broken)).toEqual([
      null,
      null,
      expect.stringContaining('it differs from the manifest in the archive: records'),
    ])
    expect(listBackupRemovals(await planOf(store))).toEqual([])
  })

  it('reads the archive itself to find out which chain a backup belongs to if its manifest file is damaged', async () => {
    const { store, folder } = await stored()
    writeFileSync(path.join(folder, `${A1}.manifest.json`), '{')
    expect((await readStoreInventory(store, NO_ABORT)).unreadable).toEqual([
      expect.objectContaining({ name: A1, chain: 'a' }),
    ])
    // A1 still continues A.
    expect(listBackupRemovals(await planOf(store))).toEqual([])
  })

  it('distinguishes unfinished archives from complete, truncated and foreign archives', async () => {
    const { store, folder } = await stored()
    // An archive of a killed backup, one that lost its manifest file, one that was copied only in part, and a foreign
    // one.
    const small: BackupStore = { ...store, partLimit: 6000 }
    const torn = 'full_backup_20261126_000000'
    const { sidecar } = await writeSampleArchive({ store: small, name: torn, payload: 4000, inTurn: true })
    expect(sidecar.parts.length).toBeGreaterThan(2)
    await store.remove([`${torn}.manifest.json`, ...sidecar.parts.slice(2).map(({ name }) => name)], NO_ABORT)
    await store.remove([`${A1}.manifest.json`], NO_ABORT)
    const half = 'full_backup_20261127_000000.tar.gz'
    writeFileSync(path.join(folder, half), readFileSync(path.join(folder, `${A}.tar.gz`)).subarray(0, -700))
    writeFileSync(path.join(folder, 'full_backup_20250101_000000.tar.gz'), 'another program')
    writeFileSync(path.join(folder, `${B}.part-2.tar.gz`), 'a part of a listed backup')
    const { loose } = await readStoreInventory(store, NO_ABORT)
    expect(loose.map(({ name, kind, chain }) => [name, kind, chain?.id])).toEqual([
      ['full_backup_20250101_000000', 'foreign', undefined],
      [torn, 'unfinished', undefined],
      ['full_backup_20261127_000000', 'unclear', undefined],
      [A1, 'whole', 'a'],
    ])
    const policy = { keepDays: 36_500 }
    const now = Date.now()
    const files = [`${torn}.tar.gz`, `${torn}.part-2.tar.gz`]
    for (const name of [half, `${A1}.tar.gz`, files[0] ?? ''])
      utimesSync(path.join(folder, name), new Date(now - 25 * 3_600_000), new Date(now - 25 * 3_600_000))
    // One file of the archive is younger than a day.
    expect(listBackupRemovals(planPrune(await readStoreInventory(store, NO_ABORT), policy, now))).toEqual([])
    utimesSync(path.join(folder, files[1] ?? ''), new Date(now - 25 * 3_600_000), new Date(now - 25 * 3_600_000))
    expect(
      listBackupRemovals(planPrune(await readStoreInventory(store, NO_ABORT), policy, now)).map(
        ({ objects }) => objects,
      ),
    ).toEqual([files])
  })

  it('keeps an unfinished sharded backup for a week, because its slowest worker may need more than a day', async () => {
    const { store, folder } = await stored()
    const name = 'full_backup_20261126_000000'
    const archive = path.join(folder, `${name}.tar.gz`)
    writeFileSync(archive, readFileSync(path.join(folder, `${A}.tar.gz`)).subarray(0, 20))
    await store.put(`${name}.shards.json`, toSource('{}'), NO_ABORT)
    const now = Date.now()
    const planAt = async (later: number) =>
      listBackupRemovals(planPrune(await readStoreInventory(store, NO_ABORT), { keepDays: 36_500 }, now + later)).map(
        (each) => each.name,
      )
    expect(await planAt(3 * 86_400_000)).toEqual([])
    expect(await planAt(8 * 86_400_000)).toEqual([`${name}.tar.gz`])
  })

  it.each([0, 3, 20, 200])(
    'treats a kdr archive of only %i bytes as unfinished, but not an archive of the legacy script',
    async (bytes) => {
      const { store, folder } = await stored()
      const killed = 'full_backup_20261126_000000'
      writeFileSync(
        path.join(folder, `${killed}.tar.gz`),
        readFileSync(path.join(folder, `${A}.tar.gz`)).subarray(0, bytes),
      )
      writeFileSync(path.join(folder, 'full_backup_20250101_000000.tar.gz'), gzipSync('folder/').subarray(0, 20))
      const { loose } = await readStoreInventory(store, NO_ABORT)
      expect(loose.map(({ name, kind }) => [name, kind])).toEqual([
        ['full_backup_20250101_000000', 'foreign'],
        [killed, 'unfinished'],
      ])
      expect(
        listBackupRemovals(planPrune(await readStoreInventory(store, NO_ABORT), { keepDays: 36_500 }, Date.now())),
      ).toEqual([])
      utimesSync(
        path.join(folder, `${killed}.tar.gz`),
        new Date(Date.now() - 25 * 3_600_000),
        new Date(Date.now() - 25 * 3_600_000),
      )
      expect(
        listBackupRemovals(planPrune(await readStoreInventory(store, NO_ABORT), { keepDays: 36_500 }, Date.now())).map(
          ({ objects }) => objects,
        ),
      ).toEqual([[`${killed}.tar.gz`]])
    },
  )

  it('never deletes a full backup without a manifest file while incremental backups continue it', async () => {
    const { store } = await stored()
    await store.remove([`${A}.manifest.json`], NO_ABORT)
    const made = planPrune(await readStoreInventory(store, NO_ABORT), { keepFull: 1 }, NOW)
    expect(listBackupRemovals(made)).toEqual([])
    expect(spellCommands(made.loose)).toEqual([
      expect.objectContaining({
        name: `${A}.tar.gz`,
        why: expect.stringMatching(
          `^${A1} continues it; complete, but its backup manifest is missing; kdr backup verify ${A} --relist`,
        ),
      }),
    ])
  })

  it('does not treat an archive as unfinished just because a listing missed its manifest file', async () => {
    const { store } = await stored()
    const forgetful: BackupStore = {
      ...store,
      list: async function* (options, stop) {
        for await (const object of store.list(options, stop)) if (object.name !== `${B}.manifest.json`) yield object
      },
    }
    expect((await readStoreInventory(forgetful, NO_ABORT)).loose).toEqual([])
  })
})
