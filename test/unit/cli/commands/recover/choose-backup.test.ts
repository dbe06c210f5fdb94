// Chooses the backup for a lost cluster: the newest complete one, and never silently an older one.
import { identityToRecipient } from 'age-encryption'
import { describe, expect, it } from 'vitest'
import type { BackupCriteria } from '../../../../../src/backup/choose/candidates.ts'
import {
  chooseRebuildBackup,
  computeBackupLossWindow,
  UnusableBackupError,
} from '../../../../../src/backup/choose/rebuild.ts'
import { createArchiveEncrypter, createArchiveKeyring } from '../../../../../src/backup/format/encryption.ts'
import type { BackupManifest } from '../../../../../src/backup/format/manifest.ts'
import { formatCandidateTable } from '../../../../../src/cli/output/candidates.ts'
import { hours, minutes } from '../../../../../src/units.ts'
import { generateX25519Key } from '../../../../helpers/age-key.ts'
import { createMemoryStore, type MemoryStore } from '../../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { type SampleArchiveOptions, writeSampleArchive } from '../../../../helpers/sample-archive.ts'

const FULL = 'full_backup_20261123_031500'
const FIRST = 'incremental_backup_20261123_041500'
const SECOND = 'incremental_backup_20261123_051500'
const NOW = Date.parse('2026-11-23T05:45:00Z')

const KEY = await generateX25519Key()

const wanted: BackupCriteria = {
  name: null,
  toTime: null,
  endpoints: ['localhost:9092'],
  answering: null,
  now: NOW,
  command: (...words) => `recover --backup ${words.join(' ')}`,
}

const linkTo = ({ name, manifest, chain }: BackupManifest): SampleArchiveOptions['chain'] => ({
  id: chain.id,
  sequence: chain.sequence + 1,
  parent: { name, sha256: manifest.sha256 },
})

/** Writes a full backup and two incremental ones, an hour apart. `last` changes the last one. */
const chain = async (store: MemoryStore, last: Partial<SampleArchiveOptions> = {}): Promise<void> => {
  const full = await writeSampleArchive({ store, name: FULL, date: '2026-11-23T03:15:00Z' })
  const first = await writeSampleArchive({
    store,
    name: FIRST,
    date: '2026-11-23T04:15:00Z',
    start: 20n,
    chain: linkTo(full.sidecar) as never,
  })
  await writeSampleArchive({
    store,
    name: SECOND,
    date: '2026-11-23T05:15:00Z',
    start: 40n,
    chain: linkTo(first.sidecar) as never,
    ...last,
  })
}

const choose = (store: MemoryStore, more: Partial<BackupCriteria> = {}) =>
  chooseRebuildBackup(store, { ...wanted, ...more }, null, NO_ABORT)

const refused = async (work: Promise<unknown>): Promise<UnusableBackupError> => {
  const error: unknown = await work.then(
    () => null,
    (error: unknown) => error,
  )
  if (error instanceof UnusableBackupError) return error
  throw error
}

