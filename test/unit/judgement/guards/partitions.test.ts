// Each rule that protects the partitions of a broker that stops or starts. The target is always broker 1.
import { describe, expect, it } from 'vitest'
import {
  minIsrGuard,
  noEmptyDiskLeaderGuard,
  startAfterRoomGuard,
} from '../../../../src/judgement/guards/partitions.ts'
import {
  brokerStartGuards,
  brokerStopGuards,
  deadBrokerStopGuards,
  outageStartGuards,
  quorumStopGuards,
} from '../../../../src/judgement/guards/start-stop.ts'
import type { NodeVolume } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { checking, hiding, itJudges, withBlankDisk, withOrders, withUnreadDisk } from '../../../helpers/refusals.ts'
import {
  asKnown,
  type ClusterKind,
  changeBroker,
  changeNode,
  changeQuorum,
  changeVolume,
  changeZooKeeper,
  makeHealthySurvey,
  makeReassignments,
  makeVolume,
  UNKNOWN_VALUE,
  withDeadBroker,
  withKilledBroker,
  withPausedBroker,
} from '../../../helpers/survey.ts'

const ONE = { broker: 1 }
const healthy = withOrders(makeHealthySurvey(), [{}])
const dead = withDeadBroker(healthy, 1)
const UNCLEAN_ON = { uncleanElection: asKnown(true) }
const UNCLEAN_UNREAD = { uncleanElection: UNKNOWN_VALUE }
const STALE = { leader: -1, isr: [2] }
const LAST_IN_SYNC = { leader: -1, isr: [1] }
const ISR_UNREAD = { leader: -1, isr: [], elr: null, lastKnownElr: null }
const ONLY_REPLICA = { leader: -1, replicas: [1] }

const withExpiredCertificate = (now: Survey, id: number) =>
  changeBroker(now, id, { certificateExpiredAt: 1, reachable: UNKNOWN_VALUE })
const withFailedDir = (now: Survey, id: number, usableBytes = 0): Survey => {
  const { path } = makeVolume(`kafka${id}`)
  const logDirs = asKnown([{ path, error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }])
  return changeVolume(changeBroker(now, id, { logDirs }), `kafka${id}`, {
    usableBytes: asKnown(usableBytes),
    ...(usableBytes > 0 && { state: UNKNOWN_VALUE }),
  })
}
const withBrokers = (now: Survey, ...ids: number[]): Survey => ({
  ...now,
  brokers: now.brokers.known ? asKnown(now.brokers.value.filter(({ id }) => ids.includes(id))) : now.brokers,
})
const restarting = (now: Survey) => changeNode(now, 'kafka1', { restartPolicy: 'always' })
const configuring = (now: Survey, value: string) =>
  changeNode(now, 'kafka2', { configured: asKnown({ 'unclean.leader.election.enable': value }) })

