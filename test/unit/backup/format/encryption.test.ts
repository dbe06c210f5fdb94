// Encrypted archives: only the manifest is readable without the key, and a wrong key is not reported as damage.
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { generateHybridIdentity, identityToRecipient } from 'age-encryption'
import { describe, expect, it } from 'vitest'
import { decompressJson } from '../../../../src/backup/format/compression.ts'
import {
  createArchiveEncrypter,
  createArchiveKeyring,
  parseAgeIdentities,
} from '../../../../src/backup/format/encryption.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { verifyArchiveFiles } from '../../../../src/backup/read/verify-file.ts'
import { parseConfig } from '../../../../src/config/parse.ts'
import { generateX25519Key } from '../../../helpers/age-key.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { SAMPLE_METADATA, writeSampleArchive } from '../../../helpers/sample-archive.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const NAME = 'full_backup_20261123_031500'
const openerOf = (identities: readonly string[], passphrases: readonly string[] = []) =>
  createArchiveKeyring({ identities, passphrases })

describe.each(['none', 'gzip'] as const)(
  'an archive encrypted for age recipients, with compression %s',
  (compression) => {
    it('opens with the identity of each recipient, and with no other key', async () => {
      const keys = [await generateX25519Key(), await generateX25519Key()]
      const recipients = await Promise.all(keys.map((key) => identityToRecipient(key)))
      const store = createMemoryStore()
      const { manifest, sidecar } = await writeSampleArchive({
        store,
        compression,
        sealer: await createArchiveEncrypter({ recipients, passphrase: null }),
      })
      expect(sidecar.encrypted).toBe(true)
      expect(store.objects.get(`${NAME}.tar.gz`)!.includes('retention.ms')).toBe(false)
      for (const key of keys) {
        const opener = await openerOf([key])
        const archive = await openArchive(store, NAME, opener, NO_ABORT)
        expect(await archive.metadata(NO_ABORT)).toEqual(SAMPLE_METADATA)
        const [partition] = manifest.partitions
        expect((await archive.segment(partition!, partition!.segments[0]!, NO_ABORT)).bytes.length).toBe(
          partition!.segments[0]!.bytes,
        )
        expect(await verifyArchiveFiles(store, NAME, opener, () => {}, NO_ABORT)).toEqual([])
      }
      const other = await openerOf([await generateX25519Key()])
      const archive = await openArchive(store, NAME, other, NO_ABORT)
      await expect(archive.metadata(NO_ABORT)).rejects.toMatchObject({ code: 'wrong-key', exit: 'wrongKey' })
      await expect(verifyArchiveFiles(store, NAME, other, () => {}, NO_ABORT)).rejects.toMatchObject({
        code: 'wrong-key',
      })
      const locked = await openArchive(store, NAME, null, NO_ABORT)
      expect(locked.manifest.encryption?.recipients).toEqual(recipients)
      await expect(locked.metadata(NO_ABORT)).rejects.toMatchObject({ code: 'wrong-key' })
      expect(await verifyArchiveFiles(store, NAME, null, () => {}, NO_ABORT)).toEqual([])
    })
  },
)

describe('an archive encrypted with a passphrase', () => {
  it('opens with that passphrase, and with no other', { timeout: 120_000 }, async () => {
    const store = createMemoryStore()
    const sealer = await createArchiveEncrypter({ recipients: [], passphrase: 'correct horse' })
    await writeSampleArchive({ store, sealer })
    const archive = await openArchive(store, NAME, await openerOf([], ['correct horse']), NO_ABORT)
    expect(archive.manifest.encryption?.recipients).toEqual(['passphrase'])
    expect(await archive.metadata(NO_ABORT)).toEqual(SAMPLE_METADATA)
    const wrong = await openArchive(store, NAME, await openerOf([], ['battery staple']), NO_ABORT)
    const error = await wrong.metadata(NO_ABORT).then(
      () => null,
      (error: Error) => error,
    )
    expect(error).toMatchObject({ code: 'wrong-key', exit: 'wrongKey' })
    expect(JSON.stringify([error?.message, error?.stack])).not.toMatch(/battery|horse/)
  })
})

