// Finds the backup store that an earlier run used, so that the run can be resumed without --store.
import { isPlainObject } from '../../collections.ts'
import type { RunEvent } from '../../engine/events.ts'
import { KdrError } from '../../errors.ts'
import type { Invocation } from '../invocation.ts'
import { findBackupStore } from '../wiring/backup-store.ts'

/**
 * Finds the store in the options that a run's journal has recorded. A restore has it in `store`, the recovery of a
 * topic or group in `data.store`, and that of a complete loss in `rebuild.backup.store`.
 */
const findStoreInOptions = (options: unknown): string | undefined => {
  if (!isPlainObject(options)) return undefined
  const { store, data, rebuild, backup } = options
  return typeof store === 'string' && store !== '' ? store : findStoreInOptions(data ?? rebuild ?? backup)
}

/**
 * Returns the store of a run. Returns undefined if the flags or the configuration already select it, or if the run had
 * none. `sharedIn` is the store to which the run has copied its journal for colleagues.
 */
export const findStoreOfRun = (
  invocation: Invocation,
  { options, sharedIn }: Pick<Extract<RunEvent, { type: 'run.started' }>, 'options' | 'sharedIn'>,
): string | undefined => {
  if (invocation.options.store !== undefined) return undefined
  const storeInOptions = findStoreInOptions(options)
  try {
    const configured = findBackupStore(invocation)
    if (configured === null) return storeInOptions ?? sharedIn
    return storeInOptions === configured.where ? undefined : storeInOptions
  } catch (error) {
    if (error instanceof KdrError) return storeInOptions
    throw error
  }
}
