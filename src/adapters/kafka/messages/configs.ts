// Configuration: DescribeConfigs v4 returns effective values. IncrementalAlterConfigs v1 changes only
// the given keys; the old AlterConfigs replaces all of them, and could drop `compact` from a topic.
import type { WireMessage } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'

const RESOURCE_TYPE_CODES = { topic: 2, broker: 4 } as const
export type ConfigResourceType = keyof typeof RESOURCE_TYPE_CODES

interface ConfigResourceResult {
  readonly error: number
  readonly message: string | null
  readonly name: string
}

export interface EffectiveConfigsResult extends ConfigResourceResult {
  readonly values: ReadonlyMap<string, string | null>
}

interface ConfigOverridesResult extends ConfigResourceResult {
  readonly own: ReadonlyMap<string, string | null>
}

const DYNAMIC_TOPIC_CONFIG = 1
const DYNAMIC_BROKER_CONFIG = 2
const DYNAMIC_DEFAULT_BROKER_CONFIG = 3

/** Sources of the settings that were changed on the resource itself at run time. An empty name stands for all brokers. */
const getOverrideSource = (type: number, name: string): number =>
  type === RESOURCE_TYPE_CODES.topic ? DYNAMIC_TOPIC_CONFIG : name === '' ? DYNAMIC_DEFAULT_BROKER_CONFIG : DYNAMIC_BROKER_CONFIG

/** Reads only the settings of the given sources. */
const readConfigEntries = (reader: WireReader, includesSource: (source: number) => boolean): ReadonlyMap<string, string | null> => {
  const found = new Map<string, string | null>()
  reader.array((each) => {
    const [key, value] = [each.skipString(), each.skipString()]
    each.bool() // read-only
    if (includesSource(each.i8())) found.set(each.stringAt(key) ?? '', each.stringAt(value))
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
  return found
}

const readResourceResult = (reader: WireReader): { readonly answered: ConfigResourceResult; readonly type: number } => {
  const refusal = { error: reader.i16(), message: reader.nullableString() }
  const type = reader.i8()
  return { answered: { ...refusal, name: reader.string() }, type }
}

interface DescribeConfigsRequest {
  readonly type: ConfigResourceType
  readonly names: readonly string[]
  /** null: all keys. */
  readonly keys: readonly string[] | null
}

const DESCRIBE_CONFIGS_BASE: Pick<WireMessage<DescribeConfigsRequest, never>, 'name' | 'key' | 'version' | 'flexible' | 'encode'> = {
  name: 'DescribeConfigs',
  key: 32,
  version: 4,
  flexible: true,
  encode: (writer, { type, names, keys }) => {
    writer.array(names, (each, name) =>
      each
        .i8(RESOURCE_TYPE_CODES[type])
        .string(name)
        .array(keys, (list, key) => list.string(key))
        .tags(),
    )
    writer.bool(false).bool(false).tags()
  },
}

/** Effective values of `keys` for each resource. */
export const DescribeConfigs: WireMessage<DescribeConfigsRequest, readonly EffectiveConfigsResult[]> = {
  ...DESCRIBE_CONFIGS_BASE,
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each) => {
      const { answered } = readResourceResult(each)
      const answer = { ...answered, values: readConfigEntries(each, () => true) }
      each.tags()
      return answer
    })
  },
}

/** Only values that were set on the topic or the broker itself at run time. Brokers answer with every key. */
export const DescribeConfigOverrides: WireMessage<DescribeConfigsRequest, readonly ConfigOverridesResult[]> = {
  ...DESCRIBE_CONFIGS_BASE,
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each) => {
      const { answered, type } = readResourceResult(each)
      const overrideSource = getOverrideSource(type, answered.name)
      const answer = { ...answered, own: readConfigEntries(each, (source) => source === overrideSource) }
      each.tags()
      return answer
    })
  },
}

const OPERATION_SET = 0
const OPERATION_DELETE = 1

export interface ResourceConfigChange {
  readonly type: ConfigResourceType
  readonly name: string
  /** null deletes the override. */
  readonly changes: Readonly<Record<string, string | null>>
}

/** Each resource is changed completely or not at all, whatever happens to the others. */
export const IncrementalAlterConfigs: WireMessage<
  readonly ResourceConfigChange[],
  readonly { readonly name: string; readonly error: number; readonly message: string | null }[]
> = {
  name: 'IncrementalAlterConfigs',
  key: 44,
  version: 1,
  flexible: true,
  encode: (writer, resources) => {
    writer.array(resources, (each, { type, name, changes }) =>
      each
        .i8(RESOURCE_TYPE_CODES[type])
        .string(name)
        .array(Object.entries(changes), (list, [key, value]) =>
          list
            .string(key)
            .i8(value === null ? OPERATION_DELETE : OPERATION_SET)
            .string(value)
            .tags(),
        )
        .tags(),
    )
    writer.bool(false).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each) => {
      const refusal = { error: each.i16(), message: each.nullableString() }
      each.i8()
      const answer = { name: each.string(), ...refusal }
      each.tags()
      return answer
    })
  },
}
