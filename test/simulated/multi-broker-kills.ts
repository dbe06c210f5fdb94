// Every branch of the multi-broker recovery, to be killed around every effect. CI runs them on ZooKeeper,
// and `npm run test:long` on KRaft, because none depends on the kind of quorum.
import { createGrantApprover } from '../../src/engine/approval.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../helpers/runbooks.ts'
import { listViolations, openSimulation } from './harness.ts'
import type { KillCase } from './kill-and-resume.ts'
import { protectedRunbook, saveState } from './saved-states.ts'
import { openStaggeredOutage } from './staggered-outage.ts'

const ORDERS_TOPIC = { name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }
const PAIRS_TOPIC = { name: 'pairs', partitions: 3, replicationFactor: 2, configs: { 'min.insync.replicas': '1' } }

const makeLossApprover = (topic: string) =>
  createGrantApprover(
    {
      allow: ['restart', 'change', 'stop', 'delete', 'lose-data'],
      confirm: 'simulated',
      acceptLoss: [0, 1, 2].map((at) => `${topic}-${at}`),
    },
    'simulated',
  )

/** The operator accepted an unclean election, but not the loss of an acknowledged record. */
const listUnacceptedViolations = (simulation: Parameters<typeof listViolations>[0]): readonly string[] =>
  listViolations(simulation).filter((violation) => !violation.endsWith('lacked 0 acknowledged records'))

export const listMultiBrokerKillCases = (mode: 'zookeeper' | 'kraft'): readonly KillCase[] => [
  {
    name: `two killed in ${mode}`,
    given: { scenario: multiBrokerRunbook },
    broken: async () => {
      const simulation = openSimulation({ mode, topics: [ORDERS_TOPIC] })
      await simulation.faults.inject('kill-two', {}, NO_ABORT)
      return simulation
    },
  },
  {
    name: `ISRs apart in ${mode}`,
    given: { scenario: multiBrokerRunbook },
    broken: async () => {
      const simulation = openSimulation({ mode, topics: [ORDERS_TOPIC, PAIRS_TOPIC] })
      await simulation.faults.inject('isr-apart', {}, NO_ABORT)
      return simulation
    },
  },
  {
    name: `the last ISR lost in ${mode}`,
    given: { scenario: protectedRunbook, approver: makeLossApprover('orders') },
    broken: async () => {
      const simulation = openSimulation({ mode, topics: [ORDERS_TOPIC] })
      await simulation.write.kafka.append(
        { topic: ORDERS_TOPIC.name, partition: 0 },
        [{ key: null, value: Buffer.from('one') }],
        NO_ABORT,
      )
      await saveState(simulation)
      await simulation.faults.inject('lose-isr', {}, NO_ABORT)
      return simulation
    },
    invariants: listUnacceptedViolations,
  },
  {
    name: `the best put first in ${mode}`,
    given: { scenario: multiBrokerRunbook, approver: makeLossApprover('events') },
    broken: async () => (await openStaggeredOutage(mode)).simulation,
    // There is no upper bound for the records that only the lost disk held.
    outcome: 'unverified',
    same: ({ world }, always) => [always, world.partitions().map(({ replicas }) => replicas.join())],
    invariants: ({ world }) =>
      world.lost().flatMap(({ value }) => (value?.toString() === 'without 2' ? [] : [`${value} is gone`])),
  },
  {
    name: `one given up in ${mode}`,
    given: { scenario: multiBrokerRunbook, gone: [5] },
    broken: async () => {
      const simulation = openSimulation({ mode, brokers: 5, topics: [{ ...ORDERS_TOPIC, partitions: 5 }] })
      await simulation.faults.inject('kill-two', {}, NO_ABORT)
      return simulation
    },
  },
]
