// kdr backup show NAME: prints the contents of a backup, the offsets of its groups, and which records Kafka would
// delete right after a restore. "The old script" is the shell script that made backups before kdr.
import { formatBackupGap, listBackupGaps } from '../../../backup/format/gaps.ts'
import { findMetadataEntry, METADATA_ENTRY_PATHS } from '../../../backup/format/layout.ts'
import {
  type ArchivedGroupOffset,
  type ArchiveManifest,
  type BackupManifest,
  type BackupMetadata,
  type BackupStatus,
  getBackupStatus,
  listGroupsWithOffsets,
  type PartitionBackup,
} from '../../../backup/format/manifest.ts'
import { compareByPartition } from '../../../backup/format/offsets.ts'
import { openIfLegacyArchive } from '../../../backup/legacy/loose-archives.ts'
import { describeKnownDamage } from '../../../backup/read/catalog.ts'
import { openBackupChain } from '../../../backup/read/chain.ts'
import { listLongChain, openChainSample } from '../../../backup/read/chain-sample.ts'
import { type BackupArchive, openArchive } from '../../../backup/read/read-archive.ts'
import { listStoredPartitions } from '../../../backup/read/stored-partitions.ts'
import { estimateStoredPartitions } from '../../../backup/restore/estimate-partitions.ts'
import { readChainLinks } from '../../../backup/verify/check-chain.ts'
import { compact, omitUndefined, sumBy } from '../../../collections.ts'
import { type ExitName, KdrError, onKdrError, usageError } from '../../../errors.ts'
import { type DeploymentSummary, summarizeDeployment } from '../../../model/rebuild.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import { days, formatBytes, formatUtcTime, type Instant, plural } from '../../../units.ts'
import { STORE_AS_OF_FLAG, STORE_FLAG } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import {
  formatLabelledValues,
  formatTable,
  formatThousands,
  joinWithLimit,
  printLines,
  wrapText,
} from '../../output/text.ts'
import { chooseStoreWithoutCluster, loadDecryptionKeys, withStore } from '../../wiring/backup-store.ts'
import { resolveBackupToRead } from '../../wiring/latest-backup.ts'
import { BACKUP_ARGUMENT } from './flags.ts'
import { formatBackupStatus, formatDeploymentLacks, formatDeploymentObjects, formatRecordTimestamp } from './output.ts'

export const spec = defineCommand({
  arguments: BACKUP_ARGUMENT,
  flags: {
    ...STORE_FLAG,
    ...STORE_AS_OF_FLAG,
    '--group <name>': 'print only the offsets of this group, and all of them',
  },
  examples: [
    'kdr backup show latest',
    'kdr backup show latest --group billing',
    'kdr backup show /var/kafka-backups/full_backup_20261123_031500.tar.gz',
  ],
})

/** Returns the earliest timestamp of the rows, or -1 if none has one. */
const findEarliestTimestamp = (rows: readonly Pick<PartitionBackup, 'minTimestamp'>[]): number =>
  rows.reduce((least, { minTimestamp: at }) => (least < 0 || (at >= 0 && at < least) ? at : least), -1)

const sumByTopic = (partitions: readonly PartitionBackup[]) =>
  Array.from(
    Map.groupBy(partitions, ({ topic }) => topic),
    ([topic, rows]) => ({
      topic,
      partitions: rows.length,
      records: sumBy(rows, ({ records }) => records),
      bytes: sumBy(rows, ({ bytes }) => bytes),
      minTimestamp: findEarliestTimestamp(rows),
      maxTimestamp: rows.reduce((most, { maxTimestamp }) => Math.max(most, maxTimestamp), -1),
    }),
  )

interface GroupOffsetRow extends Pick<ArchivedGroupOffset, 'topic' | 'partition' | 'offset'> {
  readonly group: string
}

interface BackupDetailsView {
  /** The number of records in an incremental backup and its chain. Null for a full backup or a broken chain. */
  readonly restores: { readonly records: number; readonly isEstimate?: boolean } | null
  readonly manifest: ArchiveManifest
  readonly backupManifest: BackupManifest
  readonly where: string
  /** The names of the chain's backups up to this one, the full backup first. */
  readonly links: readonly string[]
  readonly status: BackupStatus | 'corrupt'
  /** What the backup lacks, including any earlier backup that a restore needs. */
  readonly incomplete: readonly string[]
  /** What an archive of the old script lacks; null for a backup of kdr. */
  readonly lossy: string | null
  /**
   * For each topic, which records Kafka would delete right after a restore; null if the topic settings are encrypted
   * and kdr has no key.
   */
  readonly expires: ReadonlyMap<string, 'all' | 'part'> | null
  /** The committed offsets of the groups, or null if they are encrypted and kdr has no key. */
  readonly offsets: readonly GroupOffsetRow[] | null
  /**
   * The saved Kubernetes resources. Undefined if the backup has none; null if they are encrypted and kdr has no key.
   */
  readonly deployment: DeploymentSummary | null | undefined
}

