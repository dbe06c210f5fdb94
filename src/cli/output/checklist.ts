// Turns the events of a recovery into the lines that stay on the screen or in a log, also for a dry run.
//
// The events named `step.*` are about tasks. Below the heading of a step, each change and each new result gets one
// line. A task can mark its result as routine, which hides it, or give a brief text, which replaces its title. With -v,
// everything is shown.

import { isDeepStrictEqual } from 'node:util'
import { compact } from '../../collections.ts'
import type { Gate, RunEvent } from '../../engine/events.ts'
import { isDestructiveEffect, isHarmlessEffect } from '../../engine/task.ts'
import { formatTaskTitle } from '../../engine/task-titles.ts'
import { getGuardName } from '../../model/guards.ts'
import { formatLocation } from '../../model/location.ts'
import { hasUnexpectedDoubt, sumLostRecords } from '../../model/loss.ts'
import { isOwnStepKey } from '../../model/own-steps.ts'
import { formatFollowUp, listUrgentNeeds, type TaskFindings } from '../../model/verdict.ts'
import { isOvertakenMark } from '../../report/journal-summary.ts'
import { plural } from '../../units.ts'
import { type HeadingOptions, Headings } from './headings.ts'
import { QUIET_WAIT_MS } from './progress.ts'
import { formatUrgentNeed, listGateLines } from './question.ts'
import {
  formatDurationSeconds,
  formatPagingEvent,
  formatRtoUsage,
  formatRunObjectives,
  type RunEventOfType,
  shortenRefusal,
} from './run-messages.ts'
import { type AdviceLayout, countScreenRows, joinWithLimit, wrapText } from './text.ts'

export interface ChecklistOptions extends HeadingOptions {
  readonly verbose: boolean
  /** Whether kdr asks the operator. The question then says what a change does, so the checklist need not. */
  readonly asks: boolean
}

const MAX_COMMAND_ROWS = 2
/** Durations below this are not shown. */
const MIN_SHOWN_SECONDS = 1
/** The kinds of failure that get no label, because their reasons already say what happened. */
const UNLABELLED_FAILURE_KINDS = new Set(['failed', 'deadline', 'refused'])

/** Whether a result says that records or other data are lost, or may be. */
const reportsLoss = ({
  effect,
  loss,
  lossSeconds,
  proves,
  shortfalls = [],
}: RunEventOfType<'step.settled'>): boolean => {
  if (effect === 'lose-data' || shortfalls.length > 0 || lossSeconds) return true
  if (loss === undefined) return false
  const isInDoubt = proves === null ? loss.doubts.length > 0 : hasUnexpectedDoubt(loss)
  return sumLostRecords(loss.partitions) > 0 || isInDoubt
}

/** Formats the events of one run. It keeps state, so each run needs its own instance. */
export class Checklist {
  readonly headings: Headings
  readonly #options: ChecklistOptions
  /** The titles of the tasks by key, because most events carry only the key. */
  readonly #titles = new Map<string, string>()
  /** The keys of the tasks whose preview was marked as routine. */
  readonly #routine = new Set<string>()
  /** The keys of the tasks that have already appeared on the screen. The result of such a task is always shown. */
  readonly #commands = new Set<string>()
  readonly #announced = new Set<string>()
  /** The keys of the tasks whose change loses data. It may do so only for this target, or because a guard is forced. */
  readonly #losing = new Set<string>()
  /** The most recent gate. If flags or a drill answer it, no question appears, so the checklist shows its text. */
  #gate: Gate | null = null
  /** The sentence with which the plan (the list of upcoming changes) describes each task, by the task's key. */
  readonly #planned = new Map<string, string>()
  /** The urgent follow-ups that `formatUrgentNeeds` has returned. */
  readonly #shownNeeds = new Set<string>()
  /** The text of the last printed result. A task that only repeats it gets no line. */
  #lastResult = ''
  /** The `Where:` lines of the header, as long as no other event has followed it. A resume does not repeat them. */
  #headerLocations: readonly string[] = []

  constructor(options: ChecklistOptions) {
    this.#options = options
    this.headings = new Headings(options)
  }

  titleOf(key: string): string {
    return this.#titles.get(key) ?? key.replace(/\[.*/, '').replaceAll('-', ' ')
  }

  /** Returns `lines`, preceded by any headings that are not shown yet. Also remembers that the task has been shown. */
  announce(key: string, lines: readonly string[]): readonly string[] {
    this.#announced.add(key)
    return this.#belowHeadings(lines)
  }

