// Keeps a copy of the catalog in a large backup store, so that a process with an empty cache need not read every
// manifest file. The index is only a cache: kdr ignores one that it cannot read, and writes it again from the store.
//
// A store may forbid overwriting, so each index is a new file. Their numbers count down, which lists the newest first.
import { promisify } from 'node:util'
import { gunzip, gzip } from 'node:zlib'
import * as v from 'valibot'
import { onCode } from '../../errors.ts'
import type { BackupStore, BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { type Instant, MIB } from '../../units.ts'
import { backupManifestSchema, toManifestFileName } from '../format/backup-manifest.ts'
import { decodeJsonText, MAX_COMPRESSION_RATIO } from '../format/json.ts'
import { putIfAbsent, readWholeObject, removeIfPermitted } from '../store/small-objects.ts'
import type { CatalogCache, SealedHours, ShownObjects } from './catalog-cache.ts'
import { areWorthSkipping, findLastHour, hasHiddenBackups, listDifferingHours, type SealedHour } from './folds.ts'

const INDEX_FOLDER = 'index/'
const INDEX_FORMAT = 'kdr/store-index/1'
const INDEX_NAME_PATTERN = /^index\/(\d{10})\.json\.gz$/
const FIRST_INDEX_NUMBER = 9_999_999_999
const MAX_INDEX_BYTES = 256 * MIB
/** The files that a writer looks at. Object Lock may keep thousands. */
const MAX_LISTED_INDEXES = 10

/** A store with fewer backups gets no index. */
export const MIN_INDEXED_BACKUPS = 200
/** Each backup that the index lacks costs every reader a request. */
const MAX_UNINDEXED_BACKUPS = 20
/** An index of backups that cannot be folded, such as incomplete ones, is large, and so written less often. */
const MAX_UNINDEXED_SHARE = 0.005

const objectSchema = v.object({
  name: v.string(),
  bytes: v.number(),
  modified: v.number(),
  archived: v.exactOptional(v.object({ storageClass: v.string(), isThawing: v.boolean() })),
})

const foldSchema = v.object({
  name: v.string(),
  parent: v.object({ name: v.string(), sha256: v.string() }),
  folded: v.number(),
  records: v.number(),
  bytes: v.number(),
  max_timestamp: v.number(),
})

const indexSchema = v.object({
  schema: v.literal(INDEX_FORMAT),
  listedAt: v.number(),
  hours: v.array(
    v.object({
      hour: v.string(),
      count: v.number(),
      digest: v.string(),
      pins: v.array(v.union([v.string(), v.number()])),
      objects: v.array(objectSchema),
      folds: v.array(foldSchema),
      hidesReplaced: v.boolean(),
    }),
  ),
  manifestFiles: v.array(v.object({ object: objectSchema, content: backupManifestSchema })),
})

const listIndexes = async (store: BackupStoreReader, signal: AbortSignal): Promise<readonly StoredObject[]> => {
  const found: StoredObject[] = []
  for await (const object of store.list({ prefix: INDEX_FOLDER }, signal))
    if (INDEX_NAME_PATTERN.test(object.name) && found.push(object) === MAX_LISTED_INDEXES) break
  return found
}

/** Every scan lists a small store in full, so there the time of that listing is no reason for a new index. */
const summarizeHours = (hours: readonly SealedHour[], listedAt: Instant): string =>
  JSON.stringify([areWorthSkipping(hours) && listedAt, ...hours.map(({ digest, pins }) => [digest, pins]).sort()])

/** Returns null for anything but an index, and before it can fill the memory. The checksum of gzip shows any damage. */
const parseStoreIndex = async (packed: Buffer) => {
  const maxOutputLength = Math.min(MAX_INDEX_BYTES, 1 + packed.length * MAX_COMPRESSION_RATIO)
  const text = await promisify(gunzip)(packed, { maxOutputLength })
    .then(decodeJsonText)
    .catch(() => null)
  const { success, output } = v.safeParse(v.pipe(v.string(), v.parseJson(), indexSchema), text, { abortEarly: true })
  const isOwnFile = ({ object, content }: v.InferOutput<typeof indexSchema>['manifestFiles'][number]) =>
    object.name === toManifestFileName(content.name)
  return success && output.manifestFiles.every(isOwnFile) ? output : null
}

const onUnreadableIndex = onCode(null, 'store-denied', 'no-such-object', 'object-archived')

/** Reads the newest index. Returns null if kdr may not, or if it is invalid. */
const readStoreIndex = async (
  store: BackupStoreReader,
  newest: StoredObject,
  sealed: SealedHours,
  signal: AbortSignal,
) => {
  sealed.indexName = newest.name
  const packed =
    newest.bytes > MAX_INDEX_BYTES ? Buffer.of() : await readWholeObject(store, newest, signal).catch(onUnreadableIndex)
  const index = packed && (await parseStoreIndex(packed))
  sealed.isIndexWrong ||= packed !== null && index === null
  return index
}

/** Fills the cache from the store's index, if it has one. Throws the store's errors. */
export const loadStoreIndex = async (
  store: BackupStoreReader,
  { manifestFiles }: CatalogCache,
  sealed: SealedHours,
  signal: AbortSignal,
): Promise<void> => {
  const [newest] = (await listIndexes(store, signal).catch(onUnreadableIndex)) ?? []
  const index = newest && (await readStoreIndex(store, newest, sealed, signal))
  if (!index) return
  for (const file of index.manifestFiles) manifestFiles.set(file.object.name, file)
  sealed.hours = new Map(index.hours.map((hour) => [hour.hour, hour]))
  sealed.listedAt = index.listedAt
  const files = new Set(index.manifestFiles.map(({ object }) => object.name))
  sealed.indexed = { fingerprint: summarizeHours(index.hours, index.listedAt), files }
}

/**
 * Writes a new index if the store is large, and the last one lacks too much. `shown` is the listing of a scan that has
 * just ended. Throws the store's errors.
 */
export const writeStoreIndex = async (
  store: BackupStore,
  { manifestFiles: known, sealed }: CatalogCache,
  { objects, hours }: ShownObjects,
  signal: AbortSignal,
): Promise<void> => {
  const manifestFiles = objects.flatMap(({ name }) => known.get(name) ?? [])
  if (manifestFiles.length < MIN_INDEXED_BACKUPS && !hours.some(hasHiddenBackups) && !sealed.indexed) return

  const { listedAt } = sealed
  const fingerprint = summarizeHours(hours, listedAt)
  const lacking = manifestFiles.filter(({ object }) => !sealed.indexed?.files.has(object.name))
  const maxLacking = Math.max(MAX_UNINDEXED_BACKUPS, MAX_UNINDEXED_SHARE * manifestFiles.length)
  if (fingerprint === sealed.indexed?.fingerprint && lacking.length < maxLacking) return

  const earlier = await listIndexes(store, signal)
  const [newest] = earlier
  // Another process may have found an archive missing. Its index stays until this one has listed those hours too.
  const other = newest && newest.name !== sealed.indexName && (await readStoreIndex(store, newest, sealed, signal))
  for (const hour of other ? listDifferingHours(other.hours, hours) : []) sealed.stale.set(hour, Symbol())
  const last = findLastHour(hours.map(({ hour }) => hour))
  if (sealed.stale.keys().some((hour) => hour <= last)) return

  const number = Number(INDEX_NAME_PATTERN.exec(newest?.name ?? '')?.[1] ?? FIRST_INDEX_NUMBER + 1) - 1
  const name = `${INDEX_FOLDER}${String(number).padStart(10, '0')}.json.gz`
  const packed = await promisify(gzip)(JSON.stringify({ schema: INDEX_FORMAT, listedAt, hours, manifestFiles }))
  if (!(await putIfAbsent(store, name, packed, signal))) return
  sealed.indexName = name
  sealed.isIndexWrong = false
  sealed.indexed = { fingerprint, files: new Set(manifestFiles.map(({ object }) => object.name)) }
  // A reader may just have listed the last index, so that one stays.
  await removeIfPermitted(
    store,
    earlier.slice(1).map((one) => one.name),
    signal,
  )
}