const EXPIRY_LABELS = { all: 'all at once', part: 'its older part', none: '-' } as const

const formatEncryption = ({ encryption }: ArchiveManifest): string => {
  if (encryption === null) return 'no'
  const recipients = encryption.recipients.map((one) => (one === 'passphrase' ? 'a passphrase' : one))
  return `${encryption.scheme}, for ${recipients.join(', ')}`
}

/**
 * Joins the names of a chain's backups. A long chain, as `kdr protect` makes it, is shortened to its first and last.
 */
const formatChain = (links: readonly string[]): string =>
  (links.length <= 10 ? links : [links[0], `${links.length - 2} more`, links.at(-1)]).join(' + ')

/** The number of offsets that are printed without --group. */
const MAX_OFFSET_ROWS = 50

const formatGroupOffsets = ({ offsets, manifest }: BackupDetailsView, limit: number): readonly string[] => {
  if (offsets === null)
    return manifest.consumer_groups_count === 0
      ? []
      : ['', 'The offsets of the groups are encrypted, and kdr has no key.']
  if (offsets.length === 0) return []
  const rows = offsets
    .slice(0, limit)
    .map(({ group, topic, partition, offset }) => [group, topic, String(partition), offset])
  return compact([
    '',
    ...formatTable([['GROUP', 'TOPIC', 'PARTITION', 'OFFSET'], ...rows]),
    offsets.length > limit && `and ${offsets.length - limit} more: --group NAME prints all of one group`,
  ])
}

/** Formats the backup for people: its facts, what it lacks, a table of its topics, and its gaps. */
const formatBackupDetails = (view: BackupDetailsView, columns: number): readonly string[] => {
  const { manifest, backupManifest, where, links, status, incomplete, lossy, expires, deployment } = view
  const { partitions } = manifest
  const totals = sumByTopic(partitions)
  const records = `${formatThousands(sumBy(partitions, (row) => row.records))} records`
  const facts: (readonly [string, string])[] = [
    ['store', `${where}, ${plural(backupManifest.parts.length, 'part')}, ${formatBytes(backupManifest.bytes)}`],
    [
      'taken',
      `${formatUtcTime(manifest.backup_date)} from cluster ${manifest.cluster_id ?? 'without an id'}, ` +
        `by kdr ${manifest.kdr_version}`,
    ],
    ['chain', formatChain(links)],
    ...(view.restores === null
      ? []
      : [
          [
            'restores',
            `${view.restores.isEstimate ? 'about ' : ''}${formatThousands(view.restores.records)} records with its chain; below: this archive alone`,
          ] as const,
        ]),
    [
      'holds',
      `${plural(manifest.topics_count, 'topic')}, ${plural(partitions.length, 'partition')}, ${records}, ` +
        `${formatBytes(manifest.backup_size_bytes)} of Kafka data`,
    ],
    [
      'records of',
      `${formatRecordTimestamp(findEarliestTimestamp(totals))} to ` +
        formatRecordTimestamp(backupManifest.max_timestamp),
    ],
    ['groups', manifest.consumer_groups_count === 0 ? 'none in this backup' : joinWithLimit(manifest.consumer_groups)],
    ['encrypted', formatEncryption(manifest)],
  ]

  const { merged, restarts, chain } = manifest
  if (deployment !== undefined)
    facts.push([
      'resources',
      deployment === null ? 'encrypted, and kdr has no key' : formatDeploymentObjects(deployment),
    ])
  // `kdr protect` merges many small backups into one archive, which then stands for the last of them.
  if (merged !== undefined)
    facts.push(['merged', `${chain.sequence - merged.first_sequence + 1} backups up to ${merged.stands_for.name}`])
  if (restarts !== undefined) facts.push(['begun again', joinWithLimit(restarts.map(({ why }) => why))])
  if (manifest.left_out.length > 0)
    facts.push(['left out', joinWithLimit(manifest.left_out.map(({ topic, why }) => `${topic} (${why})`))])

  const rows = totals.map(({ topic, partitions: count, records, bytes, maxTimestamp }) => {
    const expiry = expires !== null && EXPIRY_LABELS[expires.get(topic) ?? 'none']
    return compact([
      topic,
      String(count),
      formatThousands(records),
      formatBytes(bytes),
      formatRecordTimestamp(maxTimestamp).slice(0, 16),
      expiry,
    ])
  })

  const gaps = listBackupGaps(partitions)
  return [
    `${manifest.name}: ${manifest.backup_type}, ${formatBackupStatus(lossy === null ? status : 'lossy')}`,
    ...formatLabelledValues(facts, columns),
    ...incomplete.flatMap((why) => wrapText(lossy === null ? `INCOMPLETE: ${why}` : why, columns, '', '  ')),
    ...formatDeploymentLacks(deployment, columns),
    '',
    ...formatTable([
      compact(['TOPIC', 'PARTS', 'RECORDS', 'SIZE', 'LATEST (UTC)', expires !== null && 'EXPIRES']),
      ...rows,
    ]),
    ...(gaps.length === 0
      ? []
      : ['', 'Gaps:', ...gaps.flatMap((gap) => wrapText(formatBackupGap(gap), columns, '  ', '    '))]),
  ]
}

