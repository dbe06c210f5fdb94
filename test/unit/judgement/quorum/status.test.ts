// The rules for quorum nodes, in every state: no start may let empty disks elect each other, kdr never stops a second
// node, and values that could not be read never count as good news.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { listCoStartedPods, quorumStartGuards, quorumStopGuards } from '../../../../src/judgement/guards/start-stop.ts'
import { findClusterMismatch } from '../../../../src/judgement/quorum/identity.ts'
import { getHighestLeaderEpochs, listStaleEpochs } from '../../../../src/judgement/quorum/stale-metadata.ts'
import {
  checkQuorumHealth,
  classifyQuorumFailure,
  getQuorumStatus,
  isQuorumNodeBack,
} from '../../../../src/judgement/quorum/status.ts'
import { type Known, unknown } from '../../../../src/model/known.ts'
import type { ClusterNode, NodeState, NodeVolume } from '../../../../src/model/node.ts'
import { findNodeByName, type Survey } from '../../../../src/model/survey.ts'
import {
  asKnown,
  changeNode,
  changeQuorum,
  changeVolume,
  changeZooKeeper,
  listUnknownVariants,
  makeHealthySurvey,
  TEST_SOURCE,
} from '../../../helpers/survey.ts'
import { hideFact } from '../../../simulated/hidden-facts/facts.ts'

const NAMES = ['zk1', 'zk2', 'zk3'] as const

interface NodeSpec {
  readonly disk: 'intact' | 'blank' | 'unknown'
  readonly state: NodeState
}

/** An ensemble without a quorum, member by member. */
const lostWith = (specs: readonly NodeSpec[]): Survey => {
  const servers = specs.map((_, at) => ({
    member: `zk${at + 1}`,
    id: asKnown(at + 1),
    mode: asKnown('not-serving' as const),
    syncedFollowers: asKnown(null),
  }))
  const base = changeZooKeeper(makeHealthySurvey(), {
    quorum: asKnown(false),
    servers,
    clusterId: unknown('no quorum', TEST_SOURCE),
  })
  return specs.reduce((survey, { disk, state }, at) => {
    const name = `zk${at + 1}`
    const withDisk = changeVolume(survey, name, {
      state: disk === 'unknown' ? unknown('not read', TEST_SOURCE) : asKnown(disk),
      clusterId: asKnown(null),
    })
    return changeNode(withDisk, name, { state: asKnown(state), uid: asKnown(state === 'stopped' ? null : 'uid') })
  }, base)
}

const one = fc.record({
  disk: fc.constantFrom('intact' as const, 'blank' as const, 'unknown' as const),
  state: fc.constantFrom('running' as const, 'stopped' as const, 'pending' as const),
})
const target = (member: string) => ({ member, clusterId: null })
const mayStart = (now: Survey, member: string) =>
  quorumStartGuards().every((guard) => guard.check(now, target(member)).length === 0)
const mayStop = (now: Survey, member: string) =>
  quorumStopGuards().every((guard) => guard.check(now, target(member)).length === 0)

