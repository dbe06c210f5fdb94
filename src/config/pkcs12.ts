// Reads PKCS12 files (RFC 7292) and encrypted PKCS8 keys. node-forge decodes their structure, and has the old ciphers
// that Node has dropped. Its own reader fails for passwords with umlauts and for keys with a password of their own.
import { createDecipheriv, createHash, createPrivateKey, type KeyObject, pbkdf2Sync } from 'node:crypto'
import { createRequire } from 'node:module'
import type * as forge from 'node-forge'
import { KdrError } from '../errors.ts'

const require = createRequire(import.meta.url)
const loadForge = () => require('node-forge') as typeof import('node-forge')

type Asn1Node = forge.asn1.Asn1

// This helper and the following ones throw if the data has another type, as in a damaged file or after a wrong
// password.

const decodeAsn1 = (bytes: Buffer): Asn1Node => loadForge().asn1.fromDer(bytes.toString('latin1'), false)

const listChildren = (node: Asn1Node | undefined): readonly Asn1Node[] => {
  if (node === undefined || typeof node.value === 'string') throw new RangeError('expected a sequence')
  return node.value
}

/** Reads the bytes of an ASN.1 string. A long one may come in pieces. */
const readOctets = (node: Asn1Node | undefined): Buffer =>
  typeof node?.value === 'string'
    ? Buffer.from(node.value, 'latin1')
    : Buffer.concat(listChildren(node).map(readOctets))

const readOid = (node: Asn1Node | undefined): string => {
  const { asn1: der, util } = loadForge()
  return der.derToOid(util.createBuffer(readOctets(node).toString('latin1')))
}

/** The limit for the iterations of a key derivation. No tool sets so many, but a damaged count could take hours. */
const MAX_ITERATIONS = 5_000_000

const readIterations = (node: Asn1Node | undefined): number => {
  const count = Number.parseInt(readOctets(node).toString('hex'), 16)
  if (!(count <= MAX_ITERATIONS)) throw new RangeError('too many iterations')
  return count
}

const unknownCipherError = (oid: string): KdrError =>
  new KdrError(`the cipher ${oid}`, { code: 'unknown-cipher', exit: 'usage' })

const lookUp = <T>(table: Readonly<Record<string, T>>, node: Asn1Node | undefined): T => {
  const found = table[readOid(node)]
  if (found === undefined) throw unknownCipherError(readOid(node))
  return found
}

const decipher = (name: string, key: Buffer, iv: Buffer, data: Buffer): Buffer => {
  const cipher = createDecipheriv(name, key, iv)
  return Buffer.concat([cipher.update(data), cipher.final()])
}

type PasswordCipher = (parameters: readonly Asn1Node[], data: Buffer, password: string) => Buffer

const PBES2_HASHES = {
  '1.2.840.113549.2.7': 'sha1',
  '1.2.840.113549.2.8': 'sha224',
  '1.2.840.113549.2.9': 'sha256',
  '1.2.840.113549.2.10': 'sha384',
  '1.2.840.113549.2.11': 'sha512',
}
const PBES2_CIPHERS = {
  '2.16.840.1.101.3.4.1.2': { name: 'aes-128-cbc', keyBytes: 16 },
  '2.16.840.1.101.3.4.1.22': { name: 'aes-192-cbc', keyBytes: 24 },
  '2.16.840.1.101.3.4.1.42': { name: 'aes-256-cbc', keyBytes: 32 },
  '1.2.840.113549.3.7': { name: 'des-ede3-cbc', keyBytes: 24 },
}

/** Decrypts PBES2 (RFC 8018), the default of OpenSSL 3 and of today's Java. */
const decryptPbes2: PasswordCipher = ([derivation, encryption], data, password) => {
  const [salt, iterations, ...optional] = listChildren(listChildren(derivation)[1])
  // The optional parameters are a key length and a hash. Only the hash is a sequence (`constructed`).
  const hashAlgorithm = optional.find(({ constructed }) => constructed)
  const hash = hashAlgorithm === undefined ? 'sha1' : lookUp(PBES2_HASHES, listChildren(hashAlgorithm)[0])
  const [cipher, iv] = listChildren(encryption)
  const { name, keyBytes } = lookUp(PBES2_CIPHERS, cipher)
  const key = pbkdf2Sync(password, readOctets(salt), readIterations(iterations), keyBytes, hash)
  return decipher(name, key, readOctets(iv), data)
}