/** Kafka's default of `log.retention.hours`, for topics without their own retention. */
const DEFAULT_RETENTION_MS = days(7)

/**
 * Finds the topics whose records would expire right after a restore. It uses only the topics' own settings, because a
 * backup does not have the defaults of the brokers.
 */
const findExpiringTopics = (
  archive: BackupArchive,
  metadata: BackupMetadata,
  now: Instant,
): BackupDetailsView['expires'] => {
  const configs = new Map(metadata.topics.map((topic) => [topic.name, topic.configs ?? {}]))
  const expires = new Map<string, 'all' | 'part'>()
  for (const { topic, minTimestamp, maxTimestamp, records } of sumByTopic(archive.manifest.partitions)) {
    const { 'retention.ms': retention, 'cleanup.policy': policy } = configs.get(topic) ?? {}
    const retentionMs = retention === undefined || retention === null ? DEFAULT_RETENTION_MS : Number(retention)
    const deletes = policy === undefined || policy === null || policy.includes('delete')
    if (!deletes || retentionMs < 0 || records === 0 || maxTimestamp < 0) continue
    if (maxTimestamp + retentionMs < now) expires.set(topic, 'all')
    else if (minTimestamp + retentionMs < now) expires.set(topic, 'part')
  }
  return expires
}

const toBackupDetailsJson = ({
  manifest,
  backupManifest,
  where,
  links,
  status,
  incomplete,
  lossy,
  expires,
  offsets,
  deployment,
  restores,
}: BackupDetailsView): unknown => ({
  schema: 'kdr/backup-summary/1',
  name: manifest.name,
  type: manifest.backup_type,
  status: lossy === null ? status : 'lossy',
  lossy,
  incomplete,
  store: where,
  date: manifest.backup_date,
  finishedAt: manifest.finished_at,
  clusterId: manifest.cluster_id,
  kdrVersion: manifest.kdr_version,
  chain: manifest.chain.id,
  sequence: manifest.chain.sequence,
  links,
  bytes: backupManifest.bytes,
  records: backupManifest.records,
  chainRecords: manifest.chain.parent === null ? backupManifest.records : (restores?.records ?? null),
  ...(restores?.isEstimate && { isChainRecordsEstimate: true }),
  parts: backupManifest.parts,
  encryption: manifest.encryption,
  topics: sumByTopic(manifest.partitions).map((row) => ({
    ...row,
    expires: expires === null ? null : (expires.get(row.topic) ?? 'none'),
  })),
  partitions: manifest.partitions.map(({ segments, ...partition }) => ({ ...partition, segments: segments.length })),
  gaps: listBackupGaps(manifest.partitions),
  groups: manifest.consumer_groups,
  groupOffsets: offsets,
  leftOut: manifest.left_out,
  standsFor: manifest.merged?.stands_for.name ?? null,
  restarts: manifest.restarts?.map(({ topic, why }) => ({ topic, why })) ?? [],
  ...omitUndefined({ deployment }),
})

/** Lists the offsets of all groups, or of the named one. Throws `no-such-group` if the backup lacks that group. */
const listGroupOffsetRows = (metadata: BackupMetadata, name: string | undefined): readonly GroupOffsetRow[] => {
  const shown = listGroupsWithOffsets(metadata).filter(({ group }) => group === (name ?? group))
  if (name !== undefined && shown.length === 0)
    throw usageError(
      `this backup has no offsets of group ${name}`,
      'without --group, kdr lists its groups',
      'no-such-group',
    )
  return shown.flatMap(({ group, offsets }) =>
    offsets.toSorted(compareByPartition).map(({ topic, partition, offset }) => ({ group, topic, partition, offset })),
  )
}

