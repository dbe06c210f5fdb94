// Plans a backup before kdr reads a record: topics and their settings, ACLs, quotas, users, schemas, groups, how far to
// read each partition, and the chain to continue. Each part that kdr cannot read makes the backup incomplete, with a
// reason.
import { errorMessage } from '../../errors.ts'
import { type Known, unknown } from '../../model/known.ts'
import type { ConfigValues } from '../../ports/kafka.ts'
import type { GroupOffsets, TopicListing, TopicMetadata } from '../../ports/kafka-backup.ts'
import { formatInstant, seconds } from '../../units.ts'
import { ARCHIVE_FORMAT, type ArchiveManifest, type BackupMetadata, type BlockingTransaction, type TopicBackup } from '../format/manifest.ts'
import { type BackupTopicSelection, isLiteralTopicName, isSelectedForBackup, selectTopicsToBackUp } from '../topic-selection.ts'
import { type IncompleteReporter, readGroupsForBackup } from './consumer-groups.ts'
import { findBlockingTransactions, formatHangingReasons, planPartitionReads } from './end-offsets.ts'
import { type BackupTypeChoice, chooseBackupType } from './incremental.ts'
import type { CreateBackupOptions, CreateBackupPorts } from './options.ts'

const TOPICS_PER_REQUEST = 500

/** The values; if they are unknown, none, and the reason goes to `reportIncomplete`. */
const valuesOrReport = <T>(what: string, read: Known<readonly T[]>, reportIncomplete: IncompleteReporter): readonly T[] => {
  if (read.known) return read.value
  reportIncomplete(`kdr could not read ${what}: ${read.why}`)
  return []
}

const catchAsUnknown = async <T>(read: Promise<Known<T>>, by: string, signal: AbortSignal): Promise<Known<T>> => {
  try {
    return await read
  } catch (error) {
    signal.throwIfAborted()
    return unknown(errorMessage(error), by)
  }
}

