// How single readings become brokers, quorums and a partition table: agreement, disagreement, silence.
import { describe, expect, it } from 'vitest'
import { type Known, known, mayStillCome, unknown, unknownBecause } from '../../../src/model/known.ts'
import type { ClusterNode, NodeWorkload } from '../../../src/model/node.ts'
import type { BrokerPing, MetadataView, QuorumState } from '../../../src/ports/kafka.ts'
import { type BrokerSources, buildSurveyedBrokers, listAdvertisedEndpoints } from '../../../src/survey/brokers.ts'
import { buildKraftView } from '../../../src/survey/kraft.ts'
import { buildPartitionTable } from '../../../src/survey/partitions.ts'
import { buildZooKeeperView } from '../../../src/survey/zookeeper.ts'
import type { ZooKeeperResponses } from '../../../src/survey/zookeeper-tree.ts'
import { valueOr } from '../../helpers/facts.ts'
import { asKnown, makeHealthySurvey, makeNode, makeRow, TEST_SOURCE, UNKNOWN_VALUE } from '../../helpers/survey.ts'

const tableOf = (kind: 'zookeeper' | 'kraft' = 'zookeeper') => {
  const { partitions } = makeHealthySurvey(kind)
  if (!partitions.known) throw new Error('no table')
  return partitions.value
}
const metadata = (change: Partial<MetadataView> = {}): Known<MetadataView> =>
  asKnown({
    clusterId: 'c',
    controllerId: 1,
    brokers: [1, 2, 3].map((id) => ({ id, endpoint: `127.0.0.1:${19_000 + id}`, rack: null })),
    partitions: tableOf(),
    complete: asKnown(true as const),
    by: '127.0.0.1:19001',
    ...change,
  })
const members = (change: (one: ClusterNode) => ClusterNode = (one) => one): Known<readonly ClusterNode[]> =>
  asKnown([1, 2, 3].map((id) => change(makeNode(`kafka${id}`, ['broker'], id))))
const ping = (id: number, answer: BrokerPing['answer'], told: number | null = id): BrokerPing => ({
  endpoint: `127.0.0.1:${19_000 + id}`,
  answer,
  id: answer === 'ready' ? told : null,
  detail: answer,
})
const register = (id: number, listeners: Readonly<Record<string, string>>) => ({
  id,
  czxid: BigInt(100 + id),
  listeners: Object.entries(listeners).map(([name, endpoint]) => ({ name, endpoint })),
  rack: null,
})
const sightings = (change: Partial<BrokerSources> = {}): BrokerSources => ({
  members: members(),
  metadata: metadata(),
  registrations: asKnown([1, 2, 3].map((id) => register(id, { PLAINTEXT: `127.0.0.1:${19_000 + id}` }))),
  quorum: asKnown(true),
  pings: [1, 2, 3].map((id) => ping(id, 'ready')),
  logDirs: new Map(),
  recorded: UNKNOWN_VALUE,
  unfenced: null,
  ...change,
})
const second = (change: Partial<BrokerSources>) => {
  const brokers = buildSurveyedBrokers(sightings(change))
  const found = brokers.known ? brokers.value.find((broker) => broker.id === 2) : undefined
  if (found === undefined) throw new Error('broker 2 was not put together')
  return found
}
/** The controller has taken broker 2 out of every ISR, and Metadata lists it no more. */
const fenced = metadata({
  brokers: [],
  partitions: tableOf().map((one) => ({ ...one, isr: one.isr.filter((id) => id !== 2) })),
})
const only2 = (change: Partial<ClusterNode>) => members((one) => (one.name === 'kafka2' ? { ...one, ...change } : one))

