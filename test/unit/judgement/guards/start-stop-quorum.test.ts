// Each rule that protects the quorum, and the checks of nodes that start together. The target is always the first node.
import { describe } from 'vitest'
import {
  brokerStartGuards,
  hasQuorumGuard,
  intactQuorumGuard,
  quorumStartGuards,
  quorumStopGuards,
  rebuiltDisksGuard,
  voterMajorityGuard,
} from '../../../../src/judgement/guards/start-stop.ts'
import { heldNodesFitGuards, uncreatedNodesFitGuard } from '../../../../src/judgement/operator.ts'
import type { ZooKeeperServer } from '../../../../src/model/quorum.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { checking, hiding, holdingTogether, itJudges, withBlankDisk, withOrders } from '../../../helpers/refusals.ts'
import {
  asKnown,
  type ClusterKind,
  changeBroker,
  changeNode,
  changeQuorum,
  changeVolume,
  changeZooKeeper,
  makeHealthySurvey,
  makeNode,
  makeVolume,
  UNKNOWN_VALUE,
  withKilledBroker,
} from '../../../helpers/survey.ts'

const PREFIXES = { zookeeper: 'zk', kraft: 'ctl', combined: 'kafka' }

/**
 * Builds a cluster from a description of each voter: `serves`, `idle` (runs without serving), `silent` (runs, and kdr
 * cannot tell more), `paused` or `stopped`. A disk is intact, unless `blank` or `unread` follows.
 */
const makeQuorum = (kind: ClusterKind, hasQuorum: boolean | null, ...voters: string[]): Survey => {
  const base = makeHealthySurvey(kind, kind === 'combined' ? voters.length : 3)
  const roles = ({ zookeeper: ['zookeeper'], kraft: ['controller'], combined: ['broker', 'controller'] } as const)[kind]
  const all = voters.map((text, at) => {
    const [status, disk] = text.split(' ')
    const [name, id] = [`${PREFIXES[kind]}${at + 1}`, at + (kind === 'combined' ? 1 : 101)]
    const volume = makeVolume(name, {
      state: disk === 'unread' ? UNKNOWN_VALUE : asKnown(disk === 'blank' ? disk : 'intact'),
    })
    const node = makeNode(name, roles, id, {
      state: asKnown(status === 'stopped' || status === 'paused' ? status : 'running'),
      volumes: [volume],
    })
    return { node, id, isSilent: status === 'silent', serves: status === 'serves' }
  })
  const brokers = kind === 'combined' ? [] : [1, 2, 3].map((id) => makeNode(`kafka${id}`, ['broker'], id))
  const now = { ...base, members: asKnown([...all.map(({ node }) => node), ...brokers]) }
  const quorum = hasQuorum === null ? UNKNOWN_VALUE : asKnown(hasQuorum)
  const leader = all.findLast(({ serves }) => serves)?.id ?? null
  if (kind === 'zookeeper') {
    const servers = all.map(({ node, id, isSilent, serves }): ZooKeeperServer => {
      const role = id === leader ? 'leader' : 'follower'
      return {
        member: node.name,
        id: asKnown(id),
        mode: isSilent ? UNKNOWN_VALUE : asKnown(serves ? role : 'not-serving'),
        syncedFollowers: UNKNOWN_VALUE,
      }
    })
    return changeZooKeeper(now, { quorum, servers })
  }
  const fetches = all.map(({ id, isSilent, serves }) => {
    const ago = serves ? 100 : 600_000
    return { id, logEndOffset: 1000n, lastFetchAgo: isSilent ? null : ago, lastCaughtUpAgo: ago }
  })
  return changeQuorum(now, {
    quorum,
    leaderId: asKnown(leader),
    voters: asKnown(fetches),
    expectedVoters: asKnown(all.map(({ id }) => id)),
  })
}
const zookeeper = makeQuorum.bind(null, 'zookeeper')
const kraft = makeQuorum.bind(null, 'kraft')
const combined = makeQuorum.bind(null, 'combined')
const THREE = ['serves', 'serves', 'serves']
const node = (member: string) => ({ member, clusterId: null })
const withoutId = (now: Survey) => changeZooKeeper(now, { clusterId: asKnown(null) })
const withUnreadId = (now: Survey) => changeZooKeeper(now, { clusterId: UNKNOWN_VALUE })
const forgetting = (now: Survey) => changeQuorum(now, { forgot: 'it knows no topic' })

