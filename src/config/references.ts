// Resolves the references of a configuration: files, and secrets in files or in the environment.
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { KdrError, usageError } from '../errors.ts'
import type { SecretReference } from './schema.ts'

export interface SecretSource {
  readonly env: Readonly<Record<string, string | undefined>>
  /** Receives every secret before kdr prints anything. */
  readonly registerSecrets: (secrets: readonly string[]) => void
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

/** Makes a path of the file absolute: `~` is the home folder, other paths are relative to `base`. */
export const resolveConfigPath = (file: string, base: string, home: string | null): string =>
  home !== null && /^~(?:\/|$)/.test(file) ? join(home, file.slice(1)) : resolve(base, file)

const badReferenceError = (path: string, why: string, hint: string, cause?: unknown): KdrError =>
  new KdrError(`${path} ${why}`, { code: 'bad-reference', exit: 'usage', hint, cause })

const readReferencedFile = (path: string, file: string, base: string, { env }: SecretSource): string => {
  const full = resolveConfigPath(file, base, env['HOME'] || null)
  try {
    return readFileSync(full, 'utf8')
  } catch (error) {
    throw badReferenceError(
      path,
      `refers to ${full}, which cannot be read`,
      'create the file, or fix its permissions',
      error,
    )
  }
}

/** Reads the secret of a reference, without its last line end, and registers it for redaction. */
const resolveSecret = (path: string, reference: SecretReference, base: string, request: SecretSource): string => {
  const value =
    'env' in reference
      ? request.env[reference.env]
      : readReferencedFile(path, reference.file, base, request).replace(/\r?\n$/, '')
  if (value === undefined || value === '') {
    const why =
      'env' in reference
        ? `refers to $${reference.env}, which is not set`
        : `refers to ${reference.file}, which is empty`
    throw badReferenceError(path, why, 'set it, then run kdr config check')
  }
  request.registerSecrets([value])
  return value
}

export type ReferenceResolver = ReturnType<typeof createReferenceResolver>

/** Reads the secrets, logins and PEM files that the section at `path` refers to. */
export const createReferenceResolver = (base: string, request: SecretSource) => (path: string) => ({
  secret: (key: string, reference: SecretReference): string =>
    resolveSecret(`${path}.${key}`, reference, base, request),
  user: ({
    username,
    password,
  }: {
    readonly username: string
    readonly password: SecretReference
  }): UserCredentials => ({
    username,
    password: resolveSecret(`${path}.password`, password, base, request),
  }),
  pem: (value: Readonly<Partial<Record<keyof TlsPem, string | undefined>>>): TlsPem => {
    const read = (key: keyof TlsPem) =>
      value[key] === undefined ? null : readReferencedFile(`${path}.${key}`, value[key], base, request)
    const key = read('key')
    if (key !== null) request.registerSecrets([key])
    return { ca: read('ca'), cert: read('cert'), key }
  },
})

// Whether Node can use the certificates and the key of a configuration. It ignores a file of authorities that it cannot
// read, so only the first connection would fail, with an error about the server.

const badPemError = (path: string, why: string) => usageError(`${path} ${why}`, 'give a PEM file', 'bad-config')

const parseCertificate = (path: string, text: string): X509Certificate => {
  try {
    return new X509Certificate(text)
  } catch {
    throw badPemError(path, 'is not a PEM certificate; export it from a Java keystore with keytool -exportcert -rfc')
  }
}

const parsePrivateKey = (path: string, text: string): KeyObject => {
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED/.test(text))
    throw badPemError(path, 'is encrypted, and the configuration has no setting for its passphrase')
  try {
    return createPrivateKey(text)
  } catch {
    throw badPemError(path, 'is not a PEM private key')
  }
}

/** `path`: the setting that has `ca`, `cert` and `key`. Throws `bad-config`. */
export const validateTlsPem = (path: string, { ca = null, cert = null, key = null }: Partial<TlsPem>): void => {
  if (ca !== null) parseCertificate(`${path}.ca`, ca)
  const certificate = cert === null ? null : parseCertificate(`${path}.cert`, cert)
  const privateKey = key === null ? null : parsePrivateKey(`${path}.key`, key)
  if (privateKey !== null && certificate?.checkPrivateKey(privateKey) === false)
    throw badPemError(`${path}.key`, `does not belong to ${path}.cert`)
}
