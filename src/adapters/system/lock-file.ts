// A lock as an exclusively created file that names its owner. kdr uses it for the lock of a run, and for the locks of a
// backup store in a folder. Each of them has its own format, and its own rule for when the lock may be taken over.
import { randomBytes } from 'node:crypto'
import { constants, readFileSync } from 'node:fs'
import { copyFile, link, open, readFile, rename, unlink } from 'node:fs/promises'
import * as v from 'valibot'
import type { ErrorCode, ForeignErrorCode } from '../../error-codes.ts'
import { hasCode, KdrError, onCode } from '../../errors.ts'

/** Errors of file systems without hard links, such as SMB and exFAT. */
export const NO_HARD_LINK_CODES: readonly ForeignErrorCode[] = [
  'EPERM',
  'ENOTSUP',
  'EOPNOTSUPP',
  'ENOSYS',
  'EMLINK',
  'EINVAL',
]

export const unlinkQuietly = (path: string): Promise<void> => unlink(path).catch(() => {})

/** Parses the owner of a lock. Returns null if the text is not JSON that fits the schema. */
export const parseLockOwner = <Owner>(schema: v.GenericSchema<unknown, Owner>, text: string): Owner | null => {
  try {
    return v.parse(schema, JSON.parse(text))
  } catch {
    return null
  }
}

/**
 * Returns a temporary name for a file. It has the same ending as a store's temporary files, so that leftovers of a
 * crash are removed with those.
 */
const buildTemporaryPath = (path: string): string => `${path}.partial-${randomBytes(6).toString('hex')}`

const writeNewFile = async (path: string, text: string): Promise<void> => {
  const handle = await open(path, 'wx', 0o600)
  try {
    await handle.writeFile(text)
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/**
 * Writes a file that appears with its whole text or not at all. The text goes into a temporary file, to which `publish`
 * then gives the final name.
 */
export const writeWholeFile = async (
  path: string,
  text: string,
  publish: (temporary: string, path: string) => Promise<void>,
): Promise<void> => {
  const temporary = buildTemporaryPath(path)
  try {
    await writeNewFile(temporary, text)
    await publish(temporary, path)
  } finally {
    await unlinkQuietly(temporary)
  }
}

interface LockFileKind<Owner> {
  readonly schema: v.GenericSchema<unknown, Owner>
  /** The field that differs each time the lock is taken. */
  readonly identity: keyof Owner
  /**
   * Whether the lock may be used on a file system without hard links. Another kdr may then see it half-written, but
   * refuses in that case too.
   */
  readonly worksWithoutLinks: boolean
  /** The error for a lock file that cannot be parsed. Such a file still counts as a lock. */
  readonly unreadable: { readonly code: ErrorCode; readonly hint: string }
  lockedError(owner: Owner): KdrError
}

/**
 * Returns the functions that read, take and release a lock file. They throw the errors of the file system unchanged.
 */
export const openLockFile = <Owner>(
  path: string,
  { schema, identity, worksWithoutLinks, unreadable, lockedError }: LockFileKind<Owner>,
) => {
  const parse = (text: string): Owner => {
    const owner = parseLockOwner(schema, text)
    if (owner === null) throw new KdrError(`the lock file ${path} cannot be read`, { ...unreadable, exit: 'locked' })
    return owner
  }
  /** Returns the lock's owner, or null if the file does not exist. */
  const read = (file = path): Promise<Owner | null> => readFile(file, 'utf8').then(parse, onCode(null, 'ENOENT'))

  const tryCreate = (text: string): Promise<boolean> =>
    writeWholeFile(path, text, (temporary) =>
      link(temporary, path).catch((error: unknown) => {
        if (!worksWithoutLinks || !hasCode(error, ...NO_HARD_LINK_CODES)) throw error
        return writeNewFile(path, text)
      }),
    ).then(() => true, onCode(false, 'EEXIST'))

  /**
   * Removes the lock of the owner `expected`. It first renames the file, which only one of several kdr processes can
   * do. If the renamed file turns out to be another owner's lock, it puts it back and returns false.
   */
  const tryRemove = async (expected: Owner): Promise<boolean> => {
    const aside = buildTemporaryPath(path)
    if ((await rename(path, aside).catch(onCode('gone', 'ENOENT'))) === 'gone') return true
    // An unreadable file may be another owner's half-written lock, so it is put back too. Without hard links, it is
    // copied back, but never over another lock.
    const actual = await read(aside).catch(() => null)
    const isExpected = actual?.[identity] === expected[identity]
    if (!isExpected)
      await link(aside, path).catch((error: unknown) => {
        // A third kdr has created the lock since the rename. Report the former owner, which may still run.
        if (hasCode(error, 'EEXIST')) throw lockedError(actual ?? expected)
        return copyFile(aside, path, constants.COPYFILE_EXCL)
      })
    await unlink(aside)
    return isExpected
  }

  return {
    read: () => read(),
    readSync: (): Owner | null => {
      try {
        return parse(readFileSync(path, 'utf8'))
      } catch (error) {
        return onCode(null, 'ENOENT')(error)
      }
    },
    /**
     * Takes the lock for the owner that `createOwner` returns. Throws `lockedError` if it has an owner that
     * `canTakeOver` does not accept.
     */
    acquire: async (
      canTakeOver: (previous: Owner) => boolean,
      createOwner: (previous: Owner | null) => Owner | Promise<Owner>,
    ): Promise<Owner> => {
      const previous = await read()
      if (previous !== null && !canTakeOver(previous)) throw lockedError(previous)
      const owner = await createOwner(previous)
      if ((previous === null || (await tryRemove(previous))) && (await tryCreate(JSON.stringify(owner)))) return owner
      // Another kdr was faster. If its lock is gone again by now, the error names the best owner that is known.
      throw lockedError((await read()) ?? previous ?? owner)
    },
    /** Removes the lock file, unless it has another owner by now. */
    release: async (owner: Owner, remove: (path: string) => Promise<void> = unlink): Promise<void> => {
      if ((await read())?.[identity] === owner[identity]) await remove(path)
    },
  }
}
