import { appendToLeader, createSimTopic } from '../../src/adapters/simulated/controller.ts'
import { seconds } from '../../src/units.ts'
import { getDisasters } from './disasters.ts'
import type { Simulation } from './simulation.ts'

/** Broker 2 runs without the oldest 90 of the 100 records of pay-0, and is its preferred leader. */
export const trimPreferredReplica = async (cluster: Pick<Simulation, 'state' | 'ports'>): Promise<void> => {
  const [{ state, ports }, disasters] = [cluster, getDisasters(cluster as Simulation)]
  const partition = createSimTopic(state, { name: 'pay', assignments: [[2, 3, 1]], configs: {} }).partitions[0]!
  const records = Array.from({ length: 100 }, () => ({ key: null, value: Buffer.from('kept') }))
  state.acknowledge(partition, appendToLeader(state, partition, records).records)
  disasters.cutPower(['kafka2'])
  state.getLog(2, partition).removed = { until: 90, hasRunSince: false }
  await ports.clock.sleep(seconds(10))
  disasters.revive('kafka2')
  await ports.clock.sleep(seconds(60))
}