describe('the brokers that kdr discovers in a cluster', () => {
  it('are the union of those on disks, in registrations, in Metadata and in replica lists', () => {
    const ids = (change: Partial<BrokerSources>) => {
      const brokers = buildSurveyedBrokers(sightings(change))
      return brokers.known ? brokers.value.map((broker) => broker.id) : null
    }
    expect(ids({})).toEqual([1, 2, 3])
    expect(ids({ members: UNKNOWN_VALUE, metadata: UNKNOWN_VALUE })).toEqual([1, 2, 3])
    expect(ids({ metadata: UNKNOWN_VALUE, registrations: UNKNOWN_VALUE })).toEqual([1, 2, 3])
    expect(ids({ members: UNKNOWN_VALUE, metadata: metadata({ brokers: [] }), registrations: asKnown([]) })).toEqual([
      1, 2, 3,
    ])
    expect(ids({ members: UNKNOWN_VALUE, metadata: UNKNOWN_VALUE, registrations: UNKNOWN_VALUE })).toBeNull()
    expect(
      ids({ members: asKnown([]), metadata: UNKNOWN_VALUE, registrations: asKnown([]), recorded: asKnown(tableOf()) }),
    ).toEqual([1, 2, 3])
  })

  it('are matched to nodes by the id on the disk and the advertised address, never by name', () => {
    expect(second({}).member).toMatchObject({ known: true, value: 'kafka2' })
    expect(second({ members: only2({ name: 'kafka-1-pod' }) }).member).toMatchObject({
      known: true,
      value: 'kafka-1-pod',
    })
    expect(second({ members: only2({ id: UNKNOWN_VALUE }) }).member).toMatchObject({ known: true, value: 'kafka2' })
    expect(second({ members: only2({ addresses: [] }) }).member).toMatchObject({ known: true, value: 'kafka2' })
  })

  it.each([
    ['the disk of the node at their address has another id', { members: only2({ id: asKnown(7) }) }],
    [
      'two nodes have their id',
      { members: members((one) => (one.name === 'kafka3' ? { ...one, id: asKnown(2) } : one)) },
    ],
    [
      'they advertise the address of another node',
      {
        members: members((one) => ({
          ...one,
          addresses: [`127.0.0.1:${{ kafka2: 19_003, kafka3: 19_002 }[one.name] ?? 19_001}`],
        })),
      },
    ],
    [
      'two nodes have neither an id nor an address',
      { members: members((one) => (one.name === 'kafka1' ? one : { ...one, id: UNKNOWN_VALUE, addresses: [] })) },
    ],
    ['the only remaining node has another id', { members: only2({ id: asKnown(7), addresses: [] }) }],
    ['the platform could not be read', { members: UNKNOWN_VALUE }],
  ] as const)('are not matched to a node if %s', (_, change) => {
    expect(second(change).member.known).toBe(false)
  })

  // A pod that is gone can say neither its id nor what it advertises.
  const pods = (left: string) =>
    members((one) => {
      const { id } = one
      const name = `kafka-${(id.known ? id.value : 0) - 1}`
      return name === 'kafka-1' ? { ...one, name: left, id: UNKNOWN_VALUE, addresses: [] } : { ...one, name }
    })

  it('are matched by elimination if exactly one broker and one node remain unmatched', () => {
    expect(second({ members: only2({ id: UNKNOWN_VALUE, addresses: [] }) }).member).toMatchObject({
      known: true,
      value: 'kafka2',
    })
    expect(second({ members: pods('kafka-1') }).member).toMatchObject({
      known: true,
      value: 'kafka-1',
      by: expect.stringContaining('only unmatched node'),
    })
  })

  it.each([
    ['kafka-2', 'kafka-1'],
    ['kafka-7', null],
  ])('are matched by their ordinals only if these fit all pods without an id, such as %s', (last, matched) => {
    const statefulSet = { kind: 'StatefulSet', name: 'kafka' } as NodeWorkload
    const members = asKnown(
      ['kafka-0', 'kafka-1', last].map((name, at) => ({
        ...makeNode(name, ['broker'], at + 1),
        workload: asKnown(statefulSet),
        ...(at > 0 && { id: UNKNOWN_VALUE, addresses: [] }),
      })),
    )
    const { member } = second({ members })
    expect(member.known ? member.value : null).toBe(matched)
  })

  it('are matched correctly despite volume claims that an old scale-down left behind', () => {
    const leftover = {
      ...makeNode('kafka-9', ['broker'], 9),
      id: UNKNOWN_VALUE,
      addresses: [],
      state: asKnown('stopped' as const),
      waiting: asKnown({ reason: 'ScaledDown' as const, message: '' }),
    }
    const all = pods('kafka-1')
    if (!all.known) throw new Error('no members')
    expect(second({ members: asKnown([...all.value, leftover]) }).member).toMatchObject({
      known: true,
      value: 'kafka-1',
    })
  })

  it("are not matched by elimination if the remaining pod's ordinal does not fit the pattern of the other brokers", () => {
    expect(second({ members: pods('kafka-7') }).member.known).toBe(false)
  })

  it.each([
    ['the ping is answered', [ping(2, 'ready')], true],
    ['the ping is answered without a broker id', [ping(2, 'ready', null)], true],
    ['the ping is refused', [ping(2, 'refused')], false],
    ['the ping gets no answer', [ping(2, 'silent')], null],
    [
      'the ping is refused on one listener and gets no answer on another',
      [ping(2, 'refused'), { ...ping(2, 'silent'), endpoint: '127.0.0.1:19102' }],
      null,
    ],
    ['another broker answers the ping', [ping(2, 'ready', 9)], null],
    ['the ping is answered at another address with the right id', [{ ...ping(9, 'ready', 2) }], true],
    ['no ping was sent', [], null],
  ] as const)(
    "count as reachable, unreachable or unknown depending on kdr's ping, tested here if %s",
    (_, pings, reachable) => {
      const seenAs = second({ pings, members: only2({ addresses: ['127.0.0.1:19002', '127.0.0.1:19102'] }) }).reachable
      expect(seenAs.known ? seenAs.value : null).toBe(reachable)
    },
  )

  it('have a known registration only while the cluster has a quorum', () => {
    expect(second({}).registered).toMatchObject({ known: true, value: true })
    expect(second({ registrations: asKnown([]) }).registered).toMatchObject({ known: true, value: false })
    for (const quorum of [UNKNOWN_VALUE, asKnown(false)]) expect(second({ quorum }).registered.known).toBe(false)
    expect(second({ registrations: UNKNOWN_VALUE }).registered.known).toBe(false)
    expect(second({ registrations: null }).registered).toMatchObject({ known: true, value: true })
    expect(second({ registrations: null, metadata: fenced }).registered).toMatchObject({ known: true, value: false })
  })

  it("count as registered even if Metadata on kdr's listener does not list them", () => {
    expect(second({ registrations: null, metadata: metadata({ brokers: [] }) }).registered).toMatchObject({
      known: true,
      value: true,
    })
  })

  it("have an unknown registration and reachability if they refuse kdr's login", () => {
    const away = { ...ping(2, 'ready', null), loginRefused: true } as const
    const { registered, reachable } = second({ registrations: null, metadata: fenced, pings: [away] })
    expect(registered).toMatchObject({ known: false, why: expect.stringContaining('refuses this login') })
    expect(reachable).toMatchObject({ known: false, why: expect.stringContaining('refuses this login') })
  })

  it.each([
    ['the address answers', [ping(2, 'ready')], true],
    [
      'the address refuses the connection, although the node answers elsewhere',
      [ping(2, 'refused'), { ...ping(2, 'ready'), endpoint: '127.0.0.1:19102' }],
      false,
    ],
    [
      'the address is silent, although the node answers elsewhere',
      [ping(2, 'silent'), { ...ping(2, 'ready'), endpoint: '127.0.0.1:19102' }],
      null,
    ],
    ['the broker answers at no address', [ping(2, 'refused')], undefined],
    ['the address was not pinged', [], undefined],
  ] as const)(
    'have a working, broken or unknown advertised address depending on a ping to it, tested here if %s',
    (_, pings, found) => {
      const { advertised } = second({ pings, members: only2({ addresses: ['127.0.0.1:19102'] }) })
      expect(advertised === undefined ? undefined : valueOr(advertised, null)).toBe(found)
    },
  )

  it('count as having no cluster metadata only if their answers at every address lack it', () => {
    const uninformed = { ...ping(2, 'ready', null), uninformed: true } as const
    expect(second({ pings: [uninformed] }).uninformed).toBe(true)
    expect(second({ pings: [uninformed, ping(2, 'ready')] })).not.toHaveProperty('uninformed')
    expect(second({ pings: [] })).not.toHaveProperty('uninformed')
  })

  it('count as unreachable for clients if they all advertise the same address', () => {
    const shared = [1, 2, 3].map((id) => ({ id, endpoint: '127.0.0.1:19002', rack: null }))
    expect(second({ metadata: metadata({ brokers: shared }) }).advertised).toMatchObject({ known: true, value: false })
  })

  it("get an id that identifies their current process, from the czxid or the process's start time, only while they are registered", () => {
    expect(second({}).incarnation).toMatchObject({ known: true, value: 102n })
    expect(second({ registrations: null, members: only2({ startedAt: asKnown(1234.5) }) }).incarnation).toMatchObject({
      known: true,
      value: 1234n,
    })
    expect(second({ registrations: asKnown([]) }).incarnation.known).toBe(false)
    expect(second({ registrations: null, members: only2({ startedAt: asKnown(null) }) }).incarnation.known).toBe(false)
  })
})

