// Reads the SASL login that a client.properties file describes. Messages name keys, never values that may be secret.
import { existsSync } from 'node:fs'
import { compact, omitUndefined } from '../collections.ts'
import type { KdrError } from '../errors.ts'
import { isKeytab, type KafkaLogin, type OAuthServer } from '../model/connection.ts'
import type { ClientSources } from './client-sources.ts'
import type { ConfigRequest } from './load.ts'

/** The values of a client.properties, and access to the files and variables that they refer to. */
export interface ClientPropertiesReader extends Pick<ConfigRequest, 'cwd' | 'registerSecrets'>, ClientSources {
  readonly path: string
  /** Returns the trimmed value of a key, as Kafka takes it, or undefined if it is missing or empty. */
  readonly get: (key: string) => string | undefined
  readonly has: (key: string) => boolean
  /** Builds the error for a mistake in the file. */
  readonly invalid: (why: string, hint: string, cause?: unknown) => KdrError
}

// The following code parses `sasl.jaas.config`, as in `…PlainLoginModule required username="kdr" password="…";`.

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
  /** The class name without its package, such as `PlainLoginModule`. */
  readonly module: string
  readonly options: ReadonlyMap<string, string>
}

/** Parses the value of `sasl.jaas.config`. Returns null if it is not a login module with options. */
export const parseJaas = (text: string): JaasConfig | null => {
  const tokens = Array.from(text.matchAll(JAAS_TOKEN_PATTERN)).flatMap(([all, double, single, sign, word]) => {
    const quoted = double ?? single
    if (quoted !== undefined) return [{ value: unescapeJaas(quoted), sign: false }]
    return sign === undefined && word === undefined ? [] : [{ value: all, sign: sign !== undefined }]
  })

  // After the module and a control flag such as `required`, each option has three tokens: key, `=` and value.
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

type JaasOptions = JaasConfig['options']

/** Reads the `ssl.*` keys. The caller passes this function in, because it is in a file that imports this one. */
type ReadTlsSettings = (properties: ClientPropertiesReader) => Pick<OAuthServer, 'ca' | 'cert' | 'key' | 'anyHost'>

const isTrue = (value: string | undefined): boolean => value?.toLowerCase() === 'true'

/** Returns the options that begin with `prefix`, with that prefix removed. */
const listPrefixedOptions = (options: JaasOptions, prefix: string): Readonly<Record<string, string>> =>
  Object.fromEntries(
    [...options].flatMap(([key, value]) => (key.startsWith(prefix) ? [[key.slice(prefix.length), value]] : [])),
  )

/** Reads the IAM login of Amazon MSK. Its two mechanisms, AWS_MSK_IAM and OAUTHBEARER, have the same options. */
const readAwsIamLogin = (options: JaasOptions): KafkaLogin => {
  const login = { mechanism: 'aws-msk-iam', region: null, profile: options.get('awsProfileName') ?? null } as const
  const arn = options.get('awsRoleArn')
  if (arn === undefined) return login

  const [accessKeyId, secretAccessKey] = [options.get('awsRoleAccessKeyId'), options.get('awsRoleSecretAccessKey')]
  const role = omitUndefined({
    arn,
    // Use the same default as AWS's Java library, because a role's trust policy may require that name.
    sessionName: options.get('awsRoleSessionName') ?? 'aws-msk-iam-auth',
    externalId: options.get('awsRoleExternalId'),
    stsRegion: options.get('awsStsRegion'),
    fips: isTrue(options.get('awsShouldUseFips')) || undefined,
    keys:
      accessKeyId === undefined || secretAccessKey === undefined
        ? undefined
        : omitUndefined({ accessKeyId, secretAccessKey, sessionToken: options.get('awsRoleSessionToken') }),
    unlessProfile: true,
  })
  return { ...login, role }
}

/**
 * Lists the fields of the request for a token. Strimzi's login module can also ask for a token with a password or a
 * refresh token.
 */
const listTokenParameters = ({ get }: ClientPropertiesReader, options: JaasOptions): OAuthServer['parameters'] => {
  const [refreshToken, username] = [options.get('oauth.refresh.token'), options.get('oauth.password.grant.username')]
  const password = options.get('oauth.password.grant.password') ?? ''
  return {
    ...omitUndefined({
      scope: get('sasl.oauthbearer.scope') ?? options.get('scope') ?? options.get('oauth.scope'),
      audience: options.get('oauth.audience'),
    }),
    ...(username === undefined ? {} : { grant_type: 'password', username, password }),
    ...(refreshToken === undefined ? {} : { grant_type: 'refresh_token', refresh_token: refreshToken }),
  }
}

/** Reads TLS for the token server. As in Kafka, it comes from the login's options, never from the brokers' settings. */
const readTokenServerTls = (properties: ClientPropertiesReader, options: JaasOptions, readTls: ReadTlsSettings) => {
  const find = (key: string) => options.get(key) ?? options.get(`oauth.${key}`)
  return readTls({
    ...properties,
    get: (key) => find(key)?.trim() || undefined,
    has: (key) => find(key) !== undefined,
    invalid: (why, hint, cause) => properties.invalid(`for the token server, ${why}`, hint, cause),
  })
}

/** Creates the unsigned token that Kafka makes by itself for test clusters, whose brokers check no signature. */
const createUnsecuredToken = (options: JaasOptions): string => {
  const now = Math.floor(Date.now() / 1000)
  const exp = now + Number(options.get('unsecuredLoginLifetimeSeconds') ?? 3600)
  const parts = [{ alg: 'none' }, { ...listPrefixedOptions(options, 'unsecuredLoginStringClaim_'), iat: now, exp }]
  return `${parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')}.`
}

const TOKEN_URL_SETTING = 'sasl.oauthbearer.token.endpoint.url'

/** Returns a function that gives a token without a server (from the settings or a file), or null if there is none. */
const findLocalToken = (properties: ClientPropertiesReader, options: JaasOptions): (() => string) | null => {
  const { get, readFile, registerSecrets } = properties
  const [url, token] = [get(TOKEN_URL_SETTING), options.get('oauth.access.token')]
  if (token !== undefined) return () => token

  const file = /^file:(?:\/\/)?(.*)/i.exec(url ?? '')?.[1] ?? options.get('oauth.access.token.location')
  if (file === undefined)
    return url === undefined && options.has('unsecuredLoginStringClaim_sub')
      ? () => createUnsecuredToken(options)
      : null

  const read = (): string => {
    const text = Buffer.from(readFile(file, 'the token file')).toString().trim()
    registerSecrets([text])
    return text
  }

  // Read the file once now, so that a missing file is reported before kdr connects.
  read()
  return read
}

/** Reads an OAuth login from Kafka's own keys, those of Kafka 4.1, or those of Strimzi's login module. */
const readOAuthLogin = (
  properties: ClientPropertiesReader,
  options: JaasOptions,
  readTls: ReadTlsSettings,
): KafkaLogin => {
  const { get, invalid, registerSecrets } = properties
  const extensions = listPrefixedOptions(options, 'extension_')
  const token = findLocalToken(properties, options)
  if (token !== null) return { mechanism: 'oauthbearer', token, extensions }

  const url = get(TOKEN_URL_SETTING) ?? options.get('oauth.token.endpoint.uri')
  const clientId =
    get('sasl.oauthbearer.client.credentials.client.id') ?? options.get('clientId') ?? options.get('oauth.client.id')
  const clientSecret =
    get('sasl.oauthbearer.client.credentials.client.secret') ??
    options.get('clientSecret') ??
    options.get('oauth.client.secret')
  if (url === undefined || clientId === undefined || clientSecret === undefined)
    throw invalid(
      'has no token server with a client id and secret',
      `set ${TOKEN_URL_SETTING}, and clientId and clientSecret in sasl.jaas.config. For a signed assertion or a ` +
        'callback class of your own, let a program write the token to a file, and give that URL as file:/path',
    )
  if (!/^https?:/i.test(url) || !URL.canParse(url))
    throw invalid(`${TOKEN_URL_SETTING} is not a URL`, 'write it as https://host/path, or as file:/path')

  registerSecrets([clientSecret])
  const server = {
    ...{ url, clientId, clientSecret, urlencode: isTrue(get('sasl.oauthbearer.header.urlencode')) },
    parameters: listTokenParameters(properties, options),
    ...(/^https:/i.test(url) ? readTokenServerTls(properties, options, readTls) : { ca: null, cert: null, key: null }),
  }
  return { mechanism: 'oauthbearer', server, extensions }
}

/**
 * Returns the path of the keytab, or null if the login uses a ticket. If the file allows both, the keytab is used on
 * machines that have it.
 */
const findKeytab = ({ locateFile, readFile, invalid }: ClientPropertiesReader, options: JaasOptions): string | null => {
  const usesTicket = isTrue(options.get('useTicketCache'))
  const keytab = isTrue(options.get('useKeyTab')) ? options.get('keyTab')?.replace(/^file:/i, '') : undefined
  if (usesTicket && (keytab === undefined || !existsSync(locateFile(keytab)))) return null
  if (keytab === undefined)
    throw invalid(
      'sasl.jaas.config names neither a keytab nor a ticket',
      'add useKeyTab=true keyTab="…" principal="…", or useTicketCache=true',
    )
  if (!isKeytab(readFile(keytab, 'the keytab')))
    throw invalid(`${locateFile(keytab)} is not a keytab`, 'name a file that klist -k can list')
  return locateFile(keytab)
}

const readKerberosLogin = (properties: ClientPropertiesReader, jaas: JaasConfig | null): KafkaLogin => {
  const { get, invalid, javaProperty, useFile } = properties
  if (jaas === null || /^(?:Plain|Scram|OAuthBearer|IAM)LoginModule$/.test(jaas.module))
    throw invalid(
      'has no Kerberos login, and sasl.mechanism is GSSAPI or missing',
      'set sasl.mechanism to that of your login, or name Krb5LoginModule in sasl.jaas.config',
    )

  const { options } = jaas
  const serviceName = options.get('serviceName') ?? get('sasl.kerberos.service.name')
  if (serviceName === undefined)
    throw invalid('sasl.kerberos.service.name is missing', "it begins the brokers' principals, and is usually kafka")

  const krb5Config = javaProperty('java.security.krb5.conf')
  return {
    mechanism: 'gssapi',
    serviceName,
    principal: options.get('principal') ?? null,
    keytab: findKeytab(properties, options),
    ticketCache: options.get('ticketCache') ?? null,
    krb5Config: krb5Config === undefined ? null : useFile(krb5Config),
  }
}

const PASSWORD_MECHANISMS = {
  PLAIN: 'plain',
  'SCRAM-SHA-256': 'scram-sha-256',
  'SCRAM-SHA-512': 'scram-sha-512',
} as const
const SUPPORTED_MECHANISMS = [...Object.keys(PASSWORD_MECHANISMS), 'GSSAPI', 'OAUTHBEARER', 'AWS_MSK_IAM']

const readPasswordLogin = ({ invalid }: ClientPropertiesReader, name: string, jaas: JaasConfig | null): KafkaLogin => {
  if (jaas === null) throw invalid('sasl.jaas.config is missing', `it has the user and the password for ${name}`)
  const [username, password] = [jaas.options.get('username'), jaas.options.get('password')]
  if (username === undefined || password === undefined)
    throw invalid(`sasl.jaas.config has no ${username === undefined ? 'username' : 'password'}`, `${name} needs both`)
  const mechanism = PASSWORD_MECHANISMS[name as keyof typeof PASSWORD_MECHANISMS]
  return { mechanism, username, password, ...(isTrue(jaas.options.get('tokenauth')) ? { delegationToken: true } : {}) }
}

/**
 * Matches the JAAS options that are secrets. Other values stay readable, because errors name the principal and the
 * keytab. The passwords of keystores are registered where they are read.
 */
const SECRET_OPTION_PATTERN = /^(?!(?:oauth\.)?ssl\.|.*username$).*(?:password|secret|token$|assertion$|AccessKey)/i

/** Reads the login for the file's SASL mechanism, and registers its secrets so that kdr never prints them. */
export const readSaslLogin = (properties: ClientPropertiesReader, readTls: ReadTlsSettings): KafkaLogin => {
  const { get, invalid, registerSecrets } = properties
  const text = get('sasl.jaas.config')
  const jaas = text === undefined ? null : parseJaas(text)
  const options = jaas?.options ?? new Map<string, string>()
  registerSecrets(compact([text, ...[...options].map(([key, value]) => SECRET_OPTION_PATTERN.test(key) && value)]))

  // Kafka's own default is GSSAPI.
  const name = get('sasl.mechanism') ?? 'GSSAPI'
  if (!SUPPORTED_MECHANISMS.includes(name))
    throw invalid(`sasl.mechanism ${name} is not supported`, `kdr knows ${SUPPORTED_MECHANISMS.join(', ')}`)
  if (text !== undefined && jaas === null)
    throw invalid(
      'sasl.jaas.config is not valid',
      'write it as ….LoginModule required name="value" name="value"; with the semicolon at its end',
    )

  const handlers = ['login', 'client'].map((kind) => get(`sasl.${kind}.callback.handler.class`))
  const hasAwsHandler = handlers.some((handler) => handler?.endsWith('.IAMOAuthBearerLoginCallbackHandler'))
  if (name === 'AWS_MSK_IAM' || (name === 'OAUTHBEARER' && hasAwsHandler)) return readAwsIamLogin(options)
  if (name === 'OAUTHBEARER') return readOAuthLogin(properties, options, readTls)
  return name === 'GSSAPI' ? readKerberosLogin(properties, jaas) : readPasswordLogin(properties, name, jaas)
}
