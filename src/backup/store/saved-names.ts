// Records in the backup store under which configured name a cluster id was backed up. A backup has only the id, and a
// prune must find the backups of a named cluster without asking it. The file's name has both, so a listing is enough.
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { hasObject, listStoredNames, putIfAbsent } from './small-objects.ts'

const NAME_FILE_PREFIX = 'surveys/name_'
const NAME_FILE_PATTERN = /^surveys\/name_([\w-]+)\.(.+)\.json$/

export interface SavedClusterName {
  readonly clusterId: string
  readonly name: string
}

/** Throws the store's errors. */
export const listSavedNames = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<readonly SavedClusterName[]> =>
  (await listStoredNames(store, NAME_FILE_PREFIX, signal)).flatMap((file) => {
    const [, clusterId, name] = NAME_FILE_PATTERN.exec(file) ?? []
    return clusterId === undefined || name === undefined ? [] : { clusterId, name }
  })

export const writeSavedName = async (store: BackupStore, saved: SavedClusterName, signal: AbortSignal) => {
  const file = `${NAME_FILE_PREFIX}${saved.clusterId}.${saved.name}.json`
  if (!NAME_FILE_PATTERN.test(file) || (await hasObject(store, file, signal))) return
  await putIfAbsent(store, file, `${JSON.stringify({ schema: 'kdr/cluster-name/1', ...saved })}\n`, signal)
}
