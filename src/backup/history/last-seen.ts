// Reads from the backup store when a lost cluster was last alive, and which brokers it had.

import { unique } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { parseBackupNameTime } from '../read/latest-backup.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { canBelongToCluster, listSavedSurveys } from '../store/saved-surveys.ts'
import { listFormerIds } from './predecessors.ts'

/** Throws if the store or the last manifest is unreadable. */
export const readLastSeen = async (
  store: BackupStoreReader,
  cluster: { readonly id: string; readonly name: string },
  signal: AbortSignal,
) => {
  const { backups, damaged } = await scanBackupStore(store, signal)
  const ids = unique(backups.map(({ cluster_id }) => cluster_id)).filter(
    (id) => id === cluster.id || listFormerIds({ backups }, id).includes(cluster.id),
  )
  const own = backups.filter(({ cluster_id }) => ids.includes(cluster_id))
  const surveys = (await listSavedSurveys(store, signal)).filter((one) => canBelongToCluster(one, cluster.name))
  const at = [
    ...own.map(({ date }) => parseInstant(date)),
    ...damaged.map(({ name }) => parseBackupNameTime(name) || 0),
    ...surveys.map(({ takenAt }) => takenAt),
  ].reduce((latest, one) => Math.max(latest, one), 0)
  const last = own.findLast(({ name }) => !damaged.some((one) => one.name === name))
  const addresses = last ? (await loadManifestPair(store, last.name, signal)).manifest.kafka_brokers.split(',') : []
  return { at, addresses }
}
