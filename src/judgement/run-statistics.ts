// Computes the last, the median and the worst time and loss of past runs and drills. `kdr objectives` shows them next
// to the objectives of their scenario.
import { compact } from '../collections.ts'
import type { IncidentTime } from '../model/verdict.ts'

export interface RunMeasurements {
  readonly scenario: string
  readonly drill: boolean
  /** The run ended with a verified recovery. */
  readonly recovered: boolean
  /** The run ended without a full recovery, but its loss counts. */
  readonly incomplete?: boolean
  /** Omitted if the run follows no failure. Its own time counts then. */
  readonly incidentTime?: IncidentTime | undefined
  readonly isLossUpperBound?: boolean | undefined
  /** The time that the run took. This and the next fields are null if they are not known. */
  readonly rtoSeconds: number | null
  readonly rpoRecords: number | null
  /** The length of the period whose records were lost. */
  readonly rpoSeconds: number | null
}

export const STATISTIC_FIGURES = ['last', 'median', 'worst'] as const

export interface RunStatistic {
  readonly last: number
  readonly median: number
  readonly worst: number
  /** The figures that are only bounds: a time may be longer, and a lost period shorter. Omitted if all are exact. */
  readonly bounds?: readonly (typeof STATISTIC_FIGURES)[number][]
}

export interface AchievedObjectives {
  /** The number of finished runs. Only the `recovered` ones have a time. */
  readonly runs: number
  readonly recovered: number
  readonly incidentSeconds: RunStatistic | null
  readonly rtoSeconds: RunStatistic | null
  readonly rpoRecords: RunStatistic | null
  readonly rpoSeconds: RunStatistic | null
}

/**
 * Computes a statistic of values that are newest first. For an even number the median is the worse of the middle two,
 * so that it is a value that a run has reached.
 */
const computeStatistic = (
  values: readonly (number | null)[],
  areBounds: readonly (boolean | undefined)[] = [],
): RunStatistic | null => {
  const measured = compact(values)
  const sorted = [...measured].sort((a, b) => a - b)
  const [last, median, worst] = [measured[0], sorted[Math.floor(sorted.length / 2)], sorted.at(-1)]
  if (last === undefined || median === undefined || worst === undefined) return null
  const inexact = areBounds.filter((_, at) => values[at] !== null)
  const bounds = STATISTIC_FIGURES.filter((name) => (name === 'last' ? inexact[0] : inexact.includes(true)))
  return { last, median, worst, ...(bounds.length > 0 && { bounds }) }
}

/** Computes the statistics of one scenario's drills or real runs. `runs` must be newest first. */
export const computeAchievedObjectives = (
  runs: readonly RunMeasurements[],
  scenario: string,
  drill: boolean,
): AchievedObjectives => {
  const all = runs.filter((run) => run.scenario === scenario && run.drill === drill)
  const recovered = all.filter((run) => run.recovered)
  const ended = all.filter((run) => run.recovered || run.incomplete)
  return {
    runs: all.length,
    recovered: recovered.length,
    incidentSeconds: computeStatistic(
      recovered.map(({ incidentTime, rtoSeconds }) => incidentTime?.seconds ?? rtoSeconds),
      recovered.map(({ incidentTime }) => incidentTime?.isLowerBound),
    ),
    rtoSeconds: computeStatistic(recovered.map(({ rtoSeconds }) => rtoSeconds)),
    rpoRecords: computeStatistic(ended.map(({ rpoRecords }) => rpoRecords)),
    rpoSeconds: computeStatistic(
      ended.map(({ rpoSeconds }) => rpoSeconds),
      ended.map(({ isLossUpperBound }) => isLossUpperBound),
    ),
  }
}