describe('starting a quorum node', () => {
  it('never creates a majority without data, for any set of running nodes', async () => {
    await fc.assert(
      fc.property(fc.array(one, { minLength: 3, maxLength: 3 }), fc.constantFrom(...NAMES), (specs, name) => {
        const own = specs[NAMES.indexOf(name)]
        fc.pre(own?.state === 'stopped' && own.disk !== 'intact')
        const now = lostWith(specs)
        if (!mayStart(now, name)) return
        const without = specs.filter(
          ({ disk, state }, at) => disk !== 'intact' && (state !== 'stopped' || NAMES[at] === name),
        )
        expect(without.length).toBeLessThan(2)
        if (own.disk === 'blank')
          expect(specs.some(({ disk, state }) => disk === 'intact' && state !== 'stopped')).toBe(true)
      }),
    )
  })

  it('is allowed for a node that has its data, unless two nodes with empty disks are already running', async () => {
    await fc.assert(
      fc.property(fc.array(one, { minLength: 3, maxLength: 3 }), fc.constantFrom(...NAMES), (specs, name) => {
        fc.pre(specs[NAMES.indexOf(name)]?.disk === 'intact')
        // Two empty specs that run may elect each other before it is up.
        const empties = specs.filter(({ disk, state }) => disk === 'blank' && state !== 'stopped')
        expect(mayStart(lostWith(specs), name)).toBe(empties.length < 2)
      }),
    )
  })

  it('is allowed for nodes with data first, and then for one empty node at a time', () => {
    const down = { disk: 'intact', state: 'stopped' } as const
    const up = { disk: 'intact', state: 'running' } as const
    const empty = { disk: 'blank', state: 'stopped' } as const
    expect(mayStart(lostWith([down, empty, empty]), 'zk2')).toBe(false)
    expect(mayStart(lostWith([up, empty, empty]), 'zk2')).toBe(true)
    expect(mayStart(lostWith([up, { ...empty, state: 'running' }, empty]), 'zk3')).toBe(false)
    expect(mayStart(lostWith([up, down, empty]), 'zk3')).toBe(false)
  })

  it('is refused until the disk of a running node can be read, and is refused outright if that disk is empty', () => {
    const refusal = (now: Survey, name: string) =>
      quorumStartGuards().flatMap((guard) => guard.check(now, target(name)))[0]
    const [running, stopped] = (['running', 'stopped'] as const).map((state) => ({ disk: 'unknown' as const, state }))
    if (running === undefined || stopped === undefined) throw new Error('there are two')
    expect(refusal(lostWith([running, stopped, stopped]), 'zk2')).toMatchObject({ guard: 'G2', lacksData: true })
    expect(refusal(lostWith([{ disk: 'blank', state: 'running' }, stopped, stopped]), 'zk2')?.lacksData).toBeUndefined()
  })

  it('takes into account the pods that a scaled-down StatefulSet would start with it', () => {
    const workload = {
      kind: 'StatefulSet',
      name: 'zookeeper',
      version: '1',
      replicas: 1,
      first: 0,
      ordered: true,
      deletesClaims: { whenScaled: false, whenDeleted: false },
    }
    const base = lostWith([
      { disk: 'blank', state: 'running' },
      { disk: 'blank', state: 'stopped' },
      { disk: 'intact', state: 'stopped' },
    ])
    const rename = (member: ClusterNode, at: number): ClusterNode => ({
      ...member,
      name: `zookeeper-${at}`,
      workload: asKnown(workload),
      waiting: asKnown({ reason: 'ScaledDown', message: '' }),
    })
    const members = base.members.known ? base.members.value : []
    const now: Survey = {
      ...base,
      members: asKnown(members.map((member, at) => (at < 3 ? rename(member, at) : member))),
    }
    expect(listCoStartedPods(now, 'zookeeper-2')).toEqual(['zookeeper-1'])
    expect(quorumStartGuards().map((guard) => guard.check(now, target('zookeeper-2'))[0]?.guard)).toContain('G2')
  })

  it('is refused for a node with data if the running ensemble was formed on empty disks', () => {
    const of = (clusterId: string | null) =>
      changeNode(changeZooKeeper(makeHealthySurvey(), { clusterId: asKnown(clusterId) }), 'zk1', {
        state: asKnown('stopped'),
      })
    const refused = (now: Survey) => quorumStartGuards().flatMap((guard) => guard.check(now, target('zk1')))
    expect(refused(of(null))).toContainEqual(
      expect.objectContaining({
        guard: 'G2',
        protects: ['zk1'],
        because: expect.stringContaining('have no cluster data'),
      }),
    )
    expect(refused(makeHealthySurvey()).filter(({ guard }) => guard === 'G2')).toEqual([])
    const withUnreadDisk = hideFact({ kind: 'members.volumes.state', of: 'zk1' })(of(null))
    expect(refused(withUnreadDisk).map(({ because }) => because)).toContainEqual(
      expect.stringContaining('have no cluster data'),
    )
  })

  it('is refused while kdr cannot tell which cluster the running ensemble has', () => {
    const held = changeNode(
      changeZooKeeper(makeHealthySurvey(), { clusterId: unknown('the session was lost', TEST_SOURCE) }),
      'zk1',
      {
        state: asKnown('stopped'),
      },
    )
    const refused = quorumStartGuards().flatMap((guard) => guard.check(held, target('zk1')))
    expect(refused).toMatchObject([{ guard: 'CLUSTER', lacksData: true, force: null }])
  })

  it('is refused if the running ensemble has another cluster id', () => {
    const other = changeZooKeeper(makeHealthySurvey(), { clusterId: asKnown('other') })
    expect(findClusterMismatch(other, null)).toContain('cluster.id other')
    expect(findClusterMismatch(changeZooKeeper(makeHealthySurvey(), { clusterId: asKnown(null) }), null)).toContain(
      'no cluster.id',
    )
    expect(mayStart(other, 'zk1')).toBe(false)
    expect(classifyQuorumFailure(other)).toMatchObject({ blocked: expect.stringContaining('cluster.id') })
    expect(findClusterMismatch(makeHealthySurvey(), null)).toBeNull()
    expect(findClusterMismatch(makeHealthySurvey(), 'another')).not.toBeNull()
  })
})

