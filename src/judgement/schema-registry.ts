// Judges a Schema Registry from a survey: its dependencies, the instances that need a restart, and where each schema
// is. Reads come from memory, so an answer proves neither a leader nor the topic.
import { compact, unique } from '../collections.ts'
import { computeCoordinatorPartition, OFFSETS_TOPIC } from '../model/contents.ts'
import { shellQuote } from '../model/escaping.ts'
import { toEvidence } from '../model/evidence.ts'
import { isKnownAs, isKnownFalse, isKnownTrue, valueOr } from '../model/known.ts'
import { type ClusterNode, filterNodesByRole, type NodeSettings } from '../model/node.ts'
import { formatPartition, getEffectiveMinIsr } from '../model/partitions.ts'
import {
  describeSchemaVersion,
  type RegistryInstance,
  type RegistryView,
  type SchemaKey,
  toSchemaIdentity,
} from '../model/schema-registry.ts'
import { findNodeByName, type Survey } from '../model/survey.ts'
import { minutes, plural } from '../units.ts'
import { doesBrokerAnswer, type RuleResult, ruleExcluded, ruleMatches, ruleUnknown } from './diagnosis/rules.ts'
import {
  type CheckOutcome,
  failCheck,
  type HealthCheck,
  joinTruncated,
  passCheck,
  skipCheck,
  unknownCheck,
} from './findings.ts'

/** A registry that has run for less than this may still be reading its topic (kafkastore.init.timeout.ms is 60 s). */
const REGISTRY_STARTUP_MS = minutes(2)

export const getRegistryView = ({ registry }: Survey): RegistryView | null => valueOr(registry, null)

/** A missing dependency, which makes every restart fail. `lacksData`: it could not be read. */
interface RegistryDependencyProblem {
  readonly because: string
  readonly protects: readonly string[]
  readonly lacksData: boolean
  /** What to do, if a repair of Kafka is not the answer. */
  readonly instead?: string
}

const knownProblem = (because: string, ...protects: readonly string[]): RegistryDependencyProblem => ({
  because,
  protects,
  lacksData: false,
})
const unreadableProblem = (because: string, ...protects: readonly string[]): RegistryDependencyProblem => ({
  because,
  protects,
  lacksData: true,
})

const adviseMissingSchemasTopic = (topic: string): string =>
  'if the topic has another name, set schemaRegistry.topic. ' +
  'If it was deleted, run kdr schemas export <file> while an instance still has the schemas in its memory, ' +
  `create the topic again (kafka-topics --create --topic ${shellQuote(topic)} --partitions 1 ` +
  '--config cleanup.policy=compact, with its replication factor), ' +
  'then run kdr recover schema-registry --schemas <file>'

const checkSchemasTopic = (now: Survey, topic: string): RegistryDependencyProblem | null => {
  if (!now.partitions.known) return unreadableProblem(`the partitions could not be read: ${now.partitions.why}`, topic)
  const table = now.partitions.value
  const info = table.topic(topic)
  const [row, ...more] = table.rowsOf(topic)
  if (info === undefined || row === undefined)
    return {
      ...knownProblem(`${topic} does not exist: a registry that starts now would silently create an empty one`, topic),
      instead: adviseMissingSchemasTopic(topic),
    }
  if (more.length > 0)
    return knownProblem(
      `${topic} has ${more.length + 1} partitions instead of one: the order of its records is lost`,
      topic,
    )
  if (!info.cleanupPolicy.known)
    return unreadableProblem(`cleanup.policy of ${topic} could not be read: ${info.cleanupPolicy.why}`, topic)
  if (info.cleanupPolicy.value !== 'compact')
    return {
      ...knownProblem(
        `cleanup.policy of ${topic} is ${info.cleanupPolicy.value}, not compact: ` +
          'a registry refuses to start, and schemas expire',
        topic,
      ),
      instead:
        'run kdr schemas export <file> first, ' +
        `then kafka-configs --alter --topic ${shellQuote(topic)} --add-config cleanup.policy=compact`,
    }
  const name = formatPartition(row)
  if (row.leader < 0) return knownProblem(`${name} has no leader`, name)
  const minIsr = getEffectiveMinIsr(table, row)
  if (!minIsr.known) return unreadableProblem(`min.insync.replicas of ${topic} could not be read: ${minIsr.why}`, name)
  if (row.isr.length < minIsr.value)
    return knownProblem(`the ISR of ${name} is [${row.isr.join(',')}], below min.insync.replicas ${minIsr.value}`, name)
  return null
}

