// Prints a verification as text, as JSON (docs/json.md) and for JUnit.

import { type Grade, overall } from '../../../judgement/health/graded.ts'
import { type Plain, plain } from '../../../model/evidence.ts'
import type { PartName } from '../../../scenarios/verify/id.ts'
import type { Judged, PartReport } from '../../../scenarios/verify/options.ts'
import { formatInstant, type Instant, plural } from '../../../units.ts'
import { junitText } from '../../output/junit.ts'
import { type Style, wrap } from '../../output/text.ts'

export interface VerificationView {
  readonly run: string
  readonly cluster: string
  readonly at: Instant
  readonly exitCode: number
  readonly parts: readonly PartReport[]
  /** The command that says how to repair what has failed. */
  readonly next: string
}

const HEADS: Readonly<Record<PartName, string>> = { system: 'System', application: 'Applications', performance: 'Performance' }
const WIDTH = 'INCONCLUSIVE'.length + 2

const checksOf = ({ parts }: VerificationView): readonly Judged[] => parts.flatMap(({ checks }) => checks)

const resultsOf = ({ checks }: PartReport): readonly Judged[] => checks.filter(({ result }) => result !== 'NOT_CHECKED')

/** What the cluster does not have, and the checks that had nothing to examine. */
const notCheckedOf = ({ checks, notChecked }: PartReport): readonly { readonly id?: string; readonly what: string; readonly why: string }[] => [
  ...checks.flatMap(({ id, result, title, detail }) => (result === 'NOT_CHECKED' ? [{ id, what: title, why: detail }] : [])),
  ...notChecked,
]

const painted = (grade: Grade, { green, red, yellow }: Style): string => {
  const word = grade.padEnd(WIDTH)
  return grade === 'PASS' ? green(word) : grade === 'FAIL' ? red(word) : yellow(word)
}

/** Commands are for what needs a second look, and for people who want everything. */
const checkLines = ({ result, title, detail, commands }: Judged, style: Style, columns: number, verbose: boolean): readonly string[] => {
  const indent = ' '.repeat(WIDTH)
  const [first = '', ...more] = wrap(`${title}: ${detail}`, columns, indent)
  const ways = !verbose && result !== 'FAIL' && result !== 'UNKNOWN' ? [] : commands.map((command) => `${indent}${style.dim(`$ ${command}`)}`)
  return [`${painted(result, style)}${first.slice(WIDTH)}`, ...more, ...ways]
}

const COUNTED = [
  ['FAIL', 'failed'],
  ['UNKNOWN', 'unknown'],
  ['INCONCLUSIVE', 'inconclusive'],
  ['PASS', 'passed'],
] as const

/** `FAIL: 1 failed, 20 passed`. */
const verdictLine = (view: VerificationView): string => {
  const checks = view.parts.flatMap(resultsOf)
  const counts = COUNTED.flatMap(([grade, word]) => {
    const count = checks.filter(({ result }) => result === grade).length
    return count === 0 ? [] : [`${count} ${word}`]
  })
  const words = checks.length === 0 ? 'there was nothing to check' : `${counts.join(', ')} of ${plural(checks.length, 'check')}`
  return `${overall(checksOf(view))}: ${words}`
}

const nextLines = (view: VerificationView, { bold }: Style): readonly string[] =>
  ['FAIL', 'UNKNOWN'].includes(overall(checksOf(view))) ? [`Next: ${bold(view.next)}`] : []

/** The result as one line, for logs. */
export const verificationLine = (view: VerificationView): string => {
  const bad = checksOf(view).filter(({ result }) => result === 'FAIL' || result === 'UNKNOWN')
  const words = bad.map(({ result, title, detail }) => `${result} ${title}: ${detail}`)
  return `${formatInstant(view.at)} ${verdictLine(view)}${words.length === 0 ? '' : `; ${words.join('; ')}`}`
}

export const verificationLines = (view: VerificationView, style: Style, columns: number, verbose: boolean): readonly string[] => [
  ...view.parts.flatMap((report) => [
    style.bold(HEADS[report.part]),
    ...resultsOf(report).flatMap((check) => checkLines(check, style, columns, verbose)),
    ...notCheckedOf(report).flatMap(({ what, why }) => wrap(`${'not checked'.padEnd(WIDTH)}${what}: ${why}`, columns, '', ' '.repeat(WIDTH))),
    '',
  ]),
  ...wrap(verdictLine(view), columns, '', '  '),
  ...nextLines(view, style),
]

/** The result first, then what has not passed: a terminal is too short for every check. */
export const screenLines = (view: VerificationView, style: Style, columns: number): readonly string[] => [
  ...wrap(verdictLine(view), columns, '', '  '),
  ...nextLines(view, style),
  ...COUNTED.flatMap(([grade]) =>
    checksOf(view)
      .filter(({ result }) => result === grade && grade !== 'PASS')
      .flatMap((check) => checkLines(check, style, columns, false)),
  ),
]

/** Changes only with the result of a check, so that --watch prints only changes. */
export const verificationKey = (view: VerificationView): string => JSON.stringify(checksOf(view).map(({ id, result }) => [id, result]))

export const verificationJson = (view: VerificationView): unknown => {
  const { run, cluster, at, exitCode, parts } = view
  const load = parts.find((each) => each.load !== null)?.load ?? null
  return {
    schema: 'kdr/verification/1',
    run,
    cluster,
    at: formatInstant(at),
    result: overall(checksOf(view)),
    exitCode,
    checks: parts.flatMap((report) =>
      resultsOf(report).map(({ id, title, result, detail, source, commands }) => ({ part: report.part, id, title, result, detail, source, commands })),
    ),
    notChecked: parts.flatMap((report) => notCheckedOf(report).map((each) => ({ part: report.part, ...each }))),
    groups: parts
      .flatMap(({ groups }) => groups)
      .map(({ group, state, behind, trend, caughtUpIn }) => ({
        group,
        state,
        behind,
        trend,
        caughtUpSeconds: caughtUpIn === null ? null : Math.round(caughtUpIn / 1000),
      })),
    load: load === null ? null : { bytesPerSecond: load.bytesPerSecond, p99Millis: load.p99 },
  }
}

const JUNIT: Readonly<Record<Plain<Grade>, 'passed' | 'failure' | 'error' | 'skipped'>> = {
  PASS: 'passed',
  FAIL: 'failure',
  UNKNOWN: 'error',
  INCONCLUSIVE: 'skipped',
  NOT_CHECKED: 'skipped',
}

/** A case for each check. UNKNOWN is an error, and a check without a result counts as skipped. */
export const verificationJunit = (parts: readonly PartReport[]): string =>
  junitText(
    'verify',
    parts.flatMap(({ part, checks }) =>
      checks.map(({ title, result, detail }) => ({ name: title, group: `verify.${part}`, seconds: 0, result: JUNIT[plain(result)], says: detail })),
    ),
  )
