// Describes what kdr has read about a cluster's metadata quorum: the controllers of KRaft, or a ZooKeeper ensemble with
// the answer of each server.

import { unique } from '../collections.ts'
import { type Millis, seconds } from '../units.ts'
import { isKnownAs, isKnownTrue, type Known, known, unknown, valueOrSafeChoice } from './known.ts'
import { type ClusterNode, findCommonSetting, isScaleDownLeftover } from './node.ts'

export const countMajority = (votes: number): number => Math.floor(votes / 2) + 1

interface QuorumVoterListener {
  readonly name: string
  readonly host: string
  readonly port: number
}

export interface QuorumVoter {
  readonly id: number
  readonly logEndOffset: bigint
  /**
   * The milliseconds since the voter's last fetch, by the leader's clock. It is null if the leader does not report it.
   */
  readonly lastFetchAgo: Millis | null
  readonly lastCaughtUpAgo: Millis | null
  /**
   * Set if the voter has had enough time since the last election, or since its own restart, and has still not fetched
   * from the leader. A voter that has not fetched right after an election is normal, and does not get this flag.
   */
  readonly neverFetched?: true
  /**
   * KIP-853: the id of the disk that votes, as kafka-metadata-quorum prints it; omitted if the leader does not report
   * it.
   */
  readonly directoryId?: string
  /** The voter's addresses in the metadata of the quorum (KIP-853). */
  readonly listeners?: readonly QuorumVoterListener[]
}

export interface KraftView {
  readonly kind: 'kraft'
  /** A live leader has confirmed the quorum through DescribeQuorum. */
  readonly quorum: Known<boolean>
  readonly leaderId: Known<number | null>
  /** Counts elections; omitted if no leader answered. */
  readonly epoch?: number
  readonly voters: Known<readonly QuorumVoter[]>
  /** Replicas of the metadata log without a vote, including brokers; omitted if no leader answered. */
  readonly observers?: readonly QuorumVoter[]
  /**
   * Set if the leader has lost metadata that running brokers still have, as after a start on empty disks. The text
   * describes the evidence.
   */
  readonly forgot?: string
  /**
   * The ids of the brokers that still serve clients, if no broker fetches from the leader and kdr could not read the
   * leader's log. The leader may then have lost its metadata, but there is no proof.
   */
  readonly detached?: readonly number[]
  /** Set if a majority of the controllers run, and log that they know no leader. `error` quotes one of those logs. */
  readonly leaderless?: { readonly nodes: readonly string[]; readonly error?: string }
  /** Set if every broker is fenced because the certificate of the leader has expired. It quotes a broker's log. */
  readonly expiredCertificate?: string
  /** Configured voter ids, for when no leader answers. */
  readonly expectedVoters: Known<readonly number[]>
}

/**
 * A voter without a fetch for this long does not count. KRaft's own fetch time-out is 2 s
 * (controller.quorum.fetch.timeout.ms).
 */
export const MAX_VOTER_SILENCE_MS: Millis = seconds(10)

/**
 * Tells whether a voter takes part in the quorum. Returns null if that cannot be known yet: a new leader has no fetch
 * time for a voter until that voter's first fetch (LeaderState.ReplicaState).
 */
export const isVoterActive = (
  { leaderId }: Pick<KraftView, 'leaderId'>,
  { id, lastFetchAgo, neverFetched }: QuorumVoter,
): boolean | null => {
  if (isKnownAs(leaderId, id)) return true
  if (lastFetchAgo !== null) return lastFetchAgo <= MAX_VOTER_SILENCE_MS
  return neverFetched === true ? false : null
}

/**
 * Tells whether the leader has recently answered a fetch of this node. A leader refuses a node whose epoch is later
 * than its own, or whose log differs from its own.
 */
export const isFollowingLeader = (view: KraftView, id: number): boolean =>
  [...valueOrSafeChoice(view.voters, []), ...(view.observers ?? [])].some(
    (replica) => replica.id === id && isVoterActive(view, replica) === true,
  )

export interface ZooKeeperServer {
  readonly member: string
  readonly id: Known<number>
  /**
   * The server's mode, from the command `srvr`. (`ruok` would only show that the process runs.) An observer serves
   * clients, but has no vote.
   */
  readonly mode: Known<'leader' | 'follower' | 'observer' | 'standalone' | 'not-serving'>
  /** Set if the server belongs to an ensemble, but runs standalone. Its mode is then `not-serving`. */
  readonly isSplitOff?: true
  /** From `mntr` of the leader; null for other servers. */
  readonly syncedFollowers: Known<number | null>
  /** The last transaction that the server has, from `srvr`. */
  readonly zxid?: Known<bigint>
}