describe('min-isr before a stop', () => {
  const expired = withExpiredCertificate(healthy, 1)
  const full = withFailedDir(healthy, 1)
  const bothFull = withFailedDir(full, 2)
  const fullAndBlank = changeNode(full, 'kafka1', {
    volumes: [makeVolume('kafka1', { usableBytes: asKnown(0) }), makeVolume('second', { state: asKnown('blank') })],
  })
  itJudges(checking(minIsrGuard(), ONE), [
    ['if exactly min ISR replicas remain', healthy],
    ['a broker that is silent itself', changeBroker(healthy, 1, { reachable: UNKNOWN_VALUE })],
    ['a broker that is dead already, even while another is', withDeadBroker(dead, 2)],
    ['if the brokers are unread', hiding(healthy, 'brokers'), 'G1 waits: kdr could not read the brokers*[broker 1]'],
    ['a broker that is not listed', withBrokers(healthy, 2, 3), 'G1 waits: broker 1 could not be read'],
    ['if the partitions are unread', hiding(healthy, 'partitions'), 'G1 waits: the partitions'],
    ['if the reassignments are unread', hiding(healthy, 'reassigning'), 'G1 waits: reassignments'],
    ['if min ISR is unread', withOrders(healthy, [{}], { minIsr: UNKNOWN_VALUE }), 'G1 waits: the effective'],
    ['during a reassignment', { ...healthy, reassigning: makeReassignments('orders-0') }, 'G1: a reassignment'],
    [
      'while another broker is down',
      withOrders(withDeadBroker(healthy, 2), [{}, { replicas: [1, 3] }]),
      'G1: another broker is down (broker 2*[orders-0]',
    ],
    [
      'while a broker without shared partitions is down',
      withOrders(withDeadBroker(healthy, 2), [{ replicas: [1, 3] }]),
      'G1: another*[orders-0]',
    ],
    [
      'while a node runs no known broker',
      withOrders(withBrokers(healthy, 1, 2), []),
      'G1: another*runs in kafka3*[kafka3]',
    ],
    ['while a replica lags', withOrders(healthy, [{ isr: [1, 2] }]), 'G1: without*ISR [1,2], min ISR 2*-> wait until'],
    ['a partition without a spare replica', withOrders(healthy, [{ replicas: [1, 2] }]), 'G1: without*-> give these'],
    [
      'an unreplicated partition, unless its loss is accepted',
      withOrders(healthy, [{ replicas: [1] }]),
      'G1 lose-data(orders-0):',
    ],
    [
      'for good if a replicated partition is at risk too',
      withOrders(healthy, [{ replicas: [1] }, { isr: [1, 2] }]),
      'G1: without',
    ],
    [
      'a partition below min ISR that the broker has left',
      withOrders(healthy, [{ leader: 2, isr: [2] }]),
      'G1: without',
    ],
    ['a full disk whose replicas have left the ISR', withOrders(full, [{ leader: 2, isr: [2] }])],
    [
      'a failed disk that a restart does not repair',
      withOrders(withFailedDir(healthy, 1, 60e9), [{ leader: 2, isr: [2] }]),
      'G1: without',
    ],
    ['a full disk whose partitions are offline already', withOrders(full, [LAST_IN_SYNC])],
    ['a full disk if another of its disks is empty', withOrders(fullAndBlank, [LAST_IN_SYNC]), 'G1: without'],
    ['a full disk with an unreplicated partition', withOrders(full, [ONLY_REPLICA]), 'G1 lose-data(orders-0):'],
    ['a full disk while broker 0 needs its replica', withOrders(full, [{ replicas: [0, 1] }]), 'G1: without'],
    [
      'and names the full broker to recover first',
      withOrders(bothFull, [{ isr: [1, 3] }]),
      'G1: *Recover broker 2 first*disk-full',
    ],
    [
      'two full brokers that block each other',
      withOrders(bothFull, [{ isr: [1, 3] }, { leader: 2, isr: [2, 3] }]),
      'G1: *cannot restart either*of orders to 1',
    ],
    [
      'two full brokers that each have a last replica',
      withOrders(bothFull, [{ isr: [1] }, { leader: 2, isr: [2] }]),
      'G1: *healthy broker, then run',
    ],
    [
      'and advises waiting if the full broker is in sync',
      withOrders(bothFull, [{ isr: [1, 2] }]),
      'G1: *-> wait until',
    ],
    [
      'and advises waiting if a fourth replica can catch up',
      withOrders(bothFull, [{ replicas: [1, 2, 3, 4], isr: [1, 3] }]),
      'G1: *-> wait until',
    ],
    ['expired certificates while the others still replicate', withExpiredCertificate(expired, 2)],
    [
      'an expired certificate while a killed broker is still in the ISR',
      withKilledBroker(expired, 2),
      'G1 stop(): *ISR [1,3]*-> bring broker 2 back first',
    ],
    [
      'an expired certificate while the platform restarts a killed broker',
      changeNode(withKilledBroker(expired, 2), 'kafka2', { restartPolicy: 'always' }),
      'G1 waits stop(): *ISR [1,3]*-> wait until',
    ],
    [
      'an expired certificate while another broker may be down',
      changeBroker(expired, 2, { reachable: UNKNOWN_VALUE }),
      'G1 waits stop():',
    ],
    [
      'expired certificates if the other broker is unregistered',
      changeBroker(withExpiredCertificate(expired, 2), 2, { registered: asKnown(false) }),
      'G1 waits stop():',
    ],
    [
      'an expired certificate if the partitions are unread',
      hiding(expired, 'partitions'),
      'G1 waits stop(): the partitions',
    ],
    [
      'to hide an unreplicated partition behind a forced pause',
      withOrders(expired, [{ isr: [1, 2] }, { replicas: [1] }]),
      'G1 waits lose-data(orders-1):',
    ],
  ])
})

