// The contract of backup stores on the buckets of one server, and what only buckets promise: a bad network loses
// nothing, leases need only "create if absent", and a bucket with versions can be read as it was.
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { BucketOptions } from '../../src/adapters/stores/bucket.ts'
import { findDeletedBackups } from '../../src/backup/read/deleted-backups.ts'
import { verifyArchiveFiles } from '../../src/backup/read/verify-file.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import { MIB } from '../../src/units.ts'
import { writeSampleArchive } from '../helpers/sample-archive.ts'
import { type FaultProxy, startFaultProxy } from '../lab/fault-proxy.ts'
import {
  describeBackupStoreContract,
  listObjectNames,
  makeRecycledSource,
  readObject,
  toSource,
} from './backup-store.contract.ts'
import { captureErrorCode } from './subject.ts'

/** The server has the bucket `backups`; with `hasVersions`, also the bucket `versioned`. */
interface BucketService {
  getEndpoint(): string
  open(options: BucketOptions, endpoint: string): BackupStore
  readonly hasVersions: boolean
  /** Omitted: the service discards unfinished uploads by itself. */
  readonly abandonUpload?: (key: string) => Promise<void>
}

const signal = new AbortController().signal
const isWrite = (line: string) => /^(PUT|POST)/.test(line)
const isDeletion = (line: string) => /^DELETE|[?&]delete\b/.test(line)

