// Builds the manifest and the metadata of a full backup that exists only in memory. A recovery combines a topic from
// several backups (see combined-archive.ts), and the restore reads the result like any stored archive.
//
// The original topic is the one to bring back. Records that clients wrote to a recreated topic of the same name are
// appended to it.
import { createHash } from 'node:crypto'
import { omitUndefined, sumBy, unique } from '../../collections.ts'
import { SHARE_GROUP_PROTOCOL, toAclKey } from '../../model/contents.ts'
import { formatPartition } from '../../model/partitions.ts'
import { formatInstant, type Instant, parseInstant } from '../../units.ts'
import { buildBackupManifest } from '../format/backup-manifest.ts'
import { CUT_ENTRY_PATH, toContentPath } from '../format/layout.ts'
import {
  ARCHIVE_FORMAT,
  type ArchiveManifest,
  type BackupMetadata,
  type GroupBackup,
  isGapBackupFault,
  listGroupsWithOffsets,
  type OffsetGap,
  type PartitionBackup,
  type TopicBackup,
} from '../format/manifest.ts'
import { withoutArchiveName } from '../format/stored-reasons.ts'
import type { RestoreArchive } from '../restore/options.ts'
import type { CombinedSegment } from './route-records.ts'

export interface CombinedPartition {
  readonly segments: CombinedSegment[]
  readonly gaps: readonly OffsetGap[]
  readonly largestBatch: number
  /** The offset after the records of the original topic. */
  readonly end: bigint
}

export const countCombinedRecords = (segments: readonly CombinedSegment[]): number =>
  sumBy(segments, ({ segment }) => segment.records)

type CombinedIdentity = {
  readonly toTime: Instant | null
  /**
   * `base` names the backup of the original topic, and `saved` the backup that kdr made of the present topic before
   * replacing it.
   */
  readonly base: string | undefined
  readonly saved: string | null
}

/** Builds a partition's row of the manifest. The path of each segment is `PARTITION/INDEX`, by which it is read. */
const toCombinedPartitionRow = (
  { name, id }: TopicBackup,
  combined: CombinedPartition,
  partition: number,
): PartitionBackup => {
  const segments = combined.segments.map(({ segment }, at) => ({ ...segment, path: `${partition}/${at}` }))
  const [start, end] = [segments[0]?.baseOffset ?? String(combined.end), String(combined.end)]
  return {
    topic: name,
    partition,
    topicId: id,
    leaderEpoch: -1,
    logStart: start,
    start,
    // The end is that of the original topic, without the appended records: kdr assess counts losses from here on.
    end,
    highWatermark: end,
    records: countCombinedRecords(combined.segments),
    bytes: sumBy(segments, ({ bytes }) => bytes),
    minTimestamp: segments[0]?.minTimestamp ?? -1,
    maxTimestamp: segments.reduce((most, { maxTimestamp }) => Math.max(most, maxTimestamp), -1),
    largestBatch: combined.segments.reduce(
      (most, { largestBatch }) => Math.max(most, largestBatch),
      combined.largestBatch,
    ),
    holes: 0,
    // Remove the archive's name from the reasons of the gaps, because the restore adds one again.
    gaps: combined.gaps.map(withoutArchiveName),
    segments,
  }
}

/** Joins the offsets that a group has in several topics. */
const joinGroupBackups = (groups: readonly GroupBackup[]): readonly GroupBackup[] =>
  Array.from(Map.groupBy(groups, ({ group }) => group).values(), (same) => ({
    ...(same[0] as GroupBackup),
    offsets: same.flatMap(({ offsets }) => offsets),
  }))

/**
 * Builds the metadata for recovered topics. It has no settings of groups, because Kafka keeps those when a topic is
 * deleted. `acls` are those that may have been deleted with the topics.
 */
export const buildCombinedMetadata = (
  topics: readonly TopicBackup[],
  groups: readonly GroupBackup[],
  source: Pick<BackupMetadata, 'inheritedSettings'> | undefined,
  acls: BackupMetadata['acls'] = [],
): BackupMetadata => ({
  topics,
  acls,
  quotas: [],
  scramUsers: [],
  brokerSettings: null,
  schemas: null,
  groups: joinGroupBackups(groups.filter(({ protocolType }) => protocolType !== SHARE_GROUP_PROTOCOL)),
  shareGroups: joinGroupBackups(groups.filter(({ protocolType }) => protocolType === SHARE_GROUP_PROTOCOL)),
  inheritedSettings: source?.inheritedSettings ?? {},
})

