// Volume claims that an old scale-down of the quorum left behind: no member of it, as long as it is whole without them.
import { describe, expect, it } from 'vitest'
import { listScaledAwayVoters } from '../../../../src/judgement/quorum/identity.ts'
import { getQuorumStatus } from '../../../../src/judgement/quorum/status.ts'
import { unknown } from '../../../../src/model/known.ts'
import type { ClusterNode } from '../../../../src/model/node.ts'
import { countConfiguredVoters } from '../../../../src/model/quorum.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import type { QuorumState } from '../../../../src/ports/kafka.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { buildKraftView } from '../../../../src/survey/kraft.ts'
import {
  asKnown,
  changeNode,
  changeQuorum,
  changeZooKeeper,
  makeHealthySurvey,
  makeNode,
  TEST_SOURCE,
  UNKNOWN_VALUE,
} from '../../../helpers/survey.ts'

const GONE: Partial<ClusterNode> = {
  state: asKnown('stopped'),
  uid: asKnown(null),
  startedAt: asKnown(null),
  id: unknown('it does not run', TEST_SOURCE),
}
const claim = (name: string, role: 'zookeeper' | 'controller'): ClusterNode =>
  makeNode(name, [role], 0, {
    ...GONE,
    waiting: asKnown({ reason: 'ScaledDown' as const, message: 'StatefulSet has 3 replicas' }),
  })

/** Two more than run, of a set that once had five. */
const shrunk = (kind: 'zookeeper' | 'kraft', votes = 3): Survey => {
  const role = kind === 'zookeeper' ? 'zookeeper' : 'controller'
  const claims = [claim('old-3', role), claim('old-4', role)]
  const now = makeHealthySurvey(kind)
  const survey = { ...now, members: now.members.known ? asKnown([...now.members.value, ...claims]) : now.members }
  if (kind === 'kraft') return survey
  const servers =
    now.coordination.known && now.coordination.value.kind === 'zookeeper' ? now.coordination.value.servers : []
  const silent = claims.map(({ name }) => ({
    member: name,
    id: UNKNOWN_VALUE,
    mode: asKnown('not-serving' as const),
    syncedFollowers: UNKNOWN_VALUE,
  }))
  return changeZooKeeper(survey, {
    servers: [...servers, ...silent],
    majority: asKnown(Math.floor(votes / 2) + 1),
    votes: asKnown(votes),
  })
}

describe.each(['zookeeper', 'kraft'] as const)(
  'leftover volume claims without a pod, beside the complete quorum of a %s cluster',
  (kind) => {
    it('do not count as quorum nodes, so the cluster is healthy', () => {
      expect(diagnoseCluster(shrunk(kind))).toMatchObject({ verdict: 'healthy' })
      const quorum = getQuorumStatus(shrunk(kind))
      expect(quorum.known && quorum.value.members).toHaveLength(3)
    })

    it('count as quorum nodes if the quorum has that many voters, or if the number of voters is unknown', () => {
      const five =
        kind === 'zookeeper'
          ? shrunk(kind, 5)
          : changeQuorum(shrunk(kind), {
              voters: asKnown(
                [101, 102, 103, 104, 105].map((id) => ({ id, logEndOffset: 1n, lastFetchAgo: 1, lastCaughtUpAgo: 1 })),
              ),
            })
      expect([...listScaledAwayVoters(five)]).toEqual([])
      const untold =
        kind === 'zookeeper'
          ? changeZooKeeper(shrunk(kind), { votes: UNKNOWN_VALUE })
          : changeQuorum(shrunk(kind), { voters: UNKNOWN_VALUE })
      expect([...listScaledAwayVoters(untold)]).toEqual([])
      expect(diagnoseCluster(five).verdict).not.toBe('healthy')
    })
  },
)

describe('a quorum of three controllers beside two volume claims without a pod', () => {
  const stopped = (...names: readonly string[]): Survey =>
    names.reduce((now, name) => changeNode(now, name, { ...GONE, id: asKnown(1) }), shrunk('kraft'))
  const voter = (id: number) => ({ id, logEndOffset: 9n, lastFetchAgo: 20, lastCaughtUpAgo: 20 })
  const state: QuorumState = {
    leaderId: 101,
    leaderEpoch: 7,
    highWatermark: 9n,
    voters: [101, 102, 103].map(voter),
    observers: [],
  }

  it('survives the loss of one controller, but not of two', () => {
    expect(buildKraftView(asKnown(state), stopped('ctl3').members).quorum).toMatchObject({ known: true, value: true })
    expect(buildKraftView(asKnown(state), stopped('ctl2', 'ctl3').members).quorum).toMatchObject({
      known: true,
      value: false,
    })
  })
})

describe('the voters that kdr counts for a lost quorum that has volume claims from an old scale-down', () => {
  const workload = asKnown({
    kind: 'StatefulSet',
    name: 'ctl',
    version: '1',
    replicas: 0,
    first: 0,
    ordered: false,
    deletesClaims: { whenScaled: false, whenDeleted: false },
  })
  const files = (voters: string) => ({ configured: asKnown({ 'controller.quorum.voters': voters }) })
  const THREE = '101@ctl1:9093,102@ctl2:9093,103@ctl3:9093'
  /** `replicas` of the three still have a pod; no controller says who votes. */
  const lost = (voters: string, replicas = 3): Survey => {
    const now = changeQuorum(shrunk('kraft'), { quorum: asKnown(false), voters: UNKNOWN_VALUE })
    const away = { ...GONE, waiting: asKnown({ reason: 'ScaledDown' as const, message: 'StatefulSet has fewer' }) }
    const names = ['ctl1', 'ctl2', 'ctl3', 'old-3', 'old-4']
    return names.reduce(
      (survey, name, at) => changeNode(survey, name, { ...files(voters), workload, ...(at >= replicas ? away : {}) }),
      now,
    )
  }

  it('are only those that the configuration of its nodes lists', () => {
    expect([...listScaledAwayVoters(lost(THREE))]).toEqual(['old-3', 'old-4'])
    expect(getQuorumStatus(lost(THREE))).toMatchObject({ value: { majority: 2, members: { length: 3 } } })
  })

  it('are the lowest ordinals if the StatefulSet is scaled to 0', () => {
    expect([...listScaledAwayVoters(lost(THREE, 0))]).toEqual(['old-3', 'old-4'])
  })

  it("include every volume claim if the configuration lists them all, or if the nodes' configurations disagree", () => {
    expect([...listScaledAwayVoters(lost(`${THREE},104@old-3:9093,105@old-4:9093`))]).toEqual([])
    expect([...listScaledAwayVoters(changeNode(lost(THREE), 'ctl2', files('102@ctl2:9093')))]).toEqual([])
  })
})

describe('the number of ZooKeeper voters', () => {
  const votes = (servers: string) =>
    countConfiguredVoters(
      asKnown([1, 2].map((id) => makeNode(`zk${id}`, ['zookeeper'], id, { configured: asKnown({ servers }) }))),
      'zookeeper',
    )
  it.each([
    ['the server list of the Confluent image', 'zk-0.zk:2888:3888;zk-1.zk:2888:3888;zk-2.zk:2888:3888', 3],
    [
      'the server list of the Bitnami image',
      'zk-0.zk.kafka.svc.cluster.local:2888:3888::1 zk-1.zk.kafka.svc.cluster.local:2888:3888::2',
      2,
    ],
    [
      'the server list of the official image, without observers',
      'server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888:observer;2181',
      2,
    ],
    ['no server list, which leaves it unknown', '', null],
  ])('is derived from %s', (_, servers, count) => {
    expect(votes(servers)).toBe(count)
  })
})
