// Lists, reads, writes and removes the small files in a backup store, such as the summaries of backups, lock markers
// and reports. All functions throw the store's errors.
import { onCode } from '../../errors.ts'
import type { BackupStoreReader, BackupStoreWriter, StoredObject } from '../../ports/backup-store.ts'

export const hasObject = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<boolean> =>
  (await store.head(name, signal)) !== null

/** Lists the objects whose names begin with `prefix`, sorted by name. The prefix '' lists the top of the store. */
export const listStoredObjects = async (
  store: BackupStoreReader,
  prefix: string,
  signal: AbortSignal,
): Promise<StoredObject[]> => {
  const objects: StoredObject[] = []
  for await (const object of store.list({ prefix }, signal)) objects.push(object)
  return objects
}

export const listStoredNames = async (
  store: BackupStoreReader,
  prefix: string,
  signal: AbortSignal,
): Promise<string[]> => (await listStoredObjects(store, prefix, signal)).map(({ name }) => name)

export const readWholeObject = (
  store: BackupStoreReader,
  { name, bytes }: StoredObject,
  signal: AbortSignal,
): Promise<Buffer> => store.read(name, { start: 0, end: bytes }, signal)

/** Returns the content of an object, or null if there is no such object. */
export const readSmallObject = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<Buffer | null> => {
  const object = await store.head(name, signal)
  return object && readWholeObject(store, object, signal)
}

async function* toSingleChunk(content: string | Buffer): AsyncGenerator<Buffer> {
  yield typeof content === 'string' ? Buffer.from(content) : content
}

export const putSmallObject = (store: BackupStoreWriter, name: string, content: string | Buffer, signal: AbortSignal) =>
  store.put(name, toSingleChunk(content), signal)

/** Writes an object unless it exists, and returns whether it was written. */
export const putIfAbsent = (
  store: BackupStoreWriter,
  name: string,
  content: string | Buffer,
  signal: AbortSignal,
): Promise<boolean> => putSmallObject(store, name, content, signal).then(() => true, onCode(false, 'object-exists'))

/**
 * Deletes obsolete objects, and ignores a refusal by the store. Object Lock may keep files for a while, and some
 * credentials may only write. That does no harm: a later call deletes them.
 */
export const removeIfPermitted = async (
  store: BackupStoreWriter,
  names: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  if (names.length > 0) await store.remove(names, signal).catch(onCode(null, 'object-locked', 'store-denied'))
}
