// What the parts of a report share: who runs kdr at a line, names of steps, lengths of time as text.
import type { RunEvent } from '../engine/events.ts'
import type { JournalLine } from '../engine/journal.ts'
import { formatDuration, parseInstant, plural } from '../units.ts'

export type Of<T extends JournalLine['type']> = Extract<JournalLine, { readonly type: T }>

export const isA =
  <T extends JournalLine['type']>(...types: readonly T[]) =>
  (line: JournalLine): line is Of<T> =>
    types.some((type) => type === line.type)

export const duration = (seconds: number): string => formatDuration(seconds * 1000)

/** The time since the start of the run, in whole seconds; before it, with a minus. */
export const offset = (seconds: number): string => {
  const whole = Math.abs(Math.round(seconds))
  return whole === 0 ? '0 s' : `${seconds < 0 ? '\u2212' : ''}${duration(whole)}`
}

/** The result of a step with the time that it took, where that is worth a word. */
export const withTime = ({ detail, seconds }: Of<'step.settled'>): string =>
  seconds < 1 || detail.includes(duration(seconds)) ? detail : `${detail} (${duration(seconds)})`

/** A name such as `kafka3` keeps its small letter. */
export const capital = (text: string): string => (/^[a-z]+[ ,:]/.test(text) ? text.charAt(0).toUpperCase() + text.slice(1) : text)

export const secondsBetween = (from: string, to: string): number => Math.max(0, (parseInstant(to) - parseInstant(from)) / 1000)

const whoIs = ({ actor }: Of<'run.started'> | Of<'run.resumed'>): string => `${actor.user}@${actor.host}`

/** Who ran kdr when it wrote this line. */
export const actorAt = (lines: readonly JournalLine[], line: JournalLine): string => {
  const last = lines.findLast((each): each is Of<'run.started'> | Of<'run.resumed'> => each.seq <= line.seq && isA('run.started', 'run.resumed')(each))
  return last === undefined ? 'unknown' : whoIs(last)
}

/** The step as a person reads it. Journals of older versions have only ids, which are words, too. */
export const stepName = (lines: readonly JournalLine[], { step, key }: { readonly step: string; readonly key: string }): string => {
  const titled = lines.find(
    (line): line is Of<'step.settled' | 'step.failed'> => isA('step.settled', 'step.failed')(line) && line.step === step && line.title !== undefined,
  )
  return `${titled?.title ?? capital(`${step.replaceAll('-', ' ')} `).trim()}${key.slice(step.length).replace(/^\[(.*)\]$/, ' ($1)')}`
}

/** What went wrong, with the name of the step. Some reasons begin with it already. */
export const troubleOf = (lines: readonly JournalLine[], line: Of<'step.failed'>): string =>
  /^[A-Z][^:;.]{3,100}: /.test(line.why) ? line.why : `${stepName(lines, line)}: ${line.why}`

type PageEvent<T extends 'page.begun' | 'page.ended'> = Extract<RunEvent, { readonly type: T }>

/** An older kdr wrote no keys, and resolved with every message about the end of a run. */
export const isResolve = ({ cause, resolves }: PageEvent<'page.begun' | 'page.ended'>): boolean => resolves !== undefined || cause === 'over'

/** What became of a message: `called On call, Slack`, `resolved 2 alerts of On call, PagerDuty`. */
export const deliveryWords = (event: PageEvent<'page.ended'>): string => {
  const { role, by, cause, delivered, resolves, why } = event
  const whom = `${role}, ${by}`
  const error = why ?? 'reason unknown'
  if (!isResolve(event))
    return delivered ? `called ${whom}${cause === 'unresolved' ? ': the run has ended without a verified recovery' : ''}` : `could not call ${whom}: ${error}`
  const alerts = `${resolves === undefined ? 'the alert' : plural(resolves.length, 'alert')} of ${whom}`
  return delivered ? `resolved ${alerts}` : `could not resolve ${alerts}: ${error}`
}

export const scoreWords = ({ acknowledged, lost, problems }: Of<'drill.scored'>): string =>
  problems.length > 0
    ? `The drill failed: ${problems.join('; ')}`
    : `The drill passed: its ledger lost ${lost} of ${plural(acknowledged, 'acknowledged record')}`
