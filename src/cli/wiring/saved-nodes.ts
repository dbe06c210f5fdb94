// Carries the roles and settings of containers to the backup store, and back when the containers are gone.
import { readSavedNodes, writeSavedNodes } from '../../backup/saved-nodes.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import type { SavedNode } from '../../model/node.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { findBackupStore, openBackupStore, withoutOutageWait } from './backup-store.ts'
import type { World } from './world-type.ts'

/** Empty if the command has no store. Throws the store's errors. */
export const loadSavedNodes = async (
  invocation: Invocation,
  project: string,
  signal: AbortSignal,
): Promise<readonly SavedNode[]> => {
  const chosen = findBackupStore(invocation)
  if (chosen === null) return []
  const store = await openBackupStore(withoutOutageWait(chosen), { create: false })
  return readSavedNodes(store, project, signal).finally(() => store.close())
}

/** A failure is only a note: the configuration can name the roles instead. */
export const saveNodes = async (
  { terminal }: Pick<Invocation, 'terminal'>,
  { settings: { platform }, ports, surveyTimeout }: World,
  store: BackupStore,
  signal: AbortSignal,
): Promise<void> => {
  if (platform.kind !== 'docker') return
  const deadline = ports.clock.deadline(surveyTimeout, signal)
  const note = (error: unknown) =>
    printWrapped(terminal, `note: kdr could not save the roles of the containers: ${errorMessage(error)}`)
  await ports.platform.rebuild
    ?.listNodesToSave?.(deadline)
    .then((nodes) => writeSavedNodes(store, platform.project, nodes, deadline))
    .catch(unlessAborted(signal, note))
}
