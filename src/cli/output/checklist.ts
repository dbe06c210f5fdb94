// The lines of a run that stay: at a terminal, in a log and in a dry run. Without -v they leave out the steps that had
// nothing to do, the checks that found nothing, and the headings above these.

import { compact } from '../../collections.ts'
import type { RunEvent } from '../../engine/events.ts'
import { isHarmlessEffect } from '../../engine/step.ts'
import { getGuardName } from '../../model/guards.ts'
import { isOwnStepKey } from '../../model/own-steps.ts'
import { formatFollowUp } from '../../model/verdict.ts'
import { isOvertakenMark } from '../../report/journal-summary.ts'
import {
  formatDurationSeconds,
  formatPagingEvent,
  formatRtoUsage,
  formatRunObjectives,
  type RunEventOfType,
  shortenRefusal,
} from './run-messages.ts'
import { joinWithLimit, type TextStyle, wrapText } from './text.ts'

export interface ChecklistOptions {
  readonly columns: () => number
  readonly style: TextStyle
  readonly verbose: boolean
  /** kdr asks the operator, and the question says what a change does. */
  readonly asks: boolean
}

/** A shorter time tells the reader nothing. */
const MIN_SHOWN_SECONDS = 1
/** Their reasons say it themselves. */
const UNLABELLED_FAILURE_KINDS = new Set(['failed', 'deadline', 'refused'])

/** Headings that wait for the first line below them. */
interface PendingHeadings {
  readonly phase: readonly string[]
  readonly choice: readonly string[]
}

export class Checklist {
  readonly #options: ChecklistOptions
  /** By key: most events carry only the key. */
  readonly #titles = new Map<string, string>()
  readonly #routine = new Set<string>()
  /** Steps that the reader knows of, and whose end is therefore always shown. */
  readonly #announced = new Set<string>()
  #headings: PendingHeadings = { phase: [], choice: [] }
  #lastResult = ''

  constructor(options: ChecklistOptions) {
    this.#options = options
  }

  titleOf(key: string): string {
    return this.#titles.get(key) ?? key.replaceAll('-', ' ')
  }

  /** Lines about a step, below the headings that are not shown yet. From now on, the step is not hidden. */
  announce(key: string, lines: readonly string[]): readonly string[] {
    this.#announced.add(key)
    return this.#belowHeadings(lines)
  }

