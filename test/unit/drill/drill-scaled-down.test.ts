// After a failed recovery, a drill scales the stopped nodes up again.
import { expect, it } from 'vitest'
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
