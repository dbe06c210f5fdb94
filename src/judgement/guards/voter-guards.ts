// G5 for brokers: no stop may leave fewer voters than a majority, and no broker starts in vain while the quorum is lost. A combined node
// of that quorum still starts, because it brings the quorum back.

import type { Refusal } from '../../engine/step.ts'
import { type QuorumView, takesPart, type Voter } from '../../model/kraft.ts'
import type { Member } from '../../model/member.ts'
import { memberOfBroker, type Survey } from '../../model/survey.ts'
import { quorumHeld } from '../diagnosis/status.ts'
import { forgottenHint, forgottenMetadata, unprovenMetadata } from '../quorum/quorum-memory.ts'
import { diskOf } from './disk-guards.ts'
import { type BrokerTarget, blind, isOfQuorum, refusal, self } from './refusals.ts'

const RECOVER = 'kdr recover zookeeper'
const ANOTHER = `bring another node of the quorum back first: ${RECOVER}; if there is none, restart this one by hand`
const AGAIN = 'try again in a few seconds, when a controller has been elected; kdr diagnose shows what the quorum lacks'

/** A quorum that has lost the metadata has a leader too. A broker that starts then gives up its own copy. */
const withoutMetadata = (now: Survey, protects: readonly string[]): Refusal | null => {
  const forgotten = forgottenMetadata(now)
  if (forgotten !== null) return refusal('G5', forgotten, protects, forgottenHint(now))
  const unproven = unprovenMetadata(now)
  return unproven === null ? null : blind('G5', `kdr cannot tell whether the controllers know this cluster: ${unproven}`, protects, AGAIN)
}

/** There is no quorum with the metadata of this cluster, or kdr cannot tell. */
export const withoutQuorum = (now: Survey, protects: readonly string[]): Refusal | null => {
  if (!now.coordination.known) return blind('G5', `the quorum could not be read: ${now.coordination.why}`, protects)
  if (quorumHeld(now)) return withoutMetadata(now, protects)
  const { kind, quorum } = now.coordination.value
  const what = kind === 'kraft' ? 'controller quorum' : 'ZooKeeper quorum'
  return quorum.known
    ? { ...refusal('G5', `the ${what} is lost: bring it back first`, protects), instead: RECOVER }
    : blind('G5', `kdr cannot tell whether there is a ${what}: ${quorum.why}`, protects, AGAIN)
}

/** Whether a voter runs and takes part; null: not known. */
const isLive = (now: Survey, view: QuorumView, voter: Voter): boolean | null => {
  const controllers = now.members.known ? now.members.value.filter((member) => member.roles.includes('controller')) : []
  const state = controllers.find((member) => member.id.known && member.id.value === voter.id)?.state
  if (state?.known === true && state.value !== 'running') return false
  return state?.known === true ? takesPart(view, voter) : takesPart(view, voter) === false ? false : null
}

/** Whether a majority is left without this node; null: it has no vote. */
const checkVoters = (now: Survey, target: BrokerTarget, member: Member): Refusal | null => {
  const view = now.coordination.known ? now.coordination.value : null
  if (view?.kind !== 'kraft') return null
  if (!view.voters.known) return blind('G5', `the voters could not be read: ${view.voters.why}`, [member.name])
  if (!view.voters.value.some((voter) => voter.id === target.broker) && !member.roles.includes('controller')) return null
  const others = view.voters.value.filter(({ id }) => id !== target.broker).map((voter) => isLive(now, view, voter))
  const left = others.filter((live) => live === true).length
  const majority = Math.floor(view.voters.value.length / 2) + 1
  if (left >= majority) return null
  const because = `${member.name} is a voter: without it ${left} of ${view.voters.value.length} live voters would be left, and a majority is ${majority}`
  if (left + others.filter((live) => live === null).length >= majority)
    return blind('G5', `${because}; kdr cannot tell whether the other voters take part`, [member.name])
  return { ...refusal('G5', because, [member.name]), instead: ANOTHER }
}

const matched = (now: Survey, target: BrokerTarget): Member | Refusal =>
  memberOfBroker(now, target.broker) ?? blind('G5', `kdr cannot see which node runs broker ${target.broker}: it may be a voter`, self(target))

/** Before a broker stops. */
export const checkVotersKept = (now: Survey, target: BrokerTarget): Refusal | null => {
  const lost = withoutQuorum(now, self(target))
  if (lost !== null) return { ...lost, because: `${lost.because}; a broker that stops now could not start again` }
  const member = matched(now, target)
  if ('guard' in member) return member
  if (member.roles.includes('zookeeper'))
    return { ...refusal('G5', `${member.name} is also a ZooKeeper server`, [member.name]), instead: 'restart it by hand while every other ZooKeeper serves' }
  return checkVoters(now, target, member)
}

/** Before a broker starts, which takes no vote away. */
export const checkJoin = (now: Survey, target: BrokerTarget): Refusal | null => {
  const member = matched(now, target)
  if ('guard' in member) return member
  if (!isOfQuorum(now, member)) return withoutQuorum(now, self(target))
  // With its own disk the voter keeps its data. An empty voter may only join a majority that has the committed log (apache/kafka#12597).
  if (diskOf(member).fit) return withoutMetadata(now, self(target))
  return withoutQuorum(now, self(target)) ?? checkVoters(now, target, member)
}
