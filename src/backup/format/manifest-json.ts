// Validates, parses and serializes the JSON inside a backup's archive: the manifest, which is its table of contents,
// and the metadata, such as topics, ACLs and groups. Parsing is strict, because other users may be able to write to the
// backup store, and a restore does what the manifest says.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { limitHeapGrowth } from '../../model/memory.ts'
import { MIB, parseInstant } from '../../units.ts'
import { mergeRecordSchema } from './backup-manifest.ts'
import { countSchema } from './count-schema.ts'
import { addDamageLocation, corruptArchiveError } from './errors.ts'
import { notJsonError, parseStrictJson, StreamingJsonParser } from './json.ts'
import { ARCHIVE_TOPIC_PATTERN, BACKUP_NAME_PATTERN, isArchiveEntryPath } from './layout.ts'
import { ARCHIVE_FORMATS, type ArchiveManifest, type BackupMetadata, type GroupBackup } from './manifest.ts'
import { ManifestTables } from './manifest-tables.ts'
import { createArchivedOffsetRows, createLazyArray, packOffsets } from './packed-rows.ts'

const integerSchema = v.pipe(v.number(), v.safeInteger())
/** An offset of 63 bits, as in Kafka. */
const offsetSchema = v.pipe(
  v.string(),
  v.regex(/^(0|[1-9]\d{0,18})$/, 'must be an offset'),
  v.check((text) => BigInt(text) < 2n ** 63n, 'must be an offset'),
)
const sha256Schema = v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/, 'must be a SHA-256 in hexadecimal'))
const topicNameSchema = v.pipe(v.string(), v.regex(ARCHIVE_TOPIC_PATTERN, 'must be a topic name'))
const backupNameSchema = v.pipe(v.string(), v.regex(BACKUP_NAME_PATTERN, 'must be the name of a backup'))
const INVALID_DATE_MESSAGE = 'must be a time in UTC (RFC 3339)'
const dateSchema = v.pipe(
  v.string(),
  v.regex(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/, INVALID_DATE_MESSAGE),
  v.check((text) => !Number.isNaN(parseInstant(text)), INVALID_DATE_MESSAGE),
)
const backupTypeSchema = v.picklist(['full', 'incremental'])
const compressionSchema = v.picklist(['none', 'gzip', 'zstd'])

const entrySchema = v.strictObject({
  path: v.pipe(v.string(), v.check(isArchiveEntryPath, 'is not a valid path in an archive')),
  part: v.pipe(countSchema, v.minValue(1)),
  offset: countSchema,
  length: countSchema,
  bytes: countSchema,
  sha256: sha256Schema,
  encrypted: v.boolean(),
})
const segmentSchema = v.strictObject({
  path: v.string(),
  baseOffset: offsetSchema,
  lastOffset: offsetSchema,
  records: countSchema,
  batches: countSchema,
  minTimestamp: integerSchema,
  maxTimestamp: integerSchema,
  bytes: countSchema,
})
const partitionSchema = v.strictObject({
  topic: topicNameSchema,
  partition: countSchema,
  topicId: v.nullable(v.string()),
  leaderEpoch: integerSchema,
  logStart: offsetSchema,
  start: offsetSchema,
  end: offsetSchema,
  highWatermark: offsetSchema,
  records: countSchema,
  bytes: countSchema,
  minTimestamp: integerSchema,
  maxTimestamp: integerSchema,
  largestBatch: countSchema,
  holes: countSchema,
  gaps: v.array(v.strictObject({ from: offsetSchema, to: offsetSchema, why: v.string() })),
  segments: v.array(v.unknown()),
})
const chainLinkSchema = v.strictObject({
  id: v.string(),
  sequence: countSchema,
  parent: v.nullable(v.strictObject({ name: backupNameSchema, sha256: sha256Schema })),
})

export const inconsistentApplicationSchema = v.strictObject({
  what: v.string(),
  why: v.string(),
  topics: v.array(v.string()),
})

