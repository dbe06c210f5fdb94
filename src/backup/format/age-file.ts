// Encrypts and decrypts one file in the format of the encryption tool age, which consists of a header, a nonce and a
// payload. The header has the file key for each recipient. The age library writes and reads it, except for the usual
// X25519 keys (see age-x25519.ts). The payload is encrypted with node:crypto, because the library's cipher in
// JavaScript is ten times slower.
import { randomBytes } from 'node:crypto'
import { buffer as readToEnd } from 'node:stream/consumers'
import type { Decrypter, Encrypter } from 'age-encryption'
import { countBytes } from '../../collections.ts'
import { KIB } from '../../units.ts'
import { deriveAgeKey, isX25519Header, openX25519Header, type X25519Key } from './age-x25519.ts'
import { computePayloadBytes, decryptPayload, encryptPayload } from './crypto-threads.ts'
import { ArchiveDamageError } from './errors.ts'

/** The largest header that kdr reads. A header has one or two lines for each recipient. */
const MAX_HEADER_BYTES = 64 * KIB
/** The start of a header's last line. The rest of that line is the MAC, in 43 characters, and a line feed. */
const MAC_PREFIX = '\n--- '
const MAC_LINE_BYTES = MAC_PREFIX.length + 44
const NONCE_BYTES = 16
/**
 * The most work for a passphrase, as log2 of scrypt's N. This is what age writes, and it takes 1 s and 256 MiB. Each
 * further step doubles both.
 */
const MAX_SCRYPT_LOG_N = 18

/**
 * Returns a copy of the header of an age file. Throws ArchiveDamageError if there is none, or if its passphrase would
 * take too much work to check.
 */
export const readAgeHeader = (file: Buffer): Buffer => {
  const macAt = file.subarray(0, MAX_HEADER_BYTES).indexOf(MAC_PREFIX)
  if (macAt < 0) throw new ArchiveDamageError('it does not begin like an age file')
  // A file with a passphrase has the line `-> scrypt SALT WORK`, in which the work is log2 of scrypt's N.
  const [, work = '0'] = /^-> scrypt \S+ (\d+)$/m.exec(file.toString('latin1', 0, macAt)) ?? []
  if (Number(work) > MAX_SCRYPT_LOG_N)
    throw new ArchiveDamageError(
      `its passphrase would need 2^${work} steps; backups of kdr need at most 2^${MAX_SCRYPT_LOG_N}`,
    )
  return Buffer.from(file.subarray(0, macAt + MAC_LINE_BYTES))
}

const derivePayloadKey = (fileKey: Uint8Array, nonce: Uint8Array): Uint8Array => deriveAgeKey(fileKey, nonce, 'payload')

/**
 * Creates a header and returns it with its file key. The library has no call for that. So it encrypts an empty file,
 * and an extra recipient captures the key.
 */
export const createAgeHeader = async (encrypter: Encrypter) => {
  let fileKey: Uint8Array | undefined
  encrypter.addRecipient({
    wrapFileKey: (key) => {
      fileKey = Uint8Array.from(key)
      return []
    },
  })
  const empty = await encrypter.encrypt(new ReadableStream({ start: (controller) => controller.close() }))
  if (fileKey === undefined) throw new Error('the age library has made no file key')
  return { fileKey, header: readAgeHeader(await readToEnd(empty)) }
}

/** Encrypts the pieces into one age file. The header and its key must not be used for another file. */
export const encryptAgeFile = async (
  { fileKey, header }: { readonly fileKey: Uint8Array; readonly header: Buffer },
  pieces: readonly Uint8Array[],
  allocate: (bytes: number) => Buffer,
): Promise<Buffer> => {
  const nonce = randomBytes(NONCE_BYTES)
  const payloadAt = header.length + NONCE_BYTES
  const bytes = payloadAt + computePayloadBytes(countBytes(pieces))
  const file = allocate(bytes).subarray(0, bytes)
  file.set(header)
  file.set(nonce, header.length)
  await encryptPayload(derivePayloadKey(fileKey, nonce), pieces, file.subarray(payloadAt))
  return file
}

/**
 * Decrypts an age file in place, and returns its content, or null if it is damaged. Throws ArchiveDamageError if it has
 * no header.
 */
export const decryptAgeFile = async (
  keys: { readonly decrypter: Decrypter; readonly x25519: readonly X25519Key[] },
  file: Buffer,
): Promise<Buffer | 'wrong key' | null> => {
  const header = readAgeHeader(file)
  let fileKey: Uint8Array | 'wrong key'
  try {
    fileKey = isX25519Header(header)
      ? openX25519Header(keys.x25519, header)
      : await keys.decrypter.decryptHeader(new Uint8Array(header))
  } catch (error) {
    // The message of the library if no part of the header fits these keys.
    return /no identity matched/i.test(String(error)) ? 'wrong key' : null
  }
  if (fileKey === 'wrong key') return fileKey
  const payloadAt = header.length + NONCE_BYTES
  return decryptPayload(derivePayloadKey(fileKey, file.subarray(header.length, payloadAt)), file.subarray(payloadAt))
}
