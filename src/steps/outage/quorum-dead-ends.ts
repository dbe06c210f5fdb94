// Ends the waits of a quorum's repair once its nodes run, but will not find each other.
import type { FailureWatch, WatchedFailure } from '../../engine/task.ts'
import { findLeaderlessQuorum, findMisaddressedNode } from '../../judgement/quorum/leaderless.ts'
import { findSplitWithoutQuorum } from '../../judgement/quorum/split.ts'
import type { Survey } from '../../model/survey.ts'
import { seconds } from '../../units.ts'

/** Nodes that kdr has just reconnected have run for long, and still need the time of an election. */
const ELECTION_GRACE_MS = seconds(30)

export const findQuorumDeadEnd = (now: Survey, includesSingleNodes = true): WatchedFailure | null => {
  const found =
    findSplitWithoutQuorum(now) ?? findLeaderlessQuorum(now) ?? (includesSingleNodes ? findMisaddressedNode(now) : null)
  return found && { fatalReason: found.because, repair: found.cure, grace: ELECTION_GRACE_MS }
}

export const QUORUM_DEAD_END_WATCH: FailureWatch = {
  listAspects: () => [],
  createDetector: () => (now) => findQuorumDeadEnd(now),
}
