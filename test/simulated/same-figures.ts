// Checks that the ending of a run, `kdr runs show`, `kdr objectives` and the report print the same time and loss.
import { formatObjectives } from '../../src/cli/commands/objectives.ts'
import { formatRunVerdict } from '../../src/cli/output/run-messages.ts'
import { compact } from '../../src/collections.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { computeAchievedObjectives } from '../../src/judgement/run-statistics.ts'
import { spellCommands } from '../../src/model/advice.ts'
import type { RunStore } from '../../src/ports/run-store.ts'
import { readRunSummary, toPastRuns } from '../../src/report/history.ts'
import { getRunKind } from '../../src/report/journal-summary.ts'
import { renderMarkdownReport } from '../../src/report/page.ts'
import { buildIncidentReport } from '../../src/report/report.ts'

const DURATION = String.raw`(?:at least |at most )?[\d.]+ (?:ms|s|min|h)\b(?: \d+ (?:s|min)\b)?`
const LOSS = String.raw`${DURATION}|(?:at least )?\d+|none|not known`

/** Reads the first figure after each label, with the words of all outputs made alike. */
const readFigures = (lines: readonly string[], time: string, loss: string): string => {
  const text = lines
    .join('\n')
    .replaceAll('≥', 'at least ')
    .replaceAll('≤', 'at most ')
    .replaceAll('not measured', 'not known')
    .replaceAll(/the last |the records of |(?<=\d),(?=\d)/g, '')
  const read = (label: string, figure: string) => new RegExp(`${label}.*?(${figure})`, 'm').exec(text)?.[1]
  return `${read(time, DURATION)}, loss ${read(loss, LOSS)?.replace(/^0( ms)?$/, 'none')}`
}

const compareOutputs = (store: RunStore, event: Extract<RunEvent, { type: 'run.finished' }>): readonly string[] => {
  const summary = readRunSummary(store, event.run)
  const { started, finished } = summary
  // A resume replaces an ending.
  if (started === null || finished?.at !== event.at || getRunKind(started) !== 'recovery') return []

  // kdr objectives leaves out simulated clusters, and has figures only for verified runs.
  const past = toPastRuns({ ...summary, started: { ...started, platform: 'process', mode: 'interactive' } })
  const achieve = (isDrill: boolean) => computeAchievedObjectives(past, started.scenario, isDrill)
  const row = { rpoTargetSeconds: null, ...started, runs: achieve(false), drills: achieve(true) }
  const report = buildIncidentReport({ ...summary, unreadable: null, detected: null, earlier: null, next: null })
  const ending = formatRunVerdict(event, started)
  const expected = readFigures(ending, '^Time:', '^Loss:')
  const others = {
    'runs show': readFigures(formatRunVerdict(finished, started), '^Time:', '^Loss:'),
    'the report': readFigures(
      renderMarkdownReport(report),
      String.raw`^\| Recovery time`,
      String.raw`^\| Records lost`,
    ),
    ...(row.runs.recovered > 0 && {
      objectives: readFigures(spellCommands(formatObjectives([row])), '1 run', 'RPO[^]*1 run'),
    }),
  }
  const { isLowerBound, isTargetMissed } = finished.verdict.incidentTime ?? {}
  return compact([
    expected.includes('undefined') && `the ending lacks a figure: ${expected}`,
    (isLowerBound || isTargetMissed) === true &&
      ending.some((line) => /^Time:.*target met/.test(line)) &&
      'false claim "target met"',
    ...Object.entries(others).map(
      ([name, said]) => said !== expected && `the ending says ${expected}, but ${name} says ${said}`,
    ),
  ])
}

/** Lists the disagreements about the runs that have ended in these events. */
export const checkSameFigures = (store: RunStore, events: readonly RunEvent[]): readonly string[] =>
  events.flatMap((event) =>
    event.type === 'run.finished' && store.list().includes(event.run) ? compareOutputs(store, event) : [],
  )
