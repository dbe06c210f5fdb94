// Finds which schema ids are in use, by sampling the oldest and newest keys and values of every topic. Confluent's wire
// format is a zero byte, the schema id in four bytes, then the data. From Confluent 8 on, a header may name the schema
// instead. Then the data has no prefix, and its first bytes mean nothing.
import { errorMessage, unlessAborted } from '../errors.ts'
import { isMirrorStateTopic } from '../model/pair/mirror.ts'
import { KAFKA_STATE_TOPICS } from '../model/saved-survey.ts'
import { SCHEMA_HEADER_BYTES, type SchemaKey, type SchemaUse, toPlainSubject } from '../model/schema-registry.ts'
import { RESERVED_IDS } from '../model/schemas/given-ids.ts'
import { findHighestId } from '../model/schemas/records.ts'
import { isToolTopic } from '../model/tool-topics.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { KafkaRecord, TopicPartition } from '../ports/kafka.ts'
import type { ReadWorld } from '../ports/world.ts'
import { KIB } from '../units.ts'
import { readPartitionExtents } from './read-schemas.ts'

const FETCH_LIMITS = { maxBytes: 64 * KIB, maxWait: 100 } as const
/** How far before the end of a partition the fetches begin. The last offsets may be transaction markers. */
const TAIL_OFFSETS = [100n, 10n, 2n, 1n]
/** How many partitions are sampled. In a larger cluster, each topic gets its share of `all`. */
const SAMPLED_PARTITIONS = { all: 5000, minPerTopic: 3 } as const

/** Matches MirrorMaker's heartbeat topics. Their records, a version and a time, would look like records with id 1. */
const HEARTBEATS_PATTERN = /(?:^|[._-])heartbeats$/

type SamplingWorld = Pick<ReadWorld, 'kafka' | 'backup' | 'reportProgress'>

/** Fetches the first and the last records of at most `limit` partitions that are not empty. */
const sampleTopic = async (
  { kafka }: SamplingWorld,
  partitions: readonly TopicPartition[],
  limit: number,
  signal: AbortSignal,
) => {
  const nonEmpty = (await readPartitionExtents(kafka, partitions, signal)).filter(({ start, end }) => start < end)
  const pages: (readonly KafkaRecord[])[] = []
  for (const { at, start, end } of nonEmpty.slice(0, limit)) {
    let readUpTo = start
    for (const fetchOffset of [start, ...TAIL_OFFSETS.map((back) => end - back)]) {
      // An earlier fetch has already covered this offset.
      if (fetchOffset < readUpTo) continue
      const page = await kafka.fetch(at, fetchOffset, FETCH_LIMITS, signal)
      pages.push(page.records)
      readUpTo = page.next
    }
  }
  return pages.flat()
}

/**
 * Whether the bytes may be a big-endian long, which from 2^24 on looks like an id with three bytes of data. Data that
 * is an Avro string of two letters, whose length is encoded as 4, does not count as a number.
 */
const looksLikeLong = (bytes: Buffer): boolean =>
  bytes.length === 8 &&
  !(bytes[SCHEMA_HEADER_BYTES] === 4 && /^\w\w$/.test(bytes.toString('latin1', SCHEMA_HEADER_BYTES + 1)))

const hasSchemaHeader = ({ headers = [] }: KafkaRecord, of: SchemaUse['of']): boolean =>
  headers.some(({ key, value }) => value !== null && String(key) === `__${of}_schema_id`)

/**
 * Finds the schema ids in the keys or the values of these records. Other binary data may begin with a zero byte too. So
 * unless the registry has a subject named after the topic, the ids count only if two conditions hold: every sampled
 * record with a zero byte has a plausible id, and the data does not look like numbers, length prefixes or a counter.
 */
