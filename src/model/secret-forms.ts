// Lists the forms in which a secret may appear in a server's answer or a log: as a part of it, or in an encoding. Code
// that reads a secret registers only its value, and src/engine/redact.ts hides all the forms that this file derives
// from it.
import { compact, unique } from '../collections.ts'

const NAME_PART_PATTERN = /^(?:[a-z]*\d{0,2}|\d{1,5}|[A-Z][a-z]*|[A-Z]+)$/

/** Whether the text consists of words and small numbers, as `kafka-0` does. */
export const consistsOfWords = (text: string): boolean =>
  text.split(/[-_./: ]/).every((part) => NAME_PART_PATTERN.test(part))

/** Whether the text has a run of letters and digits that a person would not choose as a name. */
const looksRandom = (text: string): boolean =>
  text.split(/[^A-Za-z0-9]/).some((run) => run.length >= 20 || (run.length >= 12 && !NAME_PART_PATTERN.test(run)))

/** The value of an Authorization header after `Basic`. */
export const encodeBasicLogin = (username: string, password: string): string =>
  Buffer.from(`${username}:${password}`).toString('base64')

// Parts of a secret.

/**
 * Splits a URL into user, password, path and query. The password may contain a slash, as an AWS key does, so it ends
 * only at the last @ before the query.
 */
