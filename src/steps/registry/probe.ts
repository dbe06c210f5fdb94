// The task that tests whether a Schema Registry works. The registry must:
// - have the schemas of real records from the cluster;
// - accept a new schema in a temporary subject of kdr's;
// - report a compatible schema as compatible, and an incompatible one as incompatible. The HTTP status is 200 for both,
//   so kdr checks the answer itself.
import { act, type Task } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { describeRegistryProbe } from '../../judgement/registry-health.ts'
import { listAnsweringUrls } from '../../judgement/schema-registry.ts'
import { known } from '../../model/known.ts'
import { CANARY_SUBJECT_PREFIX, type RegistryProbeResult } from '../../model/schema-registry.ts'
import { retry } from '../../ports/retry.ts'
import type { SchemaText } from '../../ports/services.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { readSchemaVersions } from '../../survey/read-schemas.ts'
import { type Millis, seconds } from '../../units.ts'
import { retryRegistryWrite } from '../checks/write-test.ts'
import { reloadSchemaManifest, type SchemaManifestFile } from './assess.ts'
import { checkRecordSchemas, describeRecordCoverage, listRecordShortfalls } from './check-records.ts'

interface RegistryProbeTarget {
  readonly subject: string
  readonly urls: readonly string[]
}

/**
 * Builds a test schema. Each test uses a new record name, so that the schema is new. Confluent's registry would give a
 * previously deleted schema its old id again, and a restore may have given that id to another schema.
 */
const buildAvroRecord = (name: string, fields: readonly object[]): SchemaText => ({
  type: 'AVRO',
  schema: JSON.stringify({ type: 'record', name, fields }),
  references: [],
})
const BASE_FIELDS = [{ name: 'run', type: 'string' }]
/** A BACKWARD compatible change: a reader can read old records if its new field has a default. */
const COMPATIBLE_FIELDS = [...BASE_FIELDS, { name: 'note', type: 'string', default: '' }]
const INCOMPATIBLE_FIELDS = [{ name: 'run', type: 'long' }]

/**
 * Tests a write on the first instance, and then the compatibility check on every instance. If `mayTakeId` is false, the
 * test must not use up a schema id, so it only writes a setting.
 */
const probeWrites = async (
  world: WriteWorld,
  { subject, urls }: RegistryProbeTarget,
  { mayTakeId, retryFor }: { readonly mayTakeId: boolean; readonly retryFor: Millis | undefined },
  signal: AbortSignal,
): Promise<Pick<RegistryProbeResult, 'hasWritten' | 'isReadBack' | 'leftover' | 'problems'>> => {
  const { registry } = world.change
  const [firstUrl = ''] = urls
  // If the mode cannot be read, kdr assumes READWRITE: the write then shows whether that is right.
  const mode =
    (await world.registry.mode(firstUrl, null, signal).catch(unlessAborted(signal, () => null))) ?? 'READWRITE'
  const problems = mode === 'IMPORT' ? [`${firstUrl} is in mode IMPORT: clients cannot register schemas`] : []
  if (mode !== 'READWRITE') return { hasWritten: false, problems }

  /** Adds `problem` to the list if the request fails, or if it returns `wrongAnswer`. */
  const test = async (problem: string, request: Promise<unknown>, wrongAnswer?: boolean): Promise<void> => {
    const answer = await request.catch(
      unlessAborted(signal, (error) => problems.push(`${problem}: ${errorMessage(error)}`)),
    )
    if (wrongAnswer !== undefined && answer === wrongAnswer) problems.push(problem)
  }

  const write = async (): Promise<void> => {
    await registry.configure(firstUrl, subject, 'BACKWARD', signal)
    if (mayTakeId) await registry.register(firstUrl, subject, buildAvroRecord(subject, BASE_FIELDS), signal)
  }

  let leftover: string | undefined
  try {
    await test('a write fails', retryRegistryWrite(world, write, signal, retryFor))
    for (const url of problems.length === 0 && mayTakeId ? urls : []) {
      const ask = (fields: readonly object[]) =>
        world.registry.compatible(url, subject, buildAvroRecord(subject, fields), signal)
      // A follower needs a moment to read what the leader wrote.
      const isAccepted = retry(world.clock, () => ask(COMPATIBLE_FIELDS), { every: seconds(0.5), attempts: 11, signal })
      await test(`${url} calls a compatible schema incompatible`, isAccepted, false)
      await test(`${url} calls an incompatible schema compatible`, ask(INCOMPATIBLE_FIELDS), true)
    }
  } finally {
    const remove = () =>
      mayTakeId ? registry.remove(firstUrl, subject, signal) : registry.configure(firstUrl, subject, null, signal)
    const removal = problems.length > 0 ? remove() : retryRegistryWrite(world, remove, signal)
    leftover =
      (await removal.catch(
        unlessAborted(signal, (error) => `${subject} could not be removed: ${errorMessage(error)}`),
      )) ?? undefined
  }
  return { hasWritten: true, isReadBack: mayTakeId && problems.length === 0, problems, ...(leftover && { leftover }) }
}

