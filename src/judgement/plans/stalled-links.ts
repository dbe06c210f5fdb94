// Tells the operator where to look when replicas copy nothing and no replica shows a cause. A link is the connection
// over which one follower fetches from one leader. If a firewall or a route has cut a broker off, that broker is at one
// end of every stalled link.

import { unique } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { joinTruncated, sortIds } from '../findings.ts'

export interface StalledReplica {
  /** The follower. */
  readonly broker: number
  readonly row: { readonly leader: number }
}

const listLinkEnds = ({ broker, row }: StalledReplica): readonly number[] => [broker, row.leader]

/** Returns the broker that is at one end of every link, or null. If both ends are, it returns the follower. */
export const findCommonBroker = (stalls: readonly StalledReplica[]): number | null =>
  stalls
    .slice(0, 1)
    .flatMap(listLinkEnds)
    .find((id) => stalls.every((stall) => listLinkEnds(stall).includes(id))) ?? null

/** Lists the followers of the stalled replicas. The broker that all links have in common comes first, if it is one. */
export const listStalledFollowers = (stalls: readonly StalledReplica[]): readonly number[] => {
  const common = findCommonBroker(stalls)
  return sortIds(unique(stalls.map(({ broker }) => broker))).toSorted(
    (a, b) => Number(b === common) - Number(a === common),
  )
}

const listOtherEnds = (stalls: readonly StalledReplica[], common: number | null): readonly number[] =>
  sortIds(unique(stalls.flatMap(listLinkEnds))).filter((id) => id !== common)

/** Returns a sentence that says which broker the stalled links have in common. */
export const describeStalledLinks = (stalls: readonly StalledReplica[]): string => {
  const common = findCommonBroker(stalls)
  const others = listOtherEnds(stalls, common)
  if (common === null) return 'No single broker is the follower or the leader of every replica that lags'
  if (stalls.every(({ broker }) => broker === common))
    return `Every replica that lags is on broker ${common}, and copies from ${nameBrokers(others)}`
  return stalls.every(({ row }) => row.leader === common)
    ? `Every replica that lags copies from broker ${common}`
    : `Broker ${common} is at one end of every replica that lags, as its follower or its leader`
}

export const adviseNetworkCheck = (stalls: readonly StalledReplica[]): string => {
  const common = findCommonBroker(stalls)
  const others = joinTruncated(listOtherEnds(stalls, common))
  const between = common === null ? `brokers ${others}` : `broker ${common} and broker ${others}`
  return `check the network between ${between} (firewall, routes, DNS, the inter-broker listener)`
}

/**
 * Returns the flags for an advised restart of a follower. `--if-stalled` skips the restart if it has caught up since.
 */
export const nameStalledFollower = (broker: number): readonly string[] => ['--broker', `${broker}`, '--if-stalled']

/** Advises a restart, which gives the follower new fetchers and new connections, and keeps its copies. */
export const adviseFollowerRestart = (broker: number): Message =>
  advise`restart broker ${broker}: ${kdr('recover', 'single-broker', ...nameStalledFollower(broker))}`

export const adviseOnStalledLinks = (stalls: readonly StalledReplica[]): Message =>
  advise`${adviseNetworkCheck(stalls)}. If the network works, ${adviseFollowerRestart(listStalledFollowers(stalls)[0] ?? -1)}`
