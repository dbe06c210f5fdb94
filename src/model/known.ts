// Defines `Known<T>`, the type of everything that kdr observes: either a value, or the reason why it could not be read.
// Both name their source. An unknown value never counts as success.

import { omitUndefined } from '../collections.ts'
import type { ErrorCode } from '../error-codes.ts'
import { errorMessage, hasCode, isAuthorizationError } from '../errors.ts'
import type { Message } from '../message.ts'

/** The source of an observation: `Metadata from 127.0.0.1:19101`, `process table`, `projected`. */
export type ValueSource = string

/** The reasons for an unknown value that code tells apart. `why` is only for people. */
export type UnknownCode =
  | 'data-in-subfolder'
  | 'hidden-topics'
  | 'login-failed'
  | 'login-refused'
  | 'no-identity'
  | 'no-quorum-leader'
  | 'no-route'
  | 'no-setting'
  | 'no-topic'
  | 'node-unread'
  | 'not-asked'
  | 'not-configured'
  | 'not-mounted'
  | 'not-offered'
  | 'refused'
  | 'timeout'

interface KnownValue<T> {
  readonly known: true
  readonly value: T
  readonly by: ValueSource
}

/** A value that could not be read. `hint` says how to make it readable, if the source can tell. */
export interface UnknownValue {
  readonly known: false
  readonly why: string
  readonly by: ValueSource
  readonly hint?: Message
  readonly code?: UnknownCode
  /** Set if Kafka has denied the request for lack of an ACL. */
  readonly isDenied?: true
}

export type Known<T> = KnownValue<T> | UnknownValue

export const known = <T>(value: T, by: ValueSource): Known<T> => ({ known: true, value, by })

export const unknown = <T = never>(why: string, by: ValueSource, hint?: Message): Known<T> =>
  hint === undefined ? { known: false, why, by } : { known: false, why, by, hint }

export const unknownBecause = (code: UnknownCode, why: string, by: ValueSource): Known<never> => ({
  known: false,
  why,
  by,
  code,
})

export const isUnknownBecause = (observed: Known<unknown>, code: UnknownCode): boolean =>
  !observed.known && observed.code === code

export const isDenied = (observed: Known<unknown>): observed is UnknownValue & { isDenied: true } =>
  !observed.known && observed.isDenied === true

const PASSING_CODES: readonly (UnknownCode | undefined)[] = [undefined, 'timeout', 'login-failed', 'no-quorum-leader']

/** Whether the value is unread for a reason that may pass by itself. A refused login or permission does not. */
export const mayStillCome = (observed: Known<unknown>): boolean =>
  !observed.known && PASSING_CODES.includes(observed.code)

/** Builds an unknown value that follows from `cause`. If that is refused or not offered, no run waits for this either. */
export const unknownDueTo = (cause: Known<unknown>, why: string, by: ValueSource): Known<never> =>
  !cause.known && (cause.code === 'refused' || cause.code === 'not-offered')
    ? unknownBecause(cause.code, why, by)
    : unknown(why, by)

/** Kafka's answers to a request that it does not take from this client. */
const REFUSAL_CODES: readonly ErrorCode[] = [
  'kafka-invalid-request',
  'kafka-unsupported-version',
  'kafka-policy-violation',
] as const

/** Fails a read because one of its parts is unknown. It keeps that part's code, which says whether waiting can help. */
export class UnreadPartError extends Error {
  readonly unread: UnknownValue

  constructor(part: string, unread: UnknownValue) {
    super(`${part}: ${unread.why}`)
    this.unread = unread
  }
}

export const toUnknownCode = (error: unknown): UnknownCode | undefined => {
  if (error instanceof UnreadPartError) return error.unread.code
  if (hasCode(error, 'api-not-offered', 'no-platform')) return 'not-offered'
  if (hasCode(error, 'no-quorum-leader')) return 'no-quorum-leader'
  if (hasCode(error, 'login-failed')) return 'login-failed'
  const withCause = [error, error instanceof Error && error.cause]
  if (withCause.some((each) => hasCode(each, 'authentication-failed'))) return 'login-refused'
  if (withCause.some((each) => hasCode(each, 'EHOSTUNREACH'))) return 'no-route'
  if (isAuthorizationError(error) || hasCode(error, 'forbidden', ...REFUSAL_CODES)) return 'refused'
  return hasCode(error, 'timeout') || (error instanceof Error && error.name === 'TimeoutError') ? 'timeout' : undefined
}

/** Builds the unknown value for a read that has failed with this error. */
export const unknownAfter = (error: unknown, by: ValueSource, hint?: Message): Known<never> => ({
  known: false,
  why: errorMessage(error),
  by,
  ...omitUndefined({ hint, code: toUnknownCode(error) }),
  ...((error instanceof UnreadPartError ? error.unread.isDenied : isAuthorizationError(error)) && { isDenied: true }),
})

/** Returns the result of a read, or its error as an unknown value. Rejects only with the reason of an aborted signal. */
export const toKnown = <T>(read: Promise<T>, by: ValueSource, signal?: AbortSignal): Promise<Known<T>> =>
  read.then(
    (value) => known(value, by),
    (error) => (signal?.aborted ? Promise.reject(signal.reason) : unknown<T>(errorMessage(error), by)),
  )

export const mapKnown = <T, U>(observed: Known<T>, change: (value: T) => U): Known<U> =>
  observed.known ? known(change(observed.value), observed.by) : observed

/** Returns the value, or `fallback` if it could not be read. The result is only printed: no decision may rest on it. */
export const valueForDisplay = <T, U>(observed: Known<T>, fallback: U): T | U =>
  observed.known ? observed.value : fallback

/**
 * Returns the value, or `safeChoice` if it could not be read. A choice is safe only if it permits no change, skips no
 * needed work and claims no good news, whichever value the cluster really has.
 */
export const valueOrSafeChoice = <T, U>(observed: Known<T>, safeChoice: U): T | U =>
  observed.known ? observed.value : safeChoice

/** True only if the value is known and equal to this one. */
export const isKnownAs = <T>(observed: Known<T>, value: T): boolean => observed.known && observed.value === value

/** The values that could be read. */
export const listKnownValues = <T>(all: readonly Known<T>[]): T[] =>
  all.flatMap((observed) => (observed.known ? [observed.value] : []))

/** True only if the value is known and true. */
export const isKnownTrue = (observed: Known<boolean>): boolean => observed.known && observed.value

/** True only if the value is known and false. An unknown value is not false. */
export const isKnownFalse = (observed: Known<boolean>): boolean => observed.known && !observed.value
