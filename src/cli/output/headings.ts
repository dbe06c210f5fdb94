// Tracks the headings in the output of a recovery: `[3/7] Start the broker` for each numbered step, and a line that
// says which branch the run has taken where it had a choice.
//
// A heading is printed only once its step has something to show, so a step with nothing to do has none. Journals of
// older releases have no numbered steps. They get the titles of their phases instead.
import type { RunEvent } from '../../engine/events.ts'
import type { RunEventOfType } from './run-messages.ts'
import type { TextStyle } from './text.ts'

/** Formats the number of a step as `[3/7]`. */
export const formatStepNumber = (number: number, total: number): string => `[${number}/${total}]`

/** Follows the events of a run, and hands out each heading once, when `take` is called. */
export class Headings {
  readonly #style: TextStyle
  #outline: NonNullable<RunEventOfType<'run.started'>['outline']> = []
  /** The number of the step that the run is in. `#shown` is that of the last heading that was printed. */
  #current: number | null = null
  #shown: number | null = null
  /** The lines of a phase's title that are not printed yet. `#choice` has those about the branch. */
  #phase: readonly string[] = []
  #choice: readonly string[] = []

  constructor(style: TextStyle) {
    this.#style = style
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
      this.#phase = this.#outline.length === 0 ? ['', this.#style.bold(event.title)] : []
      this.#choice = []
    }
    if ('number' in event && event.number !== undefined) this.enter(event.number)
  }

  enter(number: number): void {
    if (number !== this.#current) this.#choice = []
    this.#current = number
  }

  /** Keeps the lines about the branch until the next `take`. They are dropped if the step shows nothing. */
  holdChoice(lines: readonly string[]): void {
    this.#choice = lines
  }

  /** Returns the line for a step that only people can do, and null for any other step. */
  formatByHand(number: number): string | null {
    const isByHand = this.#outline.some((step) => step.number === number && step.byHand)
    return isByHand ? `  ${this.#style.yellow('!')} do this by hand: kdr cannot do it for you` : null
  }

  /**
   * Returns the headings that are not on the screen yet, and marks them as shown. If the run has passed a step that
   * people must do by hand, that step is included with a reminder.
   */
  take(): readonly string[] {
    const [shown, current] = [this.#shown ?? 0, this.#current ?? 0]
    const steps = this.#outline.flatMap(({ number, title }) => {
      const heading = this.#style.bold(`${formatStepNumber(number, this.#outline.length)} ${title}`)
      if (number === current && number !== shown) return [heading]
      const byHand = number > shown && number < current ? this.formatByHand(number) : null
      return byHand === null ? [] : [heading, byHand]
    })

    const lines = [...this.#phase, ...steps, ...this.#choice]
    this.#shown = this.#current
    this.#phase = []
    this.#choice = []
    return lines
  }
}
