// Reads the text that Kafka's tools printed for the old script: descriptions of topics, tables of groups, and records
// of the console consumer. kdr reports lines that it cannot read, and never guesses.
//
// The old script is `kafka-backup-script.sh`, the predecessor of kdr, which saved records as text.
import { MIB } from '../../units.ts'
import type { GroupBackup, TopicBackup } from '../format/manifest.ts'

export interface LegacyRecord {
  readonly partition: number
  readonly offset: bigint
  readonly timestamp: number
  readonly key: Buffer | null
  readonly value: Buffer | null
}

/** The longest line to parse. A longer one counts as unreadable. */
const MAX_LINE_BYTES = 32 * MIB
const NEWLINE = 0x0a
const TAB = 0x09

/** The most partitions of all topics together. The old script kept at most 100,000 messages of each topic. */
export const MAX_LEGACY_PARTITIONS = 250_000

const RECORD_PREFIX_PATTERN = /^(?:CreateTime|LogAppendTime):(\d{1,16})\tPartition:(\d{1,9})\tOffset:(\d{1,18})\t/
const MAX_LINE_PREFIX_BYTES = 96
/** The length of a record with an empty key and an empty value. */
const MIN_RECORD_BYTES = 'CreateTime:0\tPartition:0\tOffset:0\t\t'.length
/** Returns whether a line with this first byte can be a record, which begins with `CreateTime` or `LogAppendTime`. */
const canStartRecord = (byte: number | undefined): boolean => byte === 0x43 || byte === 0x4c

/** Parses a key or a value. The console consumer prints `null` both for null and for the text `null`. */
const parseNullableField = (bytes: Buffer): Buffer | null =>
  bytes.toString('latin1') === 'null' ? null : Buffer.from(bytes)

/** Returns the record in a line, or null for other lines: the rest of a value with a line end, or damage. */
const parseRecordLine = (line: Buffer): LegacyRecord | null => {
  const head = RECORD_PREFIX_PATTERN.exec(line.toString('latin1', 0, MAX_LINE_PREFIX_BYTES))
  if (head === null || Number(head[2]) >= MAX_LEGACY_PARTITIONS) return null

  const body = line.subarray(head[0].length)
  const tab = body.indexOf(TAB)
  if (tab < 0) return null

  return {
    partition: Number(head[2]),
    offset: BigInt(head[3] ?? '0'),
    timestamp: Number(head[1]),
    key: parseNullableField(body.subarray(0, tab)),
    value: parseNullableField(body.subarray(tab + 1)),
  }
}

/**
 * Returns the end of the line, or -1 if it is not in this chunk. Most lines that are not records are short, and for
 * those a loop is faster than `indexOf`.
 */
const findLineEnd = (chunk: Buffer, from: number): number => {
  const near = Math.min(chunk.length, from + MAX_LINE_PREFIX_BYTES)
  for (let at = from; at < near; at += 1) if (chunk[at] === NEWLINE) return at
  return near === chunk.length ? -1 : chunk.indexOf(NEWLINE, near)
}

/**
 * Yields the records, in the order of the text. Calls `unreadable` with the number of each line that is not a record.
 */
export async function* parseConsoleRecords(
  source: AsyncIterable<Buffer>,
  unreadable: (line: number) => void,
): AsyncGenerator<LegacyRecord> {
  /** The current line so far. */
  let parts: Buffer[] = []
  let length = 0
  let lineNumber = 1

  const appendToLine = (part: Buffer): void => {
    length += part.length
    if (length > MAX_LINE_BYTES) parts = []
    else if (part.length > 0) parts.push(part)
  }

  const takeLine = (): readonly LegacyRecord[] => {
    const record = length > MAX_LINE_BYTES ? null : parseRecordLine(Buffer.concat(parts))
    parts = []
    length = 0
    if (record === null) unreadable(lineNumber)
    return record === null ? [] : [record]
  }

  const parseChunk = (chunk: Buffer): readonly LegacyRecord[] => {
    const records: LegacyRecord[] = []
    let from = 0
    for (let end = findLineEnd(chunk, from); end >= 0; end = findLineEnd(chunk, from)) {
      // A whole line that cannot be a record is counted at once, which saves copying it.
      if (length === 0 && (end - from < MIN_RECORD_BYTES || !canStartRecord(chunk[from]))) unreadable(lineNumber)
      else {
        appendToLine(chunk.subarray(from, end))
        records.push(...takeLine())
      }
      from = end + 1
      lineNumber += 1
    }

    appendToLine(chunk.subarray(from))
    return records
  }

  for await (const chunk of source) yield* parseChunk(chunk)
  // The last line may have no end.
  if (length > 0) yield* takeLine()
}

const CONFIG_LINE_PATTERN = /^([a-z][a-z.]*)=/

/** Parses a line such as `retention.ms=1000 sensitive=false synonyms={…}`, which must be indented. */
const parseConfigLine = (line: string): readonly (readonly [string, string])[] => {
  const text = line.trim()
  const [head, name = ''] = CONFIG_LINE_PATTERN.exec(text) ?? []
  const end = text.indexOf(' sensitive=')
  return head === undefined || end < head.length || !/^\s/.test(line)
    ? []
    : [[name, text.slice(head.length, end).trimEnd()]]
}

/**
 * Parses the output of `kafka-topics --describe` and, if there is one, of `kafka-configs --describe`. Returns null if
 * the first is unreadable.
 */
export const parseLegacyTopic = (name: string, description: string, configs: string | null): TopicBackup | null => {
  const field = (label: string): string | undefined => new RegExp(`(?:^|\\s)${label}:\\s*(\\S+)`).exec(description)?.[1]
  const partitions = Number(field('PartitionCount'))
  const replicationFactor = Number(field('ReplicationFactor'))
  if (
    !Number.isInteger(partitions) ||
    partitions < 0 ||
    partitions > MAX_LEGACY_PARTITIONS ||
    !Number.isInteger(replicationFactor)
  )
    return null

  const overrides = configs === null ? null : Object.fromEntries(configs.split('\n').flatMap(parseConfigLine))
  return {
    name,
    id: field('TopicId') ?? null,
    internal: name.startsWith('__'),
    partitions,
    replicationFactor,
    configs: overrides,
  }
}

/** Reads the table of `kafka-consumer-groups --describe`. */
export const parseLegacyGroup = (group: string, table: string): GroupBackup => ({
  group,
  state: 'Unknown',
  protocolType: 'consumer',
  offsets: table.split('\n').flatMap((line) => {
    const [name, topic, partition, offset] = line.trim().split(/\s+/)
    if (name !== group || topic === undefined || !/^\d+$/.test(partition ?? '') || !/^\d+$/.test(offset ?? ''))
      return []
    return [
      {
        topic,
        partition: Number(partition),
        offset: offset ?? '0',
        leaderEpoch: -1,
        metadata: null,
        archivedIndex: null,
      },
    ]
  }),
})