const readTopicOverrides = async (
  backup: CreateBackupPorts['backup'],
  names: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<ConfigValues>>> => {
  const all = new Map<string, Known<ConfigValues>>()
  for (let at = 0; at < names.length; at += TOPICS_PER_REQUEST) {
    const chunk = names.slice(at, at + TOPICS_PER_REQUEST)
    const failed = (error: unknown): ReadonlyMap<string, Known<ConfigValues>> => {
      signal.throwIfAborted()
      return new Map(chunk.map((name) => [name, unknown(errorMessage(error), 'DescribeConfigs')]))
    }
    for (const [name, configs] of await backup.topicOverrides(chunk, signal).catch(failed)) all.set(name, configs)
  }
  return all
}

const toTopicBackup = (
  { name, id, internal, partitions }: TopicMetadata,
  configs: Known<ConfigValues> | undefined,
  reportIncomplete: IncompleteReporter,
): TopicBackup => {
  if (configs?.known !== true) reportIncomplete(`kdr could not read the settings of ${name}: ${configs?.why ?? 'no answer'}`)
  return {
    name,
    id,
    internal,
    partitions: partitions.length,
    replicationFactor: Math.max(...partitions.map(({ replicas }) => replicas.length)),
    configs: configs?.known === true ? Object.fromEntries(configs.value) : null,
  }
}

const readSchemas = async ({ schemas }: CreateBackupPorts, reportIncomplete: IncompleteReporter, signal: AbortSignal): Promise<unknown> => {
  try {
    const exported = await schemas(signal)
    for (const what of exported?.missing ?? []) reportIncomplete(`schemas: ${what}`)
    return exported?.content ?? null
  } catch (error) {
    signal.throwIfAborted()
    reportIncomplete(`kdr could not read the schemas: ${errorMessage(error)}`)
    return null
  }
}

/** Throws only the signal's reason. */
const captureClusterMetadata = async (
  ports: CreateBackupPorts,
  topics: readonly TopicMetadata[],
  reportIncomplete: IncompleteReporter,
  signal: AbortSignal,
): Promise<Omit<BackupMetadata, 'groups'>> => {
  const { backup } = ports
  const [overrides, acls, quotas, users, settings, schemas] = await Promise.all([
    readTopicOverrides(
      backup,
      topics.map(({ name }) => name),
      signal,
    ),
    catchAsUnknown(backup.acls(signal), 'DescribeAcls', signal),
    catchAsUnknown(backup.quotas(signal), 'DescribeClientQuotas', signal),
    catchAsUnknown(backup.scramUsers(signal), 'DescribeUserScramCredentials', signal),
    catchAsUnknown(backup.brokerSettings(signal), 'DescribeConfigs', signal),
    readSchemas(ports, reportIncomplete, signal),
  ])
  return {
    topics: topics.map((topic) => toTopicBackup(topic, overrides.get(topic.name), reportIncomplete)),
    acls: valuesOrReport('ACLs', acls, reportIncomplete),
    quotas: valuesOrReport('quotas', quotas, reportIncomplete),
    scramUsers: valuesOrReport('SCRAM users', users, reportIncomplete),
    brokerSettings: valuesOrReport('the settings of the brokers', settings, reportIncomplete),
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

/** The order matters: first the groups, then the end of each partition, so that every committed offset lies within the backup. */
export const planBackup = async (options: CreateBackupOptions, ports: CreateBackupPorts, signal: AbortSignal): Promise<BackupPlan> => {
  const { backup } = ports
  const incomplete: string[] = []
  const reportIncomplete = (why: string): void => {
    incomplete.push(why)
  }
  const cluster = await backup.topics(null, signal)
  const selection = selectTopicsToBackUp(cluster.topics, options.topics, options.schemasTopic)
  const named = options.topics.length > 0 && options.topics.every(isLiteralTopicName)
  if (!cluster.complete.known && !named) reportIncomplete(`kdr may not see all topics: ${cluster.complete.why}`)
  for (const { topic, error } of cluster.missing) if (isSelectedForBackup(topic, options.topics)) reportIncomplete(`kdr could not describe ${topic}: ${error}`)
  const groups = await readGroupsForBackup(ports, reportIncomplete, signal)
  const metadata = await captureClusterMetadata(ports, selection.kept, reportIncomplete, signal)
  const plans = await planPartitionReads(ports, selection.kept, signal)
  const chosen = await chooseBackupType(options, ports, { clusterId: cluster.clusterId, topics: cluster.topics, plans }, signal)
  const open = await findBlockingTransactions(ports, chosen.plans, signal)
  for (const line of formatHangingReasons(open)) reportIncomplete(line)
  const { clusterId, brokers } = cluster
  return { clusterId, brokers, topics: selection.kept.map(({ name }) => name), leftOut: selection.leftOut, metadata, groups, chosen, open, incomplete }
}

/** `full_backup_20261123_031500`, from the current second; a later second if that name exists. */
export const chooseBackupName = async (type: BackupTypeChoice['type'], { store, clock }: CreateBackupPorts, signal: AbortSignal): Promise<string> => {
  for (let at = clock.now(); ; at += seconds(1)) {
    const [day, time] = formatInstant(at).replace(/\..*/, '').replaceAll(/[-:]/g, '').split('T')
    const name = `${type}_backup_${day}_${time}`
    let taken = false
    for await (const _ of store.list({ prefix: name }, signal)) taken = true
    if (!taken) return name
  }
}

export const buildProvisionalManifest = (name: string, options: CreateBackupOptions, startedAt: string, plan: BackupPlan): ArchiveManifest => {
  const { topics, chosen, groups, open } = plan
  const kept = new Set(topics)
  const groupNames = groups.filter(({ offsets }) => offsets.some(({ topic }) => kept.has(topic))).map(({ group }) => group)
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
