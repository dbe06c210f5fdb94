// Tracks the headings in the output of a recovery: `[3/7] Start the broker` for each numbered step, and a line that
// says which branch the run has taken where it had a choice.
//
// A heading is printed once its step has something to show. Neighbouring steps without news share one line, so that no
// number is skipped. Journals of older releases have no numbered steps. They get the titles of their phases instead.
import type { RunEvent } from '../../engine/events.ts'
import type { RunEventOfType } from './run-messages.ts'
import { clipText, type TextStyle } from './text.ts'

/** Formats the number of a step as `[3/7]`. */
export const formatStepNumber = (number: number, total: number): string => `[${number}/${total}]`

type Outline = NonNullable<RunEventOfType<'run.started'>['outline']>

export interface HeadingOptions {
  readonly style: TextStyle
  readonly columns: () => number
  /** Says what became of a step that has shown nothing. */
  readonly describeQuietStep?: (number: number) => string
}

const MAX_SHARED_LINE_COLUMNS = 110

/** Formats neighbouring steps as one line, such as `[3-4/7] Stop the broker; Check its disks: no news`. */
const formatQuietSteps = (
  steps: Outline,
  total: number,
  remark: string,
  { style, columns }: HeadingOptions,
): string => {
  const numbers = `[${steps[0]?.number}${steps.length > 1 ? `-${steps.at(-1)?.number}` : ''}/${total}]`
  const room = Math.min(columns(), MAX_SHARED_LINE_COLUMNS) - `${numbers} : ${remark}`.length
  const titles = steps.map(({ title }) => title)
  const lists = titles.map(
    (_, hidden) => `${titles.slice(0, titles.length - hidden).join('; ')}${hidden === 0 ? '' : `, and ${hidden} more`}`,
  )
  const list = lists.find(({ length }) => length <= room) ?? clipText(titles.join('; '), room, style.busy)
  return style.dim(`${numbers} ${list}: ${remark}`)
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
    const { style, describeQuietStep = () => 'no news' } = this.#options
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
