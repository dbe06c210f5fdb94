// Names and finds the folders `opened-after-BACKUP`, which opened-topics.ts writes. After a second loss, such a folder
// has the only copy of what clients wrote during the first restore.
import { unique } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import { kdr, type Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { type ClusterIds, readBackupState } from '../history/cluster-states.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { getOriginal } from '../read/links.ts'

/** Returns the name of a rebuild's folder. `number` counts the rebuilds after this backup from 1. */
export const getOpenedFolderName = (after: string, number: number): string =>
  `opened-after-${after}${number === 1 ? '' : `-rebuild-${number}`}`

export const formatFolderRestore = (location: string): Message =>
  kdr('backup', 'restore', 'latest', 'all', '--store', location, '--existing', 'recreate')

const openSubfolder = (store: BackupStoreReader, folder: string): BackupStoreReader => ({
  location: `${store.location.replace(/\/+$/, '')}/${folder}`,
  async *list({ prefix = '' }, signal) {
    for await (const object of store.list({ prefix: `${folder}/${prefix}` }, signal))
      yield { ...object, name: object.name.slice(folder.length + 1) }
  },
  head: (name, signal) => store.head(`${folder}/${name}`, signal).then((object) => object && { ...object, name }),
  read: (name, ...rest) => store.read(`${folder}/${name}`, ...rest),
  stream: (name, ...rest) => store.stream(`${folder}/${name}`, ...rest),
  close: async () => {},
})

const MAX_PAUSES = 10
/** The operator may have deleted the folders of some rebuilds. */
const MAX_MISSING_FOLDERS = 3

/**
 * A store lists no folders, so kdr must try their names. This returns the backups after which kdr protect is most likely
 * to have paused: those that are followed by the longest time without a backup of their cluster.
 */
const listPauseCandidates = (backups: readonly BackupManifest[]): readonly BackupManifest[] =>
  [...Map.groupBy(backups, ({ cluster_id }) => cluster_id).values()]
    .flatMap((own) =>
      own.map((backup, at) => {
        const next = own[at + 1]
        return { backup, gap: next ? parseInstant(next.date) - parseInstant(backup.date) : Number.MAX_SAFE_INTEGER }
      }),
    )
    .sort((one, other) => other.gap - one.gap)
    .slice(0, MAX_PAUSES)
    .map(({ backup }) => backup)

interface OpenedFolder extends Pick<ClusterIds, 'topics'> {
  readonly location: string
  /** The date of its last backup. */
  readonly date: string
}

/** Lists the folders that were begun after the backup `since`, oldest first. Throws the store's errors. */
export const listOpenedFolders = async (
  store: BackupStoreReader,
  since: string,
  signal: AbortSignal,
): Promise<readonly OpenedFolder[]> => {
  const backups = (await scanBackupStore(store, signal)).backups.filter((one) => !isSavedCopy(one))
  const first = backups.findIndex(({ name }) => name === since)
  const later = backups.slice(Math.max(0, first))
  const names = unique([...later.slice(0, 1), ...listPauseCandidates(later)].map((one) => getOriginal(one).name))

  const found: OpenedFolder[] = []
  const searchAfter = async (name: string): Promise<void> => {
    for (let [number, lastFound] = [1, 0]; number <= lastFound + MAX_MISSING_FOLDERS; number += 1) {
      const folder = openSubfolder(store, getOpenedFolderName(name, number))
      const last = (await scanBackupStore(folder, signal)).backups.at(-1)
      if (last === undefined) continue
      lastFound = number
      const state = await readBackupState(folder, last.name, signal).catch(onKdrError(signal, () => null))
      found.push({ location: folder.location, date: last.date, topics: state?.topics ?? [] })
    }
  }
  await Promise.all(names.map(searchAfter))
  return found.sort((one, other) => parseInstant(one.date) - parseInstant(other.date))
}
