// Decides which of two brokers has given the newer Metadata. Brokers answer from a cache that their controller updates,
// so a broker that the controller cannot reach keeps describing the cluster as it was.
import { sumBy } from '../../../collections.ts'
import {
  EPOCH_COLUMN,
  findLeaderRow,
  LEADER_ROW_LENGTH,
  type MetadataResponse,
  type MetadataTopic,
} from '../messages/metadata.ts'

/**
 * Counts the topics that exist. A missing topic that was requested by name is in the response too, but without
 * partitions.
 */
const countExistingTopics = ({ topics }: MetadataResponse): number => sumBy(topics, ({ count }) => (count > 0 ? 1 : 0))

const NO_LEADER_ROWS = new Int32Array()

/**
 * Compares two Metadata responses, and returns a positive number if `a` is newer. It sums the differences of the leader
 * epochs of the partitions that both have. If the sum is 0, the response with more topics is newer.
 */
export const compareFreshness = (a: MetadataResponse, b: MetadataResponse): number => {
  const keyOf = ({ id, name }: MetadataTopic) => id ?? name
  const topicsOfB = new Map(b.topics.map((topic) => [keyOf(topic), topic]))
  let difference = 0
  for (const topic of a.topics) {
    // `leaderRows` is a flat array of numbers. Each partition has a row in it, which begins with the partition's
    // number.
    const [rowsOfA, rowsOfB] = [topic.leaderRows, topicsOfB.get(keyOf(topic))?.leaderRows ?? NO_LEADER_ROWS]
    for (let startInA = 0; startInA < rowsOfA.length; startInA += LEADER_ROW_LENGTH) {
      const startInB = findLeaderRow(rowsOfB, rowsOfA[startInA] as number)
      if (startInB >= 0)
        difference += (rowsOfA[startInA + EPOCH_COLUMN] as number) - (rowsOfB[startInB + EPOCH_COLUMN] as number)
    }
  }
  return difference === 0 ? countExistingTopics(a) - countExistingTopics(b) : difference
}

export interface MetadataCandidate {
  readonly answer: MetadataResponse
  /** Whether the response comes from the broker that is the controller of a cluster with ZooKeeper. */
  readonly isFromController: boolean
}

/**
 * Whether `next` should replace `best`. With ZooKeeper, an ISR shrinks without a new leader epoch, so two responses can
 * differ although their epochs are equal. The controller's response then wins, because it learns of each change first.
 */
export const isFresher = (next: MetadataCandidate, best: MetadataCandidate): boolean => {
  const difference = compareFreshness(next.answer, best.answer)
  return difference === 0 ? next.isFromController && !best.isFromController : difference > 0
}