describe('min-isr before a hung broker stops during an outage', () => {
  itJudges(checking(deadBrokerStopGuards(), ONE, 'G1'), [
    ['a paused broker', withPausedBroker(healthy, 1)],
    ['an expired certificate', withExpiredCertificate(healthy, 1)],
    ['a broker that serves', healthy, 'G1: broker 1 may still serve*[orders-0]'],
    ['a broker with unread partitions', hiding(healthy, 'partitions'), 'G1: broker 1 may still serve*[broker 1]'],
    ['a broker that is not listed', withBrokers(healthy, 2), 'G1 waits:'],
  ])
})

describe('min-isr before a start', () => {
  itJudges(checking(brokerStartGuards(), ONE, 'G1'), [
    ['a dead broker', dead],
    [
      'a broker without a network',
      changeNode(healthy, 'kafka1', { waiting: asKnown({ reason: 'NoNetwork', message: '' }) }),
    ],
    ['a broker that serves', healthy, 'G1: broker 1 may still serve'],
    ['a broker that is not listed', withBrokers(healthy, 2), 'G1 waits:'],
  ])
})

describe('min-isr before a quorum node stops', () => {
  const combined = makeHealthySurvey('combined')
  itJudges(checking(quorumStopGuards(), { member: 'kafka1', clusterId: null }, 'G1'), [
    ['a healthy combined node', combined],
    ['a node that is no broker', changeNode(withBrokers(combined, 2, 3), 'kafka1', { roles: ['controller'] })],
    ['a combined node whose replica is needed', withOrders(combined, [{ isr: [1, 2] }]), 'G1: without'],
    ['a combined node whose broker is unknown', withBrokers(combined, 2, 3), 'G1 waits: kdr cannot see which broker'],
  ])
})

