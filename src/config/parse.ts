// Parses and validates the YAML of the configuration file. The result is either the settings, or a list of problems,
// each with its line, its key and what was expected. A problem never quotes a value from the file, because that could
// be a secret.

import { createRequire } from 'node:module'
import * as v from 'valibot'
import type { Alias, Document, LineCounter, Node } from 'yaml'
import { compact, isPlainObject } from '../collections.ts'
import { KdrError } from '../errors.ts'
import { advise, kdr } from '../model/advice.ts'
import { findExceededYamlLimit } from '../model/formats/yaml-limits.ts'
import { findUrlKeys } from '../model/secret-forms.ts'
import { type ConfigFileContent, configFileSchema, KNOWN_CONFIG_KEYS } from './schema.ts'
import { formatDidYouMean } from './suggest.ts'

const require = createRequire(import.meta.url)
/** Loads the YAML library on demand, because it is large and many commands have no file. */
const loadYaml = (): typeof import('yaml') => require('yaml')

export interface ConfigProblem {
  readonly path: string
  readonly line: number | null
  readonly message: string
}

interface ParsedYaml {
  readonly value: unknown
  /** Returns the line of a key, or of the nearest parent that is in the file. */
  readonly lineOf: (path: readonly unknown[]) => number | null
}

/** A problem of the YAML itself, which belongs to no key. */
const toYamlProblem = (counter: LineCounter, offset: number | null, message: string): ConfigProblem => ({
  path: '',
  line: offset === null ? null : counter.linePos(offset).line,
  message,
})

/** Returns the line of the key at `path`. If the file lacks that key, it returns the line of the nearest parent. */
const findKeyLine = (document: Document, counter: LineCounter, path: readonly unknown[]): number | null => {
  for (let depth = path.length; depth > 0; depth -= 1) {
    const parent = document.getIn(path.slice(0, depth - 1), true)
    const items =
      typeof parent === 'object' && parent !== null && 'items' in parent && Array.isArray(parent.items)
        ? parent.items
        : []
    const keyName = path[depth - 1]
    const node = items
      .map((item: { key?: { value?: unknown; range?: readonly number[] } }) => item.key)
      .find((key) => key?.value === keyName)
    const start = node?.range?.[0]
    if (start !== undefined) return counter.linePos(start).line
  }
  return null
}

/**
 * Links every YAML alias to its anchor in one pass, because the library would search the whole file for each alias.
 * Returns a problem for an alias that has no anchor, or that is inside its own anchor and so would expand forever.
 */
const linkAliases = (document: Document, counter: LineCounter): readonly ConfigProblem[] => {
  const problems: ConfigProblem[] = []
  // An alias refers to the last earlier node with its name.
  const anchors = new Map<string, Exclude<Node, Alias>>()
  loadYaml().visit(document, {
    Value: (_, node) => {
      if (node.anchor !== undefined) anchors.set(node.anchor, node)
    },
    Alias: (_, alias, ancestors) => {
      const target = anchors.get(alias.source)
      if (target !== undefined && !ancestors.includes(target)) {
        // Replace the alias's own lookup by the target that was found here.
        Object.assign(alias, { resolve: () => target, toJSON: target.toJSON.bind(target) })
        return
      }
      const message =
        'text that begins with * is an alias in YAML, and this alias does not exist: put plain text in quotes'
      problems.push(toYamlProblem(counter, alias.range?.[0] ?? 0, message))
    },
  })
  return problems
}

/** Names the limit that the document exceeds once its aliases are written out. Returns null if it exceeds none. */
const findExceededLimit = (document: Document, text: string): string | null => {
  const { isAlias, isCollection, isPair, isScalar } = loadYaml()
  const follow = (node: unknown): unknown => (isAlias(node) ? node.resolve(document) : node)

  return findExceededYamlLimit(document.contents, text, (node) => {
    if (isCollection(node))
      return node.items.flatMap((item) => (isPair(item) ? [item.key, item.value] : [item])).map(follow)
    return isScalar(node) ? (node.source ?? '') : ''
  })
}

