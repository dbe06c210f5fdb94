// The screens of the usual fault of each scenario, kept in the folder `screens` so that a change shows in a diff.
// `npx vitest run test/simulated/output/screens.test.ts --update` rewrites them.
import { describe, expect, it } from 'vitest'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { Approver, RunDeps, RunResult } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { isHarmlessEffect } from '../../../src/engine/task.ts'
import { splitAtCommands } from '../../../src/model/command-layout.ts'
import { seconds } from '../../../src/units.ts'
import { createRoom, makeLampRunbook, prepareLampRun, switchOn } from '../../helpers/lamps.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { RUNBOOK_CASES } from '../runbook-cases.ts'
import { expectScreenRules } from '../screen-rules.ts'
import { transcribeDryRun, transcribeLog, transcribeRun } from '../transcript.ts'
import { composeBackupRestore, USUAL_RUNS } from '../usual-runs.ts'

/** The most lines that a run may leave on the screen, questions included. */
const LINE_LIMITS: Readonly<Record<string, number>> = {
  'single-broker': 24,
  'multi-broker': 32,
  zookeeper: 32,
  'schema-registry': 32,
  'complete-loss': 66,
}

/** Times change with every added request, and sizes with Node's zlib. They alone do not outdate a screen. */
const maskMeasurements = (lines: readonly string[]): string =>
  `${lines.join('\n')}\n`
    .replaceAll(/[\d.]+ m?(s|KiB)\b/g, 'N $1')
    .replaceAll(/\d\d:\d\d:\d\d(\.\d+)?/g, 'HH:MM:SS')
    .replaceAll(/\b\d{8}-\d{6}-([a-z-]+)-[0-9a-f]{6}\b/g, 'DATE-$1-ID')

const flatten = (lines: readonly string[]): string => lines.join(' ').replaceAll(/\s+/g, ' ')

