// The bytes of one request of every message and version. Brokers accept these: a change of the snapshot needs a test
// with real ones.
import { expect, it } from 'vitest'
import { WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { throwOnMissingField } from '../../../../../src/engine/journal-values.ts'
import { KAFKA_MESSAGES } from '../../../../helpers/kafka-messages.ts'

const DISK = 'AAAAAAAAAAAAAAAAAAAAAg'
const partitions = [
  { topic: 'a', partition: 1 },
  { topic: 'b', partition: 2 },
  { topic: 'a', partition: 3 },
]
const withFields = <T>(fields: T) => partitions.map((row) => ({ ...row, ...fields }))
const entry = { principal: 'User:u', host: '*', operation: 'CODE_17', permission: 'DENY' }
const newTopics = [
  { name: 'a', partitions: 3, replicationFactor: 2, configs: { k: 'v' } },
  { name: 'b', assignments: [[1, 2], [3]], configs: {} },
]

/** By the name of the export. Messages that are missing here have no arguments. */
const SAMPLES: Readonly<Record<string, unknown>> = {
  AddRaftVoter: { id: 7, directoryId: DISK, timeout: 9, listeners: [{ name: 'C', host: 'h', port: 40_000 }] },
  AlterClientQuotas: [{ entity: [{ type: 'user', name: null }], values: { rate: 1.5 } }],
  AlterConfigs: [{ type: 'topic', name: 'a', changes: { k: 'v', d: null } }],
  AlterPartitionReassignments: {
    moves: [...withFields({ replicas: [4, 5] }), { topic: 'c', partition: 0, replicas: null }],
    timeout: 9,
  },
  AlterShareGroupOffsets: { group: 'g', offsets: withFields({ offset: 5n }) },
  AlterUserScramCredentials: [
    { user: 'u', mechanism: 'SCRAM-SHA-512', iterations: 4096, salt: Buffer.from('s'), salted: Buffer.from('pw') },
  ],
  ConsumerGroupDescribe: ['g'],
  DeleteAcls: [{ resourceType: 'TOPIC', resourceName: 't', patternType: 'PREFIXED', ...entry }],
  CreateAcls: [{ resourceType: 'GROUP', resourceName: 'g', patternType: 'PREFIXED', ...entry }],
  CreatePartitions: { topics: [{ name: 'a', partitions: 3 }], timeout: 9 },
  CreateTopics: { topics: newTopics, timeout: 9, validateOnly: true },
  DeleteRecords: { rows: withFields({ before: 5n }), timeout: 9 },
  DeleteTopics: { names: ['a', 'b'], timeout: 9 },
  DescribeClassicGroups: ['g', 'h'],
  DescribeConfigOverrides: { type: 'broker', names: [''], keys: null },
  DescribeConfigs: { type: 'topic', names: ['a', 'b'], keys: ['k'] },
  DescribeGroups: 'g',
  DescribeGroupsWithPermissions: ['g', 'h'],
  DescribeLogDirs: 'none',
  DescribeProducers: partitions,
  DescribeShareGroupOffsets: ['g', 'h'],
  DescribeTopicPartitions: { topics: ['a'], cursor: { topic: 'a', partition: 4 } },
  DescribeTopicPolicies: { type: 'topic', names: ['a', 'b'], keys: ['k'] },
  DescribeTransactions: ['x'],
  ElectLeaders: { kind: 'preferred', partitions, timeout: 9 },
  FetchTogether: { rows: withFields({ offset: 5n, leaderEpoch: 8 }), maxBytes: 6, maxWait: 7, rack: 'r' },
  Fetch: { topic: 'a', partition: 1, offset: 5n, maxBytes: 6, maxWait: 7, leaderEpoch: 8, rack: 'r' },
  FetchMetadataLog: { leaderEpoch: 4, offset: 5n, lastEpoch: 6, maxBytes: 7 },
  FetchSnapshot: { leaderEpoch: 4, id: { endOffset: 5n, epoch: 6 }, position: 7n, maxBytes: 8 },
  FindCoordinator: 'g',
  IncrementalAlterConfigs: [{ type: 'broker', name: '1', changes: { k: 'v', d: null } }],
  ListConfigResources: 'group',
  ListOffsets: {
    replica: -2,
    isolation: 1,
    timestamp: 5n,
    partitions: [...partitions, { topic: 'c', partition: 0, timestamp: 0n }],
  },
  ListPartitionReassignments: { timeout: 9 },
  Metadata: ['a'],
  MetadataWithPermissions: ['a'],
  OffsetCommit: { group: 'g', offsets: withFields({ offset: 5n, leaderEpoch: 6, metadata: 'm' }) },
  OffsetFetch: ['g', 'h'],
  OffsetForLeaderEpoch: withFields({ epoch: 4 }),
  Produce: { rows: withFields({ batch: Buffer.from('r') }), timeout: 9 },
  RemoveRaftVoter: { id: 7, directoryId: DISK },
  ShareGroupDescribe: ['g'],
  StreamsGroupDescribe: ['g'],
  WriteTxnMarkers: [{ producerId: 7n, producerEpoch: 3, partitions, coordinatorEpoch: 4 }],
}

it('encodes every Kafka request to the same bytes as in the snapshot', () => {
  const requests = KAFKA_MESSAGES.map(({ name, version, message }) => {
    const writer = new WireWriter()
    // A resumed run commits offsets that it has read from its journal.
    const sample = name === 'OffsetCommit' ? throwOnMissingField(SAMPLES[name], 'step') : SAMPLES[name]
    message.encode(writer, sample ?? null)
    return [`${name}: key ${message.key}, v${version}`, writer.finish().toString('hex')]
  })
  expect(Object.fromEntries(requests)).toMatchSnapshot()
})
