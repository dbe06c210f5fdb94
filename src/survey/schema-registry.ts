// Reads the state of the Schema Registry. kdr asks each instance, and finds the leader through the registry's Kafka
// group. An instance is known to fail if it refuses the connection, answers with an error, or hangs. After any other
// timeout, its state is unknown. `held` are the schemas in an instance's memory, and `stored` those in the topic.
import { isPlainObject, omitUndefined, parseJsonObject, pick } from '../collections.ts'
import { errorMessage, hasCode, KdrError } from '../errors.ts'
import { formatHostPort, isSameAddress, urlToHostPort } from '../model/connection.ts'
import type { GroupDescription } from '../model/contents.ts'
import { isKnownAs, isKnownTrue, type Known, known, mapKnown, unknown, unknownAfter } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import {
  DEFAULT_REGISTRY_TOPIC_AND_GROUP,
  hasRepeatedId,
  isIdPlaceholder,
  type RegistryFlavour,
  type RegistryIdentity,
  type RegistryInstance,
  type RegistryLeader,
  type RegistryView,
  type SchemaKey,
} from '../model/schema-registry.ts'
import { parseSchemaRecord, replaySchemaRecords, toSchemaKey } from '../model/schemas/records.ts'
import { ACCEPTED_BUT_SILENT } from '../ports/services.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Millis, minutes } from '../units.ts'
import {
  readPartitionExtents,
  readPartitionRecords,
  readSchemaVersions,
  readSubjectSettings,
  TOPIC_DENIED_CODE,
} from './read-schemas.ts'
import { type RegistryReading, readComparedRegistry } from './registry-agreement.ts'
import {
  type RegistrySurveySettings,
  type RequestScope,
  readKnown,
  type SurveyContext,
  unknownNotAsked,
} from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

export const DEFAULT_REGISTRY_SURVEY_SETTINGS: RegistrySurveySettings = {
  urls: [],
  ...DEFAULT_REGISTRY_TOPIC_AND_GROUP,
}

interface RegistrySurveyContext extends RequestScope, Pick<SurveyContext, 'hungUrls'> {
  readonly ports: Pick<ReadPorts, 'registry' | 'kafka'>
  readonly settings: RegistrySurveySettings
  /** Time for one request to one instance. */
  readonly timeout: Millis
  /** The time for reading all schemas, or null if the caller has not asked for them. */
  readonly schemasTimeout: Millis | null
}

/** Time for reading all schemas: thousands of them take long through a tunnel. */
export const ALL_SCHEMAS_TIMEOUT_MS: Millis = minutes(2)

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
  const registryNodes = listSeenNodes(nodes, 'schema-registry')
  const findNodeAt = (url: string) => registryNodes.find((node) => isListeningAt(node, url)) ?? null
  const configured = settings.urls.map((url) => ({ url, member: findNodeAt(url) }))
  const scheme = settings.urls[0]?.startsWith('https:') === true ? 'https' : 'http'
  const unconfigured = registryNodes.filter((node) => configured.every((endpoint) => endpoint.member !== node))

  // Also include the platform's instances that no configured URL leads to, because one of them may be down.
  return [
    ...configured,
    ...unconfigured.flatMap((node) =>
      node.addresses[0] === undefined ? [] : [{ url: `${scheme}://${node.addresses[0]}`, member: node }],
    ),
  ]
}

/** Errors that prove a failing instance. 502 to 504 may come from a gateway in front of it, so they prove nothing. */
const INSTANCE_FAILURE_PATTERN = /^registry-(unreachable|500|501|5\d{4})$/

type InstanceHealth = Pick<RegistryInstance, 'reads' | 'empty' | 'hangs'>

