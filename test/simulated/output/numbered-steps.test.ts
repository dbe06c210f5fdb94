// The numbered steps of every runbook, and their numbers in the events of a run and in what is read from its journal.
import { describe, expect, it } from 'vitest'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { listPlaces, listRunbookOutlines } from '../../../src/cli/run/own-steps.ts'
import { unique } from '../../../src/collections.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import type { JournalLine } from '../../../src/engine/journal.ts'
import { arrangeTasks, defineNumberedSteps, groupByStep, type Tasks } from '../../../src/engine/outline.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { OwnStep } from '../../../src/model/own-steps.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { renderHtmlReport } from '../../../src/report/html.ts'
import { findCurrentStep } from '../../../src/report/numbered-steps.ts'
import { renderMarkdownReport } from '../../../src/report/page.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { completeLossScenario } from '../../../src/scenarios/complete-loss/index.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { verifyLight } from '../../helpers/lamps.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeRunStarted } from '../../helpers/runs.ts'
import { composeRun, openSimulation } from '../harness.ts'

const RUNBOOKS = (await listRunbookOutlines()).map((runbook) => ({ id: runbook.names[0], ...runbook }))

const listNumbers = (events: readonly RunEvent[]) =>
  events.flatMap((event) => ('key' in event || 'choose' in event ? [event.number] : []))

const findNumber = (events: readonly RunEvent[], key: string) =>
  listNumbers(events.filter((event) => 'key' in event && event.key === key))[0]

const breakBroker = async () => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  return simulation
}

const reportOn = (lines: readonly JournalLine[], finished: Parameters<typeof buildIncidentReport>[0]['finished']) => {
  const given = { torn: false, broken: null, unreadable: null, detected: null, earlier: null, next: null }
  return buildIncidentReport({ lines, run: 'run', finished, ...given })
}

describe('the numbered steps of a runbook', () => {
  it.each(RUNBOOKS)(
    'are few for $id, and together contain each of its tasks once and in order',
    ({ id, outline, parts }) => {
      expect(outline.length).toBeLessThanOrEqual(id === 'complete-loss' ? 15 : 10)
      expect(unique(outline.map((step) => step.id))).toHaveLength(outline.length)
      expect(unique(outline.map((step) => step.title))).toHaveLength(outline.length)

      const tasks = listPlaces(parts).filter(({ kind }) => kind === 'step')
      const grouped = groupByStep(outline, parts).flatMap((step) => listPlaces(step.parts))
      expect(grouped.map((task) => task.id)).toEqual(tasks.map((task) => task.id))
    },
  )

  it('keep their numbers when a cluster starts on retained volumes without a restore', async () => {
    const { outline, steps } = await loadRunbook(completeLossScenario)
    const rebuild = { backup: null, deployment: [], applications: [], event: null, goneNodes: [] }
    const parts = steps({ ...composeRun(openSimulation()).deps.options, rebuild: { ...rebuild, fromBackup: 'kept' } })

    const used = groupByStep(outline, parts).filter((step) => step.parts.length > 0)
    expect(used.map(({ number, id }) => `${number} ${id}`)).toEqual([
      '1 check-loss',
      '5 deploy-cluster',
      '6 wait-for-cluster',
      '14 verify',
    ])
    expect(parts.map(({ id }) => id)).toEqual(['look', 'infrastructure', 'verify'])
  })

  it("cannot be defined so that one of the runbook's tasks is left out", () => {
    const step = defineNumberedSteps<Record<'listed' | 'forgotten', Tasks>>()
    const list = [step('only', 'Only', null, (t) => [t.listed])]
    expect(() => arrangeTasks(list, { listed: verifyLight('a'), forgotten: verifyLight('b') })).toThrow('forgotten')
  })
})

