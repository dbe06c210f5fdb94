// The nodes of the metadata quorum (ZooKeeper or KRaft): which of them run, serve, and still have the cluster's metadata on their disks.
import { examined } from '../../model/evidence.ts'
import { isKnownFalse, isKnownTrue, type Known, known, unknown } from '../../model/known.ts'
import { type QuorumView, takesPart, VOTER_SILENCE } from '../../model/kraft.ts'
import type { Member, MemberState } from '../../model/member.ts'
import type { Survey } from '../../model/survey.ts'
import { inSync, type ZooKeeperView } from '../../model/zookeeper.ts'
import { few } from '../diagnosis/evidence.ts'
import { leftBehind } from '../diagnosis/left-behind.ts'
import { type Check, failed, type Outcome, passed, unseen } from '../health/check.ts'

/** `unknown`: the disk could not be read, which does not mean empty. */
export type DiskOf = 'intact' | 'unknown' | 'blank'

export interface QuorumMember {
  readonly name: string
  readonly disk: DiskOf
  readonly state: MemberState | 'unknown'
  /** The node leads or follows; null: not known. */
  readonly serves: boolean | null
  /** ZooKeeper: the disk has at least this transaction; null: not known. */
  readonly zxid: bigint | null
  /** Broker and controller in one process: they start together. */
  readonly combined?: true
  /** KIP-853: the node runs on another disk than the one that has its vote, and follows without a vote. */
  readonly voteless?: true
}

export interface Quorum {
  readonly kind: 'zookeeper' | 'kraft'
  /** null: not known. */
  readonly held: boolean | null
  /** Every node that should exist, by name. */
  readonly members: readonly QuorumMember[]
  readonly majority: number
  /** Every serving node has all data of the leader. */
  readonly synced: boolean
}

export const roleOf = ({ kind }: Pick<Quorum, 'kind'>): 'zookeeper' | 'controller' => (kind === 'zookeeper' ? 'zookeeper' : 'controller')
export const nameOfQuorum = ({ kind }: Pick<Quorum, 'kind'>): string => (kind === 'zookeeper' ? 'ZooKeeper ensemble' : 'KRaft controller quorum')

const isCombined = ({ roles }: Member): boolean => roles.includes('controller') && roles.includes('broker')

/** If the platform knows which directory has the metadata log, that directory decides. The others belong to a broker, or are only formatted. */
const voteOf = ({ volumes }: Member): DiskOf | null => {
  const told = volumes.flatMap(({ metadata }) => (metadata === undefined ? [] : [metadata]))
  return told.length === 0 ? null : told.includes(true) ? 'intact' : 'blank'
}

const diskOf = (member: Member): DiskOf => {
  const vote = member.roles.includes('controller') ? voteOf(member) : null
  if (vote !== null) return vote
  const states = member.volumes.map(({ state }) => (state.known ? state.value : 'unknown'))
  if (states.length === 0 || states.includes('unknown')) return 'unknown'
  if (states.every((state) => state === 'intact')) return 'intact'
  if (!states.includes('intact')) return 'blank'
  // The controller's log is in one of its directories, and one of them is intact. For other nodes one of several disks is lost: neither complete nor empty.
  return member.roles.includes('controller') && !isCombined(member) ? 'intact' : 'unknown'
}

/** Snapshots and logs may be on separate disks, and either shows a zxid. */
const zxidOf = ({ volumes }: Member): bigint | null =>
  volumes.reduce<bigint | null>((last, { zxid }) => (zxid !== undefined && zxid > (last ?? -1n) ? zxid : last), null)

const servesZooKeeper = (view: ZooKeeperView, { name, state }: Member): boolean | null => {
  const mode = view.servers.find(({ member }) => member === name)?.mode
  if (mode?.known) return mode.value !== 'not-serving'
  return state.known && state.value !== 'running' ? false : null
}

const servesKraft = (view: QuorumView, { id, state }: Member): boolean | null => {
  if (state.known && state.value !== 'running') return false
  if (isKnownFalse(view.quorum)) return false
  if (!view.voters.known || !id.known) return null
  const voter = view.voters.value.find((each) => each.id === id.value)
  return voter === undefined ? null : takesPart(view, voter)
}

