// Proves that a registry works: it decodes one real record per topic, accepts a compatible schema and refuses an
// incompatible one (the answer is 200 for both), and writes a schema to a subject of kdr's own.
// Confluent's wire format is a zero byte, the schema id in four bytes, then the data.
import { act, type Step } from '../../engine/step.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { isKnownTrue, known } from '../../model/known.ts'
import { CANARY_SUBJECT_PREFIX, type RegistryProbeResult, type SchemaReference } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import type { KafkaRecord } from '../../ports/kafka.ts'
import { retry } from '../../ports/retry.ts'
import type { SchemaText } from '../../ports/services.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { KIB, minutes, plural, seconds } from '../../units.ts'

const MAGIC_BYTE = 0
const HEADER_BYTES = 5
const FETCH_LIMITS = { maxBytes: 256 * KIB, maxWait: 500 } as const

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
    return topic !== undefined && (of === 'key' || of === 'value') && table.topic(topic) !== undefined
      ? [{ topic, of }]
      : []
  })
}

const parseSchemaId = (bytes: Buffer | null): number | null =>
  bytes !== null && bytes.length >= HEADER_BYTES && bytes[0] === MAGIC_BYTE ? bytes.readInt32BE(1) : null

/** The oldest record of the topic that has a schema id; null: none on the first pages. */
const fetchOldestWithSchema = async (
  world: WriteWorld,
  now: Survey,
  { topic, of }: TopicWithSchema,
  signal: AbortSignal,
): Promise<Buffer | null> => {
  const rows = now.partitions.known
    ? Array.from(now.partitions.value.rowsOf(topic)).filter(({ leader }) => leader >= 0)
    : []
  const at = rows.map(({ partition }) => ({ topic, partition }))
  const [starts, ends] = await Promise.all([
    world.kafka.offsets({ kind: 'log-start' }, at, signal),
    world.kafka.offsets({ kind: 'high-watermark' }, at, signal),
  ])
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

/** `undecoded`: kdr cannot decode this type of schema. `empty`: no record has a schema id. */
type DecodeResult = 'decoded' | 'undecoded' | 'empty'

/** Asks this instance for the schema of the topic's oldest record. Throws if that does not decode. */
const decodeOldestRecord = async (
  world: WriteWorld,
  now: Survey,
  url: string,
  topic: TopicWithSchema,
  signal: AbortSignal,
): Promise<DecodeResult> => {
  const bytes = await fetchOldestWithSchema(world, now, topic, signal)
  const id = parseSchemaId(bytes)
  if (bytes === null || id === null) return 'empty'
  const text = await world.registry.byId(url, id, signal)
  if (text === null) throw new Error(`the record has schema id ${id}, which ${url} does not know`)
  if (text.type !== 'AVRO') return 'undecoded'
  const schemas = await collectReferencedSchemas(
    ({ subject, version }) => world.registry.schema(url, subject, version, signal),
    text,
  )
  await decodeAvro(schemas, bytes.subarray(HEADER_BYTES))
  return 'decoded'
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

/** Tests one write through the leader, then compatibility on every instance. */
const probeWrites = async (
  world: WriteWorld,
  { subject, urls }: RegistryProbeTarget,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const { registry } = world.change
  const [first] = urls
  if (first === undefined) return ['no instance answers']
  // If the mode cannot be read, kdr assumes READWRITE: the write then shows whether that is right.
  const mode = (await world.registry.mode(first, null, signal).catch(unlessAborted(signal, () => null))) ?? 'READWRITE'
  const problems = mode === 'IMPORT' ? [`${first} is in mode IMPORT: clients cannot register schemas`] : []
  /** Notes the problem if the request fails, or if its answer is `wrong`. */
  const test = async (problem: string, request: Promise<unknown>, wrong?: boolean): Promise<void> => {
    const answer = await request.catch(
      unlessAborted(signal, (error) => problems.push(`${problem}: ${errorMessage(error)}`)),
    )
    if (wrong !== undefined && answer === wrong) problems.push(problem)
  }
  const write = async (): Promise<void> => {
    await registry.configure(first, subject, 'BACKWARD', signal)
    if (mode === 'READWRITE') await registry.register(first, subject, BASE_SCHEMA, signal)
  }
  try {
    await test('a write fails', write())
    for (const url of problems.length === 0 && mode === 'READWRITE' ? urls : []) {
      const ask = (schema: SchemaText) => world.registry.compatible(url, subject, schema, signal)
      // A follower needs a moment to read what the leader wrote.
      const isAccepted = retry(world.clock, () => ask(COMPATIBLE_SCHEMA), { every: seconds(0.5), attempts: 11, signal })
      await test(`${url} calls a compatible schema incompatible`, isAccepted, false)
      await test(`${url} calls an incompatible schema compatible`, ask(INCOMPATIBLE_SCHEMA), true)
    }
  } finally {
    await test(`${subject} could not be removed`, registry.remove(first, subject, signal))
  }
  return problems
}

const probeDecoding = async (
  world: WriteWorld,
  now: Survey,
  urls: readonly string[],
  signal: AbortSignal,
): Promise<RegistryProbeResult> => {
  const subjects = new Set(
    getRegistryView(now)?.instances.flatMap(({ held }) =>
      held.known ? held.value.map(({ subject }) => subject) : [],
    ) ?? [],
  )
  const decoded: string[] = []
  const undecoded: string[] = []
  const withoutRecords: string[] = []
  const problems: string[] = []
  for (const subjectTopic of listTopicsWithSchemas(now, [...subjects].sort())) {
    const toFailure = unlessAborted(signal, (error) => ({ why: errorMessage(error) }))
    const results = await Promise.all(
      urls.map((url) => decodeOldestRecord(world, now, url, subjectTopic, signal).catch(toFailure)),
    )
    const failure = results.find((result) => typeof result !== 'string')
    if (failure !== undefined)
      problems.push(`a record of ${subjectTopic.topic} (${subjectTopic.of}) does not decode: ${failure.why}`)
    else if (results.includes('empty')) withoutRecords.push(subjectTopic.topic)
    else if (results.includes('undecoded')) undecoded.push(subjectTopic.topic)
    else decoded.push(subjectTopic.topic)
  }
  return { decoded, undecoded, withoutRecords, problems }
}

export const probeSchemaRegistry = (skipReason: () => string | null = () => null): Step =>
  act<RegistryProbeTarget>({
    id: 'probe-registry',
    title: 'Test that the registry reads, checks and writes schemas',
    why:
      'An answer only proves that a process runs. ' +
      'The registry must also decode a record, refuse a bad schema and accept a write.',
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
      sentence:
        'decode one record of each topic that has a schema, ' +
        `then test compatibility and a write on subject ${subject}, at ${urls.join(', ')}`,
      changes: ['kdr changes only its own subject, and deletes it at the end'],
    }),
    act: async (world, target, signal) => {
      const proof = await probeDecoding(world, await world.survey(), target.urls, signal)
      const problems = [...proof.problems, ...(await probeWrites(world, target, signal))]
      return { schemas: known({ ...proof, problems }, `probe ${target.subject}`) }
    },
    expect: (now) => now,
    done: (now, { subject }) => {
      if (!now.schemas.known || now.schemas.by !== `probe ${subject}`)
        return { state: 'not-started', detail: 'kdr has not tested the registry' }
      const { decoded, undecoded, withoutRecords, problems } = now.schemas.value
      if (problems.length > 0)
        return { state: 'not-started', detail: joinTruncated(problems, 3), fatalReason: joinTruncated(problems, 3) }
      const empty = withoutRecords.length === 0 ? '' : `; without a record: ${joinTruncated(withoutRecords)}`
      const kinds =
        undecoded.length === 0
          ? ''
          : `; NOT decoded, only their schema ids were checked (JSON or PROTOBUF): ${joinTruncated(undecoded)}`
      const records =
        decoded.length === 0
          ? 'not checked whether records decode: kdr has decoded none'
          : `records of ${plural(decoded.length, 'topic')} decode`
      return { state: 'done', detail: `${records}; compatibility checks and writes work${kinds}${empty}` }
    },
  })
