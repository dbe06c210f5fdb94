// Finds the consistent cut of a backup, which is the set of offsets at which it ends. Every committed transaction must
// be wholly in the backup or wholly out, together with the consumer offsets that it committed. Where kdr cannot prove
// that, it names the affected applications. kdr watches the logs in numbered rounds of requests:
// 1. Start round: read the last stable offset of every partition, also of `__consumer_offsets`.
// 2. Read the groups. Then the plan round: read the high watermarks, so that every committed offset lies before them.
// 3. Read what was written since the start round, open transactions included (watch-logs.ts).
// 4. Choose the transactions (choose-cut.ts). While some have not ended, watch the logs for more rounds, and repeat 3.
// 5. Apply the commits of the chosen transactions to the groups (offset-commits.ts).
// 6. End each partition before its first transaction that is left out. Chosen records behind it are the partition's
//    tail. The next backup reads the tail again, with what was left out: see `PartitionOverlap`.
//
// A part is what one transaction wrote to one partition. A scan is kdr's reading of the end of one log. A plan says
// which offsets of one partition the backup reads.
import { unique } from '../../collections.ts'
import { isGroupRunning, OFFSETS_TOPIC } from '../../model/contents.ts'
import { formatPartition, PartitionMap, TRANSACTION_STATE_TOPIC } from '../../model/partitions.ts'
import type { GroupOffsets, TopicListing, TopicMetadata } from '../../ports/kafka-backup.ts'
import { poll } from '../../ports/retry.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import type { BlockingTransaction, InconsistentApplication } from '../format/manifest.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { isRepartitionTopic } from '../read/topic-selection.ts'
import { chooseTransactionCut, START_ROUND, type TransactionCut, type TransactionPart } from './choose-cut.ts'
import { readGroupsForBackup } from './consumer-groups.ts'
import {
  createReadPlanRows,
  findBlockingTransactions,
  type PartitionReadPlan,
  planPartitionReads,
} from './end-offsets.ts'
import { applyOffsetCommits } from './offset-commits.ts'
import type { CreateBackupPorts } from './options.ts'
import type { PartitionTransactionScan } from './scan-transactions.ts'
import { isTransactionalProducer, LogEndWatcher } from './watch-logs.ts'

const CUT_TIMEOUT_MS = seconds(10)
/**
 * How many quick rounds, which ask only for high watermarks, run between two readings of the logs. More rounds let kdr
 * order the writes more finely, and so tell more transactions apart.
 */
const ROUNDS_PER_PASS = 10
const CUT_ROUND_PAUSE_MS: Millis = 5

export interface BackupCut {
  readonly plans: readonly PartitionReadPlan[]
  readonly groups: readonly GroupOffsets[]
  /** The open transactions that keep later records out of the backup. */
  readonly open: readonly BlockingTransaction[]
  readonly inconsistent: readonly InconsistentApplication[]
  /** Whether transactions were under way. */
  readonly transactional: boolean
}

interface CutContext {
  readonly ports: CreateBackupPorts
  readonly watcher: LogEndWatcher
  readonly signal: AbortSignal
}

/**
 * Returns whether the cluster has never had a transaction, which the absence of `__transaction_state` shows. A managed
 * service may hide that topic, so this is true only if `__consumer_offsets` is visible.
 */
export const lacksTransactions = ({ topics, complete, mayHideInternal }: TopicListing): boolean =>
  complete.known &&
  mayHideInternal !== true &&
  topics.some(({ name }) => name === OFFSETS_TOPIC) &&
  !topics.some(({ name }) => name === TRANSACTION_STATE_TOPIC)

/** Repeats steps 3 and 4 of the file's header until the cut is proven to be consistent, or until the timeout. */
const watchUntilProven = async ({ ports: { clock }, watcher, signal }: CutContext): Promise<TransactionCut> => {
  const runPass = async (pass: number): Promise<TransactionCut> => {
    if (pass > 1) {
      await watcher.askCoordinators()
      const rounds = { until: () => false, attempts: ROUNDS_PER_PASS, every: CUT_ROUND_PAUSE_MS, signal }
      await poll(clock, () => watcher.sampleTransactional(), rounds)
    }
    // If no log has changed since the start round, the first pass needs no further round.
    if (pass > 1 || !watcher.isQuiet) await watcher.sampleAll()
    return chooseTransactionCut(await watcher.readLogs())
  }
  return poll(clock, runPass, {
    until: ({ pending }) => pending.length === 0 && ![...watcher.listUnread()].some(({ transient }) => transient),
    every: (pass) => (pass - 1) * CUT_ROUND_PAUSE_MS,
    timeout: CUT_TIMEOUT_MS,
    signal,
  })
}

