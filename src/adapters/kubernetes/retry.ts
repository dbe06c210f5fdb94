// Retries requests after transient failures: a run must survive an API server that restarts, or that is busy while all
// its clients reconnect.
import { ApiException } from '@kubernetes/client-node'
import { KdrError } from '../../errors.ts'
import type { Message } from '../../model/advice.ts'
import { retry } from '../../ports/retry.ts'
import type { Millis } from '../../units.ts'
import { systemClock } from '../system/clock.ts'

/** How often kdr retries a request at most. client-go has the same limit (rest/with_retry.go). */
const MAX_RETRIES = 10
const MAX_RETRY_AFTER_MS: Millis = 30_000
const KUBE_RETRY_INTERVAL_MS: Millis = 500
/** The timeout of one request, because the client library has none. An API server normally answers within 1 s. */
export const KUBE_REQUEST_TIMEOUT_MS: Millis = 10_000

export const withRequestTimeout = (signal: AbortSignal): AbortSignal =>
  AbortSignal.any([signal, systemClock.deadline(KUBE_REQUEST_TIMEOUT_MS)])

export const kubeOutcomeUnknownError = (message: string, hint: Message, cause?: unknown): KdrError =>
  new KdrError(message, { code: 'outcome-unknown', exit: 'unknown', hint, cause })

/** Returns whether a retry may help: after no response, too many requests, or a server error (5xx). */
export const isTransientKubeError = (error: unknown): boolean => {
  if (error instanceof DOMException) return error.name === 'TimeoutError'
  if (!(error instanceof KdrError)) return false
  if (error.code === 'kubernetes-unreachable' || error.code === 'too-many-requests') return true
  return error.cause instanceof ApiException && error.cause.code >= 500
}

/**
 * Returns the delay in the API server's Retry-After header, or null if there is none. A server that sends it has not
 * carried out the request, so even a write may be retried.
 */
const getRetryAfter = (error: unknown): Millis | null => {
  if (!(error instanceof ApiException) || (error.code !== 429 && error.code < 500)) return null
  const headers = error.headers as Readonly<Record<string, string | undefined>> | undefined
  const retryAfter = headers?.['retry-after'] ?? headers?.['Retry-After']
  return retryAfter === undefined || !/^\d+$/.test(retryAfter)
    ? null
    : Math.min(Number(retryAfter) * 1000, MAX_RETRY_AFTER_MS)
}

/** Retries a request when the API server sends Retry-After, ten times at most. */
export const honourRetryAfter = <T>(work: () => Promise<T>, signal: AbortSignal): Promise<T> =>
  retry(systemClock, work, {
    when: (error) => getRetryAfter(error) !== null,
    every: (_, error) => getRetryAfter(error) ?? 0,
    attempts: 1 + MAX_RETRIES,
    signal,
  })

/**
 * Retries `work` after transient errors and request timeouts until the deadline. Then it rejects with the last error of
 * `work`, and not with the deadline's reason.
 */
export const retryKubeRequest = <T>(deadline: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> => {
  let timeout: AbortSignal
  let lastError: unknown
  const attempt = () => {
    timeout = systemClock.deadline(KUBE_REQUEST_TIMEOUT_MS)
    return work(AbortSignal.any([deadline, timeout]))
  }
  const shouldRetry = (error: unknown): boolean => {
    lastError = error
    return !deadline.aborted && (timeout.aborted || isTransientKubeError(error))
  }
  return retry(systemClock, attempt, { when: shouldRetry, every: KUBE_RETRY_INTERVAL_MS, signal: deadline }).catch(() =>
    Promise.reject(lastError),
  )
}