  indent(text: string, hang = '      '): readonly string[] {
    return wrapText(text, this.#layout, '      ', hang)
  }

  /** Remembers the commands in the texts of an event. Call it before any of them is formatted. */
  learnCommands({ lines = [] }: RunEvent): void {
    for (const line of lines) this.#commands.add(line)
  }

  get #layout(): AdviceLayout {
    return { columns: this.#options.columns(), selection: { spelt: this.#commands } }
  }

  #follow(event: RunEvent): void {
    this.learnCommands(event)
    this.headings.follow(event)
    if (event.type === 'step.intent' && event.effect === 'lose-data') this.#losing.add(event.key)
  }

  /** Returns the lines to print for an event, which may be none. Call it with every event, in order. */
  format(event: RunEvent): readonly string[] {
    const { style, verbose } = this.#options
    this.#follow(event)
    const locationsAbove = this.#headerLocations
    this.#headerLocations = event.type === 'run.started' ? this.#formatLocations(event) : []
    switch (event.type) {
      case 'run.started':
        return this.#formatHeader(event)
      case 'run.resumed':
        return compact([
          style.bold('Resumed'),
          ...(isDeepStrictEqual(this.#formatLocations(event), locationsAbove) ? [] : this.#formatLocations(event)),
          event.reason !== null && `Reason: ${event.reason}`,
        ])
      case 'phase.started':
        return []
      case 'choice.made':
        if (event.routine === true && !verbose) return []
        return this.#holdChoice(`${style.none} ${event.title ?? event.choose}: ${event.because}`)
      case 'choice.previewed':
        return this.#holdChoice(`${event.title}: if ${event.when}`)
      case 'gate.asked':
        this.#gate = event.gate
        return this.headings.take()
      case 'step.progress':
        return this.#formatWaitHeading(event)
      case 'run.finished':
        return this.headings.take()
      case 'todo.foreseen':
        return this.#belowHeadings(this.formatUrgentNeeds(event))
      case 'plan.made':
        for (const { key, sentence } of event.changes) {
          this.#announced.add(key)
          this.#planned.set(key, sentence)
        }
        return []
      case 'evidence.kept':
        return verbose ? this.indent(`kept ${event.file}`) : []
      case 'note':
        return event.routine && !verbose
          ? []
          : this.#belowHeadings(this.formatItem(`${style.yellow('note:')} ${event.text}`))
      case 'page.begun':
        return verbose ? this.indent(formatPagingEvent(event)) : []
      case 'page.ended':
        return this.formatItem(`${event.delivered ? style.none : style.red(style.bad)} ${formatPagingEvent(event)}`)
      case 'rto.used':
        if (isOvertakenMark(event)) return []
        return this.formatItem((event.percent < 100 ? style.yellow : style.red)(formatRtoUsage(event)))
      default:
        return 'key' in event ? this.#belowHeadings(this.#formatStepEvent(event)) : []
    }
  }

  /**
   * Returns the lines for an event that was read from a journal. Journals do not record the start and the preview of a
   * task, so this takes titles and descriptions from the other events.
   */
  formatJournalled(line: RunEvent): readonly string[] {
    this.#follow(line)
    if ('key' in line && line.title) this.#titles.set(line.key, formatTaskTitle(line.title, line))
    if (line.type === 'step.intent' && (line.effect !== 'probe' || this.#options.verbose))
      return this.announce(line.key, this.formatItem(`${this.#options.style.busy} ${line.preview.sentence}`))
    if (line.type === 'gate.asked') return this.announce(line.key, this.formatItem(`? asks: ${line.gate.text[0]}`))
    return this.format(line)
  }

  /** Formats what a task would do. Commands are never wrapped, so that they can be copied. */
  formatPreview({ preview }: RunEventOfType<'step.preview'>): readonly string[] {
    const { style } = this.#options
    return [
      ...this.indent(preview.sentence),
      ...preview.changes.flatMap((change) => this.indent(`${style.bullet} ${change}`, '        ')),
      ...this.formatCommands(preview.commands),
    ]
  }

  /**
   * Formats what the operator must do before a restored topic is opened to clients. It returns each item only once.
   * A task whose result is shown, as with --first or -v, lists its items again.
   */
  formatUrgentNeeds({ followUps }: TaskFindings): readonly string[] {
    const { style } = this.#options
    const texts = listUrgentNeeds(followUps).map((each) => formatFollowUp(each))
    const fresh = texts.filter((text) => !this.#shownNeeds.has(text))
    for (const text of fresh) this.#shownNeeds.add(text)
    return fresh.flatMap((text) => formatUrgentNeed(text, style, this.#layout))
  }

  formatRefusal({ guard, forced, because, protects }: RunEventOfType<'guard.refused'>): readonly string[] {
    const verdict = this.#options.style.red(`${getGuardName(guard)} ${forced ? 'is forced' : 'refuses'}`)
    return [
      ...this.indent(`${verdict}: ${because}`),
      ...(protects.length === 0 ? [] : this.indent(`protects ${joinWithLimit(protects)}`)),
    ]
  }

  /** Gives a long wait its heading, below which its result will stand. Progress of a hidden rehearsal has no number. */
  #formatWaitHeading({ key, number, elapsedSeconds }: RunEventOfType<'step.progress'>): readonly string[] {
    const lines = number === undefined || elapsedSeconds * 1000 < QUIET_WAIT_MS ? [] : this.headings.take()
    return lines.length === 0 ? [] : this.announce(key, lines)
  }

  #formatStepEvent(event: Extract<RunEvent, { readonly key: string }>): readonly string[] {
    const { style, verbose } = this.#options
    const { key } = event
    switch (event.type) {
      case 'step.started':
        this.#titles.set(key, formatTaskTitle(event.title, event))
        return []
      case 'step.preview':
        return this.#formatLivePreview(event)
      case 'guard.refused':
        // A safety check that was not forced makes the task fail. That failure is printed next, with the same reason.
        return event.forced ? this.formatRefusal(event) : []
      case 'gate.answered':
        return this.#formatAnswer(event)
      case 'step.settled':
        return this.#formatResult(event)
      case 'step.nothing':
        if (event.warning) return this.#formatEntry(style.yellow(style.warn), key, event.why)
        if (event.declined) return this.#formatEntry(style.none, key, event.why)
        if (this.#announced.has(key))
          return this.formatItem(
            `${style.none} ${this.#planned.get(key) ?? this.titleOf(key)}: not needed: ${event.why}`,
          )
        return verbose ? this.#formatEntry(style.none, key, `nothing to do: ${event.why}`) : []
      case 'step.failed':
        return this.#formatFailure(event)
      case 'step.skipped':
        return this.#formatEntry(style.yellow(style.warn), key, `skipped: ${event.reason}`)
      default:
        return []
    }
  }

  /** Formats what a task is about to do, in a real run. */
  #formatLivePreview(event: RunEventOfType<'step.preview'>): readonly string[] {
    const { style, verbose, asks } = this.#options
    const { key, effect } = event
    if (event.routine === true) this.#routine.add(key)
    else this.#routine.delete(key)
    if (effect === 'read') return verbose ? this.formatPreview(event) : []
    // A probe is a test that changes only kdr's own objects, such as its test topic.
    if (effect === 'probe' && !verbose) return []

    this.#announced.add(key)
    // A gate shows the change itself, so the preview is left out. With -v, the checklist adds what the gate lacks.
    const hasGate = !isHarmlessEffect(effect)
    if (asks && (hasGate || isOwnStepKey(key))) return verbose ? this.formatCommands(event.preview.commands) : []
    if (hasGate && !verbose) return []
    return [...this.formatItem(`${style.busy} ${style.bold(this.titleOf(key))}`), ...this.formatPreview(event)]
  }

  /** Formats the answer to a gate. If the operator saw no question, this also shows the gate's risks and losses. */
  #formatAnswer({ by, approved, answer }: RunEventOfType<'gate.answered'>): readonly string[] {
    const { style, verbose, asks } = this.#options
    const gate = this.#gate
    // A gate with more than one line lists risks or losses below its first sentence.
    const isRisky = gate !== null && (isDestructiveEffect(gate.effect) || listGateLines(gate, false).length > 1)
    const [first, ...more] = isRisky && (by === 'drill' || !asks) ? listGateLines(gate, verbose) : []
    return [
      ...(first === undefined ? [] : this.formatItem(`${style.yellow(style.warn)} ${first}`)),
      ...more.flatMap((text) => this.indent(text, '        ')),
      // `grant` means that flags such as --allow have answered the gate.
      ...(by === 'grant' && (verbose || !approved || (gate !== null && isDestructiveEffect(gate.effect)))
        ? this.indent(approved ? `granted by ${answer}` : answer)
        : []),
    ]
  }

  /**
   * Formats the result of a task. Without -v, it leaves out routine and repeated results of tasks that change nothing.
   */
  #formatResult(event: RunEventOfType<'step.settled'>): readonly string[] {
    const { key, effect, detail, brief, seconds, proves, shortfalls = [], followUps = [] } = event
    const { style, verbose } = this.#options
    const fullText = `${this.titleOf(key)}: ${detail}`
    const isRoutine = (event.routine ?? this.#routine.has(key)) && shortfalls.length === 0
    const isNews = isOwnStepKey(key) || !isHarmlessEffect(effect) || (!isRoutine && fullText !== this.#lastResult)
    if (!isNews && !event.warning && !verbose && !this.#announced.has(key)) return this.formatUrgentNeeds(event)
    this.#lastResult = fullText

    // A task that only reads may have found something bad, so its result gets a bullet instead of a tick.
    const isFinding = !verbose && effect === 'read' && proves === null
    const usualMark = isFinding ? style.bullet : style.green(style.ok)
    const mark = event.warning || reportsLoss(event) || this.#losing.has(key) ? style.yellow(style.warn) : usualMark
    const isTimed = verbose || (seconds >= MIN_SHOWN_SECONDS && (brief === undefined || !isHarmlessEffect(effect)))
    const time = isTimed ? ` ${style.dim(`(${formatDurationSeconds(seconds)})`)}` : ''
    // Show at once what the operator must do for the clients, because it cannot wait until the run ends.
    const needs = followUps.flatMap((each) =>
      each.when === undefined
        ? []
        : this.indent(
            `${style.bullet} ${each.when === 'before-opening' ? 'now' : 'after the opening'}: ${formatFollowUp(each)}`,
            '        ',
          ),
    )
    return [...this.formatItem(`${mark} ${verbose ? fullText : (brief ?? fullText)}${time}`), ...needs]
  }

  /** Formats a failed task. Its hint is printed later, with the question that follows or at the end of the run. */
  #formatFailure({ key, kind, why, title }: RunEventOfType<'step.failed'>): readonly string[] {
    const { red, bad } = this.#options.style
    this.#announced.add(key)
    const reason = why.startsWith(`${title}: `) ? why.slice(`${title}: `.length) : why
    const label = UNLABELLED_FAILURE_KINDS.has(kind) ? '' : `${kind}: `
    return this.#formatEntry(red(bad), key, `${label}${this.#options.verbose ? reason : shortenRefusal(reason)}`)
  }

  #formatHeader(event: RunEventOfType<'run.started'>): readonly string[] {
    const { style, columns, verbose } = this.#options
    const isDryRun = event.mode === 'dry-run'
    const objectives = formatRunObjectives(event, verbose)
    const withObjectives = isDryRun ? `Targets: ${objectives}` : `Run ${event.run} (${objectives})`
    const lines = [
      style.bold(`${event.title} on ${event.cluster}${isDryRun ? ' (dry run: nothing is changed)' : ''}`),
      ...compact([event.rtoTargetSeconds > 0 ? withObjectives : !isDryRun && `Run ${event.run}`]),
    ]
    return [...lines.flatMap((line) => wrapText(line, columns(), '', '  ')), ...this.#formatLocations(event)]
  }

  /** Says where the run acts. A resume may use another context than the start did. */
  #formatLocations({ location, pairLocations }: RunEventOfType<'run.started' | 'run.resumed'>): readonly string[] {
    const places = pairLocations
      ? Object.entries(pairLocations).map(([cluster, each]) => `${cluster} in ${formatLocation(each)}`)
      : compact([location && formatLocation(location)])
    return places.flatMap((place) => wrapText(`Where: ${place}`, this.#options.columns(), '', '  '))
  }

  /** A long command is left out without -v. It is never cut, because a part of it could be pasted and run. */
  formatCommands(commands: readonly string[]): readonly string[] {
    const { style, columns, verbose } = this.#options
    const lines = commands.map((command) => `        $ ${command}`)
    const shown = lines.filter((line) => verbose || countScreenRows(line, columns()) <= MAX_COMMAND_ROWS)
    const hidden = lines.length - shown.length
    return compact([...shown, hidden > 0 && `        (-v shows ${plural(hidden, 'long command')})`]).map(style.dim)
  }

  formatItem(text: string): readonly string[] {
    return wrapText(text, this.#layout, '  ', '      ')
  }

  #formatEntry(mark: string, key: string, result: string): readonly string[] {
    return this.formatItem(`${mark} ${this.titleOf(key)}: ${result}`)
  }

  /** Keeps the line about a choice back until its step has something to show. With -v, it is printed at once. */
  #holdChoice(text: string): readonly string[] {
    this.headings.holdChoice(this.formatItem(text))
    return this.#options.verbose ? this.headings.take() : []
  }

  #belowHeadings(lines: readonly string[]): readonly string[] {
    return lines.length === 0 ? [] : [...this.headings.take(), ...lines]
  }
}
