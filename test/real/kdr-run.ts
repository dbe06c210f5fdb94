// One run of kdr in a test: the flags that approve it, how it ended, and the events that it printed.
import { expect } from 'vitest'

/** The flags of an unattended recovery. They allow restarts, changes, stops and `moreEffects`. */
export const grantRecovery = (cluster: string, ...moreEffects: readonly string[]): readonly string[] => [
  '--non-interactive',
  '--allow',
  ['restart', 'change', 'stop', ...moreEffects].join(),
  '--confirm',
  cluster,
]

export const RESTORE_GRANTS = ['--non-interactive', '--allow', 'change'] as const

interface KdrOutput {
  readonly out: string
  readonly err: string
}

interface KdrExit {
  readonly code: number | null
  readonly signal?: NodeJS.Signals | null
}

/** A terminal shows both streams on one screen. */
type AnyOutput = KdrOutput | { readonly screen: string }

type ExitStatus = number | NodeJS.Signals

/** The summary of CI shows about 400 characters of a failure. */
const SUMMARY_LENGTH = 340

const joinLines = (text: string): string => text.replaceAll(/\s+/g, ' ')

/** Both streams on one line, so that a match does not depend on the wrapping width. */
export const flattenOutput = ({ out, err }: KdrOutput): string => joinLines(out + err)

const toStreams = (output: AnyOutput): KdrOutput => ('screen' in output ? { out: output.screen, err: '' } : output)

/** The end of both streams. A run's last event is too long for the summary, so its reason stands for it. */
const summarizeEnd = ({ out, err }: KdrOutput): string => {
  const lastLine = out.trimEnd().split('\n').at(-1) ?? ''
  const reason = lastLine.includes('"run.finished"') ? /"why":"((?:[^"\\]|\\.)*)"/.exec(lastLine)?.[1] : undefined
  const errEnd = joinLines(err).trim()
  const outEnd = joinLines(out).trim()
  const outLength = SUMMARY_LENGTH - Math.min(errEnd.length, SUMMARY_LENGTH / 2)
  const outSummary = reason?.slice(0, outLength) ?? outEnd.slice(-outLength)
  return `stdout ends: ${outSummary} | stderr ends: ${errEnd.slice(-(SUMMARY_LENGTH - outSummary.length))}`
}

/**
 * Expects one of these exit codes or signals, and returns the result. A failure shows the end of the output first, then
 * all of it.
 */
export const expectExit = <Result extends KdrExit & AnyOutput>(
  result: Result,
  expected: ExitStatus | readonly ExitStatus[],
  label?: string,
): Result => {
  const status = result.code ?? result.signal
  const allowed: readonly unknown[] = [expected].flat()
  if (allowed.includes(status)) return result
  const headline = `${label ?? 'kdr'} ended with ${status}, not ${allowed.join(' or ')}`
  const output = toStreams(result)
  return expect.fail(`${headline}. ${summarizeEnd(output)}\n\nstdout:\n${output.out}\nstderr:\n${output.err}`)
}

export interface NdjsonEvent {
  readonly type: string
  readonly [field: string]: unknown
}

export const parseEvents = ({ out }: KdrOutput): readonly NdjsonEvent[] =>
  out
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as NdjsonEvent)

/** The actions of a run in their order, such as `start-broker[2]`. */
export const listIntentKeys = (events: readonly NdjsonEvent[]): readonly string[] =>
  events.filter(({ type }) => type === 'step.intent').map(({ key }) => String(key))

/** Expects a dry run that reached the last step and began no action. Returns its events. */
export const expectFullPreview = (result: KdrExit & KdrOutput): readonly NdjsonEvent[] => {
  const events = parseEvents(expectExit(result, 0))
  expect(events[0]).toMatchObject({ type: 'run.started', schema: 'kdr/events/1' })
  expect(events).toContainEqual(expect.objectContaining({ type: 'step.started', step: 'check-stability' }))
  expect(listIntentKeys(events)).toEqual([])
  return events
}

/** Expects a run that recovered the cluster and lost no record. Returns its events. */
export const expectRecovered = (result: KdrExit & KdrOutput): readonly NdjsonEvent[] => {
  const events = parseEvents(expectExit(result, 0))
  expect(events.at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', exitCode: 0, rpoRecords: 0 })
  return events
}
