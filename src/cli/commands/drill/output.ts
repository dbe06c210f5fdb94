// Prints the result of a drill as text.
import type { DrillReport } from '../../../drill/report.ts'
import { EVERY_PARTITION } from '../../../engine/loss.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { plural } from '../../../units.ts'
import { type Style, table, wrap } from '../../output/text.ts'
import { duration } from '../../output/words.ts'

const givenUp = (names: readonly string[]): string =>
  names.includes(EVERY_PARTITION) ? 'records that no backup has, approved at the gate' : `records of ${names.length} partitions, each approved at the gate`

interface Look {
  /** The run folder outlives the drill. */
  readonly kept: boolean
  readonly style: Style
  readonly columns: number
}

export const drillLines = (report: DrillReport, { kept, style, columns }: Look): readonly string[] => {
  const { ledger, diagnosis, problems } = report
  const unread = Object.keys(ledger.unread).length
  const head = report.result === 'PASS' ? style.green(`${style.ok} DRILL PASSED`) : style.red(`${style.bad} DRILL FAILED`)
  const rows = [
    ['Broken', `${report.broken.join(', ')} (${report.fault}), Kafka ${report.kafka}, ${report.platform}`],
    [
      'Diagnosis',
      diagnosis.right
        ? `right: ${diagnosis.got}${diagnosis.first === diagnosis.got ? '' : ` (at first ${diagnosis.first})`}`
        : `WRONG: ${diagnosis.got}, expected ${diagnosis.expected}`,
    ],
    [
      'Recovery',
      `${report.outcome}${report.outcome === 'refused' && report.expectedOutcome === 'refused' ? `, as expected of ${report.fault}` : ''}${report.rtoSeconds === null || report.outcome !== 'recovered' ? '' : `, RTO ${duration(report.rtoSeconds)}`}`,
    ],
    [
      'Ledger',
      `${ledger.acknowledged} acknowledged, ${ledger.lost} lost, ${ledger.duplicated} duplicated${unread === 0 ? '' : `; ${plural(unread, 'partition')} not read`}`,
    ],
    [
      'Assessed',
      report.assessment.lost === null
        ? 'unknown: kdr assess cannot tell what was lost'
        : `${report.assessment.lost} records lost since before the fault, by kdr assess`,
    ],
    ...(report.lossAccepted.length === 0 ? [] : [['Given up', givenUp(report.lossAccepted)]]),
    ...(kept
      ? [
          ['Record', `kdr runs show ${shellWord(report.run)}`],
          ['Report', `kdr runs report ${shellWord(report.run)}`],
        ]
      : []),
  ]
  const phases = table(report.phases.map(({ name, seconds }) => [`  ${name}`, duration(seconds)]))
  return [
    '',
    `${head}: ${report.scenario}`,
    ...table(rows),
    'Phases',
    ...phases,
    ...problems.flatMap((problem) => wrap(`${style.bad} ${problem}`, columns, '', '  ')),
  ]
}
