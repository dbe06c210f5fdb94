// Prints a dry run on standard output: every numbered step with what kdr has found and what it would do, and then the
// plan (the list of changes). The plan comes last, and is shortened so that it stays on the screen.
//
// Each statement about the cluster has one of three labels:
// - `now`: kdr has measured it.
// - `expected`: kdr predicts it for the time after the changes above it.
// - `assumed`: it belongs to a failure that --assume-failure has made up.
//
// The events call a task `step`. The event `step.withheld` reports a task that the dry run did not carry out.
import { compact } from '../../collections.ts'
import type { AskedGate, RunEvent } from '../../engine/events.ts'
import { getGuardName } from '../../model/guards.ts'
import { isOwnStepKey } from '../../model/own-steps.ts'
import { plural } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import { Checklist } from './checklist.ts'
import { openLiveLine } from './progress.ts'
import { formatPlan, MIN_PLAN_ROWS } from './question.ts'
import type { RunRenderer } from './renderers.ts'
import { formatGateSummary, type RunEventOfType, shortenRefusal } from './run-messages.ts'
import { countScreenRows, formatTimeNotes, printLines, type TextStyle, wrapText } from './text.ts'

type TaskEvent = Extract<RunEvent, { readonly key: string }>

const ASSUMPTION = 'From here on, the plan assumes that the steps above work.'

/** Turns the events of a dry run into the lines of its steps. */
class DryRunSteps {
  readonly #terminal: Terminal
  readonly #style: TextStyle
  readonly #checklist: Checklist
  readonly #assumesFailure: boolean
  /**
   * Whether an earlier task would have changed the cluster or has used a prediction. All later states are predictions.
   */
  #isProjected = false
  #hasAnnouncedAssumption = false
  /** The current task. `isListed` says whether a line has been printed for it. */
  #task = { effect: '', isListed: false, preview: null as RunEventOfType<'step.preview'> | null }
  #stepNumber = 0
  readonly #refusals = new Set<string>()
  /** What to say of each numbered step if none of its tasks gets a line. */
  readonly #remarks = new Map<number, string>()
  /**
   * The number of tasks that could not be evaluated and got no line, because they need the result of an earlier change.
   */
  unevaluated = 0

