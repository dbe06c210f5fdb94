// The contract of every backup store: writes are atomic, no object is overwritten, reads return what was written,
// and a lock has one holder at a time.
import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeEach, describe, expect, it } from 'vitest'
import { allocatePageAligned } from '../../src/model/memory.ts'
import {
  type BackupStore,
  type ChunkSource,
  PAGE_PADDING_BYTES,
  type StoredObject,
} from '../../src/ports/backup-store.ts'
import { captureErrorCode } from './subject.ts'

export interface BackupStoreSubject {
  /** An empty store. */
  readonly store: BackupStore
  /** The same store, as another process sees it. */
  reopen(): BackupStore
  /** A store whose folder or bucket does not exist. */
  readonly missing: BackupStore
  /** Begins to write an object and dies, which leaves the partial upload behind. Omitted: kdr cannot see one. */
  abandonUpload?(name: string): Promise<void>
}

const MIB = 1024 * 1024
const signal = new AbortController().signal

export async function* toSource(...chunks: readonly (string | Uint8Array)[]): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) yield typeof chunk === 'string' ? Buffer.from(chunk) : chunk
}

export const listObjectNames = async (store: BackupStore, prefix?: string): Promise<readonly string[]> => {
  const objects: StoredObject[] = []
  for await (const object of store.list(prefix === undefined ? {} : { prefix }, signal)) objects.push(object)
  return objects.map(({ name }) => name)
}

export const readObject = async (
  store: BackupStore,
  name: string,
  range: { start: number; end: number } | null = null,
): Promise<Buffer> => {
  const chunks: Buffer[] = []
  for await (const chunk of store.stream(name, range, signal)) chunks.push(Buffer.from(chunk))
  return Buffer.concat(chunks)
}

/** Non-repeating content from a few buffers in turn. Each buffer is zeroed as soon as a source may reuse it. */
export const makeRecycledSource = (
  bytes: number,
  chunk: number,
  {
    seen = () => {},
    make = Buffer.alloc,
    lasting = 1,
  }: {
    readonly seen?: (chunk: Buffer) => void
    readonly make?: (bytes: number) => Buffer
    readonly lasting?: number
  } = {},
): ChunkSource => {
  const memory = Array.from({ length: lasting + 1 }, () => make(chunk))
  const chunks = async function* () {
    for (let at = 0; at < bytes; at += chunk) {
      const next = memory[(at / chunk) % memory.length] as Buffer
      next.fill(createHash('sha256').update(String(at)).digest())
      const piece = next.subarray(0, Math.min(chunk, bytes - at))
      seen(piece)
      yield piece
      memory[(at / chunk + 1) % memory.length]?.fill(0)
    }
  }
  return Object.assign(chunks(), { lasting })
}

const expectEmptyStore = async ({ store, reopen }: BackupStoreSubject): Promise<void> => {
  expect(await listObjectNames(reopen())).toEqual([])
  expect(await store.removeUnfinished({ olderThan: Date.now() + 60_000, ours: /./ }, signal)).toBe(0)
}

