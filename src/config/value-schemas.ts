// The valibot schemas for single values of the configuration file, such as lists, durations and URLs. They accept
// common spellings: `a:1,b:2` for a list, SCRAM-SHA-512 as in Kafka, a number in quotes. They reject ambiguous values.
import * as v from 'valibot'
import { isNumeric } from '../collections.ts'
import { type Millis, parseDuration } from '../units.ts'

/** Like valibot's strictObject, but reports every unknown key, not only the first. */
export const strictObjectSchema = <const Entries extends v.ObjectEntries>(
  entries: Entries,
  message?: string,
): v.StrictObjectSchema<Entries, undefined> =>
  v.objectWithRest(entries, v.never(), message) as unknown as v.StrictObjectSchema<Entries, undefined>

/**
 * Adds keywords to the JSON Schema that editors use. That schema is derived from the last type of a pipe, so it would
 * reject the other spellings that kdr accepts, unless they are added here.
 */
export const acceptInEditors = <Value>(keywords: Record<string, unknown>) =>
  v.metadata<Value, Record<string, unknown>>(keywords)

/** Returns a pattern for one of these words in any case, with `-` or `_`. A JSON Schema has no flag for case. */
const toAnyCasePattern = (words: readonly string[]): string => {
  const toClass = (char: string) => (/[-_]/.test(char) ? '[-_]' : `[${char.toLowerCase()}${char.toUpperCase()}]`)
  return `^\\s*(?:${words.map((word) => word.replaceAll(/[A-Za-z_.-]/g, toClass)).join('|')})\\s*$`
}

/** Converts a string before it is validated. `change` must return a string that it does not recognise unchanged. */
const preprocessText = (change: (text: string) => unknown) =>
  v.pipe(
    v.unknown(),
    v.transform((value) => (typeof value === 'string' ? change(value) : value)),
  )

/** A non-empty text, which is trimmed. `what` describes it in error messages. */
export const textSchema = (what: string) =>
  v.pipe(
    v.string((issue) =>
      isNumeric(issue.input) ? `expected ${what}, in quotes: without quotes, YAML reads a number` : `expected ${what}`,
    ),
    v.transform((text) => text.trim()),
    v.nonEmpty(`expected ${what}`),
    // No path, name or variable can contain \0, and Node throws on such a path.
    v.check((text) => !text.includes('\0'), `expected ${what}, without \\0`),
  )

/** A text that matches `pattern`, after `normalize` has been applied to it. */
export const patternSchema = (pattern: RegExp, message: string, normalize = (text: string) => text) =>
  v.pipe(v.string(message), v.transform(normalize), v.regex(pattern, message))

