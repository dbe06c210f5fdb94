// A verification as people, scripts and CI read it.
import { describe, expect, it } from 'vitest'
import {
  computeVerificationKey,
  formatVerification,
  formatVerificationLogLine,
  formatVerificationScreen,
  toVerificationJson,
  toVerificationJunit,
  type VerificationView,
} from '../../../../../src/cli/commands/verify/output.ts'
import { loadTextStyle } from '../../../../../src/cli/output/text.ts'
import { type Spelt, spellCommands } from '../../../../../src/model/advice.ts'
import type { PlainWord } from '../../../../../src/model/evidence.ts'
import type { ReportedCheck, VerifyPartReport } from '../../../../../src/scenarios/verify/report.ts'
import { toGrade } from '../../../../helpers/grades.ts'

const check = (id: string, result: PlainWord<ReportedCheck['result']>, detail: string): ReportedCheck => ({
  id,
  title: `Check ${id}`,
  result: toGrade(result),
  detail,
  source: 'test',
  commands: [`look at ${id}`],
})
const part = (checks: readonly ReportedCheck[], more: Partial<VerifyPartReport> = {}): Spelt<VerifyPartReport> =>
  spellCommands<VerifyPartReport>({
    part: 'system',
    checks,
    notChecked: [{ what: 'Kafka Connect', why: 'the cluster has none' }],
    inventory: null,
    groups: [],
    load: null,
    ...more,
  })
const view = (...checks: readonly ReportedCheck[]): VerificationView => ({
  run: 'run-1',
  cluster: 'prod',
  at: 0,
  exitCode: 1,
  parts: [part(checks)],
  next: 'kdr diagnose --cluster prod',
})

const MIXED = view(
  check('one', 'PASS', 'well'),
  check('two', 'FAIL', 'orders-3 <b> & more'),
  check('three', 'INCONCLUSIVE', 'too early'),
)

describe('the output of kdr verify', () => {
  it('shows each result with its evidence, and a command for each failed check', async () => {
    const style = await loadTextStyle({ colour: false, unicode: true })
    expect(formatVerification(MIXED, style, { columns: 80 }, false)).toEqual([
      '[1/4] Check the system',
      'PASS          Check one: well',
      'FAIL          Check two: orders-3 <b> & more',
      '              $ look at two',
      'INCONCLUSIVE  Check three: too early',
      'not checked   Kafka Connect: the cluster has none',
      '',
      'FAIL: 1 failed, 1 inconclusive, 1 passed of 3 checks; 1 not checked',
      'Next: kdr diagnose --cluster prod',
    ])
    expect(formatVerification(MIXED, style, { columns: 80 }, true).filter((line) => line.includes('$'))).toHaveLength(3)
    expect(formatVerificationScreen(MIXED, style, { columns: 80 })[0]).toMatch(/^FAIL/)
    expect(formatVerificationScreen(MIXED, style, { columns: 80 }).join()).not.toContain('Check one')
  })

  it('folds routine checks that have passed into one line, unless it is verbose', async () => {
    const style = await loadTextStyle({ colour: false, unicode: true })
    const checks = view(
      check('quorum', 'PASS', 'yes'),
      check('nodes', 'PASS', 'yes'),
      check('leaderless', 'FAIL', 'no'),
    )
    expect(formatVerification(checks, style, { columns: 80 }, false).slice(1, 3)).toEqual([
      'PASS          2 routine checks; -v lists them',
      'FAIL          Check leaderless: no',
    ])
    expect(formatVerification(checks, style, { columns: 80 }, true)).toContain('PASS          Check quorum: yes')
  })

  it("is a single line in a log, and counts as changed only if a check's result changes, not if only its details do", () => {
    expect(formatVerificationLogLine(MIXED)).toBe(
      '1970-01-01T00:00:00.000Z FAIL: 1 failed, 1 inconclusive, 1 passed of 3 checks; 1 not checked; FAIL Check two: orders-3 <b> & more',
    )
    expect(computeVerificationKey(view(check('one', 'PASS', 'a')))).toBe(
      computeVerificationKey(view(check('one', 'PASS', 'b'))),
    )
    expect(computeVerificationKey(view(check('one', 'PASS', 'a')))).not.toBe(
      computeVerificationKey(view(check('one', 'UNKNOWN', 'a'))),
    )
  })

  it('is available as a JSON document with checks, consumer groups and load', () => {
    const groups = [{ group: 'billing', state: 'Stable', behind: 5, trend: 'shrinks', caughtUpIn: 1500 }] as const
    const parts = [part([check('one', 'UNKNOWN', 'not seen')], { groups, load: { at: 0, bytesPerSecond: 7, p99: 3 } })]
    expect(toVerificationJson({ ...MIXED, parts })).toMatchObject({
      schema: 'kdr/verification/1',
      result: 'UNKNOWN',
      checks: [{ part: 'system', id: 'one', result: 'UNKNOWN', commands: ['look at one'] }],
      groups: [{ group: 'billing', behind: 5, caughtUpSeconds: 2 }],
      load: { bytesPerSecond: 7, p99Millis: 3 },
    })
  })

  it('is available as a JUnit report with escaped XML characters', () => {
    const xml = toVerificationJunit(MIXED.parts)
    expect(xml).toContain('tests="3" failures="1" errors="0" skipped="1"')
    expect(xml).toContain('<failure message="orders-3 &lt;b&gt; &amp; more"/>')
  })
})
