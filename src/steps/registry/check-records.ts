// Checks a Schema Registry against real records. kdr asks the registry for every schema id in a sample of each topic,
// and decodes one record of each id. Recoveries, verifications, restores and failovers all use this check.
import { unique } from '../../collections.ts'
import { act, type Task } from '../../engine/task.ts'
import { errorMessage, onCode, unlessAborted } from '../../errors.ts'
import { joinTruncatedIds } from '../../judgement/findings.ts'
import { describeRecordCheck } from '../../judgement/registry-health.ts'
import { createSchemaFinder } from '../../judgement/schema-ids.ts'
import { listAnsweringUrls } from '../../judgement/schema-registry.ts'
import { known } from '../../model/known.ts'
import {
  getSubjectContext,
  qualifyReference,
  type RecordSchemaCheck,
  type SchemaUse,
  type SchemaVersion,
  toIdKey,
  toVersionKey,
} from '../../model/schema-registry.ts'
import { digestSchema, replaySchemaRecords } from '../../model/schemas/records.ts'
import type { Survey } from '../../model/survey.ts'
import { type Coverage, shortfall } from '../../model/verdict.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { poll } from '../../ports/retry.ts'
import type { SchemaText } from '../../ports/services.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { readSchemaRecords, readSchemaVersions, TOPIC_DENIED_CODE } from '../../survey/read-schemas.ts'
import { sampleSchemaUse } from '../../survey/schema-use.ts'
import { minutes, seconds } from '../../units.ts'
import type { SavedSchemasLoader } from './replay.ts'

/** Whether the schema has rules that change the bytes after Avro has written them, such as payload encryption. */
const hasEncodingRules = ({ ruleSet }: SchemaVersion): boolean =>
  Boolean((ruleSet as { readonly encodingRules?: readonly unknown[] } | null | undefined)?.encodingRules?.length)

/**
 * Decodes a sample record with its schema. Returns `decoded`, `misfit` if the record does not fit, or `undecoded` if
 * kdr cannot use this kind of schema. `versions` resolves references, and is keyed by `toVersionKey`.
 */
const decode = async (schema: SchemaVersion, versions: ReadonlyMap<string, SchemaVersion>, { of, data }: SchemaUse) => {
  if (schema.type !== 'AVRO' || hasEncodingRules(schema)) return 'undecoded'
  // biome-ignore lint/correctness/noUnresolvedImports: its main is a folder, which Node resolves and Biome does not.
  const { default: avro } = await import('avsc')
  const [avroTypes, compiled] = [{}, new Set<SchemaVersion>()]

  // Avro needs the names of referenced schemas first.
  const compile = (one: SchemaVersion) => {
    compiled.add(one)
    for (const { subject, version } of one.references) {
      const found = versions.get(toVersionKey({ subject: qualifyReference(subject, one.subject), version }))
      if (found !== undefined && !compiled.has(found)) compile(found)
    }
    return avro.Type.forSchema(JSON.parse(one.schema), { registry: avroTypes })
  }

  let type: ReturnType<typeof compile> | undefined
  try {
    type = compile(schema)
    const { offset } = type.decode(data)
    // Kafka Streams appends the time of a window to its keys.
    return offset === data.length || (of === 'key' && offset >= 0) ? 'decoded' : 'misfit'
  } catch (error) {
    // avsc refuses some schemas that Java accepts, and longs beyond 2^53.
    return type === undefined || errorMessage(error).includes('precision loss') ? 'undecoded' : 'misfit'
  }
}

/**
 * Returns a function that checks whether every instance serves a schema under its id. The function caches its answers.
 * It retries for a while, because an instance may not have read its topic to the end yet.
 */
const createIdChecker = ({ registry, clock }: WriteWorld, urls: readonly string[], signal: AbortSignal) => {
  const answers = new Map<string, boolean>()
  let attempts = 20
  return async (schema: SchemaVersion): Promise<boolean> => {
    // A registry may format a Protobuf schema differently from its topic, so that text is not compared.
    const isSame = (text: SchemaText | null) =>
      text !== null && (text.type === 'PROTOBUF' || digestSchema(text) === digestSchema(schema))
    const ask = async () =>
      (
        await Promise.all(urls.map((url) => registry.byId(url, schema.id, signal, getSubjectContext(schema.subject))))
      ).every(isSame)

    const isServed =
      answers.get(toIdKey(schema)) ??
      (await poll(clock, ask, { until: Boolean, every: seconds(0.5), attempts, signal }))
    // After one full wait, the instances have had their time to catch up, so do not wait again for further ids.
    if (!isServed) attempts = 1
    answers.set(toIdKey(schema), isServed)
    return isServed
  }
}

/** The schemas and topics to check. `versions` are the schemas that the registry has now. */
interface RecordCheckRequest {
  /**
   * The URLs of the instances to ask. If there are none, kdr assumes that the registry would serve all of `versions`.
   */
  readonly urls: readonly string[]
  readonly versions: readonly SchemaVersion[]
  /** The schemas of an export or a backup. */
  readonly saved: readonly SchemaVersion[]
  /** The topics to sample, or null for all. */
  readonly topics: readonly string[] | null
}