/** The manifest without its partitions and entries, which are checked one by one. */
export const archiveManifestSchema = v.strictObject({
  backup_date: dateSchema,
  backup_type: backupTypeSchema,
  since_timestamp: v.exactOptional(v.string()),
  kafka_brokers: v.string(),
  topics_count: countSchema,
  topics: v.array(topicNameSchema),
  consumer_groups_count: countSchema,
  consumer_groups: v.array(v.string()),
  backup_size_bytes: countSchema,
  format: v.picklist(ARCHIVE_FORMATS),
  name: backupNameSchema,
  status: v.picklist(['in-progress', 'complete', 'incomplete']),
  incomplete: v.array(v.string()),
  finished_at: v.nullable(dateSchema),
  kdr_version: v.string(),
  cluster_id: v.nullable(v.string()),
  isolation_level: v.literal('read_committed'),
  chain: chainLinkSchema,
  encryption: v.nullable(v.strictObject({ scheme: v.literal('age'), recipients: v.array(v.string()) })),
  compression: v.picklist([...compressionSchema.options, 'auto']),
  left_out: v.array(v.strictObject({ topic: v.string(), why: v.string() })),
  open_transactions: v.array(
    v.strictObject({
      topic: topicNameSchema,
      partition: countSchema,
      from: offsetSchema,
      to: offsetSchema,
      producerId: v.nullable(v.string()),
      transactionalId: v.nullable(v.string()),
      lastWrite: v.nullable(dateSchema),
      hanging: v.boolean(),
    }),
  ),
  restarts: v.exactOptional(
    v.array(v.strictObject({ topic: topicNameSchema, why: v.string(), same_log: v.exactOptional(v.literal(true)) })),
  ),
  mends_parent: v.exactOptional(v.literal(true)),
  merged: v.exactOptional(mergeRecordSchema),
  overlaps: v.exactOptional(
    v.array(v.strictObject({ topic: topicNameSchema, partition: countSchema, from: offsetSchema })),
  ),
  inconsistent: v.exactOptional(v.array(inconsistentApplicationSchema)),
  partitions: v.array(v.unknown()),
  entries: v.array(v.unknown()),
})

const aclSchema = v.strictObject({
  resourceType: v.string(),
  resourceName: v.string(),
  patternType: v.string(),
  principal: v.string(),
  host: v.string(),
  operation: v.string(),
  permission: v.string(),
})
const groupPositionSchema = v.strictObject({
  topic: topicNameSchema,
  partition: countSchema,
  offset: v.pipe(
    v.string(),
    v.regex(/^-?\d{1,19}$/, 'must be an offset'),
    v.check((text) => BigInt.asIntN(64, BigInt(text)) === BigInt(text), 'must be an offset'),
  ),
  leaderEpoch: integerSchema,
  metadata: v.nullable(v.string()),
  archivedIndex: v.nullable(countSchema),
})
/** A group without its offsets, which are checked one by one. */
const groupSchema = v.strictObject({
  group: v.string(),
  state: v.string(),
  protocolType: v.string(),
  offsets: v.array(v.unknown()),
})
const topicsSchema = v.array(
  v.strictObject({
    name: topicNameSchema,
    id: v.nullable(v.string()),
    internal: v.boolean(),
    partitions: countSchema,
    replicationFactor: countSchema,
    configs: v.nullable(v.record(v.string(), v.nullable(v.string()))),
  }),
)
/** The metadata without the groups, which are checked one by one. */
const metadataSchema = v.strictObject({
  topics: topicsSchema,
  excludedTopics: v.exactOptional(topicsSchema),
  acls: v.array(aclSchema),
  quotas: v.array(
    v.strictObject({
      entity: v.array(v.strictObject({ type: v.string(), name: v.nullable(v.string()) })),
      values: v.record(v.string(), v.number()),
    }),
  ),
  scramUsers: v.array(
    v.strictObject({
      user: v.string(),
      mechanisms: v.array(v.strictObject({ mechanism: v.string(), iterations: countSchema })),
    }),
  ),
  brokerSettings: v.nullable(
    v.array(v.strictObject({ broker: v.nullable(countSchema), configs: v.record(v.string(), v.nullable(v.string())) })),
  ),
  groups: v.array(v.unknown()),
  schemas: v.unknown(),
  inheritedSettings: v.exactOptional(v.record(v.string(), v.string())),
  shareGroups: v.exactOptional(
    v.array(
      v.strictObject({
        group: v.string(),
        offsets: v.array(v.pick(groupPositionSchema, ['topic', 'partition', 'offset'])),
      }),
    ),
  ),
  clientSettings: v.exactOptional(
    v.array(
      v.strictObject({
        type: v.picklist(['group', 'client-metrics']),
        name: v.string(),
        configs: v.record(v.string(), v.string()),
      }),
    ),
  ),
  delegationTokens: v.exactOptional(
    v.array(v.strictObject({ id: v.string(), owner: v.string(), validUntil: v.number() })),
  ),
  featureLevels: v.exactOptional(v.record(v.string(), v.number())),
  runningServices: v.exactOptional(v.array(v.string())),
  projectFolder: v.exactOptional(v.string()),
  deployedNodes: v.exactOptional(
    v.array(
      v.object({
        name: v.string(),
        facts: v.array(
          v.object({
            name: v.string(),
            source: v.exactOptional(v.string()),
            value: v.nullable(v.string()),
            aliases: v.exactOptional(v.array(v.string())),
            isOptional: v.exactOptional(v.literal(true)),
          }),
        ),
        isIdle: v.exactOptional(v.literal(true)),
        unread: v.exactOptional(v.array(v.string())),
      }),
    ),
  ),
  deployment: v.exactOptional(
    v.strictObject({
      objects: v.array(v.strictObject({ kind: v.string(), name: v.string(), manifest: v.unknown() })),
      lacks: v.array(v.string()),
    }),
  ),
})

