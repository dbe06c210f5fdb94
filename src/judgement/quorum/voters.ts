// Tells which voters of a KRaft quorum take part in it. kdr never stops a voter while another one is missing. The guard
// of a broker's stop and the start order of dead brokers both use this judgement, so that they agree.

import { isKnownAs, valueOr } from '../../model/known.ts'
import { filterNodesByRole } from '../../model/node.ts'
import { isVoterActive, type KraftView, type QuorumVoter } from '../../model/quorum.ts'
import type { Survey } from '../../model/survey.ts'
import { getKraftView } from '../survey-views.ts'

/** Whether a voter runs and takes part. Returns null if that is not known. */
export const isVoterLive = (now: Survey, view: KraftView, voter: QuorumVoter): boolean | null => {
  const state = filterNodesByRole(now.members, 'controller').find((node) => isKnownAs(node.id, voter.id))?.state
  if (state?.known === true) return state.value === 'running' && isVoterActive(view, voter)
  return isVoterActive(view, voter) === false ? false : null
}

interface MissingVoter {
  readonly id: number
  /** False if kdr only cannot tell whether the voter takes part. */
  readonly isProven: boolean
}

/**
 * Lists the missing voters that must come back before this broker may stop. The list is empty if the broker has no vote
 * to lose, because it is no voter or is known to take no part. A voter whose node kdr cannot see is not missing as long
 * as it fetches from the leader.
 */
export const listVotersBlockingStop = (now: Survey, broker: number): readonly MissingVoter[] => {
  const view = getKraftView(now)
  if (view === null) return []
  const voters = valueOr(view.voters, [])
  if (!voters.some((voter) => voter.id === broker && isVoterLive(now, view, voter) !== false)) return []

  return voters.flatMap((voter) => {
    const takesPart = isVoterLive(now, view, voter) ?? isVoterActive(view, voter)
    return voter.id === broker || takesPart === true ? [] : [{ id: voter.id, isProven: takesPart === false }]
  })
}