describe('stopping a quorum node', () => {
  const without = (survey: Survey, name: string): Survey =>
    changeZooKeeper(changeNode(survey, name, { state: asKnown('stopped'), uid: asKnown(null) }), {
      servers: NAMES.map((each, at) => ({
        member: each,
        id: asKnown(at),
        mode: asKnown(({ zk3: 'leader', [name]: 'not-serving' } as const)[each as 'zk3'] ?? 'follower'),
        syncedFollowers: asKnown(each === 'zk3' ? 1 : null),
      })),
    })

  it('is refused while another quorum node is down or silent', () => {
    expect(mayStop(makeHealthySurvey(), 'zk1')).toBe(true)
    expect(mayStop(without(makeHealthySurvey(), 'zk2'), 'zk1')).toBe(false)
    expect(mayStop(makeHealthySurvey('kraft'), 'ctl1')).toBe(true)
    const silent = changeQuorum(makeHealthySurvey('kraft'), {
      voters: asKnown(
        [101, 102, 103].map((id) => ({
          id,
          logEndOffset: 1n,
          lastFetchAgo: id === 103 ? 60_000 : 0,
          lastCaughtUpAgo: 0,
        })),
      ),
    })
    expect(mayStop(silent, 'ctl2')).toBe(false)
  })
})

describe('restored cluster metadata', () => {
  it('is stale exactly for the partitions whose leader epoch is missing or lower than the brokers had', async () => {
    const epochs = fc.dictionary(fc.constantFrom<string[]>('orders-0', 'orders-1', 'a-b-2'), fc.nat(5))
    await fc.assert(
      fc.property(epochs, epochs, (before, after) => {
        const old = listStaleEpochs(before, new Map(Object.entries(after)))
        for (const [name, epoch] of Object.entries(before))
          expect(old.includes(name)).toBe(!(name in after) || (after[name] ?? 0) < epoch)
        expect(old.every((name) => name in before)).toBe(true)
      }),
    )
  })

  it('is compared with the highest leader epoch that the brokers or their logs have seen', () => {
    const local = [
      { broker: 1, end: 5, epoch: 4 },
      { broker: 2, end: 5, epoch: null },
    ]
    expect(getHighestLeaderEpochs(new Map([['orders-0', { highWatermark: 5, leaderEpoch: 3, local }]]))).toEqual({
      'orders-0': 4,
    })
    expect(getHighestLeaderEpochs(new Map([['orders-0', { highWatermark: 5, leaderEpoch: 7, local }]]))).toEqual({
      'orders-0': 7,
    })
  })
})