const corruptManifestError = (where: string, what: string): KdrError => corruptArchiveError({ where, what })

/** Throws `format-unknown` for another version of the format, and `archive-corrupt` for any other wrong value. */
const requireKnownFormat = (json: unknown, where: string): void => {
  const format = typeof json === 'object' && json !== null && 'format' in json ? json.format : undefined
  if (ARCHIVE_FORMATS.some((one) => one === format)) return
  const formats = ARCHIVE_FORMATS.join(' or ')
  if (typeof format !== 'string' || !/^kdr-archive\/\d+$/.test(format))
    throw corruptManifestError(where, `its format is not ${formats}`)
  throw new KdrError(`${where}: its format is ${format}, but this kdr knows only ${formats}`, {
    code: 'format-unknown',
    file: where,
    hint: 'use the kdr version that wrote the backup, or a newer one',
  })
}

/**
 * Validates a value, and throws `archive-corrupt` if it is invalid. `at` is the path of `json` in the document, with a
 * dot at its end.
 */
const parseWithSchema = <T>(schema: v.GenericSchema<unknown, T>, json: unknown, where: string, at = ''): T => {
  const result = v.safeParse(schema, json, { abortEarly: true })
  if (result.success) return result.output
  throw corruptManifestError(where, `${at}${v.getDotPath(result.issues[0]) ?? 'it'}: ${result.issues[0].message}`)
}

/** The last valid value of each field's schema. Most values of a row repeat one that was just checked. */
const lastValidValues = new Map<v.GenericSchema, unknown>()

type RowSchema<T> = v.GenericSchema<unknown, T> & { readonly entries: Readonly<Record<string, v.GenericSchema>> }

type RowFields = readonly (readonly [key: string, schema: v.GenericSchema])[]
const rowFields = new Map<object, RowFields>()

/** Gives the same answer as the strict schema of a row without optional fields, in a fraction of the time. */
const isValidRow = (fields: RowFields, row: unknown): boolean => {
  if (typeof row !== 'object' || row === null || Object.keys(row).length !== fields.length) return false
  for (const [key, schema] of fields) {
    const value = (row as Record<string, unknown>)[key]
    if (value !== undefined && value === lastValidValues.get(schema)) continue
    if (!v.is(schema, value)) return false
    if (typeof value !== 'object') lastValidValues.set(schema, value)
  }
  return true
}

/** Checks the rows one by one. `from` is the index of the first one in its list. */
const validateRows = <T>(
  schema: RowSchema<T>,
  rows: readonly unknown[],
  where: string,
  at: string,
  from = 0,
): readonly T[] => {
  const fields = rowFields.getOrInsertComputed(schema, () => Object.entries(schema.entries))
  for (const [index, row] of rows.entries())
    if (!isValidRow(fields, row)) parseWithSchema(schema, row, where, `${at}.${from + index}.`)
  // Return the input, because keeping valibot's validated copies of all rows would double the memory.
  return rows as readonly T[]
}

/** Validates a group and its offsets. Throws `archive-corrupt` (exit 21). */
export const validateGroupBackup = ({ offsets, ...group }: GroupBackup, where: string): void => {
  parseWithSchema(groupSchema, { ...group, offsets: [] }, where)
  validateRows(groupPositionSchema, offsets, where, 'offsets')
}

/** Parses the JSON texts of the metadata entries. Throws `archive-corrupt` (exit 21). */
export const parseBackupMetadata = (
  texts: { readonly [Key in keyof BackupMetadata]: string },
  where: string,
): BackupMetadata => {
  const parse = (key: string, text: string) =>
    parseStrictJson(text, (why) => corruptManifestError(`${where} metadata ${key}`, why))
  const json = Object.fromEntries(Object.entries(texts).map(([key, text]) => [key, parse(key, text)]))
  const { groups, ...rest } = parseWithSchema(metadataSchema, json, `${where} metadata`)
  const checked = groups.map((group, at) => {
    const head = parseWithSchema(groupSchema, group, `${where} metadata`, `groups.${at}.`)
    return {
      ...head,
      offsets: validateRows(groupPositionSchema, head.offsets, `${where} metadata`, `groups.${at}.offsets`),
    }
  })
  return { ...rest, groups: packOffsets(checked, createArchivedOffsetRows()) }
}

