// Plans a backup before kdr reads a record: its topics and metadata, the groups, how far to read each partition, and
// the chain to continue. Each part that kdr cannot read makes the backup incomplete, with a reason.
import { joinTruncated, omitUndefined } from '../../collections.ts'
import { OFFSETS_TOPIC } from '../../model/contents.ts'
import { TRANSACTION_STATE_TOPIC } from '../../model/partitions.ts'
import type { GroupOffsets, TopicListing } from '../../ports/kafka-backup.ts'
import { poll } from '../../ports/retry.ts'
import { formatInstant, seconds } from '../../units.ts'
import {
  ARCHIVE_FORMAT,
  type ArchiveManifest,
  type BackupMetadata,
  type BlockingTransaction,
  type InconsistentApplication,
} from '../format/manifest.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { LOADING_REASON } from '../format/stored-reasons.ts'
import {
  type BackupTopicSelection,
  isLiteralTopicName,
  isSelectedForBackup,
  selectTopicsToBackUp,
} from '../read/topic-selection.ts'
import { listStoredNames } from '../store/small-objects.ts'
import { type BackupTypeChoice, chooseBackupType } from './choose-parent.ts'
import { captureClusterMetadata } from './cluster-metadata.ts'
import { formatHangingReason, type PartitionReadPlan } from './end-offsets.ts'
import { type BackupCut, findBackupCut, lacksTransactions } from './find-cut.ts'
import { describeLoadingTopic, findLoadingTopics, listUnreadableFenced } from './loading-topics.ts'
import type { CreateBackupOptions, CreateBackupPorts } from './options.ts'

export interface BackupPlan {
  readonly clusterId: string | null
  readonly brokers: TopicListing['brokers']
  /** The names of the topics that the backup includes. Their partitions are in `chosen.plans`. */
  readonly topics: readonly string[]
  readonly leftOut: BackupTopicSelection['leftOut']
  readonly metadata: Omit<BackupMetadata, 'groups'>
  readonly groups: readonly GroupOffsets[]
  /** The choice between a full and an incremental backup, with the offsets to read in each partition. */
  readonly chosen: BackupTypeChoice
  /** The open transactions that keep later records out of the backup. */
  readonly open: readonly BlockingTransaction[]
  /**
   * The time at which kdr found the cut. It is missing if an older kdr made the plan for a backup that several
   * processes share.
   */
  readonly cutTime?: string
  readonly inconsistent: readonly InconsistentApplication[]
  /** The reasons why the backup is incomplete so far. Reading the records may add more. */
  readonly incomplete: string[]
}

/**
 * Returns the topics that were created or got new partitions while kdr looked for the cut. kdr has not watched those
 * partitions, so it may have missed a part of a transaction that the backup includes.
 */
const findNewTopics = async (
  { topics: globs }: CreateBackupOptions,
  { backup }: CreateBackupPorts,
  { cluster, cut }: { readonly cluster: TopicListing; readonly cut: BackupCut },
  signal: AbortSignal,
): Promise<readonly string[]> => {
  // On a cluster that had never had a transaction, kdr has watched no log. Kafka creates the topic of the transaction
  // state with the first transaction, so only that topic matters there.
  if (lacksTransactions(cluster))
    return (await backup.topics([TRANSACTION_STATE_TOPIC], signal)).topics.map(({ name }) => name)
  if (!cut.transactional) return []
  const before = new Map(cluster.topics.map(({ name, partitions }) => [name, partitions.length]))
  return (await backup.topics(null, signal)).topics
    .filter(({ name, partitions }) => partitions.length > (before.get(name) ?? 0))
    .map(({ name }) => name)
    .filter((name) => name === OFFSETS_TOPIC || isSelectedForBackup(name, globs))
}

const MAX_PLAN_ATTEMPTS = 3

/** Reads the topics, the metadata and the consistent cut (see find-cut.ts) of the cluster once. */
const readClusterForBackup = async (options: CreateBackupOptions, ports: CreateBackupPorts, signal: AbortSignal) => {
  const incomplete: string[] = []
  const cluster = await ports.backup.topics(null, signal)
  const { kept, excluded, leftOut } = selectTopicsToBackUp(
    cluster.topics,
    options.topics,
    options.schemasTopic,
    options.excludeTopics,
  )

  const { fenced, ...metadata } = await captureClusterMetadata(ports, kept, incomplete, signal, excluded)
  const denied = await listUnreadableFenced(ports, fenced, signal)
  const hidden = [...new Set(denied).difference(new Set(cluster.topics.map(({ name }) => name)))]

  // Topics that kdr may not see do not matter if the operator has named each topic exactly.
  const areAllNamed = options.topics.length > 0 && options.topics.every(isLiteralTopicName)
  const unlisted = cluster.missing.filter(({ topic }) => isSelectedForBackup(topic, options.topics))
  incomplete.unshift(...unlisted.map(({ topic, error }) => `kdr could not describe ${topic}: ${error}`))
  if (!cluster.complete.known && !areAllNamed)
    incomplete.unshift(
      `kdr may not see all topics: ${hidden.length > 0 ? `${LOADING_REASON} ${joinTruncated(hidden)}` : cluster.complete.why}`,
    )

  const cut = await findBackupCut(ports, { cluster, kept }, incomplete, signal)
  const cutTime = formatInstant(ports.clock.now())
  const added = await findNewTopics(options, ports, { cluster, cut }, signal)
  return { cluster, topics: kept.map(({ name }) => name), leftOut, metadata, cut, cutTime, added, denied, incomplete }
}

