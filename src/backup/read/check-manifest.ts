// Checks that a manifest is consistent, before kdr uses it or stores it: every byte of every part belongs to one entry,
// every segment belongs to one partition and is in order, and the metadata and the manifest file match.
//
// An archive consists of one or more files, called parts, in which each tar entry is a gzip member of its own.
import { createHash } from 'node:crypto'
import { compact, unique } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { splitChecksum, toCanonicalJson } from '../../model/formats/checksum.ts'
import { formatPartition } from '../../model/partitions.ts'
import { MIB } from '../../units.ts'
import { buildBackupManifest, parseBackupManifest, toManifestFileName } from '../format/backup-manifest.ts'
import {
  ArchiveDamageError,
  type ArchiveProblem,
  corruptArchiveError,
  createProblemList,
  formatArchiveProblem,
  toArchiveProblems,
} from '../format/errors.ts'
import { buildStoredMember, computeStoredMemberBytes } from '../format/gzip-member.ts'
import { computeMaxJsonBytes, computeMaxManifestBytes, parseJsonOrThrow } from '../format/json.ts'
import {
  buildTarEndBlocks,
  IDENTITY_ENTRY_PATH,
  METADATA_ENTRY_PATHS,
  parseSegmentPath,
  toPartFileName,
} from '../format/layout.ts'
import {
  type ArchiveManifest,
  type BackupManifest,
  type BackupMetadata,
  type GroupBackup,
  type HashedManifest,
  MANIFEST_ENTRY_PATH,
  type ManifestEntry,
  type PartitionBackup,
  type TopicBackup,
} from '../format/manifest.ts'
import { buildManifestIndex, buildPartitionIndex, type ManifestRowVisitor } from '../format/manifest-index.ts'
import { ArchiveManifestParser, parseBackupMetadata, validateGroupBackup } from '../format/manifest-json.ts'
import { ManifestTables } from '../format/manifest-tables.ts'

/**
 * The largest segment. A segment has up to 15 MiB, or a single batch, which brokers limit by socket.request.max.bytes
 * (100 MiB by default).
 */
const MAX_VALID_SEGMENT_BYTES = 256 * MIB

/** The length of the last gzip member of every part, which has the end of the tar. */
export const PART_END_BYTES = computeStoredMemberBytes(buildTarEndBlocks().length)

/** Builds that member. As a constant, its checksum would make every diagnosis load a native library. */
export const buildPartEnd = (): Buffer => Buffer.concat([...buildStoredMember([buildTarEndBlocks()])])

/** After this many problems, kdr says only how many more there are. */
const MAX_ROW_PROBLEMS = 100

/**
 * Creates a checker for the positions of the entries, and for the order and the sums of the segments. Pass all rows to
 * its `visitor`, then call `end`.
 */
