// Finds the logs that have other records than a backup at the same offsets, as after a rollback to a disk snapshot.
// Offsets and leader epochs do not show such a loss once the log has grown again.
import { formatPartition } from '../../model/partitions.ts'
import type { SavedSurvey } from '../../model/saved-survey.ts'
import { seconds } from '../../units.ts'
import { compareLogs, type LogPorts } from '../continuation/compare-logs.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { linkBackups, listChain } from '../read/links.ts'
import { readManifestPair } from '../read/read-archive.ts'
import { listBackedUpTopics, toEarlierLogs } from './shrunken-logs.ts'

/** The backed-up offsets from `from` on and before `to` are lost. Earlier ones may be lost too. */
export interface RolledBackOffsets {
  readonly backup: string
  readonly from: bigint
  readonly to: bigint
}

const ROLLBACK_SEARCH_LIMIT_MS = seconds(10)

/**
 * Returns the lost offsets by the name of the partition. `backups` are all backups in the store. Throws the errors of
 * Kafka and the store.
 */
export const findRolledBackLogs = async (
  ports: LogPorts,
  { backup, backups }: { readonly backup: BackupManifest; readonly backups: readonly BackupManifest[] },
  now: SavedSurvey,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, RolledBackOffsets>> => {
  const { manifest } = await readManifestPair(ports.store, backup.name, signal)
  const ids = new Map(now.topics.map(({ name, id }) => [name, id]))
  const logs = toEarlierLogs(listBackedUpTopics(manifest, 'answered').filter(({ name, id }) => ids.get(name) === id))
  const chain = listChain(backup, linkBackups({ backups, damaged: [] }))
  const comparison = { manifest, chain, isDue: () => true, search: { timeLimit: ROLLBACK_SEARCH_LIMIT_MS } }
  const compared = await compareLogs(ports, logs, comparison, signal)
  return new Map(
    logs.flatMap((log) => {
      const verdict = compared.get(log)
      return verdict?.kind === 'differs'
        ? [[formatPartition(log), { backup: backup.name, from: verdict.at, to: log.end }] as const]
        : []
    }),
  )
}
