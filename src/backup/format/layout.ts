// The layout of a backup's tar archive: the names of its parts and entries, and the tar header of each entry. The
// reader accepts only the names that the writer uses.
//
// An entry is one file inside the tar archive of a backup. A segment is an entry of the archive with a few MiB of one
// partition's record batches.
import { parseInstant, TAR_BLOCK_BYTES } from '../../units.ts'
import type { ArchiveManifest, BackupMetadata } from './manifest.ts'

/** Returns the file name of a part. Parts count from 1: `<name>.tar.gz`, `<name>.part-2.tar.gz`. */
export const toPartFileName = (name: string, part = 1): string =>
  part === 1 ? `${name}.tar.gz` : `${name}.part-${part}.tar.gz`
export const PART_SUFFIX_PATTERN = /(?:\.part-(\d+))?\.tar\.gz$/

/** Matches the allowed names of backups. An archive's file name is such a name followed by `.tar.gz`. */
export const BACKUP_NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._-]{0,199}$/

/**
 * Matches the files of a merged archive, which joins several backups. Only their names have a number after the time.
 */
export const MERGED_FILE_PATTERN =
  /^(?:full|incremental)_backup_\d{8}_\d{6}(?:\d{3})?_\d+(?:\.part-\d+)?(?:\.tar\.gz|\.manifest\.json)$/

export const ARCHIVE_TOPIC_PATTERN = /^(?!\.{1,2}$)[A-Za-z0-9._-]{1,249}$/

/**
 * Returns a path such as `data/orders/0/00000000000000000042.seg`. The writer appends the codec of compressed content,
 * so the path of the entry may be longer.
 */
export const buildSegmentPath = (topic: string, partition: number, baseOffset: bigint): string =>
  `data/${topic}/${partition}/${String(baseOffset).padStart(20, '0')}.seg`

/** The path of the entry for each field of the backup's metadata. */
export const METADATA_ENTRY_PATHS: Readonly<Record<keyof BackupMetadata, string>> = {
  topics: 'metadata/topics.json',
  acls: 'metadata/acls.json',
  quotas: 'metadata/quotas.json',
  scramUsers: 'metadata/scram-users.json',
  brokerSettings: 'metadata/broker-settings.json',
  groups: 'metadata/groups.json',
  schemas: 'metadata/schemas.json',
  inheritedSettings: 'metadata/inherited-settings.json',
  shareGroups: 'metadata/share-groups.json',
  clientSettings: 'metadata/client-settings.json',
  delegationTokens: 'metadata/delegation-tokens.json',
  excludedTopics: 'metadata/excluded-topics.json',
  featureLevels: 'metadata/feature-levels.json',
  runningServices: 'metadata/running-services.json',
  projectFolder: 'metadata/project-folder.json',
  deployedNodes: 'metadata/deployed-nodes.json',
  deployment: 'metadata/deployment.json',
}

/**
 * The entry with the time at which kdr chose the backup's cut. Archives of an older kdr, which did not do that, lack
 * this entry.
 */
export const CUT_ENTRY_PATH = 'metadata/cut.json'

/**
 * The entry with the private key that decrypts this archive's other entries. That key is itself encrypted with the
 * user's passphrase.
 */
export const IDENTITY_ENTRY_PATH = 'metadata/identity.age'

/**
 * Returns the path by which kdr asks for an entry of `metadata/`. In the tar, the path has the ending `.gz` if kdr has
 * compressed the content before it encrypted it.
 */
export const toContentPath = (path: string): string => (path.endsWith('.json.gz') ? path.slice(0, -'.gz'.length) : path)

export const findMetadataEntry = ({ entries }: ArchiveManifest, path: string) =>
  entries.find((entry) => toContentPath(entry.path) === path)

/** Returns the entries of `metadata/` for these parts of the metadata. */
export const buildMetadataEntries = (
  metadata: Partial<BackupMetadata>,
): readonly { readonly path: string; readonly content: Buffer }[] =>
  (Object.keys(METADATA_ENTRY_PATHS) as (keyof BackupMetadata)[])
    .filter((key) => metadata[key] !== undefined)
    .map((key) => ({
      path: METADATA_ENTRY_PATHS[key],
      content: Buffer.from(`${JSON.stringify(metadata[key], null, 1)}\n`),
    }))