describe('the assessment of a quorum', () => {
  const stopped = (disk: NodeSpec['disk']): NodeSpec => ({ disk, state: 'stopped' })

  it.each([
    ['4a', ['intact', 'intact', 'intact']],
    ['4a', ['intact', 'blank', 'intact']],
    ['4b', ['intact', 'blank', 'blank']],
    ['4b', ['unknown', 'blank', 'blank']],
    ['4a', ['unknown', 'unknown', 'unknown']],
    ['4c', ['blank', 'blank', 'blank']],
  ] as const)(
    'chooses the recovery case %s (4a: start the nodes, 4b: start from the survivor, 4c: no data is left) if the disks are %s',
    (which, disks) => {
      const judged = classifyQuorumFailure(lostWith(disks.map(stopped)))
      expect(judged).toMatchObject({ target: { case: which } })
      const order = 'target' in judged ? judged.target.broken.map(({ disk }) => disk) : []
      expect(order).toEqual(
        [...order].sort(
          (a, b) => ['intact', 'unknown', 'blank'].indexOf(a) - ['intact', 'unknown', 'blank'].indexOf(b),
        ),
      )
    },
  )

  it('names the last zxid of each disk, and repairs the server with the highest zxid first', () => {
    const lost = lostWith([stopped('intact'), stopped('intact'), stopped('intact')])
    const reaching = (['zk1', 'zk2'] as const).reduce(
      (now, name, at) => changeVolume(now, name, { zxid: at === 0 ? 0x10n : 0x100000002n }),
      lost,
    )
    const judged = classifyQuorumFailure(reaching)
    expect(judged).toMatchObject({
      target: { because: expect.stringContaining('newest transaction seen: 0x10 on zk1, 0x100000002 on zk2') },
    })
    expect('target' in judged && judged.target.broken.map(({ name }) => name)).toEqual(['zk2', 'zk1', 'zk3'])
  })

  it('classifies a KRaft quorum as lost with its data if a majority of the controllers is empty', () => {
    const lost = changeQuorum(makeHealthySurvey('kraft'), { quorum: asKnown(false) })
    const empty = ['ctl2', 'ctl3'].reduce(
      (survey, name) => changeVolume(survey, name, { state: asKnown('blank'), clusterId: asKnown(null) }),
      lost,
    )
    expect(classifyQuorumFailure(lost)).toMatchObject({ target: { case: 'kraft' } })
    expect(classifyQuorumFailure(empty)).toMatchObject({ target: { case: 'kraft-lost' } })
  })

  it('finds nothing to recover in a healthy quorum, and never reports a failure because of unreadable data', () => {
    expect(classifyQuorumFailure(makeHealthySurvey())).toMatchObject({
      blocked: expect.stringContaining('nothing to recover'),
    })
    for (const kind of ['zookeeper', 'kraft'] as const) {
      for (const { path, survey } of listUnknownVariants(makeHealthySurvey(kind))) {
        expect('target' in classifyQuorumFailure(survey) && !survey.members.known, path).toBe(false)
        const [check] = checkQuorumHealth(survey)
        expect(check?.result, path).not.toBe('FAIL')
      }
    }
  })

  it('passes the health check only if srvr shows every server serving in the same epoch', () => {
    expect(checkQuorumHealth(makeHealthySurvey())).toMatchObject([{ result: 'PASS' }])
    const withEpochs = (epochs: readonly bigint[], leader: 'leader' | null = 'leader') =>
      changeZooKeeper(makeHealthySurvey(), {
        servers: NAMES.map((member, at) => {
          const lastMode = leader === null ? unknown('no answer', TEST_SOURCE) : asKnown(leader)
          const mode = at < 2 ? asKnown('follower' as const) : lastMode
          return {
            member,
            id: asKnown(at),
            mode,
            syncedFollowers: unknown('not in the whitelist', TEST_SOURCE),
            zxid: asKnown((epochs[at] ?? 0n) << 32n),
          }
        }),
      })
    expect(checkQuorumHealth(withEpochs([5n, 5n, 5n]))).toMatchObject([{ result: 'PASS' }])
    expect(checkQuorumHealth(withEpochs([5n, 5n, 5n], null))).toMatchObject([{ result: 'UNKNOWN' }])
    const behind = withEpochs([4n, 5n, 5n])
    expect(checkQuorumHealth(behind)).toMatchObject([{ result: 'UNKNOWN' }])
    const quorum = getQuorumStatus(behind)
    expect(quorum.known && isQuorumNodeBack(quorum.value, 'zk1')).toBe(false)
  })
})

describe('the disks of controllers', () => {
  const lost = (state: Known<'intact' | 'blank' | 'gone'>, more: readonly Partial<NodeVolume>[] = []): Survey =>
    ['ctl1', 'ctl2', 'ctl3'].reduce(
      (survey, name) => {
        const [own] = findNodeByName(survey, name)?.volumes ?? []
        if (own === undefined) throw new Error(name)
        const volumes = [{ ...own, state }, ...more.map((change, at) => ({ ...own, name: `data${at + 2}`, ...change }))]
        return changeNode(survey, name, { state: asKnown('stopped'), uid: asKnown(null), volumes })
      },
      changeQuorum(makeHealthySurvey('kraft'), { quorum: asKnown(false) }),
    )

  it('are reported as not read, instead of lost, if kdr cannot read them', () => {
    const judged = classifyQuorumFailure(lost(unknown('nothing mounts them', TEST_SOURCE)))
    expect(judged).toMatchObject({
      target: { case: 'kraft', because: expect.stringContaining('the disk of ctl1, ctl2, ctl3 could not be read yet') },
    })
    expect(JSON.stringify(judged)).not.toContain('0 of 3')
    expect(classifyQuorumFailure(lost(asKnown('blank')))).toMatchObject({ target: { case: 'kraft-lost' } })
  })

  it('do not count as lost if an empty directory sits beside the directory with the log', () => {
    expect(classifyQuorumFailure(lost(asKnown('intact'), [{ state: asKnown('blank') }]))).toMatchObject({
      target: { case: 'kraft', because: expect.stringContaining('3 of 3') },
    })
  })
})
