// Tracks the headings in the output of a recovery: `[3/7] Start the broker` for each numbered step, and a line that
// says which branch the run has taken where it had a choice.
//
// A heading is printed once its step has something to show. Any other step gets a remark that says what became of it,
// and neighbours with the same remark share a line. Journals of older releases have no numbered steps. They get the
// titles of their phases instead.
import type { RunEvent } from '../../engine/events.ts'
import { isHarmlessEffect } from '../../engine/task.ts'
import type { RunEventOfType } from './run-messages.ts'
import { clipText, type TextStyle } from './text.ts'

/** Formats the number of a step as `[3/7]`. */
export const formatStepNumber = (number: number, total: number): string => `[${number}/${total}]`

type Outline = NonNullable<RunEventOfType<'run.started'>['outline']>

export interface HeadingOptions {
  readonly style: TextStyle
  readonly columns: () => number
  /** Says what became of a step that has shown nothing, instead of the remark that its events give. */
  readonly describeQuietStep?: (number: number) => string
  /** Whether neighbours share a line even if not all of their titles fit into it. */
  readonly abridges?: boolean
}

const MAX_SHARED_LINE_COLUMNS = 110

/**
 * The remarks for a step that has shown nothing. Of those that apply to it, the last one is printed.
 * - `skipped`: this run had no task for it.
 * - `not needed`: its tasks have looked, and found no work.
 * - `passed`: one of its tasks was the check or the wait that the step is about, and it found nothing wrong.
 * - `done earlier`: the same run did it before it was resumed.
 */
const REMARKS = ['skipped', 'not needed', 'passed', 'done earlier'] as const
type Remark = (typeof REMARKS)[number]

/** Formats neighbouring steps as one line, such as `[3-4/7] Stop the broker; Check its disks: not needed`. */
const formatQuietSteps = (
  steps: Outline,
  total: number,
  remark: string,
  options: HeadingOptions,
): readonly string[] => {
  const { style, columns, abridges = false } = options
  const numbers = `[${steps[0]?.number}${steps.length > 1 ? `-${steps.at(-1)?.number}` : ''}/${total}]`
  const room = Math.min(columns(), MAX_SHARED_LINE_COLUMNS) - `${numbers} : ${remark}`.length
  const titles = steps.map(({ title }) => title)
  if (!abridges && steps.length > 1 && titles.join('; ').length > room)
    return steps.flatMap((step) => formatQuietSteps([step], total, remark, options))
  const lists = titles.map(
    (_, hidden) => `${titles.slice(0, titles.length - hidden).join('; ')}${hidden === 0 ? '' : `, and ${hidden} more`}`,
  )
  const list = lists.find(({ length }) => length <= room) ?? clipText(titles.join('; '), room, style.busy)
  return [style.dim(`${numbers} ${list}: ${remark}`)]
}

/** Follows the events of a run, and hands out each heading once, when `take` is called. */
export class Headings {
  readonly #options: HeadingOptions
  #outline: Outline = []
  /** The number of the step that the run is in. `#shown` is that of the last heading that was printed. */
  #current: number | null = null
  #shown: number | null = null
  /** The lines of a phase's title that are not printed yet. `#choice` has those about the branch. */
  #phase: readonly string[] = []
  #choice: readonly string[] = []
  /** The remarks by the numbers of their steps. `#finished` has the steps that had more to report than no work. */
  readonly #remarks = new Map<number, Remark>()
  readonly #finished = new Set<number>()

  constructor(options: HeadingOptions) {
    this.#options = options
  }

  /** The numbered step that the run is in, or null if it has none or has not reached the first. */
  get current(): { readonly label: string; readonly title: string } | null {
    const step = this.#outline.find(({ number }) => number === this.#current)
    return step ? { label: formatStepNumber(step.number, this.#outline.length), title: step.title } : null
  }

  /** Tracks the current step. It must be called with every event. */
  follow(event: RunEvent): void {
    this.#updateRemarks(event)
    if (event.type === 'run.started' || event.type === 'run.resumed') {
      this.#outline = event.outline ?? []
      this.#current = null
      this.#shown = null
    }
    if (event.type === 'phase.started') {
      this.#phase = this.#outline.length === 0 ? ['', this.#options.style.bold(event.title)] : []
      this.#choice = []
    }
    if ('number' in event && event.number !== undefined) this.enter(event.number)
    // A run that has reached its end has passed all steps, also those for which it had no task.
    if (event.type === 'run.finished') {
      this.#phase = []
      if (this.#current !== null) this.enter(event.stoppedAt?.number ?? this.#outline.length + 1)
    }
  }

  #updateRemarks(event: RunEvent): void {
    const raise = (number: number, remark: Remark): void => {
      if (REMARKS.indexOf(remark) > REMARKS.indexOf(this.#getRemark(number))) this.#remarks.set(number, remark)
    }
    if (event.type === 'run.resumed') for (const number of this.#finished) raise(number, 'done earlier')
    if ((event.type !== 'step.settled' && event.type !== 'step.nothing') || event.number === undefined) return
    raise(event.number, event.type === 'step.settled' && event.passed ? 'passed' : 'not needed')
    if (event.type === 'step.settled' && (event.passed || event.routine !== true || !isHarmlessEffect(event.effect)))
      this.#finished.add(event.number)
  }

  #getRemark(number: number): Remark {
    return this.#remarks.get(number) ?? 'skipped'
  }

  enter(number: number): void {
    if (number !== this.#current) this.#choice = []
    this.#current = number
  }

  /** Keeps the lines about the branch until the next `take`. They are dropped if the step shows nothing. */
  holdChoice(lines: readonly string[]): void {
    this.#choice = lines
  }

  /** Formats the steps that the run has passed since the last heading. One that people must do gets a reminder. */
  #formatPassedSteps(): readonly string[] {
    const { style, describeQuietStep = (number) => this.#getRemark(number) } = this.#options
    const passed = this.#outline.filter(({ number }) => number > (this.#shown ?? 0) && number < (this.#current ?? 0))
    const remarks = passed.map(({ number, byHand }) => (byHand ? null : describeQuietStep(number)))
    return passed.flatMap((step, at) => {
      const remark = remarks[at] ?? null
      if (step.byHand)
        return [this.#formatHeading(step), `  ${style.yellow(style.warn)} do this by hand: kdr cannot do it for you`]
      if (remark === null || remark === remarks[at + 1]) return []
      const first = remarks.slice(0, at).findLastIndex((each) => each !== remark) + 1
      return formatQuietSteps(passed.slice(first, at + 1), this.#outline.length, remark, this.#options)
    })
  }

  #formatHeading({ number, title }: Outline[number]): string {
    return this.#options.style.bold(`${formatStepNumber(number, this.#outline.length)} ${title}`)
  }

  /** Returns the headings that are not on the screen yet, and marks them as shown. */
  take(): readonly string[] {
    const begun = this.#outline.filter(({ number }) => number === this.#current && number !== this.#shown)
    const steps = [...this.#formatPassedSteps(), ...begun.map((step) => this.#formatHeading(step))]

    const lines = [...this.#phase, ...steps, ...this.#choice]
    this.#shown = this.#current
    this.#phase = []
    this.#choice = []
    return lines
  }
}
