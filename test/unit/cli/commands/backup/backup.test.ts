// The kdr backup commands on a folder: JSON, exit codes and gates. Needs no Kafka.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { identityToRecipient } from 'age-encryption'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { openDirectoryStore } from '../../../../../src/adapters/directory/open-directory.ts'
import { createArchiveEncrypter } from '../../../../../src/backup/format/encryption.ts'
import { BACKUP_STORE_LOCK_KEY } from '../../../../../src/backup/store/store-lock.ts'
import { generateX25519Key } from '../../../../helpers/age-key.ts'
import { createKdrRunner, type KdrRunner } from '../../../../helpers/kdr.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../../helpers/sample-archive.ts'

const FULL = 'full_backup_20261123_031500'
const INCREMENTAL = 'incremental_backup_20261124_031500'
const LEGACY = 'full_backup_20250102_030405'

let kdr: KdrRunner
let folder = ''
beforeEach(async () => {
  kdr = createKdrRunner()
  folder = join(kdr.home, 'backups')
  const store = openDirectoryStore({ path: folder, create: true })
  const { sidecar } = await writeSampleArchive({ store, name: FULL })
  const parent = { name: FULL, sha256: sidecar.manifest.sha256 }
  await writeSampleArchive({ store, name: INCREMENTAL, chain: { id: 'chain', sequence: 1, parent }, start: 20n })
})
afterEach(() => kdr.remove())

const flip = (name: string, at: number): void => {
  const path = join(folder, name)
  const bytes = readFileSync(path)
  bytes.writeUInt8(bytes.readUInt8(at) ^ 0xff, at)
  writeFileSync(path, bytes)
}

/** Writes an archive as the old script did. */
const legacy = (): void => {
  const at = join(kdr.home, LEGACY)
  mkdirSync(join(at, 'orders'), { recursive: true })
  writeFileSync(
    join(at, 'orders', 'orders-metadata.txt'),
    'Topic: orders\tPartitionCount: 1\tReplicationFactor: 1\tConfigs: \n',
  )
  writeFileSync(
    join(at, 'orders', 'orders-data.jsonl.gz'),
    gzipSync('CreateTime:1700000000000\tPartition:0\tOffset:0\tk\tv\n'),
  )
  const manifest = {
    backup_date: '20250102_030405',
    backup_type: 'full',
    kafka_brokers: 'k:9092',
    topics_count: 1,
    topics: ['orders'],
  }
  writeFileSync(join(at, 'backup-manifest.json'), JSON.stringify(manifest))
  execFileSync('tar', ['-czf', join(folder, `${LEGACY}.tar.gz`), '-C', kdr.home, LEGACY])
}

const UNFINISHED = 'full_backup_20261120_000000'
/** Writes the files of a backup that was killed before its last file. */
const unfinished = async (): Promise<readonly string[]> => {
  const store = openDirectoryStore({ path: folder })
  await writeSampleArchive({ store: { ...store, partLimit: 6000 }, name: UNFINISHED, payload: 4000, inTurn: true })
  const files = [`${UNFINISHED}.tar.gz`, `${UNFINISHED}.part-2.tar.gz`]
  for (const name of readdirSync(folder).filter((file) => file.startsWith(UNFINISHED)))
    if (!files.includes(name)) rmSync(join(folder, name))
  return files
}

const json = async (...args: readonly string[]) => {
  const { code, out, err } = await kdr(['backup', ...args, '--output', 'json'])
  const document = JSON.parse(out === '' ? err : out) as Record<string, unknown>
  return { code, document }
}