export const describeBucketContract = (name: string, service: BucketService): void => {
  const opened: BackupStore[] = []
  let count = 0
  const open = (change: Partial<BucketOptions> = {}, endpoint = service.getEndpoint()): BackupStore => {
    opened.push(service.open({ bucket: 'backups', prefix: `kafka/prod ${count}`, ...change }, endpoint))
    return opened.at(-1) as BackupStore
  }
  afterEach(async () => {
    count += 1
    await Promise.all(opened.splice(0).map((store) => store.close()))
  })

  const { abandonUpload } = service
  describeBackupStoreContract(name, async () => ({
    store: open(),
    reopen: () => open({ prefix: `/kafka/prod ${count}/` }),
    missing: open({ bucket: 'nobody-made-this' }),
    ...(abandonUpload && { abandonUpload: (object) => abandonUpload(`kafka/prod ${count}/${object}`) }),
  }))

  describe(`${name}: bucket`, () => {
    let proxy: FaultProxy
    let store: BackupStore
    beforeAll(async () => {
      proxy = await startFaultProxy(service.getEndpoint())
    })
    afterAll(() => proxy?.stop())
    beforeEach(() => {
      proxy.heal()
      store = open({}, proxy.endpoint)
    })

    it.each([32 * MIB, 33 * MIB])(
      'uploads and downloads a multipart object intact despite errors and dropped connections (%i bytes)',
      async (bytes) => {
        let writes = 0
        proxy.break((line) => isWrite(line) && ++writes % 2 === 0, { kind: 'answer', status: 503 }, 3)
        const chunks: Buffer[] = []
        await store.put(
          'a',
          makeRecycledSource(bytes, MIB, { seen: (chunk) => chunks.push(Buffer.from(chunk)) }),
          signal,
        )
        proxy.break(() => true, { kind: 'cut-answer', after: 100_000 }, 3)
        proxy.break(() => true, { kind: 'cut' }, 1)
        expect((await readObject(store, 'a', { start: 0, end: bytes })).equals(Buffer.concat(chunks))).toBe(true)
      },
    )

    it('resumes an upload and a download after an outage', async () => {
      const reports: (string | null)[] = []
      const waiting = open({ attempts: 1, outage: { report: (problem) => reports.push(problem) } }, proxy.endpoint)
      await listObjectNames(waiting)
      const chunks: Buffer[] = []
      let writes = 0
      proxy.break((line) => isWrite(line) && ++writes % 3 !== 0, { kind: 'answer', status: 503 }, 10)
      await waiting.put(
        'a',
        makeRecycledSource(49 * MIB, MIB, { seen: (one) => chunks.push(Buffer.from(one)) }),
        signal,
      )
      proxy.break(() => true, { kind: 'cut' }, 6)
      expect((await readObject(waiting, 'a', { start: 0, end: 49 * MIB })).equals(Buffer.concat(chunks))).toBe(true)
      expect([reports[0], reports.at(-1)]).toEqual([expect.stringMatching(/503.*retrying for up to 10 min$/), null])
    })

    it("keeps a lease on the store through a server outage that lasts longer than the lease's duration", async () => {
      const waiting = open({ attempts: 1 }, proxy.endpoint)
      await listObjectNames(waiting)
      const lease = await waiting.lease('chain', 'ann', 4000, signal)
      proxy.break(() => true, { kind: 'answer', status: 503 })
      await Promise.all([waiting.put('a', toSource('x'), signal), sleep(5000).then(proxy.heal)])
      await lease.check()
      await lease.release()
    })

    it('neither writes nor deletes after an outage during which another kdr process took over its lease on the store', async () => {
      const waiting = open({ attempts: 1 }, proxy.endpoint)
      await waiting.put('old', toSource('x'), signal)
      // A lease that begins late in a second looks oldest, because the server rounds its time down.
      await sleep((1800 - (Date.now() % 1000)) % 1000)
      const leasedAt = performance.now()
      const lease = await waiting.lease('chain', 'ann', 2000, signal)
      proxy.break(() => true, { kind: 'answer', status: 503 })
      const changes = [waiting.put('new', toSource('x'), signal), waiting.remove(['old'], signal)]
      const codes = Promise.all(changes.map((change) => captureErrorCode(change)))
      const held = await open().lock('chain', 'bob', signal)
      expect(performance.now() - leasedAt).toBeGreaterThan(2000)
      proxy.heal()
      expect(await codes).toEqual(['store-locked', 'store-locked'])
      expect(await listObjectNames(store)).toEqual(['old'])
      await Promise.all([lease.release(), held.release()])
    })

    it('does not overwrite an object that appeared during a multipart upload', async () => {
      async function* overtaken() {
        // More parts than may be in transfer, so the upload has begun.
        yield* makeRecycledSource(65 * MIB, MIB)
        // In parts, too: Azurite takes uncommitted blocks for a blob when it gets a single request.
        await open().put('a', toSource('first', Buffer.alloc(16 * MIB)), signal)
      }
      expect(await captureErrorCode(open().put('a', overtaken(), signal))).toBe('object-exists')
      expect(String(await readObject(store, 'a', { start: 0, end: 5 }))).toBe('first')
    })

    it('recognizes its own write and its own lock after the response was lost', async () => {
      proxy.break(isWrite, { kind: 'lose-answer' }, 1)
      const lock = await store.lock('chain', 'ann', signal)
      proxy.break(isWrite, { kind: 'lose-answer' }, 1)
      await store.put('a', toSource('x'), signal)
      expect(await captureErrorCode(store.put('a', toSource('y'), signal))).toBe('object-exists')
      expect(await captureErrorCode(open().lock('chain', 'bob', signal))).toBe('store-locked')
      await lock.release()
    })

    it('requests the rest of a download that stalls', async () => {
      await store.put('a', toSource('0123456789'), signal)
      proxy.break(() => true, { kind: 'cut-answer', after: 4, hangs: true }, 1)
      const impatient = open({ socketTimeout: 2000 }, proxy.endpoint)
      expect(String(await impatient.read('a', { start: 0, end: 10 }, signal))).toBe('0123456789')
    })

    it('times out on an unresponsive server, and names the operation if access is denied', async () => {
      proxy.break(() => true, { kind: 'hang' }, 1)
      const impatient = open({ socketTimeout: 500, attempts: 1 }, proxy.endpoint)
      expect(await captureErrorCode(listObjectNames(impatient))).toBe('store-unreachable')
      proxy.heal()
      proxy.break(isWrite, { kind: 'answer', status: 403 })
      await expect(store.put('a', toSource('x'), signal)).rejects.toMatchObject({
        code: 'store-denied',
        message: expect.stringContaining(`cannot write a in ${store.location}`),
      })
    })

    it("passes the store's lock from one process to the next without the permission to delete objects", async () => {
      proxy.break(isDeletion, { kind: 'answer', status: 403 })
      const other = open({}, proxy.endpoint)
      for (const holder of [store, store, other, other, store, other, store]) {
        const lock = await holder.lock('chain', 'ann', signal)
        expect(await captureErrorCode(open().lock('chain', 'bob', signal))).toBe('store-locked')
        await lock.release()
      }
    })

    it("lets another process take over an expired lease, and refuses the old holder's writes even after its lease objects are deleted", async () => {
      const lease = await store.lease('chain', 'ann', 2000, signal)
      proxy.break(() => true, { kind: 'answer', status: 403 })
      const other = open()
      for (let turn = 0; turn < 6; turn += 1) await (await other.lock('chain', 'bob', signal)).release()
      const held = await other.lock('chain', 'bob', signal)
      proxy.heal()
      await expect.poll(() => captureErrorCode(lease.check()), { timeout: 30_000 }).toBe('store-locked')
      expect(await captureErrorCode(store.put('a', toSource('x'), signal))).toBe('store-locked')
      await lease.release()
      await expect(open().lock('chain', 'eve', signal)).rejects.toThrow('locked by bob')
      await held.release()
    })

    it.runIf(service.hasVersions)(
      'finds deleted backups in a versioned bucket, and reads the object versions of an earlier time',
      async () => {
        const [pruned, kept, later] = [
          'full_backup_20261121_031500',
          'full_backup_20261122_031500',
          'full_backup_20261123_031500',
        ]
        const live = open({ bucket: 'versioned' })
        const nextSecond = () => sleep(1100)
        for (const each of [pruned, kept]) await writeSampleArchive({ store: live, name: each })
        await nextSecond()
        await live.remove(await listObjectNames(live, pruned), signal)
        expect(await findDeletedBackups(live, signal)).toBeNull()
        await nextSecond()
        await live.put('incremental_backup_20261122_041500.manifest.json', toSource('the last one'), signal)
        const before = await listObjectNames(live)
        await nextSecond()
        await live.remove(before, signal, { hide: true, atOnce: true })
        await nextSecond()
        await live.put(`${kept}.tar.gz`, toSource('garbage'), signal)
        await writeSampleArchive({ store: live, name: later })

        const found = await findDeletedBackups(live, signal)
        expect(found).toMatchObject({ full: kept, newest: 'incremental_backup_20261122_041500', count: 2 })
        const past = open({ bucket: 'versioned', asOf: found?.asOf ?? 0 })
        expect(await listObjectNames(past)).toEqual(before)
        expect(await verifyArchiveFiles(past, kept, null, () => {}, signal)).toEqual([])
        expect(await captureErrorCode(past.remove([`${later}.tar.gz`], signal))).toBe('store-denied')
        expect(await captureErrorCode(past.lock('backups', 'ann', signal))).toBe('store-denied')
        await past.put('restores/marker', toSource('x'), signal)
        expect(await listObjectNames(past, 'restores/')).toEqual(['restores/marker'])
      },
    )
  })
}
