// The task of a rebuild that looks for the backups that kdr protect made during an earlier restore. It cannot fail a
// recovery.

import { formatFolderRestore, listOpenedFolders } from '../../backup/protect/opened-folders.ts'
import { compact } from '../../collections.ts'
import { type Decision, decide } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { hasFacts } from '../../model/facts.ts'
import { seconds } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import { useStoreBriefly } from '../restore/note-restore.ts'

export interface NewerFolders {
  readonly folders: readonly { readonly location: string; readonly date: string }[]
  /** Why kdr could not look for them, or null. */
  readonly failure: string | null
}

export const describeNewerFolders = ({ folders, failure }: NewerFolders): readonly string[] =>
  compact([
    ...folders.map(
      ({ location, date }) =>
        `${location} has newer backups of some topics, up to ${date}. This run does not restore them; its ending says how`,
    ),
    failure !== null && `kdr could not look for newer backups in the store's folders opened-after-…: ${failure}`,
  ])

export const findNewerFolders = (backup: string, openStore: RecoveryStoreOpener): Decision<NewerFolders> =>
  decide<NewerFolders>({
    id: 'find-opened-backups',
    title: 'Look for backups that were made during an earlier restore',
    why: 'They may have the only copy of what clients wrote before the cluster was lost again.',
    budget: { expected: seconds(1) },
    // The question about the loss shows the result.
    isRoutine: () => true,
    resolve: async (world) => {
      const search = await useStoreBriefly(world, openStore, (store, signal) =>
        listOpenedFolders(store, backup, signal),
      ).catch(errorMessage)
      if (typeof search === 'string') return { target: { folders: [], failure: search } }
      if (search.length === 0) return { target: { folders: [], failure: null } }

      // If the cluster still has the topics of a folder, it has their records too.
      const now = await world.survey(['partitions'])
      const liveIds = new Set(hasFacts(now, 'partitions') ? now.partitions.value.topics.map(({ id }) => id) : [])
      const folders = search.flatMap(({ topics, ...folder }) => {
        const ids = compact(topics.map(({ id }) => id))
        return ids.length > 0 && ids.every((id) => liveIds.has(id)) ? [] : [folder]
      })
      return { target: { folders, failure: null } }
    },
    summary: (found) => describeNewerFolders(found).join('; ') || 'there are none',
    followUps: ({ folders }) =>
      folders.map(({ location }) => ({
        text:
          'to bring back what clients wrote during an earlier restore, stop them and replace their topics. ' +
          'That deletes the records which they have written since this rebuild, so back those up first',
        command: formatFolderRestore(location),
      })),
  })
