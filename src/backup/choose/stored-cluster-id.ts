// Finds the id that the configured cluster last had, for the time when no server can tell it.
import { compact, unique } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import type { StoredClusterId } from '../../model/rebuild.ts'
import { listSavedNames } from '../store/saved-names.ts'
import { canBelongToCluster, listSavedSurveys, readSavedSurvey } from '../store/saved-surveys.ts'
import {
  type BackupCandidate,
  type BackupSearch,
  checkForPartialBackup,
  listOwnClusters,
  listRebuildCandidates,
} from './candidates.ts'

/** A state that was saved during the outage may lack the id. */
const MAX_SURVEY_READS = 5

const findIdOfSavedState = async ({ store, signal }: BackupSearch, cluster: string) => {
  const files = (await listSavedSurveys(store, signal)).filter((each) => canBelongToCluster(each, cluster))
  for (const { name, takenAt } of compact([
    ...files.slice(-MAX_SURVEY_READS).reverse(),
    files.findLast(({ whole }) => whole),
  ])) {
    const survey = await readSavedSurvey(store, name, signal).catch(onCode(null, 'bad-survey', 'no-such-survey'))
    if (survey?.cluster === cluster && survey.clusterId !== null)
      return { id: survey.clusterId, source: name, at: takenAt }
  }
  return null
}

const findWholeBackup = async ({ store, signal }: BackupSearch, backups: readonly BackupCandidate[]) => {
  for (const each of backups)
    if (each.defect === null && (await checkForPartialBackup(store, each, signal)) === null) return each.name
  return backups[0]?.name ?? null
}

/** `backups` are those of the cluster with this name, newest first. */
const listBackupsOfCluster = async (search: BackupSearch, cluster: string) => {
  const [listed, names] = await Promise.all([
    listRebuildCandidates(search.store, search.signal),
    listSavedNames(search.store, search.signal),
  ])
  const regular = listed.filter(({ isSavedCopy }) => !isSavedCopy)
  const own = await listOwnClusters(search, regular)

  // Clusters in different Kubernetes clusters may have the same addresses, so the names decide where the store has them.
  const isNamed = names.some(({ name }) => name === cluster)
  const isOfCluster = (id: string): boolean => {
    const ofId = names.filter(({ clusterId }) => clusterId === id)
    return isNamed && ofId.length > 0 ? ofId.some(({ name }) => name === cluster) : own.some((each) => each.id === id)
  }
  const ids = unique(regular.flatMap(({ clusterId }) => clusterId ?? [])).filter(isOfCluster)
  return { regular, own, backups: regular.filter(({ clusterId }) => clusterId !== null && ids.includes(clusterId)) }
}

/** Returns the name of the cluster's newest backup that is not damaged, or null. Throws the store's errors. */
export const findNewestBackupOfCluster = async (search: BackupSearch, cluster: string): Promise<string | null> =>
  (await listBackupsOfCluster(search, cluster)).backups.find(({ defect }) => defect?.kind !== 'damaged')?.name ?? null

/**
 * Returns the id in the newest backup or saved state of the cluster with this name, or null if the store has neither.
 * Throws the store's errors.
 */
export const findStoredClusterId = async (search: BackupSearch, cluster: string): Promise<StoredClusterId | null> => {
  const [{ regular, own, backups: ofCluster }, ofState] = await Promise.all([
    listBackupsOfCluster(search, cluster),
    findIdOfSavedState(search, cluster),
  ])
  const ofBackups = ofCluster.flatMap(({ clusterId: id, name, at }) => (id === null ? [] : [{ id, source: name, at }]))
  const [newest] = compact([ofState, ...ofBackups]).sort((a, b) => b.at - a.at)
  if (newest === undefined) return null

  // A rebuild does not choose by itself among several clusters that had the same addresses.
  const isPlain = own.length === 1 && own[0]?.id === newest.id
  const backups = regular.filter(({ clusterId }) => clusterId === newest.id)
  return { ...newest, backup: isPlain ? 'latest' : await findWholeBackup(search, backups) }
}