describe('the state of the partitions', () => {
  const zookeeper = (topics: readonly string[], persisted = new Map()) => ({ topics: asKnown(topics), persisted })
  const doubtful = metadata({ complete: unknown('not authorised', TEST_SOURCE) })
  it.each([
    [
      'is known if Metadata is complete and there is a quorum',
      { metadata: metadata(), quorum: asKnown(true), zookeeper: null },
      true,
    ],
    ['is unknown if the quorum is lost', { metadata: metadata(), quorum: asKnown(false), zookeeper: null }, false],
    [
      'is unknown if the quorum could not be read',
      { metadata: metadata(), quorum: UNKNOWN_VALUE, zookeeper: null },
      false,
    ],
    [
      'is unknown if Metadata could not be read',
      { metadata: UNKNOWN_VALUE, quorum: asKnown(true), zookeeper: null },
      false,
    ],
    ['is unknown if Metadata may hide topics', { metadata: doubtful, quorum: asKnown(true), zookeeper: null }, false],
    [
      'is known if ZooKeeper confirms that Metadata has every topic',
      { metadata: doubtful, quorum: asKnown(true), zookeeper: zookeeper(['orders', '__consumer_offsets']) },
      true,
    ],
    [
      'is unknown if ZooKeeper has a topic that Metadata lacks',
      { metadata: doubtful, quorum: asKnown(true), zookeeper: zookeeper(['orders', 'hidden']) },
      false,
    ],
    [
      'is unknown if Metadata may hide topics and ZooKeeper could not list them',
      { metadata: doubtful, quorum: asKnown(true), zookeeper: { topics: UNKNOWN_VALUE, persisted: new Map() } },
      false,
    ],
  ] as const)('%s', (_, from, told) => {
    expect(buildPartitionTable(from).known).toBe(told)
  })

  it.each([
    ['refused', false],
    ['not-offered', false],
    ['timeout', true],
  ] as const)(
    'if the quorum or the proof that no topic is hidden is unread (%s), is worth a wait: %s',
    (code, waits) => {
      const unread = unknownBecause(code, 'unread', 'test')
      const tables = [
        buildPartitionTable({ metadata: metadata(), quorum: unread, zookeeper: null }),
        buildPartitionTable({ metadata: metadata({ complete: unread }), quorum: asKnown(true), zookeeper: null }),
      ]
      expect(tables.map((table) => !table.known && { waits: mayStillCome(table) })).toEqual([{ waits }, { waits }])
    },
  )

  it('takes the last known ISR of leaderless partitions from ZooKeeper, and leaves it unknown if it was not read', () => {
    const leaderless = metadata({ partitions: tableOf().map((one) => ({ ...one, leader: -1, isr: [] })) })
    const persisted = new Map([['orders-0', { leader: -1, leaderEpoch: 4, isr: [3] }]])
    const told = buildPartitionTable({
      metadata: leaderless,
      quorum: asKnown(true),
      zookeeper: zookeeper([], persisted),
    })
    const rows = told.known ? [...told.value.rows()] : []
    expect(rows.find((one) => one.topic === 'orders' && one.partition === 0)).toEqual(
      makeRow('orders', 0, [1, 2, 3], { leader: -1, leaderEpoch: 4, isr: [3] }),
    )
    expect(rows.find((one) => one.topic === 'orders' && one.partition === 1)?.elr).toBeNull()
  })
})

