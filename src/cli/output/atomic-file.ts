// Writes the files that commands produce for the operator, such as exports and reports. `writeOutputFile` writes
// atomically and privately; `writeReportFile` writes in place.
import fs from 'node:fs'
import { dirname } from 'node:path'
import type { ErrorCode } from '../../error-codes.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'

export const toSafeFileName = (name: string): string => name.replaceAll(/[^\w.-]/g, '_')

/** The error for an existing file: kdr never overwrites one without --overwrite. */
export const fileExistsError = (path: string, cause: unknown): KdrError =>
  new KdrError(`${path} already exists; kdr did not change it`, {
    code: 'file-exists',
    exit: 'usage',
    hint: 'name another file, or add --overwrite',
    cause,
  })

/**
 * Writes the file completely and durably, or not at all. By default only its owner can read it. Throws `file-exists`,
 * `file-unwritable`.
 */
export const writeOutputFile = (path: string, text: string | Uint8Array, overwrite: boolean, mode = 0o600): void => {
  const temporary = `${path}.${process.pid}.part`
  try {
    const handle = fs.openSync(temporary, 'wx', 0o600)
    try {
      // Set the mode explicitly, because the umask limits the mode that `open` sets.
      fs.fchmodSync(handle, mode)
      fs.writeFileSync(handle, text)
      fs.fsyncSync(handle)
    } finally {
      fs.closeSync(handle)
    }

    // Unlike a rename, a link fails if the file exists.
    if (overwrite) fs.renameSync(temporary, path)
    else fs.linkSync(temporary, path)

    const folder = fs.openSync(dirname(path), 'r')
    fs.fsyncSync(folder)
    fs.closeSync(folder)
  } catch (error) {
    if (hasCode(error, 'EEXIST')) throw fileExistsError(path, error)
    throw new KdrError(`cannot write ${path}: ${errorMessage(error)}`, {
      code: 'file-unwritable',
      exit: 'usage',
      cause: error,
    })
  } finally {
    fs.rmSync(temporary, { force: true })
  }
}

/** Writes a report directly to `file`, which may also be a pipe or a device. A failure is a usage error with `code`. */
export const writeReportFile = (
  file: string,
  text: string,
  { what, code, mode, createsFolder }: { what: string; code: ErrorCode; mode: number; createsFolder?: true },
): void => {
  try {
    if (createsFolder) fs.mkdirSync(dirname(file), { recursive: true })
    fs.writeFileSync(file, text, { mode })
  } catch (cause) {
    const hint = 'name a file in a folder that exists and may be written'
    throw new KdrError(`${what} cannot be written to ${file}: ${errorMessage(cause)}`, {
      code,
      exit: 'usage',
      hint,
      cause,
    })
  }
}
