// The steps of a rebuild that look at other backups than the restored one: before it, those that kdr protect made
// during an earlier restore, and after it, the first backup of the rebuilt cluster. Neither step can fail a recovery.

import { BACKUPS_STEP_ID, type BackupsAfterRebuild } from '../../backup/protect/after-rebuild.ts'
import { formatFolderRestore, listOpenedFolders } from '../../backup/protect/opened-folders.ts'
import { scanBackupStore } from '../../backup/read/catalog.ts'
import { getGeneration } from '../../backup/read/chain-ids.ts'
import { compact } from '../../collections.ts'
import { type Decision, decide, type Step } from '../../engine/step.ts'
import { errorMessage } from '../../errors.ts'
import { advise, type Message } from '../../model/advice.ts'
import { hasFacts } from '../../model/facts.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { parseInstant, seconds } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data/context.ts'
import type { RestoreContext } from '../restore/context.ts'
import {
  adviseOnPause,
  formatBackupCommand,
  type noteFinishedRestore,
  useStoreBriefly,
} from '../restore/note-restore.ts'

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

/** Returns the newest complete backup of the whole cluster that began after its last topic was opened, or null. */
const findNewBackup = async (world: ReadWorld, openStore: RecoveryStoreOpener, clusterId: string | null) => {
  const openedAt = world.listOpened().findLast(({ topics }) => topics.length > 0)?.at
  const { backups } = await useStoreBriefly(world, openStore, (store, signal) => scanBackupStore(store, signal))
  const last = backups.findLast((one) => one.cluster_id === clusterId && getGeneration(one) > 0)
  if (last?.status !== 'complete' || openedAt === undefined) return null
  const at = parseInstant(last.date)
  return at >= parseInstant(openedAt) && at <= world.clock.now() ? last.name : null
}

/** Builds the step that says whether the rebuilt cluster is backed up again. */
export const checkBackupsContinue = (
  restore: RestoreContext,
  openStore: RecoveryStoreOpener,
  note: ReturnType<typeof noteFinishedRestore>,
): Step => {
  const describe = ({ state, backup }: BackupsAfterRebuild): Message => {
    if (state === 'running') return `running again; the newest is ${backup}`
    if (state === 'paused') return `none seen since the rebuild, and ${nameCommand('protect')} may stay PAUSED`
    return advise`none seen since the rebuild. A running ${nameCommand('protect')} now continues by itself; without one,
      run ${formatBackupCommand(restore)}`
  }

  return decide<BackupsAfterRebuild>({
    id: BACKUPS_STEP_ID,
    title: 'Check whether backups run again',
    why: 'Until the next backup, a second loss takes everything that clients write from now on.',
    budget: { expected: seconds(1) },
    // The ending of the run shows the result.
    isRoutine: () => true,
    resolve: async (world) => {
      const now = await world.survey(['partitions'])
      if (isProjected(now)) return { nothing: 'kdr checks this after the restore' }
      const backup = hasFacts(now, 'clusterId')
        ? await findNewBackup(world, openStore, now.clusterId.value).catch(() => null)
        : null
      if (backup !== null) return { target: { state: 'running', backup } }
      return { target: { state: note.getResult()?.obstacle === null ? 'allowed' : 'paused', backup } }
    },
    summary: describe,
    followUps: ({ state }) =>
      state === 'paused' && note.getResult() === undefined
        ? [adviseOnPause(restore, 'this run has not restored every topic')]
        : [],
  }).step
}
