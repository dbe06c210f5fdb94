// Replays a manifest: while every registry is stopped, kdr writes the records of the manifest unchanged into
// `_schemas`. Subjects, versions, ids and deletions come back exactly as they were.
import { inChunksBySize } from '../../collections.ts'
import { act, type ForEachPart, forEach, type RunbookPart, SAMPLE_NAME, type Step } from '../../engine/step.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import {
  noUnexpectedSchemasGuard,
  registryDependencyGuard,
  registryStoppedGuard,
} from '../../judgement/guards/registry.ts'
import { getRegistryView, subtractSchemas } from '../../judgement/schema-registry.ts'
import { filterNodesByRole } from '../../model/node.ts'
import type { RawSchemaRecord, SchemaKey } from '../../model/schema-registry.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import type { RecordInput } from '../../ports/kafka.ts'
import { KIB, minutes, seconds } from '../../units.ts'
import { buildStopStep, type NodeTarget } from '../nodes.ts'
import {
  loadSchemaManifest,
  NO_SCHEMA_MANIFEST,
  type RegistryDecision,
  reloadSchemaManifest,
  withSchemasRestored,
} from './assess.ts'
import { buildInstanceStep, REGISTRY_STOP_GRACE_MS } from './restart.ts'

const listRegistryNodes = ({ members }: Survey, which: 'running' | 'stopped') =>
  filterNodesByRole(members, 'schema-registry').filter(
    ({ state }) => state.known && (state.value === 'stopped') === (which === 'stopped'),
  )

/**
 * Every schema is already in the topic. Registries that run read it, for example after a crash while they were
 * starting.
 */
const hasAllSchemas = (now: Survey, expected: readonly SchemaKey[]): boolean => {
  const stored = getRegistryView(now)?.stored
  return stored?.known === true && subtractSchemas(expected, stored.value.keys).length === 0
}

const stopInstance = (name: string, incident: RegistryDecision): Step =>
  buildStopStep<NodeTarget>({
    id: 'stop-registry',
    title: `Stop ${name}`,
    why: 'A registry that runs while kdr writes its topic would keep its old schemas in memory.',
    aspects: ['members'],
    budget: { expected: seconds(5), deadline: minutes(2) },
    guards: [noToolManagesNodeGuard(), registryDependencyGuard()],
    stop: { grace: REGISTRY_STOP_GRACE_MS },
    resolve: async (world) => {
      const now = await world.survey()
      const uid = findNodeByName(now, name)?.uid
      if (uid?.known !== true) return { unknown: `${name} could not be read` }
      if (uid.value === null) return { nothing: `${name} does not run` }
      return hasAllSchemas(now, incident.value().safe)
        ? { nothing: 'every schema is already in the topic' }
        : { target: { member: name, uid: uid.value } }
    },
    describe: ({ member }) => ({
      sentence: `stop ${member}`,
      changes: [`clients cannot read schemas from ${member} until it runs again`],
    }),
    done: (now, { member }) => {
      const uid = findNodeByName(now, member)?.uid
      if (uid?.known !== true) return { state: 'unknown', detail: `${member} could not be read` }
      return uid.value !== null
        ? { state: 'not-started', detail: `${member} still runs` }
        : { state: 'done', detail: `${member} no longer runs` }
    },
  })

const stopAllInstances = (incident: RegistryDecision): ForEachPart =>
  forEach({
    id: 'stop-registries',
    title: 'Every instance',
    sample: () => [stopInstance(SAMPLE_NAME, incident)],
    readsSurvey: true,
    items: (now) =>
      incident.manifest === null
        ? []
        : listRegistryNodes(now, 'running').map(({ name }) => ({
            key: name,
            title: name,
            parts: [stopInstance(name, incident)],
          })),
  })

/** For one request, well below max.message.bytes (1 MiB). */
const MAX_BATCH_BYTES = 512 * KIB

const toRecordInput = ({ key, value }: RawSchemaRecord): RecordInput => ({
  key: key === null ? null : Buffer.from(key, 'base64'),
  value: value === null ? null : Buffer.from(value, 'base64'),
})

