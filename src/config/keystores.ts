// Opens truststores and keystores, and gives their content as PEM texts in memory. kdr detects the format from a file's
// first bytes: JKS, PKCS12, PEM or one binary certificate. It ignores the file's name and settings such as
// `ssl.keystore.type`, because they are often wrong, and Java tolerates that.
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { createRequire } from 'node:module'
import { compact, unique } from '../collections.ts'
import { errorMessage, hasCode, type KdrError } from '../errors.ts'
import { decodeJavaProperties } from '../model/formats/java-properties.ts'
import { openPkcs8Key, readPkcs12 } from './pkcs12.ts'

const require = createRequire(import.meta.url)

export interface StorePassword {
  /** The name of its setting, for errors. */
  readonly setting: string
  /** The password, or undefined if it is not set. */
  readonly value: string | undefined
}

export interface StoreFile {
  /** The setting that names the file or has its text, for errors. */
  readonly setting: string
  readonly bytes: Uint8Array
  readonly password: StorePassword
}

/** Builds the error for a mistake in the settings. */
export type StoreErrorFactory = (why: string, hint: string, cause?: unknown) => KdrError

interface StoreContent {
  readonly certificates: readonly X509Certificate[]
  /** One function for each private key, which opens it or throws for a wrong password. */
  readonly keys: readonly ((password: string) => KeyObject)[]
}

/** Matches a PEM block. Kafka also accepts one on a single line, with blanks for line ends. */
const PEM_BLOCK_PATTERN = /-+BEGIN ([A-Z0-9 ]+)-+([\s\S]*?)-+END \1-/g

/** Extracts the PEM blocks of this kind, and breaks their lines as OpenSSL wants them. */
const extractPemBlocks = (text: string, kind: RegExp) =>
  Array.from(text.matchAll(PEM_BLOCK_PATTERN)).flatMap(([, name = '', body = '']) => {
    if (!kind.test(name)) return []
    // Headers such as `Proc-Type: 4,ENCRYPTED` come before an empty line.
    const headers = /^\s*((?:[A-Za-z0-9-]+: [^\n]*\n)+)\s*\n/.exec(body)?.[1] ?? ''
    const base64 = body.slice(headers === '' ? 0 : body.indexOf(headers) + headers.length).replaceAll(/\s+/g, '')
    const lines = `${headers === '' ? '' : `${headers}\n`}${(base64.match(/.{1,64}/g) ?? []).join('\n')}`
    return [{ name, base64, pem: `-----BEGIN ${name}-----\n${lines}\n-----END ${name}-----\n` }]
  })

/** Parses a certificate, or returns none if it is damaged, so that it does not spoil a bundle of authorities. */
const parseIntactCertificate = ({ pem }: { readonly pem: string }): readonly X509Certificate[] => {
  try {
    return [new X509Certificate(pem)]
  } catch {
    return []
  }
}

const openPem = (bytes: Buffer): StoreContent => {
  const text = decodeJavaProperties(bytes)
  return {
    certificates: extractPemBlocks(text, /CERTIFICATE$/).flatMap(parseIntactCertificate),
    keys: extractPemBlocks(text, /PRIVATE KEY$/).map(
      ({ name, base64, pem }) =>
        (passphrase) =>
          name === 'ENCRYPTED PRIVATE KEY'
            ? openPkcs8Key(Buffer.from(base64, 'base64'), passphrase)
            : createPrivateKey({ key: pem, passphrase }),
    ),
  }
}

/** Opens a JKS file. As in Java, its certificates can be read without a password, and are then unchecked. */
const openJks = (bytes: Buffer, password: string): StoreContent => {
  const { decrypt, parseJks } = require('jks-js') as typeof import('jks-js')
  const entries = parseJks(bytes, password)
  return {
    certificates: entries
      .flatMap((entry) => ('chain' in entry ? entry.chain : [entry.cert]))
      .map(({ value }) => new X509Certificate(value)),
    keys: entries.flatMap((entry) =>
      'chain' in entry
        ? [(keyPassword: string) => createPrivateKey(decrypt(entry.protectedPrivateKey, keyPassword))]
        : [],
    ),
  }
}

const openPkcs12 = (bytes: Buffer, password: string): StoreContent => {
  const { certificates, keys } = readPkcs12(bytes, password)
  return {
    certificates: certificates.map((der) => new X509Certificate(der)),
    keys: keys.map((der) => (keyPassword) => openPkcs8Key(der, keyPassword)),
  }
}

const STORE_READERS = {
  JKS: openJks,
  PKCS12: openPkcs12,
  PEM: openPem,
  DER: (bytes: Buffer): StoreContent => ({ certificates: [new X509Certificate(bytes)], keys: [] }),
}

const detectStoreFormat = (bytes: Buffer): keyof typeof STORE_READERS | 'JCEKS' => {
  const start = bytes.toString('hex', 0, 12)
  if (start.startsWith('feedfeed')) return 'JKS'
  if (start.startsWith('cececece')) return 'JCEKS'
  // DER begins with an ASN.1 sequence and its length. In PKCS12, the version 3 follows.
  const [, rest] = /^30(?:80|81..|82.{4}|83.{6})(.*)$/.exec(start) ?? []
  if (rest === undefined) return 'PEM'
  return rest.startsWith('020103') ? 'PKCS12' : 'DER'
}

const CONVERSION_HINT =
  'write a copy with keytool -importkeystore -deststoretype PKCS12, and name the copy; its type is PKCS12'