/** Servers and controllers without a vote. They count in no majority, and no recovery of the quorum waits for them. */
const isObserver = (view: ZooKeeperView | QuorumView, { name, id }: Member): boolean => {
  if (view.kind === 'zookeeper') {
    const mode = view.servers.find(({ member }) => member === name)?.mode
    return mode?.known === true && mode.value === 'observer'
  }
  return id.known && isVoteless(view, id.value) && view.voters.known && !view.voters.value.some((voter) => voter.id === id.value)
}

const isVoteless = ({ observers = [] }: QuorumView, id: number): boolean =>
  observers.some((observer) => observer.id === id && observer.lastFetchAgo !== null && observer.lastFetchAgo <= VOTER_SILENCE)

const memberOf = (view: ZooKeeperView | QuorumView, member: Member): QuorumMember => {
  const serves = view.kind === 'zookeeper' ? servesZooKeeper(view, member) : servesKraft(view, member)
  const voteless = view.kind === 'kraft' && serves === false && member.id.known && isVoteless(view, member.id.value)
  return {
    name: member.name,
    disk: diskOf(member),
    state: member.state.known ? member.state.value : 'unknown',
    serves,
    zxid: zxidOf(member),
    ...(isCombined(member) ? { combined: true } : {}),
    ...(voteless ? { voteless } : {}),
  }
}

/** The majority from the ensemble's configuration, if known: observers that are down look like voting nodes. */
const majorityOf = (view: ZooKeeperView | QuorumView, members: number): number => {
  if (view.kind === 'zookeeper' && view.majority?.known === true) return view.majority.value
  const voters = view.kind === 'kraft' && view.voters.known ? view.voters.value.length : view.kind === 'zookeeper' ? view.servers.length : 0
  return Math.floor(Math.max(members, voters) / 2) + 1
}

/** Every node of the quorum that the platform knows, with its own state and what the other nodes report. */
export const quorumOf = (now: Survey): Known<Quorum> => {
  if (!now.members.known) return now.members
  if (!now.coordination.known) return now.coordination
  const view = now.coordination.value
  const role = roleOf({ kind: view.kind })
  const left = leftBehind(now)
  const own = now.members.value.filter((member) => member.roles.includes(role) && !isObserver(view, member) && !left.has(member.name))
  if (own.length === 0) return unknown(`the platform has no node with the role ${role}`, now.members.by)
  const members = own.map((member) => memberOf(view, member)).sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
  return known(
    {
      kind: view.kind,
      held: view.quorum.known ? view.quorum.value : null,
      members,
      majority: majorityOf(view, members.length),
      synced: view.kind === 'zookeeper' ? isKnownTrue(inSync(view)) : members.every(({ serves }) => serves !== null),
    },
    `${now.coordination.by}, ${now.members.by}`,
  )
}

/** The node is back: it serves, or it waits for other nodes that are not up yet. */
export const stands = (quorum: Quorum, name: string): boolean => {
  const member = quorum.members.find((each) => each.name === name)
  if (member === undefined || member.state !== 'running') return false
  if (member.voteless === true) return true
  if (member.serves === true) return quorum.kind === 'kraft' || (quorum.synced && member.disk !== 'blank')
  const running = quorum.members.filter(({ state }) => state === 'running').length
  return running < quorum.majority && member.serves === false
}

const allServe = ({ members, held, synced }: Quorum): Outcome => {
  const named = (serves: boolean | null) => members.filter((member) => member.serves === serves).map(({ name }) => name)
  if (held === false) return failed('no majority has a leader')
  if (named(false).length > 0) return failed(`${few(named(false))} does not serve`)
  if (named(null).length > 0) return unseen(few(named(null)))
  if (held === null) return unseen('whether there is a quorum')
  if (!synced) return { result: 'UNKNOWN', detail: 'not every follower is known to be in sync' }
  return passed(examined(members.length, 'node'), `${members.length} of ${members.length}`)
}

/** Every node serves, one leads, and the others have all its data. `imok` from each node would prove none of this. */
export const quorumChecks = (now: Survey): readonly Check[] => {
  const seen = quorumOf(now)
  const outcome = seen.known ? allServe(seen.value) : unseen(seen.why)
  return [{ id: 'quorum-members', title: 'Every node of the quorum serves, in sync with one leader', ...outcome, source: seen.by }]
}
