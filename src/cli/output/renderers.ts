// Renderers show the events of a run: live at a terminal, as a log, as the plan of a dry run, or as ndjson. A terminal
// and a log file get the same checklist; only the progress between its lines differs. No renderer knows whether a
// question waits: the screen keeps it below everything that they print.
import { compact } from '../../collections.ts'
import type { EventSink, Gate, RunEvent } from '../../engine/events.ts'
import { type Instant, type Millis, plural } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import { Checklist } from './checklist.ts'
import { LiveStatus } from './live-status.ts'
import { openLiveLine } from './progress.ts'
import { formatPlan } from './question.ts'
import {
  formatGateSummary,
  formatRtoClock,
  formatStepProgress,
  type RunEventOfType,
  shortenRefusal,
} from './run-messages.ts'
import { printLines, type TextStyle, wrapText } from './text.ts'

export interface RunRenderer {
  readonly sink: EventSink
  /** Shows a fact about the run that has no event. */
  note(text: string): void
  close(): void
}

export const combineSinks =
  (...sinks: readonly EventSink[]): EventSink =>
  (event: RunEvent) => {
    for (const sink of sinks) sink(event)
  }

export const SILENT_RENDERER: RunRenderer = { sink: () => {}, note: () => {}, close: () => {} }

/** Writes every event as a line of JSON to standard output. docs/json.md describes the events. */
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

export const createLiveRenderer = (terminal: Terminal, { style, now, asks }: LiveRendererOptions): RunRenderer => {
  const checklist = new Checklist({ columns: () => terminal.columns, style, verbose: terminal.verbose, asks })
  const status = new LiveStatus((key) => checklist.titleOf(key))
  const line = openLiveLine(terminal, () => status.format(terminal, style, now()))
  const sink = (event: RunEvent): void => {
    const lines = checklist.format(event)
    status.update(event, now())
    for (const text of lines) terminal.err(text)
    line.refresh()
  }
  return { sink, note: (text) => terminal.err(text), close: line.close }
}

/** So wide that a log line stays one line: grep works on lines. */
const LOG_LINE_COLUMNS = 10_000

const LOG_PROGRESS_INTERVAL_MS: Millis = 10_000

/** The start of a step has no line, but its title. */
const QUIET_EVENTS: ReadonlySet<RunEvent['type']> = new Set(['step.started', 'guard.refused', 'step.failed'])

/**
 * Output without a terminal: a line with its time for each change of a step, and the heartbeat of long waits. With
 * `--quiet`, only failures and forced guards.
 */
export const createLogRenderer = (terminal: Terminal, style: TextStyle, asks = false): RunRenderer => {
  const { quiet, verbose } = terminal
  const checklist = new Checklist({ columns: () => LOG_LINE_COLUMNS, style, verbose, asks })
  let started: { readonly at: number; readonly target: number } | null = null
  let lastProgress: { readonly key: string; readonly at: number } | null = null
  /** Counted progress changes with every poll. The log gets a line every 10 s. */
  const tooSoon = ({ key, at, done }: RunEventOfType<'step.progress'>): boolean => {
    const now = Date.parse(at)
    if (done !== null && lastProgress?.key === key && now - lastProgress.at < LOG_PROGRESS_INTERVAL_MS) return true
    lastProgress = { key, at: now }
    return false
  }
  const formatLogOnly = (event: RunEvent): readonly string[] => {
    if (event.type === 'step.progress' && !tooSoon(event)) {
      const clock = started === null ? '' : ` (${formatRtoClock(Date.parse(event.at) - started.at, started.target)})`
      const text = `  ${style.busy} ${checklist.titleOf(event.key)}: ${formatStepProgress(event)}${clock}`
      return checklist.announce(event.key, [text])
    }
    if (event.type === 'step.intent' && event.effect !== 'probe') return [`      now: ${event.preview.sentence}`]
    // The ending may go to another file.
    return event.type === 'step.failed' && event.hint !== null && !asks ? checklist.indent(`next: ${event.hint}`) : []
  }
  const sink = (event: RunEvent): void => {
    if (event.type === 'run.started') started = { at: Date.parse(event.at), target: event.rtoTargetSeconds }
    if (quiet && !QUIET_EVENTS.has(event.type)) return
    const time = event.at.slice(11, 19)
    for (const text of [...checklist.format(event), ...formatLogOnly(event)])
      if (text !== '') terminal.err(`${time} ${text}`)
  }
  const note = (text: string): void => {
    if (!quiet) terminal.err(`         ${text}`)
  }
  return { sink, note, close: () => {} }
}