describe('an incremental backup whose full backup is gone', () => {
  it('is shown as incomplete by kdr backup list and kdr backup show', async () => {
    for (const file of readdirSync(folder)) if (file.startsWith(FULL)) rmSync(join(folder, file))
    const listed = await kdr(['backup', 'list', '--store', folder])
    expect(listed.out).toMatch(new RegExp(`${INCREMENTAL} +INCOMPLETE`))
    expect(listed.err.replaceAll(/\s+/g, ' ')).toContain(`its chain needs ${FULL}, which is not in the store`)
    expect((await json('show', INCREMENTAL, '--store', folder)).document).toMatchObject({
      status: 'incomplete',
      incomplete: [expect.stringContaining(FULL)],
    })
  })
})

describe('kdr backup list', () => {
  it('lists every backup, oldest first, and marks archives of the old shell script as lossy', async () => {
    legacy()
    const { code, document } = await json('list', '--store', folder)
    expect(code).toBe(0)
    expect(document).toMatchObject({
      schema: 'kdr/backups/1',
      store: folder,
      backups: [
        { name: LEGACY, type: 'full', status: 'lossy', chain: null, date: '2025-01-02T03:04:05Z' },
        { name: FULL, type: 'full', status: 'complete', chain: 'chain', sequence: 0 },
        { name: INCREMENTAL, type: 'incremental', status: 'complete', chain: 'chain', sequence: 1, parent: FULL },
      ],
    })
    expect((await kdr(['backup', 'list', '--store', folder])).out).toContain('LOSSY')
  })

  it('names the full backup of a chain although --last leaves it out', async () => {
    const { out } = await kdr(['backup', 'list', '--last', '1', '--store', folder])
    expect(out).toMatch(new RegExp(`${INCREMENTAL} +complete .* \\d+ Nov \\d\\d:\\d\\d`))
  })

  it('leaves out unfinished backups and names their files', async () => {
    const files = await unfinished()
    const { code, out, err } = await kdr(['backup', 'list', '--store', folder])
    expect(code).toBe(0)
    expect(out).not.toContain(UNFINISHED)
    expect(err.replace(/\s+/g, ' ')).toContain(
      `not finished: ${files.join(', ')}; these backups are still running or were interrupted; kdr backup prune --store ${folder} deletes those older than a day`,
    )
    expect((await json('list', '--store', folder)).document).toMatchObject({
      backups: [{ name: FULL }, { name: INCREMENTAL }],
      unfinished: files.map((name) => ({ name, state: 'unfinished' })),
    })
  })

  it('leaves out a backup whose manifest file is missing, and prints the command that recreates that file', async () => {
    rmSync(join(folder, `${INCREMENTAL}.manifest.json`))
    const { out, err } = await kdr(['backup', 'list', '--store', folder])
    expect(out).not.toContain(INCREMENTAL)
    expect(err.replace(/\s+/g, ' ')).toContain(
      `their backup manifests are missing: ${INCREMENTAL}.tar.gz; the archives are complete: kdr backup verify ${INCREMENTAL} --relist --store ${folder} writes each manifest again`,
    )
    expect((await json('list', '--store', folder)).document).toMatchObject({
      unfinished: [{ name: `${INCREMENTAL}.tar.gz`, state: 'whole' }],
    })
  })

  it('reports archives that kdr did not write, and invalid manifests', async () => {
    writeFileSync(join(folder, 'full_backup_20260101_000000.tar.gz'), 'another program')
    writeFileSync(join(folder, `${INCREMENTAL}.manifest.json`), '{')
    const { code, out, err } = await kdr(['backup', 'list', '--store', folder])
    expect(code).toBe(0)
    expect(err.replace(/\s+/g, ' ')).toMatch(
      /cannot be used: .*not JSON.*not listed, because kdr did not write them: full_backup_20260101/,
    )
    expect(out).toMatch(/CORRUPT/)
  })

  it('uses the store of the configuration', async () => {
    writeFileSync(join(kdr.home, 'kdr.yaml'), 'backup: { store: backups }\n')
    expect((await json('list')).document).toMatchObject({ store: folder })
  })
})

