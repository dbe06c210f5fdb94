// Fetches, caches and renews the bearer tokens with which all connections log in to brokers.
import { setMaxListeners } from 'node:events'
import { parseJsonObject } from '../../../collections.ts'
import { errorCode, errorMessage, KdrError, TransientError } from '../../../errors.ts'
import {
  type ExpiringToken,
  type LoginSetting,
  type LoginSpelling,
  nameLoginSetting,
  type OAuthServer,
  type TokenSource,
} from '../../../model/connection.ts'
import { encodeBasicLogin } from '../../../model/secret-forms.ts'
import { retry } from '../../../ports/retry.ts'
import { type Millis, minutes, seconds } from '../../../units.ts'
import { postViaProxy } from '../../http/proxy.ts'
import { systemClock } from '../../system/clock.ts'
import { isPendingAfter } from './timeouts.ts'

export interface SaslEnvironment {
  readonly env: Readonly<Record<string, string | undefined>>
  /** `host:port` of brokers. */
  readonly endpoints: readonly string[]
  /** Receives every token before kdr prints anything, so that it can be redacted. */
  readonly onSecrets: (secrets: readonly string[]) => void
  /** Is called with the reason when a login gets no token or ticket, and with null when it gets one. */
  readonly onLoginFailure?: (failure: KdrError | null) => void
  /** Ends all renewals. */
  readonly signal: AbortSignal
}

/**
 * A token is renewed after this share of its lifetime. A broker ends a session when its token expires, so the rest must
 * last for a useful session, and through an outage of the token server.
 */
const RENEW_AT_LIFETIME_SHARE = 0.5
/** A token is not used after this share of its lifetime, because it must still be valid when the broker reads it. */
const USE_UNTIL_LIFETIME_SHARE = 0.95
/** The shortest and the longest pause before a renewal, and the longest pause after a failed one. */
const RENEWAL_PAUSE_MS = { least: 250, afterFailure: seconds(30), most: minutes(60) } as const
/** How long a login waits for a new token while the old one is valid. */
const RENEWAL_WAIT_MS: Millis = 500
/**
 * A refused token is replaced only once it is this old. Otherwise brokers that refuse every token would cause a token
 * request for each connection.
 */
const MIN_TOKEN_AGE_MS: Millis = seconds(2)

const TOKEN_RETRIES = {
  attempts: 4,
  when: (error: unknown) => error instanceof TransientError,
  every: (attempt: number, error: unknown) =>
    Math.min((error as TransientError).retryAfter ?? 50 * 2 ** attempt, seconds(5)),
}

/** All connections share one token, and one request for it. While a renewal fails, they use the old token. */
export class TokenCache implements TokenSource {
  readonly #fetch: () => Promise<ExpiringToken>
  readonly #environment: SaslEnvironment
  #current: ExpiringToken | null = null
  #fetchedAt = 0
  #usableUntil = 0
  #renewAt = 0
  #renewal: Promise<ExpiringToken> | null = null
  #timer: NodeJS.Timeout | undefined

