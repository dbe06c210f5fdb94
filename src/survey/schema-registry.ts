// The Schema Registry. kdr asks each instance, and finds the leader through the registry's Kafka group. An instance
// that does not answer is unknown. One that refuses the connection or answers with an error is known to fail.
import { parseJsonObject } from '../collections.ts'
import { errorMessage, KdrError } from '../errors.ts'
import { formatHostPort, isSameAddress, urlToHostPort } from '../model/connection.ts'
import type { GroupDescription, OffsetExtent } from '../model/contents.ts'
import { isKnownAs, isKnownTrue, type Known, known, mapKnown, unknown } from '../model/known.ts'
import { type ClusterNode, filterNodesByRole } from '../model/node.ts'
import { SchemasTopicState } from '../model/schema-records.ts'
import {
  compareSchemaVersions,
  DEFAULT_REGISTRY_TOPIC_AND_GROUP,
  isCanarySubject,
  type RawSchemaRecord,
  type RegistryIdentity,
  type RegistryInstance,
  type RegistryLeader,
  type RegistryView,
  type SchemaKey,
  type SchemaSet,
  type SchemaVersion,
  toSchemaIdentity,
  toSchemaKey,
} from '../model/schema-registry.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { KafkaReader, KafkaRecord, TopicPartition } from '../ports/kafka.ts'
import type { SchemaRegistryReader } from '../ports/services.ts'
import type { ReadPorts } from '../ports/world.ts'
import { MIB, type Millis, minutes } from '../units.ts'
import { type RegistrySurveySettings, type RequestScope, readKnown, unknownNotAsked } from './requests.ts'

// All schemas of a registry, read version by version from an instance, and record by record from `_schemas`. Both must
// match. If one lacks a schema, this shows where it was lost.

/** Parallel requests to one instance. */
const REGISTRY_CONCURRENCY = 8
const FETCH_LIMITS = { maxBytes: 4 * MIB, maxWait: 500 } as const

const readSubjectVersions = async (
  registry: SchemaRegistryReader,
  at: string,
  subject: string,
  signal: AbortSignal,
): Promise<readonly SchemaVersion[]> => {
  const all = await registry.versions(at, subject, { deleted: true }, signal)
  const listed = new Set(await registry.versions(at, subject, { deleted: false }, signal))
  return mapConcurrently(all, 2, async (version) => ({
    ...(await registry.schema(at, subject, version, signal)),
    deleted: !listed.has(version),
  }))
}

/** Few requests for any number of versions; null if the registry is too old for that. */
const listVersionsInBulk = async (
  registry: SchemaRegistryReader,
  at: string,
  signal: AbortSignal,
): Promise<readonly SchemaVersion[] | null> => {
  const all = await registry.list(at, { deleted: true }, signal)
  const live = all === null ? null : await registry.list(at, { deleted: false }, signal)
  if (all === null || live === null) return null
  const liveIdentities = new Set(live.map((version) => toSchemaIdentity({ ...version, deleted: false })))
  return all
    .map((version) => ({ ...version, deleted: !liveIdentities.has(toSchemaIdentity({ ...version, deleted: false })) }))
    .sort(compareSchemaVersions)
}

/** Every version that one instance serves, by subject and version, without kdr's own canaries. */
export const readSchemaVersions = async (
  registry: SchemaRegistryReader,
  at: string,
  signal: AbortSignal,
): Promise<readonly SchemaVersion[]> => {
  const whole = await listVersionsInBulk(registry, at, signal)
  if (whole !== null) return whole.filter((version) => !isCanarySubject(version))
  const subjects = (await registry.subjects(at, { deleted: true }, signal)).filter(
    (subject) => !isCanarySubject({ subject }),
  )
  const found = await mapConcurrently([...subjects].sort(), REGISTRY_CONCURRENCY, (subject) =>
    readSubjectVersions(registry, at, subject, signal),
  )
  return found.flat()
}

/** The configured compatibility levels and modes, and the global ones that are in effect. */
export const readSubjectSettings = async (
  registry: SchemaRegistryReader,
  at: string,
  subjects: readonly string[],
  signal: AbortSignal,
) => {
  const configs: Record<string, string> = {}
  const modes: Record<string, string> = {}
  await mapConcurrently([null, ...subjects], REGISTRY_CONCURRENCY, async (subject) => {
    const [config, mode] = [await registry.config(at, subject, signal), await registry.mode(at, subject, signal)]
    if (config !== null) configs[subject ?? ''] = config
    if (mode !== null) modes[subject ?? ''] = mode
  })
  return { configs, modes }
}

