// What kdr reads of a pair: MirrorMaker's own records as a real one wrote them, and what readiness, diagnose, assess and
// protect make of two clusters.
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { judgeBookmarks, runPairProtectors } from '../../../../src/backup/protect/pair.ts'
import { ProtectStatus } from '../../../../src/backup/protect/status.ts'
import { isSelectedForBackup } from '../../../../src/backup/read/topic-selection.ts'
import { checkReadiness } from '../../../../src/judgement/readiness/readiness.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { known } from '../../../../src/model/known.ts'
import { isTopicMirrored, toSourceTopic, toTargetTopic } from '../../../../src/model/pair/mirror.ts'
import { DEFAULT_PAIR_SETTINGS, PAIR_RECORD_TOPIC, type PairSettings } from '../../../../src/model/pair/pair.ts'
import type { Diagnosis } from '../../../../src/model/survey.ts'
import { diagnoseMirror } from '../../../../src/operations/diagnose/mirror.ts'
import { assessCopies } from '../../../../src/steps/checks/assess-copy.ts'
import {
  readCheckpoints,
  readMirroredHeartbeat,
  readMirrorRoute,
  readSourceOffsets,
} from '../../../../src/survey/mirror/mirror-topics.ts'
import { glanceAtPair, readPairFacts } from '../../../../src/survey/mirror/pair-state.ts'
import { listPlainRecords, MEMORY_EPOCH, type MemoryCluster, openMemoryPair } from '../../../helpers/mirror-logs.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeReadyFacts } from '../../../helpers/readiness.ts'
import { makeHealthySurvey } from '../../../helpers/survey.ts'
import { REPLAY_FILTER } from '../../../simulated/pair-mirror.ts'

/** From a dedicated MirrorMaker with the default policy. Binary records are hexadecimal. */
const REAL_RECORDS = JSON.parse(readFileSync(new URL('mirror-maker-4.3.1.json', import.meta.url), 'utf8')) as Record<
  string,
  { timestamp: number; key: string; value: string }[]
>

describe('the records of a real MirrorMaker', () => {
  const { b, link } = openMemoryPair('default')
  for (const [topic, records] of Object.entries(REAL_RECORDS)) {
    const decode = (text: string) => Buffer.from(text, topic.startsWith('mm2') ? 'utf8' : 'hex')
    b.log(topic).append({ timestamp: 1, key: 'foreign', value: '{' })
    for (const { timestamp, key, value } of records)
      b.log(topic).append({ timestamp, key: decode(key), value: decode(value) })
  }

  it('reveal the heartbeat, the checkpoints and the source offsets', async () => {
    const heartbeat = REAL_RECORDS['a.heartbeats']?.[0]?.timestamp
    expect(await readMirroredHeartbeat(b.side, link.route, NO_ABORT)).toMatchObject({ value: heartbeat })
    expect(await readCheckpoints(b.side, link.route, NO_ABORT)).toEqual(
      expect.arrayContaining([
        {
          group: 'lag',
          topic: 'a.plain',
          partition: 0,
          upstream: 842n,
          offset: 809n,
          metadata: 'm',
          at: expect.any(Number),
          rewoundAt: null,
        },
      ]),
    )
    expect(await readSourceOffsets(b.side, link.route, NO_ABORT)).toMatchObject({
      value: [{ topic: 'plain', partition: 0, offset: 1999n }, { topic: 'heartbeats' }],
    })
  })

  it('reveal the settings of the mirror, including which topics it copies', async () => {
    const { route, settings } = await readMirrorRoute(b.side, { source: 'a', target: 'b' }, NO_ABORT)
    expect(route).toEqual(link.route)
    expect(settings).toMatchObject({
      value: { enabled: true, readsCommitted: true, syncsGroups: true, syncInterval: 5000, isOld: false },
    })
    const names = [
      'orders',
      'x.replica',
      'no-task-has-this-internal',
      'checkpoints.internal',
      'b.events',
      'heartbeats',
      'device.heartbeats',
      '__own',
      'connect-offsets',
    ]
    expect(names.filter((name) => isTopicMirrored(route, settings.known ? settings.value : null, name))).toEqual([
      'orders',
      'device.heartbeats',
    ])
  })
})

