// Reads from the saved states which replicas were in sync before an outage. Only an unclean election needs that, so kdr
// asks the store only then, and only once.
import { indexSavedReplicas, type SavedReplicas, type StateBeforeOutage } from '../../judgement/loss/election-loss.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'

export type SavedStateFinder = (signal: AbortSignal) => Promise<readonly StateBeforeOutage[]>

/** A store that does not answer must not delay the election for long. */
const SAVED_REPLICAS_TIMEOUT_MS = seconds(20)

export interface SavedReplicaReader {
  readonly read: (world: ReadWorld) => Promise<void>
  /** Returns the states of a partition, newest first. Call `read` first. */
  readonly list: (name: string) => readonly SavedReplicas[]
}

export const createSavedReplicaReader = (find: SavedStateFinder = async () => []): SavedReplicaReader => {
  let byPartition: ReadonlyMap<string, readonly SavedReplicas[]> | undefined
  return {
    read: async ({ clock }) => {
      // Without the states, the loss of an election has no upper limit.
      byPartition ??= indexSavedReplicas(await callWithin(clock, SAVED_REPLICAS_TIMEOUT_MS, find).catch(() => []))
    },
    list: (name) => byPartition?.get(name) ?? [],
  }
}
