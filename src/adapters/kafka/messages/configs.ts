// The messages that read and change settings. DescribeConfigs v4 returns effective values. IncrementalAlterConfigs v1
// changes only the given keys; the old AlterConfigs replaces all of them, and so could drop `compact` from a topic.
import {
  arrayOf,
  bool,
  fixed,
  i8,
  i16,
  listRequest,
  readWith,
  skipped,
  str,
  strOrNull,
  struct,
  structs,
  throttled,
  untagged,
} from '../protocol/layout.ts'
import { defineMessage, type ResponseOf, STATUS_FIELDS } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'

const RESOURCE_TYPE_CODES = { topic: 2, broker: 4, 'client-metrics': 16, group: 32 } as const
export type ConfigResourceType = keyof typeof RESOURCE_TYPE_CODES

const DYNAMIC_TOPIC_CONFIG = 1
const DYNAMIC_BROKER_CONFIG = 2
const DYNAMIC_DEFAULT_BROKER_CONFIG = 3
const DYNAMIC_CLIENT_METRICS_CONFIG = 7
const DYNAMIC_GROUP_CONFIG = 8

/**
 * Returns the config source with which Kafka marks settings that were changed on this resource itself. An empty broker
 * name stands for all brokers.
 */
const getOverrideSource = (type: number, name: string): number => {
  if (type === RESOURCE_TYPE_CODES.topic) return DYNAMIC_TOPIC_CONFIG
  if (type === RESOURCE_TYPE_CODES['client-metrics']) return DYNAMIC_CLIENT_METRICS_CONFIG
  if (type === RESOURCE_TYPE_CODES.group) return DYNAMIC_GROUP_CONFIG
  return name === '' ? DYNAMIC_DEFAULT_BROKER_CONFIG : DYNAMIC_BROKER_CONFIG
}

/** Reads only the settings of the given sources. Written by hand, so that it creates no strings for the others. */
const readConfigEntries = (
  reader: WireReader,
  includesSource: (source: number) => boolean,
  onEntry?: (key: string, source: number) => void,
): ReadonlyMap<string, string | null> => {
  const settings = new Map<string, string | null>()
  reader.array((each) => {
    const [keyPosition, valuePosition] = [each.skipString(), each.skipString()]
    each.bool() // read-only
    const source = each.i8()
    if (includesSource(source)) {
      const key = each.stringAt(keyPosition) ?? ''
      settings.set(key, each.stringAt(valuePosition))
      onEntry?.(key, source)
    }
    each.bool() // sensitive
    each.array((synonym) => {
      synonym.skipString()
      synonym.skipString()
      synonym.i8()
      synonym.tags()
    })
    each.i8() // type
    each.skipString() // documentation
    each.tags()
  })
  return settings
}

export interface DescribeConfigsRequest {
  readonly type: ConfigResourceType
  readonly names: readonly string[]
  /** The keys to read, or null for all keys. */
  readonly keys: readonly string[] | null
}

const RESOURCE_FIELDS = { type: i8.from((type: ConfigResourceType) => RESOURCE_TYPE_CODES[type]), name: str }
const RESOURCE_RESULT = untagged({ ...STATUS_FIELDS, ...RESOURCE_FIELDS })

const defineDescribeConfigs = <T>(readSettings: (reader: WireReader, type: number, name: string) => T) => {
  const readResource = (reader: WireReader) => {
    const { type, ...result } = RESOURCE_RESULT.read(reader)
    const settings = readSettings(reader, type, result.name)
    reader.tags()
    return { ...result, ...settings }
  }
  return defineMessage({
    name: 'DescribeConfigs',
    key: 32,
    version: 4,
    request: struct({
      resources: structs({ ...RESOURCE_FIELDS, keys: arrayOf(str) }),
      synonyms: fixed(bool, false),
      documentation: fixed(bool, false),
    }).from(({ type, names, keys }: DescribeConfigsRequest) => ({
      resources: names.map((name) => ({ type, name, keys })),
    })),
    response: throttled(arrayOf(readWith(readResource))),
  })
}

/** Effective values of `keys` for each resource. */
export const DescribeConfigs = defineDescribeConfigs((reader) => ({ values: readConfigEntries(reader, () => true) }))

/** Effective values of a topic, and the keys that are the same on every node: the topic's own, and dynamic defaults. */
export const DescribeTopicPolicies = defineDescribeConfigs((reader) => {
  const shared: string[] = []
  const noteSource = (key: string, source: number): void => {
    if (source === DYNAMIC_TOPIC_CONFIG || source === DYNAMIC_DEFAULT_BROKER_CONFIG) shared.push(key)
  }
  return { values: readConfigEntries(reader, () => true, noteSource), shared }
})
export type TopicPoliciesResult = ResponseOf<typeof DescribeTopicPolicies>[number]

/**
 * Describes only the values that were set on the resource itself at run time. Brokers answer with every key, and the
 * decoder drops the others.
 */
export const DescribeConfigOverrides = defineDescribeConfigs((reader, type, name) => {
  const overrideSource = getOverrideSource(type, name)
  return { own: readConfigEntries(reader, (source) => source === overrideSource) }
})

/** Lists the subscriptions to client metrics. In Kafka 3.7 to 4.0, this API lists no other type of resource. */
export const ListClientMetricsResources = defineMessage({
  name: 'ListClientMetricsResources',
  key: 74,
  version: 0,
  request: struct({}),
  response: throttled(untagged({ error: i16, resources: structs({ name: str }) })),
})

/** The resources of one type that have settings (KIP-1142), from Kafka 4.1 on. */
export const ListConfigResources = defineMessage({
  name: 'ListConfigResources',
  key: 74,
  version: 1,
  request: listRequest(arrayOf(RESOURCE_FIELDS.type)).from((type: ConfigResourceType) => [type]),
  response: throttled(untagged({ error: i16, resources: structs({ name: str, type: skipped(i8) }) })),
})

const OPERATION_SET = 0
const OPERATION_DELETE = 1

export interface ResourceConfigChange {
  readonly type: ConfigResourceType
  readonly name: string
  /** The new values by key. A null value deletes the override. */
  readonly changes: Readonly<Record<string, string | null>>
}

const CONFIG_CHANGES = structs({ key: str, operation: i8, value: strOrNull }).from(
  (changes: ResourceConfigChange['changes']) =>
    Object.entries(changes).map(([key, value]) => ({
      key,
      operation: value === null ? OPERATION_DELETE : OPERATION_SET,
      value,
    })),
)

/** Changes single settings. Each resource is changed completely or not at all, whatever happens to the others. */
export const IncrementalAlterConfigs = defineMessage({
  name: 'IncrementalAlterConfigs',
  key: 44,
  version: 1,
  request: listRequest(structs({ ...RESOURCE_FIELDS, changes: CONFIG_CHANGES }), { validateOnly: fixed(bool, false) }),
  response: throttled(structs({ ...STATUS_FIELDS, type: skipped(i8), name: str })),
})

const ALL_CONFIGS = structs({ key: str, value: strOrNull }).from((changes: ResourceConfigChange['changes']) =>
  Object.entries(changes).flatMap(([key, value]) => (value === null ? [] : [{ key, value }])),
)

/** Replaces all settings of each resource. Only for brokers that lack IncrementalAlterConfigs. */
export const AlterConfigs = defineMessage({
  name: 'AlterConfigs',
  key: 33,
  version: 2,
  request: listRequest(structs({ ...RESOURCE_FIELDS, changes: ALL_CONFIGS }), { validateOnly: fixed(bool, false) }),
  response: throttled(structs({ ...STATUS_FIELDS, type: skipped(i8), name: str })),
})