/** Builds the archive in memory. `combined` has the partitions of each topic of `metadata`, in the same order. */
export const buildCombinedArchive = (
  identity: CombinedIdentity,
  source: ArchiveManifest | null,
  metadata: BackupMetadata,
  combined: readonly (readonly CombinedPartition[])[],
): RestoreArchive => {
  const byTopic = new Map(metadata.topics.map(({ name }, at) => [name, combined[at] ?? []]))
  const partitions = metadata.topics.flatMap((topic, at) =>
    (combined[at] ?? []).map((each, partition) => toCombinedPartitionRow(topic, each, partition)),
  )
  const incomplete = unique(
    partitions.flatMap((row) => row.gaps.filter(isGapBackupFault).map(({ why }) => `${formatPartition(row)}: ${why}`)),
  )
  const manifest: ArchiveManifest = {
    backup_date: source?.backup_date ?? formatInstant(identity.toTime ?? 0),
    backup_type: 'full',
    kafka_brokers: '',
    topics_count: byTopic.size,
    topics: [...byTopic.keys()],
    consumer_groups_count: metadata.groups.length,
    consumer_groups: metadata.groups.map(({ group }) => group),
    backup_size_bytes: sumBy(partitions, ({ bytes }) => bytes),
    format: ARCHIVE_FORMAT,
    name: source?.name ?? 'the saved copy',
    status: incomplete.length === 0 ? 'complete' : 'incomplete',
    incomplete,
    finished_at: null,
    kdr_version: source?.kdr_version ?? '',
    cluster_id: source?.cluster_id ?? null,
    isolation_level: 'read_committed',
    chain: { id: 'combined', sequence: 0, parent: null },
    encryption: null,
    compression: 'none',
    left_out: [],
    open_transactions: [],
    partitions,
    // This entry tells a restore whether the backup had a consistent cut, with only whole transactions.
    entries: source?.entries.filter(({ path }) => toContentPath(path) === CUT_ENTRY_PATH) ?? [],
    ...omitUndefined({ inconsistent: source?.inconsistent }),
  }

  // The digest identifies the combined records. A resumed run builds the archive again, and compares the digest to be
  // sure that it has the same ones.
  const fingerprint = [identity.base, identity.saved, partitions.map(({ start, records }) => [start, records])]
  const sha256 = createHash('sha256').update(JSON.stringify(fingerprint)).digest('hex')

  return {
    manifest,
    backupManifest: buildBackupManifest(manifest, [], { offset: 0, length: 0, bytes: 0, sha256 }),
    metadata: async () => metadata,
    entry: (path) => Promise.reject(new RangeError(`a recovered topic has no entry ${path}`)),
    segment: ({ topic }, { path }, signal) => {
      const [partition = 0, at = 0] = path.split('/').map(Number)
      return (
        byTopic.get(topic)?.[partition]?.segments[at]?.read(signal) ??
        Promise.reject(new RangeError(`no segment ${path}`))
      )
    },
  }
}

/** Joins the archives of single topics into one, so that a restore loads them side by side. */
export const joinCombinedArchives = async (
  archives: readonly RestoreArchive[],
  signal: AbortSignal,
): Promise<RestoreArchive> => {
  const dateOf = ({ manifest }: RestoreArchive) => parseInstant(manifest.backup_date)
  const newest = archives.reduce((one, other) => (dateOf(other) > dateOf(one) ? other : one))
  if (archives.length === 1) return newest

  // An archive has one set of inherited settings. A topic that has inherited other values gets those as its own.
  const source = await newest.metadata(signal)
  const all = await Promise.all(archives.map((archive) => archive.metadata(signal)))
  const topics = all.flatMap(({ topics: own, inheritedSettings = {} }) => {
    const differing = Object.entries(inheritedSettings).filter(([key, was]) => source.inheritedSettings?.[key] !== was)
    return own.map((topic) => ({
      ...topic,
      configs: topic.configs && { ...Object.fromEntries(differing), ...topic.configs },
    }))
  })
  const acls = new Map(all.flatMap((each) => each.acls).map((acl) => [toAclKey(acl), acl]))
  const metadata = buildCombinedMetadata(topics, all.flatMap(listGroupsWithOffsets), source, [...acls.values()])

  const manifests = archives.map(({ manifest }) => manifest)
  const incomplete = manifests.flatMap((each) => each.incomplete)
  const inconsistent = new Map(manifests.flatMap((each) => each.inconsistent ?? []).map((each) => [each.what, each]))
  const manifest: ArchiveManifest = {
    ...newest.manifest,
    topics_count: topics.length,
    topics: topics.map(({ name }) => name),
    consumer_groups_count: metadata.groups.length,
    consumer_groups: metadata.groups.map(({ group }) => group),
    backup_size_bytes: sumBy(manifests, (each) => each.backup_size_bytes),
    status: incomplete.length === 0 ? 'complete' : 'incomplete',
    incomplete,
    partitions: manifests.flatMap(({ partitions }) => partitions),
    entries: manifests.every(({ entries }) => entries.length > 0) ? newest.manifest.entries : [],
    ...(inconsistent.size > 0 && { inconsistent: [...inconsistent.values()] }),
  }
  const digests = archives.map(({ backupManifest }) => backupManifest.manifest.sha256)
  const sha256 = createHash('sha256').update(digests.join()).digest('hex')
  const byTopic = new Map(archives.map((archive) => [archive.manifest.topics[0], archive]))
  return {
    ...newest,
    manifest,
    backupManifest: buildBackupManifest(manifest, [], { offset: 0, length: 0, bytes: 0, sha256 }),
    metadata: async () => metadata,
    segment: (row, ...request) => (byTopic.get(row.topic) ?? newest).segment(row, ...request),
  }
}
