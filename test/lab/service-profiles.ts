// What four managed services offer and refuse, from their documentation. Where it is silent, a profile takes the
// stricter reading. One broker cannot imitate their replication factor of 3, or their logins.

export const API_KEYS = {
  Produce: 0,
  Fetch: 1,
  ListOffsets: 2,
  Metadata: 3,
  OffsetCommit: 8,
  OffsetFetch: 9,
  FindCoordinator: 10,
  ApiVersions: 18,
  CreateTopics: 19,
  DeleteTopics: 20,
  DeleteRecords: 21,
  InitProducerId: 22,
  OffsetForLeaderEpoch: 23,
  DescribeAcls: 29,
  CreateAcls: 30,
  DescribeConfigs: 32,
  AlterConfigs: 33,
  DescribeLogDirs: 35,
  DescribeDelegationToken: 41,
  ElectLeaders: 43,
  IncrementalAlterConfigs: 44,
  AlterPartitionReassignments: 45,
  ListPartitionReassignments: 46,
  DescribeClientQuotas: 48,
  AlterClientQuotas: 49,
  DescribeUserScramCredentials: 50,
  AlterUserScramCredentials: 51,
  DescribeQuorum: 55,
  DescribeCluster: 60,
  DescribeProducers: 61,
} as const
export type ApiName = keyof typeof API_KEYS

/** One setting in a request. `value` null removes it; `current` null: the request creates the topic. */
interface RequestedSetting {
  readonly key: string
  readonly value: string | null
  readonly current: string | null
}

export interface ServiceProfile {
  readonly name: string
  readonly absent: readonly ApiName[]
  /** It offers no request with a higher key. */
  readonly lastKey: number
  readonly versions: Readonly<Partial<Record<ApiName, readonly [min: number, max: number]>>>
  /** Answered with CLUSTER_AUTHORIZATION_FAILED, whoever asks. */
  readonly withheld?: readonly ('DescribeLogDirs' | 'DescribeQuorum')[]
  readonly clusterIdPrefix?: string
  readonly hidesInternalTopics?: boolean
  readonly hidesBrokerSettings?: boolean
  /** It refuses a new topic that names its brokers. */
  readonly placesReplicas?: boolean
  /** It refuses records with a producer id that it has not assigned, and calls this each time. */
  readonly onRefusedProducerId?: () => void
  /** It accepts these settings of a topic, but neither stores nor shows them. */
  readonly ignores?: (key: string) => boolean
  readonly refuses?: (setting: RequestedSetting) => boolean
}

const QUOTAS_AND_USERS = [
  'DescribeClientQuotas',
  'AlterClientQuotas',
  'DescribeUserScramCredentials',
  'AlterUserScramCredentials',
  'DescribeDelegationToken',
] as const
const OPERATING = [
  'DescribeLogDirs',
  'DescribeQuorum',
  'ElectLeaders',
  'AlterPartitionReassignments',
  'ListPartitionReassignments',
] as const

const POLICY = 'cleanup.policy'
const isAbove = (value: string | null, limit: number): boolean => Number(value) > limit

const MSK_SERVERLESS_SETTINGS = [
  'compression.type',
  'max.message.bytes',
  'message.timestamp.difference.max.ms',
  'message.timestamp.type',
  'retention.bytes',
  'retention.ms',
]

/** "Configuration properties for MSK Serverless clusters". The versions are those that its users have reported. */
export const MSK_SERVERLESS: ServiceProfile = {
  name: 'MSK Serverless',
  absent: [...OPERATING, ...QUOTAS_AND_USERS, 'DeleteRecords', 'DescribeAcls', 'CreateAcls', 'DescribeCluster'],
  lastKey: API_KEYS.DescribeCluster,
  versions: {
    Produce: [7, 9],
    Fetch: [10, 12],
    ListOffsets: [5, 6],
    Metadata: [7, 11],
    OffsetCommit: [6, 8],
    OffsetFetch: [5, 7],
    FindCoordinator: [2, 3],
  },
  hidesInternalTopics: true,
  hidesBrokerSettings: true,
  placesReplicas: true,
  refuses: ({ key, value, current }) => {
    if (key === POLICY) return current !== null
    return !MSK_SERVERLESS_SETTINGS.includes(key) || (key === 'max.message.bytes' && isAbove(value, 8_388_608))
  },
}

/** "Configuration Reference for Topics in Confluent Cloud". */
export const CONFLUENT_CLOUD: ServiceProfile = {
  name: 'Confluent Cloud',
  absent: [],
  lastKey: Number.POSITIVE_INFINITY,
  versions: { DescribeQuorum: [0, 1] },
  withheld: ['DescribeLogDirs', 'DescribeQuorum'],
  clusterIdPrefix: 'lkc-',
  hidesInternalTopics: true,
  placesReplicas: true,
  ignores: (key) => key === 'min.cleanable.dirty.ratio',
  refuses: ({ key, value, current }) =>
    (key === POLICY && current === 'delete' && value?.includes(',') === true) ||
    (key === 'compression.type' && value !== null) ||
    (key === 'segment.bytes' && value !== null && Number(value) < 52_428_800) ||
    (key === 'max.message.bytes' && isAbove(value, 8_388_608)) ||
    (key === 'delete.retention.ms' && isAbove(value, 60_566_400_000)),
}

/** The versions of release 24.3, but for Metadata and ListOffsets: there it ends below what kdr needs. */
export const REDPANDA: ServiceProfile = {
  name: 'Redpanda',
  absent: [
    'DescribeQuorum',
    'DescribeCluster',
    'ElectLeaders',
    'DescribeUserScramCredentials',
    'AlterUserScramCredentials',
    'DescribeDelegationToken',
  ],
  lastKey: 66,
  versions: {
    Produce: [0, 7],
    Fetch: [4, 11],
    ListOffsets: [0, 6],
    InitProducerId: [0, 3],
    FindCoordinator: [0, 3],
    OffsetFetch: [1, 7],
    OffsetCommit: [1, 8],
    DescribeLogDirs: [0, 2],
    DescribeAcls: [0, 2],
    CreateAcls: [0, 2],
    CreateTopics: [0, 6],
    DeleteTopics: [0, 5],
  },
  ignores: (key) =>
    /^(min\.insync|unclean\.|min\.cleanable|m(in|ax)\.compaction|message\.timestamp\.(?!type))/.test(key),
}

const WARPSTREAM_SETTINGS = [
  POLICY,
  'delete.retention.ms',
  'message.timestamp.type',
  'min.compaction.lag.ms',
  'retention.ms',
]

/** "Protocol and Feature Support" and "Topic Configuration Reference". */
export const WARPSTREAM: ServiceProfile = {
  name: 'WarpStream',
  absent: [
    ...OPERATING,
    ...QUOTAS_AND_USERS,
    'DeleteRecords',
    'IncrementalAlterConfigs',
    'OffsetForLeaderEpoch',
    'DescribeProducers',
  ],
  lastKey: 66,
  versions: {},
  hidesInternalTopics: true,
  hidesBrokerSettings: true,
  ignores: (key) => !WARPSTREAM_SETTINGS.includes(key),
  refuses: ({ key, value, current }) =>
    key === POLICY && current !== null && current.includes('compact') !== (value ?? 'delete').includes('compact'),
}
