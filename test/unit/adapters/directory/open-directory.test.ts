// Properties of a folder as a store: kdr creates it, its mode says who can read the objects, and a lock ends with its
// process.
import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../src/adapters/directory/open-directory.ts'
import type { BackupStore } from '../../../../src/ports/backup-store.ts'
import { listObjectNames, readObject, toSource } from '../../../contract/backup-store.contract.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const scratch = createSuiteFolder('directory')
let folder: string
let store: BackupStore
beforeEach(() => {
  folder = mkdtempSync(path.join(scratch, 'store-'))
  store = openDirectoryStore({ path: folder })
})

describe('a backup store in a local directory', () => {
  it('creates the directory only when the first object is written', async () => {
    const later = path.join(folder, 'a', 'b')
    const made = openDirectoryStore({ path: later, create: true })
    expect(await listObjectNames(made)).toEqual([])
    expect(await made.head('x', NO_ABORT)).toBeNull()
    expect(readdirSync(folder)).toEqual([])
    await made.put('x', toSource('x'), NO_ABORT)
    expect(await listObjectNames(openDirectoryStore({ path: later }))).toEqual(['x'])
  })

  it('writes objects that only their owner can read', async () => {
    await store.put('x', toSource('x'), NO_ABORT)
    expect(statSync(path.join(folder, 'x')).mode & 0o777).toBe(0o600)
    expect(readdirSync(folder)).toEqual(['x'])
  })

  const readMode = (name: string) => (statSync(path.join(folder, name)).mode & 0o7777).toString(8)

  it.each([
    ['2770', ['640', '2770', '640']],
    ['2755', ['640', '2750', '640']],
    ['2710', ['600', '700', '600']],
    ['775', ['600', '700', '600']],
  ])('lets the group read only if the folder is setgid and readable: %s', async (mode, modes) => {
    chmodSync(folder, mode)
    for (const name of ['x', 'index/x']) await store.put(name, toSource('x'), NO_ABORT)
    expect(['x', 'index', 'index/x'].map(readMode)).toEqual(modes)
  })

  it.each([
    [true, '640'],
    [false, '600'],
  ])('gives a new store the permissions of its parent only if that is a store: %s', async (isInStore, mode) => {
    chmodSync(folder, '2770')
    const inner = openDirectoryStore({ path: path.join(folder, 'inner'), create: true, isInStore })
    await inner.put('x', toSource('x'), NO_ABORT)
    expect(readMode('inner/x')).toBe(mode)
  })

  it.runIf(process.getuid?.() === 0)(
    'gives a file the group of the store in a subfolder that is not setgid',
    async () => {
      await store.put('index/old', toSource('x'), NO_ABORT)
      chownSync(folder, 0, 65534)
      chmodSync(folder, '2750')
      await store.put('index/new', toSource('x'), NO_ABORT)
      expect(['index/old', 'index/new'].map(readMode)).toEqual(['600', '640'])
      expect(statSync(path.join(folder, 'index/new')).gid).toBe(65534)
    },
  )

  it('reports a missing store if the path is a file or lies below a file', async () => {
    const file = path.join(folder, 'file')
    writeFileSync(file, '')
    for (const at of [file, path.join(file, 'below')]) {
      const attempts = [
        () => listObjectNames(openDirectoryStore({ path: at })),
        () => openDirectoryStore({ path: at, create: true }).put('x', toSource('x'), NO_ABORT),
      ]
      for (const attempt of attempts)
        await expect(attempt()).rejects.toMatchObject({ code: 'no-such-store', exit: 'noSuchStore' })
    }
  })

  it('does not accept folders, pipes and broken links as objects', async () => {
    mkdirSync(path.join(folder, 'folder'))
    spawnSync('mkfifo', [path.join(folder, 'pipe')])
    symlinkSync('nowhere', path.join(folder, 'link'))
    expect(await listObjectNames(store)).toEqual([])
    for (const name of ['folder', 'pipe', 'link'])
      await expect(readObject(store, name)).rejects.toMatchObject({ code: 'no-such-object' })
    await expect(store.put('link', toSource('x'), NO_ABORT)).rejects.toMatchObject({ code: 'object-exists' })
  })
})

describe('the lock file of a backup store in a local directory', () => {
  const file = () => path.join(folder, '.kdr-chain.lock')
  const rewritten = async (change: object) => {
    await store.lock('chain', 'ann', NO_ABORT)
    writeFileSync(file(), JSON.stringify({ ...JSON.parse(readFileSync(file(), 'utf8')), ...change }))
  }
  const attempt = () =>
    store.lock('chain', 'bob', NO_ABORT).then(
      () => 'taken',
      (error) => error.code,
    )

  it('takes over the lock of a process that no longer runs on this machine', async () => {
    await rewritten({ processStart: 'long ago' })
    expect(await attempt()).toBe('taken')
    expect(readdirSync(folder)).toEqual(['.kdr-chain.lock'])
  })

  it.each([
    ['on another host', { host: 'elsewhere', processStart: 'long ago' }],
    ['on another machine with the same host name', { machine: 'another', processStart: 'long ago' }],
    ['in another container', { namespace: 'pid:[1]', processStart: 'long ago' }],
    ['that is still running', { since: 0 }],
  ])('never takes over the lock from a process %s', async (_, change) => {
    await rewritten(change)
    expect(await attempt()).toBe('store-locked')
  })

  it('takes over the lease of another host once that host stops renewing it', async () => {
    await rewritten({ host: 'elsewhere', lease: 300 })
    await expect(store.lease('chain', 'bob', 300, NO_ABORT)).rejects.toMatchObject({ code: 'store-locked' })
    expect(await attempt()).toBe('taken')
  })

  it('refuses writes and deletions by a process that has lost its lease', async () => {
    await store.put('a', toSource('x'), NO_ABORT)
    const lease = await store.lease('chain', 'ann', 60_000, NO_ABORT)
    writeFileSync(file(), JSON.stringify({ ...JSON.parse(readFileSync(file(), 'utf8')), id: 'another' }))
    await expect(store.put('b', toSource('x'), NO_ABORT)).rejects.toMatchObject({ code: 'store-locked' })
    await expect(store.remove(['a'], NO_ABORT)).rejects.toMatchObject({ code: 'store-locked' })
    await lease.release()
    expect(readdirSync(folder)).toEqual(['.kdr-chain.lock', 'a'])
  })

  it('treats the store as locked if the lock file cannot be parsed', async () => {
    writeFileSync(file(), '{')
    await expect(store.lock('chain', 'bob', NO_ABORT)).rejects.toMatchObject({
      code: 'store-locked',
      exit: 'locked',
      hint: expect.stringContaining('remove'),
    })
  })

  it("keeps the new owner's lock when the previous owner releases its own", async () => {
    const lost = await store.lock('chain', 'ann', NO_ABORT)
    rmSync(file())
    await store.lock('chain', 'bob', NO_ABORT)
    await lost.release()
    expect(await attempt()).toBe('store-locked')
  })
})