const skipRecordsBefore = (plan: PartitionReadPlan, offset: bigint): PartitionReadPlan => {
  const start = maxOffset(plan.start, minOffset(offset, plan.end))
  return { ...plan, start, logStart: start }
}

/** Plans a backup. If partitions were added while kdr looked for the cut, it looks again, up to three times. */
export const planBackup = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  signal: AbortSignal,
): Promise<BackupPlan> => {
  const { cluster, cut, added, denied, ...inspection } = await poll(
    ports.clock,
    () => readClusterForBackup(options, ports, signal),
    {
      until: (one) => one.added.length === 0,
      every: 0,
      attempts: MAX_PLAN_ATTEMPTS,
      signal,
    },
  )
  const { clusterId, brokers, topics } = cluster
  const { groups, open } = cut
  const { startAt } = options
  const plans = startAt === undefined ? cut.plans : cut.plans.map((plan) => skipRecordsBefore(plan, startAt(plan)))

  const leftOut = new Set(inspection.leftOut.map(({ topic }) => topic))
  const loading = new Set([
    ...findLoadingTopics(options.readsLoadingTopics === true ? [] : inspection.metadata.topics),
    ...denied.filter((topic) => isSelectedForBackup(topic, options.topics) && !leftOut.has(topic)),
  ])
  const chosen = await chooseBackupType(options, ports, { clusterId, topics, plans, loading }, signal)
  for (const transaction of open) if (transaction.hanging) inspection.incomplete.push(formatHangingReason(transaction))

  const inconsistent = [
    ...Array.from(loading, describeLoadingTopic),
    ...cut.inconsistent,
    ...added.map((topic) => ({
      what: `topic ${topic}`,
      why: 'it got new partitions while transactions were under way, so the backup may have half a transaction',
      topics: inspection.topics,
    })),
  ]
  return { ...inspection, clusterId, brokers, groups, chosen, open, inconsistent }
}

/** Returns a free name such as `full_backup_20261123_031500`, from the current second or a later one. */
export const chooseBackupName = async (
  type: BackupTypeChoice['type'],
  { store, clock }: CreateBackupPorts,
  signal: AbortSignal,
): Promise<string> => {
  for (let at = clock.now(); ; at += seconds(1)) {
    const [day, time] = formatInstant(at).replace(/\..*/, '').replaceAll(/[-:]/g, '').split('T')
    const name = `${type}_backup_${day}_${time}`
    if ((await listStoredNames(store, name, signal)).length === 0) return name
  }
}

/**
 * Builds the provisional manifest, which is the first entry of an archive. It has the facts from the plan, but no
 * partitions or entries yet.
 */
export const buildProvisionalManifest = (
  name: string,
  options: CreateBackupOptions,
  startedAt: string,
  plan: BackupPlan,
): ArchiveManifest => {
  const { topics, chosen, groups, open } = plan
  const overlaps = chosen.plans.flatMap(({ topic, partition, end, tail }) =>
    tail === null ? [] : [{ topic, partition, from: String(end) }],
  )

  const kept = new Set(topics)
  const groupNames = groups
    .filter(({ offsets }) => offsets.some(({ topic }) => kept.has(topic)))
    .map(({ group }) => group)

  return {
    backup_date: startedAt,
    backup_type: chosen.type,
    ...(chosen.since === null ? {} : { since_timestamp: chosen.since }),
    kafka_brokers: plan.brokers.map(({ endpoint }) => endpoint).join(','),
    topics_count: topics.length,
    topics,
    consumer_groups_count: groupNames.length,
    consumer_groups: groupNames,
    backup_size_bytes: 0,
    format: ARCHIVE_FORMAT,
    name,
    status: 'in-progress',
    incomplete: [],
    finished_at: null,
    kdr_version: options.kdrVersion,
    cluster_id: plan.clusterId,
    isolation_level: 'read_committed',
    chain: options.chainId === undefined ? chosen.chain : { ...chosen.chain, id: options.chainId },
    encryption: options.encryption === null ? null : { scheme: 'age', recipients: options.encryption.recipients },
    compression: options.compression,
    left_out: plan.leftOut,
    open_transactions: open,
    ...omitUndefined({
      ...chosen.link,
      overlaps: overlaps.length === 0 ? undefined : overlaps,
      inconsistent: plan.inconsistent.length === 0 ? undefined : plan.inconsistent,
    }),
    partitions: [],
    entries: [],
  }
}
