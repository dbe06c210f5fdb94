// Reads a client.properties file, the file that Kafka's own tools take with --command-config. kdr uses only its
// addresses, its TLS settings and its login. It also understands the keys of librdkafka. Error messages name keys, but
// never values that may be secret.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { compact } from '../collections.ts'
import { errorMessage, usageError } from '../errors.ts'
import type { KafkaLogin } from '../model/connection.ts'
import { decodeJavaProperties } from '../model/formats/java-properties.ts'
import { type ClientPropertiesReader, readSaslLogin } from './client-login.ts'
import {
  clientConfigError,
  escapeLibrdkafkaSecrets,
  hasLibrdkafkaKeys,
  openClientSources,
  parsePropertiesFile,
  readJaasFile,
  translateLibrdkafkaLogin,
  withConfigProviders,
} from './client-sources.ts'
import { readKeyStore, readTrustStore, type StoreFile, type StorePassword } from './keystores.ts'
import type { ClusterSettings, ConfigRequest, MovedFile } from './load.ts'
import { readConfigFile } from './read-file.ts'
import { rereadOnChange, viewLatest } from './renewed-files.ts'
import { protocolHasSasl, protocolHasTls, requireBootstrap, SECURITY_PROTOCOLS } from './schema.ts'

/**
 * Reads the password of a keystore or truststore. If it is a plain word, such as the name of the company, it is not
 * registered as a secret: kdr never prints it, and hiding that word everywhere would damage names in commands and
 * journals.
 */
const readStorePassword = ({ get, registerSecrets }: ClientPropertiesReader, setting: string): StorePassword => {
  const value = get(setting)
  if (value !== undefined && !/^[a-z]+$/.test(value)) registerSecrets([value])
  return { setting, value }
}

/** Reads the first of these settings that the file has. One that ends in `.location` is a path; others are PEM text. */
const findKeyStoreFile = (
  properties: ClientPropertiesReader,
  settings: readonly string[],
  password: string,
): StoreFile | null => {
  const { get, readFile } = properties
  for (const setting of settings) {
    const value = get(setting)
    if (value === undefined) continue
    const bytes = setting.endsWith('.location') ? readFile(value, setting) : Buffer.from(value)
    return { setting, bytes, password: readStorePassword(properties, password) }
  }
  return null
}

/** Reads librdkafka's `ssl.ca.location`: a file, a folder of certificates, or `probe` for those of the system. */
const findLibrdkafkaTrustStore = (properties: ClientPropertiesReader): StoreFile | null => {
  const setting = 'ssl.ca.location'
  const location = properties.get(setting)
  if (location === undefined || location === 'probe') return null
  const files = properties.listFolder(location)
  if (files.length === 0) return findKeyStoreFile(properties, [setting], 'ssl.truststore.password')
  const bytes = Buffer.concat(files.map((file) => properties.readFile(file, setting)))
  return { setting, bytes, password: { setting, value: undefined } }
}

/**
 * Reads the truststore of the Java options, which Kafka's tools use by default. As in Java, a missing one is ignored.
 */
const findJavaTrustStore = ({ javaProperty, locateFile, readFile }: ClientPropertiesReader): StoreFile | null => {
  const [setting, password] = ['javax.net.ssl.trustStore', 'javax.net.ssl.trustStorePassword']
  const location = javaProperty(setting)
  if (location === undefined || !existsSync(locateFile(location))) return null
  return { setting, bytes: readFile(location, setting), password: { setting: password, value: javaProperty(password) } }
}

const TRUSTSTORE_SETTINGS = ['ssl.truststore.certificates', 'ssl.truststore.location', 'ssl.ca.pem']
const KEY_SETTINGS = ['ssl.keystore.key', 'ssl.keystore.location', 'ssl.key.location', 'ssl.key.pem']
const CERTIFICATE_SETTINGS = ['ssl.keystore.certificate.chain', 'ssl.certificate.location', 'ssl.certificate.pem']

