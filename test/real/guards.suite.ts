// Every state in which G1, G2 or G5 must refuse, on real brokers: exit 5, the partitions named, nothing touched.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { getGuardName } from '../../src/model/guards.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import {
  createTestTopics,
  type KdrSandbox,
  type LabClients,
  type ProcessLab,
  startProcessLab,
  stopProcessLab,
} from './harness.ts'
import { expectExit, grantRecovery, parseEvents } from './kdr-run.ts'
import { newDeadline, waitUntil } from './waiting.ts'

interface GuardCase {
  readonly state: string
  readonly topics: Parameters<typeof createTestTopics>[1]
  readonly before?: (sandbox: KdrSandbox, clients: LabClients, name: string) => Promise<unknown>
  readonly broker: number
  readonly guard: 'G1' | 'G2' | 'G5'
  readonly names: readonly string[]
  /** Repairs the lab for the next case. */
  readonly after?: (clients: LabClients, lab: ProcessLab) => Promise<unknown>
  /** The case before leaves a broker down. */
  readonly startsWithBrokerDown?: true
}

const makeFaultInjector = (fault: string, broker?: number) => (sandbox: KdrSandbox, _: LabClients, name: string) =>
  sandbox.kdr(['lab', 'break', fault, '--name', name, ...(broker === undefined ? [] : ['--broker', String(broker)])])

/** The throttle of 1 KB/s keeps it running. */
const startThrottledReassignment = async (_: KdrSandbox, clients: LabClients) => {
  const at = { topic: '__kdr_moving', partition: 0 }
  for (let page = 0; page < 8; page += 1)
    await clients.kafka.produce(at, [{ key: null, value: Buffer.alloc(500_000, page) }], newDeadline())
  await clients.kafka.alterConfigs(
    { type: 'topic', name: at.topic },
    { 'leader.replication.throttled.replicas': '*', 'follower.replication.throttled.replicas': '*' },
    newDeadline(),
  )
  for (const id of [1, 2, 3])
    await clients.kafka.alterConfigs(
      { type: 'broker', name: String(id) },
      { 'leader.replication.throttled.rate': '1000', 'follower.replication.throttled.rate': '1000' },
      newDeadline(),
    )
  await withAdminClient(clients, (client) =>
    client.alterPartitionReassignments({
      topics: [{ topic: at.topic, partitionAssignment: [{ partition: 0, replicas: [1, 3] }] }],
    }),
  )
}

const finishReassignment = async (clients: LabClients) => {
  for (const id of [1, 2, 3])
    await clients.kafka.alterConfigs(
      { type: 'broker', name: String(id) },
      { 'leader.replication.throttled.rate': null, 'follower.replication.throttled.rate': null },
      newDeadline(),
    )
  await waitUntil('the reassignment is over', async () => (await clients.kafka.reassigning(newDeadline())).length === 0)
  await clients.kafka.deleteTopic('__kdr_moving', newDeadline())
}

const withAdminClient = async (clients: LabClients, work: (client: import('kafkajs').Admin) => Promise<unknown>) => {
  const { Kafka, logLevel } = (await import('kafkajs')).default
  const client = new Kafka({
    clientId: 'kdr-test',
    brokers: [...clients.endpoints],
    logLevel: logLevel.NOTHING,
  }).admin()
  await client.connect()
  try {
    await work(client)
  } finally {
    await client.disconnect()
  }
}

/** Recovers the broker. A second run meanwhile must exit with 8 and name the run that holds the lock. */
const recoverAndExpectLock = async ({ sandbox, name }: ProcessLab) => {
  const recovery = ['recover', 'single-broker', '--cluster', name, ...grantRecovery(name)]
  const first = sandbox.kdr(recovery)
  await waitUntil(
    'the first run has begun',
    async () => (await sandbox.kdr(['runs', 'list', '--output', 'json'])).out.includes('unfinished'),
    30_000,
  )
  const second = await sandbox.kdr(recovery)
  expectExit(second, 8)
  expect(second.err).toMatch(/single-broker-[0-9a-f]+/)
  expectExit(await first, 0)
}

