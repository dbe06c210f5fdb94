// Finds until when a backup had everything. An idle cluster gets a backup only every 10 min. In between, kdr protect
// compares the cluster with its last backup, and writes the moment of the last match into the surveys that it saves.
import { onCode, unlessAborted } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, minutes, parseInstant } from '../../units.ts'
import { listSavedSurveys, readSavedSurvey } from '../store/saved-surveys.ts'
import { loadManifestPair } from './read-archive.ts'

/** Surveys that are this much newer than a backup name a later one. */
const SEARCHED_PERIOD_MS = minutes(15)
const MAX_READ_SURVEYS = 30

const searchSurveys = async (
  store: BackupStoreReader,
  backup: string,
  signal: AbortSignal,
): Promise<Instant | null> => {
  const { manifest } = await loadManifestPair(store, backup, signal)
  const [original, date] = [manifest.merged?.stands_for.name ?? backup, parseInstant(manifest.backup_date)]
  const surveys = (await listSavedSurveys(store, signal)).filter(
    ({ takenAt }) => takenAt > date && takenAt < date + SEARCHED_PERIOD_MS,
  )
  for (const { name } of surveys.slice(-MAX_READ_SURVEYS).reverse()) {
    const survey = await readSavedSurvey(store, name, signal).catch(onCode(null, 'bad-survey', 'no-such-survey'))
    if (survey?.restorable?.backup === original && survey.clusterId === manifest.cluster_id)
      return Math.max(date, survey.restorable.at)
  }
  return null
}

/**
 * Returns the last saved moment at which this very backup had everything. Returns null if kdr can read none. The date
 * of the backup counts then, which only makes a lost period longer.
 */
export const findRestorableMoment = (
  store: BackupStoreReader,
  backup: string,
  signal: AbortSignal,
): Promise<Instant | null> => searchSurveys(store, backup, signal).catch(unlessAborted(signal, () => null))