describe.each(USUAL_RUNS)('the screen of a $id run', ({ id, compose }) => {
  it('prints each step once, and omits only routine results', async () => {
    const { lines, events, result } = await transcribeRun(await compose())
    expect(result.outcome, result.why).toBe('recovered')
    await expect(maskMeasurements(lines)).toMatchFileSnapshot(`screens/${id}.txt`)
    expect(lines.length).toBeLessThanOrEqual(LINE_LIMITS[id] ?? Number.POSITIVE_INFINITY)

    expectScreenRules(lines, events)
    expectScreenRules(await transcribeLog(events), events)
    const screen = flatten(lines)
    for (const event of events) {
      if (event.type === 'step.settled' && (event.routine !== true || !isHarmlessEffect(event.effect)))
        // On the screen, a line break replaces the punctuation around a command.
        for (const part of splitAtCommands(event.brief ?? event.detail, event.lines ?? []))
          expect(screen).toContain(typeof part === 'string' ? part : part.line)
      if (event.type === 'gate.asked' && event.gate.routine !== true)
        for (const line of event.gate.text.slice(1)) expect(screen).toContain(flatten([line]).trim())
    }
  })

  it('ends a dry run with its plan, and does not present a predicted state of the cluster as the current one', async () => {
    const { lines, events } = await transcribeDryRun(await compose())
    await expect(maskMeasurements(lines)).toMatchFileSnapshot(`screens/${id}.dry-run.txt`)
    expect(lines.slice(-23).findLast((line) => /^(Plan:|\[)/.test(line))).toMatch(/^Plan: /)
    expect(lines.filter(({ length }) => length > 160)).toEqual([])
    expectScreenRules(lines, events)

    const assumption = lines.findIndex((line) => line.startsWith('From here on'))
    if (events.some((event) => event.type === 'step.preview' && event.projected && event.effect !== 'read'))
      expect(assumption).toBeGreaterThan(0)
    if (assumption > 0) expect(lines.slice(assumption).filter((line) => /^ *now:/.test(line))).toEqual([])
  })
})

/** Runs, checks the rules on the log, and returns it. `earlier` has the events before a resume. */
const checkLog = async (
  deps: RunDeps<unknown>,
  run: (deps: RunDeps<unknown>) => Promise<RunResult> = executeRun,
  earlier: readonly RunEvent[] = [],
) => {
  const events = earlier.slice(0, 1)
  const record = (event: RunEvent): void => {
    deps.events(event)
    events.push(event)
  }
  const result = await run({ ...deps, events: record })
  const lines = await transcribeLog(events)
  expectScreenRules(lines, events)
  return { log: flatten(lines), events, result }
}

it.each(RUNBOOK_CASES.filter(({ id }) => ['failover-planned', 'failback'].includes(id)))(
  'keeps the rules in the log of a $id',
  async ({ open }) => expect((await checkLog(await (await open()).boot())).result.outcome).toBe('recovered'),
)

it('keeps the rules in a rebuild that lacks its flags, and in one that is declined and resumed', async () => {
  const { boot } = await RUNBOOK_CASES.find(({ id }) => id === 'complete-loss')!.open()
  const approving = async (...effects: readonly string[]): Promise<RunDeps<unknown>> => ({
    ...(await boot()),
    approver: {
      needsPlan: true,
      ask: async ({ effect }) => ({ approved: effects.includes(effect), by: 'operator', answer: '' }),
    },
  })
  const approver = createGrantApprover({ allow: [], confirm: null, acceptLoss: [] }, 'simulated')
  expect((await checkLog({ ...(await boot()), approver })).log).toMatch(/! stop the clients.*APPROVAL MISSING/)

  const { log, events, result } = await checkLog(await approving('lose-data'))
  const resume = async (...effects: readonly string[]) =>
    (await checkLog(await approving(...effects), (deps) => executeRun(deps, result.run), events)).log
  for (const each of [log, await resume()])
    expect(each).toMatch(/the answer to "Stop [^"]+" was no; kdr has not changed the cluster/)
  expect(await resume('stop')).toContain('was no; earlier steps have changed the cluster')
  expect(await resume('change')).toContain('RECOVERED and verified')
})

it('shows the title and the detail of every result with -v', async () => {
  const { lines, events } = await transcribeRun(await composeBackupRestore(), true)
  for (const event of events)
    if (event.type === 'step.settled') expect(flatten(lines)).toContain(`${event.title}: ${event.detail}`)
})

it('shows the long commands of a dry run with -v', async () => {
  const { lines } = await transcribeDryRun(await composeBackupRestore(), true)
  expect(lines).toContainEqual(expect.stringMatching(/\$ kafka-topics.sh --create .{160}/))
})

it('mentions unbalanced leaders after a declined election without calling them a failure', async () => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const approver: Approver = {
    ask: async ({ effect }) => ({ approved: effect === 'restart', by: 'operator', answer: '' }),
  }
  const { deps, events } = composeRun(simulation, { approver })

  expect((await executeRun(deps)).outcome).toBe('recovered')
  expect(events.find((event) => event.type === 'step.settled' && event.step === 'check-stability')).toMatchObject({
    routine: false,
    brief: expect.stringMatching(/^healthy for .*; also: the leaders are not balanced: \d+ %/),
  })
})

it('shortens the plan of a dry run with 60 changes to the screen, except with -v', async () => {
  const lamps = Array.from({ length: 60 }, (_, at) => `lamp${at}`)
  const room = createRoom(...lamps)
  const { deps } = prepareLampRun(room, makeLampRunbook(...lamps.map((lamp) => switchOn(room, lamp))))
  const { lines } = await transcribeDryRun(deps)
  expect(flatten(lines.slice(-23))).toMatch(/Plan: 60 changes .* more \(-v lists them\).* DRY RUN/)
  expect(flatten((await transcribeDryRun(deps, true)).lines)).toMatch(/Plan: 60 changes .*lamp59/)
})