describe('the ZooKeeper quorum', () => {
  const ADDRESSES = ['127.0.0.1:19011', '127.0.0.1:19012', '127.0.0.1:19013']
  const NOT_SERVING = 'This ZooKeeper instance is not currently serving requests\n'
  const words = (...answers: readonly (string | null)[]): ZooKeeperResponses['fourLetterReplies'] => {
    const srvr = new Map(
      ADDRESSES.slice(0, answers.length).map((address, at): [string, Known<string>] => [
        address,
        answers[at] === null ? UNKNOWN_VALUE : known(answers[at] ?? '', address),
      ]),
    )
    return asKnown({ srvr, mntr: srvr })
  }
  const srvr = (mode: string) =>
    `Zookeeper version: 3.6.4\nLatency min/avg/max: 0/1.1/4\nMode: ${mode}\nNode count: 45\n`
  const read = (said: ZooKeeperResponses['fourLetterReplies']): ZooKeeperResponses => ({
    fourLetterReplies: said,
    registrations: asKnown([]),
    clusterId: asKnown('c'),
    controller: asKnown(1),
    migration: asKnown('none'),
    topics: asKnown([]),
  })
  const stopped = (...names: readonly string[]): Known<readonly ClusterNode[]> =>
    asKnown(
      [1, 2, 3].map((id) =>
        makeNode(`zk${id}`, ['zookeeper'], id, {
          addresses: [ADDRESSES[id - 1] ?? ''],
          state: asKnown(names.includes(`zk${id}`) ? 'stopped' : 'running'),
        }),
      ),
    )
  it.each([
    ['exists with a leader and two followers', [srvr('follower'), srvr('leader'), srvr('follower')], [], true],
    ['exists with a leader and one follower', [srvr('leader'), srvr('follower'), null], [], true],
    ['exists for a standalone server', [srvr('standalone')], [], true],
    ['is lost if two of three servers do not serve', [srvr('follower'), NOT_SERVING, NOT_SERVING], [], false],
    ['is lost if the platform shows two of three servers stopped', [NOT_SERVING, null, null], ['zk2', 'zk3'], false],
    ['is lost if all servers are stopped', [null, null, null], ['zk1', 'zk2', 'zk3'], false],
    ['is unknown if two running servers do not answer', [srvr('follower'), null, null], [], null],
    [
      'is unknown if one server does not serve and another does not answer',
      [srvr('follower'), NOT_SERVING, null],
      [],
      null,
    ],
    ['is unknown if two servers claim to lead', [srvr('leader'), srvr('leader'), srvr('follower')], [], null],
    [
      'is lost if every server runs standalone',
      [srvr('standalone'), srvr('standalone'), srvr('standalone')],
      [],
      false,
    ],
    ['is lost if the only running server is standalone', [srvr('standalone'), null, null], ['zk2', 'zk3'], false],
    ['exists beside a standalone server', [srvr('standalone'), srvr('leader'), srvr('follower')], [], true],
    ['is unknown if no server answers', [null, null, null], [], null],
    ['is unknown if the servers answer imok but give no mode', ['imok', 'imok', 'imok'], [], null],
    ['is unknown if no server is known', [], [], null],
  ] as const)('%s', (_, answers, down, held) => {
    const view = buildZooKeeperView(read(words(...answers)), ADDRESSES.slice(0, answers.length), stopped(...down))
    expect(view.quorum.known ? view.quorum.value : null).toBe(held)
    expect(view.clusterId.known).toBe(held === true)
    expect(view.migrating.known).toBe(held === true)
  })
  it('includes the number of synced followers that the leader reports', () => {
    const said = asKnown({
      srvr: new Map([[ADDRESSES[0] ?? '', asKnown(srvr('leader'))]]),
      mntr: new Map([[ADDRESSES[0] ?? '', asKnown('zk_server_state\tleader\nzk_synced_followers\t2\n')]]),
    })
    expect(buildZooKeeperView(read(said), ADDRESSES.slice(0, 1), stopped()).servers[0]).toMatchObject({
      member: 'zk1',
      mode: { value: 'leader' },
      syncedFollowers: { value: 2 },
    })
  })
})

