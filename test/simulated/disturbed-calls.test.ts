// A sample of the disturbed calls. test/long/disturbed-calls.test.ts plays all of them.
import { expect, it } from 'vitest'
import { executeRun } from '../../src/engine/runner.ts'
import { KdrError } from '../../src/errors.ts'
import { minutes, seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { FIVE_SCENARIOS, planDisturbances, SEED } from './disturbed-calls.ts'
import { composeRun, openSimulation } from './harness.ts'

it.each(FIVE_SCENARIOS)('%s ends as usual if one call is disturbed', async (id) => {
  const { cases, usualEnding, listDifferences } = await planDisturbances(id, SEED)
  expect(usualEnding).toMatch(/^ok/)
  expect(await listDifferences(cases.filter((_, at) => (at + SEED) % 44 === 0))).toEqual([])
})

const refuse = () => {
  throw new KdrError('pods is forbidden', { code: 'forbidden' })
}

it.each([
  ['5 min for a silent platform', () => true, undefined, minutes(5)],
  ['as long as --stall-timeout says', () => true, minutes(20), minutes(20)],
  ['not at all after a refused permission', refuse, undefined, 0],
])('waits %s', async (_, disturb, stallTimeout, expected) => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  simulation.state.hooks.hangs = (call) => call === 'platform.members' && disturb()
  const start = simulation.clock.now()
  expect((await executeRun(composeRun(simulation, { stallTimeout }).deps)).exit).toBe('unknown')
  expect(simulation.clock.now() - start).toBeGreaterThanOrEqual(expected)
  expect(simulation.clock.now() - start).toBeLessThan(expected + seconds(25))
})