describe('the newest backup', () => {
  it('is chosen by default, and kdr lists for each backup of its chain how many minutes of records a restore would lose', async () => {
    const store = createMemoryStore()
    await chain(store)
    const { selected, all } = await choose(store)
    expect(selected?.name).toBe(SECOND)
    expect(all.map(({ name }) => name)).toEqual([SECOND, FIRST, FULL])
    expect(all.map((each) => computeBackupLossWindow(each, wanted))).toEqual([minutes(30), minutes(90), minutes(150)])
  })

  it('is not found in an empty store', async () => {
    expect(await choose(createMemoryStore())).toEqual({ selected: null, all: [] })
  })

  it.each([
    [
      'incomplete',
      { change: (manifest: never) => Object.assign({}, manifest, { status: 'incomplete', incomplete: ['a gap'] }) },
      'backupIncomplete',
    ],
    ['encrypted without a key that fits', {}, 'wrongKey'],
  ] as const)(
    'is refused if it is %s, and the error names the next best backup and its loss',
    async (kind, last, exit) => {
      const store = createMemoryStore()
      await chain(
        store,
        kind === 'incomplete'
          ? (last as never)
          : {
              sealer: await createArchiveEncrypter({ recipients: [await identityToRecipient(KEY)], passphrase: null }),
            },
      )
      const error = await refused(choose(store))
      expect(error.exit).toBe(exit)
      expect(error.message).toContain(
        `the newest backup, ${SECOND}, ${exit === 'wrongKey' ? 'needs another key' : 'is not good'}`,
      )
      expect(error.message).toContain(`the next best is ${FIRST}; it lacks the records of at most 1 h 30 min`)
      expect(error.hint).toContain(`recover --backup ${FIRST}`)
    },
  )

  it('is chosen if it is encrypted and the matching key is given', async () => {
    const store = createMemoryStore()
    await chain(store, {
      sealer: await createArchiveEncrypter({ recipients: [await identityToRecipient(KEY)], passphrase: null }),
    })
    const opener = await createArchiveKeyring({ identities: [KEY], passphrases: [] })
    expect((await refused(choose(store))).hint).toMatch(/^add its private key/)
    expect((await chooseRebuildBackup(store, wanted, opener, NO_ABORT)).selected?.name).toBe(SECOND)
  })

  it('is refused as corrupt if an earlier archive of its chain is truncated', async () => {
    const store = createMemoryStore()
    await chain(store)
    const file = `${FIRST}.tar.gz`
    store.objects.set(file, store.objects.get(file)?.subarray(0, 500) as Buffer)
    const error = await refused(choose(store))
    expect(error.exit).toBe('corrupt')
    expect(error.message).toContain(`it continues ${FIRST}, which is corrupted`)
    expect(error.hint).toBe(
      `recover --backup ${FULL}; to restore the rest of ${SECOND}: recover --backup ${SECOND} --allow-gaps`,
    )
    expect(
      formatCandidateTable(error.all, null, (each) => computeBackupLossWindow(each, wanted), { columns: 90 }).slice(
        0,
        4,
      ),
    ).toEqual([
      'BACKUP                              DATE (UTC)        LOSES       RECORDS  STATE',
      'incremental_backup_20261123_051500  2026-11-23 05:15  30 min      ?        CORRUPT',
      'incremental_backup_20261123_041500  2026-11-23 04:15  1 h 30 min  ?        CORRUPT',
      'full_backup_20261123_031500         2026-11-23 03:15  2 h 30 min  ?        complete',
    ])
  })

  it('does not have to be intact if an older backup has every record up to --to-time', async () => {
    const store = createMemoryStore()
    await chain(store)
    store.objects.delete(`${SECOND}.tar.gz`)
    expect((await choose(store, { toTime: Date.parse('2026-11-23T04:00:00Z') })).selected?.name).toBe(FIRST)
    expect((await refused(choose(store, { toTime: Date.parse('2026-11-23T04:30:00Z') }))).exit).toBe('corrupt')
  })
})

describe('backups that are encrypted with another key', () => {
  const at = (hour: number): { readonly name: string; readonly date: string } => {
    const date = new Date(NOW - hours(hour)).toISOString()
    return { name: `full_backup_${date.slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '_')}`, date }
  }
  const sealed = async () => createArchiveEncrypter({ recipients: [await identityToRecipient(KEY)], passphrase: null })

  it('are listed as WRONG KEY instead of incomplete, and the error explains why', async () => {
    const store = createMemoryStore()
    for (const hour of [3, 2, 1]) await writeSampleArchive({ store, ...at(hour), sealer: await sealed() })
    const error = await refused(choose(store))
    const table = formatCandidateTable(error.all, null, (each) => computeBackupLossWindow(each, wanted), {
      columns: 80,
    })
    expect(table.slice(1)).toEqual(Array(3).fill(expect.stringMatching(/ WRONG KEY$/)))
    expect(error.message).toMatch(/needs another key: .*; without the right key, kdr can restore no other backup/)
    expect(error.exit).toBe('wrongKey')
  })

  it('do not prevent kdr from suggesting an older backup that it can read, however long their chain is', async () => {
    const store = createMemoryStore()
    const good = at(24)
    await writeSampleArchive({ store, ...good, chain: { id: 'yesterday', sequence: 0, parent: null } })
    let last = await writeSampleArchive({ store, ...at(14), sealer: await sealed() })
    for (let hour = 13; hour > 0; hour -= 1) {
      const { name, date } = at(hour)
      const link = {
        name: name.replace('full', 'incremental'),
        date,
        start: BigInt(20 * (14 - hour)),
        chain: linkTo(last.sidecar) as never,
      }
      last = await writeSampleArchive({ store, ...link, sealer: await sealed() })
    }
    const error = await refused(choose(store))
    expect(error).toMatchObject({
      exit: 'wrongKey',
      hint: expect.stringContaining(`passphrase; recover --backup ${good.name}`),
    })
    expect(error.all[1]?.defect).toMatchObject({
      kind: 'wrong-key',
      why: expect.stringContaining(`it continues ${at(14).name}`),
    })
  })

  it('make kdr give up its search for a usable backup after 12 chains, and the error says so', async () => {
    const store = createMemoryStore()
    for (let hour = 1; hour <= 15; hour += 1)
      await writeSampleArchive({
        store,
        ...at(hour),
        chain: { id: `${hour}`, sequence: 0, parent: null },
        ...(hour > 13 ? {} : { sealer: await sealed() }),
      })
    const error = await refused(choose(store))
    expect(error.message).toContain(
      'none of the newest 12 can be used; kdr stopped there and did not check 3 older ones',
    )
    expect(error.hint).toContain(`; to check ${at(13).name}: recover --backup ${at(13).name}`)
    expect((await refused(choose(store, { name: at(13).name }))).hint).toContain(
      `; to check ${at(14).name}: recover --backup ${at(14).name}`,
    )
  })
})

