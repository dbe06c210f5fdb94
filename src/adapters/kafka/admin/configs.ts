// Reads and changes the configuration of topics, brokers and groups. If one resource cannot be read, the result marks
// that resource as unknown. kdr sends each change once, and retries only a request that had no effect.
//
// An override is a setting that was set on the resource itself, as opposed to a default. A response has them in `own`.
import { inChunks, unique } from '../../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { ConfigValues } from '../../../ports/kafka.ts'
import type { ClientSettings, DynamicBrokerSettings } from '../../../ports/kafka-backup.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { knownUnlessRefused, readOrUnknown } from '../connection/failures.ts'
import type { BrokerLink } from '../connection/link.ts'
import {
  CONTROLLER_TIMEOUT_MS,
  openControllerChannel,
  requestFromController,
  splitForController,
} from '../connection/routing.ts'
import {
  AlterConfigs,
  type ConfigResourceType,
  DescribeConfigOverrides,
  DescribeConfigs,
  type DescribeConfigsRequest,
  IncrementalAlterConfigs,
  ListClientMetricsResources,
  ListConfigResources,
  type ResourceConfigChange,
} from '../messages/configs.ts'
import { ConsumerGroupDescribe } from '../messages/groups.ts'
import { formatKafkaError, kafkaResponseError, throwOnKafkaError } from '../protocol/error-codes.ts'
import { readCapabilities } from './capabilities.ts'
import { listGroupIds } from './groups.ts'

const CONFIG_NAMES_PER_REQUEST = 1000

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
    const valuesByName = new Map(answers.map((answer) => [answer.name, knownUnlessRefused(answer, answer.values, by)]))
    return request.names.map((name) => [
      name,
      valuesByName.get(name) ?? unknown('the answer has no settings for it', by),
    ])
  } catch (error) {
    signal.throwIfAborted()
    return request.names.map((name) => [name, unknown(errorMessage(error), by)])
  }
}

/**
 * Returns the effective values of `keys` for each topic or broker. Throws `no-broker-answered` only if no broker
 * answers at all.
 */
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
    for (const page of inChunks(names, CONFIG_NAMES_PER_REQUEST))
      results.push(...(await describeConfigsPage(cluster, endpoint, { type, names: page, keys }, signal)))
    return new Map(results)
  }

  // Only a broker itself knows its settings.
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

/** Returns the values of `keys` that one broker or controller uses for a topic. Throws if it does not tell. */
export const readTopicConfigsOnNode = async (
  cluster: ClusterClient,
  endpoint: string,
  topic: string,
  keys: readonly string[],
  signal: AbortSignal,
): Promise<ConfigValues> => {
  const request = { type: 'topic' as const, names: [topic], keys }
  const [answer] = await cluster.request(endpoint, 'defaults', DescribeConfigs, request, signal)
  if (answer?.error !== 0)
    throw kafkaResponseError(`DescribeConfigs of ${topic} at ${endpoint}`, answer?.error ?? -1, answer?.message)
  return answer.values
}

/** Reads the overrides of one broker, or the defaults for all brokers if `broker` is null. */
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
 * Returns the broker settings that were changed at run time: the defaults for all brokers, and each broker's own, which
 * only that broker knows. Throws `no-broker-answered`.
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
  // The first answer is that for the defaults, so it does not count as a broker.
  return known(settings, `DescribeConfigs from ${answers.length - 1} brokers`)
}

/**
 * Changes the settings of one resource. A single broker's settings are sent to that broker, as Kafka's tools do, and
 * all others to the controller. Throws if Kafka refuses.
 */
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

/**
 * Adds each topic's current overrides to its changes. Brokers without IncrementalAlterConfigs need that, because
 * AlterConfigs deletes every setting that it does not name. Throws `settings-unread` if the overrides cannot be read.
 */
const mergeWithOverrides = async (
  cluster: ClusterClient,
  topics: readonly ResourceConfigChange[],
  signal: AbortSignal,
): Promise<readonly ResourceConfigChange[]> => {
  const current = await readTopicOverrides(
    cluster,
    topics.map(({ name }) => name),
    signal,
  )
  return topics.map((topic) => {
    const overrides = current.get(topic.name)
    // A broker hides a sensitive value as null, so kdr could not write it back.
    if (overrides?.known !== true || [...overrides.value.values()].includes(null))
      throw new KdrError(`kdr could not read all settings of ${topic.name}, so it changes none`, {
        code: 'settings-unread',
      })
    return { ...topic, changes: { ...Object.fromEntries(overrides.value), ...topic.changes } }
  })
}

/**
 * Changes the settings of topics, and returns Kafka's error text for each topic that it refused. Repeating the call
 * does no harm.
 */
export const alterTopicConfigs = async (
  cluster: ClusterClient,
  changesByTopic: ReadonlyMap<string, ResourceConfigChange['changes']>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const refused = new Map<string, string>()
  const controller = openControllerChannel(cluster)
  const topics = Array.from(changesByTopic, ([name, changes]) => ({ type: 'topic' as const, name, changes }))
  for (const request of splitForController(topics, ({ changes }) => Object.keys(changes).length)) {
    const { answer } = await requestFromController(controller, IncrementalAlterConfigs, request, signal).catch(
      async (error: unknown) => {
        if (!hasCode(error, 'api-not-offered')) throw error
        return requestFromController(
          controller,
          AlterConfigs,
          await mergeWithOverrides(cluster, request, signal),
          signal,
        )
      },
    )
    const answerByTopic = new Map(answer.map((row) => [row.name, row]))
    for (const { name } of request) {
      const { error, message } = answerByTopic.get(name) ?? { error: -1, message: 'the answer lacks the topic' }
      if (error !== 0) refused.set(name, formatKafkaError(error, message))
    }
  }
  return refused
}

