// Damages the bytes of a backup in many ways: kdr backup verify must find all damage, and kdr must not return damaged
// entries.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { openVerifiedChain } from '../../../src/backup/read/chain.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { verifyArchiveFiles } from '../../../src/backup/read/verify-file.ts'
import type { KdrError } from '../../../src/errors.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../helpers/sample-archive.ts'

const NAME = 'full_backup_20261123_031500'
const TAR = `${NAME}.tar.gz`
const SIDECAR = `${NAME}.manifest.json`

/** The problems that verify finds. The quick check at the beginning of a restore must also find a problem then. */
const problemsOf = async (store: MemoryStore) => {
  const problems = await verifyArchiveFiles(store, NAME, null, () => {}, NO_ABORT)
  const refused = await openVerifiedChain(store, NAME, null, () => {}, NO_ABORT).then(
    () => null,
    (error: KdrError) => error,
  )
  expect(refused?.exit, JSON.stringify(problems)).toBe(problems.length > 0 ? 'corrupt' : undefined)
  return problems
}

const changed = (store: MemoryStore, name: string, change: (bytes: Buffer) => Buffer): MemoryStore => {
  const copy = createMemoryStore()
  for (const [key, bytes] of store.objects) copy.objects.set(key, Buffer.from(bytes))
  copy.objects.set(name, change(copy.objects.get(name)!))
  return copy
}

const flipped =
  (at: number, bits: number) =>
  (bytes: Buffer): Buffer => {
    bytes[at] = bytes[at]! ^ bits
    return bytes
  }

/** Reads all entries and returns the errors. */
const readAll = async (store: MemoryStore): Promise<readonly unknown[]> => {
  const errors: unknown[] = []
  try {
    const archive = await openArchive(store, NAME, null, NO_ABORT)
    await archive.metadata(NO_ABORT).catch((error) => errors.push(error))
    for (const partition of archive.manifest.partitions) {
      for (const segment of partition.segments) {
        await archive.segment(partition, segment, NO_ABORT).then(
          ({ release }) => release(),
          (error) => errors.push(error),
        )
      }
    }
  } catch (error) {
    errors.push(error)
  }
  return errors
}

const refusesAsCorrupt = async (store: MemoryStore): Promise<void> => {
  const errors = await readAll(store)
  expect(errors.length).toBeGreaterThan(0)
  for (const error of errors) expect((error as KdrError).exit).toBe('corrupt')
}

describe('an undamaged backup', () => {
  it.each(['none', 'gzip'] as const)('passes verification with compression %s', async (compression) => {
    const store = createMemoryStore()
    await writeSampleArchive({ store, compression })
    expect(await problemsOf(store)).toEqual([])
    expect(await readAll(store)).toEqual([])
  })
})

describe('detecting damage in a backup', () => {
  it.each(['none', 'gzip'] as const)(
    'detects a flipped bit anywhere in an archive with compression %s',
    async (compression) => {
      const store = createMemoryStore()
      const { sidecar } = await writeSampleArchive({ store, compression, payload: 100 })
      const length = store.objects.get(TAR)!.length
      const { entries } = (await openArchive(store, NAME, null, NO_ABORT)).manifest
      const untouched = { start: 0, end: entries[0]!.offset }
      // A restore checks the SHA-256 of the content, not the CRC-32 after it.
      const isSum = (at: number) =>
        entries.some(({ offset, length: bytes }) => at >= offset + bytes - 8 && at < offset + bytes - 4)
      for (let at = compression === 'none' ? 0 : 5; at < length; at += 29) {
        const damaged = changed(store, TAR, flipped(at, 1 << ((at * 5) % 8)))
        expect(await problemsOf(damaged), `byte ${at}`).not.toEqual([])
        // A restore does not read the provisional manifest and the end.
        if (at >= untouched.end && at < sidecar.manifest.offset + sidecar.manifest.length && !isSum(at))
          await refusesAsCorrupt(damaged)
      }
    },
  )

  it('detects every flipped bit in the header and trailer of a gzip member', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    const { manifest } = await openArchive(store, NAME, null, NO_ABORT)
    // The last member is deflated, the other one is stored.
    for (const { offset, length } of [
      manifest.entries.at(-1)!,
      manifest.entries.find(({ path }) => path.startsWith('data/'))!,
    ]) {
      for (const at of [...Array(22).keys(), ...[...Array(9).keys()].map((back) => length - 1 - back)]) {
        for (let bit = 0; bit < 8; bit += 1)
          expect(await problemsOf(changed(store, TAR, flipped(offset + at, 1 << bit)))).not.toEqual([])
      }
    }
  })

  it('detects a change to any byte of the backup manifest', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    for (let at = 0; at < store.objects.get(SIDECAR)!.length; at += 1) {
      const damaged = changed(store, SIDECAR, flipped(at, 1 << (at % 8)))
      expect(await problemsOf(damaged), `byte ${at}`).not.toEqual([])
      await refusesAsCorrupt(damaged)
    }
  })

  it('detects a randomly changed byte in a larger archive', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store, payload: 200_000 })
    const length = store.objects.get(TAR)!.length
    await fc.assert(
      fc.property(fc.nat(length - 1), fc.integer({ min: 1, max: 255 }), async (at, bits) => {
        expect(await problemsOf(changed(store, TAR, flipped(at, bits)))).not.toEqual([])
      }),
      { numRuns: 40 },
    )
  })

  it('names the archive, the damaged entry and the kind of damage', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    const { manifest } = await openArchive(store, NAME, null, NO_ABORT)
    const entry = manifest.entries.find(({ path }) => path.startsWith('data/orders/0'))!
    const damaged = changed(store, TAR, flipped(entry.offset + 700, 1))
    expect(await problemsOf(damaged)).toEqual([
      { where: `${TAR}: ${entry.path}`, what: 'the CRC-32 of its gzip member is wrong' },
    ])
    const archive = await openArchive(damaged, NAME, null, NO_ABORT)
    const [partition] = manifest.partitions
    await expect(archive.segment(partition!, partition!.segments[0]!, NO_ABORT)).rejects.toMatchObject({
      code: 'archive-corrupt',
      message: expect.stringContaining(`${TAR}: ${entry.path}: its SHA-256 is `),
    })
    expect((await archive.segment(partition!, partition!.segments[1]!, NO_ABORT)).bytes.length).toBe(
      partition!.segments[1]!.bytes,
    )
  })

  it('reports two damaged entries separately', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    const { manifest } = await openArchive(store, NAME, null, NO_ABORT)
    const [first, second] = manifest.entries.filter(({ path }) => path.startsWith('data/'))
    const damaged = changed(store, TAR, (bytes) =>
      flipped(second!.offset + 700, 1)(flipped(first!.offset + 700, 1)(bytes)),
    )
    expect((await problemsOf(damaged)).map(({ where }) => where)).toEqual([
      `${TAR}: ${first!.path}`,
      `${TAR}: ${second!.path}`,
    ])
  })
})

