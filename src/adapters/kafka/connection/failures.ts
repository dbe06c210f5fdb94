// Helpers for requests that may fail. They turn a failure into an unknown value, or collect the failures of several
// brokers.
import { errorMessage, isAuthorizationError, unlessAborted } from '../../../errors.ts'
import { type Known, known, unknownAfter } from '../../../model/known.ts'
import type { Millis } from '../../../units.ts'
import { kafkaResponseError } from '../protocol/error-codes.ts'
import type { ResponseStatus } from '../protocol/message.ts'
import type { EndpointFailure } from './socket.ts'
import { collectResponses } from './timeouts.ts'

/**
 * Returns the result of `read`, or an unknown value with the reason if it fails. Rejects only with the signal's reason.
 */
export const readOrUnknown = <T>(
  by: string,
  signal: AbortSignal,
  read: (by: string) => Promise<Known<T>>,
): Promise<Known<T>> => read(by).catch(unlessAborted(signal, (error) => unknownAfter(error, by)))

/** Returns `value` as known if the response has no error, and otherwise an unknown value with Kafka's error. */
export const knownUnlessRefused = <T>({ error, message }: ResponseStatus, value: T, by: string): Known<T> =>
  error === 0 ? known(value, by) : unknownAfter(kafkaResponseError(null, error, message), by)

/** Returns Kafka's error as an unknown value that may still come, as while new ACLs reach the brokers. */
export const unknownKafkaError = (error: number, by: string, message: string | null = null): Known<never> => {
  const failure = kafkaResponseError(null, error, message)
  return { known: false, why: failure.message, by, ...(isAuthorizationError(failure) && { isDenied: true }) }
}

export const joinErrorMessages = (errors: readonly unknown[]): string => errors.map(errorMessage).join('; ')

/** Waits for all requests. Rejects only with the signal's reason. */
export const settleAll = async <T>(requests: readonly Promise<T>[], signal: AbortSignal) => {
  const results = await Promise.allSettled(requests)
  signal.throwIfAborted()
  return {
    values: results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : [])),
    errors: results.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : [])),
  }
}

/**
 * Asks all endpoints at once, and waits at most `graceMs` after the first response. Returns the responses and the
 * failures. Rejects only with the signal's reason.
 */
export const requestFromAll = async <T>(
  endpoints: readonly string[],
  request: (endpoint: string) => Promise<T>,
  graceMs: Millis,
  signal: AbortSignal,
) => {
  const failures: EndpointFailure[] = []
  const requestOne = (by: string) =>
    request(by).catch((error: unknown) => {
      failures.push({ by, error })
      throw error
    })
  const responses = await collectResponses(endpoints.map(requestOne), graceMs)
  signal.throwIfAborted()
  return { responses, failures, why: joinErrorMessages(failures.map(({ error }) => error)) }
}