const readClientCertificate = (properties: ClientPropertiesReader): Record<'cert' | 'key', string | null> => {
  const key = findKeyStoreFile(properties, KEY_SETTINGS, 'ssl.keystore.password')
  const cert = findKeyStoreFile(properties, CERTIFICATE_SETTINGS, 'ssl.keystore.password')
  if (key === null && cert !== null)
    throw properties.invalid(`${cert.setting} has no private key beside it`, `set one of ${KEY_SETTINGS.join(', ')}`)
  if (key === null) return { cert: null, key: null }
  const keyPassword = readStorePassword(properties, 'ssl.key.password')
  // Java accepts a keystore without a key, and many files name their truststore as the keystore too.
  const isKeyOptional = key.setting === 'ssl.keystore.location'
  const clientCertificate = readKeyStore({ cert: cert ?? key, key, keyPassword, isKeyOptional }, properties.invalid)
  properties.registerSecrets(compact([clientCertificate.key]))
  return clientCertificate
}

const HOST_CHECK_SETTING = 'ssl.endpoint.identification.algorithm'

const readTlsSettings = (properties: ClientPropertiesReader): NonNullable<ClusterSettings['tls']> => {
  const { get, has, invalid } = properties
  const trusted =
    findKeyStoreFile(properties, TRUSTSTORE_SETTINGS, 'ssl.truststore.password') ??
    findLibrdkafkaTrustStore(properties) ??
    findJavaTrustStore(properties)
  // As in Kafka, an empty value turns off the check of the host name. So does librdkafka's `none`.
  const anyHost = has(HOST_CHECK_SETTING) && (get(HOST_CHECK_SETTING) ?? 'none').toLowerCase() === 'none'
  return {
    ca: trusted === null ? null : readTrustStore(trusted, invalid),
    ...readClientCertificate(properties),
    ...(anyHost ? { anyHost } : {}),
  }
}

/** If the file has one of these librdkafka keys, it has its own login, and kdr does not look for a JAAS file. */
const LIBRDKAFKA_LOGIN_SETTINGS = [
  'sasl.username',
  'sasl.mechanisms',
  'sasl.kerberos.keytab',
  'sasl.oauthbearer.client.id',
]

/**
 * Reads the login from `sasl.jaas.config`, else from the JAAS file that the Java options name, else from librdkafka's
 * keys. Error messages name the place that the login came from.
 */
const readLogin = (properties: ClientPropertiesReader, librdkafka: boolean): KafkaLogin => {
  const { get, invalid } = properties
  // Kafka's own default is GSSAPI.
  const mechanism = (get('sasl.mechanism') ?? get('sasl.mechanisms') ?? 'GSSAPI').toUpperCase()
  const inlineJaas = get('sasl.jaas.config')
  const hasOwnLogin = inlineJaas !== undefined || LIBRDKAFKA_LOGIN_SETTINGS.some(properties.has)
  const jaasFile = hasOwnLogin ? null : readJaasFile(mechanism, properties)
  const module =
    inlineJaas ?? jaasFile?.module ?? (librdkafka ? translateLibrdkafkaLogin(mechanism, get, properties) : undefined)

  // `readSaslLogin` knows only Java's two keys. Give it a reader in which they have the values from above.
  const resolvedSettings = new Map([
    ['sasl.mechanism', mechanism],
    ['sasl.jaas.config', module],
  ])
  const nameJaasFile = (text: string): string =>
    jaasFile === null ? text : text.replaceAll('sasl.jaas.config', `KafkaClient in ${jaasFile.file}`)
  const reader: ClientPropertiesReader = {
    ...properties,
    get: (key) => resolvedSettings.get(key) ?? get(key),
    invalid: (why, hint, cause) => invalid(nameJaasFile(why), nameJaasFile(hint), cause),
  }

  // `spelling` lets later error messages name a setting as the operator has written it.
  const withoutFile = librdkafka ? 'librdkafka' : 'java'
  return { ...readSaslLogin(reader, readTlsSettings), spelling: jaasFile === null ? withoutFile : 'jaas-file' }
}

/** The settings that are checked for quotes and comments, which Java would keep as parts of the value. */
const SINGLE_WORD_SETTINGS = ['security.protocol', 'sasl.mechanism', 'sasl.mechanisms', 'bootstrap.servers']