describe('the topic names of MirrorMaker', () => {
  it('reveal the replication policy and separator if the configuration cannot be read', async () => {
    const { b } = openMemoryPair()
    for (const topic of ['east_heartbeats', 'east_orders']) b.log(topic)
    const { route, settings } = await readMirrorRoute(b.side, { source: 'east', target: 'west' }, NO_ABORT)
    expect(route).toMatchObject({ policy: 'default', separator: '_' })
    expect(settings.known).toBe(false)
    expect([toTargetTopic(route, 'x'), toSourceTopic(route, 'east_x'), toSourceTopic(route, 'x')]).toEqual([
      'east_x',
      'x',
      null,
    ])
  })

  it("show which topics are MirrorMaker's own, which a backup leaves out unless they are named explicitly", () => {
    const names = ['mm2-configs.a.internal', 'mm2-offsets.a.internal', 'a.checkpoints.internal', 'orders.internal']
    // An application's topic may have the name of a checkpoint topic, so only a restore leaves that out.
    expect(names.filter((name) => isSelectedForBackup(name, []))).toEqual(['a.checkpoints.internal', 'orders.internal'])
    expect(isSelectedForBackup('mm2-offsets.a.internal', ['mm2-offsets.a.internal'])).toBe(true)
  })
})

const SETTINGS: PairSettings = {
  ...DEFAULT_PAIR_SETTINGS,
  name: 'shop',
  primary: { alias: 'a', cluster: 'east' },
  standby: { alias: 'b', cluster: 'west' },
  forward: { kind: 'manual' },
}

const storeConnector = (target: MemoryCluster, from: string, to: string, own: Record<string, string> = {}) => {
  const properties = {
    'connector.class': 'org.apache.kafka.connect.mirror.MirrorSourceConnector',
    'replication.policy.class': 'org.apache.kafka.connect.mirror.IdentityReplicationPolicy',
    'source.cluster.alias': from,
    'target.cluster.alias': to,
    'source.consumer.isolation.level': 'read_committed',
    ...REPLAY_FILTER,
    ...own,
  }
  const value = JSON.stringify({ properties })
  return target.log(`mm2-configs.${from}.internal`).append({ timestamp: 1, key: 'connector-source', value })
}

const beat = (cluster: MemoryCluster, topic: string, at: number) => {
  const value = Buffer.alloc(10)
  value.writeBigInt64BE(BigInt(at), 2)
  cluster.log(topic).append({ timestamp: at, key: 'k', value })
}

const openPair = () => {
  const pair = openMemoryPair()
  const { a, b, time, link } = pair
  time.now += 600_000
  for (const side of [a, b]) side.log('orders').append(...listPlainRecords(0, 50))
  a.commit('billing', 'orders', 20)
  storeConnector(b, 'a', 'b')
  beat(b, 'a.heartbeats', time.now - 1000)
  const ports = {
    settings: SETTINGS,
    primary: a.toPairSide('a', 'east', link.clock),
    standby: b.toPairSide('b', 'west', link.clock),
  }
  const record = (fields: object) => {
    const moved = { revision: 1, at: 1, run: 'r1', active: 'b', movingTo: null, clusterIds: {}, policy: 'identity' }
    const rest = { cut: [], unfenced: false, unplanned: false, sizeLimits: {} }
    const value = JSON.stringify({
      ...moved,
      ...rest,
      isSourceClosed: false,
      seeded: false,
      stranded: null,
      replay: [],
      ...fields,
    })
    b.log(PAIR_RECORD_TOPIC).append({ timestamp: 1, key: 'a b', value })
  }
  /** One round of kdr protect. */
  const protect = async () => {
    const stop = new AbortController()
    const sleep = async () => {
      stop.abort()
      stop.signal.throwIfAborted()
    }
    const status = new ProtectStatus(link.clock, () => {})
    const open = async () => ({ ports, write: { a: a.write, b: b.write } })
    await runPairProtectors([{ settings: SETTINGS, open }], status, { ...link.clock, sleep }, stop.signal)
    return judgeBookmarks(status, time.now)
  }
  const listIssues = async () => {
    const facts = makeReadyFacts({ pair: known(await readPairFacts(ports, 1000, NO_ABORT), 'test') })
    const open = checkReadiness(facts, []).filter(
      ({ id, result }) => /^mirror|^bookmarks/.test(id) && result !== 'PASS',
    )
    return Object.fromEntries(
      open.map(({ id, result, severity, evidence }) => [id, `${result} ${severity}: ${spellCommands(evidence)}`]),
    )
  }
  return { ...pair, ports, record, protect, listIssues }
}

