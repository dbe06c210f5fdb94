// Commits offsets for a group without members.
import { partitionName } from '../../model/partitions.ts'
import type { GroupOffset } from '../../ports/kafka-backup.ts'
import type { Cluster } from './cluster.ts'
import { pages } from './controller-requests.ts'
import { findCoordinator } from './coordinators.ts'
import { pause } from './deadline.ts'
import { kafkaError } from './error-codes.ts'
import { LOADING, PATIENCE, POLL } from './group-offsets.ts'
import { OffsetCommit } from './messages/groups.ts'

/** All commits of a request become one record batch of `__consumer_offsets`, which must fit into its max.message.bytes. */
const COMMITS_PER_REQUEST = 200
/** The coordinator may not know a new topic yet, or its followers may be late (7). Repeating a commit does no harm. */
const COMMIT_AGAIN = [...LOADING, 3, 7]

/** Returns the offsets that were not committed, and why. */
const commitOnce = async (
  cluster: Cluster,
  group: string,
  offsets: readonly GroupOffset[],
  signal: AbortSignal,
): Promise<{ readonly what: string; readonly error: number; readonly message: string | null; readonly left: readonly GroupOffset[] } | null> => {
  const place = await findCoordinator(cluster, 'write', group, signal)
  if (typeof place !== 'string') return { what: `group ${group} has no coordinator`, ...place, left: offsets }
  const answers = await cluster.ask(place, 'write', OffsetCommit, { group, offsets }, signal)
  const errors = new Map(answers.map((answer) => [partitionName(answer), answer.error]))
  const errorOf = (row: GroupOffset): number => errors.get(partitionName(row)) ?? -1
  const left = offsets.filter((row) => errorOf(row) !== 0)
  const worst = left.find((row) => !COMMIT_AGAIN.includes(errorOf(row))) ?? left[0]
  if (worst === undefined) return null
  return { what: `cannot commit the offset of ${partitionName(worst)} for group ${group}`, error: errorOf(worst), message: null, left }
}

const commitSome = async (cluster: Cluster, group: string, offsets: readonly GroupOffset[], signal: AbortSignal): Promise<void> => {
  const end = performance.now() + PATIENCE
  let left = offsets
  for (;;) {
    const failed = await commitOnce(cluster, group, left, signal)
    if (failed === null) return
    left = failed.left
    if (!COMMIT_AGAIN.includes(failed.error) || performance.now() > end) throw kafkaError(failed.what, failed.error, failed.message)
    await pause(POLL, signal)
  }
}

/** Throws Kafka's own error by name: `kafka-unknown-member-id` while the group has members. */
export const commitOffsets = async (cluster: Cluster, group: string, offsets: readonly GroupOffset[], signal: AbortSignal): Promise<void> => {
  for (const some of pages(offsets, COMMITS_PER_REQUEST)) await commitSome(cluster, group, some, signal)
}