describe('unclean-election before a start', () => {
  const blind = (now: Survey) => hiding(now, 'partitions')
  const withoutQuorum = (kind: ClusterKind) => blind(changeQuorum(makeHealthySurvey(kind), { quorum: asKnown(false) }))
  const alone = blind(makeHealthySurvey('kraft', 1))
  const BLIND = 'UNCLEAN waits: kdr cannot tell which replicas'
  itJudges(checking(outageStartGuards(), ONE, 'UNCLEAN'), [
    ['a stale replica while the setting is off', withOrders(dead, [STALE])],
    ['while the setting is on', withOrders(dead, [STALE], UNCLEAN_ON), 'UNCLEAN: unclean election is on for orders'],
    [
      'if no broker is up to switch the setting off',
      withOrders([2, 3].reduce(withDeadBroker, dead), [LAST_IN_SYNC], UNCLEAN_ON),
    ],
    [
      'a stale replica while the setting is unread',
      withOrders(dead, [STALE], UNCLEAN_UNREAD),
      'UNCLEAN waits lose-data(orders-0):*-> start broker 2',
    ],
    [
      'if the ISR and the setting are unread',
      withOrders(dead, [ISR_UNREAD], UNCLEAN_UNREAD),
      'UNCLEAN waits lose-data(orders-0):*-> set unclean.leader.election.enable=false on these topics',
    ],
    [
      'an in-sync replica, and a follower of broker 0',
      withOrders(dead, [LAST_IN_SYNC, { replicas: [0, 1], isr: [0] }], UNCLEAN_UNREAD),
    ],
    ['if the partitions are unread', blind(dead), BLIND],
    ['the only broker', alone],
    ['if the only listed broker is another', changeBroker(alone, 1, { id: 2 }), BLIND],
    ['the only listed broker if there are more nodes', blind(withBrokers(dead, 1)), BLIND],
    ['a voter that the quorum needs', withoutQuorum('combined')],
    [
      'a broker whose node runs a ZooKeeper server that the quorum needs',
      blind(
        changeNode(changeZooKeeper(dead, { quorum: asKnown(false) }), 'kafka1', { roles: ['broker', 'zookeeper'] }),
      ),
    ],
    ['a voter that the quorum does not need', blind(makeHealthySurvey('combined')), BLIND],
    ['a voter if the quorum is unread', hiding(withoutQuorum('combined'), 'coordination'), BLIND],
    ['a broker on an unknown node', changeBroker(withoutQuorum('combined'), 1, { member: UNKNOWN_VALUE }), BLIND],
    ['a plain broker without a quorum', withoutQuorum('kraft'), BLIND],
    ['a needed voter if a file has the setting off', configuring(withoutQuorum('combined'), 'false')],
    [
      'a needed voter if a file has the setting on',
      configuring(withoutQuorum('combined'), ' TRUE'),
      'UNCLEAN lose-data():*of kafka2',
    ],
  ])
})

describe('blank-disk before a start', () => {
  const blank = withBlankDisk(dead, 'kafka1')
  itJudges(checking(noEmptyDiskLeaderGuard(), ONE), [
    ['an intact last replica', withOrders(dead, [LAST_IN_SYNC], UNCLEAN_ON)],
    ['an intact disk if the partitions are unread', hiding(dead, 'partitions')],
    [
      'an empty disk if the partitions are unread',
      hiding(blank, 'partitions'),
      'G2 waits: volume kafka1-data is blank',
    ],
    ['an empty disk outside the ISR', withOrders(blank, [STALE])],
    ['an empty disk next to a live in-sync replica', withOrders(blank, [{ leader: 2 }])],
    ['an empty disk that follows broker 0', withOrders(blank, [{ replicas: [0, 1, 2] }])],
    [
      'an empty disk if the leader is dead too',
      withOrders(withKilledBroker(blank, 2), [{ leader: 2, isr: [1, 2] }]),
      'G2: *-> start broker 2 first',
    ],
    ['an empty disk in the ISR of an offline partition', withOrders(blank, [{ leader: -1 }]), 'G2: *empty log'],
    [
      'an empty disk that counts as up itself',
      withOrders(withBlankDisk(healthy, 'kafka1'), [{ isr: [1] }]),
      'G2: *-> attach*lost for good',
    ],
    ['an empty disk if the ISR is unread', withOrders(blank, [ISR_UNREAD]), 'G2: *empty log'],
    [
      'an empty only replica, unless its loss is accepted',
      withOrders(blank, [ONLY_REPLICA]),
      'G2 lose-data(orders-0):',
    ],
    [
      'for good if a replicated partition is at risk too',
      withOrders(blank, [ONLY_REPLICA, LAST_IN_SYNC]),
      'G2: *[orders-0,orders-1]',
    ],
    [
      'for good if the disk is only unread',
      withOrders(withUnreadDisk(dead, 'kafka1'), [ONLY_REPLICA]),
      'G2: volume kafka1-data could not be read',
    ],
    [
      'for good if no volume is visible',
      withOrders(changeNode(dead, 'kafka1', { volumes: [] }), [ONLY_REPLICA]),
      'G2: kafka1 has no visible',
    ],
    [
      'for good if the node is unknown',
      withOrders(changeBroker(dead, 1, { member: UNKNOWN_VALUE }), [ONLY_REPLICA]),
      'G2: the node',
    ],
    [
      'a stale replica under unclean election',
      withOrders(dead, [STALE], UNCLEAN_ON),
      'G2: these partitions*starts broker 2 first',
    ],
    ['an unread ISR under unclean election', withOrders(dead, [ISR_UNREAD], UNCLEAN_ON), 'G2 waits: these partitions'],
    [
      'an unread ISR if the setting is unread too',
      withOrders(dead, [ISR_UNREAD], UNCLEAN_UNREAD),
      'G2 waits: these partitions',
    ],
    ['an unread setting alone, which unclean-election refuses', withOrders(dead, [STALE], UNCLEAN_UNREAD)],
    [
      'both a stale and an empty replica',
      withOrders(blank, [STALE, ONLY_REPLICA], UNCLEAN_ON),
      'G2: *[orders-0]',
      'G2 lose-data(orders-1):',
    ],
  ])
})