describe('the controller quorum', () => {
  const state = (leaderId: number, fetches: readonly (number | null)[]): Known<QuorumState> =>
    asKnown({
      leaderId,
      leaderEpoch: 3,
      highWatermark: 10n,
      observers: [],
      voters: fetches.map((lastFetchAgo, at) => ({
        id: 101 + at,
        logEndOffset: 10n,
        lastFetchAgo,
        lastCaughtUpAgo: lastFetchAgo,
      })),
    })
  const controllers = (...down: readonly number[]): Known<readonly ClusterNode[]> =>
    asKnown(
      [101, 102, 103].map((id) =>
        makeNode(`ctl${id}`, ['controller'], id, { state: asKnown(down.includes(id) ? 'stopped' : 'running') }),
      ),
    )
  it.each([
    ['exists if a leader answers and the voters fetch', state(101, [null, 50, 60]), controllers(), true],
    ['exists if one voter lags', state(101, [null, 50, 60_000]), controllers(), true],
    ['is unknown if both followers lag', state(101, [null, 60_000, 60_000]), controllers(), null],
    [
      'is lost if the platform shows two of three controllers down, even though a leader answers',
      state(101, [null, 50, 60]),
      controllers(102, 103),
      false,
    ],
    ['is lost if no controller answers and two of three are down', UNKNOWN_VALUE, controllers(101, 103), false],
    ['is unknown if no controller answers and one of three is down', UNKNOWN_VALUE, controllers(101), null],
    ['is unknown if no controller answers and the platform could not be read', UNKNOWN_VALUE, UNKNOWN_VALUE, null],
    ['is unknown if no controller leads', state(-1, [50, 50, 50]), controllers(), null],
  ] as const)('%s', (_, told, members, held) => {
    const { quorum } = buildKraftView(told, members)
    expect(quorum.known ? quorum.value : null).toBe(held)
  })
})

