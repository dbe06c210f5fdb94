// Gives the topic of the Schema Registry the shape that a registry needs: one compacted partition. A wrong policy is
// altered in place. Kafka cannot remove partitions, so a topic with several is saved, deleted and created again.

import { joinTruncatedBy } from '../../collections.ts'
import { act, type Task, type TaskProgress, type TaskResolution } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import {
  adviseExportAndRestore,
  applySoftDeletes,
  findDependencyProblem,
  getRegistryView,
  listUnexpectedSchemas,
  needsNewSchemasTopic,
} from '../../judgement/schema-registry.ts'
import { advise, kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { known } from '../../model/known.ts'
import { PartitionTable } from '../../model/partitions.ts'
import { describeSchemaVersion } from '../../model/schema-registry.ts'
import { replaySchemaRecords, toSchemaKey } from '../../model/schemas/records.ts'
import { omitSizeBlock } from '../../model/size-block.ts'
import type { Survey } from '../../model/survey.ts'
import type { KafkaRecord } from '../../ports/kafka.ts'
import type { NewTopic } from '../../ports/kafka-backup.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { toRawRecord } from '../../survey/export-schemas.ts'
import { PROJECTED_SOURCE, projectRegistry } from '../../survey/projection.ts'
import { readEveryPartition } from '../../survey/read-schemas.ts'
import { minutes, seconds } from '../../units.ts'
import { appendToCompactedTopic } from '../compacted-topic.ts'
import { validateReplacements } from '../try-replacement.ts'
import { loadSchemaManifest, type RegistryDecision } from './assess.ts'

const COMPACT = { 'cleanup.policy': 'compact' } as const
const ASPECTS = ['brokers', 'partitions', 'registry', 'schemas'] as const
/** How often kdr replaces the topic if a broker creates it first, with its own defaults. */
const MAX_REPLACEMENTS = 5

interface TopicTarget {
  readonly topic: string
}

/** Predicts the survey in which the topic has one compacted partition. */
const withShapedTopic = (now: Survey, { topic }: TopicTarget): Survey => {
  if (!hasFacts(now, 'partitions', 'brokers')) return now
  const [table, by] = [now.partitions.value, PROJECTED_SOURCE]
  const replicas = now.brokers.value.slice(0, 3).map(({ id }) => id)
  const info = { name: topic, id: null, internal: false, minIsr: known(1, by), uncleanElection: known(false, by) }
  const row = {
    topic,
    partition: 0,
    leader: replicas[0] ?? -1,
    leaderEpoch: 0,
    replicas,
    isr: replicas,
    elr: [],
    lastKnownElr: [],
  }
  const shaped = PartitionTable.of(
    [
      ...table.topics.filter(({ name }) => name !== topic),
      { ...info, ...table.topic(topic), cleanupPolicy: known('compact', by) },
    ],
    [...[...table.rows()].filter((each) => each.topic !== topic), table.find(row) ?? row],
  )
  return projectRegistry({ ...now, partitions: known(shaped, by) }, (view) =>
    table.topic(topic) ? view : { ...view, stored: known({ records: 0, keys: [], configs: {}, modes: {} }, by) },
  )
}

/** Returns `done` once `isWrong` no longer holds. */
const checkShape = (now: Survey, isWrong: boolean, detail: string): TaskProgress => {
  const problem = findDependencyProblem(now)
  if (problem?.lacksData) return { state: 'unknown', detail: problem.because }
  return isWrong ? { state: 'not-started', detail: problem?.because ?? '' } : { state: 'done', detail }
}

/**
 * Deletes the topic if it `exists`, and creates it. Any client of the topic can make a broker create it first, so kdr
 * does not wait for the deletion, but keeps asking for the new topic meanwhile. Returns Kafka's last refusal, if any.
 */
const recreateTopic = async (
  { change: { restore }, clock }: WriteWorld,
  topic: NewTopic,
  exists: boolean,
  signal: AbortSignal,
) => {
  const create = async () => (await restore.createTopics([topic], signal)).get(topic.name)
  if (!exists) return create()

  const ended = new AbortController()
  const deletion = restore
    .deleteTopics([topic.name], AbortSignal.any([signal, ended.signal]))
    .catch((error: unknown) => {
      if (!ended.signal.aborted) throw error
    })
  const creation = poll(clock, create, {
    until: (refusal) => !isNameTaken(refusal) || ended.signal.aborted,
    every: 5,
    timeout: seconds(5),
    signal,
  })
  const [refusal] = await Promise.all([creation.finally(() => ended.abort()), deletion]).finally(() => ended.abort())
  return refusal
}

const isNameTaken = (refusal: string | undefined): boolean => refusal?.includes('TOPIC_ALREADY_EXISTS') === true

const requireCreatableTopic = (topic: string, refusal: string | undefined): void => {
  if (refusal !== undefined && !isNameTaken(refusal))
    throw new KdrError(`the cluster refuses to create ${topic}: ${refusal}`, { code: 'topic-not-created' })
}

async function* encodeRecords(records: readonly KafkaRecord[]): AsyncGenerator<Uint8Array> {
  for (const record of records) yield Buffer.from(`${JSON.stringify(toRawRecord(record))}\n`)
}

/** Replaces the topic until it has one partition, and writes its saved records into the new one. */
const replaceUntilSinglePartition = async (
  world: WriteWorld,
  topic: NewTopic,
  mayDelete: boolean,
  signal: AbortSignal,
): Promise<void> => {
  const { name } = topic
  requireCreatableTopic(name, (await world.backup.validateTopics([topic], signal)).get(name))
  let saved: readonly KafkaRecord[] = []
  for (let attempt = 0; ; attempt += 1) {
    const count = (await world.kafka.partialMetadata([name], signal)).rows.length
    if (count === 1) break
    if (count > 1 && !mayDelete)
      throw new KdrError(`a broker has created ${name} first, with ${count} partitions`, {
        code: 'topic-not-created',
        hint: kdr('runs', 'resume', world.run),
      })
    if (attempt === MAX_REPLACEMENTS)
      throw new KdrError(`a broker keeps creating ${name} with ${count} partitions before kdr can`, {
        code: 'topic-not-created',
        hint: advise`the export has the schemas, so stop the instances of the registry, then run ${kdr('runs', 'resume', world.run)}`,
      })
    if (count > 1) {
      // Kafka applies its policies only to a name that is free, so the validation above has not tried them.
      requireCreatableTopic(name, (await validateReplacements(world, [topic], signal)).get(name) ?? undefined)
      const records = await readEveryPartition(world.kafka, name, signal)
      await world.saveFile(`${name}-${world.clock.now()}.ndjson`, encodeRecords(records))
      saved = [...saved, ...records]
    }
    requireCreatableTopic(name, await recreateTopic(world, topic, count > 1, signal))
  }
  // A compacted topic takes no record without a key, and a registry ignores them.
  await appendToCompactedTopic(
    world,
    name,
    saved.filter(({ key }) => key !== null),
    signal,
  )
}

interface ReplaceTarget extends TopicTarget {
  /** 0 if the topic is missing. */
  readonly partitions: number
  readonly replicationFactor: number
  readonly configs: NewTopic['configs']
}

const resolveReplacement = async (
  world: ReadWorld,
  { manifest: file }: RegistryDecision,
): Promise<TaskResolution<ReplaceTarget>> => {
  const now = await world.survey()
  if (!hasFacts(now, 'partitions', 'brokers', 'registry'))
    return explainUnread(now, 'partitions', 'brokers', 'registry')
  const topic = now.registry.value?.topic
  if (topic === undefined || !needsNewSchemasTopic(now)) return { nothing: 'the topic has one partition' }

  const hint = adviseExportAndRestore()
  if (file === null) return { blocked: `kdr creates ${topic} again only with an export of the schemas`, hint }
  const manifest = await loadSchemaManifest(world, file)
  if ('blocked' in manifest) return manifest

  const signal = world.clock.deadline(minutes(5))
  const rows = [...now.partitions.value.rowsOf(topic)]
  const stored =
    rows.length === 0 ? [] : replaySchemaRecords(await readEveryPartition(world.kafka, topic, signal)).versions
  const keys = stored.map(toSchemaKey)
  const unsaved = listUnexpectedSchemas(applySoftDeletes(manifest.versions.map(toSchemaKey), keys), keys)
  if (unsaved.length > 0)
    return {
      blocked: `the export lacks schemas that ${topic} has: ${joinTruncatedBy(unsaved, describeSchemaVersion, 3)}`,
      hint,
    }

  const overrides = rows.length === 0 ? undefined : (await world.backup.topicOverrides([topic], signal)).get(topic)
  if (overrides?.known === false) return { unknown: `the settings of ${topic} could not be read: ${overrides.why}` }
  const kept = [...omitSizeBlock(overrides?.value ?? new Map())].flatMap(([key, value]) =>
    value === null ? [] : [[key, value] as const],
  )
  const replicationFactor = Math.max(rows[0]?.replicas.length ?? 0, Math.min(3, now.brokers.value.length))
  return {
    target: { topic, partitions: rows.length, replicationFactor, configs: { ...Object.fromEntries(kept), ...COMPACT } },
  }
}

export const replaceSchemasTopic = (incident: RegistryDecision): Task =>
  act<ReplaceTarget>({
    id: 'replace-schemas-topic',
    title: 'Create the topic of the registry with one partition',
    brief: true,
    why: 'A registry needs its records in one order, and refuses to start on several partitions.',
    effect: 'change',
    raiseEffect: ({ partitions }) => (partitions > 0 ? 'delete' : 'change'),
    challenge: ({ topic }) => topic,
    aspects: ASPECTS,
    budget: { expected: seconds(5) },
    guards: [],
    resolve: (world) => resolveReplacement(world, incident),
    preview: ({ topic, partitions }) =>
      partitions === 0
        ? `create ${topic} with one compacted partition`
        : {
            sentence: `delete ${topic} with its ${partitions} partitions, and create it with one`,
            changes: [
              'the export has every schema of the topic',
              'kdr saves its records in the folder of the run, and writes them into the new topic',
            ],
          },
    act: (world, { topic: name, partitions, replicationFactor, configs }, signal) =>
      replaceUntilSinglePartition(world, { name, partitions: 1, replicationFactor, configs }, partitions > 0, signal),
    expect: withShapedTopic,
    done: (now, { topic }) => checkShape(now, needsNewSchemasTopic(now), `${topic} has one partition`),
  })

const hasWrongPolicy = (now: Survey): boolean => findDependencyProblem(now)?.shape === 'policy'

export const compactSchemasTopic = (): Task =>
  act<TopicTarget>({
    id: 'compact-schemas-topic',
    title: 'Set the cleanup policy of the topic of the registry',
    brief: true,
    why: 'With another policy than compact, schemas expire, and a registry refuses to start.',
    effect: 'change',
    aspects: ASPECTS,
    budget: { expected: seconds(2) },
    guards: [],
    resolve: async (world) => {
      const now = await world.survey()
      const [problem, view] = [findDependencyProblem(now), getRegistryView(now)]
      if (problem?.lacksData) return { unknown: problem.because }
      return view !== null && hasWrongPolicy(now)
        ? { target: { topic: view.topic } }
        : { nothing: 'the topic is compacted' }
    },
    preview: ({ topic }, commands) => ({
      sentence: `set cleanup.policy of ${topic} to compact`,
      commands: [
        commands.kafka('kafka-configs', ['--alter', '--topic', topic, '--add-config', 'cleanup.policy=compact']),
      ],
    }),
    act: (world, { topic: name }, signal) => world.change.kafka.alterConfigs({ type: 'topic', name }, COMPACT, signal),
    expect: withShapedTopic,
    done: (now, { topic }) => checkShape(now, hasWrongPolicy(now), `${topic} is compacted`),
  })
