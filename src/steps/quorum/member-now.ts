// One node of the quorum as it is now, and how far it is back.
import type { Progress } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { leftBehind } from '../../judgement/diagnosis/left-behind.ts'
import { type QuorumTarget, startsWith } from '../../judgement/guards/quorum-guards.ts'
import { quorumOf, stands } from '../../judgement/quorum/quorum.ts'
import type { Member } from '../../model/member.ts'
import { memberOf, type Survey } from '../../model/survey.ts'
import { comesByItself } from '../brokers/start-broker.ts'
import type { From } from './failed-quorum.ts'

/** One node of the broken quorum. */
export type Of = From & { readonly member: string }

export interface MemberNow extends QuorumTarget {
  readonly uid: string | null
  readonly disk: 'intact' | 'unknown' | 'blank'
  /** Other nodes that the platform necessarily starts before this one. */
  readonly besides: readonly string[]
}

export const targetOf = (now: Survey, { from, member }: Of, uid: string | null): MemberNow => {
  const quorum = quorumOf(now)
  const disk = quorum.known ? (quorum.value.members.find(({ name }) => name === member)?.disk ?? 'unknown') : 'unknown'
  return { member, clusterId: from.value().clusterId, uid, disk, besides: startsWith(now, member) }
}

export interface Seen {
  readonly member: Member
  readonly state: string
  readonly uid: string | null
}

export const seen = (now: Survey, name: string): Seen | null => {
  const member = memberOf(now, name)
  return member?.state.known === true && member.uid.known ? { member, state: member.state.value, uid: member.uid.value } : null
}

/** A combined node that lacks records could be elected as soon as there is a quorum. If the others are a majority, it starts later, when the ISRs are known. */
export const startsAsBroker = (now: Survey, { disks, member }: Pick<Of, 'disks' | 'member'>): boolean => {
  const quorum = quorumOf(now)
  if (!quorum.known || !disks.lateNodes().includes(member) || seen(now, member)?.state !== 'stopped') return false
  return quorum.value.members.filter(({ state, disk }) => state === 'running' && disk === 'intact').length >= quorum.value.majority
}

export const unseen = (name: string) => ({ unknown: `kdr cannot tell whether ${name} runs` })

/**
 * kdr starts every node that has its data before it waits for one of them. It may not know how many a majority needs. And the earlier
 * all replicas of combined nodes are up, the fewer leaders are elected without them.
 */
export const startedOf = (now: Survey, { from, disks, member }: Of): Progress => {
  const it = seen(now, member)
  const quorum = quorumOf(now)
  const left = (from.taken()?.broken ?? []).filter(
    ({ name, disk }) => disk === 'intact' && seen(now, name)?.state === 'stopped' && !startsAsBroker(now, { disks, member: name }),
  )
  if (it?.state !== 'running' || left.length === 0 || !quorum.known || quorum.value.held === true) return standing(now, member)
  return { state: 'done', detail: `${member} runs; kdr starts ${few(left.map(({ name }) => name))} next, then waits for all of them` }
}

/** For a volume claim that an old scale-down left behind. */
export const noVote = (name: string): string => `${name} has no vote: an old scale-down left its volume claim behind`

export const standing = (now: Survey, name: string): Progress => {
  const it = seen(now, name)
  const quorum = quorumOf(now)
  if (it === null || !quorum.known) return { state: 'unknown', detail: quorum.known ? `${name} could not be read` : quorum.why }
  if (leftBehind(now).has(name)) return { state: 'done', detail: noVote(name) }
  if (it.state === 'stopped' && !comesByItself(it.member)) {
    const words = `${name} does not run${it.member.lastExit.known && it.member.lastExit.value !== null ? ` (exit ${it.member.lastExit.value.code})` : ''}`
    return { state: 'not-started', detail: words, hopeless: words }
  }
  if (stands(quorum.value, name)) {
    const { held, members, majority } = quorum.value
    const running = members.filter(({ state }) => state === 'running').length
    return {
      state: 'done',
      detail:
        held === true ? `${name} takes part` : `${name} runs and waits for the other nodes: ${running} of ${members.length} run, a majority is ${majority}`,
    }
  }
  const own = quorum.value.members.find((member) => member.name === name)
  if (own === undefined && it.state === 'running') return { state: 'done', detail: `${name} serves without a vote` }
  return { state: 'under-way', detail: own?.serves === true ? `${name} takes part but is not in sync yet` : `${name} is ${it.state} and does not serve yet` }
}