describe('a backup of some topics only', () => {
  const AUDIT = 'full_backup_20261123_053000'
  const left = [
    { topic: 'orders', why: 'no pattern matches it' },
    { topic: '__consumer_offsets', why: 'bookkeeping of Kafka itself, which must never be replayed' },
  ]
  const audit = (store: MemoryStore) =>
    writeSampleArchive({
      store,
      name: AUDIT,
      topic: 'audit',
      date: '2026-11-23T05:30:00Z',
      chain: { id: 'audit', sequence: 0, parent: null },
      change: (manifest) => ({ ...manifest, left_out: left }),
    })

  it('is skipped for an older backup with every topic, and the table says why', async () => {
    const store = createMemoryStore()
    await chain(store, { change: (manifest) => ({ ...manifest, left_out: left.slice(1) }) })
    await audit(store)
    const { selected, all } = await choose(store)
    expect(selected?.name).toBe(SECOND)
    const lines = formatCandidateTable(all, selected, (each) => computeBackupLossWindow(each, wanted), { columns: 80 })
    expect(lines[1]).toMatch(new RegExp(`^${AUDIT} .* PARTIAL$`))
    expect(lines).toContain(`  ${AUDIT}: it leaves out 1 topic: orders`)
  })

  it('is chosen only if it is named, even if there is no other backup', async () => {
    const store = createMemoryStore()
    await audit(store)
    expect(await refused(choose(store))).toMatchObject({
      exit: 'backupIncomplete',
      hint: `to use ${AUDIT} despite that: recover --backup ${AUDIT}`,
    })
    const { selected, all } = await choose(store, { name: AUDIT })
    expect(selected).toMatchObject({ name: AUDIT, defect: { kind: 'partial' } })
    expect(all).toEqual([selected])
  })
})

describe('a named backup', () => {
  it('is chosen even if it has gaps or a newer one exists', async () => {
    const store = createMemoryStore()
    await chain(store, { change: (manifest) => ({ ...manifest, status: 'incomplete', incomplete: ['a gap'] }) })
    expect((await choose(store, { name: FULL })).selected?.name).toBe(FULL)
    expect((await choose(store, { name: SECOND })).selected).toMatchObject({
      name: SECOND,
      defect: { kind: 'incomplete' },
    })
  })

  it('is refused if it is damaged', async () => {
    const store = createMemoryStore()
    await chain(store)
    store.objects.delete(`${SECOND}.tar.gz`)
    expect(await refused(choose(store, { name: SECOND }))).toMatchObject({
      exit: 'corrupt',
      hint: `recover --backup ${FIRST}`,
    })
    await expect(choose(store, { name: 'full_backup_20200101_000000' })).rejects.toMatchObject({ exit: 'noSuchStore' })
  })
})

it('the period of records that a restore loses begins at --to-time or at the time of the backup, whichever is earlier', () => {
  expect(computeBackupLossWindow({ at: NOW - hours(1) }, { now: NOW, toTime: NOW - hours(3) })).toBe(hours(3))
  expect(computeBackupLossWindow({ at: NOW - hours(3) }, { now: NOW, toTime: NOW - hours(1) })).toBe(hours(3))
})
