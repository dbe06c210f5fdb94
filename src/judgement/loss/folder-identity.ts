// Checks whether a folder on a broker's disk is really the one that its partition had. This file infers the right topic
// id while no quorum can say it, and detects empty folders that a broker has recreated.
import { compact, unique } from '../../collections.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import type { Known } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { type Instant, seconds } from '../../units.ts'

type ListingsByBroker = ReadonlyMap<number, Known<{ readonly replicas: ReadonlyMap<string, ReplicaOnDisk> }>>

/** Returns the ids for which `count` is highest. */
const listMostFrequent = (ids: readonly string[], count: (id: string) => number): readonly string[] => {
  const most = Math.max(...ids.map(count))
  return ids.filter((id) => count(id) === most)
}

/**
 * Returns a lookup of a partition's topic id by the disks alone. The lookup gives null if the folders have no id, or no
 * id prevails. If the partition's folders disagree, or one may be on a disk that was not read, the topic's other
 * partitions decide, because all have the same id. Each broker has one vote, since a broker that missed the deletion of
 * a topic still has all its old folders.
 */
export const buildTopicIdInference = (
  disks: ListingsByBroker,
): ((partition: Pick<ReplicaOnDisk, 'topic' | 'partition'>) => string | null) => {
  const listings = [...disks].flatMap(([broker, listing]) => (listing.known ? [{ broker, ...listing.value }] : []))
  const brokersByTopicId = new Map<string, Map<string, Set<number>>>()
  for (const { broker, replicas } of listings)
    for (const { topic, topicId } of replicas.values()) {
      if (topicId === null) continue
      const brokersById = brokersByTopicId.get(topic) ?? new Map<string, Set<number>>()
      brokersByTopicId.set(topic, brokersById.set(topicId, (brokersById.get(topicId) ?? new Set<number>()).add(broker)))
    }

  return (partition) => {
    const name = formatPartition(partition)
    const idsOfFolders = compact(listings.map(({ replicas }) => replicas.get(name)?.topicId))
    if (idsOfFolders.length === 0 || (unique(idsOfFolders).length === 1 && listings.length === disks.size))
      return idsOfFolders[0] ?? null

    const brokersById = brokersByTopicId.get(partition.topic)
    const idsOnMostBrokers = listMostFrequent([...(brokersById?.keys() ?? [])], (id) => brokersById?.get(id)?.size ?? 0)
    // If several ids are on equally many brokers, the partition's own folders break the tie.
    const [id = null, ...tied] = listMostFrequent(
      idsOnMostBrokers,
      (each) => idsOfFolders.filter((other) => other === each).length,
    )
    return tied.length === 0 ? id : null
  }
}

interface ComparedFolders<Copy> {
  readonly topicId: string | null
  readonly copies: readonly Copy[]
}

/** Lists the copies whose topic id differs from that of a copy with records, if kdr cannot tell which id is right. */
export const listContestedCopies = <Copy extends ReplicaOnDisk>({
  topicId,
  copies,
}: ComparedFolders<Copy>): readonly Copy[] => {
  const identified = topicId === null ? copies.filter((copy) => copy.topicId !== null) : []
  return identified.filter((copy) => identified.some((other) => other.end > 0 && other.topicId !== copy.topicId))
}

/**
 * File times within this span may come from one start of a broker. A broker that starts creates its missing folders,
 * and may copy records of other partitions before it is elected.
 */
const SAME_START_MS = seconds(30)

/**
 * Lists the empty copies of a partition whose folder may have been lost and then recreated by a broker's start.
 *
 * Such a start also resets the high watermark checkpoint. So the only sign is that the folder is newer than the last
 * record on its disk. Two innocent cases are ruled out:
 * - The partition has had a leader. A leader notes its epoch even in an empty log (Partition.makeLeader).
 * - The partition is simply new. Its folders on all brokers were then created at about the same time.
 */
export const listRecreatedCopies = <Copy extends ReplicaOnDisk & { readonly lastWriteAt: Instant | null }>({
  copies,
}: ComparedFolders<Copy>): readonly Copy[] => {
  if (copies.some(({ end, epoch }) => end > 0 || epoch !== null)) return []
  return copies.filter((copy) => {
    const { modifiedAt: createdAt, lastWriteAt } = copy
    if (createdAt === undefined || createdAt + SAME_START_MS < (lastWriteAt ?? 0)) return false
    return copies.every(
      (other) =>
        other === copy || other.modifiedAt === undefined || Math.abs(other.modifiedAt - createdAt) > SAME_START_MS,
    )
  })
}
