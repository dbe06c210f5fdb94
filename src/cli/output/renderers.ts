// A renderer prints the events of a recovery. This file has three: one for a terminal, one for a log, and one for
// ndjson. The renderer for dry runs is in dry-run.ts.
//
// A terminal and a log get the same lines (see checklist.ts), and differ only in how they show progress. Renderers need
// not know whether a question is waiting, because screen.ts keeps the question below all other output.
import type { EventSink, RunEvent } from '../../engine/events.ts'
import type { RunResult } from '../../engine/interaction.ts'
import type { Runbook } from '../../engine/task/runbook.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import { formatInstant, type Instant, type Millis } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import { Checklist } from './checklist.ts'
import { LiveStatus } from './live-status.ts'
import { openLiveLine } from './progress.ts'
import { type TextStyle, wrapText } from './text.ts'
import { formatWait, WaitLog } from './wait-log.ts'

export interface RunRenderer {
  readonly sink: EventSink
  /** Takes in an event from before a resume, and prints nothing. */
  recall(event: RunEvent): void
  /** Prints a minor fact that is not an event, such as the cluster id. A terminal shows it only with -v. */
  note(text: string): void
  /** Shows what the failure means for Kafka's clients. */
  showImpact(text: string): void
  /** Returns the lines of the run's `ending`, below whatever must share the last screen with them. */
  formatLastScreen(ending: readonly string[]): readonly string[]
  close(): void
}

/** Returns a function that passes each event to all of `sinks`. */
export const combineSinks =
  (...sinks: readonly EventSink[]): EventSink =>
  (event: RunEvent) => {
    for (const sink of sinks) sink(event)
  }

export const SILENT_RENDERER: RunRenderer = {
  sink: () => {},
  recall: () => {},
  note: () => {},
  showImpact: () => {},
  formatLastScreen: (ending) => ending,
  close: () => {},
}

/** Writes every event as a line of JSON to standard output. docs/reference/json.md describes the events. */
export const createNdjsonRenderer = (terminal: Terminal): RunRenderer => {
  let first = true
  return {
    ...SILENT_RENDERER,
    sink: (event) => {
      // The first line always names the schema, also in a resumed run, which begins with another event.
      terminal.json(first && !('schema' in event) ? { schema: 'kdr/events/1', ...event } : event)
      first = false
    },
  }
}

interface LiveRendererOptions {
  readonly style: TextStyle
  readonly now: () => Instant
  readonly asks: boolean
}

/** Returns the renderer for a terminal, which prints the results of steps above a status line that it rewrites. */
export const createLiveRenderer = (terminal: Terminal, { style, now, asks }: LiveRendererOptions): RunRenderer => {
  const checklist = new Checklist({ columns: () => terminal.columns, style, verbose: terminal.verbose, asks })
  const status = new LiveStatus(checklist)
  const line = openLiveLine(terminal, () => status.format(terminal, style, now()))
  const sink = (event: RunEvent): void => {
    const lines = checklist.format(event)
    status.update(event, now())
    for (const text of lines) terminal.err(text)
    line.refresh()
  }
  return {
    ...SILENT_RENDERER,
    sink,
    recall: (event) => checklist.headings.follow(event),
    note: (text) => (terminal.verbose ? terminal.err(text) : undefined),
    showImpact: (text) => terminal.err(...wrapText(text, terminal.columns, 'Impact: ', '  ')),
    close: line.close,
  }
}

/** The width for wrapping in a log. It is so large that lines are never wrapped, which keeps them easy to grep. */
const LOG_LINE_COLUMNS = 10_000

/** These blanks are as wide as the time before the other lines of a log. */
const TIME_INDENT = ' '.repeat(9)

const WAIT_CHECK_INTERVAL_MS: Millis = 1000

/** The events that --quiet keeps. The start of a task prints nothing, but supplies the title for its failure. */
const QUIET_EVENTS: ReadonlySet<RunEvent['type']> = new Set(['step.started', 'guard.refused', 'step.failed'])

/**
 * Returns the renderer for output without a terminal. It prints a line with the time whenever a task's state changes,
 * and a heartbeat during long waits. With `--quiet`, it prints only failures and forced checks.
 */
export const createLogRenderer = (
  terminal: Terminal,
  style: TextStyle,
  { asks = false, now = Date.now }: Partial<Omit<LiveRendererOptions, 'style'>> = {},
): RunRenderer => {
  const { quiet, verbose } = terminal
  const checklist = new Checklist({ columns: () => LOG_LINE_COLUMNS, style, verbose, asks })
  const waits = new WaitLog()

  const print = (at: string, lines: readonly string[]): void => {
    for (const text of lines) if (text !== '') terminal.err(`${at.slice(11, 19)} ${text}`)
  }

  const printWait = (at: Instant): void => {
    const wait = waits.take(at)
    if (wait === null) return
    const { key, number } = wait.progress
    const lines = [`  ${style.busy} ${formatWait(wait, checklist.titleOf(key), { ellipsis: style.busy, verbose })}`]
    print(formatInstant(at), number === undefined ? lines : checklist.announce(key, lines))
  }
  // Some tasks report a wait only once, when it begins.
  const timer = setInterval(() => printWait(now()), WAIT_CHECK_INTERVAL_MS).unref()

  /** Returns the lines that only a log gets, because a terminal shows the same in its status line or question. */
  const formatLogOnly = (event: RunEvent): readonly string[] => {
    // Log each change before it begins. If kdr is killed, the log then shows what was under way.
    if (event.type === 'step.intent' && event.effect !== 'probe') return [`  ${style.busy} ${event.preview.sentence}`]
    // Log the hint of a failure here too. The run's ending repeats it, but on stdout, which may go to another file.
    return event.type === 'step.failed' && event.hint !== null && !asks ? checklist.indent(`hint: ${event.hint}`) : []
  }

  const sink = (event: RunEvent): void => {
    if (quiet && !QUIET_EVENTS.has(event.type)) return
    waits.follow(event)
    const lines = [...checklist.format(event), ...formatLogOnly(event)]
    print(event.at, lines)
    // The zone stands below the header. --quiet has none, so there it follows each failure.
    if (quiet ? lines.length > 0 : event.type === 'run.started') terminal.err(`${TIME_INDENT}Times are in UTC.`)
    if (event.type === 'step.progress') printWait(Date.parse(event.at))
  }

  const note = (text: string): void => {
    if (!quiet) terminal.err(`${TIME_INDENT}${text}`)
  }

  return {
    ...SILENT_RENDERER,
    sink,
    recall: (event) => checklist.headings.follow(event),
    note,
    showImpact: (text) => note(`Impact: ${text}`),
    close: () => clearInterval(timer),
  }
}

/** Output that a command adds to the result of its run. */
export interface RunResultReport {
  readonly sink: EventSink
  /** The document for `--output json`, based on the one that every run has. */
  json(run: Readonly<Record<string, unknown>>): unknown
  /** Lines for a person, printed before the result. */
  lines(): readonly string[]
  /** Wraps the runbook, to see what no event reports. */
  watch?<Options>(runbook: Runbook<Options>): Runbook<Options>
  /** Is called with the result of a real run. */
  end?(result: RunResult, ownSteps: readonly OwnStep[]): void
}