/** The result of comparing the servers' broker ids, controller and topic names. Servers are given by their names. */
export interface ServerComparison {
  readonly compared: readonly string[]
  /** The servers that answer `srvr`, but whose znodes kdr could not read. */
  readonly unread: readonly string[]
  /** The items, such as `topic orders`, that are only `on` some of the compared servers. */
  readonly differences: readonly { readonly on: readonly string[]; readonly items: readonly string[] }[]
}

export interface ZooKeeperView {
  readonly kind: 'zookeeper'
  readonly servers: readonly ZooKeeperServer[]
  /** Omitted unless the survey has the aspect `zookeeper-trees`, and several servers answer. */
  readonly comparison?: ServerComparison
  readonly quorum: Known<boolean>
  /**
   * The number of voting servers that make a quorum; unknown if votes have weights or groups, because a count then says
   * nothing.
   */
  readonly majority?: Known<number>
  /**
   * The number of voting servers. It comes from the configuration, never from counting the servers that kdr has found.
   */
  readonly votes?: Known<number>
  /** The chroot of the cluster's znodes; '' or omitted: the root. */
  readonly chroot?: string
  /** The cluster id. It is null if there is a quorum but no /cluster/id, which means that the metadata is empty. */
  readonly clusterId: Known<string | null>
  /**
   * Set if ZooKeeper has this cluster's id, but has lost topics that the brokers still serve. The text describes the
   * evidence.
   */
  readonly forgot?: string
  /**
   * The topics that exist in ZooKeeper, but that the brokers do not list, for example because ACLs hide them from kdr.
   * It is omitted unless kdr has read both lists.
   */
  readonly unservedTopics?: readonly string[]
  readonly brokerIds: Known<readonly number[]>
  readonly controller: Known<number | null>
  /**
   * Set if the controller is still registered but no longer acts. `because` describes the evidence, and `election` is a
   * value that changes with each election of a controller.
   */
  readonly stalled?: { readonly because: string; readonly election: string }
  /** Set if kdr could not finish the check for `stalled`: the reason. */
  readonly stallUnread?: string
  /** The migration znode shows a running ZooKeeper-to-KRaft migration: kdr does not change such clusters. */
  readonly migrating: Known<boolean>
  /** Set if that znode exists although a broker is the controller, as after a rollback of the migration. */
  readonly migrationLeftover?: true
}

export const hasServerMode = ({ mode }: ZooKeeperServer, ...modes: readonly string[]): boolean =>
  mode.known && modes.includes(mode.value)

/**
 * Whether these servers are meant to work together. An address that is silent and belongs to no node may be another name
 * of a single server, and a volume claim from a scale-down is no server.
 */
export const formsEnsemble = (servers: readonly ZooKeeperServer[], nodes: Known<readonly ClusterNode[]>): boolean => {
  const existing = servers.filter(({ member, mode }) => {
    const node = valueOrSafeChoice(nodes, []).find(({ name }) => name === member)
    return node === undefined ? mode.known : !isScaleDownLeftover(node)
  })
  return unique(existing.map(({ member }) => member)).length > 1
}

export const listSplitOffServers = ({ servers }: Pick<ZooKeeperView, 'servers'>): readonly string[] =>
  unique(servers.flatMap(({ member, isSplitOff }) => (isSplitOff ? member : [])))

/** Lists the leader and the servers that have the same znodes, if they are a majority. Otherwise the list is empty. */
export const listAgreeingMajority = ({ servers, comparison, majority, quorum }: ZooKeeperView): readonly string[] => {
  const listCompared = (...modes: readonly string[]) =>
    (comparison?.compared ?? []).filter((name) =>
      servers.some((server) => server.member === name && hasServerMode(server, ...modes)),
    )
  const [leader] = listCompared('leader')
  if (leader === undefined || !isKnownTrue(quorum) || majority?.known !== true) return []
  const agrees = (name: string) => comparison?.differences.every(({ on }) => on.includes(name) === on.includes(leader))
  const votes = listCompared('leader', 'follower').filter(agrees).length
  return votes >= majority.value ? listCompared('leader', 'follower', 'observer').filter(agrees) : []
}

/** Returns the epoch of a zxid. That is its upper half, which counts elections. */
const getZxidEpoch = (zxid: bigint): bigint => zxid >> 32n

/**
 * Tells whether every serving server has all data of its leader. `srvr`, the only command that is permitted by default,
 * is enough for that: a follower reports its mode only once it is up to date (Learner.syncWithLeader).
 */
