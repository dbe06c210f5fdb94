// Which refusals count as "not offered". A missing permission must never be one of them.
import { expect, it } from 'vitest'
import { noneIfLacking, readCapabilities } from '../../../../../src/adapters/kafka/admin/capabilities.ts'
import type { ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { knownUnlessRefused } from '../../../../../src/adapters/kafka/connection/failures.ts'
import { KdrError } from '../../../../../src/errors.ts'
import { type Known, unknown, unknownAfter } from '../../../../../src/model/known.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const [LEADER_AND_ISR, DELETE_RECORDS, DESCRIBE_ACLS, DESCRIBE_SCRAM_USERS] = [4, 21, 29, 50]
const [NOT_AUTHORIZED, POLICY_VIOLATION] = [31, 44]
const EVERY_PERMISSION = 0xffff

interface BrokerBehaviour {
  readonly selfRun?: boolean
  readonly absent?: readonly number[]
  /** By the name of the request. */
  readonly errors?: Readonly<Record<string, number>>
  readonly permissions?: number
  /** The name of a request that gets no answer. */
  readonly silent?: string
  /** The key of a request that ends at version 0. */
  readonly old?: number
}

const createCluster = (behaviour: BrokerBehaviour) => {
  const { selfRun = false, absent = [], errors = {}, permissions = 0, silent, old } = behaviour
  const keys = Array.from({ length: 100 }, (_, key) => key).filter((key) => ![LEADER_AND_ISR, ...absent].includes(key))
  const versions = Object.fromEntries(keys.map((key) => [key, { minVersion: 0, maxVersion: key === old ? 0 : 20 }]))
  const asked: string[] = []
  const cluster = {
    capabilities: { selfRun },
    metadata: async () => ({ by: 'b:1', answer: { clusterId: 'id', brokers: [{ id: 1, host: 'b', port: 1 }] } }),
    link: () => ({ versions: async () => versions }),
    request: async (_: string, __: string, { name }: { readonly name: string }) => {
      asked.push(name)
      if (name === silent) await new Promise(() => {})
      const answer = { error: errors[name] ?? 0, operations: permissions }
      return name === 'DescribeConfigs' ? [answer] : answer
    },
  }
  return { cluster: cluster as unknown as ClusterClient, asked }
}

const [QUORUM, DISKS] = [{ DescribeQuorum: NOT_AUTHORIZED }, { DescribeLogDirs: NOT_AUTHORIZED }]
const CONTROLLERS = { ...QUORUM, ListPartitionReassignments: NOT_AUTHORIZED }

it.each<[string, BrokerBehaviour, readonly string[]]>([
  ['Apache Kafka', {}, []],
  ['a user without ACL permissions', { errors: { ...CONTROLLERS, ...DISKS } }, []],
  ['a user without permissions on the controllers', { errors: CONTROLLERS, permissions: EVERY_PERMISSION }, []],
  [
    'a user without permissions on the controllers, when one request gets no response',
    { errors: QUORUM, silent: 'ListPartitionReassignments', permissions: EVERY_PERMISSION },
    [],
  ],
  ['a self-managed cluster on a known platform', { selfRun: true, errors: DISKS, permissions: EVERY_PERMISSION }, []],
  [
    'a request that is denied although the user has the permission',
    { errors: QUORUM, permissions: EVERY_PERMISSION },
    ['quorum'],
  ],
  [
    'a request that is refused with POLICY_VIOLATION',
    { errors: { DescribeClientQuotas: POLICY_VIOLATION } },
    ['quotas'],
  ],
  ['a user without permissions on a managed service', { absent: [DELETE_RECORDS], errors: DISKS }, ['deleteRecords']],
])('detects which APIs a managed Kafka service withholds: %s', async (_, behaviour, expected) => {
  const { lacking, isService } = await readCapabilities(createCluster(behaviour).cluster, NO_ABORT)
  expect(Object.keys(lacking)).toEqual(expected)
  expect(isService).toBe(expected.length > 0)
})

it('kdr asks a cluster only once which APIs it supports, and caches the answer', async () => {
  const { cluster, asked } = createCluster({})
  await Promise.all([readCapabilities(cluster, NO_ABORT), readCapabilities(cluster, NO_ABORT)])
  await readCapabilities(cluster, NO_ABORT)
  expect(asked.filter((name) => name === 'DescribeQuorum')).toHaveLength(1)
})

const NOT_OFFERED = unknownAfter(new KdrError('no', { code: 'api-not-offered' }), 'b:1')
const refusedWith = (error: number) => knownUnlessRefused({ error, message: null }, [], 'b:1')

it('reports ACLs as unknown if DescribeAcls is too old, and as empty if the API is absent', async () => {
  const read = (behaviour: BrokerBehaviour) =>
    noneIfLacking(createCluster(behaviour).cluster, 'acls', Promise.resolve(NOT_OFFERED), NO_ABORT)
  expect(await read({ old: DESCRIBE_ACLS })).toMatchObject({ known: false })
  expect(await read({ absent: [DESCRIBE_ACLS] })).toMatchObject({ known: true, value: [] })
})

it('kdr reports no SCRAM users on KRaft before 3.5, which lacks that API, and does not mistake such a cluster for a managed service', async () => {
  const read = (cluster: ClusterClient, answer: Known<readonly never[]>) =>
    noneIfLacking(cluster, 'scramUsers', Promise.resolve(answer), NO_ABORT)
  const { cluster } = createCluster({ absent: [DESCRIBE_SCRAM_USERS] })
  expect(await read(cluster, NOT_OFFERED)).toMatchObject({ known: true, value: [] })
  expect(await readCapabilities(cluster, NO_ABORT)).toMatchObject({ isService: false })
  const refusing = createCluster({ errors: { DescribeUserScramCredentials: NOT_AUTHORIZED } }).cluster
  expect(await read(refusing, refusedWith(NOT_AUTHORIZED))).toMatchObject({ known: false })
  const service = createCluster({ errors: { DescribeUserScramCredentials: POLICY_VIOLATION } }).cluster
  expect(await read(service, refusedWith(POLICY_VIOLATION))).toMatchObject({ known: true, value: [] })
  expect(await read(service, unknown('b:1 does not offer it', 'b:1'))).toMatchObject({ known: false })
})
