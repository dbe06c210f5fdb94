// Writes a lost manifest file again, byte by byte the same: for every kind of archive, but never for an incomplete one.
import { describe, expect, it } from 'vitest'
import { createArchiveEncrypter } from '../../../../src/backup/format/encryption.ts'
import {
  readFinalManifestOfPart,
  rebuildManifestFile,
  relistBackup,
} from '../../../../src/backup/read/unlisted-archives.ts'
import { verifyArchiveFiles } from '../../../../src/backup/read/verify-file.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { type SampleArchiveOptions, writeSampleArchive } from '../../../helpers/sample-archive.ts'

const NAME = 'full_backup_20261123_031500'
const SIDECAR = `${NAME}.manifest.json`

const lost = async (how: Partial<SampleArchiveOptions> & { readonly partLimit?: number } = {}) => {
  const store = createMemoryStore()
  const { partLimit, ...rest } = how
  await writeSampleArchive({ ...rest, store: partLimit === undefined ? store : { ...store, partLimit } })
  const sidecar = store.objects.get(SIDECAR) ?? Buffer.alloc(0)
  store.objects.delete(SIDECAR)
  return { store, sidecar }
}

const kinds: readonly (readonly [string, () => Promise<Parameters<typeof lost>[0]>])[] = [
  ['gzip-compressed', async () => ({ compression: 'gzip' })],
  ['uncompressed', async () => ({ compression: 'none' })],
  [
    'encrypted',
    async () => ({ sealer: await createArchiveEncrypter({ recipients: [], passphrase: 'a long passphrase' }) }),
  ],
  ['split into several files', async () => ({ partLimit: 6000, payload: 4000, inTurn: true })],
  [
    'ended by a very long manifest',
    async () => ({ change: (manifest) => ({ ...manifest, incomplete: noisy(4000), status: 'incomplete' }) }),
  ],
]
const noisy = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${(at * 2654435761) % 4294967291} ${(at * 40503) % 65521} is missing`)

describe('rebuilding the lost manifest file of an archive', () => {
  it.each(kinds)('restores the identical file for an archive that is %s', async (_, how) => {
    const { store, sidecar } = await lost(await how())
    const found = await rebuildManifestFile(store, NAME, NO_ABORT)
    expect(found?.text.toString()).toBe(sidecar.toString())
    if (found !== null) await relistBackup(store, found, NO_ABORT)
    expect(await verifyArchiveFiles(store, NAME, null, () => {}, NO_ABORT)).toEqual([])
    expect(await rebuildManifestFile(store, NAME, NO_ABORT)).toBeNull()
  })

  it('refuses if the archive is incomplete', async () => {
    const { store } = await lost({ partLimit: 6000, payload: 4000, inTurn: true })
    const parts = [...store.objects.keys()].filter((name) => name.endsWith('.tar.gz')).sort()
    const last = `${NAME}.part-${parts.length}.tar.gz`
    const bytes = store.objects.get(last) ?? Buffer.alloc(0)
    store.objects.delete(last)
    await expect(rebuildManifestFile(store, NAME, NO_ABORT)).rejects.toMatchObject({
      exit: 'corrupt',
      message: expect.stringContaining('never finished'),
    })
    store.objects.set(last, bytes)
    const second = store.objects.get(`${NAME}.part-2.tar.gz`) ?? Buffer.alloc(0)
    store.objects.set(`${NAME}.part-2.tar.gz`, second.subarray(0, -1))
    await expect(rebuildManifestFile(store, NAME, NO_ABORT)).rejects.toMatchObject({ exit: 'corrupt' })
    store.objects.delete(`${NAME}.tar.gz`)
    await expect(rebuildManifestFile(store, NAME, NO_ABORT)).rejects.toMatchObject({ code: 'no-such-backup' })
  })

  it('refuses if the archive was renamed', async () => {
    const { store } = await lost()
    store.objects.set('full_backup_20300101_000000.tar.gz', store.objects.get(`${NAME}.tar.gz`) ?? Buffer.alloc(0))
    await expect(rebuildManifestFile(store, 'full_backup_20300101_000000', NO_ABORT)).rejects.toMatchObject({
      exit: 'corrupt',
    })
  })

  it('does not overwrite a manifest file that another process wrote meanwhile', async () => {
    const { store } = await lost()
    const found = await rebuildManifestFile(store, NAME, NO_ABORT)
    store.objects.set(SIDECAR, Buffer.from('{}'))
    if (found !== null)
      await expect(relistBackup(store, found, NO_ABORT)).rejects.toMatchObject({ code: 'archive-changed' })
    expect(store.objects.get(SIDECAR)?.toString()).toBe('{}')
  })
})

it('never treats an archive with a truncated or damaged end as unfinished', async () => {
  const { store } = await lost()
  const name = `${NAME}.tar.gz`
  const whole = store.objects.get(name) ?? Buffer.alloc(0)
  const ending = (bytes: Buffer) => {
    store.objects.set(name, bytes)
    return readFinalManifestOfPart(store, { name, bytes: bytes.length, modified: 0 }, NO_ABORT)
  }
  expect(await ending(whole)).toMatchObject({ manifest: { name: NAME } })
  for (let cut = 1; cut < 3000; cut += 7) expect(await ending(whole.subarray(0, -cut))).toBe('unclear')
  for (let at = 1; at < 3000; at += 7) {
    const bytes = Buffer.from(whole)
    bytes.writeUInt8(bytes.readUInt8(bytes.length - at) ^ 0x10, bytes.length - at)
    expect(await ending(bytes)).not.toBe('none')
  }
})
