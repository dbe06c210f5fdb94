// Resolves the `backup` settings of the configuration, and the location of the store. A cluster's own settings override
// the general ones.
import { omitUndefined } from '../collections.ts'
import { type KdrError, usageError } from '../errors.ts'
import { formatInstant, type Instant, type Millis, toInstantOrNull } from '../units.ts'
import { type ConfigRequest, findClusterSection, getConfigBaseDir, type LoadedConfig } from './load.ts'
import { createReferenceResolver, resolveConfigPath } from './references.ts'
import type { BackupSection } from './section-schemas.ts'
import type { ListenAddress } from './value-schemas.ts'

/** The names that each service allows for a bucket or container. */
const BUCKET_NAME_PATTERNS = {
  s3: /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/,
  gs: /^[a-z0-9][a-z0-9._-]{1,220}[a-z0-9]$/,
  az: /^(?!.*--)[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$/,
} as const

export type BucketScheme = keyof typeof BUCKET_NAME_PATTERNS

/**
 * Matches a bucket's URL. kdr appends the time of --store-as-of as `?as-of=…`, so that it goes wherever the URL is
 * passed.
 */
const BUCKET_URL_PATTERN = /^(s3|gs|az):\/\/([^/?]+)(?:\/(.*?))?(?:\?as-of=(.*))?$/

/**
 * Matches a location that is meant to be remote. As for git and scp, that is one with a colon before the first slash;
 * `s3//bucket` has only lost its colon. Such a location must never become a local folder, because the backups would
 * then be on the machine that may be lost in the disaster.
 */
const REMOTE_PATTERN = /^[^/]*:|^(s3|gs|az)\/\//i

/** The hints for locations that kdr does not support. The first match counts. */
const SCHEME_HINTS: readonly (readonly [RegExp, string])[] = [
  [/^file:/i, 'write the path of the folder, without file://'],
  [/^gcs:|^https:\/\/storage\.(googleapis|cloud\.google)\.com/i, 'for Google Cloud Storage, write gs://bucket/prefix'],
  [
    /^(azure|azblob|abfss?|wasbs?):|\.core\.windows\.net/i,
    'for Azure, write az://container/prefix and put the storage account into backup.azure.account',
  ],
  [/^https?:/i, 'for an S3 server, write s3://bucket/prefix and put the address of the server into backup.s3.endpoint'],
  [/^[^/]*:\/\//, 'use s3://bucket/prefix, or mount the storage and name its folder'],
]
const DEFAULT_STORE_HINT = 'use s3://bucket/prefix or a folder; write ./ before a folder that has a colon in its name'

/** Hides the password and the signed query that a URL may have. */
export const redactLocation = (location: string): string =>
  location.replace(/\/\/[^/@:]*:.*@/, '//…@').replace(/\?(?!as-of=[\w:.+-]*$).*/, '?…')

const badStoreError = (message: string, hint: string): KdrError => usageError(message, hint, 'bad-store')

interface BucketAddress {
  readonly scheme: BucketScheme
  readonly bucket: string
  readonly prefix: string
  readonly asOf?: Instant
}

/** Parses a location from `resolveStoreLocation` as a bucket. Returns null for a folder. */
export const parseBucketLocation = (location: string): BucketAddress | null => {
  const [, name, bucket = '', prefix = '', time] = BUCKET_URL_PATTERN.exec(location) ?? []
  const scheme = name as BucketScheme | undefined
  if (scheme === undefined || !BUCKET_NAME_PATTERNS[scheme].test(bucket)) return null
  // Reject a query string. It may be a pasted access signature, which would otherwise be printed as part of the prefix.
  if (scheme !== 's3' && prefix.includes('?')) return null
  const asOf = time === undefined ? undefined : toInstantOrNull(time)
  return asOf === null ? null : omitUndefined({ scheme, bucket, prefix, asOf })
}

export const isBucketLocation = (location: string): boolean => parseBucketLocation(location) !== null

/** Returns the location of the store as it was at that time. Throws `bad-store` (exit 2) for a folder. */
export const addTimeToLocation = (location: string, asOf: Instant | undefined): string => {
  if (asOf === undefined) return location
  if (isBucketLocation(location)) return `${location.replace(/\?as-of=.*/, '')}?as-of=${formatInstant(asOf)}`
  throw badStoreError(
    `--store-as-of needs a bucket that keeps versions, but ${location} is a folder`,
    'name a snapshot of that folder with --store',
  )
}

/**
 * Returns a bucket's URL, such as `s3://bucket/prefix`, or the absolute path of a folder. `base` is the folder of the
 * configuration file, or the current folder for a path from the command line. Throws a usage error (exit 2) for any
 * other location.
 */
export const resolveStoreLocation = (location: string, base: string, home: string | null = null): string => {
  if (location.trim() === '')
    throw badStoreError('the name of the backup store is empty', 'name a folder or s3://bucket/prefix')
  if (!REMOTE_PATTERN.test(location)) return resolveConfigPath(location, base, home)

  const address = location.replace(/\/+$/, '')
  const quoted = redactLocation(location)
  const parsed = parseBucketLocation(address)
  // Such a bucket lists only whole folders, and in no order.
  if (parsed?.scheme === 's3' && parsed.bucket.endsWith('--x-s3'))
    throw badStoreError(
      `kdr cannot store backups in ${quoted}: it is a directory bucket`,
      'use a general purpose bucket',
    )
  if (parsed !== null) return address
  const scheme = /^\s*(s3|gs|az)[an]?[:/]/i.exec(location)?.[1]?.toLowerCase()
  const what = scheme === 'az' ? 'container' : 'bucket'
  if (scheme !== undefined)
    throw usageError(
      `${quoted} is not the address of a ${what}`,
      `write ${scheme}://${what} or ${scheme}://${what}/prefix; ${scheme} and the ${what} are in lower case`,
    )

  const hint = SCHEME_HINTS.find(([pattern]) => pattern.test(location))?.[1] ?? DEFAULT_STORE_HINT
  throw badStoreError(`kdr cannot store backups in ${quoted}: it supports only folders, s3://, gs:// and az://`, hint)
}

export const DEFAULT_PROTECT_ADDRESS: ListenAddress = { host: '127.0.0.1', port: 9465 }

export interface BackupSettings {
  readonly s3: {
    readonly endpoint: string | null
    readonly region: string | null
    readonly pathStyle: boolean | null
    readonly storageClass: string | null
    readonly sse: { readonly kind: 'AES256' | 'aws:kms'; readonly keyId: string | null } | null
    readonly objectLock: { readonly mode: 'GOVERNANCE' | 'COMPLIANCE'; readonly days: number } | null
  }
  readonly gcs: NonNullable<BackupSection['gcs']>
  readonly azure: NonNullable<BackupSection['azure']>
  /** The public keys for encrypting with the tool age. Empty if backups are not encrypted with keys. */
  readonly recipients: readonly string[]
  readonly hasPassphrase: boolean
  readonly keep: {
    readonly days: number | null
    readonly full: number | null
    readonly forgetTopics?: readonly string[] | undefined
  }
  readonly excludeTopics?: readonly string[] | undefined
  readonly protect: NonNullable<BackupSection['protect']>
  readonly retryTimeout?: Millis | undefined
  /** Whether kdr copies the journals of its runs to the store, so that colleagues can see and resume them. */
  readonly shareRuns: boolean
}

export type BucketSettings = Pick<BackupSettings, 's3' | 'gcs' | 'azure'>

/** The keys for encrypted backups; null if not configured. */
export interface BackupSecrets {
  readonly identity: string | null
  readonly passphrase: string | null
}

/** Returns the section `backup` for a cluster, or the general one if `cluster` is null. */
const mergeBackupSections = (config: LoadedConfig, cluster: string | null): BackupSection => ({
  ...config.settings.backup,
  ...findClusterSection(config, cluster)?.backup,
})

/**
 * Returns the configured store, or null if there is none. Throws as `resolveStoreLocation` does. Only commands that
 * need the store call it, so that a wrong store does not block the recovery of a broker.
 */
export const resolveConfiguredStore = (config: LoadedConfig, cluster: string | null, cwd: string): string | null => {
  const { store } = mergeBackupSections(config, cluster)
  return store === undefined ? null : resolveStoreLocation(store, getConfigBaseDir(config, cwd), config.home)
}

/** Returns the backup settings of a cluster with their defaults, or the general ones if `cluster` is null. */
export const resolveBackupSettings = (config: LoadedConfig, cluster: string | null): BackupSettings => {
  const {
    s3 = {},
    gcs = {},
    azure = {},
    encryption = {},
    keep = {},
    excludeTopics,
    protect = {},
    retryTimeout,
    shareRuns = true,
  } = mergeBackupSections(config, cluster)
  const { endpoint = null, region = null, pathStyle = null, storageClass = null, sse, objectLock = null } = s3
  return {
    s3: {
      endpoint,
      region,
      pathStyle,
      storageClass,
      sse: sse === undefined ? null : { kind: sse.kind, keyId: sse.keyId ?? null },
      objectLock,
    },
    gcs,
    azure,
    recipients: encryption.recipients ?? [],
    hasPassphrase: encryption.passphrase !== undefined,
    keep: { days: keep.days ?? null, full: keep.full ?? null, forgetTopics: keep.forgetTopics },
    excludeTopics,
    protect,
    retryTimeout,
    shareRuns,
  }
}

/** Reads the keys. Call it only to encrypt or decrypt: a listing needs no key. Throws `bad-reference`. */
export const readBackupSecrets = (
  config: LoadedConfig,
  cluster: string | null,
  request: ConfigRequest,
): BackupSecrets => {
  const { identity, passphrase } = mergeBackupSections(config, cluster).encryption ?? {}
  const isClusterSetting = findClusterSection(config, cluster)?.backup?.encryption !== undefined
  const { secret } = createReferenceResolver(
    getConfigBaseDir(config, request.cwd),
    request,
  )(`${isClusterSetting ? `clusters.${cluster}.` : ''}backup.encryption`)
  const privateKeys = identity === undefined ? null : secret('identity', identity)
  return { identity: privateKeys, passphrase: passphrase === undefined ? null : secret('passphrase', passphrase) }
}
