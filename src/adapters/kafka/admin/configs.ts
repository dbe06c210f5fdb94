// Reads and changes the configuration of topics and brokers. A resource that cannot be read is unknown, by its name.
// kdr sends each change once, and retries only a request that had no effect.
import { errorMessage, KdrError } from '../../../errors.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { ConfigValues } from '../../../ports/kafka.ts'
import type { DynamicBrokerSettings } from '../../../ports/kafka-backup.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { CONTROLLER_TIMEOUT_MS, openControllerChannel, requestFromController, splitForRequests } from '../connection/routing.ts'
import { type ConfigResourceType, DescribeConfigOverrides, DescribeConfigs, IncrementalAlterConfigs, type ResourceConfigChange } from '../messages/configs.ts'
import { formatKafkaError, kafkaResponseError, NOT_CONTROLLER } from '../protocol/error-codes.ts'

const NAMES_PER_REQUEST = 1000

interface ConfigsQuery {
  readonly endpoint: string
  readonly type: ConfigResourceType
  readonly names: readonly string[]
  readonly keys: readonly string[]
}

const describeConfigsPage = async (
  cluster: ClusterClient,
  { endpoint, ...request }: ConfigsQuery,
  signal: AbortSignal,
): Promise<readonly (readonly [string, Known<ConfigValues>])[]> => {
  const by = `DescribeConfigs from ${endpoint}`
  try {
    const answers = await cluster.ask(endpoint, 'configs', DescribeConfigs, request, signal)
    const found = new Map(answers.map((answer) => [answer.name, answer]))
    return request.names.map((name) => {
      const answer = found.get(name)
      if (answer === undefined) return [name, unknown('the answer has no settings for it', by)] as const
      return [name, answer.error === 0 ? known(answer.values, by) : unknown(formatKafkaError(answer.error, answer.message), by)] as const
    })
  } catch (error) {
    signal.throwIfAborted()
    return request.names.map((name) => [name, unknown(errorMessage(error), by)] as const)
  }
}

