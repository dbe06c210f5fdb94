// What kdr needs of an object storage service. S3, Google Cloud Storage and Azure each implement this with their own
// library, and open-bucket.ts makes a backup store of it. The only condition on a request is "create if absent".
import type { Readable } from 'node:stream'
import { KdrError } from '../../errors.ts'
import type { BackupStore, ByteRange, StoredObject, StoredVersion } from '../../ports/backup-store.ts'
import type { Instant, Millis } from '../../units.ts'
import { isTransientStatus } from '../http/proxy.ts'
import type { LeaseOwner } from './lease-owner.ts'

/** How kdr waits for a bucket that has answered before, and is now busy or unreachable. */
export interface OutageOptions {
  /** For each operation. 0: kdr does not wait. Default: 10 min. */
  readonly timeout?: Millis
  /** Ends the wait, also that of an operation whose own signal ignores Ctrl-C. */
  readonly interrupt?: AbortSignal
  /** Gets the problem when a wait begins and twice a minute; null when the store works again. */
  readonly report?: (problem: string | null) => void
}

/** The server is busy, failing or unreachable: the same request may work later. */
export class StoreOutageError extends KdrError {}

/** 501 and 507 do not pass by themselves: the server lacks a feature, or is full. */
export const isOutageStatus = (status: number): boolean => isTransientStatus(status) && status !== 501 && status !== 507

export interface BucketOptions {
  readonly bucket: string
  /** Left out: the whole bucket. */
  readonly prefix?: string
  /** A request is retried after the server has been silent for this long. */
  readonly socketTimeout?: Millis
  /** For each request, before its failure counts as an outage. Default: 5. */
  readonly attempts?: number
  readonly outage?: OutageOptions
  /** Shows the backups as they were at this time. The bucket must keep versions. */
  readonly asOf?: Instant
}

export const DEFAULT_REQUEST_ATTEMPTS = 5

export interface BucketLocation {
  /** `s3://bucket/prefix` */
  readonly where: string
  /** `S3 at http://127.0.0.1:8333`, `AWS S3 in eu-west-1` */
  readonly server: string
}

export interface ObjectReference {
  readonly name: string
  /** Left out: the current one. */
  readonly version?: string
}

export interface RangeResponse {
  readonly body: Readable
  readonly contentRange: string | undefined
  /** Differs between two objects of one name. */
  readonly tag: string | undefined
}

/** An object that exists only after `complete`. All parts but the last have one size; the first has the number 1. */
export interface PartUpload {
  /** Call it in the order of the numbers. After a failure, it may be called again for the same part. */
  sendPart(number: number, body: Buffer, signal: AbortSignal): Promise<void>
  /** Throws `object-exists`. */
  complete(bytes: number, signal: AbortSignal): Promise<void>
  abandon(signal: AbortSignal): Promise<unknown>
}

/** The lock that earlier versions of kdr know. `requireFree` and `hold` throw `store-locked`. */
export interface LegacyLock {
  requireFree(signal: AbortSignal): Promise<void>
  hold(signal: AbortSignal): Promise<void>
  release(signal: AbortSignal): Promise<void>
}

/** Names are relative to the prefix. Methods retry, and throw the errors of a backup store or the signal's reason. */
export interface Bucket extends Pick<BackupStore, 'retention' | 'softDelete' | 'lacksDeletionTimes' | 'close'> {
  readonly location: BucketLocation
  /** By the server's clock, as its last answer showed it. */
  now(): Instant
  /** Sorted by name, without the contents of further folders. `pageSize` is for a caller that stops early. */
  list(prefix: string, signal: AbortSignal, pageSize?: number): AsyncIterable<StoredObject>
  listVersions(prefix: string, signal: AbortSignal): AsyncIterable<StoredVersion>
  /** null: no such object, or no such bucket. */
  head(name: string, signal: AbortSignal): Promise<(StoredObject & { readonly mark: string | undefined }) | null>
  /** null: the object ends before the range begins. */
  download(object: ObjectReference, range: ByteRange, signal: AbortSignal): Promise<RangeResponse | null>
  /**
   * Throws `object-exists`. `head` returns the mark. An object without one is a lease: it gets no storage class and no
   * retention.
   */
  create(name: string, body: Buffer, mark: string | null, signal: AbortSignal): Promise<void>
  beginUpload(name: string, mark: string, signal: AbortSignal): Promise<PartUpload>
  remove(name: string, hide: boolean, signal: AbortSignal): Promise<void>
  /** Hides many objects with one request. False: this server cannot. */
  readonly removeBatch?: (names: readonly string[], signal: AbortSignal) => Promise<boolean>
  /** Omitted: the service discards unfinished uploads by itself. */
  readonly removeUnfinished?: BackupStore['removeUnfinished']
  readonly openLegacyLock?: (key: string, owner: LeaseOwner) => LegacyLock
}

/** `root` is the beginning of every key: empty, or with a slash at its end. */
export const resolveBucketPrefix = (scheme: string, { bucket, prefix = '' }: BucketOptions) => {
  const parts = prefix.split('/').filter((part) => part !== '')
  return { where: `${scheme}://${[bucket, ...parts].join('/')}`, root: parts.map((part) => `${part}/`).join('') }
}

/** An unknown time counts as now: kdr may remove old objects. */
export const toModifiedTime = (at: Date | string | null | undefined): Instant => new Date(at ?? Date.now()).getTime()

/** In any order. A locked object may stay as an older version. */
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
