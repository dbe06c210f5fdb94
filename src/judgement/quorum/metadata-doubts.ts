// Advises on signs that a quorum with a leader may not know its cluster. kdr has read everything in these states, so
// `kdr doctor` would find nothing: each doubt says how to settle it. identity.ts finds the signs.

import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'

/** Advises on brokers that serve, but do not fetch the metadata log from the controllers' leader. */
export const adviseOnDetachedBrokers = (): Message =>
  advise`restart no broker. After an election, brokers need some seconds to find the leader: run ${kdrNext('diagnose')} again.
    If this stays, check the network from the brokers to the controllers, and controller.quorum.* on the brokers`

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
