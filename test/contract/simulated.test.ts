// Every contract on the simulation, in both modes: it is only worth what this shows.

import { toCoordinatorSubject } from '../simulated/coordinator-subject.ts'
import { getDisasters } from '../simulated/disasters.ts'
import { createSimulation } from '../simulated/simulation.ts'
import { describeClockContract } from './clock.contract.ts'
import { describeCoordinationContract } from './coordination.contract.ts'
import { describeCoordinatorsContract } from './coordinators.contract.ts'
import { describeElectionsContract } from './elections.contract.ts'
import { describeFaultsContract } from './faults.contract.ts'
import { describeKafkaContract } from './kafka.contract.ts'
import { describeKafkaBackupContract } from './kafka-backup.contract.ts'
import { describeDegradedKafkaContract } from './kafka-degraded.contract.ts'
import { describeKafkaRawContract } from './kafka-raw.contract.ts'
import { describePlatformContract } from './platform.contract.ts'
import { describeRebuildContract } from './rebuild.contract.ts'
import { describeRegistryContract } from './registry.contract.ts'
import { describeRemovedSegmentsContract } from './removed-segments.contract.ts'
import { describeLockContract, describeRunStoreContract, LOCK_TARGET } from './run-store.contract.ts'
import { describeStalledDiskContract } from './stalled-disk.contract.ts'
import { describeStatefulSetContract } from './stateful-set.contract.ts'
import type { ClusterSubject } from './subject.ts'

for (const mode of ['zookeeper', 'kraft'] as const) {
  const name = `simulated (${mode})`
  const setUp = async (): Promise<ClusterSubject> => ({ mode, ...createSimulation({ seed: 7, mode }) })
  describePlatformContract(name, setUp)
  describeFaultsContract(name, setUp)
  describeKafkaContract(name, setUp)
  describeKafkaBackupContract(name, setUp)
  describeKafkaRawContract(name, setUp)
  describeDegradedKafkaContract(name, setUp)
  describeRemovedSegmentsContract(name, setUp)
  describeStalledDiskContract(name, async () => {
    const simulation = createSimulation({ seed: 7, mode })
    const stallDisk = (isStalled: boolean) => getDisasters(simulation).stallDisk('kafka2', isStalled)
    return { mode, ...simulation, stallDisk, openProducer: () => simulation.write.probe }
  })
  describeCoordinatorsContract(name, async () =>
    toCoordinatorSubject(createSimulation({ seed: 7, mode, registries: 0, topics: [] })),
  )
  if (mode === 'zookeeper') describeCoordinationContract(name, setUp)
  const applications = [{ name: 'billing', topic: 'bills', replicas: 2 }]
  describeRebuildContract(name, async () => ({
    mode,
    ...createSimulation({ seed: 7, mode, registries: 2, applications }),
  }))
  describeRegistryContract(name, async () => ({ mode, ...createSimulation({ seed: 7, mode, registries: 2 }) }), false)
  describePlatformContract(
    `${name}, reviving`,
    async () => ({ mode, ...createSimulation({ seed: 7, mode, restartPolicy: 'always' }) }),
    'always',
  )
  const set = () => createSimulation({ seed: 7, mode, set: true })
  describePlatformContract(`${name}, made by a set`, async () => ({ mode, ...set() }), 'always')
  describeStatefulSetContract(name, async () => {
    const { ports, write, clock } = set()
    return {
      platform: ports.platform,
      write: write.platform,
      names: ['kafka-0', 'kafka-1', 'kafka-2'],
      newDeadline: (length = 30_000) => clock.deadline(length),
      clock,
    }
  })
}

const elections = createSimulation({ seed: 7, mode: 'kraft' })
describeElectionsContract(
  'simulated (kraft)',
  async () => ({ mode: 'kraft', ...elections }),
  (node, key, value) => Object.assign(elections.state.hooks.nodeFiles, { [node]: { [key]: value } }),
)

describeClockContract('simulated', () => createSimulation({ seed: 7, mode: 'kraft' }).clock)

describeRunStoreContract('simulated', () => {
  const simulation = createSimulation({ seed: 7, mode: 'kraft' })
  return {
    store: simulation.store,
    reopen: () => simulation.beside().store,
    crashWhileAppending: (run, lines, torn) => {
      simulation.crashBeforeLine(lines.length + 1)
      const journal = simulation.store.create(run).open()
      for (const line of lines) journal.append(line)
      try {
        journal.append(torn)
      } catch {
        // Killed, as planned.
      }
      return simulation.reboot().store
    },
    getFileMode: () => null,
  }
})

describeLockContract('simulated', () => {
  const simulation = createSimulation({ seed: 7, mode: 'kraft' })
  return {
    lock: simulation.lock,
    lockInOtherProcess: async (run) => {
      const other = simulation.beside()
      await other.lock.acquire(LOCK_TARGET, run, null)
      return { die: async () => other.kill() }
    },
  }
})
