// Defines the interface to a store for backups, which is a folder, or a bucket with a prefix. Every object is written
// once and completely: it is not visible before `put` has resolved, and it is never overwritten.
import { type Instant, type Millis, minutes } from '../units.ts'

/** How long kdr waits for a bucket that has answered before, and is now busy or unreachable. */
export const DEFAULT_STORE_RETRY_TIMEOUT_MS = minutes(10)

export interface StoredObject {
  /** Relative to the store, with `/` if it is in a folder. */
  readonly name: string
  readonly bytes: number
  readonly modified: Instant
  /**
   * Set if the object cannot be read now, because it is in an archive storage class and has not been restored from
   * there (thawed). Reads throw `object-archived`.
   */
  readonly archived?: { readonly storageClass: string; readonly isThawing: boolean }
}

/** What a bucket with versioning has, or has had, under a name. */
export interface StoredVersion extends StoredObject {
  readonly version: string
  /**
   * When this version was deleted or replaced, or null if it is the current one. It is `unknown` on Azure, which does
   * not tell the time.
   */
  readonly deleted: Instant | 'unknown' | null
  /** The time until which a soft-deleted version can be undeleted. */
  readonly expires?: Instant
}

/** Google and Azure keep deleted objects for some days. kdr cannot read them before they are undeleted. */
export interface StoreSoftDelete {
  list(prefix: string, signal: AbortSignal): AsyncIterable<StoredVersion>
  /** The shell command of the service that undeletes the backups that were deleted since then. */
  formatUndeleteCommand(since: Instant): string
}

/**
 * A lifecycle rule that deletes the current objects whose names begin with `prefix`, at an age or from a date on. With
 * `archiveClass`, it moves them to that storage class instead, in which they cannot be read at once.
 */
export type ExpiryRule = { readonly id: string; readonly prefix: string; readonly archiveClass?: string } & (
  | { readonly days: number }
  | { readonly date: Instant }
)

/** Bytes from `start` up to, not including, `end`. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/**
 * How many extra bytes a caller should add to the buffer that it passes to `read`. A folder store can then read whole
 * disk pages into it, without the page cache.
 */
export const PAGE_PADDING_BYTES = 8192

/**
 * Reads a backup store. Its methods throw `no-such-store` and `no-such-object` (both exit `noSuchStore`),
 * `store-denied`, `store-unreachable`, `store-failed` or `object-archived`.
 */
export interface BackupStoreReader {
  /** The location as people write it: `/var/kafka-backups`, `s3://bucket/prefix`. */
  readonly location: string
  /** The time by the clock that `modified` comes from. Omitted: the store does not tell it. */
  readonly now?: () => Instant
  /** The objects of one folder, sorted by name: those that begin with `prefix`, and are sorted behind `after`. */
  list(options: { readonly prefix?: string; readonly after?: string }, signal: AbortSignal): AsyncIterable<StoredObject>
  /** Like `list`, but in any order and with deleted objects. Omitted: the store keeps none. */
  readonly listVersions?: (prefix: string, signal: AbortSignal) => AsyncIterable<StoredVersion>
  readonly softDelete?: StoreSoftDelete
  /** Lists the enabled rules. Throws if the store has rules that kdr cannot read. */
  readonly listExpiryRules?: (signal: AbortSignal) => Promise<readonly ExpiryRule[]>
  /** Set if the store's versions never tell when they were deleted. */
  readonly lacksDeletionTimes?: true
  /** Describes one object, or returns null if there is none with this name. */
  head(name: string, signal: AbortSignal): Promise<StoredObject | null>
  /**
   * Reads exactly the bytes of `range`, into the buffer `into` if that is given and large enough. If `into` has
   * `PAGE_PADDING_BYTES` to spare, the result may begin later within it. Throws `store-failed` if the object is too
   * short.
   */
  read(name: string, range: ByteRange, signal: AbortSignal, into?: Buffer): Promise<Buffer>
  /** All bytes, or those of `range`. A chunk is valid only until the next one is requested. */
  stream(name: string, range: ByteRange | null, signal: AbortSignal): AsyncIterable<Buffer>
  close(): Promise<void>
}

/** The chunks of a new object. */
export interface ChunkSource extends AsyncIterable<Uint8Array> {
  /**
   * How many chunks stay valid after the store has asked for the next one. If this is omitted, only the latest chunk is
   * valid.
   */
  readonly lasting?: number
}

/** A lock of the store that expires unless its holder renews it. */
export interface StoreLease {
  /** Throws `store-locked` if the lock is lost, and the store's errors if kdr cannot tell. */
  check(): Promise<void>
  release(): Promise<void>
}

/** Controls Object Lock, which keeps objects from being deleted. A store has it if the configuration asks for it. */
export interface StoreRetention {
  /** Returns the time until which an object that is written now will be locked. The value changes once a day. */
  until(): Instant
  /** Extends the lock of these objects. It never shortens a lock, and a missing object is no error. */
  extend(names: readonly string[], until: Instant, signal: AbortSignal): Promise<void>
}

/**
 * Writes to a backup store. In addition to the reader's errors, its methods throw `object-exists`, `store-full`,
 * `store-locked` (exit `locked`) or `object-locked` (Object Lock, immutable).
 */
export interface BackupStoreWriter {
  /**
   * The size after which the caller should begin another object, because a larger one would need more memory. Omitted:
   * no limit.
   */
  readonly partLimit?: number
  /** The size of the chunks that this store writes fastest. Omitted: any size will do. */
  readonly chunkBytes?: number
  readonly retention?: StoreRetention
  /** The object is durable when this resolves. If it rejects, nothing remains. */
  put(name: string, source: ChunkSource, signal: AbortSignal): Promise<{ readonly bytes: number }>
  /**
   * Deletes the objects one after the other, in this order. A missing object is no error.
   *
   * With `hide`, an object under Object Lock is no error either, if the bucket can keep it as an older version. Its
   * name is then free again. With `atOnce` as well, the order does not matter, so the store may use a single request.
   */
  remove(
    names: readonly string[],
    signal: AbortSignal,
    how?: { readonly hide: boolean; readonly atOnce?: boolean },
  ): Promise<void>
  /**
   * Deletes the remains of unfinished writes with names that match `ours`, if no process works on them: temporary files
   * and open multipart uploads. Returns their number.
   */
  removeUnfinished(
    options: { readonly olderThan: Instant; readonly ours: RegExp },
    signal: AbortSignal,
  ): Promise<number>
  /**
   * Takes the lock with this `key`, and renews it until it is released. Creating and pruning backups use it to exclude
   * each other. Throws `store-locked` (exit 8), naming the holder, if the lock is taken. If the holder has taken it
   * with `lease`, this waits instead, because `kdr protect` holds its lease only briefly.
   */
  lock(key: string, holder: string, signal: AbortSignal): Promise<Pick<StoreLease, 'release'>>
  /**
   * Takes the same lock as `lock`, for a process that is restarted after a kill, perhaps on another machine. The lease
   * is free once it has not been renewed for `length`. This never waits. While a lease is lost, `put` and `remove`
   * throw `store-locked`.
   */
  lease(key: string, holder: string, length: Millis, signal: AbortSignal): Promise<StoreLease>
  /** Whether a process has this lease, and has renewed it in time. It takes nothing. */
  isLeased(key: string, signal: AbortSignal): Promise<boolean>
}

export type BackupStore = BackupStoreReader & BackupStoreWriter
