// Writes files outside the run folders: complete or not at all, and readable only by their owner.
import fs from 'node:fs'
import { dirname } from 'node:path'
import { errorMessage, KdrError } from '../../errors.ts'

/** The error for an existing file: kdr never overwrites one without --overwrite. */
export const fileExistsError = (path: string, cause: unknown): KdrError =>
  new KdrError(`${path} already exists; kdr did not change it`, { code: 'file-exists', exit: 'usage', hint: 'name another file, or add --overwrite', cause })

/** Writes the file completely and durably, or not at all; others may read it only with another `mode`. Throws `file-exists`, `file-unwritable`. */
export const writeOutputFile = (path: string, text: string | Uint8Array, overwrite: boolean, mode = 0o600): void => {
  const temporary = `${path}.${process.pid}.part`
  try {
    const handle = fs.openSync(temporary, 'wx', 0o600)
    try {
      // The umask may have removed bits.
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
    if (error instanceof Error && 'code' in error && error.code === 'EEXIST') throw fileExistsError(path, error)
    throw new KdrError(`cannot write ${path}: ${errorMessage(error)}`, { code: 'file-unwritable', exit: 'usage', cause: error })
  } finally {
    fs.rmSync(temporary, { force: true })
  }
}
