// Builds the JUnit report of a recovery for CI systems, from its events. The report has a test case for each task, one
// for each safety check that refused, and one for the run as a whole.

import type { RunEvent } from '../../engine/events.ts'
import { nameRunScenario } from '../../model/quorum-names.ts'
import { writeReportFile } from './atomic-file.ts'
import { formatRunVerdict, type RunEventOfType } from './run-messages.ts'

interface JunitCase {
  readonly name: string
  readonly group: string
  seconds: number
  result: 'passed' | 'failure' | 'error' | 'skipped'
  message: string
}

export interface JunitReport {
  readonly sink: (event: RunEvent) => void
  /** Returns the XML for the events so far. */
  readonly text: () => string
  readonly listCases: () => readonly JunitCase[]
}

const escapeXml = (text: string): string =>
  text
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll('"', '&quot;')
    // XML parsers would read line ends as blanks.
    .replace(/[\t\n\r]/g, (character) => `&#${character.charCodeAt(0)};`)
    // Characters that XML does not allow, and control characters that a terminal would obey.
    // biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern looks for them
    .replace(/[\u0000-\u001f\u007f-\u009f\ufffe\uffff]|\p{Surrogate}/gu, '?')

const formatJunitCase = ({ name, group, seconds, result, message }: JunitCase): string => {
  const open = `    <testcase classname="${escapeXml(group)}" name="${escapeXml(name)}" time="${seconds.toFixed(3)}"`
  if (result === 'passed') return `${open}/>`
  return `${open}><${result} message="${escapeXml(message)}"/></testcase>`
}

export const formatJunitXml = (suite: string, cases: readonly Readonly<JunitCase>[]): string => {
  const count = (result: JunitCase['result']): number => cases.filter((each) => each.result === result).length
  const totals =
    `tests="${cases.length}" failures="${count('failure')}" errors="${count('error')}" ` +
    `skipped="${count('skipped')}"`
  const body = cases.map(formatJunitCase).join('\n')
  return (
    `<?xml version="1.0" encoding="UTF-8"?>\n<testsuites name="kdr" ${totals}>\n` +
    `  <testsuite name="${escapeXml(suite)}" ${totals}>\n${body}\n  </testsuite>\n</testsuites>\n`
  )
}

/** A case counts as an error until an event gives its result. */
const UNFINISHED = { seconds: 0, result: 'error', message: 'did not finish' } as const
const PASSED_BEFORE = { result: 'skipped', message: 'passed before the resume' } as const

/** Returns a report that collects its test cases from the events passed to its `sink`. */
export const createJunitReport = (): JunitReport => {
  const cases = new Map<string, JunitCase>()
  let started: RunEventOfType<'run.started'> | null = null
  let phase = 'run'
  const suite = () => (started === null ? 'kdr' : nameRunScenario(started))

  const getCase = (key: string): JunitCase => {
    const found = cases.get(key) ?? { name: key, group: `${suite()}.${phase}`, ...UNFINISHED }
    cases.set(key, found)
    return found
  }

  const setResult = (key: string, result: JunitCase['result'], message: string, seconds = 0): void => {
    cases.set(key, { ...getCase(key), result, message, seconds })
  }

  const sink = (event: RunEvent): void => {
    if (event.type === 'run.started') started = event
    else if (event.type === 'phase.started') phase = event.phase
    else if (event.type === 'step.started')
      cases.set(event.key, {
        ...getCase(event.key),
        name: event.title,
        ...(event.passedBefore ? PASSED_BEFORE : UNFINISHED),
      })
    else if (event.type === 'step.settled') setResult(event.key, 'passed', '', event.seconds)
    else if (event.type === 'step.nothing') setResult(event.key, 'skipped', event.why)
    else if (event.type === 'step.skipped') setResult(event.key, 'skipped', event.reason)
    else if (event.type === 'step.withheld') setResult(event.key, 'skipped', event.why)
    else if (event.type === 'step.failed')
      setResult(event.key, event.kind === 'failed' || event.kind === 'refused' ? 'failure' : 'error', event.why)
    else if (event.type === 'guard.refused') addGuardCase(event)
    else if (event.type === 'run.finished')
      setResult(
        'run',
        event.exitCode === 0 ? 'passed' : 'failure',
        formatRunVerdict(event, started).join('\n'),
        event.rtoSeconds ?? 0,
      )
  }

  const addGuardCase = (event: RunEventOfType<'guard.refused'>): void => {
    const key = `${event.key} ${event.guard}`
    setResult(key, event.forced ? 'skipped' : 'failure', `${event.forced ? 'forced: ' : ''}${event.because}`)
    cases.set(key, { ...getCase(key), name: `${event.guard} before ${event.key}`, group: `${suite()}.guards` })
  }

  const listCases = () => [...cases.values()]
  return { sink, listCases, text: () => formatJunitXml(suite(), listCases()) }
}

export const writeJunit = (file: string, text: string): void =>
  writeReportFile(file, text, { what: 'the JUnit report', code: 'junit-unwritable', mode: 0o666, createsFolder: true })

/**
 * Writes a failing report as a placeholder until the run has finished, so that CI never takes a killed kdr for a
 * success.
 */
export const writeUnfinishedJunit = (file: string): void =>
  writeJunit(file, formatJunitXml('kdr', [{ name: 'run', group: 'kdr.run', ...UNFINISHED }]))
