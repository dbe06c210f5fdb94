// A simulated cluster with two registries that hold the sample schemas.

import { listSimRegistries, refreshRegistryCache } from '../../src/adapters/simulated/registry.ts'
import { serializeSchemaManifest } from '../../src/backup/format/schema-manifest.ts'
import { isIdPlaceholder, type SchemaManifest } from '../../src/model/schema-registry.ts'
import { parseSchemaRecord } from '../../src/model/schemas/records.ts'
import type { SchemaManifestFile } from '../../src/steps/registry/assess.ts'
import { exportSchemas } from '../../src/survey/export-schemas.ts'
import { readSchemaRecords, readSchemaVersions } from '../../src/survey/read-schemas.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { formatSchemaVersions, registerSampleSchemas } from '../helpers/sample-schemas.ts'
import { composeRun, openSimulation } from './harness.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'

export const REGISTRY_URLS = ['http://127.0.0.1:19081', 'http://127.0.0.1:19082'] as const
const [FIRST_URL] = REGISTRY_URLS

export const openWithSchemas = async (options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
  const topics = [
    { name: '__kdr_orders', partitions: 3, configs: { 'min.insync.replicas': '2' } },
    { name: '__consumer_offsets', partitions: 5, configs: { 'min.insync.replicas': '2', 'cleanup.policy': 'compact' } },
  ]
  const simulation = openSimulation({ registries: 2, topics, ...options })
  await registerSampleSchemas(simulation.write.registry, simulation.write.probe, FIRST_URL, NO_ABORT)
  return simulation
}

const MANIFEST_PATH = '/simulated/schemas.json'

/** As `kdr schemas export` writes it; `raw: false` leaves the topic's records out. */
export const exportManifestFile = async (
  simulation: Simulation,
  raw = true,
): Promise<{ readonly file: SchemaManifestFile; readonly manifest: SchemaManifest }> => {
  const survey = await composeRun(simulation).deps.observe(['members', 'registry'], null, NO_ABORT)
  if (!survey.registry.known || survey.registry.value === null) throw new Error('there is no registry')
  const whole = await exportSchemas(simulation.ports, survey.registry.value, 'simulated', NO_ABORT)
  const manifest = raw ? whole : { ...whole, raw: null }
  const text = serializeSchemaManifest(manifest)
  simulation.files.set(MANIFEST_PATH, text)
  return { file: { path: MANIFEST_PATH, sha256: await simulation.ports.files.digest(text) }, manifest }
}

/** Every version, as one instance serves it. */
export const readServedVersions = async (simulation: Simulation, url: string): Promise<readonly string[]> => {
  const versions = await readSchemaVersions(simulation.ports.registry, url, NO_ABORT)
  return formatSchemaVersions(versions)
}

/** Lists the records of placeholders in a topic: the id of a live one, and otherwise its value. */
export const listIdPlaceholders = async ({ ports }: Simulation, topic = '_schemas') =>
  (await readSchemaRecords(ports, topic, NO_ABORT))
    .map(parseSchemaRecord)
    .filter(isIdPlaceholder)
    .map(({ value }) => (value?.['deleted'] === false ? value['id'] : value))

/** Deletes `_schemas` under the running instances, and creates it again with these partitions and the policy delete. */
export const recreateSimSchemasTopic = async (simulation: Simulation, partitions: number): Promise<void> => {
  // A simulated instance reads its topic only when it is asked.
  for (const node of listSimRegistries(simulation.state)) refreshRegistryCache(simulation.state, node)
  const { restore } = simulation.write
  await restore.deleteTopics(['_schemas'], NO_ABORT)
  await restore.createTopics([{ name: '_schemas', partitions, replicationFactor: 3, configs: {} }], NO_ABORT)
}
