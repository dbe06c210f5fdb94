// Chooses the store and the backup of a command: by flag, by path, by the configuration. Never guesses.
import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { type BackupSecrets, type BackupSettings, backupSecrets, backupSettings, configuredStore } from '../../config/backup.ts'
import { type Config, loadConfig } from '../../config/load.ts'
import { storePath } from '../../config/store-location.ts'
import { type KdrError, usage } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Invocation, optionText } from '../invocation.ts'
import { configRequest } from './choose-cluster.ts'
import { hasClusterFlags } from './cluster-flags.ts'

export interface ChosenStore {
  /** A folder's absolute path, or `s3://bucket/prefix`. */
  readonly where: string
  readonly settings: BackupSettings
  /** Reads the keys, only when a backup needs them. */
  secrets(): BackupSecrets
}

/** A listing needs no cluster, but a cluster may have its own store. A cluster that flags name has none in the configuration. */
const clusterOf = (invocation: Invocation, { settings }: Config): string | null => {
  if (hasClusterFlags(invocation)) return null
  const { globals, env } = invocation
  const [only, ...others] = Object.keys(settings.clusters ?? {})
  const said = globals.cluster ?? (env['KDR_CLUSTER'] || undefined) ?? settings.default ?? (others.length === 0 ? only : undefined)
  return said !== undefined && settings.clusters?.[said] !== undefined ? said : null
}

/** The text contains a folder, or names a file in the current folder, as `aws s3 cp … ./` leaves one. */
const isPath = (name: string, cwd: string): boolean => name.includes('/') || (/\.(tar\.gz|manifest\.json)$/.test(name) && existsSync(join(cwd, name)))

const folderOf = (path: string, cwd: string): string => storePath(dirname(storePath(path, cwd)), cwd)

/** `full_backup_20261123_031500` from the name of any of its files; `latest` stays `latest`. */
export const backupIn = (given: string): string => basename(given).replace(/(\.part-?\d+)?\.tar\.gz$|\.manifest\.json$/, '')

const missing = (path: string | null): KdrError =>
  usage(
    'no backup store was named',
    `name one with --store (a folder or s3://bucket/prefix), or set backup: { store: … } in ${path ?? 'a configuration (kdr config init)'}`,
    'no-store',
  )

/** `backup` is the command's argument; its path may name the store. Throws `no-store` and `bad-store` (both exit 2). */
export const chooseStore = (invocation: Invocation, backup?: string): ChosenStore => {
  const request = configRequest(invocation)
  const config = loadConfig(request)
  const cluster = clusterOf(invocation, config)
  const settings = backupSettings(config, cluster)
  const flag = optionText(invocation, 'store')
  const named = flag === undefined ? null : storePath(flag, request.cwd)
  const byPath = named === null && backup !== undefined && isPath(backup, request.cwd) ? folderOf(backup, request.cwd) : null
  const where = named ?? byPath ?? configuredStore(config, cluster, request.cwd)
  if (where === null) throw missing(config.path)
  return { where, settings, secrets: () => backupSecrets(config, cluster, request) }
}

/** The store of an earlier run, with today's configuration of stores. */
export const storeNamed = (invocation: Invocation, where: string): ChosenStore => {
  const request = configRequest(invocation)
  const config = loadConfig(request)
  const cluster = clusterOf(invocation, config)
  return { where, settings: backupSettings(config, cluster), secrets: () => backupSecrets(config, cluster, request) }
}

/**
 * The name of the backup, even if that backup is damaged; `latest` becomes the name of the latest. Throws `no-such-backup` (exit
 * 23).
 */
export const backupNamed = async (store: BackupStoreReader, given: string, signal: AbortSignal): Promise<string> => {
  const name = backupIn(given)
  if (name !== 'latest') return name
  const { findBackup } = await import('../../backup/read/find-backup.ts')
  return (await findBackup(store, name, signal)).name
}
