// Renderers show the events of a run: live at a terminal, as a log, as the plan of a dry run, or as ndjson. A terminal
// and a log file get the same checklist lines; only the progress between them differs. A renderer stops rewriting
// lines while kdr asks a question.
import { compact } from '../../collections.ts'
import type { EventSink, RunEvent } from '../../engine/events.ts'
import { isHarmlessEffect } from '../../engine/step.ts'
import { getGuardName } from '../../model/guards.ts'
import type { Instant, Millis } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import { LiveLine } from './progress.ts'
import {
  formatDurationSeconds,
  formatGateSummary,
  formatPagingEvent,
  formatRtoClock,
  formatRtoUsage,
  formatRunObjectives,
  formatShortRtoClock,
  formatStepProgress,
  type RunEventOfType,
} from './run-messages.ts'
import { joinWithLimit, printLines, type TextStyle, wrapText } from './text.ts'

export interface RunRenderer {
  readonly sink: EventSink
  /** Called before a question: the renderer rewrites nothing until the next event. */
  yield(): void
  /** Shows a fact about the run that has no event. */
  note(text: string): void
  close(): void
}

export const combineSinks =
  (...sinks: readonly EventSink[]): EventSink =>
  (event: RunEvent) => {
    for (const sink of sinks) sink(event)
  }

/** Events that also come while a question waits, and that do not answer it. */
const isBackgroundEvent = ({ type }: RunEvent): boolean =>
  type === 'page.begun' || type === 'page.ended' || type === 'note'

/**
 * Holds RTO warnings back until the operator has answered: they would be written into the text that the operator types.
 */
const deferRtoWarnings = (asks: boolean, sink: EventSink): EventSink => {
  const held: RunEvent[] = []
  let isAsked = false
  return (event) => {
    if (event.type === 'rto.used' && isAsked) {
      held.push(event)
      return
    }
    if (isAsked && isBackgroundEvent(event)) return sink(event)
    isAsked = asks && (event.type === 'gate.asked' || event.type === 'step.failed')
    for (const each of held.splice(0)) sink(each)
    sink(event)
  }
}

export const SILENT_RENDERER: RunRenderer = { sink: () => {}, yield: () => {}, note: () => {}, close: () => {} }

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

type StepTitles = ReturnType<typeof createStepTitles>

/** Step titles by key: most events carry only the key. */
const createStepTitles = () => {
  const titles = new Map<string, string>()
  return {
    of: (key: string): string => titles.get(key) ?? key.replaceAll('-', ' '),
    note: (event: RunEvent): void => {
      if (event.type !== 'step.started') return
      // With the key of a forEach item, so that its steps can be told apart.
      titles.set(
        event.key,
        event.key === event.step ? event.title : `${event.title} ${event.key.slice(event.step.length)}`,
      )
    },
  }
}

interface ChecklistLayout {
  readonly columns: () => number
  readonly style: TextStyle
  readonly titles: StepTitles
  readonly verbose: boolean
  /**
   * kdr asks the operator, and the question already says what the step does: the preview then shows only the commands,
   * and only with -v.
   */
  readonly asks: boolean
}

const formatIndented = (layout: ChecklistLayout, text: string, indent = '      '): readonly string[] =>
  wrapText(text, layout.columns(), indent)

const formatItem = (layout: ChecklistLayout, text: string): readonly string[] =>
  wrapText(text, layout.columns(), '  ', '      ')

const formatEntry = (layout: ChecklistLayout, mark: string, title: string, rest: string): readonly string[] =>
  formatItem(layout, `${mark} ${title}${rest === '' ? '' : `  ${rest}`}`)

const formatPreview = (layout: ChecklistLayout, event: RunEventOfType<'step.preview'>): readonly string[] => {
  const { sentence, changes, commands } = event.preview
  const shell = commands.map((command) => layout.style.dim(`        $ ${command}`))
  if (layout.asks && !isHarmlessEffect(event.effect)) return layout.verbose ? shell : []
  return [
    ...formatIndented(layout, sentence),
    ...changes.flatMap((change) =>
      wrapText(`${layout.style.bullet} ${change}`, layout.columns(), '      ', '        '),
    ),
    // Commands are never wrapped, so that they can be copied.
    ...shell,
  ]
}