const openStore = ({ setting, bytes, password }: StoreFile, invalid: StoreErrorFactory): StoreContent => {
  const buffer = Buffer.from(bytes)
  const format = detectStoreFormat(buffer)
  if (format === 'JCEKS') throw invalid(`${setting} is a JCEKS file, which kdr does not read`, CONVERSION_HINT)

  try {
    return STORE_READERS[format](buffer, password.value ?? '')
  } catch (error) {
    if (hasCode(error, 'unknown-cipher'))
      throw invalid(`${setting} has ${errorMessage(error)}, which kdr does not know`, CONVERSION_HINT)
    if (format === 'DER')
      throw invalid(`${setting} has no certificate that kdr can read`, 'name a whole PEM, JKS or PKCS12 file', error)
    if (password.value === undefined)
      throw invalid(
        `${setting} is a ${format} file that needs a password, or is corrupted`,
        `set ${password.setting}`,
        error,
      )

    throw invalid(
      `${password.setting} does not open the ${format} file of ${setting}`,
      `correct ${password.setting}; if it is right, the file is corrupted`,
      error,
    )
  }
}

const noCertificateError = (setting: string, invalid: StoreErrorFactory): KdrError =>
  invalid(`${setting} has no certificate`, 'name a JKS or PKCS12 file, or one with a line -----BEGIN CERTIFICATE-----')

const joinCertificates = (certificates: readonly X509Certificate[]): string => unique(certificates.map(String)).join('')

/** Returns every certificate of the store as PEM. `invalid` builds the error that is thrown for a bad store. */
export const readTrustStore = (store: StoreFile, invalid: StoreErrorFactory): string => {
  const { certificates } = openStore(store, invalid)
  if (certificates.length === 0) throw noCertificateError(store.setting, invalid)
  return joinCertificates(certificates)
}

/** A keystore, or a certificate and a key in two files. */
interface KeyStoreFiles {
  readonly cert: StoreFile
  readonly key: StoreFile
  /** The password of the key. If it is not set, the key has the password of its store, or none. */
  readonly keyPassword: StorePassword
  /** Whether a store without a key is accepted, and means that there is no client certificate. */
  readonly isKeyOptional?: boolean
}

/** Returns the private keys that can be opened. It tries the key's password, the store's, and an empty one. */
const openKeys = ({ keys }: StoreContent, { key: store, keyPassword }: KeyStoreFiles, invalid: StoreErrorFactory) => {
  if (keys.length === 0)
    throw invalid(`${store.setting} has no private key`, "name the file with kdr's own key, not a truststore")
  const errors: unknown[] = []
  const passwords = unique([...compact([keyPassword.value, store.password.value]), ''])
  const opened = keys.flatMap((open) => {
    for (const password of passwords) {
      try {
        return [open(password)]
      } catch (error) {
        errors.push(error)
      }
    }
    return []
  })
  if (opened.length > 0) return opened

  const [cause] = errors
  if (hasCode(cause, 'unknown-cipher'))
    throw invalid(
      `the key of ${store.setting} has ${errorMessage(cause)}, which kdr does not know`,
      'encrypt it with AES or triple DES',
    )
  if (keyPassword.value === undefined)
    throw invalid(`the key of ${store.setting} needs a password, or is corrupted`, `set ${keyPassword.setting}`, cause)

  throw invalid(
    `${keyPassword.setting} does not open the key of ${store.setting}`,
    `check ${keyPassword.setting}`,
    cause,
  )
}

/** Returns the certificate followed by its issuers, which a store may have in any order. */
const buildChain = (leaf: X509Certificate, all: readonly X509Certificate[]): readonly X509Certificate[] => {
  const chain = new Set([leaf])
  // A loop over a Set also visits the items that it adds, so this follows the issuers up to the root.
  for (const certificate of chain) for (const other of all) if (certificate.checkIssued(other)) chain.add(other)
  return [...chain]
}

const CLIENT_AUTH_USAGE = '1.3.6.1.5.5.7.3.2'

const isFitForClient = ({ validTo, keyUsage }: X509Certificate): boolean =>
  Date.parse(validTo) > Date.now() && (keyUsage?.includes(CLIENT_AUTH_USAGE) ?? true)

/**
 * Returns the decrypted key and its certificate chain as PEM. If the store has several keys, it prefers one whose
 * certificate has not expired and allows client authentication. `invalid` builds the error that is thrown for a bad
 * store.
 */
export const readKeyStore = (
  files: KeyStoreFiles,
  invalid: StoreErrorFactory,
): Record<'cert' | 'key', string | null> => {
  const content = openStore(files.key, invalid)
  if (files.isKeyOptional === true && content.keys.length === 0 && content.certificates.length > 0)
    return { cert: null, key: null }

  const keys = openKeys(content, files, invalid)
  const { certificates } = files.cert === files.key ? content : openStore(files.cert, invalid)
  if (certificates.length === 0) throw noCertificateError(files.cert.setting, invalid)

  // Pair each key with the certificate that belongs to it (`own`).
  const pairs = keys.flatMap((key) =>
    certificates.filter((own) => own.checkPrivateKey(key)).map((own) => ({ key, own })),
  )
  const pair = pairs.find(({ own }) => isFitForClient(own)) ?? pairs[0]
  if (pair === undefined)
    throw invalid(
      `${files.key.setting} does not belong to ${files.cert === files.key ? 'its certificate' : files.cert.setting}`,
      'name the key that the certificate was made for',
    )

  return {
    cert: joinCertificates(buildChain(pair.own, certificates)),
    key: String(pair.key.export({ type: 'pkcs8', format: 'pem' })),
  }
}