/** Sends one request. `hangs` says only that this request was accepted, and got no answer. */
const askInstance = async (
  context: RegistrySurveyContext,
  by: string,
  ask: (signal: AbortSignal) => Promise<InstanceHealth>,
): Promise<InstanceHealth> => {
  const result = await readKnown(context, context.timeout, by, async (signal): Promise<InstanceHealth> => {
    try {
      return await ask(signal)
    } catch (error) {
      if (error instanceof KdrError && INSTANCE_FAILURE_PATTERN.test(error.code))
        return { reads: known(false, errorMessage(error)) }
      if (error instanceof KdrError && error.cause === ACCEPTED_BUT_SILENT)
        return { reads: unknownAfter(error, by), hangs: true }
      throw error
    }
  })
  return result.known ? result.value : { reads: result }
}

/**
 * Asks an instance for its subjects. Listing them may just be slow, so a hang needs a second connection on which a
 * trivial request gets no answer either.
 */
const checkInstance = async (context: RegistrySurveyContext, url: string): Promise<InstanceHealth> => {
  const { ports, hungUrls } = context
  const { hangs, ...health } = await askInstance(context, `GET /subjects of ${url}`, async (signal) => {
    const subjects = await ports.registry.subjects(url, { deleted: false }, signal)
    return {
      reads: known(true, url),
      ...(subjects.every((subject) => isIdPlaceholder({ subject })) ? { empty: true } : {}),
    }
  })
  const askAgain = () =>
    askInstance(context, url, (signal) => ports.registry.mode(url, null, signal).then(() => health))
  if (hangs && (hungUrls?.has(url) || (await askAgain()).hangs)) {
    hungUrls?.add(url)
    return { reads: known(false, health.reads.by), hangs }
  }
  hungUrls?.delete(url)
  return health
}

/** Reads the schemas of an instance, but only if it answers. Otherwise that would cause another timeout. */
const readInstanceSchemas = (
  context: RegistrySurveyContext,
  url: string,
  reads: Known<boolean>,
): Promise<Known<readonly SchemaKey[]>> | Known<never> => {
  if (context.schemasTimeout === null) return unknownNotAsked(url)
  if (!reads.known) return reads
  if (!reads.value) return unknown('the instance does not answer', reads.by)
  return readKnown(context, context.schemasTimeout, `schemas of ${url}`, async (signal) =>
    (await readSchemaVersions(context.ports.registry, url, signal)).map((each) =>
      // A registry may format a Protobuf schema differently from its topic, so the text is left out of the comparison.
      each.type === 'PROTOBUF' ? pick(each, ['subject', 'version', 'id', 'deleted']) : toSchemaKey(each),
    ),
  )
}

