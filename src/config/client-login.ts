// The login that a client.properties file describes. Messages name keys, never values that may be secret.
import { compact } from '../collections.ts'
import type { KdrError } from '../errors.ts'
import type { KafkaLogin } from '../model/connection.ts'
import type { ClientSources } from './client-sources.ts'
import type { ConfigRequest } from './load.ts'

export interface ClientPropertiesReader extends Pick<ConfigRequest, 'cwd' | 'registerSecrets'>, ClientSources {
  readonly path: string
  /** The trimmed value of a key, as Kafka takes it; undefined if it is missing or empty. */
  readonly get: (key: string) => string | undefined
  readonly has: (key: string) => boolean
  /** The error for a mistake in the file. */
  readonly invalid: (why: string, hint: string, cause?: unknown) => KdrError
}

// Reads `sasl.jaas.config`, as in `…PlainLoginModule required username="kdr" password="…";`.

/** Comments, quoted texts, signs and words, as Kafka's tokenizer splits them. */
const JAAS_TOKEN_PATTERN =
  /\/\/[^\n]*|\/\*[\s\S]*?\*\/|"((?:\\[\s\S]|[^"\\])*)"|'((?:\\[\s\S]|[^'\\])*)'|([=;])|([^\s"'=;]+)/g

const JAAS_ESCAPES: Readonly<Record<string, string>> = {
  n: '\n',
  t: '\t',
  r: '\r',
  b: '\b',
  f: '\f',
  a: '\x07',
  v: '\v',
}
const unescapeJaas = (text: string): string =>
  text.replace(/\\([\s\S])/g, (_, character: string) => JAAS_ESCAPES[character] ?? character)

interface JaasConfig {
  /** Without its package: `PlainLoginModule`. */
  readonly module: string
  readonly options: ReadonlyMap<string, string>
}

/** null if the text is no login module with options. */
export const parseJaas = (text: string): JaasConfig | null => {
  const tokens = Array.from(text.matchAll(JAAS_TOKEN_PATTERN)).flatMap(([all, double, single, sign, word]) => {
    const quoted = double ?? single
    if (quoted !== undefined) return [{ value: unescapeJaas(quoted), sign: false }]
    return sign === undefined && word === undefined ? [] : [{ value: all, sign: sign !== undefined }]
  })
  const [module, control, ...rest] = tokens
  const end = rest.findIndex(({ sign, value }) => sign && value === ';')
  if (module === undefined || module.sign || control === undefined || control.sign || end < 0 || end % 3 !== 0)
    return null
  const options = new Map<string, string>()
  for (let at = 0; at < end; at += 3) {
    const [key, equals, value] = rest.slice(at, at + 3)
    if (key === undefined || key.sign || equals?.sign !== true || value === undefined || value.sign) return null
    options.set(key.value, value.value)
  }
  return { module: module.value.replace(/^.*\./, ''), options }
}

const PASSWORD_MECHANISMS = {
  PLAIN: 'plain',
  'SCRAM-SHA-256': 'scram-sha-256',
  'SCRAM-SHA-512': 'scram-sha-512',
} as const
const SUPPORTED_MECHANISMS = [...Object.keys(PASSWORD_MECHANISMS), 'OAUTHBEARER', 'AWS_MSK_IAM']

const EXTENSION_PATTERN = /^extension_/

/** Kafka's own keys, those of Kafka 4.1, and those of Strimzi's login module. */
const readOAuthLogin = (
  { get, invalid, registerSecrets }: ClientPropertiesReader,
  options: JaasConfig['options'],
): KafkaLogin => {
  const url = get('sasl.oauthbearer.token.endpoint.url') ?? options.get('oauth.token.endpoint.uri')
  const clientId =
    get('sasl.oauthbearer.client.credentials.client.id') ?? options.get('clientId') ?? options.get('oauth.client.id')
  const clientSecret =
    get('sasl.oauthbearer.client.credentials.client.secret') ??
    options.get('clientSecret') ??
    options.get('oauth.client.secret')
  const scope = get('sasl.oauthbearer.scope') ?? options.get('scope') ?? options.get('oauth.scope') ?? null
  const extensions = Object.fromEntries(
    [...options].flatMap(([key, value]) =>
      EXTENSION_PATTERN.test(key) ? [[key.replace(EXTENSION_PATTERN, ''), value]] : [],
    ),
  )
  const token = options.get('oauth.access.token')
  if (token !== undefined) return { mechanism: 'oauthbearer', token: () => token, extensions }
  if (url === undefined || clientId === undefined || clientSecret === undefined)
    throw invalid(
      'has no token server with a client id and secret',
      'set sasl.oauthbearer.token.endpoint.url, and clientId and clientSecret in sasl.jaas.config',
    )
  if (!/^https?:/i.test(url))
    throw invalid('sasl.oauthbearer.token.endpoint.url is not http', 'kdr asks a server for the token')
  registerSecrets([clientSecret])
  return { mechanism: 'oauthbearer', server: { url, ca: null, clientId, clientSecret, scope }, extensions }
}

export const readSaslLogin = (properties: ClientPropertiesReader): KafkaLogin => {
  const { get, invalid, registerSecrets } = properties
  const text = get('sasl.jaas.config')
  const jaas = text === undefined ? null : parseJaas(text)
  const secrets = [...(jaas?.options ?? [])].flatMap(([key, value]) =>
    /^(?:username|clientId|scope|awsProfileName)$/i.test(key) ? [] : [value],
  )
  registerSecrets(compact([text, ...secrets.filter((value) => value !== '')]))
  // Kafka's own default is GSSAPI.
  const mechanismName = get('sasl.mechanism') ?? 'GSSAPI'
  if (!SUPPORTED_MECHANISMS.includes(mechanismName))
    throw invalid(
      `sasl.mechanism ${mechanismName}${mechanismName === 'GSSAPI' ? ' (Kerberos)' : ''} is not supported`,
      `kdr knows ${SUPPORTED_MECHANISMS.join(', ')}`,
    )
  if (mechanismName === 'AWS_MSK_IAM')
    return { mechanism: 'aws-msk-iam', region: null, profile: jaas?.options.get('awsProfileName') ?? null }
  if (mechanismName === 'OAUTHBEARER') return readOAuthLogin(properties, jaas?.options ?? new Map())
  const mechanism = PASSWORD_MECHANISMS[mechanismName as keyof typeof PASSWORD_MECHANISMS]
  if (text === undefined)
    throw invalid('sasl.jaas.config is missing', `it has the user and the password for ${mechanismName}`)
  if (jaas === null)
    throw invalid(
      'sasl.jaas.config is not valid',
      'write it as org.apache.kafka.common.security.….LoginModule required username="…" password="…";',
    )
  const [username, password] = [jaas.options.get('username'), jaas.options.get('password')]
  if (username === undefined || password === undefined)
    throw invalid(
      `sasl.jaas.config has no ${username === undefined ? 'username' : 'password'}`,
      `${mechanismName} needs both`,
    )
  if (jaas.options.get('tokenauth') === 'true')
    throw invalid('delegation tokens (tokenauth) are not supported', 'log in with a user and a password')
  return { mechanism, username, password }
}
