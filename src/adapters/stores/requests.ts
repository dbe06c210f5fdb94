// Sends the requests to Google Cloud Storage and Azure, and adds what their libraries lack: a timeout for a silent
// server, the system's certificate authorities and proxy, retries that stop at an abort, and errors that name the store
// and say what to do.
import { setMaxListeners } from 'node:events'
import { type ClientRequest, Agent as HttpAgent } from 'node:http'
import { Agent as HttpsAgent } from 'node:https'
import { omitUndefined } from '../../collections.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { type ExitName, errorMessage, KdrError } from '../../errors.ts'
import { raceAbort } from '../../ports/async.ts'
import { retry } from '../../ports/retry.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import { isTransientStatus, openProxyAgents } from '../http/proxy.ts'
import { systemClock } from '../system/clock.ts'
import { getSecureContext } from '../system/tls.ts'
import {
  type BucketLocation,
  type BucketOptions,
  DEFAULT_REQUEST_ATTEMPTS,
  FAILING_SERVER_HINT,
  isOutageStatus,
  StoreOutageError,
  UNREACHABLE_STORE_HINT,
} from './bucket.ts'
import { SHARED_READ_OPTIONS } from './receive.ts'

const STORE_SOCKET_TIMEOUT_MS: Millis = seconds(20)
const MAX_DETAIL_CHARS = 1000

/**
 * Makes an agent end each request whose server is silent for `timeout`. The agent's own timeout only emits an event.
 */
const endSilentRequests = (agent: HttpAgent, timeout: Millis): void => {
  const { addRequest } = agent as HttpAgent & { addRequest(...args: readonly unknown[]): void }
  Object.assign(agent, {
    addRequest: (request: ClientRequest, ...rest: readonly unknown[]) => {
      request.setTimeout(timeout, () => request.destroy(new Error(`silent for ${formatDuration(timeout)}`)))
      // Set the timeout again when the response begins, because Google's HTTP client turns it off then.
      request.once('response', () => queueMicrotask(() => request.setTimeout(timeout)))
      addRequest.call(agent, request, ...rest)
    },
  })
}

const openAgents = ({ socketTimeout: timeout = STORE_SOCKET_TIMEOUT_MS }: BucketOptions) => {
  const options = {
    keepAlive: true,
    maxSockets: 50,
    timeout,
    secureContext: getSecureContext({}),
    ...SHARED_READ_OPTIONS,
  }
  const { httpAgent = new HttpAgent(options), httpsAgent = new HttpsAgent(options) } = openProxyAgents(
    process.env,
    options,
  )
  const agents = { httpAgent, httpsAgent }
  for (const agent of Object.values(agents)) endSilentRequests(agent, timeout)
  return {
    chooseAgent: ({ protocol }: URL): HttpAgent => (protocol === 'http:' ? agents.httpAgent : agents.httpsAgent),
    close: async (): Promise<void> => {
      for (const agent of Object.values(agents)) agent.destroy()
    },
  }
}

/** A failed request, as the adapter of a service has classified its library's error. */
export interface RequestFailure {
  /** The HTTP status, or 0 if the server has not answered. */
  readonly status: number
  /** kdr's error code. If it is omitted, it follows from the status. */
  readonly code?: ErrorCode
  readonly hint?: string
  /** The reason for the message. Default: the first line of the library's message. */
  readonly detail?: string
}

/**
 * The default error code for each HTTP status. The adapters turn `beyond-end` into a null result, so users never see
 * it.
 */
const CODES_BY_STATUS: Readonly<Record<number, ErrorCode>> = {
  0: 'store-unreachable',
  404: 'no-such-object',
  412: 'object-exists',
  416: 'beyond-end',
  507: 'store-full',
}

const EXITS_BY_CODE: Readonly<Record<string, ExitName>> = {
  'no-such-store': 'noSuchStore',
  'no-such-object': 'noSuchStore',
  'object-locked': 'refused',
}

/** Returns whether the server is silent or busy. A failure to which the adapter has given a code is no outage. */
const isOutageFailure = ({ status, code }: RequestFailure): boolean =>
  code === undefined && (status === 0 || isOutageStatus(status))

