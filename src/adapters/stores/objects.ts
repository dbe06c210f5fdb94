// The rules that all kinds of backup store share: valid object names, common errors, and reading the source of an
// upload. A valid name cannot lead out of the store's folder. Names with a leading dot are reserved for the store's
// locks and incomplete files.
import { createHash } from 'node:crypto'
import { KdrError, TransientError } from '../../errors.ts'
import { kdr } from '../../model/advice.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BackupStoreWriter, ByteRange } from '../../ports/backup-store.ts'
import { retry } from '../../ports/retry.ts'
import { formatInstant, type Instant, type Millis, minutes, seconds } from '../../units.ts'
import { systemClock } from '../system/clock.ts'

/**
 * The longest part of a name. File systems allow 255 characters, and the names of temporary files need some more room.
 */
const MAX_NAME_LENGTH = 220

// biome-ignore lint/suspicious/noControlCharactersInRegex: the expression must find them
const FORBIDDEN_CHAR_PATTERN = /[\u0000-\u001f\u007f\\]/

const isValidNamePart = (part: string): boolean =>
  part !== '' && !part.startsWith('.') && part.length <= MAX_NAME_LENGTH && !FORBIDDEN_CHAR_PATTERN.test(part)

/** Whether the store lists an object with this name. */
export const isValidObjectName = (name: string): boolean => name.split('/').every(isValidNamePart)

/** Returns the name if it is valid, and otherwise throws `bad-object-name` (exit 2). */
export const requireObjectName = (name: string): string => {
  if (isValidObjectName(name)) return name
  throw new KdrError(`${JSON.stringify(name)} cannot be the name of an object in a backup store`, {
    code: 'bad-object-name',
    exit: 'usage',
    hint: `use the name as ${nameCommand('backup list')} shows it`,
  })
}

/** The folder at the start of the prefix, with its slash, or ''. Throws `bad-object-name` (exit 2) if it is invalid. */
export const requirePrefixFolder = (prefix: string): string => {
  const folder = prefix.slice(0, prefix.lastIndexOf('/') + 1)
  if (folder !== '') requireObjectName(folder.slice(0, -1))
  return folder
}

/** Compares names by their bytes, which is the order of a listing. */
export const compareBytewise = (one: string, other: string): number =>
  Buffer.compare(Buffer.from(one), Buffer.from(other))

/** Returns a name for a lock that is safe in a path: the key itself if possible, and otherwise its hash. */
export const toLockName = (key: string): string =>
  /^\w[\w.-]{0,99}$/.test(key) ? key : createHash('sha256').update(key).digest('hex').slice(0, 32)

export const noSuchObjectError = (where: string, name: string): KdrError =>
  new KdrError(`there is no ${name} in ${where}`, {
    code: 'no-such-object',
    exit: 'noSuchStore',
    hint: kdr('backup', 'list', '--store', where),
  })

export const objectExistsError = (what: string): KdrError =>
  new KdrError(`${what}, and kdr never overwrites a backup`, {
    code: 'object-exists',
    exit: 'refused',
    hint: 'choose another name',
  })

type StoreLockOwner = Readonly<{
  holder: string
  user: string
  host: string
  pid: number
  since: Instant
  lease?: Millis | undefined
}>

/** Builds the error for a store that another kdr has locked. It is transient if the holder has a lease. */
export const storeLockedError = (where: string, owner: StoreLockOwner | null, hint: string): KdrError => {
  const holder =
    owner === null
      ? 'another kdr'
      : `${owner.holder} (${owner.user}@${owner.host}, pid ${owner.pid}, since ${formatInstant(owner.since)})`
  const LockedError = owner?.lease === undefined ? KdrError : TransientError
  return new LockedError(`${where} is locked by ${holder}`, {
    code: 'store-locked',
    exit: 'locked',
    hint,
    holder: owner?.holder,
  })
}

export const lockLostError = (why: string): KdrError =>
  new KdrError(`lost the lock: ${why}`, {
    code: 'store-locked',
    exit: 'locked',
    hint: 'kdr has stopped writing to this store: run the same command again',
  })

/** How often a lock is renewed within its duration. With four renewals, it survives two that fail. */
export const RENEWALS_PER_LEASE = 4

/**
 * How long kdr waits for another's lease. That is enough for `kdr protect` to delete a chain of backups with thousands
 * of objects.
 */
const LEASE_HOLDER_TIMEOUT_MS = minutes(15)

/**
 * Takes a lock. If the current holder has taken it as a lease, which is meant for short work, this waits for its
 * release. Any other holder makes it fail at once.
 */
export const lockAfterLeases = <T>(take: () => Promise<T>, signal: AbortSignal): Promise<T> =>
  retry(systemClock, take, {
    when: (error) => error instanceof TransientError && error.code === 'store-locked',
    every: seconds(0.5),
    timeout: LEASE_HOLDER_TIMEOUT_MS,
    signal,
  })

/** Returns a buffer for the bytes of a range. It reuses `into` if that is long enough. */
export const allocateRangeBuffer = ({ start, end }: ByteRange, into: Buffer | undefined): Buffer => {
  const length = Math.max(0, end - start)
  return into !== undefined && into.length >= length ? into.subarray(0, length) : Buffer.allocUnsafe(length)
}

/**
 * Yields the chunks of `source`. Once the signal is aborted, it throws its reason without waiting for the source, so
 * that a hung source cannot keep a half-written object open.
 */
export async function* iterateUntilAborted<T>(source: AsyncIterable<T>, signal: AbortSignal): AsyncGenerator<T> {
  signal.throwIfAborted()
  const iterator = source[Symbol.asyncIterator]()
  let ended = false
  try {
    for (;;) {
      const { done, value } = await raceAbort(iterator.next(), signal)
      ended = done === true
      if (ended) return
      yield value
      signal.throwIfAborted()
    }
  } finally {
    // Tell an unfinished source to end. After an abort, do not wait for that, because the source may hang.
    const closing = ended ? undefined : iterator.return?.()
    if (closing !== undefined && !signal.aborted) await closing
    else closing?.catch(() => {})
  }
}

/** The filter that selects which unfinished writes are removed, by their age and name. */
export type UnfinishedWrites = Parameters<BackupStoreWriter['removeUnfinished']>[0]
