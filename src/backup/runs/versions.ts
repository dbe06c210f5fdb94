// Keeps a value that changes, such as a lock, in a backup store, which never overwrites an object. Each change is a new
// object: `NAME.00000007` is the seventh version, and the highest one counts. Only one kdr can create a given version,
// so each write is a compare-and-swap. No clock is involved.
import { hasCode, onKdrError } from '../../errors.ts'
import type { BackupStore, BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { listStoredObjects, putIfAbsent, readWholeObject } from '../store/small-objects.ts'

export interface ObjectVersion {
  /** The name without the version. */
  readonly name: string
  readonly version: number
  readonly object: StoredObject
  /** The objects of earlier versions. */
  readonly older: readonly string[]
}

export interface VersionContent extends ObjectVersion {
  readonly content: Buffer
}

const VERSION_DIGITS = 8
const VERSIONED_NAME_PATTERN = /\/[A-Za-z0-9][\w.-]*\.\d{8}$/

/** Returns the highest version of each value whose name begins with `prefix`, by name. */
export const listLatestVersions = async (
  store: BackupStoreReader,
  prefix: string,
  signal: AbortSignal,
): Promise<readonly ObjectVersion[]> => {
  const objects = (await listStoredObjects(store, prefix, signal)).filter(({ name }) =>
    VERSIONED_NAME_PATTERN.test(name),
  )
  return [...Map.groupBy(objects, ({ name }) => name.slice(0, -VERSION_DIGITS - 1))].map(([name, all]) => {
    const object = all.at(-1) as StoredObject
    const older = all.slice(0, -1).map((each) => each.name)
    return { name, version: Number(object.name.slice(-VERSION_DIGITS)), object, older }
  })
}

/** Returns the highest version of one value, or null if it has none. */
export const findLatestVersion = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<ObjectVersion | null> =>
  (await listLatestVersions(store, `${name}.`, signal)).find((each) => each.name === name) ?? null

/** Reads this version, or the one that has replaced it since. Returns null if the value is gone. */
export const readVersion = async (
  store: BackupStoreReader,
  found: ObjectVersion | null,
  signal: AbortSignal,
): Promise<VersionContent | null> => {
  if (found === null) return null
  try {
    return { ...found, content: await readWholeObject(store, found.object, signal) }
  } catch (error) {
    if (!hasCode(error, 'no-such-object')) throw error
    const next = await findLatestVersion(store, found.name, signal)
    if (next?.version === found.version) throw error
    return readVersion(store, next, signal)
  }
}

/**
 * Writes the version after `before`, and deletes the earlier ones where that is permitted. Returns null if another kdr
 * was faster.
 */
export const writeNextVersion = async (
  store: BackupStore,
  name: string,
  before: ObjectVersion | null,
  content: string | Buffer,
  signal: AbortSignal,
): Promise<ObjectVersion | null> => {
  const version = (before?.version ?? 0) + 1
  const file = `${name}.${String(version).padStart(VERSION_DIGITS, '0')}`
  if (!(await putIfAbsent(store, file, content, signal))) return null
  // Check that this version is really the highest. If this process was suspended, others may have written the same
  // version, replaced it and deleted it meanwhile.
  const latest = await findLatestVersion(store, name, signal)
  if (latest?.version !== version) return null
  // `hide` makes the removal work under Object Lock too.
  await store.remove(latest.older, signal, { hide: true }).catch(onKdrError(signal, () => {}))
  return latest
}
