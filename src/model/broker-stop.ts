// Decides since when a lost cluster is proven to have taken no record. The only proof is the platform's record of when
// each broker ended. A broker that kdr once saw stopped may have run again, and one that kdr could not reach may still
// have served clients. All functions are pure.
import type { Instant } from '../units.ts'
import { isSameLocation, type PlatformLocation } from './location.ts'
import type { ClusterNode } from './node.ts'

/** The last signs of life of a cluster, from its backups, saved states and sightings. */
interface LastSeen {
  readonly at: Instant
  readonly location: PlatformLocation | null
  /** The brokers in the last backup. */
  readonly addresses: readonly string[]
}

export interface StopEvidence {
  readonly lastSeen: LastSeen
}

/** Hosts and processes have no location. The addresses of their brokers tell the place. */
const isWhereLastSeen = (
  brokers: readonly ClusterNode[],
  location: PlatformLocation | null,
  seen: LastSeen,
): boolean =>
  location === null
    ? seen.addresses.length > 0 &&
      seen.addresses.every((one) => brokers.some(({ addresses }) => addresses.includes(one)))
    : seen.location !== null && isSameLocation(location, seen.location)

const getStopTime = ({ state, stoppedAt }: ClusterNode): Instant | undefined =>
  state.known && state.value !== 'running' && state.value !== 'paused' ? stoppedAt : undefined

/** Returns the time by which every broker is proven to have stopped for good, or null without proof. */
export const findProvenStop = (
  { lastSeen }: StopEvidence,
  nodes: readonly ClusterNode[],
  location: PlatformLocation | null,
): Instant | null => {
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const ends = brokers.flatMap((broker) => getStopTime(broker) ?? [])
  // A broker that the platform no longer lists may have run longer.
  const hasAllEnds = ends.length === brokers.length && ends.length >= lastSeen.addresses.length
  const lastEnd = Math.max(...ends)
  return hasAllEnds && lastEnd > lastSeen.at && isWhereLastSeen(brokers, location, lastSeen) ? lastEnd : null
}
