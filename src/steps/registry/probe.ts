// Proves that a registry works: it decodes one real record per topic, accepts a compatible schema and refuses an
// incompatible one (the answer is 200 for both), and writes a schema to a subject of kdr's own.
// Confluent's wire format is a zero byte, the schema id in four bytes, then the data.
import { act, type Step } from '../../engine/step.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { isKnownTrue, known } from '../../model/known.ts'
import { CANARY_SUBJECT_PREFIX, type RegistryProbeResult, type SchemaReference } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import type { KafkaRecord } from '../../ports/kafka.ts'
import type { SchemaText } from '../../ports/services.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { minutes, seconds } from '../../units.ts'

const MAGIC_BYTE = 0
const HEADER_BYTES = 5
const FETCH_LIMITS = { maxBytes: 256 * 1024, maxWait: 500 } as const

interface TopicWithSchema {
  readonly topic: string
  readonly of: 'key' | 'value'
}

/** Topics whose subjects follow TopicNameStrategy. Other subjects do not show their topic. */
const listTopicsWithSchemas = (now: Survey, subjects: readonly string[]): readonly TopicWithSchema[] => {
  if (!now.partitions.known) return []
  const table = now.partitions.value
  return subjects.flatMap((subject) => {
    const [, topic, of] = /^(.+)-(key|value)$/.exec(subject) ?? []
    return topic !== undefined && (of === 'key' || of === 'value') && table.topic(topic) !== undefined ? [{ topic, of }] : []
  })
}

const parseSchemaId = (bytes: Buffer | null): number | null =>
  bytes !== null && bytes.length >= HEADER_BYTES && bytes[0] === MAGIC_BYTE ? bytes.readInt32BE(1) : null

/** The oldest record of the topic that has a schema id; null: none on the first pages. */
const fetchOldestWithSchema = async (world: WriteWorld, now: Survey, { topic, of }: TopicWithSchema, signal: AbortSignal): Promise<Buffer | null> => {
  const rows = now.partitions.known ? Array.from(now.partitions.value.rowsOf(topic)).filter(({ leader }) => leader >= 0) : []
  const at = rows.map(({ partition }) => ({ topic, partition }))
  const [starts, ends] = await Promise.all([world.kafka.offsets({ ask: 'log-start' }, at, signal), world.kafka.offsets({ ask: 'high-watermark' }, at, signal)])
  for (const [index, topicPartition] of at.entries()) {
    const [start, end] = [starts[index]?.offset, ends[index]?.offset]
    if (start?.known !== true || end?.known !== true || start.value >= end.value) continue
    const { records } = await world.kafka.fetch(topicPartition, start.value, FETCH_LIMITS, signal)
    const getBytes = (record: KafkaRecord) => (of === 'key' ? record.key : record.value)
    const found = records.find((record) => parseSchemaId(getBytes(record)) !== null)
    if (found !== undefined) return getBytes(found)
  }
  return null
}

/** The referenced schemas first, each once, because Avro needs their names before the schema itself. */
const collectReferencedSchemas = async (
  resolve: (reference: SchemaReference) => Promise<SchemaText>,
  text: SchemaText,
  seen: Set<string> = new Set(),
): Promise<readonly string[]> => {
  const all: string[] = []
  for (const reference of text.references) {
    const name = JSON.stringify([reference.subject, reference.version])
    if (seen.has(name)) continue
    seen.add(name)
    all.push(...(await collectReferencedSchemas(resolve, await resolve(reference), seen)))
  }
  return [...all, text.schema]
}

/** Throws where the data does not fit the schema. */
const decodeAvro = async (schemas: readonly string[], data: Buffer): Promise<void> => {
  // biome-ignore lint/correctness/noUnresolvedImports: its main is a folder, which Node resolves and Biome does not.
  const { default: avro } = await import('avsc')
  const registry = {}
  const types = schemas.map((schema) => avro.Type.forSchema(JSON.parse(schema), { registry }))
  types.at(-1)?.fromBuffer(data)
}

/** `undecoded`: the schema type, if kdr cannot decode it; null: it was decoded. */
type SchemaDecodeResult = { readonly ok: true; readonly undecoded: string | null } | { readonly ok: false; readonly why: string } | null

