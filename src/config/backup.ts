// The settings for backups: those of the cluster override the general ones.

import type { BackupFile } from './backup-schema.ts'
import { type Config, type ConfigRequest, configBase } from './load.ts'
import { resolveSecret } from './references.ts'
import { storePath } from './store-location.ts'

export interface BackupSettings {
  readonly s3: {
    readonly endpoint: string | null
    readonly region: string | null
    readonly pathStyle: boolean | null
    readonly storageClass: string | null
    readonly sse: { readonly kind: 'AES256' | 'aws:kms'; readonly keyId: string | null } | null
    readonly objectLock: { readonly mode: 'GOVERNANCE' | 'COMPLIANCE'; readonly days: number } | null
  }
  /** Public keys of age for the encryption; empty if kdr does not encrypt with keys. */
  readonly recipients: readonly string[]
  readonly keep: { readonly days: number | null; readonly full: number | null }
}

/** The keys for encrypted backups; null if not configured. */
export interface BackupSecrets {
  readonly identity: string | null
  readonly passphrase: string | null
}

/** The settings for a cluster; with null, the general ones. */
const fileOf = ({ settings }: Config, cluster: string | null): BackupFile => {
  const { backup: general = {}, clusters } = settings
  const own = (cluster === null || !Object.hasOwn(clusters ?? {}, cluster) ? undefined : clusters?.[cluster]?.backup) ?? {}
  return { ...general, ...own }
}

/**
 * A folder's absolute path or `s3://bucket/prefix`; null if not configured. Throws as `storePath`. Only commands that need the store call it, so
 * that a wrong store does not block the recovery of a broker.
 */
export const configuredStore = (config: Config, cluster: string | null, cwd: string): string | null => {
  const { store } = fileOf(config, cluster)
  return store === undefined ? null : storePath(store, configBase(config, cwd), config.home)
}

export const backupSettings = (config: Config, cluster: string | null): BackupSettings => {
  const { s3 = {}, encryption = {}, keep = {} } = fileOf(config, cluster)
  const { endpoint = null, region = null, pathStyle = null, storageClass = null, sse, objectLock = null } = s3
  return {
    s3: { endpoint, region, pathStyle, storageClass, sse: sse === undefined ? null : { kind: sse.kind, keyId: sse.keyId ?? null }, objectLock },
    recipients: encryption.recipients ?? [],
    keep: { days: keep.days ?? null, full: keep.full ?? null },
  }
}

/** Reads the keys. Call it only to encrypt or decrypt: a listing needs no key. Throws `bad-reference`. */
export const backupSecrets = (config: Config, cluster: string | null, request: ConfigRequest): BackupSecrets => {
  const { identity, passphrase } = fileOf(config, cluster).encryption ?? {}
  const inCluster = cluster !== null && config.settings.clusters?.[cluster]?.backup?.encryption !== undefined
  const at = `${inCluster ? `clusters.${cluster}.` : ''}backup.encryption`
  const base = configBase(config, request.cwd)
  // An identity file may have several lines; each is a secret of its own.
  const lines = (text: string): string => {
    request.learn(text.split(/\r?\n/).filter((line) => line.startsWith('AGE-SECRET-KEY-')))
    return text
  }
  return {
    identity: identity === undefined ? null : lines(resolveSecret(`${at}.identity`, identity, base, request)),
    passphrase: passphrase === undefined ? null : resolveSecret(`${at}.passphrase`, passphrase, base, request),
  }
}
