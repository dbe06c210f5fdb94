// kdr and the age program read each other's files, and refuse the same damage. Large files go through worker threads.
import { spawnSync } from 'node:child_process'
import { createCipheriv, hkdfSync, randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Decrypter, generateHybridIdentity, identityToRecipient } from 'age-encryption'
import { describe, expect, it } from 'vitest'
import { readAgeHeader } from '../../../../src/backup/format/age-file.ts'
import { createArchiveEncrypter, createArchiveKeyring } from '../../../../src/backup/format/encryption.ts'
import { generateX25519Key } from '../../../helpers/age-key.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const CHUNK = 65_536
const TAG = 16
const SEALED = CHUNK + TAG

const identity = await generateX25519Key()
const encrypter = await createArchiveEncrypter({ recipients: [await identityToRecipient(identity)], passphrase: null })
const keys = await (await createArchiveKeyring({ identities: [identity], passphrases: [] })).unlock(null)
const folder = createSuiteFolder('age')
writeFileSync(join(folder, 'key'), identity)

/** null: the program refuses the input. */
const runAge = (mode: '--encrypt' | '--decrypt', input: Buffer): Buffer | null => {
  const { status, stdout } = spawnSync('age', [mode, '-i', join(folder, 'key')], { input, maxBuffer: 2 ** 26 })
  return status === 0 ? stdout : null
}
const allocateShared = (bytes: number) => Buffer.from(new SharedArrayBuffer(bytes))
const encrypt = (...pieces: Buffer[]) => encrypter.encrypt(pieces, allocateShared)
const decrypt = (file: Buffer) => keys.decrypt(allocateShared(file.length).fill(file))

const splitFile = async (file: Buffer) => {
  const header = readAgeHeader(file)
  const decrypter = new Decrypter()
  decrypter.addIdentity(identity)
  const [nonce, payload] = [file.subarray(header.length, header.length + 16), file.subarray(header.length + 16)]
  return { header, nonce, payload, fileKey: await decrypter.decryptHeader(header) }
}

const flipBit = (bytes: Buffer, at: number): Buffer => Buffer.from(bytes).fill(bytes.readUInt8(at) ^ 1, at, at + 1)

const DAMAGE: Readonly<Record<string, (payload: Buffer) => Buffer[]>> = {
  'is missing': () => [],
  'is shorter than an authentication tag': (payload) => [payload.subarray(0, TAG - 1)],
  'lacks its last byte': (payload) => [payload.subarray(0, -1)],
  'lacks its last chunk': (payload) => [payload.subarray(0, -SEALED)],
  'is truncated shortly after a chunk': (payload) => [payload.subarray(0, 5 - SEALED)],
  'lacks its first chunk': (payload) => [payload.subarray(SEALED)],
  'has an extra byte': (payload) => [payload, Buffer.alloc(1)],
  'has its last chunk twice': (payload) => [payload, payload.subarray(-SEALED)],
  'has reordered chunks': (payload) => [
    payload.subarray(SEALED, 2 * SEALED),
    payload.subarray(0, SEALED),
    payload.subarray(2 * SEALED),
  ],
  'has an altered chunk': (payload) => [flipBit(payload, SEALED + 7)],
  'has an altered authentication tag': (payload) => [flipBit(payload, payload.length - 1)],
}