describe('a request to the controller', () => {
  itJudges(checking(hasQuorumGuard(), null), [
    ['with a quorum', kraft(true, ...THREE)],
    ['if the quorum is unread', hiding(kraft(true, ...THREE), 'coordination'), 'G5 waits:'],
    ['without a quorum', kraft(false, 'idle'), 'G5: the controller quorum is lost'],
    ['if the quorum is in doubt', zookeeper(null, 'silent'), 'G5 waits: *a ZooKeeper quorum'],
    ['if the quorum has lost the metadata', forgetting(kraft(true, ...THREE)), 'G5: *lost the metadata'],
    [
      'if no broker follows the quorum',
      changeQuorum(kraft(true, ...THREE), { detached: [1] }),
      'G5 waits: *know this cluster',
    ],
  ])
})

describe.each([
  ['broker', checking(voterMajorityGuard(), { broker: 1 })],
  ['quorum node', checking(quorumStopGuards(), node('kafka1'), 'G5')],
])('the stop of a voter as a %s', (_, check) => {
  itJudges(check, [
    ['one of three', combined(true, ...THREE)],
    ['one of two', combined(true, 'serves', 'serves'), 'G5: *1 of 2*a majority is 2'],
    ['a second of three', combined(true, 'serves', 'stopped', 'serves'), 'G5: '],
    ['a second of five', combined(true, 'serves', 'idle', ...THREE), 'G5: *never stops a second'],
    ['if one of three is in doubt', combined(true, 'serves', 'silent', 'serves'), 'G5 waits: *cannot tell'],
    ['if one of five is in doubt', combined(true, 'serves', 'silent', ...THREE), 'G5 waits: *cannot tell'],
    [
      'a voter that may serve while another is missing',
      combined(true, 'silent', 'silent', ...THREE),
      'G5 waits: *cannot tell',
    ],
    ['a paused voter while another is missing', combined(true, 'paused', 'stopped', ...THREE)],
    ['an idle voter while another is missing', combined(true, 'idle', 'stopped', ...THREE)],
    ['if the voters are unread', changeQuorum(combined(true, ...THREE), { voters: UNKNOWN_VALUE }), 'G5 waits:'],
    ['if the quorum is unread', hiding(combined(true, ...THREE), 'coordination'), 'G5 waits:'],
    ['a node that is not listed', changeNode(combined(true, ...THREE), 'kafka1', { name: 'other' }), 'G5 waits:'],
  ])
})

describe('quorum-majority before a ZooKeeper server stops', () => {
  itJudges(checking(quorumStopGuards(), node('zk1'), 'G5'), [
    ['a server without a quorum', zookeeper(false, 'idle', 'stopped', 'stopped')],
    [
      'a server that was paused just after its answer',
      changeNode(zookeeper(true, 'serves', 'stopped', 'serves'), 'zk1', { state: asKnown('paused') }),
    ],
  ])
})

describe('quorum-majority before a broker stops', () => {
  const unseen = (now: Survey) => changeNode(now, 'kafka2', { state: UNKNOWN_VALUE })
  itJudges(checking(voterMajorityGuard(), { broker: 1 }), [
    ['a plain broker while a controller is missing', kraft(true, 'stopped', 'serves', 'serves')],
    ['a plain broker while controllers are in doubt', kraft(true, 'silent', 'silent', 'serves')],
    ['a plain broker with ZooKeeper', zookeeper(true, ...THREE)],
    [
      'a broker that is a ZooKeeper server too',
      changeNode(zookeeper(true, ...THREE), 'kafka1', { roles: ['broker', 'zookeeper'] }),
      'G5: kafka1 is also',
    ],
    [
      'a voter that the platform takes for a plain broker',
      changeNode(combined(true, 'serves', 'serves'), 'kafka1', { roles: ['broker'] }),
      'G5: kafka1 is a voter',
    ],
    ['a majority that needs a voter on an unseen node', unseen(combined(true, ...THREE)), 'G5 waits:'],
    ['a majority that does not need that voter', unseen(combined(true, 'serves', 'serves', ...THREE))],
    [
      'if another voter was killed just after its last fetch',
      withKilledBroker(combined(true, ...THREE), 2),
      'G5: kafka1 is a voter',
    ],
  ])
})

