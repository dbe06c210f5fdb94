// Opens the journals in which a restore looks for earlier ones, where no run has begun yet or none will.

import type { World } from '../../operations/world.ts'
import type { JournalSource } from '../../ports/run-store.ts'
import type { Invocation } from '../invocation.ts'
import { findTeamOfRun } from './team-deps.ts'
import { openRunHistory } from './team-history.ts'

/** Returns the runs of this machine and of colleagues. */
export const openRestoreHistory = async (invocation: Invocation, world: World): Promise<JournalSource> => {
  const also = findTeamOfRun(invocation, world, undefined, () => {})
  return { runs: (await openRunHistory(invocation, { also })).store, own: null }
}
