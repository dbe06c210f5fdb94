// What the ending of a rebuild says about the backups of the cluster, and how kdr finds that out. It asks only the
// store, so it works wherever kdr protect runs.
import { onCode } from '../../errors.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { days, type Instant, parseInstant } from '../../units.ts'
import { PROTECT_NAME_PATTERN } from '../format/layout.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { listSavedSurveys, readSavedSurvey } from '../store/saved-surveys.ts'
import { PROTECT_LEASE_KEY } from '../store/store-lock.ts'

/** The id of the step whose result is `BackupsAfterRebuild`. */
export const BACKUPS_TASK_ID = 'check-backups'

export interface BackupsAfterRebuild {
  /** `allowed`: kdr has seen no new backup yet, but nothing keeps kdr protect paused. */
  readonly state: 'running' | 'allowed' | 'paused'
  /** The newest backup of the rebuilt cluster. */
  readonly backup: string | null
  /**
   * - `running`: kdr protect has backed the cluster up since it is back.
   * - `waiting`: it has not, but its process is alive.
   * - `gone`: it ran before the loss, and no process has its lease now.
   * - `unused`: it did not run before the loss.
   * - `unknown`: kdr could not read the store.
   */
  readonly protect: 'running' | 'waiting' | 'gone' | 'unused' | 'unknown'
}

/** A team has given kdr protect up if its other backups have gone on for this long without it. */
const GIVEN_UP_AFTER_MS = days(1)

interface ClusterReturn {
  readonly clusterId: string | null
  /** The id that the cluster had before the loss. */
  readonly formerId: string | null
  /** Since when the cluster has its data again. */
  readonly since: Instant
  readonly now: Instant
}

/** An idle cluster gets no new backup. kdr protect then notes in a saved survey that the last one is still current. */
const findConfirmedBackup = async (
  store: BackupStore,
  { clusterId, since, now }: ClusterReturn,
  signal: AbortSignal,
) => {
  const last = (await listSavedSurveys(store, signal)).findLast(({ takenAt }) => takenAt >= since && takenAt <= now)
  const survey =
    last && (await readSavedSurvey(store, last.name, signal).catch(onCode(null, 'bad-survey', 'no-such-survey')))
  return survey?.clusterId === clusterId && survey.restorable && survey.restorable.at >= since
    ? survey.restorable.backup
    : null
}

/** Reads whether the cluster has been backed up since it is back, and by whom. Throws the store's errors. */
export const readBackupsSince = async (
  store: BackupStore,
  cluster: ClusterReturn,
  signal: AbortSignal,
): Promise<Omit<BackupsAfterRebuild, 'state'>> => {
  const { clusterId, formerId, since, now } = cluster
  const backups = (await scanBackupStore(store, signal)).backups
    .filter((each) => [clusterId, formerId].includes(each.cluster_id) && getGeneration(each) > 0)
    .map((each) => ({ ...each, at: parseInstant(each.date), isByProtect: PROTECT_NAME_PATTERN.test(each.name) }))
  const fresh = backups.filter(({ cluster_id: id, at }) => id === clusterId && at >= since && at <= now)
  const newest = fresh.at(-1)
  const backup = newest?.status === 'complete' ? newest.name : null
  if (backup !== null && fresh.some(({ isByProtect }) => isByProtect)) return { backup, protect: 'running' }

  const lastBefore = backups.findLast(({ at }) => at < since)?.at ?? since
  if (!backups.some(({ isByProtect, at }) => isByProtect && at > lastBefore - GIVEN_UP_AFTER_MS))
    return { backup, protect: 'unused' }

  const confirmed = await findConfirmedBackup(store, cluster, signal)
  if (confirmed !== null) return { backup: backup ?? confirmed, protect: 'running' }
  return { backup, protect: (await store.isLeased(PROTECT_LEASE_KEY, signal)) ? 'waiting' : 'gone' }
}