/**
 * Applies the offset commits of the cut to the groups (step 5), and also returns the names of the groups that commit in
 * transactions. A group that the brokers did not list is added only if it has committed since the start round.
 */
const applyIncludedCommits = (
  groups: readonly GroupOffsets[],
  scans: readonly PartitionTransactionScan[],
  { included }: TransactionCut,
) => {
  const listed = new Set(groups.map(({ group }) => group))
  // A commit without a part was made outside a transaction.
  const logged = scans.flatMap(({ commits }) => commits).filter(({ part }) => part === null || included.has(part))
  const transactional = new Set(
    logged
      .filter(({ commit, part }) => part !== null && (listed.has(commit.group) || part.ended.by > START_ROUND))
      .map(({ commit }) => commit.group),
  )
  const commits = logged.map(({ commit }) => commit).filter(({ group }) => transactional.has(group))
  return { groups: applyOffsetCommits(groups, commits), transactional }
}

/**
 * Chooses the end and the tail of one partition (step 6). `consumed` is the offset up to which the included
 * transactions have consumed this partition, so the backup must reach at least that far.
 */
const planPartitionEnd = (
  plan: PartitionReadPlan,
  { parts, plainEnd, leaderEpoch }: PartitionTransactionScan,
  included: TransactionCut['included'],
  consumed: bigint,
): PartitionReadPlan => {
  const kept = parts.filter((part) => included.has(part))
  const others = parts.filter((part) => !included.has(part))

  // The backup must have the included transactions, the records outside transactions (up to `plainEnd`), and the
  // consumed records.
  const recordsEnd = kept.reduce((end, { to }) => maxOffset(end, to), maxOffset(plainEnd, consumed))
  const markersEnd = kept.reduce(
    (end, { marker }) => maxOffset(end, (marker?.offset ?? 0n) + 1n),
    maxOffset(plan.highWatermark, recordsEnd),
  )
  // An aborted transaction does not end the partition, because its records are skipped anyway.
  const firstLeftOut = others.reduce(
    (end, part) => (part.marker?.commit === false ? end : minOffset(end, part.from)),
    markersEnd,
  )

  const end = maxOffset(firstLeftOut, plan.start)
  const leftOut = others.map(({ producerId, from, to }) => ({ producerId, from, to }))
  const tail = recordsEnd > end ? { end: recordsEnd, leftOut } : null
  return { ...plan, end, highWatermark: markersEnd, tail, leaderEpoch: Math.max(plan.leaderEpoch, leaderEpoch) }
}

/** Returns the plans with the ends and tails of the cut. A partition without a complete scan keeps its plan. */
const planEnds = (
  plans: readonly PartitionReadPlan[],
  { scans }: LogEndWatcher,
  { included }: TransactionCut,
): readonly PartitionReadPlan[] => {
  const consumed = new PartitionMap<bigint>()
  for (const part of included)
    for (const row of part.consumed) consumed.set(row, maxOffset(row.offset, consumed.get(row) ?? 0n))
  const rows = createReadPlanRows()
  for (const [index, plan] of plans.entries()) {
    const scan = scans.get(index)
    const isScanned = scan !== undefined && scan.problem === null
    rows.push(
      isScanned
        ? planPartitionEnd(plan, scan, included, minOffset(consumed.get(plan) ?? 0n, scan.highWatermark))
        : plan,
    )
  }
  return rows.list()
}

/**
 * Sets `neededBy` in the plans: the offset from which a stateful application still has to process a partition. If Kafka
 * deletes these records before kdr has read them, the backup is inconsistent for that application.
 */
