// Reads a client.properties file, as Kafka's own tools take it with --command-config: how to log in, and over which
// connection. Other settings of the file do not concern kdr. Messages name keys, never values that may be secret.
import { createPrivateKey } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { compact, omitUndefined } from '../collections.ts'
import { errorMessage, KdrError } from '../errors.ts'
import { shellQuote } from '../model/escaping.ts'
import { decodeJavaProperties, parseJavaProperties } from '../model/java-properties.ts'
import { type ClientPropertiesReader, readSaslLogin } from './client-login.ts'
import type { ClusterSettings, ConfigRequest } from './load.ts'
import { protocolHasSasl, protocolHasTls, SECURITY_PROTOCOLS } from './schema.ts'

const clientConfigError = (message: string, hint: string, cause?: unknown): KdrError =>
  new KdrError(message, { code: 'bad-client-config', exit: 'usage', hint, cause })

const readClientFile = (path: string, what: string): Uint8Array => {
  try {
    return readFileSync(path)
  } catch (error) {
    throw clientConfigError(`cannot read ${what}: ${errorMessage(error)}`, 'check the path and its permissions', error)
  }
}

// The certificates and the key of a client.properties file, as PEM texts. Kafka accepts them on one line, with blanks
// for line ends.

const PEM_BLOCK_PATTERN = /-+BEGIN ([A-Z0-9 ]+)-+([\s\S]*?)-+END \1-+/g

/** The blocks of this kind, each with lines as OpenSSL wants them. */
const extractPemBlocks = (text: string, kind: RegExp): readonly string[] =>
  Array.from(text.matchAll(PEM_BLOCK_PATTERN)).flatMap(([, name = '', body = '']) => {
    if (!kind.test(name)) return []
    // Headers such as `Proc-Type: 4,ENCRYPTED` come before an empty line.
    const headers = /^\s*((?:[A-Za-z0-9-]+: [^\n]*\n)+)\s*\n/.exec(body)?.[1] ?? ''
    const base64 = body.slice(headers === '' ? 0 : body.indexOf(headers) + headers.length).replaceAll(/\s+/g, '')
    const lines = base64.match(/.{1,64}/g) ?? []
    return [
      `-----BEGIN ${name}-----\n${headers === '' ? '' : `${headers}\n`}${lines.join('\n')}\n-----END ${name}-----\n`,
    ]
  })

/** null if the text has none. */
const extractCertificates = (text: string): string | null => extractPemBlocks(text, /CERTIFICATE$/).join('') || null

/** The kind of a binary store by its first bytes; null for text. */
const detectKeystoreKind = (bytes: Uint8Array): 'JKS' | 'PKCS12' | null => {
  if (bytes[0] === 0xfe && bytes[1] === 0xed) return 'JKS'
  return bytes[0] === 0x30 && (bytes[1] ?? 0) >= 0x80 ? 'PKCS12' : null
}

/** How to write a Java store as PEM. `keytool` and `openssl` ask for the password. */
const PEM_CONVERSIONS = {
  truststore: (store: string) => `keytool -list -rfc -keystore ${shellQuote(store)} > truststore.pem`,
  keystore: (store: string, kind: 'JKS' | 'PKCS12') =>
    kind === 'PKCS12'
      ? `openssl pkcs12 -in ${shellQuote(store)} -nodes -out keystore.pem`
      : `keytool -importkeystore -srckeystore ${shellQuote(store)} -destkeystore keystore.p12 -deststoretype ` +
        'PKCS12 && openssl pkcs12 -in keystore.p12 -nodes -out keystore.pem',
}

/** The PEM text of a store file; null if the file names none. */
const readPemStore = (
  { path, cwd, get, invalid }: ClientPropertiesReader,
  name: 'truststore' | 'keystore',
): string | null => {
  const location = get(`ssl.${name}.location`)
  if (location === undefined) return null
  const store = resolve(cwd, location)
  const bytes = readClientFile(store, `ssl.${name}.location of ${path}`)
  const kind = detectKeystoreKind(bytes)
  if (kind === null) return Buffer.from(bytes).toString('utf8')
  throw invalid(
    `ssl.${name}.location is a ${kind} file, which kdr does not read`,
    `write it as PEM: ${PEM_CONVERSIONS[name](store, kind)}. ` +
      `Then set ssl.${name}.type=PEM and ssl.${name}.location=${name}.pem; Kafka's tools read that, too`,
  )
}