describe('kdr backup verify', () => {
  it('reports an intact backup', async () => {
    const { code, document } = await json('verify', 'latest', '--store', folder)
    expect({ code, document }).toEqual({
      code: 0,
      document: {
        schema: 'kdr/backup-verification/1',
        name: INCREMENTAL,
        level: 'file',
        outcome: 'intact',
        links: [FULL, INCREMENTAL],
        problems: [],
        warnings: [],
        records: null,
        relisted: false,
      },
    })
  })

  it('warns that encrypted contents were not checked without a key, and exits with 22 for --level record', async () => {
    const key = await generateX25519Key()
    const sealer = await createArchiveEncrypter({ recipients: [await identityToRecipient(key)], passphrase: null })
    await writeSampleArchive({
      store: openDirectoryStore({ path: folder }),
      name: 'full_backup_20270101_000000',
      sealer,
      date: '2027-01-01T00:00:00Z',
    })
    const sealed = await json('verify', 'full_backup_20270101_000000', '--store', folder)
    expect(sealed).toMatchObject({
      code: 0,
      document: {
        outcome: 'intact',
        undecrypted: true,
        warnings: [{ what: expect.stringContaining('kdr has no key') }],
      },
    })
    const shown = await kdr(['backup', 'verify', 'full_backup_20270101_000000', '--store', folder])
    expect(shown.out).toContain('intact\nNOT DECRYPTED: kdr has no key, and has decrypted nothing.')
    expect(await json('verify', 'full_backup_20270101_000000', '--store', folder, '--level', 'record')).toMatchObject({
      code: 22,
      document: { hint: expect.stringContaining('encryption: { identity') },
    })
    writeFileSync(join(kdr.home, 'key.txt'), `${key}\n`)
    writeFileSync(
      join(kdr.home, 'kdr.yaml'),
      'backup: { store: backups, encryption: { identity: { file: key.txt } } }\n',
    )
    const opened = await json('verify', 'full_backup_20270101_000000')
    expect(opened).toMatchObject({ code: 0, document: { warnings: [] } })
    expect(opened.document).not.toHaveProperty('undecrypted')
  })

  it('accepts the path of an archive instead of a backup name', async () => {
    expect(await json('verify', join(folder, `${FULL}.tar.gz`))).toMatchObject({
      code: 0,
      document: { name: FULL, links: [FULL] },
    })
    expect(await json('verify', `backups/${FULL}.tar.gz`)).toMatchObject({ code: 0 })
  })

  it('exits with 21 for a flipped byte in an earlier backup of the chain', async () => {
    flip(`${FULL}.tar.gz`, 1500)
    const { code, document } = await json('verify', INCREMENTAL, '--store', folder)
    expect(code).toBe(21)
    expect(document).toMatchObject({
      outcome: 'corrupt',
      problems: [{ what: expect.any(String), where: expect.stringContaining(FULL) }],
    })
  })

  it('exits with 21 if a backup of the chain is missing', async () => {
    for (const name of readdirSync(folder)) if (name.startsWith(FULL)) rmSync(join(folder, name))
    const { code, document } = await json('verify', INCREMENTAL, '--store', folder)
    expect({ code, outcome: document['outcome'] }).toEqual({ code: 21, outcome: 'corrupt' })
    expect(document['problems']).toEqual([{ what: expect.stringContaining('missing'), where: FULL }])
  })

  it('exits with 21 for an invalid manifest', async () => {
    writeFileSync(join(folder, `${FULL}.manifest.json`), '{')
    expect(await json('verify', FULL, '--store', folder)).toMatchObject({ code: 21, document: { outcome: 'corrupt' } })
  })

  it('reports an archive of the old shell script as lossy, and exits with 20', async () => {
    legacy()
    const { code, document } = await json('verify', LEGACY, '--store', folder)
    expect(code).toBe(20)
    expect(document).toMatchObject({ outcome: 'incomplete', problems: [{ what: expect.stringContaining('LOSSY') }] })
  })

  it.each([
    ['verify gone --store backups'],
    ['verify latest --store nowhere'],
    ['show gone --store backups'],
    ['restore gone all --store backups'],
  ])('exits with 23 for a missing backup or store: %s', async (args) => {
    expect(await json(...args.split(' '))).toMatchObject({
      code: 23,
      document: { schema: 'kdr/error/1', exitCode: 23 },
    })
  })
})