describe('reading a malformed archive', () => {
  it('rejects an archive that is truncated at any byte', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    const length = store.objects.get(TAR)!.length
    await fc.assert(
      fc.property(fc.nat(length - 1), async (end) => {
        const cut = changed(store, TAR, (bytes) => bytes.subarray(0, end))
        expect(await problemsOf(cut)).toContainEqual({
          where: TAR,
          what: expect.stringContaining(`it has ${end} bytes`),
        })
        await refusesAsCorrupt(cut)
      }),
      { numRuns: 40 },
    )
  })

  it('rejects an archive with extra data after its end', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    for (const more of [Buffer.alloc(1), Buffer.alloc(10_240), Buffer.from('garbage')]) {
      const longer = changed(store, TAR, (bytes) => Buffer.concat([bytes, more]))
      expect(await problemsOf(longer)).not.toEqual([])
      await refusesAsCorrupt(longer)
    }
  })

  it('rejects an archive in which two entries of the same size are swapped', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store, compression: 'none' })
    const { manifest } = await openArchive(store, NAME, null, NO_ABORT)
    const data = manifest.entries.filter(({ path }) => path.startsWith('data/'))
    for (const [a, b] of [
      [data[0]!, data[1]!],
      [data[0]!, data[2]!],
      [data[2]!, data[3]!],
    ] as const) {
      expect(a.length).toBe(b.length)
      const swapped = changed(store, TAR, (bytes) => {
        const kept = Buffer.from(bytes.subarray(a.offset, a.offset + a.length))
        bytes.copy(bytes, a.offset, b.offset, b.offset + b.length)
        kept.copy(bytes, b.offset)
        return bytes
      })
      const found = await problemsOf(swapped)
      expect(found).toHaveLength(2)
      expect(found[0]!.what).toBe(`"${b.path}" is in its place`)
      await refusesAsCorrupt(swapped)
    }
  })

  it('reports a missing archive file as corruption, and a missing manifest file as no such backup', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    const bytes = store.objects.get(TAR)!
    store.objects.delete(TAR)
    await refusesAsCorrupt(store)
    expect(await problemsOf(store)).not.toEqual([])
    store.objects.set(TAR, bytes)
    store.objects.delete(SIDECAR)
    await expect(openArchive(store, NAME, null, NO_ABORT)).rejects.toMatchObject({
      code: 'no-such-backup',
      exit: 'noSuchStore',
      message: expect.stringContaining('still running'),
    })
    await expect(problemsOf(store)).rejects.toMatchObject({ code: 'no-such-backup' })
    await expect(openArchive(store, 'full_backup_20200101_000000', null, NO_ABORT)).rejects.toMatchObject({
      code: 'no-such-backup',
    })
    await expect(openArchive(store, '../../etc/passwd', null, NO_ABORT)).rejects.toMatchObject({
      code: 'no-such-backup',
    })
  })
})
