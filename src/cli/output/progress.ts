// Shows the progress of long work. At a terminal, progress is one line that is rewritten in place. Without a terminal,
// kdr prints a line every 15 s, and with --quiet nothing. JSON progress for scripts is throttled here too.
//
// A worker is a kdr that runs in a pod of a Kubernetes Job. The kdr that started the Job reads its JSON progress.
import { compact } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { formatBytes, formatDuration, type Millis, seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import type { PinnedFooter } from '../screen.ts'
import type { Terminal } from '../terminal.ts'
import { clipText, formatThousands, printWrapped, type TextStyle } from './text.ts'

const BUSY_DELAY_MS: Millis = 1000
/** A shorter wait leaves no line. */
export const QUIET_WAIT_MS: Millis = 5000
export const LOG_INTERVAL_MS: Millis = 15_000

/** A busy line shows what kdr is doing when a command that usually answers at once takes longer. */
export interface BusyLine {
  update(doing: string): void
  close(): void
}

const REDRAW_INTERVAL_MS: Millis = 1000

/** Opens a last line that is rewritten once a second until it is closed. It is hidden while `text` returns null. */
export const openLiveLine = (terminal: Terminal, text: () => string | null): PinnedFooter => {
  const lines = (): readonly string[] => {
    const line = text()
    // One column shorter than the terminal, so that it never wraps.
    return line === null ? [] : [clipText(line, terminal.columns - 1, terminal.unicode ? '…' : '...')]
  }

  const { refresh, close } = terminal.pin({ isQuestion: false, lines, cursor: () => 0 })
  const timer = setInterval(refresh, REDRAW_INTERVAL_MS)
  timer.unref()

  return {
    refresh,
    close: () => {
      clearInterval(timer)
      close()
    },
  }
}

/** Opens a line that shows what kdr is doing, but only once the work has taken 1 s, or 5 s without a terminal. */
export const openBusyLine = (terminal: Terminal, style: TextStyle): BusyLine => {
  if (terminal.quiet) return { update: () => {}, close: () => {} }
  let doing = ''
  let isDelayOver = false
  const line = terminal.live
    ? openLiveLine(terminal, () => (isDelayOver && doing !== '' ? `${style.busy} ${doing}` : null))
    : null

  const show = (): void => {
    if (doing === '') return
    if (line === null) terminal.err(`${style.busy} ${doing}`)
    else line.refresh()
  }

  const onDue = (): void => {
    isDelayOver = true
    show()
    if (line === null) timer = setTimeout(onDue, LOG_INTERVAL_MS).unref()
  }
  let timer = setTimeout(onDue, line === null ? QUIET_WAIT_MS : BUSY_DELAY_MS).unref()

  return {
    update: (text) => {
      doing = text
      if (isDelayOver) line?.refresh()
    },
    close: () => {
      clearTimeout(timer)
      line?.close()
    },
  }
}

export interface TransferProgress {
  /** The current work, such as `reading orders-3`. */
  readonly doing: string
  readonly bytes: number
  readonly records: number | null
  /** The share that is done, 0 to 1; null if the total is not known. */
  readonly share: number | null
  /** Bytes a second and time left, if the caller has better figures than the average. */
  readonly rate?: number
  readonly remaining?: Millis | null
}

export interface TransferLine extends Pick<StatusLine, 'note' | 'close'> {
  update(progress: TransferProgress): void
}

/** The least progress and time from which kdr estimates the time left. An earlier estimate would be a guess. */
const MIN_FOR_ESTIMATE = { share: 0.02, elapsed: 3000 } as const

const estimateRemaining = (share: number | null, elapsed: Millis): Millis | null =>
  share === null || share < MIN_FOR_ESTIMATE.share || share >= 1 || elapsed < MIN_FOR_ESTIMATE.elapsed
    ? null
    : (elapsed * (1 - share)) / share

/** Formats the progress line: share, bytes, speed, time left and current work. */
export const formatTransferProgress = (
  { doing, bytes, records, share, rate, remaining }: TransferProgress,
  elapsed: Millis,
): string => {
  const left = remaining ?? estimateRemaining(share, elapsed)
  // Most important parts first: a narrow terminal cuts off the end.
  return compact([
    share !== null && `${Math.floor(Math.min(1, share) * 100)} %`,
    formatBytes(bytes),
    elapsed >= 1000 && `${formatBytes(rate ?? (bytes * 1000) / elapsed)}/s`,
    left !== null && `about ${formatDuration(left)} left`,
    doing,
    records !== null && `${formatThousands(records)} records`,
  ]).join(', ')
}

interface StatusLine {
  /** Tells the status line that its text has changed. */
  changed(): void
  /** Prints a line that stays on the screen. */
  note(text: Message): void
  close(): void
}

/**
 * Opens a status: one rewritten line at a terminal, and a line every 15 s elsewhere. `text` returns null as long as
 * there is nothing to say.
 */
export const openStatusLine = (terminal: Terminal, style: TextStyle, text: () => string | null): StatusLine => {
  if (terminal.quiet) return { changed: () => {}, note: () => {}, close: () => {} }
  const print = (line: Message): void => printWrapped(terminal, line)
  if (!terminal.live) {
    const timer = setInterval(() => {
      const line = text()
      if (line !== null) print(line)
    }, LOG_INTERVAL_MS)
    timer.unref()
    return { changed: () => {}, note: print, close: () => clearInterval(timer) }
  }

  // The line appears with the first change. From then on, its timer redraws it once a second.
  let hasChanged = false
  const line = openLiveLine(terminal, () => (hasChanged ? `${style.busy} ${text() ?? ''}` : null))
  return {
    changed: () => {
      if (hasChanged) return
      hasChanged = true
      line.refresh()
    },
    note: print,
    close: line.close,
  }
}

/** Opens the progress line of a transfer. It uses a monotonic clock, so that a changed system time does no harm. */
export const openTransferLine = (terminal: Terminal, style: TextStyle, monotonic: () => Millis): TransferLine => {
  const began = monotonic()
  let latest: TransferProgress | null = null
  const line = openStatusLine(terminal, style, () =>
    latest === null ? null : formatTransferProgress(latest, monotonic() - began),
  )
  return {
    update: (progress) => {
      latest = progress
      line.changed()
    },
    note: line.note,
    close: line.close,
  }
}

export const isJobWorker = (env: Invocation['env']): boolean => env['KDR_JOB'] !== undefined

const JSON_PROGRESS_INTERVAL_MS: Millis = seconds(0.5)
/** A worker reports less often, because people read its log too. */
const WORKER_PROGRESS_INTERVAL_MS: Millis = seconds(5)

/** Calls `report` with the first value, and then with the newest one when enough time has passed. */
export const throttleProgress = <T>(
  { env }: Pick<Invocation, 'env'>,
  monotonic: () => Millis,
  report: (value: T) => void,
): ((value: T) => void) => {
  const interval = isJobWorker(env) ? WORKER_PROGRESS_INTERVAL_MS : JSON_PROGRESS_INTERVAL_MS
  let lastReportAt = Number.NEGATIVE_INFINITY
  return (value) => {
    const now = monotonic()
    if (now - lastReportAt < interval) return
    lastReportAt = now
    report(value)
  }
}

const MAX_WORKERS_LISTED = 8

const toPercent = (share: number | null): number => Math.floor((share ?? 0) * 100)

/** Formats the progress of each worker. Returns an empty text for a single one. */
export const formatWorkerShares = (shares: readonly (number | null)[]): string => {
  const all = shares.map(toPercent)
  if (all.length === 1) return ''
  if (all.length <= MAX_WORKERS_LISTED) return `; workers at ${all.join(', ')} %`
  return `; ${all.length} workers at ${Math.min(...all)} to ${Math.max(...all)} %`
}