/** Returns one of the ciphers of Java 8 and OpenSSL 1 (RFC 7292, appendices B and C). */
const createLegacyCipher =
  (name: 'des-ede3-cbc' | 'des-ede-cbc' | 'rc2', keyBytes: number): PasswordCipher =>
  ([salt, iterations], data, password) => {
    const { pkcs12, rc2, util } = loadForge()
    const toForge = (bytes: Buffer) => util.createBuffer(bytes.toString('latin1'))
    const derive = (purpose: number, length: number): string =>
      pkcs12.generateKey(password, toForge(readOctets(salt)), purpose, readIterations(iterations), length).getBytes()
    // RFC 7292 numbers the purposes: 1 derives the key, and 2 the initialization vector.
    const [key, iv] = [derive(1, keyBytes), derive(2, 8)]
    if (name !== 'rc2') return decipher(name, Buffer.from(key, 'latin1'), Buffer.from(iv, 'latin1'), data)
    const cipher = rc2.createDecryptionCipher(key, keyBytes * 8)
    cipher.start(iv)
    cipher.update(toForge(data))
    if (!cipher.finish()) throw new RangeError('wrong padding')
    return Buffer.from(cipher.output.getBytes(), 'latin1')
  }

/**
 * Decrypts the format that `openssl pkcs8 -topk8` wrote before OpenSSL 1.1. It uses DES, which Node lacks, so this runs
 * triple DES with three equal keys instead.
 */
const decryptMd5Des: PasswordCipher = ([salt, iterations], data, password) => {
  let derived = Buffer.concat([Buffer.from(password), readOctets(salt)])
  for (let left = readIterations(iterations); left > 0; left -= 1) derived = createHash('md5').update(derived).digest()
  return decipher('des-ede3-cbc', Buffer.alloc(24, derived.subarray(0, 8)), derived.subarray(8), data)
}

const PASSWORD_CIPHERS: Readonly<Record<string, PasswordCipher>> = {
  '1.2.840.113549.1.5.13': decryptPbes2,
  '1.2.840.113549.1.5.3': decryptMd5Des,
  '1.2.840.113549.1.12.1.3': createLegacyCipher('des-ede3-cbc', 24),
  '1.2.840.113549.1.12.1.4': createLegacyCipher('des-ede-cbc', 16),
  '1.2.840.113549.1.12.1.5': createLegacyCipher('rc2', 16),
  '1.2.840.113549.1.12.1.6': createLegacyCipher('rc2', 5),
}

const decrypt = (algorithm: Asn1Node | undefined, data: Asn1Node | undefined, password: string): Buffer => {
  const [cipher, parameters] = listChildren(algorithm)
  return lookUp(PASSWORD_CIPHERS, cipher)(listChildren(parameters), readOctets(data), password)
}

/** Opens a key with or without encryption. Throws `unknown-cipher`, or any other error for a wrong password. */
export const openPkcs8Key = (der: Buffer, password: string): KeyObject => {
  try {
    return createPrivateKey({ key: der, format: 'der', type: 'pkcs8', passphrase: password })
  } catch {
    // Node may lack the key's cipher, so decrypt the key here.
    const [algorithm, data] = listChildren(decodeAsn1(der))
    return createPrivateKey({ key: decrypt(algorithm, data, password), format: 'der', type: 'pkcs8' })
  }
}

const PLAIN_CONTENT = '1.2.840.113549.1.7.1'
const KEY_BAGS = ['1.2.840.113549.1.12.10.1.1', '1.2.840.113549.1.12.10.1.2']
const CERTIFICATE_BAG = '1.2.840.113549.1.12.10.1.3'

/** Reads a pair of a type id and a value. The file, its parts and its entries (called bags) all have this form. */
const readTyped = (node: Asn1Node | undefined) => {
  const [type, wrapper] = listChildren(node)
  return { type: readOid(type), value: listChildren(wrapper)[0] }
}

/** Returns the items in a part of the file, and decrypts the part first if it is encrypted. */
const openContent = (node: Asn1Node | undefined, password: string): readonly Asn1Node[] => {
  const { type, value } = readTyped(node)
  if (type === PLAIN_CONTENT) return listChildren(decodeAsn1(readOctets(value)))
  const [, algorithm, data] = listChildren(listChildren(value)[1])
  return listChildren(decodeAsn1(decrypt(algorithm, data, password)))
}

/**
 * Returns the certificates of a PKCS12 file, and its keys for `openPkcs8Key`. Throws `unknown-cipher`, or any other
 * error for a wrong password or a damaged file.
 */
export const readPkcs12 = (bytes: Buffer, password: string): Record<'certificates' | 'keys', readonly Buffer[]> => {
  const parts = openContent(listChildren(decodeAsn1(bytes))[1], password)
  const bags = parts.flatMap((part) => openContent(part, password)).map(readTyped)
  return {
    certificates: bags.flatMap(({ type, value }) =>
      type === CERTIFICATE_BAG ? [readOctets(readTyped(value).value)] : [],
    ),
    keys: bags.flatMap(({ type, value }) =>
      KEY_BAGS.includes(type) && value !== undefined
        ? [Buffer.from(loadForge().asn1.toDer(value).getBytes(), 'latin1')]
        : [],
    ),
  }
}
