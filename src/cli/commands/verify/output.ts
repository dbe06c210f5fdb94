// Formats the result of `kdr verify` as text, as JSON (docs/reference/json.md) and for JUnit. A verification has up to
// three parts (system, application and performance), and each part is a list of checks.
import type { StepIdOf } from '../../../engine/outline.ts'
import { computeOverallGrade, type VerifyGrade } from '../../../judgement/findings.ts'
import type { Spelt } from '../../../model/advice.ts'
import { type PlainWord, toPlainWord } from '../../../model/evidence.ts'
import type { VerifyPart } from '../../../scenarios/verify/id.ts'
import { isRoutineCheck, type ReportedCheck, type VerifyPartReport } from '../../../scenarios/verify/report.ts'
import { VERIFY_STEPS } from '../../../scenarios/verify/runbook.ts'
import { formatInstant, type Instant, plural } from '../../../units.ts'
import { formatStepNumber } from '../../output/headings.ts'
import { formatJunitXml } from '../../output/junit.ts'
import { type AdviceLayout, type TextStyle, wrapText } from '../../output/text.ts'

export interface VerificationView {
  readonly run: string
  readonly cluster: string
  readonly at: Instant
  readonly exitCode: number
  readonly parts: readonly Spelt<VerifyPartReport>[]
  /** The command that says how to repair what has failed, or what to check if nothing answers. */
  readonly next: string
}

const STEP_IDS: Readonly<Record<VerifyPart, StepIdOf<typeof VERIFY_STEPS>>> = {
  system: 'check-system',
  application: 'check-applications',
  performance: 'check-performance',
}

const formatHeading = (part: VerifyPart): string => {
  const at = VERIFY_STEPS.findIndex(({ id }) => id === STEP_IDS[part])
  return `${formatStepNumber(at + 1, VERIFY_STEPS.length)} ${VERIFY_STEPS[at]?.title}`
}

const GRADE_COLUMN_WIDTH = 'INCONCLUSIVE'.length + 2

const listChecks = ({ parts }: VerificationView): readonly Spelt<ReportedCheck>[] =>
  parts.flatMap(({ checks }) => checks)

const listGradedChecks = ({ checks }: Spelt<VerifyPartReport>): readonly Spelt<ReportedCheck>[] =>
  checks.filter(({ result }) => result !== 'NOT_CHECKED')

/** Lists what was not checked: things that the cluster does not have, and checks that had nothing to examine. */
const listUnverifiedItems = ({
  checks,
  notChecked,
}: Spelt<VerifyPartReport>): readonly { readonly id?: string; readonly what: string; readonly why: string }[] => [
  ...checks.flatMap(({ id, result, title, detail }) =>
    result === 'NOT_CHECKED' ? [{ id, what: title, why: detail }] : [],
  ),
  ...notChecked,
]

const formatGrade = (grade: VerifyGrade, { green, red, yellow }: TextStyle): string => {
  const word = grade.padEnd(GRADE_COLUMN_WIDTH)
  if (grade === 'PASS') return green(word)
  return grade === 'FAIL' ? red(word) : yellow(word)
}

/** Formats one check. Its commands are shown only if it has failed or is unknown, or with -v. */
const formatCheck = (
  { result, title, detail, commands }: Spelt<ReportedCheck>,
  style: TextStyle,
  layout: AdviceLayout,
  verbose: boolean,
): readonly string[] => {
  const indent = ' '.repeat(GRADE_COLUMN_WIDTH)
  const [first = '', ...more] = wrapText(`${title}: ${detail}`, layout, indent)
  const commandLines =
    !verbose && result !== 'FAIL' && result !== 'UNKNOWN'
      ? []
      : commands.map((command) => `${indent}${style.dim(`$ ${command}`)}`)
  return [`${formatGrade(result, style)}${first.slice(GRADE_COLUMN_WIDTH)}`, ...more, ...commandLines]
}

const GRADE_LABELS = [
  ['FAIL', 'failed'],
  ['UNKNOWN', 'unknown'],
  ['INCONCLUSIVE', 'inconclusive'],
  ['PASS', 'passed'],
] as const

/** Returns the summary line, such as `FAIL: 1 failed, 20 passed of 21 checks`. */
const formatVerdictLine = (view: VerificationView): string => {
  const checks = view.parts.flatMap(listGradedChecks)
  const counts = GRADE_LABELS.flatMap(([grade, word]) => {
    const count = checks.filter(({ result }) => result === grade).length
    return count === 0 ? [] : [`${count} ${word}`]
  })
  const summary =
    checks.length === 0 ? 'there was nothing to check' : `${counts.join(', ')} of ${plural(checks.length, 'check')}`
  const skipped = view.parts.flatMap(listUnverifiedItems).length
  return `${computeOverallGrade(listChecks(view))}: ${summary}${skipped === 0 ? '' : `; ${skipped} not checked`}`
}

const formatNextStep = (view: VerificationView, { bold }: TextStyle, layout: AdviceLayout): readonly string[] =>
  ['FAIL', 'UNKNOWN'].includes(computeOverallGrade(listChecks(view)))
    ? wrapText(view.next, layout, 'Next: ', '  ').map((line) => bold(line))
    : []

export const formatVerificationLogLine = (view: VerificationView): string => {
  const bad = listChecks(view).filter(({ result }) => result === 'FAIL' || result === 'UNKNOWN')
  const details = bad.map(({ result, title, detail }) => `; ${result} ${title}: ${detail}`)
  return `${formatInstant(view.at)} ${formatVerdictLine(view)}${details.join('')}`
}