/** A registry that does not join its group within 60 s of its start exits (kafkastore.init.timeout.ms). */
const checkGroupCoordinator = (now: Survey, group: string): RegistryDependencyProblem | null => {
  if (!now.partitions.known)
    return unreadableProblem(`the partitions could not be read: ${now.partitions.why}`, OFFSETS_TOPIC)
  const rows = [...now.partitions.value.rowsOf(OFFSETS_TOPIC)]
  // Kafka creates this topic when a client looks for its first group.
  if (rows.length === 0) return null
  const row = rows.find(({ partition }) => partition === computeCoordinatorPartition(group, rows.length))
  if (row === undefined)
    return unreadableProblem(`the partition of ${OFFSETS_TOPIC} for group ${group} could not be read`, OFFSETS_TOPIC)
  const name = formatPartition(row)
  return row.leader < 0
    ? knownProblem(`${name}, which stores group ${group}, has no leader: no instance could join the group`, name)
    : null
}

/**
 * The first missing dependency; null: none is missing. Source: io.confluent.kafka.schemaregistry KafkaStore and
 * KafkaGroupLeaderElector, 7.5.
 */
export const findDependencyProblem = (now: Survey): RegistryDependencyProblem | null => {
  const view = getRegistryView(now)
  if (view === null) return unreadableProblem('the registry could not be read')
  if (view.standalone === true) return null
  return checkSchemasTopic(now, view.topic) ?? checkGroupCoordinator(now, view.group)
}

/** Without a quorum, kdr cannot read the partitions, but brokers that answer may still serve them. */
export const findProvenDependencyProblem = (now: Survey): RegistryDependencyProblem | null => {
  const problem = findDependencyProblem(now)
  return problem?.lacksData === true && doesBrokerAnswer(now) ? null : problem
}

/**
 * URLs that several instances advertise: the group then elects no leader (SchemaRegistryCoordinator, DUPLICATE_URLS).
 */
export const listDuplicateUrls = (now: Survey): readonly string[] => {
  const view = getRegistryView(now)
  const joined = view?.identities.known === true ? view.identities.value.map(({ url }) => url) : []
  const configured = compact(filterNodesByRole(now.members, 'schema-registry').map(getConfiguredUrl))
  return unique([joined, configured].flatMap(listDuplicates))
}

const listDuplicates = (urls: readonly string[]): readonly string[] =>
  urls.filter((url, at) => urls.indexOf(url) !== at)

/**
 * The URL that an instance will advertise, from its configuration; null if that names no host, because it then uses the
 * machine's name. Duplicates count even if only one of the instances is in the group.
 */
const getConfiguredUrl = ({ configured }: ClusterNode): string | null => {
  const settings: NodeSettings = configured?.known === true ? configured.value : {}
  const host = settings['host.name']
  const listeners = (settings['listeners'] ?? 'http://0.0.0.0:8081')
    .split(',')
    .map((each) => /^\s*(\w+):\/\/.*:(\d+)\s*$/.exec(each))
  const [, scheme, port] = listeners.find((each) => each !== null) ?? []
  return host === undefined || scheme === undefined || port === undefined
    ? null
    : `${scheme.toLowerCase()}://${host}:${port}`
}

