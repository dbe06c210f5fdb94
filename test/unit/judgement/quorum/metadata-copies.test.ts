// Which copy of the metadata log a quorum is rebuilt from, what kdr appends to it, and when it refuses.
import { describe, expect, it } from 'vitest'
import {
  checkCopyAgainstDisks,
  chooseMetadataCopy,
  isController,
  listReadCopies,
  type NodeMetadata,
  rankMetadataCopies,
} from '../../../../src/judgement/quorum/metadata-copies.ts'
import { canOutvoteRebuild, planQuorumRebuild } from '../../../../src/judgement/quorum/rebuild-plan.ts'
import { buildMissingReplica, type ReplicaOnDisk, unknownIfUnmounted } from '../../../../src/model/disks.ts'
import { EMPTY_METADATA_LOG, type MetadataLogCopy } from '../../../../src/model/formats/metadata-log.ts'
import type { ClusterNode, NodeRole } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { withFacts } from '../../../helpers/facts.ts'
import { asKnown, makeHealthySurvey, makeNode, makeVolume, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const ROW = {
  topic: 'orders',
  topicId: 'A',
  partition: 0,
  leader: 2,
  leaderEpoch: 4,
  replicas: [1, 2, 3],
  isr: [1, 2, 3],
}
const CONTENT = {
  files: [],
  partitions: [{ ...ROW, elr: [], lastKnownElr: [] }],
  uncleanElection: new Map([['orders', true]]),
  nextProducerId: 5000n,
}
const { missing: _, ...NO_RECORDS } = buildMissingReplica('orders', 0, 90)
const REPLICA: ReplicaOnDisk = { ...NO_RECORDS, topicId: 'A', end: 100, epoch: 4 }

const makeCopy = (epoch: number, end: number, more: Partial<MetadataLogCopy> = {}): MetadataLogCopy => ({
  ...EMPTY_METADATA_LOG,
  identity: { clusterId: 'C', nodeId: 0, directoryId: 'new' },
  epoch,
  electionEpoch: epoch,
  end,
  hasBrokers: true,
  topics: new Map([['A', 'orders']]),
  lastBatches: [`${end}/${epoch}`],
  ...more,
})
const makeForgetful = (epoch: number, end: number) => makeCopy(epoch, end, { topics: new Map(), hasBrokers: false })

const on = (
  name: string,
  roles: readonly NodeRole[],
  copy: MetadataLogCopy | null,
  more: Partial<NodeMetadata> = {},
): NodeMetadata => {
  const base = makeNode(name, roles, Number(name.replace(/\D/g, '')))
  const node: ClusterNode = { ...base, volumes: base.volumes.map((volume) => ({ ...volume, clusterId: asKnown('C') })) }
  const replicas = asKnown(roles.includes('broker') && copy?.end !== 0 ? [REPLICA] : [])
  return { node, copy: copy === null ? UNKNOWN_VALUE : asKnown(copy), replicas, ...more }
}
const controllers = (...copies: readonly MetadataLogCopy[]) =>
  copies.map((copy, at) => on(`ctl10${at + 1}`, ['controller'], copy))
const brokers = (...copies: readonly (MetadataLogCopy | null)[]) =>
  copies.map((copy, at) => on(`kafka${at + 1}`, ['broker'], copy))
const LOST = controllers(EMPTY_METADATA_LOG, EMPTY_METADATA_LOG, EMPTY_METADATA_LOG)

const changeNode = (each: NodeMetadata, change: Partial<ClusterNode>) => ({
  ...each,
  node: { ...each.node, ...change },
})
const UNMOUNTED = {
  ...makeVolume('second'),
  state: unknownIfUnmounted('/second', 'empty', 'test'),
  clusterId: UNKNOWN_VALUE,
}

/** Every controller is a voter. */
const rebuild = (given: readonly NodeMetadata[], seen: Partial<Survey> = {}) => {
  const voters = given.filter(({ node }) => isController(node)).map(({ node }) => `${node.name.replace(/\D/g, '')}@h:1`)
  const configured = asKnown({ 'controller.quorum.voters': voters.join() })
  const all = given.map((each) => changeNode(each, { configured }))
  const now = withFacts({ ...makeHealthySurvey(), members: asKnown(all.map(({ node }) => node)), ...seen }, 'members')
  const choice = chooseMetadataCopy(now, all)
  if (!('target' in choice)) return choice
  const plan =
    checkCopyAgainstDisks(now, all, choice.target, CONTENT) ?? planQuorumRebuild(now, all, choice.target, CONTENT)
  if (!('target' in plan)) return plan
  return { source: choice.target.node.name, names: plan.target.nodes.map(({ name }) => name), ...plan.target }
}

describe('the choice of a KRaft metadata log to rebuild the quorum from', () => {
  it('takes the log with the highest epoch and then the highest offset, and gives the rebuilt quorum an epoch above every earlier election', () => {
    const survivor = makeCopy(6, 900, { electionEpoch: 70_000 })
    const all = [
      ...controllers(survivor, EMPTY_METADATA_LOG, EMPTY_METADATA_LOG),
      ...brokers(makeCopy(7, 800), makeCopy(7, 801)),
    ]
    expect(rebuild(all)).toMatchObject({
      source: 'kafka2',
      seal: { epoch: 71_000, offset: 801, nextProducerId: 1_005_000n, corrections: [] },
      risks: [expect.stringContaining('may lack the last changes')],
    })
  })

  it('skips the newer logs of a quorum that restarted with empty disks, and of a broker that has followed that quorum', () => {
    const empty = makeForgetful(9, 5000)
    const all = [...controllers(empty, empty, empty), ...brokers(makeCopy(9, 5000), makeCopy(7, 800))]
    expect(rebuild(all)).toMatchObject({ source: 'kafka2', names: ['kafka1', 'ctl101', 'ctl102', 'ctl103'] })
  })

  it.each([
    ['before', { topics: new Map(), lastBatches: ['10/1/old', '20/9/new', '50/9/new'] }],
    ['after', { topicOffsets: new Map([['A', 30]]), lastBatches: ['10/1/old', '30/1/old', '50/9/new'] }],
  ])(
    'takes the intact log, not a log with the same first batches that an empty quorum has truncated %s the topic records',
    (_, cut) => {
      const empty = { ...makeForgetful(9, 51), lastBatches: ['10/1/new', '20/9/new', '50/9/new'] }
      const intact = makeCopy(1, 61, {
        topicOffsets: new Map([['A', 30]]),
        lastBatches: ['10/1/old', '30/1/old', '60/1/old'],
      })
      const all = [...controllers(empty, empty, empty), ...brokers(makeCopy(9, 51, cut), intact)]
      expect(rebuild(all)).toMatchObject({ source: 'kafka2', names: ['kafka1', 'ctl101', 'ctl102', 'ctl103'] })
    },
  )

  it('skips a log that begins with the records of a quorum that started empty', () => {
    const empty = { ...makeForgetful(1, 20), lastBatches: ['10/1/new'] }
    const intact = makeCopy(1, 61, { topicOffsets: new Map([['A', 30]]), lastBatches: ['10/1/old', '60/1/old'] })
    const joined = { ...intact, lastBatches: ['10/1/new', '60/1/old'] }
    const rank = (all: readonly NodeMetadata[]) => rankMetadataCopies(all, 'C').own.map(({ node }) => node.name)
    expect(rank([...controllers(joined, empty), ...brokers(intact)])).toEqual(['kafka1'])
    expect(rank([...controllers(joined), ...brokers(intact, empty)])).toEqual(['kafka1'])
    expect(rank([...controllers(joined, empty), ...brokers(empty)])).toEqual([])
  })

  it('is refused if a topic was created and written to after the quorum restarted with empty disks, because the old log does not know that topic', () => {
    const second = makeCopy(9, 5000, { topics: new Map([['B', 'auto']]) })
    const follower = on('kafka3', ['broker'], second, {
      replicas: asKnown([{ ...REPLICA, topic: 'auto', topicId: 'B' }]),
    })
    const all = [...controllers(second, second, second), ...brokers(makeCopy(7, 800), makeCopy(7, 800)), follower]
    expect(rebuild(all)).toMatchObject({ blocked: expect.stringMatching(/of kafka1.*not know auto-0 on kafka3$/) })
  })

  it("recognises a broker that has followed an empty quorum even if no controller's log can be read", () => {
    const all = [on('ctl101', ['controller'], null), ...brokers(makeForgetful(9, 5000))]
    expect(rankMetadataCopies(all, 'C').diverged).toMatchObject([{ name: 'kafka1' }])
  })

  describe('the choice of a metadata log after a surviving controller with an outdated log has led the empty controllers', () => {
    const longer = makeCopy(7, 800)
    const grown = makeCopy(8, 900, { lastBatches: ['699/7/1', '700/8/2', '899/8/3'] })

    it.each([
      ['is shorter', makeCopy(8, 710)],
      ["has grown past the brokers' logs", grown],
    ])("takes a broker's log if the survivor's log %s", (_, led) => {
      expect(rebuild([...controllers(led, led, led), ...brokers(makeCopy(7, 790), longer)])).toMatchObject({
        source: 'kafka2',
        names: ['ctl101', 'ctl102', 'ctl103'],
        seal: { epoch: 1008, offset: 800 },
        risks: [expect.stringContaining('may lack'), expect.stringContaining('went on from an older log')],
      })
    })

    it("takes a broker's log even if Strimzi has deleted the quorum-state file", () => {
      const died = { ...grown, electionEpoch: 0 }
      expect(rebuild([...controllers(died, died, died), ...brokers(longer, longer)])).toMatchObject({
        source: 'kafka1',
      })
    })

    it.each([
      ["a broker has already fetched the survivor's later epoch", grown, makeCopy(8, 890)],
      [
        "the controller's log has every record of the brokers",
        makeCopy(8, 900, { lastBatches: ['799/7/1', '800/8/2'] }),
        longer,
      ],
    ])("takes a controller's log if %s", (_, led, second) => {
      expect(rebuild([...controllers(led, led, led), ...brokers(longer, second)])).toMatchObject({ source: 'ctl101' })
    })
  })

  const installed = makeCopy(1007, 801, { isSealed: true, electionEpoch: 0 })
  it.each([
    [
      'an interrupted run has installed the log on two of three controllers',
      [installed, installed, EMPTY_METADATA_LOG],
    ],
    [
      'an interrupted run has installed the log on two of four controllers',
      [installed, installed, EMPTY_METADATA_LOG, EMPTY_METADATA_LOG],
    ],
    ['empty controllers have fetched the log from a survivor', [makeCopy(8, 810), makeCopy(8, 810), makeCopy(8, 810)]],
  ])('warns that the last changes may be missing if %s', (_, copies) => {
    expect(rebuild([...controllers(...copies), ...brokers(makeCopy(7, 800))])).toMatchObject({
      risks: [expect.stringContaining('may lack the last changes')],
    })
  })

  it('reports that its choice is uncertain if the disk of a broker may not be mounted', () => {
    const empty = changeNode(on('kafka2', ['broker'], EMPTY_METADATA_LOG), { volumes: [UNMOUNTED] })
    expect(rebuild([...LOST, ...brokers(makeCopy(7, 800)), empty])).toMatchObject({
      doubt: expect.stringContaining('could not read kafka2'),
    })
  })

  it("skips a broker's damaged log, and plans to replace that log so that the broker is not ahead of the rebuilt quorum", () => {
    const all = [...LOST, ...brokers(makeCopy(7, 801, { damage: 'checksum' }), makeCopy(7, 800))]
    expect(rebuild(all)).toMatchObject({ source: 'kafka2', names: expect.arrayContaining(['kafka1']) })
  })

  it('reports no risk if every possible majority includes a controller whose log kdr has read', () => {
    const all = [
      ...controllers(makeCopy(7, 900), makeCopy(7, 800), EMPTY_METADATA_LOG, EMPTY_METADATA_LOG),
      ...brokers(makeCopy(7, 800)),
    ]
    expect(rebuild(all)).toMatchObject({ risks: [], names: ['ctl102', 'ctl103', 'ctl104', 'ctl101'] })
  })

  it('reports that its choice is uncertain if the disk of a stopped broker cannot be read', () => {
    const dead = on('kafka2', ['broker'], null)
    const all = [
      ...LOST,
      ...brokers(makeCopy(7, 800)),
      { ...dead, node: { ...dead.node, state: asKnown('stopped' as const) } },
    ]
    expect(rebuild(all)).toMatchObject({ doubt: expect.stringContaining('could not read kafka2') })
  })
})

describe('the rebuild of a KRaft quorum', () => {
  const withReplica = (change: Partial<ReplicaOnDisk>) => [
    ...LOST,
    ...brokers(makeCopy(7, 800)),
    on('kafka2', ['broker'], EMPTY_METADATA_LOG, { replicas: asKnown([{ ...REPLICA, ...change }]) }),
  ]
  const voters = [101, 102, 103, 104].map((id) => ({ id, directoryId: `old${id}`, hosts: [] }))
  const other = makeCopy(3, 50, { identity: { clusterId: 'other', nodeId: 101, directoryId: null } })

  const withCombined = (copy: MetadataLogCopy, change: Partial<ClusterNode>) => [
    ...brokers(makeCopy(7, 800)),
    changeNode(on('kafka2', ['broker', 'controller'], copy), change),
  ]
  const backing = { claim: 'data-2', phase: 'Lost', volume: null, reclaim: null, node: null }
  const lostClaim = { ...makeVolume('kafka2'), clusterId: asKnown(null), backing }
  const unmounted = [lostClaim, UNMOUNTED].map((volume) => ({ ...volume, clusterId: asKnown('C'), backing: null }))

  it.each([
    ['cannot tell the node id of kafka2', withCombined(EMPTY_METADATA_LOG, { id: UNKNOWN_VALUE })],
    ['claim data-2 no longer exists', withCombined(EMPTY_METADATA_LOG, { volumes: [lostClaim] })],
    ['the disk of kafka2 is not proven lost', withCombined(makeCopy(7, 800), { volumes: unmounted })],
    ['kafka2 may have the newest metadata', [...LOST, ...brokers(makeCopy(7, 800), null)]],
    ['no node has a usable copy', [...LOST, ...brokers(makeForgetful(7, 800))]],
    ['it does not know payments-0 on kafka2', withReplica({ topic: 'payments', topicId: 'B' })],
    ['it does not know orders-0 on kafka2', withReplica({ topicId: 'B' })],
    ['it lacks the last leader of orders-0 on kafka2', withReplica({ epoch: 5 })],
    ['no node for voter 104', [...LOST, ...brokers(makeCopy(7, 800, { voters }))]],
    ['the metadata of another cluster', [...controllers(other), ...brokers(makeCopy(7, 800))]],
    [
      'on ctl101: no claim',
      [...controllers({ ...EMPTY_METADATA_LOG, unwritable: 'no claim' }), ...brokers(makeCopy(7, 800))],
    ],
  ])('is refused with the reason "%s"', (reason, all) => {
    expect(rebuild(all)).toMatchObject({ blocked: expect.stringContaining(reason) })
  })
})

it('counts as unfinished while a majority of the controllers could still elect a leader with an older log', () => {
  const [installed, older] = [makeCopy(1008, 801, { isSealed: true, electionEpoch: 0 }), makeCopy(8, 710)]
  const judge = (...copies: MetadataLogCopy[]) => canOutvoteRebuild(listReadCopies(controllers(...copies)), 2)
  expect(judge(installed, older, older)).toBe(true)
  expect(judge(installed, installed, older)).toBe(false)
  expect(judge(makeCopy(9, 711, { electionEpoch: 0 }), older, older)).toBe(false)
})

it('takes wiped combined nodes out of the ISR, and switches unclean election off', () => {
  const copies = [makeCopy(7, 800), EMPTY_METADATA_LOG, EMPTY_METADATA_LOG]
  expect(rebuild(copies.map((copy, at) => on(`kafka${at + 1}`, ['broker', 'controller'], copy)))).toMatchObject({
    seal: { corrections: [{ topicId: 'A', partition: 0, leader: 1, isr: [1] }], uncleanOff: ['orders'] },
  })
})

describe('a rebuild with something unread', () => {
  const replicas = asKnown([{ ...REPLICA, end: 0, unread: 'Input/output error' }])

  it('is refused if kdr cannot tell whether an unread broker still serves', () => {
    const unseen = changeNode(on('kafka2', ['broker'], null), { state: UNKNOWN_VALUE })
    expect(rebuild([...LOST, ...brokers(makeCopy(7, 800)), unseen], { brokers: UNKNOWN_VALUE })).toMatchObject({
      blocked: expect.stringContaining('kafka2 may have the newest metadata'),
    })
  })

  it('leaves an unread replica of a stopped broker in the ISR', () => {
    const stopped = changeNode(on('kafka2', ['broker'], makeCopy(7, 800), { replicas }), { state: asKnown('stopped') })
    expect(rebuild([...LOST, ...brokers(makeCopy(7, 800)), stopped])).toMatchObject({ seal: { corrections: [] } })
  })

  it('is refused if a combined node could lead with an unread replica', () => {
    expect(rebuild([on('kafka1', ['broker', 'controller'], makeCopy(7, 800), { replicas })])).toMatchObject({
      blocked: expect.stringContaining('orders-0: Input/output error'),
    })
  })
})