describe('quorum-majority before a broker starts', () => {
  itJudges(checking(brokerStartGuards(), { broker: 1 }, 'G5'), [
    ['a plain broker without a quorum', kraft(false, 'idle'), 'G5: *is lost'],
    ['an intact voter without a quorum', combined(false, 'stopped', 'stopped', 'idle')],
    [
      'an intact voter if the quorum has lost the metadata',
      forgetting(combined(true, 'stopped', 'serves', 'serves')),
      'G5: *lost the metadata',
    ],
    ['an empty voter without a quorum', combined(false, 'stopped blank', 'stopped', 'idle'), 'G5: *is lost'],
    ['an empty voter next to a majority', combined(true, 'stopped blank', 'serves', 'serves')],
    [
      'an empty voter if the majority has just ended',
      combined(true, 'stopped blank', 'stopped', 'serves'),
      'G5: kafka1 is a voter',
    ],
    [
      'a broker on an unknown node',
      changeBroker(kraft(true, ...THREE), 1, { member: UNKNOWN_VALUE }),
      'G5 waits: *which node',
    ],
  ])
})

describe('blank-disk before a ZooKeeper server starts', () => {
  itJudges(checking(quorumStartGuards(), node('zk1'), 'G2'), [
    ['if the quorum is unread', hiding(zookeeper(true, ...THREE), 'coordination'), 'G2 waits: *quorum'],
    [
      'a node outside the ensemble',
      changeNode(zookeeper(true, ...THREE), 'zk1', { roles: ['service'] }),
      'G2 waits: zk1 could not',
    ],
    ['data next to a quorum', zookeeper(true, 'stopped', 'serves', 'serves')],
    ['data next to one empty server', zookeeper(false, 'stopped', 'idle blank', 'stopped blank')],
    ['data next to servers with data', zookeeper(null, 'stopped', 'idle', 'serves')],
    [
      'data next to an empty majority',
      zookeeper(false, 'stopped', 'idle blank', 'idle blank'),
      'G2: zk2, zk3 run without data',
    ],
    [
      'data next to a quorum that has the cluster in memory',
      zookeeper(true, 'stopped', 'serves blank', 'serves blank'),
    ],
    [
      'data next to a server whose cluster is unread',
      withUnreadId(zookeeper(null, 'stopped', 'idle', 'serves')),
      'G2 waits: zk3 serves',
    ],
    ['data while no other server serves', withUnreadId(zookeeper(false, 'serves', 'idle', 'stopped'))],
    ['an unread quorum, which other-cluster refuses', withUnreadId(zookeeper(true, 'stopped', 'serves', 'serves'))],
    [
      'data next to a quorum without a cluster',
      withoutId(zookeeper(true, 'stopped', 'serves', 'serves')),
      'G2: *no cluster data',
    ],
    [
      'data next to a possible quorum without a cluster',
      withoutId(zookeeper(null, 'stopped', 'serves', 'silent')),
      'G2: *no cluster data',
    ],
    ['data after a quorum without a cluster has ended', withoutId(zookeeper(false, 'stopped', 'idle', 'stopped'))],
    [
      'an unread disk next to a quorum without a cluster',
      withoutId(zookeeper(true, 'stopped unread', 'serves', 'serves')),
      'G2: *no cluster data',
    ],
    ['an empty disk next to such a quorum', withoutId(zookeeper(true, 'stopped blank', 'serves', 'serves'))],
    ['an empty disk next to a quorum', zookeeper(true, 'stopped blank', 'stopped', ...THREE)],
    ['an empty disk that already waits to join', zookeeper(true, 'idle blank', 'serves', 'serves')],
    [
      'a second empty disk while the first still synchronises',
      zookeeper(true, 'stopped blank', 'idle blank', ...THREE),
      'G2 waits: zk2 is not in sync',
    ],
    [
      'an empty disk if the leader is unread',
      zookeeper(true, 'stopped blank', 'stopped', 'stopped'),
      'G2 waits: a follower is not in sync',
    ],
    [
      'an empty disk if the quorum is in doubt',
      zookeeper(null, 'stopped blank', 'idle', 'idle'),
      'G2 waits: kdr cannot tell',
    ],
    ['an empty disk next to running data', zookeeper(false, 'stopped blank', 'stopped blank', 'idle')],
    ['an empty disk that runs next to data', zookeeper(false, 'idle blank', 'stopped blank', 'idle')],
    [
      'an empty disk that starts together with data',
      holdingTogether(zookeeper(false, 'stopped blank', 'stopped', 'stopped blank'), 'zk1', 'zk2'),
    ],
    [
      'such a pair while other data is stopped',
      holdingTogether(zookeeper(false, 'stopped blank', 'stopped', 'stopped'), 'zk1', 'zk2'),
      'G2: zk3 has data',
    ],
    ['an empty disk before stopped data', zookeeper(false, 'stopped blank', 'stopped', 'idle'), 'G2: zk2 has data'],
    [
      'an empty disk without data to follow',
      zookeeper(false, 'stopped blank', 'idle blank', 'stopped blank', 'stopped blank', 'stopped unread'),
      'G2: zk1 has no running node',
    ],
    [
      'the disk that completes an empty majority',
      zookeeper(false, 'stopped blank', 'idle blank', 'idle unread'),
      'G2: zk1, zk2 would run without data*-> attach',
    ],
    [
      'an empty majority that starts together',
      holdingTogether(zookeeper(false, 'stopped blank', 'stopped blank', 'idle'), 'zk1', 'zk2'),
      'G2: zk1, zk2 would*-> these pods',
    ],
    ['one unread disk, which cannot elect itself', zookeeper(false, 'stopped unread', 'stopped', 'stopped')],
    [
      'an unread majority, without calling it empty',
      holdingTogether(zookeeper(false, 'stopped unread', 'stopped unread', 'idle'), 'zk1', 'zk2'),
      'G2: kdr could not read the disk of zk1, zk2.*if their disks are empty',
    ],
    [
      'for now if a running disk is unread',
      zookeeper(false, 'stopped blank', 'idle unread', 'idle'),
      'G2 waits: kdr could not read the disk of zk2.',
    ],
  ])
})