const requireBareValues = ({ get, invalid }: ClientPropertiesReader): void => {
  const setting = SINGLE_WORD_SETTINGS.find((key) => /^["'“‘]|\s#/.test(get(key) ?? ''))
  if (setting !== undefined)
    throw invalid(
      `${setting} has quotes or a comment, which a properties file takes as part of the value`,
      "remove them from every line; Kafka's tools refuse them, too",
    )
}

export interface ClientProperties extends Required<Pick<ClusterSettings, 'tls' | 'sasl' | 'clientInputs'>> {
  /** The absolute path of the file. */
  readonly path: string
  readonly protocol: string
  /** bootstrap.servers; null if the file has none. */
  readonly bootstrap: string | null
}

const readClientPropertiesText = (path: string): string => {
  try {
    return decodeJavaProperties(readConfigFile(path))
  } catch (error) {
    throw clientConfigError(`cannot read ${path}: ${errorMessage(error)}`, 'check the path and its permissions', error)
  }
}

type ClientPropertiesRequest = Pick<ConfigRequest, 'cwd' | 'env' | 'registerSecrets'>

const parseClientProperties = (
  file: string,
  request: ClientPropertiesRequest,
  moved: readonly MovedFile[],
): ClientProperties => {
  const { cwd, registerSecrets } = request
  const path = resolve(cwd, file)
  const all = parsePropertiesFile(escapeLibrdkafkaSecrets(readClientPropertiesText(path)), path)
  const sources = openClientSources(path, request, moved)
  const get = withConfigProviders(all, sources)
  const properties: ClientPropertiesReader = { ...sources, path, cwd, registerSecrets, get, has: (key) => all.has(key) }
  requireBareValues(properties)

  const protocol = (get('security.protocol') ?? 'PLAINTEXT').toUpperCase()
  if (!SECURITY_PROTOCOLS.includes(protocol))
    throw sources.invalid(
      `security.protocol is none of ${SECURITY_PROTOCOLS.join(', ')}`,
      'the brokers have it in listener.security.protocol.map',
    )

  const librdkafka = hasLibrdkafkaKeys(all)
  const bootstrap = get('bootstrap.servers') ?? get('metadata.broker.list') ?? null
  const tls = protocolHasTls(protocol) ? readTlsSettings(properties) : null
  const sasl = protocolHasSasl(protocol) ? readLogin(properties, librdkafka) : null
  return { path, protocol, bootstrap, tls, sasl, clientInputs: { ...sources.listUsed(), librdkafka } }
}

/**
 * Reads a client.properties. The returned `tls` and `sasl` are live: they show later changes of this file and of the
 * files that it names, as long as the protocol and the mechanism stay the same. `moved` maps paths in the file to their
 * location on this machine. Throws `bad-client-config` for a mistake in the file.
 */
export const readClientProperties = (
  file: string,
  request: ClientPropertiesRequest,
  moved: readonly MovedFile[] = [],
): ClientProperties => {
  const readLatest = rereadOnChange(() => parseClientProperties(file, request, moved))
  const first = readLatest()
  const { tls, sasl } = first
  const readLatestLogin = (): KafkaLogin | null => {
    const latest = readLatest().sasl
    return latest?.mechanism === sasl?.mechanism ? latest : null
  }

  return {
    ...first,
    tls: tls && viewLatest(() => readLatest().tls ?? tls),
    sasl: sasl && viewLatest(() => readLatestLogin() ?? sasl),
  }
}

/**
 * Returns the connection settings of a cluster that uses this file. `bootstrap` has the addresses of a flag or of the
 * configuration, and names their source for errors. Without it, the file's own addresses are used. Throws a usage error
 * if an address has another protocol than the file.
 */
export const toKafkaAccess = (
  { path, protocol, tls, sasl, clientInputs, bootstrap: fileBootstrap }: ClientProperties,
  bootstrap?: { readonly text: string; readonly source: string },
): Required<Pick<ClusterSettings, 'bootstrap' | 'tls' | 'sasl' | 'commandConfig' | 'clientInputs'>> => {
  const { text, source } = bootstrap ?? { text: fileBootstrap, source: `bootstrap.servers in ${path}` }
  const listeners = text === null ? [] : requireBootstrap(text, source)
  const other = listeners.find((listener) => listener.protocol !== null && listener.protocol !== protocol)
  if (other !== undefined)
    throw usageError(
      `${source} names ${other.protocol}, but security.protocol in ${path} is ${protocol}`,
      'use the same protocol in both',
    )
  return { bootstrap: listeners.map(({ address }) => address), tls, sasl, commandConfig: path, clientInputs }
}