describe('a stop after which the platform starts the broker', () => {
  const only = withOrders(restarting(dead), [ONLY_REPLICA])
  const claimed = (phase: string, change: Partial<NodeVolume> = {}) =>
    changeVolume(only, 'kafka1', {
      backing: { claim: 'data', phase, volume: null, reclaim: null, node: null },
      ...change,
    })
  itJudges(checking(brokerStopGuards(), ONE, 'G2', 'UNCLEAN'), [
    ['a bound volume', claimed('Bound')],
    ['a bound volume that is empty', claimed('Bound', { state: asKnown('blank') }), 'G2 lose-data(orders-0):*is blank'],
    ['a volume claim that is being deleted', claimed('Terminating'), 'G2 lose-data(orders-0):*Terminating'],
    ['a volume without a claim', only, 'G2 lose-data(orders-0):*deleted with the pod'],
    ['a stale replica', withOrders(only, [STALE], UNCLEAN_UNREAD), 'UNCLEAN waits lose-data(orders-0):'],
    ['all that if kdr starts the broker itself', withOrders(dead, [ONLY_REPLICA, STALE], UNCLEAN_UNREAD)],
  ])
})

describe('making room on a full disk', () => {
  itJudges(checking(startAfterRoomGuard(), ONE), [
    [
      'a stale broker that would start by itself',
      withOrders(restarting(dead), [STALE], UNCLEAN_ON),
      'G2: kafka1 starts by itself',
    ],
    [
      'such a broker if the setting is unread',
      withOrders(restarting(dead), [STALE], UNCLEAN_UNREAD),
      'UNCLEAN waits lose-data(orders-0):',
    ],
    ['such a broker if the setting is off', withOrders(restarting(dead), [STALE])],
    ['a stale broker that stays stopped', withOrders(dead, [STALE], UNCLEAN_ON)],
    ['a broker that is up', withOrders(restarting(healthy), [STALE], UNCLEAN_ON)],
    ['unread partitions, which may need this start', hiding(restarting(dead), 'partitions')],
    [
      'unread partitions if a file has the setting on',
      configuring(hiding(restarting(dead), 'partitions'), 'true'),
      'UNCLEAN waits:',
    ],
  ])
})

it('does not advise waiting for followers that cannot reach their leader', () => {
  const alone = withOrders(makeHealthySurvey(), [{ leader: 1, isr: [1] }])
  const advise = (now: Survey) => minIsrGuard().check(now, ONE)[0]?.instead
  expect(advise(alone)).toMatch(/^wait until/)
  expect(advise(changeBroker(alone, 1, { advertised: asKnown(false) }))).toMatch(/advertised\.listeners.* by hand/)
})
