// The last check of a recovery claims health only for a period in which every survey was healthy.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { unknown } from '../../../src/model/known.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'

it('the stability check after a recovery starts its waiting period again if the cluster does not look healthy at one reading', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
  const { deps, events } = composeRun(simulation)
  let spoiltAt = 0
  const observe: typeof deps.observe = async (...asked) => {
    const now = await deps.observe(...asked)
    const began = events.find((event) => event.type === 'step.started' && event.step === 'check-stability')
    if (began === undefined || spoiltAt > 0 || now.takenAt < Date.parse(began.at) + 3000) return now
    spoiltAt = now.takenAt
    return { ...now, partitions: unknown('no answer', 'test') }
  }
  expect((await executeRun({ ...deps, observe })).exit).toBe('ok')
  const end = events.filter((event) => event.type === 'step.settled').find(({ step }) => step === 'check-stability')
  expect(end?.detail).toContain('after 1 interruption')
  expect(Date.parse(end?.at ?? '') - spoiltAt).toBeGreaterThanOrEqual(deps.options.stability)
})
