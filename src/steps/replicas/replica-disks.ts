// Keeps track of the replicas on the brokers' disks during a run. Kafka elects a broker without checking its disk, and
// the other replicas then delete the records that it lacks. So kdr reads the disks itself. A "listing" of a disk says
// which partitions it has, with their leader epochs and end offsets. The tracker, `ReplicaDisks`, is used like this:
// 1. `record` builds a task that lists the disks of the partitions which have no running replica in sync, and compares
//    their replicas. It journals a "baseline": the ISRs, epochs and end offsets against which a loss is later measured.
// 2. `refresh` lists further disks before a broker starts, and asks the leaders where that broker's epochs end.
// 3. `facts` gives all this to the guards of each start, and to the tasks that elect leaders or copy replicas.
//
// Listings are cached, but not journalled. A resumed run lists again, because the operator may have repaired a disk.
//
// A "copy" is one broker's log of a partition.
import { compact, pushToGroup, unique } from '../../collections.ts'
import type { FailedReads } from '../../engine/task/fields.ts'
import { type Decision, decide } from '../../engine/task.ts'
import {
  isIsrHidden,
  isOutOfService,
  listHostedPartitions,
  servesOldConnections,
} from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { getDiskFitness } from '../../judgement/guards/partitions.ts'
import {
  buildCommittedBaseline,
  buildIsrBaseline,
  buildPartitionBaseline,
  migrateBaseline,
  type RecordLossBaseline,
} from '../../judgement/loss/baseline.ts'
import {
  buildRunningIsrLookup,
  compareOfflinePartitions,
  compareReplicas,
  describeIncompleteReplica,
  type FailedReplicaCopy,
  getLastRecordEpoch,
  getReplicaCopy,
  type ReplicaComparison,
  type ReplicaFacts,
  type UnrepairedReplicas,
} from '../../judgement/loss/compare-replicas.ts'
import { findDiskLoss } from '../../judgement/loss/disk-loss.ts'
import { listContestedCopies } from '../../judgement/loss/folder-identity.ts'
import {
  type EarlierBaseline,
  type LeaderEpochEnd,
  type LeaderEpochEnds,
  listAllBaselines,
  toEpochKey,
} from '../../judgement/loss/measure.ts'
import type { RecordsOnNoDisk } from '../../judgement/loss/missing-records.ts'
import { listLedEpochs, listOlderDisks } from '../../judgement/loss/older-disks.ts'
import { lacksTieredEpochs } from '../../judgement/loss/tiering.ts'
import { findMetadataLossProof } from '../../judgement/quorum/identity.ts'
import { groupByReason } from '../../judgement/shared-reasons.ts'
import { findUnreadQuorum } from '../../judgement/unread-facts.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts, listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import {
  isKnownFalse,
  isKnownTrue,
  type Known,
  listKnownValues,
  unknown,
  valueOrSafeChoice,
} from '../../model/known.ts'
import { hasMissedAnswer } from '../../model/missed-answers.ts'
import { formatPartition, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerById, findBrokerNode, type Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { isCanaryTopic } from '../canary.ts'
import { getNodeState } from '../nodes.ts'
import type { FailedBroker } from '../outage/failed-broker.ts'
import { createDiskListings, explainUnreadListing } from './disk-listings.ts'
import { createLeaderStarts, type LeaderStarts } from './log-starts.ts'
import { readSavedReplicas, type SavedStateFinder } from './saved-replicas.ts'
import { listUncleanElectionTopics } from './unclean-election.ts'

const EPOCH_TIMEOUT_MS = seconds(30)
const MAX_DISK_EPOCH_ATTEMPTS = 3
/** How many partitions the summary names for each kind of finding. */
const MAX_DETAILS = 3

/** A partition that a broker would lead without all its records. */
interface EndangeredPartition extends TopicPartition {
  /** The partition's replicas, in their order before any election of the run. */
  readonly assigned: readonly number[]
}

interface RecordedBaseline extends RecordLossBaseline {
  readonly endangered: readonly EndangeredPartition[]
  /** If there is no quorum: the nodes that should start last because they lack records, those that lack least first. */
  readonly lateNodes: readonly string[]
  /** Whether some replica lacks records that another disk has. */
  readonly isUneven: boolean
  /** The topics that had unclean election on. */
  readonly uncleanTopics: readonly string[]
  readonly summary: string
  /** Whether the summary names a replica that lacks records, or a disk that could not be read. */
  readonly hasFindings: boolean
}

const TASK_TITLES = {
  'record-replicas': 'Record the replicas in sync, and read the disks where none runs',
  'compare-replicas': 'Compare the replicas on the disks before a broker starts',
  'compare-stopped-replicas': 'Record the replicas on the disks of the stopped brokers',
} as const

export interface ReplicaDisks {
  /** Builds a task that lists the disks that matter now, and journals a baseline. */
  readonly record: (id: keyof typeof TASK_TITLES) => Decision<RecordedBaseline>
  /** Updates the listings and the leaders' epoch ends that kdr needs to decide whether these brokers may start. */
  readonly refresh: (world: ReadWorld, now: Survey, brokers: readonly number[]) => Promise<void>
  /** Adds the saved states to the facts, once. Call it before an election is judged. */
  readonly readSavedReplicas: (world: ReadWorld) => Promise<void>
  /** Notes that these brokers are starting, so that their disks are listed again if they stop again. */
  readonly expire: (brokers: readonly number[]) => void
  /** Returns all that the run has read of the replicas so far. */
  readonly facts: () => ReplicaFacts
  readonly baselines: () => readonly RecordLossBaseline[]
  /** Returns the partitions that a broker would lead without all their records. */
  readonly endangered: () => readonly EndangeredPartition[]
  /** Returns the nodes that should start last if there is no quorum, because they lack records. */
  readonly lateNodes: () => readonly string[]
  /** Whether some replica lacks records that another disk has. */
  readonly isUneven: () => boolean
  readonly recordCopyFailures: (failures: readonly FailedReplicaCopy[]) => void
  /** Returns the partitions for which a copy has failed in this process. */
  readonly listUncopied: () => readonly string[]
  /** Notes that the operator has accepted these losses, so that this process does not ask again. */
  readonly acceptLoss: (missing: readonly RecordsOnNoDisk[]) => void
  /** Notes the replicas of a broker that lack old records and cannot be repaired, or with null that it has none. */
  readonly noteUnrepaired: (broker: number, replicas: UnrepairedReplicas | null) => void
  readonly leaderStarts: LeaderStarts
}

/** Returns the baselines that earlier runs of the same incident have journalled. */
export const listEarlierBaselines = ({ incident }: ReadWorld): readonly EarlierBaseline[] =>
  incident
    .listBaselines(Object.keys(TASK_TITLES))
    .map(({ baseline, hasChanged }) => ({ baseline: migrateBaseline(baseline), hasChanged }))

/**
 * Journals which records the disks lack, before a broker's start can overwrite the evidence. `isDecision` is true if
 * the newest baseline is also journalled as the result of the current task.
 */
const journalDiskLoss = (world: ReadWorld, baselines: readonly RecordLossBaseline[], isDecision: boolean): void => {
  const { incident } = world
  const loss = findDiskLoss(listAllBaselines({ earlier: listEarlierBaselines(world), baselines }), isCanaryTopic)
  const showsLoss = Object.keys(loss.partitions).length > 0 || loss.doubts.length > 0
  incident.keepBaseline(baselines.at(-1), { isDecision, showsLoss })
  incident.recordLoss(loss)
}

type EpochEndQuery = TopicPartition & { readonly epoch: number }

/**
 * Asks the leaders where these epochs end. A leader that has just been elected may not answer yet, so unanswered
 * queries are retried.
 */
export const readLeaderEpochEndOffsets = async (
  { kafka, clock }: ReadWorld,
  queries: readonly EpochEndQuery[],
  attempts: number,
): Promise<LeaderEpochEnds> => {
  const ends = new Map<string, LeaderEpochEnd>()
  const keyOf = (query: EpochEndQuery): string => toEpochKey(formatPartition(query), query.epoch)
  let left = queries

  const askUntilUnanswered = async (): Promise<void> => {
    for (let isRoundAnswered = true; isRoundAnswered && left.length > 0;) {
      // A request can ask about only one epoch per partition, so further epochs need further rounds.
      const round = new Map(left.map((query) => [formatPartition(query), query]))
      const request = (signal: AbortSignal) => kafka.endOfEpoch([...round.values()], signal)
      const answers = await callWithin(clock, EPOCH_TIMEOUT_MS, request).catch(() => [])
      for (const answer of answers) {
        const query = round.get(formatPartition(answer))
        if (query !== undefined && answer.endOffset.known)
          ends.set(keyOf(query), { epoch: answer.epoch ?? query.epoch, end: Number(answer.endOffset.value) })
      }

      isRoundAnswered = [...round.values()].every((query) => ends.has(keyOf(query)))
      left = left.filter((query) => !ends.has(keyOf(query)))
    }
  }

  await poll(clock, askUntilUnanswered, { until: () => left.length === 0, every: seconds(1), attempts })
  return ends
}

/**
 * Whether the partition has a single replica in sync, and another one on a restarting broker outside the ISR. The
 * replica in sync may have come back without its records, and the restarting broker would then have the last copy.
 */
const reliesOnSingleReplica = (
  { isr, replicas }: PartitionRow,
  inSync: readonly number[],
  restarting: readonly number[],
): boolean => inSync.length === 1 && replicas.some((id) => restarting.includes(id) && !isr.includes(id))

/**
 * Whether the broker will come up as soon as the quorum is back, before kdr can read the ISRs. That is true of a node
 * that is also a controller, a node that its platform restarts, and a running broker that only waits for the quorum.
 */
const startsBeforeIsrKnown = (now: Survey, broker: number): boolean => {
  const node = findBrokerNode(now, broker)
  const reachable = findBrokerById(now, broker)?.reachable ?? unknown<boolean>('no such broker', 'survey')
  const waits = getNodeState(node) === 'running' && isKnownFalse(reachable)
  return (
    node !== undefined && !isKnownTrue(reachable) && (waits || node.roles.length > 1 || node.restartPolicy !== 'never')
  )
}

/**
 * Returns the brokers whose disks must be read before the `restarting` ones start. If the partitions could not be read,
 * it returns all brokers if one of them starts together with the quorum, only a restart can show the ISRs, or `all` is
 * set, and otherwise none.
 */
export const selectDisksToList = (now: Survey, restarting: readonly number[], all = false): readonly number[] => {
  // Without the brokers, no disk can be found. The failed listings then keep these brokers from starting.
  if (!hasFacts(now, 'brokers')) return restarting
  const ids = listAllBrokerIds(now)
  if (!now.partitions.known)
    return all || isIsrHidden(now) || ids.some((id) => startsBeforeIsrKnown(now, id)) ? ids : []
  const inSync = buildRunningIsrLookup(now, restarting)
  const selected = new Set<number>()
  for (const row of now.partitions.value.rows()) {
    const running = inSync(row)
    if (running.length === 0) for (const id of row.replicas) selected.add(id)
    else if (reliesOnSingleReplica(row, running, restarting))
      for (const id of row.replicas) if (restarting.includes(id)) selected.add(id)
  }
  return ids.filter((id) => selected.has(id))
}

/**
 * Marks the partitions as unknown if the quorum has lost its metadata. Its empty list of partitions would otherwise
 * become the baseline.
 */
const distrustEmptyMetadata = (now: SurveyWith<'brokers'>): SurveyWith<'brokers'> => {
  const lossProof = now.partitions.known && now.partitions.value.size === 0 ? findMetadataLossProof(now) : null
  return lossProof === null ? now : { ...now, partitions: unknown(lossProof, now.partitions.by) }
}

const describeUnreadDisks = (now: Survey, disks: ReplicaFacts['disks']): readonly string[] => {
  const unread = [...disks].flatMap(([broker, listing]) => {
    const why = explainUnreadListing(listing)
    return why === null ? [] : [{ broker, name: findBrokerNode(now, broker)?.name ?? '', why }]
  })
  return groupByReason(unread.sort((a, b) => a.broker - b.broker)).map(
    ({ items, why }) => `${nameBrokers(items.map(({ broker }) => broker))} (${why})`,
  )
}

/** Keeps the first findings of one kind, and counts the others. */
const shortenFindings = (findings: readonly string[]): readonly string[] =>
  findings.length <= MAX_DETAILS + 1
    ? findings
    : [...findings.slice(0, MAX_DETAILS), `${findings.length - MAX_DETAILS} more of this kind`]

const summarizeComparison = (
  now: Survey,
  compared: readonly ReplicaComparison[],
  unserved: readonly ReplicaComparison[],
  { disks }: ReplicaFacts,
  partitions: number | null,
): Pick<RecordedBaseline, 'summary' | 'hasFindings'> => {
  if (compared.length === 0 && disks.size === 0)
    return {
      hasFindings: false,
      summary:
        partitions === null
          ? 'no disk needs to be read yet'
          : `every partition has a running replica in sync (${partitions} checked)`,
    }

  const behind = unserved.flatMap(({ name, behind: incomplete }) =>
    incomplete.filter(({ harmful }) => harmful).map((one) => describeIncompleteReplica(name, one)),
  )
  const missing = compared.flatMap(({ name, missing: records }) =>
    records > 0 ? [`${name}: ${plural(records, 'acknowledged record')} on no disk`] : [],
  )
  const removed = compared.flatMap(({ name, lostOldest }) =>
    lostOldest === null ? [] : [`${name}: no replica has both the oldest and the newest records`],
  )
  const unread = describeUnreadDisks(now, disks)
  const { length: readCount } = listKnownValues([...disks.values()])
  const complete = compared.filter((one) => one.unread.length === 0).length
  const parts = compact([
    readCount === 0
      ? 'read no disk, so kdr cannot tell which records the brokers have'
      : `read ${plural(readCount, 'disk')}, and compared the replicas of ${plural(complete, 'partition')}`,
    ...[behind, missing, removed].flatMap(shortenFindings),
    unread.length > 0 && `NOT READ: ${joinTruncated(unread, 3)}`,
  ])
  return { summary: parts.join('; '), hasFindings: parts.length > 1 }
}

/**
 * Returns the nodes that lack records, those that lack least first. It sorts by the number of partitions in which a
 * node lacks records that were probably acknowledged, and then by the number in which it lacks other records.
 */
const orderLateNodes = (now: Survey, compared: readonly ReplicaComparison[]): readonly string[] => {
  const lacking = compared.flatMap((each) => [
    ...each.behind.filter(({ lost, harmful }) => lost || harmful),
    ...[...listContestedCopies(each), ...each.copies.filter((copy) => lacksTieredEpochs(now, copy))].map((copy) => ({
      copy,
      harmful: true,
    })),
  ])
  const count = (broker: number, harmful: boolean): number =>
    lacking.filter((each) => each.copy.broker === broker && each.harmful === harmful).length
  return unique(lacking.map(({ copy }) => copy.broker))
    .sort((a, b) => count(a, true) - count(b, true) || count(a, false) - count(b, false))
    .flatMap((broker) => findBrokerNode(now, broker)?.name ?? [])
}

/** The parts of the tracker that a baseline is made from. */
interface TrackerState extends Pick<ReplicaDisks, 'facts' | 'leaderStarts'> {
  readonly failed: () => readonly Pick<FailedBroker, 'broker' | 'uid'>[]
  readonly recorded: () => readonly RecordedBaseline[]
  readonly laterBaselines: readonly RecordLossBaseline[]
  readonly olderDisks: number[]
  readonly listDisks: ReturnType<typeof createDiskListings>['listDisks']
}

/**
 * Looks for brokers whose disk has been replaced by an older copy, such as a restored snapshot. Returns true if it
 * finds one that was not known yet. The comparisons in `offline` relied on that disk, so the caller must repeat them.
 */
const findOlderDisks = async (
  { facts, olderDisks }: TrackerState,
  world: ReadWorld,
  now: Survey,
  offline: readonly ReplicaComparison[],
) => {
  if (offline.length === 0 || isProjected(now) || !hasFacts(now, 'brokers', 'partitions')) return false
  // kdr asks the current leaders about the epochs that the stopped brokers have led, and compares with their disks.
  const ledEpochs = listLedEpochs(now, facts(), offline)
  const older = listOlderDisks(offline, ledEpochs, await readLeaderEpochEndOffsets(world, ledEpochs, 1))
  const newlyFound = older.filter((broker) => !olderDisks.includes(broker))
  olderDisks.push(...newlyFound)
  return newlyFound.length > 0
}

/** Lists the disks that matter now, compares the replicas on them, and returns the result as a baseline. */
const takeBaseline = async (
  tracker: TrackerState,
  world: ReadWorld,
  now: SurveyWith<'brokers'>,
  id: keyof typeof TASK_TITLES,
): Promise<RecordedBaseline> => {
  const { failed, facts, recorded, laterBaselines, leaderStarts, olderDisks, listDisks } = tracker
  const restarting = failed().map(({ broker }) => broker)
  await leaderStarts.refresh(world, now)

  // Find the failed brokers that have already restarted. Such a broker may have led and made others delete records,
  // so its disk no longer shows the state at the failure.
  const restarted = failed().flatMap(({ broker, uid }) => {
    const current = findBrokerNode(now, broker)?.uid
    return current?.known === true && current.value !== null && current.value !== uid && !isOutOfService(now, broker)
      ? [broker]
      : []
  })

  // In `compare-stopped-replicas`, kdr lists all disks if it cannot read the partitions, and repeats every listing
  // that has failed.
  const selected = selectDisksToList(now, restarting, id === 'compare-stopped-replicas')
  await listDisks(world, now, selected, id === 'compare-stopped-replicas' ? selected : restarting)

  // The baseline stores null for partitions that were not read, and the loss is then measured by the disks alone.
  const table = valueOrSafeChoice(now.partitions, null)
  const uncleanTopics = listUncleanElectionTopics(now)
  const currentFacts = () => ({ ...facts(), uncleanTopics: new Set([...facts().uncleanTopics, ...uncleanTopics]) })
  const notYetStarted = restarting.filter((broker) => !restarted.includes(broker))
  const compare = () => (selected.length === 0 ? [] : compareOfflinePartitions(now, currentFacts(), notYetStarted))
  const offline = compare()
  // The discovery of an older disk changes the facts, so the comparison is repeated.
  const compared = (await findOlderDisks(tracker, world, now, offline)) ? compare() : offline
  const comparedFacts = currentFacts()
  // Brokers that still serve are restarted one by one. Their logs measure the loss, but need no repair.
  const dead = notYetStarted.filter((broker) => !servesOldConnections(now, broker))
  const unserved = dead.length === notYetStarted.length ? compared : compareOfflinePartitions(now, comparedFacts, dead)

  const inSync = buildRunningIsrLookup(now, restarting)
  const singleReplica = [...(table?.rows() ?? [])]
    .filter((row) => reliesOnSingleReplica(row, inSync(row), restarting))
    .map((row) => compareReplicas(now, comparedFacts, row))

  const isOnIntactDisk = ({ copy }: ReplicaComparison['behind'][number]) =>
    getDiskFitness(findBrokerNode(now, copy.broker)).fit
  // Only the first baseline that can read the partitions stores the ISRs.
  const hasIsrBaseline = recorded().some((earlier) => earlier.inSync !== null)
  const baseline: RecordedBaseline = {
    takenAt: now.takenAt,
    processes: listRunningProcesses(now, restarted),
    inSync: table === null || hasIsrBaseline ? null : buildIsrBaseline(table, buildRunningIsrLookup(now, restarted)),
    ends: Object.fromEntries([
      ...singleReplica.map((one) => [one.name, buildCommittedBaseline(one, restarting)]),
      ...compared.map((one) => [one.name, buildPartitionBaseline(one, olderDisks)]),
    ]),
    endangered: unserved
      .filter(({ behind, eligible }) => eligible !== null && behind.some(isOnIntactDisk))
      .map(({ topic, partition, replicas }) => ({ topic, partition, assigned: replicas })),
    lateNodes: table === null ? orderLateNodes(now, compared) : [],
    isUneven: unserved.some(({ behind }) => behind.some(isOnIntactDisk)),
    uncleanTopics,
    ...summarizeComparison(now, compared, unserved, comparedFacts, table?.size ?? null),
  }
  if (compared.length > 0 && !isProjected(now))
    journalDiskLoss(world, [...recorded(), ...laterBaselines, baseline], true)
  return baseline
}

/**
 * Creates the tracker for one run. `failed` returns the brokers that the run has decided to start or restart, with the
 * incarnations that failed. `gone` lists the brokers that the operator has given up.
 */
export const createReplicaDisks = (
  failed: TrackerState['failed'],
  { findStatesBeforeOutage }: { readonly findStatesBeforeOutage?: SavedStateFinder } = {},
  gone: readonly number[] = [],
): ReplicaDisks => {
  const listings = createDiskListings()
  const { listDisks, listUnreadBrokers } = listings
  // The next six values are explained at the fields of the same name in `ReplicaFacts`.
  const leaderEnds = new Map<number, ReadonlyMap<string, number>>()
  const copyFailures = new Map<string, FailedReplicaCopy[]>()
  const accepted = new Map<string, number>()
  const olderDisks: number[] = []
  const unrepaired = new Map<number, UnrepairedReplicas>()
  let savedReplicas: ReplicaFacts['savedReplicas']
  const leaderStarts = createLeaderStarts()
  const decisions: Decision<RecordedBaseline>[] = []

  /** The baselines from later listings, such as of a broker that died again, or in a resumed run. */
  const laterBaselines: RecordLossBaseline[] = []
  const recorded = (): readonly RecordedBaseline[] => decisions.flatMap((decision) => decision.valueOrNull() ?? [])

  const facts = (): ReplicaFacts => ({
    disks: listings.getDisks(),
    leaderEnds,
    gone,
    starting: failed().map(({ broker }) => broker),
    olderDisks,
    growingDisks: listings.growingDisks,
    copyFailures,
    unrepaired,
    ...(savedReplicas && { savedReplicas }),
    trimmedLeaders: leaderStarts.trimmed,
    accepted: new Map([
      ...accepted,
      ...listings.getProjectedLosses().map(({ name, records }) => [name, records] as const),
    ]),
    uncleanTopics: new Set(recorded().flatMap(({ uncleanTopics }) => uncleanTopics)),
  })

  const tracker = { failed, facts, recorded, laterBaselines, leaderStarts, olderDisks, listDisks }

  /**
   * Asks the current leaders where the last epochs on this broker's disk end, to see whether it has records they lack.
   */
  const queryLeaders = async (world: ReadWorld, now: Survey, broker: number): Promise<void> => {
    const listing = facts().disks.get(broker)
    leaderEnds.delete(broker)
    if (listing?.known !== true || !now.partitions.known || isProjected(now)) return

    const table = now.partitions.value
    const queries = listHostedPartitions(table, broker).flatMap(({ topic, partition, leader }) => {
      const copy = getReplicaCopy(
        broker,
        listing.value,
        { topic, partition, topicId: table.topic(topic)?.id ?? null },
        false,
      )
      const epoch = getLastRecordEpoch(copy)
      return leader < 0 || isOutOfService(now, leader) || epoch === null ? [] : [{ topic, partition, epoch }]
    })
    const ends = await readLeaderEpochEndOffsets(world, queries, MAX_DISK_EPOCH_ATTEMPTS)
    const answers = queries.flatMap((query) => {
      const answer = ends.get(toEpochKey(formatPartition(query), query.epoch))
      return answer === undefined ? [] : [[formatPartition(query), answer.end] as const]
    })
    leaderEnds.set(broker, new Map(answers))

    // If a leader does not answer, list its disk instead, which also shows where its epochs end.
    const silentLeaders = queries
      .filter((query) => !ends.has(toEpochKey(formatPartition(query), query.epoch)))
      .flatMap((at) => table.find(at)?.leader ?? [])
    await listDisks(world, now, unique(silentLeaders), [])
  }

  const refresh = async (world: ReadWorld, now: Survey, brokers: readonly number[], unread: readonly number[] = []) => {
    // If some partition had no replica in sync, its new leader may lack records that a broker which starts later has.
    // So list the disks of the starting brokers too.
    const hasCompared = recorded().some(({ ends }) => Object.keys(ends).length > 0)
    // The same holds if a leader lacks its oldest segments.
    await leaderStarts.refresh(world, now)
    const mayHaveLastCopy = hasCompared || leaderStarts.trimmed.size > 0
    const listedCount = await listDisks(
      world,
      now,
      unique([...selectDisksToList(now, brokers), ...(mayHaveLastCopy ? brokers : []), ...unread]),
      [...brokers, ...unread],
    )
    const needsComparison = now.partitions.known && (listedCount > 0 || (hasCompared && brokers.length > 0))
    const offline = needsComparison ? compareOfflinePartitions(now, facts(), brokers) : []

    // Look again for older disks. Only a new leader can reveal one, and right after the crash there may have been
    // none.
    const hasFoundOlder = await findOlderDisks(tracker, world, now, offline)

    // Add a baseline only if kdr has learnt something: it has listed a disk, or has found an older one.
    const newlyListed = listedCount > 0 ? offline : []
    const toRecord = hasFoundOlder ? compareOfflinePartitions(now, facts(), brokers) : newlyListed
    if (toRecord.length > 0)
      laterBaselines.push({
        takenAt: now.takenAt,
        processes: [],
        inSync: null,
        ends: Object.fromEntries(toRecord.map((one) => [one.name, buildPartitionBaseline(one, olderDisks)])),
      })
    if (toRecord.length > 0 && !isProjected(now)) journalDiskLoss(world, [...recorded(), ...laterBaselines], false)

    for (const broker of brokers) await queryLeaders(world, now, broker)
  }

  const failedReads: FailedReads = {
    count: () => listUnreadBrokers().length,
    retry: async (world) => refresh(world, await world.survey(), [], listUnreadBrokers()),
  }

  return {
    facts,
    baselines: () => [...recorded(), ...laterBaselines],
    readSavedReplicas: async (world) => {
      savedReplicas ??= await readSavedReplicas(world, findStatesBeforeOutage)
    },
    expire: listings.expire,
    endangered: () => recorded().flatMap(({ endangered }) => endangered),
    lateNodes: () => recorded()[0]?.lateNodes ?? [],
    isUneven: () => recorded().some(({ isUneven }) => isUneven),
    recordCopyFailures: (failures) => {
      for (const failure of failures) {
        listings.noteCorruption(failure)
        pushToGroup(copyFailures, failure.name, failure)
      }
    },
    listUncopied: () => [...copyFailures.keys()],
    acceptLoss: (missing) => {
      for (const { name, records } of missing) accepted.set(name, records)
      for (const loss of missing) if ('oldest' in loss) leaderStarts.noteOldest(loss.name, loss.oldest.from)
    },
    noteUnrepaired: (broker, replicas) =>
      replicas === null ? unrepaired.delete(broker) : unrepaired.set(broker, replicas),
    leaderStarts,
    refresh,
    record: (id) => {
      const decision = decide<RecordedBaseline>({
        id,
        title: TASK_TITLES[id],
        why:
          'Kafka elects a broker without checking its disk. ' +
          'The other replicas then delete the records that it lacks.',
        budget: { expected: seconds(5), deadline: minutes(20) },
        resolve: async (world) => {
          const now = await surveyWithPartitions(world)
          if (!hasFacts(now, 'brokers')) return explainUnread(now, 'brokers')
          // This baseline follows the repair of the quorum, so its silence is no longer the failure.
          const unread =
            id === 'compare-replicas' && !isProjected(now) && hasMissedAnswer(now) ? findUnreadQuorum(now) : null
          if (unread !== null) return unread
          return { target: await takeBaseline(tracker, world, distrustEmptyMetadata(now), id) }
        },
        // Older releases did not record `isUneven`, so the replicas may differ.
        migrate: (journalled) => ({ isUneven: true, ...migrateBaseline(journalled) }),
        failedReads,
        isRoutine: ({ hasFindings }) => !hasFindings,
        isMainCheck: () => tracker.facts().disks.size > 0,
        // The journals of older releases lack this field.
        warning: (baseline) => 'hasFindings' in baseline && baseline.hasFindings && 'followed-up',
        summary: ({ summary }) => summary,
      })
      decisions.push(decision)
      return decision
    },
  }
}

/**
 * Surveys until the partitions are known, so that one slow answer does not leave the run without a baseline. It does
 * not wait for them if there is no quorum, or if no broker accepts a connection.
 */
export const surveyWithPartitions = (
  world: ReadWorld,
  selectMore: (now: Survey) => readonly Known<unknown>[] = () => [],
): Promise<Survey> =>
  world.survey(['members', 'brokers', 'coordination', 'partitions'], (now) => {
    const hasNoQuorum = now.coordination.known && isKnownFalse(now.coordination.value.quorum)
    return [now.members, now.brokers, ...(hasNoQuorum || isIsrHidden(now) ? [] : [now.partitions]), ...selectMore(now)]
  })

/** Returns the running broker processes, except those that refuse connections: their disks may not match the ISR. */
const listRunningProcesses = (now: SurveyWith<'brokers'>, except: readonly number[]): RecordLossBaseline['processes'] =>
  now.brokers.value.flatMap(({ id, reachable }) => {
    const node = findBrokerNode(now, id)
    if (
      node === undefined ||
      !node.uid.known ||
      node.uid.value === null ||
      except.includes(id) ||
      isKnownFalse(reachable)
    )
      return []
    return [{ member: node.name, uid: node.uid.value }]
  })
