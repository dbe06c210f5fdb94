// Reads a client.properties file, as Kafka's own tools take it with --command-config: how to log in, and over which
// connection. Other settings of the file do not concern kdr. Messages name keys, never values that may be secret.
import { createPrivateKey } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { compact, omitUndefined } from '../collections.ts'
import { errorMessage, KdrError } from '../errors.ts'
import type { KafkaLogin } from '../model/connection.ts'
import { shellQuote } from '../model/escaping.ts'
import { decodeJavaProperties, parseJavaProperties } from '../model/java-properties.ts'
import type { ClusterSettings, ConfigRequest } from './load.ts'
import { protocolHasSasl, protocolHasTls, SECURITY_PROTOCOLS } from './schema.ts'

interface ClientPropertiesReader extends Pick<ConfigRequest, 'cwd' | 'registerSecrets'> {
  readonly path: string
  /** The trimmed value of a key, as Kafka takes it; undefined if it is missing or empty. */
  readonly get: (key: string) => string | undefined
  readonly has: (key: string) => boolean
  /** The error for a mistake in the file. */
  readonly invalid: (why: string, hint: string, cause?: unknown) => KdrError
}

const clientConfigError = (message: string, hint: string, cause?: unknown): KdrError =>
  new KdrError(message, { code: 'bad-client-config', exit: 'usage', hint, cause })

const readClientFile = (path: string, what: string): Uint8Array => {
  try {
    return readFileSync(path)
  } catch (error) {
    throw clientConfigError(`cannot read ${what}: ${errorMessage(error)}`, 'check the path and its permissions', error)
  }
}

// Reads `sasl.jaas.config`, as in `…PlainLoginModule required username="kdr" password="…";`.

/** Comments, quoted texts, signs and words, as Kafka's tokenizer splits them. */
const JAAS_TOKEN_PATTERN =
  /\/\/[^\n]*|\/\*[\s\S]*?\*\/|"((?:\\[\s\S]|[^"\\])*)"|'((?:\\[\s\S]|[^'\\])*)'|([=;])|([^\s"'=;]+)/g

const JAAS_ESCAPES: Readonly<Record<string, string>> = {
  n: '\n',
  t: '\t',
  r: '\r',
  b: '\b',
  f: '\f',
  a: '\x07',
  v: '\v',
}
const unescapeJaas = (text: string): string =>
  text.replace(/\\([\s\S])/g, (_, character: string) => JAAS_ESCAPES[character] ?? character)

interface JaasConfig {
  /** Without its package: `PlainLoginModule`. */
  readonly module: string
  readonly options: ReadonlyMap<string, string>
}

/** null if the text is no login module with options. */
export const parseJaas = (text: string): JaasConfig | null => {
  const tokens = Array.from(text.matchAll(JAAS_TOKEN_PATTERN)).flatMap(([all, double, single, sign, word]) => {
    const quoted = double ?? single
    if (quoted !== undefined) return [{ value: unescapeJaas(quoted), sign: false }]
    return sign === undefined && word === undefined ? [] : [{ value: all, sign: sign !== undefined }]
  })
  const [module, control, ...rest] = tokens
  const end = rest.findIndex(({ sign, value }) => sign && value === ';')
  if (module === undefined || module.sign || control === undefined || control.sign || end < 0 || end % 3 !== 0)
    return null
  const options = new Map<string, string>()
  for (let at = 0; at < end; at += 3) {
    const [key, equals, value] = rest.slice(at, at + 3)
    if (key === undefined || key.sign || equals?.sign !== true || value === undefined || value.sign) return null
    options.set(key.value, value.value)
  }
  return { module: module.value.replace(/^.*\./, ''), options }
}

const PASSWORD_MECHANISMS = {
  PLAIN: 'plain',
  'SCRAM-SHA-256': 'scram-sha-256',
  'SCRAM-SHA-512': 'scram-sha-512',
} as const
const SUPPORTED_MECHANISMS = [...Object.keys(PASSWORD_MECHANISMS), 'OAUTHBEARER', 'AWS_MSK_IAM']