/** The result of a dry run: its steps, numbered, on standard output, to read, keep and compare. */
export const createDryRunRenderer = (terminal: Terminal, style: TextStyle): RunRenderer => {
  const { verbose } = terminal
  const checklist = new Checklist({ columns: () => terminal.columns, style, verbose, asks: false })
  const result = (text: string): readonly string[] => checklist.indent(text)
  let count = 0
  let assumes = false
  let unevaluated = 0
  const gates = new Map<string, Gate>()
  /** The current step. `previewed`: what its preview already says. */
  let step = { effect: '', isListed: false, previewed: [] as readonly string[] }
  /** A step gets its number with its first line. */
  const list = (key: string, lines: readonly string[]): readonly string[] => {
    if (step.isListed) return lines
    step.isListed = true
    count += 1
    const title = `${count}. ${style.bold(checklist.titleOf(key))} (${step.effect})`
    return checklist.announce(key, [
      ...wrapText(title, terminal.columns, count < 10 ? '   ' : '  ', '      '),
      ...lines,
    ])
  }
  const formatPreview = (event: RunEventOfType<'step.preview'>): readonly string[] => {
    const isFirstAssumption = event.projected && !assumes
    assumes ||= event.projected
    step.previewed = [event.preview.sentence, event.preview.changes.join('; ')]
    const assumption = isFirstAssumption ? result('From here on, the plan assumes that the steps above work.') : []
    return [...assumption, ...checklist.formatPreview(event)]
  }
  const formatWithheld = ({ gate, evaluated, why }: RunEventOfType<'step.withheld'>): readonly string[] => {
    if (!evaluated) return result(`NOT EVALUATED: ${why.replace(/^not evaluated: /, '')}`)
    const question = gate === null ? [] : result(`kdr ${formatGateSummary(gate)}`)
    return [...question, ...result(why === 'withheld' ? 'not done in a dry run' : why)]
  }
  /** null: the step is left out. */
  const formatStep = (event: Extract<RunEvent, { readonly key: string }>): readonly string[] | null => {
    const isQuiet = !verbose && !step.isListed
    switch (event.type) {
      case 'step.started':
        step = { effect: event.effect, isListed: false, previewed: [] }
        checklist.format(event)
        return null
      case 'step.preview':
        return isQuiet && event.routine === true ? null : formatPreview(event)
      case 'step.settled': {
        const { detail } = event
        if (isQuiet) return null
        const isSaid = step.previewed.some((text) => text !== '' && (text.endsWith(detail) || detail.endsWith(text)))
        return isSaid ? [] : result(`${style.green('now:')} ${detail}`)
      }
      case 'step.nothing':
        return isQuiet ? null : result(`nothing to do: ${event.why}`)
      case 'step.withheld':
        if (event.gate !== null) gates.set(event.key, event.gate)
        if (isQuiet && !event.evaluated) unevaluated += 1
        return isQuiet ? null : formatWithheld(event)
      case 'guard.refused':
        return checklist.formatRefusal(event)
      case 'step.failed':
        return [
          ...result(`${style.red(style.bad)} ${event.kind}: ${shortenRefusal(event.why)}`),
          ...(event.hint === null ? [] : result(`next: ${event.hint}`)),
        ]
      default:
        return null
    }
  }
  const format = (event: RunEvent): readonly string[] => {
    if (event.type === 'run.finished' && unevaluated > 0)
      return ['', `NOT EVALUATED: ${plural(unevaluated, 'later step')}, for lack of an earlier result; -v lists them`]
    if (event.type === 'plan.made') {
      const changes = event.changes.flatMap((change) =>
        compact([gates.get(change.key)]).map((gate) => ({ ...change, gate })),
      )
      return formatPlan({ terminal, style }, { ...event, changes, revision: 1 }).lines
    }
    if (!('key' in event)) return checklist.format(event)
    const lines = formatStep(event)
    return lines === null ? [] : list(event.key, lines)
  }
  return { sink: (event) => printLines(terminal, format(event)), note: (text) => terminal.out(text), close: () => {} }
}
