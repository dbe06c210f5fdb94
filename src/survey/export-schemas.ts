// Exports every schema of a registry as a manifest: from an instance that answers, compared with the topic. The
// manifest names what could not be read, so that an incomplete one never counts as complete.
import { unique } from '../collections.ts'
import { errorMessage } from '../errors.ts'
import {
  describeSchemaVersion,
  isCanarySubject,
  type RegistryView,
  type SchemaManifest,
  type SchemaSet,
  toSchemaIdentity,
} from '../model/schema-registry.ts'
import type { ReadPorts } from '../ports/world.ts'
import { formatInstant } from '../units.ts'
import {
  readPartitionExtent,
  readPartitionRecords,
  readSchemaVersions,
  readSubjectSettings,
  replaySchemaRecords,
  toRawSchemaRecord,
} from './schema-registry.ts'

const EMPTY_SCHEMA_SET: SchemaSet = { versions: [], configs: {}, modes: {} }

/** The versions that `other` lacks, as text. */
const listMissingVersions = ({ versions }: SchemaSet, other: SchemaSet, why: string): readonly string[] => {
  const identities = new Set(other.versions.map(toSchemaIdentity))
  return versions
    .filter((version) => !identities.has(toSchemaIdentity(version)))
    .map((version) => `${describeSchemaVersion(version)} ${why}`)
}

const readServedSchemas = async ({ registry }: ReadPorts, url: string, signal: AbortSignal): Promise<SchemaSet> => {
  const versions = await readSchemaVersions(registry, url, signal)
  return {
    versions,
    ...(await readSubjectSettings(registry, url, unique(versions.map(({ subject }) => subject)), signal)),
  }
}

/** Asks the instances one after the other until one answers completely. Throws only the signal's reason. */
export const exportSchemas = async (
  ports: ReadPorts,
  view: RegistryView,
  clusterId: string | null,
  signal: AbortSignal,
): Promise<SchemaManifest> => {
  const missing: string[] = []
  let served: SchemaSet | null = null
  let registry = 'none answered'
  for (const { url } of view.instances) {
    try {
      served = await readServedSchemas(ports, url, signal)
      registry = url
      break
    } catch (error) {
      signal.throwIfAborted()
      missing.push(`${url}: ${errorMessage(error)}`)
    }
  }
  // Another instance has answered for those that did not.
  if (served !== null) missing.length = 0
  let raw: SchemaManifest['raw'] = null
  let stored: SchemaSet | null = null
  try {
    const at = { topic: view.topic, partition: 0 }
    const records = await readPartitionRecords(
      ports.kafka,
      at,
      await readPartitionExtent(ports.kafka, at, signal),
      signal,
    )
    stored = replaySchemaRecords(records)
    raw = { topic: view.topic, records: records.filter((record) => !isCanaryRecord(record.key)).map(toRawSchemaRecord) }
  } catch (error) {
    signal.throwIfAborted()
    missing.push(`records of ${view.topic}: ${errorMessage(error)}`)
  }
  const mismatches =
    served === null || stored === null
      ? []
      : [
          ...listMissingVersions(served, stored, `is not in ${view.topic}`),
          ...listMissingVersions(stored, served, 'is not served by the instance'),
        ]
  missing.push(...mismatches)
  // A topic that lacks served schemas must not be replayed. If no instance serves any, the topic is all there is.
  if (mismatches.length > 0) raw = null
  return {
    schema: 'kdr/schemas/1',
    clusterId,
    takenAt: formatInstant(ports.clock.now()),
    registry,
    ...(served ?? stored ?? EMPTY_SCHEMA_SET),
    raw,
    missing,
  }
}

/** Records of kdr's own canary subjects. */
const isCanaryRecord = (key: Buffer | null): boolean => {
  const parsed = JSON.parse(key?.toString('utf8') ?? '{}') as { subject?: unknown }
  return typeof parsed.subject === 'string' && isCanarySubject({ subject: parsed.subject })
}
