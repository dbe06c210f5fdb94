// The runbook's table of objectives, with the measured results.
import type { Achieved, Figures } from '../../../judgement/health/achieved.ts'
import { plural } from '../../../units.ts'
import { table } from '../../output/text.ts'
import { countWords } from '../../output/transfer.ts'
import { duration } from '../../output/words.ts'

export interface ObjectiveRow {
  readonly scenario: string
  readonly title: string
  readonly rtoTargetSeconds: number
  /** Either this target or the next is null. */
  readonly rpoTargetRecords: number | null
  readonly rpoTargetSeconds: number | null
  readonly runs: Achieved
  readonly drills: Achieved
}

const countOf = ({ runs, recovered }: Achieved, one: string): string => (runs === recovered ? plural(runs, one) : `${recovered} of ${plural(runs, one)}`)

const figures = (found: Figures | null, words: (value: number) => string): readonly string[] =>
  found === null ? ['-', '-', '-'] : [words(found.last), words(found.median), words(found.worst)]

interface Shown {
  readonly target: string
  readonly figures: (achieved: Achieved) => readonly string[]
}

const section = (rows: readonly ObjectiveRow[], show: (row: ObjectiveRow) => Shown): readonly string[] =>
  table([
    ['SCENARIO', 'TARGET', 'IN', 'LAST', 'MEDIAN', 'WORST'],
    ...rows.flatMap((row) => {
      const shown = show(row)
      const lines = [
        ...(row.runs.runs === 0 ? [] : [[countOf(row.runs, 'run'), ...shown.figures(row.runs)]]),
        ...(row.drills.runs === 0 ? [] : [[countOf(row.drills, 'drill'), ...shown.figures(row.drills)]]),
      ]
      return (lines.length === 0 ? [['no run yet']] : lines).map((line, at) => (at === 0 ? [row.scenario, shown.target, ...line] : ['', '', ...line]))
    }),
  ])

const timeOf = ({ rtoTargetSeconds }: ObjectiveRow): Shown => ({
  target: duration(rtoTargetSeconds),
  figures: ({ rtoSeconds }) => figures(rtoSeconds, duration),
})

/** The target for losses: a number of records, or the records of a length of time. */
const lossOf = ({ rpoTargetRecords, rpoTargetSeconds }: ObjectiveRow): Shown =>
  rpoTargetSeconds === null
    ? { target: countWords(rpoTargetRecords ?? 0), figures: ({ rpoRecords }) => figures(rpoRecords, countWords) }
    : { target: duration(rpoTargetSeconds), figures: ({ rpoSeconds }) => figures(rpoSeconds, duration) }

const UNCOUNTED = ['', 'Only verified recoveries have figures. The other runs may have taken longer or', 'lost more: kdr runs list shows them.']

export const objectiveLines = (rows: readonly ObjectiveRow[]): readonly string[] => [
  'Recovery time (RTO)',
  ...section(rows, timeOf),
  '',
  'Records lost (RPO), as a number or as the time in which they were written',
  ...section(rows, lossOf),
  ...(rows.some(({ runs, drills }) => runs.recovered < runs.runs || drills.recovered < drills.runs) ? UNCOUNTED : []),
]
