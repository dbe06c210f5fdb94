// What goes wrong with real stores: full disks, read-only folders, wrong credentials, missing buckets, servers that
// fail, hang, vanish, or do as asked and lose the answer. Every one ends in the right error, and half of nothing.

import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import {
  GetObjectRetentionCommand,
  HeadObjectCommand,
  ListMultipartUploadsCommand,
  ListObjectVersionsCommand,
} from '@aws-sdk/client-s3'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import type { S3StoreOptions } from '../../src/adapters/s3/client.ts'
import { openS3Store } from '../../src/adapters/s3/open-s3.ts'
import { readStoreInventory } from '../../src/backup/prune/inventory.ts'
import { planPrune } from '../../src/backup/prune/plan.ts'
import { listBackupRemovals, removeBackups } from '../../src/backup/prune/remove.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { rebuildManifestFile, relistBackup } from '../../src/backup/read/unlisted-archives.ts'
import { verifyArchiveFiles } from '../../src/backup/read/verify-file.ts'
import { withDeletionLock } from '../../src/backup/store/store-lock.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import { listObjectNames, makeRecycledSource, readObject, toSource } from '../contract/backup-store.contract.ts'
import { getSourceUrl } from '../helpers/from-source.ts'
import { writeSampleArchive } from '../helpers/sample-archive.ts'
import { type FaultProxy, startFaultProxy } from '../lab/fault-proxy.ts'
import { S3_ENVIRONMENT, type S3Server, startS3Server } from '../lab/s3.ts'

const MIB = 1024 * 1024
const signal = new AbortController().signal
const scratch = mkdtempSync(path.join(tmpdir(), 'kdr-stores-'))
afterAll(() => rmSync(scratch, { recursive: true, force: true }))

describe('a backup store in a directory', () => {
  const mounts: string[] = []
  const mounted = (options: readonly string[]): string | null => {
    const folder = mkdtempSync(path.join(scratch, 'mount-'))
    if (spawnSync('mount', [...options, folder]).status !== 0) return null
    mounts.push(folder)
    return folder
  }
  afterAll(() => {
    for (const folder of mounts) spawnSync('umount', [folder])
  })

  it('reports a full disk, and leaves no partial file', async (context) => {
    const folder = mounted(['-t', 'tmpfs', '-o', 'size=8m', 'tmpfs'])
    if (folder === null) return context.skip('nothing can be mounted here')
    const store = openDirectoryStore({ path: folder })
    await expect(store.put('large.tar.gz', makeRecycledSource(20 * MIB, MIB), signal)).rejects.toMatchObject({
      code: 'store-full',
      message: expect.stringContaining('large.tar.gz'),
      hint: expect.stringContaining('prune'),
    })
    expect(readdirSync(folder)).toEqual([])
    await store.put('small', toSource('fits'), signal)
  })

  it('can be pruned although the disk is too full for a lock file, and is locked as soon as there is room', async (context) => {
    const folder = mounted(['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs'])
    if (folder === null) return context.skip('nothing can be mounted here')
    const store = openDirectoryStore({ path: folder })
    for (const name of ['a', 'b']) await store.put(name, makeRecycledSource(MIB, MIB), signal)
    await expect(store.lock('backups', 'bob', signal)).rejects.toMatchObject({ code: 'store-full' })
    await withDeletionLock(store, { holder: 'ann' }, signal, async (locked) => {
      for (const name of ['a', 'b']) await locked.remove([name], signal)
      await expect(store.lock('backups', 'bob', signal)).rejects.toThrow('locked by ann')
    })
    expect(readdirSync(folder)).toEqual([])
  })

  it('reports a limit on the file size, and leaves no partial file', () => {
    const folder = mkdtempSync(path.join(scratch, 'limited-'))
    const script = `
      import { openDirectoryStore } from ${JSON.stringify(getSourceUrl('adapters/directory/open-directory.ts'))}
      const source = async function* () { for (let at = 0; at < 20; at += 1) yield Buffer.alloc(${MIB}) }
      openDirectoryStore({ path: process.argv[2] }).put('large', source(), new AbortController().signal).then(() => console.log('put'), (thrown) => console.log(thrown.code, thrown.hint))`
    const file = path.join(scratch, 'limited.mjs')
    writeFileSync(file, script)
    const limited = `trap '' XFSZ; ulimit -f 8192; exec "$@"`
    const { stdout } = spawnSync('bash', ['-c', limited, 'bash', process.execPath, file, folder], {
      encoding: 'utf8',
    })
    expect(stdout).toMatch(/^store-full files cannot become that large/)
    expect(readdirSync(folder)).toEqual([])
  })

  it('reports a read-only file system on a write and on a lock', async (context) => {
    const folder = mounted(['-t', 'tmpfs', '-o', 'ro', 'tmpfs'])
    if (folder === null) return context.skip('nothing can be mounted here')
    const store = openDirectoryStore({ path: folder })
    for (const attempt of [() => store.put('a', toSource('x'), signal), () => store.lock('chain', 'ann', signal)])
      await expect(attempt()).rejects.toMatchObject({
        code: 'store-denied',
        message: expect.stringContaining(folder),
        hint: expect.stringContaining('read-only'),
      })
    expect(await listObjectNames(store)).toEqual([])
  })
})

