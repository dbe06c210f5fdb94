// Finds out whether the unfinished move in the record of a pair was abandoned. The record does not say so, because
// `kdr runs abandon` changes nothing on a pair.
import { findAbandonment } from '../../engine/abandonment.ts'
import { PAIR_RUN_KINDS } from '../../model/pair/pair.ts'
import { isRunOfScenario } from '../../model/run-id.ts'
import type { MirrorGlance } from '../../survey/mirror/pair-state.ts'
import type { DiagnosisPorts } from '../ports.ts'

export const markAbandonedMove = async <Glance extends MirrorGlance>(
  ports: DiagnosisPorts,
  glance: Glance,
): Promise<Glance> => {
  const { record, pair } = glance
  if (record?.movingTo == null) return glance
  // A move is shared in the store of the primary.
  const { store } = await ports.readRuns(pair.primary.cluster)
  if (findAbandonment(store, record.run) === null) return glance
  return { ...glance, abandonedMove: PAIR_RUN_KINDS.findLast((kind) => isRunOfScenario(record.run, kind)) }
}
