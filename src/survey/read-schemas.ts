// Reads all schemas of a registry in two ways: version by version from an instance, and record by record from
// `_schemas`. The results must match. If one lacks a schema, that shows where it was lost.

import { unique } from '../collections.ts'
import { KdrError } from '../errors.ts'
import { formatPartition } from '../model/partitions.ts'
import {
  compareSchemaVersions,
  GLOBAL_SUBJECT,
  getSubjectContext,
  isOwnSubject,
  type SchemaKey,
  type SchemaVersion,
  toVersionKey,
} from '../model/schema-registry.ts'
import { toCompatibilityLevels } from '../model/schemas/records.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { KafkaReader, KafkaRecord, TopicPartition } from '../ports/kafka.ts'
import type { SchemaRegistryReader } from '../ports/services.ts'
import type { ReadWorld } from '../ports/world.ts'
import { MIB, minutes } from '../units.ts'

/** Parallel requests to one instance. */
const REGISTRY_CONCURRENCY = 8
const FETCH_LIMITS = { maxBytes: 4 * MIB, maxWait: 500 } as const

/** Reads the versions of a subject one by one. Only the list with `deleted: true` has the soft-deleted ones. */
const readSubjectVersions = async (
  registry: SchemaRegistryReader,
  url: string,
  subject: string,
  signal: AbortSignal,
): Promise<readonly SchemaVersion[]> => {
  const all = await registry.versions(url, subject, { deleted: true }, signal)
  const notDeleted = new Set(await registry.versions(url, subject, { deleted: false }, signal))
  return mapConcurrently(all, 2, async (version) => ({
    ...(await registry.schema(url, subject, version, signal)),
    deleted: !notDeleted.has(version),
  }))
}

/** Lists all versions with few requests. Returns null if the registry cannot list them reliably. */
const listVersionsInBulk = async (
  registry: SchemaRegistryReader,
  url: string,
  signal: AbortSignal,
): Promise<readonly SchemaVersion[] | null> => {
  const all = await registry.list(url, { deleted: true }, signal)
  const live = all === null ? null : await registry.list(url, { deleted: false }, signal)
  // Karapace inverts `deleted` in this request.
  if (all === null || live === null || live.length > all.length) return null
  const liveKeys = new Set(live.map(toVersionKey))
  return all
    .map((version) => ({ ...version, deleted: !liveKeys.has(toVersionKey(version)) }))
    .sort(compareSchemaVersions)
}

/** Reads every version that one instance serves, sorted by subject and version, without kdr's own subjects. */
export const readSchemaVersions = async (
  registry: SchemaRegistryReader,
  url: string,
  signal: AbortSignal,
): Promise<readonly SchemaVersion[]> => {
  const inBulk = await listVersionsInBulk(registry, url, signal)
  if (inBulk !== null) return inBulk.filter((version) => !isOwnSubject(version))
  const subjects = (await registry.subjects(url, { deleted: true }, signal)).filter(
    (subject) => !isOwnSubject({ subject }),
  )
  const bySubject = await mapConcurrently([...subjects].sort(), REGISTRY_CONCURRENCY, (subject) =>
    readSubjectVersions(registry, url, subject, signal),
  )
  return bySubject.flat()
}

/**
 * Reads the settings of these versions' subjects and contexts, and the global ones that are in effect. `configs` has
 * only the compatibility levels, and `fields` the whole configurations.
 */
export const readSubjectSettings = async (
  registry: SchemaRegistryReader,
  url: string,
  versions: readonly SchemaKey[],
  signal: AbortSignal,
) => {
  const subjects = unique([GLOBAL_SUBJECT, ...versions.flatMap(({ subject }) => [getSubjectContext(subject), subject])])
  const all = await mapConcurrently(subjects, REGISTRY_CONCURRENCY, async (subject) => ({
    subject,
    config: await registry.config(url, subject || null, signal),
    mode: await registry.mode(url, subject || null, signal),
  }))
  const fields = new Map(all.flatMap(({ subject, config }) => (config === null ? [] : [[subject, config]])))
  const modes = Object.fromEntries(all.flatMap(({ subject, mode }) => (mode === null ? [] : [[subject, mode]])))
  return { configs: toCompatibilityLevels(fields), modes, fields }
}

type PartitionFetcher = Pick<KafkaReader, 'offsets' | 'fetch'>

/** Reads log start offsets and high watermarks. Throws if a leader does not answer. */
export const readPartitionExtents = async (
  kafka: PartitionFetcher,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
) => {
  const read = async (kind: 'log-start' | 'high-watermark') =>
    (await kafka.offsets({ kind }, partitions, signal)).map(({ offset, ...at }) => {
      if (!offset.known) throw new Error(`${formatPartition(at)}: ${offset.why}`)
      return offset.value
    })
  const [starts, ends] = await Promise.all([read('log-start'), read('high-watermark')])
  return partitions.map((at, index) => ({ at, start: starts[index] ?? 0n, end: ends[index] ?? 0n }))
}

/** The error code for a topic that kdr's login may not read. */
export const TOPIC_DENIED_CODE = 'kafka-topic-authorization-failed'

/**
 * Reads every record of one partition. Throws if the leader does not answer, or with `TOPIC_DENIED_CODE`.
 */
export const readPartitionRecords = async (
  kafka: PartitionFetcher,
  topic: string,
  signal: AbortSignal,
  partition = 0,
) => {
  const pages: KafkaRecord[][] = []
  for (const { at, start, end } of await readPartitionExtents(kafka, [{ topic, partition }], signal))
    for (let next = start; next < end;) {
      const page = await kafka.fetch(at, next, FETCH_LIMITS, signal)
      if (page.next <= next) throw new Error(`${formatPartition(at)} ends at ${next}, before its high watermark ${end}`)
      pages.push(page.records.filter(({ offset }) => offset < end))
      next = page.next
    }
  return pages.flat()
}

/** Also reads the partitions that the registry's topic should not have. Their records are merged by time. */
export const readEveryPartition = async (kafka: ReadWorld['kafka'], topic: string, signal: AbortSignal) => {
  const first = await readPartitionRecords(kafka, topic, signal)
  const surplus = (await kafka.partialMetadata([topic], signal)).rows.filter(({ partition }) => partition > 0)
  const others = (
    await mapConcurrently(surplus, 4, ({ partition }) => readPartitionRecords(kafka, topic, signal, partition))
  ).flat()
  return others.length === 0 ? first : [...first, ...others].sort((a, b) => a.timestamp - b.timestamp)
}

/** Whether kdr may read and write the topic. If the brokers do not say, kdr assumes that it may. */
export const mayUseTopic = async ({ backup, clock }: ReadWorld, topic: string): Promise<boolean> => {
  const allowed = (await backup.authorizedOperations([topic], [], clock.deadline(minutes(1)))).topics.get(topic)
  return allowed?.known !== true || (allowed.value.has('READ') && allowed.value.has('WRITE'))
}

/** Like `readPartitionRecords`, but returns no records if the topic does not exist. */
export const readSchemaRecords = async (
  { kafka, backup }: Pick<ReadWorld, 'kafka' | 'backup'>,
  topic: string,
  signal: AbortSignal,
): Promise<readonly KafkaRecord[]> => {
  const [missing] = (await backup.topics([topic], signal)).missing
  if (missing?.error === 'TOPIC_AUTHORIZATION_FAILED')
    throw new KdrError(`kdr may not read ${topic}`, { code: TOPIC_DENIED_CODE })
  return missing?.error === 'UNKNOWN_TOPIC_OR_PARTITION' ? [] : readPartitionRecords(kafka, topic, signal)
}
