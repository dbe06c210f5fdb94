// Surveys with a healthy Schema Registry of two instances.
import type { PartitionRow, TopicInfo } from '../../src/model/partitions.ts'
import type { RegistryInstance, RegistryView, SchemaKey } from '../../src/model/schema-registry.ts'
import type { Survey } from '../../src/model/survey.ts'
import {
  asKnown,
  makeHealthySurvey,
  makeNode,
  makeRoundRobinRows,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
} from './survey.ts'

export const makeSchemaKey = (subject: string, version: number, id: number, deleted = false): SchemaKey => ({
  subject,
  version,
  id,
  deleted,
})
export const SCHEMA_KEYS = [
  makeSchemaKey('orders-value', 1, 7),
  makeSchemaKey('orders-value', 2, 9),
  makeSchemaKey('retired', 1, 3, true),
]
export const getRegistryUrl = (at: number) => `http://127.0.0.1:1908${at}`

export const makeRegistryInstance = (at: number, change: Partial<RegistryInstance> = {}): RegistryInstance => ({
  url: getRegistryUrl(at),
  member: `sr${at}`,
  reads: asKnown(true),
  mode: asKnown('READWRITE'),
  held: asKnown(SCHEMA_KEYS),
  ...change,
})

const makeRegistryView = (change: Partial<RegistryView> = {}): RegistryView => ({
  topic: '_schemas',
  group: 'schema-registry',
  instances: [makeRegistryInstance(1), makeRegistryInstance(2)],
  identities: asKnown([1, 2].map((at) => ({ url: getRegistryUrl(at), eligible: true }))),
  leader: asKnown({ url: getRegistryUrl(1), answers: asKnown(true) }),
  stored: asKnown({ records: 5, keys: SCHEMA_KEYS, configs: {}, modes: {} }),
  ...change,
})

const SCHEMAS_TOPIC_INFO: Partial<TopicInfo> = { cleanupPolicy: asKnown('compact') }

export const makeRegistrySurvey = (
  change: Partial<RegistryView> = {},
  schemas: Partial<PartitionRow> = {},
  info: Partial<TopicInfo> = SCHEMAS_TOPIC_INFO,
  more: readonly PartitionRow[] = [],
): Survey => {
  const base = makeHealthySurvey()
  const rows = [
    ...makeRoundRobinRows('orders', 6, 3),
    ...makeRoundRobinRows('__consumer_offsets', 3, 3),
    makeRow('_schemas', 0, [1, 2, 3], schemas),
    ...more,
  ]
  const nodes = [1, 2].map((at) =>
    makeNode(`sr${at}`, ['schema-registry'], 80 + at, { volumes: [], addresses: [`127.0.0.1:1908${at}`] }),
  )
  return {
    ...base,
    members: base.members.known ? asKnown([...base.members.value, ...nodes]) : UNKNOWN_VALUE,
    partitions: makeTable(
      [makeTopic('orders'), makeTopic('__consumer_offsets'), makeTopic('_schemas', { ...SCHEMAS_TOPIC_INFO, ...info })],
      rows,
    ),
    registry: asKnown(makeRegistryView(change)),
  }
}
