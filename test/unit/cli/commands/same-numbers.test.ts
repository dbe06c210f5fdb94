// A step has the same number and title wherever a person reads it: on the page of kdr show, in the dry run, in the run,
// in kdr runs show and in the report. The test compares what is printed.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { createFileRunStore } from '../../../../src/adapters/system/run-store.ts'
import type { RunDeps } from '../../../../src/engine/interaction.ts'
import { isHarmlessEffect } from '../../../../src/engine/task.ts'
import { readRunSummary } from '../../../../src/report/history.ts'
import { renderHtmlReport } from '../../../../src/report/html.ts'
import { renderMarkdownReport } from '../../../../src/report/page.ts'
import { buildIncidentReport } from '../../../../src/report/report.ts'
import { loadRunbook } from '../../../../src/scenarios/shared/scenario.ts'
import { zookeeperScenario } from '../../../../src/scenarios/zookeeper/index.ts'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { failOver, openPair } from '../../../simulated/failover-setup.ts'
import { composeRun, openSimulation } from '../../../simulated/harness.ts'
import { transcribeDryRun, transcribeRun } from '../../../simulated/transcript.ts'
import { USUAL_RUNS } from '../../../simulated/usual-runs.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())

const composeKraftQuorum = async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  const { kraft, usual } = zookeeperScenario.drill
  await simulation.faults.inject(kraft ?? usual, {}, NO_ABORT)
  return composeRun(simulation, { scenario: await loadRunbook(zookeeperScenario) }).deps
}

const composeFailback = async () => {
  const { pair } = await failOver()
  await pair.returnPrimary()
  return pair.compose('failback').deps
}

/** `id` is what follows kdr show. A restore has no page. */
const CASES = [
  ...USUAL_RUNS.filter(({ id }) => id !== 'restore'),
  { id: 'quorum', compose: composeKraftQuorum },
  { id: 'failover --planned', compose: async () => (await openPair()).compose('failover-planned').deps },
  { id: 'failback', compose: composeFailback },
]

/** The steps that a pattern finds, as `3/7 Title`. A list that names no total has its own length. */
const listSteps = (text: string, pattern: RegExp): readonly string[] => {
  const found = Array.from(text.matchAll(pattern), ({ groups = {} }) => groups)
  return found.map(({ number, total = found.length, title }) => `${number}/${total} ${title}`)
}

const SCREEN_HEADING = /^\[(?<number>\d+)\/(?<total>\d+)\] (?<title>.*)$/gm

/** Expands each line of steps without news, if it begins with the title of its first step. */
const listScreenSteps = (screen: string, steps: readonly string[]): readonly string[] =>
  [...screen.matchAll(/^\[(\d+)(?:-(\d+))?\/(\d+)\] (.*)$/gm)].flatMap(([, first, last = first, total, text]) => {
    const named = steps.slice(Number(first) - 1, Number(last))
    const line = `${first}/${total} ${text}`
    return [':', ';', ','].some((mark) => line.startsWith(`${named[0]}${mark}`)) ? named : [line]
  })

const showRun = async (deps: RunDeps<unknown>, run: string): Promise<string> => {
  const folder = createFileRunStore(path.join(kdr.home, 'state', 'kdr')).create(run)
  writeFileSync(path.join(folder.path, 'journal.ndjson'), `${deps.store.find(run).read().lines.join('\n')}\n`)
  return (await kdr(['runs', 'show', run])).out
}

it.each(CASES)(
  'numbers the steps of $id identically in kdr show, the dry run, the run and the report',
  { timeout: 120_000 },
  async (each) => {
    const { out: page } = await kdr(['show', ...each.id.split(' '), '--offline'])
    const steps = listSteps(page, /^## (?<number>\d+)\. (?<title>.*)$/gm)
    expect(steps.length).toBeGreaterThan(2)

    const deps = (await each.compose()) as RunDeps<unknown>
    const dryRun = await transcribeDryRun(deps)
    expect(listScreenSteps(dryRun.lines.join('\n'), steps)).toEqual(steps)

    const { lines, events, result } = await transcribeRun(deps)
    expect(result.outcome, result.why).toBe('recovered')
    const numbers = events.flatMap((event) =>
      'key' in event && event.type !== 'step.progress' ? [event.number ?? 0] : [],
    )
    expect(numbers).not.toContain(0)
    expect(numbers).toEqual(numbers.toSorted((a, b) => a - b))

    // A step that changes something has a heading of its own.
    const changing = events.flatMap((event) =>
      event.type === 'step.intent' && !isHarmlessEffect(event.effect) ? [steps[(event.number ?? 0) - 1]] : [],
    )
    expect(changing.length).toBeGreaterThan(0)
    for (const screen of [lines.join('\n'), await showRun(deps, result.run)]) {
      expect(listScreenSteps(screen, steps)).toEqual(steps)
      expect(listSteps(screen, SCREEN_HEADING)).toEqual(expect.arrayContaining(changing))
    }

    const summary = readRunSummary(deps.store, result.run)
    const report = buildIncidentReport({ ...summary, unreadable: null, detected: null, earlier: null, next: null })
    expect(listSteps(renderMarkdownReport(report).join('\n'), /^\| (?<number>\d+)\\\. (?<title>.*?) \|/gm)).toEqual(
      steps,
    )
    expect(listSteps(renderHtmlReport(report), /<li><span>(?<number>\d+)\. (?<title>.*?)<\/span>/g)).toEqual(steps)
  },
)