/**
 * Finds duplicate keys. The parser's own check compares each key with every other, which takes minutes for a long file.
 */
const findDuplicateKeys = (document: Document, counter: LineCounter): readonly ConfigProblem[] => {
  const problems: ConfigProblem[] = []
  loadYaml().visit(document, {
    Map: (_, map) => {
      const keysSoFar = new Set<unknown>()
      for (const { key } of map.items) {
        if (!loadYaml().isScalar(key) || key.value === '<<') continue
        if (keysSoFar.has(key.value))
          problems.push(toYamlProblem(counter, key.range?.[0] ?? 0, 'is not valid YAML (duplicate key)'))
        keysSoFar.add(key.value)
      }
    },
  })
  return problems
}

const isEmptyValue = (value: unknown): boolean => value === null || value === undefined || value === ''

/**
 * Whether this key holds the command, headers or body of a step in `steps`. These must not be normalised, because an
 * empty argument or a header such as `x-api-key` has to be kept.
 */
const isVerbatim = (path: readonly string[], key: string): boolean =>
  key === 'command' ? path.at(-2) === 'steps' : path.at(-1) === 'http' && (key === 'headers' || key === 'body')

/**
 * Drops keys without a value, but keeps `tls:`, which means TLS with the system's authorities. Drops `x-…` templates,
 * except as names of clusters.
 */
const normalizeObject = (value: object, path: readonly string[]): unknown => {
  if (Array.isArray(value))
    return value.filter((item) => !isEmptyValue(item)).map((item) => normalizeValue(item, [...path, '']))
  const keysAreClusterNames = path.length === 1 && path[0] === 'clusters'
  const entries = Object.entries(value).map(([key, item]): [string, unknown] => [
    key,
    !keysAreClusterNames && key === 'tls' && isEmptyValue(item) ? {} : item,
  ])
  // An unknown key at the top stays even without a value, so that a misspelt section is reported.
  const isUnknownSection = (key: string) => path.length === 0 && !KNOWN_CONFIG_KEYS['']?.includes(key)
  const kept = entries.filter(
    ([key, item]) => (keysAreClusterNames || !key.startsWith('x-')) && (isUnknownSection(key) || !isEmptyValue(item)),
  )
  return Object.fromEntries(
    kept.map(([key, item]) => [key, isVerbatim(path, key) ? item : normalizeValue(item, [...path, key])]),
  )
}

const normalizeValue = (value: unknown, path: readonly string[] = []): unknown =>
  typeof value === 'object' && value !== null ? normalizeObject(value, path) : value

/** Names a common mistake that the parser's error code does not show. */
const explainSyntaxError = (text: string, line: number): string | null =>
  /^ *\t/.test(text.split('\n')[line - 1] ?? '') || /^ *\t/.test(text.split('\n')[line] ?? '')
    ? 'YAML does not allow tabs for indentation: use spaces'
    : null

