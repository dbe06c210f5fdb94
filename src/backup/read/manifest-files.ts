// Reads the manifest files among the listed objects of a store, and compares each with the files of its archive.
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import {
  MAX_MANIFEST_FILE_BYTES,
  parseBackupManifest,
  parseManifestFileName,
  toManifestFileName,
} from '../format/backup-manifest.ts'
import { BACKUP_NAME_PATTERN } from '../format/layout.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { readWholeObject } from '../store/small-objects.ts'

/** The parsed manifest files, by file name. */
export type ManifestFiles = Map<string, { readonly object: StoredObject; readonly content: BackupManifest }>

type ObjectsByName = ReadonlyMap<string, StoredObject>

/** The number of parallel requests to a store. It is high, because each request mostly waits for the network. */
export const STORE_READ_CONCURRENCY = 32

const describeArchived = ({ storageClass, isThawing }: NonNullable<StoredObject['archived']>): string =>
  `is in the storage class ${storageClass}, and cannot be read until ${isThawing ? 'its thaw ends' : 'you thaw it'}`

/** Reads a manifest file. Returns the reason as a text if it is invalid, and null if it was deleted meanwhile. */
const readManifestFile = async (
  store: BackupStoreReader,
  object: StoredObject,
  signal: AbortSignal,
): Promise<BackupManifest | string | null> => {
  if (object.archived !== undefined) return `its manifest file ${describeArchived(object.archived)}`
  if (object.bytes > MAX_MANIFEST_FILE_BYTES) return `it is too large for a backup manifest: ${object.bytes} bytes`
  try {
    const backupManifest = parseBackupManifest(String(await readWholeObject(store, object, signal)), object.name)
    return toManifestFileName(backupManifest.name) === object.name
      ? backupManifest
      : `it is the backup manifest of ${backupManifest.name}`
  } catch (error) {
    if (hasCode(error, 'no-such-object')) return null
    if (error instanceof KdrError && error.exit === 'corrupt') return errorMessage(error)
    throw error
  }
}

/** Returns the first part that is missing, archived or of another size, or null if all are right. */
const findPartMismatch = ({ parts }: BackupManifest, stored: ObjectsByName): string | null => {
  for (const { name, bytes } of parts) {
    const { bytes: size, archived } = stored.get(name) ?? {}
    if (archived !== undefined) return `its part ${name} ${describeArchived(archived)}`
    if (size === undefined) return `its part ${name} is missing`
    if (size !== bytes) return `its part ${name} has ${size} bytes, not ${bytes}`
  }
  return null
}

export interface ListedBackup {
  readonly name: string
  /** Null if the manifest file is invalid. */
  readonly backup: BackupManifest | null
  readonly damage: string | null
}

/** Returns the backups among these objects. It reads only the files that `known` lacks, and adds them to it. */
export const readManifestFiles = async (
  store: BackupStoreReader,
  objects: readonly StoredObject[],
  known: ManifestFiles,
  signal: AbortSignal,
): Promise<readonly ListedBackup[]> => {
  const stored = new Map(objects.map((object) => [object.name, object]))
  const read = async (object: StoredObject): Promise<ListedBackup | []> => {
    const name = parseManifestFileName(object.name) ?? ''
    const cached = known.get(object.name)
    const isSame =
      object.archived === undefined &&
      cached?.object.bytes === object.bytes &&
      cached.object.modified === object.modified
    // If a part is missing, read the manifest file again instead of using the cache. The backup may have been deleted
    // during the listing, and the missing part is then no damage.
    if (isSame && findPartMismatch(cached.content, stored) === null)
      return { name, backup: cached.content, damage: null }

    const content = await readManifestFile(store, object, signal)
    if (content === null) return []
    if (typeof content === 'string') return { name, backup: null, damage: content }
    known.set(object.name, { object, content })
    return { name, backup: content, damage: findPartMismatch(content, stored) }
  }
  const files = objects.filter(({ name }) => BACKUP_NAME_PATTERN.test(parseManifestFileName(name) ?? ''))
  return (await mapConcurrently(files, STORE_READ_CONCURRENCY, read)).flat()
}
