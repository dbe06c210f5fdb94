// The store that a run was given, for a resume without --store.
import { isPlainObject } from '../../collections.ts'
import type { RunEvent } from '../../engine/events.ts'
import { KdrError } from '../../errors.ts'
import type { Invocation } from '../invocation.ts'
import { findBackupStore } from '../wiring/backup-store.ts'

/** A restore has it in `store`, a topic or group in `data`, a rebuild in `rebuild.backup`. */
const findStoreInOptions = (options: unknown): string | undefined => {
  if (!isPlainObject(options)) return undefined
  const { store, data, rebuild, backup } = options
  return typeof store === 'string' && store !== '' ? store : findStoreInOptions(data ?? rebuild ?? backup)
}

/** undefined: the flags or the configuration select it already, or the run had none. */
export const findStoreOfRun = (
  invocation: Invocation,
  { options, sharedIn }: Pick<Extract<RunEvent, { type: 'run.started' }>, 'options' | 'sharedIn'>,
): string | undefined => {
  if (invocation.options.store !== undefined) return undefined
  const own = findStoreInOptions(options)
  try {
    const configured = findBackupStore(invocation)
    if (configured === null) return own ?? sharedIn
    return own === configured.where ? undefined : own
  } catch (error) {
    if (error instanceof KdrError) return own
    throw error
  }
}
