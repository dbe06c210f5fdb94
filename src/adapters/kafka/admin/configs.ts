// Reads and changes the configuration of topics and brokers. A resource that cannot be read is unknown, by its name.
// kdr sends each change once, and retries only a request that had no effect.
import { inChunks } from '../../../collections.ts'
import { errorMessage, KdrError } from '../../../errors.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { ConfigValues } from '../../../ports/kafka.ts'
import type { DynamicBrokerSettings } from '../../../ports/kafka-backup.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { knownUnlessRefused, readOrUnknown } from '../connection/failures.ts'
import {
  CONTROLLER_TIMEOUT_MS,
  openControllerChannel,
  requestFromController,
  splitForController,
} from '../connection/routing.ts'
import {
  type ConfigResourceType,
  DescribeConfigOverrides,
  DescribeConfigs,
  type DescribeConfigsRequest,
  IncrementalAlterConfigs,
  type ResourceConfigChange,
} from '../messages/configs.ts'
import { formatKafkaError, kafkaResponseError } from '../protocol/error-codes.ts'

const NAMES_PER_REQUEST = 1000

type ConfigsByName = readonly (readonly [string, Known<ConfigValues>])[]

const describeConfigsPage = async (
  cluster: ClusterClient,
  endpoint: string,
  request: DescribeConfigsRequest,
  signal: AbortSignal,
): Promise<ConfigsByName> => {
  const by = `DescribeConfigs from ${endpoint}`
  try {
    const answers = await cluster.request(endpoint, 'configs', DescribeConfigs, request, signal)
    const found = new Map(answers.map((answer) => [answer.name, knownUnlessRefused(answer, answer.values, by)]))
    return request.names.map((name) => [name, found.get(name) ?? unknown('the answer has no settings for it', by)])
  } catch (error) {
    signal.throwIfAborted()
    return request.names.map((name) => [name, unknown(errorMessage(error), by)])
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
    const { by: endpoint } = await cluster.metadata([], signal)
    const results = []
    for (const page of inChunks(names, NAMES_PER_REQUEST))
      results.push(...(await describeConfigsPage(cluster, endpoint, { type, names: page, keys }, signal)))
    return new Map(results)
  }
  const endpoints = await cluster.brokerEndpoints(signal)
  const answers = await Promise.all(
    names.map(async (name): Promise<ConfigsByName> => {
      const endpoint = endpoints.get(Number(name))
      if (endpoint === undefined) return [[name, unknown(`broker ${name} is not registered`, 'Metadata')]]
      return describeConfigsPage(cluster, endpoint, { type, names: [name], keys }, signal)
    }),
  )
  return new Map(answers.flat())
}

const readBrokerOverrides = (
  cluster: ClusterClient,
  endpoint: string,
  broker: number | null,
  signal: AbortSignal,
): Promise<Known<DynamicBrokerSettings>> =>
  readOrUnknown(`DescribeConfigs from ${endpoint}`, signal, async (by) => {
    const request = { type: 'broker' as const, names: [String(broker ?? '')], keys: null }
    const [answer] = await cluster.request(endpoint, 'configs', DescribeConfigOverrides, request, signal)
    if (answer === undefined) return unknown('the answer has no settings', by)
    return knownUnlessRefused(answer, { broker, configs: Object.fromEntries(answer.own) }, by)
  })

/**
 * What was changed at run time: the defaults for all brokers, and each broker's own, which only that broker knows.
 * Throws `no-broker-answered`.
 */
export const readDynamicBrokerConfigs = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<Known<readonly DynamicBrokerSettings[]>> => {
  const [{ by }, brokers] = [await cluster.metadata([], signal), await cluster.brokerEndpoints(signal)]
  const answers = await Promise.all([
    readBrokerOverrides(cluster, by, null, signal),
    ...[...brokers]
      .sort(([a], [b]) => a - b)
      .map(([id, endpoint]) => readBrokerOverrides(cluster, endpoint, id, signal)),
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
  // An empty name means the default for all brokers, which the controller accepts.
  const isOfOneBroker = resource.type === 'broker' && resource.name !== ''
  const endpoint = isOfOneBroker
    ? (await cluster.brokerEndpoints(signal)).get(Number(resource.name))
    : await cluster.controller(signal)
  if (endpoint === undefined)
    throw new KdrError(`broker ${resource.name} is not registered`, { code: 'broker-not-registered' })
  const [answer] = await cluster.request(
    endpoint,
    'write',
    IncrementalAlterConfigs,
    [{ ...resource, changes }],
    signal,
    CONTROLLER_TIMEOUT_MS,
  )
  if (answer?.error !== 0)
    throw kafkaResponseError(`configuration of ${resource.type} ${resource.name}`, answer?.error ?? -1, answer?.message)
}

/** Kafka's error text for each topic whose settings it refused to change. Setting a value twice does no harm. */
export const alterTopicConfigs = async (
  cluster: ClusterClient,
  changesByTopic: ReadonlyMap<string, ResourceConfigChange['changes']>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const refused = new Map<string, string>()
  const controller = openControllerChannel(cluster)
  const topics = Array.from(changesByTopic, ([name, changes]) => ({ type: 'topic' as const, name, changes }))
  for (const request of splitForController(topics, ({ changes }) => Object.keys(changes).length)) {
    const { answer } = await requestFromController(controller, IncrementalAlterConfigs, request, signal)
    const found = new Map(answer.map((row) => [row.name, row]))
    for (const { name } of request) {
      const { error, message } = found.get(name) ?? { error: -1, message: 'the answer lacks the topic' }
      if (error !== 0) refused.set(name, formatKafkaError(error, message))
    }
  }
  return refused
}

/** The answer contains every key of every topic, even unchanged ones: about 10 KB for each topic. */
const OVERRIDES_PER_REQUEST = 200

/** Unknown for each topic that cannot be read. Throws `no-broker-answered` only when no broker answers at all. */
export const readTopicOverrides = async (
  cluster: ClusterClient,
  topics: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<ConfigValues>>> => {
  const { by: endpoint } = await cluster.metadata([], signal)
  const by = `DescribeConfigs from ${endpoint}`
  const found = new Map<string, Known<ConfigValues>>()
  for (const names of inChunks(topics, OVERRIDES_PER_REQUEST)) {
    try {
      const request = { type: 'topic' as const, names, keys: null }
      const answers = await cluster.request(endpoint, 'configs', DescribeConfigOverrides, request, signal)
      for (const answer of answers) found.set(answer.name, knownUnlessRefused(answer, answer.own, by))
    } catch (error) {
      signal.throwIfAborted()
      for (const name of names) found.set(name, unknown(errorMessage(error), by))
    }
  }
  return new Map(topics.map((name) => [name, found.get(name) ?? unknown('the answer lacks the topic', by)]))
}
