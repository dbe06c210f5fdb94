// Judges the schema ids in the records of topics: which schema a consumer gets for an id, and which ids have two
// meanings. That happens when a registry loses schemas and gives their ids to new ones.
import { unique } from '../collections.ts'
import {
  getSubjectContext,
  type SchemaKey,
  type SchemaUse,
  type SchemaVersion,
  toIdKey,
  toPlainSubject,
} from '../model/schema-registry.ts'
import type { SchemaClash } from '../model/schemas/merge.ts'
import { parseSchemaRecord, SchemasTopicState } from '../model/schemas/records.ts'
import type { KafkaRecord } from '../ports/kafka.ts'
import { joinTruncated } from './findings.ts'

/** Returns the topic that a subject such as `orders-value` names, or undefined if the subject has another form. */
export const getSubjectTopic = (version: SchemaKey): string | undefined =>
  /^(.+)-(?:key|value)$/.exec(toPlainSubject(version))?.[1]

/**
 * Whether the subject is named after the topic. This also matches a copy to which a mirror or a restore gave a prefix.
 */
const isNamedAfter = (version: SchemaKey, { topic, of }: SchemaUse) =>
  `${topic}-${of}`.endsWith(toPlainSubject(version))

const isInDefaultContext = ({ subject }: SchemaKey): boolean => getSubjectContext(subject) === ''

/**
 * Returns a function that finds the schema that a consumer gets for an id in a record. Each schema context counts its
 * own ids, so one id can have several schemas. The one whose subject is named after the topic comes first, as in
 * KafkaSchemaRegistry.get, and among several of those the one of the default context. Then comes any other of the
 * default context, and then one whose subject names no topic.
 */
export const createSchemaFinder = <T extends SchemaKey>(versions: readonly T[]) => {
  const byId = Map.groupBy(versions, ({ id }) => id)
  return (use: SchemaUse): T | undefined => {
    const candidates = byId.get(use.id) ?? []
    const named = candidates.filter((each) => isNamedAfter(each, use))
    return (
      named.find(isInDefaultContext) ??
      named[0] ??
      candidates.find(isInDefaultContext) ??
      candidates.find((each) => getSubjectTopic(each) === undefined)
    )
  }
}

/** Lists the ids in records for which `versions` has no schema. */
export const listLostUses = (uses: readonly SchemaUse[], versions: readonly SchemaKey[]): readonly SchemaUse[] => {
  const findSchema = createSchemaFinder(versions)
  return uses.filter((use) => findSchema(use) === undefined)
}

/** Returns the beginning of a sentence about lost schemas, if sampled records of `topics` use them. */
export const describeUndecodableTopics = ({
  topics,
}: {
  readonly backup: string
  readonly topics?: readonly string[]
}): string => (topics === undefined ? '' : `records of ${joinTruncated(topics)} do not decode: `)

export interface AmbiguousId {
  readonly id: number
  /** The subjects and versions that the id had in the backup. Empty if that first meaning is lost. */
  readonly saved: readonly string[]
  readonly live: readonly string[]
  readonly topics: readonly string[]
}

const nameVersions = (all: readonly SchemaVersion[]) =>
  unique(all.map(({ subject, version }) => `${subject} ${version}`))

/**
 * Lists the ids that mean one schema in the backup and another in the registry. Each comes with the topics whose
 * sampled records have the id, and those named by its subjects, because a sample may miss records. `versions` are all
 * schemas, which tell in which context a record means its id.
 */
export const listClashingIds = (
  clashes: readonly SchemaClash[],
  uses: readonly SchemaUse[],
  existingTopics: ReadonlySet<string>,
  versions: readonly SchemaKey[],
): readonly AmbiguousId[] => {
  const findSchema = createSchemaFinder(versions)
  const usesById = Map.groupBy(uses, (use) => toIdKey(findSchema(use) ?? { subject: '', id: use.id }))
  return [...Map.groupBy(clashes, ({ live }) => toIdKey(live))].map(([idKey, clashesOfId]) => {
    const [saved, live] = [clashesOfId.map((clash) => clash.saved), clashesOfId.map((clash) => clash.live)]
    const topicsOfSubjects = [...saved, ...live]
      .flatMap((each) => getSubjectTopic(each) ?? [])
      .filter((name) => existingTopics.has(name))
    const topics = unique([...topicsOfSubjects, ...(usesById.get(idKey) ?? []).map(({ topic }) => topic)]).sort()
    return { id: live[0]?.id ?? 0, saved: nameVersions(saved), live: nameVersions(live), topics }
  })
}

/** Returns the same key as `toIdKey`. The name of a version begins with its subject, and so with its context. */
export const toAmbiguousIdKey = ({ id, live: [subject = ''] }: AmbiguousId): string => toIdKey({ subject, id })

/**
 * Lists the ids that no backup has, and that the registry seems to have given to a new schema after losing the old one.
 * There are two signs: a record with the id is older than the schema, and the schema's subject names another topic.
 * Normally both are needed. One is enough if the registry gave out the id while it still lacked schemas of the backup.
 */
export const listReusedIds = (
  liveRecords: readonly KafkaRecord[],
  saved: readonly SchemaVersion[],
  uses: readonly SchemaUse[],
): readonly AmbiguousId[] => {
  // The records are read backwards, so that the oldest record of each id stays in the map.
  const firstRecordById = new Map<string, KafkaRecord>()
  for (const record of liveRecords.toReversed()) {
    const { type, subject, value } = parseSchemaRecord(record)
    if (type === 'SCHEMA' && value !== null) firstRecordById.set(toIdKey({ subject, id: Number(value['id']) }), record)
  }

  const savedIds = new Set(saved.map(toIdKey))
  // This is the offset from which the registry's topic has every id of the backup. It is infinite while one is lacking.
  const offsetWhenComplete = [...savedIds].reduce(
    (highest, id) => Math.max(highest, Number(firstRecordById.get(id)?.offset ?? Infinity)),
    0,
  )
  const findSchema = createSchemaFinder(new SchemasTopicState(liveRecords).toSchemaSet().versions)

  return uses.flatMap((use) => {
    const schema = findSchema(use)
    const registered = schema && firstRecordById.get(toIdKey(schema))
    if (schema === undefined || registered === undefined || savedIds.has(toIdKey(schema))) return []
    const isOlder = use.since < registered.timestamp
    const isForeign = getSubjectTopic(schema) !== undefined && !isNamedAfter(schema, use)
    const isReused = registered.offset < offsetWhenComplete ? isOlder || isForeign : isOlder && isForeign
    return isReused ? [{ id: use.id, saved: [], live: nameVersions([schema]), topics: [use.topic] }] : []
  })
}

export const describeAmbiguousId = ({ id, saved, live, topics }: AmbiguousId): string =>
  `id ${id} ${saved.length === 0 ? 'may have meant a lost schema' : `meant ${joinTruncated(saved, 3)}`}, ` +
  `and was given again to ${joinTruncated(live, 3)}: ` +
  (topics.length === 0 ? 'no sampled record has it' : `records of ${topics.join(', ')} may decode wrongly`)