const SEGMENT_PATH_PATTERN = /^data\/([^/]+)\/(0|[1-9]\d{0,9})\/(\d{20})\.seg(?:\.(zst|gz))?$/

export interface ParsedSegmentPath {
  readonly topic: string
  readonly partition: number
  readonly baseOffset: bigint
  readonly codec: 'zst' | 'gz' | null
}

const matchSegmentPath = (path: string): ParsedSegmentPath | null => {
  const [, topic = '', partition, offset = '', codec] = SEGMENT_PATH_PATTERN.exec(path) ?? []
  if (partition === undefined || !ARCHIVE_TOPIC_PATTERN.test(topic)) return null
  return {
    topic,
    partition: Number(partition),
    baseOffset: BigInt(offset),
    codec: codec === 'zst' || codec === 'gz' ? codec : null,
  }
}

/** A cache of one item: several checks in a row ask for the same path, and a manifest can have millions. */
let lastParsedPath: { readonly path: string; readonly name: ParsedSegmentPath | null } = { path: '', name: null }

/** Returns the parts of a segment's path, or null for any other path, and for topic names that Kafka does not allow. */
export const parseSegmentPath = (path: string): ParsedSegmentPath | null => {
  if (path !== lastParsedPath.path) lastParsedPath = { path, name: matchSegmentPath(path) }
  return lastParsedPath.name
}

/**
 * Returns whether this is a valid path for a metadata entry or a segment. The path of the manifest is not among them.
 */
export const isArchiveEntryPath = (path: string): boolean =>
  /^metadata\/[a-z0-9-]{1,60}\.(?:json|json\.gz|age)$/.test(path) || parseSegmentPath(path) !== null

// The tar header of an entry: one ustar header, with a pax header before it if the path is too long. kdr writes it in
// only one way, so that a reader can compare bytes and does not have to trust parsed values.

const NAME_FIELD_BYTES = 100
const PREFIX_FIELD_BYTES = 155

/** Returns the time in the headers of a backup with this date, in seconds. */
export const toTarMtime = (date: string): number => Math.floor(parseInstant(date) / 1000)

