// The times and losses of past runs and drills, next to the objectives of their scenario: the last, the median and the
// worst.
import { compact } from '../collections.ts'

export interface RunMeasurements {
  readonly scenario: string
  readonly drill: boolean
  /** The run ended with a verified recovery. */
  readonly recovered: boolean
  /** It is no recovery, but its loss counts. */
  readonly incomplete?: boolean
  /** null: not known. */
  readonly rtoSeconds: number | null
  readonly rpoRecords: number | null
  /** The length of the period whose records were lost. */
  readonly rpoSeconds: number | null
}

export interface RunStatistic {
  readonly last: number
  readonly median: number
  readonly worst: number
}

export interface AchievedObjectives {
  /** Finished runs, and how many of them recovered the cluster. Only those have a time. */
  readonly runs: number
  readonly recovered: number
  readonly rtoSeconds: RunStatistic | null
  readonly rpoRecords: RunStatistic | null
  readonly rpoSeconds: RunStatistic | null
}

/**
 * Values newest first. For an even number the median is the worse of the middle two, so that it is a value that a run
 * has reached.
 */
const computeStatistic = (values: readonly (number | null)[]): RunStatistic | null => {
  const measured = compact(values)
  const sorted = [...measured].sort((a, b) => a - b)
  const [last, median, worst] = [measured[0], sorted[Math.floor(sorted.length / 2)], sorted.at(-1)]
  return last === undefined || median === undefined || worst === undefined ? null : { last, median, worst }
}

/** `runs` are newest first. */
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
    rtoSeconds: computeStatistic(recovered.map(({ rtoSeconds }) => rtoSeconds)),
    rpoRecords: computeStatistic(ended.map(({ rpoRecords }) => rpoRecords)),
    rpoSeconds: computeStatistic(ended.map(({ rpoSeconds }) => rpoSeconds)),
  }
}