const URL_PATTERN = /^[a-z][a-z0-9+.-]*:\/\/(?:([^/:@]*):([^?]*)@)?[^/?]*([^?#]*)(\?[^#]*)?/i

const splitUrl = (text: string) => {
  const [url, username = '', password = '', path = '', query = ''] = URL_PATTERN.exec(text) ?? []
  const pieces = [...path.split('/'), ...query.split(/[?&]/).map((parameter) => parameter.replace(/^[^=]*=/, ''))]
  return url === undefined ? null : { username, password, path, query, pieces }
}

/** The password and the keys in a URL that is otherwise public. Empty for a text that is no URL. */
export const findUrlKeys = (text: string): readonly string[] => {
  const url = splitUrl(text)
  return url === null ? [] : compact([url.password !== '' && url.password, ...url.pieces.filter(looksRandom)])
}

/** A shorter text that consists of words, such as `/hooks`, is too common to hide. */
const MIN_URL_PART_CHARS = 9

const listUrlParts = (secret: string): readonly string[] => {
  const url = splitUrl(secret)
  if (url === null) return []

  const { username, password, path, query, pieces } = url
  const targets = [`${path}${query}`, path, query.slice(1)]
  return [
    ...findUrlKeys(secret),
    ...(password === '' ? [] : [encodeBasicLogin(unescapeOnce(username), unescapeOnce(password))]),
    ...targets.filter((target) => target.length >= MIN_URL_PART_CHARS || !consistsOfWords(target)),
    ...pieces.filter((piece) => piece.length >= MIN_URL_PART_CHARS && !consistsOfWords(piece)),
  ]
}

/** The parts that are as secret as the whole: the path, query and keys of a URL, and the key of a connection string. */
export const listSecretParts = (secret: string): readonly string[] => [
  ...listUrlParts(secret),
  ...Array.from(secret.matchAll(/(?:^|[?&;=])(?:AccountKey|sig)=([^&;]+)/g), ([, key = '']) => key),
]

/**
 * Lists parts of a secret that may be secrets themselves: the token after a scheme such as `Bearer`, the password of a
 * basic login, and each line of a file with several keys. They are only guesses, because the secret could also be a
 * passphrase of ordinary words.
 */
export const listPossibleSecretParts = (secret: string): readonly string[] => {
  const [, scheme, token] = /^([A-Za-z][\w-]*) +(\S+)$/.exec(secret) ?? []
  if (token !== undefined) {
    const login = scheme?.toLowerCase() === 'basic' ? Buffer.from(token, 'base64').toString() : ''
    return [token, login.slice(login.indexOf(':') + 1)]
  }

  // A private key in PEM format is not split into lines, because the redactor recognises it by its first line.
  const hasSeveralKeys = secret.includes('\n') && !secret.includes('-----BEGIN ')
  return hasSeveralKeys ? secret.split(/\r?\n/).filter((line) => /^[^#\s]\S{15,}$/.test(line)) : []
}

// Encodings of a secret.

export const escapeJson = (text: string): string => JSON.stringify(text).slice(1, -1)

/** The secret within single quotes, as a word of an advised command has it. */
const escapeForShell = (text: string): string => text.replaceAll("'", `'\\''`)

const listUrlEncodings = (secret: string): readonly string[] => {
  try {
    // HTML forms encode each space as a plus sign.
    return [encodeURIComponent(secret), secret.replaceAll(' ', '+')]
  } catch {
    return [] // a lone surrogate has no URL form
  }
}

/**
 * Lists how the secret looks inside a longer base64 text. That depends on its position modulo three bytes, so there are
 * three forms, each without the characters that the neighbouring bytes affect.
 */
const listBase64Encodings = (secret: string): readonly string[] =>
  [0, 1, 2].flatMap((offset) => {
    const bytes = Buffer.concat([Buffer.alloc(offset), Buffer.from(secret)])
    const stablePart = bytes.toString('base64').slice(Math.ceil((offset * 8) / 6), Math.floor((bytes.length * 8) / 6))
    return stablePart.length < 5 ? [] : [stablePart, stablePart.replaceAll('+', '-').replaceAll('/', '_')]
  })

const HTML_ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" }
const JSON_ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' }
const ESCAPE_PATTERN =
  /(?:%[\dA-Fa-f]{2})+|&(?:amp|lt|gt|quot|apos|#\d{1,6}|#[xX][\dA-Fa-f]{1,5});|\\(?:u[\dA-Fa-f]{4}|["'\\/nrt])/g

const decodeEscape = (sequence: string): string => {
  if (sequence.startsWith('%')) return Buffer.from(sequence.replaceAll('%', ''), 'hex').toString()
  if (sequence.startsWith('\\u')) return String.fromCharCode(Number.parseInt(sequence.slice(2), 16))
  if (sequence.startsWith('\\')) return JSON_ESCAPES[sequence.slice(1)] ?? sequence.slice(1)

  const entity = sequence.slice(1, -1)
  // With a zero in place of `#`, `Number` reads both the decimal `#47` and the hexadecimal `#x2F`.
  return HTML_ENTITIES[entity] ?? String.fromCodePoint(Number(entity.replace('#', '0')))
}

/** Takes away one layer of the escapes of URLs, HTML and JSON. */
const unescapeOnce = (text: string): string => text.replace(ESCAPE_PATTERN, decodeEscape)

/** The secret itself and its encodings. A secret that has escapes of its own also counts without them. */
export const listSecretEncodings = (secret: string): readonly string[] =>
  unique([
    secret,
    unescapeOnce(secret),
    escapeJson(secret),
    escapeForShell(secret),
    ...listUrlEncodings(secret),
    ...listBase64Encodings(secret),
  ])

// Finding a secret under escapes. Every server escapes another set of characters, so kdr cannot list the results.
// Instead, it takes the escapes out of the text, searches there, and maps what it finds back to the text.

export type TextRange = readonly [from: number, to: number]

/** The most layers of escapes that are removed. A URL in a JSON answer that an HTML page quotes has three. */
const MAX_ESCAPE_LAYERS = 3

/** For each character of `unescapeOnce(text)`, the range of `text` that it comes from. */
const mapUnescapedChars = (text: string): { readonly starts: readonly number[]; readonly ends: readonly number[] } => {
  const starts: number[] = []
  const ends: number[] = []
  let next = 0
  const add = (chars: number, end: number): void => {
    for (let count = 0; count < chars; count += 1) {
      starts.push(next)
      ends.push(end)
    }
    next = end
  }

  for (const { 0: sequence, index } of text.matchAll(ESCAPE_PATTERN)) {
    while (next < index) add(1, next + 1)
    add(decodeEscape(sequence).length, index + sequence.length)
  }
  while (next < text.length) add(1, next + 1)
  return { starts, ends }
}

/** Every range of the text that is one of `forms`, as it stands or under escapes. The ranges may overlap. */
export const findSecretRanges = (text: string, forms: readonly string[], layers = MAX_ESCAPE_LAYERS): TextRange[] => {
  const ranges: TextRange[] = []
  for (const form of forms)
    for (let at = text.indexOf(form); at >= 0; at = text.indexOf(form, at + 1)) ranges.push([at, at + form.length])

  const unescaped = layers === 0 || forms.length === 0 ? text : unescapeOnce(text)
  const escapedRanges = unescaped === text ? [] : findSecretRanges(unescaped, forms, layers - 1)
  if (escapedRanges.length === 0) return ranges

  const { starts, ends } = mapUnescapedChars(text)
  return ranges.concat(escapedRanges.map(([from, to]) => [starts[from] ?? 0, ends[to - 1] ?? text.length]))
}

/** Enough to see what a server or program objects to. */
const MAX_EXCERPT_CHARS = 300

/**
 * The beginning of an answer, for an error message. It ends before a blank, a quote or a tag, because the redactor
 * would not recognise half a secret.
 */
export const toAnswerExcerpt = (answer: string): string => {
  const text = answer.trim().slice(0, MAX_EXCERPT_CHARS + 1)
  return text.length <= MAX_EXCERPT_CHARS ? text : `${text.replace(/[^\s"<]*$/, '').slice(0, -1)}…`
}
