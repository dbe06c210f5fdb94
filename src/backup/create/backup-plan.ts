// Plans a backup before kdr reads a record: topics and their settings, ACLs, quotas, users, schemas, groups, how far to
// read each partition, and the chain to continue. Each part that kdr cannot read makes the backup incomplete, with a
// reason.
import { inChunks } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { type Known, unknown, valueOr } from '../../model/known.ts'
import type { ConfigValues } from '../../ports/kafka.ts'
import type { GroupOffsets, TopicListing, TopicMetadata } from '../../ports/kafka-backup.ts'
import { formatInstant, seconds } from '../../units.ts'
import {
  ARCHIVE_FORMAT,
  type ArchiveManifest,
  type BackupMetadata,
  type BlockingTransaction,
  type TopicBackup,
} from '../format/manifest.ts'
import { listStoredNames } from '../small-objects.ts'
import {
  type BackupTopicSelection,
  isLiteralTopicName,
  isSelectedForBackup,
  selectTopicsToBackUp,
} from '../topic-selection.ts'
import { readGroupsForBackup } from './consumer-groups.ts'
import { findBlockingTransactions, formatHangingReason, planPartitionReads } from './end-offsets.ts'
import { type BackupTypeChoice, chooseBackupType } from './incremental.ts'
import { type CreateBackupOptions, type CreateBackupPorts, TOPICS_PER_CONFIG_REQUEST } from './options.ts'

const readTopicOverrides = async (
  { backup }: CreateBackupPorts,
  topics: readonly TopicMetadata[],
  signal: AbortSignal,
) => {
  const all = new Map<string, Known<ConfigValues>>()
  for (const chunk of inChunks(topics, TOPICS_PER_CONFIG_REQUEST)) {
    const names = chunk.map(({ name }) => name)
    const failed = unlessAborted(
      signal,
      (error) => new Map(names.map((name) => [name, unknown(errorMessage(error), 'DescribeConfigs')])),
    )
    for (const [name, configs] of await backup.topicOverrides(names, signal).catch(failed)) all.set(name, configs)
  }
  return all
}

const toTopicBackup = (
  { name, id, internal, partitions }: TopicMetadata,
  configs: Known<ConfigValues> | undefined,
  incomplete: string[],
): TopicBackup => {
  if (configs?.known !== true)
    incomplete.push(`kdr could not read the settings of ${name}: ${configs?.why ?? 'no answer'}`)
  return {
    name,
    id,
    internal,
    partitions: partitions.length,
    replicationFactor: Math.max(...partitions.map(({ replicas }) => replicas.length)),
    configs: configs?.known === true ? Object.fromEntries(configs.value) : null,
  }
}

const readSchemas = async (
  { schemas }: CreateBackupPorts,
  incomplete: string[],
  signal: AbortSignal,
): Promise<unknown> => {
  try {
    const exported = await schemas(signal)
    for (const what of exported?.missing ?? []) incomplete.push(`schemas: ${what}`)
    return exported?.content ?? null
  } catch (error) {
    signal.throwIfAborted()
    incomplete.push(`kdr could not read the schemas: ${errorMessage(error)}`)
    return null
  }
}

/** Adds to `incomplete` what it could not read. Throws only the signal's reason. */
const captureClusterMetadata = async (
  ports: CreateBackupPorts,
  topics: readonly TopicMetadata[],
  incomplete: string[],
  signal: AbortSignal,
) => {
  const { backup } = ports
  const asUnknown = (by: string) => unlessAborted(signal, (error) => unknown(errorMessage(error), by))
  const [overrides, acls, quotas, users, settings, schemas] = await Promise.all([
    readTopicOverrides(ports, topics, signal),
    backup.acls(signal).catch(asUnknown('DescribeAcls')),
    backup.quotas(signal).catch(asUnknown('DescribeClientQuotas')),
    backup.scramUsers(signal).catch(asUnknown('DescribeUserScramCredentials')),
    backup.brokerSettings(signal).catch(asUnknown('DescribeConfigs')),
    readSchemas(ports, incomplete, signal),
  ])
  const valuesOrReport = <T>(what: string, read: Known<readonly T[]>): readonly T[] => {
    if (!read.known) incomplete.push(`kdr could not read ${what}: ${read.why}`)
    return valueOr(read, [])
  }
  return {
    topics: topics.map((topic) => toTopicBackup(topic, overrides.get(topic.name), incomplete)),
    acls: valuesOrReport('ACLs', acls),
    quotas: valuesOrReport('quotas', quotas),
    scramUsers: valuesOrReport('SCRAM users', users),
    brokerSettings: valuesOrReport('the settings of the brokers', settings),
    schemas,
  }
}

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