/** Asks this instance for the schema of the topic's oldest record; null: no record has a schema id. */
const decodeOldestRecord = async (
  world: WriteWorld,
  now: Survey,
  url: string,
  subjectTopic: TopicWithSchema,
  signal: AbortSignal,
): Promise<SchemaDecodeResult> => {
  try {
    const bytes = await fetchOldestWithSchema(world, now, subjectTopic, signal)
    const id = parseSchemaId(bytes)
    if (bytes === null || id === null) return null
    const text = await world.registry.byId(url, id, signal)
    if (text === null) return { ok: false, why: `the record has schema id ${id}, which ${url} does not know` }
    if (text.type !== 'AVRO') return { ok: true, undecoded: text.type }
    const schemas = await collectReferencedSchemas(({ subject, version }) => world.registry.schema(url, subject, version, signal), text)
    await decodeAvro(schemas, bytes.subarray(HEADER_BYTES))
    return { ok: true, undecoded: null }
  } catch (error) {
    if (signal.aborted) throw signal.reason
    return { ok: false, why: errorMessage(error) }
  }
}

interface RegistryProbeTarget {
  readonly subject: string
  readonly urls: readonly string[]
}

const buildAvroRecord = (...fields: readonly object[]): SchemaText => ({
  type: 'AVRO',
  schema: JSON.stringify({ type: 'record', name: 'KdrCanary', fields }),
  references: [],
})
const BASE_FIELD = { name: 'run', type: 'string' }
const BASE_SCHEMA = buildAvroRecord(BASE_FIELD)
/** BACKWARD: a reader with a new field that has a default can read old records. */
const COMPATIBLE_SCHEMA = buildAvroRecord(BASE_FIELD, { name: 'note', type: 'string', default: '' })
const INCOMPATIBLE_SCHEMA = buildAvroRecord({ name: 'run', type: 'long' })

const collectProblem = async (text: string, attempt: () => Promise<boolean>, signal: AbortSignal): Promise<readonly string[]> => {
  try {
    return (await attempt()) ? [] : [text]
  } catch (error) {
    if (signal.aborted) throw signal.reason
    return [`${text}: ${errorMessage(error)}`]
  }
}

/** If the mode cannot be read, kdr assumes READWRITE: the write then shows whether that is right. */
const readGlobalMode = async (world: WriteWorld, url: string, signal: AbortSignal): Promise<string> => {
  try {
    return (await world.registry.mode(url, null, signal)) ?? 'READWRITE'
  } catch {
    signal.throwIfAborted()
    return 'READWRITE'
  }
}

/** Tests one write through the leader, then compatibility on every instance. */
const probeWrites = async (world: WriteWorld, { subject, urls }: RegistryProbeTarget, signal: AbortSignal): Promise<readonly string[]> => {
  const { registry } = world.change
  const [first] = urls
  if (first === undefined) return ['no instance answers']
  const mode = await readGlobalMode(world, first, signal)
  const readWrite = mode === 'READWRITE'
  const problems = mode === 'IMPORT' ? [`${first} is in mode IMPORT: clients cannot register schemas`] : []
  try {
    problems.push(
      ...(await collectProblem(
        'a write fails',
        async () => {
          await registry.configure(first, subject, 'BACKWARD', signal)
          if (readWrite) await registry.register(first, subject, BASE_SCHEMA, signal)
          return true
        },
        signal,
      )),
    )
    for (const url of problems.length === 0 && readWrite ? urls : []) {
      problems.push(
        ...(await collectProblem(
          `${url} calls a compatible schema incompatible`,
          () => checkCompatibleWithRetry(world, url, subject, COMPATIBLE_SCHEMA, signal),
          signal,
        )),
        ...(await collectProblem(
          `${url} calls an incompatible schema compatible`,
          async () => !(await world.registry.compatible(url, subject, INCOMPATIBLE_SCHEMA, signal)),
          signal,
        )),
      )
    }
  } finally {
    problems.push(
      ...(await collectProblem(
        `${subject} could not be removed`,
        async () => {
          await registry.remove(first, subject, signal)
          return true
        },
        signal,
      )),
    )
  }
  return problems
}

