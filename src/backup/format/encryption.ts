// Encrypts entries with age, for X25519 recipients or for a passphrase. Deriving a key from a passphrase takes 1 s, and
// an archive has thousands of entries. So the passphrase encrypts only one identity, which kdr creates for the archive
// and stores in it, and this identity decrypts the entries. Errors never contain secrets.
//
// In the terms of the encryption tool age, a recipient is a public key, and an identity is a private key.
import { compact } from '../../collections.ts'
import { KdrError, usageError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { createAgeHeader, decryptAgeFile, encryptAgeFile, readAgeHeader } from './age-file.ts'
import { createX25519Header, importX25519Identity, importX25519Recipient } from './age-x25519.ts'
import { ArchiveDamageError } from './errors.ts'
import { IDENTITY_ENTRY_PATH } from './layout.ts'

export interface ArchiveEncrypter {
  /** The recipients as the manifest names them: `age1…` or `passphrase`. */
  readonly recipients: readonly string[]
  /**
   * The entries that kdr stores in the archive as they are, so that it can open the archive later. With a passphrase,
   * this is the archive's own identity, which that passphrase encrypts.
   */
  readonly keys: readonly { readonly path: string; readonly content: Buffer }[]
  /** A keyring that opens archives with the same passphrase, if there is a passphrase. */
  readonly keyring?: ArchiveKeyring
  /**
   * Returns one age file of all pieces. `allocate` returns at least that much memory for it; shared memory is faster.
   */
  encrypt(pieces: readonly Uint8Array[], allocate?: (bytes: number) => Buffer): Promise<Buffer>
}

/** Decrypts the entries of one archive. */
export interface EntryDecrypter {
  /**
   * Decrypts `content` in place. Returns null if the key fits but the entry is damaged. Throws `wrong-key` (exit 22).
   */
  decrypt(content: Uint8Array): Promise<Buffer | null>
}

/** Opens archives with the configured keys. */
export interface ArchiveKeyring {
  /**
   * Returns the decrypter for one archive. `identity` is the archive's own identity, encrypted with a passphrase, or
   * null if the archive has none. Throws `wrong-key`, and ArchiveDamageError if kdr did not write this identity.
   */
  unlock(identity: Uint8Array | null): Promise<EntryDecrypter>
}

const toBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)

const isRecipient = (text: string): boolean => /^age1[a-z0-9]+$/.test(text)
const isPostQuantum = (recipient: string): boolean => recipient.startsWith('age1pq1')

export const badKeyError = (what: string, hint: string): KdrError => usageError(what, hint, 'bad-key')

/**
 * Creates the encrypter for one archive. For a passphrase, it creates the archive's own identity. Throws `bad-key`
 * (exit 2).
 */
export const createArchiveEncrypter = async (to: {
  readonly recipients: readonly string[]
  readonly passphrase: string | null
}): Promise<ArchiveEncrypter> => {
  const age = await import('age-encryption')
  const publicKeys = [...to.recipients]
  for (const [at, recipient] of to.recipients.entries()) {
    try {
      if (!isRecipient(recipient)) throw new Error('no recipient')
      new age.Encrypter().addRecipient(recipient)
    } catch {
      throw badKeyError(
        `encryption recipient ${at + 1} is not an age recipient`,
        'use the public key that age-keygen prints; it begins with age1',
      )
    }
  }

  // A file is only as safe as its weakest key, so age refuses a post-quantum key beside an ordinary one.
  const hasPostQuantum = to.recipients.some(isPostQuantum)
  if (hasPostQuantum && !to.recipients.every(isPostQuantum))
    throw badKeyError(
      'the encryption recipients mix post-quantum keys with others',
      'use only keys that begin with age1pq1, or none of them',
    )

  const keys: { readonly path: string; readonly content: Buffer }[] = []
  if (to.passphrase !== null) {
    if (to.passphrase === '') throw badKeyError('the encryption passphrase is empty', 'set a passphrase')
    const identity = await (hasPostQuantum ? age.generateHybridIdentity() : age.generateX25519Identity())
    publicKeys.push(await age.identityToRecipient(identity))
    const wrapper = new age.Encrypter()
    wrapper.setPassphrase(to.passphrase)
    keys.push({ path: IDENTITY_ENTRY_PATH, content: toBuffer(await wrapper.encrypt(`${identity}\n`)) })
  }

  const recipients = compact([...to.recipients, to.passphrase !== null && 'passphrase'])
  if (recipients.length === 0) throw badKeyError('encryption needs a recipient or a passphrase', 'set one of them')

  const keyringField = to.passphrase !== null && {
    keyring: await createArchiveKeyring({ identities: [], passphrases: [to.passphrase] }),
  }

  const x25519 = compact(publicKeys.map(importX25519Recipient))
  const createHeader = () => {
    if (x25519.length === publicKeys.length) return createX25519Header(x25519)
    const encrypter = new age.Encrypter()
    for (const publicKey of publicKeys) encrypter.addRecipient(publicKey)
    return createAgeHeader(encrypter)
  }

  const encrypt: ArchiveEncrypter['encrypt'] = async (pieces, allocate = Buffer.alloc) =>
    encryptAgeFile(await createHeader(), pieces, allocate)
  return { recipients, keys, ...keyringField, encrypt }
}

