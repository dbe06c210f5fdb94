// Decides when a log mentions a wait, and formats that line. A log cannot rewrite a status line, so it gets nothing in
// the first seconds of a wait, and then the newest progress at intervals.
import { compact } from '../../collections.ts'
import type { RunEvent } from '../../engine/events.ts'
import { type Instant, type Millis, seconds } from '../../units.ts'
import { formatProgress, formatRoughDuration } from './live-status.ts'
import { LOG_INTERVAL_MS, QUIET_WAIT_MS } from './progress.ts'
import type { RunEventOfType } from './run-messages.ts'
import { clipText } from './text.ts'

type Progress = RunEventOfType<'step.progress'>

interface WaitState {
  readonly progress: Progress
  /** How long ago the task reported it. */
  readonly age: Millis
}

/** Follows the events of a run, and hands out the progress of the current wait when a line is due. */
export class WaitLog {
  #wait: { readonly progress: Progress; dueAt: Instant } | null = null
  #hadLastLineCount = false

  follow(event: RunEvent): void {
    if (event.type === 'step.progress') {
      const firstDueAt = Date.parse(event.at) - seconds(event.elapsedSeconds) + QUIET_WAIT_MS
      // Work that stops counting has met an obstacle, such as a dead broker. That cannot wait for the next interval.
      const hasStalled = this.#hadLastLineCount && event.done === null
      const lastDueAt = this.#wait?.progress.key === event.key && !hasStalled ? this.#wait.dueAt : 0
      this.#wait = { progress: event, dueAt: Math.max(firstDueAt, lastDueAt) }
    } else if ('key' in event || event.type === 'run.finished') this.#wait = null
  }

  take(now: Instant): WaitState | null {
    if (this.#wait === null || now < this.#wait.dueAt) return null
    this.#wait.dueAt = now + LOG_INTERVAL_MS
    this.#hadLastLineCount = this.#wait.progress.done !== null
    return { progress: this.#wait.progress, age: now - Date.parse(this.#wait.progress.at) }
  }
}

/** With the time of day before it, the line then has at most 120 columns. */
const MAX_WAIT_COLUMNS = 105

/** Formats a wait, as in `3 of 12 replicas (20 s, about 1 min left)`. With `verbose`, nothing is left out. */
export const formatWait = (
  { progress, age }: WaitState,
  title: string,
  { ellipsis, verbose }: { readonly ellipsis: string; readonly verbose: boolean },
): string => {
  const left = seconds(progress.remainingSeconds ?? 0) - age
  const outlook =
    left >= seconds(1)
      ? `about ${formatRoughDuration(left)} left`
      : `gives up at ${formatRoughDuration(seconds(progress.deadlineSeconds))}`
  const times = ` (${formatRoughDuration(seconds(progress.elapsedSeconds) + age)}, ${outlook})`
  const detail = formatProgress(progress)
  const both = compact([title, detail !== '' && detail]).join(': ')
  const room = MAX_WAIT_COLUMNS - times.length
  return `${verbose || both.length <= room ? both : clipText(detail || title, room, ellipsis)}${times}`
}
