// Reads what the configuration file only refers to: certificates, keystores, and secrets. A secret is written as a
// reference, either `{ env: NAME }` or `{ file: PATH }`.
import { join, resolve } from 'node:path'
import { compact } from '../collections.ts'
import { hasCode, KdrError } from '../errors.ts'
import { advise, kdr, type Message } from '../model/advice.ts'
import { isKeytab } from '../model/connection.ts'
import { encodeBasicLogin } from '../model/secret-forms.ts'
import { readKeyStore, readTrustStore, type StoreFile, type StorePassword } from './keystores.ts'
import { readConfigFile } from './read-file.ts'
import type { SecretReference, TlsSection } from './schema.ts'

export interface SecretSource {
  readonly env: Readonly<Record<string, string | undefined>>
  /** Receives every secret before kdr prints anything. */
  readonly registerSecrets: (secrets: readonly string[]) => void
  /**
   * If given, a mistake in the certificates that a command can do without goes here as a warning. Otherwise it is an
   * error.
   */
  readonly warn?: (text: Message) => void
}

export interface TlsPem {
  readonly ca: string | null
  readonly cert: string | null
  readonly key: string | null
}

export interface UserCredentials {
  readonly username: string
  readonly password: string
}

/** Makes a path from the configuration absolute: `~` is the home folder, and other paths are relative to `base`. */
export const resolveConfigPath = (file: string, base: string, home: string | null): string =>
  home !== null && /^~(?:\/|$)/.test(file) ? join(home, file.slice(1)) : resolve(base, file)

const badReferenceError = (path: string, why: string, hint: Message, cause?: unknown): KdrError =>
  new KdrError(`${path} ${why}`, { code: 'bad-reference', exit: 'usage', hint, cause })

const readReferencedFile = (path: string, file: string, base: string, { env }: SecretSource): Buffer => {
  const full = resolveConfigPath(file, base, env['HOME'] || null)
  try {
    return readConfigFile(full)
  } catch (error) {
    throw badReferenceError(
      path,
      `refers to ${full}, which cannot be read${error instanceof KdrError ? `: ${error.message}` : ''}`,
      'create the file, or fix its permissions',
      error,
    )
  }
}

/**
 * Reads the secret of a reference, without its last line end, and registers it for redaction. A byte order mark stays
 * part of the secret: a passphrase with one may have encrypted a backup.
 */
const resolveSecret = (path: string, reference: SecretReference, base: string, request: SecretSource): string => {
  const value =
    'env' in reference
      ? request.env[reference.env]
      : String(readReferencedFile(path, reference.file, base, request)).replace(/\r?\n$/, '')
  if (value === undefined || value === '') {
    const why =
      'env' in reference
        ? `refers to $${reference.env}, which is not set`
        : `refers to ${reference.file}, which is empty`
    throw badReferenceError(path, why, advise`set it, then run ${kdr('config', 'check')}`)
  }
  request.registerSecrets([value])
  return value
}

/** The pairs of keys that cannot be used together, because both set the same thing. */
const EXCLUSIVE_TLS_KEYS = [
  ['ca', 'truststore'],
  ['cert', 'keystore'],
  ['key', 'keystore'],
] as const

/**
 * Returns the result of `read`. If `read` throws `bad-config` and the caller accepts warnings, this prints a warning
 * that ends with `consequence`, and returns `instead`.
 */
const tolerateMistake = <T>({ warn }: SecretSource, read: () => T, instead: T, consequence: string): T => {
  try {
    return read()
  } catch (error) {
    if (warn === undefined || !(error instanceof KdrError) || !hasCode(error, 'bad-config')) throw error
    warn(advise`${error.message}; ${error.hint}. Until then, ${consequence}`)
    return instead
  }
}

const NO_CLIENT_CERTIFICATE = { cert: null, key: null }
/**
 * TLS settings that trust no authority, so that every handshake fails. `ca: null` would trust the system's authorities.
 */
const TRUSTING_NOBODY = { ca: '\n', ...NO_CLIENT_CERTIFICATE }

/**
 * Reads the certificates and the key of a `tls` section as PEM. The files are opened now, because Node ignores
 * authorities that it cannot read, and the first connection would blame the server. Throws `bad-reference`,
 * `bad-config`.
 */