describe('the metadata of an encrypted archive', () => {
  const writeEncrypted = async (metadata = SAMPLE_METADATA) => {
    const [key, store] = [await generateX25519Key(), createMemoryStore()]
    const sealer = await createArchiveEncrypter({ recipients: [await identityToRecipient(key)], passphrase: null })
    return { key, store, ...(await writeSampleArchive({ store, sealer, metadata })) }
  }

  it.skipIf(spawnSync('age', ['--version']).error !== undefined)('opens by the recipe of the manual', async () => {
    const [{ key, store }, cwd] = [await writeEncrypted(), createTestFolder('by-hand')]
    writeFileSync(join(cwd, 'key.txt'), key)
    execFileSync('tar', ['-xz'], { cwd, input: store.objects.get(`${NAME}.tar.gz`) })
    const page = readFileSync(join(import.meta.dirname, '../../../../docs/reference/archive-format.md'), 'utf8')
    const [recipe] = /^age -d -i key\.txt metadata\/topics.*$/m.exec(page)!
    expect(JSON.parse(execFileSync('sh', ['-c', recipe], { cwd, encoding: 'utf8' }))).toEqual(SAMPLE_METADATA.topics)
  })

  it('takes at most twice the space of plain metadata', async () => {
    const groups = Array.from({ length: 10_000 }, (_, at) => ({ ...SAMPLE_METADATA.groups[0]!, group: `group-${at}` }))
    const metadata = { ...SAMPLE_METADATA, groups }
    const plain = await writeSampleArchive({ store: createMemoryStore(), metadata })
    expect((await writeEncrypted(metadata)).sidecar.bytes).toBeLessThan(2 * plain.sidecar.bytes)
  })

  it.each([
    ['less content than it has', 1, 'cannot be decompressed'],
    ['gigabytes of content', 2 ** 32 - 1, 'not plausible'],
  ])('counts as damaged if its gzip file claims %s', async (_, bytes, why) => {
    const file = gzipSync(JSON.stringify(SAMPLE_METADATA))
    file.writeUInt32LE(bytes, file.length - 4)
    await expect(decompressJson(file)).rejects.toThrow(why)
  })
})

describe('encryption keys', () => {
  it('takes a post-quantum key, in the configuration and for an archive', async () => {
    const key = await generateHybridIdentity()
    const recipients = [await identityToRecipient(key)]
    const text = JSON.stringify({ backup: { encryption: { recipients } } })
    expect(() => parseConfig(text, 'kdr.yaml', () => {})).not.toThrow()
    const store = createMemoryStore()
    await writeSampleArchive({ store, sealer: await createArchiveEncrypter({ recipients, passphrase: null }) })
    const archive = await openArchive(store, NAME, await openerOf([key]), NO_ABORT)
    expect((await archive.metadata(NO_ABORT)).topics).toEqual(SAMPLE_METADATA.topics)
  })

  it('rejects an invalid key without showing it in the error', async () => {
    const secret = await generateX25519Key()
    for (const recipient of [secret, 'age1nonsense', 'ssh-ed25519 AAAA']) {
      const error = await createArchiveEncrypter({ recipients: [recipient], passphrase: null }).then(
        () => null,
        (error: Error) => error,
      )
      expect(error).toMatchObject({ code: 'bad-key', exit: 'usage' })
      expect(String(error?.message)).not.toContain(recipient)
    }
    await expect(openerOf(['AGE-SECRET-KEY-1NONSENSE'])).rejects.toMatchObject({
      code: 'bad-key',
      message: expect.not.stringContaining('NONSENSE'),
    })
    await expect(createArchiveEncrypter({ recipients: [], passphrase: '' })).rejects.toMatchObject({ code: 'bad-key' })
  })

  it('reads the keys from an age identity file', () => {
    expect(parseAgeIdentities('# created\n# public key: age1x\nAGE-SECRET-KEY-1ABC\n\n')).toEqual([
      'AGE-SECRET-KEY-1ABC',
    ])
  })
})