describe('other-cluster', () => {
  const healthy = zookeeper(true, ...THREE)
  itJudges(checking(quorumStartGuards(), node('zk1'), 'CLUSTER'), [
    ['the same cluster', healthy],
    ['the same cluster with KRaft', kraft(true, ...THREE)],
    ['a disk of another cluster', changeVolume(healthy, 'kafka1', { clusterId: asKnown('other') }), 'CLUSTER: '],
    ['a quorum whose cluster is unread', withUnreadId(healthy), 'CLUSTER waits:'],
    ['an unread cluster while there is no quorum', withUnreadId(zookeeper(false, 'stopped'))],
  ])
})

describe('blank-disk before a controller starts', () => {
  const down = hiding(kraft(false, 'stopped', 'idle', 'stopped'), 'partitions')
  const withBroker = holdingTogether(down, 'ctl1', 'kafka1')
  const configure = (role: string, before: typeof down, settings = {}) =>
    [1, 2, 3].reduce((now, id) => changeNode(now, `${role}${id}`, { configured: asKnown(settings) }), before)
  const uncleanOff = configure('ctl', withBroker)
  const uncleanOn = configure('ctl', configure('kafka', withBroker), { 'unclean.leader.election.enable': 'true' })
  itJudges(checking(quorumStartGuards(), node('ctl1'), 'G2'), [
    ['an intact disk', down],
    ['an intact disk next to a quorum', kraft(true, 'stopped', 'serves', 'serves')],
    ['an empty disk without a quorum', withBlankDisk(down, 'ctl1'), 'G2: ctl1 has an empty disk'],
    [
      'a broker that starts with it, if the configuration is unread',
      withBroker,
      'UNCLEAN waits lose-data(): ctl1 can start only together with kafka1',
    ],
    ['that broker if only the controllers have unclean election on', uncleanOn, 'UNCLEAN waits: ctl1 can start only'],
    ['that broker if unclean election is off', uncleanOff],
    [
      'that broker on an empty disk',
      withBlankDisk(uncleanOff, 'kafka1'),
      'G2 waits: ctl1 can start only together with kafka1',
    ],
  ])
})

