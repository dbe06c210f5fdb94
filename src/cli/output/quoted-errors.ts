// Shows the error of a failed node only once on a screen. The diagnosis, a step, a question and the ending each quote
// it, because each must stand alone in a journal or in JSON. With -v or --quiet, nothing is left out.
import { fstatSync } from 'node:fs'
import type { EventSink } from '../../engine/events.ts'
import { mapStrings } from '../../engine/journal-values.ts'
import { findExitCause } from '../../judgement/brokers/exit-cause.ts'
import { type Message, spellCommands } from '../../model/advice.ts'
import { stripLogTimestamp } from '../../model/formats/log-lines.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { Terminal } from '../terminal.ts'

/** A shorter error takes no more room than a reference to it, and may be part of another text. */
const MIN_QUOTE_CHARS = 30

/** Whether standard output and standard error go to the same terminal, pipe or file. */
const isOneScreen = (): boolean => {
  const [out, err] = [fstatSync(1), fstatSync(2)]
  return out.dev === err.dev && out.ino === err.ino
}

const createQuotedErrors = ({ verbose, quiet, selection }: Terminal) => {
  const nodeByLine = new Map<string, string>()
  const shown = new Set<string>()

  const shortenText = (text: string): string =>
    [...nodeByLine].reduce((rest, [line, node]) => {
      const [quote, reference] = [stripLogTimestamp(line), `the error of ${node} above`]
      return shown.has(quote) ? rest.replaceAll(line, reference).replaceAll(quote, reference) : rest
    }, text)

  /** Replaces the errors that the screen already has, in every string of the value. */
  const shorten = <T>(value: T): T =>
    shown.size === 0 ? value : (mapStrings(value, (text) => shortenText(spellCommands(text, selection))) as T)

  const markShown = (text: Message): void => {
    for (const quote of [...nodeByLine.keys()].map(stripLogTimestamp))
      if (!verbose && !quiet && quote.length >= MIN_QUOTE_CHARS && spellCommands(text).includes(quote)) shown.add(quote)
  }

  return {
    shorten,
    markShown,
    /** The ending goes to standard output, whose reader may not see the steps. */
    shortenEnding: <T>(ending: T): T => (shown.size > 0 && isOneScreen() ? shorten(ending) : ending),
    learn: ({ members }: Survey): void => {
      for (const node of valueForDisplay(members, [])) {
        const line = findExitCause(node)
        if (line !== undefined && !nodeByLine.has(line)) nodeByLine.set(line, node.name)
      }
    },
    filter:
      (render: EventSink): EventSink =>
      (event) => {
        render(shorten(event))
        if (event.type === 'step.failed') markShown(event.why)
        if (event.type === 'step.settled' && event.routine !== true) markShown(event.brief ?? event.detail)
      },
  }
}

const byTerminal = new WeakMap<Terminal, ReturnType<typeof createQuotedErrors>>()

/** All runs of one command share the result, because they share the screen. */
export const getQuotedErrors = (terminal: Terminal) => {
  const errors = byTerminal.get(terminal) ?? createQuotedErrors(terminal)
  byTerminal.set(terminal, errors)
  return errors
}