  constructor(terminal: Terminal, style: TextStyle, assumesFailure: boolean) {
    this.#terminal = terminal
    this.#style = style
    this.#checklist = new Checklist({
      columns: () => terminal.columns,
      style,
      verbose: terminal.verbose,
      asks: false,
      abridges: true,
      describeQuietStep: (number) => this.#remarks.get(number) ?? this.#describeNoChange(),
    })
    this.#assumesFailure = assumesFailure
  }

  format(event: RunEvent): readonly string[] {
    this.#checklist.learnCommands(event)
    if ('number' in event && event.number !== undefined) this.#passStepsBefore(event.number)
    if (!('key' in event)) return this.#checklist.format(event)
    if (event.type === 'step.started') this.#checklist.format(event)
    return this.#list(event.key, this.#formatTask(event))
  }

  /** Returns the remaining lines. Call it after the last event. */
  finish(hasReachedEnd: boolean): readonly string[] {
    const { headings } = this.#checklist
    if (hasReachedEnd) headings.enter(Number.POSITIVE_INFINITY)
    return this.#stepNumber === 0 ? [] : headings.take()
  }

  /** Formats what the operator would have to do first. It belongs above the plan, and to no step. */
  formatNeeds(event: RunEventOfType<'todo.foreseen'>): readonly string[] {
    return this.#checklist.formatUrgentNeeds(event)
  }

  formatHint(hint: string): readonly string[] {
    return this.#checklist.indent(`hint: ${hint}`)
  }

  /** A dry run goes on after a refusal, so a guard may refuse many tasks. Without -v, it gives its reason once. */
  #isRepeated(refusal: string): boolean {
    const isRepeated = this.#refusals.has(refusal)
    this.#refusals.add(refusal)
    return isRepeated && !this.#terminal.verbose
  }

  #describeNoChange(): string {
    return this.#isProjected ? 'no change expected' : 'no change'
  }

  #passStepsBefore(number: number): void {
    for (; this.#stepNumber < number; this.#stepNumber += 1)
      if (!this.#remarks.has(this.#stepNumber)) this.#remarks.set(this.#stepNumber, this.#describeNoChange())
  }

  /** Returns the lines of a task below any headings that are due. Before the first prediction, it adds `ASSUMPTION`. */
  #list(key: string, lines: readonly string[]): readonly string[] {
    if (lines.length === 0) return []
    const { effect, isListed, preview } = this.#task
    const isFirstAssumption = preview?.projected === true && !this.#hasAnnouncedAssumption
    this.#hasAnnouncedAssumption ||= isFirstAssumption
    this.#task.isListed = true

    const hasTitle = !isListed && (this.#terminal.verbose || isOwnStepKey(key))
    return [
      ...(isFirstAssumption ? wrapText(ASSUMPTION, this.#terminal.columns).map(this.#style.dim) : []),
      ...this.#checklist.announce(key, [
        ...(hasTitle ? this.#checklist.formatItem(`${this.#checklist.titleOf(key)} (${effect})`) : []),
        ...lines,
      ]),
    ]
  }

  /** Formats a line of the current task: as an item if it is the first one, and otherwise indented. */
  #formatLine(key: string, text: string): readonly string[] {
    const isFirst = !this.#task.isListed && !this.#terminal.verbose && !isOwnStepKey(key)
    return isFirst ? this.#checklist.formatItem(text) : this.#checklist.indent(text)
  }

  #formatDetails(details: readonly string[]): readonly string[] {
    return details.flatMap((text) => this.#checklist.indent(`${this.#style.bullet} ${text}`, '        '))
  }

  /** Puts the label `now`, `expected` or `assumed` before a statement. */
  #label(statement: string, isWarning = false): string {
    const text = isWarning ? `${this.#style.yellow(this.#style.warn)} ${statement}` : statement
    if (this.#task.preview?.projected ?? this.#isProjected) return `expected: ${text}`
    return this.#assumesFailure ? `assumed: ${text}` : `${this.#style.green('now:')} ${text}`
  }

  #formatTask(event: TaskEvent): readonly string[] {
    const { key } = event
    const { red, bad } = this.#style
    switch (event.type) {
      case 'step.started':
        this.#task = { effect: event.effect, isListed: false, preview: null }
        return []
      case 'step.preview':
        this.#task.preview = event
        this.#isProjected ||= event.projected
        return event.effect === 'read' ? [] : this.#formatAction(event)
      case 'step.settled':
        return this.#formatFinding(event)
      case 'step.nothing':
        this.#isProjected ||= event.projected === true
        if (event.warning)
          return this.#formatLine(key, this.#label(`${this.#checklist.titleOf(key)}: ${event.why}`, true))
        return this.#terminal.verbose ? this.#formatLine(key, `nothing to do; ${this.#label(event.why)}`) : []
      case 'step.withheld':
        return this.#formatWithheld(event)
      case 'guard.refused': {
        const guard = getGuardName(event.guard)
        if (event.undecided)
          return this.#checklist.indent(`NOT EVALUATED: the guard ${guard}, which runs before this change`)
        return !event.forced && this.#isRepeated(`${guard}: ${event.because} ${event.protects}`)
          ? this.#checklist.indent(`${red(`${guard} refuses`)}, as above`)
          : this.#checklist.formatRefusal(event)
      }
      case 'step.failed':
        if (event.kind === 'refused' && this.#isRepeated(event.why) && this.#task.isListed) return []
        return this.#formatLine(key, `${red(bad)} ${event.kind}: ${shortenRefusal(event.why)}`)
      default:
        return []
    }
  }

  /** Formats the change that a task would make. A probe, which tests with kdr's own objects, gets only its title. */
  #formatAction({ key, effect, preview }: RunEventOfType<'step.preview'>): readonly string[] {
    const { verbose } = this.#terminal
    const isPlainProbe = effect === 'probe' && !verbose && !isOwnStepKey(key)
    return [
      ...this.#formatLine(key, isPlainProbe ? this.#checklist.titleOf(key) : preview.sentence),
      ...this.#formatDetails(isPlainProbe && preview.routine ? [] : preview.changes),
      ...this.#checklist.formatCommands(preview.commands),
    ]
  }

  /** Formats the result of a task that only reads, with the label `now`, `expected` or `assumed`. */
  #formatFinding(event: RunEventOfType<'step.settled'>): readonly string[] {
    const { key, detail, brief, routine, warning } = event
    const { verbose } = this.#terminal
    if (routine === true && !verbose) return this.#checklist.formatUrgentNeeds(event)
    const { sentence = '', changes = [], commands = [] } = this.#task.preview?.preview ?? {}
    const isRepeated = changes.join('; ') === detail
    const details = this.#formatDetails(isRepeated ? [] : changes)
    if (!verbose)
      return [
        ...this.#formatLine(key, this.#label(brief ?? `${this.#checklist.titleOf(key)}: ${detail}`, warning)),
        ...details,
      ]

    const text = sentence.endsWith(detail) || detail.endsWith(sentence) ? detail : `${detail} (${sentence})`
    return [
      ...this.#formatLine(key, this.#label(text, warning)),
      ...details,
      ...this.#checklist.formatCommands(commands),
    ]
  }

  /** Formats a task that the dry run did not carry out. `gate` is the question that a real run would ask, if any. */
  #formatWithheld(event: RunEventOfType<'step.withheld'>): readonly string[] {
    const { key, gate, evaluated, why, routine } = event
    const { verbose } = this.#terminal
    const { preview } = this.#task
    // Without a preview, the task could not even work out what it would do.
    if (preview === null) {
      this.#remarks.set(this.#stepNumber, 'not evaluated')
      if (verbose) return this.#formatLine(key, `NOT EVALUATED: ${why}`)
      this.unevaluated += 1
      return []
    }

    // The preview of a change is already printed. From here on, the cluster's state is a prediction if it has a gate.
    if (preview.effect !== 'read' || gate !== null) {
      this.#isProjected ||= gate !== null
      return [...this.#formatGate(gate, preview), ...(verbose ? this.#checklist.indent('not done in a dry run') : [])]
    }

    // What remains is a task that would only wait or read.
    if (preview.routine && routine && !verbose) return []
    const { sentence, changes, commands } = preview.preview
    const state = routine && !verbose ? [] : this.#checklist.indent(this.#label(why))
    return [
      ...this.#formatLine(key, evaluated ? sentence : `NOT EVALUATED: ${sentence}`),
      ...this.#formatDetails(changes),
      ...(verbose ? this.#checklist.formatCommands(commands) : []),
      ...(evaluated ? state : []),
    ]
  }

  /** Formats the question that a real run would ask, and those of its lines that the task's preview has not shown. */
  #formatGate(gate: AskedGate | null, { preview }: RunEventOfType<'step.preview'>): readonly string[] {
    if (gate === null) return []
    const shown = new Set(preview.changes)
    const byPartition = this.#terminal.verbose ? (gate.details ?? []).map(({ text }) => text) : []
    return [
      ...this.#formatDetails([...byPartition, ...gate.text.slice(1).filter((line) => !shown.has(line))]),
      ...this.#checklist.indent(`kdr ${formatGateSummary(gate)}`),
    ]
  }
}