describe('kdr backup show', () => {
  it('prints the contents and the chain of a backup', async () => {
    const { code, out } = await kdr(['backup', 'show', INCREMENTAL, '--store', folder], { COLUMNS: '80' })
    expect(code).toBe(0)
    expect(out.replace(/\s+/g, ' ')).toContain(`${FULL} + ${INCREMENTAL}`)
    expect(out).toMatch(/^orders +2 +40 .*all at once$/m)
  })
})

describe('kdr backup prune', () => {
  const LATER = 'full_backup_20261123_211500'
  const names = () => readdirSync(folder).filter((name) => name.endsWith('.manifest.json'))
  const store = () => openDirectoryStore({ path: folder })
  beforeEach(async () => {
    await writeSampleArchive({
      store: store(),
      name: LATER,
      chain: { id: 'next', sequence: 0, parent: null },
      date: '2026-11-23T21:15:00.250Z',
      // A log that ended before the earlier backups would count as a loss, and keep their chain.
      start: 20n,
    })
  })
  const granted = () => [
    'prune',
    '--store',
    folder,
    '--keep-full',
    '1',
    '--non-interactive',
    '--allow',
    'delete',
    '--confirm',
    folder,
  ]

  it('exits with 2 if no retention rule is given', async () => {
    expect(await json('prune', '--store', folder)).toMatchObject({ code: 2, document: { exitCode: 2 } })
  })

  it('prints the plan in a dry run, and exits with 4 without deleting if approval is missing', async () => {
    const plan = await json('prune', '--store', folder, '--keep-full', '1', '--dry-run')
    expect(plan).toMatchObject({
      code: 0,
      document: {
        run: null,
        delete: [{ name: FULL, chain: FULL }, { name: INCREMENTAL }],
        keep: [{ name: LATER }],
        deleted: [],
      },
    })
    expect(JSON.parse((await kdr(['runs', 'list', '--output', 'json'])).out)).toMatchObject({ runs: [] })
    const { code, document } = await json('prune', '--store', folder, '--keep-full', '1')
    expect(code).toBe(4)
    expect(document['message']).toContain(`--confirm ${folder}`)
    expect(names()).toHaveLength(3)
  })

  it('deletes a whole chain with approval and records each deletion', async () => {
    const { code, document } = await json(...granted())
    expect(code).toBe(0)
    expect(document).toMatchObject({ deleted: [INCREMENTAL, FULL], locked: [], stopped: false })
    expect(readdirSync(folder).sort()).toEqual([`${LATER}.manifest.json`, `${LATER}.tar.gz`])
    const run = String(document['run'])
    const shown = (await kdr(['runs', 'show', run])).out.replace(/\s+/g, ' ')
    expect(shown).toMatch(
      /approved by grant: --allow delete .*delete-backup\/incremental.* begins: Delete .* deleted .*delete-backup\/full.*DONE: 2 deletions made/,
    )
    expect(await kdr(['runs', 'resume', run])).toMatchObject({
      code: 2,
      err: expect.stringContaining('makes a new plan'),
    })
    expect((await kdr(['runs', 'list'])).err).not.toContain('Unfinished')
  })

  it('keeps the only copy of a topic until --forget-topic names it', async () => {
    await writeSampleArchive({
      store: store(),
      name: 'full_backup_20200101_000000',
      topic: 'old',
      chain: { id: 'o', sequence: 0, parent: null },
      date: '2020-01-01T00:00:00Z',
    })
    const { document } = await json(...granted())
    expect(document).toMatchObject({
      deleted: [INCREMENTAL, FULL],
      keep: [{ name: 'full_backup_20200101_000000', why: 'the newest of old' }, { name: LATER }],
    })
    // A pattern of the configuration need not match, and the flag replaces the list.
    writeFileSync(join(kdr.home, 'kdr.yaml'), 'backup: { keep: { forgetTopics: [old, ci-*] } }')
    const forgotten = [{ name: 'full_backup_20200101_000000' }]
    expect(await json(...granted(), '--dry-run')).toMatchObject({ code: 0, document: { delete: forgotten } })
    expect(await json(...granted(), '--forget-topic', '*@former')).toMatchObject({ code: 0, document: { delete: [] } })
    rmSync(join(kdr.home, 'kdr.yaml'))
    expect(await json(...granted(), '--forget-topic', 'ol?')).toMatchObject({
      code: 0,
      document: { deleted: ['full_backup_20200101_000000'] },
    })
  })

  it('does not delete an unreadable backup and says why', async () => {
    rmSync(join(folder, `${INCREMENTAL}.tar.gz`))
    const { code, out } = await kdr(['backup', ...granted()])
    expect(code).toBe(0)
    expect(out.replace(/\s+/g, ' ')).toContain(`keep ${FULL} and 1 more of its chain`)
    expect(out.replace(/\s+/g, ' ')).toContain(
      `kdr does not delete unreadable backups: ${INCREMENTAL}: ${INCREMENTAL}.tar.gz: it is missing`,
    )
    expect(names()).toHaveLength(3)
  })

  it('deletes unfinished backups that are older than a day', async () => {
    const files = await unfinished()
    expect(await json(...granted(), '--keep-full', '5')).toMatchObject({ code: 0, document: { deleted: [] } })
    const old = new Date(Date.now() - 25 * 3_600_000)
    for (const file of files) utimesSync(join(folder, file), old, old)
    const { code, document } = await json(...granted(), '--keep-full', '5')
    expect(code).toBe(0)
    expect(document).toMatchObject({
      deleted: [files[0]],
      delete: [{ name: files[0], chain: null, why: 'it is unfinished' }],
    })
    expect(readdirSync(folder).filter((name) => name.startsWith(UNFINISHED))).toEqual([])
  })

  it('keeps a complete archive whose manifest file is missing, so that kdr backup verify --relist can recreate that file', async () => {
    rmSync(join(folder, `${FULL}.manifest.json`))
    const old = new Date(Date.now() - 25 * 3_600_000)
    utimesSync(join(folder, `${FULL}.tar.gz`), old, old)
    const { code, out } = await kdr(['backup', ...granted()])
    expect(code).toBe(0)
    expect(out.replace(/\s+/g, ' ')).toContain(
      `${INCREMENTAL} continues it; complete, but its backup manifest is missing; kdr backup verify ${FULL} --relist`,
    )
    expect(await json('verify', FULL, '--store', folder)).toMatchObject({ code: 23 })
    expect(await json('verify', FULL, '--store', folder, '--relist')).toMatchObject({
      code: 0,
      document: { outcome: 'intact', relisted: true },
    })
    expect(await json('verify', INCREMENTAL, '--store', folder, '--relist')).toMatchObject({
      code: 0,
      document: { outcome: 'intact', relisted: false },
    })
    expect((await json('list', '--store', folder)).document).toMatchObject({
      backups: [{ name: FULL }, { name: INCREMENTAL }, { name: LATER }],
      unfinished: [],
    })
  })

  it('leaves a damaged archive without a manifest file, because kdr backup verify --relist refuses to recreate it', async () => {
    rmSync(join(folder, `${FULL}.manifest.json`))
    flip(`${FULL}.tar.gz`, 3000)
    expect(await json('verify', FULL, '--store', folder, '--relist')).toMatchObject({
      code: 21,
      document: { outcome: 'corrupt', relisted: false },
    })
    expect(readdirSync(folder)).not.toContain(`${FULL}.manifest.json`)
  })

  it('names the copies that --forget-topic deletes, and exits with 2 for a topic that no backup has', async () => {
    const old = 'full_backup_20200101_000000'
    await writeSampleArchive({
      store: store(),
      name: old,
      topic: 'old',
      chain: { id: 'o', sequence: 0, parent: null },
      date: '2020-01-01T00:00:00Z',
    })
    const shown = await kdr([
      'backup',
      'prune',
      '--store',
      folder,
      '--keep-full',
      '1',
      '--forget-topic',
      'ol?',
      '--dry-run',
    ])
    expect(shown.out).toContain('forget old: kdr deletes its ONLY copy')
    const asked = await kdr(['backup', 'prune', '--store', folder, '--keep-full', '1', '--forget-topic', 'ol?'])
    expect(asked).toMatchObject({ code: 4 })
    expect(await json(...granted(), '--forget-topic', 'odl')).toMatchObject({
      code: 2,
      document: { message: expect.stringContaining('--forget-topic odl: no backup in the store has a matching topic') },
    })
    const { document } = await json(...granted(), '--forget-topic', 'old')
    expect(document).toMatchObject({ forget: [{ topic: 'old', cluster: 'cluster', copies: 1, going: 1, last: true }] })
  })

  /** Holds the store as kdr protect does while it deletes, and changes it once the prune has made its plan. */
  const pruneWhile = async (change: () => unknown, prune = (): Promise<unknown> => json(...granted())) => {
    const lease = await store().lease(BACKUP_STORE_LOCK_KEY, 'kdr protect', 60_000, NO_ABORT)
    const pruning = prune()
    const listRuns = async () => JSON.parse((await kdr(['runs', 'list', '--output', 'json'])).out).runs
    await vi.waitFor(async () => expect(await listRuns()).toHaveLength(1), { timeout: 30_000 })
    await change()
    await lease.release()
    return pruning
  }

  it('deletes the rest of its plan if kdr protect has deleted a part of it meanwhile', async () => {
    const files = [`${INCREMENTAL}.manifest.json`, `${INCREMENTAL}.tar.gz`]
    expect(await pruneWhile(() => store().remove(files, NO_ABORT))).toMatchObject({
      code: 0,
      document: { delete: [{ name: FULL }], deleted: [FULL], left: [] },
    })
    expect(names()).toEqual([`${LATER}.manifest.json`])
  })

  it('shows the smaller plan that it has followed', async () => {
    const files = [`${INCREMENTAL}.manifest.json`, `${INCREMENTAL}.tar.gz`]
    const result = await pruneWhile(
      () => store().remove(files, NO_ABORT),
      () => kdr(['backup', ...granted()]),
    )
    expect(result).toMatchObject({ code: 0, out: expect.stringContaining(`this smaller plan:\ndelete ${FULL}, `) })
  })

  it('deletes nothing and exits with 5 if its plan has gained a deletion that nobody has approved', async () => {
    const chain = { id: 'newest', sequence: 0, parent: null }
    const newest = { name: 'full_backup_20261125_000000', chain, date: '2026-11-25T00:00:00Z', start: 20n }
    expect(await pruneWhile(() => writeSampleArchive({ store: store(), ...newest }))).toMatchObject({
      code: 5,
      document: { message: expect.stringContaining('has changed since kdr showed the plan') },
    })
    expect(names()).toHaveLength(4)
  })

  it('deletes nothing and exits with 5 if an approved deletion has become the last copy of a topic', async () => {
    const [older, newer] = ['full_backup_20200101_000000', 'full_backup_20261125_000000']
    const writeCopy = (name: string, date: string, start: bigint) =>
      writeSampleArchive({
        store: store(),
        name,
        topic: 'old',
        chain: { id: name, sequence: 0, parent: null },
        date,
        start,
      })
    await writeCopy(older, '2020-01-01T00:00:00Z', 0n)
    await writeCopy(newer, '2026-11-25T00:00:00Z', 20n)
    const result = await pruneWhile(
      () => store().remove([`${newer}.manifest.json`, `${newer}.tar.gz`], NO_ABORT),
      () => json(...granted(), '--forget-topic', 'old'),
    )
    expect(result).toMatchObject({
      code: 5,
      document: { message: expect.stringContaining('has changed since kdr showed the plan') },
    })
    expect(names()).toContain(`${older}.manifest.json`)
  })

  it('deletes nothing and exits with 8 while a backup is running', async () => {
    const held = await store().lock(BACKUP_STORE_LOCK_KEY, 'backup create by ann', NO_ABORT)
    expect(await json(...granted())).toMatchObject({ code: 8 })
    expect(names()).toHaveLength(3)
    await held.release()
  })
})

