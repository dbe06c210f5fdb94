// How long the engine waits. A deadline counts from the last progress, so that copying terabytes may take days, but a copy that stands
// still is given up. Work without measurable progress must finish within its deadline.
import { setMaxListeners } from 'node:events'
import type { Clock } from '../ports/clock.ts'
import { formatDuration, type Millis } from '../units.ts'
import type { Progress } from './step.ts'

type Measured = Pick<Progress, 'measure' | 'left' | 'sign'>

export const isMeasured = ({ measure, left, sign }: Measured): boolean => measure !== undefined || left !== undefined || sign !== undefined

/** Tells for each progress whether less is left than ever before. Work that falls back and catches up again makes no progress, so its wait ends. */
export const nearing = (): ((progress: Measured) => boolean) => {
  const least = new Map<string, number>()
  let last: string | undefined
  const isLess = (unit: string, left: number): boolean => {
    const before = least.get(unit)
    if (before !== undefined && left >= before) return false
    least.set(unit, left)
    return before !== undefined
  }
  return ({ measure, left, sign }) => {
    const counted = measure !== undefined && isLess(`of ${measure.unit}`, measure.total - measure.done)
    const finer = left !== undefined && isLess('left', left)
    const changed = sign !== undefined && last !== undefined && sign !== last
    last = sign ?? last
    return counted || finer || changed
  }
}

export interface Patience {
  /** Aborted when the deadline has passed since the last progress, or as soon as `parent` is aborted. */
  readonly signal: AbortSignal
  /** Returns when the wait will end, as a time from its beginning. */
  readonly hear: (progress: Measured) => Millis
  /** The time of this work does not count, because it has its own deadline. */
  readonly apart: <T>(work: Promise<T>) => Promise<T>
  /** The work is over: stops the timers. */
  readonly end: () => void
}

/** For work that reports progress while it runs. */
export const patienceFor = (clock: Clock, deadline: Millis, parent?: AbortSignal): Patience => {
  const own = new AbortController()
  setMaxListeners(0, own.signal)
  const start = clock.monotonic()
  const nearer = nearing()
  let moved = start
  let measured = false
  let forget = () => {}
  let ended = false
  const paused = { by: 0, since: start }
  /** Names the whole deadline, because the last timer ran only for the rest of it. */
  const tooLate = () => new DOMException(`${measured ? 'no progress for' : 'no answer within'} ${formatDuration(deadline)}`, 'TimeoutError')
  const watch = (length: Millis): void => {
    const limit = clock.deadline(length, parent)
    const passed = () => {
      const rest = paused.by > 0 ? deadline : moved + deadline - clock.monotonic()
      if (rest > 0 && parent?.aborted !== true) watch(rest)
      else own.abort(parent?.aborted === true ? limit.reason : tooLate())
    }
    forget = () => limit.removeEventListener('abort', passed)
    if (limit.aborted) passed()
    else limit.addEventListener('abort', passed, { once: true })
  }
  watch(deadline)
  return {
    signal: own.signal,
    hear: (progress) => {
      measured ||= isMeasured(progress)
      if (nearer(progress)) moved = clock.monotonic()
      return moved + deadline - start
    },
    apart: (work) => {
      if (paused.by === 0) paused.since = clock.monotonic()
      paused.by += 1
      return work.finally(() => {
        paused.by -= 1
        const now = clock.monotonic()
        if (paused.by > 0 || ended || now === paused.since) return
        moved = Math.min(now, moved + now - paused.since)
        forget()
        watch(Math.max(0, moved + deadline - now))
      })
    },
    end: () => {
      ended = true
      forget()
    },
  }
}
