// A proxy that makes one real broker look like a managed service. The broker still does all the work: the proxy only
// takes away what the profile lacks, hides, ignores or refuses.
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import {
  arrayOf,
  bool,
  type Decoded,
  i8,
  i16,
  i32,
  i32s,
  str,
  strOrNull,
  struct,
  structs,
  uuid,
  type WireLayout,
} from '../../src/adapters/kafka/protocol/layout.ts'
import { WireReader, WireWriter } from '../../src/adapters/kafka/protocol/wire.ts'
import { API_KEYS, type ApiName, type ServiceProfile } from './service-profiles.ts'

export interface ServiceProxy {
  readonly address: string
  /** Requests that the profile does not offer. Like a broker, the proxy has closed their connections. */
  readonly unoffered: readonly string[]
  close(): Promise<void>
}

interface ProxiedBroker {
  readonly port: number
  readonly readPolicy: (topic: string) => Promise<string>
}

/** The body to send on, and how to change the body of its answer. Both begin with the header's tagged fields. */
interface Exchange {
  readonly request: Buffer
  readonly answer: (body: Buffer) => Buffer
}

const [TOPIC_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED, POLICY_VIOLATION] = [29, 31, 44]
const [TOPIC_RESOURCE, DELETE_OPERATION] = [2, 1]
const STATUS = { error: i16, message: strOrNull }
const SETTING = { key: str, value: strOrNull }

const METADATA = struct({
  headerTags: i8,
  throttle: i32,
  brokers: structs({ id: i32, host: str, port: i32, rack: strOrNull }),
  clusterId: str,
  controller: i32,
  topics: structs({
    error: i16,
    name: str,
    id: uuid,
    internal: bool,
    partitions: structs({ error: i16, index: i32, leader: i32, epoch: i32, replicas: i32s, isr: i32s, offline: i32s }),
    operations: i32,
  }),
})
const DESCRIBED_CONFIGS = struct({
  headerTags: i8,
  throttle: i32,
  results: structs({
    ...STATUS,
    type: i8,
    name: str,
    configs: structs({
      ...SETTING,
      readOnly: bool,
      source: i8,
      sensitive: bool,
      synonyms: structs({ ...SETTING, source: i8 }),
      type: i8,
      documentation: strOrNull,
    }),
  }),
})
const CREATE = struct({
  headerTags: i8,
  topics: structs({
    name: str,
    partitions: i32,
    replicas: i16,
    assignments: structs({ partition: i32, replicas: i32s }),
    configs: structs(SETTING),
  }),
  timeout: i32,
  validateOnly: bool,
})
const CREATED = struct({
  headerTags: i8,
  throttle: i32,
  results: structs({
    name: str,
    ...STATUS,
    partitions: i32,
    replicas: i16,
    configs: structs({ ...SETTING, readOnly: bool, source: i8, sensitive: bool }),
  }),
})
const alterLayout = <Setting>(setting: WireLayout<Setting>) =>
  struct({ headerTags: i8, resources: structs({ type: i8, name: str, configs: arrayOf(setting) }), validateOnly: bool })
const ALTER = alterLayout(struct(SETTING))
const ALTER_INCREMENTALLY = alterLayout(struct({ key: str, operation: i8, value: strOrNull }))
const ALTERED = struct({ headerTags: i8, throttle: i32, results: structs({ ...STATUS, type: i8, name: str }) })

const encode = <T>(layout: Pick<WireLayout<T>, 'write'>, value: NoInfer<T>): Buffer => {
  const writer = new WireWriter()
  layout.write(writer, value)
  return writer.finish()
}

const decode = <T>(layout: { read(reader: WireReader): T }, body: Buffer): T => layout.read(new WireReader(body))

const replaceBytes = (bytes: Buffer, from: Buffer | string, to: Buffer | string): Buffer => {
  const toText = (part: Buffer | string) => Buffer.from(part).toString('latin1')
  return Buffer.from(toText(bytes).split(toText(from)).join(toText(to)), 'latin1')
}

const findApiName = (key: number) => (Object.keys(API_KEYS) as ApiName[]).find((name) => API_KEYS[name] === key)

/** null: the profile lacks the request. */
const findVersions = ({ absent, lastKey, versions }: ServiceProfile, key: number) => {
  const name = findApiName(key)
  if (key > lastKey || (name !== undefined && absent.includes(name))) return null
  const [min, max] = (name && versions[name]) ?? [0, Number.POSITIVE_INFINITY]
  return { min, max }
}

const limitVersions = (profile: ServiceProfile, version: number, body: Buffer): Buffer => {
  const reader = new WireReader(body)
  if (reader.i16() !== 0) return body
  const isFlexible = version >= 3
  const readRange = () => {
    const range = { key: reader.i16(), min: reader.i16(), max: reader.i16() }
    if (isFlexible) reader.tags()
    return range
  }
  const ranges = (isFlexible ? reader.array(readRange) : reader.oldArray(readRange)).flatMap(({ key, min, max }) => {
    const own = findVersions(profile, key)
    return own === null ? [] : [{ key, min: Math.max(min, own.min), max: Math.min(max, own.max) }]
  })
  const writer = new WireWriter().i16(0)
  writer[isFlexible ? 'array' : 'oldArray'](ranges, (_, { key, min, max }) => {
    writer.i16(key).i16(min).i16(max)
    if (isFlexible) writer.tags()
  })
  return writer.raw(reader.raw(reader.remaining)).finish()
}