const markNeededRecords = (
  plans: readonly PartitionReadPlan[],
  groups: readonly GroupOffsets[],
  transactional: ReadonlySet<string>,
): readonly PartitionReadPlan[] => {
  const needs = new PartitionMap<PartitionReadPlan['neededBy']>()
  for (const { group, offsets } of groups)
    for (const { offset, ...at } of offsets) {
      // A group counts as stateful if it commits in transactions. So does a Kafka Streams application for its own
      // repartition topics, whose names begin with the name of its group.
      const ownsTopic = isRepartitionTopic(at.topic) && at.topic.startsWith(`${group}-`)
      if ((ownsTopic || transactional.has(group)) && offset < (needs.get(at)?.from ?? Number.POSITIVE_INFINITY))
        needs.set(at, { group, from: offset })
    }
  if ([...needs].length === 0) return plans

  const running = new Set(groups.filter(isGroupRunning).map(({ group }) => group))
  const rows = createReadPlanRows()
  for (const plan of plans) {
    const need = needs.get(plan) ?? null
    // Records that had expired before the application read them are missing in the cluster too, so the backup is not
    // inconsistent without them. A running Kafka Streams application is the exception: it deletes the records of its
    // repartition topics after processing them, which it may have done since kdr read its offsets.
    const expired =
      need !== null && need.from < plan.logStart && !(isRepartitionTopic(plan.topic) && running.has(need.group))
    rows.push({ ...plan, neededBy: expired ? null : need })
  }
  return rows.list()
}

// The functions below name the applications for which kdr cannot prove that the backup is consistent.

const nameProducer = ({ transactionalIds }: LogEndWatcher, id: bigint): string =>
  transactionalIds.has(id) ? `transactional id ${transactionalIds.get(id)}` : `producer ${id}`

/** Lists the topics that these parts wrote to. For a part with offset commits, it lists the consumed topics instead. */
const listDataTopics = (parts: readonly TransactionPart[]): readonly string[] =>
  unique(parts.flatMap((part) => (part.topic === OFFSETS_TOPIC ? part.consumed : [part]).map(({ topic }) => topic)))

/** Names the producers with a transaction that the cut needs, but that had not ended in time. */
const namePendingProducers = (
  { watcher }: CutContext,
  parts: readonly TransactionPart[],
  { pending }: TransactionCut,
): readonly InconsistentApplication[] =>
  unique(pending.map(({ producerId }) => producerId)).map((id) => ({
    what: nameProducer(watcher, id),
    why:
      `kdr could not tell within ${formatDuration(CUT_TIMEOUT_MS)} where one of its transactions ends ` +
      'and the next begins, so the backup may have half a transaction',
    topics: listDataTopics(parts.filter(({ producerId }) => producerId === id)),
  }))

/**
 * Names the transactional producers of the partitions whose newest records kdr could not read. If a partition's leader
 * does not list its producers, this names the topic instead.
 */
const nameProducersOfUnreadLogs = async (
  { watcher }: CutContext,
  parts: readonly TransactionPart[],
): Promise<readonly InconsistentApplication[]> => {
  const unread = [...watcher.listUnread()].filter(({ topic }) => topic !== OFFSETS_TOPIC)
  if (unread.length === 0) return []

  const [producers] = await Promise.all([watcher.readProducers(unread), watcher.askCoordinators()])
  const anyTransaction = parts.length > 0 || watcher.transactionalIds.size > 0
  const named = unread.flatMap((log): { log: typeof log; what: string; id: bigint | null }[] => {
    const ids = producers
      .get(formatPartition(log))
      ?.filter(isTransactionalProducer)
      .map(({ producerId }) => producerId)
    if (ids === undefined) return anyTransaction ? [{ log, what: `topic ${log.topic}`, id: null }] : []
    return ids.map((id) => ({ log, what: nameProducer(watcher, id), id }))
  })

  return [...Map.groupBy(named, ({ what }) => what)].map(([what, rows]) => {
    const [{ log, id }] = rows as [(typeof named)[number]]
    const written = listDataTopics(parts.filter(({ producerId }) => producerId === id))
    return {
      what,
      why:
        'the backup may have half a transaction, ' +
        `because kdr has not read the end of ${formatPartition(log)}: ${log.why}`,
      topics: unique([...rows.map((row) => row.log.topic), ...written]),
    }
  })
}

/**
 * Names the groups whose offsets may not match the backup's records. This is needed if kdr cannot read
 * `__consumer_offsets`, because it then cannot tell which commits belong to the included transactions.
 */
