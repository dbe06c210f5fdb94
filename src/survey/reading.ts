// One request to one port, with its own deadline. An error becomes an unknown value with the reason. A port that ignores its signal cannot
// delay a survey either.
import { setMaxListeners } from 'node:events'
import { KdrError, wordsOf } from '../errors.ts'
import type { Known, Source } from '../model/known.ts'
import { known, unknown } from '../model/known.ts'
import type { Clock } from '../ports/clock.ts'
import { pendingOf } from '../ports/pending.ts'
import type { Millis } from '../units.ts'
import { formatDuration } from '../units.ts'

export interface Stage {
  readonly clock: Clock
  /** The signal of the whole survey, which ends when this is aborted. */
  readonly outer: AbortSignal
}

/** `late` rejects when the signal is aborted, unless `forget` was called before. */
const lateness = (signal: AbortSignal) => {
  let forget = () => {}
  const late = new Promise<never>((_, reject) => {
    const give = () => reject(signal.reason)
    forget = () => signal.removeEventListener('abort', give)
    if (signal.aborted) give()
    else signal.addEventListener('abort', give, { once: true })
  })
  late.catch(() => undefined)
  return { late, forget }
}

interface Limit {
  readonly signal: AbortSignal
  /** All time that the request has got. */
  readonly length: () => Millis
  /** The request has ended. */
  readonly end: () => void
}

const tooLate = ({ length }: Limit): string => `no answer within ${formatDuration(length())}`

const fixed = ({ clock, outer }: Stage, length: Millis): Limit => ({ signal: clock.deadline(length, outer), length: () => length, end: () => {} })

/** When the time is over, the request gets as much more as `longer` returns; 0: none. */
const renewed = ({ clock, outer }: Stage, first: Millis, longer: () => Promise<Millis>): Limit => {
  const own = new AbortController()
  setMaxListeners(0, own.signal)
  let length = 0
  let over = false
  const give = (part: Millis): void => {
    length += part
    const limit = clock.deadline(part, outer)
    const passed = async (): Promise<void> => {
      const more = over || outer.aborted ? 0 : await longer()
      if (over) return
      if (more > 0 && !outer.aborted) give(more)
      else own.abort(outer.aborted ? outer.reason : limit.reason)
    }
    if (limit.aborted) void passed()
    else limit.addEventListener('abort', passed, { once: true })
  }
  give(first)
  const end = () => {
    over = true
  }
  return { signal: own.signal, length: () => length, end }
}

/** `longer`: how much more time the request gets when its time is over. Throws only the reason of the outer signal. */
export const reading = async <T>(
  stage: Stage,
  length: Millis,
  by: Source,
  read: (signal: AbortSignal) => Promise<T>,
  longer: (() => Promise<Millis>) | null = null,
): Promise<Known<T>> => {
  stage.outer.throwIfAborted()
  const limit = longer === null ? fixed(stage, Math.max(1, length)) : renewed(stage, Math.max(1, length), longer)
  const { signal } = limit
  const { late, forget } = lateness(signal)
  try {
    return known(await Promise.race([read(signal), late]), by)
  } catch (thrown) {
    stage.outer.throwIfAborted()
    if (signal.aborted) {
      const pending = pendingOf(signal)
      return unknown(pending === null ? tooLate(limit) : `${tooLate(limit)}: ${pending.what}`, by, pending?.hint)
    }
    return unknown(wordsOf(thrown), by, thrown instanceof KdrError ? thrown.hint : undefined)
  } finally {
    limit.end()
    forget()
  }
}

/** Like `reading`, for work that has no use without an answer: throws its error, or that its time is over. */
export const inTimeOrThrow = async <T>(stage: Stage, length: Millis, read: (signal: AbortSignal) => Promise<T>, longer: () => Promise<Millis>): Promise<T> => {
  const limit = renewed(stage, length, longer)
  const { late, forget } = lateness(limit.signal)
  try {
    return await Promise.race([read(limit.signal), late])
  } catch (thrown) {
    stage.outer.throwIfAborted()
    throw limit.signal.aborted ? new DOMException(tooLate(limit), 'TimeoutError') : thrown
  } finally {
    limit.end()
    forget()
  }
}

/** Runs at most `width` at a time, because a survey must not open a thousand requests. */
export const each = async <T, U>(items: readonly T[], width: number, work: (item: T) => Promise<U>): Promise<readonly U[]> => {
  const results = new Array<U>(items.length)
  let next = 0
  const lane = async (): Promise<void> => {
    while (next < items.length) {
      const at = next
      next += 1
      results[at] = await work(items[at] as T)
    }
  }
  await Promise.all(Array.from({ length: Math.min(width, items.length) }, lane))
  return results
}
