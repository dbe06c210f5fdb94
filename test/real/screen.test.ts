// Runs on the simulation, in a real terminal of 80 by 24: the first question is on one screen with its plan, and no
// output, resize or slow survey takes a question or its half-typed answer away.
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createLiveRenderer } from '../../src/cli/output/renderers.ts'
import { loadTextStyle } from '../../src/cli/output/text.ts'
import { createPrompter } from '../../src/cli/run/approval.ts'
import { listenForSignals } from '../../src/cli/signals.ts'
import { openTerminal } from '../../src/cli/terminal.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import type { Fault } from '../../src/ports/faults.ts'
import type { Notifier } from '../../src/ports/services.ts'
import { ALL_SCENARIOS } from '../../src/scenarios/index.ts'
import { type DrilledScenario, loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { minutes, seconds } from '../../src/units.ts'
import { createRoom, makeLampRunbook, prepareLampRun, switchOn, verifyLight } from '../helpers/lamps.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from '../simulated/complete-loss-setup.ts'
import { numbered, Shop } from '../simulated/data-recovery-setup.ts'
import { composeRun, openSimulation } from '../simulated/harness.ts'
import { composeRestore } from '../simulated/restore-setup.ts'
import { openTmuxPane, type TmuxPane } from './tmux.ts'

const QUESTION = /\n\? (Do it now\? .*\(\S+\)|Type .* to decline:)$/

let pane: TmuxPane
beforeEach(() => {
  pane = openTmuxPane()
})
afterEach(() => pane.close())

/** Starts or resumes the run with the renderer and the questions of the command line. */
const runAtTerminal = async <Options>(deps: RunDeps<Options>, resume?: string) => {
  const { host } = pane
  const terminal = openTerminal({ color: false, quiet: false, verbose: false }, 'text', host)
  const style = await loadTextStyle(terminal)
  const interruption = listenForSignals(host, terminal.err)
  const renderer = createLiveRenderer(terminal, { style, now: () => deps.ports.clock.now(), asks: true })
  const { approver, desk } = createPrompter({ terminal, style, interruption, host })
  const all = { ...deps, events: renderer.sink, interrupt: interruption, approver, failureHandler: desk }
  const result = executeRun(all, resume).finally(renderer.close)
  return { terminal, result }
}

const composeBroken = async (entry: DrilledScenario): Promise<RunDeps<never>> => {
  if (entry.rebuilds === true) return composeRebuild(await openLostCluster()).deps as never
  if (entry.subject === undefined) {
    const simulation = openSimulation({ registries: 2 })
    await simulation.faults.inject(entry.drill.usual, {}, NO_ABORT)
    return composeRun(simulation, { scenario: await loadRunbook(entry) }).deps as never
  }
  const shop = new Shop()
  await shop.send(numbered('old', 30))
  await shop.consume('billing', 3)
  await shop.backUp()
  await shop.send(numbered('new', 6))
  await shop.break(entry.drill.usual as Extract<Fault, 'delete-topic' | 'reset-offsets'>)
  return (await shop.compose(entry)).deps as never
}

const composeReplacingRestore = async (): Promise<RunDeps<never>> => {
  const { simulation, store, name } = await openBackedUpCluster()
  return composeRestore(simulation, store, { name, existing: 'recreate' }).deps as never
}

/** `count` lamps, and a step for each. */
const composeLamps = (count: number, effect: 'restart' | 'stop' = 'restart') => {
  const lamps = numbered('lamp', count)
  const room = createRoom(...lamps)
  const runbook = makeLampRunbook(...lamps.map((lamp) => switchOn(room, lamp, { effect })), verifyLight('lamp0'))
  return { room, ...prepareLampRun(room, runbook) }
}

describe('the first approval prompt of a recovery run', () => {
  it.each([
    ...ALL_SCENARIOS.map((entry) => [entry.id, () => composeBroken(entry)] as const),
    ['a backup restore', composeReplacingRestore] as const,
    ['a run with 60 changes', async () => composeLamps(60).deps as never] as const,
  ])('fits on one screen with the plan of %s', async (_, compose) => {
    const { result } = await runAtTerminal(await compose())
    const screen = await pane.waitFor(QUESTION)
    expect(screen).toMatch(/^Plan: \d+ changes?\n( {2}.*\n)+(.*\n){0,2}Change: /m)
    expect(pane.history()).not.toMatch(/nothing to do|StatefulSet|ordinal/)
    pane.press('C-c')
    expect((await result).exit).toBe('interrupted')
  })
})

describe('an approval prompt that waits for an answer', () => {
  const channels = ['webhook', 'PagerDuty']
  const notifier: Notifier = {
    levels: [{ role: 'On call', contacts: [], at: 50, channels }],
    answerTimeout: minutes(1),
    keepsAlerts: () => false,
    send: async () => {},
  }
  const typed =
    /Plan: 2 changes\n.*lamp0 on \(stop\)\n.*lamp1 on \(stop\)\nChange: .*\n {2}light\n\? Type lamp0 to do it, Enter to decline: lam$/

  it('keeps the plan and the typed text on screen through notifications, warnings, other output and resizes', async () => {
    const { deps, simulation, room } = composeLamps(2, 'stop')
    const { terminal, result } = await runAtTerminal({ ...deps, notifier })
    await pane.waitFor(QUESTION)
    pane.press('lam')
    await pane.waitFor(typed)
    await simulation.clock.sleep(minutes(6))
    terminal.err('the store does not answer')
    terminal.json({ on: 'standard output' })
    expect(await pane.waitFor(/standard output/)).toMatch(/called On call, PagerDuty[\s\S]*50 % used[\s\S]*the store/)
    await pane.waitFor(typed)
    await pane.resize(40, 20)
    await pane.waitFor(/Change: switch lamp0 on \(stop, on\n {2}simulated\)\n[\s\S]*:\n lam$/)
    await pane.resize(80, 24)
    await pane.waitFor(typed)
    expect(pane.history().match(/Plan: |\? Type|standard output/g)).toEqual(['standard output', 'Plan: ', '? Type'])
    pane.press('p0', 'Enter')
    await pane.waitFor(/Change: switch lamp1 on[\s\S]*decline:$/)
    pane.press('C-c')
    expect((await result).outcome).toBe('stopped')
    expect(room.switched).toEqual(['lamp0'])
  })

  it('replaces the progress line, and ignores keys that were pressed before it appeared', async () => {
    const { deps, simulation, room } = composeLamps(2)
    let answer = () => {}
    const slow = new Promise<void>((resolve) => {
      answer = resolve
    })
    const { result } = await runAtTerminal({
      ...deps,
      observe: async (...asked) => {
        await Promise.all([slow, simulation.clock.sleep(seconds(20))])
        return deps.observe(...asked)
      },
    })
    await pane.waitFor(/… Lights out: looking at the cluster \(20 s, 9 min to target\)$/)
    pane.press('y', 'Enter')
    await pane.waitFor(/^y/m)
    answer()
    const screen = await pane.waitFor(QUESTION)
    // The live line is drawn once a second.
    await new Promise((resolve) => setTimeout(resolve, 1200))
    expect(await pane.waitFor(QUESTION)).toBe(screen)
    expect(room.switched).toEqual([])
    pane.press('a', 'Enter')
    expect((await result).outcome).toBe('recovered')
  })

  it('keeps the selected entry of the menu after a failed step when a note is printed', async () => {
    const { deps, room } = composeLamps(1)
    room.hooks.instead = () => {}
    const { terminal, result } = await runAtTerminal(deps)
    await pane.waitFor(QUESTION)
    pane.press('y', 'Enter')
    await pane.waitFor(/> stop here/)
    pane.press('Up')
    await pane.waitFor(/> skip the step/)
    terminal.err('a note')
    await pane.waitFor(/a note\n\? Switch lamp0 on: what now\?\n {2}retry.*\n.*\n> skip the step/)
    pane.press('Down', 'Enter')
    expect((await result).outcome).toBe('stopped')
  })
})

it('shows the remaining planned changes in a resumed run, and lets one answer approve them all', async () => {
  const loss = await openLostCluster()
  const first = await runAtTerminal(composeRebuild(loss).deps)
  for (const change of ['restore', 'stop']) {
    const screen = await pane.waitFor(new RegExp(`Change: ${change} [\\s\\S]*decline:$`))
    pane.press([...screen.matchAll(/Type "?(.*?)"? to do it/g)].at(-1)?.[1] ?? '', 'Enter')
  }
  await pane.waitFor(/Change: apply[\s\S]*\(y\/N\/a\/\?\)$/)
  pane.press('C-c')
  const { run, outcome } = await first.result
  expect(outcome).toBe('stopped')
  const resumed = await runAtTerminal(composeRebuild({ ...loss, simulation: loss.simulation.reboot() }).deps, run)
  await pane.waitFor(/Plan: \d+ of \d+ changes left\n +\[5\] apply[\s\S]*Change: apply[\s\S]*\(y\/N\/a\/\?\)$/)
  pane.press('a', 'Enter')
  await pane.waitFor(/applications ready and healthy/)
  expect((await resumed.result).outcome).toBe('recovered')
})
