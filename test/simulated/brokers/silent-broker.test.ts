// The kernel still accepts connections for a broker without file descriptors, so a request hangs instead of failing.
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { composeRun, openSimulation } from '../harness.ts'

it('recovers an outage without waiting for the log end offsets of a broker that is out of files', async () => {
  const simulation = openSimulation()
  const { faults, clock, ports, state, world } = simulation
  await faults.inject('exhaust-files', { broker: 2 }, NO_ABORT)
  await faults.inject('exhaust-files', { broker: 3 }, NO_ABORT)
  await clock.sleep(seconds(30))
  const offsets: typeof ports.kafka.offsets = async (query, rows, signal) => {
    if ('broker' in query && getSimNode(state, `kafka${query.broker}`).refusing) await clock.sleep(minutes(1), signal)
    return ports.kafka.offsets(query, rows, signal)
  }
  const hanging = { ...simulation, ports: { ...ports, kafka: { ...ports.kafka, offsets } } }

  const { outcome, why } = await executeRun(composeRun(hanging, { scenario: multiBrokerRunbook }).deps)
  expect(outcome, why).toBe('recovered')
  expect(world.harms).toEqual([])
})