const resolveTls = (path: string, section: TlsSection, base: string, request: SecretSource): TlsPem => {
  const invalid = (why: string, hint: string, cause?: unknown) =>
    new KdrError(why, { code: 'bad-config', exit: 'usage', hint, cause })
  const conflictingKeys = EXCLUSIVE_TLS_KEYS.find((pair) => pair.every((key) => section[key] !== undefined))
  if (conflictingKeys !== undefined)
    throw invalid(`${path} has both ${conflictingKeys.join(' and ')}`, 'remove one of them')

  const readPassword = (key: `${'truststore' | 'keystore' | 'key'}Password`): StorePassword => {
    const [setting, reference] = [`${path}.${key}`, section[key]]
    return { setting, value: reference === undefined ? undefined : resolveSecret(setting, reference, base, request) }
  }

  const readStore = (
    key: 'ca' | 'cert' | 'key' | 'truststore' | 'keystore',
    password: StorePassword,
  ): StoreFile | null => {
    const [setting, file] = [`${path}.${key}`, section[key]]
    return file === undefined ? null : { setting, bytes: readReferencedFile(setting, file, base, request), password }
  }

  const [ofTruststore, ofKeystore] = [readPassword('truststorePassword'), readPassword('keystorePassword')]
  const trusted = readStore('truststore', ofTruststore) ?? readStore('ca', ofTruststore)
  const readAuthorities = () => (trusted === null ? null : readTrustStore(trusted, invalid))

  // An empty CA file, or a certificate without its key, causes only a warning: Node treats these as if they were not
  // set.
  const ca =
    section.ca !== undefined && trusted?.bytes.length === 0
      ? tolerateMistake(request, readAuthorities, null, "kdr trusts the system's authorities")
      : readAuthorities()
  const [cert, key] = [readStore('cert', ofKeystore), readStore('keystore', ofKeystore) ?? readStore('key', ofKeystore)]

  const readClientCertificate = (): Omit<TlsPem, 'ca'> => {
    if (key === null && cert !== null) throw invalid(`${path} has cert, but no key`, `set ${path}.key`)
    if (key === null) return NO_CLIENT_CERTIFICATE
    return readKeyStore({ cert: cert ?? key, key, keyPassword: readPassword('keyPassword') }, invalid)
  }

  const lacksCertOrKey =
    (section.cert === undefined) !== (section.key === undefined) && section.keyPassword === undefined
  const client = lacksCertOrKey
    ? tolerateMistake(request, readClientCertificate, NO_CLIENT_CERTIFICATE, 'kdr shows no client certificate')
    : readClientCertificate()
  request.registerSecrets(compact([client.key]))
  return { ca, ...client }
}

export type ReferenceResolver = ReturnType<typeof createReferenceResolver>

/**
 * Returns a function that takes the path of a section, such as `clusters.prod.kafka`, and gives readers for its
 * secrets, logins and certificates. The path appears in their errors. Relative files begin at the folder `base`.
 */
export const createReferenceResolver = (base: string, request: SecretSource) => (path: string) => ({
  secret: (key: string, reference: SecretReference): string =>
    resolveSecret(`${path}.${key}`, reference, base, request),
  user: ({
    username,
    password,
  }: {
    readonly username: string
    readonly password: SecretReference
  }): UserCredentials => {
    const resolved = resolveSecret(`${path}.password`, password, base, request)
    // Also hide the Base64 form that HTTP basic authentication sends.
    request.registerSecrets([encodeBasicLogin(username, resolved)])
    return { username, password: resolved }
  },
  /** Returns the absolute path of a file that a library opens later. It must be readable now. */
  file: (key: string, file: string): string => {
    const bytes = readReferencedFile(`${path}.${key}`, file, base, request)
    if (key === 'keytab' && !isKeytab(bytes))
      throw badReferenceError(`${path}.${key}`, 'is not a keytab', 'name a file that klist -k can list')
    return resolveConfigPath(file, base, request.env['HOME'] || null)
  },
  pem: (section: TlsSection): TlsPem => resolveTls(path, section, base, request),
  /** Reads TLS for a service beside Kafka. A mistake only warns, so that commands without that service still work. */
  servicePem: (section: TlsSection): TlsPem =>
    tolerateMistake(
      request,
      () => resolveTls(path, section, base, request),
      TRUSTING_NOBODY,
      'kdr cannot reach this service over TLS',
    ),
})