/** Why writes fail, as the group reports it; null: there is a leader that answers; undefined: not known. */
export const findRegistryLeaderProblem = (view: RegistryView): string | null | undefined => {
  if (!view.leader.known) return undefined
  const leader = view.leader.value
  if (leader === null) return `group ${view.group} has no leader`
  if (isKnownFalse(leader.answers)) return `the leader ${leader.url} does not answer`
  return leader.answers.known ? null : undefined
}

const isStillStarting = (now: Survey, { startedAt }: ClusterNode): boolean =>
  startedAt.known && startedAt.value !== null && now.takenAt - startedAt.value < REGISTRY_STARTUP_MS

export interface RegistryRestartNeed {
  readonly instance: RegistryInstance
  readonly member: ClusterNode
  readonly because: string
}

const findRestartNeed = (now: Survey, view: RegistryView, instance: RegistryInstance): RegistryRestartNeed | null => {
  const node = instance.member === null ? undefined : findNodeByName(now, instance.member)
  if (node === undefined || !node.state.known || node.state.value === 'pending') return null
  if (node.state.value === 'stopped' && node.revives === 'always') return null
  if (node.state.value !== 'running') return { instance, member: node, because: `the instance is ${node.state.value}` }
  if (isKnownFalse(instance.reads))
    return isStillStarting(now, node)
      ? null
      : { instance, member: node, because: 'the instance runs but does not answer' }
  const problem = findRegistryLeaderProblem(view)
  return typeof problem === 'string' && isKnownTrue(instance.reads)
    ? { instance, member: node, because: problem }
    : null
}

/** Instances that need a restart, first those that serve nothing. The others continue to serve reads. */
export const listRegistryRestarts = (now: Survey): readonly RegistryRestartNeed[] => {
  const view = getRegistryView(now)
  if (view === null) return []
  const needs = view.instances.flatMap((instance) => findRestartNeed(now, view, instance) ?? [])
  const down = needs.filter(({ instance }) => !isKnownTrue(instance.reads))
  // Once one of them is back, restarted by kdr or by the platform, there may be a leader again.
  return down.length > 0 || view.instances.some(({ reads }) => !isKnownTrue(reads)) ? down : needs
}

/** Keys of `expected` that `actual` lacks. */
export const subtractSchemas = (expected: readonly SchemaKey[], actual: readonly SchemaKey[]): readonly SchemaKey[] => {
  const present = new Set(actual.map(toSchemaIdentity))
  return expected.filter((key) => !present.has(toSchemaIdentity(key)))
}

/** A version that was soft-deleted after the manifest was written is not lost. It counts with its current state. */
export const applySoftDeletes = (
  manifest: readonly SchemaKey[],
  stored: readonly SchemaKey[],
): readonly SchemaKey[] => {
  const deleted = new Set(stored.filter((key) => key.deleted).map(toSchemaIdentity))
  return manifest.map((key) =>
    deleted.has(toSchemaIdentity({ ...key, deleted: true })) ? { ...key, deleted: true } : key,
  )
}

/**
 * Stored schemas that the manifest does not have. During a restore a soft-deleted version may still be listed, because
 * its deletion follows later.
 */
export const listUnexpectedSchemas = (
  manifest: readonly SchemaKey[],
  stored: readonly SchemaKey[],
): readonly SchemaKey[] =>
  subtractSchemas(stored, [...manifest, ...manifest.map((key) => ({ ...key, deleted: false }))])

// Whether the Schema Registry fails. The diagnosis and the registry's own recovery both use this.

const listInstancesDown = (survey: Survey, view: RegistryView): readonly string[] =>
  view.instances.flatMap(({ url, member: node, reads }) => {
    const state = node === null ? undefined : findNodeByName(survey, node)?.state
    if (state?.known === true && state.value !== 'running') return [`${node} is ${state.value}`]
    return isKnownFalse(reads) ? [`${node ?? url} does not answer`] : []
  })