const EXTENSION_PATTERN = /^extension_/

/** Kafka's own keys, those of Kafka 4.1, and those of Strimzi's login module. */
const readOAuthLogin = (
  { get, invalid, registerSecrets }: ClientPropertiesReader,
  options: JaasConfig['options'],
): KafkaLogin => {
  const url = get('sasl.oauthbearer.token.endpoint.url') ?? options.get('oauth.token.endpoint.uri')
  const clientId =
    get('sasl.oauthbearer.client.credentials.client.id') ?? options.get('clientId') ?? options.get('oauth.client.id')
  const clientSecret =
    get('sasl.oauthbearer.client.credentials.client.secret') ??
    options.get('clientSecret') ??
    options.get('oauth.client.secret')
  const scope = get('sasl.oauthbearer.scope') ?? options.get('scope') ?? options.get('oauth.scope') ?? null
  const extensions = Object.fromEntries(
    [...options].flatMap(([key, value]) =>
      EXTENSION_PATTERN.test(key) ? [[key.replace(EXTENSION_PATTERN, ''), value]] : [],
    ),
  )
  const token = options.get('oauth.access.token')
  if (token !== undefined) return { mechanism: 'oauthbearer', token: () => token, extensions }
  if (url === undefined || clientId === undefined || clientSecret === undefined)
    throw invalid(
      'has no token server with a client id and secret',
      'set sasl.oauthbearer.token.endpoint.url, and clientId and clientSecret in sasl.jaas.config',
    )
  if (!/^https?:/i.test(url))
    throw invalid('sasl.oauthbearer.token.endpoint.url is not http', 'kdr asks a server for the token')
  registerSecrets([clientSecret])
  return { mechanism: 'oauthbearer', server: { url, ca: null, clientId, clientSecret, scope }, extensions }
}

const readSaslLogin = (properties: ClientPropertiesReader): KafkaLogin => {
  const { get, invalid, registerSecrets } = properties
  const text = get('sasl.jaas.config')
  const jaas = text === undefined ? null : parseJaas(text)
  const secrets = [...(jaas?.options ?? [])].flatMap(([key, value]) =>
    /^(?:username|clientId|scope|awsProfileName)$/i.test(key) ? [] : [value],
  )
  registerSecrets(compact([text, ...secrets.filter((value) => value !== '')]))
  // Kafka's own default is GSSAPI.
  const mechanismName = get('sasl.mechanism') ?? 'GSSAPI'
  if (!SUPPORTED_MECHANISMS.includes(mechanismName))
    throw invalid(
      `sasl.mechanism ${mechanismName}${mechanismName === 'GSSAPI' ? ' (Kerberos)' : ''} is not supported`,
      `kdr knows ${SUPPORTED_MECHANISMS.join(', ')}`,
    )
  if (mechanismName === 'AWS_MSK_IAM')
    return { mechanism: 'aws-msk-iam', region: null, profile: jaas?.options.get('awsProfileName') ?? null }
  if (mechanismName === 'OAUTHBEARER') return readOAuthLogin(properties, jaas?.options ?? new Map())
  const mechanism = PASSWORD_MECHANISMS[mechanismName as keyof typeof PASSWORD_MECHANISMS]
  if (text === undefined)
    throw invalid('sasl.jaas.config is missing', `it has the user and the password for ${mechanismName}`)
  if (jaas === null)
    throw invalid(
      'sasl.jaas.config is not valid',
      'write it as org.apache.kafka.common.security.….LoginModule required username="…" password="…";',
    )
  const [username, password] = [jaas.options.get('username'), jaas.options.get('password')]
  if (username === undefined || password === undefined)
    throw invalid(
      `sasl.jaas.config has no ${username === undefined ? 'username' : 'password'}`,
      `${mechanismName} needs both`,
    )
  if (jaas.options.get('tokenauth') === 'true')
    throw invalid('delegation tokens (tokenauth) are not supported', 'log in with a user and a password')
  return { mechanism, username, password }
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
