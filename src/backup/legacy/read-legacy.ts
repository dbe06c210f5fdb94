// Reads the archives of kafka-backup-script.sh, the old script that kdr replaces. They have the records only as text,
// so a restore loses data, which the operator must accept first. One gzip stream covers the whole tar, so kdr cannot
// jump to an entry, and reads the archive as a stream. It accepts only folders and regular files below one folder,
// which has the name that the script gave to the backup.
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import * as v from 'valibot'
import { compact, unique } from '../../collections.ts'
import { errorCode, KdrError } from '../../errors.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { formatInstant, MIB, parseInstant, TAR_BLOCK_BYTES } from '../../units.ts'
import { ArchiveDamageError, addDamageLocation } from '../format/errors.ts'
import { ARCHIVE_TOPIC_PATTERN, computeTarPadding } from '../format/layout.ts'
import type { GroupBackup, TopicBackup } from '../format/manifest.ts'
import { parseBackupNameTime } from '../read/latest-backup.ts'
import { findLegacyFile } from './find-archives.ts'
import { type LegacyRecord, parseConsoleRecords, parseLegacyGroup, parseLegacyTopic } from './tool-output.ts'

interface LegacyTarEntry {
  readonly folder: string
  /** The path below the archive's folder. */
  readonly path: string
  readonly size: number
  /** Returns the content. kdr skips the part that the caller does not read. */
  content(): AsyncGenerator<Buffer>
}

const MAX_NAME_BYTES = 4096

/** Matches the start of a path in the archive, and captures the folder that the script has named after the backup. */
const LEGACY_FOLDER_PATTERN = /^(?:\.\/)?((?:full|incremental)_backup_\d{8}_\d{6})(?:\/|$)/

/**
 * Decompresses a gzip stream. Callers may keep the chunks: zlib allocates a new one each time. Throws
 * ArchiveDamageError.
 */
async function* gunzipStream(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const gunzip = createGunzip()
  // zlib keeps its input for a while, but the store reuses that memory, so this copies it.
  const copies = async function* (): AsyncGenerator<Buffer> {
    for await (const chunk of source) yield Buffer.from(chunk)
  }

  void suppressUnhandledRejection(pipeline(copies, gunzip))
  try {
    for await (const chunk of gunzip) yield chunk as Buffer
  } catch (error) {
    throw errorCode(error)?.startsWith('Z_') === true
      ? new ArchiveDamageError('it is cut off or corrupted: its gzip stream ends in an error')
      : error
  }
}

const concatStream = async (source: AsyncIterable<Buffer>): Promise<Buffer> => {
  const parts: Buffer[] = []
  for await (const part of source) parts.push(part)
  return Buffer.concat(parts)
}

/** Returns functions that read a given number of bytes from a stream. */
const createByteReader = (source: AsyncIterable<Buffer>) => {
  const chunks = source[Symbol.asyncIterator]()
  let buffered: Buffer = Buffer.alloc(0)

  /** Returns between 1 and `length` bytes, or none at the end. */
  const some = async (length: number): Promise<Buffer> => {
    while (buffered.length === 0) {
      const next = await chunks.next()
      if (next.done === true) return Buffer.alloc(0)
      buffered = next.value
    }
    const part = buffered.subarray(0, length)
    buffered = buffered.subarray(part.length)
    return part
  }

  /** Reads from the stream until `rest.bytes` is 0. */
  async function* pieces(rest: { bytes: number }): AsyncGenerator<Buffer> {
    while (rest.bytes > 0) {
      const part = await some(rest.bytes)
      if (part.length === 0) throw new ArchiveDamageError('it is cut off')
      rest.bytes -= part.length
      yield part
    }
  }

  return {
    some,
    pieces,
    exactly: (bytes: number) => concatStream(pieces({ bytes })),
    end: async () => void (await chunks.return?.()),
  }
}

/** Returns the name of the next entry from a GNU or pax entry, which holds names too long for a tar header. */
const parseLongName = (type: string, content: Buffer): string | null => {
  if (type === 'NextFileHasLongPath' || type === 'OldGnuLongPath') return content.toString('utf8').replace(/\0.*$/s, '')
  return /(?:^|\n)\d+ path=([^\n]*)\n/.exec(content.toString('utf8'))?.[1] ?? null
}