  indent(text: string): readonly string[] {
    return wrapText(text, this.#options.columns(), '      ')
  }

  /** Call it with every event. Progress has no lines. */
  format(event: RunEvent): readonly string[] {
    const { style, verbose } = this.#options
    switch (event.type) {
      case 'run.started':
        return this.#formatHeader(event)
      case 'run.resumed':
        return compact([style.bold('Resumed'), event.reason !== null && `Reason: ${event.reason}`])
      case 'phase.started':
        return this.#holdHeadings({ phase: ['', style.bold(event.title)], choice: [] })
      case 'choice.made':
        return this.#holdChoice(`${style.none} ${event.title ?? event.choose}: ${event.because}`)
      case 'choice.previewed':
        return this.#holdChoice(`${event.title}: if ${event.when}`)
      case 'gate.asked':
        return this.#takeHeadings()
      case 'plan.made':
        for (const { key } of event.changes) this.#announced.add(key)
        return []
      case 'evidence.kept':
        return verbose ? this.indent(`kept ${event.file}`) : []
      case 'note':
        return this.#formatItem(`${style.yellow('note:')} ${event.text}`)
      case 'page.begun':
        return verbose ? this.indent(formatPagingEvent(event)) : []
      case 'page.ended':
        return this.#formatItem(`${event.delivered ? style.none : style.red(style.bad)} ${formatPagingEvent(event)}`)
      case 'rto.used':
        if (isOvertakenMark(event)) return []
        return this.#formatItem((event.percent < 100 ? style.yellow : style.red)(formatRtoUsage(event)))
      default:
        return 'key' in event ? this.#belowHeadings(this.#formatStepEvent(event)) : []
    }
  }

  /** The same for a line of a journal, which lacks the start and the preview of a step. */
  formatJournalled(line: RunEvent): readonly string[] {
    if (line.type === 'step.intent')
      return this.announce(line.key, this.#formatItem(`${this.#options.style.busy} ${line.preview.sentence}`))
    if (line.type === 'gate.asked') return this.announce(line.key, this.#formatItem(`? asks: ${line.gate.text[0]}`))
    if ((line.type === 'step.settled' || line.type === 'step.failed') && line.title)
      this.#titles.set(line.key, line.title)
    if (line.type === 'step.settled' && line.routine) this.#routine.add(line.key)
    return this.format(line)
  }

  /** What a step would do. Commands are never wrapped, so that they can be copied. */
  formatPreview({ preview }: RunEventOfType<'step.preview'>): readonly string[] {
    const { style, columns } = this.#options
    return [
      ...this.indent(preview.sentence),
      ...preview.changes.flatMap((change) => wrapText(`${style.bullet} ${change}`, columns(), '      ', '        ')),
      ...this.#formatCommands(preview.commands),
    ]
  }

  formatRefusal({ guard, forced, because, protects }: RunEventOfType<'guard.refused'>): readonly string[] {
    const verdict = this.#options.style.red(`${getGuardName(guard)} ${forced ? 'is forced' : 'refuses'}`)
    return [
      ...this.indent(`${verdict}: ${because}`),
      ...(protects.length === 0 ? [] : this.indent(`protects ${joinWithLimit(protects)}`)),
    ]
  }

  #formatStepEvent(event: Extract<RunEvent, { readonly key: string }>): readonly string[] {
    const { style, verbose } = this.#options
    const { key } = event
    switch (event.type) {
      case 'step.started':
        // With the key of a forEach item, so that its steps can be told apart.
        this.#titles.set(key, key === event.step ? event.title : `${event.title} ${key.slice(event.step.length)}`)
        return []
      case 'step.preview':
        return this.#formatLivePreview(event)
      case 'guard.refused':
        // The failure of the step follows, with the same words.
        return event.forced ? this.formatRefusal(event) : []
      case 'gate.answered':
        return event.by === 'grant' ? this.indent(event.approved ? `granted by ${event.answer}` : event.answer) : []
      case 'step.settled':
        return this.#formatResult(event)
      case 'step.nothing':
        if (event.declined) return this.#formatEntry(style.none, key, event.why)
        if (this.#announced.has(key)) return this.#formatEntry(style.none, key, `not needed: ${event.why}`)
        return verbose ? this.#formatEntry(style.none, key, `nothing to do: ${event.why}`) : []
      case 'step.failed':
        return this.#formatFailure(event)
      case 'step.skipped':
        return this.#formatEntry(style.yellow(style.warn), key, `skipped: ${event.reason}`)
      default:
        return []
    }
  }

  #formatLivePreview(event: RunEventOfType<'step.preview'>): readonly string[] {
    const { style, verbose, asks } = this.#options
    const { key, effect } = event
    if (event.routine === true) this.#routine.add(key)
    else this.#routine.delete(key)
    if (effect === 'read') return verbose ? this.formatPreview(event) : []
    this.#announced.add(key)
    if (effect === 'probe' && !verbose) return []
    if (asks && (!isHarmlessEffect(effect) || isOwnStepKey(key)))
      return verbose ? this.#formatCommands(event.preview.commands) : []
    return [...this.#formatItem(`${style.busy} ${style.bold(this.titleOf(key))}`), ...this.formatPreview(event)]
  }

  #formatResult({ key, detail, seconds, followUps = [] }: RunEventOfType<'step.settled'>): readonly string[] {
    const { style, verbose } = this.#options
    const result = `${this.titleOf(key)}: ${detail}`
    const isNews = isOwnStepKey(key) || (!this.#routine.has(key) && result !== this.#lastResult)
    if (!isNews && !verbose && !this.#announced.has(key)) return []
    this.#lastResult = result
    const time = verbose || seconds >= MIN_SHOWN_SECONDS ? ` ${style.dim(`(${formatDurationSeconds(seconds)})`)}` : ''
    // What clients need cannot wait for the ending of the run.
    const needs = followUps.flatMap((each) =>
      each.when === undefined
        ? []
        : wrapText(
            `${style.bullet} ${each.when === 'before-opening' ? 'now' : 'after the opening'}: ${formatFollowUp(each)}`,
            this.#options.columns(),
            '      ',
            '        ',
          ),
    )
    return [...this.#formatEntry(style.green(style.ok), key, `${detail}${time}`), ...needs]
  }

  /** Its hint comes with the question that follows, or with the ending. */
  #formatFailure({ key, kind, why, title }: RunEventOfType<'step.failed'>): readonly string[] {
    const { red, bad } = this.#options.style
    this.#announced.add(key)
    const reason = why.startsWith(`${title}: `) ? why.slice(`${title}: `.length) : why
    const label = UNLABELLED_FAILURE_KINDS.has(kind) ? '' : `${kind}: `
    return this.#formatEntry(red(bad), key, `${label}${this.#options.verbose ? reason : shortenRefusal(reason)}`)
  }

  #formatHeader(event: RunEventOfType<'run.started'>): readonly string[] {
    const { style, columns } = this.#options
    const isDryRun = event.mode === 'dry-run'
    return compact([
      style.bold(`${event.title} on ${event.cluster}${isDryRun ? ' (dry run: nothing is changed)' : ''}`),
      formatRunObjectives(event),
      !isDryRun && `Run ${event.run}`,
    ]).flatMap((line) => wrapText(line, columns(), '', '  '))
  }

  #formatCommands(commands: readonly string[]): readonly string[] {
    return commands.map((command) => this.#options.style.dim(`        $ ${command}`))
  }

  #formatItem(text: string): readonly string[] {
    return wrapText(text, this.#options.columns(), '  ', '      ')
  }

  #formatEntry(mark: string, key: string, result: string): readonly string[] {
    return this.#formatItem(`${mark} ${this.titleOf(key)}: ${result}`)
  }

  #holdChoice(text: string): readonly string[] {
    return this.#holdHeadings({ ...this.#headings, choice: this.#formatItem(text) })
  }

  #holdHeadings(headings: PendingHeadings): readonly string[] {
    this.#headings = headings
    return this.#options.verbose ? this.#takeHeadings() : []
  }

  #takeHeadings(): readonly string[] {
    const { phase, choice } = this.#headings
    this.#headings = { phase: [], choice: [] }
    return [...phase, ...choice]
  }

  #belowHeadings(lines: readonly string[]): readonly string[] {
    return lines.length === 0 ? [] : [...this.#takeHeadings(), ...lines]
  }
}