describe('a recovery run with numbered steps', () => {
  it('gives tasks, planned changes and approval prompts the same step numbers as its dry run, in rising order', async () => {
    const simulation = await breakBroker()
    const dry = composeRun(simulation)
    const planned = await rehearse({ ...dry.deps, isDryRun: true })
    const approver: Approver = { needsPlan: true, ask: async () => ({ approved: true, by: 'operator', answer: 'y' }) }
    const live = composeRun(simulation, { approver })
    const result = await executeRun(live.deps)

    for (const { events } of [dry, live]) {
      const numbers = listNumbers(events.filter(({ type }) => type !== 'step.progress'))
      expect(unique(numbers)).toEqual([1, 2, 3, 4, 5, 6, 7])
      expect(numbers).toEqual(numbers.toSorted())
      expect(events.find((event) => event.type === 'plan.made')?.changes[0]).toMatchObject({
        key: 'start-broker',
        number: 5,
      })
    }
    expect([planned.gates[0]?.number, result.gates[0]?.number]).toEqual([5, 5])
    expect([result.outcome, result.stoppedAt]).toEqual(['recovered', undefined])
  })

  it('says at which step it stopped, and goes on with the same numbers after a resume', async () => {
    const simulation = await breakBroker()
    const approver: Approver = { ask: async () => ({ approved: false, by: 'operator', answer: 'n' }) }
    const { run, stoppedAt } = await executeRun(composeRun(simulation, { approver }).deps)
    expect(stoppedAt).toEqual({ number: 5, of: 7, title: 'Start the broker' })

    const { lines, started, finished } = readRunSummary(simulation.store, run)
    expect(finished && formatRunEnding(finished, started)).toContain('Stopped at step 5 of 7: Start the broker')
    const page = renderMarkdownReport(reportOn(lines, finished)).join('\n')
    expect(page).toContain('| Stopped at step | 5 of 7: Start the broker |')
    expect(page).toMatch(/Verify the recovery \| not run \|/)
    // After a crash, the journal has no end.
    expect(findCurrentStep(lines.slice(0, -1))).toEqual(stoppedAt)

    const resumed = composeRun(simulation)
    await executeRun(resumed.deps, run)
    expect(resumed.events[0]).toMatchObject({ type: 'run.resumed', outline: started?.outline })
    expect(findNumber(resumed.events, 'start-broker')).toBe(5)
    expect(findCurrentStep(readRunSummary(simulation.store, run).lines)).toBeUndefined()
  })

  it('gives a user-defined step the number of the built-in step next to which it runs', async () => {
    const places = ['before run', 'after look', 'before restore', 'before start-broker', 'before canary', 'after run']
    const steps = places.map((place): OwnStep => {
      const [position, anchor = ''] = place.split(' ') as [OwnStep['position'], string]
      const action = { sentence: place, commands: [], prepare: () => ({ command: ['true'], cwd: '/', env: {} }) }
      const usual = { why: '', effect: 'notify', when: 'success', optional: false, digest: '', timeout: 5000 } as const
      return { id: `${position}-${anchor}`, title: place, position, anchor, action, ...usual }
    })
    const { deps, events } = composeRun(await breakBroker(), { ownSteps: { steps, answers: new Map() } })
    await executeRun(deps)
    expect(steps.map(({ id }) => findNumber(events, `own:${id}`))).toEqual([2, 2, 3, 5, 7, 7])
  })
})

describe('the report of a run with numbered steps', () => {
  const outline = ['Look', 'Skip', 'Start'].map((title, at) => ({ number: at + 1, title }))
  const phase = { type: 'phase.started', phase: 'all', title: 'Everything' }
  const task = (number?: number) => ({ type: 'step.nothing', step: 'task', key: 'task', why: '', number })
  const resumed = { type: 'run.resumed', mode: 'drill', actor: { user: 'u', host: 'h' }, reason: null, outline }

  /** A journal with one line every 10 s. */
  const toLines = (...entries: readonly object[]) =>
    entries.map((entry, seq) => ({
      ...entry,
      seq,
      at: new Date(Date.UTC(2026, 11, 24, 3, 0, 10 * seq)).toISOString(),
    })) as unknown as readonly JournalLine[]

  it('shows the duration of each step, without the time in which kdr did not run', () => {
    const note = { type: 'note', text: 'waiting' }
    const first = [{ ...makeRunStarted('run'), outline }, phase, task(1), task(3), note]
    const report = reportOn(toLines(...first, resumed, phase, task(1)), null)
    expect(report.steps.map(({ spans }) => spans.map(({ from, to }) => `${from}-${to}`))).toEqual([
      ['10-20', '60-70'],
      [],
      ['20-40'],
    ])
    expect(renderHtmlReport(report)).toContain('<span>3. Start</span> <b>20')
  })

  it('shows phases instead of steps if an older kdr began the run', () => {
    const old = [makeRunStarted('run'), phase, task()]
    for (const lines of [toLines(...old), toLines(...old, resumed, phase, task(1))])
      expect(renderMarkdownReport(reportOn(lines, null)).join('\n')).toMatch(/\| Phase \| Time \|\n.*\n\| Everything /)
  })
})
