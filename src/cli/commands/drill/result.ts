// Words the result of a drill that has broken and recovered one cluster.
import { compact, sumBy } from '../../../collections.ts'
import { FAULT_PHASE_PREFIX, getPhaseTitle, toPhaseName } from '../../../drill/drill.ts'
import { type DrillReport, MAX_PROTECTED_LOSS_SECONDS } from '../../../drill/report.ts'
import { ALL_PARTITIONS } from '../../../engine/accepted-loss.ts'
import type { JournalLine } from '../../../engine/journal.ts'
import { kdr, spellCommands } from '../../../model/advice.ts'
import { nameCommand } from '../../../model/kdr-command.ts'
import { formatIncidentTime, secondsBetween } from '../../../report/journal-summary.ts'
import { plural } from '../../../units.ts'
import { formatDurationSeconds } from '../../output/run-messages.ts'
import type { AdviceLayout, TextStyle } from '../../output/text.ts'
import { formatDrillResult, MIN_SHOWN_PHASE_SECONDS } from './cluster.ts'

const formatAcceptedLoss = (names: readonly string[]): string =>
  names.includes(ALL_PARTITIONS)
    ? 'the loss of records that no backup has'
    : `a possible loss in ${plural(names.length, 'partition')}`

/** Replaces the word `zookeeper` for the screen and JUnit of a KRaft cluster, but not within an id such as a run's. */
export const renameForKraft = (report: DrillReport): DrillReport => {
  const rename = (text: string, word = 'controllers') => text.replaceAll(/(?<![\w-])zookeeper(?![\w-])/g, word)
  const { expected, first, got, right } = report.diagnosis
  return {
    ...report,
    scenario: rename(report.scenario, 'quorum'),
    diagnosis: { expected: rename(expected), first: rename(first), got: rename(got), right },
    problems: report.problems.map((each) => rename(each)),
  }
}

/** Says why a drill has passed although records are lost. It passes then only if that loss was approved. */
const explainExpectedLoss = ({ result, ledger, fault }: DrillReport): string | null => {
  if (result !== 'PASS' || ledger.lost === 0) return null
  const why =
    ledger.lostSaved === undefined
      ? `the fault ${fault} left no replica that had all records`
      : 'the drill went on writing after its last backup'
  const loss = `The loss of ${plural(ledger.lost, 'record')}`
  return `${loss} was expected: ${why}. In an incident, kdr asks before it gives up any record.`
}

/**
 * Lists the phases for the screen, so that those without a remark add up to the time of the recovery. That time begins
 * at the fault and ends when the checks have passed, which is in the middle of the run's last phase.
 */
const listScreenPhases = (
  { phases, rtoSeconds, incidentTime }: DrillReport,
  journal: readonly JournalLine[],
): DrillReport['phases'] => {
  const titled = phases.map(({ name, seconds }) => ({ name: getPhaseTitle(name, journal), seconds }))
  const [started] = journal
  const finished = journal.filter((line) => line.type === 'phase.finished')
  const faultAt = phases.findIndex(({ name }) => name.startsWith(FAULT_PHASE_PREFIX))
  const lastAt = phases.findLastIndex(({ name }) => finished.some((line) => toPhaseName(line) === name))
  if (rtoSeconds === null || incidentTime === null || started === undefined || faultAt < 0 || lastAt < 0) return titled

  const countLateSeconds = (name: string): number =>
    sumBy(
      finished.filter((line) => toPhaseName(line) === name),
      ({ at, seconds }) => Math.min(seconds, Math.max(0, secondsBetween(started.at, at) - rtoSeconds)),
    )
  const recovery = phases.slice(faultAt, lastAt + 1)
  const counted = recovery
    .map(({ name, seconds }) => ({ name: getPhaseTitle(name, journal), seconds: seconds - countLateSeconds(name) }))
    .filter(({ seconds }) => seconds >= MIN_SHOWN_PHASE_SECONDS)
  const late = { name: 'further checks', seconds: sumBy(recovery, ({ name }) => countLateSeconds(name)) }
  const withRemark = (some: DrillReport['phases'], remark: string) =>
    some.map(({ name, seconds }) => ({ name: `${name} (${remark})`, seconds }))
  return [
    ...withRemark(titled.slice(0, faultAt), 'before the fault'),
    ...counted,
    { name: 'the rest of the recovery', seconds: incidentTime.seconds - sumBy(counted, ({ seconds }) => seconds) },
    ...withRemark([late, ...titled.slice(lastAt + 1)], 'after the recovery'),
  ]
}

/**
 * Formats the result of a drill. `journal` is that of its recovery. `kept` says whether it stays, so that commands can
 * show it.
 */
export const formatDrillReport = (
  report: DrillReport,
  { kept, journal }: { readonly kept: boolean; readonly journal: readonly JournalLine[] },
  style: TextStyle,
  { columns, selection }: AdviceLayout,
): readonly string[] => {
  const { ledger, diagnosis, outcome, assessment, rtoSeconds, incidentTime } = report
  const unread = Object.keys(ledger.unread).length
  const atFirst = diagnosis.first === diagnosis.got ? '' : ` (at first ${diagnosis.first})`
  const expected =
    outcome === 'refused' && report.expectedOutcome === 'refused' ? `, as expected of ${report.fault}` : ''
  const rto =
    incidentTime === null || outcome !== 'recovered' ? '' : ` ${formatIncidentTime(incidentTime)} after the fault`
  const runTime = rtoSeconds === null ? '' : formatDurationSeconds(rtoSeconds)
  const runAlone = rto === '' || runTime === '' || rto.includes(` ${runTime} `) ? '' : ` (the run alone: ${runTime})`
  const expectedLoss = explainExpectedLoss(report)
  const foundLost = ledger.lost > 0 ? `at least ${ledger.lost} lost` : 'loss unknown'
  const score =
    unread === 0
      ? `${ledger.lost} lost, ${ledger.duplicated} duplicated`
      : `${foundLost}; ${plural(unread, 'partition')} not read`
  const assessed =
    assessment.lost === null
      ? `unknown: ${nameCommand('assess')} cannot tell what was lost`
      : `${assessment.lost} records lost since before the fault, by ${nameCommand('assess')}`
  const rows = compact([
    ['Broken', `${report.broken.join(', ')} (${report.fault}), Kafka ${report.kafka}, ${report.platform}`],
    [
      'Diagnosis',
      diagnosis.right ? `right: ${diagnosis.got}${atFirst}` : `WRONG: ${diagnosis.got}, expected ${diagnosis.expected}`,
    ],
    ['Recovery', `${outcome}${expected}${rto}${runAlone}`],
    ['Written', `${ledger.acknowledged} acknowledged, ${score}`],
    ledger.lostSeconds !== undefined && [
      'Protected',
      `kdr protect lost the last ${formatDurationSeconds(ledger.lostSeconds)} of records; ` +
        `the limit is ${MAX_PROTECTED_LOSS_SECONDS} s`,
    ],
    ['Assessed', assessed],
    expectedLoss === null && report.lossAccepted.length > 0 && ['Approved', formatAcceptedLoss(report.lossAccepted)],
    kept && ['Record', kdr('runs', 'show', report.run)],
    kept && ['Report', kdr('runs', 'report', report.run)],
  ])

  const shown = { ...report, phases: listScreenPhases(report, journal), explanation: expectedLoss }
  return formatDrillResult(shown, spellCommands(rows, selection), style, { columns, selection })
}
