// kill -9 of kdr around every effect of every branch of the quorum's recovery, then resume.
import type { Fault } from '../../../src/ports/faults.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { openSimulation } from '../harness.ts'
import { describeKills, type KillCase } from '../kill-and-resume.ts'
import { copyZooKeeperData } from '../zookeeper-copies.ts'

type Case = readonly [
  mode: 'zookeeper' | 'kraft',
  faults: readonly Fault[],
  outcome?: KillCase['outcome'],
  options?: Parameters<typeof openSimulation>[0],
]

const CASES: readonly Case[] = [
  ['zookeeper', ['kill-zookeeper']],
  ['zookeeper', ['stop-zookeeper']],
  ['zookeeper', ['stop-zookeeper', 'kill-broker']],
  ['zookeeper', ['wipe-zookeeper-majority']],
  [
    'zookeeper',
    ['kill-broker', 'wipe-zookeeper-majority'],
    'unverified',
    { faults: { recordBehind: { topic: 'orders', partition: 5, by: 1 } } },
  ],
  ['zookeeper', ['lose-zookeeper'], 'refused'],
  ['kraft', ['kill-controller']],
  ['kraft', ['stop-controllers']],
  ['kraft', ['wipe-controller'], 'refused'],
]

describeKills(
  CASES.map(([mode, faults, outcome = 'recovered', options = {}]) => ({
    name: `zookeeper in ${mode} after ${faults.join(', ')}`,
    given: { scenario: quorumRunbook },
    outcome,
    broken: async () => {
      const simulation = openSimulation({ mode, ...options })
      for (const fault of faults) {
        // A broker that died while its quorum was held has been succeeded by then.
        if (fault.startsWith('wipe')) await simulation.clock.sleep(30_000)
        await simulation.faults.inject(fault, {}, NO_ABORT)
      }
      return simulation
    },
  })),
)

/** Filled in again by every world, with the same content each time, because the seed is the same. */
const snapshot = { paths: [''], sha256: '' }

describeKills([
  {
    name: 'zookeeper restored from a copy after lose-zookeeper',
    given: { scenario: quorumRunbook, snapshot },
    broken: async () => {
      const simulation = openSimulation()
      Object.assign(snapshot, await copyZooKeeperData(simulation))
      await simulation.faults.inject('lose-zookeeper', {}, NO_ABORT)
      return simulation
    },
  },
])
