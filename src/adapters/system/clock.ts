// The real implementation of `Clock`: the machine's time, timers and randomness.
import { randomBytes } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import type { Clock } from '../../ports/clock.ts'
import { observeQuotaWaits, reportQuotaWait } from '../../ports/quota-waits.ts'
import { type PollOptions, poll } from '../../ports/retry.ts'
import type { Millis } from '../../units.ts'

/** Node's longest timer; a longer one would fire immediately. */
const MAX_TIMER_MS: Millis = 2_147_483_647

const clampDelay = (duration: Millis): Millis => Math.min(Math.max(duration, 0), MAX_TIMER_MS)

const sleep = (duration: Millis, signal?: AbortSignal): Promise<void> =>
  new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason)
    const onAbort = () => {
      clearTimeout(timer)
      reject(signal?.reason)
    }
    const timer = setTimeout(() => {
      signal?.removeEventListener('abort', onAbort)
      resolve()
    }, clampDelay(duration))
    signal?.addEventListener('abort', onAbort, { once: true })
  })

/**
 * Returns a signal that aborts after `duration`, or with its parent. The time stands still while a request with this
 * signal waits for a Kafka quota, so kdr never uses `AbortSignal.timeout`.
 */
const createDeadlineSignal = (duration: Millis, parent?: AbortSignal): AbortSignal => {
  const controller = new AbortController()
  // Dozens of requests may share one deadline or one parent, so turn off Node's warning about too many listeners.
  setMaxListeners(0, controller.signal, ...(parent === undefined ? [] : [parent]))
  if (parent?.aborted) {
    controller.abort(parent.reason)
    return controller.signal
  }
  const onParentAbort = () => {
    clearTimeout(timer)
    controller.abort(parent?.reason)
  }
  const onTimeout = () => {
    parent?.removeEventListener('abort', onParentAbort)
    controller.abort(new DOMException(`no answer within ${Math.round(duration)} ms`, 'TimeoutError'))
  }
  let timer = setTimeout(onTimeout, clampDelay(duration)).unref()
  parent?.addEventListener('abort', onParentAbort, { once: true })

  let endsAt = performance.now() + duration
  const paused = { waits: 0, since: 0 }
  const resume = () => {
    paused.waits -= 1
    if (paused.waits > 0 || controller.signal.aborted) return
    endsAt += performance.now() - paused.since
    timer = setTimeout(onTimeout, clampDelay(endsAt - performance.now())).unref()
  }
  observeQuotaWaits(controller.signal, (wait) => {
    if (paused.waits === 0) paused.since = performance.now()
    paused.waits += 1
    clearTimeout(timer)
    void wait.ended.then(resume)
    return reportQuotaWait(parent, wait)
  })
  return controller.signal
}

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  sleep,
  randomHex: (bytes) => randomBytes(bytes).toString('hex'),
  deadline: createDeadlineSignal,
}

/**
 * Polls a condition on the machine's clock until it is true. Returns false if a limit in `options` is reached first.
 */
export const pollUntilTrue = (
  condition: () => Promise<boolean>,
  options: Omit<PollOptions<boolean>, 'until'>,
): Promise<boolean> => poll(systemClock, condition, { ...options, until: Boolean })
