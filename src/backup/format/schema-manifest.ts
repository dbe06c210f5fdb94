// Reads and writes the schema manifest: the export of a Schema Registry, from `kdr schemas export` or in a backup.
// Parsing is strict, because after a restore these schemas decode every record of the cluster.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import {
  compareSchemaVersions,
  qualifyReference,
  type SchemaManifest,
  type SchemaVersion,
  toVersionKey,
} from '../../model/schema-registry.ts'
import { countSchema } from './count-schema.ts'
import { parseChecksummedJson } from './json.ts'

const referenceSchema = v.strictObject({ name: v.string(), subject: v.string(), version: countSchema })
const versionSchema = v.strictObject({
  subject: v.pipe(v.string(), v.nonEmpty()),
  version: v.pipe(countSchema, v.minValue(1)),
  id: countSchema,
  deleted: v.boolean(),
  type: v.string(),
  schema: v.string(),
  references: v.array(referenceSchema),
  metadata: v.exactOptional(v.unknown()),
  ruleSet: v.exactOptional(v.unknown()),
})
const base64Schema = v.nullable(v.pipe(v.string(), v.regex(/^[A-Za-z0-9+/]*={0,2}$/, 'must be base64')))
const rawRecordsSchema = v.strictObject({
  topic: v.string(),
  records: v.array(v.strictObject({ offset: v.string(), key: base64Schema, value: base64Schema })),
})
const bySubjectSchema = v.record(v.string(), v.string())

const manifestSchema = v.strictObject({
  schema: v.literal('kdr/schemas/1'),
  clusterId: v.nullable(v.string()),
  takenAt: v.string(),
  registry: v.string(),
  versions: v.array(versionSchema),
  configs: bySubjectSchema,
  modes: bySubjectSchema,
  raw: v.nullable(rawRecordsSchema),
  missing: v.array(v.string()),
})

const invalidSchemaManifestError = (path: string, why: string, hint?: string): KdrError =>
  new KdrError(`${path} is not a schema manifest: ${why}`, {
    code: 'bad-manifest',
    exit: 'corrupt',
    hint: hint ?? advise`${kdrNext('schemas', 'export')} writes one`,
  })

/** Parses and validates an export of schemas. Throws `bad-manifest` (exit 21) if it is invalid or damaged. */
export const parseSchemaManifest = (text: string, path: string): SchemaManifest => {
  const manifest = parseChecksummedJson(manifestSchema, text, (why, hint) =>
    invalidSchemaManifestError(path, why, hint),
  )
  if (new Set(manifest.versions.map(toVersionKey)).size < manifest.versions.length)
    throw invalidSchemaManifestError(path, 'it has a version twice')
  return manifest
}

export const serializeSchemaManifest = (manifest: SchemaManifest): string =>
  `${JSON.stringify(withChecksum(manifest), null, 1)}\n`

/** Returns the export in the metadata of a backup, or null if the backup has no valid one. */
export const toSchemaManifest = (schemas: unknown): SchemaManifest | null =>
  v.is(manifestSchema, schemas) ? schemas : null

/**
 * Sorts versions so that each follows those that it refers to, then by subject and version. Throws `bad-manifest` for
 * circular or missing references.
 */
export const sortSchemasForImport = (versions: readonly SchemaVersion[], path: string): readonly SchemaVersion[] => {
  const byName = new Map(versions.map((version) => [toVersionKey(version), version]))
  const order: SchemaVersion[] = []
  const state = new Map<string, 'open' | 'done'>()

  const visit = (version: SchemaVersion): void => {
    const name = toVersionKey(version)
    if (state.get(name) === 'done') return
    // A version is 'open' while its references are being visited, so meeting it again means a cycle.
    if (state.get(name) === 'open')
      throw invalidSchemaManifestError(path, `${version.subject} ${version.version} refers to itself`)

    state.set(name, 'open')
    for (const reference of version.references) {
      // A reference may omit the context of its subject. It then means the context of the schema that refers to it.
      const found =
        byName.get(toVersionKey({ ...reference, subject: qualifyReference(reference.subject, version.subject) })) ??
        byName.get(toVersionKey(reference))
      if (found === undefined)
        throw invalidSchemaManifestError(
          path,
          `${version.subject} ${version.version} refers to ${reference.subject} ${reference.version}, which is missing`,
        )
      visit(found)
    }

    state.set(name, 'done')
    order.push(version)
  }

  for (const version of versions.toSorted(compareSchemaVersions)) visit(version)
  return order
}
