// Journals for the report pages: a drill as the engine wrote it, and one with hostile markup in every text that people
// or Kafka control.
import { type JournalLine, readJournal } from '../../src/engine/journal.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { renderHtmlReport } from '../../src/report/html.ts'
import { buildIncidentReport } from '../../src/report/report.ts'
import { composeRun, openSimulation } from '../simulated/harness.ts'

export const runDrillJournal = async (): Promise<readonly JournalLine[]> => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, new AbortController().signal)
  const { run } = await executeRun(composeRun(simulation).deps)
  return readJournal(simulation.store.find(run)).lines
}

/** Tries to close elements, attributes, comments and the style, to load a resource, and to run a script. */
export const HOSTILE_MARKUP = `</style></title>--><script>alert(1)</script><img src="http://127.0.0.1:9/x" onerror='alert(2)'><svg onload=alert(3)>" onmouseover="alert(4)`

const ENUM_FIELDS: ReadonlySet<string> = new Set([
  'type',
  'at',
  'step',
  'key',
  'effect',
  'by',
  'proves',
  'kind',
  'choice',
  'outcome',
  'mode',
  'prev',
])

const injectMarkup = (value: unknown): unknown => {
  if (typeof value === 'string') return `${HOSTILE_MARKUP} ${value}`
  if (Array.isArray(value)) return value.map(injectMarkup)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key, ENUM_FIELDS.has(key) ? item : injectMarkup(item)]),
  )
}

export const makeHostileJournal = (lines: readonly JournalLine[]): readonly JournalLine[] =>
  lines.map((line) => injectMarkup(line) as JournalLine)

export const renderReportPage = (lines: readonly JournalLine[]): string => {
  const end = lines.at(-1)
  const finished = end?.type === 'run.finished' ? end : null
  const given = { torn: false, broken: null, unreadable: null, detected: null, earlier: null, next: HOSTILE_MARKUP }
  return renderHtmlReport(buildIncidentReport({ lines, run: `${finished?.run}`, finished, ...given }))
}