/**
 * kdr recovers only Confluent's registry. It does not know where others store their schemas, or which instance may
 * write.
 */
export const OTHER_REGISTRY_ADVICE =
  'this is not the Schema Registry of Confluent: once Kafka is healthy, restart it like your applications'

/**
 * Reads or writes fail. HTTP 200 proves neither a leader nor working writes, so kdr also asks the group that elects the
 * leader.
 */
export const diagnoseRegistry = (survey: Survey): RuleResult => {
  const verdict = 'schema-registry'
  if (!survey.registry.known) return ruleUnknown(`the schema registry: ${survey.registry.why}`)
  const { value: view, by } = survey.registry
  if (view === null) return ruleExcluded(verdict, 'no schema registry is expected', by)
  const down = listInstancesDown(survey, view)
  if (down.length > 0)
    return {
      ...ruleMatches(verdict, joinTruncated(down), by),
      ...(view.standalone === true ? { advice: OTHER_REGISTRY_ADVICE } : {}),
    }
  const duplicates = listDuplicateUrls(survey)
  if (duplicates.length > 0)
    return ruleMatches(
      verdict,
      `more than one instance advertises ${joinTruncated(duplicates)}: they cannot elect a leader, so writes fail`,
      by,
    )
  const problem = findRegistryLeaderProblem(view)
  if (typeof problem === 'string')
    return ruleMatches(verdict, `${problem}: reads still work from memory, writes fail`, view.leader.by)
  const unreadable = view.instances.filter(({ reads }) => !reads.known).map(({ url }) => url)
  if (unreadable.length > 0) return ruleUnknown(`whether ${joinTruncated(unreadable)} answers`)
  if (problem === undefined) {
    const why = view.leader.known ? 'kdr cannot tell whether the leader answers' : view.leader.why
    return ruleUnknown(`whether the schema registry has a leader: ${why}`)
  }
  const importing = view.instances.filter(({ mode }) => isKnownAs(mode, 'IMPORT')).map(({ url }) => url)
  if (importing.length > 0)
    return ruleMatches(
      verdict,
      `${joinTruncated(importing)} is in mode IMPORT, which an interrupted import leaves: ` +
        'clients cannot register schemas',
      by,
    )
  const dependency = findDependencyProblem(survey)
  if (dependency !== null && !dependency.lacksData)
    return {
      ...ruleMatches(verdict, dependency.because, by),
      advice: dependency.instead ?? 'repair Kafka first, and leave the registry running',
    }
  const none = view.instances.length > 0 && view.instances.every(({ empty }) => empty === true)
  const open = {
    open:
      'whether schemas were lost: the schema registry has none. An export from before shows it: ' +
      'kdr recover schema-registry --schemas <file>',
  }
  return {
    ...ruleExcluded(
      verdict,
      `${plural(view.instances.length, 'instance answers', 'instances answer')}, and there is a leader`,
      by,
    ),
    ...(none ? open : {}),
  }
}

// Checks whether the schema registry is healthy, in addition to the checks of every cluster. UNKNOWN never becomes
// PASS.

const checkInstancesAnswer = (now: Survey): CheckOutcome => {
  const view = getRegistryView(now)
  if (view === null) return unknownCheck(now.registry.known ? 'no registry' : now.registry.why)
  const down = view.instances.filter(({ reads }) => reads.known && !reads.value).map(({ url }) => url)
  if (down.length > 0) return failCheck(`${joinTruncated(down)} does not answer`)
  const unreadable = view.instances.filter(({ reads }) => !reads.known).map(({ url }) => url)
  if (unreadable.length > 0 || view.instances.length === 0)
    return unknownCheck(joinTruncated(unreadable) || 'no instance')
  const problem = findRegistryLeaderProblem(view)
  if (problem === undefined) return unknownCheck('the leader of the registry')
  if (problem !== null) return failCheck(problem)
  return passCheck(
    toEvidence(view.instances.length, 'instance'),
    `${view.instances.length} instances answer, one of them leads`,
  )
}