describe("the addresses that kdr pings when it reads the cluster's state", () => {
  const both = (id: number) => register(id, { OUTSIDE: `node${id}:32400`, INSIDE: `kafka-${id}:9092` })
  const registrations = asKnown([both(1), both(2)])

  it('leave out the listeners that kdr does not use, even for a broker that Metadata does not list yet', () => {
    const listed = metadata({ brokers: [{ id: 1, endpoint: 'kafka-1:9092', rack: null }] })
    expect(listAdvertisedEndpoints({ metadata: listed, registrations }, ['node2:32400'])).toEqual([
      'kafka-1:9092',
      'kafka-2:9092',
    ])
  })

  it("are on the listener of kdr's bootstrap addresses if no broker answers Metadata", () => {
    expect(listAdvertisedEndpoints({ metadata: UNKNOWN_VALUE, registrations }, ['proxy:9', 'node2:32400'])).toEqual([
      'node1:32400',
      'node2:32400',
    ])
  })

  it('include the other listeners of a broker that lacks the listener that kdr uses', () => {
    const lacking = asKnown([both(1), register(2, { REPLICATION: 'kafka-2:9091' })])
    expect(listAdvertisedEndpoints({ metadata: UNKNOWN_VALUE, registrations: lacking }, ['kafka-1:9092'])).toEqual([
      'kafka-1:9092',
      'kafka-2:9091',
    ])
  })
})