const formatGuardRefusal = (layout: ChecklistLayout, event: RunEventOfType<'guard.refused'>): readonly string[] => [
  ...formatIndented(
    layout,
    `${layout.style.red(`${getGuardName(event.guard)} ${event.forced ? 'is forced' : 'refuses'}`)}: ${event.because}`,
  ),
  ...(event.protects.length === 0 ? [] : formatIndented(layout, `protects ${joinWithLimit(event.protects)}`)),
]

/** The title of a step, above its preview. */
const formatStepHeading = (layout: ChecklistLayout, key: string): readonly string[] =>
  formatEntry(layout, layout.style.busy, layout.style.bold(layout.titles.of(key)), '')

const UNLABELLED_FAILURE_KINDS = new Set(['failed', 'deadline'])

const formatStepFailure = (layout: ChecklistLayout, event: RunEventOfType<'step.failed'>): readonly string[] => {
  const { red, bad } = layout.style
  const word = UNLABELLED_FAILURE_KINDS.has(event.kind) ? '' : `${event.kind}: `
  return [
    ...formatEntry(layout, red(bad), layout.titles.of(event.key), `${word}${event.why}`),
    ...(event.hint === null ? [] : formatIndented(layout, `next: ${event.hint}`)),
  ]
}

const formatRunHeader = (layout: ChecklistLayout, event: RunEventOfType<'run.started'>): readonly string[] =>
  compact([
    ...wrapText(
      layout.style.bold(`${event.title}${event.mode === 'dry-run' ? ' (dry run: nothing is changed)' : ''}`),
      layout.columns(),
      '',
      '  ',
    ),
    ...wrapText(`Cluster ${event.cluster} (${event.platform})`, layout.columns(), '', '  '),
    ...wrapText(formatRunObjectives(event), layout.columns(), '', '  '),
    event.mode !== 'dry-run' && `Run ${event.run}`,
  ])

/** The permanent lines of an event; none for progress, which only the live line shows. */
const formatChecklistEvent = (layout: ChecklistLayout, event: RunEvent): readonly string[] => {
  const { style, titles } = layout
  switch (event.type) {
    case 'run.started':
      return formatRunHeader(layout, event)
    case 'run.resumed':
      return compact([style.bold('Resumed'), event.reason !== null && `Reason: ${event.reason}`])
    case 'phase.started':
      return ['', style.bold(event.title)]
    case 'choice.made':
      return formatEntry(layout, style.none, event.title ?? event.choose, event.because)
    case 'choice.previewed':
      return formatItem(layout, `${event.title}: if ${event.when}`)
    case 'step.preview':
      return event.effect === 'read' && !layout.verbose ? [] : formatPreview(layout, event)
    case 'guard.refused':
      return formatGuardRefusal(layout, event)
    case 'gate.answered':
      if (event.by === 'grant') return formatIndented(layout, `granted by ${event.answer}`)
      return event.approved ? [] : formatIndented(layout, `declined: ${titles.of(event.key)}`)
    case 'step.settled':
      return formatEntry(
        layout,
        style.green(style.ok),
        titles.of(event.key),
        `${style.dim(formatDurationSeconds(event.seconds))}  ${event.detail}`,
      )
    case 'step.nothing':
      return formatEntry(layout, style.none, titles.of(event.key), `nothing to do: ${event.why}`)
    case 'step.failed':
      return formatStepFailure(layout, event)
    case 'step.skipped':
      return formatEntry(layout, style.yellow(style.warn), titles.of(event.key), `skipped: ${event.reason}`)
    case 'step.withheld':
      return formatWithheldStep(layout, event)
    case 'evidence.kept':
      return layout.verbose ? formatIndented(layout, `kept ${event.file}`) : []
    case 'note':
      return formatItem(layout, `${style.yellow('note:')} ${event.text}`)
    case 'page.begun':
      return layout.verbose ? formatIndented(layout, formatPagingEvent(event)) : []
    case 'page.ended':
      return formatItem(layout, `${event.delivered ? style.none : style.red(style.bad)} ${formatPagingEvent(event)}`)
    case 'rto.used':
      return formatItem(layout, (event.percent < 100 ? style.yellow : style.red)(formatRtoUsage(event)))
    default:
      return []
  }
}

