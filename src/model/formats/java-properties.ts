// Reads a Java properties file by the rules of java.util.Properties, and in the encodings in which people save one.

/** Detects the encoding by the byte-order mark. */
const detectByteOrderMark = ([first, second]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' => {
  if (first === 0xff && second === 0xfe) return 'utf-16le'
  return first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8'
}

/** Decodes a file as UTF-8 or UTF-16. If that fails, it uses ISO-8859-1, which Java itself reads. */
export const decodeJavaProperties = (bytes: Uint8Array): string => {
  const encoding = detectByteOrderMark(bytes)
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    return Buffer.from(bytes)
      .toString('latin1')
      .replace(/^\xef\xbb\xbf/, '')
  }
}

/** The white space of Java's format. `\s` would match more, such as the no-break space, which may belong to a value. */
const BLANK_CLASS = '[ \\t\\f]'
const LEADING_BLANKS_PATTERN = new RegExp(`^${BLANK_CLASS}+`)
const COMMENT_PATTERN = /^[#!]/
/** The key ends at the first separator without a backslash: `=`, `:` or a blank. */
const KEY_VALUE_PATTERN = new RegExp(
  `^((?:\\\\[\\s\\S]|[^\\\\=: \\t\\f])*)${BLANK_CLASS}*[=:]?${BLANK_CLASS}*([\\s\\S]*)$`,
)

const PROPERTY_ESCAPES: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f' }

/** Throws RangeError for `\u` without four hexadecimal digits. */
const unescapeProperty = (text: string): string =>
  text.replace(
    /\\(?:u([0-9A-Fa-f]{4})|([\s\S]))|\\$/g,
    (_, code: string | undefined, character: string | undefined) => {
      if (code !== undefined) return String.fromCharCode(Number.parseInt(code, 16))
      if (character === 'u') throw new RangeError('\\u without four hexadecimal digits')
      return character === undefined ? '' : (PROPERTY_ESCAPES[character] ?? character)
    },
  )

/** A line that ends with an odd number of backslashes goes on in the next one. */
const isContinued = (line: string): boolean => (/\\*$/.exec(line)?.[0].length ?? 0) % 2 === 1

const joinContinuedLines = (text: string): readonly string[] => {
  const lines: string[] = []
  let unfinished = ''
  for (const physicalLine of text.split(/\r\n?|\n/)) {
    const line = physicalLine.replace(LEADING_BLANKS_PATTERN, '')
    if (unfinished === '' && (line === '' || COMMENT_PATTERN.test(line))) continue
    const joined = unfinished + line
    unfinished = isContinued(line) ? joined.slice(0, -1) : ''
    if (!isContinued(line)) lines.push(joined)
  }
  return unfinished === '' ? lines : [...lines, unfinished]
}

/** Parses a properties file. The last value of a key counts. Throws RangeError for a malformed `\u` escape. */
export const parseJavaProperties = (text: string): ReadonlyMap<string, string> =>
  new Map(
    joinContinuedLines(text).map((line): [string, string] => {
      const [, key = '', value = ''] = KEY_VALUE_PATTERN.exec(line) ?? []
      return [unescapeProperty(key), unescapeProperty(value)]
    }),
  )

// The files that Kafka and ZooKeeper write have one `key=value` in a line. They are read leniently: a damaged line is
// ignored and never throws.

/** Parses one line into a list with one entry, or into an empty list. */
export const parsePropertyLine = (line: string): readonly [string, string][] => {
  const [, key, value] = /^\s*([^#!\s=:][^\s=:]*)\s*[=:]\s*(.*?)\s*$/.exec(line) ?? []
  return key === undefined || value === undefined ? [] : [[key, value.replace(/\\([:=#!\\])/g, '$1')]]
}

export const parseServerProperties = (text: string): ReadonlyMap<string, string> =>
  new Map(text.split(/\r?\n/).flatMap(parsePropertyLine))
