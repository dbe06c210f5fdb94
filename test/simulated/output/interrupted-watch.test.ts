// A run whose final watch the operator ends keeps the time and the loss that it has measured.
import { describe, expect, it } from 'vitest'
import { toRunListJson } from '../../../src/cli/commands/runs/list.ts'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { SignalName } from '../../../src/model/verdict.ts'
import { type RunSummary, readRunSummary } from '../../../src/report/history.ts'
import { renderMarkdownReport } from '../../../src/report/page.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { composeRun } from '../harness.ts'
import { RUNBOOK_CASES } from '../runbook-cases.ts'
import { openStaggeredOutage } from '../staggered-outage.ts'

const isStartOf = (step: string) => (event: RunEvent) => event.type === 'step.started' && event.step === step

const boot = async (id: string) => (await RUNBOOK_CASES.find((each) => each.id === id)!.open()).boot()

const measureSecondsToProof = (lines: RunSummary['lines']) => {
  const proof = lines.findLast((line) => line.type === 'step.settled' && line.proves === 'recovery')!
  return (Date.parse(proof.at) - Date.parse(lines[0]!.at)) / 1000
}

/** Sends the signal at the first event for which `isDue` holds, and returns every view of the run. */
const interrupt = async <Options>(deps: RunDeps<Options>, signal: SignalName, isDue = isStartOf('check-stability')) => {
  const stop = new AbortController()
  const result = await executeRun({
    ...deps,
    interrupt: { signal: stop.signal, cause: () => signal },
    events: (event) => void (isDue(event) && stop.abort()),
  })
  const summary = readRunSummary(deps.store, result.run)
  const report = buildIncidentReport({ ...summary, unreadable: null, detected: null, earlier: null, next: null })
  return {
    result,
    report,
    lines: summary.lines,
    listed: toRunListJson(summary),
    page: renderMarkdownReport(report).join('\n'),
    screen: formatRunEnding(summary.finished!, summary.started).join('\n'),
  }
}

describe('a signal during the final watch', () => {
  it.each([
    ['single-broker', 'SIGINT'],
    ['multi-broker', 'SIGTERM'],
    ['zookeeper', 'SIGHUP'],
    ['disk-full', 'SIGINT'],
    ['partitions', 'SIGTERM'],
    ['schema-registry', 'SIGHUP'],
    ['complete-loss', 'SIGINT'],
  ] as const)('keeps the time and the loss of a recovery of %s (%s)', async (id, signal) => {
    const whole = await executeRun(await boot(id))
    const { result, report, listed, page, screen, lines } = await interrupt(await boot(id), signal)
    const { rpoRecords, rpoSeconds, verdict } = whole
    // The real threads of a restore end in any order, so two runs of a rebuild need not take the same time.
    const rtoSeconds = measureSecondsToProof(lines)
    const outageBeforeRun = verdict.incidentTime!.seconds - whole.rtoSeconds!

    expect(result).toMatchObject({ outcome: 'stopped', exit: 'stopped', rtoSeconds, rpoRecords, rpoSeconds })
    expect(result.verdict).toMatchObject({ cause: signal, finalWatch: 'unfinished', loss: verdict.loss })
    expect(result.verdict.incidentTime).toEqual({
      ...verdict.incidentTime,
      seconds: expect.closeTo(outageBeforeRun + rtoSeconds, 3),
    })
    expect(listed).toMatchObject({ result: expect.stringContaining('the watch was not finished'), rtoSeconds })
    expect(screen).toMatch(/^STOPPED after the checks had passed.*^Not checked: whether the cluster stays healthy/ms)
    expect(screen).toMatch(/^Loss: (none|(at most )?the last)/m)
    expect(screen).not.toContain('so far')
    expect(report).toMatchObject({
      budget: { verified: true, usedSeconds: rtoSeconds },
      resolvedAt: expect.any(String),
    })
    expect(report.summary).toMatch(/^Passed its checks, in .* but: the watch was not finished/)
    expect(page).not.toMatch(/not recovered|cannot tell/)
  })

  it('keeps a doubt about the loss', async () => {
    const { simulation } = await openStaggeredOutage('kraft')
    const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook, approver: createDrillApprover(true) })
    const { result, report, screen } = await interrupt(deps, 'SIGINT')
    expect(result).toMatchObject({ exit: 'stopped', verdict: { loss: { kind: 'unknown' }, missedTargets: ['rpo'] } })
    expect(screen).toMatch(/possibly more.*^Loss: not known$/ms)
    expect(report.summary).toContain('kdr cannot tell whether records were lost')
  })
})

it('does not call a finished watch unfinished', async () => {
  const isWatchOver = (event: RunEvent) => event.type === 'step.settled' && event.proves === 'stability'
  const { result, screen } = await interrupt(await boot('complete-loss'), 'SIGINT', isWatchOver)
  expect(result.verdict).toMatchObject({ finalWatch: 'passed' })
  expect(screen).not.toContain('watch')
})

it('claims no result if the signal comes before the verification', async () => {
  const { result, screen } = await interrupt(await boot('single-broker'), 'SIGINT', isStartOf('verify-recovery'))
  expect(result.verdict.finalWatch).toBeUndefined()
  expect(screen).toMatch(/^Loss: not measured$/m)
})
