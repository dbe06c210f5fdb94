// Hides secrets in all text that leaves kdr. This is the last protection, never the only one. A redactor replaces, in
// this order:
//
// 1. known secret values, in every encoding
// 2. private keys in PEM format
// 3. secrets with a well-known shape, such as JAAS settings, Authorization headers and passwords in URLs
// 4. values whose name shows that they are secret, such as `password=...`
//
// Redaction must not change a name or an advised command. So a value that is only guessed to be a secret, from the name
// of an environment variable, stays visible outside logs if it could be a name.
import { unique } from '../collections.ts'
import {
  consistsOfWords,
  findSecretRanges,
  listPossibleSecretParts,
  listSecretEncodings,
  listSecretParts,
} from '../model/secret-forms.ts'

export const REDACTED = '‹redacted›'

const MIN_SECRET_CHARS = 4
/** Common values that a variable with a secret-looking name may have, and that are no secret. */
const NON_SECRET_VALUES = new Set([
  'true',
  'false',
  'null',
  'none',
  'undefined',
  'yes',
  'enabled',
  'disabled',
  'required',
])
const SECRET_ENV_PATTERN =
  /PASSWORD|PASSWD|SECRET|TOKEN|APIKEY|API_KEY|PRIVATE_KEY|CREDENTIAL|AZURE_STORAGE_(KEY|CONN)/i
/** Matches variables that only say where a secret is, or which kind of login to use. */
const SECRET_POINTER_PATTERN = /_(FILE|PATH|DIR|DIRECTORY|NAME|NAMESPACE)$|^AZURE_TOKEN_CREDENTIALS$/i

/** A value of at least this length does not occur in a name by accident. */
export const UNAMBIGUOUS_SECRET_CHARS = 16

/** Tells whether a value could also be a topic, a node or a word of a command, like `prod`, `kafka-0` or `secret`. */
const isNameLike = (value: string): boolean => value.length < UNAMBIGUOUS_SECRET_CHARS && consistsOfWords(value)

/** Values of environment variables whose names look like secrets. */
export const findEnvSecrets = (environment: Readonly<Record<string, string | undefined>>): readonly string[] =>
  Object.entries(environment).flatMap(([name, value]) =>
    value !== undefined &&
    SECRET_ENV_PATTERN.test(name) &&
    !SECRET_POINTER_PATTERN.test(name) &&
    value.length >= MIN_SECRET_CHARS &&
    !NON_SECRET_VALUES.has(value.toLowerCase())
      ? [value]
      : [],
  )

/**
 * Replaces every part of the text that known values cover. Overlapping parts are joined, so that no recognisable rest
 * of a value stays.
 */
const redactKnownValues = (text: string, encodings: readonly string[]): string => {
  const ranges = findSecretRanges(text, encodings)
  if (ranges.length === 0) return text
  ranges.sort((a, b) => a[0] - b[0])
  let result = ''
  let end = 0
  for (const [from, to] of ranges) {
    // A range that overlaps or touches the one before it gets no mark of its own.
    if (from >= end && (from > end || end === 0)) result += text.slice(end, from) + REDACTED
    end = Math.max(end, to)
  }
  return result + text.slice(end)
}

/**
 * Matches a value: a quoted string, a quoted string inside a JSON string, or a bare word. A bare word ends before any
 * character that could close a quote around it.
 */
const VALUE_SOURCE = [
  String.raw`\\"(?:[^"\\]|\\\\.)*\\"`,
  String.raw`"(?:[^"\\]|\\.)*"`,
  String.raw`'[^'\n]*'`,
  String.raw`(?![[{‹])(?:\\(?!["nrt\\])|[^\s"'\\,;&)}\]])+`,
].join('|')
/** Words in a name that mark its value as secret. */
const SECRET_WORD_PATTERN =
  /passw(?:or)?d|passphrase|secret|token|api[-_]?key|private[-_]?key|access[-_]?key|account[-_]?key|credentials?|auth[._]user[._]info|super[._]?digest/gi