describe('brokers that start together', () => {
  const stopped = combined(true, 'stopped', 'stopped blank', 'stopped blank', 'serves')
  const held = withOrders(holdingTogether(stopped, 'kafka1', 'kafka2', 'kafka3'), [
    { leader: -1, replicas: [2] },
    { leader: -1, isr: [3] },
  ])
  const members = ['kafka1', 'kafka2', 'kafka3']
  describe.each([
    ['as a broker', checking(brokerStartGuards(), { broker: 1 }, 'G2')],
    ['as a quorum node', checking(quorumStartGuards(), node('kafka1'), 'G2')],
    ['at the end of a pause', checking(heldNodesFitGuards(), { members }, 'G2')],
    ['with their Kubernetes operator', checking(uncreatedNodesFitGuard(), { members })],
  ])('%s', (_, check) => {
    itJudges(check, [
      [
        'each broker, also after one that can be forced',
        held,
        'G2 lose-data(orders-0): *kafka2',
        'G2: *kafka3*[orders-1]',
      ],
    ])
  })
  itJudges(checking(quorumStartGuards(), node('kafka2'), 'G2'), [
    [
      'both dangers of one broker',
      withOrders(
        stopped,
        [
          { leader: -1, replicas: [2] },
          { leader: -1, isr: [3] },
        ],
        { uncleanElection: UNKNOWN_VALUE },
      ),
      'G2 lose-data(orders-0): kafka2 is also a broker',
      'UNCLEAN waits lose-data(orders-1):',
    ],
  ])
  itJudges(checking(brokerStartGuards(), { broker: 1 }, 'G2'), [
    ['if the node of the first is unknown', changeBroker(held, 1, { member: UNKNOWN_VALUE }), 'G5 waits: *which node'],
  ])
  itJudges(checking(heldNodesFitGuards(), { members: ['unlisted'] }), [
    ['a node that may be a broker', held, 'G2 waits: *which broker runs in unlisted'],
  ])
  itJudges(checking(heldNodesFitGuards(), { members: [] }), [
    ['unread facts if no node starts', hiding(held, 'members')],
  ])
})

describe('overwriting the controllers', () => {
  itJudges(checking(intactQuorumGuard(), null), [
    ['a working quorum', kraft(true, ...THREE), 'G5: the controllers have a quorum'],
    [
      'a working quorum whose disks look empty',
      zookeeper(true, 'serves', 'serves blank', 'serves blank'),
      'G5: the controllers have a quorum',
    ],
    ['a quorum that has lost the metadata', forgetting(kraft(true, ...THREE))],
    ['a lost quorum', kraft(false, 'idle', 'stopped', 'stopped')],
    ['a possible quorum', kraft(null, 'silent', 'silent unread', 'stopped blank'), 'G5 waits: kdr cannot tell'],
    ['if too few logs are left for a quorum', kraft(null, 'silent', 'stopped blank', 'stopped blank')],
    ['if the quorum is unread', hiding(kraft(false, 'idle'), 'coordination'), 'G5 waits: *read'],
  ])
})

describe('starting rebuilt controllers', () => {
  itJudges(checking(rebuiltDisksGuard(), null), [
    ['if each stopped one has the log', kraft(false, 'stopped', 'stopped', 'idle unread')],
    ['an empty disk', kraft(false, 'stopped', 'idle blank', 'stopped unread'), 'G2: ctl2, ctl3 may not have'],
    ['an unread disk', kraft(false, 'stopped', 'stopped', 'stopped unread'), 'G2 waits: ctl3 may not have'],
    ['if the quorum is unread', hiding(kraft(false, 'idle'), 'coordination'), 'G2 waits:'],
  ])
})
