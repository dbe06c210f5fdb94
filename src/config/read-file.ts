// Reads the files of a configuration: kdr.yaml, client.properties, certificates and secrets. A file over 4 MiB is
// refused, because kdr cannot react to Ctrl-C while it parses one.
import { closeSync, openSync, readSync } from 'node:fs'
import { KdrError } from '../errors.ts'
import { formatBytes, MIB } from '../units.ts'

const MAX_CONFIG_FILE_BYTES = 4 * MIB

let onFileRead: ((path: string) => void) | null = null

/** Calls `read` and returns its result. Meanwhile, `onFile` gets the path of every file that `readConfigFile` opens. */
export const recordConfigFiles = <T>(onFile: (path: string) => void, read: () => T): T => {
  const outer = onFileRead
  onFileRead = (path) => {
    outer?.(path)
    onFile(path)
  }
  try {
    return read()
  } finally {
    onFileRead = outer
  }
}

/** Reads a file, pipe or device up to the size limit. Throws `file-unreadable` beyond it, or the system's error. */
export const readConfigFile = (path: string): Buffer => {
  onFileRead?.(path)
  const file = openSync(path, 'r')
  try {
    const buffer = Buffer.allocUnsafe(MAX_CONFIG_FILE_BYTES + 1)
    for (let size = 0; size < buffer.length;) {
      const count = readSync(file, buffer, size, buffer.length - size, null)
      if (count === 0) return Buffer.from(buffer.subarray(0, size))
      size += count
    }
    throw new KdrError(`it has more than ${formatBytes(MAX_CONFIG_FILE_BYTES)}`, { code: 'file-unreadable' })
  } finally {
    closeSync(file)
  }
}
