// How single readings become brokers, quorums and a partition table: agreement, disagreement, silence.
import { describe, expect, it } from 'vitest'
import { type Known, known, unknown, valueOr } from '../../../src/model/known.ts'
import type { ClusterNode } from '../../../src/model/node.ts'
import type { BrokerPing, MetadataView, QuorumState } from '../../../src/ports/kafka.ts'
import { type BrokerSources, buildSurveyedBrokers, listAdvertisedEndpoints } from '../../../src/survey/brokers.ts'
import { buildKraftView } from '../../../src/survey/kraft.ts'
import { buildPartitionTable } from '../../../src/survey/partitions.ts'
import { buildZooKeeperView } from '../../../src/survey/zookeeper.ts'
import type { ZooKeeperResponses } from '../../../src/survey/zookeeper-tree.ts'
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

describe('brokers', () => {
  it('are the union of disks, registrations, Metadata and replica lists', () => {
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

  it('are matched by the id on their disk and what they advertise, never by name', () => {
    expect(second({}).member).toMatchObject({ known: true, value: 'kafka2' })
    expect(second({ members: only2({ name: 'kafka-1-pod' }) }).member).toMatchObject({
      known: true,
      value: 'kafka-1-pod',
    })
    expect(second({ members: only2({ id: UNKNOWN_VALUE }) }).member).toMatchObject({ known: true, value: 'kafka2' })
    expect(second({ members: only2({ addresses: [] }) }).member).toMatchObject({ known: true, value: 'kafka2' })
  })

  it.each([
    ['its disk says another id than what listens there', { members: only2({ id: asKnown(7) }) }],
    [
      'two members carry its id',
      { members: members((one) => (one.name === 'kafka3' ? { ...one, id: asKnown(2) } : one)) },
    ],
    [
      'it advertises what is another member',
      {
        members: members((one) => ({
          ...one,
          addresses: [`127.0.0.1:${{ kafka2: 19_003, kafka3: 19_002 }[one.name] ?? 19_001}`],
        })),
      },
    ],
    [
      'two members match nothing',
      { members: members((one) => (one.name === 'kafka1' ? one : { ...one, id: UNKNOWN_VALUE, addresses: [] })) },
    ],
    ['the member that is left carries another id', { members: only2({ id: asKnown(7), addresses: [] }) }],
    ['the platform was not seen', { members: UNKNOWN_VALUE }],
  ] as const)('are not matched when %s', (_, change) => {
    expect(second(change).member.known).toBe(false)
  })

  // A pod that is gone can say neither its id nor what it advertises.
  const pods = (left: string) =>
    members((one) => {
      const { id } = one
      const name = `kafka-${(id.known ? id.value : 0) - 1}`
      return name === 'kafka-1' ? { ...one, name: left, id: UNKNOWN_VALUE, addresses: [] } : { ...one, name }
    })

  it('are matched to the only member that is left', () => {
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

  it('are not confused by claims that an old scale-down left behind', () => {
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

  it('are not matched to a member that is left when its ordinal is out of step with the others', () => {
    expect(second({ members: pods('kafka-7') }).member.known).toBe(false)
  })

  it.each([
    ['ready', [ping(2, 'ready')], true],
    ['ready without an id', [ping(2, 'ready', null)], true],
    ['refused', [ping(2, 'refused')], false],
    ['silent', [ping(2, 'silent')], null],
    [
      'refused on one listener, silent on another',
      [ping(2, 'refused'), { ...ping(2, 'silent'), endpoint: '127.0.0.1:19102' }],
      null,
    ],
    ['answered by another broker', [ping(2, 'ready', 9)], null],
    ['answered elsewhere under its own id', [{ ...ping(9, 'ready', 2) }], true],
    ['not asked', [], null],
  ] as const)('are reachable by their own answer: %s', (_, pings, reachable) => {
    const seenAs = second({ pings, members: only2({ addresses: ['127.0.0.1:19002', '127.0.0.1:19102'] }) }).reachable
    expect(seenAs.known ? seenAs.value : null).toBe(reachable)
  })

  it('are registered only by the word of a held quorum', () => {
    expect(second({}).registered).toMatchObject({ known: true, value: true })
    expect(second({ registrations: asKnown([]) }).registered).toMatchObject({ known: true, value: false })
    for (const quorum of [UNKNOWN_VALUE, asKnown(false)]) expect(second({ quorum }).registered.known).toBe(false)
    expect(second({ registrations: UNKNOWN_VALUE }).registered.known).toBe(false)
    expect(second({ registrations: null }).registered).toMatchObject({ known: true, value: true })
    expect(second({ registrations: null, metadata: fenced }).registered).toMatchObject({ known: true, value: false })
  })

  it('are registered all the same where the listener that was asked does not list them', () => {
    expect(second({ registrations: null, metadata: metadata({ brokers: [] }) }).registered).toMatchObject({
      known: true,
      value: true,
    })
  })

  it('that turn this login away are neither silent nor known to serve', () => {
    const away = { ...ping(2, 'ready', null), loginRefused: true } as const
    const { registered, reachable } = second({ registrations: null, metadata: fenced, pings: [away] })
    expect(registered).toMatchObject({ known: false, why: expect.stringContaining('refuses this login') })
    expect(reachable).toMatchObject({ known: false, why: expect.stringContaining('refuses this login') })
  })

  it.each([
    ['answered there', [ping(2, 'ready')], true],
    [
      'refused there, though its node answers elsewhere',
      [ping(2, 'refused'), { ...ping(2, 'ready'), endpoint: '127.0.0.1:19102' }],
      false,
    ],
    [
      'silent there, though its node answers elsewhere',
      [ping(2, 'silent'), { ...ping(2, 'ready'), endpoint: '127.0.0.1:19102' }],
      null,
    ],
    ['not told where it answers nowhere', [ping(2, 'refused')], undefined],
    ['not asked there', [], undefined],
  ] as const)('are found by clients where they advertise: %s', (_, pings, found) => {
    const { advertised } = second({ pings, members: only2({ addresses: ['127.0.0.1:19102'] }) })
    expect(advertised === undefined ? undefined : valueOr(advertised, null)).toBe(found)
  })

  it('know nothing of their cluster where that is all they answer, at every address', () => {
    const uninformed = { ...ping(2, 'ready', null), uninformed: true } as const
    expect(second({ pings: [uninformed] }).uninformed).toBe(true)
    expect(second({ pings: [uninformed, ping(2, 'ready')] })).not.toHaveProperty('uninformed')
    expect(second({ pings: [] })).not.toHaveProperty('uninformed')
  })

  it('that share an address are not found by clients', () => {
    const shared = [1, 2, 3].map((id) => ({ id, endpoint: '127.0.0.1:19002', rack: null }))
    expect(second({ metadata: metadata({ brokers: shared }) }).advertised).toMatchObject({ known: true, value: false })
  })

  it('have an incarnation only while registered: czxid, or the start of their process', () => {
    expect(second({}).incarnation).toMatchObject({ known: true, value: 102n })
    expect(second({ registrations: null, members: only2({ startedAt: asKnown(1234.5) }) }).incarnation).toMatchObject({
      known: true,
      value: 1234n,
    })
    expect(second({ registrations: asKnown([]) }).incarnation.known).toBe(false)
    expect(second({ registrations: null, members: only2({ startedAt: asKnown(null) }) }).incarnation.known).toBe(false)
  })
})

describe('the partition table', () => {
  const zookeeper = (topics: readonly string[], persisted = new Map()) => ({ topics: asKnown(topics), persisted })
  const doubtful = metadata({ complete: unknown('not authorised', TEST_SOURCE) })
  it.each([
    ['complete, quorum held', { metadata: metadata(), quorum: asKnown(true), zookeeper: null }, true],
    ['quorum lost', { metadata: metadata(), quorum: asKnown(false), zookeeper: null }, false],
    ['quorum not seen', { metadata: metadata(), quorum: UNKNOWN_VALUE, zookeeper: null }, false],
    ['Metadata not seen', { metadata: UNKNOWN_VALUE, quorum: asKnown(true), zookeeper: null }, false],
    ['not proven complete', { metadata: doubtful, quorum: asKnown(true), zookeeper: null }, false],
    [
      'proven complete by ZooKeeper',
      { metadata: doubtful, quorum: asKnown(true), zookeeper: zookeeper(['orders', '__consumer_offsets']) },
      true,
    ],
    [
      'proven incomplete by ZooKeeper',
      { metadata: doubtful, quorum: asKnown(true), zookeeper: zookeeper(['orders', 'hidden']) },
      false,
    ],
    [
      'ZooKeeper did not say',
      { metadata: doubtful, quorum: asKnown(true), zookeeper: { topics: UNKNOWN_VALUE, persisted: new Map() } },
      false,
    ],
  ] as const)('%s', (_, from, told) => {
    expect(buildPartitionTable(from).known).toBe(told)
  })

  it('takes the record of leaderless partitions from ZooKeeper, and has none where it was not read', () => {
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
    migrating: asKnown(false),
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
    ['a leader and two followers', [srvr('follower'), srvr('leader'), srvr('follower')], [], true],
    ['a leader and one follower', [srvr('leader'), srvr('follower'), null], [], true],
    ['alone', [srvr('standalone')], [], true],
    ['two not serving', [srvr('follower'), NOT_SERVING, NOT_SERVING], [], false],
    ['two stopped by the platform', [NOT_SERVING, null, null], ['zk2', 'zk3'], false],
    ['all stopped', [null, null, null], ['zk1', 'zk2', 'zk3'], false],
    ['two silent, running', [srvr('follower'), null, null], [], null],
    ['one not serving, one silent', [srvr('follower'), NOT_SERVING, null], [], null],
    ['two leaders', [srvr('leader'), srvr('leader'), srvr('follower')], [], null],
    ['no answer at all', [null, null, null], [], null],
    ['ruok would say imok, no mode', ['imok', 'imok', 'imok'], [], null],
    ['no server known', [], [], null],
  ] as const)('%s', (_, answers, down, held) => {
    const view = buildZooKeeperView(read(words(...answers)), ADDRESSES.slice(0, answers.length), stopped(...down))
    expect(view.quorum.known ? view.quorum.value : null).toBe(held)
    expect(view.clusterId.known).toBe(held === true)
    expect(view.migrating.known).toBe(held === true)
  })
  it('counts synced followers of the leader', () => {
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
    ['a leader answers, voters fetch', state(101, [null, 50, 60]), controllers(), true],
    ['one voter lags', state(101, [null, 50, 60_000]), controllers(), true],
    ['both followers lag: a leader of nobody', state(101, [null, 60_000, 60_000]), controllers(), null],
    [
      'a leader answers, but the platform sees two of three down',
      state(101, [null, 50, 60]),
      controllers(102, 103),
      false,
    ],
    ['no answer, two of three down', UNKNOWN_VALUE, controllers(101, 103), false],
    ['no answer, one of three down', UNKNOWN_VALUE, controllers(101), null],
    ['no answer, platform not seen', UNKNOWN_VALUE, UNKNOWN_VALUE, null],
    ['nobody leads', state(-1, [50, 50, 50]), controllers(), null],
  ] as const)('%s', (_, told, members, held) => {
    const { quorum } = buildKraftView(told, members)
    expect(quorum.known ? quorum.value : null).toBe(held)
  })
})

describe('the addresses that a survey pings', () => {
  const both = (id: number) => register(id, { OUTSIDE: `node${id}:32400`, INSIDE: `kafka-${id}:9092` })
  const registrations = asKnown([both(1), both(2)])

  it('leaves out the listeners that kdr does not use, also of a broker that Metadata does not list yet', () => {
    const listed = metadata({ brokers: [{ id: 1, endpoint: 'kafka-1:9092', rack: null }] })
    expect(listAdvertisedEndpoints({ metadata: listed, registrations }, ['node2:32400'])).toEqual([
      'kafka-1:9092',
      'kafka-2:9092',
    ])
  })

  it("takes the listener of kdr's own addresses if no broker answers Metadata", () => {
    expect(listAdvertisedEndpoints({ metadata: UNKNOWN_VALUE, registrations }, ['proxy:9', 'node2:32400'])).toEqual([
      'node1:32400',
      'node2:32400',
    ])
  })

  it('has the other listeners of a broker that lacks the one that kdr uses', () => {
    const lacking = asKnown([both(1), register(2, { REPLICATION: 'kafka-2:9091' })])
    expect(listAdvertisedEndpoints({ metadata: UNKNOWN_VALUE, registrations: lacking }, ['kafka-1:9092'])).toEqual([
      'kafka-1:9092',
      'kafka-2:9091',
    ])
  })
})
