// Reads from the saved states which replicas were in sync before an outage. Only an unclean election needs that, so kdr
// asks the store only then.
import { indexSavedReplicas, type SavedReplicas, type StateBeforeOutage } from '../../judgement/loss/election-loss.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'

export type SavedStateFinder = (signal: AbortSignal) => Promise<readonly StateBeforeOutage[]>

/** A store that does not answer must not delay the election for long. */
const SAVED_REPLICAS_TIMEOUT_MS = seconds(20)

/** Returns the states of each partition, newest first. Without them, the loss of an election has no upper limit. */
export const readSavedReplicas = async (
  { clock }: ReadWorld,
  find: SavedStateFinder = async () => [],
): Promise<ReadonlyMap<string, readonly SavedReplicas[]>> =>
  indexSavedReplicas(await callWithin(clock, SAVED_REPLICAS_TIMEOUT_MS, find).catch(() => []))