/**
 * If no check has passed or failed, as when no broker answers, returns the first unknown one. Only that one is shown,
 * because the others would repeat its reason.
 */
const findOnlyCause = (view: VerificationView): Spelt<ReportedCheck> | undefined => {
  const checks = listChecks(view)
  const unknown = checks.filter(({ result }) => result === 'UNKNOWN')
  const hasJudged = checks.some(({ result }) => result === 'PASS' || result === 'FAIL')
  return hasJudged || unknown.length < 2 ? undefined : unknown[0]
}

/** Formats the whole result: the checks of each part, a summary, and the next command if one is needed. */
export const formatVerification = (
  view: VerificationView,
  style: TextStyle,
  layout: AdviceLayout,
  verbose: boolean,
): readonly string[] => {
  const cause = verbose ? undefined : findOnlyCause(view)
  return [
    ...(cause === undefined
      ? [...formatParts(view, style, layout, verbose), '']
      : [...formatCheck(cause, style, layout, false), 'No other check has a result either; -v lists them.', '']),
    ...wrapText(formatVerdictLine(view), layout, '', '  '),
    ...formatNextStep(view, style, layout),
  ]
}

/** Formats the checks of one part. Without -v, the routine checks that have passed share one line. */
const formatGradedChecks = (
  report: Spelt<VerifyPartReport>,
  style: TextStyle,
  layout: AdviceLayout,
  verbose: boolean,
): readonly string[] => {
  const all = listGradedChecks(report)
  const shown = verbose ? all : all.filter((check) => !isRoutineCheck(check))
  const firstHidden = all.find((check) => !shown.includes(check))
  const count = plural(all.length - shown.length, 'routine check')
  return [
    ...(firstHidden === undefined ? [] : [`${formatGrade(firstHidden.result, style)}${count}; -v lists them`]),
    ...shown.flatMap((check) => formatCheck(check, style, layout, verbose)),
  ]
}

const formatParts = (
  view: VerificationView,
  style: TextStyle,
  layout: AdviceLayout,
  verbose: boolean,
): readonly string[] =>
  view.parts.flatMap((report) => [
    style.bold(formatHeading(report.part)),
    ...formatGradedChecks(report, style, layout, verbose),
    ...listUnverifiedItems(report).flatMap(({ what, why }) =>
      wrapText(
        `${'not checked'.padEnd(GRADE_COLUMN_WIDTH)}${what}: ${why}`,
        layout,
        '',
        ' '.repeat(GRADE_COLUMN_WIDTH),
      ),
    ),
  ])

/** Formats the screen of --watch: the result, then the checks that have not passed. All checks would not fit. */
export const formatVerificationScreen = (
  view: VerificationView,
  style: TextStyle,
  layout: AdviceLayout,
): readonly string[] => [
  ...wrapText(formatVerdictLine(view), layout, '', '  '),
  ...formatNextStep(view, style, layout),
  ...GRADE_LABELS.flatMap(([grade]) =>
    listChecks(view)
      .filter(({ result }) => result === grade && grade !== 'PASS')
      .flatMap((check) => formatCheck(check, style, layout, false)),
  ),
]

/** Returns a key that changes only with the result of a check, so that --watch prints only changes. */
export const computeVerificationKey = (view: VerificationView): string =>
  JSON.stringify(listChecks(view).map(({ id, result }) => [id, result]))

export const toVerificationJson = (view: VerificationView): unknown => {
  const { run, cluster, at, exitCode, parts } = view
  const load = parts.find((each) => each.load !== null)?.load ?? null
  return {
    schema: 'kdr/verification/1',
    run,
    cluster,
    at: formatInstant(at),
    result: computeOverallGrade(listChecks(view)),
    exitCode,
    checks: parts.flatMap((report) =>
      listGradedChecks(report).map(({ id, title, result, detail, source, commands }) => ({
        part: report.part,
        id,
        title,
        result,
        detail,
        source,
        commands,
      })),
    ),
    notChecked: parts.flatMap((report) => listUnverifiedItems(report).map((each) => ({ part: report.part, ...each }))),
    groups: parts
      .flatMap(({ groups }) => groups)
      .map(({ group, state, behind, trend, caughtUpIn: wait }) => ({
        group,
        state,
        behind,
        trend,
        caughtUpSeconds: wait === null ? null : Math.round(wait / 1000),
      })),
    load: load === null ? null : { bytesPerSecond: load.bytesPerSecond, p99Millis: load.p99 },
  }
}

const JUNIT_RESULT_BY_GRADE: Readonly<Record<PlainWord<VerifyGrade>, 'passed' | 'failure' | 'error' | 'skipped'>> = {
  PASS: 'passed',
  FAIL: 'failure',
  UNKNOWN: 'error',
  INCONCLUSIVE: 'skipped',
  NOT_CHECKED: 'skipped',
}

/** Returns a JUnit report with a case for each check. UNKNOWN is an error, and a check without a result is skipped. */
export const toVerificationJunit = (parts: readonly Spelt<VerifyPartReport>[]): string => {
  const toCase = (part: VerifyPart, { title, result, detail }: Spelt<ReportedCheck>) => {
    return {
      name: title,
      group: `verify.${part}`,
      seconds: 0,
      result: JUNIT_RESULT_BY_GRADE[toPlainWord(result)],
      message: detail,
    }
  }
  const cases = parts.flatMap(({ part, checks }) => checks.map((check) => toCase(part, check)))
  return formatJunitXml('verify', cases)
}