const listGuardCases = (quorum: string): readonly GuardCase[] => [
  {
    state: 'it has the only replica of a partition',
    topics: { __kdr_solo: { assignments: [[1]], minIsr: 1 } },
    broker: 1,
    guard: 'G1',
    names: ['__kdr_solo-0'],
    after: (clients) => clients.kafka.deleteTopic('__kdr_solo', newDeadline()),
  },
  {
    state: 'min ISR equals the replication factor',
    topics: {
      __kdr_tight: {
        assignments: [
          [1, 2],
          [2, 1],
        ],
        minIsr: 2,
      },
    },
    broker: 1,
    guard: 'G1',
    names: ['__kdr_tight-0', '__kdr_tight-1'],
    after: (clients) => clients.kafka.deleteTopic('__kdr_tight', newDeadline()),
  },
  {
    state: 'a reassignment is running',
    topics: { __kdr_moving: { assignments: [[1, 2]], minIsr: 1 } },
    before: startThrottledReassignment,
    broker: 3,
    guard: 'G1',
    names: ['__kdr_moving-0'],
    after: finishReassignment,
  },
  {
    state: 'another broker is down',
    topics: {},
    before: makeFaultInjector('kill-broker', 3),
    broker: 1,
    guard: 'G1',
    names: ['__kdr_orders-0', '__kdr_orders-1', '__kdr_orders-2'],
    after: (_, lab) => recoverAndExpectLock(lab),
  },
  {
    state: 'the last in-sync replica has a blank disk',
    topics: { __kdr_only: { assignments: [[2]], minIsr: 1 } },
    before: makeFaultInjector('wipe-broker', 2),
    broker: 2,
    guard: 'G2',
    names: ['__kdr_only-0'],
  },
  {
    state: `${quorum} lost their quorum`,
    topics: {},
    before: makeFaultInjector(quorum === 'ZooKeepers' ? 'stop-zookeeper' : 'stop-controllers'),
    broker: 1,
    guard: 'G5',
    names: [],
    startsWithBrokerDown: true,
  },
]

export const describeGuards = (kafka: LabVersion): void => {
  describe(`safety checks on Kafka ${kafka}`, () => {
    let lab: ProcessLab
    beforeAll(async () => {
      lab = await startProcessLab(`guards${kafka.replace('.', '')}`, kafka)
    })
    afterAll(() => stopProcessLab(lab))

    it('overrides the min ISR check (--force G1) for single-replica partitions only if the operator accepts the loss of each one', async () => {
      const { sandbox, clients, name } = lab
      await createTestTopics(clients, { __kdr_alone: { assignments: [[1], [1]], minIsr: 1 } })
      const uids = await clients.uids()
      const result = await sandbox.kdr([
        'recover',
        'single-broker',
        '--cluster',
        name,
        '--broker',
        '1',
        ...grantRecovery(name),
        '--force',
        'G1',
        '--accept-loss',
        '__kdr_alone:0',
      ])
      expectExit(result, 4)
      expect(result.out + result.err).toContain('--accept-loss __kdr_alone:1')
      expect(await clients.uids()).toEqual(uids)
      await clients.kafka.deleteTopic('__kdr_alone', newDeadline())
    })

    it.each(listGuardCases(kafka === '3.5' ? 'ZooKeepers' : 'controllers'))(
      'refuses to restart a broker because of the safety check $guard when $state',
      async ({ topics, before, broker, guard, names, after, startsWithBrokerDown }) => {
        const { sandbox, clients, name } = lab
        const verdict = startsWithBrokerDown ? 'single-broker' : 'healthy'
        await waitUntil(`the cluster is ${verdict}`, async () =>
          (await sandbox.kdr(['diagnose', '--cluster', name, '--output', 'json'])).out.includes(
            `"verdict": "${verdict}"`,
          ),
        )
        await createTestTopics(clients, topics)
        await before?.(sandbox, clients, name)
        await systemClock.sleep(1000)
        const uids = await clients.uids()
        const result = await sandbox.kdr([
          'recover',
          'single-broker',
          '--cluster',
          name,
          '--broker',
          String(broker),
          ...grantRecovery(name),
          '--output',
          'ndjson',
        ])
        expectExit(result, 5)
        const { why } = parseEvents(result).at(-1) as { why?: string }
        expect(why).toContain(getGuardName(guard))
        for (const partition of names) expect(why).toContain(partition)
        expect(await clients.uids()).toEqual(uids)
        await after?.(clients, lab)
      },
    )

    it('refuses to restart a broker while the cluster has no quorum (safety check G5), even with --force', async () => {
      const result = await lab.sandbox.kdr([
        'recover',
        'single-broker',
        '--cluster',
        lab.name,
        '--broker',
        '1',
        ...grantRecovery(lab.name),
        '--force',
        'G5',
        '--force',
        'G2',
      ])
      expectExit(result, 5)
    })
  })
}