/** Log start offset and high watermark. Throws if the leader does not answer. */
export const readPartitionExtent = async (
  kafka: KafkaReader,
  at: TopicPartition,
  signal: AbortSignal,
): Promise<OffsetExtent> => {
  const bound = async (kind: 'log-start' | 'high-watermark'): Promise<bigint> => {
    const [answer] = await kafka.offsets({ kind }, [at], signal)
    if (answer?.offset.known !== true)
      throw new Error(`${at.topic}-${at.partition}: ${answer?.offset.why ?? 'no answer'}`)
    return answer.offset.value
  }
  const [start, end] = await Promise.all([bound('log-start'), bound('high-watermark')])
  return { start, end }
}

/** Every record of the topic's only partition up to its high watermark. Throws if the leader does not answer. */
export const readPartitionRecords = async (
  kafka: KafkaReader,
  at: TopicPartition,
  { start, end }: OffsetExtent,
  signal: AbortSignal,
) => {
  const records: KafkaRecord[] = []
  for (let next = start; next < end; ) {
    const page = await kafka.fetch(at, next, FETCH_LIMITS, signal)
    if (page.next <= next)
      throw new Error(`${at.topic}-${at.partition} ends at ${next}, before its high watermark ${end}`)
    records.push(...page.records.filter(({ offset }) => offset < end))
    next = page.next
  }
  return records
}

/** Throws if a record cannot be read. */
export const replaySchemaRecords = (records: readonly KafkaRecord[]): SchemaSet => {
  const state = new SchemasTopicState()
  for (const record of records) state.apply(record)
  const { versions, configs, modes } = state.toSchemaSet()
  const withoutCanaries = (settings: Readonly<Record<string, string>>) =>
    Object.fromEntries(Object.entries(settings).filter(([subject]) => !isCanarySubject({ subject })))
  return {
    versions: versions.filter((version) => !isCanarySubject(version)),
    configs: withoutCanaries(configs),
    modes: withoutCanaries(modes),
  }
}

export const toRawSchemaRecord = ({ offset, key, value }: KafkaRecord): RawSchemaRecord => ({
  offset: offset.toString(),
  key: key?.toString('base64') ?? null,
  value: value?.toString('base64') ?? null,
})

export const DEFAULT_REGISTRY_SURVEY_SETTINGS: RegistrySurveySettings = {
  urls: [],
  ...DEFAULT_REGISTRY_TOPIC_AND_GROUP,
}

interface RegistrySurveyContext extends RequestScope {
  readonly ports: Pick<ReadPorts, 'registry' | 'kafka'>
  readonly settings: RegistrySurveySettings
  /** Time for one request to one instance. */
  readonly timeout: Millis
  /** Also read all schemas, even if that takes longer than the rest of the survey. */
  readonly readsSchemas: boolean
}

/** Time for reading all schemas: thousands of them take long through a tunnel. */
const ALL_SCHEMAS_TIMEOUT_MS: Millis = minutes(2)

const isListeningAt = ({ addresses }: ClusterNode, url: string): boolean =>
  addresses.some((address) => isSameAddress(address, urlToHostPort(url)))

interface RegistryEndpoint {
  readonly url: string
  readonly member: ClusterNode | null
}

const listEndpoints = (
  { settings }: RegistrySurveyContext,
  nodes: Known<readonly ClusterNode[]>,
): readonly RegistryEndpoint[] => {
  const all = filterNodesByRole(nodes, 'schema-registry')
  const at = (url: string) => all.find((node) => isListeningAt(node, url)) ?? null
  const named = settings.urls.map((url) => ({ url, member: at(url) }))
  const scheme = settings.urls[0]?.startsWith('https:') === true ? 'https' : 'http'
  const rest = all.filter((node) => named.every((endpoint) => endpoint.member !== node))
  // An instance that no configured URL reaches may be the one that is down.
  return [
    ...named,
    ...rest.flatMap((node) =>
      node.addresses[0] === undefined ? [] : [{ url: `${scheme}://${node.addresses[0]}`, member: node }],
    ),
  ]
}

/** Errors that prove a failing instance. 502 to 504 may come from a gateway in front of it, so they prove nothing. */
const INSTANCE_FAILURE_PATTERN = /^registry-(unreachable|500|501|5\d{4})$/