/** A path. It may begin with `~`; kdr does not replace variables. */
export const pathSchema = (what: string) =>
  v.pipe(
    textSchema(what),
    v.regex(/^(?!.*\$[A-Za-z{])/, `expected ${what} without variables: kdr replaces only a ~ at the start`),
  )

/** Accepts upper and lower case, and `_` for `-`, as in properties files and Helm charts. */
export const choiceSchema = <const Options extends readonly string[]>(
  options: Options,
  message = `expected one of ${options.join(', ')}`,
) => {
  const normalize = (text: string) => text.trim().toLowerCase().replaceAll('_', '-')
  return v.pipe(
    preprocessText((text) => options.find((option) => normalize(option) === normalize(text)) ?? text),
    v.picklist(options, message),
    acceptInEditors({ enum: undefined, anyOf: [{ enum: options }, { pattern: toAnyCasePattern(options) }] }),
  )
}

const splitCommas = (value: unknown): unknown =>
  typeof value === 'string' ? value.split(',').flatMap((part) => part.trim() || []) : value

/** A list, or one text with commas, as in client.properties. */
export const commaListSchema = <const Item extends v.GenericSchema<unknown, unknown>>(item: Item, message: string) =>
  v.pipe(
    v.unknown(),
    v.transform((value) =>
      Array.isArray(value)
        ? value.flatMap((each) => (typeof each === 'string' ? splitCommas(each) : [each]))
        : splitCommas(value),
    ),
    v.array(item, message),
    acceptInEditors({ type: ['array', 'string'] }),
  )

/** A list, or a single text, which may contain commas. */
export const listOrSingleSchema = <const Item extends v.GenericSchema<unknown, unknown>>(item: Item, message: string) =>
  v.pipe(
    preprocessText((text) => [text]),
    v.array(item, message),
    acceptInEditors({ type: ['array', 'string'] }),
  )

const HOST_PORT_PATTERN = /^(?:\[[0-9A-Fa-f:]+\]|[^\s:/@,]+):(\d{1,5})$/

export const isHostPort = (text: string): boolean => {
  const port = Number(HOST_PORT_PATTERN.exec(text)?.[1] ?? 0)
  return port > 0 && port < 65_536
}

const ZOOKEEPER_MESSAGE = 'expected a list of host:port; a chroot follows the last one (zk-1:2181/kafka)'

/**
 * Whether the servers agree on the chroot. As in zookeeper.connect, one chroot at the end counts for all servers. The
 * same chroot at each server is also allowed.
 */
const hasSameChroot = (servers: string[]): boolean => {
  const roots = servers.map((server) =>
    server.includes('/') ? server.slice(server.indexOf('/')).replace(/\/+$/, '') : '',
  )
  return roots.slice(0, -1).every((root) => root === '' || root === roots.at(-1))
}

const zooKeeperServerSchema = v.pipe(
  v.string(ZOOKEEPER_MESSAGE),
  v.check((text) => {
    const [host = ''] = text.split('/')
    // A server may lack its port, and then has ZooKeeper's default.
    return isHostPort(/^(?:\[[^\]]*\]|[^:]+)$/.test(host) ? `${host}:2181` : host) && !/[\s@?#]/.test(text)
  }, ZOOKEEPER_MESSAGE),
)

export const zooKeeperServersSchema = v.pipe(
  commaListSchema(zooKeeperServerSchema, ZOOKEEPER_MESSAGE),
  v.minLength(1, 'expected at least one host:port'),
  v.check(hasSameChroot, 'expected one chroot, at the end: zk-1:2181,zk-2:2181/kafka'),
)

const DURATION_MESSAGE = 'expected a duration such as 60s or 5m'
const DURATION_PATTERN = String.raw`^\s*(?:\d[\d.\s]*[mMsShHdD][a-zA-Z\s]*)+$`

export const durationSchema = v.pipe(
  v.string(DURATION_MESSAGE),
  v.check((text) => parseDuration(text) !== undefined, DURATION_MESSAGE),
  v.transform((text): Millis => parseDuration(text) ?? 0),
  acceptInEditors({ pattern: DURATION_PATTERN, examples: ['30s', '5m', '1h'] }),
)

export interface ListenAddress {
  /** The host to listen on. `*` means every address of the machine. */
  readonly host: string
  readonly port: number
}

export const LISTEN_ADDRESS_HINT = 'a port, or host:port as 0.0.0.0:9465 or [::1]:9465'

/** Parses `host:port`, or a port alone, which is on loopback. Returns null if the text is no address. */
export const parseListenAddress = (text: string): ListenAddress | null => {
  const [, v6, name, port] = /^(?:(?:\[([\da-fA-F:.]+)\]|([\w.-]+|\*)):)?(\d{1,5})$/.exec(text.trim()) ?? []
  return port === undefined || Number(port) > 65_535 ? null : { host: v6 ?? name ?? '127.0.0.1', port: Number(port) }
}

export const listenAddressSchema = v.pipe(
  v.union([v.string(), v.number()], `expected ${LISTEN_ADDRESS_HINT}`),
  v.transform(String),
  v.check((text) => parseListenAddress(text) !== null, `expected ${LISTEN_ADDRESS_HINT}`),
)

const numericSchema = preprocessText((text) => (/^\d+(?:\.\d+)?$/.test(text.trim()) ? Number(text) : text))

const NUMBER_PATTERN = String.raw`^\s*\d+(?:\.\d+)?\s*$`

const RATIO_MESSAGE = 'expected a number from 0 to 1'

export const ratioSchema = v.pipe(
  preprocessText((text) => (/^\d+(?:\.\d+)?\s*%$/.test(text.trim()) ? Number.parseFloat(text) / 100 : text)),
  numericSchema,
  v.number(RATIO_MESSAGE),
  v.minValue(0, RATIO_MESSAGE),
  v.maxValue(1, RATIO_MESSAGE),
  acceptInEditors({ type: ['number', 'string'], pattern: String.raw`^\s*\d+(?:\.\d+)?\s*%?\s*$` }),
)

const FACTOR_MESSAGE = 'expected a number, 1 or more'

export const factorSchema = v.pipe(
  numericSchema,
  v.number(FACTOR_MESSAGE),
  v.minValue(1, FACTOR_MESSAGE),
  acceptInEditors({ type: ['number', 'string'], pattern: NUMBER_PATTERN }),
)

export const minIntegerSchema = (min: number, message = `expected a whole number, ${min} or more`) =>
  v.pipe(
    numericSchema,
    v.number(message),
    v.integer(message),
    v.minValue(min, message),
    acceptInEditors({ type: ['integer', 'string'], pattern: NUMBER_PATTERN }),
  )

const LOSS_MESSAGE = 'expected a number of records, 0 or more, or a period such as 5m'

/** A number of records, or a period. The period stays a text, which tells it from a number. */
export const recordsOrPeriodSchema = v.pipe(
  numericSchema,
  v.union([v.number(), v.string()], LOSS_MESSAGE),
  v.check(
    (value) => (typeof value === 'string' ? parseDuration(value) !== undefined : Number.isInteger(value) && value >= 0),
    LOSS_MESSAGE,
  ),
  acceptInEditors({ type: ['integer', 'string'], minimum: 0, pattern: `${NUMBER_PATTERN}|${DURATION_PATTERN}` }),
)

const BOOLEAN_WORDS: Readonly<Record<string, boolean>> = {
  true: true,
  yes: true,
  on: true,
  false: false,
  no: false,
  off: false,
}

export const booleanSchema = v.pipe(
  preprocessText((text) =>
    Object.hasOwn(BOOLEAN_WORDS, text.toLowerCase()) ? BOOLEAN_WORDS[text.toLowerCase()] : text,
  ),
  v.boolean('expected true or false'),
  acceptInEditors({ type: ['boolean', 'string'], pattern: toAnyCasePattern(Object.keys(BOOLEAN_WORDS)) }),
)

/** The URL of a service. A gateway may add a path. Without a port, the default port of the protocol counts. */
export const serviceUrlSchema = v.pipe(
  v.string('expected http://host:port'),
  v.transform((text) => text.trim().replace(/^https?:/i, (scheme) => scheme.toLowerCase())),
  v.check(
    (text) =>
      /^https?:\/\/(?:\[[0-9A-Fa-f:]+\]|[^\s:/@,?#]+)(?::\d{1,5})?(?:\/[^\s?#]*)?$/.test(text) && URL.canParse(text),
    'expected http://host:port or https://host:port, with an optional path',
  ),
  v.transform((text) => text.replace(/\/+$/, '')),
)

/** Like `serviceUrlSchema`, but keeps a query and a slash at the end, which may matter for a single address. */
export const endpointUrlSchema = v.pipe(
  v.string('expected http://host:port/path'),
  v.transform((text) => text.trim()),
  v.check(
    (text) => /^https?:\/\/[^\s/@?#]+(?:[/?][^\s#]*)?$/i.test(text) && URL.canParse(text),
    'expected http://host:port/path, without a login in it',
  ),
)

/** An object that may also be written as a plain text, which then counts as the value of `key`. */
export const shorthandSchema = <const Schema extends v.GenericSchema<unknown, unknown>>(key: string, schema: Schema) =>
  v.pipe(
    preprocessText((text) => ({ [key]: text })),
    schema,
    acceptInEditors({ type: ['object', 'string'] }),
  )

/** A reference to a secret: the name of an environment variable or the path of a file. Never the secret itself. */
export const secretReferenceSchema = v.union(
  [
    v.strictObject({ env: textSchema('the name of an environment variable') }),
    v.strictObject({ file: pathSchema('the path of a file') }),
  ],
  'must be a reference, { env: NAME } or { file: path }, never the secret itself',
)

export const secretUrlSchema = v.union(
  [secretReferenceSchema, endpointUrlSchema],
  'expected http://host:port/path, or a reference if it contains a secret: { env: NAME } or { file: PATH }',
)

export const userSchema = strictObjectSchema({ username: textSchema('a user name'), password: secretReferenceSchema })

/** Returns a check that fails with the text that `findProblem` returns. */
export const checkForProblem = <Section>(findProblem: (section: Section) => string | null) =>
  v.check(
    (section: Section) => findProblem(section) === null,
    ({ input }) => findProblem(input) ?? '',
  )

export const pemFileSchema = v.optional(pathSchema('the path of a PEM file'))
export const storeFileSchema = v.optional(pathSchema('the path of a JKS, PKCS12 or PEM file'))

/** The certificate authorities that kdr trusts for a server. */
export const trustEntries = {
  ca: pemFileSchema,
  truststore: storeFileSchema,
  truststorePassword: v.optional(secretReferenceSchema),
}