describe('kdr protect on a primary and a standby cluster', () => {
  it('saves the consumer group positions of whichever cluster is active', async () => {
    const { a, b, record, protect } = openPair()
    expect(await protect()).toMatchObject({ status: 'healthy' })
    record({})
    expect(await protect()).toMatchObject({ status: 'healthy' })
    expect([b.log('__kdr_bookmarks_a'), a.log('__kdr_bookmarks_b')].map(({ entries }) => entries.length)).toEqual([
      1, 1,
    ])
  })

  it.each([
    ['during a failover or failback', { active: 'a', movingTo: 'b' }, 'run r1'],
    ['after a failover, although the old primary is back', { unplanned: true }, 'kdr failback'],
  ])('saves no consumer group positions %s', async (_, fields, why) => {
    const { a, b, record, protect } = openPair()
    record(fields)
    expect(await protect()).toMatchObject({ status: 'unhealthy', why: expect.stringContaining(why) })
    expect([...a.topics.keys(), ...b.topics.keys()].join()).not.toContain('bookmarks')
  })
})

type TestPair = ReturnType<typeof openPair>

describe('kdr readiness on a primary and a standby cluster', () => {
  const ACL = { resourceType: 'TOPIC', resourceName: 'orders', patternType: 'LITERAL', host: '*', permission: 'ALLOW' }

  it('reports that no consumer group positions are saved or mirrored until kdr protect has run', async () => {
    const { listIssues, protect } = openPair()
    expect(Object.keys(await listIssues())).toEqual(['mirror-groups', 'bookmarks'])
    await protect()
    expect(await listIssues()).toEqual({})
  })

  it('fails the check of saved group positions if kdr protect could not read the records at those positions', async () => {
    const { a, listIssues, protect } = openPair()
    a.isReadDenied = true
    await protect()
    a.isReadDenied = false
    expect((await listIssues()).bookmarks).toMatch(/^FAIL .*cannot read the records.*orders: not allowed/)
  })

  it.each<[string, (pair: TestPair) => unknown, string, RegExp]>([
    ['old heartbeats', ({ b }) => beat(b, 'a.heartbeats', MEMORY_EPOCH), 'mirror-lag', /^FAIL high: .* 10 min old/],
    [
      'a mirror without heartbeats that is behind',
      ({ a, b }) => [b.topics.delete('a.heartbeats'), a.log('orders').append(...listPlainRecords(50, 51))],
      'mirror-lag',
      /^FAIL .*orders-0/,
    ],
    [
      'a reverse connector that writes to its source',
      ({ b }) => storeConnector(b, 'b', 'a', { topics: 'other' }),
      'mirror-setup',
      /does not write to east/,
    ],
    [
      'a missing filter for replayed records',
      ({ a }) => storeConnector(a, 'b', 'a', { topics: 'other', transforms: '' }),
      'mirror-setup',
      /replayed records/,
    ],
    [
      'an empty source cluster alias',
      ({ a, b }) => [
        a.log('mm2-offset-syncsinternal'),
        storeConnector(b, 'a', 'b', { 'source.cluster.alias': '', 'replication.policy.separator': '' }),
      ],
      'mirror-setup',
      /empty source.cluster.alias/,
    ],
    ['heartbeats from the future', ({ b }) => beat(b, 'a.heartbeats', 2 * MEMORY_EPOCH), 'mirror-lag', /^UNKNOWN/],
    [
      'a partition that lags although heartbeats arrive',
      ({ a }) => a.log('orders').append(...listPlainRecords(50, 51)),
      'mirror-lag',
      /^FAIL .*orders-0/,
    ],
    [
      'the missing mirror after a failover',
      ({ record }) => record({ unplanned: true }),
      'mirror-lag',
      /^FAIL .*no mirror/,
    ],
    [
      'a group with a position in only one of its topics',
      ({ a, b }) => [a.log('bills'), b.log('bills'), a.commit('billing', 'bills', 0)],
      'mirror-groups',
      /^FAIL .*: billing$/,
    ],
    ['a partition that the standby lacks', ({ a }) => a.log('orders', 1), 'mirror-topics', /^FAIL .*: orders$/],
    [
      "a topic that the mirror's filter excludes",
      ({ b }) => storeConnector(b, 'a', 'b', { topics: 'pay.*' }),
      'mirror-topics',
      /^FAIL .*: orders$/,
    ],
    [
      'a missing ACL',
      ({ a }) => Object.assign(a, { acls: [{ ...ACL, principal: 'User:shop', operation: 'WRITE' }] }),
      'mirror-permissions',
      /1 ACL of User:shop/,
    ],
    [
      'copies of aborted records',
      ({ a, b }) => [
        a.log('__transaction_state'),
        storeConnector(b, 'a', 'b', { 'source.consumer.isolation.level': '' }),
      ],
      'mirror-aborted',
      /^FAIL high/,
    ],
    ['a mirror loop', ({ a }) => storeConnector(a, 'b', 'a'), 'mirror-loop', /^FAIL critical: .*orders/],
  ])('finds %s, and nothing else', async (_, change, id, evidence) => {
    const pair = openPair()
    await pair.protect()
    change(pair)
    expect(await pair.listIssues()).toEqual({ [id]: expect.stringMatching(evidence) })
  })

  it('accepts a mirror without heartbeats, but reports an offset-syncs topic that both mirror directions share', async () => {
    const { a, b, protect, listIssues } = openPair()
    await protect()
    b.topics.delete('a.heartbeats')
    expect(await listIssues()).toEqual({})
    storeConnector(a, 'b', 'a', { topics: 'other', 'offset-syncs.topic.location': 'target' })
    expect(Object.keys(await listIssues())).toEqual(['mirror-syncs', 'mirror-setup'])
  })

  it('does not report a disabled or paused reverse mirror as a loop', async () => {
    const { a, protect, listIssues } = openPair()
    await protect()
    storeConnector(a, 'b', 'a', { enabled: 'false' })
    expect(await listIssues()).toEqual({})
    storeConnector(a, 'b', 'a').append({ timestamp: 1, key: 'target-state-source', value: '{"state":"PAUSED"}' })
    expect(await listIssues()).toEqual({})
  })

  it('says how many partitions of a large cluster it has not compared with their copies', async () => {
    const { a, b, ports } = openPair()
    const readLagCheck = async () => {
      const facts = makeReadyFacts({ pair: known(await readPairFacts(ports, 1000, NO_ABORT), 'test') })
      return checkReadiness(facts, []).find(({ id }) => id === 'mirror-lag')
    }
    expect(await readLagCheck()).toMatchObject({ result: 'PASS', evidence: expect.not.stringContaining('not checked') })
    for (let count = 1; count < 600; count += 1) for (const side of [a, b]) side.log(`topic${count}`)
    expect(await readLagCheck()).toMatchObject({
      result: 'PASS',
      evidence: expect.stringContaining('not checked: the records of 300 partitions'),
    })
  })

  it('reports every mirror check as unknown while the standby does not answer', async () => {
    const { b, ports } = openPair()
    b.isDown = true
    const facts = makeReadyFacts({ pair: known(await readPairFacts(ports, 1000, NO_ABORT), 'test') })
    const results = checkReadiness(facts, []).filter(({ id }) => /^mirror|^bookmarks/.test(id))
    expect(new Set(results.map(({ result }) => result))).toEqual(new Set(['UNKNOWN']))
  })
})