const checkRegistryDependencies = (now: Survey): CheckOutcome => {
  const problem = findDependencyProblem(now)
  if (problem !== null) return problem.lacksData ? unknownCheck(problem.because) : failCheck(problem.because)
  const topic = getRegistryView(now)?.topic
  const rows = now.partitions.known && topic !== undefined ? [...now.partitions.value.rowsOf(topic)] : []
  const none = skipCheck('this registry has no topic that kdr knows')
  return passCheck(toEvidence(rows.length, 'partition'), 'the topic and the group of the registry are healthy', none)
}

/** Every instance and the topic have the same schemas, and all expected ones. Schemas registered since are no error. */
const checkSchemasComplete = (now: Survey, expected: readonly SchemaKey[]): CheckOutcome => {
  const view = getRegistryView(now)
  if (view === null) return unknownCheck('the registry')
  if (!view.stored.known) return unknownCheck(`${view.topic}: ${view.stored.why}`)
  const stored = view.stored.value.keys
  for (const { url, held } of view.instances) {
    if (!held.known) return unknownCheck(`the schemas of ${url}: ${held.why}`)
    const differing = [...subtractSchemas(stored, held.value), ...subtractSchemas(held.value, stored)]
    if (differing.length > 0)
      return failCheck(`${url} and ${view.topic} differ in ${joinTruncated(differing.map(describeSchemaVersion), 3)}`)
  }
  const missing = subtractSchemas(expected, stored)
  if (missing.length > 0)
    return failCheck(
      `${missing.length} of ${expected.length} are missing: ${joinTruncated(missing.map(describeSchemaVersion), 3)}`,
    )
  const same = `the same on ${view.instances.length} instances`
  const text =
    expected.length > 0
      ? `all ${expected.length} expected schemas are there, ${same}`
      : `${plural(stored.length, 'schema')} in ${view.topic}, ${same}; ` +
        'kdr has no earlier list that shows whether one is missing'
  return passCheck(
    toEvidence(stored.length, 'schema'),
    text,
    skipCheck('the registry has no schemas, and kdr has no earlier list of them'),
  )
}

const checkRegistryProbe = (now: Survey): CheckOutcome => {
  if (!now.schemas.known) return unknownCheck(now.schemas.why)
  const { problems, decoded, undecoded } = now.schemas.value
  const kinds =
    undecoded.length === 0 ? '' : `; kdr cannot decode those of ${joinTruncated(undecoded)} (JSON or PROTOBUF)`
  if (problems.length > 0) return failCheck(joinTruncated(problems, 3))
  const none = skipCheck(`a write succeeded, but kdr decoded no record${kinds}`)
  return passCheck(
    toEvidence(decoded.length, 'topic'),
    `records of ${plural(decoded.length, 'topic')} decode${kinds}, and a write succeeded`,
    none,
  )
}

/** `expected`: the schemas of the manifest, or those that kdr found before. */
export const checkRegistryHealth = (now: Survey, expected: readonly SchemaKey[]): readonly HealthCheck[] => [
  {
    id: 'registry-answers',
    title: 'Every registry instance answers and one leads',
    source: 'Schema Registry',
    ...checkInstancesAnswer(now),
  },
  {
    id: 'registry-dependencies',
    title: 'The topic and the group of the registry work',
    source: 'Metadata',
    ...checkRegistryDependencies(now),
  },
  {
    id: 'registry-schemas',
    title: 'Every subject, version and id is there',
    source: 'Schema Registry, its topic',
    ...checkSchemasComplete(now, expected),
  },
  {
    id: 'registry-proof',
    title: 'The registry decodes, checks and writes schemas',
    source: 'probe',
    ...checkRegistryProbe(now),
  },
]
