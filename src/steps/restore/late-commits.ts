// Describes the offsets that groups have committed while a run was stopped, and that its resume replaces with lower
// ones. kdr keeps to its plan, because it cannot tell whether such a group has read the records in between.
import { joinTruncatedBy } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { TopicPartition } from '../../ports/kafka.ts'

export interface LateCommit extends TopicPartition {
  readonly group: string
  readonly committed: bigint
  /** The offset that the run knows for the group, or null if it knows none. */
  readonly offset: bigint | null
}

/** Returns the late commits in the target of a task. The target of an older kdr lacks the field. */
export const getLateCommits = (target: { readonly late?: readonly LateCommit[] }): readonly LateCommit[] =>
  'late' in target ? target.late : []

const describeOffsetMove = ({ committed, offset, ...at }: LateCommit): string =>
  `${formatPartition(at)} from ${committed} to ${offset ?? 'no offset'}`

/** Returns one sentence for each group. */
export const describeLateCommits = (commits: readonly LateCommit[]): readonly string[] =>
  Array.from(
    Map.groupBy(commits, ({ group }) => group),
    ([group, own]) =>
      `group ${group} has committed offsets meanwhile, and kdr sets it back: ${joinTruncatedBy(own, describeOffsetMove)}`,
  )

export const listLateCommitFollowUps = (commits: readonly LateCommit[]): readonly FollowUp<Message>[] =>
  describeLateCommits(commits).map((what) => ({
    text: `${what}. Check whether its application can process those records twice`,
    command: null,
  }))