it.each([
  ['backup list', 'no backup store was named'],
  ['backup create --full --incremental', 'cannot be used with'],
  ['backup create --rate fast', 'Write bytes a second'],
  ['backup create --shard 1/3 --rack a,b', '--rack lists 2 racks for 3 shards'],
  ['backup create --compression lzma', 'Allowed choices are auto, none, gzip, zstd'],
  ['backup restore latest retention --exclude-topic orders', '--exclude-topic does not apply to retention'],
  ['backup restore latest everything', 'Allowed choices are metadata, data, all'],
  ['backup restore latest all --to-time yesterday', 'Write a time as'],
  ['backup list --store s3://', 'is not the address of a bucket'],
  ['backup prune --keep-full 0', 'Write a whole number from 1'],
])('exits with 2 for the invalid command line kdr %s', async (args, says) => {
  const { code, out, err } = await kdr(args.split(' '))
  expect({ code, out }).toEqual({ code: 2, out: '' })
  expect(err).toContain(says)
})

it('writes archives from which plain tar can extract backup-manifest.json', () => {
  execFileSync('tar', ['-xzf', join(folder, `${FULL}.tar.gz`), 'backup-manifest.json'], { cwd: kdr.home })
  const manifest = JSON.parse(readFileSync(join(kdr.home, 'backup-manifest.json'), 'utf8')) as Record<string, unknown>
  expect(manifest).toMatchObject({ topics: ['orders'], backup_date: '2026-11-23T03:15:00.250Z' })
})