// The parser below reads the text of a manifest, a large one piece by piece. It validates each row, and stores it in
// the compact form of packed-rows.ts.

/**
 * Once its tables have this many partitions, the parser limits the growth of V8's heap, so that its garbage does not
 * pile up.
 */
const HOLD_HEAP_PARTITIONS = 5000

/** A text up to this size is parsed at once, which is much faster than row by row. */
const MAX_WHOLE_TEXT_BYTES = MIB

/** The rows of the small manifest that was parsed last. The checks that follow need not unpack them again. */
let lastParsed: { readonly partitions: readonly unknown[]; readonly entries: readonly unknown[] } | undefined
let parsedCount = 0

const listField = (json: unknown, key: string): readonly unknown[] => {
  const value = (json as Record<string, unknown> | null)?.[key]
  return Array.isArray(value) ? value : []
}

/** Lists the last `length` rows of a table. `parsed` is the number of their manifest, if it was parsed at once. */
const listNewRows = <T>(
  table: { readonly length: number; get(index: number): T },
  length: number,
  key: 'partitions' | 'entries',
  parsed: number,
): readonly T[] => {
  const from = table.length - length
  return createLazyArray(length, (at) => (parsed === parsedCount ? (lastParsed?.[key][at] as T) : table.get(from + at)))
}

