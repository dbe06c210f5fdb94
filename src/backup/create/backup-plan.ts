// Plans a backup before kdr reads a record: its topics and metadata, the groups, how far to read each partition, and the
// chain to continue. Each part that kdr cannot read makes the backup incomplete, with a reason.
import type { GroupOffsets, TopicListing } from '../../ports/kafka-backup.ts'
import { formatInstant, seconds } from '../../units.ts'
import {
  ARCHIVE_FORMAT,
  type ArchiveManifest,
  type BackupMetadata,
  type BlockingTransaction,
} from '../format/manifest.ts'
import { listStoredNames } from '../small-objects.ts'
import {
  type BackupTopicSelection,
  isLiteralTopicName,
  isSelectedForBackup,
  selectTopicsToBackUp,
} from '../topic-selection.ts'
import { captureClusterMetadata } from './cluster-metadata.ts'
import { readGroupsForBackup } from './consumer-groups.ts'
import { findBlockingTransactions, formatHangingReason, planPartitionReads } from './end-offsets.ts'
import { type BackupTypeChoice, chooseBackupType } from './incremental.ts'
import type { CreateBackupOptions, CreateBackupPorts } from './options.ts'

export interface BackupPlan {
  readonly clusterId: string | null
  readonly brokers: TopicListing['brokers']
  /** The names of the kept topics: their partitions are in the plans. */
  readonly topics: readonly string[]
  readonly leftOut: BackupTopicSelection['leftOut']
  readonly metadata: Omit<BackupMetadata, 'groups'>
  readonly groups: readonly GroupOffsets[]
  readonly chosen: BackupTypeChoice
  readonly open: readonly BlockingTransaction[]
  /** The reasons so far; more may come while kdr reads. */
  readonly incomplete: string[]
}

/**
 * The order matters: first the groups, then the end of each partition, so that every committed offset lies within the
 * backup.
 */
export const planBackup = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  signal: AbortSignal,
): Promise<BackupPlan> => {
  const incomplete: string[] = []
  const cluster = await ports.backup.topics(null, signal)
  const selection = selectTopicsToBackUp(cluster.topics, options.topics, options.schemasTopic)
  const named = options.topics.length > 0 && options.topics.every(isLiteralTopicName)
  if (!cluster.complete.known && !named) incomplete.push(`kdr may not see all topics: ${cluster.complete.why}`)
  for (const { topic, error } of cluster.missing)
    if (isSelectedForBackup(topic, options.topics)) incomplete.push(`kdr could not describe ${topic}: ${error}`)
  const groups = await readGroupsForBackup(ports, incomplete, signal)
  const metadata = await captureClusterMetadata(ports, selection.kept, incomplete, signal)
  const plans = await planPartitionReads(ports, selection.kept, signal)
  const chosen = await chooseBackupType(
    options,
    ports,
    { clusterId: cluster.clusterId, topics: cluster.topics, plans },
    signal,
  )
  const open = await findBlockingTransactions(ports, chosen.plans, signal)
  for (const transaction of open) if (transaction.hanging) incomplete.push(formatHangingReason(transaction))
  const { clusterId, brokers } = cluster
  return {
    clusterId,
    brokers,
    topics: selection.kept.map(({ name }) => name),
    leftOut: selection.leftOut,
    metadata,
    groups,
    chosen,
    open,
    incomplete,
  }
}

/** `full_backup_20261123_031500`, from the current second; a later second if that name exists. */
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

export const buildProvisionalManifest = (
  name: string,
  options: CreateBackupOptions,
  startedAt: string,
  plan: BackupPlan,
): ArchiveManifest => {
  const { topics, chosen, groups, open } = plan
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
    chain: chosen.chain,
    encryption: options.encryption === null ? null : { scheme: 'age', recipients: options.encryption.recipients },
    compression: options.compression,
    left_out: plan.leftOut,
    open_transactions: open,
    partitions: [],
    entries: [],
  }
}
