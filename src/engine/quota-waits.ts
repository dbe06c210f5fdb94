// What a run does while a request of a task waits for a Kafka quota: it says so, stops the task's deadline, and lets
// Ctrl-C end the wait.
import { raceAbort } from '../ports/async.ts'
import { interceptRequests } from '../ports/intercept.ts'
import { observeQuotaWaits, type QuotaObserver, type QuotaWait } from '../ports/quota-waits.ts'
import type { ReadWorld } from '../ports/world.ts'
import { formatDuration, seconds } from '../units.ts'
import { OutdatedGuardsError } from './expired-lock.ts'
import type { StallTimeout } from './timeouts.ts'

/** A shorter wait is not shown. `request_percentage` causes many of them, of at most 1 s each. */
const LONG_WAIT_MS = seconds(2)

/** A load names the quota in its own progress line, and stops by itself at Ctrl-C. */
const LOAD_REQUEST = 'Produce'

const describeWait = ({ endpoint, request, duration }: QuotaWait): string =>
  `throttled by a Kafka quota: ${endpoint} asks kdr to wait ${formatDuration(Math.ceil(duration / 1000) * 1000)} ` +
  `before ${request}`

/**
 * Returns `world` with Kafka ports whose waits are watched. Call `end` when the task's call has ended. A client may
 * write to a topic while its deletion waits, so that deletion is not sent, and fails with `OutdatedGuardsError`.
 */
export const watchQuotaWaits = <World extends ReadWorld & { readonly change?: object }>(
  world: World,
  interrupt: AbortSignal,
  timeout?: Pick<StallTimeout, 'exclude'>,
) => {
  const handled = new WeakSet<QuotaWait>()
  let isDeleting = false
  let hasEnded = false

  const onWait: QuotaObserver = async (wait) => {
    // A wait is also reported on the parents of its signal.
    if (hasEnded || handled.has(wait)) return
    handled.add(wait)
    void timeout?.exclude(wait.ended)
    const isDeletion = isDeleting && wait.request === 'DeleteTopics'
    const isShown = wait.duration >= LONG_WAIT_MS && wait.request !== LOAD_REQUEST
    if (isShown) world.reportProgress({ detail: describeWait(wait) })
    if (isShown || isDeletion) await raceAbort(wait.ended, interrupt)
    if (isDeletion)
      throw new OutdatedGuardsError('kdr has waited for a quota, and must check the cluster again before it deletes', {
        code: 'quota-waited',
      })
  }
  const watch = <Port extends object>(port: Port): Port =>
    interceptRequests(port, (send, signal, path) => {
      isDeleting ||= path.includes('deleteTopics')
      observeQuotaWaits(signal, onWait)
      return send()
    })

  const { kafka, backup, change } = world
  return {
    world: { ...world, kafka: watch(kafka), backup: watch(backup), ...(change && { change: watch(change) }) } as World,
    end: (): void => {
      hasEnded = true
    },
  }
}