const wrongKeyError = (
  message = 'none of the configured keys opens this backup',
  hint = advise`${kdrNext('backup', 'show', 'NAME')} lists the right keys; set one with backup: { encryption: { identity: … } } or passphrase`,
): KdrError => new KdrError(message, { code: 'wrong-key', exit: 'wrongKey', hint })

/** Returns a text by which two sets of recipients can be compared. It is empty without encryption. */
export const joinRecipients = (encryption: Pick<ArchiveEncrypter, 'recipients'> | null): string =>
  encryption?.recipients.toSorted().join() ?? ''

export const formatRecipients = (recipients: readonly string[]): string =>
  recipients.map((recipient) => (recipient === 'passphrase' ? 'a passphrase' : recipient)).join(', ')

export const missingArchiveKeyError = (name: string, recipients: readonly string[]): KdrError =>
  wrongKeyError(
    `${name} is encrypted for ${formatRecipients(recipients)}, and kdr has no key`,
    'set backup: { encryption: { identity: { file: … } } }, or passphrase, in the configuration',
  )

/** Returns the `AGE-SECRET-KEY-1…` lines of an identity file of age-keygen. */
export const parseAgeIdentities = (text: string): readonly string[] =>
  text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'))

/** Creates the keyring for the configured identities and passphrases. Throws `bad-key` (exit 2). */
export const createArchiveKeyring = async (
  keys: Readonly<Record<'identities' | 'passphrases', readonly string[]>>,
): Promise<ArchiveKeyring> => {
  const age = await import('age-encryption')
  const createDecrypter = (identities: readonly string[]): InstanceType<typeof age.Decrypter> => {
    const decrypter = new age.Decrypter()
    for (const [at, identity] of identities.entries()) {
      try {
        decrypter.addIdentity(identity)
      } catch {
        throw badKeyError(
          `identity ${at + 1} is not an age identity`,
          'use the line of the identity file that begins with AGE-SECRET-KEY-1',
        )
      }
    }
    return decrypter
  }

  const importIdentities = (identities: readonly string[]) => ({
    decrypter: createDecrypter(identities),
    x25519: compact(identities.map(importX25519Identity)),
  })
  const configured = importIdentities(keys.identities)

  /** Returns the archive's own identity, or null if no passphrase opens it. Throws ArchiveDamageError. */
  const unwrapIdentity = async (identity: Uint8Array): Promise<string | null> => {
    // This throws if the header asks for too much work, before the library would begin that work.
    readAgeHeader(toBuffer(identity))
    const unwrapper = new age.Decrypter()
    for (const passphrase of keys.passphrases) unwrapper.addPassphrase(passphrase)
    const archiveIdentity = await unwrapper.decrypt(identity, 'text').catch(() => null)
    if (archiveIdentity === null) return null
    try {
      new age.Decrypter().addIdentity(archiveIdentity.trim())
    } catch {
      throw new ArchiveDamageError('the content that the passphrase decrypts is not an age identity')
    }
    return archiveIdentity.trim()
  }

  /**
   * The archive identities that a passphrase has already decrypted. They are cached because decrypting one takes 1 s,
   * and all archives that one process has written have the same identity.
   */
  const unwrapped = new Map<string, Promise<string | null>>()

  const unwrapOnce = (identity: Uint8Array): Promise<string | null> => {
    const key = toBuffer(identity).toString('base64')
    const unwrapping = unwrapped.get(key) ?? unwrapIdentity(identity)
    unwrapped.set(key, unwrapping)
    return unwrapping
  }

  return {
    unlock: async (identity) => {
      const archiveIdentity = identity !== null && keys.passphrases.length > 0 ? await unwrapOnce(identity) : null
      if (archiveIdentity === null && keys.identities.length === 0) throw wrongKeyError()
      const privateKeys =
        archiveIdentity === null ? configured : importIdentities([archiveIdentity, ...keys.identities])
      return {
        decrypt: async (content) => {
          const plain = await decryptAgeFile(privateKeys, toBuffer(content))
          if (plain === 'wrong key') throw wrongKeyError()
          return plain
        },
      }
    },
  }
}