/** Returns the path of a file below `folder`, or null for a folder. Throws ArchiveDamageError for anything else. */
const resolveEntryPath = (path: string, type: string, folder: string | undefined): string | null => {
  const plain = path.replace(/^\.\//, '').replace(/\/$/, '')
  if (
    plain !== '.' &&
    (plain.startsWith('/') || plain.includes('\\') || plain.split('/').some((part) => part === '..' || part === ''))
  )
    throw new ArchiveDamageError(`it has an entry with the path ${JSON.stringify(path)}`)
  if (type === 'Directory') return null
  if (type !== 'File' && type !== 'OldFile')
    throw new ArchiveDamageError(`its entry ${JSON.stringify(path)} is a ${type}`)
  if (folder === undefined || !plain.startsWith(`${folder}/`))
    throw new ArchiveDamageError(`its entry ${JSON.stringify(path)} is outside of ${folder ?? "the backup's folder"}`)
  return plain.slice(folder.length + 1)
}

const META_ENTRY_TYPES = new Set([
  'NextFileHasLongPath',
  'OldGnuLongPath',
  'ExtendedHeader',
  'OldExtendedHeader',
  'GlobalExtendedHeader',
])

/** Parses one tar header. Throws ArchiveDamageError for an invalid header. */
const parseTarHeader = (
  block: Buffer,
  Header: typeof import('tar/core').Header,
): { readonly path: string; readonly size: number; readonly type: string } => {
  try {
    const { size = 0, path = '', type, cksumValid } = new Header(block)
    if (cksumValid && Number.isSafeInteger(size) && size >= 0) return { path, size, type }
  } catch {
    // The tar library throws if the header has a size above 2^53. That counts as an invalid header too.
  }
  throw new ArchiveDamageError('it is not a tar, or one of its headers is corrupted')
}

/**
 * Yields the files, in the order of the tar. The caller must read each one before it asks for the next. Throws
 * ArchiveDamageError.
 */
async function* readLegacyTarFiles(
  store: BackupStoreReader,
  file: string,
  signal: AbortSignal,
): AsyncGenerator<LegacyTarEntry> {
  const { Header } = await import('tar/core')
  const reader = createByteReader(gunzipStream(store.stream(file, null, signal)))
  let pendingName: string | null = null
  let folder: string | undefined

  try {
    for (;;) {
      const block = await reader.exactly(TAR_BLOCK_BYTES)
      if (block.every((byte) => byte === 0)) {
        // gzip reports damage only at the end of the stream, so kdr reads to the end.
        while ((await reader.some(MIB)).length > 0);
        return
      }
      const { size, path, type } = parseTarHeader(block, Header)
      if (META_ENTRY_TYPES.has(type)) {
        if (size > MAX_NAME_BYTES) throw new ArchiveDamageError('a name in it is too long')
        const content = (await reader.exactly(size + computeTarPadding(size))).subarray(0, size)
        if (type !== 'GlobalExtendedHeader') pendingName = parseLongName(type, content) ?? pendingName
        continue
      }
      folder ??= LEGACY_FOLDER_PATTERN.exec(pendingName ?? path)?.[1]
      const relativePath = resolveEntryPath(pendingName ?? path, type, folder)
      pendingName = null
      const rest = { bytes: size }
      const content = () => reader.pieces(rest)
      if (relativePath !== null && folder !== undefined) yield { folder, path: relativePath, size, content }
      for await (const _ of content()) {
        // Skips the rest of the content.
      }
      await reader.exactly(computeTarPadding(size))
    }
  } finally {
    await reader.end()
  }
}

export const LEGACY_LOSS_WARNING =
  'it has only the text of the console consumer: no headers, no binary values, no difference between null and the ' +
  'text "null", values cut at line ends, and at most 100,000 records of each topic'

/** The size limit for a text file that describes a topic or a group. */
const MAX_LEGACY_TEXT_BYTES = 16 * MIB
/**
 * Returns whether the size that a tar header claims for a file of records is plausible for an archive of this size. The
 * file is already compressed, so the archive cannot have shrunk it much. A far larger size would be an attempt to fill
 * kdr's memory.
 */
const isPlausibleSize = (size: number, archiveBytes: number): boolean => size <= MIB + archiveBytes * 16

const legacyManifestSchema = v.object({
  backup_date: v.string(),
  backup_type: v.picklist(['full', 'incremental']),
  since_timestamp: v.optional(v.union([v.string(), v.number()])),
  kafka_brokers: v.optional(v.string(), ''),
  topics: v.optional(v.array(v.string()), []),
  consumer_groups: v.optional(v.array(v.string()), []),
})

type LegacyManifest = v.InferOutput<typeof legacyManifestSchema>

export interface LegacyBackup {
  readonly name: string
  /** The archive's file in the store. */
  readonly file: string
  readonly bytes: number
  readonly manifest: LegacyManifest
  readonly topics: readonly TopicBackup[]
  readonly groups: readonly GroupBackup[]
  /** The topics with records. */
  readonly withRecords: readonly string[]
  /** The parts that kdr could not read, one line each. */
  readonly unreadable: readonly string[]
}

const readLegacyText = async (content: AsyncIterable<Buffer>, size: number): Promise<string> => {
  if (size > MAX_LEGACY_TEXT_BYTES) throw new ArchiveDamageError(`it has a text of ${size} bytes`)
  return (await concatStream(content)).toString('utf8')
}

const parseLegacyManifest = (text: string): LegacyManifest => {
  try {
    return v.parse(legacyManifestSchema, JSON.parse(text))
  } catch {
    throw new ArchiveDamageError('its manifest is unreadable')
  }
}

const isManifestPath = (path: string): boolean =>
  path === 'backup-manifest.json' || path === 'incremental-manifest.json'

/**
 * Returns the date of a manifest as an instant's text, or as it stands if kdr cannot read it. The script wrote its
 * host's local time without the zone, and kdr reads that as UTC.
 */
export const formatLegacyDate = (written: string): string => {
  const at = /^\d{8}_\d{6}$/.test(written) ? parseBackupNameTime(`_${written}`) : parseInstant(written)
  return Number.isNaN(at) ? written : formatInstant(at)
}

/** A listing shows the date in whole seconds, as the script wrote it. */
const formatListedDate = (written: string): string => formatLegacyDate(written).replace('.000Z', 'Z')

interface LegacySummary {
  readonly type: LegacyManifest['backup_type']
  readonly date: string
}

/** The manifest may stand anywhere in the tar. A listing reads at most this much of each archive to find it. */
const MANIFEST_SEARCH_BYTES = 8 * MIB

/**
 * Returns the type and the date of an archive of the old script, or null for any other file. They come from its
 * manifest. If that is far from the start or damaged, the name of the folder stands in, which the script made from the
 * same values. Throws the store's errors.
 */
export const summarizeLegacyFile = async (
  store: BackupStoreReader,
  { name }: StoredObject,
  signal: AbortSignal,
  searchBytes = MANIFEST_SEARCH_BYTES,
): Promise<LegacySummary | null> => {
  let summary: LegacySummary | null = null
  let bytesLeft = searchBytes
  try {
    // The reader accepts only files below the script's folder, so one file is proof enough.
    for await (const { folder, path, size, content } of readLegacyTarFiles(store, name, signal)) {
      summary = { type: folder.startsWith('full') ? 'full' : 'incremental', date: formatListedDate(folder.slice(-15)) }
      bytesLeft -= TAR_BLOCK_BYTES + size
      if (bytesLeft < 0) break
      if (!isManifestPath(path)) continue
      const manifest = parseLegacyManifest(await readLegacyText(content(), size))
      return { type: manifest.backup_type, date: formatListedDate(manifest.backup_date) }
    }
  } catch (error) {
    if (!(error instanceof ArchiveDamageError)) throw error
  }
  return summary
}

/**
 * Returns whether the old script wrote this archive. An archive of kdr begins with a manifest instead of a folder, or
 * has a manifest file beside it.
 */
export const isLegacyArchive = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<boolean> => {
  const file = await findLegacyFile(store, name, signal)
  return file !== null && (await summarizeLegacyFile(store, file, signal, 0)) !== null
}

/** Splits a path such as `orders/orders-data.jsonl.gz` into the topic `orders` and the part `data.jsonl.gz`. */
const parseTopicFilePath = (path: string): { readonly topic: string; readonly part: string } | null => {
  const [topic = '', file = '', ...more] = path.split('/')
  return more.length === 0 && ARCHIVE_TOPIC_PATTERN.test(topic) && file.startsWith(`${topic}-`)
    ? { topic, part: file.slice(topic.length + 1) }
    : null
}

interface LegacyContents {
  manifest: LegacyManifest | null
  readonly topics: Map<string, { description: string | null; configs: string | null }>
  readonly groups: GroupBackup[]
  readonly withRecords: string[]
}

/** Adds what one file of the archive says to `texts`. Of a file with records, it notes only the topic. */
const collectEntry = async (
  texts: LegacyContents,
  { path, size, content }: LegacyTarEntry,
  archive: number,
): Promise<void> => {
  if (isManifestPath(path)) texts.manifest = parseLegacyManifest(await readLegacyText(content(), size))
  const group = /^([^/]+)-offsets\.txt$/.exec(path)?.[1]
  if (group !== undefined) texts.groups.push(parseLegacyGroup(group, await readLegacyText(content(), size)))
  const { topic = '', part } = parseTopicFilePath(path) ?? {}

  if (part === 'data.jsonl.gz') {
    if (!isPlausibleSize(size, archive))
      throw new ArchiveDamageError(`${path} has ${size} bytes, in an archive of ${archive}`)
    texts.withRecords.push(topic)
  }
  if (part !== 'metadata.txt' && part !== 'config.txt') return

  const known = texts.topics.get(topic) ?? { description: null, configs: null }
  const text = await readLegacyText(content(), size)
  texts.topics.set(topic, part === 'config.txt' ? { ...known, configs: text } : { ...known, description: text })
}

/** Reads everything but the records. Throws `no-such-backup`, `archive-corrupt` (exit 21), and the store's errors. */
export const readLegacyBackup = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<LegacyBackup> => {
  const stored = await findLegacyFile(store, name, signal)
  if (stored === null)
    throw new KdrError(`${store.location}: there is no archive ${name} of the old script`, {
      code: 'no-such-backup',
      exit: 'noSuchStore',
    })

  const { name: file, bytes } = stored
  const texts: LegacyContents = { manifest: null, topics: new Map(), groups: [], withRecords: [] }
  try {
    for await (const entry of readLegacyTarFiles(store, file, signal)) await collectEntry(texts, entry, bytes)
    if (texts.manifest === null) throw new ArchiveDamageError('it has no manifest')
  } catch (error) {
    throw addDamageLocation(error, file)
  }

  const { manifest, groups, withRecords } = texts
  const topics = compact(
    [...texts.topics].map(
      ([topic, { description, configs }]) => description !== null && parseLegacyTopic(topic, description, configs),
    ),
  )
  const found = new Set(topics.map((topic) => topic.name))
  const undescribed = unique([...manifest.topics, ...withRecords]).filter((topic) => !found.has(topic))
  const unreadable = undescribed.map((topic) => `topic ${topic}: its description is missing or unreadable`)
  return { name, file, bytes, manifest, topics, groups, withRecords, unreadable }
}

interface LegacyTopicRecords {
  readonly topic: string
  /**
   * Yields the records. The caller must read them before it asks for the next topic. `unreadable` gets the number of
   * each line that is not a record.
   */
  records(unreadable: (line: number) => void): AsyncGenerator<LegacyRecord>
}

/**
 * Yields the topics with records, each once, in the order of the archive. Reads the archive only once. Throws the
 * errors of `readLegacyBackup`.
 */
export async function* streamLegacyTopics(
  store: BackupStoreReader,
  file: string,
  signal: AbortSignal,
): AsyncGenerator<LegacyTopicRecords> {
  const yieldedTopics = new Set<string>()
  let where = file
  try {
    for await (const { path, content } of readLegacyTarFiles(store, file, signal)) {
      const { topic = '', part } = parseTopicFilePath(path) ?? {}
      if (part !== 'data.jsonl.gz' || yieldedTopics.has(topic)) continue
      yieldedTopics.add(topic)
      where = `${file}: ${topic}`
      yield { topic, records: (unreadable) => parseConsoleRecords(gunzipStream(content()), unreadable) }
    }
  } catch (error) {
    throw addDamageLocation(error, where)
  }
}

/** Yields the records of one topic, in the order of the text. Throws the errors of `readLegacyBackup`. */
export async function* streamLegacyRecords(
  store: BackupStoreReader,
  file: string,
  topic: string,
  unreadable: (line: number) => void,
  signal: AbortSignal,
) {
  for await (const found of streamLegacyTopics(store, file, signal)) {
    if (found.topic !== topic) continue
    try {
      yield* found.records(unreadable)
    } catch (error) {
      throw addDamageLocation(error, `${file}: ${topic}`)
    }
    return
  }
}