export const isEnsembleInSync = ({ servers, quorum }: Pick<ZooKeeperView, 'servers' | 'quorum'>): Known<boolean> => {
  const withMode = (...modes: readonly string[]) => servers.filter((server) => hasServerMode(server, ...modes))
  const [leader, other] = withMode('leader', 'standalone')
  if (!isKnownTrue(quorum)) return unknown('there may be no quorum', quorum.by)
  if (other !== undefined) return unknown(`${leader?.member} and ${other.member} both lead`, 'srvr')
  if (leader === undefined) return unknown('the leader could not be read', 'srvr')
  const behind = withMode('follower', 'observer').find(
    ({ zxid }) =>
      zxid?.known === true && leader.zxid?.known === true && getZxidEpoch(zxid.value) < getZxidEpoch(leader.zxid.value),
  )
  return behind === undefined ? known(true, 'srvr') : known(false, `srvr: ${behind.member} is of an earlier election`)
}

/** Matches one voter in controller.quorum.voters, which has the form `1@host:9093,2@…`. */
const KRAFT_VOTER_PATTERN = /(?:^|,)\s*\d+@/g
/** Matches one server of the form `host:2888:3888`, whichever separator the image uses between servers. */
const ZOOKEEPER_SERVER_PATTERN = /[^\s,;=]+:\d+:\d+(:observer)?/g

/** Matches a list that has only one server, and nothing that a start script could replace. */
const SINGLE_SERVER_PATTERN = /^(?:server\.\d+=)?[\w.-]+:\d+:\d+(?::participant)?(?:;[\d.:]+)?$/

/** Counts the servers in a ZooKeeper server's settings. Null if the list is unread, dynamic, or not understood. */
export const countListedServers = ({ roles, configured }: ClusterNode): number | null => {
  // Of a node that is also a broker, kdr keeps only the settings of Kafka.
  if (roles.join() !== 'zookeeper' || configured?.known !== true || configured.value['dynamicConfigFile']) return null
  const list = configured.value['servers']?.trim() ?? ''
  const { length } = [...list.matchAll(ZOOKEEPER_SERVER_PATTERN)]
  return length > 1 || list === '' || SINGLE_SERVER_PATTERN.test(list) ? length : null
}

/**
 * Counts the voters in the configuration of the nodes. Returns null if the nodes differ or have no such setting. There
 * is no other source while no quorum answers, and ZooKeeper before 3.5 never reports the number.
 */
export const countConfiguredVoters = (
  nodes: Known<readonly ClusterNode[]>,
  kind: 'zookeeper' | 'kraft',
): number | null => {
  const setting =
    kind === 'kraft'
      ? findCommonSetting(nodes, 'controller', 'controller.quorum.voters', '')
      : findCommonSetting(nodes, 'zookeeper', 'servers', '')
  if (!setting.known) return null
  const votes =
    kind === 'kraft'
      ? [...setting.value.matchAll(KRAFT_VOTER_PATTERN)]
      : [...setting.value.matchAll(ZOOKEEPER_SERVER_PATTERN)].filter(([, observer]) => observer === undefined)
  return votes.length === 0 ? null : votes.length
}

/** Begins the address of a listener that has neither TLS nor a login. kdr sends no credentials there. */
export const PLAINTEXT_PREFIX = 'PLAINTEXT://'

/** Lists the addresses at which the controllers reach each other, as far as their configurations are known. */
export const listControllerListeners = (controllers: readonly ClusterNode[]): readonly string[] =>
  unique(
    controllers.flatMap(({ configured }) => {
      if (configured?.known !== true) return []
      const listItems = (key: string): readonly string[] =>
        configured.value[key]?.replaceAll(/\s/g, '').match(/[^,]+/g) ?? []
      const plaintextEntry = `${listItems('controller.listener.names')[0]}:PLAINTEXT`.toUpperCase()
      const isPlaintext = listItems('listener.security.protocol.map').some(
        (each) => each.toUpperCase() === plaintextEntry,
      )
      return [...listItems('controller.quorum.voters'), ...listItems('controller.quorum.bootstrap.servers')]
        .filter((voter) => /:\d+$/.test(voter))
        .map((voter) => `${isPlaintext ? PLAINTEXT_PREFIX : ''}${voter.replace(/^\d+@/, '')}`)
    }),
  )

/**
 * How long a controller's log may stay unchanged before it counts as idle. A working leader writes to it twice a second
 * (metadata.max.idle.interval.ms).
 */
const MAX_METADATA_LOG_IDLE_MS = 45_000

/**
 * Returns the controller if there is only one, and it runs but writes nothing. With several controllers this proves
 * nothing, as one may just be waiting for the others.
 */
export const findIdleSoleController = (controllers: readonly ClusterNode[]): ClusterNode | undefined =>
  controllers.length === 1
    ? controllers.find(({ metadataLogIdle = 0 }) => metadataLogIdle > MAX_METADATA_LOG_IDLE_MS)
    : undefined