const createRowChecker = ({ parts, manifest: final }: BackupManifest, { partitions, encryption }: ArchiveManifest) => {
  const { add: report, summarize } = createProblemList(MAX_ROW_PROBLEMS)
  /** Where the entries of each part end so far. */
  const partEnds = new Map<number, number>()
  let lastPart = 1
  /** The last offset, the records and the bytes of the segments of each partition. */
  const lastOffsets = new BigInt64Array(partitions.length).fill(-1n)
  const [recordSums, byteSums] = [new Float64Array(partitions.length), new Float64Array(partitions.length)]

  /** Checks that a gzip member begins where the one before it ends. */
  const checkPosition = ({
    part,
    path,
    offset,
    length,
  }: Pick<ManifestEntry, 'part' | 'path' | 'offset' | 'length'>): void => {
    const end = partEnds.get(part)
    // Every part begins with a provisional copy of the manifest, which is not among the entries. So no entry can be at
    // 0.
    if (end === undefined && offset === 0)
      report(`${parts[part - 1]?.name} does not begin with its provisional manifest`)
    if (end !== undefined && offset !== end)
      report(`${path} should begin at byte ${end} of ${parts[part - 1]?.name}, not at ${offset}`)
    partEnds.set(part, offset + length)
  }

  const visitor: ManifestRowVisitor = {
    partition: ({ topic, partition, start, end }) => {
      if (BigInt(start) > BigInt(end)) report(`the end of ${topic}-${partition} is before its start`)
    },
    entry: (entry, name) => {
      const { path, part, length, bytes, encrypted } = entry
      if (part < lastPart) report(`${path} is listed after the entries of a later part`)
      if (part > parts.length) report(`${path} should be in part ${part}, but there are only ${parts.length}`)
      else checkPosition(entry)
      lastPart = Math.max(lastPart, part)
      // `segmentPath` is null for a metadata entry, which is JSON.
      if (name === null ? bytes > computeMaxJsonBytes(length) : bytes > MAX_VALID_SEGMENT_BYTES)
        report(`${path} is too large: ${bytes} bytes`)
      if (encrypted !== (encryption !== null && path !== IDENTITY_ENTRY_PATH))
        report(`${path} is marked as ${encrypted ? '' : 'not '}encrypted, which does not match the backup`)
    },
    segment: ({ path, baseOffset, lastOffset, records, bytes }, entry, at) => {
      const [first, last] = [BigInt(baseOffset), BigInt(lastOffset)]
      if (parseSegmentPath(path)?.baseOffset !== first)
        report(`${path} is listed with offset ${baseOffset}, which does not match its path`)
      // A segment that is neither compressed (no `.gz` or `.zst`) nor encrypted has the same size as its entry.
      if (path.endsWith('.seg') && !entry.encrypted && entry.bytes !== bytes)
        report(`${path} has two sizes in the manifest`)
      if (bytes > MAX_VALID_SEGMENT_BYTES) report(`${path} is too large: ${bytes} bytes`)
      if (first <= (lastOffsets[at] as bigint) || last < first) report(`${path} is out of order`)
      lastOffsets[at] = last
      recordSums[at] = (recordSums[at] as number) + records
      byteSums[at] = (byteSums[at] as number) + bytes
    },
  }

  /** Returns all problems, one line each. */
  const end = (): readonly string[] => {
    checkPosition({ part: parts.length, path: 'the manifest', ...final })
    for (const [index, { name, bytes }] of parts.entries()) {
      const end = partEnds.get(index + 1)
      // A part without entries is fine. One of several writers did not need it, so it has only the provisional manifest
      // with which every part begins.
      if (end !== undefined && end + PART_END_BYTES !== bytes)
        report(`${name} should have ${bytes} bytes, but its entries end at byte ${end}`)
    }

    for (const [at, { topic, partition, end, records, bytes }] of partitions.entries()) {
      const name = `${topic}-${partition}`
      if (records !== recordSums[at]) report(`the segments of ${name} do not have as many records as the partition`)
      if (bytes !== byteSums[at]) report(`the segments of ${name} do not have as many bytes as the partition`)
      if ((lastOffsets[at] as bigint) >= BigInt(end)) report(`the segments of ${name} end after the partition`)
    }
    return summarize((text) => text)
  }
  return { visitor, end }
}

/** Returns the fields of the manifest file that contradict the manifest in the archive, or that kdr did not write. */
const findManifestFileProblems = (
  text: string | null,
  backupManifest: BackupManifest,
  manifest: ArchiveManifest,
): string[] => {
  const expectedFields: Readonly<Record<string, unknown>> = {
    ...buildBackupManifest(manifest, backupManifest.parts, backupManifest.manifest),
  }
  const differing = Object.entries(backupManifest).flatMap(([key, value]) =>
    JSON.stringify(value) === JSON.stringify(expectedFields[key]) ? [] : [key],
  )
  if (differing.length > 0) return [`it differs from the manifest in the archive: ${differing.join(', ')}`]
  if (text === null) return []
  const { content } = splitChecksum(
    parseJsonOrThrow(text, (what) => corruptArchiveError({ where: toManifestFileName(backupManifest.name), what })),
  )
  return toCanonicalJson(content) === toCanonicalJson(backupManifest) ? [] : ['it has fields that kdr did not write']
}

/** Returns the problems with the names of a backup and its parts. This needs only the manifest file. */
export const findBackupNameProblems = (backupManifest: BackupManifest, name: string): readonly string[] =>
  compact([
    backupManifest.name !== name && `it belongs to ${backupManifest.name}`,
    ...backupManifest.parts.flatMap((part, index) =>
      part.name === toPartFileName(name, index + 1) ? [] : [`${part.name} is not a part of ${name}`],
    ),
  ])

const nameManifests = ({ name, parts }: BackupManifest) => ({
  file: toManifestFileName(name),
  inArchive: `${parts.at(-1)?.name}: ${MANIFEST_ENTRY_PATH}`,
})