const MARKDOWN_CODE_BLOCK_PATTERN = /^\s*(?:```|~~~)/m

/**
 * Turns the file's only non-empty YAML document into plain values, or returns its problems. These include problems that
 * the parser would silently ignore. Merge keys and `x-…` templates work as in compose files, and empty values are left
 * out.
 */
const parseYamlDocument = (text: string): ParsedYaml | readonly ConfigProblem[] => {
  const counter = new (loadYaml().LineCounter)()
  const all = loadYaml().parseAllDocuments(text, {
    lineCounter: counter,
    prettyErrors: false,
    logLevel: 'silent',
    merge: true,
    uniqueKeys: false,
  })
  const documents = Array.isArray(all)
    ? all.filter(
        ({ contents, errors }) =>
          errors.length > 0 || !(contents === null || (loadYaml().isScalar(contents) && contents.value === null)),
      )
    : []

  const errors = documents.flatMap((document) => document.errors)
  if (errors.length > 0) {
    const codeBlock = MARKDOWN_CODE_BLOCK_PATTERN.exec(text)
    if (codeBlock !== null)
      return [toYamlProblem(counter, codeBlock.index, 'is Markdown, not YAML: remove the lines with ```')]
    // The parser's messages quote the file and could quote a secret, so kdr uses only the error code and the line.
    const problems = errors.map(({ pos: [offset], code }) => {
      const why = explainSyntaxError(text, counter.linePos(offset).line) ?? code.toLowerCase().replaceAll('_', ' ')
      return toYamlProblem(counter, offset, `is not valid YAML (${why})`)
    })
    // One mistake can give several errors in its line.
    return problems.filter(
      ({ line, message }, at) => line !== problems[at - 1]?.line || message !== problems[at - 1]?.message,
    )
  }

  const [document, second] = documents
  if (document === undefined) return { value: {}, lineOf: () => null }
  if (second !== undefined)
    return [
      toYamlProblem(
        counter,
        second.range?.[0] ?? 0,
        'begins a second YAML document (---), but kdr reads only one: put all clusters below one clusters:',
      ),
    ]

  const problems = [...findDuplicateKeys(document, counter), ...linkAliases(document, counter)]
  if (problems.length > 0) return problems

  const limit = findExceededLimit(document, text)
  if (limit !== null)
    return [
      toYamlProblem(counter, null, `expands to ${limit}: use fewer aliases (*) and merge keys (<<) inside templates`),
    ]

  try {
    return {
      value: normalizeValue(document.toJS()),
      lineOf: (path) => findKeyLine(document, counter, path),
    }
  } catch {
    return [
      toYamlProblem(counter, null, 'has a merge key (<<) whose value is neither a mapping nor a list of mappings'),
    ]
  }
}

/** The most problems that are shown. With more, the file is probably of another kind, or has one mistake at its top. */
const MAX_PROBLEMS = 20

const formatConfigProblem = (origin: string, { path, line, message }: ConfigProblem): string => {
  const location = line === null ? origin : `${origin}:${line}`
  return path === '' ? `${location} ${message}` : `${location} ${path} ${message}`
}

/** The error for an invalid configuration file. It lists all problems at once, up to the limit. */
export class ConfigError extends KdrError {
  readonly problems: readonly ConfigProblem[]

  constructor(origin: string, problems: readonly ConfigProblem[], more = Math.max(0, problems.length - MAX_PROBLEMS)) {
    const shown = problems.slice(0, MAX_PROBLEMS).map((problem) => formatConfigProblem(origin, problem))
    const lines = compact([...shown, more > 0 && `and ${more} more`])
    super(lines.join('\n     '), {
      lines,
      code: 'bad-config',
      exit: 'usage',
      hint: advise`fix the file, then run ${kdr('config', 'check')}`,
    })
    this.problems = problems
  }
}

const SECRET_KEY_PATTERN = /passw(or)?d|passphrase|secret|token(?!Url$)|credential|jaas|private[_-]?key|api[_-]?key/i

/**
 * Removes the names of clusters and pairs before the search for secrets. Otherwise all settings of a cluster that is
 * called `tokens` would be taken for secrets.
 */
const withoutOwnNames = (key: string, section: unknown): unknown =>
  (key === 'clusters' || key === 'pairs') && isPlainObject(section) && Object.values(section).every(isPlainObject)
    ? Object.values(section)
    : section

/**
 * Finds every value below a key that looks secret, so that kdr can hide it in messages. `isSecret` is true below such a
 * key. A reference, such as `{ env: NAME }`, is not a secret itself.
 */