describe('a backup store URL with an unsupported scheme', () => {
  const config = (text: string): void => writeFileSync(join(kdr.home, 'kdr.yaml'), text)
  const CLUSTER = 'clusters:\n  prod:\n    kafka: { bootstrap: ["127.0.0.1:1"] }\n'

  it('is refused in the configuration, in --store and in a backup path, and is not created as a folder', async () => {
    config(`backup:\n  store: b2://company/prod\n${CLUSTER}`)
    const before = readdirSync(kdr.home)
    for (const args of ['create', 'create --store b2://company/prod', `verify b2://company/prod/${FULL}.tar.gz`]) {
      const { code, err } = await kdr(['backup', ...args.split(' ')])
      expect([code, err], args).toEqual([2, expect.stringContaining('cannot store backups in b2://company/prod')])
    }
    expect(readdirSync(kdr.home).filter((name) => name !== 'state')).toEqual(before)
    expect((await kdr(['backup', 'list', '--store', folder])).code).toBe(0)
  })

  it('fails kdr config check and kdr doctor', async () => {
    config(`${CLUSTER}    backup: { store: "abfss://kafka@company/prod" }\n`)
    expect(await kdr(['config', 'check'])).toMatchObject({
      code: 2,
      err: expect.stringContaining('clusters.prod.backup.store'),
    })
    expect((await kdr(['doctor', '--timeout', '1s'])).out).toMatch(/FAIL +Backup store/)
  })
})