/**
 * Checks both manifests and builds the index of the entries. `text` is that of the manifest file, or null if
 * only a listing has its fields. `where` names the two manifests in the problems. The index goes into `tables`.
 */
export const checkManifestConsistency = (
  text: string | null,
  backupManifest: BackupManifest,
  manifest: ArchiveManifest,
  { where = nameManifests(backupManifest), tables = new ManifestTables() } = {},
) => {
  const checks = createRowChecker(backupManifest, manifest)
  const index = buildManifestIndex(manifest, checks.visitor, tables)
  const inArchive = compact([
    manifest.status === 'in-progress' && 'it is the manifest of an unfinished archive',
    backupManifest.manifest.bytes > computeMaxManifestBytes(backupManifest.manifest.length) &&
      'its size is not plausible for a compressed manifest',
    manifest.topics_count !== manifest.topics.length && 'its number of topics is wrong',
    manifest.consumer_groups_count !== manifest.consumer_groups.length && 'its number of groups is wrong',
    ...checks.end(),
    ...index.problems,
  ])

  const inFile = findManifestFileProblems(text, backupManifest, manifest)
  return {
    index,
    problems: [...toArchiveProblems(where.file, inFile), ...toArchiveProblems(where.inArchive, inArchive)],
  }
}

// The checks below compare the three lists of topics in an archive: the names in the manifest, the manifest's
// partitions, and metadata/topics.json, which a restore uses. If one list lacked a topic, a restore would silently
// leave it out.

/** The most problems to report in full. After them comes the number of the others. */
const MAX_METADATA_PROBLEMS = 20

/** The partitions of a topic in the manifest. */
interface TopicPartitionSummary {
  count: number
  highest: number
  readonly id: string | null
  /** The first partition whose topic id differs from `id`, or null if all agree. */
  other: PartitionBackup | null
}

const summarizePartitionsByTopic = (
  partitions: readonly PartitionBackup[],
): ReadonlyMap<string, TopicPartitionSummary> => {
  const topics = new Map<string, TopicPartitionSummary>()
  for (const row of partitions) {
    const rows = topics.get(row.topic) ?? { count: 0, highest: -1, id: row.topicId, other: null }
    rows.count += 1
    rows.highest = Math.max(rows.highest, row.partition)
    if (row.topicId !== rows.id) rows.other ??= row
    topics.set(row.topic, rows)
  }
  return topics
}

/** Returns the contradiction between a topic and its partitions in the manifest, or null if there is none. */
const findTopicContradiction = (
  { name, id, partitions }: TopicBackup,
  rows: TopicPartitionSummary | undefined,
): string | null => {
  if (rows === undefined) return `the manifest has no partition of ${name}`
  if (rows.count !== partitions || rows.highest >= partitions)
    return `${name} should have ${partitions} partitions, but the manifest has ${rows.count}`
  // If even the topic's first row has another id, partition 0 is the one to report.
  const other = rows.id === id ? rows.other : { partition: 0, topicId: rows.id }
  return other === null
    ? null
    : `${name} has the id ${id ?? 'none'}, but its partition ${other.partition} has ${other.topicId ?? 'none'}`
}

/** Describes the groups with an offset in a partition that the manifest does not have. */
const findStrayGroupOffsets = ({ groups }: BackupMetadata, partitions: readonly PartitionBackup[]): string[] => {
  const partitionIndex = buildPartitionIndex(partitions)
  return groups.flatMap(({ group, offsets }) => {
    const at = offsets.find((row) => partitionIndex.indexOf(row) < 0)
    return at === undefined
      ? []
      : [`group ${group} has an offset in ${formatPartition(at)}, which is not in the manifest`]
  })
}

/** Lists the groups that the manifest names but whose offsets are missing. A restore would leave them out. */
export const findGroupsWithoutOffsets = (
  { consumer_groups: named }: ArchiveManifest,
  { groups }: BackupMetadata,
): readonly string[] => {
  const kept = new Set(groups.map(({ group }) => group))
  return named.filter((group) => !kept.has(group))
}

