// Gives the Docker adapter facts from the backups of its compose project: their cluster ids, and the folder and the
// running services of the newest backup. The adapter asks for these only when containers are gone, so the backup store
// is usually not read.

import type { ProjectBackups } from '../../adapters/docker/profiles.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import { filterOwnBackups, listRebuildCandidates } from '../../backup/choose/candidates.ts'
import { openArchive } from '../../backup/read/read-archive.ts'
import { unique } from '../../collections.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Millis, minutes } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { type ChosenStore, findBackupStore, loadDecryptionKeys, withoutOutageWait, withStore } from './backup-store.ts'

/** Lists the backups of this compose project, which are recognised in the same way as for a rebuild. */
const listOwnBackups = async (
  store: BackupStoreReader,
  project: string,
  endpoints: readonly string[],
  signal: AbortSignal,
) => {
  const criteria = { name: null, toTime: null, answering: null, now: Date.now(), command: (name: string) => name }
  const search = { store, criteria: { ...criteria, endpoints, project, isOnDocker: true }, opener: null, signal }
  return filterOwnBackups(search, await listRebuildCandidates(store, signal))
}

const MAX_PROJECT_BACKUPS_AGE_MS = minutes(1)

/**
 * Returns a function that calls `read` at most once a minute, and caches its answer. If the store fails or needs longer
 * than `timeout`, the function returns `fallback`. The read continues then, so a later call may get its answer.
 */
const cacheRead = <T>(
  invocation: Invocation,
  timeout: Millis,
  fallback: T,
  read: (
    store: BackupStoreReader,
    chosen: ChosenStore,
    addresses: readonly string[],
    signal: AbortSignal,
  ) => Promise<T>,
) => {
  const readStore = async (addresses: readonly string[]): Promise<T> => {
    const chosen = findBackupStore(invocation)
    if (chosen === null) return fallback
    const signal = AbortSignal.any([invocation.interruption.signal, systemClock.deadline(MAX_PROJECT_BACKUPS_AGE_MS)])
    return withStore(withoutOutageWait(chosen), (store) => read(store, chosen, addresses, signal))
  }

  let cached: { readonly until: Millis; readonly answer: Promise<T> } | undefined
  return (addresses: readonly string[]): Promise<T> => {
    if (cached === undefined || cached.until < performance.now())
      cached = { until: performance.now() + MAX_PROJECT_BACKUPS_AGE_MS, answer: readStore(addresses) }
    return raceAbort(cached.answer, systemClock.deadline(Math.ceil(timeout))).catch(() => fallback)
  }
}

/** Returns the functions with which the Docker adapter reads these facts for a compose project. */
export const openProjectBackups = (invocation: Invocation, project: string, timeout: Millis): ProjectBackups => ({
  listClusterIds: cacheRead(invocation, timeout, [], async (store, _, addresses, signal) =>
    unique((await listOwnBackups(store, project, addresses, signal)).flatMap(({ clusterId }) => clusterId ?? [])),
  ),
  readNewest: cacheRead(invocation, timeout, null, async (store, chosen, addresses, signal) => {
    const newest = (await listOwnBackups(store, project, addresses, signal)).find(({ defect }) => defect === null)
    if (newest === undefined) return null
    const archive = await openArchive(store, newest.name, await loadDecryptionKeys(chosen), signal)
    const { runningServices = null, projectFolder = null } = await archive.metadata(signal)
    return { running: runningServices, folder: projectFolder }
  }),
})
