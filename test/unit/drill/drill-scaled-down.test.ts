// After a failed recovery, a drill scales the stopped nodes up again. After an interruption, it only cleans up.
import { expect, it } from 'vitest'
import { signalError } from '../../../src/cli/signals.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { FaultInjector } from '../../../src/ports/faults.ts'
import { composeRun, makeGrantApprover, openSimulation } from '../../simulated/harness.ts'
import { runDrill } from '../../simulated/operations.ts'

const drilled = async (approver: Parameters<typeof composeRun>[1]) => {
  const simulation = openSimulation({ mode: 'kraft' })
  let calls = 0
  const faults: FaultInjector = {
    ...simulation.faults,
    restore: async () => {
      calls += 1
    },
  }
  const { outcome } = await runDrill({
    deps: composeRun(simulation, approver).deps,
    faults,
    fault: 'kill-broker',
    kafka: '4',
    onPhase: () => {},
    before: [],
  })
  return { outcome, restored: calls > 0 }
}

it('a drill undoes the fault that it injected if the recovery fails', async () => {
  const { outcome, restored } = await drilled({ approver: makeGrantApprover('simulated') })
  expect(outcome).not.toBe('recovered')
  expect(restored).toBe(true)
})

it('a drill does not undo the fault that it injected if the recovery succeeds', async () => {
  expect(await drilled({})).toEqual({ outcome: 'recovered', restored: false })
})

it.each([
  [true, ['recover']],
  [false, ['recover', expect.stringMatching(/could not delete the topic .*; the next drill deletes it$/)]],
])('an interrupted drill announces no scoring (temporary cluster: %s)', async (isTemporary, lastLines) => {
  const simulation = openSimulation({ mode: 'kraft' })
  const controller = new AbortController()
  const interrupt = { signal: controller.signal, cause: () => (controller.signal.aborted ? ('SIGINT' as const) : null) }
  const events = ({ type }: RunEvent): void => {
    if (type !== 'step.intent') return
    Object.assign(simulation.write.probe, { deleteTopic: () => Promise.reject(new Error('no broker answers')) })
    controller.abort(signalError('SIGINT', false))
  }
  const lines: string[] = []
  const drill = runDrill({
    deps: composeRun(simulation, { interrupt, events }).deps,
    faults: simulation.faults,
    fault: 'kill-broker',
    kafka: '4',
    onPhase: (line) => lines.push(line),
    before: [],
    isTemporary,
  })
  await expect(drill).rejects.toThrow('interrupted')
  expect(lines.slice(lines.indexOf('recover'))).toEqual(lastLines)
})
