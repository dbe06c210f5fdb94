// A ZooKeeper ensemble in a survey: the answer of each server, and the tree as the quorum reports it.
import { isKnownTrue, type Known, known, unknown } from './known.ts'

export interface ZooKeeperServer {
  readonly member: string
  readonly id: Known<number>
  /** The mode in the answer to `srvr`: `ruok` alone proves a process, not a quorum. An observer serves without a vote. */
  readonly mode: Known<'leader' | 'follower' | 'observer' | 'standalone' | 'not-serving'>
  /** From `mntr` of the leader; null for other servers. */
  readonly syncedFollowers: Known<number | null>
  /** The last transaction that the server has, from `srvr`. */
  readonly zxid?: Known<bigint>
}

export interface ZooKeeperView {
  readonly kind: 'zookeeper'
  readonly servers: readonly ZooKeeperServer[]
  readonly quorum: Known<boolean>
  /** The number of voting servers that make a quorum; unknown if votes have weights or groups, because a count then says nothing. */
  readonly majority?: Known<number>
  /** The number of voting servers, from the configuration of the ensemble or of all its servers, never from counting. */
  readonly votes?: Known<number>
  /** The chroot of the cluster's znodes; '' or omitted: the root. */
  readonly chroot?: string
  /** null: there is a quorum but no /cluster/id, so the metadata is empty. */
  readonly clusterId: Known<string | null>
  /** What proves that the tree has the id of this cluster, but not the topics that its brokers serve. */
  readonly forgot?: string
  readonly brokerIds: Known<readonly number[]>
  readonly controller: Known<number | null>
  /** The migration znode shows a running ZooKeeper-to-KRaft migration: kdr does not change such clusters. */
  readonly migrating: Known<boolean>
}

/** The upper half counts elections. */
const epochOf = (zxid: bigint): bigint => zxid >> 32n

/**
 * Every serving server has all data of its leader. `srvr`, the only word that is permitted by default, is enough to tell: a follower reports its
 * mode only after the leader has told it that it is up to date (Learner.syncWithLeader).
 */
export const inSync = ({ servers, quorum }: Pick<ZooKeeperView, 'servers' | 'quorum'>): Known<boolean> => {
  const of = (...modes: readonly string[]) => servers.filter(({ mode }) => mode.known && modes.includes(mode.value))
  const [leader, other] = of('leader', 'standalone')
  if (!isKnownTrue(quorum)) return unknown('there may be no quorum', quorum.by)
  if (other !== undefined) return unknown(`${leader?.member} and ${other.member} both lead`, 'srvr')
  if (leader === undefined) return unknown('the leader could not be read', 'srvr')
  const behind = of('follower', 'observer').find(
    ({ zxid }) => zxid?.known === true && leader.zxid?.known === true && epochOf(zxid.value) < epochOf(leader.zxid.value),
  )
  return behind === undefined ? known(true, 'srvr') : known(false, `srvr: ${behind.member} is of an earlier election`)
}