const findLiteralSecrets = (value: unknown, isSecret = false): readonly string[] => {
  if (typeof value === 'string') return isSecret ? [value] : []
  if (typeof value === 'number' || typeof value === 'bigint') return isSecret ? [String(value)] : []
  if (value === null || typeof value !== 'object') return []
  if (Array.isArray(value)) return value.flatMap((item) => findLiteralSecrets(item, isSecret))
  const entries = Object.entries(value)
  return entries.flatMap(([key, item]) =>
    isSecret && entries.length === 1 && (key === 'env' || key === 'file')
      ? []
      : findLiteralSecrets(withoutOwnNames(key, item), isSecret || SECRET_KEY_PATTERN.test(key)),
  )
}

/** Finds the access keys inside the URLs of webhooks and HTTP steps, so that kdr can hide them in messages. */
const findWebhookKeys = (value: unknown, path = ''): readonly string[] => {
  if (typeof value === 'string') return /\.(?:webhook|http\.url)$/.test(path) ? findUrlKeys(value) : []
  if (value === null || typeof value !== 'object') return []
  return Object.entries(value).flatMap(([key, item]) => findWebhookKeys(item, `${path}.${key}`))
}

/**
 * Lists the keys that are allowed at `path`. The table has `*` for names of clusters and pairs, and for list indexes.
 */
const listKnownKeys = (path: readonly string[]): readonly string[] =>
  KNOWN_CONFIG_KEYS[
    path
      .map((key, index) =>
        ((path[0] === 'clusters' || path[0] === 'pairs') && index === 1) || (index > 0 && /^\d+$/.test(key))
          ? '*'
          : key,
      )
      .join('.')
  ] ?? []

const OBJECT_ISSUE_TYPES = new Set(['strict_object', 'object_with_rest', 'record'])

/**
 * Turns an issue of the schema library into a message. The library's own messages begin with "Invalid" and quote the
 * value, so they are replaced.
 */
const describeIssue = (issue: v.BaseIssue<unknown>, path: readonly string[]): string => {
  const key = path.at(-1) ?? ''
  const isObject = OBJECT_ISSUE_TYPES.has(issue.type)
  if (issue.type === 'never' || (isObject && issue.expected === 'never'))
    return `is not a known key${formatDidYouMean(key, listKnownKeys(path.slice(0, -1)))}`
  const isMissing = issue.received === 'undefined'
  if (isObject) return isMissing ? 'is missing' : 'expected keys and values'
  const expected = issue.message.startsWith('Invalid') ? `expected ${issue.expected}` : issue.message
  return isMissing ? `is missing: ${expected}` : expected
}

const toConfigProblem = (issue: v.BaseIssue<unknown>, { lineOf }: ParsedYaml): ConfigProblem => {
  const keys = (issue.path ?? []).map((item) => item.key)
  const path = keys.map(String)
  return { path: path.join('.'), line: lineOf(keys), message: describeIssue(issue, path) }
}

/**
 * Parses and validates a configuration. It passes every literal secret to `registerSecrets` before it can throw
 * `ConfigError`.
 */
export const parseConfig = (
  text: string,
  origin: string,
  registerSecrets: (secrets: readonly string[]) => void,
): ConfigFileContent => {
  const parsed = parseYamlDocument(text)
  if (!('value' in parsed)) throw new ConfigError(origin, parsed)
  registerSecrets([...findLiteralSecrets(parsed.value), ...findWebhookKeys(parsed.value)])

  const result = v.safeParse(configFileSchema, parsed.value)
  if (!result.success) {
    const issues = result.issues.slice(0, MAX_PROBLEMS).map((issue) => toConfigProblem(issue, parsed))
    throw new ConfigError(origin, issues, result.issues.length - issues.length)
  }

  const settings = result.output
  if (settings.default !== undefined && !Object.hasOwn(settings.clusters ?? {}, settings.default)) {
    const suggestion = formatDidYouMean(settings.default, Object.keys(settings.clusters ?? {}))
    const message = `is not a cluster in this file${suggestion}`
    throw new ConfigError(origin, [{ path: 'default', line: parsed.lineOf(['default']), message }])
  }
  return settings
}
