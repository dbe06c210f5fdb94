// Shows the error of a failed node only once among the steps. The diagnosis, a step, a question and the ending each quote
// it, because each must stand alone in a journal or in JSON. The ending always has the whole error, as it may be all
// that a person reads. With -v or --quiet, nothing is left out.

import type { EventSink } from '../../engine/events.ts'
import { mapStrings } from '../../engine/journal-values.ts'
import { findExitCause } from '../../judgement/brokers/exit-cause.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { type Message, spellCommands } from '../../model/advice.ts'
import { stripLogTimestamp } from '../../model/formats/log-lines.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { Terminal } from '../terminal.ts'

/** A shorter error takes no more room than a reference to it, and may be part of another text. */
const MIN_QUOTE_CHARS = 30

const createQuotedErrors = ({ verbose, quiet, selection }: Terminal) => {
  /** Several nodes may have the same error, each with a time of its own. */
  const errors = new Map<string, { readonly lines: Set<string>; readonly nodes: Set<string> }>()
  const shown = new Set<string>()

  const shortenText = (text: string): string =>
    [...errors].reduce((rest, [quote, { lines, nodes }]) => {
      const reference = `the error of ${joinTruncated([...nodes].sort())} above`
      return shown.has(quote) ? [...lines, quote].reduce((each, line) => each.replaceAll(line, reference), rest) : rest
    }, text)

  /** Replaces the errors that the screen already has, in every string of the value. */
  const shorten = <T>(value: T): T =>
    shown.size === 0 ? value : (mapStrings(value, (text) => shortenText(spellCommands(text, selection))) as T)

  const markShown = (text: Message): void => {
    for (const quote of errors.keys())
      if (!verbose && !quiet && quote.length >= MIN_QUOTE_CHARS && spellCommands(text).includes(quote)) shown.add(quote)
  }

  return {
    shorten,
    markShown,
    learn: ({ members }: Survey): void => {
      for (const node of valueForDisplay(members, [])) {
        const line = findExitCause(node)
        if (line === undefined) continue
        const quote = stripLogTimestamp(line)
        const { lines, nodes } = errors.get(quote) ?? { lines: new Set<string>(), nodes: new Set<string>() }
        // A line without its time must not be replaced before the lines with one.
        errors.set(quote, { lines: line === quote ? lines : lines.add(line), nodes: nodes.add(node.name) })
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
  const quoted = byTerminal.get(terminal) ?? createQuotedErrors(terminal)
  byTerminal.set(terminal, quoted)
  return quoted
}
