// Decides which voters of a quorum may stop. The guards of brokers and of quorum nodes, and the start order of dead
// brokers, all use this judgement, so that they agree.

import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import { countMajority, isVoterActive, type KraftView, type QuorumVoter } from '../../model/quorum.ts'
import type { Survey } from '../../model/survey.ts'
import { getKraftView } from '../survey-views.ts'

interface Vote {
  /** Whether the voter leads or follows, or null if that is not known. */
  readonly serves: boolean | null
  /** The voter fetches from the leader, but kdr cannot see its node. It is not missing, and no majority relies on it. */
  readonly isUnconfirmed?: boolean
}

interface VoterStop<V> {
  /** The voters that must come back first. */
  readonly missing: readonly V[]
  /** How many voters certainly serve after the stop. */
  readonly remaining: number
  readonly majority: number
  /** Null if that depends on voters whose state is not known. */
  readonly keepsMajority: boolean | null
}

/**
 * Judges the stop of a voter, which `serves` or not. It must leave a majority, and must take no vote away while another
 * is missing. With five voters a majority would survive that, but the next failure would end the quorum.
 */
export const judgeVoterStop = <V extends Vote>(
  serves: boolean | null,
  others: readonly V[],
  majority: number,
): VoterStop<V> => {
  const remaining = others.filter((other) => other.serves === true && !other.isUnconfirmed).length
  const mayKeepMajority = others.filter((other) => other.serves !== false).length >= majority
  return {
    missing: serves === false ? [] : others.filter((other) => other.serves !== true),
    remaining,
    majority,
    keepsMajority: remaining >= majority || (mayKeepMajority ? null : false),
  }
}

const readVote = (now: Survey, view: KraftView, voter: QuorumVoter): Vote & { readonly id: number } => {
  const { id } = voter
  const node = hasFacts(now, 'members')
    ? listNodesWithRole(now, 'controller').find((each) => isKnownAs(each.id, id))
    : undefined
  return node?.state.known === true
    ? { id, serves: node.state.value === 'running' && isVoterActive(view, voter) }
    : { id, serves: isVoterActive(view, voter), isUnconfirmed: true }
}

/** Judges what a KRaft quorum with these voters loses without this broker. */
export const judgeBrokerVote = (now: Survey, view: KraftView, voters: readonly QuorumVoter[], broker: number) => {
  const votes = voters.map((voter) => readVote(now, view, voter))
  const mayServe = votes.some(({ id, serves }) => id === broker && serves !== false)
  return judgeVoterStop(
    mayServe,
    votes.filter(({ id }) => id !== broker),
    countMajority(votes.length),
  )
}

interface MissingVoter {
  readonly id: number
  /** False if kdr only cannot tell whether the voter takes part. */
  readonly isProven: boolean
}

/**
 * Lists the voters that must come back before this broker may stop. It names none while the voters are unread, when the
 * guard `quorum-majority` refuses every stop.
 */
export const listVotersBlockingStop = (now: Survey, broker: number): readonly MissingVoter[] => {
  const view = getKraftView(now)
  if (view === null || !view.voters.known) return []
  const { missing } = judgeBrokerVote(now, view, view.voters.value, broker)
  return missing.map(({ id, serves }) => ({ id, isProven: serves === false }))
}
