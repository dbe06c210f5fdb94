// Lists the objects of an S3 bucket and their versions, and finds out which of them are archived.
import * as sdk from '@aws-sdk/client-s3'
import { compact, omitUndefined } from '../../collections.ts'
import { hasCode, KdrError } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { StoredObject, StoredVersion } from '../../ports/backup-store.ts'
import { days, hours, type Instant, type Millis } from '../../units.ts'
import { type Bucket, type ObjectReference, toModifiedTime } from '../stores/bucket.ts'
import type { S3Connection } from './client.ts'

/** The metadata key of an object's mark: a random id by which kdr recognises its own upload after a lost response. */
export const UPLOAD_MARK_KEY = 'kdr-put'

export const ARCHIVE_CLASSES = ['GLACIER', 'DEEP_ARCHIVE']
/** Intelligent-Tiering never archives an object that is younger than this. */
const MIN_TIERING_AGE_MS: Millis = days(90)
/**
 * How long kdr caches whether an object is archived. `kdr protect` lists the store every few seconds, and must not ask
 * each time.
 */
const ARCHIVE_STATE_MAX_AGE_MS: Millis = hours(1)
const HEAD_CONCURRENCY = 16

type ArchiveState = Pick<StoredObject, 'archived'>

/**
 * Finds out whether an object is archived, and so cannot be read. Servers other than AWS use the same class names for
 * objects that can be read at once, so kdr tries to read one byte.
 */
const readObjectArchiveState = async (
  s3: S3Connection,
  object: ObjectReference,
  { StorageClass = 'STANDARD', ArchiveStatus, Restore = '' }: Partial<sdk.HeadObjectCommandOutput>,
  signal: AbortSignal,
): Promise<ArchiveState> => {
  if (ArchiveStatus === undefined && !ARCHIVE_CLASSES.includes(StorageClass)) return {}
  try {
    await (await s3.download(object, { start: 0, end: 1 }, signal))?.body.toArray()
    return {}
  } catch (error) {
    if (hasCode(error, 'no-such-object')) return {}
    if (!hasCode(error, 'object-archived')) throw error
    const isThawing = Restore.includes('ongoing-request="true"')
    return { archived: { storageClass: ArchiveStatus ?? StorageClass, isThawing } }
  }
}

/**
 * Builds the error for a listing that breaks off. kdr must not use half a listing, because complete backups would look
 * unfinished.
 */
const partialListError = ({ location: { server, where } }: S3Connection): KdrError =>
  new KdrError(`${server} sent only part of the list of ${where}, without a token for the rest`, {
    code: 'store-failed',
  })

/**
 * Merges the versions and the delete markers of one page, which the SDK returns separately. The entries of each key end
 * up newest first.
 */
const mergeVersionPage = ({ Versions = [], DeleteMarkers = [] }: sdk.ListObjectVersionsOutput) =>
  [
    ...DeleteMarkers.map((entry) => ({ entry, isMarker: true })),
    ...Versions.map((entry) => ({ entry, isMarker: false })),
  ].sort(
    ({ entry: one }, { entry: other }) =>
      Number(other.IsLatest === true) - Number(one.IsLatest === true) ||
      toModifiedTime(other.LastModified) - toModifiedTime(one.LastModified),
  )

export const openS3Listing = (s3: S3Connection): Pick<Bucket, 'list' | 'listVersions' | 'head'> => {
  let archiveCache = { since: performance.now(), states: new Map<string, ArchiveState>() }
  /** Converts an entry of a listing, and finds out whether it is archived. */
  const toStoredObject = async (
    {
      Key = '',
      Size = 0,
      LastModified,
      StorageClass = 'STANDARD',
      VersionId,
    }: sdk._Object & { VersionId?: string | undefined },
    signal: AbortSignal,
  ): Promise<StoredObject> => {
    const object = { name: s3.nameOf(Key), bytes: Size, modified: toModifiedTime(LastModified) }
    // Only two kinds of object can be archived. The others need no further request.
    const isOldTiered = StorageClass === 'INTELLIGENT_TIERING' && s3.now() - object.modified > MIN_TIERING_AGE_MS
    if (!isOldTiered && !ARCHIVE_CLASSES.includes(StorageClass)) return object

    if (performance.now() - archiveCache.since > ARCHIVE_STATE_MAX_AGE_MS)
      archiveCache = { since: performance.now(), states: new Map() }
    const [id, reference] = [`${Key} ${object.modified}`, omitUndefined({ name: object.name, version: VersionId })]
    const state =
      archiveCache.states.get(id) ??
      (await readObjectArchiveState(s3, reference, { ...(await s3.head(reference, signal)), StorageClass }, signal))
    archiveCache.states.set(id, state)
    return { ...object, ...state }
  }

  const selectFolder = (prefix: string) => ({
    Bucket: s3.options.bucket,
    Prefix: s3.object(prefix).Key,
    Delimiter: '/',
  })
  return {
    async *list(prefix, signal, { pageSize: MaxKeys, after } = {}) {
      for (let nextPage: object = after ? { StartAfter: s3.object(after).Key } : {}; ;) {
        const command = new sdk.ListObjectsV2Command({ ...selectFolder(prefix), MaxKeys, ...nextPage })
        const page = await s3.send(command, signal).catch(s3.onError('list', signal))
        yield* await mapConcurrently(page.Contents ?? [], HEAD_CONCURRENCY, (entry) => toStoredObject(entry, signal))
        if (page.IsTruncated !== true) return
        if (page.NextContinuationToken === undefined) throw partialListError(s3)
        nextPage = { ContinuationToken: page.NextContinuationToken }
      }
    },
    async *listVersions(prefix, signal) {
      /** For each key, when its next newer version or delete marker was written. */
      let replacedAt = new Map<string | undefined, Instant | undefined>()
      const toVersion = async ({ entry, isMarker }: ReturnType<typeof mergeVersionPage>[number]) => {
        // A version's `deleted` is the time at which it stopped being current, and null if it still is.
        const deleted: StoredVersion['deleted'] =
          replacedAt.get(entry.Key) ?? (entry.IsLatest === false ? 'unknown' : null)
        replacedAt.set(entry.Key, toModifiedTime(entry.LastModified))
        return isMarker
          ? null
          : { ...(await toStoredObject(entry, signal)), version: entry.VersionId ?? 'null', deleted }
      }
      for (let nextPage = {}; ;) {
        const command = new sdk.ListObjectVersionsCommand({ ...selectFolder(prefix), ...nextPage })
        const page = await s3.send(command, signal).catch(s3.onError('list versions (s3:ListBucketVersions)', signal))
        yield* compact(await mapConcurrently(mergeVersionPage(page), HEAD_CONCURRENCY, toVersion))
        if (page.IsTruncated !== true) return
        if (page.NextKeyMarker === undefined) throw partialListError(s3)
        nextPage = { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker || undefined }
        // Keep only the last key's entry, because no other key can continue on the next page.
        replacedAt = new Map(
          [page.Versions?.at(-1)?.Key, page.DeleteMarkers?.at(-1)?.Key].map((key) => [key, replacedAt.get(key)]),
        )
      }
    },
    head: async (name, signal) => {
      const head = await s3.head({ name }, signal)
      if (head === null) return null
      const object = { name, bytes: head.ContentLength ?? 0, modified: toModifiedTime(head.LastModified) }
      return {
        ...object,
        mark: head.Metadata?.[UPLOAD_MARK_KEY],
        ...(await readObjectArchiveState(s3, object, head, signal)),
      }
    },
  }
}
