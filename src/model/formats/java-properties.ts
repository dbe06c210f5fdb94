// Reads a Java properties file by the rules of java.util.Properties, and in the encodings in which people save one.
import { getProperties } from 'properties-file'
import { decodeText } from './text.ts'

/** Decodes a file as UTF-8 or UTF-16. If that fails, it uses ISO-8859-1, which Java itself reads. */
export const decodeJavaProperties = (bytes: Uint8Array): string => {
  try {
    return decodeText(bytes, { fatal: true })
  } catch {
    return Buffer.from(bytes)
      .toString('latin1')
      .replace(/^\xef\xbb\xbf/, '')
  }
}

/** Java skips a line that has only a backslash. The library would take a comment below it for a key. */
const LONE_BACKSLASH_PATTERN = /^[ \t\f]*\\$/

/** Parses a properties file. The last value of a key counts. Throws RangeError for a malformed `\u` escape. */
export const parseJavaProperties = (text: string): ReadonlyMap<string, string> => {
  const lines = text.split(/\r\n?|\n/).filter((line) => !LONE_BACKSLASH_PATTERN.test(line))
  try {
    return new Map(Object.entries(getProperties(lines.join('\n'))))
  } catch {
    // The library's message quotes the value, which may be a password.
    throw new RangeError('\\u without four hexadecimal digits')
  }
}

// The files that Kafka and ZooKeeper write have one `key=value` in a line. They are read leniently: a damaged line is
// ignored and never throws.

/** Parses one line into a list with one entry, or into an empty list. */
export const parsePropertyLine = (line: string): readonly [string, string][] => {
  const [, key, value] = /^\s*([^#!\s=:][^\s=:]*)\s*[=:]\s*(.*?)\s*$/.exec(line) ?? []
  return key === undefined || value === undefined ? [] : [[key, value.replace(/\\([:=#!\\])/g, '$1')]]
}

export const parseServerProperties = (text: string): ReadonlyMap<string, string> =>
  new Map(text.split(/\r?\n/).flatMap(parsePropertyLine))