const estimateRecordBytes = ({ key, value }: RecordInput): number => (key?.length ?? 0) + (value?.length ?? 0) + 64

interface ReplaySchemasTarget {
  readonly topic: string
  readonly records: number
  readonly manifest: string
}

const replayRecords = (incident: RegistryDecision): Step =>
  act<ReplaySchemasTarget>({
    id: 'replay-schemas',
    title: 'Write the records of the manifest into the topic',
    why:
      'kdr writes the records unchanged, with deletions and settings. ' +
      'Each schema then has the id that records refer to.',
    effect: 'change',
    aspects: ['members', 'partitions', 'registry', 'schemas'],
    budget: { expected: seconds(10), deadline: minutes(10) },
    guards: [registryStoppedGuard(), registryDependencyGuard(), noUnexpectedSchemasGuard(() => incident.value().safe)],
    resolve: async (world) => {
      if (incident.manifest === null) return { nothing: NO_SCHEMA_MANIFEST }
      const view = getRegistryView(await world.survey())
      if (view === null) return { unknown: 'the registry could not be read' }
      const manifest = await loadSchemaManifest(world, incident.manifest)
      if ('blocked' in manifest) return manifest
      if (manifest.raw === null) return { blocked: `${incident.manifest.path} has no records of the topic` }
      return { target: { topic: view.topic, records: manifest.raw.records.length, manifest: incident.manifest.path } }
    },
    preview: ({ topic, records, manifest }) => ({
      sentence: `write ${records} records of ${manifest} into ${topic}`,
      changes: [`${topic} has every schema of the manifest again, with its old id`],
    }),
    act: async (world, { topic }, signal) => {
      if (incident.manifest === null) return
      const records = (await reloadSchemaManifest(world, incident.manifest)).raw?.records.map(toRecordInput) ?? []
      for (const batch of inChunksBySize(records, estimateRecordBytes, MAX_BATCH_BYTES))
        await world.change.kafka.append({ topic, partition: 0 }, batch, signal)
    },
    expect: (now) => withSchemasRestored(now, incident),
    done: (now) => {
      const view = getRegistryView(now)
      if (view === null || !view.stored.known)
        return { state: 'unknown', detail: 'the schemas in the topic could not be read' }
      const { safe } = incident.value()
      const missing = subtractSchemas(safe, view.stored.value.keys).length
      // Writing the same records again changes nothing: the last record of each key counts, and the order is the same.
      return missing === 0
        ? { state: 'done', detail: `${view.topic} has all ${safe.length} schemas` }
        : { state: 'not-started', detail: `${view.topic} lacks ${missing} of ${safe.length}` }
    },
  })

const startInstance = (name: string): Step =>
  buildInstanceStep({
    id: 'start-registry',
    title: `Start ${name}`,
    why: 'The registry reads its topic from the beginning and serves the schemas in it.',
    budget: { expected: seconds(15), deadline: minutes(4) },
    guards: [noToolManagesNodeGuard(), registryDependencyGuard()],
    resolve: async (world) => {
      const uid = findNodeByName(await world.survey(), name)?.uid
      if (uid?.known !== true) return { unknown: `${name} could not be read` }
      return uid.value === null
        ? { target: { member: name, uid: null, revives: false, because: 'it was stopped' } }
        : { nothing: `${name} runs` }
    },
    describe: () => `start ${name}`,
  })

const START_ALL_INSTANCES: ForEachPart = forEach({
  id: 'start-registries',
  title: 'Every instance',
  sample: () => [startInstance(SAMPLE_NAME)],
  readsSurvey: true,
  items: (now) =>
    listRegistryNodes(now, 'stopped').map(({ name }) => ({ key: name, title: name, parts: [startInstance(name)] })),
})

export const replaySchemaManifest = (incident: RegistryDecision): readonly RunbookPart[] => [
  stopAllInstances(incident),
  replayRecords(incident),
  START_ALL_INSTANCES,
]
