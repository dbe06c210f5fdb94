// Screens, reports and handovers have no word of the code: no key of a task, and no value of an enumeration.
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { damageSimFiles } from '../../../src/adapters/simulated/disks.ts'
import { GLOSSARY } from '../../../src/cli/commands/help.ts'
import { compact, unique } from '../../../src/collections.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { EFFECTS } from '../../../src/engine/task.ts'
import { formatTaskTitle } from '../../../src/engine/task-titles.ts'
import { GUARDS } from '../../../src/model/guards.ts'
import { buildHandover } from '../../../src/report/handover.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { renderMarkdownReport } from '../../../src/report/page.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { ALL_SCENARIOS } from '../../../src/scenarios/index.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { transcribeDryRun, transcribeLog, transcribeRun } from '../transcript.ts'
import { USUAL_RUNS } from '../usual-runs.ts'

const openCommandLine = useCommandLine()

/** English words with a hyphen, and names that the simulated clusters and their platform give. */
const PLAIN_WORDS = [
  'read-only',
  'in-sync',
  'on-call',
  'dry-run',
  'kdr-canary',
  'mirror-a',
  'replication-offset-checkpoint',
]

const KNOWN_WORDS = new Set([
  ...PLAIN_WORDS,
  ...EFFECTS,
  ...GLOSSARY.flatMap(([words]) => words),
  ...ALL_SCENARIOS.map(({ id }) => id),
  ...Object.values(GUARDS).map(({ name }) => name),
])

/** Lists the words with a hyphen that no page explains, and the items of keys. Commands and paths have their own words. */
const listCodeWords = (lines: readonly string[]): readonly string[] => {
  const prose = lines
    .filter((line) => !/^\s*\$ /.test(line))
    .join('\n')
    .replaceAll('\\', '')
  const hyphenated = prose.match(/(?<![\w./=-])[a-z]+(?:-[a-z]+)+(?![\w/=-]|\.\w)/g) ?? []
  return unique([...hyphenated.filter((word) => !KNOWN_WORDS.has(word)), ...(prose.match(/\[[a-z][\w-]*\]/g) ?? [])])
}

const renderRecords = ({ store }: RunDeps<unknown>, run: string): readonly string[] => {
  const request = { ...readRunSummary(store, run), unreadable: null }
  const commands = { resumable: null, follow: '', report: '', diagnose: '' }
  const { happened, blocker, underWay, doNot } = buildHandover({
    ...request,
    ...commands,
    at: '',
    now: '',
    lock: null,
    doNot: [],
  })
  return [
    ...renderMarkdownReport(buildIncidentReport({ ...request, detected: null, earlier: null, next: null })),
    ...compact([...happened, blocker?.why, underWay, ...doNot]),
  ]
}

const composeCrashLoop = async (hidesLog: boolean) => {
  const simulation = openSimulation({ mode: 'kraft', restartPolicy: 'always', set: true })
  const node = getSimNode(simulation.state, 'kafka-2')
  damageSimFiles(simulation.state, node, ['checkpoint'])
  await simulation.clock.sleep(seconds(45))
  // The damage then shows only at the next start, and the run repairs it in a second round.
  if (hidesLog) Object.assign(node, { log: [], previousLog: [] })
  return composeRun(simulation, { broker: node.id }).deps as RunDeps<unknown>
}

const composeHang = async () => {
  const simulation = openSimulation()
  await simulation.faults.inject('hang-broker', {}, NO_ABORT)
  await simulation.clock.sleep(minutes(1))
  return composeRun(simulation).deps as RunDeps<unknown>
}

const RUNS = [
  ...USUAL_RUNS,
  { id: 'crash loop', compose: () => composeCrashLoop(false) },
  { id: 'crash loop with a second round', compose: () => composeCrashLoop(true) },
  { id: 'hang', compose: composeHang },
]

it.each(RUNS)('words the screens and the report of $id plainly, and lists no change twice', async ({ compose }) => {
  const deps = await compose()
  const dryRun = await transcribeDryRun(deps)
  const { lines, events, result } = await transcribeRun(deps)
  expect(result.outcome, result.why).toBe('recovered')
  const all = [...dryRun.lines, ...lines, ...(await transcribeLog(events)), ...renderRecords(deps, result.run)]
  expect(listCodeWords(all), all.join('\n')).toEqual([])
  for (const event of [...dryRun.events, ...events]) {
    const planned = event.type === 'plan.made' ? event.changes.map(({ sentence }) => sentence) : []
    expect(planned).toEqual(unique(planned))
  }
})

it('names a task by its title although the run ended at its question', async () => {
  const deps = await composeHang()
  const events: RunEvent[] = []
  const approver = { ask: async () => ({ approved: false, by: 'operator' as const, answer: 'n' }) }
  const { run } = await executeRun({ ...deps, approver, events: (event) => void events.push(event) })
  const { title, step } = events.findLast((event) => event.type === 'step.started')!
  const text = renderRecords(deps, run).join('\n')
  expect(text).toContain(`The run ended at “${title}”`)
  expect(text.toLowerCase()).not.toContain(`${step.replaceAll('-', ' ')} was declined`)
})

it('words the diagnosis, the journal and the handover of a crash loop plainly', async () => {
  const { kdr, deploy } = openCommandLine()
  const { ports, state } = deploy({ mode: 'kraft', restartPolicy: 'always' })
  damageSimFiles(state, getSimNode(state, 'kafka3'), ['checkpoint'])
  await ports.clock.sleep(seconds(45))
  for (const command of ['diagnose', 'recover --allow restart,change', 'runs show', 'runs show -f', 'runs handover']) {
    const { screen } = await kdr(command)
    expect(listCodeWords(screen.split('\n')), screen).toEqual([])
  }
  expect((await kdr('runs show -v')).text).toContain('move-files-aside[files]')
})

it.each([
  ['move-files-aside[again][files-again]', 'Do it (again)'],
  ['move-files-aside[rest-2][files]', 'Do it (broker 2)'],
  ['stop-empty-member[zookeeper-0]', 'Do it (zookeeper-0)'],
  ['await-stuck[await-isr-1]', 'Do it (attempt 1)'],
  ['first-load[2]', 'Do it (stage 2)'],
  ['hold-brokers[hold]', 'Do it'],
])('names the task %s', (key, expected) => {
  expect(formatTaskTitle('Do it', { step: key.replace(/\[.*/, ''), key })).toBe(expected)
})
