import { valueOrSafeChoice } from '../../model/known.ts'
import type { ManualRepair } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { findManualRepair } from '../brokers/status.ts'
import { getQuorumStatus } from './status.ts'

/**
 * Returns the first repair that a person must make on a node of the quorum, or null. It is also null while another
 * failed node can simply be started, because kdr does that first.
 */
export const findQuorumRepair = (now: Survey): ManualRepair | null => {
  // The guards of a start refuse while the quorum is unknown.
  const failed = (valueOrSafeChoice(getQuorumStatus(now), null)?.members ?? []).filter(({ serves }) => serves !== true)
  const repairs = failed.map(({ name }) => findManualRepair(findNodeByName(now, name)))
  // Only stopped or paused nodes can be started. A running node may just be waiting for the quorum.
  const canStart = failed.some(({ state }, at) => repairs[at] === null && (state === 'stopped' || state === 'paused'))
  return canStart ? null : (repairs.find((repair) => repair !== null) ?? null)
}
