// Describes the single replicas that kdr could not read on a disk that is otherwise readable.
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { formatPartition } from '../../model/partitions.ts'
import { joinTruncated } from '../findings.ts'

/** Names those of these replicas whose log end offset is not known, with the first reason. Null if there are none. */
export const describeUnreadReplicas = (replicas: Iterable<ReplicaOnDisk>): string | null => {
  const unread = [...replicas].filter((replica) => replica.unread !== undefined)
  return unread[0] === undefined ? null : `${joinTruncated(unread.map(formatPartition), 3)}: ${unread[0].unread}`
}