const readInstance = async (
  context: RegistrySurveyContext,
  { url, member: node }: RegistryEndpoint,
): Promise<RegistryInstance> => {
  // An instance that the platform has stopped cannot answer, so kdr does not wait for it.
  if (node !== null && isKnownAs(node.state, 'stopped')) {
    const by = `${node.name} is stopped`
    const notRunning = unknown('the instance does not run', by)
    return { url, member: node.name, reads: known(false, by), mode: notRunning, held: notRunning }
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

const parseRegistryIdentity = ({
  scheme,
  host,
  port,
  master_eligibility: eligible,
  karapace_version: karapace,
}: Readonly<Record<string, unknown>>): RegistryIdentity => ({
  url: `${typeof scheme === 'string' ? scheme : 'http'}://${formatHostPort(String(host), String(port))}`,
  eligible: eligible === true,
  ...(karapace !== undefined && { isKarapace: true }),
})

const parseProtocolJson = (bytes: Buffer) => (bytes.length === 0 ? null : parseJsonObject(bytes)) ?? {}

const isGroupRebalancing = ({ state }: GroupDescription): boolean => !['Stable', 'Empty', 'Dead'].includes(state)

/**
 * Parses the registry's group (SchemaRegistryProtocol). A member's metadata is its identity, and the assignment names
 * the leader. Error 1 means that two instances advertise the same URL. Karapace also names a master if no instance is
 * eligible, but that one takes no writes.
 */
const parseRegistryGroup = ({
  state,
  members,
}: GroupDescription): {
  readonly identities: readonly RegistryIdentity[]
  readonly leader: RegistryIdentity | null
} => {
  const identities = members.map(({ metadata }) => parseRegistryIdentity(parseProtocolJson(metadata)))
  if (state === 'Empty' || state === 'Dead') return { identities: [], leader: null }
  if (state !== 'Stable') throw new Error(`the group is rebalancing (${state})`)
  for (const { assignment } of members) {
    const { error, master_identity: master } = parseProtocolJson(assignment)
    if (error === 0 && isPlainObject(master) && master['master_eligibility'] !== false)
      return { identities, leader: parseRegistryIdentity(master) }
  }
  return { identities, leader: null }
}

/** Recognises Karapace by its group, or by its schemas while the group cannot be read. */
const findFlavour = (
  group: Known<ReturnType<typeof parseRegistryGroup>>,
  instances: readonly RegistryInstance[],
): RegistryFlavour | undefined =>
  (group.known && group.value.identities.some(({ isKarapace }) => isKarapace)) ||
  instances.some(({ held }) => held.known && hasRepeatedId(held.value))
    ? 'karapace'
    : undefined

const matchesUrl = ({ url, member: node }: RegistryEndpoint, otherUrl: string): boolean =>
  urlToHostPort(url) === urlToHostPort(otherUrl) || (node !== null && isListeningAt(node, otherUrl))

/**
 * Checks whether the leader answers. If it is not one of the known instances, kdr asks it at its advertised URL. That
 * URL does not matter for the only instance of a registry, because no other instance forwards writes to it.
 */
const checkLeader = async (
  context: RegistrySurveyContext,
  { leader, identities }: ReturnType<typeof parseRegistryGroup>,
  endpoints: readonly RegistryEndpoint[],
  instances: readonly RegistryInstance[],
): Promise<RegistryLeader | null> => {
  if (leader === null) return null
  const index = endpoints.findIndex((endpoint) => matchesUrl(endpoint, leader.url))
  const answers = instances[index]?.reads ?? (await checkInstance(context, leader.url)).reads
  const [only] = identities.length === 1 && instances.length === 1 ? instances : []
  return {
    url: leader.url,
    answers: only?.member && isKnownTrue(only.reads) && !isKnownTrue(answers) ? only.reads : answers,
  }
}

/**
 * Reads the schemas in the registry's topic. It first reads the log end offset with the short timeout, so that a topic
 * without a leader does not use up the long timeout for all schemas.
 */
const readSchemasTopicContents = async (
  context: RegistrySurveyContext,
  instances: Promise<readonly RegistryInstance[]>,
  flavour: Promise<RegistryFlavour | undefined>,
): Promise<RegistryView['stored']> => {
  const { topic } = context.settings
  const { kafka, registry } = context.ports
  if (context.schemasTimeout === null) return unknownNotAsked(topic)

  const at = { topic, partition: 0 }
  const extent = await readKnown(context, context.timeout, `records of ${topic}`, (signal) =>
    readPartitionExtents(kafka, [at], signal),
  )
  if (!extent.known) return extent

  // The topic is read after the instances, so that a new schema does not seem to exist only in their memory.
  const serving = (await instances).find(({ held }) => held.known)
  return readKnown(context, context.schemasTimeout, `records of ${topic}`, async (signal) => {
    try {
      const records = await readPartitionRecords(kafka, topic, signal)
      const { versions, ...rest } = replaySchemaRecords(records, await flavour)
      const marksStarts = records.some((record) => parseSchemaRecord(record).type === 'NOOP')
      const firstWrittenAt = marksStarts && records[0]?.offset === 0n ? records[0].timestamp : undefined
      return { records: records.length, keys: versions.map(toSchemaKey), ...rest, ...omitUndefined({ firstWrittenAt }) }
    } catch (error) {
      // If kdr may not read the topic, the schemas of an instance stand in for it, marked with `isDenied`.
      if (!hasCode(error, TOPIC_DENIED_CODE) || serving?.held.known !== true) throw error
      const { configs, modes } = await readSubjectSettings(registry, serving.url, serving.held.value, signal)
      return { records: 0, keys: serving.held.value, configs, modes, isDenied: true as const }
    }
  })
}

/** Returns the value that all instances are configured with, unless kdr's own configuration sets another one. */
const resolveNodeSetting = (
  nodes: Known<readonly ClusterNode[]>,
  key: string,
  kdrValue: string,
  defaultValue: string,
): string => {
  if (kdrValue !== defaultValue) return kdrValue
  const registries = listSeenNodes(nodes, 'schema-registry')
  const [nodeValue, ...others] = new Set(
    registries.flatMap(({ configured }) => (configured?.known === true ? (configured.value[key] ?? []) : [])),
  )
  return nodeValue === undefined || others.length > 0 ? kdrValue : nodeValue
}

/** Takes the names of the registry's topic and group from the configuration of its instances, where that applies. */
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

/**
 * Builds the view of Apicurio, which has no Kafka group that elects a leader: every instance that answers can write.
 */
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

const readRegistryOnce = async (
  context: RegistrySurveyContext,
  endpoints: readonly RegistryEndpoint[],
): Promise<RegistryReading> => {
  const { topic, group } = context.settings
  const pendingInstances = Promise.all(endpoints.map((endpoint) => readInstance(context, endpoint)))
  let isRebalancing = false
  const pendingGroup = readKnown(context, context.timeout, `DescribeGroups of ${group}`, async (signal) => {
    const description = await context.ports.kafka.describeGroup(group, signal)
    isRebalancing = isGroupRebalancing(description)
    return parseRegistryGroup(description)
  })
  const pendingFlavour = Promise.all([pendingGroup, pendingInstances]).then((read) => findFlavour(...read))
  const [instances, stored, groupState, flavour] = await Promise.all([
    pendingInstances,
    readSchemasTopicContents(context, pendingInstances, pendingFlavour),
    pendingGroup,
    pendingFlavour,
  ])
  const leader = groupState.known ? await checkLeader(context, groupState.value, endpoints, instances) : null
  const isCompared = stored.known && !stored.value.isDenied && instances.every(({ held }) => held.known)
  const isUnmatched = (endpoint: RegistryEndpoint) =>
    groupState.known && !groupState.value.identities.some(({ url }) => matchesUrl(endpoint, url))
  const isOtherLeader = leader !== null && !endpoints.some((endpoint) => matchesUrl(endpoint, leader.url))

  return {
    view: {
      topic,
      group,
      instances,
      ...omitUndefined({ flavour }),
      identities: mapKnown(groupState, ({ identities }) => identities),
      leader: mapKnown(groupState, () => leader),
      stored,
      ...(isRebalancing ? { isRebalancing: true as const } : {}),
      ...(context.schemasTimeout !== null && !isCompared && { isUncompared: true as const }),
    },
    unmatched: endpoints.filter(isUnmatched).map(({ url }) => url),
    heldByOtherLeader: isOtherLeader ? await readInstanceSchemas(context, leader.url, leader.answers) : null,
  }
}

/**
 * Reads the registry. The value is null if none is expected, because neither the configuration nor the platform has
 * one.
 */
export const readRegistryView = async (
  givenContext: RegistrySurveyContext,
  nodes: Known<readonly ClusterNode[]>,
): Promise<Known<RegistryView | null>> => {
  const context = applyNodeSettings(givenContext, nodes)
  const endpoints = listEndpoints(context, nodes)
  if (endpoints.length === 0) return nodes.known ? known(null, nodes.by) : unknown(nodes.why, nodes.by)

  const by = 'Schema Registry'
  if (endpoints.every(({ url }) => APICURIO_PATH_PATTERN.test(url))) {
    const instances = await Promise.all(endpoints.map((endpoint) => readInstance(context, endpoint)))
    return known(buildStandaloneView(context.settings, instances), by)
  }
  const read = () => readRegistryOnce(context, endpoints)
  return known(context.schemasTimeout === null ? (await read()).view : await readComparedRegistry(context, read), by)
}
