// Advises on signs that a quorum with a leader may not know its cluster. kdr has read everything in these states, so
// `kdr doctor` would find nothing: each doubt says how to settle it. identity.ts finds the signs.

import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import type { Survey } from '../../model/survey.ts'
import { joinTruncatedNames } from '../findings.ts'
import { listSuspectFollowers } from './address-swap.ts'
import { adviseOnPathToLeader, findWrongQuorumAddress } from './detached-brokers.ts'

/** Names the likely causes for which these brokers do not fetch from the controllers' leader, each with its cure. */
export const listCuresForDetachedBrokers = (now: Survey, brokers: readonly number[]): string => {
  const followers = listSuspectFollowers(now, brokers)
  const swap = `restart ${joinTruncatedNames(followers)}, one at a time: a follower may have got the leader's old IP address`
  const path = adviseOnPathToLeader(now, brokers)
  return findWrongQuorumAddress(now, brokers) ?? (followers.length === 0 ? path : `${swap}. Otherwise ${path}`)
}

/** Advises on brokers that serve, but do not fetch the metadata log from the controllers' leader. */
export const adviseOnDetachedBrokers = (now: Survey, brokers: readonly number[]): Message =>
  advise`restart no broker. After an election, brokers need some seconds to find the leader: run ${kdrNext('diagnose')} again.
    If this stays, ${listCuresForDetachedBrokers(now, brokers)}`

const DELETED_ON_PURPOSE =
  'If these topics were deleted or restored on purpose, move their folders out of the log directories'

/**
 * Advises on brokers that have joined a ZooKeeper without their topics. They could only do so without their old
 * meta.properties, and the old metadata rejects them until they have its cluster id again.
 */
export const adviseOnForgetfulZooKeeper = (): Message =>
  advise`stop the brokers and ZooKeeper, and check that meta.properties has the old cluster.id.
    Attach the old ZooKeeper disks and run ${kdr('recover', 'zookeeper')},
    or move version-2 aside on each server and run ${kdr('recover', 'zookeeper', '--snapshot', 'COPY')}.
    Without a copy, keep the brokers' disks, and restore a backup into a new cluster. ${DELETED_ON_PURPOSE}`

/** Advises on brokers that have joined controllers without their topics, and so have given up their metadata logs. */
export const adviseOnForgetfulControllers = (): Message =>
  advise`keep the partition folders on the brokers' disks, and restore a backup: ${kdr('backup', 'restore', 'latest', 'all')}.
    ${DELETED_ON_PURPOSE}`