export class ArchiveManifestParser {
  readonly #where: string
  readonly #tables: ManifestTables
  /** The numbers of partitions and of entries that were read. */
  #partitions = 0
  #entries = 0
  /** The number of segments that were read for the current partition. */
  #segments = 0
  /**
   * The error of the first invalid row. It is thrown only at the end, because the manifest may turn out to have a newer
   * format, and that would be the better error.
   */
  #firstError: { readonly error: unknown } | null = null
  /** The text so far, or null once it has become too large to be parsed at once. */
  #whole: Buffer | null = Buffer.of()
  readonly #text = new StreamingJsonParser({
    partitions: (rows) => this.#check(() => this.#addPartitions(rows)),
    'partitions.segments': (rows) => this.#check(() => this.#addSegments(rows)),
    entries: (rows) => this.#check(() => this.#addEntries(rows)),
  })

  constructor(where: string, tables = new ManifestTables()) {
    this.#where = where
    this.#tables = tables
  }

  /** Reads the next bytes. The caller may reuse their memory afterwards. Throws ArchiveDamageError. */
  push(text: Buffer): void {
    const joined = this.#whole && Buffer.concat([this.#whole, text])
    this.#whole = joined !== null && joined.length <= MAX_WHOLE_TEXT_BYTES ? joined : null
    if (this.#whole === null) this.#text.push(joined ?? text)
  }

  /**
   * Returns the manifest after its last byte. Throws `archive-corrupt` (exit 21), `format-unknown`, and
   * ArchiveDamageError.
   */
  end(): ArchiveManifest {
    const json = this.#whole === null ? this.#text.end() : this.#parseWhole(this.#whole)
    requireKnownFormat(json, this.#where)
    if (this.#firstError !== null) throw this.#firstError.error
    const rest = parseWithSchema(archiveManifestSchema, json, this.#where)
    const { partitions, entries } = this.#tables
    const parsed = this.#whole === null ? -1 : parsedCount
    const head = { ...rest, partitions: [], entries: [] }
    const shared = Object.entries(head).map(([key, value]) => [key, this.#tables.share(key, value)])
    return {
      ...(Object.fromEntries(shared) as typeof rest),
      partitions: listNewRows(partitions, this.#partitions, 'partitions', parsed),
      entries: listNewRows(entries, this.#entries, 'entries', parsed),
    }
  }

  #parseWhole(text: Buffer): unknown {
    const json = parseStrictJson(text.toString('utf8'), notJsonError)
    const [partitions, entries] = [listField(json, 'partitions'), listField(json, 'entries')]
    this.#check(() => {
      for (const row of partitions) {
        this.#addSegments(listField(row, 'segments'))
        this.#addPartitions([row])
      }
      this.#addEntries(entries)
    })
    lastParsed = { partitions, entries }
    parsedCount += 1
    return json
  }

  /** Runs `work` unless a row was already invalid, and keeps its error for `end`. */
  #check(work: () => void): void {
    if (this.#firstError !== null) return
    try {
      work()
    } catch (error) {
      this.#firstError = { error }
      this.#text.skipRemainingRows()
    }
  }

  #addSegments(rows: readonly unknown[]): void {
    const at = `partitions.${this.#partitions}.segments`
    for (const row of validateRows(segmentSchema, rows, this.#where, at, this.#segments))
      this.#tables.partitions.addSegment(row)
    this.#segments += rows.length
  }

  #addPartitions(rows: readonly unknown[]): void {
    // The partition's segments were read before its own row, and `#addSegments` has already stored them.
    for (const row of validateRows(partitionSchema, rows, this.#where, 'partitions', this.#partitions))
      this.#tables.partitions.push({ ...row, segments: [] })
    this.#partitions += rows.length
    this.#segments = 0
    if (this.#tables.partitions.length > HOLD_HEAP_PARTITIONS) limitHeapGrowth()
  }

  #addEntries(rows: readonly unknown[]): void {
    for (const row of validateRows(entrySchema, rows, this.#where, 'entries', this.#entries))
      this.#tables.entries.push(row)
    this.#entries += rows.length
  }
}

/** Parses a manifest that is completely in memory. Throws `archive-corrupt` (exit 21), `format-unknown`. */
export const parseArchiveManifest = (text: Buffer, where: string): ArchiveManifest => {
  const reader = new ArchiveManifestParser(where)
  try {
    reader.push(text)
    return reader.end()
  } catch (error) {
    throw addDamageLocation(error, where)
  }
}

const MANIFEST_ROWS_PER_CHUNK = 1000
const MANIFEST_CHUNK_BYTES = MIB

function* stringifyArray(items: readonly unknown[]): Generator<string> {
  const { length } = items
  yield '['
  for (let at = 0; at < length; at += MANIFEST_ROWS_PER_CHUNK)
    yield `${at === 0 ? '' : ','}${JSON.stringify(items.slice(at, at + MANIFEST_ROWS_PER_CHUNK)).slice(1, -1)}`
  yield ']'
}

/** Yields the JSON of an object. `longFields` has a generator for each field whose text comes in pieces. */
function* stringifyObject(
  object: object,
  longFields: Readonly<Record<string, () => Generator<string>>>,
): Generator<string> {
  let before = '{'
  for (const [key, value] of Object.entries(object)) {
    if (value === undefined) continue
    yield `${before}${JSON.stringify(key)}:`
    before = ','
    const stringifyField = longFields[key]
    if (stringifyField === undefined) yield JSON.stringify(value)
    else yield* stringifyField()
  }
  yield '}'
}

function* stringifyPartitions(partitions: ArchiveManifest['partitions']): Generator<string> {
  let separator = '['
  for (const partition of partitions) {
    yield separator
    separator = ','
    if (partition.segments.length <= MANIFEST_ROWS_PER_CHUNK) yield JSON.stringify(partition)
    else yield* stringifyObject(partition, { segments: () => stringifyArray(partition.segments) })
  }
  yield partitions.length === 0 ? '[]' : ']'
}

/**
 * Yields the bytes of all these texts, in pieces of up to 1 MiB. Joined strings would stay in memory until the next
 * major garbage collection.
 */
function* encodeInChunks(texts: Iterable<string>): Generator<Buffer> {
  let [piece, used] = [Buffer.allocUnsafe(MANIFEST_CHUNK_BYTES), 0]
  for (const text of texts) {
    const bytes = Buffer.byteLength(text)
    if (used + bytes > piece.length) {
      if (used > 0) yield piece.subarray(0, used)
      ;[piece, used] = [Buffer.allocUnsafe(Math.max(MANIFEST_CHUNK_BYTES, bytes)), 0]
    }
    used += piece.write(text, used)
  }
  if (used > 0) yield piece.subarray(0, used)
}

function* stringifyManifest(manifest: ArchiveManifest): Generator<string> {
  yield* stringifyObject(manifest, {
    partitions: () => stringifyPartitions(manifest.partitions),
    entries: () => stringifyArray(manifest.entries),
  })
  yield '\n'
}

/**
 * Returns the text of the manifest, the same as from JSON.stringify, but in pieces: a large manifest is too long for
 * one string.
 */
export const serializeArchiveManifest = (manifest: ArchiveManifest): Generator<Buffer> =>
  encodeInChunks(stringifyManifest(manifest))
