// What a laboratory never has: many brokers that are down at once and say nothing, and many topics to change one by
// one.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'

const DEAD = Array.from({ length: 9 }, (_, at) => `kafka${at + 1}`)

it.each([
  ['nine brokers', multiBrokerRunbook, DEAD],
  ['the quorum and nine brokers', quorumRunbook, ['zk1', 'zk2', 'zk3', ...DEAD]],
] as const)('recovers %s although reading their logs hangs', async (_, scenario, names) => {
  const simulation = openSimulation({ brokers: 12 })
  getDisasters(simulation).cutPower(names)
  await simulation.clock.sleep(30_000)
  const { platform } = simulation.ports
  const silent = {
    ...platform,
    logs: (...[, , signal]: Parameters<typeof platform.logs>) =>
      simulation.clock.sleep(3_600_000, signal).then(() => []),
  }
  const { deps } = composeRun(simulation, { scenario, ports: { ...simulation.ports, platform: silent } })
  const result = await executeRun(deps)
  expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(listViolations(simulation)).toEqual([])
})

it('switches unclean election off for 40 topics without a timeout, although each request is slow', async () => {
  const configs = { 'min.insync.replicas': '2', 'unclean.leader.election.enable': 'true' }
  const simulation = openSimulation({
    topics: Array.from({ length: 40 }, (_, at) => ({ name: `orders${at}`, partitions: 1, configs })),
  })
  for (const broker of [1, 2]) await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
  await simulation.clock.sleep(30_000)
  const { kafka } = simulation.write
  const slow = {
    ...kafka,
    alterConfigs: async (...given: Parameters<typeof kafka.alterConfigs>) => {
      await simulation.clock.sleep(2000, given[2])
      return kafka.alterConfigs(...given)
    },
  }
  const { deps, events } = composeRun(simulation, {
    scenario: multiBrokerRunbook,
    write: { ...simulation.write, kafka: slow },
  })
  await executeRun(deps)
  expect(events.filter(({ type }) => type === 'step.failed')).toEqual([])
})
