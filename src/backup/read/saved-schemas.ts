// Reads the schemas in a backup. It has them twice: as an export of the Schema Registry in its metadata, and as the
// records of the registry's topic.
import { walkBatches } from '../../model/batches/batch.ts'
import { decodeRecords } from '../../model/batches/records.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../../model/schema-registry.ts'
import { listManifestRecords, type SchemaRecord } from '../../model/schemas/records.ts'
import type { BackupMetadata } from '../format/manifest.ts'
import { toSchemaManifest } from '../format/schema-manifest.ts'
import type { OpenedStore } from './opened-store.ts'
import { openArchive } from './read-archive.ts'
import { readStoredSegment, type StoredPartition } from './stored-partitions.ts'

/** Returns the name of the registry's topic in a backup's export, or else the default name. */
export const getBackupSchemasTopic = ({ schemas }: Pick<BackupMetadata, 'schemas'>): string =>
  toSchemaManifest(schemas)?.raw?.topic ?? DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic

/** Returns the export of a backup as records of the registry's topic. The list is empty if it has no export. */
export const listExportedRecords = ({ schemas }: Pick<BackupMetadata, 'schemas'>): readonly SchemaRecord[] => {
  const manifest = toSchemaManifest(schemas)
  return manifest === null ? [] : listManifestRecords(manifest)
}

/** Reads all records of these partitions into memory. */
export const readStoredRecords = async (partitions: readonly StoredPartition[], signal: AbortSignal) => {
  const pages: SchemaRecord[][] = []
  for (const segment of partitions.flatMap(({ segments }) => segments)) {
    const { bytes, release } = await readStoredSegment(segment, signal)
    const copy = Buffer.from(bytes)
    release()
    pages.push([...walkBatches(copy)].flatMap((batch) => decodeRecords(batch)))
  }
  return pages.flat()
}

/** Returns the export in a backup, or null if it has none. */
export const readBackupSchemas = async ({ store, keyring }: OpenedStore, name: string, signal: AbortSignal) =>
  toSchemaManifest((await (await openArchive(store, name, keyring, signal)).metadata(signal)).schemas)
