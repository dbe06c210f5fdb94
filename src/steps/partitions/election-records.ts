// Finds out what has become of the partitions whose in-sync replicas had all lost their disks. The journals say which
// unclean elections kdr has made. A planned election counts for nothing: the operator may have declined it.
import { compact, joinTruncated, sumBy, unique } from '../../collections.ts'
import type { RecordLossBaseline } from '../../judgement/loss/baseline.ts'
import { isElectedSince } from '../../judgement/loss/measure.ts'
import type { LeaderByLogs } from '../../judgement/plans/leader-by-logs.ts'
import type { UncleanElection } from '../../judgement/plans/unclean-election.ts'
import type { LostRecords } from '../../model/loss.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { JournalledChange, ReadWorld } from '../../ports/world.ts'
import { minutes } from '../../units.ts'

export const ELECT_UNCLEAN_TASK = 'elect-unclean'
export const START_EMPTY_TASK = 'start-empty'
/** The other tasks that elect with a loss. Their targets have only its lower limit, `lost`. */
const LOSSY_ELECTION_TASKS = ['elect-furthest', 'elect-by-logs-with-loss']

export type JournalledElection = Pick<UncleanElection, 'name' | 'leaderEpoch' | 'acknowledged'> &
  Omit<JournalledChange, 'target'> & {
    /** The partition had no replica left, and has started empty. */
    readonly isEmptied?: true
  }

/** Lists the elections of the incident. If kdr has asked again about a partition, the last answer counts. */
export const listJournalledElections = ({ incident }: ReadWorld): readonly JournalledElection[] => {
  const all = incident.listChanges(ELECT_UNCLEAN_TASK).flatMap(({ target, ...state }) => {
    // Up to kdr 0.8.0, the target was a single election.
    const stored = target as UncleanElection | { readonly elections: readonly UncleanElection[] }
    return ('elections' in stored ? stored.elections : [stored]).map((election) => ({ ...election, ...state }))
  })
  const compared = LOSSY_ELECTION_TASKS.flatMap(incident.listChanges).flatMap(({ target, ...state }) => {
    const { elections } = target as { readonly elections: readonly LeaderByLogs[] }
    return elections.map((each) => ({ ...each, acknowledged: { atLeast: each.lost ?? 0, atMost: null }, ...state }))
  })
  const emptied = incident.listChanges(START_EMPTY_TASK).flatMap(({ target, ...state }) => {
    const { starts } = target as {
      readonly starts: readonly Pick<UncleanElection, 'name' | 'leaderEpoch' | 'acknowledged'>[]
    }
    return starts.map((start) => ({ ...start, ...state, isEmptied: true as const }))
  })
  return [
    ...new Map([...all, ...compared, ...emptied].map((each) => [`${each.name} ${each.leaderEpoch}`, each])).values(),
  ]
}

const nameElections = (elections: readonly JournalledElection[]): string =>
  joinTruncated(unique(elections.map(({ name }) => name)))

/**
 * Returns what the elections of this run have lost at least, and a doubt if some loss has no upper limit. Earlier runs
 * have passed on their own findings.
 */
export const sumElectionLosses = (
  elections: readonly JournalledElection[],
): { readonly doubt: string | null; readonly atLeast: LostRecords } => {
  const unbounded = elections.filter(({ isOwn, acknowledged }) => isOwn && acknowledged.atMost === null)
  const made = unbounded.filter(({ isDone }) => isDone)
  const unconfirmed = unbounded.filter(({ isDone, isEmptied }) => !isDone && !isEmptied)
  const [emptied, cut] = [made.filter(({ isEmptied }) => isEmptied), made.filter(({ isEmptied }) => !isEmptied)]
  // With ZooKeeper, a second attempt at an empty start has another leader epoch than the first.
  const emptiedNames = new Set(emptied.map(({ name }) => name))
  const begun = unbounded.filter(({ name, isEmptied }) => isEmptied && !emptiedNames.has(name))
  const least = sumBy(cut, ({ acknowledged }) => acknowledged.atLeast)
  const doubts = compact([
    cut.length > 0 &&
      `at least ${least} acknowledged records, possibly more, of ${nameElections(cut)}: the operator accepted this loss`,
    emptied.length > 0 &&
      `${nameElections(emptied)} started empty, so any earlier record is gone: the operator accepted this loss`,
    begun.length > 0 && `kdr has begun to start ${nameElections(begun)} empty, and has not seen that happen`,
    unconfirmed.length > 0 && `kdr has requested an unclean election of ${nameElections(unconfirmed)}`,
  ])
  return {
    doubt: doubts.join('; ') || null,
    atLeast: Object.fromEntries(made.map(({ name, acknowledged }) => [name, acknowledged.atLeast])),
  }
}

const ELECTION_LISTING_TIMEOUT_MS = minutes(5)

/**
 * Lists the partitions that needed no election after all: a broker of their lost ISR is back with a folder from before
 * the baseline.
 */
export const listReturnedReplicas = async (
  { platform, clock }: ReadWorld,
  now: Survey,
  baselines: readonly RecordLossBaseline[],
  elections: readonly JournalledElection[],
): Promise<readonly string[]> => {
  const electionsByName = Map.groupBy(elections, ({ name }) => name)
  const awaited = baselines.flatMap(({ ends, takenAt }) =>
    Object.entries(ends).flatMap(([name, baseline]) =>
      electionsByName.get(name)?.some((election) => isElectedSince(baseline, election))
        ? []
        : baseline.lostIsr.map((broker) => ({ name, broker, takenAt })),
    ),
  )
  const returned: string[] = []
  for (const [broker, partitions] of Map.groupBy(awaited, (each) => each.broker)) {
    const node = findBrokerNode(now, broker)
    if (node === undefined) continue
    // A disk that kdr cannot read leaves the loss in doubt.
    const list = (signal: AbortSignal) => platform.replicas(node.name, signal)
    const replicas = await callWithin(clock, ELECTION_LISTING_TIMEOUT_MS, list).catch(() => [])
    const ages = new Map(replicas.map((each) => [formatPartition(each), each.createdAt]))
    returned.push(...partitions.flatMap(({ name, takenAt }) => ((ages.get(name) ?? takenAt) < takenAt ? name : [])))
  }
  return unique(returned)
}