const nameUnmatchedGroups = async (
  { ports, signal }: CutContext,
  { plans, groups }: Pick<BackupCut, 'plans' | 'groups'>,
  written: readonly string[],
  why: string,
): Promise<readonly InconsistentApplication[]> => {
  const failures: string[] = []
  const groupsNow = await readGroupsForBackup(ports, failures, signal)
  const offsetsBefore = new Map(groups.map(({ group, offsets }) => [group, offsets]))
  const highWatermarks = new PartitionMap(plans.map((plan) => [plan, plan.highWatermark]))

  return (failures.length > 0 ? groups : groupsNow).flatMap(({ group, state, offsets }) => {
    const earlier = new PartitionMap((offsetsBefore.get(group) ?? []).map((row) => [row, row.offset]))
    const running = failures.length > 0 || isGroupRunning({ state })
    // An offset is in doubt if it has moved since the first reading, or if the group runs and has records left to read.
    const doubtful = offsets.filter((row) => {
      const end = highWatermarks.get(row)
      return end !== undefined && (earlier.get(row) !== row.offset || (running && row.offset < end))
    })
    if (doubtful.length === 0) return []

    return {
      what: `group ${group}`,
      why:
        'if it commits in transactions, its offsets may not match its results: ' +
        `kdr could not read ${OFFSETS_TOPIC} (${why})`,
      topics: unique([...doubtful.map(({ topic }) => topic), ...written]),
    }
  })
}

/** Returns why kdr could not read all of `__consumer_offsets`, or null if it could. */
const findUnreadOffsetsReason = (watcher: LogEndWatcher, isTopicListed: boolean): string | null => {
  if (!isTopicListed) return 'the cluster does not show it'
  return [...watcher.listUnread()].find(({ topic }) => topic === OFFSETS_TOPIC)?.why ?? null
}

/** Finds the cut for the topics in `kept`. Groups that cannot be read are added to `incomplete`. */
export const findBackupCut = async (
  ports: CreateBackupPorts,
  { cluster, kept }: { readonly cluster: TopicListing; readonly kept: readonly TopicMetadata[] },
  incomplete: string[],
  signal: AbortSignal,
): Promise<BackupCut> => {
  const offsetsTopic = cluster.topics.filter(({ name }) => name === OFFSETS_TOPIC)
  const watcher = lacksTransactions(cluster) ? null : new LogEndWatcher(ports, [...kept, ...offsetsTopic], signal)
  await watcher?.readStableOffsets()
  const listedGroups = await readGroupsForBackup(ports, incomplete, signal)
  const planned = await planPartitionReads(ports, kept, signal)
  const open = await findBlockingTransactions(ports, planned, signal)
  if (watcher === null) {
    const plans = markNeededRecords(planned, listedGroups, new Set())
    return { plans, groups: listedGroups, open, inconsistent: [], transactional: false }
  }

  const context = { ports, watcher, signal }
  const hanging = new Set(open.filter((one) => one.hanging).map(formatPartition))
  await watcher.addPlans(
    planned,
    (plan) => (hanging.has(formatPartition(plan)) ? 'a transaction hangs there' : plan.problem),
    cluster.mayHideInternal === true || cluster.topics.some(({ name }) => name === TRANSACTION_STATE_TOPIC),
  )

  const cut = await watchUntilProven(context)
  const scans = [...watcher.scans.values()]
  const parts = scans.flatMap((scan) => scan.parts)
  const { groups, transactional } = applyIncludedCommits(listedGroups, scans, cut)
  const plans = markNeededRecords(planEnds(planned, watcher, cut), groups, transactional)

  // An unread `__consumer_offsets` matters only if the backup includes transactions that ended after the start round.
  const recentParts = parts.filter(({ ended }) => ended.by > START_ROUND)
  const writtenTopics = listDataTopics(recentParts.filter((part) => cut.included.has(part)))
  const unreadOffsetsReason =
    writtenTopics.length === 0 ? null : findUnreadOffsetsReason(watcher, offsetsTopic.length > 0)
  const inconsistent = [
    ...namePendingProducers(context, parts, cut),
    ...(await nameProducersOfUnreadLogs(context, parts)),
    ...(unreadOffsetsReason === null
      ? []
      : await nameUnmatchedGroups(context, { plans, groups }, writtenTopics, unreadOffsetsReason)),
  ]
  return { plans, groups, open, inconsistent, transactional: recentParts.length > 0 }
}