/**
 * Builds kdr's error for a failed request. It leaves out the original error and the queries of URLs, because both may
 * contain a signature or a token.
 */
const toStoreError = (error: unknown, failure: RequestFailure, { where, server }: BucketLocation, action: string) => {
  const { status, code = CODES_BY_STATUS[status] ?? 'store-failed' } = failure
  const detail = (failure.detail ?? errorMessage(error).split('\n')[0] ?? '')
    .replaceAll(/\?\S+/g, '')
    .slice(0, MAX_DETAIL_CHARS)
  const noStatusOutcome = code === 'store-denied' ? 'needs a login' : 'did not answer'
  const outcome = `${status === 0 ? noStatusOutcome : `answered ${status}`}${detail === '' ? '' : ` (${detail})`}`
  const usualHint = status === 0 ? UNREACHABLE_STORE_HINT : undefined
  const hint = failure.hint ?? (isTransientStatus(status) ? FAILING_SERVER_HINT : usualHint)
  const StoreError = isOutageFailure(failure) ? StoreOutageError : KdrError
  return new StoreError(`cannot ${action} in ${where}: ${server} ${outcome}`, {
    code,
    ...omitUndefined({ exit: EXITS_BY_CODE[code], hint }),
  })
}

/**
 * Returns `send`, which runs a library's request with retries and translates its errors. The result also has the HTTP
 * agents, and `now`, which gives the server's time.
 */
export const createRequestSender = <Answer>(
  location: BucketLocation,
  options: BucketOptions,
  service: {
    readonly classify: (error: unknown, action: string) => RequestFailure
    readonly getDateHeader: (answer: Answer) => string | null | undefined
    /** Makes the next request read its credentials from their source again. */
    readonly forgetLogin?: () => void
  },
) => {
  const { attempts = DEFAULT_REQUEST_ATTEMPTS } = options
  const agents = openAgents(options)
  let clockSkew = 0
  let hasLoginWorked = false
  let loginNumber = 0

  /**
   * Runs a request, and reloads the credentials if it is denied. The libraries cache a key and its token, although
   * another program may have renewed them. The request is repeated only if a login has worked before, so that a wrong
   * login fails without delay.
   */
  const withRenewedLogin = async <T>(action: string, signal: AbortSignal, request: () => Promise<T>): Promise<T> => {
    const usedLoginNumber = loginNumber
    try {
      const answer = await request()
      hasLoginWorked = true
      return answer
    } catch (error) {
      const { code, status } = service.classify(error, action)
      // Only a request with a valid login gets the answer "not found".
      hasLoginWorked ||= status === 404
      if (service.forgetLogin === undefined || code !== 'store-denied') throw error

      // Parallel requests are refused together, and share one new login.
      if (usedLoginNumber === loginNumber) {
        loginNumber += 1
        service.forgetLogin()
      }
      if (!hasLoginWorked || signal.aborted) throw error
      return request()
    }
  }

  return {
    ...agents,
    now: () => Date.now() + clockSkew,
    /**
     * Sends a request with retries, so it must be safe to repeat. `action` is for error messages, such as
     * `write orders.tar.gz`.
     */
    send: async <T extends Answer>(action: string, signal: AbortSignal, request: () => Promise<T>): Promise<T> => {
      signal.throwIfAborted()
      // Many parallel requests share one signal, so turn off Node's warning about too many listeners.
      setMaxListeners(0, signal)
      const when = (error: unknown): boolean => isOutageFailure(service.classify(error, action))
      const every = (attempt: number): Millis => 100 * 2 ** attempt * (0.5 + Math.random())
      try {
        // Race against the signal, because a library's own request for a token ignores it.
        const attempt = () => raceAbort(withRenewedLogin(action, signal, request), signal)
        const answer = await retry(systemClock, attempt, { when, every, attempts, signal })
        const date = Date.parse(service.getDateHeader(answer) ?? '')
        if (!Number.isNaN(date)) clockSkew = date - Date.now()
        return answer
      } catch (error) {
        signal.throwIfAborted()
        throw toStoreError(error, service.classify(error, action), location, action)
      }
    },
  }
}
