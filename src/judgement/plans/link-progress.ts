// Detects whether a follower receives any records from a leader, by watching a series of surveys. A "link" is the
// connection over which one follower fetches from one leader. A single replica that stands still does not prove that
// its link is broken: a fetcher serves its partitions in turn, and a throttled follower pauses.
import { valueOrSafeChoice } from '../../model/known.ts'
import { parsePartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { createStallDetector, findRow, type ReplicaStall } from './stalled-replicas.ts'

/**
 * Returns a function to call with each new survey. It returns a lookup that tells whether a link has carried records
 * since the first survey: a lagging replica on it has advanced, or has joined the ISR. A log end offset that could not
 * be read does not count as progress.
 */
export const createLinkWatch = () => {
  const watched = new Map<string, { partition: string; broker: number; leader: number; end: number | null }>()
  const linksWithProgress = new Set<string>()

  return (now: Survey): ((follower: number, leader: number) => boolean) => {
    for (const { partition, broker, end } of valueOrSafeChoice(now.lagging, [])) {
      const leader = findRow(now, parsePartition(partition))?.leader ?? -1
      const key = `${partition} ${broker} ${leader}`
      const previousEnd = watched.get(key)?.end ?? null
      if (previousEnd !== null && end !== null && end !== previousEnd) linksWithProgress.add(`${broker} ${leader}`)
      watched.set(key, { partition, broker, leader, end: end ?? previousEnd })
    }

    for (const { partition, broker, leader } of watched.values()) {
      const row = findRow(now, parsePartition(partition))
      if (row?.leader === leader && row.isr.includes(broker)) linksWithProgress.add(`${broker} ${leader}`)
    }
    return (follower, leader) => linksWithProgress.has(`${follower} ${leader}`)
  }
}

/**
 * Whether restarting the follower may end this stall. It does not help against a throttle or a damaged leader.
 * `unopened` and `other-topic-id` mean that the follower has not opened the replica. With other causes, the replica's
 * log end offset must be known.
 */
const mayRestartHelp = ({ cause, end }: ReplicaStall): boolean =>
  cause === 'unopened' ||
  cause === 'other-topic-id' ||
  (end !== null && !['throttle', 'damaged-leader'].includes(cause))

/**
 * Returns a function that takes each survey, and says whether this follower is seen to need a restart: one of its
 * replicas stands still, and either its fetcher has failed or nothing has moved on its link.
 */
export const createFollowerStallCheck = (follower: number): ((now: Survey) => boolean) => {
  // With `false`, the detector reports a replica only after it has watched it for a while, even if its cause is proven.
  const [detectStalls, watchLinks] = [createStallDetector(false), createLinkWatch()]
  return (now) => {
    const hasMoved = watchLinks(now)
    return detectStalls(now).some(
      (stall) =>
        stall.broker === follower &&
        mayRestartHelp(stall) &&
        (stall.hasFetcherFailed === true || !hasMoved(follower, stall.row.leader)),
    )
  }
}