const formatWithheldStep = (layout: ChecklistLayout, event: RunEventOfType<'step.withheld'>): readonly string[] => [
  ...(event.gate === null ? [] : formatIndented(layout, `kdr ${formatGateSummary(event.gate)}`)),
  ...formatIndented(
    layout,
    event.evaluated ? event.why : `NOT EVALUATED: ${event.why.replace(/^not evaluated: /, '')}`,
  ),
]

// The live renderer appends lines, and they stay. It rewrites only the last line, while a step reads or waits. It
// erases that line before a question, so that it never overwrites one.

interface ActiveStep {
  readonly key: string
  detail: string
}

const STEP_END_EVENTS: ReadonlySet<RunEvent['type']> = new Set([
  'step.settled',
  'step.nothing',
  'step.skipped',
  'step.failed',
  'run.finished',
])

interface LiveRendererOptions {
  readonly style: TextStyle
  readonly now: () => Instant
  readonly asks: boolean
}

export const createLiveRenderer = (terminal: Terminal, { style, now, asks }: LiveRendererOptions): RunRenderer => {
  const layout: ChecklistLayout = {
    columns: () => terminal.columns,
    style,
    titles: createStepTitles(),
    verbose: terminal.verbose,
    asks,
  }
  let began = now()
  let target: number | null = null
  let waiting: ActiveStep | null = null
  let headed: string | null = null
  let isAsked = false
  const line = new LiveLine(terminal, () => {
    if (waiting === null) return ''
    const clock = target === null ? '' : `${formatShortRtoClock(now() - began, target)}  `
    const title = headed === waiting.key ? '' : layout.titles.of(waiting.key)
    return `  ${style.busy} ${clock}${[title, waiting.detail].filter((text) => text !== '').join(': ')}`
  })
  const print = (lines: readonly string[]): void => {
    if (lines.length === 0) return
    line.erase()
    for (const text of lines) terminal.err(text)
  }
  const head = (event: RunEvent): void => {
    if (event.type !== 'step.preview' || event.effect === 'read' || headed === event.key) return
    headed = event.key
    print(formatStepHeading(layout, event.key))
  }
  const wait = (event: RunEvent): void => {
    if (event.type === 'step.started') waiting = { key: event.key, detail: '' }
    else if (event.type === 'step.progress')
      waiting = { key: waiting?.key ?? event.key, detail: formatStepProgress(event) }
    else if (event.type === 'gate.answered' && event.approved && waiting !== null)
      waiting.detail = 'checking once more that it is safe'
    else if (event.type === 'step.intent' && waiting !== null) waiting.detail = 'acting'
    else if (event.type === 'step.acted' && waiting !== null) waiting.detail = 'done, waiting for the effect'
    else if (STEP_END_EVENTS.has(event.type)) waiting = null
  }
  const sink = (event: RunEvent): void => {
    layout.titles.note(event)
    if (event.type === 'run.started') {
      began = Date.parse(event.at)
      target = event.rtoTargetSeconds
    }
    if (event.type === 'run.finished' || event.type === 'gate.asked') line.erase()
    head(event)
    print(formatChecklistEvent(layout, event))
    wait(event)
    if (!isBackgroundEvent(event)) isAsked = event.type === 'gate.asked'
    if (waiting !== null && !isAsked) line.draw()
  }
  const note = (text: string): void => {
    print([`  ${text}`])
    if (waiting !== null) line.draw()
  }
  return { sink: deferRtoWarnings(asks, sink), yield: () => line.erase(), note, close: () => line.end() }
}

/** So wide that a log line stays one line: grep works on lines. */
const LOG_LINE_COLUMNS = 10_000

const LOG_PROGRESS_INTERVAL_MS: Millis = 10_000

/**
 * Output without a terminal: a line with its time for each change of a step, and the heartbeat of long waits. With
 * `--quiet`, only refusals and failures.
 */