interface ChainSummary {
  readonly links: readonly string[]
  readonly problems: readonly string[]
  readonly restores: BackupDetailsView['restores']
}

/** Opens every archive of the chain. */
const summarizeShortChain = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<ChainSummary> => {
  const statuses = await readChainLinks(store, name, signal)
  const links = statuses.map((link) => (link.problem === null ? link.name : `${link.name} (${link.problem.what})`))
  const problems = statuses.flatMap(({ problem }) => (problem === null ? [] : [`${problem.where}: ${problem.what}`]))
  const isCounted = links.length > 1 && problems.length === 0
  const chain = isCounted
    ? await openBackupChain(store, name, null, signal).catch(onKdrError(signal, () => null))
    : null
  const partitions = chain && listStoredPartitions(chain, chain.at(-1)?.manifest.topics ?? [])
  return { links, problems, restores: partitions && { records: sumBy(partitions, ({ records }) => records) } }
}

/** Of a long chain, this compares the files with their manifest files, and opens only a sample. */
const summarizeChain = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<ChainSummary> => {
  const long = await listLongChain(store, name, signal)
  if (long === null) return summarizeShortChain(store, name, signal)
  if (long.broken !== undefined) return { links: long.names, problems: [`${name}: ${long.broken}`], restores: null }
  const sample = await openChainSample(store, long, null, signal).catch((error: unknown) => {
    if (error instanceof KdrError && error.exit === 'corrupt') return error
    throw error
  })
  if (sample instanceof KdrError) return { links: long.names, problems: [sample.message], restores: null }

  // The archives also have the records of deleted topics, and those that a later archive has read again.
  const archived = sumBy(long.entries, ({ records }) => records)
  const estimated = sumBy(estimateStoredPartitions(sample, sample.at(-1)?.manifest.topics ?? []), (one) => one.records)
  const restores = { records: Math.min(archived, estimated), isEstimate: archived !== estimated }
  return { links: long.names, problems: [], restores }
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const {
    args,
    terminal,
    interruption,
    options: { group },
  } = invocation

  const [given = ''] = args
  const { signal } = interruption
  const chosen = chooseStoreWithoutCluster(invocation, given)

  return withStore(chosen, async (store): Promise<ExitName> => {
    const { name } = await resolveBackupToRead(invocation, store, 'show')
    const legacy = await openIfLegacyArchive(store, name, signal)
    const archive = legacy?.archive ?? (await openArchive(store, name, await loadDecryptionKeys(chosen), signal))
    const {
      links,
      problems: chainProblems,
      restores,
    } = legacy === null ? await summarizeChain(store, name, signal) : { links: [name], problems: [], restores: null }

    // The backup manifest is the small file beside the archive. `archive.manifest` is the detailed one inside it.
    const { backupManifest } = archive
    const damage = await describeKnownDamage(store, name, signal)
    const status = chainProblems.length === 0 ? getBackupStatus(backupManifest) : 'incomplete'
    const metadata = await archive.metadata(signal).catch((error: unknown) => {
      // The settings and offsets are encrypted and kdr has no key. It can still show everything else.
      if (error instanceof KdrError && error.exit === 'wrongKey' && group === undefined) return null
      throw error
    })

    const hasDeployment = findMetadataEntry(archive.manifest, METADATA_ENTRY_PATHS.deployment) !== undefined
    const deploymentSummary = metadata?.deployment === undefined ? null : summarizeDeployment(metadata.deployment)
    const view: BackupDetailsView = {
      manifest: archive.manifest,
      backupManifest,
      where: store.location,
      links,
      restores,
      status: damage === null ? status : 'corrupt',
      incomplete: compact([...archive.manifest.incomplete, ...chainProblems, damage]),
      lossy: legacy?.lossy ?? null,
      expires: metadata && findExpiringTopics(archive, metadata, Date.now()),
      offsets: metadata && listGroupOffsetRows(metadata, group),
      deployment: hasDeployment ? deploymentSummary : undefined,
    }
    if (terminal.format === 'json') terminal.json(toBackupDetailsJson(view))
    else
      printLines(terminal, [
        ...formatBackupDetails(view, terminal.columns),
        ...formatGroupOffsets(view, group === undefined ? MAX_OFFSET_ROWS : Number.POSITIVE_INFINITY),
      ])
    return 'ok'
  })
}