describe.skipIf(spawnSync('age', ['--version']).error !== undefined)(
  "compatibility of kdr's encryption with the age program",
  () => {
    // The number of chunk 256 needs a second byte.
    const sizes = [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK, 8 * CHUNK, 257 * CHUNK + 9]
    it.each(sizes)("decrypts age's file of %i bytes, and age decrypts kdr's", async (bytes) => {
      const content = randomBytes(bytes)
      const cuts = [0, 0, 3, CHUNK, CHUNK, 3 * CHUNK + 1]
      const pieces = cuts.map((from, at) => content.subarray(from, cuts[at + 1]))
      expect(runAge('--decrypt', await encrypt(...pieces))?.equals(content)).toBe(true)
      expect((await decrypt(runAge('--encrypt', content)!))?.equals(content)).toBe(true)
    })

    it('finds its own key among several recipients, as age does', async () => {
      const recipients = await Promise.all([await generateX25519Key(), identity].map(identityToRecipient))
      const file = await (await createArchiveEncrypter({ recipients, passphrase: null })).encrypt([Buffer.from('kdr')])
      expect([runAge('--decrypt', file), await decrypt(file)].map(String)).toEqual(['kdr', 'kdr'])
    })

    it.each([
      ['is all zeros', 'A'.repeat(43)],
      ['is too short', 'B'.repeat(40)],
      ['has bits beyond its end', 'B'.repeat(43)],
      ['has another argument behind it', `${'E'.repeat(43)} x`],
    ])('rejects, as age does, an ephemeral key that %s', async (_, share) => {
      const text = (await encrypt(Buffer.from('kdr'))).toString('latin1')
      const file = Buffer.from(text.replace(/(?<=-> X25519 )\S+/, share), 'latin1')
      expect([await decrypt(file), runAge('--decrypt', file)]).toEqual([null, null])
    })

    it.each(Object.entries(DAMAGE))('rejects, as age does, a payload that %s', async (_, damage) => {
      for (const content of [randomBytes(3 * CHUNK), randomBytes(8 * CHUNK)])
        for (const file of [await encrypt(content), runAge('--encrypt', content)!]) {
          const { header, nonce, payload } = await splitFile(file)
          const damaged = Buffer.concat([header, nonce, ...damage(payload)])
          expect([(await decrypt(damaged))?.length, runAge('--decrypt', damaged)?.length]).toEqual([
            undefined,
            undefined,
          ])
        }
    })

    it.each([
      ['accepts', 'x', CHUNK + 1],
      ['rejects', '', undefined],
    ])('%s, as age does, a correctly authenticated last chunk "%s" after a full chunk', async (_, last, length) => {
      const { header, nonce, payload, fileKey } = await splitFile(await encrypt(randomBytes(2 * CHUNK)))
      const key = Buffer.from(hkdfSync('sha256', fileKey, nonce, 'payload', 32))
      const cipher = createCipheriv('chacha20-poly1305', key, Buffer.alloc(12).fill(1, 10), { authTagLength: TAG })
      const chunk = [cipher.update(last), cipher.final(), cipher.getAuthTag()]
      const file = Buffer.concat([header, nonce, payload.subarray(0, SEALED), ...chunk])
      expect([(await decrypt(file))?.length, runAge('--decrypt', file)?.length]).toEqual([length, length])
    })
  },
)

it('refuses to decrypt a file with an altered header MAC, or an altered or truncated nonce', async () => {
  const file = await encrypt(Buffer.from('kdr'))
  const end = readAgeHeader(file).length
  for (const damaged of [flipBit(file, end - 9), flipBit(file, end), file.subarray(0, end + 3), file.subarray(0, end)])
    expect(await decrypt(damaged)).toBeNull()
})

it('encrypts many files concurrently, each with its own file key, ephemeral key and nonce', async () => {
  const contents = Array.from({ length: 8 }, (_, at) => randomBytes((12 - at) * CHUNK))
  const files = await Promise.all(contents.map((content) => encrypt(content)))
  const parts = await Promise.all(files.map(splitFile))
  expect(new Set(parts.flatMap(({ fileKey, nonce }) => [fileKey.join(), nonce.join()])).size).toBe(16)
  expect(new Set(parts.map(({ header }) => /-> X25519 (\S+)/.exec(String(header))?.[1])).size).toBe(8)
  const decrypted = await Promise.all(files.map(decrypt))
  expect(decrypted.map((content, at) => content?.equals(contents[at]!))).toEqual(contents.map(() => true))
})

it('encrypts for a post-quantum key beside a passphrase, but not beside an X25519 key', async () => {
  const hybrid = await generateHybridIdentity()
  const recipients = await Promise.all([hybrid, identity].map(identityToRecipient))
  await expect(createArchiveEncrypter({ recipients, passphrase: null })).rejects.toMatchObject({ code: 'bad-key' })

  const both = await createArchiveEncrypter({ recipients: recipients.slice(0, 1), passphrase: 'horse' })
  const file = await both.encrypt([Buffer.from('kdr')])
  const keyring = await createArchiveKeyring({ identities: [hybrid], passphrases: [] })
  for (const opened of [await keyring.unlock(null), await both.keyring?.unlock(both.keys[0]!.content)])
    expect(String(await opened?.decrypt(Buffer.from(file)))).toBe('kdr')
})
