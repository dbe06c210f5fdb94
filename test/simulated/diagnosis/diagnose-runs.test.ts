// What `kdr diagnose` advises while a run is under way, or has crashed or stopped. Each advised command is then run:
// none may end at the lock.
import { expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { adviseWithRun, findOpenRun } from '../../../src/operations/diagnose/open-run.ts'
import type { DiagnosisView } from '../../../src/operations/diagnose/view.ts'
import { buildDiagnosisView } from '../../../src/operations/diagnose/view.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { hours, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { getDisasters } from '../disasters.ts'
import { runCommand } from '../follow-next.ts'
import { composeRealRun, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const breakMore = async (simulation: Simulation, fault: Fault, broker = 2): Promise<Simulation> => {
  await simulation.beside().faults.inject(fault, { broker }, NO_ABORT)
  await simulation.beside().clock.sleep(seconds(30))
  return simulation
}
const openBroken = () => breakMore(openSimulation(), 'kill-broker')

/** Kills kdr at its first question. */
const crashRun = async (world: Simulation): Promise<string> => {
  const simulation = world.beside()
  const events = ({ type }: { readonly type: string }) => type === 'gate.asked' && simulation.kill()
  await expect(executeRun(composeRealRun(simulation, { events }))).rejects.toThrow()
  return world.store.list()[0] ?? ''
}

/** Ctrl-C right after the first change. */
const interruptRun = async (world: Simulation): Promise<string> => {
  const stop = new AbortController()
  const events = ({ type }: { readonly type: string }) => type === 'step.acted' && stop.abort()
  const interrupt = { signal: stop.signal, cause: () => 'SIGINT' as const }
  const { run, outcome } = await executeRun(composeRealRun(world.beside(), { events, interrupt }))
  expect(outcome).toBe('stopped')
  await world.clock.sleep(seconds(60))
  return run
}

const readText = async (view: DiagnosisView): Promise<string> =>
  (await formatScreen(view)).join(' ').replaceAll(/ +/g, ' ')

it('advises watching a recovery run that is waiting at an approval prompt', async () => {
  const simulation = await openBroken()
  const seen: DiagnosisView[] = []
  const drill = createDrillApprover()
  const ask: typeof drill.ask = async (...given) => {
    seen.push(await readDiagnosisView(simulation))
    return drill.ask(...given)
  }
  const { run } = await executeRun(composeRealRun(simulation.beside(), { approver: { ask } }))
  const [view] = seen as [DiagnosisView]
  expect(view.next).toEqual(['runs', 'show', run, '--follow'])
  expect(await readText(view)).toMatch(
    /Run: single-broker by \S+ is under way, begun .* ago, and waits for an answer Do not: start another recovery/,
  )
  expect(await formatScreen(await readDiagnosisView(simulation))).toHaveLength(6)
})

it('advises resuming a run that has crashed', async () => {
  const simulation = await openBroken()
  const run = await crashRun(simulation)
  const view = await readDiagnosisView(simulation)
  expect(view).toMatchObject({ openRun: { state: 'crashed', hasLock: true }, command: `kdr runs resume ${run}` })
  expect(await runCommand(simulation, view.next)).toMatchObject({ outcome: 'recovered' })
  expect((await readDiagnosisView(simulation)).run).toBeNull()
})

it.each([
  ['the failure has grown since', (simulation: Simulation) => breakMore(simulation, 'kill-broker', 3), 'multi-broker'],
  ['that run is more than a day old', (simulation: Simulation) => simulation.clock.sleep(hours(25)), 'single-broker'],
])(
  'advises a new recovery that takes over the lock of a crashed run with --take-over if %s',
  async (_, change, scenario) => {
    const simulation = await openBroken()
    const run = await crashRun(simulation)
    await change(simulation)
    const { next } = await readDiagnosisView(simulation)
    expect([...next.slice(0, 2), ...next.slice(-2)]).toEqual(['recover', scenario, '--take-over', run])
  },
)

it('advises resuming an interrupted run for up to one day, even if the cluster has healed', async () => {
  const simulation = await openBroken()
  const run = await interruptRun(simulation)
  const view = await readDiagnosisView(simulation)
  expect(view).toMatchObject({ diagnosis: { verdict: 'healthy' }, next: ['runs', 'resume', run] })
  await simulation.clock.sleep(hours(25))
  expect(await readDiagnosisView(simulation)).toMatchObject({ run: null, next: [] })
})

it.each<[Fault, string]>([
  ['kill-broker', 'single-broker'],
  ['stop-zookeeper', 'zookeeper'],
])(
  'advises a new recovery, instead of resuming an interrupted run, after the new fault %s',
  async (fault, scenario) => {
    const simulation = await openBroken()
    await interruptRun(simulation)
    const { next } = await readDiagnosisView(await breakMore(simulation, fault, 3))
    expect(next.slice(0, 2)).toEqual(['recover', scenario])
  },
)

it('advises resuming an interrupted run while the replicas catch up', async () => {
  const simulation = await openBroken()
  simulation.state.hooks.catchUpDelay = () => hours(1)
  const run = await interruptRun(simulation)
  expect(await readDiagnosisView(simulation)).toMatchObject({
    diagnosis: { verdict: 'at-risk' },
    next: ['runs', 'resume', run],
  })
})

it('says why a run has failed, and does not advise a resume that would fail again', async () => {
  const simulation = await openBroken()
  simulation.state.hooks.exitAfter = () => 100
  const { why, hint } = await executeRun(composeRealRun(simulation.beside()))
  expect(hint).not.toMatch(/^kdr runs resume/)
  const view = await readDiagnosisView(simulation)
  expect(view.run).toContain(why)
  expect(await readText(view)).not.toContain('runs resume')
})

it('advises resuming a failed recovery even after the cluster has become healthy, so that the run can count the lost records', async () => {
  const simulation = await openBroken()
  const { state } = simulation
  state.hooks.exitAfter = () => 100
  const { run } = await executeRun(composeRealRun(simulation.beside()))

  state.hooks.exitAfter = () => null
  for (const { name } of state.brokers) getDisasters(simulation).revive(name)
  await simulation.clock.sleep(seconds(60))
  expect(await readDiagnosisView(simulation)).toMatchObject({
    diagnosis: { verdict: 'healthy' },
    next: ['runs', 'resume', run],
  })

  expect(await executeRun(composeRealRun(simulation.beside()), run)).toMatchObject({ exit: 'ok', rpoRecords: 0 })
  expect(await readDiagnosisView(simulation)).toMatchObject({ run: null, next: [] })
})

it('asks the operator to check whether a recovery run on another host has ended', async () => {
  const simulation = await openBroken()
  const run = await crashRun(simulation)
  const { survey, diagnosis } = await readDiagnosisView(simulation)
  const held = await simulation.lock.inspect(survey.target)
  const now = simulation.clock.now()
  const open = findOpenRun(simulation.store, held && { ...held, alive: 'unknown' }, survey, now)
  const cluster = { cluster: 'prod', hasPlatform: true, selection: { config: 'my.yaml' } }
  expect(buildDiagnosisView(cluster, survey, diagnosis, open && adviseWithRun(diagnosis, open, now))).toMatchObject({
    next: [],
    instead: expect.stringMatching(
      `^ask .* If it does not: kdr runs resume ${run} --take-over ${run} --config my.yaml$`,
    ),
  })
})
