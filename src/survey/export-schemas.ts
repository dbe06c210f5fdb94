// Exports every schema of a Schema Registry into one document, the "manifest". It has the records of the registry's
// topic, and any schemas that an instance has only in memory. The manifest also lists what could not be read, so that
// an incomplete export is never taken for a complete one.
import { errorMessage, unlessAborted } from '../errors.ts'
import {
  describeSchemaVersion,
  isCanarySubject,
  type RawSchemaRecord,
  type RegistryView,
  type SchemaManifest,
  type SchemaSet,
  type SubjectConfig,
  toSchemaIdentity,
} from '../model/schema-registry.ts'
import { planSchemaMerge } from '../model/schemas/merge.ts'
import {
  encodeSchemaSet,
  parseSchemaRecord,
  pickSchemaExtras,
  replaySchemaRecords,
  type SchemaRecord,
} from '../model/schemas/records.ts'
import type { ReadWorld } from '../ports/world.ts'
import { formatInstant } from '../units.ts'
import { readEveryPartition, readSchemaVersions, readSubjectSettings } from './read-schemas.ts'

/**
 * Reads the schemas from the instance with the most versions, because another one may have restarted after a loss.
 * Returns null if none answers, and then adds the errors to `missing`.
 */
const readServedSchemas = async (
  { registry }: Pick<ReadWorld, 'registry'>,
  view: RegistryView,
  missing: string[],
  signal: AbortSignal,
) => {
  const failures: string[] = []
  let best: (SchemaSet & { url: string; fields: ReadonlyMap<string, SubjectConfig> }) | undefined
  for (const { url } of view.instances) {
    try {
      const versions = await readSchemaVersions(registry, url, signal)
      if (best === undefined || versions.length > best.versions.length)
        best = { url, versions, ...(await readSubjectSettings(registry, url, versions, signal)) }
    } catch (error) {
      signal.throwIfAborted()
      failures.push(`${url}: ${errorMessage(error)}`)
    }
  }
  if (best === undefined) missing.push(...failures)
  return best ?? null
}

/** Encodes a record for the manifest. One that kdr has generated was never in the topic, and gets the offset -1. */
export const toRawRecord = ({
  offset = -1n,
  key,
  value,
}: SchemaRecord & { readonly offset?: bigint }): RawSchemaRecord => ({
  offset: offset.toString(),
  key: key?.toString('base64') ?? null,
  value: value?.toString('base64') ?? null,
})

/**
 * Builds the manifest of a registry's schemas. Without `readsTopic`, it has only what an instance serves. Throws only
 * if the signal is aborted.
 */
export const exportSchemas = async (
  ports: Pick<ReadWorld, 'registry' | 'kafka' | 'clock'>,
  view: RegistryView,
  clusterId: string | null,
  signal: AbortSignal,
  readsTopic = true,
): Promise<SchemaManifest> => {
  const missing: string[] = []
  const served = await readServedSchemas(ports, view, missing, signal)
  const stored = readsTopic
    ? await readEveryPartition(ports.kafka, view.topic, signal).catch(
        unlessAborted(signal, (error) => void missing.push(`records of ${view.topic}: ${errorMessage(error)}`)),
      )
    : undefined

  let records: readonly SchemaRecord[] = (stored ?? []).filter((record) => !isCanarySubject(parseSchemaRecord(record)))
  const inTopic = new Set(replaySchemaRecords(records, view.flavour).versions.map(describeSchemaVersion))
  const onlyInMemory = (served?.versions ?? []).map(describeSchemaVersion).filter((name) => !inTopic.has(name))
  if (stored !== undefined) missing.push(...onlyInMemory.map((name) => `${name} is not in ${view.topic}`))

  // Generate records for the schemas that only the instance has. If an id means another schema in the topic, the
  // instance's meaning wins (`savedWins`), because clients use that one.
  if (served !== null && onlyInMemory.length > 0)
    records = [
      ...records,
      ...planSchemaMerge(records, encodeSchemaSet(served, served.fields), {
        flavour: view.flavour,
        savedWins: true,
        isCurrent: true,
      }).records,
    ]
  const { versions, configs, modes } = replaySchemaRecords(records, view.flavour)

  // In the topic, sensitive metadata is encrypted. An import needs it in plain form, so take it from the instance.
  const servedExtras = new Map(served?.versions.map((each) => [toSchemaIdentity(each), pickSchemaExtras({ ...each })]))
  return {
    schema: 'kdr/schemas/1',
    clusterId,
    takenAt: formatInstant(ports.clock.now()),
    registry: served?.url ?? 'none answered',
    versions: versions.map((each) => ({ ...each, ...servedExtras.get(toSchemaIdentity(each)) })),
    configs: { ...configs, ...served?.configs },
    modes: { ...modes, ...served?.modes },
    raw: { topic: view.topic, records: records.map(toRawRecord) },
    missing,
  }
}