export const describeBackupStoreContract = (name: string, setUp: () => Promise<BackupStoreSubject>): void => {
  describe(`${name}: backup store`, () => {
    let subject: BackupStoreSubject
    let store: BackupStore
    beforeEach(async () => {
      subject = await setUp()
      store = subject.store
    })

    it('returns the content and size of a stored object', async () => {
      expect(await store.put('a.tar.gz', toSource('one', new Uint8Array([0, 255]), '', 'two'), signal)).toEqual({
        bytes: 8,
      })
      expect((await readObject(subject.reopen(), 'a.tar.gz')).toString('latin1')).toBe('one\0\xfftwo')
      const head = await store.head('a.tar.gz', signal)
      expect(head).toMatchObject({ name: 'a.tar.gz', bytes: 8 })
      expect(Math.abs(Date.now() - (head?.modified ?? 0))).toBeLessThan(60_000)
    })

    it('stores an empty object', async () => {
      expect(await store.put('empty', toSource(), signal)).toEqual({ bytes: 0 })
      expect(await readObject(store, 'empty')).toHaveLength(0)
      expect(await store.head('empty', signal)).toMatchObject({ bytes: 0 })
    })

    it('reads exactly the requested range into a given buffer', async () => {
      await store.put('a', toSource('0123456789'), signal)
      expect((await store.read('a', { start: 3, end: 6 }, signal)).toString()).toBe('345')
      const into = Buffer.alloc(8, '-')
      const read = await store.read('a', { start: 0, end: 4 }, signal, into)
      expect([read.toString(), into.toString()]).toEqual(['0123', '0123----'])
      expect(read.buffer).toBe(into.buffer)
      expect((await store.read('a', { start: 5, end: 10 }, signal, Buffer.alloc(2))).toString()).toBe('56789')
      expect(await store.read('a', { start: 10, end: 10 }, signal)).toHaveLength(0)
      expect((await readObject(store, 'a', { start: 2, end: 9 })).toString()).toBe('2345678')
    })

    it('fails if an object ends before the requested range', async () => {
      await store.put('a', toSource('0123456789'), signal)
      expect(await captureErrorCode(store.read('a', { start: 5, end: 11 }, signal))).toBe('store-failed')
      expect(await captureErrorCode(store.read('a', { start: 10, end: 11 }, signal))).toBe('store-failed')
      expect(await captureErrorCode(readObject(store, 'a', { start: 5, end: 11 }))).toBe('store-failed')
    })

    it('reports a missing object', async () => {
      expect(await store.head('a', signal)).toBeNull()
      await expect(store.read('a', { start: 0, end: 1 }, signal)).rejects.toMatchObject({
        code: 'no-such-object',
        exit: 'noSuchStore',
      })
      await expect(readObject(store, 'a')).rejects.toMatchObject({ code: 'no-such-object' })
      expect(await listObjectNames(store)).toEqual([])
    })

    it('lists objects in sorted order, optionally filtered by prefix', async () => {
      for (const each of ['b', 'a_2', 'a.1', 'A', 'sub/x', 'sub/y', 'a-0'])
        await store.put(each, toSource(each), signal)
      expect(await listObjectNames(store)).toEqual(['A', 'a-0', 'a.1', 'a_2', 'b'])
      expect(await listObjectNames(store, 'a')).toEqual(['a-0', 'a.1', 'a_2'])
      expect(await listObjectNames(store, 'sub/')).toEqual(['sub/x', 'sub/y'])
      expect(await listObjectNames(store, 'none')).toEqual([])
      const later: string[] = []
      for (const after of ['a.1', 'a~'])
        for await (const { name } of store.list({ after }, signal)) later.push(`${after} ${name}`)
      expect(later).toEqual(['a.1 a_2', 'a.1 b', 'a~ b'])
    })

    it('lists more objects than fit on one page', async () => {
      const names = Array.from({ length: 1010 }, (_, at) => `full_backup_${String(at).padStart(5, '0')}`)
      for (let at = 0; at < names.length; at += 24)
        await Promise.all(names.slice(at, at + 24).map((each) => store.put(each, toSource(each), signal)))
      expect(await listObjectNames(store)).toEqual(names)
    })

    it('never overwrites an object, and reports that it exists', async () => {
      await store.put('a', toSource('first'), signal)
      await expect(store.put('a', toSource('second'), signal)).rejects.toMatchObject({ code: 'object-exists' })
      expect((await readObject(store, 'a')).toString()).toBe('first')
      expect(await listObjectNames(store)).toEqual(['a'])
      expect(await store.removeUnfinished({ olderThan: Date.now() + 60_000, ours: /./ }, signal)).toBe(0)
    })

    it('lets exactly one of several concurrent writes of the same name succeed', async () => {
      const chunk = Buffer.alloc(6 * MIB)
      const puts = await Promise.allSettled(
        ['1', '2', '3'].map((writer) => subject.reopen().put('a', toSource(writer, chunk, writer), signal)),
      )
      const winner = puts.findIndex(({ status }) => status === 'fulfilled')
      for (const [at, put] of puts.entries())
        if (at !== winner) expect(put).toMatchObject({ status: 'rejected', reason: { code: 'object-exists' } })
      expect((await store.read('a', { start: 0, end: 1 }, signal)).toString()).toBe(String(winner + 1))
    })

    it.each([
      ['ordinary buffers', 300_000, Buffer.alloc, 1],
      ['page-aligned buffers', MIB, allocatePageAligned, 1],
      ['page-aligned buffers that stay valid longer', MIB, allocatePageAligned, 2],
      ['buffers that end in a partial page', MIB + 512, allocatePageAligned, 2],
    ] as const)(
      'stores a large object intact although the data source reuses its buffers (%s)',
      async (_, chunk, make, lasting) => {
        const [written, read] = [createHash('sha256'), createHash('sha256')]
        const bytes = 12 * MIB + 4321
        const source = makeRecycledSource(bytes, chunk, { make, lasting, seen: (piece) => written.update(piece) })
        expect(await store.put('large', source, signal)).toEqual({ bytes })
        for await (const piece of store.stream('large', null, signal)) read.update(piece)
        expect(read.digest('hex')).toBe(written.digest('hex'))
        const content = await readObject(store, 'large')
        for (const [start, end] of [
          [5 * MIB - 10, 9 * MIB + 10],
          [4096, 4096 + MIB],
          [11 * MIB + 1, bytes],
        ] as const)
          for (const into of [undefined, Buffer.alloc(5 * MIB), allocatePageAligned(end - start + PAGE_PADDING_BYTES)])
            expect((await store.read('large', { start, end }, signal, into)).equals(content.subarray(start, end))).toBe(
              true,
            )
        await expect(
          store.read('large', { start: 12 * MIB, end: 13 * MIB }, signal, allocatePageAligned(2 * MIB)),
        ).rejects.toMatchObject({
          code: 'store-failed',
        })
      },
    )

    it.each([0, 1, 12])('hides an object until its upload is complete (%i MiB)', async (size) => {
      const expectInvisible = async () => {
        expect(await subject.reopen().head('a', signal)).toBeNull()
        expect(await listObjectNames(subject.reopen())).toEqual([])
      }
      async function* watched() {
        for (let at = 0; at < size; at += 1) yield Buffer.alloc(MIB, at)
        await expectInvisible()
      }
      await store.put('a', watched(), signal)
      expect(await listObjectNames(subject.reopen())).toEqual(['a'])
    })

    it.each([0, 1, 12])('leaves no partial object when the data source fails (after %i MiB)', async (size) => {
      async function* failing() {
        for (let at = 0; at < size; at += 1) yield Buffer.alloc(MIB, at)
        throw new Error('the broker is gone')
      }
      await expect(store.put('a', failing(), signal)).rejects.toThrow('the broker is gone')
      await expectEmptyStore(subject)
    })

    it.each([0, 12])('leaves no partial object when the upload is aborted (after %i MiB)', async (size) => {
      const stop = new AbortController()
      const reason = new Error('Ctrl-C')
      async function* hanging() {
        for (let at = 0; at < size; at += 1) yield Buffer.alloc(MIB, at)
        setTimeout(() => stop.abort(reason), 20)
        await new Promise(() => {})
      }
      await expect(store.put('a', hanging(), stop.signal)).rejects.toBe(reason)
      await expectEmptyStore(subject)
      await expect(store.put('a', toSource('x'), stop.signal)).rejects.toBe(reason)
      await expect(store.head('a', stop.signal)).rejects.toBe(reason)
      await expect(store.read('a', { start: 0, end: 1 }, stop.signal)).rejects.toBe(reason)
    })

    it('lets a reader stop in the middle of a stream', async () => {
      await store.put('a', makeRecycledSource(8 * MIB, MIB), signal)
      for await (const chunk of store.stream('a', null, signal)) {
        expect(chunk.length).toBeGreaterThan(0)
        break
      }
      const stop = new AbortController()
      const streaming = async () => {
        for await (const _ of store.stream('a', null, stop.signal)) stop.abort(new Error('enough'))
      }
      await expect(streaming()).rejects.toThrow('enough')
    })

    it('removes the named objects, and ignores missing objects', async () => {
      for (const each of ['a', 'b', 'c']) await store.put(each, toSource(each), signal)
      await store.remove(['a', 'gone', 'c'], signal)
      expect(await listObjectNames(store)).toEqual(['b'])
      expect(await store.head('a', signal)).toBeNull()
      await store.put('a', toSource('again'), signal)
      await store.remove(['a', 'gone', 'b'], signal, { hide: true, atOnce: true })
      expect(await listObjectNames(store)).toEqual([])
    })

    it('removes unfinished uploads once they are old enough', async (context) => {
      if (subject.abandonUpload === undefined)
        return context.skip('does not apply to a service that discards them by itself')
      await store.put('whole', toSource('whole'), signal)
      await subject.abandonUpload('half.tar.gz')
      expect(await listObjectNames(store)).toEqual(['whole'])
      expect(await store.removeUnfinished({ olderThan: Date.now() - 60_000, ours: /./ }, signal)).toBe(0)
      expect(await store.removeUnfinished({ olderThan: Date.now() + 60_000, ours: /./ }, signal)).toBe(1)
      expect(await store.removeUnfinished({ olderThan: Date.now() + 60_000, ours: /./ }, signal)).toBe(0)
      expect(await listObjectNames(store)).toEqual(['whole'])
    })

    it('grants a lock to one holder at a time, and names the holder in the error', async () => {
      const held = await store.lock('chain', 'backup create by ann', signal)
      await expect(subject.reopen().lock('chain', 'prune by bob', signal)).rejects.toMatchObject({
        code: 'store-locked',
        exit: 'locked',
        message: expect.stringContaining('backup create by ann'),
      })
      const other = await subject.reopen().lock('other', 'prune by bob', signal)
      expect(await listObjectNames(store)).toEqual([])
      await held.release()
      const next = await subject.reopen().lock('chain', 'prune by bob', signal)
      await held.release()
      expect(await captureErrorCode(store.lock('chain', 'ann', signal))).toBe('store-locked')
      await Promise.all([next.release(), other.release()])
      await (await store.lock('chain', 'ann', signal)).release()
    })

    it('keeps a lease for a holder that renews it, and makes another caller wait until the lease is released', async () => {
      const lease = await store.lease('chain', 'kdr protect', 3000, signal)
      const other = subject.reopen()
      let taken = false
      const waiting = other.lock('chain', 'ann', signal).then((lock) => {
        taken = true
        return lock
      })
      await sleep(4500)
      expect(await captureErrorCode(other.lease('chain', 'bob', 3000, signal))).toBe('store-locked')
      await lease.check()
      expect(taken).toBe(false)
      await lease.release()
      await (await waiting).release()
    })

    it('tells whether a lease is taken, and leaves it as it is', async () => {
      const other = subject.reopen()
      expect(await other.isLeased('protect', signal)).toBe(false)
      const lease = await store.lease('protect', 'kdr protect', 60_000, signal)
      expect([await other.isLeased('protect', signal), await other.isLeased('chain', signal)]).toEqual([true, false])
      await lease.check()
      await lease.release()
      expect(await other.isLeased('protect', signal)).toBe(false)
    })

    it('grants a lock to exactly one of many concurrent callers', async () => {
      const taken = await Promise.allSettled(
        Array.from({ length: 8 }, (_, at) => subject.reopen().lock('chain', `kdr ${at}`, signal)),
      )
      expect(taken.filter(({ status }) => status === 'fulfilled')).toHaveLength(1)
    })

    it('reports a store that does not exist', async () => {
      const { missing } = subject
      const attempts = [
        () => listObjectNames(missing),
        () => missing.head('a', signal),
        () => missing.read('a', { start: 0, end: 1 }, signal),
        () => readObject(missing, 'a'),
        () => missing.put('a', toSource('x'), signal),
        () => missing.put('a', makeRecycledSource(12 * MIB, MIB), signal),
        () => missing.remove(['a'], signal),
        () => missing.removeUnfinished({ olderThan: 0, ours: /./ }, signal),
        () => missing.lock('chain', 'ann', signal),
      ]
      for (const attempt of attempts)
        await expect(attempt()).rejects.toMatchObject({ code: 'no-such-store', exit: 'noSuchStore' })
    })

    it.each(['../a', '/etc/passwd', 'a/../../b', '.hidden', 'a//b', '', 'a\0b', 'a\\b'])(
      'rejects an object name that could escape the store: %j',
      async (bad) => {
        for (const attempt of [
          () => store.put(bad, toSource('x'), signal),
          () => store.head(bad, signal),
          () => readObject(store, bad),
          () => store.remove([bad], signal),
        ])
          expect(await captureErrorCode(attempt())).toBe('bad-object-name')
      },
    )
  })
}