/** A follower needs a moment to read what the leader wrote. */
const checkCompatibleWithRetry = async (world: WriteWorld, url: string, subject: string, schema: SchemaText, signal: AbortSignal): Promise<boolean> => {
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await world.registry.compatible(url, subject, schema, signal)
    } catch (error) {
      if (attempt >= 10) throw error
      await world.clock.sleep(seconds(0.5), signal)
    }
  }
}

const probeDecoding = async (world: WriteWorld, now: Survey, urls: readonly string[], signal: AbortSignal): Promise<RegistryProbeResult> => {
  const subjects = new Set(getRegistryView(now)?.instances.flatMap(({ held }) => (held.known ? held.value.map(({ subject }) => subject) : [])) ?? [])
  const decoded: string[] = []
  const undecoded: string[] = []
  const withoutRecords: string[] = []
  const problems: string[] = []
  for (const subjectTopic of listTopicsWithSchemas(now, [...subjects].sort())) {
    const results = await Promise.all(urls.map((url) => decodeOldestRecord(world, now, url, subjectTopic, signal)))
    const bad = results.find((result) => result?.ok === false)
    if (bad?.ok === false) problems.push(`a record of ${subjectTopic.topic} (${subjectTopic.of}) does not decode: ${bad.why}`)
    else if (results.includes(null)) withoutRecords.push(subjectTopic.topic)
    else if (results.some((result) => result?.ok === true && result.undecoded !== null)) undecoded.push(subjectTopic.topic)
    else decoded.push(subjectTopic.topic)
  }
  return { decoded, undecoded, withoutRecords, problems }
}

export const probeSchemaRegistry = (skipReason: () => string | null = () => null): Step =>
  act<RegistryProbeTarget>({
    id: 'probe-registry',
    title: 'Test that the registry reads, checks and writes schemas',
    why: 'An answer only proves that a process runs. The registry must also decode a record, refuse a bad schema and accept a write.',
    effect: 'probe',
    budget: { expected: seconds(10), deadline: minutes(3) },
    guards: [],
    resolve: async (world) => {
      const nothing = skipReason()
      if (nothing !== null) return { nothing }
      const view = getRegistryView(await world.survey())
      const urls = (view?.instances ?? []).filter(({ reads }) => isKnownTrue(reads)).map(({ url }) => url)
      if (urls.length === 0) return { unknown: 'no instance of the registry answers' }
      return { target: { subject: `${CANARY_SUBJECT_PREFIX}${world.clock.randomHex(6)}`, urls } }
    },
    preview: ({ subject, urls }) => ({
      sentence: `decode one record of each topic that has a schema, then test compatibility and a write on subject ${subject}, at ${urls.join(', ')}`,
      changes: ['kdr changes only its own subject, and deletes it at the end'],
    }),
    act: async (world, target, signal) => {
      const proof = await probeDecoding(world, await world.survey(), target.urls, signal)
      const problems = [...proof.problems, ...(await probeWrites(world, target, signal))]
      return { schemas: known({ ...proof, problems }, `probe ${target.subject}`) }
    },
    expect: (now) => now,
    done: (now, { subject }) => {
      if (!now.schemas.known || now.schemas.by !== `probe ${subject}`) return { state: 'not-started', detail: 'kdr has not tested the registry' }
      const { decoded, undecoded, withoutRecords, problems } = now.schemas.value
      if (problems.length > 0) return { state: 'not-started', detail: joinTruncated(problems, 3), fatalReason: joinTruncated(problems, 3) }
      const empty = withoutRecords.length === 0 ? '' : `; without a record: ${joinTruncated(withoutRecords)}`
      const kinds = undecoded.length === 0 ? '' : `; NOT decoded, only their schema ids were checked (JSON or PROTOBUF): ${joinTruncated(undecoded)}`
      const records = decoded.length === 0 ? 'not checked whether records decode: kdr has decoded none' : `records of ${decoded.length} topics decode`
      return { state: 'done', detail: `${records}; compatibility checks and writes work${kinds}${empty}` }
    },
  })
