// Saves the roles (such as broker or ZooKeeper) and the settings of a cluster's containers in the backup store. When
// the containers are gone, kdr reads this back to know what the cluster consisted of.
import { systemClock } from '../../adapters/system/clock.ts'
import { readSavedNodes, writeSavedNodes } from '../../backup/store/saved-nodes.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import type { SavedNode } from '../../model/node.ts'
import type { World } from '../../operations/world.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Millis } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { findBackupStore, openBackupStore, withoutOutageWait } from './backup-store.ts'

/** Reads the saved nodes of a compose project or namespace. Returns an empty list if no backup store is named. */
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

/**
 * Returns the key under which a namespace's nodes are saved. The underscore keeps it apart from the names of compose
 * projects.
 */
const toNamespaceKey = (namespace: string): string => `_${namespace}`

export type SavedNodeReader = () => Promise<readonly SavedNode[]>

/**
 * Returns a function that reads the saved nodes of a namespace, and caches them. If the store fails or is too slow, the
 * list is empty.
 */
export const openSavedWorkloads = (
  invocation: Invocation,
  { platform }: World['settings'],
  timeout: Millis,
): SavedNodeReader => {
  let nodes: Promise<readonly SavedNode[]> | undefined
  const read = async () => {
    if (platform.kind !== 'kubernetes') return []
    const signal = AbortSignal.any([invocation.interruption.signal, systemClock.deadline(Math.ceil(timeout))])
    return raceAbort(loadSavedNodes(invocation, toNamespaceKey(platform.namespace), signal), signal)
  }
  return () => {
    nodes ??= read().catch(() => [])
    return nodes
  }
}

/** Saves the roles of the nodes. A failure is only a note, because the configuration can name the roles instead. */
export const saveNodes = async (
  { terminal }: Pick<Invocation, 'terminal'>,
  { settings: { platform }, ports, surveyTimeout }: World,
  store: BackupStore,
  signal: AbortSignal,
): Promise<void> => {
  if (platform.kind !== 'docker' && platform.kind !== 'kubernetes') return
  const key = platform.kind === 'docker' ? platform.project : toNamespaceKey(platform.namespace)
  const deadline = ports.clock.deadline(surveyTimeout, signal)
  const note = (error: unknown) =>
    printWrapped(terminal, `note: kdr could not save the roles of the containers: ${errorMessage(error)}`)
  await ports.platform.rebuild
    ?.listNodesToSave?.(deadline)
    .then((nodes) => (nodes.size === 0 ? undefined : writeSavedNodes(store, key, nodes, deadline)))
    .catch(unlessAborted(signal, note))
}