/** Returns the contradictions between the metadata and the manifest of an archive. Any of them rules out a restore. */
export const findMetadataProblems = (
  manifest: ArchiveManifest,
  metadata: BackupMetadata,
): readonly ArchiveProblem[] => {
  const rows = summarizePartitionsByTopic(manifest.partitions)
  const described = new Set(metadata.topics.map(({ name }) => name))
  const named = new Set(manifest.topics)
  const topics = compact([
    described.size < metadata.topics.length && 'it lists a topic twice',
    ...unique([...named, ...rows.keys()]).map(
      (topic) => !described.has(topic) && `it lacks ${topic}, which is in the manifest`,
    ),
    ...metadata.topics.map((topic) =>
      named.has(topic.name)
        ? findTopicContradiction(topic, rows.get(topic.name))
        : `the manifest does not have ${topic.name}`,
    ),
  ])

  const problems = [
    ...toArchiveProblems(`${manifest.name}: ${METADATA_ENTRY_PATHS.topics}`, topics),
    ...toArchiveProblems(
      `${manifest.name}: ${METADATA_ENTRY_PATHS.groups}`,
      findStrayGroupOffsets(metadata, manifest.partitions),
    ),
  ]
  if (problems.length <= MAX_METADATA_PROBLEMS) return problems

  return [
    ...problems.slice(0, MAX_METADATA_PROBLEMS),
    { what: `${problems.length - MAX_METADATA_PROBLEMS} more problems`, where: manifest.name },
  ]
}

// Checks a new archive with kdr's own reader before kdr finishes the backup. So the operator learns about an unreadable
// backup while the records still exist, not during a restore.

/** The error for a new backup that kdr's own reader rejects. */
export class UnreadableArchiveError extends KdrError {
  readonly why: string

  constructor(name: string, why: string, cause?: unknown) {
    super(`kdr deleted the new backup ${name} because it could not read it again: ${why}`, {
      code: 'archive-unreadable',
      hint: 'back up fewer topics at a time with --topic, or report this to the developers of kdr',
      cause,
    })
    this.why = why
  }
}

/** The largest tar entry. The size field of a tar header has 33 bits. */
const MAX_TAR_ENTRY_BYTES = 8 * 2 ** 30 - 1

/** Reads the text of a manifest before kdr stores it. Throws `archive-unreadable`. */
export const readBackNewManifest = async (name: string, text: Iterable<Buffer>): Promise<HashedManifest> => {
  const reader = new ArchiveManifestParser('its manifest')
  const digest = createHash('sha256')
  let bytes = 0

  try {
    for (const piece of text) {
      reader.push(piece)
      digest.update(piece)
      bytes += piece.length
      // Let other work run between the pieces. Reading a large manifest takes a minute, and the uploads must go on
      // meanwhile.
      await new Promise(setImmediate)
    }
    if (bytes > MAX_TAR_ENTRY_BYTES)
      throw new ArchiveDamageError(`its manifest has ${bytes} bytes, but kdr reads at most ${MAX_TAR_ENTRY_BYTES}`)
    const manifest = reader.end()
    return { manifest, bytes, sha256: digest.digest('hex') }
  } catch (error) {
    throw new UnreadableArchiveError(name, errorMessage(error), error)
  }
}

/** Checks the text of the manifest file before kdr stores it. Throws `archive-unreadable`. */
export const checkNewManifestFile = (name: string, text: string, own: HashedManifest): void => {
  const where = { file: 'its backup manifest', inArchive: 'its manifest' }
  try {
    const [problem] = checkManifestConsistency(text, parseBackupManifest(text, where.file), own.manifest, {
      where,
    }).problems
    if (problem !== undefined) throw new UnreadableArchiveError(name, formatArchiveProblem(problem))
  } catch (error) {
    throw error instanceof UnreadableArchiveError ? error : new UnreadableArchiveError(name, errorMessage(error), error)
  }
}

/** Checks that kdr's reader accepts the metadata of a new backup. Throws `archive-unreadable`. */
export const checkNewMetadata = (
  name: string,
  metadata: Omit<BackupMetadata, 'groups'>,
  groups: Iterable<GroupBackup>,
): void => {
  try {
    const texts = Object.fromEntries(
      Object.entries({ ...metadata, groups: [] }).map(([key, value]) => [key, JSON.stringify(value)]),
    )
    parseBackupMetadata(texts as Record<keyof BackupMetadata, string>, 'its')
    for (const group of groups) validateGroupBackup(group, `its metadata: group ${group.group}`)
  } catch (error) {
    throw new UnreadableArchiveError(name, errorMessage(error), error)
  }
}