/** Samples the records of each topic, and checks that the schemas with their ids exist and can decode them. */
export const checkRecordSchemas = async (
  world: WriteWorld,
  { urls, versions, saved, topics }: RecordCheckRequest,
  signal: AbortSignal,
): Promise<RecordSchemaCheck> => {
  // `uses` has sample records for the schema ids in each topic, and `unread` has the topics that could not be read.
  const { uses, unread, byHeader } = await sampleSchemaUse(world, [...versions, ...saved], topics, signal)
  const [findLive, findSaved] = [createSchemaFinder(versions), createSchemaFinder(saved)]
  const byVersion = new Map(versions.map((each) => [toVersionKey(each), each]))
  const isServed = createIdChecker(world, urls, signal)

  /**
   * Judges one sampled record. In addition to the results of `decode`, it returns `unknown` if the registry lacks the
   * id, and `changed` if the id has another schema than in the export or backup.
   */
  const judge = async (use: SchemaUse) => {
    const [schema, savedSchema] = [findLive(use), findSaved(use)]
    if (schema === undefined || !(await isServed(schema))) return 'unknown'
    if (
      savedSchema !== undefined &&
      toIdKey(savedSchema) === toIdKey(schema) &&
      digestSchema(savedSchema) !== digestSchema(schema)
    )
      return 'changed'
    const result = await decode(schema, byVersion, use)
    // A topic without a subject may not use the registry at all, and its bytes may look like a schema id by chance. So
    // do not report that its records do not fit.
    return result === 'misfit' && !use.hasSubject ? 'undecoded' : result
  }

  const judged = await mapConcurrently(uses, 4, async (use) => ({ ...use, result: await judge(use) }))
  const byResult = Map.groupBy(judged, ({ result }) => result)
  const listTopics = (result: 'decoded' | 'undecoded') => unique(byResult.get(result)?.map(({ topic }) => topic) ?? [])

  const describe = (result: 'unknown' | 'changed' | 'misfit', why: string) =>
    [...Map.groupBy(byResult.get(result) ?? [], ({ topic }) => topic)].map(
      ([topic, all]) => `records of ${topic} do not decode: ${why} id ${joinTruncatedIds(all)}`,
    )

  return {
    decoded: listTopics('decoded'),
    undecoded: listTopics('undecoded'),
    undecodable: [
      ...describe('unknown', 'the registry lacks the schema with'),
      ...describe('changed', 'the saved copy has another schema under'),
      ...describe('misfit', 'they do not fit the schema with'),
    ],
    unread: unread.flatMap(({ topic, hasSubject, why }) => (hasSubject ? [`kdr could not read ${topic}: ${why}`] : [])),
    skipped: unread.flatMap(({ topic, hasSubject }) => (hasSubject ? [] : [topic])),
    ...(byHeader.length > 0 && { byHeader }),
  }
}

/** Says how much the check covered: a sample, or nothing if it found no record with a schema id. */
export const describeRecordCoverage = ({ schemas }: Survey): Coverage => {
  const { decoded = [], undecoded = [], undecodable = [] } = schemas.known ? schemas.value : {}
  const hasSample = decoded.length + undecoded.length + undecodable.length > 0
  return { extent: hasSample ? 'sample' : 'nothing', what: 'the schema ids of the records' }
}

export const listRecordShortfalls = ({ schemas }: Survey) =>
  schemas.known
    ? [
        ...schemas.value.undecodable.map((what) => shortfall('not-restored', what)),
        ...schemas.value.unread.map((what) => shortfall('doubt', what)),
      ]
    : [shortfall('doubt', `schema ids not checked: ${schemas.why}`)]

/**
 * Builds the check for a run that does not recover the registry itself. It works even if no instance answers.
 * `listTopics` returns the topics to sample, or null for all. The task adds its result to the survey as `schemas`.
 */
export const checkRestoredSchemas = (
  load: SavedSchemasLoader,
  listTopics: (schemasTopic: string) => readonly string[] | null,
): Task =>
  act<{ readonly topic: string }>({
    id: 'check-schema-ids',
    title: 'Check that the schemas of the records exist',
    why: 'A consumer cannot decode a record whose schema id the registry does not know.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const source = await load(world, world.clock.deadline(minutes(10)))
      return source === null ? { nothing: 'there are no schemas to check' } : { target: { topic: source.topic } }
    },
    preview: () => 'look up the schema ids in the oldest and newest records of each topic',
    act: async (world, { topic }, signal) => {
      const check = async () => {
        const urls = listAnsweringUrls(await world.survey(['members', 'registry']))
        const served = urls[0] === undefined ? null : await readSchemaVersions(world.registry, urls[0], signal)
        const reading = readSchemaRecords(world, topic, signal)
        // Use the schemas in the topic as well as those that the instance serves, because it may not have read them all
        // yet.
        const stored = replaySchemaRecords(await (served ? reading.catch(onCode([], TOPIC_DENIED_CODE)) : reading))
        const versions = [...stored.versions, ...(served ?? [])]
        const saved = replaySchemaRecords((await load(world, signal))?.records ?? []).versions
        return checkRecordSchemas(world, { urls, versions, saved, topics: listTopics(topic) }, signal)
      }

      const emptyResult = { decoded: [], undecoded: [], undecodable: [], skipped: [] }
      const result = await check().catch(
        unlessAborted(signal, (error) => ({
          ...emptyResult,
          unread: [`schema ids not checked: ${errorMessage(error)}`],
        })),
      )
      return { schemas: known({ ...result, problems: [], hasWritten: false }, topic) }
    },
    expect: (now) => now,
    done: ({ schemas }) => {
      if (!schemas.known) return { state: 'not-started', detail: 'not checked' }
      const detail = describeRecordCheck(schemas.value)
      // A check without a decoded record gets no tick.
      return { state: 'done', detail, brief: detail, warning: schemas.value.decoded.length === 0 && 'notice' }
    },
    shortfalls: listRecordShortfalls,
    coverage: describeRecordCoverage,
  })
