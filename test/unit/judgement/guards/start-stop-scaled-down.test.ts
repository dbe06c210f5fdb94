// Brokers whose StatefulSet was scaled to 0: what kdr can tell without their disks, and which nodes start together.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { claimRetentionGuard, noToolManagesStatefulSetGuard } from '../../../../src/judgement/guards/platform.ts'
import { outageStartGuards } from '../../../../src/judgement/guards/start-stop.ts'
import { unknown } from '../../../../src/model/known.ts'
import {
  type ClusterNode,
  extendOrdinalRange,
  hasUninspectedDisks,
  listBlockingPods,
  listNodesStartedWith,
  type NodeWorkload,
} from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  makeHealthySurvey,
  makeNode,
  makeRow,
  makeTable,
  makeTopic,
  TEST_SOURCE,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const SET: NodeWorkload = {
  kind: 'StatefulSet',
  name: 'kafka',
  version: '7',
  replicas: 0,
  first: 0,
  ordered: true,
  deletesClaims: { whenScaled: false, whenDeleted: false },
}
const unlooked = unknown('it does not run', TEST_SOURCE)
const bound = (name: string) => ({
  claim: `data-${name}`,
  phase: 'Bound',
  volume: `pv-${name}`,
  reclaim: 'Delete',
  node: null,
})

const pod = (ordinal: number, change: Partial<ClusterNode> = {}): ClusterNode => {
  const name = `kafka-${ordinal}`
  const own = makeNode(name, ['broker'], ordinal + 1)
  return {
    ...own,
    id: unlooked,
    state: asKnown('stopped'),
    uid: asKnown(null),
    startedAt: asKnown(null),
    waiting: asKnown({ reason: 'ScaledDown', message: 'StatefulSet kafka has 0 replicas' }),
    workload: asKnown(SET),
    volumes: own.volumes.map((volume) => ({ ...volume, state: unlooked, clusterId: unlooked, backing: bound(name) })),
    ...change,
  }
}

/** Every broker is down and no longer registered, and their nodes are not known. */
const scaled = (kind: 'zookeeper' | 'kraft', pods: readonly ClusterNode[] = [pod(0), pod(1), pod(2)]): Survey => {
  const down = [1, 2, 3].reduce(withDeadBroker, makeHealthySurvey(kind))
  const rest = down.members.known ? down.members.value.filter(({ roles }) => !roles.includes('broker')) : []
  const brokers = down.brokers.known
    ? down.brokers.value.map((each) => ({ ...each, member: unknown('no member carries its id', TEST_SOURCE) }))
    : []
  return {
    ...down,
    clusterId: unknown('no broker answers', TEST_SOURCE),
    members: asKnown([...rest, ...pods]),
    brokers: asKnown(kind === 'kraft' ? [] : brokers),
    partitions: kind === 'kraft' ? UNKNOWN_VALUE : down.partitions,
  }
}

describe('the diagnosis of a cluster that was scaled to 0', () => {
  it.each(['zookeeper', 'kraft'] as const)(
    'is multi-broker, not complete loss, for a %s cluster whose volume claims still exist',
    (kind) => {
      expect(diagnoseCluster(scaled(kind))).toMatchObject({
        verdict: 'multi-broker',
        next: ['recover', 'multi-broker', '--if-needed', '--cluster', 'lab'],
      })
    },
  )

  it.each(['zookeeper', 'kraft'] as const)(
    'is never healthy for a %s cluster whose volume claims are all empty, and is complete loss with ZooKeeper',
    (kind) => {
      const empty = [0, 1, 2].map((at) =>
        pod(at, {
          volumes: pod(at).volumes.map((volume) => ({ ...volume, state: asKnown('blank'), clusterId: asKnown(null) })),
        }),
      )
      expect(diagnoseCluster(scaled(kind, empty)).verdict).not.toBe('healthy')
      if (kind === 'zookeeper') expect(diagnoseCluster(scaled(kind, empty)).verdict).toBe('complete-loss')
    },
  )

  it('is multi-broker even if kdr finds only one broker, but single-broker if no partition has a replica on another broker', () => {
    const all = scaled('zookeeper')
    const last = { ...all, brokers: asKnown((all.brokers.known ? all.brokers.value : []).filter(({ id }) => id === 3)) }
    expect(diagnoseCluster({ ...last, partitions: UNKNOWN_VALUE })).toMatchObject({ verdict: 'multi-broker' })
    // Replica lists name no other broker: an old scale-down left the other volume claims behind.
    const alone = makeTable([makeTopic('orders')], [makeRow('orders', 0, [3], { leader: -1, isr: [3] })])
    expect(diagnoseCluster({ ...last, partitions: alone })).toMatchObject({ verdict: 'single-broker', brokers: [3] })
  })

  it('is unknown if the phase of the volume claims is unknown', () => {
    const lost = [0, 1, 2].map((at) =>
      pod(at, {
        volumes: pod(at).volumes.map((volume) => ({ ...volume, backing: { ...bound('x'), phase: 'Unknown' } })),
      }),
    )
    expect(diagnoseCluster(scaled('zookeeper', lost)).verdict).toBe('unknown')
    expect(lost.some(hasUninspectedDisks)).toBe(false)
  })
})