describe('kdr diagnose on a primary and a standby cluster', () => {
  const diagnose = async ({ ports }: TestPair, cluster: string, verdict: string) => {
    const diagnosis = {
      verdict,
      recovery: verdict === 'healthy' ? null : { scenario: verdict },
    } as unknown as Diagnosis
    const seen = { cluster, diagnosis, survey: makeHealthySurvey('zookeeper') }
    return diagnoseMirror(SETTINGS, await glanceAtPair(ports, 1000, NO_ABORT), seen, MEMORY_EPOCH)
  }

  it('offers the failover beside the complete-loss recovery, each with its time and loss', async () => {
    const pair = openPair()
    pair.time.now += 40_000
    await pair.protect()
    pair.a.isDown = true
    expect((await diagnose(pair, 'east', 'complete-loss')).choices).toEqual([
      {
        scenario: 'complete-loss',
        command: ['recover', 'complete-loss', '--cluster', 'east'],
        rto: 14_400_000,
        loss: 'loses the records after the backup of 2027-01-15 08:00:00 UTC',
      },
      {
        scenario: null,
        command: ['failover', 'shop'],
        rto: 900_000,
        loss: 'loses the records after 2027-01-15 08:09:59 UTC; east worked for at least 41 s longer',
      },
    ])
    expect(await diagnose(pair, 'west', 'healthy')).toMatchObject({ state: 'behind', lag: 41_000, choices: [] })
  })

  it('offers no failover for one failed broker, for the standby, or after a failover', async () => {
    const pair = openPair()
    expect(await diagnose(pair, 'east', 'single-broker')).toMatchObject({ state: 'copying', choices: [] })
    expect((await diagnose(pair, 'west', 'complete-loss')).choices).toEqual([])
    pair.record({ unplanned: true })
    for (const cluster of ['east', 'west'])
      expect(await diagnose(pair, cluster, 'complete-loss')).toMatchObject({ state: 'failed-over', choices: [] })
  })
})

