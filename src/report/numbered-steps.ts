// Reads the numbered steps of a run from its journal: the list, the step that the run is at, and the time of each.
// The journal of an older kdr has no numbers, and gives no steps.
import type { JournalLine } from '../engine/journal.ts'
import { findStepPosition, type StepPosition } from '../engine/outline.ts'
import { isLineType, secondsBetween } from './journal-summary.ts'
import type { StepTime } from './report-data.ts'

const isProcessStart = isLineType('run.started', 'run.resumed')

/** Returns the numbered step to which a line about a task or a choice belongs. */
export const getStepNumber = (line: JournalLine): number | undefined =>
  ('number' in line ? line.number : undefined) ?? undefined

/**
 * Returns the list of steps of the process that wrote the line `seq`, by default the last process. The lists may
 * differ, because a newer kdr may have resumed the run.
 */
export const readOutline = (lines: readonly JournalLine[], seq = lines.length) =>
  lines.slice(0, seq + 1).findLast(isProcessStart)?.outline ?? []

/** Returns the step at which the run ended early, or else the last one that it has written about, if there is one. */
export const findCurrentStep = (lines: readonly JournalLine[]): StepPosition | undefined => {
  const ofLastProcess = lines.slice(Math.max(0, lines.findLastIndex(isProcessStart)))
  const finished = ofLastProcess.find(isLineType('run.finished'))
  if (finished !== undefined) return finished.stoppedAt ?? undefined
  return findStepPosition(readOutline(lines), ofLastProcess.flatMap((line) => getStepNumber(line) ?? []).at(-1))
}

/** Formats a position, for example as `4 of 7: Start the broker`. */
export const formatStepPosition = ({ number, of, title }: StepPosition): string => `${number} of ${of}: ${title}`

/**
 * Returns every numbered step with the periods in which the run worked on it.
 *
 * A task that only reads writes no line until it ends. So a step's period begins at the last line of the step before
 * it, and lines without a number belong to the next line that has one. The time after the last numbered line of a
 * process, such as a wait that a crash ended, belongs to the step of that line.
 */
export const computeStepTimes = (lines: readonly JournalLine[]): readonly StepTime[] => {
  const steps = readOutline(lines).map((step) => ({ ...step, spans: [] as { from: number; to: number }[] }))
  let current: { readonly number: number; readonly span: { from: number; to: number } } | null = null
  let lastLineAt = 0
  let nextStepFrom = 0

  for (const line of lines) {
    const elapsed = secondsBetween(lines[0]?.at ?? line.at, line.at)
    const number = getStepNumber(line)
    if (isProcessStart(line) || line.type === 'run.finished') {
      if (current !== null) current.span.to = line.type === 'run.finished' ? elapsed : lastLineAt
      current = null
      nextStepFrom = elapsed
    } else if (line.type === 'phase.started') nextStepFrom = elapsed
    else if (number !== undefined) {
      if (current === null || current.number !== number) {
        current = { number, span: { from: nextStepFrom, to: elapsed } }
        steps.find((step) => step.number === number)?.spans.push(current.span)
      }
      current.span.to = elapsed
      nextStepFrom = elapsed
    }
    lastLineAt = elapsed
  }
  if (current !== null) current.span.to = lastLineAt
  return steps
}