const findUses = (records: readonly KafkaRecord[], of: SchemaUse['of'], hasSubject: boolean, highestId: number) => {
  const withoutHeader = records.filter((record) => !hasSchemaHeader(record, of))
  const candidates = withoutHeader.flatMap(({ [of]: bytes, timestamp }) =>
    bytes?.[0] === 0 ? [{ bytes, timestamp, id: bytes.length < SCHEMA_HEADER_BYTES ? 0 : bytes.readInt32BE(1) }] : [],
  )
  // An id is plausible if it is not far above the highest known one. The ids of lost schemas may be higher, also
  // because kdr skips `RESERVED_IDS` after each loss. A subject for the topic allows a much wider margin.
  const plausible = candidates.filter(({ id }) => id > 0 && id <= highestId + RESERVED_IDS * (hasSubject ? 1000 : 3))

  const looksLikeNumbers =
    plausible.every(({ bytes }) => bytes.length === 8) && plausible.some(({ bytes }) => looksLikeLong(bytes))
  const looksLikeLengthPrefixes = plausible.every(({ bytes }) => bytes.readInt32BE(0) === bytes.length - 4)
  const byId = Map.groupBy(plausible, ({ id }) => id)
  const looksLikeCounter = byId.size >= 10 && byId.size === plausible.length
  if (
    !hasSubject &&
    (plausible.length < candidates.length || looksLikeNumbers || looksLikeLengthPrefixes || looksLikeCounter)
  )
    return []

  return [...byId].map(([id, all]) => {
    const oldest = all.reduce((a, b) => (b.timestamp < a.timestamp ? b : a))
    return {
      of,
      id,
      hasSubject,
      since: oldest.timestamp,
      data: Buffer.from(oldest.bytes.subarray(SCHEMA_HEADER_BYTES)),
    }
  })
}

/**
 * Samples the topics in `names`, or all if it is null, and returns the ids in use. `versions` are the current and the
 * earlier schemas. Once `isLate` returns true, no further topic is read. `byHeader` lists the topics whose records name
 * their schema in a header.
 */
export const sampleSchemaUse = async (
  world: SamplingWorld,
  versions: readonly SchemaKey[],
  names: readonly string[] | null,
  signal: AbortSignal,
  isLate = () => false,
) => {
  const [subjects, highestId] = [new Set(versions.map(toPlainSubject)), findHighestId(versions)]
  const topics = (await world.backup.topics(names, signal)).topics.filter(
    ({ name }) =>
      !KAFKA_STATE_TOPICS.has(name) &&
      !isMirrorStateTopic(name) &&
      !isToolTopic(name) &&
      !HEARTBEATS_PATTERN.test(name),
  )
  const partitionsPerTopic = Math.max(
    SAMPLED_PARTITIONS.minPerTopic,
    Math.floor(SAMPLED_PARTITIONS.all / topics.length),
  )
  const unread: { topic: string; hasSubject: boolean; why: string }[] = []
  const byHeader: string[] = []
  let done = 0
  const uses = await mapConcurrently(topics, 8, async ({ name: topic, partitions }): Promise<readonly SchemaUse[]> => {
    if (isLate()) return []

    const sides = (['key', 'value'] as const).map((of) => ({ of, hasSubject: subjects.has(`${topic}-${of}`) }))
    const topicPartitions = partitions.map((_, partition) => ({ topic, partition }))
    const records = await sampleTopic(world, topicPartitions, partitionsPerTopic, signal).catch(
      unlessAborted(signal, errorMessage),
    )
    world.reportProgress({
      detail: 'reading schema ids',
      measure: { done: ++done, total: topics.length, unit: 'topics' },
    })

    // A text in place of the records is the message of the error.
    if (typeof records === 'string') {
      unread.push({ topic, hasSubject: sides.some(({ hasSubject }) => hasSubject), why: records })
      return []
    }
    if (records.some((record) => sides.some(({ of }) => hasSchemaHeader(record, of)))) byHeader.push(topic)
    return sides
      .flatMap(({ of, hasSubject }) => findUses(records, of, hasSubject, highestId))
      .map((use) => ({ topic, ...use }))
  })
  return { uses: uses.flat(), unread, byHeader: byHeader.sort(), topics, isCutShort: done < topics.length }
}
