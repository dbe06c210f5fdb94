// Keeps settings up to date when their files change. Agents such as cert-manager and Vault replace certificates,
// passwords and tokens on disk while kdr runs, and `kdr protect`, which makes backups continuously, runs for months.
import { statSync } from 'node:fs'
import { KdrError } from '../errors.ts'
import { recordConfigFiles } from './read-file.ts'

/**
 * Returns a text that changes whenever the file is rewritten or replaced. Returns null for a pipe, which cannot be read
 * again.
 */
const readFileVersion = (path: string): string | null => {
  try {
    const stats = statSync(path)
    return stats.isFile() ? `${stats.ino} ${stats.size} ${stats.mtimeMs} ${stats.ctimeMs}` : null
  } catch {
    return 'missing'
  }
}

/**
 * Calls `read` now, and returns a function that gives its latest result. That function calls `read` again whenever a
 * file that it has read has changed. If that fails, as between the writes of a certificate and of its key, the last
 * good result stays in use.
 */
export const rereadOnChange = <T>(read: (isFirst: boolean) => T): (() => T) => {
  const versions = new Map<string, string | null>()
  const remember = (path: string) => void versions.set(path, readFileVersion(path))
  let current = recordConfigFiles(remember, () => read(true))
  // A pipe cannot be read a second time, so keep the first result for ever if `read` has used one.
  if (versions.size === 0 || [...versions.values()].includes(null)) return () => current

  let isChecked = false
  return () => {
    // Check the files only once in each synchronous run of code. So a caller that reads a certificate and then its key
    // gets a matching pair.
    if (isChecked) return current
    isChecked = true
    queueMicrotask(() => {
      isChecked = false
    })

    if ([...versions].every(([path, version]) => readFileVersion(path) === version)) return current
    // Note the new versions first, so that a read that fails is not repeated until a file changes again.
    for (const path of versions.keys()) remember(path)
    try {
      current = recordConfigFiles(remember, () => read(false))
    } catch (error) {
      if (!(error instanceof KdrError)) throw error
    }
    return current
  }
}

/**
 * Returns an object whose fields always have the values of `getLatest()`. Code that keeps it must read a field at each
 * use, because a copy, such as a spread, is not updated.
 */
export const viewLatest = <T extends object>(getLatest: () => T): T => {
  const fields = Object.keys(getLatest()).map((key) => [
    key,
    { enumerable: true, get: () => getLatest()[key as keyof T] },
  ])
  return Object.defineProperties({}, Object.fromEntries(fields)) as T
}