/**
 * How many resources one request names. The response contains every key, even unchanged ones: about 10 KB for each
 * topic.
 */
const OVERRIDES_PER_REQUEST = 200

/**
 * Returns the settings that were set on each topic itself, or why they are unknown. Throws `no-broker-answered` only if
 * no broker answers at all.
 */
export const readTopicOverrides = async (
  cluster: ClusterClient,
  topics: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<ConfigValues>>> => {
  const { by: endpoint } = await cluster.metadata([], signal)
  const by = `DescribeConfigs from ${endpoint}`
  const overridesByTopic = new Map<string, Known<ConfigValues>>()
  for (const names of inChunks(topics, OVERRIDES_PER_REQUEST)) {
    try {
      const request = { type: 'topic' as const, names, keys: null }
      const answers = await cluster.request(endpoint, 'configs', DescribeConfigOverrides, request, signal)
      for (const answer of answers) overridesByTopic.set(answer.name, knownUnlessRefused(answer, answer.own, by))
    } catch (error) {
      signal.throwIfAborted()
      for (const name of names) overridesByTopic.set(name, unknown(errorMessage(error), by))
    }
  }
  return new Map(topics.map((name) => [name, overridesByTopic.get(name) ?? unknown('the answer lacks the topic', by)]))
}

// The settings of groups and of client metrics.

const CLIENT_SETTING_TYPES = ['group', 'client-metrics'] as const
const UNSUPPORTED_VERSION = 35
const GROUP_AUTHORIZATION_FAILED = 30
const INVALID_REQUEST_CODE = 42

/**
 * Returns whether the broker supports settings of this type. Groups have settings since Kafka 4.0, which kdr recognises
 * by version 1 of ConsumerGroupDescribe.
 */
const hasClientSettings = async (link: BrokerLink, type: ClientSettings['type'], signal: AbortSignal) =>
  type === 'group'
    ? (await link.newest(ConsumerGroupDescribe.key, signal)) >= 1
    : (await link.newest(ListConfigResources.key, signal)) >= 0

/**
 * Lists the resources of this type that have settings. Returns null if the broker cannot list them, and throws if it
 * refuses.
 */
const listResourcesWithConfigs = async (
  cluster: ClusterClient,
  endpoint: string,
  type: ClientSettings['type'],
  signal: AbortSignal,
): Promise<readonly string[] | null> => {
  const listsAnyType = await cluster.link(endpoint, 'configs').offers(ListConfigResources, signal)
  if (!listsAnyType && type === 'group') return null
  const { error, resources } = listsAnyType
    ? await cluster.request(endpoint, 'configs', ListConfigResources, type, signal)
    : await cluster.request(endpoint, 'configs', ListClientMetricsResources, null, signal)
  if (error === UNSUPPORTED_VERSION) return []
  throwOnKafkaError(`ListConfigResources of ${endpoint}`, error)
  return resources.map(({ name }) => name)
}

/**
 * Returns the settings that were set on groups and on client metrics subscriptions. If the broker cannot list the
 * groups that have settings, kdr reads those of `groups` and of all groups that exist.
 */
export const readClientSettings = (
  cluster: ClusterClient,
  groups: readonly string[],
  signal: AbortSignal,
): Promise<Known<readonly ClientSettings[]>> =>
  readOrUnknown('DescribeConfigs', signal, async (by) => {
    const { by: endpoint } = await cluster.metadata([], signal)
    const settings: ClientSettings[] = []
    for (const type of CLIENT_SETTING_TYPES) {
      if (!(await hasClientSettings(cluster.link(endpoint, 'configs'), type, signal))) continue
      const listed = await listResourcesWithConfigs(cluster, endpoint, type, signal)
      const candidates =
        listed ?? unique([...groups, ...(await listGroupIds(cluster, signal))]).filter((name) => name !== '')
      for (const names of inChunks(candidates.toSorted(), OVERRIDES_PER_REQUEST)) {
        const request = { type, names, keys: null }
        for (const answer of await cluster.request(endpoint, 'configs', DescribeConfigOverrides, request, signal)) {
          // This broker cannot list the groups that have settings, so kdr tries all groups. Few have any, so a group
          // that kdr may not read is skipped.
          if (listed === null && answer.error === GROUP_AUTHORIZATION_FAILED) continue
          // A managed service may not know this type of resource.
          if (answer.error === INVALID_REQUEST_CODE && (await readCapabilities(cluster, signal)).isService) continue
          throwOnKafkaError(`DescribeConfigs of ${type} ${answer.name}`, answer.error, answer.message)
          const overrides = [...answer.own].flatMap(([key, value]) => (value === null ? [] : [[key, value] as const]))
          if (overrides.length > 0) settings.push({ type, name: answer.name, configs: Object.fromEntries(overrides) })
        }
      }
    }
    return known(settings, by)
  })

/** Changes the settings of a group or of a client metrics subscription. Throws `api-not-offered`, or Kafka's error. */
export const alterClientSettings = async (
  cluster: ClusterClient,
  { type, name, configs }: ClientSettings,
  signal: AbortSignal,
): Promise<void> => {
  const { by } = await cluster.metadata([], signal)
  if (!(await hasClientSettings(cluster.link(by, 'configs'), type, signal)))
    throw new KdrError(`this version of Kafka has no settings for ${type} ${name}`, { code: 'api-not-offered' })
  await alterResourceConfigs(cluster, { type, name }, configs, signal)
}