/** The rows for the shell's prompt, and for the last words of `kdr recover` without a scenario. */
const DRY_RUN_RESERVED_ROWS = 3

/** Returns the renderer that prints a dry run. `assumesFailure` is true with --assume-failure. */
export const createDryRunRenderer = (terminal: Terminal, style: TextStyle, assumesFailure = false): RunRenderer => {
  const steps = new DryRunSteps(terminal, style, assumesFailure)
  const needs: string[] = []
  let impact: readonly string[] = []
  let plan: RunEventOfType<'plan.made'> | null = null
  let hasReachedEnd = false
  let hasLastTaskFailed = false
  const gates = new Map<string, AskedGate>()
  const buffered: (readonly string[])[] = []
  /** The place of each hint in `buffered`. A hint is printed once, and not among the steps if the ending has it. */
  const hints = new Map<string | null, number>()
  let activity: string | null = null
  const live = terminal.live ? openLiveLine(terminal, () => activity && `${style.busy} ${activity}`) : null

  const formatFittedPlan = (rows: number): readonly string[] => {
    if (plan === null) return []
    const changes = plan.changes.flatMap((change) =>
      compact([gates.get(change.key)]).map((gate) => ({ ...change, gate })),
    )
    const limit = terminal.verbose ? Number.POSITIVE_INFINITY : Math.max(MIN_PLAN_ROWS, rows)
    return formatPlan({ terminal, style }, { ...plan, changes, revision: 1 }, limit, '-v').lines
  }
  const formatLastScreen: RunRenderer['formatLastScreen'] = (ending) => {
    const above = [
      ...formatTimeNotes(terminal),
      ...impact,
      ...(needs.length > 0 ? [style.bold('Before a real run:'), ...needs] : []),
    ]
    const taken = DRY_RUN_RESERVED_ROWS + countScreenRows([...above, ...ending].join('\n'), terminal.columns)
    const summary = [...above, ...formatFittedPlan(terminal.rows - taken)]
    return summary.length === 0 ? ending : ['', ...summary, ...ending]
  }

  let isPrinted = false
  /** Ends the output. Prints the buffered steps, so that an interrupted dry run still shows how far it got. */
  const close = (): void => {
    live?.close()
    const lines = isPrinted ? [] : [...buffered, steps.finish(hasReachedEnd)].flat()
    if (lines.length > 0) printLines(terminal, ['', ...lines])
    isPrinted = true
  }
  const sink = (event: RunEvent): void => {
    if (event.type === 'step.started') activity = event.title
    if ('key' in event) hasLastTaskFailed = event.type === 'step.failed'
    if (event.type === 'step.progress') activity = event.detail
    if (event.type === 'step.withheld' && event.gate !== null) gates.set(event.key, event.gate)

    if (event.type === 'run.started') printLines(terminal, steps.format(event))
    else if (event.type === 'todo.foreseen') needs.push(...steps.formatNeeds(event))
    else if (event.type === 'plan.made') plan = event
    else if (event.type !== 'run.finished') {
      buffered.push(steps.format(event))
      if (event.type === 'step.failed' && event.hint !== null && !hints.has(event.hint))
        hints.set(event.hint, buffered.push(steps.formatHint(event.hint)) - 1)
    } else {
      const repeatedHint = hints.get(event.hint)
      if (repeatedHint !== undefined) buffered.splice(repeatedHint, 1)
      hasReachedEnd = event.exitCode === 0 && !hasLastTaskFailed
      close()
      const later = plural(steps.unevaluated, 'later task')
      if (steps.unevaluated > 0)
        terminal.out('', `NOT EVALUATED: ${later}, for lack of an earlier result; -v lists them`)
    }
  }
  return {
    sink,
    recall: () => {},
    note: (text) => (terminal.verbose ? terminal.out(text) : undefined),
    showImpact: (text) => {
      impact = wrapText(text, terminal.columns, assumesFailure ? 'Assumed impact: ' : 'Impact: ', '  ')
    },
    formatLastScreen,
    close,
  }
}