/** Throws `no-broker-answered` only when no broker answers at all. */
export const readEffectiveConfigs = async (
  cluster: ClusterClient,
  type: ConfigResourceType,
  names: readonly string[],
  keys: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<ConfigValues>>> => {
  if (type === 'topic') {
    const { by: endpoint } = await cluster.freshest([], signal)
    const pages = Array.from({ length: Math.ceil(names.length / NAMES_PER_REQUEST) }, (_, page) =>
      names.slice(page * NAMES_PER_REQUEST).slice(0, NAMES_PER_REQUEST),
    )
    const results = []
    for (const page of pages) results.push(...(await describeConfigsPage(cluster, { endpoint, type, names: page, keys }, signal)))
    return new Map(results)
  }
  const endpoints = await cluster.registered(signal)
  const answers = await Promise.all(
    names.map(async (name): Promise<readonly (readonly [string, Known<ConfigValues>])[]> => {
      const endpoint = endpoints.get(Number(name))
      if (endpoint === undefined) return [[name, unknown(`broker ${name} is not registered`, 'Metadata')]]
      return describeConfigsPage(cluster, { endpoint, type, names: [name], keys }, signal)
    }),
  )
  return new Map(answers.flat())
}

const readBrokerOverrides = async (
  cluster: ClusterClient,
  endpoint: string,
  broker: number | null,
  signal: AbortSignal,
): Promise<Known<DynamicBrokerSettings>> => {
  const by = `DescribeConfigs from ${endpoint}`
  try {
    const request = { type: 'broker' as const, names: [broker === null ? '' : String(broker)], keys: null }
    const [answer] = await cluster.ask(endpoint, 'configs', DescribeConfigOverrides, request, signal)
    if (answer === undefined) return unknown('the answer has no settings', by)
    return answer.error === 0 ? known({ broker, configs: Object.fromEntries(answer.own) }, by) : unknown(formatKafkaError(answer.error, answer.message), by)
  } catch (error) {
    signal.throwIfAborted()
    return unknown(errorMessage(error), by)
  }
}

/** What was changed at run time: the defaults for all brokers, and each broker's own, which only that broker knows. Throws `no-broker-answered`. */
export const readDynamicBrokerConfigs = async (cluster: ClusterClient, signal: AbortSignal): Promise<Known<readonly DynamicBrokerSettings[]>> => {
  const [{ by }, brokers] = [await cluster.freshest([], signal), await cluster.registered(signal)]
  const answers = await Promise.all([
    readBrokerOverrides(cluster, by, null, signal),
    ...[...brokers].sort(([a], [b]) => a - b).map(([id, endpoint]) => readBrokerOverrides(cluster, endpoint, id, signal)),
  ])
  const settings: DynamicBrokerSettings[] = []
  for (const answer of answers) {
    if (!answer.known) return answer
    if (Object.keys(answer.value.configs).length > 0) settings.push(answer.value)
  }
  return known(settings, `DescribeConfigs from ${answers.length - 1} brokers`)
}

/** Sends a broker's own settings to that broker, as Kafka's tools do. Throws Kafka's error by name. */
export const alterResourceConfigs = async (
  cluster: ClusterClient,
  resource: { readonly type: ConfigResourceType; readonly name: string },
  changes: Readonly<Record<string, string | null>>,
  signal: AbortSignal,
): Promise<void> => {
  const endpoint = resource.type === 'broker' ? await resolveConfigEndpoint(cluster, resource.name, signal) : await cluster.controller(signal)
  const [answer] = await cluster.ask(endpoint, 'write', IncrementalAlterConfigs, [{ ...resource, changes }], signal, CONTROLLER_TIMEOUT_MS)
  if (answer?.error !== 0) throw kafkaResponseError(`configuration of ${resource.type} ${resource.name}`, answer?.error ?? -1, answer?.message)
}

/** With ZooKeeper, a broker changes one topic after the other, and each takes some milliseconds. */
const TOPICS_PER_REQUEST = 100
/** A KRaft controller accepts at most 10,000 changes in one batch (QuorumController.MAX_RECORDS_PER_BATCH). */
const CHANGES_PER_REQUEST = 2000

/** Splits the changes into requests that the controller accepts as a whole. */
const splitConfigChanges = (topics: Iterable<ResourceConfigChange>): readonly (readonly ResourceConfigChange[])[] => {
  const requests: ResourceConfigChange[][] = []
  let changes = 0
  for (const topic of topics) {
    const last = requests.at(-1)
    const count = Object.keys(topic.changes).length
    changes += count
    if (last === undefined || changes > CHANGES_PER_REQUEST || last.length >= TOPICS_PER_REQUEST) {
      requests.push([topic])
      changes = count
    } else last.push(topic)
  }
  return requests
}

/** Kafka's error text for each topic whose settings it refused to change. Setting a value twice does no harm. */
export const alterTopicConfigs = async (
  cluster: ClusterClient,
  changesByTopic: ReadonlyMap<string, ResourceConfigChange['changes']>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const refused = new Map<string, string>()
  const controller = openControllerChannel(cluster)
  for (const request of splitConfigChanges(Array.from(changesByTopic, ([name, changes]) => ({ type: 'topic' as const, name, changes })))) {
    const { answer } = await requestFromController(
      controller,
      IncrementalAlterConfigs,
      request,
      (rows) => rows.some(({ error }) => error === NOT_CONTROLLER),
      signal,
    )
    const found = new Map(answer.map((row) => [row.name, row]))
    for (const { name } of request) {
      const { error, message } = found.get(name) ?? { error: -1, message: 'the answer lacks the topic' }
      if (error !== 0) refused.set(name, formatKafkaError(error, message))
    }
  }
  return refused
}

/** An empty name means the default for all brokers, which the controller accepts. */
const resolveConfigEndpoint = async (cluster: ClusterClient, name: string, signal: AbortSignal): Promise<string> => {
  if (name === '') return cluster.controller(signal)
  const endpoint = (await cluster.registered(signal)).get(Number(name))
  if (endpoint === undefined) throw new KdrError(`broker ${name} is not registered`, { code: 'broker-not-registered' })
  return endpoint
}

/** The answer contains every key of every topic, even unchanged ones: about 10 KB for each topic. */
const OVERRIDES_PER_REQUEST = 200

/** Unknown for each topic that cannot be read. Throws `no-broker-answered` only when no broker answers at all. */
export const readTopicOverrides = async (
  cluster: ClusterClient,
  topics: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<ConfigValues>>> => {
  const { by: endpoint } = await cluster.freshest([], signal)
  const by = `DescribeConfigs from ${endpoint}`
  const found = new Map<string, Known<ConfigValues>>()
  for (const names of splitForRequests(topics, OVERRIDES_PER_REQUEST)) {
    try {
      for (const { name, error, message, own } of await cluster.ask(endpoint, 'configs', DescribeConfigOverrides, { type: 'topic', names, keys: null }, signal))
        found.set(name, error === 0 ? known(own, by) : unknown(formatKafkaError(error, message), by))
    } catch (error) {
      signal.throwIfAborted()
      for (const name of names) found.set(name, unknown(errorMessage(error), by))
    }
  }
  return new Map(topics.map((name) => [name, found.get(name) ?? unknown('the answer lacks the topic', by)]))
}
