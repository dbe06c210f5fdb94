// Whether a transaction hangs is told per partition, in one look that what ends meanwhile does not mislead.
import { describe, expect, it } from 'vitest'
import { knownUnlessRefused } from '../../../src/adapters/kafka/connection/failures.ts'
import { KdrError } from '../../../src/errors.ts'
import { listHangingTransactions } from '../../../src/judgement/diagnosis/hanging-transactions.ts'
import { known, mayStillCome, unknown, unknownAfter } from '../../../src/model/known.ts'
import type { KafkaReader, MetadataView, TopicPartition } from '../../../src/ports/kafka.ts'
import { readOpenTransactions, readReplicationThrottles } from '../../../src/survey/replica-details.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeHealthySurvey, SURVEY_TIME, TEST_SOURCE } from '../../helpers/survey.ts'

const { partitions } = makeHealthySurvey()
const view = {
  brokers: [{ id: 1, endpoint: 'a:1', rack: null }],
  partitions: partitions.known ? partitions.value : null,
} as unknown as MetadataView

interface World {
  /** Looks at the leaders during which it is open; all when left out. */
  readonly openFor?: number
  readonly coordinator?: { readonly state: string; readonly partitions?: readonly string[] }
  readonly authorizer?: string
  readonly mayDescribeAll?: boolean
  readonly lastTimestamp?: number
  /** transaction.max.timeout.ms; 15 min when left out. */
  readonly longest?: string
}

/** Producer 7 has something open on orders-3 since offset 10. */
const reader = ({
  openFor = 9,
  coordinator,
  authorizer = '',
  mayDescribeAll = false,
  lastTimestamp = SURVEY_TIME,
  longest = '900000',
}: World): { kafka: KafkaReader; asked: (readonly TopicPartition[])[] } => {
  const asked: (readonly TopicPartition[])[] = []
  const held = ({ topic, partition }: TopicPartition) => topic === 'orders' && partition === 3
  const kafka = {
    offsets: async ({ kind }: { kind: string }, rows: readonly TopicPartition[]) =>
      rows.map((at) => ({
        ...at,
        offset: known(kind === 'last-stable' && held(at) ? 10n : 20n, TEST_SOURCE),
        leaderEpoch: 0,
      })),
    producers: async (rows: readonly TopicPartition[]) => {
      asked.push(rows)
      const open = { producerId: 7n, producerEpoch: 0, lastTimestamp, openSince: 10n }
      return rows.map((at) => ({
        ...at,
        producers: known(held(at) && asked.length <= openFor ? [open] : [], TEST_SOURCE),
      }))
    },
    transactions: async () =>
      coordinator === undefined ? [] : [{ transactionalId: 'shop', producerId: 7n, ...coordinator }],
    mayDescribeAllTransactions: async () => mayDescribeAll,
    configs: async () => {
      const values = new Map([
        ['authorizer.class.name', authorizer],
        ['transaction.max.timeout.ms', longest],
      ])
      return new Map([
        [
          '1',
          authorizer === 'hidden' ? unknown('CLUSTER_AUTHORIZATION_FAILED', TEST_SOURCE) : known(values, TEST_SOURCE),
        ],
      ])
    },
  }
  return { kafka: kafka as unknown as KafkaReader, asked }
}

const look = async (world: World) => {
  const { kafka, asked } = reader(world)
  const found = await readOpenTransactions(kafka, view, { now: () => SURVEY_TIME }, NO_ABORT)
  return {
    found,
    asked,
    hanging: listHangingTransactions(found).map(({ partition }) => partition),
  }
}

