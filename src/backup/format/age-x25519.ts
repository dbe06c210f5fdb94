// Writes and reads the header of an age file whose recipients are all X25519 keys (https://age-encryption.org/v1). The
// age library imports the keys into WebCrypto again for every file, which took most of the time of a backup with many
// small segments. Every file gets a new file key, and a new ephemeral key for each recipient.
import crypto, { type KeyObject, type webcrypto } from 'node:crypto'

const VERSION_LINE = 'age-encryption.org/v1\n'
/** 32 bytes in base64 without padding. The last character has two bits that must be zero. */
const FIELD = '[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]'
const STANZA_PATTERN = new RegExp(`-> X25519 (${FIELD})\n(${FIELD})\n`, 'g')
const HEADER_PATTERN = new RegExp(`^age-encryption\\.org/v1\n(?:${STANZA_PATTERN.source})+--- ${FIELD}\n$`)
const KEY_BYTES = 32
const FILE_KEY_BYTES = 16
/** A wrapping key encrypts only one file key, so age uses a nonce of zeros. */
const WRAP_NONCE = Buffer.alloc(12)
const WRAP_OPTIONS = { authTagLength: 16 }
const PKCS8_PREFIX = Buffer.from('302e020100300506032b656e04220420', 'hex')

const BECH32_DIGITS = 'qpzry9x8gf2tvdw0s3jn54khce6mua7l'

/**
 * Returns the bytes of a key in Bech32, or null if its prefix stands for another type of key. The age library must have
 * accepted the text, because this does not check its checksum.
 */
const decodeAgeKey = (text: string, prefix: string): Buffer | null => {
  const separator = text.lastIndexOf('1')
  if (text.slice(0, separator) !== prefix) return null
  const digits = [...text.slice(separator + 1).toLowerCase()]
  const bits = digits.map((digit) => BECH32_DIGITS.indexOf(digit).toString(2).padStart(5, '0')).join('')
  return Buffer.from(Array.from({ length: KEY_BYTES }, (_, at) => Number.parseInt(bits.slice(8 * at, 8 * at + 8), 2)))
}

const encodeField = (bytes: Buffer): string => bytes.toString('base64').slice(0, -'='.length)

const importPublicKey = (bytes: Buffer): KeyObject =>
  crypto.createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'X25519', x: bytes.toString('base64url') } })

const toPublicBytes = ({ x }: webcrypto.JsonWebKey): Buffer => Buffer.from(x as string, 'base64url')

/** Returns a new key and its public part. Node encodes that at once: a later export of a new key can deadlock. */
const generateEphemeralKey = () => {
  const pair = crypto.generateKeyPairSync('x25519', { publicKeyEncoding: { format: 'jwk' } } as object)
  return { privateKey: pair.privateKey, share: toPublicBytes(pair.publicKey as unknown as webcrypto.JsonWebKey) }
}

export const deriveAgeKey = (secret: Uint8Array, salt: Uint8Array | '', label: string): Uint8Array =>
  new Uint8Array(crypto.hkdfSync('sha256', secret, salt, label, KEY_BYTES))

/** OpenSSL throws if the shared secret is all zeros, as age demands. */
const deriveWrappingKey = (keys: Record<'privateKey' | 'publicKey', KeyObject>, share: Buffer, recipient: Buffer) =>
  deriveAgeKey(crypto.diffieHellman(keys), Buffer.concat([share, recipient]), 'age-encryption.org/v1/X25519')

/** Completes the text of a header, which ends with `---`, with its MAC. */
const appendHeaderMac = (text: string, fileKey: Uint8Array): Buffer => {
  const mac = crypto.createHmac('sha256', deriveAgeKey(fileKey, '', 'header')).update(text)
  return Buffer.from(`${text} ${encodeField(mac.digest())}\n`)
}

/** One key of a pair, and the bytes of the public one. */
export interface X25519Key {
  readonly key: KeyObject
  readonly recipient: Buffer
}

/** Imports a valid public key. Returns null if it is not an X25519 key. */
export const importX25519Recipient = (text: string): X25519Key | null => {
  const recipient = decodeAgeKey(text, 'age')
  return recipient && { key: importPublicKey(recipient), recipient }
}

/** Imports a valid private key. Returns null if it is not an X25519 key. */
export const importX25519Identity = (text: string): X25519Key | null => {
  const secret = decodeAgeKey(text, 'AGE-SECRET-KEY-')
  if (secret === null) return null
  const key = crypto.createPrivateKey({ format: 'der', type: 'pkcs8', key: Buffer.concat([PKCS8_PREFIX, secret]) })
  return { key, recipient: toPublicBytes(crypto.createPublicKey(key).export({ format: 'jwk' })) }
}

/** Creates a file key, and the header that gives it to these recipients. */
export const createX25519Header = (recipients: readonly X25519Key[]) => {
  const fileKey = crypto.randomBytes(FILE_KEY_BYTES)
  const stanzas = recipients.map(({ key: publicKey, recipient }) => {
    const { privateKey, share } = generateEphemeralKey()
    const key = deriveWrappingKey({ privateKey, publicKey }, share, recipient)
    const cipher = crypto.createCipheriv('chacha20-poly1305', key, WRAP_NONCE, WRAP_OPTIONS)
    const body = Buffer.concat([cipher.update(fileKey), cipher.final(), cipher.getAuthTag()])
    return `-> X25519 ${encodeField(share)}\n${encodeField(body)}\n`
  })
  return { fileKey, header: appendHeaderMac(`${VERSION_LINE}${stanzas.join('')}---`, fileKey) }
}

/** Returns null if the file key was wrapped for another recipient. */
const unwrapFileKey = ({ key: privateKey, recipient }: X25519Key, share: Buffer, body: Buffer): Buffer | null => {
  const key = deriveWrappingKey({ privateKey, publicKey: importPublicKey(share) }, share, recipient)
  const decipher = crypto.createDecipheriv('chacha20-poly1305', key, WRAP_NONCE, WRAP_OPTIONS)
  decipher.setAuthTag(body.subarray(FILE_KEY_BYTES))
  try {
    return Buffer.concat([decipher.update(body.subarray(0, FILE_KEY_BYTES)), decipher.final()])
  } catch {
    return null
  }
}

/** Whether the header is well-formed, and has only X25519 recipients. */
export const isX25519Header = (header: Buffer): boolean => HEADER_PATTERN.test(header.toString('latin1'))

/** Returns the file key of a header that has passed `isX25519Header`. Throws if the header is damaged. */
export const openX25519Header = (identities: readonly X25519Key[], header: Buffer): Buffer | 'wrong key' => {
  const text = header.toString('latin1')
  for (const identity of identities)
    for (const [, share = '', body = ''] of text.matchAll(STANZA_PATTERN)) {
      const fileKey = unwrapFileKey(identity, Buffer.from(share, 'base64'), Buffer.from(body, 'base64'))
      if (fileKey === null) continue
      if (crypto.timingSafeEqual(appendHeaderMac(text.slice(0, text.lastIndexOf(' ')), fileKey), header)) return fileKey
      throw new Error('the MAC of the age header is wrong')
    }
  return 'wrong key'
}
