// Calls a lab's two registries as Confluent's clients do, and reads and changes their topic in Kafka.
import { connect } from 'node:net'
import { alterResourceConfigs } from '../../src/adapters/kafka/admin/configs.ts'
import { createCanaryTopic, deleteCanaryTopic } from '../../src/adapters/kafka/admin/topics.ts'
import { ClusterClient } from '../../src/adapters/kafka/connection/cluster.ts'
import { produceRecords, RecordLeaderCache } from '../../src/adapters/kafka/data/records.ts'
import type { KafkaRecord } from '../../src/ports/kafka.ts'
import type { LabClients } from './harness.ts'
import { newDeadline } from './waiting.ts'

export interface RegistryResponse {
  readonly status: number
  readonly body: unknown
}

/** One request to one instance; `path` from the root. */
export const callRegistry = async (
  address: string,
  method: string,
  path: string,
  body?: unknown,
): Promise<RegistryResponse> => {
  const response = await fetch(`http://${address}${path}`, {
    method,
    ...(body === undefined
      ? {}
      : { body: JSON.stringify(body), headers: { 'content-type': 'application/vnd.schemaregistry.v1+json' } }),
    signal: AbortSignal.timeout(20_000),
  })
  return { status: response.status, body: await response.json() }
}

const SCHEMAS_PARTITION = { topic: '_schemas', partition: 0 }
const COMPACT_CONFIGS = { 'cleanup.policy': 'compact', 'min.insync.replicas': '2' }

/** Every record of `_schemas` that is left, in order. */
export const readSchemasTopic = async ({ kafka }: LabClients): Promise<readonly KafkaRecord[]> => {
  const records: KafkaRecord[] = []
  for (let offset = 0n; ;) {
    const { records: some, next } = await kafka.fetch(
      SCHEMAS_PARTITION,
      offset,
      { maxBytes: 1 << 20, maxWait: 200 },
      newDeadline(),
    )
    if (next === offset) return records
    records.push(...some)
    offset = next
  }
}

const withCluster = async <T>(clients: LabClients, use: (cluster: ClusterClient) => Promise<T>): Promise<T> => {
  const dial = (host: string, port: number) => connect({ host, port })
  const cluster = new ClusterClient(clients.endpoints, {
    clientId: 'kdr-test',
    tls: null,
    sasl: null,
    dial,
    requestTimeout: 5000,
  })
  try {
    return await use(cluster)
  } finally {
    cluster.close()
  }
}

/** Writes `records` unchanged into the new topic. */
export const recreateSchemasTopic = (clients: LabClients, records: readonly KafkaRecord[]): Promise<void> =>
  withCluster(clients, async (cluster) => {
    await deleteCanaryTopic(cluster, SCHEMAS_PARTITION.topic, newDeadline())
    await createCanaryTopic(cluster, SCHEMAS_PARTITION.topic, [[1, 2, 3]], COMPACT_CONFIGS, newDeadline())
    if (records.length > 0)
      await produceRecords(cluster, new RecordLeaderCache(cluster), SCHEMAS_PARTITION, records, 5000, newDeadline())
  })

export const setSchemasCleanupPolicy = (clients: LabClients, policy: string): Promise<void> =>
  withCluster(clients, (cluster) =>
    alterResourceConfigs(
      cluster,
      { type: 'topic', name: SCHEMAS_PARTITION.topic },
      { 'cleanup.policy': policy },
      newDeadline(),
    ),
  )
