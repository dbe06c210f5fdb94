// Simulates the quorum, which is the ZooKeeper servers or the KRaft controllers. Without a majority, it elects no
// leader and registers or expires no broker, but its earlier decisions stay. A majority with empty disks still elects a
// leader, and then everything that the cluster knew is lost.
import type { Millis } from '../../units.ts'
import type { SeededRandom, VirtualTime } from './clock.ts'
import { isActiveInQuorum, type SimNode } from './state.ts'

/** How long a follower needs for its first fetch from a new leader. */
export const FIRST_FETCH_DELAY_MS: Millis = 500

/** When a node began to follow the present leader, in virtual time; `until` is set once it no longer does. */
interface FollowerPeriod {
  readonly since: Millis
  until: Millis | null
}

export class SimQuorum {
  /** All nodes of the quorum, including observers, which have no vote. */
  readonly nodes: readonly SimNode[]
  readonly voters: readonly SimNode[]
  leader: number | null
  epoch = 1
  /**
   * Whether a node with an empty disk leads, so that its followers have lost their data (ZooKeeper's db.autocreate,
   * apache/kafka#12597).
   */
  emptied = false
  /**
   * Whether the emptied nodes were given the old cluster id. Only the missing content then shows that the quorum is
   * new.
   */
  keepsId = false
  /** When the present leader was elected, in virtual time. */
  electedAt = Number.NEGATIVE_INFINITY
  /** When the quorum lost its data, in virtual time. */
  emptiedAt = 0
  /** False if the nodes cannot reach each other, and so elect no new leader. */
  canElect = true
  /** Is called when the quorum has lost or elected a leader, or a follower has copied the leader's data. */
  onChange = (): void => {}
  readonly #time: VirtualTime
  readonly #random: SeededRandom
  readonly #following = new Map<SimNode, FollowerPeriod>()
  /** Nodes that have followed the empty leader and lost their data. */
  readonly #lostData = new Set<SimNode>()
  #electing = false
  /** Every disk was lost, so the next leader founds a new cluster, and no node has old data left to lose. */
  #foundsNewCluster = false

  constructor(nodes: readonly SimNode[], time: VirtualTime, random: SeededRandom) {
    this.nodes = nodes
    this.voters = nodes.filter(({ observer }) => !observer)
    this.#time = time
    this.#random = random
    this.leader = this.#chooseLeader()
    for (const node of nodes) this.#following.set(node, { since: Number.NEGATIVE_INFINITY, until: null })
  }

  get serving(): boolean {
    return this.leader !== null
  }

  /** Whether the node takes part: it leads, or follows with all the leader's data. */
  serves(node: SimNode): boolean {
    return this.serving && isActiveInQuorum(node) && node.disk === 'intact'
  }

  /** Notes that a node has got its data back. That ends the quorum's loss of data only if none of its nodes runs. */
  restored(): void {
    if (!this.nodes.some(isActiveInQuorum)) this.#regainData()
  }

  /** Notes that a node has a copy of the old metadata log again, with this epoch. */
  install(node: SimNode, epoch: number): void {
    this.#lostData.delete(node)
    this.epoch = Math.max(this.epoch, epoch)
  }

  #regainData(): void {
    this.emptied = false
    this.keepsId = false
    this.#lostData.clear()
  }

  /** Notes that every disk is empty and no node runs. The next leader founds a new cluster. */
  loseAll(): void {
    this.restored()
    this.leader = null
    this.#foundsNewCluster = true
  }

  /**
   * Returns whether this node still has the data that the quorum has lost. It loses it as soon as it follows the empty
   * leader.
   */
  hasOldData(node: SimNode): boolean {
    return this.emptied && this.nodes.includes(node) && node.disk === 'intact' && !this.#lostData.has(node)
  }

  /**
   * Returns the time since a node's last fetch, as the KRaft leader counts it (LeaderState.lastFetchTimestamp). Returns
   * null if it has not fetched since the election.
   */
  lastFetchAgo(node: SimNode): Millis | null {
    if (node.id === this.leader) return 0
    const following = this.#following.get(node)
    const lastFetchTime = following?.until ?? this.#time.now()
    return following === undefined || lastFetchTime < following.since + FIRST_FETCH_DELAY_MS
      ? null
      : this.#time.now() - lastFetchTime
  }

  /**
   * Updates the leader and its followers, and starts an election if needed. Call it after any node has started or
   * ended.
   */
  reconcile(): void {
    const hasMajority = this.#hasMajority()
    const isLeaderActive = this.voters.some((node) => node.id === this.leader && isActiveInQuorum(node))
    if (hasMajority && isLeaderActive) {
      this.#follow()
      this.#sync()
      return
    }

    const oldLeader = this.leader
    this.leader = null
    if (oldLeader !== null) this.onChange()
    if (hasMajority && this.canElect && !this.#electing) this.#elect()
  }

  /** Notes which nodes have begun or ceased to follow the leader. Followers of an empty leader lose their data. */
  #follow(): void {
    const now = this.#time.now()
    for (const node of this.nodes) {
      const period = this.#following.get(node)
      if (this.emptied && isActiveInQuorum(node)) this.#lostData.add(node)
      if (!isActiveInQuorum(node)) {
        if (period !== undefined) period.until ??= now
      } else if (period === undefined || period.until !== null) this.#following.set(node, { since: now, until: null })
    }
  }

  /** Elects a leader after a short delay, if a majority still runs then. */
  #elect(): void {
    this.#electing = true
    this.#time.after(this.#random.between(300, 900), () => {
      this.#electing = false
      const winnerId = this.#chooseLeader()
      if (winnerId === null) return
      this.leader = winnerId
      this.epoch += 1
      this.electedAt = this.#time.now()

      const leader = this.voters.find(({ id }) => id === winnerId)
      // If the new leader still has the old data, that replaces the empty history of the others.
      if (leader !== undefined && this.hasOldData(leader)) this.#regainData()
      // A leader with an empty disk starts a new history. That loses the old data, unless this is a new cluster anyway.
      if (leader?.disk === 'blank') {
        if (!this.emptied) this.emptiedAt = this.#time.now()
        this.emptied = !this.#foundsNewCluster
        leader.disk = 'intact'
      }
      this.#foundsNewCluster = false

      this.#following.clear()
      this.#follow()
      this.#sync()
      this.onChange()
    })
  }

  /** Lets followers with empty disks copy the leader's data, after a short delay. */
  #sync(): void {
    for (const node of this.nodes) {
      if (!isActiveInQuorum(node) || node.disk === 'intact') continue
      const { boot } = node
      this.#time.after(this.#random.between(500, 2500), () => {
        // `boot` has changed if the node was stopped or restarted during the delay.
        if (!this.serving || node.boot !== boot || !isActiveInQuorum(node) || node.disk === 'intact') return
        node.disk = 'intact'
        this.onChange()
      })
    }
  }

  #hasMajority(): boolean {
    return this.voters.filter(isActiveInQuorum).length * 2 > this.voters.length
  }

  /**
   * Returns the id of the node that wins an election, or null without a majority. Nodes with the old history beat those
   * with a new one, and nodes with data beat those without. Then the highest id wins
   * (FastLeaderElection.totalOrderPredicate).
   */
  #chooseLeader(): number | null {
    if (!this.#hasMajority()) return null
    const active = this.voters.filter(isActiveInQuorum)
    const withOldData = active.filter((node) => this.hasOldData(node))
    const withData = withOldData.length > 0 ? withOldData : active.filter(({ disk }) => disk === 'intact')
    return Math.max(...(withData.length > 0 ? withData : active).map(({ id }) => id))
  }
}