const WITHHELD_ANSWERS = {
  DescribeLogDirs: new WireWriter().tags().i32(0).i16(CLUSTER_AUTHORIZATION_FAILED).uvarint(1).tags().finish(),
  DescribeQuorum: new WireWriter().tags().i16(CLUSTER_AUTHORIZATION_FAILED).uvarint(1).tags().finish(),
}

const disguiseMetadata = (profile: ServiceProfile, asksForAll: boolean, body: Buffer): Buffer => {
  const { topics, clusterId, ...rest } = decode(METADATA, body)
  const hide = (topic: (typeof topics)[number]) =>
    asksForAll ? [] : [{ ...topic, error: TOPIC_AUTHORIZATION_FAILED, id: null, partitions: [] }]
  return encode(METADATA, {
    ...rest,
    clusterId: (profile.clusterIdPrefix ?? '') + clusterId,
    topics: topics.flatMap((topic) => (topic.internal && profile.hidesInternalTopics ? hide(topic) : [topic])),
  })
}

const hideSettings = (profile: ServiceProfile, body: Buffer): Buffer => {
  const { results, ...rest } = decode(DESCRIBED_CONFIGS, body)
  const isHidden = (type: number, key: string) =>
    type === TOPIC_RESOURCE ? profile.ignores?.(key) : profile.hidesBrokerSettings
  const shown = results.map((one) => ({ ...one, configs: one.configs.filter(({ key }) => !isHidden(one.type, key)) }))
  return encode(DESCRIBED_CONFIGS, { ...rest, results: shown })
}

type Setting = Decoded<typeof CREATE>['topics'][number]['configs'][number]

/** The broker gets this instead of the settings of a refused topic, so that it changes nothing. */
const UNKNOWN_SETTING = { key: 'refused.by.the.service', operation: 0, value: '' }

/** Decides on the topics of one request, and then puts the reasons into its answer. */
const createPolicy = (profile: ServiceProfile) => {
  const reasons = new Map<string, string>()
  return {
    reasons,
    filter: <T extends Setting>(name: string, configs: readonly T[], current: string | null) => {
      const kept = configs.filter(({ key }) => profile.ignores?.(key) !== true)
      const refused = kept.find(({ key, value }) => profile.refuses?.({ key, value, current }))
      if (refused !== undefined) reasons.set(name, `${refused.key} cannot be set to ${refused.value}`)
      return reasons.has(name) ? [UNKNOWN_SETTING] : kept
    },
    explain: <T extends { readonly name: string }>(results: readonly T[]): T[] =>
      results.map((one) => {
        const message = reasons.get(one.name)
        return message === undefined ? one : { ...one, error: POLICY_VIOLATION, message }
      }),
  }
}

const policeCreation = (profile: ServiceProfile, body: Buffer): Exchange => {
  const { reasons, filter, explain } = createPolicy(profile)
  const request = decode(CREATE, body)
  const topics = request.topics.map((topic) => {
    if (profile.placesReplicas && topic.assignments.length > 0) reasons.set(topic.name, 'the service places replicas')
    return { ...topic, configs: filter(topic.name, topic.configs, null) }
  })
  return {
    request: encode(CREATE, { ...request, topics }),
    answer: (answer) => {
      const created = decode(CREATED, answer)
      return encode(CREATED, { ...created, results: explain(created.results) })
    },
  }
}

const policeChange = async (profile: ServiceProfile, broker: ProxiedBroker, body: Buffer, replacesAll: boolean) => {
  const { filter, explain } = createPolicy(profile)
  const request = decode<Decoded<typeof ALTER>>(replacesAll ? ALTER : ALTER_INCREMENTALLY, body)
  const resources = []
  for (const { type, name, configs } of request.resources) {
    const removesPolicy = replacesAll && !configs.some(({ key }) => key === 'cleanup.policy')
    const changes = [...configs, ...(removesPolicy ? [{ key: 'cleanup.policy', value: null }] : [])]
    const kept = filter(name, changes, await broker.readPolicy(name))
      .map(({ key, value }) => ({ key, value, operation: value === null ? DELETE_OPERATION : 0 }))
      .filter(({ value }) => value !== null || !replacesAll)
    resources.push({ type, name, configs: kept })
  }
  const changed = { ...request, resources }
  return {
    request: replacesAll ? encode(ALTER, changed) : encode(ALTER_INCREMENTALLY, changed),
    answer: (answer: Buffer) => {
      const altered = decode(ALTERED, answer)
      return encode(ALTERED, { ...altered, results: explain(altered.results) })
    },
  }
}

