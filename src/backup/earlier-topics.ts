// Reads from a backup store which topics a cluster had earlier, so that a diagnosis can notice lost topics. This reads
// only a few objects, and needs no decryption key.
//
// A saved survey is a snapshot of a cluster's topics and offsets, without records.
import { compact, unique } from '../collections.ts'
import { isProbeTopic } from '../model/partitions.ts'
import type { SavedSurvey } from '../model/saved-survey.ts'
import type { Survey } from '../model/survey.ts'
import type { BackupStoreReader } from '../ports/backup-store.ts'
import { scanBackupStore } from './read/catalog.ts'
import { loadManifestPair } from './read/read-archive.ts'
import {
  canBelongToCluster,
  KEEP_ALL_SURVEYS_MS,
  listSavedSurveys,
  manifestToSavedSurvey,
  readSavedSurvey,
} from './saved-surveys.ts'

type NamedSurvey = SavedSurvey & { readonly source: string }

/**
 * Returns the newest saved survey of the cluster, and the oldest one of the last 2 days. The older one matters because
 * a cron job keeps saving surveys after a loss. If the cluster has no topics now, the result also has its newest
 * backup, in the form of a survey. Throws the store's errors, and those of damaged files.
 */
export const readEarlierTopics = async (
  store: BackupStoreReader,
  cluster: string,
  { takenAt, clusterId, partitions }: Survey,
  signal: AbortSignal,
): Promise<readonly NamedSurvey[]> => {
  const readSurveys = async (): Promise<readonly NamedSurvey[]> => {
    const own = (await listSavedSurveys(store, signal)).filter((file) => canBelongToCluster(file, cluster))
    const oldest = own.find((file) => takenAt - file.takenAt <= KEEP_ALL_SURVEYS_MS)
    return Promise.all(
      unique(compact([own.at(-1), oldest])).map(async ({ name }) => ({
        ...(await readSavedSurvey(store, name, signal)),
        source: `the saved state ${name}`,
      })),
    )
  }
  const readBackup = async (): Promise<readonly NamedSurvey[]> => {
    // kdr's own test topics (probes) do not count as topics of the cluster.
    if (!clusterId.known || !partitions.known || partitions.value.topics.some(({ name }) => !isProbeTopic(name)))
      return []
    const { backups } = await scanBackupStore(store, signal)
    const newest = backups.findLast(({ cluster_id: id, topics }) => id === clusterId.value && topics > 0)
    if (newest === undefined) return []
    const { manifest } = await loadManifestPair(store, newest.name, signal)
    return [{ ...manifestToSavedSurvey(manifest, cluster), source: `backup ${newest.name}` }]
  }
  return (await Promise.all([readSurveys(), readBackup()])).flat()
}