const NAME_CHAR_PATTERN = /[\w.-]/
const ASSIGNED_VALUE_PATTERN = new RegExp(String.raw`(\\?["']?\s*[=:]\s*)(${VALUE_SOURCE})`, 'iy')
/** Recognises an error message such as "invalid credentials: the server said", where no value follows the colon. */
const PROSE_PATTERNS = {
  ends: /(?:(?:credential|secret|token)s?|passwords|passphrases)$/i,
  goesOn: /: [a-z]+,? [a-z]+\b/iy,
}

const matchAt = (pattern: RegExp, text: string, at: number): RegExpExecArray | null => {
  pattern.lastIndex = at
  return pattern.exec(text)
}

/**
 * Tells whether the word belongs to an error message instead of naming a value, as in "invalid credentials: the server
 * said" or "/etc/passwd: permission denied".
 */
const isProse = (text: string, from: number, to: number): boolean =>
  (text[from - 1] === '/' && text.startsWith(': ', to)) ||
  (PROSE_PATTERNS.ends.test(text.slice(Math.max(from, to - 12), to)) &&
    matchAt(PROSE_PATTERNS.goesOn, text, to) !== null)

const PORT_OR_PARTITIONS_PATTERN = /:(?:\d{1,5}(?:-\d{1,5})?|all|\*)(?=[\s,;'"/)]|\.?$)/y

/** Tells whether the colon is followed by a port or partition, as in `secrets.example:9092` or `tokens:0`. */
const isAddress = (text: string, from: number, to: number): boolean =>
  matchAt(PORT_OR_PARTITIONS_PATTERN, text, to) !== null &&
  !/(?:passw(?:or)?d|passphrase|secret)$/i.test(text.slice(Math.max(from, to - 12), to))

/** Kafka calls the type of a request its API key, and logs it before the request's version or correlation id. */
const REQUEST_TYPE_PATTERN =
  /\\?"?[=:] ?\\?"?(?:[A-Z][A-Z_]{2,40}|\d{1,5})\\?"?, ?\\?"?(?:(?:requestA|a)piVersion|correlationId)\b/y

/** A quote may be cut or wrapped before the version. The name of the header then shows that it is a request's type. */
const HEADER_TYPE_PATTERN = /(?<=RequestHeader\(apiKey)=[A-Z][A-Z_]{2,40}(?![^\s,])/y

/** Tells whether the name is that of a request's type, as in `RequestHeader(apiKey=FETCH, apiVersion=17`. */
const isRequestType = (text: string, from: number, to: number): boolean =>
  /^(?:requestA|a)piKey$/.test(text.slice(from, to)) &&
  [REQUEST_TYPE_PATTERN, HEADER_TYPE_PATTERN].some((pattern) => matchAt(pattern, text, to) !== null)

/**
 * Returns the key followed by the redaction mark, with the value's quotes. A bare value after a quoted key is JSON, so
 * the mark gets the key's quotes and the text stays valid JSON.
 */
const replaceValue = (key: string, value: string): string => {
  if (/^(true|false|null)$/.test(value)) return key + value
  const quote = /^(\\"|"|')/.exec(value)?.[1] ?? /(\\"|")\s*:\s*$/.exec(key)?.[1] ?? ''
  return `${key}${quote}${REDACTED}${quote}`
}

/**
 * Hides values after names that mark them as secret. It finds the marking word first and then the rest of the name: one
 * pattern for the whole name would start again at every character of a long word.
 */
const redactNamedValues = (text: string): string => {
  let result = ''
  let copiedUpTo = 0
  let position = 0
  for (
    let found = matchAt(SECRET_WORD_PATTERN, text, 0);
    found !== null;
    found = matchAt(SECRET_WORD_PATTERN, text, position)
  ) {
    let nameStart = found.index
    while (nameStart > position && NAME_CHAR_PATTERN.test(text[nameStart - 1] ?? ' ')) nameStart -= 1
    position = found.index + found[0].length
    while (position < text.length && NAME_CHAR_PATTERN.test(text[position] ?? ' ')) position += 1
    const isHarmless = [isProse, isAddress, isRequestType].some((test) => test(text, nameStart, position))
    const assignment = isHarmless ? null : matchAt(ASSIGNED_VALUE_PATTERN, text, position)
    if (assignment === null) continue
    const [all, sign = '', value = ''] = assignment
    result += text.slice(copiedUpTo, position) + replaceValue(sign, value)
    position += all.length
    copiedUpTo = position
  }
  return result + text.slice(copiedUpTo)
}

const KEY_BEGIN_PATTERN = /-----BEGIN [A-Z ]{0,40}PRIVATE KEY-----/g
const KEY_END_PATTERN = /-----END [A-Z ]{0,40}PRIVATE KEY-----/g
/** Characters that the rest of a truncated key may have. */
const KEY_BODY_PATTERN = /(?:\\[nr]|[\sA-Za-z0-9+/=:,-])*/y

/** Hides private keys in PEM format, also those that were cut off before their end line. */
const redactPrivateKeys = (text: string): string => {
  let result = ''
  let copiedUpTo = 0
  let endMarker = matchAt(KEY_END_PATTERN, text, 0)
  for (
    let found = matchAt(KEY_BEGIN_PATTERN, text, 0);
    found !== null;
    found = matchAt(KEY_BEGIN_PATTERN, text, copiedUpTo)
  ) {
    const bodyStart = found.index + found[0].length
    while (endMarker !== null && endMarker.index < bodyStart)
      endMarker = matchAt(KEY_END_PATTERN, text, endMarker.index + endMarker[0].length)
    result += text.slice(copiedUpTo, found.index) + REDACTED
    copiedUpTo =
      endMarker === null
        ? bodyStart + (matchAt(KEY_BODY_PATTERN, text, bodyStart)?.[0].length ?? 0)
        : endMarker.index + endMarker[0].length
  }
  return result + text.slice(copiedUpTo)
}

type RedactionRule = readonly [pattern: RegExp, replace: (...parts: string[]) => string]

const replaceKeyedValue: RedactionRule[1] = (_, key = '', value = '') => replaceValue(key, value)

/**
 * Flags whose next argument is a secret. After a plain `--secret` comes a name, and `--no-ask-password` takes nothing.
 */
const SECRET_FLAG_SOURCE =
  String.raw`(?<![\w-])(?:--(?!no-)[a-z.-]{0,40}(?:passw(?:or)?d|passphrase|token|client[.-]secret|(?:api|secret|access)-?key)` +
  '|-(?:password|(?:src|dest)?(?:store|key)pass))'
/** `$NAME` or `${NAME}` in capitals. A value ends before a closing brace. */
const SHELL_VARIABLE_PATTERN = /^\$\{?[A-Z_][A-Z0-9_]*$/

const replaceFlagValue: RedactionRule[1] = (whole = '', key = '', value = '') =>
  SHELL_VARIABLE_PATTERN.test(value) ? whole : replaceValue(key, value)

/** Between two arguments: blanks, or the comma of a JSON list. */
const ARGUMENT_GAP_SOURCE = String.raw`(?: +|\\?", ?(?=\\?"[^-]))`

/** Each pattern begins with something rare, so that the time grows only with the length of the text. */
const REDACTION_RULES: readonly RedactionRule[] = [
  [
    /(sasl\.jaas\.config\\?"?\s*[=:]\s*)("(?:[^"\\]|\\.)*"|\\"(?:[^"\\]|\\\\.)*\\"|(?:\\"(?:[^"\\]|\\\\.)*\\"|"[^"\n]*"|[^;"\n])*;?)/gi,
    replaceKeyedValue,
  ],
  [
    /(authorization\\?"?\s*[=:]\s*\\?["']?)((?:[A-Za-z][\w-]*\s+)?)([^\s"'\\,]+)/gi,
    (_, key = '', scheme = '') => `${key}${scheme}${REDACTED}`,
  ],
  [/\b((?:Bearer|Basic)\s+)[A-Za-z0-9._~+/-]{8,}=*/g, (_, scheme = '') => `${scheme}${REDACTED}`],
  [/((?<=[a-z0-9+.-]):\/\/[^\s/:@"']*:)[^\s/@"']+@/gi, (_, before = '') => `${before}${REDACTED}@`],
  // The key in the address of a bucket may have a slash.
  [/\b((?:s3[an]?|gs|az):\/\/[^\s/:@"']*:)[^\s@"']{1,200}@/gi, (_, before = '') => `${before}${REDACTED}@`],
  // The users of a server's JAAS file: user_admin="secret".
  [new RegExp(String.raw`\b(user_[\w.@-]{1,100} ?= ?)(?=\\?["'])(${VALUE_SOURCE})`, 'g'), replaceKeyedValue],
  [new RegExp(`(${SECRET_FLAG_SOURCE}${ARGUMENT_GAP_SOURCE})(?![-<])(${VALUE_SOURCE})`, 'gi'), replaceFlagValue],
  [/(\bcurl\b[^\n]{0,300}? (?:-u|--user) +\\?["']?[^\s:"']*:)[^\s"'\\]+/g, (_, before = '') => `${before}${REDACTED}`],
  // A JSON Web Token, which a broker may quote when it refuses one.
  [/(?<![\w-])eyJ[\w-]{8,}\.[\w-]{8,}\.[\w.-]*/g, () => REDACTED],
  [/\b(?:AKIA|ASIA)[0-9A-Z]{16}\b/g, () => REDACTED],
]

/**
 * Lists every form in which these secrets must be hidden. Values with fewer than 4 characters are not hidden: half of
 * every line would disappear, and the values could still be guessed. A value for which `isPublic` is true stays visible
 * as plain text, and is hidden only in encodings such as base64.
 */
const listHiddenForms = (secrets: readonly string[], isPublic: (value: string) => boolean): readonly string[] =>
  secrets
    .flatMap((secret) => [secret, secret.trim(), ...listSecretParts(secret.trim())])
    .filter((secret) => secret.length >= MIN_SECRET_CHARS)
    .flatMap((secret) => listSecretEncodings(secret).filter((form) => form !== secret || !isPublic(secret)))
    .filter((form) => form.length >= MIN_SECRET_CHARS)

interface RedactionHints {
  /** Values that may be secrets, from `findEnvSecrets`. */
  readonly guesses?: readonly string[]
  /** What the operator has selected: the cluster, its namespace, the store, the configuration file. */
  readonly names?: readonly string[]
}

/**
 * Hides the secrets in a text. Set `isLog` if another program wrote the text and nothing will execute it: every secret
 * and every guess is then hidden, even one that looks like a name.
 */
export type Redactor = (text: string, kind?: { readonly isLog: boolean }) => string

/** Creates a function that hides these secrets, and everything else that looks like a secret. */
export const createRedactor = (
  secrets: readonly string[],
  { guesses: fromEnvironment = [], names = [] }: RedactionHints = {},
): Redactor => {
  const possibleParts = [...secrets, ...fromEnvironment].flatMap((secret) => listPossibleSecretParts(secret.trim()))
  const guesses = [...fromEnvironment, ...possibleParts]
  const isInName = (value: string) => names.some((name) => name.includes(value))
  const inLogs = unique(listHiddenForms([...secrets, ...guesses], () => false))
  const elsewhere = unique([
    ...listHiddenForms(secrets, (value) => isNameLike(value) && isInName(value)),
    ...listHiddenForms(guesses, (value) => isNameLike(value) || isInName(value)),
  ])
  return (text, kind) => {
    let result = redactPrivateKeys(redactKnownValues(text, kind?.isLog ? inLogs : elsewhere))
    for (const [pattern, replace] of REDACTION_RULES) result = result.replace(pattern, replace)
    return redactNamedValues(result)
  }
}
