// Supports S3 Object Lock, which protects objects from deletion until a given date. This file computes that date for
// new objects, extends it, and checks it before a deletion.
import * as sdk from '@aws-sdk/client-s3'
import { KdrError } from '../../errors.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { StoreRetention } from '../../ports/backup-store.ts'
import { days, formatInstant, type Instant } from '../../units.ts'
import { getS3Status, onS3KeyMissing, type S3Connection, type S3ObjectAddress, type S3StoreOptions } from './client.ts'

type ObjectLockSettings = NonNullable<S3StoreOptions['objectLock']>

const EXTENSION_CONCURRENCY = 16

/**
 * Returns the date until which a new object is locked. It is always a midnight in UTC, so that a chain of backups needs
 * its locks extended only once a day. It goes by the server's clock, because a lock that is set from a clock years
 * ahead could never be shortened.
 */
export const computeLockEnd = (s3: S3Connection, settings: ObjectLockSettings): Instant =>
  days(Math.ceil(s3.now() / days(1) + settings.days))

/** Returns the functions that compute the date of new locks, and extend the locks of existing objects. */
export const openS3Retention = (s3: S3Connection, settings: ObjectLockSettings): StoreRetention => {
  const extendOne = async (name: string, until: Instant, signal: AbortSignal): Promise<void> => {
    const head = await s3.head({ name }, signal)
    const lockedUntil = head?.ObjectLockRetainUntilDate?.getTime() ?? 0
    if (head === null || lockedUntil >= until) return
    // While the old lock is in force, its mode cannot be changed.
    const Mode = (lockedUntil > s3.now() && head.ObjectLockMode) || settings.mode
    const input = {
      ...s3.object(name),
      VersionId: head.VersionId,
      Retention: { Mode, RetainUntilDate: new Date(until) },
    }
    await s3
      .send(new sdk.PutObjectRetentionCommand(input), signal)
      .catch(s3.onError(`extend the lock of ${name}`, signal))
  }
  return {
    until: () => computeLockEnd(s3, settings),
    extend: (names, until, signal) =>
      forEachConcurrently(names, EXTENSION_CONCURRENCY, (name) => extendOne(name, until, signal)),
  }
}

/** Describes a retention for an error message, or returns null if it has ended. A hold has no end of its own. */
const describeObjectRetention = ({ Mode, RetainUntilDate, EventHold }: sdk.ObjectLockRetention): string | null => {
  if (EventHold === 'ON') return 'under an event hold'
  const until = RetainUntilDate?.getTime() ?? 0
  return until <= Date.now() ? null : `kept until ${formatInstant(until)} (${Mode?.toLowerCase()})`
}

/** Describes how Object Lock protects an object. Returns null if it does not, or if kdr may not see the lock. */
const describeObjectLock = ({
  ObjectLockMode: Mode,
  ObjectLockRetainUntilDate: RetainUntilDate,
  ObjectLockEventHold: EventHold,
  ObjectLockLegalHoldStatus,
}: sdk.HeadObjectCommandOutput): string | null => {
  if (ObjectLockLegalHoldStatus === 'ON') return 'under legal hold'
  return Mode === undefined ? null : describeObjectRetention({ Mode, RetainUntilDate, EventHold })
}

/**
 * Asks for an object's retention and describes it, because some servers leave the bucket's default retention out of
 * HEAD. Returns null if there is none, or if kdr may not ask.
 */
const readRetention = async (
  s3: S3Connection,
  object: S3ObjectAddress,
  signal: AbortSignal,
): Promise<string | null> => {
  const answer = await s3.send(new sdk.GetObjectRetentionCommand(object), signal).catch((error: unknown) => {
    const status = getS3Status(error)
    return (status >= 400 && status < 500) || status === 501
      ? null
      : s3.onError(`read the retention of ${object.Key}`, signal)(error)
  })
  return describeObjectRetention(answer?.Retention ?? {})
}

const objectLockedError = ({ where }: S3Connection, name: string, why: string, cause?: unknown): KdrError =>
  new KdrError(`${name} in ${where} cannot be removed: it is ${why} by Object Lock`, {
    code: 'object-locked',
    exit: 'refused',
    hint: 'prune it once that lock has ended; a hold ends only when a person releases it',
    cause,
  })

/**
 * Deletes an object, or throws `object-locked`. It checks for a lock first, because a versioned bucket would hide a
 * locked object behind a delete marker and report success. With `hide`, the caller wants exactly that, and the locked
 * version stays.
 */
export const removeS3Object = async (
  s3: S3Connection,
  name: string,
  hide: boolean,
  signal: AbortSignal,
): Promise<void> => {
  const object = s3.object(name)
  if (!hide) {
    const head = await s3.head({ name }, signal)
    if (head === null) return
    // Object Lock needs versioning, so an object without a version id has no retention to ask for.
    const why =
      describeObjectLock(head) ??
      (head.VersionId === undefined || head.VersionId === 'null' ? null : await readRetention(s3, object, signal))
    if (why !== null) throw objectLockedError(s3, name, why)
  }
  await s3
    .send(new sdk.DeleteObjectCommand(object), signal)
    .catch(onS3KeyMissing)
    .catch(async (error: unknown) => {
      const why = getS3Status(error) === 403 ? await readRetention(s3, object, signal) : null
      s3.onError(`remove ${name}`, signal)(why === null ? error : objectLockedError(s3, name, why, error))
    })
}