/** The private key without its passphrase; null if the text has none. */
const readKeystoreKey = ({ get, invalid, registerSecrets }: ClientPropertiesReader, text: string): string | null => {
  const passphrase = get('ssl.key.password')
  registerSecrets(compact([passphrase]))
  const [stored] = extractPemBlocks(text, /PRIVATE KEY$/)
  if (stored === undefined) return null
  try {
    const key = String(
      createPrivateKey(omitUndefined({ key: stored, passphrase })).export({ type: 'pkcs8', format: 'pem' }),
    )
    registerSecrets([key])
    return key
  } catch (error) {
    throw invalid('the private key of the keystore cannot be read', 'check ssl.key.password', error)
  }
}

const readTlsSettings = (properties: ClientPropertiesReader): NonNullable<ClusterSettings['tls']> => {
  const { get, has, invalid } = properties
  const trusted = get('ssl.truststore.certificates') ?? readPemStore(properties, 'truststore')
  const ca = trusted === null ? null : extractCertificates(trusted)
  if (trusted !== null && ca === null)
    throw invalid('the truststore has no certificate', 'it must have lines such as -----BEGIN CERTIFICATE-----')
  const store = get('ssl.keystore.key') === undefined ? readPemStore(properties, 'keystore') : null
  const [chain, key] =
    store === null ? [get('ssl.keystore.certificate.chain'), get('ssl.keystore.key')] : [store, store]
  const keystore = {
    cert: chain === undefined ? null : extractCertificates(chain),
    key: key === undefined ? null : readKeystoreKey(properties, key),
  }
  if ((keystore.cert === null) !== (keystore.key === null) || (store !== null && keystore.key === null))
    throw invalid(
      `the keystore has no ${keystore.key === null ? 'private key' : 'certificate'}`,
      'it needs both, as PEM',
    )
  const anyHost =
    has('ssl.endpoint.identification.algorithm') && get('ssl.endpoint.identification.algorithm') === undefined
  return { ca, ...keystore, ...(anyHost ? { anyHost } : {}) }
}

export interface ClientProperties extends Pick<ClusterSettings, 'tls' | 'sasl'> {
  /** Absolute. */
  readonly path: string
  readonly protocol: string
  /** bootstrap.servers; null if the file has none. */
  readonly bootstrap: string | null
}

/** `file` as the operator typed it. Throws `bad-client-config` (exit 2). */
export const readClientProperties = (
  file: string,
  { cwd, registerSecrets }: Pick<ConfigRequest, 'cwd' | 'registerSecrets'>,
): ClientProperties => {
  const path = resolve(cwd, file)
  const invalid: ClientPropertiesReader['invalid'] = (why, hint, cause) =>
    clientConfigError(`${path}: ${why}`, hint, cause)
  const bytes = readClientFile(path, path)
  let all: ReadonlyMap<string, string>
  try {
    all = parseJavaProperties(decodeJavaProperties(bytes))
  } catch (error) {
    throw invalid(errorMessage(error), 'write \\\\ for a backslash, as in every properties file', error)
  }
  const get = (key: string): string | undefined => all.get(key)?.trim() || undefined
  const properties: ClientPropertiesReader = { path, cwd, registerSecrets, get, has: (key) => all.has(key), invalid }
  const variable = [...all].find(([, value]) => /\$\{[^}]+:[^}]*\}/.test(value))
  if (get('config.providers') !== undefined && variable !== undefined)
    throw invalid(
      `${variable[0]} refers to a config provider, which kdr does not support`,
      'write the value into the file',
    )
  const protocol = (get('security.protocol') ?? 'PLAINTEXT').toUpperCase()
  if (!SECURITY_PROTOCOLS.includes(protocol))
    throw invalid(
      `security.protocol is none of ${SECURITY_PROTOCOLS.join(', ')}`,
      'the brokers have it in listener.security.protocol.map',
    )
  return {
    path,
    protocol,
    bootstrap: get('bootstrap.servers') ?? null,
    tls: protocolHasTls(protocol) ? readTlsSettings(properties) : null,
    sasl: protocolHasSasl(protocol) ? readSaslLogin(properties) : null,
  }
}