type InstanceHealth = Pick<RegistryInstance, 'reads' | 'empty'>

const checkInstance = async (context: RegistrySurveyContext, url: string): Promise<InstanceHealth> => {
  const result = await readKnown(
    context,
    context.timeout,
    `GET /subjects of ${url}`,
    async (signal): Promise<InstanceHealth> => {
      try {
        const subjects = await context.ports.registry.subjects(url, { deleted: false }, signal)
        return { reads: known(true, url), ...(subjects.length === 0 ? { empty: true } : {}) }
      } catch (error) {
        if (error instanceof KdrError && INSTANCE_FAILURE_PATTERN.test(error.code))
          return { reads: known(false, errorMessage(error)) }
        throw error
      }
    },
  )
  return result.known ? result.value : { reads: result }
}

/** Only instances that answer are asked for their schemas. Others would cause another time-out. */
const readInstanceSchemas = (
  context: RegistrySurveyContext,
  url: string,
  reads: Known<boolean>,
): Promise<Known<readonly SchemaKey[]>> | Known<never> => {
  if (!context.readsSchemas) return unknownNotAsked(url)
  if (!reads.known) return reads
  if (!reads.value) return unknown('the instance does not answer', reads.by)
  return readKnown(context, ALL_SCHEMAS_TIMEOUT_MS, `schemas of ${url}`, async (signal) =>
    (await readSchemaVersions(context.ports.registry, url, signal)).map(toSchemaKey),
  )
}

const readInstance = async (
  context: RegistrySurveyContext,
  { url, member: node }: RegistryEndpoint,
): Promise<RegistryInstance> => {
  // An instance that the platform has stopped cannot answer, so kdr does not wait for it.
  if (node !== null && isKnownAs(node.state, 'stopped')) {
    const by = `${node.name} is stopped`
    const nothing = unknown('the instance does not run', by)
    return { url, member: node.name, reads: known(false, by), mode: nothing, held: nothing }
  }
  const health = checkInstance(context, url)
  const [answered, mode, held] = await Promise.all([
    health,
    readKnown(
      context,
      context.timeout,
      `GET /mode of ${url}`,
      async (signal) => (await context.ports.registry.mode(url, null, signal)) ?? 'READWRITE',
    ),
    health.then(({ reads }) => readInstanceSchemas(context, url, reads)),
  ])
  return { url, member: node?.name ?? null, ...answered, mode, held }
}

const parseIdentity = ({
  scheme,
  host,
  port,
  master_eligibility: eligible,
}: Readonly<Record<string, unknown>>): RegistryIdentity => ({
  url: `${typeof scheme === 'string' ? scheme : 'http'}://${formatHostPort(String(host), String(port))}`,
  eligible: eligible === true,
})

const parseProtocolJson = (bytes: Buffer) => (bytes.length === 0 ? null : parseJsonObject(bytes)) ?? {}

/**
 * SchemaRegistryProtocol: the metadata is the identity, the assignment names the leader. Error 1 means that two
 * instances advertise the same URL.
 */
const parseRegistryGroup = ({
  state,
  members,
}: GroupDescription): {
  readonly identities: readonly RegistryIdentity[]
  readonly leader: RegistryIdentity | null
} => {
  const identities = members.map(({ metadata }) => parseIdentity(parseProtocolJson(metadata)))
  if (state === 'Empty' || state === 'Dead') return { identities: [], leader: null }
  if (state !== 'Stable') throw new Error(`the group is rebalancing (${state})`)
  for (const { assignment } of members) {
    const { error, master_identity: master } = parseProtocolJson(assignment)
    if (error === 0 && typeof master === 'object' && master !== null)
      return { identities, leader: parseIdentity({ ...master }) }
  }
  return { identities, leader: null }
}

const matchesUrl = ({ url, member: node }: RegistryEndpoint, otherUrl: string): boolean =>
  urlToHostPort(url) === urlToHostPort(otherUrl) || (node !== null && isListeningAt(node, otherUrl))

/**
 * Uses the leader's answer as an instance. If it is not one of the known instances, kdr asks it at its advertised URL.
 */
const checkLeader = async (
  context: RegistrySurveyContext,
  leader: RegistryIdentity | null,
  endpoints: readonly RegistryEndpoint[],
  instances: readonly RegistryInstance[],
): Promise<RegistryLeader | null> => {
  if (leader === null) return null
  const index = endpoints.findIndex((endpoint) => matchesUrl(endpoint, leader.url))
  return { url: leader.url, answers: instances[index]?.reads ?? (await checkInstance(context, leader.url)).reads }
}