/** The first bytes of a producer id with bit 62. */
const UNASSIGNED_ID = Buffer.from('400000000000', 'hex')
const BATCH_OFFSETS = { length: 8, magic: 16, producerId: 43 }

/** Breaks the checksum, so the broker refuses the batch. The end of a timestamp or a checksum may have the same bytes. */
const corruptUnassignedIds = (body: Buffer): Buffer => {
  const changed = Buffer.from(body)
  for (let at = body.indexOf(UNASSIGNED_ID); at >= 0; at = body.indexOf(UNASSIGNED_ID, at + 1)) {
    const batch = at - BATCH_OFFSETS.producerId
    if (batch < 0 || body[batch + BATCH_OFFSETS.magic] !== 2) continue
    if (body.readUInt32BE(batch + BATCH_OFFSETS.length) < body.length - batch) changed[at] = 0x41
  }
  return changed
}

const [OFFSETS_TOPIC, ABSENT_TOPIC] = ['__consumer_offsets', '__consumer_offsetz']

const planExchange = (profile: ServiceProfile, broker: ProxiedBroker, key: number, version: number, body: Buffer) => {
  const name = findApiName(key)
  const answerWith = (answer: Exchange['answer']): Exchange => ({ request: body, answer })
  const withheld = profile.withheld?.find((one) => one === name)
  if (withheld !== undefined) return answerWith(() => WITHHELD_ANSWERS[withheld])
  if (name === 'ApiVersions') return answerWith((answer) => limitVersions(profile, version, answer))
  if (name === 'Metadata') return answerWith((answer) => disguiseMetadata(profile, body[1] === 0, answer))
  if (name === 'DescribeConfigs') return answerWith((answer) => hideSettings(profile, answer))
  if (name === 'CreateTopics') return policeCreation(profile, body)
  if (name === 'AlterConfigs' || name === 'IncrementalAlterConfigs')
    return policeChange(profile, broker, body, name === 'AlterConfigs')
  if (name === 'Produce' && profile.onRefusedProducerId !== undefined) {
    const request = corruptUnassignedIds(body)
    if (!request.equals(body)) profile.onRefusedProducerId()
    return { request, answer: (answer: Buffer) => answer }
  }
  if (!profile.hidesInternalTopics) return answerWith((answer) => answer)
  return {
    request: replaceBytes(body, OFFSETS_TOPIC, ABSENT_TOPIC),
    answer: (answer: Buffer) => replaceBytes(answer, ABSENT_TOPIC, OFFSETS_TOPIC),
  }
}

async function* readFrames(socket: Socket): AsyncGenerator<Buffer> {
  let held = Buffer.alloc(0)
  for await (const chunk of socket) {
    held = Buffer.concat([held, chunk])
    while (held.length >= 4 && held.length >= 4 + held.readInt32BE()) {
      const end = 4 + held.readInt32BE()
      yield held.subarray(4, end)
      held = held.subarray(end)
    }
  }
}

const toFrame = (header: Buffer, body: Buffer): Buffer =>
  new WireWriter()
    .i32(header.length + body.length)
    .raw(header)
    .raw(body)
    .finish()

const toAdvertised = (port: number): Buffer => new WireWriter().raw(Buffer.from('localhost')).i32(port).finish()

/** The broker must advertise `localhost` and `broker.port`. */
export const startServiceProxy = async (profile: ServiceProfile, broker: ProxiedBroker): Promise<ServiceProxy> => {
  const unoffered: string[] = []
  const sockets = new Set<Socket>()
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ port: broker.port, host: '127.0.0.1', noDelay: true })
    const answers: Exchange['answer'][] = []
    const forwardRequests = async () => {
      for await (const frame of readFrames(client)) {
        const [key, version] = [frame.readInt16BE(0), frame.readInt16BE(2)]
        const range = findVersions(profile, key)
        if (range === null || version < range.min || version > range.max)
          return void unoffered.push(`${findApiName(key) ?? key} v${version}`)
        const bodyStart = 10 + Math.max(0, frame.readInt16BE(8))
        const { request, answer } = await planExchange(profile, broker, key, version, frame.subarray(bodyStart))
        answers.push(answer)
        upstream.write(toFrame(frame.subarray(0, bodyStart), request))
      }
    }
    const forwardAnswers = async () => {
      for await (const frame of readFrames(upstream)) {
        const body = answers.shift()?.(frame.subarray(4)) ?? Buffer.alloc(0)
        client.write(toFrame(frame.subarray(0, 4), replaceBytes(body, toAdvertised(broker.port), toAdvertised(port))))
      }
    }
    const end = () => {
      for (const socket of [client, upstream]) sockets.delete(socket.destroy())
    }
    for (const socket of [client, upstream]) sockets.add(socket.on('error', end))
    for (const forward of [forwardRequests, forwardAnswers]) forward().then(end, end)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  return {
    address: `localhost:${port}`,
    unoffered,
    close: async () => {
      for (const socket of sockets) socket.destroy()
      await once(server.close(), 'close')
    },
  }
}