describe('the other pods that start when kdr scales a StatefulSet up for one pod', () => {
  it('are none if the StatefulSet has 0 replicas, and otherwise those in between', () => {
    expect(extendOrdinalRange(SET, { name: 'kafka-2' })).toEqual({ first: 2, replicas: 1 })
    expect(extendOrdinalRange(SET, { name: 'zookeeper-2' })).toEqual({ first: 2, replicas: 1 })
    expect(extendOrdinalRange({ first: 2, replicas: 1 }, { name: 'kafka-0' })).toEqual({
      first: 0,
      replicas: 3,
    })
  })

  it('are exactly the pods that the wider range of ordinals adds', async () => {
    const ordinals = fc.nat({ max: 9 })
    await fc.assert(
      fc.property(ordinals, fc.integer({ min: 0, max: 5 }), ordinals, (first, replicas, wanted) => {
        const set = { ...SET, first, replicas }
        const all = Array.from({ length: 10 }, (_, at) => pod(at, { workload: asKnown(set), restartPolicy: 'never' }))
        const made = (range: { first: number; replicas: number }, at: number) =>
          at >= range.first && at < range.first + range.replicas
        const after = extendOrdinalRange(set, { name: `kafka-${wanted}` })
        const company = listNodesStartedWith(pod(wanted, { workload: asKnown(set), restartPolicy: 'never' }), all).map(
          ({ name }) => name,
        )
        expect(made(after, wanted)).toBe(true)
        for (let at = 0; at < 10; at += 1) {
          if (made(set, at)) expect(made(after, at)).toBe(true)
          if (at !== wanted) expect(company.includes(`kafka-${at}`)).toBe(made(after, at) && !made(set, at))
        }
      }),
    )
  })

  const known = (at: number, change: Partial<ClusterNode> = {}) =>
    pod(at, {
      id: asKnown(at + 1),
      volumes: pod(at).volumes.map((volume) => ({ ...volume, state: asKnown('intact') })),
      workload: asKnown({ ...SET, first: 2, replicas: 1 }),
      ...change,
    })
  const two = (between: ClusterNode, unclean: boolean | null): Survey => {
    const base = scaled('zookeeper', [
      known(0),
      between,
      known(2, { state: asKnown('running'), uid: asKnown('u'), waiting: asKnown(null), restartPolicy: 'always' }),
    ])
    const matched = base.brokers.known
      ? base.brokers.value.map((each) => ({ ...each, member: asKnown(`kafka-${each.id - 1}`) }))
      : []
    const orders = makeTopic('orders', { uncleanElection: unclean === null ? UNKNOWN_VALUE : asKnown(unclean) })
    return {
      ...base,
      brokers: asKnown(matched),
      partitions: makeTable([orders], [makeRow('orders', 0, [1, 2, 3], { leader: -1, isr: [1] })]),
    }
  }
  const refusals = (survey: Survey) =>
    outageStartGuards<{ broker: number }>().flatMap((guard) => guard.check(survey, { broker: 1 }))

  it('keep kdr from starting the wanted pod if one of them could win an unclean election', () => {
    expect(refusals(two(known(1), false))).toEqual([])
    expect(refusals(two(known(1), null))).toMatchObject([
      {
        guard: 'UNCLEAN',
        lacksData: true,
        because: expect.stringMatching(/kafka-0 can start only together with kafka-1: .*lacks records/),
      },
    ])
    expect(
      refusals(two(pod(1, { workload: asKnown({ ...SET, first: 2, replicas: 1 }), roles: ['broker'] }), false)),
    ).toMatchObject([])
  })
})

describe('a StatefulSet with ordered pod management', () => {
  it('blocks every pod after one that is not ready', () => {
    const all = [pod(0), pod(1), pod(2)]
    expect(listBlockingPods(pod(2), all).map(({ name }) => name)).toEqual(['kafka-0', 'kafka-1'])
    expect(listBlockingPods(pod(0), all)).toEqual([])
    expect(listBlockingPods(pod(2, { workload: asKnown({ ...SET, ordered: false }) }), all)).toEqual([])
  })
})

describe('the safety checks before kdr recreates a StatefulSet', () => {
  const at = { members: ['kafka-2'] }
  const survey = (change: Partial<ClusterNode>) => scaled('zookeeper', [pod(0), pod(1), pod(2, change)])

  it('refuse if another tool manages the StatefulSet, or may manage it', () => {
    const argo = { name: 'Argo CD', reconciles: 'spec' as const, instead: 'argocd app sync kafka', pause: null }
    expect(noToolManagesStatefulSetGuard().check(survey({}), at)).toEqual([])
    expect(noToolManagesStatefulSetGuard().check(survey({ owner: asKnown(argo) }), at)[0]).toMatchObject({
      guard: 'OWNER',
    })
    expect(noToolManagesStatefulSetGuard().check(survey({ owner: UNKNOWN_VALUE }), at)[0]).toMatchObject({
      lacksData: true,
    })
  })

  it('refuse if the StatefulSet would delete its volume claims, or may delete them', () => {
    const deleting = { ...SET, deletesClaims: { whenScaled: true, whenDeleted: false } }
    expect(claimRetentionGuard().check(survey({}), at)).toEqual([])
    expect(claimRetentionGuard().check(survey({ workload: asKnown(deleting) }), at)[0]).toMatchObject({
      guard: 'CLAIMS',
      force: null,
      instead: expect.stringContaining('Retain'),
    })
    expect(claimRetentionGuard().check(survey({ workload: UNKNOWN_VALUE }), at)[0]).toMatchObject({
      lacksData: true,
      force: null,
    })
  })
})
