// A lock as a file that names its owner and is created whole and exclusively. The lock of a run and that of a directory
// store use it, each with its own format and its own rule for a takeover. Age alone never frees such a lock.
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

/** null: the text does not fit the schema. */
export const parseLockOwner = <Owner>(schema: v.GenericSchema<unknown, Owner>, text: string): Owner | null => {
  try {
    return v.parse(schema, JSON.parse(text))
  } catch {
    return null
  }
}

/** Has the ending of a store's temporary files, so that leftovers of a crash are removed with those. */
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

/** `publish` gives a temporary file its final name, which so appears with the whole text or not at all. */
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
   * Whether it also works without hard links. Then it may be seen half-written, but a half lock also makes others
   * refuse.
   */
  readonly worksWithoutLinks: boolean
  /** An unreadable lock is still a lock. */
  readonly unreadable: { readonly code: ErrorCode; readonly hint: string }
  lockedError(owner: Owner): KdrError
}

/** Its methods throw the errors of the file system unchanged. */
export const openLockFile = <Owner>(
  path: string,
  { schema, identity, worksWithoutLinks, unreadable, lockedError }: LockFileKind<Owner>,
) => {
  const parse = (text: string): Owner => {
    const owner = parseLockOwner(schema, text)
    if (owner === null) throw new KdrError(`the lock file ${path} cannot be read`, { ...unreadable, exit: 'locked' })
    return owner
  }
  /** null: nothing holds the lock. */
  const read = (file = path): Promise<Owner | null> => readFile(file, 'utf8').then(parse, onCode(null, 'ENOENT'))

  const tryCreate = (text: string): Promise<boolean> =>
    writeWholeFile(path, text, (temporary) =>
      link(temporary, path).catch((error: unknown) => {
        if (!worksWithoutLinks || !hasCode(error, ...NO_HARD_LINK_CODES)) throw error
        return writeNewFile(path, text)
      }),
    ).then(() => true, onCode(false, 'EEXIST'))

  /**
   * Renames the lock, which only one of several kdr processes can do. False: the renamed file was another lock, and kdr
   * has put it back.
   */
  const tryRemove = async (expected: Owner): Promise<boolean> => {
    const aside = buildTemporaryPath(path)
    if ((await rename(path, aside).catch(onCode('gone', 'ENOENT'))) === 'gone') return true
    // A half-written lock also has an owner. Without hard links, kdr copies it back, and never over another lock.
    const found = await read(aside).catch(() => null)
    const same = found?.[identity] === expected[identity]
    if (!same)
      await link(aside, path).catch((error: unknown) => {
        // Another kdr took the name in between: report the former owner, which may still run.
        if (hasCode(error, 'EEXIST')) throw lockedError(found ?? expected)
        return copyFile(aside, path, constants.COPYFILE_EXCL)
      })
    await unlink(aside)
    return same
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
      canTakeOver: (before: Owner) => boolean,
      createOwner: (before: Owner | null) => Owner | Promise<Owner>,
    ): Promise<Owner> => {
      const before = await read()
      if (before !== null && !canTakeOver(before)) throw lockedError(before)
      const owner = await createOwner(before)
      if ((before === null || (await tryRemove(before))) && (await tryCreate(JSON.stringify(owner)))) return owner
      throw lockedError((await read()) ?? before ?? owner)
    },
    /** Does nothing if the lock has another owner meanwhile. */
    release: async (owner: Owner, remove: (path: string) => Promise<void> = unlink): Promise<void> => {
      if ((await read())?.[identity] === owner[identity]) await remove(path)
    },
  }
}
