// Logging in to brokers: the SASL exchange of kdr's own connections, and the bearer tokens for all connections.
import { createHash, createHmac, pbkdf2, randomBytes, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'
import { KdrError } from '../../../errors.ts'
import type { BearerToken, ExpiringToken, KafkaLogin, SaslCredentials } from '../../../model/connection.ts'
import { postViaProxy } from '../../http/proxy.ts'
import { formatKafkaError } from '../protocol/error-codes.ts'
import type { WireMessage } from '../protocol/message.ts'
import { loginRefusedError } from './socket.ts'

// The login for kdr's own connections: SaslHandshake, then PLAIN (RFC 4616), SCRAM (RFC 5802) or OAUTHBEARER through
// SaslAuthenticate. kdr also refuses a server that cannot prove that it knows the password.

const SaslHandshake: WireMessage<string, { readonly error: number; readonly mechanisms: readonly string[] }> = {
  name: 'SaslHandshake',
  key: 17,
  version: 1,
  flexible: false,
  encode: (writer, mechanism) => writer.oldString(mechanism),
  decode: (reader) => ({ error: reader.i16(), mechanisms: reader.oldArray((each) => each.oldString()) }),
}

interface SaslAuthenticateResponse {
  readonly error: number
  readonly message: string
  readonly bytes: Buffer
  /** In ms until the broker requires a new login; 0 for never. */
  readonly lifetime: number
}

const SaslAuthenticate: WireMessage<Buffer, SaslAuthenticateResponse> = {
  name: 'SaslAuthenticate',
  key: 36,
  version: 1,
  flexible: false,
  encode: (writer, bytes) => writer.i32(bytes.length).raw(bytes),
  decode: (reader) => {
    const error = reader.i16()
    const message = reader.oldString()
    const bytes = Buffer.from(reader.raw(Math.max(0, reader.i32())))
    return { error, message, bytes, lifetime: Number(reader.i64()) }
  },
}

type SendSaslRequest = <Q, A>(message: WireMessage<Q, A>, request: Q) => Promise<A>

const exchangeSaslBytes = async (
  endpoint: string,
  send: SendSaslRequest,
  bytes: Buffer,
): Promise<SaslAuthenticateResponse> => {
  const answer = await send(SaslAuthenticate, bytes)
  if (answer.error !== 0) throw loginRefusedError(endpoint, formatKafkaError(answer.error, answer.message))
  return answer
}

export const SCRAM_HASHES: Readonly<Record<string, string>> = { 'SCRAM-SHA-256': 'sha256', 'SCRAM-SHA-512': 'sha512' }

export const saltScramPassword = (password: string, salt: Buffer, iterations: number, hash: string): Promise<Buffer> =>
  promisify(pbkdf2)(password.normalize('NFKC'), salt, iterations, createHash(hash).digest().length, hash)

/** `r=…,s=…,i=…` */
const parseScramAttributes = (text: string): ReadonlyMap<string, string> =>
  new Map(text.split(',').map((part) => [part.slice(0, 1), part.slice(2)]))

const xorBytes = (a: Buffer, b: Buffer): Buffer => Buffer.from(a.map((byte, at) => byte ^ (b[at] ?? 0)))

const authenticateScram = async (
  endpoint: string,
  send: SendSaslRequest,
  { username, password }: Extract<SaslCredentials, { readonly password: string }>,
  hash: string,
): Promise<SaslAuthenticateResponse> => {
  const nonce = randomBytes(24).toString('base64url')
  const first = `n=${username.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${nonce}`
  const challenge = (await exchangeSaslBytes(endpoint, send, Buffer.from(`n,,${first}`))).bytes.toString()
  const attributes = parseScramAttributes(challenge)
  const [combinedNonce = '', salt = '', iterations = 0] = [
    attributes.get('r'),
    attributes.get('s'),
    Number(attributes.get('i')),
  ]
  if (!combinedNonce.startsWith(nonce) || salt === '' || !(iterations >= 4096))
    throw loginRefusedError(endpoint, 'its challenge is not a SCRAM challenge')
  const hmac = (key: Buffer, text: string): Buffer => createHmac(hash, key).update(text).digest()
  const salted = await saltScramPassword(password, Buffer.from(salt, 'base64'), iterations, hash)
  const clientKey = hmac(salted, 'Client Key')
  const final = `c=biws,r=${combinedNonce}`
  const signed = `${first},${challenge},${final}`
  const proof = xorBytes(clientKey, hmac(createHash(hash).update(clientKey).digest(), signed))
  const answer = await exchangeSaslBytes(endpoint, send, Buffer.from(`${final},p=${proof.toString('base64')}`))
  const serverSignature = Buffer.from(parseScramAttributes(answer.bytes.toString()).get('v') ?? '', 'base64')
  const expected = hmac(hmac(salted, 'Server Key'), signed)
  if (serverSignature.length !== expected.length || !timingSafeEqual(serverSignature, expected))
    throw loginRefusedError(endpoint, 'it has not proved that it knows the password, too')
  return answer
}

/** RFC 7628. A broker that refuses a token says why, and ends the login only after one more byte. */
const authenticateBearer = async (
  endpoint: string,
  send: SendSaslRequest,
  { value, extensions = {} }: BearerToken,
): Promise<SaslAuthenticateResponse> => {
  const pairs = [`auth=Bearer ${value}`, ...Object.entries(extensions).map(([key, text]) => `${key}=${text}`)]
  const answer = await exchangeSaslBytes(endpoint, send, Buffer.from(`n,,\x01${pairs.join('\x01')}\x01\x01`))
  return answer.bytes.length === 0 ? answer : exchangeSaslBytes(endpoint, send, Buffer.from('\x01'))
}

/** Resolves to the time in ms until the next login is needed, 0 for never. Errors: `authentication-failed`. */
export const authenticateSasl = async (
  endpoint: string,
  send: SendSaslRequest,
  sasl: SaslCredentials,
): Promise<number> => {
  const mechanism = sasl.mechanism.toUpperCase()
  const { error, mechanisms } = await send(SaslHandshake, mechanism)
  if (error !== 0) throw loginRefusedError(endpoint, `${formatKafkaError(error)}; it supports ${mechanisms.join(', ')}`)
  if ('token' in sasl) return (await authenticateBearer(endpoint, send, await sasl.token())).lifetime
  const hash = SCRAM_HASHES[mechanism]
  if (hash !== undefined) return (await authenticateScram(endpoint, send, sasl, hash)).lifetime
  return (await exchangeSaslBytes(endpoint, send, Buffer.from(`\0${sasl.username}\0${sasl.password}`))).lifetime
}

// Asks an OAuth server for a token with a client's id and secret (RFC 6749, section 4.4).

type OAuthServerSettings = NonNullable<Extract<KafkaLogin, { readonly mechanism: 'oauthbearer' }>['server']>

const TOKEN_REQUEST_TIMEOUT_MS = 10_000
const RENEW_AT_LIFETIME_SHARE = 0.8
/** For a server that does not send `expires_in`. */
const DEFAULT_TOKEN_SECONDS = 300

const parseTokenResponse = (text: string): { readonly value: string; readonly seconds: number } | null => {
  try {
    const { access_token: value, expires_in: seconds } = JSON.parse(text) as Readonly<Record<string, unknown>>
    return typeof value === 'string' && value !== ''
      ? { value, seconds: Number(seconds) || DEFAULT_TOKEN_SECONDS }
      : null
  } catch {
    return null
  }
}

/** Throws `no-token`. */
const fetchOAuthToken = async (
  { url, ca, clientId, clientSecret, scope }: OAuthServerSettings,
  extensions: Readonly<Record<string, string>>,
  env: Readonly<Record<string, string | undefined>>,
): Promise<ExpiringToken> => {
  const login = Buffer.from(`${encodeURIComponent(clientId)}:${encodeURIComponent(clientSecret)}`).toString('base64')
  const form = new URLSearchParams({ grant_type: 'client_credentials', ...(scope === null ? {} : { scope }) })
  const headers = {
    accept: 'application/json',
    authorization: `Basic ${login}`,
    'content-type': 'application/x-www-form-urlencoded',
  }
  const text = await postViaProxy(
    { url, headers, body: form.toString(), ca },
    { env, signal: AbortSignal.timeout(TOKEN_REQUEST_TIMEOUT_MS), code: 'no-token' },
  )
  const token = parseTokenResponse(text)
  if (token === null)
    throw new KdrError(`${new URL(url).host} gave no access_token`, {
      code: 'no-token',
      hint: 'check tokenUrl, clientId and scope',
    })
  return { value: token.value, extensions, until: Date.now() + token.seconds * 1000 * RENEW_AT_LIFETIME_SHARE }
}

// Turns the configured login into SASL settings. OAuth and AWS tokens are fetched, cached while they are valid, and
// renewed.

interface SaslEnvironment {
  readonly env: Readonly<Record<string, string | undefined>>
  /** `host:port` of brokers. */
  readonly endpoints: readonly string[]
  /** Receives every token before kdr prints anything, so that it can be redacted. */
  readonly onSecrets: (secrets: readonly string[]) => void
}

/** All connections share one token, and one request for it. */
const cacheToken = (
  fetch: () => Promise<ExpiringToken>,
  learn: SaslEnvironment['onSecrets'],
): (() => Promise<BearerToken>) => {
  let current: Promise<ExpiringToken> | null = null
  let until = 0
  return async () => {
    if (current === null || Date.now() >= until) {
      until = Number.POSITIVE_INFINITY
      current = fetch().then(
        (token) => {
          until = token.until
          learn([token.value])
          return token
        },
        (error: unknown) => {
          current = null
          throw error
        },
      )
    }
    const { value, extensions } = await current
    return extensions === undefined ? { value } : { value, extensions }
  }
}

export const resolveSaslCredentials = (
  login: KafkaLogin | null,
  { env, endpoints, onSecrets }: SaslEnvironment,
): SaslCredentials | null => {
  if (login === null) return null
  if (login.mechanism === 'aws-msk-iam')
    return {
      mechanism: 'oauthbearer',
      token: cacheToken(async () => (await import('./msk-iam.ts')).createMskIamToken(login, endpoints), onSecrets),
    }
  if (login.mechanism !== 'oauthbearer') return login
  const { token, server, extensions } = login
  if (server !== undefined)
    return { mechanism: 'oauthbearer', token: cacheToken(() => fetchOAuthToken(server, extensions, env), onSecrets) }
  return { mechanism: 'oauthbearer', token: async () => ({ value: token?.() ?? '', extensions }) }
}
