// Turns what the operator has typed for a backup, a path or `latest`, into its name.
import { basename } from 'node:path'
import type { TargetCluster } from '../backup/choose/latest.ts'
import type { BackupStoreReader } from '../ports/backup-store.ts'
import type { World } from './world.ts'

/** Returns the name of a backup from the path of any of its files. `latest` stays `latest`. */
export const toBackupName = (given: string): string =>
  basename(given).replace(/(\.part-?\d+)?\.tar\.gz$|\.manifest\.json$/, '')

/**
 * Resolves the name of a backup, even of a damaged one. `latest` becomes the name of the latest backup. Throws
 * `no-such-backup` (exit 23).
 */
export const resolveBackupName = async (
  store: BackupStoreReader,
  given: string,
  signal: AbortSignal,
): Promise<string> => {
  const name = toBackupName(given)
  const { findBackup, findStandInName } = await import('../backup/read/catalog.ts')
  return name === 'latest' ? (await findBackup(store, name, signal)).name : findStandInName(store, name, signal)
}

/** Asks the cluster for its id and addresses, to recognise its backups. Throws if it does not answer. */
export const identifyCluster = async (
  { ports, settings }: World,
  command: TargetCluster['command'],
  signal: AbortSignal,
): Promise<TargetCluster> => {
  const { clusterId, brokers } = await ports.backup.topics([], signal)
  return { id: clusterId, endpoints: [...settings.bootstrap, ...brokers.map(({ endpoint }) => endpoint)], command }
}