export const createLogRenderer = (terminal: Terminal, style: TextStyle, asks = false): RunRenderer => {
  const layout: ChecklistLayout = {
    columns: () => LOG_LINE_COLUMNS,
    style,
    titles: createStepTitles(),
    verbose: terminal.verbose,
    asks,
  }
  let started: { readonly at: number; readonly target: number } | null = null
  let lastProgress: { readonly key: string; readonly at: number } | null = null
  /** Counted progress changes with every poll. The log gets a line every 10 s. */
  const tooSoon = ({ key, at, done }: RunEventOfType<'step.progress'>): boolean => {
    const now = Date.parse(at)
    if (done !== null && lastProgress?.key === key && now - lastProgress.at < LOG_PROGRESS_INTERVAL_MS) return true
    lastProgress = { key, at: now }
    return false
  }
  const formatProgress = (event: RunEvent): readonly string[] => {
    if (event.type === 'step.progress') {
      if (tooSoon(event)) return []
      const clock = started === null ? '' : ` (${formatRtoClock(Date.parse(event.at) - started.at, started.target)})`
      return [`  ${style.busy} ${layout.titles.of(event.key)}: ${formatStepProgress(event)}${clock}`]
    }
    if (event.type === 'step.preview' && event.effect !== 'read') return formatStepHeading(layout, event.key)
    if (event.type === 'step.intent' && event.effect !== 'probe') return [`      now: ${event.preview.sentence}`]
    return []
  }
  const sink = (event: RunEvent): void => {
    layout.titles.note(event)
    if (event.type === 'run.started') started = { at: Date.parse(event.at), target: event.rtoTargetSeconds }
    if (terminal.quiet && event.type !== 'guard.refused' && event.type !== 'step.failed') return
    const time = event.at.slice(11, 19)
    for (const text of [...formatProgress(event), ...formatChecklistEvent(layout, event)])
      if (text !== '') terminal.err(`${time} ${text}`)
  }
  const note = (text: string): void => {
    if (!terminal.quiet) terminal.err(`         ${text}`)
  }
  return { sink: deferRtoWarnings(asks, sink), yield: () => {}, note, close: () => {} }
}

// The result of a dry run: the whole plan, numbered, on standard output, to read, keep and compare.

export const createDryRunRenderer = (terminal: Terminal, style: TextStyle): RunRenderer => {
  // Verbose, because a plan also shows the steps that only read.
  const layout: ChecklistLayout = {
    columns: () => terminal.columns,
    style,
    titles: createStepTitles(),
    verbose: true,
    asks: false,
  }
  let count = 0
  let assumes = false
  /** What the preview of the current step already says. */
  let previewed: readonly string[] = []
  /** Why the last step was not evaluated. A plan that is refused at its start would repeat that for every step. */
  let lastSkipReason: string | null = null
  const result = (text: string): readonly string[] => wrapText(text, terminal.columns, '      ')
  const lines = (event: RunEvent): readonly string[] => {
    switch (event.type) {
      case 'step.started':
        count += 1
        previewed = []
        return wrapText(
          `${count}. ${style.bold(layout.titles.of(event.key))} (${event.effect})`,
          terminal.columns,
          count < 10 ? '   ' : '  ',
          '      ',
        )
      case 'step.preview': {
        const first = event.projected && !assumes
        assumes ||= event.projected
        previewed = [event.preview.sentence, event.preview.changes.join('; ')]
        return [
          ...(first ? result('From here on, the plan assumes that the steps above work.') : []),
          ...formatChecklistEvent(layout, event),
        ]
      }
      case 'step.settled':
        return previewed.some((text) => text !== '' && (text.endsWith(event.detail) || event.detail.endsWith(text)))
          ? []
          : result(`${style.green('now:')} ${event.detail}`)
      case 'step.nothing':
        return result(`nothing to do: ${event.why}`)
      case 'step.withheld':
        if (!event.evaluated && event.gate === null && event.why === lastSkipReason)
          return result('NOT EVALUATED either')
        lastSkipReason = event.evaluated ? lastSkipReason : event.why
        return event.why === 'withheld'
          ? [...formatChecklistEvent(layout, { ...event, why: 'not done in a dry run' })]
          : formatChecklistEvent(layout, event)
      case 'step.failed':
        return [
          ...result(`${style.red(style.bad)} ${event.kind}: ${event.why}`),
          ...(event.hint === null ? [] : result(`next: ${event.hint}`)),
        ]
      default:
        return formatChecklistEvent(layout, event)
    }
  }
  const sink = (event: RunEvent): void => {
    layout.titles.note(event)
    printLines(terminal, lines(event))
  }
  return { sink, yield: () => {}, note: (text) => terminal.out(`      ${text}`), close: () => {} }
}
