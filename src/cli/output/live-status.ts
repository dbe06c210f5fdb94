// Builds the status line at the bottom of the terminal during a recovery. It shows the number of the current step, what
// kdr is doing, the time so far, and the time left. The time left is the estimate of the current task. Without an
// estimate, it is what remains of the RTO.
import { compact } from '../../collections.ts'
import type { RunEvent } from '../../engine/events.ts'
import { isHarmlessEffect } from '../../engine/task.ts'
import { formatDuration, type Instant, type Millis, minutes, seconds } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import type { Checklist } from './checklist.ts'
import type { RunEventOfType } from './run-messages.ts'
import { clipText, formatThousands, measureColumns, type TextStyle } from './text.ts'

/**
 * The text while a task is still finding out whether it has anything to do. Until then, the line does not name the
 * task.
 */
const LOOKING = 'looking at the cluster'

/** Formats a duration briefly: in whole seconds, and from 10 min on in whole minutes. */
export const formatRoughDuration = (length: Millis): string => {
  const unit = length < minutes(10) ? seconds(1) : minutes(1)
  return length < unit ? '0 s' : formatDuration(Math.floor(length / unit) * unit)
}

/**
 * Formats progress with the count first, because the end of the line may be cut off. A `detail` that already begins
 * with the count is returned unchanged.
 */
export const formatProgress = ({ detail, done, total, unit }: RunEventOfType<'step.progress'>): string => {
  if (done === null || total === null || detail.startsWith(`${done} of ${total} `)) return detail
  const count = compact([`${formatThousands(done)} of ${formatThousands(total)}`, unit]).join(' ')
  return detail === '' ? count : `${count}, ${detail}`
}

/** Follows the events of a run with `update`, and formats the current status line with `format`. */
export class LiveStatus {
  readonly #checklist: Checklist
  /** The title of the current numbered step. A run without such steps uses the title of its phase, or its own. */
  #phase = ''
  /** What the run is doing, or null if it has not begun or has ended. */
  #activity: { title: string; detail: string; since: Instant; endsAt: Instant | null } | null = null
  #rtoEndsAt: Instant | null = null
  /** Whether the recovery has been verified. The line then hides the RTO, until the run changes something again. */
  #isProved = false

  constructor(checklist: Checklist) {
    this.#checklist = checklist
  }

  /** Updates the status with an event. `now` is passed in, because a resumed run first replays an old event. */
  update(event: RunEvent, now: Instant): void {
    // `begin` starts a new activity with its own time. `show` changes the text, and lets the time run on.
    const begin = (title: string, detail: string): void => {
      this.#activity = { title, detail, since: now, endsAt: null }
    }
    const show = (key: string, detail: string, endsAt: Instant | null = null): void => {
      this.#activity = { title: this.#checklist.titleOf(key), detail, since: this.#activity?.since ?? now, endsAt }
    }
    switch (event.type) {
      case 'run.started':
        this.#rtoEndsAt = event.rtoTargetSeconds > 0 ? Date.parse(event.at) + seconds(event.rtoTargetSeconds) : null
        this.#phase = event.title
        begin(this.#phase, LOOKING)
        break
      case 'phase.started':
        this.#phase = event.title
        break
      case 'step.started':
      case 'failure.answered':
        this.#phase = this.#checklist.headings.current?.title ?? this.#phase
        begin(this.#phase, LOOKING)
        break
      case 'step.preview':
        if (event.routine !== true) show(event.key, '')
        break
      case 'gate.answered':
        begin(this.#checklist.titleOf(event.key), event.approved ? 'checking again that it is safe' : '')
        break
      case 'step.intent':
        if (!isHarmlessEffect(event.effect) && event.optional !== true) this.#isProved = false
        show(event.key, '')
        break
      case 'step.progress':
        show(
          event.key,
          formatProgress(event),
          event.remainingSeconds === null ? null : now + seconds(event.remainingSeconds),
        )
        break
      case 'step.settled':
        this.#isProved ||= event.proves === 'recovery'
        begin(this.#phase, LOOKING)
        break
      case 'run.finished':
        this.#activity = null
        break
      default:
    }
  }

  /** Returns the live line, or null if there is nothing to show. */
  format({ columns, unicode }: Terminal, style: TextStyle, now: Instant): string | null {
    if (this.#activity === null) return null
    const { title, detail, since, endsAt } = this.#activity
    const times = compact([formatRoughDuration(now - since), this.#formatTimeLeft(now, endsAt)]).join(', ')
    const label = compact([style.busy, this.#checklist.headings.current?.label]).join(' ')
    const room = columns - 1 - measureColumns(`${label}  (${times})`)
    const both = `${title}: ${detail}`
    // If title and detail do not both fit, show one of them whole instead of cutting both.
    const text = detail !== '' && measureColumns(both) <= room ? both : (detail !== LOOKING && detail) || title
    return `${label} ${clipText(text, room, unicode ? '…' : '...')} ${style.dim(`(${times})`)}`
  }

  #formatTimeLeft(now: Instant, endsAt: Instant | null): string | null {
    if (endsAt !== null && endsAt - now >= seconds(1)) return `about ${formatRoughDuration(endsAt - now)} left`
    if (this.#isProved || this.#rtoEndsAt === null) return null
    const left = this.#rtoEndsAt - now
    if (left < 0) return 'target missed'
    // Round down to whole minutes, except in the last minute.
    return `${formatRoughDuration(left < minutes(1) ? left : left - (left % minutes(1)))} to target`
  }
}
