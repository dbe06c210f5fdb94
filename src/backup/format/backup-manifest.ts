// Builds, parses and validates the backup manifest: the small file `NAME.manifest.json` beside an archive, which
// summarises the large manifest inside it. An archive counts as a backup only with this file, so an invalid one must
// not pass. kdr checks the list of parts before it reads any of them.
//
// A large archive is split into several files, called parts.

import * as v from 'valibot'
import { omitUndefined, sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { nameBackupOfFile } from '../../model/backup-name.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import { MIB } from '../../units.ts'
import { countSchema } from './count-schema.ts'
import { parseChecksummedJson, rfc3339TimeSchema } from './json.ts'
import { ARCHIVE_FORMATS, type ArchiveManifest, type ArchivePartFile, type BackupManifest } from './manifest.ts'

const MANIFEST_SUFFIX = '.manifest.json'
/** The largest manifest file that kdr reads. */
export const MAX_MANIFEST_FILE_BYTES = MIB

export const toManifestFileName = (backup: string): string => `${backup}${MANIFEST_SUFFIX}`
/** Returns the name of the backup, from the name of its manifest file, or null for any other file. */
export const parseManifestFileName = (object: string): string | null =>
  object.endsWith(MANIFEST_SUFFIX) && object.length > MANIFEST_SUFFIX.length
    ? object.slice(0, -MANIFEST_SUFFIX.length)
    : null

const sha256Schema = v.pipe(
  v.string('expected a SHA-256'),
  v.regex(/^[0-9a-f]{64}$/, 'expected a SHA-256 in lower-case hexadecimal'),
)
/** The name of a file in the store. Never a path, so that a manifest cannot refer to files outside the store. */
const fileNameSchema = v.pipe(
  v.string('expected a file name'),
  v.regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,199}$/, 'expected a plain file name'),
)

const referenceSchema = v.strictObject({ name: fileNameSchema, sha256: sha256Schema })

/**
 * The schema of the field `merged`, which an archive has if kdr made it by joining several backups. The field is the
 * same in the manifest file and in the manifest inside the archive.
 */
export const mergeRecordSchema = v.strictObject({
  stands_for: referenceSchema,
  first_sequence: countSchema,
  at: rfc3339TimeSchema,
  replaces: v.array(referenceSchema),
  dropped_records: countSchema,
  earlier_gaps: v.boolean(),
})

export const backupManifestSchema = v.object({
  format: v.picklist(ARCHIVE_FORMATS, `expected ${ARCHIVE_FORMATS.join(' or ')}: a later kdr may have written it`),
  name: fileNameSchema,
  type: v.picklist(['full', 'incremental'], 'expected full or incremental'),
  status: v.picklist(['complete', 'incomplete'], 'expected complete or incomplete'),
  date: rfc3339TimeSchema,
  cluster_id: v.nullable(v.string('expected the id of a cluster')),
  chain: v.object({
    id: v.pipe(v.string(), v.nonEmpty()),
    sequence: countSchema,
    parent: v.nullable(v.object({ name: fileNameSchema, sha256: sha256Schema })),
  }),
  topics: countSchema,
  records: countSchema,
  bytes: countSchema,
  parts: v.pipe(
    v.array(v.object({ name: fileNameSchema, bytes: countSchema })),
    v.minLength(1, 'expected at least one part'),
  ),
  manifest: v.object({ offset: countSchema, length: countSchema, bytes: countSchema, sha256: sha256Schema }),
  max_timestamp: v.pipe(v.number('expected a timestamp'), v.safeInteger('expected a timestamp')),
  encrypted: v.boolean('expected true or false'),
  restarted_topics: v.exactOptional(countSchema),
  mends_parent: v.exactOptional(v.literal(true)),
  merged: v.exactOptional(mergeRecordSchema),
})

/** Returns a contradiction between the fields, which the schema cannot find, or null if there is none. */
const findContradiction = ({ name, type, chain, parts, bytes, manifest, merged }: BackupManifest): string | null => {
  // A merged archive has the backups from `firstSequence` up to `chain.sequence`. Any other archive has only one.
  const firstSequence = merged?.first_sequence ?? chain.sequence
  if (merged !== undefined && firstSequence >= chain.sequence) return 'a merged archive must have several backups'
  if (merged?.replaces.some((member) => member.name === name)) return 'it replaces itself'
  if ((type === 'full') !== (chain.parent === null) || (type === 'full') !== (firstSequence === 0))
    return 'a full backup must begin its chain, and an incremental one must have a parent'
  if (chain.parent?.name === name) return 'it is its own parent'
  if (parts.some((part) => !part.name.startsWith(`${name}.`))) return 'a part belongs to another backup'
  if (new Set(parts.map((part) => part.name)).size < parts.length) return 'it lists a part twice'
  if (sumBy(parts, (part) => part.bytes) !== bytes) return 'the sizes of its parts do not add up to its size'
  if (manifest.offset + manifest.length > (parts.at(-1)?.bytes ?? 0)) return 'its manifest is outside the last part'
  return null
}

const invalidBackupManifestError = (where: string, why: string): KdrError =>
  new KdrError(`${where} is not a valid backup manifest: ${why}`, {
    code: 'archive-corrupt',
    file: where,
    exit: 'corrupt',
    hint: advise`move the file away, then ${kdr('backup', 'verify', nameBackupOfFile(where), '--relist')} writes it again from the archive;
        or use an earlier backup`,
  })

/**
 * Parses and validates a manifest file. `where` names the store and the file in errors. Throws `archive-corrupt` (exit
 * 21).
 */
export const parseBackupManifest = (text: string, where: string): BackupManifest => {
  const backupManifest: BackupManifest = parseChecksummedJson(backupManifestSchema, text, (why) =>
    invalidBackupManifestError(where, why),
  )
  const why = findContradiction(backupManifest)
  if (why !== null) throw invalidBackupManifestError(where, why)
  return backupManifest
}

export const serializeBackupManifest = (backupManifest: BackupManifest): string =>
  `${JSON.stringify(withChecksum(backupManifest), null, 1)}\n`

/** Derives the backup manifest from the manifest in the archive, which is at `location` in the last part. */
export const buildBackupManifest = (
  manifest: ArchiveManifest,
  parts: readonly ArchivePartFile[],
  location: BackupManifest['manifest'],
): BackupManifest => {
  let [records, maxTimestamp] = [0, -1]
  for (const partition of manifest.partitions) {
    records += partition.records
    maxTimestamp = Math.max(maxTimestamp, partition.maxTimestamp)
  }
  return {
    format: manifest.format,
    name: manifest.name,
    type: manifest.backup_type,
    status: manifest.status === 'complete' ? 'complete' : 'incomplete',
    date: manifest.backup_date,
    cluster_id: manifest.cluster_id,
    chain: {
      id: manifest.chain.id,
      sequence: manifest.chain.sequence,
      parent: manifest.chain.parent && { name: manifest.chain.parent.name, sha256: manifest.chain.parent.sha256 },
    },
    topics: manifest.topics_count,
    records,
    bytes: sumBy(parts, ({ bytes }) => bytes),
    parts: parts.map(({ name, bytes }) => ({ name, bytes })),
    manifest: { offset: location.offset, length: location.length, bytes: location.bytes, sha256: location.sha256 },
    max_timestamp: maxTimestamp,
    encrypted: manifest.encryption !== null,
    ...omitUndefined({
      restarted_topics: manifest.format === 'kdr-archive/2' ? undefined : manifest.restarts?.length,
      mends_parent: manifest.mends_parent,
      merged: manifest.merged,
    }),
  }
}