export const computeTarPadding = (bytes: number): number =>
  (TAR_BLOCK_BYTES - (bytes % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES

/** Returns the end of a tar: two blocks of zeros. */
export const buildTarEndBlocks = (): Buffer => Buffer.alloc(2 * TAR_BLOCK_BYTES)

const formatOctal = (value: number, width: number): string => `${value.toString(8).padStart(width - 1, '0')}\0`

const CHECKSUM_OFFSET = 148

/** Sums up the bytes of a tar header. As tar defines it, the 8 bytes of the checksum itself count as blanks. */
const computeHeaderChecksum = (block: Buffer): number => {
  let sum = 0
  for (let at = 0; at < TAR_BLOCK_BYTES; at += 1)
    sum += at >= CHECKSUM_OFFSET && at < CHECKSUM_OFFSET + 8 ? 0x20 : (block[at] ?? 0)
  return sum
}

/**
 * Builds one header block. The numbers are the positions of the fields in the ustar format. The `type` is '0' for a
 * file and 'x' for a pax header.
 */
const buildUstarHeader = (name: string, prefix: string, bytes: number, mtime: number, type: '0' | 'x'): Buffer => {
  const block = Buffer.alloc(TAR_BLOCK_BYTES)
  block.write(name, 0, NAME_FIELD_BYTES, 'latin1')
  const modeAndOwner = `${formatOctal(0o644, 8)}${formatOctal(0, 8)}${formatOctal(0, 8)}`
  block.write(`${modeAndOwner}${formatOctal(bytes, 12)}${formatOctal(mtime, 12)}`, 100, 'latin1')
  block.write(type, 156, 'latin1')
  block.write('ustar\x0000', 257, 'latin1')
  block.write(`${formatOctal(0, 8)}${formatOctal(0, 8)}`, 329, 'latin1')
  block.write(prefix, 345, PREFIX_FIELD_BYTES, 'latin1')
  block.write(`${computeHeaderChecksum(block).toString(8).padStart(6, '0')}\0 `, CHECKSUM_OFFSET, 'latin1')
  return block
}

/** Splits a path into the name and the prefix of a ustar header. Returns null if it does not fit. */
const splitUstarPath = (path: string): { readonly name: string; readonly prefix: string } | null => {
  if (path.length <= NAME_FIELD_BYTES) return { name: path, prefix: '' }
  for (let at = path.indexOf('/'); at > 0 && at <= PREFIX_FIELD_BYTES; at = path.indexOf('/', at + 1)) {
    if (path.length - at - 1 <= NAME_FIELD_BYTES) return { prefix: path.slice(0, at), name: path.slice(at + 1) }
  }
  return null
}

/** Builds the pax record `length path=…\n`. The length includes its own digits. */
const buildPaxRecord = (path: string): Buffer => {
  const rest = ` path=${path}\n`
  let length = rest.length
  while (String(length).length + rest.length !== length) length = String(length).length + rest.length
  return Buffer.from(`${length}${rest}`, 'latin1')
}

/** Builds the header of an entry. `mtime` is in seconds. The path must be ASCII, as all entry paths are. */
export const buildTarHeader = (path: string, bytes: number, mtime: number): Buffer => {
  const fits = splitUstarPath(path)
  if (fits !== null) return buildUstarHeader(fits.name, fits.prefix, bytes, mtime, '0')
  const record = buildPaxRecord(path)
  return Buffer.concat([
    buildUstarHeader('pax-header', '', record.length, mtime, 'x'),
    record,
    Buffer.alloc(computeTarPadding(record.length)),
    buildUstarHeader(path.slice(0, NAME_FIELD_BYTES), '', bytes, mtime, '0'),
  ])
}

export const computeTarHeaderBytes = (path: string): number =>
  splitUstarPath(path) === null ? buildTarHeader(path, 0, 0).length : TAR_BLOCK_BYTES

/** Returns the length of header, content and padding. */
export const computeTarEntryBytes = (path: string, bytes: number): number =>
  computeTarHeaderBytes(path) + bytes + computeTarPadding(bytes)

const readTextField = (block: Buffer, from: number, length: number): string => {
  const field = block.subarray(from, from + length)
  const end = field.indexOf(0)
  return field.toString('latin1', 0, end < 0 ? length : end)
}

/**
 * Returns the content size in a tar header, or null if the header is not for `path`. It is used for the manifest, which
 * lists the sizes of all other entries but not its own.
 */
export const readTarEntrySize = (block: Buffer, path: string): number | null => {
  const bytes = Number.parseInt(readTextField(block, 124, 12), 8)
  return readTextField(block, 0, NAME_FIELD_BYTES) === path && Number.isSafeInteger(bytes) ? bytes : null
}

const ENTRY_TYPE_LABELS: Readonly<Record<string, string>> = {
  '1': 'a hard link',
  '2': 'a symbolic link',
  '3': 'a device',
  '4': 'a device',
  '5': 'a folder',
  '6': 'a pipe',
}

/** Returns how `found` differs from the header that `buildTarHeader` builds, or null if they are the same. */
export const findTarHeaderProblem = (found: Buffer, path: string, bytes: number, mtime: number): string | null => {
  const expected = buildTarHeader(path, bytes, mtime)
  if (found.subarray(0, expected.length).equals(expected)) return null

  const block = found.subarray(expected.length - TAR_BLOCK_BYTES, expected.length)
  if (block.length < TAR_BLOCK_BYTES || readTextField(block, 257, 5) !== 'ustar') return 'its tar header is invalid'
  if (Number.parseInt(readTextField(block, CHECKSUM_OFFSET, 8), 8) !== computeHeaderChecksum(block))
    return 'the checksum of its tar header is wrong'

  const type = ENTRY_TYPE_LABELS[readTextField(block, 156, 1)]
  if (type !== undefined) return `it is ${type} in the tar`

  const prefix = readTextField(block, 345, PREFIX_FIELD_BYTES)
  const name = `${prefix === '' ? '' : `${prefix}/`}${readTextField(block, 0, NAME_FIELD_BYTES)}`
  if (expected.length === TAR_BLOCK_BYTES && name !== path) return `${JSON.stringify(name)} is in its place`

  const size = Number.parseInt(readTextField(block, 124, 12), 8)
  if (size !== bytes) return `its tar header says ${size} bytes; the manifest says ${bytes}`
  return 'its tar header differs from the one that kdr writes'
}

/** The names of the backups that kdr protect writes, and of their files. */
export const PROTECT_NAME_PATTERN = /^(?:full|incremental)_backup_\d{8}_\d{9}(?:$|[._])/
