// Each rule that keeps a restore away from running clients.
import { describe } from 'vitest'
import { runningClientsGuard } from '../../../../src/judgement/guards/clients.ts'
import type { RunningClients, RunningGroup } from '../../../../src/model/contents.ts'
import { PartitionMap } from '../../../../src/model/partitions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { checking, itJudges, withGroups } from '../../../helpers/refusals.ts'
import { asKnown, makeHealthySurvey } from '../../../helpers/survey.ts'

const unread = makeHealthySurvey()
const withClients = (clients: Partial<RunningClients>): Survey => ({
  ...unread,
  clients: asKnown({ groups: [], written: [], unwatched: [], ...clients }),
})
const withGroup = (group: Partial<RunningGroup>) =>
  withClients({ groups: [{ group: 'billing', clients: [], topics: [], patterns: [], ...group }] })
const withOffsetIn = (topic: string): Survey => {
  const offsets = new PartitionMap([
    [
      { topic, partition: 0 },
      { offset: 1n, metadata: null },
    ],
  ])
  return withGroups(withGroup({ topics: null }), { billing: { state: 'Stable', offsets } })
}
const WRITTEN = [{ topic: 'orders', by: 'a producer' }]
const guarding = (topics: string[], groups: string[]) =>
  checking(
    runningClientsGuard(() => ({ topics, groups })),
    null,
  )

describe('running-clients for a topic', () => {
  itJudges(guarding(['orders'], []), [
    ['unread clients', unread, 'CLIENTS waits change(): kdr could not read the running clients'],
    ['consumers of other topics', withGroup({ topics: ['bills'], patterns: ['ord'] })],
    [
      'producers of other topics',
      withClients({ written: [{ topic: 'bills', by: 'a producer' }], unwatched: ['bills'] }),
    ],
    [
      'a subscriber',
      withGroup({ topics: ['orders'], clients: ['app-1'] }),
      'CLIENTS change(): group billing (app-1) reads orders*-> stop the consumers of billing, then*session timeout',
    ],
    [
      'a subscriber in a known workload',
      withGroup({ topics: ['orders'], clients: ['app-1'], workloads: ['shop/deployment/billing'] }),
      'CLIENTS change(): group billing (app-1; in shop/deployment/billing) reads orders',
    ],
    ['a matching pattern', withGroup({ patterns: ['ord.*'] }), 'CLIENTS change(): group billing reads orders'],
    [
      'a rebalancing group with offsets in the topic',
      withOffsetIn('orders'),
      'CLIENTS change(): group billing reads orders',
    ],
    ['a rebalancing group with offsets elsewhere', withOffsetIn('bills')],
    [
      'a rebalancing group with unread offsets',
      withGroup({ topics: null }),
      'CLIENTS waits change(): *group billing reads',
    ],
    [
      'a producer',
      withClients({ written: WRITTEN }),
      'CLIENTS change(): a producer writes*-> stop the producers of orders, then',
    ],
    [
      'both a producer and unread offsets',
      withClients({ written: WRITTEN, unwatched: ['orders'] }),
      'CLIENTS change():',
      'CLIENTS waits change(): *whether a producer',
    ],
  ])
})

describe('running-clients for a group', () => {
  itJudges(guarding([], ['billing']), [
    ['that group, whatever it reads', withGroup({}), 'CLIENTS change(): group billing is running'],
    ['another group', withGroup({ group: 'audit', topics: null })],
  ])
  itJudges(guarding([], []), [['unread clients if nothing is restored', unread]])
})
