// On a busy machine, no answer may come in time for a while. A drill then asks again, as a run does.
import { expect, it } from 'vitest'
import { type Millis, minutes, seconds } from '../../../src/units.ts'
import { composeRun, openSimulation } from '../../simulated/harness.ts'
import { runDrill } from '../../simulated/operations.ts'

const REQUEST_TIMEOUT_MS = seconds(10)

/** Starts a drill in which the nodes and Kafka give no answer for `duration`, from the beginning of `phase`. */
const drillWithSilence = (phase: string, duration: Millis) => {
  const simulation = openSimulation({ mode: 'kraft' })
  const { clock, state, faults } = simulation
  const lines: string[] = []
  const onPhase = (line: string) => {
    lines.push(line)
    if (line !== phase) return
    const end = clock.now() + duration
    state.hooks.hangs = (call) =>
      /^(platform\.members|kafka\.|backup\.|probe\.)/.test(call) && clock.now() < end && REQUEST_TIMEOUT_MS
  }
  const { deps } = composeRun(simulation)
  return { clock, lines, report: runDrill({ deps, faults, fault: 'kill-broker', kafka: '4', onPhase, before: [] }) }
}

it.each(['check that the cluster is healthy', 'write test records', 'diagnose', 'recover'])(
  'a drill passes although no answer comes for 100 s in its phase "%s"',
  async (phase) => {
    const { lines, report } = drillWithSilence(phase, seconds(100))
    expect(await report).toMatchObject({ problems: [], outcome: 'recovered', diagnosis: { got: 'single-broker' } })
    expect(lines).toContain(phase)
  },
)

it('a drill says once that it waits, gives up after 5 min, and breaks no cluster that it cannot see', async () => {
  const { clock, lines, report } = drillWithSilence('check that the cluster is healthy', minutes(60))
  const start = clock.now()
  await expect(report).rejects.toMatchObject({ code: 'not-healthy' })
  expect(Math.floor((clock.now() - start) / minutes(1))).toBe(5)
  expect(lines.slice(1)).toEqual(['the cluster answers too slowly, so kdr asks again for up to 5 min'])
})