  constructor(fetch: () => Promise<ExpiringToken>, environment: SaslEnvironment) {
    this.#fetch = fetch
    this.#environment = environment
    // The deadline of each request listens until its time is over: many listeners are no leak here.
    setMaxListeners(0, environment.signal)
    environment.signal.addEventListener('abort', () => clearTimeout(this.#timer), { once: true })
  }

  /**
   * Returns a usable token. If a renewal is due, it waits briefly for the new token, and otherwise returns the old one.
   */
  readonly token = async (): Promise<ExpiringToken> => {
    // Drop a token whose credentials have been replaced, unless a renewal has brought a new token during the check.
    const checkedToken = this.#current
    if (checkedToken?.isOutdated !== undefined && (await checkedToken.isOutdated()) && checkedToken === this.#current)
      this.#current = null

    if (this.#current !== null && Date.now() < Math.min(this.#renewAt, this.#usableUntil)) return this.#current
    const renewal = this.#renew()
    await isPendingAfter(renewal, RENEWAL_WAIT_MS)
    return this.#current !== null && Date.now() < this.#usableUntil ? this.#current : renewal
  }

  /** Brings the next renewal forward, because a broker has refused the token. */
  readonly onRefused = (): void => {
    this.#renewAt = Math.min(this.#renewAt, this.#fetchedAt + MIN_TOKEN_AGE_MS)
  }

  #renew(): Promise<ExpiringToken> {
    this.#renewal ??= this.#fetchAndKeep().finally(() => {
      this.#renewal = null
    })
    return this.#renewal
  }

  async #fetchAndKeep(): Promise<ExpiringToken> {
    const { signal, onSecrets } = this.#environment
    try {
      const token = await retry(systemClock, this.#fetch, { ...TOKEN_RETRIES, signal })
      onSecrets([token.value])
      this.#current = token
      this.#fetchedAt = Date.now()
      const lifetime = token.expiresAt - this.#fetchedAt
      this.#usableUntil = this.#fetchedAt + lifetime * USE_UNTIL_LIFETIME_SHARE
      this.#renewAfter(lifetime * RENEW_AT_LIFETIME_SHARE)
      return token
    } catch (error) {
      const usableMs = this.#usableUntil - Date.now()
      // Try again after a quarter of the time that the old token has left, so that several attempts fit in.
      if (usableMs > 0) this.#renewAfter(Math.min(usableMs / 4, RENEWAL_PAUSE_MS.afterFailure))
      throw error
    }
  }

  #renewAfter(wantedPause: Millis): void {
    const pause = Math.min(Math.max(wantedPause, RENEWAL_PAUSE_MS.least), RENEWAL_PAUSE_MS.most)
    this.#renewAt = Date.now() + pause
    clearTimeout(this.#timer)
    // A failed renewal is ignored here. The next login reports it if the old token has expired by then.
    if (!this.#environment.signal.aborted) this.#timer = setTimeout(() => this.#renew().catch(() => {}), pause).unref()
  }
}

// Asks an OAuth server for a token with a client's id and secret (RFC 6749, section 4.4).

/** The time limit for one request to the OAuth server. */
const TOKEN_REQUEST_TIMEOUT_MS: Millis = seconds(10)
/** The lifetime that kdr assumes for a token that does not say when it expires. */
const DEFAULT_TOKEN_SECONDS = 300

/** Parses a JSON object, and returns an empty one for anything else, because a token need not be a JWT. */
const readJsonFields = (bytes: Buffer): Readonly<Record<string, unknown>> => {
  try {
    return parseJsonObject(bytes) ?? {}
  } catch {
    return {}
  }
}

/**
 * Returns a token's lifetime in seconds: the shortest that the server's response or the token's claims give. Brokers go
 * by the claims, and the clocks may differ.
 */
const computeTokenSeconds = (token: string, expiresIn: unknown): number => {
  const { exp, iat } = readJsonFields(Buffer.from(token.split('.')[1] ?? '', 'base64url'))
  const lifetimes = [Number(expiresIn), Number(exp) - Number(iat), Number(exp) - Date.now() / 1000]
  const valid = lifetimes.filter((lifetime) => lifetime > 0)
  return valid.length === 0 ? DEFAULT_TOKEN_SECONDS : Math.min(...valid)
}

/** The setting that is most likely wrong after this failure of the request. */
const findFaultySetting = (error: unknown): LoginSetting => {
  const cause = error instanceof Error ? error.cause : undefined
  if (/CERT|UNABLE_TO_VERIFY/.test(errorCode(cause) ?? '')) return 'tokenTls'
  if (errorMessage(error).includes('invalid_scope')) return 'scope'
  const status = error instanceof KdrError && 'status' in error ? error.status : null
  return status === 400 || status === 401 || status === 403 ? 'client' : 'tokenUrl'
}

/** Requests a token from the OAuth server. Throws `no-token`, as a `TransientError` if another attempt may help. */
export const fetchOAuthToken = async (
  { url, clientId, clientSecret, urlencode, parameters, ...tls }: OAuthServer,
  spelling: LoginSpelling | undefined,
  { env, signal, onSecrets }: SaslEnvironment,
): Promise<ExpiringToken> => {
  const { host } = new URL(url)
  const buildErrorOptions = (setting: LoginSetting) => ({
    code: 'no-token' as const,
    hint: `Check ${nameLoginSetting(setting, spelling)}.`,
  })

  const encode = (part: string): string => (urlencode ? encodeURIComponent(part) : part)
  const login = encodeBasicLogin(encode(clientId), encode(clientSecret))
  onSecrets([login])
  const headers = {
    accept: 'application/json',
    authorization: `Basic ${login}`,
    'content-type': 'application/x-www-form-urlencoded',
  }
  const body = new URLSearchParams({ grant_type: 'client_credentials', ...parameters }).toString()

  const deadline = systemClock.deadline(TOKEN_REQUEST_TIMEOUT_MS, signal)
  const text = await postViaProxy({ url, headers, body, ...tls }, { env, signal: deadline, code: 'no-token' }).catch(
    (cause: unknown) => {
      signal.throwIfAborted()
      const setting = findFaultySetting(cause)
      const message = `the token server ${deadline.aborted ? `${host} gave ` : ''}${errorMessage(cause)}`
      if (deadline.aborted) throw new TransientError(message, buildErrorOptions(setting))
      throw cause instanceof TransientError && setting !== 'tokenTls'
        ? new TransientError(message, { ...buildErrorOptions(setting), retryAfter: cause.retryAfter })
        : new KdrError(message, buildErrorOptions(setting))
    },
  )

  const { access_token: value, expires_in: expiresIn } = readJsonFields(Buffer.from(text))
  if (typeof value !== 'string' || value === '')
    throw new KdrError(`the token server ${host} gave no access_token`, buildErrorOptions('tokenUrl'))
  return { value, expiresAt: Date.now() + computeTokenSeconds(value, expiresIn) * 1000 }
}
