// kill -9 of kdr around every effect while an ensemble is restored from a copy where sets make brokers and ZooKeepers:
// what it had seen of their disks died with it.

import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { openSimulation } from '../harness.ts'
import { describeKills } from '../kill-and-resume.ts'
import { copyZooKeeperData } from '../zookeeper-copies.ts'

/** Filled in again by every world, with the same content each time, because the seed is the same. */
const snapshot = { paths: [''], sha256: '' }

describeKills([
  {
    name: 'zookeeper restored from a copy after lose-zookeeper, made by sets',
    given: { scenario: quorumRunbook, snapshot },
    broken: async () => {
      const simulation = openSimulation({
        set: true,
        topics: [{ name: 'orders', partitions: 2, configs: { 'min.insync.replicas': '2' } }],
      })
      Object.assign(snapshot, await copyZooKeeperData(simulation))
      await simulation.faults.inject('lose-zookeeper', {}, NO_ABORT)
      return simulation
    },
  },
])