describe('an open transaction', () => {
  it.each<readonly [string, World, readonly string[]]>([
    [
      'does not hang if its coordinator lists the partition',
      { coordinator: { state: 'Ongoing', partitions: ['orders-3', 'orders-4'] } },
      [],
    ],
    [
      'hangs if its coordinator lists only other partitions',
      { coordinator: { state: 'Ongoing', partitions: ['orders-4'] } },
      ['orders-3'],
    ],
    ['hangs if no coordinator knows it', {}, ['orders-3']],
    ["does not hang if it ended while kdr was reading the cluster's state", { openFor: 1 }, []],
    ['does not hang if it is ongoing and Kafka lists no partitions for it', { coordinator: { state: 'Ongoing' } }, []],
    [
      'hangs if its coordinator has completed it and Kafka lists no partitions for it',
      { coordinator: { state: 'CompleteCommit' } },
      ['orders-3'],
    ],
  ])('%s', async (_, world, hanging) => expect((await look(world)).hanging).toEqual(hanging))

  it('is looked for only in partitions whose last stable offset is behind', async () => {
    expect((await look({})).asked[0]).toEqual([expect.objectContaining({ topic: 'orders', partition: 3 })])
  })

  it('is known to hang if no coordinator knows it, and the authorizer hides no transaction from kdr', async () => {
    const world = { authorizer: 'org.apache.kafka.metadata.authorizer.StandardAuthorizer', mayDescribeAll: true }
    expect((await look(world)).found).toMatchObject([{ hangs: true }])
  })

  it('cannot be judged as hanging or not if ACLs may hide its coordinator from kdr, however old its records are', async () => {
    const secured = { authorizer: 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }
    expect((await look(secured)).found).toMatchObject([{ hangs: 'unclear' }])
    const old = { lastTimestamp: SURVEY_TIME - 16 * 60_000 }
    expect((await look({ ...secured, ...old })).found).toMatchObject([{ hangs: 'unclear' }])
    expect((await look({ authorizer: 'hidden', ...old })).found).toMatchObject([{ hangs: 'unclear' }])
  })

  it.each([
    [1, '900000', false],
    [16, '900000', 'unclear'],
    [16, '3600000', false],
  ])(
    'is judged only by its age before Kafka 3.0, which cannot list transactions: %i min',
    async (age, longest, hangs) => {
      const { kafka } = reader({ lastTimestamp: SURVEY_TIME - age * 60_000, longest })
      const old = {
        ...kafka,
        transactions: async () => Promise.reject(new KdrError('too old', { code: 'api-not-offered' })),
      }
      expect(await readOpenTransactions(old, view, { now: () => SURVEY_TIME }, NO_ABORT)).toMatchObject([{ hangs }])
    },
  )

  it('causes an error with the reason if a leader refuses to list its producers', async () => {
    const { kafka } = reader({})
    const denied = {
      ...kafka,
      producers: async (rows: readonly TopicPartition[]) =>
        rows.map((at) => ({ ...at, producers: unknown('TOPIC_AUTHORIZATION_FAILED', TEST_SOURCE) })),
    }
    await expect(readOpenTransactions(denied, view, { now: () => SURVEY_TIME }, NO_ABORT)).rejects.toThrow(
      'orders-3: TOPIC_AUTHORIZATION_FAILED',
    )
  })
})

it.each([
  ['TOPIC_AUTHORIZATION_FAILED', 29, false],
  ['CLUSTER_AUTHORIZATION_FAILED', 31, false],
  ['NOT_LEADER_OR_FOLLOWER', 6, true],
])('tells whether transactions and throttles may still come after %s', async (_, error, mayCome) => {
  const answer = knownUnlessRefused({ error, message: null }, undefined as never, TEST_SOURCE)
  const kafka: KafkaReader = {
    ...reader({}).kafka,
    producers: async (rows) => rows.map((at) => ({ ...at, producers: answer })),
    configs: async (_type, names) => new Map(names.map((name) => [name, answer])),
  }
  const reads = await Promise.allSettled([
    readOpenTransactions(kafka, view, { now: () => SURVEY_TIME }, NO_ABORT),
    readReplicationThrottles(kafka, view, NO_ABORT),
  ])
  expect(
    reads.map((read) => (read.status === 'rejected' ? mayStillCome(unknownAfter(read.reason, TEST_SOURCE)) : 'read')),
  ).toEqual([mayCome, mayCome])
})