/**
 * Builds the task. `file` is an export of the schemas to compare with, if there is one. The task adds its result to the
 * survey as `schemas`. `retryFor` is how long it repeats a failed write; by default, as long as an election takes.
 */
export const probeSchemaRegistry = (
  file: SchemaManifestFile | null,
  { skipReason, retryFor }: { readonly skipReason?: () => string | null; readonly retryFor?: Millis } = {},
): Task =>
  act<RegistryProbeTarget>({
    id: 'probe-registry',
    title: 'Test that the registry reads, checks and writes schemas',
    brief: true,
    why:
      'An answer only proves that a process runs. ' +
      'The registry must also decode a record, refuse a bad schema and accept a write.',
    effect: 'probe',
    budget: { expected: seconds(10) },
    guards: [],
    resolve: async (world) => {
      const nothing = skipReason?.()
      if (nothing) return { nothing }
      const urls = listAnsweringUrls(await world.survey())
      if (urls.length === 0) return { unknown: 'no instance of the registry answers' }
      return { target: { subject: `${CANARY_SUBJECT_PREFIX}${world.clock.randomHex(6)}`, urls } }
    },
    preview: ({ subject, urls }) => ({
      sentence:
        'look up the schema ids in the oldest and newest records of each topic, ' +
        `then test compatibility and a write on subject ${subject}, at ${urls.join(', ')}`,
      outcome: 'kdr changes only its own subject, and deletes it at the end',
    }),
    act: async (world, target, signal) => {
      const { urls, subject } = target
      const versions = await readSchemaVersions(world.registry, urls[0] ?? '', signal)
      const saved = file === null ? [] : (await reloadSchemaManifest(world, file)).versions
      const records = await checkRecordSchemas(world, { urls, versions, saved, topics: null }, signal)
      // If some records cannot be decoded, register no test schema. It could get the id of one of their lost schemas,
      // and Karapace would keep serving it under that id even after its deletion.
      const writes = await probeWrites(world, target, { mayTakeId: records.undecodable.length === 0, retryFor }, signal)
      return { schemas: known({ ...records, ...writes }, `probe ${subject}`) }
    },
    expect: (now) => now,
    done: (now, { subject }) => {
      // `by` names the source of the result. A result of another test does not count.
      if (!now.schemas.known || now.schemas.by !== `probe ${subject}`)
        return { state: 'not-started', detail: 'kdr has not tested the registry' }
      const { problems } = now.schemas.value
      if (problems.length > 0)
        return { state: 'not-started', detail: joinTruncated(problems, 3), fatalReason: joinTruncated(problems, 3) }
      return { state: 'done', detail: describeRegistryProbe(now.schemas.value) }
    },
    shortfalls: listRecordShortfalls,
    coverage: describeRecordCoverage,
  })
