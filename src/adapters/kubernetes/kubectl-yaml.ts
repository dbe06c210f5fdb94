// Reads YAML and JSON as kubectl does. Its YAML is neither version 1.1 nor 1.2: `0755` is octal, `no` is false and `<<` merges, but dates
// and `1:30` stay text (resolve.go and decode.go of go-yaml v2). js-yaml parses, because it accepts the loose indentation that kubectl
// accepts and the package `yaml` refuses.
import { FAILSAFE_SCHEMA, loadAll, Type, YAMLException } from 'js-yaml'
import { isJsonObject } from './objects.ts'

const WORDS = new Map<string, boolean | null>([
  ...'y Y yes Yes YES true True TRUE on On ON'.split(' ').map((word) => [word, true] as const),
  ...'n N no No NO false False FALSE off Off OFF'.split(' ').map((word) => [word, false] as const),
  ...['', '~', 'null', 'Null', 'NULL'].map((word) => [word, null] as const),
])
const INTEGER = /^([-+]?)(0x[\da-f]+|0b[01]+|0o?[0-7]+|0|[1-9]\d*)$/i
const FLOAT = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:e[-+]?\d+)?$/i
const NOT_FINITE = /^(?:[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$/

/** A bigint only where a number would lose digits, as in 9223372036854775807. null: not an integer of 64 bits. */
const parseInteger = (text: string): number | bigint | null => {
  const [, sign, digits] = INTEGER.exec(text) ?? []
  if (digits === undefined) return null
  const value = BigInt(digits.replace(/^0(?=\d)/, '0o')) * (sign === '-' ? -1n : 1n)
  if (value < -(2n ** 63n) || value >= 2n ** (sign === '' ? 64n : 63n)) return null
  return Number.isSafeInteger(Number(value)) ? Number(value) : value
}

/** The value of a scalar without quotes. */
const parsePlain = (text: string): unknown => {
  if (WORDS.has(text)) return WORDS.get(text)
  if (NOT_FINITE.test(text)) return Number.NaN
  if (!/^(?:[-+\d]|\.\d+(?:_\d+)*(?:e.*)?$)/i.test(text)) return text
  const digits = text.replaceAll('_', '')
  return parseInteger(digits) ?? (FLOAT.test(digits) && Number.isFinite(Number(digits)) ? Number(digits) : text)
}

/** Stands for `<<`, with a number after it so that a mapping keeps each one in its place. No YAML file contains this character. */
const MERGE = '\0<<'
let merges = 0

const tagged = (name: string, accepts: (value: unknown) => boolean): Type =>
  new Type(`tag:yaml.org,2002:${name}`, { kind: 'scalar', resolve: (text) => accepts(parsePlain(text ?? '')), construct: (text) => parsePlain(text ?? '') })

const isNumber = (value: unknown): boolean => typeof value === 'number' || typeof value === 'bigint'

const SCHEMA = FAILSAFE_SCHEMA.extend({
  implicit: [new Type('!plain', { kind: 'scalar', construct: (text) => (text === '<<' ? `${MERGE}${merges++}` : parsePlain(text ?? '')) })],
  explicit: [
    tagged('null', (value) => value === null),
    tagged('bool', (value) => typeof value === 'boolean'),
    tagged('int', (value) => typeof value === 'bigint' || Number.isInteger(value)),
    tagged('float', isNumber),
    new Type('tag:yaml.org,2002:binary', { kind: 'scalar', construct: (text) => Buffer.from(text ?? '', 'base64').toString() }),
    // kubectl ignores every other tag.
    ...(['scalar', 'sequence', 'mapping'] as const).map((kind) => new Type('', { kind, multi: true, construct: (value) => value ?? '' })),
  ],
})

/** Far more values than the API server takes in one object. Aliases can expand to billions, or contain themselves. */
const MAX_VALUES = 5_000_000
const MAX_DEPTH = 500

/** Copies aliases and resolves merge keys. As in kubectl, `<<` overwrites the keys above it, and the first mapping of its list wins. */
const expand = (document: unknown): unknown => {
  let values = 0
  const mergedEntries = (sources: unknown): (readonly [string, unknown])[] => {
    const mappings = [sources].flat()
    if (!mappings.every(isJsonObject)) throw new Error('<< needs a mapping or a list of mappings')
    return mappings.reverse().flatMap((each) => Object.entries(each))
  }
  const copy = (value: unknown, depth: number): unknown => {
    values += 1
    if (values > MAX_VALUES || depth > MAX_DEPTH) throw new Error('its aliases expand to too much data')
    if (Number.isNaN(value)) throw new Error('.inf and .nan are not allowed: put them in quotes')
    if (typeof value === 'string') return value.startsWith(MERGE) ? '<<' : value
    if (Array.isArray(value)) return value.map((each) => copy(each, depth + 1))
    if (!isJsonObject(value)) return value
    if (Object.hasOwn(value, String({}))) throw new Error('a key is itself a mapping, as in a template with {{ }} that was not rendered')
    const own = Object.entries(value).map(([key, each]) => [key, copy(each, depth + 1)] as const)
    // JavaScript moves keys that are numbers to the front. They count as written below `<<`, where people write them.
    const numbered = own.filter(([key]) => /^\d+$/.test(key))
    return Object.fromEntries([...own.flatMap(([key, each]) => (key.startsWith(MERGE) ? mergedEntries(each) : [[key, each] as const])), ...numbered])
  }
  return copy(document, 0)
}

/** UTF-8, or UTF-16 with a byte order mark, which `>` writes in Windows PowerShell. */
const decode = (bytes: Buffer): string => {
  const mark = bytes.subarray(0, 2).toString('hex')
  if (mark === 'fffe') return new TextDecoder('utf-16le').decode(bytes)
  if (mark === 'feff') return new TextDecoder('utf-16le').decode(Buffer.from(bytes.subarray(0, bytes.length & ~1)).swap16())
  return new TextDecoder().decode(bytes)
}

/** JSON objects may follow each other without `---`, as jq prints them. */
const splitJson = (text: string): readonly string[] => {
  const starts = [0]
  let depth = 0
  for (const { 0: token, index } of text.matchAll(/"(?:[^"\\]|\\.)*"|\}\s*(?=\{)|[{}]/g)) {
    if (token === '{') depth += 1
    if (token.startsWith('}')) depth -= 1
    if (token.startsWith('}') && depth === 0 && text[index + token.length] === '{') starts.push(index + token.length)
  }
  return starts.map((start, at) => text.slice(start, starts[at + 1]))
}

/** Every document that is not empty. Throws an Error that names the line but does not quote it: it may contain a secret. */
export const parseDocuments = (bytes: Buffer): readonly unknown[] => {
  // Files that were joined with `---` each keep their byte order mark.
  const text = decode(bytes).replaceAll(/^(---.*\r?\n)\ufeff/gm, '$1')
  const documents: unknown[] = []
  let line = 1
  for (const part of /^\s*\{/.test(text) ? splitJson(text) : [text]) {
    try {
      // `json`: of two equal keys, the last one wins.
      documents.push(...loadAll(part, null, { schema: SCHEMA, json: true }))
    } catch (error) {
      if (!(error instanceof YAMLException)) throw error
      throw new Error(`line ${line + (error.mark?.line ?? 0)}: ${error.reason}`)
    }
    line += part.split('\n').length - 1
  }
  return documents.filter((document) => document !== null && document !== undefined).map(expand)
}