describe('kdr assess against another cluster', () => {
  const assess = async (source: MemoryCluster, target: MemoryCluster) => {
    const clusters = { source: source.side, target: target.side, clock: openMemoryPair().link.clock }
    const rows = await assessCopies(clusters, () => {}, NO_ABORT)
    return rows.map(({ topic, state, lost }) => `${topic} ${state} ${lost}`)
  }

  it.each(['', 'a.', 'dc-1_'])('finds the mirrored topic with the prefix "%s", in both directions', async (prefix) => {
    const { a, b } = openMemoryPair()
    a.log('orders').append(...listPlainRecords(0, 300))
    b.log(`${prefix}orders`).append(...listPlainRecords(0, 200), ...listPlainRecords(150, 300))
    for (const [side, topic] of [
      [a, 'heartbeats'],
      [b, 'heartbeats'],
      [b, `${prefix || 'a.'}heartbeats`],
    ] as const)
      beat(side, topic, side === a ? 1 : 2)
    a.log('mm2-offset-syncs.b.internal').append(...listPlainRecords(0, 3))
    expect(await assess(a, b)).toEqual(['orders intact 0'])
    expect(await assess(b, a)).toEqual([`${prefix}orders truncated 50`])
  })

  it('counts missing records even if newer records follow them or the gap is in the middle', async () => {
    const { a, b } = openMemoryPair()
    a.log('orders').append(...listPlainRecords(0, 300))
    b.log('orders').append(...listPlainRecords(0, 100), ...listPlainRecords(110, 280), ...listPlainRecords(900, 990))
    a.log('device.heartbeats').append(...listPlainRecords(0, 4))
    expect(await assess(a, b)).toEqual(['orders truncated 30', 'device.heartbeats missing 4'])
  })

  it.each([false, true])(
    'finds no loss in a log that keeps growing during the comparison (in transactions: %s)',
    async (isTransactional) => {
      const { a, b } = openMemoryPair()
      const [log, copy] = [a.log('orders'), b.log('orders')]
      const { offsets } = a.side.kafka
      a.side.kafka.offsets = (...request) => {
        if (isTransactional) log.openSince = log.entries.length
        for (const each of [log, copy]) each.append(...listPlainRecords(each.entries.length, each.entries.length + 1))
        return offsets(...request)
      }
      expect(await assess(a, b)).toEqual(['orders intact 0'])
    },
  )

  it('does not count compaction or new timestamps as a loss, and reports an open transaction as unknown', async () => {
    const { a, b } = openMemoryPair()
    const records = listPlainRecords(0, 100).map((entry, at) => ({ ...entry, key: `${at % 7}` }))
    for (const topic of ['state', 'stamped', 'open']) a.log(topic).append(...records)
    b.log('state')
      .append(...records)
      .compact()
      .configs.set('cleanup.policy', 'compact')
    b.log('stamped').append(...records.map((entry) => ({ ...entry, timestamp: 5 })))
    b.log('stamped').configs.set('message.timestamp.type', 'LogAppendTime')
    b.log('open').append(...records.slice(0, 60))
    a.log('open').openSince = 60
    expect(await assess(a, b)).toEqual(['state intact 0', 'stamped intact 0', 'open not-comparable null'])
    a.log('state').append(...listPlainRecords(100, 102))
    expect((await assess(a, b))[0]).toBe('state truncated 2')
  })
})
