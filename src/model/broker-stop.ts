// Decides since when a lost cluster is proven to have taken no record. Proof is the platform's record of when each
// broker ended, or an earlier finding of kdr that none ran. Unreachable brokers and failed backups prove nothing,
// because clients may still have reached the cluster. All functions are pure.
import type { Instant } from '../units.ts'
import { isKnownAs } from './known.ts'
import { isSameLocation, type PlatformLocation } from './location.ts'
import type { ClusterNode } from './node.ts'

/** What the platform showed at one time: that a broker ran, or that none did. */
export interface BrokerFinding {
  readonly at: Instant
  readonly isStopped: boolean
  readonly location: PlatformLocation | null
  readonly addresses: readonly string[]
}

/** The last signs of life of a cluster, from its backups, saved states and sightings. */
interface LastSeen {
  readonly at: Instant
  readonly location: PlatformLocation | null
  /** The brokers in the last backup. */
  readonly addresses: readonly string[]
}

export interface StopEvidence {
  readonly lastSeen: LastSeen
  readonly findings: readonly BrokerFinding[]
}

const listBrokers = (nodes: readonly ClusterNode[]) => nodes.filter(({ roles }) => roles.includes('broker'))

/** Returns null if the state of a broker is unknown, and no other one runs. */
export const toBrokerFinding = (
  nodes: readonly ClusterNode[],
  location: PlatformLocation | null,
  at: Instant,
): BrokerFinding | null => {
  const brokers = listBrokers(nodes)
  const isRunning = brokers.some(({ state }) => isKnownAs(state, 'running') || isKnownAs(state, 'paused'))
  if (!isRunning && brokers.some(({ state }) => !state.known)) return null
  return { at, isStopped: !isRunning, location, addresses: brokers.flatMap(({ addresses }) => addresses) }
}

/** Hosts and processes have no location. The addresses of their brokers tell the place. */
const isWhereLastSeen = ({ location, addresses }: BrokerFinding, seen: LastSeen): boolean =>
  location === null
    ? seen.addresses.length > 0 && seen.addresses.every((address) => addresses.includes(address))
    : seen.location !== null && isSameLocation(location, seen.location)

/** Returns the earliest time by which every broker is proven to have stopped for good, or null without proof. */
export const findProvenStop = (
  { lastSeen, findings }: StopEvidence,
  nodes: readonly ClusterNode[],
  location: PlatformLocation | null,
): Instant | null => {
  const brokers = listBrokers(nodes)
  const ends = brokers.flatMap(({ stoppedAt }) => stoppedAt ?? [])
  // A broker that the platform no longer lists may have run longer.
  const hasAllEnds = ends.length === brokers.length && ends.length >= Math.max(1, lastSeen.addresses.length)
  const present = toBrokerFinding(nodes, location, Math.max(...ends))
  const isHere = present !== null && isWhereLastSeen(present, lastSeen)
  if (present === null || (isHere && !present.isStopped)) return null

  const aliveAt = Math.max(lastSeen.at, ...findings.flatMap(({ at, isStopped }) => (isStopped ? [] : at)))
  const proofs = [...findings, ...(hasAllEnds ? [present] : [])].filter(
    (one) => one.isStopped && isWhereLastSeen(one, lastSeen) && one.at > aliveAt && !(isHere && one.at < present.at),
  )
  return proofs.length === 0 ? null : Math.min(...proofs.map(({ at }) => at))
}
