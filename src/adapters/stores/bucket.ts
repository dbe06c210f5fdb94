// The interface `Bucket`, which is what kdr needs of an object storage service. The adapters for S3, Google Cloud
// Storage and Azure implement it, and open-bucket.ts turns it into a backup store. The only conditional request that it
// needs is "create if absent".
import type { Readable } from 'node:stream'
import { KdrError } from '../../errors.ts'
import type { BackupStore, ByteRange, StoredObject, StoredVersion } from '../../ports/backup-store.ts'
import type { Instant, Millis } from '../../units.ts'
import { isTransientStatus } from '../http/proxy.ts'

/** How kdr waits for a bucket that has answered before, and is now busy or unreachable. */
export interface OutageOptions {
  /** How long each operation waits. With 0, kdr does not wait. Default: 10 min. */
  readonly timeout?: Millis
  /** Ends every wait, even that of an operation whose own signal ignores Ctrl-C. */
  readonly interrupt?: AbortSignal
  /**
   * Is called with the problem when a wait begins and then twice a minute, and with null when the store works again.
   */
  readonly report?: (problem: string | null) => void
}

/** The error for a server that is busy, failing or unreachable. The same request may work later. */
export class StoreOutageError extends KdrError {}

/**
 * Returns whether an HTTP status may go away by itself. 501 (the server lacks a feature) and 507 (it is full) do not.
 */
export const isOutageStatus = (status: number): boolean => isTransientStatus(status) && status !== 501 && status !== 507

export interface BucketOptions {
  readonly bucket: string
  /** The key prefix of the store. If it is omitted, the store is the whole bucket. */
  readonly prefix?: string
  /** A request is retried after the server has been silent for this long. */
  readonly socketTimeout?: Millis
  /** How often a request is tried before its failure counts as an outage. Default: 5. */
  readonly attempts?: number
  readonly outage?: OutageOptions
  /** Shows the backups as they were at this time. The bucket must keep versions. */
  readonly asOf?: Instant
}

export const DEFAULT_REQUEST_ATTEMPTS = 5

export interface BucketLocation {
  /** The store's address for messages, such as `s3://bucket/prefix`. */
  readonly where: string
  /** The server's description for messages, such as `S3 at http://127.0.0.1:8333` or `AWS S3 in eu-west-1`. */
  readonly server: string
}

export interface ObjectReference {
  readonly name: string
  /** The version of the object. If it is omitted, the current one is meant. */
  readonly version?: string
}

export interface RangeResponse {
  readonly body: Readable
  readonly contentRange: string | undefined
  /** A value that changes when the object is replaced, such as its ETag. */
  readonly tag: string | undefined
}

/**
 * An upload in parts, whose object exists only after `complete`. Parts are numbered from 1, and all but the last have
 * the same size.
 */
export interface PartUpload {
  /** Sends one part. Call it in the order of the numbers. After a failure, it may be called again for the same part. */
  sendPart(number: number, body: Buffer, signal: AbortSignal): Promise<void>
  /** Creates the object from its parts. Throws `object-exists` if the name is taken. */
  complete(bytes: number, signal: AbortSignal): Promise<void>
  abandon(signal: AbortSignal): Promise<unknown>
}

/**
 * A bucket, with object names that are relative to the store's prefix. Its methods retry briefly, and throw the errors
 * of a backup store or the signal's reason.
 */
export interface Bucket
  extends Pick<BackupStore, 'retention' | 'softDelete' | 'lacksDeletionTimes' | 'listExpiryRules' | 'close'> {
  readonly location: BucketLocation
  /** Returns the current time by the server's clock, as its last response showed it. */
  now(): Instant
  /**
   * Lists objects sorted by name, without those in subfolders. A caller that stops early can set a small `pageSize`.
   * The bucket may leave out the names up to `after`.
   */
  list(
    prefix: string,
    signal: AbortSignal,
    part?: { readonly pageSize?: number; readonly after?: string },
  ): AsyncIterable<StoredObject>
  listVersions(prefix: string, signal: AbortSignal): AsyncIterable<StoredVersion>
  /** Returns an object's metadata and its mark (see `create`), or null if the object or the bucket does not exist. */
  head(name: string, signal: AbortSignal): Promise<(StoredObject & { readonly mark: string | undefined }) | null>
  /** Requests a range of an object. Returns null if the object ends before the range begins. */
  download(object: ObjectReference, range: ByteRange, signal: AbortSignal): Promise<RangeResponse | null>
  /**
   * Creates an object, or throws `object-exists`. `mark` is a random id that is stored with it, by which kdr recognises
   * its own write after a lost response. It is null for the objects of a lock, which get no storage class and no
   * retention.
   */
  create(name: string, body: Buffer, mark: string | null, signal: AbortSignal): Promise<void>
  beginUpload(name: string, mark: string, signal: AbortSignal): Promise<PartUpload>
  /** Removes an object. With `hide`, an object that is locked against deletion may stay as an older version. */
  remove(name: string, hide: boolean, signal: AbortSignal): Promise<void>
  /**
   * Deletes many objects with one request; locked ones may stay as older versions. Returns false if this server cannot
   * do that.
   */
  readonly removeBatch?: (names: readonly string[], signal: AbortSignal) => Promise<boolean>
  /** Removes abandoned uploads. It is omitted if the service discards them by itself. */
  readonly removeUnfinished?: BackupStore['removeUnfinished']
}

/**
 * Returns the store's address as `where`, and the prefix of all its keys as `root`. `root` is empty, or ends with a
 * slash.
 */
export const resolveBucketPrefix = (scheme: string, { bucket, prefix = '' }: BucketOptions) => {
  const parts = prefix.split('/').filter((part) => part !== '')
  return { where: `${scheme}://${[bucket, ...parts].join('/')}`, root: parts.map((part) => `${part}/`).join('') }
}

/**
 * Converts an object's modification time. A missing time counts as now, so that kdr never removes the object for being
 * old.
 */
export const toModifiedTime = (time: Date | string | null | undefined): Instant =>
  new Date(time ?? Date.now()).getTime()

/** Removes objects in any order, with one request if possible. A locked object may stay as an older version. */
export const removeAtOnce = async (bucket: Bucket, names: readonly string[], signal: AbortSignal): Promise<void> => {
  if (names.length > 1 && (await bucket.removeBatch?.(names, signal))) return
  for (const name of names) await bucket.remove(name, true, signal)
}

export const UNREACHABLE_STORE_HINT = 'check endpoint, network and TLS, then run the same command again'
export const FAILING_SERVER_HINT = 'the server has a problem: run the same command again later'

export const noConditionalWritesError = ({ server }: BucketLocation, cause?: unknown): KdrError =>
  new KdrError(
    `${server} does not support conditional writes (If-None-Match), so two kdr could overwrite each other's backups`,
    {
      code: 'store-unfit',
      exit: 'refused',
      hint: server.includes('storage.googleapis.com')
        ? 'for Google Cloud Storage, write gs://bucket/prefix'
        : 'use a server that supports them (AWS S3, or a recent MinIO, Ceph or SeaweedFS), or a directory',
      cause,
    },
  )
