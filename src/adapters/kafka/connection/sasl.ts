// Logging in to brokers, for every kind of connection: SaslHandshake, then PLAIN (RFC 4616), SCRAM (RFC 5802),
// OAUTHBEARER (RFC 7628) or GSSAPI through SaslAuthenticate. The login is repeated before its session ends (KIP-368).
import { createHash, createHmac, pbkdf2, randomBytes, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'
import { errorMessage, hasCode, KdrError, TransientError } from '../../../errors.ts'
import {
  type BearerToken,
  type ExpiringToken,
  type KafkaLogin,
  type LoginSetting,
  nameLoginSetting,
  type SaslConversation,
  type SaslCredentials,
} from '../../../model/connection.ts'
import type { Millis } from '../../../units.ts'
import { getKafkaErrorName } from '../protocol/error-codes.ts'
import type { WireMessage } from '../protocol/message.ts'
import { createKerberosLogin } from './kerberos.ts'
import { parseBrokerEndpoint } from './socket.ts'
import { fetchOAuthToken, type SaslEnvironment, TokenCache } from './tokens.ts'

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
  /** The milliseconds until the broker requires a new login, or 0 if it never does. */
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

export type SendSaslRequest = <Q, A>(message: WireMessage<Q, A>, request: Q) => Promise<A>

const UNSUPPORTED_SASL_MECHANISM = 33

/** The error for a listener that takes another kind of login, or none. */
export class WrongListenerError extends KdrError {
  constructor(message: string, hint: string) {
    super(message, { code: 'authentication-failed', hint })
  }
}

/**
 * Returns whether kdr could not get a token or a ticket. Such an error says nothing about the broker, and a new
 * connection would not help.
 */
export const lacksCredentials = (error: unknown): boolean => hasCode(error, 'no-token', 'no-ticket')

/**
 * Returns an error if the listener requires a login, and null otherwise. A SASL listener hangs up on a client without a
 * login, just as a dying broker does. But only the SASL listener answers a handshake with the list of its mechanisms.
 */
export const findMissingLogin = async (endpoint: string, send: SendSaslRequest): Promise<KdrError | null> => {
  const { error, mechanisms } = await send(SaslHandshake, 'NONE')
  if (error !== UNSUPPORTED_SASL_MECHANISM) return null
  return new WrongListenerError(
    `${endpoint} requires a login by ${mechanisms.join(' or ')}, and kdr has none`,
    'Set kafka.sasl, or security.protocol and sasl.mechanism in the file of --command-config.',
  )
}

export const SCRAM_HASHES: Readonly<Record<string, string>> = { 'SCRAM-SHA-256': 'sha256', 'SCRAM-SHA-512': 'sha512' }

/**
 * Salts a password for SCRAM. Like Kafka, it takes the UTF-8 bytes as they are, although RFC 5802 asks to normalise
 * them.
 */
export const saltScramPassword = (password: string, salt: Buffer, iterations: number, hash: string): Promise<Buffer> =>
  promisify(pbkdf2)(password, salt, iterations, createHash(hash).digest().length, hash)

/** Parses a SCRAM message such as `r=…,s=…,i=…` into its attributes. */
const parseScramAttributes = (text: string): ReadonlyMap<string, string> =>
  new Map(text.split(',').map((part) => [part.slice(0, 1), part.slice(2)]))

const xorBytes = (a: Buffer, b: Buffer): Buffer => Buffer.from(a.map((byte, at) => byte ^ (b[at] ?? 0)))

/**
 * Begins a SCRAM login. kdr sends a nonce, answers the server's challenge with a proof of the password, and then checks
 * the server's signature. So the login fails if the server cannot prove that it knows the password too.
 */
const beginScram = (
  { username, password, delegationToken }: Extract<SaslCredentials, { readonly password: string }>,
  hash: string,
  refused: (why: string) => KdrError,
): SaslConversation => {
  const nonce = randomBytes(24).toString('base64url')
  const escapedName = username.replaceAll('=', '=3D').replaceAll(',', '=2C')
  const first = `n=${escapedName},r=${nonce}${delegationToken === true ? ',tokenauth=true' : ''}`
  const hmac = (key: Buffer, text: string): Buffer => createHmac(hash, key).update(text).digest()
  let serverSignature: Buffer | null = null

  const prove = async (challenge: string): Promise<Buffer> => {
    const attributes = parseScramAttributes(challenge)
    const [combinedNonce = '', salt = '', iterations] = [attributes.get('r'), attributes.get('s'), attributes.get('i')]
    // Kafka requires at least 4096 iterations. Fewer would make the password easier to guess from the proof.
    if (!combinedNonce.startsWith(nonce) || salt === '' || !(Number(iterations) >= 4096))
      throw refused('its challenge is not a SCRAM challenge')

    const salted = await saltScramPassword(password, Buffer.from(salt, 'base64'), Number(iterations), hash)
    const clientKey = hmac(salted, 'Client Key')
    // `biws` is base64 for `n,,`, the header of the first message, which says that there is no channel binding.
    const finalMessage = `c=biws,r=${combinedNonce}`
    const authMessage = `${first},${challenge},${finalMessage}`
    const proof = xorBytes(clientKey, hmac(createHash(hash).update(clientKey).digest(), authMessage))
    serverSignature = hmac(hmac(salted, 'Server Key'), authMessage)
    return Buffer.from(`${finalMessage},p=${proof.toString('base64')}`)
  }

  return {
    first: Buffer.from(`n,,${first}`),
    next: async (challenge) => {
      if (serverSignature === null) return prove(challenge.toString())
      const signature = Buffer.from(parseScramAttributes(challenge.toString()).get('v') ?? '', 'base64')
      if (signature.length !== serverSignature.length || !timingSafeEqual(signature, serverSignature))
        throw refused('it has not proved that it knows the password, too')
      return null
    },
  }
}

/**
 * Begins an OAUTHBEARER login. A broker that refuses the token sends its reason as a challenge, and reports the failure
 * only after kdr has replied with one byte.
 */
const beginBearer = ({ value, extensions = {} }: BearerToken): SaslConversation => {
  const pairs = [`auth=Bearer ${value}`, ...Object.entries(extensions).map(([key, text]) => `${key}=${text}`)]
  return {
    first: Buffer.from(`n,,\x01${pairs.join('\x01')}\x01\x01`),
    next: async (challenge) => (challenge.length === 0 ? null : Buffer.from('\x01')),
  }
}

/** Returns the setting that determines kdr's identity, so that an error can name it. */
const findIdentitySetting = (sasl: SaslCredentials): LoginSetting => {
  if (sasl.mechanism === 'oauthbearer') return sasl.identity ?? 'token'
  return sasl.mechanism === 'gssapi' ? 'serviceName' : 'password'
}

/** The limit on the rounds of one login. No mechanism needs as many. */
const MAX_LOGIN_ROUNDS = 10
const MIN_SESSION_USE_MS: Millis = 100

/** Performs the logins to one broker, and tracks when the next is due. It outlives a reconnect. */
export class SaslSession {
  readonly #endpoint: string
  readonly #sasl: SaslCredentials
  readonly #requestTimeout: Millis
  /** The `performance.now()` at which the next login is due. It is 0 before the first login. */
  #renewAt = 0
  #awaitsCredentials = false

  constructor(endpoint: string, sasl: SaslCredentials, requestTimeout: Millis) {
    this.#endpoint = endpoint
    this.#sasl = sasl
    this.#requestTimeout = requestTimeout
  }

  /** Whether a login has succeeded before. */
  get established(): boolean {
    return this.#renewAt > 0
  }

  /** Whether kdr must log in, or log in again, before the next request. */
  get due(): boolean {
    return performance.now() >= this.#renewAt
  }

  /**
   * Returns the error for a timeout while kdr was still waiting for a token or ticket. Returns null if it was waiting
   * for the broker.
   */
  explainTimeout(timeoutMs: Millis): KdrError | null {
    if (!this.#awaitsCredentials) return null
    const within = `within ${Math.round(timeoutMs)} ms`
    if (this.#sasl.mechanism === 'gssapi')
      return new TransientError(`Kerberos gave no ticket ${within}`, {
        code: 'no-ticket',
        hint: 'Check that the KDC of krb5.conf can be reached, or raise --timeout.',
      })
    const source = findIdentitySetting(this.#sasl) === 'awsRole' ? 'awsRole' : 'tokenUrl'
    return new TransientError(`kdr got no token for its login ${within}`, {
      code: 'no-token',
      hint: `Check ${nameLoginSetting(source, this.#sasl.spelling)}, or raise --timeout.`,
    })
  }

  /**
   * Logs in. The caller must send no other request until this ends. Throws `authentication-failed`, `no-token` or
   * `no-ticket`.
   */
  async logIn(send: SendSaslRequest): Promise<void> {
    // Get the credentials first, because after the handshake the broker accepts nothing but the login.
    const conversation = await this.#begin()
    await this.#shakeHands(send)

    let bytes: Buffer | null = conversation.first
    let lifetime = 0
    for (let round = 0; bytes !== null; round += 1) {
      if (round === MAX_LOGIN_ROUNDS) throw this.#refused('its challenges do not end')
      const answer: SaslAuthenticateResponse = await send(SaslAuthenticate, bytes)
      if (answer.error !== 0) throw this.#refused(answer.message || getKafkaErrorName(answer.error))
      lifetime = answer.lifetime
      bytes = await conversation.next(answer.bytes)
    }

    this.#renewAt = lifetime > 0 ? performance.now() + this.#computeUsableTime(lifetime) : Number.POSITIVE_INFINITY
  }

  /**
   * Returns how long kdr uses a session before it logs in again. It leaves one request timeout to spare, because a
   * request may wait that long in the broker's socket and must be read within the session. But it uses at least half of
   * the lifetime, because brokers refuse a second login within a second.
   */
  #computeUsableTime(lifetime: Millis): Millis {
    return Math.max(Math.min(lifetime * 0.8, lifetime - this.#requestTimeout), lifetime / 2, MIN_SESSION_USE_MS)
  }

  /** Gets the credentials, and returns the messages that the mechanism exchanges with the broker. */
  async #begin(): Promise<SaslConversation> {
    const sasl = this.#sasl
    if ('password' in sasl) {
      const hash = SCRAM_HASHES[sasl.mechanism.toUpperCase()]
      if (hash !== undefined) return beginScram(sasl, hash, (why) => this.#refused(why))
      // PLAIN has only this one message.
      return { first: Buffer.from(`\0${sasl.username}\0${sasl.password}`), next: async () => null }
    }
    this.#awaitsCredentials = true
    try {
      return 'token' in sasl
        ? beginBearer(await sasl.token())
        : await sasl.begin(parseBrokerEndpoint(this.#endpoint).host)
    } finally {
      this.#awaitsCredentials = false
    }
  }

  async #shakeHands(send: SendSaslRequest): Promise<void> {
    const { spelling } = this.#sasl
    const mechanism = this.#sasl.mechanism.toUpperCase()
    const { error, mechanisms } = await send(SaslHandshake, mechanism)
    if (error === 0) return
    const refused = `${this.#endpoint} refused the login: its listener`
    throw error === UNSUPPORTED_SASL_MECHANISM
      ? new WrongListenerError(
          `${refused} offers ${mechanisms.join(' and ')}, not ${mechanism}`,
          `Change ${nameLoginSetting('mechanism', spelling)}, or name the port of another listener.`,
        )
      : new WrongListenerError(
          `${refused} takes none (${getKafkaErrorName(error)})`,
          `Name the port of a listener with SASL, or take the login out of ${nameLoginSetting('protocol', spelling)}.`,
        )
  }

  #refused(why: string): KdrError {
    if ('token' in this.#sasl) this.#sasl.onRefused?.()
    return new KdrError(`${this.#endpoint} refused the login: ${why}`, {
      code: 'authentication-failed',
      hint: `Check ${nameLoginSetting(findIdentitySetting(this.#sasl), this.#sasl.spelling)}.`,
    })
  }
}

/**
 * After this time, kdr reports that the source of its credentials is silent. The caller may give up before the request
 * for them has timed out.
 */
const SLOW_CREDENTIALS_MS: Millis = 1000

/**
 * Tells `onLoginFailure` how the request for credentials (`pending`) ends: with its error, or with null for success. If
 * the request takes long, `onLoginFailure` first gets `slowError`.
 */
const reportLoginFailure = <T>(
  pending: Promise<T>,
  slowError: KdrError | null,
  { onLoginFailure = () => {} }: SaslEnvironment,
): Promise<T> => {
  const timer = setTimeout(() => onLoginFailure(slowError), SLOW_CREDENTIALS_MS).unref()
  const settle = (failure: unknown): void => {
    clearTimeout(timer)
    onLoginFailure(failure instanceof KdrError ? failure : null)
  }
  pending.then(() => settle(null), settle)
  return pending
}

/**
 * Turns the configured login into the credentials that all connections of a command share. Throws `no-kerberos` (exit
 * 2).
 */
export const resolveSaslCredentials = (
  login: KafkaLogin | null,
  environment: SaslEnvironment,
): SaslCredentials | null => {
  if (login === null || 'password' in login) return login
  const { spelling } = login
  const buildSlowError = (source: string, setting: string) =>
    new KdrError(`${source} does not answer`, { code: 'no-token', hint: `Check ${setting}.` })

  if (login.mechanism === 'gssapi') {
    const [begin, slowError] = [createKerberosLogin(login, environment.signal), buildSlowError('the KDC', 'krb5.conf')]
    return { mechanism: 'gssapi', spelling, begin: (host) => reportLoginFailure(begin(host), slowError, environment) }
  }

  const withTokenCache = (
    identity: LoginSetting,
    slowError: KdrError,
    fetch: () => Promise<ExpiringToken>,
  ): SaslCredentials => {
    const cache = new TokenCache(fetch, environment)
    const token = () => reportLoginFailure(cache.token(), slowError, environment)
    return { mechanism: 'oauthbearer', spelling, identity, token, onRefused: cache.onRefused }
  }

  if (login.mechanism === 'aws-msk-iam') {
    let sign: (() => Promise<ExpiringToken>) | undefined
    return withTokenCache('awsRole', buildSlowError('AWS', 'that aws sts get-caller-identity works'), async () => {
      sign ??= (await import('./msk-iam.ts')).createMskTokenSigner(login, environment)
      return sign()
    })
  }

  const { server, extensions } = login
  if (server !== undefined) {
    const slowError = buildSlowError(
      `the token server ${new URL(server.url).host}`,
      nameLoginSetting('tokenUrl', spelling),
    )
    // Read `login.server` again for each request, because it returns the latest secret and certificate.
    return withTokenCache('client', slowError, async () => ({
      ...(await fetchOAuthToken(login.server ?? server, spelling, environment)),
      extensions,
    }))
  }

  // Without a token server, the user supplies the token itself.
  const readGivenToken = async (): Promise<BearerToken> => {
    try {
      return { value: login.token?.() ?? '', extensions }
    } catch (cause) {
      // The error is transient, because another program may be replacing the token's file.
      const hint = `Check ${nameLoginSetting('token', spelling)}.`
      throw new TransientError(errorMessage(cause), { code: 'no-token', hint, cause })
    }
  }
  return { mechanism: 'oauthbearer', spelling, token: () => reportLoginFailure(readGivenToken(), null, environment) }
}
