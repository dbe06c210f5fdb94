// Defines kdr's exit codes and its error type. An adapter translates a library's error into a `KdrError` once, and the
// CLI prints it once. The message says what happened and to what, and the hint says what to do next.
import type { ErrorCode, ForeignErrorCode } from './error-codes.ts'
import type { Message } from './message.ts'

/** Exit codes of every command; `kdr help exit-codes` prints this table. */
export const EXIT_CODES = {
  ok: { code: 0, means: 'succeeded and verified' },
  failed: { code: 1, means: 'failed' },
  usage: { code: 2, means: 'usage or configuration error; nothing was touched' },
  declined: { code: 3, means: 'you said no; nothing changed' },
  approvalMissing: { code: 4, means: 'an approval is missing; the flags are named; nothing changed' },
  refused: { code: 5, means: 'a guard or the target refused; nothing changed' },
  stopped: { code: 6, means: 'stopped half-way; kdr runs resume continues (after kdr backup prune: run it again)' },
  unknown: { code: 7, means: 'unknown: look before you try again' },
  locked: { code: 8, means: 'another run holds the lock' },
  breached: { code: 9, means: 'recovered, but later than the target, or records were lost or may have been' },
  backupIncomplete: { code: 20, means: 'a backup or a recovery is incomplete' },
  corrupt: { code: 21, means: 'a backup or journal is corrupted' },
  wrongKey: { code: 22, means: 'wrong encryption key' },
  noSuchStore: { code: 23, means: 'no such backup or store' },
  lost: { code: 24, means: 'records were lost' },
  hungUp: { code: 129, means: 'the terminal was closed (SIGHUP) before any change' },
  interrupted: { code: 130, means: 'interrupted (Ctrl-C) before any change' },
  terminated: { code: 143, means: 'terminated (SIGTERM) before any change' },
} as const

export type ExitName = keyof typeof EXIT_CODES

export interface KdrErrorOptions {
  /** Stable, machine-readable, kebab-case: `lab-not-found`, `broker-unreachable`. */
  readonly code: ErrorCode
  readonly exit?: ExitName
  /** What to do next, imperative. */
  readonly hint?: Message
  readonly cause?: unknown
  /** The file of a backup that kdr cannot read. */
  readonly file?: string
  /** The holder of the lock that kdr cannot take. */
  readonly holder?: string | undefined
  /** The lines of the message, if it has several. */
  readonly lines?: readonly string[]
}

/** An expected failure: what happened, to what; `hint` says what to do next. */
export class KdrError extends Error {
  override readonly name = 'KdrError'
  readonly code: ErrorCode
  readonly exit: ExitName
  readonly hint: Message | undefined
  readonly file: string | undefined
  readonly holder: string | undefined
  readonly lines: readonly Message[]
  /**
   * The message with its kdr commands as data, so that the CLI can add the flags that select the cluster. The plain
   * string in `message` lacks those flags.
   */
  readonly text: Message

  constructor(message: Message, options: KdrErrorOptions) {
    super(String(message), options.cause === undefined ? undefined : { cause: options.cause })
    this.code = options.code
    this.exit = options.exit ?? 'failed'
    this.hint = options.hint
    this.file = options.file
    this.holder = options.holder
    this.text = message
    this.lines = options.lines ?? [message]
  }
}

/** A failure that may be gone at the next attempt: an overloaded service, or the network. */
export class TransientError extends KdrError {
  /** How many milliseconds the service has asked kdr to wait, or null if it has not asked. */
  readonly retryAfter: number | null

  constructor(message: string, options: KdrErrorOptions & { readonly retryAfter?: number | null }) {
    super(message, options)
    this.retryAfter = options.retryAfter ?? null
  }
}

/**
 * A native library does not load on this machine. This is no KdrError, because readers of records take those for
 * damage: a backup would skip the records, and a verification would call the archive corrupt.
 */
export class MissingLibraryError extends Error {
  override readonly name = 'MissingLibraryError'
  readonly code: ErrorCode = 'library-missing'
  readonly hint =
    'install kdr on this machine with npm, without --omit=optional. ' +
    'A copy from another machine works only with the same operating system, processor type and C library'
}

/** Returns what to do about an error, if it is one of kdr's own and says so. */
export const errorHint = (error: unknown): Message | undefined =>
  error instanceof KdrError || error instanceof MissingLibraryError ? error.hint : undefined

/** Builds the error for a mistake in the command line or in a file that the operator wrote. Its exit code is 2. */
export const usageError = (message: Message, hint: Message, code: ErrorCode = 'usage'): KdrError =>
  new KdrError(message, { code, exit: 'usage', hint })

/** The message of any thrown value, without its stack. If all addresses of a name refuse, Node's error has none. */
export const errorMessage = (error: unknown): string => {
  if (!(error instanceof Error)) return String(error)
  return error.message || (error instanceof AggregateError && error.errors.map(errorMessage).join('; ')) || error.name
}

/** Returns the message of any thrown value like `errorMessage`, but keeps the kdr commands in it as data. */
export const errorText = (error: unknown): Message => (error instanceof KdrError ? error.text : errorMessage(error))

/**
 * Returns the lines of an error's message. A line may itself contain a line break, if it quotes a text that has one.
 */
export const errorLines = (error: unknown): readonly Message[] =>
  error instanceof KdrError ? error.lines : [errorMessage(error)]

/** The code of a KdrError (`no-such-object`) or of an error of Node (`ENOENT`); undefined if it has none. */
export const errorCode = (error: unknown): string | undefined =>
  error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : undefined

export const hasCode = (error: unknown, ...codes: readonly (ErrorCode | ForeignErrorCode)[]): boolean =>
  codes.some((code) => code === errorCode(error))

/** Tells whether Kafka has refused a request for lack of an ACL. */
export const isAuthorizationError = (error: unknown): boolean =>
  /^kafka-.+-authorization-failed$/.test(errorCode(error) ?? '')

/**
 * For `catch`: gives `fallback` after an error with one of these codes, and throws any other again.
 * `read().catch(onCode(null, 'ENOENT'))`
 */
export const onCode =
  <T>(fallback: T, ...codes: readonly (ErrorCode | ForeignErrorCode)[]) =>
  (error: unknown): T => {
    if (hasCode(error, ...codes)) return fallback
    throw error
  }

/**
 * For `catch`: gives the result of `fallback` after any error, unless the signal is aborted. Then it throws the
 * signal's reason.
 */
export const unlessAborted =
  <T>(signal: AbortSignal, fallback: (error: unknown) => T) =>
  (error: unknown): T => {
    signal.throwIfAborted()
    return fallback(error)
  }

/** Works like `unlessAborted`, but only for expected failures. It rethrows every error that is not a KdrError. */
export const onKdrError = <T>(signal: AbortSignal, fallback: (error: KdrError) => T) =>
  unlessAborted(signal, (error) => {
    if (error instanceof KdrError) return fallback(error)
    throw error
  })
