// The interface of all renderers: they show the events of a run, and stop rewriting lines while kdr asks a question.
import type { EventSink, RunEvent } from '../../engine/events.ts'
import type { Terminal } from '../terminal.ts'

export interface Renderer {
  readonly sink: EventSink
  /** Called before a question: the renderer rewrites nothing until the next event. */
  yield(): void
  /** Shows a fact about the run that has no event. */
  tell(text: string): void
  close(): void
}

/** Passes each event to several sinks. */
export const fanOut =
  (...sinks: readonly EventSink[]): EventSink =>
  (event: RunEvent) => {
    for (const sink of sinks) sink(event)
  }

/** Events that also come while a question waits, and that do not answer it. */
export const isBackground = ({ type }: RunEvent): boolean => type === 'page.begun' || type === 'page.ended' || type === 'note'

/** Holds RTO warnings back until the operator has answered: they would be written into the text that the operator types. */
export const afterAnswers = (asks: boolean, sink: EventSink): EventSink => {
  const held: RunEvent[] = []
  let isAsked = false
  return (event) => {
    if (event.type === 'rto.used' && isAsked) {
      held.push(event)
      return
    }
    if (isAsked && isBackground(event)) return sink(event)
    isAsked = asks && (event.type === 'gate.asked' || event.type === 'step.failed')
    for (const each of held.splice(0)) sink(each)
    sink(event)
  }
}

export const silent: Renderer = { sink: () => {}, yield: () => {}, tell: () => {}, close: () => {} }

/** Writes every event as a line of JSON to standard output. docs/json.md describes the events. */
export const ndjsonRenderer = (terminal: Terminal): Renderer => {
  let first = true
  return {
    sink: (event) => {
      // The first line always names the schema, also in a resumed run, which begins with another event.
      terminal.json(first && !('schema' in event) ? { schema: 'kdr/events/1', ...event } : event)
      first = false
    },
    yield: () => {},
    tell: () => {},
    close: () => {},
  }
}