/**
 * Reads the log end offset first, within the survey's time: if the topic has no leader, kdr does not wait for its
 * records.
 */
const readSchemasTopicContents = async (context: RegistrySurveyContext): Promise<RegistryView['stored']> => {
  const { topic } = context.settings
  const { kafka } = context.ports
  if (!context.readsSchemas) return unknownNotAsked(topic)
  const at = { topic, partition: 0 }
  const extent = await readKnown(context, context.timeout, `records of ${topic}`, (signal) =>
    readPartitionExtent(kafka, at, signal),
  )
  if (!extent.known) return extent
  return readKnown(context, ALL_SCHEMAS_TIMEOUT_MS, `records of ${topic}`, async (signal) => {
    const records = await readPartitionRecords(kafka, at, extent.value, signal)
    const { versions, configs, modes } = replaySchemaRecords(records)
    return { records: records.length, keys: versions.map(toSchemaKey), configs, modes }
  })
}

/** The value that all instances are configured with, if kdr's own configuration does not set another one. */
const resolveNodeSetting = (
  nodes: Known<readonly ClusterNode[]>,
  key: string,
  named: string,
  defaultValue: string,
): string => {
  if (named !== defaultValue) return named
  const registries = filterNodesByRole(nodes, 'schema-registry')
  const [own, ...others] = new Set(
    registries.flatMap(({ configured }) => (configured?.known === true ? (configured.value[key] ?? []) : [])),
  )
  return own === undefined || others.length > 0 ? named : own
}

const applyNodeSettings = (
  context: RegistrySurveyContext,
  nodes: Known<readonly ClusterNode[]>,
): RegistrySurveyContext => {
  const topic = resolveNodeSetting(
    nodes,
    'kafkastore.topic',
    context.settings.topic,
    DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic,
  )
  const group = resolveNodeSetting(
    nodes,
    'schema.registry.group.id',
    context.settings.group,
    DEFAULT_REGISTRY_TOPIC_AND_GROUP.group,
  )
  return { ...context, settings: { ...context.settings, topic, group } }
}

/** The path at which Apicurio serves Confluent's API. */
const APICURIO_PATH_PATTERN = /\/apis\/ccompat(?:\/|$)/

/** This registry has no Kafka group that elects a leader: every instance that answers can also write. */
const buildStandaloneView = (
  { topic, group }: RegistrySurveySettings,
  instances: readonly RegistryInstance[],
): RegistryView => {
  const by = "Apicurio's API"
  const one = instances.find(({ reads }) => isKnownTrue(reads)) ?? instances[0]
  const leader = one === undefined ? null : { url: one.url, answers: one.reads }
  const stored = unknown('this registry stores its schemas in its own way', by)
  return { topic, group, instances, identities: known([], by), leader: known(leader, by), stored, standalone: true }
}

/** null if none is expected, because neither the configuration nor the platform has one. */
export const readRegistryView = async (
  given: RegistrySurveyContext,
  nodes: Known<readonly ClusterNode[]>,
): Promise<Known<RegistryView | null>> => {
  const context = applyNodeSettings(given, nodes)
  const { topic, group } = context.settings
  const endpoints = listEndpoints(context, nodes)
  if (endpoints.length === 0) return nodes.known ? known(null, nodes.by) : unknown(nodes.why, nodes.by)
  const readInstances = () => Promise.all(endpoints.map((endpoint) => readInstance(context, endpoint)))
  if (endpoints.every(({ url }) => APICURIO_PATH_PATTERN.test(url)))
    return known(buildStandaloneView(context.settings, await readInstances()), 'Schema Registry')
  const described = readKnown(context, context.timeout, `DescribeGroups of ${group}`, async (signal) =>
    parseRegistryGroup(await context.ports.kafka.describeGroup(group, signal)),
  )
  const stored = readSchemasTopicContents(context)
  const instances = await readInstances()
  const result = await described
  const leader = result.known
    ? known(await checkLeader(context, result.value.leader, endpoints, instances), result.by)
    : result
  return known(
    {
      topic,
      group,
      instances,
      identities: mapKnown(result, ({ identities }) => identities),
      leader,
      stored: await stored,
    },
    'Schema Registry',
  )
}
