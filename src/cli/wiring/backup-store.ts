// Chooses and opens the backup store of a command. The store comes from --store, from the path of a backup, or from the
// configuration; kdr never guesses it.
//
// This file also loads the encryption keys, which only the configuration can name. A recovery gets archives that are
// already opened, and never the keys. The code for each cloud is imported only when it is needed.
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { S3StoreOptions } from '../../adapters/s3/client.ts'
import type { OutageOptions } from '../../adapters/stores/bucket.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import type { ArchiveEncrypter, ArchiveKeyring } from '../../backup/format/encryption.ts'
import type { ArchiveSourceOptions } from '../../backup/open/archive-source.ts'
import { type CatalogCache, createCatalogCache, withCatalogCache } from '../../backup/read/catalog-cache.ts'
import { describeDeletedBackups, findDeletedBackups } from '../../backup/read/deleted-backups.ts'
import type { ReadLease } from '../../backup/read/read-leases.ts'
import type { ArchiveSource } from '../../backup/restore/options.ts'
import { compact, omitUndefined } from '../../collections.ts'
import {
  addTimeToLocation,
  type BackupSecrets,
  type BackupSettings,
  type BucketSettings,
  parseBucketLocation,
  readBackupSecrets,
  resolveBackupSettings,
  resolveConfiguredStore,
  resolveStoreLocation,
} from '../../config/backup.ts'
import { type LoadedConfig, loadConfig } from '../../config/load.ts'
import { KdrError, onCode, usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { StoreAccess } from '../../operations/ports.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { minutes, seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { registerPublicNames } from '../terminal.ts'
import { buildConfigRequest, findConfiguredClusterName, getLabsFolder, hasClusterFlags } from './cluster-names.ts'

export interface ChosenStore {
  /** A folder's absolute path, or `s3://bucket/prefix`. */
  readonly where: string
  readonly settings: BackupSettings
  /** How to wait for a bucket that stops answering. If omitted, kdr does not wait. */
  readonly outage?: OutageOptions
  /** Whether kdr replaces an index that it has found wrong. A dry run and a check leave the store as it is. */
  readonly renewsIndex?: boolean
  /** Reads the encryption keys. Call it only when a backup has to be encrypted or decrypted. */
  secrets(): BackupSecrets
}

/**
 * Returns the configured cluster whose store settings apply, or null for the general ones. A cluster that flags name
 * has no settings in the configuration.
 */
const findStoreCluster = (invocation: Invocation, config: LoadedConfig): string | null => {
  const name = hasClusterFlags(invocation) ? null : findConfiguredClusterName(invocation, config)
  return name !== null && config.settings.clusters?.[name] !== undefined ? name : null
}

/** Lists the configured clusters whose backups go to the store `where`. */
export const listClustersOfStore = (config: LoadedConfig, where: string | null): readonly string[] =>
  Object.keys(config.settings.clusters ?? {}).filter(
    (name) => where !== null && resolveConfiguredStore(config, name, process.cwd()) === where,
  )

/**
 * Returns the settings under `restore`. Each comes from the cluster's section, or else from the top level. `first`
 * names the topics to restore first, and `fence` says whether DENY ACLs keep clients out meanwhile.
 */
export const readRestoreSettings = (invocation: Invocation) => {
  const config = loadConfig(buildConfigRequest(invocation))
  const { clusters, restore } = config.settings
  const clusterRestore = clusters?.[findStoreCluster(invocation, config) ?? '']?.restore
  return {
    first: clusterRestore?.first ?? restore?.first ?? [],
    fence: clusterRestore?.fence ?? restore?.fence ?? true,
  }
}

/** Whether `name` is the path of a backup's file: it contains a slash, or it is such a file in the current folder. */
const isBackupPath = (name: string, cwd: string): boolean =>
  name.includes('/') || (/\.(tar\.gz|manifest\.json)$/.test(name) && existsSync(join(cwd, name)))

const getStoreFolder = (path: string, cwd: string): string =>
  resolveStoreLocation(dirname(resolveStoreLocation(path, cwd)), cwd)

const noStoreError = (path: string | null): KdrError =>
  usageError(
    'no backup store was named',
    advise`name one with --store (a folder or s3://bucket/prefix),
      or set backup: { store: … } in ${path ?? advise`a configuration (${kdr('config', 'init')})`}`,
    'no-store',
  )

const isDryRun = ({ options }: Invocation): boolean => 'dryRun' in options && options.dryRun === true

const buildOutageOptions = (invocation: Invocation, where: string, settings: BackupSettings): OutageOptions =>
  omitUndefined({
    timeout: settings.retryTimeout,
    interrupt: invocation.interruption.signal,
    report: (problem: string | null) => {
      if (!invocation.terminal.quiet) invocation.terminal.err(problem ?? `${where} works again`)
    },
  })

/**
 * Returns the same store, but failing at once if the bucket does not answer. Checks use this to report "unknown"
 * quickly.
 */
export const withoutOutageWait = ({ outage: _, ...chosen }: ChosenStore): ChosenStore => ({
  ...chosen,
  renewsIndex: false,
})

/**
 * Chooses the store by --store, else by the path in the command's argument `backup`, else by the configuration. Throws
 * `no-store` and `bad-store` (both exit 2).
 */
export const chooseBackupStore = (invocation: Invocation, backup?: string): ChosenStore => {
  const request = buildConfigRequest(invocation)
  const config = loadConfig(request)
  const cluster = findStoreCluster(invocation, config)
  const settings = resolveBackupSettings(config, cluster)
  const flag = invocation.options.store
  const byFlag = flag === undefined ? null : resolveStoreLocation(flag, request.cwd)
  const byPath =
    byFlag === null && backup !== undefined && isBackupPath(backup, request.cwd)
      ? getStoreFolder(backup, request.cwd)
      : null
  const where = byFlag ?? byPath ?? resolveConfiguredStore(config, cluster, request.cwd)
  if (where === null) throw noStoreError(config.path)

  // Suggested commands contain these names, so they must never be hidden as a part of a secret.
  registerPublicNames([where, cluster])
  return {
    where: addTimeToLocation(where, invocation.options.storeAsOf),
    settings,
    outage: buildOutageOptions(invocation, where, settings),
    renewsIndex: !isDryRun(invocation),
    secrets: () => readBackupSecrets(config, cluster, request),
  }
}

/**
 * Chooses the store for a command that opens no cluster, and so would not notice a mistyped --cluster. Throws
 * `cluster-not-found` if an unknown name would lead to the general store, although some cluster has another one.
 */
export const chooseStoreWithoutCluster = (invocation: Invocation, backup?: string): ChosenStore => {
  const chosen = chooseBackupStore(invocation, backup)
  const { cluster } = invocation.globals
  const request = buildConfigRequest(invocation)
  const isStoreNamed = invocation.options.store !== undefined || isBackupPath(backup ?? '', request.cwd)
  if (cluster === undefined || isStoreNamed || existsSync(join(getLabsFolder(invocation.env), cluster))) return chosen

  const config = loadConfig(request)
  const names = Object.keys(config.settings.clusters ?? {})
  if (names.includes(cluster)) return chosen
  if (new Set([null, ...names].map((name) => resolveConfiguredStore(config, name, request.cwd))).size === 1)
    return chosen
  throw usageError(
    `there is no cluster ${cluster}; known clusters: ${names.join(', ')}`,
    'correct --cluster, or name the store with --store',
    'cluster-not-found',
  )
}

/** Chooses the store as `chooseBackupStore` does, but returns null if none is named. */
export const findBackupStore = (invocation: Invocation): ChosenStore | null => {
  try {
    return chooseBackupStore(invocation)
  } catch (error) {
    return onCode(null, 'no-store')(error)
  }
}

/**
 * Chooses the store `where` that an earlier run used, with the current settings. If the store has moved, --store gives
 * its new location; the flag is ignored while `where` is a folder that still exists. The run compares checksums, so it
 * notices if the archives there are different ones.
 */
export const chooseStoreByLocation = (invocation: Invocation, where: string): ChosenStore => {
  if (invocation.options.store !== undefined && !existsSync(where)) {
    const moved = chooseBackupStore(invocation)
    // If the run read the bucket as it was at an earlier time, read the moved bucket as of that time too.
    const asOf = parseBucketLocation(moved.where) === null ? undefined : parseBucketLocation(where)?.asOf
    return { ...moved, where: addTimeToLocation(moved.where, asOf) }
  }

  registerPublicNames([where])
  const request = buildConfigRequest(invocation)
  const config = loadConfig(request)
  const cluster = findStoreCluster(invocation, config)
  const settings = resolveBackupSettings(config, cluster)

  return {
    where,
    settings,
    outage: buildOutageOptions(invocation, where, settings),
    renewsIndex: !isDryRun(invocation),
    secrets: () => readBackupSecrets(config, cluster, request),
  }
}

/** Converts the S3 settings for the adapter. Those that are not configured are left to the SDK and the server. */
const toS3Options = ({
  endpoint,
  region,
  pathStyle,
  storageClass,
  sse,
  objectLock,
}: BackupSettings['s3']): Omit<S3StoreOptions, 'bucket' | 'prefix'> => ({
  ...(endpoint === null ? {} : { endpoint }),
  ...(region === null ? {} : { region }),
  ...(pathStyle === null ? {} : { pathStyle }),
  ...(storageClass === null ? {} : { storageClass }),
  ...(sse === null ? {} : { sse: { kind: sse.kind, ...(sse.keyId === null ? {} : { keyId: sse.keyId }) } }),
  ...(objectLock === null ? {} : { objectLock }),
})

const openStoreAdapter = async (
  { where, settings, outage }: Omit<ChosenStore, 'settings' | 'secrets'> & { readonly settings: BucketSettings },
  { forRuns = false, ...how }: { readonly create: boolean; readonly isInStore?: boolean; readonly forRuns?: boolean },
): Promise<BackupStore> => {
  const address = parseBucketLocation(where)
  if (address === null)
    return (await import('../../adapters/directory/open-directory.ts')).openDirectoryStore({
      path: where,
      ...how,
      forGroup: forRuns,
    })

  const { s3, gcs, azure } = settings
  const options = { ...address, outage: outage ?? { timeout: 0 }, ...(forRuns && { attempts: 2 }) }
  switch (address.scheme) {
    case 's3': {
      const cloudOptions = toS3Options(forRuns ? { ...s3, storageClass: null, objectLock: null } : s3)
      return (await import('../../adapters/s3/open-s3.ts')).openS3Store({ ...options, ...cloudOptions })
    }
    case 'gs': {
      const cloudOptions = omitUndefined({ ...gcs, storageClass: forRuns ? 'STANDARD' : gcs.storageClass })
      return (await import('../../adapters/gcs/open-gcs.ts')).openGcsStore({ ...options, ...cloudOptions })
    }
    case 'az': {
      const cloudOptions = omitUndefined({ ...azure, accessTier: forRuns ? undefined : azure.accessTier })
      return (await import('../../adapters/azure/open-azure.ts')).openAzureStore({ ...options, ...cloudOptions })
    }
  }
}

const INDEX_RENEWAL_TIMEOUT_MS = seconds(10)

/** The catalog of each store that this process has opened. */
const catalogs = new Map<string, CatalogCache>()

/**
 * Opens a folder or a bucket as a store. `create` makes a missing folder, but never a bucket.
 *
 * `forRuns` opens it for locks and journals, which kdr shares with colleagues during a recovery. These change every
 * second, so they get no special storage class and no Object Lock, and a failed request is tried only twice.
 */
export const openBackupStore: typeof openStoreAdapter = async (chosen, how) => {
  const store = await openStoreAdapter(chosen, how)
  // The two clusters of a pair may have buckets of one name on different servers.
  const key = JSON.stringify([store.location, chosen.settings.s3, chosen.settings.gcs, chosen.settings.azure])
  const catalog = catalogs.get(key) ?? createCatalogCache(systemClock)
  catalogs.set(key, catalog)
  const close = async () => {
    if (chosen.renewsIndex && catalog.sealed.isIndexWrong && !chosen.outage?.interrupt?.aborted) {
      const { updateStoreIndex } = await import('../../backup/read/catalog.ts')
      await updateStoreIndex(opened, [], systemClock.deadline(INDEX_RENEWAL_TIMEOUT_MS)).catch(() => {})
    }
    return store.close()
  }
  const opened = withCatalogCache({ ...store, close }, catalog)
  return opened
}

const DELETED_BACKUPS_TIMEOUT_MS = minutes(1)

/**
 * Returns a handler for `catch` that throws the error again. If backups are missing because they were deleted from a
 * bucket with versioning, it first adds a hint on how to get them back.
 */
const onMissingBackup =
  (store: BackupStoreReader) =>
  async (error: unknown): Promise<never> => {
    if (!(error instanceof KdrError) || (error.code !== 'no-such-backup' && error.exit !== 'corrupt')) throw error
    const deleted = await findDeletedBackups(store, systemClock.deadline(DELETED_BACKUPS_TIMEOUT_MS)).catch(() => null)
    if (deleted === null) throw error
    throw Object.assign(error, {
      hint: compact([describeDeletedBackups(deleted), deleted.undelete?.command]).join(': '),
    })
  }

/** Opens a store that exists, and closes it after `use`. */
export const withStore = async <T>(chosen: ChosenStore, use: (store: BackupStore) => Promise<T>): Promise<T> => {
  const store = await openBackupStore(chosen, { create: false })
  return use(store)
    .catch(onMissingBackup(store))
    .finally(() => store.close())
}

/** Returns the encrypter for new archives, or null if the configuration asks for no encryption. */
export const loadEncryptionKeys = async ({ settings, secrets }: ChosenStore): Promise<ArchiveEncrypter | null> => {
  const { recipients } = settings
  const { passphrase } = secrets()
  if (recipients.length === 0 && passphrase === null) return null
  const { createArchiveEncrypter } = await import('../../backup/format/encryption.ts')
  return createArchiveEncrypter({ recipients, passphrase })
}

/** Returns the keys for reading archives, or null if none is configured. Unencrypted backups need none. */
export const loadDecryptionKeys = async ({ secrets }: ChosenStore): Promise<ArchiveKeyring | null> => {
  const { identity, passphrase } = secrets()
  if (identity === null && passphrase === null) return null
  const { parseAgeIdentities, createArchiveKeyring } = await import('../../backup/format/encryption.ts')
  return createArchiveKeyring({
    identities: identity === null ? [] : parseAgeIdentities(identity),
    passphrases: passphrase === null ? [] : [passphrase],
  })
}

/**
 * Returns the object through which a restore reads the archives of this store, decrypting them with the configured
 * keys.
 */
export const createArchiveSource = async (
  chosen: ChosenStore,
  store: BackupStore,
  options: ArchiveSourceOptions = {},
): Promise<ArchiveSource & Pick<ReadLease, 'release'>> => {
  const { openArchiveSource } = await import('../../backup/open/archive-source.ts')
  return openArchiveSource(store, await loadDecryptionKeys(chosen), systemClock, options)
}

/** Returns a chosen store as the operations take it. */
export const toStoreAccess = (chosen: ChosenStore): StoreAccess => ({
  where: chosen.where,
  open: (create = false) => openBackupStore(chosen, { create }),
  use: (work) => withStore(chosen, work),
  withoutOutageWait: () => toStoreAccess(withoutOutageWait(chosen)),
  loadKeyring: () => loadDecryptionKeys(chosen),
  loadEncrypter: () => loadEncryptionKeys(chosen),
})

/**
 * Returns the variables that stand in for the AWS profile, if only that says which server has the store. Without them,
 * a pod would send its requests to Amazon.
 */
export const readS3ProfileVariables = async ({ where, settings }: ChosenStore, env: Invocation['env']) => {
  const isNamed = Boolean(settings.s3.endpoint || env['AWS_ENDPOINT_URL_S3'] || env['AWS_ENDPOINT_URL'])
  if (isNamed || parseBucketLocation(where)?.scheme !== 's3') return {}
  return (await import('../../adapters/s3/open-s3.ts')).readS3ServerVariables()
}