describe('a backup store in S3', () => {
  let server: S3Server
  let proxy: FaultProxy
  let store: BackupStore
  const opened: BackupStore[] = []
  const open = (change: Partial<S3StoreOptions> = {}): BackupStore => {
    const made = openS3Store({ bucket: 'backups', endpoint: proxy.endpoint, outage: { timeout: 0 }, ...change })
    opened.push(made)
    return made
  }
  beforeAll(async () => {
    server = await startS3Server()
    await server.bucket('backups')
    await server.bucket('locked', { objectLock: true })
    proxy = await startFaultProxy(server.endpoint)
  })
  afterAll(async () => {
    await Promise.all(opened.map((each) => each.close()))
    await proxy?.stop()
    await server?.stop()
  })
  let count = 0
  beforeEach(() => {
    count += 1
    proxy.heal()
    store = open({ prefix: `test-${count}` })
  })
  const uploads = async () =>
    (await server.client.send(new ListMultipartUploadsCommand({ Bucket: 'backups', Prefix: `test-${count}/` })))
      .Uploads ?? []
  const isPart = (line: string) => line.startsWith('PUT') && line.includes('partNumber')
  const isComplete = (line: string) => line.startsWith('POST') && line.includes('uploadId')
  const nothingThere = async () => {
    proxy.heal()
    expect(await listObjectNames(store)).toEqual([])
    expect(await uploads()).toEqual([])
  }

  it.each([
    ['an unknown access key', { AWS_ACCESS_KEY_ID: 'nobody' }, 'AWS_ACCESS_KEY_ID'],
    ['a wrong secret', { AWS_SECRET_ACCESS_KEY: 'wrong' }, 'AWS_SECRET_ACCESS_KEY'],
  ])('reports denied access with %s, and names the variable to check', async (_, wrong, hint) => {
    Object.assign(process.env, wrong)
    try {
      for (const attempt of [
        () => listObjectNames(store),
        () => store.put('a', toSource('x'), signal),
        () => store.lock('chain', 'ann', signal),
      ])
        await expect(attempt()).rejects.toMatchObject({
          code: 'store-denied',
          message: expect.stringContaining(`s3://backups/test-${count}`),
        })
      await expect(listObjectNames(store)).rejects.toMatchObject({ hint: expect.stringContaining(hint) })
    } finally {
      Object.assign(process.env, S3_ENVIRONMENT)
    }
  })

  it('reports a bucket that does not exist as a missing store', async () => {
    await expect(listObjectNames(open({ bucket: 'nobody-made-this' }))).rejects.toMatchObject({
      code: 'no-such-store',
      exit: 'noSuchStore',
      message: expect.stringContaining('nobody-made-this'),
    })
  })

  it('works with an endpoint named localhost, where a bucket name in the host name would not resolve', async () => {
    const named = open({ prefix: `test-${count}`, endpoint: proxy.endpoint.replace('127.0.0.1', 'localhost') })
    await named.put('a', toSource('x'), signal)
    expect(await listObjectNames(named)).toEqual(['a'])
  })

  it('retries after a few server errors, cut connections and lost responses', async () => {
    proxy.break(isPart, { kind: 'answer', status: 503 }, 2)
    proxy.break(isPart, { kind: 'cut' }, 2)
    proxy.break(isPart, { kind: 'lose-answer' }, 1)
    await store.put('a', makeRecycledSource(20 * MIB, MIB), signal)
    proxy.break((line) => line.startsWith('GET'), { kind: 'cut-answer', after: 100_000 }, 3)
    proxy.break((line) => line.startsWith('GET'), { kind: 'answer', status: 500 }, 1)
    const chunks: Buffer[] = []
    for await (const chunk of makeRecycledSource(20 * MIB, MIB)) chunks.push(Buffer.from(chunk))
    expect((await readObject(store, 'a')).equals(Buffer.concat(chunks))).toBe(true)
  })

  it.each([1, 20])(
    'treats an upload as successful if only the response to its last request was lost (%i MiB)',
    async (size) => {
      proxy.break((line) => (size === 1 ? line.startsWith('PUT') : isComplete(line)), { kind: 'lose-answer' }, 1)
      expect(await store.put('a', makeRecycledSource(size * MIB, MIB), signal)).toEqual({ bytes: size * MIB })
      proxy.heal()
      expect(await store.head('a', signal)).toMatchObject({ bytes: size * MIB })
      await expect(store.put('a', toSource('x'), signal)).rejects.toMatchObject({ code: 'object-exists' })
    },
  )

  it.each([
    ['a part', isPart],
    ['the end', isComplete],
    ['the beginning', (line: string) => line.includes('uploads')],
  ])('leaves no object or open upload if the server keeps failing at %s of an upload', async (_, matches) => {
    proxy.break(matches, { kind: 'answer', status: 500 })
    await expect(store.put('a', makeRecycledSource(20 * MIB, MIB), signal)).rejects.toMatchObject({
      code: 'store-failed',
      message: expect.stringContaining(proxy.endpoint),
    })
    await nothingThere()
  })

  it('reports the store as unreachable if every connection is cut', async () => {
    proxy.break(() => true, { kind: 'cut' })
    await expect(listObjectNames(store)).rejects.toMatchObject({
      code: 'store-unreachable',
      message: expect.stringContaining(proxy.endpoint),
    })
  })

  it('gives up an upload that hangs, and leaves no object or open upload', async () => {
    proxy.break(isPart, { kind: 'hang' })
    const impatient = open({ prefix: `test-${count}`, socketTimeout: 1000 })
    await expect(impatient.put('a', makeRecycledSource(20 * MIB, MIB), signal)).rejects.toMatchObject({
      code: 'store-unreachable',
    })
    await nothingThere()
  })

  it('aborts a hanging upload on Ctrl-C, and leaves no object or open upload', async () => {
    proxy.break(isPart, { kind: 'hang' })
    const stop = new AbortController()
    const reason = new Error('Ctrl-C')
    const put = store.put('a', makeRecycledSource(80 * MIB, MIB), stop.signal)
    await expect.poll(() => proxy.seen.some(isPart), { timeout: 30_000 }).toBe(true)
    stop.abort(reason)
    await expect(put).rejects.toBe(reason)
    await nothingThere()
  })

  it('refuses to delete an object under Object Lock, and says until when it is kept', async () => {
    const locked = open({ bucket: 'locked', objectLock: { mode: 'COMPLIANCE', days: 1 } })
    for (const size of [1, 20]) {
      await locked.put(`of-${size}`, makeRecycledSource(size * MIB, MIB), signal)
      const { Retention } = await server.client.send(
        new GetObjectRetentionCommand({ Bucket: 'locked', Key: `of-${size}` }),
      )
      expect(Retention).toMatchObject({ Mode: 'COMPLIANCE' })
      await expect(locked.remove([`of-${size}`], signal)).rejects.toMatchObject({
        code: 'object-locked',
        message: expect.stringMatching(/kept until \d{4}-/),
      })
    }
    expect(await listObjectNames(locked)).toEqual(['of-1', 'of-20'])
    // A worker that begins anew writes over its own part. The locked version stays below.
    await locked.remove(['of-1'], signal, { hide: true })
    expect(await listObjectNames(locked)).toEqual(['of-20'])
    await locked.put('of-1', makeRecycledSource(2 * MIB, MIB), signal)
    expect((await server.client.send(new HeadObjectCommand({ Bucket: 'locked', Key: 'of-1' }))).ContentLength).toBe(
      2 * MIB,
    )
    const { Versions = [] } = await server.client.send(
      new ListObjectVersionsCommand({ Bucket: 'locked', Prefix: 'of-1' }),
    )
    expect(Versions.map(({ Size }) => Size).sort()).toEqual([MIB, 2 * MIB])
    const held = await locked.lock('chain', 'ann', signal)
    await held.release()
    await (await locked.lock('chain', 'bob', signal)).release()
  })

  it('treats an archive that is split into several objects as one backup when it verifies it, rewrites its manifest and prunes it', async () => {
    const small: BackupStore = { ...store, partLimit: MIB }
    const [older, newer] = ['full_backup_20261123_031500', 'full_backup_20261123_211500']
    await writeSampleArchive({ store: small, name: older, payload: 600_000, inTurn: true })
    await writeSampleArchive({
      store,
      name: newer,
      chain: { id: 'next', sequence: 0, parent: null },
      date: '2026-11-23T21:15:00.250Z',
    })
    const parts = (await scanBackupStore(store, signal)).backups[0]?.parts ?? []
    expect(parts.length).toBeGreaterThan(2)
    expect(await verifyArchiveFiles(store, older, null, () => {}, signal)).toEqual([])
    await store.remove([`${older}.manifest.json`], signal)
    expect((await readStoreInventory(store, signal)).loose).toMatchObject([
      { name: older, kind: 'whole', parts: parts.map(({ name }) => ({ name })) },
    ])
    const lost = await rebuildManifestFile(store, older, signal)
    if (lost !== null) await relistBackup(store, lost, signal)
    expect(await verifyArchiveFiles(store, older, null, () => {}, signal)).toEqual([])
    const plan = planPrune(await readStoreInventory(store, signal), { keepFull: 1 }, Date.now())
    const record = { recordIntent: () => {}, recordRemoved: () => {}, recordKept: () => {} }
    expect(await removeBackups(store, listBackupRemovals(plan), record, signal)).toMatchObject({
      removed: [{ name: older, parts: parts.length }],
      locked: [],
    })
    expect((await listObjectNames(store)).filter((name) => name.startsWith(older))).toEqual([])
    expect((await scanBackupStore(store, signal)).backups.map(({ name }) => name)).toEqual([newer])
  })

  it('uploads with the configured storage class and server-side encryption', async () => {
    const cold = open({ prefix: `test-${count}`, storageClass: 'STANDARD_IA', sse: { kind: 'AES256' } })
    for (const size of [1, 20]) {
      await cold.put(`of-${size}`, makeRecycledSource(size * MIB, MIB), signal)
      const head = await server.client.send(
        new HeadObjectCommand({ Bucket: 'backups', Key: `test-${count}/of-${size}` }),
      )
      expect(head).toMatchObject({ StorageClass: 'STANDARD_IA', ServerSideEncryption: 'AES256' })
    }
  })

  it('reports the store as unreachable if the server stops during an upload', async () => {
    const own = await startS3Server()
    await own.bucket('backups')
    const there = openS3Store({ bucket: 'backups', endpoint: own.endpoint, outage: { timeout: 1 } })
    const source = async function* () {
      yield* makeRecycledSource(20 * MIB, MIB)
      await own.stop()
      yield* makeRecycledSource(20 * MIB, MIB)
    }
    await expect(there.put('a', source(), signal)).rejects.toMatchObject({
      code: 'store-unreachable',
      message: expect.stringContaining(own.endpoint),
    })
    await there.close()
  })
})
